"""Evaluates the rules in nvpair sets and constraints for a time, node and resource (Pacemaker Explained, "Rules")."""

from __future__ import annotations

import re
from enum import IntEnum
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.cib_values import INT_MAX, parse_int, parse_int_or_default
from standfast.base.configuration_reader import Reader, RuleContext, resolve_id_ref
from standfast.base.durations import interval_ms, parse_ms
from standfast.base.iso8601_dates import add_calendar_duration, date_spec_fields, parse_date
from standfast.base.report import error, warning

if TYPE_CHECKING:
    from lxml.etree import _Element as Element


RULE_NESTING_DEPTH_MAX = 32
CONDITION_TAGS = ("expression", "date_expression", "rsc_expression", "op_expression")
COMPARISON_TYPES = ("string", "integer", "number", "version")
BOUND_ATTRIBUTES_BY_DATE_OPERATION = {"gt": ("start",), "lt": ("end",), "in_range": ("start", "end")}
"""The attributes that each date_expression operation reads."""
SECONDS_PER_UNIT = {"weeks": 604_800, "days": 86_400, "hours": 3600, "minutes": 60, "seconds": 1}
COMPARISON_OPERATORS = ("lt", "lte", "gt", "gte", "eq", "ne", "defined", "not_defined")


def rule_passes(reader: Reader, rule: Element, subject: RuleContext, depth: int = 0) -> bool:
    """Return True if `rule` holds for the node, resource or operation in `subject`.

    If the rule has a date range, also request a scheduler run for the time when its result changes.
    """
    resolved = resolve_id_ref(reader, rule)
    if resolved is None or depth > RULE_NESTING_DEPTH_MAX:
        return False

    boolean = (resolved.get("boolean-op") or "and").lower()
    if resolved.get("id") is None:
        _report_invalid_rule(reader, resolved, "")
        return False
    if boolean not in ("and", "or"):
        _report_invalid_rule(reader, resolved, f"because '{resolved.get('boolean-op')}' is not a valid boolean-op")
        return False

    conditions = [c for c in resolved if isinstance(c.tag, str)]
    if not conditions:
        rule_id = resolved.get("id") or ""
        told = warning("scheduler.rule", f"Ignoring rule {rule_id} because it contains no conditions", where=rule_id)
        reader.add_report(told)
        return True

    return (all if boolean == "and" else any)(_condition_passes(reader, condition, subject, depth) for condition in conditions)


def _condition_passes(reader: Reader, condition: Element, subject: RuleContext, depth: int) -> bool:
    if condition.tag == "rule":
        return rule_passes(reader, condition, subject, depth + 1)
    if condition.tag in CONDITION_TAGS and condition.get("id") is None:
        _report_invalid_rule(reader, condition, "")
        return False

    match condition.tag:
        case "expression":
            return _attribute_expression_passes(reader, condition, subject)
        case "date_expression":
            return date_expression_passes(reader, condition)
        case "rsc_expression":
            actual = dict(zip(("class", "provider", "type"), subject.agent, strict=True))
            return all(condition.get(k) in (None, actual[k]) for k in ("class", "provider", "type"))
        case "op_expression":
            if condition.get("name") != subject.op_name:
                return False
            if _report_if_interval_invalid(reader, condition):
                return False
            return condition.get("interval") is None or interval_ms(condition.get("interval")) == subject.op_interval_ms

    name, kind = condition.get("id") or "without ID", str(condition.tag)
    what = f"Treating rule condition {name} as not passing because {kind} is not a valid condition type"
    reader.add_report(error("scheduler.rule", what, where=condition.get("id") or ""))
    return False


def _report_if_interval_invalid(reader: Reader, condition: Element) -> bool:
    text = condition.get("interval")
    if text is None or text.startswith("P") or parse_ms(text) is not None:
        return False
    _report_invalid_rule(reader, condition, f"because '{text}' is not a valid interval")
    return True


def expand_submatches(text: str, submatches: tuple[str, ...]) -> str:
    """Replace %0 to %9 in `text` with the submatches of a location constraint's resource pattern."""
    if not submatches:
        return text

    def group(match: re.Match[str]) -> str:
        index = int(match.group(1))
        return submatches[index] if index < len(submatches) else ""

    return re.sub(r"%([0-9])", group, text)


def _attribute_expression_passes(reader: Reader, expression: Element, subject: RuleContext) -> bool:
    fault = _attribute_expression_error(expression)
    if fault:
        _report_invalid_rule(reader, expression, f"because {fault}")
        return False

    actual = None
    if subject.node_attrs is not None:
        meant = expand_submatches(expression.get("attribute") or "", subject.submatches)
        reader.record_attribute_read(meant)
        actual = subject.node_attrs.get(meant)

    operation = (expression.get("operation") or "").lower()
    if operation == "defined":
        return actual is not None
    if operation == "not_defined":
        return actual is None

    reference = expression.get("value")
    assert reference is not None
    source = (expression.get("value-source") or "literal").lower()
    if source != "literal":
        reference = ((subject.params if source == "param" else subject.meta) or {}).get(reference)
    kind = _comparison_type(expression.get("type"), operation, actual, reference)
    return _comparison_passes(operation, actual, reference, compare(actual, reference, kind))


def _attribute_expression_error(expression: Element) -> str:
    """Return the reason why a node attribute expression is invalid, or "" if it is valid."""
    stated, value = expression.get("operation"), expression.get("value")
    if expression.get("attribute") is None:
        return "attribute was not specified"
    if (stated or "").lower() not in COMPARISON_OPERATORS:
        return "it has no operation" if stated is None else f"'{stated}' is not a valid operation"
    if (expression.get("value-source") or "literal").lower() not in ("literal", "param", "meta"):
        return f"'{expression.get('value-source')}' is not a valid value-source"
    if (value is not None) == ((stated or "").lower() in ("defined", "not_defined")):
        return f"value is {'required' if value is None else 'not allowed'} when operation is {stated}"
    if expression.get("type") is not None and (expression.get("type") or "").lower() not in COMPARISON_TYPES:
        return f"'{expression.get('type')}' is not a valid type"
    return ""


def _comparison_passes(operation: str, actual: str | None, reference: str | None, comparison_result: int) -> bool:
    if operation in ("eq", "ne"):
        return (comparison_result == 0) == (operation == "eq")
    if actual is None or reference is None:
        return False
    return {
        "lt": comparison_result < 0,
        "lte": comparison_result <= 0,
        "gt": comparison_result > 0,
        "gte": comparison_result >= 0,
    }[operation]


def _comparison_type(explicit_type: str | None, operation: str, actual: str | None, reference: str | None) -> str:
    if explicit_type is not None:
        return explicit_type.lower()
    if operation in ("eq", "ne"):
        return "string"
    return "number" if "." in (actual or "") or "." in (reference or "") else "integer"


def compare(a: str | None, b: str | None, kind: str) -> int:
    """Compare two attribute values as type `kind`, and return -1, 0 or 1.

    None is less than any value. Values that cannot be parsed as `kind` are compared as case-insensitive strings.
    """
    if b is None:
        return 0 if a is None else 1
    if a is None:
        return -1
    if kind == "version":
        return compare_versions(a, b)
    if kind == "integer":
        x, y = parse_int(a), parse_int(b)
        if x is not None and y is not None:
            return (x > y) - (x < y)
    elif kind == "number":
        number = re.compile(r"\s*[+-]?(?:\d+\.?\d*|\.\d+)(?:[eE][+-]?\d+)?", re.ASCII)
        p, q = number.match(a), number.match(b)
        if p is not None and q is not None:
            u, v = float(p.group()), float(q.group())
            return (u > v) - (u < v)
    return (a.lower() > b.lower()) - (a.lower() < b.lower())


def _parse_version_parts(text: str) -> list[int]:
    parts = [parse_int_or_default(part, 0) for part in re.split(r"[.\-]", text)]
    while parts and parts[-1] == 0:
        parts.pop()
    return parts


def compare_versions(a: str, b: str) -> int:
    """Compare two dotted version strings, and return -1, 0 or 1. Missing components count as 0."""
    x, y = _parse_version_parts(a), _parse_version_parts(b)
    return (x > y) - (x < y)


def date_expression_passes(reader: Reader, expression: Element) -> bool:
    """Return True if a `date_expression` holds at the reader's time."""
    now_s = reader.now_s
    if now_s is None:
        return False
    operation = (expression.get("operation") or "in_range").lower()
    if operation == "date_spec":
        spec = expression.find("date_spec")
        if spec is None:
            _report_invalid_rule(reader, expression, "because date_spec operations require a date_spec subelement")
        return spec is not None and _date_spec_passes(reader, now_s, expression, spec)
    if operation not in BOUND_ATTRIBUTES_BY_DATE_OPERATION:
        _report_invalid_rule(reader, expression, f"because '{expression.get('operation')}' is not a valid operation")
        return False

    span = _date_range(reader, expression, operation)
    return span is not None and _is_in_date_range(reader, now_s, operation, *span)


def _date_range(reader: Reader, expression: Element, operation: str) -> tuple[int | None, int | None] | None:
    """Return a date expression's (start, end), with None for an open end. Report an error and return None if it is invalid."""
    start, end = (parse_date(expression.get(k), reader.utc_offset_s) for k in ("start", "end"))
    for name, value in (("start", start), ("end", end)):
        if name in BOUND_ATTRIBUTES_BY_DATE_OPERATION[operation] and value is None and expression.get(name) is not None:
            _report_invalid_rule(reader, expression, f"because {name} is invalid")
            return None

    if not any(
        value is not None
        for name, value in (("start", start), ("end", end))
        if name in BOUND_ATTRIBUTES_BY_DATE_OPERATION[operation]
    ):
        # Pacemaker's error message for "lt" wrongly says "gt", and that mistake is copied here on purpose.
        needed = {"gt": "gt requires start", "lt": "gt requires end"}
        _report_invalid_rule(
            reader, expression, f"because {needed.get(operation, 'in_range requires at least one of start or end')}"
        )
        return None

    duration = expression.find("duration") if operation == "in_range" and end is None else None
    if duration is not None:
        end = None if start is None else _validated_end_after_duration(reader, expression, duration, start)
        if end is None:
            _report_invalid_rule(reader, expression, "because duration is invalid")
            return None

    return start, end


def _is_in_date_range(reader: Reader, now_s: int, operation: str, start: int | None, end: int | None) -> bool:
    """Return True if the current time satisfies a date_expression's `operation` (in_range, gt or lt).

    Also request a scheduler run for the time when the result changes. For start 9:00 and end 17:00, the result and that time are:

        current time               8:00        12:00       18:00
        in_range                   no, 9:00    yes, 17:00  no
        gt                         no, 9:00    yes         yes
        lt                         yes, 17:00  yes, 17:00  no
    """
    if operation == "gt":
        assert start is not None
        reader.request_recheck(start + 1)
        return now_s > start
    if operation == "lt":
        assert end is not None
        reader.request_recheck(end)
        return now_s < end

    if start is not None and now_s < start:
        reader.request_recheck(start)
        return False
    if end is not None:
        if now_s > end:
            return False
        reader.request_recheck(end + 1)
    return True


def _validated_end_after_duration(reader: Reader, expression: Element, duration: Element, start: int) -> int | None:
    """Return `start` plus a <duration> element. Report an error and return None if the duration is invalid."""
    if duration.get("id") is None:
        _report_invalid_rule(reader, expression, "because duration subelement has no id")
        return None
    amounts: dict[str, int] = {}
    for name in ("years", "months", *SECONDS_PER_UNIT):
        text = duration.get(name)
        amount = 0 if text is None else parse_int(text)
        if amount is None or not -INT_MAX - 1 <= amount <= INT_MAX:
            fault = "Unable to parse CIB XML" if amount is None else "Numerical result out of range"
            _report_invalid_rule(
                reader, expression, f"because duration {duration.get('id')} attribute {name} is invalid: {fault}"
            )
            return None
        amounts[name] = amount
    seconds = sum(amounts[name] * unit for name, unit in SECONDS_PER_UNIT.items())
    return add_calendar_duration(start, amounts["years"], amounts["months"], seconds)


def _date_spec_passes(reader: Reader, now_s: int, expression: Element, spec: Element) -> bool:
    if spec.get("id") is None:
        _report_invalid_rule(reader, expression, "because date_spec subelement has no id")
        return False
    reader.expire_plan_after_one_second()
    for name, value in date_spec_fields(now_s, reader.utc_offset_s).items():
        wanted = spec.get(name)
        if wanted is None:
            continue
        match = re.fullmatch(r"\s*([+]?\d{1,18})?(-?)([+]?\d{1,18})?", wanted, re.ASCII)
        low, dash, high = ("", "", "") if match is None else match.groups("")
        if not low and not high:
            _report_invalid_rule(reader, expression, f"because '{wanted}' is not a valid range for date_spec attribute {name}")
            return False
        if low and value < int(low):
            return False
        if (high or not dash) and value > int(high or low):
            return False
    return True


def _report_invalid_rule(reader: Reader, element: Element, reason: str) -> None:
    name = element.get("id")
    what = f"Treating {element.tag!s} {'without id' if name is None else name} as not passing"
    reader.add_report(error("scheduler.rule", f"{what} {reason}" if reason else what, where=name or ""))


class RuleCheckCode(IntEnum):
    """The result of `crm_rule --check`. The values are Pacemaker's exit codes."""

    IN_EFFECT = 0
    UNIMPLEMENTED = 3
    CONFIG = 78
    NO_SUCH = 105
    EXPIRED = 110
    NOT_YET = 111
    INDETERMINATE = 112


class RuleCheckResult(NamedTuple):
    """The result of checking a rule. `why` explains an error, and `is_spec` is true if the rule uses a date_spec."""

    effect: RuleCheckCode
    why: str = ""
    is_spec: bool = False


def check_if_rule_is_in_effect(root: Element, rule_id: str, now_s: int) -> RuleCheckResult:
    """Check whether a rule is in effect at `now_s`, with the limits and messages of Pacemaker's `crm_rule --check`.

    The rule must have exactly one date_expression. A date_spec must specify years and must not use moon, because otherwise
    "not yet in effect" cannot be told apart from "expired".
    """
    found = [rule for rule in root.iter("rule") if rule.get("id") == rule_id]
    if not found:
        return RuleCheckResult(RuleCheckCode.NO_SUCH, "Rule not found")
    if len(found) > 1:
        return RuleCheckResult(RuleCheckCode.CONFIG, "Found more than one rule with matching ID")
    dates = list(found[0].iter("date_expression"))
    if len(dates) != 1:
        why = "Rule does not have a date expression" if not dates else "Rule has more than one date expression"
        return RuleCheckResult(RuleCheckCode.UNIMPLEMENTED, why)
    expression = dates[0]
    spec = expression.find("date_spec")
    if expression.get("operation") == "date_spec" and (spec is None or not spec.get("years") or spec.get("moon") is not None):
        return RuleCheckResult(
            RuleCheckCode.UNIMPLEMENTED, "Rule must either not use date_spec, or use date_spec with years= but not moon="
        )
    effect = _date_expression_status(expression, now_s)
    why = "Error parsing rule" if effect is RuleCheckCode.INDETERMINATE else ""
    return RuleCheckResult(effect, why, expression.get("operation") == "date_spec")


def _date_expression_status(expression: Element, now_s: int) -> RuleCheckCode:
    operation = expression.get("operation", "in_range")
    start, end = parse_date(expression.get("start")), parse_date(expression.get("end"))
    duration = expression.find("duration")
    if start is not None and end is None and duration is not None:
        end = _end_after_duration(start, duration)
    if operation == "date_spec":
        spec = expression.find("date_spec")
        return RuleCheckCode.INDETERMINATE if spec is None else _date_spec_status(spec, now_s)
    if operation == "gt" and start is not None:
        return RuleCheckCode.IN_EFFECT if now_s > start else RuleCheckCode.NOT_YET
    if operation == "lt" and end is not None:
        return RuleCheckCode.IN_EFFECT if now_s < end else RuleCheckCode.EXPIRED
    if operation == "in_range" and (start is not None or end is not None):
        if start is not None and now_s < start:
            return RuleCheckCode.NOT_YET
        return RuleCheckCode.EXPIRED if end is not None and now_s > end else RuleCheckCode.IN_EFFECT
    return RuleCheckCode.INDETERMINATE


def _end_after_duration(start: int, duration: Element) -> int:
    seconds = sum(
        max(-(10**9), min(10**9, parse_int_or_default(duration.get(name), 0))) * unit for name, unit in SECONDS_PER_UNIT.items()
    )
    return add_calendar_duration(
        start, parse_int_or_default(duration.get("years"), 0), parse_int_or_default(duration.get("months"), 0), seconds
    )


def _date_spec_status(spec: Element, now_s: int) -> RuleCheckCode:
    """Return whether a date_spec is in effect at `now_s`, not yet in effect, or expired.

    The first date field, such as years or months, whose current value is outside its range decides. A value below the range
    gives NOT_YET, and a value above it gives EXPIRED.
    """
    for name, value in date_spec_fields(now_s).items():
        wanted = spec.get(name)
        if wanted is None:
            continue
        low_text, dash, high_text = wanted.partition("-")
        low, high = parse_int(low_text), parse_int(high_text) if dash else parse_int(low_text)
        if low is not None and value < low:
            return RuleCheckCode.NOT_YET
        if high is not None and value > high:
            return RuleCheckCode.EXPIRED
    return RuleCheckCode.IN_EFFECT
