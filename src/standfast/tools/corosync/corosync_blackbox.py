"""`corosync-blackbox` prints the engine's link status, counters and recent log, for diagnosing a failure. Corosync's version
dumps and prints a flight recorder, which Standfast's engine does not have.
"""

from __future__ import annotations

import time
from collections.abc import Sequence

from standfast.base.exit_codes import EXIT_ERROR
from standfast.base.report import Refused
from standfast.cli.option_parser import ParsedOptions, option
from standfast.cli.tool_runner import entry_point_with_static_help_text, print_error_reports, say
from standfast.compat import corosync_text
from standfast.tools.corosync.engine_client import connect, engine_status
from standfast.tools.pacemaker.crm_report import read_cluster_log

HELP = """\
usage: corosync-blackbox [-h]

Prints the state of the engine's links, its counters, and its log of the last day.
"""
LOG_PERIOD_SHOWN_S = 86_400
NAME = "corosync-blackbox"


@entry_point_with_static_help_text(NAME, HELP, (option("help", "h", "help"),), exit_code=EXIT_ERROR)
def main(_options: ParsedOptions, _argv: Sequence[str]) -> int:
    code = 0
    try:
        with connect("Failed to initialize the cmap API. Error CS_ERR_LIBRARY") as engine:
            status = engine_status(engine)
        say(corosync_text.links_text(status) + corosync_text.cmap_lines(corosync_text.stats_cmap_keys(status)))
    except Refused as refused:  # still print the log if the engine has exited
        print_error_reports(NAME, refused.reports)
        code = refused.exit_code
    now_s = int(time.time())
    say(read_cluster_log((now_s - LOG_PERIOD_SHOWN_S, now_s), now_s))
    return code
