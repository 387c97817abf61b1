"""Options that owners set, and under which all of the checker's rules must hold as they are."""

from __future__ import annotations

TUNING_OPTIONS = {
    "batch-limit": ("crm_config", "2"),
    "node-action-limit": ("crm_config", "1"),
    "migration-limit": ("crm_config", "1"),
    "concurrent-fencing": ("crm_config", "false"),
    "placement-strategy": ("crm_config", "balanced"),
    "cluster-recheck-interval": ("crm_config", "30s"),
    "dc-deadtime": ("crm_config", "10s"),
    "stonith-timeout": ("crm_config", "30s"),
    "stonith-max-attempts": ("crm_config", "3"),
    "interleave": ("rsc_defaults", "true"),
    "ordered": ("rsc_defaults", "true"),
    "priority": ("rsc_defaults", "10"),
    "failure-timeout": ("rsc_defaults", "60s"),
}
"""The section and the value of each option that matters on an ordinary day."""
STORM_OPTIONS = {
    "stonith-action": ("crm_config", "off"),
    "fence-reaction": ("crm_config", "panic"),
    "node-pending-timeout": ("crm_config", "120s"),
    "shutdown-escalation": ("crm_config", "5min"),
    "transition-delay": ("crm_config", "50ms"),
    "multiple-active": ("rsc_defaults", "stop_unexpected"),
    "restart-type": ("rsc_defaults", "restart"),
    "critical": ("rsc_defaults", "false"),
    "clone-min": ("rsc_defaults", "1"),
    "start-delay": ("op_defaults", "20ms"),
}
"""These matter after a failed agent, a second copy or a false fencing, which mainly storms have."""


def tuning_objects(names: str) -> list[tuple[str, str]]:
    """Return the section and the XML that set each of the options in `names`, which are joined by "+"."""
    objects = []
    for name in filter(None, names.split("+")):
        section, value = (TUNING_OPTIONS | STORM_OPTIONS)[name]
        tag = "cluster_property_set" if section == "crm_config" else "meta_attributes"
        pair = f'<nvpair id="tuning-{name}" name="{name}" value="{value}"/>'
        objects.append((section, f'<{tag} id="tuning-{section}">{pair}</{tag}>'))
    return objects
