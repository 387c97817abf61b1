"""`iso8601` parses and prints ISO 8601 dates, durations and periods. The date arithmetic is in base/iso8601_dates.py."""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence

from standfast.base.exit_codes import EXIT_ERROR, EXIT_INVALID_PARAMETER, refusal
from standfast.base.report import Refused
from standfast.cli.option_parser import ParsedOptions, option
from standfast.cli.tool_runner import (
    OUTPUT_OPTIONS,
    VERSION,
    check_output_options,
    entry_point_with_static_help_text,
    write_output,
)

HELP = """\
usage: iso8601 [OPTIONS]

  -n, --now              the current date and time        -d, --date=DATE          2019-09-24 00:30:00+01:00, 2019-040, 2019-W39-2
  -p, --period=PERIOD    2005-040/2005-043, 2005-040/P3D  -D, --duration=DURATION  P1M, PT36H; with a date: when it ends
  -E, --expected=TEXT    exit with 1 if the result of -n or -d is another

Shown as:
  -s, --seconds since the year 1   -S, --epoch: since 1970   -O, --ordinal   -W, --week   -L, --local time
      --output-as=text|xml         -V, --verbose             -$, --version   -?, --help

Exit codes: 0, 1 not as expected, 2 not a date, duration or period.
"""
_DATE_FORMATS = ("seconds", "epoch", "week", "ordinal")
_OPTIONS = (
    option("now", "n", "now"),
    option("date", "d", "date", takes="value"),
    option("period", "p", "period", takes="value"),
    option("duration", "D", "duration", takes="value"),
    option("expected", "E", "expected", takes="value"),
    option("seconds", "s", "seconds"),
    option("epoch", "S", "epoch"),
    option("local", "L", "local"),
    option("ordinal", "O", "ordinal"),
    option("week", "W", "week"),
    option("fancy", "text-fancy"),
    *OUTPUT_OPTIONS,
)

LabelledResult = tuple[str, str, str]
"""One result: its label in Pacemaker's text output, its XML element name, and its value."""


@entry_point_with_static_help_text("iso8601", HELP, _OPTIONS, version=f"{VERSION}\n")
def main(options: ParsedOptions, argv: Sequence[str]) -> int:
    check_output_options("iso8601", options)
    lines: list[LabelledResult] = []
    try:
        code = _evaluate_date_options(options, int(time.time()), lines)
        problems: list[str] = []
    except Refused as refused:
        code, problems = refused.exit_code, [f"iso8601: {report.what}" for report in refused.reports]
    if options.value("form", "text") == "xml":
        write_output(options, _result_xml(" ".join(["iso8601", *argv]), code, lines, problems))
    else:
        write_output(options, "".join(f"{words}: {text}\n" for words, _, text in lines))
        sys.stdout.flush()
        sys.stderr.write("".join(f"{problem}\n" for problem in problems))
    return code


def _evaluate_date_options(options: ParsedOptions, now_s: int, lines: list[LabelledResult]) -> int:
    from standfast.base.iso8601_dates import format_time, parse_date, parse_duration, parse_period

    form = next((name for name in _DATE_FORMATS if name in options), "")
    moment: int | None = None
    zone_s, result = 0, ""
    chosen = options.last(("now", "date"))
    if chosen:
        given = "now" if chosen == "now" else options.value("date")
        whole = _with_default_date(given, now_s)
        moment = now_s if given == "now" else parse_date(whole, time.localtime(now_s).tm_gmtoff)
        if moment is None:
            raise _invalid_input_error(f"Invalid date/time specified: {given}")
        zone_s = _utc_offset_s(whole, moment)
        result = format_time(moment, form, zone_s if "local" in options else 0)
        lines.append(("Current date/time" if given == "now" else "Date", "date", result))
    duration = None
    if "duration" in options:
        duration = parse_duration(options.value("duration"))
        if duration is None:
            raise _invalid_input_error(f"Invalid duration specified: {options.value('duration')}")
        lines.append(("Duration", "duration", duration.text()))
    if "period" in options:
        period = parse_period(options.value("period"), now_s)
        if period is None:
            raise _invalid_input_error(f"Invalid interval specified: {options.value('period')}")
        edges = dict(zip(period, options.value("period").partition("/")[::2], strict=True))
        given_zones = [_utc_offset_s(text, edge) for edge, text in edges.items() if text and not text.startswith("P")]
        zone = given_zones[0] if given_zones and "local" in options else 0
        start, end = (format_time(edge, form, zone) for edge in period)
        lines.append(("Period", "period", f"{start} to {end}"))
    if moment is not None and duration is not None:
        end_s = duration.after(moment)
        lines.append(("Duration ends at", "duration_ends", format_time(end_s, form, zone_s)))
        # Format the end time for the comparison with --expected. It is in UTC unless --local is given.
        result = format_time(end_s, form, zone_s if "local" in options else 0)
    return EXIT_ERROR if "expected" in options and moment is not None and result != options.value("expected") else 0


def _with_default_date(date_text: str, now_s: int) -> str:
    """Prefix a bare time with today's date in UTC. Return any other text unchanged."""
    if not date_text.startswith("T") and date_text[2:3] != ":":
        return date_text
    return time.strftime("%Y-%m-%dT", time.gmtime(now_s)) + date_text.removeprefix("T")


def _utc_offset_s(date_text: str, moment_s: int) -> int:
    """Return the UTC offset of a date and time in seconds: the one in the text, otherwise this host's. A bare date is in UTC."""
    from standfast.base.iso8601_dates import utc_offset_of

    local_s = time.localtime(moment_s).tm_gmtoff
    return local_s if date_text == "now" else utc_offset_of(date_text, local_s)


def _invalid_input_error(message: str) -> Refused:
    return refusal("iso8601.invalid", message, exit_code=EXIT_INVALID_PARAMETER)


def _result_xml(request: str, code: int, lines: list[LabelledResult], problems: list[str]) -> str:
    from standfast.compat.result_xml import begin_pacemaker_result, end_pacemaker_result

    tree = begin_pacemaker_result(request)
    for _, name, text in lines:
        if name != "period":
            tree.text(name, text)
            continue
        start, _, end = text.partition(" to ")
        with tree.open("period"):
            tree.text("start", start)
            tree.text("end", end)
    return end_pacemaker_result(tree, code, problems)
