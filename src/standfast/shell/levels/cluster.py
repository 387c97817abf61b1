"""`crm cluster` controls the cluster's services and membership. `crm site` grants and revokes tickets manually."""

from __future__ import annotations

import os
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from standfast.base.durations import parse_ms
from standfast.base.report import Refused, Report, error
from standfast.client.daemon_connection import Connection
from standfast.client.local_files import RUN_DIR
from standfast.host.node_lock import is_node_running, refuse_if_remote_daemon_runs
from standfast.shell.command_context import run_tool
from standfast.shell.command_table import (
    ALL_NODES_OPTION,
    Arity,
    CommandCall,
    Level,
    command,
    exactly_one,
    one_or_more,
    parse_command_options,
    usage_error,
)
from standfast.shell.hosts import node_services, other_nodes
from standfast.shell.hosts.node_services import control_systemd_unit, run_systemctl, systemd_units
from standfast.shell.hosts.other_nodes import is_engine_running, run_command_on_nodes, selected_nodes_and_local_name
from standfast.shell.hosts.ssh_logins import without_user
from standfast.shell.levels.corosync import CorosyncLevel, require_host_in_a_cluster

if TYPE_CHECKING:
    from standfast.shell.crmsh_options import SbdArguments


STARTUP_WAIT_S = 60
STARTUP_WAIT_S_MAX = 86_400
REKEY_PROPAGATION_TIMEOUT_S = 3.0
DISKLESS_SBD_NODES_MIN = 3
"""The fewest nodes with which diskless SBD works. A majority must remain after one node is lost."""
_JOIN_USAGE = "join [--replace] [--yes] [FILE]\njoin [--replace] [--yes] -c MEMBER"
_ACTIONS_WITHOUT_SYSTEMD = {"start": node_services.start_background_node, "stop": node_services.stop_background_node}

_TICKET_OPTIONS = {
    "grant": ("--grant", "--force"),
    "revoke": ("--revoke", "--force"),
    "standby": ("--standby",),
    "activate": ("--activate",),
    "show": ("--info",),
    "time": ("--get-attr", "last-granted"),
    "delete": ("--cleanup", "--force"),
}


class ClusterLevel(Level):
    """The `cluster` level, which manages the hosts' files and services. It reaches other hosts over ssh."""

    name = "cluster"

    @command("status", "show whether this node's services run, and the links")
    def do_status(self, _call: CommandCall) -> bool:
        """Print the state of this node's services, followed by the link status from `corosync-cfgtool -s`."""
        require_host_in_a_cluster()
        is_running = is_engine_running()
        if node_services.has_systemd():
            self.output.write("Name                      Active     Enabled")
            for unit in systemd_units():
                active, enabled = (run_systemctl(verb, unit, is_quiet=True)[1] for verb in ("is-active", "is-enabled"))
                self.output.write(f"{unit:<25} {active or 'unknown':<10} {enabled or 'unknown'}")
        elif is_running:
            self.output.write("`standfast node` runs (there is no systemd here)")
        else:
            self.output.write("`standfast node` does not run, and there is no systemd here: crm cluster start")
            return False
        self.output.write("")
        return CorosyncLevel(self.session).do_status(CommandCall("status", ()))

    @command(
        "start [--all|NODE...]", "start the services of this node, or of others", completes=("node",), options=ALL_NODES_OPTION
    )
    def do_start(self, call: CommandCall) -> bool:
        """Start the cluster's services unless they are running. If the manager hangs, replace it."""
        if call.words:
            return self._run_on_nodes("start", call)
        from standfast.host.host_interfaces import local_link_problems
        from standfast.shell.health_checks import state_directory_disk_faults
        from standfast.shell.hosts.next_boot_checks import units_not_enabled

        refuse_if_remote_daemon_runs(Path(RUN_DIR))
        if not node_services.hung_manager_pid():  # A hung manager would never finish stopping.
            node_services.wait_if_node_is_stopping()
        is_running = all(run_systemctl("is-active", unit, is_quiet=True)[0] == 0 for unit in systemd_units())
        if node_services.hung_manager_pid():
            self._replace_hung_manager()
        elif is_running or (not node_services.has_systemd() and (is_engine_running() or is_node_running(Path(RUN_DIR)))):
            self.output.info("The cluster stack already started on this node")
        else:
            self._control_systemd_units("start", systemd_units())
        self.output.print_reports((*state_directory_disk_faults(), *local_link_problems(), *units_not_enabled()))
        return True

    @command(
        "stop [--all|NODE...]",
        "stop the services of this node, or of others: their resources move away first",
        completes=("node",),
        destructive=True,
        options=ALL_NODES_OPTION,
    )
    def do_stop(self, call: CommandCall) -> bool:
        """Stop the cluster's services in reverse start order. It is not an error if they are already stopped."""
        return self._run_on_nodes("stop", call) if call.words else self._stop_local_node()

    @command(
        "restart [--all|NODE...]",
        "stop and start the services of this node, or of others one at a time",
        completes=("node",),
        destructive=True,
        options=ALL_NODES_OPTION,
    )
    def do_restart(self, call: CommandCall) -> bool:
        return (
            self._run_on_nodes("restart", call)
            if call.words
            else self._stop_local_node() and self._control_systemd_units("start", systemd_units())
        )

    @command(
        "roll [NODE...] [--reboot] [--timeout 30m] [--plan|--yes]\nroll status|resume|cancel\nroll drain|return",
        "patch one host at a time: hand its services over, run its hook, reboot it, and wait until it could take over",
        completes=("node",),
        destructive=True,
        notes=(
            "The host with the fewest services goes first, and that of a database's primary last. "
            "Each host runs its own /etc/standfast/roll-hook, if it has one. "
            "The roll stops at the first failure, and continues while this host reboots."
        ),
        options={
            "--reboot": "reboot each host after its hook",
            "--timeout 30m": "stop the roll if one step takes longer",
            "--plan": "only show the order of the hosts, and what would move",
            "--yes": "do not ask",
            "status": "show how far the roll has come",
            "resume": "continue after you have mended a failure, or watch a roll that is running",
            "cancel": "end the roll; a host whose hook has begun stays in standby",
            "drain, return": "take this host out of service, and back, for a tool that patches the host itself",
        },
    )
    def do_roll(self, call: CommandCall) -> bool:
        from standfast.shell.hosts.roll_command import roll

        return roll(self.session, call.words, self.table["roll"].usage.replace("\n", ", or "))

    @command(
        "enable [--now] [--all|NODE...]",
        "start services at boot; --now: also start them now",
        completes=("node",),
        options=ALL_NODES_OPTION,
    )
    def do_enable(self, call: CommandCall) -> bool:
        if call.words not in ((), ("--now",)):
            return self._run_on_nodes("enable", call)
        return self._control_systemd_units("enable", systemd_units()) and (
            not call.words or self._control_systemd_units("start", systemd_units())
        )

    @command(
        "disable [--now] [--all|NODE...]",
        "do not start services at boot; --now: also stop them now",
        completes=("node",),
        destructive=True,
        options=ALL_NODES_OPTION,
    )
    def do_disable(self, call: CommandCall) -> bool:
        if call.words not in ((), ("--now",)):
            return self._run_on_nodes("disable", call)
        return self._control_systemd_units("disable", systemd_units()) and (not call.words or self._stop_local_node())

    def _replace_hung_manager(self) -> None:
        if pid := node_services.hung_manager_pid():
            from standfast.shell.hosts.startup_wait import wait_until_joined

            node_services.kill_hung_manager(pid)
            wait_until_joined(self.session, STARTUP_WAIT_S)
            self.output.info(f"The manager (process {pid}) hung, and has been replaced")

    def _stop_local_node(self) -> bool:
        self._replace_hung_manager()  # A hung manager could not stop this node's resources.
        is_there = node_services.has_systemd() or node_services.is_background_node_running()
        if not (is_there or is_engine_running() or is_node_running(Path(RUN_DIR))):
            self.output.info("The cluster stack already stopped on this node")
            return True
        return self._confirm_nodes_may_stop(()) and self._control_systemd_units("stop", systemd_units()[::-1])

    def _confirm_nodes_may_stop(self, names: Sequence[str]) -> bool:
        """Return True if the named nodes (by default this one) may stop. Warn if the others would suffer from that.

        The user must then confirm. Raise Refused if there is no terminal for that.
        """
        from standfast.client.daemon_connection import engine_status
        from standfast.diagnosis.engine_facts import EngineFacts
        from standfast.diagnosis.findings.witness import stop_warning
        from standfast.shell.hosts.sbd_setup import sbd_self_fencing_warning

        risk = sbd_self_fencing_warning(names) or stop_warning(EngineFacts.from_json(engine_status()))
        risk = risk or self._dlm_stop_warning(names)
        if risk is None:
            return True
        self.output.say(risk)
        return self.is_forced or self.output.require_confirmation("Stop anyway", "cluster", "to stop anyway, write crm --force")

    def _dlm_stop_warning(self, names: Sequence[str]) -> Report | None:
        from standfast.host.local_processes import pids_by_process_name

        if not pids_by_process_name("dlm_controld"):
            return None
        from standfast.crm_language.dlm_check import dlm_stop_warning

        try:
            return dlm_stop_warning(self.cluster.cib(), names or [str(self.cluster.status()["local_node"])])
        except Refused:  # The manager has stopped already.
            return None

    def _run_on_nodes(self, verb: str, call: CommandCall) -> bool:
        from standfast.shell.hosts.all_nodes import ALL, NOW, run_cluster_command_on_nodes

        takes = (ALL, NOW) if verb in ("enable", "disable") else (ALL,)
        names = [word for word in call.words if not word.startswith("-")]
        if any(word not in takes for word in call.words if word.startswith("-")) or bool(names) is (ALL in call.words):
            raise usage_error(self.table[verb].usage)
        stops_some = bool(names) and (verb == "stop" or (verb == "disable" and NOW in call.words))
        # A restart takes down one node at a time, so for a restart check only whether one node may stop.
        leaving = names if stops_some else names[:1]
        if (stops_some or verb == "restart") and not self._confirm_nodes_may_stop(leaving):
            return False
        return run_cluster_command_on_nodes(self.session, verb, call.words)

    @staticmethod
    def keyword_help_page(word: str, names: Sequence[str] = ()) -> str:
        """Return the help page of `crm cluster init`, whose options do not fit in a usage line.

        Return "" if `word` is any other command.
        """
        if word != "init" or names:
            return ""
        from standfast.shell.crmsh_options import INIT_HELP

        return f"{ClusterLevel.table[word].summary}\n\n{INIT_HELP}"

    @command(
        "init [--vip ADDRESS/PREFIX [--routed-by DRIVER] [--check CHECK|--follow patroni [--interval 2s] [--fall 1] [--rise 1]"
        " [--timeout 1500ms] [--strict]]] [-i IF...] [--name NAME] [--node HOST...] [-s DISK [-w WATCHDOG]] [--yes]\n"
        "init sbd -s DISK [-s DISK -s DISK] [-w WATCHDOG] [--yes]\ninit sbd -S [-w WATCHDOG]",
        "make this host the first node of a new cluster; sbd: set up fencing with a shared disk, or (-S) with watchdogs alone",
    )
    def do_init(self, call: CommandCall) -> bool:
        """Create a cluster on this host, then add the named hosts or print an invitation for them."""
        from standfast.shell.crmsh_options import parse_init_arguments
        from standfast.shell.hosts import cluster_members
        from standfast.shell.hosts.cluster_members import add_hosts, issue_join_token
        from standfast.shell.hosts.create_cluster import (
            DEFAULT_CLUSTER_NAME,
            InitialFailoverIp,
            create,
            health_check_from_options,
            requested_links,
        )

        wanted = parse_init_arguments(call.words, DEFAULT_CLUSTER_NAME)
        sbd, is_agreed = wanted.sbd, wanted.is_agreed or self.is_forced
        if sbd.is_alone:
            return self._set_up_sbd(sbd, is_agreed=is_agreed)
        if sbd.is_diskless and len(wanted.nodes) < DISKLESS_SBD_NODES_MIN - 1:
            what = "fencing by watchdogs alone needs at least three nodes"
            raise Refused(error("cluster.one-node", what, "", "crm cluster init; join the others; then crm cluster init sbd -S"))
        if sbd.disks:
            from standfast.shell.hosts.sbd_setup import require_valid_sbd_disks

            require_valid_sbd_disks(sbd.disks)
        vip = InitialFailoverIp(wanted.vip, health_check_from_options(wanted.check), wanted.routed_by)
        if wanted.wants_multicast:
            self.output.warn("--multicast has no effect", "nodes use only unicast: leave it out")
        if not create(self.session, vip, requested_links(wanted), wanted.name, is_agreed=is_agreed, nodes=wanted.nodes):
            return False
        # Look up the members, because an interrupted `cluster init` may already have added some of the requested nodes.
        members = self.cluster.configuration().node_names()
        others = [node for node in wanted.nodes if without_user(node) not in members]
        is_whole = add_hosts(self.session, others, is_agreed=is_agreed) if wanted.nodes else issue_join_token(self.session)
        is_whole = is_whole and (not (sbd.disks or sbd.is_diskless) or self._set_up_sbd(sbd, is_agreed=is_agreed))
        if is_whole:
            cluster_members.mark_setup_finished()
        return is_whole

    def _set_up_sbd(self, sbd: SbdArguments, *, is_agreed: bool) -> bool:
        from standfast.shell.hosts.sbd_setup import set_up_diskless_sbd, set_up_sbd_with_disks

        if bool(sbd.disks) is sbd.is_diskless:
            raise usage_error("init sbd -s DISK [-s DISK -s DISK] [-w WATCHDOG] [--yes], or init sbd -S [-w WATCHDOG]")
        if sbd.is_diskless:
            return set_up_diskless_sbd(self.session, sbd.watchdog)
        return set_up_sbd_with_disks(self.session, sbd.disks, sbd.watchdog, is_agreed=is_agreed)

    @command(
        _JOIN_USAGE,
        "join a cluster, with a token or by fetching one from a member over ssh",
        completes=("file",),
        notes=(
            "The token comes from crm cluster invite on a node. It is read from FILE, standard input or a prompt, so that ps "
            "cannot show it."
        ),
        options={
            "--replace": "take the place of a lost node that had this host's name; the address may differ",
            "-c MEMBER": "fetch a token from this node over ssh",
            "--yes": "do not ask",
        },
    )
    def do_join(self, call: CommandCall) -> bool:
        from standfast.shell.crmsh_options import parse_join_arguments
        from standfast.shell.hosts.cluster_members import join_cluster

        wanted = parse_join_arguments(call.words, _JOIN_USAGE.replace("\n", ", or "))
        is_agreed = wanted.is_agreed or self.is_forced
        is_in = join_cluster(
            self.session,
            wanted.file,
            wanted.member,
            is_replacing=wanted.is_replacing,
            is_agreed=is_agreed,
            interfaces=wanted.interfaces,
        )
        if is_in and wanted.watchdog:
            self.output.warn(f"{wanted.watchdog} guards nothing yet", "crm cluster init sbd here, as on the others")
        return is_in

    @command("add HOST...", "add new hosts to this cluster over ssh")
    def do_add(self, call: CommandCall) -> bool:
        """Add hosts to the cluster over ssh. Standfast must already be installed on them."""
        from standfast.shell.hosts.cluster_members import add_hosts

        if not call.words or any(word.startswith("-") for word in call.words):
            raise usage_error("add HOST...", "Expected a host")
        return add_hosts(self.session, call.words, is_agreed=self.is_forced)

    @command(
        "invite [--count N|--witness] [--ttl 30m]",
        "print a token that lets other hosts join; --witness: a host that only votes",
        options={
            "--count N": "let the token admit this many hosts (default: 1)",
            "--witness": "admit a host that only votes",
            "--ttl 30m": "how long the token is valid",
        },
    )
    def do_invite(self, call: CommandCall) -> bool:
        from standfast.joining.join_token import DEFAULT_TOKEN_TTL_S
        from standfast.shell.hosts.cluster_members import issue_join_token

        words = [word for word in call.words if word != "--witness"]
        given = parse_command_options(self.table["invite"].usage, words, ("--count", "--ttl"))
        count, ttl_ms = given.get("--count", "1"), parse_ms(given.get("--ttl", f"{DEFAULT_TOKEN_TTL_S}s"))
        if not count.isdecimal() or ttl_ms is None:
            raise usage_error(self.table["invite"].usage, "Expected a number of hosts, and a time such as 30m or 48h")
        return issue_join_token(self.session, int(count), ttl_ms // 1000, is_witness="--witness" in call.words)

    @command(
        "remove NODE... [--yes]",
        "remove nodes permanently; removing the only node undoes init",
        "delete",
        completes=("node",),
        destructive=True,
    )
    def do_remove(self, call: CommandCall) -> bool:
        """Remove nodes from the cluster. The resources of a running node are moved away first."""
        from standfast.shell.crmsh_options import parse_remove_arguments
        from standfast.shell.hosts.remove_nodes import remove_nodes

        wanted = parse_remove_arguments(call.words)
        if not wanted.names:
            raise usage_error("remove NODE... [--yes]", "Expected a node")
        is_forced = wanted.is_forced or self.is_forced
        return remove_nodes(self.session, wanted.names, is_agreed=wanted.is_agreed or is_forced, is_forced=is_forced)

    @command(
        "rename NAME",
        "rename the cluster: every service is restarted",
        destructive=True,
        takes=exactly_one("a name"),
    )
    def do_rename(self, call: CommandCall) -> bool:
        from standfast.shell.editing.configuration_attributes import set_cluster_property
        from standfast.shell.hosts.all_nodes import rename_cluster
        from standfast.shell.hosts.startup_wait import wait_until_joined

        name = call.words[0]
        if not rename_cluster(self.session, name):
            return False
        wait_until_joined(self.session, STARTUP_WAIT_S)
        return self.session.change(lambda configuration: set_cluster_property(configuration, "cluster-name", name))

    @command(
        "health [sbd [--fix]]",
        "look for anything that is wrong: nodes, quorum, failures, configuration; sbd: fencing by disks and watchdogs alone",
        completes=("sbd",),
        options={"--fix": "with sbd: first start SBD where it is stopped, and correct its timeouts"},
    )
    def do_health(self, call: CommandCall) -> bool:
        if call.words[:1] == ("sbd",) and call.words[1:] in ((), ("--fix",), ("-f",)):
            from standfast.shell.levels.sbd import SbdLevel

            level = SbdLevel(self.session)
            if call.words[1:]:
                level.repair()
            return level.is_healthy()
        if call.words:
            raise usage_error("health [sbd [--fix]]")
        from standfast.shell.health_checks import show_cluster_health

        return show_cluster_health(self.session)

    @command("readiness", "validate each resource on every node now, and log in to the fence devices")
    def do_readiness(self, call: CommandCall) -> bool:
        if call.words:
            raise usage_error("readiness")
        from standfast.shell.readiness_command import show_readiness

        return show_readiness(self.session)

    @command(
        "testalert [ALERT]", "send a test alert from this node to the recipients of every alert, or of one", takes=Arity(0, 1)
    )
    def do_testalert(self, call: CommandCall) -> bool:
        from standfast.shell.alert_command import send_test_alert

        return send_test_alert(self.session, call.words[0] if call.words else "")

    @command(
        "wait-for-startup [SECONDS]",
        "wait until this node has joined, and the cluster is idle",
        completes=("seconds",),
    )
    def do_wait_for_startup(self, call: CommandCall) -> bool:
        """Wait until this node has joined the cluster and the cluster is idle, for at most SECONDS (60 by default).

        Fail only if the node has not joined by then. If actions are still in progress, print a warning.
        """
        from standfast.shell.hosts.startup_wait import wait_for_startup

        seconds = call.words[0] if call.words else str(STARTUP_WAIT_S)
        if len(call.words) > 1 or not seconds.isdecimal() or not 0 < int(seconds) <= STARTUP_WAIT_S_MAX:
            raise usage_error("wait-for-startup [SECONDS]", f"{' '.join(call.words)!r} is not a number of seconds")
        wait_for_startup(self.session, int(seconds))
        return True

    @command(
        "run COMMAND [NODE...]",
        "run a shell command on all or some nodes, over ssh",
        completes=("none", "node"),
        takes=one_or_more("a command"),
    )
    def do_run(self, call: CommandCall) -> bool:
        nodes, local = selected_nodes_and_local_name(self.cluster, call.words[1:])
        return other_nodes.print_node_results(self.session, run_command_on_nodes(nodes, local, call.words[0]))

    @command(
        "copy FILE [NODE...]",
        "copy a file of this host to all other nodes, or to some",
        completes=("file", "node"),
        takes=one_or_more("a file"),
    )
    def do_copy(self, call: CommandCall) -> bool:
        return other_nodes.copy_file(self.session, call.words[0], call.words[1:])

    @command(
        "diff FILE [--checksum] [NODE...]",
        "show how a file differs between the nodes",
        completes=("file", "node"),
        takes=one_or_more("a file"),
        options={"--checksum": "print each copy's SHA-256 instead of the differences"},
    )
    def do_diff(self, call: CommandCall) -> bool:
        return other_nodes.print_file_differences(self.session, os.path.abspath(call.words[0]), call.words[1:])

    @command("upgrade", "show which release each node runs, and which nodes still need the upgrade")
    def do_upgrade(self, _call: CommandCall) -> bool:
        """Show the progress of a rolling upgrade without changing anything. The procedure is in docs/operations.md."""
        from standfast.shell.hosts.all_nodes import show_releases

        require_host_in_a_cluster()
        return show_releases(self.session)

    @command(
        "rotate-key [begin|finish|status]",
        "change the cluster's key while it runs, node by node in any order",
        completes=("key_step",),
    )
    def do_rotate_key(self, call: CommandCall) -> bool:
        """Run one step of key rotation.

        `begin` creates the next key, or loads one that was copied here. `finish` drops the old key. `status` lists the nodes
        that lack the next key.
        """
        step = call.words[0] if call.words else "status"
        if step not in ("begin", "finish", "status") or len(call.words) > 1:
            remedy = "usage: rotate-key [begin|finish|status]"
            raise Refused(error("shell.usage", f"{' '.join(call.words)!r} is not a step", "", remedy))
        engine = Connection("engine")
        answer, until_s = engine.call("engine.rekey", step=step), time.monotonic() + REKEY_PROPAGATION_TIMEOUT_S
        while step == "begin" and not answer["made"] and answer["lacking"] and time.monotonic() < until_s:
            time.sleep(0.1)  # Give the engine time to learn which other nodes already have the new key.
            answer = engine.call("engine.rekey", step="status")
        write, file = self.output.write, answer["file"]
        lacking = ", ".join(map(str, answer["lacking"]))
        if step == "finish":
            write("This node now uses only the new key. Finish on the others too, in any order.")
        elif not answer["moving"]:
            write("One key is in use. `crm cluster rotate-key begin` creates the next one.")
        elif lacking:
            write(f"{'Created' if answer['made'] else 'Loaded'} {file}. This node accepts both keys.")
            write(f"The next key is still missing on: {lacking}. Copy that file to each of them (scp -p), and run")
            write("`crm cluster rotate-key begin` there. Take your time: services keep running, and the order does not matter.")
        else:
            write("All nodes have the next key. Run `crm cluster rotate-key finish` on each of them, in any order.")
        return True

    def _control_systemd_units(self, verb: str, units: tuple[str, ...]) -> bool:
        if verb == "start":
            from standfast.shell.hosts.stored_file_checks import refuse_if_state_files_are_damaged

            refuse_if_state_files_are_damaged()
        if not node_services.has_systemd() and verb in _ACTIONS_WITHOUT_SYSTEMD:
            _ACTIONS_WITHOUT_SYSTEMD[verb]()
            return True
        try:
            for unit in units:
                control_systemd_unit(verb, unit)
        except Refused as refused:  # systemctl does not say why a start failed, so check whether a bad authkey is the cause.
            from standfast.shell.health_checks import authkey_faults

            raise Refused(*(authkey_faults() if verb == "start" else ()), *refused.reports) from refused
        return True


class SiteLevel(Level):
    """The `site` level, which manages the tickets of a multi-site cluster by running crm_ticket."""

    name = "site"

    @command(
        "ticket grant|revoke|standby|activate|show|time|delete TICKET",
        "give a ticket to this site, take it away, or show it",
        completes=("ticket_verb",),
        destructive=True,
    )
    def do_ticket(self, call: CommandCall) -> bool:
        """Grant, revoke or show a ticket. Before granting, the user must make sure that no other site holds the ticket."""
        if len(call.words) != 2 or call.words[0] not in _TICKET_OPTIONS:
            raise usage_error("ticket grant|revoke|standby|activate|show|time|delete TICKET")
        return run_tool("crm_ticket", "--ticket", call.words[1], *_TICKET_OPTIONS[call.words[0]]) == 0
