"""`crm history` shows past events and failovers, their causes, and how long services were down.

Without a command, it shows the latest events. If the cluster is not running, it reads this node's history file.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Callable, Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any

from standfast.base.ids import US_PER_S
from standfast.base.report import Refused, Report, error
from standfast.base.unknown_names import NODE, RESOURCE, did_you_mean
from standfast.client.history_source import HistoryExcerpt, read_merged_history
from standfast.history.failover_list import (
    Failover,
    downtime_of_addresses,
    entries_around_failover,
    failovers,
    find_by_number_or_id,
)
from standfast.history.folded_events import fold_events, format_events, unfolded_events
from standfast.history.history_entries import Entry
from standfast.history.history_text import (
    availability_table_text,
    describe_entry,
    failover_details_text,
    failover_table_text,
    without_duplicates,
)
from standfast.shell import past_decisions
from standfast.shell.command_table import (
    Arity,
    Command,
    CommandCall,
    Level,
    command,
    parse_command_options,
    split_output_option,
    usage_error,
)
from standfast.shell.past_decisions import diff_scheduler_inputs, parse_time, transitions_text
from standfast.shell.why_and_what_if import time_formatter

if TYPE_CHECKING:
    from lxml import etree

_TRANSITION_USAGE = (
    "transition [PE] [nograph] [v...] [scores] [utilization] [actions]\ntransition log [PE]\ntransition save [PE [DRAFT]]"
)
_SINCE_OPTION = {"--since TIME": "begin at a time such as yesterday, monday, 3 days, 20m, 03:12 or 2026-11-22T03:12"}
_EVENT_OPTIONS = {**_SINCE_OPTION, "--all": "show each step of an outage, a drill or a repeated failure, instead of one line"}
EVENTS_SHOWN_BY_DEFAULT = 20
LOG_LINES_SHOWN_BY_DEFAULT = 50
_TIME_UNITS = ("day", "week", "month", "hour", "minute")


class HistoryLevel(Level):
    """The commands under `crm history`.

    `_from_us` and `_to_us` are the start and end of the period that the user chose with `crm history limit`, or 0 if unset.
    """

    name = "history"
    _from_us = 0
    _to_us = 0

    @command(
        "events [--since TIME] [--all] [-o json]",
        "the last events in plain sentences (all since TIME)",
        "latest",
        "info",
        options=_EVENT_OPTIONS,
    )
    def do_events(self, call: CommandCall) -> bool:
        """Print the latest events, or all events since TIME."""
        call, is_unfolded = _without_flag(call, "--all")
        since_us, is_json = self._parse_options_and_reject_arguments(call, "events")
        self._print_events(
            self._read_history_entries(is_json=is_json),
            since_us,
            is_json=is_json,
            is_unfolded=is_unfolded,
            last=0 if since_us else EVENTS_SHOWN_BY_DEFAULT,
        )
        if not is_json:
            self._print_current_problems()
        return True

    def _print_current_problems(self) -> None:
        """Print the cluster's current problems and their remedies, if there are any."""
        from standfast.diagnosis.findings.checks import find_problems
        from standfast.diagnosis.findings.facts import Facts
        from standfast.shell.health_checks import engine_status_with_peer_traffic

        try:
            status = self.cluster.status()
        except Refused:
            return  # the manager is not running, so only the history file is available
        found = find_problems(Facts(status, engine_status_with_peer_traffic(self.session), self.cluster.cib))
        lines = [f"  {finding.sentence()}\n    what to do: {finding.advice.sentence()}" for finding in found]
        if lines:
            self.output.write("\n".join(["", "Needs attention:", *lines]))

    @command(
        "failovers [--since TIME] [-o json]",
        "table of failovers: when, what, cause, seconds not served, from, to",
        options=_SINCE_OPTION,
    )
    def do_failovers(self, call: CommandCall) -> bool:
        """List failovers and their outage times, as measured by the node that took over. `show NR` explains a measurement."""
        since_us, is_json = self._parse_options_and_reject_arguments(call, "failovers")
        found = [
            failover for failover in failovers(self._read_history_entries(is_json=is_json)) if failover.entry.at_us >= since_us
        ]
        if is_json:
            self.session.write_json([failover.as_json() for failover in found])
        elif found:
            self.output.write(failover_table_text(found, self._time_formatter()))
        else:
            self.output.info("no failover is recorded" + (" since then" if since_us else ""))
        return True

    @command(
        "show [NR] [-o json]\nshow PE [status]",
        "one failover as a timeline: 1 is the last one, as `failovers` numbers them; or what was configured at a decision",
        completes=("decision", "status_word"),
    )
    def do_show(self, call: CommandCall) -> bool:
        """Show one failover as a timeline, or the configuration of a saved scheduler input.

        A failover is selected by its number, or by the stable `id` from `failovers -o json`.
        """

        words, _, is_json = self._parse_common_options(call, "show")
        if words and past_decisions.is_scheduler_input_name(words[0]) and words[1:] in ([], ["status"]):
            text_at = past_decisions.status_of_saved_input if words[1:] else past_decisions.configuration_of_saved_input
            self.output.write(text_at(self.session, words[0]))
            return True
        if len(words) > 1:
            raise usage_error(self.table["show"].usage)
        entries = self._read_history_entries(is_json=is_json)
        chosen = _selected_failover(entries, words)
        around = without_duplicates(entries_around_failover(entries, chosen))
        if is_json:
            self.session.write_json({**chosen.as_json(), "timeline": [_entry_as_json(entry) for entry in around]})
        else:
            self.output.write(failover_details_text(chosen, format_events(fold_events(around), self._time_formatter())))
        return True

    @command(
        "replay [NR] [--with third-vote|fencing[=TIME]|timeout=TIME|token=TIME|monitor=TIME] [-o json]",
        "play a failover again in the simulator, as it was and with one thing changed; nothing is touched",
        completes=("replay",),
        options={
            "--with third-vote": "add a third vote",
            "--with fencing[=TIME]": "add fencing that takes this long",
            "--with timeout=TIME": "declare a silent node down after this time",
            "--with token=TIME": "change totem.token",
            "--with monitor=TIME": "change the monitor interval of the resource that failed over",
        },
    )
    def do_replay(self, call: CommandCall) -> bool:
        """Replay a failover in the simulator.

        The replay uses the current corosync.conf, and the CIB from the time of the failover if this node saved it.
        """
        from standfast.shell.failover_replay import replay_failover
        from standfast.shell.levels.corosync import read_corosync_conf

        words, form = split_output_option(call.words)
        is_json = form == "json" or self.session.options.wants_json
        number = [word for word in words[:1] if not word.startswith("-")]
        if sum(word.startswith("--with") for word in words) > 1:
            raise usage_error(self.table["replay"].usage, "one thing is changed at a time")
        change = parse_command_options(self.table["replay"].usage, words[len(number) :], ("--with",)).get("--with", "")
        entries = self._read_history_entries(is_json=is_json)
        chosen = _selected_failover(entries, number)
        root, origin = self._cib_for_failover(entries, chosen)
        with contextlib.ExitStack() as afterwards:
            # The shell runs with raised CPU priority.
            # Drop that priority, so that the simulation does not starve the cluster's services.
            if (nice := os.getpriority(os.PRIO_PROCESS, 0)) < 0:
                os.setpriority(os.PRIO_PROCESS, 0, 0)
                afterwards.callback(os.setpriority, os.PRIO_PROCESS, 0, nice)
            text, plain = replay_failover(read_corosync_conf(), root, entries, chosen, change)
        if is_json:
            self.session.write_json({**plain, "configuration": origin})
        else:
            head = f"{self._time_formatter()(chosen.entry.at_us)}  {describe_entry(chosen.entry)}"
            self.output.write(f"{head}\n{text}\nSimulated with {origin}, and today's corosync.conf.")
        return True

    def _cib_for_failover(self, entries: Sequence[Entry], failover: Failover) -> tuple[etree._Element, str]:
        """Return the CIB on which to replay a past failover, and a description of where that CIB came from.

        A scheduler input that was saved before the failover is preferred.
        The current CIB is used if there is no such input, or if the configuration changed between that input and the failover.
        """
        changes_us = [entry.at_us for entry in entries if entry.kind == "configuration"]
        last_s = max((at_us for at_us in changes_us if at_us <= failover.entry.at_us), default=0) // US_PER_S
        with contextlib.suppress(Refused, OSError):
            path, kept = past_decisions.SavedSchedulerInputs().newest_at_or_before(failover.entry.at_us // US_PER_S + 1)
            if path.stat().st_mtime >= last_s:
                return past_decisions.parse_scheduler_input(kept, str(path)), f"the configuration of that time ({path.stem})"
        is_changed = any(at_us > failover.entry.at_us for at_us in changes_us)
        return self.cluster.cib(), "today's configuration" + (", which was changed since" if is_changed else "")

    @command(
        "resource RSC... [--since TIME] [--all] [-o json]",
        "what happened to resources",
        completes=("resource",),
        options=_EVENT_OPTIONS,
    )
    def do_resource(self, call: CommandCall) -> bool:
        return self._print_matching_events(
            call, "resource", lambda entry, name: entry.facts.get("resource") == name or _entry_mentions_name(entry, name)
        )

    @command(
        "node NODE... [--since TIME] [--all] [-o json]",
        "what happened on nodes, and to them",
        completes=("node",),
        options=_EVENT_OPTIONS,
    )
    def do_node(self, call: CommandCall) -> bool:
        """Print the history entries that the named nodes wrote or that mention them."""
        return self._print_matching_events(
            call, "node", lambda entry, name: entry.node == name or _entry_mentions_name(entry, name)
        )

    @command(
        "log [NODE...] [--since TIME]", "lines of the log, of this node or of others", completes=("node",), options=_SINCE_OPTION
    )
    def do_log(self, call: CommandCall) -> bool:
        """Print the last 50 log lines, or all lines since TIME, of this node or the named nodes."""
        from standfast.shell.hosts.node_services import read_cluster_log_since

        words, since_us, _ = self._parse_common_options(call, "log")
        if not words:
            lines = read_cluster_log_since(since_us // US_PER_S, int(self.session.now_s()))
            self.output.write("\n".join(lines if since_us else lines[-LOG_LINES_SHOWN_BY_DEFAULT:]))
            return True
        from standfast.files.messages import ReadLog
        from standfast.shell.hosts.other_nodes import run_or_send_errand, selected_nodes_and_local_name

        nodes, local = selected_nodes_and_local_name(self.cluster, words)
        flag = f" --since {since_us // US_PER_S}" if since_us else ""
        done = run_or_send_errand(self.cluster, nodes, local, f"crm history log{flag}", lambda: ReadLog(since_us // US_PER_S))
        self.output.write("".join(item.out.decode(errors="replace") for item in done))
        for item in done:
            if item.code:
                self.output.warn(f"{item.node}: {item.err or f'exit code {item.code}'}")
        return not any(item.code for item in done)

    @command(
        "transitions [NUMBER|FROM:TO]... [--since TIME]",
        "scheduler inputs that this node has saved",
        "peinputs",
        completes=("decision",),
        options=_SINCE_OPTION,
    )
    def do_transitions(self, call: CommandCall) -> bool:
        """List this node's saved scheduler inputs. `transition PE` shows one of them, and `crm resource why --at` explains it."""
        words, since_us, _ = self._parse_common_options(call, "transitions")
        # crmsh accepts the argument `v` to add dates to the list. Ignore it, because the dates are always shown here.
        numbers = [word for word in words if word != "v"]
        text = transitions_text(since_us // US_PER_S, time_formatter(int(self.session.now_s())), numbers)
        if text:
            self.output.write(text)
        else:
            self.output.info("this node kept none of them: each node keeps only its own decisions")
        return True

    @command(
        _TRANSITION_USAGE, "what was decided then; its log; a draft of that configuration", completes=("transition", "simulate")
    )
    def do_transition(self, call: CommandCall) -> bool:
        """Show the transition for a saved scheduler input, given by number, name (pe-input-12) or path.

        The input defaults to the latest.
        """
        from standfast.shell.simulate_command import SIMULATE_KEYWORDS, simulate

        verb = call.words[0] if call.words[:1] in (("log",), ("save",)) else ""
        names = [word for word in call.words[bool(verb) :] if verb or not (word in SIMULATE_KEYWORDS or re.fullmatch("v+", word))]
        if len(names) > (2 if verb == "save" else 1):
            raise usage_error(_TRANSITION_USAGE.replace("\n", ", or "))
        path = past_decisions.saved_input_path(names[0] if names else "")
        if verb == "log":
            self.output.write("\n".join(past_decisions.log_lines_of_saved_input(str(path), int(self.session.now_s()))))
            return True
        if verb == "save":
            from standfast.shell.levels.cib import CibLevel

            return CibLevel(self.session).do_import(CommandCall("import", (str(path), *names[1:])))
        self.output.info(f"decided with {path}:")
        words = [word for word in call.words if word not in names]
        simulate(self.session, past_decisions.cib_of_saved_input(self.session, str(path)), words)
        return True

    @command(
        "diff PE PE [status]",
        "compare the configuration at two decisions (see transitions); status: compare placement",
        completes=("decision", "decision", "status_word"),
    )
    def do_diff(self, call: CommandCall) -> bool:
        """Compare two saved scheduler inputs. Each is a number, a name such as pe-input-12, a path, or `live`."""
        if len(call.words) not in (2, 3) or call.words[2:] not in ((), ("status",)):
            raise usage_error(self.table["diff"].usage)
        text = diff_scheduler_inputs(self.session, call.words[0], call.words[1], of_status=len(call.words) > 2)
        if text:
            self.output.write(text)
        else:
            self.output.info("it is the same in both")
        return True

    @command(
        "limit [FROM [TO]]",
        "show only this period until you leave the shell; without a time, remove the limit",
        "timeframe",
        takes=Arity(0, 2),
    )
    def do_limit(self, call: CommandCall) -> bool:
        """Restrict later history commands in this session to a period. One-line commands use --since instead."""
        now_s = int(self.session.now_s())
        times = sorted(parse_time(word, now_s) * US_PER_S for word in call.words)
        if len(times) == 2 and times[0] == times[1]:
            raise usage_error(self.table["limit"].usage, "the two times are the same")
        self._from_us, self._to_us = (*times, 0, 0)[:2]
        if self.session.is_from_command_line:
            self.output.warn("the shell ends here, and with it the limit", "crm history events --since TIME")
        return True

    @command("refresh [force]", "nothing to do: every command rereads the history")
    def do_refresh(self, call: CommandCall) -> bool:
        """Do nothing. The command exists for compatibility with crmsh."""
        if call.words not in ((), ("force",), ("--force",)):
            raise usage_error(self.table["refresh"].usage)
        return True

    @command(
        "slo [--month] [--since TIME] [-o json]",
        "how long each address was not served, and why",
        options={"--month": "count only the current month", **_SINCE_OPTION},
    )
    def do_slo(self, call: CommandCall) -> bool:
        call, month = _without_flag(call, "--month")
        since_us, is_json = self._parse_options_and_reject_arguments(call, "slo")
        now = datetime.fromtimestamp(self.session.now_s()).astimezone()
        if month:
            since_us = int(now.replace(day=1, hour=0, minute=0, second=0, microsecond=0).timestamp()) * US_PER_S
        found = downtime_of_addresses(self._read_history_entries(is_json=is_json), since_us, int(now.timestamp() * US_PER_S))
        if is_json:
            self.session.write_json([item.as_json() for item in found])
        else:
            self.output.write(availability_table_text(found))
        return True

    def find(self, word: str) -> tuple[Command, Report | None]:
        """Look up the `crm history` subcommand named `word`.

        If `word` is an option, as in `crm history --since yesterday`, return the default subcommand `events`.
        """
        is_option = word.startswith("-") and word not in self.table["help"].names
        return (self.table["events"], None) if is_option else super().find(word)

    def on_enter(self) -> bool:
        return self.do_events(CommandCall("events", ()))

    def _parse_common_options(self, call: CommandCall, verb: str) -> tuple[list[str], int, bool]:
        """Parse the options --since and -o, which most history commands accept.

        Return the remaining words, the --since time in microseconds, and whether JSON output is wanted. Without --since, the
        time is the start set by `crm history limit`, or 0.
        """
        words, form = split_output_option((call.name, *call.words) if call.name.startswith("-") else call.words)
        left: list[str] = []
        since: list[str] = []
        for word in words:
            if word == "--since" or word.startswith("--since="):
                since = ["", *filter(None, [word.partition("=")[2]])]
            elif word.startswith("-") and not word[1:].isdecimal():
                raise usage_error(self.table[verb].usage, f"unknown option {word}")
            elif since and (len(since) == 1 or (len(since) == 2 and since[1].isdigit() and word.rstrip("s") in _TIME_UNITS)):
                since.append(word)  # The value of --since may be two words, as in `--since 3 days`.
            else:
                left.append(word)
        if len(since) == 1:
            raise usage_error(self.table[verb].usage, "--since needs a time")
        since_us = parse_time(" ".join(since[1:]), int(self.session.now_s())) * US_PER_S if since else self._from_us
        return left, since_us, form == "json" or self.session.options.wants_json

    def _parse_options_and_reject_arguments(self, call: CommandCall, verb: str) -> tuple[int, bool]:
        words, since_us, is_json = self._parse_common_options(call, verb)
        if words:
            raise usage_error(self.table[verb].usage)
        return since_us, is_json

    def _read_history_entries(self, *, is_json: bool) -> tuple[Entry, ...]:
        """Read the cluster's event history, up to the end time that the user set with `crm history limit`, if any.

        The start time of that limit is not applied here, because the meaning of an entry depends on earlier entries. Print a
        notice if some entries may be missing, unless the output is JSON.
        """
        record = read_merged_history(self.cluster.call)
        if not is_json and (missing := _incompleteness_notice(record)):
            self.output.info(missing)
        return tuple(entry for entry in record.entries if entry.at_us <= self._to_us) if self._to_us else record.entries

    def _time_formatter(self) -> Callable[[int], str]:
        clock = time_formatter(int(self.session.now_s()))
        return lambda at_us: clock(at_us // US_PER_S)

    def _print_matching_events(self, call: CommandCall, verb: str, is_about: Callable[[Entry, str], bool]) -> bool:
        call, is_unfolded = _without_flag(call, "--all")
        names, since_us, is_json = self._parse_common_options(call, verb)
        if not names:
            raise usage_error(self.table[verb].usage)
        entries = self._read_history_entries(is_json=is_json)
        self._warn_of_unknown_names(verb, [name for name in names if not any(is_about(entry, name) for entry in entries)])
        found = [entry for entry in entries if any(is_about(entry, name) for name in names)]
        return self._print_events(found, since_us, is_json=is_json, is_unfolded=is_unfolded)

    def _warn_of_unknown_names(self, verb: str, names: Sequence[str]) -> None:
        """Warn about names that the cluster does not know as a node or resource, since they are probably typos."""
        if not names:
            return
        cluster = self.cluster
        try:
            nodes = [str(node["name"]) for node in cluster.status()["situation"]["nodes"]] if verb == "node" else []
            known = nodes or [str(item["id"]).partition(":")[0] for item in cluster.resources()]
        except Refused:
            return  # the manager is not running, so the names cannot be checked
        sentence, otherwise = (NODE, "crm node show") if verb == "node" else (RESOURCE, "crm resource status")
        for name in names:
            if name not in known:
                self.output.warn(sentence.format(name), did_you_mean(name, known, otherwise))

    def _print_events(self, entries: Sequence[Entry], since_us: int, *, is_json: bool, is_unfolded: bool, last: int = 0) -> bool:
        if is_json:
            self.session.write_json([_entry_as_json(entry) for entry in entries if entry.at_us >= since_us][-last:])
            return True
        events = fold_events([entry for entry in without_duplicates(entries) if entry.at_us >= since_us])
        if 0 < last < len(events):
            self.output.info(f"these are the last {last} of {len(events)} events; --since TIME shows more")
            events = events[-last:]
        if is_unfolded:
            events = sorted(unfolded_events(entry for event in events for entry in event.entries), key=lambda each: each.at_us)
        if events:
            self.output.write(format_events(events, self._time_formatter()))
            if any(event.is_folded for event in events):
                self.output.info("--all unfolds the lines that stand for several entries")
        else:
            self.output.info("nothing is recorded" + (" since then" if since_us else ""))
        return True


def _without_flag(call: CommandCall, flag: str) -> tuple[CommandCall, bool]:
    """Return the call without `flag`, and whether it had the flag. In `crm history --all`, the flag stands in for the name."""
    name = "events" if call.name == flag else call.name
    return CommandCall(name, tuple(word for word in call.words if word != flag)), flag in (call.name, *call.words)


def _selected_failover(entries: Sequence[Entry], words: Sequence[str]) -> Failover:
    """Return the failover that `words` selects, by default the latest. Raise Refused (exit code 105) if there is none."""
    chosen = find_by_number_or_id(failovers(entries), words[0] if words else "1")
    if chosen is None:
        what = f"there is no failover {words[0]}" if words else "no failover is recorded"
        raise Refused(error("shell.no-failover", what, "", "crm history failovers"), exit_code=105)
    return chosen


def _incompleteness_notice(record: HistoryExcerpt) -> str:
    """Return a notice that names the nodes whose events may be missing from the history, or "" if it is complete."""
    if record.on_their_way:
        names = " and ".join(record.on_their_way)
        return f"not complete yet: still fetching the events of {names}; try again in a few seconds"
    if record.out_of_reach:
        names = " and ".join(record.out_of_reach)
        return f"recent events of {names} may be missing, because this node has lost contact"
    return ""


def _entry_as_json(entry: Entry) -> dict[str, Any]:
    return {**entry.as_json(), "text": describe_entry(entry)}


def _entry_mentions_name(entry: Entry, name: str) -> bool:
    """Return True if `name` appears as a whole word in any of the data fields of a history entry."""
    return re.search(rf"(?<![\w-]){re.escape(name)}(?![\w-])", str(dict(entry.facts))) is not None
