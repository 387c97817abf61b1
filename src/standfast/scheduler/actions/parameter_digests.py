"""Computes and compares the digests of an operation's parameters.

Digests show whether the definition has changed since the operation ran. op-digest covers all parameters. The only CRM_meta_*
attribute that it covers is the timeout of a recurring operation (Pacemaker: lib/pengine/pe_digest.c).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from standfast.base.primitive_settings import parameters_covered_by_digest, parameters_digest
from standfast.base.rules import compare_versions
from standfast.scheduler.actions.current_locations import current_node
from standfast.scheduler.actions.operation_settings import action_meta_attributes, find_op_config, op_params, rsc_params
from standfast.scheduler.cluster_model import Cluster, Node, Resource, op_key
from standfast.scheduler.cluster_options import (
    FEATURE_SET,
)
from standfast.scheduler.flags_and_policies import DigestComparison
from standfast.scheduler.unpack.history_entries import HistoryEntry

_FENCER_PARAMS = ("host_argument", "host_map", "host_list", "host_check", "delay_max", "delay_base", "action_limit")
# The parameters that count as private (secret) when no operation history entry says which ones are.
_DEFAULT_PRIVATE_PARAMS = ("passwd", "password", "user")


def crm_meta_variable_name(name: str) -> str:
    """Return the CRM_meta_* name under which a meta-attribute is passed to the executor."""
    return "CRM_meta_" + name.replace("-", "_")


def attributes_covered_by_digest(params: Mapping[str, str]) -> dict[str, str]:
    """Return the subset of an operation's attributes that its digest covers."""
    kept = parameters_covered_by_digest(params)
    if params.get("CRM_meta_interval", "0") not in ("", "0") and "CRM_meta_timeout" in params:
        kept["CRM_meta_timeout"] = params["CRM_meta_timeout"]
    return kept


def needs_container_host_address(cluster: Cluster, rsc: Resource) -> bool:
    """Return True if the resource is a bundle's Pacemaker Remote connection with addr="#uname".

    That placeholder stands for the node that runs the bundle's container.
    """
    return rsc.connection and rsc_params(cluster, rsc, None).get("addr", "").lower() == "#uname"


def bundle_connection_host(cluster: Cluster, rsc: Resource) -> str | None:
    """Return the name of the node that runs a bundle's container, to replace addr="#uname" in its remote connection.

    The node to which the container is assigned takes precedence over its current one. Return None if `rsc` is no such
    connection, or if the container has no node.
    """
    bundle = rsc.bundle()
    if bundle is None or bundle.replicas is None or not needs_container_host_address(cluster, rsc):
        return None
    container = next((replica.container for replica in bundle.replicas.all if replica.remote is rsc), None)
    node = None if container is None else container.assigned or current_node(container)
    return None if node is None else node.name


def restart_digest(cluster: Cluster, entry: HistoryEntry) -> str | None:
    """Return the op-restart-digest of an operation history entry: the hash of the parameters that cannot be reloaded.

    If the entry is a failure whose failure-timeout has expired, return a value that matches no digest, so that the operation
    is scheduled again.
    """
    return "calculated-failure-timeout" if entry in cluster.expired else entry.restart_digest


class DigestInputs(NamedTuple):
    """The three sets of an operation's parameters that are hashed to detect configuration changes.

    - `all` is hashed into op-digest.
    - `nonprivate` is hashed into op-secure-digest.
    - `nonreloadable` is hashed into op-restart-digest. It is None if the operation history has no such digest.

    `result` is the provisional outcome, which the comparison with the history then updates.
    """

    result: str
    all: dict[str, str]
    nonreloadable: dict[str, str] | None
    nonprivate: dict[str, str]


def digest_inputs(
    cluster: Cluster,
    rsc: Resource,
    node: Node,
    task: str,
    interval: int,
    entry: HistoryEntry | None,
    overrides: Mapping[str, str] | None = None,
    *,
    with_secure: bool = True,
) -> DigestInputs:
    """Collect the parameters from which an operation's digests are computed. `overrides` replaces configured values."""
    params = {**rsc_params(cluster, rsc, node), **(overrides or {})}
    address = bundle_connection_host(cluster, rsc)
    if address is not None:
        params["addr"] = address
    config = find_op_config(rsc, task, interval, include_disabled=True)
    own = op_params(cluster, config, node)
    result = "restart" if interval == 0 and own else "match"
    for name, value in own.items():
        params.setdefault(name, value)
    for name, value in action_meta_attributes(cluster, rsc, node, task, interval, config).items():
        if "#" not in name and ":" not in name:
            params.setdefault(crm_meta_variable_name(name), value)

    everything, params = params, attributes_covered_by_digest(params)
    restart: dict[str, str] | None = None
    if entry is not None and restart_digest(cluster, entry) is not None:
        restart = params
        if entry.force_restart is not None:
            words = entry.force_restart.split(" ")
            restart = {k: v for k, v in params.items() if k in words}

    return DigestInputs(result, params, restart, _nonprivate_params(cluster, rsc, node, entry, everything) if with_secure else {})


def _calculate_digests(
    cluster: Cluster, rsc: Resource, node: Node, task: str, interval: int, entry: HistoryEntry | None, *, with_secure: bool
) -> DigestComparison:
    found = digest_inputs(cluster, rsc, node, task, interval, entry, with_secure=with_secure)
    restart = None if found.nonreloadable is None else parameters_digest(found.nonreloadable)
    return DigestComparison(
        found.result, parameters_digest(found.all), restart, parameters_digest(found.nonprivate) if with_secure else None
    )


def _nonprivate_params(
    cluster: Cluster, rsc: Resource, node: Node, entry: HistoryEntry | None, all_params: dict[str, str]
) -> dict[str, str]:
    """Return the parameters that are not private, from which an operation's op-secure-digest is computed.

    Before feature set 3.16, that digest covered only the resource's own parameters.
    """
    version = (None if entry is None else entry.feature_set) or cluster.root.get("crm_feature_set") or FEATURE_SET
    old = compare_versions(version, "3.16.0") < 0
    params = dict(rsc_params(cluster, rsc, node)) if old else dict(all_params)
    for name in _DEFAULT_PRIVATE_PARAMS if entry is None else (entry.secure_params or "").split(" "):
        params.pop(name, None)
    if old and rsc.meta.get("class") == "stonith":
        params = {k: v for k, v in params.items() if not _is_fencer_param(k)}
    params = attributes_covered_by_digest(params)
    if old:
        params.pop("CRM_meta_timeout", None)
    return params


def _is_fencer_param(name: str) -> bool:
    """Return True if the parameter is consumed by the fencer rather than by the fence agent."""
    if name in ("provides", "stonith-timeout"):
        return True
    if not name.startswith("pcmk_"):
        return False
    return name[5:] in _FENCER_PARAMS or name[5:].rpartition("_")[2] in ("action", "timeout", "retries")


def did_only_private_params_change(entry: HistoryEntry, digest: DigestComparison) -> bool:
    """Return True if an operation's parameters differ from its history entry only in private ones, such as passwords.

    In a sanitized CIB those values are blanked, so such a difference is no real change.
    """
    return digest.result != "match" and entry.secure_digest is not None and digest.secure == entry.secure_digest


def compare_history_digest_with_config(cluster: Cluster, rsc: Resource, node: Node, entry: HistoryEntry) -> DigestComparison:
    """Compare the parameters with which the operation `entry` ran with the resource's current ones, by their digests."""
    key = op_key(rsc.id, entry.task, entry.interval_ms)
    digest = node.digests.get(key)
    if digest is None:
        digest = _calculate_digests(cluster, rsc, node, entry.task, entry.interval_ms, entry, with_secure=cluster.sanitized)
        node.digests[key] = digest
    recorded = restart_digest(cluster, entry)
    if None not in (recorded, digest.restart) and digest.restart != recorded:
        digest.result = "restart"
    elif entry.digest is None:
        digest.result = "unknown"
    elif entry.digest != digest.all:
        if not (entry.interval_ms == 0 and digest.result == "restart"):
            digest.result = "mismatch"
    else:
        digest.result = "match"
    return digest


def compare_unfencing_digests(cluster: Cluster, rsc: Resource, node: Node) -> DigestComparison:
    """Compare a fencing device's current definition with the digests that were recorded when it unfenced `node`."""
    key = op_key(rsc.id, "stonith-on")
    digest = node.digests.get(key)
    if digest is None:
        digest = node.digests[key] = _calculate_digests(cluster, rsc, node, "stonith-on", 0, None, with_secure=True)
    known = node.attrs.get("#digests-all")
    name = f"{rsc.id}:{rsc.agent[2]}"
    if known is None:
        digest.result = "unknown"
    elif f"{name}:{digest.all}" in known or f"{name}:{digest.secure}" in node.attrs.get("#digests-secure", ""):
        digest.result = "match"
    else:
        digest.result = "mismatch"
    return digest
