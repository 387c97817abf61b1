"""Two labs with the same hosts and keepalived.conf files. One keeps keepalived, and the other is migrated to Standfast."""

from __future__ import annotations

import random
import re
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from standfast.lab.engine_clusters import SYSTEM_PATH
from standfast.lab.lab_network import Host, Lab, path_of_commands, wait_until

CONF = "/etc/keepalived/keepalived.conf"
CALLS = "/run/calls"
SCRIPTS = {
    "/etc/alive": 'test ! -e "/run/dead-$1"',
    "/etc/unprivileged": 'test "$(id -un)" = nobody && test ! -e /run/dead-web',
    "/etc/slow": "test ! -e /run/slow || sleep 2; test ! -e /run/hung || sleep 9",
    "/etc/give-up": "test ! -e /run/dead-nginx || killall keepalived",
    "/etc/tell": f'echo "$@" "$(id -un)" >>{CALLS}',
}
QUIET_S = 6.0
"""keepalived has settled if nothing has changed for this long: two runs of a check, and three adverts."""


def block(head: str, *lines: str) -> str:
    return head + " {\n" + "".join(f"  {line}\n" for line in lines if line) + "}\n"


class Site(NamedTuple):
    """Some hosts, and the function that returns the keepalived.conf of the host with a number, counted from 1."""

    conf: Callable[[int], str]
    host_count: int = 2


class Twin:
    """One of the two labs."""

    def __init__(self, site: Site) -> None:
        self.lab = Lab([f"node{number}" for number in range(1, site.host_count + 1)])
        self.hosts = dict(enumerate(self.lab.hosts.values(), start=1))
        self.is_migrated = False
        self._site = site

    def start(self) -> None:
        for number, host in self.hosts.items():
            host.path = f"{path_of_commands()}:{SYSTEM_PATH}"
            host.write(CONF, self._site.conf(number).encode())
            host.write(CALLS, b"", 0o666)
            for path, body in SCRIPTS.items():
                host.write(path, f"#!/bin/sh\n{body}\n".encode(), 0o755)
        for number, host in self.hosts.items():
            self.start_keepalived(host)
            if number == 1:  # An instance with `nopreempt` stays on the host that was first.
                wait_until("the first host has an address", lambda: self.observe()["addresses"], 20, 0.5)
                time.sleep(1)
        self.settle()

    def migrate(self) -> None:
        """Follow the steps that `standfast import` prints. The first host is MASTER."""
        first, *others = self.hosts.values()
        for host in others:
            first.write(f"/run/{host.name}.conf", host.read_bytes(CONF))
        first.type(f"standfast import {CONF} {' '.join(f'{host.name}=/run/{host.name}.conf' for host in others)} >/run/web.crm")
        for host in others:
            said = first.type("crm cluster init --yes" if host is others[0] else "crm cluster invite")
            host.type(f"echo {max(said.split(), key=len)} | crm cluster join")
        for command in re.findall(r"that is MASTER .*: (touch .*)", first.read("/run/web.crm")):
            first.type(command)
        said = first.type("crm -w configure load update /run/web.crm")
        assert "WARNING" not in said, said
        for host in self.hosts.values():
            host.type(f"sed -i 's/^ *notify/#&/' {CONF}; kill -HUP $(cat /run/keepalived.pid)")
        time.sleep(2)
        for host in (*others, first):
            if "--without-vrrp" in first.read("/run/web.crm"):
                host.type(f"mv {CONF} {CONF}.vrrp && standfast import --without-vrrp {CONF}.vrrp >{CONF}")
                host.type("kill -HUP $(cat /run/keepalived.pid)")
                time.sleep(2)
                continue
            host.type("kill $(cat /run/keepalived.pid)")
            wait_until("keepalived has ended", lambda host=host: not host.named("keepalived"), 10)
        self.is_migrated = True

    def observe(self) -> dict[str, dict]:
        """Return which host has each virtual address, route and rule, and each host's calls of each notify script."""
        addresses: dict[str, list[int]] = {}
        calls: dict[tuple[int, str], list[str]] = {}
        for number, host in self.hosts.items():
            shown = host.type(f"ip -o addr; ip route show table all; ip rule; sed 's/^/call /' {CALLS}")
            for found in re.findall(
                r"inet (172\.16\.0\.1\d\d/\d+)|^(10\.9\.\S+ via \S+)|(from 10\.9\..* lookup \d+)", shown, re.M
            ):
                addresses.setdefault("".join(found), []).append(number)
            for script, arguments in re.findall(r"^call (\S+) (.*)", shown, re.M):
                calls.setdefault((number, script), []).append(arguments)
        return {"addresses": addresses, "calls": calls}

    def settle(self, quiet_s: float = QUIET_S) -> None:
        seen, since_s = None, 0.0
        deadline_s = time.monotonic() + 60
        while seen is None or time.monotonic() < since_s + quiet_s:
            assert time.monotonic() < deadline_s, f"the hosts do not settle: {seen}"
            if (now := self.observe()) != seen:
                seen, since_s = now, time.monotonic()
            time.sleep(0.5)

    def forget_calls(self) -> None:
        for host in self.hosts.values():
            host.type(f": >{CALLS}")

    def power_off(self, number: int) -> None:
        host = self.hosts[number]
        self.lab.cut_power(host.name)
        host.type(
            f"ip addr flush dev eth0; ip addr add {host.address}/24 brd + dev eth0; rm -f /run/*.pid /run/resource-agents/*"
        )
        host.type("while ip rule del table 9 2>/dev/null; do :; done")

    def power_on(self, number: int) -> None:
        host = self.hosts[number]
        self.lab.restore_power(host.name)
        if self.is_migrated:
            host.type("crm cluster start")
        else:
            self.start_keepalived(host)

    def end_failback_delay(self) -> None:
        """End the minute for which a returned host takes nothing back, of which the import warns. Any change ends it."""
        self.hosts[1].type(f"crm_attribute -n last-lrm-refresh -v {time.monotonic_ns()}", check=False)

    def start_keepalived(self, host: Host) -> None:
        host.start(["keepalived", "-n", "-l"], self.lab.folder / f"{host.name}-keepalived.out")


class Fault(NamedTuple):
    """Something that happens to both labs. After a host's return, `is_return` is set."""

    text: str
    apply: Callable[[Twin], object]
    is_return: bool = False


def _typed(text: str, number: int, line: str) -> Fault:
    return Fault(f"{text} on node{number}", lambda twin: twin.hosts[number].type(line))


def _failing(chance: random.Random, numbers: list[int], check: str) -> Iterator[Fault]:
    """Let a check fail on one host after another, and then succeed again in the same drawn order."""
    order = chance.sample(numbers, len(numbers))
    yield from (_typed(f"{check} fails", number, f"touch /run/dead-{check}") for number in order)
    yield from (_typed(f"{check} succeeds", number, f"rm /run/dead-{check}") for number in order)


def _slow_check(_: random.Random, __: list[int]) -> Iterator[Fault]:
    yield _typed("a check takes 2 of its 3 s", 1, "touch /run/slow")
    yield _typed("the check hangs", 1, "touch /run/hung")
    yield _typed("the check is quick again", 1, "rm /run/slow /run/hung")


def _stop_of_keepalived(_: random.Random, __: list[int]) -> Iterator[Fault]:
    yield _typed("a check stops keepalived", 1, "touch /run/dead-nginx")
    yield _typed("the service is repaired", 1, "rm /run/dead-nginx")
    yield Fault("keepalived is started again", lambda twin: twin.start_keepalived(twin.hosts[1]))


def _cables(chance: random.Random, numbers: list[int]) -> Iterator[Fault]:
    for name in (f"node{number}" for number in chance.sample(numbers, len(numbers))):
        yield Fault(f"the cable of {name} is pulled", lambda twin, name=name: twin.lab.cut(name))
        yield Fault(f"the cable of {name} is back", lambda twin, name=name: twin.lab.heal(name), is_return=True)


def _power_cuts(chance: random.Random, numbers: list[int]) -> Iterator[Fault]:
    """Switch off all hosts but the last, and then on again, each in a drawn order."""
    lost = numbers[:-1]
    for number in chance.sample(lost, len(lost)):
        yield Fault(f"node{number} loses power", lambda twin, number=number: twin.power_off(number))
    for number in chance.sample(lost, len(lost)):
        yield Fault(f"node{number} boots", lambda twin, number=number: twin.power_on(number), is_return=True)


EPISODES: dict[str, Callable[[random.Random, list[int]], Iterator[Fault]]] = {
    "web": lambda chance, numbers: _failing(chance, numbers, "web"),
    "db": lambda chance, numbers: _failing(chance, numbers, "db"),
    "slow": _slow_check,
    "stop": _stop_of_keepalived,
    "cables": _cables,
    "power": _power_cuts,
}
"""Series of faults, each of which ends with everything repaired."""


def play(site: Site, episodes: list[str], seed: int) -> None:
    """Play the episodes in a drawn order, and assert after each fault that both labs have the same holders and script calls."""
    chance = random.Random(seed)
    theirs = Twin(site)
    with theirs.lab:
        ours = Twin(site)
        with ours.lab, ThreadPoolExecutor(2) as threads:
            list(threads.map(Twin.start, (theirs, ours)))
            ours.forget_calls()
            ours.migrate()
            ours.settle(3)
            assert not any(number == 1 for number, _ in ours.observe()["calls"]), "the migration calls no script on the MASTER"
            for twin in (theirs, ours):
                twin.forget_calls()
            _assert_alike(theirs, ours, Fault("the migration", lambda _: None))
            for episode in chance.sample(episodes, len(episodes)):
                for fault in EPISODES[episode](chance, list(ours.hosts)):
                    list(threads.map(fault.apply, (theirs, ours)))
                    theirs.settle()
                    _assert_alike(theirs, ours, fault)


def _assert_alike(theirs: Twin, ours: Twin, fault: Fault) -> None:
    deadline_s = time.monotonic() + 20
    while ours.observe() != theirs.observe() and time.monotonic() < deadline_s:
        if fault.is_return:
            ours.end_failback_delay()
        time.sleep(1)
    expected, found = theirs.observe(), ours.observe()
    differences = [
        f"{key}: keepalived {expected[part].get(key)}, Standfast {found[part].get(key)}"
        for part in expected
        for key in expected[part] | found[part]
        if expected[part].get(key) != found[part].get(key)
    ]
    assert not differences, "\n".join(
        (f"after {fault.text}:", *differences, ours.hosts[len(ours.hosts)].type("crm status -A; true"))
    )
    holders = " ".join("".join(map(str, numbers)) for _, numbers in sorted(expected["addresses"].items()))
    print(f"{fault.text}: holders {holders}, {sum(map(len, expected['calls'].values()))} calls so far", flush=True)
