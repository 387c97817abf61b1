"""The cluster properties and resource settings that are in force, for code that must agree with the scheduler.

Every node needs some of them without waiting for a plan. For example, a failover IP may be without a lease only while the
scheduler would start it nowhere else. So this module runs the scheduler's own code on the configuration, without the status.
"""

from __future__ import annotations

from functools import cached_property
from itertools import pairwise

from lxml.etree import _Element as Element

from standfast.base.agent_names import FAILOVER_IP
from standfast.base.cib_values import INFINITY, is_true
from standfast.base.configuration_reader import ConfigurationReader, LocalTime, WallTime
from standfast.base.durations import interval_ms
from standfast.base.nvpair_sets import merge_attribute_sets
from standfast.base.renamed_options import names_of_option
from standfast.base.rules import date_expression_passes
from standfast.cib.cib_document import Cib
from standfast.clouds.route_agents import addresses_moved_by_agents
from standfast.clouds.routed_addresses import routed_addresses
from standfast.scheduler.cluster_model import Cluster, Resource, Variant, walk_resources
from standfast.scheduler.cluster_options import QUORUM_POLICIES_THAT_KEEP_RESOURCES, Role
from standfast.scheduler.constraints.unpack_constraints import CONSTRAINT_UNPACKERS
from standfast.scheduler.skip_unchanged_resources import index_elements_by_id
from standfast.scheduler.stakes import Stake, find_stake
from standfast.scheduler.unpack.unpack_cluster_options import unpack_options_and_defaults
from standfast.scheduler.unpack.unpack_nodes import unpack_tags
from standfast.scheduler.unpack.unpack_resources import target_role, unpack_resources

ROUTED_ADDRESS_PATIENCE_MS = 2000
"""The silence that is tolerated if only addresses would move, but a provider must be told. A needless move costs two calls."""


class Settings:
    """The configuration of the CIB `root` at the time `now`.

    Everything is read on first use, so an instance is valid only until the configuration changes.
    """

    def __init__(self, root: Element, now: WallTime) -> None:
        self._root = root
        self._now = now

    @classmethod
    def defaults(cls) -> Settings:
        return cls(Cib.empty().root, LocalTime(0))

    @cached_property
    def _cluster(self) -> Cluster:
        cluster = Cluster(self._root, self._now.wall_s, self._now.utc_offset_s, tells=False)
        if self._root.xpath("boolean(configuration//@id-ref | configuration/resources/template)"):
            cluster.ids = index_elements_by_id(self._root)
        unpack_options_and_defaults(cluster)
        return cluster

    def option(self, name: str) -> str:
        """Return a cluster property in its canonical spelling, or its default if it is missing or invalid."""
        return self._cluster.option(names_of_option(name)[0])

    def duration_ms(self, name: str) -> int:
        return interval_ms(self.option(name))

    @property
    def keeps_resources_without_quorum(self) -> bool:
        return self.option("no-quorum-policy") in QUORUM_POLICIES_THAT_KEEP_RESOURCES

    @property
    def starts_resources_without_quorum(self) -> bool:
        return self.option("no-quorum-policy") == "ignore"

    @cached_property
    def stake(self) -> Stake | None:
        """What a needless failover would cost, or None if it would be cheap."""
        return find_stake(self._root)

    @property
    def needs_patience(self) -> bool:
        """True if a needless failover would be so costly that the cluster must be fully patient."""
        return self.stake is not None and not self.stake.timeout_ms

    @cached_property
    def has_routed_address(self) -> bool:
        """True if the move of some failover IP costs a call to its provider, or a round of its load balancer's probes."""
        return bool(routed_addresses(self._root))

    @property
    def short_patience_ms(self) -> int:
        """The silence to tolerate if the cluster is neither fast nor fully patient, and otherwise 0."""
        if self.needs_patience:
            return 0
        return max(self.stake.timeout_ms if self.stake else 0, ROUTED_ADDRESS_PATIENCE_MS if self.has_routed_address else 0)

    @cached_property
    def addresses_moved_by_agents(self) -> tuple[str, ...]:
        """The ids of the failover IPs for which a resource agent tells the provider."""
        return addresses_moved_by_agents(self._root)

    @cached_property
    def depends_on_time(self) -> bool:
        return self._root.find("configuration//date_expression") is not None

    @cached_property
    def nodes_in_maintenance(self) -> tuple[str, ...]:
        """The ids of the nodes in permanent maintenance. A transient attribute does not count, as it ends if the node is lost."""
        return tuple(
            node.get("id", "")
            for node in self._root.iterfind("configuration/nodes/node")
            if is_true(merge_attribute_sets(node.iterchildren("instance_attributes"), self._now).get("maintenance", ""))
        )

    def unmanaged_resources(self, node: int | str = "") -> tuple[str, ...]:
        """Return the ids of the primitives that the cluster leaves alone on `node`, or on all nodes if none is given."""
        is_in_maintenance = str(node) in self.nodes_in_maintenance
        return tuple(name for name, rsc in self._primitives.items() if is_in_maintenance or not rsc.managed)

    @cached_property
    def enabled_resources(self) -> frozenset[str]:
        """The ids of the primitives that neither `target-role` nor `stop-all-resources` stops."""
        if self.option("stop-all-resources") == "true":
            return frozenset()
        return frozenset(name for name, rsc in self._primitives.items() if target_role(self._cluster, rsc) != Role.STOPPED)

    @cached_property
    def addresses(self) -> tuple[str, ...]:
        """The ids of the failover IPs that the built-in agent runs."""
        if not self._root.xpath("configuration/resources//*[@type=$agent or @ip-range-start]", agent=FAILOVER_IP[2]):
            return ()
        return tuple(name for name, rsc in self._primitives.items() if rsc.uses_builtin_ipaddr2)

    @cached_property
    def unmanaged_addresses(self) -> tuple[str, ...]:
        """The ids of the failover IPs that the cluster leaves alone on all nodes."""
        return tuple(name for name in self.addresses if not self._primitives[name].managed)

    @cached_property
    def addresses_on_host_interfaces(self) -> tuple[str, ...]:
        """The ids of the failover IPs whose interface only the host's own network configuration makes and sets up."""
        return tuple(name for name in self.addresses if is_true(self._primitives[name].meta.get("host-interface", "")))

    @cached_property
    def colocated_addresses(self) -> tuple[tuple[str, ...], ...]:
        """The sets of failover IPs that groups and mandatory colocations tie to one node, directly or indirectly."""
        if len(self.addresses) < 2:
            return ()
        unpack_tags(self._cluster)
        for constraint in self._root.iterfind("configuration/constraints/rsc_colocation"):
            CONSTRAINT_UNPACKERS["rsc_colocation"](self._cluster, constraint)

        tied: dict[str, set[str]] = {}
        for rsc in walk_resources(self._cluster.resources):
            for pair in _pairs_on_one_node(rsc):
                smaller, larger = sorted((tied.setdefault(each.id, {each.id}) for each in pair), key=len)
                larger |= smaller
                tied.update(dict.fromkeys(smaller, larger))
        addresses = set(self.addresses)
        groups = (tuple(sorted(each & addresses)) for each in {id(each): each for each in tied.values()}.values())
        return tuple(sorted(group for group in groups if len(group) > 1))

    @cached_property
    def _primitives(self) -> dict[str, Resource]:
        # The nodes are not unpacked, so that the cost does not grow with their number. All instances of a clone are alike.
        unpack_resources(self._cluster)
        return {rsc.xml_id: rsc for rsc in walk_resources(self._cluster.resources) if rsc.variant == Variant.PRIMITIVE}


def _pairs_on_one_node(rsc: Resource) -> list[tuple[Resource, Resource]]:
    """Return the pairs of resources that must share a node because of the members and the colocations of `rsc`."""
    pairs = list(pairwise((rsc, *rsc.children))) if rsc.variant == Variant.GROUP and rsc.colocated else []
    for tie in rsc.this_with:
        is_mandatory = tie.score >= INFINITY and tie.node_attribute == "#uname"
        if is_mandatory and _has_one_node(tie.dependent, tie.dependent_role) and _has_one_node(tie.primary, tie.primary_role):
            pairs.append((tie.dependent, tie.primary))
    return pairs


def _has_one_node(rsc: Resource, role: Role) -> bool:
    """Return False for a clone, unless only its promoted instance is meant. A clone's dependents need not share a node."""
    return rsc.outermost_parent().variant < Variant.CLONE or role == Role.PROMOTED


class SettingsCache:
    """Reads the settings again only if the configuration has changed, or one of its date expressions has another result."""

    def __init__(self) -> None:
        self._read_from: tuple[Cib, int] | None = None
        self._dates: tuple[Element, ...] = ()
        self._checked_s: int | None = None
        self._date_results: tuple[bool, ...] | None = None
        self._settings = Settings.defaults()

    def at(self, cib: Cib, now: WallTime) -> Settings:
        if self._read_from != (cib, cib.configurations):
            self._read_from = (cib, cib.configurations)
            self._dates = tuple(cib.configuration.iter("date_expression"))
            self._checked_s = self._date_results = None
        if self._checked_s != now.wall_s:
            self._checked_s = now.wall_s
            results = tuple(date_expression_passes(ConfigurationReader(date, now), date) for date in self._dates)
            if results != self._date_results:
                self._date_results = results
                self._settings = Settings(cib.root, now)
        return self._settings
