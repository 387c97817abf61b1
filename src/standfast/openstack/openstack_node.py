"""Runs one node's OpenStack tasks.

Every node publishes its cloud identity: its Nova server id and its Neutron ports. The coordinator also runs the reconciler,
which updates the ports to match the failover IPs.
"""

from __future__ import annotations

from dataclasses import replace

from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, Timer, TimerFired
from standfast.base.ids import US_PER_S
from standfast.base.report import LogReport
from standfast.clouds.cloud_contract import CloudNotice, SetPermanentAttributes
from standfast.openstack.openstack_effects import (
    PORTS_NODE_ATTRIBUTE,
    SERVER_ID_NODE_ATTRIBUTE,
    AddressesInUseElsewhere,
    AddressMoved,
    CallCloudApi,
    CloudApiReplied,
    CloudIdentity,
    CloudIdentityReceived,
    ReadCloudIdentity,
    ReportAddressOwners,
    ReportBlockedPorts,
    format_nics_attribute,
)
from standfast.openstack.port_reconciler import DesiredStateChanged, Event, ReconcileNow, Reconciler
from standfast.openstack.wanted_addresses import DesiredState

IDENTITY_FAST_RETRY_INTERVAL_US = 60 * US_PER_S
IDENTITY_SLOW_RETRY_INTERVAL_US = 600 * US_PER_S
IDENTITY_FAST_RETRIES_MAX = 3
IDENTITY_PUBLISH_INTERVAL_US = 10 * US_PER_S


@dataclass(frozen=True, slots=True)
class CloudConfigChanged(CloudNotice):
    """Event: the OpenStack settings or failover IPs in the CIB have changed, or this node's role has.

    `desired` is the state that the cloud should have, or None if the cluster property `openstack-cloud` is not set.
    `coordinates` is True if this node, named `local`, is the one that updates the Neutron ports.
    """

    desired: DesiredState | None
    local: str
    coordinates: bool


@dataclass(frozen=True, slots=True)
class PublishCloudIdentity:
    """Effect: publish this node's cloud identity to all nodes."""

    identity: CloudIdentity

    def as_node_attributes(self) -> SetPermanentAttributes:
        values = [(PORTS_NODE_ATTRIBUTE, format_nics_attribute(self.identity.nics))]
        if self.identity.server:
            values.append((SERVER_ID_NODE_ATTRIBUTE, self.identity.server))
        return SetPermanentAttributes(tuple(values))


CloudInput = CloudConfigChanged | CloudIdentityReceived | ReconcileNow | CloudApiReplied | TimerFired
CloudEffect = (
    CallCloudApi
    | ReadCloudIdentity
    | PublishCloudIdentity
    | SetTimer
    | LogReport
    | AddressMoved
    | ReportBlockedPorts
    | ReportAddressOwners
    | AddressesInUseElsewhere
)


class OpenStackNodeMachine:
    """The state machine that publishes this node's server id and ports, and runs the reconciler that updates Neutron.

    It is idle unless the cluster property `openstack-cloud` is set. The controller stores what `PublishCloudIdentity`
    publishes as node attributes.

    Invariant: at most one `ReadCloudIdentity` is unanswered.
    """

    def __init__(self, seed: int) -> None:
        self.reconciler = Reconciler(seed)
        self._desired: DesiredState | None = None
        self._local = ""
        self._identity: CloudIdentity | None = None
        self._is_asking = False
        self._asked = 0
        self._ask_at_us: int | None = None
        self._announce_at_us = 0
        self._inner_at_us: int | None = None

    def step(self, now_us: int, event: CloudInput) -> tuple[CloudEffect, ...]:
        out: list[CloudEffect] = []
        match event:
            case CloudConfigChanged(desired, local, coordinates):
                if self._desired is None and desired is not None:
                    self._ask_at_us, self._asked = now_us, 0
                self._desired, self._local = desired, local
                self._step_reconciler(now_us, DesiredStateChanged(desired if coordinates else None, local), out)
            case CloudIdentityReceived(found):
                self._is_asking, self._identity = False, found
                self._asked += 1
                is_soon = not any(nic.port for nic in found.nics) and self._asked <= IDENTITY_FAST_RETRIES_MAX
                self._ask_at_us = now_us + (IDENTITY_FAST_RETRY_INTERVAL_US if is_soon else IDENTITY_SLOW_RETRY_INTERVAL_US)
            case _:
                self._step_reconciler(now_us, event, out)

        if self._desired is not None:
            self._refresh_identity(now_us, out)
        times = [at_us for at_us in (self._inner_at_us, self._ask_at_us if self._desired else None) if at_us is not None]
        if times:
            out.append(SetTimer(max(now_us, min(times)), Timer.CLOUD))
        return tuple(out)

    def check(self) -> None:
        self.reconciler.check()

    def _step_reconciler(self, now_us: int, event: Event, out: list[CloudEffect]) -> None:
        self._inner_at_us = None
        for effect in self.reconciler.step(now_us, event):
            if isinstance(effect, SetTimer):
                self._inner_at_us = effect.at_us
            else:
                out.append(effect)

    def _refresh_identity(self, now_us: int, out: list[CloudEffect]) -> None:
        if not self._is_asking and self._ask_at_us is not None and now_us >= self._ask_at_us:
            self._is_asking, self._ask_at_us = True, None
            out.append(ReadCloudIdentity())
        if self._identity is None or self._desired is None or now_us < self._announce_at_us:
            return
        mine = next((node for node in self._desired.nodes if node.name == self._local), None)
        if mine is None:
            return
        known = {nic.mac: nic.port for nic in mine.nics}
        # Keep the known port ids while the metadata service is unavailable.
        nics = tuple(nic if nic.port else replace(nic, port=known.get(nic.mac, "")) for nic in self._identity.nics)
        whole = CloudIdentity(self._identity.server or mine.server, nics)
        if nics and (whole.server, whole.nics) != (mine.server, mine.nics):
            self._announce_at_us = now_us + IDENTITY_PUBLISH_INTERVAL_US
            out.append(PublishCloudIdentity(whole))
