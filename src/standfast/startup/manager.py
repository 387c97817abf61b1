"""Connects the manager to its runtime, and runs it."""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import sys
import uuid
from collections.abc import Callable
from pathlib import Path

from standfast.base.agent_names import OWN_FENCE_AGENTS
from standfast.base.exit_codes import EXIT_TEMPORARY_FAILURE
from standfast.base.report import Report
from standfast.config.cluster_config import ClusterConfig
from standfast.controller.node_effects import ExitManager
from standfast.executor.agent_environment import Settings
from standfast.executor.executor_effects import InheritedOperation
from standfast.executor.load_throttling import ACTION_LIMIT_VARIABLE, parse_action_limit
from standfast.processes.manager import ManagerEventRouter, ManagerStartupSettings
from standfast.runtime import local_host, supervisor
from standfast.runtime.agents.agent_runner import read_orphaned_operations
from standfast.runtime.engine.orderly_restart import take_manager_returns_marker
from standfast.runtime.journal_file import JOURNAL_FILE_NAME, make_folder
from standfast.runtime.keeper.address_keeper_connection import KeeperConnection
from standfast.runtime.late_signals import run_then_disarm_signals
from standfast.runtime.local_host import (
    read_environment_files,
    tools_folder_for_agents,
    variables_for_agents,
)
from standfast.runtime.logs import SubsystemLogger
from standfast.runtime.manager.cib_file_copy import CibFileCopy
from standfast.runtime.manager.cluster_layer_connection import ClusterLayerConnection, ConfiguredNodes
from standfast.runtime.manager.engine_connection import EngineConnection
from standfast.runtime.manager.finished_claims import read_finished_claims
from standfast.runtime.manager.manager_process import ManagerProcessRunner, read_journal
from standfast.runtime.node_start import (
    NodePaths,
    StartupConfig,
)
from standfast.startup.manager_helpers import ManagerHelpers
from standfast.startup.node_files import cluster_identity_file, settle_secrets

ENGINE_RESTART_WAIT_MS_MIN = 1000
"""The shortest time that the manager waits for its engine process to restart.

The other nodes wait equally long before they declare this node lost (`restart_ms` in engine_settings.py).
"""


def run_manager(startup: StartupConfig, helpers: ManagerHelpers) -> int:
    """Run the manager, which handles the CIB, scheduling, resources and the local API, until it is stopped."""
    take_manager_returns_marker(startup.paths.run_dir)  # Remove a stale marker that a crashed manager may have left.
    boot = uuid.uuid4()
    log = SubsystemLogger(startup.config.logging, "CRM")
    settings = _node_settings(startup, str(boot), read_orphaned_operations(helpers.orphans_folder), log.report)
    settle_secrets(startup, log.report, is_node_started=settings.is_node_started)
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
        helpers.planner,
        helpers.runner,
        cluster_layer,
        KeeperConnection(startup.paths.run_dir, log.report, lambda: _start_keeper(startup.paths)),
        log.report,
        settings.admin_gid,
        passes_on_membership=startup.config.own.engine != "embedded",
        proof_command=_failover_rehearsal_command(startup.paths),
        cib_copy=cib_copy,
        config_file=startup.paths.config,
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
    # The unit starts the manager again only after a failure.
    return EXIT_TEMPORARY_FAILURE if take_manager_returns_marker(startup.paths.run_dir) else last.exit_code


def _start_keeper(paths: NodePaths) -> None:
    """Spawn the address keeper process, because none is running. It gets its own session, so that it outlives the manager."""
    command = [sys.executable, sys.argv[0], "keeper", "--config", str(paths.config)]
    command += ["--run-dir", str(paths.run_dir), "--state-dir", str(paths.state_dir), "--ends-when-idle"]
    environment = {name: value for name, value in os.environ.items() if name != "NOTIFY_SOCKET"}
    subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, start_new_session=True)


def _build_cib_file_copy(startup: StartupConfig, on_report: Callable[[Report], None]) -> CibFileCopy | None:
    stamp = cluster_identity_file(startup)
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
    process_id: str,
    inherited_operations: tuple[InheritedOperation, ...],
    on_report: Callable[[Report], None],
) -> ManagerStartupSettings:
    return ManagerStartupSettings(
        id=startup.node.id,
        name=startup.name,
        boot=process_id,
        cluster_name=startup.config.totem.cluster_name,
        parallel_max=2 * (os.cpu_count() or 1),
        random_bytes=os.urandom,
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


def _agent_settings(startup: StartupConfig) -> Settings:
    """Return the environment settings for resource agents: the path to Standfast's tools, the run directory and logging."""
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


def connect_to_cluster_layer(
    startup: StartupConfig, on_report: Callable[[Report], None], reopen_logs: Callable[[], None], admin_gid: int | None
) -> ClusterLayerConnection:
    """Create the manager's connection to the cluster layer, which is the embedded engine, Corosync or etcd.

    Raise Refused if a required setting is missing.
    """
    if startup.config.own.engine == "embedded":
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
