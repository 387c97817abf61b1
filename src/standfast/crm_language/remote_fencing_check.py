"""Warns about remote nodes that a cluster with watchdog fencing cannot fence."""

from __future__ import annotations

from collections.abc import Iterator

from lxml.etree import _Element as Element

from standfast.base.agent_names import FENCE_WATCHDOG, REMOTE_CONNECTION_AGENT
from standfast.base.fencing_configuration import FenceDevice
from standfast.base.primitive_settings import agent_of, fencing_devices, parameters_of
from standfast.base.report import Report, warning
from standfast.fencing.fencing_devices import can_fence


def remote_nodes_without_device_warnings(root: Element) -> Iterator[Report]:
    """Yield a warning for each remote node under `root` that only a watchdog could fence.

    Pacemaker counts on sbd on the remote host, which follows the CIB to learn when it must reset its host. Standfast sends no CIB
    changes to remote hosts, so waiting for that reset would prove nothing.
    """
    devices = [FenceDevice("", agent_of(each)[2], tuple(parameters_of(each).items()), ()) for each in fencing_devices(root)]
    for primitive in root.iterfind(".//resources//primitive"):
        name = primitive.get("id") or ""
        if agent_of(primitive) != REMOTE_CONNECTION_AGENT:
            continue
        if all(device.agent == FENCE_WATCHDOG or can_fence(device, name) is False for device in devices):
            yield warning(
                "crm.unfenced-remote",
                f"nothing can fence the remote node {name}, so its services stay down if it is lost",
                "watchdog fencing covers only the members, even if sbd runs on the remote host",
                f"configure a stonith: resource with pcmk_host_list={name}: docs/remote-nodes.md",
            )
