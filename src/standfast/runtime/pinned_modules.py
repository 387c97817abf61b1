"""Lets a daemon import a module late, and still get the code of the release that it was started from.

A daemon leaves out the modules of features that its cluster does not use. If such a feature is configured later, the package
may have been upgraded meanwhile. Package managers replace files and never write into them, so a descriptor that was opened at
the start still reads the old code. It costs no memory.
"""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterable
from importlib.machinery import ModuleSpec, SourceFileLoader
from importlib.util import cache_from_source, spec_from_file_location
from pathlib import Path


def pin_modules(root: Path, names: Iterable[str]) -> None:
    """Make later imports of the modules `names` read their files below the folder `root` as they are now.

    `names` must include the modules' packages, and everything that they import and that is not loaded yet.
    """
    loaders = {name: _PinnedLoader(name, _source_path(root, name)) for name in names if name not in sys.modules}
    sys.meta_path.insert(0, _PinnedFinder(loaders))


def _source_path(root: Path, module: str) -> str:
    path = root.joinpath(*module.split("."))
    return str(path / "__init__.py" if path.is_dir() else path.with_suffix(".py"))


class _PinnedLoader(SourceFileLoader):
    """Loads one module from the source and the byte code that existed when this loader was created."""

    def __init__(self, fullname: str, path: str) -> None:
        super().__init__(fullname, path)
        self._descriptors = {path: os.open(path, os.O_RDONLY)}
        with contextlib.suppress(OSError):  # Without byte code, the source is compiled.
            self._descriptors[cache_from_source(path)] = os.open(cache_from_source(path), os.O_RDONLY)

    def path_stats(self, path: str) -> dict[str, float]:
        status = os.fstat(self._descriptors[path])
        return {"mtime": status.st_mtime, "size": status.st_size}

    def get_data(self, path: str) -> bytes:
        if path not in self._descriptors:
            raise FileNotFoundError(path)
        descriptor = self._descriptors[path]
        return os.pread(descriptor, os.fstat(descriptor).st_size, 0)  # Forked processes share the file's offset.

    def set_data(self, path: str, data: object, *, _mode: int = 0) -> None:
        """Write no byte code, because the file may belong to a newer release."""


class _PinnedFinder:
    """A finder for `sys.meta_path` that knows only the pinned modules."""

    def __init__(self, loaders: dict[str, _PinnedLoader]) -> None:
        self._loaders = loaders

    def find_spec(self, name: str, _path: object = None, _target: object = None, /) -> ModuleSpec | None:
        loader = self._loaders.get(name)
        return None if loader is None else spec_from_file_location(name, loader.path, loader=loader)
