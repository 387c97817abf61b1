"""Starts the daemons for `standfast node | engine | keeper | manager` by connecting their decision logic to the runtime.

Exit codes:

    0    clean shutdown
    1    an error; the daemon should be restarted
    2    the command line is invalid
    3    the address keeper is idle and not needed
    75   the manager has stopped for a restart of the engine, and should be started again
    78   a configuration error that a restart would not fix
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import gc
import os
import signal
import socket
import subprocess
import sys
import time
import uuid
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

from standfast.base.agent_names import OWN_FENCE_AGENTS
from standfast.base.exit_codes import EXIT_CONFIG, EXIT_TEMPORARY_FAILURE
from standfast.base.report import Refused, Report, Severity, error, notice, warning
from standfast.cli.option_parser import option, parse_options
from standfast.client import local_files
from standfast.config.authkey_check import parse_inline_key
from standfast.config.cluster_config import ClusterConfig, DeviceConfig, NodeConfig
from standfast.config.known_keys import cmap_keys
from standfast.config.nodelist import is_host_name
from standfast.config.parse_corosync_conf import parse_config
from standfast.host.host_interfaces import local_source_address, resolve_host_name
from standfast.host.node_lock import hold_node_lock, refuse_if_remote_daemon_runs
from standfast.host.process_priority import raise_process_priority
from standfast.runtime import local_host, supervisor
from standfast.runtime.cluster_stamp import ClusterIdentityFile
from standfast.runtime.journal_file import JOURNAL_FILE_NAME, make_folder
from standfast.runtime.late_signals import run_then_disarm_signals
from standfast.runtime.local_host import (
    add_missing_environment_variables,
    read_environment_files,
    tools_folder_for_agents,
    variables_for_agents,
)
from standfast.runtime.logs import SubsystemLogger
from standfast.runtime.manager.cluster_layer_connection import ClusterLayerConnection, ConfiguredNodes
from standfast.runtime.node_start import (
    NodePaths,
    StartupConfig,
    broken_link_warnings,
    load_config_and_wait_for_address,
    load_startup_config,
    wait_for_cluster_address,
)
from standfast.runtime.supervisor import (
    CHILD_UPTIME_TO_RESET_BACKOFF_S,
    EXIT_NO_RESTART,
    IP_KEEPER_UPTIME_TO_RESET_BACKOFF_S,
    Child,
    Supervisor,
    prepare_memory_for_fork,
    set_process_name,
    stop_previous_daemon,
)
from standfast.startup.quorum_section import quorum_settings

if TYPE_CHECKING:
    from standfast.controller.node_effects import ExitManager
    from standfast.engine.embedded.engine_settings import EngineConfig
    from standfast.engine.embedded.links.encryption import KeyRing
    from standfast.engine.engine_effects import Address, HaltEngine
    from standfast.engine.engine_effects import NodeConfig as EngineNode
    from standfast.executor.agent_environment import Settings
    from standfast.executor.executor_effects import InheritedOperation
    from standfast.processes.manager import ManagerStartupSettings
    from standfast.runtime.agents.agent_runner import AgentRunner
    from standfast.runtime.engine.corosync_conf_reload import CorosyncConfFile
    from standfast.runtime.engine.engine_process import EngineProcessRunner, QuorumDeviceFactory
    from standfast.runtime.engine.join_host import AuthkeyFiles
    from standfast.runtime.manager.cib_file_copy import CibFileCopy
    from standfast.runtime.manager.scheduler_process import SchedulerConnection

UDP_HEADERS_BYTES = 48  # The size of the IPv6 and UDP headers. IPv4 needs 20 bytes less.
ENGINE_STATE_BYTES_MAX = 1 << 20

HOST_STATE_DIR = Path("/var/lib/standfast")

ENGINE_RESTART_WAIT_MS_MIN = 1000
"""The shortest time that the manager waits for its engine process to restart.

The other nodes wait equally long before they declare this node lost (`restart_ms` in engine_settings.py).
"""

CACHED_CONFIG_AGE_S_MAX = 5.0
"""A child process rereads corosync.conf if the supervisor's copy is older than this."""

EXIT_INVALID_COMMAND_LINE = 2
KEEPER_IDLE_EXIT_CODE = 3
ORPHANED_DAEMON_LIFETIME_S = 30
"""How long a daemon keeps running after its supervisor is gone.

This is long enough for even a slow host to load the new process that replaces the daemon.
"""
HUNG_DAEMON_KILL_DELAY_S = 4.0
"""How long a stopping supervisor waits for the engine or the address keeper to exit before it kills that daemon.

The delay must be shorter than TimeoutStopSec in the systemd units of these daemons.
"""

_COMMON_OPTIONS = (
    option("config", "c", "config", value="FILE", text=f"the cluster's configuration ({local_files.CONFIG_FILE})"),
    option("run-dir", "run-dir", value="DIR", text=f"the folder for sockets ({local_files.RUN_DIR})"),
    option("state-dir", "state-dir", value="DIR", text=f"the folder for the journal and the history ({local_files.STATE_DIR})"),
    option("help", "h", "help", text="print this text"),
)
_SUPERVISED = option("supervised", "supervised", text="restart the daemon at once if it dies")
_ENDS_WHEN_IDLE = option("ends-when-idle", "ends-when-idle", text="exit when no manager is running and no address is held")
_OPTIONS_BY_DAEMON = {"engine": (_SUPERVISED,), "keeper": (_SUPERVISED, _ENDS_WHEN_IDLE)}


def main(subcommand: str, argv: list[str]) -> int:
    """Run the daemon named by `subcommand` (node, engine, keeper or manager), and return its exit code."""
    run = {"node": _run_all_daemons, "engine": run_engine, "keeper": _run_keeper, "manager": _run_manager}[subcommand]
    add_missing_environment_variables(os.environ, read_environment_files())
    paths = parse_daemon_arguments(subcommand, argv)
    if subcommand != "node":
        set_process_name(f"{subcommand}-start" if paths.is_supervised else subcommand)
    try:
        if subcommand != "node":
            refuse_if_remote_daemon_runs(paths.run_dir)
        with hold_node_lock(paths.run_dir) if subcommand == "node" else contextlib.nullcontext():
            start = load_config_and_wait_for_address(paths)
            _refuse_daemon_on_witness(subcommand, start)
            return _run_supervised(subcommand, run, start) if paths.is_supervised else run(start)
    except Refused as refusal:
        _print_reports(subcommand, *refusal.reports)
        return EXIT_NO_RESTART if refusal.exit_code == EXIT_CONFIG else 1


def _print_reports(subcommand: str, *reports: Report) -> None:
    for report in reports:
        print(f"standfast {subcommand}: {report.severity}: {report.as_one_line()}", file=sys.stderr)  # noqa: T201


def _refuse_daemon_on_witness(name: str, startup: StartupConfig) -> None:
    if startup.node.is_witness and name in ("keeper", "manager"):
        what = f"this host is a witness, which runs no {name}"
        raise Refused(error("node.witness", what, "", "crm cluster start"), exit_code=EXIT_CONFIG)


def _run_all_daemons(startup: StartupConfig) -> int:
    """Run all daemons of the node in the foreground, and restart any that dies.

    Their modules are all imported before the first fork, so that the daemons share that memory (docs/adr/0006).
    """
    log = SubsystemLogger(startup.config.logging, "MAIN")
    children = [
        # Turn the address keeper's exit code 0 into 1, so that the supervisor always restarts that process.
        Child(
            "keeper",
            lambda: _run_daemon_in_child(_run_keeper, startup) or 1,
            _import_manager,
            steady_s=IP_KEEPER_UPTIME_TO_RESET_BACKOFF_S,
        ),
        Child("manager", lambda: _run_daemon_in_child(_run_manager, startup)),
    ]
    if startup.node.is_witness:
        children = [Child("engine", lambda: _run_daemon_in_child(run_engine, startup), _import_engine)]
    elif startup.config.own.engine == "embedded":
        children.insert(0, Child("engine", lambda: _run_daemon_in_child(run_engine, startup), _import_all_daemons))
    code = Supervisor(children, log.report, log.reopen).run()
    log.close()
    return code


def _run_supervised(name: str, run: Callable[[StartupConfig], int], start: StartupConfig) -> int:
    """Run the engine or the keeper under a supervisor that restarts it within milliseconds, without a new Python startup.

    When the systemd unit is restarted, the old process keeps working until the new one has loaded.
    """
    end, load, steady_s = {
        # A new engine process stops its predecessor with SIGKILL, because on SIGTERM the node would leave the cluster.
        "engine": (signal.SIGKILL, _import_engine, CHILD_UPTIME_TO_RESET_BACKOFF_S),
        "keeper": (signal.SIGTERM, _import_keeper, IP_KEEPER_UPTIME_TO_RESET_BACKOFF_S),
    }[name]

    def follow(start: StartupConfig) -> int:
        if name == "engine":
            _leave_if_restart_cuts_node_off(start)
        stop_previous_daemon(name, start.paths.run_dir / f"{name}.pid", end)
        return run(start)

    if name == "engine" and start.config.own.engine != "embedded":
        return follow(start)

    def live() -> int:
        # The supervisor does not restart a daemon that exits with code 0.
        # The address keeper must always be restarted, so its exit code 0 is turned into 1.
        return _run_daemon_in_child(follow, start) or int(name == "keeper")

    log = SubsystemLogger(start.config.logging, "MAIN")
    child = Child(
        name,
        live,
        load,
        outlives_s=ORPHANED_DAEMON_LIFETIME_S,
        final_exit_codes=(0, KEEPER_IDLE_EXIT_CODE, EXIT_NO_RESTART),
        steady_s=steady_s,
    )
    code = Supervisor([child], log.report, log.reopen, grace_s=HUNG_DAEMON_KILL_DELAY_S).run()
    log.close()
    return code


def _leave_if_restart_cuts_node_off(startup: StartupConfig) -> None:
    """Make the running engine leave the cluster if it has peers that an engine with the settings in `startup` cannot hear."""
    from standfast.runtime.engine.orderly_restart import leave_cluster, running_engine_membership

    former = running_engine_membership(startup.paths.run_dir)
    if former is None or former.member_count < 2 or not former.links_digest or startup.config.own.engine != "embedded":
        return
    config = _engine_config(startup, _load_key_ring(startup))
    is_name_unresolved = any(not any(node.addresses) for node in config.nodes)
    if is_name_unresolved or config.links_digest(config.keys) == former.links_digest:
        return
    log = SubsystemLogger(startup.config.logging, "MAIN")
    why = "its key, port or network has changed, so it cannot hear the other nodes until they are restarted too"
    log.report(warning("engine.restart-cuts-off", "this node leaves the cluster before its engine restarts", why))
    log.close()
    leave_cluster(startup.paths.run_dir)


def _load_key_ring(startup: StartupConfig) -> KeyRing:
    from standfast.engine.embedded.links.encryption import AuthKey, KeyRing
    from standfast.runtime.engine.join_host import AuthkeyFiles

    totem = startup.config.totem
    return KeyRing(AuthKey(parse_inline_key(totem.key))) if totem.key else AuthkeyFiles(Path(totem.keyfile)).load_key_ring()


def _import_all_daemons() -> None:
    _import_engine()
    _import_manager()


def _import_engine() -> None:
    """Import what every engine needs. An engine that imported it after the fork could get the code of a newer package."""
    import standfast.runtime.engine.engine_process
    import standfast.runtime.engine.heartbeat_loop
    import standfast.runtime.engine.orderly_restart  # noqa: F401


def _import_keeper() -> None:
    import standfast.runtime.keeper.address_keeper_process  # noqa: F401


def _import_manager() -> None:
    _import_keeper()
    import standfast.runtime.manager.manager_process
    import standfast.runtime.manager.scheduler_process  # noqa: F401


def run_engine(startup: StartupConfig) -> int:
    """Run the embedded engine until the node leaves the cluster. Return at once if Corosync or etcd is the cluster layer."""
    if startup.config.own.engine != "embedded":
        log = SubsystemLogger(startup.config.logging, "TOTEM")
        why = f"engine: {startup.config.own.engine} is the cluster layer, and the manager talks to it directly"
        log.report(notice("engine.not-needed", "no separate engine is needed", why))
        log.close()
        local_host.notify_systemd_ready()
        return 0
    code = _run_engine_once(startup)
    while code is None:  # The engine received a newer corosync.conf, so restart it with that file.
        code = _run_engine_once(load_startup_config(startup.paths))
    return code


def _run_engine_once(startup: StartupConfig) -> int | None:
    """Run the engine once, and return its exit code. Raise Refused if it cannot start.

    Return None if the engine stopped because the other nodes have a newer corosync.conf, which is then installed on this host.
    """
    from standfast.runtime.engine.corosync_conf_reload import recover_interrupted_change, store_newer_config
    from standfast.runtime.engine.heartbeat_loop import HeartbeatLoop
    from standfast.runtime.engine.join_host import AuthkeyFiles, archive_files_of_removed_node

    if (stamp := _cluster_identity_digest_file(startup)) is not None:
        stamp.forget_engine_state_if_destroyed()
    source = _config_source(startup)
    folder = startup.paths.state_dir / "engine"
    interrupted = recover_interrupted_change(source, folder)
    if interrupted is not None:
        startup = load_startup_config(startup.paths)
    startup = wait_for_cluster_address(startup)
    log = SubsystemLogger(startup.config.logging, "TOTEM")
    warnings = (*startup.config.notices, *broken_link_warnings(startup), *((interrupted,) if interrupted else ()))
    for report in (*warnings, *_lock_memory_and_raise_priority("engine", startup)):
        log.report(report)

    keys = None if startup.config.totem.key else AuthkeyFiles(Path(startup.config.totem.keyfile))
    make_folder(folder)
    with asyncio.Runner(loop_factory=HeartbeatLoop) as runner:
        engine_host = _build_engine_host(startup, source, keys, folder, log)
        end = runner.run(run_then_disarm_signals(_run_engine_until_halt(engine_host, startup, log)))

    if end.newer_file is not None:
        store_newer_config(source, end.newer_file, folder)
    log.report(end.report)
    if end.report.code == "engine.removed":
        log.report(archive_files_of_removed_node((startup.paths.config, *(() if keys is None else (keys.path, keys.next)))))
        _settle_secrets(startup, log.report, is_removed=True)
    log.close()
    if end.newer_file is not None:
        return None
    return 1 if end.report.severity in (Severity.ERROR, Severity.CRITICAL) else 0


def _build_engine_host(
    startup: StartupConfig, source: CorosyncConfFile, keys: AuthkeyFiles | None, folder: Path, log: SubsystemLogger
) -> EngineProcessRunner:
    """Build the cluster engine, and return the runner that performs its network and file I/O.

    `keys` is None if the authentication key is written in corosync.conf instead of a key file.
    """
    from standfast.engine.embedded.embedded_engine import Engine
    from standfast.runtime.engine.corosync_conf_reload import ConfigReloader, MemberConfigFetcher
    from standfast.runtime.engine.engine_process import EngineProcessRunner
    from standfast.runtime.engine.join_host import JoinServerIo
    from standfast.runtime.engine.state_files import StateFiles

    config = replace(_engine_config(startup, _load_key_ring(startup)), text=source.text())
    engine = Engine(config, os.urandom, _read_saved_state(folder), wall_us=time.time_ns() // 1000)
    files = StateFiles(folder, log.report)
    binds = tuple(address for address in _node_addresses_by_link(startup.config, startup.node) if address is not None)
    reloading = ConfigReloader(startup.config, startup.node.id, source, files, log.reconfigure)
    return EngineProcessRunner(
        engine,
        binds,
        files,
        startup.paths.run_dir,
        log.report,
        reloading,
        JoinServerIo(files, source, keys, reloading.own_addresses, log.report, startup.paths.run_dir),
        MemberConfigFetcher(source),
        log.reopen,
        local_host.group_id(local_host.ADMIN_GROUP),
        lambda config: _quorum_device_factory(replace(startup, config=config)),
        keys,
    )


async def _run_engine_until_halt(engine_host: EngineProcessRunner, startup: StartupConfig, log: SubsystemLogger) -> HaltEngine:
    """Run the engine until it halts. Meanwhile, keep retrying the node names that could not be resolved at startup."""
    from standfast.runtime.engine.corosync_conf_reload import wait_for_name_resolution

    def known() -> tuple[EngineNode, ...]:
        return engine_nodes_from_config(local_host.load_config(startup.paths.config, awaits_names=True))

    loop = asyncio.get_running_loop()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(signal_number, engine_host.leave)
    loop.add_signal_handler(signal.SIGHUP, log.reopen)
    local_host.notify_systemd_ready()
    names = loop.create_task(
        wait_for_name_resolution(engine_nodes_from_config(startup.config), known, engine_host.on_nodes_resolved, log.report)
    )
    try:
        return await engine_host.run()
    finally:
        names.cancel()


def _run_keeper(startup: StartupConfig) -> int:
    """Run the address keeper until it is stopped. If another keeper is running, wait for that one to exit first."""
    from standfast.processes.keeper import AddressKeeper
    from standfast.runtime.keeper.address_keeper_connection import HeldAddressesFile
    from standfast.runtime.keeper.address_keeper_process import AddressKeeperProcessRunner

    # Report readiness to systemd only after the slow imports above.
    # During an upgrade, the engine is restarted as soon as the address keeper is ready.
    # If both daemons loaded at the same time, they would take too much CPU from this host's services.
    local_host.notify_systemd_ready()
    with (startup.paths.run_dir / "keeper.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        log = SubsystemLogger(startup.config.logging, "CRM")
        for report in _lock_memory_and_raise_priority("address keeper", startup):
            log.report(report)
        log.output.start_writer_thread()  # Otherwise the first log line would start it, in the middle of a takeover.
        keeper = AddressKeeper(_peer_addresses(startup), HeldAddressesFile(startup.paths.run_dir).read())
        paths, is_embedded = startup.paths, startup.config.own.engine == "embedded"
        host = AddressKeeperProcessRunner(
            keeper, paths.run_dir, log.report, hears_engine=is_embedded, ends_when_idle=paths.ends_when_idle
        )

        async def serve() -> bool:
            asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, log.reopen)
            return await host.run()

        is_idle = asyncio.run(run_then_disarm_signals(serve()))
        log.close()
    return KEEPER_IDLE_EXIT_CODE if is_idle else 0


def _start_keeper(paths: NodePaths) -> None:
    """Spawn the address keeper process, because none is running. It gets its own session, so that it outlives the manager."""
    command = [sys.executable, sys.argv[0], "keeper", "--config", str(paths.config)]
    command += ["--run-dir", str(paths.run_dir), "--state-dir", str(paths.state_dir), "--ends-when-idle"]
    environment = {name: value for name, value in os.environ.items() if name != "NOTIFY_SOCKET"}
    subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, start_new_session=True)


def _run_manager(startup: StartupConfig) -> int:
    """Run the manager, which handles the CIB, scheduling, resources and the local API, until it is stopped."""
    from standfast.runtime.manager.engine_connection import EngineConnection, connect_to_engine_before_imports

    place = (
        connect_to_engine_before_imports(startup.paths.run_dir) if supervisor.has_restart_marker(startup.paths.run_dir) else None
    )
    # Raise the manager's priority early. The helper processes forked below still start with normal priority.
    raise_process_priority()
    left, runner, planner = _fork_helpers_of_manager(startup.paths)

    from standfast.processes.manager import ManagerEventRouter
    from standfast.runtime.agents.agent_runner import read_orphaned_operations
    from standfast.runtime.engine.orderly_restart import take_manager_returns_marker
    from standfast.runtime.keeper.address_keeper_connection import KeeperConnection
    from standfast.runtime.manager.manager_process import ManagerProcessRunner, read_journal

    gc.freeze()  # The modules live forever, so the garbage collector need not scan them again.
    take_manager_returns_marker(startup.paths.run_dir)  # Remove a stale marker that a crashed manager may have left.
    boot = uuid.uuid4()
    log = SubsystemLogger(startup.config.logging, "CRM")
    settings = _node_settings(startup, str(boot), read_orphaned_operations(left), log.report)
    _settle_secrets(startup, log.report, is_node_started=settings.is_node_started)
    cib_copy = _build_cib_file_copy(startup, log.report)
    if cib_copy is not None and not settings.is_node_started:
        cib_copy.apply_pcs_restore_or_destroy()
    node = ManagerEventRouter(settings, read_journal(startup.paths.state_dir, startup.node.id, boot.int >> 64))
    for report in startup.config.notices if startup.config.own.engine != "embedded" else ():
        log.report(report)
    cluster_layer = connect_to_cluster_layer(startup, log.report, log.reopen, settings.admin_gid)
    manager = ManagerProcessRunner(
        node,
        startup.paths.run_dir,
        startup.paths.state_dir,
        planner,
        runner,
        cluster_layer,
        KeeperConnection(startup.paths.run_dir, log.report, lambda: _start_keeper(startup.paths)),
        log.report,
        settings.admin_gid,
        passes_on_membership=startup.config.own.engine != "embedded",
        proof_command=_failover_rehearsal_command(startup.paths),
        cib_copy=cib_copy,
    )

    async def serve() -> ExitManager:
        asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, log.reopen)
        supervisor.install_restart_handler(startup.paths.run_dir)
        local_host.notify_systemd_ready()
        return await manager.run()

    last = asyncio.run(run_then_disarm_signals(serve()))
    if last.exit_code == 0:
        local_host.remove_node_started_marker(startup.paths.run_dir)
    if isinstance(cluster_layer, EngineConnection):
        cluster_layer.wait_for_engine_unit_to_end()
    log.close()
    if place is not None:
        place.close()
    # The unit starts the manager again only after a failure.
    return EXIT_TEMPORARY_FAILURE if take_manager_returns_marker(startup.paths.run_dir) else last.exit_code


def _fork_helpers_of_manager(paths: NodePaths) -> tuple[Path, AgentRunner, SchedulerConnection]:
    """Fork the processes for agents and for plans. Return the folder of orphaned operations, and the connection to each.

    Each is forked as soon as its own modules are loaded. A helper would otherwise keep the original of every page that the
    manager writes to, also of modules that the helper never uses.
    """
    from standfast.runtime.agents.agent_runner import FOLDER, fork_agent_runner

    prepare_memory_for_fork()
    runner = fork_agent_runner(paths.run_dir / FOLDER)

    from standfast.host.scheduler_input_links import PACEMAKER_INPUT_FOLDER
    from standfast.runtime.manager.scheduler_process import fork_scheduler_process

    link_folder = PACEMAKER_INPUT_FOLDER if paths.state_dir == HOST_STATE_DIR else None
    prepare_memory_for_fork()
    return paths.run_dir / FOLDER, runner, fork_scheduler_process(paths.state_dir / "pengine", link_folder)


def _cluster_identity_digest_file(startup: StartupConfig) -> ClusterIdentityFile | None:
    """Return the file that the daemons use to detect that the cluster was destroyed and recreated.

    The file holds a digest of the cluster's name and key. Return None if the node runs with a custom state directory, because
    such a node must leave the host's default files alone.
    """
    if startup.paths.state_dir != HOST_STATE_DIR:
        return None
    totem = startup.config.totem
    return ClusterIdentityFile(
        startup.paths.state_dir, Path(local_files.SYSTEM_SHADOW_FOLDER, "cib.xml"), totem.cluster_name, Path(totem.keyfile)
    )


def _settle_secrets(
    startup: StartupConfig, on_report: Callable[[Report], None], *, is_removed: bool = False, is_node_started: bool = False
) -> None:
    """Decide whether the secrets on this host belong to its cluster. Call this when a manager starts, and after a removal."""
    from standfast.host.secret_ledger import SecretLedger

    ledger = SecretLedger(startup.paths.state_dir)
    stamp = None if is_node_started else _cluster_identity_digest_file(startup)
    try:
        if stamp is not None and (is_removed or stamp.is_cluster_destroyed()):
            if report := ledger.set_all_aside():
                on_report(report)
        elif stamp is not None and stamp.has_changed():
            ledger.forget_versions()
        if startup.config.own.engine == "embedded":
            ledger.adopt_earlier_secrets(was_member=(startup.paths.state_dir / JOURNAL_FILE_NAME).exists())
    except OSError as fault:
        on_report(warning("secret.not-stored", "this host's secrets cannot be put in order", str(fault), "repair the disk"))


def _build_cib_file_copy(startup: StartupConfig, on_report: Callable[[Report], None]) -> CibFileCopy | None:
    from standfast.runtime.manager.cib_file_copy import CibFileCopy

    stamp = _cluster_identity_digest_file(startup)
    return None if stamp is None else CibFileCopy(stamp, startup.paths.state_dir / JOURNAL_FILE_NAME, on_report)


def _engine_restart_wait_ms(config: ClusterConfig) -> int:
    """Return how long the manager waits for its engine process to come back, or 0 with Corosync or etcd.

    The engine overrides this time while other members rely on this node to step down (engine/engine_outage.py).
    """
    return (
        max(ENGINE_RESTART_WAIT_MS_MIN, config.failure_timeout_ms_max, config.tolerated_node_silence_ms)
        if config.own.engine == "embedded"
        else 0
    )


def _failover_rehearsal_command(paths: NodePaths) -> tuple[str, ...]:
    return "env", f"STANDFAST_RUN_DIR={paths.run_dir}", sys.executable, sys.argv[0], "rehearse", "--proof", str(paths.config)


def _node_settings(
    startup: StartupConfig,
    boot_id: str,
    inherited_operations: tuple[InheritedOperation, ...],
    on_report: Callable[[Report], None],
) -> ManagerStartupSettings:
    from standfast.executor.load_throttling import ACTION_LIMIT_VARIABLE, parse_action_limit
    from standfast.processes.manager import ManagerStartupSettings
    from standfast.runtime.manager.finished_claims import read_finished_claims

    return ManagerStartupSettings(
        id=startup.node.id,
        name=startup.name,
        boot=boot_id,
        cluster_name=startup.config.totem.cluster_name,
        parallel_max=2 * (os.cpu_count() or 1),
        admin_gid=local_host.group_id(local_host.ADMIN_GROUP),
        left_operations=inherited_operations,
        agents=_agent_settings(startup),
        is_node_started=local_host.has_node_started_marker(startup.paths.run_dir),
        finished_claims=read_finished_claims(startup.paths.run_dir),
        has_encrypted_links=startup.config.own.engine == "embedded",
        engine_grace_ms=_engine_restart_wait_ms(startup.config),
        configured_nodes=tuple(build_configured_nodes(startup).names.items()),
        standby_at_start=local_host.standby_value_at_start(startup.paths.run_dir, os.environ, on_report),
        own_action_limit=parse_action_limit(os.environ.get(ACTION_LIMIT_VARIABLE, "")),
    )


def connect_to_cluster_layer(
    startup: StartupConfig, on_report: Callable[[Report], None], reopen_logs: Callable[[], None], admin_gid: int | None
) -> ClusterLayerConnection:
    """Create the manager's connection to the cluster layer, which is the embedded engine, Corosync or etcd.

    Raise Refused if a required setting is missing.
    """
    if startup.config.own.engine == "embedded":
        from standfast.runtime.manager.engine_connection import EngineConnection

        return EngineConnection(startup.paths.run_dir, on_report)
    from standfast.runtime.other_engines.provider_connection import EngineSocketServer, OutageTolerantConnection

    folder = startup.paths.state_dir / "engine"
    make_folder(folder)
    tools = EngineSocketServer(startup.paths.run_dir, reopen_logs, admin_gid)
    nodes = build_configured_nodes(startup)
    if startup.config.own.engine == "etcd":
        from standfast.runtime.other_engines.etcd_client import EtcdClient, EtcdCredentials
        from standfast.runtime.other_engines.etcd_connection import EtcdConnection

        etcd = startup.config.own.etcd
        access = EtcdCredentials(etcd.ca_file, etcd.cert_file, etcd.key_file, etcd.user, etcd.password_file)
        endpoints = [EtcdClient(url, access, on_report) for url in etcd.endpoints]
        store = EtcdConnection(nodes, endpoints, etcd.prefix, etcd.ttl_s, folder, os.urandom, tools, on_report)
        return OutageTolerantConnection(store, "etcd", nodes)
    from standfast.runtime.other_engines.corosync_connection import CorosyncConnection

    corosync = CorosyncConnection(nodes, startup.config.own.lease_given_ms, folder, tools, on_report)
    return OutageTolerantConnection(corosync, "Corosync", nodes)


def build_configured_nodes(startup: StartupConfig) -> ConfiguredNodes:
    """Return the node list of corosync.conf in the form that the Corosync and etcd connections use."""
    nodes = startup.config.nodelist
    return ConfiguredNodes(
        cluster_name=startup.config.totem.cluster_name,
        local=startup.node.id,
        transport=startup.config.totem.transport,
        names={node.id: startup.name if node.id == startup.node.id else node.name for node in nodes},
        votes={node.id: node.votes for node in nodes},
        addresses={node.id: tuple(address for _, address in node.addresses) for node in nodes},
    )


def _peer_addresses(startup: StartupConfig) -> tuple[str, ...]:
    """Return the IP addresses of the other cluster nodes.

    The address keeper probes neighbours to test whether this node is cut off from the network. It leaves out cluster nodes,
    because a node that does not answer may simply have failed.
    """
    others = (node for node in startup.config.nodelist if node.id != startup.node.id and not node.is_witness)
    return tuple(address for node in others for _, address in node.addresses if not is_host_name(address))


def _agent_settings(startup: StartupConfig) -> Settings:
    """Return the environment settings for resource agents: the path to Standfast's tools, the run directory and logging."""
    from standfast.executor.agent_environment import Settings

    commands = Path(sys.argv[0]).resolve().parent
    tools = str(tools_folder_for_agents(commands))
    target = startup.config.logging.target
    return Settings(
        startup.name,
        path=f"{tools}:{commands}:{Settings(startup.name).path}",
        sbin_dir=tools,
        own_fence_agents=tuple((name, str(commands / name)) for name in OWN_FENCE_AGENTS if (commands / name).exists()),
        log_facility=target.syslog_facility if target.to_syslog else "none",
        log_file=target.logfile if target.to_logfile else "",
        debug=target.debug != "off",
        extra=(("STANDFAST_RUN_DIR", str(startup.paths.run_dir)), *variables_for_agents(os.environ, read_environment_files())),
    )


def _engine_config(startup: StartupConfig, keys: KeyRing) -> EngineConfig:
    """Build the embedded engine's settings from corosync.conf."""
    from standfast.engine.embedded.engine_settings import EngineConfig, timeouts_from_config

    config = startup.config
    times = timeouts_from_config(config)
    if supervisor.has_restart_marker(startup.paths.run_dir):
        times = replace(times, manager_start_ms=times.manager_silence_ms)
    return EngineConfig(
        cluster_name=config.totem.cluster_name,
        local=startup.node.id,
        nodes=engine_nodes_from_config(config),
        keys=keys,
        quorum=quorum_settings(config.quorum),
        times=times,
        mtu_bytes=max(512, config.totem.netmtu - UDP_HEADERS_BYTES) if config.totem.netmtu else 1400,
        priorities=tuple(link.priority for link in config.totem.links),
        transport=config.totem.transport,
        cmap=cmap_keys(config, startup.node),
        host_name=startup.name,
    )


def engine_nodes_from_config(config: ClusterConfig) -> tuple[EngineNode, ...]:
    """Convert the node list of corosync.conf to the engine's node records."""
    from standfast.engine.engine_effects import NodeConfig as EngineNode

    return tuple(
        EngineNode(node.id, node.name, _node_addresses_by_link(config, node), node.votes, node.is_witness)
        for node in config.nodelist
    )


def _config_source(startup: StartupConfig) -> CorosyncConfFile:
    """Return the object through which the engine reloads corosync.conf, or parses a proposed replacement for it."""
    from standfast.runtime.engine.corosync_conf_reload import CorosyncConfFile

    path = startup.paths.config

    def load(text: str) -> ClusterConfig:
        return (
            parse_config(text.encode(), str(path), resolve_host_name, local_source_address)
            if text
            else local_host.load_config(path)
        )

    return CorosyncConfFile(path, load, lambda config: (engine_nodes_from_config(config), quorum_settings(config.quorum)))


def _lock_memory_and_raise_priority(process: str, startup: StartupConfig) -> tuple[Report, ...]:
    system = startup.config.system
    return local_host.lock_memory_and_raise_priority(process, real_time=system.sched_rr, may_leave_cgroup=system.may_leave_cgroup)


def _quorum_device_factory(startup: StartupConfig) -> QuorumDeviceFactory | None:
    """Return a factory for the connection to the quorum device, or None if the cluster does not use one."""
    device = startup.config.quorum.device
    if device is None or not device.is_usable:
        return None
    return _openstack_device_factory(startup, device) if device.model == "openstack" else _qnetd_device_factory(startup, device)


def _openstack_device_factory(startup: StartupConfig, device: DeviceConfig) -> QuorumDeviceFactory:
    from standfast.openstack.third_vote_lock import LockSettings, NeutronLockArbiter
    from standfast.runtime.cloud_worker_connection import NeutronQuorumDevice

    given = dict(device.settings)
    where = given["openstack.cloud"], given["openstack.network"], given["openstack.address"]
    life = f"{startup.config.totem.cluster_name}:{os.urandom(8).hex()}"
    arbiter = NeutronLockArbiter(LockSettings(*where, hold_ms=int(given.get("openstack.hold", 15_000))), startup.name, life)
    return partial(NeutronQuorumDevice, arbiter)


def _qnetd_device_factory(startup: StartupConfig, device: DeviceConfig) -> QuorumDeviceFactory:
    from standfast.engine.quorum.qnetd_messages import parse_tie_breaker
    from standfast.engine.quorum.qnetd_session import ClientIdentity, TlsMode
    from standfast.runtime.engine.qnetd_connection import QnetdConnection, QnetdServerSettings

    given = {path.removeprefix("net."): value for path, value in device.settings}
    modes: dict[str, TlsMode] = {"off": "off", "required": "required"}
    identity = ClientIdentity(
        startup.config.totem.cluster_name,
        startup.node.id,
        modes.get(given.get("tls", ""), "on"),
        parse_tie_breaker(given.get("tie_breaker", "lowest")),
        keeps_active=given.get("keep_active_partition_tie_breaker", "on") in ("on", "yes"),
        config_version=startup.config.totem.config_version,
    )
    family = {"4": socket.AF_INET, "6": socket.AF_INET6}.get(given.get("force_ip_version", "0"), socket.AF_UNSPEC)
    connect_ms = int(given.get("connect_timeout", 3_000))
    server = QnetdServerSettings(given["host"], int(given.get("port", 5403)), family, connect_ms, device.timeout_ms)
    return partial(QnetdConnection, identity, server)


def _run_daemon_in_child(run: Callable[[StartupConfig], int], startup: StartupConfig) -> int:
    """Run a daemon in a child of the supervisor, and return its exit code.

    Startup errors are logged, because there may be no terminal.

    The configuration file is read again, because it may have changed since the supervisor started. If the file has become
    invalid, the supervisor's copy (`startup`) is used. That copy is also used if it was read only moments ago, because parsing
    the file again would un-share a megabyte of memory from the supervisor.
    """
    if time.monotonic() > startup.read_s + CACHED_CONFIG_AGE_S_MAX:
        with contextlib.suppress(Refused):
            startup = load_startup_config(startup.paths)
    try:
        return run(startup)
    except Refused as refusal:
        log = SubsystemLogger(startup.config.logging, "MAIN")
        for report in refusal.reports:
            log.report(report)
        log.close()
        return EXIT_NO_RESTART if refusal.exit_code == EXIT_CONFIG else 1


def _node_addresses_by_link(config: ClusterConfig, node: NodeConfig) -> tuple[Address | None, ...]:
    # Skip node addresses that are still unresolved host names. The engine retries their lookup later.
    by_link = {link: address for link, address in node.addresses if not is_host_name(address)}
    links = max((link for member in config.nodelist for link, _ in member.addresses), default=0) + 1
    return tuple((by_link[link], config.port(link)) if link in by_link else None for link in range(links))


def _read_saved_state(folder: Path) -> dict[str, bytes]:
    """Return the state files that the previous engine process saved, by name. Incomplete `.new` files are skipped."""
    return {
        path.name: path.read_bytes()[:ENGINE_STATE_BYTES_MAX]
        for path in sorted(folder.iterdir())
        if path.is_file() and path.suffix != ".new"
    }


def parse_daemon_arguments(subcommand: str, argv: list[str]) -> NodePaths:
    """Parse a daemon's command line into its file locations and options. Exit after --help, or if the line is invalid.

    argparse is not used, because it would stay in the memory of every daemon, together with the compression libraries.
    """
    options = (*_COMMON_OPTIONS, *_OPTIONS_BY_DAEMON.get(subcommand, ()))
    try:
        given = parse_options(argv, options)
    except Refused as refusal:
        _print_reports(subcommand, *refusal.reports)
        sys.exit(EXIT_INVALID_COMMAND_LINE)
    if given.rest:
        _print_reports(subcommand, error("node.usage", f"unexpected argument {given.rest[0]!r}", "", "--help lists the options"))
        sys.exit(EXIT_INVALID_COMMAND_LINE)
    if "help" in given:
        sys.stdout.write(f"usage: standfast {subcommand} [OPTIONS]\n\n")
        for each in options:
            names = ", ".join(f"-{name}" if len(name) == 1 else f"--{name}" for name in each.names)
            sys.stdout.write(f"  {f'{names} {each.value}':20} {each.text}\n")
        sys.exit(0)
    return NodePaths(
        Path(given.value("config", local_files.CONFIG_FILE)),
        Path(given.value("run-dir", local_files.RUN_DIR)),
        Path(given.value("state-dir", local_files.STATE_DIR)),
        ends_when_idle="ends-when-idle" in given,
        is_supervised="supervised" in given,
    )
