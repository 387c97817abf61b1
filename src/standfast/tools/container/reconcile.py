"""Makes the running cluster match a container's declaration, if that is news (crm_language/declaration_record.py).

A node with an empty volume may start alone, and so create a second CIB. When the nodes meet, one of the two CIBs is dropped.
Two rules make that safe. A CIB that all nodes have shared gets a higher admin_epoch, and so wins over one that they have not.
And a node keeps reconciling until its CIB is such a one, so a new declaration is applied again if its first CIB was dropped.
Until then its secrets are provisional, and lose to the cluster's in the same way.

The nodes may meet between any two calls, so each change first confirms that the decision still holds for the present CIB.
"""

from __future__ import annotations

import contextlib
import time
from pathlib import Path

from standfast.base.exit_codes import EXIT_DISCONNECTED
from standfast.base.report import Refused, error, warning
from standfast.base.status_reply import StatusReply
from standfast.client.local_files import RUN_DIR
from standfast.config.corosync_conf_edit import without_node
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.declaration_plan import DeclaredObjects, Plan
from standfast.crm_language.declaration_record import read_declaration_record, record_declaration
from standfast.crm_language.unfinished_apply import undo_stop, unfinished_apply
from standfast.shell.command_context import CommandContext
from standfast.shell.editing.apply_command import (
    DELETES_ALL_CODE,
    DELETES_UNASKED_CODE,
    carry_out,
    is_confirmed,
    refuse_deletion_of_all,
    show_plan,
)
from standfast.shell.editing.declared_text import INITIAL_ADDRESS_ID
from standfast.shell.editing.resource_secrets import ResourceSecrets
from standfast.shell.hosts.declaration_checks import DECLARATION_FAULT_FILE
from standfast.shell.hosts.other_nodes import replace_corosync_conf_on_members
from standfast.shell.levels.corosync import parse_conf_without_dns, read_corosync_conf
from standfast.tools.container.declaration import Declaration, with_declared_node
from standfast.tools.container.variables import DELETIONS_VARIABLE, FORCE_VARIABLE, VIP_VARIABLE

STARTUP_POLL_S, STARTUP_S = 0.02, 10.0
"""Poll a starting node every STARTUP_POLL_S for at most STARTUP_S, because no failover IP starts until it is configured."""
POLL_S = 1.0
RETRY_DELAYS_S = (0.1, 1, 2, 5, 10, *(30,) * 20)
"""The pauses after a refusal, such as that of removing a node that still runs. After the last one, only a restart tries again."""
ESTABLISHED_ADMIN_EPOCH = 1
_FINAL_REFUSAL_CODES = (DELETES_ALL_CODE, DELETES_UNASKED_CODE, "container.unknown-variable", "container.variable")
"""The refusals that only a corrected declaration ends."""


class NotNow(Exception):
    """The declaration cannot be dealt with at this moment. That is no fault, and the next round tries again."""


def reconcile_until_established(session: CommandContext, declaration: Declaration) -> bool:
    """Reconcile until the cluster's CIB is one that all nodes have shared. Return False if the declaration stays refused."""
    fault_file, delays_s = Path(RUN_DIR, DECLARATION_FAULT_FILE), list(RETRY_DELAYS_S)
    hurry_until_s = time.monotonic() + STARTUP_S
    while True:
        pause_s = STARTUP_POLL_S if time.monotonic() < hurry_until_s else POLL_S
        try:
            is_established = reconcile(session, declaration, session.cluster.status())
            fault_file.unlink(missing_ok=True)
            if is_established:
                return True
            pause_s, hurry_until_s = POLL_S, 0.0
        except NotNow:
            pass
        except Refused as refused:
            if refused.exit_code != EXIT_DISCONNECTED:
                session.output.print_reports(refused.reports)
                with contextlib.suppress(OSError):
                    fault_file.write_text(refused.reports[0].as_one_line())
                if not delays_s or refused.reports[0].code in _FINAL_REFUSAL_CODES:
                    return False
                pause_s = delays_s.pop(0)
        time.sleep(pause_s)


def reconcile(session: CommandContext, declaration: Declaration, status: StatusReply) -> bool:
    """Apply or only record this node's declaration. Return True if the CIB is one that all nodes have shared.

    Raise NotNow if the node may not change the CIB yet, or if another CIB has taken its place meanwhile.
    """
    if status["local_state"] != "active":
        raise NotNow
    configuration, node = session.cluster.configuration(), status["local_node"]
    record = read_declaration_record(configuration)
    is_from_older_image = declaration.verbatim_digest in (record.by_node.get(node), record.in_force)
    digest = declaration.verbatim_digest if is_from_older_image else declaration.digest
    is_news, is_established = record.is_news(node, digest), _is_established(configuration)
    # Without quorum, the CIB could be out of date. One that has never had a declaration has nothing to lose.
    if not status["quorate"] and (record.in_force or _listed_ids() != {each.id for each in declaration.nodes}):
        raise NotNow

    def confirm_decision(present: Configuration) -> None:
        if present.find_node(node) is None or read_declaration_record(present).is_news(node, digest) != is_news:
            raise NotNow

    def add_record(present: Configuration) -> None:
        confirm_decision(present)
        record_declaration(present, node, digest, is_applied=is_news)

    confirm_decision(configuration)
    if is_news:
        objects = declaration.objects_for(configuration)
        plan = _approved_plan(session, declaration, objects)
        if declaration.implied_properties(plan.present) != declaration.implied_properties(configuration):
            raise NotNow
        confirm_decision(session.cluster.configuration())  # No commit guards the nodelist and the secrets.
        _change_nodelist(session, declaration, status)
        secrets = ResourceSecrets(session, uses_cib=False, are_provisional=not is_established)
        for (resource, parameter), value in declaration.secrets.items():
            secrets.set(resource, parameter, value)
        carry_out(session, objects, plan, add_record)
    else:
        if (unfinished := unfinished_apply(configuration)) and unfinished.node == node:
            session.change(undo_stop)  # This container was stopped in the middle of a change that it no longer declares.
        if record.by_node.get(node) != digest:
            session.change(add_record)

    if not is_established:
        online = {each["id"] for each in status["situation"]["nodes"] if each["online"]}
        if all(str(each.id) in online or each.is_witness for each in parse_conf_without_dns(read_corosync_conf()).nodelist):
            session.cluster.apply([{"kind": "modify", "xml": f'<cib admin_epoch="{ESTABLISHED_ADMIN_EPOCH}"/>'}])
        return False  # The next round reads the CIB again, which may have been another one until a moment ago.
    if read_declaration_record(session.cluster.configuration()).in_force != digest:
        what, remedy = "this node's declaration is out of date, and is not applied", "copy the newer one from another host"
        session.output.say(warning("declaration.differs", what, "", remedy))
    return True


def _approved_plan(session: CommandContext, declaration: Declaration, objects: DeclaredObjects) -> Plan:
    """Print and return the plan. Raise Refused if the declaration is in doubt, or deletes something without consent."""
    if declaration.doubts:
        first = declaration.doubts[0]  # The start of the container has printed all of them.
        raise Refused(first._replace(what="nothing was changed", why=first.what))
    session.output.info(f"applying the declaration {declaration.digest}")
    consent = f"if you mean that, add {FORCE_VARIABLE}=true"
    try:
        plan = show_plan(session, objects, is_forced=declaration.is_forced)
        if not declaration.is_forced:  # After a restart of all hosts, nothing runs yet.
            refuse_deletion_of_all(plan, frozenset(plan.present.resource_names()))
    except Refused as refused:
        if refused.reports[0].code == DELETES_ALL_CODE:
            raise Refused(refused.reports[0]._replace(remedy=consent)) from None
        raise
    if declaration.is_vip_empty and INITIAL_ADDRESS_ID in plan.deleted_resources and not declaration.is_forced:
        what, why = "nothing was changed", f"{VIP_VARIABLE} is empty, which would delete {INITIAL_ADDRESS_ID}"
        raise Refused(error("container.variable", what, why, "give it a value; if you mean that, remove it"))
    is_agreed = declaration.allows_deletions or declaration.is_forced
    if not is_confirmed(session, plan, is_agreed=is_agreed, flag=f"{DELETIONS_VARIABLE}=true"):
        raise Refused(error(DELETES_UNASKED_CODE, "nothing was changed"))
    return plan


def _is_established(configuration: Configuration) -> bool:
    return int(configuration.root.get("admin_epoch", "0")) >= ESTABLISHED_ADMIN_EPOCH


def _listed_ids() -> set[int]:
    return {int(node.id) for node in parse_conf_without_dns(read_corosync_conf()).nodelist}


def _change_nodelist(session: CommandContext, declaration: Declaration, status: StatusReply) -> None:
    """Remove and add nodes until the nodelist is the declared one. The engines accept only one such change at a time."""
    declared, listed = {node.id for node in declaration.nodes}, _listed_ids()
    for node_id in sorted(listed - declared):
        text = read_corosync_conf()
        replace_corosync_conf_on_members(session, without_node(text, parse_conf_without_dns(text), str(node_id)))
    for known in status["situation"]["nodes"]:
        if known["kind"] == "member" and known["id"].isdecimal() and int(known["id"]) not in declared:
            session.cluster.call("node.forget", node=known["name"])
    for node in (each for each in declaration.nodes if each.id not in listed):
        replace_corosync_conf_on_members(session, with_declared_node(read_corosync_conf(), node))
