"""Which events the keeper passes to its addresses when the engine's confirmation or the manager's connection changes."""

import pytest

from standfast.agents.ip import ip_effects as ip
from standfast.agents.ip.failover_ips import FailoverIps
from standfast.base.effects import TimerFired
from standfast.base.operations import CancelNativeOperation, NativeOperationDone
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.processes.keeper import AddressKeeper, ManagerLost


@pytest.fixture
def passed_on(monkeypatch: pytest.MonkeyPatch) -> list[object]:
    """Return a list that records the events passed to `FailoverIps`, whose stub completes each operation at once."""
    events = []

    def step(_addresses, _now_us, event):
        events.append(event)
        return (NativeOperationDone(event.run, 0, ""),) if isinstance(event, ip.RunIpOperation) else ()

    monkeypatch.setattr(FailoverIps, "step", step)
    return events


@pytest.mark.parametrize("cause", ["is_manager_absent", "is_withdrawn", "is_left_behind"])
def test_failover_ips_are_revoked_only_once_if_loss_of_membership_is_reported_repeatedly(
    passed_on: list[object], cause: str
) -> None:
    keeper = AddressKeeper((), ())

    for now_us in (1, 2):
        keeper.step(now_us, ConfirmedMembership(member_count=2, **{cause: True}))

    assert len([event for event in passed_on if isinstance(event, ip.AddressesRevoked)]) == 1


def test_keeper_forwards_changed_peer_addresses_to_the_ip_state_machine(passed_on: list[object]) -> None:
    AddressKeeper((), ()).step(1, ConfirmedMembership(peers=("192.0.2.2",)))

    assert ip.PeersChanged(("192.0.2.2",)) in passed_on


def test_manager_disconnect_sends_no_cancellation_for_an_operation_that_has_finished(passed_on: list[object]) -> None:
    keeper = AddressKeeper((), ())
    keeper.step(1, ip.ManagerConnected(is_new=True))
    keeper.step(2, ip.RunIpOperation(7, "vip", "monitor", (), 20_000, handover=False, probe=False))

    keeper.step(3, ManagerLost())

    assert [event for event in passed_on if isinstance(event, CancelNativeOperation)] == []


@pytest.mark.parametrize("is_quorate", [True, False])
def test_addresses_prepared_for_takeover_are_added_only_if_the_surviving_node_has_quorum(
    passed_on: list[object], is_quorate: bool
) -> None:
    keeper = AddressKeeper((), ())
    keeper.step(1, ConfirmedMembership(until_us=100, is_quorate=True, member_count=2))
    keeper.step(2, ip.PrepareTakeover(0, (ip.AddressReadyForTakeover("vip", ()),)))

    keeper.step(3, ConfirmedMembership(until_us=100, is_quorate=is_quorate, member_count=1))

    assert any(isinstance(event, ip.PeerDeclaredDown) for event in passed_on) is is_quorate


@pytest.mark.parametrize(("member_count", "is_asked"), [(2, True), (3, False)])
def test_manager_is_asked_to_prepare_a_takeover_only_in_a_two_node_cluster(
    monkeypatch: pytest.MonkeyPatch, member_count: int, is_asked: bool
) -> None:
    monkeypatch.setattr(FailoverIps, "is_takeover_worth_preparing", True)
    keeper = AddressKeeper((), ())
    keeper.step(1, ip.ManagerConnected(is_new=True))

    effects = keeper.step(2, ConfirmedMembership(member_count=member_count, has_suspects=True))

    assert any(isinstance(effect, ip.TakeoverExpected) for effect in effects) is is_asked


def test_settings_without_a_list_of_unmanaged_resources_leave_the_old_list_in_force(passed_on: list[object]) -> None:
    keeper = AddressKeeper((), ())

    keeper.step(1, ip.KeeperClusterSettings(is_allowed=False, unmanaged=("vip",)))
    keeper.step(2, ip.KeeperClusterSettings(is_allowed=False))

    assert [event for event in passed_on if isinstance(event, ip.UnmanagedResourcesChanged)] == [
        ip.UnmanagedResourcesChanged(("vip",))
    ]


def test_operation_result_is_dropped_while_no_manager_is_connected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(FailoverIps, "step", lambda *_: (NativeOperationDone(7, 0, ""), ip.ReadNetworkState()))

    assert AddressKeeper((), ()).step(1, TimerFired()) == (ip.ReadNetworkState(),)
