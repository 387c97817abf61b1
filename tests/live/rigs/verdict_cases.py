"""Failures that kept a service down after a failover, for test_live_long_verdict.py.

Each case is a service that works on both hosts until its `drift` happens. A `source` is a public account of that failure. Some
accounts are about a single host, where the failure showed at the next restart. In a cluster, that restart is the failover.
"""

from __future__ import annotations

import datetime
from collections.abc import Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from standfast.lab.lab_network import CLIENT_IP, VIP
from tests.live.rigs.verdict_cluster import DROP_PORT, NGINX, NGINX_PRIMITIVE, ONE, TWO

HAPROXY = """global
  {more}
defaults
  mode http
  timeout connect 1s
  timeout client 5s
  timeout server 5s
frontend shop
  bind :{port}
  http-request return status 200 content-type text/plain string ok
"""
FAR_CLIENT_IP = "10.9.0.1"
"""An address of the client that the hosts reach only through their default route."""
_KEY = ec.generate_private_key(ec.SECP256R1())


@dataclass(frozen=True)
class Service:
    """A resource, with the files and the `setup` command that it needs on both hosts.

    `request` holds the arguments for curl, or "" if the service has no clients. In `crm` and in a case's `drift`, SHARED
    stands for a folder that all hosts see. The client runs in that folder.
    """

    name: str
    crm: str
    request: str = ""
    files: Mapping[str, str] = field(default_factory=dict)
    setup: str = "true"


@dataclass(frozen=True)
class Case:
    """One way to break a service. After `drift` has run on the standby, the verdict or `crm doctor` must report `cause`."""

    service: Service
    drift: str = "true"
    cause: str = ""
    source: str = ""


def certificate(days: int) -> str:
    """Return a self-signed certificate for the failover IP that expires in `days`, followed by its key."""
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, f"shop {days}")])
    end = datetime.datetime.now(datetime.UTC) + datetime.timedelta(days=days)
    builder = x509.CertificateBuilder(name, name, _KEY.public_key(), 1, end - datetime.timedelta(days=90), end)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address(VIP))]), critical=False)
    key = _KEY.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return (builder.sign(_KEY, hashes.SHA256()).public_bytes(serialization.Encoding.PEM) + key).decode()


VALID, EXPIRED = certificate(60), certificate(-1)


def nginx(name: str, listen: int | str, *, top="", server="", crm="", request="", setup="true") -> Service:
    """Return an nginx server. `top` and `server` are further lines of its file, and `crm` is further cluster configuration."""
    text = NGINX.format(name=name, port=listen, more=server)
    text = f"{top}\n" + (text.partition("\n")[2] if top.startswith("pid ") else text)
    primitive = NGINX_PRIMITIVE.format(name=name)
    return Service(name, f"{primitive}{crm}\n", request or f"http://{VIP}:{listen}/", {f"/etc/nginx/{name}.conf": text}, setup)


def tls_nginx(name: str, port: int) -> Service:
    path = f"/etc/ssl/{name}.pem"
    lines = f"ssl_certificate {path}; ssl_certificate_key {path};"
    request = f"--cacert trusted.pem https://{VIP}:{port}/"
    return nginx(name, f"{port} ssl", server=lines, request=request, setup=f"echo '{VALID}' > {path}")


def haproxy(name: str, port: int, more: str = "", setup: str = "true") -> Service:
    """Return an HAProxy under the agent `anything`, which knows nothing about the server and does not validate its file."""
    path = f"/etc/haproxy/{name}.cfg"
    crm = f'primitive {name} anything params binfile=/usr/sbin/haproxy cmdline_options="-db -f {path}" op monitor interval=60s\n'
    return Service(name, crm, f"http://{VIP}:{port}/", {path: HAPROXY.format(more=more, port=port)}, setup)


def debian_haproxy(port: int, backend: str) -> Service:
    """Return an HAProxy under Debian's init script, with the paths of Debian's configuration and one backend server."""
    paths = "stats socket /run/haproxy/admin.sock\n  chroot /var/lib/haproxy\n  user haproxy"
    text = HAPROXY.format(more=paths, port=port) + f"backend app\n  server app {backend}:80\n"
    crm = "primitive balancer lsb:haproxy op monitor interval=60s\n"
    setup = f"echo '172.16.0.77 {backend}' >> /etc/hosts"
    return Service("balancer", crm, f"http://{VIP}:{port}/", {"/etc/haproxy/haproxy.cfg": text}, setup)


def address(name: str, ip: str, more: str = "") -> str:
    return f"primitive {name} IPaddr2 params ip={ip} cidr_netmask=24 {more} op monitor interval=10s\n"


def bind_mount(name: str, directory: str) -> Service:
    parameters = f"device=/srv/{name} directory={directory} fstype=none options=bind force_unmount=false"
    crm = f"primitive {name} Filesystem params {parameters} op monitor interval=60s timeout=40s\n"
    return Service(name, crm, files={"/usr/sbin/modprobe": "#!/bin/sh\n"}, setup=f"mkdir -p /srv/{name} {directory}")


FENCING = Service(
    "power",
    f'primitive power stonith:fence_toy params folder=SHARED password=right pcmk_host_list="{ONE} {TWO}" pcmk_delay_max=1s\n'
    "property stonith-enabled=true\n",
)
CHECKED_ADDRESS = Service(
    "checked",
    address("checked", "172.16.0.103")
    + "primitive web-ok ocf:standfast:check params check=127.0.0.1:8103 op monitor interval=1s\nclone web-oks web-ok\n"
    + "location follow checked rule 100000: web-ok eq 1\n",
    "http://172.16.0.103:8103/",
    {"/etc/nginx/unmanaged.conf": NGINX.format(name="unmanaged", port=8103, more="")},
    "nginx -c /etc/nginx/unmanaged.conf",
)
CLONED_NGINX = nginx(
    "cloned",
    8102,
    crm=f"clone clones cloned\n{address('cloned-ip', '172.16.0.102')}colocation with-server inf: cloned-ip clones",
    request="http://172.16.0.102:8102/",
)
_LISTENER = "setsid python3 -c 'import socket, time; s = socket.create_server((\"\", 8003)); time.sleep(999)' >/dev/null 2>&1 &"
_OWN_AGENT = "/usr/lib/ocf/resource.d/site/Own"
_REMOVE_LIBRARY = (
    "d=$(dirname $(realpath /usr/lib/*/liblua5.[34].so.0 | head -1)); mkdir /run/lab/lib /run/lab/lib-work; "
    "mount -t overlay overlay -o lowerdir=$d,upperdir=/run/lab/lib,workdir=/run/lab/lib-work,userxattr $d; rm $d/liblua5.*"
)

STANDBY_DIFFERS = (
    Case(tls_nginx("no-cert", 8001), "rm /etc/ssl/no-cert.pem", f"/etc/ssl/no-cert.pem is missing on {TWO}"),
    Case(nginx("no-file", 8002), "rm /etc/nginx/no-file.conf", f"/etc/nginx/no-file.conf is missing on {TWO}"),
    Case(nginx("port-taken", 8003), _LISTENER, f"port 8003 is in use on {TWO}"),
    Case(nginx("firewall", 8004), DROP_PORT.format(8004), f"the firewall of {TWO} closes port 8004"),
    Case(
        Service(
            "no-agent",
            "primitive no-agent ocf:site:Own op monitor interval=10s\n",
            setup=f"install -D /usr/lib/ocf/resource.d/heartbeat/Dummy {_OWN_AGENT}",
        ),
        f"rm {_OWN_AGENT}",
        f"ocf:site:Own is not installed on {TWO}",
    ),
    Case(bind_mount("no-device", "/srv/vol"), "rmdir /srv/no-device", f"/srv/no-device is missing on {TWO}"),
    Case(
        Service("nic-name", address("nic-name", "172.16.1.100", "nic=eth1")),
        "ip link set eth1 down; ip link set eth1 name ens4; ip link set ens4 up",
        f"the interface eth1 is missing on {TWO}",
    ),
    Case(
        Service("nic-down", address("nic-down", "172.16.2.100")),
        "ip link set eth2 down",
        f"{TWO} has no interface in the network of 172.16.2.100",
    ),
)

SERVERS_DO_NOT_START = (
    Case(
        nginx("no-user", 8011, top="user shop;", setup="useradd -r -U shop"),
        "userdel shop",
        f"it does not validate on {TWO}",
        "https://github.com/NginxProxyManager/nginx-proxy-manager/issues/398",
    ),
    Case(
        debian_haproxy(8012, "app.invalid"),
        "sed -i /app.invalid/d /etc/hosts",
        f"it does not validate on {TWO}",
        "https://github.com/SUSE/caasp-salt/pull/635",
    ),
    Case(
        haproxy("no-chroot", 8013, "chroot /var/haproxy", "mkdir /var/haproxy"),
        "rmdir /var/haproxy",
        f"/var/haproxy is missing on {TWO}",
        "https://github.com/clearlinux/distribution/issues/1982",
    ),
    Case(
        nginx(
            "binds-early",
            "172.16.0.101:8014",
            crm=address("late-ip", "172.16.0.101") + "group early binds-early late-ip",
            request="http://172.16.0.101:8014/",
            setup="echo 1 > /proc/sys/net/ipv4/ip_nonlocal_bind",
        ),
        "echo 0 > /proc/sys/net/ipv4/ip_nonlocal_bind",
        f"{TWO} lacks the address on which it listens at port 8014",
        "https://nbevans.wordpress.com/2011/03/01/"
        "safely-pairing-haproxy-with-virtual-network-interface-providers-like-keepalived-or-heartbeat/",
    ),
    Case(
        tls_nginx("old-cert", 8015),
        f"echo '{EXPIRED}' > /etc/ssl/old-cert.pem",
        f"the certificate /etc/ssl/old-cert.pem on {TWO} expired on ",
    ),
)

ADDRESS_MOVES_TO_NO_SERVER = (
    Case(
        CLONED_NGINX,
        DROP_PORT.format(8102),
        f"the firewall of {TWO} closes port 8102",
    ),
    Case(
        CHECKED_ADDRESS,
        "kill $(cat /run/unmanaged.pid); until crm_mon -1 | grep -q 8103; do sleep 1; done",
        f"its check web-ok fails on {TWO}",
        "https://github.com/autobase-tech/autobase/issues/270",
    ),
    Case(
        haproxy("no-library", 8021),
        _REMOVE_LIBRARY,
        "/usr/sbin/haproxy lacks the library liblua5.",
        "https://github.com/d2iq-archive/marathon-lb/issues/380",
    ),
)

SERVERS_MAY_FAIL = (
    Case(
        haproxy("no-run-dir", 8031, "stats socket /run/balancer/admin.sock", "mkdir /run/balancer"),
        "rm -r /run/balancer",
        f"the directory /run/balancer is missing on {TWO}",
        "https://github.com/autobase-tech/autobase/issues/8",
    ),
    Case(
        nginx(
            "forbidden",
            8032,
            server="location /page { root /srv/www; }",
            request=f"http://{VIP}:8032/page",
            setup="install -d -m 755 /srv/www; install -m 644 /etc/hostname /srv/www/page",
        ),
        "chmod 700 /srv/www",
        f"/srv/www has owner root:root and mode 700 on {TWO}",
        "https://github.com/hwdsl2/setup-ghost-blog/issues/8",
    ),
    Case(
        nginx("full-disk", 8033, top="pid /srv/small/pid;", setup="mkdir /srv/small; mount -t tmpfs -o size=4m tmpfs /srv/small"),
        "cat /dev/zero > /srv/small/filler || true",
        f"the file system of /srv/small is full or read-only on {TWO}",
        "https://github.com/ClusterLabs/PAF/issues/188",
    ),
    Case(
        Service(
            "ha-vip",
            "",
            f"--interface {FAR_CLIENT_IP} http://{VIP}:8000/",
            setup=f"ip route add default via {CLIENT_IP}",
        ),
        "ip route del default",
        f"{TWO} has no default route",
    ),
)

FORGOTTEN_BAN = Case(
    nginx("banned", 8041),
    f"crm_resource --ban -r banned -N {TWO}",
    "cli-ban-banned",
    "https://lists.clusterlabs.org/pipermail/users/2016-March/018855.html",
)
CLUSTER_STOPPED_ON_STANDBY = Case(
    nginx("web", 80),
    "crm cluster stop",
    "no other host is online",
    "https://openbuildservice.org/2023/02/24/post-mortem/",
)
FENCE_LOGIN_REFUSED = Case(
    nginx("web", 80, crm=FENCING.crm), "echo changed > SHARED/password", f"{TWO} cannot use the fence device power: login refused"
)
EVERYTHING_IN_MAINTENANCE = Case(
    FENCE_LOGIN_REFUSED.service, f"crm node maintenance {ONE}", f"no resource is managed, so the cluster does not fence {ONE}"
)

HEALTHY = (
    nginx("web", f"{VIP}:80", crm="group shop ha-vip web", request=f"http://{VIP}/"),
    tls_nginx("tls", 443),
    debian_haproxy(8051, "app.invalid"),
    bind_mount("disk", "/srv/site"),
    nginx(
        "on-disk",
        8052,
        server="location /page { root /srv/site/www; }",
        crm="group site disk on-disk",
        request=f"http://{VIP}:8052/page",
        setup="install -D -m 644 /etc/hostname /srv/disk/www/page",
    ),
    CLONED_NGINX,
    CHECKED_ADDRESS,
    Service(
        "stateful",
        "primitive stateful ocf:heartbeat:Stateful op monitor interval=10s role=Promoted op monitor interval=11s\n"
        "clone states stateful meta promotable=true\n",
    ),
    FENCING,
)
