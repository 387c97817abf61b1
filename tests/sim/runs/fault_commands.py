"""What can be done to a cluster from outside, as commands: plans, transcripts and shrunk failures are lists of these.

    start N.. | stop N.. | power N.. | kill N.. | kill-engine N | kill-manager N | kill-keeper N     processes and power
    restart-engine N MS                 kill -9 of the engine, which runs again after MS
    crash-manager N MS                  kill -9 of the manager, which runs again after MS
    restart-manager N MS                `systemctl restart standfast`, which takes MS
    upgrade N                           the current release replaces that of `old_level`, and the daemons restart
    sick N | cure N                     its health checks fail, and pass again
    pause N [engine|manager|keeper] | resume N | freeze N | thaw N [stood]         SIGSTOP; a virtual machine that is paused
    spin N                              its manager computes in an endless loop until `resume`
    wedge-keeper N                                                                 it hangs until `resume`, and cannot be killed
    stall N MS                          an overcommitted hypervisor gives it no processor for so long
    busy N PER_MILLE                    its manager and agents get so much of a processor; real-time processes get all
    resources N COUNT                   configure so many further resources at once
    cpu-bursts N MS                     its processes get the CPU only now and then, for so long
    pause-after N K MS | power-after N K            paused for MS, or without power, after K more effects of the manager
    kill-after-write N K                kill -9 of the engine or manager that makes the K-th next write to disk
    wall N SECONDS                      its wall clock jumps
    cut A B [link L] | cut A -> B | mend A B | mend | isolate N | rejoin N      links between nodes; clients have ports from 100
    filter A B                          a firewall drops the cluster's packets between them, until `mend A B`. ARP passes
    lan-cut A B | lan-mend A B | carrier N on [PORT_MS]|off             the segment alone, the cable
    replug N MS                         its carrier is back after 0.1 s, but its switch port forwards only after MS
    network KEY=VALUE..                 delay, jitter, loss, duplication, corruption on all links
    disk N none|full|fsync|eio|read-only|slow | disk N stalls MS    each fsync takes so long, and blocks its caller
    flip-byte N                         a byte of its journal changes
    back-up N | reinstall N | restore N         power off, and another disk: an empty one, or with what was there at the backup
    cloud works|away|hangs|slow|loses|busy|conflicts|stale|html|locked      the cloud's API
    foreign-write N                     another user writes the address pairs of its port
    port-security N on|off | port-quota full|free           somebody switches the one of its port, and uses up the other
    reserve-address IP | free-address IP                    another project has a port with the address
    openstack N allow|revoke IP         somebody types that on it
    fence-device works|down|hangs|slow|mute|lies      the power switch (mute: acts, reports failure; lies: only reports success)
    qnetd away|works|slow|old | qnetd cut N | qnetd mend N      the third vote's server (old: 3.0.0), and a node's way to it
    neutron late | neutron delete lock|note                     if that server is Neutron: late writes, a port deleted by hand
    agent N fails=3 hangs=stop lies=monitor stubborn=1 slow_ms=2000 | agent N | crash N      how svc's agent behaves; svc fails
    stranger on|off                     a host outside the cluster has the address
    switch plain|suppress|stale|proxy   it answers ARP for whom it has seen, unicast too; a gateway answers for every address
    add-address N | delete-address N    by a person, on a node
    source-routes N                     if it has the address, that becomes the source of its routes (IPsrcaddr) and of a new one
    mark N | contest N                  a change of the configuration; one of a value that others change, too
    move N TARGET | clear N | standby N TARGET on|off | role N RSC Stopped|Started | cleanup N | votes N COUNT
    maintenance N cluster|nX|RSC true|false     maintenance mode of the cluster, of a node or of a resource
    ban N RSC TARGET on|off | refresh N
    slow RSC ACTION MS | crash-service N RSC    a healthy operation takes so long on every node; a service fails
    cast RSC                            from now on, A stands for the node that has it (or its primary), and B and C for others
    port N blocks|forwards              its switch port, with carrier. Unlike `rejoin`, it leaves other hosts' ports as they are
    replay N                            datagrams recorded long ago come again

`all` as the first N repeats a command for every node. The cluster's parts (world/world_parts.py) add commands of their own.

Owns: the commands and what each does. Does not own: when (play_run.py).
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace
from itertools import permutations, product

from standfast.agents.ip.ip_effects import InterfaceAddress, RouteWithSourceAddress
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.engine.engine_effects import OperatorCommand
from standfast.sim.cluster.network_segment import FIRST_CLIENT_SWITCH_PORT
from standfast.sim.cluster.simulated_kernel import ADDRESS, NIC, DiskFault, HeldAddress
from standfast.sim.seeded_random import SeededRandom
from standfast.sim.simulated_engine import NetworkConditions
from tests.checker.facts import Facts
from tests.checker.trace import Fault, Seen, Trace
from tests.sim.world.checked_cluster import UPLINK_PORT, CheckedCluster
from tests.sim.world.faulty_agents import AgentBehaviour, SwitchBehaviour
from tests.sim.world.faulty_neutron import ApiFault, CloudUsers
from tests.sim.world.neutron_vote import NeutronVote
from tests.sim.world.simulated_people import SERVICE, VIP

RELEASED_NAMES = {
    "starve": "cpu-bursts",
    "hiccup": "pause-after",
    "fuse": "power-after",
    "weather": "network",
    "by-hand": "add-address",
    "unput": "delete-address",
    "rot": "flip-byte",
    "terraform": "foreign-write",
}
"""Maps the command names of the first release to the current names, so that old plans and transcripts still run."""

QNETD_US, SLOW_QNETD_US = 300, 400 * US_PER_MS
"""The one-way network delay to the qnetd server: normal, and when the server is slow."""

ADDED_ROUTE = RouteWithSourceAddress("10.9.0.0/16", ADDRESS, is_connected=False, is_hosts_own=False)
"""A route with the failover IP as its source, as the Route agent would add it."""

CONDITION_KEYS = ("delay_us", "jitter_us", "loss", "duplication", "corruption")

BOUNCE_MS = 100
"""How long `replug` takes the carrier away: too briefly for the engine to miss a heartbeat and look at its links."""


class FaultCommands:
    """Executes fault commands on one simulated cluster. A redundant command, such as starting a running node, does nothing."""

    def __init__(self, world: CheckedCluster) -> None:
        self.world = world
        self._chance = SeededRandom(world.seed, "deeds")
        self.count = 0
        self.done: dict[str, int] = {}
        self._cpu_bursts_until_us: dict[NodeId, int] = {}
        self._cast = [int(node) for node in world.hosts]
        self._blocked_ports: set[NodeId] = set()
        self._each = {
            "refresh": world.people.refresh,
            "start": world.boot,
            "stop": world.stop,
            "power": world.power_off,
            "kill": world.kill_all,
            "kill-engine": world.kill_engine,
            "kill-manager": world.kill_manager,
            "kill-keeper": world.kill_keeper,
            "wedge-keeper": world.wedge_keeper,
            "spin": world.spin_manager,
            "resume": world.resume_processes,
            "freeze": world.freeze,
            "rejoin": self._rejoin,
            "isolate": self._isolate,
            "flip-byte": self._flip_byte,
            "crash": lambda node: world.machines[node].agents.crash(SERVICE),
            "add-address": self._add_address,
            "delete-address": self.delete_address,
            "source-routes": self.source_routes,
            "back-up": world.back_up,
            "reinstall": lambda node: world.replace_disk(node, from_backup=False),
            "restore": lambda node: world.replace_disk(node, from_backup=True),
            "mark": world.people.mark,
            "contest": world.people.contest,
            "clear": world.people.clear,
            "cleanup": world.people.cleanup,
            "replay": world.replay,
            "upgrade": world.upgrade,
            "sick": world.sick_hosts.add,
            "cure": world.sick_hosts.discard,
        }
        self._verbs: dict[str, Callable[[list[str]], None]] = {
            "pause": lambda words: world.pause_processes(_node(words[0]), words[1] if len(words) > 1 else "all"),
            "thaw": lambda words: world.thaw(_node(words[0]), clock_stood="stood" in words),
            "restart-engine": lambda words: world.restart_engine(_node(words[0]), int(words[1]) * US_PER_MS),
            "restart-manager": lambda words: world.restart_manager(_node(words[0]), int(words[1]) * US_PER_MS),
            "crash-manager": self._crash_manager,
            "stall": self._stall,
            "busy": self._busy,
            "resources": lambda words: world.people.add_resources(_node(words[0]), int(words[1])),
            "cpu-bursts": self._cpu_bursts,
            "pause-after": self._pause_after,
            "power-after": self._power_after,
            "kill-after-write": lambda words: setattr(world.machines[_node(words[0])], "writes_until_kill", int(words[1])),
            "wall": self._wall,
            "cut": self._cut,
            "mend": self._mend,
            "filter": self._filter,
            "lan-cut": lambda words: self._lan(words, is_cut=True),
            "lan-mend": lambda words: self._lan(words, is_cut=False),
            "carrier": self._carrier,
            "replug": self._replug,
            "network": self._conditions,
            "disk": self._disk,
            "agent": self._agent,
            "stranger": self._stranger,
            "switch": lambda words: setattr(world.segment, "switch", words[0]),
            "move": lambda words: world.people.move(_node(words[0]), _node(words[1])),
            "standby": lambda words: world.people.attribute(_node(words[0]), _node(words[1]), "standby", words[2]),
            "role": lambda words: world.people.role(_node(words[0]), words[1], words[2]),
            "maintenance": lambda words: world.people.maintenance(_node(words[0]), words[1], words[2]),
            "ban": lambda words: world.people.ban(_node(words[0]), words[1], _node(words[2]), words[3]),
            "slow": self._slow,
            "port": self._port,
            "crash-service": lambda words: world.machines[_node(words[0])].agents.crash(words[1]),
            "cast": self._name_nodes,
            "votes": self._votes,
            "fence-device": self._fence_device,
            "cloud": self._cloud,
            "qnetd": self._qnetd,
            "neutron": self._neutron,
            "foreign-write": self._foreign_write,
            "port-security": lambda words: self._in_cloud(
                lambda u: u.switch_port_security(_node(words[0]), is_on=words[1] == "on")
            ),
            "port-quota": lambda words: self._in_cloud(lambda users: users.fill_quota(is_full=words[0] == "full")),
            "reserve-address": lambda words: self._in_cloud(lambda users: users.reserve(words[0])),
            "free-address": lambda words: self._in_cloud(lambda users: users.free(words[0])),
            "openstack": lambda words: self._in_cloud(lambda users: users.type_command(_node(words[0]), words[1], words[2])),
        }
        for part in world.parts:
            self._verbs |= part.commands

    def do(self, text: str) -> None:
        """Execute one command line."""
        text = with_nodes(text, self._cast)
        verb, *words = text.split()
        if words[:1] == ["all"]:
            for node in self.world.hosts:
                self.do(" ".join([verb, str(node), *words[1:]]))
            return
        verb = RELEASED_NAMES.get(verb, verb)
        self.count += 1
        self.done[verb] = self.done.get(verb, 0) + 1
        self.world.say(NodeId(0), f"! {text}")
        if verb in self._each:
            for word in words:
                self._each[verb](_node(word))
        else:
            self._verbs[verb](words)
        self.world.on_surroundings_changed()

    def knows(self, verb: str) -> bool:
        """Return True if `verb` is the name of a command."""
        return RELEASED_NAMES.get(verb, verb) in {**self._each, **self._verbs}

    # ---- time -------------------------------------------------------------------------------------------------------

    def _crash_manager(self, words: list[str]) -> None:
        machine = self.world.machines[_node(words[0])]
        machine.end()
        self.world.at(int(words[1]) * US_PER_MS, lambda: machine.start() if machine.is_wanted else None)

    def _stall(self, words: list[str]) -> None:
        node = _node(words[0])
        if not self.world.machines[node].is_frozen:
            self.world.freeze(node)
            self.world.at(int(words[1]) * US_PER_MS, lambda: self.world.thaw(node, clock_stood=False))

    def _busy(self, words: list[str]) -> None:
        self.world.machines[_node(words[0])].share_processor(int(words[1]))

    def _cpu_bursts(self, words: list[str]) -> None:
        """Let the host's processes run for only a few milliseconds at a time, so that their timers fire late and in bursts."""
        node, for_us = _node(words[0]), int(words[1]) * US_PER_MS
        is_new = self._cpu_bursts_until_us.get(node, 0) <= self.world.now_us
        self._cpu_bursts_until_us[node] = self.world.now_us + for_us
        if is_new:
            self._take_cpu(node)

    def _take_cpu(self, node: NodeId) -> None:
        world = self.world
        if world.now_us >= self._cpu_bursts_until_us[node]:
            return
        without_cpu_ms = self._chance.choice((20, 80, 200, 400, 800))
        world.pause_processes(node)
        world.at(self._chance.between(without_cpu_ms // 2, without_cpu_ms) * US_PER_MS, lambda: self._give_cpu(node))

    def _give_cpu(self, node: NodeId) -> None:
        self.world.resume_processes(node)
        self.world.at(self._chance.between(1, 20) * US_PER_MS, lambda: self._take_cpu(node))

    def end_cpu_bursts(self) -> None:
        """End the effect of `cpu-bursts` on all hosts."""
        self._cpu_bursts_until_us = dict.fromkeys(self._cpu_bursts_until_us, 0)

    def _pause_after(self, words: list[str]) -> None:
        node, effects, for_us = _node(words[0]), int(words[1]), int(words[2]) * US_PER_MS
        machine = self.world.machines[node]

        def interrupt() -> None:
            self.world.pause_processes(node)
            self.world.at(for_us, lambda: self.world.resume_processes(node))

        if machine.node is not None:
            machine.interruption = effects, interrupt

    def _power_after(self, words: list[str]) -> None:
        node = _node(words[0])
        machine = self.world.machines[node]
        if machine.node is not None:
            machine.interruption = int(words[1]), lambda: self.world.power_off(node)

    def _wall(self, words: list[str]) -> None:
        self.world.machines[_node(words[0])].wall_us += int(words[1]) * US_PER_S

    # ---- links ------------------------------------------------------------------------------------------------------

    def _cut(self, words: list[str]) -> None:
        links = [int(words[words.index("link") + 1])] if "link" in words else list(range(self.world.links))
        ends = [int(word) for word in words[: words.index("link") if "link" in words else None] if word != "->"]
        pairs = [(ends[0], ends[1])] if "->" in words else [(ends[0], ends[1]), (ends[1], ends[0])]
        for a, b in pairs:
            if max(a, b) >= FIRST_CLIENT_SWITCH_PORT:
                self.world.segment.cut(a, b)
            else:
                for link in links:
                    self.world.cut_link_one_way(NodeId(a), NodeId(b), link)

    def _filter(self, words: list[str]) -> None:
        for (source, target), link in product(permutations(map(_node, words)), range(self.world.links)):
            self.world.network.cut(source, target, link)

    def _mend(self, words: list[str]) -> None:
        if not words:
            self.world.network.cuts.clear()
            self.world.segment.cuts.clear()
            self.world.segment.changed()
            return
        a, b = (int(word) for word in words if word != "->")
        for pair in ((a, b), (b, a)):
            self.world.segment.restore_path(*pair)
            for link in range(self.world.links):
                is_on_lan = link == 0 and self.world.settings.lan == "shared" and all(n in self.world.machines for n in pair)
                mend = self._mend_if_plugged_in if is_on_lan else self.world.mend_wire
                mend(NodeId(pair[0]), NodeId(pair[1]), link)

    def _others(self, node: NodeId) -> list[int]:
        world = self.world
        clients = [UPLINK_PORT] if world.settings.has_routed_clients and not world.segment.clients else world.segment.clients
        return [*(int(n) for n in world.hosts if n != node), *clients]

    def _isolate(self, node: NodeId, *, is_port_only: bool = False) -> None:
        """Cut the node off. With `is_port_only`, the networks that parts have added still work."""
        world = self.world
        if not (is_port_only and any(part.carries_third_vote for part in world.parts)):
            self._qnetd(["cut", str(node)])
        for other, link in product(self._others(node), range(world.settings.links if is_port_only else world.links)):
            self._cut([str(node), str(other), "link", str(link)])
            world.segment.cut(node, other)
            world.segment.cut(other, node)

    def _rejoin(self, node: NodeId) -> None:
        self._qnetd(["mend", str(node)])
        for other in self._others(node):
            self._mend([str(node), str(other)])

    def _port(self, words: list[str]) -> None:
        node = _node(words[0])
        if words[1] == "blocks":
            self._blocked_ports.add(node)
        else:
            self._blocked_ports.discard(node)
            self._rejoin(node)
        for blocked in sorted(self._blocked_ports):
            self._isolate(blocked, is_port_only=True)

    def _lan(self, words: list[str], *, is_cut: bool) -> None:
        a, b = (int(word) for word in words if word != "->")
        for pair in ((a, b),) if "->" in words else ((a, b), (b, a)):
            (self.world.segment.cut if is_cut else self.world.segment.restore_path)(*pair)

    def _carrier(self, words: list[str]) -> None:
        node, kernel = _node(words[0]), self.world.machines[_node(words[0])].kernel
        if words[1] == "off" and kernel.carrier:
            kernel.unplug_cable()
            self._wires(node, self.world.cut_link_one_way)
        elif words[1] == "on" and not kernel.interfaces[0].is_forwarded:
            port_ms = int(words[2]) if len(words) > 2 else 0
            kernel.plug_in_cable(port_ms, lambda: self._wires(node, self._mend_if_plugged_in))

    def _replug(self, words: list[str]) -> None:
        self._carrier([words[0], "off"])
        self.world.at(BOUNCE_MS * US_PER_MS, lambda: self._carrier([words[0], "on", str(int(words[1]) - BOUNCE_MS)]))

    def _mend_if_plugged_in(self, source: NodeId, target: NodeId, link: int) -> None:
        if all(self.world.machines[node].kernel.interfaces[0].is_forwarded for node in (source, target)):
            self.world.mend_wire(source, target, link)

    def _wires(self, node: NodeId, change: Callable[[NodeId, NodeId, int], None]) -> None:
        """Apply `change` to the node's first cluster link to every peer, if that link runs over the clients' LAN segment."""
        if self.world.settings.lan == "shared":
            for other in [n for n in self.world.hosts if n != node]:
                for pair in ((node, other), (other, node)):
                    change(*pair, 0)
        self.world.on_surroundings_changed()
        self.world.segment.changed()

    def _conditions(self, words: list[str]) -> None:
        given = {name: int(value) for name, value in (word.split("=") for word in words)}
        self.world.segment.loss = given.pop("lan_loss", self.world.segment.loss)
        self.world.network.conditions = NetworkConditions(**given) if given else NetworkConditions()
        self.world.segment.changed()

    # ---- disks, agents, people --------------------------------------------------------------------------------------

    def _disk(self, words: list[str]) -> None:
        disk = self.world.machines[_node(words[0])].disk
        disk.disk_fault = DiskFault(words[1])
        if disk.disk_fault is DiskFault.STALLS:
            disk.stall_us = int(words[2]) * US_PER_MS

    def _flip_byte(self, node: NodeId) -> None:
        self.world.invariants.is_forgiving_disks = True
        self.world.recorder.event(Fault.LOST_DISK, node)
        self.world.machines[node].disk.corrupt_byte()

    def _agent(self, words: list[str]) -> None:
        node = _node(words[0])
        given = dict(word.split("=") for word in words[1:])
        behaviour = AgentBehaviour(
            fails=int(given.get("fails", 0)),
            hangs=given.get("hangs", ""),
            lies=given.get("lies", ""),
            stubborn="stubborn" in given,
            slow_ms=int(given.get("slow_ms", 0)),
            garbage="garbage" in given,
        )
        self.world.machines[node].agents.behaviours[SERVICE] = behaviour

    def _fence_device(self, words: list[str]) -> None:
        self.world.switch.behaviour = SwitchBehaviour(words[0])

    def _cloud(self, words: list[str]) -> None:
        if self.world.neutron is not None:
            self.world.neutron.api_fault = ApiFault(words[0])

    def _qnetd(self, words: list[str]) -> None:
        device = self.world.device
        if device is None:
            return
        if words[0] in ("cut", "mend"):
            device.cuts[_node(words[1])] = words[0] == "cut"
            return
        device.delay_us = SLOW_QNETD_US if words[0] == "slow" else QNETD_US
        if words[0] in ("away", "old"):
            device.stop()
        if words[0] != "away":
            device.start(is_old=words[0] == "old")

    def _neutron(self, words: list[str]) -> None:
        device: object = self.world.device
        if isinstance(device, NeutronVote) and words[0] == "delete":
            device.delete_ports(f"standfast:{words[1]}")
        elif isinstance(device, NeutronVote):
            device.has_late_writes = True

    def _foreign_write(self, words: list[str]) -> None:
        if self.world.neutron is not None:
            self.world.neutron.foreign_write(_node(words[0]))

    def _in_cloud(self, act: Callable[[CloudUsers], None]) -> None:
        if self.world.cloud_users is not None:
            act(self.world.cloud_users)

    def _stranger(self, words: list[str]) -> None:
        self.world.segment.stranger = ADDRESS if words[0] == "on" else ""

    def _add_address(self, node: NodeId) -> None:
        kernel = self.world.machines[node].kernel
        if kernel.host.is_powered and ADDRESS not in kernel.held:
            self.world.invariants.by_hand[node] = None
            self.world.recorder.event(Fault.ADDED_BY_HAND, node, VIP)
            kernel.held[ADDRESS] = HeldAddress(InterfaceAddress(NIC, ADDRESS, 24, "", None), None, 0)
            kernel.changed()

    def delete_address(self, node: NodeId) -> None:
        self.world.recorder.event(Fault.CRASH, node, VIP)
        self.world.machines[node].kernel.drop_address(ADDRESS)

    def _slow(self, words: list[str]) -> None:
        for machine in self.world.machines.values():
            machine.agents.takes_ms[words[0], words[1]] = int(words[2])

    def _name_nodes(self, words: list[str]) -> None:
        self._cast = cast_of(self.world.recorder.trace, words[0], self.world.recorder.now_s)

    def source_routes(self, node: NodeId) -> None:
        kernel = self.world.machines[node].kernel
        held = kernel.held.get(ADDRESS)
        is_in_subnet = held is not None and held.seen.interface == NIC and kernel.has_subnet  # IPsrcaddr needs that.
        if kernel.is_running and is_in_subnet and node not in self.world.invariants.by_hand:
            kernel.routes = {network: replace(route, source=ADDRESS) for network, route in kernel.routes.items()}
            kernel.add_route(ADDED_ROUTE)

    def _votes(self, words: list[str]) -> None:
        node = _node(words[0])
        if self.world.hosts[node].is_up and not self.world.hosts[node].is_paused:
            self.world.is_overridden = self.world.has_forced_quorum = True
            self.world.recorder.event(Seen.EXPECTED_VOTES, node, words[1])
            self.world.adjust(node, OperatorCommand("expected_votes", NodeId(0), int(words[1])))


def cast_of(trace: Trace, resource: str, now_s: float) -> list[int]:
    """Return the numbers of all nodes, beginning with the one that has the resource, or its primary."""
    role = max(role for role in trace.configuration.roles if role.resource == resource)
    nodes = sorted(trace.configuration.nodes, key=lambda node: now_s not in Facts(trace).active(role, node))
    return [int(node.removeprefix("n")) for node in nodes]


def with_nodes(command: str, cast: list[int]) -> str:
    """Replace A, B and C in a command by the numbers in `cast`."""
    return re.sub(r"[ABC]\b", lambda letter: str(cast["ABC".index(letter[0])]), command)


def _node(word: str) -> NodeId:
    return NodeId(int(word))
