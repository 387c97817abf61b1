"""Makes the cluster manager stop its services while the membership engine on its node is down or hangs.

When a node's engine has crashed or was stopped alone, the other nodes take over that node's services. The services must
therefore stop there first. After a grace period, the manager is given a membership view with only its own node and no quorum.
It keeps that view until an engine reports a real one. layer_outage.py does the same for an outage of Corosync or etcd.
"""

from __future__ import annotations

from collections.abc import Iterable

from standfast.base.effects import SetTimer, Timer
from standfast.base.ids import US_PER_MS, NodeId
from standfast.engine.engine_contract import ClientEvent, ClientRequest, DetachManager, StepDownTerms, ViewInstalled
from standfast.engine.engine_effects import ToClient
from standfast.engine.layer_outage import SingleNodeView
from standfast.engine.view_numbers import encode_view_number_file

MANAGER_STALL_THRESHOLD_US = 200 * US_PER_MS
"""How late a timer must fire to show that the manager process itself was frozen.

A frozen manager had no chance to reconnect to the engine. It therefore gets this much extra time, once.
"""


class EngineOutageHandler:
    """Makes the manager stop its services if the engine process stays away for longer than a grace period.

    To that end, the manager gets a view that contains only this node and has no quorum.

    The grace period starts when the real view is lost, and only a new view ends it. So an engine that keeps crashing before its
    peers hear it cannot restart the period.

    If other members rely on this node to step down, the engine has said in advance when the period ends (StepDownTerms), and
    that time is binding. Only a new engine whose heartbeats a majority acknowledges can postpone it. If no member relies on this
    node, the period lasts `grace_ms`, or longer if the peers wait longer, and a connected engine gets more time for its view.

    An engine that does not renew its terms in time hangs. Its connection is closed, and the grace period is over at once.

    Invariant (`check`): the single-node view exists only after the grace period has started.
    """

    def __init__(self, local: NodeId, grace_ms: int, names: Iterable[tuple[NodeId, str]]) -> None:
        """Create the timer that limits how long the manager waits for a missing engine. `names` lists the configured nodes.

        A `grace_ms` of 0 disables the timer. Corosync and etcd clusters use 0, because they have no separate engine process.
        """
        self._local = local
        self._grace_us = grace_ms * US_PER_MS
        self._names = dict(names)
        self._last_view_seq = 0
        self._is_connected = False
        self._may_run_services = False
        self._terms = StepDownTerms()
        self._last_chance_end_us: int | None = None
        self._is_hung = False
        self._is_deadline_binding = False
        self._deadline_us: int | None = None
        self._was_extended = False
        self._lone_partition: SingleNodeView | None = None

    @property
    def has_single_node_view(self) -> bool:
        """Return True while the manager runs in a single-node view without quorum because the engine is gone."""
        return self._lone_partition is not None

    def on_manager_restarted(self, now_us: int) -> tuple[SetTimer, ...]:
        """Start the grace period for reaching the engine, after the manager has restarted.

        The previous manager process left services running, and they must stop if no engine answers.
        """
        self._may_run_services = True
        return self.on_engine_lost(now_us)

    def on_inherited_deadline(self, until_us: int) -> tuple[SetTimer, ...]:
        """Let a restarted manager wait for its first view until `until_us`, before which no peer takes over."""
        if self._last_view_seq or self._deadline_us is None or self.has_single_node_view or until_us <= self._deadline_us:
            return ()
        self._deadline_us = until_us
        return (SetTimer(until_us, Timer.ENGINE_GRACE),)

    def on_engine_lost(self, now_us: int) -> tuple[SetTimer, ...]:
        """Start or resume the grace period, because the connection to the engine has ended."""
        self._is_connected = False
        terms, self._terms = self._terms, StepDownTerms()
        if not self._grace_us or not self._may_run_services or self.has_single_node_view:
            return ()
        if self._deadline_us is None:
            self._deadline_us = now_us + (terms.wait_us or max(self._grace_us, terms.restart_us))
            self._is_deadline_binding = terms.wait_us > 0
            self._was_extended = False
        for due_us in filter(None, (terms.due_us, terms.hung_us)):  # An engine may hang for a while before it is killed.
            self._deadline_us = min(self._deadline_us, max(now_us, due_us))
        return (SetTimer(max(now_us, self._deadline_us), Timer.ENGINE_GRACE),)

    def on_engine_event(self, now_us: int, event: ClientEvent) -> tuple[SetTimer, ...]:
        """Record that an engine is connected. If the event installs a view, the engine's outage is over."""
        self._is_connected = True
        if self._last_chance_end_us is not None:
            # A manager that is working off a backlog reads old terms, and must get the chance to read the newer ones.
            self._last_chance_end_us = now_us + MANAGER_STALL_THRESHOLD_US
        if isinstance(event, StepDownTerms):
            self._terms, self._last_chance_end_us = event, None
            if event.hung_us and self._deadline_us is None:
                return (SetTimer(max(now_us, self._last_chance_us), Timer.ENGINE_GRACE),)
            if self._deadline_us is not None and event.due_us > self._deadline_us and not self.has_single_node_view:
                self._deadline_us = event.due_us
                return (SetTimer(max(now_us, event.due_us), Timer.ENGINE_GRACE),)
        elif isinstance(event, ViewInstalled):
            self._may_run_services = True
            self._last_view_seq = event.view.id.seq
            self._names = dict(event.names)
            self._deadline_us = None
            self._lone_partition = None
            self._is_hung = False
        return ()

    @property
    def _last_chance_us(self) -> int:
        """Return when an engine that has sent no new terms gets a last short wait, which any event from it restarts.

        The whole host may have been paused until just now, so the engine gets that time while the manager is known to run.
        """
        return self._terms.hung_us - MANAGER_STALL_THRESHOLD_US

    def _detach_from_hung_engine(self, now_us: int) -> tuple[SetTimer | DetachManager, ...]:
        if now_us < self._last_chance_us:
            return (SetTimer(self._last_chance_us, Timer.ENGINE_GRACE),)
        if self._last_chance_end_us is None:
            self._last_chance_end_us = now_us + MANAGER_STALL_THRESHOLD_US
        if now_us < self._last_chance_end_us:
            return (SetTimer(self._last_chance_end_us, Timer.ENGINE_GRACE),)
        self._deadline_us = now_us
        self._is_deadline_binding = self._is_hung = self._was_extended = True
        return (DetachManager(),)

    def on_timer(self, now_us: int) -> tuple[SetTimer | ToClient | DetachManager, ...]:
        """Install the single-node view if no engine has reported a view by the end of the grace period."""
        if self._deadline_us is None and self._terms.hung_us:
            return self._detach_from_hung_engine(now_us)
        if self.has_single_node_view or self._deadline_us is None or now_us < self._deadline_us:
            return ()
        if self._is_connected and not self._is_deadline_binding:
            return ()
        if now_us > self._deadline_us + MANAGER_STALL_THRESHOLD_US and not self._was_extended:
            self._was_extended = True
            return (SetTimer(now_us + MANAGER_STALL_THRESHOLD_US, Timer.ENGINE_GRACE),)

        # The single-node view takes the next view number without saving it to disk.
        # That is safe, because a new engine begins above the numbers that its predecessor has reserved (view_numbers.py).
        votes = dict.fromkeys(self._names, 1)
        self._lone_partition = SingleNodeView(
            self._local, votes, self._names, encode_view_number_file(self._last_view_seq), tells_along=True
        )
        state = "has not rejoined the cluster" if self._is_connected else "is not running"
        if self._is_hung:
            state = "hangs"
        why = f"the engine {state}, and other nodes may take over: stopping the resources here"
        effects = self._lone_partition.install_single_node_view(why)
        return tuple(effect for effect in effects if isinstance(effect, ToClient))

    def on_request(self, request: ClientRequest) -> tuple[ToClient, ...]:
        """Answer a request from the manager in place of the missing engine, as if this node were the only member."""
        assert self._lone_partition is not None
        return self._lone_partition.on_request(request)

    def check(self) -> None:
        assert self._lone_partition is None or self._deadline_us is not None
