"""The one way in which a live test lets time pass. To wait for a fact, use `wait_until` or `wait_for_cluster` instead."""

from __future__ import annotations

import time
from collections.abc import Callable

CHECK_INTERVAL_S = 0.2


def holds_for(what: str, duration_s: float, is_true: Callable[[], object] = lambda: True) -> None:
    """Let `duration_s` pass, and fail as soon as `is_true()` is false. `what` names the state whose length is the subject.

    Leave `is_true` out only if the test itself keeps up that state, such as a fault, or if the test afterwards judges a record
    without gaps, such as the client's answers.
    """
    start_s = time.monotonic()
    while True:
        elapsed_s = time.monotonic() - start_s
        assert is_true(), f"true for only {elapsed_s:.2f} of {duration_s:g} s: {what}"
        if elapsed_s >= duration_s:
            return
        time.sleep(max(0.0, min(CHECK_INTERVAL_S, start_s + duration_s - time.monotonic())))
