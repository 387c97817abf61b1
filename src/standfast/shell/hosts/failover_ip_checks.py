"""Checks a new cluster's failover IP before anything is changed.

An address that cannot work is refused. One that is merely suspicious gets a warning, because some networks make it look so: a
gateway with proxy ARP answers for every address.
"""

from __future__ import annotations

import contextlib
import json
import socket
import subprocess
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence

from standfast.base.failover_addresses import nearest_network, prefix_warning, reserved_use
from standfast.base.report import Refused, Report, error, warning
from standfast.host.cloud_vendor import cloud_vendor
from standfast.host.host_interfaces import COMMAND_TIMEOUT_S
from standfast.shell.hosts.own_networks import Interface

NEIGHBOUR_ANSWER_WAIT_S = 0.2
"""How long a host on the local network has to answer for an address. The keeper probes again before it adds the address."""

_DISCARD_PORT = 9  # RFC 863
_CHOOSE_ANOTHER = "choose an unused address"


def refuse_unusable_failover_ip(vip: Interface, hosts: Mapping[str, str], networks: Iterable[Interface] = ()) -> None:
    """Raise Refused if `vip` is a node's own address, or is no address for a host.

    `hosts` maps the nodes' own addresses to their names. `networks` holds this host's addresses with their prefixes.
    """
    ip = vip.ip
    if owner := hosts.get(str(ip)):
        why = "the failover IP moves from host to host, and each host also keeps its own address"
        raise Refused(error("cluster.vip", f"{ip} is {owner}'s own address", why, _CHOOSE_ANOTHER))
    if ip.is_multicast or ip.is_loopback or ip.is_unspecified:
        raise Refused(error("cluster.vip", f"{ip} is not an address that clients can connect to", "", _CHOOSE_ANOTHER))
    if use := reserved_use(ip, (vip, *networks)):
        raise Refused(error("cluster.vip", f"{ip} is {use}", "", _CHOOSE_ANOTHER))


def doubts_about_failover_ip(vip: Interface, networks: Sequence[Interface]) -> Iterator[Report]:
    """Yield a warning for each sign that `vip` is mistyped. An address outside this host's `networks` gives no such sign."""
    near = nearest_network(vip.ip, networks)
    if near is None:
        return
    if doubt := prefix_warning(vip.ip, vip.network.prefixlen, near, f"--vip {vip.ip}/{near.network.prefixlen}"):
        yield doubt
    yield from warning_if_in_use(vip)


def warning_if_in_use(vip: Interface) -> Iterator[Report]:
    """Yield a warning if another host on the local network answers for `vip`."""
    if mac := _mac_that_answers_for(vip):
        why = "the failover IP does not start while another host has it"
        remedy = _CHOOSE_ANOTHER
        if vendor := cloud_vendor():
            remedy = f"on {vendor.name}, that may be the hypervisor; if the address is free, add --routed-by {vendor.routed_by}"
        yield warning("cluster.vip-in-use", f"another host ({mac}) answers for {vip.ip}", why, remedy)


def _mac_that_answers_for(vip: Interface) -> str:
    """Return the MAC address of the host on the local network that has `vip`, or "" if none answers.

    An empty datagram makes the kernel ask by ARP or neighbour discovery, which no firewall on the other host suppresses.
    """
    family = socket.AF_INET if vip.version == 4 else socket.AF_INET6
    with contextlib.suppress(OSError, ValueError, subprocess.SubprocessError), socket.socket(family, socket.SOCK_DGRAM) as sock:
        _ip_neighbour("flush", "to", str(vip.ip))  # The kernel would trust a cached entry without asking.
        sock.sendto(b"", (str(vip.ip), _DISCARD_PORT))
        time.sleep(NEIGHBOUR_ANSWER_WAIT_S)
        entries = json.loads(_ip_neighbour("show", "to", str(vip.ip), "nud", "reachable"))
        return next((str(entry["lladdr"]) for entry in entries if "lladdr" in entry), "")
    return ""


def _ip_neighbour(*words: str) -> str:
    command = ["ip", "-json", "neighbour", *words]
    return subprocess.run(command, check=False, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S).stdout
