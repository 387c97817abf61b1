"""Types the commands of docs/containers.md with Debian's Docker, on lab hosts that have no route to any registry."""

from __future__ import annotations

import contextlib
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

from standfast.lab.lab_network import VIP, Host, Lab, wait_until
from standfast.lab.namespaces import ending_with_parent
from tests.live.rigs.unpacked_packages import unpack
from tests.packages.systemd_hosts import play
from tests.packages.systems import PACKAGING, run_quietly

PAGE = PACKAGING.parent / "docs/containers.md"
DOCKER_PACKAGES = ("docker.io", "containerd", "runc")
UP_S = 90.0
LAB_ADDRESSES = {"10.0.0.100": VIP, "10.0.0.1": "172.16.0.10", "10.0.0.2": "172.16.0.20"}
DAEMON = """
hostname "$0"
for folder in /run /opt; do mount -t tmpfs tmpfs $folder; done
echo "{\\"deprecated-key-path\\": \\"$PWD/docker.key\\"}" > daemon.json
exec dockerd --config-file daemon.json --host "$DOCKER_HOST" --data-root "$PWD/data" --iptables=false --bridge=none \\
    --storage-driver vfs --oom-score-adjust 0
"""
"""Runs a daemon that shares no socket, file or firewall with this machine."""


def commands_on_page() -> list[str]:
    return [command.strip() for command in re.findall(r"(?m)^    (?:.*\\\n)*.*", PAGE.read_text())]


class DockerHost:
    """A lab host with a Docker daemon of its own. `folder` is the user's working directory there."""

    def __init__(self, host: Host, folder: Path, programs: Path) -> None:
        self.host, self.folder = host, folder
        folder.mkdir()
        path = f"{programs}/usr/bin:{programs}/usr/sbin:/usr/sbin:/usr/bin"
        self.variables = {"PATH": path, "HOME": str(folder), "DOCKER_HOST": f"unix://{folder}/docker.sock"}

    @contextlib.contextmanager
    def running_daemon(self) -> Iterator[None]:
        own = ["unshare", "--uts", "--pid", "--fork", "--mount-proc", "--kill-child", "sh", "-ec", DAEMON, self.host.name]
        command = ending_with_parent(["nsenter", "-t", str(self.host.pid), "-n", "--", *own])
        with (self.folder / "daemon.log").open("w") as log:
            daemon = subprocess.Popen(command, cwd=self.folder, env=self.variables, stdout=log, stderr=log)
        try:
            try:
                wait_until("Docker answers", lambda: not self.run("docker info").returncode, UP_S, 1)
            except TimeoutError as late:
                raise TimeoutError(f"{late}\n{(self.folder / 'daemon.log').read_text()}") from None
            yield
        finally:
            self.run("docker rm --force standfast")
            daemon.kill()
            daemon.wait()

    def run(self, line: str) -> subprocess.CompletedProcess[str]:
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.run(
            ["sh", "-c", line], check=False, cwd=self.folder, env=self.variables, text=True, timeout=300, **output
        )

    def must(self, line: str) -> str:
        done = self.run(line)
        if done.returncode:
            raise RuntimeError(f"{line} ended with {done.returncode}: {done.stdout}")
        return done.stdout


class Guide:
    """The steps of the test. Each returns a description of what went wrong, or "" on success."""

    def __init__(self, lab: Lab, hosts: list[DockerHost], image: str, build_options: tuple[str, ...]) -> None:
        self.lab, self.hosts, self.image, self.build_options = lab, hosts, image, build_options
        self.untyped = set(commands_on_page()) - {"./run image"}  # That has built `image`.

    def typed(self, beginning: str) -> str:
        """Return the page's command that begins so, with the lab's addresses."""
        (command,) = {each for each in commands_on_page() if each.startswith(beginning)}
        self.untyped.discard(command)
        return re.sub(r"10\.0\.0\.\d+", lambda found: LAB_ADDRESSES[found[0]], command)

    def without_image(self) -> str:
        """without the image, docker run fails and asks no registry"""
        first = self.hosts[0]
        first.must(self.typed("(umask"))
        done = first.run(self.typed("docker run"))
        return "" if done.returncode and "No such image" in done.stdout and "Unable to find" not in done.stdout else done.stdout

    def pair(self) -> str:
        """the saved image, the key and the same commands on both hosts make a pair that serves the address"""
        first, second = self.hosts
        built = first.folder / "built.tar"
        run_quietly("buildah", "push", self.image, f"docker-archive:{built}:localhost/standfast:latest")
        first.must(f"docker load -i {built} && {self.typed('docker save')} && cp standfast.tar key {second.folder}")
        for host in self.hosts:
            host.must(self.typed("docker load"))
            host.must(self.typed("docker run"))
        status = self.typed("docker exec standfast crm status")
        wait_until("both are online", lambda: "Online: [ node1 node2 ]" in second.run(status).stdout, UP_S, 2)
        wait_until("one host serves", lambda: len(self.lab.holders()) == 1, UP_S, 0.2)
        return ""

    def upgrade(self) -> str:
        """while one container after the other is replaced, the other host serves, and a change by hand stays"""
        self.hosts[0].must("docker exec standfast crm configure property batch-limit=7")
        for host, other in (self.hosts, self.hosts[::-1]):
            for beginning in ("docker load", "docker stop", "docker rm"):
                host.must(self.typed(beginning))
            if self.lab.holders() != [other.host.name]:
                return f"without {host.host.name}, the holders are {self.lab.holders()}"
            host.must(self.typed("docker run"))
            health = self.typed("docker exec standfast standfast")
            wait_until("it is active", lambda host=host, health=health: host.run(health).stdout == "active\n", UP_S, 1)
        shown = self.hosts[1].must("docker exec standfast crm configure show")
        return "" if "batch-limit=7" in shown else shown

    def more_packages(self) -> str:
        """PACKAGES adds programs to the stage that the image is built on"""
        name = f"{self.image}-packages"
        options = (*self.build_options, "--target", "python", "--tag", name)
        line = f'cd "$0" && {self.typed("./run image --build-arg")} "$@"'
        run_quietly("sh", "-c", line, PACKAGING.parent, *options, CONTAINER_ENGINE="buildah")
        line = 'c=$(buildah from --pull-never "$0") && buildah run --isolation chroot "$c" curl --version && buildah rm "$c"'
        run_quietly("sh", "-c", line, name)
        return ""

    def nothing_left_out(self) -> str:
        """every command of the page was typed"""
        return "\n".join(sorted(self.untyped))


def try_container_guide(image: str, build_options: tuple[str, ...]) -> int:
    """Return how many steps failed. `image` is in Buildah's store, and was built with `build_options`."""
    with Lab(["node1", "node2"]) as lab, contextlib.ExitStack() as daemons:
        if not unpack(lab.folder / "docker", DOCKER_PACKAGES):
            raise RuntimeError(f"apt cannot download {', '.join(DOCKER_PACKAGES)}")
        hosts = [DockerHost(host, lab.folder / f"home-{name}", lab.folder / "docker") for name, host in lab.hosts.items()]
        for host in hosts:
            daemons.enter_context(host.running_daemon())
        guide = Guide(lab, hosts, image, build_options)
        return play((guide.without_image, guide.pair, guide.upgrade, guide.more_packages, guide.nothing_left_out))
