"""If a host's clock jumps by an hour, every node reports the skew until it is corrected."""

from __future__ import annotations

import pytest

from standfast.lab import lab_network
from standfast.lab.lab_network import Lab, wait_until
from tests.live.rigs import clock_jumps
from tests.live.rigs.live_faults import ThreeHosts

pytestmark = pytest.mark.live


@pytest.mark.slow
def test_clock_skew_is_reported_on_every_host_until_it_is_corrected() -> None:
    if not lab_network.is_possible() or clock_jumps.missing():
        pytest.skip(clock_jumps.missing() or "hosts are built out of namespaces: that needs root, unshare and setpriv")
    with Lab(["test-node-1", "test-node-2", "test-node-3"]) as lab:
        stack = ThreeHosts(lab)
        stack.prepare()
        stack.boot()
        stack.configure()
        hosts, third = lab.hosts.values(), lab.hosts["test-node-3"]
        wait_until("all is well", lambda: all("OK:" in h.type("crm cluster health", check=False) for h in hosts), 60, 0.3)
        clock_jumps.set_ahead(third, 3600)
        said = "the clock of test-node-3 is 1 h 0 min ahead"
        wait_until("it is told", lambda: all(said in h.type("crm status") for h in hosts), 20, 0.3)
        assert f"WRONG: {said}" in third.type("crm cluster health", check=False)
        clock_jumps.set_ahead(third, 0)
        wait_until("it is no longer told", lambda: all(said not in h.type("crm status") for h in hosts), 20, 0.3)
