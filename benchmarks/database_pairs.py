"""The synchronous pairs that `./run bench databases` compares, each on hosts of its own."""

from __future__ import annotations

from tests.live.data_faults.cluster import START_S, Cluster, on_each
from tests.live.data_faults.machines import Machine
from tests.live.data_faults.owner import Owner
from tests.live.data_faults.player import Log

TUNED_SILENCE_MS = 1000

_ETCD = """\
ETCD_NAME={name}
ETCD_LISTEN_PEER_URLS=http://{address}:2380
ETCD_LISTEN_CLIENT_URLS=http://{address}:2379
ETCD_INITIAL_ADVERTISE_PEER_URLS=http://{address}:2380
ETCD_ADVERTISE_CLIENT_URLS=http://{address}:2379
ETCD_INITIAL_CLUSTER={members}
"""
_PATRONI = """\
scope: pg
name: {name}
restapi: {{listen: '0.0.0.0:8008', connect_address: '{address}:8008'}}
etcd3: {{hosts: '{endpoints}'}}
bootstrap:
  dcs: {{synchronous_mode: true, postgresql: {{use_pg_rewind: true, parameters: {{wal_log_hints: 'on', wal_keep_size: 8GB}}}}}}
  pg_hba: ['host all,replication all 172.16.0.0/24 trust', 'host all,replication all 127.0.0.1/32 trust', 'local all all trust']
postgresql:
  listen: '0.0.0.0:5432'
  connect_address: '{address}:5432'
  data_dir: /var/lib/postgresql/patroni
  bin_dir: {binaries}
  parameters: {{unix_socket_directories: /var/run/postgresql}}
  authentication: {{superuser: {{username: postgres, password: x}}, replication: {{username: repl, password: x}}}}
watchdog: {{mode: 'off'}}
"""
_PATRONICTL = "patronictl -c /etc/patroni/config.yml"
_BY_HAND = """set -e; cd /etc/postgresql/*/main; version=$(basename "${PWD%/main}"); data=/var/lib/postgresql/$version/main
printf "listen_addresses = '*'\\nsynchronous_standby_names = '*'\\n" > conf.d/pair.conf
echo 'host all,replication all 172.16.0.0/24 trust' >> pg_hba.conf
"""


class Pair(Cluster):
    """Standfast with a witness, set up as docs/databases.md says."""

    def take_back(self, log: Log) -> int:
        """Wait until both servers are in sync again, and return the number of new copies that this took."""
        owner = Owner(self, log)
        if problem := owner.make_whole():
            raise RuntimeError(f"the pair does not become whole: {problem}")
        return owner.rebuilds

    def switch_over(self, primary: Machine, replica: Machine) -> None:
        primary.must(self.guide.switchover(replica.name))

    def tune(self) -> None:
        """Shorten the timeouts as far as the product's manual goes."""
        self.set_silence(TUNED_SILENCE_MS)
        self.waits.sleep(15)  # A takeover keeps to the former timeout until the last lease under it has ended.


class _PairWithoutAddress(Pair):
    """Its clients try both servers."""

    def primary(self) -> Machine | None:
        ask = "runuser -u postgres -- psql -h /var/run/postgresql -Atc 'select pg_is_in_recovery()'"
        return next((host for host in self.servers if host.type(ask, is_logged=False).output == "f\n"), None)

    def address(self) -> str:
        return (self.primary() or self.servers[0]).address

    def take_back(self, log: Log) -> int:  # noqa: ARG002
        self.wait_until_whole()
        return 0


class PatroniPair(_PairWithoutAddress):
    """Patroni in its synchronous mode, with etcd on all three hosts."""

    def create(self, silence_ms: int = 0) -> None:  # noqa: ARG002
        machines = self.site.machines
        on_each(machines, Machine.wait_until_up)
        (binaries,) = (path.relative_to(machines[0].root) for path in machines[0].root.glob("usr/lib/postgresql/*/bin"))
        members = ",".join(f"{host.name}=http://{host.address}:2380" for host in machines)
        endpoints = ",".join(f"{host.address}:2379" for host in machines)
        for host in machines:
            names = {"name": host.name, "address": host.address}
            host.write("/etc/default/etcd", _ETCD.format(**names, members=members))
            host.write("/etc/patroni/config.yml", _PATRONI.format(**names, endpoints=endpoints, binaries=f"/{binaries}"))
        on_each(machines, lambda host: host.must("SYSTEMCTL_SKIP_SYSV=1 systemctl enable --now etcd"))
        on_each(self.servers, lambda host: host.must("SYSTEMCTL_SKIP_SYSV=1 systemctl enable --now patroni"))
        self.start_clients([host.address for host in self.servers])

    def take_back(self, log: Log) -> int:
        """Patroni records a synchronous replica one loop after the server has it."""
        super().take_back(log)
        listing = f"{_PATRONICTL} list"
        self.waits.until("Patroni lists the replica", START_S, lambda: "Sync Standby" in self.servers[0].type(listing).output)
        return 0

    def switch_over(self, primary: Machine, replica: Machine) -> None:
        primary.must(f"{_PATRONICTL} switchover --leader {primary.name} --candidate {replica.name} --force")

    def tune(self) -> None:
        """These are the minimums in "Dynamic Configuration Settings" of its manual. They take effect with its next loop."""
        self.servers[0].must(f"{_PATRONICTL} edit-config --force -s ttl=20 -s loop_wait=1 -s retry_timeout=3")
        self.waits.sleep(12)


class HandMadePair(_PairWithoutAddress):
    """Debian's PostgreSQL with a synchronous replica, and nothing that looks after it."""

    def create(self, silence_ms: int = 0) -> None:  # noqa: ARG002
        primary, replica = self.servers
        on_each(self.servers, Machine.wait_until_up)
        primary.must(f"{_BY_HAND}pg_ctlcluster $version main start")
        copy = f"runuser -u postgres -- pg_basebackup -h {primary.address} -D $data -R -c fast"
        replica.must(f"{_BY_HAND}rm -r $data; {copy}; pg_ctlcluster $version main start")
        self.start_clients([primary.address])
