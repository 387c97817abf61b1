"""Saves the scheduler's inputs in numbered pe-input files, as Pacemaker does, and limits how many are kept."""

from __future__ import annotations

import bz2
import contextlib
import os
import re
import sys
from pathlib import Path

from lxml import etree

from standfast.base.cib_values import parse_int_or_default
from standfast.base.configuration_reader import LocalTime
from standfast.base.option_table import PROPERTIES
from standfast.base.report import Report, Severity
from standfast.host.atomic_file import install_file, staged_file
from standfast.host.scheduler_input_links import link_scheduler_input
from standfast.scheduler.cluster_options import option_value

_NS_PER_S = 1_000_000_000
_MTIME_STEP_NS = 1_000
_EXECUTION_DATE_PATTERN = re.compile(rb'(<cib\b[^>]*?) execution-date="[^"]*"')


class SchedulerInputArchive:
    """Saves the scheduler's input CIBs as Pacemaker does, in pe-input-N.bz2, pe-warn-N.bz2 and pe-error-N.bz2.

    Tools such as `crm_simulate -x` and `crm resource why --at` read these files. The attribute `execution-date` and the file's
    mtime give the time of the plan. Numbers wrap at the option pe-SERIES-series-max (-1 means no limit, 0 means keep none),
    and are never reused before that. A write error is reported once and does not affect scheduling.

    Each file also gets a link in `link_folder`, unless that is None.
    """

    def __init__(self, folder: Path, link_folder: Path | None = None) -> None:
        self._folder = folder
        self._link_folder = link_folder
        self._next: dict[str, int] = {}
        self._mtime_ns = 0
        self._is_quiet = False

    def save_input(self, xml: bytes, now_s: int, notices: tuple[Report, ...]) -> Path | None:
        """Save one input CIB as a pe-input, pe-warn or pe-error file, depending on the most severe of `notices`.

        Return the file's path. Return None if the write fails, or if the cluster is set to keep no files of that kind.
        """
        loud = {notice.severity for notice in notices}
        series = "error" if Severity.ERROR in loud else "warn" if Severity.WARNING in loud else "input"
        limit = _file_limit_of_series(xml, series, now_s)
        if limit == 0:
            return None
        try:
            return self._write(series, limit, with_execution_date(xml, now_s), now_s)
        except OSError as fault:
            if not self._is_quiet:
                sys.stderr.write(f"planner: decisions are not kept in {self._folder}: {fault.strerror or fault}\n")
                self._is_quiet = True
            return None

    def _write(self, series: str, limit: int, xml: bytes, now_s: int) -> Path:
        self._folder.mkdir(mode=0o750, parents=True, exist_ok=True)
        counter = self._folder / f"pe-{series}.last"
        number = self._next.get(series)
        if number is None:
            with contextlib.suppress(FileNotFoundError, ValueError):
                number = int(counter.read_text())
        number = number or 0
        if 0 < limit <= number:
            number = 0
        path = self._folder / f"pe-{series}-{number}.bz2"
        with staged_file(path, bz2.compress(xml), 0o640, is_durable=False) as staged:
            mtime_ns = self._next_mtime_ns(now_s)
            os.utime(staged, ns=(mtime_ns, mtime_ns))
            install_file(staged, path, is_durable=False)
        self._next[series] = number + 1
        counter.write_text(f"{number + 1}\n")
        if self._link_folder is not None:
            link_scheduler_input(path, self._link_folder)
        return path

    def _next_mtime_ns(self, now_s: int) -> int:
        """Return a time within that second by which its files sort in the order of their plans, whatever their series."""
        if self._mtime_ns // _NS_PER_S == now_s:
            self._mtime_ns += _MTIME_STEP_NS
        else:
            self._mtime_ns = now_s * _NS_PER_S
        return self._mtime_ns


def with_execution_date(xml: bytes, now_s: int) -> bytes:
    """Return the CIB with its `execution-date` attribute set to `now_s`."""
    bare = _EXECUTION_DATE_PATTERN.sub(rb"\1", xml, count=1)
    return bare.replace(b"<cib", b'<cib execution-date="%d"' % now_s, 1)


def _file_limit_of_series(xml: bytes, series: str, now_s: int) -> int:
    name = f"pe-{series}-series-max"
    if name.encode() not in xml:
        return int(PROPERTIES[name].default)
    return parse_int_or_default(option_value(etree.fromstring(xml), name, LocalTime(now_s)), 0)
