"""`./run bench files`: the first copy of 10,000 files with 100 MiB, and one changed file among them, beside csync2 and lsyncd.

A change is timed from its write on one host until the other host has it. All wait equally long for the edits to end: Standfast's
`settle`, lsyncd's `delay`, and a sleep before `csync2 -x`, which watches nothing. The table shows the time beyond that wait too.
lsyncd uses an rsync daemon and csync2 no TLS, so neither encrypts, and neither waits for the disk. Standfast does both.
The exit code is 1 if a change, beyond the wait, takes Standfast more than half the time of the faster one.
"""

from __future__ import annotations

import argparse
import os
import statistics
import subprocess
import sys
import sysconfig
import time
from pathlib import Path

from rich.console import Console
from rich.table import Table
from tests.live.rigs.unpacked_packages import unpack

from standfast.lab.lab_network import Host, Lab, try_building_a_host, wait_until

FILES, FILE_BYTES = 10_000, 10_486
WAIT_S = 1
"""lsyncd's `delay` is a whole number of seconds."""
SHARE_GOAL = 0.5
FIRST_COPY_S_MAX = 900
SITE = "/srv/site"
PACKAGES = ("csync2", "librsync2", "libb2-1", "libgomp1", "libsqlite3-0", "lsyncd", "liblua5.3-0", "rsync")

_FILL = f"""import os
for n in range({FILES}):
    os.makedirs(f"{SITE}/{{n // 100}}", exist_ok=True)
    open(f"{SITE}/{{n // 100}}/{{n}}", "wb").write(os.urandom({FILE_BYTES}))"""
_AWAIT_ALL = f"""import os, time
for n in range({FILES}):
    while not os.path.exists(f"{SITE}/{{n // 100}}/{{n}}"):
        time.sleep(0.02)
print(time.monotonic())"""
_AWAIT_TEXT = f"""import sys, time, pathlib
while pathlib.Path("{SITE}/50/5000").read_bytes() != sys.argv[1].encode():
    time.sleep(0.001)
print(time.monotonic())"""
_WRITE_TEXT = f"""import sys, time, pathlib
pathlib.Path("{SITE}/50/5000").write_text(sys.argv[1])
print(time.monotonic())"""


class Copier:
    """A program that copies SITE from the first host of a lab to the second."""

    def __init__(self, lab: Lab, programs: Path) -> None:
        self.lab = lab
        self.one, self.two = lab.hosts.values()
        libraries = programs / "usr/lib" / sysconfig.get_config_var("MULTIARCH")
        self.environment = f"env LD_LIBRARY_PATH={libraries} PATH={programs}/usr/bin:{programs}/usr/sbin:/usr/bin:/bin"
        self.programs = programs

    def start(self, host: Host, line: str) -> None:
        host.start(["sh", "-c", line], self.lab.folder / f"{host.name}.log")

    def prepare(self) -> None:
        """Do all that comes before the first copy."""

    def begin_first_copy(self) -> None:
        raise NotImplementedError

    def after_change(self, written_s: float) -> None:
        """Do what the program needs to notice a change."""


class Standfast(Copier):
    """Declares the folder on a running pair."""

    def prepare(self) -> None:
        self.two.type("crm cluster join", stdin=self.one.type("crm cluster init --vip 172.16.0.100/24 --yes").split()[-1])
        self.one.type("crm cluster wait-for-startup")

    def begin_first_copy(self) -> None:
        self.start(self.one, f"crm script run files path={SITE} source={self.one.name} settle={WAIT_S}s")


class Lsyncd(Copier):
    """Watches the folder, and calls rsync."""

    def prepare(self) -> None:
        self.two.write("/etc/rsyncd.conf", f"[site]\npath={SITE}\nread only=no\nuid=0\ngid=0\nuse chroot=no\n".encode())
        self.start(self.two, f"{self.environment} rsync --daemon --no-detach")
        wait_until("rsync listens", lambda: self.two.type("ss -Hltn sport = :873"), 30, 0.1)
        rsync = f'{{archive=true, binary="{self.programs}/usr/bin/rsync"}}'
        target = f"{self.two.address}::site"
        self.one.write(
            "/etc/lsyncd.lua",
            f'sync {{default.rsync, source="{SITE}", target="{target}", delay={WAIT_S}, rsync={rsync}}}'.encode(),
        )

    def begin_first_copy(self) -> None:
        self.start(self.one, f"{self.environment} lsyncd -nodaemon -log scarce /etc/lsyncd.lua")


class Csync2(Copier):
    """Compares the folder with its database on each call."""

    def prepare(self) -> None:
        group = f"group g {{ host {self.one.name} {self.two.name}; key /etc/csync2.key; include {SITE}; }}"
        for host in (self.one, self.two):
            host.write("/etc/csync2.key", b"k" * 64 + b"\n", 0o600)
            host.write("/etc/csync2.cfg", f"nossl * *;\n{group}\n".encode())
            host.type("mkdir -p /var/lib/csync2")
        self.start(self.two, f"{self.environment} csync2 -ii")
        wait_until("csync2 listens", lambda: self.two.type("ss -Hltn sport = :30865"), 30, 0.1)

    def begin_first_copy(self) -> None:
        self.start(self.one, f"{self.environment} csync2 -x")

    def after_change(self, written_s: float) -> None:
        time.sleep(max(0, written_s + WAIT_S - time.monotonic()))
        self.start(self.one, f"{self.environment} csync2 -x")


def measure(kind: type[Copier], programs: Path, runs: int) -> tuple[float, list[float]]:
    """Return the seconds of the first copy, and those of each change."""
    with Lab(["one", "two"]) as lab:
        copier = kind(lab, programs)
        one, two = lab.hosts.values()

        def python(host: Host, script: str, word: str = "") -> str:
            return subprocess.check_output(
                host.command([sys.executable, "-S", "-c", script, word]), text=True, timeout=FIRST_COPY_S_MAX
            )

        python(one, _FILL)
        two.type(f"mkdir {SITE}")
        copier.prepare()
        began_s = time.monotonic()
        copier.begin_first_copy()
        try:
            first_copy_s = float(python(two, _AWAIT_ALL)) - began_s
        except subprocess.TimeoutExpired:
            sys.exit(f"{kind.__name__} has not finished:\n" + "".join(log.read_text() for log in lab.folder.glob("*.log")))
        changes_s = []
        for run in range(runs):
            time.sleep(3)  # The program finishes its earlier work.
            written_s = float(python(one, _WRITE_TEXT, f"change {run}" + "!" * run))
            waiting = two.start([sys.executable, "-S", "-c", _AWAIT_TEXT, f"change {run}" + "!" * run], lab.folder / f"{run}")
            copier.after_change(written_s)
            wait_until("the change arrives", (lab.folder / f"{run}").read_text, 120, 0.1)
            waiting.wait()
            changes_s.append(float((lab.folder / f"{run}").read_text()) - written_s)
        return first_copy_s, changes_s


def main() -> int:
    kinds = {kind.__name__.lower(): kind for kind in (Standfast, Lsyncd, Csync2)}
    parser = argparse.ArgumentParser(prog="./run bench files", description=__doc__)
    parser.add_argument("--runs", type=int, default=7, help="changes for each program (default 7)")
    parser.add_argument("--stack", choices=kinds, action="append", help="only this program; can be repeated")
    options = parser.parse_args()
    if options.runs < 1:
        parser.error("--runs must be positive")
    if obstacle := try_building_a_host():
        parser.error(obstacle)
    programs = Path(__file__).parents[1] / "build/file-copiers"
    programs.parent.mkdir(exist_ok=True)
    if not programs.exists() and not unpack(programs, PACKAGES):
        programs.rmdir()
        parser.error(f"apt-get download {' '.join(PACKAGES)} has failed")

    os.setpriority(os.PRIO_PROCESS, 0, 0)  # Standfast copies at this priority whatever its caller has, so the others must too.
    table = Table("", "first copy", "a change: median", "beyond the wait", "longest", "load")
    beyond_s = {}
    for name in options.stack or kinds:
        first_copy_s, changes_s = measure(kinds[name], programs, options.runs)
        beyond_s[name] = statistics.median(changes_s) - WAIT_S
        times = (
            f"{first_copy_s:.1f} s",
            f"{beyond_s[name] + WAIT_S:.3f} s",
            f"{beyond_s[name] * 1000:.0f} ms",
            f"{max(changes_s):.3f} s",
        )
        table.add_row(name, *times, f"{os.getloadavg()[0]:.1f}")
    Console().print(table)
    ours_s = beyond_s.pop("standfast", None)
    return int(ours_s is not None and any(ours_s > SHARE_GOAL * each for each in beyond_s.values()))


if __name__ == "__main__":
    sys.exit(main())
