"""A command that sets an attribute takes effect even if a set with a rule is in the way, whose rule does not pass."""

from __future__ import annotations

from pathlib import Path

import pytest
from lxml import etree

from standfast.base.configuration_reader import LocalTime
from standfast.base.nvpair_sets import merge_attribute_sets
from standfast.tools.complete import import_command_module

RULE = '<rule id="r" score="0"><date_expression id="e" operation="lt" end="2001-01-01"/></rule>'
CIB = """<cib validate-with="pacemaker-3.9" epoch="1" admin_epoch="0" num_updates="0"><configuration><crm_config>
<cluster_property_set id="o"><nvpair id="f" name="stonith-enabled" value="false"/></cluster_property_set>
{crm_config}</crm_config>
<nodes><node id="1" uname="n1">{node}</node></nodes>
<resources><primitive id="d" class="ocf" provider="pacemaker" type="Dummy">{primitive}</primitive></resources>
<constraints/><rsc_defaults>{rsc_defaults}</rsc_defaults></configuration><status/></cib>"""
CASES = {
    "crm_attribute -N n1 -n standby -v on": ("node", "nodes-1", "standby", "on"),
    "crm_standby -N n1 -v on": ("node", "nodes-1", "standby", "on"),
    "crm node standby n1": ("node", "own", "standby", "on"),
    "crm_attribute -t rsc_defaults -n is-managed -v false": ("rsc_defaults", "own", "is-managed", "false"),
    "crm configure rsc_defaults is-managed=false": ("rsc_defaults", "rsc-options", "is-managed", "false"),
    "crm configure property maintenance-mode=true": ("crm_config", "cib-bootstrap-options", "maintenance-mode", "true"),
    "crm maintenance on": ("crm_config", "cib-bootstrap-options", "maintenance-mode", "true"),
    "crm resource unmanage d": ("primitive", "d-meta_attributes", "is-managed", "false"),
    "crm_resource -r d -m -p is-managed -v false": ("primitive", "d-meta_attributes", "is-managed", "false"),
}


def run(line: str) -> int:
    tool, *words = line.split()
    return int(import_command_module(tool).main(words))


def cib_with_rule(path: Path, monkeypatch: pytest.MonkeyPatch, owner: str, set_id: str, name: str) -> None:
    tag = {"node": "instance_attributes", "crm_config": "cluster_property_set"}.get(owner, "meta_attributes")
    ruled = f'<{tag} id="{set_id}">{RULE}<nvpair id="p" name="{name}" value="yes"/></{tag}>'
    use_cib(path, monkeypatch, owner, ruled)


def use_cib(path: Path, monkeypatch: pytest.MonkeyPatch, owner: str, sets: str) -> None:
    path.write_text(CIB.format_map({"crm_config": "", "node": "", "primitive": "", "rsc_defaults": "", owner: sets}))
    monkeypatch.setenv("CIB_file", str(path))


@pytest.mark.parametrize("is_set_under_rule", [False, True])
@pytest.mark.parametrize("line", CASES)
def test_value_applies_although_the_rule_does_not_pass(
    line: str, is_set_under_rule: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    owner, set_id, name, value = CASES[line]
    cib_with_rule(tmp_path / "cib.xml", monkeypatch, owner, set_id, name if is_set_under_rule else "other")

    assert [run(line), run(line)] == [0, 0]

    (element,) = etree.parse(tmp_path / "cib.xml").iter(owner)
    assert merge_attribute_sets(element, LocalTime(1_800_000_000, 0))[name] == value


@pytest.mark.parametrize(("words", "expected"), [("", "5"), ("rsc-options:", "1"), ("$id=rsc-options", "1")])
def test_default_overrides_a_set_with_a_higher_score_unless_it_names_its_own_set(
    words: str, expected: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    higher = '<meta_attributes id="high" score="9"><nvpair id="p" name="resource-stickiness" value="1"/></meta_attributes>'
    use_cib(tmp_path / "cib.xml", monkeypatch, "rsc_defaults", higher)

    assert run(f"crm configure rsc_defaults {words} resource-stickiness=5") == 0

    (element,) = etree.parse(tmp_path / "cib.xml").iter("rsc_defaults")
    assert merge_attribute_sets(element)["resource-stickiness"] == expected


def test_query_prints_a_value_once_that_also_stands_under_a_rule(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    cib_with_rule(tmp_path / "cib.xml", monkeypatch, "node", "own", "standby")
    assert [run("crm_attribute -N n1 -n standby -v on"), run("crm_attribute -N n1 -n standby -G -q")] == [0, 0]
    assert capsys.readouterr().out == "on\n"
