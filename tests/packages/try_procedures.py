"""Types the procedures of the manual on hosts with a real systemd. Each ends with a night (procedure_site.py).

A procedure whose commands all succeed can still leave a cluster that does not come back after a reboot.
"""

from __future__ import annotations

import os
import re
import shutil
import textwrap
from collections.abc import Callable
from functools import partial, update_wrapper
from pathlib import Path
from typing import TypeVar

from standfast.lab.lab_network import VIP, wait_until
from tests.packages import rebooting_hosts, systems
from tests.packages.procedure_site import CONF, NAMES, Site, on_each
from tests.packages.systemd_hosts import UP_S, SystemdHost, SystemdLab, documented, play

THIRD_ADDRESS, FOURTH_ADDRESS, SERVER_ADDRESS = "172.16.0.30", "172.16.0.40", "172.16.0.150"
SECRET_FILE = "/var/lib/pacemaker/lrm/secrets/db/passwd"

SECOND_ADDRESS_UNIT = """[Unit]
Before=network.target
[Service]
Type=oneshot
ExecStart=ip addr add {}/24 dev eth0
[Install]
WantedBy=multi-user.target
"""
PEBBLE_CONF = """{"pebble": {"listenAddress": "0.0.0.0:14000", "certificate": "/root/ca.crt", "privateKey": "/root/ca.key",
"httpPort": 80, "tlsPort": 443}}"""
CERTBOT_INI = f"""server = https://{SERVER_ADDRESS}:14000/dir
no-verify-ssl = true
non-interactive = true
agree-tos = true
register-unsafely-without-email = true
no-random-sleep-on-renew = true
"""
"""Makes certbot use the lab's own certificate authority, and ask nothing."""

QNETD_DEVICE = (
    f"device {{\\n model: net\\n votes: 1\\n net {{\\n host: {SERVER_ADDRESS}\\n algorithm: ffsplit\\n tls: required\\n }}\\n }}"
)
"""The section of third-vote.md, as a replacement for sed."""

operations, third_vote, files, engines = (
    partial(documented, f"docs/{page}.md") for page in ("operations", "third-vote", "files", "engines")
)
nodes = backup = upgrading = operations
secrets = certificates = files
first_steps = partial(documented, "docs/getting-started.md")


def _run_apt(host: SystemdHost, line: str) -> None:
    """Run a command line of apt or apt-get with this machine's network."""
    host.do("apt", *line.split()[1:], "-y")


class Procedures:
    """The steps of the tests. Each returns a description of what went wrong, or "" on success."""

    def __init__(self, site: Site) -> None:
        self.site = site

    @property
    def first(self) -> SystemdHost:
        return self.site.nodes[0]

    @property
    def second(self) -> SystemdHost:
        return self.site.nodes[1]

    def _night(self) -> str:
        """Play the night. Before it, doctor must have no fear of the next boot."""
        self.site.wait_until_served("after the procedure")
        said = self.first.type("crm doctor", check=False)
        return self.site.night() or (said if re.search("next boot|reboot|at boot", said) else "")

    def set_up(self) -> str:
        """Getting started, with a service that runs once and a check, leaves doctor content"""
        self.site.set_up()
        self.site.wait_until_doctor_is_content()
        return ""

    def failing_check(self) -> str:
        """getting-started.md: the service leaves a node that serves errors, in spite of a move"""
        other = next(host for host in self.site.nodes if host.name != self.site.server())
        other.must(first_steps("crm resource move ha-vip NODE").replace("NODE", other.name))
        other.must("crm wait 60; sleep 3; chmod 0 /var/www/html")
        self.site.wait_until_served("by the healthy node", but_not_by=other.name)
        said = other.must("sleep 3; crm doctor", exit_code=1)
        other.must(f"chmod 755 /var/www/html; {first_steps('crm resource clear ha-vip')}")
        other.must(first_steps("crm resource cleanup web-check"))
        return "" if "crm resource cleanup web-check" in said else said

    def rename(self) -> str:
        """configuration.md: a new id in the file leaves nginx's process running"""
        holder = self.site.wait_until_served("before the rename")
        pid = holder.must("systemctl show -p MainPID nginx")
        for words in ("id=site", ""):
            lines = f"script virtual-ip id=ha-vip ip={VIP}/24\ncrm script run service unit=nginx {words}  # the site\n"
            holder.write("/root/new.crm", f"{lines}script followed-ip id=web check=http://127.0.0.1/\n".encode())
            holder.must("crm -w configure apply new.crm")
        return "" if holder.must("systemctl show -p MainPID nginx") == pid else "nginx was restarted"

    def run_everywhere(self) -> str:
        """getting-started.md: the page's file makes the service run everywhere"""
        lines = (
            f"virtual-ip id=ha-vip ip={VIP}/24",
            "service unit=nginx runs=everywhere",
            "followed-ip id=web check=http://127.0.0.1/",
        )
        self.first.write("/root/cluster.crm", "".join(f"{first_steps(f'script {line}')}\n" for line in lines).encode())
        self.first.must(f"{first_steps('crm configure apply cluster.crm')} --yes && crm wait 60")
        return "" if self._hosts_with_nginx() == len(self.site.nodes) else "nginx does not run everywhere"

    def _hosts_with_nginx(self) -> int:
        return sum(host.type("systemctl is-active nginx", check=False) == "active\n" for host in self.site.nodes)

    def _let_in_over_ssh(self, hosts: list[SystemdHost]) -> None:
        """Let root log in from each of the hosts to each other one, by name."""
        self.first.must("test -e .ssh/id_ed25519 || ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519")
        private, public = (self.first.read_bytes(f"/root/.ssh/id_ed25519{suffix}") for suffix in ("", ".pub"))
        names = "".join(f"Host {host.name}\nHostName {host.address}\n" for host in hosts)
        for host in hosts:
            host.write("/root/.ssh/config", f"StrictHostKeyChecking accept-new\n{names}".encode(), 0o600)
            host.write("/root/.ssh/id_ed25519", private, 0o600)
            host.write("/root/.ssh/authorized_keys", public, 0o600)
            host.must("systemctl enable --now ssh")

    # ---- files.md and operations.md ----

    def keep_secret(self) -> str:
        """files.md: a password moves out of the configuration"""
        self.first.must("crm -w configure primitive db ocf:pacemaker:Dummy params passwd=hunter2 op monitor interval=30s")
        self.first.must(secrets("cibsecret stash db passwd"))
        return self._night() or self._lost_secret()

    def _lost_secret(self) -> str:
        self.first.must("crm resource status db | grep -i 'is running'")
        return "" if all("hunter2" in host.read(SECRET_FILE) for host in self.site.nodes) else "the secret is lost"

    def restore_after_a_bad_change(self) -> str:
        """operations.md: the saved file undoes a bad change"""
        self.first.must(backup("crm configure save /root/cluster.crm"))
        self.first.must("crm -w -F configure delete g-nginx nginx")
        self.first.must(backup("printf 'load replace /root/cluster.crm\\ncommit --plan\\n' | crm configure"), exit_code=1)
        self.first.must(backup("crm configure load replace /root/cluster.crm"))
        return self._night()

    def restore_without_a_backup(self) -> str:
        """operations.md: a file of the coordinator undoes a bad change"""
        self.first.must("crm -w node standby test-node-2 && crm -w node online test-node-2")
        name = re.findall(r"Current DC: (\S+)", self.first.must("crm_mon -1"))[0]
        coordinator = next(host for host in self.site.nodes if host.name == name)
        file = re.findall(r"pe-input-\d+", coordinator.must(backup("crm history transitions")))[-1]
        self.first.must("crm -w -F configure delete g-nginx nginx")
        line = backup("CIB_file=/var/lib/standfast/pengine/pe-input-12.bz2 crm configure save /root/before.crm")
        coordinator.must(f"{line.replace('pe-input-12', file)} && crm configure load replace /root/before.crm")
        return self._night()

    def restore_after_the_loss_of_all_hosts(self) -> str:
        """operations.md: new hosts are restored from the backup"""
        self._restore_on_new_hosts(self._back_up_and_lose_the_nodes())
        return self._night() or self._lost_secret()

    def _back_up_and_lose_the_nodes(self) -> bytes:
        """Return the archive. The holder is lost first, and then the node that has taken over."""
        self.first.must(backup("crm configure save /root/cluster.crm"))
        self.first.must(
            backup(
                "tar -cPf /root/cluster.tar --ignore-failed-read /root/cluster.crm /etc/corosync /var/lib/pacemaker/lrm/secrets"
            )
        )
        saved = self.first.read_bytes("/root/cluster.tar")
        holder = self.site.wait_until_served("before the loss")
        self.site.cut_power(holder)
        self.site.cut_power(self.site.wait_until_served("by the last node", but_not_by=holder.name))
        return saved

    def _restore_on_new_hosts(self, saved: bytes) -> None:
        self.site.nodes = [self.site.new_host(host.name, host.address) for host in self.site.nodes]
        for host in self.site.nodes:
            host.write("/root/cluster.tar", saved)
            host.must(f"{backup('tar -xPf /root/cluster.tar')} && {backup('crm cluster enable --now')}")
        self.site.wait_until_online()
        self.first.must(f"{backup('crm configure load replace /root/cluster.crm')} && {backup('cibsecret sync')}")

    # ---- operations.md and engines.md ----

    def take_a_node_out(self) -> str:
        """operations.md: standby, maintenance, and a stop and a start"""
        self.first.must(operations("crm node standby test-node-2"))
        self.second.must(operations("systemctl stop standfast standfast-engine"))
        self.second.must(operations("systemctl enable --now standfast-engine standfast"))
        self.first.must(operations("crm node online test-node-2"))
        self.first.must(f"{operations('crm maintenance on')} && {operations('crm maintenance off')}")
        return self._night()

    def patch_all_hosts(self) -> str:
        """operations.md: a roll runs each hook once, and goes on after the reboot of the host where it was typed"""
        holder = self.site.wait_until_served("before the roll")
        standby = next(host for host in self.site.nodes if host is not holder)
        for host in self.site.nodes:
            host.must("mkdir -p /etc/standfast")
            host.write("/etc/standfast/roll-hook", b"#!/bin/sh -e\necho ran >> /root/hook-runs\n", 0o755)
        # The shutdown stops every process before it kills them, and an nsenter that waited for this one would stay stopped.
        standby.must(f"setsid --fork {operations('crm cluster roll --reboot')} --yes > roll.log 2>&1")
        for host, other in ((standby, holder), (holder, standby)):
            rebooting_hosts.wait_until_off(host)
            self.site.wait_until_served(f"while {host.name} reboots")
            other.must(operations("crm cluster roll status"))
            self.site.boot(host)
        standby.must(operations("crm cluster roll resume"))
        runs = [host.read("/root/hook-runs") for host in self.site.nodes]
        return self._night() if runs == ["ran\n", "ran\n"] else f"the hooks have written {runs}"

    def patch_one_host(self) -> str:
        """operations.md: a host is drained and returns, and a roll is cancelled"""
        self.first.must(operations("crm cluster roll drain"))
        self.site.reboot(self.first)
        self.first.must(operations("crm cluster roll return"))
        self.second.must(operations("crm cluster roll drain"))
        self.first.must(f"{operations('crm cluster roll cancel')} && crm node online {self.second.name}")
        return self._night()

    def resolve_a_conflict(self) -> str:
        """operations.md: both sides of a split change one setting, and the other value is taken"""
        self.site.lab.part()
        self._wait_until_offline(self.second)
        wait_until("both sides know", lambda: "OFFLINE" in self.second.type("crm_mon -1"), UP_S, 1)
        for stickiness, host in enumerate(self.site.nodes, 2000):
            host.must(f"crm configure rsc_defaults resource-stickiness={stickiness}")
        self.site.lab.part(healed=True)
        self.site.wait_until_online()
        conflict = self.first.must(operations("crm configure conflicts")).split()[0]
        self.first.must(operations("crm configure conflicts take 4cb6bf").replace("4cb6bf", conflict))
        return self._night()

    def change_the_port(self) -> str:
        """operations.md: all nodes restart with another port"""
        self._restart_all_nodes(f"sed -i 's/^totem {{/&\\n  interface {{\\n    mcastport: 5505\\n  }}/' {CONF}")
        return self._night()

    def change_the_key_by_a_restart(self) -> str:
        """operations.md: all nodes restart with another key"""
        key = os.urandom(256)
        for host in self.site.nodes:
            host.write("/root/authkey", key, 0o400)
        self._restart_all_nodes("mv /root/authkey /etc/corosync/authkey")
        return self._night()

    def _restart_all_nodes(self, change: str) -> None:
        self.first.must(operations("crm configure property maintenance-mode=true"))
        for line in (operations("crm cluster stop"), change, operations("crm cluster start")):
            on_each(self.site.nodes, lambda host, line=line: host.must(line))
        self.site.wait_until_online()
        self.first.must(operations("crm configure property maintenance-mode=false"))
        # An address that has stayed up proves nothing, and the night's reboot would replace a keeper that cannot start one.
        self.first.must("crm --wait resource restart ha-vip")

    def switch_to_etcd(self) -> str:
        """engines.md: the nodes switch to etcd"""
        self._switch_to_etcd()
        return self._night()

    def _switch_to_etcd(self, server_settings: str = "") -> SystemdHost:
        """Return the host of the new etcd."""
        server = self.site.new_host("server", SERVER_ADDRESS)
        url = f"http://{SERVER_ADDRESS}:2379"
        server_settings += f"ETCD_LISTEN_CLIENT_URLS={url}\nETCD_ADVERTISE_CLIENT_URLS={url}\n"
        server.write("/etc/default/etcd", server_settings.encode())
        server.must("systemctl enable etcd; systemctl restart etcd")
        self.site.voters = [server]
        section = f"standfast {{\\n  engine: etcd\\n  etcd {{\\n    endpoints: {url}\\n  }}\\n}}\\n"
        self._restart_all_nodes(
            f"{engines('crm cluster disable')}; printf '{section}' >> {CONF}; {engines('crm cluster enable')}"
        )
        return server

    def switch_back(self) -> str:
        """engines.md: the nodes switch back to the embedded engine"""
        self._restart_all_nodes(f"crm cluster disable; sed -i 's/engine: etcd/engine: embedded/' {CONF}; crm cluster enable")
        self.site.cut_power(self.site.voters.pop())
        return self._night()

    def switch_to_corosync(self) -> str:
        """engines.md: the nodes switch to Corosync"""
        self.first.must(operations("crm configure property maintenance-mode=true"))
        on_each(self.site.nodes, lambda host: host.must(f"{operations('crm cluster stop')}; {engines('crm cluster disable')}"))
        for host in self.site.nodes:
            host.must(f"sed -i '/^standfast {{/,$d' {CONF}; printf 'standfast {{\\n  engine: corosync\\n}}\\n' >> {CONF}")
            _run_apt(host, "apt-get install corosync standfast-engine-")
            _run_apt(host, engines("apt-get install libcpg4 libquorum5 libvotequorum8 libcmap4 libcfg7"))
        # The page has one way for a switch, and one for a host whose Corosync runs already.
        self.first.must(f"{engines('crm cluster enable')} && {operations('crm cluster start')}")
        self.second.must(f"systemctl enable --now corosync && {engines('systemctl enable --now standfast')}")
        self.site.wait_until_online()
        self.first.must(operations("crm configure property maintenance-mode=false"))
        return self._night()

    # ---- operations.md: nodes ----

    def change_the_key(self) -> str:
        """operations.md: the key changes"""
        self.first.must(nodes("crm cluster rotate-key begin"))
        self._let_in_over_ssh(self.site.nodes)
        self.first.must(nodes("scp -p /etc/corosync/authkey.next test-node-2:/etc/corosync/"))
        self.second.must(nodes("crm cluster rotate-key begin"))
        for host in self.site.nodes:
            host.must(nodes("crm cluster rotate-key finish"))
        return self._night()

    def change_an_address(self) -> str:
        """operations.md: a node gets another address"""
        self.second.address = "172.16.0.21"  # The host boots with this one.
        self.second.must(f"ip addr add {self.second.address}/24 dev eth0")
        line = nodes("crm corosync set nodelist.node[1].ring0_addr ADDRESS --confirm 60")
        self.first.must(line.replace("ADDRESS", self.second.address))
        self.first.must(f"sleep 3; {nodes('crm corosync confirm')}")
        return self._night()

    def replace_a_dead_host(self) -> str:
        """operations.md: a new host takes the name of a dead one"""
        dead = self.second
        self.site.cut_power(dead)
        self.site.nodes[1] = self.site.new_host(dead.name, dead.address)
        self._wait_until_offline(dead)
        self.site.join(self.second, self.first.must(nodes("crm cluster invite")), nodes("--replace"))
        return self._night()

    def _wait_until_offline(self, host: SystemdHost) -> None:
        wait_until(
            f"{host.name} is offline", lambda: re.search(rf"OFFLINE: .*{host.name}", self.first.type("crm_mon -1")), UP_S, 1
        )

    def add_and_remove_a_node(self) -> str:
        """operations.md: a third node joins, and a running node is removed"""
        removed, third = self.second, self._add_a_third_node()
        self.site.nodes.append(third)
        self.site.wait_until_online()
        self.first.must(nodes("crm cluster remove NODE").replace("NODE", removed.name) + " --yes")
        self.site.nodes.remove(removed)
        self.site.voters.append(removed)  # Without ssh, it keeps its files, and boots with the others.
        return self._night()

    def add_a_link(self) -> str:
        """operations.md: the nodes get a redundant link"""
        places = {host.name: host.address.replace("172.16.0", "172.16.1") for host in self.site.nodes}
        for host in self.site.nodes:
            host.write("/etc/systemd/system/second-address.service", SECOND_ADDRESS_UNIT.format(places[host.name]).encode())
            host.must("systemctl enable --now second-address")
        words = " ".join(f"{name}={address}" for name, address in places.items())
        self.first.must(nodes("crm corosync link add NODE=ADDRESS...").replace("NODE=ADDRESS...", words))
        self._restart_engines()
        return self._night()

    def _restart_engines(self) -> None:
        for host in self.site.nodes:
            host.must(third_vote("systemctl restart standfast-engine"))
            self.site.wait_until_online()

    def _add_a_third_node(self) -> SystemdHost:
        third = self.site.new_host(NAMES[2], THIRD_ADDRESS)
        self.site.join(third, self.first.must(nodes("crm cluster invite")))
        return third

    def _replace_third_node_in_the_file(self, *, keeps_dead_node: bool) -> str:
        """Do what an owner's automation does, and return what the reload and doctor say."""
        dead = self._add_a_third_node()
        self.site.cut_power(dead)
        self._wait_until_offline(dead)
        text = self.first.read(CONF)
        section = re.findall(r" *node \{[^}]*\}\n", text)[2]
        new = section.replace(dead.name, NAMES[3]).replace(dead.address, FOURTH_ADDRESS).replace("nodeid: 3", "nodeid: 4")
        fourth = self.site.new_host(NAMES[3], FOURTH_ADDRESS)
        fourth.write("/etc/corosync/authkey", self.first.read_bytes("/etc/corosync/authkey"), 0o400)
        self.site.nodes.append(fourth)
        for host in self.site.nodes:
            host.write(CONF, text.replace(section, section * keeps_dead_node + new).encode())
        fourth.must("crm cluster enable --now")
        return self.first.type("corosync-cfgtool -R", check=False) + self.first.must("crm doctor", exit_code=1)

    def replace_a_dead_node_in_the_file(self) -> str:
        """operations.md: the refusal of an edited nodelist and doctor both name a command, which finishes the replacement"""
        said, way_forward = self._replace_third_node_in_the_file(keeps_dead_node=False), f"crm cluster remove {NAMES[2]}"
        if said.count(way_forward) < 2 or "next boot" not in said:
            return said
        self.first.must(way_forward)
        self.site.wait_until_online()
        return self._night()

    def reboot_with_an_unloaded_nodelist(self) -> str:
        """operations.md: three running hosts with the same file regain quorum after one of them reboots"""
        self._replace_third_node_in_the_file(keeps_dead_node=True)
        self.site.reboot(self.first)
        self.site.wait_until_online()
        self.first.must(nodes("crm cluster remove NODE").replace("NODE", NAMES[2]))
        return self._night()

    def recover_after_losing_two_of_three(self) -> str:
        """operations.md: the last of three nodes removes the others"""
        lost, self.site.nodes = self.site.nodes[1:], [self.first]
        on_each(lost, self.site.cut_power)
        wait_until("quorum is lost", lambda: "WITHOUT quorum" in self.first.type("crm_mon -1"), UP_S, 1)
        self.first.must(nodes("corosync-quorumtool -e 1"))
        for host in lost:
            self.first.must(f"crm cluster remove {host.name}")
        return self._night()

    # ---- third-vote.md ----

    def add_a_witness(self) -> str:
        """third-vote.md: a witness joins"""
        self._join_a_witness()
        return self._night()

    def _join_a_witness(self) -> None:
        self.site.voters = [self.site.new_host("witness", THIRD_ADDRESS)]
        self.site.join(self.site.voters[0], self.first.must(third_vote("crm cluster invite --witness")))

    def remove_the_witness(self) -> str:
        """third-vote.md: the cluster becomes a plain pair again"""
        self.first.must(third_vote("crm cluster remove NAME").replace("NAME", self.site.voters[0].name) + " --yes")
        return self._night()

    def lose_the_third_vote_and_a_node(self) -> str:
        """third-vote.md: the survivor carries on alone, and doctor names what a reboot still needs"""
        on_each([self.site.nodes.pop(), self.site.voters.pop()], self.site.cut_power)
        wait_until("quorum is lost", lambda: "WITHOUT quorum" in self.first.type("crm_mon -1"), UP_S, 1)
        self.first.must(nodes("corosync-quorumtool -e 1"))
        self.site.wait_until_served("with lowered votes")
        said = self.first.type("crm doctor", check=False)
        if "no quorum after a reboot" not in said:
            return said
        for command in dict.fromkeys(re.findall(r"crm cluster remove [\w-]+", said)):
            self.first.must(command)
        return self._night()

    def accept_old_data(self) -> str:
        """third-vote.md: the host that served last is gone for good, and the other one accepts its old data"""
        self.site.cut_power(self.first)
        self.site.wait_until_served("by the host that is then lost", but_not_by=self.first.name)
        self.second.must("crm wait 60")
        self.site.cut_power(self.site.nodes.pop())
        self.site.boot(self.first)
        command = third_vote("crm node accept-old-data test-node-2").replace("test-node-2", self.first.name)

        def is_advised() -> bool:
            return command in self.first.type("crm doctor", check=False)

        wait_until("doctor names the way on", is_advised, UP_S, 2)
        self.first.must(f"{command} --yes")
        return self._night()

    def use_qnetd(self) -> str:
        """third-vote.md: qnetd becomes the third vote"""
        for host in self.site.nodes:
            _run_apt(host, third_vote("apt install corosync-qdevice libnss3-tools"))
        self._set_up_qnetd("server", SERVER_ADDRESS)
        for host in self.site.nodes:
            host.must(f"sed -i 's/two_node: 1/{QNETD_DEVICE}/' {CONF}")
        self.first.must(third_vote("corosync-cfgtool -R"))
        self.site.wait_for_qnetd()
        return self._night()

    def replace_qnetd(self) -> str:
        """third-vote.md: another server takes the place of qnetd's"""
        self.site.cut_power(self.site.voters.pop())
        for host in self.site.nodes:
            host.must(third_vote("rm -r /etc/corosync/qdevice/net/nssdb"))
        self._set_up_qnetd("server-2", "172.16.0.151")
        self.first.must(third_vote("crm corosync set quorum.device.net.host 172.16.0.151"))
        self._restart_engines()
        self.site.wait_for_qnetd()
        return self._night()

    def _set_up_qnetd(self, name: str, address: str) -> None:
        self.site.voters = [self.site.new_host(name, address)]
        _run_apt(self.site.voters[0], third_vote("apt install corosync-qnetd"))
        self.site.voters[0].must("systemctl enable --now corosync-qnetd")
        self._let_in_over_ssh([*self.site.nodes, *self.site.voters])
        line = third_vote("corosync-qdevice-net-certutil -Q -n CLUSTER_NAME QNETD_HOST test-node-1 test-node-2")
        cluster_name = re.findall(r"cluster_name: (\S+)", self.first.read(CONF))[0]
        self.first.must(line.replace("CLUSTER_NAME", cluster_name).replace("QNETD_HOST", address))

    # ---- operations.md ----

    def upgrade(self, packages: Path) -> str:
        """operations.md: the hosts are upgraded from the last release, one at a time"""
        for host in self.site.nodes:
            host.install(packages)
            self.site.wait_until_online()
            host.must(upgrading("crm cluster upgrade"))
        return self._night()

    def downgrade(self, packages: Path) -> str:
        """operations.md: the hosts return to the last release"""
        for host in self.site.nodes:
            for deb in packages.glob("*.deb"):
                shutil.copy(deb, host.root / "root")
        on_each(
            self.site.nodes, lambda host: host.must(upgrading("standfast downgrade ./standfast_*.deb ./standfast-engine_*.deb"))
        )
        return self._night()

    # ---- files.md ----

    def get_certificates(self) -> str:
        """files.md: one certbot gets and renews the pair's certificate, while nginx keeps running"""
        server = self.site.new_host("server", SERVER_ADDRESS)
        server.write("/root/pebble.json", PEBBLE_CONF.encode())
        server.must(f"echo {VIP} www.example.org >> /etc/hosts")
        server.must("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=pebble -keyout ca.key -out ca.crt")
        server.must(
            "systemd-run -E PEBBLE_VA_NOSLEEP=1 -E PEBBLE_WFE_NONCEREJECT=0 -E PEBBLE_AUTHZREUSE=0"
            " pebble -config /root/pebble.json"
        )
        wait_until("the certificate authority listens", lambda: server.must("ss -Hltn sport = :14000"), UP_S, 0.2)
        (block,) = re.findall(r"(?s)```ini\n(.*?)```", (systems.PACKAGING.parent / "docs/files.md").read_text())
        for host in self.site.nodes:
            host.write("/etc/letsencrypt/cli.ini", CERTBOT_INI.encode())
            host.must("mkdir -p /etc/systemd/system/certbot.service.d")
            host.write("/etc/systemd/system/certbot.service.d/cluster.conf", textwrap.dedent(block).encode())
            host.must(certificates("systemctl daemon-reload"))
        holder = self.site.wait_until_served("before the renewal")
        pid = holder.must("systemctl show -p MainPID nginx")
        holder.must(certificates("certbot certonly --webroot -w /var/www/html -d www.example.org"))
        holder.must(certificates('crm script run files path=/etc/letsencrypt check="nginx -t" reload=nginx'))
        holder.must(certificates("crm files send /etc/letsencrypt"))
        holder.must(certificates("certbot renew --force-renewal"))
        for host in self.site.nodes:
            link = "readlink /etc/letsencrypt/live/www.example.org/cert.pem || true"
            wait_until("it has the new certificate", lambda host=host, link=link: "cert2.pem" in host.must(link), UP_S, 0.2)
            host.must("systemctl start certbot.service")
            if ("Skipped" in host.must("journalctl -b -u certbot")) == (host is holder):
                return "certbot's timer does not renew on the holder alone"
        holder.must("crm doctor")
        return "" if holder.must("systemctl show -p MainPID nginx") == pid else "nginx was restarted"

    def recover_from_a_hook(self) -> str:
        """files.md: a cleanup ends the confusion that a hook has caused by stopping and starting nginx"""
        holder = self.site.wait_until_served("before the hook")
        copies = self._hosts_with_nginx()
        holder.must("systemctl stop nginx; timeout 8 python3 -m http.server 80; systemctl start nginx")
        holder.must(f"crm wait 60; {certificates('crm resource cleanup nginx')}; crm wait 60")
        self.site.wait_until_served("after the cleanup")
        shown = self.first.must("crm resource status nginx").count("is running on")
        running = self._hosts_with_nginx()
        return self._night() if running == shown == copies else f"{running} of {copies} copies run, and {shown} are shown"


Steps = TypeVar("Steps", bound=Procedures)

STEPS_BY_PART: dict[str, tuple[Callable[[Procedures], str], ...]] = {
    "certificates": (Procedures.failing_check, Procedures.rename, Procedures.get_certificates, Procedures.recover_from_a_hook),
    "certificates-everywhere": (Procedures.run_everywhere, Procedures.get_certificates, Procedures.recover_from_a_hook),
    "backup": (
        Procedures.keep_secret,
        Procedures.restore_after_a_bad_change,
        Procedures.restore_without_a_backup,
        Procedures.restore_after_the_loss_of_all_hosts,
    ),
    "operations": (Procedures.take_a_node_out, Procedures.resolve_a_conflict, Procedures.change_the_port),
    "roll": (Procedures.patch_all_hosts, Procedures.patch_one_host),
    "new-key": (Procedures.change_the_key, Procedures.change_the_key_by_a_restart),
    "engines": (Procedures.switch_to_etcd, Procedures.switch_back, Procedures.switch_to_corosync),
    "nodes": (Procedures.change_an_address, Procedures.replace_a_dead_host),
    "third-node": (Procedures.add_and_remove_a_node, Procedures.add_a_link),
    "nodelist": (Procedures.replace_a_dead_node_in_the_file, Procedures.recover_after_losing_two_of_three),
    "unloaded": (Procedures.reboot_with_an_unloaded_nodelist,),
    "witness": (Procedures.add_a_witness, Procedures.remove_the_witness),
    "lost-witness": (Procedures.add_a_witness, Procedures.lose_the_third_vote_and_a_node),
    "old-data": (Procedures.add_a_witness, Procedures.accept_old_data),
    "qnetd": (Procedures.use_qnetd, Procedures.replace_qnetd, Procedures.lose_the_third_vote_and_a_node),
}


def try_procedures(kind: type[Steps], steps: tuple[Callable[[Steps], str], ...], release: str) -> int:
    packages = systems.packages_for(release)
    with SystemdLab(list(NAMES[:2]), systems.system(release, "procedures")) as lab:
        procedures = kind(Site(lab, lambda host: host.install(packages)))
        return play((procedures.set_up, *(getattr(procedures, step.__name__) for step in steps)))


def try_upgrade_and_downgrade(release: str) -> int:
    """Let the last release set the cluster up. After the upgrade, its move and its check must yield to health too."""
    old, new = systems.released_packages(systems.ROLLING_COMMITS[-1], release), systems.packages_for(release)
    with SystemdLab(list(NAMES[:2]), systems.system(release, "procedures")) as lab:
        steps = Procedures(Site(lab, lambda host: host.install(old)))
        upgrade = update_wrapper(partial(steps.upgrade, new), steps.upgrade)
        downgrade = update_wrapper(partial(steps.downgrade, old), steps.downgrade)
        steps.site.set_up()
        return play((upgrade, steps.failing_check, downgrade))
