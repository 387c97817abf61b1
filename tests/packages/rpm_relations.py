"""Lets dnf resolve our RPMs against empty ones with the relations of the cluster packages of Enterprise Linux and SUSE.

The relations come from these spec files. Enterprise Linux is made from Fedora, and SUSE from openSUSE.

- Enterprise Linux 9: pcs 0.11.10, fence-agents 4.10.0, corosync 3.1.7, dlm 4.2.0.
- Enterprise Linux 8 and Fedora, in place of 9 and 10: sbd, booth, resource-agents, Pacemaker, corosync-qdevice (only 8), and
  pcs 0.12.2 (only Fedora).
- openSUSE: sbd 1.5.1, booth 1.2, fence-agents 4.15.0, resource-agents 4.14.0. Its Pacemaker is modelled on the others.

rpmbuild also makes a package require the libraries that it links with. The names of their packages stand for those.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from unittest import mock

from standfast.tools.migrate.dnf_commands import Dnf

SPEC = Path(__file__).parents[2] / "packaging/rpm/standfast.spec"
SYSTEM = "/bin/sh /usr/bin/python3.11 gnutls iputils iproute dbus logrotate libknet1-plugins-all corosynclib systemd = 252"
SUSE = "0"
"""The value that spec files see for the macro `rhel` on SUSE."""
PACEMAKER_BY_RELEASE = {"9": "2.1.10", "10": "3.0.1", SUSE: "2.1.7"}
_PCS_BOUNDS_BY_RELEASE = {"9": (">= 2.1.0", "< 3.0.0"), "10": (">= 3.0.0",)}
_RELATIONS = ("Requires:", "Recommends:", "Provides:", "Conflicts:", "Obsoletes:")


def stack_packages(release: str) -> dict[str, tuple[str, str]]:
    """Return the version and the relations of each package of the system, Corosync and Pacemaker."""
    version = PACEMAKER_BY_RELEASE[release]
    libraries = f"Requires: pacemaker-libs = {version}"
    manager = f"Provides: pcmk-cluster-manager = {version}\n{libraries}, pacemaker-cli = {version}"
    return {
        "system": ("1", f"Provides: {SYSTEM}"),
        "corosync": ("3.1.9", "Requires: corosynclib"),
        "pacemaker-schemas": (version, ""),
        "pacemaker-libs": (version, "Requires: pacemaker-schemas\nConflicts: sbd < 1.5.0, pcs < 0.11"),
        "pacemaker-cluster-libs": (version, f"{libraries}, corosynclib"),
        "pacemaker-cli": (version, libraries),
        "pacemaker": (version, f"{manager}, corosync >= 3.1.1\nProvides: pacemaker-ticket-support = 2.0"),
        "pacemaker-remote": (version, manager),
    }


def packages_beside_stack(release: str) -> dict[str, tuple[str, str]]:
    """Return the same for the packages that must be able to stay."""
    sbd_libraries = "Requires: pacemaker-libs, pacemaker-cluster-libs, corosynclib"
    if release == SUSE:
        return {
            "booth": ("1.2", "Requires: pacemaker-ticket-support >= 2.0"),
            "sbd": ("1.5.1", f"{sbd_libraries}\nConflicts: libpacemaker3 < 2.1.0"),
            "fence-agents": ("4.15.0", ""),
            "resource-agents": ("4.14.0", ""),
        }
    bounds = _PCS_BOUNDS_BY_RELEASE[release]
    wanted = ", ".join(f"{name} {bound}" for name in ("pcmk-cluster-manager", "pacemaker-cli") for bound in bounds)
    return {
        "pcs": ("0.12", f"Requires: {wanted}, (corosync >= 3.0 if pacemaker), (libknet1-plugins-all if corosync)"),
        "pcs-snmp": ("0.12", "Requires: pcs, pacemaker"),
        "booth-site": ("1.2", "Requires: pacemaker >= 1.1.8, resource-agents"),
        "sbd": ("1.5.2", f"{sbd_libraries}\nConflicts: fence-agents-sbd < 4.5.0, pacemaker-libs < 2.1.0-6"),
        "fence-agents-sbd": ("4.10.0", "Requires: sbd"),
        "fence-virtd-cpg": ("4.10.0", "Requires: corosynclib"),
        "resource-agents": ("4.10.0", ""),
        "pacemaker-nagios-plugins-metadata": (PACEMAKER_BY_RELEASE[release], "Requires: pcmk-cluster-manager"),
        "corosync-qdevice": ("3.0.4", "Requires: corosync >= 2.4.0, corosynclib"),
        "dlm": ("4.2.0", "Requires: corosync >= 3.1.0"),
    }


def standfast_packages(release: str) -> dict[str, tuple[str, str]]:
    """Return the same for our spec file, as that release would expand it."""
    macros = ("source_version 1", "python_path /usr/bin/python3.11", f"rhel {release}")
    command = ["rpmspec", "--parse", *(f"--define={each}" for each in macros), SPEC]
    parts = subprocess.run(command, check=True, capture_output=True, text=True).stdout.split("%package engine")
    relations = ("\n".join(line for line in part.splitlines() if line.startswith(_RELATIONS)) for part in parts)
    return {name: ("1", each) for name, each in zip(("standfast", "standfast-engine"), relations, strict=True)}


def build_empty_rpms(top: Path, packages: dict[str, tuple[str, str]]) -> Path:
    """Build the packages below `top`, and return their folder."""
    top.mkdir()
    spec = "Name: all\nVersion: 1\nRelease: 1\nSummary: x\nLicense: x\nBuildArch: noarch\n%description\n"
    for name, (version, relations) in packages.items():
        spec += f"%package -n {name}\nVersion: {version}\nSummary: x\n{relations}\n%description -n {name}\n%files -n {name}\n"
    (top / "all.spec").write_text(spec)
    subprocess.run(["rpmbuild", "-bb", f"--define=_topdir {top}", top / "all.spec"], check=True, capture_output=True)
    return top / "RPMS/noarch"


def _dnf_in_own_root(folder: Path, release: str, repository: Path) -> dict[str, str]:
    """Return an environment in which `dnf` sees only `repository`, and changes only a database below `folder`."""
    options = f"--installroot={folder}/root --releasever={release} --noplugins --nogpgcheck --repofrompath=el,{repository}"
    options += " --setopt=reposdir=/nonexistent --setopt=tsflags=justdb,noscripts"
    (folder / "dnf").write_text(f'#!/bin/sh\nexec {shutil.which("dnf")} {options} "$@"\n')
    (folder / "dnf").chmod(0o755)
    return {"PATH": f"{folder}:{os.environ['PATH']}"}


def _install(*packages: str) -> str:
    done = subprocess.run(["dnf", "install", "-y", *packages], check=False, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(done.stderr)
    return done.stdout


def _try_release(release: str, folder: Path) -> str:
    beside = packages_beside_stack(release)
    repository = build_empty_rpms(folder / "distribution", stack_packages(release) | beside)
    ours = list(map(str, build_empty_rpms(folder / "ours", standfast_packages(release)).iterdir()))
    subprocess.run(["createrepo_c", repository], check=True, capture_output=True)
    with mock.patch.dict(os.environ, _dnf_in_own_root(folder, release, repository)):
        _install("system", "pacemaker", *beside)
        finding = Dnf().removal_finding(ours, (*Dnf.replaced_by_standfast, "corosync"))
        if finding.what != "dnf removes corosync, pacemaker, pacemaker-cli":
            return f"release {release}: {finding.as_one_line()}\n"
        shutil.rmtree(folder / "root")
        installed = _install("system", *ours)
        _install(*beside)
        return "" if "pacemaker-schemas" in installed else f"release {release}: pcs lacks its schemas\n"


def beside_distribution() -> str:
    """on Enterprise Linux 9, 10 and SUSE, the migration keeps pcs, booth, sbd and the agents, and they can be installed later"""
    wrong = ""
    for release in PACEMAKER_BY_RELEASE:
        with tempfile.TemporaryDirectory() as folder:
            wrong += _try_release(release, Path(folder))
    return wrong
