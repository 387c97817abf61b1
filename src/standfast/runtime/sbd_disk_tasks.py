"""Runs a task on several SBD disks in parallel, with one process per disk, so that a hung disk blocks only its own process.

Threads would not work, because a process cannot exit while one of its threads waits for a disk.
"""

from __future__ import annotations

import os
import select
import time
from collections.abc import Callable, Iterator, Sequence

from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass
from standfast.host.sbd_disk import SbdDisk
from standfast.sbd.disk_format import FENCING_MESSAGES, Mailbox, Message

DiskTask = Callable[[SbdDisk], str]
TASK_OUTPUT_BYTES_MAX = 1 << 16
DISK_TASK_TIMEOUT_S = 10.0
"""The timeout for a whole read or write task on one SBD disk."""


@dataclass(frozen=True, slots=True)
class DiskTaskResult:
    """The result of a task on one SBD disk.

    `text` is the task's output or the error. `is_open` is False if the disk could not be opened.
    """

    path: str
    text: str
    is_done: bool = False
    is_open: bool = True


def run_on_disks(paths: Sequence[str], task: DiskTask, timeout_s: float) -> Iterator[DiskTaskResult]:
    """Run `task` on all disks in parallel, and yield each outcome as it arrives. The caller may stop iterating early."""
    pipes = {_fork_disk_task(path, task): path for path in paths}
    deadline_s = time.monotonic() + timeout_s
    while pipes and (ready := select.select(list(pipes), [], [], max(0.0, deadline_s - time.monotonic()))[0]):
        for pipe in ready:
            path = pipes.pop(pipe)
            with open(pipe, "rb") as file:
                kind, text = file.read(1), file.read(TASK_OUTPUT_BYTES_MAX).decode("utf-8", "surrogateescape")
            yield DiskTaskResult(path, text, is_done=kind == b"+", is_open=kind != b"!")
    for path in pipes.values():
        yield DiskTaskResult(path, f"it does not answer within {timeout_s:g} s")


def write_message_to_disks(
    paths: Sequence[str], node: str, message: Message, sender: str, on_disk_failure: Callable[[DiskTaskResult], None]
) -> bool:
    """Write a message to the node's mailbox on each SBD disk.

    Return True once a majority of the disks have it and the time for the node to act on it (SBD's msgwait) has passed.
    """

    def post(disk: SbdDisk) -> str:
        slot, mine = require_node_slot(disk, node), disk.slot_of(sender)
        if message in FENCING_MESSAGES and mine is not None and mine != slot:
            found = disk.read_mailbox(mine)
            # A node that has itself been sent a fencing message must not fence in return.
            # If two nodes try to fence each other, one of them must survive.
            if found.message in FENCING_MESSAGES:
                raise OSError(0, f"{found.sender} was first: this node has to go down itself")
        disk.write_mailbox(slot, Mailbox(message, sender))
        return str(disk.header().msgwait_s)

    delivered = 0
    for outcome in run_on_disks(paths, post, DISK_TASK_TIMEOUT_S):
        if not outcome.is_done:
            on_disk_failure(outcome)
            continue
        delivered += 1
        if 2 * delivered > len(paths):
            time.sleep(0 if message == Message.EXIT else int(outcome.text))
            return True
    return False


def require_node_slot(disk: SbdDisk, node: str) -> int:
    """Return the node's slot on the disk. Raise OSError if it has none."""
    slot = disk.slot_of(node)
    if slot is None:
        raise OSError(0, f"{node} has no slot there: its watcher has never run")
    return slot


def _fork_disk_task(path: str, task: DiskTask) -> int:
    """Fork a process that runs `task` on the disk, and return the pipe that carries its outcome.

    The process is double-forked, so that no zombies pile up if a missing disk is retried every second for hours.
    """
    reader, writer = os.pipe()
    if child := os.fork():
        os.close(writer)
        os.waitpid(child, 0)
        return reader
    try:
        if os.fork():
            os._exit(0)
        null = os.open(os.devnull, os.O_RDWR)
        for each in range(3):  # Detach stdio, or a pipe from the command would stay open while this process hangs.
            os.dup2(null, each)
        os.write(writer, _run_task_on_disk(path, task).encode("utf-8", "surrogateescape")[:TASK_OUTPUT_BYTES_MAX])
    finally:
        os._exit(0)


def _run_task_on_disk(path: str, task: DiskTask) -> str:
    try:
        disk = SbdDisk(path)
    except OSError as fault:
        return f"!{fault.strerror}"
    try:
        return f"+{task(disk)}"
    except (OSError, Malformed) as fault:
        return f"-{getattr(fault, 'strerror', None) or fault}"
