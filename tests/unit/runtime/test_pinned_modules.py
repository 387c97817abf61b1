"""A module that is imported after an upgrade has the code from before it, if the daemon pinned it."""

from __future__ import annotations

import importlib
import py_compile
import shutil
import sys
from pathlib import Path

import pytest

from standfast.runtime.pinned_modules import pin_modules


def install(root: Path, release: str, *, has_byte_code: bool) -> None:
    shutil.rmtree(root / "feature", ignore_errors=True)
    (root / "feature").mkdir()
    for name, text in ("__init__", ""), ("part", "from feature.constant import RELEASE"), ("constant", f"RELEASE = {release!r}"):
        (path := root / "feature" / f"{name}.py").write_text(text)
        if has_byte_code:
            py_compile.compile(str(path), invalidation_mode=py_compile.PycInvalidationMode.TIMESTAMP)


@pytest.fixture(autouse=True)
def own_import_state(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(sys, "meta_path", list(sys.meta_path))
    monkeypatch.setattr(sys, "dont_write_bytecode", False)
    monkeypatch.syspath_prepend(tmp_path)
    yield
    forget_feature()


def forget_feature() -> None:
    for name in [name for name in sys.modules if name.partition(".")[0] == "feature"]:
        del sys.modules[name]


@pytest.mark.parametrize("has_byte_code", [True, False])
def test_pinned_modules_are_imported_as_they_were_before_the_upgrade(tmp_path: Path, has_byte_code: bool) -> None:
    install(tmp_path, "old", has_byte_code=has_byte_code)
    pin_modules(tmp_path, ("feature", "feature.part", "feature.constant"))
    assert "feature" not in sys.modules
    install(tmp_path, "new", has_byte_code=has_byte_code)
    assert importlib.import_module("feature.part").RELEASE == "old"

    forget_feature()
    del sys.meta_path[0]
    assert importlib.import_module("feature.part").RELEASE == "new", "the next daemon gets the new code"


def test_pinned_module_is_imported_even_if_the_new_release_has_dropped_it(tmp_path: Path) -> None:
    install(tmp_path, "old", has_byte_code=True)
    pin_modules(tmp_path, ("feature", "feature.part", "feature.constant"))
    shutil.rmtree(tmp_path / "feature")
    assert importlib.import_module("feature.part").RELEASE == "old"
