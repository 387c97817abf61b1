"""Tests of command forms that crmsh's users type: fail counts by operation, NAME=VALUE, and a move without a node."""

from __future__ import annotations

import pytest

from tests.unit.shell import shell_rig

NODE = "test-node-1"


def with_service(*answers: str) -> shell_rig.Shell:
    first = shell_rig.Shell()
    assert first.file("property stonith-enabled=false\nprimitive d Dummy op monitor interval=1min\ncommit\n", "configure")[0]
    return shell_rig.Shell(first.manager, answers)


def test_fail_count_is_set_by_operation_and_zero_clears_all() -> None:
    shell = with_service()

    def total_after(*words: str) -> str:
        assert shell.run("resource", "failcount", "d", "set", NODE, *words)[0]
        return shell.run("resource", "failcount", "d", "show", NODE)[1].split("=")[-1].strip()

    assert total_after("1", "monitor", "60") == "1"
    assert total_after("INFINITY", "stop", "0") == "INFINITY"
    assert total_after("100", "stop") == "101"
    assert "it has monitor_60000, stop_0" in shell.run("resource", "failcount", "d", "set", NODE, "5")[2]
    assert not shell.run("resource", "failcount", "d", "set", NODE, "5", "monitor", "soon")[0]
    assert "no such fail count" in shell.run("resource", "failcount", "d", "set", NODE, "0", "start", "0")[2]
    assert total_after("0") == "0"


def test_configure_set_adds_a_known_option_to_its_usual_set() -> None:
    shell = with_service()
    assert shell.run("configure", "set", "op-options.timeout", "101")[0]
    assert shell.manager.find(".//op_defaults/*[@id='op-options']/nvpair[@name='timeout'][@value='101']") is not None
    assert not shell.run("configure", "set", "op-options.timeuot", "101")[0]


def test_start_with_an_interval_causes_a_warning() -> None:
    assert "e: start cannot recur" in with_service().run("configure", "primitive", "e", "Dummy", "op", "start", "interval=5s")[2]


def test_configure_set_finds_an_operation_by_an_interval_in_another_unit() -> None:
    shell = with_service()
    assert shell.run("configure", "set", "d.monitor.60.timeout", "33s")[0]
    assert shell.manager.find(".//op[@timeout='33s']") is not None


@pytest.mark.parametrize(("level", "owner"), [("node", NODE), ("resource", "d")])
def test_attribute_may_be_given_as_name_and_value_in_one_word(level: str, owner: str) -> None:
    shell = with_service()
    assert shell.run(level, "utilization", owner, "set", "cpu=2")[0]
    assert shell.manager.find(".//utilization/nvpair[@name='cpu'][@value='2']") is not None


@pytest.mark.parametrize(("answers", "is_banned"), [((), True), (("y",), True), (("n",), False)])
def test_move_without_a_node_bans_unless_a_person_declines(answers: tuple[str, ...], is_banned: bool) -> None:
    shell = with_service(*answers)
    assert shell.run("resource", "move", "d")[0] == is_banned
    assert (shell.manager.find(".//rsc_location") is not None) == is_banned
    assert len(shell.questions) == len(answers)
