"""Selects the log lines about one resource, and encodes the messages with which a node asks another one for its lines.

The verb `resource.log` returns these lines, and the web page shows them. runtime/manager/resource_log_requests.py does the I/O.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from itertools import accumulate
from typing import TYPE_CHECKING

import msgspec

from standfast.base.host_networks import HostNetworks
from standfast.base.ids import NodeId
from standfast.base.report import Refused, error
from standfast.base.secret_values import masked_text, secret_values_in
from standfast.base.side_messages import PiggybackedMessageCodec
from standfast.cib.element_lookup import find_by_id, resource_ids_affected_by_cleanup
from standfast.executor.agent_metadata import printable_line
from standfast.history.history_observer import failover_ips_by_resource

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

LOG_LINES_PER_REPLY_MAX = 20
"""The most lines in a reply. They cover a failure and its recovery, and fit on one screen."""
LOG_LINE_CHARS_MAX = 1000
"""The longest log line in a reply. Longer lines are cut, because the reply is broadcast to all members."""

OUTPUT_CHARS_PER_OPERATION_MAX = 16 * 1024
"""How much of the end of a failed operation's output is kept. That is some hundred lines."""

_RESOURCE_TAGS = ("primitive", "group", "clone", "master", "bundle")
_OPERATION_SUFFIX_PATTERN = r"(?:_(?:start|stop|monitor|promote|demote|notify|reload|migrate_to|migrate_from)_\d+)?"


class LogRequest(msgspec.Struct, frozen=True, tag="request"):
    """Asks the node `target` for its log lines about `resource`. The LogReply repeats `token`.

    `wants_output` asks for the output of the resource's failed operations instead, and `wants_networks` for the host's networks.
    A node below protocol level 8 ignores both.
    """

    target: NodeId
    token: int
    resource: str
    wants_output: bool = False
    wants_networks: bool = False


class OperationOutput(msgspec.Struct, frozen=True):
    """What a failed operation has printed, and the telling lines that the service's own `logs` have gained meanwhile.

    `ended_s` is a Unix time. `full_disks` are the mount points of the host's file systems that are full now.
    """

    resource: str
    operation: str
    ended_s: int
    lines: tuple[str, ...]
    logs: dict[str, tuple[str, ...]] = {}
    full_disks: tuple[str, ...] = ()


class LogReply(msgspec.Struct, frozen=True, tag="reply"):
    """The sender's log lines, for the node `target`. If the log could not be read, `fault` says why."""

    target: NodeId
    token: int
    lines: tuple[str, ...]
    fault: str = ""
    outputs: tuple[OperationOutput, ...] = ()
    networks: HostNetworks | None = None


_CODEC: PiggybackedMessageCodec[LogRequest | LogReply] = PiggybackedMessageCodec("log", LogRequest | LogReply)
LOG_MESSAGE_PREFIX = _CODEC.prefix
"""Every encoded message of this module starts with these bytes."""
encode_log_message = _CODEC.encode
decode_log_message = _CODEC.decode


def unreadable_log_error(node: str, reason: str, exit_code: int = 1) -> Refused:
    remedy = "run crm history log on that node"
    return Refused(error("manager.log-unreadable", f"the log of {node} cannot be read", reason, remedy), exit_code=exit_code)


def log_search_terms_for_resource(root: Element, resource: str) -> tuple[str, ...]:
    """Return the words by which the log refers to the resource: its id, its members' ids, and their failover IPs.

    Return no words if the CIB has no such resource.
    """
    found = find_by_id(root, resource)
    if found is None or found.tag not in _RESOURCE_TAGS:
        return ()
    ids = (resource, *resource_ids_affected_by_cleanup(root, resource))
    addresses = failover_ips_by_resource(root)
    return (*ids, *(addresses[each] for each in ids if addresses.get(each)))


def secrets_in_resources(root: Element) -> list[str]:
    """Return the secrets in the settings of all resources, because one log line can name several resources."""
    pairs = root.iterfind("configuration/resources//nvpair")
    return secret_values_in((pair.get("name", ""), pair.get("value", "")) for pair in pairs)


def last_lines_mentioning(lines: Sequence[str], names: Iterable[str], secrets: Sequence[str]) -> tuple[str, ...]:
    """Return the last LOG_LINES_PER_REPLY_MAX lines that contain one of `names` as a whole word, oldest first.

    Resource agents write to the log directly and may print passwords, so `secrets` are masked here. Masking comes before a
    long line is cut, because half of a secret would not be recognized.
    """
    alternatives = "|".join(map(re.escape, names))
    pattern = re.compile(rf"(?<![\w.-])(?:{alternatives}){_OPERATION_SUFFIX_PATTERN}(?![\w-]|\.\w)")
    found = [line for line in lines if pattern.search(line)][-LOG_LINES_PER_REPLY_MAX:]
    return tuple(printable_line(masked_text(line, secrets), LOG_LINE_CHARS_MAX) for line in found)


def last_printable_lines(lines: Sequence[str], secrets: Sequence[str]) -> tuple[str, ...]:
    """Return as many of the last lines as fit into OUTPUT_CHARS_PER_OPERATION_MAX, with `secrets` masked."""
    shown = [printable_line(masked_text(line, secrets), OUTPUT_CHARS_PER_OPERATION_MAX) for line in lines if line.strip()]
    sizes = accumulate(len(line) for line in reversed(shown))
    return tuple(shown[len(shown) - sum(size <= OUTPUT_CHARS_PER_OPERATION_MAX for size in sizes) :])
