"""Tests the loops that poll the SBD disk and the manager, one round at a time and without their threads."""

from __future__ import annotations

import json
import socket
import threading
from pathlib import Path

import pytest

from standfast.base.byte_reader import Malformed
from standfast.client.daemon_connection import Connection
from standfast.host.sbd_disk import SbdDisk
from standfast.runtime.sbd_watcher_process import DiskReader, poll_for_fencing_of_this_host
from standfast.sbd.disk_format import Header, Mailbox, Message
from standfast.sbd.watcher import ClusterServicesMayRun, DiskReadSucceeded, Event, ManagerAnswered, ThisHostFencingDetector

HEADER = Header(512, allocate_s=0, loop_s=0, uuid=bytes(16))


class Enough(Exception):
    """Raised to end a polling loop after the requested number of events."""


class Rounds:
    """A callback that collects a reader's events, and raises `Enough` after `count` of them."""

    def __init__(self, count: int) -> None:
        self.count = count
        self.told: list[Event] = []

    def __call__(self, event: Event) -> None:
        self.told.append(event)
        if len(self.told) == self.count:
            raise Enough


@pytest.fixture
def disk(tmp_path: Path) -> SbdDisk:
    path = tmp_path / "disk"
    path.write_bytes(bytes(1 << 19))
    disk = SbdDisk(str(path))
    disk.create(HEADER)
    disk.allocate("n1")
    return disk


def messages(disk: SbdDisk, *, keeps: bool) -> list[int]:
    """Poll the mailbox for two rounds, and return the messages that the reader reports."""
    tell = Rounds(2)
    with pytest.raises(Enough):
        DiskReader(0, disk.path, "n1", HEADER, tell, lambda: keeps)._poll_mailbox(disk)
    return [event.message for event in tell.told if isinstance(event, DiskReadSucceeded)]


@pytest.mark.parametrize(
    ("before", "keeps", "told", "after"),
    [
        (Message.RESET, False, [0, 0], Message.CLEAR),
        (Message.RESET, True, [Message.RESET, Message.RESET], Message.RESET),
        (Message.EXIT, True, [0, 0], Message.CLEAR),
        (Message.TEST, True, [0, 0], Message.CLEAR),
        (77, True, [0, 0], Message.CLEAR),
    ],
)
def test_old_mailbox_message_is_cleared_at_startup_unless_set_to_keep_fencing_messages(
    disk: SbdDisk, before: int, keeps: bool, told: list[int], after: Message
) -> None:
    disk.write_mailbox(0, Mailbox(before, "n2"))
    assert messages(disk, keeps=keeps) == told
    assert disk.read_mailbox(0).message == after


def test_disk_whose_timeouts_differ_from_the_first_disk_is_not_watched(disk: SbdDisk) -> None:
    with pytest.raises(Malformed, match="differ from those of the first disk"):
        DiskReader(0, disk.path, "n1", Header(512, watchdog_s=60), Rounds(1), lambda: False)._poll_mailbox(disk)


def test_reader_stops_watching_a_disk_whose_header_was_rewritten(disk: SbdDisk) -> None:
    def tell(_: Event) -> None:
        SbdDisk(disk.path).create(HEADER)

    with pytest.raises(Malformed, match="was rewritten"):
        DiskReader(0, disk.path, "n1", HEADER, tell, lambda: False)._poll_mailbox(disk)


def test_watcher_learns_from_the_manager_that_this_host_is_being_fenced(tmp_path: Path) -> None:
    """A fencing that finished before this process started is ignored, because the host has rebooted since."""
    record = {"id": "2", "action": "reboot", "phase": "pending"}
    old = {"id": "1", "action": "off", "phase": "success"}
    answers: list[dict[str, object]] = [
        {"name": "n1"},
        {"records": [old]},
        {"records": [record, old]},
        {"records": [record | {"phase": "success"}]},
    ]
    server = socket.socket(socket.AF_UNIX)
    server.bind(str(tmp_path / "manager.sock"))
    server.listen()

    def serve() -> None:
        connection, _ = server.accept()
        with connection, connection.makefile("rw") as stream:
            for answer in answers:
                stream.readline()
                stream.write(json.dumps({"ok": True, **answer}) + "\n")
                stream.flush()

    thread = threading.Thread(target=serve)
    thread.start()
    tell = Rounds(6)
    with Connection("manager", str(tmp_path), 5) as manager, pytest.raises(Enough):
        poll_for_fencing_of_this_host(manager, ThisHostFencingDetector(), tell, loop_s=0)
    thread.join()
    server.close()
    assert [event.is_fenced for event in tell.told if isinstance(event, ManagerAnswered)] == [False, True, True]
    assert ClusterServicesMayRun(True) in tell.told
