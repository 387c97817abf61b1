"""The results of one node's readiness tests, and their format in the node attribute that carries them to the other nodes.

A report states facts about its own node only. diagnosis/evidence.py compares the reports of different nodes. A report contains
paths and keyed checksums, but never the contents of a file.
"""

from __future__ import annotations

import base64
import zlib
from collections.abc import Mapping
from enum import StrEnum
from typing import NamedTuple

import msgspec
from lxml import etree
from msgspec import Struct

from standfast.base.decoding import DECODE_ERRORS
from standfast.base.node_attributes import READINESS_ATTRIBUTE

ENCODED_REPORT_BYTES_MAX = 64 * 1024
"""The size limit of an encoded readiness report. Results that do not fit are left out.

The limit is needed because the reports are stored in the CIB of every node.
"""
DECOMPRESSED_REPORT_BYTES_MAX = 8 * 1024 * 1024
"""The size limit of a decompressed report, so that a damaged attribute cannot exhaust the memory."""
REPORTED_LISTENERS_MAX = 256
"""The most sockets that a node or a resource reports, the lowest ports first. Every node stores the reports of all nodes."""
ADMINISTRATION_PORTS = frozenset((22, 2224, 3121, *range(5403, 5413), 7630, 9100, 9664))
"""The ports of sshd, the cluster itself and exporters. A connection to them does not show what a failover IP is for."""
READINESS_IGNORE_SETTING = "readiness-ignore"
FILE_MISSING = "missing"
FILE_PRESENT = "present"
NO_SUCH_USER = -1


class ProblemCode(StrEnum):
    """The codes of those failed readiness tests that diagnosis/evidence.py evaluates individually.

    Any other code means that the resource would not start on the node.
    """

    INTERFACE = "readiness.interface"
    LIBRARY = "readiness.library"
    UNFINISHED = "readiness.unfinished"
    """A test timed out or was cut short, so it has neither passed nor failed."""
    INCONCLUSIVE = "readiness.inconclusive"
    """A test failed, but the failure is old, or may be normal on a node that does not run the resource."""
    REPLICA_BEHIND = "readiness.replica"
    REPLICA_UNUSABLE = "readiness.replica-unusable"
    REPLICATION_UNKNOWN = "readiness.replication-unknown"
    LOSS_ENDS_SERVICE = "readiness.loss-ends-service"
    """The resource works on this node, but no other node could take it over if this node were lost."""
    LOSS_LOSES_DATA = "readiness.loss-loses-data"
    """Losing this node would lose data, because no other node has a copy."""


class FileAccess(Struct, frozen=True, array_like=True):
    """The owner, group and permission bits of a file or directory."""

    owner: str
    group: str
    mode: int


class FileResult(Struct, frozen=True, omit_defaults=True):
    """The state of one file, directory or device that a resource needs.

    `state` is FILE_MISSING, FILE_PRESENT or a checksum. `named_in` is the file that mentions the path, or "" if the cluster
    configuration does. `expires_s` is set only for a certificate that has expired or is about to. `is_output` marks a
    directory for logs, sockets or pid files. `is_unwritable` means that such a directory, or one for data, is on a file system
    that is full or read-only.

    `has_worked` means that the file is as it was when the resource last started on this node. `matched_s` is set for a file
    that only a wildcard names, and is the time of its last change.
    """

    path: str
    state: str
    named_in: str = ""
    expires_s: int = 0
    access: FileAccess | None = None
    is_output: bool = False
    is_unwritable: bool = False
    has_worked: bool = False
    matched_s: int = 0


class PortResult(Struct, frozen=True, omit_defaults=True):
    """The state of one TCP port on which the resource is configured to listen.

    `lacks_address` means that the resource binds an address which the node would not have when the resource starts.
    """

    number: int
    is_taken: bool = False
    is_closed: bool = False
    lacks_address: bool = False


class Listener(NamedTuple):
    """A socket that waits for clients. `protocol` is "tcp" or "udp"."""

    port: int
    protocol: str
    address: str


class SocketFaultKind(StrEnum):
    """Why the clients of a listening socket get no service."""

    STOPPED = "stopped"
    """A signal has stopped every process that has the socket."""
    STALLED = "stalled"
    """Connections wait in its queue, and the server accepts none."""
    NO_BACKEND = "no-backend"
    """It belongs to a proxy whose servers are all down."""


class SocketFault(NamedTuple):
    """A socket whose clients get no service. For NO_BACKEND, `detail` describes one of the servers."""

    listener: Listener
    kind: SocketFaultKind
    detail: str = ""


class Delivery(StrEnum):
    """Which requests the holder of a failover IP answers at its own address, but not at the failover IP."""

    NO_NEIGHBOUR = "no-neighbour"
    """ARP or neighbour discovery, without which no client in that network reaches the address."""
    NO_ECHO = "no-echo"
    """Pings. That proves no outage, because a firewall or a cloud's load balancer may pass only the service's port."""


class Problem(Struct, frozen=True, omit_defaults=True):
    """A failed readiness test. `text` describes the failure and names the node, and `remedy` says what to do on that node.

    `target` is set if a fence device works, except for that one node.
    """

    code: str
    text: str
    remedy: str
    target: str = ""


class ResourceResult(Struct, frozen=True, omit_defaults=True):
    """The results of one resource's readiness tests on one node.

    - `tested` is the digest of the resource's definition and test settings.
    - `has_run` means that the resource has run on the node with this definition.
    - `validation_rc` is the exit code of `validate-all`, or None if it has not run on the present files.
    - `is_validation_doubtful` means that the agent may have failed only because the resource does not run on the node.
    - `is_newly_invalid` means that the resource is running, but no longer validates as it did after its start.
    - `loaded_s` is when the resource last started on the node, or 0 if that is unknown.
    - `edited` is a configuration file that has changed since then, or any file that was removed.
    - `has_lost_no_file` means that the resource has run on the node without the files that the node lacks now.
    - `is_truncated` means that `files` lists only some of the files that were tested.
    - `has_logged_in` means that the node has recently logged in to this fence device.
    - `user_ids` maps each user that the resource runs as to its uid, or to NO_SUCH_USER.
    - `has_default_route` and `forwards` say whether the node has a default route and forwards packets. They are set only for a
      failover IP, and not if other software controls these settings.
    - `is_off_link` means that the failover IP is outside the node's connected networks, so something must route it there.
    - `listeners` are the sockets of the resource's processes, if it runs on the node.
    - `was_running` means that the resource ran on the node during the tests, so that it had its ports itself. A health check
      must also have passed.
    - `undelivered_to` is the holder of a failover IP, if it does not answer this node there. `delivery` says what was asked.
    - `own_address` is the holder's own address in the network of the failover IP.
    - `has_clients` means that a TCP connection to the failover IP was seen since the node has had it.
    - `client_ports` are the TCP ports that clients have used at the failover IP, on this holder or an earlier one.
    - `closed_ports` are the listening TCP ports that the firewall closes for the clients of a failover IP on its holder.
    - `former_listeners` are the sockets that the resource has had since its start, if it has none now.
    - `checked_listeners` has the sockets of each program that a health check names, by that name or port. If a program has lost
      all its sockets, they are those that it last had.
    """

    tested: str
    has_run: bool = False
    problems: tuple[Problem, ...] = ()
    validation_rc: int | None = None
    validation_text: str = ""
    is_newly_invalid: bool = False
    edited: str = ""
    files: tuple[FileResult, ...] = ()
    is_truncated: bool = False
    ports: tuple[PortResult, ...] = ()
    user_ids: Mapping[str, int] = {}
    has_default_route: bool | None = None
    forwards: bool | None = None
    is_validation_doubtful: bool = False
    loaded_s: int = 0
    has_lost_no_file: bool = False
    has_logged_in: bool = False
    is_off_link: bool = False
    listeners: tuple[Listener, ...] = ()
    was_running: bool = False
    undelivered_to: str = ""
    delivery: Delivery = Delivery.NO_NEIGHBOUR
    own_address: str = ""
    has_clients: bool = False
    closed_ports: tuple[int, ...] = ()
    former_listeners: tuple[Listener, ...] = ()
    checked_listeners: Mapping[str, tuple[Listener, ...]] = {}
    client_ports: tuple[int, ...] = ()


class UnitKind(StrEnum):
    """What it means that a systemd unit is active."""

    SUPERVISED = "supervised"
    """Its process runs, or its socket, timer, path or mount is in place."""
    UNSUPERVISED = "unsupervised"
    """Active means only that the start succeeded. That suits a firewall's unit, but hides a crash of an init script's daemon."""
    UMBRELLA = "umbrella"
    """Active says nothing about the service, because the unit only groups others, as Debian's postgresql.service does."""
    JOB = "job"
    """The unit is never active: it does its work while it starts, and then ends."""


class UnitState(Struct, frozen=True, omit_defaults=True):
    """What systemd says about a unit on one node.

    - `load_state` is its LoadState (org.freedesktop.systemd1(5)), or "no-systemd".
    - `name` is its canonical name. `is_removable_alias` means that it was asked for by a name that `systemctl disable` deletes.
    - `members` are the units that an umbrella groups.
    - `started_at_boot_by` are the enabled services that start it.
    - `triggers` are the sockets, timers and paths that could start it while the cluster keeps it stopped.
    - `socket_of` is set for a socket that hands all its connections to one service, and names that service.
    - `restart_override` is a drop-in whose `Restart=` prevails over the cluster's.
    """

    load_state: str
    starts_at_boot: bool = False
    name: str = ""
    is_removable_alias: bool = False
    kind: UnitKind = UnitKind.SUPERVISED
    members: tuple[str, ...] = ()
    started_at_boot_by: tuple[str, ...] = ()
    triggers: tuple[str, ...] = ()
    socket_of: str = ""
    restart_override: str = ""


class DataQuery(Struct, frozen=True):
    """Asks what a database server has stored. `place` is its data directory, or the configuration file of Redis."""

    agent_type: str
    place: str


class StoredData(Struct, frozen=True, omit_defaults=True):
    """What a database server has on one node.

    - `has_data` is False if the server has no more than a fresh installation.
    - `origin` is the same on hosts whose data are copies of each other. It is "" if the data does not show that.
    - `obstacle` says why the cluster could not give this server its own password and TLS.
    - `own_writes` identifies the last state of a server that has run as a primary. Hosts from one disk image share their
      origin, but not this.
    """

    has_data: bool = False
    origin: str = ""
    obstacle: str = ""
    own_writes: str = ""


class ReadinessReport(Struct, frozen=True, omit_defaults=True):
    """All readiness test results of one node, by resource id.

    - `answered` lists the requests for a test run that this report answers: those made before the tests began.
    - `key_id` identifies the key used for the files' checksums. Only checksums made with the same key are comparable.
    - `action_limit` is how many operations the node runs at once.
    - `has_own_limit` is True if the cluster option `node-action-limit` does not override `action_limit`.
    - `units` describes the systemd units of the resources, and those that the requests have asked about.
    - `listeners` are the sockets of all programs on the node, except for `systemd_listeners`, which systemd holds for units.
    - `socket_faults` are the sockets that listen, but whose clients get no service.
    - `may_pass_on` means that a packet for a failover IP needs no socket: the node routes, translates or balances it.
    - `data` answers the requests' queries, by their `place`. A place that could not be read is missing.
    """

    results: Mapping[str, ResourceResult]
    answered: tuple[str, ...] = ()
    key_id: str = ""
    action_limit: int = 0
    has_own_limit: bool = False
    units: Mapping[str, UnitState] = {}
    listeners: tuple[Listener, ...] = ()
    data: Mapping[str, StoredData] = {}
    systemd_listeners: tuple[Listener, ...] = ()
    socket_faults: tuple[SocketFault, ...] = ()
    may_pass_on: bool = False


class RequestedStep(StrEnum):
    """What a request asks for. Every step also reads the files and the kernel's state."""

    READ = "read"
    VALIDATE = "validate"
    LOG_IN = "log-in"


class ReadinessRequest(Struct, frozen=True, omit_defaults=True):
    """A request for readiness tests, which a command publishes as a node attribute and withdraws when it has the answers.

    `token` tells requests apart, and `limit_s` is how long the command waits. If `node` or `resources` is set, the request
    concerns only these. `unit` names a systemd unit whose state the nodes are to report, and `data` a database.
    """

    token: str
    step: RequestedStep = RequestedStep.READ
    limit_s: int = 0
    node: str = ""
    resources: tuple[str, ...] = ()
    unit: str = ""
    data: DataQuery | None = None

    def asks_for(self, step: RequestedStep, resource: str) -> bool:
        return self.step is step and (not self.resources or resource in self.resources)


def decode_request(text: str) -> ReadinessRequest:
    """Return the request in a node attribute. Text that is no valid request asks only for the tests that change nothing."""
    try:
        return msgspec.json.decode(text, type=ReadinessRequest)
    except DECODE_ERRORS:
        return ReadinessRequest(text)


def attribute_of_online_nodes(root: etree._Element, name: str) -> dict[str, str]:
    """Return the value of a transient attribute by node name, for the online nodes on which it is not empty."""
    path = f"transient_attributes/instance_attributes/nvpair[@name='{name}']"
    states = root.iterfind("status/node_state[@crmd='online']")
    return {state.get("uname", ""): value for state in states for pair in state.iterfind(path) if (value := pair.get("value"))}


def readiness_reports(root: etree._Element) -> dict[str, ReadinessReport]:
    """Return each online node's report in the CIB `root`."""
    texts = attribute_of_online_nodes(root, READINESS_ATTRIBUTE)
    return {node: report for node, text in texts.items() if (report := decode_report(text))}


def reported_units(root: etree._Element) -> dict[str, Mapping[str, UnitState]]:
    """Return the `units` of each online node's report in the CIB `root`."""
    return {node: report.units for node, report in readiness_reports(root).items()}


def encode_report(report: ReadinessReport) -> str:
    """Encode the report as the value of a node attribute. If it is too large, leave out the results of the last resources."""
    while True:
        text = base64.b64encode(zlib.compress(msgspec.json.encode(report))).decode()
        if len(text) <= ENCODED_REPORT_BYTES_MAX or not report.results:
            return text
        kept = list(report.results.items())[: len(report.results) * 3 // 4]
        report = msgspec.structs.replace(report, results=dict(kept))


def decode_report(text: str) -> ReadinessReport | None:
    """Return the report in a node attribute, or None if the value is empty or damaged."""
    try:
        data = zlib.decompressobj().decompress(base64.b64decode(text), DECOMPRESSED_REPORT_BYTES_MAX)
        return msgspec.json.decode(data, type=ReadinessReport)
    except (*DECODE_ERRORS, ValueError, zlib.error):
        return None
