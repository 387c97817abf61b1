"""A simulated cluster with fence devices."""

from __future__ import annotations

from typing import Any

from standfast.base.operations import AgentExited, RunAgent
from tests.unit.controller.node_rig import DUMMY, Host, Rig, options

METADATA = (
    b'<resource-agent><parameters><parameter name="plug"/></parameters>'
    b'<actions><action name="on"/><action name="off"/><action name="reboot"/><action name="status"/><action name="list"/>'
    b"</actions></resource-agent>"
)
DEVICE = (
    '<primitive id="{0}" class="stonith" type="fence_test"><instance_attributes id="{0}-i">{1}</instance_attributes>'
    '<operations><op id="{0}-m" name="monitor" interval="60s"/></operations></primitive>'
)


def device(name: str = "fence", **parameters: str) -> str:
    pairs = "".join(f'<nvpair id="{name}-{k}" name="{k}" value="{v}"/>' for k, v in parameters.items())
    return DEVICE.format(name, pairs)


class FencedRig(Rig):
    """A rig whose fence agents answer from `replies`.

    `replies` maps an action to (rc, stdout), or to None for an agent that hangs. A key "AGENT ACTION" applies to one agent only.
    """

    def __init__(self, count: int = 2, metadata: bytes = METADATA) -> None:
        self.asked: list[str] = []
        self.replies: dict[str, tuple[int, bytes] | None] = {"metadata": (0, metadata), "status": (2, b"")}
        self.kills = True
        self.works_us = 5_000
        """How long an off or reboot action takes. The target dies at the end of that time."""
        self.last_run = 0
        """The run number of the last agent that hung."""
        super().__init__(count)

    def touch(self, host: Host, effect: Any) -> None:
        if not isinstance(effect, RunAgent) or not effect.argv[0].rpartition("/")[2].startswith("fence_"):
            super().touch(host, effect)
            return
        words = dict(line.split("=", 1) for line in effect.stdin.decode().splitlines())
        action, target = words["action"], words.get("plug", "")
        self.asked.append(f"{host.name} {action} {target}".strip())
        agent = effect.argv[0].rpartition("/")[2]
        reply = self.replies.get(f"{agent} {action}", self.replies.get(action, (0, b"")))
        if reply is None:
            self.last_run = effect.run
            return
        takes_us = self.works_us if action in ("off", "reboot") else 5_000
        if action in ("off", "reboot") and reply[0] == 0 and self.kills:
            self.at(takes_us, ("cut off", target))
        self.at(takes_us, ("fence", host.id, effect.run, *reply))

    def happen(self, what: Any) -> None:
        if what[0] == "cut off":
            for victim in [h for h in self.hosts.values() if h.name == what[1]]:
                victim.is_up, victim.addresses = False, {}
            return
        if what[0] == "fence":
            _, host, run, rc, output = what
            if self.hosts[host].is_up:
                self.step(self.hosts[host], self.exited(run, rc, output))
            return
        super().happen(what)

    @staticmethod
    def exited(run: int, rc: int, output: bytes) -> Any:

        return AgentExited(run, rc, output, b"the device says no" if rc == 1 else b"")

    def start_again(self, name: str) -> None:
        """Boot the host again from its disk."""
        old = self.host(name)
        self.hosts[old.id] = self.boot(old.id, old.disk.durable)
        self.begin(self.hosts[old.id])

    def status(self, name: str) -> dict[str, Any]:
        return self.ask(name, "status")

    def node(self, name: str, seen_by: str) -> dict[str, Any]:
        found: dict[str, Any] = next(n for n in self.status(seen_by)["situation"]["nodes"] if n["name"] == name)
        return found

    def fencings(self, name: str) -> list[tuple[str, str, str, str]]:
        return [(r["target"], r["action"], r["phase"], r["delegate"]) for r in self.status(name)["fencing"]]


def fenced(count: int = 2, *devices: str, metadata: bytes = METADATA, **wanted: str) -> FencedRig:
    """Return a cluster with fencing enabled, the given fence devices, and a service running on n1."""
    rig = FencedRig(count, metadata)
    devices = devices or (device(pcmk_host_list=" ".join(f"n{i + 1}" for i in range(count))),)
    rig.configure_all(
        "n1",
        ("crm_config", options(stonith_enabled="true", no_quorum_policy="ignore", **wanted), "modify"),
        *(("resources", xml, "create") for xml in devices),
        ("resources", DUMMY, "create"),
        ("constraints", '<rsc_location id="l" rsc="dummy" node="n1" score="100"/>', "create"),
    )
    rig.run(1)
    assert rig.where()["dummy"] == "n1"
    rig.asked.clear()
    rig.ran.clear()
    return rig
