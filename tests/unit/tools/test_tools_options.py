"""Tests that each option in the help of the installed Pacemaker and Corosync tools is supported, or that docs/tables.py
explains why not.
"""

from __future__ import annotations

import re
import shutil
import subprocess
from importlib import import_module

import pytest

from standfast.base.report import Refused
from standfast.cli.option_parser import parse_options
from standfast.shell.crmsh_options import translate_report_arguments
from standfast.tools.complete import import_command_module
from tests.unit.doc_scripts import tables

TOOLS = (
    *("attrd_updater", "cibadmin", "cibsecret", "crm_attribute", "crm_diff", "crm_error", "crm_failcount", "crm_mon", "crm_node"),
    *("crm_report", "crm_resource", "crm_rule", "crm_shadow", "crm_simulate", "crm_standby", "crm_ticket", "crm_verify"),
    *("crmadmin", "iso8601", "pacemakerd", "stonith_admin"),
    *("corosync", "corosync-cfgtool", "corosync-cmapctl", "corosync-cpgtool", "corosync-keygen", "corosync-quorumtool"),
)
PATH = "/usr/sbin:/sbin"


@pytest.mark.slow
@pytest.mark.parametrize("tool", TOOLS)
def test_every_option_of_the_original_tools_is_supported_or_documented_as_missing(tool: str) -> None:
    if shutil.which(tool, path=PATH) is None:
        pytest.skip("the original is not installed")
    theirs = {name for option in ("--help-all", "--help", "-h") for name in options_in(printed(tool, option))}
    module = import_command_module(tool)
    if tool == "crm_mon":
        module = import_module("standfast.tools.pacemaker.crm_mon")
    command = getattr(module, "COMMAND", None)
    options = command.options() if command else module._OPTIONS
    ours = {f"-{name}" if len(name) == 1 else f"--{name}" for item in options for name in item.names}
    explained = {name for owner, names, _ in tables().OPTIONS_LEFT_OUT if owner == tool for name in names}
    assert theirs
    assert sorted(name for name in theirs - ours - explained if not name.startswith("--help-")) == []


OLD_SPELLINGS = {
    "cibadmin": "--host",
    "crm_attribute": "-! --inhibit-policy-engine -W --wait -L -a",
    "crm_failcount": "--get-value --delete-attr --resource-id --uname -v --attr-value -i --attr-id -l --lifetime",
    "crm_master": "--get-value --delete-attr --attr-value --attr-id --uname",
    "crm_node": "-C --corosync -A --openais -c --cman -H --heartbeat",
    "crm_resource": "-G --get-property -S --set-property -x --xml-file -P --reprobe -H --host-uname --list-options --all "
    "--migrate --un-migrate --un-move -j --pending",
    "crm_standby": "--get-value --delete-attr --attr-value --attr-id --uname",
    "crm_ticket": "-x --xml-file",
}
"""Options that some Pacemaker version from 1.1 to 3.0 accepts, but that the help of 2.1 does not list. Scripts written for
older or newer versions use them.
"""


@pytest.mark.parametrize("tool", OLD_SPELLINGS)
def test_undocumented_legacy_option_spellings_are_accepted(tool: str) -> None:
    command = import_command_module(tool).COMMAND
    ours = {f"-{name}" if len(name) == 1 else f"--{name}" for item in command.options() for name in item.names}
    assert set(OLD_SPELLINGS[tool].split()) - ours == set()


def printed(tool: str, option: str) -> str:
    done = subprocess.run([f"/usr/sbin/{tool}", option], capture_output=True, text=True, timeout=20, check=False)
    return done.stdout + done.stderr


def options_in(text: str) -> set[str]:
    """Return the option names from help lines such as `  -n, --name=NAME    text`, without any attached placeholder."""
    found: set[str] = set()
    for line in text.splitlines():
        if match := re.match(r"\s{0,12}(-.*)", line):
            words = re.findall(r"(?<![\w-])(--?[A-Za-z$?][\w-]*)", re.split(r"\s{2,}|\t", match[1])[0])
            found |= {word if word.startswith("--") else word[:2] for word in words}
    return found


def test_ambiguous_option_abbreviation_is_refused() -> None:
    command = import_command_module("cibadmin").COMMAND
    with pytest.raises(Refused, match="it is ambiguous"):
        parse_options(["--s=nodes"], command.options())


@pytest.mark.parametrize(
    ("word", "key"),
    [("--q", "query"), ("--sc=nodes", "scope"), ("--o=nodes", "scope"), ("--t=5", "timeout"), ("--scor", "score")],
)
def test_abbreviation_that_pacemaker_2_accepts_is_not_made_ambiguous_by_a_later_option(word: str, key: str) -> None:
    assert key in parse_options([word], import_command_module("cibadmin").COMMAND.options())


@pytest.mark.parametrize(
    ("words", "rest"), [(["-S", "-D", "3"], ["--single-node", "--replace"]), (["-D", "web"], ["--replace", "--", "web"])]
)
def test_number_after_the_crm_report_depth_option_is_not_taken_as_the_report_name(words: list[str], rest: list[str]) -> None:
    assert translate_report_arguments(words) == rest
