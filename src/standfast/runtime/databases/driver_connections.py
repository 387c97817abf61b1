"""The manager's connections to the processes that drive its database servers (driver_process.py)."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
from collections.abc import Callable
from pathlib import Path

import msgspec

from standfast.agents.database.contract import DriverAnswered, DriveServer, Observed, Process, ReleaseDriver, Verb
from standfast.base.decoding import DECODE_ERRORS
from standfast.host.secret_files import SecretMissing, parameters_with_secrets

ANSWER_TIMEOUT_S = 20.0
"""A driver limits each of its waits for the server. If it takes this long all the same, it hangs on the server's disk."""
EXIT_TIMEOUT_S = 2.0
ANSWER_BYTES_MAX = 1 << 20


class DriverConnections:
    """Invariant: each DriveServer gets exactly one answer, after `perform` has returned, unless its driver is released first."""

    def __init__(self, run_dir: Path, on_answer: Callable[[DriverAnswered], None]) -> None:
        self._run_dir, self._on_answer = run_dir, on_answer
        self._drivers: dict[str, _Driver] = {}
        self._tasks: set[asyncio.Task[None]] = set()

    def perform(self, effect: DriveServer | ReleaseDriver) -> None:
        if isinstance(effect, DriveServer):
            driver = self._drivers.setdefault(effect.resource, _Driver(self._run_dir / f"database-{effect.resource}.lock"))
            work = self._ask(driver, effect)
        elif effect.resource in self._drivers:
            work = self._drivers.pop(effect.resource).release()
        else:
            return
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def close(self) -> None:
        """End all drivers. The servers keep running, and a primary keeps waiting for its replica."""
        drivers, self._drivers = self._drivers, {}
        await asyncio.gather(*(each.end() for each in drivers.values()), *self._tasks)

    async def _ask(self, driver: _Driver, effect: DriveServer) -> None:
        observed = await driver.ask(effect)
        if self._drivers.get(effect.resource) is driver:
            self._on_answer(DriverAnswered(effect.resource, observed))


class _Driver:
    """One driver process, which is started when it is first needed, and again after it has died."""

    def __init__(self, lock_file: Path) -> None:
        self._lock_file = lock_file
        self._process: asyncio.subprocess.Process | None = None
        self._parameters: dict[str, str] = {}
        self._is_server_up = False

    async def ask(self, effect: DriveServer) -> Observed:
        try:
            if effect.command.verb is not Verb.LOOK or not self._is_server_up:
                self._read_secrets(effect)
            async with asyncio.timeout(ANSWER_TIMEOUT_S):
                observed = await self._exchange(msgspec.structs.replace(effect, parameters=tuple(self._parameters.items())))
        except SecretMissing as missing:
            observed = Observed(Process.UNKNOWN, failure=str(missing))
        except TimeoutError:
            await self.end()
            observed = Observed(Process.SILENT)
        except (OSError, EOFError, ValueError, *DECODE_ERRORS) as fault:
            await self.end()
            observed = Observed(Process.UNKNOWN, failure=f"the driver of the server has failed: {type(fault).__name__}")
        self._is_server_up = observed.process is Process.UP
        return observed

    def _read_secrets(self, effect: DriveServer) -> None:
        """Only the commands that use the password fail without it. A server can always be watched and stopped."""
        action = "start" if effect.command.verb in (Verb.START, Verb.FOLLOW, Verb.REWIND) else "stop"
        self._parameters = parameters_with_secrets(effect.resource, dict(effect.parameters), action)

    async def _exchange(self, effect: DriveServer) -> Observed:
        if self._process is None:
            command = (sys.executable, "-m", "standfast.runtime.databases.driver_process", str(self._lock_file))
            pipe = asyncio.subprocess.PIPE
            self._process = await asyncio.create_subprocess_exec(
                *command, stdin=pipe, stdout=pipe, cwd="/", limit=ANSWER_BYTES_MAX, start_new_session=True
            )
        process = self._process
        assert process.stdin is not None
        assert process.stdout is not None
        process.stdin.write(msgspec.json.encode(effect) + b"\n")
        return msgspec.json.decode(await process.stdout.readuntil(), type=Observed)

    async def release(self) -> None:
        if (process := self._process) is not None and process.stdin is not None:
            with contextlib.suppress(TimeoutError, OSError):
                async with asyncio.timeout(EXIT_TIMEOUT_S):
                    process.stdin.write(b"\n")
                    await process.wait()
        await self.end()

    async def end(self) -> None:
        process, self._process = self._process, None
        if process is not None and process.returncode is None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(process.pid, signal.SIGKILL)  # `kill` would reap a dead child behind the event loop's back.
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(EXIT_TIMEOUT_S):
                    await process.wait()
