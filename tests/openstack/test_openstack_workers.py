"""Races between two API workers of a real Neutron: for a port's address pairs, and for the third vote's ports."""

from __future__ import annotations

import random
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace

import pytest

from standfast.openstack import neutron_api
from standfast.openstack.openstack_effects import HttpReply, HttpRequest, Nic
from standfast.openstack.wanted_addresses import DesiredAddress, DesiredNode, DesiredState
from tests.openstack.os_lab import VIP, OpenStackLab, Session, go
from tests.openstack.second_worker import second_worker

pytestmark = [pytest.mark.live, pytest.mark.timeout(900), pytest.mark.filterwarnings("ignore")]
CROSSINGS, RACES = 20, 5


@pytest.fixture(scope="module")
def second() -> Iterator[int]:
    with second_worker() as port:
        yield port


class Crossing(Session):
    """Starts the timer `theirs` with this session's next update."""

    theirs: threading.Timer | None = None

    def ask(self, batch: tuple[HttpRequest, ...]) -> tuple[HttpReply, ...]:
        if self.theirs is None or batch[0].method != "PUT":
            return super().ask(batch)
        writer, self.theirs = self.theirs, None
        writer.start()
        replies = super().ask(batch)
        writer.join()
        return replies


def test_change_of_another_client_during_our_write_is_put_back_or_reported(own_network: OpenStackLab, second: int) -> None:
    name, port = next(iter(own_network.ports().items()))
    node = DesiredNode(name, "", (Nic("eth0", port.mac, port.id),))
    desired = DesiredState("lab-owner", "one", (node,), (DesiredAddress(VIP),))
    ours, chance, outcomes = Crossing("lab-owner", second), random.Random(1), Counter[str]()
    go(ours, desired)
    for _ in range(CROSSINGS):
        begun_s = time.monotonic()
        ours.call(whole_list(port, "10.9.0.0/16", "10.8.0.1"))
        delay_s = chance.uniform(0, 0.5) * (time.monotonic() - begun_s)
        ours.theirs = threading.Timer(delay_s, own_network.owner.call, (whole_list(port, "10.9.0.0/16", "10.8.0.2"),))
        told = " ".join(report.why for report in go(ours, desired, is_thorough=False).done if report.code == "openstack.crossed")
        pairs = {pair.ip for pair in own_network.ports()[name].pairs} - {VIP}
        assert pairs - {"10.8.0.1"} == {"10.9.0.0/16", "10.8.0.2"}, told
        assert ("10.8.0.1" in pairs) == ("may be back" in told), told
        outcomes["restored" if "restored" in told else "reported" if told else "not crossed"] += 1
    print(f"\n{dict(outcomes)}")
    assert outcomes["restored"]


def whole_list(port: neutron_api.Port, *ips: str) -> HttpRequest:
    pairs = tuple(map(neutron_api.AllowedAddressPair, ips))
    return neutron_api.set_port_addresses_request(replace(port, revision=None), "", pairs)


def test_two_workers_create_only_one_port_with_a_mac(own_network: OpenStackLab, second: int) -> None:
    network = next(iter(own_network.ports().values())).network
    sessions, deletions = (own_network.owner, Session("lab-owner", second)), Counter[int]()

    def race(request: HttpRequest) -> list[HttpReply]:
        with ThreadPoolExecutor() as pool:
            return sorted(pool.map(lambda session: session.ask((request,))[0], sessions), key=lambda reply: reply.status)

    for _ in range(RACES):
        request = neutron_api.create_lock_port_request(network, "02:00:00:00:00:09", "race", "")
        won, lost = race(request)
        assert won.status == 201
        assert neutron_api.classify_response(request, lost) is neutron_api.ResponseVerdict.TAKEN, lost
        deletion = neutron_api.delete_port_request(neutron_api.parse_port_from_write_response(won.body))
        deletions[sum(reply.status == 204 for reply in race(deletion))] += 1
        assert [session.ask((deletion,))[0].status for session in sessions] == [404, 404]
    print(f"\nboth of two simultaneous deletions got 204 in {deletions[2]} of {RACES} races")
