"""`tool.call`: the manager itself answers what agents ask of the tools in each monitor, so that no Python has to start for it.

The client (packaging/tool_client.c) sends the words of a call and prints the answer. What is not plain is refused, and after any
surprise it runs the tool in Python, be the change made or not: so only what may be done twice is done here.
The tools (tools/) define what a call means, and tests/unit/controller/test_tool_calls.py holds the two together.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import NamedTuple, cast

import msgspec
from lxml.etree import _Element as Element

from standfast.base.dataclass import dataclass
from standfast.base.exit_codes import EXIT_CONFIG, EXIT_NO_SUCH
from standfast.base.report import Refused, error
from standfast.cib import element_lookup
from standfast.cib.apply_change import query
from standfast.cib.change_format import Operation, OpKind
from standfast.cib.cib_document import Cib
from standfast.cib.merge_conflicts import stored_status
from standfast.compat.status_text_parts import ALL
from standfast.compat.status_xml import render_xml
from standfast.compat.xml_text import Place, lost_state, node_place, option_place, pair_id, status_place
from standfast.controller import status_records
from standfast.controller.pending_answers import Json
from standfast.controller.tool_requests import ApiRequest

WORDS_MAX = 32
SITUATION_BYTES_MAX = 1 << 18
"""Some 800 resources, read in 2 ms. In a larger cluster the tool itself looks for one: the manager has other work."""
RENDERED_BYTES_MAX = 1 << 16
"""Some 150 resources, written as XML in 12 ms."""
CIB_CHARS_MAX = 1 << 19
"""Of XML that is printed or read here."""
_ID = re.compile(r"[\w.-]+", re.ASCII)
"""The XML ids of attributes that are plain: in them the tools write other characters in another way."""


def _names(**keys: str) -> dict[str, str]:
    return {name: key for key, names in keys.items() for name in names.split()}


_VALUES = {
    "crm_attribute": _names(
        name="-n --name --attr-name", node="-N --node --node-uname -U --uname", lifetime="-l --lifetime", section="-t --type",
        update="-v --update --attr-value", default="-d --default", promotion="-p --promotion", set="-s --set-name",
    ),
    "crm_master": _names(
        promotion="-r --resource", node="-N --node -U --uname", lifetime="-l --lifetime", update="-v --update --attr-value"
    ),
    "attrd_updater": _names(
        name="-n --name", node="-N --node", update="-U --update -v -B --update-both", delay="-d --delay",
        lifetime="-l --lifetime -S --section",
    ),
    "crm_mon": _names(form="--output-as"),
    "cibadmin": _names(scope="-o --scope", xpath="-A --xpath"),
    "crm_node": {},
    "crm_resource": _names(resource="-r --resource"),
}  # fmt: skip
"""Options with a value: as typed -> what they are."""
_MAYBE_ALONE = {"crm_attribute": ("-p", "--promotion")}
"""Those that mean the resource of the agent that calls, where no value follows."""
_FLAGS = {
    "crm_attribute": _names(query="-G --query --get-value", delete="-D --delete --delete-attr", quiet="-q -Q --quiet"),
    "crm_master": _names(query="-G --query --get-value", delete="-D --delete --delete-attr", quiet="-q -Q --quiet"),
    "attrd_updater": _names(query="-Q --query", delete="-D --delete", quiet="-q --quiet", private="-p --private"),
    "crm_mon": _names(once="-1 --one-shot"),
    "cibadmin": _names(query="-Q --query"),
    "crm_node": _names(local="-n --name"),
    "crm_resource": _names(locate="-W --locate", quiet="-Q --quiet"),
}


@dataclass(frozen=True, slots=True)
class _Call:
    """One call of `tool`. `node` and `resource` are those of the agent that calls, "" without one; `cib` is XML that takes the
    place of the cluster's."""

    words: list[str]
    tool: str
    options: Mapping[str, str]
    node: str
    resource: str
    cib: str | None

    def option(self, key: str) -> str:
        return self.options.get(key, "")


def perform(request: ApiRequest) -> None:
    """Carry out a plain call. Raises Refused for any other."""
    words = request.fields.get("words")
    if not isinstance(words, list) or not 0 < len(words) <= WORDS_MAX or not all(isinstance(word, str) for word in words):
        raise _not_plain()
    tool = words[0]
    if tool not in _WORK:
        raise _not_plain()
    resource, cib = str(request.fields.get("resource") or ""), request.fields.get("cib")
    given = None if cib is None else str(cib)
    call = _Call(words, tool, _options(tool, words[1:], resource), str(request.fields.get("node") or ""), resource, given)
    _WORK[tool](request, call)


def _options(tool: str, words: list[str], resource: str) -> dict[str, str]:
    """Each option is given once, by its full name, and no value is empty."""
    found: dict[str, str] = {}
    rest = words[::-1]
    while rest:
        word = rest.pop()
        name, joined, value = word.partition("=") if word.startswith("--") else (word, "", "")
        key = _FLAGS[tool].get(name)
        if key is not None and not joined:
            value = "yes"
        else:
            key = _VALUES[tool].get(name)
            if not joined:
                is_alone = name in _MAYBE_ALONE.get(tool, ()) and (not rest or rest[-1].startswith("-"))
                value = resource if is_alone else rest.pop() if rest else ""
        if key is None or key in found or not value:
            raise _not_plain()
        found[key] = value
    return found


def _attribute(request: ApiRequest, call: _Call) -> None:
    """crm_attribute, and crm_master, which speaks as crm_attribute, too."""
    promoted = call.option("promotion")
    if call.tool == "crm_master":
        promoted = promoted or call.resource
    name = f"master-{promoted}" if promoted else call.option("name")
    if not name or promoted.startswith("-") or {"promotion", "name"} <= call.options.keys():
        raise _not_plain()

    section = _section(call, is_promotion=bool(promoted))
    attribute = _attribute_of(request, call, section, name)
    if "set" in call.options:
        if section != "crm_config":
            raise _not_plain()
        attribute = _in_set(attribute, call.option("set"))

    action = _action(call, "query")
    if action != "query":
        if section != "status" and (action == "delete" or call.tool == "crm_master"):
            raise _not_plain()  # they say more than a warning, or under another name
        _change(request, call, attribute, call.option("update"))
        return

    values = _values(request, attribute) or ([call.option("default")] if "default" in call.options else [])
    if not values:
        what = "Error performing operation: No such device or address"
        request.answer(**_answer(err=f"crm_attribute: {what}: {name} is not set\n", exit_code=EXIT_NO_SUCH))
        return

    before = "" if "quiet" in call.options else f"scope={section}  name={name} value="
    request.answer(**_answer(out="".join(f"{before}{value}\n" for value in values)))


def _section(call: _Call, *, is_promotion: bool) -> str:
    section, lifetime = call.option("section"), call.option("lifetime")
    if section not in {"", "crm_config", "nodes", "status"} or lifetime not in {"", "reboot", "forever"}:
        raise _not_plain()
    if section == "crm_config" or not (section or is_promotion or lifetime or "node" in call.options):
        return "crm_config"
    default = "reboot" if is_promotion or section == "status" else "forever"
    return "status" if (lifetime or default) == "reboot" else "nodes"


def _updater(request: ApiRequest, call: _Call) -> None:
    """attrd_updater."""
    action, name = _action(call, ""), call.option("name")
    if not action or not name:
        raise _not_plain()

    attribute = _attribute_of(request, call, "status", name)
    if action == "query":
        node_id = dict(attribute.place.levels[0][1])["id"]
        attribute = attribute._replace(place=status_place(attribute.node_name, node_id, "*"))

    present = _values(request, attribute)
    if action == "query":
        lines = [f'name="{name}" host="{attribute.node_name}" value="{value}"\n' for value in present]
        why = f"attrd_updater: Could not query value of {name}: attribute does not exist\n"
        request.answer(**_answer(out="".join(lines), err="" if lines else why, exit_code=0 if lines else EXIT_CONFIG))
    elif action == "update" and present[:1] == [call.option("update")]:
        request.answer(**_answer())
    elif action == "update" and call.option("delay") not in {"", "0"}:
        raise _not_plain()  # to wait for further changes takes a process
    else:
        _change(request, call, attribute, call.option("update"))


def _local_node(request: ApiRequest, call: _Call) -> None:
    """crm_node -n."""
    if "local" not in call.options:
        raise _not_plain()
    request.answer(**_answer(out=f"{call.node or request.managers.name(request.managers.local)}\n"))


class _Placed(msgspec.Struct):
    """A resource of the situation, as far as its place depends on it."""

    id: str
    kind: str
    active: bool = False
    nodes: list[str] = []
    children: list[_Placed] = []


class _Places(msgspec.Struct):
    resources: list[_Placed]


_READ_PLACES = msgspec.json.Decoder(_Places).decode


def _locate(request: ApiRequest, call: _Call) -> None:
    """crm_resource -W, for a primitive that is in no clone."""
    name = call.option("resource")
    if not name or "locate" not in call.options:
        raise _not_plain()

    def render(situation: bytes) -> Json:
        if len(situation) > SITUATION_BYTES_MAX:
            return {}
        resources = _READ_PLACES(situation).resources
        members = [child for item in resources if item.kind == "group" for child in item.children]
        found = next((item for item in (*resources, *members) if item.id == name), None)
        if found is None or found.kind != "primitive":
            return {}
        nodes = found.nodes[::-1] if found.active else []
        if "quiet" in call.options:
            return _answer(out="".join(f"{node}\n" for node in nodes))
        lines = [f"resource {name} is running on: {node}\n" for node in nodes]
        return _answer(out="".join(lines), err="" if lines else f"resource {name} is NOT running\n")

    request.plan(render, only_situation=True)


def _status(request: ApiRequest, call: _Call) -> None:
    """crm_mon -1 --output-as=xml, of the cluster or of a CIB that the agent has piped in."""
    if "once" not in call.options or call.option("form") != "xml":
        raise _not_plain()
    given = None if call.cib is None else _given(call.cib)

    def render(situation: bytes) -> Json:
        if len(situation) > RENDERED_BYTES_MAX:
            return {}
        reply = request.status(situation) if given is None else stored_status(given.root, request.out.now.wall_s)
        view = ALL if given is None else replace(ALL, daemon=False)
        return _answer(out=render_xml({**reply, "situation": msgspec.json.decode(situation)}, " ".join(call.words), view))

    request.plan(render, None if given is None else given.compact(), only_situation=True)


def _given(xml: str) -> Cib:
    """Raises Refused for XML that is no CIB, or one that has to be upgraded first."""
    if len(xml) > CIB_CHARS_MAX:
        raise _not_plain()
    cib = Cib.parse(xml.encode(), "the given CIB")
    if str(cib.root.get("validate-with")).startswith(("pacemaker-1.", "pacemaker-2.")):
        raise _not_plain()
    return cib


def _query(request: ApiRequest, call: _Call) -> None:
    """cibadmin -Q."""
    if "query" not in call.options or call.option("scope") == "all":  # the tool knows no such scope
        raise _not_plain()
    try:
        xml = query(request.cib, call.option("scope"), call.option("xpath"))
    except Refused as refused:
        if refused.exit_code != EXIT_NO_SUCH:
            raise
        why = f"Call failed: No such device or address\ncibadmin: {refused.reports[0].what}\n"
        request.answer(**_answer(err=why, exit_code=EXIT_NO_SUCH))
        return
    if len(xml) > CIB_CHARS_MAX:
        raise _not_plain()
    request.answer(**_answer(out=xml))


# ---- attributes in the CIB ------------------------------------------------------------------------------------------------


class _Attribute(NamedTuple):
    """One of a node (status: until it leaves the cluster), or of the cluster (crm_config)."""

    place: Place
    name: str
    node_name: str = ""

    @property
    def id(self) -> str:
        """The id that it has, when the tools have made it."""
        return pair_id(self.place.set_id, self.name)


def _attribute_of(request: ApiRequest, call: _Call, section: str, name: str) -> _Attribute:
    if section == "crm_config":
        return _Attribute(option_place(section), name)
    node, node_name = _node(request, call)
    return _Attribute(node_place(node) if section == "nodes" else status_place(node_name, node), name, node_name)


def _in_set(attribute: _Attribute, set_id: str) -> _Attribute:
    """The option of that name in this set alone. MariaDB's agent keeps its place in the binary log in a set of its own."""
    usual = attribute.place
    if not _ID.fullmatch(set_id):
        raise _not_plain()
    return attribute._replace(place=Place(usual.scope, f"{usual.path}[@id='{set_id}']", usual.levels, usual.set_tag, set_id))


def _action(call: _Call, default: str) -> str:
    """What is to be done; only one thing."""
    found = [key for key in ("query", "update", "delete") if key in call.options]
    if len(found) > 1:
        raise _not_plain()
    return found[0] if found else default


def _node(request: ApiRequest, call: _Call) -> tuple[str, str]:
    """(id, name) of the node that is meant, by its exact name: of the option, the agent's, this one."""
    name = call.option("node") or call.node
    if not name:
        return str(request.managers.local), request.managers.name(request.managers.local)
    for node, known in element_lookup.nodes(request.cib.root).items():
        if known == name:
            return node, name
    raise _not_plain()


def _sets(request: ApiRequest, place: Place) -> list[Element]:
    """The sets where it may stand."""
    found = request.cib.root.xpath(place.path)
    assert isinstance(found, list)
    return cast("list[Element]", found)


def _values(request: ApiRequest, attribute: _Attribute) -> list[str]:
    """Its values, wherever it is set."""
    pairs = [pair for block in _sets(request, attribute.place) for pair in block.iterfind("nvpair")]
    return [pair.get("value", "") for pair in pairs if pair.get("name") == attribute.name]


def _is_set(request: ApiRequest, attribute: _Attribute) -> bool:
    """Raises Refused where it, or its set, has another id than the tools give."""
    sets, set_id = _sets(request, attribute.place), attribute.place.set_id
    ids = {(block.get("id"), pair.get("id")) for block in sets for pair in block if pair.get("name") == attribute.name}
    has_usual_set = not sets or set_id in [block.get("id") for block in sets]
    if not has_usual_set or not ids <= {(set_id, attribute.id)} or not _ID.fullmatch(attribute.id):
        raise _not_plain()
    return bool(ids)


def _change(request: ApiRequest, call: _Call, attribute: _Attribute, value: str) -> None:
    """Set an attribute, or with no value delete it."""
    place, client = attribute.place, "attrd_updater" if call.tool == "attrd_updater" else "crm_attribute"
    if place.scope == "status" and not call.resource and request.cib.root.xpath(lost_state(dict(place.levels[0][1])["id"])):
        raise _not_plain()  # the tool says why it would be lost
    is_set = _is_set(request, attribute)
    if value.endswith("++") or "+=" in value:
        raise _not_plain()  # twice is not once
    if value:
        operation = status_records.set_attribute(attribute.place, attribute.name, value)
    elif is_set:
        operation = Operation(OpKind.DELETE, xpath=f"{attribute.place.path}/nvpair[@id='{attribute.id}']", multiple=True)
    else:
        request.answer(**_answer())
        return
    request.change((operation,), "root", client, _answer())


def _answer(*, out: str = "", err: str = "", exit_code: int = 0) -> Json:
    """The fields in the order in which the client expects them."""
    return {"exit_code": exit_code, "out": out, "err": err}


def _not_plain() -> Refused:
    return Refused(error("tool.not-plain", "the manager does not answer this call", "", "run the tool itself"))


_WORK: dict[str, Callable[[ApiRequest, _Call], None]] = {
    "crm_attribute": _attribute,
    "crm_master": _attribute,
    "attrd_updater": _updater,
    "crm_mon": _status,
    "cibadmin": _query,
    "crm_node": _local_node,
    "crm_resource": _locate,
}
