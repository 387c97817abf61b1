"""The common runner for all tools: parses options, prints errors on stderr, sets the exit code, and tolerates a closed pipe.

A tool's output is text or an equivalent XML document (`--output-as=xml`), written to standard output or a file.
"""

from __future__ import annotations

import errno
import gc
import os
import sys

from standfast.base.exit_codes import (
    EXIT_BROKEN_PIPE,
    EXIT_ERROR,
    EXIT_INTERRUPTED,
    EXIT_IO,
    EXIT_USAGE,
    lazy_import_refused_exception,
    refusal,
)
from standfast.base.quoting import is_valid_xml_text
from standfast.base.releases import PACEMAKER_VERSION
from standfast.cli.option_parser import (
    CommandLineDefinition,
    Option,
    ParsedOptions,
    option,
    parse_options,
    refuse_empty_option_values,
)
from standfast.cli.terminal_guard import ControlEscapingTerminal
from standfast.host.own_links import with_missing_address_as_cause

TYPE_CHECKING = False

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from standfast.base.report import Report
    from standfast.compat.result_xml import XmlBuilder

    Work = Callable[[Sequence[str]], int]
    CommandWork = Callable[[ParsedOptions, "ToolOutputCollector"], int]
    FenceWork = Callable[[dict[str, str], Sequence[str]], int]
    PlainWork = Callable[[ParsedOptions, Sequence[str]], int]

GC_THRESHOLD = 100_000
"""The number of allocations after which Python's garbage collector runs.

It is so high that few tools ever collect garbage, because the default of 700 slows them by about 7%.
"""
VERSION = f"Pacemaker {PACEMAKER_VERSION}"
"""The Pacemaker version that the tools report, in the format that scripts parse."""
AGENT_NODE_NAME_ENV_VAR = "OCF_RESKEY_CRM_meta_on_node"
AGENT_RESOURCE_ID_ENV_VAR = "OCF_RESOURCE_INSTANCE"
"""The environment variable that holds the resource's id when a resource agent calls one of the tools."""


def print_error_reports(tool_name: str, reports: Iterable[Report]) -> None:
    """Print each report on stderr, prefixed with the tool's name and followed by its remedy on a separate line."""
    sys.stdout.flush()
    for report in map(with_missing_address_as_cause, reports):
        where = f"{report.where}: " if report.where else ""
        why = f": {report.why}" if report.why else ""
        remedy = f"\n  {report.remedy}" if report.remedy else ""
        sys.stderr.write(f"{tool_name}: {where}{report.what}{why}{remedy}\n")


TOOLS_WITHOUT_OUTPUT_AS_OPTION = ("cibadmin", "crm_diff", "crm_node", "crm_ticket", "iso8601")
"""The tools whose Pacemaker originals lack --output-as. They answer an unknown output format with exit code 64 (usage error)."""


def _require_output_format(tool_name: str, output_format: str, supported_formats: Sequence[str]) -> None:
    """Raise Refused, with the exit code that Pacemaker uses, if the tool does not support this output format."""
    if output_format not in supported_formats:
        what, remedy = f"--output-as={output_format} is not known", f"one of: {', '.join(supported_formats)}"
        raise refusal(
            "tool.form", what, "", remedy, exit_code=EXIT_USAGE if tool_name in TOOLS_WITHOUT_OUTPUT_AS_OPTION else EXIT_ERROR
        )


def _write_to_file_or_stdout(path: str, text: str, mode: str = "w") -> None:
    """Write text to a file, or to standard output if `path` is "-". Raise Refused (exit code 1) on failure."""
    if path == "-":
        sys.stdout.write(text)
        return
    try:
        with open(path, mode, encoding="utf-8") as stream:
            stream.write(text)
    except OSError as fault:
        raise refusal("tool.output", f"{path} cannot be written", fault.strerror or "", exit_code=EXIT_ERROR) from None


def _require_writable(path: str) -> None:
    """Raise Refused if the output file is not writable. As in Pacemaker, this is checked before the tool changes anything."""
    _write_to_file_or_stdout(path, "", "a")


OUTPUT_OPTIONS = (
    option("form", "output-as", takes="value"),
    option("to", "output-to", takes="value"),
    option("verbose", "V", "verbose"),
    option("version", "$", "version"),
    option("help", "h", "?", "help", "help-all"),
)


def check_output_options(tool_name: str, options: ParsedOptions) -> None:
    """Raise Refused if --output-as names an unknown format, or if the file of --output-to is not writable.

    The tool must have declared these options with OUTPUT_OPTIONS.
    """
    _require_output_format(tool_name, options.value("form", "text"), ("text", "xml", "none"))
    _require_writable(options.value("to", "-"))


def write_output(options: ParsedOptions, text: str) -> None:
    """Write a tool's complete output to --output-to or standard output. Write nothing for `--output-as=none`."""
    _write_to_file_or_stdout(options.value("to", "-"), "" if options.value("form") == "none" else text)


class ToolOutputCollector:
    """Collects a tool's output as text or XML. For XML output, `tree` builds the document and plain text is discarded."""

    def __init__(self, command: CommandLineDefinition, options: ParsedOptions, argv: Sequence[str]) -> None:
        """Prepare the output. Raise Refused if the format is unsupported or the output file is not writable."""
        self.name = command.name
        self.options = options
        self.is_quiet = "quiet" in options
        self.is_verbose = "verbose" in options
        self.form = options.value("output-as", command.forms[0] if command.forms else "text")
        if command.forms:
            _require_output_format(self.name, self.form, (*command.forms, "none"))
        _require_writable(options.value("output-to", "-"))
        self.request = " ".join([command.name, *argv])
        self.tree: XmlBuilder | None = None
        self._text: list[str] = []
        self._problems: list[str] = []
        if self.form == "xml":
            from standfast.compat.result_xml import begin_pacemaker_result

            self.tree = begin_pacemaker_result(self.request)

    def say(self, text: str) -> None:
        """Add text to the output. It is discarded if the format is XML or `none`."""
        if self.tree is None and self.form != "none":
            self._text.append(text)

    def say_unless_quiet(self, text: str) -> None:
        """Add an informational message to the text output, unless --quiet was given."""
        if not self.is_quiet:
            self.say(text)

    def print_error(self, text: str) -> None:
        """Print an error line on stderr or, for XML output, add it to the document's errors."""
        if self.tree is None:
            self.flush()
            sys.stderr.write(f"{text}\n")
        else:
            self._problems.append(text)

    def item(self, text: str, name: str, /, **attributes: str | None) -> None:
        """Output one result. In text mode, print the line `text`. In XML mode, add an element with this name and attributes."""
        if self.tree is None:
            self.say(f"{text}\n")
        else:
            self.tree.add_empty_element(name, **attributes)

    def element(self, name: str, /, **attributes: str | None) -> ToolOutputCollector:
        """Return a context manager that nests the block's XML items in a new element. It has no effect on text output."""
        if self.tree is not None:
            self.tree.open(name, **attributes)
        return self

    def __enter__(self) -> None:
        pass

    def __exit__(self, *_: object) -> None:
        if self.tree is not None:
            self.tree.close()

    def report_errors(self, reports: Sequence[Report]) -> None:
        """Report the errors that made the tool fail, on stderr or in the XML document."""
        if self.tree is None:
            self.flush()
            print_error_reports(self.name, reports)
        else:
            self._problems += [f"{self.name}: {report.as_one_line()}" for report in reports]

    def flush(self) -> None:
        """Write the text collected so far to standard output. Output for a file is kept until `finish`."""
        if self.options.value("output-to") in {"", "-"}:
            text, self._text = "".join(self._text), []
            sys.stdout.write(text)
            sys.stdout.flush()

    def finish(self, code: int) -> None:
        """Write all remaining output. For XML, complete the document with the exit code first."""
        if self.tree is not None:
            from standfast.compat.result_xml import end_pacemaker_result

            self._text = [end_pacemaker_result(self.tree, code, self._problems)]
        path = self.options.value("output-to")
        if path in {"", "-"}:
            self.flush()
        else:
            _write_to_file_or_stdout(path, "".join(self._text))


def tool_entry_point(command: CommandLineDefinition) -> Callable[[CommandWork], Callable[..., int]]:
    """Return a decorator that turns a function `work(options, output)` into a tool's `main(argv=None)`."""
    return lambda work: lambda argv=None: run_tool_with_output_collector(command, work, argv)


def entry_point_with_static_help_text(
    name: str, help_text: str, options: Sequence[Option], *, version: str = "", exit_code: int = EXIT_USAGE
) -> Callable[[PlainWork], Callable[..., int]]:
    """Return a decorator that builds a tool's `main` function, with fixed instead of generated help.

    --help prints `help_text`, and --version prints `version`. The tool exits with `exit_code` if its options are invalid.
    """

    def whole(work: PlainWork, words: Sequence[str]) -> int:
        given = parse_options(words, options, exit_code)
        if "help" in given or "version" in given:
            say(help_text if "help" in given else version)
            return 0
        return work(given, words)

    return lambda work: lambda argv=None: run_tool_with_raw_arguments(name, lambda words: whole(work, words), argv)


def run_tool_with_output_collector(command: CommandLineDefinition, work: CommandWork, argv: Sequence[str] | None) -> int:
    """Parse a tool's options, call `work` with the options and an output collector, and return the exit code.

    This function also handles --help and --version.
    """

    def with_output(options: ParsedOptions, words: Sequence[str]) -> int:
        output = ToolOutputCollector(command, options, words)
        try:
            code = work(options, output)
        except lazy_import_refused_exception() as refused:
            output.report_errors(refused.reports)
            code = refused.exit_code
        output.finish(code)
        return code

    return run_tool_that_prints_directly(command, with_output, argv)


def run_tool_that_prints_directly(command: CommandLineDefinition, work: PlainWork, argv: Sequence[str] | None) -> int:
    """Run a tool that writes its own output instead of using an output collector, and return its exit code.

    `work` is the tool's function. It is called with the parsed options and the raw arguments.
    """

    def whole(words: Sequence[str]) -> int:
        options = parse_options(words, command.options())
        if "help" in options:
            from standfast.cli.command_help import help_text

            say(help_text(command))
            return 0
        if "version" in options:
            from standfast import __version__

            say(f"{VERSION}\n{command.name} of Standfast {__version__}\n")
            return 0
        refuse_empty_option_values(options, command.options())
        return work(options, words)

    return run_tool_with_raw_arguments(command.name, whole, argv)


def run_alert_agent(
    name: str,
    doc: str | None,
    work: Callable[[Mapping[str, str]], None],
    argv: Sequence[str] | None,
    *,
    needs_recipient: bool = False,
) -> int:
    """Run an alert agent and return its exit code.

    `work` handles the alert, and receives the environment with its CRM_alert_* variables. If a user runs the agent by hand,
    print the help text `doc` instead, without its first paragraph.
    """

    def whole(words: Sequence[str]) -> int:
        event = dict(os.environ)
        if words or "CRM_alert_kind" not in event or (needs_recipient and not event.get("CRM_alert_recipient")):
            say((doc or "").partition("\n\n")[2])
            return 0 if words[:1] in (["-h"], ["--help"]) else EXIT_USAGE
        work(event)
        return 0

    return run_tool_with_raw_arguments(name, whole, list(sys.argv[1:] if argv is None else argv))


def run_tool_with_raw_arguments(name: str, work: Work, argv: Sequence[str] | None) -> int:
    """Call a tool's function `work` with the command-line arguments, and return the exit code.

    If `work` raises Refused, print the errors on stderr. If `argv` is None, use the process's arguments and exit the process
    instead of returning.
    """
    if argv is not None:
        with ControlEscapingTerminal():
            return _run_and_report_errors(name, work, argv)
    for stream in ("stdout", "stderr"):  # a stream is None if the caller closed it, as with `2>&-`
        if getattr(sys, stream) is None:
            # The file stays open until the process exits.
            setattr(sys, stream, open(os.devnull, "w", encoding="utf-8"))  # noqa: SIM115
    gc.set_threshold(GC_THRESHOLD)
    with ControlEscapingTerminal():
        code = _run_and_report_errors(name, work, sys.argv[1:])
    sys.stderr.flush()
    # All output is flushed, so skip the interpreter's shutdown, which would take another 10 ms.
    os._exit(code)


def _run_and_report_errors(name: str, work: Work, argv: Sequence[str]) -> int:
    try:
        code = work(argv)
        sys.stdout.flush()
    except lazy_import_refused_exception() as refused:
        print_error_reports(name, refused.reports)
        return refused.exit_code
    except ValueError:
        # The error may come from the XML library, which rejects control characters in a command-line argument.
        # Arguments are not checked in advance, because some options accept or remove control characters.
        unusable = [word for word in argv if not is_valid_xml_text(word)]
        if not unusable:
            raise
        sys.stderr.write(f"{name}: {unusable[0][:80]!r} contains a control character, or is not UTF-8\n")
        return EXIT_USAGE
    except BrokenPipeError:
        # The reader closed the pipe, as `head` does. Redirect stdout, so that the flush at exit cannot fail.
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
        return EXIT_BROKEN_PIPE
    except OSError as fault:
        if fault.errno not in {errno.ENOSPC, errno.EDQUOT, errno.EIO} or fault.filename is not None:
            raise
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
        sys.stderr.write(f"{name}: the output cannot be written: {fault.strerror}\n")
        return EXIT_IO
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    return code


def say(text: str) -> None:
    sys.stdout.write(text)


FENCE_AGENT_STDIN_CHARS_MAX = 1 << 20
_FENCE_PARAMETER_BY_SHORT_OPTION = {
    "-o": "action",
    "-n": "plug",
    "-m": "method",
    "-l": "username",
    "-p": "password",
    "-S": "password_script",
    "-C": "separator",
    "-D": "debug_file",
    "-q": "quiet",
    "-v": "verbose",
    "-V": "version",
}


def run_fence_agent(
    agent: str, usage: str, metadata: Callable[[], str], run_action: FenceWork, argv: Sequence[str] | None
) -> int:
    """Run a fence agent's command line and return its exit code.

    --help prints `usage`. The action `metadata` prints the result of `metadata()`. Every other action is passed to `run_action`.
    """

    def work(words: Sequence[str]) -> int:
        if {"-h", "--help"} & set(words):
            say(usage)
            return 0
        given = read_fence_agent_parameters(agent, words)
        if "action" in given:
            given["action"] = given["action"].lower()
        if given.get("action") in ("metadata", "meta-data"):
            say(metadata())
            return 0
        return run_action(given, words)

    return run_tool_with_raw_arguments(agent, work, argv)


def read_fence_agent_parameters(agent: str, argv: Sequence[str]) -> dict[str, str]:
    """Return a fence agent's parameters according to FenceAgentAPI. Raise Refused for an invalid option.

    Users pass options: --name=value, --name value or -o value. The cluster passes no arguments, and writes name=value lines to
    standard input, where blank lines and comments are ignored.
    """
    if not argv:
        lines = (line.strip() for line in sys.stdin.read(FENCE_AGENT_STDIN_CHARS_MAX).splitlines())
        pairs = (line.partition("=") for line in lines if not line.startswith("#"))
        return {name.strip(): value for name, found, value in pairs if found}
    given: dict[str, str] = {}
    words = list(argv)
    while words:
        word = words.pop(0)
        name, has_value, value = (
            word[2:].partition("=") if word.startswith("--") else (_FENCE_PARAMETER_BY_SHORT_OPTION.get(word), "", "")
        )
        if name is None:
            raise refusal("fence.usage", f"{word!r} is not understood", "", f"{agent} --help", exit_code=EXIT_ERROR)
        if name in ("", "ssl-insecure", "ssl_insecure", "crashdump", "verbose", "quiet", "version"):
            given[name or word] = value or "1"
        elif has_value or words:
            given[name] = value if has_value else words.pop(0)
        else:
            raise refusal("fence.usage", f"{word} needs a value", "", f"{agent} --help", exit_code=EXIT_ERROR)
    return given
