"""Tests that incremental planning skips unchanged resources and still produces the same plan as a full run.

For each kind of change, the tests check how many resources are planned again.
"""

from __future__ import annotations

import random

import pytest
from benchmarks.generated_cibs import failed_monitor, settled
from lxml import etree

from standfast.cib.change_format import Operation, OpKind
from standfast.scheduler.plan import schedule
from standfast.scheduler.simulate import simulate_graph_execution
from tests.repeats import repeats
from tests.unit.scheduler.follower_rig import NOW_S, Cluster, lost, remove, wander, write

NODES, PRIMITIVES = 4, 41
TOPS = 9 + 4 + 1
"""The number of top-level resources: groups, clones and one fencing device. The device is never skipped, because every
resource needs it.
"""


def at_rest() -> Cluster:
    cluster = Cluster(settled(NODES, PRIMITIVES))
    assert cluster.is_right()
    return cluster


def settle(root: etree._Element) -> Cluster:
    """Return a cluster with the CIB `root`, after simulating the plans that bring it to its configured state."""
    cluster = Cluster(root)
    for _ in range(6):
        plan = schedule(cluster.cib.root, NOW_S)
        cluster.become(simulate_graph_execution(cluster.cib.root, plan.graph, NOW_S).cib)
    assert cluster.is_right()
    return cluster


def planned(cluster: Cluster, *changes: Operation) -> int:
    """Apply the changes, check the incremental plan, and return how many top-level resources were planned again."""
    cluster.change(*changes)
    assert cluster.is_right(), changes
    return TOPS - cluster.follower.skipped_count


def attribute(node: int, name: str, value: str) -> Operation:
    return write(
        "status",
        f'<node_state id="{node}"><transient_attributes id="{node}"><instance_attributes id="status-{node}">'
        f'<nvpair id="a-{node}-{name.partition("#")[0]}" name="{name}" value="{value}"/>'
        "</instance_attributes></transient_attributes></node_state>",
    )


def meta(kind: str, name: str, option: str, value: str) -> Operation:
    pairs = f'<meta_attributes id="m-{name}"><nvpair id="m-{name}-{option}" name="{option}" value="{value}"/></meta_attributes>'
    return write("resources", f'<{kind} id="{name}">{pairs}</{kind}>')


def constraint(xml: str) -> Operation:
    return Operation(OpKind.CREATE, "constraints", xml=xml)


def option(name: str, value: str) -> Operation:
    pair = f'<nvpair id="o-{name}" name="{name}" value="{value}"/>'
    return write("crm_config", f'<cluster_property_set id="options">{pair}</cluster_property_set>')


@pytest.mark.slow
def test_change_that_affects_no_placement_replans_almost_no_resources() -> None:
    cluster = at_rest()
    refreshed = "/cib/status/node_state[@id='1']//lrm_rsc_op[@id='g0-1_monitor_10000']"
    assert planned(cluster, Operation(OpKind.MODIFY, xpath=refreshed, xml='<lrm_rsc_op exec-time="7"/>')) == 2
    assert planned(cluster, attribute(2, "nobody-asks", "1")) == 1
    assert planned(cluster, attribute(2, "nobody-asks", "2")) == 1


@pytest.mark.slow
def test_monitor_failure_replans_only_the_failed_resource() -> None:
    cluster = at_rest()
    assert planned(cluster, write("status", failed_monitor(NODES, 1))) == 2
    for _ in range(3):
        plan = schedule(cluster.cib.root, NOW_S)
        cluster.become(simulate_graph_execution(cluster.cib.root, plan.graph, NOW_S).cib)
        assert cluster.is_right()
        assert TOPS - cluster.follower.skipped_count <= 2
    assert planned(cluster, *(write("status", failed_monitor(NODES, at)) for at in (2, 3))) == 4, "its fail count does not matter"


@pytest.mark.slow
def test_configuration_change_replans_only_the_changed_resources_and_those_colocated() -> None:
    cluster = at_rest()
    assert planned(cluster, meta("group", "g3", "target-role", "Stopped")) == 2
    assert planned(cluster, meta("group", "g3", "target-role", "Started")) == 2
    assert planned(cluster, constraint('<rsc_location id="l" rsc="g1" node="node1" score="-INFINITY"/>')) == 2
    assert planned(cluster, remove("//rsc_location")) == 2
    assert planned(cluster, constraint('<rsc_colocation id="c" rsc="g1" with-rsc="g2" score="5"/>')) == 3
    assert planned(cluster, attribute(3, "fail-count-g2-0#monitor_10000", "1")) == 3, "whoever is tied to it looks too"
    assert planned(cluster, remove("//rsc_colocation")) == 3
    assert planned(cluster, attribute(3, "fail-count-g2-0#monitor_10000", "2")) == 2


@pytest.mark.slow
@pytest.mark.parametrize(
    "change",
    [
        option("maintenance-mode", "true"),
        option("no-quorum-policy", "ignore"),
        write("cib", '<cib have-quorum="0"/>'),
        write("rsc_defaults", '<meta_attributes id="defaults"><nvpair id="sticky" value="0"/></meta_attributes>'),
        attribute(2, "standby", "on"),
        attribute(2, "#health-x", "red"),
        attribute(2, "shutdown", "1"),
        lost(2),
        remove("/cib/status/node_state[@id='2']"),
        write("nodes", '<node id="9" uname="node9"/>'),
    ],
)
def test_cluster_wide_change_replans_every_resource(change: Operation) -> None:
    assert planned(at_rest(), change) == TOPS


@pytest.mark.slow
def test_change_of_a_node_attribute_used_by_a_rule_replans_every_resource() -> None:
    cluster = at_rest()
    rule = '<rule id="r" score="-INFINITY"><expression id="e" attribute="site" operation="eq" value="far"/></rule>'
    assert planned(cluster, constraint(f'<rsc_location id="l" rsc="g1">{rule}</rsc_location>')) == 2
    assert planned(cluster, attribute(2, "site", "near")) == TOPS
    assert planned(cluster, attribute(2, "site", "far")) == TOPS
    assert planned(cluster, attribute(2, "other", "far")) <= 2, "who moves is not settled yet"


@pytest.mark.slow
def test_resource_with_a_date_rule_is_replanned_even_if_it_is_unchanged() -> None:
    cluster = at_rest()
    date = '<rule id="r" score="0"><date_expression id="d" operation="gt" start="2030-01-01"/></rule>'
    assert planned(cluster, constraint(f'<rsc_location id="l" rsc="g1">{date}</rsc_location>')) == 2
    assert planned(cluster, attribute(2, "nobody-asks", "1")) == 2
    assert cluster.is_right(1_900_000_000)


@pytest.mark.slow
def test_incremental_plan_is_correct_when_placement_depends_on_resource_counts() -> None:
    """Without stickiness or preferences, a resource goes to the least loaded node, so one move can cause others."""
    root = settled(3, 4 * 5 + 5)
    for pair in root.findall(".//rsc_defaults//nvpair"):
        pair.set("value", "0")
    cluster = settle(root)
    cluster.change(attribute(1, "nobody-asks", "1"))
    assert cluster.is_right()
    assert cluster.follower.skipped_count > 0
    for number, node in enumerate(("node1", "node2", "node1", "node3")):
        cluster.change(constraint(f'<rsc_location id="l{number}" rsc="g{number}" node="{node}" score="-INFINITY"/>'))
        assert cluster.is_right(), number


@pytest.mark.slow
def test_removing_a_resource_does_not_replan_the_unchanged_resources() -> None:
    cluster = at_rest()
    cluster.change(remove("//group[@id='g2']"))
    assert cluster.is_right()
    assert cluster.follower.skipped_count == TOPS - 2
    group = settled(NODES, PRIMITIVES).find(".//group[@id='g2']")
    assert group is not None
    cluster.change(Operation(OpKind.CREATE, "resources", xml=etree.tostring(group).decode()))
    assert cluster.is_right()


def rich() -> etree._Element:
    """Return a CIB with groups, clones, a template, a tag, and location, colocation and order constraints."""
    root = settled(NODES, PRIMITIVES)
    section, constraints = root.find("configuration/resources"), root.find("configuration/constraints")
    assert section is not None
    assert constraints is not None
    stateful = '<primitive id="s" class="ocf" provider="pacemaker" type="Stateful"/>'
    section.append(etree.fromstring('<template id="t" class="ocf" provider="pacemaker" type="Dummy"/>'))
    section.append(etree.fromstring('<primitive id="p0" template="t"/>'))
    section.append(etree.fromstring('<primitive id="p1" template="t"/>'))
    promotable = (
        '<meta_attributes id="sm"><nvpair id="smp" name="promotable" value="true"/><nvpair id="smn" name="notify" value="1"/>'
    )
    section.append(etree.fromstring(f'<clone id="sc">{promotable}</meta_attributes>{stateful}</clone>'))
    defined = '<expression id="ke" attribute="load" operation="defined"/>'
    configuration = section.getparent()
    assert configuration is not None
    configuration.append(etree.fromstring('<tags><tag id="both"><obj_ref id="g3"/><obj_ref id="g4"/></tag></tags>'))
    for xml in (
        '<rsc_colocation id="k1" rsc="g0" with-rsc="g1" score="50"/>',
        '<rsc_order id="k2" first="g1" then="g0"/>',
        '<rsc_order id="k3" first="c0" then="c1"/>',
        '<rsc_colocation id="k4" rsc="c1" with-rsc="c0" score="INFINITY"/>',
        '<rsc_colocation id="k5" rsc="p0" with-rsc="sc" with-rsc-role="Promoted" score="INFINITY"/>',
        '<rsc_location id="k6" rsc="both" node="node2" score="7"/>',
        '<rsc_colocation id="k7" rsc="g5" with-rsc="g6" node-attribute="rack" score="9"/>',
        f'<rsc_location id="k8" rsc="p1"><rule id="k9" score-attribute="load">{defined}</rule></rsc_location>',
    ):
        constraints.append(etree.fromstring(xml))
    return root


def heal(cluster: Cluster) -> None:
    """Bring all nodes online, clear their transient attributes (including fail counts), and simulate the resulting plans."""
    root = etree.fromstring(cluster.cib.to_compact_xml())
    root.set("have-quorum", "1")
    for state in root.iterfind("status/node_state"):
        for name, value in (("in_ccm", "true"), ("crmd", "online"), ("join", "member"), ("expected", "member")):
            state.set(name, value)
        for part in state.findall("transient_attributes"):
            state.remove(part)
    root.set("num_updates", str(int(root.get("num_updates", "0")) + 1))
    cluster.become(root)
    for _ in range(3):
        plan = schedule(cluster.cib.root, NOW_S)
        cluster.become(simulate_graph_execution(cluster.cib.root, plan.graph, NOW_S).cib)
        assert cluster.is_right()


ATTRIBUTES = ("load", "rack", "unread", "master-s", "fail-count-g2-1#monitor_10000", "fail-count-s#monitor_0", "#health-a")


@pytest.mark.thorough
@pytest.mark.parametrize("seed", repeats(range(6), quick=1))
def test_plan_with_skipped_resources_equals_full_plan_after_random_changes(seed: int) -> None:
    chance = random.Random(f"rest {seed}")
    cluster = settle(rich())
    left_out = 0
    for step in range(20):
        match chance.randrange(7):
            case 0 | 1:
                value = chance.choice(("1", "5", "INFINITY"))
                cluster.change(attribute(chance.randint(1, NODES), chance.choice(ATTRIBUTES), value))
            case 2:
                cluster.change(write("status", failed_monitor(NODES, chance.randrange(9))))
            case 3 | 4:
                heal(cluster)
            case _:
                wander(cluster, chance)
        assert cluster.is_right(), step
        left_out += cluster.follower.skipped_count
    assert left_out > 20, "hardly anybody ever rested: this shows nothing"
