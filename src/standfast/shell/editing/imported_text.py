"""Loads a text of `standfast import` as a declaration, so that it replaces what an earlier import has made."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence

from standfast.base.agent_names import HEALTH_CHECK_AGENT
from standfast.base.cib_values import is_true
from standfast.base.node_attributes import failing_checks
from standfast.base.primitive_settings import agent_of, parameters_of
from standfast.base.report import Refused, error, warning
from standfast.client.local_files import selected_cib_file
from standfast.compat.sbd_times import options_by_pacemaker2_name
from standfast.crm_language.declaration_plan import DeclaredObjects, Plan, plan_change
from standfast.crm_language.keepalived.markers import ImportedText
from standfast.crm_language.keepalived.remainder import KEEPALIVED_CHECK_NAME
from standfast.crm_language.keepalived.replacement import Replacement
from standfast.crm_language.statement_parser import Definition
from standfast.diagnosis.readiness_report import attribute_of_online_nodes
from standfast.shell.agent_lookup import providers
from standfast.shell.command_context import CommandContext
from standfast.shell.editing.apply_command import carry_out, is_confirmed, show_plan

FIRST_RESULTS_WAIT_S = 10.0


def apply_imported(session: CommandContext, imported: ImportedText, *, is_agreed: bool) -> Sequence[Definition]:
    """Commit the statements of the import, and return the text's other statements. Raise Refused on failure.

    `is_agreed` is the consent to delete what an earlier import has made, and this one lacks.
    If the user is collecting changes for a later commit, change nothing, and return all statements.
    """
    present = session.cluster.configuration()
    replacement = Replacement(imported.definitions, present)
    if is_true(options_by_pacemaker2_name(present.root).get("maintenance-mode", "")):
        what, why = "the cluster is in maintenance mode", "it would not restore the addresses that keepalived removes"
        session.output.say(warning("keepalived.maintenance", what, why, "crm configure property maintenance-mode=false"))
    if not session.is_one_line or (session.edit is not None and session.edit.has_changes):
        if replacement.owned:
            what, why = "this does not replace the earlier import", "a pending edit can only add and change objects"
            session.output.say(warning("keepalived.merged", what, why, "standfast import --apply"))
        return (*imported.definitions, *imported.others)

    session.edit = None
    final = replacement.final()
    if not is_confirmed(session, _review(session, imported, replacement, final), is_agreed=is_agreed):
        raise Refused(error("crm.not-committed", "nothing was changed"))
    for step in replacement.earlier_steps():
        if _commit(session, step).changes and not selected_cib_file() and not session.cluster.wait():
            raise Refused(error("keepalived.busy", "the import is not finished", "the cluster is still busy", "import again"))
    if _commit(session, final).changes and not selected_cib_file():
        _warn_of_checks_that_pass_nowhere(session)
    return imported.others


def _warn_of_checks_that_pass_nowhere(session: CommandContext) -> None:
    """Wait for the first results of the checks. A script that keepalived has skipped runs for the first time now."""
    if HEALTH_CHECK_AGENT not in map(agent_of, session.cluster.cib().iterfind("configuration/resources//primitive")):
        return
    session.cluster.wait(FIRST_RESULTS_WAIT_S)
    root = session.cluster.cib()
    failing = {(check, node): text for check, node, text in failing_checks(root)}
    for check in dict.fromkeys(check for check, _ in failing):
        if set(attribute_of_online_nodes(root, check).values()) == {"0"}:
            why = next(text for (each, _), text in failing.items() if each == check)
            remedy = "repair it before you end keepalived; crm doctor shows which addresses are down"
            session.output.say(warning("keepalived.check-fails", f"the check {check} fails on every host", why, remedy))


def _review(session: CommandContext, imported: ImportedText, replacement: Replacement, final: DeclaredObjects) -> Plan:
    """Print and return what the import changes. Raise Refused if that looks like a slip."""
    if imported.has_commented_notify_lines and replacement.dropped_scripts and not session.options.is_forced:
        what = f"the import would remove the scripts for {', '.join(replacement.dropped_scripts)}"
        why = "the files have notify lines that are commented out, as during the migration"
        raise Refused(error("keepalived.commented", what, why, "restore those lines or delete them, and import again"))
    plan = show_plan(session, final)
    if not replacement.owned and not selected_cib_file():
        # The forecast knows nothing of the addresses that keepalived holds, because no probe has run yet.
        session.output.info("an address that keepalived holds now is taken over on that host")
    is_guarded = bool(replacement.owned) and not session.options.is_forced and not selected_cib_file()
    if is_guarded and _begins_to_need_stopped_keepalived(plan):
        what, why = "nothing was changed", "the new files need keepalived, and a host without it would hold no address"
        raise Refused(error("keepalived.stopped", what, why, "start it without VRRP on each host: see docs/from-keepalived.md"))
    return plan


def _begins_to_need_stopped_keepalived(plan: Plan) -> bool:
    check = plan.wanted.find_resource(KEEPALIVED_CHECK_NAME)
    if check is None or plan.present.find_resource(KEEPALIVED_CHECK_NAME) is not None:
        return False
    return subprocess.run(["/bin/sh", "-c", parameters_of(check)["check"]], check=False, capture_output=True).returncode != 0


def _commit(session: CommandContext, declared: DeclaredObjects) -> Plan:
    plan = plan_change(declared, session.cluster.configuration(), providers)
    if not carry_out(session, declared, plan):
        raise Refused(error("crm.not-committed", "the import is not finished", "the errors above", "fix them, and import again"))
    return plan
