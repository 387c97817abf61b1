"""The packages' byte code lacks docstrings and the annotations of functions, and behaves like the source."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
MODULE = '''"""A module."""
from __future__ import annotations

class Record:
    """A class."""
    size: int = 1

class Empty:
    """Only a docstring."""

def check(size: int, *rest: str) -> None:
    """A function."""
    assert size
'''
SCRIPT = """import traceback
from product import record
from product.tools import mail
print(record.__doc__, record.Record.__doc__, record.check.__doc__, record.check.__annotations__, record.Record.__annotations__)
print(mail.__doc__)
try:
    record.check(0)
except AssertionError as failed:
    print(traceback.extract_tb(failed.__traceback__)[-1].line)
"""


@pytest.mark.slow
def test_compact_byte_code_keeps_assertions_fields_line_numbers_and_the_help_of_tools(tmp_path: Path) -> None:
    (tmp_path / "product/tools").mkdir(parents=True)
    for name in "record", "tools/mail":
        (tmp_path / f"product/{name}.py").write_text(MODULE)
    subprocess.run([sys.executable, ROOT / "packaging/compact_byte_code.py", tmp_path, tmp_path / "product"], check=True)
    subprocess.run([sys.executable, "-m", "compileall", "-q", "--invalidation-mode", "timestamp", tmp_path], check=True)
    printed = subprocess.run([sys.executable, "-c", SCRIPT], cwd=tmp_path, check=True, capture_output=True, text=True).stdout
    assert printed.splitlines() == ["None None None {} {'size': 'int'}", "A module.", "assert size"]
    assert str(tmp_path).encode() not in next(tmp_path.glob("product/__pycache__/record.*")).read_bytes()


def test_no_compacted_module_reads_a_docstring_or_the_annotations_of_a_function() -> None:
    reads = re.compile(r"__doc__|getdoc|get_type_hints|__annotations__|get_annotations|singledispatch|inspect\.signature\(")
    source = ROOT / "src/standfast"
    readers = {str(path.relative_to(source)) for path in source.rglob("*.py") if reads.search(path.read_text())}
    assert {name for name in readers if not name.startswith(("client/", "lab/", "tools/"))} == {"base/dataclass.py"}
