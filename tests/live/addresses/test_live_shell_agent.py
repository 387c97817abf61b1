"""`meta native=false` runs the shell agent IPaddr2 instead of the built-in one."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.lab.lab_network import VIP
from standfast.lab.outage_measurements import Rig

pytestmark = [
    pytest.mark.live,
    pytest.mark.slow,
    pytest.mark.skipif(not Path("/usr/lib/ocf/resource.d/heartbeat/IPaddr2").exists(), reason="resource-agents is not installed"),
]

ADDRESS_CLONE = """\
primitive ip IPaddr2 params ip=172.16.0.110 unique_clone_address=true meta native=false
clone ips ip meta globally-unique=true clone-max=2 clone-node-max=2
"""
WAIT = "crm_resource --wait --timeout 60s"


def test_native_false_runs_the_shell_agent_from_the_next_start_until_the_stop(patient_cluster: Rig) -> None:
    lab = patient_cluster.lab
    holder = lab.hosts[lab.holders()[0]]
    holder.type("crm configure load update -", stdin=ADDRESS_CLONE)
    holder.type(WAIT)
    assert [len(lab.holders(address)) for address in ("172.16.0.110", "172.16.0.111")] == [1, 1]

    holder.type(f"crm resource meta ha-vip set native false; {WAIT}")
    assert "forever" not in holder.type(f"ip addr show to {VIP}"), "the keeper goes on leasing the running address"
    holder.type(f"crm resource stop ha-vip; {WAIT}")
    assert lab.holders() == []
    holder.type(f"crm resource start ha-vip; {WAIT}")
    [name] = lab.holders()
    assert "valid_lft forever" in lab.hosts[name].type(f"ip addr show to {VIP}")

    holder.type(f"crm -F configure delete ha-vip; {WAIT}")
    assert lab.holders() == []
    assert "Failed Resource Actions" not in holder.type("crm_mon -1")
