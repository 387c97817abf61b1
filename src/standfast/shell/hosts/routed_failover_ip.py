"""The steps of `crm cluster init --routed-by`: the address's parameters, the token, and the wait for the provider."""

from __future__ import annotations

import getpass
import os
import time

from standfast.base.report import Refused, error
from standfast.base.routed_by import API_TOKEN_PARAMETER, ROUTED_BY_PARAMETER, RoutedBy
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER
from standfast.clouds.routed_addresses import RouteState
from standfast.crm_language.format_objects import format_name_value
from standfast.shell.command_context import CommandContext

ROUTE_TIMEOUT_S = 30.0


def routed_parameters(routed_by: RoutedBy) -> list[str]:
    """Return the parameters that make a failover IP a routed one, in crm's syntax."""
    token = [f"{API_TOKEN_PARAMETER}={SECRET_FILE_PLACEHOLDER}"] if routed_by.needs_token else []
    return [format_name_value(ROUTED_BY_PARAMETER, str(routed_by)), *token]


def ask_for_token(session: CommandContext, routed_by: RoutedBy | None) -> str:
    """Return the provider's token, or "" if the driver needs none. It is no option, because all users can read a command line."""
    if routed_by is None or not routed_by.needs_token:
        return ""
    variable = routed_by.token_variable
    token = os.environ.pop(variable, "").strip()  # Without systemd, the daemons would inherit the variable.
    if not token and session.output.is_interactive:
        token = getpass.getpass(f"API token of {routed_by.provider}, with read and write access: ").strip()
    if not token:
        remedy = f"set {variable}, or run this command on a terminal"
        raise Refused(error("cluster.token", f"--routed-by {routed_by} needs an API token", "", remedy))
    return token


def store_token(session: CommandContext, resource: str, token: str) -> None:
    """Make `token` a secret of the cluster. The resource need not exist yet."""
    from standfast.shell.editing.resource_secrets import ResourceSecrets

    ResourceSecrets(session, uses_cib=False).set(resource, API_TOKEN_PARAMETER, token)


def wait_for_route(session: CommandContext, resource: str) -> None:
    """Wait until the provider routes the address to its holder, and say so. Warn as soon as the calls fail."""
    until_s = time.monotonic() + ROUTE_TIMEOUT_S
    cause = f"there is no answer after {ROUTE_TIMEOUT_S:g} s"
    while time.monotonic() < until_s:
        route = next((each for each in session.cluster.status().get("routes", ()) if each["resource"] == resource), None)
        if route is not None and route["state"] == RouteState.AT_HOLDER:
            session.output.write(f"{route['text'][0].upper()}{route['text'][1:]}.")
            return
        if route is not None and route["holder"] in route["faults"]:
            cause = route["faults"][route["holder"]]
            break
        time.sleep(0.1)
    session.output.warn(f"clients may not reach {resource} yet: {cause}", "the cluster keeps trying; crm doctor shows the state")
