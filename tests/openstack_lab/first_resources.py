"""Creates the initial resources of the OpenStack lab: users, the service catalogue, networks, and two servers in each project."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import openstack

PASSWORD = "of no worth"  # the services listen on loopback only
IMAGE_ID = "11111111-1111-4111-8111-111111111111"
ACTIVE_S = 300
"""How long a new server may take to become active. The value allows for a busy machine."""
SERVERS = {"node-a": "172.16.0.11", "node-b": "172.16.0.12"}
PROJECT = "cluster"
USERS = {"services": ("services", ("admin", "service")), "other": ("other", ("member",))}
"""Maps a user name to its project and its roles in that project."""
MEMBERS = {"owner": ("member",), "reader": ("reader",)}
"""Users of each project that has servers, and their roles."""
CATALOGUE = {
    "network": ("neutron", ""),
    "compute": ("nova", "/v2.1"),
    "placement": ("placement", ""),
    "image": ("image", "/v2"),
}
"""Maps a service type to the name of its TCP port and its URL path."""


def own_name(name: str, number: int) -> str:
    """Return the name of a project or user for the project `number`. Project 0 has no suffix."""
    return f"{name}-{number}" if number else name


def clouds_of(number: int, text: str) -> str:
    """Return the clouds.yaml for the project `number`. `text` is the clouds.yaml of project 0."""
    for user in MEMBERS:
        text = text.replace(f"username: {user}\n", f"username: {own_name(user, number)}\n")
    return text.replace(f"project_name: {PROJECT}\n", f"project_name: {own_name(PROJECT, number)}\n")


def make_users_and_catalogue(ports: Mapping[str, int], projects: int) -> None:
    """Create the projects, users and catalogue entries. `ports` maps each service to its TCP port."""
    identity = openstack.connect("lab-admin").identity
    users = {
        own_name(user, number): (own_name(PROJECT, number), granted)
        for number in range(projects)
        for user, granted in MEMBERS.items()
    }
    _make_users(identity, USERS | users)
    for kind, (service, path) in CATALOGUE.items():
        made = identity.create_service(type=kind, name=service)
        url = f"http://127.0.0.1:{ports[service]}{path}"
        for interface in ("public", "internal"):
            identity.create_endpoint(service_id=made.id, interface=interface, region_id="RegionOne", url=url)


def make_networks_and_servers(projects: int) -> None:
    """Create an external network for floating IPs, a flavor, and each project's network and servers."""
    admin = openstack.connect("lab-admin")
    _make_rules_of_default_groups(admin)
    external = admin.network.create_network(name="ext", is_router_external=True)
    admin.network.create_subnet(network_id=external.id, ip_version=4, cidr="203.0.113.0/24", is_dhcp_enabled=False)
    admin.compute.create_flavor(name="lab", ram=64, vcpus=1, disk=1)
    for number in range(projects):
        _make_servers(_as(admin, "owner", number))


def ask_each_service(projects: int) -> None:
    """Warm up the services by logging in as each user and sending a first request.

    A service's first response takes seconds, and exceeds the clients' timeouts on a busy machine.
    """
    admin = openstack.connect("lab-admin")
    openstack.connect("lab-other").authorize()
    for number in range(projects):
        for user in MEMBERS:
            _as(admin, user, number).authorize()
    owner = openstack.connect("lab-owner")
    assert list(owner.network.ports())
    assert len(list(owner.compute.servers())) == len(SERVERS)


def _as(admin: Any, user: str, number: int) -> Any:
    return admin.connect_as(username=own_name(user, number), password=PASSWORD, project_name=own_name(PROJECT, number))


def _make_users(identity: Any, users: Mapping[str, tuple[str, tuple[str, ...]]]) -> None:
    roles = {role.name: role for role in identity.roles()}
    projects = {name: identity.create_project(name=name, domain_id="default") for name in {own for own, _ in users.values()}}
    for name, (project, granted) in users.items():
        user = identity.create_user(name=name, password=PASSWORD, domain_id="default")
        for role in granted:
            identity.assign_project_role_to_user(projects[project], user, roles[role])


def _make_rules_of_default_groups(admin: Any) -> None:
    """Create the rules for default security groups, as Neutron's migrations would.

    They allow all egress, and ingress from members of the same group. A project gets its default group with its first network.
    """
    for version in ("IPv4", "IPv6"):
        given = {"ether_type": version, "used_in_default_sg": True, "used_in_non_default_sg": False}
        admin.network.create_default_security_group_rule(direction="egress", **given | {"used_in_non_default_sg": True})
        admin.network.create_default_security_group_rule(direction="ingress", remote_group_id="PARENT", **given)


def _make_servers(owner: Any) -> None:
    """Create the project's network, its router, and a server for each entry of SERVERS."""
    external, flavor = owner.network.find_network("ext"), owner.compute.find_flavor("lab")
    lan = owner.network.create_network(name="lan")
    subnet = owner.network.create_subnet(network_id=lan.id, ip_version=4, cidr="172.16.0.0/24", is_dhcp_enabled=False)
    router = owner.network.create_router(name="gw", external_gateway_info={"network_id": external.id})
    owner.network.add_interface_to_router(router, subnet_id=subnet.id)
    made = []
    for name, ip in SERVERS.items():
        port = owner.network.create_port(name=f"{name}-eth0", network_id=lan.id, fixed_ips=[{"ip_address": ip}])
        made.append(owner.compute.create_server(name=name, flavor_id=flavor.id, image_id=IMAGE_ID, networks=[{"port": port.id}]))
    for server in made:
        owner.compute.wait_for_server(server, wait=ACTIVE_S, interval=0.5)
