"""Carries out the resource operations that the executor requests.

It runs agents, watches the agents that a previous manager process left running, and controls systemd units.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable

from standfast.base.operations import AgentExited, KillAgent, RunAgent
from standfast.executor.executor_effects import RunSystemdJob, UnitEnded, WatchInheritedProcess
from standfast.host.unit_overrides import RUNTIME_DROP_IN_DIR
from standfast.runtime.agents.agent_processes import AgentProcesses
from standfast.runtime.agents.agent_runner import AgentRunner, OrphanedProcessWatcher
from standfast.runtime.agents.systemd_units import BUS_PATH, SystemdUnitRunner

AGENT_STATE_DIR = "/run/resource-agents"
"""The directory for agents' state files (HA_RSCTMP). Normally the tmpfiles.d entry of resource-agents creates it."""


class OperationProcesses:
    """Starts, watches and kills the agent processes and systemd jobs that carry out resource operations.

    Invariant: every operation causes exactly one call of `on_exit`, never from inside `perform`.
    """

    def __init__(
        self,
        on_exit: Callable[[AgentExited], None],
        bus_path: str = BUS_PATH,
        override_dir: str = RUNTIME_DROP_IN_DIR,
        runner: AgentRunner | None = None,
        is_unmanaged: Callable[[str], bool] = lambda _resource: True,
        has_quorum: Callable[[], bool] = lambda: True,
        on_unit_ended: Callable[[UnitEnded], None] = lambda _event: None,
    ) -> None:
        """Prepare to run agents on the current event loop.

        `runner` is the helper process that starts agents. Without it, agents are children of this process. The agents' state
        directory is created if it is missing, as Pacemaker's executor does.

        `is_unmanaged` says whether the cluster must leave a resource alone. A caller without a CIB has to assume so.
        """
        loop = asyncio.get_running_loop()
        # Ignore a failure to create the agents' state directory: an agent that needs it reports the error itself.
        with contextlib.suppress(OSError):
            os.makedirs(AGENT_STATE_DIR, 0o755, exist_ok=True)
        self._agents = AgentProcesses(loop, on_exit) if runner is None else runner
        self._left = OrphanedProcessWatcher(loop, on_exit)
        self._units = SystemdUnitRunner(loop, on_exit, is_unmanaged, bus_path, override_dir, has_quorum, on_unit_ended)

    def perform(self, effect: RunAgent | RunSystemdJob | WatchInheritedProcess | KillAgent) -> None:
        """Start, watch or end an operation. KillAgent for a run that has already finished is ignored."""
        match effect:
            case RunAgent():
                self._agents.run(effect)
            case RunSystemdJob():
                self._units.run(effect)
            case WatchInheritedProcess(run, pid):
                self._left.watch(run, pid)
            case KillAgent():
                if not (self._agents.end(effect) or self._left.end(effect)):
                    self._units.end(effect)

    async def stop(self) -> None:
        """Stop waiting for operations. Services that agents have started keep running, and the next manager probes them."""
        self._agents.close()
        self._left.close()
        await self._units.close()
