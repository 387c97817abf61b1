"""Test services on a host that runs only Debian's pacemaker-remoted, while the daemon, a member or the network fails."""

from __future__ import annotations

import signal
import time
from collections.abc import Iterator
from functools import partial

import pytest

from standfast.lab import lab_network
from standfast.lab.lab_network import Host, wait_until
from standfast.lab.outage_measurements import Rig
from tests.live.rigs import remote_hosts
from tests.live.rigs.durations import holds_for

pytestmark = pytest.mark.live

CONFIGURATION = """\
primitive far ocf:pacemaker:remote params server=172.16.0.150 op start timeout=8s op monitor interval=10s
primitive web ocf:pacemaker:Dummy op monitor interval=5s
location web-on-far web 1000: far
"""
STATE = "/run/Dummy-web.state"


@pytest.fixture
def remote() -> Iterator[tuple[Rig, Host]]:
    """Start two cluster members, with `web` running on the remote node."""
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Rig(remote_hosts.WithRemoteHost) as rig:
        daemon = remote_hosts.unpacked(rig.lab.folder)
        if daemon is None:
            pytest.skip("there is no pacemaker-remoted: apt-get download pacemaker-remote gives none")
        assert rig.cold() is not None
        far = remote_hosts.start_daemon(rig.lab, daemon)
        wait_until("the daemon listens", lambda: ":3121" in far.type("ss -Hltn"), 30, 0.2)
        first = next(iter(rig.lab.hosts.values()))
        first.type(f"crm configure load update - <<'X'\n{CONFIGURATION}X")
        wait_until("the service runs there", partial(runs, first, "web", "far"), 30, 0.2)
        first.type("crm_resource --wait --timeout 30")
        yield rig, far


def runs(host: Host, resource: str, node: str) -> bool:
    return f"is running on: {node}\n" in host.type(f"crm_resource -W -r {resource}", check=False)


def began(far: Host) -> str:
    """Return the time at which the service was started on the remote host."""
    return far.type(f"stat -c %z {STATE}")


def losses_told(member: Host) -> int:
    """Return how many losses of the remote node a member's history shows."""
    return member.type("crm history", check=False).count("far is lost")


@pytest.mark.timed
@pytest.mark.thorough
def test_service_on_a_remote_node_fails_over_only_when_that_node_is_cut_off(remote: tuple[Rig, Host]) -> None:
    rig, far = remote
    names = list(rig.lab.hosts)
    since = began(far)

    far.signal_all(signal.SIGKILL, "pacemaker-remot")
    daemon = remote_hosts.unpacked(rig.lab.folder)
    assert daemon is not None
    remote_hosts.start_daemon(rig.lab, daemon)
    observer = rig.lab.hosts[names[0]]
    # Until a member has reached the new daemon, the status may still describe the old connection.
    wait_until("a member has connected", lambda: far.type("ss -Htn state established sport = 3121"), 30, 0.2)
    wait_until("the daemon is connected again", lambda: "RemoteOnline: [ far ]" in observer.type("crm_mon -1"), 30, 0.2)
    observer.type("crm_resource --wait --timeout 30")
    assert began(far) == since, "the service ran on while its daemon was away"

    holder = next(name for name in names if runs(observer, "far", name))
    other = rig.lab.hosts[next(name for name in names if name != holder)]
    rig.stack.kill_all(rig.lab.hosts[holder])
    wait_until("the other member has the connection", partial(runs, other, "far", other.name), 30, 0.2)
    other.type("crm_resource --wait --timeout 30")
    assert runs(other, "web", "far")
    assert began(far) == since, "the service ran on while the connection moved"

    earlier_losses = losses_told(other)  # The daemon's restart is one, if the dead member has passed it on.
    rig.lab.silence("far")
    holds_for("the remote host is silent", 4)
    rig.lab.hear("far")
    holds_for("a blip is ridden out", 2, lambda: losses_told(other) == earlier_losses)

    cut_s = time.monotonic()
    rig.lab.cut("far")
    # `crm history` is no stopwatch here, because it takes seconds to examine the member that is down.
    wait_until("the loss is noticed", lambda: "RemoteOnline: [ far ]" not in other.type("crm_mon -1"), 20, 0.2)
    noticed_s = time.monotonic() - cut_s
    wait_until("the loss is told", lambda: losses_told(other) > earlier_losses, 20, 0.2)
    wait_until("the service runs elsewhere", partial(runs, other, "web", other.name), 30, 0.2)
    assert noticed_s < 10, "on a machine that does nothing else: 8 s"

    rig.lab.heal("far")
    wait_until("the host comes back by itself, and its service with it", partial(runs, other, "web", "far"), 30, 0.2)


@pytest.mark.slow
@pytest.mark.thorough
def test_reloadable_parameter_is_applied_without_a_restart(remote: tuple[Rig, Host]) -> None:
    rig, far = remote
    first, since = next(iter(rig.lab.hosts.values())), began(far)
    first.type("crm resource param web set fake other")
    first.type("crm_resource --wait --timeout 30")
    assert began(far) == since
    assert "Transition Summary:\n  *" not in first.type("crm_simulate -LR"), "the new value is recorded"

    first.type("crm resource param web set state /run/other.state")
    first.type("crm_resource --wait --timeout 30")
    assert far.type("ls /run/*.state") == "/run/other.state\n", "any other parameter restarts the service"


@pytest.mark.slow
def test_pacemaker_tools_on_a_remote_node_reach_this_cluster(remote: tuple[Rig, Host]) -> None:
    """The test runs the tools directly, and also through an agent that sets its promotion score."""
    rig, far = remote
    first = next(iter(rig.lab.hosts.values()))
    if not all(far.type(f"test -x /usr/sbin/{tool}; echo $?") == "0\n" for tool in ("crm_node", "crm_resource", "cibadmin")):
        pytest.skip("Pacemaker's own commands are not here: apt-get install pacemaker-cli-utils")

    assert far.type("/usr/sbin/crm_node -n") == "far\n"
    far.type("/usr/sbin/attrd_updater -n ping -U 1000")
    assert far.type("/usr/sbin/attrd_updater -n ping -Q") == 'name="ping" host="far" value="1000"\n'
    assert "1000" in first.type("crm_attribute -N far -n ping -l reboot -G")
    far.type("/usr/sbin/crm_attribute -n size -l forever -v 5")
    assert far.type("/usr/sbin/crm_attribute -n size -l forever -G -q") == "5\n"
    assert '<node id="far" type="remote" uname="far">' in far.type("/usr/sbin/cibadmin -Q -o nodes")
    assert far.type("/usr/sbin/crm_resource -W -r web") == "resource web is running on: far\n"

    stateful = "primitive st ocf:pacemaker:Stateful op monitor interval=10s\nclone sts st meta promotable=true\n"
    wanted = "location st-far sts rule role=Promoted 1000: #uname eq far\n"
    first.type(f"crm configure load update - <<'X'\n{stateful}{wanted}X")
    first.type("crm_resource --wait --timeout 30")
    wait_until("it is promoted there", lambda: "Promoted: [ far ]" in first.type("crm_mon -1"), 30, 0.2)


@pytest.mark.slow
def test_wrong_remote_authkey_is_shown_as_the_failure_reason(remote: tuple[Rig, Host]) -> None:
    rig, _ = remote
    for host in rig.lab.hosts.values():
        host.write(remote_hosts.KEY_PATH, b"another key", 0o600)
    first = next(iter(rig.lab.hosts.values()))
    first.type("crm resource restart far", check=False)
    why = "it refuses the key: /etc/pacemaker/authkey has to be the same there and here"
    wait_until("the reason is shown", lambda: why in first.type("crm_mon -1"), 30, 0.5)
