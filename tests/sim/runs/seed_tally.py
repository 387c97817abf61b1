"""Records the result of each seed in a file, so that an interrupted run of many seeds can continue."""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Iterable
from dataclasses import asdict, field
from pathlib import Path

import standfast
from standfast.base.dataclass import dataclass
from tests.sim.runs.exhaustive_progress import BadTally

SIMULATED_CODE = (
    Path(standfast.__file__).parent,
    Path(__file__).parent,
    Path(__file__).parents[1] / "world",
    Path(__file__).parents[2] / "checker",
)
"""The folders whose code decides the result of a seed."""


@dataclass(slots=True)
class SeedResult:
    """The result of one seed, as a worker process returns it."""

    seed: int
    failure: str
    text: str
    simulated_us: int
    faults: int
    cpu_s: float
    nodes: int = 0
    situations: dict[str, int] = field(default_factory=dict)
    coverage: dict[str, float] = field(default_factory=dict)


def code_digest(folders: Iterable[Path]) -> str:
    """Return a hash that changes whenever a Python file in these folders changes."""
    digest = hashlib.sha256()
    for folder in folders:
        for path in sorted(folder.rglob("*.py")):
            digest.update(path.read_bytes())
    return digest.hexdigest()


class SeedTally:
    """The results of the seeds that have been played, including the failures. Without a path, nothing is stored.

    Invariant: all results come from the same code and the same `options`, which the file's first line names. A continued run
    therefore reports the same results as one that was never interrupted.
    """

    def __init__(self, path: Path | None, options: str) -> None:
        self._path = path
        self.earlier_results: dict[int, SeedResult] = {}
        if path is None:
            return
        try:
            self._open(path, f"seeds with {options} on code {code_digest(SIMULATED_CODE)}\n".encode())
        except (OSError, ValueError, TypeError) as fault:
            raise BadTally(f"{path} cannot be used as a tally of seeds: {fault}") from None

    def _open(self, path: Path, header: bytes) -> None:
        if not path.exists() or not path.stat().st_size:
            path.write_bytes(header)
        content = path.read_bytes()
        if not content.startswith(header):
            raise ValueError("it was not written by this code with these options. Delete it, or name another file")

        *lines, unfinished_line = content.removeprefix(header).split(b"\n")
        for line in lines:
            result = SeedResult(**json.loads(line))
            self.earlier_results[result.seed] = result
        os.truncate(path, len(content) - len(unfinished_line))

    def record(self, result: SeedResult) -> None:
        if self._path is not None:
            with self._path.open("a") as file:
                file.write(json.dumps(asdict(result)) + "\n")
