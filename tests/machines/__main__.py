"""`./run machines`: virtual machines for manual experiments. See README.md."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from tests.machines.client_view import ClientView
from tests.machines.machines import Machine, Machines, disk_with, missing

USAGE = """usage: ./run machines up [NUMBER [PACKAGE...]]   boot them, with dist/*.deb and packages of Debian; Ctrl-C ends them
In another terminal, with the line that `up` prints:
       ./run machines on NUMBER [COMMAND]        as root on that machine; without a command, a shell
       ./run machines qmp NUMBER COMMAND [JSON]  stop, cont, system_reset, ...
       ./run machines watch ADDRESS              what a client sees, until Ctrl-C
       ./run machines disk [PACKAGE...]          only make the disk that `up` and the tests boot from"""


def packages() -> list[Path]:
    """Return the Debian packages that were built from this checkout."""
    return sorted(Path("dist").glob("*.deb"))


def up(number: int, software: list[str]) -> None:
    """Boot `number` machines, and keep them running until this process is interrupted."""
    if why := missing():
        raise SystemExit(f"machines: {why}")
    with Machines(number, packages(), software) as machines:
        print(f"export MACHINES={machines.folder}", flush=True)
        signal.signal(signal.SIGTERM, lambda *_: sys.exit())
        signal.pause()


def watch(folder: Path, address: str) -> None:
    """Print a line whenever the address or the service changes hosts, and whenever ping replies stop or resume."""
    with ClientView(folder, address) as view:
        before, begun_s = "", time.monotonic()
        while True:
            time.sleep(0.1)
            since_s, seen = time.monotonic() - 1, f"{address}: {', '.join(view.holders.now()) or 'nobody'}"
            gap_s = view.longest_gap_s(since_s)
            seen += f"; lives: {', '.join(view.lives.now()) or 'none'}" + ("; no answer" if gap_s > 0.5 else "")
            if seen != before:
                print(f"{time.monotonic() - begun_s:6.1f} s  {seen}", flush=True)
                before = seen


def main(words: list[str]) -> int:
    verb, *rest = words or ["help"]
    if verb == "up":
        up(int(rest[0]) if rest else 2, rest[1:])
    if verb == "disk":
        disk_with(packages(), rest)
        return 0
    folder = Path(os.environ.get("MACHINES", "."))
    if verb not in ("on", "qmp", "watch") or not rest or not (folder / "namespace").exists():
        print(USAGE)
        return 64
    if verb == "watch":
        watch(folder, rest[0])
    machine = Machine(int(rest[0]), folder)
    if verb == "on":
        return subprocess.run(machine.shell(*rest[1:]), check=False).returncode
    print(json.dumps(machine.qmp(rest[1], **json.loads(rest[2] if rest[2:] else "{}"))))
    return 0


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit(130)
