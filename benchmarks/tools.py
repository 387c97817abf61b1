"""`./run bench tools`: what a call of a tool costs an agent, ours beside the originals, in turns on two living clusters.

Owns: the calls, the goal, the table, the JSON. Does not own: the clusters (lab/cluster_stacks.py). The times are those of the
tool's own process: what the daemons do for it is not in them, but waiting for their answer is in the time that passes. Ours are
as the packages install them: the client in C (packaging/tool_client), where there is a compiler.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import platform
import statistics
import sys
from collections.abc import Sequence

from rich.console import Console
from rich.table import Table

from standfast import __version__
from standfast.base.dataclass import dataclass
from standfast.lab.cluster_stacks import Pacemaker, Stack, Standfast
from standfast.lab.engine_clusters import NAMES
from standfast.lab.lab_network import Host, Lab, wait_until
from standfast.lab.namespaces import enter_user_namespace

GOAL_MS = 20.0
RUNS, CALLS = 10, 5
"""The number of turns for each cluster, and how often each command is called in a turn."""
CLOCKS = ("cpu_ms", "wall_ms")
SERVED_S = 90.0
NODE = NAMES[0]
AGENT = {"OCF_RESOURCE_INSTANCE": "ha-vip", "OCF_RESKEY_CRM_meta_on_node": NODE, "HOME": "/root", "LANG": "C.UTF-8"}
"""The environment that both stacks give a resource agent."""
FORMS = (
    f"crm_attribute -N {NODE} -l reboot -n bench -v 1",
    f"crm_attribute -N {NODE} -l reboot -n bench -G -q",
    "crm_attribute -n no-quorum-policy -G -q",
    "attrd_updater -n bench -U 1",
    "attrd_updater -n bench -Q",
    "crm_master -l reboot -v 10",
    "crm_node -n",
    "crm_resource -r ha-vip -W",
)
_CALLS = """
import json, os, sys, time
forms, count = json.loads(sys.argv[1]), int(sys.argv[2])
null = [(os.POSIX_SPAWN_OPEN, 1, "/dev/null", os.O_WRONLY, 0), (os.POSIX_SPAWN_OPEN, 2, "/dev/null", os.O_WRONLY, 0)]
took = []
for form in forms * count:
    words = form.split()
    start_s = time.perf_counter()
    pid = os.posix_spawnp(words[0], words, os.environ, file_actions=null)
    _, status, usage = os.wait4(pid, 0)
    took.append([form, usage.ru_utime + usage.ru_stime, time.perf_counter() - start_s, status])
print(json.dumps(took))
"""


@dataclass(frozen=True, slots=True)
class Call:
    """The CPU time and wall-clock time of one call of a tool."""

    stack: str
    form: str
    cpu_ms: float
    wall_ms: float


def main(argv: Sequence[str] | None = None) -> int:
    """Run the benchmark and print the results. Return 1 if the goal is missed."""
    words = list(sys.argv[1:] if argv is None else argv)
    options = _options(words)
    enter_user_namespace([sys.executable, "-m", "benchmarks.tools", *words])
    kinds: list[type[Stack]] = [Standfast]
    if reason := Pacemaker.missing():
        _tell(f"the originals are left out: {reason}")
    else:
        kinds.append(Pacemaker)
    calls = measure(kinds, options.runs)
    if options.json:
        sys.stdout.write(json.dumps(as_json(calls, options.runs), indent=1) + "\n")
    else:
        _print(calls)
    return int(any(median(calls, Standfast.name, form, "cpu_ms") > GOAL_MS for form in FORMS))


def measure(kinds: list[type[Stack]], runs: int) -> list[Call]:
    """Start one cluster for each stack, and time the tools on them in turns."""
    with contextlib.ExitStack() as ends:
        stacks = []
        for kind in kinds:
            stacks.append(kind(ends.enter_context(Lab(list(NAMES)))))
            stacks[-1].prepare()
            stacks[-1].boot()
        for stack in stacks:
            _tell(f"starting {stack.title}")
            stack.configure()
            wait_until(f"{stack.title}: address up", stack.lab.holders, SERVED_S, 0.2)
        calls: list[Call] = []
        for run in range(runs + 1):
            for stack in stacks:
                took = _turn(stack.name, stack.lab.hosts[NODE])
                calls += took if run else []  # The first turn only warms the file and bytecode caches.
        return calls


def _turn(stack: str, host: Host) -> list[Call]:
    """Time one turn of calls on a host. Raise RuntimeError if a call fails, because its time would be meaningless."""
    done = host.run([sys.executable, "-Sc", _CALLS, json.dumps(FORMS), str(CALLS)], env={**AGENT, "PATH": host.path})
    took = json.loads(done.stdout)
    if wrong := sorted({form for form, _, _, status in took if status}):
        raise RuntimeError(f"{stack}: failed: {'; '.join(wrong)}")
    return [Call(stack, form, cpu_s * 1000, wall_s * 1000) for form, cpu_s, wall_s, _ in took]


def median(calls: Sequence[Call], stack: str, form: str, clock: str) -> float:
    """Return the median time of the command `form` on one stack, in milliseconds."""
    return float(statistics.median(getattr(call, clock) for call in calls if (call.stack, call.form) == (stack, form)))


def as_json(calls: Sequence[Call], runs: int) -> dict[str, object]:
    """Return the results for `--json`: the medians in milliseconds."""
    stacks = sorted({call.stack for call in calls})
    return {
        "bench": "tools",
        "version": __version__,
        "machine": {"kernel": platform.release(), "python": platform.python_version(), "cores": os.cpu_count()},
        "calls": runs * CALLS,
        "goal_cpu_ms": GOAL_MS,
        "results": [
            {
                "stack": stack,
                "call": form,
                **{clock: round(median(calls, stack, form, clock), 2) for clock in ("cpu_ms", "wall_ms")},
            }
            for form in FORMS
            for stack in stacks
        ],
    }


def _print(calls: Sequence[Call]) -> None:
    is_beside = any(call.stack == Pacemaker.name for call in calls)
    title = f"One call, median of {len(calls) // len(FORMS) // (1 + is_beside)}: processor time (time that passes), in ms"
    table = Table("call", "Standfast", "original", title=title, caption=f"goal: {GOAL_MS:g} ms of processor time")
    for form in FORMS:
        cells = [_cell(calls, stack, form) for stack in (Standfast.name, Pacemaker.name)[: 1 + is_beside]]
        table.add_row(form, *cells)
    console = Console()
    (console if console.is_terminal else Console(width=120)).print(table)


def _cell(calls: Sequence[Call], stack: str, form: str) -> str:
    return f"{median(calls, stack, form, 'cpu_ms'):.1f} ({median(calls, stack, form, 'wall_ms'):.1f})"


def _options(words: Sequence[str]) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="bench tools", description=__doc__.partition("\n")[0] if __doc__ else "")
    parser.add_argument("--json", action="store_true", help="one JSON document instead of a table")
    parser.add_argument("--runs", type=int, default=RUNS, metavar="N", help=f"turns of {CALLS} calls each (default {RUNS})")
    options = parser.parse_args(words)
    if options.runs < 1:
        parser.error("--runs: must be at least 1")
    return options


def _tell(text: str) -> None:
    sys.stderr.write(f"bench: {text}\n")
    sys.stderr.flush()


if __name__ == "__main__":
    sys.exit(main())
