"""Queries about the managers of a simulated cluster."""

from __future__ import annotations

from standfast.base.ids import NodeId
from standfast.base.releases import NEWEST_PROTOCOL_LEVEL
from standfast.controller.present_managers import ManagerSoftwareVersion, PresentManagers
from standfast.engine.engine_contract import Quorum, View, ViewId


def managers(local: int, members: tuple[int, ...], *, expected: int) -> PresentManagers:
    ids = tuple(NodeId(member) for member in members)
    made = PresentManagers(NodeId(local))
    view = View(ViewId(1, ids[0]), ids, (), (), ids)
    made.install(0, view, Quorum(True, len(ids), len(ids) // 2 + 1, expected, "votes"))
    for node in ids:
        made.mark_present(node, f"node{node}", ManagerSoftwareVersion(NEWEST_PROTOCOL_LEVEL, ""))
    return made
