"""`fence_openstack` is Standfast's own fence agent for servers in an OpenStack cloud.

It implements FenceAgentAPI, and takes name=value lines on stdin or command-line options. This module finds the credentials and
makes the HTTP calls that openstack/fence_server.py requests. It never prints a password.
"""

from __future__ import annotations

import shlex
import subprocess
import sys
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from standfast.base.input_limits import read_all_within_limit
from standfast.base.report import Refused, error
from standfast.cli.tool_runner import run_fence_agent, say
from standfast.openstack.fence_server import NAME, FenceResult, FenceSettings, SendRequests, fence, metadata, parse_fence_settings
from standfast.openstack.openstack_effects import HttpReply, HttpRequest, parse_worker_reply, worker_request_fields

OPENRC_BYTES_MAX = 1 << 16
PASSWORD_SCRIPT_TIMEOUT_S = 20
PASSWORD_PLACEHOLDER = "$OS_PASSWORD_INPUT"
"""The text that an openrc file from OpenStack's dashboard (Horizon) has in place of a password.

Such a file prompts for the password when it is sourced.
"""
STATUS_MESSAGES = {
    ("status", 0): "Status: ON\n",
    ("status", 2): "Status: OFF\n",
    ("on", 0): "Success: Powered ON\n",
    ("off", 0): "Success: Powered OFF\n",
    ("reboot", 0): "Success: Rebooted\n",
}
"""The success and status messages of the standard fence-agents package, keyed by action and exit code."""
USAGE = f"""\
usage: {NAME} -o ACTION [--cloud NAME] [-n SERVER] [--PARAMETER VALUE ...], or name=value lines on standard input
ACTIONS are on, off, reboot, status, list, list-status, monitor, metadata, validate-all; metadata lists the parameters.
"""


def main(argv: Sequence[str] | None = None) -> int:
    return run_fence_agent(NAME, USAGE, metadata, _run_fence_action, argv)


def _run_fence_action(parameters: dict[str, str], argv: Sequence[str]) -> int:
    wanted = parse_fence_settings(parameters)
    if wanted.order.action == "validate-all":
        return 0
    result = run_fencing(wanted)
    say(
        result.output or (STATUS_MESSAGES.get((wanted.order.action, result.rc), "") if argv else "")
    )  # Print a status message only when a user runs the agent by hand, with arguments.
    # After a failure, join the remarks into one line, because the cluster logs only the last line of an error.
    remarks = result.remarks if result.rc == 0 else ("; ".join(result.remarks),)
    sys.stderr.writelines(f"{remark}\n" for remark in remarks)
    return result.rc


def run_fencing(settings: FenceSettings) -> FenceResult:
    """Run the fencing procedure against the cloud, and return its result. Raise Refused if the credentials are unusable."""
    from standfast.runtime.cloud_worker import CloudApiClient

    tls: dict[str, Any] = {"verify": False} if settings.is_insecure else {}
    tls |= {"cacert": settings.cacert} if settings.cacert else {}
    cloud = CloudApiClient(settings.cloud, None if settings.cloud else cloud_config_from_parameters(settings), tls)
    steps = fence(settings.order)
    with ThreadPoolExecutor(4) as threads:

        def call(request: HttpRequest) -> HttpReply:
            return parse_worker_reply(cloud.call(worker_request_fields(request, settings.call_timeout_ms)))

        try:
            step = next(steps)
            while True:
                replies: tuple[HttpReply, ...] = ()
                if isinstance(step, SendRequests):
                    replies = tuple(threads.map(call, step.requests))
                else:
                    time.sleep(step.ms / 1000)
                step = steps.send((time.monotonic_ns() // 1_000_000, replies))
        except StopIteration as end:
            found: FenceResult = end.value
            return found


def cloud_config_from_parameters(settings: FenceSettings) -> dict[str, Any]:
    """Build an openstacksdk cloud configuration from the agent's parameters or openrc file. Raise Refused if that fails."""
    if settings.openrc:
        made = cloud_config_from_openrc(settings.openrc)
    else:
        made = {"auth_type": settings.auth_type, "auth": dict(settings.auth), "region_name": settings.region or None}
    if settings.password_script:
        try:
            done = subprocess.run(
                [settings.password_script], capture_output=True, text=True, timeout=PASSWORD_SCRIPT_TIMEOUT_S, check=True
            )
        except (OSError, subprocess.SubprocessError) as fault:
            what = f"{settings.password_script} gives no password"
            raise Refused(error("fence.password-script", what, type(fault).__name__)) from fault
        made["auth"]["password"] = done.stdout.rstrip("\n")
    if made["auth"].get("password") == PASSWORD_PLACEHOLDER:
        why = "it asks for the password when it is run, as Horizon's file for a user does; a fence agent cannot answer prompts"
        remedy = "cloud=NAME of a clouds.yaml; or the openrc file of an application credential; or password_script=FILE"
        raise Refused(error("fence.openrc", f"{settings.openrc} holds no password", why, remedy))
    return made


def cloud_config_from_openrc(path: str) -> dict[str, Any]:
    """Parse the OS_* variables of an openrc file into a cloud configuration, without executing the file.

    Raise Refused if the file is unreadable or invalid.
    """
    try:
        with Path(path).open("rb") as file:
            text = read_all_within_limit(file, OPENRC_BYTES_MAX).decode(errors="replace")
    except OSError as fault:
        raise Refused(error("fence.openrc", f"{path} cannot be read", fault.strerror or str(fault))) from fault

    found: dict[str, str] = {}
    for line in text.splitlines():
        name, has_value, value = line.strip().removeprefix("export ").partition("=")
        if has_value and name.startswith("OS_"):
            try:
                found[name.removeprefix("OS_").lower()] = "".join(shlex.split(value, comments=True))
            except ValueError as bad:
                raise Refused(error("fence.openrc", f"{path} has a line that cannot be read", f"{name}: {bad}")) from bad

    if "auth_url" not in found:
        raise Refused(error("fence.openrc", f"{path} names no OS_AUTH_URL", "", "cloud=NAME of a clouds.yaml"))
    outer_names: tuple[str, ...] = ("auth_type", "region_name", "interface", "cacert")
    outer = {name: found.pop(name) for name in outer_names if name in found}
    for name in ("identity_api_version", "endpoint_type", "insecure", "cloud"):
        found.pop(name, None)
    return {"auth_type": "password", **outer, "auth": found}


if __name__ == "__main__":
    sys.exit(main())
