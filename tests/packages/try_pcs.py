"""Tests Debian's pcs and the real pcsd on hosts with systemd, from `pcs host auth` to `pcs cluster destroy`.

The commands are those of ClusterLabs' guide "Clusters from Scratch", without its chapter on DLM. Apache and fence_ipmilan are
real. Stubs replace ipmitool and DRBD's agent, and the file system is a bind mount.
"""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

from standfast.lab.lab_network import VIP, wait_until
from tests.packages.procedure_site import Site, on_each
from tests.packages.systemd_hosts import PATH, UP_S, SystemdHost, SystemdLab, install_on_all, play
from tests.packages.systems import packages_for, say, system
from tests.packages.try_procedures import operations

NODES = ("pcmk-1", "pcmk-2")
QNETD_HOST = "judge"
PASSWORD = "a-password-for-this-test"
ONLINE = "Online: [ pcmk-1 pcmk-2 ]"

IPMITOOL = b"""#!/bin/sh
for word in "$@"; do :; done
case $word in on | off) echo "$word" >> /run/power ;; esac
echo "Chassis Power is $(tail -1 /run/power 2>/dev/null | grep . || echo on)"
"""
MAKE_DRBD_AGENT = """cd /usr/lib/ocf/resource.d && mkdir -p linbit && sed -e 's/name="Stateful"/name="drbd"/' \
    -e 's|<parameters>|&<parameter name="drbd_resource"><content type="string"/></parameter>|' \
    pacemaker/Stateful > linbit/drbd && chmod +x linbit/drbd"""
FETCH_PAGE = f"import urllib.request as web; print(web.urlopen('http://{VIP}/', timeout=2).read())"


class Pcs:
    """The steps of the pcs tests. Each returns a description of what went wrong, or "" on success."""

    def __init__(self, lab: SystemdLab, packages: Path) -> None:
        self.lab = lab
        self.hosts = lab.nodes
        self.everybody = [host for host in (lab.hosts | lab.others).values() if isinstance(host, SystemdHost)]
        self.packages = packages

    def pcs(self, *lines: str) -> str:
        """Run pcs commands on the first node, and return the output of the last one."""
        return [self.hosts[0].must(f"pcs {line}") for line in lines][-1]

    def missing(self, line: str, *texts: str) -> str:
        """Run a command on the first node. Return its output if one of the texts is not in it, and otherwise ""."""
        output = self.hosts[0].must(line)
        return "" if all(text in output for text in texts) else f"{line}: expected {texts}:\n{output}\n"

    def wait_for_address(self, *names: str) -> None:
        wait_until(f"the address is on {names}", lambda: tuple(self.lab.holders()) == names, UP_S, 0.2)

    def wait_for_page(self, text: str) -> None:
        def page() -> str:
            command = self.lab.client.command([sys.executable, "-ISc", FETCH_PAGE])
            return subprocess.run(command, check=False, capture_output=True, text=True, env={"PATH": PATH}).stdout

        try:
            wait_until(f"the client gets the page {text!r}", lambda: text in page(), UP_S, 1)
        except TimeoutError as fault:
            raise TimeoutError(f"{fault}\n{self.pcs('status')}") from None

    def authenticate(self) -> str:
        """apt-get install, passwd hacluster, pcs host auth"""
        install_on_all(self.hosts, self.packages)
        for host in self.everybody:
            # pcsd's first start needs 10 s of processor time, which a busy machine may not grant within systemd's 90 s.
            host.write("/etc/systemd/system/pcsd.service.d/slow.conf", b"[Service]\nTimeoutStartSec=10min\n")
            host.must("systemctl daemon-reload")
            host.must(f"echo hacluster:{PASSWORD} | chpasswd && systemctl start pcsd.service && systemctl enable pcsd.service")
        names = " ".join(host.name for host in self.everybody)
        self.hosts[0].must(f"{operations('pcs host auth')} {names} -u hacluster -p {PASSWORD}")
        say(f"     pcs {self.pcs('--version').strip()}")
        return ""

    def set_up(self) -> str:
        """pcs cluster setup, start and enable"""
        self.pcs("cluster setup mycluster pcmk-1 pcmk-2", "cluster start --all", "cluster enable --all")
        for host in self.hosts:
            host.must("systemctl is-enabled standfast-engine && systemctl is-enabled standfast")
        wait_until("both nodes are online", lambda: ONLINE in self.hosts[0].must("crm_mon -1 || true"), UP_S, 0.5)
        return self.missing("pcs status", ONLINE, "partition with quorum", "pcsd: active/enabled")

    def verify(self) -> str:
        """the guide's checks of Corosync and Pacemaker; without fencing, pcs cluster verify fails"""
        self.hosts[0].must("pcs cluster verify --full", exit_code=1)
        return (
            self.missing("pacemakerd --features", "Supporting v")
            + self.missing("corosync-cfgtool -s", "Local node ID 1", "localhost", "connected")
            + self.missing("corosync-cmapctl | grep members", "runtime.members.2.status (str) = joined")
            + self.missing("pcs status corosync", "pcmk-1 (local)", "pcmk-2")
            + self.missing("pcs cluster cib", 'uname="pcmk-2"')
        )

    def fence(self) -> str:
        """pcs stonith create with fence_ipmilan, and pcs stonith fence: the power goes off and on"""
        for host in self.hosts:
            host.write("/usr/bin/ipmitool", IPMITOOL, 0o755)
        # pcs 0.11 takes the options of Pacemaker 2.1, as does the edition of the guide for that version.
        option = "stonith-enabled" if self.pcs("--version").startswith("0.11") else "fencing-enabled"
        self.pcs(
            f"property set {option}=false",
            "cluster verify --full",
            "stonith list",
            "stonith describe fence_ipmilan",
            "cluster cib fencing_cfg",
            '-f fencing_cfg stonith create ipmi-fencing fence_ipmilan pcmk_host_list="pcmk-1 pcmk-2" ipaddr=10.0.0.1'
            " login=testuser passwd=acd123 op monitor interval=60s",
            "-f fencing_cfg stonith",
            f"-f fencing_cfg property set {option}=true",
            "-f fencing_cfg property",
            "cluster cib-push fencing_cfg --config",
            "cluster stop pcmk-2",
            "stonith fence pcmk-2",
            "cluster start pcmk-2 --wait=60",
        )
        return self.missing("cat /run/power", "off\non\n")

    def add_address(self) -> str:
        """pcs resource create of an address, which moves when its node stops"""
        self.pcs(f"resource create ClusterIP ocf:heartbeat:IPaddr2 ip={VIP} cidr_netmask=24 op monitor interval=30s")
        wait_until("the address is up", self.lab.holders, UP_S, 0.2)
        holder, other = sorted(self.hosts, key=lambda host: not host.holds())
        holder.must(f"pcs cluster stop {holder.name}")
        self.wait_for_address(other.name)
        holder.must("pcs status", exit_code=1)
        other.must(f"pcs cluster start {holder.name} --wait=60")
        self.pcs("resource defaults", "resource defaults update resource-stickiness=100")
        return (
            self.missing("pcs resource standards", "ocf", "systemd")
            + self.missing("pcs resource providers", "heartbeat", "pacemaker")
            + self.missing("pcs resource agents ocf:heartbeat", "IPaddr2", "apache")
            + self.missing("pcs resource defaults", "resource-stickiness=100")
        )

    def add_apache(self) -> str:
        """Apache, constraints and pcs resource move: the client gets the page of the right node"""
        for host in self.hosts:
            host.write("/var/www/html/index.html", f"<html><body>My Test Site - {host.name}</body></html>".encode())
        self.pcs(
            "resource create WebSite ocf:heartbeat:apache configfile=/etc/apache2/apache2.conf"
            ' statusurl="http://localhost/server-status" op monitor interval=1min',
            "resource op defaults",
            "resource op defaults update timeout=240s",
            "constraint colocation add WebSite with ClusterIP INFINITY",
            "constraint order ClusterIP then WebSite",
            "constraint location WebSite prefers pcmk-2=50",
        )
        wrong = self.missing("pcs constraint", "pcmk-2", "ClusterIP") + self.missing("crm_simulate -sL", "allocation score")
        for name in NODES:
            self.hosts[0].must("crm_resource --wait")
            if self.lab.holders() != [name]:
                self.pcs(f"resource move WebSite {name}")
            self.wait_for_page(f"My Test Site - {name}")
        return wrong + self.hosts[0].must("cibadmin -Q | grep cli-prefer || true")

    def add_storage(self) -> str:
        """a promotable clone and a file system from drafts, then pcs node standby: the page comes from that file system"""
        for host in self.hosts:
            host.must(MAKE_DRBD_AGENT)
            host.write("/srv/drbd1/index.html", f"<html><body>My Test Site - DRBD on {host.name}</body></html>".encode())
            host.must("chmod 755 /srv/drbd1")
        self.pcs(
            "cluster cib drbd_cfg",
            "-f drbd_cfg resource create WebData ocf:linbit:drbd drbd_resource=wwwdata"
            " op monitor interval=29s role=Promoted monitor interval=31s role=Unpromoted",
            "-f drbd_cfg resource promotable WebData promoted-max=1 promoted-node-max=1 clone-max=2 clone-node-max=1 notify=true",
            "cluster cib-push drbd_cfg --config",
            "resource status",
            "resource config",
            "cluster cib fs_cfg",
            '-f fs_cfg resource create WebFS Filesystem device="/srv/drbd1" directory="/var/www/html" fstype="none" options=bind',
            "-f fs_cfg constraint colocation add WebFS with Promoted WebData-clone",
            "-f fs_cfg constraint order promote WebData-clone then start WebFS",
            "-f fs_cfg constraint colocation add WebSite with WebFS",
            "-f fs_cfg constraint order WebFS then WebSite",
            "-f fs_cfg constraint",
            "cluster cib-push fs_cfg --config",
        )
        self.wait_for_page("DRBD on")
        for name, other in (NODES[::-1], NODES):
            self.pcs(f"node standby {name}")
            self.wait_for_page(f"DRBD on {other}")
            self.pcs(f"node unstandby {name}")
        status = self.pcs("status")
        return status if "Failed" in status else ""

    def restore(self) -> str:
        """pcs config backup and restore: the configuration is that of the backup"""
        self.pcs("config", "config backup /root/backup", "resource create Later ocf:pacemaker:Dummy", "cluster stop --all")
        self.pcs("config restore /root/backup.tar.bz2", "cluster start --all --wait=60")
        self.wait_for_page("DRBD on")
        resources = self.pcs("resource config")
        return "" if "WebFS" in resources and "Later" not in resources else resources

    def destroy(self) -> str:
        """pcs cluster destroy: nothing runs or is enabled, and the next cluster is empty"""
        self.pcs("cluster destroy --all")
        self.wait_for_address()
        for host in self.hosts:
            host.must("! systemctl is-active standfast standfast-engine && ! systemctl is-enabled standfast standfast-engine")
            host.must("! pgrep apache2")
        self.pcs("cluster setup mycluster pcmk-1 pcmk-2 --start --wait=60")
        resources = self.pcs("resource config")
        return resources if "ClusterIP" in resources else ""

    def set_options(self) -> str:
        """pcs accepts advanced cluster options and meta attributes, and refuses a misspelt option"""
        self.pcs(
            "property set stonith-enabled=false startup-fencing=false transition-delay=0s shutdown-escalation=21min",
            f"resource create ClusterIP IPaddr2 ip={VIP} cidr_netmask=24 meta migration-threshold=3 failure-timeout=60s",
            "constraint location ClusterIP prefers pcmk-1",
        )
        self.hosts[0].must("pcs property set startup-fenzing=false", exit_code=1)
        self.wait_for_address(NODES[0])
        return ""

    def add_quorum_device(self) -> str:
        """pcs qdevice start and quorum device add: the cluster has three votes"""
        for host in self.hosts:
            host.must("apt-get install -y corosync-qdevice")
        # Debian's package has set the server up. `pcs qdevice setup` would make certificates that the server's user cannot read.
        self.everybody[-1].must("pcs qdevice enable net && pcs qdevice start net")
        self.pcs(f"quorum device add model net host={QNETD_HOST} algorithm=ffsplit")
        self._wait_for_votes(3)
        return self.missing("pcs quorum device status", "Connected")

    def stop_with_quorum_device(self) -> str:
        """pcs cluster stop of one node: the other takes over with the device's vote, and pcs refuses to stop that one too"""
        self.pcs("cluster stop pcmk-1")
        self.wait_for_address(NODES[1])
        # Wait for the device's vote, which counts only after the address has moved.
        # pcs does not refuse to stop a node that has no quorum.
        is_alone_and_quorate = "corosync-quorumtool | grep -cE '^(Nodes: +1|Quorate: +Yes)' | grep -x 2"
        wait_until("the device's vote counts", lambda: self.hosts[1].type(is_alone_and_quorate, check=False), UP_S, 0.2)
        refusal = self.hosts[1].must("pcs cluster stop", exit_code=1)
        self.pcs("cluster start --wait=60")
        self.wait_for_address(NODES[0])
        return "" if "will cause a loss of the quorum" in refusal else refusal

    def restart_with_quorum_device(self) -> str:
        """pcs cluster stop --all and start --all start the quorum device's unit too, and the third vote returns"""
        self.pcs("cluster stop --all", "cluster start --all --wait=60")
        for host in self.hosts:
            host.must("systemctl is-active corosync-qdevice")
        self._wait_for_votes(3)
        return ""

    def remove_node(self) -> str:
        """pcs quorum device remove, and cluster node remove, which ends with crm_node --force --remove; then node add"""
        self.pcs("quorum device remove")
        self._wait_for_votes(2)
        output = self.pcs("cluster node remove pcmk-2")
        wrong = output if "Error" in output or "Unable" in output else ""
        self.hosts[0].must("crm_node --force --remove pcmk-2 && ! (crm_node -l; crm_mon -1; cibadmin -Q -o nodes) | grep pcmk-2")
        self.pcs("cluster node add pcmk-2 --start --wait=60")
        return wrong + self.missing("pcs status", ONLINE)

    def serve_a_page(self) -> str:
        """Apache runs beside the address"""
        on_each(self.hosts, Site.publish_name)
        self.pcs(
            "property set stonith-enabled=false",
            f"resource create ClusterIP IPaddr2 ip={VIP} cidr_netmask=24 --group site",
            "resource create WebSite systemd:apache2 --group site",
        )
        return ""

    def restore_the_page(self) -> str:
        """pcs config backup and restore, after a bad change"""
        self.pcs("config backup /root/backup", "resource disable WebSite", "cluster stop --all")
        self.hosts[0].must(f"{operations('pcs config restore')} /root/backup.tar.bz2")
        self.pcs("cluster start --all --wait=60")
        return ""

    def set_up_anew(self) -> str:
        """pcs cluster destroy, and a new cluster of the same hosts"""
        self.hosts[0].must(f"{operations('pcs cluster destroy')} --all")
        return self.set_up() or self.serve_a_page()

    def night(self) -> str:
        """a client is served after a reboot of all hosts, and after a power cut of the holder"""
        return Site(self.lab).night()

    def _wait_for_votes(self, votes: int) -> None:
        wait_until(f"{votes} votes", lambda: f"Total votes:      {votes}" in self.pcs("quorum status"), UP_S, 1)


def try_clusters_from_scratch(release: str) -> int:
    with SystemdLab(list(NODES), system(release, "pcs")) as lab:
        pcs = Pcs(lab, packages_for(release))
        chapters = (pcs.verify, pcs.fence, pcs.add_address, pcs.add_apache, pcs.add_storage)
        return play((pcs.authenticate, pcs.set_up, *chapters, pcs.restore, pcs.destroy))


def try_nights(release: str) -> int:
    with SystemdLab(list(NODES), system(release, "pcs")) as lab:
        pcs = Pcs(lab, packages_for(release))
        return play((pcs.authenticate, pcs.set_up, pcs.serve_a_page, pcs.restore_the_page, pcs.night, pcs.set_up_anew, pcs.night))


def try_quorum_device(release: str) -> int:
    with SystemdLab(list(NODES), system(release, "pcs"), others=(QNETD_HOST,)) as lab:
        pcs = Pcs(lab, packages_for(release))
        device = (pcs.add_quorum_device, pcs.stop_with_quorum_device, pcs.restart_with_quorum_device)
        return play((pcs.authenticate, pcs.set_up, pcs.set_options, *device, pcs.remove_node))
