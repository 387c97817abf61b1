"""Plays a day of days.py on live hosts, for the owner of tests/sim/advice/owner.py."""

from __future__ import annotations

import re
import shlex
import shutil
import time
from collections.abc import Iterator

from tests.live.advice.days import Cause, Day, Event, Hosts
from tests.live.advice.set_ups import LogFunction, Service
from tests.live.data_faults.cluster import on_each
from tests.live.data_faults.machines import Machine
from tests.live.data_faults.waits import Waits
from tests.live.rigs.databases import ADDRESS
from tests.sim.advice.owner import Owner, Scene, asks_for_consent
from tests.sim.advice.printed_advice import Problem, Promise

NOTICED_S = 10
"""How long after a fault the owner first asks doctor."""
ANSWER_S = 2.0
"""Clients count as served if a new request is answered within this time."""
BOOT_S = 180


class LiveDay(Scene):
    patience_s = 150.0
    effect_s = 60.0
    later_rounds_max = 4

    def __init__(self, day: Day, service: Service, log: LogFunction) -> None:
        self._day, self._service, self._site, self._log = day, service, service.site, log
        self._waits = Waits()
        (self._holder,) = self._holders()
        (self._other,) = (host for host in service.nodes if host is not self._holder)
        self._injected: list[tuple[Cause, Machine]] = []
        self._last_answer = ""

    def play(self) -> None:
        """Raise BrokenRule if doctor's advice breaks a rule."""
        owner, event = Owner(self), self._day.event
        for cause in self._day.injected():
            self._inject(cause)
        self._begin(event)
        if event in (Event.START, Event.MOVE):
            owner.watch_planned_change(self._pauses_until_calm())
        elif event in (Event.ALL_REBOOT, Event.HOST_DIES) and not self._day.causes:
            owner.watch_recovery(self._pauses_until_calm(), lost=self._holder.name if event is Event.HOST_DIES else "")
        else:
            self.run(NOTICED_S)
        owner.restore_service()
        owner.tidy_up()

    def reset(self) -> None:
        """Undo what the owner has left, and wait until doctor says OK. Only doctor's advice may repair a replica."""
        for host in self._service.nodes:
            if not host.is_on:
                self._boot(host)
        for cause, host in reversed(self._injected):
            host.type(self._with_names(cause.undo))
        self._holder.type(self._with_names("crm resource clear {address}; crm resource cleanup"))
        self._injected.clear()
        owner = Owner(self)
        owner.restore_service()
        wait_until_ok(self._service, owner)

    # ---- what happens to the cluster ----

    def _with_names(self, commands: str) -> str:
        service = self._service
        return commands.format(holder=self._holder.name, other=self._other.name, address=service.address, top=service.top)

    def _inject(self, cause: Cause) -> None:
        hosts = {Hosts.HOLDER: [self._holder], Hosts.OTHER: [self._other], Hosts.BOTH: self._service.nodes}
        for host in hosts[cause.hosts]:
            host.must(self._with_names(cause.commands))
            self._injected.append((cause, host))
            if cause.reboots:
                host.must("crm cluster stop")
                self._site.cut_power(host)
                self._boot(host)

    def _begin(self, event: Event) -> None:
        service, site, holder, other = self._service, self._site, self._holder, self._other
        self._log(f"=== {event.name}; the holder is {holder.name}")
        match event:
            case Event.START:
                holder.must(f"crm --wait resource stop {service.top} && crm resource start {service.top}")
            case Event.MOVE if service.database:
                holder.must("crm database switchover --yes &")
            case Event.MOVE:
                holder.must(f"crm resource move {service.address} {other.name} &")
            case Event.SERVER_DIES:
                holder.kill(service.process)
            case Event.ALL_SERVERS_DIE:
                on_each(service.nodes, lambda host: host.kill(service.process))
            case Event.HOST_DIES:
                site.cut_power(holder)
            case Event.ALL_REBOOT:
                on_each(service.nodes, site.cut_power)
                on_each(service.nodes, self._boot)
                self._waits.until("the nodes have met", BOOT_S, self._have_nodes_met)
            case Event.STALE_HOST_BOOTS:
                site.cut_power(other)
                self.run(NOTICED_S)
                self._waits.until("the primary goes on alone", BOOT_S, self.is_served)
                site.cut_power(holder)
                self._boot(other)
                other.must("crm cluster wait-for-startup 120")

    def _boot(self, host: Machine) -> None:
        self._site.boot(host)
        host.wait_until_up()

    def _have_nodes_met(self) -> bool:
        status = self._holder.type("crm_mon --output-as xml", is_logged=False).output
        return status.count('online="true"') == len(self._service.nodes) and 'with_quorum="true"' in status

    def _pauses_until_calm(self) -> Iterator[float]:
        """Yield short pauses until the change must have begun and clients are served, and then one more."""
        begun_s = self.now_s
        while (self.now_s < begun_s + NOTICED_S or not self.is_served()) and self.now_s < begun_s + self.patience_s:
            yield 0.2
        yield 2

    # ---- what the owner can do and see ----

    @property
    def now_s(self) -> float:
        return time.monotonic()

    def run(self, for_s: float) -> None:
        self._waits.sleep(for_s)

    def _console(self) -> Machine:
        return self._holder if self._holder.is_on else self._other

    def ask_doctor(self) -> tuple[int, str]:
        code, self._last_answer = self._console().type("crm doctor")
        return code, self._last_answer

    def other_alarms(self) -> list[str]:
        said = self._console().type("standfast-exporter --once | grep ^standfast_service_; crm status | grep -A3 'Are Down'")
        down, changing = (
            set(re.findall(rf'{metric}{{.*resource="(.+?)"', said.output)) for metric in ("service_fault", "service_under_way")
        )
        return [*(f"the exporter about {name}" for name in down - changing), *["crm status"] * ("Are Down" in said.output)]

    def repair_what_is_named(self, problem: Problem) -> bool:
        named = [
            (cause, host)
            for cause, host in self._injected
            if cause.sign and re.search(cause.sign, problem.text) and problem.says("on", host.name)
        ]
        for cause, host in named:
            host.must(self._with_names(cause.undo))
            self._injected.remove((cause, host))
        wanted = [host for host in self._service.nodes if not host.is_on and problem.wants_on(host.name)]
        on_each(wanted, self._boot)
        return bool(named or wanted)

    def type(self, command: str, problem: Problem) -> bool:
        """Type the command where `Fix` says, and agree to its question. These hosts have no SSH, so the rig stands in for it."""
        hosts = {key: host for host in self._service.nodes for key in (host.name, host.address)}
        login = re.search(r"[Ll]og in to ([\w-]+)", problem.fix)
        host = hosts[login[1]] if login else self._console()
        match shlex.split(command):
            case ["ssh", name, *words]:
                host, command = hosts[name], shlex.join(words)
            case ["crm", "cluster", "run", words, name]:
                host, command = hosts[name], words
            case ["crm", "cluster", "start", name]:
                host, command = hosts[name], "crm cluster start"
            case ["crm", "database", *_]:
                command += " --yes"
            case ["crm", *words] if asks_for_consent(command):
                command = shlex.join(["crm", "--force", *words])
            case ["scp", "-p", *places]:
                source, target = (hosts.get(each.partition(":")[0], host).root / each.partition("/")[2] for each in places)
                return bool(shutil.copy(source, target))
        return host.is_on and not host.type(command).exit_code

    # ---- what only the judge sees ----

    def _holders(self) -> list[Machine]:
        return [host for host in self._service.nodes if host.holds_address()]

    def _server_pid(self, host: Machine) -> str:
        return host.type(f"pgrep -ox {self._service.process}", is_logged=False).output if host.is_on else ""

    def is_served(self) -> bool:
        since_s, clients = self.now_s, self._service.clients
        return self._waits.happens_within(
            ANSWER_S, lambda: any(write.sent_s > since_s for client in clients for write in client.writes[-5:]), 0.05
        )

    def cannot_start_on(self, node: str) -> bool:
        return any(cause.prevents_start and host.name == node for cause, host in self._injected)

    def fails_check_on(self, node: str) -> bool:
        return any(cause.sign and host.name == node for cause, host in self._injected)

    def is_kept(self, promise: Promise) -> bool:
        (host,) = (each for each in self._service.nodes if each.name == promise.node)
        if promise.resource == self._service.address or promise.is_promoted:
            return self._holders() == [host]
        return promise.resource != self._service.primitive or bool(self._server_pid(host))

    def copies(self) -> int:
        servers = sum(bool(self._server_pid(host)) for host in self._service.nodes) if self._service.runs_once else 0
        return max(servers, len(self._holders()))

    def serving_process(self) -> object:
        return [(host.name, self._server_pid(host)) for host in self._holders()]

    def has_lost_writes(self) -> bool:
        database = self._service.database
        if database is None or database.guide.admitted_s():
            return False
        acknowledged = {write.value for write in database.writes()}
        self._waits.until("the primary answers", self.effect_s, lambda: database.served() is not None)
        return not acknowledged <= (database.clients[0].values(ADDRESS) or set())

    def transcript(self) -> list[str]:
        self._console().type("crm_mon -1rfA")
        return ["doctor has last said:", self._last_answer]


def wait_until_ok(service: Service, owner: Owner | None = None) -> None:
    """Wait until doctor says OK. Meanwhile the owner follows its advice."""

    def is_ok() -> bool:
        if service.nodes[0].type("crm doctor").output.startswith("OK"):
            return True
        if owner is not None:
            owner.tidy_up()
        return False

    Waits().until("doctor says OK", LiveDay.patience_s, is_ok, 3)
    if service.database is not None:
        service.database.wait_until_whole()
