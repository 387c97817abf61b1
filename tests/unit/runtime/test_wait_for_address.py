"""Tests that a daemon waits while its host has no address yet, and logs the reason once."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from standfast.base.exit_codes import EXIT_CONFIG
from standfast.base.report import Refused, Report, error
from standfast.config.nodelist import HOST_LACKS_ADDRESS_REPORT_CODE
from standfast.host.node_lock import hold_node_lock, is_node_running
from standfast.runtime import node_start
from standfast.runtime.engine.reachable_hosts import enable_freebind
from standfast.runtime.node_start import retry_until_host_has_address

NOWHERE = error(HOST_LACKS_ADDRESS_REPORT_CODE, "no address")
HALF_WRITTEN = error("config.syntax", "a brace is missing")


def _attempts(*outcomes: Report | str) -> Callable[[], str]:
    left = iter(outcomes)

    def attempt() -> str:
        outcome = next(left)
        if isinstance(outcome, Report):
            raise Refused(outcome, exit_code=EXIT_CONFIG)
        return outcome

    return attempt


def test_daemon_waits_for_its_address_and_reports_each_problem_once() -> None:
    told: list[Report] = []
    attempt = _attempts(NOWHERE, NOWHERE, HALF_WRITTEN, HALF_WRITTEN, NOWHERE, "started")
    assert retry_until_host_has_address(attempt, told.append, retry_s=0) == "started"
    assert told == [NOWHERE, HALF_WRITTEN, NOWHERE]


def test_daemon_fails_at_once_on_a_configuration_error_other_than_a_missing_address() -> None:
    with pytest.raises(Refused, match="a brace is missing"):
        retry_until_host_has_address(_attempts(HALF_WRITTEN, "started"), lambda _: None, retry_s=0)


def test_address_that_appears_during_the_first_attempt_is_no_lasting_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    conf = tmp_path / "corosync.conf"
    conf.write_text("totem {\nversion: 2\ncluster_name: c\n}\nnodelist {\nnode {\nnodeid: 1\nring0_addr: 127.0.0.1\n}\n}\n")
    monkeypatch.setattr(node_start, "is_local_address", lambda _: False)  # Every other look finds the address.
    with pytest.raises(Refused) as refused:
        node_start.load_startup_config(node_start.NodePaths(conf, tmp_path, tmp_path))
    assert refused.value.reports[0].code == HOST_LACKS_ADDRESS_REPORT_CODE


def test_sighup_does_not_kill_a_daemon_that_waits_for_its_address() -> None:
    before = signal.getsignal(signal.SIGHUP)
    outcomes = _attempts(NOWHERE, "started")

    def attempt() -> str:
        os.kill(os.getpid(), signal.SIGHUP)
        return outcomes()

    assert retry_until_host_has_address(attempt, lambda _: None, retry_s=0) == "started"
    assert signal.getsignal(signal.SIGHUP) == before


@pytest.mark.parametrize(("family", "address"), [(socket.AF_INET, "192.0.2.7"), (socket.AF_INET6, "2001:db8::7")])
def test_freebind_socket_binds_to_an_address_the_host_does_not_have_yet(family: socket.AddressFamily, address: str) -> None:
    with socket.socket(family, socket.SOCK_DGRAM) as endpoint:
        with pytest.raises(OSError, match="Cannot assign requested address"):
            endpoint.bind((address, 0))
        enable_freebind(endpoint)
        endpoint.bind((address, 0))
        assert endpoint.getsockname()[0] == address


def test_second_node_process_on_the_same_host_is_refused(tmp_path: Path) -> None:
    def elsewhere(call: str) -> str:
        """Evaluate `call` in another process and return its output. A process never conflicts with its own lock."""
        code = f"import pathlib; from standfast.host import node_lock; print(node_lock.{call})"
        done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False, timeout=60)
        return done.stdout + done.stderr

    here = f"pathlib.Path({str(tmp_path)!r})"
    assert not is_node_running(tmp_path)
    with hold_node_lock(tmp_path):
        assert elsewhere(f"is_node_running({here})") == "True\n"
        assert "a node is already running on this host" in elsewhere(f"hold_node_lock({here}).__enter__()")
    assert elsewhere(f"is_node_running({here})") == "False\n"


@pytest.mark.slow
def test_second_daemon_is_told_whether_a_cluster_node_or_a_remote_node_already_runs(tmp_path: Path) -> None:
    def starts(daemon: str) -> str:
        code = f"import pathlib; from standfast.host import node_lock; node_lock.{daemon}"
        done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False, timeout=60)
        return done.stderr

    here = f"pathlib.Path({str(tmp_path)!r})"
    member, manager, remote = (
        f"hold_node_lock({here}).__enter__()",
        f"refuse_if_remote_daemon_runs({here})",
        f"hold_node_lock({here}, 'remote').__enter__()",
    )
    with hold_node_lock(tmp_path, "remote"):
        assert "this host is a remote node of a cluster" in starts(member)
        assert "this host is a remote node of a cluster" in starts(manager)
        assert "standfast remote is already running on this host" in starts(remote)
    assert not starts(manager)
    with hold_node_lock(tmp_path):
        assert not starts(manager)
        assert "a node is already running on this host" in starts(remote)
