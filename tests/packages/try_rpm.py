"""Tests the RPMs with rpm and dnf on Debian hosts with systemd, which stand in for Enterprise Linux.

Debian's Pacemaker and Corosync are packed as RPMs, with the agents inside Pacemaker's as on those systems. Another RPM
provides the rest of the system.
"""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from pathlib import Path

from standfast.lab import engine_clusters
from tests.packages.rpm_relations import beside_distribution
from tests.packages.systemd_hosts import SystemdHost, SystemdLab, play
from tests.packages.systems import BUILD, PACKAGING, cached, run_quietly, say, system
from tests.packages.try_ansible import Playbook
from tests.packages.try_migration import Migration
from tests.packages.try_packages import LINKS

DEBIAN_PACKAGES_BY_RPM = {
    "corosync": ("corosync",),
    "pacemaker": ("pacemaker", "pacemaker-resource-agents"),
    "pacemaker-cli": ("pacemaker-cli-utils",),
    "crmsh": ("crmsh",),
}
STAND_IN_SPEC = """\
%global __os_install_post %{{nil}}
%global _build_id_links none
%global _binary_payload w1.gzdio
Name: {name}
Version: 2.1
Release: 1
Summary: A stand-in
License: GPL
AutoReqProv: no
{headers}
%description
A stand-in.
%install
mkdir -p %{{buildroot}} && tar -C {root} -c --no-recursion -T {files} | tar -x -C %{{buildroot}}
(cd %{{buildroot}} && find . ! -type d -printf '"/%%P"\\n'; echo '%%defattr(-,root,root)') >files
%files -f files
"""
SYSTEM_HEADERS = "Provides: /bin/sh /usr/bin/python3.11 /usr/bin/python3.13 gnutls iputils iproute dbus logrotate systemd = 252"
HEADERS_BY_RPM = {"system": SYSTEM_HEADERS, "pacemaker": "Requires: pacemaker-cli corosync"}
LOCAL_REPOSITORY = b"[distribution]\nname=distribution\nbaseurl=file:///root/distribution\ngpgcheck=0\n"
NEWER_REPOSITORY = "--nogpgcheck --repofrompath=newer,/root/newer"
RPM_STATE = "rpm -qa | sort; pgrep -x 'pacemakerd|corosync'"
PREPARE_DNF = "mkdir -p /etc/dnf/vars; echo 12 >/etc/dnf/vars/releasever; rpm -i --justdb --nodeps /root/distribution/system*"


def built_rpms() -> Path:
    """Return a folder with this checkout's RPMs. They are built beside dist/, which holds the Debian packages."""
    folder, checkout = BUILD / "packages/rpm", PACKAGING.parent
    state = subprocess.run(
        "git rev-parse HEAD; git diff HEAD", shell=True, check=True, capture_output=True, text=True, cwd=checkout
    )

    def make() -> None:
        copy = 'git ls-files -z | xargs -0 cp -d --parents -t "$0"; "$0/packaging/build" --rpm'
        (folder / "source").mkdir()
        run_quietly("sh", "-ec", copy, folder / "source", folder=checkout, STANDFAST_VENV=sys.prefix)

    return cached(folder, state.stdout, make) / "source/dist"


def newer_rpms() -> Path:
    """Return a folder with the same RPMs under a higher version."""
    folder, current = BUILD / "packages/rpm-newer", built_rpms()
    sources = current.parent / "build/package/rpm/SOURCES"
    version = next(current.glob("standfast-engine-*.rpm")).name.split("-")[2]

    def make() -> None:
        macros = (f"_topdir {folder}", f"_sourcedir {sources}", f"source_version {version}.1")
        run_quietly("rpmbuild", "-bb", "--nodeps", *(f"--define={each}" for each in macros), PACKAGING / "rpm/standfast.spec")

    return cached(folder, f"{version} {sources.stat().st_mtime_ns}", make) / "RPMS"


def stand_in_rpms(root: Path) -> Path:
    """Return a repository with the system's Pacemaker and Corosync as RPMs."""
    folder = BUILD / "packages/stand-ins"

    def make() -> None:
        for name in ("system", *DEBIAN_PACKAGES_BY_RPM):
            lists = [root / f"var/lib/dpkg/info/{each}.list" for each in DEBIAN_PACKAGES_BY_RPM.get(name, ())]
            paths = [re.sub("^/lib/", "/usr/lib/", line)[1:] for each in lists for line in each.read_text().splitlines()]
            wanted = [path for path in paths if path.startswith("usr/") and (root / path).is_file()]
            (files := folder / f"{name}.files").write_text("".join(f"{path}\n" for path in wanted))
            spec = STAND_IN_SPEC.format(name=name, headers=HEADERS_BY_RPM.get(name, ""), root=root, files=files)
            (folder / f"{name}.spec").write_text(spec)
            run_quietly("rpmbuild", "-bb", "--define", f"_topdir {folder}", folder / f"{name}.spec")
        run_quietly("createrepo_c", *(folder / "RPMS").iterdir())

    return next((cached(folder, STAND_IN_SPEC + str(HEADERS_BY_RPM), make) / "RPMS").iterdir())


def prepare_dnf(host: SystemdHost, distribution: Path) -> None:
    shutil.copytree(distribution, host.root / "root/distribution")
    host.write("/etc/yum.repos.d/distribution.repo", LOCAL_REPOSITORY)
    host.must(PREPARE_DNF)


class RpmLife(Migration):
    """The steps of the RPM test. Each returns a description of what went wrong, or "" on success."""

    def __init__(self, lab: SystemdLab, rpms: Path, newer: Path, distribution: Path) -> None:
        self.lab, self.hosts, self.probe, self.wrong = lab, lab.nodes, lab.probe(), ""
        for host in self.hosts:
            shutil.copytree(rpms, host.root / "root/dist")
            shutil.copytree(newer, host.root / "root/newer")
            run_quietly("createrepo_c", host.root / "root/newer")
            host.write("/root/.config/pip/pip.conf", b"[global]\nno-index = true\nfind-links = /var/cache/wheels\n")
            prepare_dnf(host, distribution)
            host.must("rpm -i --justdb distribution/corosync* distribution/pacemaker* distribution/crmsh*")

    def offer(self) -> str:
        """a repository offers Standfast: neither dnf upgrade nor dnf install touches the running Pacemaker"""
        host = self.hosts[0]
        before = host.must(RPM_STATE)
        host.must(f"dnf upgrade -y {NEWER_REPOSITORY} && dnf distro-sync -y {NEWER_REPOSITORY}")
        refusal = host.must(f"dnf install -y {NEWER_REPOSITORY} standfast", exit_code=1)
        return "" if host.must(RPM_STATE) == before and "conflicts with pacemaker" in refusal else host.must(RPM_STATE) + refusal

    def move(self) -> str:
        """standfast migrate with dnf: no gap, no service restarts, and Pacemaker's agents stay"""
        with self._undisturbed("Standfast"):
            self._on_all("/root/standfast/bin/standfast migrate dist/*.rpm")
        self._on_all("! rpm -q pacemaker && ! rpm -q corosync && rpm -V --noconfig standfast standfast-engine")
        return self.wrong

    def upgrade(self) -> str:
        """dnf upgrade to a higher version: every daemon restarts, and no service does"""
        daemons = "pgrep -x 'sf-(manager|engine|keeper)'"
        before = [set(host.must(daemons).split()) for host in self.hosts]
        with self._undisturbed("Standfast"):
            for host in self.hosts:
                host.must(
                    f"dnf upgrade -y {NEWER_REPOSITORY} && rpm -q standfast standfast-engine | grep -c '[.]1-1' | grep -x 2"
                )
        old = [pids & set(host.must(daemons).split()) for host, pids in zip(self.hosts, before, strict=True)]
        return self.wrong + (f"still running: {old}" if any(old) else "")

    def move_back(self) -> str:
        """--back with dnf: no gap, and no service restarts"""
        with self._undisturbed("Pacemaker"):
            self._on_all("standfast migrate --back")
        return self.wrong + "".join(host.type("ls -d /usr/lib/standfast 2>/dev/null", check=False) for host in self.hosts)


class RpmPlaybook(Playbook):
    """The Ansible test with dnf."""

    variables = Playbook.variables | {"standfast_package_manager": "dnf"}

    def packages(self) -> list[Path]:
        return list(built_rpms().glob("*.rpm"))

    def beside_pacemaker(self) -> str:
        """on hosts with Pacemaker, the role refuses"""
        wrong = self._expect((), dict.fromkeys(self.lab.hosts, "failed"), "Corosync or Pacemaker is installed")
        for host in self.hosts:
            host.must("dpkg --purge --force-depends corosync pacemaker pacemaker-cli-utils crmsh; rm -rf /etc/corosync")
        return wrong

    def remove(self) -> str:
        """dnf remove on the holder: the address moves, and no daemon, link or program is left"""
        holder, other = sorted(self.hosts, key=lambda host: not host.holds())
        holder.must("dnf remove -y standfast")
        left = holder.type(f"pgrep -a '^sf-'; {LINKS}; find /usr -name '*standfast*' -o -lname '*standfast*'", check=False)
        return left + ("" if other.holds() and not holder.holds() else "the address has not moved")


def try_rpm_migration(release: str) -> int:
    failed, root = play((beside_distribution,)), system(release, "dnf")
    with SystemdLab(list(engine_clusters.NAMES), root) as lab:
        life = RpmLife(lab, built_rpms(), newer_rpms(), stand_in_rpms(root))
        forward = (life.encrypt, life.start_pacemaker, life.offer, life.move, life.upgrade, life.night)
        return failed + play((*forward, life.move_back, life.night))


def try_rpm_ansible(release: str) -> int:
    root = system(release, "dnf")
    with SystemdLab(list(engine_clusters.NAMES), root) as lab:
        for host in lab.nodes:
            prepare_dnf(host, stand_in_rpms(root))
        book = RpmPlaybook(lab, release)
        return play((book.prepare, book.beside_pacemaker, book.create, book.again, book.deletion, book.fencing, book.remove))


def try_rpmlint(_release: str) -> int:
    command = ["rpmlint", "--rpmlintrc", PACKAGING / "rpm/standfast.rpmlintrc", PACKAGING / "rpm/standfast.spec"]
    done = subprocess.run([*command, *built_rpms().glob("*.rpm")], check=False, capture_output=True, text=True)
    say(f"{'FAIL' if done.returncode else 'ok  '} rpmlint reports no error\n{done.stdout if done.returncode else ''}".rstrip())
    return int(bool(done.returncode))
