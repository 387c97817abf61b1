"""Tests the executor with scripts of inputs and expected effects: queueing, timeouts and the reporting of results."""

from __future__ import annotations

from dataclasses import replace
from itertools import product

import pytest

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.exit_reasons import address_also_claimed_reason
from standfast.base.operations import (
    Agent,
    AgentClass,
    AgentExited,
    NativeOperationDone,
    NativeResourceStateChanged,
    OpStatus,
    Rc,
    RunAgent,
)
from standfast.executor.agent_environment import Settings
from standfast.executor.executor import QUEUED_OPERATIONS_PER_RESOURCE_MAX, Executor
from standfast.executor.executor_effects import CancelRecurring, Result
from standfast.executor.operation_queues import RunState, RunStateEvent
from tests.unit.executor.executor_lab import WALL_S, Lab, request, run_id, trimmed

LEFT_BY_AN_EARLIER_MANAGER = """
    > 0 left d pid=77 until=5000
    watch 1 pid 77
    timer 5000
    > 10 perform d monitor timeout=1000
    > 4000 exited 1 rc=0
    agent 2: Dummy monitor
    > 4010 exited 2 rc=0
    = d_monitor_0: ok call 1 10+3990ms
"""
LEFT_AND_WITHOUT_END = """
    > 0 left d pid=77 until=5000
    watch 1 pid 77
    timer 5000
    > 10 perform d monitor
    > 5000 timer
    term 1
    timer 6000
    > 5010 exited 1 rc=0
    agent 2: Dummy monitor
    timer 25010
    > 5020 exited 2 rc=0
    = d_monitor_0: ok call 1 10+5000ms
"""
ORDINARY_LIFE = """
    > 0 perform d monitor
    agent 1: Dummy monitor
    timer 20000
    > 10 exited 1 rc=7
    = d_monitor_0: not running call 1 10+0ms
    > 20 perform d start
    agent 2: Dummy start
    timer 20020
    > 50 exited 2 rc=0
    = d_start_0: ok call 2 30+0ms
    > 60 perform d monitor/10000
    agent 3: Dummy monitor
    timer 20060
    > 70 exited 3 rc=0
    = d_monitor_10000: ok call 3 10+0ms
    timer 10070
    > 10070 timer
    agent 4: Dummy monitor
    timer 30070
    > 10080 exited 4 rc=0
    timer 20080
    > 20080 timer
    agent 5: Dummy monitor
    timer 40080
    > 20090 exited 5 rc=7 reason='the process is gone'
    = d_monitor_10000: not running (the process is gone) call 3 10+0ms
    timer 30090
    > 30090 timer
    agent 6: Dummy monitor
    timer 50090
    > 30100 exited 6 rc=7 reason='still gone'
    timer 40100
    > 30200 perform d stop
    agent 7: Dummy stop
    timer 50200
    > 30230 exited 7 rc=0
    = d_stop_0: ok call 4 30+0ms
    > 60000 timer
"""

TIME_LIMIT = """
    > 0 perform d start timeout=1000
    agent 1: Dummy start
    timer 1000
    > 10 perform d stop
    > 20 perform e start
    agent 2: Dummy start
    > 1000 timer
    ! executor.timeout
    term 1
    = d_start_0: Timed Out (Resource agent did not complete within 1s) call 1 1000+0ms
    timer 2000
    > 2000 timer
    kill 1
    timer 12000
    > 2010 exited 1 rc=-9
    agent 3: Dummy stop
    timer 20020
    > 2020 exited 3 rc=0
    = d_stop_0: ok call 2 10+2000ms
    > 2030 exited 1 rc=0
"""

TERM_IS_ENOUGH = """
    > 0 perform d start timeout=1000
    agent 1: Dummy start
    timer 1000
    > 1000 timer
    ! executor.timeout
    term 1
    = d_start_0: Timed Out (Resource agent did not complete within 1s) call 1 1000+0ms
    timer 2000
    > 1005 exited 1 rc=-15
    > 2000 timer
"""

PROBE_WITHOUT_ANSWER = """
    > 0 perform d monitor timeout=30000
    agent 1: Dummy monitor
    timer 30000
    > 30000 timer
    ! executor.timeout
    term 1
    ! executor.unanswered
    timer 31000
    > 30005 exited 1 rc=-15
    > 31000 timer
    agent 2: Dummy monitor
    timer 61000
    > 61000 timer
    ! executor.timeout
    term 2
    = d_monitor_0: Timed Out (Resource agent did not complete within 30s) call 1 30000+0ms
    timer 62000
"""

PROBE_ANSWERED_AT_LAST = """
    > 0 perform d monitor timeout=10000
    agent 1: Dummy monitor
    timer 10000
    > 5000 exited 1 rc=-9
    ! executor.unanswered
    timer 6000
    > 6000 timer
    agent 2: Dummy monitor
    timer 16000
    > 6010 broken 2 fault=other text=EAGAIN
    timer 7010
    > 7010 timer
    agent 3: Dummy monitor
    timer 17010
    > 7020 exited 3 rc=127
    timer 8020
    > 8020 timer
    agent 4: Dummy monitor
    timer 18020
    > 8030 exited 4 rc=7
    = d_monitor_0: not running call 1 10+0ms
"""

STOP_INSTEAD_OF_AN_ANSWER = """
    > 0 perform d monitor timeout=10000
    agent 1: Dummy monitor
    timer 10000
    > 5000 exited 1 rc=-9
    ! executor.unanswered
    timer 6000
    > 5500 perform d stop
    = d_monitor_0: Cancelled call 1
    agent 2: Dummy stop
    timer 25500
"""

MONITOR_OF_A_HUNG_SERVICE = """
    > 0 perform d monitor/10000 timeout=1000
    agent 1: Dummy monitor
    timer 1000
    > 10 exited 1 rc=0
    = d_monitor_10000: ok call 1 10+0ms
    timer 10010
    > 10010 timer
    agent 2: Dummy monitor
    timer 11010
    > 11010 timer
    ! executor.timeout
    term 2
    = d_monitor_10000: Timed Out (Resource agent did not complete within 1s) call 1 1000+0ms
    timer 12010
"""

UNIT_THAT_SYSTEMD_DOES_NOT_ANSWER_FOR = """
    > 0 perform d monitor/10000 timeout=30000 agent=systemd:nginx
    unit 1: status nginx.service
    timer 30000
    > 30000 timer
    term 1
    timer 31000
    > 30001 broken 1 fault=unanswered text=silence
    ! executor.unanswered
    timer 31001
    > 31001 timer
    unit 2: status nginx.service
    timer 61001
    > 61001 timer
    term 2
    timer 62001
    > 61002 broken 2 fault=unanswered text=silence
    timer 62002
    > 62002 timer
    unit 3: status nginx.service
    timer 92002
    > 62010 exited 3 rc=0
    = d_monitor_10000: ok call 1 8+0ms
    timer 72010
"""

UNIT_THAT_HANGS = """
    > 0 perform d monitor/10000 timeout=30000 agent=systemd:nginx
    unit 1: status nginx.service
    timer 30000
    > 30000 timer
    term 1
    timer 31000
    > 30001 broken 1 fault=timed-out text=activating
    = d_monitor_10000: Timed Out (activating) call 1 30001+0ms
    timer 40001
"""

NEVER_GONE = """
    > 0 perform d start timeout=1000
    agent 1: Dummy start
    timer 1000
    > 10 perform d stop timeout=5000
    > 1000 timer
    ! executor.timeout
    term 1
    = d_start_0: Timed Out (Resource agent did not complete within 1s) call 1 1000+0ms
    timer 2000
    > 2000 timer
    kill 1
    timer 6000
    > 6000 timer
    = d_stop_0: Timed Out (the processes of d_start_0 could not be killed) call 2 0+5000ms
    timer 12000
    > 12000 timer
    ! executor.stuck
    kill 1
    timer 22000
    > 22000 timer
    kill 1
    timer 32000
    > 23000 perform d stop timeout=5000
    timer 28000
    > 24000 exited 1 rc=-9
    agent 2: Dummy stop
    timer 29000
"""

STOP_MAKES_WAY = """
    > 0 perform d monitor/10000
    agent 1: Dummy monitor
    timer 20000
    > 10 perform d monitor/20000
    > 20 perform d notify
    > 30 perform d start
    = d_monitor_20000: Cancelled call 2
    kill 1
    = d_monitor_10000: Cancelled call 1
    timer 10030
    > 40 perform d stop
    = d_start_0: Cancelled call 4
    > 50 exited 1 rc=-9
    agent 2: Dummy notify
    timer 20050
    > 60 exited 2 rc=0
    = d_notify_0: ok call 3 10+30ms
    agent 3: Dummy stop
    timer 20060
"""

A_DEMOTE_ENDS_WHAT_REPEATS = """
    > 0 perform d monitor/10000
    agent 1: Dummy monitor
    timer 20000
    > 10 exited 1 rc=8
    = d_monitor_10000: promoted call 1 10+0ms
    timer 10010
    > 20 perform d notify
    agent 2: Dummy notify
    timer 20020
    > 30 perform d monitor
    > 40 exited 2 rc=0
    = d_notify_0: ok call 2 20+0ms
    agent 3: Dummy monitor
    timer 20040
    > 50 exited 3 rc=8
    = d_monitor_0: promoted call 3 10+10ms
    timer 10010
    > 60 perform d demote
    agent 4: Dummy demote
    timer 20060
    > 15000 exited 4 rc=0
    = d_demote_0: ok call 4 14940+0ms
    > 30000 timer
"""

RUNNING_START_IS_WAITED_FOR = """
    > 0 perform d start
    agent 1: Dummy start
    timer 20000
    > 10 perform d stop
    > 500 exited 1 rc=0
    = d_start_0: ok call 1 500+0ms
    agent 2: Dummy stop
    timer 20500
"""

CANCEL = """
    > 0 perform d monitor/10000
    agent 1: Dummy monitor
    timer 20000
    > 10 exited 1 rc=0
    = d_monitor_10000: ok call 1 10+0ms
    timer 10010
    > 20 cancel d monitor/10000
    = d_monitor_10000: Cancelled call 1
    > 30 cancel d monitor/10000
    = d_monitor_10000: Cancelled call 2
    > 40 perform d monitor/5000
    agent 2: Dummy monitor
    timer 20040
    > 50 cancel d monitor/5000
    kill 2
    = d_monitor_5000: Cancelled call 3
    = d_monitor_5000: Cancelled call 3
    timer 10050
    > 60 exited 2 rc=-9
    > 10050 timer
"""

ASKED_AGAIN = """
    > 0 perform d monitor/10000
    agent 1: Dummy monitor
    timer 20000
    > 10 exited 1 rc=0
    = d_monitor_10000: ok call 1 10+0ms
    timer 10010
    > 5000 perform d monitor/10000
    agent 2: Dummy monitor
    timer 25000
    > 5010 exited 2 rc=0
    = d_monitor_10000: ok call 2 10+0ms
    timer 15010
"""

NATIVE = """
    > 0 perform ip start native
    native 1: ip_start_0
    timer 20000
    > 5 answered 1 rc=0
    = ip_start_0: ok call 1 5+0ms
    > 10 perform ip monitor/10000 native
    native 2: ip_monitor_10000
    timer 20010
    > 11 answered 2 rc=0
    = ip_monitor_10000: ok call 2 1+0ms
    timer 10011
    > 300 changed ip rc=7 reason='somebody deleted 172.16.0.100'
    = ip_monitor_10000: not running (somebody deleted 172.16.0.100) call 2
    > 310 changed ip rc=7
    > 10011 timer
    native 3: ip_monitor_10000
    timer 30011
    > 10012 answered 3 rc=0
    = ip_monitor_10000: ok call 2 1+0ms
    timer 20012
    > 20012 timer
    native 4: ip_monitor_10000
    timer 40012
    > 40012 timer
    ! executor.timeout
    forget 4
    = ip_monitor_10000: Timed Out (Resource agent did not complete within 20s) call 2 20000+0ms
    timer 50012
    > 41000 answered 4 rc=0
    > 41001 perform ip stop native
    native 5: ip_stop_0
    timer 61001
    > 41002 changed ip rc=7
    ! executor.unwatched
    > 41003 changed ip rc=0
"""

NATIVE_START_THAT_WAITS_IS_GIVEN_UP = """
    > 0 perform ip start native
    native 1: ip_start_0
    timer 20000
    > 100 perform ip stop native
    forget 1
    = ip_start_0: Cancelled call 1
    native 2: ip_stop_0
    timer 20100
    > 101 answered 1 rc=0
    > 102 answered 2 rc=0
    = ip_stop_0: ok call 2 2+0ms
"""

START_DELAY = """
    > 0 perform d monitor/10000 delay=3000
    timer 3000
    > 10 perform d notify
    agent 1: Dummy notify
    timer 20010
    > 20 exited 1 rc=0
    = d_notify_0: ok call 2 10+0ms
    timer 3000
    > 3000 timer
    agent 2: Dummy monitor
    timer 23000
"""

FAULTS = """
    > 0 perform d start
    agent 1: Dummy start
    timer 20000
    > 10 broken 1 fault=missing text='/x/Dummy: No such file or directory'
    = d_start_0: Not installed (/x/Dummy: No such file or directory (install it on this node, perhaps from resource-agents)) call 1 10+0ms
    > 20 perform d start
    agent 2: Dummy start
    timer 20020
    > 30 broken 2 fault=denied text='/x/Dummy: Permission denied'
    = d_start_0: Error (/x/Dummy: Permission denied) call 2 10+0ms
    > 40 perform d start
    agent 3: Dummy start
    timer 20040
    > 50 exited 3 rc=-11
    = d_start_0: Error (Resource agent interrupted by Segmentation fault signal) call 3 10+0ms
    > 60 perform ../../etc start
    = ../../etc_start_0: Error (../../etc: the resource name '../../etc' is not allowed (correct the name in the configuration)) call 4
    > 70 perform w promote agent=stonith:fence_x
    = w_promote_0: Error (fencing devices do not support promote) call 5
"""  # noqa: E501 - a sentence that a person reads is one line

REFUSED_BEFORE_OTHERS = """
    > 0 perform u start agent=systemd:nginx
    unit 1: start nginx.service
    timer 20000
    > 1 perform u promote agent=systemd:nginx
    > 2 perform u notify agent=systemd:nginx
    > 3 perform u stop agent=systemd:nginx
    = u_promote_0: Cancelled call 2
    > 4 perform u notify agent=systemd:nginx
    > 5 exited 1 rc=0
    = u_start_0: ok call 1 5+0ms
    = u_notify_0: Error (u: Action notify not implemented for systemd resources) call 3 0+3ms
    unit 2: stop nginx.service
    timer 20005
"""

UNITS_AND_SCRIPTS = """
    > 0 perform u start agent=systemd:nginx
    unit 1: start nginx.service
    timer 20000
    > 10 exited 1 rc=0
    = u_start_0: ok call 1 10+0ms
    > 20 perform u monitor agent=systemd:nginx
    unit 2: status nginx.service
    timer 20020
    > 30 exited 2 rc=7
    = u_monitor_0: not running call 2 10+0ms
    > 40 perform l monitor agent=lsb:nginx
    agent 3: /etc/init.d/nginx status
    timer 20040
    > 50 exited 3 rc=3
    = l_monitor_0: not running call 3 10+0ms
    > 60 perform s monitor agent=service:nginx
    agent 4: /etc/init.d/nginx status
    timer 20060
    > 70 broken 4 fault=missing text='no such file'
    unit 5: status nginx.service
    > 80 exited 5 rc=7
    = s_monitor_0: not running call 4 20+0ms
    > 90 perform u promote agent=systemd:nginx
    = u_promote_0: Error (u: Action promote not implemented for systemd resources) call 5
"""

SCRIPTS = {
    name: script
    for name, script in globals().items()
    if name.isupper() and isinstance(script, str) and script.lstrip().startswith(">")
}


@pytest.mark.parametrize("name", sorted(SCRIPTS))
def test_executor_produces_the_expected_effects_for_each_scripted_scenario(name: str) -> None:
    lab = Lab()
    assert lab.talk(SCRIPTS[name]) == trimmed(SCRIPTS[name])


@pytest.mark.slow
@pytest.mark.parametrize("name", sorted(SCRIPTS))
def test_executor_becomes_idle_no_matter_at_which_step_a_scenario_is_interrupted(name: str) -> None:
    """Stop the scenario after each input, then end every process and fire every timer. No operation may remain."""
    inputs = [line for line in trimmed(SCRIPTS[name]).splitlines() if line.startswith(">")]
    for cut in range(len(inputs) + 1):
        lab = Lab()
        lab.talk("\n".join(inputs[:cut]))
        for resource, interval in product(("d", "ip"), (5_000, 10_000, 20_000)):
            lab.step(CancelRecurring(resource, "monitor", interval, "k"))
        for _ in range(8):
            lab.now_ms += 100_000
            for run in range(1, 40):
                lab.step(AgentExited(run_id(run), -9, b"", b""))
                lab.step(NativeOperationDone(run, 0, ""))
            lab.step(TimerFired())
        assert lab.executor.is_idle, (name, cut)


def test_monitor_reports_again_when_the_host_that_claims_its_address_turns_out_to_be_a_node() -> None:
    lab = Lab()
    lab.talk("> 0 perform ip monitor/10000 native\n> 1 answered 1 rc=0")
    reported = []
    for is_node in (False, False, True, True):
        claim = address_also_claimed_reason("02:00:00:00:00:14", is_node=is_node)
        effects = lab.step(NativeResourceStateChanged("ip", Rc.OK, claim.text, claim.codes))
        reported.append(any(isinstance(each, Result) for each in effects))
    assert reported == [True, False, True, False]


def test_transition_table_covers_every_state_and_input() -> None:
    assert set(Executor.TRANSITIONS) == set(product(RunState, RunStateEvent))


def test_one_shot_and_recurring_operations_have_separate_concurrency_limits() -> None:
    lab = Lab(parallel_max=2)
    for name in ("a", "b", "c"):
        lab.step(request(name, "monitor", 1_000))
    ran = [lab.step(request(name, "start")) for name in ("x", "y", "z")]
    assert [any(isinstance(e, RunAgent) for e in effects) for effects in ran] == [True, True, False]
    assert lab.executor.throttled_resource_count == 2  # c and z are waiting. A later stop overtakes them.
    lab.step(request("w", "stop"))
    runs = [e for e in lab.step(AgentExited(run_id(3), 0, b"", b"")) if isinstance(e, RunAgent)]
    assert [run.argv[1] for run in runs] == ["stop"]
    runs = [e for e in lab.step(AgentExited(run_id(1), 0, b"", b"")) if isinstance(e, RunAgent)]
    assert [dict(run.environment)["OCF_RESOURCE_INSTANCE"] for run in runs] == ["c"]


def test_timed_out_process_does_not_count_against_the_concurrency_limit() -> None:
    lab = Lab(parallel_max=1)
    lab.step(request("a", "start", timeout_ms=1_000))
    lab.step(TimerFired(), 1_000)
    assert any(isinstance(e, RunAgent) for e in lab.step(request("b", "start")))


def test_built_in_agent_operation_is_exempt_from_the_concurrency_limit() -> None:
    lab = Lab(parallel_max=1)
    lab.step(request("a", "start"))
    assert lab.step(request("ip", "start", native=True))


def test_full_queue_refuses_a_start_but_accepts_a_stop() -> None:
    lab = Lab()
    lab.step(request("d", "start"))
    for _ in range(QUEUED_OPERATIONS_PER_RESOURCE_MAX):
        assert not any(isinstance(e, Result) for e in lab.step(request("d", "start")))
    (refused,) = [e for e in lab.step(request("d", "start")) if isinstance(e, Result)]
    assert (refused.status, refused.rc) == (OpStatus.ERROR, Rc.UNKNOWN_ERROR)
    assert "are already queued" in refused.reason
    cancelled = [e for e in lab.step(request("d", "stop")) if isinstance(e, Result)]
    assert {r.status for r in cancelled} == {OpStatus.CANCELLED}
    assert len(cancelled) == QUEUED_OPERATIONS_PER_RESOURCE_MAX


def test_operation_result_carries_its_call_id_and_its_start_and_end_times() -> None:
    executor = Executor(Settings("n1"), 1, first_call_id=41)
    executor.step(0, WALL_S, request("d", "monitor", 10_000))
    (first,) = [e for e in executor.step(5_000_000, WALL_S + 5, AgentExited(run_id(1), 0, b"", b"")) if isinstance(e, Result)]
    assert (first.call_id, first.last_run_s, first.last_rc_change_s, first.exec_ms) == (41, WALL_S, WALL_S + 5, 5_000)


def test_results_within_one_second_get_increasing_timestamps() -> None:
    executor = Executor(Settings("n1"), 1)
    executor.step(0, WALL_S, request("ip", "monitor", 10_000, native=True))
    told = []
    for event in (
        NativeOperationDone(1, 0, ""),
        NativeResourceStateChanged("ip", 7, "the address is gone"),
        NativeResourceStateChanged("ip", 0, ""),
    ):
        told += [e.last_rc_change_s for e in executor.step(1, WALL_S, event) if isinstance(e, Result)]
    assert told == [WALL_S, WALL_S + 1, WALL_S + 2], "or the scheduler could not tell which came last"


def test_operation_gets_a_grace_period_after_the_host_was_frozen() -> None:
    """The manager is stopped with SIGSTOP for a minute. On resuming, it sees the timeout just before the agent's result."""
    lab = Lab()
    lab.step(request("d", "start", timeout_ms=20_000))
    effects = lab.step(TimerFired(), 60_000)
    assert not any(isinstance(e, Result) for e in effects)
    assert [e.at_us for e in effects if isinstance(e, SetTimer)] == [61_000_000]
    (done,) = [e for e in lab.step(AgentExited(run_id(1), 0, b"", b""), 60_010) if isinstance(e, Result)]
    assert (done.status, done.rc) == (OpStatus.DONE, 0)


def test_timer_from_a_backlog_does_not_time_out_a_monitor_whose_result_waits_behind_it() -> None:
    lab = Lab()
    lab.step(request("d", "monitor", 5_000, timeout_ms=3_000))
    lab.step(AgentExited(run_id(1), 0, b"", b""))
    lab.step(request("other", "start", timeout_ms=20_000), 30_000)  # This also starts the overdue monitor.
    assert not any(isinstance(e, Result) for e in lab.step(TimerFired(), 33_500))
    assert [e.status for e in lab.step(TimerFired(), 34_500) if isinstance(e, Result)] == [OpStatus.TIMEOUT]


def test_operation_timeout_is_extended_only_once_after_the_host_was_frozen() -> None:
    lab = Lab()
    lab.step(request("d", "start", timeout_ms=20_000))
    lab.step(TimerFired(), 60_000)
    assert any(isinstance(e, Result) for e in lab.step(TimerFired(), 120_000))


def test_executor_is_idle_between_runs_of_a_recurring_monitor() -> None:
    lab = Lab()
    assert lab.executor.is_idle
    lab.step(request("d", "monitor", 1_000))
    assert not lab.executor.is_idle
    lab.step(AgentExited(run_id(1), 0, b"", b""))
    assert lab.executor.is_idle


def test_cancel_of_an_unknown_operation_is_answered_with_its_transition_key() -> None:
    lab = Lab()
    (answer,) = [e for e in lab.step(CancelRecurring("x", "monitor", 1_000, "5:6:0:u")) if isinstance(e, Result)]
    assert answer.request.transition_key == "5:6:0:u"
    assert answer.request.agent == Agent(AgentClass.OCF, "", "")


def stopped_with(lab: Lab, parameters: tuple[tuple[str, str], ...]) -> str | None:
    """Stop the resource with these configured parameters, and return the directory that the agent actually receives."""
    (run,) = [e for e in lab.step(replace(request(action="stop"), parameters=parameters)) if isinstance(e, RunAgent)]
    lab.step(AgentExited(run.run, 0, b"", b""))
    return dict(run.environment).get("OCF_RESKEY_directory")


@pytest.mark.parametrize(("action", "interval_ms"), [("start", 0), ("monitor", 0), ("monitor", 10_000)])
def test_stop_uses_the_parameters_with_which_the_resource_was_started(action: str, interval_ms: int) -> None:
    old, new = (("directory", "/old"),), (("directory", "/new"),)
    lab = Lab()
    for parameters in (old, new) if interval_ms else (new, old):  # A recurring monitor may use newer parameters than the start.
        asked = replace(request(action=action, interval_ms=interval_ms), parameters=parameters)
        (run,) = [e for e in lab.step(asked) if isinstance(e, RunAgent)]
        lab.step(AgentExited(run.run, 0, b"", b""))
    assert stopped_with(lab, new) == "/old"
    assert stopped_with(lab, new) == "/new", "it was stopped: nothing is known any more"


def test_deleted_resource_is_stopped_with_its_last_parameters() -> None:
    lab = Lab()
    (run,) = [e for e in lab.step(replace(request(), parameters=(("directory", "/old"),))) if isinstance(e, RunAgent)]
    lab.step(AgentExited(run.run, 0, b"", b""))
    assert stopped_with(lab, ()) == "/old"


def test_overdue_timer_is_set_to_the_current_time_instead_of_the_past() -> None:
    lab = Lab()
    lab.step(request("a", "start", timeout_ms=20_000))
    lab.step(request("b", "start", timeout_ms=21_000))
    effects = lab.step(AgentExited(run_id(1), 0, b"", b""), 30_000)
    assert [e.at_us for e in effects if isinstance(e, SetTimer)] == [30_000_000]
    effects = lab.step(TimerFired(), 30_001)
    assert not any(isinstance(e, Result) for e in effects), "the answer of b may be here already, behind this timer"


def test_first_monitor_to_find_a_resource_demoted_after_a_pre_demote_notify_is_ignored() -> None:
    """MariaDB's agent stops accepting writes as soon as it is notified. If no demotion follows, the next monitor is reported."""
    lab = Lab()
    told = (("notify_operation", "demote"), ("notify_type", "pre"))
    lab.step(request(action="monitor", interval_ms=5_000), 0)
    lab.step(AgentExited(run_id(1), int(Rc.RUNNING_PROMOTED), b"", b""), 10)
    lab.step(replace(request(action="notify"), meta=told), 1_000)
    lab.step(AgentExited(run_id(2), 0, b"", b""), 1_010)
    seen = []
    for run, at_ms in ((3, 5_100), (4, 10_200)):
        lab.step(TimerFired(), at_ms)
        effects = lab.step(AgentExited(run_id(run), 0, b"", b""), at_ms + 10)
        seen.append([effect.rc for effect in effects if isinstance(effect, Result)])
    assert seen == [[], [0]]
