"""Tests of watchdog fencing: which nodes it covers, when it is tried, and how long the other nodes wait."""

from __future__ import annotations

import pytest

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.fencing_configuration import FenceDevice, FenceLevel, FencingConfiguration
from standfast.fencing import watchdog_fencing
from standfast.fencing.device_actions import FencingJobRunner
from standfast.fencing.fencing_effects import (
    CancelUnstartedFencingJob,
    FencingJob,
    FencingJobFinished,
    FencingJobResult,
    RunFencingJob,
)
from standfast.fencing.fencing_topology import fencing_alternatives

SECOND = 1_000_000
BOTH = {"n1": "10", "n2": "10", "n3": ""}
IPMI = FenceDevice("ipmi", "fence_ipmilan", (("pcmk_host_list", "n1"), ("priority", "-5")), ("n1", "n2"))


def waits(option: str, resets: dict[str, str] = BOTH, *devices: FenceDevice) -> tuple[str, int] | None:
    found = watchdog_fencing.build_watchdog_fence_device(option, resets, devices)
    if found is None:
        return None
    return dict(found.parameters)["pcmk_host_list"], watchdog_fencing.watchdog_wait_ms(found.parameters)


def test_watchdog_fencing_waits_for_the_configured_timeout_or_the_slowest_nodes_reset_time() -> None:
    assert waits("15s") == ("n1 n2", 15_000)
    assert waits("5") == ("n1 n2", 10_000)
    assert waits("-1") == ("n1 n2", 10_000)
    assert waits("10", {"n1": "10", "n2": "30"}) == ("n1 n2", 30_000)


@pytest.mark.parametrize(("option", "resets"), [("0", BOTH), ("", BOTH), ("soon", BOTH), ("10", {"n1": "", "n2": "x"})])
def test_watchdog_fencing_is_disabled_without_a_watchdog_timeout_or_a_watchdog_device(
    option: str, resets: dict[str, str]
) -> None:
    assert waits(option, resets) is None


def test_fence_watchdog_resource_limits_watchdog_fencing_to_its_host_list() -> None:
    limit = FenceDevice("watchdog", "fence_watchdog", (("pcmk_host_list", "N2 n3"),), ("n1",))
    assert waits("10", BOTH, limit) == ("n2", 10_000)


def test_fence_watchdog_host_list_that_names_no_host_limits_nothing() -> None:
    limit = FenceDevice("watchdog", "fence_watchdog", (("pcmk_host_list", ","),), ("n1",))
    assert waits("30", BOTH, limit) == ("n1 n2", 30_000)


def test_watchdog_fencing_is_tried_last_unless_a_fencing_topology_level_names_it() -> None:
    own = watchdog_fencing.build_watchdog_fence_device("10", BOTH, ())
    assert own is not None
    configuration = FencingConfiguration((own, IPMI))

    def tried(configuration: FencingConfiguration, target: str, action: str = "reboot") -> list[list[str]]:
        return [[device.id for device, _ in chain] for chain in fencing_alternatives(configuration, target, action)]

    assert tried(configuration, "n1") == [["ipmi"], ["watchdog"]]
    assert tried(configuration, "n2") == [["watchdog"]]
    assert tried(configuration, "n3") == []
    assert tried(configuration, "n2", "on") == []
    levels = (FenceLevel(1, "target", "n1", "", ("ipmi",)),)
    assert tried(FencingConfiguration((own, IPMI), levels), "n1") == [["ipmi"], ["watchdog"]]
    both = (FenceLevel(1, "target", "n1", "", ("watchdog",)), FenceLevel(2, "target", "n1", "", ("ipmi",)))
    assert tried(FencingConfiguration((own, IPMI), both), "n1") == [["watchdog"], ["ipmi"]]


def test_watchdog_fencing_reports_success_only_after_the_whole_watchdog_timeout() -> None:
    own = watchdog_fencing.build_watchdog_fence_device("10", BOTH, ())
    assert own is not None
    runner = FencingJobRunner("n2", (), "boot")
    effects = runner.step(0, RunFencingJob(FencingJob("j1", own.id, own.agent, own.parameters, "n1", "reboot", 15_000, 0)))
    assert [effect.at_us for effect in effects if isinstance(effect, SetTimer)] == [10 * SECOND]
    assert not any(
        isinstance(effect, FencingJobFinished)
        for effect in runner.step(5 * SECOND, CancelUnstartedFencingJob("j1", "it is back"))
    )
    assert not any(isinstance(effect, FencingJobFinished) for effect in runner.step(10 * SECOND - 1, TimerFired()))
    (done,) = [effect for effect in runner.step(10 * SECOND, TimerFired()) if isinstance(effect, FencingJobFinished)]
    assert done.ran == FencingJobResult("j1", ok=True)
    runner.check()
