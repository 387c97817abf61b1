"""Previews a change on a copy of the CIB, and commits exactly the requests that the preview has recorded.

A change is a function that runs `crm` commands in a shell session. It never runs against the cluster itself. A commit previews
it again, and sends the recorded requests only if the plan is the one that the user has seen. The manager takes them only on the
configuration of that preview. All functions here block.
"""

from __future__ import annotations

import io
from collections.abc import Callable, Hashable, Iterator, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from lxml import etree

from standfast.base.dataclass import dataclass
from standfast.base.exit_codes import EXIT_OLD_VERSION
from standfast.base.report import Refused, Report, Severity, error, notice, warning
from standfast.cib.apply_change import apply
from standfast.cib.change_format import Change, Origin, operation_from_json
from standfast.cib.cib_document import Cib
from standfast.cib.element_lookup import resource_ids_affected_by_cleanup
from standfast.client.cib_file import CibFile
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.declared_configuration import ObjectChange, changes_between
from standfast.diagnosis.explain.explain_resource import SchedulerInput, explain
from standfast.diagnosis.explain.suggested_changes import clean_up_resource
from standfast.diagnosis.explain.what_if import ClusterForecast, HypotheticalEvent, deleted_primitives
from standfast.diagnosis.known_obstacles import forecast_with_known_obstacles
from standfast.shell.agent_lookup import providers
from standfast.shell.command_context import CommandContext, GlobalOptions
from standfast.shell.editing.ordered_deletion import commit_after_ordered_stop, resources_to_stop
from standfast.shell.editing.resource_inspection import is_promotable
from standfast.shell.editing.restricted_preview import forecast_from_preview, noting_hidden_parts
from standfast.shell.running_cluster import CIB_CHANGE_ATTEMPTS_MAX, ManagerConnection, RunningCluster
from standfast.shell.shell_output import Output
from standfast.shell.shell_session import Session
from standfast.shell.why_and_what_if import current_scheduler_input, print_forecast

_ERRORS = (Severity.ERROR, Severity.CRITICAL)
_CODES_THAT_ONLY_POINT_BACK = ("crm.not-committed",)


class ShellChange(NamedTuple):
    """A change that a user asks for. `run` makes it in a session, and returns False or raises Refused if it cannot.

    `subject` is the resource that the change is meant to start, stop or move, if there is one.
    """

    run: Callable[[Session], bool]
    subject: str = ""


class Request(NamedTuple):
    """A request to the manager that changes the cluster."""

    verb: str
    arguments: dict[str, Any]


@dataclass(frozen=True, slots=True)
class Preview:
    """What a change does to the cluster as it is now.

    - `objects` are the statements of the configuration that come, go or change.
    - `reports` are what `crm` says about the change, including the risks that it would ask about at a terminal.
    - `obstacles` say why the change's subject stays as it is.
    """

    before: Configuration
    after: Configuration
    objects: Sequence[ObjectChange]
    forecast: ClusterForecast
    reports: Sequence[Report]
    obstacles: Sequence[str]
    requests: Sequence[Request]

    @property
    def plan(self) -> Hashable:
        """What the user agrees to. It ignores changes elsewhere that make no difference."""
        warnings = tuple((each.code, each.what) for each in self.reports if each.severity is Severity.WARNING)
        return tuple(self.objects), self.forecast.effects, warnings


class PlanChanged(Exception):
    """Raised instead of a commit if the plan is no longer the one that the user has seen."""

    def __init__(self, preview: Preview) -> None:
        super().__init__("the plan has changed")
        self.preview = preview


def preview_change(connection: ManagerConnection, change: ShellChange) -> Preview:
    """Run the change on a copy of the CIB, and return what it does. Raise Refused with all reports if it fails."""
    return preview_in_session(new_session(connection)[0], change)


def preview_in_session(live: CommandContext, change: ShellChange) -> Preview:
    """Do what `preview_change` does, with the cluster, the clock and the --force of a shell."""
    question = current_scheduler_input(live)
    copy = (PartialCib if live.cluster.is_cib_partial else InMemoryCib)(etree.tostring(question.root), live.cluster)
    output, options = RecordedOutput(), GlobalOptions(is_forced=live.options.is_forced, is_rehearsal=True)
    session = Session(output, RunningCluster(lambda _timeout_s: copy), options, live.now_s)
    before = session.cluster.configuration()
    if not change.run(session):
        raise output.refusal()
    after, root = session.cluster.configuration(), copy.root()
    if live.cluster.is_cib_partial and (operations := _operations_in(copy.requests)):
        reply = live.cluster.call("cib.preview", operations=operations)
        forecast = forecast_from_preview(reply, deleted_primitives(question.root, root))
    else:
        forecast = noting_hidden_parts(live, forecast_with_known_obstacles(question, HypotheticalEvent((), root)))
    obstacles = [] if live.cluster.is_cib_partial else _obstacles(replace(question, root=root), after, change.subject, forecast)
    reports = (*output.reports, *_notes_on_unforeseen_promotions(before, after))
    return Preview(before, after, changes_between(before, after, providers), forecast, reports, obstacles, copy.requests)


def predict_load(session: CommandContext, file_name: str, *, is_json: bool) -> bool:
    """Print what `crm configure load update` would say and do with the file, by running it on a copy of the CIB."""
    load = ShellChange(lambda copy: copy.run_command_line(["configure", "load", "update", file_name]))
    preview = preview_in_session(session, load)
    session.output.print_reports(each for each in preview.reports if each.severity is not Severity.INFO)
    supposed = (f"Suppose the configuration of {file_name} is loaded (update):",)
    return print_forecast(session, replace(preview.forecast, supposed=supposed), is_json=is_json)


def commit_change(connection: ManagerConnection, change: ShellChange, shown_plan: Hashable) -> Preview:
    """Make the change if its plan still equals `shown_plan`, and return its preview. Raise PlanChanged or Refused otherwise."""
    for _ in range(CIB_CHANGE_ATTEMPTS_MAX):
        preview = preview_change(connection, change)
        if preview.plan != shown_plan:
            raise PlanChanged(preview)
        try:
            _send(connection, preview)
        except Refused as refused:
            if refused.exit_code != EXIT_OLD_VERSION:
                raise
        else:
            return preview
    raise Refused(error("shell.busy", "nothing was changed", "other changes keep arriving", "try again in a moment"))


def _send(connection: ManagerConnection, preview: Preview) -> None:
    session, _ = new_session(connection)
    if stopping := resources_to_stop(session, preview.before, preview.forecast.deleted):
        commit_after_ordered_stop(session, stopping, preview.before, preview.after)
    elif operations := _operations_in(preview.requests):
        session.cluster.apply(operations, preview.before.version)
    for request in preview.requests:
        if request.verb != "cib.apply":
            connection.call(request.verb, **request.arguments)


def _operations_in(requests: Sequence[Request]) -> list[dict[str, object]]:
    return [operation for each in requests if each.verb == "cib.apply" for operation in each.arguments["operations"]]


def _obstacles(question: SchedulerInput, after: Configuration, subject: str, forecast: ClusterForecast) -> list[str]:
    """Return the scheduler's reasons for the state of `subject`, if the forecast has no step for any part of it."""
    resource = after.find_resource(subject) if subject else None
    if resource is None:
        return []
    parts = {each.get("id") for each in resource.iter("primitive")}
    if any(step.resource.partition(":")[0] in parts for step in forecast.steps):
        return []
    return [*dict.fromkeys(each.sentence() for each in explain(question, subject))]


def _notes_on_unforeseen_promotions(before: Configuration, after: Configuration) -> Iterator[Report]:
    """Yield a note for each new promotable clone.

    Agents set their promotion scores only once they run. The forecast therefore shows no primary, and shows whatever depends
    on one as staying down.
    """
    known = {each.get("id") for each in before.configuration.iter("clone", "master")}
    for clone in after.configuration.iter("clone", "master"):
        if clone.get("id") not in known and is_promotable(clone):
            what = f"{clone.get('id')} chooses its primary only after it has started"
            yield notice("web.new-primary", what, "the plan ends before that, so whatever needs the primary is shown as down")


def new_session(connection: ManagerConnection) -> tuple[Session, RecordedOutput]:
    """Return a shell session on this connection, and the object that records its output."""
    output = RecordedOutput()
    return Session(output, RunningCluster(lambda _timeout_s: connection)), output


class RecordedOutput(Output):
    """Keeps what the shell says as reports.

    A question about a risk becomes a warning, and is answered with yes. That is safe because changes run only on a copy: the
    user's consent is the button under that warning.
    """

    def __init__(self) -> None:
        super().__init__(io.StringIO(), io.StringIO(), is_interactive=False, environment={"NO_COLOR": "1"})
        self.reports: list[Report] = []

    def write(self, text: str) -> None:
        if text:
            self.say(Report("shell.output", Severity.INFO, text.strip()))

    def say(self, report: Report, command_name: str = "") -> None:  # noqa: ARG002
        """Keep the report, unless it repeats one. Several checks may find the same fault."""
        if all((each.code, each.what) != (report.code, report.what) for each in self.reports):
            self.reports.append(report)

    def require_confirmation(self, question: str, subject: str, remedy: str, what: str = "") -> bool:  # noqa: ARG002
        # Commands print the risk just before they ask.
        risks: list[str] = []
        while self.reports and self.reports[-1].code == "shell.output":
            risks.insert(0, self.reports.pop().what)
        self.say(warning(f"{subject}.risk", " ".join(risks) or f"{question}?"))
        return True

    def refusal(self) -> Refused:
        """Return the errors and warnings of a command that has failed."""
        said = [each for each in self.reports if each.severity in (*_ERRORS, Severity.WARNING)]
        reports = [each for each in said if each.code not in _CODES_THAT_ONLY_POINT_BACK]
        return Refused(*reports or [error("web.refused", "the command would be refused")])

    @property
    def has_errors(self) -> bool:
        return any(each.severity in _ERRORS for each in self.reports)


class InMemoryCib(CibFile):
    """An in-memory CIB that stands in for the running cluster during a preview. `requests` are those that have changed it.

    `live` answers the questions about the hosts, which no CIB can.
    """

    def __init__(self, data: bytes, live: RunningCluster | None = None) -> None:
        super().__init__("the copy")
        self._live = live
        self._data = data
        self.requests: list[Request] = []

    def call(self, verb: str, **arguments: Any) -> dict[str, Any]:
        """Answer the requests of CibFile, and resource.cleanup. The manager checks permissions when it gets them."""
        arguments.pop("user", None)
        if verb == "node.networks" and self._live is not None:
            return self._live.call(verb, **arguments)
        if verb not in ("cib.apply", "resource.cleanup"):
            return super().call(verb, **arguments)
        reply = self._apply(arguments) if verb == "cib.apply" else self._clean_up(arguments)
        self.requests.append(Request(verb, arguments))
        return reply

    def _apply(self, arguments: dict[str, Any]) -> dict[str, Any]:
        return super().call("cib.apply", **arguments)

    def _clean_up(self, arguments: dict[str, Any]) -> dict[str, Any]:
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
    """A copy of what access rules let a user read. It is no valid CIB, so the manager must check its requests."""

    def call(self, verb: str, **arguments: Any) -> dict[str, Any]:
        return super().call(verb, **arguments) | ({"is_partial": True} if verb == "cib.query" else {})

    def _apply(self, arguments: dict[str, Any]) -> dict[str, Any]:
        cib = self._read_and_parse_cib()
        change = Change(tuple(map(operation_from_json, arguments["operations"])), Origin("", "preview", "", 0))
        outcome = apply(cib, change, is_accepted=True)
        self.replace(cib.xml())
        return {"version": str(outcome.after)}

    def _read_and_parse_cib(self) -> Cib:
        return Cib(self.root())
