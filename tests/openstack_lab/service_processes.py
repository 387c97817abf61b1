"""Starts and kills the OpenStack services. Each run gets a new configuration and a copy of the first run's databases."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import os
import shutil
import string
import subprocess
import urllib.error
import urllib.request
from collections.abc import Callable
from pathlib import Path

from standfast.lab.lab_network import wait_until
from standfast.lab.namespaces import ending_with_parent
from tests.openstack_lab import first_resources, service_ports
from tests.openstack_lab.mariadb_server import SOCKET, MariaDB
from tests.openstack_lab.ovn import Central

HERE = Path(__file__).parent
START_S = 600.0
"""How long a service may take to start on a busy machine. On an idle machine it takes 10 s."""
LOG_LINES = 15
AHEAD = -10
CREDENTIALS = """\
auth_type = password
auth_url = http://127.0.0.1:$keystone_port
username = services
password = $password
project_name = services
user_domain_id = default
project_domain_id = default"""
"""The credentials that the services use to call each other."""


class Services:
    """The service processes of one run.

    In `folder`, run-PORT/ holds this run's files and logs, and saved-*/ holds databases with the initial resources.
    """

    def __init__(self, folder: Path, venv: Path, ports: dict[str, int], projects: int, *, is_ovn: bool) -> None:
        self._ports, self._projects = ports, projects
        self._run = folder / f"run-{ports['keystone']}"
        self._venv = venv
        sources = b"".join(path.read_bytes() for path in sorted(HERE.rglob("*")) if path.is_file() and path.suffix != ".pyc")
        self._saved = folder / f"saved-{hashlib.sha256(sources).hexdigest()[:12]}-{projects}{'-ovn' if is_ovn else ''}"
        self._database = MariaDB(self._run)
        self._ovn = Central(self._run / "ovn") if is_ovn else None
        self._running: dict[str, subprocess.Popen[bytes]] = {}

    def start(self) -> None:
        """Start the services and wait until each one answers. Raise RuntimeError or TimeoutError on failure."""
        self._configure()
        if self._saved.exists():
            self._database.restore(self._saved / "data")
        _go_ahead(self._database.start())
        if self._ovn is not None:
            self._ovn.start(self._saved / "nb.db" if self._saved.exists() else None)
        if self._saved.exists():
            os.utime(self._saved)
            saved_base = int((self._saved / service_ports.BASE_FILE).read_text())
            service_ports.lead_catalogue_to(self._ports, self._database, saved_base)
            for name in ("keystone", "neutron", "nova"):
                self._launch(name)
            self._wait_for("keystone", "neutron", "nova")
            os.environ |= self.environment()
            first_resources.ask_each_service(self._projects)
        else:
            self._start_for_the_first_time()

    def stop(self) -> None:
        """Kill the services. A clean shutdown is unnecessary, because their databases are not used again."""
        for process in self._running.values():
            process.kill()
            process.wait()
        self._running.clear()
        self._database.close()
        if self._ovn is not None:
            self._ovn.close()

    def environment(self) -> dict[str, str]:
        """Return the environment variables that a command needs to use this cloud."""
        return {
            "OS_CLIENT_CONFIG_FILE": str(self._run / "etc" / "clouds.yaml"),
            "OS_CLOUD": "lab-owner",
            "OPENSTACK": str(self._venv / "bin" / "openstack"),
            "OPENSTACK_PYTHON": str(self._venv / "bin" / "python"),
            "OPENSTACK_BASE_PORT": str(self._ports["keystone"]),
            "OPENSTACK_OVN": "" if self._ovn is None else str(self._ovn.folder),
            "NO_PROXY": "127.0.0.1",
            "no_proxy": "127.0.0.1",
            "PYTHONDONTWRITEBYTECODE": "",  # pip compiled nothing, and without bytecode `openstack` takes twice as long
        }

    def _start_for_the_first_time(self) -> None:
        jobs = {name: self._python("empty_databases.py", name) for name in ("keystone", "neutron", "nova")}
        for name, job in jobs.items():
            if job.wait():
                raise RuntimeError(f"the databases of {name} could not be made:\n{self._last_words(name)}")
        os.environ |= self.environment()
        self._launch("keystone")
        self._wait_for("keystone")
        first_resources.make_users_and_catalogue(self._ports, self._projects)
        self._launch("neutron")
        self._launch("nova")
        self._wait_for("neutron", "nova")
        first_resources.make_networks_and_servers(self._projects)
        unfinished = self._saved.with_suffix(".unfinished")
        shutil.rmtree(unfinished, ignore_errors=True)
        unfinished.mkdir()
        self._database.stop_and_save(unfinished / "data")
        _go_ahead(self._database.start())  # The services connect again by themselves.
        if self._ovn is not None:
            shutil.copy(self._ovn.folder / "nb.db", unfinished)
        (unfinished / service_ports.BASE_FILE).write_text(str(self._ports["keystone"]))
        unfinished.rename(self._saved)

    def _configure(self) -> None:
        shutil.rmtree(self._run, ignore_errors=True)
        for name in ("etc", "databases", "locks", "logs", "keys", "tmp", "cache", "ovn"):
            (self._run / name).mkdir(parents=True)
        given = {f"{name}_port": str(port) for name, port in self._ports.items()}
        given |= {"run": str(self._run), "venv": str(self._venv), "password": first_resources.PASSWORD}
        given["database_socket"] = SOCKET
        given["credentials"] = string.Template(CREDENTIALS).substitute(given)
        for path in (HERE / "etc").iterdir():
            (self._run / "etc" / path.name).write_text(string.Template(path.read_text()).substitute(given))
        clouds = self._run / "etc" / "clouds.yaml"
        for other in range(1, self._projects):
            clouds.with_stem(f"clouds-{other}").write_text(first_resources.clouds_of(other, clouds.read_text()))
        (self._run / "keys").chmod(0o700)
        for number in ("0", "1"):  # Keystone's next key and the one in use
            key = self._run / "keys" / number
            key.write_bytes(base64.urlsafe_b64encode(os.urandom(32)))
            key.chmod(0o600)

    def _launch(self, name: str) -> None:
        ports = ("nova", "placement", "image") if name == "nova" else (name,)
        self._running[name] = self._python("openstack_services.py", name, *(str(self._ports[port]) for port in ports))

    def _python(self, script: str, name: str, *arguments: str) -> subprocess.Popen[bytes]:
        """Start a script with the services' Python, without the caller's cloud and proxy variables."""
        ours = {
            key: value
            for key, value in os.environ.items()
            if not key.startswith(("OS_", "PYTHON")) and "proxy" not in key.lower()
        }
        ours |= {
            "OPENSTACK_LAB_RUN": str(self._run),
            "OPENSTACK_LAB_PASSWORD": first_resources.PASSWORD,
            "OS_NEUTRON_CONFIG_FILES": "neutron.conf" if self._ovn is None else "neutron.conf;neutron-ovn.conf",
            "PYTHONPATH": str(HERE / "neutron_plugin"),
            "PYTHONWARNINGS": "ignore",
            "TMPDIR": str(self._run / "tmp"),
            "XDG_CACHE_HOME": str(self._run / "cache"),
            "OS_NOVA_DISABLE_EVENTLET_PATCHING": "1",
        }
        argv = ending_with_parent([str(self._venv / "bin" / "python"), str(HERE / script), name, *arguments])
        with self._log(name).open("ab") as log:
            process = subprocess.Popen(
                argv, cwd=self._run, env=ours, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
            )
        _go_ahead(process.pid)
        return process

    def _wait_for(self, *names: str) -> None:
        for name in names:
            wait_until(f"{name} answers", self._answers(name), START_S, 0.1)

    def _answers(self, name: str) -> Callable[[], bool]:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

        def ask() -> bool:
            if self._running[name].poll() is not None:
                raise RuntimeError(f"{name} ended:\n{self._last_words(name)}")
            try:
                opener.open(f"http://127.0.0.1:{self._ports[name]}/", timeout=10).close()
            except urllib.error.HTTPError:
                return True
            except OSError:
                return False
            return True

        return ask

    def _log(self, name: str) -> Path:
        return self._run / "logs" / f"{name}.log"

    def _last_words(self, name: str) -> str:
        return "\n".join(self._log(name).read_text(errors="replace").splitlines()[-LOG_LINES:])


def _go_ahead(pid: int) -> None:
    """Raise a service's CPU priority, because busy guests do not slow down the services of a real cloud.

    With autogroup scheduling (see sched(7)), the session's nice value counts, so set that too. This needs root. Without root,
    the services are only slower.
    """
    with contextlib.suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, pid, AHEAD)
    with contextlib.suppress(OSError):
        Path(f"/proc/{pid}/autogroup").write_text(str(AHEAD))
