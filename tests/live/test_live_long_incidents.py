"""The incidents of tests/unit/controller/test_incidents.py that need real hosts: a disk, a key, a port, a firewall."""

from __future__ import annotations

import json
import re
import shutil
import signal
from collections.abc import Iterator
from typing import Any, NamedTuple

import pytest

from standfast.lab.cluster_stacks import online
from standfast.lab.lab_network import Host, Lab, is_possible, wait_until
from standfast.lab.play_cluster import PlayStack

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
    ip protocol icmp accept
    tcp dport { 22, 80 } accept
  }
}
X"""


class Incident(NamedTuple):
    """`fault` is typed on the second host, while it is down if it `reboots`. Its doctor names the `causes`, one after the other
    as they are ended; `elsewhere` is what the first host says."""

    name: str
    fault: str
    reboots: bool
    causes: tuple[str, ...]
    elsewhere: str
    by_hand: str = ""


# fmt: off
INCIDENTS = (
    Incident(
        "a disk is full",
        f"mount -o remount,size=$(( $(du -sk {STATE} | cut -f1) + 64 ))k {STATE}; head -c 9M /dev/zero > {STATE}/old.gz",
        False, (f"the disk under {STATE} on test-node-2 is full",), f"the disk under {STATE} on test-node-2 is full",
        f"rm {STATE}/old.gz; mount -o remount,size=64m {STATE}",
    ),
    Incident(
        "the key was copied wrongly",
        "cd /etc/corosync; cp authkey k; echo >> k; rm authkey; mv k authkey; chown 1000:1000 authkey; chmod 644 authkey",
        True, ("is open to other users", "the authkey of test-node-1 and test-node-3 differs"),
        "its host is up, but the cluster is stopped there",
    ),
    Incident(
        "corosync.conf has another port",
        "sed -i 's/mcastport: 5407/mcastport: 5405/' /etc/corosync/corosync.conf",
        True, ("it is 5407 there and 5405 here",), "it is 5405 there and 5407 here",
    ),
    Incident(
        "a firewall on one host", FIREWALL,
        False, ("the firewall of this host drops UDP port 5407",), "does not arrive at its UDP port 5407",
    ),
)
# fmt: on


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    """One cluster for all of them: each incident ends with a cluster that is well."""
    with Lab(NAMES) as made:
        stack = PlayStack(made)
        stack.prepare()
        stack.boot_as_a_user()
        stack.configure()
        yield made


def diagnosis(host: Host, words: str) -> dict[str, Any]:
    """As soon as it has these words."""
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


def type_on(lab: Lab, host: Host, command: str) -> None:
    """The lab's hosts have no ssh server, so the test carries a file that scp is to fetch."""
    if fetched := re.fullmatch(r"scp -p ([\d.]+):(\S+) (\S+)", command):
        source = next(each for each in lab.hosts.values() if each.address == fetched[1])
        host.write(fetched[3], source.read_bytes(fetched[2]), int(source.type(f"stat -c %a {fetched[2]}"), 8))
    else:
        host.type(command)


@pytest.mark.parametrize("incident", INCIDENTS, ids=lambda incident: incident.name)
def test_an_incident_is_named_and_ends_with_what_was_printed(lab: Lab, incident: Incident) -> None:
    if incident.fault is FIREWALL and not shutil.which("nft"):
        pytest.skip("that takes nft (package nftables)")
    one, two, _ = lab.hosts.values()
    diagnosis(two, '"state": "ok"')
    if incident.reboots:
        two.signal_all(signal.SIGKILL)
    two.type(incident.fault, check=False)
    if incident.reboots:
        two.type("crm cluster start", check=False)

    assert diagnosis(one, incident.elsewhere)["exit_code"] == 1
    for cause in incident.causes:
        found = diagnosis(two, cause)
        assert re.search(r"ended with [12]", two.type("crm doctor; echo ended with $?"))
        if incident.by_hand:
            two.type(incident.by_hand)
        for command in (command for problem in found["problems"] for command in problem["commands"]):
            type_on(lab, two, command)

    wait_until("all nodes are online", lambda: len(online(two)) == len(NAMES), WITHIN_S, 1.0)
    diagnosis(one, '"state": "ok"')
    assert len(lab.holders()) == 1
