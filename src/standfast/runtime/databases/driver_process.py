"""The process that drives one database server: it reads a command from each line, and answers with an observation.
An empty line says that the cluster no longer runs the server.

It is a process of its own, so that a slow query delays nothing else, and so that only a host with a database loads a client
library. It begins as root, creates the server's folders, and then becomes the server's user for good.

It holds a lock on the file that its argument names. So the driver of a restarted manager begins only when the last one is gone,
and no old command can follow a new one.
"""

from __future__ import annotations

import contextlib
import encodings.idna  # noqa: F401 - sockets import it late, when this process may no longer be able to read it
import fcntl
import os
import pwd
import resource
import sys
from pathlib import Path

import msgspec

from standfast.agents.database.contract import DriveServer, Observed, Process, Verb
from standfast.host.other_user import finish_lazy_imports
from standfast.host.process_priority import reset_process_priority
from standfast.runtime.databases.driver import Driver
from standfast.runtime.databases.upkeep import Upkeep
from standfast.runtime.supervisor import set_process_name

UMASK = 0o026
"""That of an agent, so that the servers create their files as they did under one."""


def new_driver(request: DriveServer, lock: int) -> Driver:
    if request.agent_type == "pgsql":
        from standfast.runtime.databases.postgresql import PostgresqlDriver

        return PostgresqlDriver(request.node, dict(request.parameters), lock)
    from standfast.runtime.databases.mariadb import MariadbDriver

    return MariadbDriver(request.node, dict(request.parameters), lock)


def _become_user_of(driver: Driver) -> None:
    """Raise KeyError if the user does not exist."""
    user = pwd.getpwnam(driver.user)
    os.environ.clear()
    os.environ.update(HOME=user.pw_dir, USER=user.pw_name, PATH=f"/usr/local/bin:{os.defpath}", LANG="C")
    if os.geteuid() == user.pw_uid:
        return
    for folder, mode in driver.folders.items():
        with contextlib.suppress(OSError):  # An existing folder is left as it is. The server names any other obstacle.
            folder.mkdir()
            os.chown(folder, user.pw_uid, user.pw_gid, follow_symlinks=False)
            folder.chmod(mode)
    open_files_max = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (open_files_max, open_files_max))
    finish_lazy_imports()
    os.initgroups(user.pw_name, user.pw_gid)
    os.setgid(user.pw_gid)
    os.setuid(user.pw_uid)


def main(lock_file: Path) -> None:
    set_process_name("database")
    reset_process_priority()
    os.umask(UMASK)
    lock = os.open(lock_file, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW, 0o600)
    fcntl.flock(lock, fcntl.LOCK_EX)
    driver, upkeep = None, Upkeep()
    for line in sys.stdin.buffer:
        if line == b"\n":
            if driver is not None:
                driver.release()
            return
        request = msgspec.json.decode(line, type=DriveServer)
        if driver is None:
            driver = new_driver(request, lock)
            try:
                _become_user_of(driver)
            except KeyError:
                failure = (
                    "" if request.command.verb is Verb.LOOK else f"the user {driver.user} does not exist: install the server"
                )
                driver, observed = None, Observed(Process.DOWN, failure=failure)
        if driver is not None:
            observed = upkeep.attend(request, driver.perform(request.command, dict(request.parameters)))
        sys.stdout.buffer.write(msgspec.json.encode(observed) + b"\n")
        sys.stdout.buffer.flush()


if __name__ == "__main__":
    main(Path(sys.argv[1]))
