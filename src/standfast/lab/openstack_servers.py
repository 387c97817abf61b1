"""Registers the lab's hosts as servers of an OpenStack project, with real records in Nova and Neutron, and
removes them afterwards.

Run as `python -m standfast.lab.openstack_servers CLOUD SWITCH-PID INTERFACE=PORT-ID ...`, it enforces port security on the
lab's switch, as Neutron's agents do on a hypervisor. A port may send only from its own addresses and its allowed address
pairs. The program reads the ports from the API and writes nftables rules that match the source MAC, the source IP and the ARP
sender. While the API is down, the rules stay unchanged.
"""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from standfast.client.cloud_worker_client import CloudWorker
from standfast.lab.lab_network import Host, Lab, wait_until
from standfast.lab.namespaces import Space, ending_with_parent
from standfast.lab.port_relay import Relay
from standfast.openstack import neutron_api
from standfast.openstack.neutron_api import Port
from standfast.openstack.openstack_effects import HttpRequest, OpenStackObject, Service

CLOUD, ADMIN = "lab-owner", "lab-admin"
NETWORK = "lan"
CLOUDS_YAML = "/etc/openstack/clouds.yaml"
ACTIVE_S = 60.0
RULES_S = 20.0


class Project:
    """The OpenStack servers and ports that represent the lab's hosts.

    Use `with Project(lab) as project:`. Leaving the block deletes the servers and ports, and stops the helper processes.
    """

    def __init__(self, lab: Lab) -> None:
        """Connect to the lab's cloud.

        OS_CLIENT_CONFIG_FILE names the credentials file. OPENSTACK_BASE_PORT is the first of the services' ports on loopback.
        """
        self._lab = lab
        self._ends = contextlib.ExitStack()
        self.worker = self._ends.enter_context(CloudWorker(CLOUD))
        base = int(os.environ["OPENSTACK_BASE_PORT"])
        self.relay = Relay(lab.folder, (base, base + 1, base + 2))
        self._ends.callback(self.relay.close)
        self._ids: dict[str, str] = {}
        self._enforcer: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Project:
        return self

    def __exit__(self, *_: object) -> None:
        try:
            if self._enforcer is not None:
                self._enforcer.kill()
                self._enforcer.wait()
            self.clean()
        finally:
            self._ends.close()

    def call(self, request: HttpRequest) -> OpenStackObject:
        """Send one API request and return the reply's body. Raise RuntimeError unless it succeeds."""
        (reply,) = self.worker.ask((request,))
        if not 200 <= reply.status < 300:
            raise RuntimeError(f"{request}: HTTP {reply.status} {reply.fault or ''} {reply.detail} {reply.body or ''}")
        return reply.body or {}

    def boot(self) -> None:
        """Create a port and a server for each host, and wait until all servers are ACTIVE."""
        self.clean()
        self._wait_for_compute()
        network = self.call(neutron_api.list_neutron_collection_request("networks", ("name", NETWORK)))["networks"][0]["id"]
        flavor = self.call(HttpRequest(Service.COMPUTE, "GET", "/flavors"))["flavors"][0]["id"]
        detail = self.call(HttpRequest(Service.COMPUTE, "GET", "/servers/detail"))
        image = detail["servers"][0]["image"]["id"]
        for host in self._lab.hosts.values():
            port: OpenStackObject = {
                "network_id": network,
                "name": f"{host.name}-eth0",
                "fixed_ips": [{"ip_address": host.address}],
            }
            made = self.call(HttpRequest(Service.NETWORK, "POST", neutron_api.PORTS_PATH, body={"port": port}))
            own = self._ids[host.name] = made["port"]["id"]
            server: OpenStackObject = {"name": host.name, "flavorRef": flavor, "imageRef": image, "networks": [{"port": own}]}
            self.call(HttpRequest(Service.COMPUTE, "POST", "/servers", body={"server": server}))
        wait_until("both servers are ACTIVE", lambda: self._server_states() == {"ACTIVE"}, ACTIVE_S, 0.2)

    def enrol(self) -> None:
        """Give each host its Neutron port's MAC address, the credentials, and access to the APIs."""
        found = self.ports()
        for host in self._lab.hosts.values():
            host.run(["ip", "link", "set", "eth0", "address", found[host.name].mac])
            host.write(CLOUDS_YAML, Path(os.environ["OS_CLIENT_CONFIG_FILE"]).read_bytes(), 0o600)
            self.relay.open(host)

    def plug(self) -> None:
        """Set the hosts up for OpenStack with `enrol`, and start enforcing Neutron's port security on the lab's switch."""
        self.enrol()
        pairs = [f"{self._switch_interface_name(host)}={self._ids[host.name]}" for host in self._lab.hosts.values()]
        argv = [sys.executable, "-m", "standfast.lab.openstack_servers", CLOUD, str(self._lab.switch.pid), *pairs]
        self._enforcer = subprocess.Popen(ending_with_parent(argv), stdin=subprocess.DEVNULL)
        wait_until("the switch has the ports' rules", lambda: dropped(self._lab.switch) is not None, RULES_S, 0.1)

    def ports(self) -> dict[str, Port]:
        """Return each host's Neutron port, by host name."""
        found = {
            port.id: port for port in neutron_api.parse_ports(self.call(neutron_api.list_ports_request("id", self._ids.values())))
        }
        return {name: found[own] for name, own in self._ids.items()}

    def vips(self) -> tuple[Port, ...]:
        """Return the ports that Standfast has created for failover IPs."""
        return neutron_api.parse_ports(self.call(neutron_api.list_ports_request("device_owner", [neutron_api.VIP_DEVICE_OWNER])))

    def overwrite_pairs(self, name: str, *ips: str) -> None:
        """Replace all allowed address pairs of a host's port as Terraform does, without checking for concurrent changes."""
        body: OpenStackObject = {"port": {"allowed_address_pairs": [{"ip_address": ip} for ip in ips]}}
        self.call(HttpRequest(Service.NETWORK, "PUT", f"{neutron_api.PORTS_PATH}/{self._ids[name]}", body=body))

    def forget_vips(self) -> None:
        """Delete the ports that Standfast has created for failover IPs."""
        for port in self.vips():
            self.call(neutron_api.delete_port_request(port))

    def _servers_called(self, names: tuple[str, ...]) -> list[tuple[str, str]]:
        found = neutron_api.parse_servers(self.call(neutron_api.list_servers_request(names)))
        return [(own, name) for own, name in found if name in names]

    def clean(self) -> None:
        """Delete the hosts' servers and ports and the failover IPs' ports, including leftovers of a killed run."""
        names = tuple(self._lab.hosts)
        for own, _ in self._servers_called(names):
            self.call(HttpRequest(Service.COMPUTE, "DELETE", f"/servers/{own}"))
        wait_until(
            "the servers are gone",
            lambda: not self._servers_called(names),
            ACTIVE_S,
            0.2,
        )
        named = neutron_api.parse_ports(self.call(neutron_api.list_ports_request("name", [f"{name}-eth0" for name in names])))
        for port in (*named, *self.vips()):
            self.call(neutron_api.delete_port_request(port))

    @staticmethod
    def _wait_for_compute() -> None:
        """Wait until Nova sees nova-compute as up.

        nova-compute sends its first report 5 s after it starts (INITIAL_REPORTING_DELAY). Until then Nova's scheduler
        considers it down, and every new server ends in ERROR.
        """
        request = HttpRequest(Service.COMPUTE, "GET", "/os-services", (("binary", "nova-compute"),))
        with CloudWorker(ADMIN) as worker:

            def is_up() -> bool:
                (reply,) = worker.ask((request,))
                return any(item["state"] == "up" for item in (reply.body or {}).get("services", ()))

            wait_until("nova-compute is up", is_up, ACTIVE_S, 0.2)

    def _server_states(self) -> set[str]:
        body = self.call(HttpRequest(Service.COMPUTE, "GET", "/servers/detail"))
        states = {server["status"] for server in body["servers"] if server["name"] in self._lab.hosts}
        if "ERROR" in states:
            faults = {
                str((server.get("fault") or {}).get("message")) for server in body["servers"] if server["status"] == "ERROR"
            }
            raise RuntimeError(f"Nova could not build a server: {'; '.join(sorted(faults))}")
        return states

    @staticmethod
    def _switch_interface_name(host: Host) -> str:
        return f"p-{host.name}"[:15]


EVERY_S = 0.25
TABLE = "neutron"


def rules(ports: Mapping[str, Port]) -> str:
    """Return an `nft -f` script that atomically replaces the port security table. `ports` is keyed by switch interface."""
    lines = [f"add table bridge {TABLE}", f"delete table bridge {TABLE}", f"table bridge {TABLE} {{"]
    for place, port in enumerate(ports.values()):
        lines += [f"  chain port{place} {{", *(f"    {rule}" for rule in _nft_rules_for_port(port)), "  }"]
    jumps = ", ".join(f'"{interface}" : jump port{place}' for place, interface in enumerate(ports))
    lines += ["  chain prerouting {", "    type filter hook prerouting priority -300; policy accept;"]
    if jumps:
        lines.append(f"    iifname vmap {{ {jumps} }}")
    return "\n".join([*lines, "  }", "}", ""])


def _nft_rules_for_port(port: Port) -> list[str]:
    if not port.is_up:
        return ["counter drop"]
    if port.has_port_security is False:
        return ["accept"]
    found = []
    sources = [(port.mac, ip) for ip in port.addresses]
    sources += [(pair.mac or port.mac, neutron_api.canonical_address(pair.ip)) for pair in port.pairs]
    for mac in dict.fromkeys(mac for mac, _ in sources):
        v4 = ", ".join(dict.fromkeys(ip for own, ip in sources if own == mac and ":" not in ip))
        v6 = ", ".join(["fe80::/10", "::", *dict.fromkeys(ip for own, ip in sources if own == mac and ":" in ip)])
        if v4:
            found.append(f"ether saddr {mac} arp saddr ether {mac} arp saddr ip {{ {v4} }} accept")
            found.append(f"ether saddr {mac} ip saddr {{ {v4} }} accept")
        found.append(f"ether saddr {mac} ip6 saddr {{ {v6} }} accept")
    return [*found, "counter drop"]


def dropped(switch: Space) -> int | None:
    """Return how many packets the switch has dropped since its rules last changed, or None if it has no rules yet."""
    done = switch.run(["nft", "-j", "list", "table", "bridge", TABLE], check=False)
    if done.returncode:
        return None
    parts = [part for item in json.loads(done.stdout)["nftables"] for part in item.get("rule", {}).get("expr", ())]
    return sum(int(part["counter"]["packets"]) for part in parts if "counter" in part)


def main(argv: Sequence[str]) -> None:
    """Keep the switch's nftables rules in sync with the Neutron ports until this process is killed."""
    cloud, switch, *pairs = argv
    wanted = dict(pair.split("=", 1) for pair in pairs)
    before = ""
    with CloudWorker(cloud) as worker:
        while True:
            (reply,) = worker.ask((neutron_api.list_ports_request("id", wanted.values()),))
            if reply.status == 200:
                found = {port.id: port for port in neutron_api.parse_ports(reply.body)}
                text = rules({name: found[own] for name, own in wanted.items() if own in found})
                if text != before:
                    command = ending_with_parent(["nsenter", "-t", switch, "-n", "--", "nft", "-f", "-"])
                    subprocess.run(command, input=text, text=True, check=True, timeout=10)
                    before = text
            time.sleep(EVERY_S)


if __name__ == "__main__":
    main(sys.argv[1:])
