"""Renders the fencing history and the cluster tickets as text and XML, in Pacemaker's format.

The cluster status uses this output, and so do the commands that show only the history or the tickets.

The history is worded as in lib/fencing/st_output.c of Pacemaker 2.1.5. Its records come from the API requests
`status` and `fence.history` (api/api_protocol.py).
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from standfast.base.cib_values import is_true
from standfast.compat.date_text import DateFormatter, ctime_text, iso_text
from standfast.compat.result_xml import XmlBuilder

FencingRecordJson = Mapping[str, Any]
_FENCING_ACTION_TEXT = {"on": "unfencing", "off": "turning off"}
_FENCING_STATE_TEXT = {"success": "successful"}
FAILED, PENDING, HISTORY = "Failed Fencing Actions", "Pending Fencing Actions", "Fencing History"


def fencing_history_sections(records: Sequence[FencingRecordJson], level: int) -> Iterator[tuple[str, list[str]]]:
    """Yield (title, lines) for each section of crm_mon's fencing history.

    `level` selects the detail. Level 1 shows failed and pending actions, and level 2 adds successful ones. Both show only the
    newest record of each kind. Level 3 shows every record.
    """
    chosen = list(records) if level >= 3 else list(newest_fencing_records(records))
    groups = [(FAILED, "failed"), (PENDING, "pending")] + ([(HISTORY, "success")] if level >= 2 else [])
    for title, phase in groups:
        lines = [describe_fencing_record(r, records, is_full=level >= 3) for r in chosen if r["phase"] == phase]
        if lines:
            yield title, lines


def newest_fencing_records(records: Sequence[FencingRecordJson]) -> Iterator[FencingRecordJson]:
    """Yield all pending records, and the newest finished record for each target, action, outcome and client."""
    seen = set()
    for record in records:
        key = (record["target"], record["action"], record["phase"], record["client"])
        if record["phase"] == "pending" or key not in seen:
            seen.add(key)
            yield record


def describe_fencing_record(record: FencingRecordJson, records: Sequence[FencingRecordJson], *, is_full: bool) -> str:
    """Describe a fencing record, for example `reboot of n1 by n2 for pacemaker-controld@n2 last failed (why) at DATE`."""
    ended = record["phase"] != "pending"
    text = f"{_FENCING_ACTION_TEXT.get(record['action'], record['action'])} of {record['target']}"
    text += f" by {record['delegate']}" if ended and record["delegate"] else ""
    text += f" for {record['client']}@{record['origin']}"
    text += " last" if not is_full else ""
    text += f" {_FENCING_STATE_TEXT.get(record['phase'], record['phase'])}"
    text += f" ({record['reason']})" if record["phase"] == "failed" and record["reason"] else ""
    text += f" at {iso_text(record['completed_s'])}" if ended else ""
    later = _node_that_later_fenced_target(record, records) if record["phase"] == "failed" else ""
    return text + (f" (a later attempt from {later} succeeded)" if later else "")


def _node_that_later_fenced_target(record: FencingRecordJson, records: Sequence[FencingRecordJson]) -> str:
    for other in records:
        same = other["target"] == record["target"] and other["action"] == record["action"]
        if same and other["phase"] == "success" and other["completed_s"] >= record["completed_s"]:
            return str(other["delegate"] if other["delegate"] == record["delegate"] else other["origin"])
    return ""


def fence_event_attributes(record: FencingRecordJson) -> dict[str, str]:
    """Return the attributes of the record's `fence_event` XML element."""
    out = {name: str(record[name]) for name in ("action", "target", "client", "origin")}
    out["status"] = str(record["phase"])
    if record["phase"] == "failed" and record["reason"]:
        out["exit-reason"] = str(record["reason"])
    if record["delegate"]:
        out["delegate"] = str(record["delegate"])
    if record["phase"] != "pending":
        out["completed"] = iso_text(record["completed_s"])
    return out


# ---- tickets ---------------------------------------------------------------------------------------------------------


TICKET_DATE_ATTRIBUTES = ("last-granted", "expires")


class Ticket(NamedTuple):
    """A cluster ticket. `state` holds `granted`, `standby`, `last-granted` (seconds) and any site-specific attributes."""

    id: str
    state: Mapping[str, str]

    @property
    def granted(self) -> bool:
        """Return True if this site holds the ticket."""
        return is_true(self.state.get("granted", "false"))

    @property
    def standby(self) -> bool:
        """Return True if the ticket is in standby: the resources that depend on it must be stopped gracefully."""
        return is_true(self.state.get("standby", "false"))


def known_tickets(ticket_elements: Iterable[tuple[str, Mapping[str, str]]]) -> list[Ticket]:
    """Return the tickets mentioned by `ticket_state` or `rsc_ticket` elements, given as (tag, attributes) pairs."""
    states: dict[str, dict[str, str]] = {}
    for name, attributes in ticket_elements:
        if name == "ticket_state":
            state = {key: value for key, value in attributes.items() if key != "id"}
            states[attributes.get("id", "")] = state
        elif name == "rsc_ticket":
            states.setdefault(attributes.get("ticket", ""), {})
    return [Ticket(name, state) for name, state in sorted(states.items())]


def ticket_line(ticket: Ticket, *, details: bool = False, date: DateFormatter = ctime_text) -> str:
    """Format a ticket as `ticketA<TAB>granted last-granted="DATE"`. With `details`, list all attributes in parentheses."""
    text = f"{ticket.id}\t{'granted' if ticket.granted else 'revoked'}{' [standby]' if ticket.standby else ''}"
    when = _parse_seconds_or_zero(ticket.state.get("last-granted", ""))
    if details:
        shown = {"standby": "true" if ticket.standby else "false", **ticket.state}
        pairs = (
            f"{key}={date(_parse_seconds_or_zero(value)) if key in TICKET_DATE_ATTRIBUTES else value}"
            for key, value in shown.items()
            if key != "granted"
        )
        return f"{text}\t({', '.join(pairs)})"
    return text + (f' last-granted="{date(when)}"' if when else "")


def add_ticket_element(tree: XmlBuilder, ticket: Ticket, date: DateFormatter = ctime_text, *, details: bool = True) -> None:
    """Add a `<ticket>` element to `tree`.

    If `details` is false, write only the attributes that crm_mon's schema allows, because pcs validates the output.
    """
    when = _parse_seconds_or_zero(ticket.state.get("last-granted", ""))
    known = {"id": ticket.id, "status": "granted" if ticket.granted else "revoked", "standby": str(ticket.standby).lower()}
    others = {key: value for key, value in ticket.state.items() if details and key not in (*TICKET_DATE_ATTRIBUTES, "standby")}
    tree.element("ticket", {**known, "last-granted": date(when) if when else None, **others})


def _parse_seconds_or_zero(text: str) -> int:
    return int(text) if text.isdecimal() else 0
