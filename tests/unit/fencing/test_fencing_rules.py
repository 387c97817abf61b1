"""Tests of individual rules for choosing fence devices, and for the coordinator's tracking of fencing jobs."""

from dataclasses import replace

from standfast.base.fencing_configuration import FenceDevice, FenceLevel, FencingConfiguration
from standfast.base.report import LogReport
from standfast.fencing import fencing_delay, fencing_topology
from standfast.fencing.fencing_effects import (
    AssignFencingJob,
    FenceRequested,
    FencingExecutorNodesChanged,
    FencingJob,
    FencingJobResult,
    FencingJobResultReceived,
    FencingOperationEnded,
)
from standfast.fencing.fencing_requests import AssignedJobs, Requests

SWITCH = FenceDevice("switch", "fence_test", (("pcmk_host_list", "n2"),), ("n1",))


def requested() -> tuple[Requests, FencingJob]:
    """Return a coordinator that has asked n1 to fence n2, and the job that it assigned."""
    requests = Requests("entropy")
    requests.configuration = FencingConfiguration((SWITCH,))
    requests.step(0, FencingExecutorNodesChanged(("n1",)))
    effects = requests.step(0, FenceRequested("n2", "off", "admin", "stonith_admin", "n1"))
    (job,) = (effect.job for effect in effects if isinstance(effect, AssignFencingJob))
    requests.ordered.on_assigned("n1", job)
    return requests, job


def test_fencing_level_for_node1_does_not_apply_to_node10() -> None:
    level = FenceLevel(1, "target", "node1", "", ("switch",))
    configuration = FencingConfiguration((SWITCH,), (level,))

    assert fencing_topology.fencing_levels_for_target(configuration, "NODE1") == (level,)
    assert fencing_topology.fencing_levels_for_target(configuration, "node10") == ()


def test_pcmk_delay_base_map_accepts_equals_signs_as_separators() -> None:
    assert fencing_delay.random_fencing_delay_ms((("pcmk_delay_base", "n1=5s;n2=0"),), "n1", 0) == 5_000


def test_failed_fencing_is_not_logged_as_done() -> None:
    requests, job = requested()

    effects = requests.step(1, FencingJobResultReceived("n1", FencingJobResult(job.id, ok=False, reason="login refused")))

    assert [effect.ok for effect in effects if isinstance(effect, FencingOperationEnded)] == [False]
    assert "fencing.done" not in [effect.report.code for effect in effects if isinstance(effect, LogReport)]


def test_fencing_with_a_single_device_is_complete_once_its_job_succeeds() -> None:
    requests, job = requested()
    assert not requests.is_fencing_completed_by_job(job.id, "off")

    requests.ordered.on_job_result(FencingJobResult(job.id, ok=True))

    assert requests.is_fencing_completed_by_job(job.id, "off")


def test_late_success_of_a_replaced_fencing_job_does_not_complete_the_new_job() -> None:
    _, first = requested()
    jobs = AssignedJobs()
    jobs.on_assigned("n1", first)
    jobs.on_assigned("n3", replace(first, id=f"{first.id}0"))

    jobs.on_job_result(FencingJobResult(first.id, ok=True))

    assert jobs.succeeded_jobs() == ()


def test_cancelled_fencing_job_that_is_needed_again_is_assigned_to_the_same_node() -> None:
    requests, job = requested()

    effects = requests.step(1, FencingJobResultReceived("n1", FencingJobResult(job.id, ok=False, recalled=True)))

    assert [effect.node for effect in effects if isinstance(effect, AssignFencingJob)] == ["n1"]


def test_unfencing_that_fails_on_one_node_is_tried_from_another() -> None:
    requests = Requests("entropy")
    requests.configuration = FencingConfiguration((replace(SWITCH, nodes=("n1", "n2")),))
    requests.step(0, FencingExecutorNodesChanged(("n1", "n2")))
    effects = requests.step(0, FenceRequested("n2", "on", "admin", "stonith_admin", "n1"))
    (first,) = (effect for effect in effects if isinstance(effect, AssignFencingJob))

    effects = requests.step(
        1, FencingJobResultReceived(first.node, FencingJobResult(first.job.id, ok=False, reason="login refused"))
    )

    assert [first.node, *(effect.node for effect in effects if isinstance(effect, AssignFencingJob))] == ["n2", "n1"]
