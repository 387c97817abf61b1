"""Play the histories on live hosts, with Pacemaker or Standfast.

python -m tests.agent_calls.live_player pacemaker [PART OF A NAME]    rewrites recorded_calls.txt
python -m tests.agent_calls.live_player standfast [PART OF A NAME]    compares with recorded_calls.txt
"""

from __future__ import annotations

import contextlib
import queue
import shlex
import subprocess
import sys
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from standfast.lab.cluster_stacks import Pacemaker, Standfast
from standfast.lab.lab_network import Host, Lab, wait_until
from tests.agent_calls.calls_text import Calls, noted, seen, surroundings
from tests.agent_calls.comparison import RECORDED, differences, write_recorded
from tests.agent_calls.histories import (
    AGENT,
    HISTORIES,
    SURROUNDINGS,
    USUAL_PROPERTIES,
    Cut,
    History,
    Meanwhile,
    Order,
    Step,
    Wait,
    option,
)

NAMES = ("n1", "n2")
NOTES = "/run/noting"
CLUSTERS = 4
"""The number of clusters that play histories in parallel."""

QUIET_S = 1.2
SETTLED_S = 60.0
ONLINE_S = 120.0
_CLEAN = ("env", "-i", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8")
"""A command prefix that gives the minimal environment of a systemd service."""


class CleanPacemaker(Pacemaker):
    """Pacemaker started with a clean environment, so that its agents inherit no variables from the test."""

    def boot_host(self, host: Host) -> None:
        host.start([*_CLEAN, "sh", "-c", "corosync; sleep 0.5; exec pacemakerd"], self.log(host))


STACKS = {"pacemaker": CleanPacemaker, "standfast": Standfast}


def install_agent(host: Host) -> None:
    host.write(f"{NOTES}/agent", (Path(__file__).parent / "noting_agent.sh").read_bytes(), 0o755)
    host.run(["mount", "--bind", f"{NOTES}/agent", f"/usr/lib/ocf/resource.d/heartbeat/{AGENT}"])


class LivePlayer:
    """One live cluster that plays histories one after another."""

    def __init__(self, lab: Lab, stack: str) -> None:
        self.lab = lab
        self.surroundings: Mapping[str, str] = {}
        self.stack = STACKS[stack](lab)
        self.stack.prepare()
        self.stack.boot_host(lab.hosts["n1"])  # Boot n1 first: clone instances are numbered in the order of the node states.
        wait_until("n1 coordinates", lambda: "Current DC: n1" in self.type("crm_mon -1"), ONLINE_S, 0.3)
        self.stack.boot_host(lab.hosts["n2"])
        wait_until("both hosts are online", self.stack.is_settled, ONLINE_S, 0.3)
        for host in lab.hosts.values():
            install_agent(host)
        unhurried = {"load-threshold": "100000%"}  # Otherwise Pacemaker serializes operations on a busy machine.
        for name, value in (USUAL_PROPERTIES | unhurried).items():
            self.type(option(name, value))
        self.settle()

    def play(self, history: History) -> Calls:
        """Play one history, and return all calls that the agents received."""
        for name, value in history.properties.items():
            self.type(option(name, value))
        for order in history.orders:
            self.take(order)
        parts = f"<constraints>{history.constraints}</constraints><resources>{history.resources}</resources>"
        self.type(f"cibadmin -M -c -X {shlex.quote(f'<configuration>{parts}</configuration>')}")
        self.settle()
        for step in history.steps:
            self.take(step)
        calls = self.calls()
        self.clear(history)
        return calls

    def take(self, step: Step) -> None:
        """Perform one step. Then wait for the cluster to settle, except after an `Order` or a `Meanwhile`."""
        match step:
            case Order():
                for name, host in self.lab.hosts.items():
                    if step.node in ("", name):
                        host.write(f"{NOTES}/order", f"{step.line}\n".encode())
                        host.run(
                            ["mv", f"{NOTES}/order", f"{NOTES}/orders.{step.resource}.{step.operation}"]
                        )  # Rename, so that the agent never reads a partial file.
                return
            case Wait(seconds):
                time.sleep(seconds)
            case Cut(healed):
                if healed:
                    self.lab.heal("n2")
                    wait_until("both hosts are online", self.stack.is_settled, ONLINE_S, 0.3)
                else:
                    self.lab.cut("n2")
                    wait_until("n2 is lost", lambda: "OFFLINE: [ n2 ]" in self.type("crm_mon -1"), ONLINE_S, 0.3)
            case Meanwhile(line):
                self.type(line)
                time.sleep(1)
                return
            case str(line):
                self.type(line)
        self.settle()

    def type(self, line: str) -> str:
        """Run a shell command on n1, and return its output."""
        return self.lab.hosts["n1"].type(line, check=False)

    def settle(self) -> None:
        """Wait until no action is pending and the agents have had no calls except monitors for QUIET_S."""
        end_s = time.monotonic() + SETTLED_S
        time.sleep(0.3)
        while time.monotonic() < end_s:
            self.type("crm_resource --wait -T 30")
            before = self.count()
            time.sleep(QUIET_S)
            if self.count() == before:
                return

    def count(self) -> list[tuple[str, ...]]:
        """Count the agent calls on each host by operation. Monitors are left out because they recur."""
        script = f"grep -h '^= ' {NOTES}/calls.* | grep -v monitor | sort | uniq -c"
        return [tuple(host.type(script, check=False).splitlines()) for host in self.lab.hosts.values()]

    def calls(self) -> Calls:
        """Return the logged agent calls, keyed by host and resource."""
        found: Calls = {}
        for name, host in self.lab.hosts.items():
            for file in host.type(f"cd {NOTES}; ls calls.*", check=False).split():
                if file.startswith("calls."):
                    calls = [*noted(host.read(f"{NOTES}/{file}"))]
                    self.surroundings = surroundings(calls[-1][1])
                    found[f"{name} {file.removeprefix('calls.')}"] = [(operation, seen(values)) for operation, values in calls]
        return found

    def clear(self, history: History) -> None:
        """Reset the cluster and the agent's files for the next history."""
        for host in self.lab.hosts.values():
            host.type(f"rm -f {NOTES}/orders.*")
        self.type("crm_resource -C")
        self.type("cibadmin -R -o constraints -X '<constraints/>'; cibadmin -R -o resources -X '<resources/>'")
        for name in NAMES:
            for lifetime, attribute in (
                ("forever", "standby"),
                ("forever", "maintenance"),
                ("reboot", "standby"),
                ("reboot", "note"),
                ("reboot", "'#health-disk'"),
            ):
                self.type(f"crm_attribute -N {name} -l {lifetime} -n {attribute} -D")
        for name in ("maintenance-mode", *history.properties):
            usual = USUAL_PROPERTIES.get(name)
            self.type(option(name, usual) if usual else f"crm_attribute -t crm_config -n {name} -D")
        self.settle()
        left = self.type("cibadmin -Q -o status | grep '<lrm_resource '")
        if left.strip():
            self.type("crm_resource -C; crm_resource -R")
            self.settle()
        for host in self.lab.hosts.values():
            host.type(f"cd {NOTES}; rm -f calls.* state.* commands")


def play(stack: str, histories: Sequence[History], clusters: int = CLUSTERS) -> Iterator[tuple[History, Calls]]:
    """Play the histories on parallel clusters, and yield each history with its calls as soon as it ends."""
    waiting: queue.SimpleQueue[History] = queue.SimpleQueue()
    for history in histories:
        waiting.put(history)
    done: queue.SimpleQueue[tuple[History, Calls] | BaseException | None] = queue.SimpleQueue()

    def run() -> None:
        try:
            with Lab(list(NAMES)) as lab:
                player = LivePlayer(lab, stack)
                with contextlib.suppress(queue.Empty):
                    while True:
                        history = waiting.get_nowait()
                        done.put((history, player.play(history)))
                if player.surroundings:  # Empty if the other clusters took all the histories.
                    done.put((SURROUNDINGS, {"each": [("call", player.surroundings)]}))
        except (OSError, RuntimeError, subprocess.SubprocessError) as failed:
            done.put(failed)
        done.put(None)

    threads = [threading.Thread(target=run) for _ in range(min(clusters, len(histories)))]
    for thread in threads:
        thread.start()
    open_clusters = len(threads)
    try:
        while open_clusters:
            one = done.get()
            if one is None:
                open_clusters -= 1
            elif isinstance(one, BaseException):
                raise one
            else:
                yield one
    finally:
        with contextlib.suppress(queue.Empty):  # The caller may have stopped iterating early.
            while True:
                waiting.get_nowait()
        for thread in threads:
            thread.join()


def main(stack: str, part: str = "") -> int:
    """Play the histories whose name contains `part`. Record Pacemaker's calls, or compare Standfast's with the recording."""
    chosen = [history for history in HISTORIES if part in history.name]
    found = {}
    for history, calls in play(stack, chosen):
        found[history.name] = calls
        print(f"{history.name}: {sum(map(len, calls.values()))} calls", flush=True)
        if stack == "standfast":
            print("".join(f"    {line}\n" for line in differences(history.name, calls)), end="", flush=True)
    if stack == "pacemaker":
        write_recorded(found)
        print(RECORDED)
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
