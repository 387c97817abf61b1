"""Finds an unfinished `apply`, and containers whose declaration is not in force (crm_language/declaration_record.py)."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path

from standfast.client.local_files import RUN_DIR
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.declaration_record import read_declaration_record
from standfast.crm_language.unfinished_apply import unfinished_apply
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.finding import Finding

DECLARATION_FAULT_FILE = "declaration-fault"
"""The name of a file in RUN_DIR that says why this node's declaration could not be applied."""


def declaration_findings(configuration: Configuration, local_node: str, run_dir: str = RUN_DIR) -> Iterator[Finding]:
    with contextlib.suppress(OSError):
        cause = Path(run_dir, DECLARATION_FAULT_FILE).read_text(errors="replace")
        advice = Advice("correct its variables or its crm text, and start the container again; its log has the details")
        yield Finding("declaration.refused", f"the declaration of {local_node} is not applied", advice, cause, node=local_node)

    if unfinished := unfinished_apply(configuration):
        from standfast.crm_language.declaration_plan import abridged_list  # rarely needed, and slow to import

        state = f"an unfinished apply keeps {abridged_list(unfinished.resources)} stopped"
        cause = f"crm configure apply on {unfinished.node} was interrupted, or is still waiting"
        advice = Advice("apply the earlier file to go back, or the new one to finish")
        if unfinished.former_ids:
            state = f"an unfinished rename of {abridged_list(unfinished.former_ids)} keeps the cluster in maintenance"
            advice = Advice("apply the new file again")
        yield Finding("declaration.unfinished", state, advice, detail=cause)

    record = read_declaration_record(configuration)
    current = [node for node, digest in record.by_node.items() if digest == record.in_force]
    for node in (node for node in record.by_node if record.in_force and node not in current):
        model = f"those of {english_list(current)}" if current else "the newest ones"
        advice = Advice(f"give its container {model}, and start it again")
        cause = "its variables or its crm text are older than those that the cluster follows"
        yield Finding("declaration.differs", f"the declaration of {node} is out of date", advice, cause, node=node)
