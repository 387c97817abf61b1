"""A roll patches and reboots the hosts of a database pair while clients write (docs/operations.md)."""

from __future__ import annotations

import time
from functools import partial

import pytest

from tests.live.data_faults import test_live_long_written_histories
from tests.live.data_faults.machines import Machine
from tests.live.data_faults.test_live_long_database_agents import assert_nothing_is_lost, pair_with_witness

pytestmark = test_live_long_written_histories.pytestmark

HOOK = "#!/bin/sh -e\necho ran >> /root/hook-runs\n"
TURN_S = 200.0


@pytest.mark.parametrize("database", ["postgresql", "mariadb"])
def test_a_roll_reboots_the_replica_first_and_switches_over_once(database: str) -> None:
    with pair_with_witness(database, f"{database}-roll") as (cluster, primary, replica):
        holders = [primary]

        def is_off(host: Machine) -> bool:
            """Also note each move of the address."""
            if (holder := cluster.primary()) not in (None, holders[-1]):
                holders.append(holder)
            return not host.is_on

        for host in cluster.servers:
            host.write("/etc/standfast/roll-hook", HOOK, 0o755)
        replica.must("crm cluster roll --plan --reboot && systemd-run crm cluster roll --reboot --yes")
        for host, other in ((replica, primary), (primary, replica)):
            cluster.waits.until(f"{host.name} reboots", TURN_S, partial(is_off, host))
            cluster.waits.until("the other host serves alone", TURN_S, partial(cluster.has_served, time.monotonic()))
            assert cluster.primary() is other
            cluster.site.boot(host)
        replica.must("crm cluster roll resume && crm doctor")

        assert (holders, cluster.primary()) == ([primary, replica], replica)
        assert [host.must("cat /root/hook-runs") for host in cluster.servers] == ["ran\n", "ran\n"]
        assert_nothing_is_lost(cluster)
