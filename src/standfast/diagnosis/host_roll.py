"""Decides the steps of `crm cluster roll`, which takes one host at a time out of service and back.

Each host takes its own turn, in a process that its manager starts (shell/hosts/roll_worker.py). All that must outlive that
process is in the record (base/roll_record.py), so the process may end between any two steps.

Invariants (`check`):
- At most one host is drained, and only after the others could take over. No timeout ever begins the next host's turn.
- The hook and the reboot are recorded before they are done, so each is done at most once in a turn.
- A roll that has failed changes nothing more until a person resumes or cancels it.
- A failure leaves the services where they work. A host that cannot hand them over leaves standby, and takes them back. A host
  that returns gets none back until it could take over, unless the host that has them is lost.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum, auto
from typing import NamedTuple

from standfast.base.roll_record import ROLL_HOOK_PATH, Roll, RollKind, RollStep, describe_failure

STEADY_S = 3.0
"""How long a state must have lasted before the roll builds on it. A service that dies at once is noticed within this time."""
BROKEN_S = 30.0
"""How long an idle cluster may have a service down, or a failed operation on record, before the roll stops waiting."""


class Obstacle(NamedTuple):
    """A reason why the loss of a host would now do harm.

    `key` stays the same while the obstacle lasts, and has no spaces. `is_broken` is True if waiting is unlikely to help.
    Whoever has accepted the obstacle with the key `part_of` has accepted this one too.
    """

    key: str
    text: str
    is_broken: bool = False
    part_of: str = ""


class Observation(NamedTuple):
    """What the host whose turn it is sees of the cluster and of itself.

    - `handover_obstacles` say why this host may not be drained, beyond the `obstacles` of the whole cluster.
    - `outages` are the obstacles by which a service is down.
    """

    now_s: float
    boot_id: str
    is_at_rest: bool
    is_standby: bool
    runs_services: bool
    has_hook: bool
    obstacles: Sequence[Obstacle] = ()
    handover_obstacles: Sequence[Obstacle] = ()
    outages: Sequence[Obstacle] = ()


class HookEnded(NamedTuple):
    """The hook has ended. `failure` is empty if it has succeeded."""

    now_s: float
    failure: str


class RebootFailed(NamedTuple):
    """systemd has refused the reboot."""

    now_s: float
    failure: str


class HostAction(Enum):
    """What the worker does on its own host. PROBE makes the cluster look again which services run there."""

    RUN_HOOK = auto()
    REBOOT = auto()
    PROBE = auto()


class RollChange(NamedTuple):
    """One atomic change of the CIB, and what the host does once the cluster has stored it.

    - `roll` is the new record, or None if the roll has finished or `is_cancelled`.
    - `standby` is the new state of the host whose turn it was, or None if that stays.
    - `holds_services` adds or removes the constraints that keep each service where it is, or is None if they stay.
    """

    roll: Roll | None
    standby: bool | None = None
    holds_services: bool | None = None
    action: HostAction | None = None
    is_cancelled: bool = False


class SteadyWait:
    """Waits until the cluster has been at rest and without obstacles for STEADY_S, or has stayed broken for BROKEN_S."""

    def __init__(self, tolerated: Sequence[str]) -> None:
        self._tolerated = frozenset(tolerated)
        self._well_since_s: float | None = None
        self._broken_since_s: float | None = None
        self.obstacles: list[Obstacle] = []
        self.is_over = False
        self.is_hopeless = False

    def observe(self, now_s: float, obstacles: Sequence[Obstacle], *, is_at_rest: bool) -> None:
        self.obstacles = [each for each in obstacles if self._tolerated.isdisjoint((each.key, each.part_of))]
        is_well = is_at_rest and not self.obstacles
        is_broken = is_at_rest and any(each.is_broken for each in self.obstacles)
        self._well_since_s = _since_s(self._well_since_s, now_s, holds=is_well)
        self._broken_since_s = _since_s(self._broken_since_s, now_s, holds=is_broken)
        self.is_over = self._well_since_s is not None and now_s - self._well_since_s >= STEADY_S
        self.is_hopeless = self._broken_since_s is not None and now_s - self._broken_since_s >= BROKEN_S

    @property
    def reason(self) -> str:
        return "; ".join(each.text for each in self.obstacles) or "the cluster is still starting or stopping something"


class HostTurn:
    """One step of one host's turn. The caller makes a new one whenever the record has changed."""

    def __init__(self, roll: Roll) -> None:
        assert roll.has_work_for(roll.node)
        self.roll = roll
        self._wait = SteadyWait(roll.tolerated)

    def step(self, event: Observation | HookEnded | RebootFailed) -> RollChange | None:
        """Return the change that ends this step, or None to go on waiting."""
        if isinstance(event, Observation):
            change = self._on_observation(event)
        elif isinstance(event, HookEnded):
            failure = event.failure or describe_failure(self.roll, event.now_s)
            change = RollChange(self._enter(RollStep.HOOK_ENDED, event.now_s)._replace(failure=failure))
        else:
            change = self._fail(event.failure)
        if change is not None:
            self.check(change)
        return change

    def check(self, change: RollChange) -> None:
        before, after = self.roll, change.roll
        if after is None or after.nodes != before.nodes:
            assert before.step is RollStep.SETTLE, "only a host that could take over ends its turn"
            assert self._wait.is_over
        if change.standby:
            assert before.step is RollStep.CHECK, "a host is drained only after the others could take over"
            assert self._wait.is_over
        if change.action is HostAction.RUN_HOOK:
            assert before.step is RollStep.DRAIN, "the hook runs once, on a drained host"
        if change.action is HostAction.REBOOT:
            assert before.step is RollStep.HOOK_ENDED, "a host reboots once, after its hook"
        assert change.action is None or (after is not None and not after.failure), "a failed roll does nothing"

    def _on_observation(self, seen: Observation) -> RollChange | None:
        match self.roll.step:
            case RollStep.CHECK:
                return self._check(seen)
            case RollStep.DRAIN:
                return self._drain(seen)
            case RollStep.HOOK:  # The process that runs the hook observes nothing until the hook has ended.
                failure = f"{ROLL_HOOK_PATH} was interrupted on {self.roll.node}, so it may have done only a part of its work"
                return self.step(HookEnded(seen.now_s, failure))
            case RollStep.HOOK_ENDED:
                return self._after_hook(seen)
            case RollStep.REBOOT:
                return self._await_reboot(seen)
            case RollStep.PROBE:
                return self._await_probes(seen)
            case _:
                return self._await_takeover_ability(seen)

    def _check(self, seen: Observation) -> RollChange | None:
        self._wait.observe(seen.now_s, [*seen.obstacles, *seen.handover_obstacles], is_at_rest=seen.is_at_rest)
        if not self._wait.is_over:
            return self._fail_if_waiting_is_futile(seen, f"{self.roll.node} was not drained")
        return RollChange(self._enter(RollStep.DRAIN, seen.now_s)._replace(keeps_standby=seen.is_standby), standby=True)

    def _drain(self, seen: Observation) -> RollChange | None:
        remaining = [Obstacle("roll.not-drained", "it still runs a service", is_broken=True)] if seen.runs_services else []
        self._wait.observe(seen.now_s, [*seen.outages, *remaining], is_at_rest=seen.is_at_rest)
        if self._is_service_down(seen) or self._wait.is_hopeless or self.roll.is_overdue(seen.now_s):
            failure = f"{self.roll.node} could not hand its services over: {self._wait.reason}"
            return RollChange(self._enter(RollStep.CHECK, seen.now_s)._replace(failure=failure), standby=self._standby_at_end)
        if not self._wait.is_over:
            return None
        if self.roll.kind is RollKind.MANUAL:
            return RollChange(self._enter(RollStep.DRAINED, seen.now_s))
        if seen.has_hook:
            return RollChange(self._enter(RollStep.HOOK, seen.now_s), action=HostAction.RUN_HOOK)
        return RollChange(self._enter(RollStep.HOOK_ENDED, seen.now_s))

    def _after_hook(self, seen: Observation) -> RollChange | None:
        if self.roll.kind is not RollKind.REBOOT:
            return RollChange(self._enter(RollStep.PROBE, seen.now_s), action=HostAction.PROBE)
        # A hook can take long. If another host was lost meanwhile, a reboot could cost the quorum or the last copy.
        remaining = [Obstacle("roll.not-drained", "it runs a service again", is_broken=True)] if seen.runs_services else []
        self._wait.observe(seen.now_s, [*seen.outages, *seen.handover_obstacles, *remaining], is_at_rest=seen.is_at_rest)
        if self._is_service_down(seen):
            failure = f"{self.roll.node} has left standby without its reboot, because it is needed: {self._wait.reason}"
            return RollChange(self._enter(RollStep.RETURN, seen.now_s)._replace(failure=failure), standby=self._standby_at_end)
        if not self._wait.is_over:
            return self._fail_if_waiting_is_futile(seen, f"{self.roll.node} was not rebooted")
        return RollChange(self._enter(RollStep.REBOOT, seen.now_s)._replace(boot_id=seen.boot_id), action=HostAction.REBOOT)

    def _await_reboot(self, seen: Observation) -> RollChange | None:
        if failure := describe_failure(self.roll, seen.now_s):
            return self._fail(failure)
        return None if seen.boot_id == self.roll.boot_id else RollChange(self._enter(RollStep.PROBE, seen.now_s))

    def _await_probes(self, seen: Observation) -> RollChange | None:
        """Keep the host in standby until the cluster has stopped what a package or the boot has started there."""
        self._wait.observe(seen.now_s, (), is_at_rest=seen.is_at_rest)
        if not (self._wait.is_over or seen.outages):
            return self._fail_if_waiting_is_futile(seen, f"{self.roll.node} is still in standby")
        return RollChange(self._enter(RollStep.RETURN, seen.now_s), standby=self._standby_at_end, holds_services=True)

    def _await_takeover_ability(self, seen: Observation) -> RollChange | None:
        self._wait.observe(seen.now_s, seen.obstacles, is_at_rest=seen.is_at_rest)
        if not self._wait.is_over:
            return self._fail_if_waiting_is_futile(seen, f"{self.roll.node} is back, but the loss of a host would do harm")
        if self.roll.step is RollStep.RETURN:
            return RollChange(self._enter(RollStep.SETTLE, seen.now_s), holds_services=False)
        following = self._enter(RollStep.CHECK, seen.now_s)._replace(nodes=self.roll.nodes[1:], boot_id="", keeps_standby=False)
        return RollChange(following if following.nodes else None)

    def _is_service_down(self, seen: Observation) -> bool:
        """Return True if an idle cluster has an outage. Clients are not served meanwhile, so it gets no time to mend itself."""
        return seen.is_at_rest and any(each.is_broken and each in seen.outages for each in self._wait.obstacles)

    @property
    def _standby_at_end(self) -> bool | None:
        return None if self.roll.keeps_standby else False

    def _fail_if_waiting_is_futile(self, seen: Observation, state: str) -> RollChange | None:
        is_futile = self._wait.is_hopeless or self.roll.is_overdue(seen.now_s)
        return self._fail(f"{state}: {self._wait.reason}") if is_futile else None

    def _fail(self, failure: str) -> RollChange:
        return RollChange(self.roll._replace(failure=failure))

    def _enter(self, step: RollStep, now_s: float) -> Roll:
        return self.roll._replace(step=step, since_s=int(now_s))


def resumed(roll: Roll, now_s: float) -> RollChange:
    """Return the change that continues a roll that has stopped, with the whole timeout for its step."""
    return RollChange(roll._replace(failure="", since_s=int(now_s)))


def returned(roll: Roll, now_s: float) -> RollChange:
    """Return the change that ends the pause of a manual roll."""
    assert roll.step is RollStep.DRAINED
    return RollChange(roll._replace(step=RollStep.HOOK_ENDED, since_s=int(now_s)))


def cancelled(roll: Roll) -> RollChange:
    """Return the change that ends a roll early. A host that may be half upgraded stays in standby."""
    is_untouched = roll.step is RollStep.DRAIN and not roll.keeps_standby
    return RollChange(None, standby=False if is_untouched else None, holds_services=False, is_cancelled=True)


def _since_s(since_s: float | None, now_s: float, *, holds: bool) -> float | None:
    if not holds:
        return None
    return now_s if since_s is None else since_s
