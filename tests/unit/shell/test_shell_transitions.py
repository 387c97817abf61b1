"""Tests of the crmsh-compatible commands `crm history transition`, `transitions`, `show PE` and `diff`."""

from __future__ import annotations

import bz2
import os
from pathlib import Path

import pytest

from standfast.client.shadow_cibs import read
from standfast.shell import past_decisions
from standfast.shell.completion import Completer
from standfast.shell.hosts import node_services
from tests.unit.shell.shell_rig import NOW_S, Shell

CIB = (Path(__file__).parents[1] / "tools" / "three_nodes.xml").read_text()


@pytest.fixture(autouse=True)
def kept(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Save three scheduler inputs, and return their directory.

    In the second input, the cluster is renamed. In the third, db1 is also offline.
    """
    folder = tmp_path / "pengine"
    folder.mkdir()
    stopped = CIB.replace('name="cluster-name" value="', 'name="cluster-name" value="new-')
    gone = stopped.replace('uname="db1" in_ccm="true" crmd="online"', 'uname="db1" in_ccm="false" crmd="offline"')
    assert len({CIB, stopped, gone}) == 3
    for number, (name, text) in enumerate({"pe-input-9": CIB, "pe-warn-10": stopped, "pe-input-11": gone}.items()):
        path = folder / f"{name}.bz2"
        path.write_bytes(bz2.compress(text.encode()))
        os.utime(path, (NOW_S - 300 + 60 * number,) * 2)
    monkeypatch.setattr(past_decisions, "STATE_DIR", str(tmp_path))
    monkeypatch.setenv("CIB_shadow_dir", str(tmp_path))
    monkeypatch.setenv("CIB_shadow", "")
    return folder


@pytest.mark.parametrize(
    ("typed", "names"),
    [
        ("peinputs", ["pe-input-9", "pe-warn-10", "pe-input-11"]),
        ("peinputs 10", ["pe-warn-10"]),
        ("peinputs 9:10 v", ["pe-input-9", "pe-warn-10"]),
        ("transitions --since 200s", ["pe-input-11"]),
    ],
)
def test_saved_scheduler_inputs_can_be_listed_by_number_and_range(typed: str, names: list[str]) -> None:
    good, out, _ = Shell().run("history", *typed.split())
    assert good
    assert [line.split()[-2] for line in out.splitlines()] == names


@pytest.mark.parametrize(
    ("typed", "name"),
    [("", "pe-input-11"), ("-1", "pe-warn-10"), ("0", "pe-input-11"), ("9", "pe-input-9"), ("pe-warn-10.bz2", "pe-warn-10")],
)
def test_history_transition_shows_the_selected_scheduler_input(typed: str, name: str, kept: Path) -> None:
    good, out, err = Shell().run("history", "transition", *typed.split(), "nograph", "scores")
    assert good
    assert err.startswith(f"INFO: decided with {kept}/{name}.bz2:\n")
    assert "Allocation scores" in out or "Assignment Scores" in out


def test_history_transition_save_creates_a_shadow_cib(tmp_path: Path) -> None:
    assert Shell().run("history", "transition", "save", "10", "that-night")[0]
    assert "new-" in read("that-night")
    assert not Shell().run("history", "transition", "save", "10", "that-night", "more")[0]


def test_history_transition_without_arguments_shows_the_latest() -> None:
    assert Shell().run("history", "transition") == Shell().run("history", "transition", "11")


def test_transition_log_ends_where_the_next_transition_begins(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        node_services, "read_cluster_log_since", lambda since_s, _now_s: [f"since {since_s - NOW_S}", "more", "next"]
    )
    monkeypatch.setattr(
        node_services, "filter_log_lines_since", lambda lines, since_s, _now_s: lines[2:] if since_s == NOW_S - 180 else []
    )
    assert Shell().run("history", "transition", "log", "10")[1] == "since -240\nmore\n"
    assert Shell().run("history", "transition", "log")[1] == "since -180\nmore\nnext\n"


def test_configuration_and_status_of_saved_transitions_can_be_shown_and_compared() -> None:
    shell = Shell()
    assert "cluster-name=new-" in shell.run("history", "show", "pe-warn-10")[1]
    assert "* Online: [ db2 ]" in shell.run("history", "show", "pe-input-11", "status")[1]
    assert "+\tcluster-name=new-" in shell.run("history", "diff", "9", "10")[1]
    assert "db1" in shell.run("history", "diff", "10", "11", "status")[1]
    assert shell.run("history", "diff", "10", "11")[2] == "INFO: it is the same in both\n"
    assert "-primitive" in shell.run("history", "diff", "11", "live")[1]
    assert not shell.run("history", "diff", "10", "12")[0]


def test_completion_offers_saved_scheduler_inputs() -> None:
    complete = Completer(Shell().session).complete
    assert complete("history transition pe-i") == ["pe-input-11", "pe-input-9"]
    assert complete("history transition s") == ["save"]
    assert complete("history diff 9 l") == ["live"]
