"""The rules behind the guides' promises, in histories that are longer or more particular than those of test_sim_guides.py."""

from __future__ import annotations

from itertools import groupby
from pathlib import Path

import pytest

from standfast.base.ids import NodeId
from standfast.sim.cluster.simulated_kernel import ADDRESS
from tests.checker.trace import Seen
from tests.repeats import repeats
from tests.sim.guides.choices import Case, scripts
from tests.sim.guides.story import Story

pytestmark = pytest.mark.slow

A, B = NodeId(1), NodeId(2)
ONCE, EVERYWHERE = "service unit=app runs=once", "service unit=app runs=everywhere"


def set_up(folder: Path, script: str, **choices: str) -> Story:
    story = Story(Case(script, **choices), folder)
    story.set_up()
    assert story.cluster.holders(ADDRESS) == [A]
    return story


def holders_during(story: Story, for_s: int) -> list[NodeId]:
    """Let time pass, and return the nodes that have held the address, in order."""
    seen = story.cluster.holders(ADDRESS)
    for _ in range(for_s):
        story.cluster.run(1)
        seen += story.cluster.holders(ADDRESS)
    return [node for node, _ in groupby(seen)]


def break_service(story: Story, node: NodeId) -> None:
    story.cluster.broken.add(node)
    story.cluster.world.machines[node].agents.crash("app")


def test_move_to_a_broken_node_says_why_it_waits_and_takes_effect_after_the_repair(tmp_path: Path) -> None:
    story = set_up(tmp_path, EVERYWHERE)
    break_service(story, B)
    story.cluster.run(3)
    is_good, said = story.cluster.crm("resource move vip n2")
    assert (is_good, story.cluster.holders(ADDRESS)) == (False, [A])
    assert "the move of vip to n2 is suspended: app-everywhere does not run there" in said
    assert "is suspended" in story.cluster.crm("resource why vip")[1]
    story.cluster.broken.clear()
    story.type("resource cleanup app")
    assert holders_during(story, 4) == [A, B]


def test_moved_address_leaves_when_the_service_returns_only_on_the_other_node(tmp_path: Path) -> None:
    story = set_up(tmp_path, EVERYWHERE)
    story.type("resource move vip n2")
    break_service(story, A)
    assert holders_during(story, 4) == [B]
    break_service(story, B)
    assert holders_during(story, 4) == [B]
    story.cluster.broken = {B}
    story.type("resource cleanup app n1")
    assert holders_during(story, 4) == [B, A]


@pytest.mark.thorough
def test_owners_own_pin_outweighs_health_as_in_pacemaker(tmp_path: Path) -> None:
    story = set_up(tmp_path, EVERYWHERE)
    story.type("configure location mine vip inf: n1")
    break_service(story, A)
    assert holders_during(story, 6) == [A]


@pytest.mark.thorough
def test_move_outweighs_the_owners_own_colocation_as_in_pacemaker(tmp_path: Path) -> None:
    story = set_up(tmp_path, EVERYWHERE)
    story.type("configure rename vip-with-app mine")
    story.type("resource move vip n2")
    break_service(story, B)
    assert holders_during(story, 6) == [B]


def test_service_with_a_dead_backend_is_tried_once_elsewhere_and_stays_up(tmp_path: Path) -> None:
    story = set_up(tmp_path, ONCE, check="plain")
    story.cluster.sick.update((A, B))
    assert holders_during(story, 100) == [A, B]
    assert story.cluster.nodes_running("app") == [B]


@pytest.mark.thorough
def test_one_bad_answer_does_not_move_a_service_that_runs_once(tmp_path: Path) -> None:
    story = set_up(tmp_path, ONCE, check="plain")
    story.cluster.sick.add(A)
    story.cluster.run(3)
    story.cluster.sick.clear()
    assert holders_during(story, 10) == [A]


@pytest.mark.thorough
def test_repaired_node_is_tried_again_without_a_cleanup(tmp_path: Path) -> None:
    story = set_up(tmp_path, ONCE, check="plain")
    story.cluster.sick = {A}
    assert holders_during(story, 15) == [A, B]
    (finding,) = story.cluster.doctor()
    assert (finding.node, finding.advice.commands) == ("n1", ("crm resource cleanup web-check",))
    story.cluster.sick = {B}
    assert holders_during(story, 80) == [B, A]
    assert not story.cluster.doctor()


@pytest.mark.thorough
def test_pin_does_not_draw_the_service_back_to_where_its_check_has_failed(tmp_path: Path) -> None:
    story = set_up(tmp_path, ONCE, check="plain")
    story.type("resource move vip n2")
    story.cluster.run(3)
    story.cluster.sick = {B}
    assert holders_during(story, 100) == [B, A]
    story.cluster.sick = set()
    story.type("resource cleanup web-check")
    assert holders_during(story, 5)[-1] == B


@pytest.mark.thorough
def test_strict_check_takes_the_service_down_and_tries_it_again(tmp_path: Path) -> None:
    story = set_up(tmp_path, ONCE, check="strict")
    story.cluster.sick.update((A, B))
    story.cluster.run(40)
    assert not story.cluster.holders(ADDRESS)
    story.cluster.sick.clear()
    story.cluster.run(65)
    assert story.cluster.holders(ADDRESS) == story.cluster.nodes_running("app") != []


@pytest.mark.thorough
def test_check_of_another_service_is_still_asked_on_the_standby(tmp_path: Path) -> None:
    story = set_up(tmp_path, EVERYWHERE, check="plain", second="once")
    story.cluster.sick.update((A, B))
    assert holders_during(story, 30)[-1:] == holders_during(story, 10)
    assert {each.node for each in story.cluster.doctor()} == {"n1", "n2"}


NEW_IDS = {"id=app": "id=site", "id=vip": "id=front", "id=web": "id=page"}
REDIS, MARIADB = "redis", "mariadb password=secret"
RENAMES = [
    (MARIADB, tuple(NEW_IDS)),
    *((script, tuple(NEW_IDS)) for script in scripts() if script != MARIADB),
    *((script, (old,)) for script in (EVERYWHERE, ONCE, REDIS) for old in NEW_IDS),
]


def rename(story: Story, file: Path, *old_words: str) -> str:
    """Change the ids in the file, apply it, and return what the command has said."""
    for old in old_words:
        file.write_text(file.read_text().replace(old, NEW_IDS[old]))
    story.cluster.service_id = "site" if "id=app" in old_words else "app"
    is_good, said = story.cluster.crm(f"configure apply {file}")
    assert is_good, said
    return said


@pytest.mark.parametrize(("script", "old_words"), repeats(RENAMES, quick=1))
def test_new_id_interrupts_nothing_and_keeps_a_move(tmp_path: Path, script: str, old_words: tuple[str, ...]) -> None:
    story = set_up(tmp_path, script, check="plain")
    story.type("resource move vip n2")
    cluster, file = story.cluster, tmp_path / "cluster.crm"
    cluster.run(3)
    began_s = cluster.now_s
    assert "Nothing starts, stops or moves." in rename(story, file, *old_words)
    assert holders_during(story, 8) == [B]
    calls = cluster.world.recorder.trace.entries(Seen.CALL)
    assert not [each for each in calls if each.begin_s >= began_s and each.action in ("start", "stop", "promote", "demote")]
    assert not cluster.doctor()
    assert "master-app" not in cluster.answer("cib.query", {})["xml"] or "id=app" not in old_words
    name = "front" if "id=vip" in old_words else "vip"
    assert cluster.crm(f"configure apply {file}")[1].splitlines() == [
        "The cluster already matches the text.",
        f"INFO: by hand, and still in force: {name} is moved to n2 (to undo it: crm resource clear {name})",
    ]
    assert "Removed" in cluster.crm(f"resource clear {name}")[1]


@pytest.mark.parametrize(
    ("script", "cluster"), repeats([(REDIS, "witness"), ("redis nodes=n1,n2", "trio"), (ONCE, "witness")], quick=1)
)
def test_host_that_has_missed_data_still_waits_after_a_rename(tmp_path: Path, script: str, cluster: str) -> None:
    story = set_up(tmp_path, script, cluster=cluster)
    world = story.cluster.world
    world.power_off(B)
    story.cluster.run(10)
    rename(story, tmp_path / "cluster.crm", "id=app")
    assert '<copies id="site" current="n1"' in story.cluster.answer("cib.query", {})["xml"]
    world.power_off(A)
    world.boot(B)
    story.cluster.run(40)
    assert not story.cluster.is_serving(B, "app")
    world.boot(A)
    story.expect_service()


def test_rename_of_a_stopped_database_keeps_the_record_of_its_data(tmp_path: Path) -> None:
    story = set_up(tmp_path, MARIADB, cluster="witness")
    story.type("node attribute n2 set app-data-status DISCONNECT")
    story.type("node standby n2")
    story.type("resource stop app-clone")
    story.cluster.service_id = "site"
    for line in ("configure rename app site", "node standby n1", "node online n2", "resource start app-clone"):
        story.cluster.crm(line)
    story.cluster.run(10)
    assert story.cluster.nodes_running("app") == [B]
    assert not story.cluster.is_serving(B, "app")
    shown = story.cluster.crm("configure show")[1]
    assert "site-data-status=DISCONNECT" in shown
    assert "reader_attribute=site-follows" in shown
