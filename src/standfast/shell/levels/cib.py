"""`crm cib` manages drafts of the configuration, and `crm cibstatus` simulates events. Neither affects the running cluster.

Drafts are the shadow CIBs of `crm_shadow` (client/shadow_cibs.py). While a draft is in use, every command works on it.
"""

from __future__ import annotations

import copy
import os
from contextlib import closing
from itertools import count

from lxml import etree

from standfast.base.cib_values import FALSE_SPELLINGS, is_true
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.client import shadow_cibs
from standfast.client.local_files import CIB_SHADOW_VARIABLE, STATE_DIR
from standfast.shell import simulate_command
from standfast.shell import simulated_status as supposed_status
from standfast.shell.command_context import CommandContext
from standfast.shell.command_table import Arity, CommandCall, Level, command, exactly_one, one_or_more, split_flags, usage_error
from standfast.shell.running_cluster import CALL_TIMEOUT_S, connect_ignoring_shadow_cib
from standfast.shell.shell_output import unreadable_file_error
from standfast.shell.simulated_status import INJECTION_FIELD_BY_NODE_STATE, INJECTION_FIELD_BY_TICKET_COMMAND
from standfast.shell.simulated_status import LIVE as LIVE_STATUS

LIVE_CIB_NAME = "live"
_NEW_USAGE = "new [NAME] [empty] [force] [withstatus]"

_LOAD_USAGE = "load FILE|shadow:DRAFT|live"
_SAVE_USAGE = "save [FILE|shadow:DRAFT]"
_OP_USAGE = "op OPERATION RSC EXIT_CODE [STATUS] [NODE]"


def _current_shadow_cib_name() -> str:
    """Return the name of the shadow CIB (draft) that commands currently work on, or "" for the live cluster."""
    return os.environ.get(CIB_SHADOW_VARIABLE, "")


def switch_to_shadow_cib(session: CommandContext, name: str) -> None:
    """Switch to the named shadow CIB, or to the live cluster if `name` is empty. Raise Refused if edits are uncommitted."""
    if session.edit is not None and session.edit.has_changes:
        where = _current_shadow_cib_name() or "the cluster"
        what = f"there are changes pending for {where}"
        raise Refused(error("shell.pending", what, "", "commit or refresh in configure first"))
    if name:
        if not shadow_cibs.exists(name):
            raise shadow_cibs.shadow_not_found_error(name)
        os.environ[CIB_SHADOW_VARIABLE] = name
    else:
        os.environ.pop(CIB_SHADOW_VARIABLE, None)
    session.edit = None
    session.simulated_status = None


class CibLevel(Level):
    """The shell level `crm cib`, which manages shadow CIBs (drafts of the configuration).

    The name of the shadow CIB in use is kept in an environment variable, so that other tools work on it too.
    """

    name = "cib"
    levels = (("cibstatus", "what if: a node lost, an operation failed"),)

    @command(_NEW_USAGE, "make a draft of the cluster's configuration and work on it", completes=("draft", "draft_words"))
    def do_new(self, call: CommandCall) -> bool:
        """Create a shadow CIB, a draft of the configuration, and switch to it.

        With `empty`, it starts as a blank CIB and needs no running cluster. With `force`, it overwrites an existing one.
        """
        names, is_forced = split_flags(call.words, "force", "--force")
        names, is_empty = split_flags(names, "empty")
        names, _ = split_flags(names, "withstatus")
        if len(names) > 1:
            raise usage_error(_NEW_USAGE)
        taken = [] if names else shadow_cibs.names()
        name = (
            _require_valid_shadow_name(names[0]) if names else next(name for n in count(1) if (name := f"draft-{n}") not in taken)
        )
        xml = shadow_cibs.empty_cib_xml() if is_empty else _live_cib_xml()
        shadow_cibs.write(name, xml, replace=is_forced or self.is_forced, is_copy=not is_empty)
        switch_to_shadow_cib(self.session, name)
        self.output.info(
            f"{name} shadow CIB created and in use: nothing reaches the cluster before cib commit (later: crm -c {quoted(name)})"
        )
        return True

    @command("use [NAME]", "work on a draft; without a name, on the cluster again", completes=("draft_or_live", "withstatus"))
    def do_use(self, call: CommandCall) -> bool:
        names = [word for word in call.words if word != "withstatus"]
        if len(names) > 1:
            raise usage_error("use [NAME]")
        switch_to_shadow_cib(self.session, "" if names in ([], [LIVE_CIB_NAME]) else names[0])
        self.output.info(
            f"now working on {f'the draft {_current_shadow_cib_name()}' if _current_shadow_cib_name() else 'the cluster'}"
        )
        return True

    @command("list", "list the drafts")
    def do_list(self, _call: CommandCall) -> bool:
        self.output.write("\n".join(shadow_cibs.names()))
        return True

    @command("diff", "show what the draft in use would change in the cluster")
    def do_diff(self, _call: CommandCall) -> bool:
        """Print the changes between the shadow CIB in use and the cluster, in the format of `crm_shadow --diff`."""
        from standfast.compat.cib_text import patch_text

        with closing(connect_ignoring_shadow_cib(CALL_TIMEOUT_S)) as cluster:
            changes = shadow_cibs.diff_against_cluster(self._given_or_current_shadow_name(()), cluster)
        self.output.write(patch_text(etree.fromstring(changes.encode())) if changes else "")
        return True

    @command("commit [NAME]", "apply a draft to the cluster", completes=("draft",))
    def do_commit(self, call: CommandCall) -> bool:
        """Apply a shadow CIB to the live cluster. The shadow CIB is not deleted."""
        from standfast.shell.editing.data_gate import GatedCib

        name = self._given_or_current_shadow_name(call.words)
        with closing(connect_ignoring_shadow_cib(CALL_TIMEOUT_S)) as cluster:
            shadow_cibs.commit(name, GatedCib(cluster), "crm")
        self.output.info(f"committed '{name}' shadow CIB to the cluster")
        return True

    @command(
        "reset NAME", "recreate a draft from the cluster", completes=("draft",), destructive=True, takes=exactly_one("a draft")
    )
    def do_reset(self, call: CommandCall) -> bool:
        """Overwrite a shadow CIB with the cluster's current CIB, discarding its changes."""
        if not shadow_cibs.exists(call.words[0]):
            raise shadow_cibs.shadow_not_found_error(call.words[0])
        shadow_cibs.write(call.words[0], _live_cib_xml(), replace=True, is_copy=True)
        if call.words[0] == _current_shadow_cib_name():
            self.session.edit = None
        self.output.info(f"copied the cluster's configuration to {call.words[0]}")
        return True

    @command("delete NAME...", "remove drafts", completes=("draft",), destructive=True, takes=one_or_more("a draft"))
    def do_delete(self, call: CommandCall) -> bool:
        for name in call.words:
            if name == _current_shadow_cib_name():
                raise Refused(error("shell.in-use", f"{name} is in use", "", "crm cib use"))
            if not shadow_cibs.exists(name):
                raise shadow_cibs.shadow_not_found_error(name)
            shadow_cibs.delete(name)
            self.output.info(f"{name} shadow CIB deleted")
        return True

    @command("import FILE|NUMBER [NAME] [force]", "make a draft of a CIB in a file and work on it", completes=("file", "draft"))
    def do_import(self, call: CommandCall) -> bool:
        """Create a shadow CIB from a CIB file, or from a saved scheduler input given by name (pe-input-12) or number."""
        from standfast.client.cib_file import read_xml_file

        words, is_forced = split_flags(call.words, "force", "--force")
        if not 1 <= len(words) <= 2:
            raise usage_error(self.table["import"].usage, "Expected a file")
        path = _find_cib_file(words[0])
        name = _require_valid_shadow_name(words[1] if len(words) == 2 else os.path.basename(path).partition(".")[0])
        try:
            xml = read_xml_file(path).decode()
        except OSError as fault:
            raise unreadable_file_error(path, fault) from fault
        shadow_cibs.write(name, xml, replace=is_forced or self.is_forced, is_copy=False)
        switch_to_shadow_cib(self.session, name)
        self.output.info(f"{path} imported to the shadow CIB {name}, which is in use now")
        return True

    def _given_or_current_shadow_name(self, words: tuple[str, ...]) -> str:
        name = words[0] if len(words) == 1 else _current_shadow_cib_name()
        if len(words) > 1 or not name:
            raise Refused(error("shell.no-draft", "no draft is in use", "", "crm cib list, then crm cib use NAME"))
        return name


def _require_valid_shadow_name(name: str) -> str:
    """Return `name` if it is allowed for a new shadow CIB. Raise Refused for `live`, which means the running cluster."""
    if name == LIVE_CIB_NAME:
        raise Refused(error("shell.usage", f"a draft cannot be called {name}", "that is the cluster itself", "another name"))
    return name


def _live_cib_xml() -> str:
    with closing(connect_ignoring_shadow_cib(CALL_TIMEOUT_S)) as cluster:
        return shadow_cibs.cluster_cib_xml(cluster)


def _find_cib_file(name_or_number: str) -> str:
    """Return the path of a CIB file, looking among the saved scheduler inputs too. Raise Refused if it does not exist."""
    if os.path.isfile(name_or_number):
        return name_or_number
    folder = os.path.join(STATE_DIR, "pengine")
    names = [name_or_number, *(f"pe-{kind}-{name_or_number}" for kind in ("input", "warn", "error"))]
    for name in names:
        for path in (os.path.join(folder, name), os.path.join(folder, f"{name}.bz2")):
            if os.path.isfile(path):
                return path
    raise Refused(error("shell.file", f"there is no file {name_or_number}", f"neither here nor in {folder}"))


class CibStatusLevel(Level):
    """The `cibstatus` level, which edits a simulated cluster status that is kept in the session."""

    name = "cibstatus"

    @command(_LOAD_USAGE, "load the status from a file, a draft or the cluster", completes=("file",), takes=exactly_one("a file"))
    def do_load(self, call: CommandCall) -> bool:
        """Load the cluster status on which `crm cibstatus` and `crm configure simulate` base their simulation."""
        supposed_status.load(self.session, call.words[0])
        return True

    @command(_SAVE_USAGE, "write the status to a file or draft, for crm_simulate and later", completes=("file",))
    def do_save(self, call: CommandCall) -> bool:
        """Save the simulated status to a file or shadow CIB.

        An existing target keeps its configuration. A new target gets the configuration that is being edited.
        """
        found = supposed_status.current_simulated_status(self.session)
        target = call.words[0] if call.words else found.origin
        if len(call.words) > 1:
            raise usage_error(_SAVE_USAGE)
        if target == LIVE_STATUS:
            why = "its nodes say what their status is"
            raise Refused(error("shell.live-status", "the status cannot be saved to the running cluster", why, "save FILE"))
        edit = self.session.edit
        supposed_status.save_simulated_status(found, target, edit.now.configuration if edit is not None else None)
        self.output.info(f"saved to {target}")
        return True

    @command("origin", "say where the status comes from")
    def do_origin(self, _call: CommandCall) -> bool:
        found = self.session.simulated_status
        origin = found.origin if found is not None else supposed_status.current_cib_source()
        self.output.write(f"{origin} (modified)" if found is not None and found.changes else origin)
        return True

    @command("show [changed]", "show the status as XML, or what was changed in it", completes=("changed",))
    def do_show(self, call: CommandCall) -> bool:
        """Print the simulated status as XML or, with `changed`, list the simulated events in order."""
        if call.words not in ((), ("changed",)):
            raise usage_error("show [changed]")
        found = supposed_status.current_simulated_status(self.session)
        if call.words:
            self.output.write("\n".join(found.changes))
            return True
        status = copy.deepcopy(found.root.find("status"))
        if status is not None:
            etree.indent(status)
            self.output.write(etree.tostring(status, encoding="unicode", with_tail=False))
        return True

    @command("node NODE online|offline|unclean", "suppose that a node joins, leaves or is lost", completes=("node", "node_state"))
    def do_node(self, call: CommandCall) -> bool:
        """Simulate a node state: `online`, `offline` (a clean shutdown) or `unclean` (lost without warning)."""
        match call.words:
            case (node, state) if state in INJECTION_FIELD_BY_NODE_STATE:
                return self._inject_events(f"node {node} {state}", **{INJECTION_FIELD_BY_NODE_STATE[state]: (node,)})
        raise usage_error("node NODE online|offline|unclean")

    @command(
        _OP_USAGE,
        "suppose that an operation had this result",
        completes=("operation", "resource", "op_result", "node"),
        takes=Arity(3, 5),
    )
    def do_op(self, call: CommandCall) -> bool:
        """Simulate the result of a resource operation.

        OPERATION is probe, monitor[:INTERVAL], start, stop, promote, etc. EXIT_CODE is a number or a name such as success or
        generic. STATUS is timeout, error, pending or notsupported.
        """
        supposed_status.inject_operation(self.session, call.words)
        return self._save_status_if_shell_exits()

    @command("quorum yes|no", "suppose that this partition has quorum, or has none", completes=("yes_no",))
    def do_quorum(self, call: CommandCall) -> bool:
        if len(call.words) != 1 or not (is_true(call.words[0]) or call.words[0].lower() in FALSE_SPELLINGS):
            raise usage_error("quorum yes|no")
        has_quorum = is_true(call.words[0])
        return self._inject_events(f"quorum {'yes' if has_quorum else 'no'}", quorum="1" if has_quorum else "0")

    @command(
        "ticket TICKET grant|revoke|activate|standby",
        "suppose that this site has a ticket, or has lost it",
        completes=("none", "supposed_ticket"),
    )
    def do_ticket(self, call: CommandCall) -> bool:
        match call.words:
            case (ticket, verb) if verb in INJECTION_FIELD_BY_TICKET_COMMAND:
                return self._inject_events(f"ticket {ticket} {verb}", **{INJECTION_FIELD_BY_TICKET_COMMAND[verb]: (ticket,)})
        raise usage_error("ticket TICKET grant|revoke|activate|standby")

    def _inject_events(self, change: str, **events: object) -> bool:
        supposed_status.inject_events(self.session, change, **events)
        return self._save_status_if_shell_exits()

    def _save_status_if_shell_exits(self) -> bool:
        """Save the simulated cluster status if the shell runs a single command from its arguments, and so is about to exit.

        The status is written back to the file or shadow CIB that it came from. If it came from the live cluster, only a
        warning is printed.
        """
        found = self.session.simulated_status
        if found is None or not self.session.is_from_command_line:
            return True
        if found.origin == LIVE_STATUS:
            remedy = "type cibstatus, and the commands there: simulate shows what follows; or crm what-if"
            self.output.warn("this was only a simulation: nothing in the cluster changes", remedy)
        else:
            supposed_status.save_simulated_status(found, found.origin)
        return True

    @command(
        "simulate [nograph] [v...] [scores] [utilization] [actions]",
        "show what the cluster would do, and how it would look afterwards",
        completes=("simulate",),
    )
    def do_simulate(self, call: CommandCall) -> bool:
        """Simulate a transition with the configuration that was loaded along with the simulated status.

        To simulate the configuration that is being edited, use `configure simulate` instead.
        """
        return simulate_command.simulate(self.session, supposed_status.cib_for_simulation(self.session), call.words)

    @command("run [nograph] [v...] [scores] [utilization] [actions]", "show what the cluster would do", completes=("simulate",))
    def do_run(self, call: CommandCall) -> bool:
        """Show the actions that the cluster would take, without simulating their results."""
        return simulate_command.simulate(
            self.session, supposed_status.cib_for_simulation(self.session), call.words, carries_out=False
        )
