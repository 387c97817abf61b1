"""Merge several diverged CIB documents into one, and record the conflicts.

The first document wins conflicts (document_choice.py) and provides the status. The others are merged into it one by one, each
against the newest common ancestor. A document without a common ancestor is left out entirely. New hosts do have one, the
empty configuration, unless a higher admin_epoch marks the first document as the cluster's own.

Node attributes that agents write, such as `postgresql-data-status`, get special treatment. During a split, the agents in each
partition mark the data of every lost host as outdated. If those marks survived the merge, no host could be promoted. The value
from the partition that contained the node therefore wins, and no conflict is reported. A remote node belongs to the partition
that holds the connection to it.

Every member computes the merge locally, from the same bytes and by the same rules (`MERGE_RULES_VERSION` in
merge_configurations.py).
"""

from __future__ import annotations

import copy
from typing import NamedTuple

from lxml import etree
from lxml.etree import _Element as Element

from standfast.cib.cib_diff import make_patchset_between_elements
from standfast.cib.cib_document import Cib, compact_xml, parse_xml
from standfast.cib.cib_effects import ConfigurationAncestry, MergeBase, common_ancestor, includes_state, may_share_ancestor
from standfast.cib.element_lookup import children_with_id
from standfast.cib.merge_configurations import (
    Conflict,
    merge_configuration_sections,
)
from standfast.cib.merge_conflicts import ConflictRecord, add_conflict_records, make_conflict_record
from standfast.cib.schema_table import VERSIONS
from standfast.cib.schema_validation import schema_violation_reports, version_from_schema_name

RECORDED_CONFLICTS_MAX = 16
CONFLICT_COUNT_TIMES_CIB_ELEMENTS_MAX = 10_000
"""The upper limit for the number of recorded merge conflicts times the number of XML elements in the configuration.

Recording a conflict takes one extra merge of the whole configuration, and every node's resource manager waits meanwhile. A
large configuration therefore gets fewer conflict records.
"""

CONFLICT_PATCH_CHARS_MAX = 64 * 1024
REMAINING_CONFLICTS_LABEL = "everything else"


class MergeSource(NamedTuple):
    """One node's CIB that is to be merged with others after a network split.

    `past` is the history of that CIB, which is used to find a common ancestor. If the CIB was changed without quorum,
    `majority` names the nodes that had quorum at the time.
    """

    cib: Cib
    past: ConfigurationAncestry
    node: str
    majority: frozenset[str] = frozenset()


class MergedCib(NamedTuple):
    """The result of merging several nodes' CIBs, with the combined history of their states.

    `is_merged` is False if only the first CIB was used.
    """

    cib: Cib
    past: ConfigurationAncestry
    conflicts: tuple[ConflictRecord, ...]
    is_merged: bool


def merge_source_cibs(sources: list[MergeSource]) -> MergedCib:
    """Merge all sources into a copy of the first one. The sources are not modified."""
    first = sources[0]
    cib = first.cib.copy()
    past = first.past
    conflicts: list[ConflictRecord] = []
    current = [MergeBase(source.past.current_state, compact_xml(source.cib.configuration)) for source in sources]
    for other in sources[1:]:
        text = common_ancestor(past, other.past, current)
        if other.majority and past is first.past and includes_state(other.past.states, past.current_state):
            # Only `other` has changed since the split, so the first source's configuration is the common ancestor.
            text = compact_xml(cib.configuration)
        if text is None or _is_outranked_stranger(other, first):
            continue
        conflicts += _merge_source_into_cib(cib, first.node, parse_xml(text, "ancestor"), other)
        past = past.union(other.past)
    add_conflict_records(cib.configuration, conflicts)
    cib.invalidate_caches(configuration=True)
    return MergedCib(cib, past, tuple(conflicts), past is not first.past)


def _is_outranked_stranger(other: MergeSource, first: MergeSource) -> bool:
    is_outranked = other.cib.version.admin_epoch < first.cib.version.admin_epoch
    return is_outranked and not may_share_ancestor(first.past.states, other.past.states)


def configuration_with_merged_changes(cib: Cib, node: str, ancestor_xml: bytes, other: MergeSource) -> Element | None:
    """Return the configuration of `cib` with another CIB's changes merged in, or None if it contains them already.

    The changes are the differences between the common ancestor `ancestor_xml` and `other`. `node` is the name of the node that
    `cib` came from.
    """
    twin = cib.copy()
    conflicts = _merge_source_into_cib(twin, node, parse_xml(ancestor_xml, "ancestor"), other)
    add_conflict_records(twin.configuration, conflicts)
    if compact_xml(twin.configuration) == compact_xml(cib.configuration):
        return None
    return twin.configuration


def _merge_source_into_cib(cib: Cib, node: str, base: Element, other: MergeSource) -> list[ConflictRecord]:
    """Merge the configuration of `other` into `cib` in place, and return the conflicts.

    `base` is the common ancestor of the two configurations. `node` is the node that `cib` came from.
    """
    before = _document_with_configuration(cib.root, cib.configuration)
    theirs = other.cib.configuration
    mine = before[0]
    by_agents = _agent_written_attributes(mine) | _agent_written_attributes(theirs)
    theirs_own = {other.node, *(_connected_remote_nodes(other.cib.root) - _connected_remote_nodes(cib.root))}
    own = frozenset(thing for thing, about in by_agents.items() if about in theirs_own)
    merged = merge_configuration_sections(base, mine, theirs, own, other.majority)
    conflicts = tuple(conflict for conflict in merged.conflicts if conflict.thing not in by_agents)
    schema = _newer_schema(cib.root.get("validate-with", ""), other.cib.root.get("validate-with", ""))
    after = _document_with_configuration(cib.root, merged.configuration)
    if schema:
        after.set("validate-with", schema)
    if schema_violation_reports(after) and not schema_violation_reports(before):
        # The merged configuration violates the schema although the unmerged one did not, so drop all changes of `other`.
        return [
            _conflict_with_patch(
                before, _document_with_configuration(before, theirs), Conflict(REMAINING_CONFLICTS_LABEL), (node, other.node)
            )
        ]

    cib.root.replace(cib.configuration, merged.configuration)
    if schema:
        cib.root.set("validate-with", schema)
    told = []
    most = max(1, min(RECORDED_CONFLICTS_MAX, CONFLICT_COUNT_TIMES_CIB_ELEMENTS_MAX // sum(1 for _ in after.iter())))
    for conflict, turned in _cap_conflict_list(conflicts, most):
        otherwise = _document_with_configuration(
            after, merge_configuration_sections(base, mine, theirs, turned | own, other.majority).configuration
        )
        # Record the conflict only if resolving it the other way would change the merged configuration.
        if compact_xml(otherwise) != compact_xml(after):
            told.append(_conflict_with_patch(after, otherwise, conflict, (node, other.node)))

    return told


def _agent_written_attributes(configuration: Element) -> dict[str, str]:
    """Find the node attributes that resource agents write, and return a map from "NODE ATTRIBUTE" to the node's name.

    The keys have the form in which merge conflicts name an attribute. An attribute counts as written by an agent if its name
    starts with a resource id.
    """
    names = {each.get("id", "") for each in configuration.iterfind("resources//primitive")}
    prefixes = tuple(f"{name}{mark}" for name in names for mark in "-_")
    found = {}
    for node in configuration.iterfind("nodes/node"):
        for pair in node.iterfind("instance_attributes/nvpair"):
            if pair.get("name", "").startswith(prefixes):
                found[f"{node.get('uname')} {pair.get('name')}"] = node.get("uname", "")
    return found


def _connected_remote_nodes(root: Element) -> set[str]:
    """Return the remote nodes whose connection resource runs on an online member, according to the status section."""
    remote = {state.get("id", "") for state in root.iterfind("status/node_state[@remote_node='true']")}
    connected: set[str] = set()
    if not remote:
        return connected
    for resource in root.iterfind("status/node_state[@crmd='online']/lrm/lrm_resources/lrm_resource"):
        name = resource.get("id", "")
        if name not in remote:
            continue
        last = next(iter(children_with_id([resource], "lrm_rsc_op", f"{name}_last_0")), None)
        if last is not None and last.get("rc-code") == "0" and last.get("operation") != "stop":
            connected.add(name)
    return connected


def _cap_conflict_list(conflicts: tuple[Conflict, ...], max_conflicts: int) -> list[tuple[Conflict, frozenset[str]]]:
    """Reduce the merge conflicts to at most `max_conflicts`, by combining the surplus into one "everything else" conflict.

    Each conflict is returned with the names of the configuration items that it covers. Passing those names to
    `merge_configuration_sections` lets the losing side win for them.
    """
    if len(conflicts) <= max_conflicts:
        return [(conflict, frozenset((conflict.thing,))) for conflict in conflicts]
    rest = frozenset(conflict.thing for conflict in conflicts[max_conflicts - 1 :])
    return [
        *_cap_conflict_list(conflicts[: max_conflicts - 1], max_conflicts),
        (Conflict(REMAINING_CONFLICTS_LABEL), rest),
    ]


def _conflict_with_patch(root: Element, reversed_root: Element, conflict: Conflict, nodes: tuple[str, str]) -> ConflictRecord:
    """Return the record of a merge conflict, including a patch with which an administrator can restore the losing value.

    The patch turns the merged CIB `root` into `reversed_root`, the CIB in which the other side has won. It is omitted if it is
    too large, or if `reversed_root` violates the schema. `nodes` holds the names of the two nodes whose CIBs were merged.
    """
    words = conflict.thing, conflict.kept, conflict.lost, nodes[not conflict.is_of_first]
    patch = (
        None
        if schema_violation_reports(reversed_root)
        else make_patchset_between_elements(root, reversed_root, with_digest=False)
    )
    if patch is None:
        return make_conflict_record(*words, "")
    for version in patch.findall("version"):
        patch.remove(version)
    text = compact_xml(patch).decode()
    return make_conflict_record(*words, text if len(text) <= CONFLICT_PATCH_CHARS_MAX else "")


def _document_with_configuration(root: Element, configuration: Element) -> Element:
    """Return a new `cib` element with the attributes of `root`, a copy of `configuration`, and an empty status."""
    twin = etree.Element("cib", dict(root.items()))
    twin.append(copy.deepcopy(configuration))
    etree.SubElement(twin, "status")
    return twin


def _newer_schema(first_schema: str, second_schema: str) -> str:
    """Return the newer of two schema names, so that a merge keeps a schema upgrade made on either side."""
    first = version_from_schema_name(first_schema)
    second = version_from_schema_name(second_schema)
    if first is None or second is None:
        return first_schema
    return first_schema if VERSIONS.index(first) >= VERSIONS.index(second) else second_schema
