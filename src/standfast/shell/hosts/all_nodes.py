"""The `crm cluster` commands that concern all nodes: start and stop over ssh, `rename` and `upgrade`.

`upgrade` shows each node's protocol level (version), which base/releases.py explains.
"""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterator, Sequence
from typing import Any

from standfast import __version__
from standfast.base.quoting import quoted
from standfast.base.releases import NEWEST_PROTOCOL_LEVEL
from standfast.base.report import Refused, Report, Severity, error, notice, warning
from standfast.base.unknown_names import no_such_node
from standfast.client.daemon_connection import engine_status
from standfast.client.local_files import CONFIG_FILE
from standfast.config.corosync_conf_edit import set_value
from standfast.diagnosis.engine_facts import EngineFacts
from standfast.shell.command_context import CommandContext
from standfast.shell.hosts.other_nodes import (
    copy_file_to_nodes,
    is_engine_running,
    print_node_results,
    run_command_on_nodes,
    selected_nodes_and_local_name,
)
from standfast.shell.levels.corosync import (
    parse_conf_without_dns,
    read_cluster_config,
    read_corosync_conf,
    write_corosync_conf,
)

ALL, NOW = "--all", "--now"


def run_cluster_command_on_nodes(session: CommandContext, verb: str, words: Sequence[str]) -> bool:
    """Run `crm cluster VERB` over ssh on the named nodes, or with --all on every node in corosync.conf but a witness.

    The cluster need not be running. Restarts go one node at a time, so that resources can move, and stop at the first failure.
    """
    known, local = _configured_node_names(session)
    names = [word for word in words if word not in (ALL, NOW)]
    for name in names:
        if name not in known:
            raise no_such_node("shell.no-node", name, known)
    nodes = _without_witness(session, known) if ALL in words else tuple(dict.fromkeys(names))
    flag = f" {NOW}" if NOW in words else ""
    # The user has already agreed to the whole. A single node would refuse to stop if the others then lose their quorum.
    command = f"crm cluster {verb}{flag}" if verb in ("start", "enable") else f"crm --force cluster {verb}{flag}"
    if verb != "restart":
        return print_node_results(session, run_command_on_nodes(nodes, local, command))
    return _restart_one_at_a_time(session, nodes, local, command)


def _restart_one_at_a_time(session: CommandContext, nodes: Sequence[str], local: str, command: str) -> bool:
    """Restart each node, and wait until the cluster is as fit as before. Return False at the first failure.

    A restart is also the remedy for a cluster that is broken or stopped, so what was wrong before it holds nothing up.
    """
    from standfast.base.roll_record import STEP_TIMEOUT_S_DEFAULT
    from standfast.shell.hosts import takeover_gate

    for place, node in enumerate(nodes, 1):
        tolerated = takeover_gate.present_obstacle_keys(session)
        if not print_node_results(session, run_command_on_nodes((node,), local, command)):
            return False
        if tolerated is None:
            continue
        session.output.progress(f"Waiting until {node} could take over")
        if reason := takeover_gate.wait_until_no_worse(session, node, tolerated, STEP_TIMEOUT_S_DEFAULT):
            remaining = shlex.join(("crm", "cluster", "restart", *nodes[place:]))
            remedy = f"mend what crm doctor finds. To go on: {remaining}" if nodes[place:] else "crm doctor"
            raise Refused(error("cluster.not-fit", f"the cluster has not recovered from the restart of {node}", reason, remedy))
    return True


def _without_witness(session: CommandContext, names: Sequence[str]) -> tuple[str, ...]:
    """Return the names without the witness, and say so. It runs no resource, and may be a container without ssh."""
    witnesses = [node.name for node in read_cluster_config().nodelist if node.is_witness]
    for name in witnesses:
        session.output.info(f"the witness {name} is left alone: to reach it over ssh, name it in place of {ALL}")
    return tuple(name for name in names if name not in witnesses)


def _configured_node_names(session: CommandContext) -> tuple[Sequence[str], str]:
    """Return the node names in corosync.conf, and this host's name. If names are missing there, ask the running cluster."""
    try:
        nodes = read_cluster_config().nodelist
    except OSError as fault:
        raise Refused(error("shell.file", "corosync.conf cannot be read", fault.strerror or str(fault))) from fault
    nameless = [str(node.id) for node in nodes if not node.name]
    if nameless and is_engine_running():
        return selected_nodes_and_local_name(session.cluster, ())
    if nameless:
        what = f"node {', '.join(nameless)} has no name in corosync.conf, so it cannot be reached by name"
        raise Refused(error("shell.no-name", what, "", "add name: to each node of the nodelist"))
    host = os.uname().nodename
    names = [node.name for node in nodes]
    return names, host if host in names else host.partition(".")[0]


def rename_cluster(session: CommandContext, name: str) -> bool:
    """Rename the cluster on all nodes. Change nothing if a node is unreachable.

    All nodes are restarted, because the encryption keys depend on the name. If the cluster is down, assume that an earlier
    rename was interrupted, and run the remaining steps.
    """
    text = read_corosync_conf()
    new = set_value(text, "totem.cluster_name", name)
    config = parse_conf_without_dns(new)
    is_up = is_engine_running()
    if is_up and parse_conf_without_dns(text).totem.cluster_name == name:
        remedy = "if a node is missing: crm cluster start --all"
        raise Refused(error("cluster.renamed", f"the cluster is already called {name}", "", remedy))
    if config.quorum.device is not None:
        remedy = "remove quorum.device first (crm corosync edit), and set it up again for the new name"
        what = "the quorum device knows the cluster by its name"
        raise Refused(error("cluster.renamed", what, "so does its certificate", remedy))

    if witness := next((node for node in config.nodelist if node.is_witness), None):
        remedy = f"crm cluster remove {quoted(witness.name)}, and invite it again afterwards"
        raise Refused(error("cluster.renamed", "the witness knows the cluster by its name", "", remedy))

    nodes, local = selected_nodes_and_local_name(session.cluster, ()) if is_up else _configured_node_names(session)
    if not print_node_results(session, [done for done in run_command_on_nodes(nodes, local, "true") if done.code]):
        raise Refused(error("cluster.renamed", "nothing was changed", "a node with the old name could not talk to the others"))

    session.output.write(f"Every service stops on {', '.join(nodes)}, and starts again in the cluster {name}.")
    if not session.options.is_forced and not session.output.require_confirmation(
        "Go on", "cluster", f"crm -F cluster rename {quoted(name)}"
    ):
        return False
    if not print_node_results(session, run_command_on_nodes(nodes, local, "crm --force cluster stop")):
        remedy = "fix that, then crm cluster start --all, and try again"
        raise Refused(error("cluster.renamed", "corosync.conf still has the old name", "not every node has stopped", remedy))

    write_corosync_conf(new)
    if not print_node_results(session, copy_file_to_nodes([node for node in nodes if node != local], CONFIG_FILE)):
        remedy = f"copy {CONFIG_FILE} of this host to the nodes above, then crm cluster start --all"
        raise Refused(error("cluster.renamed", "not every node has the new name, and the cluster is down", "", remedy))

    return print_node_results(session, run_command_on_nodes(nodes, local, "crm cluster start"))


def show_releases(session: CommandContext) -> bool:
    """Print each node's Standfast release and the state of the rolling upgrade.

    Return False if the cluster refuses to admit a node because that node's release is too old.
    """
    answer = session.cluster.call("releases")
    engine = engine_status()
    nodes = [_NodeRelease(each, engine) for each in answer["nodes"]]
    level = int(engine.get("level") or answer["level"])
    old_witnesses = [peer.name for peer in EngineFacts.from_json(engine).witnesses if peer.level < NEWEST_PROTOCOL_LEVEL]
    reports = tuple(_rolling_upgrade_reports(nodes, old_witnesses, level))
    if session.options.wants_json:
        rows = [{"node": node.name, "release": node.release, "level": node.level, "state": node.state(level)} for node in nodes]
        said = [{**report._asdict(), "severity": report.severity.value} for report in reports]
        session.write_json({"level": level, "newest_level": NEWEST_PROTOCOL_LEVEL, "nodes": rows, "reports": said})
    else:
        table = [(node.name, node.release or "-", node.level or f"- ({node.state(level)})") for node in nodes]
        name_width = max([24, *(len(node.name) for node in nodes)])
        release_width = max([10, *(len(node.release) for node in nodes)])
        for name, release, known in [("Node", "Release", "Level"), *table]:
            session.output.write(f"{name:<{name_width}} {release:<{release_width}} {known}")
        for report in reports:
            session.output.write(report.as_one_line())
    return all(report.severity is not Severity.WARNING for report in reports)


class _NodeRelease:
    """The Standfast release that one node runs, and the version (`level`) of the cluster protocol that it speaks."""

    def __init__(self, manager: dict[str, Any], engine: dict[str, Any]) -> None:
        """Collect a node's release and protocol version from two sources.

        `manager` is the node's entry in the cluster manager's reply to the `releases` API call. `engine` is the status of the
        local membership engine, which also knows the protocol version of nodes that are not members.
        """
        self.name, self.release, self.level = str(manager["node"]), str(manager["release"]), int(manager["level"])
        peers = [peer for peer in engine.get("peers", ()) if manager["id"] == peer["node"]]
        self._engine_level = int(peers[0]["level"]) if peers and not peers[0]["member"] else 0

    def state(self, level: int) -> str:
        """Return the node's state during a rolling upgrade: `online`, `away` or `refused`.

        `level` is the protocol version that the cluster uses. A running node with an older version is `refused`, because it
        may not join.
        """
        if self.release:
            return "online"
        return "refused" if 0 < self._engine_level < level else "away"


def _rolling_upgrade_reports(nodes: list[_NodeRelease], old_witnesses: list[str], level: int) -> Iterator[Report]:
    refused = [node.name for node in nodes if node.state(level) == "refused"]
    if refused:
        what = f"{', '.join(refused)}: refused, because the release there does not know level {level}"
        why = "a cluster never goes back to a lower level"
        yield warning("upgrade.refused", what, why, "install the other nodes' release there, and restart it")
    releases = sorted({node.release for node in nodes if node.release})
    if len(releases) > 1:
        yield notice("upgrade.mixed", "the nodes run different versions", ", ".join(releases), "upgrade the older nodes")
    older = [f"{node.name} ({node.release or 'away'})" for node in nodes if node.level < NEWEST_PROTOCOL_LEVEL]
    older += [f"{name} (the witness)" for name in old_witnesses]
    speaks = f"the cluster speaks level {level}"
    if level >= NEWEST_PROTOCOL_LEVEL:
        yield notice("upgrade.done", f"{speaks}, the newest that this release knows")
    elif older:
        remedy = "a node that is gone for good must be removed from the nodelist"
        yield notice("upgrade.waiting", f"{speaks} until these have release {__version__}", ", ".join(older), remedy)
    else:
        yield notice("upgrade.soon", f"{speaks} until all nodes are online together", f"all know level {NEWEST_PROTOCOL_LEVEL}")
