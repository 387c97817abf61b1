"""Runs the cluster scripts that script_files.py finds.

A script's configuration and crm commands are applied. Steps that change the hosts (packages, services, files) are only listed,
and the user decides whether to continue.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from itertools import groupby

from standfast.base.exit_codes import EXIT_DISCONNECTED
from standfast.base.quoting import shell_quote_and_join
from standfast.base.report import Refused, Report, Severity, error
from standfast.client.local_files import selected_cib_file
from standfast.crm_language import configuration_edit as editing
from standfast.crm_language.cluster_script import Script
from standfast.crm_language.configuration import Configuration, referenced_resource_ids, remove_from_parent
from standfast.crm_language.configuration_changes import changed_ids
from standfast.crm_language.data_risks import GUARDED_SCRIPTS
from standfast.crm_language.grammar_tables import PROPERTY_SET_KEYWORDS
from standfast.crm_language.lexer import split_into_statements
from standfast.crm_language.script_actions import ScriptStep
from standfast.crm_language.script_addresses import failover_addresses, plan_script
from standfast.crm_language.statement_parser import Definition, parse_text
from standfast.shell.agent_lookup import providers
from standfast.shell.command_context import CommandContext
from standfast.shell.command_files import run_commands_in_text
from standfast.shell.editing import service_steps
from standfast.shell.editing.data_gate import refuse_data_risks
from standfast.shell.editing.new_databases import (
    ScriptedDatabase,
    keep_protection,
    new_databases,
    protect_new_databases,
    refuse_start_over_data,
)
from standfast.shell.editing.script_files import BUILTIN_SCRIPTS_DIR, SCRIPT_BYTES_MAX, ScriptFiles
from standfast.shell.hosts.changed_address_checks import refuse_unusable_new_addresses
from standfast.shell.levels.configure import ConfigureLevel
from standfast.shell.shell_session import Session

__all__ = ["BUILTIN_SCRIPTS_DIR", "SCRIPT_BYTES_MAX", "ScriptFiles"]

SUPPORTED_STEP_KINDS = ("cib", "crm", "check_unit", "wait_for")
STEP_TITLES = {
    "cib": "Configure the cluster",
    "crm": "Run crm commands",
    "check_unit": "Check the systemd unit on the nodes",
    "wait_for": "Wait until these resources run",
    "install": "Install packages",
    "service": "Change services of the host",
    "call": "Run a command",
    "copy": "Copy a file",
}


def step_title(step: ScriptStep) -> str:
    return step.shortdesc or STEP_TITLES.get(step.kind, f"Run {step.kind}")


def steps_for_cluster(session: CommandContext, script: Script, parameter_values: Mapping[str, str]) -> tuple[ScriptStep, ...]:
    """Return a script's steps, and tell the user if they use an address that the cluster already has.

    Raise Refused if the steps would put data at risk.
    """
    try:
        configuration = session.cluster.configuration()
    except Refused as refused:
        if refused.exit_code != EXIT_DISCONNECTED:
            raise
        configuration = None
    plan = plan_script(script, parameter_values, configuration)
    if configuration is not None and script.names & GUARDED_SCRIPTS:
        _refuse_risky_steps(session, script, plan.steps, configuration)
    session.output.print_reports(plan.reports)
    return plan.steps


def _refuse_risky_steps(session: CommandContext, script: Script, steps: Sequence[ScriptStep], before: Configuration) -> None:
    definitions = parse_text("\n".join(step.text for step in steps if step.kind == "cib"), script.name, providers)
    after = _loaded_leaving_constraints_on_addresses(before, definitions)[0]
    try:
        refuse_data_risks(before, after, {each.ident: script.names for each in definitions})
    except Refused:
        # Nobody should add a witness first, and only then learn that the unit's name is wrong.
        for step in (each for each in steps if each.kind == "check_unit" and each.text.strip() and not selected_cib_file()):
            service_steps.check_unit(session, *step.text.split())
        raise


def check(session: CommandContext, steps: Sequence[ScriptStep], name: str) -> bool:
    """Validate the configuration that a script would create, without changing the cluster. Return False if it has errors."""
    level = ConfigureLevel(session)
    for step in steps:
        if step.kind != "cib":
            continue
        definitions = parse_text(step.text, name, providers)
        try:
            add_definitions_to_pending_edit(level, definitions, is_forced=session.options.is_forced)
        except Refused as refused:
            if refused.exit_code != EXIT_DISCONNECTED:
                raise
            session.output.info("the cluster is not running here, so only the syntax was checked")
            return True
    reports = level.problems_in_pending_edit() if session.edit is not None else ()
    session.output.print_reports(reports)
    level.discard_pending_state()
    return not any(report.severity is Severity.ERROR for report in reports)


def run_script_steps(session: CommandContext, steps: Sequence[ScriptStep], name: str, show: Callable[[str], None]) -> bool:
    """Run a script's steps in order, and return False at the first failure.

    Steps that change the hosts are only listed, for the user to do by hand. Raise Refused if the user then declines to
    continue, or if the script has no other steps.

    A script that waits for its resources passes its statements and its result to `show`. Other scripts are silent.
    """
    by_hand = [step for step in steps if step.kind not in SUPPORTED_STEP_KINDS]
    if len(by_hand) == len(steps):
        what = f"nothing of {name} is done here"
        why = "it changes hosts, not the cluster's configuration"
        raise Refused(error("script.hosts", what, why, "by ssh on each node"))

    for step in by_hand:
        what = f"not carried out: {step_title(step)}: {' '.join(step.text.split())}"
        session.output.say(Report("script.by-hand", Severity.WARNING, what, "", "do it on each node, before the resource starts"))

    if by_hand and not session.options.is_forced and not session.output.ask("Do you want to configure the cluster anyway"):
        why = "of what has to be done by hand"
        raise Refused(error("script.by-hand", "nothing was configured", why, "when it is done, crm -F"))

    is_live = not selected_cib_file()
    is_verbose = any(step.kind == "wait_for" for step in steps)
    for step in steps:
        words = step.text.split()
        if step.kind == "check_unit" and is_live and words:
            service_steps.check_unit(session, *words)
        if step.kind == "wait_for" and is_live and words:
            show(service_steps.wait_for(session, *words))
        if step.kind == "cib" and is_verbose:
            show(_as_shell_commands(step.text))
        if step.kind == "cib" and not _commit_script_configuration(session, step.text, name):
            return False
        if step.kind == "crm":
            from_root = Session(session.output, session.cluster, session.options, session.now_s)
            if not run_commands_in_text(from_root, step.text, name):
                return False

    return True


def _as_shell_commands(statements: str) -> str:
    """Return crm statements as commands that can be pasted into a shell."""
    commands = []
    for statement in split_into_statements(statements):
        lines = groupby(statement.tokens, key=lambda token: token.line)
        quoted_words = " \\\n    ".join(shell_quote_and_join([token.text for token in tokens]) for _, tokens in lines)
        commands.append(f"crm configure {quoted_words}")
    return "\n".join(commands)


def _commit_script_configuration(session: CommandContext, text: str, name: str) -> bool:
    """Load and commit a script's configuration text. Existing objects are not changed unless the user forces it."""
    level = ConfigureLevel(session)
    try:
        databases = add_definitions_to_pending_edit(level, parse_text(text, name, providers), is_forced=session.options.is_forced)
        protect_new_databases(session, level.edit.now, databases)
        if level.leave():
            return True
    except Refused:
        level.discard_pending_state()
        raise
    level.discard_pending_state()
    return False


def _loaded_leaving_constraints_on_addresses(
    before: Configuration, definitions: Sequence[Definition]
) -> tuple[Configuration, tuple[Report, ...]]:
    """Load the definitions. If an address joins a new group, its constraints stay with it, as they do for a `script` line.

    They would otherwise pass to the group, where `crm resource clear ADDRESS` no longer finds a ban.
    """
    members = {member.get("id") for each in definitions if each.keyword == "group" for member in each.element.iter("member")}
    joining = members.intersection(address.id for address in failover_addresses(before))
    stated = {each.ident for each in definitions}
    without = before.copy()
    kept = [
        (position, constraint)
        for position, constraint in enumerate(without.section("constraints"))
        if constraint.get("id") not in stated and joining.intersection(referenced_resource_ids(constraint))
    ]
    for _, constraint in kept:
        remove_from_parent(constraint)
    after, reports = editing.load(without, definitions, editing.LoadMethod.UPDATE)
    for position, constraint in kept:
        after.section("constraints").insert(position, constraint)
    return after, reports


def add_definitions_to_pending_edit(
    level: ConfigureLevel, definitions: Sequence[Definition], *, is_forced: bool, remedy: str = "choose another id=, or crm -F"
) -> list[ScriptedDatabase]:
    """Add definitions to the pending edit, and return the databases that are new.

    Raise Refused if one of those would start over data, or if an existing object would change and `is_forced` is not set.
    """
    before = level.edit.now
    changed = _loaded_leaving_constraints_on_addresses(before, definitions)
    after = changed[0]
    keep_protection(before, after)
    named = [item.ident for item in definitions if item.keyword not in (*PROPERTY_SET_KEYWORDS, "node")]
    different = changed_ids(before, after)
    taken = [ident for ident in named if ident in different and before.find(ident) is not None]
    if taken and not is_forced:
        what = f"{', '.join(taken)} already exists and would be changed"
        raise Refused(error("script.taken", what, "", remedy))
    if not is_forced:
        refuse_unusable_new_addresses(level.session, before, after)
    databases = new_databases(before, after, named)
    refuse_start_over_data(level.session, after, databases)
    level.session.output.print_reports(level.edit.replace(changed))
    return databases
