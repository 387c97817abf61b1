"""A live cluster leaks no memory, descriptors or files under constant changes and occasional network cuts.

With LIFE_PAUSE_S=15 the test runs for an hour, and with LIFE_CHANGES=1440 LIFE_PAUSE_S=60 for a day. With `-s` it prints its
measurements.
"""

from __future__ import annotations

import math
import os
import re
import time
from pathlib import Path
from typing import NamedTuple

import pytest

from standfast.cib.journal import COMPACTION_THRESHOLD_BYTES_MIN
from standfast.lab.lab_network import Host, Lab, is_possible, wait_until
from standfast.lab.play_cluster import PlayStack
from tests.live.rigs.durations import holds_for

CHANGES = int(os.environ.get("LIFE_CHANGES", "240"))
PAUSE_S = float(os.environ.get("LIFE_PAUSE_S", "0.5"))
CUT_EVERY = 40
"""The number of changes between two cuts. The changes repeat with this period, so each measurement sees the same state."""

INPUTS_KEPT = 20
GROWTH_KIB_MAX = 1024
"""How much a daemon's memory may grow in the second half of the test: one arena of Python's allocator."""

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(300 + CHANGES * (PAUSE_S + 5)),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
]


class Daemon(NamedTuple):
    pid: int
    anonymous_kib: int  # Unlike PSS, this does not rise when a page that is shared with the parent is copied.
    descriptors: int
    threads: int


def started_at(pid: int) -> float:
    """Return the process's start time (field 22 of stat, see proc(5)), or infinity if it has exited."""
    try:
        return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[19])
    except OSError:
        return math.inf


def daemons(host: Host) -> dict[str, Daemon]:
    found = {}
    for name in ("sf-engine", "sf-keeper", "sf-manager", "sf-planner", "sf-agents"):
        pid = min(host.named(name), key=started_at)  # A newly forked child briefly has the same name.
        status = dict(re.findall(r"(\w+):\s+(\d+)", Path(f"/proc/{pid}/status").read_text()))
        descriptors = sum(1 for _ in Path(f"/proc/{pid}/fd").iterdir())
        found[name] = Daemon(pid, int(status["RssAnon"]), descriptors, int(status["Threads"]))
    return found


def file_bytes(host: Host) -> dict[str, int]:
    rows = host.type("find /var/lib/standfast /run/standfast -ignore_readdir_race -type f -printf '%p %s\\n'").splitlines()
    return {path: int(size) for path, size in map(str.split, rows)}


def change(host: Host, number: int) -> None:
    """Apply the next change of a cycle: configuration edits, attribute updates, a move, and a failure with its cleanup."""
    commands = (
        f"crm configure property batch-limit={10 + number}",
        f"crm resource param service set fake {number}",
        f"crm_attribute -n colour -v {number} -N {host.name}",
        f"attrd_updater -n load -U {number}",
        "crm -F resource move ha-vip",
        "crm resource clear ha-vip",
        "rm -f /run/service.state",
        "crm resource cleanup service",
    )
    host.type(commands[number % len(commands)])


def cut(lab: Lab, stack: PlayStack, name: str, number: int) -> None:
    """Cut off the host `name`, change the configuration on both sides, and reconnect the host."""
    lab.cut(name)
    for host in lab.hosts.values():
        wait_until(f"{host.name} is alone", lambda host=host: "OFFLINE" in host.type("crm_mon -1"), 30, 0.5)
        host.type(f"crm configure rsc_defaults set-on-{host.name}={number}")
    lab.heal(name)
    wait_until("both are online", stack.is_settled, 60, 0.5)
    for host in lab.hosts.values():
        host.type("crm_resource --wait")


def test_long_running_cluster_leaks_no_memory_file_descriptors_or_files() -> None:
    with Lab(["one", "two"]) as lab:
        stack, hosts = PlayStack(lab), list(lab.hosts.values())
        stack.prepare()
        stack.boot()
        stack.configure()
        hosts[0].type(f"crm configure property pe-input-series-max={INPUTS_KEPT} pe-warn-series-max={INPUTS_KEPT}")
        hosts[0].type(
            "crm configure primitive service ocf:pacemaker:Dummy params state=/run/service.state op monitor interval=10s"
        )

        seen: list[list[dict[str, Daemon]]] = []
        begun_s = time.monotonic()
        for number in range(1, CHANGES + 1):
            holds_for("the next change is not due", max(0.0, begun_s + number * PAUSE_S - time.monotonic()))
            change(hosts[number // 8 % 2], number)
            if number % CUT_EVERY == 0:
                cut(lab, stack, hosts[number // CUT_EVERY % 2].name, number)
                seen.append([daemons(host) for host in hosts])
                for host, now in zip(hosts, seen[-1], strict=True):
                    files, memory_kib = file_bytes(host), {name: each.anonymous_kib for name, each in now.items()}
                    when = f"{number} changes, {time.monotonic() - begun_s:.0f} s"
                    print(f"{when}, {host.name}: {len(files)} files, {sum(files.values()) // 1024} KiB; {memory_kib}", flush=True)

        assert len(lab.holders()) == 1
        for index, host in enumerate(hosts):
            early, late = ([each[index] for each in half] for half in (seen[: len(seen) // 2], seen[len(seen) // 2 :]))
            for name, last in late[-1].items():
                assert last.pid == early[0][name].pid, f"{name} was started again"
                assert last.anonymous_kib <= early[-1][name].anonymous_kib + GROWTH_KIB_MAX, name
                # Use the minimum of the late samples, because a running agent temporarily adds open pipes.
                assert min(each[name].descriptors for each in late) <= max(each[name].descriptors for each in early), name
                assert min(each[name].threads for each in late) <= max(each[name].threads for each in early), name
            files = file_bytes(host)
            assert len(files) < 2 * INPUTS_KEPT + 30, files
            assert files["/var/lib/standfast/journal"] < 2 * COMPACTION_THRESHOLD_BYTES_MIN
