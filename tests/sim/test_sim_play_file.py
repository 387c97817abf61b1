"""Tests that `./run sim --play FILE` explains why it cannot play a file."""

import pytest

from tests.sim.runs.__main__ import main


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("> cluster seed=1 nodes=2\n> safety 1s\n", "no `core` line"),
        ("> cluster seed=1 nodes=2\n> core 1 3\n> safety 1s\n", "node 3"),
        ("> cluster seed=1 nodes=2\n> cor 1 2\n", "> cor 1 2"),
        (None, "No such file"),
    ],
)
def test_a_file_that_cannot_be_played_is_refused_with_the_reason(tmp_path, capsys, text, reason):
    plan = tmp_path / "plan.cluster"
    if text is not None:
        plan.write_text(text)
    assert main(["--play", str(plan)]) == 2
    assert reason in capsys.readouterr().out
