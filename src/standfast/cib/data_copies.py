"""Says in the CIB's status which nodes may serve each resource that has data, for the scheduler and for every command.

The coordinator derives this element from the cluster's record (base/data_record.py), and writes it again whenever it differs:

    <data_copies doubt="unknown">
      <copies id="db" current="node1" primary="node1"/>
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


class Doubt(StrEnum):
    """Why a partition with quorum does not have the newest record."""

    NONE = ""
    MISSED = "missed"  # The witness has seen a newer record.
    UNKNOWN = "unknown"  # A missing node may have had the third vote, and nothing remembers whether it had.


class NamedCopies(NamedTuple):
    """The `Copies` of one resource, with the names of the nodes. Under a doubt, `current` lists the nodes that are awaited."""

    current: tuple[str, ...]
    primary: str = ""
    given_up: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class DataCopies:
    """Who has missed nothing, by the id of the primitive. A promotable clone goes by the id of its first primitive."""

    by_resource: Mapping[str, NamedCopies] = field(default_factory=dict)
    doubt: Doubt = Doubt.NONE

    def is_current(self, resource: str, node: str) -> bool:
        """Return True unless the node has missed, or may have missed, what another node has served of `resource`."""
        copies = self.by_resource.get(resource)
        return copies is None or node in copies.current

    def xml(self) -> str:
        rows = []
        for resource, copies in self.by_resource.items():
            values = {"current": " ".join(copies.current), "primary": copies.primary, "given-up": " ".join(copies.given_up)}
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
            tuple(row.get("current", "").split()), row.get("primary", ""), tuple(row.get("given-up", "").split())
        )
        for row in element.iterchildren("copies")
    }
    return DataCopies(by_resource, next((each for each in Doubt if each == element.get("doubt", "")), Doubt.UNKNOWN))
