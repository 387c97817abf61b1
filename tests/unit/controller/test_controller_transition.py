"""A transition starts each action once, in dependency order, stops at a failure, and ends when no action remains."""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.agent_names import FAILOVER_IP
from standfast.base.cib_values import INFINITY
from standfast.controller.coordinator.batch_and_migration_limits import TransitionLimits
from standfast.controller.coordinator.running_transition import RunningTransition, TransitionState, target_rc
from standfast.executor.lrm_rsc_op import TransitionKey, parse_transition_key
from standfast.scheduler.plan_result import Action, ActionKind, Graph


def action(number: int, operation: str, node: str = "n1", inputs: tuple[int, ...] = (), pseudo: bool = False) -> Action:
    kind = ActionKind.PSEUDO if pseudo else ActionKind.RSC_OP
    agent = ("", "", "") if pseudo else ("ocf", "heartbeat", "Dummy")
    attributes = (("CRM_meta_op_target_rc", "7"),) if operation == "monitor" else ()
    return Action(number, kind, operation, f"r_{operation}_0", node, node, "r", agent, 0, attributes, inputs)


MOVE = Graph(
    (action(1, "stop", "n1"), action(2, "all_stopped", pseudo=True, inputs=(1,)), action(3, "start", "n2", inputs=(1, 2)))
)


def state(run: RunningTransition) -> TransitionState:
    return run.state


def names(actions: tuple[Action, ...]) -> list[str]:
    return [f"{a.operation} on {a.node}" for a in actions]


def test_a_move_stops_first_and_starts_when_the_stop_is_confirmed() -> None:
    run = RunningTransition(MOVE, 0, "u")
    assert names(run.start_ready_actions()) == ["stop on n1"]
    assert names(run.start_ready_actions()) == []
    assert names(run.on_action_succeeded(1)) == ["start on n2"]
    assert state(run) is TransitionState.RUNNING
    assert names(run.on_action_succeeded(3)) == []
    assert state(run) is TransitionState.COMPLETE


def test_failed_stop_aborts_the_transition_before_the_start() -> None:
    run = RunningTransition(MOVE, 0, "u")
    run.start_ready_actions()
    run.on_action_failed(1, "stop failed")
    assert run.start_ready_actions() == ()
    assert state(run) is TransitionState.ABORTED


def test_aborted_transition_ends_only_after_its_running_actions_finish() -> None:
    run = RunningTransition(MOVE, 0, "u")
    run.start_ready_actions()
    run.abort("the configuration changed")
    assert state(run) is TransitionState.ENDING
    assert run.on_action_succeeded(1) == ()
    assert state(run) is TransitionState.ABORTED


ADDRESS_MOVE = Graph(tuple(each if each.id == 2 else replace(each, agent=FAILOVER_IP) for each in MOVE.actions))
ADDRESS_RESTART = Graph(tuple(replace(each, node="n1") for each in ADDRESS_MOVE.actions))


@pytest.mark.parametrize(("graph", "started"), [(ADDRESS_MOVE, ["start on n2"]), (ADDRESS_RESTART, []), (MOVE, [])])
def test_change_of_the_status_spares_only_the_start_of_an_address_that_is_moving(graph: Graph, started: list[str]) -> None:
    run = RunningTransition(graph, 0, "u")
    run.start_ready_actions()
    for _ in range(2):
        run.abort("the status changed", spares_moving_addresses=True)
    assert names(run.on_action_succeeded(1)) == started
    run.check()


def test_spared_start_is_cancelled_by_a_change_of_the_configuration() -> None:
    run = RunningTransition(ADDRESS_MOVE, 0, "u")
    run.start_ready_actions()
    run.abort("the status changed", spares_moving_addresses=True)
    run.abort("the configuration changed")
    assert run.on_action_succeeded(1) == ()
    assert state(run) is TransitionState.ABORTED


def test_spared_start_does_not_follow_a_failed_stop() -> None:
    run = RunningTransition(ADDRESS_MOVE, 0, "u")
    run.start_ready_actions()
    run.abort("the status changed", spares_moving_addresses=True)
    run.on_unexpected_result(1, "stop failed")
    assert run.start_ready_actions() == ()
    assert state(run) is TransitionState.ABORTED


PROMOTION = Graph(
    (
        action(1, "promote"),
        replace(action(2, "promoted", pseudo=True, inputs=(1,)), priority=INFINITY),
        replace(action(3, "notify", pseudo=True, inputs=(2,)), priority=INFINITY),
        replace(action(4, "notify", inputs=(3,)), priority=INFINITY),
        replace(action(5, "notify", "n2", inputs=(3,)), priority=INFINITY),
        replace(action(6, "notified", pseudo=True, inputs=(4, 5)), priority=INFINITY),
        action(7, "monitor", inputs=(6,)),
    )
)
"""A promotion, followed by its post-notifications and then a monitor."""


@pytest.mark.parametrize("aborted_after", [0, 1])
def test_post_promote_notifications_are_sent_even_after_the_transition_is_aborted(aborted_after: int) -> None:
    run = RunningTransition(PROMOTION, 0, "u")
    run.start_ready_actions()
    if aborted_after == 0:
        run.abort("the agent wrote an attribute while it promoted")
        assert run.start_ready_actions() == ()
    assert names(run.on_action_succeeded(1)) == ["notify on n1", "notify on n2"]
    run.abort("the agent wrote an attribute when it was notified")
    assert run.start_ready_actions() == ()
    assert run.on_action_succeeded(4) == ()
    assert state(run) is TransitionState.ENDING
    assert run.on_action_succeeded(5) == (), "a monitor belongs to the next plan"
    assert state(run) is TransitionState.ABORTED


def test_failed_promotion_is_followed_only_by_post_notifications() -> None:
    important = replace(action(8, "start", "n2", inputs=(2,)), priority=INFINITY)
    run = RunningTransition(Graph((*PROMOTION.actions, important)), 0, "u")
    run.start_ready_actions()
    run.on_unexpected_result(1, "the promotion failed")
    assert names(run.start_ready_actions()) == ["notify on n1", "notify on n2"]


def test_failed_notification_does_not_block_notifications_to_other_instances() -> None:
    run = RunningTransition(PROMOTION, 0, "u", TransitionLimits(batch_limit=1))
    run.start_ready_actions()
    assert names(run.on_action_succeeded(1)) == ["notify on n1"]
    run.on_unexpected_result(4, "the notification failed")
    assert names(run.start_ready_actions()) == ["notify on n2"]


def test_failed_stop_blocks_even_a_start_with_infinite_priority() -> None:
    run = RunningTransition(Graph(tuple(replace(one, priority=INFINITY) for one in MOVE.actions)), 0, "u")
    run.start_ready_actions()
    run.on_unexpected_result(1, "the stop failed")
    assert run.start_ready_actions() == ()
    assert state(run) is TransitionState.ABORTED


def test_failed_action_cancels_only_actions_of_equal_or_lower_priority() -> None:
    graph = Graph((action(1, "start"), action(2, "start"), replace(action(3, "start"), priority=1)))
    run = RunningTransition(graph, 0, "u", TransitionLimits(batch_limit=1))
    run.start_ready_actions()
    run.on_unexpected_result(1, "the start failed")
    assert [a.id for a in run.start_ready_actions()] == [3]


def test_duplicate_or_premature_action_confirmation_is_ignored() -> None:
    run = RunningTransition(MOVE, 0, "u")
    assert names(run.on_action_succeeded(3)) == ["stop on n1"], "a start that was never fired cannot be confirmed"
    assert names(run.on_action_succeeded(1)) == ["start on n2"]
    assert names(run.on_action_succeeded(1)) == []


def test_transition_key_round_trips_and_matches_only_its_own_transition() -> None:
    run = RunningTransition(Graph((action(4, "monitor"),)), 12, "8a-b")
    (probe,) = run.start_ready_actions()
    assert target_rc(probe) == 7
    key = run.key(probe)
    assert str(key) == "4:12:7:8a-b"
    assert parse_transition_key(str(key)) == key
    assert run.is_action_in_progress(key)
    assert not run.is_action_in_progress(TransitionKey(4, 11, 7, "8a-b"))
    assert not run.is_action_in_progress(TransitionKey(4, 12, 7, "other"))


@st.composite
def graphs(draw: st.DrawFn) -> Graph:
    count = draw(st.integers(1, 12))
    actions = []
    for number in range(1, count + 1):
        inputs = draw(st.lists(st.integers(1, number - 1), unique=True, max_size=4)) if number > 1 else []
        one = action(number, "start", inputs=tuple(inputs), pseudo=draw(st.booleans()))
        actions.append(replace(one, priority=draw(st.sampled_from([0, 0, 1, INFINITY]))))
    return Graph(tuple(actions))


@given(graphs(), st.randoms(use_true_random=False), st.integers(0, 12))
def test_transition_always_ends_and_never_starts_an_action_twice(graph, random, abort_after) -> None:  # type: ignore[no-untyped-def]
    run = RunningTransition(graph, 0, "u")
    in_flight = list(run.start_ready_actions())
    fired = [a.id for a in in_flight]
    answered = 0
    while not run.is_over:
        run.check()
        if answered == abort_after:
            run.abort("interrupted")
            more = run.start_ready_actions()
            in_flight += more
            fired += [a.id for a in more]
            if not in_flight:
                break
        operation_ended = in_flight.pop(random.randrange(len(in_flight)))
        answered += 1
        more = run.on_action_succeeded(operation_ended.id)
        in_flight += more
        fired += [a.id for a in more]
    run.check()
    assert len(fired) == len(set(fired))
    assert run.is_over
    if run.state is TransitionState.COMPLETE:
        assert sorted(fired) == [a.id for a in graph.actions if a.kind is ActionKind.RSC_OP]


def crowd(count: int, operation: str = "start", agent: tuple[str, str, str] = ("ocf", "heartbeat", "Dummy")) -> Graph:
    meta = (("CRM_meta_migrate_source", "n1"), ("CRM_meta_migrate_target", "n2")) if operation == "migrate_to" else ()
    return Graph(tuple(replace(action(n, operation), agent=agent, attributes=meta) for n in range(1, count + 1)))


def test_transition_runs_exactly_batch_limit_actions_in_parallel() -> None:
    run = RunningTransition(crowd(10), 0, "u", TransitionLimits(batch_limit=3))
    under_way = [a.id for a in run.start_ready_actions()]
    assert under_way == [1, 2, 3]
    for expected in range(4, 11):
        assert [a.id for a in run.on_action_succeeded(expected - 3)] == [expected]
    assert state(run) is TransitionState.RUNNING
    for last in (8, 9, 10):
        run.on_action_succeeded(last)
    assert state(run) is TransitionState.COMPLETE


def test_migration_limit_of_one_runs_migrations_one_at_a_time() -> None:
    run = RunningTransition(crowd(3, "migrate_to"), 0, "u", TransitionLimits(migration_limit=1))
    assert [a.id for a in run.start_ready_actions()] == [1]
    assert [a.id for a in run.on_action_succeeded(1)] == [2]


def test_actions_are_sent_to_a_node_in_batches_of_up_to_four_times_its_action_limit() -> None:
    run = RunningTransition(crowd(100), 0, "u", TransitionLimits(at_a_time={"n1": 4}))
    assert len(run.start_ready_actions()) == 16
    assert [len(run.on_action_succeeded(n)) for n in range(1, 9)] == [0] * 7 + [8]


def test_failover_ip_start_bypasses_the_node_action_limit() -> None:
    graph = crowd(100)
    vip = replace(action(101, "start"), agent=("ocf", "heartbeat", "IPaddr2"))
    run = RunningTransition(replace(graph, actions=(*graph.actions, vip)), 0, "u")
    assert 101 in [a.id for a in run.start_ready_actions()]


def test_throttled_actions_are_not_started_after_an_abort() -> None:
    run = RunningTransition(crowd(5), 0, "u", TransitionLimits(batch_limit=2))
    run.start_ready_actions()
    run.abort("the configuration changed")
    assert (run.on_action_succeeded(1), run.on_action_succeeded(2)) == ((), ())
    assert state(run) is TransitionState.ABORTED


def test_throttled_actions_are_not_rechecked_after_every_result(monkeypatch: pytest.MonkeyPatch) -> None:
    looked = [0]
    may_start = TransitionLimits.may_start

    def counted(limits: TransitionLimits, action: Action) -> bool:
        looked[0] += 1
        return may_start(limits, action)

    monkeypatch.setattr(TransitionLimits, "may_start", counted)
    run = RunningTransition(crowd(1000), 0, "u")
    run.start_ready_actions()
    for number in range(1, 1001):
        run.on_action_succeeded(number)
    assert state(run) is TransitionState.COMPLETE
    assert looked[0] < 100_000
