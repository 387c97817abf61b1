"""Asks systemd about the units that a user is about to put into the cluster (`crm script run service`)."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterable

from standfast.diagnosis.readiness_report import UnitState

SYSTEMCTL_TIMEOUT_S = 10.0


def requested_unit_states(units: Iterable[str]) -> dict[str, UnitState]:
    """Return the state of each named unit. Omit a unit if systemd does not answer."""
    return {unit: state for unit in units if unit and (state := _unit_state(unit))}


def _unit_state(unit: str) -> UnitState | None:
    if not os.path.isdir("/run/systemd/system"):  # sd_booted(3)
        return UnitState("no-systemd")
    command = ("systemctl", "show", "--property=LoadState,UnitFileState", "--", unit)
    try:
        done = subprocess.run(command, check=True, capture_output=True, text=True, timeout=SYSTEMCTL_TIMEOUT_S)
    except (OSError, subprocess.SubprocessError):
        return None
    properties = dict(line.partition("=")[::2] for line in done.stdout.splitlines())
    return UnitState(properties.get("LoadState", "not-found"), properties.get("UnitFileState") == "enabled")
