"""Makes a host of the lab look like an OpenStack server."""

from __future__ import annotations

import os
from pathlib import Path

from standfast.lab.lab_network import Host
from standfast.lab.port_relay import Relay


def prepare(host: Host, mac: str, relay: Relay, clouds: str = "") -> None:
    """Give the host the MAC address of its Neutron port, credentials, and a relay to the APIs.

    `clouds` is the text of a clouds.yaml to use instead of the lab's.
    """
    host.type(f"ip link set eth0 address {mac}")
    text = clouds.encode() or Path(os.environ["OS_CLIENT_CONFIG_FILE"]).read_bytes()
    host.write("/etc/openstack/clouds.yaml", text, 0o600)
    relay.open(host)
