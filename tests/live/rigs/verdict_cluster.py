"""Two hosts whose agents and files can differ. Tests read the predicted failover result, and then really fail a host."""

from __future__ import annotations

import json
import re
import sys
from typing import Any

from standfast.lab.lab_network import VIP, Host, Lab, wait_until

ONE, TWO = "test-node-1", "test-node-2"
AT_HOME = f"location home /.*/ 5000: {ONE}\n"
OWN_PROGRAMS = (
    "for d in sbin lib/ocf/resource.d; do u=/run/lab/u-$(basename $d); mkdir -p $u $u-w; "
    "mount -t overlay overlay -o lowerdir=/usr/$d,upperdir=$u,workdir=$u-w,userxattr /usr/$d; done"
)
NGINX = """pid /run/{name}.pid;
error_log /var/log/{name}.log;
events {{}}
http {{
  access_log off;
  server {{
    listen {port};
    {more}
    location / {{ return 200 "$hostname\\n"; }}
  }}
}}
"""
FETCH = """
import socket, sys
with socket.create_connection((sys.argv[1], int(sys.argv[2])), 1) as line:
    line.sendall(b"GET / HTTP/1.0\\r\\n\\r\\n")
    print(line.makefile().read().split()[-1])
"""
DROP_PORT = (
    "nft add table inet f; nft add chain inet f i '{{ type filter hook input priority 0; }}'; "
    "nft add rule inet f i iifname eth0 tcp dport {} drop"
)
NGINX_PRIMITIVE = (
    "primitive {name} ocf:heartbeat:nginx params configfile=/etc/nginx/{name}.conf "
    "op monitor interval=10s timeout=30s op start timeout=40s op stop timeout=60s\n"
)
FENCE_AGENT = """#!/bin/sh
test "$1" = -o && action=$2
test -n "$action" || while IFS='=' read -r name value; do
  case $name in action) action=$value;; plug) plug=$value;; password) password=$value;; folder) folder=$value;; esac
done
test "$action" = metadata && { echo '<resource-agent name="fence_toy"><parameters><parameter name="plug"/>
<parameter name="folder"/><parameter name="password"/></parameters><actions><action name="on"/><action name="off"/>
<action name="reboot"/><action name="status"/><action name="monitor"/></actions></resource-agent>'; exit 0; }
test "$password" = "$(cat $folder/password)" || { echo "login refused" >&2; exit 1; }
case $action in status) test -e "$folder/$plug.off" && exit 2;; off|reboot) touch "$folder/$plug.off";; esac
exit 0
"""
"""A power switch with a password. It only records its state, because the tests cut the power themselves."""


def forecast(host: Host) -> dict[str, Any]:
    """Run the readiness tests on all nodes, and return the verdict that follows."""
    tested = json.loads(host.type("crm -o json cluster readiness", check=False))
    assert tested["not_answered"] == []
    return json.loads(host.type("crm what-if all -o json"))


def wait_for_first_proof(host: Host) -> None:
    """Wait until the node has simulated its cluster layer. Before that, `crm what-if all` knows neither times nor links."""
    verdict = r"Any one node can fail|Unproven: |If \S+ fails, "
    wait_until("crm status has a verdict", lambda: re.search(verdict, host.type("crm status")), 240, 5)


def doctor_causes(host: Host) -> dict[str, str]:
    """Return the causes that `crm doctor` names, by resource."""
    found: dict[str, str] = {}
    for problem in json.loads(host.type("crm doctor -o json", check=False))["problems"]:
        for each in problem["findings"]:
            found[each["resource"]] = found.get(each["resource"], "") + each["why"] + "\n"
    return found


class VerdictCluster:
    """A cluster of two hosts: `one` runs every resource, and `two` is the standby."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.one, self.two = lab.hosts.values()
        for host in lab.hosts.values():
            host.run(["sh", "-c", OWN_PROGRAMS])

    def create(self, options: str = f"--vip {VIP}/24 -i eth0") -> None:
        token = self.one.type(f"crm cluster init {options} --yes").split()[-1]
        self.two.type("crm cluster join", stdin=token + "\n")
        wait_until("both are online", lambda: f"Online: [ {self.one.name} {self.two.name} ]" in self.one.type("crm_mon -1"), 60)

    def configure(self, text: str) -> None:
        self.one.write("/tmp/more.crm", text.encode())
        self.one.type("crm -F configure load update /tmp/more.crm; crm_resource --wait --timeout 60s || ! crm status")

    def nginx(self, name: str, port: int | str, more: str = "") -> str:
        """Write the server's configuration file on both hosts, and return its primitive."""
        for host in self.lab.hosts.values():
            host.write(f"/etc/nginx/{name}.conf", NGINX.format(name=name, port=port, more=more).encode())
        return NGINX_PRIMITIVE.format(name=name)

    def forecast(self) -> dict[str, Any]:
        return forecast(self.two)

    def run_everything_on_standby_once(self) -> None:
        """Run every resource on the standby once, which the verdict needs as evidence.

        This is quicker than a drill, which moves one service at a time.
        """
        wait = "crm_resource --wait --timeout 50s"
        self.one.type(f"crm node standby {ONE}; {wait}")
        self.one.type(f"crm node online {ONE}; {wait}")

    def served_by(self, port: int) -> str:
        """Return the name of the host that answers a client, or "" if none does."""
        return self.lab.client.run([sys.executable, "-c", FETCH, VIP, str(port)], check=False).stdout.strip()

    def lose_holder(self) -> None:
        self.lab.cut_power(self.one.name)
        wait_until("the loss is noticed", lambda: f"Online: [ {self.two.name} ]" in self.two.type("crm_mon -1"), 30)
        self.two.type("crm_resource --wait --timeout 20s", check=False)
