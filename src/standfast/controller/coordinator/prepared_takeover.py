"""Speeds up failover in a two-node cluster by deciding in advance which failover IPs to add if the peer is declared down.

    keeper                    manager                        scheduler
    TakeoverExpected   --->   AskPlan(after_change)   --->   looks up the precomputed plan for the loss of the peer
                       <---   PrepareTakeover         <---   the starts of failover IPs that wait for nothing

After a membership change, the manager needs about 10 ms to start a failover IP. The address keeper, the process that adds
failover IPs, saves that time by adding the address at once. The ordinary start operation then finds the address up.

The keeper asks again each time the peer falls silent. So a manager that hangs, or that lags behind the cluster, prepares nothing.
"""

from __future__ import annotations

from standfast.agents.ip.ip_effects import AddressReadyForTakeover, PrepareTakeover
from standfast.base.dataclass import dataclass
from standfast.cib.cib_document import Version
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller.coordinator.action_requests import resource_parameters
from standfast.controller.node_effects import AskPlan
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers
from standfast.engine.engine_contract import View
from standfast.scheduler.plan_result import Action


@dataclass(frozen=True, slots=True)
class _PeerLossScenario:
    """The hypothetical CIB change that marks the other node as lost. It identifies the plan precomputed for that case.

    It is valid only while the CIB has this `version` and the membership is this `view`.
    """

    change: bytes
    version: Version
    view: View


class PreparedTakeover:
    """Tells the address keeper in advance which failover IPs to add if the silent peer is declared down.

    The address keeper is the process that adds failover IPs. The addresses come from a plan that the scheduler has precomputed
    for the loss of the peer.

    Invariant: after each event, the addresses that the keeper was given are right for the current membership and CIB version.
    """

    def __init__(self, managers: PresentManagers, replica: ReplicatedCib, out: OutgoingMessages) -> None:
        self._managers = managers
        self._replica = replica
        self._out = out
        self._loss: _PeerLossScenario | None = None
        self._asked_suspicion: int | None = None
        self._prepared_suspicion: int | None = None

    def on_plans_precomputed(self, changes: tuple[bytes, ...]) -> None:
        """Remember which of the scheduler's precomputed plans applies if the other node of a two-node cluster is lost.

        Each entry of `changes` is a hypothetical CIB change that has a plan. There are up to two: the peer is lost and quorum
        is kept, or the peer and quorum are both lost. Only the first is remembered. It is right with two_node, and with
        no-quorum-policy=ignore. With other settings, no takeover is prepared.

        Nothing is remembered if the start of a failover IP may have to wait for a cloud.
        """
        view = self._managers.view
        cib = self._replica.cib
        if changes and view is not None and len(view.members) == 2 and not self._managers.address_gate.may_hold_starts(cib.root):
            self._loss = _PeerLossScenario(changes[0], cib.version, view)

    def on_takeover_expected(self, suspicion_number: int) -> None:
        if self._loss is not None:
            self._asked_suspicion = suspicion_number
            self._out.add(AskPlan(suspicion_number, self._out.now.wall_s, after_change=self._loss.change))

    def on_planned_ip_starts(self, suspicion_number: int, starts: tuple[Action, ...]) -> None:
        """Pass the scheduler's answer on to the address keeper: the failover IPs to add on this node if the peer is lost.

        The answer is dropped if the cluster has changed since the scheduler was asked.
        """
        own_starts = [start for start in starts if start.node_id == str(self._managers.local)]
        if suspicion_number != self._asked_suspicion or not own_starts:
            return
        self._prepared_suspicion = suspicion_number
        addresses = tuple(AddressReadyForTakeover(start.resource, resource_parameters(start)) for start in own_starts)
        self._out.add(PrepareTakeover(suspicion_number, addresses))

    def cancel_takeover_if_outdated(self) -> None:
        """Cancel the prepared takeover of failover IPs if the membership or the CIB has changed since it was planned.

        A client's change that waits for the silent peer cancels it too, because the plan after the loss will include that change.
        """
        if self._loss is not None and not self._is_scenario_current(self._loss):
            self._loss = None
        if self._asked_suspicion is None or (self._loss is not None and not self._out.answers.has_unapplied_changes):
            return
        if self._prepared_suspicion is not None:
            self._out.add(PrepareTakeover(self._prepared_suspicion, ()))
        self._asked_suspicion = self._prepared_suspicion = None

    def check(self) -> None:
        if self._loss is None:
            assert self._asked_suspicion is None
            assert self._prepared_suspicion is None
        else:
            assert self._is_scenario_current(self._loss)

    def _is_scenario_current(self, loss: _PeerLossScenario) -> bool:
        is_same_cluster = self._managers.view is loss.view and not self._managers.unannounced_members
        return is_same_cluster and self._replica.is_synced and self._replica.cib.version == loss.version
