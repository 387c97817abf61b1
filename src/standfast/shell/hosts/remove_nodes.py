"""`crm cluster remove` takes nodes out of the cluster. Removing the only node undoes `crm cluster init`.

A running node is removed in four steps: its resources move away, it leaves, corosync.conf changes, and the CIB forgets it.
The second step cannot be undone, so everything that could refuse a later step is checked before the first. An interrupted
removal is completed by running the command again.

If corosync.conf was edited and not loaded, the node is removed from the loaded nodelist. The file's new nodes are then added.

With `--force`, a host removes itself. If it runs, it asks another node over ssh to do that. If it is stopped, it only forgets
the cluster, and the other nodes still list it. As in crmsh, each removed host is made to forget the cluster, if ssh reaches it.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from standfast.base.quoting import quoted
from standfast.base.report import Refused, error, warning
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER
from standfast.base.status_reply import ResourceJson
from standfast.cib.data_copies import read_data_copies
from standfast.cib.element_lookup import option_value_in_section
from standfast.client.daemon_connection import Connection, engine_status
from standfast.client.local_files import CONFIG_FILE
from standfast.config.cluster_config import ClusterConfig, NodeConfig
from standfast.config.corosync_conf_edit import KILL_REASON_NODE_REMOVED, find_node, with_node_section, without_node
from standfast.config.unloaded_nodelist import LoadedConf, UnloadedNode, with_loaded_nodelist
from standfast.crm_language.split_brain import split_brain_warning
from standfast.shell.command_context import CommandContext
from standfast.shell.editing.new_databases import scripted_databases
from standfast.shell.editing.node_attributes import NodeAttributes
from standfast.shell.hosts import cluster_members
from standfast.shell.hosts.former_key_holders import note_holder_of_key
from standfast.shell.hosts.other_nodes import is_engine_running, replace_corosync_conf_on_members, run_command_on_nodes
from standfast.shell.hosts.pacemaker_files import set_pacemaker_files_aside
from standfast.shell.levels.corosync import node_id_of, parse_conf_without_dns, read_corosync_conf
from standfast.shell.wait_for_cluster import wait_until_idle

EXPELLED_NODE_LEAVE_TIMEOUT_S = 30.0
"""How long a node has to leave. With a third vote, the remaining node first waits for the server's answer."""
_REMOVED_CONFIG_FILE = f"{CONFIG_FILE}.removed"


class _Removal(NamedTuple):
    """A node that may be removed. `conf_after` is the text of corosync.conf without it, and without the `unloaded` nodes."""

    node: NodeConfig
    name: str
    conf_after: str
    unloaded: tuple[UnloadedNode, ...] = ()


def remove_nodes(session: CommandContext, names: Sequence[str], *, is_agreed: bool, is_forced: bool) -> bool:
    """Remove nodes one at a time, after validating all names. If `is_agreed` is set, do not ask for confirmation."""
    if len(names) == 1 and _is_this_host(names[0]) and is_forced:
        if _is_stopped_member():
            return _forget_cluster(session)
        if other := _other_online_node(session):
            return _leave_through(session, other)
    listed = [name for name in names if not _is_removal_unfinished(session, name)]
    if len(names) == len(listed) == 1 and _is_only_node(names[0]):
        return _undo_init(session, is_agreed=is_agreed)
    for name in listed:
        _plan_removal(session, name)
    for name in dict.fromkeys(names):
        if name not in listed:
            _delete_node_from_cib(session, name)
    return all(_remove_node(session, name, is_agreed=is_agreed) for name in listed)


def _loaded_conf() -> LoadedConf:
    """Return corosync.conf with the nodelist that the running engine has."""
    engine = engine_status()
    return with_loaded_nodelist(read_corosync_conf(), engine if engine.get("port") else {}, parse_conf_without_dns)


def _is_only_node(name: str) -> bool:
    config = parse_conf_without_dns(_loaded_conf().text)
    return config.own.engine == "embedded" and len(config.nodelist) == 1 and _is_this_host(name)


def _is_this_host(name: str) -> bool:
    own = cluster_members.host_name()
    return name in (own, own.partition(".")[0])


def _undo_init(session: CommandContext, *, is_agreed: bool) -> bool:
    name = cluster_members.host_name()
    question, remedy = (
        f"{name} is the only node. Stop its resources and end the cluster",
        f"crm cluster remove {quoted(name)} --yes",
    )
    if not is_agreed and not session.output.require_confirmation(question, "cluster", remedy):
        return False
    return _forget_cluster(session)


def _is_stopped_member() -> bool:
    """Return True if this host's engine is stopped. That includes a removed host, which has set corosync.conf aside."""
    has_left = os.path.exists(_REMOVED_CONFIG_FILE) and not os.path.exists(CONFIG_FILE)
    return (has_left or _has_embedded_engine()) and not is_engine_running()


def _has_embedded_engine() -> bool:
    return parse_conf_without_dns(read_corosync_conf()).own.engine == "embedded"


def _other_online_node(session: CommandContext) -> str:
    """Return the name of another node that could remove this one, or "" if there is none."""
    if not _has_embedded_engine():
        return ""
    nodes = session.cluster.status()["situation"]["nodes"]
    online = (str(node["name"]) for node in nodes if node["kind"] == "member" and node["online"])
    return next((name for name in online if not _is_this_host(name)), "")


def _leave_through(session: CommandContext, other: str) -> bool:
    """Let the node `other` remove this one. A node that has left could not change the files of the remaining ones."""
    name = str(session.cluster.status()["local_node"])
    command = f"crm cluster remove {quoted(name)} --yes"
    (done,) = run_command_on_nodes((other,), "", command)
    if done.code:
        why = done.err or f"exit code {done.code}"
        raise Refused(error("cluster.remove-self", f"{other} has not removed {name}", why, f"run there: {command}"))
    return _forget_cluster(session)


def _forget_cluster(session: CommandContext) -> bool:
    cluster_members.reset_host(session)
    set_pacemaker_files_aside(session.output)
    session.output.write(f"{cluster_members.host_name()} belongs to no cluster any more.")
    return True


def _is_removal_unfinished(session: CommandContext, name: str) -> bool:
    """Return True if an interrupted removal left the node in the CIB after deleting it from the nodelist."""
    config = parse_conf_without_dns(_loaded_conf().text)
    listed = {word for node in config.nodelist for word in (node.name, str(node.id))}
    with contextlib.suppress(Refused):
        for node in session.cluster.status()["situation"]["nodes"]:
            if node["name"] == name and node["kind"] == "member":
                return config.own.engine == "embedded" and listed.isdisjoint((name, str(node["id"])))
    return False


def _plan_removal(session: CommandContext, name: str) -> _Removal:
    """Find the node `name` in corosync.conf. Raise Refused if this host cannot remove it."""
    text, unloaded = _loaded_conf()
    for new in (each for each in unloaded if each.name == name):
        text = with_node_section(text, parse_conf_without_dns(text), new.section, new.votes)
    config = parse_conf_without_dns(text)
    if config.own.engine != "embedded":
        why = f"{config.own.engine} is the cluster layer, and has a nodelist of its own"
        raise Refused(error("cluster.other-layer", f"{name} cannot be removed from here", why, "docs/engines.md"))
    node = find_node(config, node_id_of(session.cluster, name))
    name = node.name or name
    if _is_this_host(name):
        remedy = "run it on another node, or add --force to do that over ssh; to end the cluster, remove the other nodes first"
        if not is_engine_running():
            remedy = f"run it on another node; if all are stopped for good: crm --force cluster remove {quoted(name)}"
        raise Refused(error("cluster.remove-self", f"{name} is this host, and cannot remove itself", "", remedy))
    removal = _Removal(
        node, name, without_node(text, config, str(node.id)), tuple(each for each in unloaded if each.name != name)
    )
    # The last step needs the manager, so this also fails early if it does not run.
    if unmanaged := [str(each["id"]) for each in _resources_on(session, name) if not each["managed"]]:
        why = f"{', '.join(unmanaged)} would keep running there, unmanaged or in maintenance, and could then start a second time"
        remedy = f"end that first; this says how: crm resource why {quoted(unmanaged[0])}"
        raise Refused(error("cluster.not-removable", f"{name} cannot be removed now", why, remedy))
    rows = read_data_copies(session.cluster.cib()).by_resource
    if waiting := [resource for resource, row in rows.items() if name in row.silent]:
        why = f"it may have the newest data of {', '.join(waiting)}, and its removal would promote the replica"
        remedy = f"start {name}; or first give that data up, as crm resource why {quoted(waiting[0])} says"
        raise Refused(error("cluster.not-removable", f"{name} cannot be removed now", why, remedy))
    return removal


def _resources_on(session: CommandContext, name: str) -> list[ResourceJson]:
    """Return the primitives that run on the node `name`, or may still run there."""
    return [each for each in session.cluster.resources() if not each.get("children") and name in each["nodes"]]


def _remove_node(session: CommandContext, name: str, *, is_agreed: bool) -> bool:
    """Move a node's resources away, make it leave the cluster, and delete it from the configuration of all members."""
    removal = _plan_removal(session, name)
    is_witness = removal.node.is_witness
    # The CIB does not list a node that has never joined.
    is_in_cib = any(
        node["name"] == removal.name or str(node["id"]) == str(removal.node.id)
        for node in session.cluster.status()["situation"]["nodes"]
    )
    if _is_member(removal.node):
        _refuse_if_rest_cannot_finish(removal)
        question = f"Remove the witness {removal.name}" if is_witness else f"Stop everything on {removal.name} and remove it"
        remedy = f"{removal.name} is online; if you mean that, add --yes"
        if not is_agreed and not session.output.require_confirmation(question, "cluster", remedy):
            return False
        if not is_witness and not _move_resources_away(session, removal.name):
            return False
        _expel_node(session, removal)
    elif not is_agreed and not _confirm_removal_of_lost_node(session, removal.name):
        return False
    replace_corosync_conf_on_members(session, removal.conf_after)
    _add_unloaded_nodes(session, removal)
    if is_witness and parse_conf_without_dns(removal.conf_after).quorum.two_node:
        allow_lone_boot(session)
    if is_witness or not is_in_cib:
        _report_removal(session, removal.name, has_secrets=not is_witness)
        return True
    _delete_node_from_cib(session, removal.name)
    command = f"crm --force cluster remove {quoted(removal.name)}"
    if not _run_on_removed_host(removal, command):
        session.output.info(f"{removal.name} may still start the cluster's services when it boots. Run there: {command}")
    return True


def _confirm_removal_of_lost_node(session: CommandContext, name: str) -> bool:
    """Return True if the offline node may go. Ask first if it awaits its fencing, because its removal confirms that it is off."""
    left = ", ".join(str(each["id"]) for each in _resources_on(session, name))
    if not left:
        return True
    session.output.write(f"{name} is not fenced, and may still run {left}. After its removal, that starts elsewhere too.")
    remedy = "if you know that it is off, add --yes"
    return session.output.require_confirmation(f"Are you sure that {name} is off", "cluster", remedy)


def _add_unloaded_nodes(session: CommandContext, removal: _Removal) -> None:
    """Add the nodes that only the file had, one at a time. One that cannot be added yet does not undo the removal."""
    text = removal.conf_after
    for node in removal.unloaded:
        with_node = with_node_section(text, parse_conf_without_dns(text), node.section, node.votes)
        try:
            replace_corosync_conf_on_members(session, with_node)
        except Refused as refused:
            what = f"{node.name} was only in corosync.conf, and is not added"
            session.output.say(warning("cluster.not-added", what, refused.reports[0].why, "add it with: crm cluster invite"))
        else:
            text = with_node
            session.output.write(f"{node.name}, which was only in corosync.conf, is now a node of this cluster.")


def _run_on_removed_host(removal: _Removal, command: str) -> bool:
    """Run a command on the removed host over ssh, and return True if it has succeeded.

    The name of a dead node may belong to another host by now. So the host's corosync.conf must first show that it was this node.
    """
    with contextlib.suppress(Refused):
        (shown,) = run_command_on_nodes((removal.name,), "", f"cat {quoted(CONFIG_FILE)} || cat {quoted(_REMOVED_CONFIG_FILE)}")
        if shown.code:
            return False
        theirs, ours = parse_conf_without_dns(shown.out.decode(errors="replace")), parse_conf_without_dns(removal.conf_after)
        lists_node = any((node.id, node.addresses) == (removal.node.id, removal.node.addresses) for node in theirs.nodelist)
        if lists_node and theirs.totem.cluster_name == ours.totem.cluster_name:
            return not run_command_on_nodes((removal.name,), "", command)[0].code
    return False


def _refuse_if_rest_cannot_finish(removal: _Removal) -> None:
    """Raise Refused if the other members could not change corosync.conf, or would lose quorum, once the node has left."""
    text = read_corosync_conf()
    if obstacle := _obstacle_to_removal(engine_status(), removal.node, parse_conf_without_dns(removal.conf_after)):
        raise Refused(error("cluster.not-removable", f"{removal.name} cannot be removed now", *obstacle))
    if _loaded_conf().text != text:
        return
    # Installing the present text changes nothing, but fails as the real change would: on a full disk, or on files that differ.
    with Connection("engine") as engine:
        engine.call("engine.change", text=text, confirm_s=0)


def _obstacle_to_removal(engine: Mapping[str, Any], node: NodeConfig, after: ClusterConfig) -> tuple[str, str] | None:
    """Return the cause and the remedy if the running `node` must not leave now. `engine` is the engine's status.

    engine/embedded/cluster_reload.py has the rules for a change of the nodelist while nodes are offline.
    """
    others = [peer for peer in engine["peers"] if peer["node"] != node.id]
    absent = " and ".join(peer["name"] or str(peer["node"]) for peer in others if not peer["member"])
    if absent and not _may_change_without_absent_nodes(engine, after):
        return f"{absent} is offline", f"start {absent}, or remove it first"
    if device := engine["device"]:
        if device["state"] == "Connected":
            return None
        status = "crm openstack third-vote status" if device.get("model") == "openstack" else "corosync-qdevice-tool -s"
        return "the third vote is not connected, so this node would lose quorum", status
    votes = sum(peer["votes"] for peer in others if peer["member"])
    if absent and votes < engine["quorum"]["votes_needed"]:
        return "the other nodes would lose quorum", f"start {absent}, or remove it first"
    return None


def _may_change_without_absent_nodes(engine: Mapping[str, Any], after: ClusterConfig) -> bool:
    remaining = sum(peer["member"] for peer in engine["peers"]) - 1
    rules = after.quorum
    has_special_rule = rules.two_node or rules.auto_tie_breaker or rules.last_man_standing or rules.allow_downscale
    has_plain_votes = rules.expected_votes is None and rules.device is None and all(node.votes == 1 for node in after.nodelist)
    return 2 * remaining > len(engine["peers"]) and has_plain_votes and not has_special_rule


def _move_resources_away(session: CommandContext, name: str) -> bool:
    """Put the node in standby, and return True once its resources have left.

    Otherwise undo the standby. Then raise Refused if a resource has stayed, or return False if the cluster is still busy.
    """
    attributes = NodeAttributes(session.cluster, "nodes")
    before = attributes.get(name, "standby")
    attributes.put([name], "standby", "on")
    is_idle = wait_until_idle(session.cluster, session.output)
    stuck = [str(each["id"]) for each in _resources_on(session, name)]
    if is_idle and not stuck:
        return True
    if before is None:
        attributes.remove([name], "standby")
    else:
        attributes.put([name], "standby", before)
    if is_idle:
        what, why = f"{name} is not removed", f"{', '.join(stuck)} did not stop there"
        raise Refused(error("cluster.not-removable", what, why, f"crm resource why {quoted(stuck[0])}"))
    return False


def _expel_node(session: CommandContext, removal: _Removal) -> None:
    """Make the node leave, and wait until both the engine and the manager know that it has."""
    with Connection("engine") as engine:
        engine.call("engine.adjust", adjust="kill", node=removal.node.id, value=KILL_REASON_NODE_REMOVED)
    until_s = time.monotonic() + EXPELLED_NODE_LEAVE_TIMEOUT_S
    while _is_member(removal.node) or _is_online(session, removal.name):
        if time.monotonic() > until_s:
            what = f"{removal.name} has not left within {EXPELLED_NODE_LEAVE_TIMEOUT_S:g} s"
            raise Refused(error("cluster.not-left", what, "", "stop it there, then run this again"))
        time.sleep(0.1)


def _delete_node_from_cib(session: CommandContext, name: str) -> None:
    session.cluster.call("node.forget", node=name)
    _report_removal(session, name)


def _report_removal(session: CommandContext, name: str, *, has_secrets: bool = True) -> None:
    session.output.write(f"{name} is no longer a node of this cluster.")
    note_holder_of_key(name)
    session.output.info(f"the disk of {name} still holds the cluster's key: crm cluster rotate-key begin creates a new one")
    for database in scripted_databases(session.cluster.configuration()) if has_secrets else ():
        if database.protection == SECRET_FILE_PLACEHOLDER:
            session.output.info(
                f"it also holds the keys of {database.id}: crm database secure {quoted(database.id)} replaces them"
            )
    is_pair = parse_conf_without_dns(read_corosync_conf()).quorum.two_node
    if is_pair and (risk := split_brain_warning(session.cluster.configuration().root, is_two_node=True)):
        session.output.say(risk)


def allow_lone_boot(session: CommandContext) -> None:
    """Let a host that boots alone serve the addresses. A third vote may have ended the no-quorum-policy that allowed that."""
    root = session.cluster.configuration().root
    policy, choice = (option_value_in_section(root, "crm_config", name) for name in ("no-quorum-policy", "lone-boot"))
    if policy != "ignore" and choice is None:
        pair = '<nvpair id="cib-bootstrap-options-lone-boot" name="lone-boot" value="serve"/>'
        options = f'<cluster_property_set id="cib-bootstrap-options">{pair}</cluster_property_set>'
        session.cluster.apply([{"kind": "modify", "scope": "crm_config", "xml": options, "allow_create": True}])
        session.output.info("lone-boot is now serve, so a host that boots alone takes the failover IPs, and services wait")


def _is_member(node: NodeConfig) -> bool:
    with Connection("engine") as engine:
        peers = engine.call("engine.status")["status"]["peers"]
    return any(peer["node"] == node.id and peer["member"] for peer in peers)


def _is_online(session: CommandContext, name: str) -> bool:
    """Return True if the manager shows the node as online, or is too busy with the change of membership to answer."""
    try:
        return any(node["name"] == name and node["online"] for node in session.cluster.status()["situation"]["nodes"])
    except Refused:
        return True
