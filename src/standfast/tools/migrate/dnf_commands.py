"""Builds the shell commands that replace Pacemaker's RPMs with Standfast's, or the reverse."""

from __future__ import annotations

import os
import shlex
import subprocess
from collections.abc import Collection, Sequence

from standfast.base.report import Report, error, notice

_REPLACING_OPTIONS = ("--allowerasing", "--setopt=clean_requirements_on_remove=0")
"""These let dnf remove the conflicting packages, but not what was installed for them, such as the agents or Corosync."""
_DECLINED = "Operation aborted"
"""What dnf says if it has resolved the transaction, and --assumeno has declined it. The exit code is 1, as for an error."""


class Dnf:
    """The package manager of Enterprise Linux and Fedora."""

    program = "dnf"
    replaced_by_standfast: tuple[str, ...] = ("pacemaker", "pacemaker-cli", "pacemaker-remote", "crmsh")
    pacemaker_packages: tuple[str, ...] = ("pacemaker",)  # Enterprise Linux has no crmsh.

    def package_name(self, file: str) -> str:
        return run_untranslated(["rpm", "--query", "--package", "--queryformat", "%{NAME}", file]).stdout

    def removal_finding(self, packages: Sequence[str], replaced: Collection[str]) -> Report:
        command = _install(packages, "--assumeno")
        done, remedy = run_untranslated(command), f"see why: {shlex.join(command)}"
        if done.returncode != 0 and _DECLINED not in done.stderr:
            return error("migrate.dnf", "dnf cannot install the packages", " ".join(done.stderr.split()), remedy)
        return finding_for_removals(self.program, removed_packages(done.stdout), replaced, remedy)

    def download_command(self, packages: Sequence[str]) -> str:
        return shlex.join(_install(packages, "--assumeyes", "--quiet", "--downloadonly"))

    def install_command(self, packages: Sequence[str], *, keeps_corosync: bool) -> str:
        if not keeps_corosync:
            return shlex.join(_install(packages, "--assumeyes"))
        # Corosync must stay. Otherwise dnf could remove it as an unused dependency, or replace it with standfast-engine.
        return f"dnf mark install corosync; {shlex.join(_install(packages, '--assumeyes', '--exclude=standfast-engine'))}"


def finding_for_removals(program: str, removed: Sequence[str], replaced: Collection[str], remedy: str) -> Report:
    """Return an error if a package manager would remove more than the `replaced` packages, and otherwise a notice."""
    if others := [name for name in removed if name not in replaced]:
        why = "the move replaces only the cluster software; remove other packages yourself if you no longer need them"
        return error("migrate.removals", f"{program} would also remove {', '.join(others)}", why, remedy)
    return notice("migrate.removals", f"{program} removes {', '.join(removed) or 'nothing'}")


def is_rpm_installed(name: str) -> bool:
    return run_untranslated(["rpm", "--query", name]).returncode == 0


def removed_packages(transaction_table: str) -> list[str]:
    """Return the packages that the table of a transaction lists as removed."""
    found, is_removing = [], False
    for line in transaction_table.splitlines():
        words = line.split()
        if not line.startswith(" "):
            is_removing = line.startswith("Removing")
        elif is_removing and not line.startswith("  "):  # The columns after a long name continue on a further indented line.
            found.append(words[0])
    return found


def _install(packages: Sequence[str], *options: str) -> list[str]:
    return ["dnf", "install", *options, *_REPLACING_OPTIONS, *packages]


def run_untranslated(command: Sequence[str]) -> subprocess.CompletedProcess[str]:
    environment = os.environ | {"LC_ALL": "C"}
    return subprocess.run(command, check=False, capture_output=True, text=True, errors="replace", env=environment)
