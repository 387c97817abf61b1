"""Plays the steps of docs/containers.md for a Kubernetes static pod, with the pod's own variables and without Kubernetes."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest
import yaml

from standfast.lab.cluster_stacks import wait_for_cluster
from standfast.lab.lab_network import VIP, Host, Lab, wait_until

pytestmark = [pytest.mark.live, pytest.mark.slow]

POD = Path(__file__).parents[3] / "packaging/container/static-pod.yml"
UP_S = 90


def replace_pod(lab: Lab, host: Host, further_nodes: list[Host]) -> None:
    """Start the pod as the kubelet does after an edit of its file, which lists these nodes after the first one."""
    for parent in host.named("unshare"):
        os.kill(int(Path(f"/proc/{parent}/task/{parent}/children").read_text()), signal.SIGTERM)
        host.daemons[-1].wait(UP_S)
    variables = {each["name"]: each["value"] for each in yaml.safe_load(POD.read_text())["spec"]["containers"][0]["env"]}
    variables["STANDFAST_VIP"] = variables["STANDFAST_VIP"].replace("10.0.0.100", VIP)
    first = variables["STANDFAST_NODES"].replace("10.0.0.1", "172.16.0.10")
    variables["STANDFAST_NODES"] = ",".join([first, *(each.address for each in further_nodes)])
    words = [f"{name}={value}" for name, value in variables.items()]
    host.start(["env", *words, "unshare", "--pid", "--fork", "--mount-proc", "standfast", "container"], lab.folder / host.name)


def test_first_pod_serves_alone_and_the_others_are_added_one_by_one() -> None:
    with Lab(["cp1", "cp2", "cp3"]) as lab:
        first, second, third = hosts = list(lab.hosts.values())
        key = os.urandom(256)
        for host in hosts:
            host.write("/run/secrets/authkey", key, 0o400)

        def is_listed(host: Host) -> bool:
            return host.address in first.read("/etc/corosync/corosync.conf") and len(lab.holders()) == 1

        replace_pod(lab, first, [])
        wait_until("the first pod serves before there is an API server", first.holds, UP_S, 0.2)
        replace_pod(lab, first, [second])
        wait_until("the address answers without the second pod", lambda: is_listed(second), UP_S, 0.2)
        replace_pod(lab, second, [second])
        wait_for_cluster([first, second])

        replace_pod(lab, first, [second, third])
        wait_until("the address answers without the third pod", lambda: is_listed(third), UP_S, 0.2)
        for host in (third, second):
            replace_pod(lab, host, [second, third])
        wait_for_cluster(hosts)
        (holder,) = lab.holders()
        lab.cut_power(holder)
        wait_until("another pod serves", lambda: any(host.holds() for host in hosts if host.name != holder), UP_S, 0.2)
