"""The parameter `routed_by` of a failover IP, which says that a provider routes the address to one host."""

from __future__ import annotations

import re
from enum import StrEnum
from ipaddress import ip_network
from typing import NamedTuple

from standfast.base.exit_codes import EXIT_NOT_CONFIGURED
from standfast.base.report import Refused, error

ROUTED_BY_PARAMETER = "routed_by"
API_TOKEN_PARAMETER = "api_token"


class DriverName(StrEnum):
    """How the cluster makes a provider route an address to its holder. runtime/route_drivers/ has the implementations."""

    HETZNER = "hetzner"
    AWS = "aws"
    AWS_EIP = "aws-eip"
    AWS_ROUTE = "aws-route"
    PROBE_PORT = "probe-port"
    SCRIPT = "script"


class _Driver(NamedTuple):
    provider: str
    example: str = ""
    argument_pattern: str = ""
    has_ipv6: bool = True
    token_variable: str = ""
    placeholder: str = ""


_DRIVERS = {
    DriverName.HETZNER: _Driver("Hetzner", token_variable="HCLOUD_TOKEN"),
    DriverName.AWS: _Driver("AWS", has_ipv6=False),
    DriverName.AWS_EIP: _Driver("AWS", has_ipv6=False),
    DriverName.AWS_ROUTE: _Driver("AWS", ":rtb-0a1b,rtb-2c3d", r"rtb-[0-9a-f]+(,rtb-[0-9a-f]+)*", placeholder=":TABLE,..."),
    DriverName.PROBE_PORT: _Driver("the load balancer", ":62500", r"[1-9][0-9]{0,4}", placeholder=":PORT"),
    DriverName.SCRIPT: _Driver("the provider", ":/usr/local/sbin/route-ip", r"/\S+", placeholder=":PATH"),
}
DRIVER_SYNTAX = {name: name + driver.placeholder for name, driver in _DRIVERS.items()}
"""How the help, the agent's metadata and the import of keepalived.conf write each value of `routed_by`."""


class RoutedBy(NamedTuple):
    """A valid value of `routed_by`, which is written DRIVER or DRIVER:ARGUMENT."""

    driver: DriverName
    argument: str = ""

    def __str__(self) -> str:
        return f"{self.driver}:{self.argument}" if self.argument else str(self.driver)

    @property
    def provider(self) -> str:
        """The name by which messages refer to whoever routes the address."""
        return _DRIVERS[self.driver].provider

    @property
    def needs_token(self) -> bool:
        return bool(self.token_variable)

    @property
    def token_variable(self) -> str:
        """The environment variable from which the provider's own tools read the token, or "" if the driver needs no token."""
        return _DRIVERS[self.driver].token_variable

    @property
    def has_one_address_per_host(self) -> bool:
        """True if a second address displaces the first. The driver associates each Elastic IP with the primary address."""
        return self.driver is DriverName.AWS_EIP

    @property
    def is_released_when_stopped(self) -> bool:
        """True if a stopped address must be unassigned. EC2 images add each secondary address that the metadata lists."""
        return self.driver is DriverName.AWS

    @property
    def may_move_blocks(self) -> bool:
        """True if it is unknown which addresses move together. A script's provider may route a whole subnet as one."""
        return self.driver is DriverName.SCRIPT

    def routed_network(self, ip: str) -> str:
        """Return the address or network that the provider moves for `ip`. Hetzner moves the whole /64 of an IPv6 address."""
        return str(ip_network(f"{ip}/64", strict=False)) if self.driver is DriverName.HETZNER and ":" in ip else ip

    @property
    def probe_port(self) -> int | None:
        """The TCP port that only the holder keeps open, or None if the driver calls the provider instead."""
        return int(self.argument) if self.driver is DriverName.PROBE_PORT else None


def parse_routed_by(text: str, *, is_ipv6: bool = False) -> RoutedBy:
    """Parse a value of `routed_by`. Raise Refused if it is invalid, or if its driver cannot move the address's family."""
    name, _, argument = text.strip().partition(":")
    if name not in _DRIVERS:
        raise _refusal(f"`{name[:40]}` is not a driver", ", ".join(each + driver.example for each, driver in _DRIVERS.items()))
    routed_by = RoutedBy(DriverName(name), argument)
    driver = _DRIVERS[routed_by.driver]
    if not re.fullmatch(driver.argument_pattern, argument) or (routed_by.probe_port or 0) > 65535:
        problem = "needs a valid argument" if driver.example else "takes no argument"
        raise _refusal(f"the driver {name} {problem}", f"for example, {name}{driver.example}")
    if is_ipv6 and not driver.has_ipv6:
        raise _refusal(f"the driver {name} cannot move an IPv6 address", "use aws-route")
    return routed_by


def _refusal(what: str, remedy: str) -> Refused:
    return Refused(error("route.driver", what, "", remedy), exit_code=EXIT_NOT_CONFIGURED)
