"""Freeze or kill a remote node, with and without fencing. The node runs Debian's pacemaker-remoted or `standfast remote`."""

from __future__ import annotations

import signal
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from standfast.lab import lab_network
from standfast.lab.lab_network import Host, wait_until
from standfast.lab.outage_measurements import Rig
from tests.live.rigs import remote_hosts
from tests.live.rigs.durations import holds_for
from tests.live.rigs.power_switch import AGENT, MOUNT, Switch

pytestmark = [
    pytest.mark.thorough,
    pytest.mark.live,
    pytest.mark.timeout(400),
    pytest.mark.skipif(
        not lab_network.is_possible(), reason="hosts are built out of namespaces: that needs root, unshare, setpriv"
    ),
]

CONFIGURATION = """\
primitive far ocf:pacemaker:remote params server=172.16.0.150 {more} op start timeout=8s op monitor interval=3s timeout=6s
primitive web ocf:pacemaker:Dummy op monitor interval=5s
location web-on-far web 2000: far
"""
CHECK = """\
primitive well ocf:standfast:check params check="test -e /run/well" op monitor interval=2s
clone well-everywhere well
"""
FENCING = """\
primitive switch stonith:fence_lab params folder={folder} pcmk_host_list="test-node-1 test-node-2 far" op monitor interval=60s
property stonith-enabled=true stonith-timeout=10s
"""
STATE = "/run/Dummy-web.state"
OCF = "/usr/lib/ocf/resource.d"
OWN_AGENTS = (
    f"mkdir -p /run/lab/ocf /run/lab/ocf-work; mount -t overlay overlay "
    f"-o lowerdir={OCF},upperdir=/run/lab/ocf,workdir=/run/lab/ocf-work,userxattr {OCF}"
)
CHECK_AGENT = Path(__file__).parents[3] / "packaging/ocf/check"
DAEMONS = ["pacemaker-remoted", "standfast remote"]


class Far:
    """The remote host. `boot` starts its daemon, as its init system would."""

    def __init__(self, rig: Rig, daemon: str) -> None:
        self.rig, self.host, self.daemon = rig, rig.lab.others[remote_hosts.NAME], daemon
        self.host.run(["sh", "-c", OWN_AGENTS])
        self.host.write(f"{OCF}/standfast/check", CHECK_AGENT.read_bytes(), 0o755)
        self.host.type(f"chmod 755 {OCF}/standfast")

    def boot(self) -> None:
        self.rig.lab.heal(remote_hosts.NAME)
        self.host.type(f"rm -f {STATE}")
        if self.daemon == "standfast remote":
            self.host.start(["standfast", "remote"], self.rig.lab.folder / "far.out")
        else:
            unpacked = remote_hosts.unpacked(self.rig.lab.folder)
            if unpacked is None:
                pytest.skip("there is no pacemaker-remoted: apt-get download pacemaker-remote gives none")
            remote_hosts.start_daemon(self.rig.lab, unpacked)
        wait_until("the daemon listens", lambda: ":3121" in self.host.type("ss -Hltn"), 60, 0.2)

    def die(self) -> None:
        self.rig.lab.cut_power(remote_hosts.NAME)

    def freeze(self) -> None:
        self.host.signal_all(signal.SIGSTOP)

    def thaw(self) -> None:
        self.host.signal_all(signal.SIGCONT)


@pytest.fixture
def far(request: pytest.FixtureRequest) -> Iterator[Far]:
    """Start two cluster members and the remote host's daemon, and yield the remote host."""
    with Rig(remote_hosts.WithRemoteHost) as rig:
        made = Far(rig, request.param)
        made.boot()
        assert rig.cold() is not None
        yield made


@pytest.fixture
def switch(far: Far) -> Iterator[Switch]:
    """Yield a simulated power switch that can fence every host."""
    folder = far.rig.lab.folder / "switch"
    folder.mkdir()
    for host in far.rig.lab.hosts.values():
        host.run(["sh", "-c", MOUNT])
        host.write("/usr/sbin/fence_lab", AGENT.encode(), 0o755)
    made = Switch(far.rig, folder)
    yield made
    made.close()


def configure(far: Far, more: str = "", fencing: str = "") -> Host:
    """Load the configuration, wait until the service runs on the remote host, and return the first cluster member."""
    first: Host = next(iter(far.rig.lab.hosts.values()))
    first.type(f"crm configure load update - <<'X'\n{fencing}{CONFIGURATION.format(more=more)}X")
    wait_until("the service runs there", partial(runs, first, "far"), 60, 0.3)
    first.type("crm_resource --wait --timeout 60")
    return first


def runs(first: Host, *nodes: str) -> bool:
    """Return True if `web` runs on one of `nodes` and nowhere else."""
    said = first.type("crm_resource -W -r web", check=False)
    return said.count("is running on") == 1 and any(f"is running on: {node}\n" in said for node in nodes)


def lost(far: Far, first: Host, fault: Callable[[], None], within_s: float) -> float:
    """Apply `fault`, and return the seconds until the service runs on a cluster member."""
    begun_s = time.monotonic()
    fault()
    wait_until("the service runs elsewhere", partial(runs, first, *far.rig.lab.hosts), within_s, 0.2)
    return time.monotonic() - begun_s


@pytest.mark.parametrize("far", DAEMONS, indirect=True)
def test_without_fencing_a_service_fails_over_from_a_lost_remote_node_and_back(far: Far) -> None:
    first = configure(far)
    frozen_s = lost(far, first, far.freeze, 90)
    assert "no answer" in first.type("crm_mon -1")
    holds_for("the remote host is frozen", 12)
    assert runs(first, *far.rig.lab.hosts), "a kernel that takes connections is no daemon"
    far.thaw()
    wait_until("it is back, and stopped elsewhere", partial(runs, first, "far"), 60, 0.2)

    dead_s = lost(far, first, far.die, 90)
    far.boot()
    wait_until("it is back by itself", partial(runs, first, "far"), 60, 0.2)
    print(f"measured frozen_s: {frozen_s:.1f} dead_s: {dead_s:.1f}")


@pytest.mark.parametrize("far", ["pacemaker-remoted", "standfast remote"], indirect=True)
def test_lost_remote_node_is_fenced_once_and_its_service_moves_at_once(far: Far, switch: Switch) -> None:
    first = configure(far, fencing=FENCING.format(folder=switch.folder))
    for fault in (far.freeze, far.die):
        switch.thrown_s.clear()
        (switch.folder / "far.off").unlink(missing_ok=True)
        begun_s = time.monotonic()
        moved_s = lost(far, first, fault, 60)
        thrown_s = switch.thrown_s["far"]
        print(f"measured {fault.__name__}_fenced_s: {thrown_s - begun_s:.1f} served_s: {moved_s:.1f}")
        holds_for("a host that boots is let be", 15, lambda thrown_s=thrown_s: switch.thrown_s == {"far": thrown_s})
        far.boot()
        wait_until("it is back by itself", partial(runs, first, "far"), 60, 0.2)


@pytest.mark.parametrize("far", ["pacemaker-remoted"], indirect=True)
def test_lost_remote_node_is_not_reconnected_before_reconnect_interval(far: Far) -> None:
    first = configure(far, more="reconnect_interval=20s")
    begun_s = time.monotonic()
    moved_s = lost(far, first, far.die, 60)
    far.boot()
    wait_until("it is connected again", lambda: "RemoteOnline: [ far ]" in first.type("crm_mon -1"), 90, 0.2)
    assert time.monotonic() - begun_s >= 20
    wait_until("its service is back", partial(runs, first, "far"), 60, 0.2)
    print(f"measured moved_s: {moved_s:.1f}")


@pytest.mark.parametrize("far", DAEMONS, indirect=True)
def test_health_check_runs_on_cluster_members_and_on_a_remote_node(far: Far) -> None:
    first = configure(far)
    far.host.type("touch /run/well")
    first.type(f"crm configure load update - <<'X'\n{CHECK}X")

    def verdict(node: str) -> str:
        return first.type(f"crm_attribute -N {node} -n well -l reboot -G -q", check=False).strip()

    wait_until("the remote host is well, and no member", lambda: [*map(verdict, ("far", first.name))] == ["1", "0"], 60, 0.3)
    far.host.type("rm /run/well")
    wait_until("it is ill", lambda: verdict("far") == "0", 60, 0.3)
    assert "the check `test -e /run/well` fails: exit code 1" in first.type("crm_mon -1")
    first.type("crm resource stop well-everywhere; crm_resource --wait --timeout 60")
    assert verdict("far") not in ("0", "1")
