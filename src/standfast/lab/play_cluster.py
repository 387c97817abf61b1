"""The practice cluster of `standfast play`: how other terminals find it, run commands on its hosts, and inject faults.

Everything is done from outside through `nsenter`, so that any terminal of the same user can do it.
"""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path

from standfast.base.dataclass import dataclass
from standfast.base.exit_codes import EXIT_DISCONNECTED, EXIT_USAGE
from standfast.base.report import Refused, error
from standfast.lab import engine_clusters
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import Lab, wait_until

NODES_MAX = 9
FOLDER_VARIABLE = "STANDFAST_PLAY_DIR"
"""The environment variable that names the folder with the practice cluster's state files.

The folder normally depends on the uid. Inside a user namespace every user appears as root, so the variable is needed there.
"""
END_S = 20.0
HOST_FLAGS, SWITCH_FLAGS = ("-n", "-m", "-u", "-p"), ("-n",)
PAGE_FLAGS = ("-m", "-u", "-p")
"""The nsenter flags for a host's web server. The server stays in the real machine's network namespace so that the browser can
reach it, and it talks to the host's daemons through Unix sockets.
"""
PAGE_S = 20.0


def folder() -> Path:
    """Return the folder with the state files of this user's practice cluster. Other users cannot write there."""
    if named := os.environ.get(FOLDER_VARIABLE):
        return Path(named)
    if os.geteuid() == 0:
        return Path("/run/standfast-play")
    return Path(os.environ.get("XDG_RUNTIME_DIR") or Path.home() / ".cache") / "standfast-play"


class PlayStack(Standfast):
    """Sets up Standfast on the practice cluster's hosts, using the lab's sample configuration with any number of nodes.

    The configuration ignores the loss of quorum only if there are at most two nodes.
    """

    def prepare(self) -> None:
        """Write the sample files from lab/engine_clusters.py, with all hosts in the nodelist."""
        super().prepare()
        head, _, rest = engine_clusters.COROSYNC_CONF.partition("nodelist {")
        nodes = "".join(f"  node {{\n    ring0_addr: {host.address}\n  }}\n" for host in self.lab.hosts.values())
        conf = f"{head}nodelist {{\n{nodes}}}\nquorum {{{rest.partition('quorum {')[2]}"
        crm = engine_clusters.CRM.replace("cidr_netmask=32", "cidr_netmask=24")  # Use the same netmask as the README's example.
        if len(self.lab.hosts) > len(engine_clusters.NAMES):
            crm = crm.replace("no-quorum-policy=ignore", "no-quorum-policy=stop")
        for host in self.lab.hosts.values():
            host.write(engine_clusters.CONF_PATH, conf.encode())
            host.write(engine_clusters.CRM_PATH, crm.encode())

    def boot_as_a_user(self) -> None:
        """Start each node with `crm cluster start`, as a user would, so that `crm cluster stop` can stop it later."""
        for host in self.lab.hosts.values():
            host.type("crm cluster start")


def describe(lab: Lab, path: str) -> str:
    """Return the JSON with which other terminals find the practice cluster: the pids of its hosts, switch and client.

    The pids are valid in the PID namespace of the process that created the cluster.
    """
    hosts = [{"name": host.name, "pid": host.pid} for host in lab.hosts.values()]
    return json.dumps({"switch": lab.switch.pid, "client": lab.client.pid, "hosts": hosts, "path": path})


@dataclass(frozen=True, slots=True)
class PlayCluster:
    """A handle on the running practice cluster, usable from any terminal.

    `maker` is the pid of the process that owns the cluster. `enter` is the command prefix that enters its user namespace, if
    it has one.
    """

    maker: int
    enter: tuple[str, ...]
    switch: int
    client: int
    hosts: tuple[tuple[str, int], ...]
    path: str

    @classmethod
    def find(cls) -> PlayCluster:
        """Return this user's running practice cluster. Raise Refused (exit code 102) if there is none."""
        place = folder()
        try:
            known = json.loads((place / "cluster.json").read_text())
            outer = int((place / "maker.pid").read_text())
            os.kill(outer, 0)
        except (OSError, ValueError) as fault:
            what = "no practice cluster is running"
            raise Refused(
                error("play.none", what, "", "start one in another terminal: standfast play"), exit_code=EXIT_DISCONNECTED
            ) from fault
        hosts = tuple((str(host["name"]), int(host["pid"])) for host in known["hosts"])
        maker = _owner_pid(outer)
        enter = ("nsenter", "-t", str(maker), "-U", "-m", "-p", "--preserve-credentials", "--") if maker != outer else ()
        return cls(maker, enter, int(known["switch"]), int(known["client"]), hosts, str(known["path"]))

    def command(self, word: str, argv: Sequence[str]) -> list[str]:
        """Return the command line that runs `argv` on a host or on the client. `word` is a host's number or name, or "client"."""
        is_client = word == "client"
        pid, flags = (self.client, SWITCH_FLAGS) if is_client else (self._host_name_and_pid(word)[1], HOST_FLAGS)
        return self._nsenter_command(pid, flags, argv)

    def _nsenter_command(self, pid: int, flags: Sequence[str], argv: Sequence[str]) -> list[str]:
        env = ["env", "-i", f"PATH={self.path}", "HOME=/root", "LANG=C.UTF-8", f"TERM={os.environ.get('TERM', 'dumb')}"]
        return [*self.enter, "nsenter", "-t", str(pid), *flags, "--", *env, *argv]

    def cut(self, word: str) -> None:
        """Pull the host's network cable by taking its switch port down."""
        self._set_switch_port_state(self._host_name_and_pid(word)[0], "down")

    def freeze(self, word: str) -> None:
        """Freeze every process on the host with SIGSTOP."""
        self._run_on_host(word, "kill -STOP -1")

    def kill(self, word: str) -> None:
        """Simulate a power failure: kill every process on the host, and remove the node's and agents' state files from /run."""
        self._run_on_host(word, "kill -KILL -1; rm -rf /run/standfast/node-started /run/resource-agents/*")

    def heal(self, word: str = "") -> None:
        """Undo all faults on the host, or on all hosts if none is named: reconnect it, unfreeze it and restart its node."""
        for name in [self._host_name_and_pid(word)[0]] if word else [name for name, _ in self.hosts]:
            self._set_switch_port_state(name, "up")
            self._run_on_host(name, "kill -CONT -1 2>/dev/null; pgrep -x sf-manager >/dev/null || crm cluster start")
            self.serve_page(name)

    def serve_page(self, word: str) -> None:
        """Start the web interface of a simulated host on a free port of the real machine, unless it is already running.

        The server listens on 127.0.0.1, because `localhost` can resolve to two addresses, which would get different ports.
        """
        line = "crm web status >/dev/null 2>&1 || setsid standfast-web --listen 127.0.0.1:0 >/dev/null 2>&1 </dev/null &"
        subprocess.run(
            self._nsenter_command(self._host_name_and_pid(word)[1], PAGE_FLAGS, ["sh", "-c", line]), check=False, timeout=30
        )

    def page(self, word: str) -> str:
        """Return a URL that logs in to the host's web interface, or "" if the interface does not come up."""
        with contextlib.suppress(TimeoutError):
            wait_until("the page is up", lambda: self._command_output_on_host(word, "crm web status"), PAGE_S, 0.2)
        return self._command_output_on_host(word, "crm web open 2>/dev/null")

    def _command_output_on_host(self, host_name_or_number: str, line: str) -> str:
        # The command can time out, because the user may have frozen the host.
        with contextlib.suppress(subprocess.TimeoutExpired):
            done = subprocess.run(
                self.command(host_name_or_number, ["sh", "-c", line]), check=False, capture_output=True, text=True, timeout=30
            )
            return done.stdout.strip() if done.returncode == 0 else ""
        return ""

    def end(self) -> None:
        """Stop the practice cluster, and wait until it has been removed."""
        os.kill(self.maker, signal.SIGTERM)
        wait_until("the cluster has ended", lambda: not folder().exists(), END_S)

    def _host_name_and_pid(self, host_name_or_number: str) -> tuple[str, int]:
        for number, (name, pid) in enumerate(self.hosts, 1):
            if host_name_or_number in (str(number), name):
                return name, pid
        known = ", ".join(f"{number} ({name})" for number, (name, _) in enumerate(self.hosts, 1))
        raise Refused(
            error("play.host", f"there is no host {host_name_or_number!r}", "", f"one of {known}"), exit_code=EXIT_USAGE
        )

    def _set_switch_port_state(self, name: str, state: str) -> None:
        switch = ["nsenter", "-t", str(self.switch), *SWITCH_FLAGS]
        subprocess.run([*self.enter, *switch, "--", "ip", "link", "set", f"p-{name}", state], check=True, timeout=30)

    def _run_on_host(self, host_name_or_number: str, line: str) -> None:
        subprocess.run(self.command(host_name_or_number, ["sh", "-c", line]), check=False, timeout=30)


FAULTS: dict[str, Callable[[PlayCluster, str], None]] = {
    "cut": PlayCluster.cut,
    "freeze": PlayCluster.freeze,
    "kill": PlayCluster.kill,
    "heal": PlayCluster.heal,
}


def _owner_pid(started_pid: int) -> int:
    """Return the pid of the process that owns the practice cluster, and stops the cluster when it is signalled.

    If root started the cluster, the owner is `started_pid`. For other users, `started_pid` is an `unshare` process, which
    forwards no signals, and the owner is its child.
    """
    if Path(f"/proc/{started_pid}/comm").read_text().strip() != "unshare":
        return started_pid
    return int(Path(f"/proc/{started_pid}/task/{started_pid}/children").read_text().split()[0])
