"""The password of a fence device becomes a secret before it could reach the CIB."""

from __future__ import annotations

import pytest

from standfast.executor.agent_metadata import AgentMetadata, Parameter
from standfast.host.secret_files import intact_secrets
from standfast.shell import agent_lookup
from standfast.shell.editing import resource_secrets
from standfast.shell.hosts.other_nodes import NodeResult
from tests.unit.shell import shell_rig
from tests.unit.shell.applying_shell import UNCHANGED, Cluster

pytestmark = pytest.mark.not_repeated("secret", "these tests set the secret themselves")

DEVICE = "primitive power stonith:fence_toy params ip=192.0.2.1 password={} pcmk_host_list=test-node-1"
KEY = ("power", "password")


@pytest.fixture
def cluster(tmp_path, monkeypatch):
    metadata = AgentMetadata("fence_toy", parameters=(Parameter("ip"), Parameter("password")))
    monkeypatch.setitem(shell_rig.INSTALLED, ("stonith", "", "fence_toy"), metadata)
    monkeypatch.setattr(resource_secrets, "STATE_DIR", tmp_path / "state")
    monkeypatch.setattr(
        resource_secrets, "run_command_on_nodes", lambda nodes, *_: [NodeResult(each, 255, b"", "") for each in nodes]
    )
    monkeypatch.setattr(resource_secrets, "copy_file_to_nodes", lambda *_: [])
    made = Cluster(tmp_path / "cluster.crm")
    made.session.options.secrets_folder = str(tmp_path / "secrets")
    made.manager.secrets = {"is_shared": True, "held": {"test-node-1": [KEY], "test-node-2": [KEY]}, "conflicts": []}
    yield made
    agent_lookup.cached_metadata.cache_clear()


def test_typed_password_is_in_no_request(cluster, tmp_path):
    is_good, _, errors = cluster.run("configure", *DEVICE.format("hunter2").split())
    assert is_good, errors
    assert "hunter2" not in str(cluster.manager.requests)
    assert "lrm://" in "".join(cluster.commits())
    assert intact_secrets(tmp_path / "secrets") == {KEY: "hunter2"}


def test_file_with_the_stored_password_is_no_change_and_another_password_replaces_it(cluster, tmp_path):
    assert not cluster.apply(DEVICE.format("hunter2"), "--check")[0]
    assert intact_secrets(tmp_path / "secrets") == {}
    assert cluster.apply(DEVICE.format("hunter2"))[0]
    assert cluster.apply(DEVICE.format("hunter2"))[:2] == (True, UNCHANGED)

    assert cluster.apply(DEVICE.format("hunter3"))[0]
    assert "hunter" not in str(cluster.manager.requests)
    assert "resource.cleanup" in [request["verb"] for request in cluster.manager.requests]
    assert intact_secrets(tmp_path / "secrets") == {KEY: "hunter3"}


@pytest.mark.parametrize("obstacle", ["not root", "other engine", "a node lacks it"])
def test_password_stays_in_the_cib_if_a_node_could_not_fence_otherwise(cluster, obstacle):
    if obstacle == "not root":
        cluster.session.options.secrets_folder = None
    cluster.manager.secrets["is_shared"] = obstacle != "other engine"
    if obstacle == "a node lacks it":
        del cluster.manager.secrets["held"]["test-node-2"]
    assert cluster.apply(DEVICE.format("hunter2"))[0]
    assert "hunter2" in "".join(cluster.commits())
