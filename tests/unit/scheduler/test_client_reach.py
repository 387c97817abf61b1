"""Placement moves an address off a dark link only if another node would do better, and doctor names the link."""

from __future__ import annotations

import pytest
from lxml import etree

from standfast.cib.known_agents import meet_needs
from standfast.client.cib_file import status_reply_for_cib
from standfast.diagnosis.explain.explain_resource import SchedulerInput
from standfast.diagnosis.explain.remedies import Advisor
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Impact
from standfast.diagnosis.findings.links import dark_links
from standfast.scheduler.plan import schedule

NOW_S = 1_800_000_000
AGENTS = {"lan": "IPaddr2", "wan": "IPaddr2", "app": "Dummy"}


def agent(name: str) -> str:
    return f'id="{name}" class="ocf" provider="heartbeat" type="{AGENTS[name]}"'


def node_state(number: int, name: str, dark: str, *, is_holder: bool) -> str:
    operation, rc = ("start", 0) if is_holder else ("monitor", 7)
    history = "".join(
        f"""<lrm_resource {agent(each)}><lrm_rsc_op id="{each}_last_0" operation="{operation}" interval="0" call-id="1"
        transition-key="1:1:{rc}:x" rc-code="{rc}" op-status="0" op-digest="f2317cad3d54cec5d7d7aa7d0bf35cf8"/></lrm_resource>"""
        for each in AGENTS
    )
    return f"""<node_state id="{number}" uname="{name}" in_ccm="true" crmd="online" join="member" expected="member">
    <transient_attributes id="{number}"><instance_attributes id="s{number}">
    <nvpair id="d{number}" name="#dark-links" value="{dark.replace("=", "/no-carrier/")}"/>
    </instance_attributes></transient_attributes>
    <lrm id="{number}"><lrm_resources>{history}</lrm_resources></lrm></node_state>"""


def cib(dark_a: str, dark_b: str, location: str = "") -> etree._Element:
    """Return a pair in which node a runs the group. `location` is a resource and its score on node b."""
    resource, _, score = location.partition(" ")
    constraint = f'<rsc_location id="l" rsc="{resource}" node="b" score="{score}"/>' if location else ""
    return etree.fromstring(f"""<cib have-quorum="1" dc-uuid="1" epoch="1" num_updates="0" admin_epoch="0"><configuration>
    <crm_config><cluster_property_set id="o"><nvpair id="o1" name="stonith-enabled" value="false"/></cluster_property_set>
    </crm_config><nodes><node id="1" uname="a"/><node id="2" uname="b"/></nodes>
    <resources><group id="g">{"".join(f"<primitive {agent(each)}/>" for each in AGENTS)}</group></resources>
    <constraints>{constraint}</constraints></configuration>
    <status>{node_state(1, "a", dark_a, is_holder=True)}{node_state(2, "b", dark_b, is_holder=False)}</status></cib>""")


@pytest.mark.parametrize(
    ("dark_a", "dark_b", "location", "moves"),
    [
        pytest.param("eth0=lan", "", "", True, id="better node"),
        pytest.param("eth1=wan", "", "", True, id="second address of a gateway"),
        pytest.param("eth0=lan eth1=wan", "eth1=wan", "", True, id="better, but not perfect"),
        pytest.param("eth0=lan", "eth0=lan", "", False, id="dark everywhere"),
        pytest.param("eth0=lan", "eth1=wan", "", False, id="each lacks another network"),
        pytest.param("eth0=lan,wan", "eth0=lan", "", False, id="standby does not know the second address's link"),
        pytest.param("eth0=lan", "", "app -INFINITY", False, id="service cannot follow"),
        pytest.param("eth0=lan", "eth0=lan", "g 100", False, id="preferred node is no better"),
        pytest.param("eth0=lan", "eth0=lan", "g INFINITY", True, id="operator moves it all the same"),
        pytest.param("", "eth0=lan", "g INFINITY", False, id="pinned to a dark node"),
    ],
)
def test_group_moves_whole_or_not_at_all(dark_a: str, dark_b: str, location: str, moves: bool) -> None:
    actions = schedule(cib(dark_a, dark_b, location), NOW_S).graph.actions
    changes = {(each.operation, each.resource, each.node) for each in actions if each.node}
    move = {(operation, name, node) for operation, node in (("stop", "a"), ("start", "b")) for name in AGENTS}
    assert changes == (move if moves else set())


def database(agent_type: str, history_a: str, history_b: str) -> etree._Element:
    """Return a pair whose group follows a database's primary. Node a is dark. A history reads like `start=0 promote=1`."""
    root = cib("eth0=lan", "")
    named = f'id="db" class="ocf" provider="heartbeat" type="{agent_type}"'
    root.find(".//resources").append(etree.fromstring(f'<master id="dbs"><primitive {named}/></master>'))
    tie = '<rsc_colocation id="c" rsc="g" with-rsc="dbs" with-rsc-role="Promoted" score="INFINITY"/>'
    root.find(".//constraints").append(etree.fromstring(tie))
    for state, history, score in zip(root.iter("node_state"), (history_a, history_b), ("1001", "1000"), strict=True):
        etree.SubElement(state.find(".//instance_attributes"), "nvpair", id=f"m{score}", name="master-db", value=score)
        operations = "".join(
            f"""<lrm_rsc_op id="db_{task}_0" operation="{task}" interval="0" call-id="{call}" transition-key="1:1:0:x"
            rc-code="{rc}" op-status="0" op-digest="f2317cad3d54cec5d7d7aa7d0bf35cf8"/>"""
            for call, (task, rc) in enumerate((each.split("=") for each in history.split()), 1)
        )
        state.find(".//lrm_resources").append(etree.fromstring(f"<lrm_resource {named}>{operations}</lrm_resource>"))
    return root


@pytest.mark.parametrize(
    ("agent_type", "history_a", "history_b", "promoted"),
    [
        pytest.param("redis", "promote=0", "start=0", ["b"], id="replica takes over"),
        pytest.param("pgsqlms", "promote=0", "start=0", [], id="agent would refuse a replica that is cut off"),
        pytest.param("redis", "start=0", "promote=1 stop=0 start=0", ["a"], id="back after a failed promotion"),
        pytest.param("redis", "promote=0", "promote=1 stop=0 start=0", [], id="no second attempt"),
    ],
)
def test_primary_leaves_a_dark_link_only_for_a_replica_that_can_be_promoted(
    agent_type: str, history_a: str, history_b: str, promoted: list[str]
) -> None:
    root = database(agent_type, history_a, history_b)
    meet_needs(root.find("configuration"))
    assert promotions(root) == promoted


@pytest.mark.parametrize("clone", ["master", "clone"])
@pytest.mark.parametrize(("history_b", "recheck_s"), [("stop=0", NOW_S + 2), ("start=0", None)])
def test_dark_node_is_judged_again_while_an_instance_starts_elsewhere(clone: str, history_b: str, recheck_s: int | None) -> None:
    root = database("in-house", "start=0", history_b)
    root.find(".//master").tag = clone
    if clone == "clone":
        del root.find(".//rsc_colocation").attrib["with-rsc-role"]
    assert schedule(root, NOW_S).recheck_s == recheck_s
    assert schedule(root, NOW_S + 1).recheck_s == recheck_s, "a plan is reused until its recheck, so it must not differ"


def promotions(root: etree._Element) -> list[str]:
    return [each.node for each in schedule(root, NOW_S).graph.actions if each.node and each.operation == "promote"]


@pytest.mark.parametrize("agent_type", ["pgsqlms", "in-house"])
@pytest.mark.parametrize(("value", "promoted"), [("true", ["b"]), ("false", [])])
def test_attribute_keeps_a_primary_and_not_the_name_of_its_agent(agent_type: str, value: str, promoted: list[str]) -> None:
    root = database(agent_type, "promote=0", "start=0")
    attributes = etree.SubElement(root.find(".//master"), "meta_attributes", id="m")
    etree.SubElement(attributes, "nvpair", id="m-1", name="demote-on-dark-link", value=value)
    assert promotions(root) == promoted


def test_database_between_two_primaries_names_the_node_of_the_coming_promotion() -> None:
    (clause,) = Advisor(SchedulerInput(database("redis", "start=0", "start=0"), NOW_S)).why_unavailable("dbs")
    assert clause.text() == "it is about to be promoted on b"


def test_dark_link_is_an_outage_on_the_holder_and_a_fault_on_the_standby() -> None:
    findings = dark_links(Facts(status_reply_for_cib(cib("eth0=lan", "eth0=lan,deleted"))))
    assert [(each.state, each.cause, each.impact) for each in findings] == [
        ("no client reaches lan on a", "eth0 has no carrier", Impact.OUTAGE),
        ("b could not serve lan", "eth0 has no carrier", Impact.FAULT),
    ]
