"""Records of changes that lost a merge conflict.

They are stored in the configuration itself, so every node has them and they survive restarts. A record is removed when an
administrator resolves the conflict. The records form their own cluster option set, which Pacemaker's tools ignore:

    <cluster_property_set id="merge-conflicts">
      <nvpair id="conflict-3fa9c1" name="conflict-3fa9c1" value="<conflict thing=... kept=... lost=...><diff .../></conflict>"/>

`diff` is a patchset in Pacemaker's format, without versions, that restores the losing value.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

from lxml import etree
from lxml.etree import _Element as Element

from standfast.base.report import Refused
from standfast.base.secret_values import masked_value
from standfast.cib import element_lookup
from standfast.cib.change_format import Operation, OpKind
from standfast.cib.cib_document import compact_xml, parse_xml
from standfast.cib.database_facts import database_facts

if TYPE_CHECKING:
    from standfast.base.status_reply import Situation, StatusReply

CONFLICTS_OPTION_SET_ID = "merge-conflicts"
CONFLICT_ID_PREFIX = "conflict-"
CONFLICT_ID_CHARS = 6
DELETED_VALUE_LABEL = "deleted"
RESTORE_LOSING_VALUE_COMMAND = "crm configure conflicts take"
KEEP_WINNING_VALUE_COMMAND = "crm configure conflicts keep"


class ConflictRecord(NamedTuple):
    """The record of a configuration item that was changed on both sides of a network split.

    `thing` names the item. `kept` is the value that won the merge, and `lost` is the losing value, which was set on `node`.
    Either is "" if it has no short description. `patch` restores the losing value, and is "" if that is impossible.
    """

    id: str
    thing: str
    kept: str
    lost: str
    node: str
    patch: str

    def one_line_description(self) -> str:
        """Describe the conflict in one line, such as `web ip: 10.0.0.4 is in force, 10.0.0.5 was set on n2`."""
        name = self.thing.rpartition(" ")[2]
        kept = masked_value(name, self.kept)
        if self.lost == DELETED_VALUE_LABEL:
            return f"{self.thing}{f': {kept}' if kept else ''} is in force, and was deleted on {self.node}"
        lost = masked_value(name, self.lost)
        return f"{self.thing}: {kept or 'one change'} is in force, {lost or 'another'} was set on {self.node}"

    def remedy(self) -> str:
        """Return the command that restores the losing change, followed by a description of its effect."""
        effect = "deletes it" if self.lost == DELETED_VALUE_LABEL else "restores the other value"
        return f"{RESTORE_LOSING_VALUE_COMMAND} {self.id} {effect}"


def make_conflict_record(item_name: str, kept_value: str, lost_value: str, node: str, patch: str) -> ConflictRecord:
    """Create a conflict record. Its id is a hash of its content, so every member computes the same id."""
    text = "\0".join((item_name, kept_value, lost_value, node, patch)).encode()
    return ConflictRecord(hashlib.sha256(text).hexdigest()[:CONFLICT_ID_CHARS], item_name, kept_value, lost_value, node, patch)


def add_conflict_records(configuration: Element, conflicts: Iterable[ConflictRecord]) -> None:
    """Add the conflict records to a `configuration` element, skipping those that it already has."""
    options = configuration.find("crm_config")
    assert options is not None
    place = next((each for each in options if each.get("id") == CONFLICTS_OPTION_SET_ID), None)
    for each in conflicts:
        if place is None:
            place = etree.SubElement(options, "cluster_property_set", {"id": CONFLICTS_OPTION_SET_ID})
        told = etree.Element("conflict", {"thing": each.thing, "kept": each.kept, "lost": each.lost, "node": each.node})
        if each.patch:
            told.append(parse_xml(each.patch.encode(), "patch"))
        name = CONFLICT_ID_PREFIX + each.id
        if all(pair.get("id") != name for pair in place):
            etree.SubElement(place, "nvpair", {"id": name, "name": name, "value": compact_xml(told).decode()})


def read_conflict_records(root: Element) -> tuple[ConflictRecord, ...]:
    """Return the unresolved merge conflicts recorded in a `cib` element."""
    found = []
    for pair in root.iterfind(f"configuration/crm_config/cluster_property_set[@id='{CONFLICTS_OPTION_SET_ID}']/nvpair"):
        try:
            told = parse_xml(pair.get("value", "").encode(), "conflict")
        except Refused:
            continue  # skip a record that was edited by hand and is not valid XML
        patch = told.find("diff")
        text = "" if patch is None else compact_xml(patch).decode()
        own = pair.get("name", "").removeprefix(CONFLICT_ID_PREFIX)
        thing, kept, lost, node = (told.get(name, "") for name in ("thing", "kept", "lost", "node"))
        found.append(ConflictRecord(own, thing, kept, lost, node, text))
    return tuple(found)


def operations_to_restore_losing_value(root: Element, conflict: ConflictRecord) -> tuple[Operation, ...]:
    """Return the CIB operations that resolve a merge conflict in favour of the losing value and delete its record."""
    return (Operation(OpKind.PATCH, xml=conflict.patch), operation_to_delete_conflict(root, conflict.id))


def operation_to_delete_conflict(root: Element, conflict_id: str) -> Operation:
    """Return the operation that deletes a conflict record. The whole option set is deleted with its last record."""
    is_last = len(read_conflict_records(root)) <= 1
    xml = (
        f'<cluster_property_set id="{CONFLICTS_OPTION_SET_ID}"/>'
        if is_last
        else f'<nvpair id="{CONFLICT_ID_PREFIX}{conflict_id}"/>'
    )
    return Operation(OpKind.DELETE, "crm_config", xml=xml)


def cluster_status_fields_from_cib(root: Element, now_s: int, situation: Situation) -> StatusReply:
    """Build the part of the cluster status reply that the CIB alone provides, such as the DC, quorum and merge conflicts.

    If the resource manager is running, it replaces some of these fields with live values.
    """
    options = {str(pair.get("name")): str(pair.get("value")) for pair in root.iterfind("configuration/crm_config//nvpair")}
    return {
        "stack": options.get("cluster-infrastructure", "unknown"),
        "dc": element_lookup.nodes(root).get(root.get("dc-uuid", ""), ""),
        "dc_version": options.get("dc-version", ""),
        "quorate": root.get("have-quorum") in {"1", "true"},
        "quorum_reason": "",
        "now_s": now_s,
        "last_change": root.get("cib-last-written", ""),
        "last_change_user": root.get("update-user", ""),
        "last_change_client": root.get("update-client", ""),
        "last_change_node": root.get("update-origin", ""),
        "version": ".".join(root.get(name, "0") for name in ("admin_epoch", "epoch", "num_updates")),
        "local_node": "",
        "local_state": "disconnected",
        "databases": database_facts(root),
        "situation": situation,
        "conflicts": [
            {"id": each.id, "text": each.one_line_description(), "remedy": each.remedy()} for each in read_conflict_records(root)
        ],
    }
