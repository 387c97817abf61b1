"""Tests of the commands that other projects' automation and guides run, and of the output that they parse."""

from __future__ import annotations

import io
from collections.abc import Callable
from pathlib import Path

import pytest
from lxml import etree

from standfast.crm_language.lexer import unquote_arguments
from standfast.shell.crm_command import main
from standfast.shell.shell_output import Output
from standfast.shell.shell_session import Session

CIB = """<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" admin_epoch="0" epoch="4" num_updates="0"><configuration>
<crm_config><cluster_property_set id="cib-bootstrap-options"><nvpair id="o-f" name="stonith-enabled" value="false"/>
</cluster_property_set></crm_config><nodes><node id="1" uname="test-node-1"/><node id="2" uname="test-node-2"/></nodes>
<resources/><constraints/></configuration><status/></cib>"""

Run = Callable[..., tuple[bool, str, str]]


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Run:
    """Return a function that runs each crm command in a new session, on a CIB file instead of a live cluster."""
    (tmp_path / "cib.xml").write_text(CIB)
    monkeypatch.setenv("CIB_file", str(tmp_path / "cib.xml"))
    monkeypatch.setenv("CIB_shadow_dir", str(tmp_path / "drafts"))
    monkeypatch.setenv("CIB_shadow", "")

    def words(*given: str) -> tuple[bool, str, str]:
        out, err = io.StringIO(), io.StringIO()
        session = Session(Output(out, err, is_interactive=False, environment={}))
        session.options.is_forced = "passwd=secret1" in given or "load" in given  # the agent need not be installed here
        return session.run_command_line(given), out.getvalue(), err.getvalue()

    return words


@pytest.mark.parametrize("force", ["force", "--force"])
def test_cib_new_overwrites_a_shadow_cib_if_force_is_given_with_or_without_dashes(run: Run, force: str) -> None:
    assert run("cib", "new", "role")[0]
    assert not run("cib", "new", "role")[0]
    assert run("configure", "cib", "new", "role", force)[0]


@pytest.mark.parametrize("method", ["replace", "update"])
def test_loading_a_masked_export_keeps_the_existing_password(run: Run, tmp_path: Path, method: str) -> None:
    made = run("configure", "primitive", "fence", "ocf:pacemaker:Dummy", "params", "passwd=secret1", "fake=a")
    assert made[0], made
    copy = run("configure", "show")[1]
    assert 'passwd="******"' in copy
    (tmp_path / "copy").write_text(copy.replace("fake=a", "fake=b"))
    good, _, err = run("configure", "load", method, str(tmp_path / "copy"))
    assert good, err
    kept = (tmp_path / "cib.xml").read_text()
    assert 'value="secret1"' in kept
    assert 'value="b"' in kept


def test_password_given_as_asterisks_is_refused_if_the_cib_has_no_password_to_keep(run: Run, tmp_path: Path) -> None:
    (tmp_path / "copy").write_text("primitive fence ocf:pacemaker:Dummy params passwd=******\n")
    good, _, err = run("configure", "load", "update", str(tmp_path / "copy"))
    assert not good
    assert "the value of passwd is hidden in this text" in err
    good, _, err = run("configure", "primitive", "fence", "ocf:pacemaker:Dummy", "params", "passwd=******")
    assert not good, "also where a copy is piped into crm"
    assert "the value of passwd is hidden in this text" in err


def test_property_rule_is_refused_if_it_would_also_restrict_other_properties(run: Run) -> None:
    rule = ("rule", "date", "spec", "years=2014", "maintenance-mode=true")
    good, _, err = run("configure", "property", *rule)
    assert not good
    assert "so it would also restrict stonith-enabled" in err
    assert run("configure", "property", "$id=work", *rule)[0]
    assert "property cib-bootstrap-options: \\\n\tstonith-enabled=false" in run("configure", "show")[1]


def test_empty_argument_in_a_statement_is_ignored(run: Run) -> None:
    assert run("configure", "primitive", "e1", "ocf:pacemaker:Dummy", "op", "monitor", "interval=10s", "")[0]
    assert run("configure", "show", "e1")[1] == "primitive e1 ocf:pacemaker:Dummy \\\n\top monitor interval=10s\n"


@pytest.mark.parametrize(
    ("line", "value"),
    [
        ("""configure primitive a ocf:pacemaker:Dummy params fake="192.0.2.10" """, "192.0.2.10"),
        ("configure primitive a ocf:pacemaker:Dummy params fake='one two' op monitor interval='10s'", "one two"),
        ("resource param web set fake 'root'", "root"),
        ("node attribute test-node-1 set fake 'db'", "db"),
        ("configure set web.fake 'x=\"y\"'", 'x="y"'),
        ("resource param web set fake it's", "it's"),  # a shell has already removed the enclosing quotes
        ("""resource param web set fake {"a":"b"}""", '{"a":"b"}'),
    ],
)
def test_quotes_that_no_shell_has_removed_are_parsed_by_crm(run: Run, tmp_path: Path, line: str, value: str) -> None:
    assert run("configure", "primitive", "web", "ocf:pacemaker:Dummy", "params", "fake=old", "passwd=secret1")[0]
    assert main(["-F", *line.split()]) == 0
    found = etree.parse(tmp_path / "cib.xml").xpath("//nvpair[@name='fake']/@value")
    assert value in found, found


@pytest.mark.parametrize(
    ("arguments", "words"),
    [
        (["a", "'say \"b\" c'"], ["a", "'say \"b\" c'"]),  # the space shows that a shell has already unquoted this word
        (["xml", "<a", 'id="x"/>'], ["xml", "<a", 'id="x"/>']),
        (["x='never", "closed"], ["x='never", "closed"]),
        (['$id="o"', "''", "y=''"], ["$id=o", "", "y="]),
    ],
)
def test_literal_quote_characters_in_arguments_are_preserved(arguments: list[str], words: list[str]) -> None:
    assert unquote_arguments(arguments) == words
