"""The retries that the mail and webhook agents share. Alerts are sent during failures, when the network may be briefly down."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping

from standfast.base.report import Refused

RETRY_DELAYS_S = (1.0, 2.0, 4.0, 8.0)
ATTEMPT_TIMEOUT_S = 10.0
DELIVERY_TIMEOUT_S = 25.0
"""All attempts should end within this time, because the manager kills an alert agent after 30 s by default."""


class TemporaryDeliveryFailure(Refused):
    """A delivery failed in a way that another attempt may overcome."""


def deliver_with_retries(attempt: Callable[[float], None]) -> None:
    """Deliver an alert by calling `attempt`, and retry after a pause if that raises TemporaryDeliveryFailure.

    `attempt` gets its timeout in seconds as its argument. Raise Refused if it fails permanently or too often.
    """
    end_s = time.monotonic() + DELIVERY_TIMEOUT_S
    for pause_s in (*RETRY_DELAYS_S, None):
        try:
            attempt(min(ATTEMPT_TIMEOUT_S, max(1.0, end_s - time.monotonic())))
        except TemporaryDeliveryFailure:
            if pause_s is None or time.monotonic() + pause_s >= end_s:
                raise
            time.sleep(pause_s)
        else:
            return


def replace_invalid_utf8(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the environment with invalid UTF-8 replaced, because neither JSON nor a mail can hold it."""
    return {name: value.encode(errors="surrogateescape").decode(errors="replace") for name, value in environment.items()}
