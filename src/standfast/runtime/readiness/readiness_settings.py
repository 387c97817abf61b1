"""The settings that the manager passes to the readiness tests, which check whether this node could run each resource."""

from __future__ import annotations

from msgspec import Struct

from standfast.diagnosis.readiness_report import ReadinessRequest
from standfast.executor.agent_environment import Settings


class ReadinessSettings(Struct, frozen=True):
    """The settings for this node's readiness tests, which check whether it could run each resource.

    - `requests` are the new requests that this run answers. If there are any, the tests run at normal priority.
    - `answered` are the attribute values of these requests, and of earlier ones that have not been withdrawn.
    - `started_s` and `stopped_s` say when each resource's last start and stop on this node ended. The CIB lacks these times.
    - `peer_addresses` are the cluster addresses of each node. The test process adds them itself.
    """

    agents: Settings
    run_dir: str
    state_dir: str
    key_file: str
    action_limit: int = 0
    has_own_limit: bool = False
    requests: tuple[ReadinessRequest, ...] = ()
    answered: tuple[str, ...] = ()
    started_s: dict[str, float] = {}
    stopped_s: dict[str, float] = {}
    peer_addresses: dict[str, list[str]] = {}
