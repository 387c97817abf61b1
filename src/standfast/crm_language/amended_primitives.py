"""Lets a `primitive` statement amend the primitive that a `script` line of the same text makes.

    script apache id=web
    primitive web apache op monitor interval=5s op start timeout=3min

The statement's operations, parameters and meta attributes are added to the script's. Whatever it does not mention stays, such as
the migration-threshold without which a service that keeps dying would never move.
"""

from __future__ import annotations

from copy import deepcopy
from dataclasses import replace

from lxml import etree

from standfast.base.primitive_settings import agent_of, parameters_of
from standfast.base.report import Refused, error
from standfast.crm_language.statement_parser import Definition

_UNSTATED_INTERVAL = "0"
"""What the parser gives an operation without an interval. It would keep the script's monitor from ever running."""
_PLAIN_ROLE_BY_NAME = {"Master": "Promoted", "Slave": "", "Unpromoted": "", "Started": ""}


def amended(made: Definition, stated: Definition) -> Definition:
    """Return the primitive that a script has `made`, with the settings of the `stated` one.

    Raise Refused if the two differ in their agent or in a parameter, because they are then two resources with one id.
    """
    what, first = f"{made.ident} is defined twice", f"the script line at {made.where}"
    if agent_of(made.element) != agent_of(stated.element):
        agent = ":".join(filter(None, agent_of(made.element)))
        remedy = f"choose another id; to change its operations or meta attributes, write: primitive {made.ident} {agent} op ..."
        raise Refused(error("crm.syntax", what, f"{first} gives it another agent", remedy, stated.where))
    own = parameters_of(made.element)
    for name, value in parameters_of(stated.element).items():
        if own.get(name, value) != value:
            remedy = f"choose another id, or set {name} on that line"
            raise Refused(error("crm.syntax", what, f"{first} gives it another {name}", remedy, stated.where))

    element = deepcopy(made.element)
    element.attrib.update(stated.element.attrib)
    for part in deepcopy(stated.element):
        _merge_part(element, part)
    return replace(made, element=element)


def _merge_part(primitive: etree._Element, part: etree._Element) -> None:
    """Merge the operations, or a set of values, into the primitive's own. A set with a rule or a reference is added whole."""
    own = primitive.find(str(part.tag))
    if own is None or part.get("id-ref") or part.find("rule") is not None:
        primitive.append(part)
        return
    unmatched = list(own)
    for child in list(part):
        same = next((each for each in unmatched if _key_of(each) == _key_of(child)), None)
        if same is None:
            own.append(child)
            continue
        unmatched.remove(same)
        if child.get("interval") == _UNSTATED_INTERVAL:
            del child.attrib["interval"]
        same.attrib.update(child.attrib)
        if len(child):
            same[:] = list(child)


def _key_of(setting: etree._Element) -> tuple[str, str]:
    """Return the name of a value or an operation, and its role. An operation without a role is that of a replica."""
    role = setting.get("role", "")
    return setting.get("name", ""), _PLAIN_ROLE_BY_NAME.get(role, role)
