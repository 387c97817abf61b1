"""The top level of the shell: commands such as `status`, `doctor` and `verify`, and the entries to the other levels."""

from __future__ import annotations

from collections.abc import Sequence

from standfast.base.report import Refused, Report, Severity, error
from standfast.shell.command_context import run_tool
from standfast.shell.command_table import CommandCall, Level, command, split_output_option, usage_error

_DRILL_USAGE = """\
drill [RSC...] [--probe ADDRESS:PORT,...] [--yes] [-o json]
drill [RSC...] --plan [-o json]
drill [RSC...] --at "Sun 04:00"|never [--probe ADDRESS:PORT,...]
drill --last [-o json]"""


class RootLevel(Level):
    """The level on which the shell starts."""

    name = ""
    levels = (
        ("configure", "the configuration: show, edit, load, commit"),
        ("resource", "resources: start, stop, move, clean up"),
        ("node", "nodes: standby, online, maintenance"),
        ("ra", "resource agents: list them and show their meta-data"),
        ("cluster", "this node's cluster services"),
        ("corosync", "the cluster layer: links, quorum, its configuration"),
        ("maintenance", "suspend resource management while you work"),
        ("cib", "drafts of the whole configuration, in files"),
        ("cibstatus", "what if: a node lost, an operation failed"),
        ("script", "ready-made configurations: a failover IP, a web server, a database"),
        ("database", "a database with replicas: set it up, copy it to a host, switch over"),
        ("files", "files that are the same on all nodes: status, conflicts, earlier versions"),
        ("template", "ready-made configurations to fill in"),
        ("assist", "rearrange several objects at once"),
        ("site", "tickets for multi-site clusters"),
        ("options", "your preferences: editor, waiting, colours"),
        ("openstack", "the cloud's side of failover IPs: ports, pairs, what is missing there"),
        ("history", "what happened: failovers and how long they took, failures, changes"),
        ("web", "the cluster's web page"),
        ("sbd", "fencing by a shared disk: disks, timeouts, watchers"),
    )

    @staticmethod
    def keyword_help_page(word: str, names: Sequence[str] = ()) -> str:
        """Return the long help page for `report`, or "" for other words."""
        if word != "report" or names:
            return ""
        from standfast.shell.crmsh_options import REPORT_HELP

        return f"{RootLevel.table[word].summary}\n\n{REPORT_HELP}"

    @command(
        "status [bynode|inactive|ops|timing|failcounts|verbose|quiet|xml|html|noheaders|detail|brief|simple|full] [--watch]",
        "show the cluster: nodes, resources, failures",
        completes=("status",),
        options={"--watch": "redraw the status whenever it changes"},
    )
    def do_status(self, call: CommandCall) -> bool:
        """Print the cluster status like `crm_mon -1 -r`."""
        from standfast.shell.status_command import show_status

        return show_status(self.session, call.words)

    @command(
        "doctor [-o json]",
        "start here when something is wrong: what does not run, why, and what to type",
        notes=(
            "Doctor changes nothing. It exits with 0 if all is well or a change is under way, with 1 if something needs "
            "attention, with 2 if a service or this node is down, and with 3 if it cannot reach the cluster."
        ),
    )
    def do_doctor(self, call: CommandCall) -> bool:
        from standfast.shell.doctor import OK, run_doctor_command

        words, form = split_output_option(call.words)
        if words or form == "xml":
            raise usage_error("doctor [-o json]")
        self.session.custom_exit_code = run_doctor_command(
            self.session, is_json=form == "json" or (not form and self.session.options.wants_json)
        )
        return self.session.custom_exit_code == OK

    @command("verify [scores]", "check the live configuration for errors; scores: show those of all resources too")
    def do_verify(self, call: CommandCall) -> bool:
        if call.words not in ((), ("scores",)):
            raise usage_error("verify [scores]")
        from standfast.crm_language.configuration_check import check
        from standfast.crm_language.dlm_check import dlm_faults
        from standfast.crm_language.missing_protection import missing_data_protection_warnings
        from standfast.crm_language.split_brain import split_brain_warning
        from standfast.host.sbd_command import sbd_faults
        from standfast.host.sbd_host import is_watcher_running
        from standfast.shell.agent_lookup import cached_metadata
        from standfast.shell.editing.configuration_faults import is_ipv6_router, verifiable_part
        from standfast.shell.levels.corosync import has_third_vote, has_tie_breaking_quorum_device, is_on_corosync, is_two_node

        configuration = verifiable_part(self.session, self.cluster.configuration())
        reports = [
            *check(
                configuration,
                cached_metadata,
                is_two_node=is_two_node,
                is_watched=is_watcher_running,
                is_ipv6_router=is_ipv6_router,
            ),
            *sbd_faults(configuration.root, has_third_vote=has_tie_breaking_quorum_device()),
            *dlm_faults(configuration.root, is_on_corosync),
            *missing_data_protection_warnings(configuration),
        ]
        if risk := split_brain_warning(configuration.root, is_two_node=is_two_node(), has_third_vote=has_third_vote()):
            reports.append(risk)
        said = {report.what for report in reports}
        # The scheduler would complain of every reference to an object that access rules hide.
        for notice in () if self.cluster.is_cib_partial else self.cluster.call("plan").get("notices", []):
            if notice.get("what") and notice["what"] not in said:
                severity = Severity(notice.get("severity", "warning"))
                reports.append(
                    Report(notice.get("code", ""), severity, notice["what"], notice.get("why", ""), notice.get("remedy", ""))
                )
        self.output.print_reports(reports)
        if call.words:
            from standfast.shell.simulate_command import allocation_scores_text

            self.output.write(allocation_scores_text(self.session))
        return not any(report.severity is Severity.ERROR for report in reports)

    @command(
        "what-if node NODE EVENT\nwhat-if resource RSC fails [OPERATION]\nwhat-if configure FILE\nwhat-if all",
        "show what the cluster would do if something happened; nothing is touched",
        "whatif",
        completes=("what_if", "node"),
    )
    def do_what_if(self, call: CommandCall) -> bool:
        """Predict how the cluster would react to a node event, a resource failure or a new configuration.

        EVENT is down (lost without warning), leaves, standby, online, maintenance or ready. `all` prints one line for the loss
        of each host, link and service.
        """
        from standfast.shell import why_and_what_if

        words, form = split_output_option(call.words)
        is_json = form == "json" or self.session.options.wants_json
        match words:
            case ["node", name, event]:
                return why_and_what_if.predict_node_event(self.session, name, event, is_json=is_json)
            case ["resource", name, "fails" | "fail", *rest] if len(rest) < 2:
                return why_and_what_if.predict_resource_failure(self.session, name, *(rest or ["monitor"]), is_json=is_json)
            case ["all"]:
                return why_and_what_if.predict_all_single_failures(self.session, is_json=is_json)
            case ["configure", name]:
                from standfast.shell.editing.change_preview import predict_load

                return predict_load(self.session, name, is_json=is_json)
        raise usage_error(
            "what-if node NODE EVENT | what-if resource RSC fails [OPERATION] | what-if configure FILE | what-if all"
        )

    @command(
        _DRILL_USAGE,
        "move each service to another host and back, and measure what a client notices",
        completes=("resource",),
        destructive=True,
        notes=(
            "Each service is interrupted twice, one service after the other. A drill does not start while anything is wrong, "
            "or while the loss of a host would leave a service down. It reverts on any problem and on Ctrl-C. It asks first. "
            "A database is moved only while its replica is in sync, and the drill waits until the former primary follows."
        ),
        options={
            "--yes": "do not ask",
            "--plan": "say what would move, or why no drill would start; nothing is touched",
            "--probe ADDRESS:PORT": "also connect to these ports from this host; failover IPs are pinged anyway",
            '--at "Sun 04:00"': "run it each week, once in the cluster; never: cancel the schedule",
            "--last": "the report of the last drill, on whichever node it ran",
            "-o json": "the report or the plan for programs",
        },
    )
    def do_drill(self, call: CommandCall) -> bool:
        """Run, plan or schedule a failover drill. The manager passes the internal option `--due` to run the weekly drill."""
        from standfast.shell.drill_command import drill

        return drill(self.session, call.words, _DRILL_USAGE.replace("\n", ", or "))

    @command(
        "report [-f TIME] [-t TIME] [OPTIONS] [DEST]",
        "collect logs, history, configuration and status of all nodes into one archive",
        completes=("file",),
    )
    def do_report(self, call: CommandCall) -> bool:
        """Collect a diagnostic archive by translating crmsh's options and running crm_report."""
        from standfast.shell.crmsh_options import translate_report_arguments

        words = translate_report_arguments(call.words)
        if "--help" in words:
            self.output.write(self.keyword_help_page("report"))
            return True
        return run_tool("crm_report", *words) == 0

    @command("wait [SECONDS]", "wait until the cluster is idle")
    def do_wait(self, call: CommandCall) -> bool:
        """Wait until the cluster is idle, for at most SECONDS (one hour by default)."""
        from standfast.shell.wait_for_cluster import wait_until_idle

        seconds = call.words[0] if call.words else "3600"
        if not seconds.isdigit() or not 0 < int(seconds) <= 86_400:
            raise Refused(error("shell.usage", f"{seconds!r} is not a number of seconds", "", "usage: wait [SECONDS]"))
        return wait_until_idle(self.cluster, self.output, float(seconds))
