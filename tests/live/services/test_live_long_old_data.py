"""Beside a witness, a host that has missed data waits, says for whom, and serves once its owner accepts the loss."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from standfast.lab import lab_network
from standfast.lab.lab_network import VIP, Host, Lab, wait_until
from tests.live.rigs.durations import holds_for

pytestmark = [pytest.mark.live, pytest.mark.slow, pytest.mark.timeout(400)]

BACK_S = 60.0
CONFIGURATION = """
primitive db ocf:pacemaker:Stateful op monitor interval=2s role=Promoted op monitor interval=3s role=Unpromoted
clone db-clone db meta promotable=true
primitive app ocf:pacemaker:Dummy op monitor interval=10s
colocation ip-with-primary inf: ha-vip db-clone:Promoted
"""


@pytest.fixture
def lab() -> Iterator[Lab]:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Lab(["node-1", "node-2", "third"]) as made:
        yield made


def set_up(lab: Lab) -> tuple[Host, Host]:
    """Create the cluster, and return the host of the primary and that of the replica."""
    one, two, third = lab.hosts.values()
    two.type("crm cluster join", stdin=one.type(f"crm cluster init --vip {VIP}/24 --yes").split()[-1])
    third.type("crm cluster join", stdin=one.type("crm cluster invite --witness").split()[-1])
    one.type("crm -w configure load update -", stdin=CONFIGURATION)
    wait_until("a primary has the address", lambda: primary_of(one) and lab.holders() == [primary_of(one)], BACK_S)
    return (one, two) if primary_of(one) == one.name else (two, one)


def primary_of(asked: Host) -> str:
    lines = asked.type("crm_resource --locate -r db-clone", check=False).splitlines()
    return next((line.split()[-2] for line in lines if line.endswith(("Promoted", "Master"))), "")


def current_nodes(asked: Host) -> str:
    return asked.type("cibadmin -Q --xpath \"//copies[@id='db']\"", check=False).partition('current="')[2].partition('"')[0]


def boot_replica_that_has_missed_data(lab: Lab, primary: Host, replica: Host) -> None:
    wait_until("both are current", lambda: current_nodes(primary) == "node-1 node-2", BACK_S)
    lab.cut_power(replica.name)
    wait_until("the primary serves alone", lambda: current_nodes(primary) == primary.name, BACK_S)
    lab.cut_power(primary.name)
    lab.restore_power(replica.name)
    replica.type("crm cluster start")
    cause = f"{replica.name} has missed what {primary.name} served"
    wait_until("the status names the awaited host", lambda: cause in replica.type("crm status", check=False), BACK_S)
    holds_for("nothing serves", 3, lambda: not primary_of(replica) and not replica.holds(VIP))


def test_replica_waits_for_a_silent_primary_once_the_witness_was_removed(lab: Lab) -> None:
    primary, replica = set_up(lab)
    wait_until("both are current", lambda: current_nodes(primary) == "node-1 node-2", BACK_S)
    said = primary.type("crm -w cluster remove third --yes 2>&1")
    print(said)
    assert "failover of db is by hand" in said
    forecast = f"waits for {primary.name}, which is silent"
    wait_until("the status foresees the wait", lambda: forecast in " ".join(primary.type("crm status").split()), BACK_S)
    said = primary.type("crm doctor")
    assert said.startswith("OK")
    assert "Hint: the cluster's key was not changed after the removal of third" in said

    lab.cut_power(primary.name)
    wait_until("other services fail over", lambda: replica.name in replica.type("crm resource status app", check=False), BACK_S)
    for command in ("crm status", "crm doctor"):
        said = " ".join(replica.type(command, check=False).split())
        assert f"to lose for good whatever was written without {replica.name}: crm node accept-old-data {replica.name}" in said
    for command in ("crm doctor", "crm status", "script -qc 'crm status' /dev/null"):
        assert f"the replica waits for {primary.name}" in replica.type(command, check=False).splitlines()[0]
    assert "it may have the newest data of db" in replica.type(f"crm cluster remove {primary.name} --yes 2>&1", check=False)
    assert not primary_of(replica)
    print(replica.type(f"crm -w node accept-old-data {replica.name} --yes"))
    wait_until("the replica serves", lambda: primary_of(replica) == replica.name and replica.holds(VIP), BACK_S)


def test_replica_that_was_off_waits_until_its_old_data_is_accepted(lab: Lab) -> None:
    primary, replica = set_up(lab)
    boot_replica_that_has_missed_data(lab, primary, replica)
    override = f"crm node accept-old-data {replica.name}"
    for command in ("crm status", "crm doctor", "crm resource why db-clone", "crm resource why app", "crm resource why ha-vip"):
        said = replica.type(command, check=False)
        print(f"# {command}\n{said}")
        assert override in " ".join(said.split())

    print(replica.type(f"crm -w node accept-old-data {replica.name} --yes"))
    wait_until("the replica serves", lambda: primary_of(replica) == replica.name and replica.holds(VIP), BACK_S)
    assert f"is running on: {replica.name}" in replica.type("crm resource status app")
    lab.restore_power(primary.name)
    primary.type("crm cluster start")
    wait_until("the old primary follows", lambda: current_nodes(replica) == "node-1 node-2", BACK_S)
    assert primary_of(replica) == replica.name
