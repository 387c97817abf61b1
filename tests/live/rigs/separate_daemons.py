"""Stacks that start the engine, the keeper and the manager separately, as their systemd units do."""

from __future__ import annotations

import os
import select
import signal
import sys
import time
from collections.abc import Callable
from pathlib import Path

from standfast.host import system_calls
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import Host, wait_until

LOADED_ENGINE = """
import pathlib, sys, time
import standfast.startup.main, standfast.startup.engine
from standfast.tools.standfast import main
(loaded := pathlib.Path("/run/engine-loaded")).touch()
while loaded.exists():
    time.sleep(0.005)
sys.exit(main())
"""
"""A script that imports the engine's modules, and starts the engine when /run/engine-loaded is removed.

The unit's supervisor preloads the modules too. On a busy machine, importing them takes longer than an engine may be absent.
"""


class Daemons(Standfast):
    """Runs each daemon separately, with the priority of its unit (packaging/systemd/). Nothing restarts a daemon that exits."""

    def boot_host(self, host: Host) -> None:
        for daemon, nice in (("engine", -15), ("keeper", -15), ("manager", -15)):
            self.start(host, daemon, nice)

    def start(self, host: Host, daemon: str, nice: int) -> None:
        host.start(["nice", "-n", str(nice), "standfast", daemon], self.log(host))

    def restart_engine(
        self, host: Host, sign: signal.Signals, away_s: float, before_start: Callable[[], object] = lambda: None
    ) -> None:
        (engine,) = host.named("sf-engine")
        host.start(["nice", "-n", "-15", sys.executable, "-c", LOADED_ENGINE, "engine"], self.log(host))
        loaded = Path(f"/proc/{engine}/root/run/engine-loaded")
        wait_until("the next engine is loaded", loaded.exists, 60)
        folder = os.open(loaded.parent, os.O_PATH)  # The path under /proc disappears with the process.
        process = system_calls.pidfd_open(engine)
        os.kill(engine, sign)
        # Like systemd, wait for the exit. Until then, the old engine has the port.
        assert select.select([process], [], [], 10)[0], "the engine has not exited"
        os.close(process)
        time.sleep(away_s)
        before_start()
        os.unlink(loaded.name, dir_fd=folder)
        os.close(folder)


class Units(Daemons):
    """Runs the engine and the keeper each under its own supervisor, as their systemd units do."""

    def start(self, host: Host, daemon: str, nice: int) -> None:
        supervised = [] if daemon == "manager" else ["--supervised"]
        host.start(["nice", "-n", str(nice), "standfast", daemon, *supervised], self.log(host))
