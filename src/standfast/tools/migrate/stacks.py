"""Stops, starts and queries Pacemaker or Standfast on this host. Each stack is reached through its own command-line tools."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
import sys
import time
from enum import StrEnum
from pathlib import Path

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.exit_codes import EXIT_DISCONNECTED, EXIT_TIMEOUT
from standfast.base.report import Refused, error
from standfast.client.daemon_connection import Connection
from standfast.client.local_files import RUN_DIR, STATE_DIR, SYSTEM_SHADOW_FOLDER
from standfast.config.cluster_config import ClusterConfig
from standfast.host import secret_files
from standfast.host.local_processes import pids_by_process_name
from standfast.host.node_lock import is_node_running
from standfast.host.system_calls import spawn_in_new_session
from standfast.host.unit_overrides import PACEMAKER_DROP_IN_NAME, RUNTIME_DROP_IN_DIR, cluster_controlled_units, write_drop_in
from standfast.shell.hosts import node_services
from standfast.tools.migrate.control_group import free_pacemakers_control_group

TOOL_TIMEOUT_S = 60.0
"""The time limit for one call of a cluster tool such as cibadmin.

It is generous because Pacemaker's tools block until a coordinator (DC) is elected, which takes 20 s.
"""
_SAFE_XML_PARSER = etree.XMLParser(resolve_entities=False, no_network=True, huge_tree=True)


class BootPart(StrEnum):
    """A part of a cluster stack that can be enabled at boot on its own."""

    CLUSTER_LAYER = "cluster-layer"
    MANAGER = "manager"


class ClusterStack:
    """Base class for controlling Pacemaker or Standfast on this host during a migration. Every method is safe to repeat."""

    title = ""
    tools = ""
    """The folder of the stack's command-line tools."""

    def __init__(self, config: ClusterConfig) -> None:
        self._config = config
        self._keeps_corosync = config.own.engine == "corosync"

    def is_running(self) -> bool:
        """Return True if the stack's resource manager runs on this host."""
        raise NotImplementedError

    def stop(self) -> None:
        """Stop the stack's daemons. In maintenance mode, resources keep running."""
        raise NotImplementedError

    def start(self) -> None:
        """Start the stack's daemons."""
        raise NotImplementedError

    def units(self) -> dict[str, BootPart]:
        """Return the stack's systemd units, in start order."""
        raise NotImplementedError

    def parts_started_at_boot(self) -> set[BootPart] | None:
        """Return the parts whose units are enabled, or None if this host has no such units."""
        if not node_services.has_systemd():
            return None
        states = [
            (part, node_services.run_systemctl("is-enabled", unit, is_quiet=True)[1]) for unit, part in self.units().items()
        ]
        if not any(part is BootPart.MANAGER and state in ("enabled", "enabled-runtime", "disabled") for part, state in states):
            return None
        return {part for part, state in states if state == "enabled"}

    def set_start_at_boot(self, parts: set[BootPart]) -> None:
        """Enable the units of `parts`, and disable the others, which Debian's packages enable when they are installed."""
        for unit, part in self.units().items():
            # pacemaker.service requires corosync.service, so an enabled manager has always started its cluster layer too.
            is_wanted = part in parts or BootPart.MANAGER in parts
            node_services.control_systemd_unit("enable" if is_wanted else "disable", unit)

    def _start_units(self) -> None:
        for unit in self.units():
            node_services.control_systemd_unit("start", unit)

    def state_files(self) -> list[Path]:
        """Return the files in which this cluster stack stores its configuration between runs."""
        raise NotImplementedError

    def load(self, cib: Element) -> None:
        """Replace the running cluster's configuration."""
        raise NotImplementedError

    def cib(self) -> Element:
        return parse_cib(self.call("cibadmin", "--query"), f"the answer of {self.title}")

    def node_name(self) -> str:
        return self.call("crm_node", "--name").decode(errors="replace").strip()

    def set_option(self, name: str, value: str) -> None:
        self.call("crm_attribute", "--type=crm_config", f"--name={name}", f"--update={value}")

    def delete_option(self, name: str) -> None:
        self.call("crm_attribute", "--type=crm_config", f"--name={name}", "--delete")

    def set_attribute(self, name: str, value: str) -> None:
        """Set a transient attribute of this node."""
        self.call("attrd_updater", f"--name={name}", f"--update={value}")

    def delete_attribute(self, name: str) -> None:
        self.call("attrd_updater", f"--name={name}", "--delete")

    def call(self, tool: str, *arguments: str, stdin: bytes = b"") -> bytes:
        """Run one of the stack's tools against the running cluster, and return its output. Raise Refused if it fails."""
        environment = {name: value for name, value in os.environ.items() if not name.startswith("CIB_")}
        command = [f"{self.tools}/{tool}", *arguments]
        what = f"{self.title}'s {tool} failed"
        try:
            done = subprocess.run(command, input=stdin, capture_output=True, env=environment, timeout=TOOL_TIMEOUT_S, check=False)
        except (OSError, subprocess.TimeoutExpired) as fault:
            raise Refused(error("migrate.tool", what, str(fault)), exit_code=EXIT_DISCONNECTED) from None
        if done.returncode != 0:
            why = " ".join(done.stderr.decode(errors="replace").split())
            raise Refused(error("migrate.tool", what, why), exit_code=EXIT_DISCONNECTED)
        return done.stdout


class Pacemaker(ClusterStack):
    """Controls Pacemaker and Corosync on this host during a migration.

    If Standfast is configured to run on top of Corosync, `stop` stops only Pacemaker.
    """

    title = "Pacemaker"
    tools = "/usr/sbin"

    def is_running(self) -> bool:
        return bool(pids_by_process_name("pacemaker-based"))

    def stop(self) -> None:
        # Once Standfast is installed, pacemaker.service and corosync.service refer to Standfast's own daemons.
        # So stop each of the two only if the real Pacemaker or Corosync process is running.
        if self.is_running():
            _stop_daemon("pacemakerd", "pacemaker.service")
        if pids_by_process_name("corosync") and not self._keeps_corosync:
            _stop_daemon("corosync", "corosync.service")

    def start(self) -> None:
        if node_services.has_systemd():
            _write_pacemaker_drop_ins()
            free_pacemakers_control_group()
            self._start_units()
            return
        if not pids_by_process_name("corosync"):
            self.call("corosync")
        if not pids_by_process_name("pacemakerd"):
            spawn_in_new_session([f"{self.tools}/pacemakerd"])

    def units(self) -> dict[str, BootPart]:
        device = {"corosync-qdevice.service": BootPart.CLUSTER_LAYER} if self._config.quorum.device is not None else {}
        return {"corosync.service": BootPart.CLUSTER_LAYER, **device, "pacemaker.service": BootPart.MANAGER}

    def state_files(self) -> list[Path]:
        return sorted(Path(SYSTEM_SHADOW_FOLDER).glob("cib*"))

    def load(self, cib: Element) -> None:
        # Replace only the configuration section, not the whole CIB.
        # Pacemaker would refuse a whole CIB whose `cib` element was written with a newer feature set than its own.
        self.call("cibadmin", "--replace", "--scope=configuration", "--xml-pipe", stdin=etree.tostring(cib))


class Standfast(ClusterStack):
    """Controls Standfast on this host during a migration.

    It calls the command-line tools of the installation that runs this code, which may be a source checkout.
    """

    title = "Standfast"
    tools = str(Path(sys.executable).parent)

    def is_running(self) -> bool:
        return bool(pids_by_process_name("sf-manager")) or is_node_running(Path(RUN_DIR))

    def stop(self) -> None:
        if not node_services.has_systemd():
            if self.is_running():
                node_services.stop_background_node()
            return
        for unit in ("standfast.service", "standfast-keeper.service", "standfast-engine.service"):
            if node_services.run_systemctl("is-active", unit, is_quiet=True)[1] not in ("inactive", "failed"):
                node_services.control_systemd_unit("stop", unit)

    def start(self) -> None:
        if node_services.has_systemd():
            self._start_units()
        elif not self.is_running():
            node_services.start_background_node()

    def units(self) -> dict[str, BootPart]:
        *layer, manager = node_services.UNITS_BY_ENGINE[self._config.own.engine]
        return dict.fromkeys(layer, BootPart.CLUSTER_LAYER) | {manager: BootPart.MANAGER}

    def state_files(self) -> list[Path]:
        return [*sorted(Path(STATE_DIR).glob("*")), *secret_files.FOLDER.glob(secret_files.VERSIONS_FOLDER)]

    def load(self, cib: Element) -> None:
        # Replace the whole CIB, not just its configuration section, so that the schema version of `cib` is kept.
        # Pacemaker must still accept that schema version if the user migrates back.
        operations: list[dict[str, object]] = [{"kind": "replace", "xml": etree.tostring(cib, encoding="unicode")}]
        # The history must arrive in the same change, before any probe. cibadmin cannot do that.
        for state in cib.iterfind("status/node_state"):
            xml = etree.tostring(state, encoding="unicode")
            operations.append({"kind": "modify", "scope": "status", "xml": xml, "allow_create": True})
        try:
            with Connection("manager", timeout_s=TOOL_TIMEOUT_S) as manager:
                manager.call("cib.apply", operations=operations, client="standfast-migrate")
        except Refused as refused:
            report = error("migrate.tool", "Standfast did not load the configuration", str(refused))
            raise Refused(report, exit_code=EXIT_DISCONNECTED) from None


def stored_pacemaker_cib() -> Element | None:
    """Return the CIB from Pacemaker's cib.xml, or None if there is none.

    A cib.xml without a signature file (cib.xml.sig) is ignored, because Pacemaker did not write it.
    """
    file = Path(SYSTEM_SHADOW_FOLDER, "cib.xml")
    if not (file.exists() and Path(f"{file}.sig").exists()):
        return None
    return parse_cib(file.read_bytes(), str(file))


def parse_cib(xml: bytes, origin: str) -> Element:
    """Parse a CIB. Raise Refused if the XML is damaged, or is no CIB."""
    try:
        root = etree.fromstring(xml, _SAFE_XML_PARSER)
    except etree.XMLSyntaxError as fault:
        raise Refused(error("migrate.cib", f"{origin} is not XML", str(fault))) from None
    if root.tag != "cib" or root.find("configuration/crm_config") is None:
        raise Refused(error("migrate.cib", f"{origin} is not a CIB"))
    return root


def _stop_daemon(name: str, unit: str) -> None:
    """Stop a daemon through systemd, or with SIGTERM on a host without systemd. Raise Refused if it does not exit."""
    if node_services.has_systemd():
        node_services.control_systemd_unit("stop", unit)
    else:
        for pid in pids_by_process_name(name):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGTERM)
    until_s = time.monotonic() + node_services.NODE_STOP_TIMEOUT_S
    while pids_by_process_name(name):
        if time.monotonic() > until_s:
            report = error("migrate.not-stopped", f"{name} is still running", "", "stop it, then repeat this command")
            raise Refused(report, exit_code=EXIT_TIMEOUT)
        time.sleep(0.1)


def _write_pacemaker_drop_ins() -> None:
    """Mark every systemd unit that the cluster has started as controlled by Pacemaker, by writing Pacemaker's drop-in file.

    Pacemaker writes that file only when it starts a unit. In a migration it takes over units that already run, so they would
    lack the file.
    """
    folder = Path(RUNTIME_DROP_IN_DIR)
    for unit in cluster_controlled_units(folder):
        write_drop_in(folder, unit, PACEMAKER_DROP_IN_NAME)
    node_services.run_systemctl("daemon-reload")
