"""What the tests of the kernel's storage and network drivers share: the software, the manual's lines and a power switch."""

from __future__ import annotations

import itertools
import re
import select
import socket
import textwrap
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from tests.machines import machines
from tests.machines.client_view import in_namespace
from tests.machines.conftest import wait_until
from tests.machines.machines import CLIENT, Machine, Machines

SOFTWARE = (
    *("drbd-utils", "nfs-kernel-server", "lvm2", "dlm-controld", "gfs2-utils"),
    *("e2fsprogs", "psmisc", "nftables", "ipvsadm", "keepalived"),
)
SWITCH_PORT = 9998
FENCE_AGENT = f"""#!/bin/bash
while IFS== read -r name value; do case $name in action) action=$value ;; nodename) node=$value ;; esac; done
case ${{action:-metadata}} in
  metadata) echo '<resource-agent name="fence_switch"><parameters/><actions><action name="off"/><action name="reboot"/>
    <action name="monitor"/></actions></resource-agent>' ;;
  off | reboot) exec 3<>/dev/tcp/{CLIENT}/{SWITCH_PORT} && echo "$node" >&3 && read -r -u 3 answer && [ "$answer" = off ] ;;
esac
"""
FENCING = """primitive switch stonith:fence_switch \\
  params pcmk_host_list="test-node-1 test-node-2" pcmk_delay_base="test-node-1:10s"
property stonith-enabled=true
"""
"""In a split, test-node-1 wins."""
WRITER = """import fcntl, itertools, os, sys, time
flock = fcntl.flock if sys.argv[2:] == ["lock"] else lambda *_: None
file = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT | os.O_APPEND)
for number in itertools.count():
    line = f"{os.uname().nodename}:{os.getpid()}:{number}"
    flock(file, fcntl.LOCK_EX)
    os.write(file, f"{line}\\n".encode())
    os.fsync(file)
    flock(file, fcntl.LOCK_UN)
    print(line, flush=True)
    time.sleep(0.5)
"""


def manual_blocks(page: str, heading: str) -> list[str]:
    """Return the indented code blocks of a section of a page in docs/, up to the next heading of any level."""
    text = (Path(__file__).parents[2] / "docs" / page).read_text()
    section = text.partition(f"# {heading}\n")[2].partition("\n#")[0]
    return [textwrap.dedent(block) for block in re.findall(r"(?m)(?:^    .*\n)+", section)]


def type_lines(host: Machine, lines: str) -> str:
    """Run the lines in a shell that stops at the first failure, and return all that they print."""
    return host.run(f"exec 2>&1; set -e\n{lines}")


def load(host: Machine, configuration: str) -> str:
    """Load statements with `crm configure`, and return its warnings."""
    return host.run("crm configure load update - 2>&1", stdin=configuration.encode())


def pair_of(hosts: Machines) -> tuple[Machine, Machine]:
    """Return the cluster's nodes. A third machine is their client."""
    return hosts[1], hosts[2]


def is_pair_online(asked: Machine) -> bool:
    return "Online: [ test-node-1 test-node-2 ]" in asked.run("crm_mon -1", check=False)


def make_pair(hosts: Machines) -> None:
    """Make a cluster of the first two machines, with timeouts that emulated hosts meet."""
    first, second = pair_of(hosts)
    said = first.run(f"crm cluster init --address {first.address} -y")
    second.run(f"crm cluster join <<< {said.partition('<<<')[2].split()[0]}")
    if not machines.is_accelerated():
        first.run("set -e; crm corosync set totem.token 4000; crm corosync set standfast.silence_floor_ms 3000")
    wait_until("both hosts are online", partial(is_pair_online, first))


def add_fencing(hosts: Machines) -> None:
    """Let the pair fence through a `PowerSwitch`."""
    for host in pair_of(hosts):
        host.run("cat > /usr/sbin/fence_switch; chmod +x /usr/sbin/fence_switch; sync", stdin=FENCE_AGENT.encode())
    load(hosts[1], FENCING)


def plug_in_disk(host: Machine, disk: Path, size_mib: int) -> None:
    """Attach the file as /dev/vdb, and create it unless it exists."""
    with disk.open("ab") as file:
        file.truncate(size_mib << 20)
    host.plug_in(disk)
    host.run("until [ -b /dev/vdb ]; do sleep 0.2; done")


@contextmanager
def split(hosts: Machines) -> Iterator[None]:
    """Let the switch drop the frames between the two nodes. Both still reach the clients and the power switch."""

    def isolate(state: str) -> None:
        for host in pair_of(hosts):
            hosts.run_beside_client(f"bridge link set dev tap{host.number} isolated {state}")

    isolate("on")
    try:
        yield
    finally:
        isolate("off")


class PowerSwitch:
    """The fence device of FENCE_AGENT. It cuts a machine's power, and only the test turns the machine on again."""

    def __init__(self, hosts: Machines) -> None:
        self.fenced: list[tuple[str, float]] = []
        """The name of each machine that was fenced, and the monotonic time just before it was."""
        self.is_working = True
        self._hosts = {host.name: host for host in hosts.all()}
        self._listener = in_namespace(hosts.folder, lambda: socket.create_server((CLIENT, SWITCH_PORT)))
        self._ends = threading.Event()
        self._thread = threading.Thread(target=self._serve, daemon=True)

    def __enter__(self) -> PowerSwitch:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._ends.set()
        self._thread.join()
        self._listener.close()

    def take_fenced_names(self) -> list[str]:
        """Return the machines that were fenced since the last call."""
        names, self.fenced = [name for name, _ in self.fenced], []
        return names

    def _serve(self) -> None:
        while not self._ends.is_set():
            if not select.select([self._listener], [], [], 0.2)[0]:
                continue
            connection, _ = self._listener.accept()
            connection.settimeout(30)
            with connection, connection.makefile() as lines:
                name = lines.readline().strip()
                if self.is_working:
                    self.fenced.append((name, time.monotonic()))
                    self._hosts[name].cut_power()
                    connection.sendall(b"off\n")


class Writer:
    """Appends numbered lines to a file on a machine, each with fsync. It opens the file once, and ends at the first error."""

    def __init__(self, host: Machine, path: str, *, locks: bool = False) -> None:
        self.acknowledged: dict[str, float] = {}
        """Maps each acknowledged line to the monotonic time of its acknowledgement."""
        self._process = host.start(f"python3 - {path} {'lock' if locks else ''}", stdin=WRITER.encode())
        self._thread = threading.Thread(target=self._listen, daemon=True)
        self._thread.start()

    def __enter__(self) -> Writer:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._thread.join(30)
        self._process.wait()

    def times_since(self, since_s: float) -> list[float]:
        return [at_s for at_s in self.acknowledged.copy().values() if at_s > since_s]

    def wait_for_writes(self) -> None:
        """Wait until five more lines have been acknowledged."""
        now_s = time.monotonic()
        wait_until("writes are acknowledged", lambda: len(self.times_since(now_s)) >= 5 or self._process.poll() is not None)
        assert self._process.poll() is None, "a write has failed"

    def longest_gap_s(self, since_s: float) -> float:
        times = [since_s, *self.times_since(since_s)]
        return max(later - earlier for earlier, later in itertools.pairwise(times))

    def _listen(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as lines:
            for line in lines:
                self.acknowledged[line.decode().strip()] = time.monotonic()
