"""Fences a server through OpenStack. Each step has a deadline and is verified, because "accepted" does not mean "done".

    network  disable and mark the server's ports, then read them again: this cuts the guest off within a moment
    stop     verified by the status SHUTOFF with no task running
    lift     enable the marked ports again once the guest has been stopped
    start    only for the action `reboot`

A hard reboot would be quicker, but proves nothing. If it fails while the guest keeps running, Nova swallows the error and records
a success (`_reboot_instance` in nova/compute/manager.py).

`fence` is a generator that yields SendRequests and WaitBeforeNextPoll, and receives (now_ms, replies). The network step comes
first. It suffices only with `network=enough`, because a guest without a network may still write to a shared disk.

The ports stay disabled if a power action was accepted but never verified, as on a dead hypervisor, or if an earlier attempt
left them disabled. They are enabled again if Nova rejected every power action, because then the guest is unaffected.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Generator, Sequence
from dataclasses import field
from typing import TypeVar

from standfast.base.byte_reader import Malformed
from standfast.base.cib_values import escape_xml, is_true
from standfast.base.dataclass import dataclass
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error
from standfast.openstack import neutron_api
from standfast.openstack.neutron_api import Port, ResponseVerdict, classify_response
from standfast.openstack.openstack_effects import DEFAULT_API_CALL_TIMEOUT_MS, HttpReply, HttpRequest, OpenStackObject, Service

SERVER_POLL_INTERVAL_MS = 500
NOVA_STEP_TIMEOUT_MS = 20_000
SERVER_STOP_TIMEOUT_MS = 75_000
"""Nova gives the guest 60 s to shut down (shutdown_timeout) before it switches the server off."""
STOP_BEFORE_START_TIMEOUT_MS = 45_000
"""How long a reboot waits for its stop. It must give its reason before the default stonith-timeout of 60 s kills the agent.

The cluster then tries again, and that attempt waits for the same stop.
"""
LISTED_SERVERS_MAX = 1_000
ON, OFF = "ACTIVE", "SHUTOFF"
UNSTOPPABLE_STATUSES = ("PAUSED", "SUSPENDED")
"""Nova refuses to stop a server with one of these statuses, but reboots it (check_instance_state in nova/compute/api.py)."""
DEAD_HOST_STATUSES = ("DOWN", "UNKNOWN")
_DISABLED_PORT_MARK_PATTERN = re.compile(r" ?\[standfast off\]")


@dataclass(frozen=True, slots=True)
class SendRequests:
    """Asks the caller of `fence` to send these HTTP requests to OpenStack concurrently."""

    requests: tuple[HttpRequest, ...]


@dataclass(frozen=True, slots=True)
class WaitBeforeNextPoll:
    """Asks the caller of `fence` to wait for `ms` milliseconds before it polls OpenStack again."""

    ms: int


@dataclass(frozen=True, slots=True)
class FenceResult:
    """The result of a fence action: the FenceAgentAPI exit code, the text for stdout, and messages for the operator."""

    rc: int
    output: str = ""
    remarks: tuple[str, ...] = ()


T = TypeVar("T")
FencingSteps = Generator[SendRequests | WaitBeforeNextPoll, tuple[int, tuple[HttpReply, ...]], T]


@dataclass(frozen=True, slots=True)
class ServerFenceRequest:
    """A fence action and the Nova server (a UUID or a name) that it targets.

    `network` says whether fencing also disables the server's Neutron ports. "first" disables them before the stop. "enough" does
    the same, and also reports success if Nova accepts the stop but does not complete it within `step_ms`, and no port is
    still active. "off" leaves the ports alone.
    """

    action: str
    server: str = ""
    network: str = "first"
    step_ms: int = NOVA_STEP_TIMEOUT_MS
    stop_ms: int = SERVER_STOP_TIMEOUT_MS
    separator: str = ","


@dataclass(slots=True)
class Server:
    """A server's state in Nova. Only administrators can see `host_status`."""

    id: str
    name: str
    status: str
    task: str
    host_status: str = ""

    @property
    def is_on(self) -> bool:
        return self.status == ON and not self.task

    @property
    def is_off(self) -> bool:
        return self.status == OFF and not self.task


class _FenceActionError(Exception):
    """The fence action cannot proceed. The message is shown to the operator."""


@dataclass(slots=True)
class _FenceActionState:
    """The state of one fence action in progress."""

    order: ServerFenceRequest
    server: Server
    ports: tuple[Port, ...] = ()
    remarks: list[str] = field(default_factory=list)
    was_accepted: bool = False
    is_certain: bool = False
    """True if Nova confirmed that it accepted the last power action. False if Nova's reply was lost."""
    is_cut_off: bool = False
    was_cut_off: bool = False
    """True if an earlier fencing attempt, whose outcome is unknown, left the server's Neutron ports disabled."""


def fence(order: ServerFenceRequest) -> FencingSteps[FenceResult]:
    try:
        match order.action:
            case "monitor":
                yield from _send_request_or_raise(HttpRequest(Service.COMPUTE, "GET", "/servers", (("limit", "1"),)))
                return FenceResult(0)
            case "list" | "list-status":
                return (yield from _list_servers(order.action, order.separator))
            case "status":
                return (yield from _query_power_status(order))
            case "on":
                return (yield from _power_on(order))
            case _:
                return (yield from _power_off_or_reboot(order))
    except _FenceActionError as refused:
        return FenceResult(1, remarks=(str(refused),))
    except Malformed as bad:
        return FenceResult(1, remarks=(f"an invalid answer: {bad}",))


# ---- the steps ----------------------------------------------------------------------------------------------------------


def _power_off_or_reboot(server_action: ServerFenceRequest) -> FencingSteps[FenceResult]:
    fencing = _FenceActionState(server_action, (yield from _find_server(server_action.server)))
    if server_action.action == "off" and fencing.server.is_off:
        return FenceResult(0, remarks=(f"{fencing.server.name} is already off",))

    if server_action.network != "off":
        yield from _disable_ports(fencing)
    if fencing.server.status in UNSTOPPABLE_STATUSES:
        yield from _make_server_stoppable(fencing)
    is_down = fencing.server.is_off or (yield from _stop_server(fencing))

    if is_down or not (fencing.was_accepted or fencing.was_cut_off):
        yield from _enable_ports(fencing)
    elif fencing.was_cut_off and not fencing.was_accepted:
        remedy = f"openstack port set --enable opens them ({' '.join(port.id for port in fencing.ports)})"
        fencing.remarks.append(f"its ports stay down, as an earlier attempt left them; {remedy}")
    if is_down and server_action.action == "reboot":
        yield from _start_server(fencing)

    if not is_down and fencing.is_cut_off and fencing.was_accepted and server_action.network == "enough":
        is_down = _are_all_down((yield from _read_server_ports(fencing.server.id)))
        fencing.remarks.append(
            f"{fencing.server.name} is cut off from the network, which counts as success (network_fence=enough); "
            "the action `on` starts it and enables its ports again"
            if is_down
            else f"Neutron does not show the disabled ports of {fencing.server.name} as DOWN, so it may still use them"
        )
    return FenceResult(0 if is_down else 1, remarks=tuple(fencing.remarks))


def _are_all_down(ports: Sequence[Port]) -> bool:
    """Return True if the ports are disabled, and their status does not contradict that.

    A port stays ACTIVE if its hypervisor has lost the link to the cloud's controllers. The guest then runs on, and is reachable.
    """
    return bool(ports) and all(not port.is_up and port.status in ("DOWN", "") for port in ports)


def _disable_ports(fencing: _FenceActionState) -> FencingSteps[None]:
    """Disable the server's ports, and verify that Neutron has stored that."""
    fencing.ports = yield from _read_server_ports(fencing.server.id)
    fencing.was_cut_off = any(not port.is_up and _DISABLED_PORT_MARK_PATTERN.search(port.description) for port in fencing.ports)
    todo = [port for port in fencing.ports if port.is_up]
    if todo:
        writes = [
            neutron_api.update_port_request(
                port, admin_state_up=False, description=f"{port.description[:200]} [standfast off]".strip()
            )
            for port in todo
        ]
        _, answers = yield SendRequests(tuple(writes))
        for port, request, reply in zip(todo, writes, answers, strict=True):
            if classify_response(request, reply) is not ResponseVerdict.DONE:
                fencing.remarks.append(f"port {port.id} could not be disabled: {neutron_api.error_text(reply)}")
        fencing.ports = yield from _read_server_ports(fencing.server.id)
    fencing.is_cut_off = bool(fencing.ports) and not any(port.is_up for port in fencing.ports)
    if fencing.is_cut_off:
        fencing.remarks.append(f"{len(fencing.ports)} ports of {fencing.server.name} are disabled")


def _make_server_stoppable(fencing: _FenceActionState) -> FencingSteps[None]:
    """Reboot a paused or suspended server, and wait until it runs. If that fails, Nova's refusal of the stop tells so."""
    if (yield from _request_power_action(fencing, "hard reboot", {"reboot": {"type": "HARD"}}, fencing.order.step_ms)):
        yield from _poll_server_until(fencing, lambda server: not server.task, fencing.order.step_ms)


def _stop_server(fencing: _FenceActionState) -> FencingSteps[bool]:
    timeout_ms = _stop_timeout_ms(fencing)
    if not (yield from _request_power_action(fencing, "stop", {"os-stop": None}, timeout_ms)):
        server = yield from _read_server(fencing.server.id)
        return server is not None and server.is_off
    # The task of a stop begins before Nova accepts the request. If its end leaves the server running, the stop has failed.
    is_certain = fencing.is_certain
    if not (yield from _poll_server_until(fencing, lambda server: server.is_off or (is_certain and not server.task), timeout_ms)):
        _add_timeout_message(fencing, "stop", timeout_ms)
    elif fencing.server.is_off:
        fencing.remarks.append(f"{fencing.server.name} is off, says Nova")
    else:
        fencing.remarks.append(f"Nova could not stop {fencing.server.name} (status {fencing.server.status}): it may still run")
    return fencing.server.is_off


def _stop_timeout_ms(fencing: _FenceActionState) -> int:
    order = fencing.order
    if order.network == "enough" and fencing.is_cut_off:
        return order.step_ms
    return max(order.step_ms, STOP_BEFORE_START_TIMEOUT_MS) if order.action == "reboot" else order.stop_ms


def _start_server(fencing: _FenceActionState) -> FencingSteps[bool]:
    """Power on a stopped Nova server, and return True once it is up.

    If it fails to start, the fencing has still succeeded, because the server was off.
    """
    if not (yield from _request_power_action(fencing, "start", {"os-start": None}, fencing.order.step_ms)):
        return False
    if (yield from _poll_server_until(fencing, lambda server: server.is_on, fencing.order.step_ms)):
        return True
    fencing.remarks.append(f"{fencing.server.name} was started, and is not up yet")
    return False


def _poll_server_until(fencing: _FenceActionState, is_done: Callable[[Server], bool], timeout_ms: int) -> FencingSteps[bool]:
    """Poll the server until `is_done` holds. Return False if `timeout_ms` passes first."""
    began_ms, _ = yield WaitBeforeNextPoll(0)
    now_ms = began_ms
    while now_ms < began_ms + timeout_ms:
        if server := (yield from _read_server(fencing.server.id)):
            fencing.server = server
            if is_done(server):
                return True
        now_ms, _ = yield WaitBeforeNextPoll(SERVER_POLL_INTERVAL_MS)
    return False


def _enable_ports(fencing: _FenceActionState) -> FencingSteps[None]:
    """Enable the ports that the fence agent disabled."""
    ports = yield from _read_server_ports(fencing.server.id)
    todo = [port for port in ports if _DISABLED_PORT_MARK_PATTERN.search(port.description)]
    if not todo:
        return
    writes = [
        neutron_api.update_port_request(
            port, admin_state_up=True, description=_DISABLED_PORT_MARK_PATTERN.sub("", port.description)
        )
        for port in todo
    ]
    _, answers = yield SendRequests(tuple(writes))
    for port, request, reply in zip(todo, writes, answers, strict=True):
        if classify_response(request, reply) is not ResponseVerdict.DONE:
            remedy = f"openstack port set --enable {quoted(port.id)}"
            fencing.remarks.append(f"port {port.id} is still down ({neutron_api.error_text(reply)}): {remedy}")


def _add_timeout_message(fencing: _FenceActionState, action_name: str, waited_ms: int, *, is_earlier: bool = False) -> None:
    """Add a message for the operator that Nova did not finish a power action in time.

    `is_earlier` means that Nova was still busy with an earlier request, and never accepted this one.
    """
    server, after = fencing.server, f"after {waited_ms / 1000:g} s"
    heard = "accepted" if fencing.is_certain else "did not answer"
    text = f"Nova {heard} the {action_name}, and {after} it is not done"
    if is_earlier:
        text = f"Nova accepts no {action_name} while it is busy with an earlier request, which has not finished {after}"
    text += f" (status {server.status}, task {server.task or 'none'})"
    if server.host_status in DEAD_HOST_STATUSES:
        text += f": its hypervisor is {server.host_status}; only an operator (or Masakari) can say that the guest is dead"
    elif server.task:
        # Nova gives a guest that ignores the power button 60 s by default.
        hangs = "the guest hangs, or " if waited_ms < SERVER_STOP_TIMEOUT_MS else ""
        text += f": {hangs}its hypervisor is probably dead or cut off; ask the operator (openstack compute service list)"
    fencing.remarks.append(text)


# ---- on, status, list -----------------------------------------------------------------------------------------------------


def _power_on(server_action: ServerFenceRequest) -> FencingSteps[FenceResult]:
    fencing = _FenceActionState(server_action, (yield from _find_server(server_action.server)))
    yield from _enable_ports(fencing)
    is_on = fencing.server.is_on or (yield from _start_server(fencing))
    return FenceResult(0 if is_on else 1, remarks=tuple(fencing.remarks))


def _query_power_status(server_action: ServerFenceRequest) -> FencingSteps[FenceResult]:
    server = yield from _find_server(server_action.server)
    if server.is_off:
        return FenceResult(2)
    if server_action.network == "enough":
        ports = yield from _read_server_ports(server.id)
        if _are_all_down(ports) and any(_DISABLED_PORT_MARK_PATTERN.search(port.description) for port in ports):
            return FenceResult(2)
    if server.status == ON:
        return FenceResult(0)
    return FenceResult(
        1, remarks=(f"{server.name} is {server.status} (task {server.task or 'none'}), which is neither on nor off",)
    )


def _list_servers(action: str, separator: str) -> FencingSteps[FenceResult]:
    body = yield from _send_request_or_raise(
        HttpRequest(Service.COMPUTE, "GET", "/servers/detail", (("limit", str(LISTED_SERVERS_MAX)),))
    )
    lines = []
    for item in neutron_api.parse_object_list_field(body, "servers"):
        name, status = (
            neutron_api.parse_string_field(item, "name").replace(separator, " "),
            neutron_api.parse_string_field(item, "status"),
        )
        state = {ON: "on", OFF: "off"}.get(status, "unknown")
        columns = [neutron_api.parse_string_field(item, "id"), name]
        lines.append(separator.join([*columns, state] if action == "list-status" else columns))
    return FenceResult(0, "".join(f"{line}\n" for line in lines))


# ---- API calls ------------------------------------------------------------------------------------------------------------


def _find_server(name_or_id: str) -> FencingSteps[Server]:
    """Look up a server by its UUID, or else by its name, which must be unique."""
    own = name_or_id
    if not re.fullmatch(r"[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}", name_or_id):
        found = neutron_api.parse_servers((yield from _send_request_or_raise(neutron_api.list_servers_request([name_or_id]))))
        if len(found) != 1:
            raise _FenceActionError(f"{len(found) or 'no'} servers are called {name_or_id}; name the UUID in pcmk_host_map")
        own = found[0][0]
    return _parse_server((yield from _send_request_or_raise(HttpRequest(Service.COMPUTE, "GET", f"/servers/{own}"))))


def _read_server(server_id: str) -> FencingSteps[Server | None]:
    """Return the server's current state, or None if Nova does not answer."""
    request = HttpRequest(Service.COMPUTE, "GET", f"/servers/{server_id}")
    _, (reply,) = yield SendRequests((request,))
    return (
        _parse_server(reply.body)
        if classify_response(request, reply) is ResponseVerdict.DONE and reply.body is not None
        else None
    )


def _read_server_ports(server_id: str) -> FencingSteps[tuple[Port, ...]]:
    request = neutron_api.list_ports_request("device_id", [server_id])
    _, (reply,) = yield SendRequests((request,))
    return neutron_api.parse_ports(reply.body) if classify_response(request, reply) is ResponseVerdict.DONE else ()


def _request_power_action(
    fencing: _FenceActionState, action_name: str, body: OpenStackObject, limit_ms: int
) -> FencingSteps[bool]:
    """Request a power action, and return True if it was accepted or the reply was lost.

    If Nova is still busy with an earlier request (409), wait for that to end and then retry.
    """
    request = HttpRequest(Service.COMPUTE, "POST", f"/servers/{fencing.server.id}/action", body=body)
    _, (reply,) = yield SendRequests((request,))
    answer = classify_response(request, reply)
    if answer is ResponseVerdict.CONFLICT and not fencing.was_accepted:
        was_busy = yield from _wait_for_earlier_task(fencing, action_name, limit_ms)
        if fencing.was_accepted or (was_busy and "os-stop" in body and fencing.server.status == OFF):
            # Do not repeat the request: Nova is still busy with an earlier task, or that task has stopped the server.
            return False
        if was_busy:
            _, (reply,) = yield SendRequests((request,))
            answer = classify_response(request, reply)
    fencing.is_certain = answer is ResponseVerdict.DONE
    if answer is ResponseVerdict.DONE or answer is ResponseVerdict.UNKNOWN:
        fencing.was_accepted = True
        return True
    fencing.remarks.append(f"Nova refuses the {action_name}: {neutron_api.error_text(reply)}")
    return False


def _wait_for_earlier_task(fencing: _FenceActionState, action_name: str, limit_ms: int) -> FencingSteps[bool]:
    """Wait until Nova has finished its current task on the server, such as an earlier reboot.

    Return True if such a task was running. A task that outlasts `limit_ms` may still reboot or stop the server. It is
    therefore treated like an accepted power action (`was_accepted`).
    """
    tasks: list[str] = []

    def is_idle(server: Server) -> bool:
        tasks.append(server.task)
        return not server.task

    if (yield from _poll_server_until(fencing, is_idle, limit_ms)):
        return any(tasks)
    fencing.was_accepted = True
    _add_timeout_message(fencing, action_name, limit_ms, is_earlier=True)
    return True


def _send_request_or_raise(request: HttpRequest) -> FencingSteps[OpenStackObject]:
    _, (reply,) = yield SendRequests((request,))
    if classify_response(request, reply) is not ResponseVerdict.DONE or reply.body is None:
        raise _FenceActionError(f"{request}: {neutron_api.error_text(reply)}")
    return reply.body


def _parse_server(body: OpenStackObject | None) -> Server:
    given = (body or {}).get("server")
    if not isinstance(given, dict):
        raise Malformed("server", "there is none in the answer")
    return Server(
        *(
            neutron_api.parse_string_field(given, name)
            for name in ("id", "name", "status", "OS-EXT-STS:task_state", "host_status")
        )
    )


# ---- the agent's parameters ------------------------------------------------------------------------------------------


# The parameters match those of fence-agents' fence_openstack, so existing configurations work unchanged.
# Both spellings (`auth-url`, `auth_url`) and the older parameter names are accepted.
# Standfast adds the parameters `network_fence`, `step_timeout` and `region_name`.
NAME = "fence_openstack"
NETWORK_FENCING_MODES = ("first", "enough", "off")
FENCE_AGENT_ACTIONS = ("on", "off", "reboot", "status", "list", "list-status", "monitor", "metadata", "validate-all")
ACTIONS_WITH_TARGET = ("on", "off", "reboot", "status")
TIMEOUT_PARAMETER_S_MAX = 3_600

PARAMETER_BY_LEGACY_NAME = {
    "login": "username",
    "passwd": "password",
    "passwd_script": "password_script",
    "port": "plug",
    "tenant_name": "project_name",
}
NETWORK_PARAMETER_HELP = (
    "first: ports are disabled first, and Nova has to confirm the rest; enough: disabled ports are enough where Nova "
    "confirms nothing (never with shared disks); off: ports are left alone"
)

FENCE_AGENT_PARAMETERS = (
    ("action", "string", "reboot", "What to do"),
    ("cloud", "string", "", "Name of a cloud in clouds.yaml: the best way, because then no password is in the configuration"),
    ("openrc", "string", "", "A shell file that exports the OS_* variables, instead of cloud"),
    ("auth_url", "string", "", "Keystone's address, instead of cloud"),
    ("username", "string", "", "User"),
    ("password", "string", "", "Its password"),
    ("password_script", "string", "", "A shell command that prints the password"),
    ("project_name", "string", "admin", "Project"),
    ("user_domain_name", "string", "Default", "Domain of the user"),
    ("project_domain_name", "string", "Default", "Domain of the project"),
    ("region_name", "string", "", "Region"),
    ("auth_plugin", "string", "", "v3applicationcredential: the credential's id and secret are given"),
    ("application_credential_id", "string", "", "Application credential"),
    ("application_credential_name", "string", "", "The same by name, with username"),
    ("application_credential_secret", "string", "", "Its secret"),
    ("cacert", "string", "", "File of the certificates to trust"),
    ("ssl_insecure", "boolean", "0", "Do not check certificates. Without it they are always checked"),
    ("plug", "string", "", "UUID (or name) of the server; pcmk_host_map says it for each node"),
    ("uuid", "string", "", "The same"),
    ("apitimeout", "second", str(DEFAULT_API_CALL_TIMEOUT_MS // 1000), "How long one call may take"),
    ("power_timeout", "second", "", "The same as step_timeout"),
    ("step_timeout", "second", str(NOVA_STEP_TIMEOUT_MS // 1000), "How long Nova may take to carry out one step"),
    ("network_fence", "select", "first", NETWORK_PARAMETER_HELP),
    *((old, "string", "", f"The same as {new}") for old, new in PARAMETER_BY_LEGACY_NAME.items()),
    *(
        (name.replace("_", "-"), "string", "", f"The same as {name}")
        for name in ("auth_url", "project_name", "user_domain_name", "project_domain_name")
    ),
)


@dataclass(frozen=True, slots=True)
class FenceSettings:
    """The parsed parameters of the fence agent: the action to perform, and the OpenStack credentials.

    The credentials come from the clouds.yaml entry `cloud`, from the file `openrc`, or from the keystoneauth
    parameters in `auth`.
    """

    order: ServerFenceRequest
    cloud: str = ""
    openrc: str = ""
    auth_type: str = ""
    auth: dict[str, str] = field(default_factory=dict, repr=False)
    region: str = ""
    password_script: str = ""
    cacert: str = ""
    is_insecure: bool = False
    call_timeout_ms: int = DEFAULT_API_CALL_TIMEOUT_MS


def with_current_parameter_names(parameters: dict[str, str]) -> dict[str, str]:
    """Return the fence agent's parameters with legacy names replaced, such as `passwd` by `password`.

    If a parameter is given under both names, the value under the current name wins.
    """
    out: dict[str, str] = {}
    for name, value in parameters.items():
        plain = name.strip().lower().replace("-", "_")
        new = PARAMETER_BY_LEGACY_NAME.get(plain, plain)
        if new and (new == plain or new not in out):
            out[new] = value.strip()
    return out


def parse_fence_settings(raw_parameters: dict[str, str]) -> FenceSettings:
    """Parse the fence agent's parameters. Raise Refused if they are invalid or incomplete."""
    given = with_current_parameter_names(raw_parameters)
    action = given.get("action") or given.get("option") or "reboot"
    if action not in FENCE_AGENT_ACTIONS:
        raise Refused(
            error("fence.action", f"{action!r} is not an action of {NAME}", "", f"one of {', '.join(FENCE_AGENT_ACTIONS)}")
        )

    network = given.get("network_fence") or "first"
    if network not in NETWORK_FENCING_MODES:
        raise Refused(
            error("fence.parameter", f"network_fence={network!r} is not known", "", f"one of {', '.join(NETWORK_FENCING_MODES)}")
        )

    step_ms = _parse_seconds_as_ms(given, "step_timeout", _parse_seconds_as_ms(given, "power_timeout", NOVA_STEP_TIMEOUT_MS))
    server = given.get("uuid") or given.get("plug") or given.get("nodename", "")
    made = FenceSettings(
        ServerFenceRequest(action, server, network, step_ms, separator=given.get("separator") or ","),
        given.get("cloud", ""),
        given.get("openrc", ""),
        region=given.get("region_name", ""),
        password_script=given.get("password_script", ""),
        cacert=given.get("cacert", ""),
        is_insecure=is_true(given.get("ssl_insecure", "")),
        auth_type="v3applicationcredential" if given.get("application_credential_secret") else "password",
        auth=_keystone_auth_parameters(given),
        call_timeout_ms=min(
            _parse_seconds_as_ms(given, "apitimeout", DEFAULT_API_CALL_TIMEOUT_MS), DEFAULT_API_CALL_TIMEOUT_MS * 6
        ),
    )
    if action != "metadata" and not (made.cloud or made.openrc or made.auth):
        remedy = "cloud=NAME (of clouds.yaml), or auth_url=, username=, password=, project_name="
        raise Refused(error("fence.credentials", "no OpenStack credentials are given", "", remedy))
    if not server and action in ACTIONS_WITH_TARGET:
        remedy = "pcmk_host_map='NODE:UUID;NODE:UUID', or plug=UUID"
        raise Refused(error("fence.target", "no server is specified", "", remedy))

    return made


def metadata(shared_parameters: tuple[tuple[str, str, str, str], ...] = ()) -> str:
    """Return the agent's metadata. `shared_parameters` are those that all fence agents take."""
    parameters = []
    for name, kind, default, text in (*FENCE_AGENT_PARAMETERS, *shared_parameters):
        options = "".join(f'<option value="{escape_xml(word)}"/>' for word in NETWORK_FENCING_MODES) if kind == "select" else ""
        value = f' default="{escape_xml(default)}"' if default else ""
        flag = name.replace("_", "-")
        parameters.append(
            f'\t<parameter name="{name}" unique="0" required="0">\n\t\t<getopt mixed="--{flag}=[value]"/>\n'
            f'\t\t<content type="{kind}"{value}>{options}</content>\n'
            f'\t\t<shortdesc lang="en">{escape_xml(text)}</shortdesc>\n\t</parameter>\n'
        )

    automatic = {"on": ' automatic="0"'}
    actions = "".join(f'\t<action name="{name}"{automatic.get(name, "")}/>\n' for name in FENCE_AGENT_ACTIONS)
    return (
        f'<?xml version="1.0"?>\n<resource-agent name="{NAME}" shortdesc="Fences a server through OpenStack (Standfast)">\n'
        "<longdesc>Sets the server's ports down and stops it. For a reboot, it then starts it. Every step is verified "
        "within a deadline: an order that Nova has accepted is not taken for done.</longdesc>\n"
        f"<vendor-url>https://docs.openstack.org/nova/</vendor-url>\n<parameters>\n{''.join(parameters)}</parameters>\n"
        f"<actions>\n{actions}</actions>\n</resource-agent>\n"
    )


def _keystone_auth_parameters(parameters: dict[str, str]) -> dict[str, str]:
    """Return the authentication parameters for keystoneauth."""
    if parameters.get("application_credential_secret"):
        names = ("auth_url", "application_credential_id", "application_credential_name", "application_credential_secret")
        auth = {name: parameters[name] for name in names if parameters.get(name)}
        if "application_credential_name" in auth:
            auth |= {
                "username": parameters.get("username", ""),
                "user_domain_name": parameters.get("user_domain_name") or "Default",
            }
        return auth
    if not parameters.get("auth_url"):
        return {}
    return {
        "auth_url": parameters["auth_url"],
        "username": parameters.get("username", ""),
        "password": parameters.get("password", ""),
        "project_name": parameters.get("project_name") or "admin",
        "user_domain_name": parameters.get("user_domain_name") or "Default",
        "project_domain_name": parameters.get("project_domain_name") or "Default",
    }


def _parse_seconds_as_ms(parameters: dict[str, str], name: str, default_ms: int) -> int:
    text = parameters.get(name, "").removesuffix("s")
    seconds = int(text) if text.isascii() and text.isdigit() and len(text) < 6 else 0
    return min(seconds, TIMEOUT_PARAMETER_S_MAX) * 1000 or default_ms
