"""Every command in the README, the two tutorials and the two migration guides is typed by a test.

If this fails after you added a command to one of these pages, type that command in one of TYPING_FILES.
"""

from __future__ import annotations

from functools import cache

import pytest

from tests.live.commands import tutorial_steps
from tests.unit.documented_commands import ROOT, DocumentedCommand, commands_on_page, is_typed_in, lines_typed_by

PAGES = (
    "README.md",
    "docs/getting-started.md",
    "docs/tutorial.md",
    "docs/from-pacemaker.md",
    "docs/from-keepalived.md",
    "docs/failover-ip.md: Health checks",
)
"""A heading after a colon selects one section."""
TYPING_FILES = (
    "tests/live/commands/test_live_long_documented_commands.py",
    "tests/live/rigs/keepalived_twins.py",  # The hosts of this test run keepalived.
    "tests/packages/*.py",  # The hosts of these tests have systemd and apt.
    "tests/machines/test_machines_sbd.py",  # The hosts of this test have a shared disk and a watchdog.
    "tests/openstack/test_openstack_tutorial.py",  # The hosts of this test are servers of a cloud.
    ".ci/run",
)
CHECKED_WITHOUT_TYPING = {
    "./run package": "`./run package --try` builds the packages in the same way, and then runs tests/packages",
    "./run image": "the stage `image` of `.ci/run long` builds it, and runs it on live hosts",
    "./run install": "tests/packages/try_install.py runs it with a prefix",
    "crm database init postgresql ip=172.16.0.110 --copy": "test_live_long_year.py types it, with a login for its application",
    "man standfast-messages": "tests/packages checks that the page is installed, and test_docs.py that groff renders it",
}


@cache
def typed_lines() -> list[str]:
    steps = tutorial_steps.read(tutorial_steps.TUTORIAL.read_text())
    transcript = [step.line for step in steps if isinstance(step, tutorial_steps.Command)]
    # The histories of tests/live/data_faults read their commands from this section, and type them.
    recipe = (ROOT / "docs/databases.md").read_text().partition("\n## PostgreSQL\n")[2].partition("\n## ")[0]
    transcript += [command.text for command in commands_on_page(recipe) if not command.may_be_incomplete]
    return [*transcript, *(line for pattern in TYPING_FILES for path in ROOT.glob(pattern) for line in lines_typed_by(path))]


@pytest.mark.parametrize("page", PAGES)
def test_every_command_in_a_documentation_page_is_run_by_some_test(page: str) -> None:
    name, _, heading = page.partition(": ")
    sections = (ROOT / name).read_text().split("\n## ")
    commands = commands_on_page("\n".join(text for text in sections if text.startswith(heading)))
    untyped = [command.text for command in commands if not is_typed_in(command, typed_lines())]

    assert len(commands) > 10
    assert [text for text in untyped if text not in CHECKED_WITHOUT_TYPING] == []


def test_commands_are_found_in_prose_and_in_each_kind_of_code_block() -> None:
    page = (
        "Run `crm status` or `crm_mon`, and set `token: 1`.\n\n    any-program one   # why\n    # prompted two\n\n"
        "```sh\nscripted three\n```\n\n```console\ntest-node-1# typed four\nits output\n```\n\n```text\nno command\n```\n"
    )
    found = {command.text for command in commands_on_page(page)}

    assert found == {"crm status", "any-program one", "prompted two", "scripted three", "typed four"}


@pytest.mark.parametrize(
    ("source", "is_typed"),
    [
        ('host.type("crm node standby n1")', True),
        ('host.type(f"cd /; crm node standby {name} --yes")', True),
        ('host.do("crm", "node", "standby", name)', True),
        ('host.type("crm node standby")', False),
        ('host.type("crm node standby n1 reboot")', False),
        ('"""crm node standby n1"""', False),
        ("# crm node standby n1", False),
        ('assert "crm node standby n1" in output', False),
    ],
)
def test_documented_command_counts_as_tested_only_if_a_test_runs_all_of_it(source: str, is_typed: bool, tmp_path) -> None:
    (tmp_path / "example.py").write_text(source)
    command = DocumentedCommand("crm node standby NODE", may_be_incomplete=False)

    assert is_typed_in(command, lines_typed_by(tmp_path / "example.py")) is is_typed
