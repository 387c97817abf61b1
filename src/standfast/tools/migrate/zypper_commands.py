"""Builds the shell commands that replace Pacemaker's RPMs with Standfast's on SUSE, or the reverse."""

from __future__ import annotations

import shlex
from collections.abc import Collection, Sequence

from lxml import etree

from standfast.base.report import Report, error
from standfast.tools.migrate.dnf_commands import Dnf, finding_for_removals, run_untranslated

_REPLACING_OPTIONS = ("--force-resolution", "--allow-unsigned-rpm", "--oldpackage")
"""These let zypper remove the conflicting packages, and install a package that `./run package` has built, also an older one."""


class Zypper(Dnf):
    """The package manager of SUSE, whose packages have the same format and names as those of dnf."""

    program = "zypper"
    pacemaker_packages = ("pacemaker", "crmsh")

    def removal_finding(self, packages: Sequence[str], replaced: Collection[str]) -> Report:
        command = _install(packages, "--dry-run")
        done = run_untranslated([command[0], "--xmlout", *command[1:]])
        remedy = f"see why: {shlex.join(command)}"
        try:
            answer = etree.fromstring(done.stdout.encode())
        except etree.XMLSyntaxError:
            return error("migrate.zypper", "zypper cannot install the packages", " ".join(done.stderr.split()), remedy)
        if done.returncode != 0:
            words = [word for each in answer.iterfind("message[@type='error']") for word in (each.text or "").split()]
            return error("migrate.zypper", "zypper cannot install the packages", " ".join(words), remedy)
        removed = [each.get("name", "") for each in answer.iterfind("install-summary/to-remove/solvable")]
        return finding_for_removals(self.program, removed, replaced, remedy)

    def download_command(self, packages: Sequence[str]) -> str:
        return shlex.join(_install(packages, "--download-only"))

    def install_command(self, packages: Sequence[str], *, keeps_corosync: bool) -> str:  # noqa: ARG002
        # zypper removes no unused dependency unless it is asked to, so Corosync stays either way.
        return shlex.join(_install(packages))


def _install(packages: Sequence[str], *options: str) -> list[str]:
    return ["zypper", "--non-interactive", "install", *options, *_REPLACING_OPTIONS, *packages]
