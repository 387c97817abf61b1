"""The process with which the coordinator requests log-ins to the fence devices that opt in. Stdin names the run directory."""

from __future__ import annotations

import signal
import sys

from standfast.base.report import Refused
from standfast.client.daemon_connection import Connection
from standfast.client.readiness_requests import ReadinessRequester


def main() -> None:
    # Turn SIGTERM into SystemExit, so that the request is withdrawn.
    signal.signal(signal.SIGTERM, lambda _number, _frame: sys.exit(1))
    try:
        with Connection("manager", sys.stdin.read()) as manager:
            ReadinessRequester(manager.call).validate(only_opted_in_devices=True)
    except Refused as refused:
        sys.exit(refused.reports[0].as_one_line())


if __name__ == "__main__":
    main()
