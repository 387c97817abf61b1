"""Validates a cluster script's parameters, fills in defaults, and returns the script's actions in order.

Owns: resolving parameter names, value types, conditions. Does not own: running the actions (shell/editing/run_script.py).
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from functools import partial

from standfast.base.cib_values import FALSE_SPELLINGS, TRUE_SPELLINGS
from standfast.base.dataclass import dataclass
from standfast.base.durations import parse_ms
from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, error
from standfast.base.unknown_names import did_you_mean
from standfast.crm_language.cluster_script import (
    IncludedScriptValues,
    Script,
    ScriptAction,
    ScriptParameter,
    Value,
    add_continuation_backslashes,
    expand_placeholders,
    placeholder_value,
)
from standfast.crm_language.configuration_check import is_single_host_filesystem
from standfast.crm_language.format_objects import quote
from standfast.crm_language.health_check_slips import OPERATION_TIMEOUT_S, operation_timeout_s
from standfast.crm_language.lexer import ID

SINGLE_HOST_FILESYSTEM_PLACEHOLDER = "own-disk"
"""The placeholder with which a script tests whether its file system may be mounted by only one host at a time.

Users do not set it. It is set automatically if the script's parameters describe a writable file system of that kind.
"""

NODES_PARAMETER_NAME = "nodes"
"""The name of the script parameter in which the user lists nodes, separated by spaces or commas.

Scripts can use the list in these forms:

- {{nodes:words}} is the names separated by spaces, and {{nodes:list}} separated by commas.
- {{nodes:count}} is the number of nodes.
- {{nodes:others}} is a rule expression that matches all nodes that are not listed.
"""

PORT_MAX = 65_535
_CONDITION_PATTERN = re.compile(r"""([\w:-]+)(?:\s*(==|!=)\s*["']?([^"']*?)["']?)?$""")


@dataclass(frozen=True, slots=True)
class ScriptStep:
    """An action with its placeholders expanded. `kind` is one of cluster_script.SCRIPT_ACTION_KINDS, except `include`."""

    kind: str
    text: str
    shortdesc: str = ""


def parameters_of(script: Script, prefix: str = "") -> Iterator[tuple[str, ScriptParameter]]:
    """Yield all parameters of a script with their full names, such as `id` or `virtual-ip:ip`."""
    for parameter in script.parameters:
        yield prefix + parameter.name, parameter
    for part in script.parts:
        inner = replace(part.script, parameters=part.parameters)
        yield from parameters_of(inner, f"{prefix}{part.name}:" if part.name else prefix)


def expand_script_steps(script: Script, parameter_values: Mapping[str, str]) -> tuple[ScriptStep, ...]:
    """Return the script's steps for these parameters, merging adjacent `cib` steps. Raise Refused listing the errors."""
    faults: list[Report] = []
    placed = resolve_parameter_names(script, parameter_values, faults)
    _, found = _expand_script(script, placed, "", faults)
    if faults:
        missing = [fault for fault in faults if fault.code == "script.missing"]
        # If values are missing, report only those, because the other errors may just be consequences.
        raise Refused(*(missing or faults))
    together: list[ScriptStep] = []
    for step in found:
        if step.kind == "cib" and together and together[-1].kind == "cib":
            before = together.pop()
            step = ScriptStep("cib", f"{before.text}\n{step.text}", step.shortdesc or before.shortdesc)  # noqa: PLW2901
        together.append(step)
    return tuple(together)


def resolve_parameter_names(script: Script, parameter_values: Mapping[str, str], faults: list[Report]) -> dict[str, str]:
    """Return the given parameters under their full names. An unambiguous short name like `ip` means `virtual-ip:ip`."""
    known = dict(parameters_of(script))
    found: dict[str, str] = {}
    for name, value in parameter_values.items():
        fitting = [name] if name in known else [path for path in known if path.endswith(f":{name}")]
        if len(fitting) == 1:
            found[fitting[0]] = value
        elif fitting:
            faults.append(error("script.which", f"{name} could be more than one parameter", "", " or ".join(fitting)))
        else:
            names = [*known, *(path.rpartition(":")[2] for path in known)]
            begun = next((one for one in names if one.startswith(name)), name)
            why = "" if script.is_complete else "the agent is not installed here, so only the script's own parameters are known"
            remedy = did_you_mean(begun, names, f"crm script show {quoted(script.name)} lists them")
            faults.append(error("script.unknown", f"{script.name} has no parameter {name}", why, remedy))
    return found


def _expand_script(
    script: Script, parameter_values: Mapping[str, str], prefix: str, faults: list[Report]
) -> tuple[dict[str, Value], list[ScriptStep]]:
    values: dict[str, Value] = {}
    # A default value may contain placeholders for other parameters, so handle parameters with such a default last.
    for parameter in sorted(script.parameters, key=lambda one: one.name not in parameter_values and "{{" in (one.value or "")):
        value = parameter_values.get(parameter.name)
        if value is None and parameter.value is not None:
            value = expand_placeholders(parameter.value, values)
        if value is not None:
            values[parameter.name] = _with_derived_values(parameter, _validate_value(parameter, value, prefix, faults))
        elif parameter.is_required:
            what = f"{prefix}{parameter.name} is missing"
            faults.append(error("script.missing", what, parameter.shortdesc, f"{prefix}{parameter.name}=VALUE"))

    if is_single_host_filesystem({name: value for name, value in values.items() if isinstance(value, str)}):
        values[SINGLE_HOST_FILESYSTEM_PLACEHOLDER] = "true"
    done: dict[str, list[ScriptStep]] = {}
    for part in script.parts:
        if not part.name:
            done[part.included_as] = [_expand_action(action, values) for action in part.script.actions]
            continue
        inside = {name.partition(":")[2]: value for name, value in parameter_values.items() if name.startswith(f"{part.name}:")}
        if not inside and not part.is_required:
            continue
        inside = {name: expand_placeholders(value, values) for name, value in part.defaults} | inside
        inner, steps_of_part = _expand_script(part.script, inside, f"{prefix}{part.name}:", faults)
        values[part.name] = IncludedScriptValues(inner, "\n".join(step.text for step in steps_of_part if step.kind == "cib"))
        done[part.included_as] = steps_of_part

    return values, list(_expand_actions_to_steps(script, values, done))


def _with_derived_values(parameter: ScriptParameter, value: str) -> Value:
    """Add the placeholders that follow from a value, such as {{unit:id}}, which is a unit's name in the form of a resource id."""
    if parameter.name == NODES_PARAMETER_NAME:
        return _node_placeholder_values(value)
    if parameter.type == "check_timeout" and (timeout_s := operation_timeout_s(value)) > OPERATION_TIMEOUT_S:
        return IncludedScriptValues({"operation": f"{timeout_s}s"}, value)
    if parameter.type == "path":
        return IncludedScriptValues({"id": re.sub(r"[^A-Za-z0-9_.]+", "-", value).strip("-")}, value)
    if parameter.type == "unit":
        ident = re.sub(r"[^A-Za-z0-9_.-]", "-", value.removesuffix(".service").removesuffix("@-"))
        return IncludedScriptValues({"id": ident if ID.fullmatch(ident) else f"unit-{ident}"}, value)
    return value


def _node_placeholder_values(nodes: str) -> IncludedScriptValues:
    names = nodes.replace(",", " ").split()
    others = " and ".join(f"#uname ne {quote(name)}" for name in names)
    return IncludedScriptValues(
        {"words": " ".join(names), "list": ",".join(names), "count": str(len(names)), "others": others}, nodes
    )


def _expand_actions_to_steps(
    script: Script, values: Mapping[str, Value], steps_by_include: Mapping[str, list[ScriptStep]]
) -> Iterator[ScriptStep]:
    for action in script.actions:
        if not _is_condition_true(action.when, values):
            continue
        if action.kind == "include":
            yield from steps_by_include.get(action.text, ())
        else:
            yield _expand_action(action, values)


def _expand_action(action: ScriptAction, values: Mapping[str, Value]) -> ScriptStep:
    is_crm_syntax = action.kind in ("cib", "crm")
    text = expand_placeholders(action.text, values, is_crm_syntax=is_crm_syntax)
    return ScriptStep(
        action.kind,
        add_continuation_backslashes(text) if is_crm_syntax else text,
        expand_placeholders(action.shortdesc, values),
    )


def _is_condition_true(condition: str, values: Mapping[str, Value]) -> bool:
    """Evaluate a condition of the form `name`, `name == "value"` or `name != "value"`. Raise Refused for any other form."""
    if not condition:
        return True
    match = _CONDITION_PATTERN.match(condition.strip())
    if match is None:
        remedy = 'NAME, NAME == "value" or NAME != "value"'
        raise Refused(error("script.condition", f"the condition {condition!r} is not understood", "", remedy))
    name, comparison, wanted = match.groups()
    actual = placeholder_value(name, values)
    if not comparison:
        return actual not in (None, "", "false")
    text = actual.text if isinstance(actual, IncludedScriptValues) else actual or ""
    return (text == wanted) == (comparison == "==")


# ---- types ----------------------------------------------------------------------------------------------------------------


def _validate_value(parameter: ScriptParameter, value: str, prefix: str, faults: list[Report]) -> str:
    """Validate a parameter's value and return it normalised. Errors are appended to `faults`."""
    if value and value.splitlines() != [value]:
        faults.append(error("script.value", f"{prefix}{parameter.name} is more than one line"))
        return ""
    if parameter.type == "boolean" and value.lower() in TRUE_SPELLINGS | FALSE_SPELLINGS:
        return "true" if value.lower() in TRUE_SPELLINGS else "false"
    if parameter.type == "enum":
        for allowed in parameter.values:
            if allowed.lower() == value.lower():
                return allowed
    expected = _expected_type_if_invalid(parameter, value)
    if expected:
        remedy = parameter.shortdesc and f"correct {parameter.name}: {parameter.shortdesc}"
        faults.append(error("script.value", f"{prefix}{parameter.name}={value}", f"{expected} is expected", remedy))
    return value


def _expected_type_if_invalid(parameter: ScriptParameter, value: str) -> str:
    """Return a description of the expected type if `value` does not match it, otherwise ""."""
    match parameter.type:
        case "boolean":
            return "yes or no"
        case "enum":
            return f"one of {', '.join(parameter.values)}"
        case "integer" if not re.fullmatch(r"[+-]?\d+", value):
            return "a whole number"
        case "duration" if not parse_ms(value):
            return "a time such as 5s or 2min"
        case "port" if not (value.isascii() and value.isdigit() and 0 < int(value) <= PORT_MAX):
            return f"a port from 1 to {PORT_MAX}"
        case "resource" if not ID.fullmatch(value):
            return "an id (letters, digits, . _ -, not beginning with a digit)"
        case "unit" if not re.fullmatch(r"\w[\w.-]*(@[\w.-]+)?", value, re.ASCII):
            return "the name of a systemd unit, such as nginx or postgresql@15-main,"
        case "email" if not re.fullmatch(r"[^@\s]+@[^@\s]+", value):
            return "an e-mail address"
        case "ip_address" if not _parses_without_error(ipaddress.ip_address, value):
            return "an IP address"
        case "ip_network" if not _parses_without_error(partial(ipaddress.ip_network, strict=False), value):
            return "a network such as 192.168.1.0/24"

    return ""


def _parses_without_error(parse: Callable[[str], object], value: str) -> bool:
    try:
        parse(value)
    except ValueError:
        return False
    return True
