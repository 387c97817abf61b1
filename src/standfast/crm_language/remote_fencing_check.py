"""Warns about remote nodes that a cluster with watchdog fencing cannot fence."""

from __future__ import annotations

from collections.abc import Iterator

from lxml.etree import _Element as Element

from standfast.base.agent_names import FENCE_WATCHDOG, REMOTE_CONNECTION_AGENT
from standfast.base.fencing_configuration import FenceDevice
from standfast.base.primitive_settings import agent_of, fencing_devices, parameters_of
from standfast.base.report import Report, warning
from standfast.cib.element_lookup import nvpair_value
from standfast.fencing.fencing_devices import can_fence
from standfast.fencing.watchdog_fencing import WATCHDOG_RESET_TIME_ATTRIBUTE


def remote_nodes_without_device_warnings(root: Element) -> Iterator[Report]:
    """Yield a warning for each remote node under `root` that has no fence device, and whose watcher has reported no reset time.

    Pacemaker counts on the package sbd on any remote host. Standfast waits only for a watchdog that it knows to be armed.
    """
    nodes = root.iterfind(".//nodes/node")
    guarded = {node.get("uname") for node in nodes if nvpair_value(node, WATCHDOG_RESET_TIME_ATTRIBUTE)}
    devices = [FenceDevice("", agent_of(each)[2], tuple(parameters_of(each).items()), ()) for each in fencing_devices(root)]
    for primitive in root.iterfind(".//resources//primitive"):
        name = primitive.get("id") or ""
        if agent_of(primitive) != REMOTE_CONNECTION_AGENT or name in guarded:
            continue
        if all(device.agent == FENCE_WATCHDOG or can_fence(device, name) is False for device in devices):
            yield warning(
                "crm.unfenced-remote",
                f"nothing can fence the remote node {name}, so its services stay down if it is lost",
                "its host has not reported a watchdog, which needs Standfast's own remote daemon and watcher",
                f"set up the watchdog there, or a stonith: resource with pcmk_host_list={name}: docs/remote-nodes.md",
            )
