"""A failover IP on rented servers (docs/clouds.md), from `crm cluster init` on. Only the provider's API moves the address."""

from __future__ import annotations

import json
import os
import pty
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from standfast.lab.hetzner_api import FLOATING_IP_ID, TOKEN
from standfast.lab.lab_network import Host, wait_until
from standfast.lab.rented_servers import (
    API_ADDRESS,
    FLOATING_IP,
    PROBE_PORT,
    SUBNET_IP,
    AwsServers,
    AzureServers,
    HetznerServers,
    RentedServers,
)
from tests.live.rigs import chromium
from tests.live.rigs.durations import holds_for

pytestmark = [pytest.mark.live, pytest.mark.slow, pytest.mark.timeout(200)]

ROUTE_SCRIPT = f"""#!/bin/sh
me=$(curl -sf http://{API_ADDRESS}/hetzner/v1/metadata/instance-id)
url=http://{API_ADDRESS}/v1/floating_ips/{FLOATING_IP_ID}
call() {{ echo "Authorization: Bearer $API_TOKEN" | curl -sSf -m 5 -H @- "$@"; }}
case $1 in
  who-am-i) echo "$me" ;;
  routed-to) answer=$(call $url) && echo "$answer" | sed -E 's/.*"server": ([0-9]*).*/\\1/' ;;
  route-to-me) call $url/actions/assign -d "{{\\"server\\": $me}}" && sleep 0.7 ;;
esac
"""


@pytest.fixture
def lab(request: pytest.FixtureRequest) -> Iterator[RentedServers]:
    with getattr(request, "param", HetznerServers)(["one", "two"]) as made:
        yield made


def make_pair(lab: RentedServers, option: str) -> str:
    """Create the pair, on the private network if there is one, and return what `init` has printed."""
    one, two = lab.hosts.values()
    said = one.type(f"HCLOUD_TOKEN={TOKEN} crm cluster init --yes -i eth{lab.links - 1} --vip {lab.floating_ip}{option}")
    two.type("crm cluster join", stdin=one.type("crm cluster invite").split()[-1])
    return said


def wait_for(host: Host, command: str, text: str, timeout_s: float = 40) -> str:
    wait_until(f"{text!r} in the output of {command}", lambda: text in host.type(command, check=False), timeout_s, 0.3)
    return host.type(command, check=False)


def make_hetzner_pair(lab: HetznerServers) -> tuple[Host, Host]:
    assert f"Hetzner routes {FLOATING_IP} to one." in make_pair(lab, " --routed-by hetzner")
    wait_until("the standby has read the route", lambda: any(each.server == 2 for each in lab.api.requests), 30)
    one, two = lab.hosts.values()
    wait_for(one, "crm doctor", "OK")
    return one, two


def test_route_follows_a_move_and_a_power_cut_and_the_token_stays_secret(lab: HetznerServers) -> None:
    one, two = make_hetzner_pair(lab)
    client = lab.probe(FLOATING_IP)
    assert client.wait_steady(10) == "one"

    lab.api.next_errors.extend(("locked", "rate_limit_exceeded"))
    one.type("crm resource move ha-vip two; crm resource clear ha-vip")
    assert client.wait_steady(20, not_from="one") == "two"
    wait_for(one, "crm status", f"ha-vip: Hetzner routes {FLOATING_IP} to two")
    assert 'standfast_route_info{resource="ha-vip",state="at-holder",target="two"} 1.0' in one.type("standfast-exporter --once")

    lab.api.action_s = 3
    lab.cut_power(two.name)
    assert client.wait_steady(30, not_from="two") == "one"
    wait_for(one, "crm history -o json", "node-lost")
    (failover,) = (each for each in json.loads(one.type("crm history failovers -o json")) if each["cause"] == "node-lost")
    assert dict(failover["phases"])["noticed"] >= 1500, "the tolerated silence is the time to notice"
    assert dict(failover["phases"])["routed"] >= 3000, "the outage lasts until the route has arrived"

    everything = one.type(
        "cibadmin -Q; ps axww; cat /var/log/corosync/*; grep -ra '' /var/lib/standfast /run/standfast", check=False
    )
    assert "routed_by" in everything
    assert TOKEN not in everything


def test_blip_and_outage_of_the_api_move_nothing_and_a_healed_split_ends_at_the_holder(lab: HetznerServers) -> None:
    one, _ = make_hetzner_pair(lab)
    client = lab.probe(FLOATING_IP)
    assert client.wait_steady(10) == "one"

    since_s = time.monotonic()
    lab.part()
    holds_for("the nodes are partitioned", 1.2)
    lab.part(healed=True)
    lab.api.is_down = True
    assert "unavailable" in wait_for(one, "crm doctor", "the calls of one to Hetzner for ha-vip fail")
    lab.api.is_down = False
    assert (lab.api.writes(since_s), client.served_by(since_s), lab.holders(FLOATING_IP)) == ([], ["one"], ["one"])

    lab.part()
    assert client.wait_steady(20, not_from="one") == "two"
    holds_for("the partition lasts", 8)
    assert [each.server for each in lab.api.writes(since_s)] == [2]
    lab.part(healed=True)
    wait_until("the route ends at the only holder", lambda: lab.holders(FLOATING_IP) == [lab.routed_host()], 30)
    assert client.wait_steady(10) == lab.routed_host()


def test_restarted_manager_leaves_the_route_to_its_peer_until_that_server_is_off(lab: HetznerServers) -> None:
    one, _ = make_hetzner_pair(lab)
    client, since_s = lab.probe(FLOATING_IP), time.monotonic()
    lab.part()
    assert client.wait_steady(20, not_from="one") == "two"

    one.signal_all(signal.SIGKILL, "sf-manager")
    wait_for(one, "crm doctor", "two may be serving it")
    assert [each.server for each in lab.api.writes(since_s)] == [2]

    lab.cut("two")
    lab.api.servers_off.add(2)
    assert client.wait_steady(40, not_from="two") == "one"


def test_standby_that_cannot_reach_the_api_spoils_the_verdict(lab: HetznerServers) -> None:
    lab.hosts["two"].type(f"ip route add unreachable {API_ADDRESS}")
    make_pair(lab, " --routed-by hetzner")
    wait_for(lab.hosts["one"], "crm doctor", "the calls of two to Hetzner for ha-vip fail")
    assert "the calls of two to Hetzner fail" in lab.hosts["one"].type("crm what-if all", check=False)


@pytest.mark.parametrize("lab", [AzureServers], indirect=True)
def test_probe_port_is_open_exactly_on_the_holder_and_outlasts_the_manager(lab: AzureServers) -> None:
    client = lab.probe(SUBNET_IP)
    assert f"probe port {PROBE_PORT} of {SUBNET_IP} is open on one" in make_pair(lab, f" --routed-by probe-port:{PROBE_PORT}")
    one, two = lab.hosts.values()

    def open_ports() -> list[str]:
        return [host.name for host in (one, two) if host.type(f"ss -Hltn sport {PROBE_PORT}")]

    assert (open_ports(), client.wait_steady(10)) == (["one"], "one")
    one.type("crm -w resource move ha-vip two")
    assert (open_ports(), lab.holders(SUBNET_IP), client.wait_steady(10, not_from="one")) == (["two"], ["two"], "two")
    two.signal_all(signal.SIGKILL, "sf-manager")
    assert open_ports() == ["two"]
    keeper = two.named("sf-keeper")
    two.signal_all(signal.SIGKILL, "sf-keeper")
    wait_until("a new keeper opens the port", lambda: two.named("sf-keeper") not in ([], keeper) and open_ports() == ["two"], 30)
    one.type("crm -w resource stop ha-vip")
    wait_until("the port closes", lambda: not open_ports(), 20)


def test_drill_without_a_driver_proves_a_failover_only_if_its_probes_reach_the_target(lab: HetznerServers) -> None:
    lab.api.route(1)
    assert "is served here" in make_pair(lab, "/32")
    one, two = lab.hosts.values()
    wait_for(one, "crm doctor", "OK")

    assert "no probe from another node has reached it" in two.type("! crm -F drill")
    assert "no client has reached ha-vip on two" in one.type("crm cluster readiness; crm what-if all", check=False)

    def route_to_holder() -> bool:
        """Do what a routing daemon would do, until the drill has ended."""
        for holder in watch.holders()[:1]:
            lab.api.route(1 + list(lab.hosts).index(holder))
        return drill.poll() is not None

    watch = lab.watch(FLOATING_IP)
    drill = one.start(["crm", "-F", "drill"], lab.folder / "drill")
    wait_until("the drill ends", route_to_holder, 90, 0.1)
    assert drill.returncode == 0, (lab.folder / "drill").read_text()
    assert "drill-reached-ha-vip" in one.type("crm configure show two")
    assert "no client has reached" not in one.type("crm what-if all", check=False)


@pytest.mark.parametrize(("ip", "driver"), [(SUBNET_IP, "aws"), (FLOATING_IP, "aws-route:{}")])
def test_address_on_aws_passes_a_drill_and_survives_a_power_cut(ip: str, driver: str) -> None:
    pytest.importorskip("moto", reason="needs moto")
    with AwsServers(["one", "two"], ip) as lab:
        assert f"AWS routes {ip} to one." in make_pair(lab, f" --routed-by {driver.format(lab.api.route_table)}")
        one, two = lab.hosts.values()
        wait_until("the standby has read the route", lambda: any(each.sender == two.address for each in lab.api.requests), 30)
        wait_for(one, "crm doctor", "OK")
        assert "The drill passed" in one.type("crm -F drill")
        lab.cut_power("one")
        assert lab.probe(ip).wait_steady(20, not_from="one") == "two"


def test_script_gets_the_token_and_moves_the_route(lab: HetznerServers) -> None:
    one, _ = lab.hosts.values()
    for host in lab.hosts.values():
        host.write("/etc/route-ip", ROUTE_SCRIPT.encode(), 0o755)
    assert "clients may not reach ha-vip yet" in make_pair(lab, " --routed-by script:/etc/route-ip")
    one.type("cibsecret set ha-vip api_token", stdin=TOKEN)
    client = lab.probe(FLOATING_IP)
    assert client.wait_steady(30) == "one"
    lab.cut("one")
    assert client.wait_steady(30, not_from="one") == "two"


@pytest.mark.skipif(not chromium.is_there(), reason=f"{chromium.PROGRAM} is not installed")
def test_init_asks_for_the_token_without_echo_and_the_page_follows_the_route(lab: HetznerServers, tmp_path: Path) -> None:
    one, _ = lab.hosts.values()
    screen, terminal = pty.openpty()
    init = f"setsid -cw env -i PATH={one.path} crm cluster init --yes -i eth1 --vip {FLOATING_IP} --routed-by hetzner"
    with subprocess.Popen(one.command(init.split()), stdin=terminal, stdout=terminal, stderr=terminal):
        printed = read_until(screen, "API token of Hetzner")
        os.write(screen, f"{TOKEN}\n".encode())
        printed += read_until(screen, "crm cluster join")
    os.close(screen)
    os.close(terminal)
    assert f"Hetzner routes {FLOATING_IP} to one." in printed
    assert TOKEN not in printed

    one.start(["standfast-web", "--listen", "127.0.0.1:0"], lab.folder / "web")
    wait_for(one, "crm web open", "http://")
    with closing(chromium.Chromium(tmp_path / "profile", ("nsenter", "-t", str(one.pid), "-n"))) as browser:
        tab = browser.tab()
        tab.open(one.type("crm web open 2>/dev/null").strip())
        tab.wait(f"Hetzner routes {FLOATING_IP} to one")
        one.type("crm resource unmanage ha-vip")
        lab.api.route(2)
        tab.wait(f"Hetzner routes {FLOATING_IP} to server 2", "clients do not reach ha-vip on one", within_s=40)
        tab.screenshot(tmp_path / "page.png")


def read_until(screen: int, text: str) -> str:
    printed = ""
    while text not in printed:
        printed += os.read(screen, 65536).decode()
    return printed
