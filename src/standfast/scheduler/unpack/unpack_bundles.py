"""Unpacks bundles into their replicas and the implicit resources of each replica (Pacemaker: lib/pengine/bundle.c).

A replica is a container with an optional IP address and an optional inner primitive. With an inner primitive, the replica
also has a remote connection and becomes a guest node that only this primitive may use. The inner primitives are the instances
of an implicit clone.
"""

from __future__ import annotations

from collections.abc import Callable
from copy import deepcopy
from dataclasses import field
from typing import Any

from lxml import etree

from standfast.base.cib_values import INFINITY, parse_int_or_default
from standfast.base.dataclass import dataclass
from standfast.base.report import error
from standfast.scheduler.cluster_model import AllowedNode, BundleData, Cluster, Replica, Resource, walk_resources
from standfast.scheduler.cluster_options import parse_bool
from standfast.scheduler.flags_and_policies import ProbeMode
from standfast.scheduler.placement.score_changes import ban, overwrite_score
from standfast.scheduler.unpack.unpack_nodes import add_node, add_nvpair_set, add_op_element, remote_connection_primitive_xml

MAX_REPLICAS = 1000
REMOTE_PORT = "3121"
REMOTE_AUTHKEY_PATH = "/etc/pacemaker/authkey"
BUNDLE_LOG_DIRECTORY = "/var/log/pacemaker/bundles"
PACEMAKER_REMOTED_PATH = "/usr/sbin/pacemaker-remoted"
PRIMITIVE_ON_BUNDLE_NODE_SCORE = 500

UnpackResource = Callable[[Cluster, Any, Resource], Resource | None]
"""The type of the callback that unpacks an XML element as a child of the given parent resource."""


@dataclass(frozen=True, slots=True)
class _Mount:
    source: str
    target: str
    options: str | None
    is_per_replica: bool  # True if each replica has its own directory below `source`.


@dataclass(slots=True)
class _BundleConfig:
    """A bundle's parsed configuration, used while its replicas are created."""

    bundle: Resource
    unpack_resource: UnpackResource
    agent: str
    container: etree._Element
    network: etree._Element | None
    replicas: int
    per_host: int
    mounts: list[_Mount] = field(default_factory=list)
    ports: list[tuple[str, str]] = field(default_factory=list)
    hosts: str = ""

    def network_attribute(self, name: str) -> str | None:
        """Return an attribute of the bundle's <network> element, or None if it is not set."""
        return None if self.network is None else self.network.get(name)

    @property
    def control_port(self) -> str:
        """The TCP port on which Pacemaker Remote listens inside the container."""
        return self.network_attribute("control-port") or REMOTE_PORT


def unpack_bundle(cluster: Cluster, bundle: Resource, unpack_resource: UnpackResource) -> bool:
    """Create a bundle's replicas and their implicit resources. Return False if the bundle's configuration is invalid."""
    container = next((found for tag in ("docker", "podman") if (found := bundle.xml.find(tag)) is not None), None)
    if container is None:
        return False

    promoted_max = max(0, parse_int_or_default(container.get("promoted-max"), 0))
    replicas = (
        promoted_max
        if container.get("replicas") is None and promoted_max > 0
        else parse_int_or_default(container.get("replicas"), 1)
    )
    replicas, per_host = max(1, min(MAX_REPLICAS, replicas)), max(1, parse_int_or_default(container.get("replicas-per-host"), 1))
    config = _BundleConfig(bundle, unpack_resource, str(container.tag), container, bundle.xml.find("network"), replicas, per_host)
    if config.per_host == 1:
        bundle.unique = False
    _read_ports(cluster, config)
    _read_mounts(cluster, config)
    data = BundleData(config.agent, container.get("image") or "", config.replicas, config.per_host, promoted_max)
    bundle.replicas = data
    primitive = bundle.xml.find("primitive")
    if primitive is not None:
        if not _are_containers_reachable(cluster, config):
            what = f"Cannot control {bundle.id} inside {primitive.get('id')} without either ip-range-start or control-port"
            return _report_invalid_bundle(cluster, bundle, what)
        data.per_host = config.per_host
        if not _create_implicit_clone(cluster, config, data, primitive):
            return False

    if not _make_replicas(cluster, config, data):
        return _report_invalid_bundle(cluster, bundle, f"Failed unpacking resource {bundle.id}")
    if data.clone is not None:
        bundle.children.append(data.clone)
    return True


def _report_invalid_bundle(cluster: Cluster, bundle: Resource, message: str) -> bool:
    cluster.add_report(error("scheduler.bundle", message, where=bundle.id))
    return False


def _are_containers_reachable(cluster: Cluster, config: _BundleConfig) -> bool:
    """Return True if the cluster can reach the containers, through per-replica IP addresses or a control port on the host."""
    if config.network_attribute("ip-range-start") is not None:
        return True
    if config.network_attribute("control-port") is None:
        return False
    if config.per_host > 1:
        what = f"Specifying the 'control-port' for {config.bundle.id} requires 'replicas-per-host=1'"
        cluster.add_report(error("scheduler.bundle", what, where=config.bundle.id))
        config.per_host = 1
    return True


def _read_ports(cluster: Cluster, config: _BundleConfig) -> None:
    for mapping in () if config.network is None else config.network.iterchildren("port-mapping"):
        source, target = mapping.get("port"), mapping.get("internal-port")
        if source is None:
            source, target = mapping.get("range"), None
        if source:
            config.ports.append((source, target or source))
        else:
            name = mapping.get("id") or ""
            cluster.add_report(error("scheduler.bundle", f"Invalid port directive {name}", where=name))


def _read_mounts(cluster: Cluster, config: _BundleConfig) -> None:
    for mapping in config.bundle.xml.iterfind("storage/storage-mapping"):
        source, target = mapping.get("source-dir"), mapping.get("target-dir")
        own = source is None
        if source is None:
            source = mapping.get("source-dir-root")
        if source and target:
            config.mounts.append(_Mount(source, target, mapping.get("options"), own))
        else:
            name = mapping.get("id") or ""
            cluster.add_report(error("scheduler.bundle", f"Invalid mount directive {name}", where=name))


def _create_implicit_clone(cluster: Cluster, config: _BundleConfig, data: BundleData, primitive: etree._Element) -> bool:
    """Create the implicit clone of the bundle's primitive, with one instance per replica. Return False if it is invalid."""
    bundle = config.bundle
    element = etree.Element("clone", id=f"{bundle.id}-{'master' if data.promoted_max else 'clone'}")
    options: dict[str, str | None] = {
        "ordered": "true",
        "clone-max": str(config.replicas),
        "clone-node-max": str(config.per_host),
        "globally-unique": "true" if config.per_host > 1 else "false",
        "promotable": "true" if data.promoted_max else None,
        "promoted-max": str(data.promoted_max) if data.promoted_max else None,
    }
    add_nvpair_set(element, "meta_attributes", f"{bundle.id}-clone-meta", options)
    element.append(deepcopy(primitive))
    data.clone = config.unpack_resource(cluster, element, bundle)
    if data.clone is None:
        return False

    config.mounts.append(_Mount(REMOTE_AUTHKEY_PATH, REMOTE_AUTHKEY_PATH, None, is_per_replica=False))
    if all(mount.target != "/var/log" for mount in config.mounts):
        config.mounts.append(_Mount(BUNDLE_LOG_DIRECTORY, "/var/log", None, is_per_replica=True))
    config.ports.append((config.control_port, config.control_port))
    return True


def _next_replica_address(address: str) -> str | None:
    """Return the next IPv4 address for a replica, or None if the range is exhausted or `address` is not IPv4."""
    octets = address.split(".")
    if len(octets) != 4 or not all(octet.isascii() and octet.isdigit() for octet in octets):
        return None
    first, second, third, fourth = (int(octet[:9]) for octet in octets)
    if third > 253:
        return None
    return f"{first}.{second}.{third + 1}.1" if fourth > 253 else f"{first}.{second}.{third}.{fourth + 1}"


def _allocate_replica_addresses(config: _BundleConfig) -> list[str | None]:
    """Return an IP address for each replica, or None for a replica that gets no address.

    Also append to `config.hosts` the container options that put each replica's name and address into /etc/hosts.
    """
    found: list[str | None] = []
    add_host = parse_bool(config.network_attribute("add-host")) is not False
    address = config.network_attribute("ip-range-start")
    for offset in range(config.replicas):
        found.append(address)
        if address is not None:
            name = f"{config.bundle.id}-{offset}"
            config.hosts += f" --add-host={name}:{address}" if add_host else f" --hosts-entry={address}={name}"
            address = _next_replica_address(address)
    return found


def _make_replicas(cluster: Cluster, config: _BundleConfig, data: BundleData) -> bool:
    bundle = config.bundle
    children = [] if data.clone is None else list(data.clone.children)
    addresses = _allocate_replica_addresses(config)
    for one in children:
        one.exclusive_probes = True
        if one.notify and data.clone is not None:
            data.clone.notify = True

    target = children[-1].meta.get("container-attribute-target") if children else None
    if target is not None and data.clone is not None:
        bundle.meta["container-attribute-target"] = data.clone.meta["container-attribute-target"] = target
    for offset in range(len(children) if data.clone is not None else config.replicas):
        child = children[offset] if data.clone is not None else None
        address = addresses[offset] if offset < len(addresses) else None
        container = _add_implicit_resource(cluster, config, _container_xml(config, offset, address, child is not None))
        if container is None:
            return False
        container.replica_container = True
        replica = Replica(offset, container, child, address=address)
        data.all.append(replica)
        if address is not None:
            replica.ip = _add_implicit_resource(cluster, config, _ip_primitive_xml(config, offset, address))
            if replica.ip is None:
                return False
        if child is not None:
            if not _create_replica_connection(cluster, config, replica, child):
                return False
            # Utilization is configured on the inner resource, but it is the container that uses the host's capacity.
            container.utilization, child.utilization = child.utilization, container.utilization

    return True


def _add_implicit_resource(cluster: Cluster, config: _BundleConfig, element: etree._Element) -> Resource | None:
    made = config.unpack_resource(cluster, element, config.bundle)
    if made is not None:
        config.bundle.children.append(made)
    return made


def _primitive_xml(
    config: _BundleConfig, replica_index: int, name: str, agent: str, values: dict[str, str | None]
) -> etree._Element:
    """Return the generated <primitive> element for a replica's IP address or container."""
    name = f"{config.bundle.id}-{name}".replace(":", ".").replace("#", ".")
    made = etree.Element("primitive", {"id": name, "class": "ocf", "provider": "heartbeat", "type": agent})
    add_nvpair_set(made, "instance_attributes", f"{config.bundle.id}-attributes-{replica_index}", values)
    add_op_element(etree.SubElement(made, "operations"), name, "monitor", "60s", None)
    return made


def _ip_primitive_xml(config: _BundleConfig, replica_index: int, address: str) -> etree._Element:
    values = {
        "ip": address,
        "nic": config.network_attribute("host-interface"),
        "cidr_netmask": config.network_attribute("host-netmask") or "32",
    }
    return _primitive_xml(config, replica_index, f"ip-{address}", "IPaddr2", values)


def _container_xml(config: _BundleConfig, replica_index: int, address: str | None, has_primitive: bool) -> etree._Element:
    own = [f"{mount.source}/{config.bundle.id}-{replica_index}" for mount in config.mounts if mount.is_per_replica]
    values = {
        "image": config.container.get("image"),
        "allow_pull": "true",
        "force_kill": "false",
        "reuse": "false",
        "run_opts": _container_run_options(config, replica_index, address),
        "mount_points": ",".join(own),
        "run_cmd": config.container.get("run-command") or (PACEMAKER_REMOTED_PATH if has_primitive else None),
        # Only check that the container runs, because the resource inside it has its own monitor.
        "monitor_cmd": "/bin/true",
    }
    return _primitive_xml(config, replica_index, f"{config.agent}-{replica_index}", config.agent, values)


def _container_run_options(config: _BundleConfig, replica_index: int, address: str | None) -> str:
    """Return the container engine's run options. They must match Pacemaker's exactly, or every container would restart."""
    name, network = f"{config.bundle.id}-{replica_index}", config.container.get("network")
    words = " --restart=no" if config.agent == "docker" else ""
    if config.network_attribute("ip-range-start") is not None:
        words += f" -h {name}"
    words += " -e PCMK_stderr=1"
    if network is not None:
        words += f" --net={network}"
    words += f" -e PCMK_remote_port={config.control_port}"
    for mount in config.mounts:
        source = f"{mount.source}/{name}" if mount.is_per_replica else mount.source
        words += f" -v {source}:{mount.target}" + ("" if mount.options is None else f":{mount.options}")

    for source, target in config.ports:
        if address is not None:
            words += f" -p {address}:{source}:{target}"
        elif network != "host":
            words += f" -p {source}:{target}"

    if config.container.get("options") is not None:
        words += f" {config.container.get('options')}"
    return f"{words} {config.hosts}"


def _create_replica_connection(cluster: Cluster, config: _BundleConfig, replica: Replica, child: Resource) -> bool:
    """Create the guest node and the remote connection for a replica that has an inner resource."""
    bundle = config.bundle
    name = f"{bundle.id}-{replica.offset}"
    if name in cluster.by_id:
        name = f"pcmk-internal-{child.id}-remote-{replica.offset}"
    # If the replica has no IP address, connect to the container's host: the special address "#uname" means that.
    element = remote_connection_primitive_xml(name, replica.container.id, replica.address or "#uname", config.control_port)
    node = cluster.find_node(name) or add_node(cluster, name, name, "remote")
    node.score = -INFINITY
    node.probe_mode = ProbeMode.NEVER
    for rsc in walk_resources(cluster.resources):
        entry = rsc.allowed.get(node.id)
        if entry is not None:
            ban(cluster, rsc, entry, "bundle-node")
            entry.probe_mode = ProbeMode.NEVER

    replica.node = node
    entry = AllowedNode(node, 0, ProbeMode.EXCLUSIVE)
    cluster.reasons[:] = [reason for reason in cluster.reasons if reason.resource != child.id]
    child.allowed = {node.id: entry}
    overwrite_score(cluster, child, entry, PRIMITIVE_ON_BUNDLE_NODE_SCORE, "bundle-child")
    if child.parent is not None:
        own = child.parent.allowed[node.id] = AllowedNode(node, 0, ProbeMode.EXCLUSIVE)
        overwrite_score(cluster, child.parent, own, -INFINITY, "bundle-node")

    connection = _add_implicit_resource(cluster, config, element)
    if connection is None:
        return False

    replica.remote = node.remote = connection
    for other in connection.allowed.values():
        if other.node.kind == "remote":
            ban(cluster, connection, other, "no-connection-there")

    connection.launcher = replica.container
    node.attrs["#kind"] = "container"
    if replica.address is not None:
        child.meta["external-ip"] = replica.address
    # Allow the container to run on a Pacemaker Remote node, while the connection to it runs on a cluster node.
    connection.nesting_allowed = True
    return True
