"""Run each saved fuzz input once within its time and memory limits, and check that the fuzzer detects planted bugs."""

from __future__ import annotations

import time
from pathlib import Path
from types import ModuleType

import pytest

from tests.fuzz.limits import INPUT_BYTES_MAX, Guard, Hangs, Large, Slow
from tests.fuzz.mutator import Mutator
from tests.fuzz.store import HERE, known, names, target
from tests.repeats import repeats

KEPT_BYTES_MAX = 512 * 1024


@pytest.mark.slow
@pytest.mark.parametrize("name", names())
def test_fuzz_target_passes_on_every_saved_input(name: str) -> None:
    guard = Guard(target(name), slack=4)  # Looser limits, because other tests may run at the same time.
    for data in known(name):
        guard.run(data)
    assert guard.runs


@pytest.mark.parametrize("name", repeats(names(), quick=3))
def test_fuzz_target_passes_on_mutations_of_its_saved_inputs(name: str) -> None:
    module = target(name)
    mutator = Mutator(known(name), 4, INPUT_BYTES_MAX, getattr(module, "DICTIONARY", ()))
    guard = Guard(module, slack=4)
    for _ in range(100):
        guard.run(mutator.next())


def test_saved_fuzz_corpora_stay_small() -> None:
    sizes = [path.stat().st_size for folder in ("corpus", "crashes") for path in (HERE / folder).rglob("*") if path.is_file()]
    assert sum(sizes) <= KEPT_BYTES_MAX
    assert max(sizes) <= INPUT_BYTES_MAX


def planted(one: object) -> Guard:
    module = ModuleType("planted")
    module.one = one  # type: ignore[attr-defined]
    return Guard(module, hang_s=0.5)


@pytest.mark.slow
def test_fuzzer_detects_targets_that_crash_hang_run_slowly_or_use_too_much_memory() -> None:
    def spin(data: bytes) -> None:
        while data:
            pass

    def burn(data: bytes) -> None:
        until_s = time.process_time() + 0.08
        while time.process_time() < until_s:
            pass

    with pytest.raises(ZeroDivisionError):
        planted(lambda data: 1 // len(data)).run(b"")
    with pytest.raises(Large):
        planted(lambda data: bytes(32 << 20)).run(b"x")
    with pytest.raises(Slow):
        planted(burn).run(b"x")
    with pytest.raises(Hangs):
        planted(spin).run(b"x")


def test_fuzzer_generates_the_same_inputs_from_the_same_seed() -> None:
    def drawn() -> list[bytes]:
        mutator = Mutator([b'<a b="1"/>', b'{"x": [1, 2]}', Path(__file__).read_bytes()], 9, 4096)
        return [mutator.next() for _ in range(500)]

    assert drawn() == drawn()
    assert len(set(drawn())) > 300
