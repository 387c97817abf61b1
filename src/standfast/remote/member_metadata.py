"""Reads the meta-data of the agents that run on remote nodes, from this member's own copies, as Pacemaker does.

The meta-data says which parameters a reload can change. No operation waits for it: a resource is probed before it starts, and
the answer has usually come by then. Without it, as for an agent that only the remote host has, a changed parameter restarts the
resource.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from standfast.base.ids import US_PER_MS
from standfast.base.operations import Agent, AgentClass, AgentExited, KillAgent, OperationRequest, RunAgent, RunId, RunOwner
from standfast.base.report import Refused
from standfast.executor.agent_environment import Settings, agent_path, base_environment
from standfast.executor.started_resources import METADATA_ACTION, METADATA_TIMEOUT_MS, MetadataCache

AGENTS_MAX = 256


class _Fetch(NamedTuple):
    agent: Agent
    deadline_us: int


class MemberMetadata:
    """Fills `cache`, which the operation queues of all remote nodes share.

    Invariant: at most one process runs for each agent, and none outlives METADATA_TIMEOUT_MS.
    """

    def __init__(self, settings: Settings) -> None:
        self.cache = MetadataCache(AGENTS_MAX)
        self._settings = settings
        self._fetches: dict[RunId, _Fetch] = {}
        self._last_number = 0

    @property
    def next_deadline_us(self) -> int | None:
        return min((fetch.deadline_us for fetch in self._fetches.values()), default=None)

    def on_request(self, now_us: int, request: OperationRequest) -> Iterator[RunAgent]:
        """Ask the request's agent for its meta-data, unless that is known or is being read. A failed attempt is repeated."""
        agent = request.agent
        if agent.standard is not AgentClass.OCF or not self.cache.lacks(agent):
            return
        if any(fetch.agent == agent for fetch in self._fetches.values()):
            return
        try:
            path = agent_path(agent, self._settings)
        except Refused:
            return  # The operation itself fails for this name, and says why.
        self._last_number += 1
        run = RunId(RunOwner.REMOTE, self._last_number)
        self._fetches[run] = _Fetch(agent, now_us + METADATA_TIMEOUT_MS * US_PER_MS)
        environment = (*base_environment(self._settings), ("OCF_ROOT", self._settings.ocf_root))
        yield RunAgent(run, (path, METADATA_ACTION), environment, prints_metadata=True)

    def on_agent_exited(self, exited: AgentExited) -> None:
        if (fetch := self._fetches.pop(exited.run, None)) is not None:
            self.cache.on_metadata(fetch.agent, exited)

    def kill_overdue(self, now_us: int) -> Iterator[KillAgent]:
        for run in [run for run, fetch in self._fetches.items() if now_us >= fetch.deadline_us]:
            del self._fetches[run]
            yield KillAgent(run, force=True)
