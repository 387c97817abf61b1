"""The simulated cloud of the hosts: a Neutron API that can be down, hang, lose answers, lag or refuse requests.

FaultyNeutron owns the result of each call (when it takes effect, and its reply), other users' writes, and these invariants:

- No write by Standfast changes what others wrote, or takes the address from the node that runs it (simulated_neutron.py).
- Each node makes at most one call per second.
- In mode exclusive, a node takes the address only after the cloud has shown it on that node's port.
- In mode fenced, no node takes the address while a lost node has it and the cloud still allows it there. This cannot
  hold while an administrator's expected votes make both partitions quorate, because each then unblocks its own ports.

It does not own Neutron's own rules (simulated_neutron.py) or the requests (openstack/). It does not drop the datagrams that
Neutron would drop.

CloudUsers simulates the other users of the cloud. They switch port security, use up the quota and reserve addresses. They also
run `crm openstack allow` and `revoke` for addresses that are not resources. choose_faults.py decides when they act.
"""

from __future__ import annotations

import copy
import re
from collections.abc import Callable, Generator, Iterable
from dataclasses import replace
from enum import StrEnum
from typing import TYPE_CHECKING, Any

from lxml import etree

from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.openstack import wanted_addresses
from standfast.openstack.cloud_survey import ReconcileResult, reconcile_until_stable
from standfast.openstack.neutron_api import is_single_address
from standfast.openstack.openstack_effects import (
    DEFAULT_API_CALL_TIMEOUT_MS,
    CallCloudApi,
    CloudApiReplied,
    CloudIdentity,
    CloudIdentityReceived,
    HttpFault,
    HttpReply,
    HttpRequest,
    Nic,
    ReadCloudIdentity,
    Service,
)
from standfast.openstack.wanted_addresses import DesiredAddress
from standfast.sim.cluster.simulated_kernel import ADDRESS, NETWORK, NIC, mac_of, permanent_address_of
from standfast.sim.seeded_random import SeededRandom
from tests.sim.world.checked_host import CheckedHost
from tests.sim.world.cluster_invariants import FOR_EVER_US
from tests.sim.world.engine_invariants import InvariantViolated
from tests.sim.world.simulated_neutron import WatchedCloud

if TYPE_CHECKING:
    from tests.sim.world.checked_cluster import CheckedCluster

NET = "sim"
NAME = "sim"
NETWORK_6 = "2001:db8::/64"
EVERY_US = US_PER_S
SLEPT_US = 3 * US_PER_S
SHOWN_US = 45 * US_PER_S
"""How long after the cloud last showed the address on a node's port the node may still take it.

The coordinator reads the cloud about every ten seconds, and a read that hangs takes another ten.
"""

FOREIGN = tuple(f"10.9.0.{n}" for n in range(1, 7))


class ApiFault(StrEnum):
    """How the cloud's API behaves."""

    WORKS = "works"
    AWAY = "away"  # connections are refused
    HANGS = "hangs"  # the call times out, and has no effect
    SLOW = "slow"
    LOSES = "loses"  # a write takes effect, but its reply is lost or replaced by a proxy's error
    BUSY = "busy"  # 429, and 503 with Retry-After
    CONFLICTS = "conflicts"  # every other write is refused: 409, 412
    STALE = "stale"  # reads return the state before the last write
    HTML = "html"  # a proxy answers every request with HTML
    LOCKED = "locked"  # 401


class FaultyNeutron:
    """A Neutron API with injected faults and invariant checks. `ports` maps each node to the id of its port."""

    def __init__(self, world: CheckedCluster, seed: int) -> None:
        self._world = world
        self._chance = SeededRandom(seed, "neutron")
        self.cloud = WatchedCloud(
            lambda device: device.startswith((NAME, wanted_addresses.FALLBACK_CLUSTER_NAME)), (ADDRESS, *EXTRAS)
        )
        self.cloud.stays = self._stays
        self.cloud.shows_port_security = seed % 4 != 0
        self.cloud.add_subnet(NET, NETWORK)
        self.cloud.add_subnet(NET, NETWORK_6)
        self.cloud.page_size = (None, 1, 2)[seed % 3]
        self.cloud.driver = "ovn" if seed % 2 else "ovs"
        self.cloud.subnets[0]["enable_dhcp"] = seed % 5 in (1, 2)
        if seed % 7 < 3:  # OpenStack Pike, with a separate TCP port for each service
            self.cloud.microversion, self.cloud.paths = "2.53", {Service.NETWORK: "", Service.COMPUTE: "/v2.1"}
        self.api_fault = ApiFault.WORKS
        self.ports: dict[NodeId, str] = {}
        self._servers: dict[NodeId, str] = {}
        for node in world.hosts:
            own = self.cloud.add_node(world.name_of(node), NET, permanent_address_of(node))
            self.cloud.ports[own]["mac_address"] = _mac(node)
            self.cloud.ports[own]["fixed_ips"].append(
                {"subnet_id": self.cloud.subnets[1]["id"], "ip_address": f"2001:db8::{node:x}"}
            )
            self.cloud.nodes.add(own)
            self.ports[node], self._servers[node] = own, str(self.cloud.ports[own]["device_id"])

        self._before: dict[str, dict[str, Any]] = copy.deepcopy(self.cloud.ports)
        self._foreign: dict[NodeId, tuple[str, ...]] = {}
        self._is_typed = False
        self._called_us: dict[tuple[NodeId, int, str], int] = {}
        self._owner: NodeId | None = None
        self._owned_us: dict[NodeId, int] = {}  # when each node's port last had the address
        self.open_us: dict[NodeId, int] = {}  # when each node's port was last without port security
        self.calls = self.lost = self.lagged = self.foreign_writes = self.put_back = self.passed_on = self.closed = 0

    # ---- what the nodes ask ------------------------------------------------------------------------------------------

    def perform(self, machine: CheckedHost, effect: CallCloudApi | ReadCloudIdentity) -> None:
        """Handle a node's request, like runtime/cloud_worker_connection.py. A reply always comes while the manager runs."""
        if isinstance(effect, CallCloudApi):
            self._call(machine, effect)
        else:
            self._identify(machine)

    def _identify(self, machine: CheckedHost) -> None:
        """Answer as the metadata service, which omits the port id one time in five."""
        port = self.ports[machine.id] if self._chance.happens(800) else ""
        found = CloudIdentityReceived(CloudIdentity(self._servers[machine.id], (Nic(NIC, _mac(machine.id), port),)))
        self._answer(machine, self._chance.between(5, 400) * US_PER_MS, found)

    def _call(self, machine: CheckedHost, call: CallCloudApi) -> None:
        """Start an API call. It takes effect even if the manager ends before the reply."""
        self._paced(machine, call.request)
        self.calls += 1
        took_us = self._chance.between(20, 300) * US_PER_MS
        if self.api_fault is ApiFault.SLOW:
            took_us = self._chance.between(1_000, 9_000) * US_PER_MS
        reply = self._refusal(call.request)
        if reply is not None:
            is_hung = reply.fault is HttpFault.TIMEOUT
            self._answer(
                machine, call.timeout_ms * US_PER_MS if is_hung else took_us, CloudApiReplied(call.owner, call.number, reply)
            )
            return
        life, api_fault = machine.life, self.api_fault
        self._world.at(took_us // 2, lambda: self._take_effect(machine, life, call, took_us // 2, api_fault))

    def _refusal(self, request: HttpRequest) -> HttpReply | None:
        """Return the error reply for a request that the current fault blocks, or None if the request reaches the service."""
        match self.api_fault:
            case ApiFault.AWAY:
                return HttpReply(fault=HttpFault.UNREACHABLE, detail="connection refused")
            case ApiFault.HANGS:
                return HttpReply(fault=HttpFault.TIMEOUT, detail="no answer")
            case ApiFault.BUSY:
                return HttpReply(self._chance.choice((429, 503)), retry_after_s=self._chance.between(1, 5))
            case ApiFault.HTML:
                return HttpReply(fault=HttpFault.NOT_JSON, detail="<html>")
            case ApiFault.LOCKED:
                return HttpReply(401, {"error": {"message": "The request you have made requires authentication."}})
            case ApiFault.CONFLICTS if request.is_write and self._chance.happens(500):
                kind = self._chance.choice(("RevisionNumberConstraintFailed", "IpAddressAlreadyAllocated", "StateInvalid"))
                status = 412 if kind.startswith("Revision") else 409
                return HttpReply(status, {"NeutronError": {"type": kind, "message": "not now", "detail": ""}})
            case _:
                return None

    def answer(self, machine: CheckedHost, request: HttpRequest) -> HttpReply:
        """Return the reply to a request from a command that a user typed. Such commands are about other addresses."""
        self._is_typed = True
        try:
            return self._refusal(request) or self._carry_out(machine, request, self.api_fault)
        finally:
            self._is_typed = False

    def _carry_out(self, machine: CheckedHost, request: HttpRequest, api_fault: ApiFault) -> HttpReply:
        if not request.is_write:
            return self._read(request, is_stale=api_fault is ApiFault.STALE)
        reply = self._write(machine, request)
        if api_fault is ApiFault.LOSES:
            self.lost += 1
            return HttpReply(502) if self._chance.happens(500) else HttpReply(fault=HttpFault.TIMEOUT, detail="no answer")
        return reply

    def _take_effect(self, machine: CheckedHost, life: int, call: CallCloudApi, rest_us: int, api_fault: ApiFault) -> None:
        reply = self._carry_out(machine, call.request, api_fault)
        if machine.life == life:
            self._answer(machine, rest_us, CloudApiReplied(call.owner, call.number, reply))

    def _read(self, request: HttpRequest, *, is_stale: bool) -> HttpReply:
        now = self.cloud.ports
        if is_stale and self._before != now:
            self.lagged += 1
            self.cloud.ports = self._before
        reply = self.cloud.carry_out(request)
        self.cloud.ports = now
        return reply

    def _write(self, machine: CheckedHost, request: HttpRequest) -> HttpReply:
        before = copy.deepcopy(self.cloud.ports)
        try:
            reply = self.cloud.carry_out(request)
        except InvariantViolated as broken:
            raise InvariantViolated(f"at {self._world.now_us} us, by n{machine.id}: {broken}") from None
        if self.cloud.ports != before:
            self._before = before
        self._look()
        for node, own in self.ports.items():
            had, has = ADDRESS in _pairs(before[own]), self.allows(node, ADDRESS)
            self.put_back += has and not had and node in self._foreign
            self.closed += had and not has
        return reply

    def _stays(self) -> Iterable[tuple[str, str]]:
        """Return the (port, address) pairs that a write by Standfast must not remove.

        In mode pairs, these are all nodes' ports while any node has the address. In the other modes the address moves between
        ports. There, only the holder's port is protected, and only from typed commands about other addresses.
        """
        holders = [node for node, machine in self._world.machines.items() if ADDRESS in machine.kernel.held]
        if self._world.settings.cloud == "pairs":
            holders = list(self.ports) if holders else []
        elif not self._is_typed:
            holders = []
        return [(self.ports[node], ADDRESS) for node in holders]

    def _look(self) -> None:
        """Record which port has the address now."""
        owner = next((node for node in self.ports if self.owns(node, ADDRESS)), None)
        if owner != self._owner:
            self._world.say(NodeId(0), f"cloud: {ADDRESS} is {f'of n{owner}' if owner else 'nobody'}" + "'s port")
            self.passed_on += owner is not None and any(node != owner for node in self._owned_us)
            if self._owner is not None:
                self._owned_us[self._owner] = self._world.now_us
            self._owner = owner

    def _answer(self, machine: CheckedHost, after_us: int, event: CloudApiReplied | CloudIdentityReceived) -> None:
        life = machine.life
        self._world.at(after_us, lambda: machine.handle_or_queue_event(event) if machine.life == life else None)

    def _paced(self, machine: CheckedHost, request: HttpRequest) -> None:
        now_us = machine.now.us
        key = (machine.id, machine.life, request.lane or machine.name)
        last_us = self._called_us.get(key)
        self._called_us[key] = now_us
        has_slept = self._world.now_us - machine.slept_us < SLEPT_US  # The call may have been decided before a pause.
        if last_us is not None and now_us - last_us < EVERY_US and not has_slept:
            raise InvariantViolated(
                f"n{machine.id}: two calls for {key[2]} within {(now_us - last_us) // US_PER_MS} ms: {request}"
            )

    # ---- what others do ----------------------------------------------------------------------------------------------

    def foreign_write(self, node: NodeId) -> None:
        """Simulate another user's tool that overwrites all of a port's address pairs, which removes Standfast's pairs."""
        count = self._chance.below(4)
        ips = tuple(self._chance.shuffled(FOREIGN)[:count])
        self._before = copy.deepcopy(self.cloud.ports)
        self.cloud.set_pairs(self.ports[node], *ips)
        self._foreign[node] = ips
        self.foreign_writes += 1

    def put(self, machine: CheckedHost) -> None:
        """Check that a node may take the address now. A node that was just paused is exempt, because it decided earlier."""
        if self._world.now_us - machine.slept_us < SLEPT_US:
            return
        if self._world.settings.cloud == "exclusive":
            self._put_exclusive(machine)
        elif self._world.settings.cloud == "fenced":
            self._put_fenced(machine)

    def _put_exclusive(self, machine: CheckedHost) -> None:
        if self.cloud.subnets[0]["enable_dhcp"] and self._world.now_us - self.open_us.get(machine.id, -SHOWN_US) < SHOWN_US:
            return  # A port without port security cannot have an address pair, and needs none.
        shown_us = self._world.now_us if self._owner == machine.id else self._owned_us.get(machine.id)
        if shown_us is None or self._world.now_us - shown_us > SHOWN_US:
            when = "never" if shown_us is None else f"{(self._world.now_us - shown_us) // US_PER_S} s ago"
            raise InvariantViolated(f"n{machine.id} at {self._world.now_us} us: takes the address, which was its port's {when}")

    def _put_fenced(self, machine: CheckedHost) -> None:
        lives = self._world.checks.lives
        mine = lives.get(machine.id)
        for node, other in self._world.machines.items():
            theirs = lives.get(node)
            if mine is None or mine.view is None or node in mine.view.members or ADDRESS not in other.kernel.held:
                continue
            if theirs is not None and theirs.view is not None and theirs.view.id == mine.view.id:
                continue
            if self._world.is_overridden and self._is_quorate(machine.id) and self._is_quorate(node):
                continue
            if self.lets_through(node, ADDRESS):
                what = f"takes the address, which n{node} has, and its port lets it through"
                raise InvariantViolated(f"n{machine.id} at {self._world.now_us} us: {what}")

    def _is_quorate(self, node: NodeId) -> bool:
        life = self._world.checks.lives.get(node)
        return life is not None and life.quorum is not None and life.quorum.quorate

    # ---- queries -----------------------------------------------------------------------------------------------------

    def owns(self, node: NodeId, ip: str) -> bool:
        """Return True if `ip` is a fixed IP of the node's port.

        With DHCP in the mode exclusive, return True if only this port has `ip` as an allowed address pair.
        """
        if self.cloud.subnets[0]["enable_dhcp"] and self._world.settings.cloud == "exclusive":
            return [other for other in self.ports if self.allows(other, ip)] == [node]
        return ip in [fixed["ip_address"] for fixed in self.cloud.ports[self.ports[node]]["fixed_ips"]]

    def allows(self, node: NodeId, ip: str) -> bool:
        """Return True if the node's port has `ip` as an allowed address pair."""
        return ip in self.cloud.pairs(self.ports[node])

    def lets_through(self, node: NodeId, ip: str) -> bool:
        """Return True if the cloud lets the node send from `ip`."""
        port = self.cloud.ports[self.ports[node]]
        return port.get("admin_state_up", True) and (self.allows(node, ip) or not port["port_security_enabled"])


def _pairs(port: dict[str, Any]) -> tuple[str, ...]:
    return tuple(pair["ip_address"] for pair in port["allowed_address_pairs"])


def _mac(node: NodeId) -> str:
    return ":".join(f"{byte:02x}" for byte in mac_of(node))


# ---- cloud users -----------------------------------------------------------------------------------------------------


NEIGHBOURS = "neighbours"
"""Another project, whose ports are in the same network."""
EXTRAS = ("172.16.0.120", "172.16.0.121", "2001:db8::120", "10.8.0.0/24")
"""Addresses that users allow in addition to the failover IP: IPv4, IPv6, and a whole network."""
RESERVABLE = tuple(address for address in EXTRAS if is_single_address(address))
"""The EXTRAS that are single addresses, and so can be a port's fixed IP."""

SetProperty = Callable[[NodeId, str, str, Callable[[dict[str, Any]], None]], None]


class CloudUsers:
    """Simulates the other users of the cloud. `set_property` takes (node, name, value, callback for the answer)."""

    def __init__(self, world: CheckedCluster, api: FaultyNeutron, network: str, seed: int, set_property: SetProperty) -> None:
        self._world, self._api, self._network, self._set_property = world, api, network, set_property
        self._chance = SeededRandom(seed, "cloud users")
        self.commands = 0
        """The number of typed commands that have finished."""

    # ---- in the project, and beside it -------------------------------------------------------------------------------

    def switch_port_security(self, node: NodeId, *, is_on: bool) -> None:
        """Switch port security on or off. Neutron only switches it off if the port's address pairs are removed too."""
        fields: dict[str, Any] = {"port_security_enabled": is_on} | ({} if is_on else {"allowed_address_pairs": []})
        self._api.cloud.change(self._api.ports[node], fields)
        self._api.open_us[node] = self._world.now_us if is_on else FOR_EVER_US

    def fill_quota(self, *, is_full: bool) -> None:
        """Set the project's port quota to the current number of ports, or remove the limit."""
        self._api.cloud.ports_max = len(self._api.cloud.ports) if is_full else None

    def reserve(self, address: str) -> None:
        """Create a port with the address in another project, unless the address is taken."""
        if not self._api.cloud.holder(self._network, address):
            self._api.cloud.add_port(self._network, address, owner="", project_id=NEIGHBOURS)

    def free(self, address: str) -> None:
        """Delete the port that `reserve` created for the address."""
        cloud = self._api.cloud
        own = cloud.holder(self._network, address)
        if own and cloud.ports[own]["project_id"] == NEIGHBOURS:
            del cloud.ports[own]

    def hand_over_port_if_advised(self, _now_us: int, _node: NodeId, log_line: str) -> None:
        """Run the command in `log_line` that gives a former cluster's port to this cluster, if there is one."""
        advice = re.search(r"openstack port set --device (?P<cluster>\S+) (?P<port>[\w-]+)", log_line)
        if advice is not None and advice["port"] in self._api.cloud.ports:
            self._api.cloud.change(advice["port"], {"device_id": advice["cluster"]})

    def end(self) -> None:
        """Switch port security back on everywhere, and remove the quota. Reserved addresses stay reserved."""
        self.fill_quota(is_full=False)
        for node, own in self._api.ports.items():
            if not self._api.cloud.ports[own]["port_security_enabled"]:
                self.switch_port_security(node, is_on=True)

    # ---- typed commands ----------------------------------------------------------------------------------------------

    def type_command(self, node: NodeId, verb: str, address: str) -> None:
        """Run `crm openstack allow|revoke ADDRESS` on a node. Do nothing unless its manager runs and knows the cloud."""
        machine = self._world.machines[node]
        root = None if machine.node is None else machine.node.controller.cib.root
        found = None if root is None else wanted_addresses.read_desired_state(root)
        if root is None or found is None or not wanted_addresses.cluster_property(root, wanted_addresses.ID):
            return
        if verb == "allow":
            named = tuple(item for item in found.addresses if item.address == address) or (DesiredAddress(address),)
            steps = reconcile_until_stable(replace(found, addresses=named, is_whole=False))
            self._go_on(machine, machine.life, steps, (), lambda _done: self._keep(node, root, address, is_kept=True))
            return

        def taken_from_the_property(answer: dict[str, Any]) -> None:
            if answer.get("ok"):
                steps = reconcile_until_stable(replace(found, addresses=(), revoked=(address,), is_whole=False), is_thorough=True)
                self._go_on(machine, machine.life, steps, (), lambda _done: None)

        self._keep(node, root, address, is_kept=False, answered=taken_from_the_property)

    def _go_on(
        self,
        machine: CheckedHost,
        life: int,
        steps: Generator[tuple[HttpRequest, ...], tuple[HttpReply, ...], ReconcileResult],
        answers: tuple[HttpReply, ...],
        ended: Callable[[ReconcileResult], None],
    ) -> None:
        """Send a command's next batch of requests, and continue after a delay. The command ends if the host's manager ends."""
        if machine.life != life:
            return
        try:
            batch = steps.send(answers) if answers else next(steps)
        except StopIteration as end:
            self.commands += 1
            ended(end.value)
            return

        replies = tuple(self._api.answer(machine, request) for request in batch)
        is_hung = any(reply.fault is HttpFault.TIMEOUT for reply in replies)
        took_ms = DEFAULT_API_CALL_TIMEOUT_MS if is_hung else self._chance.between(20, 300)
        self._world.at(took_ms * US_PER_MS, lambda: self._go_on(machine, life, steps, replies, ended))

    def _keep(
        self,
        node: NodeId,
        root: etree._Element,
        address: str,
        *,
        is_kept: bool,
        answered: Callable[[dict[str, Any]], None] = lambda _answer: None,
    ) -> None:
        """Add `address` to the cluster property that lists additional allowed addresses, or remove it."""
        before = wanted_addresses.cluster_property(root, wanted_addresses.ALLOW).split()
        after = [word for word in before if word != address] + ([address] if is_kept else [])
        self._set_property(node, wanted_addresses.ALLOW, " ".join(after), answered)
