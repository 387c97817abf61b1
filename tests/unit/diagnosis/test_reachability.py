"""Tests when the status says that clients cannot reach a service whose monitors and checks pass."""

from __future__ import annotations

from unittest.mock import Mock

import pytest
from lxml.etree import _Element as Element
from msgspec.structs import replace

from standfast.base.node_attributes import READINESS_ATTRIBUTE
from standfast.client.cib_file import status_reply_for_cib
from standfast.diagnosis.findings import outages
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.unanswered_addresses import unanswered_address_findings
from standfast.diagnosis.firewall_rules import may_redirect
from standfast.diagnosis.reachability import unreachable_services
from standfast.diagnosis.readiness_plan import ResourceUnderTest
from standfast.diagnosis.readiness_report import (
    Delivery,
    Listener,
    ReadinessReport,
    ResourceResult,
    SocketFault,
    SocketFaultKind,
    encode_report,
)
from standfast.diagnosis.served_services import configured_services
from standfast.runtime.readiness import delivery_test
from standfast.runtime.readiness.host_network import HostNetworkSnapshot
from standfast.runtime.readiness.resource_tests import ResourceReadinessTests, remembered_client_ports
from tests.sim.readiness_rig import UNFENCED, cluster, with_attribute

LOOPBACK = (Listener(5432, "tcp", "127.0.0.1"),)
EVERYWHERE = (Listener(80, "tcp", "::"),)
USED: dict[str, object] = {"client_ports": (80,)}

BARE = "primitive vip IPaddr2 params ip=10.0.0.9\nlocation home vip 10: alpha\n"
CHECKED = """primitive vip IPaddr2 params ip=10.0.0.9
primitive ok ocf:standfast:check params check=/etc/ok.sh {}
clone oks ok
location follows vip rule -inf: ok ne 1
location home vip 10: alpha
"""
CLONED = """primitive vip IPaddr2 params ip=10.0.0.9
primitive web systemd:web
clone webs web
colocation with-web inf: vip webs
location home vip 10: alpha
"""


def report(*listeners: Listener, **results: dict[str, object]) -> ReadinessReport:
    running = {name: ResourceResult("", **{"was_running": True, **fields}) for name, fields in {"vip": {}, **results}.items()}
    return ReadinessReport(running, listeners=listeners)


def cib(text: str, **reports: ReadinessReport) -> Element:
    question = cluster(UNFENCED + text, alpha={"ok": "1"}, beta={"ok": "1"})
    for node, each in reports.items():
        question = with_attribute(question, node, READINESS_ATTRIBUTE, encode_report(each))
    return question.root


def lapses(text: str, **reports: ReadinessReport) -> list[str]:
    root = cib(text, **reports)
    return [each["text"] for each in unreachable_services(root, configured_services(root).values())]


def causes(members: str, meta: str = "", **results: dict[str, object]) -> list[str]:
    text = f"""primitive vip IPaddr2 params ip=10.0.0.9
primitive db systemd:db {meta}
primitive web systemd:web
primitive disk Filesystem params device=/dev/sdb directory=/srv fstype=xfs
group site {members}
location home site 10: alpha
"""
    return lapses(text, alpha=report(**results))


def test_service_that_listens_only_on_another_address_is_unreachable() -> None:
    assert causes("disk vip db", db={"listeners": LOOPBACK}) == ["db listens only on 127.0.0.1 port 5432"]
    assert not causes("disk vip db", "meta readiness-ignore=sockets", db={"listeners": LOOPBACK})


@pytest.mark.parametrize("address", ["0.0.0.0", "::", "10.0.0.9", "::ffff:10.0.0.9"])
def test_one_socket_at_the_address_is_enough(address: str) -> None:
    assert not causes("vip db", db={"listeners": (*LOOPBACK, Listener(80, "tcp", address))})


@pytest.mark.parametrize("listeners", [EVERYWHERE, ()])
def test_service_behind_another_one_may_listen_on_loopback(listeners: tuple[Listener, ...]) -> None:
    assert not causes("vip db web", db={"listeners": LOOPBACK}, web={"listeners": listeners})


def test_service_whose_only_port_is_closed_is_unreachable() -> None:
    assert causes("vip web", web={"listeners": EVERYWHERE}, vip={"closed_ports": (80,)}) == ["the firewall closes port 80"]
    assert not causes("vip web", web={"listeners": (*EVERYWHERE, Listener(443, "tcp", "::"))}, vip={"closed_ports": (80,)})


@pytest.mark.parametrize(("word", "port", "is_lapse"), [("nginx", 8080, True), ("80", 80, True), ("8008", 8008, False)])
def test_closed_port_of_a_checked_program_counts_unless_it_may_be_only_for_the_check(
    word: str, port: int, is_lapse: bool
) -> None:
    socket = Listener(port, "tcp", "::")
    holder = report(socket, ok={"checked_listeners": {word: (socket,)}}, vip={"closed_ports": (port,)})
    assert lapses(CHECKED.format(""), alpha=holder) == [f"the firewall closes port {port}"] * is_lapse


def test_no_port_counts_as_closed_if_connections_are_redirected() -> None:
    drop, dnat = ({"rule": {"table": "t", "expr": [{kind: None}]}} for kind in ("drop", "dnat"))
    assert (may_redirect([drop]), may_redirect([drop, dnat])) == (False, True)


def test_service_that_has_lost_its_sockets_is_unreachable() -> None:
    assert causes("vip web", web={"former_listeners": EVERYWHERE}) == ["web counts as running, but nothing listens on port 80"]
    assert not causes("vip web", web={"former_listeners": EVERYWHERE, "was_running": False})
    assert not causes("vip web", web={"former_listeners": LOOPBACK})
    assert not causes("vip web", web={})


def test_clone_instance_without_the_sockets_of_its_peers_is_unreachable() -> None:
    serving = report(*EVERYWHERE, web={"listeners": EVERYWHERE})
    assert lapses(CLONED, alpha=report(web={}), beta=serving) == ["web counts as running, but nothing listens on port 80"]
    assert not lapses(CLONED, alpha=report(*EVERYWHERE, web={}), beta=serving), "its processes were only not recognised"
    assert not lapses(CLONED, alpha=serving, beta=report(web={}))


def test_passing_check_is_not_believed_if_its_program_listens_only_on_the_standby() -> None:
    ssh, nginx = Listener(22, "tcp", "::"), {"checked_listeners": {"nginx": EVERYWHERE}}
    serving, dead, text = report(ssh, *EVERYWHERE, ok=nginx), report(ssh, ok={}), CHECKED.format("")
    misled = ["the check ok passes, but nginx does not listen for clients on port 80"]
    assert lapses(text, alpha=dead, beta=serving) == misled
    assert lapses(text, alpha=report(ssh, ok=nginx), beta=dead) == misled, "it had that socket before"
    assert not lapses(text, alpha=serving, beta=dead)
    other = lapses(text, alpha=report(ssh, ok={}, vip=USED), beta=report(ssh, *EVERYWHERE, ok={}))
    assert "does not follow" in other[0], "the check is about another program, and is not blamed"
    assert not lapses(text, alpha=report(ssh, ok={"was_running": False}), beta=serving), "the report is from before a repair"
    assert not lapses(text, alpha=report(ssh, ok={}, vip={"was_running": False}), beta=serving), "or from before the takeover"
    assert not lapses(text, alpha=replace(dead, systemd_listeners=EVERYWHERE), beta=serving), "systemd holds its socket"
    assert not lapses(CHECKED.format("meta readiness-ignore=sockets"), alpha=dead, beta=serving)


def test_address_that_the_network_does_not_deliver_is_unreachable_only_on_the_tested_holder() -> None:
    found = lapses(BARE, alpha=report(), beta=report(vip={"undelivered_to": "alpha"}))
    assert found == ["the network passes its own address, but not the failover IP"]
    assert not lapses(BARE, alpha=report(vip={"undelivered_to": "beta"}), beta=report())


OWN, BOTH = {"10.0.0.1"}, {"10.0.0.1", "10.0.0.9"}


@pytest.mark.parametrize(
    ("address", "nic", "answers", "delivery"),
    [
        ("10.0.0.9", "", [OWN] * 5, Delivery.NO_NEIGHBOUR),
        ("10.0.0.9", "", [OWN, BOTH, BOTH], None),
        ("10.0.0.9", "", [OWN, set(), set()], None),
        ("10.0.0.9", "", [BOTH, *[OWN] * 5], Delivery.NO_ECHO),
        ("10.0.0.9", "lo", [], None),
        ("10.9.9.9", "", [], None),
        ("10.9.9.9", "eth1", [], None),
        ("10.9.9.9", "eth0", [OWN] * 5, Delivery.NO_ECHO),
        ("no address", "eth0", [], None),
    ],
)
def test_delivery_fails_only_if_the_holder_always_answers_for_itself_and_never_for_the_address(
    monkeypatch: pytest.MonkeyPatch, address: str, nic: str, answers: list[set[str]], delivery: Delivery | None
) -> None:
    network = HostNetworkSnapshot("beta")
    network._routes_by_version = {4: [{"dst": "10.0.0.0/24", "dev": "eth0"}], 6: []}
    left = iter(answers)
    monkeypatch.setattr(delivery_test, "ask_neighbours", lambda *_: next(left))
    monkeypatch.setattr(delivery_test, "ping", lambda *_: next(left))
    source = "10.0.0.2" if network.connected_route(address) else ""
    assert delivery_test.DeliveryTest(network).run(address, nic, source, ["fd00::1", "192.0.2.1", "10.0.0.1"]) is delivery


def test_address_without_answers_to_pings_is_a_warning_until_anything_shows_that_clients_reach_it() -> None:
    def causes_of(held: dict[str, object], text: str = BARE) -> list[str]:
        standby = report(vip={"undelivered_to": "alpha", "delivery": Delivery.NO_ECHO, "was_running": False})
        assert not lapses(text, alpha=report(vip=held), beta=standby)
        return [each.cause for each in unanswered_address_findings(cib(text, alpha=report(vip=held), beta=standby))]

    assert causes_of({}) == ["alpha answers another node's pings at its own address, but not at 10.0.0.9"]
    assert causes_of({"is_off_link": True})[0].startswith("10.0.0.9 is outside the networks of alpha")
    assert not causes_of({"has_clients": True})
    assert not causes_of({"forwards": True})
    assert not causes_of({}, BARE.replace("\n", " meta readiness-ignore=sockets\n", 1))
    assert not causes_of({}, f"{BARE}primitive probe azure-lb\ncolocation together inf: probe vip\n")


@pytest.mark.parametrize(
    ("kind", "text"),
    [
        (SocketFaultKind.STOPPED, "{} takes no clients on port 80: a signal has stopped it"),
        (SocketFaultKind.STALLED, "{} takes no clients on port 80: it hangs, or is overloaded"),
        (SocketFaultKind.NO_BACKEND, "all servers behind haproxy are down, such as app/one"),
    ],
)
def test_server_that_listens_but_gives_no_service_is_unreachable(kind: SocketFaultKind, text: str) -> None:
    def holder(listener: Listener, **results: dict[str, object]) -> ReadinessReport:
        return replace(report(*EVERYWHERE, listener, **results), socket_faults=(SocketFault(listener, kind, "app/one"),))

    web, tool = EVERYWHERE[0], Listener(9000, "tcp", "::")
    assert lapses(CLONED, alpha=holder(web, web={"listeners": EVERYWHERE})) == [text.format("web")]
    assert lapses(CHECKED.format(""), alpha=holder(web, ok={"checked_listeners": {"nginx": EVERYWHERE}})) == [
        text.format("nginx")
    ]
    assert lapses(BARE, alpha=holder(web, vip=USED)) == [text.format("the server")]
    assert not lapses(CLONED, alpha=holder(tool, web={"listeners": EVERYWHERE})), "it is another program"
    assert not lapses(CLONED, alpha=holder(*LOOPBACK, web={"listeners": (web, *LOOPBACK)})), "that socket is not for clients"
    assert not lapses(CLONED, alpha=report(web, web={"listeners": EVERYWHERE}), beta=holder(web, web={"listeners": EVERYWHERE}))


def test_address_without_parts_is_unreachable_only_if_it_has_no_server_at_all_and_should_have_one() -> None:
    ssh, tool, own = Listener(22, "tcp", "::"), Listener(9000, "tcp", "::"), Listener(80, "tcp", "10.0.0.1")
    serving, idle = report(ssh, *EVERYWHERE, vip=USED), report(ssh, *LOOPBACK, vip=USED)
    unfollowed = "nothing listens on port 80, and vip does not follow the server that listens on beta"
    assert lapses(BARE, alpha=idle, beta=serving) == [unfollowed]
    assert lapses(BARE, alpha=report(own, vip=USED)) == ["the server listens only on 10.0.0.1 port 80"]
    assert lapses(BARE, alpha=report(ssh, *EVERYWHERE, vip={**USED, "closed_ports": (80,)})) == ["the firewall closes port 80"]
    assert "port 80 any more" in lapses(BARE, alpha=report(ssh, vip=USED))[0]
    assert not lapses(BARE, alpha=serving, beta=idle)
    assert not lapses(BARE, alpha=report(ssh, *LOOPBACK), beta=report(tool)), "it has never had a server"
    assert not lapses(BARE, alpha=report(tool, vip=USED), beta=serving), "it may be for that program"
    assert not lapses(BARE, alpha=replace(idle, may_pass_on=True), beta=serving), "it may be a router's"
    assert not lapses(BARE.replace("\n", " meta readiness-ignore=sockets\n", 1), alpha=idle, beta=serving)
    other = "primitive two IPaddr2 params ip=10.0.0.8\nprimitive web systemd:web\ngroup g two web\nlocation away g 10: beta\n"
    web = report(*EVERYWHERE, web={"listeners": EVERYWHERE})
    assert not lapses(BARE + other, alpha=report(ssh, *LOOPBACK), beta=web), "it has its own"
    assert "port 80 any more" in lapses(BARE + other, alpha=idle, beta=web)[0], "web belongs to the other address"


def test_address_whose_parts_have_no_sockets_misses_a_server_that_is_no_resource() -> None:
    assert "port 80 any more" in causes("vip db", db={}, vip=USED)[0]
    assert not causes("vip db", db={"was_running": False}, vip=USED)


def test_failing_check_is_explained_by_the_fault_of_the_server_that_it_asks() -> None:
    holder = report(*EVERYWHERE, ok={"was_running": False, "checked_listeners": {"80": EVERYWHERE}})
    dead = replace(holder, socket_faults=(SocketFault(EVERYWHERE[0], SocketFaultKind.NO_BACKEND, "app/one"),))
    lapse = {"resource": "vip", "node": "alpha", "kind": "check-fails", "subject": "ok", "text": "the check ok fails"}
    for each, is_named in ((dead, True), (holder, False)):
        root = cib(CHECKED.format(""), alpha=each)
        (outage,) = outages.lapses(Facts({**status_reply_for_cib(root), "unserved": [lapse]}, None, lambda root=root: root))
        assert outage.cause.startswith("on alpha, all servers behind haproxy are down") is is_named


SSH, SMTP, MARIADB, TOOL = (Listener(port, "tcp", "0.0.0.0") for port in (22, 25, 3306, 8080))
GROUPED = "primitive vip IPaddr2 params ip=10.0.0.9\nprimitive app systemd:app\ngroup g vip app\nlocation home g 10: alpha\n"
DB_AWAY = "primitive db systemd:db\nlocation away db 10: beta\n"
SECOND = "primitive two IPaddr2 params ip=10.0.0.8\nlocation second two 10: alpha\n"
AT_ADDRESS, AT_SECOND = Listener(443, "tcp", "10.0.0.9"), Listener(443, "tcp", "10.0.0.8")


def with_stopped(holder: ReadinessReport, listener: Listener) -> ReadinessReport:
    return replace(holder, socket_faults=(SocketFault(listener, SocketFaultKind.STOPPED),))


@pytest.mark.parametrize(
    ("text", "alpha", "beta"),
    [
        (GROUPED + DB_AWAY, report(SMTP, app={"listeners": (SMTP,)}), report(MARIADB, db={"listeners": (MARIADB,)})),
        (BARE, report(SMTP._replace(address="10.0.0.9"), MARIADB._replace(address="10.0.0.1")), report()),
        (CHECKED.format(""), report(SMTP, ok={"checked_listeners": {"25": (SMTP,)}}), report(*EVERYWHERE)),
        (GROUPED, report(SSH, app={}), report(*EVERYWHERE)),
        (BARE, report(SSH, vip={"former_listeners": (TOOL,)}), report()),
        (BARE, report(SSH, TOOL, vip={"closed_ports": (8080,)}), report()),
        (GROUPED, with_stopped(report(MARIADB, TOOL, app={"listeners": (MARIADB,)}), TOOL), report()),
    ],
    ids=["mail", "private database", "checked mail", "tunnel", "ended tool", "closed tool", "suspended tool"],
)
def test_server_that_nothing_ties_to_the_address_is_no_outage(text: str, alpha: ReadinessReport, beta: ReadinessReport) -> None:
    assert not lapses(text, alpha=alpha, beta=beta)


def test_socket_at_a_failover_ip_is_the_server_of_that_address_only() -> None:
    root = cib(BARE + SECOND, alpha=with_stopped(report(AT_ADDRESS, AT_SECOND, two={}), AT_SECOND))
    assert [each["resource"] for each in unreachable_services(root, configured_services(root).values())] == ["two"]
    holder = report(AT_SECOND, two={}, app={"listeners": (AT_SECOND,)})
    assert lapses(GROUPED + SECOND, alpha=holder) == ["app listens only on 10.0.0.8 port 443"]
    assert not lapses(SECOND.partition("location")[0] + GROUPED.replace("vip app", "vip two app"), alpha=holder)


@pytest.mark.parametrize(
    ("text", "server", "results"),
    [
        (GROUPED, SMTP, {"app": {"listeners": (SMTP,)}}),
        (CHECKED.format(""), SMTP, {"ok": {"checked_listeners": {"25": (SMTP,)}}}),
        (BARE, SSH._replace(address="10.0.0.9"), {}),
    ],
)
def test_server_at_a_port_of_every_host_counts_if_it_is_tied_to_the_address(
    text: str, server: Listener, results: dict[str, dict[str, object]]
) -> None:
    assert not lapses(text, alpha=report(server, vip=USED, **results))
    assert lapses(BARE, alpha=report(SSH, SMTP, vip=USED))


def test_ports_of_clients_outlast_the_holder_until_clients_use_others() -> None:
    standby, holder = ResourceResult("a"), ResourceResult("a", was_running=True, client_ports=(25, 8080))
    kept = replace(holder, was_running=False)
    assert remembered_client_ports(standby, [standby, holder], ()) == (25, 8080)
    assert remembered_client_ports(replace(holder, client_ports=()), [kept], ()) == (25, 8080), "it has taken over"
    assert remembered_client_ports(replace(holder, client_ports=(80,)), [holder], [SMTP, *EVERYWHERE]) == (25, 80)
    assert remembered_client_ports(standby, [kept, replace(holder, client_ports=(80,))], ()) == (80,)
    assert not remembered_client_ports(ResourceResult("changed"), [holder], ())


def test_checked_server_that_listens_only_on_loopback_is_unreachable() -> None:
    holder = report(*LOOPBACK, ok={"checked_listeners": {"postgres": LOOPBACK}})
    assert lapses(CHECKED.format(""), alpha=holder) == ["the server listens only on 127.0.0.1 port 5432"]
    holder = report(AT_SECOND, two={}, ok={"checked_listeners": {"haproxy": (AT_SECOND,)}})
    assert not lapses(CHECKED.format("") + SECOND, alpha=holder), "it serves another failover IP"


def test_one_of_several_servers_that_clients_use_is_missed_if_the_standby_has_them_all() -> None:
    used = {"client_ports": (80, 8080)}
    holder, standby = report(*EVERYWHERE, vip=used), report(*EVERYWHERE, TOOL, vip=used)
    assert lapses(BARE, alpha=holder, beta=standby) == [
        "nothing listens on port 8080, and vip does not follow the server that listens on beta"
    ]
    assert not lapses(BARE, alpha=standby, beta=holder)
    assert not lapses(BARE, alpha=holder, beta=holder), "that server has been retired"
    assert not lapses(BARE, alpha=report(*EVERYWHERE, vip=USED), beta=standby), "no client has used it"
    assert not lapses(BARE, alpha=report(*EVERYWHERE, MARIADB, vip=used), beta=standby), "it may have moved to that port"


def test_port_of_clients_is_remembered_while_a_standby_has_its_server() -> None:
    busy, before = (ResourceResult("a", was_running=True, client_ports=ports) for ports in ((80,), (80, 8080)))
    reports = {"beta": ReadinessReport({"vip": before}, listeners=(TOOL,))}
    tests = ResourceReadinessTests(Mock(), b"", Mock(), (), reports)
    address = ResourceUnderTest("vip", ("ocf", "heartbeat", "IPaddr2"), {})
    assert 8080 in tests.with_expected_listeners(busy, address, None).client_ports
