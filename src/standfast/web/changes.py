"""The changes that the web page offers: a `crm` command, typed definitions, a resource's form, and an undo.

Each is a function of a shell session, which shell/editing/change_preview.py runs on a copy of the CIB.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial

from standfast.base.report import Refused, Report, error
from standfast.crm_language import configuration_changes
from standfast.crm_language.configuration import Configuration, referenced_resource_ids
from standfast.crm_language.lexer import split_into_statements
from standfast.crm_language.statement_parser import canonical_keyword, parse_text
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.shell.agent_lookup import cached_metadata, providers
from standfast.shell.editing.apply_command import problems_of_change
from standfast.shell.editing.change_preview import RecordedOutput, ShellChange
from standfast.shell.editing.configure_session import EditState
from standfast.shell.editing.run_script import add_definitions_to_pending_edit
from standfast.shell.levels.configure import ConfigureLevel
from standfast.shell.shell_session import Session
from standfast.web.crm_commands import settings_in
from standfast.web.page_frame import Action
from standfast.web.resource_changes import changed_configuration, changes_in_form

TYPED_SOURCE = "typed"
_ACTIONS_THAT_PLACE = ("start", "stop", "move", "clear", "cleanup", "release")


def command_change(action: Action) -> ShellChange:
    subject = action.resource if action.name in _ACTIONS_THAT_PLACE else ""
    return ShellChange(lambda session: session.run_command_line(action.words), subject)


def definitions_change(text: str) -> ShellChange:
    """Return the change that adds the `crm configure` definitions in `text`."""
    return ShellChange(partial(_define, text))


def script_change(name: str, text: str, remarks: Sequence[Report]) -> ShellChange:
    """Return the change that adds the definitions of a script, as `crm script run` does. `remarks` are what it has said."""

    def run(session: Session) -> bool:
        session.output.print_reports(remarks)
        level = ConfigureLevel(session)
        add_definitions_to_pending_edit(level, parse_text(text, name, providers), is_forced=False, remedy="choose another id")
        return _check_and_commit(session, level.edit)

    return ShellChange(run)


def form_change(resource: str, form: Mapping[str, str]) -> ShellChange:
    """Return the change that a submitted form of a resource asks for."""

    def run(session: Session) -> bool:
        before = session.cluster.configuration()
        changes = changes_in_form(settings_in(before, resource), form)
        return _check_and_commit(session, EditState(before, changed_configuration(before, resource, changes)))

    return ShellChange(run)


def undo_change(before: Configuration, after: Configuration) -> ShellChange:
    """Return the change that reverts the commit from `before` to `after`, and nothing that anybody has done since."""

    def run(session: Session) -> bool:
        present = session.cluster.configuration()
        return _check_and_commit(session, EditState(present, _reverted(before, after, present)))

    return ShellChange(run)


def in_terms_of_the_page(report: Report) -> Report:
    """Return the report with a position in typed text as its line's number. A form has no file name."""
    source, _, position = report.where.partition(":")
    return report._replace(where=f"Line {position.partition(':')[0]}") if source == TYPED_SOURCE else report


def _define(text: str, session: Session) -> bool:
    """Run the definitions in `text`.

    Some `crm configure` commands read files and run programs. That is unsafe in the web server, which also holds other users'
    connections. Raise Refused, therefore, if `text` contains anything but definitions.
    """
    statements = split_into_statements(text, TYPED_SOURCE)
    for word in (each.tokens[0].text for each in statements):
        if canonical_keyword(word) in ("", "xml"):
            remedy = "primitive, group, clone, location, colocation, order, property ..."
            raise Refused(error("web.definition", f"{word!r} defines nothing", "only definitions are accepted here", remedy))
    if not statements:
        raise Refused(error("web.definition", "nothing was typed", "", "primitive NAME AGENT NAME=VALUE..."))
    cached_metadata.cache_clear()  # Agents may have been installed since this process started.
    providers.cache_clear()
    session.push_level("configure")
    session.edit = edit = EditState(session.cluster.configuration())
    results = [session.run_statement(each) for each in statements]  # Go on after an error, so that the user sees them all.
    session.output.print_reports(edit.apply_deferred_definitions())
    return all(results) and _check_and_commit(session, edit)


def _check_and_commit(session: Session, edit: EditState) -> bool:
    """Run the checks of `crm configure apply`, which are stricter than those of a commit, and then commit."""
    output = session.output
    assert isinstance(output, RecordedOutput)
    output.print_reports(problems_of_change(session, edit.base, edit.now))
    if output.has_errors:
        return False
    session.edit = edit
    return session.run_command_line(["commit"] if session.current_level.name == "configure" else ["configure", "commit"])


def _reverted(before: Configuration, after: Configuration, present: Configuration) -> Configuration:
    """Return `present` without the changes from `before` to `after`. Raise Refused if a later change builds on them."""
    try:
        reverted = configuration_changes.merge(after, before, present)
    except Refused as refused:
        if refused.reports[0].code != "crm.conflict":
            raise
        raise _undo_refusal(refused.reports[0].what) from None
    added = {item.ident for item in after.objects()} - {item.ident for item in before.objects()}
    if users := [item.ident for item in reverted.constraints() if not added.isdisjoint(referenced_resource_ids(item.element))]:
        raise _undo_refusal(f"these constraints need what it has added: {', '.join(users)}")
    # A resource that has joined or left a group is another object to the merge, which would keep it, or even double it.
    touched = configuration_changes.changed_ids(before, after) | configuration_changes.changed_ids(after, before)
    if moved := sorted(name for name in touched if _container_of(after, name) != _container_of(present, name)):
        raise _undo_refusal(f"somebody has regrouped, added or deleted {english_list(moved)} since")
    if not configuration_changes.differences(present, reverted):
        raise _undo_refusal("the configuration is already as it was before")
    return reverted


def _container_of(configuration: Configuration, name: str) -> str | None:
    """Return the id of the group or clone around a resource, "" if it stands alone, or None if there is no such resource."""
    resource = configuration.find_resource(name)
    parent = None if resource is None else resource.getparent()
    return None if parent is None else parent.get("id", "")


def _undo_refusal(why: str) -> Refused:
    return Refused(error("web.undo", "this change cannot be undone", why, "change or delete the objects on their own pages"))
