"""Tests host names in the nodelist: resolvable, not yet resolvable, or mapped to loopback as Debian's installer does."""

from __future__ import annotations

from collections.abc import Collection

import pytest

from standfast.base.report import Refused, Severity
from standfast.config.cluster_config import ClusterConfig
from standfast.config.nodelist import is_host_name
from standfast.config.parse_corosync_conf import parse_config

ALPHA, BETA = "172.16.0.10", "172.16.0.20"


def conf(one: str = "alpha", two: str = "beta", ids: str = "nodeid: {}") -> str:
    nodes = "".join(f"node {{\nring0_addr: {name}\n{ids.format(n)}\n}}\n" for n, name in enumerate((one, two), 1))
    return f"totem {{\nversion: 2\ncluster_name: x\n}}\nnodelist {{\n{nodes}}}\n"


def read(text: str, known: dict[str, str], *, own: str | None = ALPHA, awaits: bool = False) -> ClusterConfig:
    def own_address(name: str, names: Collection[str], other: str) -> str | None:
        assert {"alpha", "beta"} <= set(names)
        return own if name == "alpha" and other == BETA else None

    return parse_config(text, "c.conf", lambda name, _: known.get(name), own_address, awaits_names=awaits)


def addresses(config: ClusterConfig) -> list[str]:
    return [address for node in config.nodelist for _, address in node.addresses]


def test_own_name_resolving_to_loopback_is_replaced_by_the_reachable_address() -> None:
    config = read(conf(), {"alpha": "127.0.1.1", "beta": BETA})
    assert addresses(config) == [ALPHA, BETA]
    (said,) = (report for report in config.notices if report.code == "config.loopback-name")
    assert "172.16.0.10 in place of 127.0.1.1" in said.remedy


def test_missing_nodeid_is_derived_from_the_reachable_address_not_loopback() -> None:
    config = read(conf(ids=""), {"alpha": "127.0.1.1", "beta": BETA})
    assert config.nodelist[0].id == 0xAC10000A


def test_a_cluster_on_one_host_may_use_loopback() -> None:
    assert addresses(read(conf(), {"alpha": "127.0.0.1", "beta": "127.0.0.2"})) == ["127.0.0.1", "127.0.0.2"]


def test_peer_name_that_resolves_to_loopback_is_rejected() -> None:
    with pytest.raises(
        Refused, match=r"the name alpha of ring0_addr cannot be resolved: on this host it resolves to 127\.0\.1\.1"
    ):
        read(conf(), {"alpha": "127.0.1.1", "beta": BETA}, own=None)


def test_unresolvable_node_name_is_only_a_warning_if_it_may_be_resolved_later() -> None:
    config = read(conf(), {"alpha": ALPHA}, awaits=True)
    assert addresses(config) == [ALPHA, "beta"]
    assert is_host_name("beta")
    (said,) = (report for report in config.notices if report.code == "config.unknown-name")
    assert said.severity is Severity.WARNING
    assert "the name beta of ring0_addr cannot be resolved" in said.what


def test_unresolvable_node_name_is_an_error_if_the_node_has_no_nodeid() -> None:
    with pytest.raises(Refused) as refused:
        read(conf(ids=""), {"alpha": ALPHA}, awaits=True)
    assert [report.code for report in refused.value.reports] == ["config.unknown-name"]
