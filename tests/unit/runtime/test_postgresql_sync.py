"""The pgsql agent may record a replica as synchronous only if a query has shown that the replica has caught up."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from standfast.runtime.agents.postgresql_sync import environment_that_awaits_replica

AWAITED, ALONE = "synchronous_standby_names = '\"n2\"'\n", "synchronous_standby_names = ''\n"


@pytest.mark.parametrize(("psql", "mode"), [("true", AWAITED), ("false", ALONE), ("/no/such/psql", ALONE)])
def test_primary_keeps_waiting_for_the_replica_only_if_the_query_succeeds(tmp_path: Path, psql: str, mode: str) -> None:
    mode_file = tmp_path / "rep_mode.conf"
    mode_file.write_text(AWAITED)
    environment = environment_that_awaits_replica({"tmpdir": str(tmp_path), "psql": psql, "pgctl": "true"})
    command = f"{environment['OCF_RESKEY_pgctl']} -D data reload"
    subprocess.run(["sh", "-c", command], env=environment | {"PATH": "/usr/bin:/bin"}, check=True)
    assert mode_file.read_text() == mode
