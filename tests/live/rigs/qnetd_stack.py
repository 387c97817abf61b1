"""Standfast with a real corosync-qnetd on a third host, set up with the tools that come with corosync-qnetd.

This module distributes the certificates and controls the server process. It measures nothing.
"""

from __future__ import annotations

import contextlib
import shutil
import signal
import subprocess

from standfast.lab import engine_clusters
from standfast.lab.cluster_stacks import Standfast
from standfast.lab.lab_network import Host, wait_until

SERVER = "qnetd"
_SERVER_DB = "/etc/corosync/qnetd/nssdb"
_NODE_DB = "/etc/corosync/qdevice/net/nssdb"
_NAME = "test-cluster"
_DEVICE = """\
  provider: corosync_votequorum
  device {{
    model: net
    votes: 1
    net {{
      host: {host}
      tls: {tls}
      algorithm: ffsplit
    }}
  }}
"""


class WithQnetd(Standfast):
    """Standfast with corosync-qnetd as its quorum device. The server uses TLS, which is its default."""

    title = "Standfast with corosync-qnetd"
    others = (SERVER,)
    tls = "required"

    @classmethod
    def missing(cls) -> str:
        """Name the missing commands of the qnetd server and client, or return "" if both are installed."""
        commands = ("corosync-qnetd", "corosync-qdevice-net-certutil")
        lacking = [command for command in commands if shutil.which(command, path="/usr/sbin:/usr/bin") is None]
        return f"{' and '.join(lacking)} (packages corosync-qnetd, corosync-qdevice)" if lacking else ""

    @property
    def server(self) -> Host:
        """The host that runs corosync-qnetd."""
        return self.lab.others[SERVER]

    def prepare(self) -> None:
        """Add the quorum device to corosync.conf, create the certificates, and start the server."""
        super().prepare()
        device = _DEVICE.format(host=self.server.address, tls=self.tls)
        text = engine_clusters.COROSYNC_CONF.replace("  provider: corosync_votequorum\n", device)
        for host in self.lab.hosts.values():
            host.write(engine_clusters.CONF_PATH, text.encode())
        self.server.type("mkdir -p /run/corosync-qnetd /etc/corosync/qnetd; corosync-qnetd-certutil -i")
        if self.tls != "off":
            self._certify()
        self.start_server()

    def _certify(self) -> None:
        """Create and distribute the certificates as the help of corosync-qdevice-net-certutil describes, but without SSH."""
        one, *more = self.lab.hosts.values()
        for host in (one, *more):
            _copy(self.server, f"{_SERVER_DB}/qnetd-cacert.crt", host, "/run/ca.crt")
            host.type("corosync-qdevice-net-certutil -i -c /run/ca.crt")
        one.type(f"corosync-qdevice-net-certutil -r -n {_NAME}")
        _copy(one, f"{_NODE_DB}/qdevice-net-node.crq", self.server, "/run/node.crq")
        self.server.type(f"corosync-qnetd-certutil -s -c /run/node.crq -n {_NAME}")
        _copy(self.server, f"{_SERVER_DB}/cluster-{_NAME}.crt", one, "/run/cluster.crt")
        one.type("corosync-qdevice-net-certutil -M -c /run/cluster.crt")
        for host in more:
            _copy(one, f"{_NODE_DB}/qdevice-net-node.p12", host, "/run/node.p12")
            host.type("corosync-qdevice-net-certutil -m -c /run/node.p12")

    # ---- the server --------------------------------------------------------------------------------------------------

    def start_server(self) -> subprocess.Popen[bytes]:
        """Start corosync-qnetd in the foreground, as its systemd unit does."""
        mode = "off" if self.tls == "off" else "on"
        return self.server.start(["corosync-qnetd", "-f", "-s", mode], self.log(self.server))

    def stop_server(self) -> None:
        """Stop corosync-qnetd as `systemctl stop` does, but with a shorter timeout. Return when it has exited."""
        self.signal_server(signal.SIGTERM)
        with contextlib.suppress(TimeoutError):
            wait_until("the server has ended", lambda: not self.server.named("corosync-qnetd"), 2)
        self.signal_server(signal.SIGKILL)
        wait_until("the server has ended", lambda: not self.server.named("corosync-qnetd"), 10)

    def signal_server(self, sign: signal.Signals) -> None:
        self.server.signal_all(sign, "corosync-qnetd")


def _copy(source: Host, path: str, target: Host, to: str) -> None:
    target.write(to, source.read_bytes(path), 0o600)
