"""Upgrade old configurations in memory from pacemaker-1.x to 2.0 to 3.x, like Pacemaker's xml/upgrade-*.xsl.

A renamed setting keeps its id. A setting that must move goes into an existing set if there is one, and otherwise into a new
set whose id starts with `_2TO3_`. Settings without effect are removed. The result always conforms to the schema that it names.
"""

from __future__ import annotations

import copy
import re
from typing import TYPE_CHECKING, Final

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.report import Refused, Report, error
from standfast.cib.cib_document import DEFAULT_SCHEMA_NAME, parse_xml
from standfast.cib.refusal import CibExitCode
from standfast.cib.schema_table import VERSIONS
from standfast.cib.schema_validation import (
    NO_SCHEMA,
    PREFIX,
    conforms_to_schema,
    describe_element,
    find_matching_schema_version,
    schema_violations,
    version_from_schema_name,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from standfast.cib.change_format import Operation

OLDEST_USABLE_SCHEMA: Final = "3.0"
"""The oldest schema that a cluster can use. Older documents are upgraded first."""

CURRENT_SCHEMA: Final = DEFAULT_SCHEMA_NAME.removeprefix(PREFIX)
"""The schema of new clusters. It is the newest that Pacemaker 2.1.5 knows, so that migrating back remains possible."""

NEW_ID_PREFIX: Final = "_2TO3_"
_OPTION_NAMES: Final = {
    name: name.replace("_", "-")
    for name in (
        "cluster_recheck_interval", "dc_deadtime", "election_timeout", "no_quorum_policy", "remove_after_stop",
        "shutdown_escalation", "startup_fencing", "stonith_action", "stonith_enabled", "stop_orphan_actions",
        "stop_orphan_resources", "symmetric_cluster",
    )
} | {"transition_idle_timeout": "cluster-delay"}  # fmt: skip
_OPTIONS_GONE: Final = frozenset(
    {
        "default-migration-threshold", "default_migration_threshold", "expected-quorum-votes", "notification-agent",
        "notification-recipient",
    }
)  # fmt: skip
_STACKS_GONE: Final = frozenset({"heartbeat", "openais", "classic openais", "classic openais (with plugin)", "cman"})
_DEFAULTS: Final = {
    "default-action-timeout": ("op_defaults", "timeout"),
    "default-resource-stickiness": ("rsc_defaults", "resource-stickiness"),
    "is-managed-default": ("rsc_defaults", "is-managed"),
}
_FAILURE_STICKINESS: Final = "default-resource-failure-stickiness"
_OP_PROPERTIES: Final = ("interval-origin", "start-delay", "enabled", "on-fail", "record-pending", "role", "timeout")


HEAD_CHARS: Final = 4096
_OLD_SCHEMA: Final = re.compile(r"""<cib\b[^>]*\bvalidate-with=["']pacemaker-[12]\.""")


def upgraded_cib_copy(root: Element, newest: str = VERSIONS[-2]) -> Element | Report:
    """Return a copy of a 1.x or 2.x `cib` element upgraded to schema 3.x, at most `newest`.

    Return `root` itself if it needs no upgrade or its schema is unknown. Return a Report if the upgraded document is invalid.
    """
    named = root.get("validate-with")
    version = find_matching_schema_version(root) if named is None else version_from_schema_name(named)
    if named == NO_SCHEMA or version is None or _is_usable_schema_version(version):
        return root
    new = copy.deepcopy(root)
    if version.startswith("1."):
        _upgrade_acls(new)
    _upgrade_to_schema_3(new)
    if _set_newest_valid_schema(new, VERSIONS[VERSIONS.index(OLDEST_USABLE_SCHEMA) : VERSIONS.index(newest) + 1]):
        return new
    worst = schema_violations(new, newest, limit=1)[0]
    why = f"{describe_element(worst.element)}: {worst.what}"
    what = f"Your current configuration {PREFIX}{version} could not validate with any schema in range"
    return error("cib.upgrade", f"{what} [{PREFIX}{OLDEST_USABLE_SCHEMA}, {PREFIX}{newest}]", why, worst.remedy)


def upgrade_to_current_schema(root: Element) -> Element | Report:
    """Return a copy of the CIB upgraded to the current schema, or a Report if that fails.

    Unlike `upgraded_cib_copy`, this also raises an older 3.x schema to the current one, to enable its features.
    """
    version = version_from_schema_name(root.get("validate-with"))
    if version is None or not _is_usable_schema_version(version):
        return upgraded_cib_copy(root)
    new = copy.deepcopy(root)
    later = VERSIONS[VERSIONS.index(version) + 1 : VERSIONS.index(CURRENT_SCHEMA) + 1]
    return new if _set_newest_valid_schema(new, later) else root


def _is_usable_schema_version(version: str) -> bool:
    return VERSIONS.index(version) >= VERSIONS.index(OLDEST_USABLE_SCHEMA)


def _set_newest_valid_schema(cib: Element, versions: Sequence[str]) -> bool:
    """Set `validate-with` to the newest of `versions` that the document conforms to, preferring CURRENT_SCHEMA.

    Return False if the document conforms to none of them.
    """
    for candidate in sorted(versions, key=lambda version: (version != CURRENT_SCHEMA, -VERSIONS.index(version))):
        cib.set("validate-with", PREFIX + candidate)
        if conforms_to_schema(cib, candidate):
            return True
    return False


def upgrade_cib_in_replace_operation(operation: Operation) -> Operation:
    """Upgrade the CIB in a REPLACE operation if it has an old schema. Return any other kind of operation unchanged.

    The scheduler reads the stored CIB as it is, and would misread an old one. For example, it would ignore a node of type
    `normal` from pacemaker-1.0. Raise Refused if the CIB cannot be upgraded.
    """
    import msgspec  # imported lazily, because crm_simulate uses this module but not this function

    from standfast.cib.change_format import OpKind

    if operation.kind is not OpKind.REPLACE or operation.xpath or not _OLD_SCHEMA.search(operation.xml[:HEAD_CHARS]):
        return operation
    new = upgraded_cib_copy(parse_xml(operation.xml.encode(), "input"))
    if isinstance(new, Report):
        raise Refused(new, exit_code=int(CibExitCode.CONFIG))
    return msgspec.structs.replace(operation, xml=etree.tostring(new, encoding="unicode"))


# ---- 1.x -> 2.0: access rules -------------------------------------------------------------------------------------------


def _upgrade_acls(root: Element) -> None:
    for role_ref in list(root.iterfind("configuration/acls//role_ref")):
        role_ref.tag = "role"
    for old in [e for e in root.iterfind("configuration/acls/*/*") if e.tag in {"read", "write", "deny"}]:
        old.attrib.update({"kind": str(old.tag)})
        old.tag = "acl_permission"
        for before, after in (("ref", "reference"), ("tag", "object-type")):
            value = old.attrib.pop(before, None)
            if value is not None and old.get("reference") is None:
                old.set(after, value)
        attribute = old.get("attribute")
        if attribute is not None and old.get("object-type") is None:
            del old.attrib["attribute"]
            if old.get("xpath") is not None:
                old.set("xpath", f"{old.get('xpath')}[@{attribute}]")

    for user in list(root.iterfind("configuration/acls/acl_user")):
        user.tag = "acl_target"
        rules = list(user.iterchildren("acl_permission"))
        if rules:
            own = f"auto-{user.get('id', '')}"
            etree.SubElement(user, "role", {"id": own})
            role = etree.Element("acl_role", {"id": own})
            role.extend(rules)
            user.addnext(role)


# ---- 2.x -> 3.0 -------------------------------------------------------------------------------------------------------


def _upgrade_to_schema_3(root: Element) -> None:
    for pair in list(root.iterfind("configuration/crm_config/cluster_property_set/nvpair")):
        _upgrade_cluster_option(root, pair)
    for node in root.iterfind("configuration/nodes/node[@type='normal']"):
        node.set("type", "member")
    for colocation in root.iterfind("configuration/constraints/rsc_colocation"):
        for gone in ("score-attribute", "score-attribute-mangle"):
            colocation.attrib.pop(gone, None)
    for resource in [e for e in root.iterfind("configuration/resources//*[@id]") if e.tag in {"primitive", "template"}]:
        for pair in list(resource.iterfind("instance_attributes/nvpair")):
            _upgrade_parameter(pair)
        for pair in list(resource.iterfind("meta_attributes/nvpair")):
            _upgrade_meta_attribute(pair)
        # A resource keeps only the first `requires` value that it gets from its operations.
        # Upgrade promote operations last, so that the value of the start operation wins.
        for op in sorted(resource.iterfind("operations/op"), key=lambda op: op.get("name") == "promote"):
            _upgrade_op_element(resource, op)


def _upgrade_cluster_option(root: Element, nvpair: Element) -> None:
    name = nvpair.get("name", "")
    value = nvpair.get("value", "")
    dashed = name.replace("_", "-")
    if name in _OPTION_NAMES:
        nvpair.set("name", _OPTION_NAMES[name])
    elif name in _OPTIONS_GONE or (name == "cluster-infrastructure" and value in _STACKS_GONE):
        _drop_nvpair(nvpair)
    elif dashed in _DEFAULTS:
        _move_option_to_defaults_section(root, nvpair, *_DEFAULTS[dashed])
    elif dashed == _FAILURE_STICKINESS:
        if value == "-INFINITY":
            nvpair.set("value", "1")
            _move_option_to_defaults_section(root, nvpair, "rsc_defaults", "migration-threshold")
        else:
            _drop_nvpair(nvpair)


def _move_option_to_defaults_section(root: Element, nvpair: Element, section: str, name: str) -> None:
    """Rename a cluster option to `name` and move it to the defaults `section`, unless that section already sets it."""
    configuration = root.find("configuration")
    assert configuration is not None
    place = configuration.find(section)
    if place is None:
        place = etree.SubElement(configuration, section)
    nvpair.set("name", name)
    _move_to_meta_attributes(nvpair, place, f"{NEW_ID_PREFIX}-{section.replace('_', '-')}")


def _move_to_meta_attributes(nvpair: Element, owner: Element, set_id: str) -> None:
    """Move an nvpair into the meta attributes of `owner`.

    Drop the nvpair instead if `owner` already sets that meta attribute unconditionally, in a set without a rule.
    """
    sets = [
        block for block in owner.iterchildren("meta_attributes") if block.get("id-ref") is None and block.find("rule") is None
    ]
    if any(
        other.get("name") == nvpair.get("name") for block in sets for other in block.iterchildren("nvpair") if other is not nvpair
    ):
        _drop_nvpair(nvpair)
        return
    old = nvpair.getparent()
    target = sets[0] if sets else etree.SubElement(owner, "meta_attributes", {"id": set_id})
    target.append(nvpair)
    if old is not None:
        _drop_set_if_empty(old)


def _upgrade_parameter(nvpair: Element) -> None:
    name = nvpair.get("name", "")
    value = nvpair.get("value", "")
    if name == "pcmk_arg_map":
        if value.startswith("port:") and "," not in value:
            nvpair.set("name", "pcmk_host_argument")
            nvpair.set("value", value.removeprefix("port:"))
        else:
            _drop_nvpair(nvpair)
    elif name in {f"pcmk_{action}_cmd" for action in ("list", "monitor", "off", "on", "reboot", "status")}:
        nvpair.set("name", name.removesuffix("cmd") + "action")


def _upgrade_meta_attribute(nvpair: Element) -> None:
    name = nvpair.get("name", "")
    value = nvpair.get("value", "")
    if name in {"isolation", "isolation-host", "isolation-instance", "isolation-wrapper"}:
        # Pacemaker 2 dropped isolation wrappers in favour of bundles.
        # Turn the setting into target-role=Stopped, because the resource must not run without isolation.
        nvpair.set("name", "target-role")
        nvpair.set("value", "Stopped")
    elif name.replace("_", "-") == "resource-failure-stickiness":
        if value == "-INFINITY":
            nvpair.set("name", "migration-threshold")
            nvpair.set("value", "1")
        else:
            _drop_nvpair(nvpair)


def _upgrade_op_element(resource: Element, op: Element) -> None:
    """Upgrade an `op` element to schema 3.

    The `requires` setting of a start or promote operation becomes a meta attribute of the resource. Other
    operations lose that setting.

    Properties such as `timeout` move from the operation's instance attributes to its meta attributes.
    """
    own = op.get("id", "")
    is_start = op.get("name") in {"start", "promote"}
    requires = op.attrib.pop("requires", None)
    if requires is not None and is_start:
        pair = etree.Element("nvpair", {"id": f"{NEW_ID_PREFIX}{own}-meta-requires", "name": "requires", "value": requires})
        _move_to_meta_attributes(pair, resource, f"{NEW_ID_PREFIX}{resource.get('id', '')}-meta")

    for pair in list(op.iterfind("*/nvpair[@name='requires']")):
        block = pair.getparent()
        if is_start and block is not None:
            _move_to_meta_attributes(pair, resource, f"{NEW_ID_PREFIX}{block.get('id', '')}")
        else:
            _drop_nvpair(pair)

    for pair in list(op.iterfind("instance_attributes/nvpair")):
        name = pair.get("name", "")
        if name in _OP_PROPERTIES:
            if op.get(name) is not None:
                _drop_nvpair(pair)
            else:
                _move_to_meta_attributes(pair, op, f"{NEW_ID_PREFIX}{own}-meta")


def _drop_nvpair(nvpair: Element) -> None:
    block = nvpair.getparent()
    if block is not None:
        block.remove(nvpair)
        _drop_set_if_empty(block)


def _drop_set_if_empty(attribute_set: Element) -> None:
    parent = attribute_set.getparent()
    if parent is None or attribute_set.find("nvpair") is not None or attribute_set.get("id-ref") is not None:
        return
    for reference in [
        e
        for e in attribute_set.getroottree().iterfind(f".//{attribute_set.tag!s}[@id-ref]")
        if e.get("id-ref") == attribute_set.get("id")
    ]:
        holder = reference.getparent()
        if holder is not None:
            holder.remove(reference)
    parent.remove(attribute_set)
