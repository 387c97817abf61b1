"""What imported notify scripts do beyond keepalived: a failure is shown, and the holder has the last word after a split."""

from __future__ import annotations

import pytest

from standfast.lab.lab_network import is_possible, wait_until
from tests.live.rigs import keepalived_pairs
from tests.live.rigs.keepalived_twins import CALLS, Site, Twin, block

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(300),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.skipif(bool(keepalived_pairs.missing()), reason=keepalived_pairs.missing()),
]


def rented_pair(host: int) -> str:
    lines = ("interface eth0", "virtual_router_id 1", f"priority {110 - 10 * host}", "notify_master /etc/assign")
    return block("vrrp_instance web", *lines, 'notify "/etc/tell all"') + block(
        "vrrp_instance own",
        "interface eth0",
        "virtual_router_id 2",
        f"priority {110 - 10 * host}",
        block("virtual_ipaddress", "172.16.0.100/24"),
    )


def test_route_ends_at_the_holder_after_a_split_and_a_failed_script_is_shown() -> None:
    twin = Twin(Site(rented_pair))
    with twin.lab:
        first, second = twin.hosts.values()
        provider = twin.lab.folder / "assigned"
        for host in (first, second):
            body = f"#!/bin/sh\ntest ! -e /run/outage || {{ echo the API is down; exit 7; }}\nuname -n >>{provider}\n"
            host.write("/etc/assign", body.encode(), 0o755)
        twin.start()
        twin.migrate()
        assert provider.read_text().split() == ["node1"]
        assert "problem" not in first.type("crm doctor").replace("no problem", "")

        twin.lab.part()
        wait_until("both sides have called the provider", lambda: provider.read_text().split() == ["node1", "node2"], 30, 0.5)
        twin.lab.part(healed=True)
        wait_until(
            "the first host has called again", lambda: provider.read_text().split() == ["node1", "node2", "node1"], 30, 0.5
        )
        assert second.read(CALLS).split()[-3] == "BACKUP"

        twin.forget_calls()
        second.type("touch /run/outage")
        first.type("crm cluster stop")
        assert first.read(CALLS) == "all INSTANCE web STOP 100 root\n"
        failure = "the script `/etc/assign` failed: exit code 7 (the API is down)"
        wait_until("the status shows the failure", lambda: failure in second.type("crm status", check=False), 20, 0.5)
        said = second.type("crm doctor", check=False)
        print(second.type("crm status", check=False), said)
        assert failure in said
        second.type("crm resource refresh web-state")
        wait_until("the failure is forgotten", lambda: failure not in second.type("crm status", check=False), 20, 0.5)
        assert second.read(CALLS) == "all INSTANCE web MASTER 90 root\n"
