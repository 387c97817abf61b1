"""Says what stays the same when a resource gets a new id, and what its agent has stored under the old one.

A change of the CIB does not say that it renames: one primitive goes, and another comes with the same agent and parameters.
"""

from __future__ import annotations

from collections.abc import Mapping

from standfast.base.agent_names import HEALTH_CHECK_AGENT
from standfast.base.database_records import DATA_STATUS_SUFFIX, LAST_PRIMARY_SUFFIX, UNVERIFIED_SUFFIX
from standfast.base.heard_replicas import HEARD_REPLICAS_ATTRIBUTE_SUFFIX
from standfast.base.node_attributes import REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX
from standfast.base.primitive_settings import parameters_digest
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER

AgentParts = tuple[str, str, str]

IDENTITY_CHARS = 16
"""The length of an identity. Each record of current data carries one for every resource that it lists."""

READER_PARAMETER = "reader_attribute"
"""The parameter of the mysql agent whose value the script `mariadb` derives from the id."""

_OF_REPLICAS = ("master-{}", "{}" + DATA_STATUS_SUFFIX, "{}" + REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX)
_ATTRIBUTES_BY_DATABASE_AGENT = {
    "pgsql": (*_OF_REPLICAS, "{}-status", "{}-xlog-loc", "{}-master-baseline", "{}-receiver-status"),
    "mysql": (*_OF_REPLICAS, "{}" + LAST_PRIMARY_SUFFIX, "{}" + UNVERIFIED_SUFFIX, "{}_mysql_master_IP"),
    "redis": (*_OF_REPLICAS, "{}" + LAST_PRIMARY_SUFFIX, "{}-tunnel-port", "{}" + HEARD_REPLICAS_ATTRIBUTE_SUFFIX),
    "galera": ("master-{}", "{}-bootstrap", "{}-no-grastate", "{}-last-committed", "{}-safe-to-bootstrap"),
    "rabbitmq-cluster": ("rmq-node-attr-{}", "rmq-node-attr-last-known-{}"),
}
"""All that these agents of resource-agents 4.12 keep under the id. They find the server itself by their parameters."""


def identity_of(agent: AgentParts, parameters: Mapping[str, str]) -> str:
    """Return a digest of the agent and parameters, which a rename leaves unchanged.

    Secrets do not count, because a text need not mention them.
    """
    lasting = {name: value for name, value in parameters.items() if value != SECRET_FILE_PLACEHOLDER}
    lasting.pop(READER_PARAMETER, None)
    return parameters_digest(lasting | {"": ":".join(agent)})[:IDENTITY_CHARS]


def attribute_names_of(agent: AgentParts, resource_id: str) -> tuple[str, ...]:
    """Return the node attributes and properties in which a known agent keeps a resource's state, always in the same order."""
    if agent == HEALTH_CHECK_AGENT:
        return (resource_id,)
    patterns = _ATTRIBUTES_BY_DATABASE_AGENT.get(agent[2], ()) if agent[:2] == ("ocf", "heartbeat") else ()
    return tuple(pattern.format(resource_id) for pattern in patterns)
