"""Tests that a value which a user gives to a ready-made script reaches the configuration as one unchanged value."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.base.report import Refused
from standfast.crm_language.cluster_script import expand_placeholders
from standfast.crm_language.lexer import split_into_statements
from standfast.crm_language.script_actions import expand_script_steps, parameters_of
from standfast.shell.editing.run_script import BUILTIN_SCRIPTS_DIR, ScriptFiles

AWKWARD = ["/srv/my data", "x meta target-role=Stopped", 'say "no"', "it's", "ends in \\", "a\\b", "'\"", "{{id}} #x"]
EXAMPLE_BY_TYPE = {"integer": "24", "port": "80", "ip_address": "192.0.2.9", "ip_network": "192.0.2.0/24"}


def words(text: str) -> list[str]:
    return [token.text for statement in split_into_statements(text) for token in statement.tokens]


@pytest.mark.parametrize("value", AWKWARD)
@pytest.mark.parametrize("template", ["a={{v}}/x", 'a="{{v}}/x"', "a='{{v}}/x'", 'a="{{#v}}{{v}}{{/v}}/"x'])
def test_value_stays_one_value_however_the_script_quotes_it(template: str, value: str) -> None:
    text = expand_placeholders(f'b="it\'s" {template} c=1', {"v": value}, is_crm_syntax=True)
    assert words(text) == ["b=it's", f"a={value}/x", "c=1"]


def test_placeholder_that_is_a_word_of_its_own_may_hold_several_words() -> None:
    assert expand_placeholders("group g {{members}}", {"members": "a b"}, is_crm_syntax=True) == "group g a b"


@pytest.mark.slow
@pytest.mark.parametrize("name", sorted(path.stem for path in Path(BUILTIN_SCRIPTS_DIR).glob("*.yml")))
def test_ready_made_script_keeps_each_value_whole_or_refuses_it(name: str) -> None:
    script = ScriptFiles(BUILTIN_SCRIPTS_DIR).load(name)
    parameters = dict(parameters_of(script))
    required = {path: EXAMPLE_BY_TYPE.get(each.type, "x") for path, each in parameters.items() if each.is_required}
    if "path" in required:
        required["id"] = "x"  # Otherwise the id follows from the path.

    def configured(path: str, value: str) -> list[str]:
        steps = expand_script_steps(script, {**required, path: value})
        return words("\n".join(step.text for step in steps if step.kind == "cib"))

    assert words(expand_script_steps(script, required)[0].text)
    for path in parameters.keys() - {"nodes"}:
        for value in AWKWARD[:5]:
            try:
                found = configured(path, value)
            except Refused as refused:
                assert refused.reports[0].code == "script.value"  # noqa: PT017
            else:
                assert found == [word.replace("MARK", value) for word in configured(path, "MARK")], path
