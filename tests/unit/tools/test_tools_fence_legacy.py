"""A device like `stonith:external/ipmi` fences through cluster-glue's `stonith` command, as it does under Pacemaker."""

from __future__ import annotations

import io
from pathlib import Path

import pytest

from standfast.base.agent_names import effective_fence_agent, translate_glue_plugin_parameters
from standfast.base.operations import Agent, AgentClass
from standfast.base.report import Refused
from standfast.fencing.device_actions import agent_stdin, parse_capabilities
from standfast.host import fence_agents, installed_agents
from standfast.tools import fence_legacy

STONITH = """#!/bin/sh
case "$*" in
  -L) echo external/ec2; echo meatware ;;
  "-t external/ec2 -m") echo '<resource-agent><parameters><parameter name="tag"/></parameters></resource-agent>' ;;
  *-m) exit 8 ;;
  *) echo "$* tag=$tag" >"$0.call"; exit "${fails_with:-0}" ;;
esac
"""


@pytest.fixture
def stonith(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "stonith"
    path.write_text(STONITH)
    path.chmod(0o755)
    monkeypatch.setattr(fence_legacy, "STONITH_PROGRAM_PATH", str(path))
    return path


def run_device(monkeypatch: pytest.MonkeyPatch, plugin: str, action: str, **parameters: str) -> int:
    """Run the agent with the input that the cluster gives it for a device of this type."""
    given = translate_glue_plugin_parameters(plugin, (("tag", "shop"), ("pcmk_delay_max", "15"), *parameters.items()))
    monkeypatch.setattr("sys.stdin", io.StringIO(agent_stdin(given, action, (("nodename", "node2"),)).decode()))
    return fence_legacy.main([])


@pytest.mark.parametrize(
    ("action", "options"),
    [("reboot", "-T reset node2"), ("off", "-T off node2"), ("on", "-T on node2"), ("list", "-l"), ("monitor", "-S")],
)
def test_fence_legacy_passes_the_action_and_the_device_parameters_to_the_stonith_plugin(
    stonith, monkeypatch, action: str, options: str
) -> None:
    assert effective_fence_agent("external/ec2") == "fence_legacy"
    assert run_device(monkeypatch, "external/ec2", action) == 0
    assert stonith.with_suffix(".call").read_text() == f"-t external/ec2 -E {options} tag=shop\n"


@pytest.mark.usefixtures("stonith")
def test_fence_legacy_maps_plugin_exit_code_2_to_generic_failure(monkeypatch) -> None:
    assert run_device(monkeypatch, "meatware", "off", fails_with="2") == 1


def test_fence_legacy_metadata_advertises_the_list_action_but_no_status_action(capsys) -> None:
    assert fence_legacy.main(["-o", "metadata"]) == 0
    capabilities = parse_capabilities(capsys.readouterr().out.encode())
    assert capabilities.actions == {"on", "off", "reboot", "list", "monitor", "metadata"}
    assert capabilities.argument == ""


def test_plugin_name_that_escapes_the_plugin_folder_is_not_run(stonith) -> None:
    assert effective_fence_agent("external/../../x") == "external/../../x"
    assert fence_legacy.main(["-o", "monitor", "--plugin", "external/../../x"]) != 0
    assert not stonith.with_suffix(".call").exists()


def test_fence_legacy_suggests_installing_cluster_glue_if_it_is_missing(stonith, monkeypatch, capsys) -> None:
    stonith.unlink()
    assert run_device(monkeypatch, "external/ec2", "monitor") != 0
    assert "install cluster-glue" in capsys.readouterr().err


def test_installed_stonith_plugins_are_listed_as_agents_and_provide_metadata(stonith) -> None:
    places = installed_agents.AgentDirectories(fence_dirs=(str(stonith.parent),))
    assert {"external/ec2", "meatware"} <= set(installed_agents.list_agents("stonith", places=places))
    assert b'name="tag"' in installed_agents.metadata(Agent(AgentClass.STONITH, "", "external/ec2"), places=places)
    with pytest.raises(Refused):
        installed_agents.metadata(Agent(AgentClass.STONITH, "", "external/absent"), places=places)


def test_stonith_admin_describes_and_validates_a_plugin(monkeypatch) -> None:
    monkeypatch.setattr(installed_agents, "metadata", lambda agent: f"<resource-agent name='{agent.type}'/>".encode())
    assert fence_agents.metadata("external/ec2").stdout == "<resource-agent name='external/ec2'/>"
    assert fence_agents.check("external/ec2", {"tag": "shop"}).code == 0
