"""What `crm database` needs from a kind of server, before the cluster runs it (`LocalServer`) and afterwards (`ServerHost`)."""

from __future__ import annotations

from collections.abc import Generator, Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, Protocol

from standfast.base.report import Refused, error

if TYPE_CHECKING:
    from standfast.host.database_health import Health
    from standfast.host.database_settings import Correction
    from standfast.shell.databases.application import Application
    from standfast.shell.databases.data_folders import NewFolders
    from standfast.shell.databases.peer_requests import Peer
    from standfast.shell.databases.server_description import Description
    from standfast.shell.databases.settings_files import Settings
    from standfast.shell.databases.undo import Undo


class CopyProgress(NamedTuple):
    """How far a copy has come. `total_bytes` is an estimate."""

    copied_bytes: int
    total_bytes: int


class Login(NamedTuple):
    """The replication user of the database `database_id`, who may connect from `addresses` and from nowhere else.

    `own_names` are the names and addresses by which the other hosts reach this one. `hosts` is the number of servers.
    `may_exist` is True if the name is the cluster's own, so that a new password locks nobody out.
    """

    database_id: str
    user: str
    password: str
    addresses: tuple[str, ...]
    own_names: tuple[str, ...]
    hosts: int
    may_exist: bool


class Survey(NamedTuple):
    """What a running server says about itself, and what must change before it can be a primary.

    - `parameters` are those of the agent, and take precedence over the script's.
    - `volatile_tables` are those whose rows are never replicated, and `volatile_kind` is the server's word for them.
    - `notes` say what else a failover does not carry over.
    """

    title: str
    parameters: Mapping[str, str]
    corrections: tuple[Correction, ...]
    needs_restart: bool
    volatile_kind: str = ""
    volatile_tables: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()


class LocalServer(Protocol):
    """A server on this host that is to become a primary. The methods raise Refused or OSError if they fail."""

    secret_parameter: str
    """The agent's parameter that holds the password."""

    data: Path

    def is_running(self) -> bool: ...

    def start(self) -> None:
        """Start the server as its administrator would, and wait until it accepts writes."""

    def await_unit(self) -> None:
        """Wait until systemd, too, counts the last start as done. Until then, another command would not find the unit."""

    def stop(self) -> None: ...

    def start_as_source(self) -> None:
        """Start a server that was restored or was a replica, and wait until it has recovered and follows no other."""

    def survey(self, login: Login) -> Survey:
        """Ask the running server, and change nothing. Raise Refused if it cannot become a primary."""

    def secret(self, login: Login) -> str:
        """Return the value of `secret_parameter`."""

    def correct_settings(self, survey: Survey, login: Login, undo: Undo) -> None:
        """Make the corrections, and turn TLS on. A running server gets those that need no restart."""

    def create_login(self, login: Login, undo: Undo) -> None: ...

    def drop_login(self, user: str) -> None: ...

    def check_application(self, application: Application) -> None:
        """Raise Refused if `create_application` could not succeed, or would change what exists."""

    def create_application(self, application: Application, undo: Undo) -> None: ...

    def check_result(self, login: Login) -> None:
        """Raise Refused unless all corrections are in force, and the replication user can log in."""

    def hand_over(self, undo: Undo) -> None:
        """Leave the server running, but let nothing except the cluster start it again."""


class ServerHost(Protocol):
    """The local host of a database that the cluster runs. The methods raise Refused or OSError if they fail."""

    data: Path
    user: str
    port: int
    receives_on_port: bool
    """True if a copy arrives at the server's own port, the only one that a firewall is known to let through."""
    ignored_prefix: str
    """The server and its backup tools ignore a folder in the data directory whose name begins like this."""

    def describe(self) -> Description:
        """Return what a host needs to run a replica of the local server."""

    def data_bytes(self) -> dict[str, int]:
        """Return how much a copy needs at least, by the path of each tablespace. The key of the data directory is empty."""

    def settings(self) -> Settings: ...

    def health(self) -> Health: ...

    def admit(self, addresses: Sequence[str], hosts: int) -> None:
        """Let the replication user connect from these addresses too."""

    def installed_version(self) -> str:
        """Return the part of the installed server's version that the format of its data depends on."""

    def check_settings(self) -> None:
        """Raise Refused if the server would reject its settings files."""

    def reload_settings(self) -> None: ...

    def rival(self) -> str:
        """Return a description of another server that has the port or the data directory on this host, or ""."""

    def release_server(self, undo: Undo) -> None:
        """Stop a server that runs outside the cluster, and keep it from starting at boot."""

    def write_own_settings(self, primary: Description, undo: Undo) -> None:
        """Write the settings that differ between the hosts."""

    def copy_warnings(self, primary: Description) -> list[str]:
        """Return what a copy would do to the primary's clients."""

    def copy(self, primary: Peer, description: Description, folders: NewFolders) -> Generator[CopyProgress]:
        """Copy the primary's data into the new folders, which the caller flushes. Closing the generator ends the copy."""

    def finish_copy(self, description: Description, old_data: Path) -> None:
        """Connect the parts of the copy, which are now in their places, and remove what is left of the old data elsewhere."""


def refusal(what: str, why: str = "", remedy: str = "") -> Refused:
    """Return the refusal of a server that cannot be used as it is."""
    return Refused(error("database.unfit", what, why, remedy))


def name_is_taken(application: Application) -> Refused:
    return refusal(f"a user or a database {application.name} exists", "", "leave app= and clients= out, or choose another name")


def restart_would_change(name: str) -> Refused:
    why = "the server needs a restart, which would apply that too, and might fail"
    return refusal(f"{name} has changed in the server's files", why, "take the change back, or restart the server first")


def require_no_corrections(left: Sequence[Correction]) -> None:
    if left:
        why = "it is set in a place that takes precedence, such as the server's command line"
        raise refusal(f"{left[0].name} could not be changed", why, str(left[0]))
