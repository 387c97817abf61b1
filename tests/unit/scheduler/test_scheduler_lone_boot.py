"""Tests which resources the scheduler starts on a host of a pair that has booted alone."""

from __future__ import annotations

from typing import Any

import pytest
from lxml import etree

from standfast.cib.known_agents import meet_needs
from standfast.diagnosis.explain.explain_resource import SchedulerInput
from standfast.diagnosis.explain.remedies import Advisor
from standfast.scheduler.plan import schedule

IP = '<primitive id="ip" class="ocf" provider="heartbeat" type="IPaddr2">{}</primitive>'
SERVICE = '<primitive id="app" class="ocf" provider="heartbeat" type="Dummy"/>'


def meta(name: str, value: str) -> str:
    return f'<meta_attributes id="m"><nvpair id="m-1" name="{name}" value="{value}"/></meta_attributes>'


def lone_cib(
    resources: str,
    *,
    policy: str = "serve",
    fencing: bool = False,
    attribute: str = "#booted-alone",
    constraints: str = "",
    started: dict[str, int] | None = None,
    check_result: str = "",
    is_completed: bool = True,
) -> etree._Element:
    """Return the CIB of the host a, which is alone and has no quorum. `started` has the exit code of each start so far."""
    history = "".join(start_record(name, code) for name, code in (started or {}).items())
    result = check_result and f'<nvpair id="s-2" name="check" value="{check_result}"/>'
    cib = f"""<cib have-quorum="0" dc-uuid="1"><configuration><crm_config><cluster_property_set id="o">
    <nvpair id="o-1" name="lone-boot" value="{policy}"/><nvpair id="o-2" name="stonith-enabled" value="{fencing}"/>
    </cluster_property_set></crm_config><nodes><node id="1" uname="a"/><node id="2" uname="b"/></nodes>
    <resources>{resources}<primitive id="switch" class="stonith" type="fence_dummy"/></resources>
    <constraints>{constraints}</constraints></configuration>
    <status><node_state id="1" uname="a" in_ccm="true" crmd="online" join="member" expected="member"><transient_attributes id="1">
    <instance_attributes id="s"><nvpair id="s-1" name="{attribute}" value="1"/>{result}</instance_attributes>
    </transient_attributes><lrm id="1"><lrm_resources>{history}</lrm_resources></lrm></node_state></status></cib>"""
    root = etree.fromstring(cib)
    if is_completed:
        meet_needs(root.find("configuration"))
    return root


def start_record(name: str, code: int) -> str:
    provider, kind = {"ip": ("heartbeat", "IPaddr2"), "app": ("heartbeat", "Dummy"), "check": ("standfast", "check")}[name]
    key = f"1:1:0:{'0' * 36}"
    return f"""<lrm_resource id="{name}" class="ocf" provider="{provider}" type="{kind}">
    <lrm_rsc_op id="{name}_last_0" operation="start" operation_key="{name}_start_0" call-id="1" rc-code="{code}" op-status="0"
    interval="0" transition-key="{key}" transition-magic="0:{code};{key}" op-digest="f2317cad3d54cec5d7d7aa7d0bf35cf8"/>
    </lrm_resource>"""


def actions(resources: str, **settings: Any) -> list[str]:
    """Return the resources that start on the lone host, and "stonith" if it fences."""
    planned = schedule(lone_cib(resources, **settings), 1_800_000_000).graph.actions
    found = (each for each in planned if each.operation in ("start", "promote", "stonith") and each.node)
    return sorted(each.resource.partition(":")[0] or each.operation for each in found)


@pytest.mark.parametrize("fencing", [False, True])
@pytest.mark.parametrize(
    ("resources", "started"),
    [
        (f'<group id="g">{SERVICE}{IP.format("")}</group>', []),
        (IP.format(meta("requires", "quorum")), []),
        (IP.format(meta("native", "false")), []),
        (f'<clone id="c">{SERVICE}</clone>', ["app"]),
        (f'<clone id="c"><group id="g">{SERVICE}</group></clone>', ["app"]),
        (f'<clone id="c">{meta("promotable", "true")}{SERVICE}</clone>', []),
        (f'<clone id="c">{meta("clone-max", "1")}{SERVICE}</clone>', []),
        (f'<clone id="c">{meta("globally-unique", "true")}{SERVICE}</clone>', []),
    ],
)
def test_lone_host_starts_only_what_has_no_data_and_fences_nobody(resources: str, started: list[str], fencing: bool) -> None:
    assert actions(resources, fencing=fencing) == started


def test_address_without_a_service_starts_unless_the_peer_would_have_to_be_fenced() -> None:
    """A host that was fenced boots back into the split, in which its peer holds the address."""
    assert actions(IP.format("") + SERVICE) == ["ip"]
    assert actions(IP.format("") + SERVICE, fencing=True) == []
    assert actions(IP.format(meta("requires", "nothing")), fencing=True) == ["ip"]
    advice = Advisor(SchedulerInput(lone_cib(IP.format(""), fencing=True), 1_800_000_000, str)).advise_on_outage("ip")
    assert "b may be serving ip, as it is not fenced" in str(advice)


def test_nothing_starts_without_the_property_or_after_another_loss_of_quorum() -> None:
    assert actions(IP.format(""), policy="wait") == []
    assert actions(IP.format(""), attribute="other") == []


def primitive(name: str, agent: str) -> str:
    standard, _, kind = agent.partition(":")
    provider = 'provider="heartbeat"' if standard == "ocf" else ""
    return f'<primitive id="{name}" class="{standard}" {provider} type="{kind}"/>'


@pytest.mark.parametrize("fencing", [False, True])
@pytest.mark.parametrize("agent", ["ocf:Filesystem", "ocf:rabbitmq-cluster", "systemd:rabbitmq-server", "systemd:srv.mount"])
def test_clone_that_may_have_data_waits_unless_it_requires_nothing(agent: str, fencing: bool) -> None:
    service = primitive("app", agent)
    assert actions(f'<clone id="c">{service}</clone>', fencing=fencing) == []
    assert actions(f'<clone id="c">{meta("requires", "nothing")}{service}</clone>', fencing=fencing) == ["app"]


@pytest.mark.parametrize("agent", ["ocf:Filesystem", "ocf:in-house"])
@pytest.mark.parametrize(("value", "started"), [("", ["app"]), ("serve", ["app"]), ("wait", []), ("wiat", [])])
def test_attribute_decides_and_not_the_name_of_the_agent(agent: str, value: str, started: list[str]) -> None:
    stated = value and meta("lone-boot", value)
    assert actions(f'<clone id="c">{stated}{primitive("app", agent)}</clone>', is_completed=bool(value)) == started


@pytest.mark.parametrize("agent", ["ocf:nginx", "systemd:haproxy.service", "systemd:apache2@shop", "systemd:in-house"])
def test_cloned_server_without_data_starts_unless_it_follows_a_file_system(agent: str) -> None:
    server, files = primitive("app", agent), primitive("files", "ocf:Filesystem")
    assert actions(f'<clone id="c">{server}</clone>') == ["app"]
    assert actions(f'<clone id="c"><group id="g">{files}{server}</group></clone>') == []


def colocation(dependent: str, primary: str, score: str = "INFINITY") -> str:
    return f'<rsc_colocation id="with" rsc="{dependent}" with-rsc="{primary}" score="{score}"/>'


@pytest.mark.parametrize(
    ("resources", "constraints"),
    [
        (f'<group id="g">{IP.format("")}{SERVICE}</group>', ""),
        (IP.format("") + SERVICE, colocation("app", "ip")),
        (IP.format("") + SERVICE, colocation("ip", "app", "100")),
        (IP.format("") + f'<clone id="c">{primitive("app", "ocf:rabbitmq-cluster")}</clone>', colocation("ip", "c", "100")),
    ],
)
@pytest.mark.parametrize("fencing", [False, True])
def test_address_waits_as_long_as_its_service(resources: str, constraints: str, fencing: bool) -> None:
    assert actions(resources, constraints=constraints, fencing=fencing) == []


def test_address_starts_if_no_service_of_its_own_waits() -> None:
    assert actions(IP.format("") + SERVICE, constraints=colocation("app", "ip", "-100")) == ["ip"]


@pytest.mark.parametrize("score", ["INFINITY", "100000"])
@pytest.mark.parametrize("address", ["ip", "g"])
def test_address_starts_only_after_the_clone_that_it_follows(address: str, score: str) -> None:
    resources = f'<group id="g">{IP.format("")}</group><clone id="c">{SERVICE}</clone>'
    constraints = colocation(address, "c", score)
    assert actions(resources, constraints=constraints) == ["app"]
    assert actions(resources, constraints=constraints, started={"app": 0}) == ["ip"]
    assert "ip" not in actions(resources, constraints=constraints, started={"app": 1})


CHECK = '<clone id="checks">{}<primitive id="check" class="ocf" provider="standfast" type="check"/></clone>'
FOLLOWS_CHECK = """<rsc_location id="l" rsc="ip"><rule id="r" score="100000">
<expression id="e" attribute="check" operation="ne" value="0"/></rule></rsc_location>"""


@pytest.mark.parametrize(("result", "started"), [("", []), ("0", []), ("1", ["ip"])])
def test_address_starts_only_when_the_check_that_it_follows_has_passed(result: str, started: list[str]) -> None:
    resources = IP.format("") + CHECK.format("")
    assert actions(resources, constraints=FOLLOWS_CHECK, started={"check": 0}, check_result=result) == started


def test_address_does_not_wait_for_what_the_operator_has_stopped() -> None:
    stopped = meta("target-role", "Stopped")
    assert actions(IP.format("") + CHECK.format(stopped), constraints=FOLLOWS_CHECK) == ["ip"]
    assert actions(IP.format("") + f'<clone id="c">{stopped}{SERVICE}</clone>', constraints=colocation("ip", "c", "9")) == ["ip"]


def test_address_that_is_up_stays_when_its_check_fails() -> None:
    root = lone_cib(IP.format("") + CHECK.format(""), constraints=FOLLOWS_CHECK, started={"check": 0, "ip": 0}, check_result="0")
    assert not [each for each in schedule(root, 1_800_000_000).graph.actions if each.operation == "stop"]


def test_status_gives_the_reason_of_the_service_for_an_address_that_waits_with_it() -> None:
    advisor = Advisor(SchedulerInput(lone_cib(f'<group id="g">{IP.format("")}{SERVICE}</group>'), 1_800_000_000, str))
    assert "its data may be older than that of b" in str(advisor.advise_on_outage("ip"))


def test_status_says_that_an_address_waits_for_its_service() -> None:
    root = lone_cib(IP.format("") + CHECK.format(""), constraints=FOLLOWS_CHECK, started={"check": 0}, check_result="0")
    advisor = Advisor(SchedulerInput(root, 1_800_000_000, str))
    assert "b may be serving ip" in str(advisor.advise_on_outage("ip"))


@pytest.mark.parametrize("fencing", [False, True])
def test_status_names_the_commands_that_end_the_wait(fencing: bool) -> None:
    root = lone_cib(f'{SERVICE}<clone id="c">{primitive("files", "ocf:Filesystem")}</clone>', fencing=fencing)
    advisor = Advisor(SchedulerInput(root, 1_800_000_000, str))
    assert advisor.advise_on_outage("app")[2].first.endswith("corosync-quorumtool -W here")
    assert advisor.advise_on_outage("c")[2].first.endswith("crm resource meta c set requires nothing")
