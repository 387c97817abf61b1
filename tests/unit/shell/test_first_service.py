"""Tests `crm script run service`. tests/packages/try_first_service.py types it on hosts with systemd and nginx."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest
from lxml import etree

from standfast.base.report import Refused
from standfast.client.cib_file import CibFile
from standfast.diagnosis.readiness_report import UnitKind, UnitState
from standfast.executor.agent_metadata import AgentMetadata
from standfast.shell.editing import service_steps
from standfast.shell.editing.change_preview import commit_change, preview_change
from standfast.shell.running_cluster import RunningCluster
from standfast.tools.pacemaker import crm_simulate
from standfast.web import changes, crm_commands
from tests.unit.shell import shell_rig
from tests.unit.shell.configured_shell import configured, ids
from tests.unit.shell.shell_rig import Shell

pytestmark = pytest.mark.usefixtures("without_data_gate")

ONE, TWO = "test-node-1", "test-node-2"


@pytest.fixture(autouse=True)
def units(monkeypatch: pytest.MonkeyPatch) -> dict[str, UnitState]:
    """Return what each node says about any unit."""
    states = dict.fromkeys((ONE, TWO), UnitState("loaded"))
    monkeypatch.setattr(service_steps, "unit_state_by_node", lambda _, unit, nodes: {n: states[n] for n in nodes if n in states})
    monkeypatch.setattr(service_steps, "EARLY_CRASH_WAIT_S", 0)
    for unit in ("shop", "mail", "shop@eu.service", "shop@-", "nginx", "haproxy"):
        monkeypatch.setitem(shell_rig.INSTALLED, ("systemd", "", unit), AgentMetadata(unit))
    return states


def add(shell: Shell, words: str) -> tuple[bool, str, str]:
    return shell.run("script", "run", "service", *words.split())


def shown(shell: Shell) -> str:
    return shell.run("configure", "show")[1]


@pytest.mark.parametrize("words", ["unit=shop", "unit=shop runs=everywhere", f"unit=shop@eu.service nodes={ONE}"])
def test_printed_commands_make_the_same_configuration_and_a_second_run_changes_nothing(words: str) -> None:
    shell, by_hand = configured(), configured()
    good, out, err = add(shell, words)
    assert good, err
    *commands, result = out.replace("\\\n", "").splitlines()
    assert result.endswith(f"runs on {ONE}. ha-vip runs on {ONE}.")
    for command in commands:
        assert by_hand.run(*shlex.split(command, comments=True)[1:])[0]
    assert add(shell, words)[0]
    assert shown(shell) == shown(by_hand)


@pytest.mark.parametrize("load_state", ["not-found", "masked", "bad-setting", "no-systemd"])
def test_unit_that_a_node_cannot_start_is_refused_unless_that_node_is_left_out(units: dict, load_state: str) -> None:
    shell = configured()
    units[TWO] = UnitState(load_state)
    good, _, err = add(shell, "unit=shop")
    assert (good, ids(shell)) == (False, {"ha-vip"})
    assert f"on {TWO}" in err
    assert add(shell, f"unit=shop nodes={ONE}")[0]


def test_start_at_boot_and_a_silent_node_are_warnings(units: dict) -> None:
    units[ONE] = UnitState("loaded", starts_at_boot=True)
    del units[TWO]
    good, _, err = add(configured(), "unit=shop")
    assert good
    assert f"shop also starts at boot on {ONE}" in err
    assert f"shop was not checked on {TWO}" in err


def test_unit_that_the_cluster_could_not_control_is_refused_with_the_right_one(units: dict) -> None:
    shell = configured()
    units[TWO] = UnitState("loaded", kind=UnitKind.UMBRELLA, members=("shop@-.service",))
    good, _, err = add(shell, "unit=shop")
    assert (good, ids(shell)) == (False, {"ha-vip"})
    assert "use unit=shop@-" in err
    units[TWO] = UnitState("loaded", triggers=("shop.socket",))
    assert not add(shell, "unit=shop@-")[0]
    assert add(shell, "unit=shop@- runs=everywhere")[0]
    assert "primitive shop systemd:shop@-" in shown(shell)


@pytest.mark.parametrize("name", ["nginx", "haproxy"])
def test_ready_made_script_runs_its_server_everywhere_as_the_service_script_does(name: str) -> None:
    ready_made, general = configured(), configured()
    assert ready_made.run("script", "run", name, "id=web", "runs=everywhere")[0]
    assert add(general, f"unit={name} id=web runs=everywhere")[0]
    assert shown(ready_made) == shown(general)


def test_file_system_of_an_nginx_that_runs_everywhere_is_mounted_only_with_the_address() -> None:
    shell = configured(is_forced=True)
    words = "id=web runs=everywhere ip=172.16.0.100 device=/dev/sdb1 directory=/srv fstype=xfs"
    assert shell.run("script", "run", "nginx", *words.split())[0]
    assert {"group g-web web-fs ha-vip", "clone web-everywhere web"} <= set(shown(shell).splitlines())


@pytest.mark.parametrize("words", ["unit=../x", "unit=", "unit=shop runs=twice", "unit=shop nodes=typo", "unit=shop id=ha-vip"])
def test_bad_input_changes_nothing(words: str) -> None:
    shell = configured()
    before = shown(shell)
    assert not add(shell, words)[0]
    assert shown(shell) == before


def test_command_fails_if_the_service_does_not_come_up() -> None:
    shell = configured()
    for node in (ONE, TWO):
        assert shell.run("node", "standby", node)[0]
    good, _, err = add(shell, "unit=shop")
    assert not good
    assert "shop is configured, but does not run" in err


def test_one_of_several_addresses_must_be_named() -> None:
    shell = configured()
    assert shell.run("script", "run", "virtual-ip", "id=six", "ip=2001:db8::1", "cidr_netmask=64")[0]
    assert "ip=172.16.0.100 or ip=2001:db8::1" in add(shell, "unit=shop")[2]
    assert add(shell, "unit=shop ip=2001:DB8:0::1")[0]
    assert "group g-shop six shop" in shown(shell)


def test_second_service_leaves_the_first_ones_group_alone() -> None:
    shell = configured()
    for unit in ("shop", "mail", "shop", "mail"):
        assert add(shell, f"unit={unit}")[0]
    assert {
        "group g-shop ha-vip shop",
        "colocation g-mail-with-ha-vip inf: g-mail ha-vip",
        "order mail-after-ha-vip Mandatory: ha-vip mail",
    } <= set(shown(shell).splitlines())


@pytest.mark.parametrize("words", ["redis id=db", "database id=db device=/dev/sdb1 fstype=xfs"])
def test_address_in_use_does_not_come_to_depend_on_a_database_unless_it_is_named(words: str) -> None:
    shell = configured(is_forced=True)
    assert add(shell, "unit=shop runs=everywhere")[0]
    assert "ha-vip already has a service" in shell.run("script", "run", *words.split())[2]
    assert "db" not in ids(shell)
    good, _, err = shell.run("script", "run", *words.split(), "ip=172.16.0.100")
    assert good
    assert "ha-vip will be down whenever db" in err


@pytest.mark.parametrize("runs", ["once", "everywhere"])
def test_address_leaves_a_broken_server_and_stays_up_if_all_are_broken(runs: str, tmp_path: Path) -> None:
    shell, file = configured(), tmp_path / "cib.xml"
    assert add(shell, f"unit=shop runs={runs}")[0]
    file.write_bytes(etree.tostring(shell.manager.tree()))

    def holders_after(*events: str) -> list[str]:
        assert crm_simulate.main(["-x", str(file), "-S", "-O", str(file), *events]) == 0
        return list(RunningCluster(lambda _: CibFile(str(file))).promotion_by_active_node("ha-vip"))

    def crash_three_times(node: str) -> list[str]:
        return [holders_after("-i", f"shop_monitor_2000@{node}=7") for _ in range(3)][-1]

    assert holders_after() == [ONE]
    assert crash_three_times(ONE) == [TWO]
    assert crash_three_times(TWO) == [TWO]


@pytest.mark.parametrize("runs", ["once", "everywhere"])
def test_undoing_a_web_form_keeps_the_adopted_address(runs: str) -> None:
    shell = configured()
    before, link = shown(shell), shell.manager.connect(1)
    text, _ = crm_commands.script_definitions(link, crm_commands.built_in_scripts()["service"], {"unit": "shop", "runs": runs})
    assert shown(shell) == before
    add = changes.script_change("service", text, ())
    done = commit_change(link, add, preview_change(link, add).plan)
    assert "shop" in ids(shell)
    undo = changes.undo_change(done.before, done.after)
    commit_change(link, undo, preview_change(link, undo).plan)
    assert shown(shell) == before


def test_web_form_never_redefines_a_resource() -> None:
    script = crm_commands.built_in_scripts()["virtual-ip"]
    link = configured().manager.connect(1)
    text, _ = crm_commands.script_definitions(link, script, {"id": "ha-vip", "ip": "192.0.2.9"})
    with pytest.raises(Refused, match="ha-vip already exists"):
        preview_change(link, changes.script_change("virtual-ip", text, ()))
