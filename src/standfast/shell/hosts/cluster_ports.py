"""Opens the cluster's ports in firewalld when this host becomes a node, and closes them when `crm cluster init` is undone."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from standfast.base.report import Refused, Severity
from standfast.client.local_files import STATE_DIR
from standfast.clouds.routed_addresses import routed_addresses
from standfast.config.nodelist import is_host_name
from standfast.host import firewalld
from standfast.host.firewalld import ZonePort
from standfast.host.host_interfaces import is_local_address
from standfast.shell.hosts.own_networks import all_own_networks
from standfast.shell.levels.corosync import read_cluster_config
from standfast.shell.shell_output import Output

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

OPENED_PORTS_FILE = "opened-ports"
"""The name of a file in STATE_DIR with a line `ZONE PORT` for each UDP port that was closed before this host became a node."""
OPENED_PROBE_PORTS_FILE = "opened-probe-ports"
"""The same for TCP ports."""
_FILE_BY_PROTOCOL = {"udp": OPENED_PORTS_FILE, "tcp": OPENED_PROBE_PORTS_FILE}


def open_cluster_ports(output: Output) -> None:
    """Open each link's UDP port, and its TCP port for host/node_channel.py, if firewalld runs. A failure is only a warning."""
    if not firewalld.is_firewalld_running():
        return
    config = read_cluster_config()
    for link in config.totem.links:
        addresses = [address for node in config.nodelist if (address := node.address(link.number)) and not is_host_name(address)]
        own = next(filter(is_local_address, addresses), "")
        peers = [address for address in addresses if address != own]
        # The hosts that join later are not listed yet. They are most likely in this host's network.
        own_network = [str(each) for each in all_own_networks() if str(each.ip) == own]
        zones = firewalld.zones_for_traffic(own, [*peers, *own_network] or ["0.0.0.0/0"])
        _open_ports(output, (ZonePort(zone, link.port, protocol) for zone in zones for protocol in ("udp", "tcp")))


def open_probe_ports(output: Output, configuration: Element) -> None:
    """Open the ports by which a load balancer finds the holder of a failover IP, if firewalld runs."""
    ports = sorted({port for address in routed_addresses(configuration) if (port := address.routed_by.probe_port)})
    if ports and firewalld.is_firewalld_running():
        _open_ports(output, (ZonePort(zone, port, "tcp") for zone in firewalld.zones_for_health_probes() for port in ports))


def _open_ports(output: Output, places: Iterable[ZonePort]) -> None:
    for place in places:
        if firewalld.is_open(place):
            continue
        try:
            firewalld.open_port(place)
        except Refused as refused:
            output.say(refused.reports[0]._replace(severity=Severity.WARNING))
            continue
        output.write(f"firewalld: opened port {place}.")
        with contextlib.suppress(OSError), Path(STATE_DIR, _FILE_BY_PROTOCOL[place.protocol]).open("a", encoding="utf-8") as file:
            file.write(f"{place.zone} {place.port}\n")


def close_cluster_ports(output: Output) -> None:
    """Close the ports that this module has opened. A port that was open before stays open."""
    places: list[ZonePort] = []
    for protocol, name in _FILE_BY_PROTOCOL.items():
        with contextlib.suppress(OSError, ValueError):
            lines = Path(STATE_DIR, name).read_text(encoding="utf-8").splitlines()
            places += [ZonePort(zone, int(port), protocol) for zone, port in map(str.split, lines)]
    for place in places:
        try:
            firewalld.close_port(place)
        except Refused as refused:
            output.say(refused.reports[0]._replace(severity=Severity.WARNING))
        else:
            output.write(f"firewalld: closed port {place}.")
