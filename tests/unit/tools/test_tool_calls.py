"""The C client (packaging/tool_client.c) must behave like the Python tools for the commands that agents run in each monitor.

The tests compare the output, the exit code and the resulting attributes. Both implementations talk to the real manager logic
over a real socket.
"""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import socket
import subprocess
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from standfast.base.api_message import ApiMessage
from standfast.runtime.api_server import Caller, JsonLineServer
from tests.support.cluster import simulated_cluster
from tests.support.configuration import DUMMY, options

BUILD = Path(__file__).parents[3] / "packaging/tool_client"
CONFIRM_S = 6
TIME = re.compile(r"\d\d:\d\d:\d\d")  # Each manager has its own virtual clock.
ADMINS = 990  # The id of the group haclient in the rig.
RULES = """
<acls>
  <acl_role id="reader">
    <acl_permission id="r1" kind="read" xpath="/cib"/>
    <acl_permission id="r2" kind="deny" xpath="//nvpair[@name='site']"/>
  </acl_role>
  <acl_target id="anna"><role id="reader"/></acl_target>
</acls>
"""
AGENT = {"OCF_RESOURCE_INSTANCE": "dummy", "OCF_RESKEY_CRM_meta_on_node": "n1"}
STRANGE = (
    '<nvpair id="other" name="other" value="7"/><nvpair id="status-1-quoted" name="quoted" value="a &quot;b\\c&quot; &amp;"/>'
)

PLAIN = (
    "crm_attribute -N n1 -l reboot -n load -v 5",
    "crm_attribute -N n1 -l reboot -n load -G -q",
    "crm_attribute --node=n1 --lifetime=reboot --name=load --query",
    "crm_attribute --node n2 --lifetime reboot --name load --update -INFINITY",
    "crm_attribute -N n2 -t status -n load -G",
    "crm_attribute -N n1 -l reboot -n load -v 6",
    "crm_attribute -N n1 -l reboot -n load -D",
    "crm_attribute -N n1 -l reboot -n load -D",
    "crm_attribute -N n1 -l reboot -n load -G -q",
    "crm_attribute -N n1 -l reboot -n load -G -q -d 0",
    "crm_attribute -N n1 -l reboot -n quoted -G",
    "crm_attribute -n stonith-enabled -G -q",
    "crm_attribute -t crm_config -n stonith-enabled",
    "crm_attribute -n none -G -q",
    "crm_attribute -N n1 -l forever -n site -G -q",
    "crm_attribute -N n1 -n site",
    "crm_attribute -t nodes -n site -G",
    "crm_attribute -N n1 -l forever -n site -v west",
    "crm_attribute -t nodes -N n2 -n site -v 'far west'",
    "crm_attribute -n cluster-name -v other",
    "crm_attribute -n no-quorum-policy -v ignore",
    "crm_attribute --type crm_config --name place -s replication -v 'n1|bin.1|7'",
    "crm_attribute --type crm_config --name place -s replication -v 'n1|bin.1|8'",
    "crm_attribute --type crm_config --name place -s replication --query -q",
    "crm_attribute --type crm_config --name stonith-enabled -s replication --query",
    "crm_attribute --type crm_config --name place --query",
    "crm_attribute -l reboot -n here -v 1",
    "crm_attribute -p dummy -v 9",
    "crm_attribute --promotion dummy -l reboot -G",
    "attrd_updater -n pingd -U 100 -d 0",
    "attrd_updater -n pingd -U 100 -d 5s",
    "attrd_updater -n pingd -B 100 -d 5s -q",
    "attrd_updater -p -n pingd -Q",
    "attrd_updater -n pingd -N n2 -Q",
    "attrd_updater -n fail-count-x#monitor_0 -v 3",
    "attrd_updater -n fail-count-x#monitor_0 -Q",
    "attrd_updater -D -n pingd -d 1h",
    "attrd_updater -n '#health-cpu' -U green -d 0",
    "attrd_updater -n quoted -Q",
    "cibadmin -Q",
    "cibadmin -Q -o nodes",
    "cibadmin --query --scope=status",
    "cibadmin -Q --xpath \"//nvpair[@name='site']\"",
    "cibadmin -Q --xpath //nvpair",
    "cibadmin -Q --xpath //nothing",
    "crm_node -n",
    "crm_node --name",
    "crm_resource -r dummy -W",
    "crm_resource --resource dummy --locate --quiet",
    "crm_resource -W -r stopped",
    "crm_resource -W -r stopped -Q",
    "crm_resource -W -r member",
)
OF_AN_AGENT = (
    "crm_master -l reboot -v 10",
    "crm_master -G -q",
    "crm_master -Q -l reboot -D",
    "crm_master -G",
    "crm_attribute -l reboot -n here -v 1",
    "crm_attribute -n here -l reboot",
    "attrd_updater -n here -Q",
    "crm_attribute -p -v 100",
    "crm_attribute -p -v -INFINITY",
    "crm_attribute -p -G -q",
    "crm_attribute -G -p",
    "crm_attribute -p -D",
    "crm_mon -1 --output-as=xml",
    "crm_mon --output-as xml --one-shot",
    "crm_node -n",
)
PIPED = (
    """sed 's/validate-with="[^"]*"/validate-with="none"/'""",
    """sed 's/"east"/"west"/; s/uname="n2"/uname="n3"/'""",
    """sed 's/"east"/"söder"/'""",
    "sed 's/pacemaker-3.[0-9]*/pacemaker-2.10/'",
    "head -3",
    "cat >/dev/null",
)
"""Shell filters that change the CIB before crm_mon reads it."""
BY_AN_AGENT = "OCF_RESOURCE_INSTANCE=dummy "
LEFT = (
    "crm_attribute -n stonith-timeout -v 70",
    "crm_attribute -N n1 -l reboot -n load -v load+=2",
    "crm_attribute -N n1 -l reboot -n load -Gq",
    "crm_attribute -N n1 -l reboot -n other -v 8",
    "crm_attribute -N n1 -l reboot -n load -v ä",
    "crm_attribute -n load -v 1 -n more",
    "crm_attribute -n stonith-enabled -v false",
    "crm_master -r dummy -l forever -v 3",
    "crm_attribute -N N1 -l reboot -n load -G",
    "crm_attribute -N n9 -l reboot -n load -G",
    "crm_attribute -N n1 -l now -n load -G",
    "crm_attribute -N n1 -n site -D",
    "crm_attribute -N n1 -l reboot -P lo -G",
    "crm_attribute -N n1 -l reboot -n load -s status-1 -G",
    "crm_attribute -n place -s 'my set' -G",
    "crm_attribute -N n1 -l reboot -n load -G --output-as=xml",
    "crm_attribute",
    "crm_attribute --help",
    "crm_attribute --nothing",
    "attrd_updater -n load",
    "attrd_updater -n load -U 1 -Q",
    "attrd_updater -n load -Q -A",
    "attrd_updater -U 7",
    "crm_master -v 1 -r",
    "crm_attribute -p -v 1",
    "crm_mon -1",
    "crm_mon -1 --output-as=xml",
    "OCF_RESOURCE_INSTANCE=dummy crm_mon -1 --output-as=text",
    "OCF_RESOURCE_INSTANCE=dummy crm_mon -1 --output-as=xml --exclude=nodes",
    "cibadmin",
    "cibadmin -Q -o all",
    "cibadmin -Q -o nothing",
    "cibadmin -Q --xpath '//['",
    "cibadmin -Q -n",
    "cibadmin -Q -e --xpath //node",
    "cibadmin -C -o nodes -X '<node id=\"1\"/>'",
    "crm_node -l",
    "crm_node -n -i",
    "crm_resource -r everywhere -W",
    "crm_resource -r web -W",
    "crm_resource -r team -W",
    "crm_resource -r none -W",
    "crm_resource -r dummy",
    "crm_resource -W",
    "crm_attribute -n stonith-enabled -G -d " + "long" * 2000,
)
"""Commands that the C client passes on to the Python tools."""
OTHERS = (
    "crm_attribute -N n1 -l reboot -n load -v value++",
    "crm_attribute -N n1 -l reboot -n 'a b' -v 8",
    "crm_attribute -n no-quorum-policy -v sometimes",
    "cibadmin -Q -o acls",
    "CIB_file=cib.xml cibadmin -Q",
    "crm_attribute -n stonith-enabled -G -q >&-",
    "crm_attribute -n stonith-enabled -G -q >/dev/full",
    "{ sleep 0.5; crm_attribute -n stonith-enabled -G -q; echo $? >&2; } | exec true",
    "CIB_file=cib.xml crm_attribute -n stonith-enabled -G -q",
    "CIB_shadow=none crm_attribute -N n1 -l reboot -n load -v 5",
    "CIB_user=nobody crm_attribute -N n1 -l reboot -n load -v 5",
)
"""Commands that the manager refuses, or whose result depends on the environment or on where the output goes."""


class Manager:
    """A simulated manager behind a real socket, for the tools to connect to. `asked` records the verb of each request."""

    def __init__(self, run_dir: Path) -> None:
        self.rig = simulated_cluster()
        site = '<instance_attributes id="nodes-1"><nvpair id="nodes-1-site" name="site" value="east"/></instance_attributes>'
        strange = f'<instance_attributes id="status-1">{STRANGE}</instance_attributes>'
        state = f'<node_state id="1"><transient_attributes id="1">{strange}</transient_attributes></node_state>'
        configured = self.rig.configure_all(
            "n1",
            ("crm_config", options(stonith_enabled="false"), "modify"),
            *(("resources", xml, "create") for xml in RESOURCES.values()),
            ("nodes", f'<node id="1">{site}</node>', "modify"),
            ("status", state, "modify"),
        )
        assert configured["ok"], configured
        self.asked: list[str] = []
        self.is_old = False
        self.run_dir = run_dir
        run_dir.mkdir()
        self._server = JsonLineServer(run_dir / "manager.sock", 0o600, self._answer)
        self._loop = asyncio.new_event_loop()
        self._loop.run_until_complete(self._server.start())
        self._thread = threading.Thread(target=self._loop.run_forever)
        self._thread.start()

    def _answer(self, caller: Caller, request: ApiMessage) -> None:
        given = {name: value for name, value in request.items() if name not in {"id", "verb"}}
        self.asked.append(request["verb"])
        verb = "unknown" if self.is_old and request["verb"] == "tool.call" else request["verb"]
        answer = self.rig.ask("n1", verb, **given)
        if not answer:  # The answer waits for a slow disk.
            self.rig.run(CONFIRM_S)
            answer = self.rig.host("n1").answers[self.rig.requests][0]
        self._server.send(caller.connection, {**answer, "id": request["id"]})

    def attributes(self) -> str:
        """Return the XML of the CIB sections that hold the permanent and the transient node attributes."""
        return "".join(self.rig.ask("n1", "cib.query", scope=scope)["xml"] for scope in ("nodes", "status"))

    def close(self) -> None:
        asyncio.run_coroutine_threadsafe(self._server.stop(), self._loop).result(10)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(10)
        self._loop.close()


def dummy(name: str) -> str:
    return f'<primitive id="{name}" class="ocf" provider="pacemaker" type="Dummy"/>'


RESOURCES = {
    "dummy": DUMMY,
    "stopped": dummy("stopped").replace(
        "/>", '><meta_attributes id="m"><nvpair id="m-t" name="target-role" value="Stopped"/></meta_attributes></primitive>'
    ),
    "everywhere": f'<clone id="everywhere">{dummy("web")}</clone>',
    "team": f'<group id="team">{dummy("member")}</group>',
}


@pytest.fixture(scope="module")
def client(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build the C client, and return the folder in which it is installed under the names of the tools."""
    return built(tmp_path_factory.mktemp("client"), Path(sys.executable).parent)


@pytest.fixture(scope="module")
def caller(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Build a C client that falls back to fake tools, which only print their arguments.

    This client waits one second for the manager instead of a minute.
    """
    tools = tmp_path_factory.mktemp("stand-ins")
    for name in {line.removeprefix(BY_AN_AGENT).split()[0] for line in LEFT}:
        (tools / name).write_text('#!/bin/sh\necho "${0##*/}" "$@"\n')
        (tools / name).chmod(0o755)
    return built(tmp_path_factory.mktemp("caller"), tools, "-DANSWER_S=1")


def built(folder: Path, tools: Path, *flags: str) -> Path:
    strict = "-O2 -Werror -Wconversion -Wshadow -pedantic"
    environment = {**os.environ, "CFLAGS": " ".join((strict, *flags))}
    subprocess.run([BUILD, folder, tools], check=True, timeout=60, env=environment)
    if not (folder / "tool_client").exists():
        pytest.skip("no C compiler: the client cannot be built")
    return folder


@pytest.fixture
def managers(tmp_path: Path) -> Iterator[tuple[Manager, Manager]]:
    """Yield two identical managers: one for the Python tools and one for the C client."""
    made = (Manager(tmp_path / "python"), Manager(tmp_path / "client"))
    yield made
    for manager in made:
        manager.close()


def say(folder: Path, run_dir: Path, line: str, more: dict[str, str]) -> tuple[str, str, int]:
    environment = {"PATH": f"{folder}:{os.environ['PATH']}", "STANDFAST_RUN_DIR": str(run_dir), "LANG": "C.UTF-8", **more}
    done = subprocess.run(["sh", "-c", line], env=environment, capture_output=True, text=True, timeout=60, check=False)
    return TIME.sub("TIME", done.stdout), done.stderr, done.returncode


def compare(client: Path, managers: tuple[Manager, Manager], lines: tuple[str, ...], more: dict[str, str]) -> Iterator[list[str]]:
    """Run each line with the Python tools and with the C client, and assert equal results.

    For each line, yield the verbs that the C client's manager received.
    """
    python, ours = managers
    for line in lines:
        ours.asked.clear()
        expected = say(Path(sys.executable).parent, python.run_dir, line, more)
        assert say(client, ours.run_dir, line, more) == expected, line
        asked = list(ours.asked)
        assert ours.attributes() == python.attributes(), line
        yield asked


@pytest.mark.slow
@pytest.mark.parametrize(("lines", "more"), [(PLAIN, {}), (OF_AN_AGENT, AGENT)], ids=["by hand", "by an agent"])
def test_simple_tool_calls_are_answered_inside_the_manager(
    client: Path, managers: tuple[Manager, Manager], lines: tuple[str, ...], more: dict[str, str]
) -> None:
    for line, asked in zip(lines, compare(client, managers, lines, more), strict=True):
        assert asked == ([] if more and line.startswith("crm_node") else ["tool.call"]), line


@pytest.mark.slow
def test_manager_answers_crm_mon_for_a_cib_supplied_by_an_agent(
    client: Path, managers: tuple[Manager, Manager], tmp_path: Path
) -> None:
    """The command is that of `crm_mon_no_validation` in ocf-shellfuncs. On a fallback, the Python tool rereads the same input."""
    for number, change in enumerate(PIPED):
        script = tmp_path / f"{number}.sh"
        script.write_text(f"CIB_file=<(cibadmin -Q | {change}) crm_mon -1 --output-as=xml | sed 's/last_update time.*//'\n")
        for asked in compare(client, managers, (f"bash -o pipefail {script}",), AGENT):
            assert len(asked) == 2 - ("söder" in change), change


@pytest.mark.slow
@pytest.mark.parametrize(("text", "is_answered"), [("", True), ("long" * 1000, False)])
def test_crm_mon_for_a_large_cluster_falls_back_to_the_python_tool(
    client: Path, managers: tuple[Manager, Manager], text: str, is_answered: bool
) -> None:
    """The limit is in bytes, so a few resources with long descriptions are enough."""
    manager = managers[1]
    members = "".join(dummy(f"d{number}").replace("/>", f' description="{text}"/>') for number in range(20))
    assert manager.rig.configure("n1", "resources", f'<group id="all">{members}</group>', "create")["ok"]
    said, _, code = say(client, manager.run_dir, "crm_mon -1 --output-as=xml", AGENT)
    assert (said.count("<resource id="), said.endswith("</pacemaker-result>\n"), code) == (25, True, 0)
    assert manager.asked == (["tool.call"] if is_answered else ["tool.call", "status"])


@pytest.mark.slow
def test_unsupported_calls_fall_back_to_the_python_tools(caller: Path, managers: tuple[Manager, Manager]) -> None:
    manager = managers[1]
    before = manager.attributes()
    for line in LEFT:
        words = shlex.split(line.removeprefix(BY_AN_AGENT))
        assert say(caller, manager.run_dir, line, {}) == (f"{' '.join(words)}\n", "", 0)
    assert manager.attributes() == before


@pytest.mark.slow
def test_c_client_prints_the_same_errors_as_the_python_tools(client: Path, managers: tuple[Manager, Manager]) -> None:
    for _ in compare(client, managers, OTHERS, {}):
        pass


def test_tool_calls_respect_the_acls() -> None:
    rig = simulated_cluster()
    site = '<instance_attributes id="nodes-1"><nvpair id="nodes-1-site" name="site" value="east"/></instance_attributes>'
    rig.configure("n1", "nodes", f'<node id="1">{site}</node>')
    assert rig.configure("n1", "acls", RULES)["ok"]
    rig.configure("n1", "crm_config", options(enable_acl="true"))

    def call(line: str, user: str) -> dict[str, Any]:
        return rig.ask("n1", "tool.call", uid=ADMINS, by=(user, "haclient"), words=line.split())

    asks, sets = "crm_attribute -N n1 -n site -G -q", "crm_attribute -N n1 -l reboot -n author -v"
    assert [call(asks, user)["out"] for user in ("hacluster", "anna")] == ["east\n", ""]
    assert [call(f"{sets} {user}", user)["ok"] for user in ("hacluster", "anna")] == [True, False]
    assert not rig.ask("n1", "tool.call", uid=ADMINS + 1, words=asks.split())["ok"], "he is no administrator"


@pytest.mark.slow
def test_c_client_falls_back_to_the_python_tools_with_an_older_manager(client: Path, managers: tuple[Manager, Manager]) -> None:
    managers[1].is_old = True
    for asked in compare(client, managers, PLAIN[:2], {}):
        assert asked[0] == "tool.call"
        assert "cib.query" in asked


@pytest.mark.slow
def test_tool_call_prints_a_warning_when_a_slow_disk_has_not_saved_the_change(
    client: Path, managers: tuple[Manager, Manager]
) -> None:
    for manager in managers:
        manager.rig.host("n2").is_slow = True
    line = "crm_attribute -N n1 -n site -v north"
    assert [*compare(client, managers, (line,), {})] == [["tool.call"]]
    assert "n2 did not confirm saving it" in say(client, managers[1].run_dir, line.replace("north", "south"), {})[1]


@pytest.mark.slow
@pytest.mark.parametrize("more", [{}, AGENT], ids=["by hand", "by an agent"])
def test_c_client_behaves_like_the_python_tools_when_no_cluster_is_running(
    client: Path, tmp_path: Path, more: dict[str, str]
) -> None:
    for line in (
        "crm_attribute -N n1 -l reboot -n load -v 5",
        "attrd_updater -n load -Q",
        "crm_node -n",
        "crm_resource -r dummy -W",
    ):
        assert say(client, tmp_path, line, more) == say(Path(sys.executable).parent, tmp_path, line, more)


@pytest.mark.slow
def test_c_client_falls_back_to_the_python_tools_when_the_manager_hangs(caller: Path, tmp_path: Path) -> None:
    with socket.socket(socket.AF_UNIX) as hung:
        hung.bind(str(tmp_path / "manager.sock"))
        hung.listen(0)
        for _ in range(3):  # By the last call, the socket's listen backlog is full.
            assert say(caller, tmp_path, "crm_attribute -n 'a b' -G", {}) == ("crm_attribute -n a b -G\n", "", 0)
        assert say(caller, tmp_path, "crm_node -n", AGENT) == ("n1\n", "", 0)


@pytest.mark.slow
def test_on_an_isolated_host_only_agents_may_set_another_nodes_transient_attributes(
    client: Path, managers: tuple[Manager, Manager]
) -> None:
    """The other node would overwrite the attribute when it rejoins. Agents may still set one, to mark a replica as gone."""
    for manager in managers:
        manager.rig.install(1)
        manager.rig.run(CONFIRM_S)
    lines = ("crm_attribute -N n2 -l reboot -n load -v 5", "attrd_updater -N n2 -n load -U 5", "attrd_updater -n load -U 5")
    for line, code in zip(lines, (102, 102, 0), strict=True):
        for folder, manager in zip((Path(sys.executable).parent, client), managers, strict=True):
            said = say(folder, manager.run_dir, line, {})
            assert said[2] == code, said
            assert ("run the same command on n2" in said[1]) is (code != 0)
            assert say(folder, manager.run_dir, line.replace("load", "by-agent"), AGENT)[2] == 0
