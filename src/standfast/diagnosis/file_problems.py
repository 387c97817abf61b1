"""Says in words why a node's copy of a declared path differs, and what to type."""

from __future__ import annotations

import posixpath
from typing import NamedTuple

from standfast.base.declared_files import Hold, Problem
from standfast.base.quoting import quoted
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.finding import Finding


class _Words(NamedTuple):
    state: str
    detail: str
    step: str


_HELD = "a change of {path} on {node} is held back"
_NOT_TAKEN = "{node} lacks a change of {path} from {peer}"
_SEND_OR_DISCARD = "on {node}, run crm files send {word} if that is meant, or crm files discard {word} to undo it"
_WORDS_BY_HOLD = {
    Hold.INVALID: _Words("the files of {path} are not copied", "{cause}", "crm configure edit {word}"),
    Hold.UNREADABLE: _Words("{path} on {node} is not kept equal", "{cause}", "repair that on {node}"),
    Hold.BUSY: _Words(_HELD, "{files} keeps changing", "leave out what a program writes all the time, with exclude="),
    Hold.PAUSED: _Words(_HELD, "{node} is in standby, in maintenance or in a roll: {files}", "end that when the work is done"),
    Hold.UNREACHABLE: _Words(
        "{node} gets no changes of {path} from {peer}",
        "{cause}",
        "open that TCP port between the nodes, in firewalls and security groups; crm files status shows the state of {peer}",
    ),
    Hold.BEHIND: _Words("{node} is catching up with {path} on {peer}", "", "wait, or end the maintenance of {node}"),
    Hold.AWAITS_PEERS: _Words(
        "{path} has had no first copy on {node}",
        "it waits for {peer}",
        "bring all nodes online, or run crm files send {word} on the host that is right",
    ),
    Hold.NO_SOURCE: _Words(
        "{path} is not copied yet, because {cause} and {peer} differ",
        "{files}",
        "compare them with crm files diff {word}, then run crm files send {word} on the host that is right",
    ),
    Hold.EMPTY_SOURCE: _Words(
        "{path} is not copied yet", "it is empty on its source {peer}", "run crm files send {word} on the host that is right"
    ),
    Hold.UNRELATED: _Words(
        "{path} differs between {node} and {peer}",
        "each has had a first copy of its own: {files}",
        "compare them with crm files diff {word}, then run crm files discard {word} on the host that is wrong",
    ),
    Hold.MOSTLY_GONE: _Words(_HELD, "most of it is gone or empty: {files}", _SEND_OR_DISCARD),
    Hold.OTHER_FILE_SYSTEM: _Words(
        _HELD, "it is no longer on the file system at {cause}", "mount that again, or " + _SEND_OR_DISCARD
    ),
    Hold.MAYBE_RESTORED: _Words(
        _HELD, "while the cluster was stopped there, files went or got older content: {files}", _SEND_OR_DISCARD
    ),
    Hold.CHECK_FAILED: _Words(
        _HELD,
        "the check fails ({cause}) after the edit of {files}",
        "on {node}, crm files status shows why; correct the files, or run crm files discard {word}",
    ),
    Hold.RELOAD_FAILED: _Words(
        _HELD,
        "the reload failed ({cause}) after the edit of {files}",
        "on {node}, crm files status shows why; correct the files, or " + _SEND_OR_DISCARD.removeprefix("on {node}, "),
    ),
    Hold.CONFLICT: _Words(
        "{path} has a conflict between {node} and {peer}",
        "both have changed {files}",
        "compare them with crm files diff {word}, then run crm files send {word} on the host that is right",
    ),
    Hold.UNPATCHED: _Words(
        _NOT_TAKEN,
        "it may be part of a package upgrade, because {peer} was out of service: {files}",
        "upgrade {node} too; or compare them with crm files diff {word}, and run crm files send {word} on the host that is right",
    ),
    Hold.ARRIVAL_CHECK_FAILED: _Words(
        _NOT_TAKEN,
        "the check fails there ({cause}) with {files}",
        "on {node}, crm files status shows why; repair that host, or correct the files on {peer}",
    ),
    Hold.ARRIVAL_RELOAD_FAILED: _Words(
        _NOT_TAKEN,
        "the reload failed there ({cause}), so it has put back {files}",
        "on {node}, crm files status shows why; correct the files on {peer}, or run crm files send {word} there to try again",
    ),
    Hold.NOT_INSTALLED: _Words(_NOT_TAKEN, "{cause}", "repair that on {node}; it tries again by itself"),
    Hold.ROLL_OUT_STOPPED: _Words(
        "{node} does not take a change of {path}", "the reload failed on {peer} after the change of {files}", "correct the files"
    ),
}


def describe_problem(path: str, node: str, problem: Problem) -> Finding:
    """Return the finding for a problem that `node` has with the declared `path`."""
    files = ", ".join(posixpath.join(posixpath.dirname(path), name) for name in problem.files) or path
    if problem.total > len(problem.files):
        files += f" and {problem.total - len(problem.files):,} more"
    peer, cause = problem.peer or "another node", problem.cause or "it offers none"
    if problem.hold in (Hold.CONFLICT, Hold.UNRELATED):
        node, peer = sorted((node, peer))  # Both nodes report these, and equal findings are shown once.
    values = {"path": path, "word": quoted(path), "node": node, "peer": peer, "files": files, "cause": cause}
    state, detail, step = (each.format_map(values) for each in _WORDS_BY_HOLD[problem.hold])
    subject = "" if problem.hold in (Hold.INVALID, Hold.NO_SOURCE, Hold.EMPTY_SOURCE, Hold.CONFLICT, Hold.UNRELATED) else node
    under_way = state if problem.hold is Hold.BEHIND else ""
    return Finding(f"files.{problem.hold}", state, Advice(step), detail=detail, node=subject, under_way=under_way)
