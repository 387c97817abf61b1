"""Reads the environment of an OCF agent, for the helpers that run in front of one (database_agents.py)."""

from __future__ import annotations

from collections.abc import Mapping

PARAMETER_PREFIX = "OCF_RESKEY_"


def agent_parameters(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the parameters and meta attributes that have a value, without their prefix."""
    given = ((name, value) for name, value in environment.items() if name.startswith(PARAMETER_PREFIX) and value)
    return {name.removeprefix(PARAMETER_PREFIX): value for name, value in given}


def resource_id(environment: Mapping[str, str]) -> str:
    return environment.get("OCF_RESOURCE_INSTANCE", "").partition(":")[0]


def notification(parameters: Mapping[str, str]) -> str:
    """Return the kind of a clone's notification, such as "post-promote"."""
    return f"{parameters.get('CRM_meta_notify_type')}-{parameters.get('CRM_meta_notify_operation')}"


def other_notified_nodes(parameters: Mapping[str, str], *lists: str) -> list[str]:
    """Return the other nodes in a clone's notification `lists`, such as "master" or "start"."""
    names = (name for which in lists for name in parameters.get(f"CRM_meta_notify_{which}_uname", "").split())
    return [name for name in names if name != parameters.get("CRM_meta_on_node")]


def has_replication_key(parameters: Mapping[str, str]) -> bool:
    """Return True if the cluster gives the server its password and its TLS (protected_start.py)."""
    return "CRM_meta_replication_key" in parameters
