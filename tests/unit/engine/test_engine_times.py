"""Tests of the timeouts derived from corosync.conf, and of the inequalities that must hold between them for every valid value."""

from __future__ import annotations

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from standfast.base.ids import US_PER_MS
from standfast.config.corosync_conf_edit import (
    can_restart_one_node_at_a_time,
    changed_setting_names,
    config_after_reload,
    setting_digests,
)
from standfast.config.parse_corosync_conf import parse_config
from standfast.engine.embedded.engine_settings import (
    CONFIGURED_TIMEOUT_MS_MAX,
    FENCING_DELAY_WHILE_REJOINING_US_MAX,
    SERVICE_STOP_ALLOWANCE_US,
    EngineTimeouts,
    timeouts_from_config,
)
from standfast.engine.embedded.lossy_link import POLLS_PER_ROUND
from standfast.engine.embedded.membership import READMISSION_WAIT_US, TWO_NODE_READMISSION_WAIT_US
from standfast.tools.config_check import summary

FILE = """totem {{
version: 2
{totem}
}}
nodelist {{
node {{
ring0_addr: 192.0.2.1
}}
node {{
ring0_addr: 192.0.2.2
}}
node {{
ring0_addr: 192.0.2.3
}}
}}
standfast {{
{own}
}}
"""


def config(totem: str = "", own: str = ""):
    return parse_config(FILE.format(totem=totem, own=own).encode())


@pytest.mark.parametrize(
    ("totem", "own", "shortest_ms", "longest_ms"),
    [
        ("", "", 375, 1000),
        ("token: 1000", "", 1650, 1650),
        ("token: 1000\ntoken_coefficient: 0", "", 1000, 1000),
        ("token: 36\ntoken_coefficient: 0", "", 36, 36),
        ("token: 30000", "", 30_650, 30_650),
        ("token: 3000\ntoken_coefficient: 100", "", 3100, 3100),
        ("token: 3000\ntoken_coefficient: 650", "", 3650, 3650),
        ("token: 30000", "silence_floor_ms: 375", 375, 1500),
        ("", "silence_floor_ms: 3000", 3000, 3000),
        ("token: 2000", "silence_floor_ms: 3000", 3000, 3000),
    ],
)
def test_peer_timeout_range_is_derived_from_the_token_and_silence_floor_settings(
    totem: str, own: str, shortest_ms: int, longest_ms: int
) -> None:
    times = timeouts_from_config(config(totem, own))
    assert (times.bound_us_min // US_PER_MS, times.learned_us_max // US_PER_MS) == (shortest_ms, longest_ms)


@pytest.mark.parametrize(
    ("totem", "own", "timeout_ms"),
    [
        ("", "", 5375),
        ("token: 5000\nconsensus: 6000", "", 8071),
        ("token: 5000\nconsensus: 6000\ntransport: udpu", "", 10_895),
        ("token: 5000\nconsensus: 6000\ninterface {\nknet_ping_interval: 200\nknet_ping_timeout: 900\n}", "", 10_495),
        ("consensus: 20000", "", 21_471),
        ("token: 3000\nconsensus: 100\ntoken_coefficient: 0", "", 3100),
        ("token: 5000\nconsensus: 6000", "silence_floor_ms: 375", 375),
    ],
)
def test_cluster_with_services_rides_out_the_silence_that_corosync_would(totem: str, own: str, timeout_ms: int) -> None:
    assert timeouts_from_config(config(totem, own)).with_patience().bound_us_min == timeout_ms * US_PER_MS


@pytest.mark.parametrize(
    ("lines", "name"),
    [
        ("consensus: 9000", "totem.consensus"),
        ("interface {\nknet_ping_interval: 200\nknet_ping_timeout: 900\n}", "totem.interface.knet_ping_interval"),
        ("interface {\nknet_pong_count: 5\n}", "totem.interface.knet_pong_count"),
    ],
)
def test_corosync_timer_changes_without_a_restart_and_is_compared_under_a_name_of_its_own(lines: str, name: str) -> None:
    before, after = config("token: 3000"), config(f"token: 3000\n{lines}")
    assert changed_setting_names(before, after) == ((name,), ())
    assert config_after_reload(before, after).corosync_equivalent_timeout_ms == after.corosync_equivalent_timeout_ms
    one, two = dict(setting_digests(before)), dict(setting_digests(after))
    assert one.keys() == two.keys(), "peers ignore a name that only one of them reports"
    assert [each for each in one if one[each] != two[each]] == [name]


@pytest.mark.parametrize(
    ("totem", "own", "is_safe"),
    [
        ("netmtu: 1300", "lease_ms: 1500", True),
        ("interface {\nmcastport: 5415\n}", "", False),
        ("keyfile: /etc/corosync/other", "", False),
        ("", "engine: corosync", False),
    ],
)
def test_nodes_may_restart_one_at_a_time_only_if_they_still_hear_each_other(totem: str, own: str, is_safe: bool) -> None:
    assert can_restart_one_node_at_a_time(config(), config(totem, own)) is is_safe


def test_default_token_coefficient_is_compatible_with_peers_on_old_releases() -> None:
    implied, without = config("token: 3000"), config("token: 3000\ntoken_coefficient: 0")
    assert setting_digests(implied, is_whole=True) == setting_digests(without, is_whole=True)


def test_reload_applies_the_default_token_coefficient_unless_the_config_sets_zero() -> None:
    assert config_after_reload(config(), config("token: 3000")).tolerated_node_silence_ms == 3650
    assert (
        config_after_reload(config("token: 3000"), config("token: 3000\ntoken_coefficient: 0")).tolerated_node_silence_ms == 3000
    )
    assert changed_setting_names(config("token: 3000"), config("token: 3000\ntoken_coefficient: 0")) == (
        ("totem.token_coefficient",),
        (),
    )


def test_default_engine_timeouts_match_the_documentation() -> None:
    times = timeouts_from_config(config())
    waits_us = (times.lease_us, times.step_down_us, times.takeover_us, times.fencing_us, times.grace_us)
    assert [wait_us // US_PER_MS for wait_us in waits_us] == [1750, 1000, 1510, 3500, 0]


def test_timeout_table_in_the_protocol_documentation_matches_the_code() -> None:
    page = (Path(__file__).parents[3] / "docs/development/protocol.md").read_text()
    rows = page.partition("<!-- waits -->\n")[2].partition("\n\n")[0].splitlines()[2:]
    short, long = (config(f"token: {token_ms}\ntoken_coefficient: 0") for token_ms in (3000, 30000))
    files = (config(), short, long, config("token: 30000", "silence_floor_ms: 375"))
    names = ("bound_us_min", "frozen_us_max", "step_down_us", "takeover_us", "frozen_takeover_us", "fencing_us", "lease_us")
    fast, *configured = map(timeouts_from_config, files)
    columns = (fast, fast.with_patience(), *configured)
    derived = [[getattr(times, name) // US_PER_MS for times in columns] for name in (*names, "grace_us")]
    assert [[int(cell) for cell in row.split("|")[2:-1]] for row in rows] == derived


def test_config_summary_suggests_the_silence_floor_setting_if_the_token_timeout_is_long() -> None:
    said = summary(config("token: 30000"))
    assert "declared down after 30650 ms\n" in said
    assert "standfast.silence_floor_ms" in said
    assert "silence_floor_ms" not in summary(config())


@given(st.integers(30, CONFIGURED_TIMEOUT_MS_MAX), st.none() | st.integers(50, 60_000), st.integers(300, 600_000))
def test_isolated_node_stops_its_services_before_takeover_and_fencing_for_any_token_timeout(token_ms, floor_ms, lease_ms) -> None:
    own = f"lease_ms: {lease_ms}\n" + (f"silence_floor_ms: {floor_ms}" if floor_ms else "")
    times = timeouts_from_config(config(f"token: {token_ms}", own))
    assert times.step_down_us * 1.01 + SERVICE_STOP_ALLOWANCE_US <= times.takeover_us + 1
    assert token_ms * US_PER_MS < times.takeover_us <= times.fencing_us
    assert times.frozen_us_max < times.lease_us
    assert times.grace_us < times.fencing_us


def test_waits_for_a_returning_node_cover_two_rounds_of_its_links_test() -> None:
    fast, patient = EngineTimeouts(), EngineTimeouts().with_patience()
    assert 2 * POLLS_PER_ROUND * fast.poll_us < READMISSION_WAIT_US
    assert 2 * POLLS_PER_ROUND * patient.poll_us < TWO_NODE_READMISSION_WAIT_US < FENCING_DELAY_WHILE_REJOINING_US_MAX
