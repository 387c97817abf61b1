"""`crm status`: parses the view options, fetches the status, and optionally watches it. The formatting is in compat/."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from standfast.base.report import Refused, error
from standfast.base.unknown_names import did_you_mean
from standfast.cli.terminal_guard import CLEAR_SCREEN, write_control_sequences
from standfast.client.daemon_connection import engine_status
from standfast.client.local_files import selected_cib_file
from standfast.compat import status_text
from standfast.compat.status_text_parts import ALL_SECTIONS_DISPLAY_OPTIONS, StatusDisplayOptions
from standfast.diagnosis.engine_facts import EngineFacts
from standfast.diagnosis.fault_reports import (
    SET_CLOCKS_REMEDY,
    clock_skew_warnings,
    disk_faults_of_nodes,
    network_fault_reports,
    no_quorum_policy_from_status,
    node_name_by_id,
    slow_operation_warnings,
)
from standfast.host.own_links import link_faults_if_cluster_degraded
from standfast.shell.command_table import split_flags, split_output_option
from standfast.shell.shell_output import coloured_status

if TYPE_CHECKING:
    from standfast.base.status_reply import StatusReply
    from standfast.shell.command_context import CommandContext


REDRAWS_PER_S_MAX = 4
_VIEWS: dict[str, Callable[[StatusDisplayOptions], StatusDisplayOptions]] = {
    "bynode": lambda view: replace(view, by_node=True, inactive=False),
    "inactive": lambda view: replace(view, inactive=True),
    "ops": lambda view: replace(view, operations=True),
    "timing": lambda view: replace(view, operations=True, timing=True),
    "failcounts": lambda view: replace(view, fail_counts=True),
    "verbose": lambda view: replace(view, detail=True),
    "quiet": lambda view: replace(view, headers=False, daemon=False),
    "noheaders": lambda view: replace(view, headers=False, daemon=False),
    "detail": lambda view: replace(view, detail=True),
    "brief": lambda view: replace(view, brief=True),
    "attributes": lambda view: replace(view, attributes=True),
    "tickets": lambda view: replace(view, tickets=True),
    "full": lambda view: replace(
        view, by_node=True, operations=True, timing=True, fail_counts=True, attributes=True, tickets=True, inactive=True
    ),
}
_KEYWORD_BY_SHORT_OPTION = {
    "-n": "bynode",
    "-r": "inactive",
    "-o": "ops",
    "-t": "timing",
    "-f": "failcounts",
    "-V": "verbose",
    "-Q": "quiet",
    "-D": "noheaders",
    "-R": "detail",
    "-b": "brief",
    "-A": "attributes",
    "-c": "tickets",
    "-s": "simple",
    "-1": "inactive",
    "-w": "watch",
    "--watch": "watch",
    "watch": "watch",
    "as-xml": "xml",
    "--as-xml": "xml",
}
_WORDS_THAT_HIDE_HEADERS = {"quiet", "noheaders"}
_WORDS_THAT_SHOW_PAST_FAILURES = {"failcounts", "ops", "timing", "full"}
STATUS_KEYWORDS = (*_VIEWS, "simple", "xml", "watch")


def show_status(session: CommandContext, words: Sequence[str]) -> bool:
    """Run `status [WORD...]`. As in crmsh, giving any word hides inactive resources unless `inactive` is one of the words."""
    left, form = split_output_option(words)
    wanted = [
        _KEYWORD_BY_SHORT_OPTION.get(word, _KEYWORD_BY_SHORT_OPTION.get(f"-{word.lstrip('-')}", word.lstrip("-")))
        for word in _split_short_options(left)
    ]
    wanted, watches = split_flags(wanted, "watch")
    form = form or ("json" if session.options.wants_json else "")
    if "xml" in wanted:
        wanted, form = [word for word in wanted if word != "xml"], "xml"
    render = _make_status_renderer(wanted, form)
    if not form and wanted != ["simple"]:
        has_headline = session.output.out.isatty() and not {*wanted} & _WORDS_THAT_HIDE_HEADERS
        shows_past = bool(selected_cib_file() or {*wanted} & _WORDS_THAT_SHOW_PAST_FAILURES)
        render = _renderer_with_engine_status(session, render, has_headline=has_headline, shows_past=shows_past)
    if watches:
        return _redraw_status_on_events(session, render)
    status = session.cluster.status()
    text, is_good = render(status)
    session.output.write(_colour_if_enabled(session, text, form))
    engine = engine_status()
    faults = network_fault_reports(EngineFacts.from_json(engine), node_name_by_id(status), no_quorum_policy_from_status(status))
    disks = (report for _, report in disk_faults_of_nodes(status))
    session.output.print_reports((*disks, *link_faults_if_cluster_degraded(status, engine), *faults))
    return is_good


def _split_short_options(words: Sequence[str]) -> list[str]:
    """Split combined short options such as `-rfA` into separate words, as crm_mon does."""
    found: list[str] = []
    for word in words:
        letters = [f"-{letter}" for letter in word[1:]] if word[:1] == "-" and word[:2] != "--" else []
        found += letters if all(letter in _KEYWORD_BY_SHORT_OPTION for letter in letters) and letters else [word]
    return found


def _colour_if_enabled(session: CommandContext, text: str, output_format: str) -> str:
    if output_format in ("json", "xml") or not session.output.colours_answers:
        return text
    return coloured_status(text)


StatusRenderFunction = Callable[["StatusReply"], tuple[str, bool]]


def _make_status_renderer(view_words: Sequence[str], output_format: str) -> StatusRenderFunction:
    """Return a function that turns a status reply into text in the requested format, plus a success flag."""
    if output_format == "json":
        return lambda reply: (json.dumps({k: v for k, v in reply.items() if k not in ("id", "ok")}, indent=2), True)
    if output_format == "xml":
        from standfast.compat.status_xml import render_xml

        whole = replace(ALL_SECTIONS_DISPLAY_OPTIONS, daemon=not selected_cib_file())
        return lambda reply: (render_xml(reply, "crm status xml", whole, legacy=True), True)
    if list(view_words) == ["simple"]:
        return status_text.render_one_line_status
    # Omit the line "Status of pacemakerd" if the status is read from a CIB file.
    view = StatusDisplayOptions(inactive=not view_words, daemon=not selected_cib_file())
    for word in view_words:
        if word not in _VIEWS:
            remedy = did_you_mean(word, STATUS_KEYWORDS, f"one of: {', '.join(STATUS_KEYWORDS)}")
            raise Refused(error("shell.usage", f"unknown word {word!r}", "", remedy))
        view = _VIEWS[word](view)
    return lambda reply: (status_text.render_status_text(reply, view), True)


def _renderer_with_engine_status(
    session: CommandContext, render: StatusRenderFunction, *, has_headline: bool, shows_past: bool
) -> StatusRenderFunction:
    """Wrap `render` to add information from the membership engine, such as the quorum device and rejoining nodes.

    Only `crm status` shows this information, because `crm_mon` must match Pacemaker's output.

    With `has_headline`, the status begins with a summary line. Set it only for a terminal, because scripts expect
    the usual first lines. A replica that waits for the user comes first anyway.

    Without `shows_past`, the failed operations that ask nothing of the user are left out.
    """

    def summary(reply: StatusReply) -> tuple[str, bool]:
        from standfast.compat.corosync_text import qdevice_summary_line
        from standfast.diagnosis.cluster_summary import changes_under_way, cluster_status_headline, node_status_notes
        from standfast.diagnosis.findings.checks import find_outages, find_problems
        from standfast.diagnosis.findings.facts import Facts
        from standfast.diagnosis.findings.past_failures import is_past

        engine = engine_status()
        facts = Facts(reply, engine, session.cluster.cib)
        situation, device = facts.situation, engine.get("device")
        found = find_outages(facts)
        outages = [each.as_paragraph() for each in found if not each.under_way]
        said = [f"{each} ({SET_CLOCKS_REMEDY})" for each in clock_skew_warnings(reply)]
        said += [
            *(f"Under way: {change}" for change in changes_under_way(found, situation)),
            *node_status_notes(facts),
            *slow_operation_warnings(reply, situation),
            *filter(None, [status_text.failure_prediction_line(reply)]),
        ]
        shown: StatusReply = {**reply, "remarks": said, "outages": outages}
        if not shows_past:
            failures = zip(reply["situation"]["failures"], situation.failures, strict=True)
            present = [fields for fields, each in failures if not is_past(each, situation, reply["now_s"])]
            shown["situation"] = {**reply["situation"], "failures": present}
        if device:
            shown["device"] = qdevice_summary_line(device)
        text, is_good = render(shown)
        if has_headline or any(each.awaits_operator for each in found):
            wrong = find_problems(facts)
            details = " (for details: crm doctor)" if any(not each.under_way for each in wrong) else ""
            text = f"{cluster_status_headline(reply, situation, wrong)}{details}\n\n{text}"
        return text, is_good

    return summary


def _redraw_status_on_events(session: CommandContext, render: StatusRenderFunction) -> bool:
    """Print the status, and redraw it after each relevant event until the user presses Ctrl-C.

    Redraws are rate-limited, because events arrive in bursts.
    """
    output = session.output
    stream, end = session.cluster.events(timeout_s=24 * 3600.0)
    try:
        _draw_status(session, render)
        drawn_at = time.monotonic()
        for event in stream:
            if event.get("kind") in ("hello", "report") or (event.get("kind") == "action" and event.get("state") == "started"):
                continue
            pause = 1 / REDRAWS_PER_S_MAX - (time.monotonic() - drawn_at)
            if pause > 0:
                time.sleep(pause)
            _draw_status(session, render)
            drawn_at = time.monotonic()
    except KeyboardInterrupt:
        output.write("")
    finally:
        end()

    return True


def _draw_status(session: CommandContext, render: StatusRenderFunction) -> None:
    text, _ = render(session.cluster.status())
    if session.output.is_interactive:
        write_control_sequences(session.output.out, CLEAR_SCREEN)
    session.output.write(_colour_if_enabled(session, text, "json" if text.startswith(("{", "<")) else ""))
