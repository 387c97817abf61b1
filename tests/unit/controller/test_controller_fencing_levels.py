"""Tests of fencing with several devices: delays behind a level that fails, unfencing, and fencing the coordinator by hand."""

from __future__ import annotations

import pytest

from standfast.base.fencing_configuration import FenceDevice, FenceLevel, FencingConfiguration
from standfast.base.ids import NodeId
from standfast.controller.coordinator.manual_fencing import ManualRequest, ManualRequests
from standfast.controller.manager_messages import FencingRequested
from standfast.fencing.fencing_effects import (
    AssignFencingJob,
    FenceRequested,
    FencingExecutorNodesChanged,
    FencingJobResult,
    FencingJobResultReceived,
    FencingPhase,
    FencingRecord,
)
from standfast.fencing.fencing_requests import Requests
from tests.support.cluster import SimulatedCluster
from tests.support.fencing import METADATA, Fencing, device, fenced

SECOND_US = 1_000_000


def with_agent(agent: str, name: str, **parameters: str) -> str:
    return device(name, pcmk_host_list="n1 n2 n3", **parameters).replace("fence_test", agent)


def add_levels(rig: SimulatedCluster, *levels: str) -> None:
    xml = "".join(f'<fencing-level id="l{n}" target="n1" index="{n}" devices="{names}"/>' for n, names in enumerate(levels, 1))
    rig.configure("n1", "configuration", f"<fencing-topology>{xml}</fencing-topology>", "create")
    rig.run(1)


def actions_run(rig: SimulatedCluster, *actions: str) -> list[str]:
    return [asked.split()[1] for asked in rig.part(Fencing).asked if asked.split()[1] in actions]


@pytest.mark.slow
@pytest.mark.parametrize("levels", [("dump", "power"), ("dump", "first,power"), ()], ids=str)
def test_device_waits_for_its_delay_after_another_device_was_tried(levels: tuple[str, ...]) -> None:
    dump = with_agent("fence_dump", "dump", priority="9", pcmk_off_retries="1")
    power = with_agent("fence_test", "power", pcmk_delay_base="80s", pcmk_off_timeout="5s", priority="5")
    rig = fenced(2, dump, power, with_agent("fence_test", "first"), stonith_action="off", stonith_timeout="10s")
    if levels:
        add_levels(rig, *levels)
    rig.part(Fencing).replies["fence_dump off"] = (1, b"")
    rig.install(2)

    rig.run(79)
    assert "n2 Dummy start" not in rig.ran
    rig.run(4)
    assert "n2 Dummy start" in rig.ran


@pytest.mark.parametrize(
    ("fails_after_s", "is_unfit", "next_delay_ms"), [(7, False, 0), (1, False, 5_000), (7, True, 5_000)], ids=str
)
def test_delay_of_the_request_goes_to_the_next_level_only_if_the_first_has_not_waited(
    fails_after_s: int, is_unfit: bool, next_delay_ms: int
) -> None:
    names = ("first", "second")
    requests = Requests("entropy")
    requests.configuration = FencingConfiguration(
        tuple(FenceDevice(name, "fence_test", (), ("n1",)) for name in names),
        tuple(FenceLevel(index, "target", "n2", "", (name,)) for index, name in enumerate(names, 1)),
    )
    requests.step(0, FencingExecutorNodesChanged(("n1",)))
    effects = requests.step(0, FenceRequested("n2", "off", "admin", "stonith_admin", "n1", delay_ms=5_000))
    (first,) = (effect.job for effect in effects if isinstance(effect, AssignFencingJob))

    failure = FencingJobResultReceived("n1", FencingJobResult(first.id, ok=False, unfit=is_unfit))
    effects = requests.step(fails_after_s * SECOND_US, failure)

    assert [effect.job.delay_ms for effect in effects if isinstance(effect, AssignFencingJob)] == [next_delay_ms]


@pytest.mark.slow
@pytest.mark.parametrize("levels", [(), ("a", "b", "plain")], ids=str)
@pytest.mark.parametrize("second_exit_code", [0, 1])
def test_unfencing_runs_every_automatic_agent_and_no_other(levels: tuple[str, ...], second_exit_code: int) -> None:
    devices = with_agent("fence_a", "a"), with_agent("fence_b", "b", pcmk_on_retries="1"), with_agent("fence_plain", "plain")
    rig = fenced(2, *devices, metadata=METADATA.replace(b'name="on"', b'name="on" automatic="1"'))
    if levels:
        add_levels(rig, *levels)
    replies = {"fence_plain metadata": (0, METADATA), "fence_plain on": (1, b""), "fence_b on": (second_exit_code, b"")}
    rig.part(Fencing).replies |= replies

    answer = rig.ask("n2", "fence", node="n1", action="on")

    assert answer["ok"] == (second_exit_code == 0)
    assert len(actions_run(rig, "on")) == 2 + second_exit_code, "a device that fails is tried from the other node too"


@pytest.mark.slow
@pytest.mark.parametrize("levels", [(), ("left,right",)], ids=str)
@pytest.mark.parametrize("action", ["reboot", "off"])
def test_fencing_the_coordinator_by_hand_succeeds_and_happens_once(levels: tuple[str, ...], action: str) -> None:
    rig = fenced(3, with_agent("fence_test", "left"), with_agent("fence_test", "right"))
    if levels:
        add_levels(rig, *levels)

    rig.ask("n3", "fence", node="n1", action=action)
    rig.install(2, 3)
    rig.run(5)

    assert rig.host("n3").answers[rig.requests][0]["ok"]
    assert len(actions_run(rig, "off", "reboot")) == (2 if levels else 1)
    assert action == "reboot" or actions_run(rig, "on") == []
    assert [(target, phase) for target, done, phase, _ in rig.fencings("n3") if done == action] == [("n1", "success")]


def test_request_that_is_sent_again_keeps_its_success_but_a_new_one_has_none() -> None:
    first, second = (ManualRequest(NodeId(3), "boot", FencingRequested(token, "n1", "off", "crm", 0, 0)) for token in (1, 2))
    success = FencingRecord("id", "n1", "off", "crm", "n3", FencingPhase.SUCCESS)
    requests = ManualRequests()
    requests.on_request(first)
    requests.on_recorded(success, ())

    requests.on_request(first)
    requests.on_request(second)

    assert (requests.result_of(first), requests.result_of(second)) == (success, None)
