"""Follows the cluster's events to say why a resource was started, stopped or promoted, for the log."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from standfast.base.cluster_events import ClusterEvent, OperationFinished, OperationStarted, TransitionChanged, ViewChanged
from standfast.base.dark_links import DARK_LINKS_ATTRIBUTE, parse_dark_links
from standfast.base.ids import US_PER_MS, US_PER_S
from standfast.base.operations import Rc
from standfast.base.quoting import escape_control_chars
from standfast.history.history_entries import truncate_for_entry
from standfast.history.history_observer import is_failure, store_in_bounded_cache

if TYPE_CHECKING:
    from lxml import etree

CAUSE_AGE_US_MAX = 60 * US_PER_S
"""An event that no transition has followed within this time has caused nothing."""

CHANGE_AGE_US_MAX = 10 * US_PER_S
"""The same limit for a command or a configuration change. It is shorter, because the cluster acts on these without a wait."""

_SHUTDOWN_ATTRIBUTE = "shutdown"


class Cause(NamedTuple):
    """The last event before a transition. `text` follows the word "after", and is empty if no such event is known.

    `failed` names the resource if the event was its failure. For a promotion, `unpromoted_ms` is the time without a primary.
    If the primary was lost with the node `lost_primary`, that time begins only when the node was declared down.
    `may_hide_outage` is True if the event may mean that clients did not reach a resource while it was still running.
    """

    text: str = ""
    failed: str = ""
    unpromoted_ms: float | None = None
    lost_primary: str = ""
    may_hide_outage: bool = False


class CauseTracker:
    """Remembers which event the running transition follows, and since when each promotable clone has had no primary.

    The scheduler plans from the state and not from events, so the log says "after" and never "because".
    """

    def __init__(self) -> None:
        self._latest: tuple[int, Cause] | None = None
        """The time at which the latest event expires, and that event."""
        self._placing_names: set[str] = set()
        """The names of the node attributes that decide where resources run."""
        self._placing_values: dict[tuple[str, str], str] = {}
        self._of_transition = Cause()
        self._epoch: tuple[str | None, str | None] | None = None
        self._written: str | None = None
        self._written_before_join = ""
        """The CIB's `cib-last-written` when a node last joined. A join can raise the epoch without any change."""
        self._promoting: dict[str, str] = {}
        """The node of each resource whose promotion is running."""
        self._failures: dict[tuple[str | None, str], None] = {}
        """The resources that have failed on a node, and have not run there since."""
        self._primaries: dict[str, str] = {}
        self._unpromoted: dict[str, tuple[int, str]] = {}
        """For each clone without a primary: since when, and the primary's node if that was lost."""

    def cause_of(self, now_us: int, entry_kind: str, resource: str | None, node: str = "") -> Cause:
        """Return the cause of a history entry that is being made now on `node`."""
        # A failure makes the checks of a service fail too. Whichever event came last, the failure explains the stop.
        if entry_kind in ("demoted", "released") and (resource, node) in self._failures:
            return Cause(f"{resource} failed on {node}", str(resource))
        if entry_kind == "promoted" and resource in self._unpromoted:
            since_us, lost = self._unpromoted.pop(resource)
            return self._of_transition._replace(unpromoted_ms=(now_us - since_us) / US_PER_MS, lost_primary=lost)
        return self._of_transition

    def on_command(self, now_us: int, user: str, text: str) -> None:
        self._latest = now_us + CHANGE_AGE_US_MAX, Cause(f"{user} asked to {text}")

    def on_cib_changed(self, now_us: int, root: etree._Element) -> None:
        before, self._epoch = self._epoch, (root.get("admin_epoch"), root.get("epoch"))
        # The controller's own changes, such as a new node's entry, only follow other events.
        # So do the attributes that a database's agent stores while it promotes, such as the replication position.
        client = root.get("update-client")
        is_by_agent = client == "crm_attribute" and root.get("update-origin") in self._promoting.values()
        self._written = root.get("cib-last-written")
        is_changed = before not in (None, self._epoch) and self._written != self._written_before_join
        if is_changed and client != "crmd" and not is_by_agent:
            text = f"{root.get('update-user')} changed the configuration on {root.get('update-origin')}"
            self._latest = now_us + CHANGE_AGE_US_MAX, Cause(text)
        if before != self._epoch:
            rule_parts = root.iterfind("configuration/constraints/rsc_location//*")
            names = (part.get("attribute") or part.get("score-attribute") for part in rule_parts)
            self._placing_names = {DARK_LINKS_ATTRIBUTE, _SHUTDOWN_ATTRIBUTE, *filter(None, names)}
        self._follow_node_attributes(now_us, root)

    def _follow_node_attributes(self, now_us: int, root: etree._Element) -> None:
        before = self._placing_values
        self._placing_values = {
            (state.get("uname", ""), name): pair.get("value", "")
            for state in root.iterfind("status/node_state")
            for pair in state.iterfind("transient_attributes/instance_attributes/nvpair")
            if (name := pair.get("name", "")) in self._placing_names
        }
        for (node, name), value in self._placing_values.items():
            old = before.get((node, name))
            if value != old and (text := _describe_attribute_change(node, name, old, value)):
                cause = Cause(truncate_for_entry(escape_control_chars(text)), may_hide_outage=name != _SHUTDOWN_ATTRIBUTE)
                self._latest = now_us + CAUSE_AGE_US_MAX, cause

    def on_event(self, now_us: int, event: ClusterEvent) -> None:
        match event:
            case ViewChanged() if event.lost:
                self._latest = now_us + CAUSE_AGE_US_MAX, Cause(f"{' and '.join(event.lost)} left the cluster")
                self._promoting = {resource: node for resource, node in self._promoting.items() if node not in event.lost}
                for resource in [resource for resource, node in self._primaries.items() if node in event.lost]:
                    self._on_primary_ended(now_us, resource, is_lost=True)
            case ViewChanged() if event.joined:
                self._latest = now_us + CAUSE_AGE_US_MAX, Cause(f"{' and '.join(event.joined)} joined")
                self._written_before_join = self._written or ""
            case TransitionChanged():
                self._on_transition(now_us, event)
            case OperationStarted(node, resource, "demote") if self._primaries.get(resource) == node:
                self._on_primary_ended(now_us, resource)
            case OperationStarted(node, resource, "promote"):
                store_in_bounded_cache(self._promoting, resource, node)
            case OperationFinished():
                self._on_operation_finished(now_us, event)

    def _on_transition(self, now_us: int, transition: TransitionChanged) -> None:
        if transition.is_running and self._latest is not None:
            expires_us, cause = self._latest
            self._of_transition = cause if now_us < expires_us else Cause()
        if transition.is_running or not transition.actions:
            self._latest = None
        if transition.state == "complete":  # The transition that follows an aborted one continues its work.
            self._of_transition = Cause()

    def _on_operation_finished(self, now_us: int, event: OperationFinished) -> None:
        if event.operation == "promote":
            self._promoting.pop(event.resource, None)
        if event.operation in ("start", "monitor") and not is_failure(event):
            self._failures.pop((event.resource, event.node), None)
        if is_failure(event):
            store_in_bounded_cache(self._failures, (event.resource, event.node), None)
            self._latest = now_us + CAUSE_AGE_US_MAX, Cause(f"{event.resource} failed on {event.node}", event.resource)
            if self._primaries.get(event.resource) == event.node:
                self._on_primary_ended(now_us, event.resource)
        elif event.operation == "promote" or event.rc == Rc.RUNNING_PROMOTED:
            store_in_bounded_cache(self._primaries, event.resource, event.node)

    def _on_primary_ended(self, now_us: int, resource: str, *, is_lost: bool = False) -> None:
        node = self._primaries.pop(resource)
        store_in_bounded_cache(self._unpromoted, resource, (now_us, node if is_lost else ""))


def _describe_attribute_change(node: str, name: str, old: str | None, new: str) -> str:
    """Describe the change of a node attribute. Return "" for an agent's first value, which only follows that agent's start."""
    if name == _SHUTDOWN_ATTRIBUTE:
        return "" if new in ("", "0") else f"{node} began to shut down"
    if name == DARK_LINKS_ATTRIBUTE:
        states = " and ".join(link.state for link in parse_dark_links(new))
        return f"{node} reported that {states or 'its links work again'}" if states or old else ""
    return "" if old is None else f"{name} changed from {old} to {new} on {node}"
