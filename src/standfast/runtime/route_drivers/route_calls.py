"""Performs the route reconciler's calls in the cloud worker. The token is read here, so no request or reply contains it."""

from __future__ import annotations

import re
from pathlib import Path

from standfast.base.quoting import quoted
from standfast.base.routed_by import API_TOKEN_PARAMETER, DriverName
from standfast.base.secret_values import masked_text
from standfast.base.text_input import decode_one_word_file
from standfast.clouds.routed_addresses import NOWHERE, RoutedAddress, RouteReport
from standfast.host.secret_files import FOLDER, SecretMissing, read_secret
from standfast.runtime.route_drivers.driver_contract import Driver, ProviderError, ReleasingDriver
from standfast.runtime.route_drivers.probe_port import ProbePort
from standfast.runtime.route_drivers.script import RouteScript

FAULT_CHARS_MAX = 600
"""This leaves room for a script's path and its output."""
OPEN_DRIVERS_MAX = 256
_HTTP_TOKEN_PATTERN = r"[!-~]+"
"""An HTTP library refuses other characters in a header, with an error that quotes the header."""


class RouteCalls:
    """Keeps a driver open for each address, so that a takeover finds its SDK loaded and its ids looked up."""

    def __init__(self, secrets_folder: Path = FOLDER) -> None:
        self._secrets_folder = secrets_folder
        self._drivers: dict[tuple[RoutedAddress, str], Driver] = {}

    def perform(
        self, address: RoutedAddress, *, takes_route: bool, checks_power: bool = False, releases_route: bool = False
    ) -> RouteReport:
        """Read, take or release the route, as `CallProvider` describes. Any failure becomes the report's `fault`."""
        server = token = ""
        try:
            token = self._read_token(address)
            driver = self._driver(address, token)
            server = driver.who_am_i()
            if releases_route and isinstance(driver, ReleasingDriver):
                driver.release()
            if not takes_route:
                target = driver.routed_to()
                is_off = checks_power and target not in (server, NOWHERE) and driver.is_off(target)
                return RouteReport(server, NOWHERE if is_off else target)
            driver.route_to_me()
            return RouteReport(server, server)
        except ProviderError as failure:
            fault = str(failure)
        except ImportError as missing:
            fault = f"the library {missing.name} is missing; install standfast[hetzner] or standfast[aws]"
        except Exception as surprise:  # An SDK raises whatever it likes if an answer has an unexpected form.
            fault = f"unexpected answer: {surprise!r}"
        # The fault goes into the CIB and the log.
        printable = "".join(char if char.isprintable() else " " for char in masked_text(fault, [token]))
        return RouteReport(server, None, printable[:FAULT_CHARS_MAX])

    def _read_token(self, address: RoutedAddress) -> str:
        """Read the token for each call, so that a new one takes effect without a restart."""
        try:
            stored = read_secret(self._secrets_folder, address.resource, API_TOKEN_PARAMETER)
        except SecretMissing:
            stored = ""
        token = decode_one_word_file(stored.encode(errors="surrogateescape"))
        if address.routed_by.needs_token and not re.fullmatch(_HTTP_TOKEN_PATTERN, token):
            problem = "the token has several words, or characters that are not ASCII" if token else "this node has no token"
            raise ProviderError(f"{problem}; run: cibsecret set {quoted(address.resource)} {quoted(API_TOKEN_PARAMETER)}")
        return token

    def _driver(self, address: RoutedAddress, token: str) -> Driver:
        if (address, token) not in self._drivers:
            if len(self._drivers) >= OPEN_DRIVERS_MAX:
                self._drivers.clear()
            self._drivers[address, token] = _open_driver(address, token)
        return self._drivers[address, token]


def _open_driver(address: RoutedAddress, token: str) -> Driver:
    """Return the address's driver. The SDKs are imported late, because they are optional and slow to load."""
    ip, (name, argument) = address.ip, address.routed_by
    match name:
        case DriverName.SCRIPT:
            return RouteScript(ip, argument, token)
        case DriverName.PROBE_PORT:
            return ProbePort(int(argument))
        case DriverName.HETZNER:
            from standfast.runtime.route_drivers.hetzner import HetznerFloatingIp

            return HetznerFloatingIp(ip, token)
        case DriverName.AWS | DriverName.AWS_EIP | DriverName.AWS_ROUTE:
            from standfast.runtime.route_drivers import aws

            if name is DriverName.AWS_ROUTE:
                return aws.VpcRoute(aws.Ec2(), ip, argument.split(","))
            return aws.ElasticIp(aws.Ec2(), ip) if name is DriverName.AWS_EIP else aws.SecondaryAddress(aws.Ec2(), ip)
