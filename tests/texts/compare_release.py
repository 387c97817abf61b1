"""Lists the commands whose result matches neither the last release nor Pacemaker.

    python -m tests.texts.compare_release [PATTERN]

Each line of calls.txt, crm_calls.txt and release_calls.txt is run on fresh files, with the last release and with this
checkout. If the exit status, the CIB or the standard output differs, the line is also run with the installed Pacemaker or
crmsh (the "original"). A result that now matches the original is a correction. Any other difference needs a reason in
release_differs.txt. Additional elements, keys and lines in the output do not count as differences.

The playbook and the containers' declarations of earlier releases are compared too, which needs root and ansible-core.
Their names begin with "playbook" and "container".
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from difflib import unified_diff
from pathlib import Path
from typing import NamedTuple
from xml.etree import ElementTree as ET

from tests.live.releases import compare_declarations
from tests.live.rigs import earlier_release
from tests.texts.ask_calls import HERE, calls
from tests.texts.type_lines import FOLDER, Answer

ORIGINALS = "/usr/sbin:/usr/bin:/sbin:/bin"
_HELP = re.compile(r"(^| )(help|--help|--he|-h|-\?)( |$)")
"""Matches requests for help. Help is written for people, so only its exit status is compared."""
_APART = """
for each in /run /dev/shm /etc/corosync /var/cache /var/log /var/lib/corosync /var/lib/pacemaker \\
  /var/lib/heartbeat /var/lib/standfast
do [ ! -d $each ] || mount -t tmpfs tmpfs $each || exit; done
mkdir /var/log/crmsh /var/cache/crm && "$@"
"""
"""Runs a command in private namespaces, so that it cannot reach this host's daemons, cluster files or network."""
_ENVIRONMENT = {
    **dict.fromkeys(("HOME", "TMPDIR", "CIB_shadow_dir", "STANDFAST_RUN_DIR", "STANDFAST_STATE_DIR"), str(FOLDER)),
    "COROSYNC_MAIN_CONFIG_FILE": str(FOLDER / "corosync.conf"),
    "CIB_file": "cib.xml",
    "EDITOR": "/bin/true",
    "SHELL": "/bin/false",
    "USER": "root",
    "LC_ALL": "C.UTF-8",
    "TZ": "UTC",
}


class Difference(NamedTuple):
    """A command line whose result differs between the last release and this checkout."""

    line: str
    released: Answer
    today: Answer
    original: Answer

    def aspects(self) -> list[str]:
        """Return the aspects that match neither the release nor the original: `codes`, `changes`, `out` or `traceback`."""
        return [
            aspect
            for aspect in lost(self.line, self.released, self.today)
            if aspect == "traceback" or getattr(self.today, aspect) != getattr(self.original, aspect)
        ]

    def __str__(self) -> str:
        then, now = ([*said.out.splitlines(), *said.changes, *said.err.splitlines()] for said in (self.released, self.today))
        codes = f"released {self.released.codes}, today {self.today.codes}, original {self.original.codes}"
        shown = [text[:160] for text in unified_diff(then, now, n=0, lineterm="") if not text.startswith("@@")][2:14]
        return "\n    ".join([f"$ {self.line}", f"{', '.join(self.aspects())}: {codes}", *shown])


def lines() -> list[str]:
    """Return all command lines to compare."""
    return [line for prefix in ("", "crm_", "release_") for group in calls(prefix).values() for line in group]


def reasons() -> dict[str, str]:
    """Return the reason for each intended difference, by command line."""
    groups = re.findall(r"^# (.+)\n((?:[^#\n].*\n)+)", (HERE / "release_differs.txt").read_text(), re.MULTILINE)
    return {line: reason for reason, group in groups for line in group.splitlines()}


def answers(python: str, path: str, typed: Sequence[str]) -> dict[str, Answer]:
    """Run the lines in `typed` with the commands on `path`, and return their answers. `python` is the interpreter to use."""
    user = [] if os.geteuid() == 0 else ["--map-root-user"]
    unshare = ["unshare", *user, "--net", "--ipc", "--mount", "--pid", "--mount-proc", "--kill-child"]
    done = subprocess.run(
        [*unshare, "sh", "-c", _APART, "sh", python, "-m", "tests.texts.type_lines"],
        cwd=earlier_release.ROOT,
        env={**_ENVIRONMENT, "PATH": path},
        input="\n".join(typed),
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    )
    return {line: Answer(*said) for line, said in map(json.loads, done.stdout.splitlines())}


def differences(typed: Sequence[str], folder: Path) -> list[Difference]:
    """Return the differences between this checkout and the last release, which is unpacked into `folder`."""
    release = earlier_release.install(earlier_release.NINTH, folder).partition(":")[0]
    with ThreadPoolExecutor(2) as pool:
        released, today = pool.map(
            lambda commands: answers(f"{commands}/python", f"{commands}:/usr/bin:/bin", typed),
            (release, Path(sys.executable).parent),
        )
    changed = [line for line in typed if lost(line, released[line], today[line])]
    original = answers(sys.executable, ORIGINALS, changed)
    return [Difference(line, released[line], today[line], original[line]) for line in changed]


def lost(line: str, then: Answer, now: Answer) -> list[str]:
    """Return the aspects of the old answer `then` that `now` has changed in a way that could break a script."""
    is_lost = {
        "codes": then.codes != now.codes,
        "changes": then.changes != now.changes,
        "out": not _HELP.search(line) and not _holds_output(then.out, now.out),
        "traceback": "Traceback (most recent call last)" in now.err,
    }
    return [aspect for aspect, is_so in is_lost.items() if is_so]


def _holds_output(old: str, new: str) -> bool:
    with suppress(ET.ParseError):
        return _holds_xml(ET.fromstring(old), ET.fromstring(new))
    with suppress(ValueError):
        return _holds_json(json.loads(old), json.loads(new))
    there = iter(new.splitlines())
    return all(text in there for text in old.splitlines())


def _holds_xml(old: ET.Element, new: ET.Element) -> bool:
    """Return True if `new` contains all elements of `old` in the same order, with all their attributes and text."""
    if old.tag != new.tag or not old.attrib.items() <= new.attrib.items() or (old.text or "").strip() != (new.text or "").strip():
        return False
    there = iter(new)
    return all(any(_holds_xml(child, other) for other in there) for child in old)


def _holds_json(old: object, new: object) -> bool:
    if isinstance(old, dict) and isinstance(new, dict):
        return all(key in new and _holds_json(value, new[key]) for key, value in old.items())
    if isinstance(old, list) and isinstance(new, list):
        there = iter(new)
        return all(any(_holds_json(item, other) for other in there) for item in old)
    return old == new


def main(pattern: str = "") -> int:
    """Print the differences without a listed reason, among the command lines and declarations that match `pattern`."""
    typed = [line for line in lines() if re.search(pattern, line)]
    with tempfile.TemporaryDirectory() as folder:
        found = [each for each in differences(typed, Path(folder)) if each.aspects()]
    unexplained = [each for each in found if each.line not in reasons()]
    summary = (
        f"{len(typed)} lines: {len(found)} differ from the release and from the original, {len(unexplained)} without a reason"
    )
    print(*unexplained, summary, sep="\n")

    lost_by_name = {
        name: compare_declarations.lost_facts(name) for name in compare_declarations.plays() if re.search(pattern, name)
    }
    for name, facts in lost_by_name.items():
        print(f"{name}: {len(facts)} facts are lost", *facts, sep="\n    ")
    return bool(unexplained) or any(lost_by_name.values())


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
