"""A replicated database with a writing client, and the faults and administrator's commands that the tests apply to it."""

from __future__ import annotations

import contextlib
import signal
import time

from standfast.lab.cluster_stacks import Stack, Standfast
from standfast.lab.lab_network import Host, Lab, path_of_commands, wait_until
from tests.live.rigs.clean_stop import stop_nodes
from tests.live.rigs.databases import ADDRESS, Database, Writer

START_S = 260.0
"""Exceeds the longest start timeout of any database agent, which is RabbitMQ's 200 s."""

BACK_S = 180.0

ADVICE_S = 45.0
"""docs/databases.md: doctor gives a replica 30 s after its start, and the monitors need 15 s."""


class DatabaseCluster:
    """A running cluster, configured by the database's crm script, with a client that writes. Use it as a context manager."""

    def __init__(self, database: Database, kind: type[Stack] | None = None, *, release: str = "") -> None:
        """`release` is the PATH of an earlier release, with which the hosts begin."""
        self.database = database
        self._cut = ""
        self._ends = contextlib.ExitStack()
        self.lab = self._ends.enter_context(Lab(list(database.names)))
        try:
            self.stack = (kind or database.stack)(self.lab)
            for host in self.lab.hosts.values():
                host.path = release or host.path
            self.stack.prepare()
            database.prepare(list(self.lab.hosts.values()))
            self.stack.boot()
            self.stack.configure()
            self.run_script()
            self.writer = Writer(self.lab, database)
        except BaseException:
            self._ends.close()
            raise

    def __enter__(self) -> DatabaseCluster:
        return self

    def __exit__(self, *_: object) -> None:
        self._ends.close()

    def host(self, name: str = "") -> Host:
        """Return the named host, or the first host if no name is given."""
        return self.lab.hosts[name or next(iter(self.lab.hosts))]

    def run_script(self) -> None:
        """Run the database's crm script as in docs/databases.md. Other stacks load the generated configuration."""
        if isinstance(self.stack, Standfast):
            self.host().type(f"crm script run {self.database.script}")
            # These hosts have no third vote, and their tests are about the agents' failover.
            self.host().type("crm -F configure rsc_defaults split-brain=lose-writes")
            return
        ours = f"export PATH='{path_of_commands()}' CIB_file=/run/made.xml; cibadmin --empty > $CIB_file"
        self.host().type(f"{ours}; crm -F script run {self.database.script}; crm configure show > /run/made.crm")
        self.host().type("grep -vE '^(node|property)' /run/made.crm > /run/load.crm; crm -F configure load update /run/load.crm")

    def upgrade(self, *names: str) -> None:
        """Stop the cluster on the named hosts, and start it there with this checkout."""
        hosts = [self.host(name) for name in names]
        stop_nodes(*hosts)
        for host in hosts:
            host.path = path_of_commands()
            self.stack.boot_host(host)
        wait_until("all hosts are online", self.stack.is_settled, BACK_S, 0.1)

    def primary(self) -> str:
        """Wait until exactly one host has the address, and return its name."""
        holders: list[str] = []

        def has_one_holder() -> bool:
            holders[:] = self.lab.holders(ADDRESS)
            return len(holders) == 1

        wait_until("one host has the address", has_one_holder, BACK_S, 0.1)
        return holders[0]

    def server_pids(self) -> list[int]:
        """Return each host's oldest process with the server's name. The lowest pid may be a later one, because pids wrap."""
        return [int(host.type(f"pgrep --oldest --exact {self.database.process}")) for host in self.lab.hosts.values()]

    def settle(self) -> None:
        """Wait until the client writes, the replica has caught up, and no action is running.

        An agent's start ends only after replication has begun. Killing the primary earlier makes the replica's start time out.
        """
        since_s = time.monotonic()
        wait_until("the client writes", lambda: self.writer.has_written(since_s), START_S, 0.1)
        wait_until("the other host replicates", lambda: self.database.is_replicating(self.lab), START_S, 0.2)
        self.host().type(f"crm_resource --wait -T {START_S:.0f}")

    def switch_over(self) -> float:
        """Put the primary's host in standby and back online. Return the longest gap between acknowledged writes."""
        before, since_s = self.primary(), time.monotonic()
        self.host(before).type(f"crm node standby {before}")
        gap_s = self._back(before, since_s)
        self.host(before).type(f"crm node online {before}")
        if not isinstance(self.stack, Standfast):
            self.database.release(self.host(before))
        self.take_part()
        return gap_s

    def kill_server(self) -> float:
        """Kill the primary's server, wait for its restart or a takeover, and return the longest gap between writes."""
        before, since_s = self.primary(), time.monotonic()
        self.host(before).signal_all(signal.SIGKILL, self.database.process)
        gap_s = self._writes(since_s + 0.1, since_s)
        if self.primary() != before:
            self.repair(before)
        self.settle()
        return gap_s

    def stop_by_hand(self, command: str) -> None:
        """Stop the primary's server with `command`, bypassing the cluster, and wait until the cluster has restarted it."""
        before, since_s = self.primary(), time.monotonic()
        self.host(before).type(command)
        self._writes(time.monotonic(), since_s)
        assert self.primary() == before
        self.take_part()

    def kill_server_while_its_replica_starts(self) -> float:
        """Kill the primary's server as soon as the replica's process appears. Return the longest gap between writes."""
        before = self.primary()
        other = next(name for name in self.lab.hosts if name != before)
        self.host().type(f"crm --wait node standby {other}; crm node online {other}")
        wait_until("the replica's server runs", lambda: self.host(other).named(self.database.process), START_S, 0.02)
        since_s = time.monotonic()
        self.host(before).signal_all(signal.SIGKILL, self.database.process)
        return self._writes(since_s + 0.1, since_s)

    def cut(self) -> float:
        """Unplug the primary's cable until `heal` is called. Return the longest gap between writes."""
        self._cut, since_s = self.primary(), time.monotonic()
        self.lab.cut(self._cut)
        return self._back(self._cut, since_s)

    def power_off(self, name: str) -> None:
        """Cut the host's power. If another host has the address, wait until the client writes again."""
        self.lab.cut_power(name)
        if set(self.lab.holders(ADDRESS)) - {name}:
            self._writes(time.monotonic() + 1, time.monotonic())

    def power_on(self) -> None:
        """Boot all hosts after a complete outage, and wait until the client writes."""
        since_s = time.monotonic()
        for name in self.lab.hosts:
            self.lab.restore_power(name)
        self.stack.boot()
        self._writes(since_s, since_s)

    def cut_replica(self, for_s: float) -> None:
        """Unplug the replica of a two-host cluster for `for_s` seconds, and wait until it rejoins without manual repair."""
        other = next(name for name in self.lab.hosts if name != self.primary())
        self.lab.cut(other)
        time.sleep(for_s)
        self.lab.heal(other)
        self.take_part()

    def heal(self) -> None:
        """Reconnect and repair the host that `cut` unplugged."""
        self.lab.heal(self._cut)
        self.repair(self._cut)

    def repair(self, name: str) -> None:
        """Repair a lost host's database as an administrator would, and wait until the cluster has settled."""
        wait_until("both hosts are online", self.stack.is_settled, BACK_S, 0.1)
        if not (isinstance(self.stack, Standfast) and self.database.can_be_rebuilt):
            self.database.repair(self.host(name), self.primary())
        elif self._is_rebuild_advised(self.host(name)):
            self.host(name).type("crm database rebuild --yes")
        self.settle()

    def _is_rebuild_advised(self, host: Host) -> bool:
        """Wait until the host replicates, or until doctor no longer takes it for a replica that is catching up."""

        def is_advised() -> bool:
            return "crm database rebuild" in host.type("crm doctor", check=False)

        host.type("crm wait", check=False)
        what = "the host replicates, or doctor advises a new copy"
        wait_until(what, lambda: is_advised() or self.database.is_replicating(self.lab), ADVICE_S, 1)
        return is_advised()

    def take_part(self) -> None:
        """Wait until all hosts are online and replicating, without any manual repair."""
        wait_until("both hosts are online", self.stack.is_settled, BACK_S, 0.1)
        self.settle()

    def _back(self, before: str, since_s: float) -> float:
        """Wait until the address has left `before` and the client writes again. Return the longest gap between writes."""
        wait_until("another host has the address", lambda: set(self.lab.holders(ADDRESS)) - {before}, BACK_S, 0.05)
        return self._writes(time.monotonic(), since_s)

    def _writes(self, from_s: float, since_s: float) -> float:
        wait_until("the client writes", lambda: self.writer.has_written(from_s, 3), BACK_S, 0.1)
        return self.writer.longest_gap_s(since_s)
