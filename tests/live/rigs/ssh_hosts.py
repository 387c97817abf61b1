"""Lets the hosts of a lab reach each other with `ssh`."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from standfast.lab.lab_network import Lab

SSH = """\
#!/bin/sh
while [ "$1" != -- ]; do shift; done
call=$(mktemp -d {folder}/call.XXXXXX)
cat >$call/typed
printf %s "$2" >$call/host
printf %s "$3" >$call/command
touch $call/asked
while [ ! -e $call/code ]; do sleep 0.05; done
cat $call/printed
cat $call/said >&2
exit $(cat $call/code)
"""


def answer(lab: Lab, call: Path) -> None:
    """Run the command that the fake `ssh` requested on its target host, and write the result into the folder `call`."""
    (call / "asked").unlink()
    host = lab.hosts[(call / "host").read_text()]
    environment = {"PATH": host.path, "HOME": "/root", "LANG": "C.UTF-8"}
    command = ["sh", "-c", (call / "command").read_text()]
    done = host.run(command, check=False, stdin=(call / "typed").read_text(), env=environment)
    (call / "printed").write_text(done.stdout)
    (call / "said").write_text(done.stderr)
    (call / "number").write_text(str(done.returncode))
    (call / "number").rename(call / "code")


@contextmanager
def reachable_by_ssh(lab: Lab) -> Iterator[None]:
    """Provide a fake `ssh` script in the lab's folder, and serve its requests until the context ends."""
    (lab.folder / "ssh").write_text(SSH.format(folder=lab.folder))
    (lab.folder / "ssh").chmod(0o755)
    ended = threading.Event()

    def serve() -> None:
        while not ended.wait(0.05):
            for asked in lab.folder.glob("call.*/asked"):
                answer(lab, asked.parent)

    thread = threading.Thread(target=serve)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
