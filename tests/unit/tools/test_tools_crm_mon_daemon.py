"""Tests of `crm_mon` as ClusterMon runs it: what its -E program learns, and the page that it writes."""

from __future__ import annotations

import os
import threading
from pathlib import Path

import pytest

from standfast.api.event_json import event_to_json
from standfast.base.cluster_events import OperationFinished
from standfast.cli.option_parser import option, parse_options
from standfast.tools.pacemaker import crm_mon


@pytest.mark.parametrize(
    ("rc", "expected_rc", "status", "told"),
    [(7, 7, 0, ""), (8, 8, 0, "8 8 0 ok"), (7, 0, 0, "7 0 0 not running"), (1, 0, 2, "1 0 2 Timed Out")],
    ids=["probe", "promoted", "crash", "timeout"],
)
def test_external_program_learns_what_an_operation_was_expected_to_return(
    rc: int, expected_rc: int, status: int, told: str
) -> None:
    event = event_to_json(OperationFinished("n1", "db", "monitor", rc=rc, expected_rc=expected_rc, status=status))
    variables = crm_mon._crm_notify_variables(event, with_fencing=False)
    assert " ".join(variables[f"CRM_notify_{name}"] for name in ("rc", "target_rc", "status", "desc") if variables) == told


def test_page_is_redrawn_while_events_keep_coming(monkeypatch: pytest.MonkeyPatch) -> None:
    is_over = threading.Event()
    monkeypatch.setattr(crm_mon, "_forward_events", lambda _agent, _options: is_over.wait(30))
    drawings = []

    def draw() -> None:
        drawings.append(is_over.is_set())
        if len(drawings) == 3:
            raise SystemExit

    with pytest.raises(SystemExit):
        crm_mon.watch(parse_options(["-E", "/bin/true"], [option("agent", "E", takes="value")]), 0.001, "page.html", draw)
    is_over.set()
    assert drawings == [False] * 3


def test_new_page_is_readable_by_everybody_despite_the_umask_of_an_agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CIB_file", str(Path(__file__).with_name("three_nodes.xml")))
    umask = os.umask(0o026)
    try:
        assert crm_mon.main(["-1", "--output-as=html", f"--output-to={tmp_path}/page.html"]) == 0
    finally:
        os.umask(umask)
    assert (tmp_path / "page.html").stat().st_mode & 0o777 == 0o644
