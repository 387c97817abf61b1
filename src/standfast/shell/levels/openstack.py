"""`crm openstack`: the cloud's side of failover IPs. Works with a running cluster, and with --nodes and --cloud without one."""

from __future__ import annotations

import os
import secrets
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from ipaddress import ip_network
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from standfast.base.exit_codes import EXIT_DISCONNECTED
from standfast.base.report import Refused, Report, Severity, error, notice, warning
from standfast.base.unknown_names import did_you_mean
from standfast.client.cloud_worker_client import CloudWorker
from standfast.client.local_files import CONFIG_FILE
from standfast.compat.xml_text import option_place, setting
from standfast.openstack import cloud_reports, cloud_survey, neutron_api, wanted_addresses
from standfast.openstack.cloud_reports import CloudMemory, outage
from standfast.openstack.cloud_survey import Done, Survey, look, until_right
from standfast.openstack.neutron_api import Verdict, is_single, verdict
from standfast.openstack.openstack_doctor import Finding, allowed_neighbours, examine
from standfast.openstack.openstack_effects import Batches, Json, Reply, Request
from standfast.openstack.wanted_addresses import DesiredAddress, DesiredNode, DesiredState
from standfast.shell.command_table import Call, Level, command, usage_refused, without, without_output
from standfast.shell.hosts.own_networks import own_addresses

if TYPE_CHECKING:
    from lxml.etree import _Element

    from standfast.shell.running_cluster import Cluster


UDP_PORT = 5405
SITE_BITS = 8
"""The prefix of the largest networks that a site routes: 10.0.0.0/8, fd00::/8."""
T = TypeVar("T")


class Worker(Protocol):
    """What is used of client.cloud_worker_client.CloudWorker."""

    calls: int

    def ask(self, batch: tuple[Request, ...]) -> tuple[Reply, ...]:
        """The replies of a batch."""


def _wanted(cluster: Cluster, cloud: str, nodes: Sequence[str]) -> tuple[DesiredState, _Element | None]:
    """What the running cluster wants of the cloud, and its CIB; where none runs, for the `nodes` named. Raises Refused."""
    try:
        root = cluster.cib()
    except Refused as refused:
        if refused.exit_code != EXIT_DISCONNECTED:
            raise
        if not nodes:
            what, remedy = "no cluster runs here, and no nodes were named", "start it, or: --nodes SERVER,SERVER --cloud NAME"
            raise Refused(*refused.reports, error("shell.openstack", what, "", remedy)) from None
        name = _cloud(cloud)
        return DesiredState(name, "", tuple(DesiredNode(node) for node in nodes), (), is_whole=False), None

    found = wanted_addresses.read(root, cloud=cloud) or wanted_addresses.read(root, cloud=_cloud(""))
    assert found is not None, "a cloud was given"
    if nodes:
        known = {node.name: node for node in found.nodes}
        found = replace(found, nodes=tuple(known.get(node, DesiredNode(node)) for node in nodes), is_whole=False)

    return found, root


def _cloud(given: str) -> str:
    name = given or os.environ.get("OS_CLOUD", "") or ("envvars" if os.environ.get("OS_AUTH_URL") else "")
    if not name:
        what = "it is not said which cloud is meant"
        remedy = "crm configure property openstack-cloud=NAME (of clouds.yaml), or --cloud NAME, or OS_CLOUD"
        raise Refused(error("shell.openstack", what, "", remedy))
    return name


def _chosen(found: DesiredState, words: Sequence[str]) -> tuple[DesiredAddress, ...]:
    """What the words mean: resources by name, addresses, networks. Raises Refused."""
    if not words:
        raise Refused(error("shell.usage", "nothing is named", "", "a resource (ha-vip), an address or a CIDR"))
    items = []
    for word in words:
        named = [item for item in found.addresses if item.resource == word]
        if not named:
            try:
                canonical = neutron_api.address(word)
            except ValueError:
                resources = [item.resource for item in found.addresses if item.resource]
                what = f"{word} is neither a failover IP of this cluster nor an address"
                remedy = did_you_mean(word, resources, "crm openstack status")
                why = f"failover IPs: {', '.join(resources) or 'none'}"
                raise Refused(error("shell.openstack", what, why, remedy)) from None
            named = [item for item in found.addresses if item.address == canonical] or [DesiredAddress(canonical)]
        items += named
    return tuple(items)


def _refuse_senseless(items: Sequence[DesiredAddress], *, is_forced: bool) -> None:
    """Addresses that no host sends from; and, unless forced, networks that take in those of others. Raises Refused."""
    for item in items:
        network = ip_network(item.address)
        if network.prefixlen < SITE_BITS:
            if not is_forced:
                what = f"{item.address} lets each node send from any address in it, whoever has that"
                remedy = "name the network that the nodes route; or force it: crm -F openstack allow ..."
                why = "Neutron's protection against forged addresses would be off"
                raise Refused(error("shell.openstack", what, why, remedy))
        elif network.is_unspecified or network.is_multicast or network.is_loopback or network.is_link_local:
            what = f"{item.address} is nothing that a host sends from to others"
            raise Refused(error("shell.openstack", what, "", "name a failover IP, an address or a network that the nodes route"))


def _own_subnets(worker: Worker, found: DesiredState, items: Sequence[DesiredAddress], *, is_forced: bool) -> list[Report]:
    """Networks that reach into a subnet where the nodes are: there each node could answer for its neighbours. Raises Refused for
    one that takes in a node, unless forced; returns warnings about the others. Asks the cloud only where a network is named."""
    if is_forced or all(is_single(item.address) for item in items):
        return []
    warnings = []
    for network, subnet, has_node in allowed_neighbours(items, survey(worker, found, is_deep=False).outcome.seen):
        if has_node:
            what = f"{network} takes in the nodes' own subnet {subnet}: each node could answer for every neighbour"
            why = "Neutron's protection against forged addresses would be off there"
            remedy = (
                "name the failover IPs one by one, or the network that the nodes route; or force it: crm -F openstack allow ..."
            )
            raise Refused(error("shell.openstack", what, why, remedy))
        what = f"{network} is a part of the nodes' own subnet {subnet}: each node may answer for every address in it"
        warnings.append(warning("shell.openstack", what, "", "keep other hosts out of it, or take it back: crm openstack revoke"))
    return warnings


def carry_out(worker: Worker, desired: DesiredState, *, is_thorough: bool = False) -> Done:
    """Change the cloud until all is right, or nothing moves any more."""
    done = drive(worker, until_right(desired, is_thorough=is_thorough))
    done.calls = worker.calls
    return done


def survey(worker: Worker, desired: DesiredState, *, is_deep: bool) -> Survey:
    """Everything that is to be known. Raises Refused when the cloud does not answer."""
    found = drive(worker, look(desired, CloudMemory(), is_deep=is_deep))
    if found.outcome.outage is not None:
        raise Refused(outage(found.outcome))
    found.outcome.calls = worker.calls
    return found


def _findings(desired: DesiredState, found: Survey) -> list[Finding]:
    """The doctor's findings, with the ports of this host's corosync.conf and the host's addresses."""
    return examine(desired, found, _udp_ports(), own_addresses())


def property_change(root: _Element, name: str, value: str) -> list[dict[str, object]]:
    """The operations that set a cluster property wherever it is set, else in the first set; an empty value deletes it."""
    sets = root.iterfind("configuration/crm_config/cluster_property_set")
    pairs = [(block.get("id", ""), pair.get("id", "")) for block in sets for pair in block if pair.get("name") == name]
    if not value:
        where = "/cib/configuration/crm_config//nvpair"
        return [{"kind": "delete", "xpath": f"{where}[@name='{name}']", "multiple": True}] if pairs else []
    place = option_place("crm_config")
    xmls = [setting(place, name, value, set_id=set_id, own_id=own_id) for set_id, own_id in pairs or [("", "")]]
    return [{"kind": "modify", "scope": place.scope, "xml": xml, "allow_create": True} for xml in xmls]


def _is_one_of(word: str, addresses: Sequence[str]) -> bool:
    """Whether a word of a property means one of these (canonical) addresses."""
    try:
        return neutron_api.address(word) in addresses
    except ValueError:
        return False


def _ruled(request: Request, reply: Reply) -> Report:
    """How the making of a security group rule went."""
    rule = (request.body or {}).get("security_group_rule", {})
    what = f"UDP port {rule.get('port_range_min')} in security group {rule.get('security_group_id')}"
    answer = verdict(request, reply)
    if answer in (Verdict.DONE, Verdict.CONFLICT):
        return notice("openstack.rule-made", f"{what} is open now")
    if answer is Verdict.FORBIDDEN:
        return cloud_reports.forbidden(f"{what} cannot be opened", "create_security_group_rule", neutron_api.detail(reply))
    return error("openstack.refused", f"{what} cannot be opened", neutron_api.detail(reply))


def drive(worker: Worker, steps: Batches[T]) -> T:
    """Feed a generator of batches until it ends."""
    try:
        batch = next(steps)
        while True:
            batch = steps.send(worker.ask(batch))
    except StopIteration as end:
        value: T = end.value
        return value


def _udp_ports() -> tuple[int, ...]:
    """The ports on which this cluster's nodes talk: corosync.conf's, else corosync's default."""
    from standfast.config.parse_corosync_conf import parse_config

    try:
        with open(CONFIG_FILE, encoding="utf-8", errors="replace") as file:
            config = parse_config(file.read(), CONFIG_FILE)
    except (OSError, Refused):
        return (UDP_PORT,)
    links = {link for node in config.nodelist for link, _ in node.addresses} or {0}
    return tuple(sorted({config.port(link) for link in links}))


def _status_text(value: Json) -> str:
    lines = [f"Cloud {value['cloud']}, mode {value['mode']}", "", "Nodes:"]
    for node in value["nodes"]:
        lines.append(f"  * {node['name']}: server {node['server'] or 'unknown'}")
        lines += _ports(node["ports"])
    lines += ["", "Failover IPs:"]
    for item in value["addresses"]:
        lines += _address(item)
    if not value["addresses"]:
        lines.append("  none: crm configure primitive ha-vip IPaddr2 params ip=ADDRESS")
    for item in value["leftovers"]:
        remedy = f"crm openstack revoke {' '.join(item['addresses'])}"
        what = f"port {item['port']} is left over, no resource has the address"
        lines.append(f"  * {', '.join(item['addresses'])}: {what} ({remedy})")
    return "\n".join(lines)


def _ports(ports: list[Json]) -> Iterator[str]:
    if not ports:
        yield "      no port is known (crm openstack doctor)"
    for port in ports:
        addresses = ", ".join(port["fixed_ips"]) or "no address"
        yield f"      port {port['id']} in {port['network_name'] or port['network']}, {addresses}"
        if port["port_security"]:
            yield f"        allowed pairs: {', '.join(port['pairs']) or 'none'}"
            yield f"        security groups: {', '.join(port['security_groups']) or 'none'}"
        else:
            yield "        port security is off: every address may leave it"


def _address(item: Json) -> Iterator[str]:
    name = f"{item['resource']} ({item['address']})" if item["resource"] else item["address"]
    yield f"  * {name}: {'held by ' + item['holder'] if item['holder'] else 'held by nobody'}"
    yield f"      own port: {item['port'] or 'none'}; floating IP: {item['floating_ip'] or 'none'}"
    if item["owned_by"]:
        yield f"      belongs to the port of {', '.join(item['owned_by'])}"
    if item["allowed_on"] or not item["owned_by"]:
        yield f"      allowed on: {', '.join(item['allowed_on']) or 'no node'}"
    for text in item["drift"]:
        yield f"      DRIFT: {text}"


OPTIONS = ("--cloud", "--nodes")
MARK_BYTES = 4
LOOSE = "nothing keeps it so until the cluster knows the cloud: crm configure property openstack-cloud=NAME"


class OpenStackLevel(Level):
    """The level `openstack`."""

    name = "openstack"
    open_worker: Callable[[str], Any] = CloudWorker

    @command("status [-o json] [--cloud NAME] [--nodes A,B]", "show ports, pairs and floating IPs of the nodes and failover IPs")
    def do_status(self, call: Call) -> bool:
        """Reads the cloud; exit code 1 where something is not as it should be."""
        words, form = without_output(call.words)
        left, found, _ = self._desired(words, call.name)
        if left:
            raise usage_refused(self.table["status"].usage)
        with self.open_worker(found.cloud) as worker:
            value = cloud_survey.cloud_status(found, survey(worker, found, is_deep=False))
        if form == "json" or self.session.options.wants_json:
            self.session.write_json(value)
        else:
            self.session.output.write(_status_text(value))
            self.session.output.say_all(found.remarks)
            self.session.output.say_all(Report(**{**t, "severity": Severity(t["severity"])}) for t in value["troubles"])
        return not value["troubles"] and not any(item["drift"] for item in value["addresses"])

    @command(
        "allow RESOURCE|ADDRESS|CIDR... [-o json] [--cloud NAME] [--nodes A,B]",
        "let every node send from a failover IP, an address or a network",
        completes=("resource",),
    )
    def do_allow(self, call: Call) -> bool:
        """Its own port for an address, and the pair on every node's port; what is there already is left as it is."""
        words, form = without_output(call.words)
        left, found, root = self._desired(words, call.name)
        items = _chosen(found, left)
        _refuse_senseless(items, is_forced=self.session.options.is_forced)
        with self.open_worker(found.cloud) as worker:
            self.session.output.say_all(_own_subnets(worker, found, items, is_forced=self.session.options.is_forced))
            found = self._marked(found, root)
            done = carry_out(worker, replace(found, addresses=items, is_whole=False))
        is_kept = root is not None and bool(wanted_addresses.option(root, wanted_addresses.CLOUD))
        if is_kept:
            extra = [item.address for item in items if not item.resource]
            self._keep(root, lambda kept: [*kept, *(address for address in extra if address not in kept)])

        already = f"{', '.join(item.label for item in items)}: allowed already on {', '.join(node.name for node in found.nodes)}"
        return self._tell(done, form, already, "" if is_kept or root is None else LOOSE)

    @command(
        "revoke RESOURCE|ADDRESS|CIDR... [-o json] [--cloud NAME] [--nodes A,B]",
        "take an address or a network from every node's port, and delete the port that was made for it",
        completes=("resource",),
        destructive=True,
    )
    def do_revoke(self, call: Call) -> bool:
        """Refuses while a resource has the address and `openstack-cloud` is set: the coordinator would put it back."""
        words, form = without_output(call.words)
        left, found, root = self._desired(words, call.name)
        items = _chosen(found, left)
        gone = tuple(item.address for item in items)
        is_kept = root is not None and bool(wanted_addresses.option(root, wanted_addresses.CLOUD))
        kept = [item for item in items if item.resource]
        if is_kept and kept and not self.session.options.is_forced:
            what = f"{kept[0].label} is a resource of this cluster: the coordinator would put its pairs back"
            remedy = "delete or change the resource (its pairs go then), or force it: crm -F openstack revoke ..."
            raise Refused(error("shell.openstack", what, "", remedy))
        if is_kept:
            self._keep(root, lambda listed: [word for word in listed if not _is_one_of(word, gone)])
        with self.open_worker(found.cloud) as worker:
            done = carry_out(worker, replace(found, addresses=(), revoked=gone, is_whole=False), is_thorough=True)
        return self._tell(done, form, f"{', '.join(gone)}: no node's port allows it")

    @command("doctor [--fix] [-o json] [--cloud NAME] [--nodes A,B]", "say what is wrong on OpenStack's side, and what mends it")
    def do_doctor(self, call: Call) -> bool:
        """Findings with what, why and the command; --fix mends what can be mended without harm, and looks again."""
        words, form = without_output(call.words)
        words, wants_fix = without(words, "--fix")
        left, found, root = self._desired(words, call.name)
        if left:
            raise usage_refused(self.table["doctor"].usage)

        changes: list[Report] = []
        with self.open_worker(found.cloud) as worker:
            listed = _findings(found, survey(worker, found, is_deep=True))
            if wants_fix and any(finding.mend for finding in listed):
                changes = self._mend(worker, found, listed, root)
                _, found, root = self._desired(words, call.name)
                listed = _findings(found, survey(worker, found, is_deep=True))

        reports = [finding.report for finding in listed]
        is_good = not any(report.severity in (Severity.ERROR, Severity.WARNING) for report in reports)
        if form == "json" or self.session.options.wants_json:
            value = {"ok": is_good, "findings": [r._asdict() for r in reports], "changes": [r._asdict() for r in changes]}
            self.session.write_json(value)
            return is_good

        self.session.output.say_all(changes)
        self._say_findings(listed)
        return is_good

    # ---- what they share ---------------------------------------------------------------------------------------------

    def _desired(self, words: Sequence[str], verb: str) -> tuple[list[str], DesiredState, Any]:
        """The words without options, what is wanted, and the CIB of the running cluster (None where none runs)."""
        given: dict[str, str] = {}
        left: list[str] = []
        rest = list(words)
        while rest:
            word = rest.pop(0)
            name, has_value, value = word.partition("=")
            if name in OPTIONS:
                if not has_value and not rest:
                    raise usage_refused(self.table[verb].usage, f"{name} needs a value")
                given[name] = value if has_value else rest.pop(0)
            elif word.startswith("-"):
                raise usage_refused(self.table[verb].usage, f"unknown option {word}")
            else:
                left.append(word)
        nodes = [name for name in given.get("--nodes", "").split(",") if name]
        found, root = _wanted(self.session.cluster, given.get("--cloud", ""), nodes)
        return left, found, root

    def _marked(self, found: DesiredState, root: Any) -> DesiredState:
        """The desired state with the cluster's mark. What is made here has to be the cluster's own when `openstack-cloud` is set
        later: a port that bears the bare name could be that of any cluster of this name, and is left alone."""
        if root is None or wanted_addresses.option(root, wanted_addresses.ID):
            return found
        self.session.cluster.apply(property_change(root, wanted_addresses.ID, secrets.token_hex(MARK_BYTES)))
        again = wanted_addresses.read(self.session.cluster.cib(), cloud=found.cloud)
        return replace(found, cluster=again.cluster) if again is not None else found

    def _tell(self, done: Done, form: str, already: str, also: str = "") -> bool:
        if form == "json" or self.session.options.wants_json:
            changes, troubles = ([report._asdict() for report in reports] for reports in (done.changes, done.troubles))
            self.session.write_json({"ok": done.is_good, "changes": changes, "troubles": troubles, "api_calls": done.calls})
            return done.is_good
        self.session.output.say_all(done.changes)
        self.session.output.say_all(done.troubles)
        if done.is_good and not done.changes:
            self.session.output.info(already)
        if done.is_good and also:
            self.session.output.info(also)
        return done.is_good

    def _keep(self, root: Any, alter: Callable[[list[str]], list[str]]) -> None:
        """Change the property that says which addresses beside the resources' are kept allowed."""
        listed = wanted_addresses.option(root, wanted_addresses.ALLOW).replace(",", " ").split()
        after = alter(listed)
        if after != listed:
            self.session.cluster.apply(property_change(root, wanted_addresses.ALLOW, " ".join(after)))

    def _mend(self, worker: Any, found: DesiredState, listed: Sequence[Finding], root: Any) -> list[Report]:
        """What can be mended without harm to anybody."""
        changes: list[Report] = []
        requests = {str(finding.request.body): finding.request for finding in listed if finding.request is not None}
        if requests:
            answers = worker.ask(tuple(requests.values()))
            changes += [_ruled(request, reply) for request, reply in zip(requests.values(), answers, strict=True)]
        if any(finding.mend == "allow" for finding in listed):
            done = carry_out(worker, self._marked(found, root))
            changes += [*done.changes, *done.troubles]
        if root is not None and any(finding.mend == "dvr" for finding in listed):
            self.session.cluster.apply(property_change(root, wanted_addresses.DVR, "true"))
            changes.append(Report("openstack.property", Severity.NOTICE, "openstack-dvr=true is set"))
        return changes

    def _say_findings(self, listed: Sequence[Finding]) -> None:
        output = self.session.output
        for finding in listed:
            report = finding.report
            output.say(report._replace(why="", remedy=""))
            if report.why:
                output.progress(f"    why: {report.why}")
            if report.remedy:
                output.progress(f"    mend: {report.remedy}" + ("   (or: crm openstack doctor --fix)" if finding.mend else ""))
        if not listed:
            output.info("nothing is wrong on OpenStack's side")
