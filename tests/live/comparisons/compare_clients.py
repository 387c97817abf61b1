"""Type the lines of client_commands.txt at two living clusters, Pacemaker's and ours, and compare what becomes of them.

    .venv/bin/python -m tests.live.comparisons.compare_clients [SECTION...] [-v] [--diff]

The clients are Debian's crmsh and pcs, unmodified, and the tools by their names. A line counts as the same when its exit code is
that of the original stack; for a tool, when it also prints something where that does. What the original stack itself refuses is
counted apart. The texts contain times, versions and ids, so they are not judged: `--diff` shows how they differ.

Needs root, and Debian's packages corosync, pacemaker, crmsh and pcs.
"""

from __future__ import annotations

import argparse
import subprocess
import sys
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from difflib import unified_diff
from pathlib import Path

from standfast.base.dataclass import dataclass
from standfast.lab.cluster_stacks import Pacemaker, Stack, Standfast
from standfast.lab.engine_clusters import NAMES, SYSTEM_PATH
from standfast.lab.lab_network import Host, Lab, wait_until
from tests.live.rigs.other_shells import PLACES

COMMANDS = Path(__file__).with_name("client_commands.txt")
AGENT = Path(__file__).with_name("client_agent.sh")
PROGRAMS = {
    "crmsh": "/usr/bin/python3 /usr/sbin/crm ",
    "pcs": "/usr/bin/python3 /usr/sbin/pcs ",
    "agents": f"sh {AGENT} ",
    "tools": "",
}
LINE_S, SERVED_S = 90, 90.0
EXIT_TIMEOUT = 124
DIFF_LINES_MAX = 16


@dataclass(frozen=True, slots=True)
class Said:
    """The exit code and output of a command line."""

    code: int
    stdout: str
    stderr: str


def sections() -> dict[str, list[str]]:
    """Return the command lines of client_commands.txt, grouped by client."""
    found: dict[str, list[str]] = {}
    lines: list[str] = []
    for line in COMMANDS.read_text().splitlines():
        if line.startswith("["):
            lines = found.setdefault(line.strip("[]"), [])
        elif line and not line.startswith("# "):
            lines.append(line)
    return found


def typed(host: Host, line: str) -> Said:
    """Run a command line on the host with root's environment."""
    environment = {"PATH": SYSTEM_PATH, "HOME": "/root", "LANG": "C.UTF-8", "TERM": "dumb", "USER": "root"}
    whole = ["timeout", str(LINE_S), "sh", "-c", f"cd /run; {line}"]
    try:
        done = host.run(whole, check=False, stdin="", env=environment)
    except subprocess.TimeoutExpired:
        return Said(EXIT_TIMEOUT, "", "")
    return Said(done.returncode, done.stdout, done.stderr)


def clusters(ends: ExitStack) -> Iterator[Host]:
    """Start a Pacemaker cluster and then a Standfast cluster, and yield the first host of each.

    On the Standfast hosts, our commands are mounted over Pacemaker's.
    """
    kinds: tuple[type[Stack], ...] = (Pacemaker, Standfast)
    stacks = [kind(ends.enter_context(Lab(list(NAMES)))) for kind in kinds]
    for stack in stacks:
        stack.prepare()
        stack.boot()
    for stack in stacks:
        stack.configure()
        wait_until(f"{stack.title}: address up", stack.lab.holders, SERVED_S, 0.2)
        host = stack.lab.hosts[NAMES[0]]
        for each in stack.lab.hosts.values() if isinstance(stack, Standfast) else ():
            each.type(PLACES)
        yield host


def compare(client: str, lines: Sequence[str], hosts: Sequence[Host], *, is_verbose: bool, shows_diff: bool) -> str:
    """Run a client's command lines on both clusters, and return a one-line summary of how many behaved the same."""
    same = refused = 0
    with ThreadPoolExecutor(len(hosts)) as pool:
        for line in lines:
            theirs, ours = pool.map(lambda host: typed(host, PROGRAMS[client] + line), hosts)  # noqa: B023  (both end before the next)
            if client != "tools" and theirs.code:
                refused += 1
                if is_verbose:
                    print(f"--- {client} {line}\n  the original refuses it: {_short(theirs)}", flush=True)
            elif ours.code == theirs.code and (client != "tools" or bool(ours.stdout) == bool(theirs.stdout)):
                same += 1
            elif is_verbose:
                print(f"--- {client} {line}\n  original: {_short(theirs)}\n  ours:     {_short(ours)}", flush=True)
            if shows_diff and ours.stdout != theirs.stdout:
                print(f"$ {PROGRAMS[client]}{line}", *_differing_lines(theirs, ours), sep="\n    ", flush=True)
    return f"{client}: {same} of {len(lines) - refused} as the original; {refused} more the original refuses, too"


def _differing_lines(theirs: Said, ours: Said) -> list[str]:
    """Return the first lines of output that only the original (-) or only Standfast (+) printed."""
    diff = list(unified_diff(theirs.stdout.splitlines(), ours.stdout.splitlines(), n=0, lineterm=""))
    return [text for text in diff[2:] if not text.startswith("@@")][:DIFF_LINES_MAX]


def _short(said: Said) -> str:
    return f"{said.code} {said.stdout.strip()[-300:]!r} {said.stderr.strip()[-500:]!r}"


def main() -> int:
    """Run the comparison. Return 0 if every command line behaved the same on both clusters."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("section", nargs="*", help=f"one or more of {', '.join(PROGRAMS)} (default all)")
    parser.add_argument("-v", "--verbose", action="store_true", help="show what differs")
    parser.add_argument(
        "--diff", action="store_true", help="show how the standard output differs, even if the line counts as same"
    )
    options = parser.parse_args()
    if missing := Pacemaker.missing():
        print(missing, file=sys.stderr)
        return 2
    with ExitStack() as ends:
        hosts = list(clusters(ends))
        chosen = {name: lines for name, lines in sections().items() if not options.section or name in options.section}
        rows = [
            compare(name, lines, hosts, is_verbose=options.verbose, shows_diff=options.diff) for name, lines in chosen.items()
        ]
    print("\n".join(rows))
    return int(any(row.split()[1] != row.split()[3] for row in rows))


if __name__ == "__main__":
    sys.exit(main())
