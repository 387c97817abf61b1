"""The progress of `crm cluster roll`, as the CIB stores it. The manager asks this without the decisions (diagnosis/host_roll.py).

The record is a property set, so it survives the reboot of any host, and there is at most one roll. It holds no command text.
"""

from __future__ import annotations

from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

ROLL_PROPERTY_SET_ID = "cluster-roll"
ROLL_CONSTRAINT_ID_PREFIX = "cli-roll-"
CANCELLED_PROPERTY = "roll-cancelled"
"""This is all that remains of a cancelled roll. It holds the id, so that a command that follows the roll reports no success."""
ROLL_HOOK_PATH = "/etc/standfast/roll-hook"
ROLL_HOOK_LOG_NAME = "roll-hook.log"
"""The file in the state folder that has the output of the hook's last run."""
STEP_TIMEOUT_S_DEFAULT = 1800


class RollStep(StrEnum):
    """The steps of one host's turn, in their order. Each value is stored in the CIB."""

    CHECK = "check"
    DRAIN = "drain"
    HOOK = "hook"
    HOOK_ENDED = "hook-ended"
    REBOOT = "reboot"
    DRAINED = "drained"  # Only a manual roll has this step, in place of the hook and the reboot.
    PROBE = "probe"
    RETURN = "return"
    SETTLE = "settle"


class RollKind(StrEnum):
    """What happens to a host once it is drained."""

    HOOK = "hook"
    REBOOT = "reboot"
    MANUAL = "manual"


class Roll(NamedTuple):
    """A roll that has begun, and has neither finished nor been cancelled.

    - `nodes` are the hosts that are not done. It is the turn of the first.
    - `since_s` is the Unix time at which `step` began.
    - `boot_id` is that of the host before its reboot.
    - `keeps_standby` is True if the host was in standby before its turn.
    - `tolerated` are the keys of the obstacles that the user has accepted with --force.
    - `failure` says why the roll has stopped, and is empty while it runs. It is only shown, and decides nothing else.
    """

    id: str
    kind: RollKind
    nodes: tuple[str, ...]
    since_s: int
    step: RollStep = RollStep.CHECK
    timeout_s: int = STEP_TIMEOUT_S_DEFAULT
    boot_id: str = ""
    keeps_standby: bool = False
    tolerated: tuple[str, ...] = ()
    failure: str = ""

    @property
    def node(self) -> str:
        return self.nodes[0]

    def is_overdue(self, now_s: float) -> bool:
        return self.step is not RollStep.DRAINED and now_s - self.since_s > self.timeout_s

    def has_work_for(self, node: str) -> bool:
        return node == self.node and not self.failure and self.step is not RollStep.DRAINED

    def as_properties(self) -> dict[str, str]:
        """Return the properties that store this roll, by name."""
        values = self._asdict()
        values |= {"nodes": " ".join(self.nodes), "tolerated": " ".join(self.tolerated)}
        values["keeps_standby"] = "true" if self.keeps_standby else ""
        return {f"roll-{name.replace('_', '-')}": str(value) for name, value in values.items() if value != ""}


def read_roll(root: Element) -> Roll | None:
    """Return the roll that the CIB records. Return None if there is none, or if an edit by hand has left it unreadable."""
    found = {name.removeprefix("roll-"): value for name, value in _properties(root).items()}
    try:
        roll = Roll(
            found["id"],
            RollKind(found["kind"]),
            tuple(found["nodes"].split()),
            int(found["since-s"]),
            RollStep(found["step"]),
            int(found["timeout-s"]),
            found.get("boot-id", ""),
            "keeps-standby" in found,
            tuple(found.get("tolerated", "").split()),
            found.get("failure", ""),
        )
    except (KeyError, ValueError):
        return None
    return roll if roll.nodes else None


def was_cancelled(root: Element, roll: Roll) -> bool:
    return _properties(root).get(CANCELLED_PROPERTY) == roll.id


def _properties(root: Element) -> dict[str, str]:
    pairs = root.iterfind(f"configuration/crm_config/cluster_property_set[@id='{ROLL_PROPERTY_SET_ID}']/nvpair")
    return {pair.get("name", ""): pair.get("value", "") for pair in pairs}


def describe_step(roll: Roll) -> str:
    """Return what the roll does now, as a clause that begins with the host's name."""
    activity = {
        RollStep.CHECK: "waits until the others could take over",
        RollStep.DRAIN: "hands its services over",
        RollStep.HOOK: f"runs {ROLL_HOOK_PATH}",
        RollStep.HOOK_ENDED: "has no services, and is past its hook",
        RollStep.REBOOT: "reboots",
        RollStep.DRAINED: "is drained, and waits for crm cluster roll return",
        RollStep.PROBE: "looks for services that were started meanwhile",
        RollStep.RETURN: "returns, and must become able to take over",
        RollStep.SETTLE: "could take over, and services may move back",
    }
    return f"{roll.node} {activity[roll.step]}"


def describe_failure(roll: Roll, now_s: float) -> str:
    """Return why the roll has stopped, or "" if it runs. A host that never returns from its reboot cannot record that itself."""
    if roll.failure or not roll.is_overdue(now_s):
        return roll.failure
    return f"after {roll.timeout_s} s, this step has not ended: {describe_step(roll)}"
