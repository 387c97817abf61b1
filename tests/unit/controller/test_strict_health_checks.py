"""A failover IP with a strict health check never starts on a host before the check has succeeded there."""

from __future__ import annotations

import io
from collections.abc import Callable
from typing import Any

import pytest

from standfast.base.operations import AgentExited, RunAgent
from standfast.shell.command_files import run_commands_in_text
from standfast.shell.hosts.create_cluster import FailoverIpHealthCheck
from standfast.shell.running_cluster import RunningCluster
from standfast.shell.shell_output import Output
from standfast.shell.shell_session import Session
from tests.unit.controller.incident_rig import _Link
from tests.unit.controller.node_rig import SECOND, Host, Rig, options

ADDRESS = "172.16.0.100"


class RigWithShell(Rig):
    """Two hosts without fencing, on which tests type crm commands."""

    def __init__(self) -> None:
        super().__init__(2)
        self.configure("n1", "crm_config", options(stonith_enabled="false"))

    def type(self, lines: str) -> None:
        said = io.StringIO()
        session = Session(Output(said, said, is_interactive=False, environment={}), RunningCluster(lambda _s: _Link(self, "n1")))
        assert run_commands_in_text(session, lines, "FILE"), said.getvalue()
        self.run(4)


class CheckedHosts(RigWithShell):
    """Two hosts. `checks` has the duration in seconds and the exit code of each host's health check."""

    def __init__(self, **checks: tuple[float, int]) -> None:
        self.checks = checks
        super().__init__()

    def touch(self, host: Host, effect: Any) -> None:
        if isinstance(effect, RunAgent) and effect.argv[-1].startswith("is-healthy"):
            duration_s, rc = self.checks[host.name]
            self.at(int(duration_s * SECOND), lambda: self.step_agent(host.id, AgentExited(effect.run, rc, b"", b"")))
        else:
            super().touch(host, effect)


def configure_like_cluster_init(rig: CheckedHosts) -> None:
    check = FailoverIpHealthCheck((("check", "is-healthy"),), is_strict=True).configuration("vip", "vip-check")
    rig.type(f"configure\nprimitive vip IPaddr2 params ip={ADDRESS} op monitor interval=10s\n{check}commit\n")


def configure_with_script(rig: CheckedHosts) -> None:
    rig.type(f"script run followed-ip id=vip ip={ADDRESS} check=is-healthy strict=true\n")


@pytest.mark.slow
@pytest.mark.parametrize("configure", [configure_like_cluster_init, configure_with_script])
@pytest.mark.parametrize(
    ("checks", "address_changes"),
    [
        ({"n1": (0.1, 1), "n2": (1.4, 1)}, []),
        ({"n1": (1.4, 1), "n2": (0.1, 0)}, [f"n2 + {ADDRESS}"]),
    ],
    ids=["fails-everywhere", "fails-slowly-on-one-host"],
)
def test_strict_address_waits_for_the_first_result_of_its_check(
    configure: Callable[[CheckedHosts], None], checks: dict[str, tuple[float, int]], address_changes: list[str]
) -> None:
    rig = CheckedHosts(**checks)
    configure(rig)
    assert rig.ran == address_changes


@pytest.mark.slow
@pytest.mark.parametrize(("rc", "holders"), [(0, ["n1"]), (1, [])], ids=["up", "down"])
def test_restart_of_the_check_neither_starts_nor_stops_the_strict_address(rc: int, holders: list[str]) -> None:
    """The check's attribute is absent from its stop until the result of its next start."""
    rig = CheckedHosts(n1=(1.4, rc), n2=(1.4, 1))
    configure_with_script(rig)
    assert rig.holders() == holders
    rig.ran.clear()
    rig.type("resource param vip-check set name vip-check\n")
    rig.type("resource param vip-check set check is-healthy-too\n")
    assert rig.ran == []


@pytest.mark.slow
@pytest.mark.parametrize("strict", ["true", "false"])
@pytest.mark.parametrize(("rc", "address_changes"), [(0, []), (1, [f"n1 - {ADDRESS}", f"n2 + {ADDRESS}"])], ids=["good", "bad"])
def test_new_check_moves_a_running_address_only_if_it_fails_there(strict: str, rc: int, address_changes: list[str]) -> None:
    """The standby's first result arrives before the holder's."""
    rig = CheckedHosts(n1=(1.4, rc), n2=(0.1, 0))
    rig.type(f"configure rsc_defaults resource-stickiness=1000\nscript run virtual-ip id=vip ip={ADDRESS}\n")
    rig.ran.clear()
    rig.type(f"script run followed-ip id=web check=is-healthy strict={strict}\n")
    assert rig.ran == address_changes
