"""Tests the plans for remote nodes, guest nodes and bundles, and their simulated execution."""

from __future__ import annotations

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from lxml import etree

from standfast.compat.status_text_parts import CRM_STATUS_DISPLAY_OPTIONS
from standfast.compat.status_text_resources import nodes_section, resources_section
from standfast.scheduler.plan import schedule, unpack
from standfast.scheduler.plan_result import Action, Plan
from standfast.scheduler.simulate import simulate_graph_execution
from standfast.scheduler.status_and_transition_summary import observed_cluster_state
from tests.repeats import examples

NOW_S = 1_782_000_000

CIB = """
<cib have-quorum="1" dc-uuid="1" crm_feature_set="3.16.1">
  <configuration>
    <crm_config><cluster_property_set id="o">
      <nvpair id="o1" name="stonith-enabled" value="{fencing}"/>
      <nvpair id="o2" name="no-quorum-policy" value="ignore"/>
    </cluster_property_set></crm_config>
    <nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes>
    <resources>{resources}</resources>
    <constraints>{constraints}</constraints>
  </configuration>
  <status>
    <node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member"/>
    <node_state id="2" uname="n2" in_ccm="true" crmd="online" join="member" expected="member"/>
  </status>
</cib>
"""
REMOTE = '<primitive id="r1" class="ocf" provider="pacemaker" type="remote"/>'
WEB = '<primitive id="web" class="ocf" provider="heartbeat" type="apache"/>'
WEB_ON_R1 = '<rsc_location id="l" rsc="web" node="r1" score="1000"/>'
FENCE = '<primitive id="fence" class="stonith" type="fence_ipmilan"/>'
GUEST = (
    '<primitive id="vm" class="ocf" provider="heartbeat" type="VirtualDomain"><meta_attributes id="vm-m">'
    '<nvpair id="vm-m1" name="remote-node" value="g1"/></meta_attributes></primitive>'
)
BUNDLE = (
    '<bundle id="httpd"><podman image="pcmk:http" replicas="2"/>'
    '<network ip-range-start="192.168.122.131" host-interface="eth0" host-netmask="24">'
    '<port-mapping id="p" port="80"/></network>'
    '<storage><storage-mapping id="s" source-dir="/srv" target-dir="/var/www" options="rw"/></storage>'
    '<primitive id="apache" class="ocf" provider="heartbeat" type="apache"/></bundle>'
)


def cib(resources: str, constraints: str = "", fencing: bool = False) -> etree._Element:
    return etree.fromstring(CIB.format(resources=resources, constraints=constraints, fencing=str(fencing).lower()))


def settle(root: etree._Element) -> etree._Element:
    """Simulate one plan after another until no action is left, and return the resulting CIB."""
    for _ in range(6):
        plan = schedule(root, NOW_S)
        if not plan.graph.actions:
            return root
        root = simulate_graph_execution(root, plan.graph, NOW_S).cib
    raise AssertionError("it never settles")


def told(plan: Plan) -> list[str]:
    return [f"{c.verb} {c.subject} {c.detail}".strip() for c in plan.changes]


def find(plan: Plan, operation: str, resource: str) -> Action:
    return next(a for a in plan.graph.actions if a.operation == operation and a.resource == resource)


def lose(root: etree._Element, name: str) -> etree._Element:
    state = root.find(f"status/node_state[@uname='{name}']")
    assert state is not None
    state.attrib.update({"in_ccm": "false", "crmd": "offline", "join": "down"})
    return root


def fail(root: etree._Element, name: str, resource: str) -> etree._Element:
    """Record a failed recurring monitor of `resource` on the node `name`, and return the CIB."""
    history = root.find(f"status/node_state[@uname='{name}']/lrm/lrm_resources/lrm_resource[@id='{resource}']")
    assert history is not None
    key = "9:9:0:01234567-89ab-cdef-0123-456789abcdef"
    op = etree.SubElement(history, "lrm_rsc_op", id=f"{resource}_last_failure_0")
    values = {"operation": "monitor", "operation_key": f"{resource}_monitor_10000", "interval": "10000", "call-id": "99"}
    values |= {"rc-code": "1", "op-status": "4", "on_node": name, "transition-key": key, "transition-magic": f"4:1;{key}"}
    op.attrib.update(values)
    return root


def test_resource_on_a_remote_node_starts_after_and_is_routed_through_its_connection() -> None:
    plan = schedule(cib(REMOTE + WEB, WEB_ON_R1), NOW_S)
    assert told(plan) == ["Start r1 n1", "Start web r1"]
    connect, start = find(plan, "start", "r1"), find(plan, "start", "web")
    assert connect.id in start.inputs
    assert (start.node, start.router_node) == ("r1", "n1")


def test_status_of_a_cluster_without_nodes_has_an_empty_node_list() -> None:
    root = cib(WEB)
    for node in list(root.iter("node", "node_state")):
        parent = node.getparent()
        assert parent is not None
        parent.remove(node)
    assert observed_cluster_state(unpack(root, NOW_S)).nodes == ()


def status_lines(root: etree._Element) -> list[str]:
    situation = observed_cluster_state(unpack(root, NOW_S))
    return [*nodes_section(situation, CRM_STATUS_DISPLAY_OPTIONS), *resources_section(situation, CRM_STATUS_DISPLAY_OPTIONS)]


def test_stopping_a_connection_first_moves_resources_off_its_remote_node() -> None:
    root = settle(cib(REMOTE + WEB, WEB_ON_R1))
    assert "  * RemoteOnline: [ r1 ]" in status_lines(root)
    connection = root.find("configuration/resources/primitive[@id='r1']")
    assert connection is not None
    meta = etree.SubElement(connection, "meta_attributes", id="m")
    etree.SubElement(meta, "nvpair", id="m1", name="target-role", value="Stopped")
    plan = schedule(root, NOW_S)
    assert told(plan) == ["Stop r1 n1", "Move web r1 -> n1"]
    stop = find(plan, "stop", "r1")
    assert stop.downed == ("r1",)
    assert find(plan, "stop", "web").id in stop.inputs


def test_remote_connection_fails_over_without_disturbing_the_remote_node() -> None:
    root = lose(settle(cib(REMOTE + WEB + FENCE, WEB_ON_R1, fencing=True)), "n1")
    plan = schedule(root, NOW_S)
    fenced = [a.node for a in plan.graph.actions if a.operation == "stonith"]
    assert fenced == ["n1"]
    assert "Move r1 n1 -> n2" in told(plan)
    assert not any("web" in line for line in told(plan))


def test_failed_connection_gets_its_remote_node_fenced() -> None:
    root = fail(settle(cib(REMOTE + WEB + FENCE, WEB_ON_R1, fencing=True)), "n1", "r1")
    plan = schedule(root, NOW_S)
    assert "Fence (reboot) r1" in told(plan)
    assert "Recover r1 n1" in told(plan)


def test_guest_node_is_fenced_by_recovering_its_failed_vm() -> None:
    location = '<rsc_location id="l" rsc="web" node="g1" score="1000"/>'
    root = settle(cib(GUEST + WEB, location))
    lines = status_lines(root)
    assert "  * GuestOnline: [ g1 ]" in lines
    assert not any("g1\t" in line for line in lines), "the connection is nobody's resource"
    plan = schedule(fail(root, "n1", "vm"), NOW_S)
    assert "Fence (reboot) g1 (resource: vm)" in told(plan)
    assert "Recover vm n1" in told(plan)
    # Stopping the VM fences the guest, and the resource inside starts only afterwards.
    assert find(plan, "stop", "vm").id < find(plan, "start", "web").id


def test_guest_node_is_still_a_guest_after_its_vm_is_removed_from_the_configuration() -> None:
    root = settle(cib(GUEST + WEB, '<rsc_location id="l" rsc="web" node="g1" score="1000"/>'))
    for connection in root.iterfind("status//lrm_resource[@id='g1']"):
        connection.set("container", "vm")  # Pacemaker's controller records this attribute
    (machine,) = root.iterfind("configuration/resources/primitive[@id='vm']")
    resources = machine.getparent()
    assert resources is not None
    resources.replace(machine, etree.fromstring('<primitive id="new" class="ocf" provider="heartbeat" type="Dummy"/>'))
    assert "  * GuestOnline: [ g1 ]" in status_lines(root)
    plan = schedule(root, NOW_S)
    assert {"Stop vm n1", "Stop g1 n1"} <= set(told(plan))
    assert sorted(a.node for a in plan.graph.actions if (a.operation, a.resource) == ("monitor", "new")) == ["n1", "n2"]


def test_bundle_starts_all_four_implicit_resources_of_each_replica() -> None:
    root = cib(BUNDLE)
    plan = schedule(root, NOW_S)
    assert told(plan) == [
        "Start httpd-ip-192.168.122.131 n1",
        "Start httpd-podman-0 n1",
        "Start httpd-0 n1",
        "Start apache:0 httpd-0",
        "Start httpd-ip-192.168.122.132 n2",
        "Start httpd-podman-1 n2",
        "Start httpd-1 n2",
        "Start apache:1 httpd-1",
    ]
    options = dict(find(plan, "start", "httpd-podman-1").attributes)["run_opts"]
    assert options.startswith(" -h httpd-1 -e PCMK_stderr=1 -e PCMK_remote_port=3121 -v /srv:/var/www:rw ")
    assert "-p 192.168.122.132:80:80 -p 192.168.122.132:3121:3121" in options
    assert options.endswith(" --add-host=httpd-0:192.168.122.131 --add-host=httpd-1:192.168.122.132")
    lines = status_lines(settle(root))
    assert lines[-3:] == [
        "  * Container bundle set: httpd [pcmk:http]:",
        "    * httpd-0 (192.168.122.131)\t(ocf:heartbeat:apache):\t Started n1",
        "    * httpd-1 (192.168.122.132)\t(ocf:heartbeat:apache):\t Started n2",
    ]


def test_ordinary_resource_is_never_placed_on_a_bundle_node() -> None:
    bans = "".join(f'<rsc_location id="l-{node}" rsc="web" node="{node}" score="-INFINITY"/>' for node in ("n1", "n2"))
    assert "web" not in " ".join(told(schedule(cib(BUNDLE + WEB, bans), NOW_S)))


def test_bundle_with_a_primitive_but_no_ip_range_or_control_port_is_rejected() -> None:
    xml = '<bundle id="b"><podman image="i"/><primitive id="p" class="ocf" provider="heartbeat" type="Dummy"/></bundle>'
    plan = schedule(cib(xml), NOW_S)
    assert plan.graph.actions == ()
    assert any(n.code == "scheduler.bundle" and "control-port" in n.what for n in plan.notices)


def test_remote_nodes_and_bundles_are_unmanaged_if_pacemaker_remote_support_is_off() -> None:
    root = cib(REMOTE + BUNDLE + WEB + FENCE, WEB_ON_R1, fencing=True)
    plan = schedule(root, NOW_S, connects=False)
    changes = {a.resource for a in plan.graph.actions if a.operation in ("start", "stop")}
    assert changes == {"web", "fence"}
    assert not [a for a in plan.graph.actions if a.operation == "stonith" or a.router_node]
    assert {n.where for n in plan.notices if n.code == "scheduler.not-managed"} >= {"r1", "httpd"}


@pytest.mark.thorough
@settings(max_examples=examples(40), deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(
    st.lists(
        st.tuples(
            st.sampled_from(("n1", "n2")), st.sampled_from(("r1", "vm", "g1", "httpd-podman-0", "httpd-1", "httpd-podman-1"))
        ),
        max_size=4,
    ),
    st.sampled_from(("", "n1", "n2")),
    st.booleans(),
)
def test_graph_stays_valid_for_any_failures_of_connections_guests_and_containers(
    failures: list[tuple[str, str]], lost: str, fencing: bool
) -> None:
    """Connections, VMs, containers and hosts fail in random combinations, and every plan must remain executable."""
    root = settle(cib(REMOTE + GUEST + BUNDLE + WEB + FENCE, WEB_ON_R1, fencing))
    for node, resource in failures:
        if root.find(f"status/node_state[@uname='{node}']/lrm/lrm_resources/lrm_resource[@id='{resource}']") is not None:
            fail(root, node, resource)
    if lost:
        lose(root, lost)
    for connects in (True, False):
        plan = schedule(root, NOW_S, connects=connects)
        plan.graph.check()
        assert connects or not [a for a in plan.graph.actions if a.router_node and a.operation == "start"]
