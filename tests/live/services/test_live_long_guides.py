"""Ten clusters from public guides lose no more on Standfast than on Pacemaker.

Each cluster of guides/ is built on the real Pacemaker, meets every fault, is moved with `standfast migrate`, and meets every
fault again. Corosync, Pacemaker, sbd, IPaddr2 and the guides' timings are real. Applications, cloud agents, fence devices and
systemd are stand-ins. The installation and the autoremove really delete the packages' files from the hosts, but without dpkg.
"""

from __future__ import annotations

import faulthandler
import shutil
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass

import pytest

from standfast.lab.cluster_stacks import Pacemaker
from standfast.lab.lab_network import is_possible
from tests.live.guides.faults import FAULTS, Loss, loss_by, return_service_to_first_node
from tests.live.guides.guide import Guide, all_guides
from tests.live.guides.guide_cluster import GuideCluster, guide_cluster
from tests.live.rigs import debian_sbd_hosts

pytestmark = [
    pytest.mark.timed,
    pytest.mark.live,
    pytest.mark.thorough,
    pytest.mark.timeout(3600),
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
    pytest.mark.parametrize("guide", all_guides(), ids=lambda guide: guide.name),
]

CLUSTERS_AT_ONCE = 4
"""How many clusters run in parallel. They spend most of their time waiting for token timeouts and fence delays."""
OUTAGE_TOLERANCE_S = 1.0
"""Outages that differ by less than this count as equal.

For example, a client's kernel sends an ARP request for a paused host only once a second.
"""


@dataclass(frozen=True)
class Comparison:
    """The losses of one guide's cluster: during the migration, and for each fault on each stack."""

    migration: Loss
    pacemaker: dict[str, Loss]
    standfast: dict[str, Loss]


def meet_faults(cluster: GuideCluster) -> dict[str, Loss]:
    return_service_to_first_node(cluster)
    losses = {}
    for fault in FAULTS:
        losses[fault.__name__] = loss = loss_by(cluster, fault)
        print(f"{cluster.guide.name}, {'Standfast' if cluster.is_migrated else 'Pacemaker'}, {fault.__name__}: {loss}")
    return losses


def compare(guide: Guide) -> Comparison:
    with guide_cluster(guide) as cluster:
        pacemaker = meet_faults(cluster)
        migration = loss_by(cluster, lambda *_: cluster.migrate())
        return Comparison(migration, pacemaker, meet_faults(cluster))


@pytest.fixture(scope="module")
def comparisons(request: pytest.FixtureRequest) -> Iterator[dict[str, Future[Comparison]]]:
    """Start the comparisons of all selected guides in the background, and yield their futures by guide name."""
    if missing := Pacemaker.missing() or debian_sbd_hosts.missing():
        pytest.skip(missing)
    if shutil.which("pcs") is None:
        pytest.skip("Debian's pcs is not installed")
    selected = {item.callspec.params["guide"].name for item in request.session.items if item.path == request.path}
    with ThreadPoolExecutor(CLUSTERS_AT_ONCE) as pool:
        yield {guide.name: pool.submit(compare, guide) for guide in all_guides() if guide.name in selected}
        pool.shutdown(cancel_futures=True)


def excess_losses(guide: Guide, ours: Loss, theirs: Loss) -> Iterator[str]:
    """Name each way in which `ours` is worse than `theirs`."""
    if any(ours.fenced.count(role) > theirs.fenced.count(role) for role in ours.fenced):
        yield "more fencing"
    if len(ours.starts) > len(theirs.starts):
        yield "more starts"
    if len(ours.served_by) > len(theirs.served_by):
        yield "more changes of the serving node"
    # Each stack draws its own random fence delay. The luck of the draw counts neither for nor against Standfast.
    bad_luck_s = min(ours.fence_delay_s - theirs.fence_delay_s, guide.random_fence_delay_s) if ours.fence_delay_s else 0
    tolerance_s = OUTAGE_TOLERANCE_S if theirs.outage_s else 0
    if ours.outage_s - bad_luck_s > theirs.outage_s + tolerance_s:
        yield "a longer outage"


def test_faults_cause_no_worse_outages_after_migration_than_under_pacemaker(
    guide: Guide, comparisons: dict[str, Future[Comparison]]
) -> None:
    faulthandler.cancel_dump_traceback_later()  # A guide takes longer than the time after which pytest suspects a hang.
    result = comparisons[guide.name].result()
    worse = []
    for fault, theirs in result.pacemaker.items():
        ours = result.standfast[fault]
        worse += [f"{fault}: {excess}: {ours}; Pacemaker: {theirs}" for excess in excess_losses(guide, ours, theirs)]

    assert (result.migration.outage_s, result.migration.starts, result.migration.fenced) == (0, [], [])
    assert worse == []
