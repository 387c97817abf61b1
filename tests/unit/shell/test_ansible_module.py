"""Tests the Ansible role's module against the shell. tests/packages/try_ansible.py plays the whole role."""

from __future__ import annotations

import runpy
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from standfast.shell.crm_command import parse_global_options
from tests.unit.shell.applying_shell import TEXT, Cluster

MODULE = Path(__file__).parents[3] / "packaging/ansible/roles/standfast/library/standfast_configuration.py"


class Role(Cluster):
    """Stands in for AnsibleModule, and runs its commands in this shell."""

    check_mode = False

    def play(self, text: str, **parameters: Any) -> dict[str, Any]:
        flags = dict.fromkeys(("exclusive", "allow_deletions", "force"), False)
        self.params = {"text": text, "vip": None, "variable_names": []} | flags | parameters
        self.warnings: list[str] = []
        with pytest.MonkeyPatch.context() as patch:
            patch.setitem(sys.modules, "ansible.module_utils.basic", SimpleNamespace(AnsibleModule=lambda *_, **__: self))
            with pytest.raises(SystemExit) as ended:
                runpy.run_path(str(MODULE), run_name="__main__")
        return ended.value.args[0]

    def run_command(self, command: list[str], data: str = "", **_options: object) -> tuple[int, str, str]:
        options, words = parse_global_options(command[1:])
        self.session.options.wants_json = "output" in options
        self.path.write_text(data or "")
        is_good, out, err = self.run(*(str(self.path) if word == "-" else word for word in words))
        return 0 if is_good else self.session.custom_exit_code or 1, out, err

    def warn(self, message: str) -> None:
        self.warnings.append(message)

    def exit_json(self, **result: object) -> None:
        raise SystemExit(result)

    def fail_json(self, **result: object) -> None:
        raise SystemExit({"failed": True, **result})

    def resources(self) -> set[str]:
        return set(self.session.cluster.running_resource_ids())


@pytest.fixture
def role(tmp_path: Path) -> Role:
    made = Role(tmp_path / "text")
    assert made.apply(TEXT)[0]
    return made


@pytest.mark.parametrize("text", ["primitive db Dummy", "", "\n", "\ufeff# nothing yet\r\n"])
def test_playbook_that_names_only_some_resources_changes_nothing(role: Role, text: str) -> None:
    assert role.play(text)["changed"] is False
    assert role.resources() == {"vip", "disk", "db"}


def test_line_that_is_taken_out_deletes_its_object_but_not_in_check_mode(role: Role) -> None:
    assert role.play("primitive a Dummy\nprimitive b Dummy")["changed"]
    assert "set standfast_allow_deletions=true" in role.play("primitive a Dummy")["msg"]
    for role.check_mode, left in ((True, {"a", "b"}), (False, {"a"})):
        assert role.play("primitive a Dummy", allow_deletions=True)["diff"][0] == {"before": "primitive b Dummy\n", "after": ""}
        assert role.resources() == {"vip", "disk", "db", *left}


def test_exclusive_role_needs_force_to_delete_everything(role: Role) -> None:
    assert "standfast_force=true" in role.play("property batch-limit=3", exclusive=True, allow_deletions=True)["msg"]
    assert role.play("property batch-limit=3", exclusive=True, force=True)["changed"]
    assert role.resources() == set()


def test_misspelt_variable_is_a_warning_unless_it_could_cost_objects(role: Role) -> None:
    names = ["standfast_vips", "standfast_version", "standfast_configuration"]
    assert role.play("", variable_names=names)["changed"] is False
    assert role.warnings == ["the role does not know the variable standfast_vips (did you mean standfast_vip?)"]
    assert role.play("primitive db Dummy", exclusive=True, variable_names=names)["failed"]
