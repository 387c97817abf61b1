"""A witness joins a pair with one command, decides a split, and costs the pair nothing when it fails or is removed."""

from __future__ import annotations

import re
import signal
import time
from collections.abc import Iterator

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import online
from standfast.lab.engine_clusters import CONF_PATH
from standfast.lab.lab_network import VIP, Host, Lab, wait_until
from tests.live.rigs import earlier_release

pytestmark = [pytest.mark.live, pytest.mark.slow, pytest.mark.timeout(400)]

BACK_S = 60.0
POLICY = "crm_attribute --query --quiet --name no-quorum-policy"
APP_STATE = "stat -c %y /run/resource-agents/Dummy-app.state 2>/dev/null"
"""Prints when `app` was started on this host, and nothing if it does not run there."""


@pytest.fixture
def lab() -> Iterator[Lab]:
    """Create a pair that holds the failover IP on its first node, and a third host."""
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Lab(["node-1", "node-2", "third"]) as made:
        one, two, _ = made.hosts.values()
        two.type("crm cluster join", stdin=one.type(f"crm cluster init --vip {VIP}/24 --yes").split()[-1])
        yield made


def votes(host: Host) -> str:
    return host.type("corosync-quorumtool -s", check=False).partition("Total votes:")[2].split()[0]


def test_witness_joins_fails_and_leaves_while_the_address_stays_where_it_is(lab: Lab) -> None:
    one, two, third = lab.hosts.values()
    one.type("crm configure primitive app ocf:heartbeat:Dummy; crm -w resource secret app set fake hunter2")
    pair_conf, engines = one.read(CONF_PATH), [host.named("sf-engine") for host in (one, two)]
    probe = lab.probe()
    assert probe.wait_steady(BACK_S) == one.name
    start_s = time.monotonic()
    states = [host.type(APP_STATE, check=False) for host in (one, two)]
    assert any(states)

    assert "joined as a witness" in third.type("crm cluster join", stdin=one.type("crm cluster invite --witness").split()[-1])
    assert (votes(one), online(one)) == ("3", [one.name, two.name])
    assert "two_node" not in one.read(CONF_PATH)
    assert f"Witness: third ({third.address}) is online" in two.type("crm status")
    assert "already has the witness third" in two.type("crm cluster invite --witness", check=False)
    assert "this host is a witness" in third.type("crm status", check=False)
    assert 'standfast_witness_online{node="third"} 1.0' in one.type("standfast-exporter --once")
    assert not re.search(r"scrape_success\S* 0", third.type("standfast-exporter --once"))
    assert third.type("crm doctor").startswith("OK: this host is the witness of node-1 and node-2")
    assert "a witness cannot invite hosts" in third.type("crm cluster invite", check=False)
    assert not third.named("sf-manager") + third.named("sf-keeper")
    assert not third.type("grep -rl hunter2 /var/lib/standfast /var/lib/pacemaker /run/standfast 2>/dev/null", check=False)

    third.signal_all(signal.SIGSTOP)
    wait_until("the hung witness is given up", lambda: votes(one) == "2", BACK_S)
    assert "if a node now fails or is stopped, the cluster loses quorum" in one.type("crm status")
    assert "the witness third is offline" in one.type("crm doctor", check=False)
    assert 'standfast_witness_online{node="third"} 0.0' in one.type("standfast-exporter --once")
    assert "no service stays down" not in one.type("crm what-if all", check=False)
    third.signal_all(signal.SIGCONT)
    wait_until("it is back", lambda: votes(one) == "3", BACK_S)

    one.type("crm cluster remove third --yes")
    assert one.read(CONF_PATH) == pair_conf
    assert "2Node" in one.type("corosync-quorumtool -s")
    assert [host.named("sf-engine") for host in (one, two)] == engines
    assert [host.type(APP_STATE, check=False) for host in (one, two)] == states
    assert probe.served_by(start_s) == [one.name]


def test_with_a_witness_a_holder_that_is_cut_off_gives_the_address_up(lab: Lab) -> None:
    one, two, third = lab.hosts.values()
    third.type("crm cluster join", stdin=one.type("crm cluster invite --witness").split()[-1])
    lab.cut(one.name)
    wait_until("only the peer has the address", lambda: two.holds(VIP) and not one.holds(VIP), BACK_S)
    assert "WITHOUT quorum" in one.type("crm status", check=False)
    assert third.type("crm doctor", check=False).startswith("WARNING: node-1 does not get the vote of this witness")


def test_new_witness_ends_the_policy_ignore_once_and_its_removal_leaves_a_pair_that_serves_alone(lab: Lab) -> None:
    one, two, third = lab.hosts.values()
    one.type("crm configure property no-quorum-policy=ignore; crm_attribute --delete --name lone-boot")
    invitation = one.type("crm cluster invite --witness 2>&1")
    assert "no-quorum-policy becomes stop once the witness has joined" in invitation
    assert two.type(POLICY).strip() == "ignore"
    third.type("crm cluster join", stdin=invitation.split()[-1])
    wait_until("the policy obeys the witness", lambda: two.type(POLICY).strip() == "stop", BACK_S)
    one.type("crm -w configure property no-quorum-policy=freeze")
    assert two.type(POLICY).strip() == "freeze"

    assert "lone-boot is now serve" in one.type("crm cluster remove third --yes 2>&1")
    for host in (one, two):
        lab.cut_power(host.name)
    lab.restore_power(two.name)
    two.type("crm cluster start")
    wait_until("the host that has booted alone has the address", lambda: two.holds(VIP), BACK_S)


def test_stop_of_a_node_needs_force_while_the_witness_is_offline(lab: Lab) -> None:
    one, two, third = lab.hosts.values()
    third.type("crm cluster join", stdin=one.type("crm cluster invite --witness").split()[-1])
    third.type("crm cluster stop")
    assert "the other nodes would lose quorum" in two.type("! crm cluster stop 2>&1")
    assert online(one) == [one.name, two.name]
    assert "the other nodes would lose quorum" in two.type("crm --force cluster stop 2>&1")


def test_first_process_of_a_container_joins_with_the_token_and_needs_it_only_once(lab: Lab) -> None:
    one, _, third = lab.hosts.values()
    variable = re.search(r"-e (STANDFAST_TOKEN=\S+)", one.type("crm cluster invite --witness"))[1]
    for each in (variable, "STANDFAST_TOKEN=expired"):
        third.start(["env", each, "standfast", "container"], lab.folder / "container.out")
        wait_until("the witness votes", lambda: votes(one) == "3", BACK_S)
        third.signal_all(signal.SIGKILL)
        wait_until("it is gone", lambda: votes(one) == "2", BACK_S)


def test_host_with_an_earlier_release_is_refused_before_it_is_listed(lab: Lab) -> None:
    one, _, third = lab.hosts.values()
    third.path, before = earlier_release.install(earlier_release.SIXTH, lab.folder / "old"), one.read(CONF_PATH)
    for invite in ("crm cluster invite", "crm cluster invite --witness"):
        assert "release is too old" in third.type("crm cluster join", stdin=one.type(invite).split()[-1], check=False)
    assert one.read(CONF_PATH) == before
