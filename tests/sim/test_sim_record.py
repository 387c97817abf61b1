"""The history reports the outages that a simulated client had, and `crm doctor` names the fault that was injected."""

from __future__ import annotations

import pytest

from standfast.base.ids import US_PER_S
from standfast.history import failover_list
from standfast.history.outage_record import OutageRecord
from tests.checker.configuration import Colocation, Configuration, Role
from tests.checker.facts import Facts
from tests.checker.named_causes import Diagnosis, wrong_cause
from tests.checker.reported_outages import ReportedOutage, disagreements
from tests.checker.trace import Entry, Fault, Seen, Trace
from tests.sim.runs.play_run import ClusterRun
from tests.sim.runs.recorded_day import RecordedDay
from tests.sim.runs.run_plan import read
from tests.sim.world import kept_record

PAIR = "nodes=2 two_node=yes addresses=1 clients=1"
MANAGED_PAIR = f"{PAIR} fencing=yes delay=base boots_alone=yes parts=management-network"
CONTAINERS_ON_RENTED_SERVERS = "nodes=2 witness=yes setup=container addresses=1 clients=0 resources=vip+db parts=routing-provider"
APP_BESIDE_WITNESS = "nodes=2 witness=yes setup=init addresses=1 clients=1 resources=vip+app"
ROUTED_PAIR = "nodes=2 two_node=yes setup=container addresses=1 clients=0 resources=vip+app parts=routing-provider"
ROUTED_DATABASE = "nodes=2 two_node=yes setup=init addresses=1 clients=0 resources=vip+db parts=routing-provider"
ANNOUNCING_PAIR = "nodes=2 witness=yes setup=init addresses=1 clients=0 resources=vip+clone parts=bgp"
SLOW_MOVE = f"{PAIR} resources=vip+app; at 0s slow app start 8000; at 14s standby 2 1 on; safety 26s"
BESIDE_A_STANDBY = "nodes=2 qnetd=yes addresses=1 clients=1 resources=vip+db; at 4s standby 2 2 on"
LAST_ENGINE_HANGS = "at 6s stop 2; at 10s pause 1 engine until 24s resume 1; safety 27s"
MOVE_IN_TRIO = "nodes=3 resources=vip+db clients=1 fencing=yes addresses=2; at 6s move 1 2"
DAYS = {
    "slow start after a move": SLOW_MOVE,
    "lost holder": f"{PAIR} resources=vip+app; at 6s power 1 until 16s start 1; safety 18s",
    "dark link": f"{PAIR} resources=vip parts=direct-cable; at 6s carrier 1 off until 15s carrier 1 on; safety 16s",
    "crash on the last node": f"{PAIR} resources=vip+app; at 5s stop 2; at 9s crash-service 1 app; safety 20s",
    "ridden-out loss of the carrier": f"{PAIR} resources=vip+app; at 6s carrier 1 off until 9s carrier 1 on; safety 11s",
    "pause that ends the lease": f"{PAIR} resources=vip; at 4s stop 2; at 6s freeze 1 until 16s thaw 1; safety 18s",
    "pause for which the peer gives the holder up": f"{BESIDE_A_STANDBY}; at 10s freeze 1 until 15600ms thaw 1; safety 17s",
    "pause that barely ends the lease": f"{BESIDE_A_STANDBY}; at 10s freeze 1 until 16600ms thaw 1; safety 18s",
    "pause that barely ends the lease while a bystander dies": """nodes=3 fencing=yes addresses=1 clients=1 resources=vip+app
        ; at 10s freeze 1 until 16780ms thaw 1; at 13s power 2; safety 20s""",
    "long pause beside a standby": f"{BESIDE_A_STANDBY}; at 10s freeze 1 until 22s thaw 1; safety 24s",
    "unplugged holder": f"{PAIR} resources=vip+app; at 6s carrier 1 off until 16s carrier 1 on; safety 17s",
    "holder whose port blocks after a bounce": f"""{PAIR} resources=vip+app
        ; at 10s cast app; at 10s replug A 15000; safety 28s""",
    "lost result": f"{PAIR} resources=vip+app; at 6s stop 1; at 16s standby 2 2 on until 18s standby 2 2 off; safety 20s",
    "start whose result a merge swallows": """nodes=2 witness=yes setup=init addresses=1 clients=1 resources=vip+clone+check
        ; at 10s cast vip; at 10s restart-engine A 1210; safety 15s""",
    "engine restart before the takeover": f"""{PAIR} fencing=yes delay=base resources=vip
        ; at 6s power 1; at 12500ms restart-engine 2 300; safety 24s""",
    "engine crash just after a loss": """nodes=2 witness=yes setup=init addresses=1 clients=1 resources=vip+app
        ; at 20s power 1; at 25500ms restart-engine 2 2000; safety 36s""",
    "result that a new view delays": "nodes=2 qnetd=yes addresses=1 clients=1 resources=vip+vm; at 6s stop 1; safety 12s",
    "witness that changes sides": """nodes=2 witness=yes setup=container addresses=1 clients=1 resources=vip+db
        ; at 12s power 1 until 16500ms start 1; at 16s cut 2 1; at 16s cut 2 3 until 35200ms mend 2 3
        ; at 35s cut 1 3; at 35s power 3 until 36600ms start 3; safety 44s""",
    "engine down while the holder is lost": f"""{PAIR} resources=vip+app setup=init
        ; at 10s power 1 until 24s start 1; at 14300ms restart-engine 2 3000; safety 28s""",
    "hung manager of the holder": f"{PAIR} resources=vip+app; at 6s pause 1 manager until 16s resume 1; safety 17s",
    "holder that dies after its manager": """nodes=3 fencing=yes watchdog=yes addresses=1 clients=1 resources=vip
        ; at 6s crash-manager 1 30000; safety 24s""",
    "holder that is back before its fencing ends": """nodes=3 fencing=yes watchdog=yes addresses=1 clients=1 resources=vip
        ; at 6s power 1 until 14500ms start 1; safety 24s""",
    "loss beside an old standby": """nodes=3 addresses=1 clients=1 resources=vip
        ; at 3s standby 1 2 on; at 34s power 3 until 43s start 3; safety 43s""",
    "hung engine of a routed holder": """nodes=2 two_node=yes clients=0 parts=routing-provider
        ; at 10s pause 1 engine until 16s resume 1; safety 17s""",
    "engine of a routed holder that resumes before its lease ends": """nodes=2 two_node=yes clients=0 parts=routing-provider
        ; at 10s pause 1 engine until 12400ms resume 1; safety 15s""",
    "hung engine of a holder whose peer's engine resumes later": f"""{PAIR} resources=vip
        ; at 5s pause 2 engine until 18s resume 2; at 10s pause 1 engine; safety 22s""",
    "hung engine of the last node": f"{PAIR} resources=vip+app; {LAST_ENGINE_HANGS}",
    "hung engine of the last routed node": f"{ROUTED_PAIR}; {LAST_ENGINE_HANGS}",
    "routed address that returns as its peer boots": """nodes=2 two_node=yes clients=1 parts=routing-provider
        ; at 6s stop 2 until 14490ms start 2; at 10s pause 1 engine until 14500ms resume 1; safety 22s""",
    "dark link that only the holder's next manager finds": f"""{PAIR} setup=import resources=vip+check+notify+nopreempt
        ; at 10s cast vip; at 10s pause A manager; at 20s replug A 60000; safety 28s""",
    "failure that is forgotten when a fenced peer returns": f"""{PAIR} fencing=yes delay=base resources=vip+app
        ; at 0s slow app stop 8500; at 10s cast vip; at 10s wedge-keeper A until 17900ms resume A; at 16300ms freeze B
        ; safety 34s""",
    "hung engine of a holder whose manager does not return": f"""{PAIR} resources=vip; at 10s cast vip
        ; at 10s pause A engine until 11650ms resume A; at 10500ms restart-manager A 55000; safety 45s""",
    "reboot of a lone holder beside a peer that keeps the address unmanaged": f"""{ROUTED_PAIR.replace("container", "init")}
        ; at 6s port 1 blocks until 22s port 1 forwards; at 17s maintenance 1 n1 true; at 19s stop 1 until 30s start 1
        ; at 26s power 2 until 40s start 2; safety 60s""",
    "order to stop that never arrives": f"""{PAIR} fencing=yes delay=base resources=vip
        ; at 4s move 1 2; at 8s filter 1 2; at 8500ms move 1 1; safety 17s""",
    "holder that is back before the route moves": """nodes=2 two_node=yes clients=0 parts=routing-provider
        ; at 10s power 1 until 16s start 1; at 10200ms provider down until 20s provider works; safety 26s""",
    "lost carrier beside an address on lo": f"""{CONTAINERS_ON_RENTED_SERVERS}
        ; at 10s carrier 1 off until 14600ms carrier 1 on; safety 17s""",
    "unplugged holder of a routed address": f"{ROUTED_PAIR}; at 10s carrier 1 off until 20s carrier 1 on; safety 23s",
    "suspended start after a lone boot": f"""{PAIR} resources=vip+app fencing=yes delay=base setup=init
        ; at 13s port 1 blocks until 29s port 1 forwards; at 26s stop 1 until 45s start 1; at 41s stop 2; safety 70s""",
    "suspended address that returns just after a merge": f"""{MANAGED_PAIR} seed=27191282 resources=vip+db+pair
        ; at 10s carrier 1 off until 15650ms carrier 1 on; safety 20s""",
    "power cut of all hosts long after an upgrade": """nodes=3 resources=vip+db clients=1 addresses=1 setup=init
        ; at 6s upgrade 1; at 70s power 1 until 80s start 1; at 70s power 2 until 80s start 2; at 70s power 3; safety 84s""",
    "lone boot of the standby long after the holder's upgrade": f"""{PAIR} resources=vip+db setup=init
        ; at 6s upgrade 1; at 66s stop 2 until 73s start 2; at 70s power 1; safety 78s""",
    "reboot within the timeout": "nodes=3 resources=vip+db clients=1 addresses=1; at 6s power 1 until 11s start 1; safety 14s",
    "reboot while the peer's engine restarts": f"""{PAIR} resources=vip+db setup=container
        ; at 10s power 1 until 12254ms start 1; at 11322ms restart-engine 2 150; safety 15s""",
    "second loss before the route arrives": f"""{ROUTED_PAIR}; at 9600ms provider down until 27s provider works
        ; at 10s power 1 until 17s start 1; at 20s power 1; safety 33s""",
    "routed start that resumes just before the merge": """nodes=2 two_node=yes clients=0 parts=routing-provider
        ; at 10s carrier 1 off until 18045ms carrier 1 on; at 10s carrier 2 off until 19596ms carrier 2 on
        ; at 25s cut 1 2; safety 30s""",
    "unrouted second holder that stops before the holder dies": f"""{ROUTED_PAIR}
        ; at 8s port 1 blocks until 27s port 1 forwards; at 16s standby 1 1 on until 20s standby 1 1 off
        ; at 24s stop 1 until 36s start 1; at 33s power 2 until 44s start 2; safety 47s""",
    "restart of a manager in a routed split": f"{ROUTED_PAIR}; at 10s cut 1 2; at 14300ms restart-manager 1 1400; safety 20s",
    "address that returns to a node in maintenance": f"""{PAIR} resources=vip setup=init
        ; at 6s isolate 2 until 21480ms rejoin 2; at 16s maintenance 2 n2 true until 31s maintenance 2 n2 false
        ; at 20270ms pause 1 engine until 21690ms resume 1; safety 36s""",
    "stop of an announced address that waits after its holder's reboot": f"""{ANNOUNCING_PAIR}
        ; at 6s standby 2 2 on; at 10s power 1 until 22s start 1; at 20s stop 2; at 24500ms stop 1 until 28s start 1
        ; safety 38s""",
    "stop of one of two holders in a split": f"""{PAIR} resources=vip+clone+check setup=init
        ; at 20s cut 1 2 until 37900ms mend 1 2; at 26300ms standby 2 2 on; safety 40s""",
    "holder that loses the witness beside its successor": """nodes=2 witness=yes setup=init addresses=1 clients=1 resources=vip+db
        ; at 15s power 1 until 19500ms start 1; at 19s cut 1 2; at 19s cut 2 3 until 36568ms mend 2 3
        ; at 36368ms cut 1 3; at 36368ms power 3 until 37533ms start 3; safety 46s""",
    "stale host that boots alone twice": f"""{PAIR} resources=vip+app; at 4s cast app; at 4s stop A until 10s start A
        ; at 7s power B until 30s start B; at 24s power A until 25s start A; safety 33s""",
    "host that boots alone twice behind a split": f"""{ROUTED_PAIR} fencing=yes delay=base
        ; at 8s standby 1 1 on until 10s standby 1 1 off; at 14s port 2 blocks until 35s port 2 forwards
        ; at 32s stop 2 until 43s start 2; at 41s power 1 until 48s start 1; safety 51s""",
    "holder that is lost again after its reboot": """nodes=2 qnetd=yes fencing=yes addresses=1 clients=1 resources=vip+app+db
        ; at 0s slow db monitor 2500; at 12s cast db; at 12s power A until 17587ms start A
        ; at 17794ms power A until 23353ms start A; safety 28s""",
    "holder that goes dark long after its peer was isolated": f"""{PAIR} resources=vip+notify setup=import
        ; at 20s standby 1 1 on until 22s standby 1 1 off; at 25s isolate 1 until 45s rejoin 1
        ; at 39s carrier 2 off; safety 47s""",
    "reboot of a host that waits for newer data": f"""{APP_BESIDE_WITNESS}
        ; at 4s cast app; at 4s stop A until 10s start A; at 7s stop B until 30s start B
        ; at 12s power A until 14s start A; safety 33s""",
    "return of a stale host while the holder's manager is dead": f"""{APP_BESIDE_WITNESS}
        ; at 4s cast app; at 4s isolate B until 16s rejoin B; at 11300ms crash-manager A 20000; safety 34s""",
    "second power cut right after a reboot": """nodes=3 resources=vip+db clients=1 addresses=1
        ; at 6s power 1 until 11250ms start 1; at 11700ms power 1; safety 19s""",
    "holder that is back at the moment of its loss": """nodes=2 qnetd=yes fencing=yes resources=vip+db clients=1 addresses=1
        ; at 12s cast db; at 12s power A until 16980ms start A; at 17670ms power A until 23330ms start A; safety 26s""",
    "holder that is unplugged while its peer's manager is dead": f"""{PAIR} resources=vip+notify setup=import
        ; at 10s cast vip; at 10s crash-manager B 16000; at 15s carrier A off; safety 29s""",
    "holder that returns and knows of no successor": """nodes=2 witness=yes setup=init addresses=1 clients=1 resources=vip+db
        ; at 8s cast db; at 8s stop B until 12500ms start B; at 12s cut A B; at 12s cut A C until 26300ms mend A C
        ; at 26100ms cut B C; at 26100ms power C until 29076ms start C; safety 36s""",
    "route that arrives while the view changes": """nodes=2 qnetd=yes clients=0 parts=routing-provider
        ; at 6s stop 1; safety 10s""",
    "new holder that draws the clients and lacks the data": f"""{APP_BESIDE_WITNESS}
        ; at 6s cast app; at 6s cut A B until 35s mend A B; at 6s cut A C until 20200ms mend A C
        ; at 20s cut B C until 35s mend B C; at 20s power C until 20600ms start C; safety 37s""",
    "second holder that never serves": f"""{APP_BESIDE_WITNESS}
        ; at 6s cast app; at 6s cut A B until 23s mend A B; at 6s cut A C until 20200ms mend A C
        ; at 20s cut B C until 23s mend B C; at 20s power C until 20600ms start C; safety 25s""",
    "failing check of a second holder": f"""{PAIR} resources=vip+clone+check setup=init
        ; at 6s cast vip; at 6s cut A B; at 13s sick B until 19s cure B; safety 23s""",
    "shutdown of a second holder with its group": f"""{PAIR} resources=vip+app
        ; at 6s cast vip; at 6s cut A B until 20s mend A B; at 14s stop B until 21s start B; safety 23s""",
    "lease that ends while the last manager hangs": f"""{PAIR} resources=vip
        ; at 4s stop 2; at 8s pause 1 engine until 16s resume 1; at 9s pause 1 manager; safety 18s""",
    "slow start that outlives its manager": f"{SLOW_MOVE}; at 15s crash-manager 1 800; at 15s crash-manager 2 800",
    "new manager that cannot ask the provider": f"""{ROUTED_PAIR}
        ; at 5s provider down until 27s provider works; at 7s crash-manager 1 700; safety 45s""",
    "blocked port of a standby beside a direct cable": f"""{PAIR} resources=vip parts=direct-cable
        ; at 5s replug 2 60000 until 65s carrier 2 on; safety 65s""",
    "isolation of a holder whose engine hangs": f"""{PAIR} resources=vip+app setup=init
        ; at 6s cast app; at 6s pause A engine until 11740ms resume A; at 9277ms isolate A until 16s rejoin A; safety 18s""",
    "hung keeper of the last node": f"""{PAIR} setup=import; at 4s stop 2
        ; at 10800ms wedge-keeper 1 until 16s resume 1; safety 20s""",
    "failing check after a recovered crash": f"""{PAIR} resources=vip+clone+check setup=init
        ; at 5s cast vip; at 5s crash-service B proxy; at 40s sick A until 60s cure A; safety 60s""",
    "silent member that is not declared down yet": """nodes=3 fencing=yes watchdog=yes addresses=1 clients=1 resources=vip+app
        ; at 10s restart-manager 2 9829 until 19830ms start 2; safety 22s""",
    "carrier that returns just before that of the peer": """nodes=2 two_node=yes clients=0 parts=routing-provider
        ; at 6s carrier 1 off until 14600ms carrier 1 on; at 6s carrier 2 off until 14200ms carrier 2 on; safety 16s""",
    "witness that only the other node has lost": f"{APP_BESIDE_WITNESS}; at 4s cut 1 3 until 16s mend 1 3; safety 17s",
    "unplugged replica": f"""{PAIR} resources=vip+db setup=init
        ; at 6s cast db; at 6s carrier B off until 20s carrier B on; safety 21s""",
    "hung engine of the holder, and then of its successor": """nodes=3 resources=vip+clone clients=1 fencing=yes addresses=1
        ; at 10s cast vip; at 10s pause A engine; at 14782ms pause B engine until 21380ms resume B; safety 32s""",
    "suspended start on a host that died long ago as the holder": f"""{ROUTED_DATABASE}
        ; at 4s cast vip; at 4s stop B until 10s start B; at 8s power A until 20s start A
        ; at 32s carrier A off until 42s carrier A on; safety 44s""",
    "dead holder that is fenced just as it returns": """nodes=2 qnetd=yes fencing=yes addresses=1 clients=1 resources=vip+app+db
        ; at 4s cast db; at 4s stop A until 12s start A; at 10s power B until 32400ms start B; safety 40s""",
    "holder that leaves in maintenance after an upgrade": f"""{PAIR} resources=vip fencing=yes delay=base setup=container
        ; at 4s cast vip; at 4s upgrade A; at 30s maintenance B nA true; at 32s stop A; at 34s power B until 36s start B
        ; safety 62s""",
    "successor that is unplugged before its route arrives": """nodes=2 two_node=yes clients=0 parts=routing-provider
        ; at 6s cast vip; at 6s restart-engine A 2266; at 8150ms carrier B off until 15s carrier B on; safety 17s""",
    "handover whose start waits for the paused old holder": f"{MOVE_IN_TRIO}; at 6035ms freeze 1 until 9s thaw 1; safety 10s",
    "start whose result waits for the paused old holder": f"{MOVE_IN_TRIO}; at 6037ms freeze 1 until 9s thaw 1; safety 10s",
    "dead manager of the holder beside a peer that has just booted": f"""{ANNOUNCING_PAIR}
        ; at 4s cast vip; at 4s power B until 12s start B; at 11900ms crash-manager A 30000; safety 26s""",
    "holder whose manager is replaced as a split ends": f"""{PAIR} resources=vip; at 4s cast vip; at 4s standby B B on
        ; at 5s isolate B until 12s rejoin B; at 10s standby B B off; at 11500ms crash-manager A 2000; safety 18s""",
    "slow stop that a new manager must wait for before it can probe": f"""{PAIR} resources=vip+app
        ; at 5s slow app stop 15000; at 6s standby 2 1 on; at 7s refresh 1; at 8s kill-manager 1; safety 24s""",
    "brief suspension of an address whose service is still starting": f"""{PAIR} resources=vip+app
        ; at 5s slow app start 19000; at 6s stop 2; at 7s crash-service 1 app; at 13s freeze 1 until 21s thaw 1; safety 32s""",
    "pause beyond the timeout that the lease outlasts": f"""{PAIR} resources=vip setup=init fencing=yes delay=base
        ; at 4s stop 2 until 13200ms start 2; at 10s freeze 1 until 15560ms thaw 1; safety 19s""",
    "pause beyond the timeout beside an isolated peer": f"""{APP_BESIDE_WITNESS} fencing=yes
        ; at 6s cast app; at 6s freeze A until 11580ms thaw A; at 9600ms isolate B until 15200ms rejoin B; safety 18s""",
    "pause of a holder in maintenance": f"""{PAIR} resources=vip
        ; at 4s maintenance 1 cluster true; at 6s freeze 1 until 25s thaw 1; safety 28s""",
    "holder that is paused after its engine has hung": f"""{PAIR} resources=vip+db setup=init
        ; at 6s cast vip; at 6s pause A engine; at 8800ms freeze A; safety 16s""",
    "hung engine of the holder that has the clients in a split": f"""{PAIR} setup=import
        ; at 5s cast vip; at 5s isolate B until 25s rejoin B; at 21s pause A engine until 40s resume A; safety 42s""",
    "lost carrier of the holder that has the clients in a split": f"""{PAIR} setup=import
        ; at 5s cast vip; at 5s cut A B until 40s mend A B; at 23s carrier B off until 40s carrier B on; safety 43s""",
    "address that returns while its provider is out of reach": """nodes=2 two_node=yes clients=0 parts=routing-provider
        ; at 4s stop 2; at 6s port 1 blocks until 20s port 1 forwards; at 7s standby 1 1 on until 10s standby 1 1 off
        ; safety 28s""",
    "stop of a returned address before its route is confirmed": """nodes=2 two_node=yes clients=0 parts=routing-provider
        ; at 5s cast vip; at 5s port A blocks until 18600ms port A forwards; at 5s port B blocks until 19500ms port B forwards
        ; at 7s standby A A on until 16s standby A A off; safety 24s""",
    "service that crashes again before its check passes": f"""{PAIR} resources=vip+app+check setup=container
        ; at 4s cast vip; at 4s maintenance B cluster true until 5s maintenance B cluster false
        ; at 8500ms crash-service A app; at 11s crash-service A app; at 13500ms crash-service A app; safety 20s""",
    "holder that dies while its peer is unplugged": f"""{APP_BESIDE_WITNESS}
        ; at 6s cast app; at 6s carrier B off until 11680ms carrier B on; at 10680ms power A until 16400ms start A; safety 19s""",
    "holder that dies while its peer's port blocks": f"""{APP_BESIDE_WITNESS}
        ; at 6s cast app; at 6s port B blocks until 12s port B forwards; at 10680ms power A; safety 19s""",
    "holder of a plain pair that dies while its peer is unplugged": f"""{PAIR} resources=vip+app setup=init
        ; at 6s cast app; at 6s carrier B off until 13s carrier B on; at 10680ms power A; safety 19s""",
    "holder whose manager dies while that of its peer hangs": f"""{PAIR} resources=vip+clone setup=init
        ; at 4s cast vip; at 4s pause B manager until 50s resume B; at 37s crash-manager A 30000; safety 53s""",
    "power cut of both": f"{PAIR} resources=vip; at 6s power 1 until 8s start 1; at 6s power 2 until 18s start 2; safety 22s",
}


def run_of(day: str) -> ClusterRun:
    run = ClusterRun(read("\n".join(f"> {line.strip()}" for line in f"cluster {day}".split(";"))))
    run.world.is_judged_at_end = True
    return run


def faults_of(day: str) -> list[str]:
    run = run_of(day)
    record = RecordedDay(run.world, run.plan)
    run.safety()
    return record.untruths()


@pytest.mark.slow
@pytest.mark.parametrize("name", DAYS)
def test_history_and_doctor_agree_with_the_trace(name: str) -> None:
    assert faults_of(DAYS[name]) == []


@pytest.mark.slow
@pytest.mark.parametrize("resources", ["vip", "vip+app"])
def test_outage_after_a_loss_of_quorum_is_not_called_planned(resources: str) -> None:
    cluster = f"nodes=3 addresses=1 clients=1 resources={resources}"
    run = run_of(f"{cluster}; at 6s power 2 until 20s start 2; at 6s power 3; safety 24s")
    record = RecordedDay(run.world, run.plan)
    run.safety()
    assert record.untruths() == []
    assert [each.cause for each in failover_list.failovers(record.entries) if each.resource == "vip"] == ["no-quorum"]
    meanwhile = [entry for entry in record.entries if entry.at_us < run.world.wall_us + 19 * US_PER_S]
    assert OutageRecord(meanwhile).current_outage("vip")[1] == "no-quorum"


@pytest.mark.slow
def test_node_that_waits_for_the_manager_of_a_peer_names_only_that_peer() -> None:
    run = run_of(f"{ANNOUNCING_PAIR}; at 3s power 2 until 6s start 2; at 5900ms crash-manager 1 30000; safety 12s")
    record = RecordedDay(run.world, run.plan)
    run.safety()
    assert {entry.names("without_manager") for entry in record.entries} == {(), ("n1",)}


@pytest.mark.slow
def test_history_that_counts_only_the_address_is_caught(monkeypatch: pytest.MonkeyPatch) -> None:
    def without_lapses(entries):
        return OutageRecord([entry for entry in entries if entry.kind not in ("unserved", "served")])

    monkeypatch.setattr(kept_record, "OutageRecord", without_lapses)
    failure = run_of(f"{SLOW_MOVE}; core 1 2").play().failure
    assert failure.startswith("R8: the outage of vip")
    assert failure.endswith("too short")


def facts_with(*entries: Entry) -> Facts:
    reached = [Entry(Seen.REACHED, 1, 20, "n1", "vip"), Entry(Seen.REACHED, 40, 90, "n2", "vip")]
    return Facts(Trace(Configuration(("n1", "n2"), 0, 1.5, addresses={"vip": "192.0.2.100"}), [*reached, *entries]))


@pytest.mark.parametrize(
    ("reported", "fault"),
    [
        ([(15, 40, 5)], ""),
        ([], "is not reported"),
        ([(30, 40)], "10.0 s too short"),
        ([(10, 40)], "10.0 s too long"),
        ([(21.5, 40)], "1.5 s too short"),
        ([(20, 30), (20, 40)], "two outages of vip"),
        ([(20, 40), (60, 62)], "did not happen"),
    ],
)
def test_missing_invented_and_mistimed_outages_are_found(reported: list[tuple], fault: str) -> None:
    found = list(disagreements(facts_with(), "vip", [ReportedOutage(*each) for each in reported], 90))
    assert [each.endswith(fault) for each in found] == [True] * bool(fault)


@pytest.mark.parametrize(
    ("problems", "fault"),
    [
        ((("node.offline", "node n1 is offline"),), ""),
        ((), "finds nothing"),
        ((("node.clock", "the clock of n1 is wrong"),), "begins with node.clock"),
        ((("node.offline", "node n1 is offline"), ("links.cut-off", "this host is cut off")), "its own cable"),
        ((("node.offline", "the cluster was stopped on n1"),), "invents a cause"),
    ],
)
def test_wrong_first_cause_is_found(problems: tuple, fault: str) -> None:
    found = wrong_cause(facts_with(Entry(Fault.POWER_OFF, 20, 50, "n1")), Diagnosis(30, "n2", problems))
    assert fault in found
    assert bool(found) == bool(fault)


@pytest.mark.parametrize(("maintained", "is_true"), [("n1", True), ("cluster", True), ("n2", False)])
def test_doctor_may_blame_the_maintenance_of_a_lost_node_only_if_there_is_one(maintained: str, *, is_true: bool) -> None:
    """From seed 31200180."""
    facts = facts_with(
        Entry(Seen.COMMAND, 5, 5, "n1", f"maintenance {maintained}", "on", 0), Entry(Fault.POWER_OFF, 60, 90, "n1")
    )
    problem = "service.unknown", "n1 is offline, and nothing fails over during maintenance, so vip may be down"
    assert (wrong_cause(facts, Diagnosis(70, "n2", (problem,))) == "") == is_true


def test_shutdown_of_another_node_is_a_second_incident() -> None:
    diagnosis = Diagnosis(30, "n2", (("service.unserved", "app is not running on n2"),))
    lost = Entry(Fault.POWER_OFF, 20, 50, "n1")
    assert wrong_cause(facts_with(lost, Entry(Fault.SHUTDOWN, 15, 20, "n1")), diagnosis)
    assert not wrong_cause(facts_with(lost, Entry(Fault.SHUTDOWN, 28, 35, "n2")), diagnosis)


@pytest.mark.parametrize(("fault", "is_judged"), [(Fault.POWER_OFF, True), (Fault.DEAD, False)])
def test_only_the_loss_of_power_can_be_a_consequence_of_fencing(fault: Fault, *, is_judged: bool) -> None:
    """From seed 29600212. The crash of another node's engine is a second incident, which doctor may name first."""
    faults = [Entry(Fault.POWER_OFF, 20, 50, "n1"), Entry(fault, 28, 35, "n2", "engine" if fault is Fault.DEAD else "")]
    facts = Facts(Trace(Configuration(("n1", "n2", "n3"), 5, 5.5, has_fencing=True), faults))
    assert bool(wrong_cause(facts, Diagnosis(30, "n3", (("node.clock", "the clock of n2 is wrong"),)))) == is_judged


def test_second_daemon_that_dies_on_a_node_before_its_fencing_is_no_second_incident() -> None:
    faults = [Entry(Fault.DEAD, 20, 50, "n1", "manager"), Entry(Fault.DEAD, 22, 50, "n1", "engine")]
    facts = Facts(
        Trace(Configuration(("n1", "n2", "n3"), 5, 5.5, has_fencing=True), [*faults, Entry(Fault.POWER_OFF, 26, 50, "n1")])
    )
    assert "finds nothing" in wrong_cause(facts, Diagnosis(40, "n3", ()))


@pytest.mark.parametrize(
    ("sick", "has_elsewhere", "must_notice"), [("n1", False, True), ("n2", False, False), ("n2", True, True)]
)
def test_check_of_a_service_that_runs_once_is_asked_only_beside_it(sick: str, has_elsewhere: bool, must_notice: bool) -> None:
    configuration = Configuration(("n1", "n2"), 0, 1.5, addresses={"vip": "192.0.2.100"}, checked_addresses={"vip": False})
    configuration.roles |= {Role("vip"): True, Role("app"): True}
    configuration.colocations |= {Colocation(Role("app"), Role("vip"))}
    configuration.has_check_for_standbys = has_elsewhere
    facts = Facts(Trace(configuration, [Entry(Seen.CALL, 1, 2, "n1", "app", "start", 0), Entry(Fault.SICK, 50, 90, sick)]))
    assert bool(wrong_cause(facts, Diagnosis(70, "n1", ()))) == must_notice


@pytest.mark.parametrize(("maintained_until_s", "is_knowable"), [(60, False), (15, True)])
def test_failing_check_is_unknown_only_during_maintenance(maintained_until_s: float, is_knowable: bool) -> None:
    changes = ((10, "on"), (maintained_until_s, "off"))
    commands = [Entry(Seen.COMMAND, at_s, at_s, "n1", "maintenance cluster", action, 0) for at_s, action in changes]
    held = [Entry(kind, 1, 90, "n1", "vip") for kind in (Seen.ADDRESS, Seen.REACHED)]
    configuration = Configuration(("n1",), 0, 1.5, addresses={"vip": "192.0.2.100"}, checked_addresses={"vip": False})
    facts = Facts(Trace(configuration, [*commands, *held, Entry(Fault.SICK, 30, 50, "n1")]))
    assert bool(list(disagreements(facts, "vip", [], 90))) == is_knowable


@pytest.mark.parametrize(("maintained_until_s", "is_knowable"), [(90, False), (15, True), (80, True)])
def test_crashed_service_is_unknown_only_during_maintenance(maintained_until_s: float, is_knowable: bool) -> None:
    changes = ((10, "on"), (maintained_until_s, "off"))
    commands = [Entry(Seen.COMMAND, at_s, at_s, "n1", "maintenance cluster", action, 0) for at_s, action in changes]
    held = [Entry(kind, 1, 90, "n1", "vip") for kind in (Seen.ADDRESS, Seen.REACHED)]
    app = [Entry(Seen.CALL, 1, 2, "n1", "app", "start", 0), Entry(Fault.CRASH, 30, 30, "n1", "app")]
    configuration = Configuration(("n1",), 0, 1.5, addresses={"vip": "192.0.2.100"}, followed={"vip": Role("app")})
    assert bool(list(disagreements(Facts(Trace(configuration, [*commands, *held, *app])), "vip", [], 90))) == is_knowable


@pytest.mark.parametrize(("manager_hangs", "is_knowable"), [((19, 50), False), ((16, 17), True), ((21, 50), True)])
def test_service_beside_a_hung_engine_is_unknown_only_if_no_manager_sees_its_end(manager_hangs: tuple, is_knowable: bool) -> None:
    hangs = Entry(Fault.HUNG, 15, 50, "n1", "engine"), Entry(Fault.HUNG, *manager_hangs, "n1", "manager")
    facts = facts_with(Entry(Seen.ADDRESS, 1, 20, "n1", "vip"), *hangs)
    assert bool(list(disagreements(facts, "vip", [ReportedOutage(15, 40)], 90))) == is_knowable


@pytest.mark.parametrize(("at_s", "is_wrong"), [(69, False), (71, True)])
def test_doctor_may_name_a_cured_check_only_until_it_runs_again(at_s: float, is_wrong: bool) -> None:
    """From seed 27080446. Both hosts fall sick at 50 s, and n2 is cured at 60 s."""
    configuration = Configuration(("n1", "n2"), 0, 1.5, checks={"check"}, monitor_intervals_s={"check": 10})
    facts = Facts(Trace(configuration, [Entry(Fault.SICK, 50, 90, "n1"), Entry(Fault.SICK, 50, 60, "n2")]))
    diagnosis = Diagnosis(at_s, "n1", (("service.unserved", "the check fails on n2"),))
    assert bool(wrong_cause(facts, diagnosis)) == is_wrong
