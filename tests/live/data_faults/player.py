"""Plays histories on a site, and collects the evidence for their verdicts."""

from __future__ import annotations

import contextlib
import signal
import subprocess
import threading
import time
from dataclasses import dataclass
from pathlib import Path

from standfast.openstack.neutron_api import LOCK_DEVICE_OWNER, NOTE_DEVICE_OWNER
from tests.live.data_faults.chores import CHORES, END_SESSIONS
from tests.live.data_faults.cloud import Ailment
from tests.live.data_faults.cluster import LAG_S, Cluster, names_of
from tests.live.data_faults.guide import Guide
from tests.live.data_faults.histories import CLOUD_ACTIONS, FAILURES, Action, Fact, History, Role, Step
from tests.live.data_faults.machines import Machine, Site
from tests.live.data_faults.owner import Owner
from tests.live.data_faults.product import Product
from tests.live.data_faults.verdict import Evidence, Result, Verdict, disagreement, judge
from tests.live.data_faults.waits import Waits

SERVED_S = 30.0
"""How long a step waits for service. It exceeds the longest silence, a fencing and a promotion."""
SERVED_AFTER_BOOT_S = 50.0
"""The same after a boot. It exceeds a lone node's wait for the other node, its server's start and a promotion."""
DEFAULT_SILENCE_S = 5.4
"""How long a cluster with a database rides out a silent host. A write within that time does not show that it has reacted."""
SHUTDOWN_S = 150.0
"""How long the owner waits for a host to shut down before cutting its power."""
CATCH_UP_S = 30.0
"""How long the replicas may take to apply the last writes at the end."""
BACKUP_AGE_S = 2.0
LEFT_S = 10.0
"""How long a step waits for the primary to give up the address."""
STARVED_SLOWDOWN = 5.0
"""A machine is starved if computing takes this many times as long as it would with a processor to itself."""


@dataclass(frozen=True, slots=True)
class Played:
    verdict: Verdict
    took_s: float
    rebuilds: int = 0
    """How often the owner had to copy the data to a replica."""


class Log:
    """A file of events, each with the time of day and the seconds since the file began."""

    def __init__(self, path: Path) -> None:
        self.begin(path)

    def begin(self, path: Path) -> None:
        self.begun_s, self._path = time.monotonic(), path
        path.write_text("")

    def __call__(self, text: str) -> None:
        indented = text.replace("\n", "\n" + " " * 18)
        with self._path.open("a") as file:
            file.write(f"{time.strftime('%T')} {time.monotonic() - self.begun_s:6.1f} s {indented}\n")


class Stage:
    """Plays histories of one database and set-up in turn. Close it afterwards.

    A history that has passed leaves a whole cluster, so the next one uses the same hosts. Any other gets fresh ones.
    """

    def __init__(self, product: Product, waits: Waits) -> None:
        self._product, self._waits = product, waits
        self._ends = contextlib.ExitStack()
        self._log: Log | None = None
        self._cluster: Cluster | None = None

    def close(self) -> None:
        self._ends.close()
        self._log = self._cluster = None

    def play(self, history: History, folder: Path) -> Played:
        """Play a history. Write it and its log into `folder`, and the hosts' logs if it fails or needs a rebuild."""
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "played.history").write_text(str(history))
        self._log = log = self._log or Log(folder / "played.log")
        log.begin(folder / "played.log")
        guide = Guide(self._product.guide, history.database)
        admitted_s = guide.admitted_s()
        rebuilds = 0
        try:
            cluster = self._prepare(history, guide, log)
        except (RuntimeError, TimeoutError, subprocess.SubprocessError) as error:
            verdict = Verdict(Result.STARVED if is_starved() else Result.NOT_PLAYED, f"set-up: {' '.join(str(error).split())}")
        else:
            player = _Player(cluster, log)
            verdict = judge(player.play(history), admitted_s)
            rebuilds = player.owner.rebuilds
        log(f"{verdict.result}: {verdict.reason}")
        if self._cluster is not None and (rebuilds or not verdict.has_passed):
            self._cluster.site.save_logs(folder)
        if not verdict.has_passed:
            self.close()
        return Played(verdict, time.monotonic() - log.begun_s, rebuilds)

    def _prepare(self, history: History, guide: Guide, log: Log) -> Cluster:
        if self._cluster is None:
            site = self._ends.enter_context(Site(names_of(history.set_up), self._product.layers, log, drops_page_cache=True))
            self._cluster = Cluster(site, guide, history.database, history.set_up, self._waits)
            self._ends.callback(self._cluster.close)
            self._cluster.create(history.silence_ms)
        else:
            log("the hosts are those of the history before")
            self._cluster.set_silence(history.silence_ms)
            self._cluster.restart_clients()
        self._cluster.site.flush_disks()
        return self._cluster


def is_starved() -> bool:
    """Return True if this thread gets too small a share of a processor. It computes for a fifth of a second to find out."""
    begun_s, computed_s = time.monotonic(), time.thread_time()
    while time.thread_time() - computed_s < 0.2:
        pass
    return (time.monotonic() - begun_s) / 0.2 > STARVED_SLOWDOWN


class _Player:
    def __init__(self, cluster: Cluster, log: Log) -> None:
        self.owner = Owner(cluster, log)
        self._cluster, self._site, self._waits, self._log = cluster, cluster.site, cluster.waits, log
        self._hosts: dict[Role, Machine] = {}
        self._commands: list[threading.Thread] = []
        self._shutting_down: set[Machine] = set()
        self._failures_s: list[float] = []
        self._missed: set[int] = set()
        self._given_up: set[int] = set()
        self._silence_s = DEFAULT_SILENCE_S

    def play(self, history: History) -> Evidence:
        self._silence_s = max(DEFAULT_SILENCE_S, history.silence_ms / 1000)
        stuck = ""
        limit_s = SERVED_S
        for step in history.steps:
            if step.fact == Fact.WHOLE and (stuck := self._make_whole()):
                break
            if step.fact == Fact.SERVED:
                self._wait_for_service(limit_s)
            if step.fact == Fact.LEFT:
                self._waits.happens_within(LEFT_S, lambda: not self._hosts[Role.PRIMARY].holds_address(), 0.02)
            self._waits.sleep(step.delay_s)
            try:
                self._act(step)
            except (RuntimeError, TimeoutError) as error:
                stuck = f"{step.action}: {' '.join(str(error).split())}"
                break
            limit_s = SERVED_AFTER_BOOT_S if step.action == Action.BOOT else SERVED_S
        return self._collect_evidence(stuck or self._make_whole())

    def _have_commands_ended(self) -> bool:
        return not any(command.is_alive() for command in self._commands) and not any(host.is_on for host in self._shutting_down)

    def _wait_for_service(self, limit_s: float) -> None:
        self._waits.happens_within(SERVED_AFTER_BOOT_S, self._have_commands_ended)
        since_s = max([time.monotonic(), *(at_s + self._silence_s for at_s in self._failures_s)])
        is_served = self._waits.happens_within(limit_s, lambda: self._cluster.has_served(since_s))
        self._log("a write is acknowledged" if is_served else f"no write was acknowledged for {limit_s:.0f} s")

    def _make_whole(self) -> str:
        """Let the owner make the cluster whole, and assign the roles anew. Return the problem that remains, or ""."""
        self._waits.happens_within(float("inf"), self._have_commands_ended)  # Each command has a timeout of its own.
        if problem := self.owner.make_whole():
            self._cluster.console().type("crm_mon -1rfA; crm doctor")
            return problem
        primary = self._cluster.primary() or self._cluster.servers[0]
        others = [host for host in self._site.machines if host is not primary]
        self._hosts = dict(zip(Role, (primary, *others), strict=False))
        settled_s = time.monotonic() - LAG_S
        acknowledged = {write.value for write in self._cluster.writes() if write.acknowledged_s < settled_s}
        served = self._cluster.served()
        gone = set() if served is None else acknowledged - served - self._given_up
        self._missed |= gone
        self._log(f"the primary is {primary.name}, and {len(gone)} of {len(acknowledged)} acknowledged values are gone")
        return ""

    def _act(self, step: Step) -> None:
        if step.action in CLOUD_ACTIONS:
            self._act_on_cloud(step)
            return
        site, host, clone = self._site, self._hosts[step.role], f"{self._cluster.guide.resource}-clone"
        self._log(f"=== {step.action} {step.role} ({host.name})")
        if step.action in FAILURES:
            self._failures_s.append(time.monotonic())
        match step.action:
            case Action.POWER_CUT:
                site.cut_power(host)
            case Action.SHUT_DOWN:
                self._shut_down(host)
            case Action.BOOT:
                self._boot(host)
            case Action.SPLIT | Action.HEAL:
                site.set_side(host, is_far=step.action == Action.SPLIT)
            case Action.PART:
                site.set_parted({self._hosts[Role.PRIMARY], self._hosts[Role.REPLICA]})
            case Action.MEND:
                site.set_parted(set())
            case Action.PAUSE | Action.RESUME:
                site.set_paused(host, is_paused=step.action == Action.PAUSE)
            case Action.KILL:
                self._log(f"killed {host.kill(self._cluster.server.process)} processes")
            case Action.STANDBY:
                self._type(host, f"crm --wait node standby {host.name}")
            case Action.ONLINE:
                self._lift(host, f"crm node online {host.name}")
            case Action.MOVE:
                self._type(host, f"crm --wait resource move {clone} {host.name}")
            case Action.CLEAR:
                self._lift(host, f"crm resource clear {clone}")
            case Action.SWITCHOVER:
                self._type(host, self._cluster.guide.switchover(host.name))
            case Action.DRILL:
                self._type(host, "crm -F drill")
            case Action.MAINTAIN:
                self._type(host, "crm --wait maintenance on")
            case Action.MANAGE:
                self._lift(host, "crm --force maintenance off")
            case Action.REINSTALL:
                site.reinstall(host)
                self._failures_s.append(time.monotonic())
                self._wait_for_service(SERVED_S)
                self._cluster.replace(host)
            case _:
                self._act_on_server(step.action, host)

    def _act_on_cloud(self, step: Step) -> None:
        cloud = self._cluster.cloud
        assert cloud is not None
        self._log(f"=== {step.action} {step.role}")
        match step.action:
            case Action.CLOUD_DOWN | Action.CLOUD_UP:
                cloud.ailments ^= {Ailment.DOWN}
            case Action.CLOUD_SLOW | Action.CLOUD_QUICK:
                cloud.ailments ^= {Ailment.SLOW}
            case Action.CLOUD_CUT | Action.CLOUD_MEND:
                cloud.unheard ^= {self._hosts[step.role].address}
            case Action.DELETE_LOCK | Action.DELETE_NOTE:
                cloud.delete_ports(LOCK_DEVICE_OWNER if step.action == Action.DELETE_LOCK else NOTE_DEVICE_OWNER)

    def _act_on_server(self, action: Action, host: Machine) -> None:
        site, chores, process = self._site, CHORES[self._cluster.guide.resource], self._cluster.server.process
        match action:
            case Action.FREEZE | Action.THAW:
                host.kill(process, signal.SIGSTOP if action == Action.FREEZE else signal.SIGCONT)
            case Action.FILL_DISK | Action.FREE_DISK:
                site.set_disk(host, is_full=action == Action.FILL_DISK)
            case Action.LISTEN_LOCALLY | Action.LISTEN_EVERYWHERE:
                name, text = chores.local_settings
                site.set_file(host, chores.settings_folder, name, text if action == Action.LISTEN_LOCALLY else "")
                host.kill(process, chores.stop_signal)  # The cluster starts it again.
            case Action.TAKE_CONNECTIONS:
                host.type(chores.take_connections)
            case Action.FREE_CONNECTIONS:
                host.type(END_SESSIONS)
            case Action.HOLD_REPLAY:
                host.type(chores.hold_replay)
            case Action.RELEASE_REPLAY:
                host.type(chores.release_replay)
            case Action.RESTORE | Action.PUT_BACK:
                self._restore(host, starts=action == Action.RESTORE)

    def _restore(self, host: Machine, *, starts: bool) -> None:
        """Restore the primary as one did before `crm database source`. Raise RuntimeError if a command fails."""
        chores, backup_s = CHORES[self._cluster.guide.resource], time.monotonic()
        host.must(chores.back_up)
        self._waits.sleep(BACKUP_AGE_S)
        host.must("crm --wait maintenance on")
        host.must(chores.stop)
        host.must(chores.put_back)
        if starts:
            self._given_up |= {write.value for write in self._cluster.writes() if write.acknowledged_s > backup_s}
            host.must(chores.start)
        host.must("crm --force maintenance off")
        if not starts:
            self._wait_for_service(SERVED_S)  # Until then, the replica has the only copy of the later writes.

    def _type(self, host: Machine, commands: str) -> None:
        """Type commands in the background, so that the next fault can hit them. The cluster may rightly refuse them."""
        self._commands.append(threading.Thread(target=self._cluster.console(host).type, args=(commands,)))
        self._commands[-1].start()

    def _lift(self, host: Machine, command: str) -> None:
        self._type(host, command)
        self.owner.owed.append(command)

    def _shut_down(self, host: Machine) -> None:
        self._shutting_down.add(host)
        # A host that has only just booted does not take commands yet, and a fenced one is off for a while.
        power_off = "systemctl --no-block poweroff"
        self._waits.happens_within(SHUTDOWN_S, lambda: not host.is_on or not host.type(power_off).exit_code, 1)

    def _boot(self, host: Machine) -> None:
        if host in self._shutting_down and not self._waits.happens_within(SHUTDOWN_S, lambda: not host.is_on):
            self._log(f"{host.name} does not shut down, so its power is cut")
            self._failures_s.append(time.monotonic())
            self._site.cut_power(host)
        self._shutting_down.discard(host)
        self._site.boot(host)

    def _collect_evidence(self, stuck: str) -> Evidence:
        cluster, begun_s = self._cluster, self._log.begun_s
        for client in cluster.clients:
            client.stop_writing()
        acknowledged_s = {write.value: write.acknowledged_s - begun_s for write in cluster.writes()}
        if not stuck and not self.owner.false_oks:
            self._waits.happens_within(CATCH_UP_S, lambda: not disagreement(cluster.stored(), max(acknowledged_s)), LAG_S)
        return Evidence(
            acknowledged_s,
            cluster.served(),
            cluster.stored(),
            missed=self._missed,
            given_up=self._given_up,
            failures_s=[at_s - begun_s for at_s in self._failures_s + self._site.fenced_s],
            false_oks=self.owner.false_oks,
            stuck=stuck,
            was_starved=is_starved(),
        )
