"""Starts the process that takes this host's turn in a roll (shell/hosts/roll_worker.py)."""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Callable, Mapping

from standfast.base.report import Report, warning
from standfast.base.roll_record import read_roll
from standfast.controller.controller import Controller

RETRY_S = 0.5
RETRY_AFTER_FAILURE_S = 30.0


class RollTurns:
    """Keeps one worker running while the roll's record has work for this host. It polls nothing while there is no roll."""

    def __init__(self, controller: Controller, environment: Mapping[str, str], on_report: Callable[[Report], None]) -> None:
        self._controller = controller
        self._environment = environment
        self._log = on_report
        self._has_news = asyncio.Event()

    def on_cib_stored(self) -> None:
        self._has_news.set()

    async def serve(self) -> None:
        controller = self._controller
        while True:
            self._has_news.clear()
            roll = read_roll(controller.cib.root)
            if roll is None:
                await self._has_news.wait()
            elif controller.is_cib_synced and roll.has_work_for(controller.managers.name(controller.identity.id)):
                await self._run_worker()
            await asyncio.sleep(RETRY_S)

    async def _run_worker(self) -> None:
        # The worker inherits this process's stderr. A pipe would break if the hook restarts the manager.
        command, nothing = (sys.executable, "-m", "standfast.shell.hosts.roll_worker"), asyncio.subprocess.DEVNULL
        try:
            worker = await asyncio.create_subprocess_exec(
                *command, stdin=nothing, stdout=nothing, env=os.environ | self._environment, start_new_session=True
            )
            fault = f"exit code {code}" if (code := await worker.wait()) else ""
        except OSError as refused:
            fault = str(refused)
        if fault:
            self._log(warning("roll.worker-failed", "this host's turn in the roll failed", fault, "crm cluster roll status"))
            await asyncio.sleep(RETRY_AFTER_FAILURE_S)
