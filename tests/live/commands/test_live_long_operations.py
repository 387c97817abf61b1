"""Run the maintenance commands that no other live test covers, in the order in which an operator would need them."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest

from standfast.lab.cluster_stacks import online
from standfast.lab.lab_network import VIP, Host, Lab, is_possible, path_of_commands, wait_until
from tests.live.rigs.ssh_hosts import reachable_by_ssh

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(300),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
]

WAIT_S = 40.0
VALUE = "crm resource param web show fake"


@pytest.fixture
def lab() -> Iterator[Lab]:
    """Yield a two-node cluster with a failover IP and the service `web`."""
    with Lab(["node1", "node2"]) as made, reachable_by_ssh(made):
        for host in made.hosts.values():
            host.path = f"{made.folder}:{path_of_commands()}"
        one, two = made.hosts.values()
        one.type(f"crm cluster init --vip {VIP}/24 --yes")
        two.type("crm cluster join -c node1")
        one.type("crm -w configure primitive web Dummy params fake=80")
        yield made


def see(count: int, *hosts: Host) -> None:
    wait_until(f"{count} nodes are online", lambda: all(len(online(host)) == count for host in hosts), WAIT_S)


def test_saved_configuration_restores_the_cluster_after_a_bad_change_or_the_loss_of_all_hosts(lab: Lab) -> None:
    one, two = lab.hosts.values()
    restore = "crm configure load replace /tmp/cluster.crm"
    one.type("crm configure save /tmp/cluster.crm; crm -w resource param web set fake 81")
    plan = one.type(r"printf 'load replace /tmp/cluster.crm\ncommit --plan\n' | crm configure", check=False)
    assert ("web is reloaded" in plan, one.type(VALUE)) == (True, "81\n"), plan
    one.type("crm -w configure primitive extra Dummy")
    assert "crm resource stop extra" in one.type(restore, check=False)
    one.type(f"crm -w resource stop extra && {restore}")
    assert one.type(VALUE) == "80\n"

    inputs = re.findall(r"/var/lib/standfast/pengine/\S+", one.type("crm history transitions"))
    saved = [one.type(f"CIB_file={path} crm configure save /tmp/before.crm && cat /tmp/before.crm") for path in inputs]
    assert any("fake=81" in text for text in saved)

    for host in (two, one):
        host.type("crm cluster stop && rm -r /var/lib/standfast/*")
    for host in (one, two):
        host.type("crm cluster start")
    see(2, one, two)
    one.type(restore)
    wait_until("the address is served", lab.holders, WAIT_S)
    assert two.type(VALUE) == "80\n"


def test_merge_conflict_after_a_split_brain_can_be_previewed_and_resolved(lab: Lab) -> None:
    one, two = lab.hosts.values()
    lab.part()
    see(1, one, two)
    one.type("crm resource param web set fake 443")
    two.type("crm resource param web set fake 8080")
    lab.part(healed=True)
    see(2, one, two)
    wait_until("the conflict is listed", lambda: "is in force" in one.type("crm configure conflicts", check=False), WAIT_S)
    conflict, before = one.type("crm configure conflicts").split()[0], one.type(VALUE)
    assert "web is reloaded" in one.type(f"crm configure conflicts take {conflict} --plan", check=False)
    one.type(f"crm configure conflicts keep {conflict}")
    assert one.type(VALUE) == before
    assert conflict not in one.type("crm configure conflicts")
