"""For drawn clusters and drawn changes, what starts, stops, moves or disappears is what the preview has named."""

from __future__ import annotations

import re
from pathlib import Path
from random import Random
from typing import Any

import pytest

from standfast.base.operations import AgentExited, RunAgent
from standfast.base.report import Refused
from standfast.executor.agent_metadata import AgentMetadata, Parameter
from standfast.shell.editing import configuration_faults
from standfast.shell.editing.change_preview import PlanChanged, Preview, ShellChange, commit_change, preview_change
from standfast.web import changes, crm_commands
from standfast.web.page_frame import Action
from standfast.web.resource_changes import SHOWN_FIELD_PREFIX
from tests.support.cluster import SimulatedCluster
from tests.support.hosts import Host
from tests.support.part import Part, Proceed
from tests.support.services import FENCING, Services, crm_cluster, service

pytestmark = pytest.mark.slow
PAIR = "property no-quorum-policy=ignore"
NODES = ("n1", "n2")
SERVICES = ("a", "b", "c", "d")
CHANGES_IN_A_DAY = 8
_STEP = r"  \w+ (starts|stops|moves|is restarted|is deleted, and)"


@pytest.fixture(autouse=True)
def agent_is_installed(monkeypatch: pytest.MonkeyPatch) -> None:
    metadata = AgentMetadata("Service", parameters=(Parameter("start_rc"), Parameter("colour")))
    monkeypatch.setattr(configuration_faults, "cached_metadata", lambda *_: metadata)
    monkeypatch.setattr(crm_commands, "require_metadata", lambda *_: metadata)


class WrongParameter(Part):
    """Lets the start of a service end with the exit code in its parameter `start_rc`."""

    def touch(self, proceed: Proceed, host: Host, effect: Any) -> None:
        is_start = isinstance(effect, RunAgent) and effect.argv[-1] == "start"
        if is_start and (rc := dict(effect.environment).get("OCF_RESKEY_start_rc")):
            self.cluster.at(5000, lambda: self.cluster.step(host, AgentExited(effect.run, int(rc), b"", b"")))
        else:
            proceed(host, effect)


def preview(cluster: SimulatedCluster, change: ShellChange) -> Preview:
    return preview_change(cluster.shell.link("n1"), change)


def places(cluster: SimulatedCluster) -> dict[str, set[str]]:
    """Return where each configured service really runs."""
    names = cluster.root.xpath("configuration/resources//primitive[@type='Service']/@id")
    return {name: set(cluster.part(Services).nodes_of(name).split()) for name in names}


def commit_and_compare(cluster: SimulatedCluster, change: ShellChange, shown: Preview) -> Preview:
    """Commit the change, and assert that the agents are called as `shown` has said."""
    services, before = cluster.part(Services), places(cluster)
    services.history.clear()
    done = commit_change(cluster.shell.link("n1"), change, shown.plan)
    cluster.run(3)
    steps, after = {step.resource: step for step in shown.forecast.steps}, places(cluster)
    story = "\n".join([*(line for each in shown.objects for line in each.diff_lines()), *shown.forecast.lines()])
    called = {call.resource.partition(":")[0] for call in services.history if call.action in ("start", "stop")}
    assert called == steps.keys(), story
    assert after == {name: set(steps[name].after) if name in steps else before.get(name, set()) for name in after}, story
    assert before.keys() - after.keys() == set(shown.forecast.deleted), story
    return done


def carry_out(cluster: SimulatedCluster, change: ShellChange) -> Preview:
    return commit_and_compare(cluster, change, preview(cluster, change))


def draw_constraint(draw: Random, name: str, resources: list[str]) -> str:
    one, other = draw.sample(resources, 2)
    score = draw.choice(["100", "inf", "-inf"])
    location, colocation = f"location {name} {one} {score}: {draw.choice(NODES)}", f"colocation {name} {score}: {one} {other}"
    return draw.choice([location, colocation, f"order {name} Mandatory: {min(one, other)} {max(one, other)}"])


def draw_cluster(draw: Random) -> SimulatedCluster:
    lines = [PAIR, *map(service, (*SERVICES, "e", "f", "g")), "group grp e f", "clone kl g"]
    lines += [f"rsc_defaults resource-stickiness={draw.choice([0, 1000])}"]
    lines += [draw_constraint(draw, f"first{number}", [*SERVICES, "grp"]) for number in range(draw.randrange(3))]
    return crm_cluster(*lines, nodes=2, parts=[WrongParameter()])


def draw_change(draw: Random, cluster: SimulatedCluster, number: int, commits: list[Preview]) -> ShellChange:
    tops = [each.get("id") for each in cluster.root.find("configuration/resources")]
    resource, node = draw.choice(tops), draw.choice(NODES)
    match draw.choice(["action"] * 5 + ["define", "constrain", "edit", "undo", "undo"]):
        case "define":
            return changes.definitions_change(service(f"new{number}", on=node))
        case "constrain":
            return changes.definitions_change(draw_constraint(draw, f"later{number}", tops))
        case "edit":
            return changes.form_change(draw.choice(list(places(cluster))), {"param:colour": f"shade{number}"})
        case "undo" if commits:
            commit = draw.choice(commits[-2:])
            return changes.undo_change(commit.before, commit.after)
    names = ["start", "stop", "stop", "move", "clear", "cleanup", "delete", "delete", "maintain", "release", "standby", "online"]
    return changes.command_change(Action(draw.choice(names), resource, node))


@pytest.mark.parametrize("seed", [*range(6), *(pytest.param(seed, marks=pytest.mark.thorough) for seed in range(6, 40))])
def test_cluster_does_what_the_preview_has_named(seed: int) -> None:
    draw = Random(seed)
    cluster = draw_cluster(draw)
    commits: list[Preview] = []
    for number in range(CHANGES_IN_A_DAY):
        change = draw_change(draw, cluster, number, commits)
        try:
            shown = preview(cluster, change)
            if draw.random() < 0.3:  # Somebody else is quicker.
                cluster.shell.force(f"node {draw.choice(['standby', 'online'])} {draw.choice(NODES)}")
            commits.append(commit_and_compare(cluster, change, shown))
        except PlanChanged as changed:
            commits.append(commit_and_compare(cluster, change, changed.preview))
        except Refused:
            continue
    assert commits


@pytest.mark.parametrize("seed", [0, 1, 10, *(pytest.param(seed, marks=pytest.mark.thorough) for seed in range(11, 40))])
def test_cluster_does_what_apply_has_printed(seed: int, tmp_path: Path) -> None:
    draw = Random(seed)
    cluster, file = draw_cluster(draw), tmp_path / "cluster.crm"
    for _ in range(3):
        names = draw.sample([*SERVICES, "e", "f"], 4)
        lines = [service(name, f"params colour={draw.choice(['red', 'red', 'blue'])}") for name in names]
        lines += [f"group grp {names[0]} {names[1]}"] * draw.randrange(2)
        lines += [draw_constraint(draw, f"tie{number}", names[1:]) for number in range(draw.randrange(2))]
        file.write_text("\n".join([PAIR, "property stonith-enabled=false", *lines, ""]))
        cluster.part(Services).history.clear()
        said = cluster.shell.force(f"configure apply {file}")
        cluster.run(3)
        named = {line.split()[0] for line in said.partition("If this change is made:")[2].splitlines() if re.match(_STEP, line)}
        calls = (call for call in cluster.part(Services).history if call.action in ("start", "stop"))
        assert {call.resource.partition(":")[0] for call in calls} == named, said


@pytest.mark.parametrize("seed", [0, 1, 2, *(pytest.param(seed, marks=pytest.mark.thorough) for seed in range(3, 30))])
def test_cluster_does_what_what_if_has_printed_for_a_file(seed: int, tmp_path: Path) -> None:
    draw = Random(seed)
    cluster, file = draw_cluster(draw), tmp_path / "more.crm"
    for number in range(3):
        lines = [service(name, f"params colour={draw.choice(['red', 'blue'])}") for name in draw.sample([*SERVICES, "new"], 2)]
        lines += [draw_constraint(draw, f"tie{number}", [*SERVICES, "grp", "absent"])]
        file.write_text("\n".join([*lines, ""]))
        cluster.part(Services).history.clear()
        is_accepted, _, said = cluster.shell.crm("n1", "what-if", "configure", str(file))
        assert cluster.shell.crm("n1", "configure", "load", "update", str(file))[0] == is_accepted, said
        cluster.run(3)
        named = {line.split()[0] for line in said.splitlines() if re.match(_STEP, f"  {line}")}
        calls = (call for call in cluster.part(Services).history if call.action in ("start", "stop"))
        assert {call.resource.partition(":")[0] for call in calls} == named, said


def test_what_if_refuses_the_file_that_load_refuses(tmp_path: Path) -> None:
    cluster, file = crm_cluster(PAIR, nodes=2), tmp_path / "more.crm"
    file.write_text(service("a", "params color=red") + "\n")
    is_accepted, _, said = cluster.shell.crm("n1", "what-if", "configure", str(file))
    assert (is_accepted, "color" in said) == (False, True), said
    assert "a starts on" in cluster.shell.force(f"what-if configure {file}")
    assert not places(cluster)


@pytest.mark.parametrize(
    ("parameters", "said"),
    [
        ("ip=10.1.0.9 nic=eth1", "warning: vip: n2 has no interface eth1"),
        ("ip=10.1.0.9", "warning: vip: n2 has no address in the network of 10.1.0.9"),
        ("ip=10.2.0.9", "warning: vip: n1 has no address in the network of 10.2.0.9"),
        ("ip=10.0.0.9 nic=eth9", "error: vip: n1 and n2 have no interface eth9"),
        ("ip=10.9.0.9", "error: vip: n1 and n2 have no address in the network of 10.9.0.9"),
    ],
)
def test_preview_asks_every_host_for_the_network_of_an_address(
    monkeypatch: pytest.MonkeyPatch, parameters: str, said: str
) -> None:
    cluster = crm_cluster(PAIR, nodes=2)
    link = cluster.shell.link("n1")
    ask_manager = link.call

    def call(verb: str, **arguments: Any) -> dict[str, Any]:
        if verb != "node.networks":
            return ask_manager(verb, **arguments)
        number = arguments["node"][1]
        return {"interfaces": ["eth0", f"eth{number}"], "connected": ["10.0.0.0/24", f"10.{number}.0.0/24"]}

    monkeypatch.setattr(link, "call", call)
    metadata = AgentMetadata("IPaddr2", parameters=(Parameter("ip"), Parameter("nic")))
    monkeypatch.setattr(configuration_faults, "cached_metadata", lambda *_: metadata)
    try:
        reports = preview_change(link, changes.definitions_change(f"primitive vip IPaddr2 {parameters}")).reports
    except Refused as refused:
        reports = refused.reports
    assert said in [f"{each.severity}: {each.what}" for each in reports]


@pytest.mark.parametrize("rc", [1, 2, 5, 6])
def test_repair_of_a_failed_start_is_previewed_as_a_start(rc: int) -> None:
    cluster = crm_cluster(PAIR, f"primitive a ocf:site:Service params start_rc={rc}", nodes=2, parts=[WrongParameter()])
    cluster.run(3)
    form = {"param:start_rc": "", f"{SHOWN_FIELD_PREFIX}param:start_rc": str(rc)}
    carry_out(cluster, changes.form_change("a", form))
    assert places(cluster)["a"]


def test_plan_that_another_change_has_outdated_is_not_carried_out() -> None:
    cluster = crm_cluster(PAIR, service("db"), service("web"), nodes=2)
    stop = changes.command_change(Action("stop", "db"))
    shown = preview(cluster, stop)
    cluster.shell.define("colocation tie inf: web db")
    with pytest.raises(PlanChanged) as changed:
        commit_change(cluster.shell.link("n1"), stop, shown.plan)
    cluster.run(2)
    assert all(places(cluster).values())
    assert {step.resource for step in changed.value.preview.forecast.steps} == {"db", "web"}


@pytest.mark.parametrize(
    "later", ["resource param app set colour red", "configure order later Mandatory: app db", "configure group both app db"]
)
def test_undo_refuses_to_take_the_work_of_others_with_it(later: str) -> None:
    cluster = crm_cluster(PAIR, service("db"), nodes=2)
    done = carry_out(cluster, changes.definitions_change(service("app")))
    cluster.shell.force(later)
    with pytest.raises(Refused, match="cannot be undone"):
        preview(cluster, changes.undo_change(done.before, done.after))


def test_undo_stops_what_it_deletes_in_order() -> None:
    cluster = crm_cluster(PAIR, service("other"), nodes=2)
    cluster.part(Services).takes_s["db stop"] = 1
    done = carry_out(cluster, changes.definitions_change(f"{service('disk')}\n{service('db')}\ngroup shop disk db"))
    carry_out(cluster, changes.undo_change(done.before, done.after))
    db, disk = cluster.part(Services).calls("stop")
    assert (db.resource, disk.at_s >= db.at_s + 1) == ("db", True)
    assert list(places(cluster)) == ["other"]


@pytest.mark.parametrize("container", ["group box a b", "clone box a"])
def test_members_of_a_stopped_group_or_clone_stay_stopped_when_it_is_deleted(container: str) -> None:
    cluster = crm_cluster(PAIR, service("a"), service("b"), container, nodes=2)
    carry_out(cluster, changes.command_change(Action("stop", "box")))
    assert not carry_out(cluster, changes.command_change(Action("delete", "box"))).forecast.steps


def test_move_that_cannot_happen_yet_is_previewed_with_the_reason() -> None:
    cluster = crm_cluster(PAIR, service("db", on="n1"), service("web"), "colocation tie inf: web db", nodes=2)
    cluster.shell.force("maintenance on db")
    (reason,) = preview(cluster, changes.command_change(Action("move", "web", "n2"))).obstacles
    assert "db" in reason


@pytest.mark.parametrize(("begin", "end"), [("maintenance on", "release-all"), ("node maintenance n2", "release-node")])
def test_end_of_a_maintenance_is_previewed_with_the_risk_of_running_twice(begin: str, end: str) -> None:
    cluster = crm_cluster(PAIR, service("db", on="n2"), nodes=2)
    cluster.shell.force(begin)
    cluster.lose("n2")
    cluster.run(5)
    reports = preview(cluster, changes.command_change(Action(end, node="n2"))).reports
    assert any("run twice" in each.what for each in reports if each.severity == "warning")


@pytest.mark.parametrize("fencing", ["", FENCING])
def test_loss_of_a_node_in_maintenance_is_forecast_and_reported_as_it_happens(fencing: str) -> None:
    cluster = crm_cluster(PAIR, service("db", on="n2"), fencing, nodes=2)
    cluster.shell.force("node maintenance n2")
    forecast = cluster.shell.force("what-if node n2 down")
    cluster.lose("n2")
    cluster.run(10)
    assert ("db moves from n2 to n1" in forecast) == (places(cluster)["db"] == {"n1"}) == bool(fencing), forecast
    if not fencing:
        headline, problems = cluster.shell.page("n1")
        assert headline == "db may be down: n2 is silent"
        assert "crm node ready n2" in problems


def test_headline_names_a_blocked_service() -> None:
    cluster = crm_cluster(PAIR, service("db", on="n1"), nodes=2)
    cluster.part(Services).fails["db stop"] = 1
    cluster.shell.force("resource move db n2")
    headline, problems = cluster.shell.page("n1")
    assert headline == "db is blocked on n1"
    assert "stop db by hand on n1" in problems.partition("\n")[0]
