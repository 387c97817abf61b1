"""`corosync-qdevice-tool` shows the state of the connection to the quorum server, corosync-qnetd, and its vote.

There is no qdevice daemon, because Standfast's engine talks to qnetd itself. Options, output and exit codes
match corosync-qdevice 3.0.3.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence

from standfast.cli.option_parser import option, parse_options
from standfast.cli.tool_runner import run_tool_with_raw_arguments, say
from standfast.compat.corosync_text import qdevice_status_text
from standfast.tools.corosync.engine_client import connect, engine_status

HELP = "usage: corosync-qdevice-tool [-Hhsv] [-p qdevice_ipc_socket_path]\n"
EXIT_USAGE, EXIT_ABSENT, EXIT_REFUSED = 1, 3, 4
_OPTIONS = (*(option(letter, letter) for letter in "Hsv"), option("h", "h", "help"), option("p", "p", takes="value"))


def main(argv: Sequence[str] | None = None) -> int:
    return run_tool_with_raw_arguments("corosync-qdevice-tool", _run_qdevice_tool, argv)


def _run_qdevice_tool(argv: Sequence[str]) -> int:
    options = parse_options(argv, _OPTIONS, exit_code=EXIT_USAGE)
    if "h" in options or not ("s" in options or "H" in options):
        say(HELP)
        return EXIT_USAGE
    if "H" in options:
        sys.stderr.write("Error: the engine asks for the vote itself: remove quorum.device from corosync.conf, and restart it\n")
        return EXIT_REFUSED
    with connect("Can't connect to QDevice socket (is QDevice running?)") as engine:
        status = engine_status(engine)
    if not status.get("device") or status["device"].get("model") == "openstack":
        sys.stderr.write("corosync-qdevice-tool: this cluster asks no corosync-qnetd (quorum.device in corosync.conf)\n")
        return EXIT_ABSENT
    say(qdevice_status_text(status, verbose="v" in options))
    return 0
