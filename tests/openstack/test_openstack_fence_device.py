"""Test stonith:fence_openstack against a real Neutron and a real Nova with its fake driver.

The parameters are passed on stdin, as the cluster passes them.
"""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.openstack.fence_device_rig import agent, server, stops
from tests.openstack.os_lab import OpenStackLab

pytestmark = [pytest.mark.live, pytest.mark.timeout(900), pytest.mark.filterwarnings("ignore")]


def credentials() -> dict[str, str]:
    from openstack.config import OpenStackConfig

    return dict(OpenStackConfig().get_one(cloud="lab-owner").config["auth"])


def test_fencing_reboot_is_recorded_by_nova_and_leaves_the_port_enabled(cloud: OpenStackLab) -> None:
    own = server(cloud)
    before = stops(cloud, own)
    code, _, said = agent(action="reboot", cloud="lab-owner", plug=own, nodename="b")
    assert code == 0, said
    assert "is off, says Nova" in said
    assert stops(cloud, own) == before + 1
    port = cloud.ports()["node-b"]
    assert port.is_up
    assert "standfast off" not in port.description


def test_off_and_on_actions_change_the_reported_power_status(cloud: OpenStackLab) -> None:
    own = server(cloud)
    assert agent(action="status", cloud="lab-owner", plug=own)[0] == 0
    try:
        assert agent(action="off", cloud="lab-owner", plug=own)[0] == 0
        assert agent(action="status", cloud="lab-owner", plug=own)[0] == 2
        code, listed, _ = agent(action="list-status", cloud="lab-owner")
        assert code == 0
        assert f"{own},node-b,off" in listed
    finally:
        assert agent(action="on", cloud="lab-owner", plug=own)[0] == 0
    assert agent(action="status", cloud="lab-owner", plug=own)[0] == 0


def test_upstream_fence_openstack_parameters_work_against_nova(cloud: OpenStackLab) -> None:
    auth = credentials()
    given = {"login": auth["username"], "passwd": auth["password"], "auth__url": auth["auth_url"]}
    given |= {"project__name": auth["project_name"], "ssl_insecure": "0"}
    assert agent(action="monitor", **given)[0] == 0
    assert agent(action="status", uuid=server(cloud), plug="b", **given)[0] == 0
    code, _, said = agent(action="monitor", **(given | {"passwd": "wr0ng-pass"}))
    assert code == 1
    assert "wr0ng-pass" not in said
    assert said


def test_openrc_file_with_variables_for_other_clients_logs_in(cloud: OpenStackLab, tmp_path: Path) -> None:
    auth = credentials()
    lines = [f"export OS_{name.upper()}='{value}'" for name, value in auth.items()]
    (tmp_path / "rc").write_text("\n".join(["export OS_IMAGE_API_VERSION=2", *lines]))
    assert agent(action="status", openrc=str(tmp_path / "rc"), plug=server(cloud))[0] == 0


def test_forbidden_reboot_is_reported_and_leaves_the_port_enabled(cloud: OpenStackLab) -> None:
    code, _, said = agent(action="reboot", cloud="lab-reader", plug=server(cloud))
    assert code == 1
    assert "Nova refuses the stop" in said
    assert cloud.ports()["node-b"].is_up
    assert agent(action="off", cloud="lab-other", plug=server(cloud))[0] == 1
