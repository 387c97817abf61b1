"""A failover IP moves to a host where its health check succeeds, and stays in place if the check fails on every host."""

from __future__ import annotations

from functools import partial

import pytest

from standfast.lab.lab_network import Host, wait_until
from standfast.lab.outage_measurements import Rig
from standfast.shell.hosts.create_cluster import FailoverIpHealthCheck

pytestmark = pytest.mark.live

VIP = "172.16.0.100"


def serve(host: Host) -> None:
    """Make the health check succeed on `host`."""
    host.type("touch /run/web-is-up")


@pytest.mark.slow
def test_failed_health_check_moves_the_ip_unless_the_check_fails_on_every_host(patient_cluster: Rig) -> None:
    hosts = list(patient_cluster.lab.hosts.values())
    for host in hosts:
        serve(host)
    text = FailoverIpHealthCheck((("check", "test -e /run/web-is-up"),), "1s").configuration("ha-vip", "web")
    hosts[0].type(f"crm configure load update - <<'X'\n{text}X")
    wait_until("each host has its verdict", lambda: hosts[0].type("crm_mon -1 -A").count(": 1") == 2, 20, 0.2)
    patient_cluster.stack.wait_until_ready()  # The address may be moving to the host whose check succeeded first.
    holder = next(host for host in hosts if host.holds(VIP))
    other = next(host for host in hosts if host is not holder)

    holder.type("rm /run/web-is-up")
    wait_until("it goes where the check succeeds", partial(other.holds, VIP), 20)

    other.type("rm /run/web-is-up")
    reason = "the check `test -e /run/web-is-up` fails{}: exit code 1".format
    wait_until("both are told as failed", lambda: other.type("crm status").count(reason("")) == 2, 20, 0.2)
    other.type("crm_resource --wait --timeout 30")
    assert other.holds(VIP), "where the check succeeds nowhere, the address stays"
    assert reason(f" on {other.name}") in other.type("crm resource why ha-vip")
    moved = f"was moved from {holder.name} to {other.name} because {reason(f' on {holder.name}')}; not served for"
    assert moved in other.type("crm history")
    assert 'cause="check-failed"' in other.type("standfast-exporter --once")

    serve(holder)
    wait_until("it follows", partial(holder.holds, VIP), 20)
    wait_until("what is over is no failure any more", lambda: other.type("crm status").count(reason("")) == 1, 20, 0.2)
