"""How doctor breaks its lines."""

from __future__ import annotations

import pytest

from standfast.shell.doctor import LINE_WIDTH, _wrap_text_after_label


@pytest.mark.parametrize("word_count", [12, 14, 16])
def test_command_at_the_end_of_a_text_stays_on_one_line(word_count: int) -> None:
    command = "crm node accept-old-data test-node-2"
    lines = _wrap_text_after_label("   Fix:", f"{'word ' * word_count}or: {command}")
    assert lines[-1].strip() == command
    assert max(map(len, lines)) <= LINE_WIDTH


@pytest.mark.parametrize(
    "command", ["crm node accept-old-data test-node-2", "systemctl disable --now nginx", "corosync-quorumtool -W"]
)
def test_command_within_a_sentence_is_never_wrapped(command: str) -> None:
    for words in range(40):
        lines = _wrap_text_after_label("   Fix:", f"{'go ' * words}run {command}; then look again, and {'wait ' * 30}")
        assert any(command in line for line in lines), lines
        assert max(map(len, lines)) <= LINE_WIDTH
