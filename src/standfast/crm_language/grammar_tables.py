"""The keywords of the `crm configure` grammar and their CIB elements, as tables.

Sources: Pacemaker's schemas 3.9 (`resources`, `rule`, `constraints`) and the texts that crmsh 4.4.1 and 5.1 print.
"""

from __future__ import annotations

_TAG_SECTION_AND_SHOW_ORDER_BY_KEYWORD = {
    "node": ("node", "nodes", 0),
    "rsc_template": ("template", "resources", 1),
    "primitive": ("primitive", "resources", 2),
    "bundle": ("bundle", "resources", 3),
    "group": ("group", "resources", 4),
    "ms": ("master", "resources", 5),
    "clone": ("clone", "resources", 6),
    "tag": ("tag", "tags", 7),
    "location": ("rsc_location", "constraints", 8),
    "colocation": ("rsc_colocation", "constraints", 8),
    "order": ("rsc_order", "constraints", 8),
    "rsc_ticket": ("rsc_ticket", "constraints", 9),
    "fencing_topology": ("fencing-topology", "", 9),
    "property": ("cluster_property_set", "crm_config", 10),
    "rsc_defaults": ("meta_attributes", "rsc_defaults", 11),
    "op_defaults": ("meta_attributes", "op_defaults", 12),
    "role": ("acl_role", "acls", 13),
    "acl_target": ("acl_target", "acls", 14),
    "acl_group": ("acl_group", "acls", 14),
    "user": ("acl_user", "acls", 14),
    "alert": ("alert", "alerts", 15),
}
"""Maps each `crm configure` keyword to its XML tag, its CIB section, and its position in the output of `show`.

The positions are chosen so that an object is shown before the objects that refer to it.
"""

TAG_OF_KEYWORD = {keyword: tag for keyword, (tag, _, _) in _TAG_SECTION_AND_SHOW_ORDER_BY_KEYWORD.items()}
SECTION_OF_KEYWORD = {keyword: section for keyword, (_, section, _) in _TAG_SECTION_AND_SHOW_ORDER_BY_KEYWORD.items()}
SHOW_ORDER_BY_KEYWORD = {keyword: rank for keyword, (_, _, rank) in _TAG_SECTION_AND_SHOW_ORDER_BY_KEYWORD.items()} | {"xml": 16}
KEYWORD_OF_TAG = {tag: keyword for keyword, tag in TAG_OF_KEYWORD.items() if tag != "meta_attributes"}
KEYWORD_ALIASES = {"master": "ms", "collocation": "colocation"}

SECTION_ORDER = (
    "crm_config", "nodes", "resources", "constraints", "fencing-topology", "acls", "tags", "alerts",
    "rsc_defaults", "op_defaults",
)  # fmt: skip
"""The order in which new sections are inserted into `<configuration>`. The schema allows any order."""
REQUIRED_SECTIONS = SECTION_ORDER[:4]
"""The sections that the schema requires."""

DEFAULT_ID_BY_KEYWORD = {
    "property": "cib-bootstrap-options",
    "rsc_defaults": "rsc-options",
    "op_defaults": "op-options",
    "fencing_topology": "fencing_topology",
}

PROPERTY_SET_KEYWORDS = frozenset(("property", "rsc_defaults", "op_defaults"))
CONTAINER_KEYWORDS = frozenset(("group", "clone", "ms", "bundle"))
RESOURCE_KEYWORDS = frozenset(("primitive", "rsc_template", "group", "clone", "ms", "bundle"))
CONSTRAINT_KEYWORDS = frozenset(("location", "colocation", "order", "rsc_ticket"))
CONSTRAINT_TAGS = frozenset(("rsc_location", "rsc_colocation", "rsc_order", "rsc_ticket"))
CONTAINER_MEMBER_TAGS = frozenset(("primitive", "group"))

ATTRIBUTE_LIST_END_KEYWORDS = frozenset(
    ("params", "meta", "utilization", "operations", "op", "op_params", "op_meta", "rule", "attributes")
)
"""The keywords that end a list of name=value pairs. The parser never takes one for an attribute name without a value."""

OP_ATTRIBUTES = frozenset((
    "id", "name", "interval", "description", "start-delay", "interval-origin", "timeout", "enabled", "record-pending", "role",
    "on-fail",
))  # fmt: skip
"""Attributes of `<op>` in resources-3.9.rng; any other name given to `op` is a parameter of the operation."""

ROLES = ("Stopped", "Started", "Promoted", "Unpromoted", "Master", "Slave")
CONSTRAINT_ACTIONS = ("start", "promote", "demote", "stop")
ORDER_KINDS = ("Optional", "Mandatory", "Serialize")
TICKET_LOSS_POLICIES = ("stop", "demote", "fence", "freeze")
RESOURCE_DISCOVERY_MODES = ("always", "never", "exclusive")
EXPRESSION_TYPES = ("string", "integer", "number", "version")
BINARY_OPERATIONS = ("lt", "gt", "lte", "gte", "eq", "ne")
UNARY_OPERATIONS = ("defined", "not_defined")
DATE_OPERATIONS = {
    "lt": "lt",
    "gt": "gt",
    "in": "in_range",
    "in_range": "in_range",
    "spec": "date_spec",
    "date_spec": "date_spec",
}
DATE_FIELDS = (
    "years", "months", "weeks", "days", "hours", "minutes", "seconds", "monthdays", "weekdays", "yearsdays", "yeardays",
    "weekyears", "moon",
)  # fmt: skip
SCORE_BY_WORD = {"advisory": "0", "mandatory": "INFINITY"}
CONTAINER_ENGINES = ("docker", "podman", "rkt")

ID_SUFFIX_BY_TAG = {
    **{tag: tag for tag in ("instance_attributes", "meta_attributes", "utilization", "read", "write", "deny")},
    **{tag: tag for tag in ("rule", "expression", "duration", "date_spec")},
    "date_expression": "expression",
    "operations": "ops",
}
"""For each tag, the suffix that is appended to the parent's id to generate an element's id."""

TAGS_WITHOUT_OWN_ID = frozenset((
    "operations", "fencing-topology", "rsc_defaults", "op_defaults", "network", "storage", *CONTAINER_ENGINES,
    "select", "select_attributes", "select_fencing", "select_nodes", "select_resources",
    "resource_ref", "obj_ref", "role_ref", "member",
))  # fmt: skip
"""The XML tags for which no id is generated: they need none, or their `id` attribute refers to another object."""

IDENTIFYING_ATTRIBUTES_BY_TAG = {
    "node": ("uname",),
    "nvpair": ("name",),
    "op": ("name", "interval"),
    "rule": ("score", "score-attribute", "role"),
    "expression": ("attribute", "operation", "value"),
    "fencing-level": ("target", "target-pattern", "target-attribute", "target-value", "devices"),
    "acl_permission": ("kind", "xpath", "reference", "object-type", "attribute"),
    "recipient": ("value",),
    "attribute": ("name",),
}
"""For each XML tag, the attributes that identify the same element before and after an edit, so that it can keep its id."""

ACL_RIGHTS = ("read", "write", "deny")
ACL_XML_ATTRIBUTE_BY_KEYWORD = {
    "xpath": "xpath",
    "ref": "reference",
    "reference": "reference",
    "tag": "object-type",
    "type": "object-type",
    "attr": "attribute",
    "attribute": "attribute",
}
ACL_XML_ATTRIBUTE_KEYWORD_PAIRS = (("xpath", "xpath"), ("reference", "ref"), ("attribute", "attr"), ("object-type", "type"))
LEGACY_ACL_RULE_KEYWORDS = ("xpath", "ref", "tag", "attribute")
ACL_SHORTCUTS: dict[str, tuple[str, ...]] = {
    "meta": ("//primitive[@id='@@']/meta_attributes", "/nvpair[@name='@@']"),
    "params": ("//primitive[@id='@@']/instance_attributes", "/nvpair[@name='@@']"),
    "utilization": ("//primitive[@id='@@']/utilization",),
    "location": ("//rsc_location[@id='cli-prefer-@@' and @rsc='@@']",),
    "property": ("//crm_config/cluster_property_set", "/nvpair[@name='@@']"),
    "nodeattr": ("//nodes/node/instance_attributes", "/nvpair[@name='@@']"),
    "nodeutil": ("//nodes/node/utilization", "[@uname='@@']"),
    "node": ("//nodes/node", "[@uname='@@']"),
    "status": ("/cib/status",),
    "cib": ("/cib",),
}
"""Shortcuts for common XPaths in ACL roles. Each `@@` is replaced by one argument of the shortcut."""

ALERT_EVENT_KINDS = ("nodes", "fencing", "resources", "attributes")

RSC_META_ATTRIBUTES = frozenset((
    "allow-migrate", "allow-unhealthy-nodes", "container-attribute-target", "critical", "description", "failure-timeout",
    "interval-origin", "is-managed", "maintenance", "migration-threshold", "multiple-active", "priority", "provides",
    "remote-addr", "remote-allow-migrate", "remote-connect-timeout", "remote-node", "remote-port", "requires",
    "resource-stickiness", "restart-type", "target-role",
))  # fmt: skip
CLONE_META_ATTRIBUTES = frozenset((
    "clone-max", "clone-min", "clone-node-max", "clone-state", "globally-unique", "interleave", "master-max", "master-node-max",
    "notify", "ordered", "promotable", "promoted-max", "promoted-node-max",
))  # fmt: skip
