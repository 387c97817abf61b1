"""The keeper on a load balancer or a gateway: many addresses, many routes, and a keeper that keeps dying."""

from __future__ import annotations

import re
import signal
import subprocess
import time
from collections.abc import Iterator

import pytest

from standfast.lab.lab_network import CLIENT_IP, VIP, Host, Lab, wait_until
from standfast.lab.outage_measurements import NAMES
from tests.live.addresses.configured_pair import ADDRESS, start, status
from tests.live.rigs.durations import holds_for

pytestmark = [pytest.mark.live, pytest.mark.slow, pytest.mark.thorough]

FURTHER_IPS = [f"{network}{number}" for network in ("10.9.0.", "fd00:9::") for number in range(1, 13)]
GROUP = (
    ADDRESS
    + "".join(
        f"primitive ip{number} IPaddr2 params ip={ip} nic=eth0 cidr_netmask=24 op monitor interval=10s\n"
        for number, ip in enumerate(FURTHER_IPS)
    )
    + f"group addresses vip {' '.join(f'ip{number}' for number in range(len(FURTHER_IPS)))}\n"
)
DROP_HEARTBEATS = "table inet cut { chain i { type filter hook input priority 0; meta l4proto udp drop; }; }"


@pytest.fixture
def lab() -> Iterator[Lab]:
    with Lab(list(NAMES)) as made:
        yield made


def further_ips_on(host: Host) -> set[str]:
    return set(re.findall(r"inet6? (\S+)/", host.run(["ip", "address"]).stdout)).intersection(FURTHER_IPS)


def test_no_address_of_a_group_is_taken_from_a_holder_that_answers_and_all_move_when_it_freezes(lab: Lab) -> None:
    _, holder, standby = start(lab, GROUP)
    wait_until("the holder has all addresses", lambda: further_ips_on(holder) == set(FURTHER_IPS), 30)
    for host in (holder, standby):
        host.run(["nft", DROP_HEARTBEATS])
    wait_until("the standby has given up", lambda: "still answers for it" in status(standby), 30, 0.5)
    assert (further_ips_on(holder), further_ips_on(standby)) == (set(FURTHER_IPS), set())

    holder.signal_all(signal.SIGSTOP)
    wait_until("the standby has all addresses", lambda: further_ips_on(standby) == set(FURTHER_IPS), 30, 0.2)
    assert further_ips_on(holder) == set()


@pytest.mark.parametrize("protocol", ["bird", "static"])
def test_address_stays_when_the_keeper_restarts_on_a_host_with_many_routes(lab: Lab, protocol: str) -> None:
    _, holder, _ = start(lab, ADDRESS)
    watch, since_s = lab.watch(), time.monotonic()
    prefixes = (f"10.{number >> 16}.{number >> 8 & 255}.{number & 255}" for number in range(200_000))
    commands = "".join(f"route add {prefix} via {CLIENT_IP} proto {protocol}\n" for prefix in prefixes)
    subprocess.run(holder.command(["ip", "-batch", "-"]), input=commands, text=True, check=True)
    holder.signal_all(signal.SIGTERM, "sf-keeper")
    # The next monitor runs within this time.
    holds_for("the address stays up", 12, lambda: watch.lost_s(holder.name, since_s) is None)
    assert (watch.holders(), watch.lost_s(holder.name, since_s)) == ([holder.name], None)


def test_node_whose_keeper_keeps_dying_hands_the_address_over(lab: Lab) -> None:
    _, holder, standby = start(lab, ADDRESS)
    watch, since_s = lab.watch(), time.monotonic()

    def has_moved_after_another_kill() -> bool:
        holder.signal_all(signal.SIGKILL, "sf-keeper")
        return standby.name in watch.holders()

    wait_until("the standby has the address", has_moved_after_another_kill, 30)
    wait_until("the status agrees", lambda: f"Started {standby.name}" in status(holder), 10)
    assert (lab.holders(VIP), watch.two_holders_s(since_s)) == ([standby.name], 0)
