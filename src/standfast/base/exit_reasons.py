"""Builds the exit reasons of Standfast's own agents that other components act on, and translates released ones.

The codes of a failover IP's exit reason travel beside its sentence, from the address keeper to the controllers of all nodes. The
released formats carry only the sentence: the CIB (`exit-reason`), the status, the event history, and the messages of older
managers and keepers. The reader of each format translates it with `parse`, in one place.

No other module may search the sentence itself. Do not change the phrases below, because stored CIBs and histories contain them.
"""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple, Protocol

from standfast.base.quoting import quoted

CHECK_TEXT_CHARS_MAX = 120
"""A health check's command and its error are each cut to this length in an exit reason."""

KEEPER_ABSENT_UNNOTICED_MS = 2000
"""An address may have expired this long before the manager says so in place of its keeper (agents/ip/keeper_stand_in.py)."""

MANAGER_UNRESPONSIVE_REASON = "its manager did not answer"
"""The reason recorded for an outage if a node stayed a cluster member but its manager process was gone or hung.

The node's failover IPs were then released, but its other services kept running.
"""

_ADDRESS_SUSPENDED_TEXT = " is suspended on this node"
_IN_USE_INFIX = " is in use by "
_ADDRESS_ALSO_CLAIMED_TEXT = "also claimed by "
_RIVAL_NODE_SUFFIX = ", a node of this cluster"
_STRAY_ADDRESS_TEXT = " is on this node, which does not run it"
_NO_HOST_ANSWERS_TEXT = "this node is cut off on "
_WAS_CUT_OFF_TEXT = "this node was cut off on "
_NO_CARRIER_TEXT = " has no carrier: its cable or switch port is down"
_INTERFACE_DOWN_TEXT = " is down (ip link set "
_INTERFACE_GONE_TEXT = " is gone"
_PAUSED_PREFIX = "lease ran out: this node was paused"
_STALLED_PREFIX = "the other nodes continued without this node, which had stalled"
_UNCONFIRMED_PREFIX = "the cluster layer has not confirmed this node's membership"
_KEEPER_ABSENT_TEXT = "the address keeper of this node hangs, keeps dying or does not start (journalctl -u standfast-keeper)"
_NO_CONNECTION_PREFIX = "no connection to "
_NO_ANSWER_PREFIX = "no answer from the remote host "
_CHECK_FAILURE_PREFIX = "the check `"
_CHECK_FAILURE_INFIX = "` fails: "
_NOTIFY_FAILURE_PREFIX = "the script `"
_NOTIFY_FAILURE_INFIX = "` failed: "

NEEDS_COPY_REASON = "this host has no usable copy of the database"
"""Begins the reason of a built-in database's start that only `crm database rebuild` can cure."""
_PGSQL_LOCK_PREFIX = "My data may be inconsistent. You have to remove "

_WRONG_REMOTE_AUTHKEY_RC = 2
"""A connection to a remote node fails with this exit code (OCF_ERR_ARGS) if the authentication keys differ."""


class ReasonCode(StrEnum):
    """A condition that an exit reason can report.

    The values are part of the wire format between the address keeper and the manager, which refuses an unknown value.
    """

    SUSPENDED = "suspended"  # A failover IP counts as started but is temporarily down.
    CUT_OFF = "cut-off"  # The interface of a failover IP reaches no other host.
    IN_USE = "in-use"  # Another host has the address, so this node cannot bring it up.
    ALSO_CLAIMED = "also-claimed"  # A failover IP is up here, but another host answers for it too.
    COPY_FOUND = "copy-found"  # Another program has added a failover IP to a node that does not run its resource.
    NO_CONNECTION = "no-connection"  # A remote node cannot be reached.
    LEASE_ENDED = "lease-ended"  # The kernel has removed a failover IP, which is no fault of the resource.
    KEEPER_ABSENT = "keeper-absent"  # The manager has answered for a keeper that does not work. No keeper sends this.
    CHECK_FAILED = "check-failed"  # A health check (ocf:standfast:check) failed.
    NOTIFY_FAILED = "notify-failed"  # A notify script (ocf:standfast:notify) failed.


class ExitReason(NamedTuple):
    """An exit reason: `text` for people, and codes and fields for decisions. `codes` is empty if no decision depends on it.

    There can be several codes, because one reason can quote another: an address may be suspended because it is in use.
    """

    text: str = ""
    codes: tuple[ReasonCode, ...] = ()
    address: str = ""  # The failover IP that another program has added, if `codes` contains COPY_FOUND.
    rival_mac: str = ""  # The MAC of the other host that claims the address, if `codes` contains ALSO_CLAIMED.
    is_rival_a_node: bool = False  # Whether `rival_mac` belongs to a node of this cluster.
    check: str = ""  # The command or URL of the failed health check, if `codes` contains CHECK_FAILED.
    check_error: str = ""  # Why the health check failed, if `codes` contains CHECK_FAILED.
    has_lost_carrier: bool = False  # Whether CUT_OFF began just now, with the loss of a carrier. A silence may be much older.
    paused_ms: int = 0  # The pause that has cost a node its failover IP. Only the keeper knows it, and `parse` never sets it.

    @property
    def has_lease_ended(self) -> bool:
        """Return True if a failover IP was lost through a pause or a missing confirmation, and not through a fault of its own."""
        return self.paused_ms > 0 or ReasonCode.LEASE_ENDED in self.codes

    @property
    def late_ms(self) -> int:
        """Return how long a failover IP may have been gone before this reason was given."""
        return KEEPER_ABSENT_UNNOTICED_MS if ReasonCode.KEEPER_ABSENT in self.codes else 0


NO_EXIT_REASON = ExitReason()
KEEPER_ABSENT_REASON = ExitReason(_KEEPER_ABSENT_TEXT, (ReasonCode.KEEPER_ABSENT,))


def parse(text: str | None) -> ExitReason:
    """Translate an exit reason from a format that carries only the sentence.

    A phrase counts only in the position where Standfast writes it. The output of another agent or of a health check may contain
    the same words.
    """
    if not text:
        return NO_EXIT_REASON
    if text.startswith(_CHECK_FAILURE_PREFIX) and _CHECK_FAILURE_INFIX in text:
        check, _, check_error = text.removeprefix(_CHECK_FAILURE_PREFIX).partition(_CHECK_FAILURE_INFIX)
        return ExitReason(text, (ReasonCode.CHECK_FAILED,), check=check, check_error=check_error)
    if text.startswith(_NOTIFY_FAILURE_PREFIX) and _NOTIFY_FAILURE_INFIX in text:
        return ExitReason(text, (ReasonCode.NOTIFY_FAILED,))
    if text.startswith((_NO_CONNECTION_PREFIX, _NO_ANSWER_PREFIX)):
        return ExitReason(text, (ReasonCode.NO_CONNECTION,))
    if text.startswith((_PAUSED_PREFIX, _UNCONFIRMED_PREFIX)):
        return ExitReason(text, (ReasonCode.LEASE_ENDED,))
    if text == _KEEPER_ABSENT_TEXT:
        return KEEPER_ABSENT_REASON
    if text.startswith(_ADDRESS_ALSO_CLAIMED_TEXT):
        rival_mac = text.removeprefix(_ADDRESS_ALSO_CLAIMED_TEXT).removesuffix(_RIVAL_NODE_SUFFIX)
        return address_also_claimed_reason(rival_mac, is_node=text.endswith(_RIVAL_NODE_SUFFIX))
    address, rest = _split_after_leading_address(text)
    if rest == _STRAY_ADDRESS_TEXT:
        return stray_address_reason(address)
    if rest.startswith(_ADDRESS_SUSPENDED_TEXT):
        cause = rest.removeprefix(_ADDRESS_SUSPENDED_TEXT).removeprefix(": ")
        return address_suspended_reason(address, _parse_address_failure(cause))._replace(text=text)
    return _parse_address_failure(text)


def from_message(text: str, codes: tuple[str, ...] | None) -> ExitReason:
    """Return the exit reason in a message. A later release may send unknown `codes`. Without any, read them from `text`."""
    if codes is None:
        return parse(text)
    known = tuple(code for code in ReasonCode if code in codes)
    # No code tells of a lost carrier, because an older manager would refuse an answer that has a new one.
    return ExitReason(text, known, has_lost_carrier=ReasonCode.CUT_OFF in known and parse(text).has_lost_carrier)


def is_lack_of_copy(text: str | None) -> bool:
    return text is not None and text.startswith(NEEDS_COPY_REASON)


def is_refusal_of_former_primary(text: str | None) -> bool:
    """Return True if ocf:heartbeat:pgsql has refused a start because of its lock file. That has no exit code of its own."""
    return text is not None and text.startswith(_PGSQL_LOCK_PREFIX)


def failed_requirement_reason(unit: str, required: str, failure: str) -> str:
    """Return the exit reason of a systemd unit that has not started because the unit `required` has failed."""
    return f"{unit} requires {required}, and {failure}"


def failed_requirement_in(text: str) -> str:
    """Return `required` if `failed_requirement_reason` has built `text`, and otherwise ""."""
    match text.split(" ", 4):
        case [_, "requires", required, "and", _] if required.endswith(","):
            return required.removesuffix(",")
    return ""


class _HasAttributes(Protocol):
    def get(self, name: str, /) -> str | None: ...


def of_history_entry(entry: _HasAttributes) -> ExitReason:
    """Return the exit reason of an `lrm_rsc_op` element of the CIB."""
    return parse(entry.get("exit-reason"))


def _split_after_leading_address(text: str) -> tuple[str, str]:
    """Return the first word of `text` and the rest, if that word looks like an IP address. Otherwise return two empty strings."""
    word, space, rest = text.partition(" ")
    is_ipv4 = word.count(".") == 3 and word.replace(".", "").isdecimal()
    is_ipv6 = word.count(":") >= 2 and set(word) <= set("0123456789abcdef:.")
    if is_ipv4 or is_ipv6:
        return word, space + rest
    return "", ""


def _parse_address_failure(text: str) -> ExitReason:
    """Translate a sentence that says why a failover IP is not up."""
    if _split_after_leading_address(text)[1].startswith(_IN_USE_INFIX):
        return ExitReason(text, (ReasonCode.IN_USE,))
    if text.startswith((_NO_HOST_ANSWERS_TEXT, _WAS_CUT_OFF_TEXT)):
        return ExitReason(text, (ReasonCode.CUT_OFF,))
    if text.startswith("interface "):
        _, space, rest = text.removeprefix("interface ").partition(" ")
        state = space + rest
        if state.startswith((_NO_CARRIER_TEXT, _INTERFACE_DOWN_TEXT)) or state == _INTERFACE_GONE_TEXT:
            return ExitReason(text, (ReasonCode.CUT_OFF,), has_lost_carrier=state.startswith(_NO_CARRIER_TEXT))
    return ExitReason(text)


def is_retryable_connection_failure(reason: ExitReason, rc: int) -> bool:
    """Return True if `reason` reports an unreachable remote node, and the cluster will try to connect again.

    A connection that failed because of a wrong authentication key, as the exit code `rc` shows, is not retried.
    """
    return ReasonCode.NO_CONNECTION in reason.codes and rc != _WRONG_REMOTE_AUTHKEY_RC


def describe_suspended_address(address: object) -> str:
    """Return the sentence that says that a failover IP is suspended, without the cause."""
    return f"{address}{_ADDRESS_SUSPENDED_TEXT}"


def address_suspended_reason(address: object, cause: ExitReason) -> ExitReason:
    """Return the exit reason for a failover IP that counts as started but is temporarily down.

    It never has the code LEASE_ENDED, which is for an address that stays down.
    """
    codes = (code for code in cause.codes if code is not ReasonCode.LEASE_ENDED)
    text = f"{describe_suspended_address(address)}: {cause.text}"
    return ExitReason(text, (ReasonCode.SUSPENDED, *codes), has_lost_carrier=cause.has_lost_carrier)


def no_host_answers_reason(interface: str, neighbours: str) -> ExitReason:
    """Return the exit reason for a failover IP on an interface on which neither `neighbours` nor other nodes answer."""
    text = f"{_NO_HOST_ANSWERS_TEXT}{interface}: neither {neighbours} nor any other node answers there"
    return ExitReason(text, (ReasonCode.CUT_OFF,))


def was_cut_off_reason(interface: str, consequence: str) -> ExitReason:
    """Return the exit reason for a failover IP that this node gives up because no host had answered on `interface`."""
    return ExitReason(f"{_WAS_CUT_OFF_TEXT}{interface}: {consequence}", (ReasonCode.CUT_OFF,))


def lease_expiry_reason(since_renewal_s: float, *, was_paused: bool) -> ExitReason:
    """Return why a node gives up a failover IP whose lease has run out."""
    codes = (ReasonCode.LEASE_ENDED,)
    if was_paused:
        return ExitReason(f"{_PAUSED_PREFIX} for about {since_renewal_s:.1f} s", codes, paused_ms=round(since_renewal_s * 1000))
    return ExitReason(f"{_UNCONFIRMED_PREFIX} (last renewal {since_renewal_s:.1f} s ago)", codes)


def left_behind_reason(stall_s: float) -> ExitReason:
    """Return why a node gives up its failover IPs after a stall of `stall_s` seconds.

    The real stall may have been longer, because a paused virtual machine's clock stops too.
    """
    return ExitReason(f"{_STALLED_PREFIX} for about {stall_s:.1f} s or longer", paused_ms=round(stall_s * 1000))


def no_carrier_reason(interface: str) -> ExitReason:
    """Return the exit reason for a failover IP whose interface has no carrier."""
    return ExitReason(f"interface {interface}{_NO_CARRIER_TEXT}", (ReasonCode.CUT_OFF,), has_lost_carrier=True)


def interface_down_reason(interface: str) -> ExitReason:
    """Return the exit reason for a failover IP whose interface has been set down."""
    return ExitReason(f"interface {interface}{_INTERFACE_DOWN_TEXT}{quoted(interface)} up)", (ReasonCode.CUT_OFF,))


def interface_gone_reason(interface: str) -> ExitReason:
    """Return the exit reason for a failover IP whose interface no longer exists."""
    return ExitReason(f"interface {interface}{_INTERFACE_GONE_TEXT}", (ReasonCode.CUT_OFF,))


def link_settling_reason(interface: str) -> ExitReason:
    """Return the exit reason for a failover IP whose switch port may not forward traffic yet."""
    return ExitReason(f"the link of {interface} has just come up and no host answers on it yet")


def address_in_use_reason(address: object, holder: str) -> ExitReason:
    """Return the exit reason for a failover IP that another host already uses. `holder` names that host, and may add details."""
    return ExitReason(f"{address}{_IN_USE_INFIX}{holder}", (ReasonCode.IN_USE,))


def address_also_claimed_reason(rival_mac: str, *, is_node: bool = False) -> ExitReason:
    """Return the exit reason of a successful monitor that saw another host answer for the failover IP."""
    text = f"{_ADDRESS_ALSO_CLAIMED_TEXT}{rival_mac}{_RIVAL_NODE_SUFFIX if is_node else ''}"
    return ExitReason(text, (ReasonCode.ALSO_CLAIMED,), rival_mac=rival_mac, is_rival_a_node=is_node)


def stray_address_reason(address: str) -> ExitReason:
    """Return the exit reason for a failover IP that another program has added to a node which does not run its resource."""
    return ExitReason(f"{address}{_STRAY_ADDRESS_TEXT}", (ReasonCode.COPY_FOUND,), address=address)


def remote_unreachable_reason(server: str, port: int, cause: str) -> str:
    """Return the exit reason of a failed connection to a remote node."""
    return f"{_NO_CONNECTION_PREFIX}{server}, port {port}: {cause}"


def remote_timeout_reason(timeout: str) -> str:
    """Return the exit reason for an operation on the connection to a Pacemaker Remote node that has timed out."""
    return f"{_NO_ANSWER_PREFIX}within {timeout}"


def health_check_failure_reason(check: str, error: str) -> str:
    """Return the exit reason of a failed health check."""
    return f"{_CHECK_FAILURE_PREFIX}{shorten_health_check_text(check)}{_CHECK_FAILURE_INFIX}{shorten_health_check_text(error)}"


def notify_failure_reason(command: str, error: str) -> str:
    """Return the exit reason of a failed notify script."""
    return _NOTIFY_FAILURE_PREFIX + shorten_health_check_text(command) + _NOTIFY_FAILURE_INFIX + shorten_health_check_text(error)


def describe_check_failure(reason: ExitReason, node: str) -> str:
    """Return a sentence that says which health check failed on `node`, and why. The reason must have the code CHECK_FAILED."""
    return f"{_CHECK_FAILURE_PREFIX}{reason.check}` fails on {node}: {reason.check_error}"


def shorten_health_check_text(text: str) -> str:
    """Cut a health check's command or error to CHECK_TEXT_CHARS_MAX characters."""
    if len(text) <= CHECK_TEXT_CHARS_MAX:
        return text
    return text[: CHECK_TEXT_CHARS_MAX - 3] + "..."
