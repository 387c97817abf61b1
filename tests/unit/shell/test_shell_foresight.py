"""Tests of `crm resource why`, `crm what-if` and `commit --plan`, on a CIB file and on saved scheduler inputs."""

from __future__ import annotations

import bz2
import copy
import json
from pathlib import Path

import pytest
from lxml import etree

from standfast.base.report import warning
from standfast.runtime.manager.pe_input_files import SchedulerInputArchive
from standfast.scheduler.cluster_options import IN_MAINTENANCE_FLAG
from standfast.scheduler.plan import cluster_status_from_cib, schedule
from standfast.scheduler.simulate import simulate_graph_execution
from standfast.shell import past_decisions
from standfast.shell.past_decisions import SavedSchedulerInputs
from standfast.shell.running_cluster import RunningCluster
from tests.unit.shell.shell_rig import NOW_S, SESSION, FakeManager, Shell

CIB = """<cib have-quorum="1" dc-uuid="1" crm_feature_set="3.16.1" validate-with="pacemaker-3.9"
  epoch="1" num_updates="0" admin_epoch="0">
  <configuration>
    <crm_config><cluster_property_set id="cib-bootstrap-options">
      <nvpair id="o1" name="stonith-enabled" value="false"/>
    </cluster_property_set></crm_config>
    <nodes><node id="1" uname="node1"/><node id="2" uname="node2"/></nodes>
    <resources>
      <primitive id="ha-vip" class="ocf" provider="heartbeat" type="IPaddr2">
        <instance_attributes id="ip"><nvpair id="ip1" name="ip" value="172.16.0.100"/></instance_attributes>
        <operations><op id="m" name="monitor" interval="10s"/></operations>
      </primitive>
      <primitive id="web" class="ocf" provider="pacemaker" type="Dummy"/>
    </resources>
    <constraints>
      <rsc_colocation id="web-with-ip" rsc="web" with-rsc="ha-vip" score="INFINITY"/>
    </constraints>
    <rsc_defaults><meta_attributes id="d">
      <nvpair id="d1" name="resource-stickiness" value="1000"/></meta_attributes></rsc_defaults>
  </configuration>
  <status>
    <node_state id="1" uname="node1" in_ccm="true" crmd="online" join="member" expected="member"/>
    <node_state id="2" uname="node2" in_ccm="true" crmd="online" join="member" expected="member"/>
  </status>
</cib>
"""
BAN = '<rsc_location id="cli-ban-ha-vip-on-node1" rsc="ha-vip" node="node1" score="-INFINITY"/>'


def on_file() -> Shell:
    """Return a shell without the fake manager, so that it reads the file named by CIB_file."""
    shell = Shell()
    shell.session.cluster = RunningCluster()
    return shell


def settled(root: etree._Element) -> etree._Element:
    for _ in range(3):
        root = simulate_graph_execution(root, schedule(root, NOW_S).graph, NOW_S).cib
    return root


@pytest.fixture
def cib_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Write the CIB of a stable cluster, with ha-vip on node1, and point CIB_file at it. No scheduler inputs are archived."""
    path = tmp_path / "cib.xml"
    path.write_bytes(etree.tostring(settled(etree.fromstring(CIB))))
    monkeypatch.setenv("CIB_file", str(path))
    monkeypatch.setattr(past_decisions, "STATE_DIR", str(tmp_path))
    return path


def test_resource_why_explains_the_placement_and_what_would_change_it(cib_file: Path) -> None:
    assert cib_file.exists()
    good, out, _ = on_file().run("resource", "why", "ha-vip")
    assert good
    assert out.splitlines() == [
        "ha-vip runs on node1: node1 has 1000 from stickiness and 1000 from web-with-ip; node2 has 0.",
        "  What would change it:",
        "    crm node standby node1  -> ha-vip would move to node2",
    ]


def test_resource_why_mentions_openstack_for_a_failover_ip_that_is_about_to_start(cib_file: Path) -> None:
    cloud = '<nvpair id="o2" name="openstack-cloud" value="mycloud"/></cluster_property_set>'
    for text, name, waits in (
        (CIB, "ha-vip", False),
        (CIB.replace("</cluster_property_set>", cloud), "ha-vip", True),
        (CIB.replace("</cluster_property_set>", cloud), "web", False),
    ):
        cib_file.write_text(text)
        out = on_file().run("resource", "why", name)[1]
        assert f"{name} is about to start on node1" in out
        assert ("crm openstack status" in out) == waits


def test_resource_why_supports_full_and_json_output(cib_file: Path) -> None:
    assert cib_file.exists()
    _, out, _ = on_file().run("resource", "why", "web", "full")
    assert "    node2: -INFINITY" in out
    assert "web-with-ip: web is colocated with ha-vip (web-with-ip)" in out
    (found,) = json.loads(on_file().run("resource", "why", "web", "-o", "json")[1])
    assert found["verdict"] == "web runs on node1"
    assert found["places"][1]["causes"][0]["code"] == "why.together"


def test_resource_why_exits_with_105_for_an_unknown_resource(cib_file: Path) -> None:
    assert cib_file.exists()
    shell = on_file()
    good, out, err = shell.run("resource", "why", "nobody")
    assert (good, out) == (False, "")
    assert "Resource 'nobody' not found" in err
    assert shell.session.exit_code == 105


def test_resource_why_at_a_past_time_uses_the_saved_scheduler_input(cib_file: Path) -> None:
    """The archive has three inputs: the start, a ban ten minutes ago, and a standby five minutes ago."""
    archive = SchedulerInputArchive(cib_file.parent / "pengine")
    root = etree.fromstring(CIB)
    archive.save_input(etree.tostring(root), NOW_S - 3600, ())
    root = settled(root)
    (constraints,) = root.iter("constraints")
    constraints.append(etree.fromstring(BAN))
    archive.save_input(etree.tostring(root), NOW_S - 600, ())
    root = settled(root)
    archive.save_input(etree.tostring(root), NOW_S - 300, ())
    cib_file.write_bytes(etree.tostring(root))

    _, now, _ = on_file().run("resource", "why", "ha-vip")
    assert now.startswith("ha-vip runs on node2: node1 is banned (-INFINITY) by cli-ban-ha-vip-on-node1 since ")
    assert "; node2 has 1000 from stickiness" in now
    _, then, _ = on_file().run("resource", "why", "ha-vip", "--at", "7m")
    first, second, *_ = then.splitlines()
    assert first.startswith("As decided at ")
    assert first.endswith("(pe-input-1.bz2):")
    assert second.startswith("ha-vip runs on node1 and is about to move to node2: node1 is banned")
    good, _, err = on_file().run("resource", "why", "ha-vip", "--at", "2h")
    assert not good
    assert "no decision of that time or before is kept" in err


def test_what_if_node_down_predicts_moves_without_changing_the_cib(cib_file: Path) -> None:
    before = cib_file.read_bytes()
    _, out, _ = on_file().run("what-if", "node", "node1", "down")
    assert out.splitlines() == [
        "Suppose node1 crashes:",
        "(quorum is taken to stay as it is: two nodes usually run with two_node or a third opinion)",
        "ha-vip moves from node1 to node2",
        "web moves from node1 to node2",
    ]
    assert cib_file.read_bytes() == before


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        (("node", "node2", "standby"), ["Suppose node2 is put into standby:", "Nothing would change."]),
        (
            ("resource", "ha-vip", "fails"),
            [
                "Suppose the monitor of ha-vip on node1 finds that it is not running:",
                "ha-vip is recovered on node1",
                "1 other resource stays as it is.",
            ],
        ),
        (
            ("resource", "ha-vip", "fails", "stop"),
            [
                "Suppose the stop of ha-vip on node1 fails:",
                "ha-vip is blocked on node1: nobody moves it",
                "1 other resource stays as it is.",
            ],
        ),
        (
            ("resource", "ha-vip", "fails", "start"),
            ["Suppose the start of ha-vip on node1 fails:", "ha-vip moves from node1 to node2", "web moves from node1 to node2"],
        ),
    ],
)
def test_what_if_prints_the_forecast_for_each_kind_of_event(cib_file: Path, words: tuple[str, ...], expected: list[str]) -> None:
    assert cib_file.exists()
    _, out, _ = on_file().run("what-if", *words)
    assert out.splitlines() == expected


def test_what_if_configure_predicts_the_effect_of_a_configuration_file(cib_file: Path) -> None:
    text = cib_file.parent / "new.crm"
    text.write_text("location away web -inf: node1\nlocation away2 web -inf: node2\n")
    _, out, _ = on_file().run("what-if", "configure", str(text))
    assert out.splitlines()[:3] == [
        f"Suppose the configuration of {text} is loaded (update):",
        "web stops on node1 and stays down",
        "  node1 is banned (-INFINITY) by away; node2 is banned (-INFINITY) by away2; as a result, web is not running.",
    ]
    good, out, _ = on_file().run("what-if", "node", "node9", "down", "-o", "json")
    assert not good


def test_commit_shows_the_plan_before_it_asks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("CIB_file", raising=False)
    shell = Shell(answers=("n",))
    assert shell.file(SESSION, "configure")[0]
    shell.session.has_ended = False
    shell.manager.requests.clear()
    shell.answers[:] = ["n"]
    good, out, err = shell.type("configure", "primitive other ocf:pacemaker:Dummy", "commit --plan")
    assert not good
    assert "When this is committed:" in out
    assert "nothing was committed" in err
    assert shell.questions[-1] == "Do you want to commit (y/n)? "
    assert not [r for r in shell.manager.requests if r["verb"] == "cib.apply"]


WORSE = "after this change, if node1 fails, ha-vip and web stay down: node2 is banned"


@pytest.mark.parametrize(("commit", "question"), [("commit", "still want"), ("commit --plan", "want")])
def test_commit_that_reduces_fault_tolerance_warns_once_and_asks_for_confirmation(
    cib_file: Path, commit: str, question: str
) -> None:
    xml = cib_file.read_bytes()
    with pytest.MonkeyPatch.context() as patch:
        patch.delenv("CIB_file")
        shell = Shell(FakeManager(xml), answers=("n",))
        good, _, err = shell.type("configure", "location never ha-vip -inf: node2", commit)
        assert (good, shell.questions) == (False, [f"Do you {question} to commit (y/n)? "])
        assert err.count(WORSE) == 1
        assert not [request for request in shell.manager.requests if request["verb"] == "cib.apply"]

        harmless = Shell(FakeManager(xml), answers=("n",))
        assert harmless.type("configure", "location rather ha-vip 10: node2", "commit")[0]
        assert not harmless.questions


def test_script_that_ends_with_an_unconfirmed_commit_plan_commits_nothing(cib_file: Path) -> None:
    before = cib_file.read_bytes()
    change = "primitive other ocf:pacemaker:Dummy\ncommit --plan\n"
    good, out, err = on_file().file(change, "configure")
    assert (good, "When this is committed:" in out, "nothing was committed" in err) == (False, True, True)
    assert cib_file.read_bytes() == before
    on_file().file(f"{change}commit\n", "configure")
    assert b'id="other"' in cib_file.read_bytes()


def test_scheduler_input_archive_reuses_file_numbers_at_its_limit(tmp_path: Path) -> None:
    small = CIB.replace('name="stonith-enabled" value="false"', 'name="pe-input-series-max" value="2"').encode()
    archive = SchedulerInputArchive(tmp_path)
    names = [archive.save_input(small, NOW_S + n, ()) for n in range(3)]
    assert [path.name for path in names if path] == ["pe-input-0.bz2", "pe-input-1.bz2", "pe-input-0.bz2"]
    assert SchedulerInputArchive(tmp_path).save_input(small, NOW_S + 3, ()) == tmp_path / "pe-input-1.bz2", (
        "the number survives the process"
    )
    root = etree.fromstring(bz2.decompress((tmp_path / "pe-input-1.bz2").read_bytes()))
    assert root.get("execution-date") == str(NOW_S + 3)
    assert SchedulerInputArchive(tmp_path).save_input(small.replace(b'max" value="2"', b'max" value="0"'), NOW_S, ()) is None


def test_scheduler_inputs_of_one_second_are_listed_in_the_order_of_their_plans(tmp_path: Path) -> None:
    archive = SchedulerInputArchive(tmp_path)
    notices = [(warning("scheduler.test", "a node is lost"),), *[()] * 11]
    saved = tuple(archive.save_input(CIB.encode(), NOW_S, each) for each in notices)
    assert SavedSchedulerInputs(tmp_path).files == saved
    assert SavedSchedulerInputs(tmp_path).newest_at_or_before(NOW_S)[0].name == "pe-input-10.bz2"


def test_unwritable_scheduler_input_archive_warns_once_and_does_not_fail(capfd: pytest.CaptureFixture[str]) -> None:
    archive = SchedulerInputArchive(Path("/proc/self/nowhere"))
    assert archive.save_input(CIB.encode(), NOW_S, ()) is None
    assert archive.save_input(CIB.encode(), NOW_S, ()) is None
    assert capfd.readouterr().err.count("decisions are not kept") == 1


def test_clearstate_lists_the_resources_that_would_start_and_asks_for_confirmation(cib_file: Path) -> None:
    """node1 is lost and not yet fenced, so its services start elsewhere only after the user confirms that it is off."""
    xml = cib_file.read_text().replace('name="stonith-enabled" value="false"', 'name="stonith-enabled" value="true"')
    xml = xml.replace("</resources>", '<primitive id="power" class="stonith" type="fence_ipmilan"/></resources>')
    cib = xml.replace('uname="node1" in_ccm="true"', 'uname="node1" in_ccm="false"').encode()

    class Manager(FakeManager):
        def verb_fence_confirm(self, request: dict[str, str]) -> dict[str, str]:
            return {}

    def confirmed(shell: Shell) -> list[str]:
        return [request["node"] for request in shell.manager.requests if request["verb"] == "fence.confirm"]

    shell = Shell(Manager(cib), answers=("n",))
    good, out, err = shell.run("node", "clearstate", "node1")
    assert not good
    assert "  ha-vip starts on node2\n  web starts on node2\n" in out
    assert "run twice" in out
    assert "nothing was changed" in err
    assert confirmed(shell) == []

    shell = Shell(Manager(cib), answers=("y",))
    assert shell.run("node", "clearstate", "node1")[0]
    assert shell.questions == ["Are you sure that node1 is off (y/n)? "]
    assert confirmed(shell) == ["node1"]

    shell = Shell(Manager(cib))
    good, _, err = shell.run("node", "clearstate", "node1")
    assert (good, "crm -F node clearstate node1" in err, confirmed(shell)) == (False, True, [])

    shell = Shell(Manager(cib), answers=("n",), is_forced=True)
    assert shell.run("node", "clearstate", "node1")[0]
    assert (shell.questions, confirmed(shell)) == ([], ["node1"])


@pytest.mark.parametrize("answer", ["y", "n"])
def test_fencing_an_online_node_asks_at_a_terminal(answer: str) -> None:
    class Manager(FakeManager):
        def verb_fence(self, request: dict[str, str]) -> dict[str, str]:
            return {"delegate": "test-node-1"}

    shell = Shell(Manager(), answers=(answer,))
    shell.run("node", "fence", "test-node-2")
    assert any(request["verb"] == "fence" for request in shell.manager.requests) == (answer == "y")


def test_ready_asks_before_it_starts_what_an_offline_node_has_left_running() -> None:
    attribute = '<instance_attributes id="n1"><nvpair id="n1-m" name="maintenance" value="true"/></instance_attributes>'
    running = etree.tostring(settled(etree.fromstring(CIB))).decode()
    online = running.replace('<node id="1" uname="node1"/>', f'<node id="1" uname="node1">{attribute}</node>')
    root = etree.fromstring(online.encode())
    state = root.find("status/node_state[@uname='node1']")
    state.attrib.update({"in_ccm": "false", "crmd": "offline", "expected": "down", IN_MAINTENANCE_FLAG: "1"})
    offline = etree.tostring(root)

    class Manager(FakeManager):
        def situation(self):
            return cluster_status_from_cib(copy.deepcopy(self.cib.root), NOW_S)

    def has_changed(shell: Shell) -> bool:
        return any(request["verb"] == "cib.apply" for request in shell.manager.requests)

    shell = Shell(Manager(offline), answers=("n",))
    good, out, err = shell.run("node", "ready", "node1")
    assert (good, has_changed(shell)) == (False, False)
    assert "node1 is offline, and may still run ha-vip, web" in out
    assert "crm cluster start" in err

    agreed = Shell(Manager(offline), answers=("y",))
    forced = Shell(Manager(offline), answers=("n",), is_forced=True)
    usual = Shell(Manager(online.encode()), answers=("n",))
    for shell in (agreed, forced, usual):
        good = shell.run("node", "ready", "node1")[0]
        assert (good, has_changed(shell)) == (True, True)
        assert bool(shell.questions) == (shell is agreed)

    for command in (
        "node ready node1",
        "node attribute node1 delete maintenance",
        "configure node 1: node1 attributes maintenance=off",
    ):
        script = Shell(Manager(offline))
        good, _, err = script.run(*command.split())
        assert (good, has_changed(script), "crm -F node ready node1" in err) == (False, False, True), err


@pytest.mark.parametrize(
    ("begin", "end"),
    [
        ("maintenance on", "maintenance off"),
        ("maintenance on web", "resource maintenance web off"),
        ("maintenance on", "configure property maintenance-mode=false"),
        ("maintenance on web", "resource meta web delete maintenance"),
    ],
)
def test_end_of_a_maintenance_asks_first_while_a_node_is_offline(begin: str, end: str) -> None:
    class Manager(FakeManager):
        def situation(self):
            return cluster_status_from_cib(copy.deepcopy(self.cib.root), NOW_S)

    def end_maintenance(*, is_offline: bool = True, was_on: bool = True, **options) -> tuple[bool, bool, bool]:
        """Return whether the command succeeded, asked, and named the flag."""
        shell = Shell(Manager(etree.tostring(settled(etree.fromstring(CIB)))), **options)
        assert not was_on or shell.run(*begin.split())[0]
        if is_offline:
            state = shell.manager.cib.root.find("status/node_state[@uname='node1']")
            state.attrib.update({"in_ccm": "false", "crmd": "offline", "expected": "down"})
        good, _, err = shell.run(*end.split())
        assert any(each["maintenance"] for each in shell.session.cluster.resources()) != good
        return good, bool(shell.questions), "crm -F maintenance off" in err

    assert end_maintenance(answers=("n",)) == (False, True, False)
    assert end_maintenance(answers=("y",)) == (True, True, False)
    assert end_maintenance() == (False, False, True)
    assert end_maintenance(answers=("n",), is_forced=True) == (True, False, False)
    assert end_maintenance(answers=("n",), is_offline=False) == (True, False, False)
    assert end_maintenance(answers=("n",), was_on=False) == (True, False, False)


@pytest.mark.not_repeated("restricted", "access rules may hide the device")
def test_resource_stop_reports_an_error_if_fencing_is_on_without_a_device(cib_file: Path) -> None:
    """The command that the error suggests must also fix the problem."""
    xml = cib_file.read_text().replace('name="stonith-enabled" value="false"', 'name="stonith-enabled" value="true"')
    shell = Shell(FakeManager(xml.encode()))
    good, _, err = shell.run("resource", "stop", "web")
    assert not good
    assert "ERROR: the change is saved, but the cluster starts, stops and moves nothing" in err
    command = err.strip().rpartition("or: crm ")[2].removesuffix(")")
    assert shell.run(*command.split())[0]
    assert shell.run("resource", "start", "web")[::2] == (True, "")
