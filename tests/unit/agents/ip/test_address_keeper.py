"""Tests for how the address keeper reacts to the engine and the manager, and to losing contact with them."""

from __future__ import annotations

import msgspec
import pytest

from standfast.agents.ip import ip_effects as ip
from standfast.base.effects import TimerFired
from standfast.base.message_frames import HEADER_BYTES, MessageFrameCodec
from standfast.base.operations import CancelNativeOperation, NativeOperationDone, NativeResourceStateChanged
from standfast.engine.engine_protocols import ConfirmedMembership
from standfast.processes.keeper import AddressKeeper, KeeperEffect, KeeperInput, ManagerLost
from standfast.runtime.keeper.address_keeper_connection import ANSWER_FRAMING, REQUEST_FRAMING
from tests.unit.agents.ip.ip_rig import MS, ROUTES, SEED, STATICS, VIP, S

LINK = ip.Interface("eth0", 2, bytes(6), is_up=True, carrier=True)
LEASE_US = 1_750 * MS


class Host:
    """An address keeper with a fake kernel that obeys every request, and an engine that confirms membership every 350 ms."""

    def __init__(self) -> None:
        self.now = S
        self.keeper = AddressKeeper((), ())
        self.membership = ConfirmedMembership(is_quorate=True, member_count=2)
        self.has_address = False
        self.said: list[KeeperEffect] = []
        self.give(ip.NetworkChanged(self.picture()))

    def picture(self) -> ip.NetworkState:
        own = (ip.InterfaceAddress("eth0", VIP, 32, "", 2),) if self.has_address else ()
        return ip.NetworkState((LINK,), (*STATICS, *own), ROUTES)

    def give(self, event: KeeperInput) -> None:
        effects = self.keeper.step(self.now, event)
        self.keeper.check(self.now)
        self.said += effects
        for effect in effects:
            if isinstance(effect, ip.PutAddress | ip.DropAddress):
                self.has_address = isinstance(effect, ip.PutAddress)
                self.give(ip.NetworkChanged(self.picture()))

    def run(self, for_us: int, **changes: bool | int) -> None:
        """Advance time while the engine keeps confirming the membership. The `changes` to the membership persist."""
        fields = {name: getattr(self.membership, name) for name in self.membership.__struct_fields__} | changes
        for _ in range(0, for_us, 350 * MS):
            self.now += 350 * MS
            self.membership = ConfirmedMembership(**{**fields, "until_us": self.now + LEASE_US})
            self.give(self.membership)
            self.give(TimerFired())

    def operate(self, run: int, action: str) -> None:
        self.give(ip.RunIpOperation(run, "vip", action, SEED, 20_000, handover=True, probe=False))


@pytest.fixture
def host() -> Host:
    """Return a host whose keeper holds the address and has a connected manager."""
    made = Host()
    made.run(2 * S)  # Only a node that has been a member for a second accepts a handover.
    made.give(ip.ManagerConnected(is_new=True))
    made.operate(1, "start")
    assert NativeOperationDone(1, 0, "") in made.said
    assert made.has_address
    return made


def test_address_stays_while_the_manager_is_idle_or_disconnected(host: Host) -> None:
    host.run(25 * S)
    host.give(ManagerLost())
    host.run(4 * S)
    assert host.has_address


def test_keeper_paused_past_its_lease_removes_the_address_as_soon_as_it_resumes(host: Host) -> None:
    host.now += 60 * S
    host.give(ManagerLost())
    assert not host.has_address


def test_address_is_removed_and_stays_down_once_the_nodes_manager_is_declared_absent(host: Host) -> None:
    host.run(350 * MS, is_manager_absent=True)
    assert not host.has_address
    host.run(5 * S, is_manager_absent=False)
    assert not host.has_address, "what was given up comes back by a start alone"


def test_node_removes_the_address_at_once_if_its_peers_formed_a_membership_without_it(host: Host) -> None:
    host.give(ConfirmedMembership(is_quorate=True, member_count=2, is_left_behind=True))
    assert not host.has_address


def test_late_lease_renewals_are_counted() -> None:
    host = Host()
    host.run(2 * S)
    host.give(ip.ManagerConnected(is_new=True))
    host.give(ip.RunIpOperation(1, "vip", "start", (*SEED, ("lease", "2")), 20_000, handover=True, probe=False))
    host.run(10 * S)
    assert host.keeper.late_renewals == 0
    for _ in range(3):
        host.now += 700 * MS  # with the 350 ms below, the renewal comes over a second after the last
        host.run(350 * MS)
        host.run(S)
    assert host.has_address
    assert host.keeper.late_renewals == 3


def test_node_whose_manager_is_down_keeps_its_address_only_while_it_is_the_sole_member(host: Host) -> None:
    host.run(60 * S, is_manager_absent=True, member_count=1)
    assert host.has_address
    host.run(350 * MS, member_count=2)
    assert not host.has_address


@pytest.mark.parametrize("goes_on", [False, True])
def test_no_quorum_policy_decides_whether_an_inquorate_node_keeps_its_address(host: Host, *, goes_on: bool) -> None:
    host.give(ip.KeeperClusterSettings(goes_on))
    host.run(3 * S, is_quorate=False)
    assert host.has_address == goes_on


def test_restarted_manager_gets_no_results_of_operations_that_its_predecessor_requested(host: Host) -> None:
    host.operate(2, "stop")
    assert not host.has_address
    host.operate(3, "start")
    host.give(ManagerLost())
    host.said.clear()
    host.give(ip.ManagerConnected(is_new=True))
    host.run(S)
    assert not [effect for effect in host.said if isinstance(effect, NativeOperationDone)]


def test_reconnecting_manager_gets_missed_notifications(host: Host) -> None:
    host.give(ManagerLost())
    host.give(ip.AddressesRevoked("a test"))
    assert not [effect for effect in host.said if isinstance(effect, NativeResourceStateChanged)]
    host.give(ip.ManagerConnected(is_new=False))
    assert [effect.rc for effect in host.said if isinstance(effect, NativeResourceStateChanged)] == [7]


ON_THE_SOCKET = [
    (
        REQUEST_FRAMING,
        2,
        ip.RunIpOperation(4, "vip", "start", (("ip", "10.0.0.9"),), 20_000, handover=True),
        {
            "run": 4,
            "resource": "vip",
            "action": "start",
            "parameters": [["ip", "10.0.0.9"]],
            "timeout_ms": 20_000,
            "handover": True,
            "probe": False,
            "namesakes": [],
            "heir": "",
        },
    ),
    (REQUEST_FRAMING, 3, CancelNativeOperation(4), {"run": 4, "reason": "the start took longer than its timeout"}),
    (ANSWER_FRAMING, 0, NativeOperationDone(4, 1, "in use"), {"run": 4, "rc": 1, "reason": "in use"}),
    (ANSWER_FRAMING, 1, NativeResourceStateChanged("vip", 7, "gone"), {"resource": "vip", "rc": 7, "reason": "gone"}),
]


@pytest.mark.parametrize(("frames", "kind", "message", "fields"), ON_THE_SOCKET)
def test_keeper_messages_are_compatible_with_the_previous_release(
    frames: MessageFrameCodec, kind: int, message: object, fields: dict[str, object]
) -> None:
    """The message kinds and fields are those of commit 982d6828, whose decoder skips unknown fields."""
    assert frames.decode(bytes([kind]) + msgspec.msgpack.encode(fields)) == message
    body = frames.encode(message)[HEADER_BYTES:]
    assert body[0] == kind
    assert fields.items() <= msgspec.msgpack.decode(body[1:]).items()
