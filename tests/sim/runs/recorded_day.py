"""Rule 8 for a simulated day: its history reports the outages that the client had, and `crm doctor` names the injected fault."""

from __future__ import annotations

from standfast.base.ids import US_PER_MS
from tests.checker.facts import Facts
from tests.checker.named_causes import NOTICED_S, wrong_cause
from tests.checker.reported_outages import disagreements
from tests.sim.runs.run_plan import RunPlan
from tests.sim.world.checked_cluster import CheckedCluster
from tests.sim.world.kept_record import KeptRecord

DOCTOR_BEFORE_END_MS = 300
"""The doctor runs this long before a lasting fault ends."""


class RecordedDay(KeptRecord):
    """Keeps the record of a world that has not run yet, and asks the doctor during each lasting fault of the plan."""

    def __init__(self, world: CheckedCluster, plan: RunPlan) -> None:
        super().__init__(world)
        for until_ms in sorted({fault.until_ms for fault in plan.faults if fault.until_ms - fault.at_ms > 1000 * NOTICED_S}):
            world.at((until_ms - DOCTOR_BEFORE_END_MS) * US_PER_MS, self.run_doctor)

    def untruths(self) -> list[str]:
        """Return a sentence for each thing that the history or the doctor has got wrong so far."""
        recorder = self._world.recorder
        facts = Facts(recorder.trace)
        address = facts.configuration.watched_address
        found = list(disagreements(facts, address, self.outages_of(address), recorder.now_s)) if address else []
        found += filter(None, (wrong_cause(facts, diagnosis) for diagnosis in self.diagnoses))
        return [f"R8: {sentence}" for sentence in found]
