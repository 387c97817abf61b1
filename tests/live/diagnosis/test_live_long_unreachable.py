"""Breaks services in ways that their monitors do not notice. Doctor must name the cause, and its commands must end it."""

from __future__ import annotations

import json
import shutil
from collections.abc import Iterator
from typing import Any

import pytest

from standfast.lab.lab_network import VIP, Lab, is_possible, wait_until
from tests.live.rigs.verdict_cluster import AT_HOME, ONE, TWO, VerdictCluster

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(300),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.skipif(not shutil.which("nginx"), reason="nginx is not installed"),
]

START_NGINX = "nginx -c /etc/nginx/web.conf"
WORKERS = "$(cat /proc/$(cat /run/web.pid)/task/*/children)"
FILTER = "table bridge f {{\n chain f {{ type filter hook forward priority 0; {} drop; }}\n}}\n"


@pytest.fixture
def hosts() -> Iterator[VerdictCluster]:
    with Lab([ONE, TWO]) as lab:
        cluster = VerdictCluster(lab)
        cluster.create()
        cluster.configure(AT_HOME.replace("5000", "50"))
        yield cluster


def diagnose(hosts: VerdictCluster) -> dict[str, Any]:
    """Return doctor's diagnosis from fresh reports, however slow the machine is."""
    assert json.loads(hosts.two.type("crm -o json cluster readiness", check=False))["not_answered"] == []
    return json.loads(hosts.two.type("crm doctor -o json", check=False))


def first_problem(hosts: VerdictCluster, state: str) -> tuple[str, list[str]]:
    """Return the first finding and its commands."""
    diagnosis = diagnose(hosts)
    assert diagnosis["state"] == state, diagnosis
    return diagnosis["problems"][0]["findings"][0]["what"], diagnosis["problems"][0]["commands"]


def test_server_whose_workers_hang_is_an_outage_once_a_client_has_tried(hosts: VerdictCluster) -> None:
    hosts.nginx("web", 80)
    hosts.one.type(START_NGINX)
    assert (hosts.served_by(80), diagnose(hosts)["state"]) == (ONE, "ok")
    hosts.one.type(f"kill -STOP {WORKERS}")
    assert not hosts.served_by(80)
    assert "takes no clients on port 80: it hangs" in first_problem(hosts, "critical")[0]
    hosts.one.type(f"kill -CONT {WORKERS}")
    assert (hosts.served_by(80), diagnose(hosts)["state"]) == (ONE, "ok")
    hosts.one.type(f"kill -STOP {WORKERS} $(cat /run/web.pid)")
    assert "takes no clients on port 80: a signal has stopped it" in first_problem(hosts, "critical")[0]


@pytest.mark.parametrize("is_resource", [False, True], ids=["started by hand", "resource"])
def test_advice_brings_an_address_to_the_only_node_that_has_a_server(hosts: VerdictCluster, is_resource: bool) -> None:
    primitive = hosts.nginx("web", 80)
    hosts.one.type(START_NGINX)
    assert (hosts.served_by(80), diagnose(hosts)["state"]) == (ONE, "ok")
    hosts.one.type("kill $(cat /run/web.pid); while test -e /run/web.pid; do sleep 0.1; done")
    if is_resource:
        hosts.configure(f"{primitive}location away web 100: {TWO}\n")
    else:
        hosts.two.type(START_NGINX)
    cause, commands = first_problem(hosts, "critical")
    assert "nothing listens on port 80, and ha-vip does not follow" in cause
    hosts.two.type("; ".join(commands))
    wait_until("a client is served", lambda: hosts.served_by(80), 30)


def test_server_that_no_client_has_used_at_the_address_may_end_or_run_elsewhere(hosts: VerdictCluster) -> None:
    hosts.nginx("web", 80)
    hosts.one.type(START_NGINX)
    assert diagnose(hosts)["state"] == "ok"
    hosts.one.type("kill $(cat /run/web.pid); while test -e /run/web.pid; do sleep 0.1; done")
    assert diagnose(hosts)["state"] == "ok"
    hosts.two.type(START_NGINX)
    assert diagnose(hosts)["state"] == "ok"


def test_address_outside_the_network_is_a_warning_until_a_client_has_connected(hosts: VerdictCluster) -> None:
    hosts.nginx("web", 80)
    hosts.one.type(START_NGINX)
    hosts.configure("primitive far IPaddr2 params ip=192.0.2.10 nic=eth0 cidr_netmask=32 op monitor interval=10s\n")
    assert f"192.0.2.10 is outside the networks of {ONE}" in first_problem(hosts, "warning")[0]
    hosts.lab.client.run(["ip", "route", "add", "192.0.2.10", "dev", "eth0"])
    hosts.lab.client.run(["bash", "-c", "exec 3<>/dev/tcp/192.0.2.10/80; printf 'GET / HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3"])
    assert diagnose(hosts)["state"] == "ok"


def test_network_that_filters_an_address_is_named(hosts: VerdictCluster) -> None:
    for number, host in enumerate((hosts.one, hosts.two), 1):
        host.type(f"sysctl -qw net.ipv6.conf.eth0.disable_ipv6=0; ip address add fd00::{number}/64 dev eth0 nodad")
    hosts.configure("primitive six IPaddr2 params ip=fd00::0100 nic=eth0 cidr_netmask=64 op monitor interval=10s\n")
    diagnose(hosts)  # The standby learns the holder's own IPv6 address from this first report.
    assert diagnose(hosts)["state"] == "ok"
    hosts.lab.switch.run(["nft", "-f", "-"], stdin=FILTER.format(f"ip daddr {VIP}"))
    assert f"pings at its own address, but not at {VIP}" in first_problem(hosts, "warning")[0]
    hosts.lab.switch.run(["nft", "-f", "-"], stdin=FILTER.format("ip6 saddr fd00::100"))
    assert f"the network filters it, so six is not served on {ONE}" in first_problem(hosts, "critical")[0]
