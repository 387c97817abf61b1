"""The table of all cluster properties, resource meta attributes and operation attributes.

The scheduler and the controller take the properties' defaults and types from here. So do the checks at commit, `crm help`, the
metadata that crmsh and pcs read, and docs/reference.md. The facts are those of Pacemaker 2.1.5's daemons and of schema 3.9.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Literal, NamedTuple

from standfast.base.cib_values import INT_MAX, is_false, is_true, parse_int, parse_score
from standfast.base.durations import parse_ms
from standfast.base.renamed_options import NEW_OPTION_NAME_BY_OLD

Kind = Literal["text", "bool", "choice", "time", "wait", "integer", "count", "score", "percentage"]
"""The type of a value. A `wait` is a time, or -1 for automatic. A `count` is a positive integer or INFINITY."""

Level = Literal["", "advanced", "generated"]
"""Lists hide an `advanced` option by default. The cluster itself sets a `generated` one."""


class Option(NamedTuple):
    """An option's description, default and type."""

    summary: str
    default: str = ""
    kind: Kind = "text"
    choices: tuple[str, ...] = ()
    level: Level = ""

    def canonical(self, value: str) -> str | None:
        """Return `value` in its canonical spelling, or None if it is invalid."""
        match self.kind:
            case "bool" if is_true(value):
                return "true"
            case "bool":
                return "false" if is_false(value) else None
            case "choice":
                return next((choice for choice in self.choices if choice.lower() == value.lower()), None)
            case "wait" if value.strip().startswith("-"):
                is_valid = True
            case "time" | "wait":
                is_valid = value.startswith("P") or parse_ms(value) is not None
            case "integer":
                number = parse_int(value)
                is_valid = number is not None and -INT_MAX - 1 <= number <= INT_MAX
            case "count":
                is_valid = (parse_score(value) or 0) > 0
            case "score":
                is_valid = parse_score(value) is not None
            case "percentage":
                is_valid = re.fullmatch(r"\s*\d{1,6}(\.\d+)?\s*%?\s*", value, re.ASCII) is not None
            case "text":
                is_valid = True
        return value if is_valid else None


def _boolean(summary: str, default: str, level: Level = "") -> Option:
    return Option(summary, default, "bool", ("true", "false"), level)


def _choice(summary: str, default: str, choices: str) -> Option:
    return Option(summary, default, "choice", tuple(choices.split()))


def _with_new_names(options: dict[str, Option]) -> dict[str, Option]:
    renamed = {old: new for old, new in NEW_OPTION_NAME_BY_OLD.items() if old in options}
    return options | {new: options[old]._replace(summary=f"Pacemaker 3's name of {old}") for old, new in renamed.items()}


_SCHEDULER_PROPERTIES = {
    "stonith-enabled": _boolean("fence nodes that are lost, before their resources start elsewhere", "true"),
    "no-quorum-policy": _choice("what a partition without quorum does", "stop", "stop freeze ignore demote suicide fence"),
    "lone-boot": _choice("what a host of a pair does if it boots without its peer", "wait", "wait serve"),
    "maintenance-mode": _boolean("leave all resources alone: no start, no stop, no monitor", "false"),
    "symmetric-cluster": _boolean("resources may run on any node unless a constraint says otherwise", "true"),
    "stop-all-resources": _boolean("stop everything", "false"),
    "start-failure-is-fatal": _boolean("a failed start keeps a resource off the node until it is cleaned up", "true"),
    "placement-strategy": _choice(
        "how utilization affects the placement of resources", "default", "default utilization minimal balanced"
    ),
    "stonith-action": _choice("what fencing does to a node", "reboot", "reboot off poweroff"),
    "stonith-timeout": Option("how long a fencing action may take", "60s", "time"),
    "priority-fencing-delay": Option("delay that lets the node with the more important resources win", "0", "time"),
    "concurrent-fencing": _boolean("fence several nodes at once", "true"),
    "startup-fencing": _boolean("fence nodes that were never seen", "true", level="advanced"),
    "fence-remote-without-quorum": _boolean("fence remote nodes without quorum too", "false", level="advanced"),
    "have-watchdog": _boolean("a watchdog is in use (set by the cluster)", "false", level="generated"),
    "enable-startup-probes": _boolean("look for running resources when a node starts", "true"),
    "shutdown-lock": _boolean("resources of a node that was shut down wait for it", "false"),
    "shutdown-lock-limit": Option("the longest time for which shutdown-lock applies", "0", "time"),
    "node-pending-timeout": Option("how long a node may take to join before it is fenced", "0", "time"),
    "node-health-strategy": _choice(
        "what node health attributes do", "none", "none migrate-on-red only-green progressive custom"
    ),
    "node-health-base": Option("score that a node starts with", "0", "score"),
    "node-health-green": Option("score of the value green", "0", "score"),
    "node-health-yellow": Option("score of the value yellow", "0", "score"),
    "node-health-red": Option("score of the value red", "-INFINITY", "score"),
    "batch-limit": Option("actions in progress at once, 0 for as many as the load allows", "0", "integer"),
    "migration-limit": Option("live migrations at once on a node, -1 for no limit", "-1", "integer"),
    "cluster-delay": Option("maximum delay of a message between nodes", "60s", "time"),
    "stop-orphan-resources": _boolean("stop resources that were deleted from the configuration", "true"),
    "stop-orphan-actions": _boolean("cancel monitors that were deleted from the configuration", "true"),
    "remove-after-stop": _boolean("has no effect: Pacemaker 3 has dropped it", "false", level="advanced"),
    "pe-error-series-max": Option("decisions with errors that are kept, -1 for all", "-1", "integer"),
    "pe-warn-series-max": Option("decisions with warnings that are kept", "5000", "integer"),
    "pe-input-series-max": Option("other decisions that are kept", "4000", "integer"),
}
_CONTROLLER_PROPERTIES = {
    "cluster-name": Option("a name for the cluster"),
    "cluster-recheck-interval": Option("how often rules with dates and failure timeouts are rechecked", "15min", "time"),
    "stonith-max-attempts": Option("failed fencing attempts before immediate retries stop", "10", "count"),
    "stonith-watchdog-timeout": Option(
        "after this time a silent node with a watchdog is assumed to be off; -1: automatic", "0", "wait"
    ),
    "fence-reaction": _choice("what a node does if it learns of its own fencing; panic reboots the host", "stop", "stop panic"),
    "node-action-limit": Option("actions at once on a node, 0 for twice its processors", "0", "integer"),
    "load-threshold": Option("CPU load above which fewer actions are started", "80%", "percentage"),
    "dc-deadtime": Option("how long a starting cluster waits for nodes that it has not seen", "20s", "time"),
    "election-timeout": Option("has no effect: the coordinator is chosen without an election", "2min", "time", level="advanced"),
    "join-integration-timeout": Option("has no effect: a node joins in one step", "3min", "time", level="advanced"),
    "join-finalization-timeout": Option("has no effect: a node joins in one step", "30min", "time", level="advanced"),
    "shutdown-escalation": Option(
        "a stopping node leaves after this time, even if resources still run", "20min", "time", level="advanced"
    ),
    "transition-delay": Option("wait this long for further changes before each plan", "0s", "time", level="advanced"),
    "dc-version": Option("the software of the coordinator (set by the cluster)", level="generated"),
    "cluster-infrastructure": Option("the cluster layer (set by the cluster)", level="generated"),
    "last-lrm-refresh": Option("when histories were last cleared (set by the cluster)", level="generated"),
    "openstack-cloud": Option("the name of the cloud in clouds.yaml that the nodes run in"),
    "openstack-mode": _choice("how a failover IP is allowed in Neutron", "pairs", "pairs exclusive fenced"),
    "openstack-allow": Option("further addresses that stay allowed on the nodes' ports"),
    "openstack-dvr": _choice("whether the routers are distributed", "auto", "auto true false"),
    "openstack-id": Option("the id that marks this cluster's ports (set by the cluster)", level="generated"),
}
_CIB_PROPERTIES = {
    "enable-acl": _boolean("enforce access rules (ACLs)", "false"),
    "cluster-ipc-limit": Option("has no effect: waiting messages have a limit of their own", "500", "integer"),
}

PROPERTIES_BY_DAEMON: Mapping[str, Mapping[str, Option]] = {
    "schedulerd": _with_new_names(_SCHEDULER_PROPERTIES),
    "controld": _with_new_names(_CONTROLLER_PROPERTIES),
    "based": _CIB_PROPERTIES,
}
"""The cluster properties, grouped by the Pacemaker daemon whose metadata lists them."""

PROPERTIES: Mapping[str, Option] = {name: option for part in PROPERTIES_BY_DAEMON.values() for name, option in part.items()}

PRIMITIVE_META: Mapping[str, Option] = {
    "target-role": _choice(
        "the state in which the cluster keeps the resource", "Started", "Started Stopped Promoted Unpromoted Master Slave"
    ),
    "is-managed": _boolean("the cluster may start and stop it", "true"),
    "maintenance": _boolean("leave it alone, monitors included", "false"),
    "resource-stickiness": Option("how strongly it prefers to stay where it is", "0", "score"),
    "migration-threshold": Option("after this many failures on a node, the resource moves away", "INFINITY", "score"),
    "failure-timeout": Option("after this time a failure is forgotten; 0 for never", "0", "time"),
    "priority": Option("resources with a lower priority stop first if not all can run", "0", "score"),
    "critical": _boolean("its failure may move the resources that it is colocated with", "true"),
    "requires": _choice("the condition under which the resource may start", "", "nothing quorum fencing unfencing"),
    "lone-boot": _choice("wait: the clone has data, and a host that boots alone does not start it", "serve", "wait serve"),
    "old-data": _choice("wait: a node that has missed data does not serve; the default with lone-boot=serve", "", "wait start"),
    "replication": _choice("built-in: Standfast runs this PostgreSQL or MariaDB, in place of its agent", "", "built-in agent"),
    "replication-key": _choice("lrm://: a database replicates with TLS, by the secret of this name", "", "lrm:// unprotected"),
    "split-brain": _choice(
        "the risk that you accept in a split. With lose-writes, a pair without a third vote or fencing replaces a silent primary",
        "prevent",
        "prevent lose-writes run-twice corrupt-data",
    ),
    "demote-on-dark-link": _boolean("a primary moves with its failover IP if its node no longer reaches the clients", "true"),
    "host-interface": _boolean("a failover IP never sets its interface up, and avoids a node where it is absent", "false"),
    "multiple-active": _choice(
        "what to do if it is active on several nodes", "stop_start", "block stop_only stop_start stop_unexpected"
    ),
    "allow-migrate": _boolean("move it while it runs, if the agent can", "false"),
    "allow-unhealthy-nodes": _boolean("may run on unhealthy nodes", "false"),
    "readiness": _boolean("test on every node whether it could run there", "true"),
    "readiness-validate": _boolean("validate it, or log in to a fence device, without being asked", "false"),
    "readiness-files": Option("more files that must be the same on every node"),
    "readiness-ignore": Option("files that differ between the nodes on purpose, `sockets` or `host-loss`"),
    "readiness-command": Option("a program in /etc/standfast/readiness.d that must succeed on every node"),
    "restart-type": _choice("whether it restarts together with a resource that it is ordered after", "ignore", "ignore restart"),
    "native": _boolean("Standfast's own IPaddr2; false runs the shell agent of that name", "true"),
    "description": Option("free text for people"),
    "provides": Option("unfencing: this fence device also restores a node's access"),
    "container": Option("the resource that it runs in; a failure restarts that resource too"),
    "container-attribute-target": Option("host: agents in a bundle set node attributes on the bundle's host"),
    "remote-node": Option("the name of the guest node that runs in this resource", level="advanced"),
    "remote-addr": Option("address of a guest node, if it is not the node's name", level="advanced"),
    "remote-port": Option("port of a guest node", "3121", "integer", level="advanced"),
    "remote-connect-timeout": Option("how long connecting to a guest node may take", "60s", "time", level="advanced"),
    "remote-allow-migrate": _boolean(
        "the connection to a guest node moves with it, instead of restarting", "false", level="advanced"
    ),
}

RESOURCE_META: Mapping[str, Option] = {
    **PRIMITIVE_META,
    "clone-max": Option("instances in the cluster", "", "integer"),
    "clone-min": Option("instances that must run before others may start", "0", "integer"),
    "clone-node-max": Option("instances on one node", "1", "integer"),
    "globally-unique": _boolean("instances differ from each other", "false"),
    "interleave": _boolean("clones that depend on it wait for the instance on their node only", "false"),
    "notify": _boolean("notify instances of each other's actions", "false"),
    "ordered": _boolean("start one instance after another", "false"),
    "promotable": _boolean("instances can be promoted", "false"),
    "promoted-max": Option("promoted instances in the cluster", "1", "integer"),
    "promoted-node-max": Option("promoted instances on one node", "1", "integer"),
    "master-max": Option("old name of promoted-max", "1", "integer"),
    "master-node-max": Option("old name of promoted-node-max", "1", "integer"),
}

OPERATION_ATTRIBUTES: Mapping[str, Option] = {
    "interval": Option("how often the operation is repeated; 0 for never", "0", "time"),
    "timeout": Option("how long it may take", "20s", "time"),
    "start-delay": Option("how long to wait before the first time", "0", "time"),
    "interval-origin": Option("a date and time from which the intervals are counted"),
    "on-fail": _choice("what to do if it fails", "", "ignore block stop restart standby fence restart-container demote"),
    "role": _choice("only while the resource has this role", "", "Started Stopped Promoted Unpromoted Master Slave"),
    "enabled": _boolean("false disables the operation without deleting it", "true"),
    "record-pending": _boolean("has no effect: an operation in progress is always recorded", "true"),
}
