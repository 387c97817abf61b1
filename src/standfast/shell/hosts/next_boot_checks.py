"""Finds what works now, but would not after a reboot: an unloaded corosync.conf, lowered votes, or units that are disabled."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, warning
from standfast.client.daemon_connection import Connection
from standfast.config.cluster_config import ClusterConfig
from standfast.config.corosync_conf_edit import format_key_names, setting_digests
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.finding import Finding
from standfast.shell.hosts.node_services import has_systemd, run_systemctl, systemd_units
from standfast.shell.levels.corosync import parse_conf_without_dns, read_cluster_config

NOT_AT_BOOT_CODE = "cluster.not-at-boot"
UNLOADED_CODE = "config.unloaded"
LOWERED_VOTES_CODE = "quorum.lowered"
RESTART_AFTER_EDIT = "After an edit, run crm cluster stop, and then crm cluster start, on every node"
"""The advice names a restart, because nodes that do not hear each other cannot agree on a reload."""
_RELOAD = "corosync-cfgtool -R"
_RESTART_ENGINE = "systemctl restart standfast-engine"
_RESTART_ALL = "restart all nodes together, as docs/operations.md says under: Change the port, key or network"


def units_not_enabled() -> Iterator[Report]:
    """Warn if systemd runs the cluster here, but would not start it at boot. Some owners want that, so it is no finding."""
    unit = systemd_units()[-1]
    if has_systemd() and run_systemctl("is-enabled", unit, is_quiet=True)[1] == "disabled":
        why = "after a reboot of all hosts, nothing would run"
        yield warning(NOT_AT_BOOT_CODE, "the cluster does not start at boot on this host", why, "crm cluster enable")


def lowered_votes_findings(engine: Mapping[str, Any]) -> Iterator[Finding]:
    with contextlib.suppress(Refused, OSError):
        yield from describe_lowered_votes(engine, read_cluster_config())


def describe_lowered_votes(engine: Mapping[str, Any], config: ClusterConfig) -> Iterator[Finding]:
    """Yield a finding if the members have quorum only through `corosync-quorumtool -e`, which a reboot forgets."""
    rules, quorum = config.quorum, engine["quorum"]
    if rules.two_node or rules.last_man_standing or rules.allow_downscale or not quorum["quorate"]:
        return  # These rules give quorum to a minority by themselves.
    absent = [_name_of(peer) for peer in engine["peers"] if not peer["member"]]
    configured = rules.expected_votes or sum(peer["votes"] for peer in engine["peers"]) + bool(engine["device"])
    if absent and quorum["expected_votes"] < configured and 2 * quorum["votes"] <= configured:
        detail = f"the expected votes were lowered by hand; at the next boot, {quorum['votes']} of {configured} would be too few"
        commands = tuple(f"crm cluster remove {quoted(name)}" for name in absent)
        advice = Advice(f"start {english_list(absent)}; or, for a host that is gone for good", commands)
        yield Finding(LOWERED_VOTES_CODE, "the cluster would have no quorum after a reboot", advice, detail=detail)


def unloaded_conf_findings(engine: Mapping[str, Any], local_node: str) -> Iterator[Finding]:
    """Yield how this host's corosync.conf differs from the loaded one, and from those of the other members.

    Only root can compare the files, and only on the embedded engine.
    """
    try:
        with Connection("engine") as connection:
            reply = connection.call("engine.files")
    except Refused:
        return
    with contextlib.suppress(Refused, OSError):  # The engine has named an invalid file in `unloaded`.
        own = read_cluster_config()
        if differing := list(_differing_files(own, reply["files"], engine)):
            yield from differing
            return  # No reload can succeed before the files agree.
    if unloaded := reply.get("unloaded"):
        yield describe_unloaded_conf(unloaded, engine, local_node)


def _differing_files(own: ClusterConfig, files: Sequence[Mapping[str, Any]], engine: Mapping[str, Any]) -> Iterator[Finding]:
    names = {peer["node"]: _name_of(peer) for peer in engine["peers"]}
    ours = dict(setting_digests(own))
    for file in (each for each in files if each["text"] and each["node"] in names):
        name = names[file["node"]]
        try:
            theirs = dict(setting_digests(parse_conf_without_dns(file["text"])))
            keys = sorted(key for key in ours | theirs if ours.get(key) != theirs.get(key) and not key.endswith(".position"))
            detail = f"it differs in {format_key_names(keys)}, so after its next boot that node may disagree with the others"
        except Refused as refused:
            keys, detail = [""], f"{refused.reports[0].what}, so the cluster would not start at its next boot"
        if keys:
            advice = Advice("compare them with `crm corosync diff`, and copy the right one to the other hosts", (_RELOAD,))
            yield Finding("config.differs", f"corosync.conf of {name} is not that of this host", advice, detail=detail, node=name)


def describe_unloaded_conf(unloaded: Mapping[str, Any], engine: Mapping[str, Any], node: str) -> Finding:
    """Return the finding for the field `unloaded` of the engine's reply, with what the next boot would do."""
    if fault := unloaded["fault"]:
        advice = Advice("correct it, or copy it from another node", ("standfast config check",))
        state = f"the cluster would not start at the next boot of {node}"
        return Finding(UNLOADED_CODE, state, advice, "corosync.conf cannot be loaded", fault, node=node)

    state, keys = f"corosync.conf of {node} is not loaded", format_key_names([*unloaded["live"], *unloaded["later"]])
    if not unloaded["later"]:
        boot, advice = "the next boot would apply that on this node alone", Advice(commands=(_RELOAD,))
    elif unloaded["is_rolling"]:
        boot = "the next boot would apply that"
        advice = Advice("do this on one node at a time", (_RESTART_ENGINE,))
    elif _is_renumbered(unloaded, engine):
        boot, advice = "the nodes may not reach each other until all have loaded the new addresses", Advice(RESTART_AFTER_EDIT)
    elif all(key.startswith(("nodelist.", "quorum.")) for key in unloaded["later"]):
        boot, advice = _boot_with_other_votes(unloaded["votes"], engine), _advice_on_nodelist(unloaded, engine)
    else:
        boot, advice = (
            f"at its next boot, {node} would lose the other nodes, and could run their services too",
            Advice(_RESTART_ALL),
        )
    return Finding(UNLOADED_CODE, state, advice, detail=f"it differs in {keys}; {boot}", node=node)


def _is_renumbered(unloaded: Mapping[str, Any], engine: Mapping[str, Any]) -> bool:
    """Return True if the file lists the same nodes at other addresses, and one is absent. That node is probably alive."""
    has_same_nodes = {node for node, _ in unloaded["votes"]} == {peer["node"] for peer in engine["peers"]}
    is_apart = not all(peer["member"] for peer in engine["peers"])
    return has_same_nodes and is_apart and any(key.endswith("_addr") for key in unloaded["later"])


def _boot_with_other_votes(votes: Sequence[Sequence[int]], engine: Mapping[str, Any]) -> str:
    members = {peer["node"] for peer in engine["peers"] if peer["member"]}
    here, total = sum(count for node, count in votes if node in members), sum(count for _, count in votes)
    outcome = "could lose its quorum" if 2 * here <= total else "would run with two different nodelists"
    return f"at the next boot, the members would have {here} of the file's {total} votes, and the cluster {outcome}"


def _advice_on_nodelist(unloaded: Mapping[str, Any], engine: Mapping[str, Any]) -> Advice:
    listed = {node for node, _ in unloaded["votes"]}
    absent = [_name_of(peer) for peer in engine["peers"] if not peer["member"]]
    deleted = [_name_of(peer) for peer in engine["peers"] if peer["node"] not in listed]
    if deleted:
        return Advice(commands=tuple(f"crm cluster remove {quoted(name)}" for name in deleted))
    if absent and engine["quorum"]["quorate"]:
        first = f"start {english_list(absent)} and run `{_RELOAD}`; or, for a host that is gone for good"
        return Advice(first, tuple(f"crm cluster remove {quoted(name)}" for name in absent))
    if absent:
        return Advice("without quorum, only a restart loads another nodelist", (_RESTART_ENGINE,))
    return Advice(commands=(_RELOAD,))


def _name_of(peer: Mapping[str, Any]) -> str:
    return str(peer["name"] or peer["node"])
