"""Programs that were written for the last release keep working: the same command lines still get compatible output."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from standfast.lab.lab_network import is_possible
from tests.live.releases import compare_declarations
from tests.texts import compare_release
from tests.texts.type_lines import Answer

pytestmark = [pytest.mark.live, pytest.mark.thorough]


@pytest.mark.timeout(3600)
def test_command_output_has_no_unexplained_differences_from_the_last_release(tmp_path: Path) -> None:
    if not all(shutil.which(command, path=compare_release.ORIGINALS) for command in ("crm", "cibadmin", "corosync")):
        pytest.skip("the originals are not installed: crmsh, pacemaker-cli-utils, corosync")
    found = compare_release.differences(compare_release.lines(), tmp_path)
    reasons = compare_release.reasons()
    unexplained = [str(each) for each in found if each.aspects() and each.line not in reasons]
    assert not unexplained, "\n".join(unexplained)
    assert not [each.line for each in found if "traceback" in each.aspects()], "no reason excuses a traceback"
    assert reasons.keys() <= {each.line for each in found}, "these answer as the release again"


@pytest.mark.timeout(600)
@pytest.mark.skipif(not is_possible(), reason="network namespaces need root")
@pytest.mark.parametrize("name", compare_declarations.plays())
def test_declaration_of_an_earlier_release_yields_what_it_did(name: str) -> None:
    if name.startswith("playbook") and not shutil.which("ansible-playbook"):
        pytest.skip("ansible-playbook is not installed")
    assert compare_declarations.lost_facts(name) == []


@pytest.mark.parametrize(
    ("then", "now", "is_lost"),
    [
        ("a\nb\n", "a\nnew\nb\n", False),
        ("a\nb\n", "b\na\n", True),
        ('<a x="1"><b/></a>', '<a x="1" y="2"><new/><b/></a>', False),
        ('<a x="1"><b/></a>', '<a x="1"/>', True),
        ('{"a": [1]}', '{"new": 2, "a": [0, 1]}', False),
        ('{"a": [1]}', '{"a": [2]}', True),
    ],
)
def test_release_comparison_allows_added_output_but_flags_removed_output(then: str, now: str, is_lost: bool) -> None:
    assert compare_release.lost("crm_mon", Answer([0], then, "", []), Answer([0], now, "", [])) == (["out"] if is_lost else [])
