"""Unpacks the cluster options and the defaults from the configuration, and sets the flags that follow from them."""

from __future__ import annotations

from lxml import etree

from standfast.base.configuration_reader import RuleContext
from standfast.base.durations import interval_ms
from standfast.base.nvpair_sets import collect_nvpairs
from standfast.base.option_table import PROPERTIES
from standfast.base.renamed_options import NEW_OPTION_NAME_BY_OLD
from standfast.base.report import error, warning
from standfast.scheduler.cluster_model import Cluster
from standfast.scheduler.cluster_options import is_true
from standfast.scheduler.flags_and_policies import QuorumPolicy
from standfast.scheduler.no_quorum_policy import _set_quorum_policy_from_option
from standfast.scheduler.node_health import _set_health_colour_scores

_DEFAULTS = {name: option.default for name, option in PROPERTIES.items() if name not in NEW_OPTION_NAME_BY_OLD}

DEPRECATED_OPTION_HINTS = {
    "enable-startup-probes": " Use a location constraint with resource-discovery=never instead to disable probes where desired.",
    "concurrent-fencing": "",
    "stop-removed-resources": "",
    "cancel-removed-actions": "",
}
"""The deprecated boolean cluster options that a later release will fix to true. Each maps to extra advice for the warning."""


def unpack_options_and_defaults(cluster: Cluster) -> None:
    """Fill `cluster.options` with every known option under its Pacemaker 3 name, and set the flags derived from them."""
    root = cluster.root
    cluster.quorate = is_true(root.get("have-quorum"))
    configuration = root.find("configuration")
    if configuration is not None:
        cluster.rsc_defaults = list(configuration.iterchildren("rsc_defaults"))[:1]
        cluster.op_defaults = list(configuration.iterchildren("op_defaults"))[:1]
        options = configuration.find("crm_config")
        collect_nvpairs(cluster, options, "cluster_property_set", RuleContext(), cluster.raw_options)

    cluster.options.update(_DEFAULTS)
    for name in [name for name in PROPERTIES if name in cluster.raw_options]:
        new_name = NEW_OPTION_NAME_BY_OLD.get(name, name)
        cluster.options[new_name] = _validated_option(
            cluster, new_name, cluster.raw_options.get(new_name, cluster.raw_options[name])
        )

    cluster.unfencing = configuration is not None and _uses_unfencing(configuration)
    _set_option_flags(cluster)
    for name, hint in DEPRECATED_OPTION_HINTS.items():
        if not cluster.boolean_option(name):
            what = f"Support for the {name} cluster property is deprecated and will be removed (and behave as true)"
            cluster.add_report(warning("scheduler.deprecated", f"{what} in a future release.{hint}"))

    _set_quorum_policy_from_option(cluster)
    _set_health_colour_scores(cluster)
    if not cluster.quorate and cluster.policy != QuorumPolicy.IGNORE:
        cluster.add_report(warning("scheduler.no-quorum", "Fencing and resource management disabled due to lack of quorum"))


def _uses_unfencing(configuration: etree._Element) -> bool:
    """Return True if any resource or rsc_defaults provides or requires unfencing.

    Templates, rules and id-refs are not resolved.
    """
    pairs = (*configuration.iterfind("resources//meta_attributes/nvpair"), *configuration.iterfind("rsc_defaults/*/nvpair"))
    return any(pair.get("name") in ("provides", "requires") and pair.get("value") == "unfencing" for pair in pairs)


def _validated_option(cluster: Cluster, name: str, value: str) -> str:
    default = PROPERTIES[name].default
    valid = PROPERTIES[name].canonical(value)
    if valid is not None:
        return valid
    if name == "fencing-watchdog-timeout":  # crm_verify accepts any text here, because only Pacemaker's controller reads it.
        return default
    what = f"Using default value for cluster option '{name}' because '{value}' is invalid"
    cluster.add_report(error("scheduler.option", what, f"it counts as '{default}'" if default else ""))
    return default


def _set_option_flags(cluster: Cluster) -> None:
    cluster.fencing_enabled = cluster.boolean_option("fencing-enabled")
    cluster.have_fencing = cluster.boolean_option("have-watchdog")
    cluster.symmetric = cluster.boolean_option("symmetric-cluster")
    cluster.in_maintenance = cluster.boolean_option("maintenance-mode")
    cluster.stop_all = cluster.boolean_option("stop-all-resources")
    cluster.probe_resources = cluster.boolean_option("enable-startup-probes")
    cluster.startup_fencing = cluster.fencing_enabled and cluster.boolean_option("startup-fencing")
    cluster.stop_removed = cluster.boolean_option("stop-removed-resources")
    cluster.cancel_removed = cluster.boolean_option("cancel-removed-actions")
    cluster.start_failure_fatal = cluster.boolean_option("start-failure-is-fatal")
    cluster.concurrent_fencing = cluster.boolean_option("concurrent-fencing")
    cluster.shutdown_lock = cluster.boolean_option("shutdown-lock")
    cluster.shutdown_lock_ms = interval_ms(cluster.option("shutdown-lock-limit")) if cluster.shutdown_lock else 0
    cluster.node_pending_ms = interval_ms(cluster.option("node-pending-timeout"))
    cluster.fence_remote_without_quorum = cluster.boolean_option("fence-remote-without-quorum")
    cluster.fencing_action = cluster.option("fencing-action")
    if cluster.fencing_action == "poweroff":
        cluster.fencing_action = "off"
        what = "Support for fencing-action of 'poweroff' is deprecated and will be removed in a future release"
        cluster.add_report(warning("scheduler.deprecated", f"{what} (use 'off' instead)"))
