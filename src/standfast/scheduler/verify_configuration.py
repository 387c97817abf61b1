"""Verifies a configuration and returns the errors and warnings that `crm_verify` reports.

There are three steps. First, the document is validated against the schema (cib/schema_validation.py). Then
`problems_not_affecting_scheduling` makes the checks that affect no decision, which the scheduler skips for speed. Last, the
scheduler is run.

As in Pacemaker (lib/pacemaker/pcmk_verify.c), a document that fails schema validation is checked no further. Reports on the
state of nodes and resources are omitted too (Pacemaker's pcmk__sched_err).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from lxml import etree

from standfast.base.cib_values import parse_int
from standfast.base.fencing_configuration import FENCING_LEVEL_INDEX_MAX
from standfast.base.report import Report, Severity, error, warning
from standfast.base.rules import compare_versions
from standfast.cib.schema_upgrade import upgraded_cib_copy
from standfast.cib.schema_validation import NO_SCHEMA, schema_violation_reports
from standfast.scheduler.cluster_options import FEATURE_SET
from standfast.scheduler.plan import configuration_errors_and_warnings, schedule

STATE_CODES: Final = frozenset(
    {
        "scheduler.active-twice",
        "scheduler.blocked",
        "scheduler.circle",
        "scheduler.fail-count",
        "scheduler.failure",
        "scheduler.no-quorum",
        "scheduler.not-managed",
        "scheduler.terminate",
        "scheduler.threshold",
        "scheduler.unclean",
    }
)
"""The codes of reports that describe cluster state rather than configuration. They never make a configuration invalid."""


class VerificationResult(NamedTuple):
    """The result of verifying a configuration.

    `complaints` holds the errors and warnings in the order in which they were found. `conforms` is true if the document is
    valid against the schema.
    """

    complaints: tuple[Report, ...] = ()
    conforms: bool = True

    @property
    def errors(self) -> tuple[Report, ...]:
        """The reports that make the configuration invalid."""
        return tuple(report for report in self.complaints if report.severity is Severity.ERROR)

    @property
    def warnings(self) -> tuple[Report, ...]:
        """The reports on settings that are valid but probably unintended."""
        return tuple(report for report in self.complaints if report.severity is Severity.WARNING)

    @property
    def is_clean(self) -> bool:
        """True if there are no errors or warnings."""
        return not self.complaints


def verify_cib(root: etree._Element, now_s: int, where: str = "cib") -> VerificationResult:
    """Verify a `cib` element at the wall-clock time `now_s`, without modifying it.

    `where` is the document's file name, which reports show together with a line number.
    """
    if root.tag != "cib":
        what = f"Input is not a CIB (outermost element is {root.tag!s} not cib)"
        return VerificationResult((error("verify.not-a-cib", what, "", "", f"{where}:{root.sourceline or 1}"),), conforms=False)

    reports = schema_violation_reports(root, where)
    if reports:
        return VerificationResult(tuple(reports), conforms=False)

    found: list[Report] = []
    if root.get("validate-with") == NO_SCHEMA:
        what = (
            "Support for validate-with='none' is deprecated and will be removed in a future release without the possibility of "
            "upgrades (manually edit to use a supported schema)"
        )
        found.append(warning("verify.no-schema", what, where=f"{where}:{root.sourceline}"))

    current = upgraded_cib_copy(root)
    if isinstance(current, Report):
        return VerificationResult((*found, current), conforms=False)

    newer = check_feature_set(current)
    if newer is not None:
        return VerificationResult((*found, newer))

    found += [_with_line_number(current, notice, where) for notice in _configuration_problems(current, now_s)]
    return VerificationResult(tuple(dict.fromkeys(found)))


def _configuration_problems(upgraded_root: etree._Element, now_s: int) -> list[Report]:
    """Return the configuration errors and warnings, without line numbers, for a document in the current schema."""
    # The scheduler needs a status section. Without one, only parse the configuration and collect its errors.
    is_whole = upgraded_root.find("status") is not None
    told = (
        *problems_not_affecting_scheduling(upgraded_root),
        *(schedule(upgraded_root, now_s).notices if is_whole else configuration_errors_and_warnings(upgraded_root, now_s)),
    )
    return [report for report in told if is_configuration_problem(report)]


def is_configuration_problem(report: Report) -> bool:
    """Return True if a scheduler report is an error or warning about the configuration."""
    return report.severity in (Severity.ERROR, Severity.WARNING) and report.code not in STATE_CODES


def _with_line_number(root: etree._Element, report: Report, file_name: str) -> Report:
    """Return the report with its object id replaced by that object's file and line number."""
    if not report.where:
        return report._replace(where=file_name)
    # A clone instance ("id:N") has no XML of its own, so report the line that defines the cloned resource.
    own = report.where.partition(":")[0]
    found = next((e for e in root.iterfind("configuration//*[@id]") if e.get("id") == own), None)
    return report._replace(where=f"{file_name}:{found.sourceline}" if found is not None and found.sourceline else file_name)


def problems_not_affecting_scheduling(root: etree._Element) -> Iterator[Report]:
    """Yield reports on problems that do not affect scheduling: rules in operations, fencing levels and duplicate history.

    Pacemaker: lib/pengine/status.c; unpack.c, pcmk__validate_fencing_topology; pe__is_newer_op.
    """
    found = root.xpath("(//op_defaults//expression|//op//expression)[1]")
    if found:
        what = "Support for rules with node attribute expressions in op or op_defaults is deprecated and will be dropped"
        yield warning("scheduler.deprecated", f"{what} in a future release", where=found[0].get("id") or "")
    yield from _check_fencing_levels(root)
    yield from _check_duplicate_history(root)


def check_feature_set(root: etree._Element) -> Report | None:
    """Return an error if the document has a newer feature set than this release supports, and otherwise None."""
    theirs = root.get("crm_feature_set")
    if theirs is None or compare_versions(theirs, FEATURE_SET) <= 0:
        return None
    what = f"Can't process CIB with feature set '{theirs}' greater than our own '{FEATURE_SET}'"
    return error("scheduler.feature-set", what)


def _check_fencing_levels(root: etree._Element) -> Iterator[Report]:
    for level in root.iterfind("configuration/fencing-topology/fencing-level"):
        name, index = level.get("id"), parse_int(level.get("index"))
        if name is None:
            yield error("scheduler.fencing-level", "Ignoring fencing level without ID")
        elif index is None:
            yield error("scheduler.fencing-level", f"Ignoring fencing level {name} with invalid index", where=name)
        elif not 1 <= index <= FENCING_LEVEL_INDEX_MAX:
            yield error("scheduler.fencing-level", f"Ignoring fencing level {name} with out-of-range index {index}", where=name)


def _check_duplicate_history(root: etree._Element) -> Iterator[Report]:
    for history in root.iterfind("status/node_state/lrm/lrm_resources/lrm_resource"):
        seen: set[tuple[str, str]] = set()
        for entry in history.iterchildren("lrm_rsc_op"):
            name = entry.get("id") or ""
            key = (name, (entry.get("on_node") or "").lower())
            if name and key in seen:
                yield error("scheduler.history", f"Duplicate lrm_rsc_op entries named {name}")
            seen.add(key)
