"""The rules of the failover IP on live hosts.

* What the scheduler and `crm status` believe is what the kernel has.
* What depends on an address follows it.
* An unmanaged address is left alone.
* A healthy holder that clients reach never yields.
"""

from __future__ import annotations

import signal
import time

import pytest

from standfast.lab.lab_network import VIP, Lab, wait_until
from standfast.lab.outage_measurements import NAMES
from tests.live.addresses.configured_pair import ADDRESS, start, status
from tests.live.addresses.idle_connections import ServingPair
from tests.live.rigs.clean_stop import stop_nodes
from tests.live.rigs.durations import holds_for

pytestmark = [pytest.mark.live, pytest.mark.slow, pytest.mark.thorough]

OUTER_IP = "172.16.1.100"
FORMER_IP = "172.16.0.201"
SERVICE = "primitive service Dummy params state=/run/service op monitor interval=10s\n"


@pytest.fixture
def lab():
    with Lab(list(NAMES), links=2) as made:
        yield made


def ping(lab, address=VIP):
    return lab.client.run(["ping", "-c1", "-W1", address], check=False).returncode == 0


def runs_service(host):
    return host.run(["test", "-e", "/run/service"], check=False).returncode == 0


def test_isolated_node_shows_its_ip_as_suspended_and_stops_the_service_until_it_is_reconnected(lab):
    stack, holder, standby = start(lab, f"{ADDRESS}{SERVICE}group g vip service\n")
    wait_until("the client is served", lambda: ping(lab) and runs_service(holder), 30)
    stack.kill_all(standby)
    wait_until("the holder is alone", lambda: f"OFFLINE: [ {standby.name} ]" in status(holder), 30)
    lab.silence(holder.name)
    wait_until("the status shows the suspension", lambda: "SUSPENDED" in status(holder), 30)
    assert not holder.holds()
    wait_until("the service stops", lambda: not runs_service(holder), 30)
    lab.hear(holder.name)
    wait_until("the service is back", lambda: runs_service(holder), 30)
    assert holder.holds()
    assert "SUSPENDED" not in status(holder)
    assert "fail-count" not in holder.type("cibadmin --query")


@pytest.mark.parametrize("group", ["vip outer", "outer vip"])
@pytest.mark.parametrize("fault", [Lab.cut, Lab.silence])
def test_both_addresses_of_a_gateway_move_when_its_inner_network_fails(lab, group, fault):
    outer = f"primitive outer IPaddr2 params ip={OUTER_IP} cidr_netmask=24 op monitor interval=10s\n"
    _, holder, standby = start(lab, f"{ADDRESS}{outer}group gateway {group}\n")
    wait_until("the client is served", lambda: ping(lab) and holder.holds(OUTER_IP), 30)
    fault(lab, holder.name)
    wait_until("both addresses have moved", lambda: lab.holders() == lab.holders(OUTER_IP) == [standby.name], 15, 0.2)


def test_unmanaged_address_survives_a_pulled_cable_and_frozen_or_killed_daemons(lab):
    stack, holder, standby = start(lab, ADDRESS)
    holder.type("crm configure property maintenance-mode=true")
    wait_until("the lease is off", lambda: "dynamic" not in holder.type(f"ip -o address show to {VIP}"), 30)
    wait_until("the standby knows", lambda: "unmanaged" in status(standby), 30)
    watch, since_s = lab.watch(), time.monotonic()
    lab.cut(holder.name)
    holds_for("the holder's cable is cut", 3)
    lab.heal(holder.name)
    wait_until("both are online", stack.is_settled, 60)
    holder.signal_all(signal.SIGSTOP)
    holds_for("the holder is frozen", 4)
    holder.signal_all(signal.SIGCONT)
    wait_until("both are online", stack.is_settled, 60)
    for host in (standby, holder):
        stack.kill_all(host)
    holds_for("no daemon runs", 3)
    assert (watch.lost_s(holder.name, since_s), watch.two_holders_s(since_s)) == (None, 0)
    assert ping(lab)


def test_address_stays_up_when_a_node_in_maintenance_restarts_and_is_leased_when_maintenance_ends(lab):
    stack, holder, standby = start(lab, ADDRESS)
    holder.type(f"crm node maintenance {holder.name}")
    wait_until("the standby knows", lambda: "maintenance" in status(standby), 30)
    watch, since_s = lab.watch(), time.monotonic()

    stop_nodes(holder)
    assert "dynamic" not in holder.type(f"ip -o address show to {VIP}")
    stack.boot_host(holder)
    # An attempt of the standby to start the address would be over by then.
    holds_for("the address is permanent", 8, lambda: "dynamic" not in holder.type(f"ip -o address show to {VIP}"))

    holder.type(f"crm node ready {holder.name}")
    wait_until("the lease is on", lambda: "dynamic" in holder.type(f"ip -o address show to {VIP}"), 30)
    assert (watch.lost_s(holder.name, since_s), watch.two_holders_s(since_s)) == (None, 0)


def test_address_that_is_deleted_and_refreshed_in_maintenance_outlives_the_cluster(lab):
    _, holder, standby = start(lab, ADDRESS)
    holder.type("crm configure property maintenance-mode=true")
    wait_until("the lease is off", lambda: "dynamic" not in holder.type(f"ip -o address show to {VIP}"), 30)
    watch, since_s = lab.watch(), time.monotonic()

    holder.type("crm configure delete vip")
    holder.type("crm resource refresh vip")
    holder.type("crm --wait configure property maintenance-mode=false")
    stop_nodes(standby, holder)

    assert "dynamic" not in holder.type(f"ip -o address show to {VIP}")
    assert watch.lost_s(holder.name, since_s) is None
    assert ping(lab)


def test_cut_off_standby_sends_no_gratuitous_arp_for_the_failover_ip(lab):
    stack, holder, standby = start(lab, ADDRESS)
    standby.run(["ping", "-c1", "172.16.0.200"])  # Only the silence of its own neighbours tells a node that it is cut off.
    announcements = f"iifname p-{standby.name} arp saddr ip {VIP} counter"
    rules = f"{announcements}; iifname p-{standby.name} drop; oifname p-{standby.name} drop;"
    watch, since_s = lab.watch(), time.monotonic()
    assert ping(lab)
    lab.switch.run(["nft", f"table bridge cut {{ chain f {{ type filter hook forward priority 0; {rules} }}; }}"])
    assert ping(lab)
    wait_until("the standby has decided", lambda: standby.holds() or "SUSPENDED" in status(standby), 30)
    holds_for("the standby does not take the address", 2, lambda: not standby.holds())
    assert "counter packets 0 " in lab.switch.run(["nft", "list table bridge cut"]).stdout
    lab.switch.run(["nft", "delete table bridge cut"])
    wait_until("both are online", stack.is_settled, 60)
    wait_until("one holder is left", lambda: len(lab.holders()) == 1, 30)
    assert (lab.holders(), watch.lost_s(holder.name, since_s)) == ([holder.name], None)


@pytest.mark.timed
@pytest.mark.parametrize(("address", "has_former_client"), [(VIP, False), (VIP, True), ("fd00::100", False)])
def test_client_that_arrives_just_before_the_holder_dies_reaches_the_standby_at_once(lab, address, has_former_client):
    """A client that hears no announcement keeps the dead holder's MAC for 15 s at least."""
    for number, host in enumerate((lab.client, *lab.hosts.values()), 1):
        host.run(["ip", "address", "add", f"fd00::{number}/64", "dev", "eth0", "nodad"])
    stack, holder, standby = start(lab, f"primitive vip IPaddr2 params ip={address} op monitor interval=10s\n", address)
    wait_until("both are online", stack.is_settled, 60)
    if has_former_client:
        lab.client.run(["sh", "-ec", f"ip address add {FORMER_IP}/24 dev eth0; ping -c1 -I {FORMER_IP} {VIP}"])
        lab.client.run(["sh", "-ec", f"ip address del {FORMER_IP}/24 dev eth0; ip neighbour flush all"])
    holder.signal_all(signal.SIGSTOP)
    assert ping(lab, address)
    lab.cut(holder.name)
    waited_s = wait_until("the client is served", lambda: ping(lab, address), 70)
    print(f"served after {waited_s:.1f} s")
    assert waited_s < 10
    assert standby.holds(address)


def test_address_restart_caused_by_a_group_edit_resets_no_client_connections(lab):
    with ServingPair(lab) as pair:
        pair.start()
        clients = pair.connect(VIP, 10)
        pair.wait_until_known(pair.second, {VIP: 10})
        watch, since_s = lab.watch(), time.monotonic()
        crm = "primitive new IPaddr2 params ip=172.16.0.101 cidr_netmask=24\ngroup g new ip0\n"
        pair.first.write("/tmp/edit.crm", crm.encode())
        pair.first.type("crm --wait configure load update /tmp/edit.crm")
        wait_until("the address has restarted", lambda: watch.lost_s(pair.first.name, since_s) and pair.first.holds(), 30)
        holds_for("no connection is reset", 1.5, lambda: clients.reset_count == 0)


@pytest.mark.timed
def test_standby_takes_over_from_a_dead_holder_once_the_switch_is_powered_on_again(lab):
    """The survivor's carrier returns, and the client's answer shows that the switch forwards."""
    stack, holder, standby = start(lab, f"{ADDRESS}{SERVICE}group g service vip\n")
    wait_until("the client is served", lambda: ping(lab), 30)
    stack.wait_until_ready()
    for host in (standby, holder):
        host.run(["ip", "link", "del", "eth1"], check=False)  # Otherwise the second network would still give the host a carrier.
        lab.cut(host.name)
    stack.kill_all(holder)
    wait_until("the survivor knows that it is cut off", lambda: "this host is cut off" in stack.log(standby).read_text(), 30)
    holds_for("the service does not start without a carrier", 2, lambda: not runs_service(standby))
    lab.heal(standby.name)
    back_s = wait_until("the service and its address run", lambda: runs_service(standby) and standby.holds(), 60, 0.1)
    print(f"measured back_s: {back_s:.1f}")
    assert back_s < 20, "a port that may not be forwarding yet is given 35 s"


def test_verify_recommends_lease_0_for_an_ipv6_address_on_a_forwarding_host(lab):
    _, holder, _ = start(lab, ADDRESS)
    holder.type("sysctl -w net.ipv6.conf.all.forwarding=1")
    holder.type("crm configure primitive gateway IPaddr2 params ip=2001:db8:1::1 cidr_netmask=64 nic=eth0")
    for command in ("crm verify", "crm configure verify"):
        assert "set lease=0" in holder.type(command, check=False), command
    holder.type("crm --wait resource param gateway set lease 0")
    assert "lease" not in holder.type("crm configure verify")
    lifetime = "ip -o address show to 2001:db8:1::1"
    wait_until(
        "the address has no lifetime", lambda: any("valid_lft forever" in host.type(lifetime) for host in lab.hosts.values()), 30
    )
