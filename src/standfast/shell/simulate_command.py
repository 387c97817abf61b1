"""Runs the scheduler on a copy of the CIB, for `crm configure simulate`, `verify` and `crm resource scores`."""

from __future__ import annotations

import copy
import re
import time
from collections.abc import Collection, Sequence
from typing import TYPE_CHECKING

from lxml import etree

from standfast.base.report import Report, Severity
from standfast.shell.command_table import usage_error
from standfast.shell.editing import dot_pictures

if TYPE_CHECKING:
    from standfast.crm_language.configuration import Configuration
    from standfast.shell.command_context import CommandContext


USAGE = "simulate [nograph] [v...] [scores] [utilization] [actions]"
SIMULATE_KEYWORDS = ("nograph", "scores", "utilization", "actions")
_RUNTIME_STATE_REPORT_CODES = ("scheduler.cannot-fence", "scheduler.integrity")
_SEVERITIES_SHOWN_BY_DEFAULT = frozenset((Severity.ERROR, Severity.WARNING, Severity.CRITICAL))


def simulate(session: CommandContext, cib: etree._Element, words: Sequence[str], *, carries_out: bool = True) -> bool:
    """Simulate the transition for a CIB, and print it like crm_simulate. Return False if the transition does not complete."""
    from standfast.compat.simulation_text import (
        EventsToInject,
        OptionalOutputFlags,
        SimulateOptions,
        run,
        simulation_errors,
        simulation_output_text,
        summary,
        transition_graph_dot_text,
    )

    unknown = [word for word in words if word not in SIMULATE_KEYWORDS and not re.fullmatch("v+", word)]
    if unknown:
        raise usage_error(USAGE, f"{unknown[0]!r} is not understood")
    loudness = max((len(word) for word in words if word.startswith("v")), default=2)
    asked = SimulateOptions(
        EventsToInject(), run=carries_out, is_saved=False, wanted=OptionalOutputFlags("scores" in words, "utilization" in words)
    )
    found = run(cib, asked, *_time_and_utc_offset(session))
    assert found.plan is not None
    session.output.print_reports(
        report for report in found.plan.notices if loudness > 2 or report.severity in _SEVERITIES_SHOWN_BY_DEFAULT
    )
    if "actions" in words:
        lines = summary(found)
        session.output.write("\n".join(lines))
        if not lines:
            session.output.info("no actions: the cluster would leave everything as it is")
    else:
        session.output.write(simulation_output_text(found, asked))
    for line in simulation_errors(found):
        session.output.warn(line)
    if "nograph" not in words:
        if program := dot_pictures.find_dot_viewer():
            dot_pictures.show_in_viewer(transition_graph_dot_text(found), program, session.output, "transition graph")
        elif session.output.is_interactive:
            session.output.info("a window and graphviz's xdot would show the transition graph")
    return not carries_out or (found.outcome is not None and found.outcome.complete)


def schema_and_scheduler_problems(session: CommandContext, configuration: Configuration) -> list[Report]:
    """Return the configuration's schema errors or, if there are none, the scheduler's errors and warnings.

    The CIB's status section is ignored.
    """
    from standfast.cib.schema_validation import schema_violation_reports
    from standfast.compat.simulation_text import EventsToInject, SimulateOptions, configuration_problems, run

    root = _as_cib(configuration)
    faults = schema_violation_reports(root, "configuration")
    if faults:
        return faults
    found = run(
        root, SimulateOptions(EventsToInject(), run=False), int(session.now_s()), time.localtime(session.now_s()).tm_gmtoff
    )
    assert found.plan is not None
    # Drop the reports about run-time state: this CIB has no status section, so every node wrongly looks unclean.
    return [report for report in configuration_problems(found) if report.code not in _RUNTIME_STATE_REPORT_CODES]


def new_errors_that_disable_resources(
    session: CommandContext, before: Configuration, after: Configuration, only_ids: Collection[str]
) -> tuple[Report, ...]:
    """Return the new errors in the configuration `after` that would make the scheduler ignore, and so stop, a resource.

    An example is a promotable clone of an LSB script, which crmsh also refuses. Errors that `before` already has are left out.
    Only the resources whose ids are in `only_ids` are checked.
    """
    from standfast.compat.simulation_text import errors_from_unpacking_cib

    def errors(configuration: Configuration) -> dict[str, Report]:
        resources = {element.get("id") for element in configuration.configuration.iterfind("resources//*")} & {*only_ids}
        told = errors_from_unpacking_cib(_as_cib(configuration), int(session.now_s())) if resources else ()
        return {report.what: report for report in told if report.where.partition(":")[0] in resources}

    found = errors(after)
    known = errors(before) if found else {}
    return tuple(report for what, report in found.items() if what not in known)


def allocation_scores_text(session: CommandContext) -> str:
    """Return the cluster's allocation scores, and its utilization if configured, formatted like `crm_simulate -sUQ`."""
    from standfast.compat.simulation_text import EventsToInject, OptionalOutputFlags, SimulateOptions, run, simulation_output_text

    cib = session.cluster.cib()
    has_utilization = cib.find("configuration//utilization") is not None
    asked = SimulateOptions(
        EventsToInject(),
        run=False,
        is_saved=False,
        wanted=OptionalOutputFlags(scores=True, utilization=has_utilization, quiet=True),
    )
    return simulation_output_text(run(cib, asked, *_time_and_utc_offset(session)), asked)


def replace_configuration_section(cib: etree._Element, configuration: Configuration) -> etree._Element:
    """Replace the configuration section of `cib` with a copy of `configuration`, and return `cib`."""
    old = cib.find("configuration")
    new = copy.deepcopy(configuration.configuration)
    if old is None:
        cib.insert(0, new)
    else:
        cib.replace(old, new)
    return cib


def _as_cib(configuration: Configuration) -> etree._Element:
    """Wrap a configuration in a CIB that has quorum and an empty status."""
    versions = {"admin_epoch": "0", "epoch": "0", "num_updates": "0"}
    root = etree.Element("cib")
    named = configuration.root.items() if configuration.root.tag == "cib" else []
    for name, value in (*versions.items(), *named, ("have-quorum", "1")):
        root.set(name, value)
    root.append(copy.deepcopy(configuration.configuration))
    etree.SubElement(root, "status")
    return root


def _time_and_utc_offset(session: CommandContext) -> tuple[int, int]:
    """Return the current Unix time and the local UTC offset, both in seconds."""
    now_s = int(session.now_s())
    return now_s, time.localtime(now_s).tm_gmtoff
