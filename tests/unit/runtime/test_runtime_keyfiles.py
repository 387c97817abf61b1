"""The two key files of a key rotation are usable after every step."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.base.report import Refused
from standfast.engine.embedded.links.encryption import AuthKey, KeyRing
from standfast.runtime.engine.join_host import AuthkeyFiles

OLD = bytes(range(128))


def files(folder: Path) -> AuthkeyFiles:
    path = folder / "authkey"
    path.write_bytes(OLD)
    path.chmod(0o400)
    return AuthkeyFiles(path)


def test_key_rotation_creates_the_next_key_and_then_activates_it(tmp_path: Path) -> None:
    keys = files(tmp_path)
    assert keys.load_key_ring() == KeyRing(AuthKey(OLD))
    assert keys.begin_rotation()
    assert not keys.begin_rotation(), "what was made, or copied here, is kept"
    new = AuthKey(keys.next.read_bytes())
    assert keys.next.stat().st_mode & 0o777 == 0o400
    assert keys.load_key_ring() == KeyRing(AuthKey(OLD), new, is_moving=True)
    keys.finish_rotation()
    assert keys.load_key_ring() == KeyRing(new)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["authkey"]


def test_invalid_next_key_is_refused_and_the_current_key_is_kept(tmp_path: Path) -> None:
    keys = files(tmp_path)
    keys.next.write_bytes(b"short")
    keys.next.chmod(0o400)
    for step in (keys.load_key_ring, keys.finish_rotation):
        with pytest.raises(Refused, match="too short"):
            step()
    assert keys.path.read_bytes() == OLD
