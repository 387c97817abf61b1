"""A history of faults: its steps, its written form, and how a seed draws one. This module does no I/O.

The first line of a written history names the database and the set-up. Each further line is a step:

    postgresql witness
    whole  +1.0 power-cut replica
    served +3.0 power-cut primary
    now    +2.0 boot replica
    served +4.0 boot primary

A step waits for its fact, then for its delay in seconds, and then acts. The roles are assigned whenever the cluster is whole.
So `replica` is the host that was the replica at the last `whole`, even if it has been promoted since.
"""

from __future__ import annotations

import enum
import random
import re
from dataclasses import dataclass

PAIRS = ("postgresql", "postgresql-async", "mariadb", "redis")
TRIOS = ("galera", "rabbitmq")
"""The databases that have a server on each of three nodes."""
DATABASES = (*PAIRS, *TRIOS)
ASYNCHRONOUS = ("postgresql-async", "redis")
WITH_CHORES = ("postgresql", "mariadb")
"""The databases whose servers also suffer the actions in `_SERVER_WEIGHTS`."""

FEWEST_EVENTS, MOST_EVENTS = 3, 6
MOST_EVENTS_WITH_NEUTRON = 4
"""These histories are shorter, because a host may wait half a minute for Neutron's vote."""
LONG_SILENCE_MS = 9000
"""A cluster timeout that an owner may choose. It exceeds the timeouts that the guide sets in the servers."""


class SetUp(enum.StrEnum):
    """What decides between two database hosts that have lost each other."""

    WITNESS = "witness"
    QNETD = "qnetd"
    THREE_NODES = "three-nodes"
    FENCING = "fencing"
    PAIR = "pair"
    """Nothing decides, so the replica waits for a silent primary."""
    PAIR_IGNORE = "pair-ignore"
    WITNESS_IGNORE = "witness-ignore"
    """Like the set-ups without the suffix, but the owner has then set no-quorum-policy=ignore, as the tutorial does."""
    NEUTRON = "neutron"
    """The tutorial's pair on OpenStack, after `crm openstack third-vote on`."""

    @property
    def has_third_host(self) -> bool:
        return self not in (SetUp.FENCING, SetUp.PAIR, SetUp.PAIR_IGNORE, SetUp.NEUTRON)


class Fact(enum.StrEnum):
    """What a step waits for."""

    NOW = "now"
    SERVED = "served"
    """The cluster has had the time to react to the earlier steps, and acknowledges a write. It may rightly refuse to serve, so
    the history continues after a time limit."""
    LEFT = "left"
    """The primary has given up the address. A switchover may rightly be refused, so this has a time limit too."""
    WHOLE = "whole"
    """Writes are acknowledged and reach every server. The owner follows the manual to get there."""


class Role(enum.StrEnum):
    PRIMARY = "primary"
    REPLICA = "replica"
    THIRD = "third"
    """The witness, the qnetd server, the third node or Neutron."""


class Action(enum.StrEnum):
    POWER_CUT = "power-cut"
    SHUT_DOWN = "shut-down"
    BOOT = "boot"
    SPLIT = "split"
    """Moves the host, and one of the two clients, to the other side of the network."""
    HEAL = "heal"
    PART = "part"
    """Cuts only the path between the primary and the replica. The clients and the third host still reach both."""
    MEND = "mend"
    PAUSE = "pause"
    RESUME = "resume"
    KILL = "kill"
    """Kills the database server."""
    STANDBY = "standby"
    ONLINE = "online"
    MOVE = "move"
    """Pins the primary role to the host."""
    CLEAR = "clear"
    SWITCHOVER = "switchover"
    DRILL = "drill"
    FREEZE = "freeze"
    """Stops all processes of the database server, and no others."""
    THAW = "thaw"
    FILL_DISK = "fill-disk"
    FREE_DISK = "free-disk"
    LISTEN_LOCALLY = "listen-locally"
    """Restarts the server with a settings file that makes it listen only on localhost."""
    LISTEN_EVERYWHERE = "listen-everywhere"
    TAKE_CONNECTIONS = "take-connections"
    FREE_CONNECTIONS = "free-connections"
    HOLD_REPLAY = "hold-replay"
    """Pauses PostgreSQL's replay, or takes MariaDB's read lock."""
    RELEASE_REPLAY = "release-replay"
    MAINTAIN = "maintain"
    """Puts the whole cluster into maintenance."""
    MANAGE = "manage"
    RESTORE = "restore"
    """Takes a backup. Seconds later, in maintenance, it stops the server, puts the backup back, and starts the server."""
    PUT_BACK = "put-back"
    """The same, but the start is left to the cluster, which must keep the replica's later writes."""
    REINSTALL = "reinstall"
    """Replaces the host by a new one with an empty server, which joins under the same name."""
    CLOUD_DOWN = "cloud-down"
    CLOUD_UP = "cloud-up"
    CLOUD_SLOW = "cloud-slow"
    """Delays Neutron's requests and replies. Some writes arrive long after their sender has given up."""
    CLOUD_QUICK = "cloud-quick"
    CLOUD_CUT = "cloud-cut"
    """Drops the host's requests to Neutron."""
    CLOUD_MEND = "cloud-mend"
    DELETE_LOCK = "delete-lock"
    DELETE_NOTE = "delete-note"


ENDINGS = {
    Action.POWER_CUT: Action.BOOT,
    Action.SHUT_DOWN: Action.BOOT,
    Action.SPLIT: Action.HEAL,
    Action.PART: Action.MEND,
    Action.PAUSE: Action.RESUME,
    Action.STANDBY: Action.ONLINE,
    Action.MOVE: Action.CLEAR,
    Action.FREEZE: Action.THAW,
    Action.FILL_DISK: Action.FREE_DISK,
    Action.LISTEN_LOCALLY: Action.LISTEN_EVERYWHERE,
    Action.TAKE_CONNECTIONS: Action.FREE_CONNECTIONS,
    Action.HOLD_REPLAY: Action.RELEASE_REPLAY,
    Action.MAINTAIN: Action.MANAGE,
    Action.CLOUD_DOWN: Action.CLOUD_UP,
    Action.CLOUD_SLOW: Action.CLOUD_QUICK,
    Action.CLOUD_CUT: Action.CLOUD_MEND,
}
"""The action that ends each lasting event."""

FAILURES = frozenset({Action.POWER_CUT, Action.SPLIT, Action.PART, Action.PAUSE, Action.RESUME, Action.KILL})
"""The actions around which an asynchronous database may lose writes. A paused primary can acknowledge some when it resumes."""

_WEIGHTS = {
    Action.POWER_CUT: 7,
    Action.SPLIT: 5,
    Action.SHUT_DOWN: 2,
    Action.PART: 1,
    Action.PAUSE: 2,
    Action.KILL: 2,
    Action.STANDBY: 2,
    Action.MOVE: 1,
    Action.SWITCHOVER: 2,
    Action.DRILL: 2,
}
_SERVER_WEIGHTS = {
    (Action.FREEZE, Role.PRIMARY): 12,
    (Action.FREEZE, Role.REPLICA): 4,
    (Action.FILL_DISK, Role.PRIMARY): 12,
    (Action.FILL_DISK, Role.REPLICA): 4,
    (Action.LISTEN_LOCALLY, Role.PRIMARY): 12,
    (Action.TAKE_CONNECTIONS, Role.PRIMARY): 10,
    (Action.TAKE_CONNECTIONS, Role.REPLICA): 3,
    (Action.HOLD_REPLAY, Role.REPLICA): 14,
    (Action.MAINTAIN, Role.PRIMARY): 14,
    (Action.RESTORE, Role.PRIMARY): 14,
    (Action.PUT_BACK, Role.PRIMARY): 8,
    (Action.REINSTALL, Role.REPLICA): 14,
}
_CLOUD_WEIGHTS = {
    (Action.CLOUD_DOWN, Role.THIRD): 6,
    (Action.CLOUD_SLOW, Role.THIRD): 8,
    (Action.CLOUD_CUT, Role.PRIMARY): 3,
    (Action.CLOUD_CUT, Role.REPLICA): 2,
    (Action.DELETE_LOCK, Role.THIRD): 8,
    (Action.DELETE_NOTE, Role.THIRD): 3,
}
CLOUD_ACTIONS = frozenset(each for action, _ in _CLOUD_WEIGHTS for each in (action, ENDINGS.get(action, action)))
_WEIGHTS_WITH_NEUTRON = {Action.POWER_CUT: 7, Action.SPLIT: 3, Action.PART: 4, Action.PAUSE: 2, Action.KILL: 1, Action.STANDBY: 1}
"""Nearly all of these ask Neutron for its vote. After `part`, both hosts do."""
_NEEDS_WHOLE_CLUSTER = frozenset({Action.RESTORE, Action.PUT_BACK, Action.REINSTALL})
"""These destroy a copy. At any other time it might be the only one with some acknowledged write."""
_SEQUELS = {
    Action.SWITCHOVER: (Fact.LEFT, Role.REPLICA),
    Action.MAINTAIN: (Fact.SERVED, Role.REPLICA),
    Action.HOLD_REPLAY: (Fact.SERVED, Role.PRIMARY),
    Action.RESTORE: (Fact.SERVED, Role.PRIMARY),
}
"""The power cut that is hardest to survive after an action: when it comes, and whom it hits."""
_OF_THE_PAIR = {
    Action.PART: Role.PRIMARY,
    Action.MOVE: Role.REPLICA,
    Action.SWITCHOVER: Role.REPLICA,
    Action.DRILL: Role.PRIMARY,
}
"""The actions that concern both database hosts, each with the only role that its step names."""
_TAKES_HOST_AWAY = frozenset({Action.POWER_CUT, Action.SHUT_DOWN, Action.SPLIT, Action.PAUSE})


@dataclass(frozen=True, slots=True)
class Step:
    fact: Fact
    delay_s: float
    action: Action
    role: Role

    def __str__(self) -> str:
        return f"{self.fact:6} +{self.delay_s:.1f} {self.action} {self.role}"


@dataclass(frozen=True, slots=True)
class History:
    """The steps that are played on a fresh cluster.

    The first step waits for a whole cluster. Every lasting event has ended before the next such step, and before the end.
    """

    database: str
    set_up: SetUp
    steps: tuple[Step, ...]
    silence_ms: int = 0
    """The cluster's timeout, or 0 for the default."""

    def __str__(self) -> str:
        silence = f" silence_ms={self.silence_ms}" if self.silence_ms else ""
        return "".join(f"{line}\n" for line in (f"{self.database} {self.set_up}{silence}", *self.steps))

    def check(self) -> None:
        """Raise ValueError if the history cannot be played."""
        if self.database not in DATABASES:
            raise ValueError(f"the database must be one of {', '.join(DATABASES)}")
        if self.database in TRIOS and self.set_up != SetUp.THREE_NODES:
            raise ValueError(f"{self.database} needs the set-up {SetUp.THREE_NODES}")
        if not self.steps or self.steps[0].fact != Fact.WHOLE:
            raise ValueError(f"the first step must wait for `{Fact.WHOLE}`")
        owed: list[tuple[Action, Role]] = []
        for step in self.steps:
            if step.action in CLOUD_ACTIONS:
                is_for_host = step.action in (Action.CLOUD_CUT, Action.CLOUD_MEND)
                if self.set_up != SetUp.NEUTRON or is_for_host == (step.role == Role.THIRD):
                    target = "a database host" if is_for_host else f"the role {Role.THIRD}"
                    raise ValueError(f"{step}: this needs the set-up {SetUp.NEUTRON}, and {target}")
            elif step.action == Action.REINSTALL and self.set_up == SetUp.NEUTRON:
                raise ValueError(f"{step}: the new host would have no credentials")
            elif step.role not in _roles_of(self.set_up):
                raise ValueError(f"{step}: this set-up has no such host")
            if owed and step.fact == Fact.WHOLE:
                raise ValueError(f"{step}: the cluster cannot be whole before `{' '.join(owed[0])}`")
            if self.database not in WITH_CHORES and any(step.action == action for action, _ in _SERVER_WEIGHTS):
                raise ValueError(f"{step}: the database must be {' or '.join(WITH_CHORES)}")
            if step.action in _NEEDS_WHOLE_CLUSTER and step.fact != Fact.WHOLE:
                raise ValueError(f"{step}: this step must wait for `{Fact.WHOLE}`")
            if step.action in ENDINGS:
                owed.append((ENDINGS[step.action], step.role))
            elif (step.action, step.role) in owed:
                owed.remove((step.action, step.role))
            elif step.action in ENDINGS.values():
                raise ValueError(f"{step}: there is no event that this step ends")
        if owed:
            raise ValueError(f"the history ends without `{' '.join(owed[0])}`")


def set_ups_of(database: str) -> tuple[SetUp, ...]:
    """Return the set-ups that are played in turn. Neutron must be asked for, because it starts an OpenStack."""
    return (SetUp.THREE_NODES,) if database in TRIOS else tuple(each for each in SetUp if each != SetUp.NEUTRON)


def _roles_of(set_up: SetUp) -> tuple[Role, ...]:
    return tuple(Role) if set_up.has_third_host else (Role.PRIMARY, Role.REPLICA)


def parse(text: str) -> History:
    """Return the written history. Raise ValueError if it is malformed or cannot be played. A `#` begins a comment."""
    head, *lines = [line for raw in text.splitlines() if (line := raw.partition("#")[0].strip())] or [""]
    if not (named := re.fullmatch(r"(\S+) +(\S+)(?: +silence_ms=(\d+))?", head)):
        raise ValueError(f"{head!r} is not of the form DATABASE SET-UP [silence_ms=N]")
    steps = []
    for line in lines:
        if not (step := re.fullmatch(r"(\S+) +\+(\d+(?:\.\d+)?) +(\S+) +(\S+)", line)):
            raise ValueError(f"{line!r} is not of the form FACT +SECONDS ACTION ROLE")
        steps.append(Step(Fact(step[1]), float(step[2]), Action(step[3]), Role(step[4])))
    history = History(named[1], SetUp(named[2]), tuple(steps), int(named[3] or 0))
    history.check()
    return history


def draw(seed: int, database: str, set_up: SetUp | None = None) -> History:
    """Return the history of a seed. Without `set_up`, consecutive seeds take the database's set-ups in turn."""
    set_ups = set_ups_of(database)
    set_up = set_up or set_ups[seed % len(set_ups)]
    chance = random.Random(f"{seed} {database} {set_up}")
    drawing = _Drawing(chance, database, set_up)
    if set_up == SetUp.NEUTRON:
        drawing.add_events_with_neutron()
    else:
        for _ in range(chance.randint(FEWEST_EVENTS, MOST_EVENTS)):
            drawing.add_event()
    drawing.end_events(keep=0)
    history = History(database, set_up, tuple(drawing.steps), LONG_SILENCE_MS if chance.random() < 0.2 else 0)
    history.check()
    return history


class _Drawing:
    """Draws steps one after another. It tracks the lasting events, because data is lost where two of them overlap."""

    def __init__(self, chance: random.Random, database: str, set_up: SetUp) -> None:
        self.steps: list[Step] = []
        self._chance = chance
        self._is_trio = database in TRIOS
        self._is_asynchronous = database in ASYNCHRONOUS
        self._has_neutron = set_up == SetUp.NEUTRON
        self._has_chores = database in WITH_CHORES and not self._has_neutron
        self._roles = _roles_of(set_up)
        self._lasting: list[Step] = []

    def add_event(self) -> None:
        """Add an event. About half of the events begin while an earlier one lasts."""
        if sequel := self._sequel():
            self.steps.append(sequel)
            self._lasting.append(sequel)
            return
        if self.steps and self.steps[-1].action in CLOUD_ACTIONS:
            pass  # Neutron's trouble matters only if something else happens meanwhile.
        elif len(self._lasting) > 1:
            self.end_events(keep=self._chance.choice((0, 0, 1, 2)))
        elif self._chance.random() < 0.45:
            self.end_events(keep=0)
        if not self._candidates():
            self.end_events(keep=0)
        self._add_one_of(self._candidates())

    def add_events_with_neutron(self) -> None:
        """Add all events of a history, of which one or two are faults of Neutron."""
        if self._chance.random() < 0.25:
            self._add_lone_boot_with_old_data()
            return
        count = self._chance.randint(FEWEST_EVENTS, MOST_EVENTS_WITH_NEUTRON)
        of_cloud = {self._chance.randrange(count - 1), self._chance.choice((None, self._chance.randrange(count)))}
        for number in range(count):
            if number in of_cloud:
                self._add_cloud_event()
            else:
                self.add_event()

    def _add_lone_boot_with_old_data(self) -> None:
        """Let a host that has missed writes boot alone, for long enough to get the vote. The note must keep it waiting."""
        stale, current = self._chance.sample(self._roles, 2)
        self.steps.append(Step(Fact.WHOLE, self._seconds(0.5, 2), Action.POWER_CUT, stale))
        self.steps.append(Step(Fact.SERVED, self._seconds(1, 8), Action.POWER_CUT, current))
        fault = self._chance.choice((Action.CLOUD_SLOW, Action.DELETE_LOCK, Action.DELETE_NOTE))
        self.steps.append(Step(Fact.NOW, 0.0, fault, Role.THIRD))
        self.steps += [Step(Fact.NOW, 0.0, Action.BOOT, stale), Step(Fact.SERVED, 0.0, Action.BOOT, current)]
        if fault in ENDINGS:
            self.steps.append(Step(Fact.NOW, 0.0, ENDINGS[fault], Role.THIRD))

    def _add_cloud_event(self) -> None:
        """Add a fault of Neutron, while all earlier events last."""
        lasting = {step.action for step in self._lasting}
        has_lock = bool(self._away()) or Action.PART in lasting
        impossible = lasting if has_lock else lasting | {Action.DELETE_LOCK}
        self._add_one_of({event: weight for event, weight in _CLOUD_WEIGHTS.items() if event[0] not in impossible})

    def _add_one_of(self, candidates: dict[tuple[Action, Role], int]) -> None:
        ((action, role),) = self._chance.choices(list(candidates), list(candidates.values()))
        if self._lasting or (self.steps and self._chance.random() < 0.2 and action not in _NEEDS_WHOLE_CLUSTER):
            step = Step(*self._moment(), action, role)
        else:
            step = Step(Fact.WHOLE, self._seconds(0.5, 4.5), action, role)
        self.steps.append(step)
        if action in ENDINGS:
            self._lasting.append(step)

    def end_events(self, keep: int) -> None:
        """End all but `keep` of the lasting events. Usually the oldest ends first, because its host has missed the most."""
        while len(self._lasting) > keep:
            # A command needs a host to type it on, so hosts return before a standby or a pin is lifted.
            choices = [step for step in self._lasting if step.action in _TAKES_HOST_AWAY] or self._lasting
            event = choices[0] if self._chance.random() < 0.6 else self._chance.choice(choices)
            self.steps.append(Step(*self._moment(), ENDINGS[event.action], event.role))
            self._lasting.remove(event)

    def _sequel(self) -> Step | None:
        """Draw whether the last step gets its entry of `_SEQUELS`."""
        if not (self._has_chores and self.steps and self.steps[-1].action in _SEQUELS):
            return None
        fact, role = _SEQUELS[self.steps[-1].action]
        if role in self._away() or self._chance.random() < 0.35:
            return None
        return Step(fact, self._seconds(0, 0.6 if fact == Fact.LEFT else 4), Action.POWER_CUT, role)

    def _candidates(self) -> dict[tuple[Action, Role], int]:
        """Return the events that can begin now, with their weights."""
        away = self._away()
        candidates = {}
        for action, weight in (_WEIGHTS_WITH_NEUTRON if self._has_neutron else _WEIGHTS).items():
            if any(step.action == action for step in self._lasting) and action not in _TAKES_HOST_AWAY:
                continue
            if action in _OF_THE_PAIR:
                needs_one_primary = action in (Action.MOVE, Action.SWITCHOVER)
                if not away - {Role.THIRD} and not (needs_one_primary and self._is_trio):
                    candidates[action, _OF_THE_PAIR[action]] = 7 * weight
                continue
            for role, share in ((Role.PRIMARY, 3), (Role.REPLICA, 3), (Role.THIRD, 1)):
                has_target = role != Role.THIRD or self._is_trio or action in _TAKES_HOST_AWAY
                if role in self._roles and role not in away and has_target:
                    candidates[action, role] = share * weight
        ailing = {step.role for step in self._lasting if (step.action, step.role) in _SERVER_WEIGHTS}
        for (action, role), weight in _SERVER_WEIGHTS.items() if self._has_chores else ():
            if role not in away | ailing and not (self._lasting and action in _NEEDS_WHOLE_CLUSTER):
                candidates[action, role] = weight
        return candidates

    def _away(self) -> set[Role]:
        return {step.role for step in self._lasting if step.action in _TAKES_HOST_AWAY}

    def _moment(self) -> tuple[Fact, float]:
        """Draw a moment: after the cluster has reacted, at once, around its timeout, or well after that."""
        lasting = {step.action for step in self._lasting}
        if Action.CLOUD_DOWN in lasting and (self._away() or Action.PART in lasting):
            return Fact.NOW, self._seconds(*self._chance.choice(((4, 10), (15, 20))))  # The latter outlasts a vote.
        is_stopped = len(self._away()) >= 2
        if not is_stopped and self._chance.random() < 0.65:
            # A stale replica shows only if it has missed more than an asynchronous database may lose anyway.
            is_long = self._is_asynchronous and Role.REPLICA in {step.role for step in self._lasting}
            return Fact.SERVED, self._seconds(15, 19) if is_long else self._seconds(1, 5)
        return Fact.NOW, self._seconds(*self._chance.choice(((0, 2), (4, 8), (8, 14))))

    def _seconds(self, least_s: float, most_s: float) -> float:
        return round(self._chance.uniform(least_s, most_s), 1)
