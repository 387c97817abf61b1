"""A witness keeps the newest note that it has seen, whatever the order of the records."""

from __future__ import annotations

from itertools import permutations

import pytest

from standfast.base.data_record import DATA_RECORD_CODEC, DataRecord, Stamp
from standfast.base.ids import NodeId
from standfast.engine.embedded.witness_memory import WitnessMemory
from standfast.engine.engine_effects import StepOutput

OLD = DataRecord(Stamp(era=4, changes=9), members=(1, 2), complete=(1, 2))
NEW = DataRecord(Stamp(era=5, changes=1), members=(2,), complete=(2,))


@pytest.mark.parametrize("records", list(permutations((OLD, NEW))))
def test_record_of_a_node_that_was_away_does_not_replace_a_newer_note(records: tuple[DataRecord, ...]) -> None:
    memory = WitnessMemory(None, 1, StepOutput())
    for record in records:
        memory.on_message_delivered(DATA_RECORD_CODEC.encode(record, NodeId(record.members[0]), 6))
    assert memory.note == NEW.note
