"""Options that start, stop or move a service, and that no simulated day draws, do on live hosts what the manual says."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

import pytest

from standfast.lab import lab_network
from standfast.lab.lab_network import VIP, Host, Lab, wait_until
from tests.live.rigs.power_switch import AGENT, MOUNT

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(400),
    pytest.mark.skipif(not lab_network.is_possible(), reason="hosts are built out of namespaces: that needs root"),
]

PATIENCE_S = 90.0
DUMMY = "ocf:heartbeat:Dummy"


@pytest.fixture
def lab() -> Iterator[Lab]:
    """Yield the pair of getting-started, with its failover IP on node-1."""
    with Lab(["node-1", "node-2"]) as made:
        one, two = made.hosts.values()
        two.type("crm cluster join", stdin=one.type(f"crm cluster init --vip {VIP}/24 --yes").split()[-1])
        one.type("crm -w configure property dc-deadtime=2s")
        yield made


def configure(host: Host, text: str) -> str:
    return host.type("crm -w configure load update - 2>&1", stdin=text)


def runs(host: Host, resource: str) -> bool:
    """Return True if the Dummy agent has started the resource on this host, whatever the cluster believes."""
    return f"Dummy-{resource}.state" in host.type("ls /run/resource-agents", check=False)


def boot_alone(lab: Lab) -> Host:
    """Stop node-2 and then node-1, and start node-2 again. It is not the one that ran last."""
    one, two = lab.hosts.values()
    two.type("crm cluster stop")
    one.type("crm cluster stop")
    two.type("crm cluster start")
    return two


def test_shutdown_lock_keeps_a_service_for_its_node_until_the_limit(lab: Lab) -> None:
    one, two = lab.hosts.values()
    configure(one, f"property shutdown-lock=true\nprimitive app {DUMMY}\nlocation there app 100: node-2\n")
    assert runs(two, "app")
    two.type("crm cluster stop")
    one.type("crm_resource --wait --timeout 60")
    assert not runs(one, "app")
    one.type("crm configure property shutdown-lock-limit=5s")
    wait_until("the lock has ended", lambda: runs(one, "app"), PATIENCE_S)


def test_requires_and_lone_boot_decide_what_a_lone_host_starts(lab: Lab) -> None:
    text = f"primitive free {DUMMY} meta requires=nothing\nprimitive app {DUMMY}\n"
    text += f"primitive proxy {DUMMY}\nclone proxies proxy\nprimitive store {DUMMY} meta lone-boot=wait\nclone stores store\n"
    configure(lab.hosts["node-1"], text)
    two = boot_alone(lab)
    wait_until("what has no data runs", lambda: runs(two, "free") and runs(two, "proxy"), PATIENCE_S)
    two.type("crm_resource --wait --timeout 60")
    assert (runs(two, "app"), runs(two, "store")) == (False, False)


def test_startup_fencing_decides_whether_an_unseen_node_holds_services_back(lab: Lab) -> None:
    one = lab.hosts["node-1"]
    for host in lab.hosts.values():
        host.run(["sh", "-c", MOUNT])
        host.write("/usr/sbin/fence_lab", AGENT.encode(), 0o755)
    configure(one, f'primitive switch stonith:fence_lab params folder={lab.folder} pcmk_host_list="node-1 node-2"\n')
    one.type("crm configure load update -", stdin=f"node 7: unseen\nproperty stonith-enabled=true\nprimitive app {DUMMY}\n")
    wait_until("it says why it waits", lambda: "crm node delete unseen" in one.type("crm history", check=False), PATIENCE_S)
    assert not any(runs(host, "app") for host in lab.hosts.values())
    one.type("crm_attribute -n startup-fencing -v false")
    wait_until("the service starts", lambda: any(runs(host, "app") for host in lab.hosts.values()), PATIENCE_S)


def test_interval_origin_puts_off_the_first_monitor(lab: Lab) -> None:
    one = lab.hosts["node-1"]
    origin = datetime.now(UTC).replace(microsecond=0) + timedelta(seconds=30)
    monitor = f"op monitor interval=1h interval-origin={origin:%Y-%m-%dT%H:%M:%SZ}"
    one.type("crm configure load update -", stdin=f"primitive app {DUMMY} {monitor}\nlocation here app inf: node-1\n")
    wait_until("it has started", lambda: runs(one, "app"), PATIENCE_S)
    one.type("rm /run/resource-agents/Dummy-app.state")
    wait_until("the monitor has found that it is gone", lambda: runs(one, "app"), PATIENCE_S)
    assert datetime.now(UTC) >= origin


def test_check_with_init_fail_begins_as_failed_on_a_host_without_an_address(lab: Lab) -> None:
    one = lab.hosts["node-1"]
    (standby,) = (host for host in lab.hosts.values() if not host.holds(VIP))
    text = "primitive well ocf:standfast:check params check=/bin/true init_fail=true rise=1000 op monitor interval=1s\n"
    text += "primitive plain ocf:standfast:check params check=/bin/true rise=1000 op monitor interval=1s\n"
    configure(one, text + "clone wells well\nclone plains plain\n")
    verdicts = [one.type(f"attrd_updater -Q -N {standby.name} -n {name}").split()[-1] for name in ("well", "plain")]
    assert verdicts == ['value="0"', 'value="1"']


def test_demote_on_dark_link_decides_whether_a_primary_follows_its_address() -> None:
    text = "primitive db ocf:pacemaker:Stateful meta demote-on-dark-link=false\nclone dbs db meta promotable=true\n"
    with Lab(["node-1", "node-2"], links=2) as lab:
        one, two = lab.hosts.values()
        two.type("crm cluster join", stdin=one.type(f"crm cluster init -i eth1 --vip {VIP}/24 --yes").split()[-1])
        configure(one, text + "colocation together inf: ha-vip dbs:Promoted\n")
        holder, standby = sorted((one, two), key=lambda host: not host.holds(VIP))
        lab.cut(holder.name)
        wait_until("the link is dark", lambda: "dark-link" in standby.type("cibadmin -Q -o status"), PATIENCE_S)
        standby.type("crm_resource --wait --timeout 60")
        assert f"{holder.name} Promoted" in standby.type("crm_resource -W -r dbs")
        standby.type("crm resource meta db set demote-on-dark-link true")
        wait_until("both have moved", lambda: standby.holds(VIP), PATIENCE_S)
        assert f"{standby.name} Promoted" in standby.type("crm_resource --wait --timeout 60; crm_resource -W -r dbs")
