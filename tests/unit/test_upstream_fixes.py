"""The records in tests/upstream_fixes/ keep their form, and name tests that exist."""

import re
from collections import Counter
from functools import cache
from pathlib import Path
from typing import NamedTuple

import pytest

ROOT = Path(__file__).parents[2]
RECORDS = sorted((ROOT / "tests/upstream_fixes").glob("*.txt"))
CLASSES = ("does not apply", "was right", "mended", "differs on purpose", "open")
CLASSES_THAT_WERE_RUN = ("was right", "mended")
LINE = re.compile(rf"([0-9a-f]{{10}}) \| ({'|'.join(CLASSES)}) \| ([^|]*[^| ])(?: \|((?: tests/[\w/]+\.py::test_\w+)+))?")


class Fix(NamedTuple):
    commit: str
    verdict: str
    tests: list[str]


def read_fixes(record: Path) -> list[Fix]:
    fixes = []
    for line in record.read_text().splitlines():
        if line and not line.startswith("#"):
            fields = LINE.fullmatch(line)
            assert fields, f"{record.name}: not COMMIT | CLASS | WORDS | TESTS: {line}"
            fixes.append(Fix(fields[1], fields[2], (fields[4] or "").split()))
    return fixes


@cache
def names_of_tests(path: str) -> frozenset[str]:
    file = ROOT / path
    return frozenset(re.findall(r"^(?:async )?def (test_\w+)", file.read_text(), re.MULTILINE) if file.is_file() else ())


@pytest.mark.parametrize("record", RECORDS, ids=lambda record: record.stem)
def test_record_lists_each_commit_once_and_names_an_existing_test_for_each_case_that_was_run(record: Path) -> None:
    assert record.read_text().startswith("# https://"), "the opening comment names the repository"
    fixes = read_fixes(record)
    assert [commit for commit, count in Counter(fix.commit for fix in fixes).items() if count > 1] == []
    assert [fix.commit for fix in fixes if fix.verdict in CLASSES_THAT_WERE_RUN and not fix.tests] == []
    named = [test.split("::") for fix in fixes for test in fix.tests]
    assert [f"{path}::{name}" for path, name in named if name not in names_of_tests(path)] == []


if __name__ == "__main__":
    for each_record in RECORDS:
        counts = Counter(fix.verdict for fix in read_fixes(each_record))
        print(f"{each_record.stem}: {counts.total()} read;", ", ".join(f"{counts[verdict]} {verdict}" for verdict in CLASSES))
