"""`python -m tests.texts.type_lines`: runs each line of standard input on fresh files, and prints the result as JSON.

Commands are looked up on PATH. Those from this Python's own environment run in forks of this process, which has imported
Standfast once. Starting Python for each command would take ten times as long.

compare_release.py starts this module in namespaces where FOLDER is private. It uses only the standard library, because it runs
under the Python of any release.
"""

from __future__ import annotations

import gc
import importlib
import json
import os
import pkgutil
import re
import runpy
import shlex
import shutil
import signal
import sys
import time
import traceback
from pathlib import Path
from typing import NamedTuple, NoReturn

from tests.texts.ask_calls import CIB, COROSYNC_CONF, elements_of, steady

FOLDER = Path("/run/typed")
COMMAND_S_MAX = 120
DAY_S = 86_400
_OWN = Path(sys.executable).parent
_NEEDS_SHELL = re.compile(r"^\w+=|[|<>&;$`*]")
_QUOTED = re.compile(r"'[^']*'|\"[^\"$`]*\"")
_STATEMENTS = "primitive one ocf:pacemaker:Dummy\nprimitive two ocf:pacemaker:Dummy\ngroup newg one two\n"
_EXTRA = '<primitive id="extra" class="ocf" provider="pacemaker" type="Dummy"/></resources>'
FILES = {
    **dict.fromkeys(("cib.xml", "other.xml", "three_nodes.xml"), CIB.read_text()),
    "two.xml": CIB.read_text().replace("</resources>", _EXTRA),
    "text.txt": "no XML\n",
    "empty.xml": "",
    "two.crm": _STATEMENTS,
    "session.crm": f"configure\n{_STATEMENTS}commit\nup\nresource stop newg\n",
    "corosync.conf": COROSYNC_CONF,
    "wrong.conf": COROSYNC_CONF.replace("transport: knet", "tokn: 1000\n    token: soon"),
    "all_keys.conf": COROSYNC_CONF.replace("transport: knet", "token: 3000\n    consensus: 3600\n    link_mode: passive"),
}


class Answer(NamedTuple):
    """The result of one line: each command's exit status, all output, and the elements removed from or added to cib.xml."""

    codes: list[int]
    out: str
    err: str
    changes: list[str]


def answer(line: str) -> Answer:
    """Run one line on fresh files. `;;` separates commands that run one after another on the same files."""
    shutil.rmtree(FOLDER, ignore_errors=True)
    FOLDER.mkdir()
    for name, text in FILES.items():
        (FOLDER / name).write_text(text)
    streams = FOLDER.with_suffix(".out"), FOLDER.with_suffix(".err")
    for stream in streams:
        stream.write_text("")
    before = elements_of(FOLDER / "cib.xml")
    codes = []
    for command in line.split(" ;; "):
        if not (child := os.fork()):
            _become(command, *streams)
        codes.append(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
    after = elements_of(FOLDER / "cib.xml")
    changes = [f"- {text}" for text in (before - after).elements()] + [f"+ {text}" for text in (after - before).elements()]
    out, err = (_of_any_run(stream.read_text(errors="replace")) for stream in streams)
    return Answer(codes, out, err, sorted(map(_of_any_run, changes)))


def _become(command: str, out: Path, err: Path) -> NoReturn:
    code = 1
    try:
        os.chdir(FOLDER)
        for number, path in enumerate((Path(os.devnull), out, err)):
            os.dup2(os.open(path, os.O_RDWR | os.O_APPEND), number)
        signal.alarm(COMMAND_S_MAX)
        words = [] if _NEEDS_SHELL.search(_QUOTED.sub("", command)) else shlex.split(command)
        if not words or shutil.which(words[0]) != str(_OWN / words[0]):
            os.execv("/bin/bash", ["bash", "-c", command])
        sys.argv = [str(_OWN / words[0]), *words[1:]]
        runpy.run_path(sys.argv[0], run_name="__main__")
    except SystemExit as ended:
        code = ended.code or 0 if not isinstance(ended.code, str) else 1
    except BaseException:  # noqa: BLE001  # Print the traceback, as Python would.
        traceback.print_exc()
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(code)


def _of_any_run(text: str) -> str:
    """Mask timestamps and the release's version and directory, so that runs can be compared."""
    text = re.sub(r"\b[A-Z][a-z]{2} [A-Z][a-z]{2} [ \d]\d [\d:]{8}( \d{4})?", "...", text)
    text = re.sub(r'(last-rc-change|update-origin)="[^"]*"', r'\1="..."', text)
    text = re.sub(r"\b\d{10}\b", lambda found: "..." if abs(int(found[0]) - time.time()) < DAY_S else found[0], text)
    text = re.sub(r"(tandfast[- ])\d+\.\d+\.\d+(\.dev0\+[\w.]+)?", r"\1...", text)
    return steady(text.replace(f"{_OWN}/", ""))


def _import_commands() -> None:
    for name in ("base", "cib", "client", "compat", "config", "scheduler", "shell", "tools"):
        package = importlib.import_module(f"standfast.{name}")
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            if not module.name.endswith("__main__"):
                importlib.import_module(module.name)
    gc.collect()
    gc.freeze()


def main() -> None:
    """Run each line of standard input, and print its result."""
    lines = os.fdopen(os.dup(0)).read().splitlines()
    if shutil.which("crm") == str(_OWN / "crm"):
        _import_commands()
    for line in lines:
        print(json.dumps([line, answer(line)]), flush=True)


if __name__ == "__main__":
    main()
