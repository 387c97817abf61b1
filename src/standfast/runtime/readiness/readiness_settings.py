"""The settings that the manager passes to the readiness tests, which check whether this node could run each resource."""

from __future__ import annotations

from msgspec import Struct

from standfast.executor.agent_environment import Settings


class ReadinessSettings(Struct, frozen=True):
    """The settings for this node's readiness tests, which check whether it could run each resource.

    `is_awaited` means that a user waits for the results, so the tests run at normal priority.
    """

    agents: Settings
    run_dir: str
    state_dir: str
    key_file: str
    action_limit: int = 0
    has_own_limit: bool = False
    is_awaited: bool = False
