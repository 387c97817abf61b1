"""Tests SBD disk access, with a plain file as the disk."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.base.byte_reader import Malformed
from standfast.host.sbd_disk import SbdDisk
from standfast.sbd.disk_format import DISK_SECTOR_COUNT, Header, Mailbox, Message


@pytest.fixture
def disk(tmp_path: Path) -> SbdDisk:
    path = tmp_path / "disk"
    path.write_bytes(b"\xee" * 512 * (DISK_SECTOR_COUNT + 3))
    disk = SbdDisk(str(path))
    disk.create(Header(512, allocate_s=0, uuid=bytes(range(16))))
    return disk


def test_create_zeroes_only_the_sbd_sectors(disk: SbdDisk) -> None:
    data = Path(disk.path).read_bytes()
    assert data[512 : DISK_SECTOR_COUNT * 512] == bytes((DISK_SECTOR_COUNT - 1) * 512)
    assert data[DISK_SECTOR_COUNT * 512 :] == b"\xee" * 3 * 512
    assert list(disk.slots()) == []


def test_nodes_get_slots_of_their_own_and_keep_them(disk: SbdDisk) -> None:
    assert [disk.allocate(name) for name in ("n1", "n2", "N1", "n3")] == [0, 1, 0, 2]
    assert list(disk.slots()) == [(0, "n1"), (1, "n2"), (2, "n3")]
    assert disk.slot_of("n4") is None


def test_node_whose_slot_claim_is_overwritten_takes_the_next_slot(disk: SbdDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    other = SbdDisk(disk.path)
    monkeypatch.setattr("standfast.host.sbd_disk.time.sleep", lambda _: overwrite_once(other))
    assert disk.allocate("n1") == 1
    assert list(disk.slots()) == [(0, "n2"), (1, "n1")]


def overwrite_once(disk: SbdDisk) -> None:
    if disk.slot_of("n2") is None:
        disk.write(1, b"\1n2".ljust(512, b"\0"))


def test_allocate_fails_if_all_slots_are_taken(disk: SbdDisk) -> None:
    for slot in range(255):
        disk.write(1 + 2 * slot, f"\1n{slot}".encode().ljust(512, b"\0"))
    with pytest.raises(OSError, match="No more free slots"):
        disk.allocate("one-more")


def test_posted_message_is_verified_by_reading_it_back(disk: SbdDisk, monkeypatch: pytest.MonkeyPatch) -> None:
    slot = disk.allocate("n1")
    disk.write_mailbox(slot, Mailbox(Message.RESET, "n2"))
    assert disk.read_mailbox(slot) == Mailbox(Message.RESET, "n2")
    monkeypatch.setattr(disk, "write", lambda *_: None)  # a device that accepts writes but discards them
    with pytest.raises(OSError, match="off was written, and reset read back"):
        disk.write_mailbox(slot, Mailbox(Message.OFF, "n2"))


def test_path_that_is_not_an_sbd_disk_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        SbdDisk(str(tmp_path / "nothing"))
    with pytest.raises(OSError, match="not a disk"):
        SbdDisk("/dev/null")
    short = tmp_path / "short"
    short.write_bytes(b"x" * 100)
    with pytest.raises(OSError, match="ends before this sector"):
        SbdDisk(str(short)).header()
    short.write_bytes(b"x" * 512)
    with pytest.raises(Malformed, match="not an SBD disk"):
        SbdDisk(str(short)).header()
