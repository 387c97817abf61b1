"""`./run bench first-copy`: how long `crm database init` takes, and the first copy beside the server's own backup tool.

Both copies cross the same virtual network, from a server that nobody writes to. `crm database rebuild` is timed until its replica
is in sync. The tools are timed until their copy could be started: pg_basebackup over TLS, and mariadb-backup over plain TCP.
They take turns, and both wait for the disk, which needs room for three times the data.
The exit code is 1 if a goal is missed.
"""

# ruff: noqa: S608 - the statements are constants
from __future__ import annotations

import argparse
import contextlib
import os
import statistics
import sys
import time
from typing import NamedTuple

from tests.live.data_faults import product
from tests.live.data_faults.cluster import NAMES, Cluster, on_each
from tests.live.data_faults.guide import Guide
from tests.live.data_faults.histories import SetUp
from tests.live.data_faults.machines import Machine, Site
from tests.live.data_faults.player import Log
from tests.live.data_faults.waits import Waits
from tests.live.rigs.databases import ADDRESS
from tests.packages.systems import BUILD

INIT_GOAL_S, COPY_GOAL = 5.0, 1.1
PART_MB = 250
"""One part of this size is written by SQL. The others are copies of its files, which is several times faster."""
COPY_S_MAX = 7200
_REBUILD = 'set -o pipefail; crm database rebuild --yes 2>&1 | while read -r line; do echo "$EPOCHREALTIME $line"; done'
"""The log then shows how long each step takes."""


class Recipe(NamedTuple):
    """Shell commands. `fill` writes the first part, `repeat` adds the part `{name}`, and `receive` fills /srv/copy."""

    start: str
    fill: str
    repeat: str
    send: str
    receive: str


_PSQL = "runuser -u postgres -- psql -v ON_ERROR_STOP=1"
RECIPES = {
    "postgresql": Recipe(
        "echo 'host replication postgres 172.16.0.0/24 trust' | tee -a /etc/postgresql/*/main/pg_hba.conf\n"
        "systemctl enable --now postgresql && pg_ctlcluster $(pg_lsclusters -h | cut -d' ' -f1) main restart",
        f"{_PSQL} -c 'create database shop' && {_PSQL} shop -c 'create table part (filler text)'"
        " -c 'alter table part alter filler set storage plain'"
        f" -c 'insert into part select repeat(md5(n::text), 250) from generate_series(1, {PART_MB * 122}) n'"
        " -c 'vacuum freeze analyze'",
        f"{_PSQL} -c 'create database {{name}} template shop strategy file_copy'",
        "true",
        f"pg_basebackup -d 'host={NAMES[0]} user=postgres sslmode=require' -c fast -D /srv/copy",
    ),
    "mariadb": Recipe(
        "systemctl enable --now mariadb && mariadb -e 'create database shop'",
        "mariadb shop -e 'create table part (n int primary key, filler varchar(7400) charset latin1)"
        f" select seq as n, repeat(md5(seq), 230) as filler from seq_1_to_{PART_MB * 122}; flush tables part for export'",
        "set -e; cd /var/lib/mysql/shop; mariadb shop -e 'create table {name} like part; alter table {name} discard tablespace'\n"
        "cp -p part.ibd {name}.ibd; mariadb shop -e 'alter table {name} import tablespace'",
        "socat -b 1048576 -U TCP-LISTEN:4444,reuseaddr 'EXEC:mariadb-backup --backup --stream=xbstream'"
        " >/dev/null 2>&1 & sleep 0.5",
        f"mkdir /srv/copy && socat -b 1048576 -u TCP:{NAMES[0]}:4444 - | mbstream -x -C /srv/copy"
        " && mariadb-backup --prepare --target-dir=/srv/copy",
    ),
}


def duration_s(host: Machine, commands: str) -> float:
    begun_s = time.monotonic()
    host.must(commands, COPY_S_MAX)
    return time.monotonic() - begun_s


def measure(tested: product.Product, database: str, size_mb: int, rounds: int) -> bool:
    """Print the figures of one server, and return True if they meet the goals."""
    recipe = RECIPES[database]
    with (
        Site(NAMES, tested.layers, Log(BUILD / f"bench-first-copy-{database}.log"), waits_for_disk=True) as site,
        contextlib.closing(Cluster(site, Guide(tested.guide, database), database, SetUp.WITNESS, Waits())) as cluster,
    ):
        on_each(site.machines, Machine.wait_until_up)
        cluster._form_cluster()  # noqa: SLF001
        first, second = cluster.servers
        first.must(recipe.start)
        first.must(recipe.fill)
        for number in range(1, size_mb // PART_MB):
            first.must(recipe.repeat.format(name=f"part_{number}"))
        os.sync()
        init_s = duration_s(first, f"crm database init {database} ip={ADDRESS} --yes")
        print(f"{database}: init takes {init_s:.1f} s, with its restart (goal: {INIT_GOAL_S:g} s)", flush=True)
        ratios = [compare_copies(database, first, second) for _ in range(rounds)]
    return init_s <= INIT_GOAL_S and statistics.median(ratios) <= COPY_GOAL


def compare_copies(database: str, first: Machine, second: Machine) -> float:
    """Copy the data with the server's tool and by a rebuild. Print both durations, and return their ratio."""
    first.must(RECIPES[database].send)
    os.sync()
    tool_s = duration_s(second, RECIPES[database].receive)
    copied_mb = int(second.must("du -sB1000000 /srv/copy && rm -r /srv/copy", COPY_S_MAX).split()[0])
    os.sync()
    rebuild_s = duration_s(second, _REBUILD)
    second.must("rm -rf /var/lib/mysql.old-* /var/lib/postgresql/*/main.old-*", COPY_S_MAX)
    times = f"rebuild {rebuild_s:.1f} s, the server's tool {tool_s:.1f} s"
    print(f"{database}: {copied_mb:,} MB: {times}, {rebuild_s / tool_s:.2f} times (goal: {COPY_GOAL:g})", flush=True)
    return rebuild_s / tool_s


def main() -> int:
    parser = argparse.ArgumentParser(prog="./run bench first-copy", description=__doc__)
    parser.add_argument("--database", choices=RECIPES, help="measure only this server")
    parser.add_argument("--megabytes", type=int, default=10_000, help="the size of the data (default 10000)")
    parser.add_argument("--rounds", type=int, default=2, help="how often each of the two copies is made (default 2)")
    options = parser.parse_args()
    if os.geteuid():
        parser.error("hosts with systemd need root")
    try:
        tested = product.prepare()
        chosen = [each for each in RECIPES if options.database in (None, each)]
        are_met = [measure(tested, each, options.megabytes, options.rounds) for each in chosen]
    except (RuntimeError, TimeoutError) as error:
        parser.error(f"{error} (the logs are {BUILD}/bench-first-copy-*.log)")
    return 0 if all(are_met) else 1


if __name__ == "__main__":
    sys.exit(main())
