"""Parses crmsh's cluster scripts (YAML recipes for a configuration, format 2.2) and expands their placeholders.

It also parses the fill-in forms that crmsh's `template new` writes. Such forms are only read, because this shell writes its
own format (shell/levels/configure_parts.py).

These files are untrusted input. An agent that a script includes becomes a script that creates one primitive. Placeholders look
like `{{ip}}`, `{{virtual-ip:id}}` and `{{#options}}...{{/options}}`. shell/editing/run_script.py loads the YAML files, and
script_actions.py applies parameters.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import field, replace
from typing import Any

from standfast.base.cib_values import is_true
from standfast.base.dataclass import dataclass
from standfast.base.report import Refused, Report, error, warning
from standfast.crm_language.format_objects import quote
from standfast.executor.agent_metadata import AgentMetadata

SCRIPT_FORMAT_VERSION = "2.2"
INCLUDE_DEPTH_MAX = 8
SCRIPT_ACTION_KINDS = ("cib", "crm", "include", "install", "service", "call", "copy", "collect", "validate", "verify",
                       "apply", "apply_local", "report", "check_unit", "wait_for")  # fmt: skip
"""The kinds of action that crmsh has, and two of our own (shell/editing/service_steps.py)."""

Yaml = Mapping[str, Any]
ScriptLoader = Callable[[str], "Script"]
AgentMetadataLookup = Callable[[str], AgentMetadata | None]


@dataclass(frozen=True, slots=True)
class ScriptParameter:
    """A parameter of a script. `value` is its default, which may contain placeholders. `values` lists an enum's choices."""

    name: str
    shortdesc: str = ""
    longdesc: str = ""
    type: str = "string"
    is_required: bool = False
    is_unique: bool = False
    is_advanced: bool = False
    value: str | None = None
    example: str = ""
    values: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class ScriptAction:
    """One step of a script. `kind` is one of SCRIPT_ACTION_KINDS, `text` is its argument, and `when` is its condition."""

    kind: str
    text: str
    shortdesc: str = ""
    when: str = ""


@dataclass(frozen=True, slots=True)
class IncludedScript:
    """A cluster script that is included by another script (the outer script).

    - `name` is the prefix of its parameters, as in `name:parameter`. If it is empty, the parameters have no prefix.
    - `included_as` is the name by which the outer script's `include` actions refer to it.
    - `defaults` holds the parameter values that the outer script passes in. They may contain the outer script's placeholders.
    """

    name: str
    included_as: str
    script: Script
    is_required: bool = True
    defaults: tuple[tuple[str, str], ...] = ()

    @property
    def parameters(self) -> tuple[ScriptParameter, ...]:
        """Return the included script's parameters, with the outer script's defaults applied."""
        own = dict(self.defaults)
        return tuple(
            replace(one, value=own[one.name], is_required=False) if one.name in own else one for one in self.script.parameters
        )


@dataclass(frozen=True, slots=True)
class Script:
    """A parsed cluster script."""

    name: str
    category: str = "Custom"
    shortdesc: str = ""
    longdesc: str = ""
    parameters: tuple[ScriptParameter, ...] = ()
    parts: tuple[IncludedScript, ...] = ()
    actions: tuple[ScriptAction, ...] = ()
    is_complete: bool = True
    """False if some parameters are unknown because an included agent is not installed here."""
    warnings: tuple[Report, ...] = ()
    """The warnings to print whenever this script runs, including those of the scripts that it includes."""

    @property
    def names(self) -> frozenset[str]:
        """Return the names of this script and of all that it includes."""
        return frozenset((self.name,)).union(*(part.script.names for part in self.parts))


def read_script(name: str, data: Any, load_script: ScriptLoader, get_metadata: AgentMetadataLookup) -> Script:
    """Build a Script from its YAML data. Raise Refused if the data is invalid.

    The callback `load_script` returns an included script, and `get_metadata` returns the metadata of an included agent.
    """
    if isinstance(data, list) and len(data) == 1:
        data = data[0]
    if not isinstance(data, Mapping):
        raise _invalid_script_error(name, "it is not a mapping of names to values")

    version = _yaml_scalar_text(data.get("version"))
    if version != SCRIPT_FORMAT_VERSION:
        why = f"it has format {version}" if version else "it names no version"
        raise Refused(
            error("script.format", f"the script {name} cannot be read", f"{why}, and {SCRIPT_FORMAT_VERSION} is understood")
        )

    own = tuple(_parse_parameter(item, name) for item in _yaml_list_field(data, "parameters", name))
    parts = [_parse_steps_entry(item, name) for item in _yaml_list_field(data, "steps", name)]
    parts += [_parse_include(item, name, own, load_script, get_metadata) for item in _yaml_list_field(data, "include", name)]
    own += tuple(parameter for part in parts if not part.name for parameter in part.script.parameters)
    parts = [part if part.name else replace(part, script=replace(part.script, parameters=())) for part in parts]
    actions = tuple(_parse_action(item, name) for item in _yaml_list_field(data, "actions", name))
    if "actions" not in data:
        actions = tuple(ScriptAction("include", part.included_as) for part in parts)
    for action in actions:
        if action.kind == "include" and all(part.included_as != action.text for part in parts):
            raise _invalid_script_error(name, f"an action includes {action.text}, which the script does not")
    first = parts[0].script if parts else Script(name)
    return Script(
        name,
        _yaml_scalar_text(data.get("category")) or "Custom",
        _yaml_scalar_text(data.get("shortdesc")) or first.shortdesc,
        _yaml_scalar_text(data.get("longdesc")) or first.longdesc,
        own,
        tuple(parts),
        actions,
        all(part.script.is_complete for part in parts),
        (*_parse_warning(data, name), *(each for part in parts for each in part.script.warnings)),
    )


def _parse_warning(data: Yaml, name: str) -> tuple[Report, ...]:
    """Return the script's own warning, if it has one. The key `warning` is not part of crmsh's format."""
    given = data.get("warning")
    if not isinstance(given, Mapping):
        return ()
    what, why, remedy = (_yaml_scalar_text(given.get(key)) for key in ("what", "why", "remedy"))
    return (warning("script.warning", f"script {name}: {what}", why, remedy),)


def _build_script_for_agent(name: str, include: Yaml, agent: str, metadata: AgentMetadata | None) -> Script:
    """Return a cluster script that creates one primitive resource of `agent`.

    The script's parameters come from the agent's metadata, and from `include`, the YAML entry that includes the agent.
    """
    found = {"id": ScriptParameter("id", "the name of the resource", type="resource", is_required=True, is_unique=True)}
    for known in metadata.parameters if metadata is not None else ():
        kind = known.type if known.type in ("integer", "boolean") else "string"
        found[known.name] = ScriptParameter(known.name, known.shortdesc, known.longdesc, kind, known.required, known.unique,
                                            not known.required, None, known.default or "")  # fmt: skip

    for item in _yaml_list_field(include, "parameters", name):
        parameter = _yaml_scalar_text(item.get("name"))
        found[parameter] = _parse_parameter(item, name, found.get(parameter))

    names = [parameter for parameter in found if parameter != "id"]
    lines = [f"primitive {{{{id}}}} {agent}"]
    lines += [f'\t{{{{#{parameter}}}}}{parameter}="{{{{{parameter}}}}}"{{{{/{parameter}}}}}' for parameter in names]
    lines += [f"\t{line.strip()}" for line in _yaml_scalar_text(include.get("ops")).splitlines()]
    return Script(
        name,
        "",
        _yaml_scalar_text(include.get("shortdesc")) or (metadata.shortdesc if metadata is not None else agent),
        _yaml_scalar_text(include.get("longdesc")) or (metadata.longdesc if metadata is not None else ""),
        tuple(found.values()),
        (),
        (ScriptAction("cib", "\n".join(lines)),),
        metadata is not None,
    )


def _parse_include(
    item: Yaml,
    script: str,
    script_parameters: Sequence[ScriptParameter],
    load_script: ScriptLoader,
    get_metadata: AgentMetadataLookup,
) -> IncludedScript:
    is_required = _yaml_scalar_to_bool(item.get("required", True))
    if "agent" in item:
        agent = _yaml_scalar_text(item["agent"])
        name = _yaml_scalar_text(item.get("name")) or agent.rpartition(":")[2]
        made = _build_script_for_agent(name, item, agent, get_metadata(agent))
        # Users normally write an included agent's parameters with the agent's name as a prefix, as in `apache:id`.
        # Omit that prefix if the agent and the script have the same name and no parameter names in common.
        taken = {parameter.name for parameter in script_parameters} & {parameter.name for parameter in made.parameters}
        return IncludedScript("" if name == script and not taken else name, name, made, is_required)
    if "script" not in item:
        raise _invalid_script_error(script, "an include names neither an agent nor a script")

    included = load_script(_yaml_scalar_text(item["script"]))
    name = _yaml_scalar_text(item.get("name")) or included.name
    defaults = []
    for override in _yaml_list_field(item, "parameters", script):
        step = _yaml_scalar_text(override.get("step"))
        inner = _yaml_list_field(override, "parameters", script) if step and "name" not in override else [override]
        defaults += [
            (
                f"{step}:{_yaml_scalar_text(one.get('name'))}" if step else _yaml_scalar_text(one.get("name")),
                _yaml_scalar_text(one["value"]),
            )
            for one in inner
            if one.get("value") is not None
        ]

    shortdesc, longdesc = (
        _yaml_scalar_text(item.get("shortdesc")) or included.shortdesc,
        _yaml_scalar_text(item.get("longdesc")) or included.longdesc,
    )
    return IncludedScript(name, name, replace(included, shortdesc=shortdesc, longdesc=longdesc), is_required, tuple(defaults))


def _parse_steps_entry(item: Yaml, script: str) -> IncludedScript:
    """Parse one entry of a script's `steps` list. Each entry is a group of parameters and has no actions."""
    name = _yaml_scalar_text(item.get("name"))
    parameters = tuple(_parse_parameter(one, script) for one in _yaml_list_field(item, "parameters", script))
    step = Script(name, "", _yaml_scalar_text(item.get("shortdesc")), _yaml_scalar_text(item.get("longdesc")), parameters)
    return IncludedScript(name, name, step, _yaml_scalar_to_bool(item.get("required", True)))


def _parse_parameter(item: Yaml, script: str, defaults: ScriptParameter | None = None) -> ScriptParameter:
    """Parse a parameter definition. Fields that it omits are taken from `defaults`."""
    name = _yaml_scalar_text(item.get("name"))
    if not name:
        raise _invalid_script_error(script, "a parameter has no name")

    base = defaults or ScriptParameter(name, type="resource" if name == "id" else "string")
    value = item.get("value", item.get("default"))
    listed = item.get("values", ())
    return ScriptParameter(
        name,
        _yaml_scalar_text(item.get("shortdesc")) or base.shortdesc,
        _yaml_scalar_text(item.get("longdesc")) or base.longdesc,
        _yaml_scalar_text(item.get("type")) or base.type,
        _yaml_scalar_to_bool(item.get("required", base.is_required)) and value is None,
        _yaml_scalar_to_bool(item.get("unique", base.is_unique)),
        _yaml_scalar_to_bool(item.get("advanced", False)),
        base.value if value is None else _yaml_scalar_text(value),
        _yaml_scalar_text(item.get("example")) or base.example,
        tuple(_yaml_scalar_text(listed).replace(",", " ").split())
        if isinstance(listed, str)
        else tuple(map(_yaml_scalar_text, listed)),
    )


def _parse_action(item: Yaml, script: str) -> ScriptAction:
    kind = next((name for name in SCRIPT_ACTION_KINDS if name in item), "")
    if not kind:
        raise _invalid_script_error(script, f"an action is none of {', '.join(SCRIPT_ACTION_KINDS)}: {', '.join(map(str, item))}")
    return ScriptAction(
        kind,
        _action_argument_text(item[kind], item),
        _yaml_scalar_text(item.get("shortdesc")),
        _yaml_scalar_text(item.get("when")),
    )


def _action_argument_text(value: Any, item: Yaml) -> str:
    """Format an action's argument as one line of text. Lists are joined by commas, and services become `NAME: STATE`."""
    if isinstance(value, Sequence) and not isinstance(value, str):
        return ", ".join(map(_list_entry_text, value))
    return (
        f"{_yaml_scalar_text(value)} to {_yaml_scalar_text(item['to'])}"
        if "copy" in item and "to" in item
        else _yaml_scalar_text(value)
    )


def _list_entry_text(entry: Any) -> str:
    if not isinstance(entry, Mapping):
        return _yaml_scalar_text(entry)
    if "name" in entry:
        return ": ".join(map(_yaml_scalar_text, entry.values()))
    return ", ".join(f"{key}: {_yaml_scalar_text(value)}" for key, value in entry.items())


def _yaml_list_field(data: Yaml, name: str, script: str) -> list[Yaml]:
    found = data.get(name) or ()
    if not isinstance(found, Sequence) or not all(isinstance(item, Mapping) for item in found):
        raise _invalid_script_error(script, f"{name} is not a list of mappings")
    return list(found)


def _yaml_scalar_text(value: Any) -> str:
    """Convert a YAML scalar to text. Booleans become `true` or `false`, and non-scalars become ""."""
    if not isinstance(value, (str, int, float, bool)):
        return ""
    return ("true" if value else "false") if isinstance(value, bool) else str(value).strip()


def _yaml_scalar_to_bool(value: Any) -> bool:
    return is_true(_yaml_scalar_text(value))


def _invalid_script_error(script: str, why: str) -> Refused:
    return Refused(error("script.wrong", f"the script {script} cannot be read", why))


# ---- script text -----------------------------------------------------------------------------------------------------


_TEMPLATE_TAG_PATTERN = re.compile(r"\{\{([#^]?)([\w$:#-]+)\}\}")
TEMPLATE_NESTING_MAX = 20
_QUOTED_TEXT_PATTERN = re.compile(r"""\\.|"(?:[^"\\]|\\.)*"|'[^']*'|(["']).*""")
"""Matches an escaped character or a quoted text in crm syntax. Group 1 is a quote that stays open."""


@dataclass(frozen=True, slots=True)
class IncludedScriptValues:
    """What the placeholders that refer to an included script expand to.

    `values` holds its parameters, for `{{virtual-ip:id}}`. `text` is its generated configuration, for `{{virtual-ip}}`.
    """

    values: Mapping[str, Value] = field(default_factory=dict)
    text: str = ""


Value = str | IncludedScriptValues


def expand_placeholders(template: str, values: Mapping[str, Value], *, is_crm_syntax: bool = False) -> str:
    """Expand the placeholders in `template`. Raise Refused for an unclosed section.

    A placeholder without a value expands to nothing. `{{#name}}...{{/name}}` is kept if `name` has a value, and
    `{{^name}}...{{/name}}` if it has none.

    In crm syntax, a value within quotes or after `name=` stays one value, whatever it contains. Anywhere else it is inserted
    as it is, because crmsh's scripts pass lists of resources and whole statements in that way.
    """
    text = ""
    for piece, is_value in _template_pieces(template, values, 0):
        text += _quoted_to_continue(text.rpartition("\n")[2], piece) if is_value and is_crm_syntax else piece
    return text


def _template_pieces(template: str, values: Mapping[str, Value], depth: int) -> Iterator[tuple[str, bool]]:
    """Yield the pieces of the expanded template, each with whether it is a placeholder's value."""
    if depth > TEMPLATE_NESTING_MAX:
        raise Refused(error("script.depth", f"sections are nested more than {TEMPLATE_NESTING_MAX} deep"))
    offset = 0
    while head := _TEMPLATE_TAG_PATTERN.search(template, offset):
        yield template[offset : head.start()], False
        kind, name = head.groups()
        value = placeholder_value(name, values)
        offset = head.end()
        if not kind:
            yield value.text if isinstance(value, IncludedScriptValues) else value or "", True
            continue
        end = template.find(f"{{{{/{name}}}}}", offset)
        if end < 0:
            raise Refused(error("script.open", f"{head.group()} is never closed", "", f"add {{{{/{name}}}}}"))
        if (value is not None) == (kind == "#"):
            yield from _template_pieces(template[offset:end], values, depth + 1)
        offset = end + len(name) + 5
    yield template[offset:], False


def _quoted_to_continue(line: str, value: str) -> str:
    """Return `value` in the form in which it continues the last word of `line`, an unfinished line of crm syntax."""
    outside_quotes = _QUOTED_TEXT_PATTERN.sub(lambda found: found[1] or "_", line)
    opened = re.search("[\"']", outside_quotes)
    if opened is None:
        is_assigned = re.search(r"=\S*\Z", outside_quotes) is not None
        return quote(value) if is_assigned and re.search(r"[\s\"'\\]", value) else value
    if opened[0] == "'":
        return value.replace("'", "'\"'\"'")
    return value.replace("\\", "\\\\").replace('"', '\\"')


def placeholder_value(path: str, values: Mapping[str, Value]) -> Value | None:
    """Look up a placeholder path such as `a` or `a:b`. Return None if it has no value."""
    names = path.split(":")
    for name in names[:-1]:
        inner = values.get(name)
        if not isinstance(inner, IncludedScriptValues):
            return None
        values = inner.values
    return values.get(names[-1])


def add_continuation_backslashes(text: str) -> str:
    """Add a backslash to each line that is continued by an indented line.

    Cluster scripts mark a continuation line by indentation alone, but the parser of crm syntax requires the backslash.
    """
    lines: list[str] = []
    for line in filter(str.strip, text.splitlines()):
        written = line.strip().removesuffix("\\").rstrip()
        if line[0].isspace() and lines:
            lines[-1] += " \\"
            written = f"\t{written}"
        lines.append(written)
    return "\n".join(lines)


# ---- crmsh forms -----------------------------------------------------------------------------------------------------


TEMPLATE_BODY_MARKER = "%generate"
_CRMSH_TEMPLATE_PLACEHOLDER_PATTERN = re.compile(r"(=?)%([\w-]+:[\w-]+)")


def expand_crmsh_template(text: str, name: str) -> str:
    """Return the `crm configure` statements that a filled-in crmsh template (from `template new`) generates.

    Raise Refused, listing all required values that are missing.
    """
    head, _, body = text.partition(TEMPLATE_BODY_MARKER)
    values, missing = _parse_template_values(head)
    if missing:
        raise Refused(*(error("template.missing", f"{key} is missing in {name}", "", f"%% {key} VALUE") for key in missing))
    pieces = [[line for line in piece.splitlines() if line.strip()] for piece in re.split(r"\n\s*\n", body)]
    statements = []
    for piece in pieces:
        lines = [_fill_template_line(line.strip(), values) for line in piece if not line.startswith("#")]
        statements.append("\n\t".join(line for line in lines if line))
    return add_continuation_backslashes("\n".join(filter(None, statements)))


def _parse_template_values(header: str) -> tuple[dict[str, str], list[str]]:
    """Parse the part of a crmsh template in which the user fills in values.

    Return the values, keyed by `PREFIX:NAME`, and the names of the required values that are missing.
    """
    values: dict[str, str] = {}
    missing = []
    prefix, is_required = "", False
    for line in header.splitlines():
        word, _, rest = line.strip().partition(" ")
        if word == "%pfx":
            prefix = rest.strip()
        elif word in ("%required", "%optional"):
            is_required = word == "%required"
        elif word == "%%" and rest.strip():
            name, _, value = rest.strip().partition(" ")
            if value.strip():
                values[f"{prefix}:{name}"] = value.strip().strip("\"'")
            elif is_required:
                missing.append(name)
    return values, missing


def _fill_template_line(line: str, values: dict[str, str]) -> str:
    """Fill the values into one line of a crmsh template. A line that starts with `opt` is dropped if a value is missing."""
    is_optional = line.startswith("opt ")
    if is_optional and any(match[2] not in values for match in _CRMSH_TEMPLATE_PLACEHOLDER_PATTERN.finditer(line)):
        return ""
    shown = line.removeprefix("opt ").lstrip()
    return _CRMSH_TEMPLATE_PLACEHOLDER_PATTERN.sub(
        lambda match: f"={quote(values.get(match[2], ''))}" if match[1] else values.get(match[2], match[0]), shown
    )
