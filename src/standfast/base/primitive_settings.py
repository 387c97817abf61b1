"""The definition of a primitive: its agent, parameters and meta attributes, with what it takes from its template, and its digest.

For all who read a resource without planning for it. Only the scheduler judges whether a rule holds.

The digest tells whether the definition has changed since an operation ran. The executor writes it into the history, and the
scheduler computes it again from the configuration. If the two differ, the resource is stopped and started. The form is Pacemaker
2.1.5's (lib/common/digest.c), so that its tools read the history, too.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from standfast.base.cib_values import parse_score

if TYPE_CHECKING:
    from lxml.etree import _Element as Element


CONTAINERS = ("group", "clone", "master", "bundle")


def agent_of(primitive: Element) -> tuple[str, str, str]:
    """Its class, provider and type."""
    source = _parts(primitive)[0]
    return source.get("class") or "", source.get("provider") or "", source.get("type") or ""


def parameters_of(primitive: Element) -> dict[str, str]:
    """Its instance attributes. Those that depend on a rule count where nothing else is said."""
    return whatever_holds(_sets(primitive, "instance_attributes"))


def meta_of(primitive: Element) -> dict[str, str]:
    """Its meta attributes, otherwise those of what it is in, and of rsc_defaults, without those that depend on a rule."""
    defaults = [found for above in primitive.iterancestors("configuration") for found in above.iterfind("rsc_defaults/*")]
    containers = [list(above.iterchildren("meta_attributes")) for above in primitive.iterancestors(*CONTAINERS)]
    found: dict[str, str] = {}
    for sets in (defaults, *reversed(containers), _sets(primitive, "meta_attributes")):
        found |= values_of(without_rules(sets))
    return found


def fencing_devices(root: Element) -> list[Element]:
    """The primitives of a `cib` or its `configuration` that fence nodes."""
    return [primitive for primitive in root.iterfind(".//resources//primitive") if agent_of(primitive)[0] == "stonith"]


def values_of(sets: Iterable[Element], first_id: str = "") -> dict[str, str]:
    """The name-value pairs of several sets, as the scheduler counts them (`nvpairs` in scheduler/rules.py): those of the set with
    the highest score, of equal ones of the last. The set `first_id` comes before all."""
    ordered = list(sets)
    if len(ordered) > 1:
        ordered.reverse()
        ordered.sort(key=lambda block: (block.get("id") != first_id, -(parse_score(block.get("score")) or 0)))

    found: dict[str, str] = {}
    for block in ordered:
        for pair in block.iterchildren("nvpair"):
            name, value = pair.get("name"), pair.get("value")
            if name is None or value is None:
                continue
            if value.lower() == "#default":
                found.pop(name, None)
            else:
                found.setdefault(name, value)
    return found


def whatever_holds(sets: Sequence[Element]) -> dict[str, str]:
    """The same, where those that depend on a rule count, too, if nothing else is said."""
    return values_of(block for block in sets if _has_rule(block)) | values_of(without_rules(sets))


def without_rules(sets: Iterable[Element]) -> list[Element]:
    """The sets that count at any time and on any node."""
    return [block for block in sets if not _has_rule(block)]


def _has_rule(block: Element) -> bool:
    return next(block.iterchildren("rule"), None) is not None


def _sets(primitive: Element, kind: str) -> list[Element]:
    return [block for part in _parts(primitive) for block in part.iterchildren(kind)]


def _parts(primitive: Element) -> tuple[Element, ...]:
    """Its template, where it has one, and itself."""
    name = primitive.get("template")
    templates = (each for section in primitive.iterancestors("resources") for each in section.iterchildren("template"))
    template = next((each for each in templates if each.get("id") == name), None) if name else None
    return (primitive,) if template is None else (template, primitive)


SECRET = re.compile(r"passw|secret|token|credential", re.IGNORECASE)
"""Names of values that no log, record or list shows: OBSCURED takes their place."""
OBSCURED = "******"


# crm_xml_escape as observed: four spaces for a tab, backslash letters for line ends, octal for other control characters.
_ESCAPES = str.maketrans(
    {chr(n): f"\\{n:03o}" for n in (*range(0x20), 0x7F)}
    | {"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;", "'": "&apos;", "\t": "    ", "\n": "\\n", "\r": "\\r"}
)


_OWN = frozenset({"id", "crm_feature_set", "op-digest", "on_node", "on_node_uuid", "pcmk_external_ip"})


def covered_by_digest(parameters: Mapping[str, str]) -> dict[str, str]:
    """All but Pacemaker's own. The time limit of a repeated operation (CRM_meta_timeout) counts as well: who knows it adds it."""
    return {name: value for name, value in parameters.items() if name not in _OWN and not name.startswith("CRM_meta_")}


def digest_of(parameters: Mapping[str, str]) -> str:
    r"""MD5 of ` <parameters a="1" b="2"/>\n` with the names sorted."""
    import hashlib  # late: it loads OpenSSL, which most commands do not need

    inside = "".join(f' {name}="{parameters[name].translate(_ESCAPES)}"' for name in sorted(parameters))
    return hashlib.md5(f" <parameters{inside}/>\n".encode(errors="replace"), usedforsecurity=False).hexdigest()
