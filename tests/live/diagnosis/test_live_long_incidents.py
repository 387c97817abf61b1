"""Check the diagnoses and remedies of `crm doctor` for incidents that need real hosts.

They involve a disk, a key, a port, a firewall, a route or a hung process.
tests/unit/controller/test_incidents.py has the other incidents.
"""

from __future__ import annotations

import json
import re
import shlex
import shutil
import signal
import sys
from collections.abc import Iterator
from typing import Any, NamedTuple

import pytest

from standfast.lab.cluster_stacks import online
from standfast.lab.lab_network import Host, Lab, is_possible, wait_until
from standfast.lab.play_cluster import PlayStack
from tests.live.rigs.ssh_hosts import reachable_by_ssh

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(600),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
]

NAMES = ["test-node-1", "test-node-2", "test-node-3"]
WITHIN_S = 90.0
STATE = "/var/lib/standfast"
FIREWALL = """nft -f - <<X
table inet filter {
  chain input {
    type filter hook input priority 0; policy drop;
    iif lo accept
    meta l4proto { icmp, ipv6-icmp } accept
    tcp dport { 22, 80 } accept
  }
}
X"""
OUTBOUND = """nft add table inet filter; nft 'add chain inet filter output { type filter hook output priority 0; }'
nft add rule inet filter output udp dport 5407 drop"""
TO_IPV6 = r"/broadcast/d; /bindnetaddr/d; s/version: 2/&\n  ip_version: ipv6/; s/fd00::(.)/&\n    nodeid: \1/"
READ_PAGE = """
import html, sys, urllib.request as web
root, ticket = sys.argv[1].split("#")
browser = web.build_opener(web.ProxyHandler({}), web.HTTPCookieProcessor())
browser.open(f"{root}login", f"ticket={ticket}".encode())
print(html.unescape(browser.open(root).read().decode()))
"""


class Incident(NamedTuple):
    """A fault on the second host, and the diagnoses that it must produce.

    `fault` is the shell command that causes it. If `reboots` is set, the command runs while the host's daemons are down.

    `crm doctor` on the second host must name the `causes` in order, each after the previous one is fixed. On the first host it
    must print `elsewhere`. The web pages must show the same texts.

    The suggested commands are run on the second host, or on the first if `is_ended_elsewhere` is set.
    """

    name: str
    fault: str
    reboots: bool
    causes: tuple[str, ...]
    elsewhere: str
    by_hand: str = ""
    is_ended_elsewhere: bool = False


# fmt: off
INCIDENTS = (
    Incident(
        "the route to the other hosts is gone", "ip route save 172.16.0.0/24 > /run/route; ip route del 172.16.0.0/24",
        False, ("test-node-2 has no route to test-node-1 and test-node-3",), "node test-node-2 is offline",
        "ip route restore < /run/route",
    ),
    Incident(
        "a disk is full",
        f"mount -o remount,size=$(( $(du -sk {STATE} | cut -f1) + 64 ))k {STATE}; head -c 9M /dev/zero > {STATE}/old.gz",
        False, (f"the disk under {STATE} on test-node-2 is full",), f"the disk under {STATE} on test-node-2 is full",
        f"rm {STATE}/old.gz; mount -o remount,size=64m {STATE}",
    ),
    Incident(
        "the key was copied wrongly",
        "cd /etc/corosync; cp authkey k; echo >> k; rm authkey; mv k authkey; chown 1000:1000 authkey; chmod 644 authkey",
        True, ("is accessible to other users", "the authkey of test-node-1 and test-node-3 differs"),
        "the cluster is not running on test-node-2",
    ),
    Incident(
        "corosync.conf has another port",
        "sed -i 's/mcastport: 5407/mcastport: 5405/' /etc/corosync/corosync.conf",
        True, ("it is 5407 there and 5405 here",), "it is 5405 there and 5407 here",
    ),
    Incident(
        "a firewall on one host", FIREWALL,
        False, ("the firewall of test-node-2 drops UDP port 5407 (inbound)",), "a firewall on test-node-2, or on the way there",
    ),
    Incident(
        "a firewall drops what one host sends", OUTBOUND,
        False, ("the firewall of test-node-2 drops UDP port 5407 (outbound)",), "a firewall on test-node-2 drops UDP port",
    ),
    Incident(
        "another key is replaced from a healthy host",
        "head -c 256 /dev/urandom > /etc/corosync/authkey",
        True, ("the authkey of test-node-1 and test-node-3 differs",), "the authkey of test-node-2 differs",
        is_ended_elsewhere=True,
    ),
)
# fmt: on


@pytest.fixture(scope="module")
def lab(request: pytest.FixtureRequest) -> Iterator[Lab]:
    """Yield one cluster that the incidents share. Each test leaves it healthy."""
    with Lab(NAMES) as made:
        stack = PlayStack(made)
        if request.param == "IPv6":
            for number, host in enumerate(made.hosts.values(), 1):
                host.address = f"fd00::{number}"
                host.type(f"ip addr add {host.address}/64 dev eth0 nodad")
        stack.prepare()
        for host in made.hosts.values() if request.param == "IPv6" else ():
            host.type(f"sed -i -E '{TO_IPV6}' /etc/corosync/corosync.conf")
        stack.boot_as_a_user()
        stack.configure()
        yield made


def diagnosis(host: Host, words: str) -> dict[str, Any]:
    """Wait until the output of `crm doctor` contains `words`, and return the parsed diagnosis."""
    said = [""]

    def has_them() -> bool:
        said[0] = host.type("crm doctor -o json", check=False)
        return words in said[0]

    try:
        wait_until(words, has_them, WITHIN_S, 1.0)
    except TimeoutError:
        pytest.fail(f"{host.name} does not say {words!r}: {said[0]}")
    found: dict[str, Any] = json.loads(said[0])
    return found


def assert_on_page(host: Host, words: str) -> None:
    """Wait until the host's web page shows `words`.

    Like its systemd service, the web server runs without capabilities, so it cannot capture packets.
    """
    start = "setsid setpriv --bounding-set=-all standfast-web --listen 127.0.0.1:0 </dev/null &"
    host.type(f"exec >/dev/null 2>&1; crm web status || {start}")
    read = f"'{sys.executable}' -c {shlex.quote(READ_PAGE)} $(crm web open 2>/dev/null)"
    wait_until(f"the page of {host.name} says {words!r}", lambda: words in host.type(read, check=False), WITHIN_S, 1.0)


def type_on(lab: Lab, host: Host, command: str) -> None:
    """Run `command` on `host`. Emulate ssh and scp, because the lab's hosts have no ssh server."""
    hosts = {each.address: each for each in lab.hosts.values()} | {"": host}
    match shlex.split(command):
        case ["scp", "-p", *places]:
            (source, _, file), (target, _, copy) = (place.rpartition(":") for place in places)
            sender, receiver = hosts[source.strip("[]")], hosts[target.strip("[]")]
            receiver.write(copy, sender.read_bytes(file), int(sender.type(f"stat -c %a {file}"), 8))
        case ["ssh", address, *words]:
            hosts[address].type(" ".join(words))
        case _:
            with reachable_by_ssh(lab):
                host.type(f"PATH={lab.folder}:$PATH; {command}")


def follow(lab: Lab, host: Host, found: dict[str, Any]) -> None:
    """Run on `host` all the commands that the diagnosis `found` suggests."""
    for command in (command for problem in found["problems"] for command in problem["commands"]):
        type_on(lab, host, command)


@pytest.mark.parametrize("incident", INCIDENTS, ids=lambda incident: incident.name)
@pytest.mark.parametrize("lab", ["IPv4"], indirect=True)
def test_doctor_diagnoses_an_incident_and_its_printed_remedy_fixes_it(lab: Lab, incident: Incident) -> None:
    if "nft" in incident.fault and not shutil.which("nft"):
        pytest.skip("that takes nft (package nftables)")
    one, two, _ = lab.hosts.values()
    diagnosis(two, '"state": "ok"')
    holders = lab.holders()
    if incident.reboots:
        two.signal_all(signal.SIGSTOP)  # Otherwise the engine may outlive its supervisor and announce a clean shutdown.
        two.signal_all(signal.SIGKILL)
    two.type(incident.fault, check=False)
    if incident.reboots:
        two.type("crm cluster start", check=False)

    assert diagnosis(one, incident.elsewhere)["exit_code"] == 1
    assert_on_page(one, incident.elsewhere)
    for cause in incident.causes:
        found = diagnosis(two, cause)
        assert re.search(r"ended with [12]", two.type("crm doctor; echo ended with $?"))
        if cause == incident.causes[-1]:
            assert_on_page(two, cause)
        if incident.by_hand:
            two.type(incident.by_hand)
        if incident.is_ended_elsewhere:
            follow(lab, one, diagnosis(one, incident.elsewhere))
        else:
            follow(lab, two, found)

    wait_until("all nodes are online", lambda: len(online(two)) == len(NAMES), WITHIN_S, 1.0)
    diagnosis(one, '"state": "ok"')
    assert lab.holders() == holders, "an outage that was not announced"


@pytest.mark.parametrize("lab", ["IPv4"], indirect=True)
@pytest.mark.parametrize("typed_on", NAMES[:2])
def test_hung_manager_is_diagnosed_and_fixed_by_the_printed_remedy(lab: Lab, typed_on: str) -> None:
    one, two, _ = lab.hosts.values()
    name = f"mail-{typed_on[-1]}"
    one.type(f"crm configure primitive {name} ocf:heartbeat:Dummy op monitor interval=10s meta resource-stickiness=1000")
    one.type(f"crm resource move {name} {two.name}; crm wait; crm resource clear {name}; crm wait")
    holders, engines = lab.holders(), two.named("sf-engine")
    hung = two.named("sf-manager")
    two.type("pkill -STOP -x sf-manager")
    assert "the manager of test-node-2 does not answer" in one.type("crm doctor", check=False)
    if "the manager hangs: replacing it" not in two.type("cat /var/log/corosync/corosync.log"):
        # The engine replaces a manager only once in ten minutes.
        wait_until("the manager is replaced", lambda: two.named("sf-manager") != hung and len(online(two)) == 3, WITHIN_S, 1.0)
        one.type("crm wait")
        two.type("pkill -STOP -x sf-manager")

    # Until the takeover, the doctor rightly names a second problem: the service is down.
    taken = rf"{name} +node lost +served all along +test-node-2"
    wait_until("the takeover is recorded", lambda: re.search(taken, one.type("crm history failovers")), WITHIN_S, 1.0)
    cause = "the manager of test-node-2 has stopped or hangs"
    found = {one.name: diagnosis(one, cause), two.name: diagnosis(two, "the manager of this node hangs")}
    assert_on_page(one, cause)
    assert cause in one.type("crm status")
    assert [len(each["problems"]) for each in found.values()] == [1, 1], found

    follow(lab, lab.hosts[typed_on], found[typed_on])
    one.type("crm wait")
    diagnosis(one, '"state": "ok"')
    assert two.type(f"ls /run/resource-agents | grep -c {name}", check=False).strip() == "0", "it runs twice"
    assert (lab.holders(), two.named("sf-engine")) == (holders, engines)


@pytest.mark.parametrize("incident", INCIDENTS[3:], ids=lambda incident: incident.name)
@pytest.mark.parametrize("lab", ["IPv6"], indirect=True)
def test_doctor_diagnoses_an_incident_in_an_ipv6_cluster_and_its_remedy_fixes_it(lab: Lab, incident: Incident) -> None:
    test_doctor_diagnoses_an_incident_and_its_printed_remedy_fixes_it(lab, incident)
