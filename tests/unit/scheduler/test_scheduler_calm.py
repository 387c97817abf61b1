"""Tests hold-down: a node that has just rejoined is the last choice until it is stable or the configuration changes."""

from __future__ import annotations

import pytest
from lxml import etree

from standfast.diagnosis.explain.explain_resource import SchedulerInput, explain
from standfast.scheduler.plan import schedule
from standfast.scheduler.plan_result import Plan

NOW_S = 1_782_000_000
CALM_S = NOW_S + 40
NO_PARAMETERS = "f2317cad3d54cec5d7d7aa7d0bf35cf8"
DUMMY = '<primitive id="{0}" class="ocf" provider="pacemaker" type="Dummy"/>'
STATEFUL = '<primitive id="{0}" class="ocf" provider="pacemaker" type="Stateful"/>'


def cib(resources: str, constraints: str = "", *, running: dict[str, str], value: str = f"{CALM_S}/7", gone: str = "") -> str:
    """Return a CIB in which node1 has just rejoined.

    `running` maps resources to their nodes, and `gone` names an offline node.
    """

    def state(number: int) -> str:
        name = f"node{number}"
        lrm = "".join(
            f'<lrm_resource id="{rsc}" class="ocf" provider="pacemaker" type="{"Stateful" if rsc == "db" else "Dummy"}">'
            f'<lrm_rsc_op id="{rsc}_last_0" operation_key="{rsc}_monitor_0" operation="monitor" call-id="{number}" '
            f'rc-code="{(8 if rsc == "db" else 0) if where == name else 0 if rsc == "db" else 7}" op-status="0" interval="0" '
            f'transition-key="1:1:7:x" transition-magic="0:0;1:1:7:x" on_node="{name}" op-digest="{NO_PARAMETERS}"/>'
            "</lrm_resource>"
            for rsc, where in running.items()
        )
        up = name != gone
        about = f'id="{number}" uname="{name}" in_ccm="{str(up).lower()}" crmd="{"online" if up else "offline"}"'
        join = "member" if up else "down"
        pairs = f'<nvpair id="a{number}" name="#calm-from" value="{value}"/>' if number == 1 else ""
        pairs += f'<nvpair id="m{number}" name="master-db" value="{20 if number == 1 else 10}"/>'
        attributes = f'<transient_attributes id="{number}"><instance_attributes id="s{number}">{pairs}</instance_attributes>'
        return (
            f'<node_state {about} join="{join}" expected="{join}">{attributes}</transient_attributes>'
            f'<lrm id="{number}"><lrm_resources>{lrm}</lrm_resources></lrm></node_state>'
        )

    return f"""<cib epoch="7" num_updates="1" admin_epoch="0" have-quorum="1" dc-uuid="1" crm_feature_set="3.16.1"><configuration>
    <crm_config><cluster_property_set id="o">
    <nvpair id="o1" name="stonith-enabled" value="false"/></cluster_property_set></crm_config>
    <nodes><node id="1" uname="node1"/><node id="2" uname="node2"/></nodes>
    <resources>{resources}</resources><constraints>{constraints}</constraints></configuration>
    <status>{state(1)}{state(2)}</status></cib>"""


def prefers(resource: str, score: str = "INFINITY") -> str:
    return f'<rsc_location id="p-{resource}" rsc="{resource}" node="node1" score="{score}"/>'


def plan(text: str) -> Plan:
    return schedule(etree.fromstring(text), NOW_S)


def moves(text: str) -> list[tuple[str, str]]:
    return [(change.subject, change.verb) for change in plan(text).changes]


@pytest.mark.parametrize("score", ["INFINITY", "100"])
def test_resource_does_not_move_to_a_rejoined_node_until_its_waiting_period_ends(score: str) -> None:
    text = cib(DUMMY.format("ip"), prefers("ip", score), running={"ip": "node2"})
    made = plan(text)
    assert made.changes == ()
    assert made.recheck_s == CALM_S
    assert moves(text.replace(f"{CALM_S}/7", f"{NOW_S}/7")) == [("ip", "Move")]


def test_resource_stays_on_its_node_if_that_has_rejoined_too() -> None:
    text = cib(DUMMY.format("ip"), prefers("ip"), running={"ip": "node2"})
    assert moves(text.replace('<nvpair id="m2"', f'<nvpair id="a2" name="#calm-from" value="{CALM_S}/7"/><nvpair id="m2"')) == []


def test_configuration_change_ends_the_waiting_period_of_a_rejoined_node() -> None:
    text = cib(DUMMY.format("ip"), prefers("ip"), running={"ip": "node2"})
    assert moves(text.replace('epoch="7"', 'epoch="8"', 1)) == [("ip", "Move")]


def test_rejoined_node_still_runs_its_own_resources_and_those_with_no_other_node() -> None:
    assert moves(cib(DUMMY.format("ip"), running={"ip": "node1"})) == []
    assert moves(cib(DUMMY.format("ip"), running={"ip": ""}, gone="node2")) == [("ip", "Start")]
    only_here = '<rsc_location id="n" rsc="ip" node="node2" score="-INFINITY"/>'
    assert moves(cib(DUMMY.format("ip"), only_here, running={"ip": "node2"})) == [("ip", "Move")]


def test_groups_and_colocated_resources_stay_together_while_a_rejoined_node_is_avoided() -> None:
    group = f'<group id="g">{DUMMY.format("a")}{DUMMY.format("b")}</group>'
    assert moves(cib(group, prefers("g"), running={"a": "node2", "b": "node2"})) == []
    pair = DUMMY.format("a") + DUMMY.format("b")
    together = '<rsc_colocation id="c" rsc="b" with-rsc="a" score="INFINITY"/>'
    assert moves(cib(pair, together + prefers("b"), running={"a": "node2", "b": "node2"})) == []
    a_here = together + '<rsc_location id="n" rsc="a" node="node2" score="-INFINITY"/>'
    assert moves(cib(pair, a_here, running={"a": "node2", "b": "node2"})) == [("a", "Move"), ("b", "Move")]


def test_clone_instance_is_started_but_not_promoted_on_a_recently_rejoined_node() -> None:
    clone = f'<clone id="c">{DUMMY.format("a")}</clone>'
    assert moves(cib(clone, running={"a": "node2"})) == [("a:1", "Start")]
    promotable = (
        '<clone id="c"><meta_attributes id="m"><nvpair id="p" name="promotable" value="true"/></meta_attributes>{}</clone>'
    )
    text = cib(promotable.format(STATEFUL.format("db")), running={"db": "node2"})
    assert moves(text) == []
    assert {verb for _, verb in moves(text.replace(f"{CALM_S}/7", ""))} == {"Demote", "Promote"}


CHECK = '<clone id="checks"><primitive id="web-ok" class="ocf" provider="standfast" type="check"/></clone>'
FOLLOWS_CHECK = """<rsc_location id="l" rsc="ip"><rule id="r" score="100000">
<expression id="e" attribute="web-ok" operation="eq" value="1"/></rule></rsc_location>"""


def with_check_results(text: str, *results: int) -> str:
    for number, result in enumerate(results, start=1):
        text = text.replace(
            f'<nvpair id="m{number}"', f'<nvpair id="c{number}" name="web-ok" value="{result}"/><nvpair id="m{number}"'
        )
    return text


@pytest.mark.parametrize(("rejoined", "holder", "is_moved"), [(1, 0, True), (1, 1, False), (0, 0, False)])
def test_rejoined_node_takes_a_service_whose_check_passes_nowhere_else(rejoined: int, holder: int, is_moved: bool) -> None:
    together = '<rsc_colocation id="c" rsc="ip" with-rsc="app" score="INFINITY"/>'
    resources = DUMMY.format("ip") + DUMMY.format("app") + CHECK
    text = cib(resources, FOLLOWS_CHECK + together + prefers("ip", "100"), running={"ip": "node2", "app": "node2"})
    moved = {subject for subject, verb in moves(with_check_results(text, rejoined, holder)) if verb == "Move"}
    assert moved == ({"ip", "app"} if is_moved else set())


def test_rejoined_node_is_promoted_if_the_check_of_the_primarys_address_fails() -> None:
    clone = '<clone id="c"><meta_attributes id="m"><nvpair id="p" name="promotable" value="true"/></meta_attributes>{}</clone>'
    together = '<rsc_colocation id="t" rsc="ip" with-rsc="c" with-rsc-role="Promoted" score="INFINITY"/>'
    resources = clone.format(STATEFUL.format("db")) + DUMMY.format("ip") + CHECK
    text = cib(resources, FOLLOWS_CHECK + together, running={"db": "node2", "ip": "node2"})
    assert ("ip", "Move") in moves(with_check_results(text, 1, 0))
    assert ("ip", "Move") not in moves(with_check_results(text, 1, 1))


def test_rejoined_node_takes_an_address_whose_server_runs_nowhere_else() -> None:
    resources = DUMMY.format("ip") + f'<clone id="c">{DUMMY.format("web")}</clone>'
    follows = '<rsc_colocation id="t" rsc="ip" with-rsc="c" score="100000"/>'
    broken = '<rsc_location id="n" rsc="c" node="node2" score="-INFINITY"/>'
    anywhere = '<rsc_location id="a" rsc="ip" node="node2" score="150000"/>' + prefers("ip", "150000")
    assert moves(cib(resources, follows + broken + anywhere, running={"ip": "node2", "web": "node1"})) == [("ip", "Move")]


@pytest.mark.parametrize(("address_node", "verb"), [("", "Start"), ("node2", "Move")])
def test_address_goes_to_the_rejoined_node_that_runs_its_unmanaged_service(address_node: str, verb: str) -> None:
    unmanaged = '<meta_attributes id="m"><nvpair id="m1" name="maintenance" value="true"/></meta_attributes>'
    resources = DUMMY.format("ip") + DUMMY.format("web").replace("/>", f">{unmanaged}</primitive>")
    together = '<rsc_colocation id="c" score="INFINITY" rsc="web" with-rsc="ip"/>'
    text = cib(resources, together, running={"ip": address_node, "web": "node1"})
    assert moves(text) == [("ip", verb)]
    assert [action.node for action in plan(text).graph.actions if action.operation == "start"] == ["node1"]


def test_explanation_says_until_when_a_rejoined_node_is_avoided_and_how_to_override_it() -> None:
    root = etree.fromstring(cib(DUMMY.format("ip"), prefers("ip", "100"), running={"ip": "node2"}))
    (found,) = explain(SchedulerInput(root, NOW_S, clock=lambda second: f"+{second - NOW_S} s"), "ip")
    here = next(place for place in found.places if place.node == "node1")
    assert here.clause == "was lost and is back, and gets no service before +40 s while there is another node"
    assert ("crm resource move ip node1", "ip would move to node1") in [(cure.command, cure.result) for cure in found.cures]
