"""Check what a client sees and what a node logs when hosts, links, processes, disks and files fail.

The time limits are generous, because a loaded machine may be slow. Slowness never excuses two holders, a lost address
or an unreported failure.
"""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Callable

import pytest

from standfast.lab.cluster_stacks import Standfast, online, wait_for_cluster
from standfast.lab.engine_clusters import CONF_PATH, COROSYNC_CONF, KEY_BYTES, KEY_PATH
from standfast.lab.lab_network import VIP, Host, Lab, wait_until
from standfast.lab.namespaces import ending_with_parent
from standfast.lab.outage_measurements import Rig, delete_address
from tests.live.rigs.durations import holds_for
from tests.repeats import long_repeats

pytestmark = pytest.mark.live

ONE, TWO = "test-node-1", "test-node-2"
LEASED_S = 7.0
"""The longest that an address may outlive its holder's daemons: a 5 s lease, 1.25 s of kernel delay, and a margin for load."""


def active(rig: Rig) -> tuple[Host, Host]:
    """Return the host that serves the client, and the other host."""
    name = rig.probe.wait_steady(10)
    assert name, f"nobody serves; held by {rig.watch.holders()}"
    return rig.lab.hosts[name], next(host for host in rig.lab.hosts.values() if host.name != name)


def taken_over(rig: Rig, lost: Host, since_s: float, within_s: float) -> float:
    """Assert that the other host takes over from `lost` within `within_s`. Return the length of the client's outage."""
    assert rig.probe.wait_steady(within_s + 5, not_from=lost.name), f"nobody took over; held by {rig.watch.holders()}"
    outage_s = rig.probe.outage_s(since_s)
    assert outage_s is not None
    assert outage_s < within_s
    return outage_s


def served_in_turn(rig: Rig, since_s: float, first: Host, second: Host) -> None:
    """Assert that the client got answers from `first` and then from `second`, never interleaved.

    There may be no answer from `first` after the fault.
    """
    order = rig.probe.served_by(since_s)
    assert order in ([first.name, second.name], [second.name]), "the client saw two holders"


def undisturbed(rig: Rig, since_s: float) -> None:
    """Assert that the client saw no noticeable outage since `since_s`, and that only one host served it."""
    outage_s = rig.probe.outage_s(since_s)
    assert outage_s is not None
    assert outage_s < 0.5
    assert len(rig.probe.served_by(since_s)) == 1


def said(rig: Rig, host: Host, *words: str, within_s: float = 10) -> None:
    """Wait until the host's log contains all of `words`."""
    log = rig.stack.log(host)
    try:
        wait_until(f"{host.name} says {words}", lambda: all(w in log.read_text(errors="replace") for w in words), within_s)
    except TimeoutError:
        raise AssertionError(f"{host.name} does not say {words}:\n{log.read_text(errors='replace')}") from None


def refuses(rig: Rig, host: Host) -> str:
    """Start `standfast node` and return its log. Assert that it exits with status 78, which means that a retry cannot help."""
    log = rig.stack.log(host)
    daemon = host.start(["standfast", "node"], log)
    assert daemon.wait(20) == 78, log.read_text()
    return log.read_text()


# ---- hosts and links ---------------------------------------------------------------------------------------------------


@pytest.mark.timed
def test_cable_cut_fails_over_and_reconnecting_causes_no_second_outage(cluster: Rig) -> None:
    lost, other = active(cluster)
    start_s = time.monotonic()
    cluster.lab.cut(lost.name)
    taken_over(cluster, lost, start_s, 3.0)
    wait_until("the lost host gives the address up", lambda: lost.name not in cluster.watch.holders(), LEASED_S)
    assert "OFFLINE: [ " + lost.name in other.type("crm status")

    healed_s = time.monotonic()
    cluster.lab.heal(lost.name)
    wait_until("both nodes online", cluster.stack.is_settled, 20)
    cluster.probe.wait_steady(5)
    undisturbed(cluster, healed_s)
    served_in_turn(cluster, start_s, lost, other)


@pytest.mark.long
@pytest.mark.timed
@pytest.mark.thorough
def test_address_fails_over_in_a_partition_without_carrier_loss_and_ends_with_one_holder(cluster: Rig) -> None:
    """The link stays up, so only missing heartbeats reveal the fault.

    With no-quorum-policy=ignore both sides continue, each for its own clients. When the switch forwards again, one side must
    release the address quickly.
    """
    lost, _ = active(cluster)
    start_s = time.monotonic()
    cluster.lab.silence(lost.name)
    taken_over(cluster, lost, start_s, 3.0)
    cluster.lab.hear(lost.name)
    healed_s = time.monotonic()
    wait_until("both nodes online", cluster.stack.is_settled, 20)
    wait_until("one holder", lambda: len(cluster.watch.holders()) == 1, 5)
    serving = cluster.probe.wait_steady(5)
    assert cluster.watch.two_holders_s(healed_s) < 2.0
    assert cluster.watch.holders() == [serving]


@pytest.mark.timed
@pytest.mark.thorough
def test_isolated_host_without_quorum_releases_the_address(cluster: Rig) -> None:
    lost, other = active(cluster)
    other.type("crm configure property no-quorum-policy=stop")
    cluster.stack.wait_until_ready()
    cluster.lab.silence(lost.name)
    wait_until("nobody holds it: neither side has quorum", lambda: not cluster.watch.holders(), LEASED_S)
    healed_s = time.monotonic()
    cluster.lab.hear(lost.name)
    assert cluster.probe.wait_steady(20), "quorum is back, and the address is not"
    assert cluster.watch.two_holders_s(healed_s) == 0


@pytest.mark.timed
@pytest.mark.slow
def test_address_fails_over_from_a_frozen_host_and_never_has_two_holders(cluster: Rig) -> None:
    frozen, other = active(cluster)
    start_s = time.monotonic()
    frozen.signal_all(signal.SIGSTOP)
    taken_over(cluster, frozen, start_s, LEASED_S)
    assert cluster.probe.first_answer_s(start_s, not_from=frozen.name) < LEASED_S + 2  # type: ignore[operator]

    frozen.signal_all(signal.SIGCONT)
    wait_until("both nodes online", cluster.stack.is_settled, 20)
    cluster.probe.wait_steady(5)
    assert cluster.watch.two_holders_s(start_s) == 0, "no two kernels had it, not even for a moment"
    served_in_turn(cluster, start_s, frozen, other)


@pytest.mark.timed
@pytest.mark.thorough
def test_address_fails_over_when_its_interface_is_deleted(cluster: Rig) -> None:
    lost, _ = active(cluster)
    start_s = time.monotonic()
    lost.run(["ip", "link", "del", "eth0"])
    taken_over(cluster, lost, start_s, 3.0)
    said(cluster, lost, "is suspended on this node: interface eth0")
    wait_until("it knows", lambda: "(SUSPENDED: not served there now)" in lost.type("crm status"), 10)


@pytest.mark.timed
def test_address_deleted_by_hand_is_restored_without_an_outage(cluster: Rig) -> None:
    host, _ = active(cluster)
    start_s = time.monotonic()
    delete_address(host)
    wait_until("it is back", lambda: cluster.watch.holders() == [host.name], 5)
    cluster.probe.wait_steady(5)
    undisturbed(cluster, start_s)


# ---- processes ---------------------------------------------------------------------------------------------------------


@pytest.mark.timed
@pytest.mark.slow
def test_killing_the_manager_causes_no_outage(cluster: Rig) -> None:
    host, _ = active(cluster)
    for _ in range(2):
        start_s = time.monotonic()
        before = host.named("sf-manager")
        os.kill(before[0], signal.SIGKILL)
        wait_until("a new manager", lambda: host.named("sf-manager") not in ([], before), 10)  # noqa: B023
        wait_until("both nodes online", cluster.stack.is_settled, 20)
        # By now the address would have expired if it had not been adopted.
        holds_for("the host has the address", LEASED_S, lambda: cluster.watch.holders() == [host.name])
        undisturbed(cluster, start_s)
    said(cluster, host, "the manager died of signal SIGKILL")


@pytest.mark.timed
@pytest.mark.thorough
def test_killing_the_engine_causes_at_most_a_short_outage_and_no_second_holder(cluster: Rig) -> None:
    host, _ = active(cluster)
    start_s = time.monotonic()
    os.kill(host.named("sf-engine")[0], signal.SIGKILL)
    wait_until("both nodes online", cluster.stack.is_settled, 20)
    assert cluster.probe.wait_steady(10)
    outage_s = cluster.probe.outage_s(start_s)
    assert outage_s is not None
    assert outage_s < 3.0
    assert cluster.watch.two_holders_s(start_s) == 0


@pytest.mark.long
@pytest.mark.timed
@pytest.mark.thorough
def test_briefly_paused_engine_is_not_declared_down(cluster: Rig) -> None:
    """Each node's engine is paused for less than a second. Its kernel still answers, so nothing moves and the view is kept."""
    hosts = active(cluster)
    start_s = time.monotonic()
    views = [cluster.stack.log(host).read_text().count("engine.view") for host in hosts]
    for host in (*hosts, *hosts):
        host.signal_all(signal.SIGSTOP, "sf-engine")
        holds_for("the engine is paused", 0.9)
        host.signal_all(signal.SIGCONT, "sf-engine")
        holds_for("the engine runs again", 1.5)
    undisturbed(cluster, start_s)
    assert [cluster.stack.log(host).read_text().count("engine.view") for host in hosts] == views
    assert all("was not running for" in cluster.stack.log(host).read_text() for host in hosts)


@pytest.mark.long
@pytest.mark.timed
@pytest.mark.thorough
def test_killing_all_daemons_fails_over_without_two_holders(cluster: Rig) -> None:
    lost, other = active(cluster)
    start_s = time.monotonic()
    cluster.stack.kill_all(lost)
    taken_over(cluster, lost, start_s, LEASED_S)
    lost_s = cluster.watch.lost_s(lost.name, start_s)
    assert lost_s is not None
    assert lost_s - start_s < LEASED_S, "the kernel drops it at the end of the lease"
    assert cluster.watch.two_holders_s(start_s) == 0
    served_in_turn(cluster, start_s, lost, other)


@pytest.mark.timed
@pytest.mark.thorough
def test_stopping_a_node_moves_its_address_before_it_leaves(cluster: Rig) -> None:
    leaving, other = active(cluster)
    start_s = time.monotonic()
    os.kill(leaving.named("standfast")[0], signal.SIGTERM)
    outage_s = taken_over(cluster, leaving, start_s, 1.0)
    assert leaving.daemons[-1].wait(20) == 0
    assert "OFFLINE: [ " + leaving.name in other.type("crm status")
    assert cluster.watch.two_holders_s(start_s) == 0
    assert outage_s < 1.0, "the new holder was told, it did not have to find out"

    leaving.start(["standfast", "node"], cluster.stack.log(leaving))
    wait_until("both nodes online", cluster.stack.is_settled, 20)
    assert cluster.probe.wait_steady(5) == other.name


# ---- files -------------------------------------------------------------------------------------------------------------


def _short_key(host: Host) -> None:
    host.write(KEY_PATH, b"too short", 0o400)


def _open_key(host: Host) -> None:
    host.write(KEY_PATH, os.urandom(KEY_BYTES), 0o644)


def _no_key(host: Host) -> None:
    host.run(["rm", KEY_PATH])


def _malformed(host: Host) -> None:
    host.write(CONF_PATH, COROSYNC_CONF.replace("nodelist {", "nodelist").encode())


def _truncated(host: Host) -> None:
    host.write(CONF_PATH, COROSYNC_CONF.encode()[:300])


def _noise(host: Host) -> None:
    host.write(CONF_PATH, bytes(range(256)) * 40)


def _no_file(host: Host) -> None:
    host.run(["rm", CONF_PATH])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("spoil", "words"),
    long_repeats(
        [
            (_short_key, ("too short", "9 bytes", "corosync-keygen")),
            (_open_key, ("0644", "chmod 0400 /etc/corosync/authkey")),
            (_no_key, ("no key file", "corosync-keygen", "copy it")),
            (_malformed, ("corosync.conf:12:1", "nodelist")),
            (_truncated, ("corosync.conf:",)),
            (_noise, ("corosync.conf",)),
            (_no_file, ("cannot read /etc/corosync/corosync.conf", "No such file")),
        ],
        kept=2,
    ),
)
def test_invalid_config_or_key_file_stops_the_node_with_an_explanation(
    rig: Rig, spoil: Callable[[Host], None], words: tuple[str, ...]
) -> None:
    host = rig.lab.hosts[ONE]
    spoil(host)
    text = refuses(rig, host)
    assert all(word in text for word in words), text
    assert "Traceback" not in text


@pytest.mark.slow
@pytest.mark.parametrize("mend", long_repeats(["file", "address"], kept=1))
def test_nodes_missing_from_the_nodelist_start_once_corosync_conf_or_their_ip_is_fixed(rig: Rig, mend: str) -> None:
    hosts = list(rig.lab.hosts.values())
    for host in hosts:
        host.write(CONF_PATH, COROSYNC_CONF.replace("ring0_addr: 172.16.0.", "ring0_addr: 172.16.9.").encode())
    rig.stack.boot()
    said(rig, hosts[0], "not in the nodelist", "172.16.9.10", "172.16.0.10 (eth0)", "ring0_addr")
    said(rig, hosts[1], "not in the nodelist")  # Only a node that already waits tolerates a half-written corosync.conf.
    for command in ("crm status", "crm_mon -1", "standfast config check", "crm cluster start"):
        text = hosts[0].type(command, check=False)
        assert "not in the nodelist" in text, text
        assert "crm corosync edit" in text, text
    for host in hosts:
        if mend == "file":
            host.write(CONF_PATH, COROSYNC_CONF.encode())
        else:
            host.run(["ip", "addr", "add", host.address.replace("172.16.0.", "172.16.9.") + "/24", "dev", "eth0"])
    wait_until("both nodes online", rig.stack.is_settled, 20)


def test_node_starts_with_one_of_two_links_and_uses_the_other_when_it_appears() -> None:
    with Lab([ONE, TWO], links=2) as lab:
        stack = Standfast(lab)
        stack.prepare()
        for host in lab.hosts.values():
            text = re.sub(r"ring0_addr: 172.16.0.(\d+)", r"\g<0>\n    ring1_addr: 172.16.1.\1", COROSYNC_CONF)
            host.write(CONF_PATH, text.encode())
        late = lab.hosts[ONE]
        late.run(["ip", "addr", "del", f"{late.further[0]}/24", "dev", "eth1"])
        stack.boot()
        wait_until("both nodes online", stack.is_settled, 20)
        assert "link 1 does not work: this host does not have its address 172.16.1.10" in late.type("crm status")
        late.run(["ip", "addr", "add", f"{late.further[0]}/24", "dev", "eth1"])
        wait_until("both links work", lambda: "disconnected" not in late.type("crm corosync status"), 10, 0.2)
        assert "link 1" not in late.type("crm status")


@pytest.mark.thorough
def test_engine_reports_a_port_in_use_and_starts_once_it_is_free(rig: Rig) -> None:
    host = rig.lab.hosts[ONE]
    squat = "import socket, time; s = socket.socket(2, 2); s.bind(('172.16.0.10', 5407)); print(1, flush=True); time.sleep(99)"
    with subprocess.Popen(host.command(ending_with_parent([sys.executable, "-c", squat])), stdout=subprocess.PIPE) as squatter:
        assert squatter.stdout is not None
        squatter.stdout.readline()
        rig.stack.boot()
        said(rig, host, "172.16.0.10 port 5407/udp is in use", "ss -ulpn sport = :5407")
        squatter.kill()
    wait_until("both nodes online", rig.stack.is_settled, 30)


@pytest.mark.timed
@pytest.mark.thorough
def test_node_with_a_different_authkey_causes_no_outage_and_both_sides_log_it(cluster: Rig) -> None:
    host, other = active(cluster)
    other.kill_all()
    wait_for_cluster([host], 10)
    start_s = time.monotonic()
    other.write(KEY_PATH, os.urandom(KEY_BYTES), 0o400)
    other.run(["rm", "-rf", "/var/lib/standfast/journal"])
    cluster.stack.boot_host(other)
    for side, peer in ((host, other), (other, host)):
        said(cluster, side, f"datagrams from {peer.address} cannot be decrypted", "authkey differs", "copy /etc/corosync/authkey")
    wait_until("it is up, alone", lambda: online(other) == [other.name], 10)
    undisturbed(cluster, start_s)


@pytest.mark.thorough
def test_foreign_cluster_on_the_same_port_is_reported_and_not_joined(rig: Rig) -> None:
    one, two = rig.lab.hosts.values()
    two.write(CONF_PATH, COROSYNC_CONF.replace("test-cluster", "other-cluster").encode())
    rig.stack.boot()
    said(rig, one, "datagrams from 172.16.0.20 belong to another cluster", "mcastport")
    said(rig, two, "datagrams from 172.16.0.10 belong to another cluster", "mcastport")
    for host in (one, two):
        wait_until("up, and alone", lambda: online(host) == [host.name], 10)  # noqa: B023


@pytest.mark.timed
@pytest.mark.thorough
def test_full_state_disk_is_reported_and_causes_no_outage(rig: Rig) -> None:
    for host in rig.lab.hosts.values():
        host.run(["mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs", "/var/lib/standfast"])
    rig.start()
    full, other = active(rig)
    start_s = time.monotonic()
    full.type("dd if=/dev/zero of=/var/lib/standfast/filler bs=4k", check=False)
    for number in range(40):
        other.type(f"crm_attribute -n filler-{number} -v {'x' * 250}", check=False)
    said(rig, full, "journal cannot be written", "No space left on device", "df")
    full.run(["mount", "-o", "remount,size=16m", "/var/lib/standfast"])
    other.type("crm_attribute -n still -v works")
    said(rig, full, "the CIB's journal is writable again")
    undisturbed(rig, start_s)


# ---- strangers ---------------------------------------------------------------------------------------------------------


@pytest.mark.thorough
def test_failover_ip_used_by_another_host_is_taken_only_after_it_is_freed(rig: Rig) -> None:
    stranger = rig.lab.client
    stranger.run(["ip", "addr", "add", f"{VIP}/24", "dev", "eth0"])
    mac = stranger.run(["ip", "-o", "link", "show", "eth0"]).stdout.split("link/ether ")[1].split()[0]
    start_s = time.monotonic()
    rig.stack.boot()
    rig.stack.configure()
    one = rig.lab.hosts[ONE]
    failure = f"returned 'error' ({VIP} is in use by {mac}"
    wait_until("both nodes gave up", lambda: one.type("crm status").count(failure) == 2, 30)
    assert rig.watch.lost_s(ONE, start_s) is None
    assert rig.watch.lost_s(TWO, start_s) is None
    assert not rig.watch.holders(), "nobody took it from the stranger"

    stranger.run(["ip", "addr", "del", f"{VIP}/24", "dev", "eth0"])
    assert rig.probe.wait_steady(20), one.type("crm status")
    wait_until("no failure is left", lambda: "is in use" not in one.type("crm status"), 20)
