"""Makes a health check work with a service that runs once, which the check can only ask where it runs.

Every node runs the check, and its result is the node's verdict (health_checks.py). On a node without the service, a failure says
nothing. This module therefore amends the verdicts of the checks that our scripts make for such a service:

    the service runs here      the verdict turns bad if the check keeps failing, and the rule then moves the service
    it has failed here         the verdict stays bad, so a service that fails on every node stops moving
    otherwise                  the verdict is good, because nothing speaks against this node

A node cannot see that it has been repaired, so it forgets its failure once trying it again is harmless or needed.

A check that passes without the service asks something else, such as a gateway. Its verdicts are left as they are. So are those on
a node that does not have the service at all (`nodes=`), where a failure is expected and therefore not shown.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping

from standfast.agents.check.health_checks import CheckEffect, CheckInput, CheckResult, SetNodeAttribute
from standfast.agents.local_resources import LocalResources, Presence
from standfast.base.dataclass import dataclass
from standfast.base.health_ties import CheckedService
from standfast.base.ids import US_PER_S
from standfast.base.node_attributes import CHECK_STAGE_ATTRIBUTE_PREFIX, CheckStage
from standfast.base.operations import AgentExited, NativeOperationDone, Rc, RunNativeOperation

FAILING_US = 5 * US_PER_S
"""A check must fail for this long before the service moves. A move restarts it, which costs more than one bad answer."""
WARM_UP_US = 20 * US_PER_S
"""The same limit for a service that has not passed since its start. Many answer only a while after systemd calls them active."""
REMEMBER_US = 60 * US_PER_S
"""How long a node keeps its failure while the service is well elsewhere, or runs nowhere. Monitoring sees it meanwhile."""
LEARN_US = 60 * US_PER_S
"""Only a pass this soon after the service was found stopped shows that the check does not need the service.

A later one is more likely due to somebody who has started the service by hand.
"""
PASSES_TO_LEARN = 2
"""The first of these runs may have begun before the service had stopped."""
_STAGES_OF_A_HOLDER = (CheckStage.PASSING, CheckStage.STARTING, CheckStage.FALTERING, CheckStage.FAILING)


@dataclass(slots=True)
class _AskedCheck:
    """What one node knows about one check.

    - `since_us` is when the service last began or ceased to run here, and `passes` counts the good results since then.
    - `failure` is the reason for a bad verdict, and None while the verdict is good.
    - `peer_stage` is how the check last fared on another node since that failure, and `peer_since_us` is when that began.
    """

    resources: tuple[str, ...]
    presence: Presence = Presence.UNKNOWN
    since_us: int = 0
    passes: int = 0
    failing_since_us: int | None = None
    failure: str | None = None
    peer_stage: CheckStage | None = None
    peer_since_us: int = 0
    has_peer_passed: bool = False
    is_independent: bool = False

    def on_result(self, now_us: int, presence: Presence, *, is_healthy: bool, has_passed: bool) -> None:
        """Count a run of the check. `is_healthy` is its verdict, which follows `has_passed` only after `fall` or `rise` runs."""
        if presence is not self.presence:
            self.presence, self.since_us, self.passes, self.failing_since_us = presence, now_us, 0, None
            self.peer_stage, self.peer_since_us, self.has_peer_passed = None, now_us, False
        if is_healthy and has_passed:
            self.passes, self.failing_since_us, self.failure = min(self.passes + 1, PASSES_TO_LEARN), None, None
        elif not is_healthy and self.failing_since_us is None:
            self.failing_since_us = now_us
        if presence is Presence.STOPPED and self.passes == PASSES_TO_LEARN and now_us - self.since_us <= LEARN_US:
            self.is_independent = True

    def keeps_failing(self, now_us: int) -> bool:
        if self.failing_since_us is None:
            return False
        return now_us - self.failing_since_us >= (FAILING_US if self.passes else WARM_UP_US)

    def on_peer_stages(self, now_us: int, stages: Collection[str]) -> None:
        stage = next((each for each in _STAGES_OF_A_HOLDER if each in stages), None)
        if stage is not self.peer_stage:
            self.peer_stage, self.peer_since_us = stage, now_us
        self.has_peer_passed |= stage is CheckStage.PASSING

    def may_forget_failure(self, now_us: int, *, is_drawn: bool) -> bool:
        """Return True if this node, which the service has left, should count as healthy again."""
        is_old = now_us - self.peer_since_us >= REMEMBER_US
        match self.peer_stage:
            case CheckStage.PASSING:  # A pin would bring the service back from a healthy node, and do so again and again.
                return is_old and not is_drawn
            case CheckStage.FAILING:  # If the check has passed in between, this is a new fault, and this node is worth a try.
                return self.has_peer_passed
            case None:  # With strict=true, nothing would ever start the service again.
                return is_old
        return False


class AskedChecks:
    """Amends the effects of this node's health checks. It has at most one entry for each started check.

    `services` returns the service of each check that has one. `peer_attributes` returns the values that a node attribute has on
    the other members.
    """

    def __init__(
        self,
        resources: LocalResources,
        services: Callable[[], Mapping[str, CheckedService]],
        peer_attributes: Callable[[str], Mapping[str, str]],
    ) -> None:
        self._resources = resources
        self._services = services
        self._peer_attributes = peer_attributes
        self._checks: dict[str, _AskedCheck] = {}

    def step(self, now_us: int, event: CheckInput, effects: tuple[CheckEffect, ...]) -> tuple[CheckEffect, ...]:
        """Return the effects to perform instead of `effects`, with which the health checks have answered `event`."""
        if isinstance(event, RunNativeOperation) and event.request.is_probe and event.request.resource in self._checks:
            self._checks[event.request.resource].failure = None  # The operator has run `crm resource cleanup`.
        match effects:
            case (SetNodeAttribute() as verdict, NativeOperationDone() as done):
                return self._on_verdict(now_us, verdict, done, has_passed=_has_passed(event))
        return effects

    def _on_verdict(
        self, now_us: int, verdict: SetNodeAttribute, done: NativeOperationDone, *, has_passed: bool
    ) -> tuple[CheckEffect, ...]:
        name, stage_name = verdict.name, CHECK_STAGE_ATTRIBUTE_PREFIX + verdict.name
        service = self._services().get(name) if verdict.value else None
        if service is not None and service.is_absent:
            done = NativeOperationDone(done.run, Rc.OK)
        if service is None or service.is_absent:
            return (SetNodeAttribute(stage_name, ""), verdict, done) if self._checks.pop(name, None) else (verdict, done)

        if name not in self._checks or self._checks[name].resources != service.resources:
            self._checks[name] = _AskedCheck(service.resources)
        check, presence = self._checks[name], self._presence_of(service)
        is_here = presence is Presence.STARTED
        is_own_answer = is_here or not service.is_checked_through_address
        check.on_result(now_us, presence, is_healthy=verdict.value == "1", has_passed=has_passed and is_own_answer)
        peer_stages = self._peer_attributes(stage_name).values()
        if check.is_independent or CheckStage.INDEPENDENT in peer_stages:
            return SetNodeAttribute(stage_name, CheckStage.INDEPENDENT.value if check.is_independent else ""), verdict, done

        if is_here and check.keeps_failing(now_us):
            check.failure = done.reason
        if not is_here and check.failure is not None:
            check.on_peer_stages(now_us, peer_stages)
            if check.may_forget_failure(now_us, is_drawn=service.is_drawn):
                check.failure = None

        reason = check.failure or (done.reason if is_here and check.passes else "")
        return (
            SetNodeAttribute(stage_name, _stage(check, is_here=is_here, has_failed=verdict.value == "0" and not has_passed)),
            SetNodeAttribute(name, "1" if check.failure is None else "0"),
            NativeOperationDone(done.run, Rc.DEGRADED if reason else Rc.OK, reason),
        )

    def _presence_of(self, service: CheckedService) -> Presence:
        """Return STARTED if all wanted parts of the service run here, STOPPED if no part does, and otherwise UNKNOWN."""
        if service.wanted and all(self._resources.presence(each).is_running for each in service.wanted):
            return Presence.STARTED
        is_stopped = all(self._resources.presence(each) is Presence.STOPPED for each in service.resources)
        return Presence.STOPPED if is_stopped else Presence.UNKNOWN


def _has_passed(event: CheckInput) -> bool:
    return event.is_good if isinstance(event, CheckResult) else isinstance(event, AgentExited) and event.rc == 0


def _stage(check: _AskedCheck, *, is_here: bool, has_failed: bool) -> str:
    if check.failure is not None:
        return (CheckStage.FAILING if is_here else CheckStage.LEFT).value
    if not is_here:
        return ""
    if has_failed:
        return CheckStage.FALTERING.value
    return (CheckStage.PASSING if check.passes else CheckStage.STARTING).value
