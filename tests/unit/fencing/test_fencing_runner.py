"""Tests for running a fencing job on one node: each stage, each kind of agent failure, and the deadlines."""

from __future__ import annotations

import itertools
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.operations import AgentExited, KillAgent, RunAgent, RunId, RunOwner, SecretsAwaited
from standfast.base.report import LogReport
from standfast.fencing.device_actions import FencingJobRunner
from standfast.fencing.fencing_effects import (
    FENCING_RECORDS_MAX,
    CancelUnstartedFencingJob,
    FencingApproved,
    FencingDenied,
    FencingHistory,
    FencingJob,
    FencingJobFinished,
    FencingJobResult,
    FencingPhase,
    FencingRecord,
    RunFencingJob,
    RunnerEffect,
)

SECOND = 1_000_000


def metadata(*actions: str) -> bytes:
    listed = "".join(f'<action name="{name}"/>' for name in actions)
    parameters = '<parameters><parameter name="plug"/></parameters>'
    return f"<resource-agent>{parameters}<actions>{listed}</actions></resource-agent>".encode()


class Bench:
    """A job runner with simulated fence agents. `says` maps an action to its (rc, stdout), or to None if the action hangs."""

    def __init__(self, *actions: str, **says: tuple[int, bytes] | None) -> None:
        self.runner = FencingJobRunner("n2", (), "boot")
        self.says: dict[str, tuple[int, bytes] | None] = {"metadata": (0, metadata(*actions)), **says}
        self.now_us = 0
        self.asked: list[str] = []
        self.read = b""
        """The standard input of the most recent agent."""
        self.ran: list[FencingJobResult] = []
        self.logged: list[str] = []
        self.running: dict[int, str] = {}
        self.timer_us: int | None = None

    def feed(
        self, event: RunFencingJob | CancelUnstartedFencingJob | FencingApproved | FencingDenied | AgentExited | TimerFired
    ) -> None:
        queue = [event]
        while queue:
            for effect in self.runner.step(self.now_us, queue.pop(0)):
                queue += self.perform(effect)
            self.runner.check()

    def perform(self, effect: RunnerEffect) -> list[RunFencingJob | CancelUnstartedFencingJob | AgentExited | TimerFired]:
        match effect:
            case RunAgent(run, _, _, stdin):
                self.read = stdin
                action = stdin.decode().split("\n")[0].removeprefix("action=")
                self.asked.append(action)
                said = self.says.get(action, (0, b""))
                self.running[run] = action
                return [AgentExited(run, said[0], said[1], b"no\n" if said[0] == 1 else b"")] if said is not None else []
            case KillAgent(run, force) if force and run in self.running:
                return [AgentExited(run, -9, b"", b"")]
            case FencingJobFinished(ran):
                self.ran.append(ran)
            case LogReport(report):
                self.logged.append(report.code)
            case SetTimer(at_us):
                self.timer_us = at_us
            case _:
                pass
        return []

    def run(self, until_s: int = 300) -> None:
        while self.timer_us is not None and self.timer_us <= until_s * SECOND:
            self.now_us, self.timer_us = max(self.timer_us, self.now_us), None
            self.feed(TimerFired())


def job(action: str = "off", number: int = 1, **parameters: str) -> FencingJob:
    given = {"pcmk_host_list": "n1", **parameters}
    return FencingJob(f"j{number}", "d", "fence_x", tuple(given.items()), "n1", action, 20_000, 0)


def test_off_action_is_verified_with_a_status_check() -> None:
    bench = Bench("on", "off", "status", status=(2, b""))
    bench.feed(RunFencingJob(job()))
    assert bench.asked == ["metadata", "off", "status"]
    assert bench.ran == [FencingJobResult("j1", ok=True)]


def test_reboot_falls_back_to_off_if_the_fence_agent_has_no_reboot_action() -> None:
    """No `on` follows, because the cut-off node may still be running. See stonith_device_execute in fenced_commands.c."""
    bench = Bench("on", "off", "status", status=(2, b""))
    bench.feed(RunFencingJob(job("reboot")))
    assert bench.asked == ["metadata", "off", "status"]
    assert bench.ran[0].ok


def test_reboot_remapped_to_off_is_also_verified_with_a_status_check() -> None:
    bench = Bench("on", "off", "reboot", "status", status=(2, b""))
    bench.feed(RunFencingJob(job("reboot", pcmk_reboot_action="off")))
    assert bench.asked == ["metadata", "off", "status"]


def test_unfencing_fails_if_the_agent_has_no_on_action_or_must_run_on_another_node() -> None:
    here = (
        b'<resource-agent><actions><action name="on" on_target="1" automatic="1"/><action name="off"/></actions></resource-agent>'
    )
    bench = Bench(metadata=(0, here))
    bench.feed(RunFencingJob(job("on")))
    bench.feed(RunFencingJob(replace(job("on", number=2, pcmk_host_list="n2"), target="N2")))
    assert [(ran.ok, ran.reason) for ran in bench.ran] == [(False, "fence_x does that on n1 itself only"), (True, "")]
    bench = Bench("off")
    bench.feed(RunFencingJob(job("on")))
    assert bench.ran == [FencingJobResult("j1", ok=False, reason="fence_x has no action on", unfit=True)]


def test_duplicate_job_repeats_the_result_without_fencing_again() -> None:
    bench = Bench("off")
    bench.feed(RunFencingJob(job()))
    bench.feed(RunFencingJob(job()))
    assert bench.asked == ["metadata", "off"]
    assert bench.ran == [FencingJobResult("j1", ok=True)] * 2


def test_device_runs_one_action_at_a_time_by_default() -> None:
    bench = Bench("off", off=None)
    bench.feed(RunFencingJob(job(number=1)))
    bench.feed(RunFencingJob(job(number=2)))
    assert bench.asked == ["metadata", "off"]
    bench.feed(AgentExited(RunId(RunOwner.FENCING, 2), 0, b"", b""))
    assert bench.asked == ["metadata", "off", "off"]


def test_hanging_fence_agent_fails_the_job_with_a_timeout() -> None:
    bench = Bench("off", off=None)
    bench.feed(RunFencingJob(job()))
    bench.run()
    assert [r.ok for r in bench.ran] == [False]
    assert "did not complete within 20000 ms" in bench.ran[0].reason


def test_failing_agent_is_retried_and_its_error_is_reported() -> None:
    bench = Bench("off", off=(1, b""))
    bench.feed(RunFencingJob(job(pcmk_off_retries="4")))
    bench.run()
    assert bench.asked.count("off") == 4
    assert bench.ran == [FencingJobResult("j1", ok=False, reason="no")]


@pytest.mark.parametrize(
    ("status", "checks", "verify", "is_fenced"),
    [((0, b""), 5, "", False), ((0, b""), 5, "false", True), (None, 1, "", True), (None, 1, "true", False)],
    ids=["on", "on but trusted", "hangs", "hangs but required"],
)
def test_off_fails_if_the_status_contradicts_it(
    status: tuple[int, bytes] | None, checks: int, verify: str, is_fenced: bool
) -> None:
    bench = Bench("off", "status", status=status)
    bench.feed(RunFencingJob(job(**{"pcmk_off_verify": verify} if verify else {})))
    bench.run()
    assert bench.asked.count("status") == checks
    assert [ran.ok for ran in bench.ran] == [is_fenced]
    assert ("fencing.unproved" in bench.logged) == is_fenced
    assert b"pcmk_off_verify" not in bench.read


def test_missing_fence_agent_fails_the_job() -> None:
    bench = Bench("off", metadata=None)
    bench.feed(RunFencingJob(job()))
    bench.feed(AgentExited(RunId(RunOwner.FENCING, 1), None, b"", b"", "no such file"))
    assert bench.ran == [FencingJobResult("j1", ok=False, reason="no such file")]


def test_invalid_agent_name_fails_the_job_without_running_anything() -> None:
    bench = Bench("off")
    bench.feed(RunFencingJob(FencingJob("j", "d", "../bin/sh", (), "n1", "off", 1_000, 0)))
    assert bench.asked == []
    assert not bench.ran[0].ok


REPLIES = st.sampled_from([(0, b""), (1, b""), (2, b""), (0, b"n1\n"), None])


@given(st.lists(st.sampled_from(["on", "off", "reboot", "status", "list"]), max_size=5), st.data())
def test_each_fencing_job_gets_one_result_and_succeeds_only_if_the_fence_agent_succeeded(
    actions: list[str], data: st.DataObject
) -> None:
    says = {name: data.draw(REPLIES) for name in ("metadata", "off", "reboot", "status", "list", "on")}
    bench = Bench(*actions, **says)
    check = data.draw(st.sampled_from(["", "status", "dynamic-list", "none"]))
    wanted = data.draw(st.sampled_from(["off", "reboot"]))
    bench.feed(
        RunFencingJob(
            FencingJob(
                "j", "d", "fence_x", (("pcmk_host_check", check),), "n1", wanted, 20_000, data.draw(st.integers(-1, 5_000))
            )
        )
    )
    bench.run(600)
    assert len(bench.ran) == 1
    if bench.ran[0].ok:
        done = [name for name in ("off", "reboot") if (says[name] or (1, b""))[0] == 0 and name in bench.asked]
        assert done, "success without an agent that said so"


def test_fencing_history_keeps_only_the_newest_records_and_never_reopens_a_finished_one() -> None:
    history = FencingHistory()
    for number in itertools.count():
        if number > FENCING_RECORDS_MAX + 20:
            break
        history.add_or_update_record(FencingRecord(str(number), "n1", "off", "c", "o", FencingPhase.FAILED, completed_s=number))
        history.check()
    assert len(history.records()) == FENCING_RECORDS_MAX
    assert history.records()[0].id == str(FENCING_RECORDS_MAX + 20)
    history.add_or_update_record(FencingRecord(str(FENCING_RECORDS_MAX), "n1", "off", "c", "o", FencingPhase.PENDING))
    assert all(r.phase is FencingPhase.FAILED for r in history.records())
    history.delete_finished_records("n1")
    assert history.records() == ()


BACK = FencingJobResult("j1", ok=False, reason="back", recalled=True)


@pytest.mark.parametrize("hangs", ["metadata", "list"])
def test_job_cancelled_before_the_fence_action_starts_never_fences(hangs: str) -> None:
    bench = Bench("on", "off", "list", **{hangs: None})
    bench.feed(RunFencingJob(job(pcmk_host_check="dynamic-list")))
    bench.feed(CancelUnstartedFencingJob("j1", "back"))
    assert bench.ran == [BACK]
    bench.run()
    assert "off" not in bench.asked
    bench.feed(RunFencingJob(job()))
    assert bench.ran == [BACK, BACK], "ordered again, it says so again"


def test_delayed_and_queued_jobs_do_not_fence_after_cancellation() -> None:
    bench = Bench("on", "off", on=None)
    bench.feed(RunFencingJob(job(pcmk_delay_base="9s")))
    bench.feed(RunFencingJob(job("on", number=3)))  # This job hangs, and takes the device's only session.
    bench.feed(RunFencingJob(job(number=2)))
    bench.feed(CancelUnstartedFencingJob("j2", "back"))
    bench.feed(CancelUnstartedFencingJob("j1", "back"))
    assert [(ran.job, ran.recalled) for ran in bench.ran] == [("j2", True), ("j1", True)]
    bench.run()
    assert "off" not in bench.asked


@pytest.mark.parametrize("hangs", ["off", "status"])
def test_job_cannot_be_cancelled_once_the_fence_action_has_started(hangs: str) -> None:
    bench = Bench("on", "off", "status", **{hangs: None})
    bench.feed(RunFencingJob(job()))
    bench.feed(CancelUnstartedFencingJob("j1", "back"))
    assert bench.ran == []
    bench.run()
    assert [ran.recalled for ran in bench.ran] == [False]


def test_job_cancelled_before_its_retry_reports_the_failure_of_the_first_attempt() -> None:
    bench = Bench("off", off=(1, b""))
    bench.runner = FencingJobRunner("n2", (), "boot", asks=True)
    bench.feed(RunFencingJob(job()))
    bench.feed(FencingApproved("j1"))
    bench.run(until_s=5)
    bench.feed(CancelUnstartedFencingJob("j1", "back"))
    bench.feed(FencingApproved("j1"))
    assert bench.asked == ["metadata", "off"]
    assert bench.ran == [FencingJobResult("j1", ok=False, reason="no")]


def test_job_cancelled_between_status_checks_still_verifies_that_the_target_is_off() -> None:
    bench = Bench("on", "off", "status", status=(0, b""))
    bench.feed(RunFencingJob(job()))
    bench.feed(CancelUnstartedFencingJob("j1", "back"))
    bench.says["status"] = (2, b"")
    bench.run()
    assert bench.ran == [FencingJobResult("j1", ok=True)]


def test_cancelling_all_jobs_cancels_those_that_have_not_begun_to_fence() -> None:
    bench = Bench("on", "off", off=None)
    bench.feed(RunFencingJob(job()))
    bench.feed(RunFencingJob(job(number=2)))
    bench.feed(RunFencingJob(job(number=3)))
    bench.feed(CancelUnstartedFencingJob("", "another coordinates"))
    assert [(ran.job, ran.recalled) for ran in bench.ran] == [("j2", True), ("j3", True)]


def test_cancelling_an_unknown_job_has_no_effect() -> None:
    bench = Bench("on", "off")
    bench.feed(CancelUnstartedFencingJob("j1", "back"))
    assert bench.ran == []


def test_updated_fencing_record_keeps_its_earliest_start_time() -> None:
    history = FencingHistory()
    history.add_or_update_record(FencingRecord("1", "n1", "off", "c", "o", FencingPhase.PENDING, began_s=100))
    history.add_or_update_record(
        FencingRecord("1", "n1", "off", "c", "o", FencingPhase.SUCCESS, "n2", began_s=160, completed_s=160)
    )
    assert [(r.began_s, r.completed_s) for r in history.records()] == [(100, 160)]


def test_fence_agent_gets_the_node_name_in_the_letter_case_of_its_own_host_list() -> None:
    """sbd stores node names in lower case, and fence_sbd finds no other spelling."""
    bench = Bench("on", "off", "reboot", "list", list=(0, b"other\nn1\n"))
    bench.feed(RunFencingJob(replace(job(pcmk_host_check="dynamic-list"), target="N1")))
    assert bench.ran == [FencingJobResult("j1", ok=True)]
    assert bench.read == b"action=off\nnodename=N1\nplug=n1\n"


def test_failed_job_reports_the_fence_agents_error_if_permission_to_retry_is_denied() -> None:
    bench = Bench("off", off=(1, b""))
    bench.runner = FencingJobRunner("n2", (), "boot", asks=True)
    bench.feed(RunFencingJob(job()))
    bench.feed(FencingApproved("j1"))
    bench.run(until_s=5)
    bench.feed(FencingDenied("j1", "the view changed before it began"))
    assert bench.asked == ["metadata", "off"]
    assert bench.ran == [FencingJobResult("j1", ok=False, reason="no")]


def test_fencing_job_is_cancelled_if_the_coordinator_refuses_its_first_attempt() -> None:
    bench = Bench("off")
    bench.runner = FencingJobRunner("n2", (), "boot", asks=True)
    bench.feed(RunFencingJob(job()))
    bench.feed(FencingDenied("j1", "the view changed before it began"))
    assert bench.asked == ["metadata"]
    assert bench.ran == [FencingJobResult("j1", ok=False, reason="the view changed before it began", recalled=True)]


@pytest.mark.parametrize(
    ("check", "actions", "listed", "can_fence"),
    [
        ("Status", ("off", "list", "status"), (0, b""), True),
        ("dynamic-list", ("off",), (0, b"n1\n"), True),
        ("dynamic-list", ("off",), (0, b"other\n"), False),
        ("dynamic-list", ("off",), (2, b""), False),
    ],
)
def test_host_check_interprets_the_result_of_whichever_of_list_or_status_it_ran(
    check: str, actions: tuple[str, ...], listed: tuple[int, bytes], can_fence: bool
) -> None:
    bench = Bench(*actions, list=listed, status=(2, b""))
    bench.feed(RunFencingJob(job(pcmk_host_check=check)))
    assert [result.ok for result in bench.ran] == [can_fence]
    assert ("off" in bench.asked) == can_fence


@pytest.mark.parametrize(("check", "question"), [("status", "its status"), ("dynamic-list", "its host list")])
def test_host_check_timeout_reason_says_whether_list_or_status_timed_out(check: str, question: str) -> None:
    bench = Bench("off", "list", "status", list=None, status=None)
    bench.feed(RunFencingJob(job(pcmk_host_check=check)))
    bench.run()
    assert question in bench.ran[0].reason


def test_only_a_device_with_a_secret_waits_for_secrets_in_transit() -> None:
    bench = Bench("off")
    bench.feed(SecretsAwaited(is_waiting=True))
    bench.feed(RunFencingJob(job(password="lrm://")))
    bench.feed(RunFencingJob(job(number=2)))
    assert bench.ran == [FencingJobResult("j2", ok=True)]
    bench.feed(SecretsAwaited(is_waiting=False))
    assert bench.ran[1:] == [FencingJobResult("j1", ok=True)]
