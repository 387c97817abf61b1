"""A failover IP with a strict health check never starts on a host before the check has succeeded there."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from standfast.agents.user_commands import COMMAND_VARIABLE
from standfast.base.operations import AgentExited, RunAgent
from standfast.shell.hosts.create_cluster import FailoverIpHealthCheck
from tests.support.cluster import SECOND, SimulatedCluster, simulated_cluster
from tests.support.configuration import options
from tests.support.hosts import Host
from tests.support.part import Part, Proceed

ADDRESS = "172.16.0.100"


class HealthChecks(Part):
    """`checks` has the duration in seconds and the exit code of each host's health check."""

    def __init__(self, checks: dict[str, tuple[float, int]]) -> None:
        self.checks = checks

    def touch(self, proceed: Proceed, host: Host, effect: Any) -> None:
        if isinstance(effect, RunAgent) and dict(effect.environment).get(COMMAND_VARIABLE, "").startswith("is-healthy"):
            duration_s, rc = self.checks[host.name]
            self.cluster.step_later(int(duration_s * SECOND), host.id, AgentExited(effect.run, rc, b"", b""))
        else:
            proceed(host, effect)


def checked_hosts(**checks: tuple[float, int]) -> SimulatedCluster:
    """Return two hosts without fencing."""
    rig = simulated_cluster(parts=[HealthChecks(checks)])
    rig.configure("n1", "crm_config", options(stonith_enabled="false"))
    return rig


def configure_like_cluster_init(rig: SimulatedCluster) -> None:
    check = FailoverIpHealthCheck((("check", "is-healthy"),), is_strict=True).configuration("vip", "vip-check")
    rig.shell.file(f"configure\nprimitive vip IPaddr2 params ip={ADDRESS} op monitor interval=10s\n{check}commit\n")


def configure_with_script(rig: SimulatedCluster) -> None:
    rig.shell.file(f"script run followed-ip id=vip ip={ADDRESS} check=is-healthy strict=true\n")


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
    configure: Callable[[SimulatedCluster], None], checks: dict[str, tuple[float, int]], address_changes: list[str]
) -> None:
    rig = checked_hosts(**checks)
    configure(rig)
    assert rig.ran == address_changes


@pytest.mark.slow
@pytest.mark.parametrize(("rc", "holders"), [(0, ["n1"]), (1, [])], ids=["up", "down"])
def test_restart_of_the_check_neither_starts_nor_stops_the_strict_address(rc: int, holders: list[str]) -> None:
    """The check's attribute is absent from its stop until the result of its next start."""
    rig = checked_hosts(n1=(1.4, rc), n2=(1.4, 1))
    configure_with_script(rig)
    assert rig.holders() == holders
    rig.ran.clear()
    rig.shell.file("resource param vip-check set name vip-check\n")
    rig.shell.file("resource param vip-check set check is-healthy-too\n")
    assert rig.ran == []


@pytest.mark.slow
@pytest.mark.parametrize("strict", ["true", "false"])
@pytest.mark.parametrize(("rc", "address_changes"), [(0, []), (1, [f"n1 - {ADDRESS}", f"n2 + {ADDRESS}"])], ids=["good", "bad"])
def test_new_check_moves_a_running_address_only_if_it_fails_there(strict: str, rc: int, address_changes: list[str]) -> None:
    """The standby's first result arrives before the holder's."""
    rig = checked_hosts(n1=(1.4, rc), n2=(0.1, 0))
    rig.shell.file(f"configure rsc_defaults resource-stickiness=1000\nscript run virtual-ip id=vip ip={ADDRESS}\n")
    rig.ran.clear()
    rig.shell.file(f"script run followed-ip id=web check=is-healthy strict={strict}\n")
    assert rig.ran == address_changes


@pytest.mark.slow
@pytest.mark.parametrize(("rc", "move"), [(0, []), (1, [f"n1 - {ADDRESS}", f"n2 + {ADDRESS}"])], ids=["good", "bad"])
def test_new_address_leaves_its_first_host_only_if_the_slow_check_fails_there(rc: int, move: list[str]) -> None:
    """The standby's result aborts the transition, and the next plan is made while the holder's check is still starting."""
    rig = checked_hosts(n1=(1.4, rc), n2=(0.3, 0))
    rig.shell.file("configure rsc_defaults resource-stickiness=1000\n")
    rig.shell.file(f"script run followed-ip id=vip ip={ADDRESS} check=is-healthy\n")
    assert rig.ran == [f"n1 + {ADDRESS}", *move]
