"""`standfast config check [FILE]` validates a corosync.conf and reports its errors and warnings, without starting anything."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Sequence
from pathlib import Path

from standfast.base.exit_codes import EXIT_CONFIG, EXIT_NO_INPUT
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.report import Refused, Report, Severity, error, notice, warning
from standfast.cli.option_parser import option, parse_options
from standfast.cli.tool_runner import run_tool_with_raw_arguments, say
from standfast.client.local_files import CONFIG_FILE
from standfast.config.authkey_check import parse_inline_key
from standfast.config.cluster_config import COROSYNC_CONF_BYTES_MAX, DEFAULT_FAILURE_TIMEOUT_FLOOR_MS, ClusterConfig
from standfast.config.parse_corosync_conf import parse_config
from standfast.engine.embedded.engine_settings import EngineTimeouts, timeouts_from_config
from standfast.host.host_interfaces import local_link_problems, local_source_address, resolve_host_name
from standfast.host.local_processes import corosync_client_names
from standfast.host.secret_files import load_cluster_key

HELP = """\
usage: standfast config check [--json] [FILE]

Reads FILE (default /etc/corosync/corosync.conf, - for standard input) as the daemon would: errors with line and column,
unknown keys, keys without effect, and the cluster that results, with its deadlines. Exit code 0 when the daemon would start
with it, otherwise 78. Without FILE it also checks this host: the key, programs that need Corosync, and the addresses (until the
host has one, the daemon waits). On a node that still runs Pacemaker, `standfast migrate --check` examines the resources too.
"""


def main(argv: Sequence[str] | None = None) -> int:
    return run_tool_with_raw_arguments("standfast config check", _check_config, argv)


def _check_config(argv: Sequence[str]) -> int:
    options = parse_options(argv, (option("json", "json"), option("help", "h", "help")))
    if "help" in options:
        say(HELP)
        return 0

    path = options.rest[0] if options.rest else CONFIG_FILE
    data = _read_config_bytes(path)
    config: ClusterConfig | None = None
    try:
        config = parse_config(data, path, resolve_host_name, local_source_address)
        # Check this host's addresses only for the installed file. Any other file may be meant for another host.
        reports: tuple[Report, ...] = (*config.notices, *(local_link_problems(config) if path == CONFIG_FILE else ()))
        description = summary(config)
    except Refused as refused:
        config = None
        reports = refused.reports
    if config is not None:
        host_reports = _local_host_faults(config) if path == CONFIG_FILE else _authkey_needed_warning(config)
        reports = (*reports, *host_reports)
        if errors := tuple(report for report in host_reports if report.severity is Severity.ERROR):
            config, reports = None, errors

    if "json" in options:
        say(json.dumps({"ok": config is not None, "reports": [_report_as_dict(report) for report in reports]}, indent=2) + "\n")
    else:
        verdict = (
            description if config else f"{path}: {len(reports)} error{'s' * (len(reports) > 1)}; the daemon would not start\n"
        )
        say("".join(f"{report.severity}: {report.as_one_line()}\n" for report in reports) + verdict)

    return 0 if config else EXIT_CONFIG


def authkey_faults(config: ClusterConfig) -> tuple[Report, ...]:
    """Return the reasons why the embedded engine would refuse this host's key."""
    try:
        if config.totem.key:
            parse_inline_key(config.totem.key)
        else:
            load_cluster_key(Path(config.totem.keyfile))
    except Refused as refused:
        return refused.reports
    return ()


def _local_host_faults(config: ClusterConfig) -> tuple[Report, ...]:
    """Return the problems of this host that a valid corosync.conf does not reveal.

    Such a problem is a bad authkey, or a program that needs Corosync.
    """
    if config.own.engine != "embedded":
        return ()
    reports = authkey_faults(config)
    if os.geteuid() != 0 and any(report.code == "authkey.unreadable" for report in reports):
        reports = (notice("config.key-unchecked", "the key was not checked", "only root can read it"),)
    if users := corosync_client_names():
        why = "Standfast's engine does not serve Corosync's libraries"
        reports = (*reports, error("config.corosync-users", f"{', '.join(users)} needs Corosync", why, "see docs/engines.md"))
    return reports


def _authkey_needed_warning(config: ClusterConfig) -> tuple[Report, ...]:
    """Return a warning that every node needs an authkey, if `config` turns encryption off.

    Debian's default corosync.conf does so. Corosync then needs no key, so the hosts probably have none. Standfast's embedded
    engine always needs a key.
    """
    totem = {item.key: item.value for section in config.tree.sections("totem") for item in section.pairs()}
    is_plain = totem.get("crypto_hash") == "none" or totem.get("secauth") == "off"
    if config.own.engine != "embedded" or config.totem.key or not is_plain:
        return ()
    what = f"every node needs the same {config.totem.keyfile}, although Corosync needs none with this file"
    return (warning("config.key-needed", what, "", "run `standfast migrate --check` on each node"),)


def _read_config_bytes(path: str) -> bytes:
    try:
        if path == "-":
            return sys.stdin.buffer.read(COROSYNC_CONF_BYTES_MAX + 1)
        with open(path, "rb") as stream:
            return stream.read(COROSYNC_CONF_BYTES_MAX + 1)
    except OSError as fault:
        report = error("config.unreadable", f"the file {path} cannot be read", fault.strerror or str(fault))
        raise Refused(report, exit_code=EXIT_NO_INPUT) from None


def summary(config: ClusterConfig) -> str:
    """Return a short description of the configured cluster: its nodes, quorum and failure timeouts."""
    votes, needed = config.expected_votes, config.expected_votes // 2 + 1
    lines = [
        f"cluster {config.totem.cluster_name or '(no name)'}: {len(config.nodelist)} nodes, {votes} votes, quorum "
        + (("1 (two_node)" if config.quorum.two_node else str(needed)) if config.quorum.provider else "not asked for")
    ]
    for node in config.nodelist:
        places = ", ".join(f"{address} port {config.port(link)}" for link, address in node.addresses)
        lines.append(f"  node {node.id} {node.name or '(name taken from uname -n)'}: {places}")
    if config.own.engine != "embedded":
        return "\n".join([*lines, f"{config.own.engine} decides when an unresponsive node is declared down"]) + "\n"
    times = timeouts_from_config(config)
    return "\n".join([*lines, *_timeout_lines(times), "", *_deadline_table(times, is_two_node=config.quorum.two_node)]) + "\n"


def _timeout_lines(times: EngineTimeouts) -> list[str]:
    """Return lines that tell the user how soon a lost node is declared down, drops its failover IPs and is fenced."""
    silence = f"{times.bound_us_min // US_PER_MS} to {times.learned_us_max // US_PER_MS} ms"
    if times.bound_us_min == times.learned_us_max:
        silence = f"{times.bound_us_min // US_PER_MS} ms"
    lines = [
        f"an unresponsive node is declared down after {silence}",
        f"an isolated node drops its failover IPs within {times.lease_us / US_PER_S:g} s",
    ]
    if times.patient_timeout_ms > times.promised_ms:
        lines.append(f"with services or fencing, a node is declared down after {times.patient_timeout_ms} ms")
    if times.grace_us and times.frozen_us_max > times.learned_us_max:
        lines.append(f"a node whose host still answers pings is declared down after {times.frozen_us_max // US_PER_MS} ms")
    if times.grace_us:
        fencing_us = times.with_patience().fencing_us
        lines.append(f"a lost node is fenced after {fencing_us / US_PER_S:.1f} s of silence, if fencing is enabled")
    if times.bound_us_min > DEFAULT_FAILURE_TIMEOUT_FLOOR_MS * US_PER_MS:
        lines.append(f"to move failover IPs sooner, set standfast.silence_floor_ms: {DEFAULT_FAILURE_TIMEOUT_FLOOR_MS}")
    return lines


def _deadline_table(times: EngineTimeouts, *, is_two_node: bool) -> list[str]:
    """Return a table of the deadlines in protocol.md, for a cluster without services and for one with services."""
    patient = times.with_patience()
    # Neither node of a pair steps down. So nobody waits for a lost one to stop, and it must have stopped by the timeout.
    engine_us = patient.lone_engine_outage_us_max if is_two_node else 0
    takeover_us = patient.bound_us_min if is_two_node else patient.takeover_us
    rows = (
        ("a node or its link may be silent for", times.bound_us_min, patient.bound_us_min),
        ("a crashed engine may be away for", times.restart_us_max, engine_us or patient.restart_us_max),
        ("a crashed manager may be away for", times.manager_outage_us_max, patient.manager_outage_us_max),
        ("an isolated node drops its failover IPs within", times.lease_us, patient.lease_us),
        ("a lost node is fenced no sooner than", None, patient.fencing_us),
        ("without fencing, its services move no sooner than", None, takeover_us),
    )
    cells: list[tuple[str, ...]] = [("deadlines", "failover IPs only", "services or fencing")]
    cells += [(f"  {title}", *("-" if us is None else f"{us // US_PER_MS} ms" for us in row)) for title, *row in rows]
    return [f"{title:<51} {fast:>17} {slow:>21}" for title, fast, slow in cells]


def _report_as_dict(report: Report) -> dict[str, str]:
    return {name: str(getattr(report, name)) for name in ("code", "severity", "what", "why", "remedy", "where")}
