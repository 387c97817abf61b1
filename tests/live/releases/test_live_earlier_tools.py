"""The shell, tools and client library of the first release work with the current daemons."""

from __future__ import annotations

import json
from xml.etree import ElementTree as ET

import pytest

from standfast.lab.lab_network import Host, path_of_commands, wait_until
from standfast.lab.outage_measurements import Rig
from tests.live.rigs import earlier_release

pytestmark = [pytest.mark.live, pytest.mark.thorough]

SAME = (
    "crm configure show",
    "crm resource status ha-vip",
    "crm node show",
    "crm_resource --list-raw",
    "crm_resource --resource ha-vip --locate",
    "crm_node --list",
    "crm_attribute -t crm_config -n no-quorum-policy --query",
    "crm_failcount --query -r ha-vip",
    "crmadmin --dc_lookup",
    "cibadmin --query --scope resources",
    "corosync-quorumtool -s | grep -v Date",
    "corosync-cfgtool -s",
    "corosync-cmapctl -g totem.cluster_name",
)
"""Commands whose output must be identical in both releases."""

WORK = (
    "crm configure primitive extra ocf:heartbeat:Dummy op monitor interval=10s",
    "crm -w resource stop extra",
    "crm -w resource start extra",
    "crm resource cleanup extra",
    "crm node standby {other}",
    "crm node online {other}",
    "crm_attribute -t crm_config -n by-hand -v yes",
    "crm_standby -N {other} -v off",
    "crm_resource --wait",  # A result that arrives after the query would make the queried document too old.
    "cibadmin --query > /tmp/cib-of-{name}.xml && cibadmin --replace --xml-file /tmp/cib-of-{name}.xml",
    "crm configure show > /run/all.crm && crm configure load update /run/all.crm",
    "crm -w resource stop extra && crm configure delete extra",
)
"""Typical administration commands. Each must exit with status 0."""

CLIENT = """
import json
from standfast.client.connection import Connection
manager, engine = Connection("manager"), Connection("engine")
status = manager.call("status")
version = manager.call("cib.query")["version"]
change = {"kind": "modify", "scope": "crm_config", "allow_create": True,
          "xml": '<cluster_property_set id="api"><nvpair id="api-a" name="by-program" value="yes"/></cluster_property_set>'}
answer = manager.call("cib.apply", operations=[change], client="program", user="root", base_version=version)
assert manager.call("wait", timeout_s=20)["stable"]
first = next(iter(Connection("manager").stream("events")))
peers = engine.call("engine.status")["status"]["peers"]
print(json.dumps({"dc": status["dc"], "nodes": len(status["situation"]["nodes"]), "event": sorted(first),
                  "was": version, "version": answer["version"], "members": sum(peer["member"] for peer in peers)}))
"""


@pytest.fixture
def earlier(cluster: Rig, tmp_path_factory: pytest.TempPathFactory) -> Host:
    """Return a host that runs the current daemons, but has the first release's commands on its PATH."""
    release = earlier_release.install(earlier_release.FIRST, tmp_path_factory.mktemp("first-release"))
    wait_until("all nodes online", cluster.stack.is_settled, 60, 0.1)
    host = next(iter(cluster.lab.hosts.values()))
    host.type("crm_resource --wait --timeout 30")  # The tests compare outputs, so the status must not change between them.
    host.path = release
    assert "(standfast 0.1.0)" in host.type("crm --version")
    return host


def type_with(host: Host, path: str, line: str) -> str:
    """Run `line` with `path` as the PATH. Return its output, followed by its exit code."""
    before, host.path = host.path, path
    try:
        return host.type(f"{line}; echo = $?", check=False)
    finally:
        host.path = before


def test_first_release_tools_print_the_same_output_as_current_tools(earlier: Host) -> None:
    for line in SAME:
        said = type_with(earlier, earlier.path, line)
        assert said.endswith("= 0\n"), said
        assert said == type_with(earlier, path_of_commands(), line), line


@pytest.mark.long
@pytest.mark.parametrize("line", ["crm_mon --output-as=xml", "crm configure show xml ha-vip"])
def test_xml_output_keeps_every_element_and_attribute_of_the_first_release(earlier: Host, line: str) -> None:
    old, new = (ET.fromstring(type_with(earlier, path, line).rpartition("= 0")[0]) for path in (earlier.path, path_of_commands()))
    there = {(element.tag, name) for element in new.iter() for name in (*element.keys(), "")}
    assert {(element.tag, name) for element in old.iter() for name in (*element.keys(), "")} <= there


def test_crm_shell_of_the_first_release_can_administer_the_current_daemons(cluster: Rig, earlier: Host) -> None:
    other = next(name for name in cluster.lab.hosts if name != earlier.name)
    for line in WORK:
        said = type_with(earlier, earlier.path, line.format(other=other, name=earlier.name))
        assert said.endswith("= 0\n"), f"{line}: {said}"
    assert "by-hand" in type_with(earlier, path_of_commands(), "crm configure show")


def test_program_using_the_first_release_client_works_with_the_current_daemons(earlier: Host) -> None:
    earlier.write("/run/program.py", CLIENT.encode())
    said = json.loads(earlier.type("python /run/program.py"))
    assert said["dc"] in ("test-node-1", "test-node-2")
    assert (said["nodes"], said["members"]) == (2, 2)
    assert said["version"] > said["was"]
    assert "by-program" in earlier.type("crm configure show")
