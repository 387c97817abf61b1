"""Tests how the scheduler orders actions around a fencing or a shutdown. These cases do not need Pacemaker's test suite."""

from lxml import etree

from standfast.scheduler.plan import schedule
from standfast.scheduler.plan_result import ActionKind, Plan
from standfast.scheduler.simulate import simulate_graph_execution

NOW_S = 1_800_000_000
NODES = ("n1", "n2", "n3")
DUMMY = '<primitive id="{}" class="ocf" provider="heartbeat" type="Dummy">{}</primitive>'
STATEFUL = f"""<clone id="both"><meta_attributes id="m"><nvpair id="m1" name="promotable" value="true"/>{{}}</meta_attributes>
{DUMMY.format("db", "")}</clone>"""


def meta(owner: str, name: str, value: str) -> str:
    return f'<meta_attributes id="{owner}-meta"><nvpair id="{owner}-{name}" name="{name}" value="{value}"/></meta_attributes>'


def prefers(resource: str, node: str, score: str = "100", more: str = "") -> str:
    return f'<rsc_location id="{resource}-on-{node}" rsc="{resource}" node="{node}" score="{score}" {more}/>'


def cluster(resources: str = "", constraints: str = "", more: str = "") -> etree._Element:
    """Return the CIB of three nodes and a fence device, before any resource has started. n1 is the coordinator."""
    nodes = "".join(f'<node id="{name}" uname="{name}"/>' for name in NODES)
    state = '<node_state id="{0}" uname="{0}" in_ccm="true" crmd="online" join="member" expected="member"/>'
    return etree.fromstring(f"""<cib have-quorum="1" dc-uuid="n1" crm_feature_set="3.16.1"><configuration><crm_config/>
        <nodes>{nodes}</nodes><resources><primitive id="switch" class="stonith" type="fence_test"/>{resources}</resources>
        <constraints>{constraints}</constraints>{more}</configuration>
        <status>{"".join(map(state.format, NODES))}</status></cib>""")


def settled(root: etree._Element) -> etree._Element:
    return simulate_graph_execution(root, schedule(root, NOW_S).graph, NOW_S).cib


def state_of(root: etree._Element, node: str) -> etree._Element:
    return root.find(f"status/node_state[@uname='{node}']")


def lose(root: etree._Element, node: str) -> etree._Element:
    state_of(root, node).attrib.update({"in_ccm": "false", "crmd": "offline", "join": "down"})
    return root


def set_attribute(root: etree._Element, node: str, name: str, value: str) -> etree._Element:
    pair = f'<instance_attributes id="a-{node}"><nvpair id="{name}-{node}" name="{name}" value="{value}"/></instance_attributes>'
    state_of(root, node).append(etree.fromstring(f'<transient_attributes id="{node}">{pair}</transient_attributes>'))
    return root


def fail_last_operation(root: etree._Element, node: str, resource: str, operation: str) -> None:
    entry = state_of(root, node).findall(f"lrm/lrm_resources/lrm_resource[@id='{resource}']/lrm_rsc_op")[-1]
    entry.attrib.update({"operation": operation, "operation_key": f"{resource}_{operation}_0", "rc-code": "1"})


def prerequisites(plan: Plan) -> dict[str, set[str]]:
    """Return the actions that each action directly waits for. An action is named as in "stop web" or "stonith n2"."""
    names = {action.id: f"{action.operation} {action.resource or action.node}" for action in plan.graph.actions}
    found: dict[str, set[str]] = {}
    for action in plan.graph.actions:
        found.setdefault(names[action.id], set()).update(names[before] for before in action.inputs)
    return found


def test_group_on_a_lost_node_counts_as_stopped_only_after_the_fencing() -> None:
    root = settled(cluster(f'<group id="shop">{DUMMY.format("web", "")}</group>', prefers("shop", "n2")))

    waits_for = prerequisites(schedule(lose(root, "n2"), NOW_S))

    assert "stonith n2" in waits_for["stop shop"]
    assert "stonith n2" in waits_for["stop web"]


def test_primary_on_a_lost_node_counts_as_demoted_only_after_the_fencing() -> None:
    root = settled(set_attribute(cluster(STATEFUL.format("")), "n2", "master-db", "10"))

    assert "stonith n2" in prerequisites(schedule(lose(root, "n2"), NOW_S))["demote db"]


def test_replica_that_requires_only_quorum_is_promoted_without_waiting_for_fencing() -> None:
    root = cluster(STATEFUL.format('<nvpair id="m2" name="requires" value="quorum"/>'))
    root = settled(root)
    state_of(root, "n2").remove(state_of(root, "n2").find("lrm"))
    set_attribute(lose(root, "n2"), "n3", "master-db", "10")

    assert "stonith n2" not in prerequisites(schedule(root, NOW_S))["promote db"]


def test_partition_without_quorum_fences_nobody() -> None:
    root = lose(lose(settled(cluster()), "n2"), "n3")
    root.set("have-quorum", "0")

    plan = schedule(root, NOW_S)

    assert [name for name in prerequisites(plan) if name.startswith("stonith")] == []
    assert "scheduler.cannot-fence" in [notice.code for notice in plan.notices]


def test_cluster_without_managed_resources_says_why_it_does_not_fence() -> None:
    root = lose(cluster(), "n2")
    root.find("configuration/resources").clear()

    assert "no fencing until there are resources to manage" in [report.what for report in schedule(root, NOW_S).notices]


def test_coordinator_shuts_down_after_the_other_nodes() -> None:
    root = settled(cluster())
    for node in ("n1", "n2"):
        set_attribute(root, node, "shutdown", str(NOW_S))

    assert "do_shutdown n2" in prerequisites(schedule(root, NOW_S))["do_shutdown n1"]


def test_coordinator_is_fenced_without_waiting_for_a_peer_to_shut_down() -> None:
    root = settled(cluster())
    set_attribute(root, "n1", "terminate", "true")
    set_attribute(root, "n2", "shutdown", str(NOW_S))

    assert prerequisites(schedule(root, NOW_S))["stonith n1"] == set()


def test_failed_resource_in_maintenance_does_not_hold_up_a_shutdown() -> None:
    on_fail = '<operations><op id="stop" name="stop" interval="0" on-fail="block"/></operations>'
    root = settled(cluster(DUMMY.format("web", on_fail), prefers("web", "n2")))
    fail_last_operation(root, "n2", "web", "stop")
    root.find(".//primitive[@id='web']").append(etree.fromstring(meta("web", "maintenance", "true")))

    assert "do_shutdown n2" in prerequisites(schedule(set_attribute(root, "n2", "shutdown", str(NOW_S)), NOW_S))


def test_failed_guest_is_recovered_without_fencing_its_host() -> None:
    root = settled(cluster(DUMMY.format("vm", meta("vm", "remote-node", "guest")), prefers("vm", "n2")))
    fail_last_operation(root, "n2", "vm", "monitor")

    waits_for = prerequisites(schedule(root, NOW_S))

    assert waits_for["stonith guest"] == {"stop vm"}
    assert "stonith n2" not in waits_for


def test_node_that_runs_a_fencing_device_is_preferred_for_executing_the_fencing() -> None:
    (device,) = schedule(settled(cluster(constraints=prefers("switch", "n3"))), NOW_S).fencing.devices

    assert device.nodes == ("n3", "n1", "n2")


def test_node_may_use_a_fencing_device_unless_that_device_is_banned_from_it() -> None:
    bans = prefers("switch", "n1", "-INFINITY") + prefers("web", "n2", "-INFINITY")
    bans += prefers("switch", "n3", "-INFINITY", 'role="Promoted"')

    (device,) = schedule(cluster(DUMMY.format("web", ""), bans), NOW_S).fencing.devices

    assert device.nodes == ("n2", "n3")


def test_fencing_level_may_name_its_targets_by_a_pattern() -> None:
    topology = '<fencing-topology><fencing-level id="l" index="1" target-pattern="n.*" devices="switch"/></fencing-topology>'

    (level,) = schedule(cluster(more=topology), NOW_S).fencing.levels

    assert (level.kind, level.key) == ("target-pattern", "n.*")


def test_nodes_are_fenced_one_after_the_other_if_concurrent_fencing_is_off() -> None:
    root = lose(lose(settled(cluster()), "n2"), "n3")
    options = '<cluster_property_set id="o"><nvpair id="c" name="concurrent-fencing" value="false"/></cluster_property_set>'
    root.find("configuration/crm_config").append(etree.fromstring(options))

    assert prerequisites(schedule(root, NOW_S))["stonith n3"] == {"stonith n2"}


def test_empty_entries_in_the_device_list_of_a_fencing_level_are_ignored() -> None:
    topology = '<fencing-topology><fencing-level id="l" index="1" target="n2" devices="switch, ,"/></fencing-topology>'

    (level,) = schedule(cluster(more=topology), NOW_S).fencing.levels

    assert level.devices == ("switch",)


def test_primary_on_a_guest_node_being_fenced_is_still_demoted_by_its_agent() -> None:
    """Pacemaker 2.1.5 plans the same graph, in which the stop of the virtual machine does not wait for the demotion."""
    on_fail = '<operations><op id="web-monitor" name="monitor" interval="10s" on-fail="fence"/></operations>'
    resources = DUMMY.format("vm", meta("vm", "remote-node", "guest")) + STATEFUL.format("") + DUMMY.format("web", on_fail)
    root = settled(settled(cluster(resources, prefers("web", "guest") + prefers("both", "guest"))))
    root = settled(set_attribute(root, "guest", "master-db", "10"))
    state_of(root, "guest").find(".//lrm_rsc_op[@id='web_monitor_10000']").set("rc-code", "1")

    plan = schedule(root, NOW_S)

    assert "stonith guest" in prerequisites(plan)
    demotions = [action for action in plan.graph.actions if (action.operation, action.resource) == ("demote", "db")]
    assert [(action.kind, action.node) for action in demotions] == [(ActionKind.RSC_OP, "guest")]
