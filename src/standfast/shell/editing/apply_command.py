"""`crm configure apply` makes the cluster match a crm text. crm_language/declaration_plan.py defines what that means.

Every kind of declaration comes through `show_plan` and `carry_out`, and so has the same checks and needs the same consent.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace

from standfast.base.cib_values import is_false
from standfast.base.report import Refused, Report, Severity, error, warning
from standfast.cli.option_parser import option, parse_options
from standfast.client.local_files import selected_cib_file
from standfast.crm_language.commands_in_force import CommandInForce, commands_in_force
from standfast.crm_language.configuration import ConfigObject, Configuration
from standfast.crm_language.declaration_plan import Consent, DeclaredObjects, Plan, abridged_list, needed_consent, plan_change
from standfast.crm_language.declared_configuration import ObjectChange
from standfast.crm_language.removed_resources import removed_resources
from standfast.crm_language.unfinished_apply import undo_stop
from standfast.diagnosis.explain.what_if import ClusterForecast
from standfast.shell.agent_lookup import providers
from standfast.shell.command_context import CommandContext
from standfast.shell.command_table import usage_error
from standfast.shell.editing import commit_checks
from standfast.shell.editing.change_forecast import forecast_of_edit, refuse_if_plan_changed
from standfast.shell.editing.configuration_faults import problems_after_change
from standfast.shell.editing.configuration_files import APPLY_USAGE, empty_file_error
from standfast.shell.editing.configure_session import EditState
from standfast.shell.editing.data_gate import refuse_data_risks
from standfast.shell.editing.declared_text import read_declared_statements, with_initial_address, with_statements
from standfast.shell.editing.fence_passwords import hide_stored_passwords, store_new_passwords
from standfast.shell.editing.new_databases import ScriptedDatabase, new_databases, protect_new_databases, refuse_start_over_data
from standfast.shell.editing.ordered_deletion import resources_to_stop, stopped_in_order
from standfast.shell.editing.running_rename import agents_paused, finish_rename, prepare_commit
from standfast.shell.hosts.declared_file_checks import report_first_copy
from standfast.shell.simulate_command import new_errors_that_disable_resources

EXIT_WOULD_CHANGE = 2
"""The exit code of `apply --check` if the cluster differs from the text, as in `terraform plan -detailed-exitcode`."""
DELETES_UNASKED_CODE = "apply.not-agreed"
"""The code of the error for a change that deletes something while there is no terminal to ask on."""
DELETES_ALL_CODE = "crm.deletes-all"
"""The code of the error for a change that needs --force. Each entrance names its own equal of that option."""

_OPTIONS = (
    option("check", "check"),
    option("yes", "y", "yes"),
    option("force", "F", "force"),
    option("exclusive", "exclusive"),
    *(option(name, name, takes="value") for name in ("source", "vip")),
)
_SOURCE_NAME_PATTERN = re.compile(r"[A-Za-z][A-Za-z0-9_.-]{0,62}")


def apply_file(session: CommandContext, words: Sequence[str]) -> bool:
    """Run `crm configure apply` with these arguments. Return False on failure."""
    given = parse_options(words, _OPTIONS)
    source, is_forced = given.value("source"), "force" in given
    needs_source = any(name in given for name in ("source", "exclusive", "vip"))
    if len(given.rest) != 1 or (needs_source and not _SOURCE_NAME_PATTERN.fullmatch(source)):
        raise usage_error(APPLY_USAGE)
    statements = read_declared_statements(given.rest[0], session.output)
    if not statements and not (source and is_forced):
        raise empty_file_error(given.rest[0], "apply")

    present = session.cluster.configuration()
    declared = DeclaredObjects((), source, is_exclusive="exclusive" in given)
    if "vip" in given:
        declared, warnings = with_initial_address(declared, given.value("vip"), present)
        session.output.print_reports(warnings)
    declared = with_statements(declared, statements, present, session.options.script_folders)
    hide_stored_passwords(session, present, (each.element for each in declared.definitions))
    return apply_declared(session, declared, is_check="check" in given, is_agreed="yes" in given, is_forced=is_forced)


def apply_declared(
    session: CommandContext, declared: DeclaredObjects, *, is_check: bool, is_agreed: bool = False, is_forced: bool = False
) -> bool:
    """Print how the cluster differs from the declaration, and change it unless `is_check` is set. Return False on failure.

    `is_agreed` is the consent to deletions. `is_forced` extends it to every running resource, and to those in maintenance.
    """
    plan = show_plan(session, declared, is_forced=is_forced)
    if is_check:
        session.custom_exit_code = EXIT_WOULD_CHANGE if plan.changes else 0
        return not plan.changes
    if not is_confirmed(session, plan, is_agreed=is_agreed or is_forced):
        session.output.info("nothing was changed")
        return False
    return carry_out(session, declared, plan, lambda wanted: store_new_passwords(session, plan.present, wanted))


def is_confirmed(session: CommandContext, plan: Plan, *, is_agreed: bool, flag: str = "--yes") -> bool:
    """Return False if the plan deletes something, and the user declines that. Without a terminal, raise Refused naming `flag`.

    A text that was cut short looks like a wish to delete its rest. A lost constraint lets a database start without its disk,
    and a resource that is stopped now may be needed later, so each deletion counts.
    """
    if is_agreed or session.options.is_forced or not plan.deletions or selected_cib_file():
        return True
    verb = "delete" if plan.deleted_resources.isdisjoint(_running_resources(session)) else "stop and delete"
    change = f"{verb} {abridged_list(plan.deletions)}"
    refusal = f"nothing was changed: this would {change}, and there is no terminal to confirm that"
    shown = _forecast(session, plan)
    if not session.output.require_confirmation(f"Do you want to {change}", "apply", f"if you mean that, add {flag}", refusal):
        return False
    refuse_if_plan_changed(session, shown, _forecast(session, plan))
    return True


def show_plan(session: CommandContext, declared: DeclaredObjects, *, is_forced: bool = False) -> Plan:
    """Print and return how the cluster differs from the declaration. Raise Refused if that has errors, or needs --force."""
    present = session.cluster.configuration()
    if session.cluster.is_cib_partial:
        raise Refused(error("crm.partial", "apply needs the whole configuration", "ACLs hide a part of it", "run it as root"))
    plan = plan_change(declared, present, providers, session.mask_patterns)
    session.output.print_reports(plan.notices)
    in_force = commands_in_force(plan.wanted, declared.definitions, int(session.now_s()))
    if not plan.changes:
        _print_changes(session, (), (), in_force)
        return plan

    is_forced = is_forced or session.options.is_forced
    _refuse_errors(session, declared, plan, is_forced=is_forced)
    refuse_data_risks(
        present, plan.wanted, {each.ident: line.scripts for line in declared.script_lines for each in line.definitions}
    )
    refuse_start_over_data(session, plan.wanted, _new_databases(declared, plan))
    _print_changes(session, plan.changes, _forecast_lines(session, plan), in_force)
    if not is_forced and plan.deleted_resources:
        refuse_deletion_of_all(plan, _running_resources(session))
    return plan


def refuse_deletion_of_all(plan: Plan, running: Collection[str]) -> None:
    """Raise Refused if the plan deletes all the resources in `running`."""
    if needed_consent(plan, running) is Consent.FORCE:
        why = "every running resource would be deleted, as if the text had been cut short"
        raise Refused(error(DELETES_ALL_CODE, "nothing was changed", why, "if you mean that, add --force"))


def carry_out(
    session: CommandContext, declared: DeclaredObjects, plan: Plan, amend: Callable[[Configuration], None] = lambda _wanted: None
) -> bool:
    """Commit the plan that `show_plan` has made of the declaration. `amend` may add to it, in the same commit."""
    present, removed = plan.present, _deleted_objects(plan)
    stopping = resources_to_stop(session, plan.present, plan.deleted_resources)
    with stopped_in_order(session, stopping), agents_paused(session, plan) as former_ids:
        if stopping or former_ids:
            plan = replan(session, declared, plan)
        amend(plan.wanted)
        protect_new_databases(session, plan.wanted, _new_databases(declared, plan))
        outdated = prepare_commit(session, plan, former_ids)
        edit = EditState(plan.present, plan.wanted)
        is_done = session.run_and_wait(lambda: edit.commit(session.cluster, is_forced=session.options.is_forced))
    finish_rename(session, former_ids, outdated)
    if former_ids:
        is_done = session.change(undo_stop)
    commit_checks.warn_of_running_orphans(session, removed)
    commit_checks.report_changed_patience(session, present, edit.base)
    report_first_copy(session, present, edit.base)
    return is_done


def _new_databases(declared: DeclaredObjects, plan: Plan) -> list[ScriptedDatabase]:
    scripted = {each.ident for line in declared.script_lines for each in line.definitions}
    return new_databases(plan.present, plan.wanted, scripted.difference(plan.renames.values()))


def _deleted_objects(plan: Plan) -> dict[str, ConfigObject]:
    return {name: item for name, item in removed_resources(plan.present, plan.wanted).items() if name not in plan.renames}


def _running_resources(session: CommandContext) -> frozenset[str]:
    return frozenset() if selected_cib_file() else session.cluster.running_resource_ids()


def problems_of_change(session: CommandContext, before: Configuration, after: Configuration) -> list[Report]:
    """Return the errors and warnings that `apply` and the web page report before they change the configuration."""
    changed = EditState(before, after).changed_ids
    return [
        *problems_after_change(session, before, after, changed, is_declared=True),
        *new_errors_that_disable_resources(session, before, after, changed),
        *_fencing_problems(session, before, after),
    ]


def _refuse_errors(session: CommandContext, declared: DeclaredObjects, plan: Plan, *, is_forced: bool) -> None:
    """Print the problems of the new configuration. Raise Refused if there is an error, unless the user forces the change."""
    reports = [*problems_of_change(session, plan.present, plan.wanted), *_problems_of_script_lines(session, declared, plan)]
    if not is_forced:
        reports += _errors_for_deleting_unmanaged(session, plan)
    session.output.print_reports(reports, "configure")
    if any(report.severity is Severity.ERROR for report in reports) and not session.options.is_forced:
        raise Refused(error("crm.not-committed", "nothing was changed", "the errors above", "fix them, or crm --force"))


def _problems_of_script_lines(session: CommandContext, declared: DeclaredObjects, plan: Plan) -> Iterator[Report]:
    """Yield what `crm script run` would report for each line that changes something."""
    from standfast.shell.editing.service_steps import unit_problems

    changed = {change.name for change in plan.changes}
    for line in declared.script_lines:
        if changed.isdisjoint(each.ident for each in line.definitions):
            continue
        yield from line.warnings
        for words in line.unit_checks if not selected_cib_file() else ():
            problems = (each for each in unit_problems(session, *words.split()) if each.severity is not Severity.INFO)
            yield from (each._replace(where=line.where) for each in problems)


def _fencing_problems(session: CommandContext, before: Configuration, after: Configuration) -> Iterator[Report]:
    from standfast.base.primitive_settings import fencing_devices
    from standfast.compat.sbd_times import options_by_pacemaker2_name
    from standfast.diagnosis.cluster_summary import lacks_fence_device

    now_s = int(session.now_s())
    if lacks_fence_device(after.root, now_s) and not lacks_fence_device(before.root, now_s):
        what, why = "the cluster would start and move nothing", "the text has no fence device, and does not turn fencing off"
        yield error("shell.no-fence-device", what, why, "add a device, or: property stonith-enabled=false")
    had_device, has_device = (bool(list(fencing_devices(each.configuration))) for each in (before, after))
    if has_device and not had_device and is_false(options_by_pacemaker2_name(after.root).get("stonith-enabled", "")):
        yield warning("crm.fencing-off", "the fence device is not used", "fencing is off", "add: property stonith-enabled=true")


def _errors_for_deleting_unmanaged(session: CommandContext, plan: Plan) -> list[Report]:
    """Return an error for each resource that the plan deletes while it runs unmanaged or in maintenance."""
    removed = _deleted_objects(plan).keys()
    names = removed & session.cluster.running_unmanaged_resources() if removed else set()
    why, remedy = "it is unmanaged or in maintenance, and deleting it would stop it", "end that first, or keep it in the text"
    return [error("crm.running", f"{name} is not deleted", why, remedy) for name in sorted(names)]


def _forecast(session: CommandContext, plan: Plan) -> ClusterForecast:
    return forecast_of_edit(session, plan.present, plan.wanted, plan.renames)


def _forecast_lines(session: CommandContext, plan: Plan) -> list[str]:
    """Return sentences that say what would start, stop or move if the plan were carried out."""
    primitives = set(plan.present.configuration.xpath("resources//primitive/@id"))
    renames = [f"{old} is renamed to {new}" for old, new in plan.renames.items() if old in primitives]
    forecast = replace(_forecast(session, plan), deleted=())  # The diff has the deletions.
    return renames + forecast.lines(no_effect="Nothing starts, stops or moves.")


def _print_changes(
    session: CommandContext, changes: Sequence[ObjectChange], forecast: Sequence[str], in_force: Sequence[CommandInForce]
) -> None:
    if session.options.wants_json:
        objects = [{"id": change.name, "before": change.before, "after": change.after} for change in changes]
        by_hand = {"in_force": [each._asdict() for each in in_force]} if in_force else {}
        session.write_json({"changed": bool(changes), "objects": objects, "plan": list(forecast), **by_hand})
        return
    if changes:
        diff = (line for change in changes for line in change.diff_lines())
        # A question or a refusal may follow, so the forecast must not read like a report of what has happened.
        session.output.write("\n".join([*diff, "", "If this change is made:", *(f"  {line}" for line in forecast)]))
    else:
        session.output.write("The cluster already matches the text.")
    for each in in_force:
        session.output.info(f"by hand, and still in force: {each.effect} (to undo it: {each.undo})")


def replan(session: CommandContext, declared: DeclaredObjects, agreed: Plan) -> Plan:
    """Plan again, for the configuration as it is now. Raise Refused if that deletes more than the user has seen."""
    plan = plan_change(declared, session.cluster.configuration(), providers)
    if more := [name for name in plan.deletions if name not in agreed.deletions]:
        what, why = "nothing was changed", f"somebody has added {abridged_list(more)} meanwhile, which the text would delete"
        raise Refused(error("crm.conflict", what, why, "apply the text again"))
    return plan
