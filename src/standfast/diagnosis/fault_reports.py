"""Reports network faults, clock skew, disk problems and slow operations for `crm status`, the web page and the exporter.

The engine diagnoses the network faults (engine/embedded/network_faults.py). It identifies a node by its address if
corosync.conf has no name for it, so this module substitutes the cluster's node names.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.cluster_status import ObservedClusterState, OperationStatus
from standfast.base.durations import format_duration
from standfast.base.node_attributes import DISK_FULL_ATTRIBUTE
from standfast.base.quoting import quoted
from standfast.base.report import Report, Severity
from standfast.diagnosis.engine_facts import EngineFacts, EngineFault, ObservedTraffic
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.explain.explanation import Advice
from standfast.scheduler.cluster_options import OUT_OF_CLUSTER_ATTRIBUTE

if TYPE_CHECKING:
    from standfast.base.status_reply import StatusReply

MS_PER_MINUTE = 60_000
NETWORK_FAULTS_SHOWN_MAX = 10
"""The maximum number of network faults shown. One failed switch can cause a fault for every node and link."""
CLOCK_SKEW_WARNING_THRESHOLD_S = 60
"""The smallest difference between the nodes' clocks that causes a warning.

Message delays make the measurement wrong by a few seconds. Unsynchronised clocks drift a minute apart within weeks.
"""
SET_CLOCKS_REMEDY = "date shows which clock is wrong; there: timedatectl set-ntp true, or chronyc makestep"
SLOW_OPERATION_THRESHOLD_S = 10
OP_STATUS_PENDING = -1
"""The op-status of an operation that is still running."""

RUNS_WITHOUT_QUORUM_TEXT = "services keep running without quorum, because no-quorum-policy is ignore"
UNSUPERVISED_SERVICES_TEXT = "it has released its failover IPs, but its other services are not stopped and may run twice"
REJOIN_OUTCOME_TEXT = "rejoins; if a service runs twice, the surplus copy is stopped"
CONF_FILE = "/etc/corosync/corosync.conf"


def node_name_by_id(status: StatusReply) -> dict[str, str]:
    """Return each node's name by its id, from the manager's status reply."""
    return {str(node["id"]): str(node["name"]) for node in status["situation"]["nodes"]}


def faults_of_absent_nodes(engine: EngineFacts) -> dict[str, EngineFault]:
    """Return the engine's fault or notice about each node that is not a member, by node id."""
    members = {peer.node for peer in engine.peers if peer.member}
    known = (*engine.notices, *engine.faults)
    return {str(fault.node): fault for fault in known if fault.node not in members and fault.code != "quorum.none"}


def absent_node_ids_by_address(engine: EngineFacts) -> dict[str, str]:
    """Map the first address of each node that is not a member to its node id."""
    absent = [peer for peer in engine.peers if not peer.member and peer.node != engine.local]
    return {peer.first_address: str(peer.node) for peer in absent if peer.links}


def seconds_until_rejoin_by_node_id(engine: EngineFacts) -> dict[str, int]:
    """Return, by node id, how many more seconds each flapping node must stay reachable before it may rejoin."""
    return {str(peer.node): 1 + peer.probation_ms // 1000 for peer in engine.peers if peer.probation_ms}


class PartitionCause(NamedTuple):
    """A known reason, such as a firewall, why this node has lost contact with `nodes` although their hosts are up.

    If `are_members` is True, those nodes are still cluster members and their votes still count.
    """

    ids: tuple[str, ...]
    nodes: tuple[str, ...]
    cause: str
    why: str
    advice: Advice
    are_members: bool = False


def partition_causes(status: StatusReply, engine: EngineFacts) -> Iterator[PartitionCause]:
    """Yield the known reasons why other nodes are out of contact: a stopped manager, another key or port, no route, a firewall.

    The evidence is the cluster engine's list of faults, and what the manager saw of this host's traffic and firewall.
    """
    for name in status.get("without_manager") or ():
        why = f"its host is up and still votes; {UNSUPERVISED_SERVICES_TEXT}"
        advice = Advice(
            commands=(f"crm cluster start {quoted(name)}",), outcome=f"a new manager starts, and {name} {REJOIN_OUTCOME_TEXT}"
        )
        yield PartitionCause((), (name,), f"the manager of {name} has stopped or hangs", why, advice, are_members=True)
    if not absent_node_ids_by_address(engine):
        return
    names, absences, wire = node_name_by_id(status), faults_of_absent_nodes(engine), engine.traffic or ObservedTraffic()
    here, port, sent_to = status["local_node"], wire.port, wire.sent_to
    kinds: dict[str, dict[str, str]] = {}
    for host, node in absent_node_ids_by_address(engine).items():
        kind = absences[node].code if node in absences else ""
        if host in wire.unrouted:
            kind = "route"
        elif kind != "links.other-key" and host in sent_to:
            kind = "port" if sent_to[host] != port else "firewall" if wire.dropped else kind
        kinds.setdefault(kind, {})[host] = node

    for kind, hosts in kinds.items():
        ids, nodes = tuple(hosts.values()), tuple(sorted(names.get(node) or host for host, node in hosts.items()))
        who = english_list(nodes)
        if kind == "links.other-key":
            advice = _advice_to_copy_file(engine.key_file, hosts, engine, is_quorate=status["quorate"])
            cause = f"the authkey of {who} differs from that of {here}"
            yield PartitionCause(ids, nodes, cause, "", advice)
        elif kind == "route":
            advice = Advice(
                f"restore the addresses and routes of {here}, for example by restarting its network",
                no_command="only the host's network configuration knows them",
            )
            why = f"datagrams from {english_list(list(hosts))} arrive, but {here} cannot answer"
            yield PartitionCause(ids, nodes, f"{here} has no route to {who}", why, advice)
        elif kind == "port":
            cause = f"the port (mcastport) in corosync.conf of {who} differs from that of {here}"
            why = f"it is {english_list(sorted({str(sent_to[host]) for host in hosts}))} there and {port} here"
            advice = _advice_to_copy_file(CONF_FILE, hosts, engine, is_quorate=status["quorate"])
            yield PartitionCause(ids, nodes, cause, why, advice)
        elif kind == "firewall":
            cause = f"the firewall of {here} drops UDP port {port} ({english_list(wire.dropped)})"
            yield PartitionCause(ids, nodes, cause, "", _advice_to_open_firewall_port(wire.openings, port))
        elif kind == "links.deaf-peer" and engine.traffic:
            cause = f"a firewall on {who}, or on the way there, drops UDP port {port}"
            why = f"datagrams from there arrive, and those that {here} sends do not"
            yield PartitionCause(ids, nodes, cause, why, advice_to_run_doctor_on(hosts))
        elif kind == "links.port-silent" and engine.traffic and not hosts.keys() & sent_to:
            cause = f"a firewall on {who} drops UDP port {port}, or the cluster hangs there"
            yield PartitionCause(
                ids, nodes, cause, "it answers ping, but no traffic arrives from that port", advice_to_run_doctor_on(hosts)
            )


def advice_to_run_doctor_on(hosts: Iterable[str]) -> Advice:
    """Return the advice to run `crm doctor` on these hosts, because only a host itself can inspect its firewall and files."""
    outcome = "it names the cause on that host, and prints the commands that fix it"
    return Advice(commands=tuple(f"ssh {quoted(host)} crm doctor" for host in hosts), outcome=outcome)


def _advice_to_open_firewall_port(commands: Sequence[str], port: object) -> Advice:
    if not commands:
        return Advice(f"open UDP port {port}, and check rp_filter", no_command="neither nft nor iptables shows what drops it")
    is_saved = all(command.startswith(("ufw", "firewall-cmd")) for command in commands)
    outcome = "the nodes meet again" + ("" if is_saved else "; save the rule too, so that it survives a reboot")
    return Advice(commands=tuple(commands), outcome=outcome)


def _advice_to_copy_file(file: str, hosts: Mapping[str, str], engine: EngineFacts, *, is_quorate: bool) -> Advice:
    """Return the advice to copy `file` from the partition with quorum to the nodes without quorum.

    `hosts` has the ids of the nodes whose file differs from the local one, by address.

    Both sides may have quorum, or neither, and then they advise opposite directions. This node cannot see that. So the larger
    side, or else the one with the lowest id, is the source in case of doubt, and advice to the contrary defers to the other side.
    """
    own, others = {engine.local, *(peer.node for peer in engine.peers if peer.member)}, {*map(int, hosts.values())}
    is_source_in_doubt = (-len(own), min(own)) < (-len(others), min(others))
    first = ""
    if is_source_in_doubt != is_quorate:
        first = f"run crm doctor on {next(iter(hosts))} too. If it advises copying in the other direction, follow only that"
    outcome = "the nodes meet again; services that run on a restarted node stop there"
    places = {host: f"[{host}]:{file}" if ":" in host else f"{host}:{file}" for host in hosts}
    if not is_quorate:
        return Advice(first, (f"scp -p {quoted(next(iter(places.values())))} {quoted(file)}", "crm cluster restart"), outcome)
    commands = [
        each
        for host, place in places.items()
        for each in (f"scp -p {quoted(file)} {quoted(place)}", f"ssh {quoted(host)} crm cluster restart")
    ]
    return Advice(first, tuple(commands), outcome)


def failed_fencings(status: StatusReply, *, is_unfencing: bool = False) -> dict[str, str]:
    """Return why the last attempt has failed, for each node that waits to be fenced, or with `is_unfencing` to be unfenced."""
    found = {}
    for node in status["situation"]["nodes"]:
        records = (each for each in status.get("fencing", ()) if (each["action"] == "on") == is_unfencing)
        own = [each for each in records if each["target"] == node["name"]]  # The newest comes first.
        last = next((each for each in own if each["phase"] != "pending" and each.get("start") == own[0].get("start")), None)
        is_waiting = node["online"] and not node["resources_running"] if is_unfencing else node["unclean"]
        if is_waiting and last is not None and last["phase"] == "failed":
            found[node["name"]] = last["reason"] or "the device gave no reason"
    return found


def is_being_fenced(status: StatusReply, node: str) -> bool:
    """Return True while the first attempt to fence the node is under way, or only waits for the end of a grace period."""
    if status["quorate"] and node in status.get("in_grace_period", ()):
        return True
    is_pending = any((each["target"], each["phase"]) == (node, "pending") for each in status.get("fencing", ()))
    return is_pending and node not in failed_fencings(status)


def no_quorum_policy_from_status(status: StatusReply) -> str:
    """Return the no-quorum-policy that is in force. A node that has lost its Corosync or etcd stops despite the option."""
    if any(OUT_OF_CLUSTER_ATTRIBUTE in dict(node["attributes"]) for node in status["situation"]["nodes"]):
        return "stop"
    return str(dict(status["situation"]["options"]).get("no-quorum-policy", ""))


def network_fault_reports(
    engine: EngineFacts, node_names_by_id: Mapping[str, str], no_quorum_policy: str = ""
) -> tuple[Report, ...]:
    """Return a report for each network fault that the cluster engine has found, up to NETWORK_FAULTS_SHOWN_MAX."""
    faults = engine.faults
    names = {peer.name or peer.first_address: node_names_by_id.get(str(peer.node), "") for peer in engine.peers}
    known = {called: name for called, name in names.items() if called and name and name != called}
    shown = [_report_with_node_names(each, known) for each in faults[:NETWORK_FAULTS_SHOWN_MAX]]
    # Reword the report of lost quorum, because the engine's text assumes that services stop without quorum.
    if no_quorum_policy == "ignore":
        # Starting the missing nodes does not help if one runs too old a release, so keep the engine's remedy then.
        is_too_old = any(each.code == "links.old-release" for each in faults)
        remedy = "to have a spare node again, start the missing ones"
        shown = [
            Report(each.code, Severity.INFO, RUNS_WITHOUT_QUORUM_TEXT, "", each.remedy if is_too_old else remedy)
            if each.code == "quorum.none"
            else each
            for each in shown
        ]
    if len(faults) > NETWORK_FAULTS_SHOWN_MAX:
        more = f"{len(faults) - NETWORK_FAULTS_SHOWN_MAX} more faults between the nodes"
        shown.append(Report("links.more", Severity.WARNING, more, "", "corosync-cfgtool -s shows all links"))
    return tuple(shown)


def disk_faults_of_nodes(status: StatusReply) -> Iterator[tuple[str, Report]]:
    """Yield the name of each node whose disk is full or unwritable, with the report about that."""
    for node in status.get("situation", {}).get("nodes", ()):
        if folder := dict(node["attributes"]).get(DISK_FULL_ATTRIBUTE):
            name = node["name"]
            why = "once its reserve is used up, that node can't save changes of the configuration"
            remedy = f"free space on {name} (du -xh -d2 /var | sort -h shows what takes it); the cluster detects it automatically"
            yield name, Report("cib.disk-full", Severity.WARNING, f"the disk under {folder} on {name} is full", why, remedy)
    for name, reason in status.get("without_journal", {}).items():
        why = f"{reason}: " * bool(reason) + "it will forget all further changes when it restarts"
        remedy = f"repair the disk of {name} (dmesg, df /var/lib/standfast); writing resumes automatically"
        yield name, Report("cib.no-journal", Severity.ERROR, f"{name} cannot write the configuration to its disk", why, remedy)


def _report_with_node_names(fault: EngineFault, names: Mapping[str, str]) -> Report:
    what, why, remedy = _fault_headline(fault), fault.why, fault.remedy
    # The report of lost quorum uses addresses only to name nodes, so replace every address with the node's name.
    if fault.code == "quorum.none":
        what, why, remedy = (_replace_engine_names_with_cib_names(text, names, 0) for text in (what, why, remedy))
    # Replace only the first occurrence of a node's address with the node's name.
    # Later occurrences, and those in the remedy, refer to the address itself.
    elif fault.code != "links.address-taken":
        what, why = (_replace_engine_names_with_cib_names(text, names, 1) for text in (what, why))
    return Report(fault.code, Severity(fault.severity), what, why, remedy)


def _replace_engine_names_with_cib_names(text: str, names: Mapping[str, str], count: int) -> str:
    """Replace each node's address or corosync.conf name in a message of the cluster engine with the node's name in the CIB.

    `names` maps what the engine calls a node to its name in the CIB. Each is replaced at most `count` times, or everywhere if
    `count` is 0.
    """
    for called, name in names.items():
        text = re.sub(rf"(?<![\w.:-]){re.escape(called)}(?![\w-]|[.:]\w)", name.replace("\\", ""), text, count=count)
    return text


def _fault_headline(fault: EngineFault) -> str:
    minutes = fault.lasts_ms // MS_PER_MINUTE
    if not minutes:
        return fault.what
    hours, rest = divmod(minutes, 60)
    return f"{fault.what}, for {f'{hours} h {rest} min' if hours else f'{minutes} min'}"


def clock_skew_warnings(status: StatusReply) -> Iterator[str]:
    """Yield a warning for each node whose clock is at least CLOCK_SKEW_WARNING_THRESHOLD_S away from the median clock."""
    ahead_s: Mapping[str, int] = status.get("clocks_ahead_s") or {}
    names = sorted(ahead_s, key=lambda name: (ahead_s[name], name))
    middle = names[(len(names) - 1) // 2] if names else ""
    for name in names:
        # Round to minutes, because message delays make the seconds unreliable.
        apart_s = round((ahead_s[name] - ahead_s[middle]) / 60) * 60
        if abs(apart_s) >= CLOCK_SKEW_WARNING_THRESHOLD_S:
            way = "ahead of" if apart_s > 0 else "behind"
            yield (
                f"the clock of {name} is {format_duration(abs(apart_s) * 1000)} {way} that of {middle}: "
                "failure-timeout, rules with dates and crm history go wrong"
            )


def running_operations(situation: ObservedClusterState) -> list[OperationStatus]:
    """Return the one-shot operations that are running. Those on lost nodes never finish, and nothing waits for them."""
    lost = {node.name for node in situation.nodes if not node.online}
    return [
        each
        for each in situation.operations
        if each.status == OP_STATUS_PENDING and not each.interval_ms and each.node not in lost
    ]


def slow_operation_warnings(status: StatusReply, situation: ObservedClusterState) -> Iterator[str]:
    """Yield a warning for each one-shot operation that has been running for at least SLOW_OPERATION_THRESHOLD_S."""
    for each in (each for each in running_operations(situation) if each.last_rc_change_s):
        now_s = status["now_s"] + (status.get("clocks_ahead_s") or {}).get(each.node, 0)
        taken_s = now_s - each.last_rc_change_s
        if taken_s >= SLOW_OPERATION_THRESHOLD_S:
            what = f"{each.task} of {each.resource} on {each.node} is slow: {format_duration(1000 * taken_s)} so far"
            yield f"{what}; what depends on it waits until its timeout"
