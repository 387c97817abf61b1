"""Tests on a running cluster that each option of docs/reference.md has the effect that "Pacemaker Explained" describes.

Each scenario is played twice: with the option's default, and with the value under test. A renamed property is also played
under its new name.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from pathlib import Path

import pytest

from standfast.base.ids import NodeId
from standfast.base.option_table import OPERATION_ATTRIBUTES, PROPERTIES, RESOURCE_META
from standfast.base.renamed_options import NEW_OPTION_NAME_BY_OLD
from standfast.controller.node_effects import WatchdogStatus
from standfast.remote.remote_effects import OpenConnection, WriteToConnection
from tests.support.cluster import SECOND, SimulatedCluster
from tests.support.fencing import Fencing
from tests.support.hosts import Host
from tests.support.part import Part, Proceed
from tests.support.remote_host import RemoteHost
from tests.support.services import FENCING, PROMOTED, RUNNING, STOPPED, Services, crm_cluster, service
from tests.unit.own_settings import own_settings

Scenario = Callable[[str], object]
"""Takes "NAME=VALUE", or "" for the default, and returns what a user would see."""
CASES: dict[str, tuple[Scenario, object, object]] = {}
DB = service("db", on="n1")
DEVICE = FENCING.splitlines()[0]


def effect(setting: str, *, usual: object, then: object) -> Callable[[Scenario], Scenario]:
    def register(scenario: Scenario) -> Scenario:
        name, _, value = setting.partition("=")
        for each in (name, NEW_OPTION_NAME_BY_OLD.get(name, name)):
            CASES[f"{each}={value}"] = (scenario, usual, then)
        return scenario

    return register


def prop(setting: str) -> str:
    return f"property {setting}" if setting else ""


def meta(setting: str) -> str:
    return f"meta {setting}" if setting else ""


def configured(setting: str, *more: str) -> SimulatedCluster:
    """Return a cluster whose service db prefers n1. `setting` is a property, or belongs to db or to its monitor."""
    name = setting.partition("=")[0]
    if name in PROPERTIES:
        return crm_cluster(DB, *more, prop(setting))
    return crm_cluster(service("db", setting if name in OPERATION_ATTRIBUTES else meta(setting), on="n1"), *more)


def crash(cluster: SimulatedCluster, resource: str = "db", node: str = "n1") -> None:
    cluster.part(Services).states[node, resource] = STOPPED
    cluster.run(11)


def spread_s(cluster: SimulatedCluster, action: str) -> int:
    """Return the time from the first call of `action` to the last."""
    calls = cluster.part(Services).calls(action)
    return round(calls[-1].at_s - calls[0].at_s)


def shots(cluster: SimulatedCluster) -> list[str]:
    return sorted(line.partition(" ")[2] for line in cluster.part(Fencing).asked if line.split()[1] in ("reboot", "off", "on"))


# ---- placement ----


@effect("stop-all-resources=true", usual="n1", then="")
@effect("target-role=Stopped", usual="n1", then="")
@effect("is-managed=false", usual="n1", then="")
def place(setting: str) -> object:
    return configured(setting).part(Services).nodes_of("db")


@effect("symmetric-cluster=false", usual="n2", then="")
@effect("shutdown-lock=true", usual="n2", then="")
def place_after_shutdown(setting: str) -> object:
    cluster = configured(setting)
    cluster.shut_down("n1")
    return cluster.part(Services).nodes_of("db")


@effect("shutdown-lock-limit=5s", usual="", then="n2")
def place_after_locking_shutdown(setting: str) -> object:
    return place_after_shutdown(f"shutdown-lock=true {setting}")


@effect("resource-stickiness=500", usual="n2", then="n1")
def place_after_a_new_preference(setting: str) -> object:
    cluster = configured(setting)
    cluster.shell.define("location better db 200: n2")
    return cluster.part(Services).nodes_of("db")


@effect("no-quorum-policy=freeze", usual="", then="n1")
@effect("no-quorum-policy=ignore", usual="", then="n1")
@effect("requires=nothing", usual="", then="n1")
def place_without_quorum(setting: str) -> object:
    cluster = configured(setting)
    cluster.lose("n2", "n3")
    return cluster.part(Services).nodes_of("db")


@effect("placement-strategy=utilization", usual="n1", then="n3")
def place_of_a_large_service(setting: str) -> object:
    cluster = crm_cluster(prop(setting), service("db", "utilization cpu=4", on="n1"))
    cluster.shell.force("node utilization n3 set cpu 4")
    return cluster.part(Services).nodes_of("db")


@effect("priority=10", usual="", then="n1")
def place_if_only_one_service_fits(setting: str) -> object:
    cluster = crm_cluster("property placement-strategy=utilization", nodes=1)
    cluster.shell.force("node utilization n1 set cpu 1")
    cluster.shell.define(service("app", "utilization cpu=1"), service("db", f"{meta(setting)} utilization cpu=1"))
    return cluster.part(Services).nodes_of("db")


def place_by_health(setting: str, strategy: str, colour: str) -> object:
    cluster = configured(setting, f"property node-health-strategy={strategy}")
    cluster.shell.tool(f"attrd_updater -n '#health-disk' -U {colour}")
    cluster.run(1)
    return cluster.part(Services).nodes_of("db")


effect("node-health-strategy=migrate-on-red", usual="n1", then="n2")(lambda it: place_by_health(it, "none", "red"))
effect("allow-unhealthy-nodes=true", usual="n2", then="n1")(lambda it: place_by_health(it, "migrate-on-red", "red"))
effect("node-health-red=-50", usual="n2", then="n1")(lambda it: place_by_health(it, "progressive", "red"))
effect("node-health-yellow=-200", usual="n1", then="n2")(lambda it: place_by_health(it, "progressive", "yellow"))
effect("node-health-green=-200", usual="n1", then="n2")(lambda it: place_by_health(it, "progressive", "green"))
effect("node-health-base=-200", usual="n1", then="")(lambda it: place_by_health(it, "progressive", "green"))


@effect("cluster-name=east", usual="n1", then="")
def place_by_cluster_name(setting: str) -> object:
    return configured(setting, "location site db rule -inf: #cluster-name eq east").part(Services).nodes_of("db")


@effect("cluster-recheck-interval=10s", usual="n1", then="")
def place_after_a_date_spec_has_begun(setting: str) -> object:
    cluster = configured(setting)
    cluster.shell.define(f"location pause db rule -inf: date spec minutes={cluster.now.wall_s // 60 % 60 + 1}-59")
    cluster.run(70)
    return cluster.part(Services).nodes_of("db")


@effect("stop-orphan-resources=false", usual="", then="n1")
def place_after_deletion(setting: str) -> object:
    cluster = crm_cluster(prop(setting), service("db"))
    cluster.shell.tool("cibadmin -D -X '<primitive id=\"db\"/>'")
    cluster.run(1)
    return cluster.part(Services).nodes_of("db")


# ---- monitors and failures ----


@effect("maintenance-mode=true", usual="n1", then="")
@effect("maintenance=true", usual="n1", then="")
def place_after_a_crash_in_maintenance(setting: str) -> object:
    cluster = configured("")
    cluster.shell.define(prop(setting) if "-mode" in setting else f"group all db {meta(setting)}")
    crash(cluster)
    return cluster.part(Services).nodes_of("db")


@effect("migration-threshold=1", usual="n1", then="n2")
@effect("on-fail=stop", usual="n1", then="")
@effect("on-fail=block", usual="n1", then="")
@effect("on-fail=ignore", usual="n1", then="")
@effect("on-fail=standby", usual="n1", then="n2")
@effect("enabled=false", usual="n1", then="")
def place_after_a_crash(setting: str) -> object:
    cluster = configured(setting)
    crash(cluster)
    return cluster.part(Services).nodes_of("db")


@effect("failure-timeout=10s", usual="n2", then="n1")
def place_long_after_a_crash(setting: str) -> object:
    cluster = configured(f"migration-threshold=1 {setting}")
    crash(cluster)
    cluster.run(12)
    return cluster.part(Services).nodes_of("db")


@effect("start-failure-is-fatal=false", usual="n2", then="n1")
def place_after_a_failed_start(setting: str) -> object:
    cluster = crm_cluster(prop(setting))
    cluster.part(Services).fails["db start"] = 1
    cluster.shell.define(DB)
    return cluster.part(Services).nodes_of("db")


@effect("critical=false", usual="n2", then="n1")
def place_after_a_crash_of_a_dependent(setting: str) -> object:
    cluster = crm_cluster(DB, service("app", f"meta migration-threshold=1 {setting}"), "colocation with inf: app db")
    crash(cluster, "app")
    return cluster.part(Services).nodes_of("db")


@effect("container=db", usual=0, then=1)
def stops_after_a_crash_inside(setting: str) -> object:
    cluster = crm_cluster(DB, service("app", meta(setting), on="n1"))
    crash(cluster, "app")
    return len(cluster.part(Services).calls("stop", "db"))


@effect("restart-type=restart", usual=0, then=1)
def stops_after_a_crash_of_an_optional_predecessor(setting: str) -> object:
    cluster = crm_cluster(DB, service("app", meta(setting), on="n1"), "order after Optional: db app")
    crash(cluster)
    return len(cluster.part(Services).calls("stop", "app"))


@effect("multiple-active=block", usual=("n1", 2), then=("n1 n2", 0))
@effect("multiple-active=stop_only", usual=("n1", 2), then=("", 2))
@effect("multiple-active=stop_unexpected", usual=("n1", 2), then=("n1", 1))
def place_and_stops_of_a_service_that_runs_twice(setting: str) -> object:
    cluster = configured(setting)
    cluster.part(Services).states["n2", "db"] = RUNNING
    cluster.shell.force("resource refresh db")
    return cluster.part(Services).nodes_of("db"), len(cluster.part(Services).calls("stop"))


@effect("enable-startup-probes=false", usual=3, then=0)
def probes(setting: str) -> object:
    return len(configured(setting).part(Services).calls("probe"))


@effect("stop-orphan-actions=false", usual=1, then=2)
def monitors_after_their_deletion(setting: str) -> object:
    cluster = configured(setting)
    cluster.shell.tool("cibadmin -D -X '<op name=\"monitor\"/>'")
    cluster.run(11)
    return len(cluster.part(Services).calls("monitor"))


@effect("interval=7s", usual=[0, 10], then=[0, 7, 14])
@effect("start-delay=3s", usual=[0, 10], then=[3, 13])
@effect("interval-origin=SOON", usual=[0, 10], then=[4, 14])
def times_of_monitors(setting: str) -> object:
    cluster = crm_cluster()
    cluster.run(1 - cluster.now_us % SECOND / SECOND)
    attributes = dict(word.split("=") for word in f"interval=10s {setting.replace('SOON', cluster.date_in(4))}".split())
    operation = " ".join(f'{name}="{value}"' for name, value in attributes.items())
    primitive = '<primitive id="db" class="ocf" provider="site" type="Service"><operations>{}</operations></primitive>'
    cluster.configure("n1", "resources", primitive.format(f'<op id="m" name="monitor" {operation}/>'), "create")
    cluster.run(16)
    return [round(call.at_s - cluster.part(Services).calls("start")[0].at_s) for call in cluster.part(Services).calls("monitor")]


@effect("role=Stopped", usual={"n1"}, then={"n2", "n3"})
def monitored_nodes(setting: str) -> object:
    return {call.node for call in configured(setting).part(Services).calls("monitor")}


@effect("timeout=2s", usual=False, then=True)
def is_a_slow_service_restarted(setting: str) -> object:
    cluster = configured(setting)
    cluster.part(Services).takes_s["db monitor"] = 5
    cluster.run(20)
    return bool(cluster.part(Services).calls("stop"))


# ---- the pace of actions ----


@effect("batch-limit=1", usual=0, then=3)
@effect("node-action-limit=1", usual=0, then=3)
def time_between_two_slow_starts(setting: str) -> object:
    cluster = crm_cluster(prop(setting))
    cluster.part(Services).takes_s |= {"db start": 3, "app start": 3}
    cluster.shell.define(DB, service("app", on="n1"))
    cluster.run(5)
    return spread_s(cluster, "start")


@effect("allow-migrate=true", usual=0, then=1)
def live_migrations(setting: str) -> object:
    cluster = configured(setting)
    cluster.shell.force("node standby n1")
    return len(cluster.part(Services).calls("migrate_from"))


@effect("migration-limit=1", usual=0, then=3)
def time_between_two_migrations(setting: str) -> object:
    cluster = configured(setting, "rsc_defaults allow-migrate=true", service("app", on="n1"))
    cluster.part(Services).takes_s |= {"db migrate_to": 3, "app migrate_to": 3}
    cluster.shell.force("node standby n1")
    cluster.run(5)
    return spread_s(cluster, "migrate_to")


@effect("transition-delay=5s", usual=["", ""], then=["n1", ""])
def place_soon_after_a_stop(setting: str) -> object:
    cluster = configured(setting)
    cluster.run(15)
    cluster.shell.tool("crm_resource -r db --meta -p target-role -v Stopped")
    return [cluster.run(3) or cluster.part(Services).nodes_of("db") for _ in range(2)]


@effect("shutdown-escalation=10s", usual=False, then=True)
def has_a_node_with_a_hung_stop_left(setting: str) -> object:
    cluster = configured(setting)
    cluster.part(Services).takes_s["db stop"] = 100
    cluster.ask("n1", "node.shutdown")
    cluster.run(11)
    return cluster.host("n1").left


@effect("load-threshold=100000%", usual=3, then=0)
def time_between_two_slow_starts_on_a_busy_node(setting: str) -> object:
    cluster = crm_cluster(prop(setting), service("busy"), nodes=1)
    cluster.part(Services).load = 50
    cluster.run(35)
    cluster.part(Services).history.clear()
    cluster.part(Services).takes_s |= {"db start": 3, "app start": 3}
    cluster.shell.define(DB, service("app"))
    cluster.run(5)
    return spread_s(cluster, "start")


@effect("cluster-delay=2s", usual=False, then=True)
def is_an_unanswered_command_soon_given_up(setting: str) -> object:
    cluster = crm_cluster(prop(setting), service("db", "op start timeout=3s meta target-role=Stopped", on="n3"))
    cluster.host("n3").is_up = False
    cluster.shell.tool("crm_resource -r db --meta -d target-role")
    cluster.run(1)
    cluster.first.told.clear()
    cluster.run(8)
    return any("in time" in line for line in cluster.first.told)


# ---- clones ----


def cloned(settings: str, *more: str, takes_s: dict[str, float] | None = None) -> SimulatedCluster:
    cluster = crm_cluster()
    cluster.part(Services).takes_s |= takes_s or {}
    scores = " ".join(f"master-db{instance}=10" for instance in ("", ":0", ":1", ":2", ":3", ":4", ":5"))
    nodes = (f"node {number}: n{number} attributes {scores}" for number in (1, 2, 3))
    cluster.shell.define(*nodes, service("db"), f"clone dbs db {meta(settings)}", *more)
    return cluster


def primaries(settings: str) -> int:
    return len(cloned(settings).part(Services).nodes_of("db", (PROMOTED,)).split())


TWICE = "globally-unique=true clone-max=6"
effect("clone-max=2", usual="n1 n2 n3", then="n1 n2")(lambda it: cloned(it).part(Services).nodes_of("db"))
effect("globally-unique=true", usual=1, then=3)(
    lambda it: len({call.resource for call in cloned(it).part(Services).calls("start")})
)
effect("clone-node-max=2", usual=3, then=6)(lambda it: len(cloned(f"{TWICE} {it}").part(Services).calls("start")))
effect("notify=true", usual=0, then=3)(lambda it: len(cloned(it).part(Services).calls("notify")))
effect("ordered=true", usual=3, then=1)(lambda it: len(cloned(it, takes_s={"db start": 10}).part(Services).calls("start")))
effect("promotable=true", usual=0, then=1)(primaries)
for word in ("promoted", "master"):
    effect(f"{word}-max=2", usual=1, then=2)(lambda it: primaries(f"promotable=true {it}"))
    effect(f"{word}-node-max=2", usual=3, then=6)(
        lambda it: primaries(f"promotable=true {TWICE} clone-node-max=2 promoted-max=6 {it}")
    )


@effect("clone-min=3", usual="n1", then="")
def place_of_a_dependent_of_two_instances(setting: str) -> object:
    return (
        cloned(setting, "location not dbs -inf: n3", service("app", on="n1"), "order after Mandatory: dbs app")
        .part(Services)
        .nodes_of("app")
    )


@effect("interleave=true", usual=3, then=1)
def stops_of_a_dependent_clone_after_one_crash(setting: str) -> object:
    cluster = cloned("", service("app"), f"clone apps app {meta(setting)}", "order after Mandatory: dbs apps")
    crash(cluster)
    return len(cluster.part(Services).calls("stop", "app"))


# ---- fencing ----


@effect("stonith-enabled=true", usual=[], then=["reboot n3"])
def shots_with_a_device(setting: str) -> object:
    cluster = configured(setting, DEVICE)
    cluster.lose("n3")
    return shots(cluster)


@effect("stonith-action=off", usual=["reboot n3"], then=["off n3"])
def shots_after_a_loss(setting: str) -> object:
    return shots_with_a_device(f"stonith-enabled=true {setting}")


@effect("on-fail=fence", usual=[], then=["reboot n1"])
def shots_after_a_crash(setting: str) -> object:
    cluster = configured(setting, FENCING)
    crash(cluster)
    return shots(cluster)


@effect("provides=unfencing", usual=[], then=["on n1", "on n2", "on n3"])
def shots_at_the_start(setting: str) -> object:
    return shots(crm_cluster(DB, f"{DEVICE} {meta(setting)}", "property stonith-enabled=true"))


@effect("stonith-timeout=3s", usual=False, then=True)
def has_a_hung_fencing_failed(setting: str) -> object:
    cluster = configured(setting, FENCING)
    cluster.part(Fencing).replies["reboot"] = None
    cluster.lose("n3")
    return any(phase == "failed" for _, _, phase, _ in cluster.fencings("n1"))


@effect("stonith-max-attempts=1", usual=True, then=False)
def is_a_failed_fencing_repeated(setting: str) -> object:
    cluster = configured(setting, FENCING)
    cluster.part(Fencing).replies["reboot"] = (1, b"")
    cluster.lose("n3")
    cluster.run(20)
    return len(cluster.fencings("n1")) > 1


@effect("concurrent-fencing=false", usual=2, then=1)
def shots_under_way_after_two_losses(setting: str) -> object:
    cluster = crm_cluster(DB, f"{DEVICE} pcmk_action_limit=-1", f"property stonith-enabled=true {setting}", nodes=5)
    cluster.part(Fencing).works_us = 30 * SECOND
    cluster.lose("n4", "n5")
    return len(shots(cluster))


@effect("priority-fencing-delay=20s", usual=[1, 1], then=[0, 1])
def shots_at_the_more_important_node_over_time(setting: str) -> object:
    cluster = crm_cluster(
        service("db", "meta priority=10", on="n2"), FENCING, f"property no-quorum-policy=ignore {setting}", nodes=2
    )
    cluster.lose("n2")
    return [len(shots(cluster)), cluster.run(20) or len(shots(cluster))]


@effect("startup-fencing=false", usual=["reboot n4"], then=[])
@effect("dc-deadtime=5min", usual=["reboot n4"], then=[])
def shots_at_a_node_that_was_never_seen(setting: str) -> object:
    cluster = configured(setting, FENCING, "node 4: n4")
    cluster.run(40)
    return shots(cluster)


@effect("node-pending-timeout=20s", usual=[[], []], then=[[], ["reboot n3"]])
def shots_at_a_member_without_a_manager_over_time(setting: str) -> object:
    cluster = configured(setting, FENCING)
    cluster.ask("n3", "node.shutdown")
    cluster.happen(("absent", NodeId(3)))
    return [cluster.run(15) or shots(cluster)[:1] for _ in range(2)]


@effect("stonith-watchdog-timeout=10s", usual="", then="n2")
def place_after_a_loss_with_watchdogs_only(setting: str) -> object:
    cluster = configured("")
    for host in cluster.hosts.values():
        cluster.step(host, WatchdogStatus(is_there=True, resets_in_s=5))
    cluster.run(1)
    cluster.shell.define(f"property stonith-enabled=true {setting}")
    cluster.lose("n1")
    cluster.run(10)
    return cluster.part(Services).nodes_of("db")


@effect("fence-reaction=panic", usual=False, then=True)
def does_a_fenced_survivor_reset_its_host(setting: str) -> object:
    cluster = configured(setting, FENCING)
    cluster.part(Fencing).kills = False
    cluster.ask("n1", "fence", node="n3")
    cluster.run(2)
    return cluster.host("n3").stopped.resets_host


# ---- remote and guest nodes ----


class RemoteTraffic(Part):
    """Records where the nodes connect to, and what they send to the remote host."""

    def __init__(self) -> None:
        self.dialled: set[tuple[str, int]] = set()
        self.written = b""

    def touch(self, proceed: Proceed, host: Host, effect: object) -> None:
        match effect:
            case OpenConnection(_, server, port):
                self.dialled.add((server, port))
            case WriteToConnection(_, records):
                self.written += b"".join(records)
        proceed(host, effect)


def with_remote_host(*lines: str) -> SimulatedCluster:
    return crm_cluster(*lines, parts=[RemoteTraffic(), RemoteHost()])


def dialled(cluster: SimulatedCluster) -> set[tuple[str, int]]:
    return cluster.part(RemoteTraffic).dialled


def guest(setting: str, inside: str = "") -> SimulatedCluster:
    return with_remote_host(service("vm", f"meta remote-node=far {setting}", on="n1"), service("web", inside, on="far"))


effect("remote-node=far", usual=set(), then={("far", 3121)})(lambda it: dialled(with_remote_host(service("vm", meta(it)))))
effect("remote-addr=192.0.2.7", usual={("far", 3121)}, then={("192.0.2.7", 3121)})(lambda it: dialled(guest(it)))
effect("remote-port=4000", usual={("far", 3121)}, then={("far", 4000)})(lambda it: dialled(guest(it)))


@effect("container-attribute-target=host", usual=False, then=True)
def is_an_agent_in_a_guest_told_to_use_the_host(setting: str) -> object:
    return b'CRM_meta_container_attribute_target="host"' in guest("", meta(setting)).part(RemoteTraffic).written


@effect("remote-connect-timeout=5s", usual=False, then=True)
def is_a_silent_guest_restarted_soon(setting: str) -> object:
    cluster = with_remote_host()
    cluster.part(RemoteHost).is_reachable = False
    cluster.shell.define(service("vm", f"meta remote-node=far {setting}"))
    cluster.run(20)
    return bool(cluster.part(Services).calls("stop", "vm"))


@effect("remote-allow-migrate=true", usual=False, then=True)
def does_the_connection_migrate_with_its_guest(setting: str) -> object:
    cluster = guest(f"allow-migrate=true {setting}")
    cluster.shell.force("node standby n1")
    return cluster.root.find(".//lrm_resource[@id='far']/lrm_rsc_op[@operation='migrate_from']") is not None


@effect("fence-remote-without-quorum=true", usual=[], then=["reboot far"])
def shots_at_a_remote_node_without_quorum(setting: str) -> object:
    far = "primitive far ocf:pacemaker:remote op monitor interval=10s", "location near far inf: n1"
    fencing = FENCING.replace("n5", "far"), f"property no-quorum-policy=freeze {setting}"
    cluster = with_remote_host(*far, *fencing, service("web", on="far"))
    cluster.lose("n2", "n3")
    cluster.part(RemoteHost).cut_far()
    cluster.run(60)
    return shots(cluster)[:1]


# ---- the list of options ----

TESTED_ELSEWHERE = {
    "replication": "test_only_a_database_with_its_own_agent_starts_on_a_remote_node",
    "replication-key": "test_new_redis_gets_secrets_unless_its_owner_declines",
    "enable-acl": "test_haclient_members_are_unrestricted_when_acls_are_disabled",
    "have-watchdog": "test_have_watchdog_property_reflects_only_the_watchdog_of_the_coordinator",
    "dc-version": "test_imported_dc_version_property_is_corrected_at_once_and_not_rewritten_endlessly",
    "pe-input-series-max": "test_scheduler_input_archive_reuses_file_numbers_at_its_limit",
    "lone-boot": "test_nothing_starts_without_the_property_or_after_another_loss_of_quorum",
    "demote-on-dark-link": "test_attribute_keeps_a_primary_and_not_the_name_of_its_agent",
    "host-interface": "test_address_with_host_interface_never_sets_it_up",
    "old-data": "test_meta_attribute_decides_which_resources_are_guarded",
    "split-brain": "test_secondary_of_a_plain_pair_succeeds_a_silent_primary_only_if_the_owner_accepts_lost_writes",
}
ONLY_INFORMATION = {"cluster-infrastructure", "last-lrm-refresh", "description"}
LIKE_PE_INPUT_SERIES_MAX = {"pe-error-series-max", "pe-warn-series-max"}


@pytest.mark.slow
def test_every_option_that_claims_an_effect_has_a_test() -> None:
    options = {**PROPERTIES, **RESOURCE_META, **OPERATION_ATTRIBUTES}
    claimed = {name for name, option in options.items() if not option.summary.startswith("has no effect")}
    tested = {setting.partition("=")[0] for setting in CASES} | own_settings() | TESTED_ELSEWHERE.keys()
    assert claimed - tested == ONLY_INFORMATION | LIKE_PE_INPUT_SERIES_MAX
    tests = "".join(path.read_text() for path in Path(__file__).parents[1].rglob("test_*.py"))
    assert [name for name in TESTED_ELSEWHERE.values() if f"def {name}(" not in tests] == []


@pytest.mark.slow
@pytest.mark.parametrize("setting", CASES)
def test_option_has_its_effect(setting: str) -> None:
    scenario, usual, then = CASES[setting]
    assert usual != then
    assert (played(scenario, ""), played(scenario, setting)) == (usual, then)


@cache
def played(scenario: Scenario, setting: str) -> object:
    return scenario(setting)
