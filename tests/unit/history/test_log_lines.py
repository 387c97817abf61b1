"""What the log says about promotions, fencing and a service that stays down after a crash loop."""

from __future__ import annotations

import pytest
from lxml import etree

from standfast.base.cluster_events import OperationFinished, OperationStarted, TransitionChanged, ViewChanged
from standfast.history.history_entries import Entry
from standfast.history.history_observer import is_failure
from standfast.history.log_causes import Cause, CauseTracker
from standfast.history.log_lines import STILL_DOWN_AFTER_US, HistoryLog

S = 1_000_000


def line(log, at_s, kind, cause=None, **facts):
    report = log.line_for(at_s * S, Entry("a", 0, at_s * S, kind, facts), cause or Cause())
    return report and report.as_one_line()


def test_outage_of_a_lost_primary_counts_from_its_last_heartbeat():
    causes, log = CauseTracker(), HistoryLog()
    causes.on_event(0, OperationFinished("b", "db", "promote"))
    causes.on_event(10 * S, ViewChanged(("a",), left=("b",)))
    causes.on_event(10 * S, TransitionChanged(1, "running", 1))
    assert line(log, 10, "view", left=["b"], silent_ms={"b": 3000}) is None
    text = line(log, 11, "promoted", causes.cause_of(11 * S, "promoted", "db"), resource="db")
    assert text == "db was promoted on a: not served for 4.00 s (after b left the cluster)"


def test_cancelled_monitor_of_a_primary_is_no_failure():
    assert not is_failure(OperationFinished("a", "db", "cancel", 15_000, rc=8))


@pytest.mark.parametrize(("written", "cause"), [("Monday", "b joined"), ("Friday", "ann changed the configuration on a")])
def test_epoch_that_a_join_has_raised_is_not_blamed_on_the_last_author(written, cause):
    def cib(epoch, written):
        return etree.Element("cib", {"epoch": epoch, "cib-last-written": written, "update-user": "ann", "update-origin": "a"})

    causes = CauseTracker()
    causes.on_cib_changed(0, cib("5", "Monday"))
    causes.on_event(S, ViewChanged(("a", "b"), joined=("b",)))
    causes.on_cib_changed(S, cib("6", written))
    causes.on_event(S, TransitionChanged(1, "running", 1))
    assert causes.cause_of(S, "taken", "vip").text == cause


def test_attribute_that_an_agent_stores_during_a_recovery_does_not_become_its_cause():
    def store(at_s):
        written = {"epoch": str(at_s), "update-client": "crm_attribute", "update-user": "root", "update-origin": "a"}
        causes.on_cib_changed(at_s * S, etree.Element("cib", written))
        causes.on_event(at_s * S, TransitionChanged(at_s, "running", 1))
        return causes.cause_of(at_s * S, "promoted", "db").text

    causes = CauseTracker()
    causes.on_event(0, OperationFinished("a", "db", "monitor", 1000, rc=7))
    store(1)
    causes.on_event(S, OperationStarted("a", "db", "promote"))
    assert store(2) == "db failed on a"
    causes.on_event(3 * S, OperationFinished("a", "db", "promote"))
    assert store(4) == "root changed the configuration on a"


@pytest.mark.parametrize(
    ("attributes", "at_s", "cause"),
    [
        ({"pingd": "0"}, 3, Cause("pingd changed from 1000 to 0 on a", may_hide_outage=True)),
        ({"#dark-links": "eth0/no-carrier/vip"}, 3, Cause("a reported that eth0 has no carrier", may_hide_outage=True)),
        ({"shutdown": "1800000000"}, 3, Cause("a began to shut down")),
        ({"unused": "2"}, 3, Cause("ann changed the configuration on a")),
        ({}, 30, Cause()),
    ],
)
def test_move_is_not_blamed_on_an_earlier_configuration_change_that_moved_nothing(attributes, at_s, cause):
    def cib(epoch, changed):
        pairs = "".join(f'<nvpair name="{n}" value="{v}"/>' for n, v in ({"pingd": "1000", "unused": "1"} | changed).items())
        return etree.fromstring(f"""<cib epoch="{epoch}" update-user="ann" update-origin="a"><configuration><constraints>
            <rsc_location><rule><expression attribute="pingd"/></rule></rsc_location></constraints></configuration>
            <status><node_state uname="a"><transient_attributes><instance_attributes>{pairs}</instance_attributes>
            </transient_attributes></node_state></status></cib>""")

    causes = CauseTracker()
    for second, root in enumerate([cib(1, {}), cib(2, {}), cib(2, attributes)]):
        causes.on_cib_changed(second * S, root)
    causes.on_event(at_s * S, TransitionChanged(1, "running", 1))
    assert causes.cause_of(at_s * S, "taken", "vip") == cause


def test_folded_stop_is_reported_soon_if_no_start_follows():
    log = HistoryLog()
    for at_s in range(4):
        line(log, at_s, "failed", resource="app", operation="monitor", rc=7)
    assert line(log, 4, "released", Cause("app failed on a", "app"), resource="app") is None
    assert log.due_us == 4 * S + STILL_DOWN_AFTER_US
    (summary,) = log.take_summaries(log.due_us)
    assert summary.what == "app failed once more within 31 s"
    assert summary.why.endswith("since then, app was stopped on a (after app failed on a)")


def test_fencing_that_keeps_failing_is_folded_but_its_success_is_not():
    log, fencing = HistoryLog(), {"node": "b", "operation": "reboot", "client": "crmd"}
    lines = [line(log, at_s, "fencing", state=state, **fencing) for at_s in range(10) for state in ("pending", "failed")]
    assert sum(map(bool, lines)) == 7
    assert line(log, 10, "fencing", state="success", **fencing) == "fencing of b (reboot) done, requested by crmd"
    assert log.take_summaries(10 * S, is_last=True)[0].what.startswith("the fencing of b failed 7 more times")


def test_like_changes_are_never_folded():
    log = HistoryLog()
    assert all(line(log, at_s, "configuration", user="root", client="crm", changes=["x=1"]) for at_s in range(10))
