"""A small simulated cluster for ReplicatedCib state machines, with partitions, an ordering engine, disks and crashes.

There is no clock: the test chooses each step. The engine gives the guarantees of engine/engine_contract.py:

- The messages of a view have one order.
- Nodes that move to the next view together have delivered the same messages.
- A message that its sender did not see delivered in one view is sent again in the sender's next view.
- A manager that attaches in the middle of a view receives only later messages.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from standfast.base.ids import NodeId
from standfast.base.report import LogReport, Report
from standfast.cib import merge_conflicts
from standfast.cib.change_format import Change, Operation, OpKind, Origin, encode_change
from standfast.cib.cib_document import Version, compact_xml
from standfast.cib.cib_effects import (
    AppendToJournal,
    BackUpDroppedCib,
    Broadcast,
    ChangeDelivered,
    CibChangeProcessed,
    MemberAbsent,
    MessageDelivered,
    ReplicaInput,
    Rewrite,
    Synced,
    ViewInstalled,
    ViewLost,
    decode_message,
    encode_message,
)
from standfast.cib.journal import recover_newest_record
from standfast.cib.replicated_cib import ReplicatedCib


@dataclass(frozen=True)
class Sent:
    """A queued or ordered message: a protocol message, a change (number > 0), or a notice that the sender's manager is absent."""

    sender: int
    data: bytes
    number: int = 0
    is_absence: bool = False
    boot: int = 0


@dataclass
class View:
    seq: int
    members: tuple[int, ...]
    quorate: bool
    log: list[Sent] = field(default_factory=list)
    taken: dict[tuple[int, int], None] = field(default_factory=dict)
    """(log position, node) for each change that the node's state machine has applied, and not just its engine received."""


@dataclass
class Host:
    """One host: its engine, its disk, and the manager's state machine while the manager runs."""

    node: int
    disk: bytes = b""
    machine: ReplicatedCib | None = None
    boot: int = 0
    number: int = 0
    view: View | None = None
    at: int = 0
    outbox: list[Sent] = field(default_factory=list)
    kept: list[BackUpDroppedCib] = field(default_factory=list)
    applied: list[CibChangeProcessed] = field(default_factory=list)
    synced: list[Synced] = field(default_factory=list)
    is_told_absent: bool = True
    said: list[Report] = field(default_factory=list)


class World:
    """The simulated cluster. Every host is in exactly one view, and a view with a majority of all hosts is quorate."""

    def __init__(self, count: int) -> None:
        self.is_of_one_release = True
        self.hosts = {node: Host(node) for node in range(1, count + 1)}
        self.is_two_node = False
        self.seq = 0
        self.highest: dict[int, Version] = {}
        self.digests: dict[Version, str] = {}
        self.read: dict[tuple[int, int, int], bytes] = {}
        self.acknowledged: dict[str, None] = {}
        self.answered: dict[str, None] = {}
        self.unanswered: dict[tuple[int, int], None] = {}
        self.stable: list[tuple[View, int, str, Version, str]] = []
        self.settle_views([list(self.hosts)])

    # ---- actions for the tests --------------------------------------------------------------------------------------

    def settle_views(self, groups: list[list[int]], *, quorate: bool = False) -> None:
        """Flush the old views, and install a new view for each group.

        `quorate` makes groups without a majority quorate too. From then on, two sides may use the same version number.
        """
        self.is_two_node = self.is_two_node or quorate
        for group in groups:
            members = tuple(sorted(group))
            self.seq += 1
            new = View(self.seq, members, quorate or 2 * len(members) > len(self.hosts))
            for old in {id(self.hosts[n].view): self.hosts[n].view for n in members}.values():
                if old is None:
                    continue
                along = [n for n in members if self.hosts[n].view is old]
                upto = max(self.hosts[n].at for n in along)
                for n in along:
                    while self.hosts[n].at < upto:
                        self.deliver(n)
                    for sent in old.log[upto:]:
                        if sent.sender == n and not sent.is_absence:
                            self.hosts[n].outbox.append(sent)
            for n in members:
                host = self.hosts[n]
                host.view, host.at = new, 0
                if host.machine is not None:
                    self.step(n, ViewInstalled(new.seq, tuple(NodeId(m) for m in members), new.quorate))
                elif host.is_told_absent:
                    host.outbox.append(Sent(n, b"", is_absence=True))

    def start(self, node: int) -> None:
        """Start the node's manager, and attach it to the current view."""
        host = self.hosts[node]
        assert host.machine is None
        host.boot += 1
        host.number = 0
        host.machine = ReplicatedCib(NodeId(node), node * 1000 + host.boot, recover_newest_record(host.disk))
        self.attach(node)

    def attach(self, node: int) -> None:
        host = self.hosts[node]
        assert host.view is not None
        host.is_told_absent = False
        host.at = len(host.view.log)
        self.step(node, ViewInstalled(host.view.seq, tuple(NodeId(m) for m in host.view.members), host.view.quorate))

    def break_line(self, node: int) -> None:
        """Disconnect the manager from its engine, and attach it again."""
        self.step(node, ViewLost())
        self.attach(node)

    def crash(self, node: int) -> None:
        """Kill the node's manager."""
        host = self.hosts[node]
        host.machine = None
        self.unanswered = {key: None for key in self.unanswered if key[0] != node}
        host.outbox = [sent for sent in host.outbox if sent.is_absence]
        host.is_told_absent = True
        host.outbox.append(Sent(node, b"", is_absence=True))

    def write(self, node: int, name: str, *, to_status: bool = False) -> bool:
        """Add an object called `name` as a client of `node`. Return False if the node's CIB is not in sync."""
        host = self.hosts[node]
        if host.machine is None or not host.machine.is_synced:
            return False
        if to_status:
            operation = Operation(OpKind.MODIFY, "status", xml=f'<node_state id="{node}" uname="{name}"/>', allow_create=True)
        else:
            operation = Operation(OpKind.CREATE, "resources", xml=f'<primitive id="{name}" class="lsb" type="Dummy"/>')
        self.send(node, Change((operation,), Origin("u", name, f"n{node}", 1)))
        return True

    def list_nodes(self, node: int) -> None:
        """Add the members of the node's view to the CIB's nodes section, as the coordinator does."""
        view = self.hosts[node].view
        assert view is not None
        rows = (f'<node id="{each}" uname="n{each}"/>' for each in view.members)
        operations = [Operation(OpKind.MODIFY, "nodes", xml=xml, allow_create=True) for xml in rows]
        operations.append(Operation(OpKind.CREATE, "resources", xml='<primitive id="nodes" class="lsb" type="Dummy"/>'))
        self.send(node, Change(tuple(operations), Origin("u", "nodes", f"n{node}", 1)))

    def contest(self, node: int, own: int) -> None:
        """Append `own` to a value that other nodes change too. The write fails if the value has changed meanwhile."""
        machine = self.hosts[node].machine
        if machine is None or not machine.is_synced:
            return
        before = self.contested(node)
        value = f"{before},{own}" if before else str(own)
        pair = f'<nvpair id="contested" name="contested" value="{value}"/>'
        if before:
            operation = Operation(OpKind.MODIFY, xpath=f"//nvpair[@id='contested' and @value='{before}']", xml=pair)
        else:
            xml = f'<cluster_property_set id="contested-set">{pair}</cluster_property_set>'
            operation = Operation(OpKind.CREATE, "crm_config", xml=xml)
        self.send(node, Change((operation,), Origin("u", f"#{own}", f"n{node}", 1)))

    def contested(self, node: int) -> str:
        """Return the node's copy of the value that `contest` changes."""
        machine = self.hosts[node].machine
        assert machine is not None
        return next((str(pair.get("value")) for pair in machine.cib.root.iter("nvpair") if pair.get("id") == "contested"), "")

    def send(self, node: int, change: Change) -> None:
        """Submit a change as a client of `node`."""
        host = self.hosts[node]
        host.number += 1
        host.outbox.append(Sent(node, encode_change(change), host.number, boot=host.boot))

    def order(self, node: int) -> bool:
        """Append the node's oldest queued message to its view's log. Return False if there is none."""
        host = self.hosts[node]
        if not host.outbox:
            return False
        assert host.view is not None
        host.view.log.append(host.outbox.pop(0))
        return True

    def deliver(self, node: int) -> bool:
        """Deliver the next message of its view to `node`. Return False if there is none."""
        host = self.hosts[node]
        assert host.view is not None
        if host.at >= len(host.view.log):
            return False
        sent = host.view.log[host.at]
        host.at += 1
        if host.machine is None:
            return True
        event: ReplicaInput
        if sent.is_absence:
            event = MemberAbsent(NodeId(sent.sender))
        elif sent.number:
            if sent.sender == node and sent.boot == host.boot:
                self.unanswered[node, sent.number] = None
            event = ChangeDelivered(NodeId(sent.sender), sent.number, sent.data)
        else:
            event = MessageDelivered(NodeId(sent.sender), decode_message(sent.data))
        self.step(node, event)
        return True

    def run(self) -> None:
        """Order and deliver messages until none are left."""
        for _ in range(100_000):
            moved = [self.order(n) for n in self.hosts] + [self.deliver(n) for n in self.hosts]
            if not any(moved):
                return
        raise AssertionError("it never ends")

    # ---- effects and checks -----------------------------------------------------------------------------------------

    def step(self, node: int, event: ReplicaInput) -> None:
        host = self.hosts[node]
        assert host.machine is not None
        for effect in host.machine.step(event):
            match effect:
                case Broadcast(message):
                    host.outbox.append(Sent(node, encode_message(message), boot=host.boot))
                case AppendToJournal(data):
                    assert host.disk, "an append to a file that was never begun"
                    host.disk += data
                case Rewrite(data):
                    host.disk = data
                case BackUpDroppedCib():
                    host.kept.append(effect)
                case CibChangeProcessed():
                    host.applied.append(effect)
                    if effect.sender == node:
                        self.unanswered.pop((node, effect.number), None)
                    self.note_applied(node, effect)
                case Synced():
                    host.synced.append(effect)
                case LogReport(report):
                    host.said.append(report)
        host.machine.check()
        self.watch(node)

    def note_applied(self, node: int, applied: CibChangeProcessed) -> None:
        """Record that the node has applied a change.

        A change counts as acknowledged once every member has applied it, in a quorate view in which all members have a manager.
        """
        host = self.hosts[node]
        assert host.view is not None
        machine = host.machine
        assert machine is not None
        if applied.outcome is None or not applied.outcome.has_configuration_changes:
            return
        host.view.taken[host.at, node] = None
        if applied.sender != node:
            return
        self.answered[machine.cib.root.get("update-client", "")] = None
        if host.view.quorate and not machine.members_without_manager:
            name = machine.cib.root.get("update-client")
            assert name is not None
            self.stable.append((host.view, host.at, name, applied.outcome.after, machine.cib.digest()))

    def watch(self, node: int) -> None:
        machine = self.hosts[node].machine
        assert machine is not None
        version = machine.cib.version
        if machine.is_synced:
            assert version >= self.highest.get(node, Version()), "a version went back"
            self.highest[node] = version
            text = compact_xml(machine.cib.configuration)
            first = self.read.setdefault((node, version.admin_epoch, version.epoch), text)
            assert first == text or not self.is_of_one_release, f"{version} was another configuration on this host"
        for item in list(self.stable):
            where, at, name, number, digest = item
            if all((at, m) in where.taken for m in where.members):
                self.acknowledged[name] = None
                self.stable.remove(item)
                known = self.digests.setdefault(number, digest)
                assert known == digest or self.is_two_node, f"{number} names two documents"

    def documents(self, members: list[int]) -> list[str]:
        """Return the CIB digests of those `members` that are in sync."""
        found = []
        for node in members:
            machine = self.hosts[node].machine
            if machine is not None and machine.is_synced:
                found.append(machine.cib.digest())
        return found

    def names(self, node: int) -> list[str]:
        machine = self.hosts[node].machine
        assert machine is not None
        return [str(e.get("id")) for e in machine.cib.root.iter("primitive")]

    def numbers(self, node: int) -> list[str]:
        """Return the numbers that `contest` has added, whether in the current value or recorded as a merge conflict."""
        machine = self.hosts[node].machine
        assert machine is not None
        values = [self.contested(node), *(conflict.lost for conflict in merge_conflicts.read_conflict_records(machine.cib.root))]
        return [f"#{number}" for value in values for number in value.split(",")]
