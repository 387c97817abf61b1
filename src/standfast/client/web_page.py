"""Client-side helpers for the web interface: parsing its address, creating its TLS certificate, and logging in.

The certificate is self-signed, so users verify its fingerprint once and the browser remembers it. A certificate from a CA can
replace it in the same file.

To log in, the user's process connects to the daemons and passes these connections to standfast-web (SCM_RIGHTS in
unix(7)). standfast-web replies with a one-time ticket (web/user_access.py). The exchange is one SOCK_SEQPACKET
message in each direction.
"""

from __future__ import annotations

import contextlib
import grp
import ipaddress
import json
import os
import re
import socket
from collections.abc import Sequence
from datetime import datetime, timedelta
from pathlib import Path
from typing import NotRequired, TypedDict, cast

from standfast.base.exit_codes import EXIT_DISCONNECTED, EXIT_USAGE
from standfast.base.report import Refused, error
from standfast.client.daemon_connection import Connection
from standfast.client.local_files import RUN_DIR
from standfast.host.certificate_names import subject_alt_name

DEFAULT_WEB_PORT = 7630
"""The web page's default port. It is the same as that of Hawk, the web interface that crmsh users know."""
_HOST_PATTERN = re.compile(r"[\w.-]*|\[?[0-9A-Fa-f:.]+(%\w+)?\]?")

CERTIFICATE_VALIDITY_DAYS = 3650
WEB_SERVICE_UNIX_GROUP = "standfast-web"

LOGIN_SOCKET_NAME = "log-in.sock"
LOGIN_SOCKET_MESSAGE_BYTES_MAX = 4096
DAEMONS_TO_CONNECT_TO_AT_LOGIN = ("manager", "engine")
REPLY_TIMEOUT_S = 10.0
TICKET, STATUS = "ticket", "status"


class WebServiceReply(TypedDict):
    """The page's answer on its log-in socket. Only a log-in has a `ticket`, and only the status has `users`."""

    address: str
    fingerprint: str
    ticket: NotRequired[str]
    users: NotRequired[list[str]]


def parse_host_and_port(text: str) -> tuple[str, int]:
    """Parse `[HOST][:PORT]` into host and port. An IPv6 address with a port must be in brackets. Raises Refused."""
    host, colon, port = text.rpartition(":")
    if not colon or text.endswith("]") or (text.count(":") > 1 and not text.startswith("[")):
        host, port = text, str(DEFAULT_WEB_PORT)
    if not (port.isdecimal() and int(port) < 65536 and _HOST_PATTERN.fullmatch(host)):
        raise Refused(
            error("web.usage", f"{text!r} is not an address", "", f"--listen 10.0.0.1:{DEFAULT_WEB_PORT}"), exit_code=EXIT_USAGE
        )
    return host.strip("[]") or "localhost", int(port)


def is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def make_certificate(path: Path, names: Sequence[str], now: datetime) -> None:
    """Write a self-signed certificate for these host names and addresses, and its key, to one file. Raises OSError.

    Only root and the web page's group can read the file.
    """
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import ec

    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, names[0][:64])])
    certificate = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - timedelta(days=1))
        .not_valid_after(now + timedelta(days=CERTIFICATE_VALIDITY_DAYS))
        .add_extension(x509.SubjectAlternativeName(map(subject_alt_name, names)), critical=False)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    private = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    with open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        with contextlib.suppress(KeyError):  # If the group does not exist, only the owner can read the file.
            os.fchown(file.fileno(), -1, grp.getgrnam(WEB_SERVICE_UNIX_GROUP).gr_gid)
            os.fchmod(file.fileno(), 0o640)
        file.write(certificate.public_bytes(serialization.Encoding.PEM) + private)


def login_socket_folder() -> str:
    """Return the folder of the socket through which users log in to the web interface. The standfast-web service creates it."""
    return f"{RUN_DIR}-web"


def log_in() -> WebServiceReply:
    """Log in to the web interface, and return its `address`, a one-time `ticket` for the browser, and a `fingerprint`.

    The fingerprint is that of the TLS certificate, or "" if there is none. Raises Refused.
    """
    return _query_web_service(TICKET)


def query_web_service_status() -> WebServiceReply:
    """Return the web interface's `address`, certificate `fingerprint` and logged-in `users`.

    Raise Refused if the web interface is disabled or does not answer.
    """
    return _query_web_service(STATUS)


def _query_web_service(request: str) -> WebServiceReply:
    handles = [Connection("manager").detach()]
    with contextlib.suppress(Refused):  # Ignore an unreachable engine, because the web page also works without it.
        handles.append(Connection("engine").detach())
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as page:
            page.settimeout(REPLY_TIMEOUT_S)
            page.connect(os.path.join(login_socket_folder(), LOGIN_SOCKET_NAME))
            socket.send_fds(page, [json.dumps([request, *DAEMONS_TO_CONNECT_TO_AT_LOGIN[: len(handles)]]).encode()], handles)
            answer = json.loads(page.recv(LOGIN_SOCKET_MESSAGE_BYTES_MAX))
    except (OSError, ValueError) as fault:
        why = f"{os.path.join(login_socket_folder(), LOGIN_SOCKET_NAME)}: {fault}"
        what = "the web page is disabled on this node"
        raise Refused(error("web.off", what, why, "crm web enable"), exit_code=EXIT_DISCONNECTED) from None
    finally:
        for handle in handles:
            os.close(handle)

    if "why" in answer:
        raise Refused(error("web.refused", "the page does not answer", str(answer["why"]), "journalctl -u standfast-web"))
    return cast("WebServiceReply", answer)
