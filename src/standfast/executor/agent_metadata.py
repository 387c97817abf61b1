"""Parses an agent's meta-data (resource-agent-api XML 1.0 and 1.1) for `crm ra info`, `verify` and lrm_rsc_op.py.

An agent's output is untrusted: sizes are limited, entities are not expanded, and no external resources are loaded.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import replace
from typing import TYPE_CHECKING

from standfast.base.byte_reader import Malformed
from standfast.base.cib_values import is_true
from standfast.base.dataclass import dataclass

if TYPE_CHECKING:
    from lxml import etree

XML_BYTES_MAX = 1024 * 1024
"""The maximum size of an agent's meta-data. The largest in Debian's resource-agents is under 64 KiB."""

PARAMETERS_MAX = 1024
ACTIONS_MAX = 128
NAME_CHARS_MAX = 128
SHORTDESC_CHARS_MAX = 512
LONGDESC_CHARS_MAX = 64 * 1024

_DEFAULT_PRIVATE_PARAMETERS = ("password", "passwd", "user")
"""Parameters with these names count as private if the agent marks none as private (Pacemaker's controld_cache_metadata)."""


@dataclass(frozen=True, slots=True)
class Parameter:
    """One parameter that an agent declares in its meta-data.

    `type` is the declared type, such as string, integer, boolean or select. `values` are the options of a select. `default` is
    None if no default is declared. `other_names` are the parameters that this one replaces, or is replaced by.
    """

    name: str
    type: str = "string"
    default: str | None = None
    required: bool = False
    unique: bool = False
    reloadable: bool = False
    private: bool = False
    deprecated: bool = False
    shortdesc: str = ""
    longdesc: str = ""
    values: tuple[str, ...] = ()
    other_names: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Action:
    """An operation that an agent advertises, with its recommended settings. Times are unparsed ("20s", "20"), or "" if absent."""

    name: str
    timeout: str = ""
    interval: str = ""
    role: str = ""
    depth: str = ""
    start_delay: str = ""


@dataclass(frozen=True, slots=True)
class AgentMetadata:
    """The parsed meta-data of a resource agent."""

    name: str
    version: str = ""
    ocf_version: str = ""
    shortdesc: str = ""
    longdesc: str = ""
    parameters: tuple[Parameter, ...] = ()
    actions: tuple[Action, ...] = ()
    is_overdue: bool = False
    """True if the agent is installed but has not answered in time, so that its parameters and actions are unknown."""

    def parameter(self, name: str) -> Parameter | None:
        return next((p for p in self.parameters if p.name == name), None)

    def missing_parameters(self, given_names: Collection[str]) -> list[Parameter]:
        """Return the required parameters that are missing from `given_names`.

        A renamed parameter counts as given under any of its names. If it is missing, it is returned only once, under its
        current name, even if the meta-data marks each of its names as required.
        """
        missing = []
        settled: set[str] = set()
        for parameter in sorted(self.parameters, key=lambda each: each.deprecated):
            if parameter.required and parameter.name not in settled:
                names = self._name_and_aliases(parameter)
                settled |= names
                if names.isdisjoint(given_names):
                    missing.append(parameter)
        return missing

    def _name_and_aliases(self, parameter: Parameter) -> set[str]:
        """Return every name of a parameter, which may have been renamed more than once."""
        families = [{each.name, *each.other_names} for each in self.parameters if each.other_names]
        names = {parameter.name}
        while related := [family for family in families if family & names and family - names]:
            names = names.union(*related)
        return names

    def action(self, name: str) -> Action | None:
        """Return the first advertised action with this name, or None."""
        return next((a for a in self.actions if a.name == name), None)

    @property
    def reload_action(self) -> str:
        """Return the action that applies parameters without a restart: "reload-agent" (OCF 1.1), "reload" (older), or "" if
        there is none.
        """
        if _is_ocf_1_1_or_newer(self.ocf_version):
            if self.action("reload-agent"):
                return "reload-agent"
            return ""
        if self.action("reload"):
            return "reload"
        return ""

    @property
    def restart_parameters(self) -> tuple[str, ...]:
        """Return the parameters whose change requires a restart even if the agent can reload.

        Agents older than OCF 1.1 mark these parameters as `unique`.
        """
        if self.reload_action == "reload-agent":
            return tuple(p.name for p in self.parameters if not p.reloadable)
        return tuple(p.name for p in self.parameters if p.unique)

    @property
    def private_parameters(self) -> tuple[str, ...]:
        """Return the names of the parameters whose values must not be shown."""
        return tuple(p.name for p in self.parameters if p.private)


def parse(xml: bytes) -> AgentMetadata:
    """Parse the output of an agent's meta-data action. Raise Malformed, and no other exception, if it is invalid."""
    from lxml import etree  # Imported late, because the agents' helper process needs this module without XML.

    if len(xml) > XML_BYTES_MAX:
        raise Malformed("meta-data", f"{len(xml)} bytes, more than {XML_BYTES_MAX}")
    parser = etree.XMLParser(resolve_entities=False, no_network=True, load_dtd=False, huge_tree=False, remove_comments=True)
    try:
        root = etree.fromstring(xml.strip(), parser)
    except (etree.XMLSyntaxError, ValueError) as bad:
        raise Malformed("meta-data", printable_line(str(bad), 200)) from bad

    if root.tag != "resource-agent":
        raise Malformed("meta-data", f"the root is <{printable_line(str(root.tag), 40)}>, not <resource-agent>")
    parameters = tuple(_parse_parameters(root))
    if not any(p.private for p in parameters):
        parameters = tuple(replace(p, private=True) if p.name in _DEFAULT_PRIVATE_PARAMETERS else p for p in parameters)
    return AgentMetadata(
        name=_shortened_text(root.get("name", "")),
        version=_shortened_text(root.get("version", "")),
        ocf_version=_shortened_text(_element_text(root.find("version"))),
        shortdesc=_description(root, "shortdesc"),
        longdesc=_description(root, "longdesc"),
        parameters=parameters,
        actions=tuple(_parse_actions(root)),
    )


def _parse_parameters(root: etree._Element) -> Iterator[Parameter]:
    seen: set[str] = set()
    for element in _find_elements_within_limit(root, "parameters", "parameter", PARAMETERS_MAX):
        name = _validated_name_attribute(element)
        if name in seen:
            continue
        seen.add(name)
        content = element.find("content")
        default = None if content is None else content.get("default")
        yield Parameter(
            name=name,
            type="string" if content is None else _shortened_text(content.get("type", "string")),
            default=None if default is None else printable_line(default),
            required=is_true(element.get("required", "")),
            # OCF 1.1 replaced `unique` with unique-group, but Pacemaker and crmsh still use `unique`.
            unique=is_true(element.get("unique", "")) or bool(element.get("unique-group")),
            reloadable=is_true(element.get("reloadable", "")),
            private=is_true(element.get("private", "")),
            deprecated=element.find("deprecated") is not None or is_true(element.get("deprecated", "")),
            shortdesc=_description(element, "shortdesc"),
            longdesc=_description(element, "longdesc"),
            values=() if content is None else tuple(printable_line(o.get("value", "")) for o in content.findall("option")),
            other_names=_parameter_aliases(element),
        )


def _parameter_aliases(parameter: etree._Element) -> tuple[str, ...]:
    """Return the other names of a renamed parameter.

    Fence agents give the old name in `obsoletes`. OCF 1.1 agents give the new name in `replaced-with`.
    """
    names = [parameter.get("obsoletes", ""), *(each.get("name", "") for each in parameter.iterfind("deprecated/replaced-with"))]
    return tuple(_shortened_text(name) for name in names[:PARAMETERS_MAX] if name)


def _parse_actions(root: etree._Element) -> Iterator[Action]:
    for element in _find_elements_within_limit(root, "actions", "action", ACTIONS_MAX):
        yield Action(
            name=_validated_name_attribute(element),
            timeout=_shortened_text(element.get("timeout", "")),
            interval=_shortened_text(element.get("interval", "")),
            role=_shortened_text(element.get("role", "")),
            depth=_shortened_text(element.get("depth", "")),
            start_delay=_shortened_text(element.get("start-delay", element.get("start_delay", ""))),
        )


def _find_elements_within_limit(root: etree._Element, group: str, tag: str, limit: int) -> list[etree._Element]:
    found = root.findall(f"{group}/{tag}")
    if len(found) > limit:
        raise Malformed(group, f"{len(found)} of them, more than {limit}")
    return found


def _validated_name_attribute(element: etree._Element) -> str:
    name = element.get("name", "")
    if not name or len(name) > NAME_CHARS_MAX or printable_line(name) != name:
        raise Malformed(str(element.tag), f"line {element.sourceline}: {printable_line(name, 40)!r} is not a name")
    return name


def _description(element: etree._Element, tag: str) -> str:
    """Return the English description, or the first description if none is in English."""
    found = element.findall(tag)
    chosen = next((d for d in found if d.get("lang", "en").lower().startswith("en")), found[0] if found else None)
    text = _element_text(chosen)
    if tag == "shortdesc":
        return _shortened_text(text, SHORTDESC_CHARS_MAX)
    lines = [
        printable_line(line, LONGDESC_CHARS_MAX) if line.strip() else ""
        for line in text[:LONGDESC_CHARS_MAX].strip().splitlines()
    ]
    return "\n".join(lines)


def _element_text(element: etree._Element | None) -> str:
    if element is None:
        return ""
    return "".join(str(part) for part in element.itertext())


def _shortened_text(text: str, limit: int = NAME_CHARS_MAX) -> str:
    return printable_line(" ".join(text.split()), limit)


def _is_ocf_1_1_or_newer(version: str) -> bool:
    numbers = [int(part) if part.isascii() and part.isdecimal() and len(part) < 6 else 0 for part in version.split(".")[:2]]
    return numbers >= [1, 1]


EXIT_REASON_CHARS_MAX = 1024
"""The maximum length of an operation's exit reason (executor_effects.Result.reason)."""


def printable_line(text: str, limit: int = EXIT_REASON_CHARS_MAX) -> str:
    r"""Return `text` as one line of at most `limit` characters that is safe for terminals and XML.

    Unprintable characters become \xNN or \uNNNN.
    """
    shown = "".join(c if c.isprintable() else _escape_character(c) for c in text[: limit + 1].strip())
    if len(shown) <= limit:
        return shown
    return shown[: limit - 1] + "…"


def _escape_character(character: str) -> str:
    if character in "\t\n\r":
        return " "
    number = ord(character)
    if number < 0x100:
        return f"\\x{number:02x}"
    return f"\\u{number:04x}"
