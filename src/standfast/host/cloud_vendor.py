"""Recognises from DMI that this host is a rented server, on whose network gratuitous ARP moves no address."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv6Address, ip_network
from pathlib import Path
from typing import NamedTuple

DMI_FOLDER = Path("/sys/class/dmi/id")
_RFC1918_NETWORKS = tuple(map(ip_network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")))


def is_rfc1918(ip: IPv4Address | IPv6Address) -> bool:
    """Return True for an address of a private network. `ip.is_private` would also count the ranges for documentation."""
    return any(ip in network for network in _RFC1918_NETWORKS)


class CloudVendor(NamedTuple):
    """A provider, the value of `routed_by` that suits it best, and what else an administrator must know."""

    name: str
    routed_by: str
    caveat: str = ""

    def for_address(self, ip: IPv4Address | IPv6Address) -> CloudVendor:
        """Return the advice for the failover IP `ip`."""
        if self.routed_by == "hetzner" and is_rfc1918(ip):
            return CloudVendor(self.name, "script:PATH", "a private address is an alias IP, which only a script can move")
        return self


_VENDOR_BY_DMI_VALUE = {  # Most are those by which cloud-init recognises its data sources (ds-identify).
    ("sys_vendor", "Hetzner"): CloudVendor("Hetzner Cloud", "hetzner"),
    ("sys_vendor", "Amazon EC2"): CloudVendor("AWS", "aws"),
    ("chassis_asset_tag", "7783-7084-3265-9085-8269-3286-77"): CloudVendor("Azure", "probe-port:62500"),
    ("product_name", "Google Compute Engine"): CloudVendor("Google Cloud", "probe-port:62500"),
    ("sys_vendor", "DigitalOcean"): CloudVendor("DigitalOcean", "script:PATH", "services must listen on the anchor address"),
    ("chassis_asset_tag", "OracleCloud.com"): CloudVendor("Oracle Cloud", "script:PATH"),
    ("sys_vendor", "Scaleway"): CloudVendor("Scaleway", "script:PATH"),
}


def cloud_vendor(folder: Path = DMI_FOLDER) -> CloudVendor | None:
    """Return the provider of this host, or None if it is not one of the known ones."""
    return next((vendor for (name, value), vendor in _VENDOR_BY_DMI_VALUE.items() if dmi_value(name, folder) == value), None)


def dmi_value(name: str, folder: Path = DMI_FOLDER) -> str:
    """Return a value of the firmware's description of this machine, or "" if there is none."""
    try:
        return (folder / name).read_text(errors="replace").strip()
    except OSError:
        return ""
