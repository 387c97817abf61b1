"""Run the whole stack on Debian's Corosync, and check that Corosync's tools cannot shut down an active node."""

from __future__ import annotations

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import OnCorosync
from standfast.lab.outage_measurements import Rig

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(180)]


def test_corosync_shutdown_is_refused_while_the_manager_runs() -> None:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    if OnCorosync.missing():
        pytest.skip(OnCorosync.missing())
    with Rig(OnCorosync) as rig:
        rig.start()
        lab_network.wait_until("the watch has seen the address too", rig.watch.holders, 10)
        (holder,) = rig.watch.holders()
        host = rig.lab.hosts[holder]
        assert "manager runs on it" in host.type("corosync-cfgtool -H", check=False)
        assert "Could not shutdown" in host.type("/usr/sbin/corosync-cfgtool -H 2>&1", check=False)
        assert "partition with quorum" in host.type("crm_mon -1")
        assert rig.watch.holders() == [holder]
