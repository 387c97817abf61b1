"""Decides from an nftables ruleset whether a client's new TCP connection to a port would be dropped. No packet is sent.

The input is the output of `nft -j list ruleset` (libnftables-json(5)), which includes the rules of firewalld and iptables-nft.
A condition that depends on the client, such as its address, is unknown. A port counts as closed only if no client gets through.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from ipaddress import ip_address, ip_network
from typing import Any

CHAIN_JUMP_DEPTH_MAX = 16
"""The deepest nesting of chains that the kernel allows."""
_ACCEPT_VERDICT = "accept"
_DROP_VERDICT = "drop"
_RETURN_VERDICT = "return"
_IPTABLES_MODULES_NOT_MATCHING_NEW_TCP = ("conntrack", "state", "addrtype", "icmp", "icmp6", "udp", "rt")
"""The iptables match extensions (`-m NAME`) that are assumed never to match a new TCP connection.

nft does not show their arguments, so they cannot be evaluated. Rules normally use them for established connections
or for other protocols.
"""

NftObject = Mapping[str, Any]
"""A rule, statement or expression in the output of `nft --json` (libnftables-json(5))."""


def may_redirect(ruleset: Sequence[NftObject]) -> bool:
    """Return True if a rule may change the destination of a connection, which then bypasses the input chains, as with Docker."""
    rules = (item["rule"] for item in ruleset if "rule" in item)
    kinds = ((rule["table"], kind) for rule in rules for statement in rule.get("expr", ()) for kind in statement)
    return any(kind in ("dnat", "redirect", "tproxy") or (table, kind) == ("nat", "xt") for table, kind in kinds)


def tells_addresses_apart(ruleset: Sequence[NftObject]) -> bool:
    """Return True if any rule depends on the destination address."""
    return any("'daddr'" in repr(item["rule"]) for item in ruleset if "rule" in item)


class Firewall:
    """Evaluates a host's nftables input chains, to find out whether clients can connect to a TCP port.

    The clients use IP version `version` (4 or 6), and their packets arrive on `interface` ("" if unknown). They connect to
    `address` ("" if unknown), which is written as nft writes it.
    """

    def __init__(self, ruleset: Sequence[NftObject], interface: str, version: int = 4, address: str = "") -> None:
        self._address = address
        self._interface = interface
        self._version = version
        families = ("inet", "ip" if version == 4 else "ip6")
        chains = [item["chain"] for item in ruleset if "chain" in item]
        self._hooks = [each for each in chains if each.get("hook") == "input" and each["family"] in families]
        self._rules: dict[tuple[str, str, str], list[Sequence[NftObject]]] = {}
        for rule in (item["rule"] for item in ruleset if "rule" in item):
            self._rules.setdefault((rule["family"], rule["table"], rule["chain"]), []).append(rule.get("expr", ()))
        sets = [item["set"] for item in ruleset if "set" in item]
        self._sets = {(each["family"], each["table"], each["name"]): each.get("elem", []) for each in sets}

    def is_closed(self, port: int) -> bool:
        """Return True if any input chain drops or rejects the first packet of every connection to the port."""
        for chain in self._hooks:
            verdict = self._chain_verdict((chain["family"], chain["table"]), chain["name"], port, 0)
            if verdict == _DROP_VERDICT or (verdict == _RETURN_VERDICT and chain.get("policy") == _DROP_VERDICT):
                return True
        return False

    def _chain_verdict(self, table: tuple[str, str], chain: str, port: int, depth: int) -> str:
        """Return the verdict of an nftables chain on a new TCP connection to `port`: accept, drop or return.

        A port counts as open if any client can reach it. A rule that matches only some clients is therefore applied if it
        accepts the packet, and skipped otherwise.
        """
        if depth > CHAIN_JUMP_DEPTH_MAX:
            return _ACCEPT_VERDICT
        for statements in self._rules.get((*table, chain), ()):
            is_certain = True
            for statement in statements:
                matches = self._packet_matches_statement(table, statement, port)
                if matches is False:
                    break
                is_certain = is_certain and matches is True
                verdict = self._statement_verdict(table, statement, port, depth)
                if verdict == _ACCEPT_VERDICT or (verdict and is_certain):
                    return verdict
        return _RETURN_VERDICT

    def _statement_verdict(self, table: tuple[str, str], statement: NftObject, port: int, depth: int) -> str:
        """Return the statement's verdict, or "" if the packet continues with the next statement."""
        if "vmap" in statement:
            return self._vmap_verdict(table, statement["vmap"], port, depth)
        if "jump" in statement:
            verdict = self._chain_verdict(table, statement["jump"]["target"], port, depth + 1)
            return "" if verdict == _RETURN_VERDICT else verdict
        if "goto" in statement:
            return self._chain_verdict(table, statement["goto"]["target"], port, depth + 1)
        if "reject" in statement or (statement.get("xt") or {}).get("name") == "REJECT":
            return _DROP_VERDICT
        return next((verdict for verdict in (_ACCEPT_VERDICT, _DROP_VERDICT, _RETURN_VERDICT) if verdict in statement), "")

    def _vmap_verdict(self, table: tuple[str, str], vmap: NftObject, port: int, depth: int) -> str:
        values = self._packet_field_values(vmap["key"], port)
        if values is None or not isinstance(vmap["data"], dict):
            return _ACCEPT_VERDICT
        for key, statement in vmap["data"]["set"]:
            if any(self._rule_value_matches(table, key, value) for value in values):
                return self._statement_verdict(table, statement, port, depth)
        return ""

    def _packet_matches_statement(self, table: tuple[str, str], statement: NftObject, port: int) -> bool | None:
        """Return whether a new TCP connection to `port` matches an nftables statement, or None if that is unknown."""
        if "xt" in statement:
            extension = statement["xt"] or {}
            if extension.get("type") == "target" or extension.get("name") == "comment":
                return True
            return False if extension.get("name") in _IPTABLES_MODULES_NOT_MATCHING_NEW_TCP else None
        if "match" not in statement:
            return None if "limit" in statement else True
        match = statement["match"]
        values = self._packet_field_values(match["left"], port)
        if values is None or match["op"] not in ("==", "!=", "in"):
            return None
        if not values:
            return False
        is_equal = any(self._rule_value_matches(table, match["right"], value) for value in values)
        return not is_equal if match["op"] == "!=" else is_equal

    def _packet_field_values(self, field: Any, port: int) -> tuple[str | int, ...] | None:
        """Return the value that the first packet of a TCP connection to `port` has in the nftables `field`.

        The result lists every way in which a rule may write that value, such as ("tcp", 6) for the protocol. Return () if the
        packet has no such field, and None if the value is unknown.
        """
        match field:
            case {"payload": {"protocol": "tcp" | "th", "field": "dport"}}:
                return (port,)
            case {"meta": {"key": "l4proto"}} | {"payload": {"field": "protocol" | "nexthdr"}}:
                return "tcp", 6
            case {"payload": {"protocol": "ip" | "ip6" as protocol, "field": name}}:
                if (protocol == "ip") != (self._version == 4):
                    return ()
                return (self._address,) if name == "daddr" and self._address else None
            case {"payload": {"protocol": str(protocol)}} if protocol not in ("tcp", "th", "ether"):
                return ()
            case {"meta": {"key": "nfproto"}}:
                return (f"ipv{self._version}",)
            case {"meta": {"key": "iif" | "iifname"}} if self._interface:
                return (self._interface,)
            case {"ct": {"key": "state"}}:
                return ("new",)
            case {"ct": {"key": "status"}}:
                return ()
        return None

    def _rule_value_matches(self, table: tuple[str, str], rule_value: Any, value: str | int) -> bool:
        match rule_value:
            case {"set": list(items)} | list(items):
                return any(self._rule_value_matches(table, item, value) for item in items)
            case {"range": [int(low), int(high)]}:
                return isinstance(value, int) and low <= value <= high
            case {"range": [str(low), str(high)]} if value == self._address:
                return int(ip_address(low)) <= int(ip_address(value)) <= int(ip_address(high))
            case {"prefix": {"addr": str(network), "len": int(length)}} if value == self._address:
                return ip_address(value) in ip_network((network, length), strict=False)
            case {"elem": {"val": inner}}:
                return self._rule_value_matches(table, inner, value)
            case str() if rule_value.startswith("@"):
                return self._rule_value_matches(table, self._sets.get((*table, rule_value[1:]), []), value)
            case str() if rule_value.endswith("*"):
                return str(value).startswith(rule_value[:-1])
        return bool(rule_value == value)
