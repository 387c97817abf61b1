"""The systemd drop-in files that put a running unit under the control of the cluster.

A drop-in orders its unit before the cluster's own. When the host shuts down, the cluster therefore stops the unit, and
systemd does not. It also turns off systemd's own restarts, which would hide a crash loop from the cluster.

The cluster must delete the drop-in before it stops the unit. If it did not, systemd would delay that stop until
standfast.service has stopped, and the two would wait for each other. This holds for Pacemaker's drop-ins too, because
pacemaker.service is an alias of standfast.service.
"""

from __future__ import annotations

import sys
from pathlib import Path

RUNTIME_DROP_IN_DIR = "/run/systemd/system"
STANDFAST_DROP_IN_NAME = "50-standfast.conf"
PACEMAKER_DROP_IN_NAME = "50-pacemaker.conf"
NEEDED_BY_PROPERTIES = ("WantedBy", "RequiredBy", "BoundBy")
"""The properties of a unit that list the units whose start also starts it (org.freedesktop.systemd1(5))."""
TIMER_RUNS_MODULE = "standfast.tools.timer_runs"
SKIP_JOB_EXIT_CODE = 75
"""With this exit code, TIMER_RUNS_MODULE makes systemd skip a job. If that program is missing or crashes, the job runs."""

_JOB_DROP_IN_NAME = "50-standfast-timer.conf"
_UNIT_SETTINGS = {
    # Without IgnoreOnIsolate, `systemctl isolate` would stop the unit, because no target wants it.
    STANDFAST_DROP_IN_NAME: "Before=standfast.service standfast-remote.service\nIgnoreOnIsolate=yes\n",
    PACEMAKER_DROP_IN_NAME: "Before=pacemaker.service pacemaker_remote.service\n",
}


def cluster_controlled_units(folder: Path) -> list[str]:
    """Return the units that have a drop-in of Standfast or of Pacemaker."""
    return sorted({file.parent.name.removesuffix(".d") for name in _UNIT_SETTINGS for file in folder.glob(f"*.d/{name}")})


def is_cluster_controlled(folder: Path, unit: str) -> bool:
    return any((folder / f"{unit}.d" / name).exists() for name in _UNIT_SETTINGS)


def write_drop_in(folder: Path, unit: str, name: str = STANDFAST_DROP_IN_NAME) -> bool:
    """Write the systemd drop-in file that puts `unit` under the cluster's control. Return True if systemd must reload.

    `name` selects Standfast's or Pacemaker's variant of the file, and the other variant is deleted. Raises OSError.
    """
    text = f"[Unit]\nDescription=Cluster Controlled {unit}\n{_UNIT_SETTINGS[name]}"
    if unit.endswith(".service"):
        text += "\n[Service]\nRestart=no\n"
    has_changed = _write_if_different(folder / f"{unit}.d" / name, text)
    return remove_drop_ins(folder, unit, keep=name) or has_changed


def write_job_drop_in(folder: Path, job: str, timer: str, resource: str) -> bool:
    """Make the service `job` claim each due time of `timer` in the cluster before it begins (tools/timer_runs.py).

    Return True if systemd must reload. Raises OSError.
    """
    words = (sys.executable, "-m", TIMER_RUNS_MODULE, "claim", resource, timer)
    escaped = (word.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%") for word in words)
    # The prefix + runs the command as root outside the job's sandbox, and the prefix : leaves each $ to the shell.
    command = f"""+:/bin/sh -c '"$@"; [ $? != {SKIP_JOB_EXIT_CODE} ]' claim {" ".join(f'"{word}"' for word in escaped)}"""
    return _write_if_different(folder / f"{job}.d" / _JOB_DROP_IN_NAME, f"[Service]\nExecCondition={command}\n")


def remove_job_drop_in(folder: Path, job: str) -> bool:
    """Undo `write_job_drop_in`, and return True if systemd must reload."""
    try:
        (folder / f"{job}.d" / _JOB_DROP_IN_NAME).unlink()
    except OSError:
        return False
    return True


def _write_if_different(file: Path, text: str) -> bool:
    if file.exists() and file.read_bytes() == text.encode():
        return False
    file.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    file.write_text(text)
    file.chmod(0o644)
    return True


def remove_drop_ins(folder: Path, unit: str, keep: str = "") -> bool:
    """Delete the cluster's systemd drop-in files for `unit`, both Standfast's and Pacemaker's, except the one named `keep`.

    Return True if a file was deleted, so that systemd must reload.
    """
    has_changed = False
    for name in _UNIT_SETTINGS.keys() - {keep}:
        try:
            (folder / f"{unit}.d" / name).unlink()
        except OSError:
            continue
        has_changed = True
    return has_changed
