"""Implements `crm openstack`: works out what the cluster needs, queries and changes the cloud, and formats the results.

Owns: where nodes and addresses come from (the CIB, or the command line if no cluster is running), and the text of `crm
openstack status`. Does not own: deciding what must change (openstack/).
"""

from __future__ import annotations

import os
from collections.abc import Generator, Iterator, Sequence
from dataclasses import replace
from ipaddress import ip_network
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from standfast.base.declared_files import valid_declarations
from standfast.base.exit_codes import EXIT_DISCONNECTED
from standfast.base.quoting import shell_quote_and_join
from standfast.base.report import Refused, Report, error, notice, warning
from standfast.base.unknown_names import did_you_mean
from standfast.client.cloud_worker_client import CloudWorker
from standfast.client.local_files import CONFIG_FILE
from standfast.compat.xml_text import build_attribute_update_xml, location_of_option_set
from standfast.openstack import cloud_reports, neutron_api, wanted_addresses
from standfast.openstack.cloud_reports import CloudCache, api_outage_report
from standfast.openstack.cloud_survey import CloudSnapshot, ReconcileResult, read_cloud_snapshot, reconcile_until_stable
from standfast.openstack.neutron_api import ResponseVerdict, classify_response, is_single_address
from standfast.openstack.openstack_doctor import CloudDiagnosis, describe_cloud, diagnose_cloud, overlapping_allowed_networks
from standfast.openstack.openstack_effects import HttpReply, HttpRequest
from standfast.openstack.wanted_addresses import DesiredAddress, DesiredNode, DesiredState
from standfast.shell.hosts.own_networks import own_addresses

if TYPE_CHECKING:
    from lxml.etree import _Element

    from standfast.config.cluster_config import ClusterConfig
    from standfast.shell.running_cluster import RunningCluster


DEFAULT_CLUSTER_UDP_PORT = 5405
PREFIX_LENGTH_WITHOUT_FORCE_MIN = 8
"""The shortest network prefix that `crm openstack` accepts without --force.

A shorter one is probably a mistake, because no site plausibly routes more than 10.0.0.0/8 or fd00::/8.
"""
T = TypeVar("T")


class CloudRequestSender(Protocol):
    """The part of `client.cloud_worker_client.CloudWorker` that these commands use."""

    calls: int

    def ask(self, batch: tuple[HttpRequest, ...]) -> tuple[HttpReply, ...]:
        """Send a batch of HTTP requests to the cloud, and return their replies."""


def read_desired_state(cluster: RunningCluster, cloud: str, nodes: Sequence[str]) -> tuple[DesiredState, _Element | None]:
    """Return what the running cluster needs to be set up in the OpenStack cloud, and the cluster's CIB.

    If no cluster is running, return what the named `nodes` need, and None as the CIB. Raise Refused if no nodes or
    no cloud are named.
    """
    try:
        root = cluster.cib()
    except Refused as refused:
        if refused.exit_code != EXIT_DISCONNECTED:
            raise
        if not nodes:
            what = "no cluster runs here, and no nodes were named"
            raise Refused(
                *refused.reports, error("shell.openstack", what, "", "start it, or: --nodes SERVER,SERVER --cloud NAME")
            ) from None
        name = _cloud_name(cloud)
        return DesiredState(name, "", tuple(DesiredNode(node) for node in nodes), (), is_whole=False), None

    found = wanted_addresses.read_desired_state(root, cloud=cloud) or wanted_addresses.read_desired_state(
        root, cloud=_cloud_name("")
    )
    assert found is not None, "a cloud was given"
    if nodes:
        known = {node.name: node for node in found.nodes}
        found = replace(found, nodes=tuple(known.get(node, DesiredNode(node)) for node in nodes), is_whole=False)

    return found, root


def _cloud_name(given_name: str) -> str:
    name = given_name or os.environ.get("OS_CLOUD", "") or ("envvars" if os.environ.get("OS_AUTH_URL") else "")
    if not name:
        what = "no cloud is specified"
        remedy = "crm configure property openstack-cloud=NAME (of clouds.yaml), or --cloud NAME, or OS_CLOUD"
        raise Refused(error("shell.openstack", what, "", remedy))
    return name


def resolve_addresses(desired: DesiredState, words: Sequence[str]) -> tuple[DesiredAddress, ...]:
    """Resolve arguments (resource names, IP addresses or networks) to addresses. Raise Refused for any other word."""
    if not words:
        raise Refused(error("shell.usage", "no address is specified", "", "a resource (ha-vip), an address or a CIDR"))
    items = []
    for word in words:
        named = [item for item in desired.addresses if item.resource == word]
        if not named:
            try:
                canonical = neutron_api.canonical_address(word)
            except ValueError:
                resources = [item.resource for item in desired.addresses if item.resource]
                what = f"{word} is neither a failover IP of this cluster nor an address"
                remedy = did_you_mean(word, resources, "crm openstack status")
                why = f"failover IPs: {', '.join(resources) or 'none'}"
                raise Refused(error("shell.openstack", what, why, remedy)) from None
            named = [item for item in desired.addresses if item.address == canonical] or [DesiredAddress(canonical)]
        items += named
    return tuple(items)


def require_valid_source_addresses(items: Sequence[DesiredAddress], *, is_forced: bool) -> None:
    """Raise Refused for an address that no host may send from, such as a multicast or loopback address.

    Unless `is_forced` is set, also refuse a network that is larger than a /8.
    """
    for item in items:
        network = ip_network(item.address)
        if network.prefixlen < PREFIX_LENGTH_WITHOUT_FORCE_MIN:
            if not is_forced:
                what = f"{item.address} lets each node send from any address in it, no matter who owns it"
                remedy = "name the network that the nodes route; or force it: crm -F openstack allow ..."
                raise Refused(error("shell.openstack", what, "Neutron's anti-spoofing protection would be off", remedy))
        elif network.is_unspecified or network.is_multicast or network.is_loopback or network.is_link_local:
            what = f"{item.address} is not a valid source address"
            raise Refused(error("shell.openstack", what, "", "name a failover IP, an address or a network that the nodes route"))


def check_subnet_overlap(
    worker: CloudRequestSender, desired: DesiredState, items: Sequence[DesiredAddress], *, is_forced: bool
) -> list[Report]:
    """Return a warning for each network in `items` that overlaps the cluster nodes' own subnet.

    If OpenStack allowed a node to use such a network, the node could spoof the addresses of other machines in its
    subnet. Raise Refused if the network even contains a cluster node. Nothing is checked if `is_forced` is set, or if all
    items are single addresses.
    """
    if is_forced or all(is_single_address(item.address) for item in items):
        return []
    warnings = []
    for network, subnet, has_node in overlapping_allowed_networks(
        items, query_cloud_state(worker, desired, is_deep=False).outcome.seen
    ):
        if has_node:
            what = f"{network} includes the nodes' own subnet {subnet}: each node could answer for every neighbour"
            why = "Neutron's anti-spoofing protection would be off there"
            remedy = (
                "name the failover IPs one by one, or the network that the nodes route; or force it: crm -F openstack allow ..."
            )
            raise Refused(error("shell.openstack", what, why, remedy))
        what = f"{network} is a part of the nodes' own subnet {subnet}: each node may answer for every address in it"
        warnings.append(warning("shell.openstack", what, "", "keep other hosts out of it, or undo this: crm openstack revoke"))
    return warnings


def reconcile_cloud_state(worker: CloudRequestSender, desired: DesiredState, *, is_thorough: bool = False) -> ReconcileResult:
    """Change the cloud until it matches the desired state, or until no more progress is made."""
    done = run_request_generator(worker, reconcile_until_stable(desired, is_thorough=is_thorough))
    done.calls = worker.calls
    return done


def query_cloud_state(worker: CloudRequestSender, desired: DesiredState, *, is_deep: bool) -> CloudSnapshot:
    """Query the cloud for the current state of the nodes and addresses. Raise Refused if the cloud does not answer."""
    found = run_request_generator(worker, read_cloud_snapshot(desired, CloudCache(), is_deep=is_deep))
    if found.outcome.outage is not None:
        raise Refused(api_outage_report(found.outcome))
    found.outcome.calls = worker.calls
    return found


def find_cloud_problems(desired: DesiredState, snapshot: CloudSnapshot, root: _Element | None) -> CloudDiagnosis:
    """Return the problems that `crm openstack doctor` lists: the differences between the cloud and what the cluster needs.

    The check also uses this host's addresses and the cluster's port numbers. `root` is the CIB, or None if no cluster runs.
    """
    has_files = root is not None and any(map(valid_declarations, root.iterchildren("configuration")))
    return diagnose_cloud(desired, snapshot, _cluster_udp_ports(), own_addresses(), has_declared_files=has_files)


def describe_cloud_type(desired: DesiredState, snapshot: CloudSnapshot) -> dict[str, Any]:
    """Return the cloud's Neutron driver, release and network settings, and what they mean for this cluster."""
    config = _local_cluster_config()
    has_third_vote = config is not None and config.quorum.device is not None and config.quorum.device.is_usable
    return describe_cloud(desired, snapshot, has_third_vote=has_third_vote)


def cib_operations_to_set_property(root: _Element, name: str, value: str) -> list[dict[str, object]]:
    """Return the CIB operations that set the cluster property `name` to `value`, or delete it if `value` is empty.

    An existing property is changed in every property set that contains it.
    """
    sets = root.iterfind("configuration/crm_config/cluster_property_set")
    pairs = [(block.get("id", ""), pair.get("id", "")) for block in sets for pair in block if pair.get("name") == name]
    if not value:
        where = "/cib/configuration/crm_config//nvpair"
        return [{"kind": "delete", "xpath": f"{where}[@name='{name}']", "multiple": True}] if pairs else []
    place = location_of_option_set("crm_config")
    xmls = [
        build_attribute_update_xml(place, name, value, set_id=set_id, own_id=own_id) for set_id, own_id in pairs or [("", "")]
    ]
    return [{"kind": "modify", "scope": place.scope, "xml": xml, "allow_create": True} for xml in xmls]


def is_address_in(address: str, addresses: Sequence[str]) -> bool:
    """Return True if `address`, in canonical form, is one of the given addresses."""
    try:
        return neutron_api.canonical_address(address) in addresses
    except ValueError:
        return False


def security_rule_creation_report(request: HttpRequest, reply: HttpReply) -> Report:
    """Return a report on the outcome of a request to create a security group rule."""
    rule = (request.body or {}).get("security_group_rule", {})
    what = (
        f"{str(rule.get('protocol')).upper()} port {rule.get('port_range_min')} in security group {rule.get('security_group_id')}"
    )
    answer = classify_response(request, reply)
    if answer in (ResponseVerdict.DONE, ResponseVerdict.CONFLICT):
        return notice("openstack.rule-made", f"{what} is open now")
    if answer is ResponseVerdict.FORBIDDEN:
        return cloud_reports.permission_denied_error(
            f"{what} cannot be opened", "create_security_group_rule", neutron_api.error_text(reply)
        )
    return error("openstack.refused", f"{what} cannot be opened", neutron_api.error_text(reply))


def open_cloud_worker(cloud: str) -> CloudWorker:
    """Return a client that sends requests to the named OpenStack cloud. Tests replace this function."""
    return CloudWorker(cloud)


def run_request_generator(worker: CloudRequestSender, steps: Generator[tuple[HttpRequest, ...], tuple[HttpReply, ...], T]) -> T:
    """Run a generator that yields request batches, sending the replies back to it. Return the generator's result."""
    try:
        batch = next(steps)
        while True:
            batch = steps.send(worker.ask(batch))
    except StopIteration as end:
        value: T = end.value
        return value


def _local_cluster_config() -> ClusterConfig | None:
    """Return this host's parsed corosync.conf, or None if it is missing or invalid."""
    from standfast.config.parse_corosync_conf import parse_config

    try:
        with open(CONFIG_FILE, encoding="utf-8", errors="replace") as file:
            return parse_config(file.read(), CONFIG_FILE)
    except (OSError, Refused):
        return None


def _cluster_udp_ports() -> tuple[int, ...]:
    """Return the UDP ports that the cluster's nodes use, according to corosync.conf or Corosync's default."""
    config = _local_cluster_config()
    if config is None:
        return (DEFAULT_CLUSTER_UDP_PORT,)
    links = {link for node in config.nodelist for link, _ in node.addresses} or {0}
    return tuple(sorted({config.port(link) for link in links}))


# ---- Text output ----


def cloud_type_text(cloud: str, cloud_type: dict[str, Any]) -> str:
    head = f"Cloud {cloud}: driver {cloud_type['driver']}, release {cloud_type['release']}"
    head += f", port security {cloud_type['port_security']}, DHCP {cloud_type['dhcp']}"
    return "\n".join([head, *(f"  * {text}" for text in cloud_type["consequences"])])


def status_text(status: dict[str, Any]) -> str:
    """Return the text that `crm openstack status` prints."""
    lines = [f"Cloud {status['cloud']}, mode {status['mode']}", "", "Nodes:"]
    for node in status["nodes"]:
        lines.append(f"  * {node['name']}: server {node['server'] or 'unknown'}")
        lines += list(_format_ports(node["ports"]))
    lines += ["", "Failover IPs:"]
    for item in status["addresses"]:
        lines += list(_format_address(item))
    if not status["addresses"]:
        lines.append("  none: crm configure primitive ha-vip IPaddr2 params ip=ADDRESS")
    for item in status["leftovers"]:
        remedy = f"crm openstack revoke {shell_quote_and_join(item['addresses'])}"
        lines.append(
            f"  * {', '.join(item['addresses'])}: port {item['port']} is left over, no resource has the address ({remedy})"
        )
    return "\n".join(lines)


def _format_ports(ports: list[dict[str, Any]]) -> Iterator[str]:
    if not ports:
        yield "      no port is known (crm openstack doctor)"
    for port in ports:
        addresses = ", ".join(port["fixed_ips"]) or "no address"
        yield f"      port {port['id']} in {port['network_name'] or port['network']}, {addresses}"
        if port["port_security"]:
            yield f"        allowed pairs: {', '.join(port['pairs']) or 'none'}"
            yield f"        security groups: {', '.join(port['security_groups']) or 'none'}"
        else:
            yield "        port security is off: it may send from any address"


def _format_address(item: dict[str, Any]) -> Iterator[str]:
    name = f"{item['resource']} ({item['address']})" if item["resource"] else item["address"]
    yield f"  * {name}: {'held by ' + item['holder'] if item['holder'] else 'held by nobody'}"
    yield f"      own port: {item['port'] or 'none'}; floating IP: {item['floating_ip'] or 'none'}"
    if item["owned_by"]:
        yield f"      belongs to the port of {', '.join(item['owned_by'])}"
    if item["allowed_on"] or not item["owned_by"]:
        yield f"      allowed on: {', '.join(item['allowed_on']) or 'no node'}"
    for text in item["drift"]:
        yield f"      DRIFT: {text}"
