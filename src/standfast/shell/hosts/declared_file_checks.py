"""Looks at the files that a commit declares: before it on this host's disk, and after it at the first copy."""

from __future__ import annotations

import os
import time
from collections.abc import Iterator

from standfast.base.declared_files import Declaration, Hold, valid_declarations
from standfast.base.report import Report, error, warning
from standfast.client.local_files import selected_cib_file
from standfast.crm_language.configuration import Configuration
from standfast.shell.command_context import CommandContext

FIRST_COPY_WAIT_S = 10.0
POLL_INTERVAL_S = 0.2


def _new_declarations(before: Configuration, after: Configuration) -> list[Declaration]:
    if selected_cib_file():
        return []
    old = valid_declarations(before.configuration)
    return [each for each in valid_declarations(after.configuration) if each not in old]


def unfit_files(before: Configuration, after: Configuration) -> Iterator[Report]:
    """Yield an error for each newly declared path that is too large on this host, or holds what must not be copied."""
    for declaration in _new_declarations(before, after) if os.geteuid() == 0 else ():
        from standfast.host.file_tree import Tree

        tree = Tree(declaration)
        try:
            tree.walk((tree.top,), lambda _name, _handle: None)
        except OSError as fault:
            yield error("files.unfit", f"{declaration.path} cannot be kept equal", str(fault))


def report_first_copy(session: CommandContext, before: Configuration, after: Configuration) -> None:
    """Wait briefly for the first copy of newly declared paths, and say that it is made or what holds it back."""
    declarations = _new_declarations(before, after)
    if not declarations or session.options.is_rehearsal:
        return
    from standfast.diagnosis.explain.english_grammar import english_list
    from standfast.diagnosis.file_problems import describe_problem
    from standfast.diagnosis.findings.facts import Facts
    from standfast.diagnosis.findings.files import published_problems

    deadline_s = time.monotonic() + FIRST_COPY_WAIT_S
    while True:
        facts = Facts(session.cluster.status())
        published = published_problems(facts)
        online = [node.name for node in facts.situation.nodes if node.online and node.kind == "member"]
        copies = [(each.path, node) for each in declarations for node in online if each.is_for(node)]
        found = [(path, node, each) for path, node in copies for each in published.get(node, {}).get(path, ())]
        lasting = [each for each in found if each[2].hold not in (Hold.BEHIND, Hold.AWAITS_PEERS) or len(online) == 1]
        is_done = not found and all(path in published.get(node, {}) for path, node in copies)
        if is_done or lasting or time.monotonic() >= deadline_s:
            break
        time.sleep(POLL_INTERVAL_S)
    for finding in dict.fromkeys(describe_problem(*each) for each in lasting or found):
        session.output.say(warning(finding.code, finding.state, finding.detail, finding.advice.sentence()), "configure")
    for each in declarations:
        nodes = [node for path, node in copies if path == each.path]
        states = [published.get(node, {}).get(each.path) for node in nodes]
        if nodes and all(problems == () for problems in states):
            session.output.write(f"{each.path} is the same on {english_list(nodes)}, and is kept so from now on.")
        else:
            session.output.write(f"{each.path} is declared. crm files status shows when the hosts agree.")
