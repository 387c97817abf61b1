"""Builds the Debian systems and the packages that the tests in this folder use. Each is built once and cached in build/."""

from __future__ import annotations

import contextlib
import fcntl
import os
import platform
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

PACKAGING = Path(__file__).resolve().parents[2] / "packaging"
BUILD = PACKAGING.parent / "build"
DIST = PACKAGING.parent / "dist"

OWN_RELEASE = platform.freedesktop_os_release().get("VERSION_CODENAME", "")
"""The Debian release of this machine, for which the packages in dist/ are built."""

FIRST_COMMIT = "a252706"
"""The commit of the first release. It cannot run in one cluster with later releases."""

ROLLING_COMMITS = ("4f480d04", "0372958a")
"""The commits of the releases from which a rolling upgrade must work. The last one is the target of a downgrade."""

BASE = ("systemd", "dbus", "iproute2", "python3", "procps")
DEPENDENCIES = ("libgnutls30", "iputils-ping", "pacemaker-common", "pacemaker-resource-agents")
"""What the packages depend on. The Ansible test has no mirror to fetch these from."""

SET_UP_SCRIPTS = {
    "tools": "apt-get install python3-venv debhelper build-essential ca-certificates git openssh-server python3-apt",
    "pcs": """
        apt-get install pcs corosync-qnetd psmisc apache2 wget
        apt-get install fence-agents-ipmilan || apt-get install fence-agents
        apt-get install --download-only corosync-qdevice
        systemctl disable apache2 corosync-qnetd pcsd""",
    "databases": """
        apt-get install resource-agents psmisc bc corosync-qnetd postgresql mariadb-server mariadb-backup galera-4 rsync redis-server
        apt-get install rabbitmq-server patroni python3-etcd etcd-server
        systemctl disable corosync-qnetd postgresql mariadb redis-server rabbitmq-server epmd epmd.socket patroni etcd
        rm -f /etc/systemd/system/timers.target.wants/*""",  # noqa: E501
    "dnf": """
        apt-get install dnf rpm corosync pacemaker crmsh nginx openssh-server python3-venv ca-certificates
        systemctl disable corosync pacemaker nginx""",
    "guest": "apt-get install netplan.io udev dnsmasq-base ntpsec; systemctl disable ntpsec",
    "keepalived": "apt-get install keepalived psmisc",
    "nginx": "apt-get install nginx",
    "procedures": """
        apt-get install nginx certbot pebble openssl etcd-server etcd-client corosync-qnetd libnss3-tools openssh-server
        apt-get install keepalived psmisc
        systemctl disable nginx etcd corosync-qnetd ssh keepalived
        apt-get install --download-only corosync corosync-qdevice libcpg4 libquorum5 libvotequorum8 libcmap4 libcfg7
        rm -f /etc/systemd/system/timers.target.wants/*""",
    "services": """
        apt-get install nginx haproxy bind9 unbound chrony redis-server postgresql postfix mosquitto rpcbind
        apt-get install curl bind9-dnsutils mosquitto-clients swaks
        systemctl disable nginx haproxy named unbound chrony redis-server postgresql postfix mosquitto rpcbind rpcbind.socket""",
    "pacemaker": """
        apt-get install corosync pacemaker crmsh nginx python3-venv ca-certificates
        systemctl disable corosync pacemaker nginx""",
    "sbd": """
        apt-get install corosync pacemaker crmsh sbd python3-venv ca-certificates
        systemctl disable corosync pacemaker""",
    "remote": "apt-get install pacemaker-remote resource-agents sbd; systemctl disable pacemaker_remote",
}
"""How each kind of system is made from the base system. Downloads are kept, because the lab's hosts cannot reach a mirror."""

DOWNLOAD_WHEELS = "python3 -m venv /tmp/venv; /tmp/venv/bin/pip download -q -d /var/cache/wheels -r /tmp/requirements.lock"
APT_SETTINGS = 'APT::Install-Recommends "false"; APT::Keep-Downloaded-Packages "true";\n'
NETWORK = (Path("/etc/hosts"), Path("/etc/resolv.conf"), Path("/etc/pip.conf"), Path("~/.config/pip/pip.conf").expanduser())
FAST_BUILD = {"DPKG_DEB_COMPRESSOR_TYPE": "gzip"}


def say(text: str) -> None:
    print(text, flush=True)


@contextlib.contextmanager
def _locked(folder: Path) -> Iterator[None]:
    folder.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{folder}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def cached(folder: Path, recipe: str, make: Callable[[], object]) -> Path:
    """Call `make` to fill the folder, unless it was already filled by the same recipe.

    A lock makes tests that run in parallel wait until the folder is complete.
    """
    stamp = Path(f"{folder}.recipe")
    with _locked(folder):
        if not (folder.exists() and stamp.exists() and stamp.read_text() == recipe):
            say(f"     making {folder.relative_to(BUILD.parent)}")
            stamp.unlink(missing_ok=True)
            shutil.rmtree(folder, ignore_errors=True)
            folder.mkdir()
            make()
            stamp.write_text(recipe)
    return folder


def run_quietly(*command: str | Path, folder: Path | None = None, **variables: str) -> None:
    """Run a command quietly. Raise RuntimeError with the end of its output if it fails."""
    done = subprocess.run(
        command, check=False, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, cwd=folder, env=os.environ | variables
    )
    if done.returncode:
        raise RuntimeError(f"{command[0]}: exit {done.returncode}\n{done.stdout[-3000:]}")


def run_in_system(root: Path, script: str) -> None:
    """Run a shell script in a system that is not booted, with this machine's network."""
    enter = 'mount -t proc proc "$0/proc"; mount --rbind /dev "$0/dev"; exec chroot "$0" sh -ec "$1"'
    variables = {"PATH": "/usr/sbin:/usr/bin", "DEBIAN_FRONTEND": "noninteractive", "LC_ALL": "C.UTF-8", **FAST_BUILD}
    run_quietly("unshare", "--mount", "sh", "-ec", enter, root, script, **variables)


def base_system(release: str) -> Path:
    """Return a small system with systemd and the dependencies of the packages."""
    root = BUILD / "hosts" / f"{release}-base"
    # `satisfy` marks the dependencies as automatically installed, so that `apt-get autoremove` may remove them.
    hook = f"chroot \"$1\" apt-get -qq -y --no-install-recommends satisfy '{', '.join(DEPENDENCIES)}'"
    options = ["--quiet", "--dpkgopt=force-unsafe-io", f"--include={','.join(BASE)}", f"--customize-hook={hook}"]
    return cached(root, " ".join(options), lambda: run_quietly("mmdebstrap", *options, release, root))


def slim_system(release: str) -> Path:
    """Return a system like Debian's slim container image, in which pip trusts what it trusts on this machine."""
    root = BUILD / "hosts" / f"{release}-slim"
    options = ["--quiet", "--variant=minbase", "--dpkgopt=force-unsafe-io"]
    options += [f"--dpkgopt=path-exclude=/usr/share/{folder}/*" for folder in ("doc", "man", "locale")]

    def make() -> None:
        run_quietly("mmdebstrap", *options, release, root)
        shutil.copy(os.environ.get("PIP_CERT", "/etc/ssl/certs/ca-certificates.crt"), root / "etc/pip-ca.crt")
        (root / "etc/pip.conf").write_text("[global]\ncert = /etc/pip-ca.crt\n")

    return cached(root, " ".join(options), make)


def system(release: str, kind: str) -> Path:
    """Return the base system plus the software of one entry of SET_UP_SCRIPTS."""
    root = BUILD / "hosts" / f"{release}-{kind}"
    base = base_system(release)
    script = f"alias apt-get='apt-get -y'; apt-get update\n{SET_UP_SCRIPTS[kind]}"
    libraries = (PACKAGING / "requirements.lock").read_text()

    def make() -> None:
        run_quietly("cp", "-aT", "--reflink=auto", base, root)
        (root / "etc/apt/apt.conf.d/90lab").write_text(APT_SETTINGS)
        (root / "tmp/requirements.lock").write_text(libraries)
        no_daemons = root / "usr/sbin/policy-rc.d"
        no_daemons.write_text("#!/bin/sh\nexit 101\n")
        no_daemons.chmod(0o755)
        copy_network_settings(root)
        run_in_system(root, script)
        no_daemons.unlink()
        copy_network_settings(root)  # The package ca-certificates has replaced this machine's certificates.
        if kind in ("pacemaker", "dnf", "sbd"):
            run_in_system(root, DOWNLOAD_WHEELS)

    return cached(root, f"{Path(f'{base}.recipe').read_text()}\n{script}\n{libraries}", make)


def copy_network_settings(root: Path) -> None:
    """Copy this machine's DNS, pip and certificate settings into the system at `root`, so that downloads work there."""
    files = [*NETWORK, *(Path(os.environ[name]) for name in ("PIP_CERT",) if name in os.environ)]
    for file in filter(Path.exists, files):
        inside = root / str(file).lstrip("/")
        inside.parent.mkdir(parents=True, exist_ok=True)
        inside.unlink(missing_ok=True)
        shutil.copy(file, inside)


def _identity(folder: Path) -> str:
    """Return a text that changes whenever the packages in the folder are built again."""
    return " ".join(f"{deb.name} {deb.stat().st_mtime_ns}" for deb in sorted(folder.glob("*.deb")))


def packages_for(release: str) -> Path:
    """Return a folder with this checkout's packages for that release."""
    if release == OWN_RELEASE:
        return DIST
    folder = BUILD / "packages" / f"{release}-current"
    return cached(folder, _identity(DIST), lambda: _build_in_system(release, BUILD / "package/standfast", folder))


def _build_in_system(release: str, source: Path, folder: Path) -> None:
    """Build a tree that packaging/build has prepared. The packages contain a virtualenv, so they need that release's Python."""
    root = system(release, "tools")
    with tempfile.TemporaryDirectory(dir=root / "tmp") as work:
        run_quietly("cp", "-a", source, work)
        run_in_system(root, f"cd /tmp/{Path(work).name}/standfast; dpkg-buildpackage -b -us -uc")
        for deb in Path(work).glob("*.deb"):
            shutil.copy(deb, folder)


def released_packages(commit: str, release: str) -> Path:
    """Return a folder with the packages of an earlier release of Standfast."""
    folder = BUILD / "packages" / f"{release}-{commit}"
    if release == OWN_RELEASE:
        return cached(folder, commit, lambda: _build_commit(commit, folder))
    source = released_packages(commit, OWN_RELEASE) / "source/build/package/standfast"
    return cached(folder, commit, lambda: _build_in_system(release, source, folder))


def _build_commit(commit: str, folder: Path) -> None:
    source = folder / "source"
    source.mkdir()
    run_quietly("sh", "-c", 'git archive "$0" | tar -x -C "$1"', commit, source, folder=PACKAGING.parent)
    with (source / "packaging/debian/rules").open("a") as rules:
        rules.write("\noverride_dh_strip_nondeterminism:\n")  # This step takes minutes and changes nothing.
    if commit == FIRST_COMMIT:
        shutil.copytree(source / "packaging/debian", source / "debian", dirs_exist_ok=True)
        run_quietly("dpkg-buildpackage", "-b", "-us", "-uc", folder=source, **FAST_BUILD)
        return
    # Without GIT_CEILING_DIRECTORIES, the build would take its version from this checkout's git repository.
    run_quietly(source / "packaging/build", "--deb", STANDFAST_VENV=sys.prefix, GIT_CEILING_DIRECTORIES=str(folder), **FAST_BUILD)
    for deb in (source / "dist").glob("*.deb"):
        shutil.copy(deb, folder)


def newer_packages(release: str) -> Path:
    """Return a folder with this checkout's packages under a higher version."""
    current = packages_for(release)
    folder = BUILD / "packages" / f"{release}-newer"

    def make() -> None:
        for deb in current.glob("*.deb"):
            run_quietly("dpkg-deb", "-R", deb, folder / "tree")
            control = folder / "tree/DEBIAN/control"
            version = next(line.split()[1] for line in control.read_text().splitlines() if line.startswith("Version: "))
            control.write_text(control.read_text().replace(version, f"{version}.1"))
            run_quietly("dpkg-deb", "--root-owner-group", "-Znone", "-b", folder / "tree", folder)
            shutil.rmtree(folder / "tree")

    return cached(folder, _identity(current), make)
