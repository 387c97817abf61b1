"""Tests when a cluster uses corosync-qnetd (`model: net`), and the notices when it does not."""

from __future__ import annotations

import pytest

from standfast.base.ids import NodeId
from standfast.base.report import Refused
from standfast.config.cluster_config import ClusterConfig
from standfast.config.corosync_conf_edit import setting_values_by_name
from standfast.config.parse_corosync_conf import parse_config
from standfast.engine.quorum_settings import resolve_quorum_rules
from standfast.startup.quorum_section import quorum_settings

NODE = "  node {\n    ring0_addr: 172.16.0.%d\n    nodeid: %d\n  }\n"


def conf(
    inner: str = "", nodes: int = 2, name: str = "  cluster_name: t\n", more: str = "", device: str = "", rules: str = ""
) -> ClusterConfig:
    listed = "".join(NODE % (n, n) for n in range(1, nodes + 1))
    text = f"totem {{\n  version: 2\n{name}}}\nnodelist {{\n{listed}}}\n{more}"
    text += f"quorum {{\n  provider: corosync_votequorum\n{rules}  device {{\n"
    text += f"    model: net\n{device}    net {{\n      host: 172.16.0.150\n{inner}    }}\n  }}\n}}\n"
    return parse_config(text.encode(), "corosync.conf")


def test_two_node_cluster_uses_qnetd_with_one_vote() -> None:
    config = conf("      algorithm: ffsplit\n")
    assert config.quorum.device is not None
    assert config.quorum.device.is_usable
    assert quorum_settings(config.quorum).device_votes == 1
    assert "is_usable" not in setting_values_by_name(config)["quorum.device"], "nodes of the first release compare this text, too"


def test_three_node_cluster_uses_qnetd_only_after_shrinking_to_two() -> None:
    config = conf(nodes=3)
    assert config.quorum.device is not None
    assert config.quorum.device.is_usable
    assert next(report.why for report in config.notices if report.code == "config.device-unused").endswith("the majority decides")
    settings = quorum_settings(config.quorum)
    assert resolve_quorum_rules(settings, {NodeId(1): 1, NodeId(2): 1, NodeId(3): 1})[0].device_votes == 0
    assert resolve_quorum_rules(settings, {NodeId(1): 1, NodeId(2): 1})[0].device_votes == 1


@pytest.mark.parametrize(
    ("config", "why"),
    [
        (conf(name=""), "it needs totem.cluster_name"),
        (conf(rules="  two_node: 1\n"), "remove that, and the device decides"),
        (conf(more="standfast {\n  engine: corosync\n}\n"), "determines quorum itself"),
    ],
)
def test_unusable_quorum_device_gets_no_vote_and_a_notice_says_why(config: ClusterConfig, why: str) -> None:
    assert quorum_settings(config.quorum).device_votes == 0
    assert next(report.why for report in config.notices if report.code == "config.device-unused").endswith(why)


def test_votes_and_heuristics_options_of_a_quorum_device_each_produce_a_notice() -> None:
    config = conf(device="    votes: 3\n    heuristics {\n      mode: on\n      exec_ping: /bin/ping -c1 172.16.0.1\n    }\n")
    assert {"config.device-votes", "config.device-heuristics"} <= {report.code for report in config.notices}


def test_a_tie_breaker_that_does_not_exist_is_refused() -> None:
    with pytest.raises(Refused, match="tie_breaker cannot be 'first'"):
        conf("      tie_breaker: first\n")
