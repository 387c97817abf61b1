"""Reads the entries of `virtual_ipaddress`, `virtual_routes` and `virtual_rules`."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_interface
from itertools import pairwise, takewhile
from typing import NamedTuple

from standfast.base.report import Refused, Report, error, notice, warning
from standfast.crm_language.keepalived.syntax import Statement

FIRST_RULE_PRIORITY = 16_384
"""keepalived gives this priority to the first rule that has none, and the next lower one to each further rule."""

_OPTIONS_WITH_VALUE = ("dev", "label", "brd", "broadcast", "scope", "preferred_lft")
_FLAGS = {"noprefixroute": ("noprefixroute", "true"), "-nodad": ("nodad", "true"), "nodad": ("nodad", "true")}
_UNSUPPORTED_ROUTING_WORDS = frozenset(("or", "track_group", "use_vmac", "add", "append"))
_UNTRACKED_WORDS = frozenset(("no_track", "no-track"))
_IPROUTE2_SPELLINGS = {
    "gw": "via",
    "default6": "::/0",
    "sup_pl": "suppress_prefixlength",
    "sup_group": "suppress_ifgroup",
    "tunnel-id": "tun_id",
    "prepend": "",
    **dict.fromkeys(_UNTRACKED_WORDS, ""),
}
_FAMILY_OPTIONS = {"inet": "", "inet6": "-6"}


class Address(NamedTuple):
    """A virtual address. `parameters` are all its parameters for IPaddr2, including the IP and the interface.

    Unless the address has `no_track`, the loss of its interface is a FAULT.
    """

    ip: str
    interface: str
    parameters: dict[str, str]
    is_tracked: bool = True


def read_addresses(instance: Statement, interface: str, reports: list[Report]) -> tuple[Address, ...]:
    """Return the addresses of a vrrp_instance whose own interface is `interface`. Of duplicates, the first counts."""
    found: dict[tuple[str, str], Address] = {}
    for entry in (*instance.entries("virtual_ipaddress"), *instance.entries("virtual_ipaddress_excluded")):
        address = _read_address(entry, interface, reports)
        found.setdefault((address.ip, address.interface), address)
        reports += _report_untracked(entry)
    return tuple(found.values())


def _read_address(entry: Statement, interface: str, reports: list[Report]) -> Address:
    try:
        address = ip_interface(entry.keyword)
    except ValueError as bad:
        why = "nothing defines the name in it" if "$" in entry.keyword else str(bad)
        raise Refused(error("keepalived.address", f"{entry.keyword!r} is not an address", why, "", entry.where)) from bad
    if address.ip.is_unspecified or address.ip.is_multicast:
        reports.append(error("keepalived.unsupported", f"{address.ip} is not a unicast address", "", "delete it", entry.where))

    options: dict[str, str] = {}
    flags: dict[str, str] = {}
    words = iter(entry.words[1:])
    for word in words:
        if word in _OPTIONS_WITH_VALUE:
            options[word] = next(words, "")
            if not options[word]:
                what = f"`{word}` lacks its value, so keepalived leaves {address.ip} out"
                reports.append(error("keepalived.address", what, "", "add the value, or delete the line", entry.where))
        elif word in _FLAGS:
            flags.update((_FLAGS[word],))
        elif word != "no_track":
            reports.append(error("keepalived.unsupported", f"`{word}` is not supported for an address", "", "", entry.where))
            break
    if options.get("scope", "global") != "global":
        reports.append(warning("keepalived.different", f"{address.ip} gets the default scope here", "", "", entry.where))

    nic = options.get("dev", interface)
    label = options.get("label", nic)
    if address.version == 4 and nic and label != nic and not label.startswith(f"{nic}:"):
        what = f"the label {label} becomes {nic}:{label.rpartition(':')[2]} here"
        reports.append(warning("keepalived.different", what, where=entry.where))
    # Without an interface, IPaddr2 can find one for a bare address only if it may choose the prefix too.
    is_bare = address.network.prefixlen == address.max_prefixlen and not nic
    broadcast = options.get("brd", options.get("broadcast", ""))
    parameters = {
        "ip": str(address.ip),
        "cidr_netmask": "" if is_bare else str(address.network.prefixlen),
        "nic": nic,
        "iflabel": options.get("label", "").rpartition(":")[2] if options.get("label") != nic else "",
        "broadcast": "" if broadcast == "+" or address.version == 6 else broadcast,
        "preferred_lft": options.get("preferred_lft", ""),
    }
    given = {name: value for name, value in parameters.items() if value} | flags
    return Address(str(address.ip), nic, given, is_tracked="no_track" not in entry.words)


def _report_untracked(entry: Statement) -> Iterator[Report]:
    if not _UNTRACKED_WORDS.isdisjoint(entry.words):
        what = "an address, route or rule with no_track is restored here if it is deleted"
        yield notice("keepalived.untracked", what, "an address also moves to a host with a better link", "", entry.where)


def routing_interfaces(instance: Statement) -> tuple[str, ...]:
    """Return the interfaces that keepalived tracks because a virtual route or rule names them outside a nexthop."""
    names: list[str] = []
    for entry in instance.entries("virtual_routes", "virtual_rules"):
        if _UNTRACKED_WORDS.isdisjoint(entry.words):
            words = takewhile(lambda word: word != "nexthop", entry.words)
            names += (name for word, name in pairwise(words) if word in ("dev", "oif", "iif"))
    return tuple(dict.fromkeys(names))


def read_routes(instance: Statement, reports: list[Report]) -> tuple[str, ...]:
    """Return the arguments of ip-route(8) for each virtual route."""
    return tuple(filter(None, (_iproute2_arguments(entry, reports) for entry in instance.entries("virtual_routes"))))


def read_rules(instance: Statement, earlier_rules: int, reports: list[Report]) -> tuple[str, ...]:
    """Return the arguments of ip-rule(8) for each virtual rule. The file has `earlier_rules` rules before this instance."""
    rules = []
    for number, entry in enumerate(instance.entries("virtual_rules"), start=earlier_rules):
        has_priority = any(word in ("preference", "order", "priority") for word in entry.words)
        if arguments := _iproute2_arguments(entry, reports):
            rules.append(arguments if has_priority else f"{arguments} priority {FIRST_RULE_PRIORITY - number}")
    return tuple(rules)


def _iproute2_arguments(entry: Statement, reports: list[Report]) -> str:
    """Return a route or rule in iproute2's syntax, which keepalived's follows. Return "" if it cannot be converted."""
    for word in entry.words:
        if word in _UNSUPPORTED_ROUTING_WORDS or ";" in word:
            reports.append(error("keepalived.unsupported", f"`{word}` is not supported in a route or rule", "", "", entry.where))
            return ""
    reports += _report_untracked(entry)
    words = [_IPROUTE2_SPELLINGS.get(word, word) for word in entry.words]
    # After `via`, the family is that of the gateway, and iproute2 knows it too.
    words = [word if before == "via" else _FAMILY_OPTIONS.get(word, word) for before, word in pairwise(("", *words))]
    return " ".join(filter(None, words))
