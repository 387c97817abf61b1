"""The MariaDB that holds the services' databases, as in a production cloud. It listens only on a socket in a private folder."""

from __future__ import annotations

import getpass
import shutil
import subprocess
from pathlib import Path

from standfast.lab.lab_network import wait_until
from standfast.lab.namespaces import ending_with_parent

DATABASES = ("keystone", "neutron", "nova", "nova_api", "nova_cell0", "placement")
SOCKET = "databases/mariadb.sock"
"""The socket, from the folder of the run. The path is relative because Nova's saved record of its cells contains it."""
START_S = 120
OPTIONS = (
    "--skip-networking",
    "--skip-grant-tables",
    "--character-set-server=utf8mb3",  # what OpenStack's migrations expect
    "--loose-innodb-snapshot-isolation=0",  # on since MariaDB 11.6; the services do not retry its errors
    # A commit need not survive a crash of this machine, and the files should be small because each run copies them.
    "--innodb-flush-log-at-trx-commit=2",
    "--innodb-flush-method=nosync",
    "--debug-no-sync",
    "--innodb-file-per-table=0",
    "--innodb-log-file-size=16M",
    "--innodb-autoextend-increment=4",
)


class MariaDB:
    """The database server of the run whose files are in the folder `run`."""

    def __init__(self, run: Path) -> None:
        self._run = run
        self._data = run / "databases" / "data"
        self._log = run / "logs" / "mariadb.log"
        self._process: subprocess.Popen[bytes] | None = None

    def restore(self, saved: Path) -> None:
        """Begin with a copy of the data that `stop_and_save` has written to `saved`."""
        shutil.copytree(saved, self._data)

    def start(self) -> int:
        """Start the server, create any missing database, and return the process id.

        Raise RuntimeError or TimeoutError on failure.
        """
        if not (shutil.which("mariadbd") and shutil.which("mariadb")):
            raise RuntimeError("MariaDB is missing. As root, run: apt-get install mariadb-server-core mariadb-client-core")
        self._data.parent.chmod(0o700)  # whoever reaches the socket may do anything
        self._data.mkdir(exist_ok=True)
        places = [f"--datadir={self._data}", f"--tmpdir={self._run / 'tmp'}", f"--socket=../../{SOCKET}"]
        argv = ending_with_parent(["mariadbd", "--no-defaults", f"--user={getpass.getuser()}", *places, *OPTIONS])
        with self._log.open("wb") as log:
            self._process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        wait_until("MariaDB listens", self._is_listening, START_S, 0.05)
        self.execute("".join(f"CREATE DATABASE IF NOT EXISTS {name};" for name in DATABASES))
        return self._process.pid

    def execute(self, statements: str) -> str:
        """Run SQL statements and return their rows, with tabs between the columns. Raise RuntimeError if one fails."""
        argv = ["mariadb", "--no-defaults", f"--socket={SOCKET}", "--batch", "--skip-column-names"]
        done = subprocess.run(argv, cwd=self._run, input=statements, capture_output=True, text=True, check=False, timeout=START_S)
        if done.returncode:
            raise RuntimeError(f"MariaDB: {done.stderr}")
        return done.stdout

    def stop_and_save(self, folder: Path) -> None:
        """Shut the server down, and copy its data into the new `folder`."""
        assert self._process is not None
        self._process.terminate()
        self._process.wait(START_S)
        shutil.copytree(self._data, folder)

    def close(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def _is_listening(self) -> bool:
        assert self._process is not None
        if self._process.poll() is not None:
            raise RuntimeError(f"MariaDB ended:\n{self._log.read_text(errors='replace')}")
        return "ready for connections" in self._log.read_text(errors="replace")
