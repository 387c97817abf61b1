"""`crm files` shows and settles the differences among the files that follow the service (docs/files.md)."""

from __future__ import annotations

import os
import textwrap
from typing import Any

from standfast.base.declared_files import Hold, Problem, read_declarations, valid_declarations
from standfast.base.exit_codes import EXIT_DISCONNECTED
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.client.daemon_connection import Connection
from standfast.client.local_files import RUN_DIR
from standfast.diagnosis.file_problems import describe_problem
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.files import differing_files, published_problems
from standfast.shell.command_table import CommandCall, Level, command, exactly_one, split_flags, usage_error

WORKER_TIMEOUT_S = 300.0
"""A request may have to wait for a check and a reload, and then run both itself."""
_DIFF_USAGE = "diff PATH [NODE]"
_VERSIONS_USAGE = "versions PATH [NUMBER [--restore]]"


class FilesLevel(Level):
    """The `files` level. A PATH is a declared path, or a folder or file within one."""

    name = "files"

    @command("status", "show whether the declared files are the same on all nodes")
    def do_status(self, _call: CommandCall) -> bool:
        """Return False unless they are. As root, also print the output of a check or reload that has failed on this host."""
        configuration = self.cluster.configuration().configuration
        if not read_declarations(configuration):
            self.output.info("no files are declared: see crm script show files")
            return True
        facts = Facts(self.cluster.status())
        published = published_problems(facts)
        members = [node for node in facts.situation.nodes if node.kind == "member"]
        is_equal = True
        for declaration in valid_declarations(configuration):
            path, states = declaration.path, {}
            for node in (each for each in members if declaration.is_for(each.name)):
                problems = published.get(node.name, {}).get(path)
                holds = ", ".join(dict.fromkeys(each.hold for each in problems or ()))
                states[node.name] = "offline" if not node.online else "not known yet" if problems is None else holds or "current"
            is_equal &= set(states.values()) <= {"current", "offline"}
            self.output.write(f"{path}\n" + "".join(f"  {name}: {state}\n" for name, state in states.items()))
        findings = list(differing_files(facts))
        for finding in findings:
            self.output.write("\n" + finding.as_paragraph())
        if findings and os.access(f"{RUN_DIR}/files.sock", os.W_OK):
            for path, output in _ask_worker("files.outputs")["outputs"].items():
                self._print_command_output(path, output)
        return is_equal and not findings

    @command(_DIFF_USAGE, "show how this host's files differ from those of the others", completes=("file", "node"))
    def do_diff(self, call: CommandCall) -> bool:
        if not 1 <= len(call.words) <= 2:
            raise usage_error(_DIFF_USAGE)
        text = _ask_worker("files.diff", call.words[0], node="".join(call.words[1:]))["text"]
        self.output.write(text or "There is no difference.")
        return True

    @command("send PATH", "make this host's files those of all hosts", completes=("file",), takes=exactly_one("a declared path"))
    def do_send(self, call: CommandCall) -> bool:
        """Name the source of the first copy, settle conflicts, or release a held change. The check still has to pass."""
        return self._give_order(
            "files.send", call.words[0], "The other hosts take this host's files, and keep what that replaces."
        )

    @command(
        "discard PATH", "undo the edits that have not left this host", completes=("file",), takes=exactly_one("a declared path")
    )
    def do_discard(self, call: CommandCall) -> bool:
        return self._give_order(
            "files.discard", call.words[0], "No edit is left on this host. crm files versions has those undone."
        )

    @command(
        _VERSIONS_USAGE,
        "list replaced versions, compare one with today's files, or bring it back",
        completes=("file",),
        notes="Each host numbers its own versions.",
        options={"--restore": "bring version NUMBER back; it is checked and copied like any other edit"},
    )
    def do_versions(self, call: CommandCall) -> bool:
        words, restores = split_flags(call.words, "--restore")
        number = "".join(words[1:])
        if not 1 + restores <= len(words) <= 2 or (number and not (number.isdecimal() and int(number))):
            raise usage_error(_VERSIONS_USAGE)
        reply = _ask_worker("files.restore" if restores else "files.versions", words[0], batch=int(number or 0))
        if restores:
            self.output.write(f"Version {number} is back.")
        else:
            self.output.write(reply["text"] or ("There is no difference." if number else "Nothing was replaced on this host."))
        return True

    def _give_order(self, verb: str, given: str, success: str) -> bool:
        path = os.path.abspath(given)
        declared = [each.path for each in valid_declarations(self.cluster.configuration().configuration)]
        if path not in declared:
            remedy = f"name one of: {' '.join(map(quoted, declared))}" if declared else "crm script show files"
            raise Refused(error("files.undeclared", f"{path} is not a declared path", "this acts on all of one", remedy))
        reply = _ask_worker(verb, path)
        problems = [Problem(Hold(hold), *rest) for hold, *rest in reply["problems"] or ()]
        for problem in problems:
            if problem.hold is not Hold.BEHIND:
                self.output.write(describe_problem(path, str(self.cluster.status()["local_node"]), problem).as_paragraph())
        self._print_command_output(path, reply["output"] if problems else "")
        is_done = all(problem.hold is Hold.BEHIND for problem in problems)
        if is_done:
            self.output.write(success)
        return is_done

    def _print_command_output(self, path: str, output: str) -> None:
        if output:
            self.output.write(f"\nThe last failure for {path} on this host:\n{textwrap.indent(output, '  | ')}")


def _ask_worker(verb: str, path: str = "/", **fields: object) -> Any:
    if os.geteuid() != 0:
        raise Refused(error("files.not-permitted", "only root may read or change the declared files", "", "use sudo"))
    try:
        with Connection("files", timeout_s=WORKER_TIMEOUT_S) as worker:
            return worker.call(verb, path=os.path.abspath(path), **fields)
    except Refused as refused:
        if refused.exit_code != EXIT_DISCONNECTED:
            raise
        what = "this host keeps no files equal at the moment"
        raise Refused(
            error("files.not-running", what, "none are declared, or the cluster is stopped here", "crm files status")
        ) from None
