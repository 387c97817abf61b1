"""Builds and parses the exit reasons of Standfast's own agents that other components act on.

An exit reason travels only as a sentence: in messages, in the CIB (`exit-reason`) and in the event history. These formats
cannot get extra fields, because released versions read and write them too. So agents build the sentence with the functions
here, and readers turn it into codes and fields with `parse`.

No other module may search the sentence itself. Do not change the phrases below, because older releases search for them.
"""

from __future__ import annotations

from enum import Enum, auto
from typing import NamedTuple

from standfast.base.quoting import quoted

CHECK_TEXT_CHARS_MAX = 120
"""A health check's command and its error are each cut to this length in an exit reason."""

_ADDRESS_SUSPENDED_TEXT = "is suspended on this node"
_IN_USE_INFIX = " is in use by "
_ADDRESS_ALSO_CLAIMED_TEXT = "also claimed by "
_STRAY_ADDRESS_TEXT = " is on this node, which does not run it"
_NO_HOST_ANSWERS_TEXT = "this node is cut off on "
_NO_CARRIER_TEXT = " has no carrier: its cable or switch port is down"
_INTERFACE_DOWN_TEXT = " is down (ip link set "
_NO_CONNECTION_PREFIX = "no connection to "
_NO_ANSWER_PREFIX = "no answer from the remote host "
_CHECK_FAILURE_PREFIX = "the check `"
_CHECK_FAILURE_INFIX = "` fails: "

_WRONG_REMOTE_AUTHKEY_RC = 2
"""A connection to a remote node fails with this exit code (OCF_ERR_ARGS) if the authentication keys differ."""


class ReasonCode(Enum):
    """A condition that an exit reason can report."""

    SUSPENDED = auto()  # A failover IP counts as started but is temporarily down.
    CUT_OFF = auto()  # The interface of a failover IP reaches no other host.
    IN_USE = auto()  # Another host has the address, so this node cannot bring it up.
    ALSO_CLAIMED = auto()  # A failover IP is up here, but another host answers for it too.
    COPY_FOUND = auto()  # Another program has added a failover IP to a node that does not run its resource.
    NO_CONNECTION = auto()  # A remote node cannot be reached.
    CHECK_FAILED = auto()  # A health check (ocf:standfast:check) failed.


class ExitReason(NamedTuple):
    """A parsed exit reason. `codes` is empty if the text is not one of Standfast's own.

    There can be several codes, because one reason can quote another: an address may be suspended because it is in use.
    """

    codes: tuple[ReasonCode, ...] = ()
    address: str = ""  # The failover IP that another program has added, if `codes` contains COPY_FOUND.
    rival_mac: str = ""  # The MAC of the other host that claims the address, if `codes` contains ALSO_CLAIMED.
    check: str = ""  # The command or URL of the failed health check, if `codes` contains CHECK_FAILED.
    check_error: str = ""  # Why the health check failed, if `codes` contains CHECK_FAILED.


def parse(text: str | None) -> ExitReason:
    """Return the codes and fields of an exit reason."""
    if not text:
        return ExitReason()
    codes = []
    fields = {}
    if _ADDRESS_SUSPENDED_TEXT in text:
        codes.append(ReasonCode.SUSPENDED)
    if _NO_HOST_ANSWERS_TEXT in text or _NO_CARRIER_TEXT in text or _INTERFACE_DOWN_TEXT in text:
        codes.append(ReasonCode.CUT_OFF)
    if _IN_USE_INFIX in text:
        codes.append(ReasonCode.IN_USE)
    if text.startswith(_ADDRESS_ALSO_CLAIMED_TEXT):
        codes.append(ReasonCode.ALSO_CLAIMED)
        fields["rival_mac"] = text.removeprefix(_ADDRESS_ALSO_CLAIMED_TEXT)
    if text.endswith(_STRAY_ADDRESS_TEXT):
        codes.append(ReasonCode.COPY_FOUND)
        fields["address"] = text.removesuffix(_STRAY_ADDRESS_TEXT)
    if text.startswith((_NO_CONNECTION_PREFIX, _NO_ANSWER_PREFIX)):
        codes.append(ReasonCode.NO_CONNECTION)
    if text.startswith(_CHECK_FAILURE_PREFIX) and _CHECK_FAILURE_INFIX in text:
        codes.append(ReasonCode.CHECK_FAILED)
        fields["check"], _, fields["check_error"] = text.removeprefix(_CHECK_FAILURE_PREFIX).partition(_CHECK_FAILURE_INFIX)
    return ExitReason(tuple(codes), **fields)


def has_reason_code(text: str | None, code: ReasonCode) -> bool:
    """Return True if the exit reason reports the condition `code`."""
    return code in parse(text).codes


def is_retryable_connection_failure(text: str, rc: int) -> bool:
    """Return True if the exit reason `text` reports an unreachable remote node, and the cluster will try to connect again.

    A connection that failed because of a wrong authentication key, as the exit code `rc` shows, is not retried.
    """
    return has_reason_code(text, ReasonCode.NO_CONNECTION) and rc != _WRONG_REMOTE_AUTHKEY_RC


def address_suspended_reason(address: object) -> str:
    """Return the exit reason for a failover IP that counts as started but is temporarily down.

    The caller may append the cause.
    """
    return f"{address} {_ADDRESS_SUSPENDED_TEXT}"


def no_host_answers_reason(interface: str, witnesses: str) -> str:
    """Return the exit reason for a failover IP on an interface on which neither `witnesses` nor other nodes answer."""
    return f"{_NO_HOST_ANSWERS_TEXT}{interface}: neither {witnesses} nor any other node answers there"


def no_carrier_reason(interface: str) -> str:
    """Return the exit reason for a failover IP whose interface has no carrier."""
    return f"interface {interface}{_NO_CARRIER_TEXT}"


def interface_down_reason(interface: str) -> str:
    """Return the exit reason for a failover IP whose interface has been set down."""
    return f"interface {interface}{_INTERFACE_DOWN_TEXT}{quoted(interface)} up)"


def address_in_use_reason(address: object, holder: str) -> str:
    """Return the exit reason for a failover IP that another host (`holder`) already uses. The caller may append details."""
    return f"{address}{_IN_USE_INFIX}{holder}"


def address_also_claimed_reason(rival_mac: str) -> str:
    """Return the exit reason of a successful monitor that saw another host answer for the failover IP."""
    return f"{_ADDRESS_ALSO_CLAIMED_TEXT}{rival_mac}"


def stray_address_reason(address: object) -> str:
    """Return the exit reason for a failover IP that another program has added to a node which does not run its resource."""
    return f"{address}{_STRAY_ADDRESS_TEXT}"


def remote_unreachable_reason(server: str, port: int, cause: str) -> str:
    """Return the exit reason of a failed connection to a remote node."""
    return f"{_NO_CONNECTION_PREFIX}{server}, port {port}: {cause}"


def remote_timeout_reason(timeout: str) -> str:
    """Return the exit reason for an operation on the connection to a Pacemaker Remote node that has timed out."""
    return f"{_NO_ANSWER_PREFIX}within {timeout}"


def health_check_failure_reason(check: str, error: str) -> str:
    """Return the exit reason of a failed health check."""
    return f"{_CHECK_FAILURE_PREFIX}{shorten_health_check_text(check)}{_CHECK_FAILURE_INFIX}{shorten_health_check_text(error)}"


def describe_check_failure(reason: ExitReason, node: str) -> str:
    """Return a sentence that says which health check failed on `node`, and why. The reason must have the code CHECK_FAILED."""
    return f"{_CHECK_FAILURE_PREFIX}{reason.check}` fails on {node}: {reason.check_error}"


def shorten_health_check_text(text: str) -> str:
    """Cut a health check's command or error to CHECK_TEXT_CHARS_MAX characters."""
    if len(text) <= CHECK_TEXT_CHARS_MAX:
        return text
    return text[: CHECK_TEXT_CHARS_MAX - 3] + "..."
