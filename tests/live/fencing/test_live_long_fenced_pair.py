"""Fencing in a pair that `init` and `join` have made: beside a witness, and after a lone boot."""

from __future__ import annotations

from collections.abc import Iterator
from types import SimpleNamespace

import pytest

from standfast.engine.embedded.lone_run import LONE_RUN_FILE
from standfast.lab import lab_network
from standfast.lab.lab_network import VIP, Host, Lab, wait_until
from tests.live.rigs.durations import holds_for
from tests.live.rigs.power_switch import AGENT, MOUNT, Switch

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(300)]

BACK_S = 60.0
LONE_RUN_PATH = f"/var/lib/standfast/engine/{LONE_RUN_FILE}"
FENCING_S = 9
"""By this time, a node that is lost or unseen would have been fenced."""

CONFIGURATION = """\
primitive switch stonith:fence_lab params folder={folder} pcmk_host_list="node-1 node-2 third"
primitive app ocf:heartbeat:Dummy
primitive cache ocf:heartbeat:Dummy
clone cache-everywhere cache
order app-after-vip ha-vip app
colocation app-with-vip inf: app ha-vip
property stonith-enabled=true dc-deadtime=2s
"""


@pytest.fixture
def lab() -> Iterator[Lab]:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Lab(["node-1", "node-2", "third"]) as made:
        yield made


@pytest.fixture
def switch(lab: Lab) -> Iterator[Switch]:
    """Create a pair with a check, a clone, a service on its first node, and a device that could fence any host."""
    (folder := lab.folder / "switch").mkdir()
    one, two, _ = lab.hosts.values()
    for host in (one, two):
        host.run(["sh", "-c", MOUNT])
        host.write("/usr/sbin/fence_lab", AGENT.encode(), 0o755)
    two.type("crm cluster join", stdin=one.type(f"crm cluster init --vip {VIP}/24 --check /bin/true --yes").split()[-1])
    one.type("crm -w configure load update -", stdin=CONFIGURATION.format(folder=folder))
    made = Switch(SimpleNamespace(lab=lab), folder)
    yield made
    made.close()


def runs(host: Host, resource: str) -> bool:
    return f"is running on: {host.name}" in host.type(f"crm resource status {resource}", check=False)


def boot(lab: Lab, switch: Switch, host: Host) -> None:
    """Start a host that has lost power, with nothing left of what it ran."""
    (switch.folder / f"{host.name}.off").unlink(missing_ok=True)
    lab.restore_power(host.name)
    host.type("crm cluster start")


def test_witness_is_never_fenced_and_decides_which_node_is(lab: Lab, switch: Switch) -> None:
    one, two, third = lab.hosts.values()
    third.type("crm cluster join", stdin=one.type("crm cluster invite --witness").split()[-1])
    lab.silence(third.name)
    holds_for("nobody is fenced", FENCING_S, lambda: switch.thrown_s == {})
    assert "is OFFLINE" in one.type("crm status")
    assert "third" in one.type("stonith_admin --reboot third", check=False)
    assert (switch.thrown_s, runs(one, "app")) == ({}, True)
    lab.hear(third.name)
    wait_until("the witness is back", lambda: "is online" in one.type("crm status"), BACK_S)

    lab.silence(one.name)
    wait_until("the peer takes over", lambda: two.holds(VIP) and runs(two, "app"), BACK_S)
    assert list(switch.thrown_s) == [one.name]


def test_hosts_that_boot_without_hearing_each_other_do_not_fence_in_a_loop(lab: Lab, switch: Switch) -> None:
    one, two, _ = lab.hosts.values()
    lab.cut_power(one.name)
    wait_until("the peer takes over", lambda: runs(two, "app"), BACK_S)
    wait_until("it has stored that it runs alone", lambda: two.type(f"cat {LONE_RUN_PATH}", check=False) == "1\n", BACK_S)
    lab.cut_power(two.name)
    switch.thrown_s.clear()
    lab.part()

    boot(lab, switch, one)
    wait_until("its clones run", lambda: runs(one, "ha-vip-check") and runs(one, "cache"), BACK_S)
    holds_for("nobody is fenced", FENCING_S, lambda: switch.thrown_s == {})
    assert (switch.thrown_s, runs(one, "app"), lab.holders()) == ({}, False, [])

    boot(lab, switch, two)
    wait_until("the host that ran last fences its peer, and runs the service", lambda: runs(two, "app"), BACK_S)
    assert list(switch.thrown_s) == [one.name]

    switch.thrown_s.clear()
    boot(lab, switch, one)
    holds_for("nobody is fenced", FENCING_S, lambda: switch.thrown_s == {})
    assert (switch.thrown_s, runs(one, "app"), runs(two, "app"), lab.holders()) == ({}, False, True, [two.name])

    lab.part(healed=True)
    wait_until("they meet", lambda: "Online: [ node-1 node-2 ]" in one.type("crm_mon -1"), BACK_S)
    one.type("crm_resource --wait --timeout 30s")
    assert (switch.thrown_s, lab.holders(), runs(two, "app")) == ({}, [two.name], True)
