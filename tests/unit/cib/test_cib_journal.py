"""Tests for recovering a truncated or corrupted journal, and for starting a new journal file."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from standfast.base.report import Refused
from standfast.cib import journal
from standfast.cib.cib_document import Cib, Version
from standfast.cib.cib_effects import AppendToJournal, Rewrite
from standfast.cib.journal import JournalPayload, JournalWritePlanner, encode_record, recover_newest_record
from tests.repeats import examples


def document(epoch: int, padding: int = 0) -> bytes:
    cib = Cib.empty(Version(0, epoch, 0))
    cib.root.set("update-client", "x" * padding)
    return cib.xml_without_status()


def file_of(*epochs: int) -> tuple[bytes, list[int]]:
    """Return a journal with one record for each epoch, and the offset at which each record ends."""
    data, ends = b"", []
    for serial, epoch in enumerate(epochs, 1):
        data += encode_record(serial, JournalPayload(7, document(epoch)))
        ends.append(len(data))
    return data, ends


def test_recovery_of_an_intact_journal_returns_its_newest_record() -> None:
    data, _ = file_of(1, 2, 3)
    found = recover_newest_record(data)
    assert found is not None
    assert (found.cib.version.epoch, found.lineage, found.serial, found.size_bytes) == (3, 7, 3, len(data))
    assert (found.lost_bytes, found.reports) == (0, ())
    assert recover_newest_record(b"") is None


def test_journal_truncated_at_any_byte_recovers_its_last_complete_record() -> None:
    data, ends = file_of(1, 2, 3)
    for cut in range(ends[0], len(data) + 1):
        found = recover_newest_record(data[:cut])
        assert found is not None
        whole = [end for end in ends if end <= cut]
        assert found.cib.version.epoch == len(whole)
        assert found.lost_bytes == cut - whole[-1]
        assert [report.code for report in found.reports] == (["cib.journal-cut"] if found.lost_bytes else [])


def test_recovery_uses_the_previous_record_if_the_end_of_the_journal_is_zeroed() -> None:
    data, ends = file_of(1, 2, 3)
    for cut in range(ends[1], len(data)):
        found = recover_newest_record(data[:cut] + b"\0" * (len(data) - cut))
        assert found is not None
        assert found.cib.version.epoch == (2 if data[cut:] != b"\0" * (len(data) - cut) else 3)


def test_recovery_skips_a_record_over_the_size_limit_even_if_its_checksum_is_right(monkeypatch: pytest.MonkeyPatch) -> None:
    data, _ = file_of(1)
    oversized = encode_record(2, JournalPayload(7, document(2, padding=1000)))
    monkeypatch.setattr(journal, "PAYLOAD_BYTES_MAX", len(data))
    found = recover_newest_record(data + oversized)
    assert found is not None
    assert (found.cib.version.epoch, found.lost_bytes) == (1, len(oversized))


def test_corrupt_older_record_is_reported_and_the_newest_record_is_still_recovered() -> None:
    data, ends = file_of(1, 2, 3)
    for at in range(ends[1]):
        found = recover_newest_record(data[:at] + bytes([data[at] ^ 0x40]) + data[at + 1 :])
        assert found is not None
        assert found.cib.version.epoch == 3
        assert [report.code for report in found.reports] == ["cib.journal-damaged"]


@pytest.mark.parametrize(
    "data", [b"x", b"\0" * 4096, b"<cib/>", file_of(1)[0][:-1], encode_record(1, JournalPayload(0, b"<cib/>"))]
)
def test_journal_without_an_intact_record_is_refused(data: bytes) -> None:
    with pytest.raises(Refused) as caught:
        recover_newest_record(data)
    assert caught.value.exit_code == 78
    assert "move it aside" in str(caught.value)


def test_journal_with_unknown_xml_elements_from_a_newer_release_is_accepted() -> None:
    xml = document(5).replace(b"<nodes/>", b'<nodes/><wormholes id="w"/>')
    found = recover_newest_record(encode_record(1, JournalPayload(0, xml)))
    assert found is not None
    assert b"wormholes" in found.cib.xml()


@pytest.mark.slow
@settings(max_examples=examples(200), deadline=None)
@given(st.binary(max_size=60), st.integers(0, 400), st.integers(0, 400))
def test_randomly_corrupted_journal_is_recovered_or_refused_without_a_crash(noise: bytes, start: int, end: int) -> None:
    data, _ = file_of(1, 2)
    try:
        found = recover_newest_record(data[:start] + noise + data[end:])
    except Refused:
        return
    assert found is None or found.cib.version.epoch in (1, 2)


def test_journal_is_appended_to_until_it_is_too_large_and_is_then_compacted(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(journal, "COMPACTION_THRESHOLD_BYTES_MIN", 2000)
    plan, disk, kinds = JournalWritePlanner(None), b"", ""
    for epoch in range(1, 30):
        effect = plan.write(JournalPayload(3, document(epoch, padding=epoch)))
        if isinstance(effect, AppendToJournal):
            disk += effect.data
            kinds += "a"
        else:
            assert isinstance(effect, Rewrite)
            disk = effect.data
            kinds += "R"
        found = recover_newest_record(disk)
        assert found is not None
        assert found.cib.version.epoch == epoch
        assert len(disk) <= max(2000, 8 * len(effect.data))
    assert kinds.startswith("Raaa")
    assert 2 <= kinds.count("R") <= 8


def test_damaged_journal_is_rewritten_instead_of_appended_to() -> None:
    data, _ = file_of(1, 2)
    whole, cut = recover_newest_record(data), recover_newest_record(data + b"torn")
    assert isinstance(JournalWritePlanner(whole).write(JournalPayload(0, document(3))), AppendToJournal)
    effect = JournalWritePlanner(cut).write(JournalPayload(0, document(3)))
    assert isinstance(effect, Rewrite)
    found = recover_newest_record(effect.data)
    assert found is not None
    assert found.serial == 3, "serials grow across a rewrite too"
