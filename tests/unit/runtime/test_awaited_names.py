"""Tests peer host names that resolve only after the engine has started."""

from __future__ import annotations

import asyncio
from dataclasses import replace

from standfast.base.ids import NodeId
from standfast.base.report import Refused, Report, error
from standfast.engine.engine_effects import NodeConfig, NodeNamesResolved
from standfast.runtime.engine.corosync_conf_reload import nodes_without_address, wait_for_name_resolution

A = NodeConfig(NodeId(1), "a", (("10.0.0.1", 5405),))
B = NodeConfig(NodeId(2), "b", (("10.0.0.2", 5405),))
C = NodeConfig(NodeId(3), "c", (("10.0.0.3", 5405),))


def unknown(node: NodeConfig) -> NodeConfig:
    return replace(node, addresses=(None,))


def test_engine_gets_each_node_address_as_soon_as_its_name_resolves() -> None:
    moved = replace(A, addresses=(("10.9.9.9", 5405),))  # a local edit that the members have not agreed on
    half_written = Refused(error("config.syntax", "half written"))
    answers: list[tuple[NodeConfig, ...] | Refused] = [
        (A, unknown(B), unknown(C)),
        half_written,
        (moved, B, unknown(C)),
        (moved, B, C),
    ]
    steps: list[NodeNamesResolved] = []
    told: list[Report] = []

    def load() -> tuple[NodeConfig, ...]:
        answer = answers.pop(0)
        if isinstance(answer, Refused):
            raise answer
        return answer

    asyncio.run(wait_for_name_resolution((A, unknown(B), unknown(C)), load, steps.append, told.append, retry_s=0))
    assert steps == [NodeNamesResolved((A, B, unknown(C))), NodeNamesResolved((A, B, C))]
    assert ["b is known" in told[0].what, "c is known" in told[1].what] == [True, True]


def test_no_names_are_resolved_when_all_nodes_have_addresses() -> None:
    assert nodes_without_address((A, B)) == ()
    asyncio.run(wait_for_name_resolution((A, B), lambda: 1 / 0, lambda _: None, lambda _: None))  # type: ignore[arg-type, return-value]
