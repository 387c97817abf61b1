"""Finds rules that test a node attribute which nothing sets, while a similar one exists."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

from standfast.base.agent_names import HEALTH_CHECK_AGENT
from standfast.base.primitive_settings import agent_of, parameters_of
from standfast.base.report import Report, warning
from standfast.base.unknown_names import nearest_word
from standfast.crm_language.configuration import Configuration

SIMILARITY_MIN = 0.75
"""An attribute with at least this similarity (0 to 1) to a known one is taken for a typo."""
UNKNOWN_ATTRIBUTES_COMPARED_MAX = 50
"""Each comparison visits all known attributes, so a large generated configuration would take quadratic time."""

_DEFAULT_ATTRIBUTE_BY_AGENT = {
    "ping": "pingd",
    "pingd": "pingd",
    "ethmonitor": "ethmonitor-{interface}",
    "attribute": "opa-{id}",
}
"""The attribute that each of these agents sets, unless its parameter `name` says otherwise."""


def misspelt_attribute_warnings(configuration: Configuration) -> Iterator[Report]:
    """Yield a warning for each attribute in a location rule that looks like a typo. Scripts may set any other attribute."""
    tested = {
        (location.get("id", ""), str(name)): None
        for location in configuration.configuration.iterfind("constraints/rsc_location")
        for name in location.xpath(".//expression[not(@value-source)]/@attribute | .//rule/@score-attribute")
        if not name.startswith("#")
    }
    known = _attributes_with_a_setter(configuration) if tested else set()
    unknown = (each for each in tested if each[1] not in known)
    for constraint, name in islice(unknown, UNKNOWN_ATTRIBUTES_COMPARED_MAX):
        by_lower_case = {each.lower(): each for each in sorted(known)}
        if meant := nearest_word(name.lower(), by_lower_case, likeness=SIMILARITY_MIN):
            what = f"{constraint}: nothing sets the node attribute {name}"
            yield warning("crm.unset-attribute", what, "", f"did you mean {by_lower_case[meant]}?")


def _attributes_with_a_setter(configuration: Configuration) -> set[str]:
    found = {pair.get("name", "") for pair in configuration.configuration.iterfind("nodes/node/instance_attributes/nvpair")}
    for primitive in configuration.configuration.iterfind("resources//primitive"):
        agent, ident, parameters = agent_of(primitive), primitive.get("id", ""), parameters_of(primitive)
        default = "{id}" if agent == HEALTH_CHECK_AGENT else _DEFAULT_ATTRIBUTE_BY_AGENT.get(agent[2])
        if default is not None:
            found.add(parameters.get("name") or default.format(id=ident, interface=parameters.get("interface", "")))
        found |= {value for name, value in parameters.items() if name.endswith("_attribute")}
    return found
