"""Local events that occur while the members agree on a CIB must not be lost."""

from __future__ import annotations

from typing import Any

import pytest

from standfast.base.operations import NativeOperationDone
from standfast.controller import node_effects as fx
from tests.unit.controller.node_rig import VIP, Host, Rig, options


class AgreeingRig(Rig):
    """A rig that starts a new CIB synchronization just before each address operation completes, while `agrees` is set."""

    agrees = False

    def step(self, host: Host, event: fx.NodeInput) -> None:
        if self.agrees and isinstance(event, NativeOperationDone):
            self.install(1, 2, wait=False)
            self.at(100, ("late", host.id, event))
        else:
            super().step(host, event)

    def happen(self, what: Any) -> None:
        if what[0] == "late":
            super().step(self.hosts[what[1]], what[2])
        else:
            super().happen(what)


@pytest.mark.slow
def test_failover_ip_that_becomes_free_during_cib_synchronization_is_still_started() -> None:
    rig = AgreeingRig(2)
    rig.segment.stranger = "172.16.0.100"
    rig.configure("n1", "crm_config", options(stonith_enabled="false"))
    rig.configure("n1", "resources", VIP, "create")
    rig.run(20)
    assert rig.where() == {"vip": "Stopped"}
    rig.agrees, rig.segment.stranger = True, ""
    rig.run(4)
    rig.agrees = False
    rig.run(10)
    assert len(rig.holders()) == 1


CHECK = (
    '<primitive id="ok" class="ocf" provider="standfast" type="check"><instance_attributes id="i">'
    '<nvpair id="i-c" name="check" value="true"/><nvpair id="i-n" name="name" value="proxy-ok"/></instance_attributes>'
    '<meta_attributes id="m"><nvpair id="m-r" name="target-role" value="{}"/></meta_attributes></primitive>'
)


@pytest.mark.parametrize("after_ms", [0.3, 0.4, 0.5, 0.6])
def test_health_check_stopped_during_cib_synchronization_has_its_attribute_deleted(after_ms: float) -> None:
    rig = Rig(2)
    rig.configure("n1", "crm_config", options(stonith_enabled="false"))
    rig.configure("n1", "resources", CHECK.format("Started"), "create")
    rig.run(1)
    assert "proxy-ok" in rig.ask("n1", "cib.query", xpath="/cib/status")["xml"]
    stopped = [{"kind": "modify", "scope": "resources", "xml": CHECK.format("Stopped")}]
    rig.ask("n1", "cib.apply", wait=False, operations=stopped)
    rig.run(after_ms / 1000)
    rig.install(1, 2)
    rig.run(1)
    assert "proxy-ok" not in rig.ask("n1", "cib.query", xpath="/cib/status")["xml"]
