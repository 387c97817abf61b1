"""Tests that commands which need root say so to a member of haclient, instead of crashing or showing an empty result."""

from __future__ import annotations

import errno
import os

import pytest

from standfast.base.report import Refused
from standfast.shell import past_decisions
from standfast.shell.hosts import cluster_members, node_services


def deny(*_: object) -> None:
    raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))


def test_stopping_a_background_node_without_root_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_services, "_background_node_pid", os.getpid)
    monkeypatch.setattr(os, "kill", deny)
    with pytest.raises(Refused, match="only root may stop this node") as refusal:
        node_services.stop_background_node()
    assert refusal.value.exit_code == 4


@pytest.mark.parametrize(
    "read",
    [
        lambda: past_decisions.transitions_text(0, str),
        lambda: past_decisions.saved_input_path("3"),
        lambda: past_decisions.SavedSchedulerInputs().newest_at_or_before(0),
    ],
    ids=["list", "by number", "by time"],
)
def test_unreadable_archive_of_scheduler_inputs_is_reported_as_needing_root(
    read, tmp_path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(past_decisions, "STATE_DIR", str(tmp_path))
    with monkeypatch.context() as patched:
        patched.setattr(os, "scandir", deny)
        with pytest.raises(Refused, match="only root may read them"):
            read()


def test_setting_up_a_host_without_root_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patched:
        patched.setattr(os, "stat", deny)
        with pytest.raises(Refused) as refusal:
            cluster_members.is_setup_unfinished()
    assert refusal.value.reports[0].remedy == "this requires root: use sudo"
