"""Compares the operation history with that of Pacemaker 2.1.5, using recorded values and, if installed, crm_simulate."""

from __future__ import annotations

import contextlib
import re
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path
from xml.sax.saxutils import quoteattr

import pytest
from hypothesis import given
from hypothesis import strategies as st
from lxml import etree

from standfast.base.byte_reader import Malformed
from standfast.base.operations import Agent, AgentClass, OperationRequest, OpStatus
from standfast.base.primitive_settings import parameters_digest
from standfast.executor import lrm_rsc_op
from standfast.executor.agent_metadata import AgentMetadata, parse
from standfast.executor.executor_effects import Result
from tests.unit.executor.executor_lab import DUMMY

UUID = "xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx"
PARAMETERS = (("fake", "a<\"b&'c"), ("state", "/tmp/x"))


def result(
    action: str = "start",
    rc: int = 0,
    status: OpStatus = OpStatus.DONE,
    interval_ms: int = 0,
    expected: int = 0,
    parameters: tuple[tuple[str, str], ...] = PARAMETERS,
    meta: tuple[tuple[str, str], ...] = (),
    reason: str = "",
) -> Result:
    timeout_ms = 15_000 if action == "monitor" else 20_000
    asked = OperationRequest("d", DUMMY, action, interval_ms, timeout_ms, parameters, meta, f"2:-1:{expected}:{UUID}")
    return Result(asked, 2, status, rc, reason, 1_795_357_015, 1_795_357_099, 12, 3)


def test_start_entry_matches_the_one_that_crm_simulate_writes() -> None:
    (entry,) = lrm_rsc_op.history_entries_for_result(result(), "n1")
    assert entry.xml() == (
        f'<lrm_rsc_op id="d_last_0" operation_key="d_start_0" operation="start" crm-debug-origin="standfast" '
        f'crm_feature_set="3.16.1" transition-key="2:-1:0:{UUID}" transition-magic="0:0;2:-1:0:{UUID}" exit-reason="" '
        f'on_node="n1" call-id="2" rc-code="0" op-status="0" interval="0" last-rc-change="1795357015" exec-time="12" '
        f'queue-time="3" op-digest="9a183baedf01a71991a3717d42d1b1fd"/>'
    )


def test_recurring_monitor_entry_has_its_own_id_digest_and_last_rc_change() -> None:
    (entry,) = lrm_rsc_op.history_entries_for_result(result("monitor", interval_ms=10_000), "n1")
    assert entry.id == "d_monitor_10000"
    assert entry.get("op-digest") == "bf3f4d39a96a0a082bb1e977adf18603"
    assert entry.get("last-rc-change") == "1795357099"


@pytest.mark.parametrize(
    ("ended", "ids", "reason"),
    [
        (result("monitor", 7, expected=7), ["d_last_0"], ""),
        (result("monitor", 0, expected=7, reason="why"), ["d_last_failure_0", "d_last_0"], "why"),
        (result("start", 1, reason="why"), ["d_last_failure_0", "d_last_0"], "why"),
        (result("start", 1, OpStatus.TIMEOUT), ["d_last_failure_0", "d_last_0"], ""),
        (result("monitor", 7, interval_ms=10_000, reason="why"), ["d_last_failure_0"], "why"),
        (result("migrate_to", 1), ["d_migrate_to_0"], ""),
        (result("migrate_from", 0), ["d_migrate_from_0"], ""),
        (result("notify", 1), [], ""),
        (result("meta-data", 0), [], ""),
        (result("monitor", 0, OpStatus.CANCELLED, 10_000), [], ""),
        (result("start", 0, reason="not told when all is well"), ["d_last_0"], ""),
    ],
)
def test_result_creates_history_entries_with_the_expected_ids(ended: Result, ids: list[str], reason: str) -> None:
    entries = lrm_rsc_op.history_entries_for_result(ended, "n1")
    assert [e.id for e in entries] == ids
    assert all(e.get("exit-reason") == reason for e in entries)


def test_reload_is_recorded_as_a_start_on_success_and_as_a_monitor_on_failure() -> None:
    assert lrm_rsc_op.history_entries_for_result(result("reload-agent"), "n")[0].get("operation_key") == "d_start_0"
    failed = lrm_rsc_op.history_entries_for_result(result("reload", 1, OpStatus.ERROR), "n")[0]
    assert (failed.id, failed.get("operation")) == ("d_last_failure_0", "monitor")


def test_migration_entry_records_source_and_target() -> None:
    meta = (("migrate_source", "n1"), ("migrate_target", "n2"), ("timeout", "20000"))
    entry = lrm_rsc_op.history_entries_for_result(result("migrate_to", meta=meta), "n1")[0]
    assert (entry.get("migrate_source"), entry.get("migrate_target")) == ("n1", "n2")


def test_history_entry_is_created_for_a_pending_monitor_and_deleted_on_cancellation() -> None:
    (entry,) = lrm_rsc_op.pending_history_entries(result("monitor", interval_ms=10_000).request, "n1", 5)
    shown = [entry.get(name) for name in ("id", "call-id", "rc-code", "op-status", "transition-magic")]
    assert shown == ["d_monitor_10000", "-1", "193", "-1", f"-1:193;2:-1:0:{UUID}"]
    assert lrm_rsc_op.pending_history_entries(result("notify").request, "n1", 5) == ()
    cancelled = result("monitor", 0, OpStatus.CANCELLED, 10_000)
    assert lrm_rsc_op.cancelled_entry_id(cancelled) == "d_monitor_10000"
    assert lrm_rsc_op.cancelled_entry_id(result()) is None


def test_only_a_successful_health_check_monitor_deletes_its_last_failure_entry() -> None:
    good, bad = result("monitor", 0, OpStatus.DONE, 2000), result("monitor", 190, OpStatus.DONE, 2000)
    check = Agent(AgentClass.OCF, "standfast", "check")
    ended = [
        lrm_rsc_op.failure_entry_id_to_delete(replace(each, request=replace(each.request, agent=check))) for each in (good, bad)
    ]
    assert ended == ["d_last_failure_0", None]
    assert lrm_rsc_op.failure_entry_id_to_delete(good) is None, "of all else it stays to be looked at"


# ---- digests --------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("value", "md5"),  # Each md5 is the op-digest that crm_simulate 2.1.5 writes for a="x" + value + "y".
    [
        ("<", "d8bd8c71626601d1f98f1181bc4b4945"),
        (">", "ce3214ab56149701399497cafeef2afd"),
        ("&", "6a00f9f3e0141ce6a9f8c41c9562d74c"),
        ('"', "0b2ea893db5128091cb520af4ea3d991"),
        ("'", "23e36eb890284ce8bbb3f60404d5092b"),
        ("\t", "7b69de76e7ae09f98e5215a81bb01524"),
        ("\n", "346b3e9e072cf528fc8ce103ab3d51bf"),
        ("\r", "2d59a1f17d8204ead42cb227ab580baf"),
        ("é", "eae009705f469dffa5f104cbaf087e1d"),
        ("\x7f", "df87de81020b964b5bb6f5967daa261b"),
        ("😀", "a733aa2ef4d7b2fc7bb7cd2708dba9b8"),
    ],
)
def test_digest_of_special_characters_matches_pacemaker(value: str, md5: str) -> None:
    assert parameters_digest({"a": f"x{value}y"}) == md5


def test_digest_matches_pacemaker_for_empty_and_unsorted_parameters() -> None:
    assert parameters_digest({}) == "f2317cad3d54cec5d7d7aa7d0bf35cf8"
    names = ["b", "B", "a10", "a2", "_x", "a-1", "id", "on_node", "CRM_meta_x", "op-digest", "pcmk_external_ip"]
    parameters = (*zip(names, "123456789ab", strict=True), ("OCF_CHECK_LEVEL", "1"), ("crm_feature_set", "v"))
    values = dict(parameters) | {"op-digest": "1", "pcmk_external_ip": "k"}
    asked = replace(result().request, parameters=tuple(values.items()))
    assert parameters_digest(lrm_rsc_op.parameters_for_op_digest(asked)) == "b8df09abe8aa739cda88a9165360bd71"


def _metadata(version: str, actions: str, *parameters: str) -> AgentMetadata:
    listed = "".join(parameters)
    return parse(
        f'<resource-agent name="x"><version>{version}</version><parameters>{listed}</parameters>'
        f"<actions>{actions}</actions></resource-agent>".encode()
    )


OLD = _metadata("1.0", '<action name="reload"/>', '<parameter name="state" unique="1"/>', '<parameter name="fake"/>')
NEW = _metadata(
    "1.1", '<action name="reload-agent"/>', '<parameter name="state"/>', '<parameter name="fake" reloadable="1"/>',
    '<parameter name="passwd"/>',
)  # fmt: skip


def test_restart_digest_covers_only_non_reloadable_parameters() -> None:
    state_only = parameters_digest({"state": "/tmp/x"})
    for metadata in (OLD, NEW):
        (entry,) = lrm_rsc_op.history_entries_for_result(result(), "n1", metadata)
        assert " state " in (entry.get("op-force-restart") or "")
        assert entry.get("op-restart-digest") == state_only
    # Monitors are not reloadable, and a stop needs no meta-data.
    assert (
        lrm_rsc_op.history_entries_for_result(result("monitor", interval_ms=10_000), "n1", OLD)[0].get("op-force-restart") is None
    )
    assert lrm_rsc_op.history_entries_for_result(result("stop"), "n1", OLD)[0].get("op-force-restart") is None


def test_secure_digest_excludes_private_parameters() -> None:
    (entry,) = lrm_rsc_op.history_entries_for_result(result(parameters=(*PARAMETERS, ("passwd", "secret"))), "n1", NEW)
    assert entry.get("op-secure-params") == " passwd "
    assert entry.get("op-secure-digest") == parameters_digest(dict(PARAMETERS))


def test_an_agent_that_cannot_reload_has_no_restart_digest() -> None:
    assert lrm_rsc_op.history_entries_for_result(result(), "n1", _metadata("1.1", "", ""))[0].get("op-restart-digest") is None


# ---- transition keys ------------------------------------------------------------------------------------------------


def test_transition_key_survives_parsing_and_formatting() -> None:
    key = lrm_rsc_op.parse_transition_key(f"4:17:7:{UUID}")
    assert (key.action, key.transition, key.target_rc, key.uuid) == (4, 17, 7, UUID)
    assert str(key) == f"4:17:7:{UUID}"
    assert lrm_rsc_op.expected_rc(f"4:17:7:{UUID}") == 7
    assert lrm_rsc_op.expected_rc("nonsense") == 0


@given(st.text(max_size=150))
def test_arbitrary_transition_key_is_parsed_or_rejected_as_malformed(text: str) -> None:
    with contextlib.suppress(Malformed):
        assert lrm_rsc_op.parse_transition_key(text).uuid in text


@given(st.text(max_size=40))
def test_history_entry_is_valid_xml_for_any_exit_reason_and_parameter(text: str) -> None:
    ended = result("start", 1, reason=text, parameters=(("p", text),))
    for entry in lrm_rsc_op.history_entries_for_result(ended, "n1"):
        read = etree.fromstring(entry.xml())
        assert list(read.attrib) == [name for name, _ in entry.attributes]
        assert len(read.get("exit-reason") or "") == len(text)


# ---- Pacemaker itself -----------------------------------------------------------------------------------------------

CIB = """<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.9" epoch="5" num_updates="0" admin_epoch="0" have-quorum="1">
<configuration><crm_config><cluster_property_set id="o"><nvpair id="o1" name="stonith-enabled" value="false"/>
</cluster_property_set></crm_config><nodes><node id="1" uname="n1"/></nodes><resources>
<primitive id="d" class="ocf" provider="heartbeat" type="Dummy"><instance_attributes id="ia">{pairs}</instance_attributes>
<operations><op id="d-m" name="monitor" interval="10s" timeout="15s"/></operations></primitive></resources><constraints/>
</configuration><status><node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member">
<lrm id="1"><lrm_resources>{history}</lrm_resources></lrm></node_state></status></cib>"""


def simulate(folder: Path, parameters: tuple[tuple[str, str], ...], entries: str = "", *arguments: str) -> tuple[str, str]:
    """Run crm_simulate, and return the resulting CIB and the printed output."""
    pairs = "".join(f'<nvpair id="z{i}" name="{n}" value={quoteattr(v)}/>' for i, (n, v) in enumerate(parameters))
    resource = f'<lrm_resource id="d" class="ocf" provider="heartbeat" type="Dummy">{entries}</lrm_resource>' if entries else ""
    (folder / "in.xml").write_text(CIB.format(pairs=pairs, history=resource))
    command = [CRM_SIMULATE, "-x", str(folder / "in.xml"), "-S", "-O", str(folder / "out.xml"), *arguments]
    said = subprocess.run(command, capture_output=True, text=True, timeout=30, check=False)
    return (folder / "out.xml").read_text(), said.stdout


CRM_SIMULATE = "/usr/sbin/crm_simulate"
"""Pacemaker's own tool. In an active virtualenv, the first one on the PATH is Standfast's."""
needs_pacemaker = pytest.mark.skipif(shutil.which(CRM_SIMULATE) is None, reason="crm_simulate is not installed")


@needs_pacemaker
@pytest.mark.parametrize("failing", [(), ("-F", "d_monitor_10000@n1=7"), ("-F", "d_start_0@n1=1")])
def test_history_entries_match_those_that_crm_simulate_writes(tmp_path: Path, failing: tuple[str, ...]) -> None:
    """For the same operation result, Standfast must produce each entry that crm_simulate writes, with equal attributes."""
    parameters = (*PARAMETERS, ("a", "tab\there é"))
    xml, _ = simulate(tmp_path, parameters, "", *failing)
    theirs = etree.fromstring(xml.encode()).findall(".//lrm_rsc_op")
    assert theirs
    made: dict[str, lrm_rsc_op.LrmRscOp] = {}
    for op in sorted(theirs, key=lambda op: int(op.get("call-id", "0"))):
        action, interval_ms = op.get("operation", ""), int(op.get("interval", "0"))
        timeout_ms = 15_000 if action == "monitor" else 20_000
        asked = OperationRequest("d", DUMMY, action, interval_ms, timeout_ms, parameters, (), op.get("transition-key", ""))
        when = int(op.get("last-rc-change", "0"))
        reason = "User-injected result" if op.get("exit-reason") else ""
        ended = Result(asked, int(op.get("call-id", "0")), OpStatus.DONE, int(op.get("rc-code", "0")), reason, when, when, 0, 0)
        made |= {entry.id: entry for entry in lrm_rsc_op.history_entries_for_result(ended, "n1")}
    for op in theirs:
        ours = dict(made[op.get("id", "")].attributes) | {"crm-debug-origin": "crm_simulate"}
        del ours["on_node"]
        assert ours == dict(op.attrib)


@needs_pacemaker
def test_crm_simulate_accepts_our_history_and_sees_no_change(tmp_path: Path) -> None:
    ended = (
        result("start", parameters=PARAMETERS),
        replace(result("monitor", interval_ms=10_000), call_id=3),
    )
    entries = "".join(e.xml() for r in ended for e in lrm_rsc_op.history_entries_for_result(r, "n1"))
    _, said = simulate(tmp_path, PARAMETERS, entries)
    assert re.search(r"d\s+\(ocf:heartbeat:Dummy\):\s+Started n1", said)
    assert "Restart" not in said
    _, changed = simulate(tmp_path, (("fake", "other"), ("state", "/tmp/x")), entries)
    assert "Restart" in changed
