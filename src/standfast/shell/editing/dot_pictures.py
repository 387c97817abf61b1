"""Draws the configuration as a Graphviz graph in crmsh's colours, and saves, renders or displays the graph.

Nodes are on top, resources below, and groups are frames. An order is an arrow, a location a dashed line with its score, and a
colocation a dotted line. A location rule is drawn only if it names one node.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from itertools import pairwise

from lxml import etree

from standfast.base.report import Refused, error
from standfast.crm_language.configuration import Configuration
from standfast.shell.command_table import usage_error
from standfast.shell.shell_output import Output, write_file

GRAPH_USAGE = "graph [dot [FILE [IMAGE_FORMAT]]]"
VIEWERS = ("xdot", "dotty")
RENDER_TIMEOUT_S = 60

Attributes = Mapping[str, str]
_FONT = {"fontname": "Helvetica", "fontsize": "11"}
_NODE_STYLE = {"shape": "box", "style": "bold", "color": "#7ac142"}
_PRIMITIVE_STYLE = {"shape": "box", "style": "rounded,filled", "fillcolor": "#e4e5e6", "color": "#b9b9b9"}
_TEMPLATE_STYLE = {**_PRIMITIVE_STYLE, "style": "rounded,filled,dashed", "fillcolor": "#ffd457"}
_FENCING_STYLE = {"style": "dashed"}
_GROUP_FRAME_STYLE = {**_FONT, "color": "#00aeef", "labelloc": "b", "labeljust": "r"}
_CLONE_COLOURS = {"clone": "#ec008c", "master": "#f8981d", "bundle": "#00aeef"}
_LOCATION_EDGE_STYLE = {"style": "dashed", "dir": "none"}
_COLOCATION_EDGE_STYLE = {"style": "dotted", "dir": "none", "constraint": "false", "color": "#888888"}
_TEMPLATE_EDGE_STYLE = {"style": "dotted", "dir": "back", "arrowtail": "open", "color": "#b9b9b9"}
_LINE_BREAK = "\n"
_CHILD_RESOURCE_TAGS = ("primitive", "group", "clone", "master")


def render_image_file(dot_source: str, path: str, output_format: str) -> None:
    """Render a graph to an image file with dot(1). Raise Refused if dot is missing or fails."""
    program = shutil.which("dot")
    if program is None:
        what = f"an image as {output_format} needs dot"
        raise Refused(error("shell.graphviz", what, "it is not installed", "install graphviz, or save as dot"))
    command = [program, f"-T{output_format}", "-o", path]
    try:
        done = subprocess.run(command, input=dot_source.encode(), capture_output=True, check=False, timeout=RENDER_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        raise Refused(error("shell.graphviz", f"dot took longer than {RENDER_TIMEOUT_S} s")) from None
    if done.returncode:
        why = done.stderr.decode("utf-8", "replace").strip()
        raise Refused(error("shell.graphviz", f"dot could not make an image as {output_format}", why))


def find_dot_viewer() -> str:
    """Return the path of a graphical viewer for dot files, or "" if none is installed or there is no display."""
    if not (os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY")):
        return ""
    return next((found for found in map(shutil.which, VIEWERS) if found), "")


def show_in_viewer(dot_source: str, program: str, output: Output, description: str) -> None:
    """Show a graph in a background viewer. The temporary file is deleted when the viewer exits."""
    with tempfile.NamedTemporaryFile("w", suffix=".dot", prefix="crm-", delete=False, encoding="utf-8") as file:
        file.write(dot_source)
    alone = '("$0" "$1"; rm -f "$1") </dev/null >/dev/null 2>&1 &'
    subprocess.run(["/bin/sh", "-c", alone, program, file.name], check=False, start_new_session=True)
    output.info(f"starting {os.path.basename(program)} to show {description}")


def run_graph_command(configuration: Configuration, words: Sequence[str], output: Output) -> bool:
    """Run the command `graph [dot [FILE [IMAGE_FORMAT]]]`. Raise Refused if the graph cannot be saved or shown."""
    kind, path, form = (*words, *("dot", "", "dot")[len(words) :])[:3]
    if len(words) > 3:
        raise usage_error(GRAPH_USAGE)
    if kind != "dot":
        raise usage_error(GRAPH_USAGE, f"graph type {kind} is not supported")
    text = configuration_as_dot(configuration)
    if path == "-" and form == "dot":
        output.write(text)
    elif path and form == "dot":
        write_file(path, text, is_secret=False)
    elif path:
        render_image_file(text, path, form)
    elif program := find_dot_viewer():
        show_in_viewer(text, program, output, "configuration graph")
    else:
        why = "it needs a window, and xdot or dotty"
        raise Refused(error("shell.graphviz", "the picture cannot be shown here", why, "crm configure graph dot FILE"))
    return True


def configuration_as_dot(configuration: Configuration) -> str:
    root = configuration.configuration
    lines = [
        "digraph G {",
        f"\tgraph [{_format_attributes({**_FONT, 'compound': 'true'})}];",
        f"\tnode [{_format_attributes(_FONT)}];",
    ]
    lines.append(f"\tedge [{_format_attributes(_FONT)}];")
    names = configuration.node_names()
    lines += [f"\t{_quoted('node ' + name)} [{_format_attributes({'label': name, **_NODE_STYLE})}];" for name in names]
    if names:
        lines.append("\t{ rank=source; " + " ".join(f"{_quoted('node ' + name)};" for name in names) + " }")
    for resource in root.iterfind("resources/*"):
        if isinstance(resource.tag, str):
            lines += [f"\t{line}" for line in _draw_resource(configuration, resource)]
    for constraint in root.iterfind("constraints/*"):
        lines += [f"\t{line}" for line in _draw_constraint(configuration, constraint)]
    return "\n".join([*lines, "}", ""])


def _quoted(text: str) -> str:
    escaped = text.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")
    return f'"{escaped}"'


def _format_attributes(attributes: Attributes) -> str:
    return ", ".join(f"{name}={_quoted(value)}" for name, value in attributes.items())


def _draw_resource(configuration: Configuration, element: etree._Element, enclosing_tag: str = "") -> Iterator[str]:
    """Yield the dot statements for one resource. `enclosing_tag` is the tag of the enclosing clone or bundle, if any."""
    ident = element.get("id", "")
    if element.tag in ("primitive", "template"):
        yield from _draw_primitive(configuration, element, enclosing_tag)
    elif element.tag == "group":
        members = [child for child in element if child.tag in _CHILD_RESOURCE_TAGS]
        frame = {
            "label": f"{enclosing_tag}:{ident}" if enclosing_tag else ident,
            **_GROUP_FRAME_STYLE,
            "color": _CLONE_COLOURS.get(enclosing_tag, _GROUP_FRAME_STYLE["color"]),
        }
        yield f"subgraph {_quoted('cluster_' + ident)} {{"
        yield f"\tgraph [{_format_attributes(frame)}];"
        yield from (f"\t{line}" for member in members for line in _draw_resource(configuration, member))
        if len(members) > 1 and element.get("ordered", "true") == "true":
            yield "\t" + " -> ".join(_quoted(member.get("id", "")) for member in members) + ";"
        yield "}"
    else:
        for child in element:
            if child.tag in _CHILD_RESOURCE_TAGS:
                yield from _draw_resource(configuration, child, str(element.tag))


def _draw_primitive(configuration: Configuration, element: etree._Element, enclosing_tag: str) -> Iterator[str]:
    ident, template = element.get("id", ""), element.get("template", "")
    base = configuration.find(template) if template else None
    source = element if base is None else base.element
    standard, kind = source.get("class", ""), source.get("type", "")
    look = dict(_TEMPLATE_STYLE if element.tag == "template" else _PRIMITIVE_STYLE)
    if standard == "stonith":
        look.update(_FENCING_STYLE)
    if enclosing_tag:
        look["color"] = _CLONE_COLOURS.get(enclosing_tag, look["color"])
    agent = kind if standard in ("ocf", "stonith") else f"{standard}:{kind}"
    title = f"{enclosing_tag}:{ident}" if enclosing_tag else ident
    yield f"{_quoted(ident)} [{_format_attributes({'label': f'{title}{_LINE_BREAK}{agent}', **look})}];"
    if template:
        yield f"{_quoted(template)} -> {_quoted(ident)} [{_format_attributes(_TEMPLATE_EDGE_STYLE)}];"


def _draw_constraint(configuration: Configuration, element: etree._Element) -> Iterator[str]:
    if element.tag == "rsc_location":
        node, score = _node_and_score(element)
        for resource in _constrained_resources(element, "rsc"):
            if node:
                yield _edge_statement(configuration, "node " + node, resource, {**_LOCATION_EDGE_STYLE, "label": score})
    elif element.tag == "rsc_order":
        kind = element.get("kind") or element.get("score") or ""
        label = {} if kind in ("", "Mandatory", "INFINITY") else {"label": kind}
        for first, then in _linked_resource_pairs(element, "first", "then"):
            yield _edge_statement(configuration, first, then, label)
    elif element.tag == "rsc_colocation":
        score = element.get("score") or element.get("node-attribute") or ""
        for first, then in _linked_resource_pairs(element, "rsc", "with-rsc"):
            yield _edge_statement(configuration, first, then, {**_COLOCATION_EDGE_STYLE, "label": score})


def _node_and_score(location: etree._Element) -> tuple[str, str]:
    """Return the node and score of a location constraint, or empty strings unless it names exactly one node."""
    if location.get("node"):
        return location.get("node", ""), location.get("score", "")
    rules = location.findall("rule")
    expressions = rules[0].findall("*") if len(rules) == 1 else []
    if len(expressions) != 1 or expressions[0].get("attribute") != "#uname" or expressions[0].get("operation") != "eq":
        return "", ""
    return expressions[0].get("value", ""), rules[0].get("score") or rules[0].get("score-attribute") or ""


def _constrained_resources(element: etree._Element, attribute: str) -> list[str]:
    if element.get(attribute):
        return [element.get(attribute, "")]
    return [str(ref.get("id")) for ref in element.iterfind("resource_set/resource_ref")]


def _linked_resource_pairs(element: etree._Element, first_attribute: str, then_attribute: str) -> Iterator[tuple[str, str]]:
    """Yield the pairs of resources that a constraint links.

    For resource sets, these are the neighbours within a sequential set, and the pairs between consecutive sets.
    """
    sets = [
        (found.get("sequential", "true") == "true", [str(ref.get("id")) for ref in found.iterfind("resource_ref")])
        for found in element.iterfind("resource_set")
    ]
    if not sets:
        yield element.get(first_attribute, ""), element.get(then_attribute, "")
    before: list[str] = []
    for is_sequential, members in sets:
        if not members:
            continue
        entry, end = (members[:1], members[-1:]) if is_sequential else (members, members)
        yield from ((a, b) for a in before for b in entry)
        if is_sequential:
            yield from pairwise(members)
        before = end


def _edge_statement(configuration: Configuration, first: str, then: str, attributes: Attributes) -> str:
    """Return the dot statement for an edge to the resource `then` from `first`, which is a resource or a cluster node.

    An edge to a group ends at the frame around the group.
    """
    words = dict(attributes)
    ends = []
    for ident, name, last in ((first, "ltail", True), (then, "lhead", False)):
        element = None if ident.startswith("node ") else configuration.find_resource(ident)
        leaves = [] if element is None else [leaf.get("id", "") for leaf in element.iter("primitive")]
        ends.append((leaves[-1] if last else leaves[0]) if leaves else ident)
        group = None if element is None else element if element.tag == "group" else element.find(".//group")
        if group is not None:
            words[name] = f"cluster_{group.get('id')}"
    return f"{_quoted(ends[0])} -> {_quoted(ends[1])}" + (f" [{_format_attributes(words)}];" if words else ";")
