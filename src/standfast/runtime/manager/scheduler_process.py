"""Runs the scheduler in its own process, so that a slow plan never delays a monitor, an API call or other manager work.

The process is forked before the manager's event loop starts. It keeps a copy of the CIB (scheduler/incremental_planner.py),
answers requests in order, and precomputes plans while it is idle. Frames on the socket pair consist of a u32 length, one
byte for the kind, and msgpack.

If the scheduler raises an exception, the reply contains an error report. If the process dies or hangs, the manager exits and
its supervisor restarts both. Failover IPs stay up meanwhile.
"""

from __future__ import annotations

import contextlib
import gc
import os
import select
import signal
import socket
import time
import traceback
from collections import deque
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec
from lxml import etree

from standfast.base.byte_reader import Malformed
from standfast.base.decoding import DECODE_ERRORS
from standfast.base.report import error
from standfast.controller.scheduler_messages import AskPlan, Document, Follow, PlanMade, PreparePlans, SchedulerRequest
from standfast.host.process_priority import raise_process_priority
from standfast.host.process_status import read_process
from standfast.runtime.manager.pe_input_files import SchedulerInputArchive
from standfast.runtime.supervisor import die_with_parent, set_process_name
from standfast.scheduler.incremental_planner import IncrementalPlanner, PrecomputedPlan
from standfast.scheduler.plan import cluster_status_from_cib, schedule
from standfast.scheduler.plan_result import Action

if TYPE_CHECKING:
    import asyncio

PRECOMPUTE_TIMEOUT_S = 60.0
PLAN_BYTES_MAX = 64 * 1024 * 1024
NICE = 19
CHILD_REAP_INTERVAL_S = 0.1

_PRECOMPUTED_PLAN_DECODER = msgspec.msgpack.Decoder(PrecomputedPlan)


class PlanPrecomputer:
    """Precomputes the scheduler's plans for likely changes, such as the loss of a node, before they are requested.

    Call `advance_precomputation` when a descriptor in `pipe_fds` is readable, or after `poll_timeout_s`.

    - Each change is planned in a forked child process, which has the lowest priority and its own copy of the CIB.
    - Any input from the manager kills the child, so that precomputing never delays a request.
    - One child runs at a time, for at most PRECOMPUTE_TIMEOUT_S. Children run at most half of the time.
    - A plan that depends on the time expires and is computed again, for example when a failback delay ends.

    Invariants: every child has an open pipe until it is killed. A plan is cached only under the key of the CIB that
    it was computed for.
    """

    def __init__(self, planner: IncrementalPlanner, utc_offset_s: Callable[[int], int]) -> None:
        self._follower = planner
        self._utc_offset_s = utc_offset_s
        self._waiting: deque[bytes] = deque()
        self._finished: dict[bytes, PrecomputedPlan] = {}
        """The finished plans, by the anticipated CIB change (such as the loss of a node) that each was computed for.

        To save memory, each plan is stored without its encoded form (`packed`), which is already in the planner's cache.
        """
        self._child: int | None = None
        self._killed_pid: int | None = None
        self._line = -1
        self._change = b""
        self._received: list[bytes] = []
        self._since_s = self._resume_s = 0.0

    @property
    def pipe_fds(self) -> tuple[int, ...]:
        return () if self._child is None else (self._line,)

    def poll_timeout_s(self) -> float | None:
        """Return how long the scheduler's main loop may sleep before it calls `advance_precomputation`, or None for no limit.

        After a child process was killed, the loop wakes up soon to reap it. Only then is the child's CPU time accounted for.
        """
        now_s = time.monotonic()
        if self._child is not None:
            return max(0.0, self._since_s + PRECOMPUTE_TIMEOUT_S - now_s)
        if self._killed_pid is not None:
            return CHILD_REAP_INTERVAL_S
        if self._waiting:
            return max(0.0, self._resume_s - now_s)
        return min((max(0.0, until_s - time.time()) for until_s in self._plan_expiry_s_by_change().values()), default=None)

    def ip_start_actions_for_change(self, cib_change: bytes, now_s: int) -> tuple[Action, ...]:
        """Return the failover IP starts that could run immediately if the anticipated `cib_change` happened.

        The actions come from the precomputed plan for that change. Return an empty tuple if the plan is not ready.
        """
        prepared = self._finished.get(cib_change)
        return () if prepared is None else prepared.immediate_ip_starts_if_valid(now_s, self._utc_offset_s(now_s))

    def _plan_expiry_s_by_change(self) -> dict[bytes, int]:
        """Return the wall-clock time at which each precomputed plan becomes outdated and must be computed again.

        The result omits plans that stay valid forever, and plans that were already outdated when they were computed.
        """
        return {change: plan.until_s for change, plan in self._finished.items() if plan.until_s and plan.until_s > plan.since_s}

    def queue_plans_for_anticipated_changes(self, cib_changes: tuple[bytes, ...]) -> None:
        """Schedule the precomputation of a plan for each of these anticipated CIB changes, and drop earlier results."""
        self._waiting = deque(cib_changes)
        self._finished.clear()

    def drop_queued_changes(self) -> None:
        """Forget all precomputed plans and those still to be computed, because the CIB has changed."""
        self._waiting.clear()
        self._finished.clear()

    def interrupt_precomputation(self) -> None:
        """Kill the child process that is precomputing a plan, to make way for other work. That plan is computed again later."""
        change = self._kill_child()
        if change is not None:
            self._waiting.appendleft(change)

    def stop(self) -> None:
        self._kill_child()
        self._waiting.clear()

    def advance_precomputation(self) -> None:
        """Advance the precomputation of plans by one step.

        If a child process is computing a plan, read its output. Otherwise fork a child for the next plan.
        """
        now_s = time.monotonic()
        if self._child is None:
            for change in [change for change, until_s in self._plan_expiry_s_by_change().items() if until_s <= time.time()]:
                del self._finished[change]
                self._waiting.append(change)
            if self._reap_killed_child() and self._waiting and now_s >= self._resume_s:
                self._fork_planning_child(self._waiting.popleft())
            return
        if now_s >= self._since_s + PRECOMPUTE_TIMEOUT_S:
            self._kill_child()
            return
        part = os.read(self._line, 1 << 20)
        self._received.append(part)
        if part and sum(map(len, self._received)) <= PLAN_BYTES_MAX:
            return
        whole = b"".join(self._received)
        self._kill_child()
        if not part and whole:
            with contextlib.suppress(*DECODE_ERRORS):  # Decoding fails if the child was killed partway through its message.
                prepared = _PRECOMPUTED_PLAN_DECODER.decode(whole)
                self._follower.cache_plan(prepared)
                self._finished[self._change] = replace(prepared, packed=b"")

    def _fork_planning_child(self, cib_change: bytes) -> None:
        if self._follower.version is None:
            return  # The scheduler process has not received a CIB yet, so it cannot precompute a plan.
        # Let the planner hash the current CIB before the fork, so that parent and child need not both do it.
        self._follower.key()
        ours, theirs = os.pipe()
        parent = os.getpid()
        try:
            self._child = os.fork()
        except OSError:  # If no child can be forked, skip precomputing. The plan is then computed when it is requested.
            os.close(ours)
            os.close(theirs)
            self._resume_s = time.monotonic() + PRECOMPUTE_TIMEOUT_S
            return
        if self._child == 0:
            os.close(ours)
            self._plan_in_child(theirs, cib_change, parent)
        os.close(theirs)
        self._line, self._received, self._change = ours, [], cib_change
        self._since_s = time.monotonic()

    def _plan_in_child(self, pipe_fd: int, cib_change: bytes, parent_pid: int) -> None:
        """Precompute the plan for the anticipated CIB change `cib_change`, write it to the pipe, and exit this forked child.

        Errors are ignored, because the same error occurs and is reported if the manager later requests this plan.
        """
        code = 1
        try:
            die_with_parent(signal.SIGKILL)
            if os.getppid() == parent_pid:
                os.nice(NICE)
                now_s = int(time.time())
                prepared = self._follower.precompute_plan_after_change(cib_change, now_s, self._utc_offset_s(now_s))
                data = b"" if prepared is None else msgspec.msgpack.encode(prepared)
                while data:
                    data = data[os.write(pipe_fd, data) :]
                code = 0
        finally:
            os._exit(code)

    def _reap_killed_child(self) -> bool:
        """Try to reap the last killed child without blocking, and return True if it is gone.

        On a busy host, a low-priority process can take seconds even to exit, and no request may wait for that.
        """
        if self._killed_pid is not None and os.waitpid(self._killed_pid, os.WNOHANG) != (0, 0):
            self._killed_pid = None
        return self._killed_pid is None

    def _kill_child(self) -> bytes | None:
        """Kill the child process that is precomputing a plan.

        Return the CIB change that the plan was for, or None if no child is running.
        """
        if self._child is None:
            return None
        with contextlib.suppress(ProcessLookupError):
            os.kill(self._child, signal.SIGKILL)
        os.close(self._line)
        self._killed_pid, self._child = self._child, None
        now_s = time.monotonic()
        self._resume_s = now_s + (now_s - self._since_s)
        return self._change


FRAME_BYTES_MAX = 256 * 1024 * 1024
UNSENT_BYTES_MAX = 64 * 1024 * 1024
"""The most bytes that may wait to be sent to the scheduler process. Beyond this, CIB changes are not sent.

The scheduler process then answers the next plan request by reporting that its copy of the CIB is out of date.
"""

HUNG_SCHEDULER_S = 120.0
"""The scheduler process is killed if it owes a plan and has not computed for this long. Pacemaker waits as long for a plan.

A process that computes is left alone, because its successor would need just as long.
"""

IDLE_TIME_BEFORE_GC_S = 0.05
"""The scheduler process runs the garbage collector after this long without a message from the manager."""
NEW_OBJECTS_BEFORE_GC_MAX = 2_000_000
"""The scheduler process runs the garbage collector after this many new objects (about 200 MB), even if it is busy."""

_ENCODE_MSGPACK = msgspec.msgpack.Encoder().encode
_MESSAGE_TYPE_BY_TAG: dict[bytes, type[SchedulerRequest]] = {b"A": AskPlan, b"D": Document, b"F": Follow, b"S": PreparePlans}
_TAG_BY_MESSAGE_TYPE = {kind: mark for mark, kind in _MESSAGE_TYPE_BY_TAG.items()}
_DECODER_BY_TAG = {mark[0]: msgspec.msgpack.Decoder(kind).decode for mark, kind in _MESSAGE_TYPE_BY_TAG.items()}
_PLAN_REPLY_DECODER = msgspec.msgpack.Decoder(PlanMade)


class SchedulerConnection:
    """The manager's connection to the scheduler process.

    Sending never blocks, and answers arrive in the order of the requests.
    """

    def __init__(self, line: socket.socket, pid: int) -> None:
        self.line = line
        self.pid = pid
        self._writer: asyncio.StreamWriter | None = None
        self._owed_plans = 0
        self._hang_check: asyncio.TimerHandle | None = None

    async def serve(self, on_answer: Callable[[PlanMade], None]) -> None:
        """Pass each answer of the scheduler process to `on_answer`, until that process closes the connection."""
        import asyncio  # Imported late, because the scheduler process is forked without it.

        reader, self._writer = await asyncio.open_unix_connection(sock=self.line, limit=FRAME_BYTES_MAX)
        try:
            while True:
                length = int.from_bytes(await reader.readexactly(4), "big")
                answer = _PLAN_REPLY_DECODER.decode(await reader.readexactly(length))
                self._owed_plans -= 1
                on_answer(answer)
        except (asyncio.IncompleteReadError, ConnectionError):
            return
        finally:
            self._writer.close()

    def send(self, news: SchedulerRequest) -> None:
        assert self._writer is not None, "told before serve() began"
        if isinstance(news, Follow) and self._writer.transport.get_write_buffer_size() > UNSENT_BYTES_MAX:
            return
        self._writer.write(encode_frame(news))
        if isinstance(news, AskPlan):
            self._owed_plans += 1
            if self._hang_check is None:
                self._kill_if_hung(None)

    def _kill_if_hung(self, earlier_ticks: int | None) -> None:
        """Kill the process if it owes a plan and its processor time is still `earlier_ticks`. Otherwise check again later."""
        import asyncio

        self._hang_check = None
        if not self._owed_plans:
            return
        ticks = _processor_ticks(self.pid)
        if ticks != earlier_ticks:
            self._hang_check = asyncio.get_running_loop().call_later(HUNG_SCHEDULER_S, self._kill_if_hung, ticks)
            return
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.pid, signal.SIGKILL)


def _processor_ticks(pid: int) -> int:
    """Return the user and system time of a process, or 0 if it is gone."""
    try:
        return read_process(pid).ticks
    except OSError:
        return 0


def encode_frame(message: SchedulerRequest) -> bytes:
    body = _TAG_BY_MESSAGE_TYPE[type(message)] + _ENCODE_MSGPACK(message)
    return len(body).to_bytes(4, "big") + body


def read_plan_reply(sock: socket.socket) -> PlanMade:
    """Block until the scheduler process answers, and return the answer. This is for callers without an event loop.

    Raise ConnectionError if the process has closed the connection.
    """
    return _PLAN_REPLY_DECODER.decode(_read_frame(sock))


def _read_frame(sock: socket.socket) -> bytes:
    return _read_exactly(sock, int.from_bytes(_read_exactly(sock, 4), "big"))


def _read_exactly(sock: socket.socket, length: int) -> bytes:
    parts: list[bytes] = []
    while length:
        part = sock.recv(min(length, 1 << 20))
        if not part:
            raise ConnectionError("the other end is gone")
        parts.append(part)
        length -= len(part)
    return b"".join(parts)


def fork_scheduler_process(archive_folder: Path | None, link_folder: Path | None = None) -> SchedulerConnection:
    """Fork the scheduler process. Call this before any event loop or thread exists.

    The process archives its inputs in `archive_folder`, and links them into `link_folder`. Either may be None.
    """
    ours, theirs = socket.socketpair()
    pid = os.fork()
    if pid == 0:
        ours.close()
        archive = None if archive_folder is None else SchedulerInputArchive(archive_folder, link_folder)
        os._exit(_SchedulerWorker(theirs, archive).serve_requests())
    theirs.close()
    return SchedulerConnection(ours, pid)


class _SchedulerWorker:
    """The main loop of the scheduler process. Frames from the manager take priority over precomputing plans."""

    def __init__(self, line: socket.socket, archive: SchedulerInputArchive | None) -> None:
        self._line = line
        self._archive = archive
        self._needs_gc = False
        self._follower = IncrementalPlanner()
        self._prepared_plans = PlanPrecomputer(self._follower, _utc_offset_s)
        self._parser = etree.XMLParser(resolve_entities=False, no_network=True, load_dtd=False, huge_tree=False)

    def serve_requests(self) -> int:
        die_with_parent(signal.SIGKILL)
        set_process_name("planner")
        raise_process_priority()  # Raise the scheduler's priority, because every failover waits for its plan.
        for sign in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            # Ignore termination signals, because the manager decides when the scheduler process exits.
            signal.signal(sign, signal.SIG_IGN)
        # Disable automatic garbage collection, which would take a third of the time that a plan needs.
        # The scheduler process collects garbage while it is idle instead.
        gc.disable()
        with contextlib.suppress(ConnectionError):
            while True:
                self._precompute_plans_until_next_message()
                body = _read_frame(self._line)
                self._on_message(_DECODER_BY_TAG[body[0]](body[1:]))
        self._prepared_plans.stop()
        return 0

    def _precompute_plans_until_next_message(self) -> None:
        """Collect garbage and precompute plans until the next message from the manager arrives."""
        if self._needs_gc and not select.select([self._line], [], [], IDLE_TIME_BEFORE_GC_S)[0]:
            self._collect_garbage()
        while True:
            lines = [self._line.fileno(), *self._prepared_plans.pipe_fds]
            ready, _, _ = select.select(lines, [], [], self._prepared_plans.poll_timeout_s())
            if self._line.fileno() in ready:
                return
            self._prepared_plans.advance_precomputation()

    def _collect_garbage(self) -> None:
        gc.collect()
        gc.freeze()  # The objects that remain, mainly the CIB, are long-lived, so let later garbage collections skip them.
        self._needs_gc = False

    def _on_message(self, message: SchedulerRequest) -> None:
        self._prepared_plans.interrupt_precomputation()
        match message:
            case Document(xml):
                self._prepared_plans.drop_queued_changes()
                try:
                    self._follower.load_cib(xml)
                except Malformed:
                    self._follower.discard_cib()
            case Follow(before, after, change):
                self._prepared_plans.drop_queued_changes()
                self._follower.apply_committed_change(before, after, change)
            case PreparePlans(changes):
                self._prepared_plans.queue_plans_for_anticipated_changes(changes)
            case AskPlan():
                self._answer_plan_request(message)

    def _answer_plan_request(self, request: AskPlan) -> None:
        answer = self._build_plan_reply(request)
        body = _ENCODE_MSGPACK(answer)
        self._line.sendall(len(body).to_bytes(4, "big") + body)
        if request.keep and self._archive is not None and answer.plan is not None and answer.plan.graph.actions:
            # Archive only after answering, so that the manager never waits for the disk.
            self._archive.save_input(request.xml or self._follower.xml(), request.wall_s, answer.plan.notices)
        self._needs_gc = True
        if gc.get_count()[0] > NEW_OBJECTS_BEFORE_GC_MAX:
            self._collect_garbage()

    def _build_plan_reply(self, request: AskPlan) -> PlanMade:
        number, now_s = request.number, request.wall_s
        offset_s = _utc_offset_s(now_s)
        try:
            if request.after_change:
                return PlanMade(
                    number, None, address_starts=self._prepared_plans.ip_start_actions_for_change(request.after_change, now_s)
                )
            if request.only_situation:
                return self._build_status_reply(request, offset_s)
            if request.xml is not None:
                cib = etree.fromstring(request.xml, self._parser)
                return PlanMade(number, schedule(cib, now_s, offset_s))
            if request.came_with is not None:
                first = self._follower.plan_stop_of_duplicate_resources(
                    now_s, offset_s, request.came_with, request.clock_offsets_s or {}, request.cut_off_nodes
                )
                if first is not None:
                    return PlanMade(number, first)
            # A plan that will be executed (`keep`) needs no scores and reasons, which only serve to explain a plan.
            made = self._follower.plan(now_s, offset_s, tells=not request.keep)
            return PlanMade(number, None, lost=True) if made is None else PlanMade(number, made.plan)
        except Exception as fault:
            traceback.print_exc()
            self._follower.discard_cib()
            remedy = "report it with the output of cibadmin -Q"
            report = error("scheduler.bug", "the scheduler failed on this configuration", repr(fault), remedy)
            return PlanMade(number, None, report)

    def _build_status_reply(self, request: AskPlan, offset_s: int) -> PlanMade:
        if request.xml is None:
            found = self._follower.observed_status(request.wall_s, offset_s)
        else:
            found = cluster_status_from_cib(etree.fromstring(request.xml, self._parser), request.wall_s, offset_s)
        data = b"" if found is None else msgspec.json.encode(found)
        return PlanMade(request.number, None, lost=found is None, only_situation=True, situation=data)


def _utc_offset_s(now_s: int) -> int:
    """Return the local time zone's offset from UTC. Rules without a time zone use it."""
    return time.localtime(now_s).tm_gmtoff
