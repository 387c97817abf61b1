"""A fast path for `crm_resource --show-metadata` of a fence agent.

pcs calls this for every fence agent in turn, so startup time matters. The module avoids slow imports such as `subprocess`.
"""

from __future__ import annotations

import os
import select
import sys

from standfast.tools.pacemaker.crm_resource_request import CrmResourceInvocation

FOLDER = "/usr/sbin"
METADATA_TIMEOUT_S = 10
KILL_GRACE_S = 1
FENCE_AGENT_ENVIRONMENT = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C"}


def show_metadata(invocation: CrmResourceInvocation) -> int:
    """Print the metadata of a fence agent from the system's packages.

    For any other agent, or if that fails, use the general but slower code in crm_resource_agents.py.
    """
    standard, _, name = invocation.options.value("metadata").partition(":")
    # A fence agent that ships with Standfast takes precedence over one of the same name from the system's packages.
    is_own = os.path.exists(os.path.join(os.path.dirname(sys.executable), name))
    text = ""
    if standard == "stonith" and name.startswith("fence_") and "/" not in name and not is_own and invocation.output.tree is None:
        text = _read_fence_agent_metadata(f"{FOLDER}/{name}")
    if not text.strip():
        from standfast.tools.pacemaker import crm_resource_agents

        return crm_resource_agents.show_metadata(invocation)
    invocation.output.say(text if text.endswith("\n") else f"{text}\n")
    return 0


def _read_fence_agent_metadata(agent: str) -> str:
    """Run a fence agent and return its metadata, or "" if it fails. timeout(1) kills a slow agent and its children."""
    if not os.access(agent, os.X_OK):
        return ""
    reader, writer = os.pipe()
    null = os.open(os.devnull, os.O_RDWR)
    streams = [(os.POSIX_SPAWN_DUP2, stream, number) for number, stream in enumerate((null, writer, null))]
    words = ["timeout", f"--kill-after={KILL_GRACE_S}", str(METADATA_TIMEOUT_S), agent, "-o", "metadata"]
    pid = os.posix_spawnp(words[0], words, FENCE_AGENT_ENVIRONMENT, file_actions=streams)
    os.close(writer)
    os.close(null)
    parts = []
    while select.select([reader], [], [], METADATA_TIMEOUT_S + 2 * KILL_GRACE_S)[0] and (part := os.read(reader, 1 << 16)):
        parts.append(part)
    os.close(reader)
    return b"".join(parts).decode(errors="replace") if os.waitpid(pid, 0)[1] == 0 else ""
