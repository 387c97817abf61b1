"""Finds the secrets that a configuration uses, and decides which stored secret belongs to which of them.

A change of the CIB does not say that a resource was renamed: every tool just removes one primitive and adds another. So each
node records how each secret is used, and recognises the use under its new name (host/secret_ledger.py).
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.agent_names import FAILOVER_IP, NATIVE_AGENTS
from standfast.base.primitive_settings import ParameterReader, agent_of, parameters_digest, uses_builtin_ipaddr2
from standfast.base.report import Report, error
from standfast.base.routed_by import API_TOKEN_PARAMETER
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER
from standfast.base.secret_versions import SecretParameterId

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

REPLICATION_KEY = "replication-key"
"""The secret from which a database's TLS keys are derived (host/replication_tls.py).

The primitive refers to it with a meta attribute of this name, because no agent has such a parameter.
"""
REDIS_PASSWORD = "password"
"""The secret that the clients of a Redis with a replication key need. The agent has no such parameter either."""
_PLACEHOLDERS = f"nvpair[@value='{SECRET_FILE_PLACEHOLDER}']"


class SecretUse(NamedTuple):
    """The traits of a secret's resource that outlast a rename.

    A rename in a shell keeps `pair_id`, the id of the nvpair with the placeholder. A rename in a text editor changes that id,
    but keeps the resource's parameters.
    """

    agent: str
    pair_id: str = ""
    parameters_digest: str = ""

    def likeness(self, other: SecretUse) -> int:
        """Return how many of `pair_id` and `parameters_digest` match, or 0 if the two uses have different agents."""
        if self.agent != other.agent:
            return 0
        traits = ((self.pair_id, other.pair_id), (self.parameters_digest, other.parameters_digest))
        return sum(own == theirs != "" for own, theirs in traits)


SecretUses = Mapping[SecretParameterId, SecretUse]


class LastUse(NamedTuple):
    """How the version `stamp_us` of a secret was last used. `retired_at_s` is 0 while the configuration still uses it."""

    use: SecretUse
    stamp_us: int
    retired_at_s: int = 0


def secret_uses(root: Element) -> SecretUses:
    """Return the secrets that the CIB `root` refers to, including those in inherited and in conditional parameters."""
    if root.find(f"configuration/resources//{_PLACEHOLDERS}") is None:
        return {}
    uses = {}
    reader = ParameterReader()
    for primitive in root.iterfind("configuration/resources//primitive"):
        parameters = reader.parameters_of(primitive)
        pair_ids = {name: "" for name, value in parameters.items() if value == SECRET_FILE_PLACEHOLDER}
        for pair in primitive.iterfind(f".//instance_attributes/{_PLACEHOLDERS}"):
            pair_ids[pair.get("name", "")] = pair.get("id", "")
        for pair in primitive.iterfind(f"meta_attributes/{_PLACEHOLDERS}[@name='{REPLICATION_KEY}']"):
            names = (REPLICATION_KEY, REDIS_PASSWORD) if agent_of(primitive)[2] == "redis" else (REPLICATION_KEY,)
            pair_ids |= dict.fromkeys(names, pair.get("id", ""))
        for name, pair_id in pair_ids.items():
            use = SecretUse(":".join(agent_of(primitive)), pair_id, parameters_digest(parameters))
            uses[SecretParameterId(primitive.get("id", ""), name)] = use
    return uses


def source_of(key: SecretParameterId, uses: SecretUses, stored: Mapping[SecretParameterId, LastUse]) -> SecretParameterId | None:
    """Return the secret in `stored` whose value belongs to `uses[key]`, or None if there is none or if it is ambiguous.

    Candidates are ranked by `SecretUse.likeness`, then by how recently they were used. A tie goes to the secret that is already
    stored under `key`. A retired secret never replaces one that is in use, and is never given to a resource with a different
    agent.
    """
    use, own = uses[key], stored.get(key)
    if own is not None and own.use == use and not own.retired_at_s:
        return key
    is_in_use = own is not None and not own.retired_at_s
    ranks = {}
    for other, last in stored.items():
        likeness = last.use.likeness(use)
        if other == key:
            is_candidate = is_in_use or last.use.agent == use.agent
        else:
            is_vacant = other not in uses or uses[other].likeness(last.use) < likeness
            is_candidate = other.name == key.name and likeness > 0 and is_vacant and not (is_in_use and last.retired_at_s)
        if is_candidate:
            ranks[other] = (likeness, last.retired_at_s or math.inf, other == key)
    best_rank = max(ranks.values(), default=None)
    best = [other for other, rank in ranks.items() if rank == best_rank]
    return best[0] if len(best) == 1 else None


def obstacle_to_secret(primitive: Element, name: str) -> Report | None:
    """Return why the parameter `name` of this primitive cannot be a secret, or None if it can.

    All nodes decide by the parameters of a built-in agent, such as the address of a failover IP, so they must be in the CIB.
    """
    agent = agent_of(primitive)
    what = f"{name} of {primitive.get('id')} cannot be a secret"
    why = f"the built-in agent {agent[2]} reads it from the configuration"
    if agent not in NATIVE_AGENTS:
        return None
    if agent != FAILOVER_IP:
        return error("secret.not-usable", what, why, "keep a password in a file that only root can read")
    if name != API_TOKEN_PARAMETER and uses_builtin_ipaddr2(primitive):
        return error("secret.not-usable", what, why, f"give the value itself; only {API_TOKEN_PARAMETER} can be a secret")
    return None
