"""Tests the output of corosync-qdevice-tool and corosync-quorumtool in a cluster that gets a vote from corosync-qnetd."""

from __future__ import annotations

from typing import Any

import pytest

from standfast.compat.corosync_text import (
    MemberTableOptions,
    qdevice_status_text,
    qdevice_summary_line,
    quorum_text,
    quorumtool_members_text,
)
from standfast.tools.corosync import corosync_qdevice_tool

DEVICE = {
    "host": "172.16.0.150",
    "port": 5403,
    "state": "Connected",
    "is_encrypted": True,
    "vote": "ACK",
    "members": [1, 2],
    "fault": "",
}


def status(members: tuple[int, ...] = (1, 2), votes: int = 2, **device: Any) -> dict[str, Any]:
    return {
        "local": 1,
        "cluster_name": "demo",
        "transport": "knet",
        "view": {"id": {"seq": 16, "coordinator": 1}, "members": list(members)},
        "quorum": {"quorate": votes > 1, "votes": votes, "votes_needed": 2, "expected_votes": 3, "flags": ["Qdevice"]},
        "peers": [
            {"node": node, "name": f"n{node}", "votes": 1, "reachable": True, "links": [[f"10.0.0.{node}", True]]}
            for node in (1, 2)
        ],
        "cmap": [["quorum.device.net.tie_breaker", "str", "2"], ["quorum.provider", "str", "corosync_votequorum"]],
        "device": {**DEVICE, **device},
    }


def test_qdevice_status_text_matches_corosyncs_format() -> None:
    assert qdevice_status_text(status(), verbose=False) == (
        "Qdevice information\n"
        "-------------------\n"
        "Model:\t\t\tNet\n"
        "Node ID:\t\t1\n"
        "Configured node list:\n"
        "    0\tNode ID = 1\n"
        "    1\tNode ID = 2\n"
        "Membership node list:\t1, 2\n"
        "\n"
        "Qdevice-net information\n"
        "----------------------\n"
        "Cluster name:\t\tdemo\n"
        "QNetd host:\t\t172.16.0.150:5403\n"
        "Algorithm:\t\tFifty-Fifty split\n"
        "Tie-breaker:\t\tNode with node ID 2\n"
        "State:\t\t\tConnected\n"
    )
    more = qdevice_status_text(status((1,)), verbose=True)
    assert "Ring ID:\t\t1.10\n" in more
    assert "    1\tNode ID = 2, State = dead\n" in more
    assert more.endswith("TLS active:\t\tYes (client certificate sent)\n")


def test_quorumtool_member_table_includes_the_qdevice() -> None:
    assert quorumtool_members_text(status(), MemberTableOptions()) == (
        "\nMembership information\n----------------------\n"
        "    Nodeid      Votes    Qdevice Name\n"
        "         1          1    A,V,NMW n1 (local)\n"
        "         2          1    A,V,NMW n2\n"
        "         0          1            Qdevice\n"
    )
    assert "Total votes:      3\n" in quorum_text(status(), "D", MemberTableOptions())


def test_quorumtool_shows_the_qdevice_vote_only_while_it_counts_towards_quorum() -> None:
    waiting = quorumtool_members_text(status((1,), votes=1), MemberTableOptions())
    assert "A,NV,NMW n1" in waiting
    assert waiting.endswith("         0          0            Qdevice (votes 1)\n")
    assert "A,V,NMW n1" in quorumtool_members_text(status((1,), votes=2), MemberTableOptions())
    assert "Total votes:      2\n" in quorum_text(status((1,), votes=2), "D", MemberTableOptions())


def test_qdevice_summary_gives_the_reason_for_a_failed_connection() -> None:
    device = {**DEVICE, "state": "Connect failed", "fault": "Connection refused"}
    assert qdevice_summary_line(device) == "corosync-qnetd at 172.16.0.150: connect failed (Connection refused)"


def test_qdevice_tool_uses_corosyncs_exit_codes(engine: Any, capsys: pytest.CaptureFixture[str]) -> None:
    engine.reply("engine.status", status=status())
    assert corosync_qdevice_tool.main(["-s"]) == 0
    assert "State:\t\t\tConnected\n" in capsys.readouterr().out
    engine.reply("engine.status", status={**status(), "device": None})
    assert corosync_qdevice_tool.main(["-sv"]) == 3
    assert corosync_qdevice_tool.main([]) == 1
    assert corosync_qdevice_tool.main(["-H"]) == 4
