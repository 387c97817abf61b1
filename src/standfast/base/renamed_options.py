"""The cluster options that Pacemaker 3.0.2 renamed. Both names are valid, and the new one wins if both are set."""

from __future__ import annotations

NEW_OPTION_NAME_BY_OLD = {
    "stonith-enabled": "fencing-enabled",
    "stonith-action": "fencing-action",
    "stonith-timeout": "fencing-timeout",
    "stonith-max-attempts": "fencing-max-attempts",
    "stonith-watchdog-timeout": "fencing-watchdog-timeout",
    "fence-reaction": "fencing-reaction",
    "stop-orphan-resources": "stop-removed-resources",
    "stop-orphan-actions": "cancel-removed-actions",
}
"""Maps the old name of each option to its new name."""


def names_of_option(name: str) -> tuple[str, ...]:
    """Return all names of a cluster option, starting with the name that takes precedence.

    Code that sets the option must update every one of these names that is present in the CIB.
    """
    for old, new in NEW_OPTION_NAME_BY_OLD.items():
        if name in (old, new):
            return new, old
    return (name,)
