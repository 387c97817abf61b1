"""Finds the resource secrets that the configuration refers to but that an online node lacks, and those that nothing uses."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from standfast.base.database_records import rebuild_command
from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, warning
from standfast.base.secret_uses import secret_uses
from standfast.base.secret_versions import SecretParameterId
from standfast.client.local_files import selected_cib_file
from standfast.crm_language.adopted_databases import has_generated_user
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.finding import Finding
from standfast.host.secret_files import FOLDER, keys_in
from standfast.shell.editing.new_databases import SELF_COPYING_AGENTS, scripted_databases

if TYPE_CHECKING:
    from lxml import etree

    from standfast.crm_language.configuration import Configuration
    from standfast.shell.command_context import CommandContext

UNPROTECTED_CODE = "database.unprotected"
ROUNDED_COPY_CODE = "database.rounded-copy"


def secret_findings(session: CommandContext, root: etree._Element) -> list[Finding]:
    """Return a finding for each secret of the configuration `root` that is missing on a member or differs between members."""
    needed = secret_uses(root)
    if not needed:
        return []
    try:
        state = session.cluster.call("secrets")
    except Refused:
        return []  # Skip the check: the cluster manager is too old for this call, or ACLs forbid it for this user.
    return [finding for owner, name in needed for finding in _findings_for_secret(state, owner, name)]


def unprotected_databases(configuration: Configuration) -> Iterator[Report]:
    """Warn of each database of a script that has no replication key, as after an upgrade, unless its owner has chosen that."""
    for database in scripted_databases(configuration):
        is_self_copying = database.agent_type in SELF_COPYING_AGENTS
        # The login and the TLS of a PostgreSQL or MariaDB that was set up by hand belong to its administrator.
        if not database.protection and (is_self_copying or has_generated_user(database.parameters)):
            if database.agent_type == "mysql":
                yield _rounded_copy(database.id)
            what = f"the cluster does not protect the replication of {database.id}"
            why = "whoever reaches the servers' network may read the data, or copy it"
            host = database.nodes[0] if is_self_copying else "the host of its primary"
            remedy = f"on {host}, run: crm database secure {quoted(database.id)}"
            yield warning(UNPROTECTED_CODE, what, why, remedy)


def _rounded_copy(database: str) -> Report:
    """Return the hint for a MariaDB that an earlier release has set up. Nothing records whether it was copied again since."""
    what = f"a copy of {database} may lack data, unless you have rebuilt it since the upgrade"
    why = "releases up to 0.9.0 rounded FLOAT values when they copied, and left out the history of versioned tables"
    remedy = (
        f"before the next switchover, run on the replica's host: {rebuild_command(database)}. If that host was the first primary,"
        f" save those values from it first. This hint ends with: crm database secure {quoted(database)}"
    )
    return warning(ROUNDED_COPY_CODE, what, why, remedy)


def unused_secrets(session: CommandContext, root: etree._Element) -> list[SecretParameterId]:
    """Return the secrets that this host stores, although the configuration `root` does not refer to them."""
    if session.options.secrets_folder is None or selected_cib_file():
        return []
    used = secret_uses(root)
    return [key for key in keys_in(Path(session.options.secrets_folder)) if key not in used]


def _findings_for_secret(state: Mapping[str, Any], resource: str, name: str) -> Iterator[Finding]:
    secret = f"the secret {name} of {resource}"
    set_again = f"cibsecret set {quoted(resource)} {quoted(name)}"
    cleanup = f"crm resource cleanup {quoted(resource)}"
    lacking = sorted(node for node, keys in state["held"].items() if [resource, name] not in keys)
    holders = sorted(state["held"].keys() - lacking)
    unexplained = sorted(node for node, keys in state.get("unexplained", {}).items() if [resource, name] in keys)
    if unexplained and not holders:
        what = f"{secret} on {', '.join(unexplained)} was not set in this cluster"
        why = "its file comes from a backup, another cluster or another tool, so no other node gets it"
        advice = Advice(f"set it again, or accept all files of {unexplained[0]} with cibsecret sync there", (set_again,))
        yield Finding("secret.foreign", what, advice, detail=why, resource=resource, node=unexplained[0])
        return
    if [resource, name] in state["conflicts"]:
        why = "the nodes have different values, and neither is known to be newer"
        advice = Advice(commands=(set_again,))
        yield Finding("secret.differs", f"{secret} differs between the nodes", advice, detail=why, resource=resource)
    if not lacking:
        return
    if not holders:
        why = f"no online node has an intact {FOLDER / resource / name}, so the agent cannot run"
        advice = Advice(commands=(set_again, cleanup))
    elif state["is_shared"]:
        why = f"{holders[0]} has sent it, but it was not stored"
        advice = Advice(f"free space or repair the disk under {FOLDER} on {', '.join(lacking)}", ("cibsecret sync", cleanup))
    else:
        why = "with Corosync or etcd, secrets are copied only over ssh"
        advice = Advice(f"log in to {holders[0]}, which must reach the other nodes over ssh", ("cibsecret sync", cleanup))
    what = f"{secret} is missing on {', '.join(lacking)}"
    yield Finding("secret.missing", what, advice, detail=why, resource=resource, node=lacking[0])
