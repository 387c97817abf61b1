"""Every reason for which a test may be skipped, with the command that makes those tests run.

A skipped test has not passed. So a run ends with one line for each reason, and `.ci/run` fails on a reason that
is not listed here.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass


@dataclass(frozen=True)
class Lack:
    """Something that tests need and a machine may lack."""

    what: str
    pattern: str
    """Matches the reasons that tests give for this lack."""
    remedy: str
    is_installed_by_ci: bool = False
    """If true, `.ci/run` accepts the skip only on the bare system and in the container."""


def package(what: str, pattern: str, packages: str) -> Lack:
    return Lack(f"{what} is not installed", pattern, f"apt-get install {packages}", is_installed_by_ci=True)


NAMESPACES = Lack(
    "hosts cannot be built from namespaces here",
    r"(out of|network) namespaces",
    "sudo ./run test (in a container: docker run --privileged)",
)
LACKS = (
    Lack("Pacemaker's scheduler cases are missing", r"scheduler cases|Pacemaker's suite", "./run cases PACEMAKER_CHECKOUT"),
    Lack("the earlier releases are not in this clone", r"is not in this clone", "git fetch --unshallow"),
    Lack("these tests need OVN", r"needs OVN", "./run test --openstack --ovn"),
    Lack("these tests need OpenStack", r"--openstack brings up", "./run test --openstack"),
    Lack("boto3 and moto are not installed", r"needs moto", "./run test --all", is_installed_by_ci=True),
    Lack("these tests need virtual machines", r"--machines builds", "./run test --machines"),
    Lack("the packages are not built", r"mmdebstrap and dist/", "./run package --deb", is_installed_by_ci=True),
    NAMESPACES,
    Lack("these tests need root", r"(only|needs?) root|no raw socket|cannot be mounted", "sudo ./run test"),
    Lack("raising a priority is not allowed", r"(real-time|idle) priority", "sudo ./run test, outside a container"),
    Lack("user namespaces are not allowed", r"no user namespaces", "sysctl kernel.unprivileged_userns_clone=1"),
    Lack("there is only one processor", r"two processors", "./run test, on a machine with two"),
    Lack("there is no loop device", r"loop device|wants a block device", "modprobe loop && sudo ./run test"),
    Lack("the kernel cannot filter in bridges", r"no nft in bridges", "modprobe nf_tables"),
    Lack(
        "the kernel lacks bonds, VLANs or VRFs",
        r"no links of the type",
        "./run test tests/live/addresses/test_live_long_networks_uml.py",
    ),
    Lack(
        "the kernel has bonds, VLANs and VRFs",
        r"runs the play itself",
        "./run test tests/live/addresses/test_live_long_networks.py",
    ),
    Lack("cgroups of version 1 are not mounted", r"cgroups, version 1", "boot with systemd.unified_cgroup_hierarchy=0"),
    Lack("this etcd never revokes leases early", r"revokes no leases early", "./run test --all, with Debian 12's etcd-server"),
    Lack("the fault does not exist on this engine", r"has nothing of that kind", "./run test --all -k embedded"),
    package("a C compiler", r"no C compiler", "gcc libc6-dev"),
    package("setpriv", r"setpriv is missing", "util-linux"),
    package("a tool for live hosts", r"live hosts need", "nftables iputils-ping e2fsprogs resource-agents"),
    package("etcd", r"etcd", "etcd-server etcd-client"),
    package("promtool", r"promtool", "prometheus"),
    package("fence-agents", r"fence-agents", "fence-agents"),
    package("resource-agents", r"resource-agents", "resource-agents"),
    package("ClusterLabs' sbd", r"package sbd", "sbd"),
    package("jq", r"needs jq", "jq curl"),
    package("Ansible", r"ansible-playbook", "ansible-core"),
    package("groff", r"groff", "groff-base"),
    package("gpg or dpkg-dev", r"no gpg", "gnupg dpkg-dev"),
    package("openssl", r"openssl", "openssl"),
    package("sshd or sudo", r"sshd", "openssh-server sudo"),
    package("Chromium", r"chromium", "chromium"),
    package("Redis", r"(?i)redis", "redis-server"),
    package("mariadb-backup", r"mariadb-backup", "mariadb-backup"),
    package("keepalived", r"keepalived", "keepalived haproxy"),
    package("spin", r"\bspin\b", "spin gcc"),
    package("nginx", r"nginx", "nginx-light"),
    package("BIRD", r"BIRD", "bird2"),
    package("dnsmasq", r"dnsmasq", "dnsmasq-base busybox"),
    package("fuser or modprobe", r"fuser|modprobe", "psmisc kmod"),
    package("drbdadm", r"drbd-utils", "drbd-utils"),
    package("pgrep", r"pgrep", "procps"),
    package("corosync-qnetd", r"qnetd|pk12util", "corosync-qnetd corosync-qdevice libnss3-tools"),
    package(
        "Pacemaker", r"(?i)pacemaker|crm_simulate|corosync|the originals? |Debian's (crm|pcs)", "pacemaker corosync crmsh pcs"
    ),
)


def lack_of(reason: str) -> Lack | None:
    """Return the listed lack that a test's reason for skipping describes, if there is one."""
    return next((lack for lack in LACKS if re.search(lack.pattern, reason)), None)


def is_accepted(reason: str, machine: str) -> bool:
    """Return True if a skip is acceptable on this kind of machine: "container", "bare" or "complete" in CI, otherwise ""."""
    if not machine:
        return True
    lack = lack_of(reason)
    if lack is None:
        return False
    if lack is NAMESPACES:
        return machine == "container"
    return machine != "complete" or not lack.is_installed_by_ci


def summary(reasons: Iterable[str]) -> list[str]:
    """Return one line for each reason: how many tests were skipped, why, and the command that makes them run."""
    counts: Counter[str] = Counter()
    for reason in reasons:
        lack = lack_of(reason)
        if lack is None:
            counts[f"{reason} (not listed in tests/skips.py)"] += 1
        else:
            counts[f"{lack.what}. To run them: {lack.remedy}"] += 1
    return [f"{count:4} skipped: {line}" for line, count in counts.most_common()]
