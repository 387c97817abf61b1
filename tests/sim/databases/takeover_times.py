"""python -m tests.sim.databases.takeover_times: prints how long PostgreSQL takes no writes beside each vote, in virtual time."""

from __future__ import annotations

from standfast.base.ids import US_PER_MS, US_PER_S
from tests.sim.databases.database_cluster import NEUTRON, DatabaseCluster
from tests.sim.world.neutron_vote import WORK_US, NeutronVote

LIMIT_MS = 60_000
VOTES = (("witness", 0), ("qnetd", 0), *((NEUTRON, call_ms) for call_ms in (250, 500, 1000)))
RARE_CASES: dict[str, tuple[str | int, ...]] = {
    "both hosts die, and the primary's boots": ("power {primary} {replica}", "start {primary}"),
    "the host with the vote reboots": ("power {replica}", 12_000, "power {primary}", "start {primary}"),
}


def _settled_cluster(setup: str, call_ms: int) -> DatabaseCluster:
    cluster = DatabaseCluster("pgsql", setup)
    if isinstance(cluster.world.device, NeutronVote):
        cluster.world.device.delay_us = (call_ms * US_PER_MS - WORK_US) // 2
    cluster.play(3000)
    return cluster


def wait_for_vote_of_dead_holder_s() -> float:
    """Return how long the loser of a split has no quorum after the winner has died."""
    cluster = _settled_cluster(NEUTRON, 250)
    winner, loser = cluster.primary, cluster.replica
    cluster.play(f"qnetd cut {loser}", f"cut {winner} {loser}", 4000, f"qnetd mend {loser}", 8000, f"power {winner}")
    managers = cluster.world.machines[loser].node.controller.managers
    return cluster.wait_until(lambda: managers.quorum.quorate, LIMIT_MS) / 1000


def outage_s(setup: str, call_ms: int, *events: str | int) -> float:
    """Return the longest time without an acknowledged write that ends after the events."""
    cluster = _settled_cluster(setup, call_ms)
    world = cluster.world
    hosts = {"primary": cluster.primary, "replica": cluster.replica}
    cluster.play(*(each.format(**hosts) if isinstance(each, str) else each for each in events))
    last_us, longest_us, begun_us = world.now_us, 0, world.now_us
    while world.now_us - begun_us < LIMIT_MS * US_PER_MS and not (longest_us > US_PER_S and last_us > begun_us + 15 * US_PER_S):
        cluster.play(50)
        if cluster.last_acknowledged_us > last_us:
            longest_us, last_us = max(longest_us, cluster.last_acknowledged_us - last_us), cluster.last_acknowledged_us
    assert longest_us, "no write is acknowledged"
    return longest_us / US_PER_S


def main() -> None:
    for setup, call_ms in VOTES:
        times = (f"{role} {outage_s(setup, call_ms, f'power {{{role}}}'):.1f} s" for role in ("primary", "replica"))
        print(f"{setup}{f', {call_ms} ms a call' if call_ms else ''}: power cut of the {', '.join(times)}", flush=True)
    for name, events in RARE_CASES.items():
        print(f"{name}: {outage_s(NEUTRON, 250, *events):.1f} s; with a witness {outage_s('witness', 0, *events):.1f} s")
    print(f"the host with the vote dies, and its peer gets it: {wait_for_vote_of_dead_holder_s():.1f} s")


if __name__ == "__main__":
    main()
