"""PostgreSQL and MariaDB, set up as docs/databases.md says, while clients write and the primary's machine has a fault."""

from __future__ import annotations

import itertools
import re
import select
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import pytest

from tests.live.rigs import databases
from tests.live.rigs.databases import ADDRESS
from tests.machines import holder_faults, machines
from tests.machines.client_view import ClientView
from tests.machines.conftest import PACKAGES, are_online, be_patient, make_cluster, wait_until
from tests.machines.machines import Machines

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(1800)]
PATIENCE_S = (3.0, 90.0)
"""The timeouts of the two clients. The longer one keeps its connection through a pause, and then writes to the old primary."""
BETWEEN_ROWS_S = 0.2
"""The pause between two inserts. A higher rate would use up all CPU time of an emulated host."""
AFTERMATH_S = 10.0
NO_WRITE_AFTER_A_PAUSE_S = 5 + 30 + 30 + 35
"""The longest time without a write if the primary's host is paused: the "frozen host" of docs/development/rare-limits.md.

The worst pause ends during the successor's promotion, because the address then waits for the old primary's stop too. Emulated
hosts take 5 s to notice the pause, and up to 30 s to promote. The old primary takes up to 30 s for a monitor that is under way,
and 35 s to be demoted and stopped.
"""


def allow_failover_without_third_vote(hosts: Machines) -> None:
    hosts[1].run("crm configure rsc_defaults split-brain=lose-writes")


def add_postgresql(hosts: Machines) -> None:
    server = databases.PostgreSQL()
    first, second = hosts.all()
    version = server.version = int(first.run("ls /usr/lib/postgresql"))
    for host in hosts.all():
        host.run(f"cat > /etc/postgresql/{version}/main/conf.d/replication.conf", stdin=databases.POSTGRESQL_CONF)
        host.run(f"echo 'host all,replication postgres 172.16.0.0/24 trust' >> /etc/postgresql/{version}/main/pg_hba.conf")
    first.run(f"pg_ctlcluster {version} main start; cd /; runuser -u postgres -- psql -c 'create table t (number int)'")
    second.run(server.copy_from(first.name))
    first.run(f"pg_ctlcluster {version} main stop; crm maintenance on")
    first.run(
        f'crm script run postgresql id=postgresql nodes="test-node-1 test-node-2" version={version} virtual-ip:ip={ADDRESS}'
    )
    first.run("crm maintenance off")
    wait_until("the replica may take over", lambda: re.search(r"master-postgresql\s*: 100\s", first.run("crm_mon -1A")))


def add_mariadb(hosts: Machines) -> None:
    for host in hosts.all():
        settings = databases.MARIADB_CNF.replace(b"NUMBER", str(host.number).encode())
        host.run("cat > /etc/mysql/mariadb.conf.d/90-replication.cnf; systemctl restart mariadb", stdin=settings)
        host.run("sed -i /pam_systemd/s/^/#/ /etc/pam.d/runuser-l")
        host.run("mysql && mysqladmin shutdown", stdin=databases.MARIADB_SQL.encode())
    hosts[1].run(f"crm script run mariadb id=mariadb password=secret virtual-ip:ip={ADDRESS}")
    # Both servers have a promotion score before the first promotion, so only the data status shows a replica.
    wait_until("the replica may take over", lambda: "STREAMING|SYNC" in hosts[1].run("crm_mon -1A"))


@dataclass(frozen=True)
class Server:
    """A database server under test.

    `client` is a command that reads statements from stdin and exits at the first error. The query `is_primary` returns
    1 on a primary.
    """

    add: Callable[[Machines], None]
    client: tuple[str, ...]
    is_primary: str

    def command(self, hosts: Machines, address: str) -> list[str]:
        return machines.enter(hosts.folder, "env", "PGCONNECT_TIMEOUT=2", *self.client, "-h", address)

    def ask(self, hosts: Machines, address: str, statement: str) -> str:
        """Run the statement and return its output, or "" if the server does not answer."""
        command = ["timeout", "30", *self.command(hosts, address)]
        return subprocess.run(command, input=statement, capture_output=True, text=True, check=False).stdout.strip()

    def primaries(self, hosts: Machines) -> int:
        return sum(self.ask(hosts, host.address, self.is_primary) == "1" for host in hosts.all())


POSTGRESQL = Server(
    add_postgresql,
    ("psql", "-wqAtX", "-Upostgres", "-vON_ERROR_STOP=1"),
    "select (not pg_is_in_recovery())::int",
)
MARIADB = Server(
    add_mariadb,
    ("mariadb", "-NBn", "--skip-reconnect", "--connect-timeout=2", "-urepl", "-psecret", "-Dapp"),
    "select not @@read_only",
)


class Writers:
    """Clients that insert consecutive numbers through the failover IP. Each keeps its connection for as long as it can."""

    def __init__(self, command: list[str]) -> None:
        self.acknowledged: dict[int, float] = {}
        """Maps each acknowledged number to the time of its acknowledgement."""
        self._command, self._numbers, self._ends = command, itertools.count(), threading.Event()
        self._threads = [threading.Thread(target=self._write, args=(patience_s,)) for patience_s in PATIENCE_S]

    def __enter__(self) -> Writers:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ends.set()
        for thread in self._threads:
            thread.join()

    def are_served(self) -> bool:
        return time.monotonic() - max(self.acknowledged.copy().values(), default=0.0) < 1

    def longest_gap_s(self) -> float:
        return max(later - earlier for earlier, later in itertools.pairwise(sorted(self.acknowledged.values())))

    def _write(self, patience_s: float) -> None:
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
        while not self._ends.wait(0.2):
            with subprocess.Popen(self._command, bufsize=0, **pipes) as client:  # type: ignore[call-overload]
                while not self._ends.wait(BETWEEN_ROWS_S) and self._stored(client, next(self._numbers), patience_s):
                    pass
                client.kill()

    def _stored(self, client: subprocess.Popen[bytes], number: int, patience_s: float) -> bool:
        assert client.stdin is not None
        assert client.stdout is not None
        try:
            client.stdin.write(f"insert into t values ({number});\nselect {number};\n".encode())
        except BrokenPipeError:
            return False
        end_s = time.monotonic() + patience_s
        while not select.select([client.stdout], [], [], 0.2)[0]:
            if time.monotonic() > end_s or self._ends.is_set():
                return False
        if client.stdout.readline().strip() != str(number).encode():
            return False
        self.acknowledged[number] = time.monotonic()
        return True


@pytest.fixture(scope="module", params=[POSTGRESQL, MARIADB], ids=["postgresql", "mariadb"])
def pair(request: pytest.FixtureRequest) -> Iterator[tuple[Server, Machines, ClientView]]:
    if why := machines.missing():
        pytest.skip(why)
    server: Server = request.param
    steps = (make_cluster, be_patient, allow_failover_without_third_vote, server.add)
    with Machines(2, PACKAGES, holder_faults.SOFTWARE, steps) as hosts, ClientView(hosts.folder, ADDRESS) as view:
        yield server, hosts, view


@pytest.mark.parametrize("fault", holder_faults.OF_THE_MACHINE, ids=lambda fault: fault.name)
def test_no_acknowledged_row_is_lost_when_the_primarys_machine_fails(
    pair: tuple[Server, Machines, ClientView], fault: holder_faults.Fault
) -> None:
    """Each fault starts from the same healthy pair."""
    server, hosts, view = pair
    hosts.load()
    with Writers(server.command(hosts, ADDRESS)) as writers:
        wait_until("rows are stored", lambda: len(writers.acknowledged) > 20 and len(view.holders.now()) == 1)
        holder, other = sorted(hosts.all(), key=lambda host: [host.name] != view.holders.now())
        if fault.before:
            fault.before(holder, other)
        fault.happens(holder, other)
        time.sleep(AFTERMATH_S)
        wait_until("both hosts are online", lambda: are_online(hosts, other))
        wait_until("there is one primary", lambda: server.primaries(hosts) == 1)
        wait_until("rows are stored again", writers.are_served)
    stored = {int(number) for number in server.ask(hosts, ADDRESS, "select number from t").split()}
    lost = sorted(writers.acknowledged.keys() - stored)
    print(f"{fault.name}: {len(lost)} of {len(writers.acknowledged)} rows lost; no write for {writers.longest_gap_s():.1f} s")
    assert not lost
    if fault.is_pause:
        assert writers.longest_gap_s() <= NO_WRITE_AFTER_A_PAUSE_S
    assert fault.moves in (None, view.holders.now() != [holder.name])
