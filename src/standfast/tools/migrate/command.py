"""`standfast migrate` checks a node, and moves it from Pacemaker to Standfast or back while its resources keep running."""

from __future__ import annotations

import contextlib
import fcntl
import glob
import os
import pkgutil
import shlex
import shutil
import subprocess
import sys
from collections.abc import Sequence
from functools import partial
from importlib import import_module
from pathlib import Path

from lxml.etree import _Element as Element

from standfast import scheduler
from standfast.base.exit_codes import (
    EXIT_CONFIG,
    EXIT_DISCONNECTED,
    EXIT_INSUFFICIENT_PRIVILEGES,
    EXIT_IO,
    EXIT_NO_INPUT,
    EXIT_TEMPORARY_FAILURE,
    EXIT_USAGE,
)
from standfast.base.report import Refused, Report, Severity, error, warning
from standfast.cli.option_parser import ParsedOptions, option, parse_options
from standfast.cli.tool_runner import run_tool_with_raw_arguments, say
from standfast.client.local_files import CONFIG_FILE
from standfast.config.cluster_config import COROSYNC_CONF_BYTES_MAX, ClusterConfig
from standfast.config.parse_corosync_conf import parse_config
from standfast.diagnosis.migration_check import MigrationCheckInput, check_migration_to_pacemaker, check_migration_to_standfast
from standfast.diagnosis.migration_state import CheckedPlan, is_cib_empty
from standfast.host import sbd_host
from standfast.host.host_interfaces import local_source_address, resolve_host_name
from standfast.host.local_processes import corosync_client_names
from standfast.shell.agent_lookup import cached_metadata
from standfast.shell.hosts.node_services import has_systemd, run_systemctl
from standfast.tools.config_check import authkey_faults
from standfast.tools.migrate import apt_commands
from standfast.tools.migrate.apt_commands import Apt
from standfast.tools.migrate.crmsh_habits import keeping_crmsh_habits
from standfast.tools.migrate.dnf_commands import Dnf, is_rpm_installed
from standfast.tools.migrate.move import UNFINISHED_MIGRATION_CIB_PATH, NodeMigration, wall_time
from standfast.tools.migrate.stacks import ClusterStack, Pacemaker, Standfast
from standfast.tools.migrate.zypper_commands import Zypper

HELP = """\
usage: standfast migrate --check [PACKAGE... | --back]
       standfast migrate [--timeout SECONDS] PACKAGE... | --install COMMAND
       standfast migrate --back [--timeout SECONDS] [--install COMMAND]

Moves a running cluster from Pacemaker to Standfast, or back. Run it as root on every node, in any order. The resources keep
running, but there is no failover until the last node has moved. After an interruption, repeat the command.
Each PACKAGE is a .deb file for apt-get, or an .rpm file for dnf or zypper.

  --check            change nothing: say what works, what behaves differently, and what blocks the move
  --back             return to Pacemaker; installs corosync and pacemaker, and except with dnf also crmsh
  --install COMMAND  replace the packages with this shell command instead; it must be repeatable
  --timeout SECONDS  how long to wait for the other nodes and for the probes (default 600)

Exit codes: 0 ready or done; 2 (--check) ready, but something behaves differently; 78 blocked, and nothing was changed;
107 moved, but left in maintenance mode because the plan is not the checked one; 124 gave up waiting.
"""
EXIT_READY_WITH_WARNINGS = 2
DEFAULT_MIGRATION_TIMEOUT_S = 600
LOCK_FILE = "/run/standfast-migration.lock"
_HEADING_BY_SEVERITY = {Severity.NOTICE: "Works", Severity.WARNING: "Behaves differently", Severity.ERROR: "Blocks the move"}
_OPTIONS = (
    option("check", "check"),
    option("back", "back"),
    option("install", "install", takes="value"),
    option("timeout", "timeout", takes="value"),
    option("help", "h", "help"),
)


def main(argv: Sequence[str] | None = None) -> int:
    return run_tool_with_raw_arguments("standfast migrate", _run_migration_command, argv)


def _run_migration_command(argv: Sequence[str]) -> int:
    options = parse_options(argv, _OPTIONS)
    if "help" in options:
        say(HELP)
        return 0
    timeout_s = parse_timeout_option_s(options)
    packages = package_paths(options)
    if os.geteuid() != 0:
        raise Refused(
            error("migrate.root", "only root can read the key and the cluster's state"), exit_code=EXIT_INSUFFICIENT_PRIVILEGES
        )
    try:
        config = read_config()
    except Refused as refused:
        say(format_findings(refused.reports))
        return EXIT_CONFIG

    source: ClusterStack = Pacemaker(config)
    target: ClusterStack = Standfast(config)
    if "back" in options:
        source, target = target, source
    if not options.value("install"):
        packages = packages_to_install(target, config, packages)
    if "check" in options:
        return _check_migration(source, target, config, options.value("install"), packages)
    try:
        return _migrate_node(source, target, config, options.value("install"), packages, timeout_s)
    except OSError as fault:
        remedy = "remove the cause, then repeat this command"
        raise Refused(error("migrate.io", "the move was interrupted", str(fault), remedy), exit_code=EXIT_IO) from None


def _package_manager(packages: Sequence[str]) -> Apt | Dnf:
    """Return the package manager for `packages`, chosen by their suffix (.deb or .rpm).

    Without such a suffix, return the host's package manager. If the host has both, return the one that installed Standfast.
    """
    if any(name.endswith(".deb") for name in packages):
        return Apt()
    for_rpms = Zypper() if shutil.which("zypper") and not shutil.which("dnf") else Dnf()
    if any(name.endswith(".rpm") for name in packages):
        return for_rpms
    return (
        for_rpms if shutil.which(for_rpms.program) and (not shutil.which("apt-get") or is_rpm_installed("standfast")) else Apt()
    )


def packages_to_install(target: ClusterStack, config: ClusterConfig, files: Sequence[str]) -> list[str]:
    """Return what the package manager must install. If the cluster keeps Corosync, no other cluster layer is among it."""
    manager, keeps_corosync = _package_manager(files), config.own.engine == "corosync"
    if isinstance(target, Pacemaker):
        return [*(() if keeps_corosync else ("corosync",)), *manager.pacemaker_packages] if has_systemd() else []
    if keeps_corosync and shutil.which(manager.program):
        return [file for file in files if manager.package_name(file) != apt_commands.ENGINE_PACKAGE]
    return list(files)


def package_commands(packages: Sequence[str], config: ClusterConfig, *, is_downgrade: bool = False) -> tuple[str, str]:
    """Return the shell commands that download the dependencies of `packages`, and that install the packages."""
    manager = _package_manager(packages)
    if shutil.which(manager.program) is None:
        raise usage_error(f"this host has no {manager.program}", "name the command that replaces the packages: --install COMMAND")
    words = _install_arguments(manager, packages, is_downgrade=is_downgrade)
    return manager.download_command(words), manager.install_command(words, keeps_corosync=config.own.engine == "corosync")


def _install_arguments(manager: Apt | Dnf, packages: Sequence[str], *, is_downgrade: bool) -> Sequence[str]:
    # dnf installs an older version without any option if its file is named.
    return ["--allow-downgrades", *packages] if is_downgrade and isinstance(manager, Apt) else packages


def package_findings(
    target: ClusterStack, config: ClusterConfig, packages: Sequence[str], *, is_downgrade: bool = False
) -> list[Report]:
    """Return what installing `packages` would remove. That is an error if it is more than the software that `target` replaces."""
    manager = _package_manager(packages)
    if not packages or shutil.which(manager.program) is None:
        return []
    replaced = manager.replaced_by_standfast
    if isinstance(target, Pacemaker):
        replaced = apt_commands.STANDFAST_PACKAGES
    elif config.own.engine == "embedded":
        replaced += ("corosync",)
    return [manager.removal_finding(_install_arguments(manager, packages, is_downgrade=is_downgrade), replaced)]


def own_command_findings(target: ClusterStack, config: ClusterConfig, install: str) -> list[Report]:
    """Return what the shell command of --install would remove, as far as the package files that it names tell.

    Only a removal blocks the move. The command may have options, such as a repository, without which the trial fails.
    """
    if not install:
        return []
    try:
        words = shlex.split(install)
    except ValueError:
        words = []
    files = [os.path.abspath(file) for word in words if word.endswith((".deb", ".rpm")) for file in sorted(glob.glob(word))]
    findings = [each for each in package_findings(target, config, files) if each.code == "migrate.removals"]
    what = "it is not known which packages the command of --install removes"
    return findings or [warning("migrate.removals", what, "", "try it first with --dry-run, --simulate or --assumeno")]


def _check_migration(
    source: ClusterStack, target: ClusterStack, config: ClusterConfig, install: str, packages: Sequence[str]
) -> int:
    if not source.is_running():
        why = f"{target.title} already runs here" if target.is_running() else "the check needs the running cluster's state"
        raise Refused(error("migrate.not-running", f"{source.title} is not running", why), exit_code=EXIT_DISCONNECTED)
    findings = _migration_check_findings(source, source.cib(), config, packages) + package_findings(target, config, packages)
    findings += own_command_findings(target, config, install)
    say(format_findings(findings))
    severities = {report.severity for report in findings}
    if Severity.ERROR in severities:
        say(f"This node cannot move to {target.title} yet.\n")
        return EXIT_CONFIG
    say(f"This node can move to {target.title}. Check the other nodes too.\n")
    return EXIT_READY_WITH_WARNINGS if Severity.WARNING in severities else 0


def _migrate_node(
    source: ClusterStack, target: ClusterStack, config: ClusterConfig, install: str, packages: Sequence[str], timeout_s: int
) -> int:
    take_migration_lock()
    download = ""
    if packages:
        download, install = package_commands(packages, config)
    elif not install and has_systemd() and run_systemctl("cat", "standfast.service", is_quiet=True)[0] != 0:
        raise usage_error(
            "Standfast is not installed, and no package is named", "standfast migrate ./dist/*.deb, or ./dist/*.rpm"
        )

    findings = package_findings(target, config, packages) + own_command_findings(target, config, install)
    cib = source.cib() if source.is_running() else None
    is_undoing = cib is not None and UNFINISHED_MIGRATION_CIB_PATH.exists() and is_cib_empty(cib)
    if cib is not None and not is_undoing:
        findings += _migration_check_findings(source, cib, config, packages)
    say(format_findings([report for report in findings if report.severity is not Severity.NOTICE]))
    if any(report.severity is Severity.ERROR for report in findings):
        say(f"This node cannot move to {target.title} yet. Nothing was changed.\n")
        return EXIT_CONFIG
    checked = None
    if cib is not None:
        checked = CheckedPlan.compute(cib, *wall_time())
        run_package_command(download, "nothing was changed")
    import_lazy_modules()
    replace_packages = partial(run_package_command, install, "remove the cause, then repeat this command")
    with keeping_crmsh_habits() if isinstance(target, Standfast) else contextlib.nullcontext():
        NodeMigration(source, target, replace_packages, timeout_s, checked).run()
    return 0


def gather_check_input(cib: Element, config: ClusterConfig, packages: Sequence[str]) -> MigrationCheckInput:
    """Return the facts about this host that the checks before a migration or a downgrade need."""
    now_s, utc_offset_s = wall_time()
    return MigrationCheckInput(
        cib=cib,
        config=config,
        now_s=now_s,
        has_agent=lambda *agent: cached_metadata(*agent) is not None,
        utc_offset_s=utc_offset_s,
        key_faults=authkey_faults(config),
        corosync_users=corosync_client_names(),
        sbd=sbd_host.read_settings() if sbd_host.is_watcher_running() else None,
        has_debian_packages=Path("/etc/debian_version").exists() or any(name.endswith(".rpm") for name in packages),
    )


def _migration_check_findings(source: ClusterStack, cib: Element, config: ClusterConfig, packages: Sequence[str]) -> list[Report]:
    facts = gather_check_input(cib, config, packages)
    if isinstance(source, Standfast):
        return check_migration_to_pacemaker(facts)
    # Leave out the notices about corosync.conf keys that only tune Corosync's own protocol.
    # Users can see those notices with `standfast config check`.
    differences = [report for report in config.notices if report.code not in ("config.no-effect", "config.transport")]
    return [*(report._replace(severity=Severity.WARNING) for report in differences), *check_migration_to_standfast(facts)]


def format_findings(findings: Sequence[Report]) -> str:
    """Format the findings of the migration check under one heading per severity.

    The most serious come last, so that they stay on the screen.
    """
    lines = []
    for severity, heading in _HEADING_BY_SEVERITY.items():
        reports = [report for report in findings if report.severity is severity]
        if reports:
            lines += [f"{heading}:", *(line for report in reports for line in _finding_lines(report)), ""]
    return "".join(f"{line}\n" for line in lines)


def _finding_lines(report: Report) -> list[str]:
    lines = [f"  {report.where}: {report.what}" if report.where else f"  {report.what}"]
    if report.why:
        lines.append(f"    cause: {report.why}")
    if report.remedy:
        lines.append(f"    fix:   {report.remedy}")
    return lines


def read_config() -> ClusterConfig:
    try:
        with open(CONFIG_FILE, "rb") as file:
            data = file.read(COROSYNC_CONF_BYTES_MAX + 1)
    except OSError as fault:
        remedy = "run this on a node of the cluster"
        raise Refused(error("config.unreadable", f"{CONFIG_FILE} cannot be read", fault.strerror or "", remedy)) from None
    return parse_config(data, CONFIG_FILE, resolve_host_name, local_source_address)


def parse_timeout_option_s(options: ParsedOptions) -> int:
    text = options.value("timeout", str(DEFAULT_MIGRATION_TIMEOUT_S)).removesuffix("s")
    if not (text.isascii() and text.isdecimal() and len(text) < 10 and int(text) > 0):
        raise usage_error(f"--timeout cannot be {options.value('timeout')!r}", "give a number of seconds")
    return int(text)


def package_paths(options: ParsedOptions) -> list[str]:
    """Return the absolute paths of the package files named on the command line.

    apt-get would mistake a relative path for the name of a package in a repository.
    """
    if options.rest and ("back" in options or "install" in options):
        raise usage_error("packages cannot be named together with --back or --install", "add --help to see the usage")
    suffix = ".rpm" if options.rest and options.rest[0].endswith(".rpm") else ".deb"
    for name in options.rest:
        if not (name.endswith(suffix) and Path(name).is_file()):
            report = error("migrate.package", f"{name} is not a {suffix} file", "", "./run package builds the packages in dist/")
            raise Refused(report, exit_code=EXIT_NO_INPUT)
    return [os.path.abspath(name) for name in options.rest]


def take_migration_lock() -> None:
    """Take the lock that prevents two migrations from running on this host at once. It is released when this process exits."""
    descriptor = os.open(LOCK_FILE, os.O_WRONLY | os.O_CREAT, 0o600)
    try:
        fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError:
        raise Refused(
            error("migrate.twice", "a migration or a downgrade is already running here"), exit_code=EXIT_TEMPORARY_FAILURE
        ) from None


def import_lazy_modules() -> None:
    """Import now the scheduler's modules that are normally loaded on first use.

    A migration back to Pacemaker and a downgrade remove this program's files while it runs, so later imports would fail.
    """
    for module in pkgutil.walk_packages(scheduler.__path__, f"{scheduler.__name__}."):
        import_module(module.name)


def run_package_command(command: str, remedy: str) -> None:
    if not command:
        return
    say(f"Running: {command}\n")
    sys.stdout.flush()
    code = subprocess.call(["/bin/sh", "-c", command])
    if code != 0:
        raise Refused(error("migrate.install", "the packages could not be installed", f"exit code {code}", remedy))


def usage_error(what: str, remedy: str) -> Refused:
    return Refused(error("migrate.usage", what, "", remedy), exit_code=EXIT_USAGE)
