"""The real scheduler process tracks the CIB, answers in order, and precomputes plans without delaying requests."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest.mock import Mock

import pytest
from benchmarks.generated_cibs import settled
from lxml import etree

from standfast.cib.apply_change import apply
from standfast.cib.change_format import Change, Operation, OpKind, Origin, encode_change
from standfast.cib.cib_document import Cib, Version
from standfast.controller.node_effects import AskPlan, Document, Follow, PlanMade, PreparePlans, SchedulerRequest
from standfast.runtime.manager import scheduler_process
from standfast.runtime.manager.scheduler_process import PlanPrecomputer, encode_frame, fork_scheduler_process, read_plan_reply
from standfast.scheduler.incremental_planner import IncrementalPlanner
from standfast.scheduler.plan import schedule
from standfast.scheduler.plan_result import Plan

BY_HAND = Origin("root", "test", "node1", 1_782_000_000)


class Talk:
    """A real scheduler process, and the CIB that it tracks."""

    def __init__(self, kept: Path | None = None) -> None:
        self.planner = fork_scheduler_process(kept)
        self.planner.line.settimeout(30)
        self.cib = Cib.parse(etree.tostring(settled(3, 41)))
        self.number = 0

    def tell(self, news: SchedulerRequest) -> None:
        self.planner.line.sendall(encode_frame(news))

    def ask(self, xml: bytes | None = None, *, keep: bool = False) -> PlanMade:
        self.number += 1
        self.tell(AskPlan(self.number, int(time.time()), xml, keep))
        answer = read_plan_reply(self.planner.line)
        assert answer.number == self.number
        return answer

    def change(self, xml: str) -> bytes:
        change = Change((Operation(OpKind.MODIFY, "status", xml=xml),), BY_HAND)
        outcome = apply(self.cib, change)
        data = encode_change(change)
        self.tell(Follow(outcome.before, outcome.after, data))
        return data

    def scratch(self) -> Plan:
        return schedule(etree.fromstring(self.cib.to_compact_xml()), int(time.time()))

    def end(self) -> None:
        if self.planner.line.fileno() >= 0:
            self.planner.line.close()
            os.waitpid(self.planner.pid, 0)


@pytest.fixture
def talk(tmp_path: Path) -> Iterator[Talk]:
    made = Talk(tmp_path / "kept")
    yield made
    made.end()


def lost(node: int) -> str:
    return f'<node_state id="{node}" in_ccm="false" crmd="offline"/>'


@pytest.mark.slow
def test_plan_from_the_incrementally_updated_cib_equals_a_plan_from_scratch(talk: Talk, tmp_path: Path) -> None:
    assert talk.ask().lost, "it has no document yet"
    talk.tell(Document(talk.cib.to_compact_xml()))
    assert talk.ask().plan == talk.scratch()
    talk.change(lost(3))
    answer = talk.ask(keep=True)
    assert answer.plan == talk.scratch().without_explanations(), "who carries it out is not told why"
    assert talk.ask().plan == talk.scratch()
    talk.tell(Follow(Version(9, 9, 9), Version(9, 9, 10), b""))
    assert talk.ask().lost
    talk.end()
    kept = [path.name for path in (tmp_path / "kept").glob("*.bz2")]
    assert kept in (["pe-input-0.bz2"], ["pe-warn-0.bz2"], ["pe-error-0.bz2"])


@pytest.mark.slow
def test_planning_a_supplied_cib_does_not_change_the_cib_that_the_scheduler_holds(talk: Talk) -> None:
    talk.tell(Document(talk.cib.to_compact_xml()))
    other = talk.ask(etree.tostring(settled(2, 9)))
    assert other.plan is not None
    assert len(other.plan.situation.nodes) == 2
    assert talk.ask().plan == talk.scratch()


@pytest.mark.slow
def test_scheduler_reports_an_invalid_cib_and_still_answers_the_next_request(talk: Talk) -> None:
    answer = talk.ask(b"<cib")
    assert answer.fault is not None
    assert answer.fault.code == "scheduler.bug"
    talk.tell(Document(b"<cib/>"))
    assert talk.ask().lost
    talk.tell(Document(talk.cib.to_compact_xml()))
    assert talk.ask().plan == talk.scratch()


def test_scheduler_without_a_cib_survives_a_precompute_request(talk: Talk) -> None:
    change = Change((Operation(OpKind.MODIFY, "status", xml=lost(3)),), BY_HAND)
    talk.tell(PreparePlans((encode_change(change),)))
    time.sleep(0.1)
    assert talk.ask().lost


@pytest.mark.slow
def test_scheduler_answers_while_precomputing_and_the_precomputed_plan_is_correct(talk: Talk) -> None:
    talk.tell(Document(talk.cib.to_compact_xml()))
    changes = [Change((Operation(OpKind.MODIFY, "status", xml=lost(n)),), BY_HAND) for n in (2, 3)]
    talk.tell(PreparePlans(tuple(encode_change(change) for change in changes)))
    for _ in range(5):
        assert talk.ask().plan is not None
        time.sleep(0.03)
    time.sleep(0.5)
    talk.change(lost(3))
    assert talk.ask(keep=True).plan == talk.scratch().without_explanations()


@pytest.fixture
def follower(monkeypatch: pytest.MonkeyPatch) -> IncrementalPlanner:
    monkeypatch.setattr(
        "standfast.runtime.manager.scheduler_process.NICE", 0
    )  # at the lowest priority, the child waits for minutes on a busy machine
    made = IncrementalPlanner()
    made.load_cib(Cib.parse(etree.tostring(settled(3, 9))).to_compact_xml())
    return made


def until(prepared_plans: PlanPrecomputer, done: Callable[[], bool]) -> None:
    end_s = time.monotonic() + 30
    while not done():
        assert time.monotonic() < end_s
        prepared_plans.advance_precomputation()
        time.sleep(0.001)


def change(node: int) -> bytes:
    return encode_change(Change((Operation(OpKind.MODIFY, "status", xml=lost(node)),), BY_HAND))


def test_forked_process_precomputes_plans_without_changing_the_schedulers_cib(follower: IncrementalPlanner) -> None:
    prepared_plans = PlanPrecomputer(follower, lambda _: 0)
    before = follower.xml()
    prepared_plans.queue_plans_for_anticipated_changes((change(2), change(3), b"nonsense"))
    until(prepared_plans, lambda: prepared_plans.poll_timeout_s() is None)
    assert follower.xml() == before
    assert follower.version is not None
    assert follower.apply_committed_change(follower.version, follower.version.next_after_status_change(), change(3))
    assert follower.plan(int(time.time())) is not None
    assert follower.ready == 1
    assert prepared_plans.pipe_fds == ()


def test_interrupting_precomputation_does_not_wait_for_the_child_process_to_exit(
    follower: IncrementalPlanner, monkeypatch: pytest.MonkeyPatch
) -> None:
    prepared_plans = PlanPrecomputer(follower, lambda _: 0)
    prepared_plans.queue_plans_for_anticipated_changes((change(3),))
    until(prepared_plans, lambda: bool(prepared_plans.pipe_fds))
    child = prepared_plans._child
    assert child is not None
    still_dying, wait = [True, True], os.waitpid

    def wait_for_nothing(pid: int, options: int) -> tuple[int, int]:
        assert options == os.WNOHANG, "on a busy host a process of lowest priority takes seconds to die"
        return (0, 0) if still_dying and still_dying.pop() else wait(pid, options)

    monkeypatch.setattr(os, "waitpid", wait_for_nothing)
    prepared_plans.interrupt_precomputation()
    assert prepared_plans.pipe_fds == ()
    until(prepared_plans, lambda: prepared_plans.poll_timeout_s() is None)
    assert not still_dying
    with pytest.raises(ProcessLookupError):
        os.kill(child, 0)
    assert follower.version is not None
    assert follower.apply_committed_change(follower.version, follower.version.next_after_status_change(), change(3))
    follower.plan(int(time.time()))
    assert follower.ready == 1


def test_cib_change_cancels_the_pending_precomputations(follower: IncrementalPlanner) -> None:
    prepared_plans = PlanPrecomputer(follower, lambda _: 0)
    prepared_plans.queue_plans_for_anticipated_changes((change(2), change(3)))
    until(prepared_plans, lambda: bool(prepared_plans.pipe_fds))
    prepared_plans.interrupt_precomputation()
    prepared_plans.drop_queued_changes()
    until(prepared_plans, lambda: prepared_plans.poll_timeout_s() is None)
    assert prepared_plans.pipe_fds == ()


def test_killing_the_precompute_child_process_discards_only_the_plan_it_was_computing(follower: IncrementalPlanner) -> None:
    prepared_plans = PlanPrecomputer(follower, lambda _: 0)
    prepared_plans.queue_plans_for_anticipated_changes((change(3),))
    until(prepared_plans, lambda: bool(prepared_plans.pipe_fds))
    assert prepared_plans._child is not None
    os.kill(prepared_plans._child, signal.SIGKILL)
    until(prepared_plans, lambda: prepared_plans.poll_timeout_s() is None)
    assert prepared_plans.pipe_fds == ()


def test_failed_fork_skips_precomputation_but_planning_still_works(
    follower: IncrementalPlanner, monkeypatch: pytest.MonkeyPatch
) -> None:
    prepared_plans = PlanPrecomputer(follower, lambda _: 0)
    prepared_plans.queue_plans_for_anticipated_changes((change(3),))
    monkeypatch.setattr(os, "fork", Mock(side_effect=BlockingIOError))
    until(prepared_plans, lambda: not prepared_plans._waiting)
    assert prepared_plans.pipe_fds == ()
    assert follower.plan(int(time.time())) is not None


@pytest.mark.parametrize(
    ("merge", "loser"),
    [
        ({"came_with": {}}, "n2"),
        ({"came_with": {"n1": 0}}, "n1"),
        ({"came_with": {}, "clock_offsets_s": {"n1": -3_600}}, "n1"),
        ({"came_with": {}, "cut_off_nodes": ("n1",)}, "n1"),
    ],
)
def test_scheduler_process_chooses_the_duplicate_by_the_facts_of_the_merge(talk: Talk, merge: dict, loser: str) -> None:
    now_s = 1_782_000_000
    agent = 'class="ocf" provider="pacemaker" type="Dummy"'
    states = "".join(
        f'<node_state id="{node}" uname="n{node}" in_ccm="true" crmd="online" join="member" expected="member"><lrm id="{node}">'
        f'<lrm_resources><lrm_resource id="a" {agent}><lrm_rsc_op id="a_last_0" operation="start" call-id="1" rc-code="0" '
        f'op-status="0" interval="0" transition-key="1:1:0:n{node}" last-rc-change="{now_s - age_s}"/>'
        "</lrm_resource></lrm_resources></lrm></node_state>"
        for node, age_s in ((1, 3_601), (2, 60))
    )
    xml = (
        '<cib admin_epoch="0" epoch="1" num_updates="0" have-quorum="1" dc-uuid="1"><configuration><crm_config/>'
        f'<nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes><resources><primitive id="a" {agent}/></resources>'
        f"<constraints/></configuration><status>{states}</status></cib>"
    )
    talk.tell(Document(xml.encode()))
    talk.tell(AskPlan(1, now_s, None, keep=True, **merge))
    plan = read_plan_reply(talk.planner.line).plan
    assert plan is not None
    assert [(action.operation, action.node) for action in plan.graph.actions if action.node] == [("stop", loser)]


def test_scheduler_that_hangs_while_it_owes_a_plan_is_killed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scheduler_process, "HUNG_SCHEDULER_S", 0.05)
    planner = fork_scheduler_process(None)
    os.kill(planner.pid, signal.SIGSTOP)

    async def ask() -> None:
        serving = asyncio.create_task(planner.serve(pytest.fail))
        await asyncio.sleep(0.2)
        assert not serving.done(), "an idle scheduler is left alone"
        planner.send(AskPlan(1, 0, None, False))
        await asyncio.wait_for(serving, 30)

    asyncio.run(ask())
    assert os.waitpid(planner.pid, 0)[1] == signal.SIGKILL
