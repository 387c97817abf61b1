"""Hosts with the real `Replica`, a disk and a store in memory, and connections that a seed delays and cuts.

The rules are checked from outside, on what the disks and stores hold:

- No saved version disappears. A peer's version overwrites or deletes a file only if it descends from that file. The rig keeps
  the descent itself (`World.ancestors`), and never compares version vectors. A person's `send` also descends from what that
  host had been offered by then. The exceptions are a host's first copy, and a `discard` on that host.
- An entry that a host's check rejects leaves no host, and is installed on none.
- A host that is in maintenance or in standby sends nothing.
- A file that was written on a host that is taken out reaches no other, unless a person says so or it is a host's first copy.
"""

from __future__ import annotations

import random
from collections import defaultdict, deque

from standfast.base.declared_files import Hold, Mode
from standfast.files import replica_effects as fx
from standfast.files.replica import Replica
from standfast.files.versions import NO_VERSION, Entry, Kind, is_folder, is_same, parent_of

TOP = b"site"
FOLDER = Entry(Kind.FOLDER, 0o755, "root", "root")
NAMES = [b"site/" + name for name in (b"a", b"b", b"c", b"d", b"d/e", b"d/f", b"d/f/g", b"h")]
NOTHING_SAVED = fx.Save(0, "/", {})


def file(text: str) -> Entry:
    return Entry(Kind.FILE, 0o644, "root", "root", text.encode(), len(text))


def tree(**texts: str) -> dict:
    return {TOP: FOLDER} | {b"site/" + name.encode(): file(text) for name, text in texts.items()}


def identity(name, version):
    return name, version.entry, frozenset(version.seen.items())


class Host:
    def __init__(self, world, name, disk):
        self.world, self.name, self.disk = world, name, dict(disk)
        self.saved, self.kept, self.mode, self.mount = NOTHING_SAVED, set(), Mode.ACTIVE, "/"
        self.rejects = {fx.Stage.CHECK: b"typo", fx.Stage.RELOAD: b"crash"}
        self.replica, self.task, self.reloads, self.is_installing = None, None, 0, False
        self.is_unreadable = False

    def boot(self):
        self.replica, self.task = Replica(self.name, lambda: self.world.chance.getrandbits(60) + 1, self.saved), None
        self.heard, self.next_order, self.task_order = {}, None, None
        self.configure()
        self.scan()

    def configure(self):
        peers = frozenset(other for other in self.world.hosts if self.world.is_linked(self.name, other))
        self.step(fx.Configured(self.mode, peers, self.world.source, is_taken_out=self.mode is Mode.RECEIVING))

    def scan(self):
        self.step(fx.ScanFailed("unreadable") if self.is_unreadable else fx.Scanned((TOP,), dict(self.disk), self.mount))

    def write(self, name, entry):
        """Replace or delete an entry, with all that is below it."""
        if b"/" in name and not is_folder(self.disk.get(parent_of(name))):
            return
        for each in [each for each in self.disk if each == name or each.startswith(name + b"/")]:
            del self.disk[each]
        if entry is not None:
            self.disk[name] = entry

    def put(self, **texts):
        for name, text in texts.items():
            self.write(b"site/" + name.encode(), file(text) if text else None)

    def step(self, event):
        match event:
            case fx.OfferReceived(peer, offer):
                self.heard[peer] = ({} if offer.is_whole else self.heard[peer]) | offer.versions
            case fx.PeerLost(peer):
                self.heard.pop(peer, None)
            case fx.Order.SEND | fx.Order.DISCARD:
                self.next_order = event
            case fx.Proceed():
                self.task_order, self.next_order = self.next_order, None
        effects = self.replica.step(event)
        self.replica.check()
        for effect in effects:
            match effect:
                case fx.Save(lineage, mount, versions, forgotten):
                    for name, version in versions.items():
                        self.judge_patch(name, version, event)
                        self.judge(name, version, is_agreement=isinstance(event, fx.Proceed))
                    merged = {name: each for name, each in {**self.saved.versions, **versions}.items() if name not in forgotten}
                    self.kept.update(self.saved.versions[name].entry for name in versions if name in self.saved.versions)
                    self.saved = fx.Save(lineage, mount, merged)
                case fx.KeepRivals(_, entries):
                    self.kept.update(entries.values())
                case fx.Announce(offer):
                    self.world.send(self, offer, list(self.world.hosts))
                case _:
                    self.task = effect, dict(self.disk)
        return effects

    def judge_patch(self, name, version, event):
        own, patches = self.saved.versions.get(name, NO_VERSION).entry, self.world.patches
        if self.task_order is not None or not self.saved.lineage:
            patches.clear()
        elif self.is_installing:
            assert own == version.entry or (name, version.entry) not in patches, f"{self.name} took the patch {version.entry}"
        elif isinstance(event, fx.TaskDone) and version.entry and version.entry.kind is Kind.FILE:
            (patches.add if self.mode is Mode.RECEIVING else patches.discard)((name, version.entry))

    def judge(self, name, version, is_agreement):
        """Record what a version of this host's own making descends from. One that it has taken must descend from its file."""
        world, own = self.world, self.saved.versions.get(name, NO_VERSION)
        if self.is_installing:
            if own.entry and own.entry.kind is Kind.FILE and own.entry != version.entry:
                if self.task_order is fx.Order.DISCARD:
                    world.discarded.add(own.entry)
                known = world.ancestors[identity(name, version)]
                assert own.entry in known or own.entry in world.discarded, f"{self.name} lost {own.entry} to {version.entry}"
            return
        parents = [each[name] for each in self.heard.values() if name in each]
        if is_agreement:
            assert own.entry == version.entry
            parents = [each for each in parents if each.entry == own.entry]
        elif self.task_order is not fx.Order.SEND:
            parents = []
        for parent in (own, *parents):
            world.ancestors[identity(name, version)] |= {parent.entry, *world.ancestors[identity(name, parent)]}

    def advance(self, skips_turn=False):
        """End the running task, or scan and begin the next one. Return True if anything happened."""
        if self.task is None:
            self.scan()
            return bool(self.step(fx.Proceed(skips_turn)))
        (task, seen), self.task = self.task, None
        if isinstance(task, fx.Verify):
            self.scan()
            self.step(fx.TaskDone(self.try_out(seen, task.reloads)))
        else:
            self.install(task)
        return True

    def try_out(self, disk, reloads):
        for stage in (fx.Stage.CHECK, fx.Stage.RELOAD)[: 1 + reloads]:
            self.reloads += stage is fx.Stage.RELOAD
            if any(self.rejects[stage] in entry.content for entry in disk.values()):
                return stage
        return None

    def install(self, task):
        after = {name: entry for name, entry in (self.disk | {n: r.after for n, r in task.replacements.items()}).items() if entry}
        is_outdated = not all(is_same(self.disk.get(name), each.before) for name, each in task.replacements.items())
        if is_outdated or not all(is_folder(after.get(parent_of(name))) for name in after if b"/" in name):
            self.step(fx.TaskDone(fx.Stage.FILES))
            return
        failure = self.try_out(after, True) if task.replacements else None
        if failure is None:
            for name, (before, _) in task.replacements.items():
                self.kept.add(before)
                if self.saved.lineage and self.task_order is not fx.Order.DISCARD:
                    assert before == self.saved.versions.get(name, NO_VERSION).entry, f"{self.name} lost its edit {before}"
            self.disk = after
        self.is_installing = True
        self.step(fx.TaskDone(failure))
        self.is_installing = False

    @property
    def holds(self):
        return {problem.hold for problem in self.replica.problems}


class World:
    def __init__(self, disks, seed=0, source=""):
        self.chance, self.source = random.Random(seed), source
        self.hosts = {f"n{number}": Host(self, f"n{number}", disk) for number, disk in enumerate(disks, 1)}
        self.queues = {}
        self.ancestors, self.discarded, self.patches = defaultdict(set), set(), set()
        for host in self.hosts.values():
            host.boot()
        self.heal()

    def is_linked(self, one, other):
        return (one, other) in self.queues

    def send(self, host, offer, receivers):
        assert host.mode is Mode.ACTIVE or not offer.versions
        assert not offer.lineage or not any(each.entry and b"typo" in each.entry.content for each in offer.versions.values())
        for other in receivers:
            if self.is_linked(host.name, other):
                self.queues[host.name, other].append(offer)

    def link(self, one, other):
        if one != other and not self.is_linked(one, other):
            for sender, receiver in ((one, other), (other, one)):
                self.queues[sender, receiver] = deque()
                self.hosts[sender].configure()
                self.send(self.hosts[sender], self.hosts[sender].replica.whole_offer(), [receiver])

    def cut(self, one, other):
        for sender, receiver in ((one, other), (other, one)):
            if self.queues.pop((sender, receiver), None) is not None:
                self.hosts[receiver].step(fx.PeerLost(sender))
        self.hosts[one].configure()
        self.hosts[other].configure()

    def isolate(self, name):
        for other in self.hosts:
            self.cut(name, other)

    def heal(self):
        for one in self.hosts:
            for other in self.hosts:
                self.link(one, other)

    def deliver(self, sender, receiver):
        self.hosts[receiver].step(fx.OfferReceived(sender, self.queues[sender, receiver].popleft()))

    def settle(self):
        for _ in range(200):
            is_busy = any(self.queues.values())
            for pair, queue in self.queues.items():
                while queue:
                    self.deliver(*pair)
            if not [host for host in self.hosts.values() if host.advance()] and not is_busy:
                return
        raise AssertionError("the hosts never come to rest")

    def order(self, host, order):
        host.step(order)

    def is_equal(self):
        return all(host.disk == self.hosts["n1"].disk for host in self.hosts.values())


def play(seed):
    """Draw a history. Then the hosts must be equal or say why not, and must become equal when a person has chosen."""
    chance = random.Random(seed)
    start = tree(a="a", b="b", c="c")
    world = World([start] * chance.choice((2, 2, 3, 4)), seed)
    if chance.random() < 0.8:
        world.settle()
    hosts, backups, has_person = list(world.hosts.values()), {}, chance.random() < 0.4
    for number in range(chance.randrange(20, 250)):
        host, other = chance.choice(hosts), chance.choice(hosts)
        draw = chance.random()
        if draw < 0.15:
            text = chance.choice(("typo", "crash", *["text"] * 20)) + str(number)
            host.write(chance.choice(NAMES), chance.choice((None, FOLDER, file(text), file(text), file(text))))
        elif draw < 0.55:
            host.advance(skips_turn=chance.random() < 0.1)
        elif draw < 0.85 and (waiting := [pair for pair, queue in world.queues.items() if queue]):
            world.deliver(*chance.choice(waiting))
        elif draw < 0.94:
            (world.link if chance.random() < 0.8 else world.cut)(host.name, other.name)
        else:
            _disturb(world, host, backups, has_person)
    _judge_the_end(world)
    return world


def _disturb(world, host, backups, has_person):
    kind = world.chance.choice(("reboot", "backup", "restore", "reinstall", "mode", "unreadable", "retry", "send", "discard"))
    if kind == "backup":
        backups[host.name] = dict(host.disk), host.saved
    elif kind == "mode":
        host.mode = world.chance.choice((Mode.ACTIVE, *Mode))
        host.configure()
    elif kind == "unreadable":
        host.is_unreadable = not host.is_unreadable
    elif kind in ("retry", "send", "discard"):
        world.order(host, fx.Order[kind.upper()] if has_person else fx.Order.RETRY)
    else:
        world.isolate(host.name)
        if kind == "reinstall":
            host.disk, host.saved = tree(a="default"), NOTHING_SAVED
        elif kind == "restore" and host.name in backups:
            disk, host.saved = backups[host.name]
            host.disk = dict(disk)
        host.boot()


def _judge_the_end(world):
    hosts = list(world.hosts.values())
    for host in hosts:
        host.mode, host.is_unreadable = Mode.ACTIVE, False
        host.configure()
        host.step(fx.Order.RETRY)
    world.heal()
    world.settle()
    assert world.is_equal() or any(host.holds - {Hold.BEHIND, Hold.AWAITS_PEERS} for host in hosts), "they differ silently"

    for host in hosts:
        for name, entry in list(host.disk.items()):
            if b"typo" in entry.content or b"crash" in entry.content:
                host.write(name, file(f"mended on {host.name}: {name}"))
    world.settle()
    chosen = next((host for host in hosts if host.saved.lineage), hosts[0])
    chosen.put(a="the last word")
    wanted = dict(chosen.disk)
    for _ in range(3):
        for host in hosts:
            if host is not chosen and host.holds and (host.replica.edits or host.saved.lineage != chosen.saved.lineage):
                world.order(host, fx.Order.DISCARD)
        world.order(chosen, fx.Order.SEND)
        world.settle()
    if len({host.saved.lineage for host in hosts}) == 1:
        assert all(host.disk == wanted and not host.holds for host in hosts), [(host.name, host.holds) for host in hosts]
    else:
        assert len(hosts) > 2, "a pair with two first copies is mended by one discard"
