"""Migrate a running keepalived pair to Standfast while a client probes the address.

test_live_long_keepalived_twins.py covers other kinds of files, and test_live_long_keepalived.py compares timings.
"""

from __future__ import annotations

import signal
import time

import pytest

from standfast.lab.lab_network import VIP, is_possible, wait_until
from tests.live.rigs import keepalived_pairs as pairs
from tests.live.rigs.durations import holds_for

pytestmark = [
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.skipif(bool(pairs.missing()), reason=pairs.missing()),
]

GAP_S = 0.2


@pytest.mark.timed
def test_running_keepalived_pair_is_migrated_from_its_backup_host() -> None:
    with pairs.Pair() as pair:
        for host in pair.hosts:
            host.write(pairs.CONF, pairs.usual_file(host, pair.other(host)).encode())
        holder, backup = pair.run_master_then_backup()
        probe = pair.lab.probe()
        assert probe.wait_steady(20) == holder.name
        since_s = time.monotonic()

        pair.make_cluster(backup)
        pair.load_imported(backup)
        for host in (backup, holder):  # in the order that the import's instructions give
            pair.end_keepalived(host)
        holds_for("the holder keeps the address", 2, lambda: pair.lab.holders() == [holder.name])
        assert probe.served_by(since_s) == [holder.name]
        gap_s = probe.outage_s(since_s)
        assert gap_s is not None
        assert gap_s < GAP_S
        assert pair.watch.two_holders_s(since_s) == 0

        pairs.kill_haproxy(holder)
        wait_until("the address goes where HAProxy runs", lambda: pair.lab.holders() == [backup.name], 10)


@pytest.mark.long
def test_migration_calls_no_notify_script_with_stop_and_can_be_rolled_back() -> None:
    with pairs.Pair() as pair:
        for host in pair.hosts:
            conf = pairs.usual_file(host, pair.other(host)).replace(pairs.TRACKS, pairs.TELLS)
            host.write(pairs.CONF, conf.encode())
        holder, backup = pair.run_master_then_backup()
        pair.make_cluster(backup)
        pair.load_imported(backup)
        for host in pair.hosts:
            host.type(f"sed -i 's/^ *notify/#&/' {pairs.CONF}")
            pair.signal_keepalived(host, signal.SIGHUP)
            log = pair.keepalived_log(host)
            # The VRRP process logs this line, and handles no other signal until it has reloaded.
            wait_until("keepalived reloads", lambda log=log: "Reloading\n" in log.read_text(), 20, 0.1)
        for host in (backup, holder):
            pair.end_keepalived(host)
        holds_for("the last notification is MASTER", 1, lambda: holder.read(pairs.TOLD).split()[-2] == "MASTER")

        probe = pair.lab.probe()
        assert probe.wait_steady(20) == holder.name
        since_s = time.monotonic()
        holder.type("crm configure property maintenance-mode=true")
        for host in (holder, backup):
            host.type("crm cluster stop")
        assert "valid_lft forever" in holder.type(f"ip address show to {VIP}"), "the address must outlive Standfast"
        pair.run_master_then_backup()
        holds_for("the holder keeps the address", 2, lambda: pair.lab.holders() == [holder.name])
        print(f"longest gap of the rollback: {probe.outage_s(since_s)} s")
        assert pair.lab.holders() == [holder.name]
        assert probe.served_by(since_s) == [holder.name]
