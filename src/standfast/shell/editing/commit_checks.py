"""Checks before a commit whether it would stop running resources, by deleting them or by banning them from every node.

The cluster stops a running resource that was removed from the configuration. If the resource is in maintenance, it stops
once it is managed again. Renaming a resource stops it too, because its old id disappears. Only a failover IP keeps running
under its new name, unless `crm configure apply` does the renaming.

crm_language/configuration_edit.py decides which deletions are refused, and base/rules.py evaluates rules.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING

from standfast.base.agent_names import FAILOVER_IP, HEALTH_CHECK_AGENT, NOTIFY_AGENT
from standfast.base.primitive_settings import agent_of
from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, error, notice, warning
from standfast.cib import known_agents
from standfast.client.daemon_connection import engine_status
from standfast.client.local_files import selected_cib_file
from standfast.crm_language.configuration_edit import resources_stopped_by_deleting
from standfast.crm_language.grammar_tables import RESOURCE_KEYWORDS
from standfast.shell.editing.configuration_attributes import set_meta_recursively

if TYPE_CHECKING:
    from lxml import etree

    from standfast.crm_language.configuration import ConfigObject, Configuration
    from standfast.shell.command_context import CommandContext
    from standfast.shell.editing.configure_session import EditState

BAN_SCORES = ("-INFINITY", "-inf")


def resources_stopped_by_deletion(session: CommandContext, edit: EditState, names: Sequence[str]) -> frozenset[str]:
    """Return the running resources that deleting `names` would stop. The cluster is queried only if a name is a resource."""
    wanted = frozenset(names)
    involved: set[str] = set()
    for item in edit.now.objects():
        if item.ident in wanted and item.keyword in RESOURCE_KEYWORDS:
            involved.update(resources_stopped_by_deleting(item))
    return session.cluster.running_managed_resources() & involved if involved else frozenset()


def stop_resources_before_deletion(session: CommandContext, edit: EditState, running: Collection[str]) -> None:
    """Stop the resources in `running` on the live cluster, and wait until they have stopped, so that they can be deleted.

    Also set target-role=Stopped in the uncommitted `edit`, so that it matches the cluster. Unmanaged resources only get a
    warning: they ignore target-role, and stop only once they are deleted.
    """
    alone = session.cluster.running_unmanaged_resources() & frozenset(running)
    for name in sorted(alone):
        session.output.warn(f"{name} runs unmanaged: the cluster stops it as soon as it is no longer configured")
    names = sorted(frozenset(running) - alone)
    if not names:
        return

    session.output.info(f"stopping {', '.join(names)} first")

    def alter(configuration: Configuration) -> None:
        configuration.build_index()  # speeds up many lookups; safe because no object is added or removed
        for name in names:
            if configuration.find_resource(name) is not None:
                set_meta_recursively(configuration, name, "target-role", "Stopped")
        configuration.drop_index()

    session.change(alter)
    session.cluster.wait()
    still = session.cluster.running_resource_ids() & set(names)
    if still:
        raise Refused(error("crm.running", f"{', '.join(sorted(still))} did not stop", "", "crm status"))
    alter(edit.base)
    alter(edit.now)


def warn_of_running_orphans(session: CommandContext, removed: Mapping[str, ConfigObject]) -> None:
    """Warn about unmanaged resources that are still running although a commit has deleted them.

    The warning explains how to keep them running.
    """
    if not removed:
        return
    for name in sorted(session.cluster.running_unmanaged_resources() & removed.keys()):
        what = f"{name} is still running, but is no longer configured"
        why = "when maintenance ends, the cluster stops it"
        remedy = f"to keep it running, first run: crm resource refresh {quoted(name)}"
        session.output.say(warning("crm.left-running", what, why, remedy), "configure")


def report_changed_patience(session: CommandContext, before: Configuration, after: Configuration) -> None:
    """Tell the user if a commit has changed how much silence the cluster tolerates."""
    from standfast.diagnosis.tolerated_silence import describe_changed_patience, does_timeout_follow_stake

    message = describe_changed_patience(before.configuration, after.configuration)
    if message and not selected_cib_file() and does_timeout_follow_stake(engine_status()):
        session.output.info(message)


def settle_what_clones_need(session: CommandContext, edit: EditState) -> None:
    """Add the meta attributes that well-known agents need to the edit, and say so. A CIB_file is left as it is.

    A user at a terminal also learns of a new clone that would start on a host that boots alone, because it may have data too.
    """
    if selected_cib_file() or edit.now is edit.base:
        return
    configuration = edit.now.configuration
    session.output.print_reports(known_agents.meet_needs(configuration), "configure")
    if not session.output.is_interactive or not known_agents.serves_after_lone_boot(configuration):
        return
    cloned_before = set(edit.base.configuration.xpath("resources/clone//primitive/@id"))
    for primitive in configuration.iterfind("resources/clone//primitive"):
        name = primitive.get("id", "")
        is_service = agent_of(primitive) not in (FAILOVER_IP, HEALTH_CHECK_AGENT, NOTIFY_AGENT)
        is_new = name not in cloned_before and is_service and known_agents.is_in_unpromoted_clone(primitive)
        if is_new and not any(known_agents.is_stated(primitive, each) for each in ("lone-boot", "requires")):
            what = f"{name} also starts on a host that boots alone"
            remedy = f"if it has data: crm resource meta {quoted(name)} set lone-boot wait"
            session.output.say(notice("crm.starts-alone", what, remedy=remedy), "configure")


def confirm_if_rule_stops_resource(session: CommandContext, edit: EditState) -> bool:
    """Warn if a new location rule would stop a running resource. Return True if the commit may proceed.

    For example, `-inf: not_defined pingd` bans the resource from all nodes until an agent sets the node attribute `pingd`.
    Pacemaker behaves in the same way.
    """
    changed = edit.changed_ids
    locations = [item for item in edit.now.objects() if item.ident in changed and item.keyword == "location"]
    if not any(list(_node_attributes_required_by(item.element)) for item in locations):
        return True  # No changed location constraint depends on a node attribute, so there is nothing to check.
    running, cib = session.cluster.running_resource_ids(), session.cluster.cib()
    present = {pair.get("name") for pair in cib.iterfind("configuration/nodes/node/instance_attributes/nvpair")}
    present |= {pair.get("name") for pair in cib.iterfind("status/node_state/transient_attributes/instance_attributes/nvpair")}
    said = [
        _missing_attribute_warning(item.ident, item.element.get("rsc") or "", attribute)
        for item in locations
        if _is_resource_running(edit.now, item.element.get("rsc"), running)
        for attribute in _node_attributes_required_by(item.element)
        if attribute not in present
    ]
    session.output.print_reports(said, "configure")
    return not (said and session.output.is_interactive) or session.output.ask("Do you still want to commit")


def confirm_if_resilience_drops(session: CommandContext, edit: EditState) -> bool:
    """Warn if the edit would make the cluster cope worse with a failure. Return True if the commit may proceed.

    At the interactive prompt, the user must confirm an edit that makes the loss of a host more harmful.
    A single command on the `crm` command line only prints the warning. If `crm` is run by a script, nothing is checked.
    """
    if not session.output.is_interactive or selected_cib_file():
        return True
    from standfast.shell.why_and_what_if import warn_if_change_reduces_fault_tolerance

    is_worse = warn_if_change_reduces_fault_tolerance(session, edit.now.configuration)
    return not is_worse or session.is_one_line or session.output.ask("Do you still want to commit")


def _node_attributes_required_by(location: etree._Element) -> Iterator[str]:
    """Yield the node attributes that a location constraint requires: it bans every node that lacks one of them."""
    for rule in location.iterfind("rule"):
        expressions = list(rule)
        is_enough = len(expressions) == 1 or rule.get("boolean-op") == "or"
        if rule.get("score") in BAN_SCORES and is_enough:
            yield from (one.get("attribute") or "" for one in expressions if one.get("operation") == "not_defined")


def _is_resource_running(edited: Configuration, name: str | None, running: Collection[str]) -> bool:
    resource = None if name is None else edited.find_resource(name)
    return resource is not None and any(one.get("id") in running for one in resource.iter("primitive", "group", "clone"))


def _missing_attribute_warning(constraint: str, resource: str, attribute: str) -> Report:
    return warning(
        "crm.attribute-missing",
        f"{resource} stops everywhere until a node has the attribute {attribute}",
        f"{constraint} forbids it where {attribute} is not defined, and no node has it yet",
        f"first commit the resource that sets {attribute}, then {constraint} once crm_mon -A1 shows the attribute",
    )
