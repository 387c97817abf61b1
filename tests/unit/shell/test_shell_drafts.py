"""Tests of `crm cib`: creating, changing, comparing and committing drafts of the configuration."""

from __future__ import annotations

import io
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from standfast.client.local_files import CIB_SHADOW_VARIABLE
from standfast.shell.shell_output import Output
from standfast.shell.shell_session import Session

CIB = """<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" admin_epoch="0" epoch="4" num_updates="0"><configuration>
<crm_config><cluster_property_set id="o"><nvpair id="o-f" name="stonith-enabled" value="false"/></cluster_property_set>
</crm_config><nodes><node id="1" uname="test-node-1"/></nodes>
<resources><primitive id="old" class="ocf" provider="pacemaker" type="Dummy"/>
</resources><constraints/></configuration><status/></cib>"""

Run = Callable[..., tuple[bool, str, str]]


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Return a function that runs crm commands in one session, on a CIB file instead of a live cluster."""
    (tmp_path / "cib.xml").write_text(CIB)
    monkeypatch.setenv("CIB_file", str(tmp_path / "cib.xml"))
    monkeypatch.setenv("CIB_shadow_dir", str(tmp_path / "drafts"))
    monkeypatch.setenv("CIB_shadow", "")
    out, err = io.StringIO(), io.StringIO()
    session = Session(Output(out, err, is_interactive=False, environment={}))

    def words(*given: str) -> tuple[bool, str, str]:
        out.seek(0), out.truncate(), err.seek(0), err.truncate()
        return session.run_command_line(given), out.getvalue(), err.getvalue()

    return words


def test_a_draft_changes_nothing_before_it_is_committed(run: Run, tmp_path: Path) -> None:
    assert run("cib", "new", "plan")[0]
    assert os.environ[CIB_SHADOW_VARIABLE] == "plan"
    assert run("configure", "primitive", "new", "ocf:pacemaker:Dummy")[0]
    assert 'id="new"' not in (tmp_path / "cib.xml").read_text()
    assert '<primitive id="new"' in run("cib", "diff")[1]
    assert run("cib", "use")[0]
    assert run("configure", "show", "type:primitive")[1] == "primitive old ocf:pacemaker:Dummy\n"
    assert run("cib", "commit", "plan")[0]
    assert run("configure", "show", "type:primitive")[1].split()[1::3] == ["new", "old"]
    assert run("cib", "list")[1] == "plan\n"
    assert run("cib", "delete", "plan")[0]
    assert run("cib", "list")[1] == ""


def test_running_resource_can_be_deleted_in_a_cib_file_or_draft(run: Run, tmp_path: Path) -> None:
    running = (
        '<status><node_state id="1" uname="test-node-1" in_ccm="true" crmd="online" join="member" expected="member"><lrm id="1">'
        '<lrm_resources><lrm_resource id="old" class="ocf" provider="pacemaker" type="Dummy"><lrm_rsc_op id="old_last_0" '
        'operation="start" operation_key="old_start_0" call-id="5" rc-code="0" op-status="0" interval="0" '
        'transition-key="1:1:0:x" transition-magic="0:0;1:1:0:x"/></lrm_resource></lrm_resources></lrm></node_state></status>'
    )
    (tmp_path / "cib.xml").write_text(CIB.replace("<status/>", running))
    assert "running on: test-node-1" in run("resource", "locate", "old")[1]
    assert run("cib", "new", "plan")[0]
    assert run("configure", "rename", "old", "older")[0]
    assert run("configure", "erase")[0]
    assert run("cib", "use")[0]
    assert run("configure", "delete", "old")[0]
    assert "primitive" not in run("configure", "show")[1]


def test_existing_draft_is_not_overwritten_without_force(run: Run) -> None:
    assert run("cib", "new", "plan", "empty")[0]
    assert "primitive" not in run("configure", "show")[1]
    good, _, err = run("cib", "new", "plan")
    assert not good
    assert "A shadow instance 'plan' already exists" in err
    assert run("cib", "new", "plan", "force")[0]
    assert "primitive old" in run("configure", "show")[1]
    good, _, err = run("cib", "delete", "plan")
    assert not good
    assert "plan is in use" in err


def test_cib_reset_overwrites_an_imported_draft_with_the_live_configuration(run: Run, tmp_path: Path) -> None:
    saved = tmp_path / "pe-input-7.xml"
    saved.write_text(CIB.replace('id="old"', 'id="older"'))
    assert run("cib", "import", str(saved))[0]
    assert "primitive older" in run("configure", "show")[1]
    assert run("cib", "reset", "pe-input-7")[0]
    assert "primitive old " in run("configure", "show")[1]
    good, _, err = run("cib", "import", "99999")
    assert not good
    assert "there is no file 99999" in err


@pytest.mark.parametrize("words", [("use", "nosuch"), ("reset", "nosuch"), ("commit", "nosuch"), ("delete", "nosuch")])
def test_commands_on_a_missing_draft_fail_with_an_error(run: Run, words: tuple[str, ...]) -> None:
    good, _, err = run("cib", *words)
    assert not good
    assert "'nosuch': No such file or directory" in err


def test_cib_commit_and_diff_fail_if_no_draft_is_in_use(run: Run) -> None:
    for word in ("commit", "diff"):
        good, _, err = run("cib", word)
        assert not good
        assert "no draft is in use" in err
