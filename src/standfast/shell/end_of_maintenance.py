"""Asks before a maintenance ends while a node is offline, because that node may have left its services running."""

from __future__ import annotations

from lxml.etree import _Element as Element

from standfast.base.cib_values import is_true
from standfast.base.quoting import quoted
from standfast.cib.element_lookup import option_value_in_section
from standfast.client.local_files import selected_cib_file
from standfast.shell.command_context import CommandContext


def may_node_maintenance_end(session: CommandContext, node: str) -> bool:
    """Return True if the maintenance of `node` may end. Ask first if it is offline and has left resources running."""
    if session.options.is_forced or selected_cib_file():
        return True
    nodes = session.cluster.status()["situation"]["nodes"]
    if not any(each["name"] == node and each["maintenance"] and not each["online"] for each in nodes):
        return True
    left = [str(each["id"]) for each in session.cluster.resources() if not each.get("children") and node in each["nodes"]]
    if not left:
        return True
    what = f"{node} is offline, and may still run {', '.join(left)}"
    return _confirm(session, node, what, f"End the maintenance of {node}", f"node ready {quoted(node)}")


def may_maintenance_end(session: CommandContext, resource: str = "") -> bool:
    """Return True if the maintenance of `resource`, or else of the cluster, may end. Ask first if a cluster node is offline.

    The status forgets what such a node ran, unless the node itself was in maintenance.
    """
    if session.options.is_forced or selected_cib_file():
        return True
    ids = (str(each["id"]).partition(":")[0] for each in session.cluster.resources() if each["maintenance"])
    if not any(resource in ("", name) for name in ids):
        return True
    nodes = session.cluster.status()["situation"]["nodes"]
    offline = (str(each["name"]) for each in nodes if each["kind"] == "member" and not each["online"] and not each["maintenance"])
    command = f"maintenance off {quoted(resource)}" if resource else "maintenance off"
    what = "{} is offline, and still runs its services if it was stopped or cut off during the maintenance"
    return all(_confirm(session, node, what.format(node), "End the maintenance", command) for node in offline)


def may_commit_end_maintenance(session: CommandContext, before: Element, after: Element) -> bool:
    """Return True if the CIB may change from `before` to `after`. Ask first if that ends any maintenance."""
    was_on, is_on = (is_true(option_value_in_section(root, "crm_config", "maintenance-mode") or "") for root in (before, after))
    if was_on and not is_on and not may_maintenance_end(session):
        return False
    return all(
        may_node_maintenance_end(session, owner.get("uname", ""))
        if owner.tag == "node"
        else may_maintenance_end(session, owner.get("id", ""))
        for owner in _owners_that_leave_maintenance(before, after)
    )


def _owners_that_leave_maintenance(before: Element, after: Element) -> list[Element]:
    """Return the nodes and resources of `after` whose attribute `maintenance` was true in `before`, and no longer is."""
    ended = _ids_in_maintenance(before) - _ids_in_maintenance(after)
    return [each for each in after.iterfind("configuration//*[@id]") if each.get("id") in ended] if ended else []


def _ids_in_maintenance(root: Element) -> set[str]:
    pairs = root.xpath("configuration/*[self::nodes or self::resources]//nvpair[@name='maintenance']")
    return {ident for pair in pairs if is_true(pair.get("value", "")) for ident in pair.xpath("../../@id")}


def _confirm(session: CommandContext, node: str, what: str, question: str, quoted_command: str) -> bool:
    """Ask the question. Raise Refused if there is no terminal."""
    output = session.output
    output.write(f"{what}. If {node} was cut off, its resources now start elsewhere, and run twice unless it is off or fenced.")
    output.write(f"If the cluster was stopped there, they wait for its return, a fencing, or crm node clearstate {quoted(node)}.")
    remedy = f"first run crm cluster start on {node}; or, if you know that it is off: crm -F {quoted_command}"
    if output.require_confirmation(question, "shell", remedy, f"{node} is offline, and there is no terminal to confirm this"):
        return True
    output.info(f"nothing was changed; first run this on {node}: crm cluster start")
    return False
