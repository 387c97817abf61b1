"""`crm cluster wait_for_startup` waits for the join, and then for the cluster to become idle."""

from __future__ import annotations

import pytest

from standfast.base.api_message import ApiMessage
from tests.unit.shell.shell_rig import FakeManager, Shell


class StartingManager(FakeManager):
    def __init__(self, *, has_joined: bool, is_idle: bool) -> None:
        super().__init__()
        self.has_joined, self.is_idle = has_joined, is_idle

    def verb_status(self, request: ApiMessage) -> ApiMessage:
        return super().verb_status(request) | {"local_state": "active" if self.has_joined else "joining"}

    def verb_wait(self, request: ApiMessage) -> ApiMessage:
        return {"stable": self.is_idle}


def test_wait_for_startup_waits_until_the_cluster_is_idle() -> None:
    shell = Shell(StartingManager(has_joined=True, is_idle=True))

    assert shell.run("cluster", "wait_for_startup") == (True, "", "")
    assert shell.manager.requests[-1]["verb"] == "wait"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("has_joined", "message"), [(True, "the cluster has not settled within 1 s"), (False, "did not join the cluster within 1 s")]
)
def test_wait_for_startup_fails_only_if_the_node_has_not_joined(has_joined: bool, message: str) -> None:
    is_success, _, errors = Shell(StartingManager(has_joined=has_joined, is_idle=False)).run("cluster", "wait_for_startup", "1")

    assert is_success == has_joined
    assert message in errors
