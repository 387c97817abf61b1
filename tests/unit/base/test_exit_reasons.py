"""Tests the translation of exit reasons that arrive only as a sentence."""

from __future__ import annotations

import msgspec
import pytest

from standfast.api.monitoring_view import filter_reply_for_monitoring
from standfast.base import exit_reasons
from standfast.base.exit_reasons import ExitReason, ReasonCode
from standfast.base.operations import NativeOperationDone
from standfast.base.report import LogReport, error
from standfast.engine.engine_contract import EngineReportLogged
from standfast.runtime.keeper.address_keeper_connection import ANSWER_FRAMING

MAC = "02:00:00:00:00:02"
RELEASED_SENTENCES = [
    (exit_reasons.no_carrier_reason("eth0"), "interface eth0 has no carrier: its cable or switch port is down"),
    (exit_reasons.interface_down_reason("eth0"), "interface eth0 is down (ip link set eth0 up)"),
    (exit_reasons.interface_gone_reason("eth0"), "interface eth0 is gone"),
    (
        exit_reasons.no_host_answers_reason("eth0", "10.0.0.1"),
        "this node is cut off on eth0: neither 10.0.0.1 nor any other node answers there",
    ),
    (exit_reasons.address_in_use_reason("fd00::9", MAC), f"fd00::9 is in use by {MAC}"),
    (exit_reasons.address_also_claimed_reason(MAC), f"also claimed by {MAC}"),
    (exit_reasons.stray_address_reason("10.0.0.9"), "10.0.0.9 is on this node, which does not run it"),
    (
        exit_reasons.address_suspended_reason("10.0.0.9", exit_reasons.address_in_use_reason("10.0.0.9", MAC)),
        f"10.0.0.9 is suspended on this node: 10.0.0.9 is in use by {MAC}",
    ),
    (
        exit_reasons.address_suspended_reason("fd00::9", exit_reasons.interface_gone_reason("eth0")),
        "fd00::9 is suspended on this node: interface eth0 is gone",
    ),
]
FOREIGN_SENTENCES = [
    "the database shop is in use by postgres://admin:MARK@db",
    "10.0.0.9:80 is in use by MARK",
    "replication MARK is suspended on this node",
    "MARK: bond0 has no carrier: its cable or switch port is down",
]


@pytest.mark.parametrize(("reason", "sentence"), RELEASED_SENTENCES)
def test_sentence_of_an_earlier_release_is_translated_to_the_codes_that_the_agent_sends(
    reason: ExitReason, sentence: str
) -> None:
    assert reason.codes
    assert exit_reasons.parse(sentence) == reason


@pytest.mark.parametrize("sentence", FOREIGN_SENTENCES)
def test_same_words_from_another_agent_or_from_a_health_check_get_no_address_code(sentence: str) -> None:
    assert exit_reasons.parse(sentence).codes == ()
    assert exit_reasons.parse(exit_reasons.health_check_failure_reason("probe", sentence)).codes == (ReasonCode.CHECK_FAILED,)


@pytest.mark.parametrize("sentence", FOREIGN_SENTENCES)
def test_monitoring_client_does_not_see_agent_output_that_resembles_an_own_reason(sentence: str) -> None:
    situation = msgspec.Raw(msgspec.json.encode({"operations": [{"exit_reason": sentence}]}))
    assert b"MARK" not in msgspec.json.encode(filter_reply_for_monitoring({"situation": situation}))


def test_claim_of_another_node_is_told_from_that_of_a_foreign_host() -> None:
    reason = exit_reasons.parse(exit_reasons.address_also_claimed_reason(MAC, is_node=True).text)
    assert (reason.rival_mac, reason.is_rival_a_node) == (MAC, True)


def test_codes_from_the_address_keeper_do_not_depend_on_the_wording() -> None:
    answer = NativeOperationDone(7, 1, "any other words", reason_codes=(ReasonCode.CUT_OFF,))
    assert ANSWER_FRAMING.decode(ANSWER_FRAMING.encode(answer)[4:]) == answer


@pytest.mark.parametrize(("read_us", "paused_ms"), [(1_100_000, 7500), (4_000_000, 10_500)])
def test_ended_lease_reaches_the_manager_as_a_code_whatever_its_sentence(read_us: int, paused_ms: int) -> None:
    reason = exit_reasons.lease_expiry_reason(7.5, was_paused=True)._replace(text="any other words")
    logged = LogReport(error("ip.suspended", "it is suspended", reason.text), reason)
    received = ANSWER_FRAMING.decode(ANSWER_FRAMING.encode(EngineReportLogged.of_keeper(1_000_000, logged))[4:])
    assert received.as_log_report(read_us).reason == ExitReason("any other words", (ReasonCode.LEASE_ENDED,), paused_ms=paused_ms)


@pytest.mark.parametrize("was_paused", [False, True])
def test_ended_lease_is_recognized_in_the_log_line_of_an_earlier_keeper(was_paused: bool) -> None:
    reason = exit_reasons.lease_expiry_reason(7.5, was_paused=was_paused)
    sent = msgspec.msgpack.encode({"report": error("ip.suspended", "it is suspended", reason.text)})
    assert msgspec.msgpack.decode(sent, type=EngineReportLogged).as_log_report(10**9).reason == reason._replace(paused_ms=0)
