"""Tests installation without the Debian packages, by `./run install` and by pip, on hosts with a real systemd."""

from __future__ import annotations

import os
import shutil
import subprocess

from standfast.lab import engine_clusters
from standfast.lab.lab_network import VIP, wait_until
from tests.packages.systemd_hosts import PATH, UP_S, SystemdHost, SystemdLab, documented, play
from tests.packages.systems import DIST, PACKAGING, system
from tests.packages.try_packages import DAEMON, Life

CHECKOUT = "root/standfast"
COMMANDS = "/opt/standfast/bin"


class Installation(Life):
    """The steps of the `./run install` test. Each returns a description of what went wrong, or "" on success."""

    def prepare(self) -> str:
        """a checkout, and what README names for it"""
        for host in self.hosts:
            _copy_checkout(host)
        return ""

    def install_checkout(self) -> str:
        """./run install: nothing is started"""
        for host in self.hosts:
            _run_with_network(host, f"/{CHECKOUT}/run install")
        return "".join(f"{host.name}: {found}" for host in self.hosts if (found := host.type(f"pgrep -fa {DAEMON}", check=False)))

    def upgrade_checkout(self) -> str:
        """./run install of a newer version, on each host: no service starts, no address moves"""
        for host in self.hosts:
            host.type(f"sed -i 's/^RELEASE = .*/RELEASE = \"9.0.post1\"/' /{CHECKOUT}/src/standfast/version.py")
        found = [
            self._disturbed(f"upgrade on {host.name}", lambda _, host=host: _run_with_network(host, f"/{CHECKOUT}/run install"))
            for host in self.hosts
        ]
        return "".join([*found, *(host.name for host in self.hosts if ".post1" not in host.type("standfast version"))])

    def uninstall(self) -> str:
        """standfast uninstall where the address is: the other host takes over"""
        holder = self._settled()
        next(host for host in self.hosts if host.name == holder).type("systemctl stop standfast; standfast uninstall")
        return "" if self.probe.wait_steady(UP_S, not_from=holder) else "nobody took the address over"


class Pip:
    """The steps of the pip test. Each returns a description of what went wrong, or "" on success."""

    def __init__(self, host: SystemdHost) -> None:
        self.host = host

    def install_from_git(self) -> str:
        """pip install git+file://...: standfast version names the commit, unless it is a release"""
        _copy_checkout(self.host)
        # Create a new repository, because git fetches forever when pip makes a partial clone of a shallow clone.
        author = "-c user.name=test -c user.email=test@example.invalid"
        self.host.must(
            f"cd /{CHECKOUT} && git init -q && git add src *.md *.toml LICENSE packaging && git {author} commit -qm test"
        )
        commit = self.host.must(f"git -C /{CHECKOUT} rev-parse --short=8 HEAD").strip()
        _run_with_network(self.host, f"python3 -m venv /opt/standfast && {COMMANDS}/pip install git+file:///{CHECKOUT}")
        version = self.host.must(f"{COMMANDS}/standfast version")
        return version if ".dev0" in version and commit not in version else ""

    def install_wheel(self) -> str:
        """pip install of the wheel over it: standfast version names that build"""
        wheel = next(DIST.glob("*.whl"))
        shutil.copy(wheel, self.host.root / "root")
        self.host.must(f"{COMMANDS}/pip install --no-deps --force-reinstall {wheel.name}")
        version = self.host.must(f"{COMMANDS}/standfast version")
        return "" if wheel.name.split("-")[1] in version else version

    def without_units(self) -> str:
        """each command that needs a unit names the command that installs the units"""
        lines = ("web enable", "cluster enable", f"cluster init --yes --vip {VIP}/24", "cluster start")
        outputs = {line: self.host.type(f"{COMMANDS}/crm {line}", check=False) for line in lines}
        return "".join(f"crm {line}\n{output}" for line, output in outputs.items() if "standfast install-units" not in output)

    def with_units(self) -> str:
        """after standfast install-units, the same commands work: the address, the web page and the exporter are up"""
        self.host.must(f"{COMMANDS}/{documented('packaging/README.md', 'standfast install-units')}")
        for line in (f"cluster init --yes --vip {VIP}/24", "web enable", "cluster enable"):
            self.host.must(f"{COMMANDS}/crm {line}")
        wait_until("the address is up", self.host.holds, UP_S, 0.2)
        self.host.must("systemctl start standfast-exporter && sleep 3")
        for unit in ("standfast-web", "standfast-exporter", "corosync", "pacemaker"):
            self.host.must(f"systemctl is-active {unit}")
        self.host.must("systemctl stop corosync")
        return "the address is still up without the engine" if self.host.holds() else ""


def _copy_checkout(host: SystemdHost) -> None:
    archive = subprocess.run(["git", "archive", "HEAD"], check=True, capture_output=True, cwd=PACKAGING.parent).stdout
    (host.root / CHECKOUT).mkdir()
    subprocess.run(["tar", "-x", "-C", host.root / CHECKOUT], check=True, input=archive)


def _run_with_network(host: SystemdHost, line: str) -> None:
    """Run a shell command line on a host, but with this machine's network. The host's own network reaches only the lab."""
    namespaces = ("-m", "-u", "-i", "-p", "-C", "-r", "-w")
    settings = [f"{name}={value}" for name, value in os.environ.items() if name.startswith("PIP_")]
    usual = ["HOME=/root", "LANG=C.UTF-8", f"PATH={PATH}", *settings]
    command = ["nsenter", "-t", str(host.pid), *namespaces, "--", "env", "-i", *usual, "sh", "-c", line]
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(f"{host.name}: {line}: exit {done.returncode}\n{done.stdout}{done.stderr}")


def try_run_install(release: str) -> int:
    with SystemdLab(list(engine_clusters.NAMES), system(release, "tools")) as lab:
        life = Installation(lab, {})
        return play((life.prepare, life.install_checkout, life.enable, life.upgrade_checkout, life.restart, life.uninstall))


def try_pip(release: str) -> int:
    with SystemdLab([engine_clusters.NAMES[0]], system(release, "tools")) as lab:
        pip = Pip(lab.nodes[0])
        return play((pip.install_from_git, pip.install_wheel, pip.without_units, pip.with_units))
