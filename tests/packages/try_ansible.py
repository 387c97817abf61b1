"""Tests the Ansible role and the apt repository on freshly installed hosts with a real systemd and sshd.

The lab's client serves the repository and runs ansible-playbook with the example inventory. The test needs
ansible-core, ssh and gpg.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path

from standfast.lab import engine_clusters
from standfast.lab.lab_network import CLIENT_IP
from standfast.lab.namespaces import ending_with_parent
from tests.packages.systemd_hosts import UP_S, SystemdLab, play
from tests.packages.systems import PACKAGING, packages_for, released_packages, system

SECOND_IP = "172.16.0.101"
CONFIGURATION = f"primitive second-vip IPaddr2 params ip={SECOND_IP} cidr_netmask=24 op monitor interval=10s"
FENCE_DEVICE = "primitive fence stonith:fence_idle params pcmk_host_list=test-node-1,test-node-2"
FENCE_AGENT = b"""#!/bin/sh
case "$* $(cat)" in *metadata*) echo '<resource-agent name="fence_idle"><parameters/><actions/></resource-agent>' ;; esac
"""
PLAYBOOK_S_MAX = 900
_RECAP = re.compile(r"^(\S+) +: ok=\d+ +changed=(\d+) +unreachable=(\d+) +failed=(\d+)", re.MULTILINE)


class Playbook:
    """The steps of the Ansible test. Each returns a description of what went wrong, or "" on success."""

    variables: Mapping[str, str] = {"standfast_configuration": CONFIGURATION}

    def __init__(self, lab: SystemdLab, release: str) -> None:
        self.release = release
        self.lab = lab
        self.hosts = lab.nodes
        self.probe = lab.probe()
        self.key = lab.folder / "key"
        self.said = ""

    def packages(self) -> list[Path]:
        return list(packages_for(self.release).glob("*.deb"))

    def prepare(self) -> str:
        """bare hosts with sshd, whose only source of packages will be the signed repository"""
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.key], check=True)
        for host in self.hosts:
            host.write("/root/.ssh/authorized_keys", Path(f"{self.key}.pub").read_bytes(), 0o600)
            host.type("rm -rf /etc/apt/sources.list /etc/apt/sources.list.d/* /etc/apt/apt.conf.d/*prox*; systemctl start ssh")
        folder = self.lab.folder / "repository"
        command = [PACKAGING / "make_repository", folder, *self.packages()]
        variables = {"GNUPGHOME": f"{self.lab.folder}/gnupg", "DEBIAN_RELEASE": self.release}
        subprocess.run(command, check=True, capture_output=True, env=os.environ | variables)
        serve = self.lab.client.command([sys.executable, "-m", "http.server", "-b", CLIENT_IP, "-d", str(folder), "8000"])
        subprocess.Popen(ending_with_parent(serve), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        return ""

    def check_mode(self) -> str:
        """--check on bare hosts: it passes, and installs nothing"""
        wrong = self._expect(("--check",), dict.fromkeys(self.lab.hosts, "changed"))
        return wrong + "".join(host.type("ls /usr/bin/standfast 2>/dev/null", check=False) for host in self.hosts)

    def one_host_alone(self) -> str:
        """--limit to one bare host: it creates no cluster, since the other host may have one"""
        last = self.hosts[-1]
        wrong = self._expect(("--limit", last.name), {last.name: "failed"}, "No running member was found")
        return wrong + last.type(f"ls {engine_clusters.KEY_PATH} 2>/dev/null", check=False)

    def create(self) -> str:
        """the playbook on all hosts: both nodes are online, and both addresses are up"""
        if wrong := self._expect((), dict.fromkeys(self.lab.hosts, "changed")):
            return wrong
        if "crm cluster join <<<" in self.said:
            return "a token is in the playbook's output"
        return self._is_whole()

    def again(self) -> str:
        """the same again: Ansible reports no change, the cluster has none, and the address stays"""
        before = self._state()
        wrong = self._expect((), dict.fromkeys(self.lab.hosts, "ok"))
        return wrong or ("" if self._state() == before else f"before:\n{before}\nafter:\n{self._state()}")

    def deletion(self) -> str:
        """another text: --check --diff shows what goes and changes nothing; the run deletes it, and leaves a standby alone"""
        first, second = self.hosts
        first.must(f"crm -w node standby {second.name}")
        words = ("-e", json.dumps({"standfast_configuration": "property batch-limit=7"}))
        results, before = {first.name: "changed", second.name: "ok"}, self._state()
        wrong = self._expect((*words, "--check", "--diff"), results, "\n-primitive second-vip IPaddr2")
        wrong += "" if self._state() == before else "--check has changed the cluster"
        wrong += self._expect(words, {first.name: "failed", second.name: "ok"}, "set standfast_allow_deletions=true")
        wrong += self._expect((*words, "-e", "standfast_allow_deletions=true"), results, "second-vip is deleted")
        shown = first.must("crm configure show")
        is_right = "standby=on" in shown and "ha-vip" in shown and not self.lab.holders(SECOND_IP)
        first.must(f"crm -w node online {second.name}")
        return wrong + ("" if is_right else shown)

    def fencing(self) -> str:
        """fencing and lone-boot=wait, set by hand: the role leaves them alone, and only a text that says so ends them"""
        first, second = self.hosts
        for host in self.hosts:
            host.write("/usr/sbin/fence_idle", FENCE_AGENT, 0o755)
        first.must(f"crm configure {FENCE_DEVICE} && crm -w configure property stonith-enabled=true lone-boot=wait")
        before = self._state()
        wrong = self._expect(("-e", "standfast_exclusive=true"), {first.name: "failed", second.name: "ok"}, "has no fence device")
        wrong += "" if self._state() == before else "the failed run has changed the cluster"
        for text, expected in (
            (f"# stonith-enabled=false\n{FENCE_DEVICE}", {"stonith-enabled=true", "lone-boot=wait"}),
            ("property stonith-enabled=false lone-boot=serve", {"stonith-enabled=false", "lone-boot=serve"}),
        ):
            words = ("-e", json.dumps({"standfast_configuration": text, "standfast_allow_deletions": True}))
            wrong += self._expect(words, {first.name: "changed", second.name: "ok"})
            shown = first.must("crm configure show")
            wrong += "" if expected <= set(shown.split()) else shown
        return wrong

    def reinstalled(self) -> str:
        """the first host has lost its disk: it joins the other one, and creates no second cluster"""
        first = self.hosts[0]
        first.do("apt", "purge", "-y", "standfast", "standfast-engine")
        first.type("rm -r /etc/corosync")
        return self._expect(("-e", "standfast_replace=true"), dict.fromkeys(self.lab.hosts, "changed")) or self._is_whole()

    def _is_whole(self) -> str:
        for host in self.hosts:
            if "Online: [ test-node-1 test-node-2 ]" not in (status := host.type("crm_mon -1", check=False)):
                return status
        if not self.probe.wait_steady(UP_S) or len(self.lab.holders()) != 1 or len(self.lab.holders(SECOND_IP)) != 1:
            return f"the addresses are held by {self.lab.holders()} and {self.lab.holders(SECOND_IP)}"
        return ""

    def _state(self) -> str:
        line = f"cibadmin -Q | grep -o ' epoch=\"[0-9]*\"'; cat {engine_clusters.CONF_PATH}; pgrep 'sf-(manager|engine)'"
        return "".join([*(host.type(line) for host in self.hosts), *self.lab.holders()])

    def _expect(self, words: tuple[str, ...], results: Mapping[str, str], text: str = "") -> str:
        """Run the playbook. Return its output if a host's result is not the expected one, or if `text` is missing."""
        variables = {
            **self.variables,
            "ansible_user": "root",
            "ansible_ssh_private_key_file": str(self.key),
            "ansible_ssh_common_args": f"-o UserKnownHostsFile={self.lab.folder}/known_hosts -o StrictHostKeyChecking=accept-new",
        }
        folder = PACKAGING / "ansible"
        command = ["ansible-playbook", "-v", "-i", f"{folder}/inventory.yml", "-e", json.dumps(variables), *words]
        own = {
            "ANSIBLE_HOME": f"{self.lab.folder}/ansible",
            # All labs use the same addresses. With the default folder, two labs would share their SSH connections.
            "ANSIBLE_SSH_CONTROL_PATH_DIR": f"{self.lab.folder}/ssh",
            "ANSIBLE_PIPELINING": "1",
            "LC_ALL": "C.UTF-8",
        }
        done = subprocess.run(
            self.lab.client.command([*command, f"{folder}/cluster.yml"]),
            check=False,
            capture_output=True,
            text=True,
            input="",
            timeout=PLAYBOOK_S_MAX,
            env={"PATH": os.environ["PATH"], **own},
        )
        self.said = done.stdout + done.stderr
        found = {
            name: "failed" if int(lost) or int(failed) else "changed" if int(changed) else "ok"
            for name, changed, lost, failed in _RECAP.findall(done.stdout)
        }
        return "" if found == results and text in self.said else f"expected {results}, found {found}:\n{self.said}"


class OlderReleasePlaybook(Playbook):
    """The steps of today's role on hosts with an earlier release."""

    def __init__(self, lab: SystemdLab, release: str, commit: str) -> None:
        super().__init__(lab, release)
        self.commit = commit

    def packages(self) -> list[Path]:
        return list(released_packages(self.commit, self.release).glob("*.deb"))


def try_older_release(commit: str, release: str) -> int:
    with SystemdLab(list(engine_clusters.NAMES), system(release, "tools")) as lab:
        book = OlderReleasePlaybook(lab, release, commit)
        return play((book.prepare, book.create, book.again, book.deletion, book.fencing))


def try_ansible(release: str) -> int:
    with SystemdLab(list(engine_clusters.NAMES), system(release, "tools")) as lab:
        book = Playbook(lab, release)
        changes = (book.again, book.deletion, book.fencing, book.reinstalled)
        return play((book.prepare, book.check_mode, book.one_host_alone, book.create, *changes))
