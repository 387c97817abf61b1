"""Builds the image, and runs it with Podman on the networks of lab hosts. No registry is used: mmdebstrap makes the base."""

from __future__ import annotations

import contextlib
import os
import re
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

from standfast.lab.hetzner_api import TOKEN
from standfast.lab.lab_network import VIP, Host, Lab, wait_until
from standfast.lab.rented_servers import FLOATING_IP, HetznerServers
from tests.packages.systemd_hosts import play
from tests.packages.systems import PACKAGING, run_quietly, say, slim_system
from tests.packages.try_container_guide import try_container_guide

UP_S = 60.0
SECOND_IP, THIRD_IP = "172.16.0.101", "172.16.0.102"
PODMAN = ("podman", "--runtime", "runc", "--cgroup-manager", "cgroupfs")
LIMITS = ("--ulimit", "nofile=1024:1024", "--ulimit", "nproc=1024:1024")
"""Podman's default limits exceed those of a machine that is itself a container."""


def podman(*words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [*PODMAN, *words], check=False, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=180
    )


def address_text(*addresses: str) -> str:
    return "".join(
        f"primitive ip-{each} IPaddr2 params ip={each} cidr_netmask=24 op monitor interval=10s\n" for each in addresses
    )


class Container:
    """The container of one lab host. It has that host's network and name, as with `--network host`."""

    options: tuple[str, ...] = ("--read-only",)
    capabilities: tuple[str, ...] = ("--cap-add", "NET_ADMIN", "--cap-add", "NET_RAW")

    def __init__(self, host: Host, folder: Path, image: str) -> None:
        self.host, self.folder, self.image = host, folder, image
        self.name = f"standfast-{os.getpid()}-{host.name}"
        self.pid = ""

    def start(self, text: str = "", *, has_key: bool = True, **variables: str) -> None:
        """Replace the container with a new one that has this declaration."""
        podman("rm", "--force", "--time", "30", self.name)
        words = ["--network", f"ns:/proc/{self.host.pid}/ns/net", "--hostname", self.host.name]
        words += ["-v", f"{self.name}:/var/lib/standfast", *(["-v", f"{self.folder}/key:/run/secrets/authkey:ro"] * has_key)]
        if text:
            (file := self.folder / f"{self.host.name}.crm").write_text(text)
            words += ["-v", f"{file}:/etc/standfast/cluster.crm:ro"]
        for name, value in (
            {"NODES": "172.16.0.10,172.16.0.20", "VIP": f"{VIP}/24", "ALLOW_DELETIONS": "true"} | variables
        ).items():
            words += ["-e", f"STANDFAST_{name}={value}"]
        done = podman(
            "run", "-d", "--pull", "never", "--name", self.name, *LIMITS, *self.options, *self.capabilities, *words, self.image
        )
        if done.returncode:
            raise RuntimeError(done.stdout)
        self.pid = self.state("Pid")

    def start_again(self) -> None:
        podman("start", self.name)
        self.pid = self.state("Pid")

    def stop(self) -> None:
        podman("stop", "--time", "30", self.name)

    def erase(self) -> None:
        podman("rm", "--force", "--time", "0", self.name)
        podman("volume", "rm", "--force", self.name)

    def type(self, line: str) -> str:
        return podman("exec", self.name, "sh", "-c", line).stdout

    def log(self) -> str:
        """Return what the container wrote to its standard output."""
        return subprocess.run([*PODMAN, "logs", self.name], check=False, capture_output=True, text=True).stdout

    def state(self, field: str) -> str:
        return podman("inspect", "--format", f"{{{{.State.{field}}}}}", self.name).stdout.strip()

    def processes(self) -> list[str]:
        """Return the `stat` line of each process in the container (proc_pid_stat(5))."""
        found = []
        for file in Path(f"/proc/{self.pid}/root/proc").glob("[0-9]*/stat"):
            try:
                found.append(file.read_text())
            except OSError:
                continue
        return found

    def wait_until_reconciled(self) -> None:
        def is_over() -> bool:
            names = "".join(self.processes())
            return "(sf-manager)" in names and "(sf-declaration)" not in names

        try:
            wait_until("the declaration is dealt with", is_over, UP_S, 0.5)
        except TimeoutError as late:
            raise TimeoutError(f"{late}\n{self.log()}") from None


@contextlib.contextmanager
def containers_of(lab: Lab, image: str) -> Iterator[list[Container]]:
    """Provide a container for each host, and a key with the wrong owner and mode."""
    (lab.folder / "key").write_bytes(os.urandom(256))
    os.chown(lab.folder / "key", 1000, 1000)
    (lab.folder / "key").chmod(0o644)
    containers = [Container(host, lab.folder, image) for host in lab.hosts.values()]
    try:
        yield containers
    finally:
        for each in containers:
            each.erase()


class Containers:
    """The steps of the test. Each returns a description of what went wrong, or "" on success."""

    def __init__(self, lab: Lab, containers: list[Container]) -> None:
        self.lab = lab
        self.one, self.two, self.three = containers

    def without_key(self) -> str:
        """without a key, it ends with 78 and says how to make one"""
        self.one.start(has_key=False)
        code = podman("wait", self.one.name).stdout.strip()
        return "" if code == "78" and "/dev/urandom > key" in self.one.log() else f"exit {code}: {self.one.log()}"

    def without_address(self) -> str:
        """on a host that is not listed, it waits, says why, and still stops at once"""
        self.three.start()
        wait_until("it waits", lambda: "172.16.0.30" in self.three.log(), UP_S, 0.5)
        self.three.stop()
        code = self.three.state("ExitCode")
        self.three.erase()
        return "" if code == "0" else f"exit {code}"

    def pair(self) -> str:
        """the same declaration on two hosts with empty volumes: a healthy pair that serves the address"""
        for each in (self.two, self.one):
            each.start()
        wrong = self._wrong_addresses(self.one, self.two)
        if "Online: [ node1 node2 ]" not in (status := self.two.type("crm status")):
            return status
        self.lab.client.run(["ping", "-c", "1", "-W", "5", VIP])
        health = podman("healthcheck", "run", self.one.name)
        return wrong + (f"unhealthy: {health.stdout}" if health.returncode else "") + self._complaints(self.one, "")

    def handover(self) -> str:
        """SIGTERM hands the address over, and a restart of the same container joins again"""
        holder, other = (self.one, self.two) if self.one.host.holds() else (self.two, self.one)
        watch, begun_s = self.lab.watch(), time.monotonic()
        holder.stop()
        code, is_moved, gap_s = holder.state("ExitCode"), other.host.holds(), watch.no_holder_s(begun_s)
        say(f"     the address had no holder for {gap_s * 1000:.0f} ms")
        holder.start_again()
        wrong = self._wrong_addresses(holder)
        return wrong if code == "0" and is_moved and not watch.two_holders_s(begun_s) else f"exit {code}: {holder.log()}"

    def changed(self) -> str:
        """a changed declaration on one host takes effect, and doctor names the other host"""
        self.one.start(address_text(SECOND_IP))
        return self._wrong_addresses(self.one, extra=(SECOND_IP,)) + self._complaints(self.one, "node2 is out of date")

    def outdated(self) -> str:
        """the old declaration undoes nothing: neither with its volume, nor with an empty one"""
        self.two.start()
        wrong = self._wrong_addresses(self.two, extra=(SECOND_IP,))
        self.two.stop()
        self.two.erase()
        self.two.start()
        return wrong + self._wrong_addresses(self.two, extra=(SECOND_IP,))

    def outdated_and_alone(self) -> str:
        """nor if it has started alone on an empty volume, and has been changed many times there"""
        return self._start_alone_and_meet("", (SECOND_IP,))

    def new_and_alone(self) -> str:
        """a new declaration that has started alone on an empty volume takes effect when the hosts meet"""
        return self._start_alone_and_meet(address_text(THIRD_IP), (THIRD_IP,))

    def rolled_back(self) -> str:
        """going back to an earlier declaration takes effect, and changes by hand outlast a restart"""
        self.two.start(address_text(SECOND_IP))
        wrong = self._wrong_addresses(self.two, extra=(SECOND_IP,)) + self._complaints(self.two, "")
        self.two.type(f"crm configure {address_text(THIRD_IP)}")
        self.one.start(address_text(SECOND_IP))
        return wrong + self._wrong_addresses(self.one, extra=(SECOND_IP, THIRD_IP))

    def refused(self) -> str:
        """a declaration with an unknown agent changes nothing, and doctor says so"""
        self.one.start("primitive web ocf:heartbeat:Missing\n")
        wait_until("the refusal", lambda: "nothing was changed" in self.one.log(), UP_S, 0.5)
        return self._complaints(self.one, "node1 is not applied") + self._wrong_addresses(extra=(SECOND_IP, THIRD_IP))

    def third_node(self) -> str:
        """a third node is added by a restart of one container, and removed again in the same way"""
        nodes = "172.16.0.10,172.16.0.20,172.16.0.30"
        self.one.start(NODES=nodes)
        self.one.wait_until_reconciled()
        self.three.start(NODES=nodes)
        wrong = self._wrong_addresses(self.three)
        if "Online: [ node1 node2 node3 ]" not in (status := self.two.type("crm status")):
            return status
        self.three.stop()
        self.three.erase()
        self.one.start()
        wrong += self._wrong_addresses(self.one)
        listed = self.two.type("cat $STANDFAST_CONFIG; crm status")
        return wrong + (listed if "172.16.0.30" in listed or "node3" in listed or "two_node: 1" not in listed else "")

    def witness(self) -> str:
        """a declared witness joins the running pair, is healthy, and runs nothing but its engine"""
        self.one.start(WITNESS="172.16.0.30")
        self.one.wait_until_reconciled()
        self.three.capabilities = ()
        self.three.start(WITNESS="172.16.0.30")
        wait_until("the witness is healthy", lambda: not podman("healthcheck", "run", self.three.name).returncode, UP_S, 1)
        votes = self.two.type("corosync-quorumtool")
        wrong = "" if re.search(r"Total votes: +3", votes) else votes
        return wrong + "".join(line for line in self.three.processes() if "sf-" in line and "sf-engine" not in line)

    def witness_and_empty_volumes(self) -> str:
        """with empty volumes everywhere, the witness and one node serve, and the other node joins them later"""
        for each in (self.one, self.two, self.three):
            each.erase()
        wait_until("the address has expired", lambda: not self.lab.holders(), UP_S, 0.2)
        for each in (self.three, self.two):
            each.start(WITNESS="172.16.0.30")
        wait_until("the first node serves", self.two.host.holds, UP_S, 0.2)
        self.one.start(WITNESS="172.16.0.30")
        return self._wrong_addresses(self.one, self.two) + self._complaints(self.one, "")

    def orphans(self) -> str:
        """a check that keeps timing out leaves no zombies"""
        self.one.start(CHECK="sleep 9 | cat", INTERVAL="500ms", TIMEOUT="200ms")
        self.one.wait_until_reconciled()
        time.sleep(5)
        zombies = [line for line in self.one.processes() if ") Z " in line]
        return ("".join(zombies) if len(zombies) > 2 else "") + (
            "" if "ha-vip-check" in self.one.type("crm status") else "no check"
        )

    def _start_alone_and_meet(self, text: str, extra: tuple[str, ...]) -> str:
        self.two.stop()
        self.one.stop()
        self.two.erase()
        self.two.start(text)
        wait_until("the lone host serves", self.two.host.holds, UP_S, 0.2)
        self.two.type("seq 20 | sed 's/.*/configure property batch-limit=&/' | crm")
        self.one.start(address_text(SECOND_IP))
        return self._wrong_addresses(self.one, self.two, extra=extra)

    def _wrong_addresses(self, *started: Container, extra: tuple[str, ...] = ()) -> str:
        """Wait for the containers that have just started. Return a text unless exactly these addresses have one holder each."""
        for each in started:
            each.wait_until_reconciled()
        self.one.type("crm_resource --wait")
        found = {address: len(self.lab.holders(address)) for address in (VIP, SECOND_IP, THIRD_IP)}
        if found != {address: int(address in (VIP, *extra)) for address in found}:
            return f"holders: {found}\n" + "\n".join(each.log() for each in started)
        return ""

    def _complaints(self, container: Container, expected: str) -> str:
        """Return what doctor says, unless its findings about declarations are the expected one, or none for ""."""
        said = container.type("crm doctor")
        return "" if (expected in said if expected else not re.search("declaration|Traceback", said)) else said

    def steps(self) -> tuple:
        return (
            *(self.without_key, self.without_address, self.pair, self.handover, self.changed, self.outdated),
            *(self.outdated_and_alone, self.new_and_alone, self.rolled_back, self.refused, self.third_node),
            *(self.orphans, self.witness, self.witness_and_empty_volumes),
        )


class RentedContainers:
    """The steps on rented servers, where only the provider's API moves the address."""

    def __init__(self, lab: HetznerServers, containers: list[Container]) -> None:
        self.lab = lab
        self.one, self.two = containers

    def driver(self) -> str:
        """a declared driver routes the address to its holder, also after SIGTERM, and the token is not logged"""
        for each in (self.one, self.two):
            self._start(each, TOKEN)
        for each in (self.one, self.two):
            each.wait_until_reconciled()
        client = self.lab.probe(FLOATING_IP)
        holder, other = (self.one, self.two) if client.wait_steady(UP_S) == self.one.host.name else (self.two, self.one)
        holder.stop()
        is_moved = client.wait_steady(UP_S, not_from=holder.host.name) == other.host.name == self.lab.routed_host()
        holder.start_again()
        logs = holder.log() + other.log()
        return "" if is_moved and TOKEN not in logs else logs

    def new_token(self) -> str:
        """a new token reaches the other host, and an old one that starts alone on an empty volume does not undo that"""
        self._start(self.one, "rotated")
        self.one.wait_until_reconciled()
        values = [self.two.type("cibsecret get ha-vip api_token")]
        self.two.stop()
        self.one.stop()
        self.two.erase()
        self._start(self.two, TOKEN)
        wait_until("the lone host serves", lambda: self.two.host.holds(FLOATING_IP), UP_S, 0.2)
        self.one.start_again()
        self.two.wait_until_reconciled()
        values += [each.type("cibsecret get ha-vip api_token") for each in (self.one, self.two)]
        return "" if set(values) == {"rotated\n"} else str(values)

    def _start(self, container: Container, token: str) -> None:
        token_file, settings = (self.lab.folder / f"{container.host.name}.{suffix}" for suffix in ("token", "settings"))
        token_file.write_text(f"{token}\n")
        settings.write_text(container.host.read("/etc/default/pacemaker"))  # It has the addresses of the lab's API.
        mounts = ("-v", f"{token_file}:/run/secrets/ha-vip.api_token:ro", "-v", f"{settings}:/etc/default/pacemaker:ro")
        container.options = (*Container.options, *mounts)
        container.start(NODES="172.16.1.10,172.16.1.20", VIP=FLOATING_IP, ROUTED_BY="hetzner")


def build_options(release: str) -> tuple[str, ...]:
    """Return the options with which `./run image` needs no registry."""
    base = f"localhost/standfast-base:{release}"
    if podman("image", "exists", base).returncode:
        run_quietly("sh", "-c", 'tar -C "$0" -c . | podman import - "$1"', slim_system(release), base)
    return "--layers", "--isolation", "chroot", "--pull-never", "--build-arg", f"BASE={base}"


def try_image(release: str) -> int:
    image = f"localhost/standfast-test-{release}"  # The parts for two releases can run at the same time.
    options = build_options(release)
    run_quietly(PACKAGING.parent / "run", "image", *options, "--tag", image, CONTAINER_ENGINE="buildah")
    failed = try_container_guide(image, options)
    with Lab(["node1", "node2", "node3"]) as lab, containers_of(lab, image) as containers:
        failed += play(Containers(lab, containers).steps())
    with HetznerServers(["node1", "node2"]) as servers, containers_of(servers, image) as containers:
        rented = RentedContainers(servers, containers)
        return failed + play((rented.driver, rented.new_token))
