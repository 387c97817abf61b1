"""This host's network interfaces, and what is wrong with its links by corosync.conf: for people, when something does not work."""

from __future__ import annotations

import contextlib
import ipaddress
import json
import os
import socket
import subprocess
import time
from collections.abc import Collection

from standfast.base.report import Refused, Report
from standfast.client.local_files import CONFIG_FILE
from standfast.config.cluster_config import FILE_BYTES_MAX, ClusterConfig
from standfast.config.nodelist import HostAddress, Interface, is_name, link_faults, listed_addresses
from standfast.config.parse_corosync_conf import parse_config

PATIENCE_S = 5.0
LISTEN_S = 2.0
"""An engine greets the nodes that it misses several times in this time."""
_MAGIC = b"Sf"
"""How an engine's datagrams begin (engine/links/encryption.py)."""
_NO_NETWORK = {"LOOPBACK", "NOARP"}


def host_interfaces() -> tuple[Interface, ...]:
    """Those that can lead to other hosts; none where `ip` (iproute2) does not answer."""
    try:
        done = subprocess.run(["ip", "-j", "addr"], check=True, capture_output=True, timeout=PATIENCE_S)  # noqa: S607
        found = json.loads(done.stdout)
    except (OSError, ValueError, subprocess.SubprocessError):
        return ()
    return tuple(
        Interface(
            each["ifname"],
            is_up="UP" in each["flags"],
            has_carrier="NO-CARRIER" not in each["flags"],
            addresses=tuple(
                HostAddress(held["local"], held["prefixlen"], is_tentative="tentative" in held, is_duplicate="dadfailed" in held)
                for held in each["addr_info"]
                if held["scope"] != "link" and "local" in held
            ),
        )
        for each in found
        if each and not _NO_NETWORK & set(each["flags"])
    )


def resolve(name: str, ip_version: str) -> str | None:
    """The address of a host name, by totem.ip_version's preference (ipv4, ipv6, ipv4-6, ipv6-4); None when it is not known."""
    order = {"ipv4": (4,), "ipv6": (6,), "ipv4-6": (4, 6)}.get(ip_version, (6, 4))
    for version in order:
        family = socket.AF_INET if version == 4 else socket.AF_INET6
        with contextlib.suppress(OSError):
            found = socket.getaddrinfo(name, None, family, socket.SOCK_DGRAM)
            return str(found[0][4][0])
    return None


def own_address(name: str, names: Collection[str], other: str) -> str | None:
    """From which address this host reaches `other`, if `name` is its own; else None. Where `uname -n` is none of `names`, the one
    that leads to loopback is taken for its own: that is what Debian means by 127.0.1.1."""
    short = os.uname().nodename.partition(".")[0]
    if name.partition(".")[0] != short and short in {each.partition(".")[0] for each in names}:
        return None
    with socket.socket(socket.AF_INET6 if ":" in other else socket.AF_INET, socket.SOCK_DGRAM) as sock:
        try:
            sock.connect((other, 9))  # of UDP: nothing is sent
        except OSError:
            return None
        found = str(sock.getsockname()[0])
    return None if ipaddress.ip_address(found).is_loopback else found


def has_address(address: str) -> bool:
    """Whether this host can use the address: whether a socket can be bound to it. Not a name that is not known."""
    return not is_name(address) and _binds(address, "")


def has_route(own: str, other: str) -> bool:
    """Whether the kernel would send from this address to that one; it would not where the interface is off."""
    return _binds(own, other)


def _binds(own: str, other: str) -> bool:
    family = socket.AF_INET6 if ":" in own else socket.AF_INET
    with socket.socket(family, socket.SOCK_DGRAM) as sock:
        try:
            sock.bind((own, 0))
            if other:
                sock.connect((other, 9))  # of UDP: nothing is sent
        except OSError:
            return False
    return True


def own_link_faults(config: ClusterConfig | None = None) -> tuple[Report, ...]:
    """See link_faults; of this host's own file where no other is given. Nothing where that cannot be read: the host belongs to no
    cluster, or the file has other faults, which `standfast config check` names."""
    try:
        if config is None:
            with open(CONFIG_FILE, "rb") as file:
                config = parse_config(file.read(FILE_BYTES_MAX + 1), CONFIG_FILE, resolve, own_address, awaits_names=True)
    except (OSError, Refused):
        return ()
    own = [address for address in listed_addresses(config) if has_address(address)]
    return link_faults(config, own, host_interfaces(), os.uname().nodename)


def ports_sent_to(hosts: Collection[str]) -> dict[str, int]:
    """The UDP port of this host that the engine at each of these addresses sends to, whether or not anybody listens there. It
    sends nothing itself: a raw socket gets a copy of what the firewall lets in (raw(7)). That takes root."""
    found: dict[str, int] = {}
    is_v6 = any(":" in host for host in hosts)
    until_s = time.monotonic() + LISTEN_S
    with (
        contextlib.suppress(OSError),  # the time is over, or this user may not
        socket.socket(socket.AF_INET6 if is_v6 else socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_UDP) as sock,
    ):
        while len(found) < len(hosts) and (left_s := until_s - time.monotonic()) > 0:
            sock.settimeout(left_s)
            packet, (host, *_) = sock.recvfrom(128)
            datagram = packet if is_v6 else packet[4 * (packet[0] & 0xF) :]  # only IPv4 comes with its header
            if host in hosts and datagram[8:].startswith(_MAGIC):
                found.setdefault(host, int.from_bytes(datagram[2:4]))
    return found


def firewall_openings(port: int) -> tuple[str, ...]:
    """The commands that let a UDP port in, if an input chain of this host drops by default and no rule names the port."""
    try:
        done = subprocess.run(["nft", "-j", "list", "ruleset"], check=True, capture_output=True, timeout=PATIENCE_S)  # noqa: S607
        ruleset = json.loads(done.stdout)["nftables"]
    except (OSError, ValueError, LookupError, subprocess.SubprocessError):
        return ()
    if any(str(port) in (text := json.dumps(each["rule"]["expr"])) and '"accept"' in text for each in ruleset if "rule" in each):
        return ()
    chains = [each["chain"] for each in ruleset if "chain" in each]
    if any(chain["table"] == "firewalld" for chain in chains):
        return (f"firewall-cmd --add-port={port}/udp", f"firewall-cmd --permanent --add-port={port}/udp")
    closed = [chain for chain in chains if (chain.get("hook"), chain.get("policy")) == ("input", "drop")]
    if closed and any(chain["name"].startswith("ufw-") for chain in chains):
        return (f"ufw allow {port}/udp",)
    return tuple(f"nft insert rule {each['family']} {each['table']} {each['name']} udp dport {port} accept" for each in closed)
