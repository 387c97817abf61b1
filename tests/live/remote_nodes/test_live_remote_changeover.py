"""A service on a remote node keeps running while its cluster migrates from Pacemaker to Standfast and back."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from standfast.lab.cluster_stacks import Pacemaker
from standfast.lab.engine_clusters import NAMES
from standfast.lab.lab_network import Host, Lab, is_possible, wait_until
from tests.live.rigs import remote_hosts
from tests.live.rigs.migration_commands import begin, finish

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
]

CONFIGURATION = """\
primitive far ocf:pacemaker:remote params server=172.16.0.150 op monitor interval=10s timeout=30s
primitive web ocf:pacemaker:Dummy op monitor interval=5s
location web-on-far web 1000: far
"""


@pytest.fixture
def remote() -> Iterator[tuple[Lab, Host]]:
    """Start a real Pacemaker cluster that runs a service on the remote node."""
    if missing := Pacemaker.missing():
        pytest.skip(missing)
    with Lab(list(NAMES), others=(remote_hosts.NAME,)) as lab:
        daemon = remote_hosts.unpacked(lab.folder)
        if daemon is None:
            pytest.skip("there is no pacemaker-remoted: apt-get download pacemaker-remote gives none")
        stack = Pacemaker(lab)
        stack.prepare()
        remote_hosts.share_key(lab, group="haclient")
        far = remote_hosts.start_daemon(lab, daemon)
        stack.boot()
        stack.configure()
        first = lab.hosts[NAMES[0]]
        (lab.folder / "far.crm").write_text(CONFIGURATION)
        first.type(f"crm -F configure load update {lab.folder}/far.crm")
        wait_until("it runs there", lambda: "ls" not in far.type("ls /run/Dummy-web.state", check=False), 90, 0.3)
        yield lab, far


@pytest.mark.timeout(400)
def test_service_on_a_remote_node_survives_migration_from_pacemaker_and_back(remote: tuple[Lab, Host]) -> None:
    lab, far = remote
    first = lab.hosts[NAMES[0]]
    began = far.type("stat -c '%i %z' /run/Dummy-web.state")

    finish(lab, *(begin(lab, host) for host in lab.hosts.values()))
    wait_until("managed again", lambda: "unmanaged" not in first.type("crm status"), 20)
    first.type("crm_resource --wait --timeout 60")
    assert "RemoteOnline: [ far ]" in first.type("crm_mon -1")
    assert "is running on: far" in first.type("crm_resource -W -r web")
    assert far.type("stat -c '%i %z' /run/Dummy-web.state") == began

    finish(lab, *(begin(lab, host, "--back") for host in lab.hosts.values()))
    wait_until("Pacemaker has the node", lambda: "RemoteOnline: [ far ]" in first.type("crm_mon -1", check=False), 60, 0.3)
    wait_until("and its service", lambda: "is running on: far" in first.type("crm_resource -W -r web"), 60, 0.3)
    assert far.type("stat -c '%i %z' /run/Dummy-web.state") == began
