"""Makes a pair obey the third vote that it has just got.

A pair without a third vote often has no-quorum-policy=ignore, so that either host can serve alone. Beside a third vote, that
policy would let the side that loses the vote keep its services. A policy that the owner sets afterwards stays.
"""

from __future__ import annotations

from standfast.base.cib_values import format_xml_attributes
from standfast.base.report import warning
from standfast.cib.change_format import Operation, OpKind
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import cib_queries
from standfast.controller.coordinator.data_recorder import QUORUM_DEVICE_FLAG
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers
from standfast.engine.layer_outage import NO_CLUSTER_LAYER_FLAG

_POLICY_IDS_PATH = "configuration/crm_config//nvpair[@name='no-quorum-policy']/@id"


class NewThirdVote:
    """Sets no-quorum-policy=stop when a former plain pair gets a witness, a quorum device or a third node.

    Every manager keeps track, so that the change is also made if the coordinator changes in between.
    """

    def __init__(self, managers: PresentManagers, replica: ReplicatedCib, out: OutgoingMessages) -> None:
        self._managers = managers
        self._replica = replica
        self._out = out
        self._was_plain_pair = False
        self._proposed_view_seq = 0

    def review(self) -> None:
        """Propose the new policy if it is due. The controller calls this after each event."""
        managers, view, quorum = self._managers, self._managers.view, self._managers.quorum
        if view is None or quorum is None or managers.coordinator is None or not self._replica.is_synced:
            return
        # A quorum device is asked only when a node is lost, so it counts as soon as it is configured.
        has_voter = view.has_witness or QUORUM_DEVICE_FLAG in quorum.flags
        if not has_voter and len(view.members) < 3:
            if not (self._was_plain_pair or managers.has_arbiter or NO_CLUSTER_LAYER_FLAG in quorum.flags):
                # A larger cluster whose expected votes were lowered is no pair.
                self._was_plain_pair = len(cib_queries.configured_nodes(self._replica.cib.root)) <= 2
        elif not managers.settings.keeps_resources_without_quorum:
            self._was_plain_pair = False
        elif not has_voter and managers.settings.option("fencing-enabled") == "true":
            self._was_plain_pair = False  # Fencing already stops the other side, and GFS2 needs `freeze`.
        elif self._was_plain_pair and managers.is_coordinator and self._proposed_view_seq != view.id.seq:
            self._proposed_view_seq = view.id.seq
            self._propose_stop()

    def _propose_stop(self) -> None:
        pairs = (format_xml_attributes({"id": name, "value": "stop"}) for name in self._replica.cib.root.xpath(_POLICY_IDS_PATH))
        self._out.propose(tuple(Operation(OpKind.MODIFY, "crm_config", xml=f"<nvpair{pair}/>") for pair in pairs))
        before = self._managers.settings.option("no-quorum-policy")
        why = f"the pair has got a third vote, and with {before}, a node that loses the vote would keep its services"
        self._out.log(warning("controller.policy-changed", "no-quorum-policy is now stop", why))
