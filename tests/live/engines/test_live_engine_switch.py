"""The address keeper outlives a stop of the cluster, and so also a switch to another engine."""

from __future__ import annotations

import os

import pytest

from standfast.lab import engine_clusters, lab_network
from standfast.lab.cluster_stacks import online
from standfast.lab.lab_network import Lab, wait_until

pytestmark = [
    pytest.mark.live,
    pytest.mark.slow,
    pytest.mark.skipif(not lab_network.is_possible(), reason="hosts are built out of namespaces"),
]


def test_keeper_that_was_started_for_another_engine_serves_under_the_embedded_one() -> None:
    with Lab(["n1"]) as lab:
        host = lab.hosts["n1"]
        host.write(engine_clusters.KEY_PATH, os.urandom(engine_clusters.KEY_BYTES), 0o400)
        host.write(engine_clusters.CRM_PATH, engine_clusters.CRM.encode())
        host.write(engine_clusters.CONF_PATH, engine_clusters.conf("corosync", lab, ["n1"]).encode())
        host.start(["standfast", "keeper"], lab.folder / "keeper.out")
        wait_until("the keeper listens", lambda: "keeper.sock" in host.type("ls /run/standfast", check=False), 30, 0.1)
        keepers = host.named("sf-keeper")

        host.write(engine_clusters.CONF_PATH, engine_clusters.conf("embedded", lab, ["n1"]).encode())
        for process in ("engine", "manager"):
            host.start(["standfast", process], lab.folder / f"{process}.out")
        wait_until("the node is online", lambda: online(host) == ["n1"], 30, 0.1)
        host.type(f"crm configure load update {engine_clusters.CRM_PATH}")

        wait_until("the address is up", lambda: lab.holders() == ["n1"], 30, 0.1)
        assert host.named("sf-keeper") == keepers != []
