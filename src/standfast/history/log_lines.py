"""Makes the log's lines from the history's entries: one for each start, stop, promotion, failure, takeover, fencing and change.

A failure that keeps repeating is folded, together with the stops and starts that follow it. One line then counts the repeats.
"""

from __future__ import annotations

from dataclasses import field, replace

from standfast.base.dataclass import dataclass
from standfast.base.durations import format_duration
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.report import Report, Severity, warning
from standfast.history.history_entries import CHECKED, FAILED, MOVED, Entry, without_numbers
from standfast.history.history_observer import store_in_bounded_cache
from standfast.history.history_text import describe_entry
from standfast.history.log_causes import Cause
from standfast.history.outage_record import OutageRecord

REPEATS_LOGGED_MAX = 3
"""How often the same failure is logged in full before it is folded."""
FIRST_SUMMARY_DELAY_US = 60 * US_PER_S
SUMMARY_DELAY_US_MAX = 900 * US_PER_S
"""The delay of the counting line doubles up to this limit. A series of failures ends when it has paused for as long."""
STILL_DOWN_AFTER_US = 30 * US_PER_S
"""If a folded stop is not followed by a start within this time, the counting line is written at once."""
LAPSE_ENTRIES_MAX = 20
"""The first entries of a lapse tell when and why it began. Later ones are not kept for its log line."""

LINES = {
    "resource.started": (Severity.NOTICE, "… was started on …"),
    "resource.stopped": (Severity.NOTICE, "… was stopped on …"),
    "resource.moved": (Severity.NOTICE, "… was moved from … to …: not served for …"),
    "resource.restarted": (Severity.NOTICE, "… is served again on …: not served for …"),
    "resource.promoted": (Severity.NOTICE, "… was promoted on …"),
    "resource.demoted": (Severity.NOTICE, "… was demoted on …"),
    "resource.failed": (Severity.WARNING, "… of … failed on …: …"),
    "resource.taken-over": (Severity.WARNING, "… took over … from …: not served for …"),
    "service.unserved": (Severity.WARNING, "… is not served on …: …"),
    "service.served": (Severity.NOTICE, "… is served again on …: not served for …"),
    "fencing.pending": (Severity.NOTICE, "fencing of … under way, requested by …"),
    "fencing.succeeded": (Severity.WARNING, "fencing of … done by …, requested by …"),
    "fencing.failed": (Severity.ERROR, "fencing of … FAILED, requested by …: …"),
    "cib.configured": (Severity.NOTICE, "… changed the configuration on … with …: …"),
    "api.command": (Severity.NOTICE, "… typed on …: …"),
}
"""The severity of each code, and the form of its text for standfast-messages(7)."""
_CODE_BY_ENTRY_KIND = {
    "released": "resource.stopped",
    "unserved": "service.unserved",
    "served": "service.served",
    "promoted": "resource.promoted",
    "demoted": "resource.demoted",
    "failed": "resource.failed",
    "configuration": "cib.configured",
    "order": "api.command",
}
_CODE_BY_FENCING_STATE = {"pending": "fencing.pending", "success": "fencing.succeeded", "failed": "fencing.failed"}
_FAILURE_CODES = ("resource.failed", "fencing.failed")
_RECOVERY_CODES = ("resource.stopped", "resource.started", "resource.restarted", "resource.promoted", "resource.demoted")
_LAPSE_CODES = ("service.unserved", "service.served")


@dataclass(slots=True)
class _FailureSeries:
    """The recent failures of one resource, or of the fencing of one node.

    - `seen` counts each wording, without its numbers.
    - `is_folding` is True if the last failure was folded.
    - `folded` counts the failures that no line has reported yet. The first of them happened at `folded_from_us`.
    - `stopped_us` holds the resources whose last folded line was a stop.
    """

    last_us: int
    seen: dict[str, int] = field(default_factory=dict)
    is_folding: bool = False
    folded: int = 0
    folded_from_us: int = 0
    delay_us: int = FIRST_SUMMARY_DELAY_US
    last_failure: str = ""
    last_step: str = ""
    stopped_us: dict[str, int] = field(default_factory=dict)

    @property
    def due_us(self) -> int:
        """Return when the counting line is due. Call this only while something is folded."""
        oldest_stop_us = next(iter(self.stopped_us.values()), None)
        due_us = self.folded_from_us + self.delay_us
        return due_us if oldest_stop_us is None else min(due_us, oldest_stop_us + STILL_DOWN_AFTER_US)

    def is_repeat(self, now_us: int, text: str) -> bool:
        self.last_us = now_us
        wording = without_numbers(text)
        store_in_bounded_cache(self.seen, wording, self.seen.get(wording, 0) + 1)
        return self.seen[wording] > REPEATS_LOGGED_MAX


class HistoryLog:
    """Decides which history entries are logged.

    Invariants: each failure is either logged or counted in a later line. A takeover, a change and a command are never folded.
    """

    def __init__(self) -> None:
        self._series: dict[str, _FailureSeries] = {}
        self._unreported: dict[str, _FailureSeries] = {}
        self._lapses: dict[str, list[Entry]] = {}
        """The entries about each address since its service last lapsed. Its next takeover has not measured that time."""
        self._silent_ms: dict[str, int] = {}
        """How long each lost node had been silent when it was declared down."""

    @property
    def due_us(self) -> int | None:
        return min((series.due_us for series in self._unreported.values()), default=None)

    def on_entry_of_other_node(self, entry: Entry) -> None:
        """Note whether another node serves, so that a takeover from it is logged with its whole outage."""
        self._with_whole_outage(entry)

    def line_for(self, now_us: int, entry: Entry, cause: Cause) -> Report | None:
        """Return the log line for an entry of this node. Return None if it has no line, or if the line is folded."""
        if entry.kind == "view":
            self._silent_ms |= dict.fromkeys(entry.facts["left"], 0) | entry.facts.get("silent_ms", {})
        if cause.unpromoted_ms is not None:
            unserved_ms = cause.unpromoted_ms + self._silent_ms.get(cause.lost_primary, 0)
            entry = replace(entry, facts={**entry.facts, "unserved_ms": unserved_ms})
        # If this node has never seen the last holder serve, the outage may predate its joining.
        lapses = self._lapses.get(str(entry.facts.get("resource")), ())
        is_onset_unseen = entry.kind == "taken" and any(each.node != entry.node and "from_start" in each.facts for each in lapses)
        entry = self._with_whole_outage(entry)
        code = _code_of(entry)
        if code is None or (code in _LAPSE_CODES and entry.facts["cause"] == MOVED):
            return None
        text = _text_of(entry, code, cause)
        if is_onset_unseen:
            text += "; it may have begun earlier (crm history failovers)"
        subject = f"the fencing of {entry.facts['node']}" if entry.kind == "fencing" else str(entry.facts.get("resource"))
        if code in _FAILURE_CODES:
            is_folded = self._fold_failure(now_us, subject, text)
        elif code in _LAPSE_CODES:
            is_folded = self._fold_lapse(now_us, subject, code, entry, text)
        elif code in _RECOVERY_CODES or code == "fencing.pending":
            failed = subject if entry.kind == "fencing" or entry.facts.get("cause") == FAILED else cause.failed
            is_folded = self._fold_step(now_us, entry.facts.get("after_failure_of", failed), subject, code, text)
        else:
            is_folded = False
        return None if is_folded else Report(code, LINES[code][0], text)

    def _with_whole_outage(self, entry: Entry) -> Entry:
        """Follow the lapses. Return `entry`, with the time since the beginning of a lapse if it is the takeover after one."""
        resource = str(entry.facts.get("resource"))
        if entry.kind == "unserved":
            store_in_bounded_cache(self._lapses, resource, [*self._lapses.get(resource, ()), entry][:LAPSE_ENTRIES_MAX])
        lapses = self._lapses.pop(resource, []) if entry.kind in ("taken", "served") else []
        return OutageRecord([*lapses, entry]).entries[-1] if lapses and entry.kind == "taken" else entry

    def admits_agent_output(self, now_us: int, resource: str, report: Report) -> bool:
        """Return False if a failed agent has written the same output often enough. The failure itself is still counted."""
        return not self._series_of(now_us, resource).is_repeat(now_us, report.as_one_line())

    def take_summaries(self, now_us: int, *, is_last: bool = False) -> list[Report]:
        """Return the counting lines that are due, or all of them if `is_last` says that the manager is ending."""
        lines = []
        for subject, series in list(self._unreported.items()):
            if is_last or series.due_us <= now_us:
                del self._unreported[subject]
                lines.append(_summary(now_us, subject, series))
                series.folded = 0
                series.stopped_us.clear()
                series.delay_us = min(2 * series.delay_us, SUMMARY_DELAY_US_MAX)
        return lines

    def _series_of(self, now_us: int, subject: str) -> _FailureSeries:
        series = self._unreported.get(subject) or self._series.get(subject)
        if series is None or (now_us - series.last_us > SUMMARY_DELAY_US_MAX and not series.folded):
            series = _FailureSeries(now_us)
        store_in_bounded_cache(self._series, subject, series)
        return series

    def _fold_failure(self, now_us: int, subject: str, text: str) -> bool:
        series = self._series_of(now_us, subject)
        series.is_folding = series.is_repeat(now_us, text)
        series.last_step = ""
        if not series.is_folding:
            series.stopped_us.clear()
            return False
        if not series.folded:
            series.folded_from_us = now_us
            self._unreported[subject] = series
        series.folded += 1
        series.last_failure = text
        return True

    def _fold_lapse(self, now_us: int, resource: str, code: str, entry: Entry, text: str) -> bool:
        """Return True if the line is suppressed, because the service keeps lapsing. A failed part has a summary of its own."""
        subject = f"the service of {resource}"
        if code == "service.served":
            return self._fold_step(now_us, subject, resource, code, text) or self._series_of(now_us, subject).is_folding
        if entry.facts["cause"] != FAILED:
            return self._fold_failure(now_us, subject, text)
        series = self._series_of(now_us, subject)
        series.is_folding = series.is_repeat(now_us, text)
        return series.is_folding

    def _fold_step(self, now_us: int, failed: str, subject: str, code: str, text: str) -> bool:
        """Return True if the line `text` is suppressed, because it is part of the recovery from a folded failure of `failed`.

        The pending summary of that failure quotes the last suppressed line.
        """
        series = self._unreported.get(failed)
        if series is None or not series.is_folding:
            return False
        series.last_step = text
        series.stopped_us.pop(subject, None)
        if code == "resource.stopped":
            series.stopped_us[subject] = now_us
        return True


def _summary(now_us: int, subject: str, series: _FailureSeries) -> Report:
    times = "once more" if series.folded == 1 else f"{series.folded} more times"
    period = format_duration((now_us - series.folded_from_us) / US_PER_MS)
    since = f"; since then, {series.last_step}" if series.last_step else ""
    return warning("resource.keeps-failing", f"{subject} failed {times} within {period}", f"last, {series.last_failure}{since}")


def _code_of(entry: Entry) -> str | None:
    if entry.kind == "fencing":
        return _CODE_BY_FENCING_STATE[entry.facts["state"]]
    if entry.kind != "taken":
        return _CODE_BY_ENTRY_KIND.get(entry.kind)
    if "from" not in entry.facts:
        return "resource.started"
    if entry.facts["from"] == entry.node:
        return "resource.restarted"
    return "resource.moved" if entry.facts["cause"] == MOVED else "resource.taken-over"


def _text_of(entry: Entry, code: str, cause: Cause) -> str:
    text = describe_entry(entry)
    names_its_cause = code in ("resource.failed", "resource.taken-over", "cib.configured", "api.command", *_LAPSE_CODES)
    if not cause.text or names_its_cause or entry.facts.get("cause") in (FAILED, CHECKED):
        return text
    caveat = "; any outage before the move is not counted" if cause.may_hide_outage and code == "resource.moved" else ""
    return f"{text} (after {cause.text}{caveat})"
