"""Fuzzes corosync.conf. Any input must be refused, or yield a consistent configuration that survives writing and rereading."""

from __future__ import annotations

from standfast.config.known_keys import cmap_keys
from tests.unit.config.serialized_config import serialize_config
from standfast.config.known_keys import SECTIONS
from standfast.config.parse_corosync_conf import parse_config
from standfast.config.cluster_config import parse_section_tree

DICTIONARY = tuple(sorted({word.encode() for section, keys in SECTIONS.items() for word in (*section.split("."), *keys)}))

GENERATED = (
    b"a {\n" * 1_500,
    b"totem {\n" + b"tokens: 1\n" * 2_000 + b"}\n",
    b"tmoet {\n  cluster_name: test-cluster\n  i~terface {\n" + b"a {\n" * 13_500,
)
"""Inputs with thousands of unclosed braces or repeated keys. They expose a parser that is recursive or quadratic."""


def one(data: bytes) -> None:
    tree, reports = parse_section_tree(data, "corosync.conf")
    assert all(report.what for report in reports)
    assert tree.name == ""
    config = parse_config(data)
    config.check()
    cmap_keys(config)
    assert parse_config(serialize_config(config)) == config
