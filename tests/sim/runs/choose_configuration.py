"""Varies a seed's plan with what users configure: kinds of resources, quorum options, a long token, and maintenance.

Every choice has a random stream of its own. The basic plan of a seed therefore stays the same, and a seed that once found a
fault still reproduces it (`./run sim --basic`).
"""

from __future__ import annotations

from dataclasses import replace

from standfast.base.ids import NodeId
from standfast.sim.seeded_random import SeededRandom
from tests.sim.runs.choose_faults import CONFIGURED_MS, choose_plan
from tests.sim.runs.run_plan import Fault, RunPlan
from tests.sim.world.tuning_options import STORM_OPTIONS

RELIABLY_FENCED_SEEDS = 350
RESOURCE_SEEDS = 400
QUORUM_SEEDS = 300
TOKEN_SEEDS = 150
MAINTENANCE_SEEDS = 200
WRITE_CRASH_SEEDS = 200
FAST_SEEDS = 300
HUNG_MANAGER_SEEDS = 200
TUNED_SEEDS = 300
EARLY_TAKEOVER_SEEDS = 500
"""Each of these is the number of seeds in 1,000 that get the variation."""

RESOURCES = ("svc", "svc", "svc+vip", "svc+clone", "vip+group", "vip+svc+group", "vip+clone", "vip+db")
QUORUM_OPTIONS = (
    "auto_tie_breaker",
    "auto_tie_breaker_highest",
    "last_man_standing",
    "allow_downscale",
    "expected_votes_tracking",
)
LONG_TOKENS_MS = (3_000, 10_000)
HUNG_MANAGER_MS = 40_000
"""Longer than the 30 s after which the other nodes stop waiting for a manager that does not answer."""
ADDRESS_COMMANDS = ("move", "role", "stranger", "add-address", "delete-address")


def choose_varied_plan(seed: int) -> RunPlan:
    plan = choose_plan(seed, has_reliable_fencing=SeededRandom(seed, "reliable fencing").happens(RELIABLY_FENCED_SEEDS))
    for vary in (
        _with_resources,
        _with_quorum_option,
        _with_long_token,
        _with_early_takeover,
        _with_maintenance,
        _with_write_crashes,
        _with_hung_manager,
        _with_tuning,
    ):
        plan = vary(plan)
    return replace(plan, faults=tuple(sorted(plan.faults, key=lambda fault: fault.at_ms)))


def _with_resources(plan: RunPlan) -> RunPlan:
    chance = SeededRandom(plan.seed, "kinds of resources")
    if plan.settings.cloud or not chance.happens(RESOURCE_SEEDS):
        return plan
    settings = replace(plan.settings, resources=chance.choice(RESOURCES))
    faults = tuple(fault for fault in plan.faults if settings.has("vip") or fault.verb.split()[0] not in ADDRESS_COMMANDS)
    return replace(plan, settings=settings, faults=faults)


def _with_quorum_option(plan: RunPlan) -> RunPlan:
    chance = SeededRandom(plan.seed, "quorum option")
    if plan.settings.two_node or plan.settings.qnetd or not chance.happens(QUORUM_SEEDS):
        return plan
    option = chance.choice(QUORUM_OPTIONS)
    settings = replace(plan.settings, quorum_option=option)
    is_even_split = option.startswith("auto_tie_breaker") and settings.nodes % 2 == 0
    if is_even_split or option == "expected_votes_tracking":
        return replace(plan, settings=settings)
    # votequorum(5) asks for wait_for_all with the other options, so all nodes must be repaired at the end of the run.
    everybody = tuple(map(NodeId, range(1, settings.nodes + 1)))
    return replace(plan, settings=replace(settings, wait_for_all=True), core=everybody, broken=())


def _with_long_token(plan: RunPlan) -> RunPlan:
    chance = SeededRandom(plan.seed, "long token")
    if not chance.happens(TOKEN_SEEDS):
        return replace(plan, settings=replace(plan.settings, has_silence_floor=chance.happens(FAST_SEEDS)))
    settings = replace(plan.settings, token_ms=chance.choice(LONG_TOKENS_MS), has_silence_floor=chance.happens(300))
    return replace(plan, settings=settings)


def _with_early_takeover(plan: RunPlan) -> RunPlan:
    is_set = SeededRandom(plan.seed, "early takeover").happens(EARLY_TAKEOVER_SEEDS)
    return replace(plan, settings=replace(plan.settings, has_early_takeover=is_set))


def _with_tuning(plan: RunPlan) -> RunPlan:
    chance = SeededRandom(plan.seed, "tuning")
    if not chance.happens(TUNED_SEEDS):
        return plan
    names = chance.shuffled(list(STORM_OPTIONS))[: chance.between(1, 4)]
    return replace(plan, settings=replace(plan.settings, tuning="+".join(names)))


def _with_maintenance(plan: RunPlan) -> RunPlan:
    chance = SeededRandom(plan.seed, "maintenance")
    if not chance.happens(MAINTENANCE_SEEDS):
        return plan
    nodes = plan.settings.nodes
    primitives = [name for name in ("vip", "svc") if plan.settings.has(name)]
    faults = []
    at_ms = CONFIGURED_MS + chance.below(3_000)
    while at_ms < plan.safety_ms:
        target = chance.choice(("cluster", "n1", f"n{chance.between(1, nodes)}", chance.choice(primitives)))
        command = f"maintenance {chance.between(1, nodes)} {target}"
        until_ms = at_ms + chance.between(1_000, 15_000)
        faults.append(Fault(at_ms, f"{command} true", until_ms, f"{command} false"))
        at_ms = until_ms + chance.below(10_000)
    return replace(plan, faults=(*plan.faults, *faults))


def _with_write_crashes(plan: RunPlan) -> RunPlan:
    """Add faults that kill a daemon between two disk writes.

    A configuration change makes the manager write, and a restart makes the engine write.
    """
    chance = SeededRandom(plan.seed, "write crashes")
    if not chance.happens(WRITE_CRASH_SEEDS):
        return plan
    faults = []
    at_ms = CONFIGURED_MS + chance.below(3_000)
    while at_ms < plan.safety_ms:
        node = chance.between(1, plan.settings.nodes)
        faults.append(Fault(at_ms, f"kill-after-write {node} {chance.between(1, 3)}"))
        faults.append(Fault(at_ms + 1, f"{chance.choice(('mark', 'contest', 'kill-engine'))} {node}"))
        at_ms += 2_000 + chance.below(12_000)
    return replace(plan, faults=(*plan.faults, *faults))


def _with_hung_manager(plan: RunPlan) -> RunPlan:
    """Pause one manager until the other nodes carry on without it, if the run is long enough for that."""
    chance = SeededRandom(plan.seed, "hung manager")
    latest_ms = plan.safety_ms - HUNG_MANAGER_MS
    if latest_ms <= CONFIGURED_MS or not chance.happens(HUNG_MANAGER_SEEDS):
        return plan
    node = chance.between(1, plan.settings.nodes)
    at_ms = chance.between(CONFIGURED_MS, latest_ms)
    pause = Fault(at_ms, f"pause {node} manager", at_ms + HUNG_MANAGER_MS, f"resume {node}")
    return replace(plan, faults=(*plan.faults, pause))
