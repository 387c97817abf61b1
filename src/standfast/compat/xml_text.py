"""Small XML as plain text, and where the CIB keeps options and attributes. Agents' calls must start fast and load no XML library.

Reading is only for what the manager serialised (double quotes, no CDATA, no DOCTYPE). Users' input goes to the manager, whose
parser checks it. Shell, tools and manager all take places and ids from here, so that each finds what the others have set.
"""

from __future__ import annotations

from standfast.base.cib_values import escape

TYPE_CHECKING = False

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from re import Match

    Levels = tuple[tuple[str, dict[str, str]], ...]


_ENTITY = r"&(?:#x([0-9A-Fa-f]+)|#([0-9]+)|(amp|lt|gt|quot|apos));"
_NAMED = {"amp": "&", "lt": "<", "gt": ">", "quot": '"', "apos": "'"}


def _unescape(text: str) -> str:
    """The inverse of what a serialiser writes."""
    if "&" not in text:
        return text
    import re  # it costs an agent's call more than all else here, and few values need it

    return re.sub(_ENTITY, _character, text)


def _character(match: Match[str]) -> str:
    if match[3]:
        return _NAMED[match[3]]
    number = int(match[1], 16) if match[1] else int(match[2])
    return chr(number) if number < 0x110000 else ""


def tag(name: str, attributes: Mapping[str, str | None], *, is_open: bool = False) -> str:
    """A start tag or an empty element; attributes that are None are left out."""
    text = "".join(f' {key}="{escape(value)}"' for key, value in attributes.items() if value is not None)
    return f"<{name}{text}{'' if is_open else '/'}>"


def elements(xml: str) -> Iterator[tuple[str, dict[str, str]]]:
    """(name, attributes) of every start tag, in document order. Comments are passed over."""
    in_comment = False
    for part in xml.split("<")[1:]:  # no serialiser leaves a `<` in a value
        if in_comment or part.startswith("!--"):
            in_comment = "-->" not in part
        elif part and part[0] not in "/!?":
            yield _start_tag(part)


def _start_tag(text: str) -> tuple[str, dict[str, str]]:
    """The tag that a text begins with, without its `<`. Every second piece between quotes is a value."""
    pieces = text.split('"')
    attributes: dict[str, str] = {}
    for at in range(0, len(pieces) - 1, 2):
        if ">" in pieces[at]:
            break
        attributes[pieces[at].split()[-1].rstrip("=")] = _unescape(pieces[at + 1])
    return pieces[0].partition(">")[0].rstrip("/").split()[0], attributes


def xpath_text(text: str) -> str:
    """A string as an XPath literal. Names in a CIB have no quotes of both kinds; such a text can match nothing."""
    if "'" not in text:
        return f"'{text}'"
    return f'"{text}"' if '"' not in text else "''"


# ---- attribute places ------------------------------------------------------------------------------------------------


OPTION_SETS = {
    "crm_config": ("cluster_property_set", "cib-bootstrap-options"),
    "rsc_defaults": ("meta_attributes", "rsc-options"),
    "op_defaults": ("meta_attributes", "op-options"),
}
"""Section -> element and default id of its sets."""


class Place:
    """Where attributes stand: `scope` of the CIB, `path` to the sets, `levels` that lead there, the set's tag, its default id."""

    __slots__ = ("levels", "path", "scope", "set_id", "set_tag")

    def __init__(self, scope: str, path: str, levels: Levels, set_tag: str, set_id: str) -> None:
        self.scope = scope
        self.path = path
        self.levels = levels
        self.set_tag = set_tag
        self.set_id = set_id


def option_place(section: str) -> Place:
    """Options of the cluster, or the defaults of resources or operations."""
    set_tag, set_id = OPTION_SETS[section]
    return Place(section, f"/cib/configuration/{section}/{set_tag}", (), set_tag, set_id)


def node_place(node_id: str, *, is_utilization: bool = False) -> Place:
    """The permanent attributes of a node."""
    set_tag = "utilization" if is_utilization else "instance_attributes"
    path = f"/cib/configuration/nodes/node[@id={xpath_text(node_id)}]/{set_tag}"
    set_id = f"nodes-{node_id}{'-utilization' if is_utilization else ''}"
    return Place("nodes", path, (("node", {"id": node_id}),), set_tag, set_id)


def status_place(node: str, node_id: str, set_tag: str = "instance_attributes") -> Place:
    """The attributes of a node that last until it leaves the cluster."""
    path = f"/cib/status/node_state[@id={xpath_text(node_id)}]/transient_attributes/{set_tag}"
    levels = (("node_state", {"id": node_id, "uname": node}), ("transient_attributes", {"id": node_id}))
    return Place("status", path, levels, set_tag, f"status-{node_id}")


def lost_state(node_id: str) -> str:
    """The XPath of a node's state where the node is lost, and not known to be down: it or this host may only be cut off."""
    return f"/cib/status/node_state[@id={xpath_text(node_id)}][@crmd='offline'][@expected='member']"


def pair_id(set_id: str, name: str) -> str:
    """The id of a new attribute in a set."""
    return f"{set_id}-" + "".join(char if char.isascii() and (char.isalnum() or char in "_.-") else "." for char in name)


def setting(place: Place, name: str, value: str, *, set_id: str = "", own_id: str = "") -> str:
    """The XML that sets an attribute when it is merged into the place's scope: the one with `own_id`, otherwise a new one."""
    set_id = set_id or place.set_id
    levels = (*place.levels, (place.set_tag, {"id": set_id}))
    pair = tag("nvpair", {"id": own_id or pair_id(set_id, name), "name": name, "value": value})
    start = "".join(tag(level, dict(attributes), is_open=True) for level, attributes in levels)
    return start + pair + "".join(f"</{level}>" for level, _ in reversed(levels))
