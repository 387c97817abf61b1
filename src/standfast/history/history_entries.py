"""History entries: their JSON and database formats, the timing of a takeover, and summaries of configuration changes.

An entry records one event. Its kind says what happened, and its facts are named values with the details. The table lists the
facts of each kind, with a question mark after those that only some entries have.

Each node numbers its own entries, so `(node, number)` identifies an entry on every member. Numbering starts from the
clock, so numbers keep growing even if the store is lost. Readers must treat every fact as optional and tolerate
kinds from later releases.

| kind | facts |
|---|---|
| view | members, joined, left, quorate, reason, silent_ms {node: ms}: how long each lost node had been silent |
| taken | resource, on?, address?, from?, cause, reason?, after_failure_of?, unserved_ms?, basis?, phases [[name, ms]] |
| unserved | resource, address, cause, reason, uncertain_ms?, from_start?: the node has the address, but does not serve |
| served | resource, address, from, cause, reason, unserved_ms, uncertain_ms?: it serves again |
| found | resource: the first probe of a new manager has found the address up |
| unanswered | interface, resources: the keeper has ceased to wait for a first answer on this returned link |
| released | resource, on?, reason? |
| promoted, demoted | resource, on? |
| failed | resource, on?, operation, interval_ms, rc, reason?, output? |
| fencing | node, operation, state, client, delegate?, reason? |
| configuration | version, user, client, changes [text], removed? [id of a primitive] |
| order | user, verb, target?, client? |
| report | code, severity, text, resource? (whose address was released), paused_ms? (how much earlier that may have been) |
| begun | release, id: the node's id, which other nodes use until they know its name |
| ended | reason, code?: the code of the manager's last report |
| drill-move | drill, service, with [service], from, to, arrived, took_ms, probes [{probe, silent_ms?, answers, pause_ms}] |
| drill | drill, result, reason, began_s, ended_s, seen_from, moved, longest_ms?, away {service: node}, left_out {service: why} |

Both kinds of a drill's entries may have `outage {resource, unserved_ms}`, the longest outage that the moves have caused.

`unserved_ms` counts from the last sign of health. The outage may have begun up to `uncertain_ms` later, which a `taken` entry
can have too. An `unserved` entry is made that long after the last sign of health.

An `unserved` entry has `is_relapse` if a service that was restarted during a lapse has failed again before its check passed.

A `taken` entry has `late_ms` if the cluster held back the result of an address's start for that long. The entry has the time
at which the address came up.

The report of a lost manager has `without_manager` [node]. The keepers of those members have given up their addresses.

The report of a released address has `has_lost_carrier` if that was the reason.

An `unserved` or `failed` entry has `unwatched_ms` if its manager had been held up since that long before.

A `paused_ms` of 0 says that the lease has ended although the host was running. The report of a pause that an address has
outlasted also has `resource` and `paused_ms`.

A `taken` entry has `runs_elsewhere` if it is the start of one more instance of a clone.
It has `as_replica` if the resource is promotable. Only its promotion ends an outage.

A derived `taken` entry has `is_lower_bound` if its outage began while no node ran, at an unknown time before `unserved_ms`.

A view has `silent_ms_max` for a node whose last heartbeat is unknown. That node was lost while the engine was down, or it has
joined again without having been lost, as after a quick reboot.

`on` names the remote node on which the event happened. Such an entry is recorded by the member that holds its connection.

A `taken` entry has `has_route` if the provider has confirmed the route of its address. It has `unrouted_ms` if the address or
its manager ended before that. The entry is then made at that end, and the address had been up for that long.

An entry that stands for several like ones also has `repeats`, `repeats_from_us` and `repeats_unserved_ms?` (repeats.py).
"""

from __future__ import annotations

import copy
import json
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import islice
from typing import Any

from lxml import etree

from standfast.base import exit_reasons
from standfast.base.byte_reader import Malformed
from standfast.base.dataclass import dataclass
from standfast.base.exit_reasons import MANAGER_UNRESPONSIVE_REASON, ExitReason, ReasonCode
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.secret_values import ALERT_RECIPIENT_SETTING_NAME, SECRET_FILE_PLACEHOLDER, SECRET_MASK, masked_value

ENTRY_FACTS_BYTES_MAX = 4096
ENTRY_TEXT_CHARS_MAX = 500
ENTRIES_MAX = 20_000
"""The maximum number of stored entries for all nodes together, which is about 6 MB."""
ENTRY_AGE_US_MAX = 400 * 86_400 * 1_000_000

STORE_FORMAT_VERSION = 1
"""The version of the store's format (PRAGMA user_version). Readers accept this version and lower ones."""
SCHEMA_SQL_STATEMENTS = (
    """CREATE TABLE IF NOT EXISTS entry (node TEXT, number INTEGER, at_us INTEGER, kind TEXT, facts TEXT,
    PRIMARY KEY (node, number)) WITHOUT ROWID""",
    "CREATE INDEX IF NOT EXISTS entry_time ON entry (at_us)",
)
SELECT_ENTRIES_SQL = (
    "SELECT node, number, at_us, kind, facts FROM entry WHERE at_us >= ? AND at_us < ? ORDER BY at_us DESC, number DESC LIMIT ?"
)
FILE = "history.sqlite"
"""The name of the history database in the state directory."""

LOST, FAILED, MOVED, CHECKED, PARTED, HEALED = "node-lost", "failed", "moved", "check-failed", "parted", "healed"
"""The causes of a failover, as recorded in the history. CHECKED means that a health check failed.

PARTED and HEALED are not outages: they mark the beginning and the end of a network partition. outage_record.py derives these
two from the entries of all members.
"""

DARK, UNROUTED = "dark-link", "unrouted"
"""Two more causes of an outage: the holder's link carried no traffic, or the provider did not route the address there."""

NO_QUORUM = "no-quorum"
"""The cause of an orderly stop that a loss of quorum has forced. It is stored as MOVED, and derived by outage_record.py."""

ADDRESS_RELEASED_REPORT_CODES = ("ip.lost", "ip.suspended")
"""The codes of the log messages which say that this node has given up a failover IP."""

LINK_UP_REPORT_CODE = "links.link-up"
CONTACT_REPORT_CODES = (LINK_UP_REPORT_CODE, "route.calls-work")
"""The codes of the log messages which say that a network carries this node's traffic again."""

PAUSE_REPORT_CODE = "ip.paused"
"""The code of the keeper's message which says that a failover IP has outlasted a pause of this node."""

OUTAGE_MEASUREMENT_TEXT_BY_CAUSE = {
    LOST: "from the last heartbeat of {node} to the service here",
    FAILED: "from the failure that was noticed on {node} to the service here; it may have begun before it was noticed",
    MOVED: "from the order to stop on {node} to the service here",
    CHECKED: "from the order to stop on {node} to the service here; the checked service may have failed earlier",
}

NO_MANAGER_BASIS = "from the moment when the manager of {node} was declared lost to the service here"
UNSEEN_LOSS_BASIS = "from when {node} was last known to run; the time of its last heartbeat was lost in a restart"

SIMULTANEOUS_EVENTS_GAP_US_MAX = 5 * US_PER_S
"""Events on different members count as simultaneous if they are at most this far apart.

The value allows for clock skew, and for the time that an isolated node takes to release its addresses.
"""

SILENT_HOST_US_MIN = US_PER_S
"""If a silent host answers pings for at least this long, the outage is given as a range. A shorter range would say nothing."""

DRILL_CONSTRAINT_ID_PREFIX = "cli-drill-"
"""The ids of the constraints with which a drill moves services begin with this."""

CHANGE_SUMMARY_TEXTS_MAX = 12
PARSED_CHANGE_XML_CHARS_MAX = 64 * 1024
"""The size limit for parsing the XML of a configuration change, so that describing the change causes no delay.

For a larger change, the history records only which part of the CIB was changed.
"""
WHOLE_CIB_SCOPES = ("", "cib", "configuration")
CONTAINER_ELEMENT_TAGS = (
    *("configuration", "crm_config", "nodes", "resources", "constraints"),
    *("rsc_defaults", "op_defaults", "fencing-topology", "alerts", "acls", "tags"),
)
_MEMBER_TAGS = ("primitive", "group")
PROPERTY_SET_TAGS = ("cluster_property_set", "meta_attributes")
CRM_KEYWORD_BY_TAG = {"rsc_location": "location", "rsc_colocation": "colocation", "rsc_order": "order"}
"""The crm shell's keywords for these XML elements."""
_DIGITS_PATTERN = re.compile(r"\d+")
_REMOVED_OBJECT_PATTERN = re.compile(r"\w+ (\S+) was removed")
_VALUE_IN_XPATH = re.compile(r"""@value\s*=\s*(?:"[^"]*"|'[^']*')""")
_XPATH_TAG_AND_ID_PATTERN = re.compile(r"(\w+)\[@id\s*=\s*[\"']([^\"']+)[\"']\]")


@dataclass(frozen=True, slots=True)
class Entry:
    """One entry of the cluster's history. `at_us` is the recording node's wall-clock time in microseconds since 1970."""

    node: str
    number: int
    at_us: int
    kind: str
    facts: Mapping[str, Any]

    @property
    def repeats(self) -> int:
        """Return how many like entries this one stands for."""
        return max(1, int(self.figure("repeats", 1)))

    @property
    def first_us(self) -> int:
        """Return the time of the oldest entry that this one stands for."""
        return int(self.figure("repeats_from_us", self.at_us))

    @property
    def started_us(self) -> int:
        """Return when the resource of a `taken` entry was started, which is earlier than `at_us` if its route never arrived."""
        return self.at_us - int(self.figure("unrouted_ms", 0) * US_PER_MS)

    @property
    def total_unserved_ms(self) -> float:
        """Return the sum of the outages of the entries that this one stands for."""
        return self.figure("repeats_unserved_ms", self.figure("unserved_ms", 0))

    @property
    def uncertain_ms(self) -> float:
        """Return how much later than its last sign of health the entry's outage may have begun."""
        return self.figure("uncertain_ms", 0)

    def names(self, fact: str) -> tuple[str, ...]:
        """Return the nodes, ids or lines that the entry lists under `fact`, or none if another release stores something else."""
        found = self.facts.get(fact)
        return tuple(map(str, found)) if isinstance(found, list | tuple) else ()

    def ms_by_node(self, fact: str) -> dict[str, int]:
        """Return the durations that a `view` entry has under `fact`, or none if something else is stored there."""
        found = self.facts.get(fact)
        return {node: ms for node, ms in found.items() if isinstance(ms, int)} if isinstance(found, dict) else {}

    @property
    def has_outage(self) -> bool:
        """Return True if the entry says on which node a resource was served before, and how long ago."""
        is_named = all(isinstance(self.facts.get(name), str) for name in ("from", "resource"))
        return is_named and isinstance(self.facts.get("unserved_ms"), int | float)

    def figure(self, name: str, default: float = 0) -> float:
        """Return a numeric fact, or `default` if it is missing or no number."""
        value = self.facts.get(name)
        return value if isinstance(value, int | float) else default

    @property
    def is_about_suspended_ip(self) -> bool:
        """Return True if the entry is about a suspended failover IP, which is one that its node has removed temporarily."""
        return ReasonCode.SUSPENDED in exit_reason_in(self.facts).codes

    @property
    def is_about_lost_carrier(self) -> bool:
        """Return True if the entry says that a failover IP was given up because its link had lost the carrier."""
        return "has_lost_carrier" in self.facts or exit_reason_in(self.facts).has_lost_carrier

    def attributed_to_remote_node(self) -> Entry:
        """Return the entry as it is displayed: under the name of the Pacemaker Remote node on which the event happened.

        Return an entry about any other event unchanged.
        """
        place = self.facts.get("on")
        return Entry(place, self.number, self.at_us, self.kind, self.facts) if isinstance(place, str) and place else self

    def as_json(self) -> dict[str, Any]:
        """Return the entry in the format of the local API and of `-o json`."""
        return {"node": self.node, "number": self.number, "at_us": self.at_us, "kind": self.kind, "facts": dict(self.facts)}


def shows_resource_stopped(entry: Entry) -> bool:
    """Return True if the entry shows that the resource has stopped running on the entry's node."""
    if entry.kind == "failed":
        return entry.facts.get("operation") == "monitor" or entry.is_about_suspended_ip
    return entry.kind == "released" or entry.facts.get("code") in ADDRESS_RELEASED_REPORT_CODES


def host_stopped_by_fencing(entry: Entry) -> str:
    """Return the node that the entry shows as switched off or rebooted by fencing, or ""."""
    facts = entry.facts
    has_stopped = entry.kind == "fencing" and facts.get("state") == "success" and facts.get("operation") in ("off", "reboot")
    return str(facts.get("node")) if has_stopped else ""


def exit_reason_in(facts: Mapping[str, Any]) -> ExitReason:
    """Return the exit reason of a stored entry, which holds only its sentence."""
    return exit_reasons.parse(str(facts.get("reason") or ""))


EntryRow = tuple[str, int, int, str, str]


def entry_to_row(entry: Entry) -> EntryRow:
    """Convert an entry to a database row. If its facts exceed ENTRY_FACTS_BYTES_MAX, the longest values are replaced by "..."."""
    facts = dict(entry.facts)
    text = _compact_json(facts)
    while len(text.encode()) > ENTRY_FACTS_BYTES_MAX:
        longest = max(facts, key=lambda name: len(_compact_json(facts[name])))
        facts[longest] = "..."
        text = _compact_json(facts)
    return entry.node, entry.number, entry.at_us, entry.kind, text


def entry_from_json(data: Mapping[str, Any]) -> Entry:
    """Parse an entry from the API's JSON format. Raise Malformed if it is invalid."""
    return _validated_entry(data.get("node"), data.get("number"), data.get("at_us"), data.get("kind"), data.get("facts"))


def entry_from_row(row: Sequence[Any]) -> Entry:
    """Parse an entry from a database row, which may come from another member. Raise Malformed if it is invalid."""
    if len(row) != 5 or not isinstance(row[4], str) or len(row[4]) > ENTRY_FACTS_BYTES_MAX:
        raise Malformed("entry", "node, number, time, kind and facts are needed")
    try:
        facts = json.loads(row[4])
    except (ValueError, RecursionError) as bad:
        raise Malformed("facts", str(bad)) from None
    return _validated_entry(row[0], row[1], row[2], row[3], facts)


def _validated_entry(node: Any, number: Any, at_us: Any, kind: Any, facts: Any) -> Entry:
    if not isinstance(facts, dict):
        raise Malformed("facts", "an object is needed")
    texts = isinstance(node, str) and isinstance(kind, str) and 0 < len(node) < 256 and 0 < len(kind) < 64
    numbers = isinstance(number, int) and isinstance(at_us, int) and 0 < number < 2**62 and 0 <= at_us < 2**62
    if not (texts and numbers):
        raise Malformed("entry", f"{node!r}, {number!r}, {at_us!r}, {kind!r}")
    return Entry(node, number, at_us, kind, facts)


def truncate_for_entry(text: str) -> str:
    """Truncate a text to the maximum length allowed in a history entry."""
    return text if len(text) <= ENTRY_TEXT_CHARS_MAX else text[: ENTRY_TEXT_CHARS_MAX - 3] + "..."


def without_numbers(text: str) -> str:
    """Return the wording of a message, so that repeats are recognized although their process ids, times and counts differ."""
    return _DIGITS_PATTERN.sub("", text)


def _compact_json(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False)


@dataclass(frozen=True, slots=True)
class OutageOnset:
    """When and why a service's outage began.

    The outage began at the earliest of these events: the last heartbeat of the service's node, a failed operation, or the
    command to stop the service.

    `check` describes a health check that was failing on that node at the time. `failed` names the resource whose failure
    has caused the stop. `unnoticed_us` is how long before `began_us` the last sign of health was.
    """

    began_us: int
    cause: str
    node: str
    reason: str = ""
    check: str = ""
    failed: str = ""
    unnoticed_us: int = 0


@dataclass(frozen=True, slots=True)
class NodeLossTimestamps:
    """When the cluster layer last heard from a lost node, and when it declared the node down. 0 means unknown.

    With `is_earliest`, the last heartbeat may also have come at any time after `heard_us`. `is_host_up` is True if the
    node's host has answered a ping since that heartbeat. With `is_back`, the node is heard again, so both times are unknown.
    """

    heard_us: int = 0
    lost_us: int = 0
    is_earliest: bool = False
    is_host_up: bool = False
    is_back: bool = False

    @classmethod
    def from_ages(cls, now_us: int, silent_ms: int, lost_ms: int, *, is_host_up: bool, is_reachable: bool) -> NodeLossTimestamps:
        """Return the times of a node that was last heard `silent_ms` ago, and declared down `lost_ms` ago. 0 means unknown."""
        if is_reachable:
            return cls(is_back=True)
        heard_us, lost_us = (now_us - age_ms * US_PER_MS if age_ms else 0 for age_ms in (silent_ms, lost_ms))
        return cls(heard_us, lost_us, is_host_up=is_host_up)


@dataclass(frozen=True, slots=True)
class TakeoverTimeline:
    """The timestamps of the steps by which this node took over and started one resource.

    All times are from the monotonic clock, and 0 means unknown.

    `served_us` is when the start was reported to the cluster as complete. If that report of a failover IP was held back, it
    is when the IP came up. If a provider routes the IP, the outage lasts until `routed_us`. If that route never arrived,
    `unrouted_until_us` is when this node stopped waiting for it.
    """

    resource: str
    address: str
    outage: OutageOnset | None
    view_us: int
    decided_us: int
    asked_us: int
    served_us: int
    routed_us: int = 0
    unrouted_until_us: int = 0

    def facts(self, loss_times: Mapping[str, NodeLossTimestamps]) -> dict[str, Any]:
        """Return the fields of the history entry for this takeover. `loss_times` says when each lost node was last heard."""
        facts: dict[str, Any] = {"resource": self.resource}
        if self.address:
            facts["address"] = self.address
        if self.unrouted_until_us:
            facts["unrouted_ms"] = rounded_ms(self.unrouted_until_us - self.served_us)
        if self.outage is None:
            return {**facts, "cause": "started"}

        known = loss_times.get(self.outage.node, NodeLossTimestamps()) if self.outage.cause == LOST else NodeLossTimestamps()
        # Date the outage from the lost node's last heartbeat, unless that heartbeat came later because the node returned.
        is_known = 0 < known.heard_us <= self.outage.began_us
        began_us = known.heard_us if is_known else self.outage.began_us - self.outage.unnoticed_us
        facts |= {"from": self.outage.node, "cause": self.outage.cause}
        if self.outage.reason:
            facts["reason"] = self.outage.reason
        if self.outage.failed not in ("", self.resource):
            facts["after_failure_of"] = self.outage.failed
        basis = OUTAGE_MEASUREMENT_TEXT_BY_CAUSE[self.outage.cause].format(node=self.outage.node)
        if self.outage.reason == MANAGER_UNRESPONSIVE_REASON and not self.address:
            return facts | {"unserved_ms": 0.0, "basis": f"assuming that it kept running on {self.outage.node} without a manager"}
        if self.outage.reason == MANAGER_UNRESPONSIVE_REASON:
            basis = NO_MANAGER_BASIS.format(node=self.outage.node)
        elif self.outage.unnoticed_us:
            basis = f"from the last sign of health on {self.outage.node} to the service here"
            facts["uncertain_ms"] = rounded_ms(self.outage.unnoticed_us)
        elif is_known and known.is_earliest:
            basis = UNSEEN_LOSS_BASIS.format(node=self.outage.node)
            facts["uncertain_ms"] = rounded_ms(self.outage.began_us - known.heard_us)
        elif is_known and known.is_host_up and self.routed_us:
            basis = f"from the last heartbeat of {self.outage.node}, whose host may have served until the route moved"
            facts["uncertain_ms"] = rounded_ms(self.routed_us - known.heard_us)
        elif is_known and known.is_host_up and self.address and self.outage.began_us - known.heard_us >= SILENT_HOST_US_MIN:
            basis = f"from the last heartbeat of {self.outage.node}, whose host answered after that and may have served"
            facts["uncertain_ms"] = rounded_ms(self.outage.began_us - known.heard_us)
        elif self.outage.cause == LOST and not is_known:
            basis = f"from the view without {self.outage.node}, whose last heartbeat is not known, to the service here"
        ended_us = max(self.served_us, self.routed_us, self.unrouted_until_us)
        facts |= {"unserved_ms": rounded_ms(ended_us - began_us), "basis": basis}
        # The engine keeps no time for a peer whose port has closed. The view without that peer follows within milliseconds.
        lost_us = (known.lost_us or self.outage.began_us) if is_known or self.outage.unnoticed_us else 0
        facts["phases"] = [[name, rounded_ms(us)] for name, us in self._phase_durations(began_us, lost_us, ended_us)]
        return facts

    def _phase_durations(self, began_us: int, lost_us: int, ended_us: int) -> Iterator[tuple[str, int]]:
        """Yield the name and duration of each phase of the takeover.

        If the end of a phase is unknown, or precedes the outage, the phase is merged into the next one. No phase lasts
        beyond `ended_us`, although an address can be up before the cluster has asked for it.
        """
        assert self.outage is not None
        asked = "released" if self.outage.cause in (MOVED, CHECKED) else "asked"
        marks = (
            ("noticed", lost_us),
            ("agreed", self.view_us if self.outage.cause == LOST else 0),
            ("decided", self.decided_us),
            (asked, self.asked_us),
            ("served", self.served_us),
            ("routed", self.routed_us),
            ("unrouted", self.unrouted_until_us),
        )
        last_us = began_us
        for name, mark_us in marks:
            at_us = min(mark_us, ended_us)
            if at_us >= last_us and at_us:
                yield name, at_us - last_us
                last_us = at_us


def rounded_ms(us: int) -> float:
    """Return a duration as an entry has it: in milliseconds, with one decimal, and never negative."""
    return round(max(0, us) / US_PER_MS, 1)


def summarize_cib_change(operations: Sequence[Any], root: etree._Element) -> list[str]:
    """Summarise a configuration change for the history, in lines such as `group web: target-role=Stopped (was Started)`.

    `operations` come from a `cib.apply` request, and `root` is the CIB before that request. Secrets are masked.
    """
    told = [operation for operation in operations[:CHANGE_SUMMARY_TEXTS_MAX] if isinstance(operation, dict)]
    written = [element for operation in told if (element := _parse_change_xml(str(operation.get("xml") or ""))) is not None]
    kept = {str(item.get("id")) for element in written for item in element.iter() if item.get("id")}
    found = [_mask_xpath_values(text) for operation in told for text in _describe_cib_operation(operation, root, kept)]
    found += [f"{len(operations) - CHANGE_SUMMARY_TEXTS_MAX} more changes"] if len(operations) > CHANGE_SUMMARY_TEXTS_MAX else []
    return list(dict.fromkeys(found))[:CHANGE_SUMMARY_TEXTS_MAX]


def needs_comparison(operation: Mapping[str, Any]) -> bool:
    """Return True if only `summarize_difference` can say what this operation changes. pcs and crmsh send such operations."""
    return operation.get("kind") == "patch" or _replaces_whole_configuration(operation)


def _replaces_whole_configuration(operation: Mapping[str, Any]) -> bool:
    return (
        operation.get("kind") == "replace" and not operation.get("xpath") and (operation.get("scope") or "") in WHOLE_CIB_SCOPES
    )


def summarize_difference(before: etree._Element, after: etree._Element) -> list[str]:
    """Summarise how two `configuration` elements differ, in lines like those of `summarize_cib_change`."""
    found = [*islice(_describe_changed_objects(before, after), CHANGE_SUMMARY_TEXTS_MAX + 1)]
    if len(found) > CHANGE_SUMMARY_TEXTS_MAX:
        found[CHANGE_SUMMARY_TEXTS_MAX - 1 :] = ["and more changes"]
    return [*map(_mask_xpath_values, found)]


def _describe_changed_objects(before: etree._Element, after: etree._Element) -> Iterator[str]:
    old, new = (
        {(item.tag, item.get("id")): item for item in (*each.iterfind("*/*"), *each.iter(*_MEMBER_TAGS))}
        for each in (before, after)
    )
    yield from (f"{_element_label(item)} was removed" for key, item in old.items() if key not in new)
    for key, item in new.items():
        if key not in old:
            yield from _describe_object(_with_members_by_name(item), None)
        elif etree.tostring(item) != etree.tostring(old[key]):
            yield from _describe_object(_with_members_by_name(item), _with_members_by_name(old[key]))


def _with_members_by_name(item: etree._Element) -> etree._Element:
    """Return a copy of an object that only names the resources inside it, because each of those gets a line of its own."""
    own = item.makeelement(item.tag, dict(item.items()))
    own.extend(copy.deepcopy(child) for child in item if child.tag not in _MEMBER_TAGS)
    if members := [child.get("id", "") for child in item.iterchildren(*_MEMBER_TAGS)]:
        own.set("members", " ".join(members))
    return own


def _mask_xpath_values(text: str) -> str:
    """Mask the values in the `@value=...` conditions of an XPath, because there is no way to tell whether they are secrets."""
    return _VALUE_IN_XPATH.sub(f"@value={SECRET_MASK}", text)


def removed_object_ids(entry: Entry) -> set[str]:
    """Return the ids of the objects that a `configuration` entry has removed.

    Releases before 0.9.0 named them only in the lines of the summary, and left out the members of a group or clone.
    """
    lines = (_REMOVED_OBJECT_PATTERN.fullmatch(text) for text in entry.names("changes"))
    return {*entry.names("removed"), *(line[1] for line in lines if line is not None)}


def _describe_cib_operation(operation: Mapping[str, Any], root: etree._Element, rewritten_ids: Collection[str]) -> Iterator[str]:
    """Yield descriptions of one CIB operation for the history.

    `rewritten_ids` holds the ids of the elements that the same change writes again. Their deletion is not reported.
    """
    kind, scope, xpath, xml = (str(operation.get(name) or "") for name in ("kind", "scope", "xpath", "xml"))
    if scope == "status" or xpath.startswith(("/cib/status", "//node_state", "//status")):
        return

    place = _XPATH_TAG_AND_ID_PATTERN.findall(xpath)
    if kind in ("erase", "bump") or _replaces_whole_configuration(operation):
        yield {"bump": "only the version was raised"}.get(kind, f"the whole configuration was {kind}d")
        return

    element = _parse_change_xml(xml)
    if kind == "delete" and place and place[-1][1] in rewritten_ids:
        return
    if kind == "delete" and place and place[-1][0] == "nvpair":
        yield from _describe_removed_setting(place[-1][1], root)
    elif kind == "delete":
        what = (
            _format_crm_keyword_and_name(*place[-1])
            if place
            else _element_label(element)
            if element is not None
            else xpath or scope
        )
        yield f"{what} was removed"
    elif kind == "patch" and element is not None:
        yield from _describe_patch(element)
    elif element is None:
        yield f"{_format_crm_keyword_and_name(*place[-1]) if place else xpath or scope or 'the configuration'} was changed"
    else:
        if kind == "replace" and element.tag in CONTAINER_ELEMENT_TAGS:
            gone = (item for item in root.iterfind(f"configuration/{element.tag}/*") if item.get("id") not in rewritten_ids)
            yield from (f"{_element_label(item)} was removed" for item in gone)
        for item in element if element.tag in CONTAINER_ELEMENT_TAGS else [element]:
            if isinstance(item.tag, str):
                yield from _describe_element_change(item, root, is_replacement=kind == "replace")


def _describe_removed_setting(element_id: str, root: etree._Element) -> Iterator[str]:
    if (pair := _configured_element(element_id, root)) is not None:
        owner = next(pair.iterancestors(), pair).getparent()
        label = _element_label(owner) if owner is not None and owner.get("id") else ""
        yield f"{label}: without {pair.get('name')}".removeprefix(": ")


def _describe_patch(patch: etree._Element) -> Iterator[str]:
    """Describe each change in a patchset by the innermost element that its path names."""
    done = {"delete": "removed", "create": "extended", "move": "moved"}
    for change in patch.iterchildren("change"):
        place = _XPATH_TAG_AND_ID_PATTERN.findall(change.get("path", ""))
        subject = _format_crm_keyword_and_name(*place[-1]) if place else "the configuration"
        yield f"{subject} was {done.get(change.get('operation', ''), 'changed')}"


def _parse_change_xml(xml: str) -> etree._Element | None:
    if not xml or len(xml) > PARSED_CHANGE_XML_CHARS_MAX:
        return None
    try:
        return etree.fromstring(xml.encode(), etree.XMLParser(resolve_entities=False, no_network=True, remove_comments=True))
    except (etree.XMLSyntaxError, ValueError):
        return None


def _configured_element(element_id: str, root: etree._Element) -> etree._Element | None:
    found = root.xpath("configuration//*[@id=$id]", id=element_id)
    return found[0] if isinstance(found, list) and found and isinstance(found[0], etree._Element) else None  # noqa: SLF001


def resource_with_new_target_role(change: str) -> str | None:
    """Return the resource whose target-role a configuration change has set, or None if it set no target-role.

    `change` is a line of the change's summary in the history, so the parsing must match the wording of
    `_describe_object`.
    """
    label, _, settings = change.partition(": ")
    return label.rpartition(" ")[2] if "target-role=" in settings and not label.endswith(" was added") else None


def _describe_element_change(item: etree._Element, root: etree._Element, *, is_replacement: bool) -> Iterator[str]:
    before = _configured_element(item.get("id", ""), root)
    members = [
        child
        for child in item.iterchildren(*_MEMBER_TAGS)
        if before is None and _configured_element(child.get("id", ""), root) is not None
    ]
    # If a new group contains existing resources, leave out their settings, because those settings have not changed.
    for child in members:
        item.remove(child)
    yield from _describe_object(item, before, members, is_replacement=is_replacement)


def _describe_object(
    item: etree._Element, before: etree._Element | None, members: Sequence[etree._Element] = (), *, is_replacement: bool = True
) -> Iterator[str]:
    """Yield a line if `item` is new or has other settings than `before`. `members` are existing resources that it now holds."""
    new, old = _settings_of(item), _settings_of(before) if before is not None else {}
    changed = [f"with {' and '.join(child.get('id', '') for child in members)}"] if members else []
    agent = f" ({new.pop('agent')})" if before is None and "agent" in new else ""
    if before is None and (meaning := _describe_constraint(str(item.tag), new)):
        changed.append(meaning)
    changed += [_describe_setting(name, value, old.get(name)) for name, value in new.items() if old.get(name) != value]
    removed = [f"without {name}" for name in old if name not in new] if is_replacement else []
    # Take the label from the old element if there is one, because a changed <node> element may omit the node's name.
    label = "" if item.tag in PROPERTY_SET_TAGS else _element_label(item if before is None else before)
    if before is None and label:
        yield f"{label}{agent} was added" + (f": {', '.join(changed)}" if changed else "")
    elif changed or removed:
        yield f"{label}: {', '.join([*changed, *removed])}".removeprefix(": ")


def _describe_constraint(tag: str, values: dict[str, str]) -> str:
    """Describe a simple constraint in words, and remove the values used from `values`. Return "" for any other element."""
    if values.get("role") == "Started":  # Started is the default role.
        del values["role"]
    if tag == "rsc_order" and {"first", "then"} <= values.keys():
        return f"{values.pop('first')} before {values.pop('then')}"
    other = {"rsc_location": "node", "rsc_colocation": "with-rsc"}.get(tag)
    if other is None or not {"rsc", "score", other} <= values.keys():
        return ""
    score = values.pop("score")
    is_strict, is_against = "INFINITY" in score, score.startswith("-")
    verb = (
        ("must not run" if is_against else "must run") if is_strict else "prefers not to run" if is_against else "prefers to run"
    )
    points = "" if is_strict else f" (score {score})"
    # Say "pinned" instead of "must run", because a resource with a mandatory location can still fail over.
    if is_strict and not is_against and other == "node":
        return f"{values.pop('rsc')} is pinned to {values.pop(other)}"
    return f"{values.pop('rsc')} {verb} {'on' if other == 'node' else 'with'} {values.pop(other)}{points}"


def _settings_of(item: etree._Element) -> dict[str, str]:
    """Return an object's settings by name: parameters, meta attributes, properties, and the XML attributes of its elements."""
    found: dict[str, str] = {}
    for element in item.iter():
        member = next(element.iterancestors("primitive"), item)
        owner = "" if member is item or item not in member.iterancestors() else f"{member.get('id')} "
        if element.tag == "nvpair":
            found[f"{owner}{element.get('name') or element.get('id')}"] = str(element.get("value", ""))
        elif element.tag == "resource_set":
            options = (f"{name}={value}" for name, value in element.items() if name != "id")
            found[f"set {element.get('id')}"] = " ".join([*(each.get("id", "") for each in element), *options])
        elif isinstance(element.tag, str) and not element.tag.endswith(("_attributes", "_set", "operations")):
            inside = "" if element is item else f"{owner}{_name_among_siblings(element)} "
            own = {str(name): str(value) for name, value in element.attrib.items() if name not in ("id", "name")}
            if element.tag in ("primitive", "template") and "type" in own:
                agent = ":".join(own.pop(part) for part in ("class", "provider", "type") if part in own)
                own["agent"] = agent.removeprefix("ocf:heartbeat:")
            if element.tag == "recipient" and "value" in own:
                own[ALERT_RECIPIENT_SETTING_NAME] = own.pop("value")
            found |= {f"{inside}{name}": value for name, value in own.items()}
    return found


def _name_among_siblings(element: etree._Element) -> str:
    """Return an element's name or tag, or its id if those are ambiguous, as with the monitors of two roles."""
    name, parent = element.get("name"), element.getparent()
    if name and parent is not None and sum(each.get("name") == name for each in parent) == 1:
        return name
    if element.tag in ("rule", "expression") and len(element.xpath(f"ancestor::*[@id][last()]//{element.tag}")) == 1:
        return str(element.tag)
    return element.get("id") or name or str(element.tag)


def _describe_setting(name: str, value: str, old_value: str | None) -> str:
    shown = masked_value(name, value)
    # A value that becomes a secret of the cluster must not be quoted, whatever its name is.
    shown_before = shown if old_value is None or value == SECRET_FILE_PLACEHOLDER else masked_value(name, old_value)
    return f"{name}={shown}" + (f" (was {shown_before})" if shown_before != shown else "")


def _element_label(item: etree._Element) -> str:
    return _format_crm_keyword_and_name(str(item.tag), item.get("uname") or item.get("id") or "")


def _format_crm_keyword_and_name(tag: str, name: str) -> str:
    return f"{CRM_KEYWORD_BY_TAG.get(tag, tag)} {name}".strip()
