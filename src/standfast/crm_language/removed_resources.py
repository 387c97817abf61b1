"""Finds the resources that a change of the configuration deletes, and that the cluster therefore stops."""

from __future__ import annotations

from standfast.base.agent_names import FAILOVER_IP
from standfast.crm_language.configuration import ConfigObject, Configuration
from standfast.crm_language.grammar_tables import RESOURCE_KEYWORDS


def removed_resources(before: Configuration, after: Configuration) -> dict[str, ConfigObject]:
    """Return the resources that are deleted or renamed between the two configurations, by id.

    A renamed failover IP is omitted, because unlike other resources it keeps running under its new name.
    """
    old, new = (
        {item.ident: item for item in configuration.objects() if item.keyword in RESOURCE_KEYWORDS}
        for configuration in (before, after)
    )
    kept = {_failover_ip_address_of(item) for item in new.values()} - {""}
    return {ident: item for ident, item in old.items() if ident not in new and _failover_ip_address_of(item) not in kept}


def _failover_ip_address_of(item: ConfigObject) -> str:
    """Return the resource's IP address if it is a failover IP, otherwise ""."""
    if item.element.get("type") != FAILOVER_IP[2]:
        return ""
    pairs = item.element.iterfind("instance_attributes/nvpair[@name='ip']")
    return next((pair.get("value") or "" for pair in pairs), "")
