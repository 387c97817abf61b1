"""Doctor names the constraint of DRBD's fence-peer handler while it bars a host."""

from __future__ import annotations

import pytest

from tests.support.cluster import simulated_cluster
from tests.support.small_site import FailingAgents

CONSTRAINT = "drbd-fence-by-handler-r0-mirror"
SERVICES = """property stonith-enabled=false no-quorum-policy=ignore
primitive disk ocf:heartbeat:Dummy op monitor interval=10s role=Promoted op monitor interval=11s role=Unpromoted
clone mirror disk meta promotable=true old-data=wait
primitive export ocf:heartbeat:Dummy op monitor interval=10s
colocation with-primary inf: export mirror:Promoted
order after-primary Mandatory: mirror:promote export:start"""


@pytest.mark.slow
def test_doctor_names_the_constraint_beside_a_running_primary_and_offers_no_command_that_deletes_it() -> None:
    pair = simulated_cluster(2, parts=[FailingAgents()], meeting_s=2)
    pair.shell.type("crm node attribute n1 set master-disk 10000")
    pair.shell.define(SERVICES, f"location {CONSTRAINT} mirror rule $role=Master -inf: #uname ne n1")
    pair.run(5)
    problem = pair.shell.doctor("n1")["problems"][0]
    assert problem["findings"][0]["what"] == f"DRBD's handler has set the constraint {CONSTRAINT}, so n2 cannot take mirror over"
    assert problem["commands"] == []
