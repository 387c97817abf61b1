"""Finds the resources that need the kernel's distributed lock manager (DLM), and refuses them if DLM cannot work. No I/O."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator

from lxml.etree import _Element as Element

from standfast.base.agent_names import DLM_AGENT, PACEMAKER_DLM_AGENT
from standfast.base.cib_values import is_true
from standfast.base.primitive_settings import agent_of, parameters_of
from standfast.base.quoting import quoted
from standfast.base.report import Report, Severity, error, warning
from standfast.cib.element_lookup import nvpair_value
from standfast.scheduler.cluster_options import option_value

DLM_DAEMON_AGENTS = ("controld", "dlm")
DLM_CLIENT_AGENTS = ("lvmlockd", "clvm", "clvmd", "o2cb")
DLM_FILESYSTEMS = ("gfs2", "ocfs2")
_MIGRATION_REMEDY = 'follow "Migrate a cluster with DLM" in docs/file-systems.md'


def dlm_primitives(root: Element) -> list[Element]:
    """Return the primitives that run DLM's daemon or depend on it. `root` is a `cib` or `configuration` element."""
    return [primitive for primitive in root.iterfind(".//resources//primitive") if _needs_dlm(primitive)]


def obstacle_to_dlm(root: Element, *, is_on_corosync: bool) -> Report | None:
    """Return an error if DLM cannot work in this cluster, because the engine is not Corosync or fencing is off."""
    if not is_on_corosync:
        why = "its daemon needs the real Corosync"
        return error("crm.dlm", "DLM is not supported on this engine", why, "run on Corosync: docs/engines.md")
    if option_value(root, "fencing-enabled") != "true":
        why = "after a failure, its locks hang until the lost node is fenced"
        remedy = "add a fence device, and set stonith-enabled=true: docs/fencing.md"
        return error("crm.dlm", "DLM is not supported without fencing", why, remedy)
    return None


def dlm_faults(root: Element, is_on_corosync: Callable[[], bool]) -> Iterator[Report]:
    """Yield `obstacle_to_dlm` as an error for DLM's daemon, and as a warning for each resource that depends on it."""
    primitives = dlm_primitives(root)
    if primitives and (obstacle := obstacle_to_dlm(root, is_on_corosync=is_on_corosync())):
        for primitive in primitives:
            severity = Severity.ERROR if _agent_type(primitive) in DLM_DAEMON_AGENTS else Severity.WARNING
            yield obstacle._replace(severity=severity, what=f"{primitive.get('id')}: {obstacle.what}")


def dlm_stop_warning(cib: Element, nodes: Collection[str]) -> Report | None:
    """Return a warning if maintenance would keep DLM's daemon running on one of `nodes` while Corosync stops there."""
    is_everywhere = option_value(cib, "maintenance-mode") == "true"
    kept = [
        node.get("uname", "")
        for node in cib.iterfind("configuration/nodes/node")
        if node.get("uname") in nodes and (is_everywhere or is_true(nvpair_value(node, "maintenance") or ""))
    ]
    if not kept or not dlm_primitives(cib):
        return None
    why = "maintenance keeps dlm_controld running, and it must not lose Corosync"
    return warning("cluster.dlm", f"DLM would have {', '.join(kept)} fenced", why, "end the maintenance first")


def dlm_migration_faults(cib: Element, corosync_users: Collection[str], *, is_on_corosync: bool) -> Iterator[Report]:
    """Yield DLM's findings for a move from Pacemaker. `corosync_users` names the processes that use Corosync."""
    yield from _running_daemon_faults(corosync_users)
    if not dlm_primitives(cib):
        return
    if obstacle := obstacle_to_dlm(cib, is_on_corosync=is_on_corosync):
        keep = "keep Corosync: add `standfast { engine: corosync }` to corosync.conf on every node"
        yield obstacle._replace(code="migrate.dlm", remedy=obstacle.remedy if is_on_corosync else keep)
    else:
        yield warning("migrate.dlm", "DLM starts only if dlm.conf names standfast-dlm-fence", "", _MIGRATION_REMEDY)


def dlm_rollback_faults(cib: Element, corosync_users: Collection[str]) -> Iterator[Report]:
    """Yield DLM's findings for a move back to Pacemaker. `corosync_users` names the processes that use Corosync."""
    yield from _running_daemon_faults(corosync_users)
    for primitive in dlm_primitives(cib):
        if agent_of(primitive) == DLM_AGENT:
            remedy = f"change it to {':'.join(PACEMAKER_DLM_AGENT)}: crm configure edit {quoted(primitive.get('id') or '')}"
            yield error("migrate.dlm", f"Pacemaker has no {':'.join(DLM_AGENT)}", "", remedy)
        elif agent_of(primitive) == PACEMAKER_DLM_AGENT:
            why = "that program is removed with Standfast, so DLM's locks would hang after a failure"
            yield warning("migrate.dlm", "dlm.conf must no longer name standfast-dlm-fence", why, _MIGRATION_REMEDY)


def _running_daemon_faults(corosync_users: Collection[str]) -> Iterator[Report]:
    if "dlm_controld" in corosync_users:
        why = "it would keep a fencing program that no longer works, so its locks would hang after a failure"
        yield error("migrate.dlm", "dlm_controld is running", why, f"stop DLM's clone, and {_MIGRATION_REMEDY}")


def _needs_dlm(primitive: Element) -> bool:
    if _agent_type(primitive) == "Filesystem":
        return parameters_of(primitive).get("fstype") in DLM_FILESYSTEMS
    return _agent_type(primitive) in (*DLM_DAEMON_AGENTS, *DLM_CLIENT_AGENTS)


def _agent_type(primitive: Element) -> str:
    return agent_of(primitive)[2].removesuffix(".service")
