"""Waits for a node that has just been started: `crm cluster wait_for_startup`."""

from __future__ import annotations

import contextlib
import time

from standfast.base.exit_codes import EXIT_TIMEOUT
from standfast.base.report import Refused, error
from standfast.shell.command_context import CommandContext
from standfast.shell.hosts.cluster_members import is_local_node_active
from standfast.shell.hosts.node_services import is_this_host_a_witness
from standfast.shell.wait_for_cluster import warn_that_cluster_is_busy

JOIN_POLL_INTERVAL_S = 0.2


def wait_until_joined(session: CommandContext, timeout_s: float) -> None:
    """Wait until this node is a member of a cluster that has a coordinator. Raise Refused on timeout."""
    until_s = time.monotonic() + timeout_s
    while time.monotonic() < until_s:
        with contextlib.suppress(Refused):
            if is_local_node_active(session):
                return
        time.sleep(JOIN_POLL_INTERVAL_S)
    what = f"this node did not join the cluster within {timeout_s:g} s"
    raise Refused(error("shell.not-started", what, "", "crm cluster status"), exit_code=EXIT_TIMEOUT)


def wait_for_startup(session: CommandContext, timeout_s: float) -> None:
    """Wait until this node has joined, its probes are answered and the plan is carried out. Raise Refused if it does not join.

    A cluster that is still busy after `timeout_s` only causes a warning, because scripts choose that time for the join alone.
    """
    until_s = time.monotonic() + timeout_s
    wait_until_joined(session, timeout_s)
    if is_this_host_a_witness():  # A witness has no manager to ask.
        return
    while (left_s := until_s - time.monotonic()) > 0:
        with contextlib.suppress(Refused):  # The manager refuses for a moment when another node joins.
            if session.cluster.wait(left_s):
                return
        time.sleep(JOIN_POLL_INTERVAL_S)
    warn_that_cluster_is_busy(session.output, timeout_s)
