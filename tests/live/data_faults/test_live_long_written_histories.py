"""Plays the histories in which a release lost acknowledged writes or was stuck, and one that shows that the judge sees a loss."""

from __future__ import annotations

import contextlib
import os
import shutil
from pathlib import Path

import pytest

from tests.live.data_faults import histories, product
from tests.live.data_faults.player import Stage
from tests.live.data_faults.verdict import Result
from tests.live.data_faults.waits import Waits
from tests.packages.systems import BUILD, DIST

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(3600),  # The first test builds a Debian system.
    pytest.mark.skipif(os.geteuid() != 0, reason="hosts with systemd need root"),
    pytest.mark.skipif(
        not (shutil.which("mmdebstrap") and any(DIST.glob("*.deb"))), reason="hosts with systemd need mmdebstrap and dist/*.deb"
    ),
]

WRITTEN = Path(__file__).with_name("written")
ASYNCHRONOUS = "asynchronous-primary-is-cut-off"


@pytest.fixture(scope="module")
def tested() -> product.Product:
    return product.prepare()


@pytest.mark.parametrize("name", sorted(file.stem for file in WRITTEN.iterdir()))
def test_history_loses_writes_only_if_replication_is_asynchronous(tested: product.Product, name: str) -> None:
    history = histories.parse((WRITTEN / f"{name}.history").read_text())
    logs = BUILD / "data-faults" / tested.name / name

    with contextlib.closing(Stage(tested, Waits())) as stage:
        verdict = stage.play(history, logs).verdict

    assert verdict.has_passed, f"{verdict.result}: {verdict.reason}; see {logs}"
    assert verdict.result == Result.ADMITTED or name != ASYNCHRONOUS, "the judge has missed a certain loss"
