"""What is wrong according to the status, and what to do about it: for `crm cluster health`, `crm status` and the page."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from standfast.base import node_attributes
from standfast.base.agent_names import SUSPENDED, is_connected_again
from standfast.base.cluster_status import OperationStatus, ResourceStatus, Situation
from standfast.base.report import Refused
from standfast.compat.date_text import ctime_text
from standfast.compat.exit_codes import execution_text, ocf_text
from standfast.compat.fault_reports import (
    SET_THEM,
    WITHOUT_QUORUM,
    clocks_apart,
    fault_reports,
    faults_of,
    journal_reports,
)
from standfast.compat.status_text_resources import flags, is_disabled, is_promotable, leaves, suspended_on
from standfast.scheduler.explain.explanation import listed

if TYPE_CHECKING:
    from lxml import etree


PROMOTED = ("Promoted", "Master")
NAMED_MAX = 3
EXPLAINED_MAX = 20
"""Of more services that are down the causes are not looked for: they are the same, most likely."""


class Finding(NamedTuple):
    """What is wrong, what to do about it, and whom it is about. `at_s`: since when, where that is known."""

    what: str
    remedy: str
    resource: str = ""
    node: str = ""
    at_s: int = 0


class Lack(NamedTuple):
    """A service that is not as it should be, though nobody has stopped it. `resource` is a member of a group, or what stands in
    no group. `behind` has the cause: its whole group if none of that runs, or else the member that it waits for."""

    resource: str
    what: str
    behind: str


NOWHERE, UNLED = "runs nowhere", "has no promoted instance"


def lacks(situation: Situation) -> tuple[Lack, ...]:
    """What should run, or be promoted, and is not: the one judgement that status, health, history, page and exporter share."""
    return tuple(lack for top in situation.resources for lack in _lacks(top))


def _lacks(top: ResourceStatus) -> Iterator[Lack]:
    is_group, waits = top.kind == "group", False
    behind = top.id if is_group and not any(leaf.nodes for leaf in leaves([top])) else ""
    for each in top.children if is_group else (top,):
        found = leaves([each])
        nodes = {node for leaf in found for node in leaf.nodes}
        if any(map(is_disabled, (top, each, *found))):
            waits = waits or not nodes  # those after it in its group can't start
        elif not nodes and not each.orphaned:
            if not waits or any(leaf.failed or flags(leaf, None, "") for leaf in found):
                behind = behind or each.id
                yield Lack(each.id, NOWHERE, behind)
        elif is_promotable(each):
            promoted = sorted(node for leaf in found if leaf.role in PROMOTED for node in leaf.nodes)
            meta = dict(each.meta)
            most = meta.get("promoted-max") or meta.get("master-max") or "1"
            if not promoted:
                yield Lack(each.id, UNLED, each.id)
            elif most.isdecimal() and len(set(promoted)) > int(most):
                yield Lack(each.id, f"is promoted on {listed(promoted)} at once", each.id)


def headline(status: Mapping[str, Any], situation: Situation, problems: int) -> str:
    """The first line of the page and of `crm status`: whether everything is served. `problems` is the number of findings."""
    here, found = str(status["local_node"]), lacks(situation)
    if down := [lack.resource for lack in found if lack.what == NOWHERE]:
        place = f" on {here}, which is alone" if is_alone(status, situation) else ""
        return f"{_subject(down)} not running{place}"
    services = [each for top in situation.resources for each in (top.children if top.kind == "group" else (top,))]
    if suspended := [each.id for each in services if any(suspended_on(leaf.id, situation) for leaf in leaves([each]))]:
        return f"{here} is cut off, and does not serve {listed(suspended)}"
    if found:
        return listed([f"{lack.resource} {lack.what}" for lack in found[:NAMED_MAX]])
    if off := held_back(situation):
        word = "held back" if any(leaf.nodes for leaf in leaves(off)) else "stopped"
        runs = f"{_subject([each.id for each in off])} {word} by an administrator"
    else:
        runs = "All services are running" if services else "No services are configured"
    return f"{runs}; {problems} {'problem needs' if problems == 1 else 'problems need'} attention" if problems else runs


def _subject(names: Sequence[str]) -> str:
    if len(names) > NAMED_MAX:
        return f"{len(names)} services are"
    return f"{listed(names)} {'is' if len(names) == 1 else 'are'}"


def held_back(situation: Situation) -> list[ResourceStatus]:
    """The resources that their own target role keeps stopped or unpromoted. A stopped group stands for its members."""
    tops = situation.resources
    found = (each for top in tops for each in (top.children if top.kind == "group" and not is_disabled(top) else (top,)))
    return [each for each in found if any(map(is_disabled, (each, *leaves([each]))))]


def is_alone(status: Mapping[str, Any], situation: Situation) -> bool:
    """Whether this node knows nothing new about the others: it is no member, or the only one left."""
    others = [node for node in situation.nodes if node.kind == "member" and node.name != status["local_node"]]
    return status["local_state"] != "active" or (bool(others) and not any(node.online for node in others))


def lacking(
    status: Mapping[str, Any], situation: Situation, cib: Callable[[], etree._Element] | None = None
) -> tuple[Finding, ...]:
    """The same with causes, which the scheduler finds in the CIB. It is asked for only where something is wrong."""
    found: dict[str, list[Lack]] = {}
    for lack in lacks(situation):
        found.setdefault(lack.behind, []).append(lack)
    first = {name: some[0] for name, some in found.items()}  # a group is down because its first member is
    reasons = _reasons(status, [lack.resource for lack in first.values()][:EXPLAINED_MAX], cib) if found else {}
    shared: dict[tuple[str, str, str], list[str]] = {}
    for name, lack in first.items():
        shared.setdefault((lack.what, *reasons.get(lack.resource, ("", ""))), []).append(name)
    out = []
    for (what, why, remedy), causes in shared.items():
        names = [
            name
            for each in causes
            for name in ([lack.resource for lack in found[each]] if first[each].resource == each else [each])
        ]
        many = {NOWHERE: "run nowhere", UNLED: "have no promoted instance"}.get(what, what)
        said = f"{names[0]} {what}" if len(names) == 1 else f"{listed(names)} {many}"
        if len(names) > NAMED_MAX:
            said = f"{sum(len(found[each]) for each in causes)} services {many}"
        out.append(Finding(f"{said}: {why}" if why else said, remedy or f"crm resource why {names[0]}", names[0]))
    return tuple(out)


def _reasons(
    status: Mapping[str, Any], names: Sequence[str], cib: Callable[[], etree._Element] | None
) -> dict[str, tuple[str, str]]:
    if cib is None:
        return {}
    from standfast.scheduler.explain.explain_resource import Question, in_short  # with lxml, which takes its time

    now_s = int(status["now_s"])
    offset = datetime.fromtimestamp(now_s).astimezone().utcoffset()
    try:
        return in_short(Question(cib(), now_s, _clock, utc_offset_s=int(offset.total_seconds()) if offset else 0), names)
    except Refused:
        return {}  # a user who may not read the configuration


def lacks_fence_device(cib: etree._Element, now_s: int) -> bool:
    """Whether the cluster starts, stops and moves nothing because fencing is on without a device."""
    from standfast.scheduler.explain.explain_resource import Question

    cluster = Question(cib, now_s).unpack()
    return cluster.fencing_enabled and not cluster.have_fencing


def returning(engine: Mapping[str, Any] | None) -> dict[str, int]:
    """Nodes that came and went, are heard again, and are no members yet: by id, for how many seconds nothing may break until they
    are. `engine` is EngineStatus as JSON, None where the cluster layer does not answer tools."""
    peers = (engine or {}).get("peers", ())
    return {str(peer["node"]): 1 + peer["probation_ms"] // 1000 for peer in peers if peer.get("probation_ms")}


def _returning_sentence(node: str, seconds: int) -> str:
    """Why a node that can be reached is offline."""
    return f"{node} is heard again: it is a member in {seconds} s if nothing breaks until then, because it came and went"


def _came_back(situation: Situation) -> list[str]:
    """Why no service goes to nodes that are online. Where each half has lost the other, neither can be called the lost one."""
    online = [node for node in situation.nodes if node.online]
    calm = sorted((node for node in online if node.calm_from_s), key=lambda node: node.name)
    if len(calm) > 1 and len(calm) == len(online):
        names, until = " and ".join(node.name for node in calm), _clock(max(node.calm_from_s for node in calm))
        what = f"{names} had lost each other: services stay where they are until {until}"
        return [f"{what}, unless you move them (crm resource move)"]
    return [
        f"{node.name} was lost and is back: services that have another place go there from {_clock(node.calm_from_s)} on, "
        "or with crm resource move"
        for node in calm
    ]


def _clock(second: int) -> str:
    return ctime_text(second).split()[3]


def _cut_off_sentence(fault: str) -> str:
    """Why this host fences nobody."""
    return f"this host is cut off ({fault}): it fences nobody, takes over no service, and waits"


def remarks(situation: Situation, engine: Mapping[str, Any] | None) -> list[str]:
    """What `crm status` says below the nodes, where one is on its way back."""
    back_in_s, fault = returning(engine), str((engine or {}).get("cut_off") or "")
    out = [_cut_off_sentence(fault)] if fault else []
    lost = [node for node in sorted(situation.nodes, key=lambda node: node.name) if not node.online and node.id in back_in_s]
    out += [_returning_sentence(node.name, back_in_s[node.id]) for node in lost]
    return [*out, *_came_back(situation), *(f"{each.what} ({each.remedy})" for each in _bad_replicas(situation))]


def findings(
    status: Mapping[str, Any],
    situation: Situation,
    engine: Mapping[str, Any] | None = None,
    cib: Callable[[], etree._Element] | None = None,
) -> Iterator[Finding]:
    """What does not run, the network, quorum, nodes, failures, changes that gave way. `status` is the reply to that verb,
    `situation` a part of it; `cib` gets the CIB, for the causes."""
    yield from lacking(status, situation, cib)
    policy = dict(situation.options).get("no-quorum-policy", "")
    reports = (*journal_reports(status), *fault_reports(engine, {node.id: node.name for node in situation.nodes}, policy))
    yield from (Finding(f"{each.what}: {each.why}" if each.why else each.what, each.remedy) for each in reports)
    if not status["quorate"] and all(each.code != "quorum.none" for each in reports):
        what = WITHOUT_QUORUM if policy == "ignore" else "no quorum"
        yield Finding(what, "bring back the missing nodes; crm corosync status quorum counts the votes")
    if fault := str((engine or {}).get("cut_off") or ""):
        yield Finding(_cut_off_sentence(fault), "check this host's cable and switch")
    too_old = [str(fault["node"]) for fault in faults_of(engine) if fault["code"] == "links.old-release"]
    yield from _nodes(situation, returning(engine), too_old)
    yield from (Finding(sentence, SET_THEM) for sentence in clocks_apart(status))
    yield from _resources(situation)
    yield from _bad_replicas(situation)
    for each in status.get("conflicts", ()):
        from standfast.cib.merge_conflicts import KEEP  # with lxml, which `crm status` has no use for

        remedy = f"{each['remedy']}; {KEEP} {each['id']} keeps it as it is"
        yield Finding(f"changed on both sides while the nodes were apart: {each['text']}", remedy)


def _nodes(situation: Situation, back_in_s: Mapping[str, int], too_old: Collection[str]) -> Iterator[Finding]:
    for node in situation.nodes:
        if node.unclean:
            remedy = "check the host; once you are sure that it is off: crm node clearstate"
            yield Finding(f"node {node.name} is lost and not fenced yet", remedy, node=node.name)
        elif not node.online and node.id in back_in_s:
            remedy = f"wait; if it keeps flapping, check cable and switch port, and see crm history node {node.name}"
            yield Finding(_returning_sentence(node.name, back_in_s[node.id]), remedy, node=node.name)
        elif not node.online and node.id in too_old:
            remedy = "install the other nodes' release there, and start it again"
            yield Finding(f"node {node.name} is offline: its release is too old", remedy, node=node.name)
        elif not node.online:
            verb = "start pacemaker_remote (or standfast-remote)" if node.kind == "remote" else "crm cluster start"
            remedy = f"check that the host is on and plugged in, then {verb} there"
            if node.launcher:
                remedy = f"it runs inside {node.launcher}: crm resource why {node.launcher}"
            yield Finding(f"node {node.name} is offline", remedy, node=node.name)
        elif node.standby or node.maintenance:
            state, verb = ("in standby", "online") if node.standby else ("in maintenance", "ready")
            yield Finding(f"node {node.name} is {state}", f"crm node {verb} {node.name}", node=node.name)


def _resources(situation: Situation) -> Iterator[Finding]:
    if dict(situation.options).get("maintenance-mode") == "true":
        yield Finding("the cluster is in maintenance: nothing is started, stopped or monitored", "crm maintenance off")
    suspended: set[tuple[str, str]] = set()
    failed: dict[tuple[str, str, str], list[OperationStatus]] = {}
    for failure in situation.failures:
        if SUSPENDED in (failure.exit_reason or ""):
            place = (failure.resource, failure.node)
            if place not in suspended and failure.node in suspended_on(failure.resource, situation):
                suspended.add(place)
                remedy = f"check cable, switch port, VLAN and firewall of {failure.node}; it recovers by itself once they work"
                what = f"{failure.node} does not serve {failure.resource}: {failure.exit_reason}"
                yield Finding(what, remedy, failure.resource, failure.node)
            continue
        if said := node_attributes.check_failure_on(failure.exit_reason or "", failure.node):
            remedy = f"fix it on {failure.node}; this clears when the check succeeds"
            yield Finding(said, remedy, failure.resource, failure.node, failure.last_rc_change_s)
            continue
        failed.setdefault((failure.resource, failure.task, _result(failure)), []).append(failure)
    connected = {node.name for node in situation.nodes if node.kind == "remote" and node.online}
    for (resource, task, result), where in failed.items():
        yield _failed(resource, task, result, where, is_connected=resource in connected)


def _failed(resource: str, task: str, result: str, where: list[OperationStatus], *, is_connected: bool) -> Finding:
    """One failure, on however many nodes. `is_connected`: it is the connection to a remote node that is online again."""
    nodes = [*dict.fromkeys(failure.node for failure in where)]
    remedy = f"crm resource why {resource} says more; repair it first, then: crm resource cleanup {resource}"
    if is_connected_again(result, where[0].rc) and not is_connected:
        remedy = f"start its host, with pacemaker_remote (or standfast-remote): members connect to {resource} by themselves"
    what, last_s = (
        f"{task} of {resource} failed on {listed(sorted(nodes))}: {result}",
        max(each.last_rc_change_s for each in where),
    )
    return Finding(what, remedy, resource, nodes[0] if len(nodes) == 1 else "", last_s)


def _result(failure: OperationStatus) -> str:
    """The agent's own reason; where it gave none, what is known of its end."""
    if failure.exit_reason:
        return failure.exit_reason
    if failure.status:
        return execution_text(failure.status).lower()
    return f"{ocf_text(failure.rc)} (exit code {failure.rc})"


FOLLOWS = "-follows"
"""How the attribute ends by which MariaDB's agent says whether its replica is up to date (1) or behind, or has stopped (0)."""
LOOK = "if this persists: mysql -e 'show slave status\\G' there says why (docs/databases.md, MariaDB)"
WAIT = "wait a minute; if this persists, copy the data there again (PostgreSQL: docs/databases.md)"


def _bad_replicas(situation: Situation) -> Iterator[Finding]:
    """Promoted resources that no other host could take over: all looks well, but the next lost host is an outage.

    An agent forbids a promotion by a negative score: the replica has just started, or its data have diverged and it never catches
    up. MariaDB's agent does not. It says by another attribute whether a replica follows, if `crm script run mariadb` configured
    that."""
    scores = {node.name: dict(node.attributes) for node in situation.nodes}
    for clone in situation.resources:
        if clone.kind != "clone" or all(each.role != "Promoted" for each in clone.children):
            continue
        waiting = [(each, node) for each in clone.children if each.role == "Unpromoted" for node in each.nodes]
        if waiting and all(_score(each, scores.get(node, {})).startswith("-") for each, node in waiting):
            nodes = listed(sorted(node for _, node in waiting))
            yield Finding(f"{nodes} could not take {clone.id} over: its agent does not trust the data there", WAIT, clone.id)
        behind = [node for each, node in waiting if scores.get(node, {}).get(_name(each) + FOLLOWS) == "0"]
        if behind:
            yield Finding(f"{listed(sorted(behind))} lacks data of {clone.id}: replication lags or has stopped", LOOK, clone.id)


def _score(instance: ResourceStatus, attributes: dict[str, str]) -> str:
    return attributes.get(f"master-{instance.id}") or attributes.get(f"master-{_name(instance)}", "")


def _name(instance: ResourceStatus) -> str:
    return instance.id.partition(":")[0]
