"""`crm_error` explains an exit code of a Pacemaker tool, or a return code in a log. Return codes 1 to 200 are errno values."""

from __future__ import annotations

import errno
import os

from standfast.base.exit_codes import EXIT_USAGE, refusal
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions, option
from standfast.cli.tool_runner import ToolOutputCollector, tool_entry_point
from standfast.compat.exit_codes import EXIT_NAMES, exit_code_description

COMMAND = CommandLineDefinition(
    "crm_error",
    "Explain what an exit code or a return code of Pacemaker means.",
    {
        "Options": (
            option("exit", "X", "exit", text="the numbers are exit codes of tools"),
            option("rc", "r", "rc", text="the numbers are return codes of functions"),
            option("name", "n", "name", text="print the names too"),
            option("list", "l", "list", text="print all (the default without a number)"),
        ),
    },
    usage="[OPTIONS] [--] [NUMBER...]",
    notes="Example:\n  crm_error -X 105",
)


@tool_entry_point(COMMAND)
def main(options: ParsedOptions, output: ToolOutputCollector) -> int:
    table = _selected_error_codes(options)
    with_names = "name" in options
    if "list" in options or not options.rest:
        for code, name, text in table:
            line = f"{code:5}: {name:<26}  {text}" if with_names else f"{code:5}: {text}"
            output.item(line, "result-code", code=str(code), name=name if with_names else None, description=text)
        return 0
    known = {code: (name, text) for code, name, text in table}
    for word in options.rest:
        try:
            code = int(word)
        except ValueError:
            raise refusal("crm_error.number", f"{word!r} is not a number", exit_code=EXIT_USAGE) from None
        name, text = known.get(
            code, ("CRM_EX_UNKNOWN", "Unknown exit status") if _is_about_exit_codes(options) else ("Unknown", "Error")
        )
        line = f"{name} - {text}" if with_names else text
        output.item(line, "result-code", code=str(code), name=name if with_names else None, description=text)
    return 0


_PCMK_RC_CODES = (
    ("error", "Error"),
    ("unknown_format", "Unknown output format"),
    ("bad_nvpair", "Bad name/value pair given"),
    ("already", "Already in requested state"),
    ("node_unknown", "Node not found"),
    ("multiple", "Resource active on multiple nodes"),
    ("cib_corrupt", "Could not parse on-disk configuration"),
    ("cib_save", "Could not save new configuration to disk"),
    ("cib_backup", "Could not archive previous configuration"),
    ("cib_modified", "On-disk configuration was manually modified"),
    ("diff_resync", "Application of update diff failed, requesting full refresh"),
    ("diff_failed", "Application of update diff failed"),
    ("old_data", "Update was older than existing configuration"),
    ("transform_failed", "Schema transform failed"),
    ("schema_unchanged", "Schema is already the latest available"),
    ("schema_validation", "Update does not conform to the configured schema"),
    ("no_quorum", "Operation requires quorum"),
    ("ipc_unauthorized", "IPC server is blocked by unauthorized process"),
    ("ipc_unresponsive", "IPC server is unresponsive"),
    ("ipc_pid_only", "IPC server process is active but not accepting connections"),
    ("op_unsatisfied", "Not applicable under current conditions"),
    ("undetermined", "Result undetermined"),
    ("before_range", "Result occurs before given range"),
    ("within_range", "Result occurs within given range"),
    ("after_range", "Result occurs after given range"),
    ("no_output", "Output message produced no output"),
    ("no_input", "Input file not available"),
    ("underflow", "Value too small to be stored in data type"),
    ("dot_error", "Error writing dot(1) file"),
    ("graph_error", "Error writing graph file"),
    ("invalid_transition", "Cluster simulation produced invalid transition"),
    ("unpack_error", "Unable to parse CIB XML"),
    ("duplicate_id", "Two or more XML elements have the same ID"),
    ("disabled", "Disabled"),
    ("bad_input", "Bad input value provided"),
    ("bad_xml_patch", "Bad XML patch format"),
    ("no_transaction", "No active transaction found"),
    ("ns_resolution", "Nameserver resolution error"),
    ("compression", "Compression/decompression error"),
    ("no_dc", "DC is not yet elected"),
    ("ipc_more", "More IPC message fragments to send"),
    ("cs_internal", "Internal corosync error"),
    ("digest_mismatch", "Digest does not match expected value"),
)
"""The names and messages of Pacemaker's pcmk_rc_* codes, counting down from -1001 (include/crm/common/results.h)."""

_LEGACY_ERROR_CODES = (
    "generic", "no_quorum", "schema_validation", "transform_failed", "old_data", "diff_failed", "diff_resync", "cib_modified",
    "cib_backup", "cib_save", "schema_unchanged", "cib_corrupt", "multiple", "node_unknown", "already", "bad_nvpair",
    "unknown_format",
)  # fmt: skip
"""The names of Pacemaker's legacy pcmk_err_* codes, counting up from 201.

Each code shares its message with the newer pcmk_rc_* code of the same name.
"""


def _is_about_exit_codes(options: ParsedOptions) -> bool:
    return options.last(("exit", "rc")) == "exit"


def _selected_error_codes(options: ParsedOptions) -> list[tuple[int, str, str]]:
    """Return (number, name, message) for each code of the kind that the options select."""
    if _is_about_exit_codes(options):
        return [(code, f"CRM_EX_{name}", exit_code_description(code)) for code, name in EXIT_NAMES.items()]
    system = [(0, "pcmk_rc_ok", "OK"), *((code, name, os.strerror(code)) for code, name in sorted(errno.errorcode.items()))]
    if "rc" in options:
        return [*reversed([(-1001 - at, f"pcmk_rc_{name}", text) for at, (name, text) in enumerate(_PCMK_RC_CODES)]), *system]
    texts = dict(_PCMK_RC_CODES, generic="Error")
    return [*system, *((code, f"pcmk_err_{name}", texts[name]) for code, name in enumerate(_LEGACY_ERROR_CODES, 201))]
