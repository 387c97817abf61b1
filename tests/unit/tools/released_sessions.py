"""Records the output of earlier releases' tools, for comparison with the current code.

released_commands.txt lists the commands, which run on CIB files or against a fake engine. Each heading starts with fresh
files. A release's output is recorded once, and then kept:

    python -m tests.unit.tools.released_sessions 0372958a 0.9.0
"""

from __future__ import annotations

import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

HERE = Path(__file__).parent
CONFIGURATIONS = {
    "corosync.conf": "totem {\n  version: 2\n  cluster_name: shop\n}\nnodelist {\n  node {\n    ring0_addr: 192.0.2.1\n"
    "    name: db1\n    nodeid: 1\n  }\n}\n",
    "wrong.conf": "totem {\n  version: 2\n  tokn: 1000\n}\n",
}
NEWLINE = "\n"
Call = Callable[[list[str]], tuple[str, int]]
"""Takes the words of a command, and returns its stdout and exit code."""


def sessions() -> dict[str, list[str]]:
    """Return the command lines of released_commands.txt by heading."""
    found: dict[str, list[str]] = {}
    for line in (HERE / "released_commands.txt").read_text().splitlines():
        if line.startswith("# "):
            heading = found[line[2:]] = []
        elif line:
            heading.append(line)
    return found


def play(folder: Path, lines: list[str], call: Call) -> dict[str, tuple[str, int]]:
    """Run the lines in order in `folder` with CIB_file=cib.xml. Return each line's stdout and exit code."""
    lay_out(folder)
    answers = {}
    for line in lines:
        text, code = call(shlex.split(line))
        answers[line] = (steady(text), code)
    return answers


def lay_out(folder: Path) -> None:
    for name in ("cib.xml", "three_nodes.xml"):
        shutil.copyfile(HERE / "three_nodes.xml", folder / name)
    for name, text in CONFIGURATIONS.items():
        (folder / name).write_text(text)


def steady(text: str) -> str:
    """Mask timestamps and the release's version, so that runs can be compared."""
    text = re.sub(r"(Last updated: ).*", r"\1...", text)
    text = re.sub(r'(<last_update time|cib-last-written|update-origin)="[^"]*"', r'\1="..."', text)
    text = re.sub(r"(last-granted=|Date:  +)\S.*", r"\1...", text)
    return re.sub(r"(tandfast) \d+\.\d+\.\d+\S*", r"\1 ...", text)


def written(answers: dict[str, tuple[str, int]]) -> str:
    """Format answers as the text that `read` parses."""
    return "".join(
        f"$ {line}\n{text}{'' if text.endswith(NEWLINE) or not text else NEWLINE}= {code}\n"
        for line, (text, code) in answers.items()
    )


def read(version: str) -> dict[str, tuple[str, int]]:
    """Return the recorded stdout and exit code of each command line for a release."""
    found = re.findall(
        r"^\$ (.*)\n((?:(?!\$ |= \d+$).*\n)*)= (\d+)$", (HERE / f"released_{version}.txt").read_text(), re.MULTILINE
    )
    return {line: (text, int(code)) for line, text, code in found}


def main(commit: str, version: str) -> None:
    """Install the release at `commit`, and record its answers under `version`."""
    from tests.live.rigs.earlier_release import install
    from tests.unit.tools.conftest import FakeDaemon
    from tests.unit.tools.engine_status_sample import STATUS

    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        environment = {
            "PATH": install(commit, folder),
            "CIB_file": "cib.xml",
            "STANDFAST_RUN_DIR": name,
            "TZ": "UTC",
            "LC_ALL": "C",
        }
        (folder / "files").mkdir()
        engine = FakeDaemon(folder / "engine.sock")
        engine.reply("engine.status", status=STATUS)

        def call(words: list[str]) -> tuple[str, int]:
            tool = shutil.which(words[0], path=environment["PATH"].partition(":")[0])
            if tool is None:
                return "", 127
            done = subprocess.run(
                [tool, *words[1:]],
                env={"HOME": name, **environment},
                cwd=folder / "files",
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                check=False,
            )
            return done.stdout, done.returncode

        answers = [written(play(folder / "files", lines, call)) for lines in sessions().values()]
        (HERE / f"released_{version}.txt").write_text("".join(answers))
        engine.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
