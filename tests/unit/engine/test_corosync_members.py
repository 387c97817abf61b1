"""What a manager on Corosync records about the other members of its view."""

from __future__ import annotations

from standfast.base.ids import NodeId
from standfast.engine.corosync.corosync_members import ViewMembers

A, B, C, STRANGER = map(NodeId, (1, 2, 3, 4))


def test_absence_of_a_manager_counts_once_although_several_members_announce_it() -> None:
    members = ViewMembers(A, (A, B, C), {})
    announcements = ((C, 7), (C, 8), (STRANGER, 8))
    assert [members.mark_manager_absent(node, count) for node, count in announcements] == [True, False, False]
    assert members.absent == {C: 7}
