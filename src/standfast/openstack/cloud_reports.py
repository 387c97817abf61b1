"""Defines what the Neutron port reconciler remembers between its passes, the result of a pass, and the messages that it logs."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import field

from standfast.base.dataclass import dataclass
from standfast.base.quoting import quoted
from standfast.base.report import Report, error, notice, warning
from standfast.openstack import address_moves, neutron_api
from standfast.openstack.neutron_api import Port, ResponseVerdict, Subnet, canonical_address
from standfast.openstack.openstack_effects import HttpFault, HttpReply, ReportBlockedPorts, Service
from standfast.openstack.port_changes import (
    Action,
    AddressProblem,
    ClaimVipPort,
    CreateVipPort,
    DeleteVipPort,
    DisablePortSecurity,
    FencingMark,
    ObservedPorts,
    SetPortAddresses,
)


@dataclass(slots=True)
class CloudCache:
    """The cache kept between reconcile rounds. Losing it costs API calls, never correctness.

     port_of_mac, vips   port ids by MAC, and the ids of each address's unbound ports
     confirmed           the (port, address) pairs seen allowed, with the port's revision
     departed            ports of nodes that were removed from the configuration
     leftovers           our VIP ports that are not needed any more
     unguarded           ports found to lack port security in a cloud that does not report it, with their revision
     given               addresses that mode exclusive made fixed addresses of a node's port
     has_revisions       False if the cloud rejects If-Match
     closed, no_pairs    ports of lost nodes that were written, and those whose pairs may not be written (mode fenced)
     newest, lags        the highest revision seen of each port, and the number of consecutive stale reads
     floating            the state of address_moves.py

    Each thorough round reads again the data that others may change: servers, subnets and port security.
    """

    port_of_mac: dict[str, str] = field(default_factory=dict)
    ports_of_server: dict[str, tuple[str, ...]] = field(default_factory=dict)
    server_of_name: dict[str, str] = field(default_factory=dict)
    vips: dict[str, tuple[str, ...]] = field(default_factory=dict)
    subnets: dict[str, tuple[Subnet, ...]] = field(default_factory=dict)
    confirmed: dict[tuple[str, str], int] = field(default_factory=dict)
    departed: dict[str, str] = field(default_factory=dict)
    leftovers: tuple[str, ...] = ()
    unguarded: dict[str, int | None] = field(default_factory=dict)
    has_revisions: bool = True
    is_dvr: bool | None = None
    touched: dict[str, str] = field(default_factory=dict)
    given: dict[str, str] = field(default_factory=dict)
    closed: set[str] = field(default_factory=set)
    no_pairs: set[str] = field(default_factory=set)
    newest: dict[str, int] = field(default_factory=dict)
    lags: int = 0
    floating: address_moves.DetachedFloatingIps = field(default_factory=address_moves.DetachedFloatingIps)


@dataclass(slots=True)
class ReconcileRoundOutcome:
    """The result of one pass that reads and corrects the Neutron ports.

    `outage` is set if the cloud gave no usable answer. `undone` lists the ports from which another client removed addresses
    since the last pass. `done` reports the changes made.
    """

    seen: ObservedPorts = field(default_factory=ObservedPorts)
    troubles: list[AddressProblem] = field(default_factory=list)
    undone: list[tuple[str, Port, tuple[str, ...]]] = field(default_factory=list)
    done: list[Report] = field(default_factory=list)
    outage: ResponseVerdict | None = None
    detail: str = ""
    retry_after_s: int | None = None
    fault: HttpFault | None = None
    """The transport error behind an outage, if any."""
    calls: int = 0
    writes: int = 0
    moved: list[tuple[str, str]] = field(default_factory=list)
    closed: ReportBlockedPorts | None = None
    """The result of blocking the failover IPs on the Neutron ports of lost nodes (openstack-mode=fenced).

    The field is set as soon as that step ends, before the other ports have been corrected.
    """


NEUTRON_POLICY_RULES = {
    CreateVipPort: "create_port:fixed_ips:ip_address",
    ClaimVipPort: "update_port",
    DisablePortSecurity: "update_port:port_security_enabled",
    DeleteVipPort: "delete_port",
}
TERRAFORM_REMEDY = "in Terraform: lifecycle { ignore_changes = [allowed_address_pairs] }; in Heat: leave the property out"


def port_change_notice(action: Action) -> Report:
    match action:
        case CreateVipPort(item, network):
            return notice("openstack.port-made", f"{item.label} has its own port now", f"in network {network}")
        case ClaimVipPort(item, port):
            return notice("openstack.port-claimed", f"port {port.id} of {item.label} belongs to this cluster now")
        case DisablePortSecurity(item, port):
            what = f"port security is off now on port {port.id} of {item.label}, as on the nodes' ports"
            return notice("openstack.port-silenced", what, "otherwise OVN may answer ARP for the address itself")
        case DeleteVipPort(port, reason):
            return notice("openstack.port-dropped", f"port {port.id} of {', '.join(port.addresses)} is deleted", reason)
        case SetPortAddresses(node, port, None, None, mark=FencingMark(by)):
            return notice("openstack.returned", f"port {port.id} of {node} is as it was before {by} fenced it")
        case SetPortAddresses(node, port):
            where = f"port {port.id} of {node}" if node else f"port {port.id}, whose node has left the configuration"
            return notice(
                "openstack.allowed" if action.gives else "openstack.revoked", "; ".join(_port_change_phrases(action, where))
            )


def _port_change_phrases(action: SetPortAddresses, port_label: str) -> Iterator[str]:
    """Yield one log phrase for each kind of change that `action` makes to a port.

    An address that changes from an allowed address pair to a fixed IP is mentioned only once.
    """
    own = action.port.addresses
    after = own if action.fixed_ips is None else tuple(canonical_address(fixed.ip) for fixed in action.fixed_ips)
    gains = [ip for ip in action.gives if ip in after and ip not in own]
    loses = [ip for ip in action.takes if ip in own and ip not in after]
    for ips, text in (
        (gains, "an address of"),
        ([ip for ip in action.gives if ip not in gains], "allowed on"),
        ([ip for ip in action.takes if ip not in (*loses, *gains)], "removed from"),
        (loses, "no longer an address of"),
    ):
        if ips:
            yield f"{', '.join(ips)} {'are' if len(ips) > 1 else 'is'} {text} {port_label}"
            port_label = "it"


def port_change_rejected_error(action: Action, verdict: ResponseVerdict, reply: HttpReply) -> Report:
    """Return the error for a change that Neutron rejected, with its cause and remedy."""
    detail = neutron_api.error_text(reply)
    what = _failure_headline(action)
    if verdict is ResponseVerdict.FORBIDDEN:
        rule = NEUTRON_POLICY_RULES.get(type(action), "update_port:allowed_address_pairs")
        if isinstance(action, SetPortAddresses) and action.fixed_ips is not None:
            rule = "update_port:fixed_ips"
        return permission_denied_error(what, rule, detail)
    if verdict is ResponseVerdict.TAKEN:
        return error("openstack.used", what, f"the address is in use elsewhere: {detail}", "crm openstack doctor")
    if verdict is ResponseVerdict.FULL:
        port = action.port.id if isinstance(action, SetPortAddresses) else ""
        remedy = f"remove pairs that nobody needs: openstack port show {quoted(port)}; or have max_allowed_address_pair raised"
        return error("openstack.full", what, f"the port has no room for another pair: {detail}", remedy)
    return error("openstack.refused", what, detail, "crm openstack doctor")


def address_not_reserved_warning(action: CreateVipPort, verdict: ResponseVerdict, reply: HttpReply) -> Report:
    """Return the warning that no Neutron port could be created to reserve a failover IP.

    The nodes can use the address nevertheless.
    """
    item, detail = action.address, neutron_api.error_text(reply)
    if action.is_fixed:
        what = f"{item.label} is allowed, but nothing reserves it: Neutron may give it to another port"
    else:
        what = f"{item.label} is allowed, but not recorded: its pairs will remain after the resource is deleted"
    if verdict is ResponseVerdict.QUOTA:
        remedy = (
            "openstack port list shows ports that nobody needs; or have the project's quota raised: openstack quota set --ports"
        )
        return warning("openstack.no-reservation", what, f"the project's quota of ports is used up: {detail}", remedy)
    return warning(
        "openstack.no-reservation", what, detail, f"give the credentials the right {NEUTRON_POLICY_RULES[CreateVipPort]}"
    )


def permission_denied_error(problem: str, policy_rule: str, detail: str) -> Report:
    """Return the error for a missing permission, naming the policy rule and who can grant it."""
    why = f"the policy rule {policy_rule}, or the credential's access rules, do not allow it ({detail})"
    remedy = (
        "let the project that owns the network do it, or have the cloud's administrator relax that rule in neutron's policy.yaml "
        "(or with an RBAC role); with access rules, the application credential has to list the request"
    )
    return error("openstack.forbidden", problem, why, remedy)


def dvr_update_notice(address: str, node: str) -> Report:
    """Return the notice that a node's Neutron port was updated to make distributed routers (DVR) send `address` there."""
    why = "a distributed router ignores announcements and follows only port updates"
    return notice("openstack.nudged", f"the port of {node} was updated, so that routers find {address} there", why)


def port_blocked_notice(node: str, port: Port, addresses: tuple[str, ...]) -> Report:
    """Return the notice that a lost node's Neutron port no longer lets `addresses` through (openstack-mode=fenced)."""
    how = "" if port.is_up else "; the port is disabled, because removing the pair was not enough or not allowed"
    what = f"port {port.id} of {node} lets {', '.join(addresses)} through no more{how}"
    why = f"{node} is lost, and openstack-mode is fenced"
    return notice("openstack.severed", what, why, "it is given back when the node is back")


def port_not_blocked_error(node: str, port: Port, detail: str) -> Report:
    """Return the error that the cloud refuses to block a lost node's Neutron port (openstack-mode=fenced)."""
    what = f"port {port.id} of {node}, which is lost, can neither have its pair removed nor be disabled"
    remedy = f"have an administrator run: openstack port set --disable {quoted(port.id)}; or, if you know that {node} is off: "
    return error("openstack.not-severed", what, detail, remedy + f"crm node clearstate {quoted(node)}")


def externally_removed_ips_warning(node: str, port: Port, removed_ips: tuple[str, ...], count: int) -> Report:
    """Return the warning that another OpenStack client removed failover IPs from a node's port.

    The warning cannot name that client, because Neutron records only the time of a change.
    """
    what = f"something else removed {', '.join(removed_ips)} from port {port.id} of {node}"
    now = ", ".join(pair.ip for pair in port.pairs) or "none"
    why = f"the port was written at {port.updated_at or 'an unknown time'} (revision {port.revision}); its pairs are now: {now}"
    if count > 1:
        why += f"; occurrence {count}"
    return warning("openstack.undone", what, why, f"it is being restored; find the other writer ({TERRAFORM_REMEDY})")


def _failure_headline(action: Action) -> str:
    match action:
        case CreateVipPort(item):
            return f"{item.label} cannot get a port of its own"
        case ClaimVipPort(item, port):
            return f"port {port.id} of {item.label} cannot be marked as this cluster's"
        case DisablePortSecurity(item, port):
            return f"port security cannot be switched off on port {port.id} of {item.label}, so OVN may answer ARP for it"
        case DeleteVipPort(port):
            return f"port {port.id} of {', '.join(port.addresses)} cannot be deleted"
        case SetPortAddresses(node, port):
            if action.gives:
                return f"{', '.join(action.gives)} cannot be allowed on port {port.id} of {node}"
            return f"{', '.join(action.takes)} cannot be removed from port {port.id} of {node or 'a node that is gone'}"


_REGION_REMEDY = "openstack --os-cloud NAME catalog list shows the regions: name one of them in clouds.yaml (region_name)"
_HOST_NAME_REMEDY = "let auth_url in clouds.yaml name the host as its certificate does; a URL of the catalogue is the cloud's"
HTTP_FAULT_REMEDIES = (
    (HttpFault.SETTINGS, "", "openstack --os-cloud NAME token issue, on this node, with a NAME of its clouds.yaml"),
    (HttpFault.NO_ENDPOINT, "", _REGION_REMEDY),
    (HttpFault.TLS, "expired", "have the service's certificate renewed; if it is a new one, set this node's clock"),
    (HttpFault.TLS, "not yet valid", "set this node's clock"),
    (HttpFault.TLS, "mismatch", _HOST_NAME_REMEDY),
    (HttpFault.TLS, "", "name the certificate of the authority that signed it in clouds.yaml, on each node: cacert: FILE"),
)
"""The remedies for failed OpenStack API calls, as rows of (fault, text in the error message, remedy).

The first matching row is used. The texts for TLS errors are OpenSSL's.
"""
FALLBACK_REMEDIES = {
    Service.NETWORK: "openstack port list, with the same credentials, on this node",
    Service.COMPUTE: "openstack server list, with the same credentials, on this node",
}
"""The command to suggest for each OpenStack service if a failed call matches no row of HTTP_FAULT_REMEDIES.

Such errors are temporary, or have a cause that only the cloud knows.
"""


def api_outage_report(outcome: ReconcileRoundOutcome, duration_s: int = 0) -> Report:
    """Return the report that OpenStack gives no usable answer, with a remedy for the specific fault."""
    what = "OpenStack gives no usable answer" + (f" since {duration_s} s" if duration_s else "")
    what += ": addresses stay as they are, and are reconciled when it answers again"
    remedy = _remedy_for_http_fault(Service.NETWORK, outcome.fault, outcome.detail)
    if outcome.fault in (HttpFault.SETTINGS, HttpFault.NO_ENDPOINT):
        what = "OpenStack cannot be queried with this node's settings"
        return error("openstack.settings", what, outcome.detail, remedy)
    if outcome.outage is ResponseVerdict.REFUSED:
        remedy = (
            "openstack token issue, with the same credentials: the password may be wrong, or the application credential expired"
        )
        return error("openstack.credentials", "OpenStack does not accept the credentials", outcome.detail, remedy)
    if outcome.outage is ResponseVerdict.FORBIDDEN:
        return permission_denied_error("ports and subnets cannot be read", "get_port, get_subnet", outcome.detail)
    return warning("openstack.outage", what, outcome.detail, remedy)


def failed_read_remedy(service: Service, verdict: ResponseVerdict, reply: HttpReply) -> str:
    """Return what to do about one OpenStack API query that failed although the others succeeded."""
    if verdict in (ResponseVerdict.FORBIDDEN, ResponseVerdict.REFUSED):
        return "let the credentials read it; with access rules, the application credential has to list the request"
    return _remedy_for_http_fault(service, reply.fault, reply.detail)


def _remedy_for_http_fault(service: Service, fault: HttpFault | None, detail: str) -> str:
    fitting = (remedy for kind, word, remedy in HTTP_FAULT_REMEDIES if kind is fault and word in detail)
    return next(fitting, FALLBACK_REMEDIES[service])
