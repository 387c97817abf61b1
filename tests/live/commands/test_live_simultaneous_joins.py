"""Two hosts that run `crm cluster join` at the same moment both join."""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import online
from standfast.lab.lab_network import Lab, wait_until

pytestmark = [pytest.mark.live, pytest.mark.timeout(200)]


@pytest.mark.slow
def test_second_host_waits_until_the_first_has_joined() -> None:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Lab(["node-1", "node-2", "node-3"]) as lab, ThreadPoolExecutor() as pool:
        first, *others = lab.hosts.values()
        first.type("crm cluster init -y")
        first.type(r"printf '# B\374ro\n' >> /etc/corosync/corosync.conf")  # A comment in Latin-1 stops no join.
        token = json.loads(first.type("crm -o json cluster invite --count 2"))["token"]

        answers = list(pool.map(lambda host: host.type("crm cluster join -y", stdin=token), others))

        assert all("has joined" in answer for answer in answers)
        wait_until("all online", lambda: online(first) == list(lab.hosts), 20)
