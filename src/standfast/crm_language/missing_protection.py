"""Warns if a configuration lacks settings that protect against data loss. No I/O.

The settings are those that the built-in recipes of `crm script run` would generate. Each warning includes the commands that
add them. A setting that the user has given a different value causes no warning.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from lxml import etree

from standfast.base.cib_values import is_true
from standfast.base.database_records import is_scripted_mariadb
from standfast.base.durations import parse_duration_ms
from standfast.base.quoting import quoted, shell_quote_and_join
from standfast.base.report import Report, warning
from standfast.crm_language.configuration import ConfigObject, Configuration, parent_resource
from standfast.crm_language.configuration_check import (
    default_timeout_ms,
    disk_needing_fencing,
    merge_primitive_with_template,
    parameters_of,
)

CHECK_LEVEL_PARAMETER = "OCF_CHECK_LEVEL"
NO_NOTIFY_CODE, UNCHECKED_REPLICA_CODE = "crm.no-notify", "crm.unchecked-replica"

_PGSQL_REPLICATION_MODES = ("async", "sync")
"""The values of the pgsql agent's rep_mode that enable replication."""
_MARIADB_AGENTS = ("ocf:mysql", "ocf:mariadb", "ocf:galera", "systemd:mariadb", "systemd:mysql")
MARIADB_START_TIMEOUT_MIN_S = 900
"""A shorter start timeout for MariaDB causes a warning. MariaDB's own systemd unit allows this long for crash recovery."""


def missing_data_protection_warnings(configuration: Configuration) -> Iterator[Report]:
    for item in configuration.objects():
        element = merge_primitive_with_template(configuration, item.element) if item.keyword == "primitive" else None
        if (
            element is not None
            and f"{element.get('class')}:{element.get('type', '').removesuffix('.service')}" in _MARIADB_AGENTS
        ):
            yield from _check_mariadb_start_timeout(configuration, item, element)
        if element is None or (element.get("class"), element.get("provider")) != ("ocf", "heartbeat"):
            continue
        given, agent = parameters_of(element), element.get("type") or ""
        parent = parent_resource(item.element)
        if disk_needing_fencing(agent, given) and (parent is None or parent.tag == "group"):
            yield from _check_disk_monitor(configuration, item, element)
        yield from unprotected_replica_warnings(configuration, item)


def unprotected_replica_warnings(configuration: Configuration, item: ConfigObject) -> Iterator[Report]:
    """Yield a warning for each setting without which this primitive's clone may promote a replica that lacks rows."""
    element, parent = merge_primitive_with_template(configuration, item.element), parent_resource(item.element)
    if element is None or element.get("provider") != "heartbeat" or parent is None or not _is_promotable(parent):
        return
    given, agent = parameters_of(element), element.get("type")
    if agent == "mysql" or (agent == "pgsql" and given.get("rep_mode") in _PGSQL_REPLICATION_MODES):
        yield from _warn_if_clone_lacks_notify(parent)
    if agent == "mysql":
        yield from _check_replica_lag_settings(configuration, item, element, given)


def _check_mariadb_start_timeout(configuration: Configuration, item: ConfigObject, element: etree._Element) -> Iterator[Report]:
    """Warn if a MariaDB resource's start timeout is too short for crash recovery (below MARIADB_START_TIMEOUT_MIN_S).

    The warning is given even if the user set the timeout explicitly, because setup guides copy the 120 s that the agent advises.
    """
    starts = element.findall("operations/op[@name='start']")
    timeout_ms = (parse_duration_ms(starts[-1].get("timeout")) if starts else None) or default_timeout_ms(configuration.objects())
    if timeout_ms < MARIADB_START_TIMEOUT_MIN_S * 1000:
        what = f"{item.ident}: a start timeout of {timeout_ms / 1000:g}s may interrupt MariaDB's recovery after a crash"
        why = f"the recovery is part of the start, and can take {MARIADB_START_TIMEOUT_MIN_S // 60} minutes"
        remedy = f"crm configure set {quoted(item.ident)}.start.timeout {MARIADB_START_TIMEOUT_MIN_S}s"
        if item.element.find("operations/op[@name='start']") is None:
            remedy = f"add op start timeout={MARIADB_START_TIMEOUT_MIN_S}s: crm configure edit {quoted(item.ident)}"
        yield warning("crm.short-recovery", what, why, remedy)


def _check_disk_monitor(configuration: Configuration, item: ConfigObject, element: etree._Element) -> Iterator[Report]:
    levels = _ocf_check_levels(element)
    if levels and "20" not in levels:
        return
    commands = [] if levels else _commands_to_set_check_level(item, element, "20")
    if not any(
        _has_meta_attribute(holder, "migration-threshold")
        for holder in (element, *_meta_inheritance_chain(configuration, item.element))
    ):
        commands.append(f"crm resource meta {quoted(item.ident)} set migration-threshold 2")
    if commands:
        what = f"{item.ident}: a disk that refuses writes after an I/O error is not moved to another host"
        yield warning(
            "crm.unchecked-disk", what, "it stays mounted, which may be all that the monitor checks", "; ".join(commands)
        )


def _warn_if_clone_lacks_notify(clone: etree._Element) -> Iterator[Report]:
    if not any(_has_meta_attribute(holder, "notify") for holder in (clone, *clone.iterchildren("primitive", "group"))):
        what = f"{clone.get('id')}: the servers do not learn which of them is the new primary"
        why = "a replica may follow none, or have rows that the primary lacks"
        yield warning(NO_NOTIFY_CODE, what, why, f"crm resource meta {quoted(clone.get('id'))} set notify true")


def _check_replica_lag_settings(
    configuration: Configuration, item: ConfigObject, element: etree._Element, parameters: Mapping[str, str]
) -> Iterator[Report]:
    if is_scripted_mariadb("mysql", item.ident, parameters):
        return  # Standfast itself decides which of these servers may take over.
    wanted = {"max_slave_lag": "1", "reader_attribute": f"{item.ident}-follows", "test_table": "mysql.user"}
    if configuration.configuration.find("constraints//expression[@attribute='readable']") is not None:
        # Do not advise setting `reader_attribute`: a constraint relies on its default value, `readable`.
        del wanted["reader_attribute"]
    missing = [f"{name} {value}" for name, value in wanted.items() if name not in parameters]
    commands = [] if _ocf_check_levels(element) else _commands_to_set_check_level(item, element, "10")
    restarts = "max_slave_lag" not in parameters
    if restarts:
        commands.append(f"crm resource param {quoted(item.ident)} set {shell_quote_and_join(' '.join(missing).split())}")
    if commands:
        what = f"{item.ident}: a replica that is behind, or gets no data, is considered eligible to take over"
        why = f"what it lacks would be lost{'; the last command restarts the servers' if restarts else ''}"
        yield warning(UNCHECKED_REPLICA_CODE, what, why, "; ".join(commands))


def _ocf_check_levels(element: etree._Element) -> set[str]:
    """Return the OCF_CHECK_LEVEL values set on the resource or its monitors."""
    given = (parameters_of(holder) for holder in (element, *_recurring_monitors(element)))
    return {parameters[CHECK_LEVEL_PARAMETER] for parameters in given if CHECK_LEVEL_PARAMETER in parameters}


def _recurring_monitors(element: etree._Element) -> list[etree._Element]:
    """Return the resource's recurring monitor operations."""
    return [op for op in element.iterfind("operations/op[@name='monitor']") if op.get("interval") not in ("0", "0s")]


def _commands_to_set_check_level(item: ConfigObject, element: etree._Element, level: str) -> list[str]:
    """Return the `crm` commands that set OCF_CHECK_LEVEL on the resource's monitor operation.

    If the resource has one monitor per role, the commands change the monitor of the unpromoted role.
    """
    usual = [op for op in _recurring_monitors(element) if op.get("role") not in ("Promoted", "Master", "Stopped")]
    if not usual:
        return [
            f"crm configure monitor {quoted(item.ident)} 20s:40s",
            f"crm configure set {quoted(item.ident)}.monitor.20s.{CHECK_LEVEL_PARAMETER} {level}",
        ]
    owner = item.ident if _recurring_monitors(item.element) else item.element.get("template")
    return [f"crm configure set {quoted(owner)}.monitor.{quoted(usual[0].get('interval'))}.{CHECK_LEVEL_PARAMETER} {level}"]


def _is_promotable(clone: etree._Element) -> bool:
    pairs = clone.iterfind("meta_attributes/nvpair[@name='promotable']")
    return clone.tag == "master" or any(is_true(pair.get("value") or "") for pair in pairs)


def _has_meta_attribute(element: etree._Element, name: str) -> bool:
    return element.find(f"meta_attributes/nvpair[@name='{name}']") is not None


def _meta_inheritance_chain(configuration: Configuration, element: etree._Element) -> Iterator[etree._Element]:
    """Yield the elements from which a resource inherits meta attributes: its containers and rsc_defaults."""
    yield from element.iterancestors("group", "clone", "master")
    yield from configuration.configuration.iterchildren("rsc_defaults")
