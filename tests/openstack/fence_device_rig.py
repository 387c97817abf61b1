"""Calls of fence_openstack against the servers of the OpenStack lab."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from standfast.openstack import neutron_api
from standfast.openstack.openstack_effects import HttpRequest, Service
from tests.openstack.os_lab import PATIENCE_S, OpenStackLab

AGENT = Path(sys.executable).parent / "fence_openstack"


def agent(**parameters: str) -> tuple[int, str, str]:
    lines = "".join(f"{name.replace('__', '-')}={value}\n" for name, value in parameters.items())
    done = subprocess.run([AGENT], input=lines, capture_output=True, text=True, timeout=PATIENCE_S, check=False)
    return done.returncode, done.stdout, done.stderr


def server(cloud: OpenStackLab, name: str = "node-b") -> str:
    return cloud.ports()[name].device


def stops(cloud: OpenStackLab, own: str) -> int:
    body = cloud.owner.call(HttpRequest(Service.COMPUTE, "GET", f"/servers/{own}/os-instance-actions"))
    return sum(item["action"] == "stop" for item in neutron_api.parse_object_list_field(body, "instanceActions"))
