"""Defines when the service behind a failover IP is served. The status, the history, the metrics, the alerts and the page use it.

A service is served on a node while all of these hold there:

- Its address is up, on a link that is not dark, and routed to that node if a provider routes it.
- Its parts run. These are the resources that the address follows, the members of its group, and those that must run with it.
- The health checks pass that the location rules of the address or of its parts refer to.

A *lapse* is a reason why a node that has the address does not serve. An address that is up nowhere needs no such reason.
"""

from __future__ import annotations

from collections.abc import Container, Iterable, Iterator, Mapping
from enum import Enum, StrEnum, auto
from functools import cached_property
from itertools import pairwise
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.agent_names import ADDRESS_AGENTS, HEALTH_CHECK_AGENT, NOTIFY_AGENT
from standfast.base.cib_values import INFINITY, parse_score
from standfast.base.dark_links import DARK_LINKS_ATTRIBUTE, parse_dark_links
from standfast.base.durations import parse_ms
from standfast.base.exit_reasons import ReasonCode, of_history_entry
from standfast.base.node_attributes import CHECK_STAGE_ATTRIBUTE_PREFIX, CheckStage
from standfast.base.operations import OpStatus, Rc
from standfast.base.primitive_settings import ParameterReader, agent_of, meta_attributes_of, parameters_of
from standfast.clouds.routed_addresses import RoutedAddress, RouteReport, routed_addresses

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

    from standfast.base.status_reply import LapseJson

STOP_AFTER_FAILURE_S_MAX = 10
"""The cluster stops a resource within this time after its start has failed."""
_PROMOTED_ROLES = ("Promoted", "Master")
_PROMOTED_EXIT_CODES = (Rc.RUNNING_PROMOTED, Rc.DEGRADED_PROMOTED)
_RUNNING_EXIT_CODES = (Rc.OK, Rc.DEGRADED, *_PROMOTED_EXIT_CODES)
_AGENTS_WITHOUT_CLIENTS = (HEALTH_CHECK_AGENT, NOTIFY_AGENT, ("ocf", "heartbeat", "MailTo"), ("ocf", "pacemaker", "ClusterMon"))


class LapseKind(StrEnum):
    """What keeps the holder of an address from serving. The values are part of the JSON output."""

    DARK_LINK = "dark-link"
    PART_FAILED = "part-failed"
    PART_STOPPED = "part-stopped"
    CHECK_FAILS = "check-fails"
    PROVIDER_FAILS = "provider-fails"
    ROUTED_ELSEWHERE = "routed-elsewhere"
    # Only reachability.py finds the following kinds.
    UNDELIVERED = "undelivered"
    NOT_LISTENING = "not-listening"
    NOT_ACCEPTING = "not-accepting"
    NO_BACKEND = "no-backend"
    STRAY = "stray"
    UNFOLLOWED = "unfollowed"
    LISTENS_ELSEWHERE = "listens-elsewhere"
    PORT_CLOSED = "port-closed"
    CHECK_MISLEADS = "check-misleads"


class Lapse(NamedTuple):
    """Why a holder does not serve. `text` quotes no setting.

    `subject` is the part, the check, the interface or the provider. For an address without a server, it may also be the address
    itself, or the resource (STRAY) or the port (UNFOLLOWED) that the address should follow.
    `unnoticed_ms` is how long before it was noticed a monitor or a check had last succeeded.
    """

    kind: LapseKind
    subject: str
    text: str
    unnoticed_ms: int = 0


class Serving(Enum):
    """The other answers to the question whether a node serves."""

    YES = auto()
    NO_ADDRESS = auto()
    UNKNOWN = auto()  # A probe or the provider has yet to answer, as after a cleanup.


class Part(NamedTuple):
    """A primitive that must run on the holder of an address."""

    resource: str
    is_promoted: bool = False


class Check(NamedTuple):
    """A health check with its node attribute. Its verdict turns bad at most `unnoticed_ms` after its last success."""

    resource: str
    attribute: str
    unnoticed_ms: int


class Service(NamedTuple):
    """A failover IP, and what its clients need besides it."""

    resource: str
    address: str
    parts: tuple[Part, ...]
    checks: tuple[Check, ...]
    route: RoutedAddress | None


class _Tie(NamedTuple):
    """A colocation. `dependent` and `primary` are ids of primitives, groups or clones."""

    dependent: str
    primary: str
    is_mandatory: bool
    needs_promoted: bool


def configured_services(root: Element) -> dict[str, Service]:
    """Return the service of each failover IP that is not cloned, by the id of the address."""
    return _ServiceReader(root).services()


class _ServiceReader:
    def __init__(self, root: Element) -> None:
        self._root = root
        section = root.iterfind("configuration/resources")
        self._elements = {
            each.get("id", ""): each for top in section for each in top.iter("primitive", "group", "clone", "master")
        }
        self._agents = {name: agent_of(each) for name, each in self._elements.items() if each.tag == "primitive"}
        self._followed: dict[str, list[_Tie]] = {}
        self._followers: dict[str, list[_Tie]] = {}
        for tie in self._ties():
            self._followed.setdefault(tie.dependent, []).append(tie)
            self._followers.setdefault(tie.primary, []).append(tie)
        self._checks = {check.attribute: check for check in self._configured_checks()}
        self._rule_attributes: dict[str, set[str]] = {}
        for location in root.iterfind("configuration/constraints/rsc_location[rule]") if self._checks else ():
            names = [each.get("attribute", "") for each in location.iter("expression")]
            names += [each.get("score-attribute", "") for each in location.iter("rule")]
            for owner in (location.get("rsc", ""), *(each.get("id", "") for each in location.iter("resource_ref"))):
                self._rule_attributes.setdefault(owner, set()).update(names)

    def services(self) -> dict[str, Service]:
        routes = {each.resource: each for each in routed_addresses(self._root)}
        needs_by_top: dict[str, tuple[tuple[Part, ...], tuple[Check, ...]]] = {}
        found = {}
        reader = ParameterReader()
        for name, agent in self._agents.items():
            primitive = self._elements[name]
            if agent[2] not in ADDRESS_AGENTS or _is_replicated(primitive):
                continue
            top = next(primitive.iterancestors("group"), primitive).get("id", "")
            if top not in needs_by_top:
                needs_by_top[top] = self._needs_of(top)
            parameters = reader.parameters_of(primitive)
            address = parameters.get("ip") or parameters.get("ipv6addr") or ""
            found[name] = Service(name, address, *needs_by_top[top], routes.get(name))
        return found

    def _needs_of(self, top: str) -> tuple[tuple[Part, ...], tuple[Check, ...]]:
        """Return the parts and checks of the addresses in the primitive or group `top`."""
        ties = (tie for name in self._ids_around(top) for tie in self._followers.get(name, ()))
        followers = [tie.dependent for tie in ties if tie.is_mandatory and self._is_wanted_singleton(tie.dependent)]
        needed = dict.fromkeys(Part(name) for name in (top, *followers))
        pending = [top]
        while pending:
            for tie in (tie for name in self._ids_around(pending.pop()) for tie in self._followed.get(name, ())):
                # A mere preference for a single resource says nothing about clients. A clone cannot come to the address.
                is_followed = tie.is_mandatory or _is_replicated(self._elements[tie.primary])
                if is_followed and (part := Part(tie.primary, tie.needs_promoted)) not in needed:
                    needed[part] = None
                    pending.append(tie.primary)
        leaves = (part._replace(resource=leaf) for part in needed for leaf in self._primitives_in(part.resource))
        names = (name for part in needed for name in self._ids_around(part.resource))
        attributes = {attribute for name in names for attribute in self._rule_attributes.get(name, ())}
        checks = tuple(check for attribute, check in self._checks.items() if attribute in attributes)
        return tuple(dict.fromkeys(part for part in leaves if self._has_clients(part.resource))), checks

    def _ties(self) -> Iterator[_Tie]:
        for colocation in self._root.iterfind("configuration/constraints/rsc_colocation"):
            score = parse_score(colocation.get("score")) or 0
            if score <= 0 or colocation.get("node-attribute", "#uname") != "#uname":
                continue
            for dependent, primary, role in _colocated_pairs(colocation):
                if dependent in self._elements and primary in self._elements:
                    yield _Tie(dependent, primary, score >= INFINITY, role in _PROMOTED_ROLES)

    def _configured_checks(self) -> Iterator[Check]:
        for name in (name for name, agent in self._agents.items() if agent == HEALTH_CHECK_AGENT):
            primitive = self._elements[name]
            parameters = parameters_of(primitive)
            intervals = [parse_ms(op.get("interval")) or 0 for op in primitive.iterfind("operations/op[@name='monitor']")]
            failures = _number(parameters.get("fall")) or 1
            yield Check(name, parameters.get("name") or name, failures * min(filter(None, intervals), default=0))

    def _ids_around(self, name: str) -> list[str]:
        """Return the ids by which a constraint can concern the resource: its own, its members' and its parents'."""
        element = self._elements[name]
        return [each.get("id", "") for each in (*element.iter("primitive", "group", "clone", "master"), *element.iterancestors())]

    def _primitives_in(self, name: str) -> list[str]:
        return [each.get("id", "") for each in self._elements[name].iter("primitive")]

    def _has_clients(self, primitive: str) -> bool:
        agent = self._agents[primitive]
        is_in_bundle = next(self._elements[primitive].iterancestors("bundle"), None) is not None
        return not (agent[0] == "stonith" or agent[2] in ADDRESS_AGENTS or agent in _AGENTS_WITHOUT_CLIENTS or is_in_bundle)

    def _is_wanted_singleton(self, name: str) -> bool:
        """Return True if the resource runs once, and no administrator has stopped it."""
        element = self._elements[name]
        roles = (meta_attributes_of(each).get("target-role", "").lower() for each in element.iter("primitive"))
        return not _is_replicated(element) and "stopped" not in roles


def _is_replicated(resource: Element) -> bool:
    return any(each.tag in ("clone", "master", "bundle") for each in (resource, *resource.iterancestors()))


def _colocated_pairs(colocation: Element) -> Iterator[tuple[str, str, str]]:
    """Yield each dependent with its primary and that one's role.

    Within a sequential set, each member follows the one before it. Each set follows the one after it (Pacemaker Explained).
    """
    yield colocation.get("rsc", ""), colocation.get("with-rsc", ""), colocation.get("with-rsc-role", "")
    earlier: list[str] = []
    for each in colocation.iterchildren("resource_set"):
        members, role = [ref.get("id", "") for ref in each.iterchildren("resource_ref")], each.get("role", "")
        if each.get("sequential", "true") == "true":
            yield from ((later, first, role) for first, later in pairwise(members))
        yield from ((dependent, primary, role) for dependent in earlier for primary in members)
        earlier = members


def _number(text: str | None) -> int:
    return int(text) if text and text.isdecimal() else 0


class _State(Enum):
    """The state of a resource on a node. Of several instances, the one with the highest state counts."""

    UNKNOWN = 0
    STOPPED = 1
    FAILED = 2
    RUNNING = 3
    PROMOTED = 4


_STATE_WHILE_PENDING = {"start": _State.STOPPED, "stop": _State.STOPPED, "promote": _State.RUNNING, "demote": _State.RUNNING}


class _Record(NamedTuple):
    state: _State
    unnoticed_ms: int = 0


def _read_record(history: Element) -> _Record:
    """Return the state that an `lrm_resource` element shows. A suspended address counts as stopped."""
    finished = []
    for entry in history.iterchildren("lrm_rsc_op"):
        if entry.get("op-status") != str(int(OpStatus.PENDING)):
            finished.append(entry)
        elif state := _STATE_WHILE_PENDING.get(entry.get("operation", "")):
            return _Record(state)
    last = max(finished, key=_recency, default=None)
    if last is None:
        return _Record(_State.UNKNOWN)
    operation, rc, interval_ms = last.get("operation"), _number(last.get("rc-code")), _number(last.get("interval"))
    if operation in ("stop", "migrate_to") and rc == Rc.OK:
        return _Record(_State.FAILED if any(_is_failed_start_before(each, last) for each in finished) else _State.STOPPED)
    if ReasonCode.SUSPENDED in of_history_entry(last).codes:
        return _Record(_State.STOPPED)
    if rc in _RUNNING_EXIT_CODES:
        return _Record(_State.PROMOTED if rc in _PROMOTED_EXIT_CODES or operation == "promote" else _State.RUNNING)
    if operation != "monitor":
        return _Record(_State.FAILED)
    if interval_ms and _is_last_failure(last):
        return _Record(_State.FAILED, interval_ms + _number(last.get("exec-time")))
    return _Record(_State.STOPPED)


def _recency(entry: Element) -> tuple[int, int, bool]:
    """Order the entries of a history. A monitor that fails keeps its call id, and the entry of its last success stays."""
    return _number(entry.get("call-id")), _number(entry.get("last-rc-change")), _is_last_failure(entry)


def _is_last_failure(entry: Element) -> bool:
    return entry.get("id", "").endswith("_last_failure_0")


def _is_failed_start_before(entry: Element, stop: Element) -> bool:
    """Return True if `stop` has cleaned up after the failed start `entry`. An old failure can stay in the history."""
    if entry.get("operation") != "start" or not _number(entry.get("rc-code")):
        return False
    ended_s = _number(entry.get("last-rc-change")) + _number(entry.get("exec-time")) / 1000
    return _number(stop.get("last-rc-change")) - ended_s <= STOP_AFTER_FAILURE_S_MAX


class NodeServices:
    """Tells which services one node serves, according to its `node_state` in one version of the CIB."""

    def __init__(self, node_state: Element) -> None:
        self.starting: Container[str] = ()
        """The resources whose start is known to be running here. After a restart of the manager, the CIB does not show that."""
        self.node = node_state.get("uname", "")
        self._node_state = node_state
        pairs = node_state.iterfind("transient_attributes/instance_attributes/nvpair")
        self._attributes = {pair.get("name", ""): pair.get("value", "") for pair in pairs}
        links = parse_dark_links(self._attributes.get(DARK_LINKS_ATTRIBUTE, ""))
        self._dark_links = {resource: link for link in links for resource in link.resources}
        self._records: dict[str, _Record] = {}

    def may_lapse(self, service: Service) -> bool:
        """Return False if the address is all that the service needs. This is quick, and true of most addresses."""
        return bool(service.parts or service.checks or service.route) or service.resource in self._dark_links

    def serving(self, service: Service) -> Serving | Lapse:
        """Return whether this node serves. Of several lapses, return the one that is most likely the cause of the others."""
        address = self._record(service.resource).state
        if address is not _State.RUNNING:
            return Serving.UNKNOWN if address is _State.UNKNOWN else Serving.NO_ADDRESS
        answers = [*self._link_and_checks(service), *map(self._part, service.parts), self._route(service.route)]
        if lapses := [each for each in answers if isinstance(each, Lapse)]:
            return min(lapses, key=lambda lapse: tuple(LapseKind).index(lapse.kind))
        return Serving.UNKNOWN if Serving.UNKNOWN in answers else Serving.YES

    def _link_and_checks(self, service: Service) -> Iterator[Lapse]:
        if link := self._dark_links.get(service.resource):
            yield Lapse(LapseKind.DARK_LINK, link.interface, link.state)
        for check in service.checks:
            is_faltering = self._attributes.get(CHECK_STAGE_ATTRIBUTE_PREFIX + check.attribute) == CheckStage.FALTERING
            if self._attributes.get(check.attribute) == "0" or is_faltering:
                yield Lapse(LapseKind.CHECK_FAILS, check.resource, f"the check {check.resource} fails", check.unnoticed_ms)

    def _part(self, part: Part) -> Serving | Lapse:
        name, record = part.resource, self._record(part.resource)
        match record.state:
            case _State.UNKNOWN if name not in self.starting:
                return Serving.UNKNOWN
            case _State.FAILED:
                return Lapse(LapseKind.PART_FAILED, name, f"{name} has failed", record.unnoticed_ms)
            case _State.STOPPED | _State.UNKNOWN:
                return Lapse(LapseKind.PART_STOPPED, name, f"{name} is not running")
            case _State.RUNNING if part.is_promoted:
                return Lapse(LapseKind.PART_STOPPED, name, f"{name} is not promoted")
        return Serving.YES

    def _route(self, route: RoutedAddress | None) -> Serving | Lapse:
        """Judge the route by the provider's last answer. Calls that fail after it was confirmed do not interrupt clients."""
        if route is None:
            return Serving.YES
        report, provider = RouteReport.decode(self._attributes.get(route.attribute, "")), route.routed_by.provider
        if report.is_routed_here:
            return Serving.YES
        if report.fault:
            return Lapse(LapseKind.PROVIDER_FAILS, provider, f"the calls to {provider} fail")
        if report.routed_to is None:
            return Serving.UNKNOWN
        return Lapse(LapseKind.ROUTED_ELSEWHERE, provider, f"{provider} routes it elsewhere")

    def _record(self, resource: str) -> _Record:
        if resource not in self._records:
            records = map(_read_record, self._histories.get(resource, ()))
            self._records[resource] = max(records, key=lambda each: each.state.value, default=_Record(_State.UNKNOWN))
        return self._records[resource]

    @cached_property
    def _histories(self) -> Mapping[str, list[Element]]:
        found: dict[str, list[Element]] = {}
        for history in self._node_state.iter("lrm_resource"):
            found.setdefault(history.get("id", "").partition(":")[0], []).append(history)
        return found


def present_nodes(root: Element) -> list[NodeServices]:
    """Return the members whose manager runs, and the connected remote nodes. The status of the others is out of date."""
    states = root.iterfind("status/node_state[@in_ccm='true']")
    return [NodeServices(state) for state in states if state.get("crmd") != "offline"]


def current_lapses(root: Element, services: Iterable[Service]) -> Iterator[LapseJson]:
    """Yield the lapse of each service whose address is up, but which no node serves."""
    nodes = present_nodes(root)
    for service in services:
        if not any(node.may_lapse(service) for node in nodes):
            continue
        answers = {node.node: node.serving(service) for node in nodes}
        if Serving.YES in answers.values():
            continue
        for name, lapse in answers.items():
            if isinstance(lapse, Lapse):
                yield lapse_as_json(service, name, lapse)


def lapse_as_json(service: Service, node: str, lapse: Lapse) -> LapseJson:
    return {"resource": service.resource, "node": node, "kind": lapse.kind.value, "subject": lapse.subject, "text": lapse.text}
