"""What the tools do if the cluster that they are meant for is another one, or goes away."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from standfast.tools.pacemaker import crm_mon
from tests.unit.tools.tool_rig import run

if TYPE_CHECKING:
    from tests.unit.tools.conftest import CibManager, FakeDaemon

THREE_NODES = str(Path(__file__).with_name("three_nodes.xml"))


@pytest.mark.parametrize("variable", ["CIB_server", "CIB_port"])
@pytest.mark.parametrize(
    "line",
    [
        "cibadmin --erase --force",
        "crm_attribute -n maintenance-mode -v true",
        "crm_resource -r vip --move",
        "crm_standby -N node1 -v on",
        "crm_failcount -r vip -N node1 -D",
        "crm_ticket -t a --revoke --force",
        "crm_shadow --commit draft --force",
        "crm_simulate -L",
        "crm_verify -L",
        "crm_mon -1",
        "crm_node --remove node2 --force",
        "stonith_admin --reboot node2",
        "crm node standby",
    ],
)
def test_command_for_a_remote_cib_fails_and_sends_nothing_to_the_local_cluster(
    variable: str, line: str, manager: FakeDaemon, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv(variable, {"CIB_server": "127.0.0.1", "CIB_port": "1"}[variable])
    said = run(shlex.split(line), capsys)
    assert (f"{variable} is set" in said, said.endswith("= 102\n"), manager.asked) == (True, True, [])


def test_cib_file_takes_precedence_over_a_remote_cib(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setenv("CIB_port", "1")
    monkeypatch.setenv("CIB_file", THREE_NODES)
    assert run(["crm_attribute", "-q", "-n", "cluster-name"], capsys) == "shop\n"


def test_crm_mon_on_a_terminal_prints_a_cib_file_once(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("CIB_file", THREE_NODES)
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    monkeypatch.setattr("time.sleep", lambda _: pytest.fail("crm_mon waits for the file to change"))
    assert run(["crm_mon"], capsys).count("Cluster Summary") == 1


class _InterruptedError(BaseException):
    """Ends a crm_mon that would run for ever."""


@pytest.mark.parametrize(
    ("options", "outage"),
    [("-i 1 --output-as=text", "Not connected"), ("-d --output-as=html", "Not connected"), ("-d --as-xml", 'code="102"')],
)
def test_crm_mon_shows_that_the_cluster_is_away_and_then_its_status_again(
    options: str, outage: str, cluster: CibManager, run_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    page, shown = run_dir / "page", []

    def pause(_duration_s: float) -> None:
        shown.append(page.read_text())
        if len(shown) == 3:
            raise _InterruptedError
        old, new = ("manager.sock", "away") if len(shown) == 1 else ("away", "manager.sock")
        (run_dir / old).rename(run_dir / new)

    monkeypatch.setattr(crm_mon, "_daemonize", lambda _pid_file: True)
    monkeypatch.setattr("os.umask", lambda mask: mask)
    monkeypatch.setattr("time.sleep", pause)
    with pytest.raises(_InterruptedError):
        crm_mon.main([*options.split(), f"--output-to={page}"])
    assert [("node1" in text, outage in text) for text in shown] == [(True, False), (False, True), (True, False)]
    assert len(cluster.asked) == 2
