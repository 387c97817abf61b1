"""Lets commands that only read the configuration use this node's copy of the CIB while the cluster is stopped, as crmsh 5 does.

Scripts wait for a node by repeating such a command, so without a terminal it keeps failing unless `read_stopped_node` is set.
"""

from __future__ import annotations

import os
from collections.abc import Callable

from standfast.base.report import Refused, warning
from standfast.client.local_files import SYSTEM_SHADOW_FOLDER
from standfast.shell.command_context import CommandContext
from standfast.shell.running_cluster import RunningCluster

CIB_COPY_PATH = os.path.join(SYSTEM_SHADOW_FOLDER, "cib.xml")
READING_COMMANDS = frozenset({("configure", "show"), ("configure", "get-property"), ("configure", "verify"), ("node", "show")})
"""The level and the name of each command that may use the copy."""


def run_or_read_copy(session: CommandContext, run: Callable[[], bool]) -> bool:
    """Run a command that only reads. If the cluster is not running, run it on the copy, or raise Refused."""
    try:
        return run()
    except Refused as refused:
        report = refused.reports[0]
        if report.code != "client.not-running" or session.edit is not None or not os.access(CIB_COPY_PATH, os.R_OK):
            raise
        choice = session.preferences.choice("read-stopped-node")
        if not (session.output.is_interactive if choice is None else choice):
            remedy = f"{report.remedy}; to read this node's copy: crm -o core.read_stopped_node=yes ..."
            raise Refused(report._replace(remedy=remedy), exit_code=refused.exit_code) from None
    return _run_on_copy(session, run)


def _run_on_copy(session: CommandContext, run: Callable[[], bool]) -> bool:
    from standfast.client.cib_file import CibFile

    what = f"the cluster is not running on this node, so this is its copy in {CIB_COPY_PATH}"
    session.output.say(warning("shell.stopped-node", what, "other nodes may have changed the configuration since"))
    cluster, session.cluster = session.cluster, RunningCluster(lambda _timeout_s: CibFile(CIB_COPY_PATH))
    try:
        return run()
    finally:
        # Drop what was read, so that no later command takes the copy as the base of a change.
        session.cluster, session.edit = cluster, None
