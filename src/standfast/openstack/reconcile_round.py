"""One reconcile round: reads the cloud and applies the needed changes. It is a generator of request batches.

    batch 1  the ports of the nodes and of the addresses: a healthy cluster needs only this one call
    batch 2  only if something is unknown or has changed: subnets, ports that have an address, our obsolete ports
    batch 3+ changes (port_changes.py), until none remain

Invariant: every write is derived from data read in the same round. An outage ends the round at once. The outcome of calls in
flight is then unknown, so the next round reads before it writes.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import replace
from typing import TypeVar

from standfast.base.byte_reader import Malformed
from standfast.base.report import Report
from standfast.openstack import address_moves, cloud_reports, crossed_writes, neutron_api
from standfast.openstack.cloud_reports import CloudCache, ReconcileRoundOutcome
from standfast.openstack.neutron_api import (
    API_OUTAGE_VERDICTS,
    VIP_DEVICE_OWNER,
    Port,
    ResponseVerdict,
    Subnet,
    classify_response,
    is_single_address,
)
from standfast.openstack.openstack_effects import (
    HttpFault,
    HttpReply,
    HttpRequest,
    OpenStackObject,
    ReportBlockedPorts,
    RequestBatch,
    RequestBatchGenerator,
)
from standfast.openstack.port_changes import (
    PSEUDO_NODE_NAME_FOR_VIP_PORT,
    Action,
    AddressProblem,
    ClaimVipPort,
    CreateVipPort,
    DeleteVipPort,
    DisablePortSecurity,
    SetPortAddresses,
    description_with_fencing_mark,
    fencing_mark_of,
    plan,
    vip_port_description,
)
from standfast.openstack.wanted_addresses import AddressAllowMode, DesiredState

WRITE_BATCHES_PER_ROUND_MAX = 8
DVR_DEVICE_OWNER = "network:router_interface_distributed"
REJECTED_STALE_READS_MAX = 5
"""How many reads in a row are rejected because they show an older revision of a port than an earlier read or write did.

Such reads normally come from a lagging database replica. If they persist, Neutron's database was probably restored from a
backup, so they are accepted.
"""
T = TypeVar("T")


class _CloudApiOutageError(Exception):
    """Aborts a reconciliation pass when the cloud gives no usable answer."""


def _port_listing_requests(values_by_filter: dict[str, list[str]]) -> list[HttpRequest]:
    """Return the requests that list every port which matches one of the filter values."""
    step = neutron_api.FILTERS_PER_REQUEST_MAX
    return [
        neutron_api.list_ports_request(name, values[at : at + step])
        for name, values in values_by_filter.items()
        for at in range(0, len(values), step)
    ]


class ReconcileRound:
    """One reconciliation pass: reads the Neutron ports, and changes them to match the `desired` state.

    The pass updates `cache`, which the caller keeps between passes. A thorough pass (`is_thorough`) also rereads cached data,
    and searches for ports that this cluster created but no longer needs. `blocked` lists the (address, node) pairs to leave
    unchanged. `local` is the coordinator's node name. It is "" for a command-line tool, which never fences lost nodes.
    """

    def __init__(
        self,
        desired: DesiredState,
        cache: CloudCache,
        *,
        is_thorough: bool = True,
        blocked: Iterable[tuple[str, str]] = (),
        local: str = "",
    ) -> None:
        self.desired = desired
        self.memory = cache
        self._fresh_subnets: tuple[str, ...] = ()
        self.outcome = ReconcileRoundOutcome()
        self._is_thorough = is_thorough
        self._blocked = set(blocked)
        self._local = local

    def run_as_request_batches(self, *, may_write: bool = True) -> RequestBatchGenerator[ReconcileRoundOutcome]:
        """Run one pass of reading and correcting the Neutron ports. If `may_write` is False, only read.

        Yield each batch of HTTP requests to send, and return the outcome.
        """
        try:
            yield from self._read_cloud_state(may_write=may_write)
            if may_write:
                yield from self._refresh_dvr_arp_entries()
                yield from self._write()
                yield from self._detect_distributed_router()
                yield from self._read_subnets_again()
        except _CloudApiOutageError:
            pass
        except Malformed as bad:
            self.outcome.outage, self.outcome.detail = ResponseVerdict.UNKNOWN, f"an invalid answer: {bad}"
        return self.outcome

    # ---- reading -----------------------------------------------------------------------------------------------------

    def _read_cloud_state(self, *, may_write: bool) -> RequestBatchGenerator[None]:
        if not self.desired.nodes:
            return
        memory, seen = self.memory, self.outcome.seen
        if self._is_thorough:  # Drop the cached data that other OpenStack users may have changed.
            memory.server_of_name.clear()
            memory.ports_of_server.clear()
            memory.unguarded = {own: revision for own, revision in memory.unguarded.items() if revision is not None}
        yield from self._look_up_server_ids()
        port_filters = self._port_filters()
        known = yield from self._send_reads(_port_listing_requests(port_filters))
        ports = {port.id: port for body in known for port in neutron_api.parse_ports(body)}
        self._assign_ports_to_nodes(ports)
        if may_write:
            # Block the ports of lost nodes before the other changes, because resource starts wait for that.
            yield from self._fence_ports_of_lost_nodes()
        self._reject_stale_port_revisions(ports.values())
        if may_write:
            # Update the ports for distributed routers (DVR) before the other changes.
            # Until that update, routed traffic does not reach the new node of an address that has moved.
            yield from self._refresh_dvr_arp_entries()

        unknown = [network for network in seen.networks if network not in memory.subnets]
        more = [neutron_api.list_subnets_request(unknown)] if unknown else []
        # Count only the nodes' ports and the ports known from an earlier round. Even if this cluster has a port for an
        # address, somebody else's port may have the same address, and only the search by address below finds that port.
        expected = [port for port in ports.values() if port.id in port_filters["id"] or port.id in seen.ports]
        having = {ip for port in expected for ip in port.addresses}
        missing = [
            item.address for item in self.desired.addresses if is_single_address(item.address) and item.address not in having
        ]
        if missing:
            more.append(neutron_api.list_ports_by_fixed_ip_request(missing))
        # Also list all ports that this cluster created to reserve its failover IPs.
        # A search by IP address misses some of those ports, because they have the address only in their description.
        has_listed_our_ports = self.desired.cluster in port_filters["device_id"]
        if (self._is_thorough or missing) and not has_listed_our_ports:
            more.append(neutron_api.list_ports_request("device_id", [self.desired.cluster], ("device_owner", VIP_DEVICE_OWNER)))
        answers = yield from self._send_reads(more)
        if unknown:
            self._cache_subnets(unknown, neutron_api.parse_subnets(answers.pop(0)))
        ports |= {port.id: port for body in answers for port in neutron_api.parse_ports(body)}

        ours = [port for port in ports.values() if port.owner == VIP_DEVICE_OWNER and port.device == self.desired.cluster]
        seen.leftovers = tuple(port for port in ours if all(map(self.desired.should_remove_address, port.addresses)))
        memory.leftovers = tuple(port.id for port in seen.leftovers)
        self._record_ports_with_failover_ips(ports)

    def _reject_stale_port_revisions(self, ports: Iterable[Port]) -> None:
        """Abort this pass with _CloudApiOutageError if Neutron shows an older revision of a port than it did before.

        Such an answer comes from a lagging database replica.
        """
        newest = self.memory.newest
        old = next((port for port in ports if port.revision is not None and port.revision < newest.get(port.id, 0)), None)
        if old is not None and self.memory.lags < REJECTED_STALE_READS_MAX:
            self.memory.lags += 1
            why = f"port {old.id} is shown with revision {old.revision} after {newest[old.id]}: the API returns stale data"
            raise self._record_api_outage(ResponseVerdict.UNKNOWN, HttpReply(detail=why))
        self.memory.lags = 0
        # Remember the highest revision seen for each port, to recognise outdated reads later.
        # If reads stay outdated, Neutron's database was probably restored from a backup, so forget the higher revisions.
        believed = {} if old is not None else newest
        self.memory.newest = {port.id: max(port.revision or 0, believed.get(port.id, 0)) for port in ports}

    def _look_up_server_ids(self) -> RequestBatchGenerator[None]:
        """Ask Nova for the server ids of the nodes that have not reported their own. The servers are looked up by node name."""
        names = [node.name for node in self.desired.nodes if not node.server and not node.nics]
        if not names or self.memory.server_of_name:
            return
        ((_, reply, answer),) = yield from self._send_batch((neutron_api.list_servers_request(names),))
        if answer in API_OUTAGE_VERDICTS and reply.fault not in (HttpFault.SETTINGS, HttpFault.NO_ENDPOINT):
            raise self._record_api_outage(answer, reply)
        # If Nova refuses the query, continue without the server ids. The reconciler needs Nova for nothing else.
        if answer is ResponseVerdict.DONE:
            self.memory.server_of_name |= {name: own for own, name in neutron_api.parse_servers(reply.body) if name in names}

    def _port_filters(self) -> dict[str, list[str]]:
        """Return the values by which to look up the ports of the nodes and addresses, keyed by Neutron's filter name."""
        ids: list[str] = []
        macs: list[str] = []
        servers: list[str] = []
        for node in self.desired.nodes:
            for nic in node.nics:
                own = nic.port or self.memory.port_of_mac.get(nic.mac, "")
                (ids if own else macs).append(own or nic.mac)
            if not node.nics:
                server = node.server or self.memory.server_of_name.get(node.name, "")
                ports = self.memory.ports_of_server.get(server, ())
                ids += ports
                servers += [server] if server and not ports else []

        ids += [own for item in self.desired.addresses for own in self.memory.vips.get(item.address, ())]
        ids += [*self.memory.departed, *self.memory.leftovers]
        devices = servers
        if servers and self.desired.cluster:
            # The ports that this cluster created have the cluster's id as their device_id. List them in the same request as
            # the servers' ports, which saves a request.
            devices = [*servers, self.desired.cluster]
        return {"id": ids, "mac_address": macs, "device_id": devices}

    def _assign_ports_to_nodes(self, ports: dict[str, Port]) -> None:
        """Work out which of the Neutron `ports` belong to each cluster node, by port id, MAC address or server id."""
        seen, memory = self.outcome.seen, self.memory
        by_mac = {port.mac: port.id for port in ports.values() if port.owner != VIP_DEVICE_OWNER}
        for node in self.desired.nodes:
            own: list[str] = []
            for nic in node.nics:
                found = nic.port if nic.port in ports else by_mac.get(nic.mac, "")
                if found:
                    memory.port_of_mac[nic.mac] = found
                    own.append(found)
                else:
                    memory.port_of_mac.pop(nic.mac, None)
            server = node.server or memory.server_of_name.get(node.name, "")
            if not node.nics and server:
                own = [port.id for port in ports.values() if port.device == server]
                memory.ports_of_server[server] = tuple(own)
            seen.of_node[node.name] = tuple(dict.fromkeys(own))
            seen.ports |= {key: self._with_inferred_port_security(ports[key]) for key in own}

        seen.departed = tuple(ports[key] for key in memory.departed if key in ports and key not in seen.ports)
        for key in [key for key in memory.departed if key not in ports]:
            del memory.departed[key]

    def _with_inferred_port_security(self, port: Port) -> Port:
        """Return `port`, marked as having no port security if an earlier write revealed that.

        Some clouds do not report whether a port has port security. That shows only when Neutron rejects a write of allowed
        address pairs. The conclusion holds until the port's revision changes.
        """
        is_known = port.has_port_security is None and port.id in self.memory.unguarded
        return replace(port, has_port_security=False) if is_known and self.memory.unguarded[port.id] == port.revision else port

    def _cache_subnets(self, networks: list[str], subnets: tuple[Subnet, ...]) -> None:
        self._fresh_subnets = tuple(networks)
        for network in networks:
            self.memory.subnets[network] = tuple(subnet for subnet in subnets if subnet.network == network)

    def _record_ports_with_failover_ips(self, ports: dict[str, Port]) -> None:
        """Record, for each failover IP, which of the Neutron `ports` have that address.

        Also detect the failover IPs that another OpenStack user has removed from a node's port.
        """
        seen, memory = self.outcome.seen, self.memory
        networks = seen.networks
        seen.given = tuple(self.memory.given)
        seen.subnets = tuple(subnet for network in sorted(networks) for subnet in memory.subnets.get(network, ()))
        for item in self.desired.addresses:
            having = tuple(p for p in ports.values() if item.address in p.addresses and p.network in networks)
            seen.vips[item.address] = having
            memory.vips[item.address] = tuple(port.id for port in having if port.id not in seen.ports)
        wanted = {item.address for item in self.desired.addresses}
        for node in seen.of_node:
            for port in (port for port in seen.ports_of(node) if fencing_mark_of(port) is None):
                if lost := tuple(
                    ip for key, ip in memory.confirmed if key == port.id and ip in wanted and not _port_has_address(port, ip)
                ):
                    self.outcome.undone.append((node, port, lost))
        self._remember_addresses_on_ports()

    def _remember_addresses_on_ports(self) -> None:
        desired_addresses = [item.address for item in self.desired.addresses]
        ports = self.outcome.seen.ports.values()
        self.memory.confirmed = {
            (p.id, ip): p.revision or 0 for p in ports for ip in desired_addresses if _port_has_address(p, ip)
        }

    # ---- writing -----------------------------------------------------------------------------------------------------

    def _write(self) -> RequestBatchGenerator[None]:
        seen = self.outcome.seen
        for _ in range(WRITE_BATCHES_PER_ROUND_MAX):
            planned = plan(self.desired, seen, self._blocked)
            if not planned.actions:
                break
            if seen.strangers is None and any(isinstance(action, CreateVipPort) for action in planned.actions):
                # Before creating the first port that reserves an address, check that no other port uses the address.
                yield from self._read_ports_of_other_devices()
                continue
            todo = [action for action in planned.actions if not self._should_skip_action(action)]
            detached, stuck = yield from self._run_batches(
                address_moves.detach_floating_ips(self.desired, self.memory.floating, todo)
            )
            self.outcome.done += detached
            for trouble in stuck:
                self._record_problem(trouble.address, trouble.node, trouble.report)
            todo = [action for action in todo if not self._should_skip_action(action)]
            if not todo:
                break
            answers = yield from self._send_batch(tuple(self._http_request_for_action(action) for action in todo))
            for action, (request, reply, answer) in zip(todo, answers, strict=True):
                if answer in API_OUTAGE_VERDICTS:
                    self._record_api_outage(answer, reply)
                elif answer is ResponseVerdict.DONE:
                    self._on_write_done(action, reply)
                    if isinstance(action, SetPortAddresses) and request.is_watched and request.revision is not None:
                        yield from self._repair_crossed_write(action, reply)
                else:
                    self._on_write_rejected(action, request, reply, answer)
            if self.outcome.outage is not None:
                return

        self.outcome.troubles += plan(self.desired, seen, self._blocked).troubles
        yield from self._reattach_floating_ips()

    def _repair_crossed_write(self, action: SetPortAddresses, reply: HttpReply) -> RequestBatchGenerator[None]:
        ours = {*action.gives, *action.takes, *(item.address for item in self.desired.addresses)}
        port, reports = yield from self._run_batches(crossed_writes.repair(action.node, action.port, reply, ours))
        self.outcome.seen.replace(port)
        self.outcome.done += reports

    def _read_ports_of_other_devices(self) -> RequestBatchGenerator[None]:
        """Read the ports in the nodes' networks that belong to no node. Skip this until every node's ports are known."""
        seen = self.outcome.seen
        seen.strangers = ()
        if all(seen.of_node.get(node.name) for node in self.desired.nodes):
            (body,) = yield from self._send_reads([neutron_api.list_network_ports_request(seen.networks)])
            seen.strangers = tuple(port for port in neutron_api.parse_ports(body) if port.id not in seen.ports)

    def _run_batches(self, steps: RequestBatchGenerator[T]) -> RequestBatchGenerator[T]:
        """Run the generator `steps`, sending each batch of HTTP requests that it yields, and return the generator's result.

        Raise _CloudApiOutageError if the OpenStack API is down.
        """
        try:
            batch = next(steps)
            while True:
                answers = yield from self._send_batch(batch)
                for _, reply, answer in answers:
                    if answer in API_OUTAGE_VERDICTS:
                        raise self._record_api_outage(answer, reply)
                batch = steps.send(tuple(reply for _, reply, _ in answers))
        except StopIteration as end:
            value: T = end.value
            return value

    def _reattach_floating_ips(self) -> RequestBatchGenerator[None]:
        memory, is_thorough = self.memory.floating, self._is_thorough and self.desired.mode is AddressAllowMode.EXCLUSIVE
        if memory.waiting or memory.is_due or is_thorough:
            leading = address_moves.attach_floating_ips(self.desired, self.outcome.seen, memory, is_thorough=is_thorough)
            done, troubles = yield from self._run_batches(leading)
            self.outcome.done += done
            self.outcome.troubles += troubles

    def _should_skip_action(self, action: Action) -> bool:
        match action:
            case DeleteVipPort(port):
                return any((ip, "") in self._blocked for ip in port.addresses)
            case SetPortAddresses(node, fixed_ips=fixed):
                takes = fixed is not None and any((ip, node) in self._blocked for ip in action.takes)
                return takes or self._blocked.issuperset(_affected_addresses_and_nodes(action))
            case CreateVipPort(item) | ClaimVipPort(item):
                return (item.address, "") in self._blocked
        return False

    def _http_request_for_action(self, action: Action) -> HttpRequest:
        match action:
            case CreateVipPort(item, network, kept, is_fixed):
                name = f"standfast-{item.resource or item.address}"
                text = vip_port_description(item, kept, is_fixed=is_fixed)
                return neutron_api.create_vip_port_request(
                    network, item.address if is_fixed else "", self.desired.cluster, name, text
                )
            case ClaimVipPort(_, port):
                request = neutron_api.update_port_request(port, device_id=self.desired.cluster)
            case DisablePortSecurity(_, port):
                request = neutron_api.update_port_request(port, port_security_enabled=False, security_groups=[])
            case SetPortAddresses(node, port, pairs, fixed_ips, mark=mark):
                more: dict[str, object] = {"admin_state_up": True} if mark is not None and mark.is_down else {}
                if action.description is not None:
                    more["description"] = action.description
                request = neutron_api.set_port_addresses_request(port, node, pairs, fixed_ips, **more)
                request = replace(request, is_watched=pairs is not None)
            case DeleteVipPort(port):
                return neutron_api.delete_port_request(port)
        return request if self.memory.has_revisions else replace(request, revision=None)

    def _on_write_done(self, action: Action, reply: HttpReply) -> None:
        outcome, seen = self.outcome, self.outcome.seen
        if isinstance(action, DeleteVipPort):
            seen.remove(action.port.id)
        else:
            port = neutron_api.parse_port_from_write_response(reply.body)
            seen.replace(port)
            if port.revision is not None:
                self.memory.newest[port.id] = port.revision
            if isinstance(action, CreateVipPort):
                self.memory.vips[action.address.address] = (port.id, *self.memory.vips.get(action.address.address, ()))

        outcome.done.append(cloud_reports.port_change_notice(action))
        if isinstance(action, SetPortAddresses) and action.fixed_ips is not None:
            self.memory.given = {ip: node for ip, node in self.memory.given.items() if ip not in action.takes}
            self.memory.given |= {ip: action.node for ip in action.gives if ip not in action.takes}
            seen.given = tuple(self.memory.given)
            holders = {item.address: item.holder for item in self.desired.addresses}
            outcome.moved += [(ip, action.node) for ip in action.gives if holders.get(ip) == action.node]
        self._remember_addresses_on_ports()

    def _on_write_rejected(self, action: Action, request: HttpRequest, reply: HttpReply, verdict: ResponseVerdict) -> None:
        seen = self.outcome.seen
        if verdict is ResponseVerdict.GONE and isinstance(action, DeleteVipPort):
            seen.remove(action.port.id)
        elif verdict is ResponseVerdict.STALE or (verdict is ResponseVerdict.GONE and isinstance(action, SetPortAddresses)):
            self._blocked.update(
                _affected_addresses_and_nodes(action)
            )  # The port was changed or deleted since it was read, so leave it to the next reconciliation pass.
        elif verdict is ResponseVerdict.NOT_NEEDED and isinstance(action, SetPortAddresses):
            self.memory.unguarded[action.port.id] = action.port.revision
            seen.replace(replace(action.port, has_port_security=False))
        elif verdict is ResponseVerdict.BAD and request.revision is not None and "match" in neutron_api.error_text(reply).lower():
            self.memory.has_revisions = False
            self._blocked.update(_affected_addresses_and_nodes(action))
        elif isinstance(action, CreateVipPort) and (verdict is ResponseVerdict.QUOTA or not action.is_fixed):
            self._record_problem(
                action.address.address,
                PSEUDO_NODE_NAME_FOR_VIP_PORT,
                cloud_reports.address_not_reserved_warning(action, verdict, reply),
            )
        else:
            if verdict is ResponseVerdict.FULL and isinstance(action, SetPortAddresses) and action.gives:
                # Neutron refused the update because the port would have too many allowed address pairs.
                # Report that problem for the addresses to be added, but not for the addresses to be removed.
                action = replace(action, takes=())
            for ip, node in _affected_addresses_and_nodes(action):
                self._record_problem(ip, node, cloud_reports.port_change_rejected_error(action, verdict, reply))

    def _record_problem(self, ip: str, node: str, report: Report) -> None:
        self._blocked.add((ip, node))
        self.outcome.troubles.append(AddressProblem(ip, node, report))

    # ---- mode fenced -------------------------------------------------------------------------------------------------

    def _fence_ports_of_lost_nodes(self) -> RequestBatchGenerator[None]:
        """Block the failover IPs on the ports of lost nodes, and verify the result by a read."""
        nodes = address_moves.lost_nodes(self.desired)
        seen, memory = self.outcome.seen, self.memory
        of_lost_nodes = {own for node in nodes for own in seen.of_node.get(node.name, ())}
        memory.closed &= of_lost_nodes
        memory.no_pairs &= of_lost_nodes
        if not nodes or not self._local or self._is_fenced_by_peer():
            return

        addresses = tuple(neutron_api.canonical_address(item.address) for item in self.desired.addresses)
        targets = [(node, port) for node in nodes for port in address_moves.ports_to_block(self.desired, seen, node)]
        memory.no_pairs |= {port.id for node, port in targets if address_moves.may_lack_port_security(port, node)}
        due = [
            (node.name, port)
            for node, port in targets
            if port.id not in memory.closed or not address_moves.is_port_blocked_by_local_node(port, addresses, self._local)
        ]
        if due:
            yield from self._block_lost_node_ports(due, addresses)
            ids = [own for keys in seen.of_node.values() for own in keys]
            (body,) = yield from self._send_reads(
                [neutron_api.list_ports_request("id", ids, lane=address_moves.BLOCKED_PORT_CHECK_RATE_BUCKET)]
            )
            found = {port.id: port for port in neutron_api.parse_ports(body)}
            seen.of_node = {node: tuple(own for own in keys if own in found) for node, keys in seen.of_node.items()}
            seen.ports = {key: self._with_inferred_port_security(found[key]) for key in seen.ports if key in found}
            if self._is_fenced_by_peer():
                return
            for node, port in ((name, seen.ports[old.id]) for name, old in due if old.id in seen.ports):
                if address_moves.is_port_blocked_by_local_node(port, addresses, self._local) and port.id in memory.closed:
                    self.outcome.done.append(cloud_reports.port_blocked_notice(node, port, addresses))
        self.outcome.closed = address_moves.verify_lost_nodes_blocked(self.desired, seen, addresses, self._local)

    def _is_fenced_by_peer(self) -> bool:
        """Return True if another cluster partition has blocked the Neutron port of a node in the local partition.

        The local partition must then not block the other partition's ports in return.
        """
        taken = (
            ()
            if self.desired.is_sure
            else address_moves.nodes_blocked_by_other_partition(self.desired, self.outcome.seen, self._local)
        )
        if taken:
            why = "; ".join(f"{by} has taken the addresses from {node}'s port" for node, by in taken)
            self.outcome.closed = ReportBlockedPorts((), why)
        return bool(taken)

    def _block_lost_node_ports(
        self, node_ports: list[tuple[str, Port]], addresses: tuple[str, ...]
    ) -> RequestBatchGenerator[None]:
        # Try twice: if Neutron forbids changing a port's allowed address pairs, the second try disables the port.
        for _ in range(2):
            batch = tuple(
                address_moves.build_port_blocking_request(
                    port, node, addresses, self._local, may_write_pairs=port.id not in self.memory.no_pairs
                )
                for node, port in node_ports
            )
            answers = yield from self._send_batch(batch)
            again = []
            for (node, port), (request, reply, answer) in zip(node_ports, answers, strict=True):
                if answer is ResponseVerdict.DONE:
                    self.memory.closed.add(port.id)
                elif answer in API_OUTAGE_VERDICTS:
                    self._record_api_outage(answer, reply)
                    self.outcome.closed = ReportBlockedPorts((), f"{request}: {neutron_api.error_text(reply)}")
                elif answer not in (ResponseVerdict.STALE, ResponseVerdict.GONE) and port.id not in self.memory.no_pairs:
                    self.memory.no_pairs.add(port.id)
                    again.append((node, port))
                elif answer is not ResponseVerdict.GONE:
                    report = cloud_reports.port_not_blocked_error(node, port, neutron_api.error_text(reply))
                    self.outcome.troubles.append(AddressProblem("", node, report))

            if self.outcome.outage is not None:
                raise _CloudApiOutageError
            node_ports = again
            if not node_ports:
                return

    # ---- routers that do not listen to announcements ----------------------------------------------------------------

    def _refresh_dvr_arp_entries(self) -> RequestBatchGenerator[None]:
        """Make distributed routers (ML2/OVS with DVR) send each failover IP's traffic to the node that has just taken the IP.

        Such routers keep permanent ARP entries, which point to the most recently updated port. This method therefore changes
        the description of that node's port.
        """
        is_dvr = self.desired.dvr == "true" or (self.desired.dvr == "auto" and self.memory.is_dvr is True)
        if self.desired.mode is AddressAllowMode.EXCLUSIVE or not is_dvr:
            return

        touched: dict[str, str] = {}
        batch: dict[str, HttpRequest] = {}
        for item in self.desired.addresses:
            if item.holder and self.memory.touched.get(item.address) != item.holder:
                networks = {port.network for port in self.outcome.seen.vips.get(item.address, ())}
                ports = self.outcome.seen.ports_of(item.holder)
                for port in ports:
                    if port.network in networks or len(ports) == 1:
                        touched[item.address] = item.holder
                        own = re.sub(r" ?\[standfast \d+\]$", "", port.description)
                        text = description_with_fencing_mark(own, f"[standfast {(port.revision or 0) + 1}]")
                        batch[port.id] = neutron_api.update_port_request(port, item.holder, description=text)

        for _, reply, answer in (yield from self._send_batch(tuple(batch.values()))):
            if answer is ResponseVerdict.DONE:
                self.outcome.seen.replace(neutron_api.parse_port_from_write_response(reply.body))
            elif answer in API_OUTAGE_VERDICTS:
                raise self._record_api_outage(answer, reply)
            # Neutron rejected a port update, for example because another client changed the port at the same time.
            # Record none of the updates as done, so that they are sent again.
            else:
                touched.clear()

        self.memory.touched |= touched
        self.outcome.done += [cloud_reports.dvr_update_notice(address, node) for address, node in touched.items()]

    def _detect_distributed_router(self) -> RequestBatchGenerator[None]:
        """Detect whether a distributed router serves the nodes' networks. This is not urgent, so it runs after the changes."""
        networks = self.outcome.seen.networks
        if self.desired.dvr != "auto" or not self._is_thorough or not networks or self.desired.mode is AddressAllowMode.EXCLUSIVE:
            return
        (body,) = yield from self._send_reads(
            [neutron_api.list_ports_request("network_id", networks, ("device_owner", DVR_DEVICE_OWNER))]
        )
        self.memory.is_dvr = bool(neutron_api.parse_ports(body))
        if self.memory.is_dvr:
            yield from self._refresh_dvr_arp_entries()

    def _read_subnets_again(self) -> RequestBatchGenerator[None]:
        """Reread the cached subnets from Neutron, but only if `is_thorough` was set.

        This is not urgent, so it runs after all changes have been made.
        """
        known = [network for network in self.memory.subnets if network not in self._fresh_subnets]
        if self._is_thorough and known:
            (body,) = yield from self._send_reads([neutron_api.list_subnets_request(known, lane="subnets")])
            self._cache_subnets(known, neutron_api.parse_subnets(body))

    # ---- API calls ---------------------------------------------------------------------------------------------------

    def _send_batch(self, batch: RequestBatch) -> RequestBatchGenerator[list[tuple[HttpRequest, HttpReply, ResponseVerdict]]]:
        """Send a batch concurrently, and return (request, reply, verdict) for each call."""
        replies = (yield batch) if batch else ()
        self.outcome.calls += len(batch)
        self.outcome.writes += sum(request.is_write for request in batch)
        return [(request, reply, classify_response(request, reply)) for request, reply in zip(batch, replies, strict=True)]

    def _send_reads(self, batch: list[HttpRequest]) -> RequestBatchGenerator[list[OpenStackObject]]:
        """Send a batch of reads and return their bodies. Raise _CloudApiOutageError if any fails."""
        bodies: list[OpenStackObject] = []
        for _, reply, answer in (yield from self._send_batch(tuple(batch))):
            if answer is not ResponseVerdict.DONE or reply.body is None:
                raise self._record_api_outage(answer if answer is not ResponseVerdict.DONE else ResponseVerdict.UNKNOWN, reply)
            bodies.append(reply.body)
        return bodies

    def _record_api_outage(self, verdict: ResponseVerdict, reply: HttpReply) -> _CloudApiOutageError:
        """Record that the cloud's API is unavailable, and return the exception that aborts this reconciliation pass."""
        outcome = self.outcome
        outcome.outage, outcome.detail, outcome.retry_after_s = verdict, neutron_api.error_text(reply), reply.retry_after_s
        outcome.fault = reply.fault
        return _CloudApiOutageError()


def _port_has_address(port: Port, ip: str) -> bool:
    return port.has_address_pair_for(ip) or ip in port.addresses


def _affected_addresses_and_nodes(action: Action) -> list[tuple[str, str]]:
    match action:
        case CreateVipPort(item) | ClaimVipPort(item):
            return [(item.address, "")]
        case DisablePortSecurity(item):
            return [(item.address, PSEUDO_NODE_NAME_FOR_VIP_PORT)]
        case SetPortAddresses(node):
            return [(ip, node) for ip in (*action.gives, *action.takes)] or [("", node)]
        case DeleteVipPort(port):
            return [(ip, "") for ip in port.addresses]
