"""When a manager answers a request of `crm database`, and what keeps others from making or reading one."""

from __future__ import annotations

from lxml import etree

from standfast.agents.check.health_checks import SetNodeAttribute
from standfast.base.cluster_events import CibChanged
from standfast.base.effects import TimerFired
from standfast.base.node_attributes import DATABASE_ANSWERS_ATTRIBUTE, DATABASE_REQUEST_ATTRIBUTE
from standfast.controller.node_effects import Now
from standfast.controller.observers.database_requests import DatabaseRequests
from standfast.controller.observers.observer_effects import AnswerDatabaseRequest, Job, JobEnded
from standfast.shell.databases.peer_requests import Rebuild, seal, unseal

STATE = """<node_state uname="{}" crmd="online"><transient_attributes><instance_attributes>
<nvpair name="{}" value="{}"/></instance_attributes></transient_attributes></node_state>"""


class Node:
    def __init__(self, *inherited: str) -> None:
        self.observer = DatabaseRequests("alpha", lambda: self.root)
        self.first_effects = self.see(*inherited)

    def see(self, *requests: str) -> list[object]:
        states = "".join(STATE.format(number, DATABASE_REQUEST_ATTRIBUTE, text) for number, text in enumerate(requests))
        self.root = etree.fromstring(f"<cib><status>{states}</status></cib>")
        assert not list(self.observer.step(Now(0, 0), CibChanged("0.1.1")))
        return list(self.observer.step(Now(self.observer.due_us, 0), TimerFired()))

    def end(self, line: bytes) -> list[object]:
        return list(self.observer.step(Now(0, 0), JobEnded(Job.DATABASE_REQUEST, line, 0)))


def published(value: str) -> SetNodeAttribute:
    return SetNodeAttribute(DATABASE_ANSWERS_ATTRIBUTE, value)


def test_requests_are_answered_one_at_a_time_and_the_answers_go_with_them() -> None:
    node = Node()
    assert node.see("alpha beta pg:1", "alpha pg:2", "beta pg:3") == [AnswerDatabaseRequest("alpha beta pg:1")]
    assert node.end(b"one") == [published("one"), AnswerDatabaseRequest("alpha pg:2")]
    assert node.end(b"two") == [published("one two")]
    assert node.see("alpha pg:2") == [published("two")]
    assert node.see() == [published("")]


def test_request_that_a_restarted_manager_finds_is_not_carried_out_again() -> None:
    node = Node("alpha pg:1")
    assert (node.first_effects, node.see("alpha pg:1")) == ([], [])


def test_request_opens_only_with_its_key_and_for_the_nodes_that_it_names() -> None:
    word = seal(bytes(32), "alpha", Rebuild())
    assert unseal(bytes(32), "alpha", word)
    assert not any((unseal(bytes(32), "beta", word), unseal(b"x" * 32, "alpha", word), unseal(bytes(32), "alpha", "?")))
