"""Log-in tickets and sessions of the web page, and each user's connections to the daemons.

The web server has no permissions of its own. Each user hands over daemon connections when logging in (client/web_page.py), and
all of that user's reads and changes go through them.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import math
import os
import socket
from collections.abc import Callable, Mapping
from hashlib import sha256
from typing import Concatenate, Generic, ParamSpec, TypeVar

from standfast.base.dataclass import dataclass
from standfast.base.ids import Entropy
from standfast.base.report import Refused, error
from standfast.client.local_files import RUN_DIR
from standfast.client.web_page import DAEMONS_TO_CONNECT_TO_AT_LOGIN, LOGIN_SOCKET_MESSAGE_BYTES_MAX
from standfast.web.cluster_follower import ClusterFollower
from standfast.web.live_view import BlockingUserConnection, ClusterReader, UserConnection
from standfast.web.proposals import Proposals

QUEUED_COMMANDS_MAX = 8
"""This exceeds the six connections of a browser, so that no number of tabs reaches it."""
T = TypeVar("T")
P = ParamSpec("P")

TICKET_S, SESSION_S = 300.0, 24 * 3600.0
TICKETS_MAX, SESSIONS_MAX = 16, 32
LOGIN_TICKET_BYTES = 10
"""The number of random bytes in a log-in ticket.

80 bits can be typed in half a minute, but cannot be guessed before the ticket expires.
"""

Access = TypeVar("Access")


def receive_daemon_sockets(page: socket.socket) -> tuple[str, dict[str, socket.socket]]:
    """Receive the daemon connections that a user passes to the web server over the Unix socket `page` when logging in.

    Return the user's request (TICKET or STATUS) and the connections, keyed by daemon name. Raise ValueError or OSError for any
    message that client/web_page.py would not send.
    """
    data, handles, _, _ = socket.recv_fds(page, LOGIN_SOCKET_MESSAGE_BYTES_MAX, len(DAEMONS_TO_CONNECT_TO_AT_LOGIN))
    connections = [socket.socket(fileno=handle) for handle in handles]
    with contextlib.ExitStack() as opened:
        for connection in connections:
            opened.enter_context(connection)
        wanted, *names = json.loads(data)
        named = dict(zip(names, connections, strict=True))
        if DAEMONS_TO_CONNECT_TO_AT_LOGIN[0] not in named or not all(
            _is_connected_to_daemon(name, connection) for name, connection in named.items()
        ):
            raise ValueError("these connections do not lead to this node's daemons")
        opened.pop_all()
        return str(wanted), named


def _is_connected_to_daemon(name: str, connection: socket.socket) -> bool:
    is_known = name in DAEMONS_TO_CONNECT_TO_AT_LOGIN and connection.family == socket.AF_UNIX
    # Build the socket's path with os.path.join, as the clients do, so that the two strings compare equal.
    return is_known and connection.getpeername() == os.path.join(RUN_DIR, f"{name}.sock")  # noqa: PTH118


class LoggedInUser:
    """The state of a user who is logged in to the web interface.

    It holds the user's connections to the daemons, the live cluster status for the user's page, and the changes that
    the user has previewed or made.
    """

    def __init__(self, user: str, manager: UserConnection, engine: UserConnection | None) -> None:
        self.user = user
        self.reader = ClusterReader(manager, engine)
        self.node = ""
        self.follower = ClusterFollower(self.reader)
        self.proposals = Proposals()
        self._connections = [each for each in (manager, engine) if each is not None]
        self._commands = asyncio.Lock()
        self._waiting = 0

    @classmethod
    async def from_sockets(cls, user: str, sockets: Mapping[str, socket.socket]) -> LoggedInUser:
        """Create a user's session state from the daemon sockets that the user handed over.

        Raise Refused if the manager does not answer.
        """
        connections = {name: await UserConnection.from_socket(opened) for name, opened in sockets.items()}
        access = cls(user, connections["manager"], connections.get("engine"))
        try:
            access.node = str((await access.reader.manager.call("node.local"))["name"])
        except Refused:
            access.close()
            raise
        return access

    @property
    def is_disconnected(self) -> bool:
        """Return True if this user's connection to the manager is closed.

        The web server cannot reopen that connection with the user's permissions.
        """
        return self.reader.manager.ended.is_set()

    async def command(
        self, work: Callable[Concatenate[BlockingUserConnection, P], T], *arguments: P.args, **named: P.kwargs
    ) -> T:
        """Run `work`, a blocking function of the crm shell, in a thread with this user's connection to the manager.

        Each user's commands run one at a time. Raise Refused if too many are waiting.
        """
        if self._waiting >= QUEUED_COMMANDS_MAX:
            raise Refused(error("web.busy", f"{QUEUED_COMMANDS_MAX} commands are already waiting", "", "try again in a moment"))
        self._waiting += 1
        try:
            async with self._commands:
                connection = BlockingUserConnection(self.reader.manager, asyncio.get_running_loop(), self.user)
                return await asyncio.to_thread(work, connection, *arguments, **named)
        finally:
            self._waiting -= 1

    def close(self) -> None:
        for connection in self._connections:
            connection.close()


@dataclass(frozen=True, slots=True)
class LoginSession(Generic[Access]):
    """A log-in session. `token` is the CSRF token for its forms, and `until_s` its expiry time."""

    access: Access
    token: str
    until_s: float


class LoginStore(Generic[Access]):
    """Stores the web interface's log-in tickets and sessions, keyed by the digests of their secrets.

    A ticket is a one-time code that stands for a user's daemon connections (`Access`). It can be redeemed within
    TICKET_S. It then becomes a session, with one secret for the cookie and another for the forms. The caller supplies the
    time and the random bytes.

    Invariant: each `Access` belongs to exactly one ticket or session, and is dropped with it.
    """

    def __init__(self, entropy: Entropy, drop: Callable[[Access], None]) -> None:
        """Create an empty store of tickets and sessions.

        `drop` is called with a user's daemon connections when that user's ticket or session has ended.
        """
        self._entropy = entropy
        self._drop = drop
        self._tickets: dict[bytes, tuple[float, Access]] = {}
        self._sessions: dict[bytes, LoginSession[Access]] = {}

    def issue_ticket(self, now_s: float, access: Access) -> str:
        """Create and return a one-time log-in ticket, such as `k7dq-2mfa-9xtu-w3pb`."""
        self.drop_expired(now_s)
        text = base64.b32encode(self._entropy(LOGIN_TICKET_BYTES)).decode().lower()
        self._tickets[_digest(text)] = (now_s + TICKET_S, access)
        while len(self._tickets) > TICKETS_MAX:
            self._drop(self._tickets.pop(next(iter(self._tickets)))[1])
        return "-".join(text[at : at + 4] for at in range(0, len(text), 4))

    def redeem_ticket(self, now_s: float, ticket: str) -> str | None:
        """Exchange a ticket for the cookie of a new session. Return None if the ticket is wrong, used or expired."""
        self.drop_expired(now_s)
        found = self._tickets.pop(_digest(_characters_of(ticket)), None)
        if found is None:
            return None
        cookie = self._entropy(32).hex()
        self._sessions[_digest(cookie)] = LoginSession(found[1], self._entropy(16).hex(), now_s + SESSION_S)
        while len(self._sessions) > SESSIONS_MAX:
            self._drop(self._sessions.pop(next(iter(self._sessions))).access)
        return cookie

    def find(self, now_s: float, cookie: str) -> LoginSession[Access] | None:
        session = self._sessions.get(_digest(cookie))
        return session if session is not None and session.until_s > now_s else None

    def logged_in_users(self) -> tuple[Access, ...]:
        """Return one `Access` object (a user's connections to the daemons) for each log-in session."""
        return tuple(session.access for session in self._sessions.values())

    def end(self, cookie: str) -> None:
        session = self._sessions.pop(_digest(cookie), None)
        if session is not None:
            self._drop(session.access)

    def close(self) -> None:
        self.drop_expired(math.inf)

    def drop_expired(self, now_s: float) -> None:
        for key in [key for key, (until_s, _) in self._tickets.items() if until_s <= now_s]:
            self._drop(self._tickets.pop(key)[1])
        for key in [key for key, session in self._sessions.items() if session.until_s <= now_s]:
            self._drop(self._sessions.pop(key).access)

    def check(self) -> None:
        held = [id(access) for _, access in self._tickets.values()] + [id(session.access) for session in self._sessions.values()]
        assert len(held) == len(set(held))


def is_whole_ticket(ticket: str) -> bool:
    """Return True if the text is as long as a ticket. Base32 has five bits in each character."""
    return 5 * len(_characters_of(ticket)) >= 8 * LOGIN_TICKET_BYTES


def _characters_of(ticket: str) -> str:
    return "".join(filter(str.isalnum, ticket.lower()))


def _digest(secret: str) -> bytes:
    return sha256(secret.encode()).digest()
