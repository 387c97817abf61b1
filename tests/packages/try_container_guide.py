"""Types the commands of docs/containers.md with Debian's Docker and Podman, on lab hosts that have no route to any registry."""

from __future__ import annotations

import contextlib
import re
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

from standfast.lab.lab_network import VIP, Host, Lab, wait_until
from standfast.lab.namespaces import ending_with_parent
from tests.live.rigs.unpacked_packages import unpack
from tests.packages.systemd_hosts import documented, play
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
PODMAN_SETTINGS = """
[containers]
default_ulimits = ["nofile=1024:1024", "nproc=1024:1024"]
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "none"
tmp_dir = "{folder}/tmp"
"""
"""Podman's default limits exceed those of a machine that is itself a container."""
PODMAN_STORAGE = '[storage]\ndriver = "vfs"\ngraphroot = "{folder}/data"\nrunroot = "{folder}/run"\n'
PODMAN_BOOT_UNIT = Path("/lib/systemd/system/podman-restart.service")


def on_page(words: str) -> str:
    return documented("docs/containers.md", words)


def commands_on_page() -> list[str]:
    return [command.strip() for command in re.findall(r"(?m)^    (?:.*\\\n)*.*", PAGE.read_text())]


class ContainerHost:
    """A lab host with a container engine of its own. `folder` is the user's working directory there."""

    def __init__(self, host: Host, folder: Path) -> None:
        self.host, self.folder = host, folder
        folder.mkdir()
        self.variables = {"PATH": "/usr/sbin:/usr/bin", "HOME": str(folder)}

    def in_own_words(self, line: str) -> str:
        """Return a command line for Docker as the page changes it for this host's engine."""
        return line

    def run(self, line: str) -> subprocess.CompletedProcess[str]:
        command = ["nsenter", "-t", str(self.host.pid), "-n", "-u", "--", "sh", "-c", self.in_own_words(line)]
        output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        return subprocess.run(command, check=False, cwd=self.folder, env=self.variables, text=True, timeout=300, **output)

    def must(self, line: str) -> str:
        done = self.run(line)
        if done.returncode:
            raise RuntimeError(f"{line} ended with {done.returncode}: {done.stdout}")
        return done.stdout


class DockerHost(ContainerHost):
    def __init__(self, host: Host, folder: Path, programs: Path) -> None:
        super().__init__(host, folder)
        path = f"{programs}/usr/bin:{programs}/usr/sbin:{self.variables['PATH']}"
        self.variables |= {"PATH": path, "DOCKER_HOST": f"unix://{folder}/docker.sock"}

    @contextlib.contextmanager
    def running_engine(self) -> Iterator[None]:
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


class PodmanHost(ContainerHost):
    def __init__(self, host: Host, folder: Path) -> None:
        super().__init__(host, folder)
        for name, text in (("CONTAINERS_CONF", PODMAN_SETTINGS), ("CONTAINERS_STORAGE_CONF", PODMAN_STORAGE)):
            (folder / name).write_text(text.format(folder=folder))
            self.variables[name] = str(folder / name)

    def in_own_words(self, line: str) -> str:
        return re.sub(r"\bdocker ", "podman ", line).replace("--restart unless-stopped", on_page("--restart always"))

    @contextlib.contextmanager
    def running_engine(self) -> Iterator[None]:
        try:
            yield
        finally:
            self.run("podman rm --force --time 0 standfast")


class Guide:
    """The steps of the test. Each returns a description of what went wrong, or "" on success.

    The pair has one host with Docker and one with Podman. The witness has Docker.
    """

    def __init__(self, lab: Lab, hosts: list[ContainerHost], image: str, build_options: tuple[str, ...]) -> None:
        self.lab, self.image, self.build_options = lab, image, build_options
        *self.hosts, self.third = hosts
        self.untyped = set(commands_on_page()) - {"./run image"}  # That has built `image`.

    def typed(self, beginning: str) -> str:
        """Return the page's command that begins so, with the lab's addresses."""
        (command,) = {each for each in commands_on_page() if each.startswith(beginning)}
        self.untyped.discard(command)
        return re.sub(r"10\.0\.0\.\d+", lambda found: LAB_ADDRESSES[found[0]], command)

    def without_image(self) -> str:
        """without the image, docker run fails and asks no registry"""
        first, second = self.hosts
        first.must(self.typed("(umask"))
        shutil.copy(first.folder / "key", second.folder)
        for host, refusal in ((first, "No such image"), (second, "image not known")):
            done = host.run(self.typed("docker run"))
            if not done.returncode or refusal not in done.stdout or re.search("Unable to find|Trying to pull", done.stdout):
                return done.stdout
        return ""

    def pair(self) -> str:
        """the saved image, the key and the same commands on both hosts make a pair that serves the address"""
        first, second = self.hosts
        built = first.folder / "built.tar"
        run_quietly("buildah", "push", self.image, f"docker-archive:{built}:localhost/standfast:latest")
        first.must(f"docker load -i {built} && {self.typed('docker save')} && cp standfast.tar {second.folder}")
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
            host.must(self.typed("docker run").replace(" -d ", f" -d {on_page('--cap-add SYS_NICE --cap-add IPC_LOCK')} "))
            health = self.typed("docker exec standfast standfast")
            wait_until("it is active", lambda host=host, health=health: host.run(health).stdout == "active\n", UP_S, 1)
        shown = self.hosts[1].must("docker exec standfast crm configure show")
        return "" if "batch-limit=7" in shown else shown

    def podman_boot(self) -> str:
        """the command that podman-restart runs at boot starts the container"""
        host = self.hosts[1]
        on_page(f"systemctl enable {PODMAN_BOOT_UNIT.stem}")
        host.must(self.typed("docker stop"))
        host.must(re.findall(r"(?m)^ExecStart=(.*)", PODMAN_BOOT_UNIT.read_text())[0])
        health = self.typed("docker exec standfast standfast")
        wait_until("it is active", lambda: host.run(health).stdout == "active\n", UP_S, 1)
        return ""

    def witness(self) -> str:
        """the command that an invitation prints makes a third container the witness"""
        first = self.hosts[0]
        shutil.copy(first.folder / "standfast.tar", self.third.folder)
        self.third.must(self.typed("docker load"))
        invitation = first.must(f"docker exec standfast {on_page('crm cluster invite --witness')}")
        self.third.must(re.findall(r"docker run .*", invitation)[0])
        votes = "docker exec standfast corosync-quorumtool"
        wait_until("there are three votes", lambda: re.search(r"Total votes: +3", first.run(votes).stdout), UP_S, 1)
        said = first.run(f"docker exec standfast {on_page('crm doctor')}").stdout
        return said if re.search("declaration|Traceback", said) else ""

    def more_packages(self) -> str:
        """Podman builds too, and PACKAGES adds programs to the stage that the image is built on"""
        name = f"{self.image}-packages"
        options = (*self.build_options, "--target", "python", "--tag", name)
        line = f'cd "$0" && {self.typed("./run image --build-arg")} "$@"'
        run_quietly("sh", "-c", line, PACKAGING.parent, *options, CONTAINER_ENGINE="podman")
        line = 'c=$(buildah from --pull-never "$0") && buildah run --isolation chroot "$c" curl --version && buildah rm "$c"'
        run_quietly("sh", "-c", line, name)
        return ""

    def nothing_left_out(self) -> str:
        """every command of the page was typed"""
        return "\n".join(sorted(self.untyped))


def try_container_guide(image: str, build_options: tuple[str, ...]) -> int:
    """Return how many steps failed. `image` is in Buildah's store, and was built with `build_options`."""
    with Lab(["node1", "node2", "node3"]) as lab, contextlib.ExitStack() as daemons:
        if not unpack(lab.folder / "docker", DOCKER_PACKAGES):
            raise RuntimeError(f"apt cannot download {', '.join(DOCKER_PACKAGES)}")
        one, two, three = ((host, lab.folder / f"home-{name}") for name, host in lab.hosts.items())
        hosts = [DockerHost(*one, lab.folder / "docker"), PodmanHost(*two), DockerHost(*three, lab.folder / "docker")]
        for host in hosts:
            daemons.enter_context(host.running_engine())
        guide = Guide(lab, hosts, image, build_options)
        running = (guide.pair, guide.upgrade, guide.podman_boot, guide.witness)
        return play((guide.without_image, *running, guide.more_packages, guide.nothing_left_out))
