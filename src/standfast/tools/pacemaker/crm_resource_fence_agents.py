"""`crm_resource --show-metadata` of a fence agent. pcs asks for all of them, one after the other: what a call loads counts as
much as the agent itself, and to load `subprocess`, or what other agents need, takes longer than the rest of the call.
"""

from __future__ import annotations

import os
import select
import sys

from standfast.tools.pacemaker.crm_resource_request import Invocation

FOLDER = "/usr/sbin"
DEADLINE_S = 10
KILL_S = 1
ENVIRONMENT = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C"}


def show_metadata(asked: Invocation) -> int:
    """What the agent prints. All other agents, and whatever goes wrong, are crm_resource_agents.py's."""
    standard, _, name = asked.options.value("metadata").partition(":")
    is_own = os.path.exists(os.path.join(os.path.dirname(sys.executable), name))  # it goes before another of its name
    text = ""
    if standard == "stonith" and name.startswith("fence_") and "/" not in name and not is_own and asked.output.tree is None:
        text = _metadata(f"{FOLDER}/{name}")
    if not text.strip():
        from standfast.tools.pacemaker import crm_resource_agents

        return crm_resource_agents.show_metadata(asked)
    asked.output.say(text if text.endswith("\n") else f"{text}\n")
    return 0


def _metadata(agent: str) -> str:
    """ "" when it gives none in time: timeout(1) ends it, with all that it has started."""
    if not os.access(agent, os.X_OK):
        return ""
    reader, writer = os.pipe()
    null = os.open(os.devnull, os.O_RDWR)
    streams = [(os.POSIX_SPAWN_DUP2, stream, number) for number, stream in enumerate((null, writer, null))]
    words = ["timeout", f"--kill-after={KILL_S}", str(DEADLINE_S), agent, "-o", "metadata"]
    pid = os.posix_spawnp(words[0], words, ENVIRONMENT, file_actions=streams)
    os.close(writer)
    os.close(null)
    parts = []
    while select.select([reader], [], [], DEADLINE_S + 2 * KILL_S)[0] and (part := os.read(reader, 1 << 16)):
        parts.append(part)
    os.close(reader)
    return b"".join(parts).decode(errors="replace") if os.waitpid(pid, 0)[1] == 0 else ""
