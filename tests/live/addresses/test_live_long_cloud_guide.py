"""Types docs/clouds.md with each of its variants. Only addresses, table ids and the script's folder are those of the lab."""

from __future__ import annotations

import sys

import pytest

from standfast.lab.cluster_stacks import wait_for_cluster
from standfast.lab.hetzner_api import FLOATING_IP_ID, TOKEN
from standfast.lab.lab_network import Host, is_possible, wait_until
from standfast.lab.rented_servers import (
    API_ADDRESS,
    FLOATING_IP,
    SUBNET_IP,
    AwsServers,
    AzureServers,
    HetznerServers,
    RentedServers,
)
from tests.live.rigs.cloud_guide import CONFIGURE, DOCTOR, DRILL, INIT_BY_VARIANT, RESTART, SET_DRIVER, SET_TOKEN, STATUS

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(300),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
]

NAMES = ["one", "two"]
PATIENCE_S = 60
GUIDE_IP = "203.0.113.7"
ROUTE_SCRIPT = f"""#!/bin/sh
me=$(curl -sf http://{API_ADDRESS}/hetzner/v1/metadata/instance-id)
call() {{ echo "Authorization: Bearer $API_TOKEN" | curl -sSf -m 5 -H @- "$@"; }}
url=http://{API_ADDRESS}/v1/floating_ips/{FLOATING_IP_ID}
case $1 in
  who-am-i) echo "$me" ;;
  routed-to) answer=$(call $url) && echo "$answer" | sed -E 's/.*"server": ([0-9]*).*/\\1/' ;;
  route-to-me) call $url/actions/assign -d "{{\\"server\\": $me}}" && sleep 1 ;;
esac
"""
SERVICE = "import socket\nlistener = socket.create_server(('', 80))\nwhile True: listener.accept()[0].close()"
NO_PINGS = f"table ip lb {{ chain c {{ type filter hook forward priority 0; ip daddr {SUBNET_IP} ip protocol icmp drop; }}; }}"
PUBLIC_ZONE = """table inet firewalld {
  chain filter_IN_public_allow { tcp dport 80 accept; udp dport 7777 accept; }
  chain filter_INPUT {
    type filter hook input priority 10; ct state established,related accept; iifname lo accept
    jump filter_IN_public_allow; meta l4proto icmp accept; reject
  }
}"""
"""The rules of firewalld's default zone, in which the ports of the service and of the lab's client are open."""
FIREWALL_CMD = b"""#!/bin/sh
for word; do
  port=${word#*=}; rule="${port#*/} dport ${port%/*} accept"
  case $word in
    --get-default-zone) echo public ;;
    --query-port=*) nft list table inet firewalld | grep -q "$rule" || exit 1 ;;
    --add-port=*) nft add rule inet firewalld filter_IN_public_allow $rule ;;
  esac
done
"""


def make_pair(lab: RentedServers, init: str) -> tuple[Host, Host]:
    one, two = lab.hosts.values()
    token = one.type(f"HCLOUD_TOKEN={TOKEN} {init} --yes").partition("crm cluster join <<< ")[2].split()[0]
    two.type("crm cluster join", stdin=token)
    wait_for_cluster([one, two])
    return one, two


def wait_for(host: Host, command: str, text: str) -> None:
    wait_until(f"{text!r} in the output of {command}", lambda: text in host.type(command, check=False), PATIENCE_S, 0.5)


def assert_fails_over(lab: RentedServers) -> None:
    client = lab.probe(lab.floating_ip)
    holder = client.wait_steady(PATIENCE_S)
    wait_for(lab.hosts[holder], DOCTOR, "OK")
    lab.cut(holder)
    assert client.wait_steady(PATIENCE_S, not_from=holder)


def test_hetzner_pair_takes_a_new_token_and_a_second_address_and_a_restart_ends_a_ceded_route() -> None:
    with HetznerServers(NAMES) as lab:
        one, _ = make_pair(lab, INIT_BY_VARIANT["hetzner"].replace(GUIDE_IP, FLOATING_IP))
        client = lab.probe(FLOATING_IP)
        one.type(SET_TOKEN, stdin="revoked")
        wait_for(one, DOCTOR, SET_TOKEN)
        one.type(SET_TOKEN, stdin=TOKEN)

        lab.api.further_ips["192.0.2.101"] = None
        one.type(f"{CONFIGURE}; crm resource secret second set api_token {TOKEN}")
        wait_until("the second address is routed", lambda: lab.api.further_ips["192.0.2.101"], PATIENCE_S)
        wait_for(one, DOCTOR, "OK")

        lab.cluster_prefix = "203.0.113."
        lab.part()
        assert client.wait_steady(PATIENCE_S, not_from="one") == "two"
        lab.cut("two")
        wait_for(one, DOCTOR, RESTART)
        one.type(RESTART)
        assert client.wait_steady(PATIENCE_S, not_from="two") == "one"


def test_hetzner_pair_with_two_links_fails_over_with_one_write_while_the_rate_limit_is_used_up() -> None:
    with HetznerServers(NAMES) as lab:
        init = INIT_BY_VARIANT["hetzner, two links"].replace(GUIDE_IP, FLOATING_IP).replace("enp7s0", "eth1")
        one, two = make_pair(lab, init)
        assert f"ring1_addr: {two.further[0]}" in one.read("/etc/corosync/corosync.conf")
        wait_for(one, DOCTOR, "OK")
        wait_until("the standby has read the route", lambda: any(each.server == 2 for each in lab.api.requests), PATIENCE_S)
        lab.cut("one")
        lab.api.requests_left = 0
        wait_for(two, STATUS, f"Hetzner routes {FLOATING_IP} to two")
        assert lab.probe(FLOATING_IP).wait_steady(PATIENCE_S) == "two"
        assert lab.api.accepted_writes == 2, "one for the first start, and one for the takeover"


@pytest.mark.parametrize("is_set_later", [False, True])
def test_secondary_address_on_aws_is_unassigned_when_it_stops_and_fails_over(is_set_later: bool) -> None:
    pytest.importorskip("moto", reason="needs moto")
    with AwsServers(NAMES, SUBNET_IP) as lab:
        one, _ = make_pair(lab, INIT_BY_VARIANT["aws"].removesuffix(" --routed-by aws" * is_set_later))
        if is_set_later:
            one.type(SET_DRIVER)
        wait_for(one, STATUS, f"AWS routes {SUBNET_IP} to one")
        one.type("crm resource stop ha-vip")
        wait_until("the address is unassigned", lambda: not lab.routed_host(), PATIENCE_S)
        one.type("crm resource start ha-vip")
        assert_fails_over(lab)


@pytest.mark.parametrize("variant", ["aws-eip", "aws-route"])
def test_elastic_ip_and_route_on_aws_follow_a_failover(variant: str) -> None:
    """The lab does not translate an Elastic IP, so only the API shows where that one is."""
    pytest.importorskip("moto", reason="needs moto")
    with AwsServers(NAMES, FLOATING_IP) as lab:
        ip = lab.api.allocate_elastic_ip() if variant == "aws-eip" else FLOATING_IP
        tables = f"{lab.api.route_table},{lab.api.add_route_table()}"
        one, two = make_pair(lab, INIT_BY_VARIANT[variant].replace(GUIDE_IP, ip).replace("rtb-0a1b,rtb-2c3d", tables))
        wait_for(one, STATUS, f"AWS routes {ip} to one")
        lab.cut("one")
        wait_for(two, STATUS, f"AWS routes {ip} to two")
        assert variant == "aws-eip" or lab.probe(ip).wait_steady(PATIENCE_S) == "two"


def test_pair_with_firewalld_behind_a_load_balancer_passes_a_drill_and_reports_a_closed_probe_port() -> None:
    with AzureServers(NAMES) as lab:
        lab.switch.run(["nft", NO_PINGS])
        for host in lab.hosts.values():
            host.write("/etc/stand-ins/firewall-cmd", FIREWALL_CMD, 0o755)
            host.path = f"/etc/stand-ins:{host.path}"
            host.run(["nft", PUBLIC_ZONE])
            host.start([sys.executable, "-c", SERVICE], lab.folder / "service")
        one, two = make_pair(lab, INIT_BY_VARIANT["probe-port"])
        wait_for(one, "crm drill --plan", "to two")
        said = one.type(DRILL.replace("crm", "crm -F") + " 2>&1")
        print(said)
        assert ("The drill passed" in said, said.count(f"{SUBNET_IP}:80: ")) == (True, 2)
        assert "would not work" not in one.type(f"{DOCTOR}; crm what-if all", check=False)

        two.type("nft flush chain inet firewalld filter_IN_public_allow; firewall-cmd --add-port=5405/udp --add-port=7777/udp")
        wait_until("doctor names the standby", lambda: "--add-port=62500/tcp" in one.type(DOCTOR, check=False), 90, 1)
        print(one.type(f"{DOCTOR}; {STATUS}", check=False))
        two.type("firewall-cmd --zone=public --add-port=62500/tcp")
        lab.cut("one")
        assert lab.probe(SUBNET_IP).wait_steady(PATIENCE_S, not_from="one") == "two"


def test_pair_with_a_script_fails_over() -> None:
    with HetznerServers(NAMES) as lab:
        for host in lab.hosts.values():
            host.write("/etc/route-ip", ROUTE_SCRIPT.encode(), 0o755)
        one, _ = make_pair(lab, INIT_BY_VARIANT["script"].replace(GUIDE_IP, FLOATING_IP).replace("/usr/local/sbin", "/etc"))
        one.type(SET_TOKEN, stdin=TOKEN)
        assert_fails_over(lab)
