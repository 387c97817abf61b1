"""Draws a command and a fault from the guides' list (choices.py), as an incident of a seed's day (runs/choose_owners_day.py).

The checker's rules then judge them, beside everything else that the day holds. A holds the address when the incident begins.
"""

from __future__ import annotations

from tests.sim.guides.choices import Case
from tests.sim.runs.run_plan import Fault
from tests.sim.world.checked_cluster import ClusterSettings

FAULT_AFTER_MS = 6_000
FAULT_MS = 25_000
CRASH_EVERY_MS = 2_500
"""A service that cannot start dies again after each monitor, until it has reached its migration-threshold."""

_COMMANDS = {
    "none": ("", ""),
    "move": ("move B B", "clear B"),
    "move-service": ("move B B", "clear B"),
    "ban": ("ban B vip A on", "ban B vip A off"),
    "standby": ("standby B A on", "standby B A off"),
    "stop": ("role B {service} Stopped", "role B {service} Started"),
    "maintenance": ("maintenance B cluster true", "maintenance B cluster false"),
    "cleanup": ("cleanup B", ""),
    "drill": ("move B B", "clear B"),
    "apply": ("mark B", ""),
}
_COMMANDS_THAT_MOVE = ("move", "move-service", "ban", "standby", "drill")


def guide_incident(case: Case, settings: ClusterSettings, at_ms: int) -> list[Fault]:
    """Return the case's command and fault as an incident that begins at `at_ms`. All is over by the time of the last fault."""
    service = "proxy" if settings.has("clone") else "app" if settings.has("app") else "vip"
    command, undo = (each.format(service=service) for each in _COMMANDS[case.command])
    fault_ms = at_ms + FAULT_AFTER_MS
    end_ms = fault_ms + FAULT_MS + FAULT_AFTER_MS
    undo_ms = end_ms if case.duration == "left-in-force" else fault_ms - FAULT_AFTER_MS // 2
    holder = "B" if case.command in _COMMANDS_THAT_MOVE else "A"
    victims = "ABC"[: settings.nodes] if case.fault.endswith(("where", "reboot")) else holder

    faults = [Fault(at_ms, "cast vip"), *([Fault(at_ms, command, undo_ms if undo else 0, undo)] if command else [])]
    faults += (fault for node in victims for fault in _faults_on(node, case.fault, service, fault_ms, settings))
    return [*faults, Fault(end_ms, "cleanup B")]


def _faults_on(node: str, name: str, service: str, at_ms: int, settings: ClusterSettings) -> list[Fault]:
    """Return nothing for a fault that this cluster cannot have."""
    match name:
        case "dies" | "cannot-start" | "cannot-start-anywhere":
            crashes = 0 if service == "vip" else 1 if name == "dies" else 4
            return [Fault(at_ms + number * CRASH_EVERY_MS, f"crash-service {node} {service}") for number in range(crashes)]
        case "hangs" | "check-fails" | "check-fails-everywhere":
            return [Fault(at_ms, f"sick {node}", at_ms + FAULT_MS, f"cure {node}")] if settings.has("check") else []
        case "host-dies":
            return [Fault(at_ms, f"power {node}", at_ms + FAULT_MS, f"start {node}")]
        case "all-reboot":
            return [Fault(at_ms, f"stop {node}", at_ms + FAULT_MS // 2, f"start {node}")]
    raise ValueError(f"the seeds do not know the fault {name}")
