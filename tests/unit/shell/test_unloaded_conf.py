"""Tests what the shell makes of a corosync.conf whose nodelist or votes are not those in effect."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from standfast.shell.hosts import remove_nodes
from standfast.shell.hosts.next_boot_checks import describe_lowered_votes, describe_unloaded_conf
from standfast.shell.levels import corosync as level_corosync
from standfast.shell.levels.corosync import parse_conf_without_dns
from tests.unit.shell.shell_rig import Shell


def conf_with(*numbers: int, quorum: str = "") -> str:
    nodes = "".join(f"  node {{\n    ring0_addr: 192.0.2.{n}\n    name: n{n}\n    nodeid: {n}\n  }}\n" for n in numbers)
    totem = "totem {\n  version: 2\n  cluster_name: test\n}\n"
    return f"{totem}nodelist {{\n{nodes}}}\nquorum {{\n  provider: corosync_votequorum\n{quorum}}}\n"


def engine_with(loaded: tuple[int, ...], members: tuple[int, ...]) -> dict[str, Any]:
    peers = [{"node": n, "name": f"n{n}", "votes": 1, "member": n in members, "links": [[f"192.0.2.{n}", True]]} for n in loaded]
    return {"port": 5405, "peers": peers, "quorum": {"quorate": 2 * len(members) > len(loaded)}}


@pytest.mark.parametrize(
    ("loaded", "in_file", "steps"),
    [
        ((1, 2, 3), (1, 2, 3, 4), [(1, 2), (1, 2, 4)]),
        ((1, 2, 3), (1, 2, 4), [(1, 2), (1, 2, 4)]),
        ((1, 2, 3), (1, 2), [(1, 2)]),
        ((1, 3), (1, 4), [(1,), (1, 4)]),
        ((1, 2, 3, 5, 6), (1, 2, 4, 6), [(1, 2, 5, 6), (1, 2, 4, 5, 6)]),
    ],
)
def test_removal_of_a_dead_node_changes_the_loaded_list_by_one_node_at_a_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, loaded: tuple[int, ...], in_file: tuple[int, ...], steps: list[object]
) -> None:
    file, applied = tmp_path / "corosync.conf", []
    file.write_text(conf_with(*in_file))
    monkeypatch.setattr(level_corosync, "CONFIG_FILE", str(file))
    monkeypatch.setattr(remove_nodes, "engine_status", lambda: engine_with(loaded, (1, 2)))
    monkeypatch.setattr(remove_nodes, "_is_member", lambda _node: False)
    monkeypatch.setattr(remove_nodes, "replace_corosync_conf_on_members", lambda _session, text: applied.append(text))
    assert Shell().run("cluster", "remove", "n3")[0]
    configs = [parse_conf_without_dns(text) for text in applied]
    assert [tuple(sorted(node.id for node in each.nodelist)) for each in configs] == steps
    assert all(each.quorum.two_node == (len(each.nodelist) == 2) for each in configs)


@pytest.mark.parametrize(
    ("in_file", "members", "boot", "command"),
    [
        ((1, 2, 3, 4), (1, 2), "2 of the file's 4 votes, and the cluster could lose its quorum", "crm cluster remove n3"),
        ((1, 2, 4), (1, 2), "2 of the file's 3 votes, and the cluster would run with two", "crm cluster remove n3"),
        ((1, 2, 3, 4), (1,), "1 of the file's 4 votes", "systemctl restart standfast-engine"),
        ((1, 2, 3, 4), (1, 2, 3), "3 of the file's 4 votes", "corosync-cfgtool -R"),
    ],
)
def test_finding_says_what_the_next_boot_would_do_and_what_to_type(
    in_file: tuple[int, ...], members: tuple[int, ...], boot: str, command: str
) -> None:
    unloaded = {"fault": "", "live": [], "later": ["nodelist.node 4.id"], "is_rolling": False, "votes": [[n, 1] for n in in_file]}
    finding = describe_unloaded_conf(unloaded, engine_with((1, 2, 3), members), "n1")
    assert boot in finding.detail
    assert finding.advice.commands == (command,)


@pytest.mark.parametrize(
    ("members", "expected_votes", "rule", "removed"),
    [
        ((1,), 1, "", ["n2", "n3"]),
        ((1, 2), 2, "", []),
        ((1, 2), 3, "", []),
        ((1,), 1, "  last_man_standing: 1\n", []),
    ],
)
def test_lowered_votes_are_a_finding_if_a_reboot_would_cost_the_quorum(
    members: tuple[int, ...], expected_votes: int, rule: str, removed: list[str]
) -> None:
    quorum = {"quorate": True, "votes": len(members), "expected_votes": expected_votes}
    engine = engine_with((1, 2, 3), members) | {"quorum": quorum, "device": None}
    findings = describe_lowered_votes(engine, parse_conf_without_dns(conf_with(1, 2, 3, quorum=rule)))
    assert [command for each in findings for command in each.advice.commands] == [f"crm cluster remove {n}" for n in removed]


def test_peer_that_has_only_got_a_new_address_is_not_offered_for_removal() -> None:
    later = ["nodelist.node 1.ring0_addr", "nodelist.node 2.ring0_addr"]
    unloaded = {"fault": "", "live": [], "later": later, "is_rolling": False, "votes": [[1, 1], [2, 1]]}
    advice = describe_unloaded_conf(unloaded, engine_with((1, 2), (1,)) | {"quorum": {"quorate": True}}, "n1").advice
    assert advice.sentence() == "After an edit, run crm cluster stop, and then crm cluster start, on every node"
