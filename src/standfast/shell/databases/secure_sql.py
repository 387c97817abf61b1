"""`crm database secure` gives a PostgreSQL or MariaDB pair the login and the TLS that `crm database init` gives a new one.

The new replication user has another name than the old one, so the pair keeps running until the one restart at the end.
"""

from __future__ import annotations

import contextlib
from functools import partial
from typing import TYPE_CHECKING

from standfast.base.report import Refused, error, notice
from standfast.base.secret_uses import REPLICATION_KEY
from standfast.crm_language.adopted_databases import REPLICATION_USER
from standfast.crm_language.configuration import Configuration
from standfast.host import secret_files
from standfast.shell.databases import credentials
from standfast.shell.databases.database_status import (
    Database,
    read_status,
    require_database,
    require_primary,
    server_nodes,
    set_running,
    wait_for_status,
)
from standfast.shell.databases.first_primary import Adoption, local_server, new_login
from standfast.shell.databases.host_preparation import install_certificate, next_user, present_login, server_host
from standfast.shell.databases.peer_requests import DropLogin, TakeSettings, require_answers
from standfast.shell.databases.programs import COMMAND_TIMEOUT_S
from standfast.shell.databases.switchover import FOLLOW_TIMEOUT_S, checked_target
from standfast.shell.databases.undo import all_or_nothing, uninterrupted

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext

_LOGIN_PARAMETERS = ("repuser", "replication_user", "replication_require_ssl", "replication_master_ssl_")


def secure_pair(session: CommandContext, database: Database, *, is_agreed: bool) -> bool:
    """Give the database a new replication user, password and key, and restart it with them. This runs on the primary."""
    status = read_status(session, database)
    local, host = status.local_node, server_host(database, status.local_node)
    if (primary := require_primary(database, status)) != local:
        raise Refused(error("database.not-primary", f"the primary of {database.id} is {primary}", "", f"run this on {primary}"))
    checked_target(session, database, "")
    others = [node for node in server_nodes(database, status) if node in status.running - {local}]
    old_user = present_login(database).get("user", "")
    login = new_login(database, {"user": next_user(database)}, [local, *others])
    server = local_server(database, {"data": str(host.data)}, session.cluster.configuration(), local, is_in_cluster=True)
    trials = require_answers(session, database, others, TakeSettings(host.describe(), is_trial=True))
    addresses = [*login.addresses, *(address for answer in trials.values() for address in answer.addresses)]
    login = login._replace(addresses=tuple(dict.fromkeys(addresses)))
    survey, adoption = server.survey(login), Adoption(session, database, server, login, [local, *others])
    steps = [
        *adoption.changes(survey),
        *(f"{line} on {node}, as on {local}" for node, answer in trials.items() for line in answer.lines),
        "restart all servers at once, which disconnects the clients",
        *(f"that may empty the {survey.volatile_kind} table {table}" for table in survey.volatile_tables),
    ]
    session.output.progress("\n  ".join([f"To protect the replication of {database.id}:", *steps]))
    if not adoption.is_agreed(survey._replace(volatile_tables=()), {}, is_agreed=is_agreed):
        return False

    def use_new_login(configuration: Configuration) -> None:
        wanted = {name: value for name, value in survey.parameters.items() if name.startswith(_LOGIN_PARAMETERS)}
        adoption.set_parameters(configuration, wanted)

    with all_or_nothing(session.output.say) as undo:
        # This comes first, so it is taken back last: the other hosts then get the old settings, and certificates of the old key.
        undo.add(lambda: require_answers(session, database, others, TakeSettings(host.describe())))
        if database.has_replication_key:
            undo.add(partial(install_certificate, database, host.user, login.own_names))
            with contextlib.suppress(secret_files.SecretMissing):  # This command also replaces a key that was lost.
                old_key = secret_files.read_secret(secret_files.FOLDER, database.id, REPLICATION_KEY)
                undo.add(partial(credentials.store_secrets, session, database.id, {REPLICATION_KEY: old_key}))
        credentials.store_secrets(session, database.id, {REPLICATION_KEY: credentials.new_replication_key()})
        server.correct_settings(survey, login, undo)
        server.create_login(login, undo)
        require_answers(session, database, others, TakeSettings(host.describe()))
        undo.keep_changes()
        # The undo starts the servers again, after success and failure alike.
        undo.add(lambda: session.change(partial(set_running, database=database, is_running=True)))
        session.change(partial(set_running, database=database, is_running=False))
        if wait_for_status(session, database, lambda now: not now.running, COMMAND_TIMEOUT_S).running:
            raise Refused(error("database.running", f"{database.id} has not stopped", "", "crm doctor"))
        with uninterrupted():  # The old user cannot log in with the new password.
            credentials.store_secrets(session, database.id, {server.secret_parameter: server.secret(login)})
            session.change(use_new_login)

    wait_for_status(session, database, lambda now: bool(now.primary), COMMAND_TIMEOUT_S)
    status = wait_for_status(session, database, lambda now: bool(now.primary and now.ready_replicas), FOLLOW_TIMEOUT_S)
    if not status.ready_replicas:
        raise Refused(error("database.behind", f"no replica of {database.id} is in sync after the restart", "", "crm doctor"))
    if old_user.startswith(REPLICATION_USER):
        # A request is sealed with the password, which an earlier release kept in the parameters.
        secured = require_database(session.cluster.configuration(), database.id)
        require_answers(session, secured, [status.primary], DropLogin(old_user))
    elif old_user:
        session.output.say(
            notice("database.old-user", f"the cluster no longer uses the user {old_user}", "", "drop it if nobody else does")
        )
    session.output.write(f"The replication of {database.id} is encrypted and authenticated.")
    return True
