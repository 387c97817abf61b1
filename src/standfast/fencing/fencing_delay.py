"""Computes the delay before fencing (pcmk_delay_base and pcmk_delay_max), which keeps two nodes from fencing each other."""

from __future__ import annotations

from standfast.base.durations import interval_ms
from standfast.base.fencing_configuration import ParameterPairs
from standfast.fencing.fencing_devices import host_map_value


def random_fencing_delay_ms(parameters: ParameterPairs, target: str, random_number: int) -> int:
    """Return the delay before fencing the target: a random time between pcmk_delay_base and pcmk_delay_max.

    `random_number` is a non-negative random number.
    """
    shortest_ms, longest_ms = fencing_delay_range_ms(parameters, target)
    return shortest_ms + random_number % (longest_ms - shortest_ms + 1)


def fencing_delay_range_ms(parameters: ParameterPairs, target: str) -> tuple[int, int]:
    """Return the shortest and the longest delay before fencing the target.

    pcmk_delay_base is a single duration or a map such as `node1:5s;node2:0`. If it exceeds pcmk_delay_max, it still applies in
    full. Pacemaker cuts it, which can take away the head start of one node.
    """
    given = dict(parameters)
    base_text = given.get("pcmk_delay_base", "").strip()
    if ":" in base_text or "=" in base_text:
        base_text = host_map_value(target, base_text) or "0"
    base_ms = interval_ms(base_text)
    return base_ms, max(base_ms, interval_ms(given.get("pcmk_delay_max")))
