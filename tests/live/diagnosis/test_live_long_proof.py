"""On live hosts, the continuous failure prediction appears in `crm status` on each node, as an alert, and in the exporter."""

from __future__ import annotations

import re

import pytest

from standfast.lab.lab_network import Host, wait_until
from standfast.lab.outage_measurements import Rig

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(600)]

AGENT = b'#!/bin/sh\n[ "$CRM_alert_kind" != proof ] || echo "$CRM_alert_rc $CRM_alert_desc" >> /dev/shm/verdicts\n'


def verdict(host: Host) -> str:
    """Return the verdict in `crm status` if it is current and the nodes have run their readiness tests."""
    lines = [line.removeprefix("  * ") for line in host.type("crm status").splitlines()]
    verdicts = [line for line in lines if re.match(r"Any one node can fail|Unproven: |If \S+ fails, ", line)]
    return "".join(line for line in verdicts if "outdated" not in line and "has not tested" not in line)


def test_every_node_warns_if_the_next_host_failure_would_harm_a_service(cluster: Rig) -> None:
    hosts = cluster.lab.hosts
    (holder,) = cluster.lab.holders()
    (other,) = set(hosts) - {holder}
    for host in hosts.values():
        host.write("/run/verdict-agent", AGENT, 0o755)
    hosts[holder].type("crm configure alert verdicts /run/verdict-agent")
    hosts[holder].type("crm cluster readiness")  # Without a terminal, `what-if all` does not wait for a node's first tests.

    assert f"ha-vip has never run on {other} (crm drill ha-vip)" in hosts[holder].type("crm what-if all")
    hosts[holder].type("crm -F drill")
    wait_until("both have a verdict", lambda: all(map(verdict, hosts.values())), 300, 5)
    for host in hosts.values():
        assert re.fullmatch(r"Any one node can fail: worst outage [01]\.\d+ s.*", verdict(host))
        assert "can fail" not in host.type("crm_mon -1; crm status xml")
    assert f'standfast_proof_host_loss_seconds{{node="{holder}"}}' in hosts[other].type("standfast-exporter --once")

    harm = f"If {holder} fails, ha-vip stays down: "
    planned = hosts[other].type("crm configure", stdin=f"location never ha-vip -inf: {other}\ncommit --plan\n", check=False)
    assert f"after this change, if {holder} fails, ha-vip stays down" in planned
    hosts[other].type(f"crm configure location never ha-vip -inf: {other}")
    wait_until("both warn", lambda: all(verdict(host).startswith(harm) for host in hosts.values()), 200, 5)
    for host in hosts.values():
        wait_until("the agent is told", lambda host=host: f"1 {harm}" in host.type("cat /dev/shm/verdicts", check=False), 30, 1)
    assert 'standfast_proof_harmed_services{effect="stays down",kind="host"' in hosts[holder].type("standfast-exporter --once")
    assert harm in hosts[holder].type("crm what-if all")
