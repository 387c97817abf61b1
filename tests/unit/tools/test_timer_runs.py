"""Tests that a persistent timer's due time runs once, with two hosts' stamps and one CIB."""

from __future__ import annotations

import os

import pytest

from standfast.base.exit_codes import EXIT_DISCONNECTED, EXIT_TEMPORARY_FAILURE, refusal
from standfast.cli.manager_client import ManagerClient
from standfast.host.unit_overrides import remove_drop_ins, write_drop_in
from standfast.tools import timer_runs
from standfast.tools.timer_runs import TimerRuns

CIB = """<cib validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0"><configuration><crm_config/>
<nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes><resources>
<primitive id="report" class="systemd" type="report.timer"/>
<clone id="all"><primitive id="local" class="systemd" type="report.timer"/></clone>
</resources><constraints/></configuration><status/></cib>"""
MONDAY, TUESDAY = 1_800_000_000 * 10**9, 1_800_086_400 * 10**9


class Host(ManagerClient):
    """A host on which the cluster runs the timer. While `exit_code` is set, its manager refuses every change with that."""

    def __init__(self, folder, number, resource="report"):
        super().__init__("timer", file=str(folder / "cib.xml"))
        self.number, self.exit_code = number, 0
        self.drop_ins, self.stamp = folder / f"units-{number}", folder / f"stamps-{number}/stamp-report.timer"
        self.runs = TimerRuns(self, resource, "report.timer", self.stamp.parent, self.drop_ins)
        write_drop_in(self.drop_ins, "report.timer")

    def local_node(self):
        return f"n{self.number}", str(self.number)

    def apply(self, *operations, force=False):
        if self.exit_code:
            raise refusal("test", "refused", exit_code=self.exit_code)
        super().apply(*operations, force=force)

    def trigger(self, time_ns):
        """Do what systemd does at a due time, and return whether the job begins."""
        self.stamp.parent.mkdir(exist_ok=True)
        self.stamp.touch()
        os.utime(self.stamp, ns=(time_ns, time_ns))
        return self.runs.claim()

    def start_timer(self):
        """Return the last run that systemd will read."""
        self.runs.share()
        return self.stamp.stat().st_mtime_ns


@pytest.fixture
def hosts(tmp_path, monkeypatch):
    (tmp_path / "cib.xml").write_text(CIB)
    now_s = [0.0]
    monkeypatch.setattr(timer_runs.time, "monotonic", lambda: now_s[0])
    monkeypatch.setattr(timer_runs.time, "sleep", lambda _for_s: now_s.insert(0, now_s[0] + 10))
    return Host(tmp_path, 1), Host(tmp_path, 2)


def test_host_that_gets_the_timer_back_learns_the_run_of_its_peer(hosts):
    first, second = hosts
    assert first.trigger(MONDAY)
    assert second.start_timer() == MONDAY
    assert second.trigger(TUESDAY)
    assert first.start_timer() == TUESDAY


def test_first_start_is_shared_so_that_a_missed_first_due_time_is_made_up(hosts):
    first, second = hosts
    assert first.start_timer() == second.start_timer()


def test_job_does_not_begin_without_the_clusters_confirmation_and_is_made_up_on_either_host(hosts):
    first, second = hosts
    assert first.trigger(MONDAY)
    first.exit_code = EXIT_TEMPORARY_FAILURE
    assert not first.trigger(TUESDAY)
    assert first.start_timer() == second.start_timer() == MONDAY


def test_due_time_during_the_stop_of_the_timer_is_left_to_the_next_host(hosts):
    first, second = hosts
    assert first.trigger(MONDAY)
    remove_drop_ins(first.drop_ins, "report.timer")
    assert not first.trigger(TUESDAY)
    assert second.start_timer() == MONDAY


def test_job_runs_while_the_cluster_is_stopped_and_is_recorded_afterwards(hosts):
    first, second = hosts
    first.exit_code = EXIT_DISCONNECTED
    assert first.trigger(TUESDAY)
    first.exit_code = 0
    assert first.start_timer() == second.start_timer() == TUESDAY


def test_start_by_hand_needs_no_confirmation(hosts):
    first, _ = hosts
    assert first.trigger(MONDAY)
    first.exit_code = EXIT_TEMPORARY_FAILURE
    assert first.runs.claim()
    assert first.stamp.stat().st_mtime_ns == MONDAY


@pytest.mark.usefixtures("hosts")
def test_timer_that_runs_everywhere_keeps_each_hosts_own_runs(tmp_path):
    first, second = (Host(tmp_path, number, "local") for number in (1, 2))
    assert second.trigger(MONDAY)
    assert first.trigger(TUESDAY)
    assert second.start_timer() == MONDAY
