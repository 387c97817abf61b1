"""The first database and user of a new pair, which `crm database init` creates for `app=NAME clients=NETWORK`."""

from __future__ import annotations

import ipaddress
import re
import secrets
from collections.abc import Mapping
from typing import NamedTuple

from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.report import Refused, error
from standfast.crm_language.adopted_databases import REPLICATION_USER

APPLICATION_PARAMETERS = ("app", "clients")
PASSWORD_BYTES = 16
_NAME_PATTERN = re.compile(r"[a-z][a-z0-9_]{0,31}")


class Application(NamedTuple):
    """A database and its owner, both called `name`, who may connect from the network `clients`."""

    name: str
    clients: ipaddress.IPv4Network | ipaddress.IPv6Network
    password: str


def wanted_application(given: Mapping[str, str]) -> Application | None:
    """Return the application that the parameters ask for, with a new password. Raise Refused if they are wrong."""
    if given.keys().isdisjoint(APPLICATION_PARAMETERS):
        return None
    if not _NAME_PATTERN.fullmatch(given.get("app", "")):
        raise _usage_error("app= needs a name of up to 32 small letters, digits and _, which begins with a letter")
    if given["app"] == given.get("user") or given["app"].startswith(REPLICATION_USER):
        raise _usage_error("app= needs another name than the replication user's")
    try:
        clients = ipaddress.ip_network(given.get("clients", "").replace("%", " "))  # A scope could hold any text.
    except ValueError:
        raise _usage_error("clients= needs one address or network") from None
    return Application(given["app"], clients, secrets.token_hex(PASSWORD_BYTES))


def _usage_error(what: str) -> Refused:
    return Refused(error("database.usage", what, "", "as in: app=shop clients=192.0.2.0/24"), exit_code=EXIT_USAGE)
