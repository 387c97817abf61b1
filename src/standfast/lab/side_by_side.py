"""Benchmarks several HA stacks while all of them are running, so that other load on the machine affects them equally.

Each stack has its own hosts and its own test client. The stacks are measured in turn, and only the client of the stack being
measured sends requests.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable, Iterator, Sequence

from standfast.base.dataclass import dataclass
from standfast.lab.cluster_stacks import Stack
from standfast.lab.outage_measurements import BusyHost, Rig
from standfast.lab.timed_cut import evenly_spread_fractions

FAULTS_IN_TURNS = ("move", "cut")
"""The benchmark scenarios that are measured while all HA stacks run, on one stack after the other.

"move" moves the failover IP by command, and "cut" disconnects the host that has it. The stacks that are tuned for fast
failover take part only in these scenarios, because tuning has little effect on other scenarios.
"""

Log = Callable[[str], None]


@contextlib.contextmanager
def running_rigs(kinds: Sequence[type[Stack]], log: Log) -> Iterator[list[Rig]]:
    """Start each HA stack in `kinds` on its own test hosts (a `Rig`), and yield the rigs once each serves its failover IP.

    The clients that probe the failover IPs are paused.
    """
    with contextlib.ExitStack() as ends:
        rigs = []
        for kind in kinds:
            log(f"starting {kind.title}")
            rigs.append(ends.enter_context(Rig(kind)))
            rigs[-1].probe.pause()
            rigs[-1].stack.boot()
        for rig in rigs:
            rig.stack.configure()
            with rig.probe.running():
                rig.wait_until_served()
        yield rigs


def outages_in_turns(
    rigs: Sequence[Rig], faults: Sequence[str], runs: int, log: Log
) -> Iterator[tuple[Stack, str, float | None]]:
    """Measure the outage that each of `faults` causes in each HA stack, one stack at a time, and repeat that `runs` times.

    Yield (stack, fault, outage in seconds).
    """
    served_since_s = dict.fromkeys(rigs, time.monotonic())
    for run, fraction in enumerate(evenly_spread_fractions(runs), 1):
        for fault in faults:
            for rig in rigs:
                log(f"run {run} of {runs}: {rig.stack.title}: {fault}")
                time.sleep(max(0.0, served_since_s[rig] + rig.stack.settle_s - time.monotonic()))
                with rig.probe.running():
                    source = rig.wait_until_served()
                    outage_s = rig.move_from(source) if fault == "move" else rig.cut_between_heartbeats(source, fraction)
                    yield rig.stack, fault, outage_s
                    # Wait for this stack to recover, so that its recovery does not disturb the measurement of the next stack.
                    rig.wait_until_served()
                served_since_s[rig] = time.monotonic()


@dataclass(frozen=True, slots=True)
class FalseFailovers:
    """The needless failovers of one HA stack while no host failed. `count` is how often any host added the failover IP."""

    count: int
    two_holders_s: float
    no_holder_s: float


def count_false_failovers(rigs: Sequence[Rig], load: BusyHost, duration_s: float, log: Log) -> dict[str, FalseFailovers]:
    """Overload the machine's CPUs for `duration_s`, and count the failovers that each HA stack makes although no host fails.

    `load` runs the busy loops. The result maps each stack's name to its counts.
    """
    time.sleep(max(rig.stack.settle_s for rig in rigs))
    log(f"{load.loops} busy loops for {duration_s:g} s")
    start_s = time.monotonic()
    with load.endless_loops():
        time.sleep(duration_s)
        return {
            rig.stack.name: FalseFailovers(
                rig.watch.additions(start_s), rig.watch.two_holders_s(start_s), rig.watch.no_holder_s(start_s)
            )
            for rig in rigs
        }
