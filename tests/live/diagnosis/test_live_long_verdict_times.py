"""Compare the outage times that the failure prediction (the verdict) prints with those that a client measures."""

from __future__ import annotations

import re
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator

import pytest

from standfast.lab.lab_network import VIP, Lab, is_possible, wait_until
from tests.live.rigs.verdict_cluster import AT_HOME, ONE, TWO, VerdictCluster, wait_for_first_proof

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timed,
    pytest.mark.timeout(600),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
]

ERROR_MAX = 0.25
"""The promised accuracy, as a share of the measured time."""
SLOW_AGENT = b"""#!/bin/sh
state=/run/$OCF_RESOURCE_INSTANCE.state
case $1 in
meta-data) echo '<resource-agent name="Slow"><version>1.0</version><parameters/><actions><action name="start" timeout="20s"/>
<action name="stop" timeout="20s"/><action name="monitor" timeout="20s" interval="10s"/></actions></resource-agent>';;
start) sleep 2; date +%s.%N > $state;;
stop) rm -f $state;;
monitor) test -e $state || exit 7;;
esac
"""
MEASURE_WEB_OUTAGE = """
import socket, sys, time
answered_s = None
while True:
    try:
        with socket.create_connection((sys.argv[1], 80), 0.03) as line:
            line.sendall(b"GET / HTTP/1.0\\r\\n\\r\\n")
            page = line.makefile().read()
        if sys.argv[3] in page:
            sys.exit(print(time.monotonic() - answered_s))
        if sys.argv[2] in page:
            if answered_s is None:
                print("ready", flush=True)
            answered_s = time.monotonic()
    except OSError:
        pass
    time.sleep(0.02)
"""


@pytest.fixture
def hosts() -> Iterator[VerdictCluster]:
    with Lab([ONE, TWO]) as lab:
        yield VerdictCluster(lab)


def predicted_s(hosts: VerdictCluster, crm: str) -> tuple[float, float]:
    """Run the resources on both hosts in turn. Return the outages that the verdict prints for a power cut and for a freeze."""
    hosts.configure(crm + AT_HOME)
    hosts.run_everything_on_standby_once()
    wait_for_first_proof(hosts.two)
    text = hosts.forecast()["text"]
    found = re.match(r"Any one node can fail: worst outage ([\d.]+) s(?:, or ([\d.]+) s if it freezes)?", text)
    assert found, text
    return float(found[1]), float(found[2] or found[1])


def assert_close(predicted: float, measured: float) -> None:
    print(f"predicted {predicted} s, measured {measured:.3f} s")
    assert abs(predicted - measured) <= ERROR_MAX * measured


def web_outage_s(hosts: VerdictCluster, fault: Callable[[], object]) -> float:
    """Return the time from the holder's last answer to the standby's first, for a client that asks every 20 to 50 ms.

    The client does the timing, because `fault` may return well after the outage has begun.
    """
    command = hosts.lab.client.command([sys.executable, "-uSc", MEASURE_WEB_OUTAGE, VIP, ONE, TWO])
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as client:
        try:
            client.stdout.readline()
            fault()
            return float(client.communicate(timeout=60)[0])
        finally:
            client.kill()


def test_predicted_failover_ip_outage_matches_the_one_measured_by_a_client(hosts: VerdictCluster) -> None:
    hosts.create()
    predicted, _ = predicted_s(hosts, "")
    probe = hosts.lab.probe()
    assert probe.wait_steady(30) == ONE
    since_s = time.monotonic()
    hosts.lab.cut_power(hosts.one.name)
    assert probe.wait_steady(30, not_from=ONE) == TWO
    assert_close(predicted, probe.outage_s(since_s))


@pytest.mark.skipif(not shutil.which("nginx"), reason="nginx is not installed")
@pytest.mark.parametrize("is_frozen", [False, True], ids=["power cut", "freeze"])
def test_predicted_web_server_outage_matches_the_one_measured_by_a_client(hosts: VerdictCluster, is_frozen: bool) -> None:
    hosts.create()
    power_cut, freeze = predicted_s(hosts, hosts.nginx("web", 80) + "group shop ha-vip web\n")
    if is_frozen:
        assert_close(freeze, web_outage_s(hosts, lambda: hosts.one.signal_all(signal.SIGSTOP)))
    else:
        assert_close(power_cut, web_outage_s(hosts, lambda: hosts.lab.cut_power(hosts.one.name)))


def test_predicted_outage_includes_starts_delayed_by_the_limit_on_parallel_actions(hosts: VerdictCluster) -> None:
    for host in (hosts.one, hosts.two):
        host.write("/usr/lib/ocf/resource.d/site/Slow", SLOW_AGENT, 0o755)
    hosts.create()
    services = "".join(f"primitive s{number} ocf:site:Slow op monitor interval=10s\n" for number in range(12))
    predicted, _ = predicted_s(hosts, f"{services}property node-action-limit=4 load-threshold=10000%\n")
    hosts.lab.cut_power(hosts.one.name)
    since_s = time.time()

    def starts_s() -> list[float]:
        return [float(each) for each in hosts.two.type("cat /run/s*.state 2>/dev/null", check=False).split()]

    wait_until("all have started", lambda: len(starts_s()) == 12, 60, 1)
    assert_close(predicted, max(starts_s()) - since_s)
