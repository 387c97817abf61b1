"""Lets the pin of `crm resource move`, or of a drill, yield while another node is healthier than the one that it names.

A pin's score is INFINITY, which no finite score outweighs. Our scripts give health a finite score, so that the address stays up
if the service is broken everywhere. A forgotten pin would therefore keep the address on a dead service.

Only the ties of our scripts count as health (base/health_ties.py). A pin that yields is left out of the scores, and applies again
once its node is as healthy as any other. Bans, and the owner's own location constraints, never yield.
"""

from __future__ import annotations

from collections.abc import Iterator

from standfast.base.cib_values import INFINITY
from standfast.base.health_ties import check_followed_by, is_tie_to_clone
from standfast.base.node_attributes import CHECK_STAGE_ATTRIBUTE_PREFIX, CheckStage
from standfast.base.quoting import quoted
from standfast.base.report import notice
from standfast.scheduler.cluster_model import Cluster, LocationScores, Node, Variant
from standfast.scheduler.service_health import has_healthy_instance, placed_with, recheck_while_instances_start

MOVE_YIELDS_CODE = "scheduler.move-yields"
_PIN_PREFIXES = ("cli-prefer-", "cli-drill-")


class _Pin:
    """A pin, with the clones and the checks that its service follows."""

    def __init__(self, cluster: Cluster, location: LocationScores) -> None:
        self.location = location
        ((self.node, _),) = location.scores
        service = placed_with([location.rsc], INFINITY)
        ties = (tie for rsc in service for tie in rsc.this_with)
        self.clones = {tie.primary for tie in ties if is_tie_to_clone(tie.id, tie.score, tie.primary.id)}
        rules = (cluster.ids.get(each.id) for rsc in service for each in rsc.locations)
        constraints = (constraint for rule in rules if rule is not None for constraint in rule.iterancestors("rsc_location"))
        self.checks = set(filter(None, map(check_followed_by, constraints)))

    @property
    def has_service_fled(self) -> bool:
        """Whether a service that runs once has left the pinned node for its check. A return would only restart it once more."""
        return any(self.node.attrs.get(CHECK_STAGE_ATTRIBUTE_PREFIX + check) == CheckStage.LEFT for check in self.checks)

    def faults_on(self, node: Node) -> list[str]:
        faults = [f"{clone.id} does not run" for clone in self.clones if not has_healthy_instance(clone, node)]
        return sorted(faults + [f"{check} does not pass" for check in self.checks if node.attrs.get(check) != "1"])


def yielding_pins(cluster: Cluster) -> list[LocationScores]:
    """Return the pins that must not count in this plan, and report each."""
    found = []
    for pin in _pins_to_unhealthy_nodes(cluster):
        faults = pin.faults_on(pin.node)
        is_worse = any(len(pin.faults_on(node)) < len(faults) for node in cluster.nodes if node.is_available())
        if is_worse or pin.has_service_fled:
            name = pin.location.rsc.id
            what = f"the move of {name} to {pin.node.name} is suspended"
            remedy = f"it applies again after the repair; to end it: crm resource clear {quoted(name)}"
            cluster.add_report(notice(MOVE_YIELDS_CODE, what, f"{faults[0]} there", remedy, where=name))
            found.append(pin.location)
    return found


def recheck_pins_while_instances_start(cluster: Cluster) -> None:
    """Ask for another plan soon if a start may change whether a pin yields. Call this after the initial scores."""
    for pin in _pins_to_unhealthy_nodes(cluster):
        recheck_while_instances_start(cluster, pin.clones)


def _pins_to_unhealthy_nodes(cluster: Cluster) -> Iterator[_Pin]:
    for location in cluster.locations:
        top = location.rsc.outermost_parent()
        if location.id.startswith(_PIN_PREFIXES) and len(location.scores) == 1 and top.variant != Variant.CLONE:
            pin = _Pin(cluster, location)
            if pin.node.is_available() and pin.faults_on(pin.node):
                cluster.notes.current_subject = top
                yield pin
