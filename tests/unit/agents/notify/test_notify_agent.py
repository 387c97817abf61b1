"""Which commands ocf:standfast:notify runs, in which order, and what it reports."""

from __future__ import annotations

import os
import subprocess
import time
from pathlib import Path

import pytest

from standfast.agents.check.health_checks import SetNodeAttribute
from standfast.agents.local_resources import LocalResources
from standfast.agents.notify.commands import scripts_for_state
from standfast.agents.notify.notify_agent import LocalResourceChanged, NotifyAgent
from standfast.agents.notify.parameters import State, parse
from standfast.agents.user_commands import COMMAND_VARIABLE
from standfast.base import exit_reasons
from standfast.base.effects import Timer, TimerFired
from standfast.base.operations import (
    Agent,
    AgentClass,
    AgentExited,
    NativeOperationDone,
    OperationRequest,
    Rc,
    RunAgent,
    RunNativeOperation,
)
from standfast.base.report import LogReport

NOTIFY = Agent(AgentClass.OCF, "standfast", "notify")
ADDRESS = Agent(AgentClass.OCF, "heartbeat", "IPaddr2")


class NotifyAgentRig:
    """One host with the notify resource `state`, which follows the address `vip`."""

    def __init__(self, probe_rc: int = Rc.NOT_RUNNING, **parameters: str) -> None:
        self.parameters = tuple({"resource": "vip", "notify": "tell", **parameters}.items())
        self.resources = LocalResources()
        self.peers: dict[str, str] = {}
        self.agent = NotifyAgent((), self.resources, lambda _name: self.peers)
        self.now_us = 1
        self.running: list[RunAgent] = []
        self.watches: list[RunAgent] = []
        self.logged: list[str] = []
        self.attributes: dict[str, str] = {}
        self.answers: list[NativeOperationDone] = []
        self.address("monitor", probe_rc)
        self.operate("start")

    def step(self, event) -> None:
        for effect in self.agent.step(self.now_us, event):
            if isinstance(effect, RunAgent):
                is_watch = "ip monitor" in dict(effect.environment)[COMMAND_VARIABLE]
                (self.watches if is_watch else self.running).append(effect)
            elif isinstance(effect, LogReport):
                self.logged.append(effect.report.code)
            elif isinstance(effect, SetNodeAttribute):
                self.attributes[effect.name] = effect.value
            elif isinstance(effect, NativeOperationDone):
                self.answers.append(effect)
        self.agent.check()

    def operate(self, action: str, interval_ms: int = 0) -> None:
        request = OperationRequest("state", NOTIFY, action, interval_ms, 20_000, self.parameters, (), "")
        self.answers.clear()
        self.step(RunNativeOperation(1, request))

    def reload(self, **changed: str) -> None:
        self.parameters = tuple((dict(self.parameters) | changed).items())
        self.operate("reload-agent")

    def monitor(self, after_s: float = 1) -> NativeOperationDone:
        self.now_us += int(after_s * 1e6)
        self.operate("monitor", 1000)
        return self.answers[0]

    def address(self, action: str, rc: int = Rc.OK) -> None:
        self.resources.on_operation_done(OperationRequest("vip", ADDRESS, action, 0, 0, (), (), ""), rc)
        self.step(LocalResourceChanged("vip"))

    def finish(self, rc: int = 0) -> list[str]:
        """Let every command exit, and return the commands in the order in which they ran."""
        commands = []
        while self.running:
            run = self.running.pop(0)
            commands.append(dict(run.environment)[COMMAND_VARIABLE].removeprefix("tell INSTANCE vip "))
            self.step(AgentExited(run.run, rc, b"", b"no such table" if rc else b""))
        return commands


def test_host_passes_through_keepaliveds_states_with_its_effective_priority() -> None:
    rig = NotifyAgentRig(priority="150", track="web=0:fault db=0:-20", notify_master="promote")
    assert rig.finish() == [], "the state waits for the first result of a check that can be a fault"
    rig.step(SetNodeAttribute("web", "1"))
    rig.address("start")
    assert len(rig.running) == 1
    rig.step(SetNodeAttribute("db", "0"))
    rig.step(SetNodeAttribute("web", "0"))
    rig.address("stop")
    rig.step(SetNodeAttribute("web", "1"))
    rig.operate("stop")
    assert rig.answers == [], "the stop waits for the scripts"
    assert rig.finish() == ["BACKUP 150", "promote", "MASTER 150", "FAULT 130", "BACKUP 130", "STOP 130"]
    assert (rig.answers[0].rc, rig.attributes) == (Rc.OK, {"state": "", "state-claim": ""})


def test_neither_a_migration_nor_a_reload_runs_a_script_on_the_master() -> None:
    assert NotifyAgentRig(probe_rc=Rc.OK).finish() == []
    rig = NotifyAgentRig()
    rig.address("start")
    rig.finish()
    rig.reload(priority="120")
    assert rig.finish() == []
    rig.address("stop")
    assert rig.finish() == ["BACKUP 120"]


def test_reload_removes_the_routes_and_the_claim_that_the_new_parameters_lack() -> None:
    rig = NotifyAgentRig(probe_rc=Rc.OK, routes="10.8.0.0/24 dev eth0; 10.9.0.0/24 dev eth0")
    rig.finish()
    rig.reload(notify="", routes="10.9.0.0/24 dev eth0; 10.7.0.0/24 dev eth0")
    remove, add = rig.finish()
    assert remove == "ip -4 route del 10.8.0.0/24 dev eth0; true"
    assert "route prepend 10.7.0.0/24" in add
    assert rig.attributes["state-claim"] == ""


def test_host_becomes_master_only_when_a_suspended_address_serves() -> None:
    rig = NotifyAgentRig()
    rig.address("start", Rc.DEGRADED)
    assert rig.finish() == ["BACKUP 100"]
    rig.address("monitor")
    rig.address("monitor", Rc.DEGRADED)
    assert rig.finish() == ["MASTER 100"]


def test_failed_script_is_degraded_until_the_next_state_or_a_cleanup() -> None:
    rig = NotifyAgentRig()
    rig.finish(rc=3)
    answer = rig.monitor()
    assert (answer.rc, answer.reason) == (
        Rc.DEGRADED,
        "the script `tell INSTANCE vip BACKUP 100` failed: exit code 3 (no such table)",
    )
    assert exit_reasons.parse(answer.reason).codes == (exit_reasons.ReasonCode.NOTIFY_FAILED,)
    rig.address("start")
    assert rig.monitor().rc == Rc.OK
    rig.finish(rc=3)
    assert rig.monitor().rc == Rc.DEGRADED
    rig.operate("monitor")
    assert rig.monitor().rc == Rc.OK


def test_hung_script_is_not_killed_and_delays_the_next_one_for_a_limited_time() -> None:
    rig = NotifyAgentRig()
    rig.address("start")
    assert (rig.monitor(19).rc, len(rig.running)) == (Rc.OK, 1)
    rig.monitor(1)
    assert len(rig.running) == 2
    assert "it still runs" in rig.monitor().reason

    rig.operate("stop")
    rig.now_us += 10_000_000
    rig.step(TimerFired(Timer.NOTIFY))
    assert rig.answers[0].rc == Rc.OK
    assert rig.finish() == ["BACKUP 100", "MASTER 100", "STOP 100"]


@pytest.mark.parametrize(("more", "again"), [({}, "MASTER 100"), ({"notify_master_rx_lower_pri": "reclaim"}, "reclaim")])
def test_master_runs_its_scripts_again_once_the_other_side_of_a_split_has_finished(more: dict[str, str], again: str) -> None:
    rig = NotifyAgentRig(**more)
    rig.peers["2"] = "MASTER/90/5"
    rig.address("start")
    rig.finish()
    for published in ("BACKUP/90/5", "", "BACKUP/90/0", "MASTER/90/77"):  # a planned move, a reboot, and then the split
        rig.peers["2"] = published
        rig.monitor()
        assert rig.finish() == []
    rig.peers["2"] = "BACKUP/90/77"
    rig.monitor()
    rig.monitor()
    assert rig.finish() == [again]


def test_former_master_is_published_as_master_until_its_scripts_have_finished() -> None:
    rig = NotifyAgentRig()
    rig.address("start")
    rig.address("stop")
    assert rig.attributes["state"].startswith("MASTER/")
    rig.finish()
    assert rig.attributes["state"].startswith("BACKUP/")


def test_preempt_delay_counts_from_when_the_host_outranks_the_master() -> None:
    rig = NotifyAgentRig(preempt_delay="30s")
    rig.finish()
    rig.peers["2"] = "MASTER/110/5"
    claims = []
    for published, after_s in (("MASTER/110/5", 99), ("MASTER/90/5", 1), ("MASTER/90/5", 29), ("MASTER/90/5", 1)):
        rig.peers["2"] = published
        rig.monitor(after_s)
        claims.append(rig.attributes["state-claim"])
    assert claims == ["0", "0", "0", "1"]


def test_returning_host_preempts_three_advert_intervals_after_its_backup_scripts() -> None:
    rig = NotifyAgentRig(advert_int="2s", track="db=0:fault")

    def claim(after_s: float) -> str:
        rig.monitor(after_s)
        return rig.attributes["state-claim"]

    assert claim(1) == "1", "without a MASTER, no host is held back"
    rig.peers["2"] = "MASTER/90/5"
    for _return in ("after a boot", "after a fault"):
        assert claim(1) == "0"
        rig.step(SetNodeAttribute("db", "1"))
        assert claim(10) == "0"
        rig.finish()
        assert [claim(5), claim(1)] == ["0", "1"]
        rig.step(SetNodeAttribute("db", "0"))


def test_routes_and_rules_precede_the_scripts_and_are_restored_while_master() -> None:
    rig = NotifyAgentRig(routes="10.9.0.0/24 via 10.0.0.1", rules="from 2001:db8::/64 table 9 priority 5")
    rig.finish()
    rig.address("start")
    add, script = rig.finish()
    assert "ip -4 route prepend 10.9.0.0/24 via 10.0.0.1" in add
    assert "ip -6 rule add from 2001:db8::/64 table 9 priority 5" in add
    assert script == "MASTER 100"
    rig.monitor(2)
    assert rig.finish() == [add]
    rig.address("stop")
    remove, script = rig.finish()
    assert ("route del" in remove, script) == (True, "BACKUP 100")


def test_deleted_rule_is_restored_at_once_and_logged() -> None:
    rig = NotifyAgentRig(notify="", rules="from 10.1.0.0/24 table 9 priority 5")
    assert rig.watches == []
    rig.address("start")
    rig.step(AgentExited(rig.running.pop().run, 0, b"ip -4 rule add\n", b""))
    assert rig.logged == [], "the first addition is no repair"
    rig.now_us += 1_000_000
    rig.step(AgentExited(rig.watches.pop().run, -15, b"", b""))
    rig.step(AgentExited(rig.running.pop().run, 0, b"ip -4 rule add\n", b""))
    assert (rig.logged, len(rig.watches)) == (["notify.restored"], 1)


def test_routes_that_are_deleted_all_the_time_cause_one_repair_a_second() -> None:
    rig = NotifyAgentRig(probe_rc=Rc.OK, routes="10.9.0.0/24 dev eth0")
    rig.finish()
    rig.step(AgentExited(rig.watches.pop().run, -15, b"", b""))
    assert (len(rig.finish()), rig.watches) == (1, [])
    rig.monitor(1)
    assert len(rig.watches) == 1


@pytest.mark.parametrize(
    "wrong", [{"resource": ""}, {"priority": "0"}, {"track": "web"}, {"user": "a;b"}, {"preempt_delay": "x"}]
)
def test_invalid_parameter_fails_the_start(wrong: dict[str, str]) -> None:
    assert NotifyAgentRig(**wrong).answers[0].rc == Rc.NOT_CONFIGURED


@pytest.mark.slow
def test_daemon_that_a_script_starts_can_print_after_the_manager_has_closed_the_pipe(tmp_path: Path) -> None:
    daemon = f"(sleep 0.2; echo hello; touch {tmp_path}/alive) & exit 3"
    (command,) = scripts_for_state(parse("state", (("resource", "vip"), ("notify_master", daemon))), State.MASTER, 100)
    read_end, write_end = os.pipe()
    assert subprocess.call(command.call.argv, env=dict(command.call.environment), stdout=write_end, stderr=write_end) == 3
    os.close(read_end)
    os.close(write_end)
    deadline_s = time.monotonic() + 10
    while not (tmp_path / "alive").exists() and time.monotonic() < deadline_s:
        time.sleep(0.05)
    assert (tmp_path / "alive").exists()
