"""Read a live cluster's failure prediction (the verdict), cut the holder's power, and compare the result with the prediction.

verdict_cases.py defines the faults. Every cluster starts healthy, and must be reported as healthy at that point. Cases that do
not interfere with each other share a cluster.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Iterator, Sequence

import pytest

from standfast.lab.lab_network import VIP, Lab, is_possible, wait_until
from tests.live.rigs import verdict_cases as cases
from tests.live.rigs.durations import holds_for
from tests.live.rigs.verdict_cases import Case, Service
from tests.live.rigs.verdict_cluster import (
    AT_HOME,
    FENCE_AGENT,
    ONE,
    TWO,
    VerdictCluster,
    doctor_causes,
    forecast,
    wait_for_first_proof,
)

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(600),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.skipif(
        not all(map(shutil.which, ("nginx", "haproxy", "curl"))), reason="nginx, haproxy or curl is not installed"
    ),
]

CONTROL = cases.nginx("control", 8000)
"""A control service without a fault. It shows when the failover has finished, and that working services get no warning."""
NO_FAILOVER_S = 10
"""How long to watch a cluster that is expected not to fail over. A healthy one fails over in about two seconds."""


@pytest.fixture
def hosts() -> Iterator[VerdictCluster]:
    with Lab([ONE, TWO], links=3) as lab:
        yield VerdictCluster(lab)


def start_healthy(hosts: VerdictCluster, services: Sequence[Service]) -> None:
    """Run the services on both hosts in turn, and check that nothing raises an alarm."""
    shared = hosts.lab.folder
    (shared / "password").write_text("right")
    (shared / "trusted.pem").write_text(cases.VALID + cases.EXPIRED)
    hosts.lab.client.run(["ip", "addr", "add", cases.FAR_CLIENT_IP, "dev", "lo"])
    for host in (hosts.one, hosts.two):
        host.write("/usr/sbin/fence_toy", FENCE_AGENT.encode(), 0o755)
        for service in services:
            for path, text in service.files.items():
                host.write(path, text.encode(), 0o755 if text.startswith("#!") else 0o644)
            host.type(service.setup)
    hosts.create()
    hosts.configure("".join(service.crm for service in services).replace("SHARED", str(shared)) + AT_HOME)
    hosts.run_everything_on_standby_once()
    assert hosts.forecast()["text"].startswith("Any one node can fail"), hosts.two.type(
        "crm doctor; crm what-if all", check=False
    )
    assert doctor_causes(hosts.two) == {}
    assert unserved(hosts, services, ONE) == set()


def drift(hosts: VerdictCluster, table: Sequence[Case]) -> None:
    for case in table:
        hosts.two.type(case.drift.replace("SHARED", str(hosts.lab.folder)))


def unserved(hosts: VerdictCluster, services: Sequence[Service], holder: str) -> set[str]:
    """Return the services that do not answer a client. A service without clients must be healthy on the holder."""
    has_clients = all(service.request for service in services)
    status = "" if has_clients else hosts.lab.hosts[holder].type("crm_mon -1rR")

    def is_served(service: Service) -> bool:
        if not service.request:
            return re.search(rf"(?m)\* {service.name}\s.*(Started|Promoted) {holder}$", status) is not None
        command = f"cd {hosts.lab.folder}; curl -sf -m 2 --noproxy '*' {service.request}"
        return hosts.lab.client.run(["sh", "-c", command], check=False).returncode == 0

    return {service.name for service in services if not is_served(service)}


def missing_causes(hosts: VerdictCluster, table: Sequence[Case]) -> dict[str, str]:
    """Return the actual diagnosis of each case for which `crm doctor` does not name the expected cause."""
    print(hosts.two.type("crm cluster readiness; crm what-if all", check=False))
    found = doctor_causes(hosts.two)
    said = {case.service.name: found.get(case.service.name, "") for case in table}
    return {case.service.name: said[case.service.name] for case in table if case.cause not in said[case.service.name]}


def unserved_after_power_cut(hosts: VerdictCluster, services: Sequence[Service]) -> set[str]:
    hosts.lose_holder()
    wait_until("the control is served", lambda: not unserved(hosts, [CONTROL], TWO), 60, 0.5)
    print(hosts.two.type("crm_resource --wait --timeout 100s; crm_mon -1r"))
    return unserved(hosts, services, TWO)


@pytest.mark.parametrize(
    "table",
    [cases.STANDBY_DIFFERS, cases.SERVERS_DO_NOT_START],
    ids=["standby differs", "servers do not start"],
)
def test_failure_prediction_names_exactly_the_services_that_stay_down_after_a_host_loss(
    hosts: VerdictCluster, table: Sequence[Case]
) -> None:
    services = [CONTROL, *(case.service for case in table)]
    names = {case.service.name for case in table}
    start_healthy(hosts, services)
    drift(hosts, table)
    assert missing_causes(hosts, table) == {}
    loss = hosts.forecast()["losses"][0]
    assert (loss["subject"], loss["effect"], set(loss["resources"])) == (ONE, "stays down", names)
    assert unserved_after_power_cut(hosts, services) == names


def test_readiness_report_warns_if_the_service_behind_a_failover_ip_is_broken_on_the_standby(hosts: VerdictCluster) -> None:
    table = cases.ADDRESS_MOVES_TO_NO_SERVER
    services = [CONTROL, *(case.service for case in table)]
    names = {case.service.name for case in table}
    start_healthy(hosts, services)
    drift(hosts, table)
    said = hosts.two.type("crm cluster readiness", check=False)
    assert [case.cause for case in table if case.cause not in said] == [], said
    loss = hosts.forecast()["losses"][0]
    assert (loss["subject"], loss["effect"], set(loss["resources"])) == (ONE, "stays down", names)
    assert unserved_after_power_cut(hosts, services) == names


def test_takeover_is_reported_as_unproven_if_the_standby_is_set_up_differently(hosts: VerdictCluster) -> None:
    table = cases.SERVERS_MAY_FAIL
    services = [CONTROL, *(case.service for case in table)]
    start_healthy(hosts, services)
    drift(hosts, table)
    assert missing_causes(hosts, table) == {}
    assert hosts.forecast()["text"].startswith("Unproven: ")
    assert unserved_after_power_cut(hosts, services) == {case.service.name for case in table}


@pytest.mark.parametrize(
    "case",
    [cases.FORGOTTEN_BAN, cases.CLUSTER_STOPPED_ON_STANDBY, cases.FENCE_LOGIN_REFUSED, cases.EVERYTHING_IN_MAINTENANCE],
    ids=["forgotten ban", "cluster stopped on the standby", "fence login refused", "everything in maintenance"],
)
def test_failure_prediction_says_why_the_standby_would_not_take_over(hosts: VerdictCluster, case: Case) -> None:
    start_healthy(hosts, [case.service])
    drift(hosts, [case])
    text = forecast(hosts.one)["text"]
    assert re.match(rf"If {ONE} fails, .*{case.service.name} stays? down: .*{case.cause}", text), text
    hosts.lab.cut_power(ONE)
    holds_for("the holder is off", NO_FAILOVER_S)
    assert unserved(hosts, [case.service], TWO) == {case.service.name}


def test_healthy_services_of_many_kinds_cause_no_warning_and_all_fail_over_after_a_power_cut(hosts: VerdictCluster) -> None:
    start_healthy(hosts, [CONTROL, *cases.HEALTHY])
    assert unserved_after_power_cut(hosts, cases.HEALTHY) == set()


def test_predicted_failover_happens_when_the_active_node_loses_power_in_maintenance_mode(hosts: VerdictCluster) -> None:
    start_healthy(hosts, [CONTROL, cases.FENCING])
    hosts.two.type(f"crm configure location away power inf: {TWO}; crm_resource --wait; crm node maintenance {ONE}")
    assert hosts.forecast()["text"].startswith("Any one node can fail")
    assert unserved_after_power_cut(hosts, [CONTROL]) == set()


def test_service_grouped_with_a_failover_ip_runs_only_once_when_the_cluster_link_fails(hosts: VerdictCluster) -> None:
    hosts.create(f"--vip {VIP}/24 -i eth1")
    hosts.configure(hosts.nginx("web", 80) + "group shop ha-vip web\n" + AT_HOME)
    wait_for_first_proof(hosts.two)
    assert [loss["effect"] for loss in hosts.forecast()["losses"] if loss["kind"] == "network"] == [""]
    hosts.lab.cut_link(TWO, 1)
    holds_for("the standby's link is cut", NO_FAILOVER_S)
    assert [bool(host.named("nginx")) for host in (hosts.one, hosts.two)] == [True, False]
