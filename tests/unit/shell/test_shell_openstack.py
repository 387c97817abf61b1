"""Tests of `crm openstack` against an in-memory cloud."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest
from lxml import etree

from standfast.base.report import Refused, error
from standfast.openstack.openstack_effects import HttpFault, HttpReply, HttpRequest
from standfast.shell.hosts.openstack_commands import cib_operations_to_set_property
from standfast.shell.levels.openstack import OpenStackLevel
from tests.sim.world.simulated_neutron import FakeCloud
from tests.unit.shell.shell_rig import SESSION, FakeManager, Shell

VIP, NET = "172.16.0.100", "net-1"
GROUP = {
    "id": "sg",
    "name": "cluster",
    "security_group_rules": [
        {"direction": "ingress", "protocol": protocol, "ethertype": "IPv4", "port_range_min": 5404,
         "port_range_max": 5406, "remote_group_id": "sg"}
        for protocol in ("udp", "6")
    ],
}  # fmt: skip
ALL = ("allowed-address-pairs", "port-security", "standard-attr-revisions", "revision-if-match")


class Worker:
    """A stand-in for the cloud worker process that sends requests directly to the fake cloud."""

    def __init__(self, cloud: FakeCloud) -> None:
        self.cloud = cloud
        self.calls = 0

    def ask(self, batch: tuple[HttpRequest, ...]) -> tuple[HttpReply, ...]:
        self.calls += len(batch)
        return tuple(self.cloud.call(request) for request in batch)

    def __enter__(self) -> Worker:
        return self

    def __exit__(self, *_: object) -> None:
        pass


class OpenStackShellRig:
    """A fake two-node cluster on a fake cloud, with a shell to run `crm openstack`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.cloud = FakeCloud()
        self.cloud.add_subnet(NET, "172.16.0.0/24")
        self.nodes = [self.cloud.add_node(f"test-node-{n}", NET, f"172.16.0.{n}0") for n in (1, 2)]
        for own in self.nodes:
            self.cloud.ports[own]["security_groups"] = ["sg"]
        self.cloud.others = {
            "networks": [{"id": NET, "name": "lan", "project_id": "cluster"}],
            "security-groups": [GROUP],
            "extensions": [{"alias": alias} for alias in ALL],
            "server_groups": [{"policy": "anti-affinity", "members": list(self.cloud.servers)}],
        }
        self.opened: list[str] = []
        monkeypatch.setattr(OpenStackLevel, "open_worker", staticmethod(self.open))
        monkeypatch.delenv("OS_CLOUD", raising=False)
        monkeypatch.delenv("OS_AUTH_URL", raising=False)
        monkeypatch.setenv("COROSYNC_MAIN_CONFIG_FILE", "/nonexistent")
        self.shell = Shell(FakeManager())
        self.shell.file(SESSION, "configure")
        assert self.shell.run("configure", "property", "openstack-cloud=lab")[0]

    def open(self, cloud: str) -> Any:
        self.opened.append(cloud)
        return Worker(self.cloud)

    def run(self, line: str) -> tuple[bool, str, str]:
        return self.shell.run("openstack", *line.split())

    def property(self, name: str) -> str | None:
        found = self.shell.manager.find(f"crm_config/cluster_property_set/nvpair[@name='{name}']")
        return None if found is None else found.get("value")


@pytest.fixture
def rig(monkeypatch: pytest.MonkeyPatch) -> OpenStackShellRig:
    return OpenStackShellRig(monkeypatch)


def test_allow_command_creates_a_port_and_allowed_address_pairs_and_is_idempotent(rig: OpenStackShellRig) -> None:
    good, _, err = rig.run("allow ha-vip")
    assert good
    assert rig.opened == ["lab"]
    assert [rig.cloud.pairs(own) for own in rig.nodes] == [(VIP,), (VIP,)]
    assert "ha-vip (172.16.0.100) has its own port now" in err
    assert f"172.16.0.100 is allowed on port {rig.nodes[1]} of test-node-2" in err
    before = len(rig.cloud.log)
    good, _, err = rig.run("allow ha-vip")
    assert good
    assert err == "INFO: ha-vip (172.16.0.100): already allowed on test-node-1, test-node-2\n"
    assert not [line for line in rig.cloud.log[before:] if not line.startswith("GET")]


SECOND, IPV6 = "172.16.0.120", "2001:db8::9"


@pytest.mark.parametrize("mode", ["pairs", "exclusive"])
@pytest.mark.parametrize("line", [f"allow {IPV6}", f"allow {SECOND}", "allow ha-vip", f"revoke {SECOND}", "allow 10.8.0.0/24"])
def test_allowing_or_revoking_one_address_keeps_the_other_addresses_reserved(
    rig: OpenStackShellRig, line: str, mode: str
) -> None:
    rig.cloud.add_subnet(NET, "2001:db8::/64")
    assert rig.shell.run("configure", "property", f"openstack-mode={mode}")[0]
    assert rig.run(f"allow ha-vip {SECOND}")[0]
    held = rig.cloud.ports[rig.nodes[0]]
    held["description"] = "[standfast has 172.16.0.130]"  # the coordinator assigned this address in exclusive mode
    held["fixed_ips"].append({"subnet_id": rig.cloud.subnets[0]["id"], "ip_address": "172.16.0.130"})
    rig.run(line)

    reserved = {ip["ip_address"] for port in rig.cloud.ports.values() for ip in port["fixed_ips"]}
    assert {VIP, "172.16.0.130"} <= reserved
    if "revoke" not in line:
        assert SECOND in reserved
    if mode == "pairs":
        assert VIP in rig.cloud.pairs(rig.nodes[0])


def test_port_created_before_openstack_cloud_is_set_is_marked_with_the_cluster_id(rig: OpenStackShellRig) -> None:
    assert rig.shell.run("configure", "property", "openstack-cloud=")[0]
    assert rig.run("allow ha-vip --cloud lab")[0]
    mark = rig.property("openstack-id")
    assert mark
    (vip,) = [port for port in rig.cloud.ports.values() if port["device_owner"] == "standfast:vip"]
    assert vip["device_id"].endswith(f"-{mark}"), "a bare name could be that of another cluster, which the coordinator respects"
    good, _, err = rig.run("allow ha-vip --cloud lab")
    assert good
    assert rig.property("openstack-id") == mark
    assert "the cluster will not maintain this until it knows the cloud" in err


def test_allow_records_addresses_in_a_property_and_revoke_removes_them(rig: OpenStackShellRig) -> None:
    assert rig.run("allow 172.16.0.150 10.8.0.9/24")[0]
    assert rig.property("openstack-allow") == "172.16.0.150 10.8.0.0/24"
    assert rig.cloud.pairs(rig.nodes[0]) == ("172.16.0.150", "10.8.0.0/24")
    assert rig.run("revoke 10.8.0.0/24")[0]
    assert rig.property("openstack-allow") == "172.16.0.150"
    assert rig.cloud.pairs(rig.nodes[0]) == ("172.16.0.150",)
    assert rig.run("revoke 172.16.0.150")[0]
    assert rig.property("openstack-allow") is None
    assert len(rig.cloud.ports) == 2, "the port of the address is gone"


def test_status_suggests_revoking_an_allowed_address_that_no_resource_uses(rig: OpenStackShellRig) -> None:
    assert rig.shell.run("configure", "property", "openstack-cloud=")[0]
    assert rig.run("allow 172.16.0.150 10.8.0.0/24 --cloud lab")[0]
    _, out, _ = rig.run("status --cloud lab")
    assert "is left over, no resource has the address (crm openstack revoke 172.16.0.150)" in out


def test_revoke_denied_by_neutron_is_reported_once_per_node_and_not_retried(rig: OpenStackShellRig) -> None:
    assert rig.run("allow 172.16.0.150")[0]
    rig.cloud.forbidden = ("allowed_address_pairs",)
    before = len(rig.cloud.log)
    good, _, err = rig.run("revoke 172.16.0.150")
    assert not good
    assert err.count("172.16.0.150 cannot be removed") == 2
    assert len([line for line in rig.cloud.log[before:] if line.startswith("PUT")]) == 2


def test_revoking_the_address_of_a_configured_resource_needs_force(
    rig: OpenStackShellRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    rig.run("allow ha-vip")
    good, _, err = rig.run("revoke ha-vip")
    assert not good
    assert "the coordinator would put its pairs back" in err
    assert rig.cloud.pairs(rig.nodes[0]) == (VIP,)
    rig.shell.session.options.is_forced = True
    assert rig.run("revoke ha-vip")[0]
    assert rig.cloud.pairs(rig.nodes[0]) == ()


def test_openstack_commands_work_without_a_cluster_if_nodes_are_named(monkeypatch: pytest.MonkeyPatch) -> None:
    rig = OpenStackShellRig(monkeypatch)

    def nobody(timeout_s: float) -> Any:
        raise Refused(error("client.not-running", "the cluster is not running on this node"), exit_code=102)

    rig.shell.session.cluster._connect = nobody
    good, _, err = rig.run("allow 172.16.0.100")
    assert not good
    assert "--nodes" in err
    good, _, err = rig.run("allow 172.16.0.100 --nodes=test-node-1,test-node-2")
    assert not good
    assert "openstack-cloud" in err
    for ip in (VIP, "172.16.0.101"):
        assert rig.run(f"allow {ip} --cloud lab --nodes test-node-1,test-node-2")[0]
    assert rig.run(f"revoke {VIP} --cloud lab --nodes test-node-1,test-node-2")[0]
    assert rig.cloud.pairs(rig.nodes[1]) == ("172.16.0.101",)
    assert len(rig.cloud.ports) == 3, "what was allowed for the other address is left alone"


def test_status_fails_if_the_port_of_a_node_does_not_allow_the_failover_ip(rig: OpenStackShellRig) -> None:
    rig.run("allow ha-vip")
    good, out, _ = rig.run("status")
    assert good
    assert "  * ha-vip (172.16.0.100): held by test-node-1\n" in out or "held by nobody" in out
    assert "allowed on: test-node-1, test-node-2" in out
    assert "security groups: cluster" in out
    rig.cloud.set_pairs(rig.nodes[1])
    good, out, _ = rig.run("status")
    assert not good
    assert "DRIFT: not allowed on test-node-2" in out
    good, out, _ = rig.run("status -o json")
    value = json.loads(out)
    assert value["addresses"][0]["missing_on"] == ["test-node-2"]
    assert value["nodes"][0]["ports"][0]["network_name"] == "lan"


def test_invalid_openstack_arguments_are_refused_before_contacting_the_cloud(rig: OpenStackShellRig) -> None:
    for line, said in (
        ("allow", "no address is specified"),
        ("allow nonsense", "neither a failover IP of this cluster nor an address"),
        ("allow ha-vpi", "did you mean ha-vip?"),
        ("allow ha-vip --colour", "unknown option --colour"),
        ("allow ha-vip --cloud", "--cloud needs a value"),
        ("status now", "usage: status"),
    ):
        good, _, err = rig.run(line)
        assert not good
        assert said in err, line
    assert rig.opened == []


def test_each_kind_of_cloud_connection_error_is_reported_with_its_own_remedy(rig: OpenStackShellRig) -> None:
    for detail, remedy in (
        ("certificate has expired", "renewed"),
        ("certificate is not yet valid", "clock"),
        ("IP address mismatch, certificate is not valid for '10.0.0.1'", "auth_url"),
        ("unable to get local issuer certificate", "cacert: FILE"),
    ):
        rig.cloud.inject(lambda _request, detail=detail: HttpReply(fault=HttpFault.TLS, detail=detail))  # type: ignore[misc]
        good, _, err = rig.run("allow ha-vip")
        assert not good
        assert detail in err
        assert remedy in err
    for _ in ("compute", "network"):
        rig.cloud.inject(lambda _request: HttpReply(fault=HttpFault.NO_ENDPOINT, detail="the catalogue has no endpoint"))
    assert "region_name" in rig.run("status")[2]
    rig.cloud.inject(lambda _request: HttpReply(fault=HttpFault.CREDENTIALS, detail="Unauthorized"))
    good, _, err = rig.run("status")
    assert not good
    assert "does not accept the credentials" in err


# ---- doctor -------------------------------------------------------------------------------------------------------------


def codes(rig: OpenStackShellRig, words: str = "doctor -o json") -> list[str]:
    return [finding["code"] for finding in json.loads(rig.run(words)[1])["findings"]]


def test_doctor_reports_nothing_for_a_correctly_configured_cloud(rig: OpenStackShellRig) -> None:
    rig.run("allow ha-vip")
    good, _, err = rig.run("doctor")
    assert good
    assert err == "INFO: nothing is wrong on OpenStack's side\n"


@pytest.mark.parametrize(
    ("owner", "device", "microversion", "named"),
    [
        ("network:distributed", "ovnmeta-net-1", "2.95", "driver OVN, release 2023.1 or 2023.2"),
        ("network:dhcp", "ovnmeta-net-1", "2.87", "driver OVN, release Ussuri or Victoria"),
        ("network:dhcp", "dhcp1234", "2.100", "driver OVS, release 2025.1 or 2025.2"),
        ("compute:nova", "another", "", "driver unknown, release unknown"),
    ],
)
def test_doctor_prints_the_network_driver_and_settings_of_the_cloud(
    rig: OpenStackShellRig, owner: str, device: str, microversion: str, named: str
) -> None:
    rig.cloud.add_port(NET, "172.16.0.2", device, owner)
    rig.cloud.microversion = microversion
    out = rig.run("doctor")[1]
    assert out.startswith(f"Cloud lab: {named}, port security on, DHCP off\n")
    assert ("Without fencing or a third vote" in out) == ("OVS" not in named)


def test_doctor_explains_that_ovs_with_distributed_routers_answers_arp_on_each_hypervisor(rig: OpenStackShellRig) -> None:
    rig.cloud.add_port(NET, "172.16.0.1", "router", "network:router_interface_distributed")
    kind = json.loads(rig.run("doctor -o json")[1])["cloud"]
    assert kind["driver"] == "OVS"
    assert "answers ARP on each hypervisor" in kind["consequences"][0]
    assert "third vote" in kind["consequences"][0]


def test_doctor_says_that_exclusive_mode_uses_address_pairs_if_dhcp_is_on(rig: OpenStackShellRig) -> None:
    rig.cloud.subnets[0]["enable_dhcp"] = True
    assert rig.shell.run("configure", "property", "openstack-mode=exclusive")[0]
    kind = json.loads(rig.run("doctor -o json")[1])["cloud"]
    assert kind["dhcp"] == "on"
    assert "as a pair, not as a fixed IP" in kind["consequences"][-1]


def test_doctor_reports_but_does_not_change_a_manually_created_port_under_ovn(rig: OpenStackShellRig) -> None:
    rig.cloud.add_port(NET, "172.16.0.2", owner="network:distributed")
    by_hand = rig.cloud.add_port(NET, VIP, owner="")
    for own in rig.nodes:
        rig.cloud.ports[own]["port_security_enabled"] = False
    rig.run("allow ha-vip")
    good, _, err = rig.run("doctor --fix")
    assert not good
    assert f"openstack port set --disable --no-security-group --disable-port-security {by_hand}" in err
    assert rig.cloud.ports[by_hand]["port_security_enabled"]


def test_doctor_fix_adds_missing_ports_and_address_pairs(rig: OpenStackShellRig) -> None:
    assert codes(rig) == ["openstack.missing", "openstack.missing", "openstack.no-own-port"]
    good, _, err = rig.run("doctor --fix")
    assert good
    assert "is allowed on port" in err
    assert "nothing is wrong" in err


def test_doctor_warns_if_the_failover_ip_is_inside_an_allocation_pool(rig: OpenStackShellRig) -> None:
    rig.cloud.subnets[0]["allocation_pools"] = [{"start": "172.16.0.2", "end": "172.16.0.254"}]
    assert "openstack.pool" in codes(rig)


def test_doctor_reports_each_missing_neutron_extension(rig: OpenStackShellRig) -> None:
    rig.run("allow ha-vip")
    rig.cloud.others["extensions"] = [{"alias": "port-security"}]
    assert codes(rig) == ["openstack.extension"] * 3


def test_doctor_passes_if_port_security_is_off(rig: OpenStackShellRig) -> None:
    for own in rig.nodes:
        rig.cloud.ports[own]["port_security_enabled"] = False
    rig.run("allow ha-vip")
    assert codes(rig) == ["openstack.port-security-off"] * 2
    good, _, err = rig.run("doctor")
    assert good
    assert "409" in err


def test_doctor_reports_unusable_allowed_address_pair_lists(rig: OpenStackShellRig) -> None:
    rig.cloud.set_pairs(rig.nodes[0], *(f"10.0.0.{n}" for n in range(10)))
    rig.cloud.set_pairs(rig.nodes[1], "172.16.0.0/24")
    found = codes(rig)
    assert "openstack.full" in found
    assert found.count("openstack.missing") == 1, "of the other port; that of the full one is no remedy"
    assert "openstack.pair-is-network" not in found, "where it is not OVN, a network does as well"
    rig.cloud.add_port(NET, "172.16.0.2", owner="network:distributed")
    found = codes(rig)
    assert "openstack.pair-is-network" in found


def test_doctor_fails_if_another_server_owns_the_failover_ip(rig: OpenStackShellRig) -> None:
    rig.cloud.add_port(NET, VIP, "other-vm")
    good, _, err = rig.run("doctor")
    assert not good
    assert "is in use elsewhere" in err
    assert "other-vm" in err


def test_doctor_reports_a_server_outside_the_cluster_whose_port_allows_the_failover_ip(rig: OpenStackShellRig) -> None:
    rig.run("allow ha-vip")
    stranger = rig.cloud.add_port(NET, "172.16.0.77", "third-vm")
    rig.cloud.set_pairs(stranger, VIP)
    assert codes(rig) == ["openstack.stranger"]


def test_allow_fails_if_the_credentials_cannot_see_the_nodes_ports(rig: OpenStackShellRig) -> None:
    for own in rig.nodes:
        del rig.cloud.ports[own]
    rig.cloud.servers.clear()
    good, _, err = rig.run("allow ha-vip")
    assert not good
    assert "no port of test-node-1, test-node-2 is visible" in err
    assert "see no such server" in err


def test_address_owned_by_another_port_is_refused_and_reported_once(rig: OpenStackShellRig) -> None:
    rig.run("allow ha-vip")
    rig.cloud.add_port(NET, "172.16.0.109", "somebody")
    assert not rig.run("allow 172.16.0.109")[0]
    assert codes(rig) == ["openstack.used"]


def test_doctor_finds_and_fixes_a_security_group_that_blocks_cluster_traffic(rig: OpenStackShellRig) -> None:
    rig.run("allow ha-vip")
    rig.cloud.others["security-groups"] = [{**GROUP, "security_group_rules": []}]
    good, _, err = rig.run("doctor")
    assert not good
    assert "UDP port 5405" in err
    assert "--remote-group sg sg" in err
    made: list[HttpRequest] = []
    original = rig.cloud.carry_out

    def rules(request: HttpRequest) -> HttpReply:
        if request.path.endswith("security-group-rules"):
            made.append(request)
            rig.cloud.others["security-groups"] = [GROUP]
            return HttpReply(201, {"security_group_rule": {}})
        return original(request)

    rig.cloud.carry_out = rules  # type: ignore[method-assign]
    assert rig.run("doctor --fix")[0]
    assert [each.body["security_group_rule"]["protocol"] for each in made] == ["udp", "tcp"], "each rule serves both nodes"


def test_a_closed_tcp_port_is_an_error_once_files_are_declared(rig: OpenStackShellRig) -> None:
    rig.run("allow ha-vip")
    rig.cloud.others["security-groups"] = [{**GROUP, "security_group_rules": GROUP["security_group_rules"][:1]}]
    good, _, err = rig.run("doctor")
    assert (good, "--protocol tcp --dst-port 5405" in err) == (True, True)
    template = etree.SubElement(rig.shell.manager.find("resources"), "template", id="site", provider="standfast", type="files")
    template.set("class", "ocf")
    etree.SubElement(etree.SubElement(template, "instance_attributes", id="i"), "nvpair", id="p", name="path", value="/srv/site")
    good, _, err = rig.run("doctor")
    assert (good, "the declared files are not copied" in err) == (False, True)


@pytest.mark.parametrize(("addresses", "is_admitted"), [(["172.16.0.0/24"], True), (["192.0.2.0/24", "2001:db8::/32"], False)])
def test_rule_with_an_address_group_admits_only_the_addresses_in_it(
    rig: OpenStackShellRig, addresses: list[str], is_admitted: bool
) -> None:
    rig.run("allow ha-vip")
    rule = {"direction": "ingress", "ethertype": "IPv4", "protocol": None, "remote_address_group_id": "office"}
    rig.cloud.others["security-groups"] = [{**GROUP, "security_group_rules": [rule]}]
    rig.cloud.others["address-groups"] = [{"id": "office", "addresses": addresses}]
    good, _, err = rig.run("doctor")
    assert (good, "UDP port 5405" in err) == (is_admitted, not is_admitted)


def test_doctor_detects_missing_permissions_without_changing_ports(rig: OpenStackShellRig) -> None:
    rig.run("allow ha-vip")
    revision = [rig.cloud.ports[own]["revision_number"] for own in rig.nodes]
    rig.run("doctor")
    assert [rig.cloud.ports[own]["revision_number"] for own in rig.nodes] == revision
    rig.cloud.forbidden = ("allowed_address_pairs",)
    good, _, err = rig.run("doctor")
    assert not good
    assert "update_port:allowed_address_pairs" in err
    assert "policy.yaml" in err


def test_doctor_warns_if_the_network_belongs_to_another_project(rig: OpenStackShellRig) -> None:
    rig.run("allow ha-vip")
    rig.cloud.others["networks"][0]["project_id"] = "provider"
    assert codes(rig) == ["openstack.shared-network"]


def test_doctor_warns_if_a_floating_ip_would_not_follow_the_failover_ip(rig: OpenStackShellRig) -> None:
    rig.run("allow ha-vip")
    rig.cloud.others["floatingips"] = [
        {"id": "f", "floating_ip_address": "203.0.113.9", "port_id": rig.nodes[0], "fixed_ip_address": "172.16.0.10"}
    ]
    assert codes(rig) == ["openstack.floating-ip"]
    assert "openstack floating ip set --port" in rig.run("doctor")[2]


def test_doctor_gives_only_one_finding_for_floating_ips_attached_to_several_nodes(rig: OpenStackShellRig) -> None:
    rig.cloud.add_subnet(NET, "2001:db8::/64")
    assert rig.shell.run("configure", "primitive", "six", "IPaddr2", "params", "ip=2001:db8::9")[0]
    rig.run("allow six ha-vip")
    for number, own in enumerate(rig.nodes):
        rig.cloud.add_floating_ip(f"203.0.113.{number}", own, f"172.16.0.{number + 1}0")
    assert codes(rig) == ["openstack.floating-ip"]
    is_good, _, err = rig.run("doctor")
    assert is_good, "nothing is wrong where the nodes are reached by floating IPs"
    assert f"--fixed-ip-address {VIP} 203.0.113.0" in err


def test_doctor_reports_an_exhausted_port_quota_without_suggesting_the_allow_command(rig: OpenStackShellRig) -> None:
    rig.cloud.ports_max = 2
    is_good, _, err = rig.run("allow ha-vip")
    assert not is_good
    assert "is allowed, but nothing reserves it" in err
    assert [rig.cloud.pairs(own) for own in rig.nodes] == [(VIP,), (VIP,)]
    _, _, err = rig.run("doctor")
    assert "quota of ports is used up" in err
    assert "crm openstack allow" not in err


def test_doctor_checks_addresses_of_other_agents_and_unmanaged_addresses(
    rig: OpenStackShellRig, monkeypatch: pytest.MonkeyPatch
) -> None:
    rig.run("allow ha-vip")
    rig.shell.session.options.is_forced = True  # the agent need not be installed here
    assert rig.shell.run("configure", "primitive", "old", "ocf:heartbeat:IPaddr", "params", "ip=172.16.0.150")[0]
    assert "old (172.16.0.150) is not allowed on port" in rig.run("doctor")[2]
    rig.run("allow old")
    here = ("172.16.0.10", "172.16.0.150", "172.16.0.160", "172.17.0.1")
    monkeypatch.setattr("standfast.shell.hosts.openstack_commands.own_addresses", lambda: here)
    assert codes(rig) == ["openstack.dropped"]
    assert "172.16.0.160 is up on this host, but unreachable" in rig.run("doctor")[2]


def test_allowing_a_very_large_network_needs_force(rig: OpenStackShellRig) -> None:
    for line in ("allow 0.0.0.0/0", "allow ha-vip ::/0", "allow 0.0.0.0/1"):
        is_good, _, err = rig.run(line)
        assert not is_good
        assert "any address" in err
    assert rig.opened == []
    rig.shell.session.options.is_forced = True
    assert rig.run("allow 0.0.0.0/0")[0]


@pytest.mark.parametrize("address", ["0.0.0.0", "::", "127.0.0.1", "224.0.0.18", "ff02::/16", "169.254.169.254", "fe80::/64"])
def test_allow_command_refuses_an_address_that_no_host_may_send_from(rig: OpenStackShellRig, address: str) -> None:
    is_good, _, err = rig.run(f"allow {address}")
    assert not is_good
    assert f"{address} is not a valid source address" in err
    assert rig.opened == []
    assert rig.property("openstack-allow") is None


@pytest.mark.parametrize("network", ["172.16.0.0/24", "172.16.0.9/24", "172.16.0.0/16", "172.0.0.0/8", "172.16.0.0/28"])
def test_allowing_the_whole_cluster_subnet_needs_force(rig: OpenStackShellRig, network: str) -> None:
    is_good, _, err = rig.run(f"allow {network}")
    assert not is_good
    assert "includes the nodes' own subnet 172.16.0.0/24: each node could answer for every neighbour" in err
    assert "crm -F openstack allow" in err
    assert [rig.cloud.pairs(node) for node in rig.nodes] == [(), ()]
    assert rig.property("openstack-allow") is None
    rig.shell.session.options.is_forced = True
    assert rig.run(f"allow {network}")[0]


@pytest.mark.parametrize(
    ("network", "relation"), [("172.16.0.0/16", "takes in"), ("172.16.0.96/28", "is a part of"), ("10.0.0.0/24", "")]
)
def test_doctor_warns_if_an_allowed_network_overlaps_the_cluster_subnet(
    rig: OpenStackShellRig, network: str, relation: str
) -> None:
    assert rig.shell.run("configure", "property", f"openstack-allow={network}")[0]
    _, out, err = rig.run("doctor")
    wanted = f"openstack-allow has {network}, which {relation} the nodes' own subnet 172.16.0.0/24"
    assert (wanted in out + err) == bool(relation)
    assert ("the nodes' own subnet" in out + err) == bool(relation)


def test_allowing_an_unused_range_of_the_cluster_subnet_succeeds_with_a_warning(rig: OpenStackShellRig) -> None:
    is_good, _, err = rig.run("allow 172.16.0.96/28")
    assert is_good
    assert "WARNING: 172.16.0.96/28 is a part of the nodes' own subnet 172.16.0.0/24" in err
    assert rig.property("openstack-allow") == "172.16.0.96/28"


def test_status_fails_if_a_port_of_another_project_has_the_failover_ip(rig: OpenStackShellRig) -> None:
    rig.cloud.add_port(NET, VIP, owner="", project_id="neighbours")
    is_good, out, err = rig.run("status")
    assert not is_good
    assert "own port: none" in out
    assert "project neighbours" in err


@pytest.mark.parametrize(
    ("answer", "helps"),
    [
        (HttpReply(fault=HttpFault.TIMEOUT, detail="ReadTimeout"), "fix: openstack server list, with the same credentials"),
        (HttpReply(fault=HttpFault.NO_ENDPOINT, detail="no compute endpoint"), "region_name"),
        (HttpReply(fault=HttpFault.TLS, detail="unable to get local issuer certificate"), "cacert: FILE"),
        (HttpReply(401, {"error": {"message": "not you"}}), "with access rules"),
        (HttpReply(403, {"forbidden": {"message": "not you"}}), "with access rules"),
    ],
)
def test_failed_nova_queries_are_reported_once_with_a_remedy(rig: OpenStackShellRig, answer: HttpReply, helps: str) -> None:
    rig.run("allow ha-vip")
    original = rig.cloud.carry_out

    def silent(request: HttpRequest) -> HttpReply:
        if not request.path.startswith(("/servers/", "/os-server-groups")):
            return original(request)
        return replace(answer, detail=f"{answer.detail} for {request.path}")

    rig.cloud.carry_out = silent  # type: ignore[method-assign]
    assert codes(rig) == ["openstack.unread"]
    _, _, err = rig.run("doctor")
    assert helps in err
    assert ("access rules" in err) == (answer.fault is None)


def test_doctor_warns_of_missing_anti_affinity_and_a_shared_hypervisor(rig: OpenStackShellRig) -> None:
    rig.run("allow ha-vip")
    rig.cloud.others["server_groups"] = []
    assert codes(rig) == ["openstack.anti-affinity"]
    original = rig.cloud.carry_out

    def together(request: HttpRequest) -> HttpReply:
        reply = original(request)
        if request.path.startswith("/servers/"):
            assert reply.body is not None
            reply.body["server"]["hostId"] = "one"
        return reply

    rig.cloud.carry_out = together  # type: ignore[method-assign]
    assert codes(rig) == ["openstack.same-host", "openstack.anti-affinity"]


def test_doctor_fix_sets_openstack_dvr_for_a_distributed_router(rig: OpenStackShellRig) -> None:
    rig.run("allow ha-vip")
    rig.cloud.add_port(NET, "172.16.0.1", owner="network:router_interface_distributed")
    assert codes(rig) == ["openstack.dvr"]
    assert rig.run("doctor --fix")[0]
    assert rig.property("openstack-dvr") == "true"


def test_cib_operations_for_a_property_escape_quotes_and_skip_a_needless_deletion(rig: OpenStackShellRig) -> None:
    root = rig.shell.manager.tree()
    (change,) = cib_operations_to_set_property(root, "openstack-cloud", 'a"b')
    assert 'value="a&quot;b"' in str(change["xml"]) or "value='a\"b'" in str(change["xml"])
    assert cib_operations_to_set_property(root, "openstack-allow", "") == []


def test_a_property_that_is_set_twice_is_changed_in_both_places() -> None:
    """Both values must change, because the scores of their property sets decide which value takes effect."""
    pair = '<nvpair id="{0}1" name="openstack-dvr" value="auto"/>'
    sets = "".join(f'<cluster_property_set id="{name}">{pair.format(name)}</cluster_property_set>' for name in "ab")
    root = etree.fromstring(f"<cib><configuration><crm_config>{sets}</crm_config></configuration></cib>")
    assert [
        etree.fromstring(str(change["xml"]))[0].get("id")
        for change in cib_operations_to_set_property(root, "openstack-dvr", "true")
    ] == [
        "a1",
        "b1",
    ]


def test_port_creation_denied_by_neutron_is_not_retried_and_the_error_names_the_policy(rig: OpenStackShellRig) -> None:
    rig.cloud.forbidden = ("POST",)
    is_good, out, errors = rig.run("allow ha-vip")
    said = out + errors
    assert not is_good
    assert "create_port:fixed_ips:ip_address" in said
    assert "ports keep changing" not in said
    assert len([line for line in rig.cloud.log if line.startswith("POST")]) == 1
