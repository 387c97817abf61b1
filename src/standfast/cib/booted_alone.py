"""Reads the CIB's mark of a host that has booted without its peer. controller/coordinator/lone_boot.py writes it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from standfast.base.node_attributes import BOOTED_ALONE_ATTRIBUTE

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

_BOOTED_ALONE_PATH = f"status/node_state/transient_attributes/instance_attributes/nvpair[@name='{BOOTED_ALONE_ATTRIBUTE}']"


def has_booted_alone(root: Element) -> bool:
    """Return True if the CIB records that a host of a pair has not seen its peer since it booted."""
    return root.find(_BOOTED_ALONE_PATH) is not None
