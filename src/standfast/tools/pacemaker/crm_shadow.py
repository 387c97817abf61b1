"""`crm_shadow` manages shadow CIBs: drafts of the configuration that can be changed and tried out before they are committed.

The drafts are stored by client/shadow_cibs.py. This module parses options, prints results, and starts a shell that uses a draft.
"""

from __future__ import annotations

import os
import sys

from standfast.base.exit_codes import EXIT_NO_SUCH_OBJECT, EXIT_NOT_CONFIGURED, EXIT_SYSTEM_FILE_ERROR, EXIT_USAGE, refusal
from standfast.base.report import Refused
from standfast.cli.manager_client import ManagerClient
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions, option
from standfast.cli.tool_runner import ToolOutputCollector, tool_entry_point
from standfast.client import shadow_cibs
from standfast.client.local_files import CIB_FILE_VARIABLE, CIB_SHADOW_VARIABLE, refuse_remote_cib, shadow_path

EXIT_DIFFERENT = 1
COMMAND = CommandLineDefinition(
    "crm_shadow",
    "Work on a draft of the configuration (a shadow CIB). While CIB_shadow names it, every tool reads and changes the draft "
    "instead of the cluster.",
    {
        "Queries about the current draft": (
            option("which", "w", "which", text="print its name"),
            option("display", "p", "display", text="print its XML"),
            option("diff", "d", "diff", text="print what it changes; exit code 1 when there is a difference"),
            option("file", "F", "file", text="print the path of its file"),
        ),
        "Commands": (
            option("create", "c", "create", value="NAME", text="make a draft of the cluster's configuration"),
            option("create-empty", "e", "create-empty", value="NAME", text="make an empty one"),
            option("commit", "C", "commit", value="NAME", text="make it the cluster's configuration (needs --force)"),
            option("delete", "D", "delete", value="NAME", text="remove it (needs --force)"),
            option("edit", "E", "edit", text="open the current one in $EDITOR"),
            option("reset", "r", "reset", value="NAME", text="recreate it from the cluster (needs --force)"),
            option("switch", "s", "switch", value="NAME", text="work on another draft"),
        ),
        "Further options": (
            option("force", "f", "force", text="confirm a dangerous command"),
            option("batch", "b", "batch", text="do not start a shell; only print the commands"),
            option("all", "a", "all", text="with --commit: the whole document; a running cluster keeps its own status"),
            option("schema", "v", "validate-with", value="SCHEMA", text="with --create-empty: of this schema"),
        ),
    },
    notes="""\
Example:
  crm_shadow --create test; crm configure ...; crm_simulate -LR; crm_shadow --commit test --force""",
)
_QUERY_COMMANDS = ("which", "display", "diff", "file", "edit")
_NON_QUERY_COMMANDS = ("create", "create-empty", "commit", "delete", "reset", "switch")


@tool_entry_point(COMMAND)
def main(options: ParsedOptions, output: ToolOutputCollector) -> int:
    action = options.last((*_QUERY_COMMANDS, *_NON_QUERY_COMMANDS))
    if not action or options.rest:
        what = f"{options.rest[0]!r} is not understood" if options.rest else "a query or command is required"
        raise refusal("crm_shadow.usage", what, "", "--help lists them", exit_code=EXIT_USAGE)
    refuse_remote_cib()
    cluster = ManagerClient("crm_shadow", file=os.environ.get(CIB_FILE_VARIABLE, ""))
    if action in _QUERY_COMMANDS:
        return _print_query_result(action, cluster, output)
    return _run_command(action, options.value(action), cluster, output)


def _print_query_result(action: str, cluster: ManagerClient, output: ToolOutputCollector) -> int:
    name = os.environ.get(CIB_SHADOW_VARIABLE, "")
    if not name:
        what = "No active shadow configuration defined"
        raise refusal("crm_shadow.none", what, "", "crm_shadow --create NAME", exit_code=EXIT_NO_SUCH_OBJECT)
    if action == "which":
        output.item(name, "shadow", instance=name)
    elif action == "file":
        output.item(shadow_path(name), "shadow", instance=name, file=shadow_path(name))
    elif action == "edit":
        return _open_shadow_in_editor(name)
    else:
        text = shadow_cibs.read(name) if action == "display" else shadow_cibs.diff_against_cluster(name, cluster)
        _print_shadow_cib(output, name, text, is_patch=action == "diff")
        return EXIT_DIFFERENT if action == "diff" and text else 0
    return 0


def _print_shadow_cib(output: ToolOutputCollector, name: str, text: str, *, is_patch: bool) -> None:
    """Print `text`, which is a shadow CIB's XML or, with `is_patch`, its difference from the live CIB.

    XML output embeds the text unchanged. Text output shows a patch as a list of changes.
    """
    if output.tree is None:
        if is_patch and text:
            from lxml import etree

            from standfast.compat.cib_text import patch_text

            text = patch_text(etree.fromstring(text.encode()))
        output.say(text)
        return
    with output.tree.open("shadow", instance=name):
        if text:
            output.tree.add_cdata_element("xml-patchset" if is_patch else "content", text)


def _open_shadow_in_editor(name: str) -> int:
    shadow_cibs.read(name)
    editor = os.environ.get("EDITOR", "")
    if not editor:
        raise refusal("crm_shadow.editor", "No value for EDITOR defined", "", "export EDITOR=vi", exit_code=EXIT_NOT_CONFIGURED)
    try:
        os.execlp(editor, editor, shadow_path(name))  # noqa: S606  (the user's own editor)
    except OSError as fault:
        raise refusal(
            "crm_shadow.editor", f"{editor} cannot be started", fault.strerror or "", exit_code=EXIT_SYSTEM_FILE_ERROR
        ) from None


def _run_command(action: str, name: str, cluster: ManagerClient, output: ToolOutputCollector) -> int:
    force = "force" in output.options
    is_other = os.environ.get(CIB_SHADOW_VARIABLE, name) != name
    # Commit and delete need --force, and so does resetting a shadow CIB other than the active one.
    # Resetting the active one needs no --force, because crmsh does not pass it.
    if not force and (action in {"commit", "delete"} or (action == "reset" and is_other)):
        raise _force_required_error(action, name)
    if action == "commit":
        from standfast.shell.editing.data_gate import GatedCib

        shadow_cibs.commit(name, GatedCib(cluster), "crm_shadow", whole="all" in output.options)
        return 0
    if action == "delete":
        shadow_cibs.delete(name)
        if os.environ.get(CIB_SHADOW_VARIABLE) == name:
            remedy = f"Remember to unset the {CIB_SHADOW_VARIABLE} variable by entering the following into your shell:"
            _print_instruction(output, f"{remedy}\n\tunset {CIB_SHADOW_VARIABLE}")
        return 0
    if action == "switch":
        shadow_cibs.read(name)
        return _start_shadow_shell(name, output, "To switch to the named shadow instance")

    if action == "create-empty":
        xml = shadow_cibs.empty_cib_xml(output.options.value("schema"))
        shadow_cibs.write(name, xml, replace=force, is_copy=False)
        output.say(f"Created new {xml.partition('validate-with=')[2][1:].partition(chr(34))[0]} configuration\n")
    else:
        if action == "reset":
            shadow_cibs.read(name)  # Only a check: this raises Refused if the shadow CIB does not exist.
        replace = force or action == "reset"
        if not replace and shadow_cibs.exists(name):
            # Let `write` raise its "already exists" error now, before the cluster's CIB is fetched in vain.
            shadow_cibs.write(name, "")
        shadow_cibs.write(name, shadow_cibs.cluster_cib_xml(cluster), replace=replace, is_copy=True)

    return _start_shadow_shell(name, output, "A new shadow instance was created. To begin using it")


def _force_required_error(action: str, name: str) -> Refused:
    """Return an error that explains what the action would destroy, and that it needs --force."""
    what, lost = {
        "commit": ("The commit command overwrites the active cluster configuration", "cluster"),
        "delete": ("The delete command removes the specified shadow file", "shadow file"),
        "reset": ("The reset command overwrites the active shadow configuration", "shadow file"),
    }[action]
    active = os.environ.get(CIB_SHADOW_VARIABLE, "")
    other = f"the supplied shadow instance ({name}) is not the same as the active one ({active or 'none'})"
    remedy = f"To prevent accidental destruction of the {lost}, the --force flag is required in order to proceed."
    return refusal("crm_shadow.force", what, "" if active == name else other, remedy, exit_code=EXIT_USAGE)


def _print_instruction(output: ToolOutputCollector, text: str) -> None:
    if output.tree is None:
        output.say(f"{text}\n")
    else:
        output.tree.text("instruction", text)


def _start_shadow_shell(name: str, output: ToolOutputCollector, message: str) -> int:
    """Start a shell in which all tools use the shadow CIB `name`.

    Without a terminal, or with --batch, print the `export` command that selects it instead.
    """
    shell = os.environ.get("SHELL", "")
    prompt = f"shadow[{name[:40]}] # "
    if os.environ.get(CIB_SHADOW_VARIABLE) == name and os.environ.get("PS1") == prompt:
        return 0
    if "batch" in output.options or not shell or not sys.stdin.isatty():
        _print_instruction(output, f"{message}, enter the following into your shell:\n\texport {CIB_SHADOW_VARIABLE}={name}")
        return 0
    output.say("Setting up shadow instance\nType Ctrl-D to exit the crm_shadow shell\n")
    output.flush()
    os.environ.update({CIB_SHADOW_VARIABLE: name, "PS1": prompt})
    words = [shell, "--norc", "--noprofile"] if os.path.basename(shell) == "bash" else [shell]
    try:
        os.execv(shell, words)  # noqa: S606  (the user's own shell)
    except OSError as fault:
        raise refusal(
            "crm_shadow.shell", f"{shell} cannot be started", fault.strerror or "", exit_code=EXIT_SYSTEM_FILE_ERROR
        ) from None
