"""Tests when doctor says that clients cannot reach a service that runs."""

from __future__ import annotations

import pytest

from standfast.diagnosis.findings.listeners import unreachable_services
from standfast.diagnosis.readiness_report import Listener, PortResult
from tests.sim.readiness_rig import UNFENCED, cluster, with_reports

LOOPBACK = (Listener(5432, "tcp", "127.0.0.1"),)
EVERYWHERE = (Listener(80, "tcp", "::"),)


def causes(members: str, meta: str = "", **results: dict[str, object]) -> list[str]:
    text = f"""{UNFENCED}primitive vip IPaddr2 params ip=10.0.0.9
primitive db systemd:db {meta}
primitive web systemd:web
primitive disk Filesystem params device=/dev/sdb directory=/srv fstype=xfs
group site {members}
location home site 10: alpha
"""
    return [each.cause for each in unreachable_services(with_reports(cluster(text), alpha=results).root)]


def test_service_that_listens_only_on_another_address_is_unreachable() -> None:
    assert causes("disk vip db", db={"listeners": LOOPBACK}) == ["on alpha, db listens only on 127.0.0.1 port 5432"]
    assert not causes("disk vip db", "meta readiness-ignore=sockets", db={"listeners": LOOPBACK})


@pytest.mark.parametrize("address", ["0.0.0.0", "::", "10.0.0.9", "::ffff:10.0.0.9"])
def test_one_socket_at_the_address_is_enough(address: str) -> None:
    assert not causes("vip db", db={"listeners": (*LOOPBACK, Listener(80, "tcp", address))})


@pytest.mark.parametrize("listeners", [EVERYWHERE, ()])
def test_service_behind_another_one_may_listen_on_loopback(listeners: tuple[Listener, ...]) -> None:
    assert not causes("vip db web", db={"listeners": LOOPBACK}, web={"listeners": listeners})


def test_service_whose_only_port_is_closed_is_unreachable() -> None:
    web = {"listeners": EVERYWHERE, "ports": (PortResult(80, is_taken=True, is_closed=True),)}
    assert causes("vip web", web=web) == ["the firewall of alpha closes port 80 of web"]
