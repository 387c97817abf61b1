"""Tests that crm_verify gives the messages and exit status of Pacemaker 3.0.2 for bad configurations.

differs.py lists the exceptions. `answers.txt` and `suite_answers.txt` record Pacemaker's answers (`ask.py`), so these tests
need no Pacemaker. Schema errors use our own wording, with line and id, but the verdict must match.
"""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from standfast.base.exit_codes import EXIT_CONFIG
from standfast.base.report import Report
from standfast.scheduler.verify_configuration import verify_cib
from standfast.tools.pacemaker import crm_verify
from standfast.tools.xml_input import parse_or_none
from tests.suite.cases_folder import MISSING, SUITE
from tests.texts.ask import Answer, read_answers
from tests.texts.corpus import CASES
from tests.texts.differs import CASES as DIFFERS
from tests.texts.differs import EXIT, NOTED, SILENT

HERE = Path(__file__).parent
NOW_S = 1_795_000_000
ANSWERS = read_answers(HERE / "answers.txt")
SUITE_ANSWERS = read_answers(HERE / "suite_answers.txt")


def expected(name: str, answer: Answer) -> tuple[set[str], int]:
    """Return Pacemaker's messages, except those that we omit on purpose, and the expected exit status.

    The exit status is 0 if all messages are omitted.
    """
    lines = [line for line in answer.lines if not any(pattern.match(line) for pattern, _ in SILENT)]
    is_silenced = bool(answer.lines) and not lines
    return {NOTED.sub("", line) for line in lines}, EXIT.get(name, 0 if is_silenced else answer.exit_status)


def judged(text: bytes) -> tuple[set[str], int]:
    """Return our messages, except schema errors, and our exit status."""
    root = parse_or_none(text)
    if root is None:
        return set(), EXIT_CONFIG
    complaints = verify_cib(root, NOW_S).complaints
    return {_line(r) for r in complaints if not r.code.startswith("cib.")}, EXIT_CONFIG if complaints else 0


def _line(report: Report) -> str:
    return f"{report.severity.value}: {report.what}"


def test_crm_verify_cases_and_recorded_pacemaker_outputs_correspond_one_to_one() -> None:
    assert list(ANSWERS) == list(CASES)
    assert len(CASES) > 200


@pytest.mark.slow
@pytest.mark.parametrize("name", CASES)
def test_crm_verify_matches_the_messages_and_exit_status_of_pacemaker(name: str) -> None:
    theirs, exit_status = expected(name, ANSWERS[name])
    ours, ours_exit = judged(CASES[name].encode())
    assert ours_exit == exit_status
    assert name in DIFFERS or ours == theirs or _is_schema_matter(name, theirs)


def _is_schema_matter(name: str, theirs: set[str]) -> bool:
    """Return True if both Pacemaker and Standfast reject the case by its schema. We word schema errors differently."""
    root = parse_or_none(CASES[name].encode())
    assert root is not None
    verdict = verify_cib(root, NOW_S)
    return not verdict.conforms and all(line.startswith("error: Cannot validate CIB") for line in theirs)


@pytest.mark.long
@pytest.mark.thorough
@pytest.mark.skipif(not SUITE.is_dir(), reason=MISSING)
@pytest.mark.timeout(400, method="signal")
def test_crm_verify_matches_pacemaker_on_the_scheduler_suite() -> None:
    silent = Answer(0, [])
    wrong = {}
    for path in sorted(SUITE.glob("xml/*.xml")):
        theirs, exit_status = expected(path.stem, SUITE_ANSWERS.get(path.stem, silent))
        ours, ours_exit = judged(path.read_bytes())
        if ours_exit != exit_status or (ours != theirs and path.stem not in DIFFERS):
            wrong[path.stem] = (exit_status, ours_exit, ours ^ theirs)
    assert wrong == {}


def test_known_differences_from_pacemaker_crm_verify_still_exist() -> None:
    needless = []
    for name in DIFFERS:
        if name in CASES and name not in ("not-a-cib", "no-xml"):
            theirs, _ = expected(name, ANSWERS[name])
            if judged(CASES[name].encode())[0] == theirs and name not in EXIT:
                needless.append(name)
    assert needless == []


def test_crm_verify_error_message_ends_with_the_line_number(capsys: pytest.CaptureFixture[str]) -> None:
    assert crm_verify.main(["-V", "-X", CASES["target-role"]]) == 78
    lines = capsys.readouterr().err.splitlines()
    assert lines == ["error: Ignoring 'target-role' for a because 'Running' is not valid [line:5]", "Configuration invalid"]
    assert crm_verify.main(["-X", CASES["target-role"]]) == 78
    assert capsys.readouterr().err == "Configuration invalid (-V may provide more detail)\n"
    assert crm_verify.main(["-V", "-X", CASES["group-ordered"]]) == 78
    assert capsys.readouterr().err.endswith("\nConfiguration may need attention\n")


def test_crm_verify_xml_output_has_the_same_messages_as_its_text_output(capsys: pytest.CaptureFixture[str]) -> None:
    assert crm_verify.main(["--output-as=xml", "-X", CASES["option-bool"]]) == 78
    found = re.findall(r"<error>(.*)</error>", capsys.readouterr().out)
    what = "error: Using default value for cluster option 'maintenance-mode' because 'maybe' is invalid"
    assert found[0].startswith(what)
    assert found[-1] == "Configuration invalid"
