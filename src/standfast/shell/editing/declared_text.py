"""Turns the text that `crm configure apply` is given into the objects that it declares for this cluster."""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence
from dataclasses import replace
from functools import cache, partial

from standfast.base.failover_addresses import failover_addresses
from standfast.base.primitive_settings import parameters_of
from standfast.base.report import Refused, Report, error, warning
from standfast.base.text_input import decode_text_file
from standfast.base.unknown_names import did_you_mean
from standfast.crm_language.cluster_script import Script
from standfast.crm_language.configuration import Configuration, WorkingCopy
from standfast.crm_language.declaration_plan import DeclaredObjects
from standfast.crm_language.declaration_record import owned_by, recorded_vip
from standfast.crm_language.remove_objects import remove
from standfast.crm_language.script_lines import ScriptLine, expand_script_lines, parse_declared_text
from standfast.crm_language.statement_parser import Definition, parse_text
from standfast.crm_language.unfinished_apply import undo_stop
from standfast.shell.agent_lookup import providers
from standfast.shell.command_files import file_name_for_messages, read_file
from standfast.shell.editing.configuration_files import parse_xml_definitions
from standfast.shell.editing.script_files import ScriptFiles, refuse_withdrawn_script
from standfast.shell.shell_output import Output

INITIAL_ADDRESS_ID = "ha-vip"
"""The id that `crm cluster init` gives its failover IP."""

DeclaredStatements = Sequence[Definition | ScriptLine]


def read_declared_statements(file_name: str, output: Output) -> DeclaredStatements:
    """Parse a file of crm text with `script` lines, or of XML. Raise Refused on errors."""
    data, source = read_file(file_name), file_name_for_messages(file_name)
    text = decode_text_file(data, source)
    if text.lstrip().startswith("<"):
        return parse_xml_definitions(data, source)
    if text.rstrip().endswith("\\"):
        where = f"{source}:{text.rstrip().count(chr(10)) + 1}"
        output.say(warning("crm.cut-short", "the text ends with a backslash", "it may have been cut short", "", where))
    return parse_declared_text(text, source, providers)


def with_statements(
    declared: DeclaredObjects, statements: DeclaredStatements, present: Configuration | None, script_folders: str = ""
) -> DeclaredObjects:
    """Return `declared` with the statements as its definitions, and each `script` line expanded. May raise Refused.

    `present` is the cluster's configuration. It may be None if the declaration replaces all of it. `script_folders` is the
    value of --scriptdir.
    """
    has_scripts = any(isinstance(each, ScriptLine) for each in statements)
    kept = _objects_that_stay(declared, present) if has_scripts and present is not None else None
    text = expand_script_lines(statements, cache(partial(_load_script, script_folders)), providers, declared.implied, kept)
    return replace(
        declared,
        definitions=text.definitions,
        implied=text.implied,
        script_lines=text.script_lines,
        builds_on_init=declared.builds_on_init or has_scripts,
    )


def _load_script(folders: str, name: str) -> Script:
    files = ScriptFiles(folders)
    if name not in files.names():  # An abbreviation would change its meaning when a script is added.
        refuse_withdrawn_script(name)
        remedy = did_you_mean(name, files.names(), f"one of {', '.join(files.names())}")
        raise Refused(error("script.none", f"there is no script {name}", "", remedy))
    return files.load(name)


def _objects_that_stay(declared: DeclaredObjects, present: Configuration) -> Configuration | None:
    deletable = declared.deletable_keys(present)
    if deletable is None:
        return None
    settled = present.copy()
    undo_stop(settled)
    draft = WorkingCopy(settled)
    remove(draft, [item for item in settled.objects() if item.keyword != "node" and item.ident in deletable], quietly=True)
    return draft.finish()


def with_initial_address(declared: DeclaredObjects, vip: str, present: Configuration) -> tuple[DeclaredObjects, list[Report]]:
    """Return `declared` with the effect of `--vip` on ha-vip, and warnings. An empty `vip` stands for no address.

    The Ansible role of release 0.6.0 used its variable only to create the cluster, so ha-vip may have been changed by hand
    ever since. The value therefore takes effect only when it changes, or when the cluster would have no ha-vip otherwise.
    """
    earlier, deletable = recorded_vip(present, declared.source), declared.deletable_keys(present)
    declared = replace(declared, vip=vip)
    if not vip:
        return replace(declared, also_owned=declared.also_owned | {INITIAL_ADDRESS_ID}) if earlier else declared, []

    address = _initial_address(vip)
    existing = {each.resource: str(each.ip) for each in failover_addresses(present.configuration)}
    if earlier is not None:
        is_new = earlier != vip
    else:
        is_new = owned_by(present, declared.source) is not None and INITIAL_ADDRESS_ID not in existing
    if is_new or not existing or deletable is None or INITIAL_ADDRESS_ID in deletable:
        return replace(declared, implied=(address,)), []
    if (ip := parameters_of(address.element)["ip"]) in existing.values():
        return declared, []
    what, why = f"the cluster does not have the failover IP {ip}", f"{INITIAL_ADDRESS_ID} may have been changed by hand"
    return declared, [warning("crm.left-alone", what, why, f"to set it, add: script virtual-ip id={INITIAL_ADDRESS_ID} ip={vip}")]


def _initial_address(vip: str) -> Definition:
    from standfast.shell.hosts.create_cluster import FAILOVER_IP_CRM_TEMPLATE

    try:
        parsed = ipaddress.ip_interface(vip)
    except ValueError:
        raise Refused(error("cluster.vip", f"{vip[:60]!r} is not an address", "", "for example, --vip 172.16.0.100/24")) from None
    parameters = f"ip={parsed.ip}" + (f" cidr_netmask={parsed.network.prefixlen}" if "/" in vip else "")
    return parse_text(FAILOVER_IP_CRM_TEMPLATE.format(parameters=parameters), "--vip", providers)[0]
