"""Sets a database up on a site as the manual says, and observes it as its clients do."""

from __future__ import annotations

import itertools
import re
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from operator import methodcaller

from tests.live.data_faults.clients import Client, Pace, Write
from tests.live.data_faults.cloud import CLOUD, Cloud
from tests.live.data_faults.guide import Guide
from tests.live.data_faults.histories import TRIOS, SetUp
from tests.live.data_faults.machines import SWITCH_FOLDER, Machine, Site
from tests.live.data_faults.servers import SERVERS
from tests.live.data_faults.verdict import disagreement
from tests.live.data_faults.waits import Waits
from tests.live.rigs.databases import ADDRESS

NAMES = ("test-node-1", "test-node-2", "test-node-3")
START_S = 600.0
"""How long a new database may take to serve. RabbitMQ's three servers start one after another, in up to 200 s each."""
LAG_S = 1.5
"""How far a replica may lag behind and still count as following."""

_QNETD = "quorum {{\n provider: corosync_votequorum\n device {{\n model: net\n votes: 1\n net {{\n host: {host}\n"
_QNETD += " algorithm: ffsplit\n tls: off\n }}\n }}\n}}\n"
_FENCING = f"""set -e
crm configure primitive fence-n1 stonith:fence_lab \\
  params folder={SWITCH_FOLDER} pcmk_host_list=test-node-1 pcmk_delay_base=5s op monitor interval=60s
crm configure primitive fence-n2 stonith:fence_lab \\
  params folder={SWITCH_FOLDER} pcmk_host_list=test-node-2 op monitor interval=60s
crm configure location fence-n1-elsewhere fence-n1 -inf: test-node-1
crm configure location fence-n2-elsewhere fence-n2 -inf: test-node-2
crm configure property stonith-enabled=true"""
"""The quick start of docs/fencing.md, with the site's power switch."""


def names_of(set_up: SetUp) -> tuple[str, ...]:
    return NAMES if set_up.has_third_host else NAMES[:2]


def on_each(machines: Iterable[Machine], work: Callable[[Machine], object]) -> None:
    """Do the work on all machines at the same time."""
    with ThreadPoolExecutor() as pool:
        list(pool.map(work, machines))


class Cluster:
    """A database on a site, and a client on each side of the site's network."""

    def __init__(self, site: Site, guide: Guide, database: str, set_up: SetUp, waits: Waits, pace: Pace | None = None) -> None:
        """With a `pace`, there is only one client."""
        self.site, self.guide, self.set_up, self.waits = site, guide, set_up, waits
        self.server = SERVERS[database]
        self.nodes = site.machines if set_up == SetUp.THREE_NODES else site.machines[:2]
        self.servers = site.machines if database in TRIOS else site.machines[:2]
        """The hosts that run a database server."""
        self.clients = [Client(space, self.server, pace) for space in site.clients[: 1 if pace else None]]
        self.cloud: Cloud | None = None
        self._values = itertools.count(1)
        self._addresses: list[str] = []
        self._silence_ms = 0

    def close(self) -> None:
        for client in self.clients:
            client.close()
        if self.cloud is not None:
            self.cloud.close()

    def create(self, silence_ms: int = 0) -> None:
        """Create the cluster and the database, and start the clients. Raise RuntimeError or TimeoutError if a step fails."""
        on_each(self.site.machines, Machine.wait_until_up)
        self._form_cluster()
        self.set_silence(silence_ms)
        if self.server.before_set_up:
            on_each(self.servers, lambda host: host.must(self.server.before_set_up))
        addresses = {host.name: host.address for host in self.servers}
        for step in self.guide.set_up(addresses, has_other_nodes=self.nodes != self.servers):
            on_each([host for host in self.servers if host.name in step.hosts], methodcaller("must", step.commands))
        if self.set_up in (SetUp.PAIR_IGNORE, SetUp.WITNESS_IGNORE):
            self.nodes[0].must("crm configure property no-quorum-policy=ignore")
        self.start_clients([ADDRESS])

    def set_silence(self, silence_ms: int) -> None:
        """Set the cluster's timeout. 0 stands for the default."""
        if silence_ms != self._silence_ms:
            self.nodes[0].must(f"crm corosync set standfast.silence_floor_ms {silence_ms or ''}")
            self._silence_ms = silence_ms

    def replace(self, host: Machine) -> None:
        """Boot a host that was installed anew, and follow the manual. Raise RuntimeError or TimeoutError if a step fails."""
        self.site.boot(host)
        host.wait_until_up()
        other = next(node for node in self.nodes if node is not host)
        _join(host, other.must("crm cluster invite"), "--replace")

    def start_clients(self, addresses: list[str]) -> None:
        """Create the clients' table once there is a primary, and wait until their writes reach every server."""
        self.waits.until("there is a primary", START_S, self.primary)
        if self.server.after_set_up:
            self.waits.until("the primary creates the table", START_S, self._create_table)
        self._addresses = addresses
        self.restart_clients()
        self.wait_until_whole()

    def restart_clients(self) -> None:
        """Let the stopped clients forget their writes, and go on with new values."""
        for client in self.clients:
            client.writes.clear()
            client.start_writing(self._addresses, self._values)

    def wait_until_whole(self) -> None:
        since_s = time.monotonic()
        self.waits.until("the writes reach every server", START_S, lambda: not self.problem(since_s))

    def primary(self) -> Machine | None:
        """Return the host that has the address, or None unless exactly one has it."""
        holders = [host for host in self.servers if host.holds_address()]
        return holders[0] if len(holders) == 1 else None

    def address(self) -> str:
        """Return the address at which clients reach the primary."""
        return ADDRESS

    def console(self, preferred: Machine | None = None) -> Machine:
        """Return a node to type a command on. It runs, unless no node does."""
        candidates = [host for host in (preferred, *self.nodes) if host in self.nodes]
        return next((host for host in candidates if host.is_on and not host.is_paused), candidates[0])

    def writes(self) -> list[Write]:
        return [write for client in self.clients for write in client.writes]

    def has_served(self, since_s: float) -> bool:
        """Return True if a write that was sent after `since_s` has been acknowledged."""
        return any(write.sent_s > since_s for client in self.clients for write in client.writes[-50:])

    def served(self) -> set[int] | None:
        return self.clients[0].values(self.address())

    def stored(self) -> dict[str, set[int] | None]:
        return {host.name: self.clients[0].values(host.address) for host in self.servers}

    def problem(self, since_s: float) -> str:
        """Return why the database is not whole, or "" if writes that were sent after `since_s` have reached every server."""
        if not self.has_served(max(since_s, time.monotonic() - 2 * LAG_S)) or not self.primary():
            return "no write is acknowledged"
        while not (settled := self._settled_values(since_s)):
            self.waits.sleep(0.1)  # The writes have only just resumed.
        if not self.clients[0].has_current_replicas(self.address()):
            return "the primary reports no current replica"
        return disagreement(self.stored(), up_to=max(settled))

    def _settled_values(self, since_s: float) -> list[int]:
        """Return the values that were sent after `since_s`, and have had the time to reach a replica."""
        until_s = time.monotonic() - LAG_S
        return [write.value for write in self.writes() if write.sent_s > since_s and write.acknowledged_s < until_s]

    def _form_cluster(self) -> None:
        """Follow docs/getting-started.md, and then docs/third-vote.md, docs/fencing.md or docs/openstack.md."""
        first, second, *third = self.site.machines
        if self.set_up == SetUp.NEUTRON:
            self.cloud = Cloud(self.site)
        _join(second, first.must("crm cluster init --yes"))
        match self.set_up:
            case SetUp.WITNESS | SetUp.WITNESS_IGNORE:
                _join(third[0], first.must("crm cluster invite --witness"))
            case SetUp.THREE_NODES:
                _join(third[0], first.must("crm cluster invite"))
            case SetUp.QNETD:
                self._use_qnetd(third[0])
            case SetUp.FENCING:
                first.must(_FENCING)
            case SetUp.NEUTRON:
                first.must(f"crm configure property no-quorum-policy=ignore openstack-cloud={CLOUD}")
                first.must("crm openstack third-vote on")

    def _use_qnetd(self, server: Machine) -> None:
        """Add qnetd's vote. The hosts have no SSH to distribute certificates, and TLS does not change a vote, so it is off."""
        server.write("/etc/default/corosync-qnetd", 'COROSYNC_QNETD_OPTIONS="-s off"\n')
        server.must("SYSTEMCTL_SKIP_SYSV=1 systemctl enable --now corosync-qnetd")
        for node in self.nodes:
            conf = node.root / "etc/corosync/corosync.conf"
            conf.write_text(re.sub(r"(?ms)^quorum \{.*?^\}\n", _QNETD.format(host=server.address), conf.read_text()))
        self.nodes[0].must("corosync-cfgtool -R && crm configure property no-quorum-policy=stop")
        self.waits.until("qnetd is connected", START_S, lambda: all(map(_is_connected_to_qnetd, self.nodes)))

    def _create_table(self) -> bool:
        """Try to create the clients' table. That fails while the address is with a server that is not promoted yet."""
        primary = self.primary()
        return primary is not None and not primary.type(self.server.after_set_up).exit_code


def _is_connected_to_qnetd(node: Machine) -> bool:
    return re.search(r"State:\s+Connected", node.type("corosync-qdevice-tool -s", is_logged=False).output) is not None


def _join(host: Machine, invitation: str, options: str = "") -> None:
    """Type the line that `crm cluster init` or `invite` has printed."""
    if not (token := re.search(r"crm cluster join <<< *(\S+)", invitation)):
        raise RuntimeError(f"there is no invitation in: {invitation}")
    host.must(f"crm cluster join --yes {options} <<< {token[1]}")
