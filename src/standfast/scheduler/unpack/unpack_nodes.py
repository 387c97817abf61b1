"""Unpacks the nodes with their attributes, and the tags, from the configuration.

Pacemaker Remote nodes are hosts, guests and bundle replicas that are reached through a connection resource.
Their state follows from the state of that connection, which must therefore be unpacked first (Pacemaker:
lib/pengine/remote.c and unpack.c).
"""

from __future__ import annotations

from lxml import etree

from standfast.base.cib_values import INVALID_SCORE_MESSAGE, parse_int_or_default, parse_score
from standfast.base.configuration_reader import RuleContext
from standfast.base.nvpair_sets import collect_nvpairs
from standfast.base.report import error, warning
from standfast.scheduler.cluster_model import Cluster, Node, Resource, Variant, primitives
from standfast.scheduler.cluster_options import Role, is_true, node_name_sort_key, parse_bool
from standfast.scheduler.constraints.resource_references import resource_by_id


def unpack_nodes(cluster: Cluster) -> None:
    """Create the configured nodes. Each starts as offline, and as unclean if startup-fencing applies, until its state is read."""
    section = cluster.root.find("configuration/nodes")
    for element in () if section is None else section.iterchildren("node"):
        node_id = element.get("id")
        if node_id is None:
            cluster.add_report(error("scheduler.node", "Ignoring <node> entry in configuration without id"))
            continue
        if (element.get("type") or "member").lower() not in ("member", "remote"):
            what = f"Ignoring node {element.get('uname') or node_id} with unrecognized type '{element.get('type')}'"
            cluster.add_report(error("scheduler.node", what, where=node_id))
            continue
        node = add_node(cluster, node_id, element.get("uname") or node_id, (element.get("type") or "member").lower())
        score = parse_score(element.get("score"))
        if score is None:
            what = (
                f"Using 0 as score for node {node.name} because '{element.get('score')}' "
                f"is not a valid score: {INVALID_SCORE_MESSAGE}"
            )
            cluster.add_report(warning("scheduler.node", what, where=node_id))
        node.score = score or 0
        # Only cluster nodes start as unclean: fencing a remote node that never connected could hit the wrong host.
        node.unclean = cluster.startup_fencing and node.kind == "member"
        read_node_attributes(cluster, element, node, overwrite=False)


def add_node(cluster: Cluster, node_id: str, name: str, kind: str) -> Node:
    """Create a node, and insert it into the cluster's node list in order of name."""
    if name.lower() in cluster.nodes_by_name:
        cluster.add_report(warning("scheduler.node", f"More than one node entry has name '{name}'", where=node_id))
    node = Node(name, node_id, kind)
    node.attrs["#kind"] = "remote" if kind == "remote" else "cluster"
    key = node_name_sort_key(name)
    place = next((index for index, other in enumerate(cluster.nodes) if node_name_sort_key(other.name) > key), len(cluster.nodes))
    cluster.nodes.insert(place, node)
    cluster.nodes_by_id.setdefault(node_id.lower(), node)
    cluster.nodes_by_name.setdefault(name.lower(), node)
    return node


def read_node_attributes(cluster: Cluster, owner: etree._Element | None, node: Node, overwrite: bool) -> None:
    """Set a node's built-in attributes (such as `#uname`), and add the attributes defined in the XML element `owner`.

    With `overwrite`, those from `owner` replace the values that the node already has.
    """
    attrs = node.attrs
    attrs["#uname"], attrs["#id"] = node.name, node.id
    if cluster.dc is None and node.id.lower() == (cluster.root.get("dc-uuid") or "").lower():
        cluster.dc = node
        attrs["#is_dc"] = "true"
    elif node is not cluster.dc:
        attrs["#is_dc"] = "false"

    cluster_name = cluster.raw_options.get("cluster-name")
    if cluster_name:
        attrs["#cluster-name"] = cluster_name
    if overwrite:
        found: dict[str, str] = {}
        collect_nvpairs(cluster, owner, "instance_attributes", RuleContext(), found)
        attrs.update(found)
    else:
        collect_nvpairs(cluster, owner, "instance_attributes", RuleContext(), attrs)

    collect_nvpairs(cluster, owner, "utilization", RuleContext(), node.utilization)
    if "#site-name" not in attrs:
        site = attrs.get("site-name") or cluster_name
        if site:
            attrs["#site-name"] = site


def unpack_tags(cluster: Cluster) -> None:
    """Read the configuration's `tag` elements into `cluster.tags`, keeping the order of their references."""
    section = cluster.root.find("configuration/tags")
    for tag in () if section is None else section.iterchildren("tag"):
        tag_id = tag.get("id")
        if tag_id is None:
            cluster.add_report(error("scheduler.tag", "Ignoring <tag> without id"))
            continue
        refs = cluster.tags.setdefault(tag_id, [])
        for ref in tag.iterchildren("obj_ref"):
            ref_id = ref.get("id")
            if ref_id is None:
                cluster.add_report(error("scheduler.tag", f"Ignoring <obj_ref> for tag '{tag_id}' without id", where=tag_id))
            elif ref_id not in refs:
                refs.append(ref_id)


def is_remote_connection(element: etree._Element) -> bool:
    """Return True if the element is an ocf:pacemaker:remote primitive, which connects to a remote node."""
    agent = tuple((element.get(name) or "").lower() for name in ("class", "provider", "type"))
    return agent == ("ocf", "pacemaker", "remote")


def add_nvpair_set(owner: etree._Element, tag: str, set_id: str, values: dict[str, str | None]) -> None:
    """Add a set of nvpairs to `owner`, omitting the pairs whose value is None."""
    created = etree.SubElement(owner, tag, id=set_id)
    for name, value in values.items():
        if value is not None:
            etree.SubElement(created, "nvpair", id=f"{set_id}-{name}", name=name, value=value)


def add_op_element(operations: etree._Element, owner_id: str, name: str, interval: str, timeout: str | None) -> None:
    """Add an `op` to an <operations> element."""
    op = etree.SubElement(operations, "op", id=f"{owner_id}-{name}-{interval}", name=name, interval=interval)
    if timeout is not None:
        op.set("timeout", timeout)


def remote_connection_primitive_xml(
    name: str,
    container: str,
    address: str | None,
    port: str | None,
    migrate: str | None = None,
    managed: str | None = None,
    timeout: str | None = None,
) -> etree._Element:
    """Return the generated <primitive> element for the implicit connection of a guest or bundle node."""
    made = etree.Element("primitive", {"id": name, "class": "ocf", "provider": "pacemaker", "type": "remote"})
    meta = {"internal_rsc": "true", "container": container, "allow-migrate": migrate, "is-managed": managed}
    add_nvpair_set(made, "meta_attributes", f"{name}-meta_attributes", meta)
    if address or port:
        add_nvpair_set(made, "instance_attributes", f"{name}-instance_attributes", {"addr": address, "port": port})
    operations = etree.SubElement(made, "operations")
    add_op_element(operations, name, "monitor", "30s", "30s")
    if timeout is not None:
        add_op_element(operations, name, "start", "0", timeout)
    return made


def unpack_remote_nodes(cluster: Cluster, section: etree._Element | None) -> list[etree._Element]:
    """Create the remote and guest nodes that the configured resources define.

    Return the generated <primitive> elements of the guest nodes' connection resources, which the caller must unpack.
    """
    if section is None:
        return []
    # Most clusters have no guest nodes, and one search in libxml2 is much faster than reading each resource's meta-attributes.
    has_guests = bool(section.xpath("(primitive | group/*)/meta_attributes/nvpair[@name='remote-node']"))
    implied: list[etree._Element] = []
    for element in section.iterchildren():
        if is_remote_connection(element):
            _add_remote_node_if_missing(cluster, element.get("id"))
        elif has_guests and element.tag == "primitive":
            _unpack_guest_node(cluster, element, implied)
        elif has_guests and element.tag == "group":
            for member in element.iterchildren():
                _unpack_guest_node(cluster, member, implied)
    return implied


def _add_remote_node_if_missing(cluster: Cluster, name: str | None) -> None:
    if name and cluster.find_node(name) is None:
        add_node(cluster, name, name, "remote")


def _unpack_guest_node(cluster: Cluster, element: etree._Element, implied_connections: list[etree._Element]) -> None:
    """Create a guest node and its connection resource if the resource `element` has a `remote-node` meta-attribute.

    Rules and id-refs among the meta-attributes are ignored.
    """
    values = {pair.get("name"): pair.get("value") or "" for pair in element.iterfind("meta_attributes/nvpair")}
    if name := values.get("remote-node"):
        address, port, migrate = (values.get(f"remote-{option}") for option in ("addr", "port", "allow-migrate"))
        managed, timeout = values.get("is-managed"), values.get("remote-connect-timeout", "60s")
        implied_connections.append(
            remote_connection_primitive_xml(name, element.get("id") or "", address, port, migrate, managed, timeout)
        )
        _add_remote_node_if_missing(cluster, name)


def link_to_container_resource(cluster: Cluster, rsc: Resource) -> None:
    """Link a resource, or each of its members, to the VM or container resource that its `container` meta-attribute names."""
    for leaf in primitives(rsc):
        name = leaf.meta.get("container")
        if name is None or name == leaf.id:
            continue
        launcher = resource_by_id(cluster, name)
        if launcher is None:
            cluster.add_report(error("scheduler.resource", f"Resource {leaf.id}: Unknown container {name}", where=leaf.id))
        elif not _is_same_resource_or_container_of(leaf, launcher):
            leaf.launcher = launcher
            if leaf not in launcher.launched:
                launcher.launched.append(leaf)


def _is_same_resource_or_container_of(rsc: Resource, other: Resource) -> bool:
    """Return True if `other` is `rsc`, or runs inside the VM or container `rsc` at any depth.

    The caller uses this to keep `container` meta-attributes from forming a cycle.
    """
    seen: Resource | None = other
    while seen is not None:
        if seen is rsc:
            return True
        seen = seen.launcher
    return False


def link_connection_to_remote_node(cluster: Cluster, rsc: Resource) -> None:
    """Link a Pacemaker Remote connection resource to the node that it connects to.

    With startup-fencing, a remote node (but not a guest node) is marked unclean until its state is known.
    """
    node = cluster.find_node(rsc.id) if rsc.connection else None
    if node is None or node.kind != "remote":
        return
    node.remote = rsc
    if rsc.launcher is None:
        node.unclean = cluster.startup_fencing and cluster.connects
    else:
        node.attrs["#kind"] = "container"


def determine_remote_node_online(node: Node) -> None:
    """Decide whether a Pacemaker Remote node is online, is shutting down, or must be reset, and set its flags.

    The decision follows from the state of the node's connection resource and, for a guest node, of its VM or container.
    """
    connection = node.remote
    if connection is None:
        node.online = False
        return

    launcher = connection.launcher
    host = connection.active_nodes[0] if launcher is not None and len(connection.active_nodes) == 1 else None
    if connection.role == Role.STARTED:
        node.online = True
        if connection.next_role == Role.STOPPED:
            node.shutdown = True

    if launcher is not None and launcher.failed:
        node.online = False
        node.remote_reset = True
    elif connection.failed:
        node.online = False
    elif connection.role == Role.STOPPED or (launcher is not None and launcher.role == Role.STOPPED):
        node.online = False
        node.remote_reset = False
    elif host is not None and not host.online and host.unclean:
        node.online = False
        node.remote_reset = True


def read_remote_state(cluster: Cluster, node: Node, node_state: etree._Element) -> None:
    """Read a Pacemaker Remote node's attributes and its standby, maintenance and shutdown modes from its `node_state`."""
    node.remote_maintenance = parse_int_or_default(node_state.get("node_in_maintenance"), 0) > 0
    if not node.remote_reset:
        node.unclean = False
        node.seen = True

    read_node_attributes(cluster, node_state.find("transient_attributes"), node, overwrite=True)
    if node.attrs.get("shutdown") not in (None, "0"):
        node.shutdown = True
    if is_true(node.attrs.get("standby")):
        node.standby = True
    if is_true(node.attrs.get("maintenance")) or (node.remote is not None and not node.remote.managed):
        node.maintenance = True
    discovery = node.attrs.get("resource-discovery-enabled")
    if discovery is None or parse_bool(discovery) is True:
        return

    what = "Support for the resource-discovery-enabled node attribute is deprecated and will be removed (and behave as 'true')"
    cluster.add_report(warning("scheduler.deprecated", f"{what} in a future release."))
    if node.is_remote and not cluster.fencing_enabled:
        what = f"Ignoring resource-discovery-enabled attribute on Pacemaker Remote node {node.name} because fencing is disabled"
        cluster.add_report(warning("scheduler.node-attribute", what, where=node.name))
    else:
        node.probes_allowed = False


def can_unpack_remote_history(cluster: Cluster, node: Node) -> bool:
    """Return True if the operation history of a Pacemaker Remote node can be unpacked now.

    The node's connection resource must be known to be started, and for a guest node its VM or container too. With
    shutdown-lock, a node that is not a guest does not need a started connection.
    """
    connection = node.remote
    if connection is None:
        return False
    if connection.launcher is not None:
        return connection.role == Role.STARTED and connection.launcher.role == Role.STARTED
    return cluster.shutdown_lock or connection.role == Role.STARTED


def unmanage_unsupported_remote_resource(cluster: Cluster, rsc: Resource) -> None:
    """Make a remote connection or bundle unmanaged, and report that a cluster member's release is too old to support it.

    If the resource stayed managed, a failed attempt to connect would get a healthy remote node fenced.
    """
    rsc.managed = False
    rsc.meta["is-managed"] = "false"
    what = "bundles" if rsc.variant == Variant.BUNDLE else "connections to remote and guest nodes"
    why = f"a member of the cluster runs a release that knows no {what}"
    cluster.add_report(
        error("scheduler.not-managed", f"{rsc.id} is left alone", why, "crm cluster upgrade shows which", where=rsc.id)
    )
