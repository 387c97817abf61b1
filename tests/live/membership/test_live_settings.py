"""Standfast's own settings have the effect that the manual describes, when they are set as a user sets them."""

import json
import os
import re
import shutil
import signal
import sys
import time

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import online, wait_for_cluster
from standfast.lab.lab_network import VIP, Host, Lab, wait_until
from tests.live.rigs.durations import holds_for

pytestmark = [pytest.mark.live, pytest.mark.slow]

SERVE_FILES = f"cd /run/www && exec '{sys.executable}' -m http.server --bind 127.0.0.1 8080"


def new_lab(*names: str) -> Lab:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root")
    return Lab(list(names))


def start_cluster(lab: Lab, own_keys: str = "") -> Host:
    """Start a node on each host, with `own_keys` in the section `standfast`. Return the first host."""
    key = os.urandom(128)
    for host in lab.hosts.values():
        host.write("/etc/corosync/corosync.conf", corosync_conf(lab, own_keys).encode())
        host.write("/etc/corosync/authkey", key, 0o400)
        host.start(["standfast", "node"], lab.folder / f"{host.name}.out")
    first = next(iter(lab.hosts.values()))
    wait_for_cluster(lab.hosts.values())
    first.type("crm configure property stonith-enabled=false")
    wait_for_cluster(lab.hosts.values())
    return first


def corosync_conf(lab: Lab, own_keys: str = "") -> str:
    nodes = ""
    for number, host in enumerate(lab.hosts.values(), 1):
        nodes += f"node {{\nring0_addr: {host.address}\nnodeid: {number}\nname: {host.name}\n}}\n"
    quorum = "provider: corosync_votequorum\ntwo_node: 1" if len(lab.hosts) == 2 else "provider: corosync_votequorum"
    sections = {"totem": "version: 2\ncluster_name: lab", "nodelist": nodes, "quorum": quorum, "standfast": own_keys}
    return "".join(f"{name} {{\n{keys}\n}}\n" for name, keys in sections.items())


def add_address(host: Host, address: str, parameters: str = "") -> None:
    host.type(f"crm configure primitive ip-{address} IPaddr2 params ip={address} cidr_netmask=24 {parameters}")


def serve_files(lab: Lab, host: Host) -> None:
    host.type("mkdir -p /run/www")
    host.start(["sh", "-c", SERVE_FILES], lab.folder / "www.out")
    wait_until("the web server listens", lambda: ":8080" in host.type("ss -ltn"), 20, 0.1)


@pytest.mark.parametrize("config_variable", ["STANDFAST_CONFIG", "COROSYNC_MAIN_CONFIG_FILE"])
def test_path_variables_move_the_files_of_the_daemons_and_the_tools_follow(config_variable: str) -> None:
    with new_lab("one") as lab:
        host = lab.hosts["one"]
        host.write("/run/elsewhere.conf", corosync_conf(lab).encode())
        host.write("/etc/corosync/authkey", os.urandom(128), 0o400)
        variables = f"{config_variable}=/run/elsewhere.conf STANDFAST_RUN_DIR=/run/sockets STANDFAST_STATE_DIR=/run/state"
        host.start(["env", *variables.split(), "standfast", "node"], lab.folder / "one.out")

        wait_until("the node is online", lambda: "Online: [ one ]" in host.type(f"{variables} crm_mon -1", check=False), 40, 0.2)

        assert "journal" in host.type("ls /run/state").split()
        assert "engine.sock" in host.type("ls /run/sockets").split()
        assert host.type(f"{variables} crm corosync get totem.cluster_name").strip() == "lab"
        assert online(host) == []


def test_silence_floor_ms_setting_delays_declaring_a_silent_node_down() -> None:
    with new_lab("one", "two") as lab:
        first = start_cluster(lab, "silence_floor_ms: 3000")
        silenced_s = time.monotonic()

        lab.silence("two")
        wait_until("the peer is declared down", lambda: online(first) == ["one"], 30, 0.1)

        assert time.monotonic() - silenced_s > 2.5


def test_lease_ms_setting_keeps_the_address_up_while_the_engine_hangs() -> None:
    with new_lab("one") as lab:
        host = start_cluster(lab, "lease_ms: 20000")
        add_address(host, VIP, "lease=20")
        wait_until("the address is up", host.holds, 30, 0.1)
        watch = lab.watch()

        host.signal_all(signal.SIGSTOP, "sf-engine")
        # With the default, the keeper drops the address after 1.75 s.
        holds_for("the address stays up", 3.0, lambda: watch.lost_s("one", 0) is None)

        assert watch.lost_s("one", 0) is None
        assert host.holds()


def test_lease_parameter_sets_the_lifetime_of_the_address_in_the_kernel() -> None:
    with new_lab("one") as lab:
        host = start_cluster(lab)
        add_address(host, "172.16.0.101", "lease=30")
        add_address(host, "172.16.0.102", "lease=0")
        wait_until("both are up", lambda: host.holds("172.16.0.101") and host.holds("172.16.0.102"), 30, 0.1)

        lifetimes = dict(re.findall(r"inet ([\d.]+)/.*valid_lft (\w+)", host.type("ip -o -4 addr")))

        assert 7 < int(lifetimes["172.16.0.101"].removesuffix("sec")) <= 30
        assert lifetimes["172.16.0.102"] == "forever"


def test_health_check_parameters_decide_whether_its_failover_ip_stays_up() -> None:
    healthy = "check='test -e /run/healthy' timeout=15s"  # One check that times out would keep slow-to-rise down.
    settings = {
        "lenient": healthy,
        "strict": f"{healthy} strict=true",
        "slow-to-fall": f"{healthy} strict=true fall=1000",
        "slow-to-rise": f"{healthy} strict=true rise=1000",
        "patient": "check='sleep 0.5' strict=true timeout=10s",
        "impatient": "check='sleep 0.5' strict=true timeout=100ms",
        "seldom": f"{healthy} strict=true",
    }
    addresses = {name: f"172.16.0.{101 + number}" for number, name in enumerate(settings)}
    with new_lab("one") as lab:
        host = start_cluster(lab)
        host.type("touch /run/healthy")
        for name, setting in settings.items():
            interval = "1h" if name == "seldom" else "500ms"
            host.type(f"crm script run followed-ip id={name} ip={addresses[name]} interval={interval} {setting}")

        def wait_until_down(*down: str) -> None:
            def is_reached() -> bool:
                return {name for name, address in addresses.items() if not host.holds(address)} == {"impatient", *down}

            wait_until(f"only {down} and the impatient one are down", is_reached, 30, 0.2)

        def have_checks_succeeded() -> bool:
            pattern = r'<lrm_rsc_op id="([\w-]+)-check_monitor_\d+"[^>]* rc-code="0"'
            return set(re.findall(pattern, host.type("cibadmin --query"))) >= set(settings) - {"impatient"}

        # An address may be up before its check has run. The result of a check's start ignores `fall`, and the first monitor
        # follows the start at once, whatever the interval. Both must still find the file.
        wait_until("the first monitor of each check has succeeded", have_checks_succeeded, 30, 0.2)
        wait_until_down()
        host.type("rm /run/healthy")
        wait_until_down("strict", "slow-to-rise")
        host.type("touch /run/healthy")
        wait_until_down("slow-to-rise")


def test_health_check_sets_its_attribute_and_does_not_fail_on_the_http_status_listed_in_elsewhere() -> None:
    with new_lab("one") as lab:
        host = start_cluster(lab)
        serve_files(lab, host)
        for name, more in (("plain", ""), ("replica", "elsewhere=404")):  # A check that times out is shown as failed.
            parameters = f"check=http://127.0.0.1:8080/{name}-page name={name}-verdict timeout=15s {more}"
            host.type(f"crm configure primitive {name} ocf:standfast:check params {parameters} op monitor interval=1s")

        def verdicts() -> list[str]:
            return re.findall(r"(\w+)-verdict\s+: 0", host.type("crm_mon -1 -A"))

        wait_until("both checks have failed", lambda: verdicts() == ["plain", "replica"], 30, 0.2)
        wait_until("the failure is shown", lambda: "plain-page" in host.type("crm status"), 30, 0.2)
        assert "replica-page" not in host.type("crm status")


@pytest.mark.skipif(not shutil.which("etcd") or not shutil.which("etcdctl"), reason="etcd is not installed")
def test_node_keeps_its_keys_below_the_etcd_prefix_with_a_lease_of_the_configured_ttl() -> None:
    with new_lab("one") as lab:
        host = lab.hosts["one"]
        host.start(["etcd", "--data-dir", "/run/etcd"], lab.folder / "etcd.out")
        start_cluster(lab, "engine: etcd\netcd {\nendpoints: http://127.0.0.1:2379\nprefix: /other/place\nttl: 17\n}")

        keys = host.type("etcdctl get '' --prefix --keys-only").split()
        lease = host.type("etcdctl lease list").split()[-1]

        assert keys
        assert [key for key in keys if not key.startswith("/other/place/")] == []
        assert "granted with TTL(17s)" in host.type(f"etcdctl lease timetolive {lease}")


def test_cloud_worker_queries_the_url_in_standfast_metadata_url() -> None:
    server_id = "3f1d6f0a-5d5b-4c1e-9a52-0b8f6f3c2a11"
    with new_lab("one") as lab:
        host = lab.hosts["one"]
        serve_files(lab, host)
        host.write("/run/www/openstack/latest/meta_data.json", json.dumps({"uuid": server_id}).encode())
        host.write("/run/www/openstack/latest/network_data.json", b'{"links": []}')
        worker = f"STANDFAST_METADATA_URL=http://127.0.0.1:8080 '{sys.executable}' -m standfast.runtime.cloud_worker"

        ask = """echo '{"id": 1, "identify": true}'; until [ -s /run/answer ]; do sleep 0.1; done"""

        answer = host.type(f"({ask}) | {worker} >/run/answer; cat /run/answer")

        assert server_id in answer
