"""`crm_ticket` shows, grants and revokes tickets. A ticket allows one site of a multi-site cluster to run a resource.

Administrators and the Booth ticket manager call this command.
"""

from __future__ import annotations

import re
import time

from standfast.base.cib_values import is_true
from standfast.base.exit_codes import EXIT_NO_SUCH_OBJECT, EXIT_UNSAFE, EXIT_USAGE, refusal
from standfast.base.report import Refused
from standfast.cli.manager_client import ManagerClient, make_delete_operation, make_modify_operation
from standfast.cli.option_parser import CommandLineDefinition, ParsedOptions, option
from standfast.cli.tool_runner import ToolOutputCollector, tool_entry_point
from standfast.compat.status_sections import add_ticket_element, known_tickets, ticket_line
from standfast.compat.xml_text import format_tag, xpath_literal

TICKET_STATES_XPATH = "/cib/status/tickets/ticket_state"
TICKET_CONSTRAINTS_XPATH = "/cib/configuration/constraints/rsc_ticket"
COMMAND = CommandLineDefinition(
    "crm_ticket",
    "Show and change tickets: whether this site may run what depends on them.",
    {
        "Queries": (
            option("info", "l", "info", text="list the tickets"),
            option("details", "L", "details", text="list them with all their attributes"),
            option("raw", "w", "raw", text="list their names"),
            option("xml", "q", "query-xml", text="print their state as XML"),
            option("constraints", "c", "constraints", text="print the constraints that depend on them"),
            option("get", "G", "get-attr", value="NAME", text="print an attribute of a ticket"),
        ),
        "Commands": (
            option("grant", "g", "grant", text="this site holds the ticket (needs --force)"),
            option("revoke", "r", "revoke", text="this site gives it up (needs --force)"),
            option("standby", "s", "standby", text="stop what depends on it in an orderly way, before it is given up"),
            option("activate", "a", "activate", text="end standby"),
            option("set", "S", "set-attr", value="NAME", text="set an attribute to the value of -v"),
            option("delete", "D", "delete-attr", value="NAME", text="remove an attribute"),
            option("cleanup", "C", "cleanup", text="delete this site's state of the ticket"),
        ),
        "Further options": (
            option("ticket", "t", "ticket", value="ID", text="the ticket", if_empty=EXIT_USAGE),
            option("value", "v", "attr-value", value="VALUE", text="with -S"),
            option("default", "d", "default", value="VALUE", text="with -G: print this when it is not set"),
            option("force", "f", "force", text="do it: I know that no other site holds the ticket"),
            option("set-name", "n", "set-name", takes="value"),
            option("nvpair", "i", "nvpair", takes="value"),
            option("file", "x", "xml-file", takes="value"),
        ),
    },
)
_QUERY_COMMANDS = tuple(item.key for item in COMMAND.groups["Queries"])
_WRITE_COMMANDS = tuple(item.key for item in COMMAND.groups["Commands"])
_ATTRIBUTES_BY_SHORTHAND = {
    "grant": {"granted": "true"},
    "revoke": {"granted": "false"},
    "standby": {"standby": "true"},
    "activate": {"standby": "false"},
}
"""The ticket attributes that each shorthand option, such as --grant, sets."""


@tool_entry_point(COMMAND)
def main(options: ParsedOptions, output: ToolOutputCollector) -> int:
    # If the command line has both a query and a change to the ticket, only the query runs, as in Pacemaker.
    action = options.last(_QUERY_COMMANDS) or options.last(_WRITE_COMMANDS)
    if not action:
        raise refusal("crm_ticket.usage", "Must supply a command", "", "crm_ticket -l lists them", exit_code=EXIT_USAGE)
    ticket = options.value("ticket")
    if "file" in options and action in _WRITE_COMMANDS:
        raise refusal("crm_ticket.usage", "--xml-file is only read", exit_code=EXIT_USAGE)

    manager = ManagerClient("crm_ticket", file=options.value("file") or None)
    if not ticket and (action in _WRITE_COMMANDS or action == "get"):
        what, exit_code = "Must supply ticket ID with -t", EXIT_NO_SUCH_OBJECT if action == "get" else EXIT_USAGE
        raise refusal("crm_ticket.usage", what, "", "crm_ticket -l lists them", exit_code=exit_code)
    if action == "get":
        _print_ticket_attribute(manager, ticket, options.value("get"), output)
    elif action == "xml":
        _print_ticket_state_xml(manager, ticket, output)
    elif action == "constraints":
        _print_constraints(manager, ticket, output)
    elif action in _QUERY_COMMANDS:
        _list_tickets(manager, ticket, action, output)
    else:
        _change_ticket(manager, ticket, options)

    return 0


# ---- Queries ----


def _ticket_xpath(path: str, attribute: str, ticket: str) -> str:
    return path + (f"[@{attribute}={xpath_literal(ticket)}]" if ticket else "")


def _list_tickets(manager: ManagerClient, ticket: str, action: str, output: ToolOutputCollector) -> None:
    found = [
        *manager.find_elements(_ticket_xpath(TICKET_CONSTRAINTS_XPATH, "ticket", ticket)),
        *manager.find_elements(_ticket_xpath(TICKET_STATES_XPATH, "id", ticket)),
    ]
    tickets = known_tickets(found)
    if ticket and not tickets:
        raise _unknown_ticket_error(ticket)
    with output.element("tickets"):
        for item in tickets:
            if output.tree is None:
                output.say(f"{item.id if action == 'raw' else ticket_line(item, details=action == 'details')}\n")
            else:
                add_ticket_element(output.tree, item)


def _print_ticket_state_xml(manager: ManagerClient, ticket: str, output: ToolOutputCollector) -> None:
    found = manager.find_elements(_ticket_xpath(TICKET_STATES_XPATH, "id", ticket))
    if not found:
        raise _unknown_ticket_error(ticket)
    if output.tree is None:
        output.say("State XML:\n\n" + "".join(f"{format_tag(name, dict(attributes))}\n" for name, attributes in found))
        return
    with output.tree.open("tickets"):
        for _, attributes in found:
            output.tree.element("ticket", dict(attributes))


def _print_constraints(manager: ManagerClient, ticket: str, output: ToolOutputCollector) -> None:
    found = manager.find_elements(_ticket_xpath(TICKET_CONSTRAINTS_XPATH, "ticket", ticket))
    if not found:
        what = "Could not show ticket constraints: No such device or address"
        raise refusal("crm_ticket.no-constraints", what, "no constraint names it", exit_code=EXIT_NO_SUCH_OBJECT)

    lines = [format_tag(name, dict(attributes)) for name, attributes in found]
    if output.tree is None:
        output.say("Constraints XML:\n\n" + "".join(f"{line}\n" for line in lines))
        return

    tickets = sorted({attributes.get("ticket", "") for _, attributes in found})
    with output.tree.open("tickets"):
        for name in tickets:
            with output.tree.open("ticket", id=name), output.tree.open("constraints"):
                for element, attributes in found:
                    if attributes.get("ticket") == name:
                        output.tree.element(element, dict(attributes))

    with output.tree.open("resources"):
        for resource in sorted({attributes.get("rsc", "") for _, attributes in found} - {""}):
            output.tree.add_empty_element("resource", id=resource)


def _print_ticket_attribute(manager: ManagerClient, ticket: str, name: str, output: ToolOutputCollector) -> None:
    state = _ticket_state(manager, ticket)
    value = state.get(name, output.options.value("default") if "default" in output.options else None)
    if value is None:
        raise refusal("crm_ticket.not-set", f"the ticket {ticket} has no {name}", exit_code=EXIT_NO_SUCH_OBJECT)
    with output.element("tickets"), output.element("ticket", id=ticket):
        output.item(value, "attribute", name=name, value=value)


def _ticket_state(manager: ManagerClient, ticket: str) -> dict[str, str]:
    return next(
        (dict(attributes) for _, attributes in manager.find_elements(_ticket_xpath(TICKET_STATES_XPATH, "id", ticket))), {}
    )


def _unknown_ticket_error(ticket: str) -> Refused:
    what = f"the ticket {ticket} is not known" if ticket else "no ticket has a state"
    return refusal("crm_ticket.no-such-ticket", what, "", "crm_ticket -l", exit_code=EXIT_NO_SUCH_OBJECT)


# ---- Changes ----


def _change_ticket(manager: ManagerClient, ticket: str, options: ParsedOptions) -> None:
    """Apply all requested changes to a ticket atomically.

    Booth, the multi-site ticket manager, sets a ticket's grant, owner, term and expiry in a single call.
    """
    state = _ticket_state(manager, ticket)
    force = "force" in options
    if "cleanup" in options:
        if is_true(state.get("granted", "")) and not force:
            raise _force_required_error(ticket, grants=False)
        manager.apply(make_delete_operation(_ticket_xpath(TICKET_STATES_XPATH, "id", ticket)))
        return

    new, gone = _attributes_to_set(options), set(options.values("delete"))
    if not force and "granted" in {*new, *gone}:
        raise _force_required_error(ticket, grants=is_true(new.get("granted", "")))
    if not state and not new:
        return

    if is_true(new.get("granted", "")) and not is_true(state.get("granted", "")):
        new["last-granted"] = str(int(time.time()))
    kept = {name: value for name, value in state.items() if name not in gone} | new
    xml = "<tickets>" + format_tag("ticket_state", {**kept, "id": ticket}) + "</tickets>"
    is_shorter = not kept.keys() >= state.keys()
    manager.apply(
        *([make_delete_operation(_ticket_xpath(TICKET_STATES_XPATH, "id", ticket))] if is_shorter else []),
        make_modify_operation("status", xml),
    )


def _attributes_to_set(options: ParsedOptions) -> dict[str, str]:
    """Return the ticket attributes to set, from the options -S (name) and -v (value).

    As in Pacemaker, each -S pairs with the next -v, or with an earlier -v that is still unpaired.
    """
    new: dict[str, str] = {}
    name = value = None
    for key, given in options.given:
        if key in _ATTRIBUTES_BY_SHORTHAND:
            new |= _ATTRIBUTES_BY_SHORTHAND[key]
        elif key == "set":
            name = given
        elif key == "value":
            value = given
        if name is not None and value is not None:
            if re.fullmatch(r"[A-Za-z_][\w.-]*", name) is None:
                break
            new[name] = value
            name = value = None

    if name is not None:
        what = f"Must supply value with -v for -S {name}"
        raise refusal("crm_ticket.usage", what, "", "-S NAME -v VALUE", exit_code=EXIT_USAGE)

    return new


def _force_required_error(ticket: str, *, grants: bool) -> Refused:
    """Return an error that explains the risk of granting or revoking a ticket, and that it needs --force."""
    why = (
        f"nothing here can tell whether another site holds {ticket}: two holders may damage data"
        if grants
        else f"resources that depend on {ticket} are stopped, or their nodes fenced, as their loss-policy says"
    )
    what = f"{'granting' if grants else 'revoking'} a ticket by hand needs --force"
    return refusal("crm_ticket.force", what, why, "let booth do it, or repeat it with --force", exit_code=EXIT_UNSAFE)
