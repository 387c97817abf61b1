"""`standfast uninstall [--purge]` removes the files that `./run install` put on this host.

packaging/install writes the list of those files. A distribution package has no such list, and must be removed
with its package manager.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from standfast.base.report import Refused, error
from standfast.cli.option_parser import option, parse_options
from standfast.cli.tool_runner import run_tool_with_raw_arguments, say
from standfast.client.local_files import RUN_DIR, STATE_DIR
from standfast.host.node_lock import is_node_running
from standfast.host.scheduler_input_links import PACEMAKER_INPUT_FOLDER, remove_scheduler_input_links
from standfast.shell.hosts.node_services import control_systemd_unit, has_systemd, run_systemctl

HELP = """\
usage: standfast uninstall [--purge]

Stops the cluster on this host, so that its services move to the others, and removes what `./run install` has installed.
/etc/corosync stays, and so does the CIB in /var/lib/standfast, unless --purge is given.
"""
INSTALLED_FILES_LIST_PATH = "usr/lib/standfast/installed-files"
CIB_COPIES_PATH = "var/lib/pacemaker/cib"
SYSTEMD_UNITS = ("standfast-exporter", "standfast-web", "standfast", "standfast-remote", "standfast-keeper", "standfast-engine")
"""The systemd units in the order in which to stop them.

The cluster manager can move resources away only while the host is a member, so it stops before the membership engine.
"""


def main(argv: Sequence[str] | None = None) -> int:
    return run_tool_with_raw_arguments("standfast uninstall", _uninstall, argv)


def _uninstall(argv: Sequence[str]) -> int:
    options = parse_options(argv, (option("purge", "purge"), option("help", "h", "help")))
    if "help" in options:
        say(HELP)
        return 0

    root = Path("/")
    files = installed_files(root)
    if os.geteuid() != 0:
        raise Refused(error("uninstall.root", "only root can uninstall Standfast"))

    stop_services()
    subprocess.run(["/usr/lib/standfast/offer_sbd", "withdraw"], check=True)
    subprocess.run(["/usr/lib/standfast/label_files", "remove"], check=False)
    remove(root, files)
    run_systemctl("daemon-reload", is_quiet=True)
    kept = ["/etc/corosync"]
    if "purge" in options:
        shutil.rmtree(STATE_DIR, ignore_errors=True)
        shutil.rmtree(RUN_DIR, ignore_errors=True)
        remove_cib_copies(root / CIB_COPIES_PATH)
        remove_scheduler_input_links(PACEMAKER_INPUT_FOLDER)
    else:
        kept.append(STATE_DIR)

    say(f"Standfast is removed from this host. {' and '.join(kept)} stay as they are.\n")
    return 0


def installed_files(root: Path) -> list[str]:
    """Return the installed files outside /usr/lib/standfast, relative to `root`. Raise Refused for a distribution package."""
    try:
        return [line.lstrip("/") for line in (root / INSTALLED_FILES_LIST_PATH).read_text().splitlines()]
    except FileNotFoundError:
        remedy = "remove its package: apt-get remove standfast, dnf remove standfast"
        raise Refused(error("uninstall.packaged", "`./run install` has not installed Standfast here", "", remedy)) from None


def remove(root: Path, files: Sequence[str]) -> None:
    """Delete the listed files, any directories that become empty, and /usr/lib/standfast."""
    for path in (root / name for name in files):
        if not _is_standfast_file(path):
            continue
        path.unlink(missing_ok=True)
        with contextlib.suppress(OSError):  # stop at the first non-empty directory
            for folder in path.parents:
                folder.rmdir()
    shutil.rmtree((root / INSTALLED_FILES_LIST_PATH).parent)


def remove_cib_copies(folder: Path) -> None:
    """Delete the copies of the CIB that the manager keeps for pcs, unless Pacemaker has taken them over.

    Pacemaker signs each file of its own.
    """
    digests = folder / "cib.xml.standfast"
    if digests.exists() and not (folder / "cib.xml.sig").exists():
        for copy in (folder / "cib.xml", folder / "cib.last", *folder.glob("cib-*.raw")):
            if not Path(f"{copy}.sig").exists():
                copy.unlink(missing_ok=True)
    digests.unlink(missing_ok=True)


def _is_standfast_file(path: Path) -> bool:
    """Return True if the file is still Standfast's, and has not been replaced by another package such as Pacemaker.

    Every file that packaging/install writes contains the word "standfast".
    """
    try:
        return b"standfast" in (os.fsencode(path.readlink()) if path.is_symlink() else path.read_bytes().lower())
    except OSError:
        return False


def stop_services() -> None:
    """Stop and disable Standfast's systemd units.

    Raise Refused if a cluster node runs outside systemd, because it would keep running after its files are deleted.
    """
    if is_node_running(Path(RUN_DIR)):
        remedy = "crm cluster stop, or stop it where it was started"
        raise Refused(error("uninstall.running", "a node is running on this host", "", remedy))
    if has_systemd():
        for verb in ("stop", "disable"):
            for unit in SYSTEMD_UNITS:
                control_systemd_unit(verb, unit)
