"""The simulated cluster status that `crm cibstatus` edits and `configure simulate` plans from. The cluster is never changed.

Owns: the copy of the status, and the names of operation results. Does not own: how an event changes the
status (compat/simulation_text.py).
"""

from __future__ import annotations

import copy
import os
import re
import time
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from standfast.base.durations import parse_ms
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.base.secret_values import may_contain_secrets
from standfast.client import shadow_cibs
from standfast.client.local_files import CIB_FILE_VARIABLE, CIB_SHADOW_VARIABLE
from standfast.shell.command_context import CommandContext, SimulatedStatus
from standfast.shell.shell_output import unreadable_file_error, write_file

if TYPE_CHECKING:
    from lxml import etree


LIVE, DRAFT = "live", "shadow:"
INJECTION_FIELD_BY_NODE_STATE = {"online": "nodes_up", "offline": "nodes_down", "unclean": "nodes_failed"}
INJECTION_FIELD_BY_TICKET_COMMAND = {
    "grant": "tickets_granted",
    "revoke": "tickets_revoked",
    "activate": "tickets_activated",
    "standby": "tickets_standby",
}
OPERATIONS = ("probe", "monitor", "start", "stop", "promote", "demote", "notify", "migrate_to", "migrate_from")
RESULTS: Mapping[str, int] = {
    "success": 0,
    "ok": 0,
    "generic": 1,
    "unknown": 1,
    "args": 2,
    "unimplemented": 3,
    "perm": 4,
    "installed": 5,
    "configured": 6,
    "not_running": 7,
    "master": 8,
    "promoted": 8,
    "failed_master": 9,
    "failed_promoted": 9,
}
"""The OCF exit codes by name. Both crmsh's names and the current ones are accepted."""
STATUSES: Mapping[str, tuple[int, int]] = {
    "done": (0, 0),
    "pending": (-1, 193),
    "timeout": (2, 1),
    "notsupported": (3, 3),
    "error": (4, 1),
}
"""Maps each operation status that the user can type to (`op-status` in the CIB, default exit code of the agent)."""
EXIT_CODE_MAX = 255


def current_simulated_status(session: CommandContext) -> SimulatedStatus:
    """Return the session's simulated status, or the cluster's current status if nothing has been simulated."""
    if session.simulated_status is None:
        return SimulatedStatus(current_cib_source(), session.cluster.cib())
    return session.simulated_status


def current_cib_source() -> str:
    """Return the source of this session's CIB: `shadow:NAME` for a shadow CIB, a file name, or `live`."""
    draft = os.environ.get(CIB_SHADOW_VARIABLE, "")
    return f"{DRAFT}{draft}" if draft else os.environ.get(CIB_FILE_VARIABLE, "") or LIVE


def cib_for_simulation(session: CommandContext) -> etree._Element:
    """Return a copy of the CIB for a simulation. Print a notice if its status is simulated instead of real."""
    if session.simulated_status is None:
        return session.cluster.cib()
    found = session.simulated_status
    said = "; ".join(found.changes) or "as it was loaded"
    session.output.info(
        f"with the status of {found.origin}, {said} (crm cibstatus load {quoted(current_cib_source())} ends that)"
    )
    return copy.deepcopy(found.root)


def load(session: CommandContext, origin: str) -> None:
    """Load the status to simulate from a file, a shadow CIB or the live cluster. Loading `live` discards all simulated events."""
    session.simulated_status = None if origin in (LIVE, current_cib_source()) else SimulatedStatus(origin, read(origin))


def read(origin: str) -> etree._Element:
    """Return the CIB that `origin` names: `shadow:NAME` for a shadow CIB, or else a file.

    Raise Refused if the CIB is unreadable or has no status section.
    """
    from lxml import etree

    from standfast.base.text_input import decode_xml_file
    from standfast.client.cib_file import read_xml_file

    try:
        data = shadow_cibs.read(origin.removeprefix(DRAFT)).encode() if origin.startswith(DRAFT) else read_xml_file(origin)
    except OSError as fault:
        raise unreadable_file_error(origin, fault) from fault
    parser = etree.XMLParser(remove_blank_text=True, resolve_entities=False, no_network=True, huge_tree=True)
    try:
        root = etree.fromstring(decode_xml_file(data, origin), parser)
    except etree.XMLSyntaxError as fault:
        raise Refused(error("shell.xml", f"{origin} is not XML", str(fault.msg))) from fault
    if root.tag != "cib" or root.find("status") is None:
        raise Refused(error("shell.no-status", f"{origin} holds no status", "", "cibadmin -Q > FILE saves a whole CIB"))
    return root


def save_simulated_status(status: SimulatedStatus, target: str, configuration: etree._Element | None = None) -> None:
    """Write the simulated status to `target`, a file or shadow CIB. Raise Refused on failure.

    An existing target keeps its configuration. A new target gets `configuration`, which defaults to the one that was loaded
    with the status.
    """
    is_draft = target.startswith(DRAFT)
    exists = shadow_cibs.exists(target.removeprefix(DRAFT)) if is_draft else os.path.exists(target)
    root = read(target) if exists and target != status.origin else copy.deepcopy(status.root)
    if root.find("status") is not None:
        root.replace(root.find("status"), copy.deepcopy(status.root.find("status")))  # type: ignore[arg-type]
    if status.root.get("have-quorum") is not None:
        root.set("have-quorum", status.root.get("have-quorum") or "")
    if not exists and configuration is not None and root.find("configuration") is not None:
        root.replace(root.find("configuration"), copy.deepcopy(configuration))  # type: ignore[arg-type]
    from standfast.compat.simulation_text import cib_text

    if is_draft:
        shadow_cibs.write(target.removeprefix(DRAFT), cib_text(root), replace=True)
    else:
        text = cib_text(root)
        write_file(target, text, is_secret=may_contain_secrets(text))


def inject_events(session: CommandContext, change: str, **events: Any) -> SimulatedStatus:
    """Apply simulated events, such as a node failure, to the session's simulated status.

    The keyword arguments `events` name the events (see EventsToInject). `change` describes them for the user.
    """
    from standfast.compat.simulation_text import EventsToInject, SimulateOptions, run

    found = current_simulated_status(session)
    now_s = int(found.root.get("execution-date") or session.now_s())
    asked = SimulateOptions(EventsToInject(**events), plan=False, run=False)
    done = run(found.root, asked, now_s, time.localtime(now_s).tm_gmtoff)
    wrong = next((note.text for note in done.notes or () if note.is_error), "")
    if wrong:
        raise Refused(error("shell.event", wrong, "", "crm resource status lists the resources"))
    session.simulated_status = SimulatedStatus(found.origin, done.cib, [*found.changes, change])
    return session.simulated_status


def inject_operation(session: CommandContext, words: Sequence[str]) -> None:
    """Inject an operation result, given as `OPERATION RESOURCE RESULT [STATUS] [NODE]`. The last three may be in any order."""
    found = current_simulated_status(session)
    operation, resource, *rest = words
    task, _, given_interval = operation.partition(":")
    if task not in OPERATIONS:
        raise Refused(error("shell.operation", f"there is no operation {task}", "", f"one of {', '.join(OPERATIONS)}"))
    rc, status, node = _parse_operation_result(
        rest, [element.get("uname") or "" for element in found.root.iterfind("configuration/nodes/node")]
    )
    op_status, usual_rc = STATUSES[status]
    rc = usual_rc if status != "done" and rc == 0 else rc
    interval_ms = _operation_interval_ms(found.root, resource, task, given_interval)
    node = node or _single_active_node(found.root, resource)
    key = f"{resource}_{'monitor' if task == 'probe' else task}_{interval_ms}"
    change = f"{operation} of {resource} on {node} ended with {rc}{f' ({status})' if status != 'done' else ''}"
    after = inject_events(session, change, operations=(f"{key}@{node}={rc}",))
    if op_status:
        _set_op_status(after.root, key, node, op_status, rc)


def _parse_operation_result(words: Sequence[str], nodes: Sequence[str]) -> tuple[int, str, str]:
    """Parse the result arguments of a simulated operation, and return (exit code, status, node).

    If the user gives numbers instead of names, the first number is the exit code and the second is the status.
    """
    rc: int | None = None
    status = node = ""
    for word in words:
        number = int(word) if re.fullmatch(r"-?\d{1,3}", word) else None
        by_number = {str(code): name for name, (code, _) in STATUSES.items()}
        if not node and word in nodes:
            node = word
        elif rc is None and (word in RESULTS or (number is not None and 0 <= number <= EXIT_CODE_MAX)):
            rc = RESULTS.get(word, number)
        elif not status and (word in STATUSES or word in by_number):
            status = by_number.get(word, word)
        else:
            remedy = f"an exit code ({', '.join(RESULTS)}, or its number), a status ({', '.join(STATUSES)}), a node"
            raise Refused(error("shell.result", f"{word!r} is not understood", "", remedy))
    if rc is None and not status:
        raise Refused(error("shell.result", "an exit code is missing", "", f"{', '.join(RESULTS)}, or its number"))
    return rc or 0, status or "done", node


def _operation_interval_ms(root: etree._Element, resource: str, task: str, interval_text: str) -> int:
    """Return the interval of a simulated operation.

    For a monitor without `interval_text`, return the interval of the resource's first recurring monitor.
    """
    if interval_text:
        interval_ms = parse_ms(interval_text)
        if interval_ms is None:
            raise Refused(error("shell.interval", f"{interval_text!r} is not an interval", "", "monitor:10s"))
        return interval_ms
    if task != "monitor":
        return 0
    name = resource.partition(":")[0]
    for op in root.iterfind("configuration/resources//op"):
        primitive = op.getparent().getparent() if op.getparent() is not None else None  # type: ignore[union-attr]
        if op.get("name") == "monitor" and primitive is not None and primitive.get("id") == name:
            interval_ms = parse_ms(op.get("interval"))
            if interval_ms:
                return interval_ms
    raise Refused(error("shell.interval", f"{resource} has no recurring monitor", "", "probe, or monitor:INTERVAL"))


def _single_active_node(root: etree._Element, resource: str) -> str:
    """Return the node on which a resource is active. Raise Refused unless there is exactly one."""
    from standfast.client.cib_file import status_reply_for_cib

    waiting = list(status_reply_for_cib(root)["situation"]["resources"])
    nodes: dict[str, None] = {}
    while waiting:
        item = waiting.pop()
        waiting += item.get("children") or ()
        if not item.get("children") and resource in (item["id"], str(item["id"]).partition(":")[0]):
            nodes |= dict.fromkeys(map(str, item["nodes"]))
    if len(nodes) != 1:
        why = f"it runs on {', '.join(sorted(nodes))}" if nodes else "it does not run"
        raise Refused(error("shell.which-node", f"on which node did {resource} do that?", why, "name the node"))
    return next(iter(nodes))


def _set_op_status(root: etree._Element, operation_key: str, node: str, op_status: int, rc: int) -> None:
    """Set the op-status of an injected operation, to record an outcome such as a timeout."""
    state = next(element for element in root.iterfind("status/node_state") if element.get("uname") == node)
    for entry in state.iter("lrm_rsc_op"):
        if entry.get("operation_key") == operation_key and entry.get("crm-debug-origin") == "crm_simulate":
            entry.set("op-status", str(op_status))
            entry.set("transition-magic", f"{op_status}:{rc};{entry.get('transition-key')}")
