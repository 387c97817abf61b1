"""Keeps a witness's note of who has the newest data (base/data_record.py), in memory and on disk.

Two quorate views of a pair may share only the witness. The note is how a node that returns alone learns that it has missed
something. The witness takes it from the records that pass through the total order, and announces it with each promise of a view.

Beside a quorum device that keeps a note, each node remembers one too. The device then need not hear of a record at once.
"""

from __future__ import annotations

import zlib

from standfast.base.byte_reader import Malformed, Reader, Writer
from standfast.base.data_record import DATA_RECORD_CODEC, WitnessNote, read_witness_note, write_witness_note
from standfast.base.report import warning
from standfast.engine.engine_effects import ReadBackStateFile, StepOutput

WITNESS_NOTE_FILE = "witness-note"
_FILE_FORMAT = 1
_CHECKSUM_BYTES = 4


class WitnessMemory:
    """The newest note that this witness has seen, or None if it cannot know.

    Nothing waits for the disk, so a failing disk blocks no failover. The file may then be out of date. A new engine therefore
    writes the file again, and forgets the note if that write fails.

    Invariant: on a witness, the stamp of `note` never decreases, except that the note from the file may be forgotten.
    """

    def __init__(self, stored: bytes | None, boot: int, output: StepOutput) -> None:
        """Restore the note from `stored`, the content of WITNESS_NOTE_FILE. `boot` tells this engine's writes from older ones."""
        self.note: WitnessNote | None = None
        self._stored = stored
        self._boot = boot
        self._output = output
        self._is_note_from_file = False

    def start(self) -> None:
        if not self._stored:
            return
        try:
            self._store(decode_note_file(self._stored))
        except Malformed as bad:
            self._forget(f"the file {WITNESS_NOTE_FILE} is damaged: {bad}")
            return
        self._is_note_from_file = True
        self._output.add_effect(ReadBackStateFile(WITNESS_NOTE_FILE))

    def on_read_back(self, data: bytes | None) -> None:
        if self._is_note_from_file and self.note is not None and data != encode_note_file(self.note, self._boot):
            self._forget(f"the file {WITNESS_NOTE_FILE} cannot be written, so it may be out of date")

    def on_message_delivered(self, payload: bytes) -> None:
        if (note := note_in_message(payload)) is not None and (self.note is None or note.stamp > self.note.stamp):
            self.remember(note)

    def remember(self, note: WitnessNote) -> None:
        """Replace the note with one that is known to be the newest, whatever its stamp is."""
        if note != self.note:
            self._is_note_from_file = False
            self._store(note)

    def _store(self, note: WitnessNote) -> None:
        self.note = note
        self._output.persist_file(WITNESS_NOTE_FILE, encode_note_file(note, self._boot))

    def _forget(self, why: str) -> None:
        self.note = None
        self._output.persist_file(WITNESS_NOTE_FILE, b"")
        what = "this host has lost its note of which node has the newest data"
        self._output.log(warning("quorum.witness-forgot", what, why, "check the disk; the cluster writes the note again"))


def note_in_message(payload: bytes) -> WitnessNote | None:
    """Return the note of the record that a manager's message carries, if any."""
    if not payload.startswith(DATA_RECORD_CODEC.prefix):
        return None
    try:
        return DATA_RECORD_CODEC.decode(payload).note
    except Malformed:
        return None  # The managers log the message, and ignore it too.


def encode_note_file(note: WitnessNote, boot: int) -> bytes:
    body = write_witness_note(Writer().u8(_FILE_FORMAT).u64(boot), note).done()
    return Writer().raw(body).u32(zlib.crc32(body)).done()


def decode_note_file(data: bytes) -> WitnessNote:
    """Decode the output of `encode_note_file`. Raise Malformed if it is damaged, or of a later format."""
    body, checksum = data[:-_CHECKSUM_BYTES], data[-_CHECKSUM_BYTES:]
    if int.from_bytes(checksum, "big") != zlib.crc32(body):
        raise Malformed("checksum", "it does not match")
    reader = Reader(body)
    if (file_format := reader.u8("format")) != _FILE_FORMAT:
        raise Malformed("format", f"{file_format} is unknown")
    reader.u64("boot")
    note = read_witness_note(reader)
    reader.end()
    return note
