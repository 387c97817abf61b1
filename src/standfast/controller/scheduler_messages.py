"""What the manager and the scheduler process send each other.

These are effects and events of the manager, like those of node_effects.py. They have a module of their own, so that the
scheduler process need not load the rest.
"""

from __future__ import annotations

from msgspec import Struct

from standfast.base.report import Report
from standfast.cib.cib_document import Version
from standfast.scheduler.plan_result import Action, Plan


class ToolPlanId(Struct, frozen=True):
    """Identifies a plan that a tool has asked for, and that is therefore never carried out."""

    number: int


class PlanMade(Struct, frozen=True):
    """Event: the scheduler has answered the AskPlan request that has the same `number`.

    If planning failed, `fault` says why. `lost` is True if the scheduler has no copy of the CIB.

    A request with `only_situation` asks for the cluster status instead of a plan. `situation` then holds that status as JSON,
    which the manager forwards unchanged.
    """

    number: int | ToolPlanId
    plan: Plan | None
    fault: Report | None = None
    lost: bool = False
    only_situation: bool = False
    situation: bytes = b""
    address_starts: tuple[Action, ...] | None = None
    """The failover IP starts that would run immediately if a currently silent node were declared down.

    Only the reply to an AskPlan with `after_change` sets this field. Such a reply contains no plan.
    """


class Document(Struct, frozen=True):
    """Send the whole CIB to the scheduler process. After that, only the changes are sent (see the effect `Follow`)."""

    xml: bytes


class Follow(Struct, frozen=True):
    """Send a CIB change to the scheduler process, to keep its copy of the CIB up to date. `change` is empty if only the
    version number changed.
    """

    before: Version
    after: Version
    change: bytes


class PreparePlans(Struct, frozen=True):
    """Ask the scheduler to precompute, while it is idle, a plan for each of these CIB changes that may happen later."""

    changes: tuple[bytes, ...]


class AskPlan(Struct, frozen=True):
    """Ask the scheduler for a plan at time `wall_s`, for its own copy of the CIB or for `xml`.

    - `keep` marks a plan that will be executed. It is saved to disk, and returned without scores and reasons.
    - `only_situation` requests only the cluster status, because planning takes three times as long.
    - `came_with` is set after partitions merge. It maps each node name to the size of its former partition
      (scheduler/duplicates_after_split_brain.py).
    - `after_change` is one of the changes in the last PreparePlans. It requests only the starts of failover IPs that would
      follow that change at once. The answer is empty if the plan has not been precomputed.
    - `clock_offsets_s` accompanies `came_with`. It lists the nodes whose wall clocks differ from this node's, and how many
      seconds each is ahead.
    - `cut_off_nodes` accompanies `came_with`. It names the nodes that no client could reach during the split.
    """

    number: int | ToolPlanId
    wall_s: int
    xml: bytes | None = None
    keep: bool = False
    only_situation: bool = False
    came_with: dict[str, int] | None = None
    after_change: bytes = b""
    clock_offsets_s: dict[str, int] | None = None
    cut_off_nodes: tuple[str, ...] = ()


SchedulerRequest = Document | Follow | PreparePlans | AskPlan
