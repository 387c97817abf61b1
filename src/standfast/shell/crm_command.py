"""The `crm` command line: parses options, then runs one command, a command file, standard input or an interactive prompt.

Imports are lazy, because one-shot commands such as `crm status` must start quickly.

The exit code is 0 on success, 1 on failure, and 102 if the cluster is not running on this host. `crm doctor` uses the exit
codes of monitoring plugins.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence

from standfast.base.exit_codes import EXIT_BROKEN_PIPE, EXIT_DISCONNECTED, EXIT_INTERRUPTED
from standfast.base.quoting import is_valid_xml_text
from standfast.base.report import Refused, error
from standfast.base.secret_values import SECRET_FILES_DIR
from standfast.cli.terminal_guard import ControlEscapingTerminal
from standfast.client.local_files import refuse_remote_cib
from standfast.shell.command_context import GlobalOptions
from standfast.shell.preferences import GLOBAL_FLAG_OPTIONS, GLOBAL_OPTIONS_WITH_VALUE, USAGE, Preferences
from standfast.shell.shell_output import Output
from standfast.shell.shell_session import Session

CRMSH_VERSION = "4.4.1"
"""The version of crmsh whose commands this shell implements."""
DISPLAY_MODES = ("plain", "color", "color-always", "uppercase")


def main(argv: Sequence[str] | None = None) -> int:
    with ControlEscapingTerminal():
        return _run_command_line(list(sys.argv[1:] if argv is None else argv))


def _run_command_line(arguments: list[str]) -> int:
    if arguments[:1] == ["--compgen"]:
        return _print_completions(arguments[1:])
    try:
        given, words = parse_global_options(arguments)
        if "help" not in given and "version" not in given:
            refuse_remote_cib()  # Later, many commands would take this refusal for a stopped cluster, and act on this host.
    except Refused as refused:
        for report in refused.reports:
            sys.stderr.write(f"crm: {report.as_one_line()}\n")
        return refused.exit_code
    if "help" in given:
        sys.stdout.write(USAGE)
        return 0
    if "version" in given:
        import standfast

        # Print the emulated crmsh version first, because scripts parse it to decide which commands they can use.
        sys.stdout.write(f"crm {CRMSH_VERSION} (standfast {standfast.__version__})\n")
        return 0
    if any("'" in word or '"' in word for word in words):
        from standfast.crm_language.lexer import unquote_arguments

        words = unquote_arguments(words)
    try:
        return _run_shell(given, words)
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), 1)  # the pipe is closed: avoid a failing flush at exit
        return EXIT_BROKEN_PIPE
    except KeyboardInterrupt:
        sys.stderr.write("\n")
        return EXIT_INTERRUPTED


def _print_completions(arguments: Sequence[str]) -> int:
    """Print the bash completions for `crm --compgen POINT LINE`.

    The completion script of crmsh, which may still be installed on a host, makes this call. For a word that contains colons,
    bash expects only the part after the last colon.
    """
    from standfast.shell.completion import complete_command_line

    if len(arguments) == 2 and arguments[0].isdecimal():
        line = arguments[1][: int(arguments[0])]
        begun = line.rpartition(" ")[2].rpartition(":")[0]
        words = complete_command_line(line.lstrip().partition(" ")[2])
        sys.stdout.writelines(f"{word[len(begun) + 1 :] if begun else word}\n" for word in words if word != "?")
    return 0


def parse_global_options(arguments: Sequence[str]) -> tuple[dict[str, str], list[str]]:
    """Return the leading options by name, and the remaining words. Raise Refused (exit code 64) for an invalid option."""
    given: dict[str, str] = {}
    index = 0
    while index < len(arguments) and arguments[index].startswith("-") and arguments[index] != "-":
        word = arguments[index]
        name, has_value, value = word.partition("=") if word.startswith("--") else (word[:2], word[2:], word[2:])
        if name not in GLOBAL_OPTIONS_WITH_VALUE and not word.startswith("--"):
            name = word
        if name in GLOBAL_FLAG_OPTIONS:
            given[GLOBAL_FLAG_OPTIONS[name]] = "yes"
        elif name in GLOBAL_OPTIONS_WITH_VALUE:
            if not has_value:
                index += 1
                if index == len(arguments):
                    raise Refused(error("shell.option", f"{name} needs a value", "", "crm --help"), exit_code=64)
                value = arguments[index]
            if GLOBAL_OPTIONS_WITH_VALUE[name] == "output" and "=" in value:
                given["preferences"] = f"{given.get('preferences', '')}\n{value}".strip()
            else:
                given[GLOBAL_OPTIONS_WITH_VALUE[name]] = value
        elif (
            word.startswith("-")
            and not word.startswith("--")
            and len(word) > 2
            and all(f"-{c}" in GLOBAL_FLAG_OPTIONS for c in word[1:])
        ):
            given |= {GLOBAL_FLAG_OPTIONS[f"-{letter}"]: "yes" for letter in word[1:]}
        else:
            raise Refused(error("shell.option", f"unknown option {word}", "", "crm --help"), exit_code=64)
        index += 1

    _check_option_values(given)
    _reject_invalid_xml_characters(arguments[index:])
    return given, list(arguments[index:])


def _reject_invalid_xml_characters(words: Sequence[str]) -> None:
    """Raise Refused if a word has a character that the CIB cannot store, such as a control character.

    A word that names an existing file is always accepted, because file names may be in any encoding.
    """
    for word in words:
        if not is_valid_xml_text(word) and not os.path.exists(word):
            what = f"{word[:80]!r} contains a control character, or is not UTF-8"
            raise Refused(error("shell.option", what, "", "type it again, without colour codes"), exit_code=64)


def _check_option_values(option_values: dict[str, str]) -> None:
    if option_values.get("history", "live") != "live":
        what = f"{option_values['history'][:200]} cannot be examined with -H"
        remedy = "crm history transition FILE; crm history show FILE"
        raise Refused(error("shell.option", what, "crm history reads the nodes' event history", remedy), exit_code=64)
    if option_values.get("display", "plain") not in DISPLAY_MODES:
        raise Refused(
            error("shell.option", f"unknown display {option_values['display']!r}", "", ", ".join(DISPLAY_MODES)), exit_code=64
        )
    output = option_values.get("output", "")
    if output and output not in ("json", "text"):
        raise Refused(error("shell.option", f"unknown output {output!r}", "", "json or text"), exit_code=64)


def _run_shell(option_values: dict[str, str], words: list[str]) -> int:
    try:
        preferences = Preferences(option_values.get("preferences", "").splitlines())
    except Refused as refused:
        sys.stderr.write("".join(f"crm: {report.as_one_line()}\n" for report in refused.reports))
        return 64

    session = _create_session(
        option_values, preferences, reads_commands="file" in option_values or (not sys.stdin.isatty() and not words)
    )
    try:
        if option_values.get("cib", "live") not in ("", "live"):
            from standfast.shell.levels.cib import switch_to_shadow_cib

            switch_to_shadow_cib(session, option_values["cib"])
        if "file" in option_values:
            return _run_command_file(session, words, option_values["file"], is_strict="strict" in option_values)
        exit_code = _run_command_from_arguments(session, words) if words else None
        if exit_code is not None:
            return exit_code
        if not sys.stdin.isatty():
            session.output.is_interactive = False
            return _run_command_file(session, [], "-", is_strict="strict" in option_values)
    except Refused as refused:
        session.output.print_reports(refused.reports)
        return refused.exit_code

    from standfast.shell.prompt import run_interactive_prompt

    return run_interactive_prompt(session)


def _create_session(option_values: dict[str, str], preferences: Preferences, *, reads_commands: bool) -> Session:
    options = GlobalOptions(
        "force" in option_values or preferences.is_enabled("force"),
        "wait" in option_values or preferences.is_enabled("wait"),
        "debug" in option_values,
        option_values.get("output") == "json",
        option_values.get("scriptdir", ""),
        SECRET_FILES_DIR if os.geteuid() == 0 else None,
        tuple(option_values.get("preferences", "").splitlines()),
    )
    output = Output(
        is_interactive=False if reads_commands else None,
        display=option_values.get("display") or preferences.get("output"),
        read=(lambda _question: "no") if "no" in option_values else input,
    )
    return Session(output, options=options)


def _run_command_from_arguments(session: Session, words: list[str]) -> int | None:
    """Run the command given on the command line, and return its exit code.

    Return None if the arguments only name a shell level, as in `crm configure`, so that further commands must be read.
    """
    left = session.enter_named_levels(words, is_told=False)
    del session.stack[1:]
    is_good = session.run_command_line(words)
    if left or not is_good:
        return _exit_code(session, is_good)
    level = session.current_level.name
    is_terminal = sys.stdin.isatty() and sys.stdout.isatty()
    return 0 if level == "history" or (level == "conflicts" and not is_terminal) else None


def _run_command_file(session: Session, words: list[str], file_name: str, *, is_strict: bool) -> int:
    """Enter the shell level that `words` names, run the commands in the file `file_name`, and return the exit code.

    If `is_strict` is set, stop at the first command that fails.
    """
    from standfast.shell.command_files import (
        file_name_for_messages,
        read_commands,
        run_commands_in_text,
        run_commands_until_failure,
    )

    if left := session.enter_named_levels(words):
        session.output.say(error("shell.usage", f"-f takes no command: {' '.join(left)}", "", "crm [-f FILE] [LEVEL]"))
        return 64
    run = run_commands_until_failure if is_strict else run_commands_in_text
    return _exit_code(session, run(session, read_commands(file_name), file_name_for_messages(file_name)))


def _exit_code(session: Session, succeeded: bool) -> int:
    if succeeded:
        return 0
    return EXIT_DISCONNECTED if session.exit_code == EXIT_DISCONNECTED else session.custom_exit_code or 1
