"""Keeps the pgsql agent from recording a replica as synchronous while it lacks commits that the primary has acknowledged alone.

The agent makes the primary wait for a replica that streams, and records STREAMING|SYNC two seconds later. PostgreSQL reports
that state for any replica that it waits for, however far behind. So the agent gets a pg_ctl whose `reload` returns only when the
replica has flushed all earlier WAL. If the replica is too slow, or the query fails, the primary acknowledges alone again, as the
cluster's record still says. The next monitor repeats the attempt.

This is a shell script, because it runs as the database user, who may be unable to read Standfast's modules.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping

from standfast.base.database_records import PGSQL_PARAMETER_DEFAULTS
from standfast.runtime.agents.helper_environment import PARAMETER_PREFIX

CATCH_UP_TIMEOUT_S = 3
"""How long commits wait for the replica in one attempt. A demotion waits as long, if it follows the monitor."""

_SCRIPT_VARIABLE = "PG_CTL_SCRIPT"
"""Carries the script through the agent to the database user's shell. It is no setting, so it lacks the prefix of those."""
_AWAIT_REPLICA = f"""DO $$
DECLARE goal pg_lsn;
BEGIN
  WHILE clock_timestamp() < now() + interval '{CATCH_UP_TIMEOUT_S} s' LOOP
    PERFORM pg_sleep(0.05), pg_stat_clear_snapshot();
    IF goal IS NULL AND EXISTS (SELECT FROM pg_stat_replication WHERE sync_state = 'sync') THEN
      goal := pg_current_wal_flush_lsn();
    END IF;
    IF EXISTS (SELECT FROM pg_stat_replication WHERE sync_state = 'sync' AND flush_lsn >= goal) THEN
      RETURN;
    END IF;
  END LOOP;
  RAISE 'the replica is behind';
END $$"""  # noqa: S608 - only constants are inserted
_PG_CTL = """
case "$*" in *" reload") ;; *) exec "$0" "$@" ;; esac
"$0" "$@" || exit
grep -q '"' {mode_file} || exit 0
{await_replica} 2>&1 && exit 0
echo "synchronous_standby_names = ''" > {mode_file}
exec "$0" "$@"
"""
"""The agent writes the name of the awaited replica in double quotes. Without one, there is nothing to wait for."""


def environment_that_awaits_replica(given: Mapping[str, str]) -> dict[str, str]:
    """Return the variables to add for a monitor or a notification of the pgsql agent that has the parameters `given`."""
    parameters = PGSQL_PARAMETER_DEFAULTS | dict(given)
    script = _PG_CTL.format(
        mode_file=shlex.quote(f"{parameters['tmpdir']}/rep_mode.conf"),
        await_replica=f"{parameters['psql']} {shlex.join(local_psql_arguments(parameters, _AWAIT_REPLICA))}",
    )
    return {_SCRIPT_VARIABLE: script, f"{PARAMETER_PREFIX}pgctl": f'sh -c "${_SCRIPT_VARIABLE}" {parameters["pgctl"]}'}


def local_psql_arguments(parameters: Mapping[str, str], sql: str) -> list[str]:
    """Return the arguments with which psql runs `sql` on the agent's own server, and prints only the values."""
    host = parameters.get("pghost") or parameters.get("socketdir")
    server = ["-p", parameters["pgport"], *(["-h", host] if host else []), "-U", parameters["pgdba"]]
    return ["-XwqAt", "-c", sql, *server, parameters.get("pgdb", "template1")]
