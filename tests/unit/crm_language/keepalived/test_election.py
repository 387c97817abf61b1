"""For drawn priorities, weights and check results, the scheduler chooses the host that VRRP would elect."""

from __future__ import annotations

import random
from typing import NamedTuple

import pytest
from lxml import etree

from standfast.scheduler.plan import compute_plan, unpack
from tests.repeats import long_repeats
from tests.unit.crm_language.keepalived.imports import HOSTS, imported, instance

CHECKS = ("a", "b")


class Drawn(NamedTuple):
    priority: int
    weights: dict[str, tuple[int, bool]]
    is_nopreempt: bool

    def conf(self, addresses: str) -> str:
        tracks = "\n".join(
            f"{name} weight {weight} {'reverse' * is_reverse}" for name, (weight, is_reverse) in self.weights.items()
        )
        scripts = "".join(f"vrrp_script {name} {{\nscript /bin/{name}\n}}\n" for name in CHECKS)
        lines = (f"priority {self.priority}", "nopreempt" * self.is_nopreempt, f"track_script {{\n{tracks}\n}}")
        return scripts + instance(*lines, address=addresses)

    def effective_priority(self, results: dict[str, bool]) -> int:
        """Return the priority by keepalived.conf(5), or 0 for a FAULT."""
        total = self.priority
        for name, (weight, is_reverse) in self.weights.items():
            if not weight and results[name] is is_reverse:
                return 0
            if weight and results[name] is (weight > 0):
                total += -weight if is_reverse else weight
        return 255 if self.priority == 255 else max(1, min(total, 254))


def placed(cib: etree._Element, results: dict[str, dict[str, bool]], holder: str | None) -> str | None:
    status = etree.SubElement(cib, "status") if cib.find("status") is None else cib.find("status")
    status.clear()
    cib.set("have-quorum", "1")
    for host, own in results.items():
        pairs = "".join(f'<nvpair id="{host}-{name}" name="{name}" value="{int(good)}"/>' for name, good in own.items())
        history = "".join(
            f'<lrm_resource id="{name}" class="ocf" provider="heartbeat" type="IPaddr2"><lrm_rsc_op id="{name}_last_0"'
            ' operation="start" call-id="1" rc-code="0" op-status="0" interval="0"/></lrm_resource>'
            for name in (cib.xpath("//primitive[@type='IPaddr2']/@id") if host == holder else ())
        )
        status.append(
            etree.fromstring(
                f'<node_state id="{HOSTS.index(host) + 1}" uname="{host}" in_ccm="true" crmd="online" join="member"'
                f' expected="member"><transient_attributes><instance_attributes id="{host}">{pairs}</instance_attributes>'
                f"</transient_attributes><lrm><lrm_resources>{history}</lrm_resources></lrm></node_state>"
            )
        )
    cluster = unpack(cib, now_s=1)
    compute_plan(cluster)
    address = next(rsc for rsc in cluster.iter_resources() if rsc.id == "web")
    assigned = (address.children[-1] if address.children else address).assigned
    return None if assigned is None else assigned.name


@pytest.mark.slow
@pytest.mark.parametrize("seed", long_repeats(range(4), kept=1))
def test_scheduler_places_the_address_where_vrrp_would(seed: int) -> None:
    chance = random.Random(seed)
    for _ in range(15):
        is_nopreempt = chance.random() < 0.25
        hosts = {
            host: Drawn(
                chance.choice((1, 90, 100, 100, 101, 250, *(255,) * (not is_nopreempt))),
                {
                    name: (chance.choice((0, 1, 2, 10, -10, -20, -200, 200)), chance.random() < 0.2)
                    for name in CHECKS[: chance.randrange(3)]
                },
                is_nopreempt,
            )
            for host in HOSTS[: chance.choice((2, 3))]
        }
        addresses = chance.choice(("192.0.2.1", "192.0.2.1\n192.0.2.2\n192.0.2.3"))
        cib = imported(*(each.conf(addresses) for each in hosts.values()), unnamed=chance.choice(("", "rose"))).cib()
        for _ in range(6):
            results = {host: {name: chance.random() < 0.6 for name in CHECKS} for host in hosts}
            holder = chance.choice((None, *hosts))
            ranks = {host: each.effective_priority(results[host]) for host, each in hosts.items()}
            winners = [host for host, rank in ranks.items() if rank and rank == max(ranks.values())] or [None]
            if holder is not None and ranks[holder] and (is_nopreempt or holder in winners):
                winners = [holder]
            assert placed(cib, results, holder) in winners, (hosts, results, holder)
