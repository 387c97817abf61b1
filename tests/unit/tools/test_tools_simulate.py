"""Tests of crm_simulate's output, files and exit codes, including comparisons with Pacemaker if it is installed."""

from __future__ import annotations

import io
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from lxml import etree

from standfast.tools.pacemaker import crm_simulate
from tests.repeats import examples

HERE = Path(__file__).parent
CLUSTER = HERE / "simulate.xml"
ORIGINAL = next((path for path in ("/usr/sbin/crm_simulate", shutil.which("crm_simulate") or "") if Path(path).is_file()), "")


def run(*words: str) -> tuple[int, str, str]:
    """Run Standfast's crm_simulate, and return (exit code, stdout, stderr)."""
    out, err = io.StringIO(), io.StringIO()
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys, "stdout", out)
        patch.setattr(sys, "stderr", err)
        patch.setenv("TZ", "UTC")
        code = crm_simulate.main(list(words))
    return code, out.getvalue(), err.getvalue()


@pytest.fixture(scope="module")
def settled(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the CIB file that -O saves once both nodes are up, the ticket is granted, and resources are started and promoted."""
    path = tmp_path_factory.mktemp("simulate") / "settled.xml"
    code, _, _ = run("-x", str(CLUSTER), "-S", "-u", "node1", "-u", "node2", "-g", "east", "-O", str(path))
    assert code == 0
    return path


# ---- output -------------------------------------------------------------------------------------------------------------


def test_simulated_node_failure_prints_the_transition_and_revised_status(settled: Path) -> None:
    code, out, err = run("-x", str(settled), "-S", "-f", "node1")
    assert (code, err) == (0, "")
    wanted = """\
Performing Requested Modifications:
  * Failing node node1

Transition Summary:
  * Start      ha-vip     (          node2 )
  * Start      web        (          node2 )
"""
    titles = [line for line in out.splitlines() if line.endswith(":") and not line.startswith(" ")]
    assert titles == [
        "Current cluster status:",
        "Performing Requested Modifications:",
        "Transition Summary:",
        "Executing Cluster Transition:",
        "Revised Cluster Status:",
    ]
    assert bare(wanted) <= bare(out)
    assert out.endswith("\n")
    assert "ha-vip\t(ocf:heartbeat:IPaddr2):\t Started node2" in out


def bare(text: str) -> set[str]:
    return {"".join(line.split()) for line in text.splitlines()}


def test_crm_simulate_quiet_prints_only_scores_and_utilization(settled: Path) -> None:
    code, out, _ = run("-x", str(settled), "-R", "-sUQ")
    assert code == 0
    assert out.splitlines()[0] == "Original: node1 capacity: cpu=4"
    assert out.splitlines()[-1] == "Remaining: node2 capacity: cpu=2"
    assert "pcmk__assign_resource: ha-vip utilization on node1: cpu=1" in out
    assert all(re.match(r"(\w+: |\S+ promotion score )", line) for line in out.splitlines())
    assert run("-x", str(settled), "-S", "-Q")[1] == ""


def test_crm_simulate_prints_the_time_given_by_set_datetime_and_rejects_an_invalid_one(settled: Path) -> None:
    _, out, _ = run("-x", str(settled), "-S", "-t", "2030-01-01")
    assert out.startswith("Setting effective cluster time: 2030-01-01\nCurrent cluster status:\n")
    assert out.count("Setting effective cluster time: 2030-01-01\n") == 2
    code, out, err = run("-x", str(settled), "-S", "-t", "tomorrow")
    assert (code, out) == (64, "")
    assert "'tomorrow' is not a date" in err


def test_crm_simulate_xml_output_has_all_sections_and_the_exit_status() -> None:
    code, out, _ = run("-x", str(CLUSTER), "-S", "-u", "node1", "-q", "1", "-s", "-A", "-c", "--output-as=xml")
    assert code == 0
    root = etree.fromstring(out)
    assert [child.tag for child in root] == [
        "cluster_status", "modifications", "allocations", "actions", "transition", "revised_cluster_status", "status",
    ]  # fmt: skip
    assert root.find("modifications").attrib == {"quorum": "1"}  # type: ignore[union-attr]
    assert root.find("modifications/modify_node").attrib == {"action": "Online", "node": "node1"}  # type: ignore[union-attr]
    promoted = [item.attrib for item in root.iterfind("actions/rsc_action[@action='promote']")]
    assert [dict(item) for item in promoted] == [
        {"action": "promote", "resource": "db:0", "role": "Stopped", "next-role": "Promoted", "dest": "node1"}
    ]
    assert root.find("status").attrib == {"code": "0", "message": "OK"}  # type: ignore[union-attr]
    code, out, _ = run("-x", "/nonexistent", "--output-as=xml")
    assert (code, etree.fromstring(out).find("status").get("message")) == (65, "Invalid data given")  # type: ignore[union-attr]


def test_crm_simulate_with_only_an_input_file_prints_only_the_cluster_status(settled: Path) -> None:
    code, out, _ = run("-x", str(settled))
    assert code == 0
    assert "Transition Summary" not in out
    assert out.startswith("Current cluster status:\n")


def test_crm_simulate_prints_scheduler_errors_only_with_verbose(settled: Path, tmp_path: Path) -> None:
    doubtful = tmp_path / "doubtful.xml"
    doubtful.write_text(
        settled.read_text().replace(
            "<crm_config>",
            '<crm_config><cluster_property_set id="more">'
            '<nvpair id="more-1" name="no-quorum-policy" value="suicide"/></cluster_property_set>',
        )
    )
    assert run("-x", str(doubtful), "-R")[2] == ""
    assert "Resetting no-quorum-policy to 'stop' because fencing is disabled" in run("-x", str(doubtful), "-R", "-V")[2]


def test_crm_simulate_exits_with_a_config_error_for_a_cib_that_violates_the_schema(settled: Path, tmp_path: Path) -> None:
    broken = tmp_path / "broken.xml"
    broken.write_text(settled.read_text().replace('with-rsc="ha-vip"', 'with-rsc="nothing"'))
    code, out, err = run("-x", str(broken), "-R")
    assert (code, out) == (78, "")
    assert "with-rsc='nothing': no such object" in err


# ---- files --------------------------------------------------------------------------------------------------------------


def test_crm_simulate_saves_input_output_graph_and_dot_files(settled: Path, tmp_path: Path) -> None:
    names = {option: tmp_path / option[1:] for option in ("-I", "-O", "-G", "-D")}
    words = [word for option, path in names.items() for word in (option, str(path))]
    code, _, _ = run("-x", str(settled), "-S", "-d", "node1", *words)
    assert code == 0
    before, after = (etree.parse(names[option]).getroot() for option in ("-I", "-O"))
    assert before.find("status/node_state[@uname='node1']").get("crmd") == "offline"  # type: ignore[union-attr]
    assert before.find("status/node_state[@uname='node2']//lrm_resource[@id='ha-vip']/lrm_rsc_op").get("operation") == "monitor"  # type: ignore[union-attr]
    assert after.find("status/node_state[@uname='node2']//lrm_resource[@id='ha-vip']/lrm_rsc_op").get("operation") == "start"  # type: ignore[union-attr]
    graph = etree.parse(names["-G"]).getroot()
    assert graph.tag == "transition_graph"
    picture = names["-D"].read_text().splitlines()
    assert (picture[0], picture[-1]) == (' digraph "g" {', "}")
    assert '"ha-vip_start_0 node2" [ style=bold color="green" fontcolor="black"]' in picture
    assert '"ha-vip_start_0 node2" -> "web_start_0 node2" [ style = bold]' in picture
    keys = {synapse.find("action_set")[0].get("operation_key") for synapse in graph}  # type: ignore[index]
    assert {line.split('"')[1].split(" ")[0] for line in picture if "green" in line} == keys


def test_crm_simulate_in_place_option_updates_the_input_file(settled: Path, tmp_path: Path) -> None:
    mine = tmp_path / "mine.xml"
    shutil.copy(settled, mine)
    code, out, _ = run("-x", str(mine), "-X", "-d", "node1")
    assert code == 0
    assert "Revised Cluster Status:" in out
    assert "Transition Summary:\n\nExecuting" in run("-x", str(mine), "-S")[1], "nothing is left to do"
    assert run("-X", "-p")[0] == 64


def test_crm_simulate_writes_its_text_to_the_file_given_by_the_output_to_option(settled: Path, tmp_path: Path) -> None:
    target = tmp_path / "report"
    code, out, _ = run("-x", str(settled), "-R", f"--output-to={target}")
    assert (code, out) == (0, "")
    assert target.read_text() == run("-x", str(settled), "-R")[1]


def test_crm_simulate_profile_times_each_xml_file_in_a_directory(settled: Path, tmp_path: Path) -> None:
    for name in ("b.xml", "a.xml", ".hidden.xml", "notes.txt"):
        shutil.copy(settled, tmp_path / name)
    code, out, _ = run("-P", str(tmp_path), "-N", "2")
    assert code == 0
    assert re.fullmatch(r"Timings:\n  \* Testing \S+/a.xml \.\.\. \d+\.\d\d secs\n  \* Testing \S+/b.xml .*\n", out)
    assert len(etree.fromstring(run("-P", str(tmp_path), "--output-as=xml")[1]).findall("timings/timing")) == 2
    assert run("-P", str(tmp_path / "none"))[0] == 105
    assert run("-P", str(tmp_path), "-N", "many")[0] == 64


# ---- input sources and invalid arguments --------------------------------------------------------------------------------


def test_crm_simulate_live_check_only_queries_the_cluster(cluster: Any) -> None:
    code, out, _ = run("-L", "-S")
    assert code == 0
    assert "vip\t(ocf:heartbeat:IPaddr2):\t Started node1" in out
    assert [request["verb"] for request in cluster.asked] == ["cib.query"], "nothing but a question"


def test_crm_simulate_live_check_needs_a_running_cluster_or_the_cib_file_variable(
    run_dir: Path, monkeypatch: pytest.MonkeyPatch, settled: Path
) -> None:
    assert run("-L", "-R")[0] == 102
    monkeypatch.setenv("CIB_file", str(settled))
    assert run("-L", "-R")[1] == run("-x", str(settled), "-R")[1]


def test_crm_simulate_reads_its_input_from_a_pipe(settled: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    for words in (["-p"], ["-x", "-"], []):
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(settled.read_bytes())))
        assert run(*words, "-R")[1] == run("-x", str(settled), "-R")[1]


@pytest.mark.parametrize(
    ("words", "code", "said"),
    [
        (["-x", "/nonexistent"], 65, "Could not read input XML: No such file or directory"),
        (["-x", str(HERE / "conftest.py")], 65, "Could not read input XML: "),
        (["--foo"], 64, "--foo"),
        (["--output-as=html"], 105, "Error creating output format html: Unknown output format"),
        (["-x", str(CLUSTER), "-d", "nobody"], 105, 'Node "nobody" is not a cluster node'),
        (["-x", str(CLUSTER), "-S", "-O", "/nonexistent/f"], 105, "Could not create '/nonexistent/f': No such file or directory"),
        (["-x", str(CLUSTER), "-S", "-G", "/nonexistent/f"], 74, "Could not create '/nonexistent/f'"),
        (["-x", str(CLUSTER), "-S", "-D", "/nonexistent/f"], 74, "Could not create '/nonexistent/f'"),
        (["-x", str(CLUSTER), "-S", "-I", "/nonexistent/f"], 105, "Could not create '/nonexistent/f'"),
        (["-x", str(CLUSTER), "-i", "nix_start_0@node1=1"], 0, "Invalid resource name: nix"),
    ],
)
def test_crm_simulate_reports_invalid_arguments_with_the_right_exit_code(words: list[str], code: int, said: str) -> None:
    found, _, err = run(*words)
    assert found == code
    assert said in err


def test_crm_simulate_exits_with_a_config_error_for_xml_that_is_not_a_cib(tmp_path: Path) -> None:
    other = tmp_path / "other.xml"
    other.write_text("<html/>")
    code, _, err = run("-x", str(other), "-S")
    assert code == 78
    assert "<html>" in err


def test_crm_simulate_help_lists_ticket_grant_and_its_version_names_pacemaker() -> None:
    assert "--ticket-grant" in run("-h")[1]
    assert run("--version")[1].startswith("Pacemaker 2.1.5\n")


WORDS = [
    *("-S", "-R", "-u", "-d", "-i", "-F", "-t", "-Q", "-q", "-sU", "-AcV"),
    *("node1", "ha-vip_stop_0@node1=1", "2030-01-01", "0"),
]


def test_simulated_loss_of_quorum_stops_resources(settled: Path) -> None:
    assert "Stop       ha-vip" in run("-x", str(settled), "-R", "-q", "0")[1]


def test_crm_simulate_examples_in_the_documentation_run(settled: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    page = (HERE.parents[2] / "docs" / "troubleshooting.md").read_text()
    lines = [
        line.partition("#")[0].split() for line in page.splitlines() if re.match(r"(CIB_file=cib.xml )?crm_simulate -", line)
    ]
    assert len(lines) == 3
    monkeypatch.chdir(tmp_path)
    shutil.copy(settled, "cib.xml")
    monkeypatch.setenv("CIB_file", "cib.xml")
    for line in lines:
        code, out, err = run(*line[line.index("crm_simulate") + 1 :])
        assert (code, err) == (0, "")
        assert out.startswith("Current cluster status:\n")
    assert {"after.xml", "graph.xml", "graph.dot"} <= {path.name for path in tmp_path.iterdir()}


@pytest.mark.slow
@settings(max_examples=examples(60), deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.lists(st.sampled_from(WORDS), max_size=8))
def test_crm_simulate_never_crashes_on_random_arguments(words: list[str]) -> None:
    code, _, _ = run(*words, "-x", str(CLUSTER))
    assert code in {0, 64, 65, 105}


# ---- comparison with the installed Pacemaker ----------------------------------------------------------------------------

EVENTS = [
    [],
    ["-d", "node2"],
    ["-f", "node1"],
    ["-u", "node3"],
    ["-d", "node1", "-u", "node1"],
    ["-r", "east"],
    ["-b", "east", "-e", "east", "-g", "west"],
    ["-i", "ha-vip_monitor_10000@node1=7"],
    ["-i", "ping_monitor_10000@node1=7"],
    ["-i", "ping:1_start_0@node1=1"],
    ["-i", "base_monitor_10000@node1=7"],
    ["-i", "db_monitor_10000@node1=9"],
    ["-i", "ha-vip_monitor_0@node2=0"],
    ["-i", "ha-vip_monitor_10000@node1=7", "-F", "ha-vip_stop_0@node1=1"],
    ["-i", "ha-vip_monitor_10000@node1=7", "-F", "ha-vip_start_0@node1=1"],
    ["-d", "node1", "-F", "db:1_promote_0@node2=1"],
    ["-d", "node1", "-F", "db_promote_0@node2=1"],
    ["-w", "true", "-q", "0"],
    ["-t", "2030-01-01"],
]


def both(words: list[str]) -> tuple[str, str]:
    """Return the output of Pacemaker's and of Standfast's crm_simulate.

    The known differences between Pacemaker 2.1.5 and 3.x are masked.
    """
    if not ORIGINAL:
        pytest.skip("no crm_simulate is installed to compare with")
    clean = {"TZ": "UTC", "LC_ALL": "C"}
    theirs = subprocess.run([ORIGINAL, *words], capture_output=True, text=True, env=clean, timeout=60, check=True)
    return same_words(theirs.stdout), same_words(run(*words)[1])


def same_words(text: str) -> str:
    for pattern, word in (
        (r"(fail-count-[^=]*)=\S+", r"\1=N"),  # 2.1.5 prints the increment (value++)
        (r"(last-failure-[^=]*)=\d+", r"\1=T"),
        (r"fail-count=\d+", "fail-count=N"),  # 3.x counts a failed start or stop as INFINITY
        (r"last-(failure|rc-change)='[^']*'", r"last-\1=T"),
        (r"\b\w+_(assign|allocate|assignment|resource):", "assign:"),  # function names differ between versions
        (r"request=\"[^\"]*\"|name=\"last-failure[^>]*|value=\"[^\"]*\"", ""),
        (r"(last-failure|last-rc-change|fail-count)=\"[^\"]*\"", r"\1"),
        (r"function=\"[^\"]*\"", ""),
        (r"Pretending action \d+", "Pretending action N"),
    ):
        text = re.sub(pattern, word, text)
    return text


@pytest.mark.slow
@pytest.mark.parametrize("events", EVENTS, ids=" ".join)
def test_crm_simulate_text_matches_the_installed_pacemaker(events: list[str], settled: Path) -> None:
    theirs, ours = both(["-x", str(settled), "-S", "-A", "-c", *events])
    assert ours == theirs


@pytest.mark.parametrize("events", EVENTS[:9:2], ids=" ".join)
def test_crm_simulate_scores_match_the_installed_pacemaker(events: list[str], settled: Path) -> None:
    theirs, ours = both(["-x", str(settled), "-R", "-sUQ", *events])
    # Skip promotion scores: Pacemaker 2.1.5 prints them differently for a stopped instance.
    scores = [sorted(line for line in text.splitlines() if "promotion score" not in line) for text in (ours, theirs)]
    assert scores[0] == scores[1]


@pytest.mark.parametrize("events", EVENTS[:9:2], ids=" ".join)
def test_crm_simulate_xml_matches_the_installed_pacemaker(events: list[str], settled: Path) -> None:
    theirs, ours = both(["-x", str(settled), "-S", "-A", "-c", "--output-as=xml", *events])
    assert ours == theirs


@pytest.mark.slow
@pytest.mark.parametrize("events", EVENTS, ids=" ".join)
def test_crm_simulate_dot_file_and_saved_cib_match_the_installed_pacemaker(
    events: list[str], settled: Path, tmp_path: Path
) -> None:
    if not ORIGINAL:
        pytest.skip("no crm_simulate is installed to compare with")
    found: list[list[Any]] = []
    for name in ("theirs", "ours"):
        dot, cib = (str(tmp_path / f"{name}.{kind}") for kind in ("dot", "xml"))
        words = ["-x", str(settled), "-S", "-a", "-D", dot, "-O", cib, *events]
        if name == "theirs":
            subprocess.run([ORIGINAL, *words], capture_output=True, timeout=60, check=True)
        else:
            assert run(*words)[0] == 0
        found.append([sorted(set(Path(dot).read_text().splitlines())), history(Path(cib))])
    assert found[1] == found[0]


def history(path: Path) -> list[tuple[str, ...]]:
    """Return the node states and all operation results in a CIB file, as tuples that can be compared."""
    root = etree.parse(path).getroot()
    of_nodes = ("uname", "in_ccm", "crmd", "join", "expected")
    states = [tuple(state.get(name, "") for name in of_nodes) for state in root.iter("node_state")]
    names = ("id", "operation_key", "operation", "transition-key", "transition-magic", "exit-reason", "call-id", "rc-code")
    return states + sorted(
        (
            str(state.get("uname")),
            str(resource.get("id")),
            *(operation.get(name, "") for name in (*names, "interval", "op-digest")),
        )
        for state in root.iter("node_state")
        for resource in state.iter("lrm_resource")
        for operation in resource
    )


# ---- incomplete operation history in old CIBs ---------------------------------------------------------------------------

OLD_HISTORY = """<?xml version="1.0"?>
<!-- kept from a cluster of long ago -->
<cib crm_feature_set="3.0.1" validate-with="pacemaker-1.2" admin_epoch="0" epoch="1" num_updates="0" have-quorum="1">
  <!-- by hand --><?hand made?>
  <configuration>
    <crm_config><cluster_property_set id="o">
      <nvpair id="o1" name="stonith-enabled" value="false"/></cluster_property_set></crm_config>
    <nodes><node id="1" uname="n1"/></nodes>
    <resources>
      <!-- its role is that of what is in it -->
      <clone id="c"><primitive id="a" class="ocf" provider="pacemaker" type="Dummy">
        <meta_attributes id="m"><!-- on --><nvpair id="m1" name="target-role" value="Started"/></meta_attributes>
      </primitive></clone>
    </resources>
    <constraints/>
  </configuration>
  <status><node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member"><lrm id="1"><lrm_resources>
    <lrm_resource id="a" class="ocf" provider="pacemaker" type="Dummy">
    <lrm_rsc_op id="a_monitor_10000" operation="monitor" call-id="7" rc-code="1" op-status="0" interval="10000" @
      transition-key="3:4:0:6f0e" transition-magic="0:1;3:4:0:6f0e" crm_feature_set="3.0.1"/></lrm_resource>
  </lrm_resources></lrm></node_state></status>
</cib>
"""
SAID = 'node="n1" exitstatus="error" exitreason="%s" exitcode="1" call="7" status="complete"'
DATED = ' last-rc-change="2015-08-20 09:46:24Z"%s interval="10000" task="monitor"'
SPENT = ' queued="0" exec="5"'
FAILURES = {
    "": f'<failure id="a_monitor_10000" {SAID % "none"}/>',
    'exit-reason=""': f'<failure id="a_monitor_10000" {SAID % ""}/>',
    'operation_key="a_monitor_10000" exit-reason="gone"': f'<failure op_key="a_monitor_10000" {SAID % "gone"}/>',
    'last-rc-change="1440063984"': f'<failure id="a_monitor_10000" {SAID % "none"}{DATED % ""}/>',
    'last-rc-change="1440063984" exec-time="5" queue-time="0"': (
        f'<failure id="a_monitor_10000" {SAID % "none"}{DATED % SPENT}/>'
    ),
}


@pytest.mark.slow
@pytest.mark.parametrize("more", FAILURES)
def test_crm_simulate_xml_shows_only_the_failure_details_that_an_old_cib_recorded(more: str, tmp_path: Path) -> None:
    path = tmp_path / "old.xml"
    path.write_text(OLD_HISTORY.replace("@", more))
    words = ["-x", str(path), "-c", "--output-as=xml"]
    code, out, err = run(*words)
    assert (code, err) == (0, "")
    assert [line.strip() for line in out.splitlines() if "<failure " in line] == [FAILURES[more]]
    assert 'failure_ignored="false" target_role="Started">' in out
    if ORIGINAL:
        assert same_words(both(words)[0]) == same_words(out)


# ---- attributes of ping resources ---------------------------------------------------------------------------------------

PING = """\
<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0" have-quorum="1">
  <configuration>
    <crm_config><cluster_property_set id="o">
      <nvpair id="o1" name="stonith-enabled" value="false"/></cluster_property_set></crm_config>
    <nodes><node id="1" uname="n1"/></nodes>
    <resources><clone id="c"><primitive id="p" class="ocf" provider="pacemaker" type="ping"><instance_attributes id="i">
      <nvpair id="i1" name="host_list" value="192.0.2.1 192.0.2.2"/><nvpair id="i2" name="multiplier" value="100"/>
    </instance_attributes></primitive></clone></resources>
    <constraints/>
  </configuration>
  <status><node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member">
    <transient_attributes id="1"><instance_attributes id="t">
      <nvpair id="t1" name="pingd" value="@"/><nvpair id="t2" name="other" value="1"/>
    </instance_attributes></transient_attributes>
    <lrm id="1"><lrm_resources><lrm_resource id="p" class="ocf" provider="pacemaker" type="ping">
    <lrm_rsc_op id="p_start_0" operation="start" call-id="7" rc-code="0" op-status="0" interval="0"
      transition-key="3:4:0:6f0e" transition-magic="0:0;3:4:0:6f0e" crm_feature_set="3.16.1"/></lrm_resource>
  </lrm_resources></lrm></node_state></status>
</cib>
"""


@pytest.mark.parametrize(
    ("value", "said"),
    [("200", ""), ("100", "\t: Connectivity is degraded (Expected=200)"), ("0", "\t: Connectivity is lost"), ("300", "")],
)
def test_crm_simulate_shows_connectivity_state_for_ping_attributes(value: str, said: str, tmp_path: Path) -> None:
    path = tmp_path / "ping.xml"
    path.write_text(PING.replace("@", value))
    words = ["-x", str(path), "-A"]
    text, xml = run(*words)[1], run(*words, "--output-as=xml")[1]
    lines = [line for line in text.splitlines() if "\t: " in line]
    assert lines == [f"      * {'other':<32}\t: {'1':<10}", f"      * {'pingd':<32}\t: {value:<10}{said}"]
    assert '<attribute name="other" value="1"/>' in xml
    assert f'<attribute name="pingd" value="{value}" expected="200"/>' in xml
    if ORIGINAL:
        theirs, ours = both(words)
        assert ours == theirs
