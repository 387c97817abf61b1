"""Whole simulated managers share secrets and connection lists, and agents wait for the secrets that are in transit."""

from __future__ import annotations

from standfast.base.operations import RunAgent
from standfast.base.secret_versions import SecretParameterId, SecretVersion
from standfast.sharing.secret_exchange import SECRET_MESSAGE_PREFIX
from tests.unit.controller.node_rig import SECOND, Rig, options, served

KEY = SecretParameterId("db", "passwd")
DATABASE = (
    '<primitive id="db" class="ocf" provider="heartbeat" type="Dummy"><instance_attributes id="db-i">'
    '<nvpair id="db-p" name="passwd" value="lrm://"/></instance_attributes></primitive>'
)


class SlowSecrets(Rig):
    """A pair whose messages about secrets take half a second. n2 has been away while the password was changed."""

    def __init__(self):
        self.used_on_n2 = []
        super().__init__()
        self.install(1)
        self.install(2)
        self.host("n2").secrets.receive("", KEY, SecretVersion(1, "a"), b"old")
        self.host("n1").secrets.receive("", KEY, SecretVersion(2, "b"), b"new")

    def broadcast(self, sender, payload):
        if payload.startswith(SECRET_MESSAGE_PREFIX):
            self.at(SECOND // 2, lambda: Rig.broadcast(self, sender, payload))
        else:
            super().broadcast(sender, payload)

    def touch(self, host, effect):
        if isinstance(effect, RunAgent) and host.name == "n2" and effect.argv[-1] == "monitor":
            self.used_on_n2.append(host.secrets.read(KEY)[1])
        super().touch(host, effect)

    def rejoin_and_add_database(self):
        self.install(1, 2)
        self.configure_all("n1", ("crm_config", options(stonith_enabled="false"), "modify"), ("resources", DATABASE, "create"))


def test_probe_on_a_returning_node_waits_for_the_current_secret():
    rig = SlowSecrets()
    rig.rejoin_and_add_database()
    rig.run(2)
    assert rig.used_on_n2 == [b"new"]


def test_node_that_cannot_store_a_secret_stops_waiting_and_is_reported():
    rig = SlowSecrets()
    rig.host("n2").secrets.receive = lambda *_: None
    rig.rejoin_and_add_database()
    rig.ask("n1", "secrets")
    rig.run(2)
    assert rig.used_on_n2 == []
    rig.run(2)
    assert rig.used_on_n2 == [b"old"]
    assert rig.host("n1").answers[rig.requests][0]["held"] == {"n1": [list(KEY)], "n2": []}


def test_next_holder_ends_the_connections_of_a_lost_holder():
    rig = served()
    connections = {"172.16.0.100": frozenset({bytes(range(8))})}
    lost = rig.host("n1")
    lost.tcp_connections = connections
    rig.run(4)
    assert rig.host("n2").tickled == {}
    lost.is_up, lost.addresses = False, {}
    rig.install(2)
    rig.run(3)
    assert rig.host("n2").tickled == connections
