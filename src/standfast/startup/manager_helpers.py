"""Forks the manager's two helper processes, before the rest of the manager is imported.

A helper keeps the original of every page that the manager writes to, even in modules that the helper never uses. So each is
forked as soon as its own modules are loaded, and neither needs asyncio.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from standfast.runtime.agents.agent_runner import FOLDER, AgentRunner, fork_agent_runner
from standfast.runtime.node_start import HOST_STATE_DIR, NodePaths
from standfast.runtime.supervisor import importing_before_fork

if TYPE_CHECKING:
    from standfast.runtime.manager.scheduler_process import SchedulerConnection


class ManagerHelpers(NamedTuple):
    """The connections to the helpers. `orphans_folder` lists the operations that an earlier manager left running."""

    orphans_folder: Path
    runner: AgentRunner
    planner: SchedulerConnection


def fork_manager_helpers(paths: NodePaths) -> ManagerHelpers:
    """Fork the processes for agents and for plans."""
    runner = fork_agent_runner(paths.run_dir / FOLDER)
    with importing_before_fork():
        from standfast.host.scheduler_input_links import PACEMAKER_INPUT_FOLDER
        from standfast.runtime.manager.scheduler_process import fork_scheduler_process

    link_folder = PACEMAKER_INPUT_FOLDER if paths.state_dir == HOST_STATE_DIR else None
    return ManagerHelpers(paths.run_dir / FOLDER, runner, fork_scheduler_process(paths.state_dir / "pengine", link_folder))
