"""As whom `crm` logs in to another node.

Clouds often forbid root to log in. crmsh then records a user for each host in crm.conf (`hosts = alice@n1, alice@n2`), connects
with the keys of the local host's user, and runs its commands with sudo. A host may also be typed as `alice@n2`. The
keys are then those of the user who has called sudo.
"""

from __future__ import annotations

import shlex
from typing import NamedTuple

SSH_CONNECT_TIMEOUT_S = 10
SSH_OPTIONS = ("-o", "BatchMode=yes", "-o", f"ConnectTimeout={SSH_CONNECT_TIMEOUT_S}")


class SshLogin(NamedTuple):
    """How to reach `host`. An empty user means whoever runs `crm`, and that ssh's own configuration applies."""

    host: str
    remote_user: str = ""
    local_user: str = ""

    @property
    def needs_sudo(self) -> bool:
        return self.remote_user not in ("", "root")

    def argv(self, command: str) -> tuple[str, ...]:
        """Return the command line that runs the shell command `command` on the host, with root's rights if it has a user."""
        as_local_user = ("runuser", "-u", self.local_user, "--") if self.local_user else ()
        target = f"{self.remote_user}@{self.host}" if self.remote_user else self.host
        remote_command = shlex.join(("sudo", "-n", "sh", "-c", command)) if self.needs_sudo else command
        return (*as_local_user, "ssh", *SSH_OPTIONS, "--", target, remote_command)


def find_login(node: str, hosts_setting: str, local_host: str, *, may_switch_user: bool, sudo_user: str = "") -> SshLogin:
    """Return the login for `node`, which is HOST or USER@HOST. `hosts_setting` is `hosts` of crm.conf's section `core`.

    `may_switch_user` is False if the caller is not root, or if its own ssh agent has the keys. `sudo_user` is the user who has
    become root through sudo, if any.
    """
    entries = (entry.strip().rpartition("@") for entry in hosts_setting.split(","))
    users = {_short_name(host): user for user, _, host in entries if user}
    typed_user, _, host = node.rpartition("@")
    local_user = users.get(_short_name(local_host), "")
    if not local_user and typed_user not in ("", "root"):
        local_user = sudo_user
    remote_user = typed_user or users.get(_short_name(host), local_user)
    return SshLogin(host, remote_user, local_user if may_switch_user and local_user != "root" else "")


def without_user(node: str) -> str:
    """Return the host of HOST or USER@HOST."""
    return node.rpartition("@")[2]


def _short_name(host: str) -> str:
    """Return a host's name without its domain, and an IPv4 address whole."""
    return host if host.replace(".", "").isdecimal() else host.partition(".")[0]
