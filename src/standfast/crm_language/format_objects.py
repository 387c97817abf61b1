"""Formats CIB elements as the statements of `crm configure show`, or as `xml <...>` if no statement can express them.

Values made of letters, digits, dots, dashes and underscores are printed bare, and all others in double quotes. INFINITY is
printed as `inf`, and omitted in a rule. `$id` is printed only if something refers to it.
"""

from __future__ import annotations

import fnmatch
import re
from functools import lru_cache

from lxml import etree

from standfast.base.cib_values import is_true
from standfast.base.dataclass import dataclass
from standfast.base.secret_values import ALERT_RECIPIENT_SETTING_NAME, SECRET_MASK, masked_value
from standfast.crm_language import grammar_tables
from standfast.crm_language.parse_objects import OcfProviderLookup, assume_heartbeat_provider, split_agent_spec

UNQUOTED_VALUE_PATTERN = re.compile(r"[\w.-]+")
ATTRIBUTE_NAME_CACHE_SIZE = 1024
"""The maximum number of entries in the caches of `_quote_name` and `_matches_mask_pattern`.

The caches are keyed by attribute name, and even ten thousand resources use only a few distinct names.
"""
# Only quotes, and backslashes before a quote, a backslash or the end, need escaping. Other backslashes are literal.
_CHARS_TO_ESCAPE_PATTERN = re.compile(r'"|\\(?=["\\]|\Z)')
_SET_KEYWORD_BY_TAG = {"instance_attributes": "params", "meta_attributes": "meta", "utilization": "utilization"}
_NODE_SET_KEYWORD_BY_TAG = {"instance_attributes": "attributes", "utilization": "utilization"}
_ALERT_SET_KEYWORD_BY_TAG = {"instance_attributes": "attributes", "meta_attributes": "meta"}


@dataclass(frozen=True, slots=True)
class FormatContext:
    """The information from outside an object that is needed to format it as a crm statement.

    - `referenced` holds the (tag, id) of each element that an `id-ref` refers to.
    - `obscured` holds glob patterns for the names whose values are masked as secrets.
    - `nodes` is the number of nodes. It is needed to tell whether all nodes have the same fencing levels.
    - `providers` looks up an agent's providers. It is needed to tell whether the agent's bare name is unambiguous.
    """

    referenced: frozenset[tuple[str, str]] = frozenset()
    obscured: tuple[str, ...] = ()
    nodes: int = 0
    providers: OcfProviderLookup = assume_heartbeat_provider

    def is_referenced(self, element: etree._Element) -> bool:
        """Return True if an `id-ref` elsewhere refers to this element."""
        return bool(self.referenced) and (str(element.tag), element.get("id", "")) in self.referenced


def quote(value: str) -> str:
    """Quote a value if necessary, so that the parser reads it back unchanged."""
    if UNQUOTED_VALUE_PATTERN.fullmatch(value):
        return value
    return '"' + _CHARS_TO_ESCAPE_PATTERN.sub(r"\\\g<0>", value) + '"'


def format_name_value(name: str, value: str | None) -> str:
    """Format `name=value`, or only the name if the value is None."""
    return name if value is None else f"{name}={quote(value)}"


def format_nvpair(element: etree._Element, context: FormatContext) -> str:
    """Format one nvpair element, masking its value if `context` requires it."""
    ident, reference, name = element.get("id"), element.get("id-ref"), element.get("name")
    if reference is not None:
        return f"@{reference}:{name}" if name else f"@{reference}"
    value = element.get("value")
    if value is not None and context.obscured:
        value = value_masked_by_patterns(name or "", value, context.obscured)
    text = _quote_name(name or "") if value is None else f"{_quote_name(name or '')}={quote(value)}"
    return f"${ident}:{text}" if ident and context.is_referenced(element) else text


MASK_ALL_SECRETS_KEYWORD = "<secrets>"
"""A special pattern that masks every value that looks like a secret, such as a password (see base/secret_values.py)."""


def value_masked_by_patterns(name: str, value: str, patterns: tuple[str, ...]) -> str:
    """Return the value of the attribute `name`, masked according to the patterns."""
    if _matches_mask_pattern(name, patterns):
        return SECRET_MASK
    return masked_value(name, value) if MASK_ALL_SECRETS_KEYWORD in patterns else value


def name_that_decides_masking(element: etree._Element) -> str:
    """Return the name that decides whether the value of an nvpair or alert recipient is masked as a secret."""
    return ALERT_RECIPIENT_SETTING_NAME if element.tag == "recipient" else element.get("name") or ""


@lru_cache(ATTRIBUTE_NAME_CACHE_SIZE)
def _matches_mask_pattern(name: str, patterns: tuple[str, ...]) -> bool:
    """Return True if the attribute name matches one of the masking patterns."""
    return any(fnmatch.fnmatchcase(name, pattern) for pattern in patterns)


@lru_cache(ATTRIBUTE_NAME_CACHE_SIZE)
def _quote_name(name: str) -> str:
    """Quote a name if it would not otherwise parse as a single word."""
    return quote(name) if re.search(r"[\s'\"\\]", name) else name


def _format_attribute_set(keyword: str, element: etree._Element, context: FormatContext) -> str:
    """Format an attribute set as `KEYWORD [$id=..] [SCORE:] {rule ...} {name=value}`."""
    parts = [keyword]
    if element.get("id-ref") is not None:
        parts.append(format_name_value("$id-ref", element.get("id-ref")))
    elif context.is_referenced(element):
        parts.append(format_name_value("$id", element.get("id")))
    if element.get("score"):
        parts.append(f"{element.get('score')}:")
    parts.extend(f"rule {format_rule(child, context)}" for child in element.iterchildren("rule"))
    parts.extend(format_nvpair(child, context) for child in element.iterchildren("nvpair"))
    return " ".join(parts)


def format_score(element: etree._Element) -> str:
    """Return the score or score-attribute of a constraint or rule, with INFINITY as `inf`. Return "" if it has neither."""
    text = element.get("score")
    return text.replace("INFINITY", "inf") if text else element.get("score-attribute") or ""


def format_rule(element: etree._Element, context: FormatContext) -> str:
    """Format a rule, without the leading keyword `rule`."""
    if element.get("id-ref") is not None:
        return format_name_value("$id-ref", element.get("id-ref"))
    parts = []
    if context.is_referenced(element):
        parts.append(format_name_value("$id", element.get("id")))
    if element.get("role"):
        parts.append(format_name_value("$role", element.get("role")))
    text = "" if element.get("score") == "INFINITY" else format_score(element)
    if text:
        parts.append(f"{text}:")
    operator = f" {element.get('boolean-op') or 'and'} "
    expressions = [_format_rule_expression(child) for child in element if child.tag in ("expression", "date_expression")]
    parts.append(operator.join(expressions))
    return " ".join(parts)


def _format_rule_expression(element: etree._Element) -> str:
    if element.tag == "date_expression":
        return _format_date_expression(element)
    operation = element.get("operation") or ""
    if element.get("type"):
        operation = f"{element.get('type')}:{operation}"
    name = element.get("attribute") or ""
    value = element.get("value")
    if not value:
        return f"{operation} {name}"
    source = element.get("value-source")
    if source and source != "literal":
        return f"{name} {operation} {source}{{{value}}}"
    return f"{name} {operation} {_quote_name(value)}"


def _format_date_expression(element: etree._Element) -> str:
    operation = element.get("operation") or ""
    if operation in ("lt", "gt"):
        return f"date {operation} {quote(element.get('end' if operation == 'lt' else 'start') or '')}"
    parts = ["date", {"in_range": "in", "date_spec": "spec"}.get(operation, operation)]
    parts.extend(format_name_value(name, element.get(name)) for name in ("start", "end") if element.get(name) is not None)
    for child in element.iterchildren("duration", "date_spec"):
        parts.extend(format_name_value(str(name), str(value)) for name, value in child.attrib.items() if name != "id")
    return " ".join(parts)


def format_operation(element: etree._Element, context: FormatContext) -> list[str]:
    """Format an operation as `op NAME k=v ...`, followed by one line for each of its attribute sets."""
    parts = [f"op {element.get('name')}"]
    parts.extend(format_name_value(str(name), str(value)) for name, value in element.attrib.items() if name not in ("name", "id"))
    lines = [" ".join(parts)]
    for child in element.iterchildren("instance_attributes", "meta_attributes"):
        keyword = "op_params" if child.tag == "instance_attributes" else "op_meta"
        lines.append(_format_attribute_set(keyword, child, context))
    return lines


def _format_resource_sets(element: etree._Element) -> list[str]:
    """Format all resource sets of a constraint as a list of words."""
    out: list[str] = []
    count = 0
    is_plain = True
    for found in element.iterchildren("resource_set"):
        needs_all, in_turn = is_true(found.get("require-all", "true")), is_true(found.get("sequential", "true"))
        is_plain = needs_all and in_turn
        opening, closing = ("[", "]") if not needs_all else ("(", ")") if not in_turn else ("", "")
        qualifier = found.get("action") if element.tag == "rsc_order" else found.get("role")
        names = [reference.get("id") or "" for reference in found.iterchildren("resource_ref")]
        count += len(names)
        out.extend([opening] if opening else [])
        out.extend(f"{name}:{qualifier}" if qualifier else name for name in names)
        if not needs_all and in_turn:
            out.append("sequential=true")
        out.extend([closing] if closing else [])

    simple_max = 1 if element.tag == "rsc_ticket" else 2
    # Without brackets, the parser would read a set of one or two resources as a constraint that has no sets.
    # The marker `_rsc_set_` tells the parser that a set follows.
    # Like crmsh, omit the marker before a pair of resources in brackets.
    if element.tag != "rsc_location" and count <= simple_max and (is_plain or element.tag == "rsc_ticket"):
        out.insert(0, "_rsc_set_")
    return out


def referenced_ids(root: etree._Element) -> frozenset[tuple[str, str]]:
    """Return (tag, id) for every `id-ref` in the document."""
    return frozenset(
        (str(element.tag), element.attrib["id-ref"]) for element in root.iter(etree.Element) if "id-ref" in element.attrib
    )


# The default argument is safe to share between calls, because FormatContext is immutable.
def format_statement(keyword: str, element: etree._Element, context: FormatContext = FormatContext()) -> str:  # noqa: B008
    """Format an object as one statement with backslash-continued lines, preceded by its comments."""
    lines = [_statement_first_line(keyword, element, context)]
    if element.get("description") and keyword != "fencing_topology":
        lines.append(format_name_value("description", element.get("description")))
    comments = []
    for child in element:
        if not isinstance(child.tag, str):  # This child is an XML comment.
            comments.append(_format_comment_line(child.text or ""))
        else:
            lines.extend(_child_element_lines(keyword, child, context))
    if keyword == "fencing_topology":
        lines = _format_fencing_topology(element, context)
    return "\n".join([*comments, " \\\n\t".join(lines)])


def format_xml_statement(element: etree._Element, keyword: str = "") -> str:
    """Format an element as an `xml <...>` statement.

    An attribute set from `rsc_defaults` or `op_defaults` is wrapped in that section's tag, so that the parser knows
    where the set belongs.
    """
    shown = etree.fromstring(etree.tostring(element, with_tail=False), etree.XMLParser(remove_blank_text=True))
    if keyword in ("rsc_defaults", "op_defaults"):
        section = etree.Element(keyword)
        section.append(shown)
        shown = section
    text = etree.tostring(shown, pretty_print=True, encoding="unicode")
    return "xml " + " \\\n".join(line for line in text.split("\n") if line.strip())


def _format_comment_line(text: str) -> str:
    first = text.strip().split("\n", 1)[0]
    return first if first.startswith("#") else f"# {first}"


def format_agent(element: etree._Element, context: FormatContext) -> str:
    """Format a resource's agent: `@TEMPLATE`, a bare name for an unambiguous ocf:heartbeat agent, or the full name."""
    if element.get("template"):
        return f"@{element.get('template')}"
    parts = (element.get("class"), element.get("provider"), element.get("type"))
    bare = parts[2] or ""
    if parts[:2] == ("ocf", "heartbeat") and split_agent_spec(bare, context.providers) == parts:
        return bare
    return ":".join(part for part in parts if part)


def _statement_first_line(keyword: str, element: etree._Element, context: FormatContext) -> str:
    """Return the first line of an object's statement."""
    ident = element.get("id") or ""
    match keyword:
        case "node":
            uname, kind = element.get("uname") or "", element.get("type")
            number = "" if ident == uname else f" {ident}:" if UNQUOTED_VALUE_PATTERN.fullmatch(ident) else f' $id="{ident}"'
            return f"node{number} {uname}" + (f":{kind}" if kind and kind != "normal" else "")
        case "property" | "rsc_defaults" | "op_defaults":
            if element.get("id-ref") is not None:
                return f"{keyword} {format_name_value('$id-ref', element.get('id-ref'))}"
            return (
                f"{keyword} {ident}:"
                if UNQUOTED_VALUE_PATTERN.fullmatch(ident)
                else f"{keyword} {format_name_value('$id', ident)}"
            )
        case "primitive" | "rsc_template":
            words = [format_agent(element, context)]
        case "group" | "clone" | "ms" | "tag":
            words = [
                child.get("id") or ""
                for child in element.iterchildren(*grammar_tables.CONTAINER_MEMBER_TAGS, "member", "obj_ref")
            ]
        case "alert":
            words = [quote(element.get("path") or "")]
        case _:
            words = _format_constraint_arguments(keyword, element) if keyword in grammar_tables.CONSTRAINT_KEYWORDS else []
    return " ".join([keyword, ident, *words])


def _format_constraint_arguments(keyword: str, element: etree._Element) -> list[str]:
    """Return the words that follow the id in a constraint's statement."""

    def settings(*names: str) -> list[str]:
        return [f"{name}={element.get(name)}" for name in names if element.get(name)]

    if keyword == "colocation":
        by = element.get("node-attribute")
        return [
            f"{format_score(element)}:",
            *_format_constraint_resources(element, "role", ("rsc", "with-rsc")),
            *([format_name_value("node-attribute", by)] if by else []),
        ]
    if keyword == "order":
        kind = format_score(element) or element.get("kind")
        return [
            *([f"{kind}:"] if kind else []),
            *_format_constraint_resources(element, "action", ("first", "then")),
            *settings("symmetrical"),
        ]
    if keyword == "rsc_ticket":
        return [f"{element.get('ticket')}:", *_format_constraint_resources(element, "role", ("rsc",)), *settings("loss-policy")]
    subject, pattern, node = element.get("rsc"), element.get("rsc-pattern"), element.get("node")
    if subject is None:
        subject = f"{{ {' '.join(_format_resource_sets(element))} }}" if pattern is None else _quote_name(f"/{pattern}/")
    return [subject, *settings("role", "resource-discovery"), *([] if node is None else [f"{format_score(element)}: {node}"])]


def _format_constraint_resources(element: etree._Element, qualifier: str, attribute_names: tuple[str, ...]) -> list[str]:
    """Format the resources that a constraint refers to, as a list of words.

    Format the constraint's resource sets if it has any. Otherwise, `attribute_names` are the XML attributes that each name
    a resource, such as "first" and "then". `qualifier` says whether the resource's "role" or "action" follows after a colon.
    """
    if element.find("resource_set") is not None:
        return _format_resource_sets(element)
    words = {name: element.get(f"{name}-{qualifier}") or element.get(f"{name}-instance") for name in attribute_names}
    return [element.get(name, "") + (f":{word}" if word else "") for name, word in words.items()]


def _child_element_lines(keyword: str, child: etree._Element, context: FormatContext) -> list[str]:
    """Return the continuation lines for one child element of an object."""
    tag = str(child.tag)
    match keyword:
        case "node" if tag in _NODE_SET_KEYWORD_BY_TAG:
            return [_format_attribute_set(_NODE_SET_KEYWORD_BY_TAG[tag], child, context)]
        case "primitive" | "rsc_template" if tag == "operations":
            spec = [format_name_value(f"${name}", child.get(name)) for name in ("id", "id-ref") if child.get(name) is not None]
            lines = [line for found in child.iterchildren("op") for line in format_operation(found, context)]
            return [" ".join(["operations", *spec]), *lines] if spec else lines
        case "primitive" | "rsc_template" if tag in _SET_KEYWORD_BY_TAG:
            return [_format_attribute_set(_SET_KEYWORD_BY_TAG[tag], child, context)]
        case "group" | "clone" | "ms" if tag in ("instance_attributes", "meta_attributes"):
            return [_format_attribute_set(_SET_KEYWORD_BY_TAG[tag], child, context)]
        case "bundle":
            return _bundle_child_lines(child, context)
        case "location" | "property" | "rsc_defaults" | "op_defaults" if tag == "rule":
            return [f"rule {format_rule(child, context)}"]
        case "property" | "rsc_defaults" | "op_defaults" if tag == "nvpair":
            return [format_nvpair(child, context)]
        case "role" | "user" | "acl_target" | "acl_group":
            return [_format_acl_entry(child)]
        case "alert":
            return _alert_child_lines(child, context)
    return []


def _bundle_child_lines(child: etree._Element, context: FormatContext) -> list[str]:
    if child.tag == "meta_attributes":
        return [_format_attribute_set("meta", child, context)]
    if child.tag in ("primitive", "member"):
        return [f"primitive {child.get('id')}"]
    if child.tag not in (*grammar_tables.CONTAINER_ENGINES, "network", "storage"):
        return []
    with_mappings = (child, *child.iterchildren("port-mapping", "storage-mapping"))
    return [
        " ".join(word for each in with_mappings for word in (str(each.tag), *(format_name_value(*item) for item in each.items())))
    ]


def _format_acl_entry(child: etree._Element) -> str:
    if child.tag == "acl_permission":
        parts = [child.get("kind") or ""]
        if child.get("description"):
            parts.append(format_name_value("description", child.get("description")))
        parts.extend(
            _format_acl_selector(name, child.get(key))
            for key, name in grammar_tables.ACL_XML_ATTRIBUTE_KEYWORD_PAIRS
            if child.get(key) is not None
        )
        return " ".join(parts)
    if child.tag in ("role", "role_ref"):
        return child.get("id", "") if child.tag == "role" else f"role:{child.get('id')}"
    specs = (_format_acl_selector(name, child.get(name)) for name in grammar_tables.LEGACY_ACL_RULE_KEYWORDS if child.get(name))
    return " ".join([str(child.tag), *specs])


def _format_acl_selector(name: str, value: str | None) -> str:
    """Format the part of an ACL rule that selects CIB elements, such as `xpath:...`.

    If the crm language has a shortcut for the XPath, return the shortcut instead.
    """
    text = value or ""
    if name == "xpath":
        for shortcut, parts in grammar_tables.ACL_SHORTCUTS.items():
            for count in range(1, len(parts) + 1):
                pattern = re.escape("".join(parts[:count])).replace("@@", r"([A-Za-z_][\w.-]*)")
                match = re.fullmatch(pattern, text)
                if match and not (shortcut == "location" and match.group(1) != match.group(2)):
                    names = match.groups()[:1] if shortcut == "location" else match.groups()
                    return ":".join([shortcut, *names])
    return f"{name}:{quote(text) if name == 'xpath' else _quote_name(text)}"


def _alert_child_lines(child: etree._Element, context: FormatContext) -> list[str]:
    if child.tag in _ALERT_SET_KEYWORD_BY_TAG:
        return [_format_attribute_set(_ALERT_SET_KEYWORD_BY_TAG[str(child.tag)], child, context)]
    if child.tag == "select":
        parts = ["select"]
        for selection in child.iterchildren(etree.Element):
            name = str(selection.tag).removeprefix("select_")
            names = [found.get("name") or "" for found in selection.iterchildren("attribute")]
            parts.extend([name, "{", *names, "}"] if name == "attributes" else [name])
        return [" ".join(parts)]
    if child.tag != "recipient":
        return []

    parts = [quote(value_masked_by_patterns(ALERT_RECIPIENT_SETTING_NAME, child.get("value") or "", context.obscured))]
    if child.get("description"):
        parts.append(format_name_value("description", child.get("description")))
    sets = child.iterchildren("instance_attributes", "meta_attributes")
    parts.extend(_format_attribute_set(_ALERT_SET_KEYWORD_BY_TAG[str(found.tag)], found, context) for found in sets)
    # Braces separate the recipient's attributes from the alert's attributes that follow.
    later = [sibling.tag for sibling in child.itersiblings() if sibling.tag in _ALERT_SET_KEYWORD_BY_TAG]
    return [" ".join(["to", "{", *parts, "}"] if later else ["to", *parts])]


def _format_fencing_topology(element: etree._Element, context: FormatContext) -> list[str]:
    """Format the fencing levels by target and index. Omit the targets if all nodes have the same levels."""
    targets: dict[str, list[tuple[int, str]]] = {}
    for level in element.iterchildren("fencing-level"):
        if level.get("target-pattern") is not None:
            target = f"pattern:{_quote_name(level.get('target-pattern') or '')}"
        elif level.get("target-attribute") is not None:
            target = f"attr:{level.get('target-attribute')}={level.get('target-value')}"
        else:
            target = f"{level.get('target')}:"
        index = level.get("index") or ""
        targets.setdefault(target, []).append((int(index) if index.isdigit() else 0, level.get("devices") or ""))
    lines = [" ".join(devices for _, devices in sorted(levels)) for levels in targets.values()]
    if lines and len(set(lines)) == 1 and len(targets) == context.nodes and all(name.endswith(":") for name in targets):
        return [f"fencing_topology {lines[0]}"]
    return ["fencing_topology", *(f"{target} {line}" for target, line in zip(targets, lines, strict=True))]
