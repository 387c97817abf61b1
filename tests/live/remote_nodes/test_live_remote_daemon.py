"""Test services on a host that runs `standfast remote` under faults, in a Standfast cluster and in a Pacemaker cluster."""

from __future__ import annotations

import re
import signal
from collections.abc import Iterator
from functools import partial

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import Pacemaker
from standfast.lab.engine_clusters import NAMES
from standfast.lab.lab_network import Host, Lab, wait_until
from standfast.lab.outage_measurements import Rig
from tests.live.rigs import remote_hosts

pytestmark = [
    pytest.mark.live,
    pytest.mark.skipif(
        not lab_network.is_possible(), reason="hosts are built out of namespaces: that needs root, unshare, setpriv"
    ),
]

CONFIGURATION = """\
primitive far ocf:pacemaker:remote params server=172.16.0.150 op start timeout=10s op monitor interval=5s timeout=10s
primitive web ocf:heartbeat:Dummy params state=/run/Dummy-web.state op monitor interval=3s
location web-on-far web 1000: far
"""
STATE = "/run/Dummy-web.state"


def start_daemon(lab: Lab) -> Host:
    """Start `standfast remote` on the remote host, wait until it listens, and return that host."""
    far = lab.others[remote_hosts.NAME]
    far.start(["standfast", "remote"], lab.folder / "far.out")
    wait_until("the daemon listens", lambda: ":3121" in far.type("ss -Hltn"), 30, 0.2)
    return far


def configure(lab: Lab, options: str = "") -> Host:
    """Load the configuration on the first cluster member, and return that member."""
    first = lab.hosts[NAMES[0]]
    (lab.folder / "far.crm").write_text(CONFIGURATION)
    first.type(f"crm {options} configure load update {lab.folder}/far.crm")
    return first


def runs_on_far(first: Host) -> bool:
    return "is running on: far\n" in first.type("crm_resource -W -r web", check=False)


def is_up(far: Host) -> bool:
    return far.type(f"test -e {STATE}; echo $?") == "0\n"


def began(far: Host) -> str:
    """Return the time at which the service was started on the remote host."""
    return far.type(f"stat -c %z {STATE}")


def test_service_on_a_remote_node_survives_a_kill_of_the_remote_daemon() -> None:
    with Rig(remote_hosts.WithRemoteHost) as rig:
        assert rig.cold() is not None
        far = start_daemon(rig.lab)
        first = configure(rig.lab)
        wait_until("the service runs there", partial(runs_on_far, first), 30, 0.2)

        assert far.type("crm_node -n") == "far\n"
        far.type("attrd_updater -n ping -U 1000; crm_attribute -n size -l forever -v 5")
        assert 'host="far" value="1000"' in first.type("attrd_updater -n ping -N far -Q")
        assert first.type("crm_attribute -N far -n size -l forever -G -q") == "5\n"

        since = began(far)
        far.signal_all(signal.SIGKILL, "sf-remote")
        assert is_up(far)
        start_daemon(rig.lab)
        wait_until("it is connected again", lambda: "RemoteOnline: [ far ]" in first.type("crm_mon -1"), 30, 0.2)
        first.type("crm_resource --wait --timeout 30")
        assert runs_on_far(first)
        assert began(far) == since, "the service ran on while its daemon was away"


@pytest.fixture
def pacemaker() -> Iterator[tuple[Lab, Host, Host]]:
    """Make a real Pacemaker run `web` through our remote daemon. Yield the lab, the first member and the remote host."""
    if missing := Pacemaker.missing():
        pytest.skip(missing)
    with Lab(list(NAMES), others=(remote_hosts.NAME,)) as lab:
        stack = Pacemaker(lab)
        stack.prepare()
        remote_hosts.share_key(lab, group="haclient")
        far = start_daemon(lab)
        stack.boot()
        stack.configure()
        first = configure(lab, "-F")
        wait_until("the service runs there", partial(runs_on_far, first), 90, 0.3)
        yield lab, first, far


@pytest.mark.thorough
@pytest.mark.timeout(400)
def test_real_pacemaker_can_use_the_standfast_remote_daemon(pacemaker: tuple[Lab, Host, Host]) -> None:
    lab, first, far = pacemaker

    assert far.type("crm_node -n") == "far\n"
    far.type("attrd_updater -n ping -U 1000; crm_attribute -n size -l forever -v 5")
    assert far.type("attrd_updater -n ping -Q") == 'name="ping" host="far" value="1000"\n'
    assert far.type("crm_attribute -n size -l forever -G -q") == "5\n"
    assert '"1000"' in first.type("attrd_updater -n ping -N far -Q")

    far.type(f"rm {STATE}")
    wait_until("the failed service is started again", partial(is_up, far), 30, 0.3)
    assert "fail-count=1" in first.type("crm_mon -1f")
    assert "Cleaned up web on far\n" in far.type("crm_resource -C -r web 2>&1")
    wait_until("its failure is forgotten", lambda: "fail-count" not in first.type("crm_mon -1f"), 30, 0.3)
    wait_until("it runs", partial(runs_on_far, first), 30, 0.3)

    first.type("crm_standby -N far -v on")
    wait_until("standby moves it away", lambda: not is_up(far), 30, 0.3)
    first.type("crm_standby -N far -D; crm_resource -r web -M -N far")
    wait_until("it comes back", partial(is_up, far), 30, 0.3)

    since = began(far)
    far.signal_all(signal.SIGKILL, "sf-remote")
    start_daemon(lab)
    wait_until("Pacemaker is connected again", lambda: "RemoteOnline: [ far ]" in first.type("crm_mon -1"), 60, 0.3)
    wait_until("the service is found there", partial(runs_on_far, first), 60, 0.3)
    assert began(far) == since, "the service ran on while its daemon was away"

    far.signal_all(signal.SIGTERM, "sf-remote")
    wait_until("the host's services have moved before its daemon ends", lambda: ":3121" not in far.type("ss -Htn"), 60, 0.3)
    assert not is_up(far)


@pytest.mark.thorough
@pytest.mark.timeout(400)
def test_pacemaker_reconnects_to_our_remote_daemon_after_a_network_cut(pacemaker: tuple[Lab, Host, Host]) -> None:
    """Without fencing, Pacemaker does not start the lost host's services elsewhere, and waits for a cleanup.

    Pacemaker shows the lost host as "RemoteOFFLINE". It shows "UNCLEAN (offline)" instead if the service's last result on that
    host is a probe that found it running.
    """
    lab, first, far = pacemaker
    since = began(far)
    lab.cut(remote_hosts.NAME)
    given_up = re.compile(r"RemoteOFFLINE: \[ far \]|Node far: UNCLEAN \(offline\)")
    wait_until("the host is given up", lambda: given_up.search(first.type("crm_mon -1")) is not None, 120, 0.5)
    lab.heal(remote_hosts.NAME)
    first.type("crm_resource --wait --timeout=60; crm_resource -C -r far")
    wait_until("the host is back", lambda: "RemoteOnline: [ far ]" in first.type("crm_mon -1"), 90, 0.5)
    wait_until("it serves", partial(runs_on_far, first), 60, 0.5)
    assert began(far) == since, "the service ran on"
