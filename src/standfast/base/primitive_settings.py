"""Reads a primitive's agent, parameters and meta attributes from the CIB, and computes the digest of its parameters.

Settings from the primitive's template are included.

The digest shows whether a resource's definition has changed since an operation ran. The executor stores it in the history, and
the scheduler recomputes it from the configuration. If the two differ, the resource is restarted. The format is that of
Pacemaker 2.1.5 (lib/common/digest.c), so that Pacemaker's tools can read the history.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from standfast.base.agent_names import FAILOVER_IP
from standfast.base.cib_values import is_false
from standfast.base.configuration_reader import ConfigurationReader, RuleContext, WallTime
from standfast.base.durations import interval_ms
from standfast.base.nvpair_sets import collect_from_sets, collect_nvpairs, possible_values

if TYPE_CHECKING:
    from lxml.etree import _Element as Element


PARENT_RESOURCE_TAGS = ("group", "clone", "master", "bundle")


def agent_of(primitive: Element) -> tuple[str, str, str]:
    """Return the class, provider and type of the primitive's agent."""
    source = _template_and_primitive(primitive)[0]
    return source.get("class") or "", source.get("provider") or "", source.get("type") or ""


def parameters_of(primitive: Element) -> dict[str, str]:
    """Return the primitive's parameters (instance attributes), including those inherited from its parents.

    The result is for no particular node. A value that depends on a rule is used only if the parameter has no unconditional value.
    """
    return ParameterReader().parameters_of(primitive)


class ParameterReader:
    """Does the work of `parameters_of` for many primitives of a document that does not change meanwhile.

    Finding a group's own parameters means looking at all its members. Doing that again for each member takes quadratic time.
    """

    def __init__(self) -> None:
        self._parameters_by_parent: dict[Element, dict[str, str]] = {}

    def parameters_of(self, primitive: Element) -> dict[str, str]:
        found = possible_values(_attribute_sets(primitive, "instance_attributes"))
        for parent in primitive.iterancestors(*PARENT_RESOURCE_TAGS):
            if parent not in self._parameters_by_parent:
                self._parameters_by_parent[parent] = possible_values(parent.iterchildren("instance_attributes"))
            found = self._parameters_by_parent[parent] | found
        return found


def meta_attributes_of(primitive: Element, now: WallTime | None = None) -> dict[str, str]:
    """Return the primitive's meta attributes at the time `now`, including those inherited from its parents and rsc_defaults."""
    reader = ConfigurationReader(primitive, now)
    subject = RuleContext(agent=agent_of(primitive))
    found: dict[str, str] = {}
    collect_from_sets(reader, _attribute_sets(primitive, "meta_attributes"), subject, found)
    defaults = (above.find("rsc_defaults") for above in primitive.iterancestors("configuration"))
    for owner in (*primitive.iterancestors(*PARENT_RESOURCE_TAGS), *defaults):
        collect_nvpairs(reader, owner, "meta_attributes", subject, found)
    return found


def listed_words(meta: Mapping[str, str], setting: str) -> list[str]:
    """Return the words of a meta attribute such as `readiness-ignore`, which spaces or commas separate."""
    return meta.get(setting, "").replace(",", " ").split()


def uses_builtin_ipaddr2(primitive: Element) -> bool:
    """Return True if the built-in IPaddr2 runs the primitive. The meta-attribute `native=false` selects the shell agent."""
    return agent_of(primitive) == FAILOVER_IP and not is_false(meta_attributes_of(primitive).get("native", ""))


def has_monitor_operation(primitive: Element) -> bool:
    """Return True if the primitive or its template configures a recurring monitor."""
    ops = (op for each in _template_and_primitive(primitive) for op in each.iterfind("operations/op[@name='monitor']"))
    return any(interval_ms(op.get("interval")) and not is_false(op.get("enabled", "true")) for op in ops)


def fencing_devices(root: Element) -> list[Element]:
    """Return the stonith primitives under a `cib` or `configuration` element."""
    return [primitive for primitive in root.iterfind(".//resources//primitive") if agent_of(primitive)[0] == "stonith"]


def _attribute_sets(primitive: Element, kind: str) -> list[Element]:
    return [block for part in _template_and_primitive(primitive) for block in part.iterchildren(kind)]


def _template_and_primitive(primitive: Element) -> tuple[Element, ...]:
    """Return the primitive's template, if it has one, followed by the primitive itself."""
    name = primitive.get("template")
    templates = (each for section in primitive.iterancestors("resources") for each in section.iterchildren("template"))
    template = next((each for each in templates if each.get("id") == name), None) if name else None
    return (primitive,) if template is None else (template, primitive)


# Escape characters as Pacemaker's crm_xml_escape does, so that the digests match Pacemaker's.
# A tab becomes four spaces, line ends become backslash escapes, and other control characters become octal escapes.
_PACEMAKER_XML_ESCAPES = str.maketrans(
    {chr(n): f"\\{n:03o}" for n in (*range(0x20), 0x7F)}
    | {"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&quot;", "'": "&apos;", "\t": "    ", "\n": "\\n", "\r": "\\r"}
)


_INTERNAL_PARAMETERS = frozenset({"id", "crm_feature_set", "op-digest", "on_node", "on_node_uuid", "pcmk_external_ip"})


def parameters_covered_by_digest(parameters: Mapping[str, str]) -> dict[str, str]:
    """Return the parameters that an operation digest covers, which are all except Pacemaker's internal ones.

    For a recurring operation, the caller must add CRM_meta_timeout.
    """
    return {
        name: value for name, value in parameters.items() if name not in _INTERNAL_PARAMETERS and not name.startswith("CRM_meta_")
    }


def parameters_digest(parameters: Mapping[str, str]) -> str:
    r"""Return the MD5 digest of the parameters, sorted by name and serialised as ` <parameters a="1" b="2"/>\n`."""
    import hashlib  # Import hashlib late, because it loads OpenSSL, which most commands do not need.

    inside = "".join(f' {name}="{parameters[name].translate(_PACEMAKER_XML_ESCAPES)}"' for name in sorted(parameters))
    return hashlib.md5(f" <parameters{inside}/>\n".encode(errors="replace"), usedforsecurity=False).hexdigest()
