"""`standfast container` makes a pair from variables, as the first process of a pid namespace. tests/packages/ tries the image."""

from __future__ import annotations

import os
import signal
from pathlib import Path

import pytest

from standfast.lab.lab_network import VIP, Host, Lab, wait_until

pytestmark = [pytest.mark.live, pytest.mark.slow]

UP_S = 60
SECOND_IP = "172.16.0.101"
SECOND_ADDRESS = f"primitive second IPaddr2 params ip={SECOND_IP} cidr_netmask=24 op monitor interval=10s"


def start(lab: Lab, host: Host, *variables: str) -> None:
    declaration = ["STANDFAST_NODES=172.16.0.10,172.16.0.20", f"STANDFAST_VIP={VIP}/24", *variables]
    command = ["env", *declaration, "unshare", "--pid", "--fork", "--mount-proc", "standfast", "container"]
    host.start(command, lab.folder / f"{host.name}.out")


def is_reconciling(host: Host) -> bool:
    return "sf-declaration" in host.type("ps -eo comm")


def stop(host: Host) -> int:
    """Send SIGTERM to the container's first process, and return its exit code."""
    (parent,) = host.named("unshare")
    os.kill(int(Path(f"/proc/{parent}/task/{parent}/children").read_text()), signal.SIGTERM)
    return host.daemons[-1].wait(UP_S)


@pytest.mark.long
def test_declared_pair_serves_follows_a_change_and_ignores_an_old_declaration_on_an_empty_volume() -> None:
    with Lab(["one", "two"]) as lab:
        one, two = lab.hosts.values()
        key = os.urandom(256)
        for host in (one, two):
            host.write("/run/secrets/authkey", key, 0o644)
        start(lab, one)
        wait_until("the first host serves without the second", one.holds, UP_S, 0.1)
        start(lab, two)
        wait_until("the second has joined", lambda: "active" in two.type("standfast container --health", check=False), UP_S, 0.2)
        wait_until("both have reconciled", lambda: not any(map(is_reconciling, (one, two))), UP_S, 0.1)

        assert stop(one) == 0
        assert lab.holders() == ["two"]
        one.write("/tmp/more.crm", SECOND_ADDRESS.encode())
        start(lab, one, "STANDFAST_CRM_FILE=/tmp/more.crm")
        wait_until("the second address is up", lambda: lab.holders(SECOND_IP), UP_S, 0.1)

        assert stop(two) == 0
        two.type("rm -rf /var/lib/standfast/* /var/lib/pacemaker/* /etc/corosync/*")
        start(lab, two)
        wait_until("it declines", lambda: "is out of date" in (lab.folder / "two.out").read_text(), UP_S, 0.1)
        assert two.type("standfast container --health") == "active\n"
        assert "the declaration of two is out of date" in one.type("crm doctor", check=False)
        assert (lab.holders(), lab.holders(SECOND_IP)) == (["one"], ["one"])
