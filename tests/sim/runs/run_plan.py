"""The plan of a simulated run: its cluster and its faults, as data that a seed generates and that can be shrunk and saved.

Owns: the plan's structure and text format. Does not own: choosing faults (choose_faults.py), running the plan (play_run.py).

    > cluster seed=7 nodes=3 links=1 policy=stop lan=shared resources=vip delay_us=200 loss=50
    > at 4212ms pause 2 until 5012ms resume 2
    > core 1 3 broken power 2
    > safety 20s
"""

from __future__ import annotations

from dataclasses import fields, replace

from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, NodeId
from standfast.base.report import Refused, error
from standfast.sim.simulated_engine import NetworkConditions
from tests.sim.world.checked_cluster import ClusterSettings


@dataclass(frozen=True, slots=True)
class Fault:
    """A fault command, and optionally the command that undoes it. Times are milliseconds after the start of the run."""

    at_ms: int
    verb: str
    until_ms: int = 0
    undo: str = ""

    @property
    def text(self) -> str:
        """The fault as a line of the plan's text."""
        return f"at {self.at_ms}ms {self.verb}" + (f" until {self.until_ms}ms {self.undo}" if self.undo else "")


@dataclass(frozen=True, slots=True)
class RunPlan:
    """The cluster and the faults of one run.

    `core` lists the nodes that are healed at the end. `broken` lists the permanent faults of the other nodes.
    """

    seed: int
    settings: ClusterSettings
    conditions: NetworkConditions
    faults: tuple[Fault, ...]
    core: tuple[NodeId, ...]
    broken: tuple[str, ...]
    safety_ms: int

    def text(self) -> str:
        """Return the plan as text that `read` can parse."""
        words = [f"seed={self.seed}"]
        for thing, good in ((self.settings, ClusterSettings()), (self.conditions, NetworkConditions())):
            words += [
                f"{f.name}={_text(getattr(thing, f.name))}"
                for f in fields(thing)
                if getattr(thing, f.name) != getattr(good, f.name) or f.name == "nodes"
            ]
        lines = ["cluster " + " ".join(words), *(fault.text for fault in self.faults)]
        lines.append(" ".join(["core", *map(str, self.core)]))
        lines += [f"broken {verb}" for verb in self.broken]
        lines.append(f"safety {self.safety_ms}ms")
        return "\n".join(f"> {line}" for line in lines) + "\n"


def _unknown(verb: str) -> RunPlan:
    raise ValueError(verb)


def _text(value: object) -> str:
    return {True: "yes", False: "no"}[value] if isinstance(value, bool) else str(value)


def read(text: str) -> RunPlan:
    """Parse the text of a plan. Raise Refused if a line is invalid."""
    plan = RunPlan(1, ClusterSettings(), NetworkConditions(), (), (), (), 20_000)
    for line in text.splitlines():
        if not line.startswith("> "):
            continue
        verb, _, rest = line[2:].partition(" ")
        try:
            if verb == "cluster":
                plan = _cluster(plan, dict(word.split("=") for word in rest.split()))
            elif verb == "at":
                plan = replace(plan, faults=(*plan.faults, _fault(rest)))
            elif verb == "core":
                plan = replace(plan, core=tuple(NodeId(int(word)) for word in rest.split()))
            elif verb == "broken":
                plan = replace(plan, broken=(*plan.broken, rest))
            elif verb == "safety":
                plan = replace(plan, safety_ms=_ms(rest))
            else:
                plan = _unknown(verb)
        except (ValueError, TypeError, IndexError) as bad:
            raise Refused(
                error("sim.plan", f"not a line of a plan: {line}", str(bad), "see tests/sim/runs/run_plan.py")
            ) from None
    return plan


def _cluster(plan: RunPlan, given: dict[str, str]) -> RunPlan:
    seed = int(given.pop("seed", "1"))
    things: list[ClusterSettings | NetworkConditions] = []
    for thing in (ClusterSettings(), NetworkConditions()):
        values: dict[str, object] = {}
        for field in fields(thing):
            if field.name in given:
                before, word = getattr(thing, field.name), given.pop(field.name)
                values[field.name] = _yes_or_no(word) if isinstance(before, bool) else type(before)(word)
        things.append(replace(thing, **values))  # type: ignore[arg-type]
    if given:
        raise ValueError(f"unknown: {', '.join(given)}")
    settings, conditions = things
    assert isinstance(settings, ClusterSettings)
    assert isinstance(conditions, NetworkConditions)
    return replace(plan, seed=seed, settings=settings, conditions=conditions)


def _yes_or_no(word: str) -> bool:
    if word not in ("yes", "no"):
        raise ValueError(f"{word} is neither yes nor no")
    return word == "yes"


def _fault(text: str) -> Fault:
    begin, _, end = text.partition(" until ")
    at, _, verb = begin.partition(" ")
    until, _, undo = end.partition(" ")
    return Fault(_ms(at), verb, _ms(until) if until else 0, undo)


def _ms(word: str) -> int:
    if word.endswith("ms"):
        return int(word[:-2])
    if word.endswith("s"):
        return int(word[:-1]) * (US_PER_MS)
    raise ValueError(f"{word} is not a time")
