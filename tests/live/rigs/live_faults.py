"""Injects seeded random faults into three live hosts, and checks what the client and the kernels see during each fault.

This module defines how each fault begins and ends, how faults are drawn, and the rules below. lab/lab_network.py provides the
hosts, and observes which host answers the client and which kernel holds the address. faults_command.py reports a run.

These rules are checked for each fault:
  * The client never sees two holders, that is, answers from one host, then another, then the first again within FLAP_S.
  * Two kernels hold the address no longer than docs/failover-ip.md allows for this kind of fault. That is never after a
    freeze, a kill, a pulled cable or a clock jump. After a cut without loss of carrier, it is as long as a confirmation can
    outlast the peers' last acknowledgement.
  * The client's outage is no longer than the limit for this kind of fault. For example, a busy host keeps its address.
  * Within BACK_S after the fault ends, all nodes are online, one host serves, and one kernel holds the address.
  * No host's log has a traceback.
"""

from __future__ import annotations

import contextlib
import itertools
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import field
from pathlib import Path
from random import Random

from standfast.base.dataclass import dataclass
from standfast.lab import engine_clusters
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import VIP, Answered, HolderWatch, Host, Lab, Probe, in_order_asked, wait_until
from standfast.lab.outage_measurements import BusyHost, delete_address
from tests.live.rigs import clock_jumps

NAMES = ("test-node-1", "test-node-2", "test-node-3")
STRANGER = "stranger"
BACK_S = 40.0
"""Limits the recovery after a fault. A flapping peer rejoins only after 10 s (docs/adr/0017), and the machine may be slow."""
GONE_S = 1.0
KEPT_S = 0.1
"""The longest gap that a client may see while the address stays on its host."""

FLAP_S = 1.0
PEACE_S = 0.7
DISK = "/var/lib/standfast"
TABLE = "storm"
HIDDEN_S = 2.5
"""How long two kernels may hold the address after a cut that the host cannot detect.

The confirmation ends 1.75 s after the last acknowledgement (failover-ip.md). The rest is a margin.
"""
SEEN_S = 0.0


def write_for_three(lab: Lab) -> None:
    """Write the files of lab/engine_clusters.py for three hosts with one vote each. A host without quorum stops its resources."""
    third = "  node {\n    ring0_addr: 172.16.0.30\n  }\n}\nquorum"
    text = engine_clusters.COROSYNC_CONF.replace("}\nquorum", third)
    crm = engine_clusters.CRM.replace("no-quorum-policy=ignore", "no-quorum-policy=stop").replace(
        "monitor interval=10s", "monitor interval=2s"
    )
    for host in lab.hosts.values():
        host.write(engine_clusters.CONF_PATH, text.encode())
        host.write(engine_clusters.CRM_PATH, crm.encode())


class ThreeHosts(Standfast):
    """Standfast on three hosts, each with one vote and a small disk. With a C compiler, each host also has its own wall clock."""

    def __init__(self, lab: Lab) -> None:
        super().__init__(lab)
        self.library = None if clock_jumps.missing() else clock_jumps.build(lab.folder)

    def prepare(self) -> None:
        """Write the configuration for three hosts, mount their small disks, and reset their clock offsets."""
        super().prepare()
        write_for_three(self.lab)
        for host in self.lab.hosts.values():
            host.run(["mkdir", "-p", DISK])
            host.run(["mount", "-t", "tmpfs", "-o", "size=8m", "tmpfs", DISK])
            if self.library is not None:
                clock_jumps.set_ahead(host, 0)

    def boot_host(self, host: Host) -> None:
        """Start `standfast node`, with the clock library preloaded if it could be built."""
        before = clock_jumps.preloaded(self.library) if self.library is not None else []
        host.start([*before, "standfast", "node"], self.log(host))


@dataclass(frozen=True, slots=True)
class Fault:
    """One randomly drawn fault.

    `other` is the peer from which a partial cut separates the target. `amount` is the packet loss in percent, or the clock
    jump in seconds.
    """

    kind: str
    target: str
    hold_s: float
    other: str = ""
    amount: int = 0

    def __str__(self) -> str:
        words = [self.kind, self.target, self.other, f"{self.amount:+d}" if self.amount else "", f"for {self.hold_s:.1f} s"]
        return " ".join(word for word in words if word)


@dataclass(frozen=True, slots=True)
class Outcome:
    """The measurements of one fault. `broken` describes the rules that were violated."""

    fault: Fault
    was_holder: bool
    outage_s: float
    two_kernels_s: float
    served_by: tuple[str, ...]
    back_s: float
    broken: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of fault, with the functions that begin and end it.

    `two_kernels_s` limits how long two kernels may hold the address. `outage_s` limits the client's outage.
    """

    begin: Callable[[Storm, Host, Fault], None]
    end: Callable[[Storm, Host, Fault], None]
    two_kernels_s: float = SEEN_S
    hold_max_s: float = 6.0
    outage_s: float = BACK_S


@dataclass(slots=True)
class Storm:
    """A lab of three hosts and a seeded series of faults. Use it as a context manager. `blow` yields the outcomes."""

    seed: int
    lab: Lab = field(init=False)
    stack: ThreeHosts = field(init=False)
    probe: Probe = field(init=False)
    watch: HolderWatch = field(init=False)
    load: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)
    _random: Random = field(init=False)
    _deck: list[str] = field(default_factory=list)

    def begin_draw(self) -> None:
        """Restart the series of faults from the seed."""
        self._random = Random(f"{self.seed}/storm")
        self._deck = []

    def __enter__(self) -> Storm:
        self.begin_draw()
        self.lab = Lab(list(NAMES), others=(STRANGER,))
        try:
            self.stack = ThreeHosts(self.lab)
            self.stack.prepare()
            self.probe = self.lab.probe()
            self.watch = self.lab.watch()
        except BaseException:
            self.lab.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.load.close()
        self.watch.close()
        self.probe.close()
        self.lab.close()

    def start(self) -> None:
        """Boot and configure all hosts, and wait until the address is served."""
        self.stack.boot()
        self.stack.configure()
        self._settled(BACK_S)

    def kinds(self) -> list[str]:
        """Return the kinds of fault that are possible on this machine."""
        return [name for name in KINDS if name != "clock" or self.stack.library is not None]

    def blow(self, seconds: float, kinds: list[str] | None = None) -> Iterator[Outcome]:
        """Inject one fault after another for `seconds`, and yield each outcome. Stop early if the cluster does not recover."""
        end_s = time.monotonic() + seconds
        while time.monotonic() < end_s:
            outcome = self.one(self.draw(kinds or self.kinds()))
            yield outcome
            if outcome.back_s >= BACK_S:
                return

    def draw(self, kinds: list[str]) -> Fault:
        """Draw the next fault. Every kind occurs once before any repeats. On average, over half of them hit the holder."""
        if not self._deck:
            self._deck = self._random.sample(kinds, len(kinds))
        kind = self._deck.pop()
        names = list(self.lab.hosts)
        target, other = self._random.sample(names, 2)
        holder = self.probe.holder()
        if self._random.random() < 0.5 and holder:
            target = holder
            other = self._random.choice([name for name in names if name != holder])
        hold_s = self._random.uniform(0.2, KINDS[kind].hold_max_s)
        amount = {"loss": self._random.randint(2, 40), "clock": self._random.choice((-1, 1)) * self._random.randint(1, 200_000)}
        return Fault(kind, target, hold_s, other if kind == "partial" else "", amount.get(kind, 0))

    def one(self, fault: Fault) -> Outcome:
        """Inject one fault, end it after its hold time, wait for the recovery, and check the rules."""
        kind, host = KINDS[fault.kind], self.lab.hosts[fault.target]
        was_holder = self.probe.holder() == fault.target
        start_s = time.monotonic()
        kind.begin(self, host, fault)
        time.sleep(fault.hold_s)
        kind.end(self, host, fault)
        ended_s = time.monotonic()
        is_back = self._settled(BACK_S)
        back_s = time.monotonic() - ended_s if is_back else BACK_S
        time.sleep(PEACE_S)
        answers = self.probe.answers(start_s - 0.2)
        two_kernels_s = self.watch.two_holders_s(start_s)
        broken = []
        if flaps := flapped(answers):
            broken.append(f"the client had two holders: {flaps}")
        if two_kernels_s > kind.two_kernels_s:
            broken.append(f"two kernels had the address for {two_kernels_s:.3f} s, {kind.two_kernels_s:g} s are stated")
        outage_s = self.probe.outage_s(start_s) or 0.0
        if outage_s > kind.outage_s:
            broken.append(f"the client was without an answer for {outage_s:.3f} s, {kind.outage_s:g} s are stated")
        if not is_back:
            broken.append(f"not back {BACK_S:g} s after the end; held by {self.watch.holders()}")
        broken += self._tracebacks()
        return Outcome(fault, was_holder, outage_s, two_kernels_s,
                       tuple(self.probe.served_by(start_s - 0.2)), back_s, tuple(broken))  # fmt: skip

    def _settled(self, within_s: float) -> bool:
        end_s = time.monotonic() + within_s
        try:
            wait_until("all nodes online", self.stack.is_settled, within_s, 0.1)
        except TimeoutError:
            return False
        while time.monotonic() < end_s:
            if (name := self.probe.wait_steady(max(0.6, end_s - time.monotonic()))) and self.watch.holders() == [name]:
                return True
        return False

    def _tracebacks(self) -> list[str]:
        logs = {name: self.stack.log(host).read_text(errors="replace") for name, host in self.lab.hosts.items()}
        return [f"{name}'s log has a traceback" for name, text in logs.items() if "Traceback" in text]

    def keep(self, folder: Path) -> None:
        """Save the hosts' logs, process lists and cluster status in `folder` for debugging."""
        folder.mkdir(parents=True, exist_ok=True)
        for name, host in self.lab.hosts.items():
            (folder / f"{name}.log").write_bytes(self.stack.log(host).read_bytes())
            ended = [f"{daemon.pid}: exit {daemon.poll()}" for daemon in host.daemons]
            runs = host.run(["ps", "-eo", "pid,ppid,stat,etimes,wchan:24,args"], check=False).stdout
            online = host.type("crm_mon -1", check=False)
            (folder / f"{name}.now").write_text("\n".join([*ended, runs, online]))


def flapped(answers: list[Answered]) -> str:
    """Return "A B A" if host A answered the client, then B for less than FLAP_S, then A again. Otherwise return ""."""
    runs = [(host, list(group)) for host, group in itertools.groupby(in_order_asked(answers), key=lambda answer: answer.host)]
    for (before, _), (between, group), (after, _) in zip(runs, runs[1:], runs[2:], strict=False):
        if before == after and group[-1].at_s - group[0].at_s < FLAP_S:
            return f"{before} {between} {after}"
    return ""


# ---- functions that begin and end the faults ---------------------------------------------------------------------------


def _nothing(_: Storm, __: Host, ___: Fault) -> None:
    """Do nothing, for a fault that ends by itself."""


def _drop(host: Host, *rules: str) -> None:
    chains = [f"add chain inet {TABLE} {hook} {{ type filter hook {hook} priority -10; }}" for hook in ("input", "output")]
    text = "\n".join([f"add table inet {TABLE}", *chains, *(f"add rule inet {TABLE} {rule}" for rule in rules)])
    host.run(["nft", "-f", "-"], stdin=text)


def _undrop(host: Host) -> None:
    host.run(["nft", "delete", "table", "inet", TABLE], check=False)


def _peers(storm: Storm, host: Host) -> str:
    return "{ " + ", ".join(other.address for other in storm.lab.hosts.values() if other is not host) + " }"


def _deaf(storm: Storm, host: Host, _: Fault) -> None:
    _drop(host, f"input ip saddr {_peers(storm, host)} drop")


def _mute(storm: Storm, host: Host, _: Fault) -> None:
    _drop(host, f"output ip daddr {_peers(storm, host)} drop")


def _partial(storm: Storm, host: Host, fault: Fault) -> None:
    other = storm.lab.hosts[fault.other]
    _drop(host, f"input ip saddr {other.address} drop", f"output ip daddr {other.address} drop")


def _loss(storm: Storm, host: Host, fault: Fault) -> None:
    lost = f"numgen random mod 100 < {fault.amount} drop"
    _drop(host, f"input ip saddr {_peers(storm, host)} {lost}", f"output ip daddr {_peers(storm, host)} {lost}")


def _kill(name: str) -> Callable[[Storm, Host, Fault], None]:
    def begin(_: Storm, host: Host, __: Fault) -> None:
        host.signal_all(signal.SIGKILL, name)

    return begin


def _kill_all(_: Storm, host: Host, __: Fault) -> None:
    """Kill the daemons only. Unlike after a power cut, the kernel keeps the address until its lease ends."""
    host.kill_all()


def _boot(storm: Storm, host: Host, _: Fault) -> None:
    """Restart the node if it has exited, as systemd would.

    First resume its wrapper, nsenter. The wrapper stops when its child is stopped, and signals sent inside the host
    do not reach it.
    """
    daemon = host.daemons[-1]
    daemon.send_signal(signal.SIGCONT)
    with contextlib.suppress(subprocess.TimeoutExpired):
        daemon.wait(GONE_S)
        storm.stack.boot_host(host)


def _freeze(name: str = "") -> Callable[[Storm, Host, Fault], None]:
    def begin(_: Storm, host: Host, __: Fault) -> None:
        host.signal_all(signal.SIGSTOP, name)

    return begin


def _thaw(_: Storm, host: Host, __: Fault) -> None:
    host.signal_all(signal.SIGCONT)


def _fill(storm: Storm, host: Host, _: Fault) -> None:
    host.type(f"dd if=/dev/zero of={DISK}/filler bs=4k", check=False)
    writer = next(other for other in storm.lab.hosts.values() if other is not host)
    for number in range(4):  # Make changes that the host with the full disk has to store.
        writer.type(f"crm_attribute -n filler-{number} -v {'x' * 2000}", check=False)


def _empty(storm: Storm, host: Host, fault: Fault) -> None:
    host.type(f"rm -f {DISK}/filler")
    time.sleep(0.5)
    _boot(storm, host, fault)


def _load(storm: Storm, host: Host, _: Fault) -> None:
    storm.load.enter_context(BusyHost().endless_loops())
    BusyHost().configure_resources(host)


def _unload(storm: Storm, host: Host, _: Fault) -> None:
    storm.load.close()
    BusyHost().remove_resources(host)


def _squat(storm: Storm, _: Host, __: Fault) -> None:
    storm.lab.others[STRANGER].run(["ip", "addr", "add", f"{VIP}/24", "dev", "eth0"])


def _unsquat(storm: Storm, _: Host, __: Fault) -> None:
    storm.lab.others[STRANGER].run(["ip", "addr", "del", f"{VIP}/24", "dev", "eth0"])


KINDS: dict[str, Kind] = {
    "cut": Kind(lambda s, h, _: s.lab.cut(h.name), lambda s, h, _: s.lab.heal(h.name), HIDDEN_S),
    "silence": Kind(lambda s, h, _: s.lab.silence(h.name), lambda s, h, _: s.lab.hear(h.name), HIDDEN_S),
    "deaf": Kind(_deaf, lambda _, h, __: _undrop(h)),
    "mute": Kind(_mute, lambda _, h, __: _undrop(h)),
    "partial": Kind(_partial, lambda _, h, __: _undrop(h)),
    "loss": Kind(_loss, lambda _, h, __: _undrop(h)),
    "freeze": Kind(_freeze(), _thaw),
    "freeze-engine": Kind(_freeze("sf-engine"), _thaw),
    "freeze-manager": Kind(_freeze("sf-manager"), _thaw),
    "kill-engine": Kind(_kill("sf-engine"), _nothing, hold_max_s=2.0),
    "kill-keeper": Kind(_kill("sf-keeper"), _nothing, hold_max_s=2.0),
    "kill-manager": Kind(_kill("sf-manager"), _nothing, hold_max_s=2.0),
    "kill-all": Kind(_kill_all, _boot),
    "address-deleted": Kind(lambda _, h, __: delete_address(h), _nothing, hold_max_s=1.0),
    "stranger": Kind(_squat, _unsquat),
    "full-disk": Kind(_fill, _empty),
    "busy": Kind(_load, _unload, hold_max_s=20.0, outage_s=KEPT_S),
    "clock": Kind(lambda _, h, f: clock_jumps.set_ahead(h, f.amount), lambda _, h, __: clock_jumps.set_ahead(h, 0)),
}
