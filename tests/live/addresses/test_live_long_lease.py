"""The lease on live hosts: it leaves other programs in peace, and it ends without any help."""

from __future__ import annotations

import signal
import time
from datetime import datetime
from itertools import pairwise

import pytest

from standfast.lab import engine_clusters
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import VIP, Lab, wait_until
from standfast.lab.outage_measurements import NAMES
from tests.live.rigs.durations import holds_for

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timed]

VIP6 = "fd00::100"
ADDRESSES = f"""property stonith-enabled=false no-quorum-policy=ignore
primitive four IPaddr2 params ip={VIP} cidr_netmask=24
primitive six IPaddr2 params ip={VIP6} cidr_netmask=64 nic=eth0
colocation together inf: six four
"""
SERVICE = "primitive service Dummy params state=/run/service\n"
PACEMAKERS_TAKEOVER_S = 9.2
"""From a frozen holder, as in docs/development/figures.md."""


@pytest.mark.parametrize(("crm", "lifetime_s"), [(ADDRESSES, 5), (ADDRESSES + SERVICE, 8)], ids=["fast", "patient"])
def test_renewals_pause_long_enough_for_ntpd_and_a_frozen_holder_is_gone_before_its_successor_comes(crm, lifetime_s):
    with Lab(list(NAMES)) as lab:
        stack = Standfast(lab)
        stack.prepare()
        lab.hosts[NAMES[0]].write(engine_clusters.CRM_PATH, crm.encode())
        stack.boot()
        stack.configure()
        wait_until("both addresses are up", lambda: lab.holders() == lab.holders(VIP6) != [], 30)
        standby, holder = sorted(lab.hosts.values(), key=lambda host: host.holds())
        watches = lab.watch(), lab.watch(VIP6)
        holds_for("the cluster is idle, so that the renewals find their pace", 4)

        events = holder.type("timeout 8 ip -ts -o monitor address", check=False).splitlines()
        times_s = [datetime.fromisoformat(line[1:].partition("]")[0]).timestamp() for line in events]
        pauses_s = [later - earlier for earlier, later in pairwise(times_s) if later - earlier > 0.1]
        assert pauses_s, events
        assert min(pauses_s) > 2.5, events
        assert all(f"valid_lft {lifetime_s}sec" in line for line in events), events

        just_renewed = f"valid_lft {lifetime_s}sec"  # The worst moment for a freeze.
        wait_until("a renewal is due", lambda: just_renewed not in holder.type(f"ip address show to {VIP}"), 5)
        wait_until("it is renewed", lambda: just_renewed in holder.type(f"ip address show to {VIP}"), 5)
        frozen_s = time.monotonic()
        holder.signal_all(signal.SIGSTOP)
        wait_until("the standby has both", lambda: standby.holds() and standby.holds(VIP6), PACEMAKERS_TAKEOVER_S)
        print(f"measured takeover_s: {time.monotonic() - frozen_s:.2f}")
        holder.signal_all(signal.SIGCONT)
        holds_for("no address has two holders", 1, lambda: [watch.two_holders_s(frozen_s) for watch in watches] == [0, 0])
