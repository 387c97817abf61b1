"""Says in the CIB's status which nodes may serve each resource that has data, for the scheduler and for every command.

The coordinator derives this element from the cluster's record (base/data_record.py), and writes it again whenever it differs:

    <data_copies doubt="unknown">
      <copies id="db" current="node1" primary="node1"/>
      <copies id="shop" current="node1 node2" primary="node1" failover="manual" silent="node1"/>
    </data_copies>
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field
from enum import StrEnum
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.cib_values import format_xml_attributes
from standfast.base.dataclass import dataclass

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

DATA_COPIES_TAG = "data_copies"

ACCEPT_OLD_DATA_ATTRIBUTE = "#accept-old-data"
"""The transient node attribute by which `crm node accept-old-data` names resources to the coordinator, which deletes it."""
DECLARED_SOURCE_ATTRIBUTE = "#declared-source"
"""The same for `crm database source`. It also applies to a node that is current, whose data has just been replaced."""


class Doubt(StrEnum):
    """Why a partition with quorum does not have the newest record."""

    NONE = ""
    MISSED = "missed"  # The witness has seen a newer record.
    UNKNOWN = "unknown"  # A missing node may have had the third vote, and nothing remembers whether it had.


class NamedCopies(NamedTuple):
    """The `Copies` of one resource, with the names of the nodes. Under a doubt, `current` lists the nodes that are awaited.

    The other fields concern only a clone with a primary, and say what holds in this partition. The record lacks them.

    - `is_failover_manual` is True if neither a third vote nor fencing could stop the primary behind a split.
    - `silent` lists the missing nodes that may be the primary now. No node of this partition is promoted while there are any.
    - `needs_quorum` is True if the clone stops without quorum although no-quorum-policy lets resources run.
    """

    current: tuple[str, ...]
    primary: str = ""
    given_up: tuple[str, ...] = ()
    is_failover_manual: bool = False
    silent: tuple[str, ...] = ()
    needs_quorum: bool = False

    @property
    def awaited(self) -> tuple[str, ...]:
        """The nodes for which a node waits that is not current."""
        return self.silent or self.current


@dataclass(frozen=True, slots=True)
class DataCopies:
    """Who has missed nothing, by the id of the primitive. A promotable clone goes by the id of its first primitive."""

    by_resource: Mapping[str, NamedCopies] = field(default_factory=dict)
    doubt: Doubt = Doubt.NONE

    def is_current(self, resource: str, node: str) -> bool:
        """Return True unless the node has missed, or may have missed, what another node has served of `resource`."""
        copies = self.by_resource.get(resource)
        return copies is None or (node in copies.current and not copies.silent)

    def xml(self) -> str:
        rows = []
        for resource, copies in self.by_resource.items():
            values = {
                "current": " ".join(copies.current),
                "primary": copies.primary,
                "given-up": " ".join(copies.given_up),
                "failover": "manual" if copies.is_failover_manual else "",
                "silent": " ".join(copies.silent),
                "needs-quorum": "true" if copies.needs_quorum else "",
            }
            rows.append(f"<copies{format_xml_attributes({'id': resource} | {k: v for k, v in values.items() if v})}/>")
        doubt = format_xml_attributes({"doubt": self.doubt} if self.doubt else {})
        return f"<{DATA_COPIES_TAG}{doubt}>{''.join(rows)}</{DATA_COPIES_TAG}>"


def read_data_copies(root: Element) -> DataCopies:
    """Return what the status section of the CIB `root` says. A doubt that only a later release knows counts as UNKNOWN."""
    element = root.find(f"status/{DATA_COPIES_TAG}")
    if element is None:
        return DataCopies()
    by_resource = {
        row.get("id", ""): NamedCopies(
            current=tuple(row.get("current", "").split()),
            primary=row.get("primary", ""),
            given_up=tuple(row.get("given-up", "").split()),
            is_failover_manual=row.get("failover") == "manual",
            silent=tuple(row.get("silent", "").split()),
            needs_quorum=row.get("needs-quorum") == "true",
        )
        for row in element.iterchildren("copies")
    }
    return DataCopies(by_resource, next((each for each in Doubt if each == element.get("doubt", "")), Doubt.UNKNOWN))
