"""`crm_mon` prints the cluster's status as text, HTML or XML, once or repeatedly.

If CIB_file or CIB_shadow is set, the status is computed once from that file or pipe, without a cluster.

With -d and -E, the tool runs in the background, keeps a file up to date, and runs a program after each operation. The agent
ocf:pacemaker:ClusterMon uses it that way, and stops it through its pid file.
"""

from __future__ import annotations

import contextlib
import os
import signal
import sys
import time
from collections.abc import Callable, Sequence
from types import FrameType
from typing import TYPE_CHECKING, Any

from standfast.base.exit_codes import EXIT_DISCONNECTED, EXIT_ERROR, EXIT_TIMEOUT, EXIT_USAGE, refusal
from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, error
from standfast.cli.manager_client import ManagerClient, report_if_disconnected
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions, option
from standfast.cli.terminal_guard import CLEAR_SCREEN, write_control_sequences
from standfast.cli.tool_runner import print_error_reports, run_tool_that_prints_directly, say
from standfast.client.daemon_connection import Connection
from standfast.client.local_files import CIB_FILE_VARIABLE, selected_cib_file
from standfast.compat.exit_codes import exec_status_text, ocf_exit_code_text
from standfast.compat.status_text import render_one_line_status, render_status_text
from standfast.compat.status_text_parts import StatusDisplayOptions
from standfast.host.atomic_file import write_file
from standfast.host.own_links import link_faults_if_cluster_degraded
from standfast.tools.time_text import parse_time_option_s

if TYPE_CHECKING:
    from standfast.base.status_reply import StatusReply

SUMMARY_SECTIONS = ("stack", "dc", "times", "counts", "maint-mode")
FENCING_SECTIONS = ("fencing-failed", "fencing-pending", "fencing-succeeded")
SECTIONS: dict[str, tuple[str, ...]] = {
    "summary": SUMMARY_SECTIONS,
    "fencing": FENCING_SECTIONS,
    **{name: (name,) for name in (*SUMMARY_SECTIONS, *FENCING_SECTIONS)},
    **{name: (name,) for name in ("attributes", "bans", "failcounts", "failures", "nodes", "operations", "options",
                                  "resources", "tickets")},
}  # fmt: skip
"""The names that --include and --exclude accept, each mapped to the output sections that it selects."""
DEFAULT_SECTIONS = frozenset({*SUMMARY_SECTIONS, "nodes", "resources", "failures"})
ALL_SECTIONS = frozenset(name for names in SECTIONS.values() for name in names)
_SECTIONS_BY_OPTION = {
    "attributes": "attributes",
    "fail_counts": "failcounts",
    "operations": "failcounts,operations",
    "timing": "operations",
    "tickets": "tickets",
}
EXIT_WARN, EXIT_CRITICAL = 1, 2  # Nagios exit codes, for -s
DEFAULT_REFRESH_INTERVAL_S = 5.0
REFRESH_INTERVAL_S_MIN = 0.5
PID_FILE = "/tmp/ClusterMon.pid"  # noqa: S108  # Programs written for Pacemaker's crm_mon expect this path.
EXTERNAL_AGENT_TIMEOUT_S = 300.0
"""The timeout for the program that -E (--external-agent) runs for each event. Later events wait while it runs."""
RECONNECT_INTERVAL_S = 0.5
REDRAW_RETRY_INTERVAL_S = 2.0
QUIET_EVENT_STREAM_S_MAX = 86_400.0
"""After this long without an event, the tool connects anew. Events in between would be lost, so that happens rarely."""
HTML_UMASK = 0o022
"""Lets a web server read a new page, although agents such as ClusterMon run with a stricter umask. Pacemaker does the same."""
OCF_NOT_RUNNING = 7
_XML_FORMATS = ("xml", "legacy")

SCHEMA_PATH_WITH_NEW_OPTION_NAMES = "/usr/share/pacemaker/api/crm_mon-2.42.rng"
"""The path of a Pacemaker schema file. If the file exists, crm_mon uses Pacemaker's newer attribute names in its XML.

pcs validates crm_mon's XML against the installed schemas. This schema requires the newer names; earlier ones forbid them.
"""
COMMAND = CommandLineDefinition(
    "crm_mon",
    "Show the status of the cluster: nodes, resources, failures; once or continuously.",
    {
        "How often": (
            option("once", "1", "one-shot", text="print the status once and exit"),
            option("interval", "i", "interval", value="TIME", text="refresh interval (default 5 s)"),
            option("daemon", "d", "daemonize", text="run in the background; needs --output-to or --external-agent"),
            option("pid-file", "p", "pid-file", value="FILE", text="with -d: where the process id is kept"),
            option("agent", "E", "external-agent", value="PROGRAM",
                   text="run this after each operation of a resource; CRM_notify_* in its environment say what happened"),
            option("recipient", "e", "external-recipient", value="TEXT", text="the program finds it in CRM_notify_recipient"),
            option("fencing-events", "W", "watch-fencing", text="run that program after fencing too"),
        ),
        "What is shown": (
            option("include", "I", "include", value="LIST", text="add sections: " + ", ".join(
                ["all", "default", "none", *sorted(SECTIONS)]) + "; bans:PREFIX for some of the bans"),
            option("exclude", "U", "exclude", value="LIST", text="leave sections out"),
            option("node", "node", value="NODE", text="only what is about this node, or nodes with this tag"),
            option("resource", "resource", value="ID", text="only what is about this resource, or resources with this tag"),
            option("by_node", "n", "group-by-node", text="resources under their nodes"),
            option("inactive", "r", "inactive", text="resources that do not run too"),
            option("fail_counts", "f", "failcounts", text="how often resources failed"),
            option("operations", "o", "operations", text="what was done with resources"),
            option("timing", "t", "timing-details", text="the same, with times"),
            option("tickets", "c", "tickets", text="tickets of a multi-site cluster"),
            option("history", "m", "fence-history", takes="maybe", value="LEVEL",
                   text="fencing: 0 none, 1 failed and pending (default), 2 successes too, 3 everything"),
            option("bans", "L", "neg-locations", takes="maybe", value="PREFIX",
                   text="constraints that keep resources off nodes; only those whose ids start so"),
            option("attributes", "A", "show-node-attributes", text="attributes of nodes"),
            option("hide", "D", "hide-headers", text="no summary"),
            option("detail", "R", "show-detail", text="ids of nodes, single instances of clones, technical terms"),
            option("description", "show-description", text="descriptions of resources"),
            option("brief", "b", "brief", text="counts instead of names"),
            option("pending", "j", "pending"),
            option("simple", "s", "simple-status", text="one line, with an exit code for Nagios"),
        ),
        "Old names": (
            option("html-file", "h", "as-html", value="FILE", text="the same as --output-as=html --output-to=FILE"),
            option("legacy", "X", "as-xml", text="XML in the format of Pacemaker 1"),
            option("plain", "N", "disable-ncurses", text="the same as --output-as=text"),
            option("cgi", "w", "web-cgi", text="an HTML page with the header of a CGI program"),
            option("cgi", "html-cgi"),
            option("title", "html-title", value="TITLE", text="the title of the HTML page"),
            option("stylesheet", "html-stylesheet", value="URI", text="a stylesheet for it, after its own"),
            option("file", "x", "xml-file", takes="value"),
        ),
    },
    notes="""\
Examples:
  crm_mon -1 -r -f                            everything, with what failed
  crm_mon --output-as=xml                     for programs
  crm_mon -d -i 10s --output-as=html --output-to=/var/www/html/cluster.html""",
    forms=("console", "text", "html", "xml"),
)  # fmt: skip


def _display_options_from(options: ParsedOptions, *, is_xml: bool, is_live: bool) -> StatusDisplayOptions:
    """Return the display settings that the command-line options select. Raise Refused (exit code 64) for an unknown section."""
    level = _fence_history_level(options, 3 if is_xml else 1)
    shown, bans = _shown_sections_and_ban_prefix(options, level, is_xml=is_xml)
    kinds = shown & {*FENCING_SECTIONS}
    return StatusDisplayOptions(
        by_node="by_node" in options,
        brief="brief" in options,
        detail="detail" in options,
        descriptions="description" in options,
        inactive="inactive" in options or is_xml,
        timing="timing" in options or is_xml,
        new_option_names=is_xml and os.path.exists(SCHEMA_PATH_WITH_NEW_OPTION_NAMES),
        headers=bool(shown & {*SUMMARY_SECTIONS}),
        left_out=frozenset({*SUMMARY_SECTIONS} - shown),
        fail_counts="failcounts" in shown,
        tickets="tickets" in shown,
        bans=bans if "bans" in shown else None,
        fencing=0 if not kinds else 1 if "fencing-succeeded" not in kinds else max(2, level),
        daemon=is_live,
        only_node=options.value("node").removeprefix("*"),
        only_resource=options.value("resource").removeprefix("*"),
        attributes="attributes" in shown,
        failures="failures" in shown,
        nodes="nodes" in shown,
        operations="operations" in shown,
        options="options" in shown,
        resources="resources" in shown,
    )


def _shown_sections_and_ban_prefix(options: ParsedOptions, fence_history_level: int, *, is_xml: bool) -> tuple[set[str], str]:
    """Return the status sections to show, and the prefix that a ban constraint's id must have to be listed.

    Later command-line options override earlier ones.
    """
    shown = {*(ALL_SECTIONS if is_xml else DEFAULT_SECTIONS)} - {*FENCING_SECTIONS} | {
        *FENCING_SECTIONS[: {0: 0, 1: 2}.get(fence_history_level, 3)]
    }
    if "quiet" in options:
        shown -= {"times"}
    bans = ""
    for key, value in options.given:
        if key in _SECTIONS_BY_OPTION:
            shown |= _expand_section_names(_SECTIONS_BY_OPTION[key], is_xml=is_xml)
        elif key == "bans":
            shown, bans = shown | {"bans"}, value
        elif key == "hide":
            shown -= {*SUMMARY_SECTIONS}
        elif key == "include":
            for word in value.split(","):
                if word.startswith("bans"):
                    bans = word.partition(":")[2]
                shown = set() if word == "none" else shown | _expand_section_names(word.partition(":")[0], is_xml=is_xml)
        elif key == "exclude":
            for word in value.split(","):
                shown = {*ALL_SECTIONS} if word == "none" else shown - _expand_section_names(word, is_xml=True)
    return shown, bans


def _expand_section_names(words: str, *, is_xml: bool) -> set[str]:
    found: set[str] = set()
    for word in words.split(","):
        if word == "all":
            found |= ALL_SECTIONS if is_xml else ALL_SECTIONS - {"options"}
        elif word in {"default", "defaults"}:
            found |= ALL_SECTIONS if is_xml else DEFAULT_SECTIONS
        elif word.lower() in SECTIONS:
            found |= {*SECTIONS[word.lower()]}
        else:
            remedy = f"all, default, none, {', '.join(sorted(SECTIONS))}"
            raise refusal("crm_mon.section", f"there is no section {word!r}", "", remedy, exit_code=EXIT_USAGE)
    return found


def _fence_history_level(options: ParsedOptions, default: int) -> int:
    if "history" not in options:
        return default
    text = options.value("history") or "2"
    if text not in {"0", "1", "2", "3"}:
        raise refusal("crm_mon.level", "the level of the fencing history is 0, 1, 2 or 3", exit_code=2)
    return int(text)


def main(argv: Sequence[str] | None = None) -> int:
    return run_tool_that_prints_directly(COMMAND, _run_crm_mon, argv)


def _run_crm_mon(options: ParsedOptions, words: Sequence[str]) -> int:
    if "file" in options:
        os.environ[CIB_FILE_VARIABLE] = options.value("file")
    form = _output_format(options)
    request = " ".join(["crm_mon", *words])
    path = options.value("html-file") or options.value("output-to")
    if form == "html":
        os.umask(HTML_UMASK)
    try:
        picture = StatusRenderer(options, form, request)
    except Refused as refused:
        if form != "xml":
            raise
        from standfast.compat.result_xml import error_result_xml

        write_status(error_result_xml(request, refused), path)
        return refused.exit_code
    interval_s = max(REFRESH_INTERVAL_S_MIN, parse_time_option_s(options.value("interval"), DEFAULT_REFRESH_INTERVAL_S))
    refresh_s = max(1, round(interval_s))
    if "daemon" in options or "agent" in options:
        return watch(options, interval_s, path, lambda: write_status(picture.render_status_or_outage(refresh_s), path))
    is_once = bool({"once", "simple", "cgi"} & {key for key, _ in options.given}) or form in _XML_FORMATS
    if is_once or selected_cib_file() or not (sys.stdout.isatty() if path in {"", "-"} else "interval" in options):
        text, code = picture.fetch_and_render_status()
        write_status(text, path)
        print_error_reports("crm_mon", picture.faults)
        return code
    while True:
        write_status(picture.render_status_or_outage(refresh_s), path, clear=True)
        print_error_reports("crm_mon", picture.faults)
        time.sleep(interval_s)


def _output_format(options: ParsedOptions) -> str:
    if "legacy" in options:
        return "legacy"
    if "cgi" in options or "html-file" in options:
        return "html"
    default = "text" if "plain" in options else "console"
    form = options.value("output-as", default)
    return form if form in (*COMMAND.forms, "none") else default  # like Pacemaker, silently ignore unknown formats


class StatusRenderer:
    """Renders the cluster's current status in the format, and with the sections, that the options select."""

    def __init__(self, options: ParsedOptions, form: str, request: str) -> None:
        """Prepare to render the status as the options select. Raise Refused (exit code 64) for an unknown section."""
        self._options = options
        self._form = form
        self._request = request
        self.faults: tuple[Report, ...] = ()
        """The link and network problems that the last text rendering of the status found.

        They are printed on stderr, because scripts parse stdout.
        """
        self._view: StatusDisplayOptions = _display_options_from(
            options, is_xml=form in _XML_FORMATS, is_live=not selected_cib_file()
        )

    def fetch_and_render_status(self, refresh_s: int = 0) -> tuple[str, int]:
        """Fetch and render the status, and return the text and the exit code. Raise Refused if the cluster cannot be reached."""
        try:
            status = ManagerClient("crm_mon").status()
        except Refused as refused:
            if self._form == "xml" and refused.exit_code == EXIT_DISCONNECTED:
                return self._disconnected_xml(), EXIT_DISCONNECTED
            if "simple" in self._options and refused.exit_code == EXIT_DISCONNECTED:
                sys.stderr.write("crm_mon: CLUSTER CRIT: Connection to cluster failed: Connection refused\n")
                raise Refused(*refused.reports, exit_code=EXIT_CRITICAL) from None
            report_if_disconnected("crm_mon", refused)
            raise
        return self._render(status, refresh_s)

    def render_status_or_outage(self, refresh_s: int = 0) -> str:
        """Return the status for a display that lasts, or the reason why there is none. An old status would hide an outage."""
        self.faults = ()
        try:
            status = ManagerClient("crm_mon").status()
        except Refused as refused:
            if refused.exit_code not in (EXIT_DISCONNECTED, EXIT_TIMEOUT):
                raise
            if self._form in _XML_FORMATS:
                return self._disconnected_xml()
            reasons = "".join(f"  {report.as_one_line()}\n" for report in refused.reports)
            text = f"Not connected to the cluster at {time.ctime()}, and trying again:\n{reasons}"
            return self._as_html(text, refresh_s) if self._form == "html" else text
        return self._render(status, refresh_s)[0]

    def _disconnected_xml(self) -> str:
        from standfast.compat.result_xml import begin_pacemaker_result, end_pacemaker_result

        sentences = ["crm_mon: Connection to cluster failed: Connection refused"]
        return end_pacemaker_result(begin_pacemaker_result(self._request), EXIT_DISCONNECTED, sentences)

    def _render(self, status: StatusReply, refresh_s: int) -> tuple[str, int]:
        if self._form == "none":
            return "", 0
        if "simple" in self._options:
            text, is_well = render_one_line_status(status)
            return text, 0 if is_well else EXIT_WARN
        if self._form in _XML_FORMATS:
            from standfast.compat.status_xml import render_xml

            return render_xml(status, self._request, self._view, legacy=self._form == "legacy"), 0
        text = render_status_text(status, self._view)
        if self._form != "html":
            self.faults = (*link_faults_if_cluster_degraded(status), *_network_faults(status))
            return text, 0
        return self._as_html(text, refresh_s), 0

    def _as_html(self, text: str, refresh_s: int) -> str:
        from standfast.compat.status_text import DEFAULT_HTML_TITLE, render_html

        header = "Content-Type: text/html\n\n" if "cgi" in self._options else ""
        title, stylesheet = self._options.value("title", DEFAULT_HTML_TITLE), self._options.value("stylesheet")
        return header + render_html(text, refresh_s, title, stylesheet)


def _network_faults(status: StatusReply) -> tuple[Report, ...]:
    """Return reports on why nodes are offline or quorum is lost, as seen by this host's membership engine."""
    if selected_cib_file() or (status["quorate"] and all(node["online"] for node in status["situation"]["nodes"])):
        return ()
    from standfast.client.daemon_connection import engine_status
    from standfast.diagnosis.engine_facts import EngineFacts
    from standfast.diagnosis.fault_reports import network_fault_reports, no_quorum_policy_from_status, node_name_by_id

    return network_fault_reports(
        EngineFacts.from_json(engine_status()), node_name_by_id(status), no_quorum_policy_from_status(status)
    )


def write_status(text: str, path: str, *, clear: bool = False) -> None:
    """Print the text, or write it atomically to `path`. Raise Refused (exit code 1) if the file cannot be written."""
    if path in {"", "-"}:
        if clear:
            write_control_sequences(sys.stdout, CLEAR_SCREEN)
        say(text)
        sys.stdout.flush()
        return
    try:
        is_replaceable = os.path.isfile(path) and os.access(os.path.dirname(path) or ".", os.W_OK)
        if is_replaceable or not os.path.exists(path):
            write_file(path, text.encode(), mode=None, is_durable=False)
        else:  # A pipe, a device, or a file in another user's folder.
            with open(path, "w", encoding="utf-8") as stream:
                stream.write(text)
    except OSError as fault:
        report = error("crm_mon.output", f"{path} cannot be written", fault.strerror or "")
        raise Refused(report, exit_code=EXIT_ERROR) from None


def watch(options: ParsedOptions, interval_s: float, path: str, draw: Callable[[], None]) -> int:
    """Redraw the status at each interval and pass events to the -E program, until the process is killed.

    Raise Refused (exit code 64) if -d is given with neither an output file nor a program.
    """
    agent = os.path.abspath(options.value("agent")) if "agent" in options else ""
    if "daemon" in options:
        if not agent and path in {"", "-"}:
            report = error("crm_mon.daemon", "-d needs somewhere to write", "", "--output-to FILE, or --external-agent PROGRAM")
            raise Refused(report, exit_code=EXIT_USAGE)
        if not _daemonize(os.path.abspath(options.value("pid-file") or PID_FILE)):
            return 0
    if agent:
        import threading

        # The page must be redrawn on time, however many events there are and however long the program takes.
        threading.Thread(target=_forward_events, args=(agent, options), daemon=True).start()
    while True:
        try:
            if path not in {"", "-"} or "daemon" not in options:
                draw()
        except Refused:  # The file cannot be written now, or the manager has refused the request.
            time.sleep(min(interval_s, REDRAW_RETRY_INTERVAL_S))
        else:
            time.sleep(interval_s)


def _forward_events(agent: str, options: ParsedOptions) -> None:
    """Run the --external-agent program `agent` for each relevant cluster event, until the process ends."""
    import subprocess  # It takes 9 ms to import, and only this option needs it.

    while True:
        with contextlib.suppress(Refused, OSError), Connection("manager", timeout_s=QUIET_EVENT_STREAM_S_MAX) as connection:
            for reply in connection.stream("events"):
                event = reply.get("event", {})
                if told := _crm_notify_variables(event, with_fencing="fencing-events" in options):
                    told["CRM_notify_recipient"] = options.value("recipient")
                    with contextlib.suppress(OSError, subprocess.TimeoutExpired):
                        subprocess.run([agent], env={**os.environ, **told}, timeout=EXTERNAL_AGENT_TIMEOUT_S, check=False)
        time.sleep(RECONNECT_INTERVAL_S)


def _crm_notify_variables(event: dict[str, Any], *, with_fencing: bool) -> dict[str, str]:
    """Return the CRM_notify_* variables that describe an event to the external program, or {} if the event is irrelevant."""
    if event.get("kind") == "action" and event.get("state") == "done":
        rc, expected_rc, status = (int(event.get(name) or 0) for name in ("rc", "expected_rc", "status"))
        is_expected = rc == expected_rc and not status
        if is_expected and rc == OCF_NOT_RUNNING:
            return {}  # As in Pacemaker, a probe that finds nothing is no news.
        failure = exec_status_text(status) if status else ocf_exit_code_text(rc)
        names = {"node": event["node"], "rsc": event["resource"], "task": event["operation"], "rc": str(rc)}
        names |= {"target_rc": str(expected_rc), "status": str(status)}
        names["desc"] = "ok" if is_expected else str(event.get("reason") or failure)
    elif with_fencing and event.get("kind") == "fencing" and event.get("state") != "pending":
        is_good = event.get("state") == "success"
        names = {"node": str(event["node"]), "task": "st_notify_fence", "rc": "0" if is_good else "1", "target_rc": "0"}
        names |= {"status": "0" if is_good else "4", "desc": f"{event.get('operation')} of {event['node']}: {event.get('state')}"}
    else:
        return {}
    return {f"CRM_notify_{name}": value for name, value in names.items()}


def _daemonize(pid_file: str) -> bool:
    """Fork into the background and write the pid file. Return True in the daemon and False in the parent.

    Raise Refused if the pid file cannot be written, or names a process that is still running.
    """
    if other := _running_pid_in(pid_file):
        raise Refused(
            error("crm_mon.running", f"crm_mon is already running as process {other}", pid_file, f"kill {quoted(other)}")
        )
    try:
        descriptor = os.open(pid_file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o644)
    except OSError as fault:
        raise Refused(error("crm_mon.pid-file", f"{pid_file} cannot be written", fault.strerror or "")) from None
    if child := os.fork():
        os.close(descriptor)
        os.waitpid(child, 0)  # ClusterMon's first monitor reads the pid file as soon as this process has ended.
        return False
    os.setsid()
    if daemon := os.fork():
        os.write(descriptor, f"{daemon}\n".encode())
        os._exit(0)
    os.close(descriptor)

    def stop(number: int, frame: FrameType | None) -> None:  # noqa: ARG001
        with contextlib.suppress(OSError):
            os.unlink(pid_file)
        os._exit(0)

    for signal_number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        signal.signal(signal_number, stop)
    nowhere = os.open(os.devnull, os.O_RDWR)
    for stream_number in (0, 1, 2):
        os.dup2(nowhere, stream_number)
    return True


def _running_pid_in(pid_file: str) -> int:
    """Return the pid in the file if that process exists, or 0. As in Pacemaker, the numbers up to 1 name no daemon."""
    with contextlib.suppress(OSError, ValueError, OverflowError), open(pid_file, encoding="ascii") as stream:
        pid = int(stream.read())
        if pid > 1:
            os.kill(pid, 0)
            return pid
    return 0
