"""Tests of `crm openstack third-vote` against an in-memory cloud. The engine and the other host are stand-ins."""

from __future__ import annotations

import itertools
from types import SimpleNamespace

import pytest

from standfast.config.parse_corosync_conf import parse_config
from standfast.crm_language.split_brain import third_vote_command
from standfast.files.messages import Answer
from standfast.openstack.openstack_effects import HttpFault, HttpReply
from standfast.shell.hosts import openstack_third_vote as third_vote
from standfast.shell.hosts import without_ssh
from tests.unit.shell.test_shell_openstack import NET, OpenStackShellRig

PAIR = """\
totem {
  version: 2
  cluster_name: pair
}
quorum {
  provider: corosync_votequorum
  two_node: 1
}
nodelist {
  node {
    ring0_addr: 172.16.0.10
    nodeid: 1
  }
  node {
    ring0_addr: 172.16.0.20
    nodeid: 2
  }
}
"""


class Pair(OpenStackShellRig):
    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        super().__init__(monkeypatch)
        self.conf, self.peer = PAIR, Answer(b"", 0)
        self.device = {"state": "Connected", "fault": "", "model": "openstack", "host": "lab"}
        self.ports = dict(self.cloud.ports)
        stand_ins = {
            "read_corosync_conf": lambda: self.conf,
            "read_cluster_config": lambda: parse_config(self.conf, "corosync.conf"),
            "replace_corosync_conf_on_members": lambda _session, text: setattr(self, "conf", text),
            "engine_status": lambda: {"peers": [], "level": 8, "device": self.device},
            "selected_nodes_and_local_name": lambda *_, **__: (("test-node-2",), "test-node-1"),
            "SETTLE_S": 0,
            "READY_TIMEOUT_S": 0,
        }
        for name, value in stand_ins.items():
            monkeypatch.setattr(third_vote, name, value)
        monkeypatch.setattr(without_ssh, "send_errand", lambda *_: {"test-node-2": self.peer})

    def refusal(self) -> str:
        """Return why `on` fails, and check that it leaves nothing behind."""
        good, _, err = self.run("third-vote on")
        assert not good
        assert (self.conf, self.cloud.ports, self.property("no-quorum-policy")) == (PAIR, self.ports, "ignore")
        return err


@pytest.fixture
def pair(monkeypatch: pytest.MonkeyPatch) -> Pair:
    return Pair(monkeypatch)


def test_on_finds_the_network_and_sets_the_policy_and_off_leaves_a_plain_pair(pair: Pair) -> None:
    assert third_vote_command(pair.shell.manager.find("crm_config").getroottree().getroot()) == "crm openstack third-vote on"
    good, out, err = pair.run("third-vote on")
    assert good, err
    assert "The vote works from test-node-1 and test-node-2." in out
    config = parse_config(pair.conf, "corosync.conf")
    place = third_vote.configured_place(config)
    assert place is not None
    assert (place.cloud, place.network, config.quorum.two_node, pair.property("no-quorum-policy")) == ("lab", NET, False, "stop")
    assert "standfast-note is missing" in pair.run("doctor")[2]

    pair.cloud.add_port(NET, "", owner="standfast:lock", mac_address=place.address)
    assert pair.run("third-vote off")[0]
    assert (pair.conf, pair.cloud.ports, pair.property("lone-boot")) == (PAIR, pair.ports, "serve")


def test_off_works_while_neutron_is_down(pair: Pair) -> None:
    assert pair.run("third-vote on")[0]
    pair.cloud.inject(lambda _request: HttpReply(fault=HttpFault.TIMEOUT))
    good, _, err = pair.run("third-vote off")
    assert (good, pair.conf) == (True, PAIR)
    assert "may be left in Neutron" in err


@pytest.mark.parametrize("room", [0, 1])
def test_quota_without_room_for_two_ports_is_refused(pair: Pair, room: int) -> None:
    pair.cloud.ports_max = len(pair.ports) + room
    assert "quota" in pair.refusal()


@pytest.mark.parametrize(("forbidden", "rule"), [("mac_address", "create_port:mac_address"), ("PUT", "update_port")])
def test_policy_that_forbids_a_call_is_named(pair: Pair, forbidden: str, rule: str) -> None:
    pair.cloud.forbidden = (forbidden,)
    assert rule in pair.refusal()


def test_vote_that_fails_from_the_other_host_is_refused(pair: Pair) -> None:
    pair.peer = Answer(b"", 1, "ERROR: there is no clouds.yaml")
    assert "does not work from test-node-2" in pair.refusal()


def test_vote_that_the_engine_cannot_reach_is_taken_back(pair: Pair) -> None:
    pair.device = {"state": "Connect failed", "fault": "there is no clouds.yaml"}
    assert "there is no clouds.yaml" in pair.refusal()


def test_trial_warns_only_if_the_calls_outlast_the_wait_of_a_lone_host(pair: Pair, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "will stop its services" not in pair.run("third-vote try")[2]
    monkeypatch.setattr(third_vote, "time", SimpleNamespace(monotonic=itertools.count().__next__))
    assert "needs 3.0 s for a vote, and a host waits for 1.75 s" in pair.run("third-vote try")[2]


def test_status_fails_if_this_host_cannot_reach_neutron(pair: Pair) -> None:
    assert pair.run("third-vote status")[:2] == (True, "Neutron of the cloud lab: connected\n")
    pair.device |= {"state": "Connect failed", "fault": "HTTP 401"}
    assert pair.run("third-vote status")[:2] == (False, "Neutron of the cloud lab: connect failed (HTTP 401)\n")
