"""The settings that make this host's MariaDB a member of a Galera cluster, with encrypted and authenticated replication."""

from __future__ import annotations

import contextlib
import errno
import os
import shutil
import socket
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from standfast.base.database_records import MYSQL_PARAMETER_DEFAULTS
from standfast.host import replication_tls
from standfast.host.atomic_file import write_file
from standfast.host.login_sessions import PAM_FILE, rules_without_session

SETTINGS_FILE = Path("/etc/mysql/mariadb.conf.d/zz-standfast-galera.cnf")
"""MariaDB reads this folder in the order of the names, so these settings override the owner's."""
PROVIDER = Path("/usr/lib/galera/libgalera_smm.so")
COMMAND_TIMEOUT_S = 10.0
_PROGRAMS_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
_GROUP_PORT = 4567
_SETTINGS = """\
# The cluster rewrites this file before each start of the server.
[mysqld]
bind-address = *
binlog_format = ROW
innodb_autoinc_lock_mode = 2
wsrep_on = ON
wsrep_provider = {provider}
wsrep_provider_options = "{provider_options}"
wsrep_cluster_name = standfast
wsrep_cluster_address = {cluster_address}
wsrep_sst_method = mariabackup
wsrep_sst_auth = {user}:
{node_address}
[sst]
encrypt = 4
tca = {tls.authority}
tcert = {tls.certificate}
tkey = {tls.key}
"""
"""With `encrypt = 4`, both ends of a full copy verify the other's certificate. The donor logs in by its Unix user."""
_OWN_ADDRESS_OPTION = "loose_wsrep_node_address"
"""The prefix `loose_` changes nothing for the server, and tells this line from one of the owner's."""


def member_names(parameters: Mapping[str, str]) -> list[str]:
    """Return the hosts in the agent's parameter `wsrep_cluster_address`."""
    return parameters.get("wsrep_cluster_address", "").removeprefix("gcomm://").replace(",", " ").split()


def obstacle() -> str:
    """Return why this host cannot run Galera with the cluster's settings, or "" if it can."""
    if not (SETTINGS_FILE.parent.is_dir() and PROVIDER.exists()):
        return "the packages mariadb-server and galera-4 are not installed"
    if not (shutil.which("mariadb-backup", path=_PROGRAMS_PATH) or shutil.which("mariabackup", path=_PROGRAMS_PATH)):
        return "the package mariadb-backup is not installed, which copies the data with encryption"
    return ""


def write_settings(database_id: str, parameters: Mapping[str, str], node: str) -> None:
    """Write the TLS files and the settings of the stopped server. Raise SecretMissing, OSError or SubprocessError."""
    parameters = MYSQL_PARAMETER_DEFAULTS | dict(parameters)
    tls = replication_tls.install_tls_files(database_id, parameters["user"], [node])
    options = _owners_options(parameters["config"])
    kept = (each.strip() for each in options.get("wsrep_provider_options", "").split(";"))
    provider_options = [each for each in kept if each and not each.startswith(("socket.ssl", "socket.dynamic"))]
    provider_options += [f"socket.ssl_ca={tls.authority}", f"socket.ssl_cert={tls.certificate}", f"socket.ssl_key={tls.key}"]
    peers = [name for name in member_names(parameters) if name != node]
    text = _SETTINGS.format(
        provider=PROVIDER,
        provider_options=";".join(provider_options),
        cluster_address=parameters["wsrep_cluster_address"],
        user=parameters["user"],
        node_address="" if "wsrep_node_address" in options else f"{_OWN_ADDRESS_OPTION} = {_address_towards(peers)}\n",
        tls=tls,
    )
    write_file(SETTINGS_FILE, text.encode(), 0o644)
    if rules := rules_without_session():
        write_file(PAM_FILE, rules.encode(), None, follows_link=True)


def _owners_options(config: str) -> dict[str, str]:
    """Return the last value of each server option, except for the provider options that the cluster has written."""
    command = ["my_print_defaults", f"--defaults-file={config}", "--mysqld"]
    lines = subprocess.run(command, capture_output=True, text=True, check=True, timeout=COMMAND_TIMEOUT_S).stdout.splitlines()
    pairs = (line.removeprefix("--").partition("=") for line in lines if str(replication_tls.FOLDER) not in line)
    return {name.replace("-", "_"): value for name, _, value in pairs}


def _address_towards(peers: Sequence[str]) -> str:
    """Return the IPv4 address from which this host reaches its peers. Its own name often resolves to a loopback address."""
    for peer in peers:
        with contextlib.suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
            probe.connect((peer, _GROUP_PORT))  # This only looks up the route, and sends nothing.
            return str(probe.getsockname()[0])
    raise OSError(errno.EHOSTUNREACH, f"{os.strerror(errno.EHOSTUNREACH)}: set wsrep_node_address, or resolve {' '.join(peers)}")
