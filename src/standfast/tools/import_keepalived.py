"""`standfast import` converts keepalived.conf files to crm configuration and prints it or applies it."""

from __future__ import annotations

import contextlib
import glob
import os
import platform
import pwd
import re
import shutil
import stat
import sys
import tempfile
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import islice
from pathlib import Path

from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.input_limits import read_all_within_limit
from standfast.base.report import Refused, Report, Severity, error, notice, warning
from standfast.base.text_input import decode_leniently
from standfast.cli.tool_runner import print_error_reports, run_tool_with_raw_arguments, say
from standfast.crm_language.keepalived import syntax
from standfast.crm_language.keepalived.migration import plan_migration
from standfast.crm_language.keepalived.remainder import KEEPALIVED_CONF, SOURCE_BESIDE_REMAINDER, conf_without_vrrp
from standfast.crm_language.keepalived.script_review import DEFAULT_SCRIPT_USER
from standfast.crm_language.keepalived.settings import Host, read_host

KEEPALIVED_CONF_BYTES_MAX = 1 << 20
SCRIPT_BYTES_MAX = 1 << 16
INCLUDE_PATTERNS_MAX = 1024
"""The most patterns that the braces of one `include` line may stand for."""
MAIL_AGENT = "/usr/sbin/standfast-alert-mail"
SCRIPT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
"""The PATH that both keepalived's unit and Standfast's agents have."""
TOOL = "standfast import"
HELP = """\
usage: standfast import keepalived.conf [HOST=FILE...]
       standfast import --apply [--yes|--force] keepalived.conf [HOST=FILE...]
       standfast import --without-vrrp keepalived.conf

Prints a text for crm, the commands to type, and how Standfast will differ. Give the files of all hosts, this host's first.
If something that matters cannot be converted, it says so on stderr, prints no commands, and exits with 1.

  --apply          load the text into the cluster, in place of what an earlier import has made
  --yes            with --apply: do not ask before deleting what the files no longer have
  --force          with --apply: go on in spite of errors, even if that deletes every running resource
  --without-vrrp   print the keepalived.conf that remains if keepalived must run on, as for virtual_server
"""


def main(argv: Sequence[str] | None = None) -> int:
    return run_tool_with_raw_arguments(TOOL, _run_import, list(sys.argv[1:] if argv is None else argv))


def _run_import(argv: Sequence[str]) -> int:
    if not argv or argv[0] in ("-h", "--help"):
        say(HELP)
        return 0 if argv else EXIT_USAGE
    if "--without-vrrp" in argv:
        return _print_remainder([word for word in argv if word != "--without-vrrp"])

    options = [word for word in argv if word.startswith("--")]
    files = [word for word in argv if word not in options]
    if not files or set(options) not in (set(), {"--apply"}, {"--apply", "--yes"}, {"--apply", "--force"}):
        usage = "standfast import [--apply [--yes|--force]] keepalived.conf [HOST=FILE...]"
        raise Refused(error("keepalived.usage", f"cannot use {' '.join(options)} like this", "", usage), exit_code=EXIT_USAGE)

    reports: list[Report] = []
    machine = _ThisHost(_split_argument(files[0])[1])
    hosts: list[Host] = []
    for argument in files:
        hosts.append(_read_host(argument, [host.name for host in hosts], machine, reports))
    text = plan_migration(hosts, machine, _mail_agent_path(), reports)
    print_error_reports(f"{TOOL}: error", [report for report in reports if report.severity is Severity.ERROR])
    print_error_reports(f"{TOOL}: warning", [report for report in reports if report.severity is Severity.WARNING])
    has_errors = any(report.severity is Severity.ERROR for report in reports)
    if "--apply" not in options:
        say(text)
        return int(has_errors)
    if has_errors:
        raise Refused(error("keepalived.incomplete", "nothing was changed", "the errors above"))
    return _load(text, is_agreed="--yes" in options, is_forced="--force" in options)


def _load(text: str, *, is_agreed: bool, is_forced: bool) -> int:
    """Run `crm configure load update` on the text, and return its exit code. Standard input stays free for its questions."""
    from standfast.shell.crm_command import main as run_crm

    with tempfile.NamedTemporaryFile("w", encoding="utf-8", prefix="import-", suffix=".crm") as file:
        file.write(text)
        file.flush()
        return run_crm([*["--force"] * is_forced, "configure", "load", "update", file.name, *["--yes"] * is_agreed])


def _print_remainder(arguments: Sequence[str]) -> int:
    if len(arguments) != 1:
        raise Refused(error("keepalived.usage", "--without-vrrp takes one file"), exit_code=EXIT_USAGE)
    name, path = _split_argument(arguments[0])
    reports: list[Report] = []
    file = syntax.parse(_read_config_file(path), path, name or platform.node(), partial(_included_files, reports), reports)
    text = conf_without_vrrp(file)
    syntax.refuse_unreadable_values(text, reports)
    if errors := [report for report in reports if report.severity is Severity.ERROR]:
        raise Refused(*errors)
    say(text)
    return 0


def _split_argument(argument: str) -> tuple[str, str]:
    """Return the host's name, or "" if none is given, and the path of its file."""
    name, has_name, path = argument.partition("=")
    return (name, path) if has_name and "/" not in name else ("", argument)


def _read_host(argument: str, earlier_names: Sequence[str], machine: _ThisHost, reports: list[Report]) -> Host:
    name, path = _split_argument(argument)
    if name in earlier_names:
        why = f"this host is {name}, and a first file without HOST= is for this host" if name == platform.node() else ""
        remedy = "give this host's file first, and put each other host's name before its file: HOST=FILE"
        raise Refused(error("keepalived.hosts", f"two files are for {name}", why, remedy))
    text = _read_config_file(path)
    is_named = bool(name) or not earlier_names
    name = name or (_guess_host_name(text, earlier_names) if earlier_names else platform.node())

    def included_files(pattern: str, including_file: str) -> Iterator[tuple[str, str]]:
        if earlier_names and os.path.isabs(pattern):
            what = f"include {pattern} is read on this host, not on {name}"
            reports.append(warning("keepalived.include", what, "", "if they differ, copy the files and edit the line", path))
        return _included_files(reports, pattern, including_file)

    file = syntax.parse(text, path, name, included_files, reports)
    default_user = DEFAULT_SCRIPT_USER if machine.has_user(DEFAULT_SCRIPT_USER) else ""
    return read_host(name, file, default_user, reports, is_named=is_named)


def _guess_host_name(config_text: str, earlier_names: Sequence[str]) -> str:
    """Return a label for another host: its `router_id`, unless that is no host name, such as LVS_DEVEL from the manual."""
    found = re.search(r'^[^#!\n]*\brouter_id\s+"?([A-Za-z0-9][A-Za-z0-9.-]*)(?![\w.-])', config_text, re.MULTILINE)
    return found[1] if found and found[1] not in earlier_names else f"HOST-{len(earlier_names) + 1}"


def _read_config_file(path: str) -> str:
    """Return the text of a configuration file. Raise Refused if it is unreadable or too large."""
    try:
        with Path(path).open("rb") as file:
            return decode_leniently(read_all_within_limit(file, KEEPALIVED_CONF_BYTES_MAX))
    except OSError as fault:
        raise Refused(error("keepalived.file", f"{path} cannot be read", fault.strerror or str(fault))) from fault


def _included_files(reports: list[Report], pattern: str, including_file: str) -> Iterator[tuple[str, str]]:
    """Yield the path and text of each file that an `include` pattern matches, as syntax.IncludeReader describes.

    A relative pattern is resolved against the directory of `including_file`. A folder that exists may be empty.
    """
    base = glob.escape(os.path.dirname(including_file))
    patterns = list(islice(_expand_braces(pattern), INCLUDE_PATTERNS_MAX + 1))
    if len(patterns) > INCLUDE_PATTERNS_MAX:
        what = f"the braces of an include stand for more patterns than the limit of {INCLUDE_PATTERNS_MAX}"
        raise Refused(error("keepalived.include", what, where=including_file))
    for each in dict.fromkeys(patterns):
        whole = os.path.join(base, each)
        paths = sorted(filter(os.path.isfile, glob.glob(whole)))
        if not paths and re.search(r"[*?[]", each) and glob.glob(os.path.join(base, re.sub(r"[^/]*[*?[].*", ".", each))):
            reports.append(notice("keepalived.include", f"include {each} matches no file on this host", where=including_file))
            yield whole, ""
        for path in paths:
            is_executable = os.stat(path).st_mode & (stat.S_IXUSR | stat.S_IXGRP | stat.S_IXOTH)
            if is_executable:
                what, why = f"{path} is left out", "keepalived skips an included file that is executable"
                reports.append(warning("keepalived.include", what, why, "if only this copy is: chmod -x", including_file))
            yield path, "" if is_executable else _read_config_file(path)


def _expand_braces(pattern: str) -> Iterator[str]:
    """Yield the patterns that `a/{b,c}.conf` stands for, as glob(3) does with GLOB_BRACE."""
    pending = [pattern]
    while pending:
        pattern = pending.pop()
        if found := re.search(r"\{([^{}]*)\}", pattern):
            choices = dict.fromkeys(found[1].split(","))
            pending += (pattern[: found.start()] + choice + pattern[found.end() :] for choice in reversed(choices))
        else:
            yield pattern


def _mail_agent_path() -> str:
    """Return the path of standfast-alert-mail, preferring the directory of this command over /usr/sbin."""
    folders = f"{Path(sys.argv[0]).resolve().parent}:/usr/sbin"
    return shutil.which(Path(MAIL_AGENT).name, path=folders) or MAIL_AGENT


class _ThisHost:
    """Answers the questions of script_review.py from this machine's users and files."""

    def __init__(self, first_file: str) -> None:
        own_files = (Path(KEEPALIVED_CONF), Path(KEEPALIVED_CONF).with_name(SOURCE_BESIDE_REMAINDER))
        self.runs_first_file = os.path.realpath(first_file) in map(os.path.realpath, own_files)

    def has_user(self, name: str) -> bool:
        try:
            pwd.getpwnam(name)
        except KeyError:
            return False
        return True

    def can_run(self, program: str) -> bool:
        return shutil.which(program, path=SCRIPT_PATH) is not None

    def can_be_changed_without_root(self, program: str) -> bool:
        path = Path(shutil.which(program, path=SCRIPT_PATH) or program).resolve()
        root_uid = Path("/").stat().st_uid  # In a user namespace, root's files may belong to another uid.
        for status in (part.stat() for part in (path, *path.parents)):
            is_shared = status.st_mode & stat.S_IWOTH or (status.st_mode & stat.S_IWGRP and status.st_gid)
            if status.st_uid not in (0, root_uid) or (is_shared and not status.st_mode & stat.S_ISVTX):
                return True
        return False

    def script_text(self, path: str) -> str:
        with contextlib.suppress(OSError, ValueError):
            if path.startswith("/") and Path(path).is_file() and 0 < Path(path).stat().st_size < SCRIPT_BYTES_MAX:
                content = Path(path).read_bytes()
                return "" if b"\0" in content else content.decode(errors="replace")
        return ""
