"""Finds the damaged files in the state directory that keep this node from starting, and the commands that repair them.

A node replaces most damaged files by itself (docs/operations.md). The files that hold its configuration or its votes are left
to the administrator. A node that had silently lost their contents could outvote the nodes that still have the correct data.
"""

from __future__ import annotations

from pathlib import Path

from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.cib.journal import JOURNAL_BYTES_MAX
from standfast.client.local_files import STATE_DIR
from standfast.diagnosis.damaged_files import JOURNAL_FILE, MEMBERSHIP_NUMBER_FILE, READERS, is_damaged
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.finding import Finding, Impact
from standfast.shell.levels.corosync import read_cluster_config
from standfast.shell.past_decisions import SavedSchedulerInputs, read_scheduler_input

START_COMMAND = "crm cluster start"
RECOVERY_SCHEDULER_INPUTS_MAX = 20
"""How many of the newest saved scheduler inputs are searched for an intact copy of a lost configuration."""


def diagnose_damaged_state_files(
    *, is_running: bool, folder: Path = Path(STATE_DIR), is_alone: bool | None = None
) -> list[Finding]:
    """Return a finding for each damaged file in the node's state directory, `folder`. Skip files that this user cannot read.

    Each finding suggests the same shell commands, which repair all the files and start the node.
    `is_alone` says that the cluster has no other node. By default, that is read from corosync.conf.
    """
    journal = folder / JOURNAL_FILE
    view_numbers = folder / MEMBERSHIP_NUMBER_FILE
    damaged = [folder / name for name in READERS if _is_damaged(folder, name)]
    is_lost = not is_running and _is_missing_or_empty(journal)
    if not damaged and not is_lost:
        return []
    is_alone = _has_no_peers() if is_alone is None else is_alone
    backup = _newest_scheduler_input(folder) if is_alone and not is_running and (is_lost or journal in damaged) else None
    headlines = {path: f"{path} is damaged" for path in damaged}
    # Report a missing CIB journal only if a saved scheduler input can restore the configuration.
    # Otherwise a missing journal is normal: the node is new, or gets the configuration from its peers.
    if is_lost and backup is not None:
        headlines[journal] = f"{journal} is missing or empty"

    if is_running:
        advice = Advice(commands=tuple("cibadmin --bump" if path == journal else _move_aside_command(path) for path in damaged))
    else:
        first = []
        if view_numbers in damaged and not is_alone:
            first.append("wait until crm status on the other nodes shows this node as offline")
        if journal in damaged and not is_alone:
            first.append("make sure that another node runs, so that this node gets the configuration from there")
        if journal in damaged and is_alone and backup is None:
            first.append("find your backup of the configuration, because this node will start with an empty one")
        advice = Advice("; ".join(first), (*map(_move_aside_command, damaged), *_commands_to_start_node_again(folder, backup)))
    consequence = "this node will not start again" if is_running else "this node cannot start"
    reasons = {journal: "the CIB journal holds the configuration"}
    return [
        Finding(
            "state.damaged" if path in damaged else "state.missing",
            headline,
            advice,
            detail=f"{reasons.get(path, 'the engine needs it')}, so {consequence}",
            impact=Impact.FAULT if is_running else Impact.OUTAGE,
        )
        for path, headline in headlines.items()
    ]


def refuse_if_state_files_are_damaged() -> None:
    """Raise Refused if a damaged file would make the daemons exit at once."""
    found = [finding for finding in diagnose_damaged_state_files(is_running=False) if finding.code == "state.damaged"]
    if found:
        raise Refused(*(error("state.damaged", each.state, each.detail, "crm doctor shows the repair") for each in found))


def _is_damaged(folder: Path, name: str) -> bool:
    try:
        with (folder / name).open("rb") as file:
            size_bytes = min((folder / name).stat().st_size, JOURNAL_BYTES_MAX)
            return is_damaged(name, file.read(size_bytes))
    except OSError:
        return False


def _is_missing_or_empty(path: Path) -> bool:
    try:
        return path.stat().st_size == 0
    except OSError as fault:
        return isinstance(fault, FileNotFoundError)


def _has_no_peers() -> bool:
    try:
        return len(read_cluster_config().nodelist) < 2
    except (OSError, Refused):
        return False


def _newest_scheduler_input(folder: Path) -> Path | None:
    """Return the newest intact scheduler input, which holds a recent configuration."""
    for path in reversed(SavedSchedulerInputs(folder / "pengine").files[-RECOVERY_SCHEDULER_INPUTS_MAX:]):
        try:
            if read_scheduler_input(path):
                return path
        except Refused:
            continue
    return None


def _move_aside_command(path: Path) -> str:
    return f"mv {quoted(path)} {quoted(path.with_suffix('.damaged'))}"


def _commands_to_start_node_again(folder: Path, backup: Path | None) -> tuple[str, ...]:
    """Return the shell commands that a user should run to start the node again.

    If `backup` names a saved scheduler input, the commands also restore the configuration from that file.
    """
    if backup is None:
        return (START_COMMAND,)
    quoted_copy = quoted(folder / "recovered.crm")
    return (
        f"CIB_file={quoted(backup)} crm configure save {quoted_copy}",
        START_COMMAND,
        "crm cluster wait-for-startup",
        f"crm --force configure load replace {quoted_copy}",
    )
