"""Reproduces the iteration order of GLib's hash tables, which Pacemaker uses to break ties between nodes."""

from __future__ import annotations

from collections.abc import Container, Iterable

# Maps each size of a GLib hash table (a power of two) to the largest prime below it, the modulus for hashes.
_PRIME_BY_TABLE_SIZE = {
    8: 7,
    16: 13,
    32: 31,
    64: 61,
    128: 127,
    256: 251,
    512: 509,
    1024: 1021,
    2048: 2039,
    4096: 4093,
    8192: 8191,
}
_LARGEST_TABLE_SIZE = max(_PRIME_BY_TABLE_SIZE)
_UINT32_MASK = 0xFFFFFFFF
_Slot = tuple[int, str]  # A slot of the simulated hash table holds (the key's hash, the key).


def _hash(text: str) -> int:
    """Return Pacemaker's hash of a string. GLib reserves 0 and 1 for unused slots, so the result is at least 2."""
    value = 0
    for byte in text.encode():
        value = (value * 31 + (byte if byte < 128 else byte - 256)) & _UINT32_MASK
    return max(value, 2)


def keys_in_glib_hash_order(keys: Iterable[str]) -> list[str]:
    """Return the keys in the order in which a GLib hash table would iterate over them, after inserting them as given.

    If nodes have equal free capacity, Pacemaker chooses by the order of such a table of node ids. That order is the same on
    every host and in every run. Users would therefore notice if Standfast chose another node.
    """
    places: list[_Slot | None] = [None] * 8
    occupied: set[int] = set()
    for count, key in enumerate(keys, 1):
        new = (_hash(key), key)
        index = _find_free_slot(places, new, occupied)
        places[index] = new
        occupied.add(index)
        if len(places) <= count + count // 16 and len(places) < _LARGEST_TABLE_SIZE:
            occupied = _grow_hash_table(places, count)
    return [place[1] for place in places if place is not None]


def _find_free_slot(slots: list[_Slot | None], new: _Slot, occupied: Container[int]) -> int:
    size = len(slots)
    index, step = (new[0] * 11 & _UINT32_MASK) % _PRIME_BY_TABLE_SIZE[size], 0
    while index in occupied:
        step += 1
        index = (index + step) % size
    return index


def _grow_hash_table(slots: list[_Slot | None], count: int) -> set[int]:
    """Grow the simulated hash table in place as GLib does, and return the occupied slots.

    The new size is 4/3 of `count`, rounded up to a power of two. Each entry moves to its new slot and displaces the entry there.
    """
    size = len(slots)
    slots += [None] * ((1 << int(count * 1.333).bit_length()) - size)
    moved: set[int] = set()
    for index in range(size):
        place = None if index in moved else slots[index]
        if place is not None:
            slots[index] = None
        while place is not None:
            target = _find_free_slot(slots, place, moved)
            moved.add(target)
            slots[target], place = place, slots[target]
    return moved
