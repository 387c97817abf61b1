"""Runs drills in clusters whose standby differs from the holder. A drill must never leave the service down."""

from __future__ import annotations

import itertools
import json
import re
import shutil
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from standfast.lab.lab_network import VIP, Lab, is_possible, wait_until
from tests.live.rigs.verdict_cluster import DROP_PORT, FENCE_AGENT, ONE, TWO, VerdictCluster, doctor_causes

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(300),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.skipif(not shutil.which("nginx"), reason="nginx is not installed"),
]

AT_HOME = f"location home /.*/ 50: {ONE}\n"


@pytest.fixture
def hosts() -> Iterator[VerdictCluster]:
    with Lab([ONE, TWO]) as lab:
        yield VerdictCluster(lab)


def test_failover_is_reported_as_unproven_until_a_drill_has_passed(hosts: VerdictCluster) -> None:
    hosts.create()
    hosts.configure(hosts.nginx("web", f"{VIP}:80") + "group shop ha-vip web\n" + AT_HOME)
    assert hosts.two.type("crm cluster readiness").startswith("The readiness tests pass on ")
    assert hosts.forecast()["text"].startswith(f"Unproven: ha-vip has never run on {TWO} (crm drill ha-vip)")
    assert "The drill passed" in hosts.one.type(f"crm -F drill ha-vip --probe {VIP}:80")
    assert hosts.forecast()["text"].startswith("Any one node can fail")
    assert hosts.two.type("crm doctor").startswith("OK")
    hosts.lose_holder()
    assert hosts.served_by(80) == TWO


@pytest.mark.parametrize(
    ("fault", "everywhere", "cause"),
    [
        ("rm /etc/nginx/web.conf", False, f"/etc/nginx/web.conf is missing on {TWO}"),
        ("echo 'typo;' >> /etc/nginx/web.conf", True, f"it no longer validates on {ONE}"),
        (DROP_PORT.format(80), False, f"the firewall of {TWO} closes port 80"),
    ],
    ids=["missing file", "typo that is not loaded yet", "firewall"],
)
def test_drill_refuses_to_start_and_stops_nothing_if_a_readiness_test_fails(
    hosts: VerdictCluster, fault: str, everywhere: bool, cause: str
) -> None:
    hosts.create()
    hosts.configure(hosts.nginx("web", 80) + "group shop ha-vip web\n" + AT_HOME)
    for host in (hosts.one, hosts.two) if everywhere else (hosts.two,):
        host.type(fault)
    pid = hosts.one.type("cat /run/web.pid")
    said = hosts.two.type(f"crm -F drill --probe {VIP}:80", check=False)
    assert "did not start" in said
    assert cause in said
    assert (hosts.served_by(80), hosts.one.type("cat /run/web.pid")) == (ONE, pid)


def test_scheduled_drill_stops_no_service_if_the_standby_lacks_a_config_file(hosts: VerdictCluster) -> None:
    hosts.create()
    hosts.configure(hosts.nginx("web", 80) + "group shop ha-vip web\n" + AT_HOME)
    hosts.two.type("rm /etc/nginx/web.conf")
    pid = hosts.one.type("cat /run/web.pid")
    minute = time.localtime()
    hosts.one.type(f'crm drill --at "{time.strftime("%a %H:%M", minute)}"')
    hosts.one.type(f"crm_attribute -n drill-next -v {time.strftime('%Y-%m-%dT%H:%M:00%z', minute)}")  # Do not wait for a week.
    wait_until("it has refused", lambda: "did not start" in hosts.one.type("crm drill --last", check=False), 180, 3)
    assert f"/etc/nginx/web.conf is missing on {TWO}" in hosts.one.type("crm drill --last", check=False)
    assert (hosts.served_by(80), hosts.one.type("cat /run/web.pid")) == (ONE, pid)


def test_drill_moves_the_service_back_if_its_start_fails_on_the_target(hosts: VerdictCluster) -> None:
    hosts.create()
    hosts.configure(hosts.nginx("web", 80) + "group shop ha-vip web meta readiness=false\n" + AT_HOME)
    hosts.two.type("rm /etc/nginx/web.conf")
    said = hosts.one.type(f"crm -F drill --probe {VIP}:80", check=False)
    print(said)
    assert "ENDED EARLY" in said
    assert "everything is back where it was" in said
    assert hosts.served_by(80) == ONE
    assert "fail-count" not in hosts.one.type("cibadmin -Q")
    assert hosts.forecast()["text"].startswith(f"If {ONE} fails, web stays down: its drill to {TWO} failed: ")
    assert f"its drill to {TWO} failed" in doctor_causes(hosts.two)["web"]

    hosts.nginx("web", 80)
    assert "The drill passed" in hosts.one.type(f"crm -F drill --probe {VIP}:80")
    assert "drill-failed" not in hosts.one.type("cibadmin -Q")


CLIENT = """
import os, socket, sys, time
while not os.path.exists(sys.argv[2]):
    try:
        socket.create_connection((sys.argv[1], 80), 0.2).close()
        print(time.monotonic())
    except OSError:
        pass
    time.sleep(0.05)
"""
OUTAGE_TOLERANCE_S = 2.5
"""The nginx agent checks only once a second whether its server has stopped, and whether it has started."""


@pytest.mark.timed
def test_drill_history_and_exporter_report_the_outage_that_a_client_felt(hosts: VerdictCluster) -> None:
    hosts.create()
    slow = "primitive slow ocf:pacemaker:Dummy params op_sleep=3\n"
    hosts.configure(hosts.nginx("web", 80) + slow + "group shop ha-vip slow web\n" + AT_HOME)
    hosts.one.type("echo '# a doubt, which must not refuse the drill' >> /etc/nginx/web.conf")
    done = hosts.lab.folder / "done"
    with ThreadPoolExecutor() as pool:
        client = pool.submit(hosts.lab.client.run, [sys.executable, "-c", CLIENT, VIP, str(done)])
        try:
            report = json.loads(hosts.one.type("crm -F drill -o json 2>/dev/null"))
        finally:
            done.touch()
    gaps_s = [later - earlier for earlier, later in itertools.pairwise(map(float, client.result().stdout.split()))]
    reported_s = [move["outage"]["unserved_ms"] / 1000 for move in report["moves"]]
    felt_s = [gap_s for gap_s in gaps_s if gap_s > OUTAGE_TOLERANCE_S]
    print(f"felt {felt_s}, reported {reported_s}")
    assert felt_s == pytest.approx(reported_s, abs=OUTAGE_TOLERANCE_S)
    history = json.loads(hosts.one.type("crm history failovers -o json"))
    of_web, of_address = (
        [each["unserved_ms"] / 1000 for each in history if each["resource"] == name] for name in ("web", "ha-vip")
    )
    assert list(map(max, of_web, of_address)) == reported_s
    assert felt_s == pytest.approx(of_address, abs=OUTAGE_TOLERANCE_S)
    (exported,) = re.findall(r'last_failover_seconds{.*"all".*"ha-vip"} (\S+)', hosts.one.type("standfast-exporter --once"))
    assert float(exported) == of_address[-1]
    assert hosts.forecast()["text"].startswith("Any one node can fail"), "the drill has settled the doubt"


def test_nodes_and_the_monitor_take_turns_on_a_fence_device_that_opts_in(hosts: VerdictCluster) -> None:
    folder = hosts.lab.folder
    (folder / "password").write_text("right")
    sessions = folder / "sessions"
    session = f'flock -n {folder}/lock sleep 1; echo "$? $action $plug" >> {sessions}\n'
    for host in (hosts.one, hosts.two):
        host.write("/usr/sbin/fence_toy", FENCE_AGENT.replace('test "$password"', session + 'test "$password"').encode(), 0o755)
    hosts.create()
    hosts.configure(
        f'primitive power stonith:fence_toy params folder={folder} password=right pcmk_host_list="{ONE} {TWO}" '
        "meta readiness-validate=true op monitor interval=1s\n"
    )
    asked = re.compile(rf"status {ONE}.*status {TWO}.*monitor|status {TWO}.*status {ONE}.*monitor", re.DOTALL)
    wait_until("both have asked, and the monitor has resumed", lambda: asked.search(sessions.read_text()), 180, 1)
    assert {line.split()[0] for line in sessions.read_text().splitlines()} == {"0"}
