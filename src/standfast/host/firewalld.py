"""Opens and closes the cluster's ports in a running firewalld, through firewall-cmd(1).

Each port is set in the runtime and in the permanent configuration. firewalld is never reloaded, because a reload would drop
the runtime rules of other programs.
"""

from __future__ import annotations

import contextlib
import re
import subprocess
from collections.abc import Iterator, Sequence
from ipaddress import IPv4Network, IPv6Network, ip_interface, ip_network
from typing import NamedTuple

from standfast.base.report import Refused, error
from standfast.host.host_interfaces import host_interfaces, nft_output
from standfast.host.source_address import source_address_for

FIREWALL_CMD_TIMEOUT_S = 30.0
_CONFIGURATIONS = ((), ("--permanent",))
HEALTH_PROBE_SOURCES = ("168.63.129.16", "35.191.0.0/16", "130.211.0.0/22")
"""The addresses from which the load balancers of Azure and Google probe their backends."""

_Network = IPv4Network | IPv6Network


class ZonePort(NamedTuple):
    """A port in a zone of firewalld."""

    zone: str
    port: int
    protocol: str = "udp"

    def __str__(self) -> str:
        return f"{self.port}/{self.protocol} in the zone {self.zone}"


def is_firewalld_running() -> bool:
    return _firewall_cmd("--state").returncode == 0


def zones_for_traffic(own_address: str, senders: Sequence[str]) -> list[str]:
    """Return the zones that filter what `senders`, which are addresses or networks, send to one of this host's addresses.

    The zone with the lowest ingress priority takes precedence. Among equals, a zone that is bound to a source takes precedence
    over the zone of the interface (firewalld.zones(5)). The default zone gets only what no other zone has taken.
    """
    bindings, interface_zone = list(_source_bindings()), _zone_bound_to_address(own_address)
    if interface_zone:
        bindings = [(zone, source) for zone, source in bindings if _ingress_priority(zone) <= _ingress_priority(interface_zone)]
    zones = []
    for sender in (ip_interface(each).network for each in senders):
        bound = [(zone, source) for zone, source in bindings if source.version == sender.version and source.overlaps(sender)]
        zones += [zone for zone, _ in bound]
        if not any(source.prefixlen <= sender.prefixlen for _, source in bound):
            zones.append(interface_zone)
    return list(dict.fromkeys(zone or _firewall_cmd("--get-default-zone").stdout.strip() for zone in dict.fromkeys(zones)))


def _ingress_priority(zone: str) -> int:
    """Return the zone's ingress priority, which is 0 before firewalld 2.0."""
    found = re.search(r"^\s*ingress-priority: (-?\d+)$", _firewall_cmd(f"--info-zone={zone}").stdout, re.MULTILINE)
    return int(found[1]) if found else 0


def _bindings(kind: str) -> Iterator[tuple[str, str]]:
    """Yield each active zone with each of its "sources" or "interfaces"."""
    zone = ""
    for line in _firewall_cmd("--get-active-zones").stdout.splitlines():
        first, *bound = line.split() or [""]
        if not line.startswith(" "):
            zone = first
        elif first == f"{kind}:":
            yield from ((zone, each) for each in bound)


def _source_bindings() -> Iterator[tuple[str, _Network]]:
    """Yield each network that is bound to a zone, directly or through an ipset. MAC addresses are left out."""
    for zone, source in _bindings("sources"):
        ipset = source.removeprefix("ipset:")
        for entry in [source] if ipset == source else _firewall_cmd(f"--ipset={ipset}", "--get-entries").stdout.split():
            with contextlib.suppress(ValueError):
                yield zone, ip_network(entry, strict=False)


def _zone_bound_to_address(address: str) -> str:
    """Return the zone to which the interface with this address is bound, or "" if there is none."""
    names = (interface.name for interface in host_interfaces() if any(each.text == address for each in interface.addresses))
    return next(filter(None, map(_zone_of_interface, names)), "")


def _zone_of_interface(name: str) -> str:
    """Return the zone that gets the interface's packets, or "" if it is bound to none.

    `--get-zone-of-interface` would miss a wildcard such as `eth+`. Of several zones, firewalld tries the one with the lowest
    priority first, and among equals the first by name.
    """
    zones = [
        zone for zone, bound in _bindings("interfaces") if name == bound or (bound.endswith("+") and name.startswith(bound[:-1]))
    ]
    return min(zones, key=lambda zone: (_ingress_priority(zone), zone), default="")


def zones_for_health_probes() -> list[str]:
    """Return the zones that may filter a load balancer's health probes."""
    return zones_for_traffic(source_address_for(HEALTH_PROBE_SOURCES[0]), HEALTH_PROBE_SOURCES)


def firewalld_rules() -> str:
    """Return the text of firewalld's nftables table, or "" if there is none. That is much quicker than firewall-cmd."""
    return nft_output("list table inet firewalld")


def rules_accept_port(rules: str, port: int, protocol: str) -> bool:
    """Return True if one of the nftables `rules` names the port, and accepts it."""
    accepted = " ".join(re.findall(rf"{protocol} dport (\{{.*?\}}|\S+).* accept", rules))
    return any(int(first) <= port <= int(last or first) for first, last in re.findall(r"(\d+)(?:-(\d+))?", accepted))


def rules_may_pass(rules: str, place: ZonePort) -> bool:
    """Return True if the zone or a policy accepts the port, or all ports of some sender. A service or a rich rule counts too."""
    names = rf"filter_IN_(?:{re.escape(place.zone)}(?:_pre|_allow|_post)?|policy_\S+)"
    chains = "\n".join(re.findall(rf"chain {names} \{{$(.*?)^\s*\}}$", rules, re.DOTALL | re.MULTILINE))
    accepts_all = re.search(r"^\s*(ip saddr \S+ )?accept$", chains, re.MULTILINE)
    return accepts_all is not None or rules_accept_port(chains, place.port, place.protocol)


def is_open(place: ZonePort) -> bool:
    """Return True if the port is open now, and stays open after a reboot."""
    return all(_run_for_port("query", place, configuration).returncode == 0 for configuration in _CONFIGURATIONS)


def open_port(place: ZonePort) -> None:
    """Open the port. Raise Refused if firewalld does not."""
    _change_port("add", place)


def close_port(place: ZonePort) -> None:
    """Close the port. Raise Refused if firewalld does not."""
    _change_port("remove", place)


def _change_port(verb: str, place: ZonePort) -> None:
    for configuration in _CONFIGURATIONS:
        done = _run_for_port(verb, place, configuration)
        if done.returncode:
            raise Refused(
                error("cluster.firewalld", f"firewalld did not {verb} {place}", done.stderr.strip(), " ".join(done.args))
            )


def _run_for_port(verb: str, place: ZonePort, configuration: tuple[str, ...]) -> subprocess.CompletedProcess[str]:
    return _firewall_cmd(*configuration, f"--zone={place.zone}", f"--{verb}-port={place.port}/{place.protocol}")


def _firewall_cmd(*words: str) -> subprocess.CompletedProcess[str]:
    command = ["firewall-cmd", *words]
    try:
        return subprocess.run(command, check=False, capture_output=True, text=True, timeout=FIREWALL_CMD_TIMEOUT_S)
    except (OSError, subprocess.TimeoutExpired) as fault:
        return subprocess.CompletedProcess(command, 1, "", str(fault))
