"""A cluster on virtual machines, set up as the README describes: `apt install`, `crm cluster init --vip`, `crm cluster join`."""

from __future__ import annotations

import contextlib
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.machines import machines
from tests.machines.client_view import LIFE, ClientView
from tests.machines.holder_faults import Fault
from tests.machines.machines import Machine, Machines

ADDRESS = "172.16.0.100"
PACKAGES = sorted((Path(__file__).parents[2] / "dist").glob("*.deb"))
SERVICE = """primitive life systemd:life op monitor interval=10s timeout=100s op start timeout=100s op stop timeout=100s
colocation together inf: life ha-vip
"""
PATIENT = """crm corosync set standfast.lease_ms 7000
crm corosync set totem.token 4000
crm corosync set standfast.silence_floor_ms 3000
crm resource param ha-vip set lease 8
"""
"""Longer timeouts for emulated hosts, which sometimes stall for a second. See docs/configuration.md, "Hosts that stall"."""

SETTLED_S = 600.0
"""How long to wait for the cluster to settle. Emulated hosts are slow, and a host may have to boot."""


def wait_until(what: str, is_so: Callable[[], object]) -> None:
    """Wait until `is_so` returns a true value. Poll slowly, because each query costs an emulated host a second."""
    end_s = time.monotonic() + SETTLED_S
    while not is_so():
        if time.monotonic() > end_s:
            raise TimeoutError(f"not after {SETTLED_S:.0f} s: {what}")
        time.sleep(2)


def are_online(hosts: Machines, asked: Machine) -> bool:
    return f"Online: [ {' '.join(host.name for host in hosts.all())} ]" in asked.run("crm_mon -1", check=False)


def make_cluster(hosts: Machines) -> None:
    """Create the cluster with the commands of the README."""
    first, *others = hosts.all()
    said = first.run(f"crm cluster init --vip {ADDRESS}/24 -y")
    for host in others:
        host.run(f"crm cluster join <<< {said.partition('<<<')[2].split()[0]}")
        said = "" if host is others[-1] else first.run("crm cluster invite")


def be_patient(hosts: Machines) -> None:
    if not machines.is_accelerated():
        hosts[1].run(f"set -e; {PATIENT}")
        for host in hosts.all():  # a new lease_ms needs a restart
            host.run("systemctl restart standfast-engine")
            wait_until("all hosts are online", partial(are_online, hosts, host))


def add_service(hosts: Machines) -> None:
    """Add a service that is colocated with the address and must never run twice."""
    for host in hosts.all():
        host.run("cat > /etc/systemd/system/life.service; systemctl daemon-reload", stdin=LIFE.encode())
    hosts[1].run("crm configure load update -", stdin=SERVICE.encode())
    wait_until("the service runs", lambda: re.search(r"life.*Started", hosts[1].run("crm_mon -1")))


class Cluster:
    """The hosts that run the address and the service, and a client's view of both."""

    def __init__(self, hosts: Machines) -> None:
        self.hosts = hosts
        self.view = ClientView(hosts.folder, ADDRESS)

    def other(self, host: Machine) -> Machine:
        """Return any host except `host`."""
        return next(each for each in self.hosts.all() if each is not host)

    def settle(self) -> Machine:
        """Wait until all hosts are online and exactly one has the address and the service. Return that host."""
        end_s = time.monotonic() + SETTLED_S
        while not (holders := self._settled()):
            if time.monotonic() > end_s:
                said = "\n".join(host.run("crm_mon -1", check=False, patience_s=60) for host in self.hosts.all())
                raise TimeoutError(f"not settled; held by {self.view.holders.now()}, lives: {self.view.lives.now()}\n{said}")
            time.sleep(3)
        return next(host for host in self.hosts.all() if host.name == holders[0])

    def prepared_for(self, fault: Fault) -> Machine:
        """Run the fault's preparation on every host, and return the host that then holds the address."""
        if fault.before:
            for host in self.hosts.all():
                self.settle()
                fault.before(host, self.other(host))
        return self.settle()

    def report(self, since_s: float) -> str:
        """Describe which hosts held the address and ran the service since `since_s`, and for how long two did so at once."""
        lines = []
        for what, seen in (("answered for it", self.view.holders), ("ran the service", self.view.lives)):
            spans = [(begin - since_s, end - since_s, who) for who, of in seen.since(since_s).items() for begin, end in of]
            said = ", ".join(f"{who} {begin:.2f} to {end:.2f}" for begin, end, who in sorted(spans))
            lines.append(f"{what}: two at once for {seen.together_s(since_s):.2f} s; {said}")
        return "\n".join(lines)

    def _settled(self) -> list[str]:
        if not self._sole_holder() or not all(are_online(self.hosts, host) for host in self.hosts.all()):
            return []
        # Look again, because a host that has just been reset answers only after its boot. The address has moved by then.
        return self._sole_holder()

    def _sole_holder(self) -> list[str]:
        """Return a list of the one host that has both the address and the service, or [] if there is no such host."""
        holders, lives = self.view.holders.now(), self.view.lives.now()
        return holders if len(holders) == 1 and [life.split()[0] for life in lives] == holders else []


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """Yield one cluster for all tests of a file, so that faults follow each other as in production.

    The test file may set HOSTS and SOFTWARE.
    """
    if why := machines.missing():
        pytest.skip(why)
    number, software = getattr(request.module, "HOSTS", 2), getattr(request.module, "SOFTWARE", ())
    with Machines(number, PACKAGES, software, (make_cluster, be_patient, add_service)) as hosts:
        made = Cluster(hosts)
        with made.view:
            yield made


def pytest_exception_interact(node: pytest.Item | pytest.Collector, report: pytest.TestReport) -> None:
    """Attach the end of each host's journal to a failure report, because the machines are gone after the tests."""
    given = getattr(node, "funcargs", {})
    hosts = given["cluster"].hosts.all() if "cluster" in given else given["pair"][1].all() if "pair" in given else []
    hosts += [host for name in ("export", "disk", "network") if name in given for host in given[name].hosts.all()]
    for host in hosts:
        with contextlib.suppress(subprocess.TimeoutExpired, FileNotFoundError):
            said = host.run("journalctl -o short-precise -n 400 | grep -v pam_unix | tail -120", check=False, patience_s=60)
            report.sections.append((f"log of {host.name}", said))


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Skip these tests if the packages are missing. `./run test --machines` builds them."""
    for item in items:
        if Path(__file__).parent in item.path.parents and not PACKAGES:
            item.add_marker(pytest.mark.skip(reason="needs the packages that ./run test --machines builds"))
