"""Unpacks rsc_location constraints, which give resources a score on nodes, directly or by pattern, set or rule."""

from __future__ import annotations

import re

from lxml import etree

from standfast.base.cib_values import INVALID_SCORE_MESSAGE, parse_score
from standfast.base.configuration_reader import RuleContext, resolve_id_ref
from standfast.base.posix_regex import compile_posix_regex
from standfast.base.rules import expand_submatches, rule_passes
from standfast.scheduler.actions.operation_settings import rsc_params
from standfast.scheduler.cluster_model import Cluster, LocationScores, Node, Resource
from standfast.scheduler.cluster_options import Role
from standfast.scheduler.constraints.resource_references import (
    _iter_set_members,
    expand_tags,
    find_constraint_resource,
    parse_constraint_role,
    report_constraint_error,
    report_constraint_warning,
    report_ignored_constraint,
)
from standfast.scheduler.flags_and_policies import ProbeMode
from standfast.scheduler.placement.colocation_scores import node_attribute

_DISCOVERY_MODES = {"always": ProbeMode.ALWAYS, "never": ProbeMode.NEVER, "exclusive": ProbeMode.EXCLUSIVE}


def unpack_location(cluster: Cluster, constraint: etree._Element) -> None:
    """Unpack one rsc_location constraint."""
    expanded = expand_tags(cluster, constraint, {"rsc": "role"})
    if expanded is None:
        return

    for resource_set, rsc in _iter_set_members(cluster, expanded):
        _add_location_for_resource(cluster, expanded, rsc, resource_set.get("role"), resource_set.get("score"), ())
    if expanded.find("resource_set") is None:
        _unpack_simple_location(cluster, constraint)


def _unpack_simple_location(cluster: Cluster, constraint: etree._Element) -> None:
    name = constraint.get("rsc")
    if name is not None:
        rsc = find_constraint_resource(cluster, name)
        if rsc is None:
            report_constraint_warning(
                cluster, constraint, f"Ignoring constraint '{constraint.get('id')}' because resource '{name}' does not exist"
            )
        else:
            _add_location_for_resource(cluster, constraint, rsc, None, None, ())

    pattern = constraint.get("rsc-pattern")
    if pattern is None:
        return

    invert = pattern.startswith("!")
    try:
        compiled = compile_posix_regex(pattern[1:] if invert else pattern)
    except re.error:
        report_ignored_constraint(cluster, constraint, f"rsc-pattern has invalid value '{pattern}'")
        return

    for rsc in list(cluster.resources):
        match = compiled.search(rsc.id)
        if (match is None) == invert:
            groups = () if match is None else (match.group(0), *match.groups(""))
            _add_location_for_resource(cluster, constraint, rsc, None, None, groups)


def _parse_location_role(text: str | None) -> Role | None:
    """Parse the role to which a location constraint is limited. Return None if the role is invalid.

    Only Promoted and Stopped limit a constraint. With any other role, it applies to all roles (`Role.UNKNOWN`).
    """
    role = parse_constraint_role(text)
    return Role.UNKNOWN if role == Role.UNPROMOTED else role


def _add_location_for_resource(
    cluster: Cluster, constraint: etree._Element, rsc: Resource, role: str | None, score: str | None, submatches: tuple[str, ...]
) -> None:
    node_name = constraint.get("node")
    text = score if score is not None else constraint.get("score")
    if node_name is None or text is None:
        # Schemas before 4.0 allow several rules, and each has its own score.
        for element in constraint.iterchildren("rule"):
            _add_location_from_rule(cluster, constraint, resolve_id_ref(cluster, element), rsc, submatches)
        return
    node = cluster.find_node(node_name)
    if node is None:
        return
    points = parse_score(text, 0, cluster.health_scores)
    wanted = _parse_location_role(role if role is not None else constraint.get("role"))
    if points is None or wanted is None:
        wrong = f"'{text}' is not a valid score" if points is None else f"'{role or constraint.get('role')}' is not a valid role"
        report_constraint_error(cluster, constraint, f"Ignoring location constraint {constraint.get('id')} because {wrong}")
        return
    _register_location(cluster, constraint, constraint.get("id") or "", rsc, wanted, [(node, points)])


def _add_location_from_rule(
    cluster: Cluster, constraint: etree._Element, rule: etree._Element | None, rsc: Resource, submatches: tuple[str, ...]
) -> None:
    name = constraint.get("id")
    if rule is None:
        return

    rule_id = rule.get("id")
    if rule_id is None:
        report_constraint_error(cluster, constraint, f"Ignoring location constraint '{name}' because its rule has no id")
        return

    wanted = _parse_location_role(rule.get("role"))
    boolean = (rule.get("boolean-op") or "and").lower()
    attribute = rule.get("score-attribute")
    points = 0 if attribute is not None else parse_score(rule.get("score") or "", 0, cluster.health_scores)
    if wanted is None or boolean not in ("and", "or"):
        wrong = f"role '{rule.get('role')}'" if wanted is None else f"boolean-op '{rule.get('boolean-op')}'"
        report_constraint_error(
            cluster, constraint, f"Ignoring location constraint '{name}' because rule '{rule_id}' has invalid {wrong}"
        )
        return
    if points is None or (attribute is None and rule.get("score") is None):
        bad = f"'{rule.get('score')}' is not a valid score: {INVALID_SCORE_MESSAGE}"
        why = "neither score nor score-attribute was specified" if rule.get("score") is None else bad
        report_constraint_error(cluster, constraint, f"Ignoring location constraint rule {rule_id} because {why}")
        return

    scores: list[tuple[Node, int]] = []
    for node in cluster.nodes:
        subject = RuleContext(node.attrs, rsc_params(cluster, rsc, node), rsc.meta, submatches=submatches)
        if not rule_passes(cluster, rule, subject):
            continue
        if attribute is not None:
            meant = expand_submatches(attribute, submatches)
            cluster.notes.attributes_read.add(meant)
            value = node_attribute(node, meant, rsc, assigned=False)
            found = parse_score(value, 0, cluster.health_scores) if value else None
            if found is None:
                continue
            points = found
        scores.append((node, points))

    scores.reverse()
    _register_location(cluster, constraint, rule.get("id") or "", rsc, wanted, scores)


def _register_location(
    cluster: Cluster, constraint: etree._Element, source: str, rsc: Resource, role: Role, scores: list[tuple[Node, int]]
) -> None:
    mode = _DISCOVERY_MODES.get((constraint.get("resource-discovery") or "always").lower())
    if mode is None:
        what = f"Invalid resource-discovery value {constraint.get('resource-discovery')} in location constraint"
        report_constraint_error(cluster, constraint, what)
        mode = ProbeMode.ALWAYS
    if mode == ProbeMode.EXCLUSIVE:
        rsc.exclusive_probes = True
    sentence = f"constraint {constraint.get('id')}"
    if source != constraint.get("id"):
        sentence += f", rule {source}"
    made = LocationScores(source, rsc, mode, role, scores, sentence)
    cluster.locations.append(made)
    rsc.locations.append(made)
