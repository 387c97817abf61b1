"""`standfast-dlm-fence` tells DLM when a failed node has been fenced. It replaces dlm_stonith, which needs Pacemaker.

Name it in /etc/dlm/dlm.conf:

    fence_all /usr/sbin/standfast-dlm-fence

dlm_controld passes `node=ID` and `fail_time=SECONDS` on standard input, and releases the node's locks if the exit code is 0.
The program succeeds only if a fencing of the node has ended after that time. It waits for a fencing that is under way or that
the cluster owes, and otherwise requests one.

    --check    Say why DLM must not start on this host, and exit with 1 in that case.
"""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Iterator, Mapping, Sequence
from enum import Enum, auto
from pathlib import Path
from typing import Any

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.ids import NodeId
from standfast.base.report import Refused, Report, error
from standfast.cli.manager_client import ManagerClient
from standfast.cli.tool_runner import read_fence_agent_parameters, run_tool_with_raw_arguments, say
from standfast.controller import cib_queries
from standfast.crm_language.dlm_check import obstacle_to_dlm
from standfast.fencing.fencing_devices import FENCING_ANSWER_TIMEOUT_S
from standfast.fencing.fencing_effects import FencingPhase
from standfast.scheduler.cluster_options import option_value
from standfast.shell.levels.corosync import is_on_corosync

PROGRAM = "standfast-dlm-fence"
DLM_CONF = Path("/etc/dlm/dlm.conf")
POLL_INTERVAL_S = 0.5
FIRST_REQUEST_AFTER_S = 10
"""How long the cluster has to notice the loss. A request from here would skip priority-fencing-delay and a node's isolation."""
REQUEST_INTERVAL_S = 60
PATIENCE_S = 24 * 3600
"""dlm_controld never calls this program twice for one failure, so wait long enough for a person to repair the fence device."""
CLOCK_SKEW_S_MAX = 5
"""A fencing that ended further in the future was timed by a wrong clock, so it may have preceded the failure."""


class FencingState(Enum):
    """What the fencing history says about a failed node."""

    FENCED = auto()
    UNDER_WAY = auto()
    NOT_FENCED = auto()


def fencing_state(records: Sequence[Mapping[str, Any]], failed_s: int, now_s: float) -> FencingState:
    """Judge the fencing history of a node that failed at the wall-clock time `failed_s`."""
    fencings = [record for record in records if record["action"] != "on"]
    ends_s = [record["completed_s"] for record in fencings if record["phase"] == FencingPhase.SUCCESS]
    if any(failed_s <= end_s <= now_s + CLOCK_SKEW_S_MAX for end_s in ends_s):
        return FencingState.FENCED
    if any(record["phase"] == FencingPhase.PENDING for record in fencings):
        return FencingState.UNDER_WAY
    return FencingState.NOT_FENCED


def should_request_fencing(cib: Element, node: NodeId) -> bool:
    """Return True if this partition has quorum, and the cluster will not fence the node by itself.

    If the cluster has lost the node, it alone decides whether and when this side may fence.
    """
    if cib.get("have-quorum") != "1":
        return False
    is_lost = cib_queries.is_offline(cib, node, member=False) and cib_queries.expected_node_state(cib, node) == "member"
    fences_lost_nodes = option_value(cib, "fencing-enabled") == "true" and option_value(cib, "maintenance-mode") != "true"
    return not (is_lost and fences_lost_nodes)


def main(argv: Sequence[str] | None = None) -> int:
    return run_tool_with_raw_arguments(PROGRAM, _run, argv)


def _run(words: Sequence[str]) -> int:
    if {"-h", "--help"} & set(words):
        say(__doc__ or "")
        return 0
    manager = ManagerClient(PROGRAM, timeout_s=FENCING_ANSWER_TIMEOUT_S, file="")
    if list(words) == ["--check"]:
        if obstacles := list(_obstacles_to_start(manager)):
            raise Refused(*obstacles)
        return 0
    given = read_fence_agent_parameters(PROGRAM, words)
    node, failed = given.get("node", ""), given.get("fail_time", "")
    if not all(re.fullmatch(r"[1-9][0-9]{0,18}", number) for number in (node, failed)):
        raise Refused(error("fence.usage", "node and fail_time must be positive numbers", "", f"{PROGRAM} --help"))
    _wait_until_fenced(manager, NodeId(int(node)), int(failed))
    return 0


def _wait_until_fenced(manager: ManagerClient, node: NodeId, failed_s: int) -> None:
    """Return once the node has been fenced. Raise Refused after PATIENCE_S. If the node rejoins, dlm_controld kills this."""
    until_s, request_at_s = time.monotonic() + PATIENCE_S, time.monotonic() + FIRST_REQUEST_AFTER_S
    name = ""
    while time.monotonic() < until_s:
        # The manager may be restarting, and a fencing that fails may succeed later. The manager logs both.
        with contextlib.suppress(Refused):
            name = name or manager.resolve_node(str(node))[0]
            state = fencing_state(manager.call("fence.history", node=name)["records"], failed_s, time.time())
            if state is FencingState.FENCED:
                return
            if state is FencingState.NOT_FENCED and time.monotonic() >= request_at_s:
                request_at_s = time.monotonic() + REQUEST_INTERVAL_S
                cib = _query_cib(manager)
                if should_request_fencing(cib, node):
                    # The cluster's own action lets this request join a fencing that has begun meanwhile.
                    action = "reboot" if option_value(cib, "fencing-action") == "reboot" else "off"
                    manager.call("fence", node=name, action=action, client=PROGRAM)
                    return
        time.sleep(POLL_INTERVAL_S)
    remedy = f"once it is off: dlm_tool fence_ack {node}"
    raise Refused(error("dlm.not-fenced", f"node {node} was not fenced within a day", "", remedy))


def _obstacles_to_start(manager: ManagerClient) -> Iterator[Report]:
    cib = _query_cib(manager)
    if obstacle := obstacle_to_dlm(cib, is_on_corosync=is_on_corosync()):
        yield obstacle
    for _, name in cib_queries.configured_nodes(cib):
        if not manager.call("fence.devices", node=name)["devices"]:
            why = "after its failure, DLM's locks would hang"
            yield error("dlm.no-device", f"no device can fence {name}", why, "add one: docs/fencing.md")
    if not _is_named_in_dlm_conf():
        remedy = f"add this line to it: fence_all /usr/sbin/{PROGRAM}"
        yield error("dlm.conf", f"{DLM_CONF} does not name {PROGRAM}", "DLM's own program needs Pacemaker", remedy)


def _is_named_in_dlm_conf() -> bool:
    """Return True if the first fence device in dlm.conf is this program, for all nodes (dlm.conf(5))."""
    with contextlib.suppress(OSError), DLM_CONF.open(errors="replace") as lines:
        first = next((line for line in lines if line.startswith(("fence_all", "device"))), "")
        return re.match(rf"fence_all\s+(\S*/)?{PROGRAM}\s*$", first) is not None
    return False


def _query_cib(manager: ManagerClient) -> Element:
    return etree.fromstring(manager.whole_cib().encode())
