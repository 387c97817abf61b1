"""Takes a RabbitMQ that the guide of release 0.8.0 has set up away from its agent, as today's guide says."""

from __future__ import annotations

import contextlib
import subprocess
import time
from operator import methodcaller

from tests.live.data_faults import product, test_live_long_written_histories
from tests.live.data_faults.cluster import NAMES, Cluster, on_each
from tests.live.data_faults.guide import Guide
from tests.live.data_faults.histories import SetUp
from tests.live.data_faults.machines import Site
from tests.live.data_faults.player import Log
from tests.live.data_faults.waits import Waits
from tests.live.rigs import earlier_release
from tests.live.rigs.databases import RABBITMQ_SCRIPT
from tests.live.rigs.durations import holds_for
from tests.packages.systems import BUILD

pytestmark = test_live_long_written_histories.pytestmark

WARNING = "rabbitmq loses all its messages"
QUORUM_LOST_S = 30
"""Long enough for a lone host to give up its address, and for its server to pause."""


def test_messages_survive_the_way_from_the_agent_and_then_the_loss_of_two_hosts() -> None:
    tested, waits = product.prepare(), Waits()
    old_page = subprocess.check_output(["git", "show", f"{earlier_release.EIGHTH}:{product.GUIDE}"], cwd=product.ROOT, text=True)
    logs = BUILD / "data-faults" / tested.name / "leave-the-script-rabbitmq"
    logs.mkdir(parents=True, exist_ok=True)
    with (
        Site(NAMES, tested.layers, Log(logs / "played.log")) as site,
        contextlib.closing(Cluster(site, Guide(old_page, "rabbitmq"), "rabbitmq", SetUp.THREE_NODES, waits)) as cluster,
    ):
        for host in site.machines:
            host.write("/root/.config/crm/scripts/rabbitmq.yml", RABBITMQ_SCRIPT.read_text())
        cluster.create()
        assert WARNING in cluster.console().type("crm doctor").output

        for step in Guide(tested.guide, "rabbitmq").leave_script(NAMES):
            on_each([host for host in site.machines if host.name in step.hosts], methodcaller("must", f"set -e\n{step.commands}"))
        assert_nothing_is_lost(cluster)
        assert WARNING not in cluster.console().type("crm configure show; crm doctor").output

        lost = [host for host in site.machines if host is not cluster.primary()]
        on_each(lost, site.cut_power)
        holds_for("two hosts are off", QUORUM_LOST_S)
        on_each(lost, site.boot)
        assert_nothing_is_lost(cluster)


def assert_nothing_is_lost(cluster: Cluster) -> None:
    since_s = time.monotonic()
    cluster.wait_until_whole()
    confirmed = {write.value for write in cluster.writes() if write.acknowledged_s < since_s}
    assert confirmed
    assert confirmed - (cluster.served() or set()) == set()
