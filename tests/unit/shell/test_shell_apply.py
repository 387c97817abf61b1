"""Tests of `crm configure apply`: the cluster ends as the file says, except for what operators and agents have set."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from standfast.cib.change_format import Operation, OpKind
from standfast.crm_language.configuration import referenced_resource_ids
from tests.unit.shell.applying_shell import TEXT, UNCHANGED, WITHOUT_DATA, Cluster
from tests.unit.shell.circumstances import Restricted
from tests.unit.shell.shell_rig import SESSION, Shell

pytestmark = pytest.mark.not_repeated("restricted", "apply refuses a user who cannot see the whole configuration")


@pytest.fixture
def cluster(tmp_path: Path) -> Shell:
    made = Cluster(tmp_path / "cluster.crm")
    is_good, _, errors = made.apply(TEXT)
    assert is_good, errors
    return made


def test_second_run_commits_nothing(cluster: Cluster) -> None:
    assert "stonith-enabled=false" in cluster.shown()
    assert "no-quorum-policy=ignore" in cluster.shown()
    assert cluster.apply(TEXT) == (True, UNCHANGED, "")
    assert cluster.commits() == []


def test_check_shows_the_changed_value_and_the_plan_and_commits_nothing(cluster: Cluster) -> None:
    is_good, out, _ = cluster.apply(TEXT.replace("fake=1", "fake=2"), "--check")
    assert (is_good, cluster.session.custom_exit_code, cluster.commits()) == (False, 2, [])
    assert out.startswith("  primitive disk Dummy\n- \tparams fake=1\n+ \tparams fake=2\n\n")
    assert "vip" in out.partition("\n\n")[2]
    assert cluster.apply(TEXT, "--check") == (True, UNCHANGED, "")


@pytest.mark.parametrize(
    "command",
    [
        "node standby test-node-2",
        "node maintenance test-node-1",
        "node attribute test-node-1 set pgsql-data-status LATEST",
        "maintenance on",
        "resource stop db",
        "resource stop data",
        "resource unmanage vip",
        "resource maintenance data on",
        "resource move vip test-node-2",
        "resource ban data test-node-1",
        "configure location cli-drill-7f-vip vip inf: test-node-2",
        "configure location cli-roll-vip vip inf: test-node-2",
        "configure location db-awaits-copy-on-test-node-2 data -inf: test-node-2",
        "configure location drbd-fence-by-handler-r0-data data rule -inf: #uname ne test-node-1",
        "resource param db set state lrm://",
        "configure property last-lrm-refresh=17",
    ],
)
def test_everyday_command_is_no_difference_and_survives_a_change(cluster: Cluster, command: str) -> None:
    assert cluster.run(*command.split())[0]
    before = cluster.shown()
    assert cluster.apply(TEXT)[:2] == (True, UNCHANGED)
    assert cluster.apply(TEXT.replace("fake=1", "fake=2"))[0]
    assert sorted(cluster.shown().split()) == sorted(before.replace("fake=1", "fake=2").split())


def test_state_that_an_agent_keeps_in_a_property_set_stays(cluster: Cluster) -> None:
    xml = '<cluster_property_set id="mysql"><nvpair id="a" name="db_REPL_INFO" value="x"/></cluster_property_set>'
    cluster.session.cluster.apply([{"kind": "create", "scope": "crm_config", "xml": xml}])
    assert cluster.apply(TEXT.replace("property no-quorum-policy=ignore\n", ""))[0]
    assert "db_REPL_INFO=x" in cluster.shown()
    assert "no-quorum-policy" not in cluster.shown()


@pytest.mark.parametrize("command", ["apply", "apply --source site", "load replace"])
def test_saved_text_does_not_name_the_primary_of_its_day(cluster: Cluster, tmp_path: Path, command: str) -> None:
    def record(primary: str, status_of_first: str) -> None:
        pair = f'<nvpair id="a" name="db_REPL_INFO" value="{primary}"/>'
        xml = f'<crm_config><cluster_property_set id="mysql">{pair}</cluster_property_set></crm_config>'
        cluster.session.cluster.apply([{"kind": "modify", "scope": "crm_config", "xml": xml, "allow_create": True}])
        assert cluster.run("node", "attribute", "test-node-1", "set", "db-data-status", status_of_first)[0]

    record("test-node-1", "LATEST")
    (saved := tmp_path / "saved.crm").write_text(cluster.shown())
    record("test-node-2", "DISCONNECT")
    assert cluster.run("configure", *command.split(), str(saved))[0]
    assert "db-data-status=DISCONNECT" in cluster.shown()
    assert "db_REPL_INFO=test-node-2" in cluster.shown()


def test_exported_text_ends_neither_standby_nor_maintenance(cluster: Cluster) -> None:
    exported = f"{SESSION}node test-node-2 attributes standby=off\n"
    assert cluster.apply(exported)[0]
    assert cluster.run("maintenance", "on")[0]
    assert cluster.run("node", "standby", "test-node-2")[0]
    is_good, out, notices = cluster.apply(exported)
    assert (is_good, out) == (True, UNCHANGED)
    assert "the cluster keeps maintenance-mode=true" in notices
    assert "test-node-2 keeps standby=on" in notices


def test_text_that_keeps_fencing_on_cannot_delete_the_last_device(cluster: Cluster) -> None:
    """The Ansible role and the containers rely on this."""
    text = f"{TEXT}property stonith-enabled=true\n"
    device = '<primitive id="fence" class="stonith" type="fence_sbd"/>'
    cluster.session.cluster.apply([{"kind": "create", "scope": "resources", "xml": device}])
    assert cluster.run("configure", "property", "stonith-enabled=true")[0]
    is_good, _, errors = cluster.apply(text)
    assert (is_good, cluster.commits()) == (False, [])
    assert "the text has no fence device" in errors


def test_stated_target_role_wins(cluster: Cluster) -> None:
    for role in ("Stopped", "Started"):
        assert cluster.apply(TEXT.replace("db Dummy", f"db Dummy meta target-role={role}"))[0]
        assert f"target-role={role}" in cluster.shown()


def test_deleted_group_stops_first_without_the_address_that_was_tied_to_it(cluster: Cluster) -> None:
    assert cluster.run("resource", "ban", "data", "test-node-2")[0]
    assert cluster.apply(WITHOUT_DATA)[0]
    stop, deletion = cluster.commits()
    assert stop.count('value="Stopped"') == 2
    assert "rsc_colocation[@id='vip-with-data']" in stop
    assert "group[@id='data']" in deletion
    assert "data" not in cluster.shown()
    assert cluster.apply(WITHOUT_DATA)[1] == UNCHANGED


@pytest.mark.parametrize("clone", ["", "clone both data\n"])
def test_last_member_of_a_group_stops_outside_it_so_that_what_depends_on_the_group_runs_on(cluster: Cluster, clone: str) -> None:
    text = TEXT.replace("disk db", "disk db meta priority=1")
    text = text.replace("vip data", "vip both") + clone if clone else text
    assert cluster.apply(text)[0]
    cluster.manager.sticks.add("db")  # That ends the run after its first commit.
    shorter = text.replace("primitive db Dummy\n", "").replace("disk db", "disk")
    assert not cluster.apply(shorter)[0]
    groups = cluster.session.cluster.configuration().root.iter("group")
    assert [[each.get("id") for each in group.iter("primitive")] for group in groups] == [["disk"], ["db"]]
    assert "colocation vip-with-data" in cluster.shown()
    cluster.manager.sticks.clear()
    assert cluster.apply(shorter)[0]
    assert cluster.apply(shorter)[1] == UNCHANGED


def test_resources_that_stay_keep_their_ties_in_a_set_while_deleted_ones_stop(cluster: Cluster) -> None:
    staying = f"{WITHOUT_DATA}primitive web Dummy\n"
    assert cluster.apply(f"{staying}primitive disk Dummy\nprimitive db Dummy\norder o Mandatory: disk db vip web\n")[0]
    cluster.manager.sticks.add("db")  # That ends the run after its first commit.
    assert not cluster.apply(f"{staying}order o Mandatory: vip web\n")[0]
    orders = cluster.session.cluster.configuration().root.iter("rsc_order")
    assert sorted([each.get("id") for each in order.iter("resource_ref")] for order in orders) == [["disk", "db"], ["vip", "web"]]


@pytest.mark.parametrize("both", ["tag both disk db\n", "rsc_template both Dummy\n"])
@pytest.mark.parametrize(
    ("tie", "ties"),
    [
        ("order o Mandatory: both vip", [["disk", "vip"]]),
        ("colocation o inf: vip both", [["vip", "disk"]]),
        ("order o Mandatory: both web vip", [["db"], ["disk", "web", "vip"]]),
    ],
)
def test_deleted_resource_is_untied_from_what_depends_on_its_tag_or_template(
    cluster: Cluster, both: str, tie: str, ties: list[list[str]]
) -> None:
    agent = "Dummy" if both.startswith("tag") else "@both"
    text = f"{WITHOUT_DATA}primitive web Dummy\nprimitive disk {agent}\nprimitive db {agent}\n{both}{tie}\n"
    assert cluster.apply(text)[0]
    cluster.manager.sticks.add("db")  # That ends the run after its first commit.
    shorter = text.replace(f"primitive db {agent}\n", "").replace("disk db", "disk")
    assert "db did not stop" in cluster.apply(shorter)[2]
    assert sorted(referenced_resource_ids(each.element) for each in cluster.session.cluster.configuration().constraints()) == ties
    cluster.manager.sticks.clear()
    assert cluster.apply(shorter)[0]
    assert cluster.apply(shorter)[1] == UNCHANGED


@pytest.mark.parametrize("command", ["resource unmanage db", "maintenance on"])
def test_resource_that_an_operator_has_in_hand_is_not_deleted(cluster: Cluster, command: str) -> None:
    assert cluster.run(*command.split())[0]
    is_good, _, errors = cluster.apply(WITHOUT_DATA)
    assert (is_good, cluster.commits()) == (False, [])
    assert "db is not deleted" in errors


def test_resource_that_does_not_stop_is_not_deleted(cluster: Cluster) -> None:
    cluster.manager.sticks.add("db")
    is_good, _, errors = cluster.apply(WITHOUT_DATA)
    assert not is_good
    assert "db did not stop" in errors
    assert "primitive db" in cluster.shown()


@pytest.mark.parametrize(
    "text",
    [TEXT.replace("primitive disk Dummy params fake=1\n", "").replace("data disk", "data"), TEXT.replace(" vip ", " front ")],
)
def test_first_member_of_a_group_and_a_renamed_address_are_not_stopped_beforehand(cluster: Cluster, text: str) -> None:
    assert cluster.apply(text)[0]
    (commit,) = cluster.commits()
    assert "Stopped" not in commit


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("# nothing\n", "defines no object"),
        (TEXT.replace("property stonith-enabled=false\n", ""), "stonith-enabled=false"),
        (TEXT.replace("fake=1", "fkae=1"), "fkae"),
        (TEXT.replace("data disk db", "data disk bd"), "bd"),
    ],
)
def test_faulty_text_changes_nothing_and_is_an_error_even_with_check(cluster: Cluster, text: str, message: str) -> None:
    for options in ((), ("--check",)):
        is_good, _, errors = cluster.apply(text, *options)
        assert (is_good, cluster.session.custom_exit_code, cluster.commits()) == (False, 0, [])
        assert message in errors


def test_changed_password_is_reported_without_its_value(cluster: Cluster) -> None:
    text = TEXT.replace("db Dummy", "db Dummy meta password={}")
    assert "hunter" not in cluster.apply(text.format("hunter1"))[1]
    out = cluster.apply(text.format("hunter2"))[1]
    assert "a hidden value of db changes" in out
    assert "hunter" not in out
    assert cluster.manager.find("resources//nvpair[@value='hunter2']") is not None


def test_standby_that_arrives_during_the_commit_stays(cluster: Cluster) -> None:
    xml = '<instance_attributes id="n"><nvpair id="s" name="standby" value="on"/></instance_attributes>'
    cluster.manager.before_apply = [Operation(OpKind("modify"), "nodes", "", f'<node id="2886729748">{xml}</node>')]
    assert cluster.apply(TEXT.replace("fake=1", "fake=2"))[0]
    assert cluster.manager.standby("test-node-2")


def test_json_has_each_statement_before_and_after(cluster: Cluster) -> None:
    cluster.session.options.wants_json = True
    result = json.loads(cluster.apply(f"{TEXT}primitive new Dummy\n")[1])
    assert result["changed"] is True
    assert result["objects"] == [{"id": "new", "before": "", "after": "primitive new Dummy"}]
    assert any("new" in line for line in result["plan"])


def test_user_from_whom_a_resource_is_hidden_cannot_apply(cluster: Cluster) -> None:
    cluster.manager.circumstance = Restricted()
    is_good, _, errors = cluster.apply(WITHOUT_DATA)
    assert not is_good
    assert "apply needs the whole configuration" in errors
    assert cluster.commits() == []
