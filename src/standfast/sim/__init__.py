"""The simulator: a virtual clock, network, disk and kernel around the unchanged production code, seeded, in one thread.

Owns what `standfast rehearse` needs; tests/sim/world adds the invariants. It and runtime/ never import each other.
"""
