"""A host of a pair that starts alone runs a service, and the address in front of it, only if it was the last to run."""

from __future__ import annotations

import pytest

from standfast.lab import lab_network
from standfast.lab.lab_network import VIP, Host, Lab, wait_until

pytestmark = [pytest.mark.live, pytest.mark.slow, pytest.mark.timeout(400)]

BACK_S = 60.0


def runs_service(host: Host) -> bool:
    return f"is running on: {host.name}" in host.type("crm resource status app", check=False)


def test_lone_host_runs_the_service_and_its_address_only_if_it_ran_last() -> None:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Lab(["node-1", "node-2"]) as lab:
        one, two = lab.hosts.values()
        two.type("crm cluster join", stdin=one.type(f"crm cluster init --vip {VIP}/24 --yes").split()[-1])
        one.type("crm configure property dc-deadtime=2s; crm configure primitive app ocf:heartbeat:Dummy")
        one.type("crm -w configure group service ha-vip app")
        assert "lone-boot" not in one.type("crm doctor", check=False)
        one.type("crm cluster stop")
        wait_until("the peer runs alone", lambda: runs_service(two), BACK_S)

        two.type("crm cluster restart")
        wait_until("it runs the service again", lambda: two.holds(VIP) and runs_service(two), BACK_S)
        two.type("crm cluster stop")

        one.type("crm cluster start")
        why = "its data may be older than that of node-2"
        wait_until("the host that stopped first says why it waits", lambda: why in one.type("crm status", check=False), BACK_S)
        assert "corosync-quorumtool -W" in one.type("crm -w status", check=False)
        assert not runs_service(one)
        assert not one.holds(VIP)
        one.type("corosync-quorumtool -W")
        wait_until("the override starts both", lambda: one.holds(VIP) and runs_service(one), BACK_S)

        one.type("crm configure property lone-boot=wait")
        assert "crm configure property lone-boot=serve" in one.type("crm doctor", check=False)
