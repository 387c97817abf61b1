"""Edits the text of corosync.conf, and determines which changes a running cluster can apply without a restart.

Edits preserve comments and all other text. They do not validate the result, so the caller must parse it again. Adding or
removing a node also adjusts two_node and expected_votes. engine/embedded/cluster_reload.py decides when a change is applied.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Sequence
from dataclasses import fields, replace
from ipaddress import ip_address, ip_interface
from typing import Any

from standfast.base.exit_codes import EXIT_CONFIG
from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, error
from standfast.config.cluster_config import LINE_BYTES_MAX, ClusterConfig, KeyValueLine, NodeConfig, Section, parse_section_tree
from standfast.config.corosync_timers import COROSYNC_PONG_COUNT

_KEY_PATH_COMPONENT_PATTERN = re.compile(r"(?P<name>[A-Za-z0-9_]+)(?:\[(?P<number>[0-9]{1,3})\])?")


def set_value(text: str, path: str, value: str | None) -> str:
    """Return `text` with the key at `path` set to `value`, or removed if `value` is None.

    `path` is `section.key`. Repeated sections are indexed from 0, as in `nodelist.node[1].name`. If only the innermost section
    is missing, it is appended to its parent. Raise Refused if the path, the value or the existing text is invalid.
    """
    tree, faults = parse_section_tree(text, "corosync.conf")
    if faults:
        raise Refused(*faults, exit_code=EXIT_CONFIG)

    *steps, key = path.split(".")
    if not _KEY_PATH_COMPONENT_PATTERN.fullmatch(key):
        raise Refused(error("config.path", f"{path} is not a path to a key", "", "for example, totem.token"))
    if value is not None and (
        any(char < " " or char in "{\x7f" for char in value) or len(f"{key}: {value}".encode()) > LINE_BYTES_MAX - 16
    ):
        raise Refused(error("config.value", f"{path} cannot be {value[:60]!r}", "a value must be one short line without braces"))

    section, missing = _find_section(tree, steps, path)
    lines = text.split("\n")
    if missing is None and (found := [item for item in section.pairs() if item.key == key]):
        return "\n".join(_replace_key_lines(lines, found, value))
    if value is None:
        return text
    new = [f"{key}: {value}"] if missing is None else [f"{missing} {{", f"  {key}: {value}", "}"]
    at = section.end_line - 1 if section.name else len(lines) - (not lines[-1])
    return "\n".join([*lines[:at], *(_section_indentation(section, lines) + line for line in new), *lines[at:]])


def _find_section(tree: Section, section_names: list[str], path: str) -> tuple[Section, str | None]:
    """Find the corosync.conf section at the path `section_names`, outermost name first, and return (section, None).

    If only the innermost section is missing, return (its parent section, the missing name), so that the caller can create it.
    """
    section = tree
    for depth, step in enumerate(section_names):
        match = _KEY_PATH_COMPONENT_PATTERN.fullmatch(step)
        if match is None:
            remedy = "for example, nodelist.node[0].name"
            raise Refused(error("config.path", f"{path} is not a path to a key", repr(step), remedy))
        name, number = match["name"], match["number"]
        found = section.sections(name)
        if number is None and len(found) > 1:
            raise Refused(error("config.path", f"{name} occurs {len(found)} times", "", f"say which: {name}[0]"))
        position = int(number or 0)
        if position < len(found):
            section = found[position]
        elif position == len(found) and depth == len(section_names) - 1:
            return section, name
        else:
            raise Refused(error("config.path", f"there is no {step} in {section.name or 'the file'}", path))

    return section, None


def _replace_key_lines(lines: list[str], key_lines: list[KeyValueLine], value: str | None) -> list[str]:
    """Return `lines` with the key's last occurrence set to `value` and all earlier occurrences removed."""
    drop = {item.line - 1 for item in key_lines[:-1]}
    last = key_lines[-1]
    if value is None:
        drop.add(last.line - 1)
    else:
        line = lines[last.line - 1]
        end = "\r" if line.endswith("\r") else ""
        head = line[: last.value_column - 1].rstrip("\r")
        lines[last.line - 1] = head + ("" if head.endswith((" ", "\t")) else " ") + value + end
    return [line for at, line in enumerate(lines) if at not in drop]


def _section_indentation(section: Section, lines: list[str]) -> str:
    """Return the indentation of the section's first item or, if it is empty, two spaces more than its header."""
    for item in section.items:
        line = lines[item.line - 1]
        return line[: len(line) - len(line.lstrip(" \t"))]
    if not section.name:
        return ""
    own = lines[section.line - 1]
    return own[: len(own) - len(own.lstrip(" \t"))] + "  "


KILL_REASON_NODE_REMOVED = 1
"""The value in the engine's `kill` request which tells a node that it is being removed from the cluster.

On this value, the node moves its authkey and configuration aside.
engine/embedded/operator_requests.py handles the request.
"""

_NODE_NAME_PATTERN = re.compile(r"[A-Za-z0-9._-]{1,253}")


WITNESS_NODE_ID = 1000
"""The id of a witness, which leaves room below it for the nodes that join later (config/nodelist.py)."""


def why_no_witness_can_join(config: ClusterConfig) -> Report | None:
    """Return the reason why this cluster cannot take a witness, or None if it can."""
    if witness := next((node for node in config.nodelist if node.is_witness), None):
        remedy = f"to get another, first run: crm cluster remove {quoted(witness.name or str(witness.id))}"
        return error("config.witness", f"the cluster already has the witness {witness.name}", "", remedy)
    if config.quorum.device is not None:
        return error(
            "config.witness", "the cluster already has a third vote", "", "remove quorum.device first: crm corosync edit"
        )
    if config.own.engine != "embedded" or not config.quorum.provider:
        return error("config.witness", "a witness needs the embedded engine, and a quorum provider", "", "docs/engines.md")
    if len(config.nodelist) < 2:
        return error("config.witness", "a witness needs two nodes to decide between", "", "add the second node first")
    return None


def with_node_added(
    text: str,
    config: ClusterConfig,
    name: str,
    address: str,
    link_addresses: Sequence[str],
    *,
    is_witness: bool = False,
    source_by_address: Sequence[tuple[str, str]] = (),
) -> str:
    """Return the corosync.conf `text` with a node added to the nodelist. `config` is the parsed form of `text`.

    `address` is the new node's address on the first link. Its addresses on further links are picked from `link_addresses`,
    which lists all its addresses with prefix lengths. Raise Refused if the name or address is invalid or in use.
    A witness gets only the first link.
    """
    if is_witness and (obstacle := why_no_witness_can_join(config)):
        raise Refused(obstacle)
    taken = next((node for node in config.nodelist if name in (node.name, str(node.id))), None)
    if taken is not None:
        remedy = f"give the new host another name (hostnamectl), or let it replace {name}: crm cluster join --replace"
        why = f"it is at {', '.join(place for _, place in taken.addresses)}"
        raise Refused(error("config.name-taken", f"the cluster already has a node {name}", why, remedy))
    if not _NODE_NAME_PATTERN.fullmatch(name):
        raise Refused(error("config.node-name", f"{name[:60]!r} cannot be a node's name", "", "letters, digits, . and -"))

    holder = next((node for node in config.nodelist if address in dict(node.addresses).values()), None)
    if holder is not None:
        what, known = f"the cluster already has a node with the address {address}", holder.name or str(holder.id)
        remedy = (
            f"give this host its own, or if {known} is gone for good: "
            f"crm cluster remove {quoted(known)} on another node, then retry"
        )
        raise Refused(error("config.address-taken", what, known, remedy))

    section = f"nodelist.node[{len(config.nodelist)}]"
    for link, place in _new_node_addresses(config, address, link_addresses, source_by_address, is_witness=is_witness):
        text = set_value(text, f"{section}.ring{link}_addr", place)
    text = set_value(text, f"{section}.name", name)
    next_id = max(node.id for node in config.nodelist if not node.is_witness) + 1
    if is_witness:
        text = set_value(
            text, f"{section}.nodeid", str(WITNESS_NODE_ID if next_id < WITNESS_NODE_ID else next_id + WITNESS_NODE_ID)
        )
        text = set_value(text, f"{section}.witness", "yes")
    elif has_explicit_node_ids(text) or ":" in address:
        text = set_value(text, f"{section}.nodeid", str(next_id))
    return _adjust_quorum_settings(text, config, nodes=1, votes=1)


def with_replaced_node(
    text: str,
    config: ClusterConfig,
    name: str,
    address: str,
    link_addresses: Sequence[str],
    *,
    is_witness: bool = False,
    source_by_address: Sequence[tuple[str, str]] = (),
) -> str:
    """Return `text` with the node `name` replaced by a new host that keeps its id. Raise Refused if there is no such node.

    If the nodelist has no names, the node is identified by `address`.
    """
    try:
        node = find_node(config, name)
    except Refused as refusal:
        if any(node.name for node in config.nodelist):
            report = refusal.reports[0]
            remedy = "give this host the lost one's name, or: crm cluster remove NAME on another node, and no --replace"
            raise Refused(report._replace(why=report.remedy, remedy=remedy)) from refusal
        node = find_node(config, address)
    if node.is_witness != is_witness:
        what = f"{name} is {'a' if node.is_witness else 'no'} witness, so this token cannot replace it"
        raise Refused(error("config.witness", what, "", f"crm cluster remove {quoted(name)} on a member, then invite again"))
    places = _new_node_addresses(config, address, link_addresses, source_by_address, is_witness=is_witness)
    if node.name == name and dict(node.addresses) == dict(places):
        return text  # The replacement is the same host after a reinstallation, so the nodelist does not change.
    for link, place in places:
        text = set_value(text, f"nodelist.node[{node.position}].ring{link}_addr", place)
    if not has_explicit_node_ids(text):
        text = set_value(text, f"nodelist.node[{node.position}].nodeid", str(node.id))
    return set_value(text, f"nodelist.node[{node.position}].name", name)


def without_node(text: str, config: ClusterConfig, name: str) -> str:
    """Return `text` with a node removed from the nodelist. Raise Refused if it is unknown or the only node."""
    node = find_node(config, name)
    if len(config.nodelist) == 1:
        raise Refused(
            error("config.last-node", f"{node.name or name} is the only node", "", "crm cluster stop shuts the cluster down")
        )
    section = _node_sections(text)[node.position]
    lines = text.split("\n")
    text = "\n".join(lines[: section.line - 1] + lines[section.end_line :])
    return _adjust_quorum_settings(text, config, nodes=-1, votes=-node.votes)


def node_section_text(text: str, node: NodeConfig) -> str:
    section = _node_sections(text)[node.position]
    return "\n".join(text.split("\n")[section.line - 1 : section.end_line])


def with_node_section(text: str, config: ClusterConfig, section: str, votes: int) -> str:
    """Return `text` with a whole `node` section, whose node has this many votes, at the end of the nodelist."""
    lines, end = text.split("\n"), _node_sections(text)[-1].end_line
    return _adjust_quorum_settings("\n".join([*lines[:end], section, *lines[end:]]), config, nodes=1, votes=votes)


def find_node(config: ClusterConfig, name: str) -> NodeConfig:
    """Return the node with this name, id or address. Raise Refused if there is none."""
    for node in config.nodelist:
        if name in (node.name, str(node.id), *dict(node.addresses).values()):
            return node
    known = ", ".join(node.name or str(node.id) for node in config.nodelist)
    raise Refused(error("config.no-node", f"the nodelist has no node {name}", "", f"it has {known}"))


def _new_node_addresses(
    config: ClusterConfig,
    address: str,
    link_addresses: Sequence[str],
    source_by_address: Sequence[tuple[str, str]],
    *,
    is_witness: bool,
) -> list[tuple[int, str]]:
    """Return (link number, address) for each link of a node that is being added.

    The first link gets `address`. Each other link gets an address from `link_addresses` that lies in the existing nodes' subnet.
    A routed link has no such subnet. It gets the new host's source address for an existing node, unless another link has that.
    """
    links = sorted({link for node in config.nodelist for link, _ in node.addresses})
    found = [(links[0], address)]
    for link in () if is_witness else links[1:]:
        theirs = [ip_address(place) for node in config.nodelist for number, place in node.addresses if number == link]
        mine = (ip_interface(text) for text in link_addresses)
        place = next((str(own.ip) for own in mine if any(other in own.network for other in theirs)), None)
        if place is None:
            sources = (str(ip_address(own)) for other, own in source_by_address if ip_address(other) in theirs)
            place = next((own for own in sources if own not in dict(found).values()), None)
        if place is None:
            remedy = "connect this host to that network first"
            raise Refused(error("config.no-link", f"this host has no address in the network of {theirs[0]}", "", remedy))
        found.append((link, place))
    return found


def _node_sections(text: str) -> list[Section]:
    return parse_section_tree(text, "corosync.conf")[0].sections("nodelist", "node")


def has_explicit_node_ids(text: str) -> bool:
    return any(item.key == "nodeid" for node in _node_sections(text) for item in node.pairs())


def with_openstack_device(text: str, config: ClusterConfig, cloud: str, network: str, address: str) -> str:
    """Return the `text` of a plain pair with Neutron as its third vote."""
    text = set_value(set_value(text, "quorum.provider", "corosync_votequorum"), "quorum.device.model", "openstack")
    for key, value in (("cloud", cloud), ("network", network), ("address", address)):
        text = set_value(text, f"quorum.device.openstack.{key}", value)
    if config.quorum.expected_votes is not None:
        text = set_value(text, "quorum.expected_votes", "3")
    return set_value(text, "quorum.two_node", None)


def without_quorum_device(text: str, config: ClusterConfig) -> str:
    """Return the `text` of two nodes with a quorum device as that of a plain pair."""
    lines = text.split("\n")
    for section in reversed(parse_section_tree(text, "corosync.conf")[0].sections("quorum", "device")):
        del lines[section.line - 1 : section.end_line]
    text = set_value("\n".join(lines), "quorum.two_node", "1")
    return text if config.quorum.expected_votes is None else set_value(text, "quorum.expected_votes", "2")


def _adjust_quorum_settings(text: str, before: ClusterConfig, *, nodes: int, votes: int) -> str:
    """Return `text` with two_node and an explicit expected_votes adjusted for a change in the number of nodes and votes."""
    quorum = before.quorum
    if quorum.expected_votes is not None:
        text = set_value(text, "quorum.expected_votes", str(quorum.expected_votes + votes))
    is_pair = len(before.nodelist) + nodes == 2 and quorum.device is None and not quorum.auto_tie_breaker
    if is_pair == quorum.two_node or not quorum.provider:
        return text
    return set_value(text, "quorum.two_node", "1" if is_pair else None)


LIVE_RELOAD_KEYS = (
    "quorum.expected_votes",
    "standfast.silence_floor_ms",
    "totem.consensus",
    "totem.interface.knet_ping_interval",
    "totem.interface.knet_pong_count",
    "totem.token",
    "totem.token_coefficient",
)
"""The corosync.conf keys that take effect without a restart, once all members have accepted the new file.

Keys in the `logging` section do so too.
"""

NODELIST_AND_QUORUM_KEY_PREFIXES = ("nodelist.", "quorum.")
"""The prefixes of the corosync.conf keys for the nodelist and the quorum rules.

A reload applies these keys without a restart only if the change is safe for quorum (engine/embedded/cluster_reload.py).
"""

CHANGE_CONFIRM_TIMEOUT_S_MAX = 3600
"""The upper limit for `--confirm SECONDS`: the time in which the user must confirm a change of corosync.conf.

An unconfirmed change is rolled back.
"""

_QUORUM_DEVICE_PATH = "quorum.device"

_KEYS_NOT_REPORTED_AS_CHANGED = (
    "totem.config_version",
    "standfast.lease_given_ms",
    "standfast.minimum_key",
    "standfast.implied_coefficient_ms",
    "standfast.corosync_timers",
)
"""The settings that are ignored when listing what has changed in corosync.conf, because no change has to be applied for them.

`totem.config_version` only numbers the file's versions. The others are computed by the parser, and record which
keys the file sets.
"""

_PER_NODE_KEY_PREFIXES = ("logging.", "system.")
"""The prefixes of keys that may differ between nodes."""

_KEYS_NOT_COMPARED_WITH_PEERS = (
    "system.may_leave_cgroup",
    "standfast.minimum_key",
    "standfast.implied_coefficient_ms",
    "standfast.corosync_timers",
    "standfast.early_takeover",
)
"""The settings that are left out when nodes compare digests of their corosync.conf.

Earlier Standfast releases compute no digest for these settings. `setting_values_by_name` also lists the keys behind
`corosync_timers` one by one, and those are compared.
"""


def setting_values_by_name(config: ClusterConfig) -> dict[str, str]:
    """Return the repr of every setting, keyed and sorted by its dotted name.

    Nodes of different releases compare digests of these texts. The names of the configuration's classes and fields appear in
    the texts, so those names are part of the protocol.
    """
    found: dict[str, str] = {}
    parts: dict[str, Any] = {
        "totem": config.totem,
        "quorum": config.quorum,
        "standfast": config.own,
        "logging": config.logging,
        "system": config.system,
    }
    for name, part in parts.items():
        for each in fields(part):
            key = each.name if name == "standfast" else each.name.removesuffix("_ms").removesuffix("_percent")
            found[f"{name}.{key}"] = repr(getattr(part, each.name))
    # These are listed even if the file leaves them out, because peers ignore a name that only one of them reports.
    # For the same reason, they do not disturb a release that lacks them.
    timers = config.own.corosync_timers
    found["totem.consensus"] = repr(timers.consensus_ms)
    found["totem.interface.knet_ping_interval"] = repr(timers.ping_interval_ms)
    found["totem.interface.knet_pong_count"] = repr(timers.pong_count or COROSYNC_PONG_COUNT)
    for node in config.nodelist:
        for each in fields(node):
            if each.name != "is_witness" or node.is_witness:  # Earlier releases reject a nodelist with a key that they lack.
                found[f"nodelist.node {node.id}.{each.name}"] = repr(getattr(node, each.name))
    return dict(sorted(found.items()))


def setting_digests(config: ClusterConfig, *, is_whole: bool = False) -> tuple[tuple[str, int], ...]:
    """Return (name, digest) for each setting, so that nodes can compare their corosync.conf files.

    Settings that may differ between nodes are included only if `is_whole` is true. A digest is eight bytes of SHA-256, so
    secrets are not disclosed.
    """
    return tuple(
        (name, int.from_bytes(hashlib.sha256(text.encode()).digest()[:8], "big"))
        for name, text in setting_values_by_name(config).items()
        if name not in _KEYS_NOT_COMPARED_WITH_PEERS and (is_whole or not name.startswith(_PER_NODE_KEY_PREFIXES))
    )


def _adds_or_removes_device(running_config: ClusterConfig, new: ClusterConfig) -> bool:
    """Return True if the new configuration adds a quorum device to a two-node cluster, or removes one.

    Unlike other changes of the quorum device, this one is applied without a restart. The reason is that pcs turns `two_node`
    off and adds the device in a single reload. Until a restart, neither node could otherwise run alone.
    """
    used = [device for device in (running_config.quorum.device, new.quorum.device) if device is not None and device.is_usable]
    return len(new.nodelist) == 2 and len(used) == 1


def config_after_reload(running_config: ClusterConfig, new: ClusterConfig, *, is_relisted: bool = False) -> ClusterConfig:
    """Return the configuration that is in effect after a reload of corosync.conf.

    The result is `running_config`, updated with those settings from `new` that need no restart. If `is_relisted` is true, the
    nodelist and the quorum rules are taken from `new` too.
    """
    totem = replace(running_config.totem, token_ms=new.totem.token_ms, token_coefficient_ms=new.totem.token_coefficient_ms)
    own = replace(running_config.own, silence_floor_ms=new.own.silence_floor_ms, minimum_key=new.own.minimum_key)
    own = replace(own, implied_coefficient_ms=new.own.implied_coefficient_ms, corosync_timers=new.own.corosync_timers)
    quorum = replace(running_config.quorum, expected_votes=new.quorum.expected_votes)
    if is_relisted:
        quorum = (
            new.quorum
            if _adds_or_removes_device(running_config, new)
            else replace(new.quorum, device=running_config.quorum.device)
        )
    # A new link is not opened until a restart, so drop the nodes' addresses on new links.
    links = {link.number for link in running_config.totem.links}
    nodelist = new.nodelist if is_relisted else running_config.nodelist
    nodelist = tuple(replace(node, addresses=tuple(each for each in node.addresses if each[0] in links)) for node in nodelist)
    return replace(running_config, totem=totem, own=own, quorum=quorum, nodelist=nodelist, logging=new.logging)


def can_restart_one_node_at_a_time(running_config: ClusterConfig, new: ClusterConfig) -> bool:
    """Return True if a node that restarts with `new` still hears the nodes with `running_config`, and counts votes as they do."""
    links = {link.number for link in running_config.totem.links}

    def shared_settings(config: ClusterConfig) -> object:
        totem = config.totem
        nodes = {
            (node.id, node.name, node.votes, tuple(each for each in node.addresses if each[0] in links))
            for node in config.nodelist
        }
        ports = {link.number: link.port for link in totem.links if link.number in links}
        has_device = config.quorum.device is not None
        quorum = replace(config.quorum, device=None)
        return config.own.engine, totem.cluster_name, totem.key, totem.keyfile, nodes, ports, quorum, has_device

    return shared_settings(running_config) == shared_settings(new)


def changed_setting_names(
    running_config: ClusterConfig, new: ClusterConfig, *, is_relisted: bool = False
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the names of the changed settings as two tuples: those that apply immediately, and those that need a restart."""
    before, after = setting_values_by_name(running_config), setting_values_by_name(new)
    differing = (name for name in sorted({**before, **after}) if before.get(name) != after.get(name))
    names = [name for name in differing if name not in _KEYS_NOT_REPORTED_AS_CHANGED and not name.endswith(".position")]
    is_token_named = any(name in names for name in ("totem.token", "totem.token_coefficient"))
    if running_config.own.implied_coefficient_ms != new.own.implied_coefficient_ms and not is_token_named:
        names.append("totem.token_coefficient")
    links_wait = before["totem.links"] != after["totem.links"]

    def is_live(name: str) -> bool:
        if links_wait and name.endswith(".addresses"):
            return False
        if name == _QUORUM_DEVICE_PATH:
            return is_relisted and _adds_or_removes_device(running_config, new)
        return (
            name in LIVE_RELOAD_KEYS
            or name.startswith("logging.")
            or (is_relisted and name.startswith(NODELIST_AND_QUORUM_KEY_PREFIXES))
        )

    live = tuple(filter(is_live, names))
    return live, tuple(name for name in names if name not in live)


def format_key_names(names: Sequence[str]) -> str:
    """Format the changed keys for a message. All keys of an added or removed node are collapsed into one entry."""
    nodes = [name.rpartition(".")[0] for name in names if name.endswith(".id")]
    return ", ".join(dict.fromkeys(name.rpartition(".")[0] if name.rpartition(".")[0] in nodes else name for name in names))
