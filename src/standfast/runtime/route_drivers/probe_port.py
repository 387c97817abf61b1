"""Load balancers that send an address to whichever host accepts connections on a port, as those of Azure and Google do.

The keeper opens and closes the port, because it holds the address even without a manager. This driver only looks at the
port. It connects through loopback, which no firewall filters, so it also reads firewalld's rules.
"""

from __future__ import annotations

import socket

from standfast.clouds.routed_addresses import NOWHERE
from standfast.host import firewalld
from standfast.runtime.route_drivers.driver_contract import REQUEST_TIMEOUT_S, ProviderError


class ProbePort:
    """Reports whether this host's probe port is open. It cannot see the ports of other hosts."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._rules = ""
        self._closed_zones: list[str] = []

    def who_am_i(self) -> str:
        return socket.gethostname()

    def routed_to(self) -> str:
        self._refuse_closed_firewall()
        try:
            socket.create_connection(("127.0.0.1", self._port), REQUEST_TIMEOUT_S).close()
        except OSError:
            return NOWHERE
        return self.who_am_i()

    def _refuse_closed_firewall(self) -> None:
        """Raise ProviderError if no zone that may get the probes passes them. firewall-cmd runs only if the rules are new."""
        rules = firewalld.firewalld_rules()
        if rules != self._rules:
            zones = list(filter(None, firewalld.zones_for_health_probes())) if rules else []
            may_pass = any(firewalld.rules_may_pass(rules, firewalld.ZonePort(zone, self._port, "tcp")) for zone in zones)
            self._rules, self._closed_zones = rules, [] if may_pass else zones
        if self._closed_zones:
            add = f"--zone={self._closed_zones[0]} --add-port={self._port}/tcp"
            raise ProviderError(f"firewalld blocks the probe port; run there: firewall-cmd {add}; firewall-cmd --permanent {add}")

    def is_off(self, _server: str) -> bool:
        return False

    def route_to_me(self) -> None:
        if self.routed_to() == NOWHERE:
            raise ProviderError(f"port {self._port} is closed; the log says why the keeper cannot open it")
