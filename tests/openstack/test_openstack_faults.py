"""While the API misbehaves, the address stays up and retries are limited. The ports are repaired once the API recovers."""

from __future__ import annotations

import os
import time
from pathlib import Path
from typing import Any

import pytest

from standfast.lab import lab_network
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.outage_measurements import Rig
from standfast.lab.port_relay import Relay
from standfast.openstack import neutron_api
from tests.openstack.cloud_hosts import prepare
from tests.openstack.faulty_api import FaultyApi
from tests.openstack.os_lab import VIP, OpenStackLab, until
from tests.openstack.os_tls import certificates

pytestmark = [pytest.mark.live, pytest.mark.timeout(900), pytest.mark.filterwarnings("ignore")]
LASTS_S = {
    "away": 3.0,
    "slow": 35.0,
    "reset": 3.0,
    "401": 3.0,
    "403": 3.0,
    "404": 3.0,
    "409": 3.0,
    "412": 3.0,
    "429": 3.0,
    "503": 3.0,
    "html": 3.0,
    "stale": 20.0,
    "certificate": 3.0,
}
"""How long each API fault lasts after the first request has hit it."""
TOGETHER = (("away", "slow", "429"), ("reset", "401", "403"), ("404", "409", "412"), ("503", "html", "stale", "certificate"))
"""Groups of faults that run in parallel, on one cluster each. The groups take about equally long, as retries follow timers."""
CALLS_A_SECOND = 3
"""The highest request rate allowed: one call a second from each of the two nodes, and one from the coordinator."""
FOREIGN = "10.9.0.0/16"
GAP_S = 0.5


@pytest.mark.parametrize("faults", TOGETHER, ids="-".join)
def test_address_stays_up_and_ports_are_repaired_after_each_api_fault(
    own_network: OpenStackLab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, faults: tuple[str, ...]
) -> None:
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    base = int(os.environ["OPENSTACK_BASE_PORT"])
    trusted, shown = certificates(tmp_path)
    clouds = Path(os.environ["OS_CLIENT_CONFIG_FILE"]).read_text()
    secured = f"network_endpoint_override: https://127.0.0.1:{base + 1}\n    cacert: {trusted}"
    ours = clouds.replace("  lab-owner:\n", f"  lab-owner:\n    {secured}\n")
    monkeypatch.setenv("OS_CLIENT_CONFIG_FILE", "/etc/openstack/clouds.yaml")  # This is for the hosts, not this process.
    with FaultyApi(base + 1, shown) as api:
        relay = Relay(tmp_path, (base, base + 1, base + 2), {base + 1: api.port})
        try:
            with Rig(Standfast) as rig:
                for host, port in zip(rig.lab.hosts.values(), own_network.ports().values(), strict=True):
                    prepare(host, port.mac, relay, ours)
                    own_network.set_pairs(port, FOREIGN)
                story(own_network, rig, api, faults)
        finally:
            relay.close()


def story(cloud: OpenStackLab, rig: Rig, api: FaultyApi, faults: tuple[str, ...]) -> None:
    one = next(iter(rig.lab.hosts.values()))
    assert rig.cold() is not None
    one.type("crm configure property openstack-cloud=lab-owner")
    until("both ports allow the address", lambda: is_right(cloud, VIP, FOREIGN))
    holders = rig.watch.holders()
    time.sleep(2)
    print("\nfault        calls  calls/s  longest gap  right after", flush=True)
    old: list[Any] = []
    for number, fault in enumerate(faults, 1):
        extra = f"172.16.0.{150 + number}"  # An address in the subnet gets its own port, which marks its pair as ours to remove.
        start_s, before = time.monotonic(), len(api.requests)
        api.break_down(fault, old)
        old = cloud.owner.call(neutron_api.list_neutron_collection_request("ports"))[
            "ports"
        ]  # Stale reads lag by one whole address change.
        one.type(f"crm configure property openstack-allow={extra}")  # Force a write during the fault.
        until(f"{fault}: the API is asked", lambda: api.hits > 0)
        time.sleep(LASTS_S[fault])
        lasted_s, calls = time.monotonic() - start_s, len(api.requests) - before
        api.break_down("")
        back_s = time.monotonic()
        until(f"{fault}: the ports are right", lambda ip=extra: is_right(cloud, VIP, FOREIGN, ip))
        gap_s = rig.probe.outage_s(start_s)
        right_s = time.monotonic() - back_s
        print(f"{fault:11} {calls:6} {calls / lasted_s:8.1f} {gap_s or 9:9.3f} s {right_s:10.1f} s", flush=True)
        assert calls <= CALLS_A_SECOND * (lasted_s + 2), f"{fault}: {calls} calls in {lasted_s:.0f} s"
        assert gap_s is not None
        assert gap_s < GAP_S, f"{fault}: nobody answered for {gap_s} s"
        assert rig.watch.holders() == holders, fault


def is_right(cloud: OpenStackLab, *ips: str) -> bool:
    """Return True if both ports allow exactly `ips`, so that no foreign pair is lost and none of ours is left over."""
    return all(sorted(pair.ip for pair in port.pairs) == sorted(ips) for port in cloud.ports().values())
