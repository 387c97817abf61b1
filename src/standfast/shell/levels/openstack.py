"""The `crm openstack` commands, which manage the OpenStack network ports for failover IPs.

They normally read the nodes and the cloud from the CIB. If no cluster is running, the user must pass --nodes and --cloud.
"""

from __future__ import annotations

import secrets
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

from standfast.base.report import Refused, Report, Severity, error
from standfast.openstack import cloud_survey, wanted_addresses
from standfast.openstack.cloud_survey import ReconcileResult
from standfast.openstack.openstack_doctor import CloudDiagnosis, Repair, RepairKind
from standfast.openstack.openstack_effects import HttpRequest
from standfast.openstack.wanted_addresses import DesiredState
from standfast.shell.command_table import CommandCall, Level, command, split_flags, split_output_option, usage_error
from standfast.shell.hosts import openstack_commands as work
from standfast.shell.hosts import openstack_third_vote as third_vote

OPTIONS = ("--cloud", "--nodes")
_CLOUD_OPTION = {"--cloud NAME": "the cloud's entry in clouds.yaml (default: the property openstack-cloud)"}
_CLOUD_AND_NODES_OPTIONS = {**_CLOUD_OPTION, "--nodes A,B": "the nodes' names; needed, with --cloud, if no cluster is running"}
CLUSTER_ID_BYTES = 4
NO_CLOUD_PROPERTY_HINT = (
    "the cluster will not maintain this until it knows the cloud: crm configure property openstack-cloud=NAME"
)


class OpenStackLevel(Level):
    """The `openstack` level, which inspects and repairs the cloud's settings for failover IPs."""

    name = "openstack"
    open_worker: Callable[[str], Any] = staticmethod(work.open_cloud_worker)

    @command(
        "status [-o json] [--cloud NAME] [--nodes A,B]",
        "show ports, pairs and floating IPs of the nodes and failover IPs",
        options=_CLOUD_AND_NODES_OPTIONS,
    )
    def do_status(self, call: CommandCall) -> bool:
        """Show the cloud's ports and addresses. Return False if they differ from what the cluster needs."""
        words, form = split_output_option(call.words)
        left, found, _ = self._read_desired_state(words, call.name)
        if left:
            raise usage_error(self.table["status"].usage)
        with self.open_worker(found.cloud) as worker:
            value = cloud_survey.cloud_status_json(found, work.query_cloud_state(worker, found, is_deep=False))
        if form == "json" or self.session.options.wants_json:
            self.session.write_json(value)
        else:
            from standfast.shell.hosts.openstack_commands import status_text

            self.session.output.write(status_text(value))
            self.session.output.print_reports(found.remarks)
            self.session.output.print_reports(Report(**{**t, "severity": Severity(t["severity"])}) for t in value["troubles"])
        return not value["troubles"] and not any(item["drift"] for item in value["addresses"])

    @command(
        "allow RESOURCE|ADDRESS|CIDR... [-o json] [--cloud NAME] [--nodes A,B]",
        "let every node send from a failover IP, an address or a network",
        completes=("resource",),
        options=_CLOUD_AND_NODES_OPTIONS,
    )
    def do_allow(self, call: CommandCall) -> bool:
        """Allow the nodes to use these addresses in OpenStack.

        This reserves a port for each address, and adds the address to the allowed address pairs of every node's port. Existing
        ports and pairs are kept.
        """
        words, form = split_output_option(call.words)
        left, found, root = self._read_desired_state(words, call.name)
        items = work.resolve_addresses(found, left)
        work.require_valid_source_addresses(items, is_forced=self.session.options.is_forced)
        with self.open_worker(found.cloud) as worker:
            self.session.output.print_reports(
                work.check_subnet_overlap(worker, found, items, is_forced=self.session.options.is_forced)
            )
            found = self._with_cluster_id(found, root)
            done = work.reconcile_cloud_state(worker, replace(found, addresses=items, is_whole=False))
        if root is not None and wanted_addresses.cluster_property(root, wanted_addresses.CLOUD):
            extra = [item.address for item in items if not item.resource]
            self._update_allowed_addresses(root, lambda kept: [*kept, *(address for address in extra if address not in kept)])

        labels = ", ".join(item.label for item in items)
        is_kept = root is None or wanted_addresses.cluster_property(root, wanted_addresses.CLOUD)
        return self._print_outcome(
            done,
            form,
            f"{labels}: already allowed on {', '.join(node.name for node in found.nodes)}",
            "" if is_kept else NO_CLOUD_PROPERTY_HINT,
        )

    @command(
        "revoke RESOURCE|ADDRESS|CIDR... [-o json] [--cloud NAME] [--nodes A,B]",
        "remove an address or a network from every node's port, and delete the port that was made for it",
        completes=("resource",),
        destructive=True,
        options=_CLOUD_AND_NODES_OPTIONS,
    )
    def do_revoke(self, call: CommandCall) -> bool:
        """Remove addresses from the allowed address pairs of the nodes' OpenStack ports.

        Refuse if a resource uses the address and the property `openstack-cloud` is set, because the cluster would
        add the address again.
        """
        words, form = split_output_option(call.words)
        left, found, root = self._read_desired_state(words, call.name)
        items = work.resolve_addresses(found, left)
        gone = tuple(item.address for item in items)
        is_kept = root is not None and bool(wanted_addresses.cluster_property(root, wanted_addresses.CLOUD))
        kept = [item for item in items if item.resource]
        if is_kept and kept and not self.session.options.is_forced:
            what = f"{kept[0].label} is a resource of this cluster: the coordinator would put its pairs back"
            remedy = "delete or change the resource (its pairs go then), or force it: crm -F openstack revoke ..."
            raise Refused(error("shell.openstack", what, "", remedy))
        if is_kept:
            self._update_allowed_addresses(root, lambda listed: [word for word in listed if not work.is_address_in(word, gone)])
        with self.open_worker(found.cloud) as worker:
            done = work.reconcile_cloud_state(
                worker, replace(found, addresses=(), revoked=gone, is_whole=False), is_thorough=True
            )
        return self._print_outcome(done, form, f"{', '.join(gone)}: no node's port allows it")

    @command(
        "doctor [--fix] [-o json] [--cloud NAME] [--nodes A,B]",
        "show what is wrong on OpenStack's side, and how to fix it",
        options={"--fix": "apply the safe repairs, and check again", **_CLOUD_AND_NODES_OPTIONS},
    )
    def do_doctor(self, call: CommandCall) -> bool:
        """Print each problem in the cloud with its cause and remedy."""
        words, form = split_output_option(call.words)
        words, wants_fix = split_flags(words, "--fix")
        left, found, root = self._read_desired_state(words, call.name)
        if left:
            raise usage_error(self.table["doctor"].usage)

        changes: list[Report] = []
        with self.open_worker(found.cloud) as worker:
            survey = work.query_cloud_state(worker, found, is_deep=True)
            listed, kind = work.find_cloud_problems(found, survey, root), work.describe_cloud_type(found, survey)
            if wants_fix and listed.repairs:
                changes = self._apply_safe_repairs(worker, found, listed.repairs, root)
                _, found, root = self._read_desired_state(words, call.name)
                listed = work.find_cloud_problems(found, work.query_cloud_state(worker, found, is_deep=True), root)
            listed.reports.extend(third_vote.vote_problems(worker, survey))

        reports = listed.reports
        is_good = not any(report.severity in (Severity.ERROR, Severity.WARNING) for report in reports)
        if form == "json" or self.session.options.wants_json:
            value = {"ok": is_good, "findings": [r._asdict() for r in reports], "changes": [r._asdict() for r in changes]}
            self.session.write_json(value | {"cloud": kind})
            return is_good

        self.session.output.write(work.cloud_type_text(found.cloud, kind))
        self.session.output.print_reports(changes)
        self._print_diagnosis(listed)
        return is_good

    @command(
        "third-vote on|off|try|status [--network ID] [--cloud NAME] [--here]",
        "let Neutron decide between two nodes that have lost each other, end that, or only try it",
        notes="Nothing restarts. try works from both hosts, and status is about this host.",
        options={
            "--network ID": "make the vote's ports in this network, if the nodes' network belongs to another project",
            **_CLOUD_OPTION,
            "--here": "with try: work only from this host",
        },
    )
    def do_third_vote(self, call: CommandCall) -> bool:
        words, is_here = split_flags(call.words, "--here")
        left, given = self._split_options(words, call.name, ("--cloud", "--network"))
        is_valid = left == ["try"] or (not is_here and (left == ["on"] or (left in (["off"], ["status"]) and not given)))
        if not is_valid:
            raise usage_error(self.table[call.name].usage)
        vote = third_vote.ThirdVote(self.session, self.open_worker, given.get("--cloud", ""), given.get("--network", ""))
        if left == ["status"]:
            return vote.show_status()
        if left == ["on"]:
            vote.turn_on()
        elif left == ["off"]:
            vote.turn_off()
        else:
            vote.try_out(is_only_here=is_here)
        return True

    # ---- Helpers ----

    def _read_desired_state(self, words: Sequence[str], verb: str) -> tuple[list[str], DesiredState, Any]:
        """Parse --cloud and --nodes, and work out which ports and addresses the cluster needs in the cloud.

        Return the remaining arguments, that desired state, and the CIB (None if no cluster is running).
        """
        left, given = self._split_options(words, verb, OPTIONS)
        nodes = [name for name in given.get("--nodes", "").split(",") if name]
        found, root = work.read_desired_state(self.session.cluster, given.get("--cloud", ""), nodes)
        return left, found, root

    def _split_options(self, words: Sequence[str], verb: str, options: Sequence[str]) -> tuple[list[str], dict[str, str]]:
        """Return the other arguments, and the values of the `options` that are given."""
        given: dict[str, str] = {}
        left: list[str] = []
        rest = list(words)
        while rest:
            word = rest.pop(0)
            name, has_value, value = word.partition("=")
            if name in options:
                if not has_value and not rest:
                    raise usage_error(self.table[verb].usage, f"{name} needs a value")
                given[name] = value if has_value else rest.pop(0)
            elif word.startswith("-"):
                raise usage_error(self.table[verb].usage, f"unknown option {word}")
            else:
                left.append(word)
        return left, given

    def _with_cluster_id(self, desired: DesiredState, root: Any) -> DesiredState:
        """Return `desired` with the cluster's unique id filled in. If the cluster has no id yet, generate and store one.

        The cluster marks the OpenStack ports that it creates with this id, and never changes a port without it.
        The cluster's name would not do, because another cluster may have the same name.
        """
        if root is None or wanted_addresses.cluster_property(root, wanted_addresses.ID):
            return desired
        self.session.cluster.apply(
            work.cib_operations_to_set_property(root, wanted_addresses.ID, secrets.token_hex(CLUSTER_ID_BYTES))
        )
        again = wanted_addresses.read_desired_state(self.session.cluster.cib(), cloud=desired.cloud)
        return replace(desired, cluster=again.cluster) if again is not None else desired

    def _print_outcome(self, result: ReconcileResult, output_format: str, unchanged_message: str, hint: str = "") -> bool:
        if output_format == "json" or self.session.options.wants_json:
            changes, troubles = ([report._asdict() for report in reports] for reports in (result.changes, result.troubles))
            self.session.write_json(
                {"ok": result.is_successful, "changes": changes, "troubles": troubles, "api_calls": result.calls}
            )
            return result.is_successful
        self.session.output.print_reports(result.changes)
        self.session.output.print_reports(result.troubles)
        if result.is_successful and not result.changes:
            self.session.output.info(unchanged_message)
        if result.is_successful and hint:
            self.session.output.info(hint)
        return result.is_successful

    def _update_allowed_addresses(self, root: Any, modify: Callable[[list[str]], list[str]]) -> None:
        """Edit the cluster property that lists the addresses which belong to no resource, but are allowed on the nodes' ports.

        `modify` receives the current list and returns the new one.
        """
        listed = wanted_addresses.cluster_property(root, wanted_addresses.ALLOW).replace(",", " ").split()
        after = modify(listed)
        if after != listed:
            self.session.cluster.apply(work.cib_operations_to_set_property(root, wanted_addresses.ALLOW, " ".join(after)))

    def _apply_safe_repairs(self, worker: Any, desired: DesiredState, repairs: Sequence[Repair], root: Any) -> list[Report]:
        """Apply the repairs, none of which affects other users of the cloud.

        Return a report of each change.
        """
        changes: list[Report] = []
        actions = [repair.action for repair in repairs]
        requests = {str(action.body): action for action in actions if isinstance(action, HttpRequest)}
        if requests:
            answers = worker.ask(tuple(requests.values()))
            changes += [
                work.security_rule_creation_report(request, reply)
                for request, reply in zip(requests.values(), answers, strict=True)
            ]
        if RepairKind.ALLOW in actions:
            done = work.reconcile_cloud_state(worker, self._with_cluster_id(desired, root))
            changes += [*done.changes, *done.troubles]
        if root is not None and RepairKind.SET_DVR in actions:
            self.session.cluster.apply(work.cib_operations_to_set_property(root, wanted_addresses.DVR, "true"))
            changes.append(Report("openstack.property", Severity.NOTICE, "openstack-dvr=true is set"))
        return changes

    def _print_diagnosis(self, diagnosis: CloudDiagnosis) -> None:
        output = self.session.output
        repairable = {repair.report for repair in diagnosis.repairs}
        for report in diagnosis.reports:
            output.say(report._replace(why="", remedy=""))
            if report.why:
                output.progress(f"    why: {report.why}")
            if report.remedy:
                output.progress(
                    f"    fix: {report.remedy}" + ("   (or: crm openstack doctor --fix)" if report in repairable else "")
                )
        if not diagnosis.reports:
            output.info("nothing is wrong on OpenStack's side")
