"""Runs the file worker (runtime/files/) while files are declared, or while another node asks for the channel."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import time
from collections.abc import Callable

import msgspec

from standfast.agents.check.health_checks import SetNodeAttribute
from standfast.base import declared_files
from standfast.base.cib_values import is_true
from standfast.base.cluster_status import FILES_ATTRIBUTE
from standfast.base.declared_files import CHANNEL_REQUEST_ATTRIBUTE, Declaration, Hold, Mode, Problem
from standfast.base.decoding import DECODE_ERRORS
from standfast.base.nvpair_sets import merge_attribute_sets
from standfast.base.operations import FilesAwaited
from standfast.base.report import Refused, Report, error, warning
from standfast.base.roll_record import RollStep, read_roll
from standfast.compat.xml_text import PRIVATE_SET_TAG
from standfast.controller import cib_queries
from standfast.controller.controller import Controller
from standfast.runtime.node_start import NodePaths
from standfast.runtime.supervisor import CHILD_UPTIME_TO_RESET_BACKOFF_S, RESTART_DELAYS_S
from standfast.sharing.file_gate import FileGate, SwapAllowed, SwapGate, WorkerNews, WorkerSettings

CHANNEL_OPEN_S = 60.0
"""How long a node without declared files listens after a request."""
WORKER_EXIT_WAIT_S = 2.0
NEWS_BYTES_MAX = 4 << 20
_CHANNEL_REQUESTS = f"status/node_state/transient_attributes/{PRIVATE_SET_TAG}/nvpair[@name='{CHANNEL_REQUEST_ATTRIBUTE}']"


class FileWorkerConnection:
    """Tells the worker what the CIB says, and tells the manager what the worker says.

    The worker ends when its standard input does, after the installation that it is in the middle of.
    """

    def __init__(
        self,
        controller: Controller,
        is_starting_service: Callable[[], bool],
        paths: NodePaths,
        to_manager: Callable[[SetNodeAttribute | FilesAwaited], None],
        on_report: Callable[[Report], None],
    ) -> None:
        self._controller, self._paths, self._to_manager, self._log = controller, paths, to_manager, on_report
        self._is_starting_service = is_starting_service
        self._gate, self._swap_gate = FileGate(), SwapGate()
        self._awaited = FilesAwaited()
        self._gate_timer: asyncio.TimerHandle | None = None
        self._reviewed: tuple[object, ...] = ()
        self._declared_at: tuple[object, ...] = ()
        self._declared: dict[str, Declaration | Refused] = {}
        self._settings: WorkerSettings | None = None
        self._requests: set[str | None] = set()
        self._channel_timer: asyncio.TimerHandle | None = None
        self._task: asyncio.Task[None] | None = None
        self._input: asyncio.StreamWriter | None = None
        self._problems: dict[str, tuple[Problem, ...]] = {}
        self._published = ""
        self._is_closed = False

    def review(self) -> None:
        """Act on the changes of the CIB and of the membership. Call this after each event of the manager."""
        if self._swap_gate.deadline_us is not None:
            self._follow_gates()
        controller = self._controller
        cib, members, is_synced = controller.cib, controller.managers.members, controller.is_cib_synced
        if (state := (cib.version, members, is_synced)) == self._reviewed:
            return
        self._reviewed = state
        if (epoch := (cib.version.admin_epoch, cib.version.epoch, is_synced)) != self._declared_at:
            configuration = cib.root.find("configuration")
            self._declared_at, self._declared = (
                epoch,
                {} if configuration is None else declared_files.read_declarations(configuration),
            )
        requests = {pair.get("value") for pair in cib.root.iterfind(_CHANNEL_REQUESTS)}
        if requests - self._requests:
            self._open_channel_for_a_while()
        self._requests = requests
        if is_synced and (self._declared or self._task):
            self._send_settings()
        elif is_synced:
            self._gate.open()
        self._start_or_stop_worker()

    async def close(self) -> None:
        self._is_closed = True
        self._start_or_stop_worker()
        if self._task is not None:
            await asyncio.wait([self._task], timeout=WORKER_EXIT_WAIT_S)

    def _open_channel_for_a_while(self) -> None:
        def end() -> None:
            self._channel_timer = None
            self._start_or_stop_worker()

        if self._channel_timer is not None:
            self._channel_timer.cancel()
        self._channel_timer = asyncio.get_running_loop().call_later(CHANNEL_OPEN_S, end)
        self._start_or_stop_worker()

    # ---- from the CIB to the worker --------------------------------------------------------------------------------

    def _send_settings(self) -> None:
        managers, last = self._controller.managers, self._settings
        peers = {node: managers.name(node) for node in managers.members if node != managers.local}
        has_other_nodes = bool(peers) or len(cib_queries.configured_nodes(self._controller.cib.root)) > 1
        valid = (each for each in self._declared.values() if isinstance(each, Declaration))
        declarations = tuple(each for each in valid if each.is_for(managers.name(managers.local)))
        is_frozen = self._is_set("maintenance") or managers.settings.option("maintenance-mode") == "true"
        is_taken_out = self._is_set("maintenance") or self._is_set("standby") or self._has_turn_in_roll()
        settings = WorkerSettings(
            last.number if last else 0,
            managers.local,
            managers.name(managers.local),
            peers,
            has_other_nodes,
            Mode.FROZEN if is_frozen else Mode.RECEIVING if is_taken_out else Mode.ACTIVE,
            declarations,
            is_taken_out,
        )
        if settings != last:
            self._settings = settings._replace(number=settings.number + 1)
            self._write(self._settings)
            self._gate.on_settings(_now_us(), self._settings)
            self._follow_gates()
        self._publish()

    def _is_set(self, attribute: str) -> bool:
        local, root = self._controller.managers.local, self._controller.cib.root
        permanent = merge_attribute_sets(root.iterfind(f"configuration/nodes/node[@id='{local}']/instance_attributes"))
        return any(is_true(each.get(attribute, "")) for each in (permanent, cib_queries.transient_attributes(root, local)))

    def _has_turn_in_roll(self) -> bool:
        """Return True while a roll is at this node. That outlasts its standby, as the upgraded services have yet to start."""
        managers, roll = self._controller.managers, read_roll(self._controller.cib.root)
        return roll is not None and roll.node == managers.name(managers.local) and roll.step is not RollStep.CHECK

    def _write(self, message: WorkerSettings | SwapAllowed | None) -> None:
        if self._input is not None and message is not None and not self._input.is_closing():
            self._input.write(msgspec.json.encode(message) + b"\n")

    # ---- from the worker to the manager ----------------------------------------------------------------------------

    def _on_news(self, news: WorkerNews) -> None:
        for report in news.reports:
            self._log(report)
        self._problems = news.problems
        self._gate.on_caught_up(news.caught_up)
        self._swap_gate.on_news(_now_us(), news.swap)
        self._follow_gates()
        self._publish()

    def _publish(self) -> None:
        problems: dict[str, tuple[Problem, ...]] = {}
        for name, each in self._declared.items():
            if isinstance(each, Refused):
                problems[name] = (Problem(Hold.INVALID, cause=each.reports[0].as_one_line()),)
            elif each.path in self._problems:
                problems[each.path] = self._problems[each.path]
        value = declared_files.encode_problems(problems) if self._declared else ""
        if value != self._published and not self._is_closed:
            self._published = value
            self._to_manager(SetNodeAttribute(FILES_ATTRIBUTE, value))

    def _follow_gates(self) -> None:
        """Tell the executor what must wait, and only then let the worker swap."""
        now_us = _now_us()
        if self._gate.opens_at_us is not None and now_us >= self._gate.opens_at_us:
            what = "services may start here although the declared files are not current yet"
            self._log(warning("files.late", what, "catching up takes too long", "crm files status"))
            self._gate.open()
        allowed = self._swap_gate.review(now_us, is_starting=self._is_starting_service())
        if self._gate_timer is not None:
            self._gate_timer.cancel()
        due_us = min(filter(None, (self._gate.opens_at_us, self._swap_gate.deadline_us)), default=None)
        self._gate_timer = None if due_us is None else asyncio.get_running_loop().call_at(due_us / 1e6, self._follow_gates)
        awaited = FilesAwaited(self._gate.opens_at_us is not None, self._swap_gate.is_closed)
        if awaited != self._awaited and not self._is_closed:
            self._awaited = awaited
            self._to_manager(awaited)
        self._write(allowed)

    # ---- the process -----------------------------------------------------------------------------------------------

    @property
    def _is_needed(self) -> bool:
        return not self._is_closed and bool(self._declared or self._channel_timer)

    def _start_or_stop_worker(self) -> None:
        if self._is_needed and self._task is None:
            self._task = asyncio.get_running_loop().create_task(self._keep_worker_running(), name="files")
        elif not self._is_needed and self._input is not None:
            self._input.close()

    async def _keep_worker_running(self) -> None:
        deaths = 0
        while self._is_needed:
            began_s = time.monotonic()
            if fault := await self._run_worker():
                self._log(
                    error("files.worker", "the process that copies the declared files has failed", fault, "it is started again")
                )
                failure = (Problem(Hold.UNREADABLE, cause="the process that copies the files has failed"),)
                self._gate.on_worker_lost(_now_us(), was_swapping=self._swap_gate.is_closed)
                self._on_news(
                    WorkerNews(0, {each.path: failure for each in self._declared.values() if isinstance(each, Declaration)})
                )
                deaths = 1 if time.monotonic() - began_s > CHILD_UPTIME_TO_RESET_BACKOFF_S else deaths + 1
                await asyncio.sleep(RESTART_DELAYS_S[min(deaths, len(RESTART_DELAYS_S) - 1)])
        self._task = None

    async def _run_worker(self) -> str:
        """Run the worker until it ends, and return why it has failed, or "" if it has not."""
        folders = (str(self._paths.config), str(self._paths.run_dir), str(self._paths.state_dir))
        command, pipe = (sys.executable, "-m", "standfast.runtime.files.worker", *folders), asyncio.subprocess.PIPE
        try:
            process = await asyncio.create_subprocess_exec(
                *command, stdin=pipe, stdout=pipe, limit=NEWS_BYTES_MAX, start_new_session=True
            )
        except OSError as fault:
            return str(fault)
        assert process.stdin is not None
        assert process.stdout is not None
        self._input = process.stdin
        self._write(self._settings)
        self._start_or_stop_worker()
        with contextlib.closing(process.stdin), contextlib.suppress(ValueError, *DECODE_ERRORS):
            while line := await process.stdout.readline():
                self._on_news(msgspec.json.decode(line, type=WorkerNews))
        self._input = None
        code = await process.wait()
        return f"exit code {code}" if code else ""


def _now_us() -> int:
    return time.monotonic_ns() // 1000
