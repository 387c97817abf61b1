"""Disconnects a lab host at a chosen moment between two of its heartbeats, so that outage measurements are repeatable.

A peer's failure timeout runs from the last heartbeat that it received. A cut just before a heartbeat therefore gives
an outage one interval shorter than a cut just after it. With cuts at random moments, that chance would dominate the
median of five outages.
"""

from __future__ import annotations

import subprocess

from standfast.lab.lab_network import Lab, command_in_network_namespace, switch_port_name

# This script watches a host's packets on its switch port, and takes the port down at a set time after a heartbeat.
# A packet from the host to its peer counts as a heartbeat if it follows half a heartbeat interval of silence.
# If the host sends another packet before the cut, the script waits for the next heartbeat instead.
# The reason is that any packet restarts the peer's failure timeout.
_CUT_SCRIPT = r"""
import fcntl, select, socket, struct, sys, time
port, peer, interval, fraction = sys.argv[1], socket.inet_aton(sys.argv[2]), float(sys.argv[3]), float(sys.argv[4])
s = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0); s.bind((port, 3))  # ETH_P_ALL
request = struct.pack("16sH22x", port.encode(), 0)
flags = struct.unpack_from("H", fcntl.ioctl(s, 0x8913, request), 16)[0]  # SIOCGIFFLAGS
last, due, latest = time.monotonic(), None, time.monotonic() + 10 * interval + 1
while (wait := (due or latest) - time.monotonic()) > 0:
    if select.select([s], [], [], wait)[0]:
        frame, now = s.recv(64), time.monotonic()
        if frame[12:14] == b"\x08\x00" and frame[30:34] == peer:
            due, last = now + fraction * interval if now - last > interval / 2 else None, now
print(time.monotonic())
fcntl.ioctl(s, 0x8914, struct.pack("16sH22x", port.encode(), flags & ~1))  # SIOCSIFFLAGS, without IFF_UP
sys.stdin.read()  # Exiting takes CPU time and kernel locks, so it must not fall into the takeover.
"""


def evenly_spread_fractions(count: int) -> list[float]:
    """Return `count` evenly spaced numbers between 0 and 1 whose median is 0.5, such as [0.25, 0.75].

    Each number says how far into a heartbeat interval one test run disconnects the host.
    """
    return [(number + 0.5) / count for number in range(count)]


def start_timed_cut(lab: Lab, name: str, interval_s: float, fraction: float) -> subprocess.Popen[str]:
    """Start a process that takes the switch port of host `name` down, `fraction * interval_s` seconds after a heartbeat.

    Use the returned process as a context manager. It prints the monotonic time of the cut. If it sees no heartbeat within ten
    intervals plus one second, it takes the port down anyway.
    """
    peer = next(host for host in lab.hosts.values() if host.name != name)
    command = command_in_network_namespace(
        lab.switch, _CUT_SCRIPT, switch_port_name(name, 0), peer.address, str(interval_s), str(fraction)
    )
    return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
