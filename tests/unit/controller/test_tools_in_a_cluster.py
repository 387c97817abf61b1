"""Pacemaker's tools against a simulated cluster, in the cases that Pacemaker itself once got wrong."""

from __future__ import annotations

import pytest

from tests.support.cluster import SimulatedCluster
from tests.support.services import ADDRESS, PROMOTED, Services, crm_cluster, service

pytestmark = pytest.mark.slow

GROUP = (service("disk"), service("db"), service("app"), "group stack disk db app")
STICKY = "rsc_defaults resource-stickiness=1000"
LEGACY_MASTER = (
    '<master id="ms"><primitive id="db" class="ocf" provider="site" type="Service"><operations>'
    '<op id="db-m" name="monitor" interval="10s"/></operations></primitive></master>'
)


def calls_during(cluster: SimulatedCluster, line: str, action: str) -> list[str]:
    """Run a tool's command line, and return `RESOURCE@NODE` for each call of an agent with this action."""
    history = cluster.part(Services).history
    before = len(history)
    cluster.shell.tool(line)
    cluster.run(2)
    return sorted(f"{call.resource.partition(':')[0]}@{call.node}" for call in history[before:] if call.action == action)


def failure_attributes(cluster: SimulatedCluster) -> list[str]:
    """Return `RESOURCE@NODE` for each fail count and each time of a last failure."""
    pairs = cluster.root.xpath("status//nvpair[starts-with(@name, 'fail-count-') or starts-with(@name, 'last-failure-')]")
    owners = ((pair.get("name").split("-", 2)[2].partition("#")[0], next(pair.iterancestors("node_state"))) for pair in pairs)
    return sorted({f"{resource}@{state.get('uname')}" for resource, state in owners})


@pytest.mark.parametrize(
    ("more", "options", "restarted"),
    [
        ("location home stack 100: n1", "-r db", ["app@n1", "db@n1"]),
        ("location home stack 100: n1", "-r db -N n1", ["app@n1", "db@n1"]),
        ("location home stack 100: n1", "-r stack -N n1", ["app@n1", "db@n1", "disk@n1"]),
        ("clone both stack", "-r app", ["app@n1", "app@n2"]),
        ("clone both stack", "-r both -N n2", ["app@n2", "db@n2", "disk@n2"]),
        ("clone both stack", "-r app -N n2", ["app@n2", "db@n2", "disk@n2"]),
    ],
)
def test_restart_touches_only_what_it_names_and_moves_nothing(more: str, options: str, restarted: list[str]) -> None:
    cluster = crm_cluster(*GROUP, more, STICKY, nodes=2)
    assert calls_during(cluster, f"crm_resource --restart {options}", "start") == restarted
    assert not cluster.root.xpath("//nvpair[@name='target-role'] | //rsc_location[starts-with(@id, 'cli-')]")


def test_restart_succeeds_if_the_resource_starts_on_another_node() -> None:
    cluster = crm_cluster(service("db", on="n1"), STICKY, nodes=2)
    cluster.shell.define("location better db 200: n2")
    assert calls_during(cluster, "crm_resource --restart -r db -N n1 --timeout 4294968", "start") == ["db@n2"]


def test_restart_of_a_legacy_master_keeps_its_target_role() -> None:
    cluster = crm_cluster(nodes=2)
    assert cluster.configure("n1", "resources", LEGACY_MASTER, "create")["ok"]
    cluster.shell.tool("crm_resource -r ms --meta -p target-role -v Unpromoted")
    cluster.shell.tool("crm_master -r db -N n1 -l forever -v 10")
    cluster.run(2)
    assert calls_during(cluster, "crm_resource --restart -r ms", "start") == ["db@n1", "db@n2"]
    assert cluster.part(Services).nodes_of("db", (PROMOTED,)) == ""


@pytest.mark.parametrize(
    ("line", "left"),
    [
        ("crm_resource --cleanup", []),
        ("crm_resource --refresh", []),
        ("crm_resource --cleanup -N n2", ["db@n1", "web@n1"]),
        ("crm_resource --cleanup -r both", ["web@n1"]),
        ("crm_resource --cleanup -r stack", ["web@n1"]),
        ("crm_resource --cleanup -r db", ["web@n1"]),
        ("crm_resource --cleanup -r db:0", ["web@n1"]),
        ("crm_resource --refresh -r db", ["web@n1"]),
        ("crm_resource --cleanup -n monitor -I 10s", ["db@n1", "db@n2"]),
        ("crm_resource --cleanup -n monitor", ["db@n1", "db@n2", "web@n1"]),
        ("crm_resource --cleanup -n start", ["web@n1"]),
        ("crm_failcount -D -r db -N n2", ["db@n1", "web@n1"]),
    ],
)
def test_cleanup_clears_the_failures_that_it_selects_even_of_a_stopped_clone(line: str, left: list[str]) -> None:
    cluster = crm_cluster(service("web", on="n1"), nodes=2)
    cluster.part(Services).fails = {"db start": 2, "web monitor": 1}
    cluster.shell.define(*GROUP, "clone both stack")
    cluster.run(11)
    assert failure_attributes(cluster) == ["db@n1", "db@n2", "web@n1"]
    cluster.shell.tool(line)
    cluster.run(2)
    assert failure_attributes(cluster) == left
    assert cluster.part(Services).nodes_of("app").split() == [node for node in ("n1", "n2") if f"db@{node}" not in left]


def test_cleanup_probes_only_what_has_failed_and_refresh_only_where_discovery_is_on() -> None:
    cluster = crm_cluster(service("db"), service("web"), "location never db resource-discovery=never -inf: n2", nodes=2)
    assert calls_during(cluster, "crm_resource --cleanup", "probe") == []
    assert calls_during(cluster, "crm_resource --refresh -r db", "probe") == ["db@n1"]


def test_tools_answer_while_their_node_shuts_down(capsys: pytest.CaptureFixture[str]) -> None:
    """Agents such as pgsql call crm_mon in their stop action, and the stop fails if it does not answer."""
    cluster = crm_cluster(service("db", "op stop timeout=60s", on="n1"), nodes=2)
    cluster.part(Services).takes_s["db stop"] = 30
    cluster.ask("n1", "node.shutdown", wait=False)
    cluster.run(2)
    assert [call.node for call in cluster.part(Services).calls("stop")] == ["n1"]
    code, printed = cluster.shell.tool_answer("crm_mon -1")
    assert (code, "db\t(ocf:site:Service)" in printed, capsys.readouterr().err) == (0, True, "")


@pytest.mark.parametrize(
    ("lines", "printed"),
    [
        (["crm_node -n"], "n1\n"),
        (["crm_node -i"], "1\n"),
        (["crm_node -N 2"], "n2\n"),
        (["attrd_updater -q -n a -v 5", "attrd_updater -Q -n a"], 'name="a" host="n1" value="5"\n'),
        (["attrd_updater -n a -U 5 -d 30", "crm_attribute -N n1 -l reboot -n a -G -q -d none"], "none\n"),
    ],
)
def test_tool_prints_what_scripts_expect(lines: list[str], printed: str) -> None:
    cluster = crm_cluster(nodes=2)
    assert [cluster.shell.tool_answer(line) for line in lines][-1] == (0, printed)


@pytest.mark.parametrize(
    ("monitor", "command"),
    [("", "resource trace vip"), ("OCF_CHECK_LEVEL=10", "status"), ("depth=0 op start on_fail=restart", "status")],
)
def test_parameters_that_its_operations_add_do_not_fail_a_failover_ip(monitor: str, command: str) -> None:
    cluster = crm_cluster(f"{ADDRESS} {monitor}", nodes=2)
    cluster.shell.force(command)
    cluster.run(12)
    assert (failure_attributes(cluster), cluster.where()["vip"]) == ([], "n1")
