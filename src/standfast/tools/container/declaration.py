"""Reads a container's variables and crm text, and derives the cluster's corosync.conf and configuration from them.

The variables are the options of `crm cluster init`, and the result is built with its functions. It is the same on every host.
"""

from __future__ import annotations

import hashlib
import ipaddress
import json
import re
import zlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import field, replace

from standfast.base.cib_values import is_true
from standfast.base.dataclass import dataclass
from standfast.base.renamed_options import names_of_option
from standfast.base.report import Refused, Report, error
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER, masked_text
from standfast.config.corosync_conf_edit import set_value, with_node_added
from standfast.config.nodelist import is_host_name
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.declaration_plan import DeclaredObjects
from standfast.crm_language.declaration_record import read_declaration_record
from standfast.crm_language.script_lines import parse_declared_text
from standfast.crm_language.statement_parser import Definition, parse_text
from standfast.shell.agent_lookup import providers
from standfast.shell.crmsh_options import parse_init_arguments
from standfast.shell.editing.declared_text import with_statements
from standfast.shell.hosts import create_cluster
from standfast.shell.levels.corosync import parse_conf_without_dns
from standfast.tools.container.variables import (
    CHECK_VARIABLE,
    DELETIONS_VARIABLE,
    FORCE_VARIABLE,
    NODES_VARIABLE,
    OPTION_BY_VARIABLE,
    PREFIX,
    VIP_VARIABLE,
    WITNESS_VARIABLE,
    WORDS_FOR_NONE,
    flag_of,
    unknown_variable_errors,
    value_of,
    variable_error,
)

SECRETS_FOLDER = "/run/secrets"
DIGEST_CHARACTERS = 12
SECRET_HASH_ROUNDS = 100_000
"""Everybody who may read the CIB sees the digest. Slow hashing keeps them from guessing a mounted password with it."""

_NO_SBD = "SBD must reset the whole host, so it needs Standfast's packages there"
_WHY_NOT_BY_OPTION_KEY = {
    "node": f"{NODES_VARIABLE} lists all nodes",
    **dict.fromkeys(
        ("address", "ipv6", "second-link"), f"{NODES_VARIABLE} gives each node's addresses; ADDRESS+ADDRESS makes two links"
    ),
    "multicast": "nodes use only unicast",
    **dict.fromkeys(("disk", "diskless", "watchdog"), _NO_SBD),
}
"""The options of `init` that cannot be declared, with the reason."""
_NODES_EXAMPLE = f"{NODES_VARIABLE}=10.0.0.1,10.0.0.2, with the same value on every host"
_HOST_NAME_PATTERN = re.compile(r"(?![\d.]+$)\w[\w.-]*", re.ASCII)
_ENDPOINT_WITH_MORE_WORDS_PATTERN = re.compile(r"(https?://\S*|[\w.-]+:\d+)\s", re.IGNORECASE)
_INIT_OPTION_PATTERN = re.compile(r"--([a-z][a-z-]*)( (?=[\d\"]))?")
_ANY_NETWORKS = ("0.0.0.0/0", "::/0")
_WITNESS_ID_BIT = 1 << 31


@dataclass(frozen=True, slots=True)
class DeclaredNode:
    """A node with one address for each link. Without a `name`, the node is called like its host."""

    name: str
    addresses: tuple[str, ...]
    is_witness: bool = False

    @property
    def id(self) -> int:
        """Return the node's id. It follows from the first address, so that no other change of the list renumbers the node.

        A witness must have the highest id.
        """
        address = self.addresses[0]
        is_ipv4 = not is_host_name(address) and ":" not in address
        number = int(ipaddress.IPv4Address(address)) if is_ipv4 else zlib.crc32(address.encode())
        return number | _WITNESS_ID_BIT if self.is_witness else number & ~_WITNESS_ID_BIT


@dataclass(frozen=True, slots=True)
class Declaration:
    """A declared cluster. `digest` identifies what the user wrote, so a newer image does not make it a new declaration.

    `secrets` maps (resource, parameter) to a value that was mounted for it. `initial_properties` are the cluster
    properties that `init` sets and the text does not state. They are not part of `objects`.

    `verbatim_digest` is the digest of release 0.7.0, which did not remove quotes and spaces from the variables. `doubts` are
    the errors with which a node can run, but must not change the cluster.
    """

    cluster_name: str
    nodes: tuple[DeclaredNode, ...]
    objects: DeclaredObjects
    initial_properties: Mapping[str, str]
    secrets: Mapping[tuple[str, str], str] = field(repr=False)
    digest: str
    verbatim_digest: str = ""
    allows_deletions: bool = False
    is_forced: bool = False
    doubts: tuple[Report, ...] = ()
    is_vip_empty: bool = False

    @property
    def definitions(self) -> tuple[Definition, ...]:
        return (*self.objects.implied, *self.objects.definitions)

    def implied_properties(self, present: Configuration) -> Mapping[str, str]:
        """Return those of `initial_properties` that a cluster with the configuration `present` gets.

        These properties give up safety, such as fencing, and the user has not written them. So only a new cluster gets them,
        and any other keeps its own values.
        """
        is_new = not read_declaration_record(present).in_force and present.configuration.find("resources/*") is None
        return self.initial_properties if is_new else {}

    def objects_for(self, present: Configuration) -> DeclaredObjects:
        """Return what to apply to a cluster that has the configuration `present`."""
        text = "".join(f"property {name}={value}\n" for name, value in self.implied_properties(present).items())
        return replace(self.objects, implied=(*parse_text(text, "the variables", providers), *self.objects.implied))

    def corosync_conf(self) -> str:
        """Return the text of corosync.conf, with the log on standard error. Raise Refused if the nodes are not valid."""
        try:
            return self._corosync_conf()
        except Refused as refused:  # The user has written no corosync.conf, so a position in it would mislead.
            has_witness = any(node.is_witness for node in self.nodes)
            where = f"{NODES_VARIABLE} or {WITNESS_VARIABLE}" if has_witness else NODES_VARIABLE
            raise Refused(*(report._replace(where=where, remedy=_NODES_EXAMPLE) for report in refused.reports)) from None

    def _corosync_conf(self) -> str:
        first, *others = self.nodes
        placeholders = [ipaddress.ip_interface(_ANY_NETWORKS[0])] * len(first.addresses)
        text = _with_entry(create_cluster.initial_corosync_conf(self.cluster_name, "unnamed", placeholders), 0, first)
        for node in others:
            text = with_declared_node(text, node)
        for key, value in (("to_syslog", "no"), ("to_logfile", "no"), ("logfile", None)):
            text = set_value(text, f"logging.{key}", value)
        parse_conf_without_dns(text)
        return text


def with_declared_node(text: str, node: DeclaredNode) -> str:
    """Return the corosync.conf `text` with the node added, and with the quorum settings that a join would write."""
    config = parse_conf_without_dns(text)
    text = with_node_added(text, config, node.name or "unnamed", node.addresses[0], _ANY_NETWORKS, is_witness=node.is_witness)
    return _with_entry(text, len(config.nodelist), node)


def _with_entry(text: str, position: int, node: DeclaredNode) -> str:
    addresses = {f"ring{link}_addr": address for link, address in enumerate(node.addresses)}
    for key, value in (addresses | {"name": node.name, "nodeid": str(node.id)}).items():
        text = set_value(text, f"nodelist.node[{position}].{key}", value or None)
    return text


def parse_declaration(
    environment: Mapping[str, str],
    crm_text: str = "",
    crm_source: str = "",
    read_secret: Callable[[str], str] = lambda _file: "",
) -> Declaration:
    """Return the declaration that the variables and the crm text make. Raise Refused if it is not valid.

    `read_secret` returns the content of a file, or "" if there is none. An empty variable counts as unset, because Compose
    passes on unset variables in that way.
    """
    values = {name: value for name in sorted(OPTION_BY_VARIABLE) if (value := value_of(environment, name))}
    nodes = _parse_nodes(value_of(environment, NODES_VARIABLE), value_of(environment, WITNESS_VARIABLE))
    words = [word for name, value in values.items() for word in _option_words(name, value)]
    cluster_name, generated = _initial_cluster_naming_faults(values, nodes)

    statements = parse_declared_text(crm_text, crm_source, providers)
    if crm_source and crm_text and not statements:
        raise empty_crm_file_error(crm_source)
    implied = [each for each in generated if each.keyword != "property"]
    objects = with_statements(DeclaredObjects((), implied=implied, builds_on_init=True), statements, None)
    stated = {each for name in _properties_in(objects.definitions) for each in names_of_option(name)}
    initial_properties = {name: value for name, value in _properties_in(generated).items() if name not in stated}
    secrets = _mounted_secrets(objects.implied, read_secret, are_required=True)
    secrets |= _mounted_secrets(objects.definitions, read_secret)

    digest = _digest(words, nodes, crm_text, secrets)
    verbatim = [word for name in values for word in _option_words(name, values[name], environment[name])]
    return Declaration(
        cluster_name,
        nodes,
        objects,
        initial_properties,
        secrets,
        digest,
        verbatim_digest=digest if verbatim == words else _digest(verbatim, nodes, crm_text, secrets),
        allows_deletions=flag_of(DELETIONS_VARIABLE, value_of(environment, DELETIONS_VARIABLE)),
        is_forced=flag_of(FORCE_VARIABLE, value_of(environment, FORCE_VARIABLE)),
        doubts=tuple(unknown_variable_errors(environment)),
        is_vip_empty=VIP_VARIABLE in environment and VIP_VARIABLE not in values,
    )


def empty_crm_file_error(file: str) -> Refused:
    why = "an export that failed leaves such a file, and it would delete every resource that it had"
    return Refused(error("crm.empty", f"{file} is empty, or has only comments", why, "to delete them, start without the file"))


def _digest(words: Sequence[str], nodes: Sequence[DeclaredNode], crm_text: str, secrets: Mapping[tuple[str, str], str]) -> str:
    identity = json.dumps([words, [(node.name, node.addresses, node.is_witness) for node in nodes], crm_text]).encode()
    if secrets:
        identity += hashlib.pbkdf2_hmac("sha256", json.dumps(list(secrets.items())).encode(), identity, SECRET_HASH_ROUNDS)
    return hashlib.sha256(identity).hexdigest()[:DIGEST_CHARACTERS]


def _initial_cluster(values: Mapping[str, str], nodes: Sequence[DeclaredNode]) -> tuple[str, tuple[Definition, ...]]:
    """Return the name and the configuration of the cluster that `init` makes of the variables in `values`."""
    words = [word for name, value in values.items() for word in _option_words(name, value)]
    arguments = parse_init_arguments(words, create_cluster.DEFAULT_CLUSTER_NAME)
    owners = {address: f"node {node.name or address}" for node in nodes for address in node.addresses}
    return arguments.name, parse_text(create_cluster.initial_crm_text(arguments, owners), "the variables", providers)


def _initial_cluster_naming_faults(
    values: Mapping[str, str], nodes: Sequence[DeclaredNode]
) -> tuple[str, tuple[Definition, ...]]:
    """Call `_initial_cluster`. If it refuses, name the variables without which it would not say the same."""

    def reports_without(name: str) -> tuple[Report, ...]:
        try:
            _initial_cluster({other: value for other, value in values.items() if other != name}, nodes)
        except Refused as refused:
            return tuple(refused.reports)
        return ()

    try:
        return _initial_cluster(values, nodes)
    except Refused as refused:
        where = " or ".join(name for name in values if reports_without(name) != tuple(refused.reports))
        reports = (
            each._replace(where=where, what=_in_variables(each.what), remedy=_in_variables(each.remedy))
            for each in refused.reports
        )
        raise Refused(*reports) from None


def _in_variables(text: str) -> str:
    """Return a message of `init` with each of its options written as a variable."""

    def variable(found: re.Match[str]) -> str:
        name = PREFIX + found[1].upper().replace("-", "_")
        return name + ("=" if found[2] else "") if name in OPTION_BY_VARIABLE else found[0]

    return _INIT_OPTION_PATTERN.sub(variable, text)


def _properties_in(definitions: Sequence[Definition]) -> dict[str, str]:
    pairs = (pair for each in definitions if each.keyword == "property" for pair in each.element.iterfind("nvpair"))
    return {pair.get("name", ""): pair.get("value", "") for pair in pairs}


def _mounted_secrets(
    definitions: Sequence[Definition], read_secret: Callable[[str], str], *, are_required: bool = False
) -> dict[tuple[str, str], str]:
    """Return the mounted value of each secret parameter. One that is not required may have been set with `crm` instead."""
    found = {}
    for definition in definitions:
        for pair in definition.element.iterfind(f"instance_attributes/nvpair[@value='{SECRET_FILE_PLACEHOLDER}']"):
            name = pair.get("name", "")
            file = f"{SECRETS_FOLDER}/{definition.ident}.{name}"
            if value := read_secret(file):
                found[definition.ident, name] = value
            elif are_required:
                what, remedy = f"{definition.ident} needs its {name}", f'mount a file with it: -v "$PWD/{name}:{file}:ro"'
                raise Refused(error("container.secret", what, f"{file} is missing or empty", remedy))
    return found


def _option_words(variable: str, value: str, verbatim: str = "") -> list[str]:
    """Return the words of init's command line for which a variable stands. They hold `verbatim`, if that is given."""
    option, word = OPTION_BY_VARIABLE[variable], "--" + variable.removeprefix(PREFIX).lower().replace("_", "-")
    if not option.takes and not flag_of(variable, value):
        return []
    if why := _WHY_NOT_BY_OPTION_KEY.get(option.key):
        raise Refused(error("container.variable", f"{variable} cannot be used in a container", why, "remove it"))
    if not option.takes:
        return [word]
    if "\n" in value:
        raise variable_error(variable, value, "it has several lines", "write it on one line")
    if variable == CHECK_VARIABLE:
        _refuse_check_that_never_passes(value)
    return [f"{word}={verbatim or value}"]


def _refuse_check_that_never_passes(check: str) -> None:
    """Raise Refused for the slips of an env file that `init` would take for a command or a URL."""
    if check.lower() in WORDS_FOR_NONE:
        raise variable_error(CHECK_VARIABLE, check, "as a command, it would fail on every node", "for no check, remove it")
    if _ENDPOINT_WITH_MORE_WORDS_PATTERN.match(check):
        raise variable_error(CHECK_VARIABLE, masked_text(check), "a URL or a port is one word", "put comments on their own lines")
    if check[0] in "\"'" and check.count(check[0]) % 2:
        raise variable_error(CHECK_VARIABLE, masked_text(check), "a quote is not closed", "remove the quote")


def _parse_nodes(nodes_text: str, witness_text: str) -> tuple[DeclaredNode, ...]:
    """Return the nodes and the witness, sorted by id, because the order of the list must make no difference."""
    nodes = [_parse_node(NODES_VARIABLE, entry) for entry in nodes_text.replace(",", " ").split()]
    if not nodes:
        raise Refused(error("container.nodes", "the cluster has no nodes", f"{NODES_VARIABLE} is not set", _NODES_EXAMPLE))
    if len({len(node.addresses) for node in nodes}) > 1:
        raise Refused(
            error(
                "container.nodes", "the nodes have different numbers of links", "", "give each as many addresses", NODES_VARIABLE
            )
        )
    if witness_text.lower() not in WORDS_FOR_NONE:
        nodes += [_parse_node(WITNESS_VARIABLE, entry) for entry in witness_text.replace(",", " ").split()]
    return tuple(sorted(nodes, key=lambda node: node.id))


def _parse_node(variable: str, entry: str) -> DeclaredNode:
    """Parse `[NAME=]ADDRESS[+ADDRESS]`, an entry of `variable`."""
    name, _, places = entry.rpartition("=")
    addresses = tuple(each if is_host_name(each) else str(ipaddress.ip_address(each)) for each in places.split("+"))
    host_names = [each for each in addresses if is_host_name(each)]
    is_flag = any(is_true(each) or each.lower() in WORDS_FOR_NONE for each in host_names if len(each) > 1)
    if is_flag or not all(map(_HOST_NAME_PATTERN.fullmatch, host_names)) or not re.fullmatch(r"[\w.-]*", name):
        remedy = _NODES_EXAMPLE if variable == NODES_VARIABLE else f"{variable}=10.0.0.3"
        raise Refused(error("container.nodes", f"{entry[:60]!r} is not the address of a node", "", remedy, variable))
    return DeclaredNode(name, addresses, variable == WITNESS_VARIABLE)
