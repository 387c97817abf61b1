"""Test the Neutron lock port as a third vote, on a real Neutron: races for the lock, and a partitioned two-node cluster."""

from __future__ import annotations

import contextlib
import os
import queue
import random
import threading
import time
from pathlib import Path

import pytest

from standfast.base.effects import QuorumDeviceAnswer, SetTimer, TimerFired
from standfast.lab import engine_clusters, lab_network
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import wait_until
from standfast.lab.outage_measurements import Rig
from standfast.lab.port_relay import Relay
from standfast.openstack import neutron_api
from standfast.openstack.openstack_effects import CallCloudApi, CloudApiReplied
from standfast.openstack.third_vote_lock import (
    ARBITER_CALL_TAG,
    ArbiterInput,
    LockSettings,
    NeutronLockArbiter,
    PeerIsMember,
    PeerLost,
)
from tests.openstack.cloud_hosts import prepare
from tests.openstack.faulty_api import FaultyApi
from tests.openstack.os_lab import PATIENCE_S, VIP, OpenStackLab, Session, until
from tests.openstack.third_vote_rig import DEVICE, LOCK_IP, drop_locks, locks

pytestmark = [pytest.mark.live, pytest.mark.timeout(900), pytest.mark.filterwarnings("ignore")]
RACES, TAKE_OVERS = 27, 3
HOLD_MS = 15_000
"""The default hold time. A call may take only a fifth of it, and the Neutron that all tests share is slow."""
LEASE_US = 1_500_000
PATIENT_TOTEM = "totem {\n  token: 10000"


class Contender:
    """Runs one node's lock arbiter in its own thread, with its own connection and timer."""

    def __init__(self, name: str, lock: LockSettings) -> None:
        self._arbiter = NeutronLockArbiter(lock, name, "life")
        self._session = Session(lock.cloud)
        self._inbox: queue.Queue[ArbiterInput | threading.Event | None] = queue.Queue()
        self.name = name
        self.created = 0
        self.refused = 0
        self.opinions: list[tuple[int, QuorumDeviceAnswer]] = []
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def say(self, event: ArbiterInput | None) -> None:
        self._inbox.put(event)

    def settle(self) -> None:
        """Wait until all queued events are handled, including a running API call, its reply and the arbiter's reaction."""
        for _ in range(3):
            done = threading.Event()
            self._inbox.put(done)
            assert done.wait(60)

    def wins(self) -> bool:
        return bool(self.opinions) and self.opinions[-1][1].until_us > now_us()

    def loses(self) -> bool:
        return bool(self.opinions) and self.opinions[-1][1].is_lost

    def close(self) -> None:
        self.say(None)
        self._thread.join(10)

    def _run(self) -> None:
        timer_us: int | None = None
        while True:
            wait_s = None if timer_us is None else max(0.0, (timer_us - now_us()) / 1e6)
            try:
                event = self._inbox.get(timeout=wait_s)
            except queue.Empty:
                timer_us, event = None, TimerFired()
            if event is None:
                return
            if isinstance(event, threading.Event):
                event.set()
                continue
            for effect in self._arbiter.step(now_us(), event):
                match effect:
                    case CallCloudApi(owner, number, _, request):
                        (reply,) = self._session.ask((request,))
                        if request.method == "POST" and owner == ARBITER_CALL_TAG:
                            self.created += reply.status == 201
                            self.refused += reply.status == 409
                        self.say(CloudApiReplied(owner, number, reply))
                    case SetTimer(at_us):
                        timer_us = at_us
                    case QuorumDeviceAnswer():
                        self.opinions.append((now_us(), effect))
            self._arbiter.check()


def now_us() -> int:
    return time.monotonic_ns() // 1000


@pytest.fixture
def network(own_network: OpenStackLab) -> str:
    return next(iter(own_network.ports().values())).network


def test_exactly_one_node_wins_each_race_for_the_neutron_lock_port(own_network: OpenStackLab, network: str) -> None:
    cloud = own_network
    drop_locks(cloud, network)
    lock = LockSettings("lab-owner", network, LOCK_IP, HOLD_MS)
    one, two = Contender("one", lock), Contender("two", lock)
    chance, won = random.Random(5), {"one": 0, "two": 0}
    settled: list[float] = []
    try:
        for number in range(RACES + TAKE_OVERS):
            if number >= RACES:  # Leave a lock that belongs to a dead node.
                cloud.owner.call(neutron_api.create_lock_port_request(network, LOCK_IP, f"dead:life:{number}", "third opinion"))
            created = one.created + two.created
            for each in (one, two):
                each.opinions.clear()
            start_s = time.monotonic()
            for each in chance.sample((one, two), 2):
                each.say(PeerLost(now_us() + LEASE_US))
            wait_until(f"race {number} has a winner", lambda: one.wins() or two.wins(), PATIENCE_S)
            winner, loser = (one, two) if one.wins() else (two, one)
            wait_until(f"race {number} has a loser", loser.loses, PATIENCE_S)
            settled.append(time.monotonic() - start_s)
            assert winner.wins(), (number, now_us(), winner.opinions)
            assert one.created + two.created - created == 1, "one 201, all others 409"
            assert [opinion for _, opinion in loser.opinions if opinion.until_us] == [], f"{loser.name} was told both"
            wait_us = winner.opinions[-1][1].from_us - winner.opinions[0][0]
            assert number < RACES or wait_us > HOLD_MS * 900, "after a take-over the dead one's time is waited for"
            won[winner.name] += 1
            for each in (one, two):
                each.say(PeerIsMember())
            for each in (one, two):
                each.settle()  # The loser's last attempt may get the freed lock. It then deletes the lock.
            wait_until("the lock is deleted", lambda: not locks(cloud, network), PATIENCE_S, 0.1)
    finally:
        for each in (one, two):
            each.close()
        drop_locks(cloud, network)
    print(f"\n{won}; 409: {one.refused + two.refused}; settled after {sorted(settled)[RACES // 2]:.2f} s (median)")
    assert one.refused + two.refused > 0


def test_one_of_two_partitioned_nodes_survives_with_neutron_and_neither_without_it(
    own_network: OpenStackLab, network: str, tmp_path: Path
) -> None:
    cloud = own_network
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    drop_locks(cloud, network)
    base = int(os.environ["OPENSTACK_BASE_PORT"])
    with FaultyApi(base + 1) as api:
        relay = Relay(tmp_path, (base, base + 1, base + 2), {base + 1: api.port})
        try:
            with Rig(Standfast) as rig:
                device = DEVICE.format(network=network, address=LOCK_IP)
                before = "quorum {\n  provider: corosync_votequorum\n}\n"
                assert before in engine_clusters.COROSYNC_CONF
                for host, port in zip(rig.lab.hosts.values(), cloud.ports().values(), strict=True):
                    prepare(host, port.mac, relay)
                    host.write(engine_clusters.CONF_PATH, engine_clusters.COROSYNC_CONF.replace(before, device).encode())
                parted(rig, api)
        finally:
            relay.close()
            drop_locks(cloud, network)


def test_one_command_turns_the_vote_on_in_a_running_pair_and_one_turns_it_off(
    own_network: OpenStackLab, network: str, tmp_path: Path
) -> None:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    base = int(os.environ["OPENSTACK_BASE_PORT"])

    def vote_ports() -> list[str]:
        found = neutron_api.parse_ports(own_network.owner.call(neutron_api.list_ports_request("network_id", [network])))
        return sorted(port.name for port in found if port.owner in (neutron_api.LOCK_DEVICE_OWNER, neutron_api.NOTE_DEVICE_OWNER))

    ports = (base, base + 1, base + 2)
    (tmp_path / "two").mkdir()
    with (
        FaultyApi(base + 1) as api,
        contextlib.closing(Relay(tmp_path, ports)) as direct,
        contextlib.closing(Relay(tmp_path / "two", ports, {base + 1: api.port})) as faulty,
        Rig(Standfast) as rig,
    ):
        one, two = rig.lab.hosts.values()
        for host, port, relay in zip((one, two), own_network.ports().values(), (direct, faulty), strict=True):
            prepare(host, port.mac, relay)
            host.write("/etc/default/pacemaker", b"STANDFAST_METADATA_URL=http://127.0.0.1:9\n")
            host.write(engine_clusters.CONF_PATH, engine_clusters.COROSYNC_CONF.replace("totem {", PATIENT_TOTEM).encode())
        rig.stack.boot()
        rig.stack.configure()
        one.type("crm configure property openstack-cloud=lab-owner")
        until("the ports are known", lambda: all(port.has_address_pair_for(VIP) for port in own_network.ports().values()))
        print(one.type("crm openstack third-vote on"), flush=True)
        assert "no-quorum-policy=stop" in two.type("crm configure show")
        assert vote_ports() == ["standfast-note"]
        until("the other host is ready", lambda: "Neutron of the cloud lab-owner: connected" in two.type("crm status"))

        def doctor() -> str:
            return one.type("crm doctor", check=False)

        assert "Neutron" not in doctor()
        api.break_down("401")
        until("doctor names the other host", lambda: f"on {two.name}: Neutron of the cloud lab-owner: connect failed" in doctor())
        api.break_down("")
        until("the other host is ready again", lambda: "connected" in two.type("crm openstack third-vote status", check=False))

        def logs() -> str:
            return "".join(rig.stack.log(host).read_text() for host in (one, two))

        rig.lab.silence(two.name)
        until("a node has the vote", lambda: "Neutron votes for this node" in logs())
        print(*(line for line in logs().splitlines() if "Neutron" in line), sep="\n", flush=True)
        rig.lab.hear(two.name)
        until("both see each other again", rig.stack.is_settled)
        print(two.type("crm openstack third-vote off"), flush=True)
        assert vote_ports() == []
        assert all("2Node" in host.type("corosync-quorumtool -s") for host in (one, two))
        until("one host has the address", lambda: len(rig.watch.holders()) == 1)
        (holder,) = rig.watch.holders()
        rig.stack.kill_all(rig.lab.hosts[holder])
        rig.lab.cut(holder)
        until("the other host serves alone", lambda: set(rig.watch.holders()) - {holder})
        assert vote_ports() == []


def parted(rig: Rig, api: FaultyApi) -> None:
    one, two = rig.lab.hosts.values()
    assert rig.cold() is not None
    one.type("crm configure property no-quorum-policy=stop")
    rig.settle()
    for number in range(2):  # Repeat, because the holder and the winner may vary.
        start_s = time.monotonic()
        rig.lab.silence(two.name)
        time.sleep(3)  # Wait until the lease of the common view has expired.
        survived_s = 3 + wait_until("one survives", rig.watch.holders, PATIENCE_S)
        time.sleep(3)
        assert len(rig.watch.holders()) == 1
        assert rig.watch.two_holders_s(start_s) == 0
        survivor = rig.watch.holders()[0]
        rig.lab.hear(two.name)
        wait_until("both see each other again", rig.stack.is_settled, PATIENCE_S, 0.5)
        time.sleep(3)
        assert len(rig.watch.holders()) == 1
        assert rig.watch.two_holders_s(start_s) == 0
        print(f"\ncut {number + 1}: {survivor} survives (after {survived_s:.1f} s at most), two holders 0 s", flush=True)

    start_s = time.monotonic()
    api.break_down("away")
    time.sleep(3)
    assert len(rig.watch.holders()) == 1, "without Neutron, but with its peer, nothing changes"
    rig.lab.silence(two.name)
    let_go_s = wait_until("both let go", lambda: not rig.watch.holders(), PATIENCE_S)
    print(f"Neutron away and the peer lost: nobody has it after {let_go_s:.1f} s", flush=True)
    api.break_down("")
    back_s = wait_until("Neutron is back: one takes it", rig.watch.holders, PATIENCE_S)
    time.sleep(2)
    assert len(rig.watch.holders()) == 1
    assert rig.watch.two_holders_s(start_s) == 0
    print(f"Neutron is back: one has it after {back_s:.1f} s", flush=True)

    log = rig.stack.log(rig.lab.hosts[rig.watch.holders()[0]])
    api.break_down("away")
    wait_until("the vote lapses after the configured hold", lambda: "the lock for 14 s" in log.read_text(), PATIENCE_S, 0.2)
    wait_until("the survivor lets go", lambda: not rig.watch.holders(), PATIENCE_S)
    api.break_down("")
    wait_until("one takes it again", rig.watch.holders, PATIENCE_S)
    rig.lab.hear(two.name)
    wait_until("both see each other again", rig.stack.is_settled, PATIENCE_S, 0.5)
    time.sleep(2)
    assert len(rig.watch.holders()) == 1
    assert rig.watch.two_holders_s(start_s) == 0
