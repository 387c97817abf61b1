"""A blocking connection to a daemon's Unix socket. It uses only the standard library, so that a tool starts in milliseconds.

JSON is handled by the C module `_json` directly, because `import json` loads the regular expression engine, which takes longer
than most requests. The `json` module is only the fallback, for a Python without `_json` and for invalid JSON.
"""

from __future__ import annotations

import _socket  # The C module behind `socket`. It loads faster, without enum and selectors.
import os
import sys
import time

from standfast.api.api_protocol import JSON_LINE_BYTES_MAX
from standfast.base.exit_codes import EXIT_DATA_ERROR, EXIT_DISCONNECTED, EXIT_TIMEOUT, lazy_import_refused_exception
from standfast.base.exit_codes import refusal as refused
from standfast.base.input_limits import REQUEST_BYTES_MAX, format_size
from standfast.base.quoting import quoted
from standfast.client.local_files import CONFIG_FILE, RUN_DIR

TYPE_CHECKING = False

if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

    from standfast.base.api_message import ApiMessage
    from standfast.base.report import Refused, Report
    from standfast.base.status_reply import StatusReply

FULL_BACKLOG_RETRY_S = 0.02
UCRED_BYTES = 12  # The size of struct ucred: pid, uid and gid (unix(7)).


class _JsonScannerDefaults:
    """The default settings of json.loads, as the attributes that the C parser `_json.make_scanner` reads from its argument."""

    strict = True
    object_hook = object_pairs_hook = array_hook = parse_constant = None
    parse_float = float
    parse_int = int


def write_json(value: object) -> str:
    """Serialise a value as compact JSON on one line."""
    try:
        from _json import encode_basestring_ascii, make_encoder
    except ImportError:
        import json

        return json.dumps(value, separators=(",", ":"))
    encode = make_encoder(None, _raise_not_serializable, encode_basestring_ascii, None, ":", ",", False, False, True)  # noqa: FBT003
    return "".join(encode(value, 0))


def read_json(text: str) -> Any:
    """Parse JSON text. Raise ValueError if it is invalid."""
    try:
        from _json import make_scanner

        value, end = make_scanner(_JsonScannerDefaults)(text, 0)  # type: ignore[arg-type]  # any object with these names
        if end == len(text):
            return value
    except (ImportError, StopIteration):
        pass
    import json

    return json.loads(text)


def _raise_not_serializable(value: object) -> object:
    raise TypeError(f"{type(value).__name__} has no JSON output")


class Connection:
    """A blocking connection to the manager or the engine. It is not thread-safe, and every call has a timeout."""

    def __init__(self, daemon: str = "manager", run_dir: str | None = None, timeout_s: float = 60.0) -> None:
        """Connect to `daemon`, which is "manager" or "engine". Raise Refused (exit code 102) if it is not reachable."""
        self.path = os.path.join(run_dir or RUN_DIR, f"{daemon}.sock")
        self.timeout_s = timeout_s
        self._number = 0
        self._buffer = b""
        self._socket = _socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM)
        self._socket.settimeout(timeout_s)
        try:
            self._connect()
        except BlockingIOError:
            self._socket.close()
            what = f"the {daemon} has accepted no connection within {timeout_s:g} s"
            raise _no_reply_error("client.timeout", what, EXIT_TIMEOUT) from None
        except OSError as fault:
            self._socket.close()
            raise _daemon_unreachable_error(daemon, self.path, fault) from None

    def _connect(self) -> None:
        """Connect, and wait while the daemon's backlog is full. Raise BlockingIOError after the timeout.

        A socket with a timeout does not block, and a Unix socket then fails at once with EAGAIN (connect(2)).
        """
        deadline_s = time.monotonic() + self.timeout_s
        while True:
            try:
                self._socket.connect(self.path)
            except BlockingIOError:
                if time.monotonic() >= deadline_s:
                    raise
                time.sleep(FULL_BACKLOG_RETRY_S)
            else:
                return

    def call(self, verb: str, **arguments: Any) -> ApiMessage:
        """Send one request and return its reply. Raises Refused with the daemon's own reports when it refuses."""
        reply = self.reply_to(verb, **arguments)
        if not reply.get("ok"):
            raise refusal(reply)
        return reply

    def status(self) -> StatusReply:
        return self.call("status")  # type: ignore[return-value]  # `cast` would load `typing`, which slows every tool.

    def reply_to(self, verb: str, **arguments: Any) -> ApiMessage:
        """Send one request and return its reply, even if the daemon refuses the request."""
        self._send(verb, arguments)
        return self._read_line(verb)

    def stream(self, verb: str, **arguments: Any) -> Iterator[ApiMessage]:
        """Send one request and yield its replies, up to the one marked `end`. Only event streams have more than one reply."""
        self._send(verb, arguments)
        while True:
            reply = self._read_line(verb)
            if not reply.get("ok"):
                raise refusal(reply)
            yield reply
            if "event" not in reply or reply.get("end"):
                return

    def peer_pid(self) -> int:
        """Return the pid of the daemon at the other end."""
        data = self._socket.getsockopt(_socket.SOL_SOCKET, _socket.SO_PEERCRED, UCRED_BYTES)
        return int.from_bytes(data[:4], sys.byteorder)

    def detach(self) -> int:
        """Give up the socket and return its file descriptor. The caller must close it."""
        return self._socket.detach()

    def close(self) -> None:
        """Close the connection. Another thread that is blocked in a read sees the end of the stream."""
        try:  # noqa: SIM105  (contextlib would have to be imported first)
            self._socket.shutdown(_socket.SHUT_RDWR)
        except OSError:
            pass
        self._socket.close()

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _send(self, verb: str, arguments: ApiMessage) -> None:
        self._number += 1
        line = write_json({"id": self._number, "verb": verb, **arguments}).encode()
        if len(line) > REQUEST_BYTES_MAX:
            what = f"the request is larger than the limit of {format_size(REQUEST_BYTES_MAX)}"
            raise refused("client.too-large", what, "", "send it in several parts", exit_code=EXIT_DATA_ERROR)
        self._socket.sendall(line + b"\n")

    def _read_line(self, verb: str) -> ApiMessage:
        parts = [self._buffer]
        size = len(self._buffer)
        while b"\n" not in parts[-1]:
            try:
                data = self._socket.recv(1 << 16)
            except TimeoutError:
                raise _no_reply_error(
                    "client.timeout", f"no answer to {verb} within {self.timeout_s:g} s", EXIT_TIMEOUT
                ) from None
            size += len(data)
            if not data or size > JSON_LINE_BYTES_MAX:
                raise _no_reply_error("client.cut", f"the daemon closed the connection during {verb}", EXIT_DISCONNECTED)
            parts.append(data)
        line, _, self._buffer = b"".join(parts).partition(b"\n")
        reply: ApiMessage = read_json(line.decode())
        return reply


def engine_status() -> ApiMessage:
    """Return this node's EngineStatus as JSON, or an empty dict if nothing answers on the engine's socket."""
    try:
        with Connection("engine") as engine:
            status: ApiMessage = engine.call("engine.status")["status"]
    except lazy_import_refused_exception():
        return {}
    return status


def engine_sees_another_member() -> bool:
    """Return True if this host's engine is in a membership with another node. For a witness, that means that it has joined."""
    return sum(bool(peer["member"]) for peer in engine_status().get("peers", ())) > 1


def refusal(reply: ApiMessage) -> Refused:
    """Convert a daemon's error reply into a Refused exception with its reports and exit code."""
    from standfast.base.report import Refused

    return Refused(*map(_report_from_json, reply["reports"]), exit_code=int(reply.get("exit_code", 1)))


def remarks(reply: ApiMessage) -> tuple[Report, ...]:
    """Return the warnings in a successful reply, for example that a change was made but is not yet on enough disks."""
    return tuple(map(_report_from_json, reply.get("reports", ()))) if reply.get("ok") else ()


def _report_from_json(fields: ApiMessage) -> Report:
    from standfast.base.report import Report, Severity

    optional = (fields.get(name, "") for name in ("why", "remedy", "where"))
    return Report(fields["code"], Severity(fields["severity"]), fields["what"], *optional)


def _daemon_unreachable_error(daemon: str, path: str, fault: OSError) -> Refused:
    if isinstance(fault, PermissionError):
        what, remedy = f"this user may not talk to the {daemon}", "run as root, or join the group haclient"
        return refused("client.not-permitted", what, f"{path}: {fault.strerror}", remedy, exit_code=EXIT_DISCONNECTED)

    unit = "standfast-engine" if daemon.startswith("engine") else "standfast"
    remedy = f"systemctl start {quoted(unit)}, or `standfast node` in the foreground; then: journalctl -u {quoted(unit)}"
    if not os.path.exists(CONFIG_FILE):  # A fresh installation has no cluster to start yet.
        remedy = f"{CONFIG_FILE} is missing: crm cluster init creates a cluster, crm cluster join joins one"
    elif daemon == "manager" and _is_running_witness():
        what, remedy = "this host is a witness, which only votes", "use another node; here, crm cluster status shows the links"
        return refused("client.witness", what, "", remedy, exit_code=EXIT_DISCONNECTED)
    what = f"the cluster is not running on this node: nothing answers at {path}"
    return refused("client.not-running", what, fault.strerror or str(fault), remedy, exit_code=EXIT_DISCONNECTED)


def _is_running_witness() -> bool:
    try:
        with Connection("engine", timeout_s=1.0) as engine:
            status = engine.call("engine.status")["status"]
    except lazy_import_refused_exception():
        return False
    return any(peer.get("is_witness") and peer["node"] == status["local"] for peer in status["peers"])


def _no_reply_error(code: str, message: str, exit_code: int) -> Refused:
    cause = "the daemon is busy or hung" if exit_code == EXIT_TIMEOUT else "it stopped or was restarted"
    why = f"{cause}; whether the request took effect is unknown"
    return refused(code, message, why, "check crm status before you retry", exit_code=exit_code)
