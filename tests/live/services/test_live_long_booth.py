"""Two sites, each a cluster of its own, and an arbitrator: Debian's boothd decides which of them runs a service."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.lab import lab_network
from standfast.lab.lab_network import Host, Lab, path_of_commands, wait_until

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(400)]
EXPIRE_S = 20
# boothd runs as root, because its usual user, hacluster, may not be able to start the Python of these tests.
# If the configuration file names a user, Debian 12's boothd uses the argument of -c as the user name instead.
# So the configuration file must be named after the user.
NAME = "root"
CONF = """\
transport = UDP
port = 9929
authfile = /etc/booth/authkey
site-user = "root"
site-group = "root"
arbitrator-user = "root"
arbitrator-group = "root"
site = {0}
site = {1}
arbitrator = {2}
ticket = "web"
  expire = {expire}
  timeout = 1
  retries = 3
  renewal-freq = 6
  acquire-after = 2
"""
CRM = """\
primitive booth-ip IPaddr2 params ip={address} cidr_netmask=24
primitive booth ocf:pacemaker:booth-site params config=/etc/booth/{name}.conf args="-c {name}" op monitor interval=10s
group site booth-ip booth
primitive shop ocf:pacemaker:Dummy op monitor interval=5s
rsc_ticket shop-needs-web web: shop loss-policy=stop
"""
HANGS_FROM = (6, 9)
AGENT = "/usr/lib/ocf/resource.d/pacemaker/booth-site"
SITES = ("172.16.0.101", "172.16.0.102")


def missing() -> str:
    if not lab_network.is_possible():
        return "hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)"
    if shutil.which("boothd") is None or not Path(AGENT).exists():
        return "boothd and its agent are not installed: apt-get install booth booth-pacemaker"
    return "" if shutil.which("cc") else "no C compiler: apt-get install gcc libc6-dev"


def fit_to_kernel(lab: Lab, hosts: list[Host]) -> None:
    """Preload a netlink workaround into Debian 12's boothd, which would otherwise hang on kernels from HANGS_FROM on."""
    if tuple(int(part) for part in os.uname().release.split(".")[:2]) < HANGS_FROM:
        return
    library, original, called = (lab.folder / name for name in ("netlink_dump_end.so", "debian-boothd", "boothd"))
    source = Path(__file__).with_name("netlink_dump_end.c")
    subprocess.run(["cc", "-shared", "-fPIC", "-o", str(library), str(source), "-ldl"], check=True, timeout=60)
    shutil.copy("/usr/sbin/boothd", original)
    called.write_text(f'#!/bin/sh\nLD_PRELOAD={library} exec {original} "$@"\n')
    called.chmod(0o755)
    for host in hosts:
        host.type(f"mount --bind {called} /usr/sbin/boothd")


@pytest.fixture
def lab() -> Iterator[Lab]:
    if missing():
        pytest.skip(missing())
    with Lab(["site-1", "site-2"], others=("arbitrator",)) as made:
        hosts, arbitrator = [*made.hosts.values(), *made.others.values()], made.others["arbitrator"]
        conf = CONF.format(*SITES, arbitrator.address, expire=EXPIRE_S)
        fit_to_kernel(made, hosts)
        for host in hosts:
            host.path = path_of_commands()
            host.write(f"/etc/booth/{NAME}.conf", conf.encode())
            host.write("/etc/booth/authkey", b"0123456789abcdef0123456789abcdef", 0o600)
            host.type("mkdir -p /run/booth")
        arbitrator.start(["boothd", "daemon", "-S", "-D", "-c", NAME], made.folder / "arbitrator.booth")
        for host, address in zip(made.hosts.values(), SITES, strict=True):
            host.type("crm cluster init --yes")
            host.type("crm configure load update -", stdin=CRM.format(address=address, name=NAME))
        yield made


def is_served(host: Host) -> bool:
    return "running on" in host.type("crm_resource --locate -r shop", check=False)


@pytest.mark.timed
def test_a_ticket_goes_to_the_other_site_when_its_holder_is_cut_off(lab: Lab) -> None:
    one, two = lab.hosts.values()
    wait_until("boothd answers", lambda: "web" in one.type(f"booth client list -c {NAME}", check=False), 30, 0.5)
    assert not is_served(one)
    assert not is_served(two)

    one.type(f"booth client grant -c {NAME} -w -t web -s {SITES[0]}")
    wait_until("the service runs where the ticket is", lambda: is_served(one), 20, 0.2)
    assert not is_served(two)
    said = one.type("crm_ticket -t web -q")
    assert 'granted="true"' in said
    assert "expires=" in said
    assert "owner=" in said

    lab.cut(one.name)
    was_served_at_one = [True]

    def has_begun_at_two() -> bool:
        if is_served(two):
            return True
        was_served_at_one.append(is_served(one))
        return False

    wait_until("the new site serves", has_begun_at_two, 3 * EXPIRE_S, 0.2)
    assert not was_served_at_one[-1], "the old site lets go before the new one begins"

    lab.heal(one.name)
    wait_until(
        "both sites agree", lambda: f"leader: {SITES[1]}" in one.type(f"booth client list -c {NAME}", check=False), 30, 0.5
    )
    assert not is_served(one)
    two.type(f"booth client revoke -c {NAME} -w -t web -s {SITES[1]}")
    wait_until("nobody serves without the ticket", lambda: not is_served(two), 20, 0.2)
