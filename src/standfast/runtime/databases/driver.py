"""What the drivers of all servers share: the dispatch of commands, and the tests that need no query."""

from __future__ import annotations

import ipaddress
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import ClassVar

from msgspec.structs import replace

from standfast.agents.database.contract import SILENT_LOOK_US, Command, Observed, Process, Verb
from standfast.base.database_reports import Trouble
from standfast.base.ids import US_PER_S
from standfast.base.secret_values import masked_text
from standfast.runtime.databases.disk_probe import DiskProbe
from standfast.runtime.databases.server_process import ServerProcess

QUERY_TIMEOUT_S = SILENT_LOOK_US / US_PER_S
FRESH_PROBE_INTERVAL_S = 2.0
"""How often a new connection is tried. The kept one would not notice a server that accepts no others."""
POLL_S = 0.005
FAILURE_CHARS_MAX = 600


class CommandFailed(Exception):
    """The server has refused a statement, or has not answered in time."""


class Driver(ABC):
    """Translates between the machine and one local server.

    `user` runs the server, and `folders` must exist for it, each with its mode. The methods raise CommandFailed or OSError.
    """

    defaults: ClassVar[Mapping[str, str]]
    user: str
    folders: Mapping[Path, int]
    _server: ServerProcess
    _disk: DiskProbe

    def __init__(self, node: str, parameters: Mapping[str, str]) -> None:
        self._node = node
        self._parameters = self._with_defaults(parameters)
        self._probed_s = 0.0

    def perform(self, command: Command, parameters: Mapping[str, str]) -> Observed:
        """Carry out or begin `command`, and then look. `parameters` may bring a new password."""
        self._parameters, failure = self._with_defaults(parameters), ""
        try:
            if command.verb is not Verb.LOOK:
                self._carry_out(command)
        except (CommandFailed, OSError) as fault:
            failure = str(fault)
        observed = self._look()
        if detail := self._disk.fault():
            observed = replace(observed, trouble=Trouble.DISK, detail=detail)
        return replace(observed, failure=masked_text(failure or observed.failure)[:FAILURE_CHARS_MAX])

    def release(self) -> None:  # noqa: B027
        """Undo what would harm a server that the cluster does not run."""

    def _with_defaults(self, parameters: Mapping[str, str]) -> dict[str, str]:
        return {**self.defaults, **{name: value for name, value in parameters.items() if value}}

    def _look(self) -> Observed:
        run = self._server.run()
        if not run:
            self._disconnect()
            return self._look_at_stopped_server()
        try:
            if time.monotonic() >= self._probed_s + FRESH_PROBE_INTERVAL_S:
                if not self._answers_new_connection():
                    return Observed(Process.SILENT, run)
                self._probed_s = time.monotonic()
            return self._look_at_running_server(run)
        except (CommandFailed, OSError):
            self._probed_s = 0.0
            return Observed(Process.BUSY, run)

    @abstractmethod
    def _carry_out(self, command: Command) -> None: ...

    @abstractmethod
    def _look_at_stopped_server(self) -> Observed: ...

    @abstractmethod
    def _look_at_running_server(self, run: str) -> Observed: ...

    @abstractmethod
    def _answers_new_connection(self) -> bool:
        """Return False if the server leaves a new connection unanswered. A refusal is an answer."""

    @abstractmethod
    def _disconnect(self) -> None: ...


def is_unreachable(listen_setting: str, failover_ip: str = "") -> bool:
    """Return True if a server with this list of addresses surely takes no connection to the failover IP."""

    def may_serve(entry: str) -> bool:
        try:
            address = ipaddress.ip_address(entry)
        except ValueError:
            return entry not in ("", "localhost")  # Any other name may stand for the failover IP.
        return address.is_unspecified or (entry == failover_ip if failover_ip else not address.is_loopback)

    return not any(may_serve(entry.strip()) for entry in listen_setting.split(","))


def wait_until(condition: Callable[[], object], timeout_s: float) -> bool:
    until_s = time.monotonic() + timeout_s
    while not condition():
        if time.monotonic() >= until_s:
            return False
        time.sleep(POLL_S)
    return True
