"""What the verbs of the local API may use of the controller.

Owns: the interface between api_verbs.py and whoever carries requests out (tool_requests.py; api_verbs.py for a caller whom
the access rules restrict). Does not own: what any of it does.

What the verb `status` answers: the situation of the resources, and what this manager knows beside it.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import asdict
from typing import Any, Protocol

import msgspec

from standfast.base.dataclass import dataclass
from standfast.cib import merge_conflicts
from standfast.cib.change_format import Operation
from standfast.cib.cib_document import Cib
from standfast.controller import cib_queries, status_records
from standfast.controller.fencing_actions import FencingActions
from standfast.controller.manager_messages import FencingRequested
from standfast.controller.node_effects import Now
from standfast.controller.pending_answers import Asker
from standfast.controller.present_managers import PresentManagers
from standfast.controller.status_records import NodeKey
from standfast.scheduler.decision import Plan

Json = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Author:
    """Who is written into the CIB as the author of a change."""

    user: str
    client: str


class Host(Protocol):
    """What a verb may use of the controller."""

    managers: PresentManagers
    fencing: FencingActions

    @property
    def cib(self) -> Cib:
        """This node's document."""

    @property
    def now(self) -> Now:
        """The time of the request."""

    def answer(self, asker: Asker, **fields: Any) -> None:
        """Answer at once."""

    def propose_for(
        self,
        asker: Asker,
        operations: tuple[Operation, ...],
        forgotten: tuple[tuple[NodeKey, str], ...],
        author: Author,
        answer: Json,
        *,
        base: str = "",
    ) -> None:
        """Answer (with the new version, and with `answer`) when the change is made and stable; `base` as in ManagerMessage.
        `forgotten` are the (node, resource) whose history it deletes."""

    def plan_for(self, asker: Asker, xml: bytes | None, render: Callable[[Plan], Json]) -> None:
        """Answer with what `render` makes of a plan."""

    def situation_for(self, asker: Asker, xml: bytes | None, render: Callable[[bytes], Json]) -> None:
        """Answer with what `render` makes of the situation, which is JSON."""

    def wait_for(self, asker: Asker, timeout_s: float) -> None:
        """Answer when nothing is under way."""

    def follow(self, asker: Asker) -> None:
        """Answer with every event from now on."""

    def fence(self, asker: Asker, request: FencingRequested) -> None:
        """Answer when a node is fenced, or taken as down."""

    def forget_fencing(self, target: str) -> None:
        """Clean up the fencing history."""

    def shut_down(self) -> None:
        """Leave in order."""


# ---- cluster status reply --------------------------------------------------------------------------------------------


def status_of(host: Host, situation: bytes) -> Json:
    """The reply, with the situation that the scheduler gave, as JSON."""
    managers, root = host.managers, host.cib.root
    quorum = managers.quorum
    state = "active" if managers.coordinator is not None else ("joining" if managers.view is not None else "disconnected")
    return merge_conflicts.stored_status(root, host.now.wall_s) | {
        "stack": "corosync",
        "dc": managers.name(managers.coordinator) if managers.coordinator is not None else "",
        "dc_id": str(managers.coordinator or ""),
        "dc_version": cib_queries.option(root, "dc-version", status_records.DC_VERSION),
        "quorate": quorum is not None and quorum.quorate,
        "quorum_reason": quorum.reason if quorum is not None else "this node is in no view",
        "clocks_ahead_s": {managers.name(node): managers.clocks.ahead_s(host.now, node) for node in managers.present},
        "local_node": managers.name(managers.local),
        "local_state": state,
        "situation": msgspec.Raw(situation),
        "fencing": [asdict(record) for record in host.fencing.history.records()],
        "without_journal": {managers.name(node): reason for node, reason in managers.without_journal.items()},
    }
