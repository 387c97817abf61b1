"""Rules that keep two nodes from serving at once, and that whole clusters need too rarely for other tests to notice."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest
from lxml import etree

from standfast.agents.ip.ip_effects import PrepareTakeover
from standfast.base.ids import US_PER_S, NodeId
from standfast.cib.cib_document import Cib
from standfast.controller.coordinator import prepared_takeover
from standfast.controller.node.keeper_policy import MaintenanceConfirmation
from standfast.controller.node_effects import Now
from standfast.engine.embedded.engine_settings import EngineTimeouts
from standfast.engine.embedded.failure_detector import Peer, PeerEvent
from standfast.engine.embedded.lost_nodes import LostNodeTracker
from standfast.engine.embedded.step_down import StepDownTimer
from standfast.openstack.start_gate import OpenStackGate
from tests.mutants.conditions import core_files
from tests.sim.world.simulated_people import properties

A, B, C = NODES = NodeId(1), NodeId(2), NodeId(3)
TIMES = EngineTimeouts()


def test_mutants_cover_the_files_that_decide_a_takeover() -> None:
    assert {"step_down", "quorum_history", "prepared_takeover", "direct_handover"} <= {Path(file).stem for file in core_files()}


def test_view_that_is_installed_late_does_not_postpone_the_step_down() -> None:
    timer, peers, votes = StepDownTimer(A), {node: Peer(node, TIMES) for node in (B, C)}, dict.fromkeys(NODES, 1)
    deadline_us = US_PER_S + TIMES.step_down_us
    timer.on_agreed_to_join_view(US_PER_S)
    timer.on_view_installed(deadline_us - 1_000, NODES)

    assert not timer.is_due(deadline_us - 1, peers, votes, 2, 0)
    assert timer.is_due(deadline_us, peers, votes, 2, 0)


def test_takeover_waits_for_the_member_that_heard_the_lost_node_last() -> None:
    tracker, peers = LostNodeTracker(TIMES), {node: Peer(node, TIMES) for node in (B, C)}
    peers[C].on_event(US_PER_S, PeerEvent.HEARD)
    assert tracker.missing_nodes_stop_deadline_us(peers, (A, B)) == US_PER_S + TIMES.takeover_us

    tracker.record_lost_node_stop_time(10 * US_PER_S, US_PER_S)
    assert tracker.missing_nodes_stop_deadline_us(peers, (A, B)) == 11 * US_PER_S


def test_maintenance_is_not_confirmed_by_a_sequence_number_of_an_earlier_view() -> None:
    confirmation = MaintenanceConfirmation()
    confirmation.on_messages_stable(50)
    confirmation.on_view_installed()
    confirmation.on_message_delivered(3)
    assert not confirmation.confirm_unmanaged_addresses(("vip",))

    confirmation.on_messages_stable(3)
    assert confirmation.confirm_unmanaged_addresses(("vip",))


class SilentPeer:
    """The standby of a pair with these cluster options, after its scheduler has planned for the loss of the peer."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, options: dict[str, str]) -> None:
        monkeypatch.setattr(prepared_takeover, "resource_parameters", lambda _start: ())
        empty = Cib.empty()
        empty.root.find("configuration/crm_config").append(etree.fromstring(properties("cib-bootstrap-options", options)))
        self.answers = SimpleNamespace(has_unapplied_changes=False)
        self.cib = SimpleNamespace(root=empty.root, version=empty.version)
        self._effects: list[object] = []
        self.takeover = prepared_takeover.PreparedTakeover(
            SimpleNamespace(
                local=A, view=SimpleNamespace(members=(A, B)), unannounced_members=(), address_gate=OpenStackGate("a", "1")
            ),
            SimpleNamespace(cib=self.cib, is_synced=True),
            SimpleNamespace(add=self._effects.append, now=Now(0, 0), answers=self.answers),
        )
        self.takeover.on_plans_precomputed((b"the peer is lost",))
        self.takeover.on_takeover_expected(1)
        self.takeover.on_planned_ip_starts(1, (SimpleNamespace(resource="vip", node_id=str(A)),))

    def prepared_counts(self) -> list[int]:
        """Return the number of addresses in each preparation that the keeper has received."""
        self.takeover.cancel_takeover_if_outdated()
        return [len(effect.addresses) for effect in self._effects if isinstance(effect, PrepareTakeover)]


def test_prepared_takeover_is_withdrawn_when_the_cib_changes(monkeypatch: pytest.MonkeyPatch) -> None:
    standby = SilentPeer(monkeypatch, {})
    assert standby.prepared_counts() == [1]

    standby.cib.version = standby.cib.version.next_after_config_change()
    assert standby.prepared_counts() == [1, 0]


def test_prepared_takeover_is_withdrawn_while_a_change_waits_for_the_silent_peer(monkeypatch: pytest.MonkeyPatch) -> None:
    standby = SilentPeer(monkeypatch, {})

    standby.answers.has_unapplied_changes = True

    assert standby.prepared_counts() == [1, 0]


def test_no_takeover_is_prepared_on_openstack(monkeypatch: pytest.MonkeyPatch) -> None:
    assert SilentPeer(monkeypatch, {"openstack-cloud": "lab"}).prepared_counts() == []
