"""`standfast rehearse` simulates the user's cluster under every single and double fault, without affecting the real cluster."""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path
from typing import TYPE_CHECKING, Any

from standfast.base.exit_codes import EXIT_CANNOT_CREATE, EXIT_DATA_ERROR, EXIT_NO_INPUT, EXIT_USAGE
from standfast.base.input_limits import CIB_BYTES_MAX, read_all_within_limit
from standfast.base.report import Refused, Report, error
from standfast.cli.option_parser import ParsedOptions, option, parse_options
from standfast.cli.terminal_guard import ERASE_LINE, write_control_sequences
from standfast.cli.tool_runner import run_tool_with_raw_arguments, say

if TYPE_CHECKING:
    from lxml import etree

    from standfast.diagnosis.failure_proof import MembershipSimulationInput, PartitionsAfterFault

DEFAULT_TIME_LIMIT_S = 300
DEFAULT_AGENT_DURATION_MS = 1000
DOUBLE_FAULTS_MAX = 1_000_000
SPLIT_SIMULATION_NODES_MAX = 9
"""The most nodes for which network splits are simulated, because the cost grows with the cube of the node count.

For a larger cluster, which side keeps quorum is estimated by counting one vote per node.
"""
FAULT_SIMULATION_CPU_S_MAX = 30.0
FAILURE_ANALYSIS_CPU_S_MAX = 120
"""The CPU time limit for analysing all single failures, after which the kernel kills the process."""

HELP = """\
usage: standfast rehearse [OPTIONS] COROSYNC_CONF CIB
       standfast rehearse --proof COROSYNC_CONF

Plays every single fault, and then every double fault, against the cluster that the two files describe: each node lost, frozen,
paused, cut off, in standby, shut down, its processes killed; each link and cable cut, each pair disconnected; the monitor,
start and stop of each resource failing. CIB is XML (cibadmin -Q) or text for crm (crm configure show). Says where each service
goes, how long clients are without it, where it stops for good and why, and where two could have it. No cluster is touched.

  -o, --output-as=text|json   the report (text)
      --picture=FILE          also as a page of HTML
      --faults=KIND,KIND,...  only these: power, isolate, freeze, paused, manager, engine, kill, standby, leave, switch, cable,
                              pair, device, monitor, start, stop (all)
      --doubles=all|none|N    how many double faults, the most serious first (all)
      --within=SECONDS        start no double fault after that time (300)
      --agent-ms=N            how long starts and stops take; failover IPs take their real time (1000)
      --names=ONE,TWO,...     names of the nodes, in the order of COROSYNC_CONF, where it has none
      --proof                 what the manager runs for the line in crm status: rehearses the running cluster at idle
                              priority, reads the last result on stdin and prints the new one; by hand, use crm what-if all
  -q, --quiet                 no progress on stderr
  -h, --help
"""

_OPTIONS = (
    option("output-as", "o", "output-as", takes="value"),
    option("picture", "picture", takes="value"),
    option("faults", "faults", takes="value"),
    option("doubles", "doubles", takes="value"),
    option("within", "within", takes="value"),
    option("agent-ms", "agent-ms", takes="value"),
    option("names", "names", takes="value"),
    option("proof", "proof"),
    option("quiet", "q", "quiet"),
    option("help", "h", "help"),
)


def main(argv: Sequence[str] | None = None) -> int:
    """Run `standfast rehearse` with the given arguments, and return its exit code."""
    return run_tool_with_raw_arguments("standfast rehearse", _run_rehearsal, argv)


def _run_rehearsal(argv: Sequence[str]) -> int:
    options = parse_options(argv, _OPTIONS)
    if "help" in options:
        say(HELP)
        return 0
    if "proof" in options and len(options.rest) == 1:
        say(json.dumps(_analyse_single_failures(options.rest[0])) + "\n")
        return 0
    form = options.value("output-as", "text")
    if form not in ("text", "json") or len(options.rest) != 2:
        what = f"{form!r} is not an output format" if form not in ("text", "json") else "two files are needed"
        raise Refused(error("rehearse.usage", what, "", "standfast rehearse --help"), exit_code=EXIT_USAGE)
    doubles = options.value("doubles", "all")
    doubles_max = {"all": DOUBLE_FAULTS_MAX, "none": 0}.get(doubles, -1)
    doubles_max = doubles_max if doubles_max >= 0 else _numeric_option(options, "doubles", 0, 0, DOUBLE_FAULTS_MAX)
    within_s = _numeric_option(options, "within", DEFAULT_TIME_LIMIT_S, 0, 86_400)
    agent_ms = _numeric_option(options, "agent-ms", DEFAULT_AGENT_DURATION_MS, 1, 60_000)
    names = tuple(name for name in options.value("names").split(",") if name)

    from standfast.config.parse_corosync_conf import parse_config
    from standfast.host.host_interfaces import resolve_host_name
    from standfast.sim.rehearsal import format_report_html, format_report_text, rehearse, report_as_json
    from standfast.sim.rehearsal_faults import FAULT_KINDS
    from standfast.sim.rehearsed_cluster import build_rehearsed_cluster
    from standfast.startup.quorum_section import quorum_settings

    kinds = tuple(kind for kind in options.value("faults").split(",") if kind)
    if unknown := [kind for kind in kinds if kind not in FAULT_KINDS]:
        what = f"there is no kind of fault {unknown[0]!r}"
        raise Refused(error("rehearse.usage", what, "", f"one of {', '.join(FAULT_KINDS)}"), exit_code=EXIT_USAGE)
    config = parse_config(_read_input_file(options.rest[0]), options.rest[0], resolve_host_name)
    cast = build_rehearsed_cluster(
        config, _parse_cib(_read_input_file(options.rest[1]), options.rest[1]), quorum_settings(config.quorum), names
    )
    progress = _RehearsalProgress(within_s, is_quiet="quiet" in options)
    found = rehearse(cast, agent_ms, doubles_max, progress.update, kinds)
    progress.end()
    say(json.dumps(report_as_json(found), indent=1) + "\n" if form == "json" else format_report_text(found))
    if "picture" in options:
        _write_output_file(options.value("picture"), format_report_html(found))
    return 0


def _analyse_single_failures(corosync_conf_path: str) -> dict[str, Any]:
    """Predict what would happen to the running cluster after each possible single failure.

    Simulating network splits is slow. The splits are therefore reused from the previous result, which is read from stdin, if
    corosync.conf and the membership are unchanged.
    """
    from standfast.host.process_priority import use_idle_priority

    use_idle_priority("sf-proof", FAILURE_ANALYSIS_CPU_S_MAX)

    from hashlib import sha256

    from lxml import etree

    from standfast.client.daemon_connection import Connection, engine_status
    from standfast.diagnosis import failure_proof
    from standfast.diagnosis.explain.explain_resource import SchedulerInput

    try:
        last = {} if sys.stdin.isatty() else dict(json.loads(sys.stdin.read() or "{}"))
    except (ValueError, TypeError):
        raise Refused(
            error("rehearse.usage", "stdin must be empty or contain the output of an earlier run"), exit_code=EXIT_DATA_ERROR
        ) from None
    with Connection("manager") as manager:  # The two calls below only read, and do not delay the cluster's scheduler.
        xml, fencings = manager.call("cib.query")["xml"], manager.call("fence.history")["records"]
    now_s = int(time.time())
    root = etree.fromstring(xml.encode(), etree.XMLParser(resolve_entities=False, no_network=True, huge_tree=True))
    question = SchedulerInput(root, now_s, utc_offset_s=time.localtime(now_s).tm_gmtoff)
    state = failure_proof.membership_simulation_input(question, engine_status())
    basis = sha256(_read_input_file(corosync_conf_path) + repr(state).encode()).hexdigest()
    splits = (
        failure_proof.partitions_from_json(last["splits"])
        if last.get("basis") == basis
        else _simulate_network_splits(corosync_conf_path, state)
    )
    until_s = time.process_time() + FAULT_SIMULATION_CPU_S_MAX
    proof = failure_proof.simulate_single_faults(question, splits, fencings, lambda: time.process_time() < until_s)
    inputs = {"splits": [asdict(each) for each in splits], "basis": basis, "has_third_vote": state.has_third_vote}
    return {**proof.summary(), **inputs}


def _simulate_network_splits(corosync_conf_path: str, state: MembershipSimulationInput) -> tuple[PartitionsAfterFault, ...]:
    """Return how the cluster would split after each host or link failure, and which side would keep quorum.

    The result comes from simulating Standfast's own membership engine. Corosync counts votes in the same way but has different
    timeouts, so for a cluster on Corosync the result includes no times. A cluster on etcd is not simulated, because every node
    that reaches etcd keeps quorum.
    """
    if len(state.members) < 2:
        return ()
    from standfast.diagnosis.failure_proof import HOST, Partition, PartitionsAfterFault
    from standfast.runtime.local_host import load_config

    config = load_config(Path(corosync_conf_path), awaits_names=True)
    if config.own.engine == "etcd":
        rests = {lost: tuple(name for name in state.members if name != lost) for lost in state.members}
        return tuple(PartitionsAfterFault(HOST, lost, (Partition(rest, is_quorate=True),)) for lost, rest in rests.items())
    if len(config.nodelist) > SPLIT_SIMULATION_NODES_MAX:
        return ()
    from standfast.sim.rehearsal_world import simulate_partitions
    from standfast.startup.quorum_section import quorum_settings

    splits = simulate_partitions(config, quorum_settings(config.quorum), state)
    return tuple(
        split if config.own.engine == "embedded" else PartitionsAfterFault(split.kind, split.subject, split.sides)
        for split in splits
    )


class _RehearsalProgress:
    """Shows a progress line on stderr if that is a terminal, and tracks the rehearsal's time limit."""

    def __init__(self, within_s: int, *, is_quiet: bool) -> None:
        self._until_s = time.monotonic() + within_s
        self._is_shown = not is_quiet and sys.stderr.isatty()

    def update(self, fault_description: str, number: int, total: int) -> bool:
        """Show the progress line for the fault being simulated. Return False once the time limit has been reached."""
        if self._is_shown:
            write_control_sequences(sys.stderr, ERASE_LINE)
            sys.stderr.write(f"{number}/{total} {fault_description}"[:106])
            sys.stderr.flush()
        return time.monotonic() < self._until_s

    def end(self) -> None:
        """Erase the progress line."""
        if self._is_shown:
            write_control_sequences(sys.stderr, ERASE_LINE)


def _numeric_option(options: ParsedOptions, name: str, default: int, low: int, high: int) -> int:
    text = options.value(name, str(default))
    if not text.isascii() or not text.isdecimal() or not low <= int(text[:9]) <= high:
        raise Refused(error("rehearse.usage", f"--{name} {text!r} is not {low} .. {high}"), exit_code=EXIT_USAGE)
    return int(text[:9])


def _read_input_file(path: str) -> bytes:
    try:
        with open(path, "rb") as stream:
            return read_all_within_limit(stream, CIB_BYTES_MAX)
    except OSError as fault:
        report = error("rehearse.file", f"the file {path} cannot be read", fault.strerror or str(fault))
        raise Refused(report, exit_code=EXIT_NO_INPUT) from None


def _parse_cib(data: bytes, path: str) -> etree._Element:
    """Parse a file of XML or crm text into a CIB, upgrading an old schema."""
    from lxml import etree

    from standfast.cib.schema_upgrade import upgraded_cib_copy

    if not data.lstrip().startswith(b"<"):
        return _parse_crm_text(data, path)
    try:
        root = etree.fromstring(data, etree.XMLParser(resolve_entities=False, no_network=True, remove_blank_text=True))
    except etree.XMLSyntaxError as bad:
        raise Refused(error("rehearse.cib", f"{path} is not XML", str(bad)), exit_code=EXIT_DATA_ERROR) from None
    if root.tag != "cib":
        what = f"{path} is not a CIB: its outermost element is <{root.tag!s}>"
        raise Refused(error("rehearse.cib", what, "", "cibadmin -Q > FILE"), exit_code=EXIT_DATA_ERROR)
    new = upgraded_cib_copy(root)
    if isinstance(new, Report):
        raise Refused(new, exit_code=EXIT_DATA_ERROR)
    return new


def _parse_crm_text(data: bytes, path: str) -> etree._Element:
    from standfast.base.secret_values import SECRET_MASK
    from standfast.cib.cib_document import Cib
    from standfast.crm_language.configuration import Configuration
    from standfast.crm_language.configuration_edit import LoadMethod, load
    from standfast.crm_language.lexer import split_into_statements
    from standfast.crm_language.statement_parser import parse

    try:
        text = data.decode()
    except UnicodeDecodeError:
        raise Refused(error("rehearse.cib", f"{path} is neither XML nor text in UTF-8"), exit_code=EXIT_DATA_ERROR) from None
    definitions = [parse(statement) for statement in split_into_statements(text, path)]
    # Replace masked passwords with a dummy value, because the simulation does not need the real ones.
    for definition in definitions:
        for pair in definition.element.iter("nvpair", "recipient"):
            if SECRET_MASK in (value := pair.get("value", "")):
                pair.set("value", value.replace(SECRET_MASK, "hidden"))
    return load(Configuration(Cib.empty().root), definitions, LoadMethod.UPDATE)[0].root


def _write_output_file(path: str, text: str) -> None:
    try:
        Path(path).write_text(text, encoding="utf-8")
    except OSError as fault:
        report = error("rehearse.file", f"{path} cannot be written", fault.strerror or str(fault))
        raise Refused(report, exit_code=EXIT_CANNOT_CREATE) from None
