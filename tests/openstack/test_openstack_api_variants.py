"""Test API variants of other clouds: paginated lists, an old Nova, URL prefixes, and credentials with access rules."""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

import openstack
from standfast.openstack import neutron_api
from standfast.openstack.cloud_reports import CloudCache
from standfast.openstack.openstack_effects import HttpRequest, OpenStackObject, Service
from standfast.openstack.wanted_addresses import AddressAllowMode, DesiredAddress
from standfast.runtime import cloud_worker
from tests.openstack.fence_device_rig import agent, server, stops
from tests.openstack.foreign_ports import HA, make_port
from tests.openstack.os_lab import NODES, PATIENCE_S, VIP, OpenStackLab, Session, go
from tests.sim.world.simulated_neutron import ACCESS_RULES

pytestmark = [pytest.mark.live, pytest.mark.timeout(900), pytest.mark.filterwarnings("ignore")]
PAGE = 10
"""pagination_max_limit in the lab's neutron.conf."""
PATHS = {"plain": ("", "/v2.1"), "prefix": ("/networking", "/compute/v2.1/{project}")}
"""The URL paths of the Neutron and Nova endpoints, for each variant."""


def test_server_that_already_uses_the_failover_ip_is_found_on_the_last_page_of_the_port_list(cloud: OpenStackLab) -> None:
    network = next(iter(cloud.ports().values())).network
    with contextlib.ExitStack() as ends:
        others = [
            make_port(cloud.owner, f"172.16.0.{200 + number}", network_id=network, device_id=f"server-{number}")
            for number in range(PAGE + 1)
        ]
        for port in others:
            ends.callback(cloud.owner.call, HttpRequest(Service.NETWORK, "DELETE", f"{neutron_api.PORTS_PATH}/{port.id}"))
        last = max(others, key=lambda port: port.id)
        cloud.set_pairs(last, VIP)
        first_page = openstack.connect("lab-owner").network.get("/ports", params={"network_id": network}).json()["ports"]
        assert last.id not in [port["id"] for port in first_page]

        (trouble,) = go(cloud.owner, cloud.desired(HA)).troubles
        assert trouble.report.code == "openstack.used"
        assert last.id in trouble.report.why
        assert not any(port.has_address_pair_for(VIP) for port in cloud.ports().values())


@contextlib.contextmanager
def variant(folder: Path, paths: tuple[str, str], rules: list[OpenStackObject]) -> Iterator[str]:
    """Yield the name of a cloud that has these endpoint paths and an application credential with these access rules."""
    owner, base = openstack.connect("lab-owner"), int(os.environ["OPENSTACK_BASE_PORT"])
    made = owner.identity.create_application_credential(owner.current_user_id, name="standfast", access_rules=rules)
    auth = {"application_credential_id": made.id, "application_credential_secret": made.secret}
    entry = {
        "auth_type": "v3applicationcredential",
        "auth": auth | {"auth_url": f"http://127.0.0.1:{base}/v3"},
        "network_endpoint_override": f"http://127.0.0.1:{base + 1}{paths[0]}",
        "compute_endpoint_override": f"http://127.0.0.1:{base + 2}{paths[1].format(project=owner.current_project_id)}",
    }
    (folder / "clouds.yaml").write_text(json.dumps({"clouds": {"variant": entry}}))
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("OS_CLIENT_CONFIG_FILE", str(folder / "clouds.yaml"))
            patch.setenv("OS_CLOUD", "variant")
            yield "variant"
    finally:
        owner.identity.delete_application_credential(owner.current_user_id, made)


def crm_openstack(*words: str) -> OpenStackObject:
    argv = [str(Path(sys.executable).parent / "crm"), "openstack", *words, "--nodes", ",".join(NODES), "-o", "json"]
    done = subprocess.run(argv, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    assert done.stdout, done.stderr
    return dict(json.loads(done.stdout))


def test_fencing_works_with_the_nova_api_of_openstack_pike(
    cloud: OpenStackLab, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    own = server(cloud)
    before = stops(cloud, own)
    with variant(tmp_path, ("", "/pike/v2.1"), ACCESS_RULES) as name:
        code, _, said = agent(action="reboot", cloud=name, plug=own)
        assert code == 0, said
        assert stops(cloud, own) == before + 1

        session, actions = Session(name), f"/servers/{own}/os-instance-actions"
        latest = session.call(HttpRequest(Service.COMPUTE, "GET", actions))["instanceActions"][0]["request_id"]
        assert session.call(HttpRequest(Service.COMPUTE, "GET", f"{actions}/{latest}"))["instanceAction"]["events"]
        monkeypatch.setattr(cloud_worker, "COMPUTE_MICROVERSION", "2.54")
        assert session.ask((HttpRequest(Service.COMPUTE, "GET", actions),))[0].status == 406, "this Nova is that old"


@pytest.mark.parametrize("paths", PATHS.values(), ids=PATHS)
def test_documented_keystone_access_rules_permit_the_openstack_commands_and_fencing(
    cloud: OpenStackLab, tmp_path: Path, paths: tuple[str, str]
) -> None:
    own = server(cloud)
    with variant(tmp_path, paths, ACCESS_RULES) as name:
        assert crm_openstack("allow", VIP)["troubles"] == []
        assert all(port.has_address_pair_for(VIP) for port in cloud.ports().values())
        said = crm_openstack("doctor")
        assert {finding["code"] for finding in said["findings"]} == {"openstack.same-host", "openstack.anti-affinity"}
        assert said["cloud"]["release"].startswith("20")
        assert crm_openstack("revoke", VIP)["troubles"] == []
        assert cloud.vip() is None
        code, _, complaint = agent(action="reboot", cloud=name, plug=own)
        assert code == 0, complaint

        session = Session(name)
        permitted = (
            HttpRequest(Service.COMPUTE, "GET", "/servers/detail"),
            HttpRequest(Service.COMPUTE, "GET", f"/servers/{own}/os-instance-actions"),
            HttpRequest(Service.COMPUTE, "GET", f"/servers/{own}/os-instance-actions/req-none"),
            HttpRequest(Service.NETWORK, "POST", "/v2.0/security-group-rules", body={}),
        )
        assert [reply.status for reply in session.ask(permitted)] == [200, 200, 404, 400]
        unlisted = (HttpRequest(Service.COMPUTE, "GET", "/flavors"), HttpRequest(Service.NETWORK, "DELETE", "/v2.0/networks/x"))
        assert [reply.status for reply in session.ask(unlisted)] == [401, 401]


def test_documented_keystone_access_rules_permit_moving_a_floating_ip(cloud: OpenStackLab, tmp_path: Path) -> None:
    go(cloud.owner, cloud.desired(HA))
    vip, network = cloud.vip(), openstack.connect("lab-owner").network
    assert vip is not None
    floating = network.create_ip(floating_network_id=network.find_network("ext").id, port_id=vip.id)
    try:
        with variant(tmp_path, PATHS["prefix"], ACCESS_RULES) as name:
            session, memory = Session(name), CloudCache()
            for _ in range(3):
                go(
                    session,
                    cloud.desired(DesiredAddress(VIP, "ha-vip", holder="node-b"), mode=AddressAllowMode.EXCLUSIVE),
                    memory,
                )
        assert network.get_ip(floating.id).port_id == cloud.ports()["node-b"].id
    finally:
        network.delete_ip(floating)


def test_keystone_access_rule_for_a_plain_path_fails_if_the_api_url_has_a_prefix(tmp_path: Path) -> None:
    """This is why the paths in the manual's access rules begin with `/**`."""
    rules = [{"service": "network", "method": "GET", "path": "/v2.0/ports"}]
    for paths, status in ((PATHS["plain"], 200), (PATHS["prefix"], 401)):
        with variant(tmp_path, paths, rules) as name:
            assert Session(name).ask((neutron_api.list_neutron_collection_request("ports"),))[0].status == status
