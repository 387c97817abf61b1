"""Keeps the answer to whether the cluster must be patient (scheduler/stakes.py) until the configuration changes."""

from __future__ import annotations

from standfast.cib.cib_document import Cib
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.scheduler.stakes import find_stake


class CurrentStake:
    """Tells whether this node's copy of the CIB needs patience."""

    def __init__(self, replica: ReplicatedCib) -> None:
        self._replica = replica
        self._read_from: tuple[Cib, int] | None = None
        self._has_stake = False

    @property
    def needs_patience(self) -> bool | None:
        """Return the answer, or None if the CIB is not synchronized and may lack a service that the other nodes run."""
        cib = self._replica.cib
        if self._read_from != (cib, cib.configurations):
            self._read_from = cib, cib.configurations
            self._has_stake = find_stake(cib.root) is not None
        return self._has_stake if self._has_stake or self._replica.is_synced else None
