"""Replays a recorded failover in the simulator for `crm history replay`, optionally with one setting changed."""

from __future__ import annotations

from collections.abc import Sequence
from copy import deepcopy
from typing import Any

from lxml import etree

from standfast.base.durations import format_duration, parse_ms
from standfast.base.exit_codes import EXIT_USAGE
from standfast.base.report import Refused, error
from standfast.config.corosync_conf_edit import set_value
from standfast.config.parse_corosync_conf import parse_config
from standfast.history.failover_list import Failover
from standfast.history.history_entries import Entry
from standfast.host.host_interfaces import resolve_host_name
from standfast.sim import rehearsal
from standfast.sim.rehearsed_cluster import (
    RehearsedCluster,
    build_rehearsed_cluster,
    is_fencing_enabled,
    with_fencing,
    with_quorum_device,
)
from standfast.startup.quorum_section import quorum_settings

DEFAULT_FENCING_DURATION_MS = 5000
"""The assumed duration of a fencing operation if the history has no measurement."""
ADJUSTABLE_TIMING_NAMES = ("fencing", "timeout", "token", "monitor")
ADJUSTED_TIMING_MS_MAX = 60_000


def replay_failover(
    conf: str, root: etree._Element, entries: Sequence[Entry], failover: Failover, change: str
) -> tuple[str, dict[str, Any]]:
    """Simulate a recorded failover twice: with the original settings, and with the setting that `change` names.

    `change` is the value of the option --with, such as `timeout=2s`. If it is empty, only the first simulation runs. Return
    the report as text and as JSON. Raise Refused if `change` is not supported.
    """
    name, has_time, time_text = change.partition("=")
    time_ms = (parse_ms(time_text) or 0) if has_time else DEFAULT_FENCING_DURATION_MS if name == "fencing" else 0
    if change not in ("", "third-vote") and not (name in ADJUSTABLE_TIMING_NAMES and 0 < time_ms <= ADJUSTED_TIMING_MS_MAX):
        remedy = (
            f"third-vote, fencing, or a time of at most 60s for one of {', '.join(ADJUSTABLE_TIMING_NAMES)}: --with timeout=2s"
        )
        raise Refused(error("replay.usage", f"{change!r} is not a change that can be replayed", "", remedy), exit_code=EXIT_USAGE)

    record = rehearsal.reconstruct_failover(entries, failover)
    clusters = {"as it was": _simulated_cluster_from_config(conf, root)}
    if name == "third-vote":
        clusters["with a third vote"] = with_quorum_device(clusters["as it was"])
    elif name == "fencing":
        clusters[f"with fencing in {format_duration(time_ms)}"] = with_fencing(clusters["as it was"], time_ms)
    elif name:
        clusters[f"with {change}"] = _simulated_cluster_from_config(
            *_with_changed_timing(conf, root, failover.resource, name, time_ms)
        )
    plays = {}
    for words, cluster in clusters.items():
        has_devices = is_fencing_enabled(cluster) and not cluster.fencing_ms
        plays[words] = rehearsal.simulate_recorded_failover(
            with_fencing(cluster, record.fencing_ms or DEFAULT_FENCING_DURATION_MS) if has_devices else cluster, record
        )
    return rehearsal.format_replay_text(record, plays), rehearsal.replay_as_json(record, plays)


def _simulated_cluster_from_config(conf: str, root: etree._Element) -> RehearsedCluster:
    config = parse_config(conf.encode(), "corosync.conf", resolve_host_name)
    return build_rehearsed_cluster(config, root, quorum_settings(config.quorum))


def _with_changed_timing(
    conf: str, root: etree._Element, resource: str, setting: str, time_ms: int
) -> tuple[str, etree._Element]:
    """Return corosync.conf and the CIB with `setting` changed to `time_ms`. `setting` is one of:

    - "token", which sets `totem.token`, the upper limit of the failure detector's timeout;
    - "timeout", which sets both the upper and the lower limit;
    - "monitor", which sets the monitor interval of `resource`.
    """
    if setting != "monitor":
        conf = set_value(conf, "totem.token", str(time_ms))
        return set_value(conf, "standfast.silence_floor_ms", str(time_ms)) if setting == "timeout" else conf, root
    copy = deepcopy(root)
    primitives = [each for each in copy.iterfind("configuration/resources//primitive") if each.get("id") == resource]
    monitors = [op for each in primitives for op in each.iterfind("operations/op[@name='monitor']")]
    if not monitors:
        raise Refused(error("replay.no-monitor", f"{resource} has no monitor of its own"))
    for number, op in enumerate(monitors):
        # Two monitors of one resource must not have the same interval, so each gets 1 ms more than the previous one.
        op.set("interval", f"{time_ms + number}ms")
    return conf, copy
