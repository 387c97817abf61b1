"""Doctor's advice works when it is followed, also with real agents. build/advice/ keeps the log of each day."""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from functools import cache

import pytest

from tests.live.advice.days import DAYS, Day
from tests.live.advice.live_day import LiveDay, wait_until_ok
from tests.live.advice.set_ups import SET_UPS, Service
from tests.live.data_faults import product
from tests.live.data_faults.player import Log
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

LOGS = BUILD / "advice"


@cache
def tested_product() -> product.Product:
    return product.prepare(other_servers=["nginx"])


class SharedSite:
    """Keeps the hosts of one set-up for its next day, unless a day has failed."""

    def __init__(self) -> None:
        self._ends = ExitStack()
        self._kept: dict[str, Service] = {}

    def play(self, day: Day) -> None:
        LOGS.mkdir(exist_ok=True)
        self._log = Log(LOGS / f"{day.name}.log")
        service = self._kept.pop(day.set_up, None) or self._set_up(day.set_up)
        played = LiveDay(day, service, self._log)
        played.play()
        self._log("=== the day is over")
        played.reset()
        self._kept[day.set_up] = service

    def close(self) -> None:
        self._kept.clear()
        self._ends.close()

    def _set_up(self, name: str) -> Service:
        self.close()
        service = self._ends.enter_context(SET_UPS[name](tested_product(), lambda text: self._log(text)))  # noqa: PLW0108  # Each day has its own log.
        wait_until_ok(service)
        return service


@pytest.fixture(scope="module")
def site() -> Iterator[SharedSite]:
    shared = SharedSite()
    yield shared
    shared.close()


@pytest.mark.parametrize("day", DAYS, ids=lambda day: day.name)
def test_day_keeps_the_rules(site: SharedSite, day: Day) -> None:
    site.play(day)
