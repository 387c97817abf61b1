"""Connects the address keeper to its runtime, and runs it."""

from __future__ import annotations

import asyncio
import fcntl
import signal

from standfast.config.nodelist import is_host_name
from standfast.processes.keeper import AddressKeeper
from standfast.runtime import local_host
from standfast.runtime.keeper.address_keeper_connection import HeldAddressesFile
from standfast.runtime.keeper.address_keeper_process import AddressKeeperProcessRunner
from standfast.runtime.late_signals import run_then_disarm_signals
from standfast.runtime.logs import SubsystemLogger
from standfast.runtime.node_start import (
    StartupConfig,
    lock_memory_and_raise_priority,
)


def run_keeper(startup: StartupConfig) -> bool:
    """Run the address keeper until it is stopped, and return True if it ended because it was idle.

    If another keeper is running, wait for that one to exit first.
    """
    # Report readiness to systemd only after the slow imports of this module.
    # During an upgrade, the engine is restarted as soon as the address keeper is ready.
    # If both daemons loaded at the same time, they would take too much CPU from this host's services.
    local_host.notify_systemd_ready()
    with (startup.paths.run_dir / "keeper.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        log = SubsystemLogger(startup.config.logging, "CRM")
        for report in lock_memory_and_raise_priority("address keeper", startup):
            log.report(report)
        log.output.start_writer_thread()  # Otherwise the first log line would start it, in the middle of a takeover.
        keeper = AddressKeeper(_peer_addresses(startup), HeldAddressesFile(startup.paths.run_dir).read())
        paths = startup.paths
        host = AddressKeeperProcessRunner(keeper, paths.run_dir, log.report, ends_when_idle=paths.ends_when_idle)

        async def serve() -> bool:
            asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, log.reopen)
            return await host.run()

        is_idle = asyncio.run(run_then_disarm_signals(serve()))
        log.close()
    return is_idle


def _peer_addresses(startup: StartupConfig) -> tuple[str, ...]:
    """Return the IP addresses of the other cluster nodes.

    The address keeper probes neighbours to test whether this node is cut off from the network. It leaves out cluster nodes,
    because a node that does not answer may simply have failed.
    """
    others = (node for node in startup.config.nodelist if node.id != startup.node.id and not node.is_witness)
    return tuple(address for node in others for _, address in node.addresses if not is_host_name(address))
