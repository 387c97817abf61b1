"""The manager's side of the address keeper: requests that are still open, and failed starts that may succeed later."""

from __future__ import annotations

from dataclasses import replace
from enum import Enum

from standfast.agents.ip.ip_effects import GoOnWithoutQuorum, KeeperRequest, ManagerConnected, Operate
from standfast.base.agent_names import IN_USE
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer
from standfast.base.ids import US_PER_S
from standfast.base.operations import EndNative, NativeDone, Rc


class KeeperRequests:
    """What was asked and not yet answered, to be asked again if the keeper is replaced. Invariant: an operation is kept exactly
    until it is answered or cancelled; the executor bounds their number."""

    def __init__(self) -> None:
        self._was_connected = False
        self._policy = GoOnWithoutQuorum(is_allowed=False)
        self._waiting: dict[int, Operate] = {}

    def ask(self, request: KeeperRequest) -> KeeperRequest:
        """Keep what has to be asked again; returns the request itself, to be sent now."""
        match request:
            case Operate(run):
                self._waiting[run] = request
            case EndNative(run):
                self._waiting.pop(run, None)
            case GoOnWithoutQuorum():
                self._policy = request
        return request

    def answered(self, done: NativeDone) -> Operate | None:
        """An answer came; returns its operation, if that still waits."""
        return self._waiting.pop(done.run, None)

    def connected(self) -> tuple[KeeperRequest, ...]:
        """A keeper is connected: returns all that it has to know, first whether it knows this manager's resources already."""
        first = ManagerConnected(is_new=not self._was_connected, wants_reports=True)
        self._was_connected = True
        return (first, self._policy, *self._waiting.values())


class Obstacle(Enum):
    """Why a start failed: what to say when that is over, how often to ask, how many good answers in a row it takes."""

    NETWORK = ("its network is back", 5 * US_PER_S, 2)
    IN_USE = ("no other host has its address any more", 2 * US_PER_S, 1)

    def __init__(self, over: str, every_us: int, calm: int) -> None:
        self.over, self.every_us, self.calm = over, every_us, calm


@dataclass(frozen=True, slots=True)
class _AwaitedStart:
    """One failed start; `good` answers in a row so far, the next question at `due_us`."""

    start: Operate
    obstacle: Obstacle
    due_us: int
    good: int = 0


class AwaitedStarts:
    """Failover IPs that could not start on this node for a reason that passes.

    A failed start bans a resource from its node until somebody cleans up. Restart the network of one node today and that of the
    other next month, and the address is down for good. The same happens if another host had the address for a while (keepalived,
    a cloned machine). Neither is a failure of the node, so the keeper is asked whether the address could start by now. A network
    must be back twice in a row, since a flapping interface is no place for it. For a conflict one round of unanswered probes will
    do.

    A question's run is that of the failed start, negated, so a repeated question replaces the last one.
    Invariant: there is one question for each address at most, and none for an address that has started since.
    """

    def __init__(self) -> None:
        self._waiting: dict[str, _AwaitedStart] = {}

    @property
    def next_us(self) -> int | None:
        return min((one.due_us for one in self._waiting.values()), default=None)

    def timer(self) -> tuple[SetTimer, ...]:
        return () if self.next_us is None else (SetTimer(self.next_us, "awaited-starts"),)

    @property
    def resources(self) -> tuple[str, ...]:
        return tuple(self._waiting)

    def is_in_use(self, resource: str) -> bool:
        """Whether it waits until another host lets go of the address."""
        one = self._waiting.get(resource)
        return one is not None and one.obstacle is Obstacle.IN_USE

    def started(self, now_us: int, start: Operate, done: NativeDone) -> None:
        self._waiting.pop(start.resource, None)
        obstacle = _obstacle(done)
        if obstacle is not None:
            self._waiting[start.resource] = _AwaitedStart(start, obstacle, now_us + obstacle.every_us)

    def forget(self, resource: str) -> None:
        """There is no ban any more, or no resource."""
        self._waiting.pop(resource, None)

    def questions(self, now_us: int) -> tuple[Operate, ...]:
        due = [one for one in self._waiting.values() if now_us >= one.due_us]
        for one in due:
            self._waiting[one.start.resource] = replace(one, due_us=now_us + one.obstacle.every_us)
        return tuple(replace(one.start, run=-one.start.run, action="validate-all") for one in due)

    def answered(self, question: Operate, done: NativeDone) -> Obstacle | None:
        """An answer; returns what has passed when the address may start here again. That is told again and again until the ban is
        over (`forget`): the members may be agreeing just now, and nobody would hear it."""
        one = self._waiting.get(question.resource)
        if one is None:
            return None
        # Who has the address, mostly another node of this cluster, answers in a network that is whole.
        is_whole = not done.rc or (one.obstacle is Obstacle.NETWORK and IN_USE in done.reason)
        good = one.good + 1 if is_whole else 0
        self._waiting[question.resource] = replace(one, good=good)
        return one.obstacle if good >= one.obstacle.calm else None


def _obstacle(done: NativeDone) -> Obstacle | None:
    if done.rc == Rc.NOT_INSTALLED:
        return Obstacle.NETWORK
    return Obstacle.IN_USE if done.rc and IN_USE in done.reason else None
