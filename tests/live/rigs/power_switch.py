"""A power switch for the hosts of a lab, and its fence agent."""

from __future__ import annotations

import threading
import time
from pathlib import Path

from standfast.lab.lab_network import Host
from standfast.lab.outage_measurements import Rig

AGENT = """#!/bin/sh
test "$1" = -o && action=$2
test -n "$action" || while IFS='=' read -r name value; do
  case $name in action) action=$value;; plug) plug=$value;; folder) folder=$value;; esac
done
case $action in
metadata) echo '<resource-agent name="fence_lab"><parameters><parameter name="plug"/><parameter name="folder"/></parameters>
<actions><action name="on"/><action name="off"/><action name="reboot"/><action name="status"/><action name="monitor"/></actions>
</resource-agent>'; exit 0;;
monitor) exit 0;;
status) test -e "$folder/$plug.off" && exit 2; exit 0;;
esac
test -e "$folder/broken" && { echo "the switch does not answer" >&2; exit 1; }
echo "$action" > "$folder/$plug.tmp"; mv "$folder/$plug.tmp" "$folder/$plug.asked"
for _ in 1 2 3 4 5 6 7 8 9 10; do test -e "$folder/$plug.off" && exit 0; sleep 0.05; done
for _ in 1 2 3 4 5; do test -e "$folder/$plug.off" && exit 0; sleep 1; done
exit 1
"""
MOUNT = (
    "mkdir -p /run/lab/sbin /run/lab/sbin-work && "
    "mount -t overlay overlay -o lowerdir=/usr/sbin,upperdir=/run/lab/sbin,workdir=/run/lab/sbin-work,userxattr /usr/sbin"
)

CONFIGURATION = """\
primitive switch stonith:fence_lab params folder={folder} pcmk_host_list="test-node-1 test-node-2" op monitor interval=60s
property stonith-enabled=true stonith-max-attempts=2 stonith-timeout=10s
"""


class Switch:
    """A simulated power switch. Its thread cuts the power of each host for which the fence agent writes a request file."""

    def __init__(self, rig: Rig, folder: Path) -> None:
        self.rig, self.folder = rig, folder
        self.thrown_s: dict[str, float] = {}
        self._over = threading.Event()
        self._thread = threading.Thread(target=self._work, daemon=True)
        self._thread.start()

    def _work(self) -> None:
        while not self._over.wait(0.005):
            for asked in self.folder.glob("*.asked"):
                name = asked.stem
                asked.unlink()
                self.rig.lab.cut_power(name)
                self.thrown_s[name] = time.monotonic()
                (self.folder / f"{name}.off").touch()

    def close(self) -> None:
        self._over.set()
        self._thread.join()


def start_with_fencing(rig: Rig, switch: Switch) -> tuple[Host, Host]:
    """Start both nodes, the failover IP and the fence device. Return the serving host and the other host."""
    holder = rig.lab.hosts[rig.start()]
    holder.type("crm configure load update -", stdin=CONFIGURATION.format(folder=switch.folder))
    rig.stack.wait_until_ready()
    assert "fence_lab):\t Started" in holder.type("crm_mon -1 -r")
    return holder, next(host for host in rig.lab.hosts.values() if host is not holder)
