"""`python3 -m tests.texts.ask_calls`: records the installed Pacemaker's answers to calls.txt in call_answers_VERSION.txt.

With the argument `crm`, it records crmsh's answers to crm_calls.txt. With `--new`, it runs only lines that have no answer yet.

An answer consists of the exit status, the first line of each output stream, and the changes to the CIB. Each line of calls.txt
runs on fresh files. `;;` separates commands that run one after another on the same files.

This script needs only the standard library and no network. Run it where Pacemaker is installed, for example
in an unpacked Debian.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from xml.etree import ElementTree as ET

HERE = Path(__file__).parent
CIB = HERE.parent / "unit" / "tools" / "three_nodes.xml"
OF_THE_CHANGE = ("epoch", "num_updates", "cib-last-written", "update-origin", "update-client", "update-user", "crm_feature_set")
"""Attributes of <cib> that say when and by whom it was changed."""
COROSYNC_CONF = """\
totem {
    version: 2
    cluster_name: shop
    transport: knet
}
nodelist {
    node {
        ring0_addr: 192.0.2.1
        name: db1
        nodeid: 1
    }
    node {
        ring0_addr: 192.0.2.2
        name: db2
        nodeid: 2
    }
}
quorum {
    provider: corosync_votequorum
}
"""
MANY = 20
"""If a call changes more than this many elements, only their number is recorded."""
AT_A_TIME = 4


@dataclass(frozen=True)
class Said:
    """What one call answered: the exit status, the first line of stdout and of stderr, and the elements it removed and added."""

    codes: tuple[int, ...]
    out: str
    err: str
    changes: tuple[str, ...]


def calls(prefix: str = "") -> dict[str, list[str]]:
    """Return the command lines of calls.txt by heading. The `prefix` "crm_" selects the crm shell's file."""
    found: dict[str, list[str]] = {}
    for line in (HERE / f"{prefix}calls.txt").read_text().splitlines():
        if line.startswith("# "):
            heading = found[line[2:]] = []
        elif line:
            heading.append(line)
    return found


def ask(folder: Path, line: str, call: Callable[[list[str]], tuple[int, str, str]]) -> Said:
    """Run a command line in the new directory `folder`, with cib.xml as the CIB, and return its answer."""
    for name in ("cib.xml", "other.xml"):
        shutil.copyfile(CIB, folder / name)
    (folder / "text.txt").write_text("no XML\n")
    (folder / "empty.xml").write_text("")
    (folder / "corosync.conf").write_text(COROSYNC_CONF)
    before = elements_of(folder / "cib.xml")
    codes, out, err = [], "", ""
    for command in line.split(" ;; "):
        code, out, err = call(shlex.split(command))
        codes.append(code)
    after = elements_of(folder / "cib.xml")
    removed, added = before - after, after - before
    changes = [f"- {text}" for text in removed.elements()] + [f"+ {text}" for text in added.elements()]
    if len(changes) > MANY:
        changes = [f"- {removed.total()} elements", f"+ {added.total()} elements"]
    return Said(tuple(codes), first_line(out), first_line(err), tuple(sorted(changes)))


def elements_of(path: Path) -> Counter[str]:
    """Return every element of an XML file as text, with its attributes and its parent's id."""
    found: Counter[str] = Counter()

    def walk(element: ET.Element, place: str) -> None:
        skipped = OF_THE_CHANGE if element.tag == "cib" else ()
        attributes = "".join(f' {name}="{value}"' for name, value in sorted(element.attrib.items()) if name not in skipped)
        found[steady(f"{place}<{element.tag}{attributes}>")] += 1
        for child in element:
            walk(child, f"{element.get('id') or element.tag}/")

    text = path.read_text()
    try:
        walk(ET.fromstring(text), "")
    except ET.ParseError:
        found["no XML"] += 1
    return found


def first_line(text: str) -> str:
    """Return the first line that is not blank, without colours and timestamps."""
    return steady(next((line.strip() for line in text.splitlines() if line.strip()), ""))


def steady(text: str) -> str:
    """Remove colour codes and mask timestamps, so that the text is the same in every run."""
    text = re.sub(r"\x1b\[\d*m", "", text)
    text = re.sub(r'(last-granted|cib-last-written|execution-date)="?[^" ]*"?', r'\1="..."', text)
    return re.sub(r"\b\d{4}-\d\d-\d\d \d\d:\d\d:\d\d ?\S*", "...", text)


def read(path: Path) -> dict[str, Said]:
    """Parse a file of answers, and return them by command line."""
    found: dict[str, Said] = {}
    for block in ("\n" + path.read_text()).split("\n$ ")[1:]:
        line, *rest = block.splitlines()
        marked = [(text[:1], text[2:]) for text in rest if text]
        codes, out, err = (next((text for mark, text in marked if mark == wanted), "") for wanted in "=>!")
        changes = tuple(f"{mark} {text}" for mark, text in marked if mark in "+-")
        found[line] = Said(tuple(map(int, codes.split())), out, err, changes)
    return found


def written(answers: dict[str, Said]) -> str:
    """Format answers as the text that `read` parses."""
    lines = []
    for line, said in answers.items():
        lines += [f"$ {line}", f"= {' '.join(map(str, said.codes))}"]
        lines += [f"{mark} {text}" for mark, text in ((">", said.out), ("!", said.err)) if text]
        lines += said.changes
    return "".join(f"{line}\n" for line in lines)


def main() -> None:
    """Run the calls with the installed Pacemaker or crmsh, and write the file of answers."""
    environment = {**os.environ, "LC_ALL": "C", "TZ": "UTC", "CIB_file": "cib.xml", "USER": "root", "SHELL": "/bin/false"}

    def run(folder: Path, words: list[str]) -> tuple[int, str, str]:
        own = {"HOME": str(folder), "COROSYNC_MAIN_CONFIG_FILE": str(folder / "corosync.conf"), "EDITOR": "/bin/true"}
        asked = {**environment, **own, "CIB_shadow_dir": str(folder)}
        try:
            done = subprocess.run(
                words, env=asked, cwd=folder, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False, timeout=60
            )
        except subprocess.TimeoutExpired:
            return 124, "", "no answer within 60 s"
        return done.returncode, done.stdout, done.stderr

    prefix = "crm_" if "crm" in sys.argv else ""
    said = run(Path("/"), ["crm" if prefix else "crm_resource", "--version"])[1]
    version = re.search(r"\d+\.\d+\.\d+", said)
    assert version is not None
    path = HERE / f"{prefix}call_answers_{version[0]}.txt"
    answers = read(path) if "--new" in sys.argv and path.exists() else {}
    lines = [line for found in calls(prefix).values() for line in found]

    def answer(line: str) -> Said:
        if line in answers:
            return answers[line]
        with tempfile.TemporaryDirectory() as name:
            return ask(Path(name), line, partial(run, Path(name)))

    with ThreadPoolExecutor(AT_A_TIME) as pool:  # Run in parallel, because crmsh waits for a cluster and for hosts.
        said_to = dict(zip(lines, pool.map(answer, lines), strict=True))
    path.write_text(written(said_to))


if __name__ == "__main__":
    main()
