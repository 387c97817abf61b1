"""What `crm database` does with the Redis server of this host."""

from __future__ import annotations

import subprocess
from pathlib import Path

from standfast.base.report import Refused, error
from standfast.host.redis_server import RedisServer
from standfast.shell.databases.programs import COMMAND_TIMEOUT_S
from standfast.shell.editing.new_databases import ScriptedDatabase, password_hint, present_redis_password


class RedisHost:
    """The SelfCopyingHost for Redis."""

    units = ("redis-server", "redis")

    def __init__(self, database: ScriptedDatabase) -> None:
        self._database = database
        self._server = RedisServer(database.parameters)
        self._has_outdated_log = False

    def check_source(self) -> None:
        server = self._server
        if not self.is_running():
            if server.setting("replicaof") not in ("", "no one") and not server.tls_port:
                raise self._replica_error()
            return
        if "role:master" not in (replication := server.ask("info", "replication")):
            if "role:" in replication:
                raise self._replica_error()
            remedy = f"make requirepass in {server.config} the password of the running server"
            raise Refused(error("database.login", "the Redis server here refuses the login", replication.strip(), remedy))
        folder, name, keeps_log = (self._running_setting(each) for each in ("dir", "dbfilename", "appendonly"))
        if Path(folder, name).resolve() != server.snapshot.resolve():
            what = f"the running server saves its data in {Path(folder, name)}, but {server.config} says {server.snapshot}"
            raise Refused(error("database.settings", what, "", "correct dir and dbfilename in that file"))
        self._has_outdated_log = keeps_log == "no" and server.setting("appendonly") == "yes"

    def _replica_error(self) -> Refused:
        what, why = "the Redis server here is a replica", "its primary may have newer data"
        return Refused(error("database.is-replica", what, why, "run this on the primary's host"))

    def _running_setting(self, name: str) -> str:
        answer = self._server.ask("config", "get", name).splitlines()
        if len(answer) != 2 or answer[0] != name:
            what = "the Redis server here does not show its settings"
            raise Refused(error("database.settings", what, " ".join(answer), "stop it with redis-cli shutdown save"))
        return answer[1]

    def check_restart(self) -> None:
        if self._running_setting("appendonly") == "no" and not self._running_setting("save"):
            what = f"{self._database.id} keeps its data only in memory, so a restart would lose it"
            raise Refused(error("database.not-saved", what, "", "on each host, run: redis-cli config set save '3600 1'"))

    def describe_settings(self) -> list[str]:
        server = self._server
        password = "the password that it has" if present_redis_password(self._database) else "a new password, which clients need"
        return [f"add settings to {server.config}: all addresses, appendonly, TLS for replication, and {password}"]

    def is_running(self) -> bool:
        try:
            self._server.ask("ping")
        except subprocess.CalledProcessError:
            return False
        return True

    def before_stop(self) -> None:
        """Make the server write a snapshot when it ends, even if it is set to keep its data only in memory.

        The first snapshot proves that it can. A server that cannot save refuses to end, and systemd would then kill it.
        """
        for command in (("config", "set", "save", "3600 1"), ("save",)):
            if (answer := self._server.ask(*command, timeout_s=COMMAND_TIMEOUT_S).strip()) != "OK":
                raise Refused(error("database.not-saved", "the Redis server here cannot save its data", answer, "see its log"))

    def after_stop(self) -> None:
        if self._has_outdated_log:
            self._server.begin_log_from_snapshot()

    def set_data_aside(self) -> Path | None:
        return self._server.set_data_aside()

    def prepare_source(self) -> None:
        """Do nothing, because the settings define the replication's user."""

    def hints(self) -> list[str]:
        return [password_hint(self._database)]
