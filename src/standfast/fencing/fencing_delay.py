"""Computes the delay before fencing (pcmk_delay_base and pcmk_delay_max), which keeps two nodes from fencing each other."""

from __future__ import annotations

from standfast.base.fencing_configuration import ParameterPairs
from standfast.fencing.fencing_devices import host_map_value, parse_duration_ms


def random_fencing_delay_ms(parameters: ParameterPairs, target: str, random_number: int) -> int:
    """Return the delay before fencing the target: a random time between pcmk_delay_base and pcmk_delay_max.

    pcmk_delay_base is a single duration or a map such as `node1:5s;node2:0`. `random_number` is a non-negative random number.
    """
    given = dict(parameters)
    base_text = given.get("pcmk_delay_base", "")
    if ":" in base_text or "=" in base_text:
        base_text = host_map_value(target, base_text) or "0"
    base = parse_duration_ms(base_text, 0)
    most = parse_duration_ms(given.get("pcmk_delay_max"), 0)
    if most <= base:
        return base
    return base + random_number % (most - base + 1)
