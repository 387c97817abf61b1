"""Tests of `crm cibstatus`: simulated events affect later simulations and can be saved, but never reach the cluster."""

from __future__ import annotations

from pathlib import Path

import pytest
from lxml import etree

from tests.unit.shell.shell_rig import SESSION, Shell


@pytest.fixture
def shell() -> Shell:
    """Return a shell whose cluster has a failover IP running on the first node."""
    made = Shell()
    assert made.file(SESSION, "configure")[0]
    made.session.has_ended = False
    state = made.manager.tree().find("status/node_state")
    assert state is not None
    resource = '<lrm_resource id="ha-vip" class="ocf" provider="heartbeat" type="IPaddr2"/>'
    state.append(etree.fromstring(f'<lrm id="1"><lrm_resources>{resource}</lrm_resources></lrm>'))
    history = state.find("lrm/lrm_resources/lrm_resource")
    assert history is not None
    operation = {"operation": "start", "operation_key": "ha-vip_start_0", "id": "ha-vip_last_0", "interval": "0", "call-id": "5",
                 "rc-code": "0", "op-status": "0", "transition-magic": "0:0;5:1:0:x", "transition-key": "5:1:0:x"}  # fmt: skip
    etree.SubElement(history, "lrm_rsc_op", operation, on_node="test-node-1")
    made.manager.requests.clear()
    return made


def test_injected_node_loss_moves_the_address_in_later_simulations(shell: Shell) -> None:
    good, out, err = shell.file(
        "node test-node-1 offline\nsimulate actions nograph\nup\nconfigure simulate actions nograph", "cibstatus"
    )
    assert good, err
    assert out.count("Start      ha-vip     ( test-node-2 )") == 2
    assert "with the status of live, node test-node-1 offline" in err
    assert all(request["verb"] != "cib.apply" for request in shell.manager.requests)


def test_simulated_monitor_failure_restarts_the_address_on_the_same_node(shell: Shell) -> None:
    good, out, err = shell.file("op monitor ha-vip not_running\nshow changed\nrun actions nograph", "cibstatus")
    assert good, err
    assert "monitor of ha-vip on test-node-1 ended with 7" in out
    assert "Recover    ha-vip     ( test-node-1 )" in out


def test_injected_start_timeout_is_recorded_with_timeout_status(shell: Shell) -> None:
    good, out, err = shell.file("op start ha-vip success timeout test-node-2\nshow", "cibstatus")
    assert good, err
    entry = next(op for op in etree.fromstring(out).iter("lrm_rsc_op") if op.get("on_node") == "test-node-2")
    assert (entry.get("op-status"), entry.get("rc-code")) == ("2", "1")
    assert (entry.get("transition-magic") or "").startswith("2:1;")


@pytest.mark.parametrize(
    ("line", "said"),
    [
        ("op monitor nosuch 7 test-node-1", "nosuch has no recurring monitor"),
        ("op start nosuch 1 test-node-1", "Invalid resource name: nosuch"),
        ("op start ha-vip bad", "'bad' is not understood"),
        ("op begin ha-vip 1", "there is no operation begin"),
        ("op start ha-vip test-node-1", "an exit code is missing"),
        ("node nosuch offline", 'Node "nosuch" is not a cluster node'),
        ("node test-node-1 gone", "usage: node NODE online|offline|unclean"),
        ("quorum maybe", "usage: quorum yes|no"),
        ("load /nonexistent", "cannot be read"),
        ("save", "cannot be saved to the running cluster"),
    ],
)
def test_invalid_cibstatus_event_is_refused_with_a_reason(shell: Shell, line: str, said: str) -> None:
    good, _, err = shell.file(line, "cibstatus")
    assert not good
    assert said in err
    assert shell.session.simulated_status is None


def test_loading_the_live_status_discards_simulated_events(shell: Shell) -> None:
    good, out, err = shell.file("quorum no\norigin\nload live\norigin", "cibstatus")
    assert good, err
    assert out == "live (modified)\nlive\n"


def test_simulated_status_can_be_saved_to_a_file_and_loaded_again(shell: Shell, tmp_path: Path) -> None:
    file = tmp_path / "lost.xml"
    good, _, err = shell.file(
        f"node test-node-1 offline\nsave {file}\nload live\nload {file}\nsimulate actions nograph", "cibstatus"
    )
    assert good, err
    assert shell.run("cibstatus", "origin")[1] == f"{file}\n"
    assert "Start      ha-vip     ( test-node-2 )" in shell.run("cibstatus", "simulate", "actions", "nograph")[1]
    assert etree.parse(file).find("configuration/resources/primitive[@id='ha-vip']") is not None


def test_non_interactive_cibstatus_command_warns_that_the_cluster_is_unchanged(shell: Shell) -> None:
    good, _, err = shell.run("cibstatus", "node", "test-node-1", "unclean")
    assert good
    assert "nothing in the cluster changes" in err


def test_non_interactive_cibstatus_command_saves_its_event_to_the_cib_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, shell: Shell
) -> None:
    from standfast.shell.running_cluster import RunningCluster
    from standfast.shell.shell_session import Session

    file = tmp_path / "cib.xml"
    file.write_bytes(etree.tostring(shell.manager.tree()))
    monkeypatch.setenv("CIB_file", str(file))
    for words in (("node", "test-node-1", "offline"), ("simulate", "actions", "nograph")):
        shell.session = Session(shell.output, RunningCluster(), now_s=shell.session.now_s)
        good, out, err = shell.run("cibstatus", *words)
        assert good, err
    assert "Start      ha-vip     ( test-node-2 )" in out
