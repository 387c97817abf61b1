"""An imitation of Hetzner Cloud's floating IPs and metadata service, with actions that take time, locks and outages.

It follows the API reference, and rejects requests that the reference does not allow. It is not Hetzner's code.
"""

from __future__ import annotations

import json
import re
import socket
import threading
import time
from collections import deque
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from standfast.lab.api_server import ApiServer, HttpRequest

TOKEN = "lab-token-4f1c9a7e"
FLOATING_IP_ID = 4711
_ERROR_STATUS = {
    "invalid_input": 400,
    "unauthorized": 401,
    "token_readonly": 403,
    "not_found": 404,
    "floating_ip_assigned": 422,
    "locked": 423,
    "rate_limit_exceeded": 429,
    "unavailable": 503,
}

_Answer = tuple[int, Any]


class ApiRequest(NamedTuple):
    """A request that the API has received. `server` is the id of the server that sent it."""

    at_s: float
    server: int
    method: str
    path: str


class HetznerApi:
    """One project with the floating IP `ip`, and those in `further_ips`, served on `listener` until `close`.

    `servers` maps each server's address to its id. `on_routed` is called with the id, or None, when a move takes effect. Tests
    inject faults through the public attributes.
    """

    def __init__(
        self, listener: socket.socket, ip: str, servers: Mapping[str, int], on_routed: Callable[[int | None], None]
    ) -> None:
        self.routed_to: int | None = None
        self.requests: list[ApiRequest] = []
        self.action_s = 0.5
        self.is_down = False
        self.needs_unassign = False
        self.servers_off: set[int] = set()
        self.next_errors: deque[str] = deque()
        """Error codes with which the next requests are answered."""
        self.failing_actions = 0
        """How many of the next actions are accepted, and then fail."""
        self.further_ips: dict[str, int | None] = {}
        """Further floating IPs with their servers. The lab's network does not follow them."""
        self.requests_left: float | None = None
        """What remains of the project's rate limit, or None for no limit. One request returns each second."""
        self._refilled_s = time.monotonic()
        self._ip = ip
        self._servers = servers
        self._on_routed = on_routed
        self._actions: list[dict[str, Any]] = []
        self._timers: list[threading.Timer] = []
        self._lock = threading.RLock()
        self._server = ApiServer(listener, self._answer_in_json)

    def close(self) -> None:
        self._server.close()
        for timer in self._timers:
            timer.cancel()

    def route(self, server: int | None) -> None:
        """Move the address at once, as a late call or an administrator would."""
        with self._lock:
            self._on_routed(server)
            self.routed_to = server

    def writes(self, since_s: float = 0.0) -> list[ApiRequest]:
        return [each for each in self.requests if each.at_s >= since_s and each.method != "GET"]

    @property
    def accepted_writes(self) -> int:
        return len(self._actions)

    def _answer_in_json(self, request: HttpRequest) -> tuple[int, str]:
        status, answer = self._answer(request)
        return status, json.dumps(answer)

    def _answer(self, request: HttpRequest) -> _Answer:
        sender, method, path, headers, body = request
        if path == "/hetzner/v1/metadata/instance-id":
            return 200, self._servers[sender]
        with self._lock:
            self.requests.append(ApiRequest(time.monotonic(), self._servers[sender], method, path))
            if self.is_down:
                return _error("unavailable")
            if headers.get("authorization") != f"Bearer {TOKEN}":
                return _error("unauthorized")
            if not self._draw_request():
                return _error("rate_limit_exceeded")
            if self.next_errors:
                return _error(self.next_errors.popleft())
            return self._read(path) if method == "GET" else self._write(path, body)

    def _draw_request(self) -> bool:
        before_s, self._refilled_s = self._refilled_s, time.monotonic()
        if self.requests_left is None:
            return True
        self.requests_left += self._refilled_s - before_s
        is_allowed = self.requests_left >= 1
        self.requests_left -= is_allowed
        return is_allowed

    def _floating_ips(self) -> list[dict[str, Any]]:
        places = enumerate({self._ip: self.routed_to, **self.further_ips}.items(), FLOATING_IP_ID)
        return [{"id": n, "ip": ip, "type": "ipv6" if ":" in ip else "ipv4", "server": server} for n, (ip, server) in places]

    def _read(self, path: str) -> _Answer:
        if path == "/v1/floating_ips":
            pagination = {"page": 1, "per_page": 50, "next_page": None}
            return 200, {"floating_ips": self._floating_ips(), "meta": {"pagination": pagination}}
        for floating_ip in self._floating_ips():
            if path == f"/v1/floating_ips/{floating_ip['id']}":
                return 200, {"floating_ip": floating_ip}
        for server in self._servers.values():
            if path == f"/v1/servers/{server}":
                return 200, {"server": {"id": server, "status": "off" if server in self.servers_off else "running"}}
        if (found := re.fullmatch(r"/v1/actions/([1-9]\d*)", path)) and int(found[1]) <= len(self._actions):
            return 200, {"action": dict(self._actions[int(found[1]) - 1])}
        return _error("not_found")

    def _write(self, path: str, body: str) -> _Answer:
        owner, _, verb = path.rpartition("/actions/")
        floating_ip = next((each for each in self._floating_ips() if owner == f"/v1/floating_ips/{each['id']}"), None)
        if floating_ip is None:
            return _error("not_found")
        server = None
        if verb == "assign":
            given = json.loads(body)
            if list(given) != ["server"] or given["server"] not in self._servers.values():
                return _error("invalid_input")
            server = given["server"]
        elif verb != "unassign":
            return _error("not_found")
        if any(action["status"] == "running" for action in self._actions):
            return _error("locked")
        if self.needs_unassign and None not in (server, floating_ip["server"]):
            return _error("floating_ip_assigned")
        action = {"id": len(self._actions) + 1, "command": f"{verb}_floating_ip", "status": "running", "error": None}
        self._actions.append(action)
        self._timers.append(threading.Timer(self.action_s, self._finish, (action, floating_ip["ip"], server)))
        self._timers[-1].start()
        return 201, {"action": dict(action)}

    def _finish(self, action: dict[str, Any], ip: str, server: int | None) -> None:
        with self._lock:
            if self.failing_actions:
                self.failing_actions -= 1
                action |= {"status": "error", "error": {"code": "action_failed", "message": "Action failed"}}
                return
            if ip == self._ip:
                self.route(server)
            else:
                self.further_ips[ip] = server
            action["status"] = "success"


def _error(code: str) -> _Answer:
    return _ERROR_STATUS[code], {"error": {"code": code, "message": code.replace("_", " "), "details": None}}
