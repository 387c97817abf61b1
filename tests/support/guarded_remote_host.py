"""A remote host of the simulated cluster that runs the real remote daemon and the real SBD watcher."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from standfast.base.effects import SetTimer, TimerFired
from standfast.base.ids import US_PER_S
from standfast.base.operations import AgentExited, Rc, RunAgent
from standfast.base.remote_watchdog import WATCHER_VERB, Verdict, parse_verdict
from standfast.executor.agent_environment import Settings
from standfast.remote import client_requests as requests
from standfast.remote.remote_daemon import RemoteDaemon
from standfast.sbd import watcher
from tests.support.cluster import SimulatedCluster
from tests.support.remote_host import RemoteHost

RULES = watcher.WatcherSettings(resets_in_s=10)


class GuardedHost:
    """The host's processes. It has the methods by which `RemoteHost` reaches a `SimulatedRemoteHost`."""

    def __init__(self, cluster: SimulatedCluster, hang_up: Callable[[str], None]) -> None:
        self._cluster = cluster
        self._hang_up = hang_up
        self._sends: dict[int, Callable[[bytes], None]] = {}
        self._open_question: tuple[int, int] | None = None
        self._questions = 0
        self._backlog: list[requests.DaemonInput] | None = None
        self.daemon: RemoteDaemon | None = None
        self.watcher: watcher.Watcher | None = None
        self.running: set[str] = set()
        self.failing_actions: set[str] = set()
        self.resets = 0
        self.boot()

    @property
    def is_up(self) -> bool:
        return self.daemon is not None

    def boot(self, *, has_watcher: bool = True) -> None:
        self.daemon = RemoteDaemon(Settings("far"), "token", lambda _: {})  # type: ignore[arg-type, return-value]
        if has_watcher:
            self.watcher = watcher.Watcher(RULES, self._cluster.now_us)
            self.tell_watcher(TimerFired())
            self._ask(self.watcher)

    def end_daemon(self) -> None:
        self.daemon, self._sends, self._backlog = None, {}, None
        self._cluster.at(200, partial(self._hang_up, "it has closed the connection"))

    def pause_daemon(self, seconds: float) -> None:
        self._backlog = []
        self._cluster.at(int(seconds * US_PER_S), self._resume_daemon)

    def _resume_daemon(self) -> None:
        backlog, self._backlog = self._backlog or [], None
        for event in backlog:
            self.tell_daemon(event)

    def connect(self, line: int, send: Callable[[bytes], None]) -> None:
        self._sends[line] = send
        self.tell_daemon(requests.ClientConnected(line, "a member"))

    def disconnect(self, line: int) -> None:
        self._sends.pop(line, None)
        self.tell_daemon(requests.ClientConnectionClosed(line, "closed"))

    def heard(self, line: int, record: bytes) -> None:
        self.tell_daemon(requests.ClientDataReceived(line, record))

    def tell_daemon(self, event: requests.DaemonInput, only: RemoteDaemon | None = None) -> None:
        daemon, now = self.daemon, self._cluster.now
        if daemon is None or only not in (None, daemon):
            return
        if self._backlog is not None:
            self._backlog.append(event)
            return
        for effect in daemon.step(now.us, now.wall_s, event):
            match effect:
                case requests.ToClient(line, records) if line in self._sends:
                    self._sends[line](b"".join(records))
                case requests.ReplyToLocalCaller(number, reply):
                    self._on_verdict(number, parse_verdict(reply["verdict"]))
                case RunAgent():
                    ended = AgentExited(effect.run, self._run_agent(effect.resource, effect.argv[1]), b"<resource-agent/>", b"")
                    self._cluster.at(5000, partial(self.tell_daemon, ended, daemon))
                case SetTimer(at_us):
                    self._cluster.at(max(0, at_us - now.us), partial(self.tell_daemon, TimerFired(), daemon))
                case requests.ExitDaemon():
                    self.end_daemon()
        daemon.check()

    def _run_agent(self, resource: str, action: str) -> int:
        if action in self.failing_actions:
            return Rc.UNKNOWN_ERROR
        if action == "start":
            self.running.add(resource)
        elif action == "stop":
            self.running.discard(resource)
        return Rc.NOT_RUNNING if action == "monitor" and resource not in self.running else Rc.OK

    def tell_watcher(self, event: watcher.Event, only: watcher.Watcher | None = None) -> None:
        if self.watcher is None or only not in (None, self.watcher):
            return
        for effect in self.watcher.step(self._cluster.now_us, event):
            match effect:
                case SetTimer(at_us) if isinstance(event, TimerFired):
                    self._cluster.at(at_us - self._cluster.now_us, partial(self.tell_watcher, event, self.watcher))
                case watcher.ResetHost():
                    self.resets += 1
                    self.watcher, self.running, self.failing_actions = None, set(), set()
                    self.end_daemon()
                case watcher.DisarmAndExit():
                    self.watcher = None
                    self._cluster.at(10, partial(self.tell_daemon, requests.LocalCallerDisconnected(self._questions)))

    def _ask(self, asker: watcher.Watcher) -> None:
        """Ask as runtime/sbd_watcher_process.py does, and give up after the same time."""
        if asker is not self.watcher:
            return
        self._questions += 1
        number, question = self._questions, asker.question
        self._open_question = (number, self._cluster.now_us)
        patience_us = RULES.disk_read_validity_us if self.is_up else 0
        self._cluster.at(patience_us, partial(self._on_verdict, number, Verdict.UNKNOWN))
        request = {"verb": WATCHER_VERB, "resets_in_s": question.resets_in_s, "is_leaving": question.is_leaving}
        self.tell_daemon(requests.LocalRequestReceived(number, request, "root"))

    def _on_verdict(self, number: int, verdict: Verdict) -> None:
        if self.watcher is None or self._open_question is None or self._open_question[0] != number:
            return
        asker, before = self.watcher, self.watcher.question
        asked_us, self._open_question = self._open_question[1], None
        self.tell_watcher(watcher.RemoteVerdictReceived(asked_us, verdict))
        self._cluster.at(US_PER_S if asker.question == before else 100, partial(self._ask, asker))


class GuardedRemoteHost(RemoteHost):
    """The remote host `far`, with a watchdog."""

    def attach(self, cluster: SimulatedCluster) -> None:
        self.cluster = cluster
        self.host = GuardedHost(cluster, self.hang_up)
        self.far = self.host  # type: ignore[assignment]
