"""The faults that are injected into a guide's cluster on both stacks, and the measurement of what each fault costs."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass

from standfast.lab.lab_network import Host, wait_until
from tests.live.guides.guide_cluster import SETTLE_S_MAX, GuideCluster
from tests.live.rigs.durations import holds_for

PAUSE_OF_TOKEN = 0.9
AFTERMATH_S = 5
"""How long a cluster is watched after it has settled, in case it reacts late."""
MONITORS_S = 65
"""How long a cluster is watched after an autoremove. Most monitors of the guides run at least once a minute."""


@dataclass(frozen=True)
class Loss:
    """What a fault cost, from its beginning until the whole cluster was back."""

    fenced: list[str]
    """The fenced nodes: `holder` for the node that served before the fault, and `standby` for any other."""
    starts: list[str]
    outage_s: float
    served_by: list[str]
    fence_delay_s: float
    """How long the stack delayed the fencing on purpose, which is partly random."""

    def __str__(self) -> str:
        fenced = ", ".join(self.fenced) or "nobody"
        delay = f" (with a fence delay of {self.fence_delay_s:.1f} s)" if self.fence_delay_s else ""
        return f"outage {self.outage_s:.1f} s{delay}, {len(self.starts)} starts, fenced {fenced}, served by {self.served_by}"


def pause_of_standby(cluster: GuideCluster, holder: Host) -> None:
    pause_of_holder(cluster, next(host for host in cluster.hosts if host is not holder))


def pause_of_holder(cluster: GuideCluster, holder: Host) -> None:
    fenced = len(cluster.hardware.fenced)
    token_s = cluster.guide.token_ms / 1000
    cluster.hardware.pause(holder, PAUSE_OF_TOKEN * token_s)
    holds_for("the host runs again", AFTERMATH_S + token_s)  # Corosync needs half a token to trust its links again.
    if holder.name in cluster.hardware.fenced[fenced:]:
        _reboot_after_takeover(cluster, holder)


def autoremove(cluster: GuideCluster, _holder: Host) -> None:
    print(f"{cluster.guide.name}: apt removes {cluster.autoremove() or 'nothing'}")
    holds_for("the monitors run without the removed packages", MONITORS_S)


def power_cut(cluster: GuideCluster, holder: Host) -> None:
    cluster.hardware.power_off(holder)
    _reboot_after_takeover(cluster, holder)


def stop_of_engine(cluster: GuideCluster, holder: Host) -> None:
    """Do what `systemctl stop corosync` does: stop the manager, then the engine."""
    cluster.units(holder, "stop")
    _wait_for_takeover(cluster, holder)
    cluster.units(holder, "start")


def stop_of_engine_alone(cluster: GuideCluster, holder: Host) -> None:
    """Stop the engine under the running manager, as happens if the stop is not passed on."""
    cluster.units(holder, "stop-engine-alone")
    _reboot_after_takeover(cluster, holder)


FAULTS = (pause_of_standby, pause_of_holder, autoremove, power_cut, stop_of_engine, stop_of_engine_alone)
"""The autoremove comes before the takeovers, so that a takeover would reveal a missing agent."""


def loss_by(cluster: GuideCluster, fault: Callable[[GuideCluster, Host], object]) -> Loss:
    """Inject a fault into the settled cluster, wait until the cluster has settled again, and return the cost."""
    holder = cluster.lab.hosts[cluster.serving_node()]
    fenced, starts = len(cluster.hardware.fenced), len(cluster.starts())
    delays_s = cluster.fence_delays_s()
    since_s = time.monotonic()

    fault(cluster, holder)
    cluster.settle()
    holds_for("the cluster is settled", AFTERMATH_S)
    assert cluster.conflicts() == []
    return Loss(
        fenced=["holder" if name == holder.name else "standby" for name in cluster.hardware.fenced[fenced:]],
        starts=cluster.starts()[starts:],
        outage_s=cluster.outage_s(since_s),
        served_by=cluster.served_by(since_s),
        fence_delay_s=cluster.fence_delays_s() - delays_s,
    )


def return_service_to_first_node(cluster: GuideCluster) -> None:
    """Make node1 the holder, so that both stacks meet the faults with the same placement."""
    first, *others = cluster.hosts
    if cluster.serving_node() == first.name:
        return
    for host in others:
        first.type(f"crm_standby -N {host.name} -v on")
    wait_until("node1 serves", lambda: cluster.serving_node() == first.name, SETTLE_S_MAX, 0.5)
    first.type("crm_resource --wait")
    for host in others:
        first.type(f"crm_standby -N {host.name} -D")
    cluster.settle()


def _wait_for_takeover(cluster: GuideCluster, lost: Host) -> None:
    wait_until("another node serves", lambda: cluster.serving_node() not in ("", lost.name), SETTLE_S_MAX, 0.5)
    wait_until(f"{lost.name} is offline", lambda: cluster.is_offline(lost), SETTLE_S_MAX, 2)


def _reboot_after_takeover(cluster: GuideCluster, lost: Host) -> None:
    _wait_for_takeover(cluster, lost)
    cluster.hardware.power_off(lost)
    holds_for("the host is off", AFTERMATH_S)
    cluster.hardware.power_on(lost)
    cluster.boot(lost)
