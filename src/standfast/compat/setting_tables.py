"""Tables of cluster options, meta-attributes and fencing parameters, with their types, defaults and descriptions.

crmsh and pcs read the tables as the metadata of Pacemaker's daemons (`pacemaker-controld metadata`). Users see them with
`crm_attribute --list-options`. The names are those of Pacemaker 2.1, which all shells use.

Does not own: the effect of an option.
"""

from __future__ import annotations

from typing import NamedTuple

from standfast.base.releases import PACEMAKER_VERSION
from standfast.compat.result_xml import XmlBuilder


class Setting(NamedTuple):
    """The description of one setting.

    `kind` is boolean, select, time, integer, percentage, score or string. `part` is the Pacemaker daemon whose metadata lists
    the setting. `level` is "", "advanced" or "generated" (set by the cluster itself).
    """

    name: str
    part: str
    kind: str
    default: str
    text: str
    choices: tuple[str, ...] = ()
    level: str = ""


CLUSTER_OPTIONS = (
    Setting("dc-version", "controld", "string", "", "The version of the coordinator", level="generated"),
    Setting("cluster-infrastructure", "controld", "string", "corosync", "The cluster layer", level="generated"),
    Setting("cluster-name", "controld", "string", "", "The name of the cluster, from corosync.conf"),
    Setting("dc-deadtime", "controld", "time", "20s", "How long to wait for other nodes at the start"),
    Setting("cluster-recheck-interval", "controld", "time", "15min", "How often to recheck the cluster if nothing has happened"),
    Setting("load-threshold", "controld", "percentage", "80%", "The load of a node above which fewer operations run at a time"),
    Setting("node-action-limit", "controld", "integer", "0", "How many operations may run on a node at a time"),
    Setting("fence-reaction", "controld", "select", "stop", "What a node does that hears of its own fencing", ("stop", "panic")),
    Setting("election-timeout", "controld", "time", "2min", "Has no effect: the coordinator is known at once", level="advanced"),
    Setting("shutdown-escalation", "controld", "time", "20min", "How long a node may take to stop", level="advanced"),
    Setting("join-integration-timeout", "controld", "time", "3min", "Has no effect", level="advanced"),
    Setting("join-finalization-timeout", "controld", "time", "30min", "Has no effect", level="advanced"),
    Setting("transition-delay", "controld", "time", "0s", "Wait this long before each plan", level="advanced"),
    Setting("stonith-watchdog-timeout", "controld", "time", "0", "When a node with a watchdog counts as down"),
    Setting("stonith-max-attempts", "controld", "integer", "10", "How often fencing may fail before it waits for a change"),
    Setting("openstack-cloud", "controld", "string", "", "The name of the cloud in clouds.yaml that the nodes run in"),
    Setting("openstack-mode", "controld", "select", "pairs", "How an address is let through", ("pairs", "exclusive", "fenced")),
    Setting("openstack-allow", "controld", "string", "", "Further addresses that stay allowed on the nodes' ports"),
    Setting("openstack-dvr", "controld", "select", "auto", "Whether the routers are distributed", ("auto", "true", "false")),
    Setting("openstack-id", "controld", "string", "", "The mark of this cluster on its ports", level="generated"),
    Setting("no-quorum-policy", "schedulerd", "select", "stop", "What to do without quorum",
            ("stop", "freeze", "ignore", "demote", "suicide")),
    Setting("symmetric-cluster", "schedulerd", "boolean", "true", "Whether resources may run on any node unless told otherwise"),
    Setting("maintenance-mode", "schedulerd", "boolean", "false", "Leave all resources alone: no start, stop or monitor"),
    Setting("start-failure-is-fatal", "schedulerd", "boolean", "true", "Whether one failed start keeps a resource from the node"),
    Setting("enable-startup-probes", "schedulerd", "boolean", "true", "Whether to look what runs already on a new node"),
    Setting("shutdown-lock", "schedulerd", "boolean", "false", "Whether resources wait for a node that was stopped in order"),
    Setting("shutdown-lock-limit", "schedulerd", "time", "0", "How long they wait; 0 is for ever"),
    Setting("stonith-enabled", "schedulerd", "boolean", "true", "Whether lost nodes are fenced, and those that cannot stop"),
    Setting("stonith-action", "schedulerd", "select", "reboot", "How a node is fenced", ("reboot", "off", "poweroff")),
    Setting("stonith-timeout", "schedulerd", "time", "60s", "How long fencing a node may take"),
    Setting("have-watchdog", "schedulerd", "boolean", "false", "Whether the nodes have a watchdog", level="generated"),
    Setting("concurrent-fencing", "schedulerd", "boolean", "true", "Whether several nodes may be fenced at the same time"),
    Setting("startup-fencing", "schedulerd", "boolean", "true", "Whether to fence nodes never seen", level="advanced"),
    Setting("priority-fencing-delay", "schedulerd", "time", "0", "A head start for the node with the more important resources"),
    Setting("cluster-delay", "schedulerd", "time", "60s", "How long messages and the writing of results may take"),
    Setting("batch-limit", "schedulerd", "integer", "0", "How many operations may run at once in the cluster; 0 means no limit"),
    Setting("migration-limit", "schedulerd", "integer", "-1", "How many live migrations a node does at once; -1 means no limit"),
    Setting("stop-all-resources", "schedulerd", "boolean", "false", "Stop everything"),
    Setting("stop-orphan-resources", "schedulerd", "boolean", "true", "Whether to stop resources that left the configuration"),
    Setting("stop-orphan-actions", "schedulerd", "boolean", "true", "Whether to end monitors that left the configuration"),
    Setting("remove-after-stop", "schedulerd", "boolean", "false", "Has no effect", level="advanced"),
    Setting("pe-error-series-max", "schedulerd", "integer", "-1", "How many scheduler inputs with errors are kept; -1 is all"),
    Setting("pe-warn-series-max", "schedulerd", "integer", "5000", "How many scheduler inputs with warnings are kept"),
    Setting("pe-input-series-max", "schedulerd", "integer", "4000", "How many other scheduler inputs are kept"),
    Setting("node-health-strategy", "schedulerd", "select", "none", "How health attributes of nodes count",
            ("none", "migrate-on-red", "only-green", "progressive", "custom")),
    Setting("node-health-base", "schedulerd", "score", "0", "The score that a node has to begin with (progressive)"),
    Setting("node-health-green", "schedulerd", "score", "0", "The score of a health attribute that is green"),
    Setting("node-health-yellow", "schedulerd", "score", "0", "The score of a health attribute that is yellow"),
    Setting("node-health-red", "schedulerd", "score", "-INFINITY", "The score of a health attribute that is red"),
    Setting("placement-strategy", "schedulerd", "select", "default", "How resources are spread over the nodes",
            ("default", "utilization", "minimal", "balanced")),
    Setting("enable-acl", "based", "boolean", "false", "Whether access rules in the configuration are followed"),
    Setting("cluster-ipc-limit", "based", "integer", "500", "Has no effect: waiting messages have a limit of their own"),
)  # fmt: skip

_NAME_IN_PACEMAKER_3 = {
    "stonith-enabled": "fencing-enabled",
    "stonith-action": "fencing-action",
    "stonith-timeout": "fencing-timeout",
    "stonith-watchdog-timeout": "fencing-watchdog-timeout",
    "stonith-max-attempts": "fencing-max-attempts",
    "fence-reaction": "fencing-reaction",
    "stop-orphan-resources": "stop-removed-resources",
    "stop-orphan-actions": "cancel-removed-actions",
}
"""Maps the cluster options that Pacemaker 3 has renamed to their new names."""

CLUSTER_OPTIONS_FOR_METADATA = (
    *(item._replace(choices=(*item.choices, "fence")) if item.name == "no-quorum-policy" else item for item in CLUSTER_OPTIONS),
    *(item._replace(name=_NAME_IN_PACEMAKER_3[item.name]) for item in CLUSTER_OPTIONS if item.name in _NAME_IN_PACEMAKER_3),
    Setting("node-pending-timeout", "schedulerd", "time", "0", "When to fence a member without a manager; 0 is never"),
    Setting("fence-remote-without-quorum", "schedulerd", "boolean", "false", "Whether remote nodes may be fenced without quorum",
            level="advanced"),
)  # fmt: skip
"""The cluster options that are listed in the metadata for crmsh and pcs, including the names and values of Pacemaker 3. pcs
refuses any option that is not listed.
"""

PRIMITIVE_OPTIONS = (
    Setting("priority", "", "score", "0", "What is stopped last when not everything can run"),
    Setting("critical", "", "boolean", "true", "Whether it may take what it is placed with to another node"),
    Setting("target-role", "", "select", "Started", "The role it should have", ("Stopped", "Started", "Unpromoted", "Promoted")),
    Setting("is-managed", "", "boolean", "true", "Whether the cluster may start and stop it"),
    Setting("maintenance", "", "boolean", "false", "Leave it alone: no start, stop or monitor"),
    Setting("resource-stickiness", "", "score", "", "How much it prefers to stay where it is"),
    Setting("requires", "", "select", "", "What must hold before it may start", ("nothing", "quorum", "fencing", "unfencing")),
    Setting("migration-threshold", "", "score", "INFINITY", "After how many failures it leaves a node; 0 is never"),
    Setting("failure-timeout", "", "time", "0", "After how long failures are forgotten; 0 is never"),
    Setting("multiple-active", "", "select", "stop_start", "What to do when it runs on several nodes",
            ("block", "stop_only", "stop_start", "stop_unexpected")),
    Setting("allow-migrate", "", "boolean", "", "Whether it can move to another node while it runs"),
    Setting("allow-unhealthy-nodes", "", "boolean", "false", "Whether it may run on a node whose health is bad"),
    Setting("container-attribute-target", "", "string", "", "Where a bundle keeps its attributes"),
    Setting("remote-node", "", "string", "", "The name of the guest node that it runs", level="advanced"),
    Setting("remote-addr", "", "string", "", "The address of the guest node", level="advanced"),
    Setting("remote-port", "", "integer", "3121", "The port of the guest node", level="advanced"),
    Setting("remote-connect-timeout", "", "time", "60s", "How long to wait for the guest node", level="advanced"),
    Setting("remote-allow-migrate", "", "boolean", "true", "Whether its connection may move", level="advanced"),
)  # fmt: skip

_FENCE_AGENT_ACTIONS = ("reboot", "off", "on", "list", "monitor", "status")
FENCING_PARAMETERS = (
    Setting("pcmk_host_argument", "fenced", "string", "port", "The parameter that tells the device which node", level="advanced"),
    Setting("pcmk_host_map", "fenced", "string", "", "What the device calls the nodes: node1:5;node2:7,8"),
    Setting("pcmk_host_list", "fenced", "string", "", "The nodes that the device can fence: node1,node2"),
    Setting("pcmk_host_check", "fenced", "select", "", "How it is found out which nodes the device can fence",
            ("dynamic-list", "static-list", "status", "none")),
    Setting("pcmk_delay_max", "fenced", "time", "0s", "Wait up to this long, by chance, before fencing"),
    Setting("pcmk_delay_base", "fenced", "string", "0s", "Wait this long before fencing; for some nodes: node1:0s;node2:10s"),
    Setting("pcmk_action_limit", "fenced", "integer", "1", "How many actions the device may do at a time; -1 means no limit"),
    *(Setting(f"pcmk_{name}_action", "fenced", "string", name, f"What to call instead of {name}", level="advanced")
      for name in _FENCE_AGENT_ACTIONS),
    *(Setting(f"pcmk_{name}_timeout", "fenced", "time", "60s", f"How long {name} may take, instead of stonith-timeout",
              level="advanced") for name in _FENCE_AGENT_ACTIONS),
    *(Setting(f"pcmk_{name}_retries", "fenced", "integer", "2", f"How often {name} is tried at most", level="advanced")
      for name in _FENCE_AGENT_ACTIONS),
)  # fmt: skip
SETTINGS_BY_CATEGORY = {
    "cluster": ("cluster-options", "Options of the whole cluster", CLUSTER_OPTIONS_FOR_METADATA),
    "primitive": ("primitive-meta", "Meta-attributes of resources", PRIMITIVE_OPTIONS),
    "fencing": ("fencing-attributes", "Parameters that every fencing device understands", FENCING_PARAMETERS),
}
"""Maps each category of settings (cluster, primitive, fencing) to (its name in the XML metadata, its title, its settings)."""


def add_settings_metadata(
    tree: XmlBuilder, name: str, title: str, settings: tuple[Setting, ...], *, attributes: bool = True
) -> None:
    """Add the settings to the XML `tree`, in the format of a resource agent's metadata.

    If `attributes` is true, each parameter also gets the XML attributes `advanced` and `generated`. Pacemaker 2.1's schema
    does not allow those two.
    """
    with tree.open("resource-agent", name=name, version=PACEMAKER_VERSION):
        tree.text("version", "1.1")
        tree.text("longdesc", title, lang="en")
        tree.text("shortdesc", title, lang="en")
        with tree.open("parameters"):
            for item in settings:
                flags = {"advanced": str(int(item.level == "advanced")), "generated": str(int(item.level == "generated"))}
                with tree.open("parameter", name=item.name, **(flags if attributes else {})):
                    tree.text("longdesc", item.text, lang="en")
                    tree.text("shortdesc", item.text, lang="en")
                    kind = "integer" if item.kind == "score" else item.kind
                    if item.choices:
                        with tree.open("content", type=kind, default=item.default or None):
                            for choice in item.choices:
                                tree.add_empty_element("option", value=choice)
                    else:
                        tree.add_empty_element("content", type=kind, default=item.default or None)
