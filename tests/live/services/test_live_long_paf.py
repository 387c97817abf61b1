"""PostgreSQL under Debian's PAF agent (pgsqlms), configured as in PAF's quick start, while a client writes.

The agent elects the standby with the most data through private node attributes, which it sets in its notifications.
"""

from __future__ import annotations

import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from standfast.lab.lab_network import Host, Lab, is_possible, wait_until
from tests.live.rigs import live_faults, power_switch
from tests.live.rigs.database_cluster import BACK_S, DatabaseCluster
from tests.live.rigs.databases import ADDRESS, POSTGRESQL_CONF, PostgreSQL

AGENT = Path("/usr/lib/ocf/resource.d/heartbeat/pgsqlms")
pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(900),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.skipif(bool(PostgreSQL.missing()), reason=PostgreSQL.missing()),
    pytest.mark.skipif(not AGENT.exists(), reason="pgsqlms is not installed: apt-get install resource-agents-paf"),
]

CONFIGURATION = """
primitive switch stonith:fence_lab params folder={folder} pcmk_host_list="{nodes}"
property stonith-enabled=true no-quorum-policy=stop
rsc_defaults resource-stickiness=10 migration-threshold=5
primitive pgsqld ocf:heartbeat:pgsqlms \\
    params bindir=/usr/lib/postgresql/{version}/bin pgdata=/etc/postgresql/{version}/main \\
        datadir=/var/lib/postgresql/{version}/main pghost=/run/postgresql \\
    op start timeout=60s op stop timeout=60s op promote timeout=30s op demote timeout=120s op notify timeout=60s \\
    op monitor interval=15s timeout=30s role=Promoted op monitor interval=16s timeout=30s role=Unpromoted
clone pgsqld-clone pgsqld meta promotable=true notify=true
primitive pgsql-ip ocf:heartbeat:IPaddr2 params ip={address} cidr_netmask=24 op monitor interval=10s
colocation ip-with-primary inf: pgsql-ip pgsqld-clone:Promoted
order promote-then-ip Mandatory: pgsqld-clone:promote pgsql-ip:start symmetrical=false
order demote-then-ip Mandatory: pgsqld-clone:demote pgsql-ip:stop symmetrical=false
"""


class Paf(PostgreSQL):
    """Three servers. The primary acknowledges a row once any standby has it."""

    names = live_faults.NAMES
    stack = live_faults.ThreeHosts

    def prepare(self, hosts: list[Host]) -> None:
        of = f"{self.version}/main"
        for host in hosts:
            own = f"primary_conninfo = 'host={ADDRESS} application_name={host.name}'\nsynchronous_standby_names = 'ANY 1 (*)'\n"
            host.write(f"/etc/postgresql/{of}/conf.d/replication.conf", POSTGRESQL_CONF + own.encode())
            rules = [f"host replication postgres {address}/32 reject" for address in (ADDRESS, host.address)]
            rules.append("host all,replication postgres 172.16.0.0/24 trust\n")
            host.type(f"cat >> /etc/postgresql/{of}/pg_hba.conf", stdin="\n".join(rules))
            host.type(f"install -d -o postgres -g postgres /run/postgresql; {power_switch.MOUNT}")
            host.write("/usr/sbin/fence_lab", power_switch.AGENT.encode(), 0o755)
        first, *others = hosts
        first.type(f"pg_ctlcluster {self.version} main start")
        first.type("cd /; runuser -u postgres -- psql -c 'set synchronous_commit = local; create table rows (number int)'")
        for host in others:
            host.type(f"{self.copy_from(first.address)} && runuser -u postgres -- touch {of}/standby.signal")
        first.type(f"pg_ctlcluster {self.version} main stop")

    def is_replicating(self, lab: Lab) -> bool:
        return sorted(scores(lab).values()) == [990, 1000, 1001]


def scores(lab: Lab) -> dict[str, int]:
    """Return each host's promotion score. The agent gives the primary 1001, and its standbys 1000 and 990."""
    host = next(iter(lab.hosts.values()))
    return {name: int(host.type(f"crm_attribute -N {name} -n master-pgsqld -G -q -d 0")) for name in lab.hosts}


class PafCluster(DatabaseCluster):
    def run_script(self) -> None:
        self.switch = power_switch.Switch(SimpleNamespace(lab=self.lab), self.lab.folder)
        self._ends.callback(self.switch.close)
        text = CONFIGURATION.format(
            folder=self.lab.folder, nodes=" ".join(self.lab.hosts), version=Paf().version, address=ADDRESS
        )
        self.host().type("crm configure load update -", stdin=text)

    def await_writes_on(self, name: str) -> None:
        wait_until(f"{name} has the address", lambda: name in self.lab.holders(ADDRESS), BACK_S, 0.2)
        since_s = time.monotonic()
        wait_until("the client writes", lambda: self.writer.has_written(since_s), BACK_S, 0.2)


def test_paf_loses_no_acknowledged_row_in_a_switchover_and_a_failover() -> None:
    """In the failover, the standby with the best score lacks rows. The agent must refuse its promotion, and elect the other."""
    with PafCluster(Paf()) as cluster:
        cluster.settle()
        primary = next(name for name in cluster.lab.hosts if name != cluster.primary())
        since_s = time.monotonic()
        cluster.host().type(f"crm_resource --move --promoted -r pgsqld-clone -N {primary}")
        cluster.await_writes_on(primary)
        cluster.host().type("crm resource clear pgsqld-clone")
        cluster.settle()
        assert cluster.primary() == primary
        assert "Failed" not in cluster.host().type("crm_mon -1")
        print(f"switchover: no writes for {cluster.writer.longest_gap_s(since_s):.1f} s")

        ranks = scores(cluster.lab)
        complete, favourite, _ = sorted(ranks, key=ranks.__getitem__)
        cluster.host(primary).type(f"ip rule add to {cluster.host(favourite).address} ipproto tcp sport 5432 blackhole")
        cluster.await_writes_on(primary)
        since_s = time.monotonic()
        cluster.lab.cut(primary)
        cluster.await_writes_on(complete)
        print(f"failover: no writes for {cluster.writer.longest_gap_s(since_s):.1f} s")

        assert f"{complete} is the best candidate" in cluster.host(complete).type("crm_mon -1")
        assert list(cluster.switch.thrown_s) == [primary]
        assert cluster.writer.lost() == []
