"""Runs the commands of `standfast play` for tests."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from pathlib import Path

START_S = 60.0
NAMES = {"1": "test-node-1", "2": "test-node-2"}
"""The name of each host, by the number that the commands take."""


class Player:
    """A running `standfast play` cluster of two nodes, with its files in the test's own folder."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.environment = {**os.environ, "STANDFAST_PLAY_DIR": str(folder)}
        command = [sys.executable, "-m", "standfast.tools.play", "2"]
        self.process = subprocess.Popen(command, env=self.environment, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
        try:
            self.wait("the cluster is up", lambda: self.process.poll() is not None or (folder / "cluster.json").exists(), START_S)
        except AssertionError:
            self.end()
            raise
        assert self.process.poll() is None

    def type(self, *words: str) -> tuple[int, str]:
        command = [sys.executable, "-m", "standfast.tools.play", *words]
        done = subprocess.run(command, env=self.environment, capture_output=True, text=True, timeout=60, check=False)
        return done.returncode, done.stdout + done.stderr

    def holder_and_standby(self) -> tuple[str, str]:
        """Return the numbers of the host that holds the address and of the other host."""
        return ("1", "2") if " 172.16.0.100/" in self.type("on", "1", "ip -o addr")[1] else ("2", "1")

    def wait_until_page_is_served(self) -> None:
        """Wait for the web servers, which start a moment after the cluster."""
        self.wait("the page is served", lambda: all(self.type("on", host, "crm web status")[0] == 0 for host in NAMES), START_S)

    def page_link(self, host: str) -> str:
        """Return a link that logs in to the web page of `host`."""
        code, text = self.type("on", host, "crm web open 2>/dev/null")
        assert code == 0, text
        return text.strip()

    @staticmethod
    def wait(what: str, condition: object, within_s: float) -> None:
        assert callable(condition)
        end_s = time.monotonic() + within_s
        while not condition():
            assert time.monotonic() < end_s, f"not within {within_s:g} s: {what}"
            time.sleep(0.2)

    def end(self) -> None:
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(20)
