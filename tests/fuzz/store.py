"""Stores the corpus and the crashing inputs of each fuzz target. Each input is one file, named after a hash of its content."""

from __future__ import annotations

import hashlib
import importlib
import pkgutil
from pathlib import Path
from types import ModuleType

from tests.fuzz import targets

HERE = Path(__file__).parent
CORPUS = HERE / "corpus"
CRASHES = HERE / "crashes"


def names() -> list[str]:
    """Return the names of all fuzz targets."""
    return sorted(module.name for module in pkgutil.iter_modules(targets.__path__))


def target(name: str) -> ModuleType:
    """Import and return the module of a fuzz target."""
    return importlib.import_module(f"tests.fuzz.targets.{name}")


def known(name: str) -> list[bytes]:
    """Return a target's stored inputs, and the long inputs that its module lists in `GENERATED`."""
    paths = sorted(path for folder in (CORPUS, CRASHES) for path in (folder / name).glob("*") if path.is_file())
    return [path.read_bytes() for path in paths] + list(getattr(target(name), "GENERATED", ()))


def keep(name: str, kind: str, data: bytes) -> Path:
    """Save an input that crashed a target, and return its path."""
    folder = CRASHES / name
    folder.mkdir(parents=True, exist_ok=True)
    path = folder / f"{kind}-{hashlib.sha256(data).hexdigest()[:12]}"
    path.write_bytes(data)
    return path
