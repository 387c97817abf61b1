"""`crm_report` and `crm report` collect what is needed to investigate a cluster problem into one archive.

    DEST/description.txt, analysis.txt     how the report was made; differences between the nodes, and errors in the logs
    DEST/NODE/                             corosync.conf, cib.xml, cib.txt, crm_mon.txt, ha-log.txt, journal.log, pengine/, ...

The layout matches the reports of Pacemaker and crmsh. Secrets are masked on the node that holds them, and never leave it.
Other nodes are queried over ssh, or failing that through the cluster. Any that do not answer are listed as missing.
"""

from __future__ import annotations

import bz2
import contextlib
import io
import os
import platform
import re
import shlex
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Sequence
from itertools import dropwhile
from pathlib import Path

from standfast import __version__
from standfast.base.exit_codes import EXIT_USAGE, refusal
from standfast.base.posix_regex import compile_posix_regex
from standfast.base.quoting import quoted, shell_quote_and_join
from standfast.base.releases import PACEMAKER_VERSION
from standfast.base.report import Refused, error, warning
from standfast.cli.option_parser import ParsedOptions, option, parse_options
from standfast.cli.tool_runner import print_error_reports, run_tool_with_raw_arguments, say
from standfast.client.local_files import CONFIG_FILE, SYSTEM_SHADOW_FOLDER
from standfast.host import sbd_host
from standfast.shell.editing.resource_inspection import TRACE_FOLDER
from standfast.shell.hosts.rotated_logs import read_log_with_archives
from standfast.shell.past_decisions import SavedSchedulerInputs, parse_time, read_scheduler_input
from standfast.tools.pacemaker.pacemakerd import FEATURES
from standfast.tools.pacemaker.report_masking import ReportSecretMasker, stored_secrets

EXIT_INCOMPLETE = 1
COLLECT_COMMAND_TIMEOUT_S = 60
SCHEDULER_INPUTS_MAX = 200
TRACE_FILES_MAX = 200
EXTRA_FILE_BYTES_MAX = 64 << 20
_TRACE_FOLDER_PATTERN = re.compile(r'name="trace_dir" value="(/[^"]+)"')
SYSTEM_LOG_LINES_MAX = 100_000
"""The most lines of the system's log in a report. The newest are kept. Masking more would take minutes."""
SYSLOG_FILES = ("/var/log/messages", "/var/log/syslog")
MATCH_NOTHING_PATTERN = "(?!)"
ERROR_LINE_PATTERN = r" (?:error|crit)\w* "
DESCRIPTION_FILE = "description.txt"

HELP = """\
usage: crm_report [OPTIONS] [DEST]

  -f, --from TIME      start of the period to collect (default 12 hours ago): "2026-12-21 03:00:00", 03:00, yesterday, 2h
  -t, --to TIME        end of the period (default now)
  -n, --nodes NODES    these nodes only (default all)
  -S, --single-node    this node only
  -l, -E FILE          also include this file, such as a service's log
  -M                   leave out the system's log
  -p PATTERN           mask values of these names, too (a regular expression; passwords, secrets and tokens always are)
  -L PATTERN           also copy matching log lines to analysis.txt (a regular expression; errors always are)
  -d, --as-directory   create a directory instead of an archive
      --replace        overwrite an older report of that name
  DEST                 name of the archive without its extension, - for standard output (default crm_report-DATE)

-n, -l, -E, -p and -L may be repeated.
"""
_OPTIONS = (
    option("from", "f", "from", takes="value"),
    option("to", "t", "to", takes="value"),
    option("nodes", "n", "node", "nodes", takes="value"),
    option("single", "S", "single-node"),
    option("no-system-log", "M"),
    option("pattern", "p", takes="value"),
    option("extra", "E", "l", "logfile", takes="value"),
    option("telling", "L", takes="value"),
    option("folder", "d", "as-directory"),
    option("replace", "replace"),
    option("destination", "dest", takes="value"),
    option("version", "v", "version"),
    option("help", "h", "help"),
    option("features", "features"),
    *(option("idle", *names, takes="value") for names in (("u", "user"), ("e", "rsh"), ("c", "cluster"), ("D", "max-depth"))),
    *(option("idle", *names) for names in (("C", "corosync"), ("sos-mode",), ("V",), ("s",), ("Q",))),
)
COMMANDS_BY_FILE: dict[str, tuple[str, ...]] = {
    "cib.xml": ("cibadmin", "-Q"),
    "cib.txt": ("crm", "configure", "show"),
    "crm_mon.txt": ("crm_mon", "-1", "-r", "-n", "-A", "-f", "-o", "-t"),
    "crm_verify.txt": ("crm_verify", "-L", "-V"),
    "members.txt": ("crm_node", "-l"),
    "quorum.txt": ("corosync-quorumtool", "-s"),
    "links.txt": ("corosync-cfgtool", "-s"),
    "cmap.txt": ("corosync-cmapctl",),
    "failovers.txt": ("crm", "history", "failovers"),
}


def main(argv: Sequence[str] | None = None) -> int:
    """Create the report archive. Return 1 if any node is missing from it."""
    return run_tool_with_raw_arguments("crm_report", _create_report, list(sys.argv[1:] if argv is None else argv))


def _create_report(argv: Sequence[str]) -> int:
    options = parse_options(argv, _OPTIONS)
    if "help" in options or "version" in options:
        say(HELP if "help" in options else f"crm_report of Standfast {__version__}\n")
        return 0
    if "features" in options:
        say(f"{PACEMAKER_VERSION}: {' '.join(FEATURES)}\n")
        return 0

    now_s = int(time.time())
    span = (parse_time(options.value("from", "12h"), now_s), parse_time(options.value("to", "now"), now_s))
    default = time.strftime("crm_report-%a-%d-%b-%Y_%H%M%S")
    name = options.value("destination") or next(iter(options.rest), default)
    secrets = ReportSecretMasker(
        _compile_patterns((MATCH_NOTHING_PATTERN, *_split_option_values(options, "pattern")), "-p"), stored_secrets()
    )
    telling = _compile_patterns((ERROR_LINE_PATTERN, *filter(None, options.values("telling"))), "-L")
    with tempfile.TemporaryDirectory() as place:
        top = Path(place) / (Path(name).name if name != "-" else "report")
        own = top / platform.node().partition(".")[0]
        own.mkdir(parents=True)
        collect_local_node_files(own, span, now_s, secrets)
        if "no-system-log" not in options:
            _collect_system_log(own, span, now_s, secrets)
        for extra in _extra_files(options):
            _add_extra_file(own, Path(extra), secrets)
        if not (own / "pacemaker.log").exists():  # Newer crmsh gives the cluster's log this name, so programs look for it.
            shutil.copy(own / "ha-log.txt", own / "pacemaker.log")
        missing = [] if "single" in options else _collect_other_nodes(top, own.name, options, span)
        if name == "-":
            _write_archive(top, own, sys.stdout.buffer)
            return 0
        _write_description(top, span, argv)
        _write_analysis(top, missing, telling)
        return _save_report(top, Path(name), missing, options)


def _split_option_values(options: ParsedOptions, key: str) -> list[str]:
    """Return all values of a repeatable option, splitting each at whitespace."""
    return [word for value in options.values(key) for word in value.split()]


def _extra_files(options: ParsedOptions) -> list[str]:
    """Return the paths of the extra files that the user wants in the report (options -l and -E).

    An option's value may list several paths separated by spaces. A value that names an existing file is not split.
    """
    return [name for value in options.values("extra") for name in ([value] if os.path.exists(value) else value.split())]


def _compile_patterns(patterns: Sequence[str], option_name: str) -> re.Pattern[str]:
    """Compile the patterns into one case-insensitive regex that matches any of them. Raise Refused if one is invalid."""
    try:
        return compile_posix_regex("|".join(patterns), re.IGNORECASE)
    except re.error as fault:
        what = f"{patterns[-1]!r} is not a regular expression"
        raise refusal("report.pattern", what, str(fault), f"{option_name} 'passw.*'", exit_code=EXIT_USAGE) from None


def collect_local_node_files(folder: Path, period: tuple[int, int], now_s: int, secrets: ReportSecretMasker) -> None:
    """Write this node's status, configuration and logs to `folder`.

    If a command such as crm_mon fails, its error message is saved in place of its output.
    """
    commands = {**COMMANDS_BY_FILE, "history.txt": ("crm", "history", "events", "--since", str(period[0]))}
    texts = {name: _command_output(command) for name, command in commands.items()}
    with contextlib.suppress(OSError):
        texts["corosync.conf"] = Path(CONFIG_FILE).read_text(errors="replace")
    if sbd_file := sbd_host.settings_file():
        texts["sbd.txt"] = _command_output(("cat", str(sbd_file))) + _describe_sbd_disks()
    texts["ha-log.txt"] = read_cluster_log(period, now_s)
    secrets.remember_secrets(texts.get("cib.xml", ""))
    # The saved scheduler inputs are older CIBs, and may contain passwords that have since been changed.
    # Collect them first, so that `secrets` learns those passwords and also masks them in the logs.
    _collect_scheduler_inputs(folder / "pengine", period, secrets)
    for name, text in texts.items():
        (folder / name).write_text(secrets.mask(text))
    _collect_traces(folder, texts.get("cib.xml", ""), period, secrets)
    system = f"{platform.platform()}\nPython {platform.python_version()}\nStandfast {__version__}\n"
    (folder / "sysinfo.txt").write_text(system + _command_output(("uptime",)) + _command_output(("ip", "addr")))


def _describe_sbd_disks() -> str:
    """Return the header of each SBD disk, and the messages in its slots."""
    try:
        disks = sbd_host.read_settings().devices
    except Refused as refused:
        return f"{refused}\n"
    return "".join(_command_output(("sbd", "-d", disk, verb)) for disk in disks for verb in ("dump", "list"))


def _collect_system_log(folder: Path, period: tuple[int, int], now_s: int, secrets: ReportSecretMasker) -> None:
    """Copy what all programs and the kernel have logged in the period. The cause of a failure is often there."""
    if shutil.which("journalctl"):
        limits = (f"--since=@{period[0]}", f"--until=@{period[1] + 1}", "--reverse", f"--lines={SYSTEM_LOG_LINES_MAX}")
        lines = _command_output(("journalctl", "--no-pager", "--output=short-iso", *limits)).splitlines()
        (folder / "journal.log").write_text(secrets.mask("".join(f"{line}\n" for line in reversed(lines))))
    for path in map(Path, SYSLOG_FILES):  # A journal that is kept in memory ends with a fencing, and these files do not.
        with contextlib.suppress(OSError):
            lines = _syslog_lines_since(read_log_with_archives(path, period[0], EXTRA_FILE_BYTES_MAX), period[0], now_s)
            (folder / path.name).write_text(secrets.mask("".join(f"{line}\n" for line in lines[-SYSTEM_LOG_LINES_MAX:])))


def _syslog_lines_since(lines: list[str], since_s: int, now_s: int) -> list[str]:
    """Return the lines from `since_s` on. They begin with a traditional date, or with the local time as in RFC 3339."""
    from standfast.shell.hosts.node_services import filter_log_lines_since

    if not lines or not lines[-1][:4].isdecimal():
        return filter_log_lines_since(lines, since_s, now_s)
    since = time.strftime("%Y-%m-%dT%H:%M:%S", time.localtime(since_s))
    return list(dropwhile(lambda line: not line[:4].isdecimal() or line < since, lines))


def _read_end_of_file(path: Path) -> str:
    with path.open("rb") as file:
        file.seek(max(0, path.stat().st_size - EXTRA_FILE_BYTES_MAX))
        return file.read(EXTRA_FILE_BYTES_MAX).decode(errors="replace")


def _collect_scheduler_inputs(folder: Path, period: tuple[int, int], secrets: ReportSecretMasker) -> None:
    """Copy the scheduler inputs of the period. If one is unreadable, print a warning and continue."""
    folder.mkdir()
    saved = SavedSchedulerInputs().files
    found = [file for file in saved if file.exists() and period[0] <= int(file.stat().st_mtime) <= period[1]]
    for file in found[-SCHEDULER_INPUTS_MAX:]:
        try:
            text = read_scheduler_input(file).decode(errors="replace")
            saved_s = file.stat().st_mtime
        except (Refused, OSError) as fault:
            print_error_reports("crm_report", (warning("report.file", f"{file.name} is missing from the report", str(fault)),))
            continue
        secrets.remember_secrets(text)
        (folder / file.name).write_bytes(bz2.compress(secrets.mask(text).encode()))
        os.utime(folder / file.name, (saved_s, saved_s))


def _collect_traces(folder: Path, cib: str, period: tuple[int, int], secrets: ReportSecretMasker) -> None:
    """Copy the period's newest traces of agents (`crm resource trace`)."""
    for top in _trace_folders(cib):
        traces = []
        for file in top.glob("*/*.*.????-??-??.??:??:??"):  # ocf-shellfuncs writes AGENT/RESOURCE.ACTION.DATE.TIME.
            with contextlib.suppress(OSError):
                if not file.is_symlink() and period[0] <= (written_s := int(file.stat().st_mtime)) <= period[1]:
                    traces.append((written_s, file))
        for _, file in sorted(traces)[-TRACE_FILES_MAX:]:
            copies = folder / top.name / file.parent.name
            copies.mkdir(parents=True, exist_ok=True)
            _add_extra_file(copies, file, secrets)


def _trace_folders(cib: str) -> list[Path]:
    """Return the default folder for traces, and those that the CIB or one of its checkpoints names.

    The usual order is trace, untrace, report, so only an earlier configuration may still name a folder.
    """
    folders = [TRACE_FOLDER, *_TRACE_FOLDER_PATTERN.findall(cib)]
    with contextlib.suppress(OSError):
        for checkpoint in sorted(Path(SYSTEM_SHADOW_FOLDER).glob("cib-*.raw")):
            with contextlib.suppress(OSError):
                folders += _TRACE_FOLDER_PATTERN.findall(checkpoint.read_text(errors="replace"))
    return list(dict.fromkeys(map(Path, folders)))


def _add_extra_file(folder: Path, path: Path, secrets: ReportSecretMasker) -> None:
    """Copy the end of an extra file into the report, masking secrets. If it is unreadable, print an error and continue."""
    try:
        text = _read_end_of_file(path)
    except OSError as fault:
        print_error_reports(
            "crm_report", (error("report.file", f"{path} is missing from the report", fault.strerror or str(fault)),)
        )
        return
    name = f"extra-{path.name}" if (folder / path.name).exists() else path.name
    (folder / name).write_text(secrets.mask(text))


def _command_output(command: Sequence[str]) -> str:
    beside = Path(sys.executable).parent / command[0]
    whole = [str(beside) if beside.exists() else command[0], *command[1:]]
    try:
        done = subprocess.run(
            whole, check=False, capture_output=True, stdin=subprocess.DEVNULL, timeout=COLLECT_COMMAND_TIMEOUT_S
        )
    except (OSError, subprocess.TimeoutExpired) as fault:
        return f"{' '.join(command)}: {fault}\n"
    return (done.stdout + done.stderr).decode(errors="replace")


def read_cluster_log(period: tuple[int, int], now_s: int) -> str:
    """Return this node's cluster log from the file named in corosync.conf, or otherwise from the systemd journal."""
    from standfast.shell.hosts.node_services import read_cluster_log_since

    try:
        return "\n".join(read_cluster_log_since(period[0], now_s)) + "\n"
    except Refused:
        return _command_output(
            ("journalctl", "--no-pager", "--unit=standfast*", f"--since=@{period[0]}", f"--until=@{period[1]}")
        )


def _collect_other_nodes(report_dir: Path, local_node: str, options: ParsedOptions, period: tuple[int, int]) -> list[str]:
    """Collect the other nodes' reports, and return the names of the nodes that failed."""
    from standfast.files.messages import MakeReport
    from standfast.shell.hosts.other_nodes import run_or_send_errand, selected_nodes_and_local_name
    from standfast.shell.running_cluster import RunningCluster

    named = " ".join(options.values("nodes")).replace(",", " ").split()
    try:
        nodes, local = selected_nodes_and_local_name(RunningCluster(), named)
    except Refused as refused:
        if not named:
            print_error_reports("crm_report", refused.reports)
            return ["all others"]
        nodes, local = tuple(named), local_node
    wanted_too = [
        ("-p", "|".join(_split_option_values(options, "pattern"))),
        *(("-E", os.path.abspath(name)) for name in _extra_files(options)),
    ]
    quoted_options = "".join(f" {name} {shlex.quote(value)}" for name, value in wanted_too if value)
    quoted_options += " -M" if "no-system-log" in options else ""
    missing = []
    wanted = [node for node in nodes if node not in (local, local_node)]
    command = f"crm_report -S -f {quoted(period[0])} -t {quoted(period[1])}{quoted_options} -"

    def errand() -> MakeReport:
        if _extra_files(options):
            what = "without SSH, the extra files are only taken from this host"
            print_error_reports("crm_report", (warning("report.file", what),))
        return MakeReport(*period, wanted_too[0][1], has_system_log="no-system-log" not in options)

    for done in run_or_send_errand(RunningCluster(), wanted, local, command, errand):
        try:
            with tarfile.open(fileobj=io.BytesIO(done.out)) as archive:
                _extract_archive_safely(archive, report_dir)
        except (tarfile.TarError, OSError, EOFError):
            missing.append(done.node)
            why, remedy = done.err or f"exit code {done.code}", f"there: crm_report -S -f {quoted(period[0])}"
            print_error_reports("crm_report", (error("report.node", f"{done.node} is missing from the report", why, remedy),))
    return missing


def _extract_archive_safely(archive: tarfile.TarFile, report_dir: Path) -> None:
    """Extract only the regular files of an untrusted archive, and only to paths below `report_dir`."""
    for member in archive:
        path = Path(member.name)
        if member.isfile() and not path.is_absolute() and ".." not in path.parts and (file := archive.extractfile(member)):
            (report_dir / path).parent.mkdir(parents=True, exist_ok=True)
            (report_dir / path).write_bytes(file.read())


def _write_description(report_dir: Path, period: tuple[int, int], argv: Sequence[str]) -> None:
    """Write description.txt, which records the report's command, period and host."""
    dates = " to ".join(time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(second)) for second in period)
    words = f"crm_report {shell_quote_and_join(argv)}\n{dates}\nmade on {platform.node()} with Standfast {__version__}\n"
    (report_dir / DESCRIPTION_FILE).write_text(words + "\nPlease describe the problem here.\n")


def _write_analysis(report_dir: Path, missing: Sequence[str], error_pattern: re.Pattern[str]) -> None:
    """Write analysis.txt, which lists the files that differ between nodes and the last errors in each node's log."""
    nodes = sorted(path for path in report_dir.iterdir() if path.is_dir())
    lines = [f"missing: {', '.join(missing)}"] if missing else []
    for name in ("corosync.conf", "cib.txt", "members.txt"):
        kinds = {(node / name).read_text() if (node / name).exists() else "" for node in nodes}
        lines.append(f"{name}: {'the same on all nodes' if len(kinds) < 2 else 'DIFFERS between the nodes'}")
    for node in nodes:
        log = (node / "ha-log.txt").read_text() if (node / "ha-log.txt").exists() else ""
        faults = [line for line in log.splitlines() if error_pattern.search(line)]
        lines += ["", f"{node.name}: {len(faults)} errors in the log, the last of them:", *faults[-10:]]
    (report_dir / "analysis.txt").write_text("\n".join(lines) + "\n")


def _save_report(report_dir: Path, target: Path, missing: Sequence[str], options: ParsedOptions) -> int:
    as_folder = "folder" in options
    path = target if as_folder else target.with_name(f"{target.name}.tar.bz2")
    if path.exists():
        _delete_older_report(path, options)
    if as_folder:
        report_dir.chmod(0o700)
        shutil.copytree(report_dir, path)
        for _, _, files, folder in os.fwalk(path, topdown=False):
            for file_name in files:
                os.chown(file_name, *_owner_of_report(), dir_fd=folder, follow_symlinks=False)
            os.fchown(folder, *_owner_of_report())
    else:
        with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            _write_archive(report_dir.parent, report_dir, file)
            os.fchown(file.fileno(), *_owner_of_report())
    say(f"{path}\n")
    return EXIT_INCOMPLETE if missing else 0


def _owner_of_report() -> tuple[int, int]:
    """Return the user and group that have run sudo, so that they can fetch the report. -1 leaves an owner unchanged."""
    ids = os.environ.get("SUDO_UID", ""), os.environ.get("SUDO_GID", "")
    return (int(ids[0]), int(ids[1])) if os.geteuid() == 0 and all(map(str.isdecimal, ids)) else (-1, -1)


def _delete_older_report(path: Path, options: ParsedOptions) -> None:
    """Delete the existing report at `path`, to make room for the new one.

    Raise Refused if the user did not pass --replace, or if `path` is a directory that is not a report.
    """
    if "replace" not in options:
        remedy = "give another name, or --replace"
        raise refusal("report.exists", f"{path} already exists", "", remedy, exit_code=EXIT_USAGE)
    if not path.is_dir():
        path.unlink()
        return
    if not (path / DESCRIPTION_FILE).is_file():
        why = f"it has no {DESCRIPTION_FILE}"
        raise refusal("report.exists", f"{path} is not an older report", why, "give another name", exit_code=EXIT_USAGE)
    shutil.rmtree(path)


def _write_archive(base: Path, folder: Path, file: object) -> None:
    with tarfile.open(fileobj=file, mode="w|bz2") as archive:  # type: ignore[call-overload]
        archive.add(folder, arcname=str(folder.relative_to(base)))


if __name__ == "__main__":
    sys.exit(main())
