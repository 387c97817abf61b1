"""`standfast install-units` adds the systemd units and the system users to a host on which pip has installed Standfast.

Distribution packages and `./run install` install the units and users themselves. The wheel contains the same files. They refer
to commands in /usr/bin and /usr/sbin, so this tool replaces those paths with the folder of the pip installation.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.report import Refused, error
from standfast.cli.option_parser import option, parse_options
from standfast.cli.tool_runner import run_tool_with_raw_arguments, say
from standfast.shell.hosts.node_services import has_systemd, run_systemctl

HELP = """\
usage: standfast install-units

Installs the systemd units and creates the users and groups, after an installation with pip. Nothing is started or enabled.
Run it again after each upgrade.
"""
HOST_FILES_SOURCE_FOLDER = Path(__file__).parents[1] / "host"
UNITS_FOLDER = "usr/local/lib/systemd/system"
SYSUSERS_FILE = "usr/local/lib/sysusers.d/standfast.conf"
PACKAGED_UNIT_FOLDERS = ("usr/lib/systemd/system", "lib/systemd/system")

UNIT_ALIASES = {
    "corosync.service": "standfast-engine.service",
    "pacemaker.service": "standfast.service",
    "pacemaker_remote.service": "standfast-remote.service",
}
"""Maps the unit names of Corosync and Pacemaker to Standfast's units, for which they become aliases. No alias is created if
Corosync's or Pacemaker's own package has installed a unit of that name.
"""

SANDBOX_HIDDEN_FOLDERS = ("/root", "/home", "/tmp", "/var/tmp")  # noqa: S108  # These paths are only compared.
"""The folders that the sandboxed systemd units of the web interface and the exporter cannot see."""

_EXEC_LINE_PATTERN = re.compile(r"^(Exec\w+=)/usr/s?bin/", re.MULTILINE)
_PATH_ALLOWED_IN_UNIT_PATTERN = re.compile(r"[\w./+-]+")


def main(argv: Sequence[str] | None = None) -> int:
    return run_tool_with_raw_arguments("standfast install-units", _run_install, argv)


def _run_install(argv: Sequence[str]) -> int:
    if "help" in parse_options(argv, (option("help", "h", "help"),)):
        say(HELP)
        return 0
    if os.geteuid() != 0:
        raise Refused(error("install.root", "only root can install the units", "", "use sudo"))
    if not has_systemd() or shutil.which("systemd-sysusers") is None:
        raise Refused(error("install.no-systemd", "this host does not run systemd", "", "`standfast node` runs without it"))

    commands = Path(sys.argv[0]).resolve().parent
    try:
        install(Path("/"), commands)
        subprocess.run(["systemd-sysusers", f"/{SYSUSERS_FILE}"], check=True)  # noqa: S607 - its folder differs between distributions
    except (OSError, subprocess.CalledProcessError) as fault:
        raise Refused(error("install.failed", "the units cannot be installed", str(fault))) from None
    run_systemctl("daemon-reload")
    say(f"The units are in /{UNITS_FOLDER}, and run the commands in {commands}.\n")
    return 0


def install(root: Path, commands_folder: Path) -> None:
    """Write the systemd units and the sysusers file below `root`. Raise Refused if a package has already installed the units,
    or if the units could not run programs from the folder `commands_folder`.
    """

    def is_packaged(name: str) -> bool:
        return any(os.path.lexists(root / folder / name) for folder in PACKAGED_UNIT_FOLDERS)

    if is_packaged("standfast.service"):
        remedy = "if the engine's unit is missing: apt-get install standfast-engine"
        raise Refused(error("install.packaged", "the units come from a package or from `./run install` here", "", remedy))
    if any(
        commands_folder.is_relative_to(folder) for folder in SANDBOX_HIDDEN_FOLDERS
    ) or not _PATH_ALLOWED_IN_UNIT_PATTERN.fullmatch(str(commands_folder)):
        why = "the units cannot see home or temporary folders, and take no special characters in a path"
        remedy = "install Standfast into a virtualenv such as /opt/standfast, and run this there"
        raise Refused(
            error("install.folder", f"systemd cannot run the commands in {commands_folder}", why, remedy), exit_code=EXIT_USAGE
        )

    units = root / UNITS_FOLDER
    units.mkdir(parents=True, exist_ok=True)
    for source in (HOST_FILES_SOURCE_FOLDER / "units").iterdir():
        (units / source.name).write_text(_EXEC_LINE_PATTERN.sub(rf"\g<1>{commands_folder}/", source.read_text()))
    for name, target in UNIT_ALIASES.items():
        if not is_packaged(name) and not os.path.lexists(units / name):
            (units / name).symlink_to(target)
    (root / SYSUSERS_FILE).parent.mkdir(parents=True, exist_ok=True)
    (root / SYSUSERS_FILE).write_text((HOST_FILES_SOURCE_FOLDER / "standfast.sysusers").read_text())
