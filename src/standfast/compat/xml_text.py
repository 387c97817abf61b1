"""String-based XML helpers, and the locations of options and attributes in the CIB.

Tools called by agents must start fast, so this module loads no XML library. It parses only XML that the manager serialised
(double quotes, no CDATA, no DOCTYPE). User input goes to the manager, whose parser validates it. The shell, the tools and the
manager all take locations and ids from here, so that each finds what the others have set.
"""

from __future__ import annotations

from standfast.base.cib_values import escape_xml

TYPE_CHECKING = False

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from re import Match

    Levels = tuple[tuple[str, dict[str, str]], ...]


_XML_ENTITY_PATTERN = r"&(?:#x([0-9A-Fa-f]+)|#([0-9]+)|(amp|lt|gt|quot|apos));"
_NAMED_ENTITIES = {"amp": "&", "lt": "<", "gt": ">", "quot": '"', "apos": "'"}


def _unescape(text: str) -> str:
    """Replace XML entities and character references with their characters."""
    if "&" not in text:
        return text
    import re  # Imported late, because `re` is slow to load and few values need it.

    return re.sub(_XML_ENTITY_PATTERN, _decode_entity, text)


def _decode_entity(match: Match[str]) -> str:
    if match[3]:
        return _NAMED_ENTITIES[match[3]]
    number = int(match[1], 16) if match[1] else int(match[2])
    return chr(number) if number < 0x110000 else ""


def format_tag(name: str, attributes: Mapping[str, str | None], *, is_open: bool = False) -> str:
    """Return a start tag or an empty element. Attributes whose value is None are omitted."""
    text = "".join(f' {key}="{escape_xml(value)}"' for key, value in attributes.items() if value is not None)
    return f"<{name}{text}{'' if is_open else '/'}>"


def elements(xml: str) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield (name, attributes) for every start tag in document order, skipping comments."""
    in_comment = False
    for part in xml.split("<")[1:]:  # Splitting at `<` is safe, because serialisers always escape it in values.
        if in_comment or part.startswith("!--"):
            in_comment = "-->" not in part
        elif part and part[0] not in "/!?":
            yield _parse_start_tag(part)


def _parse_start_tag(text: str) -> tuple[str, dict[str, str]]:
    """Parse the start tag at the beginning of `text`, which lacks the leading `<`, into (name, attributes)."""
    pieces = text.split('"')
    attributes: dict[str, str] = {}
    for at in range(0, len(pieces) - 1, 2):
        if ">" in pieces[at]:
            break
        attributes[pieces[at].split()[-1].rstrip("=")] = _unescape(pieces[at + 1])
    return pieces[0].partition(">")[0].rstrip("/").split()[0], attributes


def xpath_literal(text: str) -> str:
    """Quote a string as an XPath literal.

    An XPath literal cannot hold both kinds of quotes. No name in a CIB has both, so such a string becomes `''`.
    """
    if "'" not in text:
        return f"'{text}'"
    return f'"{text}"' if '"' not in text else "''"


# ---- attribute places ------------------------------------------------------------------------------------------------


NVSET_TAG_AND_ID_BY_CIB_SECTION = {
    "crm_config": ("cluster_property_set", "cib-bootstrap-options"),
    "rsc_defaults": ("meta_attributes", "rsc-options"),
    "op_defaults": ("meta_attributes", "op-options"),
}
"""Maps a CIB section to the tag and the default id of its attribute sets."""


class AttributeSetLocation:
    """Where in the CIB one kind of attribute set is stored, such as a node's transient attributes.

    `scope` is the CIB section, and `path` is the XPath of the sets. `levels` lists the elements between the section and the
    sets. `set_tag` and `set_id` are the tag and default id of a set.
    """

    __slots__ = ("levels", "path", "scope", "set_id", "set_tag")

    def __init__(self, scope: str, path: str, levels: Levels, set_tag: str, set_id: str) -> None:
        self.scope = scope
        self.path = path
        self.levels = levels
        self.set_tag = set_tag
        self.set_id = set_id


def location_of_option_set(section: str) -> AttributeSetLocation:
    """Return the CIB location of the cluster options, the resource defaults or the operation defaults."""
    set_tag, set_id = NVSET_TAG_AND_ID_BY_CIB_SECTION[section]
    return AttributeSetLocation(section, f"/cib/configuration/{section}/{set_tag}", (), set_tag, set_id)


def permanent_attribute_location(node_id: str, *, is_utilization: bool = False) -> AttributeSetLocation:
    """Return the CIB location of a node's permanent attributes."""
    set_tag = "utilization" if is_utilization else "instance_attributes"
    path = f"/cib/configuration/nodes/node[@id={xpath_literal(node_id)}]/{set_tag}"
    set_id = f"nodes-{node_id}{'-utilization' if is_utilization else ''}"
    return AttributeSetLocation("nodes", path, (("node", {"id": node_id}),), set_tag, set_id)


def transient_attribute_location(node: str, node_id: str, set_tag: str = "instance_attributes") -> AttributeSetLocation:
    """Return the CIB location of a node's transient attributes, which last until it leaves the cluster."""
    path = f"/cib/status/node_state[@id={xpath_literal(node_id)}]/transient_attributes/{set_tag}"
    levels = (("node_state", {"id": node_id, "uname": node}), ("transient_attributes", {"id": node_id}))
    return AttributeSetLocation("status", path, levels, set_tag, f"status-{node_id}")


PRIVATE_SET_TAG = "private_attributes"
"""The set of a node's private attributes. The scheduler ignores it, and `attrd_updater --query` of every release reads it."""
PRIVATE_PREFIX = "#private-"
"""Marks the private attributes in a mapping of all of a node's transient attributes."""
DELAY_PREFIX = "#delay-"
"""With an attribute's name, the transient attribute that holds its dampening delay in milliseconds."""
WAITING_PREFIX = "#waiting-"
"""With an attribute's name, the transient attribute that holds its new value until the dampening delay has passed."""
WAITING_DELETION = "#deleted"


def latest_attribute_values(pairs: list[tuple[str, str]], name: str) -> list[str]:
    """Return the values that a query for `name` finds among a node's (name, value) `pairs`. Dampening does not delay queries."""
    waiting = [value for key, value in pairs if key == WAITING_PREFIX + name]
    found = waiting or [value for key, value in pairs if key == name]
    return [value for value in found if value != WAITING_DELETION]


def unclean_node_state_xpath(node_id: str) -> str:
    """Return an XPath that matches a node's state if the node is unreachable but not known to be down."""
    return f"/cib/status/node_state[@id={xpath_literal(node_id)}][@crmd='offline'][@expected='member']"


def new_nvpair_id(set_id: str, name: str) -> str:
    """Return the id for a new attribute in the given set."""
    return f"{set_id}-" + "".join(char if char.isascii() and (char.isalnum() or char in "_.-") else "." for char in name)


def build_attribute_update_xml(
    location: AttributeSetLocation, name: str, value: str, *, set_id: str = "", own_id: str = ""
) -> str:
    """Return the XML that sets the attribute `name` to `value` when it is merged into the CIB section `location.scope`.

    `own_id` is the id of an existing nvpair to overwrite, and `set_id` is the id of the attribute set.
    """
    set_id = set_id or location.set_id
    levels = (*location.levels, (location.set_tag, {"id": set_id}))
    pair = format_tag("nvpair", {"id": own_id or new_nvpair_id(set_id, name), "name": name, "value": value})
    start = "".join(format_tag(level, dict(attributes), is_open=True) for level, attributes in levels)
    return start + pair + "".join(f"</{level}>" for level, _ in reversed(levels))
