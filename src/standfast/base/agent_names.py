"""Names of the resource and fence agents that Standfast treats specially: native agents, IP address agents and SBD."""

from __future__ import annotations

import re
from typing import Final

FAILOVER_IP: Final = ("ocf", "heartbeat", "IPaddr2")
"""Class, provider and type of the failover IP agent, which Standfast implements natively in the address keeper."""

UNIT_SUFFIXES = (".service", ".socket", ".mount", ".timer", ".path")
"""The systemd unit types that can be resources (Pacemaker's systemd_unit_extension). A name without a suffix is a service."""

HEALTH_CHECK_AGENT: Final = ("ocf", "standfast", "check")
"""The health check agent. Failover IPs can be configured to avoid nodes on which such a check fails."""

NOTIFY_AGENT: Final = ("ocf", "standfast", "notify")
"""The agent that runs keepalived's notify scripts when a resource comes to a node or leaves it."""

REMOTE_CONNECTION_AGENT: Final = ("ocf", "pacemaker", "remote")
"""The agent that represents the connection to a remote node. Pacemaker's script of that name only prints meta-data."""

DLM_AGENT: Final = ("ocf", "standfast", "controld")
PACEMAKER_DLM_AGENT: Final = ("ocf", "pacemaker", "controld")
"""DLM_AGENT runs in place of this agent, which would start DLM with a fencing program that needs Pacemaker."""

NATIVE_AGENTS: Final = {
    FAILOVER_IP: "standfast.agents.ip",
    HEALTH_CHECK_AGENT: "standfast.agents.check",
    NOTIFY_AGENT: "standfast.agents.notify",
    REMOTE_CONNECTION_AGENT: "standfast.remote",
}
"""Maps each resource agent that is built into Standfast to the Python package that holds its metadata.xml.

Only IPaddr2 also exists as a working shell script. A resource selects that script with the meta-attribute `native=false`.
"""

ADDRESS_AGENTS: Final = ("IPaddr2", "IPaddr", "IPv6addr")
"""Agent types that configure their `ip` or `ipv6addr` parameter as an address of the host they run on."""

ParameterPairs = tuple[tuple[str, str], ...]

SBD_PLUGIN: Final = "external/sbd"
"""The name of cluster-glue's SBD fencing plugin, which SUSE's and Azure's guides use.

For a device with this agent, Standfast runs fence_sbd instead and translates the parameters.
"""
SBD_AGENT: Final = "fence_sbd"
GLUE_AGENT: Final = "fence_legacy"
"""The fence agent that wraps the old stonith plugins of cluster-glue, such as external/ipmi. Pacemaker uses the same name.

The plugin external/sbd is the exception: fence_sbd replaces it.
"""
GLUE_PLUGIN_PARAMETER: Final = "plugin"
_BUILT_IN_GLUE_PLUGINS = frozenset((
    "apcmaster", "apcmastersnmp", "apcsmart", "baytech", "bladehpi", "cyclades", "drac3", "ibmhmc", "ipmilan", "meatware", "null",
    "nw_rpc100s", "rcd_serial", "ribcl", "rps10", "ssh", "suicide", "wti_mpc", "wti_nps",
))  # fmt: skip
_GLUE_SCRIPT_PATTERN = r"(external|rhcs)/[A-Za-z0-9_][A-Za-z0-9_.+-]{0,127}"
OWN_FENCE_AGENTS: Final = ("fence_openstack", SBD_AGENT, GLUE_AGENT)
"""Fence agents that ship with Standfast. They take precedence over agents of the same name in the fence-agents package."""
FENCE_WATCHDOG: Final = "fence_watchdog"
"""The fence agent for watchdog-only fencing, in which a lost node resets itself.

The agent does nothing. Its stonith resource only lists the nodes that may be fenced by their watchdog.
"""
SBD_DISKS_PARAMETER: Final = "devices"
"""The fence_sbd parameter that lists the disks, separated by commas."""
SBD_PLUGIN_DISKS_PARAMETER: Final = "sbd_device"
"""The external/sbd parameter that lists the disks, separated by semicolons."""


def is_cluster_glue_plugin(agent: str) -> bool:
    """Return True if this type of stonith resource is a plugin of cluster-glue, such as external/ipmi or meatware."""
    return agent in _BUILT_IN_GLUE_PLUGINS or re.fullmatch(_GLUE_SCRIPT_PATTERN, agent) is not None


def effective_fence_agent(agent: str) -> str:
    """Return the name of the fence agent to run for a stonith resource of the type `agent`.

    Normally that is `agent` itself. A plugin of cluster-glue is run by fence_legacy, or replaced by fence_sbd.
    """
    if agent == SBD_PLUGIN:
        return SBD_AGENT
    return GLUE_AGENT if is_cluster_glue_plugin(agent) else agent


def translate_glue_plugin_parameters(agent: str, parameters: ParameterPairs) -> ParameterPairs:
    """Translate a fencing device's parameters for the agent that Standfast runs in place of a cluster-glue plugin.

    external/sbd is run as fence_sbd, which names the disks differently and has no `timeout_bypass`. Other plugins are run
    through fence_legacy, which needs the plugin's name as a parameter. For any other agent, nothing changes.
    """
    if not is_cluster_glue_plugin(agent):
        return parameters
    if agent != SBD_PLUGIN:
        return (*(pair for pair in parameters if pair[0] != GLUE_PLUGIN_PARAMETER), (GLUE_PLUGIN_PARAMETER, agent))
    renamed = (
        (SBD_DISKS_PARAMETER, to_fence_sbd_disk_list(value)) if name == SBD_PLUGIN_DISKS_PARAMETER else (name, value)
        for name, value in parameters
    )
    return tuple((name, value) for name, value in renamed if name != "timeout_bypass")


def to_fence_sbd_disk_list(text: str) -> str:
    """Convert a semicolon-separated list of disks to the comma-separated form that fence_sbd expects."""
    return ",".join(part.strip() for part in text.split(";") if part.strip())


def full_unit_name(name: str) -> str:
    """Return the name of the systemd unit that the agent `systemd:name` stands for."""
    return name if name.endswith(UNIT_SUFFIXES) else f"{name}.service"
