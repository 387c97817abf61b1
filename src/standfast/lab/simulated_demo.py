"""The steps of `standfast demo` on simulated hosts, for machines that refuse namespaces.

The engine, the manager and the keeper make their real decisions, as in `standfast rehearse`. The kernels, the network and the
clock are simulated. No command is run: each step does to the hosts what its command would do.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import replace
from ipaddress import ip_interface

from lxml import etree

from standfast.base.api_message import ApiMessage
from standfast.base.ids import US_PER_MS, US_PER_S, NodeId
from standfast.client.shadow_cibs import empty_cib_xml
from standfast.config.corosync_conf_edit import with_node_added
from standfast.config.parse_corosync_conf import parse_config
from standfast.crm_language import configuration_edit as editing
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.move_constraints import MoveOrBanRequest
from standfast.crm_language.statement_parser import parse_text
from standfast.host.host_interfaces import resolve_host_name
from standfast.lab.demo_steps import Chapter, DemoRun, DemoStep, Listener
from standfast.lab.engine_clusters import NAMES
from standfast.lab.lab_network import VIP
from standfast.lab.outage_measurements import BACK_S
from standfast.shell.agent_lookup import providers
from standfast.shell.hosts import create_cluster
from standfast.sim.cluster.simulated_kernel import permanent_address_of
from standfast.sim.rehearsal_world import WARM_UP_US, RehearsalWorld
from standfast.sim.rehearsed_cluster import RehearsedCluster, build_rehearsed_cluster
from standfast.startup.quorum_section import quorum_settings

FIRST, SECOND = NodeId(1), NodeId(2)


def demo_cluster() -> RehearsedCluster:
    """Return the pair that `crm cluster init --vip` and `crm cluster join` create."""
    own_address = ip_interface(permanent_address_of(FIRST))
    conf = create_cluster.initial_corosync_conf(create_cluster.DEFAULT_CLUSTER_NAME, NAMES[0], [own_address])
    alone = parse_config(conf.encode(), "corosync.conf", resolve_host_name)
    conf = with_node_added(conf, alone, NAMES[1], permanent_address_of(SECOND), ())
    pair = parse_config(conf.encode(), "corosync.conf", resolve_host_name)

    text = create_cluster.INITIAL_CRM_CONFIGURATION + create_cluster.FAILOVER_IP_CRM_TEMPLATE.format(
        parameters=f"ip={VIP} cidr_netmask=24"
    )
    empty = Configuration(etree.fromstring(empty_cib_xml()))
    configuration, _ = editing.load(empty, parse_text(text, "demo", providers), editing.LoadMethod.UPDATE)
    # The simulated nodelist has both hosts from the start, so the first host must not wait for the second one.
    return build_rehearsed_cluster(pair, configuration.root, replace(quorum_settings(pair.quorum), wait_for_all=False))


class SimulatedDemonstration(DemoRun):
    """One run of the failover demo in virtual time."""

    def __init__(self, listener: Listener, pause_s: float) -> None:
        super().__init__(NAMES, listener, pause_s)
        self._world = RehearsalWorld(demo_cluster(), agent_ms=1)
        (self._address,) = self._world.records.values()

    def _demo_steps(self) -> list[Chapter]:
        return [
            ("Create a cluster with a failover IP", self._create_cluster),
            ("Join a second host", self._join_second_host),
            ("Pull the active host's cable", self._pull_cable),
            ("Plug the cable back in", self._reconnect_cable),
            ("Move the address (planned move)", self._move_address),
            ("Freeze the active host", self._freeze_active_host),
            ("Unfreeze it", self._thaw_frozen_host),
            ("Delete the address by hand", self._delete_address),
            ("Kill the resource manager (kill -9)", self._kill_resource_manager),
        ]

    def _serving_host(self) -> str:
        return ", ".join(self._address.places)

    def _create_cluster(self, step: DemoStep) -> None:
        self._show_line(step, NAMES[0], f"crm cluster init --vip {VIP}/24 --yes")
        self._world.boot(FIRST)
        self._run_until("the first node is online", lambda: self._member_count(FIRST) == 1)
        self._change_cib(FIRST, "replace", "configuration", self._world.cluster.configuration)
        self._run_until_served_by(FIRST)
        step.detail = f"the first answer came after {self._world.now_us / US_PER_S:.1f} s"

    def _join_second_host(self, step: DemoStep) -> None:
        with self._measuring(step, SECOND, "crm cluster join <<< TOKEN"):
            self._world.boot(SECOND)
            self._run_until_both_are_online()

    def _pull_cable(self, step: DemoStep) -> None:
        active, standby = self._active_and_standby()
        with self._measuring(step, active, "(its cable is pulled)"):
            self._world.machines[active].kernel.unplug_cable()
            self._world.cut_link_one_way(active, standby, 0)
            self._world.cut_link_one_way(standby, active, 0)
            self._run_until_served_by(standby)

    def _reconnect_cable(self, step: DemoStep) -> None:
        _, standby = self._active_and_standby()
        with self._measuring(step, standby, "(its cable is plugged in)"):
            self._world.segment.heal()
            self._world.machines[standby].kernel.plug_in_cable(0, self._world.network.heal)
            self._run_until_both_are_online()

    def _move_address(self, step: DemoStep) -> None:
        active, standby = self._active_and_standby()
        move = MoveOrBanRequest(self._address.service.id, to=self._world.name_of(standby))
        constraint = etree.tostring(move.constraints()[0], encoding="unicode")
        with self._measuring(step, active, f"crm resource migrate {move.resource} {move.to}"):
            self._change_cib(active, "create", "constraints", constraint)
            self._run_until_served_by(standby)
            self._show_line(step, self._world.name_of(active), f"crm resource unmigrate {move.resource}")
            self._change_cib(active, "delete", "constraints", constraint)

    def _freeze_active_host(self, step: DemoStep) -> None:
        active, standby = self._active_and_standby()
        with self._measuring(step, active, "kill -STOP -1"):
            self._world.stall(active)
            answered_s = self._run_until("the lease expires", lambda: VIP not in self._world.machines[active].kernel.held)
            step.detail = f"its kernel kept answering for {answered_s:.1f} s, then dropped the address"
            self._run_until_served_by(standby)

    def _thaw_frozen_host(self, step: DemoStep) -> None:
        _, standby = self._active_and_standby()
        with self._measuring(step, standby, "kill -CONT -1"):
            self._world.end_stall(standby)
            self._run_until_both_are_online()

    def _delete_address(self, step: DemoStep) -> None:
        active, _ = self._active_and_standby()
        with self._measuring(step, active, f"ip addr del {VIP} dev eth0"):
            self._world.machines[active].kernel.drop_address(VIP)

    def _kill_resource_manager(self, step: DemoStep) -> None:
        active, _ = self._active_and_standby()
        with self._measuring(step, active, "pkill -9 sf-manager"):
            self._world.kill_manager(active)
            self._run_until_both_are_online()

    @contextlib.contextmanager
    def _measuring(self, step: DemoStep, node: NodeId, line: str) -> Iterator[None]:
        """Show `line` as typed on `node`, and record in `step` what the client sees until the cluster has settled."""
        self._show_line(step, self._world.name_of(node), line)
        self._world.reset_measurements()
        yield
        self._world.run(WARM_UP_US)
        self._run_until("the client gets answers", lambda: bool(self._address.places))
        step.outage_s = self._address.away_us / US_PER_S
        if self._address.twice:
            step.is_ok, self.saw_two_holders = False, True
            step.detail += f"; the client saw two hosts: {', '.join(self._address.twice)}"

    def _active_and_standby(self) -> tuple[NodeId, NodeId]:
        return (FIRST, SECOND) if self._serving_host() == NAMES[0] else (SECOND, FIRST)

    def _member_count(self, node: NodeId) -> int:
        """Return how many members the node's manager sees, or 0 if the manager is not ready."""
        manager = self._world.machines[node].node
        if manager is None or not manager.controller.is_cib_synced or manager.controller.managers.view is None:
            return 0
        return len(manager.controller.managers.view.members)

    def _change_cib(self, node: NodeId, kind: str, scope: str, xml: str) -> None:
        replies: list[ApiMessage] = []
        request = {"operations": [{"kind": kind, "scope": scope, "xml": xml}], "client": "crm"}
        self._world.machines[node].ask(replies.append, "cib.apply", request)
        self._run_until("the change is committed", lambda: any(reply.get("ok") for reply in replies))

    def _run_until_both_are_online(self) -> None:
        self._run_until("both nodes online", lambda: self._member_count(FIRST) == self._member_count(SECOND) == 2)

    def _run_until_served_by(self, node: NodeId) -> None:
        name = self._world.name_of(node)
        self._run_until(f"{name} answers the client", lambda: name in self._address.places)

    def _run_until(self, what: str, condition: Callable[[], bool]) -> float:
        """Simulate until `condition()` is true, and return the simulated seconds. Raise TimeoutError after BACK_S."""
        start_us = self._world.now_us
        while not condition():
            if self._world.now_us - start_us > BACK_S * US_PER_S:
                raise TimeoutError(f"not within {BACK_S:g} s: {what}")
            self._world.run(US_PER_MS)
        return (self._world.now_us - start_us) / US_PER_S
