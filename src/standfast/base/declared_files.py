"""Reads from the CIB which files follow the service, and what each node says about its copy (docs/files.md).

A declaration is a resource template, so the scheduler never sees it, and only a user who may define resources can make one.
The manager loads this module on every host. The rest of the feature (files/, runtime/files/) runs in a process of its own.
"""

from __future__ import annotations

import json
import posixpath
from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.cluster_status import FILES_ATTRIBUTE
from standfast.base.durations import parse_ms
from standfast.base.primitive_settings import agent_of, parameters_of
from standfast.base.report import Refused, error
from standfast.base.unknown_names import did_you_mean

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

FILES_AGENT = ("ocf", "standfast", "files")
"""The agent that marks a template as a declaration. No resource can use it."""

CHANNEL_REQUEST_ATTRIBUTE = "channel-request"
"""A new value of this private attribute on any node makes all nodes listen on the channel for a while (host/node_channel.py)."""

DECLARATIONS_MAX = 32
ENTRIES_MAX = 20_000
TREE_BYTES_MAX = 256 << 20
"""The limits for one declared path. Each host holds the list of entries in memory, and keeps a second copy of the content."""
TOO_LARGE_CAUSE = f"it has more than {ENTRIES_MAX:,} entries or {TREE_BYTES_MAX >> 20} MiB; keep that much on DRBD or NFS"
SETTLE_MS_DEFAULT = 1000
SETTLE_MS_MAX = 60_000

_PARAMETERS = ("path", "check", "reload", "source", "exclude", "settle", "nodes")
_PATHS_OF_ONE_HOST = (
    "/boot", "/dev", "/proc", "/run", "/sys", "/var/run", "/var/log", "/var/lib/dpkg", "/var/lib/rpm", "/var/lib/systemd",
    "/var/lib/docker", "/var/lib/containers", "/var/lib/standfast", "/var/lib/pacemaker", "/var/lib/corosync", "/etc/corosync",
    "/etc/hostname", "/etc/machine-id", "/etc/fstab", "/etc/crypttab", "/etc/passwd", "/etc/shadow", "/etc/group", "/etc/gshadow",
    "/etc/network/interfaces", "/etc/network/interfaces.d", "/etc/netplan", "/etc/NetworkManager/system-connections",
    "/etc/systemd/network", "/etc/sysconfig/network-scripts", "/etc/iscsi/initiatorname.iscsi", "/etc/lvm",
    "/etc/ssh/ssh_host_ecdsa_key", "/etc/ssh/ssh_host_ed25519_key", "/etc/ssh/ssh_host_rsa_key",
    "/usr/bin", "/usr/sbin", "/usr/lib/standfast", "/bin", "/sbin",
)  # fmt: skip
_DATABASE_PATHS = (
    "/var/lib/postgresql", "/var/lib/pgsql", "/var/lib/mysql", "/var/lib/redis", "/var/lib/valkey", "/var/lib/mongodb",
    "/var/lib/rabbitmq", "/var/lib/etcd",
)  # fmt: skip


class Declaration(NamedTuple):
    """A folder or a file that is kept equal on all nodes. The fields are the parameters of `script files`."""

    path: str
    check: str = ""
    reload: str = ""
    source: str = ""
    exclude: tuple[str, ...] = ()
    settle_ms: int = SETTLE_MS_DEFAULT
    nodes: tuple[str, ...] = ()

    def is_for(self, node: str) -> bool:
        return not self.nodes or node in self.nodes


class Mode(StrEnum):
    """How much a node takes part."""

    ACTIVE = "active"
    RECEIVING = "receiving"  # The node is in standby or has its turn in a roll, where packages are upgraded.
    FROZEN = "frozen"  # The node is in maintenance, so the cluster leaves its files and services alone.


class Hold(StrEnum):
    """Why a node's copy differs from the others, or may differ. diagnosis/file_problems.py has the sentences."""

    INVALID = "invalid"
    UNREADABLE = "unreadable"
    BUSY = "busy"
    PAUSED = "paused"
    UNREACHABLE = "unreachable"
    BEHIND = "behind"
    # The first copy.
    AWAITS_PEERS = "awaits-peers"
    NO_SOURCE = "no-source"
    EMPTY_SOURCE = "empty-source"
    UNRELATED = "unrelated"
    # A change that was made on this node.
    MOSTLY_GONE = "mostly-gone"
    OTHER_FILE_SYSTEM = "other-file-system"
    MAYBE_RESTORED = "maybe-restored"
    CHECK_FAILED = "check-failed"
    RELOAD_FAILED = "reload-failed"
    # A change that was made on another node.
    CONFLICT = "conflict"
    UNPATCHED = "unpatched"
    ARRIVAL_CHECK_FAILED = "arrival-check-failed"
    ARRIVAL_RELOAD_FAILED = "arrival-reload-failed"
    NOT_INSTALLED = "not-installed"
    ROLL_OUT_STOPPED = "roll-out-stopped"


HOLDS_OF_PATCHING = (Hold.PAUSED, Hold.UNPATCHED)
"""The holds by which hosts differ on purpose while they are patched one after the other."""


class Problem(NamedTuple):
    """A hold, with the other node that it concerns, the first few of the `total` files, and what the system has said."""

    hold: Hold
    peer: str = ""
    files: tuple[str, ...] = ()
    total: int = 0
    cause: str = ""


def is_within(path: str, folder: str) -> bool:
    """Return True if the normalized `path` is `folder`, or lies below it."""
    return path == folder or path.startswith(folder.rstrip("/") + "/")


def parse_declaration(parameters: Mapping[str, str]) -> Declaration:
    """Return the declaration with these parameters. Raise Refused if one is invalid."""
    for name in parameters.keys() - _PARAMETERS:
        raise Refused(error("files.parameter", f"there is no parameter {name}", "", did_you_mean(name, _PARAMETERS, "")))
    given = parameters.get("path", "")
    if not given.startswith("/") or ".." in given.split("/") or any(each in given for each in "*?"):
        what = f"path={given} is not the full name of one folder or file"
        raise Refused(error("files.path", what, "", "write it like path=/etc/nginx, without `..` or wildcards"))
    path = posixpath.normpath("/" + given.lstrip("/"))
    _refuse_unfit_path(path)
    settle_ms = parse_ms(parameters["settle"]) if "settle" in parameters else SETTLE_MS_DEFAULT
    if not settle_ms or not 0 < settle_ms <= SETTLE_MS_MAX:
        raise Refused(error("files.parameter", f"settle={parameters['settle']} is not a time between 1ms and 60s"))
    exclude = tuple(each.removeprefix(path + "/").strip("/") for each in parameters.get("exclude", "").split())
    check, reload, source = (parameters.get(name, "").strip() for name in ("check", "reload", "source"))
    declaration = Declaration(
        path, check, reload, source, exclude, settle_ms, tuple(parameters.get("nodes", "").replace(",", " ").split())
    )
    if source and not declaration.is_for(source):
        raise Refused(error("files.parameter", f"source={source} is not one of the nodes"))
    return declaration


def _refuse_unfit_path(path: str) -> None:
    for own in _PATHS_OF_ONE_HOST:
        if is_within(path, own) or is_within(own, path):
            what = f"{path} cannot be the same on all hosts"
            raise Refused(error("files.host-path", what, f"{own} belongs to one host", "name the service's own folder"))
    for data in _DATABASE_PATHS:
        # Some distributions keep PostgreSQL's settings in its data directory.
        if (is_within(path, data) and not path.endswith(".conf")) or is_within(data, path):
            why = f"{data} holds the data of a database, and a copy of its files would be damaged"
            raise Refused(error("files.database", f"{path} cannot be copied", why, "use crm database init, or DRBD"))


def read_declarations(configuration: Element, last: str = "") -> dict[str, Declaration | Refused]:
    """Return each declaration, or the reason why it is invalid, by the id of its template.

    Of two that overlap, the later one is invalid. The one with the id `last` counts as the latest.
    """
    templates = [each for each in configuration.iterfind("resources/template") if agent_of(each) == FILES_AGENT]
    found: dict[str, Declaration | Refused] = {}
    valid: list[Declaration] = []
    for template in sorted(templates, key=lambda each: each.get("id") == last):
        try:
            declaration = parse_declaration(parameters_of(template))
            _refuse_beside(declaration, valid)
        except Refused as refused:
            found[template.get("id", "")] = refused
        else:
            found[template.get("id", "")] = declaration
            valid.append(declaration)
    return found


def _refuse_beside(declaration: Declaration, others: list[Declaration]) -> None:
    if len(others) >= DECLARATIONS_MAX:
        raise Refused(error("files.too-many", f"more than {DECLARATIONS_MAX} paths are declared", "", "name their parent folder"))
    for other in others:
        if is_within(declaration.path, other.path) or is_within(other.path, declaration.path):
            what = f"{declaration.path} overlaps with {other.path}, which is declared already"
            raise Refused(error("files.overlap", what, "", "keep one of the two"))


def valid_declarations(configuration: Element) -> list[Declaration]:
    return [each for each in read_declarations(configuration).values() if isinstance(each, Declaration)]


def encode_problems(problems_by_path: Mapping[str, Iterable[Problem]]) -> str:
    """Return the value of FILES_ATTRIBUTE."""
    return json.dumps({path: list(each) for path, each in problems_by_path.items()}, separators=(",", ":"), sort_keys=True)


def decode_problems(text: str) -> dict[str, tuple[Problem, ...]]:
    """Return the problems by path in a value of FILES_ATTRIBUTE, or nothing if it cannot be read."""
    try:
        return {
            path: tuple(Problem(Hold(hold), peer, tuple(files), total, cause) for hold, peer, files, total, cause, *_ in rows)
            for path, rows in json.loads(text).items()
        }
    except (ValueError, TypeError, AttributeError):
        return {}


def paths_not_current(root: Element, node: str) -> list[str]:
    """Return the declared paths in which the node named `node` lacks a change of another member, or may lack one.

    `root` is a `cib` element. A node that only differs by HOLDS_OF_PATCHING is current.
    """
    values = root.xpath(
        "status/node_state[@uname=$node]/transient_attributes/*/nvpair[@name=$name]/@value", node=node, name=FILES_ATTRIBUTE
    )
    published = decode_problems("".join(values[:1]))
    declared = (
        each for section in root.iterchildren("configuration") for each in valid_declarations(section) if each.is_for(node)
    )
    return [
        each.path
        for each in declared
        if each.path not in published or any(problem.hold not in HOLDS_OF_PATCHING for problem in published[each.path])
    ]
