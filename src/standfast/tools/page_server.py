"""`standfast-web` serves the cluster's web interface.

The service is disabled by default, and listens on loopback unless configured otherwise. The interface itself is in web/. This
module handles the command line, the TLS certificate and the login socket.
"""

from __future__ import annotations

import asyncio
import json
import os
import pkgutil
import pwd
import signal
import socket
import ssl
import struct
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from hashlib import sha256
from importlib import import_module
from pathlib import Path

from standfast import __version__, diagnosis, scheduler
from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.report import Refused, error
from standfast.cli.option_parser import ParsedOptions, option, parse_options
from standfast.cli.tool_runner import run_tool_with_raw_arguments, say
from standfast.client import web_page
from standfast.client.web_page import DEFAULT_WEB_PORT, is_loopback, parse_host_and_port
from standfast.runtime.local_host import notify_systemd_ready
from standfast.web.http_server import HttpServer
from standfast.web.page_routes import PageRoutes
from standfast.web.user_access import LoggedInUser, LoginStore, receive_daemon_sockets

CONCURRENT_LOGINS_MAX = 16
LOGIN_TIMEOUT_S = 5.0
LOGIN_EXPIRY_CHECK_INTERVAL_S = 60.0
_PEER_CREDENTIALS_STRUCT = struct.Struct("3i")

HELP = f"""\
usage: standfast-web [OPTIONS]

  --listen [ADDRESS][:PORT]   address to listen on (default localhost:{DEFAULT_WEB_PORT})
  --tls FILE                  certificate and key in one file, if it exists; required except on loopback
  --version, --help

`crm web open` logs in. The page has no rights of its own: users have the same permissions as with crm.
"""
_OPTIONS = (
    option("listen", "listen", takes="value"),
    option("tls", "tls", takes="value"),
    option("version", "version"),
    option("help", "h", "help"),
)


def main(argv: Sequence[str] | None = None) -> int:
    return run_tool_with_raw_arguments("standfast-web", _run_web_server, list(sys.argv[1:] if argv is None else argv))


def _run_web_server(argv: Sequence[str]) -> int:
    options = parse_options(argv, _OPTIONS)
    if "help" in options or "version" in options:
        say(HELP if "help" in options else f"standfast-web {__version__}\n")
        return 0
    import_diagnosis_modules()
    asyncio.run(_serve_until_signal(options))
    return 0


def import_diagnosis_modules() -> None:
    """Import the modules that explain a problem, which are normally loaded on first use.

    Otherwise the web server would load them in the middle of its first failover, and show that failover late.
    """
    for package in (diagnosis, scheduler):
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            import_module(module.name)


async def _serve_until_signal(options: ParsedOptions) -> None:
    ended = asyncio.Event()
    for sign in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(sign, ended.set)

    def started(address: str) -> None:
        say(f"{address}\n")
        sys.stdout.flush()

    await serve_web_interface(*parse_host_and_port(options.value("listen", "")), options.value("tls", ""), ended, started)


async def serve_web_interface(
    host: str, port: int, certificate: str, stop_event: asyncio.Event, on_started: Callable[[str], None]
) -> None:
    """Serve the web interface until `stop_event` is set, calling `on_started` with its URL. Raise Refused if it cannot start."""
    tls, fingerprint = _load_certificate(certificate)
    if tls is None and not is_loopback(host):
        what = f"the page is not served on {host} without TLS"
        raise Refused(error("web.tls", what, "", "crm web enable ADDRESS makes a certificate"), exit_code=EXIT_USAGE)

    logins: LoginStore[LoggedInUser] = LoginStore(os.urandom, LoggedInUser.close)
    server = HttpServer(PageRoutes(logins, time.monotonic, is_secure=tls is not None).answer)
    try:
        port = await server.start(host, port, tls)
    except OSError as fault:
        what = f"the page cannot be served on {host}:{port}"
        raise Refused(
            error("web.address", what, fault.strerror or str(fault), "ss -ltnp shows what is using the port")
        ) from fault

    shown = socket.gethostname() if host in ("0.0.0.0", "::") else f"[{host}]" if ":" in host else host  # noqa: S104
    answer = {"address": f"http{'s' if tls else ''}://{shown}:{port}/", "fingerprint": fingerprint}
    door = _LoginSocket(logins, answer)
    notify_systemd_ready()
    on_started(answer["address"])
    while not stop_event.is_set():
        logins.drop_expired(time.monotonic())
        with suppress(TimeoutError):
            async with asyncio.timeout(LOGIN_EXPIRY_CHECK_INTERVAL_S):
                await stop_event.wait()

    door.close()
    logins.close()
    await server.stop()


def _load_certificate(path: str) -> tuple[ssl.SSLContext | None, str]:
    """Load a PEM file with certificate and key. Return the TLS context and SHA-256 fingerprint, or (None, "") without a file."""
    if not path or not Path(path).exists():
        return None, ""
    try:
        text = Path(path).read_text()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.load_cert_chain(path)
        first = text[text.index("-----BEGIN CERTIFICATE") : text.index("-----END CERTIFICATE-----") + 25]
        return context, sha256(ssl.PEM_cert_to_DER_cert(first)).digest().hex(":").upper()
    except (OSError, ValueError) as fault:
        what = f"{path} cannot be used for TLS"
        remedy = "it needs the certificate, those that signed it, and the key, as PEM; the group standfast-web has to read it"
        raise Refused(error("web.certificate", what, str(fault), remedy), exit_code=78) from None


class _LoginSocket:
    """The Unix socket on which a local user obtains a login ticket for the web interface.

    A user proves access to the cluster by passing the file descriptor of an open connection to the cluster manager
    (client/web_page.py). A user without access cannot open such a connection, so this socket can be open to every local user.
    """

    def __init__(self, logins: LoginStore[LoggedInUser], answer: dict[str, str]) -> None:
        """Create the login socket and start accepting connections. Raise Refused if that fails."""
        self._logins = logins
        self._answer = answer
        self._tasks: set[asyncio.Task[None]] = set()
        self._path = Path(web_page.login_socket_folder()) / web_page.LOGIN_SOCKET_NAME
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._socket.settimeout(0)
        try:
            self._path.parent.mkdir(mode=0o755, exist_ok=True)
            self._path.unlink(missing_ok=True)
            self._socket.bind(str(self._path))
            self._path.chmod(0o666)
            self._socket.listen(CONCURRENT_LOGINS_MAX)
        except OSError as fault:
            raise Refused(error("web.socket", f"{self._path} cannot be made", fault.strerror or str(fault))) from fault
        asyncio.get_running_loop().add_reader(self._socket, self._accept)

    def close(self) -> None:
        """Close and remove the login socket."""
        asyncio.get_running_loop().remove_reader(self._socket)
        self._socket.close()
        self._path.unlink(missing_ok=True)

    def _accept(self) -> None:
        try:
            user, _ = self._socket.accept()
        except OSError:
            return
        if len(self._tasks) >= CONCURRENT_LOGINS_MAX:
            user.close()
            return
        task = asyncio.get_running_loop().create_task(self._handle_login_request(user))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _handle_login_request(self, user_socket: socket.socket) -> None:
        with user_socket:
            user_socket.settimeout(0)
            try:
                async with asyncio.timeout(LOGIN_TIMEOUT_S):
                    await _wait_until_readable(user_socket)
                wanted, connections = receive_daemon_sockets(user_socket)
                access = await LoggedInUser.from_sockets(await asyncio.to_thread(_peer_user_name, user_socket), connections)
                answer: dict[str, object] = {**self._answer}
                if wanted == web_page.TICKET:
                    answer["ticket"] = self._logins.issue_ticket(time.monotonic(), access)
                else:
                    access.close()
                    answer["users"] = sorted({held.user for held in self._logins.logged_in_users() if not held.is_disconnected})
            except (OSError, ValueError, TimeoutError, Refused) as fault:
                answer = {"why": str(fault)}
            with suppress(OSError):  # Ignore a client that has disconnected: the login ticket issued for it expires unused.
                user_socket.send(json.dumps(answer).encode())


async def _wait_until_readable(connection: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    readable = asyncio.Event()
    loop.add_reader(connection, readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(connection)


def _peer_user_name(connection: socket.socket) -> str:
    """Return the user name of the socket's peer, from the kernel's SO_PEERCRED."""
    _, uid, _ = _PEER_CREDENTIALS_STRUCT.unpack(
        connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _PEER_CREDENTIALS_STRUCT.size)
    )
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return str(uid)


if __name__ == "__main__":
    sys.exit(main())
