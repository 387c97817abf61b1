"""`standfast migrate` keeps what real Pacemaker knew and no probe can find, and pcs keeps its checkpoints."""

from __future__ import annotations

import shutil

import pytest

from standfast.lab.lab_network import Lab, is_possible, wait_until
from tests.live.rigs.migration_commands import begin, check, finish

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.skipif(shutil.which("pcs") is None, reason="Debian's pcs is not installed"),
]

UNPROBED_IP = "172.16.0.101"
RESOURCES = f"""\
primitive blocked ocf:heartbeat:Dummy op monitor interval=2s on-fail=block
primitive halted ocf:heartbeat:Dummy op monitor interval=2s on-fail=stop
primitive recovered ocf:heartbeat:Dummy op monitor interval=2s
primitive unprobed ocf:heartbeat:Dummy op monitor interval=2s
primitive unprobed-ip IPaddr2 params ip={UNPROBED_IP} cidr_netmask=24 op monitor interval=2s
location first {{ blocked halted recovered }} 10: test-node-1
location second unprobed resource-discovery=never 10: test-node-2
location second-ip unprobed-ip resource-discovery=never 10: test-node-2
"""
STATE = "/run/resource-agents/Dummy-{}.state"


def running(hosts: Lab) -> list[str]:
    line = f"for n in blocked halted recovered unprobed; do test -e {STATE.format('$n')} && echo $n; done"
    return [" ".join(host.type(line, check=False).split()) for host in hosts.hosts.values()]


@pytest.mark.timeout(400)
def test_failed_and_unprobed_resources_keep_their_state_in_a_migration(lab: Lab) -> None:
    one, two = lab.hosts.values()
    one.type("crm -F configure load update -; crm_resource --wait", stdin=RESOURCES)
    one.type(f"for n in blocked halted recovered; do rm {STATE.format('$n')}; done")
    wait_until("all three have failed", lambda: one.type("crm_mon -1f").count("fail-count=") == 3, 30, 0.5)
    one.type("crm_resource --wait")
    assert running(lab) == ["recovered", "unprobed"]
    assert "keep their state" in check(one)[1]

    finish(lab, begin(lab, one), begin(lab, two))
    one.type("crm_resource --wait")
    status = one.type("crm_mon -1rf")
    print(status)
    assert running(lab) == ["recovered", "unprobed"]
    assert ("(blocked)" in status, status.count("fail-count=")) == (True, 3)
    wait_until("the keeper leases the address", lambda: "dynamic" in two.type(f"ip addr show to {UNPROBED_IP}"), 20)
    two.type(f"rm {STATE.format('unprobed')}")
    wait_until("its new monitor recovers the service", lambda: "unprobed" in "".join(running(lab)), 30, 0.5)

    # A node writes its whole history again after each change of membership.
    two.type("crm configure property no-quorum-policy=ignore; crm cluster stop")
    one.type("crm_resource --wait")
    assert running(lab) == ["recovered unprobed", ""]
    one.type("crm resource cleanup")
    wait_until("the cleanup ends the blocks", lambda: running(lab)[0] == "blocked halted recovered unprobed", 30, 0.5)

    # pcs calls the tools where the packages put them. The mounts exist only on this host of the lab.
    one.type("for tool in cibadmin crm_mon crm_rule; do mount --bind $(command -v $tool) /usr/sbin/$tool; done")
    one.type("crm_attribute -n mistake -v made")
    newest = one.type("pcs config checkpoint").splitlines()[-1].split()[1].rstrip(":")
    assert "mistake" in one.type(f"pcs config checkpoint diff {newest} live")
    one.type(f"pcs config checkpoint restore {newest}")
    assert "mistake" not in one.type("cibadmin -Q")
