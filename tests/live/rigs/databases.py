"""Database servers on the hosts of a lab, run by Debian's agents, and a client that writes through their failover IP.

The manual preparation follows docs/databases.md. The cluster is configured by `crm script run`.
"""

from __future__ import annotations

import itertools
import json
import re
import shlex
import shutil
import subprocess
import threading
import time
from dataclasses import dataclass
from pathlib import Path

from standfast.lab import engine_clusters
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import Host, Lab, wait_until
from tests.live.rigs import live_faults

ADDRESS = "172.16.0.110"
TRY_S = "2"
"""How long one attempt of the client may take."""
UNDER_WAY = 3
"""The most writes that asynchronous replication can lag behind. The client writes serially, so more would be a real loss."""
TABLE_SQL = "create table app.t (number int);"
RABBITMQ_SCRIPT = Path(__file__).with_name("withdrawn_rabbitmq_script.yml")


class Database:
    """A kind of database server. `name` is the name of both its crm script and its resource."""

    name = ""
    program = ""
    process = ""
    """The name of the server's processes, as ps shows it."""
    package = ""
    script = ""
    names: tuple[str, ...] = engine_clusters.NAMES
    """The names of the hosts that run the database."""
    stack: type[Standfast] = Standfast
    monitor_s = 5.0
    """The interval of the primary's monitor."""
    can_be_rebuilt = False
    """True if `crm database rebuild` works for this database."""
    may_lose = 0
    """How many acknowledged writes may be lost with a host. Asynchronous replication loses the writes that are in transit."""

    @classmethod
    def missing(cls) -> str:
        """Return why this database cannot run on this machine, or "" if it can."""
        found = shutil.which(cls.program, path="/usr/sbin:/usr/bin") or any(Path("/").glob(cls.program.lstrip("/")))
        return "" if found else f"{cls.program} is not installed: apt-get install {cls.package}"

    def prepare(self, hosts: list[Host]) -> None:
        """Create the configuration and data on all hosts, and leave the servers stopped."""
        raise NotImplementedError

    def repair(self, host: Host, primary: str) -> None:
        """Repair a lost primary by hand, as under Pacemaker. Do nothing if the agent repairs the host itself."""

    def release(self, host: Host) -> None:
        """Do the manual step that the former primary needs after a planned switchover under Pacemaker."""

    def write(self, number: int) -> list[str]:
        """Return the command that stores a number. The command succeeds once the server has acknowledged the write."""
        raise NotImplementedError

    def read(self) -> list[str]:
        """Return the command that prints all stored numbers."""
        raise NotImplementedError

    def is_replicating(self, lab: Lab) -> bool:
        """Return True if the replica has caught up with the primary and receives new writes."""
        raise NotImplementedError


class Redis(Database):
    """Redis with one primary and asynchronous replicas. tests/live/data_faults plays it with the cluster's password and TLS."""

    name = "redis"
    program = "redis-server"
    process = "redis-server"
    package = "redis-server"
    script = f"redis id=redis replication=unprotected virtual-ip:ip={ADDRESS}"
    may_lose = UNDER_WAY

    def prepare(self, hosts: list[Host]) -> None:
        """Open Debian's configuration to the network, and make Redis log each write to a file before acknowledging it."""
        settings = {"bind": "0.0.0.0", "protected-mode": "no", "appendonly": "yes"}
        edit = "; ".join(f"s/^{name} .*/{name} {value}/" for name, value in settings.items())
        for host in hosts:
            host.type(f"sed -i '{edit}' /etc/redis/redis.conf")

    def write(self, number: int) -> list[str]:
        return ["redis-cli", "-e", "-h", ADDRESS, "sadd", "rows", str(number)]

    def read(self) -> list[str]:
        return ["redis-cli", "-h", ADDRESS, "smembers", "rows"]

    def is_replicating(self, lab: Lab) -> bool:
        """Return True if the primary reports an online replica."""
        return "state=online" in _said(lab, ["redis-cli", "-h", ADDRESS, "info", "replication"])


class PostgreSQL(Database):
    """PostgreSQL with synchronous replication, or with asynchronous replication if `mode` is "async"."""

    name = "postgresql"
    program = "/usr/lib/postgresql/*/bin/initdb"
    process = "postgres"
    package = "postgresql"
    monitor_s = 3.0
    can_be_rebuilt = True

    def __init__(self, mode: str = "sync") -> None:
        self.mode = mode
        self.may_lose = UNDER_WAY if mode == "async" else 0
        self.version = max((int(path.name) for path in Path("/usr/lib/postgresql").glob("[0-9]*")), default=0)
        self.script = (
            f'postgresql id=postgresql nodes="test-node-1 test-node-2" version={self.version} mode={mode} virtual-ip:ip={ADDRESS}'
        )

    def prepare(self, hosts: list[Host]) -> None:
        """Configure Debian's `main` database cluster on both hosts, and copy its data from the first host to the second."""
        of = f"{self.version}/main"
        for host in hosts:
            host.write(f"/etc/postgresql/{of}/conf.d/replication.conf", POSTGRESQL_CONF)
            host.type(f"echo 'host all,replication postgres 172.16.0.0/24 trust' >> /etc/postgresql/{of}/pg_hba.conf")
            host.type("install -d -o postgres -g postgres /run/postgresql")
        first, second = hosts
        first.type(f"pg_ctlcluster {self.version} main start")
        first.type("cd /; runuser -u postgres -- psql -c 'create table rows (number int)'")
        second.type(self.copy_from(first.name))
        first.type(f"pg_ctlcluster {self.version} main stop")

    def copy_from(self, primary: str) -> str:
        """Return the shell command that replaces a host's data with a copy of the primary's."""
        data, copy = f"{self.version}/main", f"{self.version}/copy"
        copied = f"runuser -u postgres -- pg_basebackup -h {primary} -U postgres -D {copy} -X stream -c fast"
        return f"cd /var/lib/postgresql; {copied} && rm -rf {data} tmp/PGSQL.lock && mv {copy} {data}"

    def repair(self, host: Host, primary: str) -> None:
        """Copy the data anew while the host is in standby. After a crash or a cut, it may have writes that the primary lacks."""
        host.type(f"crm node standby {host.name}")
        wait_until("the server has ended", lambda: not host.named(self.process), 120, 0.5)
        host.type(self.copy_from(primary))
        host.type(f"crm resource cleanup postgresql-clone; crm node online {host.name}")

    def release(self, host: Host) -> None:
        """Remove PGSQL.lock, which tells the agent that the host's data is good."""
        wait_until("the agent refuses to start it", lambda: "PGSQL.lock file" in host.type("crm_mon -1", check=False), 120, 0.5)
        host.type("rm /var/lib/postgresql/tmp/PGSQL.lock; crm resource cleanup postgresql-clone")

    def write(self, number: int) -> list[str]:
        return ["psql", "-wqh", ADDRESS, "-U", "postgres", "-c", f"insert into rows values ({number})"]

    def read(self) -> list[str]:
        return ["psql", "-wqAth", ADDRESS, "-U", "postgres", "-c", "select number from rows"]

    def is_replicating(self, lab: Lab) -> bool:
        """Return True if the primary streams to a replica in the configured mode, and the agent rates that replica promotable."""
        asks = ["psql", "-wqAth", ADDRESS, "-U", "postgres", "-c", "select state, sync_state from pg_stat_replication"]
        said = next(iter(lab.hosts.values())).type("crm_mon -1A", check=False)
        return f"streaming|{self.mode}" in _said(lab, asks) and re.search(r"master-\w+\s*: 100\s", said) is not None


class MariaDB(Database):
    """MariaDB with semi-synchronous replication: the primary acknowledges a write once a replica has received it."""

    name = "mariadb"
    program = "mysqld_safe"  # `mariadbd` alone is also in mariadb-server-core, which the OpenStack lab installs.
    process = "mariadbd"
    package = "mariadb-server"
    can_be_rebuilt = True
    begins_with_table = True
    script = f"mariadb id=mariadb password=secret virtual-ip:ip={ADDRESS}"

    def prepare(self, hosts: list[Host]) -> None:
        """Create the settings, the user and the table on each host. Reset the binary logs while the data is identical."""
        for number, host in enumerate(hosts, 1):
            host.write("/etc/mysql/mariadb.conf.d/90-replication.cnf", MARIADB_CNF.replace(b"NUMBER", str(number).encode()))
            host.type("install -d -o mysql -g mysql /run/mysqld /var/log/mysql")
            host.type("mysqld_safe --user=mysql >/dev/null 2>&1 & until mysqladmin ping; do sleep 0.1; done")
            host.type("mysql", stdin=MARIADB_SQL if self.begins_with_table else MARIADB_SQL.replace(TABLE_SQL, ""))
            host.type("mysqladmin shutdown")

    def write(self, number: int) -> list[str]:
        return [*_MYSQL, f"insert into app.t values ({number})"]

    def read(self) -> list[str]:
        return [*_MYSQL, "select number from app.t"]

    def is_replicating(self, lab: Lab) -> bool:
        """Return True if a replica confirms the primary's writes, has applied all of them, and may be promoted.

        Under Pacemaker, the agent promotes a replica without waiting until its relay log is applied.
        """
        if "-INFINITY" in next(iter(lab.hosts.values())).type("crm_mon -1A", check=False):
            return False
        said = _said(lab, [*_MYSQL, "show status like 'Rpl_semi_sync_master_%'"])
        is_confirmed = "Rpl_semi_sync_master_clients\t1" in said and "Rpl_semi_sync_master_status\tON" in said
        threads = [host.type("mysql -e 'show processlist'", check=False) for host in lab.hosts.values()]
        return is_confirmed and any("has read all relay log" in each for each in threads)


class Galera(MariaDB):
    """Three servers that all accept writes, and acknowledge a write once the others have received it."""

    name = "galera"
    program = "galera_recovery"
    package = "galera-4 mariadb-server rsync"
    can_be_rebuilt = False
    begins_with_table = False
    names = live_faults.NAMES
    stack = live_faults.ThreeHosts
    script = f"galera id=galera nodes={','.join(names)} replication=unprotected virtual-ip:ip={ADDRESS}"

    def prepare(self, hosts: list[Host]) -> None:
        """Create the settings and the user on each host. The script refuses servers that have tables."""
        super().prepare(hosts)
        for host in hosts:
            host.write("/etc/mysql/mariadb.conf.d/90-replication.cnf", GALERA_CNF.replace(b"ADDRESS", host.address.encode()))

    def write(self, number: int) -> list[str]:
        """Return the command that stores the number. If the table is missing, the command creates it and fails."""
        create = shlex.join([*_MYSQL, TABLE_SQL.replace("table", "table if not exists")])
        return ["sh", "-c", f"{shlex.join(super().write(number))} || {{ {create}; exit 1; }}"]

    def is_replicating(self, lab: Lab) -> bool:
        """Return True if all three servers are members, and the server behind the address accepts writes."""
        said = _said(lab, [*_MYSQL, "show status like 'wsrep_%'"])
        return "wsrep_cluster_size\t3" in said and "wsrep_local_state_comment\tSynced" in said


class RabbitMQ(Database):
    """Three servers with a queue that is mirrored on all. The HTTP API confirms a message once every mirror has it.

    This is the withdrawn script `rabbitmq`, whose agent existing clusters still run. tests/live/data_faults plays the guide.
    """

    name = "rabbitmq"
    program = "rabbitmqctl"
    process = "beam.smp"
    package = "rabbitmq-server curl"
    names = live_faults.NAMES
    stack = live_faults.ThreeHosts
    script = f"/run/rabbitmq.yml id=rabbitmq virtual-ip:ip={ADDRESS}"

    def prepare(self, hosts: list[Host]) -> None:
        """Write the settings on each host. The servers authenticate each other with this machine's Erlang cookie."""
        for host in hosts:
            host.write("/run/rabbitmq.yml", RABBITMQ_SCRIPT.read_bytes())
            host.write("/etc/rabbitmq/rabbitmq.conf", RABBITMQ_CONF)
            host.write("/etc/rabbitmq/advanced.config", b"[{kernel, [{net_ticktime, 8}]}].\n")
            host.write("/etc/rabbitmq/enabled_plugins", b"[rabbitmq_management].\n")

    def write(self, number: int) -> list[str]:
        """Return the command that publishes the number. If the queue is missing, the command creates it and fails."""
        message = json.dumps(
            {"properties": {"delivery_mode": 2}, "routing_key": "rows", "payload": str(number), "payload_encoding": "string"}
        )
        publish = f"{_RABBITMQ}/exchanges/%2f/amq.default/publish -d '{message}'"
        declare = f"{_RABBITMQ}/queues/%2f/rows -X PUT -d '{{\"durable\":true}}'"
        return ["sh", "-c", f"{publish} | grep -q '\"routed\":true' || {{ {declare}; exit 1; }}"]

    def read(self) -> list[str]:
        """Return the command that prints all messages and leaves them in the queue."""
        wanted = '{"count":1000000,"ackmode":"ack_requeue_true","encoding":"auto"}'
        return ["sh", "-c", f"{_RABBITMQ}/queues/%2f/rows/get -m 20 -d '{wanted}' | grep -o '\"payload\":\"[0-9]*\"'"]

    def is_replicating(self, lab: Lab) -> bool:
        """Return True if both mirrors have all messages.

        The API still lists a lost mirror for a few seconds, so also ask the cluster which servers run.
        """
        said = _said(lab, ["sh", "-c", f"{_RABBITMQ}/queues/%2f/rows"])
        runs = f"Started: [ {' '.join(self.names)} ]" in next(iter(lab.hosts.values())).type("crm_mon -1", check=False)
        return runs and bool(said) and len(json.loads(said).get("synchronised_slave_nodes", ())) == len(self.names) - 1


POSTGRESQL_CONF = b"""listen_addresses = '*'
wal_keep_size = 256
restart_after_crash = off
wal_sender_timeout = 5s
"""
MARIADB_CNF = b"""[mysqld]
bind-address = 0.0.0.0
server-id = NUMBER
log_bin = mysql-bin
log_slave_updates
skip-name-resolve
rpl_semi_sync_master_enabled = ON
rpl_semi_sync_slave_enabled = ON
rpl_semi_sync_master_wait_no_slave = OFF
"""
GALERA_CNF = b"""[mysqld]
bind-address = 0.0.0.0
binlog_format = ROW
innodb_autoinc_lock_mode = 2
wsrep_on = ON
wsrep_provider = /usr/lib/galera/libgalera_smm.so
wsrep_cluster_name = galera
wsrep_cluster_address = gcomm://test-node-1,test-node-2,test-node-3
wsrep_sst_method = rsync
wsrep_node_address = ADDRESS
"""
MARIADB_SQL = f"""set sql_log_bin = 0;
create user repl@'%' identified by 'secret';
grant all on *.* to repl@'%' with grant option;
create database app;
{TABLE_SQL}
reset master;
"""
RABBITMQ_CONF = b"""default_user = client
default_pass = secret
cluster_partition_handling = pause_minority
"""
_RABBITMQ = f"curl -sfm2 -u client:secret http://{ADDRESS}:15672/api"
_MYSQL = ["mysql", "--connect-timeout=1", "-NB", "-h", ADDRESS, "-urepl", "-psecret", "-e"]


DATABASES: dict[str, Database] = {
    "postgresql": PostgreSQL(),
    "postgresql-async": PostgreSQL("async"),
    "mariadb": MariaDB(),
    "galera": Galera(),
    "redis": Redis(),
    "rabbitmq": RabbitMQ(),
}


@dataclass(frozen=True, slots=True)
class Acknowledged:
    """A stored number, and the time at which the client got the acknowledgement."""

    number: int
    at_s: float


class Writer:
    """A client that stores consecutive numbers through the failover IP, each over a new connection.

    An unacknowledged number is not retried, and may or may not be stored.
    """

    def __init__(self, lab: Lab, database: Database) -> None:
        self.acknowledged: list[Acknowledged] = []
        self._lab = lab
        self._database = database
        self._ends = threading.Event()
        self._thread = threading.Thread(target=self._write, daemon=True)
        self._thread.start()

    def _write(self) -> None:
        for number in itertools.count():
            if self._ends.is_set():
                return
            command = self._lab.client.command(["timeout", "-k1", TRY_S, *self._database.write(number)])
            if subprocess.run(command, capture_output=True, check=False, stdin=subprocess.DEVNULL).returncode == 0:
                self.acknowledged.append(Acknowledged(number, time.monotonic()))
            time.sleep(0.02)

    def has_written(self, since_s: float, count: int = 5) -> bool:
        """Return True if at least `count` writes were acknowledged after `since_s`."""
        return len(self.acknowledged) >= count and self.acknowledged[-count].at_s > since_s

    def longest_gap_s(self, since_s: float) -> float:
        """Return the longest gap between two acknowledged writes that ends after `since_s`."""
        pairs = itertools.pairwise(self.acknowledged)
        return max((later.at_s - earlier.at_s for earlier, later in pairs if later.at_s > since_s), default=0.0)

    def lost(self) -> list[int]:
        """Stop writing, and return the acknowledged numbers that the database no longer has."""
        self._ends.set()
        self._thread.join()
        stored = self._stored()
        return [item.number for item in self.acknowledged if item.number not in stored]

    def _stored(self) -> set[int]:
        """Return the stored numbers. Retry if the server is too busy to answer, because otherwise all would seem lost."""
        answers: list[str] = []

        def is_answered() -> bool:
            found = self._lab.client.run(["timeout", "20", *self._database.read()], check=False)
            answers.append(found.stdout)
            return found.returncode == 0

        wait_until("the client reads what is stored", is_answered, 100, 0.5)
        return {int(number) for number in re.findall(r"\d+", answers[-1])}


def _said(lab: Lab, command: list[str]) -> str:
    return lab.client.run(["timeout", "10", *command], check=False).stdout
