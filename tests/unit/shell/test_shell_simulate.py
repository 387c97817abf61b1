"""Tests of `crm configure simulate`, `ptest`, `graph` and `verify`, and of `crm resource scores`."""

from __future__ import annotations

import re
import stat
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from lxml import etree

from standfast.crm_language.configuration import Configuration
from standfast.shell.editing import dot_pictures
from standfast.shell.editing.dot_pictures import configuration_as_dot
from tests.repeats import examples
from tests.unit.shell.shell_rig import SESSION, Shell


@pytest.fixture
def shell() -> Shell:
    made = Shell()
    assert made.file(SESSION, "configure")[0]
    made.session.has_ended = False
    made.manager.requests.clear()
    return made


def changed(shell: Shell) -> bool:
    return any(request["verb"] == "cib.apply" for request in shell.manager.requests)


# ---- simulate -----------------------------------------------------------------------------------------------------------


def test_simulate_includes_uncommitted_changes(shell: Shell) -> None:
    good, out, err = shell.file("primitive web ocf:heartbeat:Dummy\ngroup g ha-vip web\nsimulate nograph", "configure")
    assert good, err
    lines = out.splitlines()
    assert lines[0] == "Current cluster status:"
    assert "  * Start      ha-vip     ( test-node-1 )" in lines
    assert "  * Start      web        ( test-node-1 )" in lines
    assert (
        lines.index("Transition Summary:") < lines.index("Executing Cluster Transition:") < lines.index("Revised Cluster Status:")
    )
    assert "      * web\t(ocf:heartbeat:Dummy):\t Started test-node-1" in lines


def test_ptest_is_an_alias_of_simulate_and_changes_nothing(shell: Shell) -> None:
    _, simulated, _ = shell.run("configure", "simulate", "nograph")
    good, out, err = shell.run("configure", "ptest", "nograph")
    assert (good, out, err) == (True, simulated, "")
    assert not changed(shell)


def test_simulate_shows_scores_and_utilization_only_when_asked(shell: Shell) -> None:
    assert "Assignment" not in shell.run("configure", "simulate")[1]
    out = shell.run("configure", "simulate", "scores", "utilization")[1]
    assert "Assignment Scores and Utilization Information:" in out
    assert "\npcmk__primitive_assign: ha-vip allocation score on test-node-1: 0" in out
    assert "\nOriginal: test-node-1 capacity:" in out


def test_simulate_actions_prints_only_the_transition_summary(shell: Shell) -> None:
    good, out, _ = shell.run("configure", "simulate", "actions")
    assert (good, out) == (True, "  * Start      ha-vip     ( test-node-1 )\n")
    good, out, err = shell.file("property maintenance-mode=true\nsimulate actions\nrefresh", "configure")
    assert (good, out) == (True, "")
    assert "no actions" in err


def test_simulate_shows_scheduler_notices_only_at_high_verbosity(shell: Shell) -> None:
    status = shell.manager.cib.root.find("status")
    assert status is not None
    etree.SubElement(status, "node_state", id="7", uname="gone", in_ccm="true")
    assert "gone" not in shell.run("configure", "simulate")[2]
    assert "gone" in shell.run("configure", "simulate", "vvv")[2]


def test_simulate_with_an_unknown_argument_prints_its_usage(shell: Shell) -> None:
    good, out, err = shell.run("configure", "simulate", "everything")
    assert (good, out) == (False, "")
    assert "usage: simulate [nograph] [v...] [scores] [utilization] [actions]" in err


def test_simulate_opens_a_graph_viewer_only_if_a_display_exists(
    shell: Shell, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    viewer = tmp_path / "xdot"
    viewer.write_text(f"#!/bin/sh\ncp $1 {tmp_path}/shown.tmp && mv {tmp_path}/shown.tmp {tmp_path}/shown\n")
    viewer.chmod(viewer.stat().st_mode | stat.S_IXUSR)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    monkeypatch.delenv("WAYLAND_DISPLAY", raising=False)
    monkeypatch.delenv("DISPLAY", raising=False)
    assert dot_pictures.find_dot_viewer() == ""
    assert "starting" not in shell.run("configure", "simulate")[2]
    monkeypatch.setenv("DISPLAY", ":0")
    assert "starting xdot to show transition graph" in shell.run("configure", "simulate")[2]
    assert "starting" not in shell.run("configure", "simulate", "nograph")[2]


# ---- verify and scores --------------------------------------------------------------------------------------------------


def test_configure_verify_includes_scheduler_warnings(shell: Shell) -> None:
    remark = "requires fencing but fencing is disabled"
    assert remark not in shell.run("configure", "verify")[2]
    text = "primitive w ocf:heartbeat:Dummy meta requires=fencing\nverify\nrefresh"
    assert remark in shell.file(text, "configure")[2]
    assert not changed(shell)


def test_resource_scores_prints_the_allocation_scores_of_the_live_cluster(shell: Shell) -> None:
    good, out, err = shell.run("resource", "scores")
    assert (good, err) == (True, "")
    assert out.splitlines() == [
        "pcmk__primitive_assign: ha-vip allocation score on test-node-1: 0",
        "pcmk__primitive_assign: ha-vip allocation score on test-node-2: 0",
    ]
    assert shell.run("resource", "scores", "ha-vip")[0] is False


# ---- graph --------------------------------------------------------------------------------------------------------------

EVERYTHING = """<configuration><crm_config/>
<nodes><node id="1" uname="node-1"/><node id="2" uname="node-2"/></nodes>
<resources>
 <primitive id="ha-vip" class="ocf" provider="heartbeat" type="IPaddr2"/>
 <primitive id="fence" class="stonith" type="external/nova"/>
 <group id="g"><primitive id="disk" class="systemd" type="mnt"/>
  <primitive id="web" class="ocf" provider="heartbeat" type="apache"/></group>
 <clone id="dbs"><primitive id="db" template="tpl"/></clone>
 <clone id="cg"><group id="inner"><primitive id="a" class="lsb" type="a"/></group></clone>
 <bundle id="b"><primitive id="boxed" class="ocf" provider="pacemaker" type="Dummy"/></bundle>
 <template id="tpl" class="ocf" provider="pacemaker" type="Stateful"/>
</resources>
<constraints>
 <rsc_location id="l1" rsc="ha-vip" node="node-1" score="100"/>
 <rsc_location id="l2" rsc="g"><rule id="r" score="-INFINITY">
  <expression id="e" attribute="#uname" operation="eq" value="node-2"/></rule></rsc_location>
 <rsc_location id="l3" rsc="g"><rule id="r3" score="5">
  <expression id="e3" attribute="cpu" operation="gt" value="2"/></rule></rsc_location>
 <rsc_order id="o1" first="ha-vip" then="g"/>
 <rsc_order id="o2" first="g" then="dbs" kind="Optional"/>
 <rsc_colocation id="c1" rsc="dbs" with-rsc="ha-vip" score="INFINITY"/>
 <rsc_order id="o3"><resource_set id="s1" sequential="false"><resource_ref id="ha-vip"/><resource_ref id="web"/></resource_set>
  <resource_set id="s2"><resource_ref id="db"/><resource_ref id="a"/></resource_set></rsc_order>
</constraints></configuration>"""


def test_configuration_graph_draws_nodes_resources_and_constraints() -> None:
    lines = [line.strip() for line in configuration_as_dot(Configuration(etree.fromstring(EVERYTHING))).splitlines()]
    assert (lines[0], lines[-1]) == ("digraph G {", "}")
    assert '{ rank=source; "node node-1"; "node node-2"; }' in lines
    assert any(line.startswith('"ha-vip" [label="ha-vip\\nIPaddr2", shape="box"') for line in lines)
    assert any(line.startswith('"fence" [label="fence\\nexternal/nova"') and 'style="dashed"' in line for line in lines)
    assert any(line.startswith('"db" [label="clone:db\\nStateful"') and '"#ec008c"' in line for line in lines)
    assert any(line.startswith('"disk" [label="disk\\nsystemd:mnt"') for line in lines)
    assert 'subgraph "cluster_g" {' in lines
    assert '"disk" -> "web";' in lines
    assert '"tpl" -> "db" [style="dotted", dir="back", arrowtail="open", color="#b9b9b9"];' in lines
    assert '"node node-1" -> "ha-vip" [style="dashed", dir="none", label="100"];' in lines
    assert '"node node-2" -> "disk" [style="dashed", dir="none", label="-INFINITY", lhead="cluster_g"];' in lines
    assert not any('label="5"' in line for line in lines), "a rule about something else than a name is not drawn"
    assert '"ha-vip" -> "disk" [lhead="cluster_g"];' in lines
    assert '"web" -> "db" [label="Optional", ltail="cluster_g"];' in lines
    assert any(line.startswith('"db" -> "ha-vip" [style="dotted", dir="none"') and 'label="INFINITY"' in line for line in lines)
    assert {'"ha-vip" -> "db";', '"web" -> "db";', '"db" -> "a";'} <= set(lines)


@settings(max_examples=examples(100), deadline=None)
@given(st.text(st.characters(blacklist_categories=("Cc", "Cs")), max_size=8), st.text('a"\\ -.', max_size=8))
def test_special_characters_in_names_are_escaped_in_the_graph(one: str, other: str) -> None:
    root = etree.fromstring("<configuration><nodes/><resources/><constraints/></configuration>")
    nodes, resources, constraints = root
    etree.SubElement(nodes, "node", id="1", uname=other)
    etree.SubElement(resources, "primitive", {"id": one, "class": other, "type": one, "template": other})
    etree.SubElement(constraints, "rsc_location", rsc=one, node=other, score=one)
    etree.SubElement(constraints, "rsc_order", {"first": one, "then": other, "kind": other})
    for line in configuration_as_dot(Configuration(root)).splitlines():
        bare = re.sub(r'"(?:[^"\\]|\\.)*"', "", line)
        assert '"' not in bare
        assert bare.count("[") == bare.count("]")


def test_graph_can_be_saved_printed_or_rendered_as_an_image(
    shell: Shell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    saved = tmp_path / "g.dot"
    assert shell.run("configure", "graph", "dot", str(saved)) == (True, "", "")
    assert shell.run("configure", "graph", "dot", "-") == (True, saved.read_text(), "")
    assert saved.read_text().startswith("digraph G {")
    program = tmp_path / "dot"
    program.write_text('#!/bin/sh\n[ "$1" = -Tpng ] || { echo "Format not recognized" >&2; exit 1; }\ncat > "$3"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:/usr/bin:/bin")
    image = tmp_path / "g.png"
    assert shell.run("configure", "graph", "dot", str(image), "png")[0]
    assert image.read_text() == saved.read_text()
    good, _, err = shell.run("configure", "graph", "dot", str(image), "nonsense")
    assert not good
    assert "Format not recognized" in err


def test_configure_graph_errors_name_the_cause_or_the_remedy(
    shell: Shell, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("DISPLAY", raising=False)
    monkeypatch.delenv("WAYLAND_DISPLAY", raising=False)
    assert "crm configure graph dot FILE" in shell.run("configure", "graph")[2]
    assert "install graphviz" in shell.run("configure", "graph", "dot", str(tmp_path / "x"), "png")[2]
    assert "graph type svg is not supported" in shell.run("configure", "graph", "svg")[2]
    assert "cannot be written" in shell.run("configure", "graph", "dot", "/nonexistent/x")[2]
    assert not changed(shell)
