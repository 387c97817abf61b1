"""Tests event injection: the CIB entries that it writes, the resulting plans, and its handling of invalid input."""

from __future__ import annotations

from copy import deepcopy

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from lxml import etree

from standfast.base.report import Refused
from standfast.scheduler import injected_events as events
from standfast.scheduler.injected_events import EventsToInject, OperationSpec, SimulatedEventNote, parse_operation_spec
from standfast.scheduler.plan import unpack
from standfast.scheduler.simulate import Scenario, SimulationResult, simulate
from tests.repeats import examples

NOW_S = 1_782_000_000

CIB = """
<cib have-quorum="1" dc-uuid="1" crm_feature_set="3.16.1" num_updates="0">
  <configuration>
    <crm_config><cluster_property_set id="cib-bootstrap-options">
      <nvpair id="o1" name="stonith-enabled" value="false"/>
    </cluster_property_set></crm_config>
    <nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes>
    <resources>
      <primitive id="ha-vip" class="ocf" provider="heartbeat" type="IPaddr2">
        <operations><op id="m" name="monitor" interval="10s"/></operations>
      </primitive>
      <primitive id="web" class="ocf" provider="pacemaker" type="Dummy"/>
      <clone id="pings"><primitive id="ping" class="ocf" provider="pacemaker" type="ping"/></clone>
    </resources>
    <constraints>
      <rsc_ticket id="t" rsc="web" ticket="east" loss-policy="stop"/>
      <rsc_location id="l" rsc="ha-vip" node="n1" score="50"/>
    </constraints>
  </configuration>
  <status/>
</cib>
"""


def settled() -> etree._Element:
    """Return the CIB after both nodes have joined, the ticket was granted and all resources have started."""
    request = Scenario(EventsToInject(nodes_up=("n1", "n2"), tickets_granted=("east",)))
    return simulate(etree.fromstring(CIB), request, NOW_S).result


def told(root: etree._Element, *, failing: tuple[str, ...] = (), **wanted: object) -> SimulationResult:
    return simulate(root, Scenario(EventsToInject(**wanted), failing), NOW_S)  # type: ignore[arg-type]


def changes(found: SimulationResult) -> list[str]:
    assert found.plan is not None
    return [f"{change.verb} {change.subject} {change.detail}" for change in found.plan.changes]


def test_injecting_nodes_as_online_creates_their_node_states() -> None:
    root = settled()
    assert [state.get("uname") for state in root.iterfind("status/node_state")] == ["n1", "n2"]
    assert changes(told(root)) == []


def test_injected_clean_shutdown_moves_resources_without_fencing() -> None:
    root = settled()
    found = told(root, nodes_down=("n1",))
    assert found.notes == (SimulatedEventNote("Taking node n1 offline", "modify_node", (("action", "Offline"), ("node", "n1"))),)
    assert changes(found) == ["Start ha-vip n2"]
    assert found.cib.find("status/node_state[@uname='n1']/lrm") is None


def test_injected_node_failure_schedules_fencing() -> None:
    root = settled()
    option = root.find("configuration/crm_config//nvpair[@name='stonith-enabled']")
    assert option is not None
    option.set("value", "true")
    resources = root.find("configuration/resources")
    assert resources is not None
    resources.append(etree.fromstring('<primitive id="fence" class="stonith" type="fence_dummy"/>'))
    found = told(root, nodes_failed=("n1",))
    assert any(change.startswith("Fence (reboot) n1") for change in changes(found))
    state = found.cib.find("status/node_state[@uname='n1']")
    assert state is not None
    assert (state.get("in_ccm"), state.get("crmd"), state.get("expected")) == ("false", "online", "member")


def test_unknown_node_can_be_injected_as_online_but_not_as_offline() -> None:
    root = settled()
    assert told(root, nodes_up=("n3",)).cib.find("configuration/nodes/node[@uname='n3']") is not None
    with pytest.raises(Refused) as refused:
        told(root, nodes_down=("n3",))
    assert refused.value.exit_code == 105


def test_injected_monitor_failure_writes_a_history_entry_and_a_fail_count() -> None:
    root = settled()
    found = told(root, operations=("ha-vip_monitor_10000@n1=7",))
    assert "Recover ha-vip n1" in changes(found)
    entry = found.cib.find("status/node_state[@uname='n1']//lrm_rsc_op[@id='ha-vip_last_failure_0']")
    assert entry is not None
    wanted = {
        "operation": "monitor",
        "rc-code": "7",
        "interval": "10000",
        "exit-reason": "Simulated action result",
        "call-id": "4",
    }
    assert {name: entry.get(name) for name in wanted} == wanted
    pairs = {
        p.get("name"): p.get("value") for p in found.cib.iterfind("status/node_state[@uname='n1']/transient_attributes//nvpair")
    }
    assert pairs["fail-count-ha-vip#monitor_10000"] == "1"
    assert pairs["last-failure-ha-vip#monitor_10000"] == str(NOW_S)


def test_second_injected_failure_increments_the_fail_count() -> None:
    once = told(settled(), operations=("ha-vip_monitor_10000@n1=7",)).cib
    twice = told(once, operations=("ha-vip_monitor_10000@n1=7",)).cib
    counts = twice.xpath("//nvpair[@name='fail-count-ha-vip#monitor_10000']/@value")
    assert counts == ["2"]


def test_injected_start_failure_counts_as_infinity_only_if_start_failure_is_fatal() -> None:
    root = settled()
    fatal = told(root, operations=("web_start_0@n1=1",)).cib
    assert fatal.xpath("//nvpair[@name='fail-count-web#start_0']/@value") == ["INFINITY"]
    options = root.find("configuration/crm_config/cluster_property_set")
    assert options is not None
    options.append(etree.fromstring('<nvpair id="f" name="start-failure-is-fatal" value="false"/>'))
    mild = told(root, operations=("web_start_0@n1=1",)).cib
    assert mild.xpath("//nvpair[@name='fail-count-web#start_0']/@value") == ["1"]


@pytest.mark.parametrize(
    ("spec", "complaint"),
    [
        ("nix_start_0@n1=1", "Invalid resource name: nix"),
        ("ha-vip_start_0", "Invalid operation spec: ha-vip_start_0.  Only found 1 fields"),
        ("ha-vip_start_0@n1", "Invalid operation spec: ha-vip_start_0@n1.  Only found 2 fields"),
        ("pings_start_0@n1=1", "Invalid resource name: pings"),
    ],
)
def test_invalid_operation_spec_is_reported_and_leaves_the_cib_unchanged(spec: str, complaint: str) -> None:
    root = settled()
    before = etree.tostring(root)
    found = told(root, operations=(spec,))
    assert found.notes is not None
    assert [note.text for note in found.notes if note.is_error] == [complaint]
    assert etree.tostring(found.cib) == before == etree.tostring(root)


def test_injected_operation_failure_aborts_the_simulated_transition() -> None:
    found = told(settled(), failing=("ha-vip_stop_0@n1=1",), operations=("ha-vip_monitor_10000@n1=7",))
    assert found.outcome is not None
    said = [note.text for note in found.outcome.notes]
    assert said[-3].startswith("Pretending action ")
    assert said[-3].endswith(" failed with rc=1")
    assert "fail-count-ha-vip#stop_0=INFINITY" in said[-2]
    assert not any("start on" in line for line in said)
    assert found.outcome.complete, "it ended because of a failure, not because the plan was wrong"
    assert len(found.result.xpath("//lrm_rsc_op[@operation='stop'][@rc-code='1']")) == 2, (
        "the last failure, and the last operation"
    )


def test_injected_failure_can_name_a_clone_instance_with_or_without_its_number() -> None:
    for name in ("ping", "ping:0", "PING"):
        root = etree.fromstring(CIB)
        failures = (f"{name}_start_0@n1=5", f"{name}_start_0@n2=5", "ping_start_0@n1=x")
        request = Scenario(EventsToInject(nodes_up=("n1", "n2")), failures)
        found = simulate(root, request, NOW_S)
        assert found.outcome is not None
        text = "\n".join(note.text for note in found.outcome.notes)
        assert "failed with rc=5" in text


def test_injected_ticket_revocation_or_standby_stops_the_dependent_resource() -> None:
    root = settled()
    assert "Stop web n2" in changes(told(root, tickets_revoked=("east",)))
    assert "Stop web n2" in changes(told(root, tickets_standby=("east",)))
    resting = told(root, tickets_standby=("east",)).cib
    assert changes(told(resting, tickets_activated=("east",))) == []
    assert root.find("status/tickets/ticket_state[@id='east']") is not None
    new = told(root, tickets_granted=("west",)).cib
    assert new.find("status/tickets/ticket_state[@id='west']") is not None


def test_injected_quorum_and_watchdog_values_are_written_to_the_cib() -> None:
    found = told(settled(), quorum="0", watchdog="true")
    assert all(change.startswith("Stop ") for change in changes(found))
    assert found.cib.xpath("//nvpair[@name='have-watchdog']/@value") == ["true"]
    assert [note.text for note in found.notes or ()] == ["Setting quorum: 0", "Setting watchdog: true"]


def test_inject_does_not_modify_its_input_cib() -> None:
    root = settled()
    before = etree.tostring(root)
    wanted = EventsToInject("0", "1", ("n1",), ("n2",), ("n1",), ("a",), ("b",), ("c",), ("d",), ("web_stop_0@n1=1",))
    copy, notes = events.inject_events(root, wanted, unpack(root, NOW_S), NOW_S)
    assert etree.tostring(root) == before != etree.tostring(copy)
    assert len(notes) == 12


def test_operation_spec_is_parsed_into_resource_task_interval_node_and_rc() -> None:
    spec = parse_operation_spec("memcached:0_monitor_20000@bart.example.com=7")
    assert spec == OperationSpec("memcached:0", "monitor", 20_000, "bart.example.com", 7)
    assert parse_operation_spec("a_b_start_0@n=-1") == OperationSpec("a_b", "start", 0, "n", -1)
    assert parse_operation_spec("") == 0


@pytest.mark.thorough
@settings(max_examples=examples(200), deadline=None)
@given(st.text(max_size=30), st.text("ha-vip_monstrt@n12=0:#", max_size=30), st.sampled_from(["", "1", "true", "x"]))
def test_injecting_arbitrary_text_never_crashes_the_simulation(text: str, spec: str, quorum: str) -> None:
    root = _SETTLED
    xml_safe = "".join(char for char in text if char.isprintable())
    wanted = EventsToInject(quorum, tickets_granted=(xml_safe,), operations=(spec, text))
    try:
        found = simulate(root, Scenario(wanted, (spec, text)), NOW_S)
    except Refused as refused:
        assert refused.exit_code == 105  # noqa: PT017
        return
    assert found.plan is not None
    found.plan.graph.check()
    etree.fromstring(etree.tostring(found.result))


_SETTLED = deepcopy(settled())
