"""Plays a day while the managers keep their history, and holds that record and `crm doctor` to the checker's trace.

python -m tests.sim.runs.recorded_day FIRST LAST      for each seed, an owner's day and a day with one incident
"""

from __future__ import annotations

import sys
from dataclasses import replace
from functools import partial

from standfast.base.ids import US_PER_MS
from tests.checker.facts import Facts
from tests.checker.named_causes import NOTICED_S, Diagnosis, wrong_cause
from tests.checker.reported_outages import disagreements
from tests.sim.runs.choose_day import CALM_MS, choose_day
from tests.sim.runs.choose_owners_day import choose_owners_day
from tests.sim.runs.play_run import ClusterRun
from tests.sim.runs.run_plan import RunPlan
from tests.sim.world.kept_record import KeptRecord, run_doctor
from tests.sim.world.simulated_people import VIP

DOCTOR_BEFORE_END_MS = 300
"""The doctor runs this long before the only fault of a day ends."""


def faults_of_record(plan: RunPlan) -> list[str]:
    """Play the plan until its `safety` time, and return what the history or the doctor has got wrong."""
    run = ClusterRun(plan)
    world, record = run.world, KeptRecord(run.world)
    diagnoses: list[Diagnosis] = []
    incidents = [fault for fault in plan.faults if fault.at_ms and not fault.verb.startswith(("cast", "mark"))]
    if len(incidents) == 1 and incidents[0].until_ms - incidents[0].at_ms > 1000 * NOTICED_S:
        for machine in world.machines.values():
            world.at((incidents[0].until_ms - DOCTOR_BEFORE_END_MS) * US_PER_MS, partial(run_doctor, machine, diagnoses.append))
    world.is_judged_at_end = True
    run.safety()
    world.recorder.observe()
    facts = Facts(world.recorder.trace)
    found = list(disagreements(facts, VIP, record.outages_of(VIP), world.recorder.now_s))
    return found + [wrong for diagnosis in diagnoses if (wrong := wrong_cause(facts, diagnosis))]


def main(first: int, last: int) -> int:
    failed = 0
    for seed in range(first, last + 1):
        plans = choose_owners_day(seed), choose_day(seed, is_live=True)
        found = [fault for plan in plans for fault in faults_of_record(replace(plan, safety_ms=plan.safety_ms - CALM_MS // 2))]
        failed += bool(found)
        print(f"seed {seed}: {'; '.join(found) or 'the record is true'}", flush=True)
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
