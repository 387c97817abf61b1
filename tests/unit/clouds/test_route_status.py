"""Tests of how a provider's route is read from the CIB, and of what the commands then say."""

from types import SimpleNamespace

import pytest
from lxml import etree

from standfast.base.report import Refused
from standfast.base.routed_by import parse_routed_by
from standfast.clouds.provider_routes import ProviderRoutes
from standfast.clouds.route_agents import addresses_moved_by_agents
from standfast.clouds.routed_addresses import RouteReport, route_statuses, routed_addresses
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.routes import route_faults, route_outages
from standfast.tools.exporter import route_metrics

IP = """<primitive id="{}" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes>
<nvpair name="ip" value="{}"/>{}</instance_attributes></primitive>"""
STARTED = '<lrm><lrm_resources><lrm_resource id="vip"><lrm_rsc_op call-id="1" operation="start" rc-code="0"/></lrm_resource></lrm_resources></lrm>'  # noqa: E501


def status(holder: RouteReport, standby: RouteReport | None, routed_by: str = "hetzner") -> dict:
    """Return the status reply of a pair in which node a holds the address. Without a report, node b is offline."""
    primitive = IP.format("vip", "192.0.2.100", f'<nvpair name="routed_by" value="{routed_by}"/>')
    root = etree.fromstring(f"<cib><configuration><resources>{primitive}</resources></configuration><status/></cib>")
    for name, report in (("a", holder), ("b", standby)):
        if report is not None:
            state = etree.fromstring(f'<node_state uname="{name}" crmd="online">{STARTED if name == "a" else ""}</node_state>')
            pairs = etree.SubElement(etree.SubElement(state, "transient_attributes"), "instance_attributes")
            etree.SubElement(pairs, "nvpair", name="#route-vip", value=report.encode())
            root.find("status").append(state)
    return {"routes": [each.as_json(is_managed=True) for each in route_statuses(root)], "is_b_online": standby is not None}


def findings(reply: dict) -> list:
    facts = Facts(reply)
    node = type("Node", (), {"name": "b", "kind": "member", "online": reply["is_b_online"]})
    facts.situation = type("Situation", (), {"nodes": [node], "operations": ()})
    return [*route_outages(facts), *route_faults(facts)]


@pytest.mark.parametrize(
    ("holder", "standby", "text", "codes"),
    [
        (RouteReport("1", "1"), RouteReport("2", "2"), "Hetzner routes 192.0.2.100 to a", []),
        (RouteReport("1", "2"), RouteReport("2", "1"), "Hetzner routes 192.0.2.100 to b", ["route.elsewhere"]),
        (RouteReport("1", ""), RouteReport(), "Hetzner routes 192.0.2.100 to no server", ["route.elsewhere"]),
        (RouteReport("1", "1", "503"), RouteReport(), "Hetzner last routed 192.0.2.100 to a", ["route.calls-fail"]),
        (RouteReport("1", "1"), RouteReport("2", None, "401"), "Hetzner routes 192.0.2.100 to a", ["route.calls-fail"]),
        (RouteReport(), RouteReport("2", "1"), "Hetzner has not said where it routes 192.0.2.100", ["route.unknown"]),
    ],
)
def test_holders_report_decides_and_only_a_wrong_route_is_an_outage(holder, standby, text: str, codes: list[str]) -> None:
    reply = status(holder, standby)
    assert reply["routes"][0]["text"] == text
    assert [(each.code, each.is_outage) for each in findings(reply)] == [(code, code == "route.elsewhere") for code in codes]


def test_holder_that_leaves_the_route_to_a_lost_peer_says_how_to_take_it() -> None:
    (finding,) = findings(status(RouteReport("1", "2"), None))
    assert finding.cause == "Hetzner routes 192.0.2.100 to server 2"
    assert "crm resource restart vip" in finding.advice.sentence()


def test_open_probe_port_on_the_standby_is_a_fault() -> None:
    reply = status(RouteReport("a", "a"), RouteReport("b", "b"), "probe-port:62500")
    assert [(each.code, each.node) for each in findings(reply)] == [("route.stray-port", "b")]


def test_exporter_names_the_target_and_the_nodes_whose_calls_fail() -> None:
    info, failing = route_metrics(status(RouteReport("1", "2", "locked"), RouteReport("2", "2")))
    assert [each.labels for each in info.samples] == [{"resource": "vip", "state": "elsewhere", "target": "b"}]
    assert [each.labels for each in failing.samples] == [{"resource": "vip", "node": "a"}]


@pytest.mark.parametrize("text", ["", "[", "[]", '{"server": 1, "routed_to": "1", "fault": ""}'])
def test_unreadable_report_says_nothing_about_the_route(text: str) -> None:
    assert RouteReport.decode(text) == RouteReport()


@pytest.mark.parametrize(
    "text", ["", "azure", "hetzner:1", "aws-route", "aws-route:x", "probe-port", "probe-port:65536", "probe-port:x", "script:x"]
)
def test_invalid_driver_is_refused_with_an_example(text: str) -> None:
    with pytest.raises(Refused) as refusal:
        parse_routed_by(text)
    assert refusal.value.reports[0].remedy


def test_address_counts_as_moved_by_an_agent_only_if_something_ties_the_two() -> None:
    agent = '<primitive id="{}" class="ocf" provider="heartbeat" type="{}">{}</primitive>'
    own_ip = '<instance_attributes><nvpair name="secondary_private_ip" value="10.0.0.3"/></instance_attributes>'
    ips = [IP.format(name, f"10.0.0.{n}", "") for n, name in enumerate(("grouped", "colocated", "named", "apart", "alone"), 1)]
    root = etree.fromstring(
        f"<cib><configuration><resources><group id='g'>{ips[0]}{agent.format('lb', 'azure-lb', '')}</group>{''.join(ips[1:])}"
        f"{agent.format('aws', 'awsvip', own_ip)}</resources><constraints>"
        "<rsc_colocation rsc='colocated' with-rsc='g' score='INFINITY'/><rsc_colocation rsc='apart' with-rsc='g' score='-1'/>"
        "</constraints></configuration></cib>"
    )
    assert addresses_moved_by_agents(root) == ("grouped", "colocated", "named")


def test_closed_firewall_is_not_called_an_open_probe_port() -> None:
    reply = status(RouteReport("a", "a", "firewalld blocks it"), RouteReport("b", ""), "probe-port:62500")
    assert reply["routes"][0]["text"] == "the load balancer cannot reach the probe port 62500 of 192.0.2.100"
    assert [(each.node, each.advice.first) for each in findings(reply)] == [("a", "firewalld blocks it")]


@pytest.mark.parametrize(
    ("routed_by", "ips", "other_holder", "advice"),
    [
        ("aws-eip", ("192.0.2.1", "192.0.2.2"), "a", "room for one Elastic IP, and other is there"),
        ("hetzner", ("2001:db8::1", "2001:db8::2"), "b", "put them into one group"),
        ("hetzner", ("2001:db8::1", "2001:db8:1::2"), "b", "wait a moment"),
        ("script:/x", ("192.0.2.1", "192.0.2.2"), "b", "if the provider moves vip and other as one, put them into one group"),
    ],
)
def test_doctor_names_the_address_that_displaces_another(routed_by: str, ips: tuple, other_holder: str, advice: str) -> None:
    reply = status(RouteReport("1", ""), RouteReport(), routed_by)
    route = reply["routes"][0] | {"ip": ips[0]}
    reply["routes"] = [route, route | {"resource": "other", "ip": ips[1], "holder": other_holder, "state": "at-holder"}]
    (finding,) = findings(reply)
    assert advice in finding.advice.sentence()


@pytest.mark.parametrize(("routed_by", "codes"), [("aws", ["route.left-assigned"]), ("hetzner", [])])
def test_stopped_address_that_is_still_assigned_is_a_fault_only_on_ec2(routed_by: str, codes: list[str]) -> None:
    reply = status(RouteReport("1", "1"), RouteReport(), routed_by)
    reply["routes"][0] |= {"holder": "", "state": "stopped"}
    assert [each.code for each in findings(reply)] == codes


@pytest.mark.parametrize(("other_ip", "is_contested"), [("2001:db8::2", True), ("2001:db8:1::2", False)])
def test_address_is_contested_while_a_peer_holds_another_of_the_same_floating_network(other_ip: str, is_contested: bool) -> None:
    driver = '<nvpair name="routed_by" value="hetzner"/>'
    resources = IP.format("vip", other_ip, driver) + IP.format("mine", "2001:db8::1", driver)
    peer = f'<node_state uname="b" crmd="online">{STARTED}</node_state>'
    root = etree.fromstring(
        f"<cib><configuration><resources>{resources}</resources></configuration><status>{peer}</status></cib>"
    )
    cluster = SimpleNamespace(cib=SimpleNamespace(root=root), is_cib_synced=True, is_unmanaged_here=lambda _: False)
    routes = ProviderRoutes("a", frozenset())
    routes._addresses = routed_addresses(root)
    assert list(routes._facts(cluster))[1].is_contested is is_contested


@pytest.mark.parametrize(("routed_by", "rivals"), [("script:/x", {"droplet-2"}), ("hetzner", set())])
def test_peer_with_another_address_is_a_rival_only_if_a_script_routes_both(routed_by: str, rivals: set[str]) -> None:
    driver = f'<nvpair name="routed_by" value="{routed_by}"/>'
    resources = IP.format("vip", "192.0.2.2", driver) + IP.format("mine", "192.0.2.1", driver)
    report = f"<nvpair name='#route-mine' value='{RouteReport('droplet-2').encode()}'/>"
    attributes = f"<transient_attributes><instance_attributes>{report}</instance_attributes></transient_attributes>"
    peer = f'<node_state uname="b" crmd="online">{STARTED}{attributes}</node_state>'
    root = etree.fromstring(
        f"<cib><configuration><resources>{resources}</resources></configuration><status>{peer}</status></cib>"
    )
    cluster = SimpleNamespace(cib=SimpleNamespace(root=root), is_cib_synced=True, is_unmanaged_here=lambda _: False)
    routes = ProviderRoutes("a", frozenset())
    routes._addresses = routed_addresses(root)
    assert list(routes._facts(cluster))[1].rival_servers == rivals
