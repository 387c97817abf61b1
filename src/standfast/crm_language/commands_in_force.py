"""Lists the everyday commands whose effect `apply` keeps, although the text does not have it (declared_configuration.py)."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from standfast.base.cib_values import is_false, is_true
from standfast.base.iso8601_dates import parse_date
from standfast.base.quoting import quoted
from standfast.crm_language.configuration import ConfigObject, Configuration
from standfast.crm_language.grammar_tables import RESOURCE_KEYWORDS
from standfast.crm_language.move_constraints import move_and_ban_constraints
from standfast.crm_language.statement_parser import Definition


class CommandInForce(NamedTuple):
    """What somebody has done by hand, and the command that undoes it."""

    effect: str
    undo: str


def commands_in_force(configuration: Configuration, definitions: Sequence[Definition], now_s: int) -> list[CommandInForce]:
    """Return the stops, moves, bans, standbys and maintenances that the configuration has and the definitions lack."""
    stated = {(each.ident, pair.get("name")) for each in definitions for pair in each.element.iter("nvpair")}
    found = [
        command
        for item in configuration.objects()
        for pair in item.element.xpath("nvpair | meta_attributes/nvpair | self::node/instance_attributes/nvpair")
        # A text cannot end standby or maintenance, so the value that it states for those says nothing.
        if (item.ident, pair.get("name")) not in stated or pair.get("name") not in ("target-role", "is-managed")
        for command in _commands_behind(item, pair.get("name", ""), pair.get("value", ""))
    ]
    declared_ids = {each.ident for each in definitions}
    for pin in move_and_ban_constraints(configuration.section("constraints")):
        if pin.id not in declared_ids and not (pin.end and (parse_date(pin.end) or 0) <= now_s):
            effect = f"{pin.resource} is {'moved to' if pin.is_move else 'banned from'} {pin.node}"
            found.append(CommandInForce(effect, f"crm resource clear {quoted(pin.resource)}"))
    return found


def _commands_behind(item: ConfigObject, name: str, value: str) -> Iterator[CommandInForce]:
    quoted_name, is_resource = quoted(item.name), item.keyword in RESOURCE_KEYWORDS
    match name:
        case "target-role" if is_resource and value.lower() == "stopped":
            yield CommandInForce(f"{item.name} is stopped", f"crm resource start {quoted_name}")
        case "is-managed" if is_resource and is_false(value):
            yield CommandInForce(f"{item.name} is unmanaged", f"crm resource manage {quoted_name}")
        case "maintenance" if is_true(value):
            undo = f"crm resource maintenance {quoted_name} off" if is_resource else f"crm node ready {quoted_name}"
            yield CommandInForce(f"{item.name} is in maintenance", undo)
        case "standby" if is_true(value):
            yield CommandInForce(f"{item.name} is in standby", f"crm node online {quoted_name}")
        case "maintenance-mode" if is_true(value):
            yield CommandInForce("the cluster is in maintenance", "crm maintenance off")
        case "stop-all-resources" if is_true(value):
            yield CommandInForce("all resources are stopped", "crm configure property stop-all-resources=false")
