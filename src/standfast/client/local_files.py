"""The locations of the daemons' files, and the choice of which CIB a command works on. The default is the running cluster's.

`CIB_shadow=NAME` selects the shadow CIB (a draft) in the file `shadow.NAME`, which `crm_shadow` or `crm cib new` creates.
`CIB_file=PATH` selects any file. As in Pacemaker, a shadow CIB takes precedence. If its file is missing, the command fails
rather than falling back to the running cluster.
For the same reason, it fails if `CIB_server` or `CIB_port` select another cluster.
"""

from __future__ import annotations

import os

from standfast.base.exit_codes import EXIT_DISCONNECTED, refusal

CONFIG_FILE = os.environ.get("STANDFAST_CONFIG") or os.environ.get("COROSYNC_MAIN_CONFIG_FILE") or "/etc/corosync/corosync.conf"
RUN_DIR = os.environ.get("STANDFAST_RUN_DIR", "/run/standfast")
WAITING_FOR_ADDRESS_FILE = "waiting"
"""The name of a file in RUN_DIR that exists while a daemon waits for its node's IP address to become available.

The file holds a JSON report that explains the cause.
"""
STATE_DIR = os.environ.get("STANDFAST_STATE_DIR", "/var/lib/standfast")
FREE_DISK_BYTES_MIN = 1 << 20


CIB_FILE_VARIABLE = "CIB_file"
CIB_SHADOW_VARIABLE = "CIB_shadow"
CIB_USER_VARIABLE = "CIB_user"
"""The environment variable with which root makes a command run under another user's ACL permissions."""
REQUESTS_ALLOWED_AS_OTHER_USER = ("cib.query", "cib.apply", "status")
"""The requests to the manager that root can run under another user's ACL permissions, by setting CIB_user."""
REMOTE_CIB_VARIABLES = ("CIB_server", "CIB_port")
"""The environment variables with which Pacemaker's tools administer another cluster over TCP."""
SHADOW_FOLDER_VARIABLE = "CIB_shadow_dir"
SYSTEM_SHADOW_FOLDER = "/var/lib/pacemaker/cib"
"""The folder for the shadow CIBs of root and hacluster. It is the same as Pacemaker's, so that other shells find them too."""


def is_disk_full(folder: str) -> bool:
    """Return True if the file system of `folder` has less than FREE_DISK_BYTES_MIN free.

    Return False if the folder does not exist.
    """
    try:
        found = os.statvfs(folder)
    except OSError:
        return False
    return found.f_bavail * found.f_frsize < FREE_DISK_BYTES_MIN


def refuse_remote_cib() -> None:
    """Raise Refused (exit code 102) if the command is meant for another cluster. As in Pacemaker, CIB_file takes precedence."""
    names = [name for name in REMOTE_CIB_VARIABLES if os.environ.get(name)]
    if names and not os.environ.get(CIB_FILE_VARIABLE):
        what, why = f"{names[0]} is set, so the local cluster is left alone", "Standfast does not administer a cluster over TCP"
        remedy = f"run the command on a node of that cluster, as with ssh; for this host's cluster: unset {' '.join(names)}"
        raise refusal("client.remote-cib", what, why, remedy, exit_code=EXIT_DISCONNECTED)


def selected_cib_file() -> str:
    """Return the path of the CIB file that CIB_shadow or CIB_file selects, or "" for the running cluster.

    Raise Refused if the environment selects the CIB of another cluster.
    """
    refuse_remote_cib()
    draft = os.environ.get(CIB_SHADOW_VARIABLE, "")
    return shadow_path(draft) if draft else os.environ.get(CIB_FILE_VARIABLE, "")


def request_fields_for_cib_user(verb: str) -> dict[str, object]:
    """Return the fields to add to a request to the manager, so that it runs with the permissions of the user in CIB_user.

    Return no fields if CIB_user is not set, or if the request `verb` cannot run as another user.
    """
    user = os.environ.get(CIB_USER_VARIABLE, "")
    return {"user": user, "as_user": True} if user and verb in REQUESTS_ALLOWED_AS_OTHER_USER else {}


def shadow_folder() -> str:
    named = os.environ.get(SHADOW_FOLDER_VARIABLE, "")
    if named or os.geteuid() == 0 or os.environ.get("USER") == "hacluster":
        return named or SYSTEM_SHADOW_FOLDER
    return os.path.join(os.path.expanduser("~"), ".cib")


def shadow_path(name: str) -> str:
    return os.path.join(shadow_folder(), f"shadow.{name}")
