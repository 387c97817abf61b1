"""Tests of a member whose manager announces itself late, because its disk stalls while it saves the agreed CIB."""

from __future__ import annotations

import pytest

from tests.support.cluster import SimulatedCluster, simulated_cluster
from tests.support.configuration import DUMMY, VIP, options
from tests.support.fencing import Fencing, device, fenced
from tests.support.steps import install_view_while_disk_stalls, starts_and_stops


def cluster_without_fencing(holder: str) -> SimulatedCluster:
    rig = simulated_cluster(nodes=3)
    rig.configure_all(
        "n1",
        ("crm_config", options(stonith_enabled="false"), "modify"),
        ("resources", DUMMY, "create"),
        ("constraints", f'<rsc_location id="l" rsc="dummy" node="{holder}" score="100"/>', "create"),
    )
    rig.run(1)
    assert rig.where()["dummy"] == holder
    rig.ran.clear()
    return rig


@pytest.mark.parametrize(("holder", "stalled_s"), [("n1", 2), ("n3", 9)])
def test_service_of_a_late_member_does_not_start_elsewhere(holder: str, stalled_s: int) -> None:
    """Found by simulation seed 9501639."""
    rig = cluster_without_fencing(holder)
    install_view_while_disk_stalls(rig, holder, 1, 2, 3)
    rig.run(stalled_s)
    rig.disk_done(holder)
    rig.run(12)
    assert starts_and_stops(rig) == []
    assert rig.where()["dummy"] == holder


def test_service_starts_elsewhere_if_the_late_member_stays_silent_for_ten_seconds() -> None:
    rig = cluster_without_fencing("n3")
    install_view_while_disk_stalls(rig, "n3", 1, 2, 3)
    rig.run(9.6)  # Installing the view has taken 0.3 s.
    assert starts_and_stops(rig) == []
    rig.run(0.2)
    assert starts_and_stops(rig) == ["n1 Dummy start"]


def test_service_of_a_lost_node_starts_as_soon_as_the_late_member_has_announced_itself() -> None:
    rig = cluster_without_fencing("n3")
    rig.host("n3").is_up = False
    install_view_while_disk_stalls(rig, "n2", 1, 2)
    rig.run(3)
    rig.disk_done("n2")
    rig.run(0.2)
    assert starts_and_stops(rig) == ["n1 Dummy start"]


@pytest.mark.slow
@pytest.mark.parametrize("delay", ["2s", "5s"])
def test_delayed_fencing_is_cancelled_if_its_target_rejoins_but_announces_itself_late(delay: str) -> None:
    """The shorter delay ends before a coordinator is chosen, and the longer one afterwards."""
    rig = fenced(3, device(pcmk_host_list="n1 n2 n3", pcmk_delay_base=delay))
    rig.install(1, 2)
    rig.run(1)
    assert rig.fencings("n1") == [("n3", "reboot", "pending", "")]
    install_view_while_disk_stalls(rig, "n3", 1, 2, 3)
    rig.run(8)
    rig.disk_done("n3")
    rig.run(12)
    assert [line for line in rig.part(Fencing).asked if "reboot" in line] == []


@pytest.mark.slow
def test_rejoined_member_is_fenced_if_it_never_announces_itself() -> None:
    rig = fenced(3, device(pcmk_host_list="n1 n2 n3", pcmk_delay_base="2s"))
    rig.install(1, 2)
    rig.run(1)
    install_view_while_disk_stalls(rig, "n3", 1, 2, 3)
    rig.run(13)
    assert [line.partition(" ")[2] for line in rig.part(Fencing).asked if "reboot" in line] == ["reboot n3"]


def test_failover_ip_does_not_wait_for_a_late_member() -> None:
    rig = cluster_without_fencing("n3")
    install_view_while_disk_stalls(rig, "n3", 1, 2, 3)
    rig.run(3)
    rig.configure("n1", "resources", VIP, "create")
    rig.run(2)
    assert len(rig.holders()) == 1
    assert starts_and_stops(rig) == []


def test_delayed_start_is_dropped_when_the_membership_changes() -> None:
    rig = cluster_without_fencing("n3")
    install_view_while_disk_stalls(rig, "n3", 1, 2, 3)
    rig.run(4)
    rig.host("n2").is_up = False
    rig.install(1, 3)
    rig.disk_done("n3")
    rig.run(12)
    assert starts_and_stops(rig) == []
    assert rig.where()["dummy"] == "n3"


@pytest.mark.parametrize("does_announce_itself", [True, False])
def test_wait_request_is_not_answered_while_a_late_member_may_still_announce_itself(does_announce_itself: bool) -> None:
    rig = cluster_without_fencing("n1")
    install_view_while_disk_stalls(rig, "n3", 1, 2, 3)
    rig.run(3)

    assert rig.ask("n2", "wait") == {}
    if does_announce_itself:
        rig.disk_done("n3")
    rig.run(0.5 if does_announce_itself else 8)

    assert rig.host("n2").answers[rig.requests][0]["stable"]
