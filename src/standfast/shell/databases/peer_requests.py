"""Lets `crm database` ask the root of other nodes to look at their server, or to do one of a few things to it.

Requests and answers travel as node attributes, so they need neither SSH nor another open port. The asked node's manager starts
answer_request.py for each (controller/observers/database_requests.py). Members of `haclient` can read and write attributes, so
both are sealed with a key that is derived from the cluster's key and the database's password.
"""

from __future__ import annotations

import base64
import contextlib
import fcntl
import hmac
import os
import time
import zlib
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from msgspec import Struct

from standfast.base.node_attributes import DATABASE_ANSWERS_ATTRIBUTE, DATABASE_REQUEST_ATTRIBUTE
from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, error
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER
from standfast.client.local_files import RUN_DIR
from standfast.compat.xml_text import build_attribute_update_xml, transient_attribute_location
from standfast.config.cluster_config import DEFAULT_AUTHKEY_PATH
from standfast.diagnosis.readiness_report import attribute_of_online_nodes
from standfast.host.database_health import Health
from standfast.host.secret_files import configured_cluster_key, parameters_for_manual_run
from standfast.shell.databases.server_description import Description
from standfast.shell.levels.corosync import read_cluster_config

if TYPE_CHECKING:
    from standfast.shell.command_context import CommandContext
    from standfast.shell.databases.database_status import Database

ANSWER_TIMEOUT_S = 30.0
POLL_INTERVAL_S = 0.1
SEALED_BYTES_MAX = 256 * 1024
"""The limit for a request or an answer, which every node keeps in its CIB for a moment. A server's settings take 15 kB."""
_NONCE_BYTES = 12


class Describe(Struct, frozen=True, tag=True):
    """Asks for the server's Description. The size of the data takes a look at every file, so it comes only on request."""

    with_size: bool = False


class CheckHost(Struct, frozen=True, tag=True):
    """Asks whether the node could follow the server on `primary_node`, which the cluster does not have yet."""

    agent_type: str
    parameters: dict[str, str]
    primary: Description
    primary_node: str


class Examine(Struct, frozen=True, tag=True):
    """Asks for the server's Health and the checksums of its settings. Before a restart, it checks and reads its files first."""

    is_before_restart: bool = False


class RestartInPlace(Struct, frozen=True, tag=True):
    """Asks the node to restart PostgreSQL in its role, while the cluster leaves it alone."""


class Admit(Struct, frozen=True, tag=True):
    """Asks the node to let the replication user connect from these addresses. The answer is the new Description."""

    addresses: tuple[str, ...]
    hosts: int


class DropLogin(Struct, frozen=True, tag=True):
    """Asks the primary to drop a replication user that the cluster has created, and no longer uses."""

    user: str


class SendCopy(Struct, frozen=True, tag=True):
    """Asks the node to connect to `address`, and to send MariaDB's files, encrypted with `key` (mariadb_copy.py)."""

    address: str
    key: bytes
    uses_backup_tool: bool


class TakeSettings(Struct, frozen=True, tag=True):
    """Asks the node to install the settings of this server, and to let its own server read them. A trial changes nothing."""

    source: Description
    is_trial: bool = False


class Rebuild(Struct, frozen=True, tag=True):
    """Asks the node to start `crm database rebuild`."""


class RebuildResult(Struct, frozen=True, tag=True):
    """Asks for the last lines of that rebuild. There are none before it has ended."""


Request = Describe | CheckHost | Examine | Admit | DropLogin | SendCopy | TakeSettings | RestartInPlace | Rebuild | RebuildResult


class Answer(Struct, frozen=True):
    """A node's answer. `refusal` has what has failed, why, and the remedy. `lines` say what was or would be done.

    `addresses` are those from which the node connects to the other servers.
    """

    description: Description = Description()
    health: Health | None = None
    digests: dict[str, str] = {}
    addresses: tuple[str, ...] = ()
    lines: tuple[str, ...] = ()
    refusal: tuple[str, str, str] | None = None


class Peer(NamedTuple):
    """Another node's server. `address` is where this host reaches it."""

    session: CommandContext
    database: Database
    node: str
    address: str

    def ask(self, request: Request) -> Answer:
        return require_answers(self.session, self.database, [self.node], request)[self.node]


def require_answers(
    session: CommandContext, database: Database, nodes: Collection[str], request: Request, timeout_s: float = ANSWER_TIMEOUT_S
) -> dict[str, Answer]:
    """Return the answer of each node. Raise Refused if one has refused the request, or has not answered."""
    answers = ask_nodes(session, database, nodes, request, timeout_s)
    for node in nodes:
        if failure := failure_of(node, answers):
            raise Refused(failure)
    return answers


def failure_of(node: str, answers: Mapping[str, Answer]) -> Report | None:
    """Return an error if `node` has refused a request, or has not answered."""
    if node not in answers:
        why = "it may have an earlier release of Standfast, or another cluster key"
        return error("database.no-answer", f"{node} does not answer", why, "crm doctor")
    refusal = answers[node].refusal
    return None if refusal is None else error("database.peer", *refusal, where=node)


def ask_nodes(
    session: CommandContext, database: Database, nodes: Collection[str], request: Request, timeout_s: float = ANSWER_TIMEOUT_S
) -> dict[str, Answer]:
    """Return the answers that have arrived within `timeout_s`, by node."""
    key, answers = sealing_key(database), dict[str, Answer]()
    if not nodes:
        return answers
    header = " ".join(nodes)
    text = f"{header} {database.id}:{seal(key, header, request)}"
    with _published(session, text):
        until_s = time.monotonic() + timeout_s
        while len(answers) < len(nodes) and time.monotonic() < until_s:
            time.sleep(POLL_INTERVAL_S)
            for node, words in attribute_of_online_nodes(session.cluster.cib(), DATABASE_ANSWERS_ATTRIBUTE).items():
                for data in filter(None, (unseal(key, f"{node} {text}", word) for word in words.split())):
                    answers[node] = msgspec.msgpack.decode(data, type=Answer)
    return answers


@contextlib.contextmanager
def _published(session: CommandContext, text: str) -> Iterator[None]:
    """Publish a request until the block ends. A node has room for one, so the commands on a host take turns."""
    local = session.cluster.call("node.local")

    def publish(value: str) -> None:
        place = transient_attribute_location(local["name"], local["node"])
        xml = build_attribute_update_xml(place, DATABASE_REQUEST_ATTRIBUTE, value)
        session.cluster.call("cib.apply", operations=[{"kind": "modify", "scope": "status", "xml": xml, "allow_create": True}])

    with open(os.open(Path(RUN_DIR, "database-request.lock"), os.O_WRONLY | os.O_CREAT, 0o600), "wb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        try:
            publish(text)
            yield
        finally:
            with contextlib.suppress(Refused):
                publish("")


def sealing_key(database: Database) -> bytes:
    """Return the key for the requests about a database. Raise Refused if the nodes share no secret that only root knows.

    A cluster on etcd may have no key. A password in the configuration does not replace it, because all of `haclient` read that.
    """
    parameters = parameters_for_manual_run(database.id, database.parameters, "start")
    name = "primary_conninfo_opt" if database.agent_type == "pgsql" else "replication_passwd"
    password = parameters.get("replication_passwd") or parameters.get("primary_conninfo_opt", "").partition("password=")[2]
    try:
        cluster_key = configured_cluster_key(read_cluster_config().totem)
    except (Refused, OSError) as fault:
        if not password or database.parameters.get(name) != SECRET_FILE_PLACEHOLDER:
            what = f"the nodes share neither a cluster key nor a secret password for {database.id}"
            remedy = (
                f"give all nodes the same {DEFAULT_AUTHKEY_PATH}, or run: cibsecret stash {quoted(database.id)} {quoted(name)}"
            )
            raise Refused(error("database.no-key", what, "", remedy)) from fault
        cluster_key = b""
    return hmac.digest(cluster_key, f"database {database.id} {password}".encode(), "sha256")


def seal(key: bytes, context: str, message: Request | Answer) -> str:
    """Return `message` as one word, which can be opened only with `key`, and is valid only in `context`."""
    nonce = os.urandom(_NONCE_BYTES)
    sealed = AESGCM(key).encrypt(nonce, zlib.compress(msgspec.msgpack.encode(message)), context.encode())
    if len(sealed) > SEALED_BYTES_MAX:
        raise Refused(error("database.too-large", f"the server's settings take more than {SEALED_BYTES_MAX // 1024} KiB"))
    return base64.b64encode(nonce + sealed).decode()


def nonce_of(word: str) -> bytes:
    """Return what tells a sealed message from all others, however its word is spelled."""
    return base64.b64decode(word)[:_NONCE_BYTES]


def unseal(key: bytes, context: str, word: str) -> bytes:
    """Return the encoded message in `word`, or b"" if it was not sealed with this key for this context."""
    try:
        data = base64.b64decode(word)
        return zlib.decompress(AESGCM(key).decrypt(data[:_NONCE_BYTES], data[_NONCE_BYTES:], context.encode()))
    except (ValueError, InvalidTag):
        return b""
