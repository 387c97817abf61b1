"""The fixture of the tests that migrate from a running Pacemaker."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from standfast.lab.cluster_stacks import Pacemaker
from standfast.lab.engine_clusters import NAMES
from standfast.lab.lab_network import CLIENT_IP, Lab, wait_until
from tests.live.rigs.migration_commands import is_serving

RESOURCES = f"""\
primitive svc ocf:heartbeat:Dummy op monitor interval=10s
primitive gw ocf:pacemaker:ping params host_list={CLIENT_IP} attempts=1 dampen=1s op monitor interval=10s timeout=60s
primitive db ocf:pacemaker:Stateful op monitor interval=10s role=Promoted op monitor interval=11s role=Unpromoted
clone gw-clone gw
clone db-clone db meta promotable=true
colocation svc-with-ip inf: svc ha-vip
location ip-needs-gw ha-vip rule -inf: not_defined pingd or pingd lte 0
property no-quorum-policy=stop
"""
"""The address depends on a transient attribute and on quorum. The node that migrates last loses quorum for a while."""


@pytest.fixture
def lab() -> Iterator[Lab]:
    """Yield two hosts on which real Pacemaker runs the failover IP, a colocated service and two clones."""
    if missing := Pacemaker.missing():
        pytest.skip(missing)
    with Lab(list(NAMES)) as made:
        stack = Pacemaker(made)
        stack.prepare()
        stack.boot()
        stack.configure()
        host = made.hosts[NAMES[0]]
        host.type("crm -F configure load update -", stdin=RESOURCES)
        wait_until("all resources run", lambda: is_serving(host.type("crm_mon -1")), 60, 0.5)
        host.type("crm_resource --wait")
        yield made
