"""The process that answers one request of peer_requests.py. Stdin has the manager's run directory, and then the request."""

from __future__ import annotations

import fcntl
import signal
import subprocess
import sys
import time
from pathlib import Path

import msgspec
from lxml import etree
from msgspec.structs import replace

from standfast.base.report import Refused, error
from standfast.client.daemon_connection import Connection
from standfast.client.local_files import STATE_DIR
from standfast.crm_language.configuration import Configuration
from standfast.shell.databases import peer_requests as requests
from standfast.shell.databases.database_status import Database, require_database
from standfast.shell.databases.host_preparation import (
    host_with,
    install_certificate,
    old_suffix,
    own_addresses,
    rebuild_log,
    reporting_file_errors,
    server_host,
)
from standfast.shell.databases.mariadb_host import MariadbHost
from standfast.shell.databases.peer_requests import Answer, Request
from standfast.shell.databases.postgresql_host import PostgresqlHost
from standfast.shell.databases.programs import COMMAND_TIMEOUT_S, QUOTED_LINES_MAX
from standfast.shell.databases.replica_check import UNCONFIGURED, refuse_unfit_host
from standfast.shell.databases.server_description import Description
from standfast.shell.databases.server_host import ServerHost
from standfast.shell.databases.undo import all_or_nothing

_RUN_CRM = "from standfast.shell.main import main; raise SystemExit(main())"
DURATION_S_MAX = 120
"""A server that hangs must not keep this node from answering later requests."""


def answer(request: Request, database: Database, node: str, configuration: Configuration) -> Answer:
    if isinstance(request, requests.CheckHost):
        refuse_unfit_host(host_with(request.agent_type, request.parameters, node), request.primary, request.primary_node)
        return Answer()
    if isinstance(request, requests.Rebuild):
        _start_rebuild(database)
        return Answer()
    if isinstance(request, requests.RebuildResult):
        return Answer(lines=_rebuild_result(database))
    host = server_host(database, node)
    match request:
        case requests.Describe(with_size):
            return Answer(replace(host.describe(), data_bytes=host.data_bytes() if with_size else {}))
        case requests.Examine(is_before_restart):
            if is_before_restart:
                host.check_settings()
                host.reload_settings()
            return Answer(health=host.health(), digests=host.settings().digests())
        case requests.Admit(addresses, hosts):
            host.admit(addresses, hosts)
            return Answer(host.describe())
        case requests.DropLogin(user):
            from standfast.shell.databases.first_primary import local_server  # It loads most of crm.

            local_server(database, {"data": str(host.data)}, configuration, node, is_in_cluster=True).drop_login(user)
        case requests.SendCopy() if isinstance(host, MariadbHost):
            host.send_copy_in_background(request)
        case requests.RestartInPlace() if isinstance(host, PostgresqlHost):
            signal.alarm(round(COMMAND_TIMEOUT_S))
            host.restart_in_place()
        case requests.TakeSettings(source, is_trial):
            if obstacles := list(source.obstacles("the other host", host.installed_version())):
                raise Refused(*obstacles)
            changes, addresses = tuple(source.settings.differences()), own_addresses(database, node, configuration.node_names())
            if not is_trial:
                install_certificate(database, host.user, (node, *addresses))
                _take_settings(host, source)
            return Answer(lines=changes, addresses=addresses)
    return Answer()


def refuse_repetition(request: Request, sealed: str) -> None:
    """Raise Refused if a request that changes this host has come before. Whoever can write attributes could publish it again."""
    if isinstance(request, requests.Describe | requests.CheckHost | requests.Examine | requests.RebuildResult):
        return
    folder = Path(STATE_DIR, "database-requests")
    folder.mkdir(mode=0o700, exist_ok=True)
    try:
        (folder / requests.nonce_of(sealed).hex()).touch(exist_ok=False)
    except FileExistsError:
        raise Refused(error("database.repeated", "this request has been carried out before")) from None


def _start_rebuild(database: Database) -> None:
    """The command inherits the lock of its log, so the lock ends with the command."""
    with rebuild_log(database).open("a") as log:
        fcntl.flock(log, fcntl.LOCK_EX | fcntl.LOCK_NB)
        log.truncate(0)
        command = [sys.executable, "-Pc", _RUN_CRM, "database", "rebuild", database.id, "--yes"]
        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)


def _rebuild_result(database: Database) -> tuple[str, ...]:
    with rebuild_log(database).open(errors="replace") as log:
        try:
            fcntl.flock(log, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return ()
        return tuple(log.read().splitlines()[-QUOTED_LINES_MAX:]) or ("the rebuild has ended without a word",)


def _take_settings(host: ServerHost, source: Description) -> None:
    with all_or_nothing(lambda _: None) as undo:
        source.settings.install(old_suffix(time.time()), undo)
        host.write_own_settings(source, undo)
        host.check_settings()
        undo.keep_changes()
    host.reload_settings()


def main() -> None:
    signal.alarm(DURATION_S_MAX)
    run_dir, text = sys.stdin.read().split("\n")
    header, _, last_word = text.rpartition(" ")
    name, _, sealed = last_word.rpartition(":")
    try:
        with Connection("manager", run_dir) as manager:
            node, xml = manager.call("node.local")["name"], manager.call("cib.query")["xml"]
        configuration = Configuration(etree.fromstring(xml.encode(), etree.XMLParser(resolve_entities=False, huge_tree=True)))
        database = require_database(configuration, name) if name else UNCONFIGURED
        key = requests.sealing_key(database)
    except Refused as refused:
        sys.exit(refused.reports[0].as_one_line())
    if not (encoded := requests.unseal(key, header, sealed)):
        sys.exit("it was not sealed with this node's keys")
    try:
        with reporting_file_errors():
            request = msgspec.msgpack.decode(encoded, type=Request)
            if isinstance(request, requests.CheckHost) != (database is UNCONFIGURED):
                sys.exit("it was not sealed with the key for its kind")
            refuse_repetition(request, sealed)
            result = answer(request, database, node, configuration)
        word = requests.seal(key, f"{node} {text}", result)
    except Refused as refused:
        report = refused.reports[0]
        word = requests.seal(key, f"{node} {text}", Answer(refusal=(report.what, report.why, report.remedy)))
    sys.stdout.write(f"\n{word}\n")


if __name__ == "__main__":
    main()
