"""Runs `crm` commands, previews and explanations for the web page, with the user's permissions.

All functions here block, so they must run in a thread. The command that the page displays is the one that runs.
"""

from __future__ import annotations

import io
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

from lxml import etree

from standfast.base.dataclass import dataclass
from standfast.base.primitive_settings import agent_of
from standfast.base.report import Refused, error
from standfast.cib.apply_change import apply
from standfast.cib.change_format import Change, Origin, operation_from_json
from standfast.cib.cib_document import Cib
from standfast.cib.element_lookup import resource_ids_affected_by_cleanup
from standfast.client.cib_file import CibFile
from standfast.crm_language import configuration_changes, configuration_edit, grammar_tables
from standfast.crm_language.cluster_script import Script
from standfast.crm_language.lexer import split_into_statements
from standfast.crm_language.resource_settings import ResourceSettings, settings_of
from standfast.crm_language.script_addresses import FailoverAddress, failover_addresses
from standfast.crm_language.statement_parser import canonical_keyword, parse_text
from standfast.shell.agent_lookup import cached_metadata, providers, require_metadata
from standfast.shell.editing import run_script, service_steps
from standfast.shell.editing.configuration_attributes import require_resource
from standfast.shell.editing.configure_session import EditState
from standfast.shell.editing.resource_inspection import is_promotable
from standfast.shell.levels.configure import ConfigureLevel
from standfast.shell.manual_agent_actions import agent_name, require_primitive
from standfast.shell.running_cluster import ManagerConnection, RunningCluster
from standfast.shell.shell_output import Output
from standfast.shell.shell_session import Session
from standfast.shell.why_and_what_if import current_scheduler_input, suppose_node_event
from standfast.web.constraint_list import ConstraintView, constraints_in
from standfast.web.resource_changes import apply_changes, changes_in_form

if TYPE_CHECKING:
    from standfast.crm_language.configuration import Configuration
    from standfast.diagnosis.explain.explanation import Explanation
    from standfast.diagnosis.explain.what_if import ClusterForecast

COMPLETIONS_MAX = 24


@dataclass(frozen=True, slots=True)
class UndoableCommit:
    """A configuration commit made through the web interface, with the configurations before and after it, for undoing it."""

    text: str
    before: Configuration
    after: Configuration


def run(connection: ManagerConnection, words: Sequence[str]) -> tuple[bool, str]:
    """Run a crm command, and return (success, output)."""
    session, said = _new_shell_session(connection)
    return session.run_command_line(words), said.getvalue().strip()


def configure(connection: ManagerConnection, text: str) -> tuple[UndoableCommit | None, str]:
    """Commit the `crm configure` definitions in `text` atomically. Return (the commit or None on failure, crm's output).

    Some `crm configure` commands read files and run programs. That is unsafe in the web server, which also holds other users'
    connections. Raise Refused, therefore, if `text` contains anything but definitions.
    """
    found = split_into_statements(text, "typed")
    for statement in found:
        word = statement.tokens[0].text
        if canonical_keyword(word) in ("", "xml"):
            remedy = "primitive, group, clone, location, colocation, order, property ..."
            raise Refused(error("web.definition", f"{word!r} defines nothing", "only definitions are accepted here", remedy))

    if not found:
        raise Refused(error("web.definition", "nothing was typed", "", "primitive NAME AGENT NAME=VALUE..."))
    session, said = _new_shell_session(connection)
    session.push_level("configure")
    cached_metadata.cache_clear()  # Agents may have been installed since this process started.
    providers.cache_clear()
    before = session.cluster.configuration()
    session.edit = EditState(before)
    is_good = all(map(session.run_statement, found))
    typed = session.edit.now  # Keep this user's edits for undo, before the commit merges in other users' changes.
    is_good = is_good and session.run_command_line(["commit"])
    return UndoableCommit(text, before, typed) if is_good else None, said.getvalue().strip()


def undo_commit(connection: ManagerConnection, committed: UndoableCommit) -> None:
    """Undo a configuration commit in one CIB change, and keep the changes that other users have made since.

    Objects that the commit added are deleted, even if they were stopped or moved since. Raise Refused if other users have
    changed the same objects as the commit.
    """
    cluster = RunningCluster(lambda _timeout_s: connection)
    before = {item.ident for item in committed.before.objects()}
    # Of the objects that the commit added, only resources and constraints are deleted as a whole.
    # An added property set is not, because other users may have put settings into it since.
    whole = (*grammar_tables.RESOURCE_KEYWORDS, *grammar_tables.CONSTRAINT_KEYWORDS)
    added = [item.ident for item in committed.after.objects() if item.ident not in before and item.keyword in whole]
    present = cluster.configuration()
    after, now = (configuration_edit.delete(each, added, is_forced=True)[0] for each in (committed.after, present))
    try:
        EditState(present, configuration_changes.merge(after, committed.before, now)).commit(cluster)
    except Refused as refused:
        if refused.reports[0].code != "crm.conflict":
            raise
        what = refused.reports[0].what
        raise Refused(error("web.undo", "nothing was undone", what, "crm configure edit")) from None


def completions(connection: ManagerConnection, line: str) -> tuple[list[str], str]:
    """Return the tab completions for a partial `crm configure` line, and help text for its last option."""
    from standfast.shell.completion import Completer
    from standfast.shell.keyword_pages import KEYWORD_PAGES

    first, space, _ = line.lstrip().partition(" ")
    if not space:
        return sorted(
            word for word in KEYWORD_PAGES if word.startswith(first.lower()) and canonical_keyword(word) not in ("", "xml")
        ), ""
    if canonical_keyword(first) in ("", "xml"):
        return [], ""
    completer = Completer(_new_shell_session(connection)[0])
    found = [word for word in completer.complete(f"configure {line.lstrip()}") if not line.endswith(f" {word}")]
    return found[:COMPLETIONS_MAX], completer.describe_option(line)


def preview_definitions(connection: ManagerConnection, text: str) -> tuple[ClusterForecast, str]:
    """Predict what the cluster would do if the `crm configure` definitions in `text` were committed.

    Return the prediction and crm's output. Raise Refused if the definitions would be rejected.
    """

    def work(copy: ManagerConnection) -> tuple[bool, str]:
        committed, said = configure(copy, text)
        notes = _notes_on_unforeseen_promotions(committed) if committed is not None else []
        return committed is not None, "\n".join([said, *notes]).strip()

    return _run_on_cib_copy(connection, work)


def _notes_on_unforeseen_promotions(committed: UndoableCommit) -> list[str]:
    """Return a note for each new promotable clone.

    Agents set their promotion scores only once they run. The forecast therefore shows no primary, and shows whatever depends
    on one as staying down.
    """
    known = {each.get("id") for each in committed.before.configuration.iter("clone", "master")}
    return [
        f"NOTE: {clone.get('id')} chooses its primary only after it has started. The plan below ends before that, so whatever"
        " needs the primary is shown as down."
        for clone in committed.after.configuration.iter("clone", "master")
        if clone.get("id") not in known and is_promotable(clone)
    ]


@cache
def built_in_scripts() -> Mapping[str, Script]:
    """Return the ready-made scripts that configure resources, by name. The page offers no others, so no URL can name a file."""
    files = run_script.ScriptFiles(run_script.BUILTIN_SCRIPTS_DIR)
    scripts = {path.stem: files.load(path.stem) for path in Path(run_script.BUILTIN_SCRIPTS_DIR).glob("*.yml")}
    return {name: script for name, script in scripts.items() if name != "health"}


def configured_addresses(connection: ManagerConnection) -> list[FailoverAddress]:
    return failover_addresses(_new_shell_session(connection)[0].cluster.configuration())


def script_definitions(connection: ManagerConnection, script: Script, values: Mapping[str, str]) -> tuple[str, str]:
    """Return the definitions that `crm script run` would commit, and what it would print first. Raise Refused if it would."""
    session, said = _new_shell_session(connection)
    steps = run_script.steps_for_cluster(session, script, values)
    text = "\n".join(step.text for step in steps if step.kind == "cib")
    definitions = parse_text(text, script.name, providers)
    run_script.add_definitions_to_pending_edit(ConfigureLevel(session), definitions, is_forced=False, remedy="choose another id")
    for step in steps:
        if step.kind == "check_unit":
            service_steps.check_unit(session, *step.text.split())
    return text, said.getvalue()


def preview_crm_command(connection: ManagerConnection, words: Sequence[str]) -> ClusterForecast:
    """Predict what the cluster would do after a crm command, by running the command on a copy of the CIB.

    Raise Refused if the command would fail.
    """
    return _run_on_cib_copy(connection, lambda copy: run(copy, words))[0]


def _run_on_cib_copy(
    connection: ManagerConnection, work: Callable[[ManagerConnection], tuple[bool, str]]
) -> tuple[ClusterForecast, str]:
    from standfast.diagnosis.explain.what_if import HypotheticalEvent, deleted_primitives
    from standfast.diagnosis.known_obstacles import forecast_with_known_obstacles
    from standfast.web.restricted_preview import forecast_from_preview

    session, _ = _new_shell_session(connection)
    question = current_scheduler_input(session)
    copy = (PartialCib if session.cluster.is_cib_partial else InMemoryCib)(etree.tostring(question.root))
    is_good, said = work(copy)
    if not is_good:
        raise Refused(error("web.refused", "the command would be refused", said.removeprefix("ERROR: ")))
    if isinstance(copy, PartialCib) and copy.operations:
        reply = connection.call("cib.preview", operations=copy.operations)
        return forecast_from_preview(reply, deleted_primitives(question.root, copy.root())), said
    return _noting_hidden_parts(session, forecast_with_known_obstacles(question, HypotheticalEvent((), copy.root()))), said


def _noting_hidden_parts(session: Session, forecast: ClusterForecast) -> ClusterForecast:
    if not session.cluster.is_cib_partial:
        return forecast
    return replace(forecast, supposed=(*forecast.supposed, "(This leaves out whatever access rules hide from you.)"))


def constraints(connection: ManagerConnection, resource: str = "") -> list[ConstraintView]:
    return constraints_in(_new_shell_session(connection)[0].cluster.configuration(), resource)


def resource_settings(connection: ManagerConnection, resource: str) -> ResourceSettings:
    """Return what the page's form offers for a primitive. Raise Refused if there is none, or its agent is not installed."""
    return _settings_in(_new_shell_session(connection)[0].cluster.configuration(), resource)


def _settings_in(configuration: Configuration, resource: str) -> ResourceSettings:
    merged = require_primitive(configuration, resource)
    metadata = require_metadata(*agent_of(merged))
    return settings_of(require_resource(configuration, resource), merged, agent_name(merged), metadata)


def change_resource(connection: ManagerConnection, resource: str, form: Mapping[str, str]) -> tuple[UndoableCommit, str]:
    """Commit the changes in a resource's form as one change. Return the commit and crm's output, or raise Refused."""
    session, said = _new_shell_session(connection)
    session.push_level("configure")
    before = session.cluster.configuration()
    changes = changes_in_form(_settings_in(before, resource), form)
    after = before.copy()
    apply_changes(after, require_resource(after, resource), changes)
    session.edit = EditState(before, after.copy())
    text = "\n".join(f"{resource}: {change.line()}" for change in changes)
    if not session.run_command_line(["commit"]):
        raise Refused(error("web.refused", "the change is refused", said.getvalue().strip().removeprefix("ERROR: ")))
    return UndoableCommit(text, before, after), said.getvalue().strip()


def preview_resource_change(connection: ManagerConnection, resource: str, form: Mapping[str, str]) -> tuple[ClusterForecast, str]:
    """Predict what `change_resource` would cause. Raise Refused if the change would be rejected."""
    return _run_on_cib_copy(connection, lambda copy: (True, change_resource(copy, resource, form)[1]))


def explain_placement(connection: ManagerConnection, resource: str) -> tuple[Explanation, ...]:
    """Explain why a resource runs where it does, or why it does not run. May raise Refused."""
    from standfast.diagnosis.explain.explain_resource import explain

    return tuple(explain(current_scheduler_input(_new_shell_session(connection)[0]), resource))


def forecast_node_event(connection: ManagerConnection, node: str, event: str) -> ClusterForecast:
    """Forecast the cluster's reaction to `event` on a node. May raise Refused."""
    from standfast.diagnosis.known_obstacles import forecast_with_known_obstacles

    session, _ = _new_shell_session(connection)
    return _noting_hidden_parts(session, forecast_with_known_obstacles(*suppose_node_event(session, node, event)))


def forecast_resource_failure(connection: ManagerConnection, resource: str) -> ClusterForecast:
    """Forecast the cluster's reaction to a failed monitor of a resource. May raise Refused."""
    from standfast.diagnosis.explain.what_if import simulate_operation_failure
    from standfast.diagnosis.known_obstacles import forecast_with_known_obstacles

    session, _ = _new_shell_session(connection)
    question = current_scheduler_input(session)
    failure = simulate_operation_failure(question, resource, "monitor")
    return _noting_hidden_parts(session, forecast_with_known_obstacles(question, failure))


def _new_shell_session(connection: ManagerConnection) -> tuple[Session, io.StringIO]:
    """Return a shell session on this connection, and the buffer that captures its output."""
    said = io.StringIO()
    output = Output(said, said, is_interactive=False, environment={"NO_COLOR": "1"})
    return Session(output, RunningCluster(lambda _timeout_s: connection)), said


class InMemoryCib(CibFile):
    """An in-memory CIB that stands in for the running cluster during a preview."""

    def __init__(self, data: bytes) -> None:
        super().__init__("the copy")
        self._data = data

    def call(self, verb: str, **arguments: Any) -> dict[str, Any]:
        """Apply the API request `verb` to the in-memory CIB instead of sending it to the cluster.

        The supported requests are those of CibFile, plus resource.cleanup. Permissions are checked only later, when the
        previewed command really runs.
        """
        if verb != "resource.cleanup":
            return super().call(verb, **{name: value for name, value in arguments.items() if name != "user"})
        from standfast.diagnosis.explain.suggested_changes import clean_up_resource

        root = self.root()
        names = resource_ids_affected_by_cleanup(root, str(arguments["resource"]), whole=arguments.get("whole") is True)
        for name in names:
            clean_up_resource(name)(root)
        self._data = etree.tostring(root)
        return {"cleaned": [[name, ""] for name in names]}

    def replace(self, data: bytes) -> None:
        self._data = data

    def _read_xml_bytes(self) -> bytes:
        return self._data

    def _write(self, data: bytes) -> None:
        self._data = data


class PartialCib(InMemoryCib):
    """A copy of what access rules let a user read. It is no valid CIB, so the manager must check its `operations`."""

    def __init__(self, data: bytes) -> None:
        super().__init__(data)
        self.operations: list[object] = []

    def call(self, verb: str, **arguments: Any) -> dict[str, Any]:
        if verb == "cib.query":
            return super().call(verb, **arguments) | {"is_partial": True}
        if verb != "cib.apply":
            return super().call(verb, **arguments)
        cib = self._read_and_parse_cib()
        change = Change(tuple(map(operation_from_json, arguments["operations"])), Origin("", "preview", "", 0))
        outcome = apply(cib, change, is_accepted=True)
        self.replace(cib.xml())
        self.operations += arguments["operations"]
        return {"version": str(outcome.after)}

    def _read_and_parse_cib(self) -> Cib:
        return Cib(self.root())
