"""Each agent of the package fence-agents is run only with the actions and parameters that its meta-data advertises."""

from __future__ import annotations

import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from lxml import etree

from standfast.base.operations import AgentExited, RunAgent
from standfast.fencing.device_actions import FencingJobRunner
from standfast.fencing.fencing_effects import FencingJob, FencingJobFinished, FencingJobResult, RunFencingJob
from standfast.lab.lab_network import is_possible
from tests.unit.fencing.agent_table import Said, agents

HERE = "helper"


def carry_out(agent: str, said: Said, action: str, target: str = "lost") -> tuple[list[dict[str, str]], FencingJobResult]:
    """Run a fencing job, and return the input of each agent call and the job's result.

    The simulated agent always succeeds, and its status action reports "off".
    """
    runner = FencingJobRunner(HERE, (), "boot")
    job = FencingJob("1.1", "device", agent, (("pcmk_host_map", f"{target}:7"),), target, action, 20_000, 0)
    asked: list[dict[str, str]] = []
    effects = runner.step(0, RunFencingJob(job))
    while True:
        runner.check()
        for effect in effects:
            if isinstance(effect, FencingJobFinished):
                return asked, effect.ran
        launch = next(effect for effect in effects if isinstance(effect, RunAgent))
        words = dict(line.split("=", 1) for line in launch.stdin.decode().splitlines())
        if words["action"] != "metadata":
            asked.append(words)
        is_metadata, is_status = words["action"] == "metadata", words["action"] == "status"
        ended = AgentExited(launch.run, 2 if is_status else 0, said.metadata() if is_metadata else b"", b"")
        effects = runner.step(0, ended)


@pytest.mark.parametrize(("agent", "said"), agents().items())
def test_each_fence_agent_is_run_only_with_actions_and_parameters_it_supports(agent: str, said: Said) -> None:
    asked, ran = carry_out(agent, said, "reboot")
    assert ran.ok
    assert ran.unfences == any("automatic" in action for action in said.actions)
    if "reboot" in said.actions:
        assert [words["action"] for words in asked] == ["reboot"]
    else:
        assert [words["action"] for words in asked] == ["off", "status"][: 1 + ("status" in said.actions)], "and never on"
    for words in asked:
        assert words["nodename"] == "lost"
        given = {name for name in ("plug", "port") if name in words}
        assert given == set(sorted(said.names & {"plug", "port"})[:1])
        assert all(words[name] == "7" for name in given)


@pytest.mark.parametrize(("agent", "said"), agents().items())
def test_unfencing_runs_only_on_nodes_where_the_agent_supports_it(agent: str, said: Said) -> None:
    can = {action.split("+")[0] for action in said.actions}
    from_elsewhere, itself = carry_out(agent, said, "on"), carry_out(agent, said, "on", target=HERE)
    assert itself[1].ok is ("on" in can)
    assert from_elsewhere[1].ok is ("on" in can and not any("on_target" in action for action in said.actions))
    assert [words["action"] for words in from_elsewhere[0]] == ["on"] * from_elsewhere[1].ok


def ask(agent: str) -> Said:
    """Read the meta-data of an installed agent. The agent runs without a network, so that it cannot contact a device."""
    command = ["unshare", "--map-root-user", "--net", f"/usr/sbin/{agent}", "-o", "metadata"]
    root = etree.fromstring(subprocess.run(command, check=True, capture_output=True, timeout=120).stdout.strip())
    actions = {
        "+".join((action.get("name", ""), *(more for more in ("automatic", "on_target") if action.get(more) == "1")))
        for action in root.iterfind("actions/action")
        if action.get("name") in ("on", "off", "reboot", "status", "list")
    }
    names = {parameter.get("name", "") for parameter in root.iterfind("parameters/parameter")}
    return Said(frozenset(actions), frozenset(names & {"plug", "port", "nodename"}))


@pytest.mark.thorough
@pytest.mark.skipif(not is_possible(), reason="the agents run in network namespaces")
def test_recorded_agent_metadata_matches_the_installed_agents() -> None:
    installed = {name: said for name, said in agents().items() if Path(f"/usr/sbin/{name}").exists()}
    if not installed:
        pytest.skip("no agent of the package fence-agents is here")
    with ThreadPoolExecutor(2) as pool:
        assert dict(zip(installed, pool.map(ask, installed), strict=True)) == installed
