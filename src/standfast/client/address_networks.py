"""Which kind of network each failover IP is on, on this host, and what has to be set there: for `crm cluster health`.

The kinds are those of the table in docs/failover-ip.md. A plain Ethernet card is not mentioned.
"""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Collection, Iterator, Mapping, Sequence
from ipaddress import IPv4Address, IPv6Address, ip_address, ip_interface
from pathlib import Path
from typing import Any

from lxml.etree import _Element as Element

from standfast.base.primitive_settings import agent_of, parameters_of
from standfast.base.report import Report, notice, warning
from standfast.client.host_interfaces import PATIENCE_S

Link = Mapping[str, Any]
"""An interface as `ip -details -json address` prints it."""

_KINDS = {
    "bond": ("a bond", ""),
    "vlan": ("a VLAN", "the switch port of every node must carry it"),
    "bridge": ("a bridge", "it keeps its carrier without a cable while a guest is attached"),
    "macvlan": ("a macvlan", "the switch, or the hypervisor, must allow several MACs on the port"),
    "vxlan": ("a VXLAN", "broadcasts must reach every node and client"),
}


def network_reports(configuration: Element, ports: Collection[int]) -> tuple[Report, ...]:
    """Of this host as it is now; none where `ip` (iproute2) does not answer. `ports` are those of the cluster's links."""
    try:
        links = [link for link in json.loads(_output("ip", "-details", "-json", "address")) if link]
    except ValueError:
        return ()
    primitives = (each for each in configuration.iterfind(".//primitive") if agent_of(each)[2] == "IPaddr2")
    addresses = {each.get("id", ""): parameters_of(each) for each in primitives}
    return (*recognise(addresses, links), *closed_ports(_output("nft", "list", "table", "inet", "firewalld"), ports))


def recognise(addresses: Mapping[str, Mapping[str, str]], links: Sequence[Link]) -> Iterator[Report]:
    """`addresses` are the parameters of each IPaddr2 resource. What is true of several of them is said once."""
    told: set[tuple[str, str]] = set()
    for resource, parameters in addresses.items():
        try:
            ip = ip_address(parameters.get("ip", "").strip())
        except ValueError:
            continue  # the check of the configuration names that
        near = [link for link in links if any(ip in _network(own) for own in _own(link, ip))]
        nic = parameters.get("nic", "").partition(":")[0]
        link = next((each for each in links if each["ifname"] == nic), None) if nic else next(iter(near), None)
        if link is None:
            continue
        for report in (*_of_link(resource, link), *_of_address(resource, ip, parameters, link, near)):
            if report.remedy.startswith("crm ") or (report.code, link["ifname"]) not in told:
                told.add((report.code, link["ifname"]))
                yield report


def closed_ports(rules: str, ports: Collection[int]) -> Iterator[Report]:
    """`rules` is firewalld's table in nftables, "" without one. Established connections can hide a closed port for long."""
    accepted = " ".join(re.findall(r"udp dport (\{.*?\}|\S+).* accept", rules))
    ranges = [(int(first), int(last or first)) for first, last in re.findall(r"(\d+)(?:-(\d+))?", accepted)]
    for port in sorted(ports):
        if rules and not any(first <= port <= last for first, last in ranges):
            why = "the other nodes cannot reach this one, unless their zone is trusted"
            remedy = f"firewall-cmd --permanent --add-port={port}/udp; firewall-cmd --reload"
            yield warning("network.firewalld", f"firewalld does not let in UDP port {port}", why, remedy)


def _of_link(resource: str, link: Link) -> Iterator[Report]:
    name, info = link["ifname"], link.get("linkinfo", {})
    kind, settings = info.get("info_kind"), info.get("info_data", {})
    if kind in _KINDS:
        yield notice(f"network.{kind}", f"{resource} is on {name}, {_KINDS[kind][0]}", _KINDS[kind][1])
    if kind == "bond" and not settings.get("miimon") and not settings.get("arp_interval"):
        why = "it keeps sending on a port whose cable is out"
        yield warning("network.bond-unwatched", f"{name} does not monitor its ports", why, "set miimon=100 for it")
    if info.get("info_slave_kind") in ("bond", "bridge"):
        what = f"{resource} is on {name}, a port of {link['master']}"
        yield warning("network.port", what, "a port receives nothing itself", _set(resource, "nic", link["master"]))


def _of_address(
    resource: str, ip: IPv4Address | IPv6Address, parameters: Mapping[str, str], link: Link, near: Sequence[Link]
) -> Iterator[Report]:
    """`near` are the interfaces that have an address in the same network."""
    name = link["ifname"]
    if link.get("linkinfo", {}).get("info_slave_kind") == "vrf":
        what = f"{resource} is on {name}, in the VRF {link['master']}"
        if parameters.get("nic") and (parameters.get("cidr_netmask") or parameters.get("netmask")):
            yield notice("network.vrf", what, f"its services must run there, too (ip vrf exec {link['master']})")
        else:
            prefix = next((own["prefixlen"] for own in _own(link, ip) if ip in _network(own)), ip.max_prefixlen)
            remedy = f"{_set(resource, 'nic', name)}; {_set(resource, 'cidr_netmask', prefix)}"
            yield warning("network.vrf", what, "the main routing table does not show its network", remedy)

    others = [each["ifname"] for each in near if each is not link and each.get("master") == link.get("master")]
    if link not in near and link.get("link_type") == "ether":
        why = (
            "the router must look for it there by ARP; if the provider routes it to one server, a resource has to move that route"
        )
        yield notice("network.routed", f"{resource} ({ip}) is outside the networks of {name}", why)
    elif others and ip.version == 4 and not _answers_for_its_own_only(others[0]):
        what = f"{name} and {others[0]} are both in the network of {resource}"
        why = "each answers ARP for the other's addresses, so clients may use either cable"
        yield warning("network.two-cards", what, why, "bond them, or: sysctl -w net.ipv4.conf.all.arp_ignore=1")

    if ip.version == 6 and any(own.get("mngtmpaddr") or own.get("protocol") == "kernel_ra" for own in _own(link, ip)):
        what = f"{resource} is on {name}, which is configured by router advertisements"
        if parameters.get("preferred_lft") == "0":
            yield notice("network.slaac", what)
        else:
            why = "the holder's own connections may use the failover IP as their source, and break when it moves"
            yield notice("network.slaac", what, why, _set(resource, "preferred_lft", 0))


def _own(link: Link, ip: IPv4Address | IPv6Address) -> Iterator[Mapping[str, Any]]:
    """The addresses of an interface, except the failover IP."""
    return (each for each in link["addr_info"] if each.get("local", str(ip)) != str(ip))


def _network(address: Mapping[str, Any]) -> Any:
    return ip_interface(f"{address['local']}/{address['prefixlen']}").network


def _set(resource: str, parameter: str, value: object) -> str:
    return f"crm resource param {resource} set {parameter} {value}"


def _answers_for_its_own_only(interface: str) -> bool:
    """The higher of the two settings counts (arp_ignore, ip-sysctl)."""
    try:
        return any(int(Path(f"/proc/sys/net/ipv4/conf/{each}/arp_ignore").read_text()) for each in ("all", interface))
    except OSError:
        return False


def _output(*command: str) -> str:
    try:
        return subprocess.run(command, check=True, capture_output=True, text=True, timeout=PATIENCE_S).stdout
    except (OSError, subprocess.SubprocessError):
        return ""
