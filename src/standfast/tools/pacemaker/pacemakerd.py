"""The command `pacemakerd` shows the manager's version, features and state, or runs the manager in the foreground."""

from __future__ import annotations

import os

from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.releases import FEATURE_SET, PACEMAKER_VERSION
from standfast.base.report import Refused, error
from standfast.cli.foreground_daemon import exec_standfast_daemon
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions, option
from standfast.cli.tool_runner import ToolOutputCollector, tool_entry_point

FEATURES = ("cibsecrets", "corosync-ge-2", "systemd")
COMMAND = CommandLineDefinition(
    "pacemakerd",
    "Show the version, the features and the state of the cluster's manager on this host.",
    {
        "Options": (
            option("features", "F", "features", text="the version, and what was built in"),
            option("status", "status", text="whether the manager runs, and its state"),
            option("shutdown", "S", "shutdown", text="stop the manager on this host; resources leave it first"),
            option("foreground", "f", "foreground", text="run the manager in the foreground, as in a container"),
            option("standby", "s", "standby"),
            option("pid-file", "p", "pid-file", takes="value"),
        ),
    },
)


@tool_entry_point(COMMAND)
def main(options: ParsedOptions, output: ToolOutputCollector) -> int:
    if "features" in options:
        if output.tree is None:
            output.say(f"Pacemaker {PACEMAKER_VERSION} (Build: standfast)\n Supporting v{FEATURE_SET}: {' '.join(FEATURES)}\n")
            return 0
        about = {"version": PACEMAKER_VERSION, "build": "standfast", "feature_set": FEATURE_SET}
        with output.tree.open("pacemakerd", **about), output.tree.open("features"):
            for name in FEATURES:
                output.tree.text("feature", name)
        return 0
    from standfast.cli.manager_client import ManagerClient

    manager = ManagerClient("pacemakerd")
    if "shutdown" in options:
        manager.call("node.shutdown")
        return 0
    if "status" in options:
        from standfast.tools.pacemaker.crmadmin import print_pacemakerd_status

        print_pacemakerd_status(manager.status(), output)
        return 0
    if "foreground" in options:
        if "standby" in options:
            os.environ["PCMK_node_start_state"] = "standby"  # noqa: SIM112 - Pacemaker's spelling
        exec_standfast_daemon("manager")
    report = error("pacemakerd.usage", "this command does not start the cluster", "", "systemctl start standfast")
    raise Refused(report, exit_code=EXIT_USAGE)
