"""Checks the systemd units of the configured resources, with the states that the nodes put into their readiness reports."""

from __future__ import annotations

from collections.abc import Iterator

from lxml.etree import _Element as Element

from standfast.base.agent_names import full_unit_name
from standfast.base.primitive_settings import agent_of
from standfast.client.readiness_requests import are_nodes_taking_turns
from standfast.crm_language.configuration import outermost_container
from standfast.diagnosis.findings.finding import Finding
from standfast.diagnosis.findings.units import UNSUPERVISED_CODE, UnitUse, unit_findings
from standfast.diagnosis.reachability import unanswered_addresses, unreachable_services
from standfast.diagnosis.readiness_report import reported_units
from standfast.diagnosis.served_services import configured_services
from standfast.shell.command_context import CommandContext
from standfast.shell.readiness_command import rerun_readiness_tests_if_cheap, untested_members

ROUTINE_REFRESH_TIMEOUT_S = 5
"""How long a diagnosis waits for new reports if the old ones show no fault. Nagios gives many plugins only 10 s."""
INTERACTIVE_REFRESH_TIMEOUT_S = 30
"""How long it waits at a terminal. On an overloaded host, a person is better served by a late answer than by an old one."""


def refresh_readiness_reports(session: CommandContext, *, is_for_drill: bool) -> None:
    """Ask the nodes again if their reports, which may be minutes old, matter for a diagnosis.

    They do if they show a fault that may have been mended since, or if there is a failover IP, whose server may have gone.
    Without a report such an outage would pass as OK, so a diagnosis also asks the nodes that have just started.
    """
    root = session.cluster.cib()
    services = configured_services(root).values()
    if are_nodes_taking_turns(root):
        return  # A new request from this node would replace that of a running drill or readiness test.
    has_unit_fault = any(each.code != UNSUPERVISED_CODE for each in configured_unit_findings(root))
    if services and session.output.is_interactive:
        rerun_readiness_tests_if_cheap(session, INTERACTIVE_REFRESH_TIMEOUT_S)
    elif services and not is_for_drill and untested_members(root):
        rerun_readiness_tests_if_cheap(session, includes_untested=True)
    elif has_unit_fault or any(unreachable_services(root, services)) or any(unanswered_addresses(root, services)):
        rerun_readiness_tests_if_cheap(session)
    elif services:
        rerun_readiness_tests_if_cheap(session, ROUTINE_REFRESH_TIMEOUT_S)


def configured_unit_findings(root: Element) -> list[Finding]:
    """Return what the readiness reports in the CIB `root` show to be wrong with the configured units."""
    units_by_node = reported_units(root)
    names = configured_unit_names(root)
    found = []
    for primitive, unit in _primitives_with_units(root):
        use = UnitUse(unit, outermost_container(primitive).tag in ("clone", "master"), primitive.get("id", ""), names)
        found += unit_findings(use, {node: units[unit] for node, units in units_by_node.items() if unit in units})
    return found


def configured_unit_names(root: Element) -> set[str]:
    """Return the names of the units that are resources in the CIB `root`, each with its suffix."""
    return {full_unit_name(unit) for _, unit in _primitives_with_units(root)}


def _primitives_with_units(root: Element) -> Iterator[tuple[Element, str]]:
    for primitive in root.iterfind("configuration/resources//primitive"):
        standard, _, unit = agent_of(primitive)
        if standard in ("systemd", "service"):
            yield primitive, unit
