"""Options that owners set, and under which all of the checker's rules must hold as they are."""

from __future__ import annotations

PROPERTIES = {
    "batch-limit": "2",
    "node-action-limit": "1",
    "migration-limit": "1",
    "concurrent-fencing": "false",
    "placement-strategy": "balanced",
    "cluster-recheck-interval": "30s",
    "dc-deadtime": "10s",
    "stonith-timeout": "30s",
    "stonith-max-attempts": "3",
}
RESOURCE_DEFAULTS = {"interleave": "true", "ordered": "true", "priority": "10", "failure-timeout": "60s"}
TUNING_OPTIONS = (*PROPERTIES, *RESOURCE_DEFAULTS)


def tuning_objects(names: str) -> list[tuple[str, str]]:
    """Return the section and the XML that set each of the options in `names`, which are joined by "+"."""
    objects = []
    for name in filter(None, names.split("+")):
        section, tag = ("crm_config", "cluster_property_set") if name in PROPERTIES else ("rsc_defaults", "meta_attributes")
        pair = f'<nvpair id="tuning-{name}" name="{name}" value="{(PROPERTIES | RESOURCE_DEFAULTS)[name]}"/>'
        objects.append((section, f'<{tag} id="tuning-{section}">{pair}</{tag}>'))
    return objects
