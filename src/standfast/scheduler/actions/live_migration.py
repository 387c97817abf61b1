"""Creates the actions of a live migration: migrate_to on the source, migrate_from on the target, then a stop on the source."""

from __future__ import annotations

from standfast.scheduler.actions.action_table import get_or_create_action, order_tasks
from standfast.scheduler.cluster_model import Cluster, Node, Resource
from standfast.scheduler.flags_and_policies import MIGRATABLE, PSEUDO, Order


def can_migrate(rsc: Resource, current: Node) -> bool:
    """Return True if the resource can be live-migrated from `current` to its assigned node."""
    if not rsc.migratable or not rsc.managed or rsc.failed or rsc.start_pending:
        return False
    return not current.unclean and rsc.assigned is not None and not rsc.assigned.unclean


def create_migration(cluster: Cluster, rsc: Resource, current: Node) -> None:
    """Create migrate_to and migrate_from for a live migration. migrate_to is omitted if it has already run."""
    assert rsc.assigned is not None
    start = get_or_create_action(cluster, rsc, "start", rsc.assigned, optional=True)
    stop = get_or_create_action(cluster, rsc, "stop", current, optional=True)
    migrate_to = (
        get_or_create_action(cluster, rsc, "migrate_to", current, optional=True) if rsc.migration_target is None else None
    )
    migrate_from = get_or_create_action(cluster, rsc, "migrate_from", rsc.assigned, optional=True)
    start.flags |= MIGRATABLE | PSEUDO
    stop.flags |= MIGRATABLE
    migrate_from.flags |= MIGRATABLE
    ends = {"migrate_source": current.name, "migrate_target": rsc.assigned.name}
    migrate_from.meta |= ends
    blocks = Order.ORDERED | Order.UNMIGRATABLE_THEN_BLOCKS
    if migrate_to is not None:
        migrate_to.meta |= ends if rsc.connection else {**ends, "record-pending": "true"}
        migrate_to.flags |= MIGRATABLE
        migrate_to.needs = start.needs
        order_tasks(cluster, rsc, "monitor", rsc, "migrate_to", Order.ORDERED)
        order_tasks(cluster, rsc, "migrate_to", rsc, "migrate_from", blocks)
    else:
        migrate_from.needs = start.needs
        order_tasks(cluster, rsc, "monitor", rsc, "migrate_from", Order.ORDERED)

    order_tasks(cluster, rsc, "migrate_from", rsc, "stop", blocks)
    order_tasks(cluster, rsc, "migrate_from", rsc, "start", blocks | Order.FIRST_ELSE_THEN)
