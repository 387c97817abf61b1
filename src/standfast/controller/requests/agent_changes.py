"""Keeps a resource agent from believing a change of the configuration that the cluster may never learn.

An agent acts on what it has written. The agent `pgsql` marks a silent replica as outdated, and then lets its primary acknowledge
commits alone. If it is the primary that was cut off, the others promote that replica, and the commits are lost. An administrator
reads the warning about such a change, but an agent reads only the exit code. docs/adr/0022 has the reasons.
"""

from __future__ import annotations

from collections.abc import Sequence
from copy import deepcopy
from enum import Enum

from standfast.base.cib_values import is_true
from standfast.base.data_record import Copies
from standfast.base.exit_codes import EXIT_TEMPORARY_FAILURE
from standfast.base.report import Refused, error, warning
from standfast.cib.apply_change import apply
from standfast.cib.change_format import Change, Operation, OpKind
from standfast.cib.cib_diff import make_patchset_between_elements
from standfast.cib.cib_document import Cib, compact_xml
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller.coordinator.absences import Standing, absences
from standfast.controller.coordinator.copy_evidence import Instance, instance_on
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.pending_operations import PendingOperations
from standfast.controller.present_managers import PresentManagers
from standfast.controller.requests.pending_answers import NO_REQUESTER, ChangeProgress, RequestMustWait
from standfast.executor.executor_effects import AbortOperation
from standfast.scheduler.old_data import ResourceWithData

_ACTIONS_THAT_GIVE_UP = ("demote", "stop")


class _Obstacle(Enum):
    """Why this node cannot promise an agent that the cluster knows its change. Each value is a reason for the log."""

    NO_QUORUM = "this node has no quorum"
    NO_COORDINATOR = "the nodes have not yet agreed on who is missing"
    UNFENCED_NODE = "a lost node may have quorum too, and has not been fenced"
    REPLACED = "another node has become the primary in place of this one"
    EARLIER_CHANGE = "the other nodes have not confirmed its last change"


class AgentChanges:
    """The changes of the configuration that this node's agents have made, until each is confirmed or undone.

    Invariants:
    - An agent's change succeeds only while no other partition can take over (`_obstacle_for`).
    - The agent of a replaced primary changes nothing, even if its node has quorum again. It would mark its successor as outdated.
    - An agent does not read back an unconfirmed change. A node may apply a change before any peer has received it, so the
      agent's next requests wait. If quorum is lost meanwhile, the change is undone.
    - After a restart of the manager, a primary's last change counts as unconfirmed until no other partition can take over.
    - A refused change delays no demotion or stop. Agents repeat such a change for hours, so the operation is aborted.
    - A resource has at most one unconfirmed change, and PendingAnswers limits their number.

    The status section is exempt, because a node's transient attributes end with its membership. A demotion and a stop are
    exempt, because they must succeed without quorum, and leave no service that could act on the change.
    """

    def __init__(
        self,
        managers: PresentManagers,
        replica: ReplicatedCib,
        out: OutgoingMessages,
        pending: PendingOperations,
        *,
        is_restart: bool,
    ) -> None:
        """`is_restart` is True if the previous manager has left its services running."""
        self._managers = managers
        self._replica = replica
        self._out = out
        self._pending = pending
        self._unconfirmed: dict[str, tuple[Change, Operation] | None] = {}
        """For each resource, the change and the operation that undoes it. The value is None once that operation is sent."""
        self._is_journal_unproven = is_restart
        """True while the previous manager may have left an unconfirmed change in the journal, and its primary running."""

    def admit_query(self, resource: str) -> None:
        """Raise RequestMustWait if the agent of `resource` could read back a change that is still unconfirmed.

        Raise Refused if this node has restarted its manager and lacks quorum, because no confirmation can come then.
        """
        may_have_inherited = self._may_have_inherited_change(resource)
        if not (resource in self._unconfirmed or may_have_inherited) or self._is_giving_up(resource):
            return
        if may_have_inherited and self._replica.is_synced and self._obstacle_for(resource) is _Obstacle.NO_QUORUM:
            raise self._abort(resource, _Obstacle.NO_QUORUM)
        raise RequestMustWait(*_refusal(resource, _Obstacle.EARLIER_CHANGE).reports, exit_code=EXIT_TEMPORARY_FAILURE)

    def admit_change(self, resource: str, change: Change, *, may_wait: bool) -> bool:
        """Admit a change by the agent of `resource`, and return True if it counts as unconfirmed from now on.

        Raise RequestMustWait if the change may be possible soon, and Refused if it is not.
        """
        if _touches_only_status(change.operations) or self._is_giving_up(resource):
            return False
        if self._is_replaced_primary(resource):
            raise self._abort(resource, _Obstacle.REPLACED)
        obstacle = _Obstacle.EARLIER_CHANGE if resource in self._unconfirmed else self._obstacle_for(resource)
        if obstacle is not None and obstacle is not _Obstacle.NO_QUORUM:
            if may_wait:
                raise RequestMustWait(*_refusal(resource, obstacle).reports, exit_code=EXIT_TEMPORARY_FAILURE)
            raise self._abort(resource, obstacle)
        undo = _operation_that_undoes(self._replica.cib, change)
        if obstacle is not None and (undo is not None or self._may_have_inherited_change(resource)):
            raise self._abort(resource, obstacle)
        if undo is None:
            return False
        self._unconfirmed[resource] = change, undo
        return True

    def review(self, *, is_congested: bool) -> None:
        """Forget the changes that are confirmed, and undo those that have lost their quorum or their primary.

        Call this after each input, before any change is confirmed to its client. While the cluster layer is congested, a
        change may still be on its way although its client has had an answer.
        """
        if self._is_journal_unproven and self._replica.is_synced and self._obstacle(is_guarded=True) is None:
            self._is_journal_unproven = False
        if not self._unconfirmed:
            return
        obstacles = {
            resource: _Obstacle.REPLACED if self._is_replaced_primary(resource) else self._obstacle_for(resource)
            for resource in self._unconfirmed
        }
        self._out.answers.may_confirm_agent_changes = not any(obstacles.values())
        if is_congested or self._managers.view is None or not self._replica.is_synced:
            return
        for resource, obstacle in obstacles.items():
            progress = self._out.answers.progress_of_agent_change(resource)
            if obstacle is None and progress is ChangeProgress.ANSWERED:
                del self._unconfirmed[resource]
            elif obstacle in (_Obstacle.NO_QUORUM, _Obstacle.REPLACED) and progress is not ChangeProgress.SENT:
                self._undo(resource, obstacle)

    def _undo(self, resource: str, obstacle: _Obstacle) -> None:
        """Refuse the change of `resource`, and send the operation that undoes it. Forget it once nothing is left to undo."""
        answers = self._out.answers
        unconfirmed = self._unconfirmed.pop(resource)
        if unconfirmed is None:
            answers.refuse_agent_change(resource, _refusal(resource, obstacle))
            return
        self._out.answer(answers.refuse_agent_change(resource, self._abort(resource, obstacle)))
        change, undo = unconfirmed
        if _is_in_effect(self._replica.cib, change):
            number = self._out.send(Change((undo,), self._out.cib_change_origin()))
            answers.register_change_waiter(number, NO_REQUESTER, {}, agent=resource)
            self._unconfirmed[resource] = None

    def _abort(self, resource: str, obstacle: _Obstacle) -> Refused:
        """Abort the running operation of `resource`, and return the refusal for its change."""
        refusal = _refusal(resource, obstacle)
        if not self._is_giving_up(resource):
            reason = f"it may not change the configuration, because {obstacle.value}"
            self._out.add(AbortOperation(resource, reason, is_promoted=self._may_have_inherited_change(resource)))
        self._out.log(warning("controller.agent-refused", refusal.reports[0].what, obstacle.value, "crm status", resource))
        return refusal

    def _is_giving_up(self, resource: str) -> bool:
        """Return True if a demotion or a stop of `resource` is in progress, and no other operation precedes it."""
        actions = [each.action for each in self._pending.own if each.resource == resource]
        return bool(actions) and all(action in _ACTIONS_THAT_GIVE_UP for action in actions)

    def _may_have_inherited_change(self, resource: str) -> bool:
        """Return True if `resource` has its primary here, and the previous manager may have died before it undid a change."""
        copies = self._recorded_copies(resource) if self._is_journal_unproven else None
        return copies is not None and copies.primary == self._managers.local

    def _recorded_copies(self, resource: str) -> Copies | None:
        return next((each for each in self._replica.data_record.copies if each.resource == resource.partition(":")[0]), None)

    def _is_replaced_primary(self, resource: str) -> bool:
        """Return True if `resource` is still promoted on this node, which has missed what a later primary has served."""
        name, local = resource.partition(":")[0], self._managers.local
        copies = self._recorded_copies(resource)
        if copies is None or not copies.primary or local in (copies.primary, *copies.current):
            return False
        instance = instance_on(self._replica.cib.root, local, ResourceWithData((name,), has_primary=True, nodes=frozenset()))
        # Right after a merge, the CIB lacks this node's history, although its monitors continue.
        is_probing = any(each.resource == resource and each.action == "monitor" for each in self._pending.own)
        return instance is Instance.PROMOTED or (instance is Instance.UNPROBED and not is_probing)

    def may_serve_alone(self) -> bool:
        """Return True if no other partition can promote a replica of a primary that runs in this one."""
        return self._obstacle(is_guarded=True) is None

    def _obstacle_for(self, resource: str) -> _Obstacle | None:
        copies = self._recorded_copies(resource)
        return self._obstacle(is_guarded=copies is not None and bool(copies.primary))

    def _obstacle(self, *, is_guarded: bool) -> _Obstacle | None:
        """Return why another partition may take over, or None if none can or if the configuration accepts a split brain.

        `is_guarded` is True for a primary that the data record covers. Its peer in a plain pair never takes over unasked.
        """
        quorum, settings = self._managers.quorum, self._managers.settings
        if quorum is None or not (quorum.quorate or settings.starts_resources_without_quorum):
            return _Obstacle.NO_QUORUM
        if is_guarded and self._managers.is_outvoted:
            return _Obstacle.NO_QUORUM
        if self._managers.coordinator is None:
            return _Obstacle.NO_COORDINATOR  # A witness learns who misses the data together with the coordinator's claim.
        is_majority = quorum.is_sole or 2 * quorum.votes > quorum.expected_votes
        if (quorum.quorate and is_majority) or not is_true(settings.option("stonith-enabled")):
            return None
        absent = absences(self._managers, self._replica, self._out.now.us)
        is_any_unfenced = any(
            each.standing in (Standing.STOPPING, Standing.MAY_SERVE) and not each.was_last_down for each in absent
        )
        return _Obstacle.UNFENCED_NODE if is_any_unfenced else None


def _refusal(resource: str, obstacle: _Obstacle) -> Refused:
    what = f"the agent of {resource} may not change the configuration now"
    return Refused(error("controller.agent-refused", what, obstacle.value, "crm status"), exit_code=EXIT_TEMPORARY_FAILURE)


def _touches_only_status(operations: Sequence[Operation]) -> bool:
    return all(each.scope == "status" or each.xpath.startswith("/cib/status") for each in operations)


def _operation_that_undoes(cib: Cib, change: Change) -> Operation | None:
    """Return a patch that takes back what `change` would do to the configuration, or None if it would do nothing to it.

    Raise Refused if the cluster would refuse the change.
    """
    after = Cib(deepcopy(cib.root))
    if not apply(after, change).has_configuration_changes:
        return None
    restored = Cib(deepcopy(after.root))
    restored.root.replace(restored.configuration, deepcopy(cib.configuration))
    patchset = make_patchset_between_elements(after.root, restored.root, with_digest=False)
    if patchset is None:
        return None
    patchset.remove(patchset[0])  # Without its versions, the patch still applies after other changes.
    return Operation(OpKind.PATCH, xml=compact_xml(patchset).decode())


def _is_in_effect(cib: Cib, change: Change) -> bool:
    """Return True if the configuration holds `change`: making it again would change nothing, or would be refused."""
    try:
        return _operation_that_undoes(cib, change) is None
    except Refused:
        return True
