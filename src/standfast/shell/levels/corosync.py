"""`crm corosync`: the cluster layer in the words of Corosync's tools, and corosync.conf, which is the same file on all nodes."""

from __future__ import annotations

import contextlib
import os
import shlex
import shutil
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from standfast.base.report import Refused, error
from standfast.client.daemon_connection import Connection
from standfast.client.local_files import CONFIG_FILE
from standfast.config.cluster_config import LINKS_MAX, ClusterConfig, Section, read_tree
from standfast.config.corosync_conf_edit import CONFIRM_S_MAX, set_value, with_node, without_node
from standfast.config.known_keys import SECTIONS
from standfast.config.nodelist import is_name
from standfast.shell.command_context import run_tool
from standfast.shell.command_table import Call, Level, command, one, usage_refused
from standfast.shell.editing.configuration_files import run_editor
from standfast.shell.hosts import other_nodes
from standfast.shell.hosts.other_nodes import chosen_nodes, run_everywhere
from standfast.shell.preferences import Preferences
from standfast.shell.shell_output import unreadable, unwritable

if TYPE_CHECKING:
    from standfast.shell.running_cluster import RunningCluster


CONFIG_FILE_BYTES_MAX = 1 << 20
_ADD_NODE = "add-node NAME ADDRESS [ADDRESS...]"  # or ADDRESS NAME, as crmsh has it
_TOOLS = {
    "ring": ("corosync_cfgtool", "-s"),
    "quorum": ("corosync_quorumtool", "-s"),
    "qdevice": ("corosync_qdevice_tool", "-sv"),
    "cpg": ("corosync_cpgtool",),
}
_STATUS = "status [ring|quorum|qdevice|qnetd|cpg]"


def configured_cluster() -> ClusterConfig:
    """This host's corosync.conf as typed values. Raises Refused, OSError."""
    with open(CONFIG_FILE, "rb") as file:
        return parse_text(file.read(CONFIG_FILE_BYTES_MAX))


def parse_text(text: bytes | str) -> ClusterConfig:
    """A corosync.conf; instead of looking names up, each gets an address that no host has. Raises Refused with every error."""
    from standfast.config.parse_corosync_conf import parse_config

    addresses: dict[str, str] = {}

    def resolve(name: str, _version: str) -> str | None:
        return addresses.setdefault(name, f"0.0.0.{len(addresses) + 1}")

    return parse_config(text.encode() if isinstance(text, str) else text, CONFIG_FILE, resolve)


def corosync_conf() -> str:
    """The text of this host's corosync.conf. Raises Refused."""
    try:
        with open(CONFIG_FILE, encoding="utf-8", errors="replace") as file:
            return file.read(CONFIG_FILE_BYTES_MAX)
    except FileNotFoundError:
        remedy = "crm cluster init creates one, crm cluster join joins one"
        raise Refused(error("cluster.none", "this host belongs to no cluster", f"there is no {CONFIG_FILE}", remedy)) from None
    except OSError as fault:
        raise unreadable(CONFIG_FILE, fault) from fault


def store(text: str) -> None:
    """Replace this host's corosync.conf: all of it, or none. Raises Refused."""
    try:
        with open(f"{CONFIG_FILE}.new", "w", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            os.fsync(file.fileno())
        shutil.copymode(CONFIG_FILE, file.name)
        os.replace(f"{CONFIG_FILE}.new", CONFIG_FILE)
    except OSError as fault:
        raise unwritable(CONFIG_FILE, fault) from fault


def refuse_bare_host() -> None:
    """Raises Refused where this host belongs to no cluster: else somebody would be told to start what is not there."""
    if not other_nodes.is_engine_running():
        corosync_conf()


def _values_at(text: str, path: str) -> list[str]:
    """All values of a key, such as `nodelist.node.ring0_addr` or `nodelist.node[1].name`, in the order of the file."""
    *steps, key = path.split(".")
    sections = [_tree(text)]
    for step in steps:
        name, _, number = step.rstrip("]").partition("[")
        found = [inner for section in sections for inner in section.sections(name)]
        sections = found if not number else found[int(number) :][:1] if number.isdecimal() else []
    return [item.value for section in sections for item in section.pairs() if item.key == key]


def id_of(cluster: RunningCluster, name: str) -> str:
    """The id of a node, by the name that the cluster knows: corosync.conf need not have names. Anything else stays as it is."""
    with contextlib.suppress(Refused):
        for node in cluster.status()["situation"]["nodes"]:
            if node["name"] == name:
                return str(node["id"])
    return name


def is_two_node() -> bool:
    """Whether this host's corosync.conf has quorum.two_node. A file that is not there, or not right, says no: it has tools of its
    own (standfast config check)."""
    try:
        return configured_cluster().quorum.two_node
    except (OSError, Refused):
        return False


def has_third_vote() -> bool:
    """Whether this host's corosync.conf has a device that decides between two nodes."""
    try:
        device = configured_cluster().quorum.device
    except (OSError, Refused):
        return False
    return device is not None and device.is_asked


class CorosyncLevel(Level):
    """With our own engine running, a change of corosync.conf reaches all members; otherwise only this host."""

    name = "corosync"
    levels = (("corosync link", "the networks between the nodes: show, add, update, remove"),)

    @command(_STATUS, "show links, quorum, the quorum device, its server, or groups of processes", completes=("corosync_status",))
    def do_status(self, call: Call) -> bool:
        """corosync-cfgtool -s, corosync-quorumtool -s, corosync-qdevice-tool -sv, corosync-qnetd-tool -lv there, or
        corosync-cpgtool."""
        kind = call.words[0] if call.words else "ring"
        if kind == "qnetd" and len(call.words) == 1:
            return self._show_qnetd()
        if kind not in _TOOLS or len(call.words) > 1:
            raise Refused(error("shell.usage", f"unknown status {' '.join(call.words)!r}", "", f"usage: {_STATUS}"))
        return run_tool(*_TOOLS[kind]) in (0, 2)

    def _show_qnetd(self) -> bool:
        """What the server of the third vote knows of this cluster, by ssh."""
        text = corosync_conf()
        hosts, names = _values_at(text, "quorum.device.net.host"), _values_at(text, "totem.cluster_name")
        if not hosts:
            raise Refused(error("config.no-device", "corosync.conf names no server for a third vote", "", "docs/third-vote.md"))
        command_there = f"corosync-qnetd-tool -lv -c {shlex.quote(''.join(names[-1:]))}"
        (done,) = run_everywhere((hosts[-1],), "", command_there)
        if done.code:
            remedy = f"ssh {done.node} {command_there}"
            raise Refused(error("shell.node-failed", f"{done.node} did not answer", done.err, remedy))
        self.output.write(done.out.decode(errors="replace"))
        return True

    @command("show", "show corosync.conf")
    def do_show(self, _call: Call) -> bool:
        self.output.write(corosync_conf())
        return True

    @command(
        "get PATH",
        "show the values of a key of corosync.conf",
        completes=("corosync_path",),
        takes=one("a path such as totem.token"),
    )
    def do_get(self, call: Call) -> bool:
        """`get totem.token`, `get nodelist.node.ring0_addr`: all that it has."""
        found = _values_at(corosync_conf(), call.words[0])
        if not found:
            section, _, name = call.words[0].rpartition(".")
            key = SECTIONS.get(section, {}).get(name)
            why = f"the default applies: {key.default}" if key is not None and key.default else ""
            raise Refused(error("config.path", f"{CONFIG_FILE} has no {call.words[0]}", why, "crm corosync show"))
        self.output.write("\n".join(found))
        return True

    @command(
        "set PATH [VALUE] [--confirm SECONDS]",
        "change a key of corosync.conf on all nodes; without a value, remove it",
        completes=("corosync_path", "none"),
    )
    def do_set(self, call: Call) -> bool:
        """Only when the file is right afterwards. Comments and order stay. --confirm: the file before it comes back by itself."""
        words, confirm_s = _confirmed(self.table["set"].usage, call.words)
        if not 1 <= len(words) <= 2:
            raise usage_refused(self.table["set"].usage, "Expected a path such as totem.token")
        return self.take_over(set_value(corosync_conf(), words[0], words[1] if len(words) == 2 else None), confirm_s)

    @command("confirm", "keep the last change of corosync.conf, which was made with --confirm")
    def do_confirm(self, _call: Call) -> bool:
        """On all nodes; refused while one of them cannot be reached."""
        with Connection("engine") as engine:
            engine.call("engine.adjust", adjust="confirm", node=0, value=0)
        self.output.info("the change stays")
        return True

    @command(_ADD_NODE, "add a node to the nodelist of all nodes, with its address on each link")
    def do_add_node(self, call: Call) -> bool:
        """Before the node starts. (`crm cluster join` does this by itself, and needs no key to be copied.)"""
        if len(call.words) < 2:
            raise usage_refused(_ADD_NODE, "Expected a name and an address")
        name, address, *further = call.words
        if is_name(address) and not is_name(name):
            name, address = address, name
        text = corosync_conf()
        done = self.take_over(with_node(text, parse_text(text), name, address, further))
        self.output.info(f"copy authkey and corosync.conf to {name}, then start it there")
        return done

    @command(
        "del-node NODE",
        "remove a node that is down from the nodelist of all nodes",
        completes=("node",),
        destructive=True,
        takes=one("a node"),
    )
    def do_del_node(self, call: Call) -> bool:
        """`crm cluster remove` stops it first, and takes it out of the configuration of resources, too."""
        text = corosync_conf()
        return self.take_over(without_node(text, parse_text(text), id_of(self.cluster, call.words[0])))

    @command("edit [--confirm SECONDS]", "edit corosync.conf of all nodes with $EDITOR")
    def do_edit(self, call: Call) -> bool:
        """The files are changed only when the new text is right, and every member agrees."""
        words, confirm_s = _confirmed(self.table["edit"].usage, call.words)
        if words:
            raise usage_refused(self.table["edit"].usage)

        before = text = corosync_conf()
        with tempfile.NamedTemporaryFile("w+", suffix=".conf", prefix="corosync-", encoding="utf-8") as file:
            file.write(text)
            file.flush()
            while True:
                run_editor(file.name)
                with open(file.name, encoding="utf-8", errors="replace") as changed:
                    text = changed.read()
                if text == before:
                    return True
                try:
                    return self.take_over(text, confirm_s)
                except Refused as refused:
                    self.output.say_all(refused.reports, "corosync.edit")
                    if not self.output.ask("Edit or discard changes (yes to edit, no to discard)"):
                        return False

    @command("push [NODE...]", "copy corosync.conf of this host to all other nodes, or to some", completes=("node",))
    def do_push(self, call: Call) -> bool:
        """By scp; `reload` makes them follow it."""
        return other_nodes.copy_file(self.session, CONFIG_FILE, call.words)

    @command("pull NODE", "copy corosync.conf from another node", completes=("node",), takes=one("a node"))
    def do_pull(self, call: Call) -> bool:
        nodes, local = chosen_nodes(self.cluster, call.words)
        (done,) = run_everywhere(nodes, local, f"cat {shlex.quote(CONFIG_FILE)}")
        return other_nodes.tell(self.session, [done]) if done.code else self.take_over(done.out.decode(errors="replace"))

    @command("diff [--checksum] [NODE...]", "show how corosync.conf differs between the nodes", completes=("node",))
    def do_diff(self, call: Call) -> bool:
        """Against that of this host. Our own engine brings the files; with another one it takes ssh."""
        if configured_cluster().own.engine == "embedded" and other_nodes.is_engine_running():
            return other_nodes.compare_everywhere(self.session, CONFIG_FILE, corosync_conf(), call.words)
        return other_nodes.file_differences(self.session, CONFIG_FILE, call.words)

    @command("log", "show the log of the cluster layer")
    def do_log(self, _call: Call) -> bool:
        """logging.logfile where there is one, otherwise the journal."""
        files = _values_at(corosync_conf(), "logging.logfile")
        pager = shlex.split(os.environ.get("PAGER") or Preferences().get("pager")) if self.output.is_interactive else ["cat"]
        argv = [*pager, files[-1]] if files else ["journalctl", "-u", "standfast*"]
        try:
            return subprocess.call(argv) == 0
        except OSError as fault:
            raise Refused(error("shell.log", f"{argv[0]} cannot be run", fault.strerror or str(fault))) from fault

    def take_over(self, text: str, confirm_s: int = 0) -> bool:
        """Take over a text that reads without errors: on all members, or where our own engine does not run, on this host. Raises
        Refused with all that is wrong."""
        config = parse_text(text)
        self._warn(config)
        if config.own.engine == "embedded" and other_nodes.is_engine_running():
            other_nodes.replace_everywhere(self.session, text, confirm_s)
            return True
        if confirm_s:
            what = "only a running cluster can roll a change back"
            raise Refused(error("config.not-confirmable", what, "", "leave --confirm out"))
        store(text)
        self.output.info("changed on this host only: crm corosync push copies it, crm corosync reload applies it")
        return True

    def _warn(self, config: ClusterConfig) -> None:
        """Of words that nobody knows and that were not in the file before: probably mistyped."""
        before = []
        with contextlib.suppress(Refused, OSError):
            before = [notice.what for notice in configured_cluster().notices]
        for notice in config.notices:
            if notice.code in ("config.unknown-key", "config.unknown-section") and notice.what not in before:
                self.output.warn(notice.what, notice.remedy)

    @command("reload", "make corosync read its configuration again")
    def do_reload(self, _call: Call) -> bool:
        return run_tool("corosync_cfgtool", "-R") == 0


def _confirmed(usage: str, words: Sequence[str]) -> tuple[list[str], int]:
    """The words without `--confirm SECONDS`, and the seconds (0: not given)."""
    if "--confirm" not in words:
        return list(words), 0
    at = words.index("--confirm")
    seconds = words[at + 1] if at + 1 < len(words) else ""
    if not seconds.isdecimal() or not 0 < int(seconds) <= CONFIRM_S_MAX:
        raise usage_refused(usage, f"Expected 1 to {CONFIRM_S_MAX} seconds after --confirm")
    return [*words[:at], *words[at + 2 :]], int(seconds)


# ---- link ------------------------------------------------------------------------------------------------------------


class LinkLevel(Level):
    """The networks between the nodes, in the words of crmsh 5. A new number of links counts from each node's restart, all else
    at once."""

    name = "link"

    @command("show", "show the links: the address of each node, and what is set")
    def do_show(self, _call: Call) -> bool:
        """As corosync.conf has them; `crm corosync status` says which work."""
        text = corosync_conf()
        self.output.write(_links_text(text, self._names(text)))
        return True

    @command("add NODE=ADDRESS... [options NAME=VALUE...]", "add a link, on which each node has an address", completes=("none",))
    def do_add(self, call: Call) -> bool:
        """`add n1=10.0.0.1 n2=10.0.0.2 options knet_link_priority=2`."""
        text = corosync_conf()
        return self._take_over(_with_link(text, self._names(text), call.words))

    @command(
        "update LINK [NODE=ADDRESS...] [options NAME=[VALUE]...]",
        "change addresses or options of a link; an empty value removes an option",
        completes=("none",),
    )
    def do_update(self, call: Call) -> bool:
        """What is not named stays."""
        if len(call.words) < 2:
            raise usage_refused(self.table["update"].usage)
        text = corosync_conf()
        names, link = self._names(text), _known(text, call.words[0])
        addresses, options = _given(call.words[1:])
        return self._take_over(_with_options(_with_addresses(text, names, link, addresses), link, options))

    @command("remove LINK", "remove a link", completes=("none",), destructive=True, takes=one("the number of a link"))
    def do_remove(self, call: Call) -> bool:
        return self._take_over(_without_link(corosync_conf(), call.words[0]))

    def _names(self, text: str) -> list[_NodeName]:
        """Where corosync.conf has no names, the running cluster knows them."""
        known: dict[str, str] = {}
        with contextlib.suppress(Refused):
            known = {str(node["id"]): str(node["name"]) for node in self.cluster.status()["situation"]["nodes"]}
        nodes = parse_text(text).nodelist
        return [_NodeName(node.id, node.name or known.get(str(node.id), str(node.id))) for node in nodes]

    def _take_over(self, text: str) -> bool:
        return CorosyncLevel(self.session).take_over(text)


class _NodeName(NamedTuple):
    """How a node of the nodelist is called. They come in its order."""

    ident: int
    name: str


def _links_text(text: str, names: Sequence[_NodeName]) -> str:
    """Each link with the address of each node, and what is set for it."""
    tree = _tree(text)
    nodes = list(zip(names, map(_pairs, _nodes(tree)), strict=True))
    lines = []
    for link in _links(tree):
        lines += [f"Link {link}:", "  Node addresses:"]
        lines += [f"    Node {node.ident}: {node.name}\t{pairs.get(_key(link), '-')}" for node, pairs in nodes]
        options = {name: value for name, value in _options(tree, link).items() if name != "linknumber"}
        lines += ["", "  Options:", *(f"    {name}:\t{value}" for name, value in options.items()), ""]
    return "\n".join(lines).rstrip()


def _with_link(text: str, names: Sequence[_NodeName], words: Sequence[str]) -> str:
    """The text with one more link, by `NODE=ADDRESS... [options NAME=VALUE...]`. Raises Refused."""
    addresses, options = _given(words)
    links = _links(_tree(text))
    missing = [node.name for node in names if not addresses.keys() & {node.name, str(node.ident)}]
    if missing:
        what = f"the address of {', '.join(missing)} on the new link is missing"
        raise Refused(error("config.link", what, "a link connects all nodes"))
    free = [number for number in range(LINKS_MAX) if number not in links]
    if not free:
        raise Refused(error("config.link", f"there are already {LINKS_MAX} links", "that is the maximum"))
    return _with_options(_with_addresses(text, names, free[0], addresses), free[0], options)


def _without_link(text: str, number: str) -> str:
    """The text without a link. Raises Refused."""
    link = _known(text, number)
    if _links(_tree(text)) == [link]:
        raise Refused(error("config.link", f"link {link} is the only one", "without it the nodes could not talk"))
    for position in range(len(_nodes(_tree(text)))):
        text = set_value(text, f"nodelist.node[{position}].{_key(link)}", None)
    lines = text.split("\n")
    for interface in reversed(_interfaces(_tree(text))):
        if _pairs(interface).get("linknumber", "0") == str(link):
            del lines[interface.line - 1 : interface.end_line]
    return "\n".join(lines)


def _tree(text: str) -> Section:
    return read_tree(text, CONFIG_FILE)[0]


def _nodes(tree: Section) -> list[Section]:
    return [node for nodelist in tree.sections("nodelist") for node in nodelist.sections("node")]


def _interfaces(tree: Section) -> list[Section]:
    return [interface for totem in tree.sections("totem") for interface in totem.sections("interface")]


def _pairs(section: Section) -> dict[str, str]:
    return {item.key: item.value for item in section.pairs()}


def _key(link: int) -> str:
    return f"ring{link}_addr"


def _links(tree: Section) -> list[int]:
    return [link for link in range(LINKS_MAX) if any(_key(link) in _pairs(node) for node in _nodes(tree))]


def _options(tree: Section, link: int) -> Mapping[str, str]:
    found = (_pairs(interface) for interface in _interfaces(tree))
    return next((pairs for pairs in found if pairs.get("linknumber", "0") == str(link)), {})


def _given(words: Sequence[str]) -> tuple[dict[str, str], dict[str, str]]:
    """NODE=ADDRESS... and, behind the word `options`, NAME=VALUE... ."""
    at = words.index("options") if "options" in words else len(words)
    pairs = [word.partition("=") for word in (*words[:at], *words[at + 1 :])]
    wrong = [word for word, (name, sign, _) in zip((*words[:at], *words[at + 1 :]), pairs, strict=True) if not name or not sign]
    if wrong or not pairs:
        what = f"{wrong[0]!r} is not a pair" if wrong else "nothing was given"
        raise Refused(error("config.link", what, "", "write NODE=ADDRESS... options NAME=VALUE..."))
    return {name: value for name, _, value in pairs[:at]}, {name: value for name, _, value in pairs[at:]}


def _known(text: str, number: str) -> int:
    links = _links(_tree(text))
    if number not in map(str, links):
        raise Refused(error("config.link", f"there is no link {number}", "", f"there is {', '.join(map(str, links)) or 'none'}"))
    return int(number)


def _with_addresses(text: str, names: Sequence[_NodeName], link: int, addresses: Mapping[str, str]) -> str:
    positions = {word: position for position, node in enumerate(names) for word in (str(node.ident), node.name)}
    for name, address in addresses.items():
        if name not in positions:
            known = ", ".join(node.name for node in names)
            raise Refused(error("config.no-node", f"the nodelist has no node {name}", "", f"it has {known}"))
        text = set_value(text, f"nodelist.node[{positions[name]}].{_key(link)}", address)
    return text


def _with_options(text: str, link: int, options: Mapping[str, str]) -> str:
    """An empty value takes the option out."""
    for name, value in options.items():
        numbers = [_pairs(interface).get("linknumber", "0") for interface in _interfaces(_tree(text))]
        if str(link) not in numbers:
            text = set_value(text, f"totem.interface[{len(numbers)}].linknumber", str(link))
            numbers.append(str(link))
        text = set_value(text, f"totem.interface[{numbers.index(str(link))}].{name}", value or None)
    return text
