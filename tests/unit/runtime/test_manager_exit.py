"""A manager that exits during a journal write still asks its engine to leave the cluster."""

from __future__ import annotations

import asyncio
import errno
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from standfast.base.report import notice
from standfast.controller.node_effects import ExitManager, ToEngine, WriteJournalData
from standfast.engine.engine_contract import Broadcast, LeaveCluster
from standfast.runtime.manager import manager_process
from tests.unit.runtime.slow_journal import SlowJournal

LAST_MESSAGE = Broadcast(b"the last stop has ended")
LAST_EFFECTS = (
    WriteJournalData(b"1", rewrite=False),
    WriteJournalData(b"2", rewrite=False),
    ToEngine(LAST_MESSAGE),
    ToEngine(LeaveCluster()),
    ExitManager(0, notice("controller.stopped", "stopped")),
)
OTHER_PARTS = (
    "JsonLineServer",
    "HistoryRecorder",
    "OperationProcesses",
    "CloudWorkerConnection",
)


async def serve_forever(*_: object) -> None:
    await asyncio.Event().wait()


def idle_part(*_: object, **__: object) -> Any:
    coroutines = {name: mock.AsyncMock() for name in ("stop", "close")}
    return mock.Mock(serve=serve_forever, receive_agent_exits=serve_forever, **coroutines)


def requests_until_exit(journal: SlowJournal, disk_stall_s: float | None) -> list[object]:
    """Run a manager that performs LAST_EFFECTS. Return what it sends to the engine before it closes the connection.

    The disk stalls for `disk_stall_s`. If that is None, the disk stalls until the connection is closed.
    """
    sent: list[object] = []
    sent_before_close: list[object] = []

    async def close() -> None:
        sent_before_close.extend(sent)
        journal.allowed.release(2)

    async def run() -> None:
        node = mock.Mock(**{"start.return_value": LAST_EFFECTS, "step.return_value": (), "observations": ()})
        engine = mock.Mock(serve=serve_forever, say=sent.append, close=close)
        folder = journal.path.parent
        parts = (idle_part(), idle_part(), engine, idle_part())
        runner = manager_process.ManagerProcessRunner(
            node, folder, folder, *parts, print, None, passes_on_membership=False, proof_command=()
        )
        runner._api.start = mock.AsyncMock()
        runner._files.review = mock.Mock()
        if disk_stall_s is not None:
            asyncio.get_running_loop().call_later(disk_stall_s, journal.allowed.release, 2)
        await runner.run()

    replaced = dict.fromkeys(OTHER_PARTS, idle_part)
    with mock.patch.multiple(manager_process, JournalFile=lambda _: journal, ObserverRunner=mock.Mock(), **replaced):
        asyncio.run(run())
    return sent_before_close


def test_exiting_manager_finishes_its_journal_writes_and_then_sends_its_last_messages(tmp_path: Path) -> None:
    journal = SlowJournal(tmp_path / "journal")
    assert requests_until_exit(journal, 0.05) == [LAST_MESSAGE, LeaveCluster()]
    assert journal.path.read_bytes() == b"12"


def test_exiting_manager_asks_the_engine_to_leave_even_if_the_disk_fails(tmp_path: Path) -> None:
    journal = SlowJournal(tmp_path / "journal")
    journal.append = mock.Mock(side_effect=OSError(errno.EIO, "Input/output error"))
    assert requests_until_exit(journal, 0) == [LeaveCluster()]


def test_exiting_manager_asks_the_engine_to_leave_even_if_the_disk_hangs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(manager_process, "JOURNAL_WAIT_AT_EXIT_S_MAX", 0.05)
    assert requests_until_exit(SlowJournal(tmp_path / "journal"), None) == [LeaveCluster()]
