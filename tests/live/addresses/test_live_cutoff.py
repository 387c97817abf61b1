"""Isolate one of two hosts that run with no-quorum-policy=ignore, mostly without a loss of carrier.

The isolated host can then detect the fault only from the lack of traffic. It must release the address long before the network
heals, so that no client ever sees two holders.
"""

from __future__ import annotations

import time
from collections.abc import Callable

import pytest

from standfast.lab.cluster_stacks import wait_for_cluster
from standfast.lab.lab_network import CLIENT_IP, Host, wait_until
from standfast.lab.outage_measurements import Rig
from tests.live.rigs.durations import holds_for
from tests.repeats import long_repeats

pytestmark = pytest.mark.live

AFTER_MERGE_S = 2.0
ISOLATED_S = 3.0
"""How long a host stays isolated. It checks every 2 s whether it still is."""
DROP = "table bridge cut {{ chain f {{ type filter hook forward priority 0; iifname {0} drop; oifname {0} drop; }}; }}"


def silence(rig: Rig, host: Host) -> Callable[[], object]:
    """Detach the host's port from the switch, and return a function that undoes this.

    This simulates a wrong VLAN, or the failure of an upstream switch.
    """
    rig.lab.silence(host.name)
    return lambda: rig.lab.hear(host.name)


def firewall(rig: Rig, host: Host) -> Callable[[], object]:
    """Make the switch drop all frames from and to the host, and return a function that undoes this."""
    done = rig.lab.switch.run(["nft", DROP.format(f"p-{host.name}")], check=False)
    if done.returncode:
        pytest.skip(f"no nft in bridges here: {done.stderr}")
    return lambda: rig.lab.switch.run(["nft", "delete table bridge cut"])


def served(rig: Rig, not_from: str = "") -> tuple[Host, Host]:
    """Wait until the client is served, and return the serving host and the other host."""
    name = rig.probe.wait_steady(20, not_from=not_from)
    assert name, "nobody serves"
    other = next(host for host in rig.lab.hosts.values() if host.name != name)
    return rig.lab.hosts[name], other


def up(rig: Rig) -> tuple[Host, Host]:
    """Start and configure both nodes. Return the host that serves the client, and the other host."""
    rig.start()
    return served(rig)


def watch_the_merge(rig: Rig) -> None:
    """Wait until the nodes are one cluster again, and then for as long as a second holder would need to show itself."""
    rig.stack.wait_until_ready()
    holds_for("the nodes are one cluster", AFTER_MERGE_S)


@pytest.mark.slow
@pytest.mark.parametrize("cut", long_repeats([silence, firewall], kept=1))
def test_isolated_holder_releases_the_address_and_does_not_take_it_back(
    rig: Rig, cut: Callable[[Rig, Host], Callable[[], object]]
) -> None:
    holder, other = up(rig)
    start_s = time.monotonic()
    heal = cut(rig, holder)
    served(rig, not_from=holder.name)
    wait_until("the cut-off host lets go", lambda: holder.name not in rig.watch.holders(), 10)
    print(f"measured let_go_s: {(rig.watch.lost_s(holder.name, start_s) or 0) - start_s:.2f}")
    wait_until("its manager knows of the release", lambda: "SUSPENDED" in holder.type("crm status"), 10, 0.2)
    status = holder.type("crm status")
    assert f"Started {holder.name} (SUSPENDED: not served there now)" in status
    assert "returned 'OCF_DEGRADED' (172.16.0.100 is suspended on this node: this node is cut off on eth0" in status
    assert "fail-count" not in holder.type("cibadmin --query"), "nothing is counted"
    holds_for("only the other host has the address", ISOLATED_S, lambda: rig.watch.holders() == [other.name])
    healed_s = time.monotonic()
    heal()
    watch_the_merge(rig)
    assert rig.watch.two_holders_s(healed_s) == 0
    assert rig.probe.served_by(healed_s) == [other.name]
    assert f"Started {other.name}" in holder.type("crm status")


@pytest.mark.thorough
def test_isolated_standby_never_takes_the_address(rig: Rig) -> None:
    """The standby has talked to the client, so the client's silence shows that the standby is cut off."""
    holder, other = up(rig)
    other.run(["ping", "-c1", CLIENT_IP])
    rig.lab.silence(other.name)
    cut_s = time.monotonic()
    wait_until("the standby knows that it is cut off", lambda: "SUSPENDED" in other.type("crm status", check=False), 20)
    healed_s = time.monotonic()
    rig.lab.hear(other.name)
    watch_the_merge(rig)
    assert rig.watch.two_holders_s(cut_s) == 0
    assert (served_by := rig.probe.served_by(healed_s)) == [holder.name], (served_by, rig.stack.log(other).read_text()[-2000:])
    assert rig.watch.holders() == [holder.name]


@pytest.mark.timed
@pytest.mark.thorough
def test_isolated_standby_that_knows_no_other_host_yields_when_it_is_reconnected(rig: Rig) -> None:
    """Such a standby must take the address, because it would hear the same silence if the holder had died with its guests."""
    holder, other = up(rig)
    rig.lab.silence(other.name)
    cut_s = time.monotonic()
    wait_until("the standby has the address", other.holds, 20)
    holds_for("the standby is isolated", ISOLATED_S)
    healed_s = time.monotonic()
    rig.lab.hear(other.name)
    watch_the_merge(rig)
    assert rig.watch.two_holders_s(healed_s) < 1.5
    assert rig.probe.served_by(cut_s) == rig.watch.holders() == [holder.name]
    assert rig.watch.lost_s(holder.name, cut_s) is None


@pytest.mark.thorough
def test_lone_survivor_restores_the_address_when_its_link_returns(rig: Rig) -> None:
    holder, other = up(rig)
    rig.stack.kill_all(other)
    wait_for_cluster([holder])
    for _ in range(2):
        assert holder.holds()
        rig.lab.cut(holder.name)
        wait_until("nothing is held without a carrier", lambda: not holder.holds(), 5)
        # The kernel may merge changes of the carrier that are less than a second apart.
        holds_for("nothing is held without a carrier", 1, lambda: not holder.holds())
        rig.lab.heal(holder.name)
        back_s = time.monotonic()
        wait_until("the address is back with the link", holder.holds, 10)
        print(f"measured back_s: {time.monotonic() - back_s:.2f}")
        holds_for("the address stays", 1.5, holder.holds)
    holder.type("crm_resource --wait --timeout 30")
    assert f"Started {holder.name}" in holder.type("crm status")


@pytest.mark.long
@pytest.mark.thorough
def test_host_reconnected_to_a_slow_switch_port_does_not_take_the_address(rig: Rig) -> None:
    """The carrier returns 150 ms before the port forwards frames.

    That is too short for the host to check whether its neighbours answer, but long enough to probe for the address and take it.
    """
    holder, other = up(rig)
    for _ in range(2):
        rig.lab.cut(holder.name)
        served(rig, not_from=holder.name)
        wait_for_cluster([other])
        wait_for_cluster([holder])
        healed_s = time.monotonic()
        rig.lab.heal(holder.name, 0.15)
        watch_the_merge(rig)
        assert rig.watch.two_holders_s(healed_s) == 0
        assert rig.probe.served_by(healed_s) == [other.name]
        holder, other = other, holder


@pytest.mark.thorough
def test_survivor_keeps_the_address_on_a_network_without_other_hosts(rig: Rig) -> None:
    """There is no client and no gateway: the two nodes have never seen another host."""
    rig.stack.boot()
    rig.lab.silence("client")
    rig.stack.configure()
    wait_until("somebody holds it", lambda: len(rig.watch.holders()) == 1, 20)
    holder = rig.lab.hosts[rig.watch.holders()[0]]
    other = next(host for host in rig.lab.hosts.values() if host is not holder)
    rig.stack.wait_until_ready()
    rig.stack.kill_all(holder)
    wait_until("the survivor takes it", other.holds, 20)
    taken_s = time.monotonic()
    holds_for("the survivor keeps it", 4, lambda: rig.watch.lost_s(other.name, taken_s) is None and other.holds())
    assert "OCF_DEGRADED" not in other.type("crm status")


@pytest.mark.timed
@pytest.mark.thorough
def test_carrier_loss_moves_the_address_to_the_other_node_at_once(rig: Rig) -> None:
    holder, other = up(rig)
    rig.lab.cut(holder.name)
    start_s = time.monotonic()
    served(rig, not_from=holder.name)
    assert (rig.watch.lost_s(holder.name, start_s - 1) or 1e9) - start_s < 1.5
    assert other.holds()
