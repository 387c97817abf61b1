"""Validates and parses an operation's on-fail policy, and derives the resource's role after a failure."""

from __future__ import annotations

from lxml import etree

from standfast.base.durations import interval_ms
from standfast.base.report import error
from standfast.scheduler.cluster_model import Cluster, Resource
from standfast.scheduler.cluster_options import Role, parse_bool, parse_role
from standfast.scheduler.flags_and_policies import OnFail


def _is_promoted_role_monitor(op: etree._Element) -> bool:
    return op.get("name") == "monitor" and parse_role(op.get("role")) == Role.PROMOTED and interval_ms(op.get("interval")) > 0


ON_FAIL_BY_NAME = {
    "block": OnFail.BLOCK,
    "standby": OnFail.STANDBY,
    "ignore": OnFail.IGNORE,
    "nothing": OnFail.IGNORE,
    "migrate": OnFail.BAN,
    "stop": OnFail.STOP,
    "restart": OnFail.RESTART,
    "demote": OnFail.DEMOTE,
}


def _replace_disallowed_on_fail(
    cluster: Cluster, rsc: Resource, task: str, config: etree._Element | None, meta: dict[str, str]
) -> None:
    """Remove or replace the on-fail value in `meta` if it is not allowed for this operation."""
    value = meta.get("on-fail")
    lowered = (value or "").lower()
    if task == "stop" and lowered in ("standby", "demote", "stop"):
        _report_disallowed_on_fail(cluster, rsc, "stop", value, "stop")
        meta.pop("on-fail", None)
    elif task == "demote" and value is None:
        for op in rsc.ops_xml:
            other = op.get("on-fail")
            if other is None or not _is_promoted_role_monitor(op) or parse_bool(op.get("enabled")) is False:
                continue
            if other.lower() != "demote":
                meta["on-fail"] = other
    elif task == "lrm_delete" and lowered != "ignore":
        meta["on-fail"] = "ignore"
    elif lowered == "demote" and config is not None and config.get("name") != "promote" and not _is_promoted_role_monitor(config):
        _report_disallowed_on_fail(cluster, rsc, config.get("name") or "", "demote", "it")
        meta.pop("on-fail", None)

    if "on-fail" in meta:
        _report_invalid_on_fail(cluster, rsc, task, meta["on-fail"])


def _report_invalid_on_fail(cluster: Cluster, rsc: Resource, task: str, value: str) -> None:
    """Report an error if on-fail has an unknown value, or is "fence" while fencing is disabled."""
    lowered = value.lower()
    if lowered == "fence" and not cluster.fencing_enabled:
        what = f"Resetting 'on-fail' for {task} of {rsc.id} to 'stop' because 'fence' is not valid when fencing is disabled"
        remedy = "configure a fencing device and set fencing-enabled=true, or choose another on-fail"
        cluster.add_report(error("scheduler.on-fail", what, remedy=remedy, where=rsc.id))
    elif lowered not in ON_FAIL_BY_NAME and lowered not in ("fence", "restart-container"):
        what = f"Using default 'on-fail' for {task} of {rsc.id} because '{value}' is not valid"
        cluster.add_report(error("scheduler.on-fail", what, where=rsc.id))


def _report_disallowed_on_fail(cluster: Cluster, rsc: Resource, task: str, value: str | None, disallowed_for: str) -> None:
    what = (
        f"Resetting 'on-fail' for {rsc.id} {task} action to default value because '{value}' is not allowed for {disallowed_for}"
    )
    cluster.add_report(error("scheduler.on-fail", what, where=rsc.id))


def parse_on_fail(cluster: Cluster, rsc: Resource, task: str, interval: int, value: str | None) -> OnFail:
    """Return the operation's effective on-fail policy. The default depends on the task and on whether fencing is enabled."""
    lowered = (value or "").lower()
    # If `rsc` is the connection to a Pacemaker Remote node, find that node.
    # A failure of an established connection must fence the node, but a failed probe or start must not.
    behind = cluster.find_node(rsc.id) if rsc.connection else None
    resets = behind is not None and behind.is_remote and task != "start" and not (task == "monitor" and interval == 0)
    if resets and not rsc.managed:
        return OnFail.RESTART_CONTAINER if rsc.launcher is not None else OnFail.STOP
    if lowered in ON_FAIL_BY_NAME:
        return ON_FAIL_BY_NAME[lowered]
    if lowered == "fence":
        return OnFail.FENCE if cluster.fencing_enabled else OnFail.STOP
    if rsc.launcher is not None:
        return OnFail.RESTART_CONTAINER
    if resets:
        return OnFail.RESET_REMOTE
    if task == "stop":
        return OnFail.FENCE if cluster.fencing_enabled else OnFail.BLOCK
    return OnFail.RESTART


def role_after_failure(rsc: Resource, task: str, on_fail: OnFail) -> Role:
    """Return the role that a resource should have after `task` has failed."""
    if on_fail == OnFail.STOP or (on_fail == OnFail.RESET_REMOTE and rsc.reconnect_ms):
        return Role.STOPPED
    return Role.UNPROMOTED if task == "promote" else Role.STARTED
