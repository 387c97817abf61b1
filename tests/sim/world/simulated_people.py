"""Simulated administrators, who configure the cluster, make traceable changes, move resources and put nodes into standby.

Owns: their requests, and the record of which were acknowledged. Does not own: when they act (choose_faults.py, transcripts).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import field
from functools import partial
from typing import TYPE_CHECKING

from lxml import etree

from standfast.base.api_message import ApiMessage
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS, NodeId
from standfast.cib import merge_conflicts
from standfast.compat.xml_text import build_attribute_update_xml, transient_attribute_location
from standfast.sim.cluster.simulated_kernel import ADDRESS
from tests.checker.trace import Seen
from tests.sim.world import day_resources
from tests.sim.world.faulty_agents import AGENT, DATABASE, DEAD_DEVICE
from tests.sim.world.tuning_options import tuning_objects
from tests.sim.world.written_setup import written_objects

if TYPE_CHECKING:
    from tests.sim.world.checked_cluster import CheckedCluster

VIP, SERVICE = "vip", "svc"
CLONED, GROUP_SERVICE = "proxy", "app"
GROUP_ADDRESSES = ("172.16.0.101", "172.16.0.102")
SCORE = "score"
CONTESTED = "contested"
AGAIN_US = 300 * US_PER_MS
TRIES_MAX = 40
PRIMARY_SCORE, REPLICA_SCORE, SCORES = 1000, 100, 7
MARKS_MAX = 40


@dataclass(slots=True)
class Mark:
    """A uniquely named change that an administrator made on `node`, so that the checks can look for it later."""

    name: str
    node: NodeId
    is_acknowledged: bool = False


@dataclass(slots=True)
class SimulatedPeople:
    """Sends administrators' requests to the managers, and records which changes were acknowledged."""

    world: CheckedCluster
    policy: str
    resources: str
    configured: Callable[[], None]
    acknowledged: Callable[[Mark, str], None]
    has_added_services: bool = False
    marks: dict[str, Mark] = field(default_factory=dict)
    contested: dict[str, Mark] = field(default_factory=dict)
    scored: dict[NodeId, object] = field(default_factory=dict)
    """For each node, the manager that was running when `mark` set the node's transient attribute."""
    maintained: dict[str, None] = field(default_factory=dict)
    """Everything that was ever put into maintenance."""
    banned: dict[tuple[str, NodeId], None] = field(default_factory=dict)
    _unanswered: list[NodeId] = field(default_factory=list, init=False)
    """The node of each change that awaits its answer."""
    _set_aside: set[str] = field(default_factory=set, init=False)
    is_configured: bool = False
    refused: int = 0
    scores: int = 0
    fenced: tuple[str, ...] = ()
    has_watchdogs: bool = False
    delay: str = ""
    disks: bool = False
    cloud: str = ""
    heard: Callable[[str, ApiMessage], None] = lambda _what, _answer: None

    @property
    def first_resource(self) -> str:
        return self.resources.partition("+")[0]

    def configure(self, among: tuple[NodeId, ...] = ()) -> None:
        """Load the first configuration through any node, or through one of `among`. Retry until it is accepted."""
        self._try(self.first_operations(), among, TRIES_MAX)

    def _try(self, operations: list[ApiMessage], among: tuple[NodeId, ...], left: int) -> None:
        if self.is_configured or not left:
            return
        nodes = [n for n, m in self.world.machines.items() if m.node is not None and (n in among or not among)]

        def answered(answer: ApiMessage) -> None:
            if answer.get("ok"):
                self.is_configured = True
                self._record_confirmation(self.first_resource, answer, node)
                self.configured()

        if nodes:
            node = nodes[left % len(nodes)]
            self.apply(node, operations, answered)
        self.world.at(AGAIN_US, lambda: self._try(operations, among, left - 1))

    def apply(self, node: NodeId, operations: list[ApiMessage], answered: Callable[[ApiMessage], None]) -> None:
        """Send a CIB change to the node's manager, and pass the answer to `answered`."""
        self._unanswered.append(node)

        def on_answer(answer: ApiMessage) -> None:
            self._unanswered.remove(node)
            answered(answer)

        self.world.machines[node].ask(on_answer, "cib.apply", {"operations": operations, "client": "people"})

    def is_waiting_for(self, node: NodeId) -> bool:
        """Return True if the node's manager has yet to answer a change."""
        return node in self._unanswered

    def on_configuration_set_aside(self, root: etree._Element) -> None:
        """Count the changes in `root` as reported. A node has saved them to a file instead of merging them."""
        self._set_aside |= _change_names(root)

    def add_resources(self, node: NodeId, count: int) -> None:
        """Add `count` Dummy services in one change, like `crm configure load update`."""
        self.has_added_services = True
        xml = '<primitive id="d{0}" class="ocf" provider="heartbeat" type="Dummy"/>'
        operations = [{"kind": "create", "scope": "resources", "xml": xml.format(n)} for n in range(1, count + 1)]
        self.apply(node, operations, lambda answer: self.heard(f"{count} resources", answer))

    def mark(self, node: NodeId) -> None:
        """Add a uniquely named cluster property, and set a transient attribute of the node as an agent would."""
        if len(self.marks) >= MARKS_MAX:
            return
        mark = Mark(f"mark-{len(self.marks) + 1}", node)
        self.marks[mark.name] = mark
        manager = self.world.machines[node].node

        def answered(answer: ApiMessage) -> None:
            self.heard(mark.name, answer)
            if answer.get("ok"):
                mark.is_acknowledged = True
                self._record_confirmation(mark.name, answer, node)
                self.scored[node] = manager
                self.acknowledged(mark, str(answer.get("version", "")))
            else:
                self.refused += 1

        score = build_attribute_update_xml(transient_attribute_location(f"n{node}", str(node)), SCORE, "100")
        self.apply(node, [_modify("crm_config", properties("marks", {mark.name: "1"})), _modify("status", score)], answered)

    def contest(self, node: NodeId) -> None:
        """Append a unique number to a value that other nodes change too. The write fails if the value has changed meanwhile."""
        manager = self.world.machines[node].node
        if manager is None or len(self.contested) >= MARKS_MAX:
            return
        own = f"#{len(self.contested) + 1}"
        mark = self.contested[own] = Mark(own, node)
        before = value_contested(manager.controller.cib.root)
        pair = f'<nvpair id="{CONTESTED}" name="{CONTESTED}" value="{before}{own}"/>'
        if before:
            operation = {"kind": "modify", "xpath": f"//nvpair[@id='{CONTESTED}' and @value='{before}']", "xml": pair}
        else:
            xml = f'<cluster_property_set id="{CONTESTED}-set">{pair}</cluster_property_set>'
            operation = {"kind": "create", "scope": "crm_config", "xml": xml}

        def answered(answer: ApiMessage) -> None:
            self.heard(own, answer)
            mark.is_acknowledged = bool(answer.get("ok"))
            self._record_confirmation(mark.name, answer, node)

        self.apply(node, [operation], answered)

    def _nodes_that_saved(self, answer: ApiMessage, node: NodeId) -> tuple[NodeId, ...]:
        """Return `node`, unless its answer warns that it has not saved the change. Return the members that have, otherwise."""
        warnings = [report for report in answer.get("reports", ()) if report["code"] == "cib.unconfirmed"]
        unconfirmed = {name for report in warnings for name in report["nodes"]}
        if f"n{node}" not in unconfirmed:
            return (node,)
        manager = self.world.machines[node].node
        members = () if manager is None else manager.controller.managers.members
        return tuple(member for member in members if f"n{member}" not in unconfirmed)

    def _record_confirmation(self, change: str, answer: ApiMessage, node: NodeId) -> None:
        for saver in self._nodes_that_saved(answer, node) if answer.get("ok") and change else ():
            self.world.recorder.event(Seen.CONFIRMED, saver, change)

    def read_configuration(self, node: NodeId) -> None:
        """Record which changes `crm configure show` and the reports of conflicts have on a node."""
        manager = self.world.machines[node].node
        assert manager is not None
        root = manager.controller.cib.root
        names = {*_change_names(root), *self._set_aside, *root.xpath("configuration/resources//@id")}
        self.world.recorder.event(Seen.READ, node, " ".join(sorted(names)))

    def ban(self, node: NodeId, resource: str, target: NodeId, switch: str) -> None:
        """Simulate `crm resource ban` if `switch` is "on", and otherwise lift that ban."""
        self.banned[resource, target] = None
        self.apply(node, [_modify("constraints", day_resources.ban(resource, f"n{target}", switch))], partial(self.heard, "ban"))

    def attribute(self, node: NodeId, target: NodeId, name: str, value: str) -> None:
        """Set an attribute of the node `target`, such as standby or maintenance."""
        xml = (
            f'<node id="{target}" uname="n{target}"><instance_attributes id="nodes-{target}">'
            f'<nvpair id="nodes-{target}-{name}" name="{name}" value="{value}"/></instance_attributes></node>'
        )
        self.apply(node, [_modify("nodes", xml)], lambda answer: self.heard(f"{name}={value}", answer))

    def maintenance(self, node: NodeId, target: str, value: str) -> None:
        """Switch maintenance on or off. `target` is "cluster", a node's name, or a primitive's id."""
        self.maintained[target] = None
        if target == "cluster":
            self.set_property(node, "maintenance-mode", value, lambda answer: self.heard("maintenance", answer))
        elif target.removeprefix("n").isdecimal():
            self.attribute(node, NodeId(int(target.removeprefix("n"))), "maintenance", value)
        else:
            xml = (
                f'<primitive id="{target}"><meta_attributes id="{target}-meta">'
                f'<nvpair id="{target}-maintenance" name="maintenance" value="{value}"/></meta_attributes></primitive>'
            )
            self.apply(node, [{"kind": "modify", "scope": "resources", "xml": xml}], partial(self.heard, "maintenance"))

    def set_property(self, node: NodeId, name: str, value: str, answered: Callable[[ApiMessage], None]) -> None:
        """Simulate `crm configure property name=value`."""
        self.apply(node, [_modify("crm_config", properties("cib-bootstrap-options", {name: value}))], answered)

    def move(self, node: NodeId, target: NodeId) -> None:
        """Simulate `crm resource move vip nX`."""
        xml = f'<rsc_location id="cli-prefer-{VIP}" rsc="{VIP}" role="Started" node="n{target}" score="INFINITY"/>'
        self.apply(node, [_modify("constraints", xml)], lambda answer: self.heard("move", answer))

    def clear(self, node: NodeId) -> None:
        """Simulate `crm resource clear vip`."""
        kind = {"kind": "delete", "scope": "constraints", "xml": f'<rsc_location id="cli-prefer-{VIP}"/>'}
        self.apply(node, [kind], lambda answer: self.heard("clear", answer))

    def role(self, node: NodeId, resource: str, role: str) -> None:
        """Simulate `crm resource start|stop`."""
        xml = (
            f'<primitive id="{resource}"><meta_attributes id="{resource}-meta">'
            f'<nvpair id="{resource}-role" name="target-role" value="{role}"/></meta_attributes></primitive>'
        )
        self.apply(node, [_modify("resources", xml)], lambda answer: self.heard(f"{role} {resource}", answer))

    def cleanup(self, node: NodeId) -> None:
        """Simulate `crm resource cleanup`."""
        self.world.machines[node].ask(lambda answer: self.heard("cleanup", answer), "resource.cleanup", {})

    def refresh(self, node: NodeId) -> None:
        """Simulate `crm resource refresh`."""
        self.world.machines[node].ask(lambda answer: self.heard("refresh", answer), "resource.cleanup", {"refresh": True})

    def rest(self, node: NodeId, timeout_s: int) -> None:
        """Simulate `crm_resource --wait`."""
        self.world.machines[node].ask(lambda answer: self.heard("wait", answer), "wait", {"timeout_s": timeout_s})

    def score(self, node: NodeId, resource: str) -> None:
        """Write a slightly different promotion score, as a database agent does while replication progresses."""
        self.scores += 1
        fit = PRIMARY_SCORE if self.world.machines[node].agents.promoted.get(resource) else REPLICA_SCORE
        score = build_attribute_update_xml(
            transient_attribute_location(f"n{node}", str(node)), f"master-{resource}", str(fit + self.scores % SCORES)
        )
        self.apply(node, [_modify("status", score)], lambda _answer: None)

    def first_operations(self) -> list[ApiMessage]:
        """Return the changes that make the cluster's first configuration."""
        operations = self._written_operations() if self.world.settings.setup else self._test_operations()
        return operations + [_modify(scope, xml) for scope, xml in tuning_objects(self.world.settings.tuning)]

    def _written_operations(self) -> list[ApiMessage]:
        """Return what our own commands write, and the database and fence devices that an owner adds by hand."""
        settings = self.world.settings
        objects = list(written_objects(settings))
        if settings.has(DATABASE):
            objects += day_resources.day_resources([DATABASE], 0, settings.nodes)
        if self.fenced:
            objects.append(("crm_config", properties("cib-bootstrap-options", {"stonith-enabled": "true"})))
        return [_modify(scope, xml) for scope, xml in objects] + self._fencing_operations()

    def _fencing_operations(self) -> list[ApiMessage]:
        if not self.fenced or self.has_watchdogs:
            return []
        hosts, first_level = " ".join(self.fenced), self.world.settings.first_level
        switch = _SWITCH.format(hosts=hosts, delay=DELAYS[self.delay], meta=_UNFENCES if self.disks else "")
        operations = [{"kind": "create", "scope": "resources", "xml": switch}]
        if first_level:
            own = DELAYS[self.delay] if first_level == "works" else f'<nvpair id="switch-a" name="ip" value="{DEAD_DEVICE}"/>'
            first = _SWITCH.format(hosts=hosts, delay=own, meta="").replace('id="switch', 'id="first')
            levels = "".join(
                f'<fencing-level id="{node}-{device}" target="{node}" index="{index}" devices="{device}"/>'
                for node in self.fenced
                for index, device in enumerate(("first", "switch"), 1)
            )
            operations.append({"kind": "create", "scope": "resources", "xml": first})
            operations.append(
                {"kind": "create", "scope": "configuration", "xml": f"<fencing-topology>{levels}</fencing-topology>"}
            )
        return operations

    def _test_operations(self) -> list[ApiMessage]:
        options = {"stonith-enabled": "true" if self.fenced else "false", "no-quorum-policy": self.policy}
        if self.has_watchdogs:
            options["stonith-watchdog-timeout"] = "10"
        if self.cloud:
            options |= {"openstack-cloud": "sim", "openstack-mode": self.cloud}
        sticky = '<meta_attributes id="rsc-options"><nvpair id="s" name="resource-stickiness" value="1000"/></meta_attributes>'
        operations = [_modify("crm_config", properties("cib-bootstrap-options", options)), _modify("rsc_defaults", sticky)]
        vip = _VIP if self.world.provider is None else _ROUTED_VIP
        texts = {"vip": vip, "svc": _SERVICE, DATABASE: _DATABASE, "clone": _CLONE, "group": _GROUP}
        settings, parts = self.world.settings, self.resources.split("+")
        if settings.addresses:
            created = day_resources.day_resources(parts, settings.addresses, settings.nodes)
        else:
            created = [("resources", texts[name]) for name in parts if name]
        operations += [{"kind": "create", "scope": scope, "xml": xml} for scope, xml in created]
        operations += self._fencing_operations()
        if self.resources.startswith("vip+svc"):
            xml = f'<rsc_colocation id="together" score="INFINITY" rsc="{SERVICE}" with-rsc="{VIP}"/>'
            order = f'<rsc_order id="address-first" first="{VIP}" then="{SERVICE}" kind="Mandatory"/>'
            operations += [_modify("constraints", xml), _modify("constraints", order)]
        return operations


def value_contested(root: etree._Element) -> str:
    """Return the value that `contest` changes, or "" before its first change."""
    return next((str(pair.get("value")) for pair in root.iterfind(f".//nvpair[@id='{CONTESTED}']")), "")


def _modify(scope: str, xml: str) -> ApiMessage:
    return {"kind": "modify", "scope": scope, "xml": xml, "allow_create": True}


def properties(set_id: str, values: dict[str, str]) -> str:
    """Return the XML of a cluster property set."""
    pairs = "".join(f'<nvpair id="{set_id}-{k}" name="{k}" value="{v}"/>' for k, v in values.items())
    return f'<cluster_property_set id="{set_id}">{pairs}</cluster_property_set>'


_VIP = (
    '<primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2"><instance_attributes id="vip-i">'
    f'<nvpair id="vip-ip" name="ip" value="{ADDRESS}"/></instance_attributes><operations>'
    '<op id="vip-m" name="monitor" interval="10s"/></operations></primitive>'
)
_ROUTED_VIP = _VIP.replace("<nvpair", '<nvpair id="vip-routed" name="routed_by" value="aws"/><nvpair')
_SWITCH = (
    f'<primitive id="switch" class="stonith" type="{AGENT}"><instance_attributes id="switch-i">'
    '<nvpair id="switch-hosts" name="pcmk_host_list" value="{hosts}"/>{delay}</instance_attributes>{meta}</primitive>'
)
_UNFENCES = '<meta_attributes id="switch-meta"><nvpair id="switch-p" name="provides" value="unfencing"/></meta_attributes>'
DELAYS = {
    "": "",
    "base": '<nvpair id="switch-delay" name="pcmk_delay_base" value="n1:3s;n2:0s"/>',
    "max": '<nvpair id="switch-delay" name="pcmk_delay_max" value="4s"/>',
}
"""The XML of each fencing delay. `base` delays fencing n1, so that n1 wins a race. `max` delays both nodes at random."""
_DATABASE = (
    '<clone id="db-clone"><meta_attributes id="db-clone-m"><nvpair id="db-clone-p" name="promotable" value="true"/>'
    '<nvpair id="db-clone-n" name="notify" value="true"/></meta_attributes>'
    '<primitive id="db" class="ocf" provider="heartbeat" type="pgsql"><operations>'
    '<op id="db-m1" name="monitor" interval="1s" role="Promoted"/><op id="db-m2" name="monitor" interval="2s"/>'
    "</operations></primitive></clone>"
)
_CLONE = (
    f'<clone id="{CLONED}-clone"><primitive id="{CLONED}" class="ocf" provider="heartbeat" type="Dummy"><operations>'
    f'<op id="{CLONED}-m" name="monitor" interval="5s"/></operations></primitive></clone>'
)
_GROUP = (
    '<group id="group">'
    + "".join(_VIP.replace('"vip', f'"vip{n}').replace(ADDRESS, address) for n, address in enumerate(GROUP_ADDRESSES, 2))
    + f'<primitive id="{GROUP_SERVICE}" class="ocf" provider="heartbeat" type="Dummy"><operations>'
    + f'<op id="{GROUP_SERVICE}-m" name="monitor" interval="5s"/></operations></primitive></group>'
)
_SERVICE = (
    '<primitive id="svc" class="ocf" provider="heartbeat" type="Dummy"><operations>'
    '<op id="svc-m" name="monitor" interval="5s" timeout="3s"/><op id="svc-start" name="start" interval="0" timeout="4s"/>'
    '<op id="svc-stop" name="stop" interval="0" timeout="4s"/></operations></primitive>'
)


def _change_names(root: etree._Element) -> set[str]:
    """Return the names of the changes that are in a CIB, or are recorded there as merge conflicts."""
    there = {str(pair.get("name")) for pair in root.iterfind(".//cluster_property_set[@id='marks']/nvpair")}
    values = [value_contested(root), *(conflict.lost for conflict in merge_conflicts.read_conflict_records(root))]
    there |= {f"#{number}" for value in values for number in value.split("#")}
    return there
