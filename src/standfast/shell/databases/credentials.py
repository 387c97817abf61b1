"""Generates the password and the replication key of a database. Both are secrets of the cluster, and appear nowhere else."""

from __future__ import annotations

import secrets
from typing import TYPE_CHECKING

from standfast.base.report import Refused, error
from standfast.base.secret_uses import REPLICATION_KEY
from standfast.base.secret_versions import SecretParameterId
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.shell.editing.resource_secrets import ResourceSecrets

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext

PASSWORD_BYTES = 16
"""In hexadecimal that makes 32 characters, the most that MariaDB's replication has always taken."""
REPLICATION_KEY_BYTES = 32


def create_credentials(session: CommandContext, database_id: str, password_parameter: str, password: str | None = None) -> str:
    """Store a new replication key and a password on all nodes, and return the password. It is random unless one is given.

    Call this before the commit that refers to them: with `lrm://` as the value of the parameter `password_parameter`, and of the
    meta attribute REPLICATION_KEY. Raise Refused if an online node has not got them. An offline node gets them when it returns.
    """
    password = password or secrets.token_hex(PASSWORD_BYTES)
    store_secrets(session, database_id, {password_parameter: password, REPLICATION_KEY: new_replication_key()})
    return password


def new_replication_key() -> str:
    return secrets.token_hex(REPLICATION_KEY_BYTES)


def store_secrets(session: CommandContext, database_id: str, values: dict[str, str]) -> None:
    """Store these secrets of a database on all nodes. Raise Refused if a node will not get them."""
    keyed = {SecretParameterId(database_id, name): value for name, value in values.items()}
    if lacking := ResourceSecrets(session).store_on_all_nodes(keyed):
        what = f"{english_list(lacking)} cannot get the secrets of {database_id}"
        why = "that takes this release on every node, and with Corosync or etcd also SSH"
        raise Refused(error("database.secrets", what, why, "crm doctor"))
