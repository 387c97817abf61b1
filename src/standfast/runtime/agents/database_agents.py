"""Works around the distribution's agents for replicated databases, by choosing the program that runs an operation.

The helpers run as `python -m MODULE AGENT ACTION`, with the agent's environment, and call the agent for all that it does right.
The scripts `postgresql` and `mariadb` need none of this, because Standfast runs their servers itself (agents/database/).
"""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from dataclasses import replace

from standfast.base.database_records import is_replicated_postgresql
from standfast.base.operations import RunAgent
from standfast.runtime.agents import postgresql_sync, server_start
from standfast.runtime.agents.helper_environment import (
    agent_parameters,
    has_replication_key,
    notification,
)

_AGENT_FOLDER_SUFFIX = "/resource.d/heartbeat"
_HELPED_AGENTS = ("galera", "mysql", "pgsql", "redis")
_REDIS_HELPER = (sys.executable, "-m", f"{__package__}.redis_link")
_GALERA_HELPER = (sys.executable, "-m", f"{__package__}.galera_start")
_PGSQL_HELPER = (sys.executable, "-m", f"{__package__}.pgsql_promotion")
"""These modules are not imported here, because they would cost every manager memory."""
_BASH = "/bin/bash"
_NOTHING = ("/bin/true",)
"""This replaces a notification that would do nothing. During a switchover, the clients wait for each notification."""


def with_database_workarounds(effect: RunAgent) -> RunAgent:
    """Return `effect`, the request to run an agent, with a helper in front of the agent if the operation needs one."""
    folder, _, agent_type = effect.argv[0].rpartition("/")
    if not folder.endswith(_AGENT_FOLDER_SUFFIX) or agent_type not in _HELPED_AGENTS or len(effect.argv) != 2:
        return effect
    if not os.access(effect.argv[0], os.X_OK):
        return effect  # The attempt to run the agent reports that it is not installed.
    action, environment = effect.argv[1], dict(effect.environment)
    if agent_type == "galera":
        is_needed = _needs_galera_helper(action, agent_parameters(environment))
        return replace(effect, argv=(*_GALERA_HELPER, *effect.argv)) if is_needed else effect
    if helper := _helper_command(agent_type, action, environment):
        return replace(effect, argv=(*helper, *effect.argv))
    if action == "start" and agent_type != "mysql":
        return replace(effect, argv=(sys.executable, "-m", server_start.__name__, *effect.argv))
    parameters = agent_parameters(environment)
    if agent_type == "pgsql" and parameters.get("rep_mode") == "sync" and action in ("monitor", "notify"):
        environment |= postgresql_sync.environment_that_awaits_replica(parameters)
        return replace(effect, environment=tuple(environment.items()))
    return effect


def _helper_command(agent_type: str, action: str, environment: Mapping[str, str]) -> tuple[str, ...]:
    parameters = agent_parameters(environment)
    if is_replicated_postgresql(agent_type, parameters):
        return _PGSQL_HELPER if action == "promote" else ()
    if "CRM_meta_promoted_max" not in parameters and "CRM_meta_master_max" not in parameters:
        return ()
    is_promotion_planned = bool(parameters.get("CRM_meta_notify_promote_uname", "").strip())
    if agent_type == "redis" and action == "notify" and notification(parameters) == "post-demote" and is_promotion_planned:
        return _NOTHING  # The agent would pause the old primary for 2 s more. It connects the replicas after the promotion.
    if agent_type == "redis" and _needs_redis_helper(action, parameters):
        return _REDIS_HELPER
    # The mysql agent expects `local` to clear a variable, which dash does not do. It then keeps a replication position that it
    # has just deleted from the server, and the replica follows nobody.
    return (_BASH,) if agent_type == "mysql" and os.access(_BASH, os.X_OK) else ()


def _needs_redis_helper(action: str, parameters: Mapping[str, str]) -> bool:
    connects_replicas = action == "notify" and notification(parameters) in ("post-promote", "post-demote")
    return connects_replicas or action in ("start", "monitor", "promote", "demote")


def _needs_galera_helper(action: str, parameters: Mapping[str, str]) -> bool:
    """Return True for the actions in which the agent chooses the server that begins a new Galera cluster."""
    is_waiting = action == "monitor" and parameters.get("CRM_meta_role") in ("Unpromoted", "Slave")
    return has_replication_key(parameters) and (action == "start" or is_waiting)
