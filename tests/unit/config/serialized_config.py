"""Writes a parsed corosync.conf as text again, so that a test can check that parsing loses nothing."""

from __future__ import annotations

from collections.abc import Iterator

from standfast.config.cluster_config import ClusterConfig, KeyValueLine, Section


def serialize_config(config: ClusterConfig) -> str:
    """Serialize a configuration with all its keys, including unknown ones, in their original order. Comments are lost."""
    return "".join(f"{line}\n" for line in _section_lines(config.tree, ""))


def _section_lines(section: Section, indent: str) -> Iterator[str]:
    for item in section.items:
        if isinstance(item, KeyValueLine):
            yield f"{indent}{item.key}: {item.value}".rstrip(" ")
        else:
            yield from (f"{indent}{item.name} {{", *_section_lines(item, indent + "  "), f"{indent}}}")
