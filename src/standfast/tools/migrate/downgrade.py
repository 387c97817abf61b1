"""`standfast downgrade` returns a node to the last release.

A cluster refuses nodes that lack its protocol level, so this release and an older one cannot form one cluster, just as
Standfast and Pacemaker cannot. A running cluster therefore takes the steps of a migration (move.py), in which its resources
keep running.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from lxml.etree import _Element as Element

from standfast.base.exit_codes import EXIT_CONFIG, EXIT_INSUFFICIENT_PRIVILEGES, EXIT_IO
from standfast.base.report import Refused, Severity, error, notice
from standfast.cib.journal import JOURNAL_BYTES_MAX, recover_newest_record
from standfast.cli.option_parser import ParsedOptions, option, parse_options
from standfast.cli.tool_runner import run_tool_with_raw_arguments, say
from standfast.client.local_files import STATE_DIR
from standfast.config.cluster_config import ClusterConfig
from standfast.diagnosis.downgrade_check import check_new_features, check_package_versions
from standfast.diagnosis.migration_check import check_downgrade
from standfast.diagnosis.migration_state import CheckedPlan, is_cib_empty
from standfast.engine.embedded.cluster_level import PROTOCOL_LEVEL_FILE
from standfast.engine.embedded.lone_run import LONE_RUN_FILE
from standfast.engine.embedded.witness_memory import WITNESS_NOTE_FILE
from standfast.engine.view_numbers import (
    VIEW_NUMBER_FILE,
    VIEW_NUMBER_FILE_BYTES_MAX,
    decode_view_number_file,
    encode_view_number_file,
)
from standfast.host.atomic_file import sync_folder, write_file
from standfast.runtime.journal_file import JOURNAL_FILE_NAME, read_file
from standfast.shell.hosts.node_services import has_systemd, is_this_host_a_witness
from standfast.shell.hosts.other_nodes import is_engine_running
from standfast.tools.migrate import command
from standfast.tools.migrate.move import UNFINISHED_MIGRATION_CIB_PATH, NodeMigration, wall_time
from standfast.tools.migrate.stacks import Standfast, parse_cib

HELP = """\
usage: standfast downgrade [--timeout SECONDS] PACKAGE... | --install COMMAND
       standfast downgrade --check

Returns a cluster to the last release. Run it as root on every node, in any order. The resources keep running, but there is no
failover until the last node is done. Configuration, secrets and history are kept. A node that is stopped stays stopped.
Each PACKAGE is a .deb or .rpm file of the older release.

  --check            change nothing: say what blocks the downgrade
  --install COMMAND  install the older release with this shell command instead; it must be repeatable
  --timeout SECONDS  how long to wait for the other nodes and for the probes (default 600)

The exit codes are those of standfast migrate.
"""
_OPTIONS = (
    option("check", "check"),
    option("install", "install", takes="value"),
    option("timeout", "timeout", takes="value"),
    option("help", "h", "help"),
)
_HOW_TO_FINISH = notice(
    "downgrade.unfinished",
    "the older release is installed, so this command no longer exists here",
    "",
    "to continue, run: standfast migrate",
)


class OlderRelease(Standfast):
    """Controls the older release on this host. Its daemons have the names of this release's, so only `start` tells them apart."""

    is_started = False

    def is_running(self) -> bool:
        return self.is_started and super().is_running()

    def start(self) -> None:
        self.is_started = True
        if found := shutil.which("cibadmin"):
            self.tools = os.path.dirname(found)
        if has_systemd() and not is_this_host_a_witness():
            super().start()
        else:
            self.call("crm", "cluster", "start")

    def state_files(self) -> list[Path]:
        """Return only the journal, whose configuration is handed over as XML. Older releases read or ignore the other files."""
        return list(Path(STATE_DIR).glob(JOURNAL_FILE_NAME))


def main(argv: Sequence[str] | None = None) -> int:
    return run_tool_with_raw_arguments("standfast downgrade", _run_downgrade_command, argv)


def _run_downgrade_command(argv: Sequence[str]) -> int:
    options = parse_options(argv, _OPTIONS)
    if "help" in options:
        say(HELP)
        return 0
    timeout_s = command.parse_timeout_option_s(options)
    files = command.package_paths(options)
    if not (files or options.value("install") or "check" in options):
        raise command.usage_error("no older release is named", "standfast downgrade ./standfast_*.deb ./standfast-engine_*.deb")
    if os.geteuid() != 0:
        raise Refused(error("downgrade.root", "only root can downgrade a node"), exit_code=EXIT_INSUFFICIENT_PRIVILEGES)

    config = command.read_config()
    this_release = Standfast(config)
    is_running = this_release.is_running()
    cib = this_release.cib() if is_running else _stored_cib()
    # If the node has restarted after an interrupted downgrade, its CIB is empty, and the saved one was checked before.
    is_resuming = UNFINISHED_MIGRATION_CIB_PATH.exists() and is_cib_empty(cib)
    findings = [*check_package_versions([os.path.basename(path) for path in files])]
    if not is_resuming:
        facts = command.gather_check_input(cib, config, files)
        findings += check_new_features(cib)
        findings += check_downgrade(facts, is_running=is_running)
    packages = command.packages_to_install(OlderRelease(config), config, files)
    findings += command.package_findings(OlderRelease(config), config, packages, is_downgrade=True)
    say(command.format_findings([report for report in findings if report.severity is not Severity.NOTICE]))
    if any(report.severity is Severity.ERROR for report in findings):
        say("This node cannot be downgraded yet. Nothing was changed.\n")
        return EXIT_CONFIG
    if "check" in options:
        say("This node can be downgraded.\n")
        return command.EXIT_READY_WITH_WARNINGS if any(report.severity is Severity.WARNING for report in findings) else 0

    command.take_migration_lock()
    try:
        install = _prepare_installation(options, packages, config)
        if is_running or UNFINISHED_MIGRATION_CIB_PATH.exists():
            checked = CheckedPlan.compute(cib, *wall_time()) if is_running else None
            _downgrade_running_node(config, install, timeout_s, checked)
        elif is_this_host_a_witness() and is_engine_running():
            _downgrade_running_witness(this_release, OlderRelease(config), install)
        else:
            _downgrade_stopped_node(install)
    except OSError as fault:
        remedy = "remove the cause, then repeat this command"
        raise Refused(error("downgrade.io", "the downgrade was interrupted", str(fault), remedy), exit_code=EXIT_IO) from None
    return 0


def _stored_cib() -> Element:
    """Return the CIB in this node's journal, or one without any configuration if there is no journal."""
    record = recover_newest_record(read_file(Path(STATE_DIR, JOURNAL_FILE_NAME), JOURNAL_BYTES_MAX) or b"")
    return record.cib.root if record else parse_cib(b"<cib><configuration><crm_config/></configuration></cib>", "an empty CIB")


def _prepare_installation(options: ParsedOptions, packages: Sequence[str], config: ClusterConfig) -> Callable[[], None]:
    """Download what the older release needs, and return the function that installs it while the daemons are stopped."""
    install_command = options.value("install")
    if not install_command:
        download_command, install_command = command.package_commands(packages, config, is_downgrade=True)
        command.run_package_command(download_command, "nothing was changed")
    command.import_lazy_modules()
    return partial(_install_older_release, install_command)


def _install_older_release(install_command: str) -> None:
    reset_engine_state(Path(STATE_DIR, "engine"))
    command.run_package_command(install_command, "remove the cause, then repeat this command")


def reset_engine_state(folder: Path) -> None:
    """Remove the protocol level, which the older release would refuse, from the engine's stored state.

    The view number stays, because none may be used twice. The record of a lone run and a witness's note go, because they vouch
    for the data record in a journal, which a running node does not keep. Without them, a host only waits for its peer.
    """
    view_numbers = folder / VIEW_NUMBER_FILE
    stored = read_file(view_numbers, VIEW_NUMBER_FILE_BYTES_MAX)
    if stored is not None:
        write_file(view_numbers, encode_view_number_file(decode_view_number_file(stored)))
    if folder.exists():
        (folder / PROTOCOL_LEVEL_FILE).unlink(missing_ok=True)
        (folder / LONE_RUN_FILE).unlink(missing_ok=True)
        (folder / WITNESS_NOTE_FILE).unlink(missing_ok=True)
        sync_folder(folder)


def _downgrade_running_node(
    config: ClusterConfig, install: Callable[[], None], timeout_s: int, checked: CheckedPlan | None
) -> None:
    older_release = OlderRelease(config)
    try:
        NodeMigration(Standfast(config), older_release, install, timeout_s, checked).run()
    except Refused as refused:
        if not older_release.is_started:
            raise
        raise Refused(*refused.reports, _HOW_TO_FINISH, exit_code=refused.exit_code) from None


def _downgrade_running_witness(this_release: Standfast, older_release: OlderRelease, install: Callable[[], None]) -> None:
    this_release.call("crm", "cluster", "stop")
    install()
    older_release.start()
    say("This witness is downgraded. It votes again once the nodes are downgraded too.\n")


def _downgrade_stopped_node(install: Callable[[], None]) -> None:
    if is_engine_running():
        raise Refused(error("downgrade.running", "the engine runs here without its manager", "", "crm cluster stop"))
    install()
    say("This node is downgraded, and still stopped. Once every node is downgraded, run on each: crm cluster start\n")
