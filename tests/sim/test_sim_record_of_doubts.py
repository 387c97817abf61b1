"""The history counts the time in which no node can prove service as a possible outage, and doctor names a move's cause first."""

from __future__ import annotations

import pytest

from tests.sim.runs.recorded_day import RecordedDay
from tests.sim.test_sim_record import PAIR, faults_of, run_of

pytestmark = pytest.mark.slow
ROUTED = "nodes=2 two_node=yes clients=0 parts=routing-provider"
TWO_LINKS = f"{PAIR} resources=vip parts=direct-cable"
LONG_BLOCK = "at 8s replug 1 55000 until 63s carrier 1 on; safety 68s"
HANG = "at 5s pause 1 manager until 25s resume 1; safety 35s"
DAYS = {
    "port that blocks beyond the keeper's wait while the peer boots": f"{ROUTED}; at 4s stop 2 until 20s start 2; {LONG_BLOCK}",
    "port that blocks beyond the keeper's wait on a lone node": f"{ROUTED}; at 4s stop 2; {LONG_BLOCK}",
    "port that blocks beyond the keeper's wait beside a standby": f"{TWO_LINKS}; at 4s standby 2 2 on; {LONG_BLOCK}",
    "move to a node whose port blocks beyond the keeper's wait": f"{TWO_LINKS}; at 46s standby 2 2 on; {LONG_BLOCK}",
    "takeover by a node whose port blocks beyond the keeper's wait": f"""{TWO_LINKS}
        ; at 20s power 2 until 64s start 2; {LONG_BLOCK.replace("68s", "75s")}""",
    "takeover behind a blocked port that has also split the pair": f"""{PAIR} resources=vip setup=init
        ; at 8s replug 2 55000 until 63s carrier 2 on; at 20s power 1 until 66s start 1; safety 70s""",
    "new manager that cannot ask for the route behind a blocked port": f"""{ROUTED}
        ; at 4s stop 2; at 20s crash-manager 1 1000; {LONG_BLOCK.replace("68s", "76s")}""",
    "port that blocks without a manager, and after the reboot": """nodes=3 resources=vip clients=1 fencing=yes addresses=1 \
        parts=second-switch; at 5s restart-manager 1 59000; at 22s replug 1 35000 until 57s carrier 1 on; safety 62s""",
    "dark link that the next manager finds": f"""{TWO_LINKS}
        ; at 5s restart-manager 1 20000; at 8s carrier 1 off until 30s carrier 1 on; safety 32s""",
    "crash during a hang of the manager": f"{PAIR} resources=vip+app; {HANG}; at 8s crash-service 1 app",
    "dark link during a hang of the manager": f"{TWO_LINKS}; {HANG}; at 8s carrier 1 off until 30s carrier 1 on",
    "brief dark link during a hang of the manager": f"{TWO_LINKS}; {HANG}; at 8s carrier 1 off until 18s carrier 1 on",
    "lease that ends during a hang of the manager": f"{TWO_LINKS}; {HANG}; at 8s wedge-keeper 1 until 20s resume 1",
    "crash that the next manager finds": f"""{PAIR} resources=vip+app
        ; at 5s pause 1 manager until 50s resume 1; at 12s crash-service 1 app; safety 42s""",
    "crash before the peers give the manager up": f"""{PAIR} resources=vip+app
        ; at 5s restart-manager 1 59000; at 12s crash-service 1 app; safety 45s""",
    "routed address that is back before the cluster has heard of its suspension": f"""{ROUTED} resources=vip+svc
        ; at 4s standby 1 1 on; at 8s freeze 2 until 25s thaw 2; at 8s freeze 1 until 26300ms thaw 1; safety 60s""",
    "holder that outlasts a split, and much later reboots behind a blocked port": f"""{PAIR} setup=init
        ; at 4s stop 2 until 7s start 2; at 6s cut 1 2 until 15s mend 1 2
        ; at 40s power 1 until 40350ms start 1; at 40400ms replug 1 9000; safety 55s""",
    "move to a node that is paused": f"""{ROUTED} resources=vip+check fencing=yes delay=base setup=container
        ; at 10s freeze 2 until 15100ms thaw 2; at 10850ms standby 1 1 on; safety 20s""",
    "move to a node whose manager hangs": f"""{PAIR} resources=vip
        ; at 10s pause 2 manager until 25s resume 2; at 10850ms standby 1 1 on; safety 28s""",
    "holder that dies unseen and is fenced after its return": """nodes=2 resources=vip clients=1 fencing=yes addresses=1 \
        setup=init witness=yes; at 4s stop 2 until 10s start 2; at 8s power 1 until 35300ms start 1
        ; at 14s power 2 until 15s start 2; safety 42s""",
}


@pytest.mark.parametrize("name", DAYS)
def test_history_covers_the_whole_outage(name: str) -> None:
    assert faults_of(DAYS[name]) == []


@pytest.mark.parametrize(
    "day",
    [
        f"{PAIR} resources=vip+app; at 5s restart-manager 1 20000; safety 30s",
        f"{TWO_LINKS}; at 5s second-cable 1 off until 15s second-cable 1 on; safety 20s",
    ],
)
def test_fault_that_leaves_the_service_alone_is_no_possible_outage(day: str) -> None:
    run = run_of(day)
    record = RecordedDay(run.world, run.plan)
    run.safety()
    assert [each for each in record.outages_of("vip") if each.end_s > 5] == []


def test_doctor_names_the_failed_check_while_the_route_follows_the_address() -> None:
    run = run_of(f"{ROUTED} addresses=1 resources=vip+clone+check setup=container; at 16s sick 1; safety 24s")
    record = RecordedDay(run.world, run.plan)
    for at_ms in range(16_000, 24_000, 200):
        run.world.at(at_ms * 1000, record.run_doctor)
    run.safety()
    codes = [[code for code, _ in each.problems] for each in record.diagnoses]
    assert {each[0] for each in codes if "route.elsewhere" in each} == {"check.failed"}
