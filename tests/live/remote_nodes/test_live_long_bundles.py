"""Start, kill, move and remove a bundle of two containers on two hosts, with real podman and real Docker."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from standfast.lab import lab_network
from standfast.lab.lab_network import Host, wait_until
from standfast.lab.outage_measurements import Rig
from tests.live.rigs import docker_hosts, podman_hosts, remote_hosts

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(400)]

BUNDLE = f"""<bundle id="b"><podman image="{podman_hosts.IMAGE}" replicas="2" network="host" options="--log-driver=none"/>
<network ip-range-start="172.16.0.210" host-netmask="24" host-interface="eth0"/>
<primitive id="file" class="ocf" provider="test" type="File"><operations><op id="file-m" name="monitor" interval="5s"/>
</operations></primitive></bundle>"""

PORTS = f"""<bundle id="p"><{{engine}} image="{podman_hosts.IMAGE}" replicas="2" options="--log-driver=none"/>
<network control-port="3123"><port-mapping id="web" port="8080" internal-port="80"/></network>
<primitive id="file" class="ocf" provider="test" type="File"><operations><op id="file-m" name="monitor" interval="5s"/>
</operations></primitive></bundle>"""


@pytest.fixture
def rig() -> Iterator[Rig]:
    """Yield a two-node cluster whose hosts have podman, the container image and the key for remote connections."""
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Rig(remote_hosts.WithRemoteHost) as made:
        daemon, root = remote_hosts.unpacked(made.lab.folder), podman_hosts.unpack_podman(made.lab.folder)
        if daemon is None or root is None:
            pytest.skip("apt-get download gives no pacemaker-remote or no podman")
        image = podman_hosts.make_image(root, daemon)
        for host in made.lab.hosts.values():
            podman_hosts.set_up(host, root, image)
        assert made.cold() is not None
        yield made


def are_up(host: Host) -> bool:
    return "GuestOnline: [ b-0 b-1 ]" in (said := host.type("crm_mon -1")) and said.count("(ocf:test:File):\t Started") == 2


def test_bundle_containers_restart_after_a_kill_and_are_removed_with_the_bundle(rig: Rig) -> None:
    first, second = rig.lab.hosts.values()
    first.type("cibadmin --create --scope resources --xml-pipe", stdin=BUNDLE)
    wait_until("both replicas run", lambda: are_up(first), 120, 1)
    assert all(host.type("podman ps -q").count("\n") == 1 for host in (first, second)), "one on each host"

    first.type("podman kill $(podman ps -q)")
    wait_until("the loss is noticed", lambda: not are_up(first), 30, 0.5)
    wait_until("the container is started anew", lambda: are_up(first), 120, 1)

    first.type(f"crm node standby {second.name}; crm_resource --wait --timeout 60")
    assert second.type("podman ps -q") == ""
    first.type(f"crm node online {second.name}")
    wait_until("it is back", lambda: are_up(first), 120, 1)

    first.type("crm resource stop b; crm_resource --wait --timeout 60; crm configure delete b; crm_resource --wait --timeout 60")
    assert [host.type("podman ps -q") for host in (first, second)] == ["", ""]
    assert "b-0" not in first.type("crm node show")


@pytest.mark.parametrize("engine", ["podman", "docker"])
def test_bundle_port_mappings_work_on_a_bridge_network(rig: Rig, engine: str) -> None:
    """This includes the control port, through which the cluster connects.

    In the docker case, the docker agent runs a podman that is installed under the name `docker`.
    """
    hosts = tuple(rig.lab.hosts.values())
    hosts[0].type("cibadmin --create --scope resources --xml-pipe", stdin=PORTS.format(engine=engine))
    wait_until("both replicas run", lambda: "GuestOnline: [ p-0 p-1 ]" in hosts[0].type("crm_mon -1"), 200, 1)
    wait_until("and their services", lambda: hosts[0].type("crm_mon -1").count("(ocf:test:File):\t Started") == 2, 60, 1)
    shown = [host.type("podman ps --format '{{.Names}} {{.Ports}}'") for host in hosts]
    assert all(f"p-{engine}-" in line and "8080->80/tcp" in line and "3123->3123/tcp" in line for line in shown), shown
    hosts[0].type("crm resource stop p; crm_resource --wait --timeout 100")
    assert [host.type("podman ps -q") for host in hosts] == ["", ""]


def test_bundle_runs_under_the_real_docker_daemon(rig: Rig) -> None:
    hosts, folder = tuple(rig.lab.hosts.values()), rig.lab.folder
    root = docker_hosts.unpack_docker(folder)
    if root is None:
        pytest.skip("apt-get download gives no docker.io")
    for host in hosts:
        docker_hosts.start(host, root, folder / "podman/image.tar")
    bundle = BUNDLE.replace("<podman", "<docker").replace(podman_hosts.IMAGE, docker_hosts.IMAGE)
    hosts[0].type("cibadmin --create --scope resources --xml-pipe", stdin=bundle)
    wait_until("both replicas run", lambda: are_up(hosts[0]), 120, 1)
    running = "/usr/local/bin/docker ps -q"
    assert all(host.type(running).count("\n") == 1 for host in hosts), "one on each host"

    hosts[0].type(f"/usr/local/bin/docker kill $({running})")
    wait_until("the loss is noticed", lambda: not are_up(hosts[0]), 30, 0.5)
    wait_until("the container is started anew", lambda: are_up(hosts[0]), 120, 1)

    hosts[0].type("crm resource stop b; crm_resource --wait --timeout 60")
    assert [host.type(running) for host in hosts] == ["", ""]
    for host in hosts:
        docker_hosts.stop(host)
