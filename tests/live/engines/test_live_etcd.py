"""Run the cluster layer on a production-style etcd: three servers, TLS with client certificates, users and roles.

These tests cover what the plain etcd of test_live_providers.py cannot. Nodes can authenticate, and their sessions
survive the loss of etcd's leader. If etcd compacts history that a paused node has not read, that node loses its session,
but no message is lost.
"""

from __future__ import annotations

import datetime
import ipaddress
import os
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from standfast.base.ids import US_PER_MS, NodeId
from standfast.lab import engine_clusters
from standfast.lab.engine_clusters import Client
from standfast.lab.lab_network import Lab, is_possible, wait_until
from tests.engine_contract_check import ETCD_GUARANTEES, History
from tests.live.rigs.durations import holds_for

pytestmark = [pytest.mark.live, pytest.mark.thorough, pytest.mark.timeout(180)]

NODES, STORES = ("n1", "n2"), ("s1", "s2", "s3")
FOLDER = "/etc/etcd-tls"
TTL_S = 5
ROLE = "/standfast/lab/"


def certificate(
    name: x509.Name,
    issuer: tuple[x509.Certificate, ec.EllipticCurvePrivateKey] | None,
    addresses: list[str],
    *usages: x509.ObjectIdentifier,
) -> tuple[x509.Certificate, ec.EllipticCurvePrivateKey]:
    """Return a certificate that is valid for a day, and its key. Without `issuer`, it is a self-signed CA certificate."""
    key = ec.generate_private_key(ec.SECP256R1())
    now = datetime.datetime.now(datetime.UTC)
    builder = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(issuer[0].subject if issuer else name)
        .public_key(key.public_key())
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - datetime.timedelta(hours=1))
        .not_valid_after(now + datetime.timedelta(days=1))
        .add_extension(x509.BasicConstraints(ca=issuer is None, path_length=None), critical=True)
    )
    if addresses:
        names = [x509.IPAddress(ipaddress.ip_address(a)) for a in addresses]
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    if issuer:
        builder = builder.add_extension(x509.ExtendedKeyUsage(usages), critical=False)
    return builder.sign(issuer[1] if issuer else key, hashes.SHA256()), key


def _named(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(NameOID.ORGANIZATION_NAME, text)])


def pem(pair: tuple[x509.Certificate, ec.EllipticCurvePrivateKey]) -> tuple[bytes, bytes]:
    key = pair[1].private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return pair[0].public_bytes(serialization.Encoding.PEM), key


class CarefulEtcd:
    """A lab with two cluster nodes and three etcd servers (the stores) that require TLS and a password."""

    def __init__(self) -> None:
        self.lab = Lab(list(NODES), others=STORES)
        self.stores = {name: self.lab.others[name] for name in STORES}
        self.history = History(ETCD_GUARANTEES, engine_clusters.LEASE_MS * US_PER_MS)
        self.clients: dict[str, Client] = {}
        self.servers: dict[str, subprocess.Popen[bytes]] = {}
        self.authority = certificate(_named("lab authority"), None, [])
        try:
            self.hand_out_certificates()
            for name in STORES:
                self.start_store(name)
            wait_until("the stores are healthy", lambda: "is healthy" in self.ctl("endpoint health", check=False), 30, 0.3)
            for line in (
                "user add root:rootpw",
                "user add standfast:opensesame",
                "role add cluster",
                "user grant-role root root",
                f"role grant-permission cluster --prefix=true readwrite {ROLE}",
                "user grant-role standfast cluster",
                "auth enable",
            ):
                self.ctl(line)
        except BaseException:
            self.close()
            raise

    def hand_out_certificates(self) -> None:
        # A node's certificate has no common name, because etcd's gateway rejects those that do (docs/engines.md).
        authority = self.authority
        # A server is also a client: its gateway connects to it with the same certificate.
        both = (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH)
        server = certificate(_named("etcd"), authority, [h.address for h in self.stores.values()], *both)
        node = certificate(_named("standfast"), authority, [], ExtendedKeyUsageOID.CLIENT_AUTH)
        for host in (*self.lab.hosts.values(), *self.stores.values()):
            pairs = {"ca": authority, "node": node, **({"server": server} if host.name in STORES else {})}
            for name, pair in pairs.items():
                public, secret = pem(pair)
                host.write(f"{FOLDER}/{name}.pem", public)
                if name != "ca":
                    host.write(f"{FOLDER}/{name}.key", secret, 0o400)

    def start_store(self, name: str) -> None:
        host = self.stores[name]
        if name in self.servers:
            self.servers[name].wait(20)  # A killed server keeps its ports until it has exited.
        peers = ",".join(f"{n}=http://{h.address}:2380" for n, h in self.stores.items())
        url, peer = f"https://{host.address}:2379", f"http://{host.address}:2380"
        self.servers[name] = host.start(
            ["etcd", "--name", name, "--data-dir", "/var/lib/standfast/etcd", "--initial-cluster", peers,
             "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--listen-client-urls", url,
             "--advertise-client-urls", url, "--cert-file", f"{FOLDER}/server.pem", "--key-file", f"{FOLDER}/server.key",
             "--client-cert-auth", "--trusted-ca-file", f"{FOLDER}/ca.pem"],
            self.log(name),
        )  # fmt: skip

    def ctl(self, line: str, *, check: bool = True, is_open: bool = True, at: str = "s1", stdin: str | None = None) -> str:
        """Run etcdctl on the server `at` and return its output. Log in as root unless `is_open` is set."""
        host = self.stores[at]
        files_ = f"--cacert {FOLDER}/ca.pem --cert {FOLDER}/node.pem --key {FOLDER}/node.key"
        options = "--command-timeout 30s" + ("" if is_open else " --user root:rootpw")  # 5 s is too short on a busy host.
        return host.type(
            f"ETCDCTL_API=3 etcdctl --endpoints https://{host.address}:2379 {files_} {options} {line}", check=check, stdin=stdin
        )

    def leader(self) -> str:
        """Ask each etcd server for its status, and return the name of the leader."""
        for name in STORES:
            if self.ctl("endpoint status", is_open=False, at=name).split(", ")[4] == "true":
                return name
        raise AssertionError("no leader")

    def attach(self, name: str, password: str = "opensesame") -> Client:
        """Start and return a client of the cluster layer on the node `name`."""
        host = self.lab.hosts[name]
        text = engine_clusters.conf("embedded", self.lab, list(NODES))
        endpoints = ", ".join(f"https://{h.address}:2379" for h in self.stores.values())
        text += (
            f"standfast {{\n  engine: etcd\n  etcd {{\n    endpoints: {endpoints}\n    ttl: {TTL_S}\n"
            f"    ca_file: {FOLDER}/ca.pem\n    cert_file: {FOLDER}/node.pem\n    key_file: {FOLDER}/node.key\n"
            f"    user: standfast\n    password_file: {FOLDER}/password\n  }}\n}}\n"
        )
        host.write(engine_clusters.CONF_PATH, text.encode())
        host.write(f"{FOLDER}/password", password.encode(), 0o400)
        self.clients[name] = Client(host, NodeId(NODES.index(name) + 1), self.history.begin, self.log(f"{name}-client"))
        return self.clients[name]

    def agree(self, *names: str, timeout_s: float = 40) -> None:
        members = tuple(NODES.index(name) + 1 for name in names)
        wait_until(
            f"a view of {names}",
            lambda: all((v := self.clients[n].life.view) is not None and v.members == members for n in names),
            timeout_s,
        )

    def log(self, name: str) -> Path:
        return self.lab.folder / f"{name}.out"

    def close(self) -> None:
        for client in self.clients.values():
            if client.process.poll() is None:
                client.kill()
        self.lab.close()


@pytest.fixture
def careful() -> Iterator[CarefulEtcd]:
    if not is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    if reason := engine_clusters.missing("etcd"):
        pytest.skip(reason)
    cluster = CarefulEtcd()
    try:
        yield cluster
        cluster.history.check()
    finally:
        cluster.close()


def test_etcd_admits_valid_credentials_and_a_wrong_password_is_reported(careful: CarefulEtcd) -> None:
    careful.attach("n1")
    careful.agree("n1")
    careful.attach("n2", password="wrong")
    refused = "authentication failed, invalid user ID or password"
    wait_until("n2 is refused", lambda: refused in careful.log("n2-client").read_text(), 20)
    assert careful.clients["n2"].life.view is None
    careful.clients.pop("n2").kill()
    careful.attach("n2")
    careful.agree("n1", "n2")
    careful.clients["n1"].say("over TLS")
    wait_until("delivered", lambda: b"over TLS" in careful.clients["n2"].life.delivered(), 20)
    # The role grants access only to the cluster's own prefix.
    assert "permission denied" in careful.stores["s1"].type(
        f"ETCDCTL_API=3 etcdctl --endpoints https://{careful.stores['s1'].address}:2379 --cacert {FOLDER}/ca.pem "
        f"--cert {FOLDER}/node.pem --key {FOLDER}/node.key --user standfast:opensesame get /other",
        check=False,
    )


@pytest.mark.timed
def test_etcd_leader_failure_changes_no_view_and_loses_no_message(careful: CarefulEtcd) -> None:
    """The election and the nodes' logins at another server must together take less than TTL_S, so the test is timed."""
    for name in NODES:
        careful.attach(name)
    careful.agree(*NODES)
    views = {name: careful.clients[name].life.view for name in NODES}
    leader = careful.leader()
    careful.clients["n1"].say("before")
    careful.stores[leader].signal_all(signal.SIGKILL)
    for n in range(20):
        careful.clients["n1"].say(f"during {n}")
        careful.clients["n2"].say(f"meanwhile {n}")
        holds_for("the views are unchanged", 0.05, lambda: {name: careful.clients[name].life.view for name in NODES} == views)
    sent = {payload for client in careful.clients.values() for payload in client.life.sent}
    wait_until("delivered", lambda: all(sent <= set(careful.clients[n].life.delivered()) for n in NODES), 30)
    assert {name: careful.clients[name].life.view for name in NODES} == views
    for name in NODES:  # Membership confirmations continue.
        before = careful.clients[name].life.confirmed_until_us
        wait_until(
            "a later confirmation", lambda name=name, before=before: careful.clients[name].life.confirmed_until_us > before, 20
        )


@pytest.mark.timed
def test_paused_node_reconnects_after_etcd_compacts_unread_history(careful: CarefulEtcd) -> None:
    """The test is timed, because it needs n2 to stay on the first server, and a node leaves a server that takes 1.5 s."""
    for name in NODES:
        careful.attach(name)
    careful.agree(*NODES)
    sleeper = careful.clients["n2"]
    inside = children(sleeper)
    for pid in inside:
        os.kill(pid, signal.SIGSTOP)
    # After it resumes, n2 would still read the events that its server had sent to it.
    # So first kill the server that both nodes use, and send the messages through the remaining servers.
    careful.stores["s1"].signal_all(signal.SIGKILL)
    for n in range(30):
        careful.clients["n1"].say(f"while n2 sleeps {n}")
    wait_until("n1 has them", lambda: len(careful.clients["n1"].life.delivered()) >= 30, 20)
    revision = careful.ctl("endpoint status -w json", is_open=False, at="s2").partition('"revision":')[2].partition(",")[0]
    careful.ctl(f"compact {revision}", is_open=False, at="s2")
    for pid in inside:
        os.kill(pid, signal.SIGCONT)
    careful.clients["n1"].say("after the compaction")
    careful.agree(*NODES)
    _wait_until_a_new_message_arrives(careful)
    told = careful.log("n2-client").read_text()
    assert told.count("etcd.connected") == 2, told


def _wait_until_a_new_message_arrives(careful: CarefulEtcd) -> None:
    """Let n2 send messages until all nodes have one of them. A message that is sent while n2 reconnects may be refused."""
    sent: set[bytes] = set()

    def has_arrived() -> bool:
        text = f"hello again {time.monotonic_ns()}"
        sent.add(text.encode())
        careful.clients["n2"].say(text)
        return bool(sent.intersection(*(careful.clients[name].life.delivered() for name in NODES)))

    wait_until("a new message of n2 reaches all nodes", has_arrived, 40, 0.5)


def children(client: Client) -> list[int]:
    """Return the pids of all descendants of the client's process."""
    found, todo = [], [client.process.pid]
    while todo:
        pid = todo.pop()
        below = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        found += [int(p) for p in below]
        todo += [int(p) for p in below]
    return found


def test_new_certificates_and_another_password_are_read_without_a_restart(careful: CarefulEtcd) -> None:
    """Each file is replaced under its old name while the nodes are running."""
    for name in NODES:
        careful.attach(name)
    careful.agree(*NODES)
    careful.hand_out_certificates()
    for name, host in careful.stores.items():
        host.signal_all(signal.SIGKILL)
        careful.start_store(name)
        wait_until("it is back", lambda: "is healthy" in careful.ctl("endpoint health", at=name, check=False), 20, 0.2)  # noqa: B023
        _wait_until_a_new_message_arrives(careful)
    careful.ctl("user passwd standfast --interactive=false", is_open=False, stdin="opensesame2\n")
    for host in careful.lab.hosts.values():
        host.write(f"{FOLDER}/password", b"opensesame2", 0o400)
    _wait_until_a_new_message_arrives(careful)
    assert "are in use" in careful.log("n1-client").read_text()
