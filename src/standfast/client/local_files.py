"""Where this host's daemons keep their files, and which CIB a command works on: by default the running cluster's.

`CIB_shadow=NAME` is a draft (a "shadow CIB") in the file `shadow.NAME`, made by `crm_shadow` or `crm cib new`; `CIB_file=PATH` is
any file. As in Pacemaker's tools a draft has precedence. A draft whose file is missing is an error, never the running cluster.
"""

from __future__ import annotations

import os

CONFIG_FILE = os.environ.get("STANDFAST_CONFIG") or os.environ.get("COROSYNC_MAIN_CONFIG_FILE") or "/etc/corosync/corosync.conf"
RUN_DIR = os.environ.get("STANDFAST_RUN_DIR", "/run/standfast")
WAITING_FILE = "waiting"
"""In RUN_DIR while a daemon waits for its address: the report that says why, as JSON."""
STATE_DIR = os.environ.get("STANDFAST_STATE_DIR", "/var/lib/standfast")
FREE_BYTES_MIN = 1 << 20


CIB_FILE = "CIB_file"
CIB_SHADOW = "CIB_shadow"
SHADOW_FOLDER = "CIB_shadow_dir"
SYSTEM_FOLDER = "/var/lib/pacemaker/cib"
"""Where the drafts of root and hacluster are, in Pacemaker's place, where other shells look for them too."""


def is_full(folder: str) -> bool:
    """Whether the disk under a folder has less than FREE_BYTES_MIN left; False if there is no such folder."""
    try:
        found = os.statvfs(folder)
    except OSError:
        return False
    return found.f_bavail * found.f_frsize < FREE_BYTES_MIN


def chosen_file() -> str:
    """The path of the file that takes the cluster's place, "" for the running cluster."""
    draft = os.environ.get(CIB_SHADOW, "")
    return shadow_path(draft) if draft else os.environ.get(CIB_FILE, "")


def shadow_folder() -> str:
    named = os.environ.get(SHADOW_FOLDER, "")
    if named or os.geteuid() == 0 or os.environ.get("USER") == "hacluster":
        return named or SYSTEM_FOLDER
    return os.path.join(os.path.expanduser("~"), ".cib")


def shadow_path(name: str) -> str:
    return os.path.join(shadow_folder(), f"shadow.{name}")
