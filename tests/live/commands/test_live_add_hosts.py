"""`crm cluster init -N` and `crm cluster add` join remote hosts to the cluster, on all configured links.

A script replaces ssh, because the lab's hosts have no ssh server.
"""

from __future__ import annotations

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import online
from standfast.lab.lab_network import VIP, Lab, path_of_commands, wait_until
from tests.live.rigs.ssh_hosts import reachable_by_ssh

pytestmark = [pytest.mark.live, pytest.mark.timeout(200)]


@pytest.mark.slow
def test_one_command_adds_or_removes_hosts_in_a_cluster_with_two_links() -> None:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Lab(["node-1", "node-2", "node-3"], links=2) as lab, reachable_by_ssh(lab):
        one, two, three = lab.hosts.values()
        for host in lab.hosts.values():
            host.path = f"{lab.folder}:{path_of_commands()}"
        assert "node-2 has joined." in one.type(f"crm cluster init -yq -n berlin -i eth0 -i eth1 -A {VIP} -N node-2")
        assert one.type("crm cluster add node-3") == "node-3 has joined.\n"
        wait_until("all online", lambda: online(two) == online(three) == ["node-1", "node-2", "node-3"], 20)
        assert two.type("crm corosync get nodelist.node.ring1_addr").split() == ["172.16.1.10", "172.16.1.20", "172.16.1.30"]
        assert two.type("crm corosync get totem.cluster_name") == "berlin\n"
        assert "belongs to a cluster" in one.type("crm cluster add node-3", check=False)

        one.type("crm cluster remove node-2 node-3 -y")
        assert (
            two.type("ls /var/lib/standfast /var/lib/pacemaker/cib/cib.xml 2>/dev/null", check=False) == "/var/lib/standfast:\n"
        )
        wait_until("node-1 alone", lambda: online(one) == ["node-1"], 20)
        wait_until("the address is served", lambda: one.holds(VIP), 20)
        for _ in range(2):
            assert one.type("crm cluster stop; echo $?").endswith("0\n")
        one.type("crm cluster restart")
        wait_until("the address is served again", lambda: one.holds(VIP), 30)
