"""The real OVN, without a kernel module: its databases and northd on unix sockets, and hypervisors in network namespaces.

A hypervisor runs ovn-controller and Open vSwitch with the datapath in user space (`netdev`), which needs /dev/net/tun.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Sequence
from pathlib import Path

from standfast.lab.lab_network import Lab, wait_until
from standfast.lab.namespaces import Space, ending_with_parent

START_S = 120
UNDERLAY_MTU = "1600"
"""The MTU of the network that carries the tunnels. It leaves room for the Geneve header."""


class _Daemons:
    """Programs that share a folder for their sockets, databases and logs."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._running: list[subprocess.Popen[bytes]] = []
        self._environment = os.environ | {f"{kind}_RUNDIR": str(folder) for kind in ("OVS", "OVN")}

    def run(self, *argv: str) -> str:
        done = subprocess.run(argv, env=self._environment, capture_output=True, text=True, check=False, timeout=START_S)
        if done.returncode:
            raise RuntimeError(f"{' '.join(argv)}: {done.stderr}")
        return done.stdout.strip()

    def close(self) -> None:
        for process in self._running:
            process.kill()
            process.wait()
        self._running.clear()

    def _start(self, name: str, argv: Sequence[str]) -> None:
        with (self.folder / f"{name}.log").open("ab") as log:
            command = ending_with_parent(argv)
            self._running.append(subprocess.Popen(command, env=self._environment, stdin=subprocess.DEVNULL, stderr=log))

    def _serve(self, name: str, schema: str) -> str:
        """Start an ovsdb-server and return its address. Create the database file first if it is missing."""
        file, socket = self.folder / f"{name}.db", self.folder / f"{name}.sock"
        if not file.exists():
            self.run("ovsdb-tool", "create", str(file), f"/usr/share/{schema}.ovsschema")
        self._start(name, ["ovsdb-server", f"--remote=punix:{socket}", str(file)])
        wait_until(f"{socket} exists", socket.exists, START_S)
        return f"unix:{socket}"


class Central(_Daemons):
    """The northbound and southbound databases, and northd between them."""

    def start(self, saved: Path | None = None) -> None:
        """Start the databases and northd. `saved` is a northbound database to start from."""
        if saved is not None:
            shutil.copy(saved, self.folder / "nb.db")
        north, south = self._serve("nb", "ovn/ovn-nb"), self._serve("sb", "ovn/ovn-sb")
        self._start("northd", ["ovn-northd", f"--ovnnb-db={north}", f"--ovnsb-db={south}"])
        self.north("init")

    def north(self, *words: str) -> str:
        """Run ovn-nbctl, and wait until northd has translated the change."""
        return self.run("ovn-nbctl", f"--db=unix:{self.folder}/nb.sock", "--wait=sb", *words)

    def trace(self, switch: str, packet: str) -> str:
        """Return the output of ovn-trace(8) for a packet."""
        return self.run("ovn-trace", f"--db=unix:{self.folder}/sb.sock", "--minimal", switch, packet)


class Hypervisor(_Daemons):
    """An OVN hypervisor between one guest and the lab's switch, which then carries the tunnels.

    `Lab.silence` therefore cuts off the hypervisor, while the guest keeps its link to the virtual switch.
    """

    def __init__(self, lab: Lab, guest: Space) -> None:
        super().__init__(lab.folder / f"ovs-{guest.name}")
        self.folder.mkdir()
        self._lab, self._guest = lab, guest
        self._space = Space(f"under-{guest.name}", host=False)

    def start(self, central: Path, address: str, port: str) -> None:
        """Start Open vSwitch and ovn-controller, and plug in the guest.

        `central` is the folder of OVN's databases, `address` is the tunnel endpoint, and `port` is the id of the guest's port.
        """
        wire, switch, space = f"p-{self._guest.name}"[:15], self._lab.switch, self._space
        switch.run(["ip", "link", "set", wire, "netns", str(space.pid)])
        uplink = ["peer", "name", "uplink", "mtu", UNDERLAY_MTU, "netns", str(space.pid)]
        switch.run(["ip", "link", "add", wire, "mtu", UNDERLAY_MTU, "type", "veth", *uplink])
        switch.run(["ip", "link", "set", wire, "master", "br0", "up"])
        self._guest.run(["ethtool", "-K", "eth0", "tx", "off"])  # the userspace datapath does not fill in checksums

        database = self._serve("db", "openvswitch/vswitch")
        settings = {
            "system-id": space.name,
            "hostname": space.name,
            "ovn-remote": f"unix:{central}/sb.sock",
            "ovn-encap-type": "geneve",
            "ovn-encap-ip": address,
            "ovn-bridge-datapath-type": "netdev",
        }
        self.run(
            "ovs-vsctl", "--no-wait", "init", "--", "set", "open", ".", *(f"external_ids:{k}={v}" for k, v in settings.items())
        )
        self._start("vswitchd", space.command(["ovs-vswitchd", database, "--disable-system"]))
        for bridge, card, mode in (("br-phy", "uplink", "standalone"), ("br-int", wire, "secure")):
            self.run("ovs-vsctl", "add-br", bridge, "--", "set", "bridge", bridge, "datapath_type=netdev", f"fail_mode={mode}")
            self.run("ovs-vsctl", "add-port", bridge, card)
            space.run(["ip", "link", "set", card, "up"])
        space.run(["ip", "addr", "add", f"{address}/24", "dev", "br-phy"])
        space.run(["ip", "link", "set", "br-phy", "up"])
        self.run("ovs-vsctl", "set", "interface", wire, f"external_ids:iface-id={port}")
        self._start("controller", space.command(["ovn-controller", database]))
        self.run("ovs-vsctl", "wait-until", "interface", wire, "external_ids:ovn-installed=true")

    def close(self) -> None:
        super().close()
        self._space.close()
