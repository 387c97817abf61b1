"""`corosync-quorumtool` shows the quorum, votes and members. It exits with 0 if quorate, 2 if not, and 1 on an error."""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence

from standfast.base.exit_codes import EXIT_ERROR
from standfast.cli.option_parser import ParsedOptions, option
from standfast.cli.tool_runner import entry_point_with_static_help_text, say
from standfast.compat import corosync_text
from standfast.tools.corosync.engine_client import connect, engine_status, parse_number

EXIT_NOT_QUORATE = 2
MONITOR_POLL_INTERVAL_S = 0.5

HELP = """\
usage:
corosync-quorumtool <options>

  options:

  -s             show quorum status
  -m             constantly monitor quorum status
  -l             list nodes
  -a             show all names or addresses for each node
  -p             when used with -s or -l, generates machine parsable output
  -v <votes>     change the number of votes for a node
  -n <nodeid>    optional nodeid of node for -v
  -e <expected>  change expected votes for the cluster
  -H             show nodeids in hexadecimal rather than decimal
  -i             show node IP addresses instead of the resolved name
  -o <a|n|i>     order by [a] IP address (default), [n] name, [i] nodeid
  -W             stop waiting for all nodes (wait_for_all)
  -h             show this help text
  -V             show version and exit

"""
_OPTIONS = (
    *(option(letter, letter) for letter in "VHaslpmfiW"),
    option("help", "h", "help"),
    *(option(letter, letter, takes="value") for letter in "evno"),
)


@entry_point_with_static_help_text("corosync-quorumtool", HELP, _OPTIONS, exit_code=EXIT_ERROR)
def main(options: ParsedOptions, _: Sequence[str]) -> int:
    if "V" in options:
        say(f"corosync-quorumtool version: {corosync_text.COROSYNC_VERSION}\n")
        return 0
    table = corosync_text.MemberTableOptions(
        "H" in options, "i" in options, "p" in options, "a" in options, options.value("o", "a")
    )
    if table.order not in {"a", "n", "i"}:
        sys.stderr.write("Invalid ordering option. valid orders are a(address), i(node ID) or n(name)\n")
        return EXIT_ERROR
    return _run_action(options, table)


def _run_action(options: ParsedOptions, table: corosync_text.MemberTableOptions) -> int:
    action = options.last(("s", "m", "l", "v", "e", "f", "W")) or "s"
    votes = 0
    if action == "e":
        votes = parse_number(options.value("e"), "New expected votes value was not valid, try a positive number")
    elif action == "v":
        votes = parse_number(options.value("v"), "New votes value was not valid, try a positive number or zero", 0)

    node = parse_number(options.value("n"), "The nodeid was not valid, try a positive number") if "n" in options else 0
    if action == "f":
        sys.stderr.write("Unable to unregister quorum device: no quorum device is used here\n")
        return EXIT_ERROR

    with connect("Cannot initialize CMAP service") as engine:
        status = engine_status(engine)
        if action == "l":
            say(corosync_text.quorumtool_members_text(status, table))
            return 0
        if action in {"e", "v", "W"}:
            verb = {"e": "expected_votes", "v": "votes", "W": "cancel_wait_for_all"}[action]
            engine.call("engine.adjust", adjust=verb, node=node or status["local"], value=votes)
            return 0
        said = ""
        while True:
            text = corosync_text.quorum_text(status, time.ctime(), table)
            if text.partition("Quorum provider")[2] != said:
                said = text.partition("Quorum provider")[2]
                say(text + ("\n" if action == "m" else ""))
                sys.stdout.flush()
            if action == "s":
                return 0 if status["quorum"]["quorate"] else EXIT_NOT_QUORATE
            time.sleep(MONITOR_POLL_INTERVAL_S)
            status = engine_status(engine)
