"""Advises the fencing that suits this host, from what its firmware says about the machine."""

from __future__ import annotations

from pathlib import Path

from standfast.host.cloud_vendor import DMI_FOLDER, cloud_vendor, dmi_value

IPMI_CLASS_FOLDER = Path("/sys/class/ipmi")
"""The kernel lists a host's management boards here."""
_SBD = "crm cluster init sbd -s DISK, with 1 MiB of a disk that all hosts reach"
_AGENT_BY_CLOUD = {"AWS": "fence_aws", "Azure": "fence_azure_arm", "Google Cloud": "fence_gce"}
_AGENT_BY_DMI_PREFIX = {
    ("product_name", "OpenStack"): "fence_openstack",
    ("sys_vendor", "VMware"): "fence_vmware_rest",
    ("sys_vendor", "oVirt"): "fence_rhevm",
    ("sys_vendor", "Xen"): "fence_xenapi",
    ("sys_vendor", "innotek"): "fence_vbox",
    ("sys_vendor", "QEMU"): "fence_virsh (on Proxmox: fence_pve)",
}


def fitting_fencing(dmi_folder: Path = DMI_FOLDER, ipmi_folder: Path = IPMI_CLASS_FOLDER) -> str:
    """Return the way to fence hosts like this one. SBD works on any host, so it is always named."""
    agent = _fitting_agent(dmi_folder, ipmi_folder)
    return f"a device with {agent} (docs/fencing.md), or {_SBD}" if agent else f"{_SBD} (docs/fencing.md)"


def _fitting_agent(dmi_folder: Path, ipmi_folder: Path) -> str:
    if vendor := cloud_vendor(dmi_folder):
        return _AGENT_BY_CLOUD.get(vendor.name, "")
    for (name, prefix), agent in _AGENT_BY_DMI_PREFIX.items():
        if dmi_value(name, dmi_folder).startswith(prefix):
            return agent
    return "fence_ipmilan" if any(ipmi_folder.glob("ipmi*")) else ""
