"""Plays one case as its owner lives it, and judges each stage by what the guides have promised the clients.

The owner sets the cluster up, and types a command. A fault strikes the node that serves. The owner then undoes the command,
repairs the fault and cleans up. The promises are these:

1. If any node could serve, clients are served, and the address then stays where it is.
2. If none could, the address stays up and stops moving, unless the owner has asked for the opposite.
3. A command holds while it is in force. A move is the exception, and yields to promise 1 until its node has recovered.
4. `crm doctor` is content if, and only if, nothing is wrong.
5. Beside a third vote, a replica that was in standby is not promoted while the primary is lost (docs/third-vote.md).
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from standfast.base.ids import NodeId
from standfast.sim.cluster.simulated_kernel import ADDRESS
from tests.sim.guides.choices import COMMANDS, FIRST_ADDRESS, FIRST_SERVICE, SECOND_IP, SECOND_SERVICE, Case
from tests.sim.guides.typed_cluster import TypedCluster

STEP_S = 0.5
RECOVERY_S = 60
"""Covers the longest monitor interval of the scripts, or a service that is tried on each of three nodes."""
STABLE_S = 12
"""Longer than a check needs to find a service unhealthy, so that a move back and forth would show."""
NOTICED_S = 22
"""By then, every monitor of the scripts has run."""


class Story:
    def __init__(self, case: Case, folder: Path) -> None:
        self.case = case
        self.cluster = TypedCluster(case)
        self._world = self.cluster.world
        self._file = folder / "cluster.crm"
        self._names = {"service": FIRST_SERVICE, "file": str(self._file)}
        self._in_force = "none"
        self._emptied: set[NodeId] = set()
        self._outdated: set[NodeId] = set()

    def play(self) -> None:
        self.set_up()
        self.type_command()
        if self.case.duration == "undone":
            self.undo_command()
        self.strike()
        self.undo_command()
        self.repair()

    def set_up(self) -> None:
        lines = self.case.script_lines()
        self._file.write_text("".join(f"script {line}\n" for line in (f"virtual-ip id=vip ip={ADDRESS}/24", *lines)))
        for line in lines if self.case.form == "commands" else ():
            self.type(f"script run {line}")
        if self.case.form == "file":
            self.type(f"configure apply {self._file}")
        self.expect_service()
        self.type(f"configure apply --check {self._file}")
        self._expect_content_doctor()

    def type_command(self) -> None:
        (holder,) = self.cluster.holders(ADDRESS)
        standby = next(node for node in self._world.members if node != holder)
        self._names |= {"holder": f"n{holder}", "standby": f"n{standby}"}
        if line := COMMANDS[self.case.command][0]:
            # A service that runs everywhere is already on the standby, and a drill needs consent.
            self.type(line.format_map(self._names), is_forced=line == "drill" or ("move {service}" in line and self._is_cloned))
        self._in_force = self.case.command
        self._emptied = {holder} if self._in_force in ("ban", "standby") else set()
        if self._is_pinned:
            self._expect("the address has moved", lambda: self.cluster.holders(ADDRESS) == [standby])
        self.expect_service()

    @property
    def _is_pinned(self) -> bool:
        return self._in_force == "move" or (self._in_force == "move-service" and not self._is_cloned)

    @property
    def _is_cloned(self) -> bool:
        return not self.case.runs_once and (not self.case.is_promoted or self.case.script.startswith("galera"))

    def undo_command(self) -> None:
        if line := COMMANDS[self._in_force][1]:
            # The end of a maintenance asks for consent while a host is off.
            is_host_off = not all(self._world.hosts[node].is_powered for node in self._world.members)
            self.type(line.format_map(self._names), is_forced=self._in_force == "maintenance" and is_host_off)
            if self._is_primary_lost_during_standby:
                self._outdated = self._emptied
            self._in_force, self._emptied = "none", set()
            self.expect_service()
            is_old_data_served = any(self.cluster.is_serving(node, FIRST_SERVICE) for node in self._outdated)
            self._require("no replica serves old data", not is_old_data_served)

    @property
    def _is_primary_lost_during_standby(self) -> bool:
        is_guarded = self.case.is_promoted and not self._is_cloned and self.case.cluster != "pair"
        is_lost = self._has_struck and self.case.fault.startswith(("host-dies", "cannot-start"))
        return is_guarded and is_lost and self._in_force == "standby"

    def strike(self) -> None:
        cluster, world, fault = self.cluster, self._world, self.case.fault
        (holder,) = cluster.holders(ADDRESS) or world.members[:1]
        victims = world.members if fault.endswith("where") else (holder,)
        cluster.note(f"{fault}: {' '.join(map(world.name_of, victims))}")
        if fault.startswith("cannot-start"):
            cluster.broken.update(victims)
        if fault.startswith(("cannot-start", "dies")):
            for node in victims:
                world.machines[node].agents.crash(FIRST_SERVICE)
        if fault.startswith("check") and self.case.check != "none":
            cluster.sick.update(victims)
        if fault == "hangs" and holder in cluster.nodes_running(FIRST_SERVICE):
            cluster.hung.add(holder)
        if fault == "host-dies":
            if self.case.has_manual_failover:
                self._outdated = set(world.members) - {holder}  # Nothing tells the replica that its primary has stopped.
            world.power_off(holder)
        if fault == "all-reboot":
            self._reboot_all()
        if fault == "dies" and self._is_pinned and not self.case.runs_once:
            self._expect("the move holds again", lambda: self._is_served() and cluster.holders(ADDRESS) == [holder])
        self.expect_service()

    def _reboot_all(self) -> None:
        hosts = self._world.hosts
        for node in self._world.members:
            self._world.stop(node)
        self._expect("the nodes shut down", lambda: not any(hosts[node].is_up for node in self._world.members))
        for node in hosts:
            self._world.power_off(node)
        for node in hosts:
            self.cluster.run(1)
            self._world.boot(node)
        self.cluster.run(5)

    def repair(self) -> None:
        cluster = self.cluster
        cluster.note("the owner repairs everything")
        for node in cluster.hung:
            self._world.machines[node].agents.crash(FIRST_SERVICE)
        for faults in (cluster.broken, cluster.hung, cluster.sick, self._outdated):
            faults.clear()
        for node in self._world.hosts:
            self._world.boot(node)
        cluster.run(NOTICED_S if self.case.fault in ("dies", "hangs") else 5)
        self.type("resource cleanup")
        self.expect_service(stable_s=0)
        self._expect_content_doctor()

    def type(self, line: str, *, is_forced: bool = False) -> None:
        is_good, _ = self.cluster.crm(line, is_forced=is_forced)
        self._require(f"crm {line} succeeds", is_good)

    # ---- the promises ----

    def expect_service(self, stable_s: int = STABLE_S) -> None:
        """Require what the guides promise for the faults and the command that are in force now."""
        cluster = self.cluster
        if self._in_force == "maintenance":
            self._expect_nothing_starts()
        elif self._in_force == "stop":
            self._expect("the stopped service runs nowhere", lambda: not cluster.nodes_running(FIRST_SERVICE))
        elif cluster.hung and self.case.check == "none" and self._is_unit:
            self._expect("the address stays up", lambda: bool(cluster.holders(ADDRESS)))
        elif self._able_nodes():
            self._expect("clients are served", self._is_served)
            self._expect_stable("clients stay served", self._is_served, stable_s if self._has_struck else 0)
        else:
            self._expect_address_without_service()
        self._require("an emptied node has no address", self._emptied.isdisjoint(cluster.holders(ADDRESS)))
        self._require("the service runs once", not self.case.runs_once or len(cluster.nodes_running(FIRST_SERVICE)) <= 1)

    @property
    def _has_struck(self) -> bool:
        return any(f"{self.case.fault}:" in line for line in self.cluster.transcript)

    @property
    def _is_unit(self) -> bool:
        return self.case.script.split()[0] in ("service", "nginx", "haproxy", "database")

    def _able_nodes(self) -> set[NodeId]:
        cluster = self.cluster
        installed = self._world.members[:2] if "nodes=" in self.case.script else self._world.members
        powered = {node for node in installed if self._world.hosts[node].is_powered}
        hung = cluster.hung if self._is_unit else set()
        return powered - self._emptied - self._outdated - cluster.broken - cluster.sick - hung

    def _is_served(self) -> bool:
        cluster, (runs, _, is_apart) = self.cluster, self.case.second.partition("-")
        services = [(ADDRESS, FIRST_SERVICE)]
        if runs in ("once", "everywhere"):
            services.append((SECOND_IP if is_apart else ADDRESS, SECOND_SERVICE))
        if runs == "address" and len(cluster.holders(SECOND_IP)) != 1:
            return False
        return all(len(nodes := cluster.holders(ip)) == 1 and cluster.is_serving(nodes[0], name) for ip, name in services)

    def _expect_address_without_service(self) -> None:
        cluster = self.cluster
        can_hold = {node for node in self._world.members if self._world.hosts[node].is_powered} - self._emptied
        cluster.run(RECOVERY_S if self.case.runs_once and self.case.check != "none" else NOTICED_S)
        self._require("doctor reports the outage", bool(cluster.doctor()))
        # The address of these scripts is only started after the server, and a strict check takes it down.
        needs_server = self.case.is_promoted or self.case.script.startswith("nfsserver")
        if can_hold and self.case.check != "strict" and not (needs_server and not cluster.sick):
            self._expect_stable("the address stays up", lambda: len(cluster.holders(ADDRESS)) == 1, 2 * STABLE_S)

    def _expect_nothing_starts(self) -> None:
        machines = self._world.machines.values()
        before = [dict(each.agents.starts) for each in machines]
        self.cluster.run(STABLE_S)
        self._require("nothing starts in maintenance", before == [each.agents.starts for each in machines])

    def _expect_content_doctor(self) -> None:
        # A pair says honestly that it cannot survive a split, and a service on two of three nodes may have no better place.
        def complaints() -> list[str]:
            return [each.as_one_line() for each in self.cluster.doctor() if not each.is_forecast]

        self.cluster.run(5)
        found = complaints()
        self._require(f"doctor is content: {found}", not found)

    def _expect(self, promise: str, is_kept: Callable[[], bool]) -> None:
        until_s = self.cluster.now_s + RECOVERY_S
        while not is_kept():
            self._require(promise, self.cluster.now_s < until_s)
            self.cluster.run(STEP_S)

    def _expect_stable(self, promise: str, is_kept: Callable[[], bool], for_s: float) -> None:
        until_s, holders = self.cluster.now_s + for_s, self.cluster.holders(ADDRESS)
        while self.cluster.now_s < until_s:
            self.cluster.run(STEP_S)
            self._require(promise, is_kept() and self.cluster.holders(ADDRESS) == holders)

    def _require(self, promise: str, is_kept: bool) -> None:
        if not is_kept:
            cluster = self.cluster
            cluster.note(
                f"{FIRST_ADDRESS} is on {cluster.holders(ADDRESS)}, the service on {cluster.nodes_running(FIRST_SERVICE)}"
            )
            raise AssertionError("\n".join((f"broken promise: {promise}", repr(self.case), *cluster.transcript)))
