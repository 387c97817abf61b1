"""With old-data=wait, a DRBD secondary is current only while its agent's score says that it is connected and up to date."""

from __future__ import annotations

import pytest

from standfast.base.drbd_scores import lowest_score_of_mirror
from standfast.cib.data_copies import read_data_copies
from tests.support.cluster import SimulatedCluster, simulated_cluster
from tests.support.small_site import FailingAgents

CONNECTED, DISCONNECTED, SYNCING, ONLY_CONSISTENT = 10000, 1000, 10, 0
CONSTRAINT = "drbd-fence-by-handler-r0-mirror"
SERVICES = """<clone id="mirror"><meta_attributes id="m">
  <nvpair id="m-promotable" name="promotable" value="true"/><nvpair id="m-old-data" name="old-data" value="wait"/>
</meta_attributes><primitive id="disk" class="ocf" provider="linbit" type="drbd">
<instance_attributes id="p"><nvpair id="p-resource" name="drbd_resource" value="r0"/></instance_attributes><operations>
  <op id="promoted" name="monitor" interval="3s" role="Promoted"/><op id="unpromoted" name="monitor" interval="4s"/>
</operations></primitive></clone>"""
LOSE_WRITES = '<meta_attributes id="risk"><nvpair id="risk-1" name="split-brain" value="lose-writes"/></meta_attributes>'


def rate(pair: SimulatedCluster, node: str, score: int) -> None:
    pair.shell.type(f"crm node status-attr {node} set master-disk {score}")


def mirrored_pair() -> SimulatedCluster:
    """Return a pair whose primary is n1. No handler sets a constraint, so only the record can bar n2."""
    pair = simulated_cluster(2, parts=[FailingAgents()], meeting_s=2)
    pair.shell.define("property stonith-enabled=false no-quorum-policy=ignore")
    rate(pair, "n1", CONNECTED)
    pair.configure("n1", "resources", SERVICES, "create")
    pair.run(2)
    rate(pair, "n2", CONNECTED)
    pair.run(5)
    assert (primaries(pair), current(pair)) == (["n1"], ("n1", "n2"))
    return pair


def primaries(pair: SimulatedCluster) -> list[str]:
    return [node for node, _ in pair.part(FailingAgents).promoted]


def current(pair: SimulatedCluster) -> tuple[str, ...]:
    return read_data_copies(pair.root).by_resource["disk"].current


@pytest.mark.slow
def test_returned_secondary_is_current_only_after_its_resync() -> None:
    pair = mirrored_pair()
    pair.lose("n2")
    pair.run(2)
    pair.power_on("n2")
    pair.run(5)
    assert ("n2", "disk") in pair.running
    for score in (ONLY_CONSISTENT, DISCONNECTED, SYNCING):
        rate(pair, "n2", score)
        pair.run(5)
        assert current(pair) == ("n1",)
    rate(pair, "n2", CONNECTED)
    pair.run(1)
    assert current(pair) == ("n1", "n2")


@pytest.mark.slow
@pytest.mark.parametrize(("disconnected_s", "successors"), [(3, ["n2"]), (40, [])])
def test_secondary_succeeds_a_dead_primary_unless_it_had_long_been_disconnected(
    disconnected_s: int, successors: list[str]
) -> None:
    pair = mirrored_pair()
    pair.shell.type("crm resource meta mirror set split-brain lose-writes")
    rate(pair, "n2", DISCONNECTED)
    pair.run(disconnected_s)
    pair.lose("n1")
    pair.run(60)
    assert primaries(pair) == successors


@pytest.mark.slow
def test_secondary_of_a_plain_pair_succeeds_a_silent_primary_only_if_the_owner_accepts_lost_writes() -> None:
    pair = mirrored_pair()
    pair.lose("n1")
    pair.run(10)
    assert primaries(pair) == []
    pair.configure("n2", "rsc_defaults", LOSE_WRITES, "create")
    pair.run(5)
    assert primaries(pair) == ["n2"]


@pytest.mark.slow
def test_doctor_says_how_a_disconnected_secondary_catches_up_and_names_the_constraint() -> None:
    pair = mirrored_pair()
    rate(pair, "n2", DISCONNECTED)
    pair.run(40)
    assert "let DRBD connect and sync" in pair.shell.crm("n2", "doctor")[2]
    pair.shell.define(f"location {CONSTRAINT} mirror rule $role=Master -inf: #uname ne n1")
    pair.run(40)
    assert CONSTRAINT in pair.shell.crm("n2", "doctor")[2]

    pair.lose("n1")
    pair.run(60)
    assert "crm node accept-old-data n2" in pair.shell.crm("n2", "doctor")[2]
    pair.shell.crm("n2", "node", "accept-old-data", "n2", is_forced=True)
    pair.run(60)
    assert f"crm configure delete {CONSTRAINT}" in pair.shell.crm("n2", "doctor")[2]


@pytest.mark.parametrize(
    ("parameters", "node_count", "score"),
    [
        ({}, 3, DISCONNECTED),
        ({"adjust_master_score": "0 1 2 3"}, 2, 3),
        ({"adjust_master_score": "3 2 1 0"}, 2, CONNECTED),
        ({"adjust_master_score": "0 1 x"}, 2, CONNECTED),
        ({"remove_master_score_if_peer_primary": "true"}, 2, 0),
    ],
)
def test_score_of_a_mirror_follows_the_parameters(parameters: dict[str, str], node_count: int, score: int) -> None:
    assert lowest_score_of_mirror(parameters, node_count) == score
