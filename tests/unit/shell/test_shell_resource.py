"""Tests of the output and the CIB changes of `crm resource` and `crm node`."""

from __future__ import annotations

import io
import json
import threading
import time
from collections.abc import Iterator
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from standfast.lab.lab_network import wait_until
from standfast.shell.editing import resource_moves
from standfast.shell.running_cluster import _active_resource_ids
from standfast.shell.shell_output import Output
from standfast.shell.wait_for_cluster import ActionProgressPrinter, progress_line
from tests.unit.shell.shell_rig import NOW_S, SESSION, Shell

CLEAR = "Use `crm resource clear ha-vip` to remove this constraint"
GROUP = (
    "primitive a Dummy\nprimitive b Dummy meta target-role=Stopped\ngroup g a b\nprimitive c Dummy\nclone cl c\ntag t ha-vip c\n"
)


def configured(text: str = SESSION, answers: tuple[str, ...] = (), **options: bool) -> Shell:
    shell = Shell(None, answers, **options)
    assert shell.file(text, "configure")[0]
    shell.session.has_ended = False
    shell.manager.requests.clear()
    return shell


def shown(shell: Shell, *names: str) -> str:
    return shell.run("configure", "show", *names)[1]


def test_resource_stop_and_start_set_the_target_role() -> None:
    shell = configured()
    assert shell.run("resource", "stop", "ha-vip") == (True, "", "")
    assert "target-role=Stopped" in shown(shell, "ha-vip")
    assert "Stopped" in shell.run("resource", "status")[1]
    assert shell.run("resource", "start", "ha-vip")[0]
    assert shell.run("resource", "locate", "ha-vip")[1] == "resource ha-vip is running on: test-node-1\n"


def test_start_and_stop_set_target_role_on_group_members_clones_and_tagged_resources() -> None:
    shell = configured(SESSION + GROUP)
    good, _, err = shell.run("resource", "start", "g")
    assert good
    assert err == "INFO: b keeps its own target-role=Stopped: crm resource start b\n"
    assert shell.run("resource", "start", "b")[0]
    assert "primitive b Dummy \\\n\tmeta target-role=Started" in shown(shell, "b"), "a member has its own"
    assert shell.run("resource", "stop", "c")[0]
    assert shown(shell, "c", "cl") == "primitive c Dummy\nclone cl c \\\n\tmeta target-role=Stopped\n", "a clone is stopped whole"
    assert shell.run("resource", "stop", "t")[0]
    assert "target-role=Stopped" in shown(shell, "ha-vip")


def test_target_role_of_a_group_member_is_cleared_only_if_it_conflicts_with_the_command() -> None:
    shell = configured(SESSION + GROUP + "rsc_defaults maintenance=true\n")
    assert shell.run("resource", "start", "b")[0]
    _, _, err = shell.run("resource", "stop", "g")
    assert err.splitlines() == [
        "INFO: removed target-role=Started of b, which conflicted",
        (
            "INFO: rsc_defaults has maintenance=true: the cluster neither starts nor stops g before crm configure rsc_defaults"
            " maintenance=false"
        ),
    ]
    assert "target-role" not in shown(shell, "b")
    shell.run("resource", "stop", "b")
    assert shell.run("resource", "restart", "g")[0]
    assert "target-role=Stopped" in shown(shell, "b"), "a restart ends as it began"
    _, _, err = shell.run("resource", "manage", "ha-vip")
    assert err == "INFO: rsc_defaults has maintenance=true, which stays: crm configure rsc_defaults maintenance=false\n"
    shell.run("configure", "property", "maintenance-mode=true")
    assert "maintenance-mode is on" in shell.run("resource", "start", "g")[2]


def test_forced_start_and_manage_override_the_settings_of_group_members() -> None:
    shell = configured(SESSION + GROUP)
    shell.run("resource", "stop", "b")
    shell.run("resource", "maintenance", "b", "on")
    shell.session.options.is_forced = True
    assert shell.run("resource", "start", "g")[0]
    assert "target-role" not in shown(shell, "b")
    assert shell.run("resource", "manage", "g")[2] == "INFO: removed maintenance=true of b, which conflicted\n"


def test_resource_restart_waits_between_stop_and_start() -> None:
    shell = configured()
    good, _, err = shell.run("resource", "restart", "ha-vip")
    assert good
    assert "ordering ha-vip to stop" in err
    assert "ordering ha-vip to start" in err
    assert [r["verb"] for r in shell.manager.requests if r["verb"] in ("cib.apply", "wait")] == ["cib.apply", "wait", "cib.apply"]
    assert "target-role=Started" in shown(shell, "ha-vip")


def test_manage_unmanage_and_maintenance_set_their_meta_attributes() -> None:
    shell = configured()
    assert shell.run("resource", "unmanage", "ha-vip")[0]
    assert "is-managed=false" in shown(shell, "ha-vip")
    assert shell.run("resource", "maintenance", "ha-vip", "on") == (True, "", ""), "both tell the cluster to leave it alone"
    _, _, err = shell.run("resource", "manage", "ha-vip")
    assert err == "INFO: ha-vip has maintenance=true, which stays: crm resource maintenance ha-vip off\n"
    assert shell.run("resource", "maintenance", "ha-vip", "off") == (True, "", "")
    assert not shell.run("resource", "maintenance", "ha-vip", "perhaps")[0]


def test_stopping_an_unmanaged_resource_prints_a_notice() -> None:
    shell = configured()
    shell.run("resource", "unmanage", "ha-vip")
    _, _, err = shell.run("resource", "stop", "ha-vip")
    assert err == (
        "INFO: ha-vip has is-managed=false: the cluster neither starts nor stops ha-vip before crm resource manage ha-vip\n"
    )


def test_ending_maintenance_keeps_an_unmanaged_resource_unmanaged() -> None:
    shell = configured()
    shell.run("resource", "unmanage", "ha-vip")
    shell.run("resource", "maintenance", "ha-vip", "on")
    _, _, err = shell.run("resource", "maintenance", "ha-vip", "off")
    assert err == "INFO: ha-vip has is-managed=false, which stays: crm resource manage ha-vip\n"
    assert "is-managed=false" in shown(shell, "ha-vip")


def test_resource_move_warns_that_its_constraint_remains_until_cleared() -> None:
    shell = configured()
    good, out, err = shell.run("resource", "move", "ha-vip", "test-node-2")
    assert (good, out) == (True, "")
    assert err.splitlines() == [
        "INFO: Move constraint created for ha-vip to test-node-2",
        "INFO: the constraint cli-prefer-ha-vip stays until it is removed. " + CLEAR,
    ]
    assert shell.run("resource", "move", "ha-vip", "test-node-2")[2] == (
        "ERROR: resource.move: Requested item already exists: ha-vip is running on test-node-2 (crm resource locate ha-vip)\n"
    )
    assert shell.run("resource", "constraints", "ha-vip")[1].splitlines()[:2] == [
        "Locations:",
        "  * Node test-node-2 (score=INFINITY, id=cli-prefer-ha-vip, rsc=ha-vip)",
    ]
    assert shell.run("resource", "move", "ha-vip", "test-node-1")[0]
    assert len(shell.manager.tree().findall("configuration/constraints/rsc_location")) == 1, "the earlier move is replaced"


@pytest.mark.parametrize("state", ["offline", "in standby"])
def test_move_to_an_offline_or_standby_node_prints_a_warning(state: str, monkeypatch: pytest.MonkeyPatch) -> None:
    shell = configured()
    situation = shell.manager.situation()
    here, there = situation.nodes
    gone = replace(there, online=state != "offline", standby=state == "in standby")
    monkeypatch.setattr(shell.manager, "situation", lambda: replace(situation, nodes=(here, gone)))
    good, _, err = shell.run("resource", "move", "ha-vip", "test-node-2")
    assert good
    assert err.startswith(
        f"WARNING: test-node-2 is {state}: ha-vip moves there once it is back. crm resource clear ha-vip undoes that\n"
    )
    assert "WARNING" not in shell.run("resource", "move", "ha-vip", "test-node-1", "force")[2]


def test_move_without_a_node_bans_the_resource_from_its_current_node() -> None:
    shell = configured()
    good, _, err = shell.run("resource", "move", "ha-vip")
    assert good
    assert "WARNING: Creating rsc_location constraint 'cli-ban-ha-vip-on-test-node-1' with a score of -INFINITY" in err
    found = shell.manager.find("constraints/rsc_location")
    assert found is not None
    wanted = {
        "id": "cli-ban-ha-vip-on-test-node-1",
        "rsc": "ha-vip",
        "role": "Started",
        "node": "test-node-1",
        "score": "-INFINITY",
    }
    assert dict(found.attrib) == wanted
    assert shell.run("resource", "locate", "ha-vip")[1] == "resource ha-vip is running on: test-node-2\n"
    assert shell.run("resource", "stop", "ha-vip")[0]
    good, _, err = shell.run("resource", "ban", "ha-vip")
    assert not good
    assert "active in 0 locations" in err


def test_forced_move_also_bans_the_resource_from_its_previous_node() -> None:
    shell = configured()
    good, _, err = shell.run("resource", "move", "ha-vip", "test-node-2", "force")
    assert good
    assert "WARNING: Creating rsc_location constraint 'cli-ban-ha-vip-on-test-node-1'" in err
    assert [line for line in shown(shell).splitlines() if line.startswith("location")] == [
        "location cli-ban-ha-vip-on-test-node-1 ha-vip role=Started -inf: test-node-1",
        "location cli-prefer-ha-vip ha-vip role=Started inf: test-node-2",
    ]
    assert shell.run("resource", "move", "ha-vip", "test-node-2", "force")[0], "to pin it where it is"
    assert shell.run("resource", "clear", "ha-vip")[2].endswith("cli-prefer-ha-vip, cli-ban-ha-vip-on-test-node-1\n")


def test_move_without_a_node_bans_a_promotable_clone_from_its_promoted_node(monkeypatch: pytest.MonkeyPatch) -> None:
    shell = configured()
    places = {"test-node-1": True, "test-node-2": False}
    monkeypatch.setattr(type(shell.session.cluster), "promotion_by_active_node", lambda _cluster, _name: dict(places))
    _, _, err = shell.run("resource", "move", "ha-vip", "force")
    assert "Ban constraint created for ha-vip to test-node-1" in err


def test_move_with_a_lifetime_creates_a_constraint_with_an_expiry_date() -> None:
    shell = configured()
    good, out, err = shell.run("resource", "move", "ha-vip", "test-node-2", "PT5M")
    assert good
    assert out == "Migration will take effect until: 2026-11-18 11:11:40Z\n"
    assert "holds until 2026-11-18 11:11:40Z" in err
    assert NOW_S == 1_795_000_000
    assert shown(shell, "cli-prefer-ha-vip") == (
        "location cli-prefer-ha-vip ha-vip role=Started \\\n"
        '\trule #uname string:eq test-node-2 and date lt "2026-11-18 11:11:40Z"\n'
    )
    found = shell.manager.find("constraints/rsc_location/rule")
    assert found is not None
    assert [element.get("id") for element in found.iter()] == [
        "cli-prefer-rule-ha-vip",
        "cli-prefer-expr-ha-vip",
        "cli-prefer-lifetime-end-ha-vip",
    ]
    assert shell.run("resource", "ban", "ha-vip", "test-node-1", "P1M")[0]
    good, _, err = shell.run("resource", "unban", "ha-vip")
    assert "cli-prefer-ha-vip, cli-ban-ha-vip-on-test-node-1" in err
    assert "there were no migration constraints" in shell.run("resource", "clear", "ha-vip")[2]


@pytest.mark.parametrize(
    ("words", "sentence"),
    [
        (("move", "nosuch", "test-node-1"), "Resource 'nosuch' not found"),
        (("move", "ha-vip", "nosuch"), 'Node "nosuch" is not a cluster node'),
        (("move", "ha-vip", "test-node-2", "soon"), "is not a lifetime"),
        (("move",), "usage: move"),
        (("stop",), "Expected at least one resource"),
        (("stop", "nosuch"), "Resource 'nosuch' not found"),
        (("stop", "ha-vpi"), "Resource 'ha-vpi' not found (did you mean ha-vip?)"),
        (("move", "ha-vip", "test-node-3"), "(did you mean test-node-2?)"),
        (("status", "nosuch"), "Resource 'nosuch' not found"),
        (("sto", "ha-vip"), "did you mean stop?"),
        (("strat", "ha-vip"), "did you mean start"),
        (("s", "ha-vip"), "it is ambiguous"),
        (("promote", "ha-vip"), "not a promotable resource"),
        (("param", "ha-vip", "set", "ip"), "usage: param"),
        (("param", "nosuch", "show", "ip"), "Resource 'nosuch' not found"),
        (("failcount", "ha-vip", "set", "test-node-1", "3"), "does not have one fail count"),
        (("cleanup", "a", "b", "c"), "usage: cleanup"),
    ],
)
def test_invalid_resource_command_prints_an_error_and_changes_nothing(words: tuple[str, ...], sentence: str) -> None:
    shell = configured()
    good, out, err = shell.run("resource", *words)
    assert not good
    assert out == ""
    assert sentence in err
    assert err.startswith("ERROR: resource.")
    assert "cib.apply" not in [request["verb"] for request in shell.manager.requests]


def test_banning_a_cloned_primitive_constrains_its_clone() -> None:
    shell = configured(SESSION + GROUP)
    good, _, err = shell.run("resource", "ban", "c", "test-node-1")
    assert good, err
    assert shell.manager.find("constraints/rsc_location[@rsc='cl']") is not None
    assert shell.run("resource", "clear", "c")[0]
    assert shell.manager.find("constraints/rsc_location") is None


def test_move_with_wait_shows_progress_and_checks_the_destination() -> None:
    shell = configured(waits=True)
    good, _, err = shell.run("resource", "move", "ha-vip", "test-node-2")
    assert good
    lines = err.splitlines()
    assert "  stop ha-vip on test-node-1 ..." in lines
    assert "  stop ha-vip on test-node-1: done" in lines
    assert lines[-1] == "INFO: ha-vip is running on test-node-2"
    assert "wait" in [request["verb"] for request in shell.manager.requests]
    shell.manager.sticks.add("ha-vip")
    good, _, err = shell.run("resource", "move", "ha-vip", "test-node-1")
    assert not good
    assert "ha-vip did not move to test-node-1: it is on test-node-2" in err


@pytest.mark.parametrize("words", [("move", "ha-vip", "test-node-2"), ("move", "ha-vip"), ("ban", "ha-vip")])
def test_move_fails_if_part_of_a_group_does_not_start_again(words: tuple[str, ...], monkeypatch: pytest.MonkeyPatch) -> None:
    """The group's disk is mounted on the new host, but its server fails to start there."""
    shell = configured(waits=True)
    states = [frozenset({"ha-vip", "b", "c"}), frozenset({"ha-vip"})]
    monkeypatch.setattr(type(shell.session.cluster), "promotion_by_active_node", lambda _cluster, _name: {"test-node-1": False})
    monkeypatch.setattr(type(shell.session.cluster), "running_resource_ids", lambda _cluster: states.pop(0))
    good, _, err = shell.run("resource", *words)
    assert not good
    assert "b, c ran before, and do not run now (crm resource clear ha-vip lets it go back; crm resource why b)" in err


def test_move_of_a_promotable_clone_reports_where_it_is_promoted(monkeypatch: pytest.MonkeyPatch) -> None:
    """PostgreSQL's old primary does not restart by itself, so a clone with a single instance left is still a success."""
    shell = configured(waits=True)
    cluster = type(shell.session.cluster)
    before, after = {"test-node-1": True, "test-node-2": False}, {"test-node-2": True}

    def instances(nodes: dict[str, bool]) -> dict[str, Any]:
        copies = [{"id": f"db:{number}", "active": name in nodes} for number, name in enumerate(before)]
        return {"situation": {"resources": [{"id": "ha-vip", "active": len(nodes) == 2, "children": copies}]}}

    for words in (("ha-vip", "test-node-2"), ("ha-vip",)):
        places, states = [before, after], [instances(before), instances(after)]
        monkeypatch.setattr(cluster, "promotion_by_active_node", lambda _cluster, _name, places=places: places.pop(0))
        monkeypatch.setattr(
            cluster, "running_resource_ids", lambda _cluster, states=states: _active_resource_ids(states.pop(0)["situation"])
        )
        monkeypatch.setattr(resource_moves, "_warn_if_target_unavailable", lambda *_: None)
        good, _, err = shell.run("resource", "move", *words)
        assert good, err
        assert err.splitlines()[-1] == "INFO: ha-vip is promoted on test-node-2"
    monkeypatch.setattr(cluster, "promotion_by_active_node", lambda _cluster, _name: before)
    monkeypatch.setattr(cluster, "running_resource_ids", lambda _cluster: frozenset())
    good, _, err = shell.run("resource", "move", "ha-vip", "test-node-2")
    assert not good
    assert "ha-vip did not move to test-node-2: it is promoted on test-node-1" in err


def test_resource_attributes_can_be_set_shown_and_deleted() -> None:
    shell = configured()
    assert (
        shell.run("resource", "meta", "ha-vip", "set", "priority", "5")[1]
        == "Set 'ha-vip' option: id=ha-vip-meta_attributes-priority set=ha-vip-meta_attributes name=priority value=5\n"
    )
    assert shell.run("resource", "meta", "ha-vip", "set", "priority", "5")[1] == (
        "Set 'ha-vip' option: id=ha-vip-meta_attributes-priority name=priority value=5\n"
    )
    assert shell.run("resource", "meta", "ha-vip", "show", "priority")[1] == "5\n"
    assert shell.run("resource", "meta", "ha-vip", "delete", "priority")[1] == (
        "Deleted 'ha-vip' option: id=ha-vip-meta_attributes-priority name=priority\n"
    )
    assert shell.run("resource", "utilization", "ha-vip", "set", "cpu", "3")[1].startswith(
        "Set 'ha-vip' option: id=ha-vip-utilization-cpu"
    )
    assert shell.run("resource", "param", "ha-vip", "show", "ip")[1] == "172.16.0.100\n"
    for kind in ("param", "meta", "utilization"):
        answer = shell.run("resource", kind, "ha-vip", "show", "zz")
        assert answer == (True, "", "Attribute 'zz' not found for 'ha-vip'\n"), "an answer, as crmsh has it"


def test_meta_attribute_of_a_cloned_primitive_is_set_on_its_clone() -> None:
    shell = configured()
    assert shell.run("configure", "primitive", "d", "Dummy")[0]
    assert shell.run("configure", "clone", "c", "d")[0]
    assert shell.run("resource", "meta", "d", "set", "priority", "5")[1].splitlines() == [
        "Performing update of 'priority' on 'c', the parent of 'd'",
        "Set 'c' option: id=c-meta_attributes-priority set=c-meta_attributes name=priority value=5",
    ]
    assert shell.manager.find("resources/clone/meta_attributes/nvpair[@name='priority']") is not None


def test_cleanup_and_refresh_call_the_manager_and_print_the_result() -> None:
    shell = configured()
    assert shell.run("resource", "cleanup", "ha-vip")[1] == "Cleaned up ha-vip on test-node-1\n"
    _, text, _ = shell.run("resource", "refresh", "ha-vip", "test-node-1")
    assert text.splitlines()[-2:] == ["Waiting for 1 reply from the controller", "... got reply (done)"], "scripts wait for it"
    request = next(r for r in shell.manager.requests[::-1] if r["verb"] == "resource.cleanup")
    assert (request["resource"], request["node"], request["refresh"]) == ("ha-vip", "test-node-1", True)
    assert request["whole"], "a member is cleaned up with its group, as crm_resource does"
    for force in ("force", "--force"):
        assert shell.run("resource", "cleanup", "ha-vip", force)[0]
        request = next(r for r in shell.manager.requests[::-1] if r["verb"] == "resource.cleanup")
        assert (request["whole"], "node" in request) == (False, False)
    shell = configured("")
    assert shell.run("resource", "cleanup")[1] == "There was nothing to clean up\n"


def test_failcount_can_be_shown_set_and_deleted() -> None:
    shell = configured()
    xml = (
        '<node_state id="2886729738"><transient_attributes id="2886729738">'
        '<instance_attributes id="status-2886729738"><nvpair id="s1" name="fail-count-ha-vip#monitor_10000" value="2"/>'
        '<nvpair id="s2" name="fail-count-ha-vip2" value="9"/></instance_attributes></transient_attributes></node_state>'
    )
    steps = [{"kind": "modify", "scope": "status", "allow_create": True, "xml": xml}]
    shell.session.cluster.apply(steps)
    assert (
        shell.run("resource", "failcount", "ha-vip", "show", "test-node-1")[1] == "scope=status  name=fail-count-ha-vip value=2\n"
    )
    assert shell.run("resource", "failcount", "ha-vip", "set", "test-node-1", "0")[0]
    assert (
        shell.run("resource", "failcount", "ha-vip", "show", "test-node-1")[1] == "scope=status  name=fail-count-ha-vip value=0\n"
    )
    assert shell.run("resource", "failcount", "ha-vip", "delete", "test-node-1")[0]


def test_resource_status_json_lists_ids_and_nodes() -> None:
    value = json.loads(configured().run("resource", "status", "-o", "json")[1])
    assert value[0]["id"] == "ha-vip"
    assert value[0]["nodes"] == ["test-node-1"]


# ---- nodes -------------------------------------------------------------------------------------------------------------


def test_node_show_prints_nodes_with_their_attributes() -> None:
    shell = configured()
    assert shell.run("node", "show")[1] == "test-node-1(2886729738): member\ntest-node-2(2886729748): member\n"
    assert shell.run("node", "standby", "test-node-1")[2] == "INFO: standby node test-node-1\n"
    assert shell.run("node", "show", "test-node-1")[1] == "test-node-1(2886729738): member\n\tstandby=on\n"
    found = shell.manager.find("nodes/node/instance_attributes")
    assert found is not None
    assert (found.get("id"), found[0].get("id")) == ("nodes-2886729738", "nodes-2886729738-standby")
    assert json.loads(shell.run("node", "show", "-o", "json")[1])[0]["attributes"] == {"standby": "on"}
    assert shell.run("node", "online", "test-node-1")[0]
    assert shell.run("node", "show", "test-node-1")[1].endswith("standby=off\n")
    assert not shell.run("node", "show", "nosuch")[0]


def test_standby_with_lifetime_reboot_is_a_transient_attribute() -> None:
    shell = configured()
    assert shell.run("node", "standby", "test-node-1", "reboot")[0]
    assert shell.manager.find("nodes/node/instance_attributes") is None
    assert "Node test-node-1: standby" in shell.run("status")[1]
    assert shell.run("node", "show", "test-node-1")[1].endswith("\tstandby=on until it leaves the cluster\n")
    assert shell.run("node", "online", "test-node-1")[0]
    assert "standby" not in shell.run("status")[1]


def test_node_standby_acts_on_the_local_node_by_default_or_on_all_nodes_at_once() -> None:
    shell = configured()
    assert "standby node test-node-1" in shell.run("node", "standby")[2]
    assert shell.run("node", "online", "--all")[2].count("online node") == 2
    shell.manager.requests.clear()
    assert shell.run("node", "standby", "--all")[2].count("standby node") == 2
    changes = [request for request in shell.manager.requests if request["verb"] == "cib.apply"]
    assert len(changes) == 1, "at once: else one node hands its resources to the next"
    assert not shell.run("node", "standby", "nosuch")[0]
    assert not shell.run("node", "stand", "test-node-1")[0], "spelt out"


def test_node_attributes_can_be_set_shown_and_deleted() -> None:
    shell = configured()
    assert shell.run("node", "attribute", "test-node-1", "set", "site", "a")[0]
    assert shell.run("node", "attribute", "test-node-1", "show", "site")[1] == "scope=nodes  name=site value=a\n"
    assert shell.run("node", "attribute", "test-node-1", "delete", "site")[1] == (
        "Deleted nodes attribute: id=nodes-2886729738-site name=site\n"
    )
    assert not shell.run("node", "attribute", "test-node-1", "show", "site")[0]
    assert shell.run("node", "utilization", "test-node-1", "set", "cpu", "4")[0]
    assert "utilization cpu=4" in shown(shell, "test-node-1")
    assert shell.run("node", "status-attr", "test-node-1", "set", "pingd", "100")[0]
    assert shell.run("node", "status_attr", "test-node-1", "show", "pingd")[1] == "scope=status  name=pingd value=100\n"
    assert shell.run("node", "status-attr", "test-node-1", "delete", "pingd")[0]
    assert not shell.run("node", "status-attr", "test-node-1", "show", "pingd")[0]


def test_node_maintenance_and_ready_set_the_maintenance_attribute() -> None:
    shell = configured()
    assert shell.run("node", "maintenance", "test-node-2")[0]
    assert "attributes maintenance=true" in shown(shell, "test-node-2")
    assert shell.run("node", "ready", "test-node-2")[0]
    assert "attributes maintenance=off" in shown(shell, "test-node-2")
    assert "node test-node-2 deleted" in shell.run("node", "delete", "test-node-2")[2]


@pytest.mark.parametrize(
    ("event", "line"),
    [
        ({"kind": "action", "operation": "start", "resource": "v", "node": "n", "state": "started"}, "  start v on n ..."),
        (
            {"kind": "action", "operation": "start", "resource": "v", "node": "n", "state": "done", "rc": 0},
            "  start v on n: done",
        ),
        (
            {"kind": "action", "operation": "stop", "resource": "v", "node": "n", "state": "done", "rc": 1, "reason": "busy"},
            "  stop v on n: rc 1 (busy)",
        ),
        (
            {"kind": "action", "operation": "monitor", "resource": "v", "node": "n", "state": "done", "rc": 7},
            "  probe v on n: not running",
        ),
        ({"kind": "action", "operation": "monitor", "interval_ms": 10000, "resource": "v", "node": "n", "state": "done"}, ""),
        ({"kind": "transition", "state": "aborted"}, "  the situation has changed: replanning"),
        ({"kind": "view", "members": ["a", "b"], "quorate": False}, "  members: a b (no quorum)"),
        ({"kind": "cib"}, ""),
    ],
)
def test_cluster_events_are_formatted_as_progress_lines(event: dict[str, object], line: str) -> None:
    assert progress_line(event) == line


@pytest.mark.timed
def test_progress_prints_repeated_reminders_for_a_slow_stop() -> None:
    ends, rests, err = threading.Event(), threading.Event(), io.StringIO()
    stop = {"kind": "action", "operation": "stop", "resource": "db", "node": "n1", "interval_ms": 0}

    def stream() -> Iterator[dict[str, Any]]:
        yield {}
        yield {**stop, "resource": "ip", "state": "started"}
        yield {**stop, "resource": "ip", "state": "done", "rc": 0}
        yield {**stop, "state": "started"}
        rests.wait(10)
        time.sleep(0.1)
        yield {**stop, "state": "done", "rc": 0}
        ends.wait(10)

    cluster: Any = SimpleNamespace(events=lambda _timeout_s: (stream(), ends.set))
    progress = ActionProgressPrinter(cluster, Output(io.StringIO(), err, is_interactive=True, environment={}), reminder_s=0.05)
    progress.start()
    wait_until("two reminders", lambda: err.getvalue().count("stop db on n1: 0 s so far") >= 2, 10)
    rests.set()
    progress.stop()
    assert "ip on n1: 0 s" not in err.getvalue()
    assert err.getvalue().endswith("stop db on n1: done\n"), "also where the cluster's rest is known before"


def test_resource_stop_waits_for_the_cluster_only_in_an_interactive_shell() -> None:
    """In a script, the commands return immediately, as in crmsh."""
    shell = configured()
    for is_interactive in (False, True):
        shell.session.output.is_interactive = is_interactive
        shell.manager.requests.clear()
        assert shell.run("resource", "stop", "ha-vip")[0]
        assert ("wait" in [request["verb"] for request in shell.manager.requests]) == is_interactive


@pytest.mark.parametrize("value", ["true", "yes", "1"])
def test_clone_counts_as_promotable_for_any_spelling_of_true(value: str) -> None:
    shell = configured(SESSION + f"primitive s Dummy\nclone cs s meta promotable={value}\n")
    good, _, err = shell.run("resource", "demote", "cs")
    assert good, err


def test_meta_show_prints_the_effective_value_of_an_attribute_that_is_set_twice() -> None:
    """Among sets with the same score, the last one takes effect."""
    shell = configured(SESSION + "primitive d Dummy meta priority=1 meta priority=2\n")
    assert shell.run("resource", "meta", "d", "show", "priority")[1] == "2\n"
