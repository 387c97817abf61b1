"""Test fencing and takeover on two hosts with stonith-enabled=true and a simulated power switch.

The fence agent runs on the survivor and cannot reach the other host, so it only writes its request to a file. The test then
acts as the switch: it cuts the target's power.
"""

from __future__ import annotations

import signal
import time

import pytest

from standfast.lab.lab_network import wait_until
from standfast.lab.outage_measurements import Rig
from tests.live.rigs.durations import holds_for
from tests.live.rigs.power_switch import Switch, start_with_fencing

pytestmark = pytest.mark.live

NO_TAKEOVER_S = 3
"""How long to check that nothing starts after the fencing has failed."""


@pytest.mark.slow
def test_isolated_ip_holder_is_fenced_and_its_address_is_taken_over(rig: Rig, switch: Switch) -> None:
    holder, other = start_with_fencing(rig, switch)
    assert "switch" in other.type(f"stonith_admin --list {holder.name}")
    start_s = time.monotonic()
    rig.lab.cut_power(holder.name)
    rig.probe.wait_steady(30, not_from=holder.name)
    wait_until("the survivor holds it", other.holds, 30)
    print(f"measured fenced_s: {switch.thrown_s[holder.name] - start_s:.2f} served_s: {time.monotonic() - start_s:.2f}")
    status = other.type("crm_mon -1 -r -m2")
    assert f"OFFLINE: [ {holder.name} ]" in status
    assert "UNCLEAN" not in status
    assert f"reboot of {holder.name} by {other.name} for pacemaker-controld@{other.name} last successful" in status
    assert f"Node {holder.name} last fenced at: " in other.type(f"stonith_admin --last {holder.name}")
    assert 'status="success"' in other.type("crm_mon -1 --output-as=xml")


@pytest.mark.timed
@pytest.mark.thorough
def test_host_that_recovers_from_two_short_freezes_is_not_fenced(rig: Rig, switch: Switch) -> None:
    """The test must resume the host within 3.5 s of its last heartbeat, so it is timed."""
    holder, other = start_with_fencing(rig, switch)
    holder.type("crm corosync set standfast.silence_floor_ms 375")
    for _ in range(2):
        holder.signal_all(signal.SIGSTOP)
        wait_until("it is lost", lambda: f"Node {holder.name}: UNCLEAN" in other.type("crm_mon -1 -r", check=False), 10)
        holder.signal_all(signal.SIGCONT)
        wait_until("both are members", rig.stack.is_settled, 20)
    assert rig.probe.wait_steady(20) == holder.name, "what it ran was never free"
    assert switch.thrown_s == {}


@pytest.mark.long
@pytest.mark.thorough
def test_host_without_carrier_fences_nobody_and_reports_that_it_is_cut_off(rig: Rig, switch: Switch) -> None:
    holder, other = start_with_fencing(rig, switch)
    (switch.folder / "broken").touch()  # Otherwise the healthy host would rightly power off the holder.
    rig.lab.cut(holder.name)
    wait_until("the healthy host fences", lambda: "switch does not answer" in other.type("crm_mon -1 -r", check=False), 30, 0.5)
    wait_until("the other one waits", lambda: "this host is cut off (eth0 has no carrier)" in holder.type("crm status"), 10, 0.5)
    assert "Failed Fencing" not in holder.type("crm_mon -1 -r"), "it has tried nothing"
    rig.lab.heal(holder.name)
    rig.stack.wait_until_ready()
    assert "cut off" not in holder.type("crm status")
    assert switch.thrown_s == {}


@pytest.mark.thorough
def test_failing_fence_device_blocks_the_takeover_and_the_reason_is_shown(rig: Rig, switch: Switch) -> None:
    holder, other = start_with_fencing(rig, switch)
    (switch.folder / "broken").touch()
    rig.lab.cut_power(holder.name)
    failed = "Failed Fencing Actions"
    wait_until("the failure is shown", lambda: failed in other.type("crm_mon -1 -r", check=False), 40, 0.5)
    holds_for("nothing starts before the lost node is fenced", NO_TAKEOVER_S, lambda: not other.holds())
    status = other.type("crm_mon -1 -r")
    assert f"Node {holder.name}: UNCLEAN (offline)" in status
    assert "the switch does not answer" in status
    why = other.type("crm resource why ha-vip", check=False)
    assert f"Nothing that may still run on {holder.name} starts elsewhere before it is fenced." in why
    assert "the switch does not answer" in why
    assert f"crm node clearstate {holder.name}" in why
    other.type(f"crm -F node clearstate {holder.name}")
    wait_until("a person's word is enough", other.holds, 20)
    assert "by a human" in other.type("crm_mon -1 -m2")
