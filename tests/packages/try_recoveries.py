"""Types the manual's procedures for what is lost or undone. As in try_procedures.py, each ends with a night."""

from __future__ import annotations

import json
import re
from collections.abc import Callable

from standfast.lab.lab_network import VIP, wait_until
from tests.packages.procedure_site import CONF, on_each
from tests.packages.systemd_hosts import UP_S, SystemdHost
from tests.packages.try_procedures import (
    SECRET_FILE,
    SERVER_ADDRESS,
    Procedures,
    backup,
    engines,
    nodes,
    operations,
    secrets,
    third_vote,
)

STATE_DIR = "/var/lib/standfast"
ETCD_QUOTA_BYTES = 8 << 20
ETCDCTL_ENVIRONMENT = f"export ETCDCTL_API=3 ETCDCTL_ENDPOINTS=http://{SERVER_ADDRESS}:2379"
_REPAIR_COMMAND = re.compile(r"(?m)(?:^|:) +((?:mv |CIB_file=|crm cluster (?:start|wait)|crm --force ).*)$")


class Recoveries(Procedures):
    """The steps of the tests. Each returns a description of what went wrong, or "" on success."""

    @staticmethod
    def _wait_for_advice(host: SystemdHost, command: str) -> None:
        try:
            wait_until(f"doctor names {command}", lambda: command in host.type("crm doctor", check=False), UP_S, 2)
        except TimeoutError as fault:
            raise TimeoutError(f"{fault}\n{host.type('crm doctor', check=False)}") from None

    # ---- operations.md ----

    def restore_beside_the_witness(self) -> str:
        """operations.md: both nodes are restored, and their witness has survived with its note of them"""
        self._join_a_witness()
        self._restore_on_new_hosts(self._back_up_and_lose_the_nodes())
        return self._night()

    def restore_without_the_witness(self) -> str:
        """operations.md: the witness is lost with the nodes, and is removed and added again"""
        saved, lost = self._back_up_and_lose_the_nodes(), self.site.voters.pop()
        self.site.cut_power(lost)
        self._restore_on_new_hosts(saved)
        self.first.must(third_vote("crm cluster remove NAME").replace("NAME", lost.name))
        self._join_a_witness()
        return self._night()

    def repair_damaged_files(self) -> str:
        """operations.md: doctor's commands repair a node whose configuration and votes are unreadable"""
        self.second.must(operations("crm cluster stop"))
        self.second.must(f"cd {STATE_DIR}; for file in journal engine/view-seq engine/quorum; do echo damaged > $file; done")
        self.second.must(operations("crm cluster start"), exit_code=1)
        self._follow_doctor(self.second)
        self.site.wait_until_online()
        return self._night()

    def repair_the_only_journal(self) -> str:
        """operations.md: doctor's commands bring the configuration back to a cluster's only node"""
        self.first.must(f"{operations('crm cluster stop')} && rm {STATE_DIR}/journal")
        self._follow_doctor(self.first)
        return self._night()

    @staticmethod
    def _follow_doctor(host: SystemdHost) -> None:
        said = host.type(backup("crm doctor"), check=False)
        if not (commands := dict.fromkeys(_REPAIR_COMMAND.findall(said))):
            raise RuntimeError(f"doctor shows no repair:\n{said}")
        host.must(" && ".join(commands))

    # ---- files.md ----

    def set_and_move_a_secret(self) -> str:
        """files.md: a secret is set, and outlasts a rename, a deletion that is undone, and the loss of its file"""
        self.first.must("crm -w configure primitive fence-a ocf:pacemaker:Dummy op monitor interval=30s")
        self.first.must(f"echo hunter2 | {secrets('cibsecret set fence-a password').replace('password', 'passwd')}")
        self.first.must("crm -w resource stop fence-a && crm configure rename fence-a db && crm -w resource start db")
        self.first.must("crm configure save saved.crm && crm -w -F configure delete db")
        wait_until("the secret is retired", lambda: not self.second.type(f"cat {SECRET_FILE} 2>&-", check=False), UP_S, 1)
        self.first.must("crm -w configure load replace saved.crm")
        for line in ("true", f"rm {SECRET_FILE}"):
            self.second.must(line)
            self._wait_for_secret(self.second)
        return self._night() or self._lost_secret()

    def delete_a_secret(self) -> str:
        """files.md: the secret of a deleted resource is deleted at once"""
        self.first.must(f"crm -w -F configure delete db && {secrets('cibsecret -C delete db passwd')}")
        self.first.must("cibsecret -C delete fence-a passwd")  # The rename has retired a copy under the old id.
        return self._night() or self.second.type("grep -rl hunter2 /var/lib/pacemaker/lrm", check=False)

    @staticmethod
    def _wait_for_secret(host: SystemdHost) -> None:
        wait_until(f"{host.name} has the secret", lambda: "hunter2" in host.type(f"cat {SECRET_FILE}", check=False), UP_S, 1)

    # ---- operations.md: nodes ----

    def end_the_wait_for_the_peer(self) -> str:
        """operations.md: a host that boots alone, and did not run the service last, is told that its peer is off"""
        self.first.must(nodes("crm configure property lone-boot=serve"))
        self.first.must(nodes("crm resource meta RESOURCE set lone-boot wait").replace("RESOURCE", "nginx"))
        holder = self.site.wait_until_served("before both hosts are off")
        (other,) = (host for host in self.site.nodes if host is not holder)
        self.site.shut_down(other)
        self.site.cut_power(holder)
        self.site.boot(other)
        command = nodes("corosync-quorumtool -W")
        self._wait_for_advice(other, command)
        if self.site.server():
            return "the service has not waited"
        other.must(command)
        self.site.wait_until_served("by the lone host")
        other.must("crm wait 60; sleep 4")  # A host counts as the last one after it has run everything for 3 s.
        self.site.reboot(other)
        self.site.wait_until_served("after a reboot of the lone host")
        self.site.boot(holder)
        self.site.wait_until_online()
        return self._night()

    def remove_the_own_node(self) -> str:
        """operations.md: the node that the administrator is on is removed, over ssh"""
        removed = self.second
        self._let_in_over_ssh(self.site.nodes)
        removed.must(f"{nodes('crm cluster remove NODE').replace('NODE', removed.name)} {nodes('--force')}")
        self.site.voters.append(self.site.nodes.pop())
        return self._night() or self._leftovers(removed)

    def undo_init(self) -> str:
        """operations.md: the last node is removed, and nothing returns at a boot; both hosts then form a new cluster"""
        self.first.must(nodes("crm cluster remove NODE").replace("NODE", self.first.name) + " --yes")
        if wrong := self._leftovers(self.first):
            return wrong
        self.site.reboot(self.first)
        if wrong := self._leftovers(self.first):
            return wrong
        self.site.nodes.append(self.site.voters.pop())
        self.first.must(f"crm cluster init --yes --vip {VIP}/24")
        (token,) = re.findall(r"crm cluster join <<< (\S+)", self.first.must(nodes("crm cluster invite --count 3 --ttl 2h")))
        self.second.write("/root/token", token.encode(), 0o600)
        self.second.must(f"{nodes('crm cluster join FILE').replace('FILE', 'token')} --yes")
        self.first.must("crm script run service unit=nginx")
        return self._night()

    @staticmethod
    def _leftovers(host: SystemdHost) -> str:
        left = host.type(f"ip -o addr | grep -F {VIP}; ps -eo comm | grep -xE 'sf-engine|sf-manager|nginx'", check=False)
        return left and f"left on {host.name}: {left}"

    # ---- third-vote.md ----

    def choose_what_waits(self) -> str:
        """third-vote.md: a service without data is exempt from the wait, and starts on a host that has missed something"""
        self._join_a_witness()
        self.first.must(third_vote("crm configure rsc_defaults old-data=wait"))
        self.first.must(third_vote("crm resource meta web set old-data start").replace("web", "nginx"))
        self.site.shut_down(self.first)
        self.site.wait_until_served("by the host that is then lost", but_not_by=self.first.name)
        self.site.cut_power(self.second)
        self.site.boot(self.first)
        self.site.wait_until_served("on old data")
        self.site.boot(self.second)
        self.site.wait_until_online()
        self.first.must("crm resource meta nginx delete old-data")
        return self._night()

    def restore_the_witness_from_a_snapshot(self) -> str:
        """third-vote.md: the witness returns to an earlier state, and its note is deleted before it starts"""
        (witness,) = self.site.voters
        witness.must(f"tar -cPf snapshot.tar {STATE_DIR}")
        self.site.reboot(self.second)
        self.site.wait_until_online()
        witness.must(f"systemctl stop standfast-engine && rm -r {STATE_DIR}/* && tar -xPf snapshot.tar")
        witness.must(f"rm {third_vote('/var/lib/standfast/engine/witness-note')} && systemctl start standfast-engine")
        self.site.wait_until_doctor_is_content()
        return self._night()

    def take_the_file_from_the_witness(self) -> str:
        """third-vote.md: the node that has the newer corosync.conf never returns, so the witness's file is copied"""
        (witness,) = self.site.voters
        self.site.shut_down(self.first)
        self.second.must("crm corosync set totem.token 2000")
        self.site.cut_power(lost := self.site.nodes.pop())
        self.site.boot(self.first)
        self.first.write(CONF, witness.read_bytes(CONF))
        self.first.must(third_vote("systemctl restart standfast-engine"))
        command = third_vote("crm node accept-old-data test-node-2").replace("test-node-2", self.first.name)
        self._wait_for_advice(self.first, command)
        self.first.must(f"{command} --yes")
        self.site.wait_until_served(f"without {lost.name}")
        return self._night()

    # ---- engines.md ----

    def free_space_in_etcd(self) -> str:
        """engines.md: another program fills etcd, and the page's commands make room"""
        server = self._switch_to_etcd(f"ETCD_QUOTA_BACKEND_BYTES={ETCD_QUOTA_BYTES}\n")
        self._etcdctl(server, "for i in $(seq 40); do yes | head -c 500000 | etcdctl put other-program || break; done")
        wait_until("status warns", lambda: re.search("etcd is .*full", self.first.type(engines("crm status"), check=False)), UP_S)
        (status,) = json.loads(self._etcdctl(server, "etcdctl endpoint status -w json"))
        self._etcdctl(
            server, engines("etcdctl compact REVISION").replace("REVISION", str(status["Status"]["header"]["revision"]))
        )
        self._etcdctl(server, engines("etcdctl defrag --cluster"))
        self._etcdctl(server, engines("etcdctl alarm disarm"))
        self.site.wait_until_doctor_is_content()
        return self._night()

    def restore_etcd(self) -> str:
        """engines.md: etcd is restored from a backup, and the nodes keep the newer configuration"""
        (server,) = self.site.voters
        self._etcdctl(server, "etcdctl snapshot save etcd.db")
        self.first.must("crm configure rsc_defaults resource-stickiness=77")
        self.first.must(operations("crm configure property maintenance-mode=true"))
        on_each(self.site.nodes, lambda host: host.must(operations("crm cluster stop")))
        server.must("systemctl stop etcd && rm -r /var/lib/etcd/default")
        self._etcdctl(server, "etcdctl snapshot restore etcd.db --data-dir /var/lib/etcd/default")
        server.must("chown -R etcd: /var/lib/etcd && systemctl start etcd")
        on_each(self.site.nodes, lambda host: host.must(operations("crm cluster start")))
        self.site.wait_until_online()
        self.first.must(operations("crm configure property maintenance-mode=false"))
        self.second.must("crm configure show | grep resource-stickiness=77")
        return self._night()

    def sync_a_secret_over_ssh(self) -> str:
        """files.md: with etcd, a node that was off gets a new secret by `cibsecret sync`"""
        self._switch_to_etcd()
        self._let_in_over_ssh(self.site.nodes)
        self.first.must("crm -w configure primitive db ocf:pacemaker:Dummy params passwd=hunter2 op monitor interval=30s")
        self.site.shut_down(self.second)
        self.first.must(secrets("cibsecret stash db passwd"))
        self.site.boot(self.second)
        command = secrets("cibsecret sync")
        wait_until("the node is back", lambda: "OFFLINE" not in self.first.type("crm_mon -1"), UP_S, 1)
        self._wait_for_advice(self.first, command)
        self.first.must(command)
        self.site.wait_until_online()
        return self._night() or self._lost_secret()

    @staticmethod
    def _etcdctl(server: SystemdHost, line: str) -> str:
        return server.must(f"{ETCDCTL_ENVIRONMENT}; {line}")


STEPS_BY_PART: dict[str, tuple[Callable[[Recoveries], str], ...]] = {
    "witness-backup": (Recoveries.restore_beside_the_witness, Recoveries.restore_without_the_witness),
    "witness-upkeep": (
        Recoveries.choose_what_waits,
        Recoveries.restore_the_witness_from_a_snapshot,
        Recoveries.take_the_file_from_the_witness,
    ),
    "secrets": (Recoveries.set_and_move_a_secret, Recoveries.delete_a_secret),
    "lone-boot": (Recoveries.end_the_wait_for_the_peer, Recoveries.repair_damaged_files),
    "undo": (Recoveries.remove_the_own_node, Recoveries.repair_the_only_journal, Recoveries.undo_init),
    "etcd-upkeep": (Recoveries.free_space_in_etcd, Recoveries.restore_etcd),
    "etcd-secrets": (Recoveries.sync_a_secret_over_ssh,),
}
