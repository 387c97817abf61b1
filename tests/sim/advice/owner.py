"""An owner who follows the first problem of `crm doctor`, and then asks again. Simulated and live clusters share this owner.

The owner types each `Type` line. For a `Fix`, it repairs a fault only if the problem names that fault and its node. The rules:

1. Clients are served again within three rounds.
2. `Expect` comes true, and the same advice never follows its own failure. An agent that has never failed may still fail.
3. No advice makes a second copy, loses an acknowledged write, or interrupts a healthy service without `Outage`.
4. A normal start or move is no alarm, and a good failover is reported without anything critical.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterable

from tests.sim.advice.printed_advice import ATTEMPT, CRITICAL, OK, WARNING, Problem, Promise, is_under_way, problems_in

ROUNDS_MAX = 3
STEP_S = 0.5


class BrokenRule(AssertionError):
    """The first line is the rule that was broken. The others are the day's transcript."""


class Scene(ABC):
    """A cluster on one day: what its owner can do and see, and what only the judge sees."""

    patience_s = 90.0
    """How long the owner waits in all, while doctor says so or has noticed nothing."""
    effect_s = 25.0
    """How long advice may take to have its effect."""
    later_rounds_max = 2
    """The rounds for the problems that are left once clients are served."""

    @property
    @abstractmethod
    def now_s(self) -> float: ...

    @abstractmethod
    def run(self, for_s: float) -> None:
        """Let time pass."""

    @abstractmethod
    def ask_doctor(self) -> tuple[int, str]:
        """Return the exit code and the output."""

    @abstractmethod
    def other_alarms(self) -> list[str]:
        """Return the outages that the other ways of monitoring report."""

    @abstractmethod
    def repair_what_is_named(self, problem: Problem) -> bool:
        """Do what `Fix` says about the faults that the problem names. Return True if anything was done."""

    @abstractmethod
    def type(self, command: str, problem: Problem) -> bool:
        """Type a command of the problem, and return True if it succeeds."""

    @abstractmethod
    def is_served(self) -> bool: ...

    @abstractmethod
    def cannot_start_on(self, node: str) -> bool: ...

    @abstractmethod
    def fails_check_on(self, node: str) -> bool: ...

    @abstractmethod
    def is_kept(self, promise: Promise) -> bool: ...

    @abstractmethod
    def copies(self) -> int:
        """Return the most copies of anything that may exist only once."""

    @abstractmethod
    def serving_process(self) -> object:
        """Return a value that changes whenever the service that clients reach moves or restarts."""

    def has_lost_writes(self) -> bool:
        return False

    @abstractmethod
    def transcript(self) -> list[str]: ...


def asks_for_consent(command: str) -> bool:
    """Return True if the advised command may ask a question. The owner has no terminal, so a flag stands for the answer."""
    return command.startswith(("crm node clearstate", "crm node accept-old-data", "crm node ready", "crm maintenance off"))


class Owner:
    """Each public method raises BrokenRule if doctor breaks a rule."""

    def __init__(self, scene: Scene) -> None:
        self._scene = scene
        self._waited_s = 0.0
        self._copies_max = 1

    def watch_planned_change(self, pauses_s: Iterable[float]) -> None:
        """Ask after each pause, while a service starts or moves."""
        for pause_s in pauses_s:
            self._scene.run(pause_s)
            was_served = self._scene.is_served()
            code, said = self._scene.ask_doctor()
            self._require("4: no alarm while the cluster works", code == OK)
            self._require("4: a change is said to be under way", was_served or self._scene.is_served() or is_under_way(said))
            self._require_no_other_alarm()

    def watch_recovery(self, pauses_s: Iterable[float], lost: str = "") -> None:
        """Ask after each pause, while the cluster recovers by itself from a boot, or from the loss of the host `lost`."""
        for pause_s in pauses_s:
            self._scene.run(pause_s)
            code, said = self._scene.ask_doctor()
            self._require("4: nothing is critical while the cluster works", code != CRITICAL)
            self._require_no_other_alarm()
        self._require("4: the lost host is reported", not lost or (code == WARNING and f"{lost} is offline" in said))

    def restore_service(self) -> None:
        followed: list[Problem] = []
        while not self._scene.is_served():
            _, said = self._scene.ask_doctor()
            problems = problems_in(said)
            if not problems or problems[0].asks_to_wait or is_under_way(said):
                self._waited_s += self._run_until_served(6)
                self._require("1: waiting brings the service back", self._waited_s < self._scene.patience_s)
                continue
            self._require("1: the service returns within three rounds", len(followed) < ROUNDS_MAX)
            self._require("2: advice does not follow its own failure", problems[0] not in followed)
            followed.append(problems[0])
            self._follow(problems[0])
            self._run_until_served(self._scene.effect_s)
        self._require("3: no acknowledged write is lost", not self._scene.has_lost_writes())

    def tidy_up(self) -> None:
        """Follow the advice for the problems that are left while clients are served."""
        scene, followed = self._scene, []
        for _ in range(scene.later_rounds_max):
            code, said = self._ask_once_calm()
            self._require("4: nothing is critical while clients are served", code != CRITICAL or not scene.is_served())
            before = scene.serving_process()
            problem = next((each for each in problems_in(said) if self._can_follow(each)), None)
            if problem is None:
                return
            self._require("2: advice does not follow its own failure", problem not in followed)
            if self._follow(problem):
                followed.append(problem)
            scene.run(3)
            self._require("3: an interruption is announced", bool(problem.outage) or scene.serving_process() == before)
            self.restore_service()

    def _ask_once_calm(self) -> tuple[int, str]:
        until_s = self._scene.now_s + self._scene.patience_s
        while True:
            self._scene.run(3)
            code, said = self._scene.ask_doctor()
            if code == CRITICAL or not is_under_way(said):
                return code, said
            self._require("4: a change that is under way ends", self._scene.now_s < until_s)

    def _can_follow(self, problem: Problem) -> bool:
        """Return True if the problem has commands, or its `Fix` names a fault, which is then repaired."""
        return bool(problem.commands) or self._scene.repair_what_is_named(problem)

    def _follow(self, problem: Problem) -> bool:
        """Follow the advice. Return False if its `Fix` names nothing that the owner can do."""
        scene = self._scene
        self._copies_max = max(1, scene.copies())
        is_fixed = not problem.fix or scene.repair_what_is_named(problem)
        for command in problem.commands:
            only_tests_the_fix = command == "crm cluster readiness" and not is_fixed
            self._require(f"2: {command} succeeds", scene.type(command, problem) or only_tests_the_fix)
        unkept = [each for each in problem.promises() if not self._depends_on_broken_agent(problem, each)]
        until_s = scene.now_s + scene.effect_s
        while unkept := [each for each in unkept if not scene.is_kept(each)]:
            self._require(f"2: Expect comes true, also {unkept[0]}", scene.now_s < until_s)
            self._step()
        return is_fixed

    def _depends_on_broken_agent(self, problem: Problem, promise: Promise) -> bool:
        """Return True if an agent or a check is broken there, and doctor has promised only the attempt or cannot have known."""
        if problem.expect.endswith(" to pass there") and self._scene.fails_check_on(promise.node):
            return promise.is_move
        is_known = problem.says("failed on", promise.node)
        return self._scene.cannot_start_on(promise.node) and (problem.expect.startswith(ATTEMPT) or not is_known)

    def _step(self) -> None:
        self._scene.run(STEP_S)
        self._require("3: no second copy", self._scene.copies() <= self._copies_max)

    def _run_until_served(self, limit_s: float) -> float:
        """Return how long that took."""
        scene = self._scene
        began_s, self._copies_max = scene.now_s, max(self._copies_max, scene.copies())
        while not scene.is_served() and scene.now_s < began_s + limit_s:
            self._step()
        return scene.now_s - began_s

    def _require_no_other_alarm(self) -> None:
        alarms = self._scene.other_alarms()
        self._require(f"4: no alarm while the cluster works, also from {alarms}", not alarms)

    def _require(self, rule: str, is_kept: bool) -> None:
        if not is_kept:
            raise BrokenRule("\n".join((f"rule {rule}", *self._scene.transcript())))
