"""Test DRBD's resource agent and fence-peer handler under faults. stand_in_drbd.py replaces the kernel module."""

from __future__ import annotations

import pytest

from standfast.lab.lab_network import Lab, is_possible, wait_until
from tests.live.rigs.drbd_cluster import DrbdCluster, missing
from tests.live.rigs.live_faults import NAMES

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(600),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.skipif(bool(missing()), reason=missing()),
]
BACK_S = 120.0


def test_address_follows_the_drbd_primary_and_the_disks_resync() -> None:
    with Lab(list(NAMES)) as lab:
        cluster = DrbdCluster(lab)
        before = cluster.serves()
        wait_until("both disks are the same", cluster.replicates, BACK_S, 0.2)

        cluster.first.type(f"crm node standby {before}")
        now = cluster.serves(without=before)
        cluster.first.type(f"crm node online {before}")
        wait_until("both disks are the same", cluster.replicates, BACK_S, 0.2)
        assert "fail-count" not in cluster.first.type("cibadmin -Q -o status"), "a planned switchover is no failure"

        lab.hosts[now].type("drbdadm down r0")
        wait_until("the cluster has seen it", lambda: "fail-count" in cluster.first.type("cibadmin -Q -o status"), BACK_S, 0.2)
        before = cluster.serves()
        wait_until("both disks are the same", cluster.replicates, BACK_S, 0.2)

        lab.cut(before)
        now = cluster.serves(without=before)
        handlers = (lab.folder / "drbd.log").read_text().splitlines()
        assert f"{now}: crm-fence-peer: 5" in handlers, "nobody has fenced the lost host, so the handler must not believe it (7)"

        # If the link returns while the host is stopping DRBD, its handler cannot remove the fence constraint.
        wait_until("the host without quorum has stopped DRBD", lambda: not cluster.kernels()[before]["up"], BACK_S, 0.2)
        lab.heal(before)
        # Poll the Primary, so that it usually notices the connection first. The peer must still remove the constraint.
        wait_until("the Primary is connected", lambda: "connection:Connected" in lab.hosts[now].type("drbdsetup events2"), BACK_S)
        wait_until("both disks are the same", cluster.replicates, BACK_S, 0.2)
        assert cluster.serves() == now
        assert not any(kernel["split_brain"] for kernel in cluster.kernels().values())
