"""The process that tests whether this node could run each resource (the readiness tests).

It reads its settings from stdin, and prints the encoded report to stdout.
"""

from __future__ import annotations

import contextlib
import hmac
import math
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterable

import msgspec
from lxml import etree

from standfast.base.report import Refused
from standfast.client.daemon_connection import Connection, engine_status
from standfast.compat.date_text import parse_ctime
from standfast.diagnosis.engine_facts import EngineFacts
from standfast.diagnosis.explain.explain_resource import SchedulerInput, run_scheduler
from standfast.diagnosis.readiness_plan import resources_to_test
from standfast.diagnosis.readiness_report import (
    DataQuery,
    ReadinessReport,
    StoredData,
    decode_request,
    encode_report,
    readiness_reports,
)
from standfast.host.process_priority import use_idle_priority
from standfast.host.stored_data import look_at_data
from standfast.runtime.readiness.readiness_settings import ReadinessSettings
from standfast.runtime.readiness.resource_tests import ResourceReadinessTests
from standfast.runtime.readiness.saved_state import SAVED_STATE_FILE, SavedResourceState, read_saved_state, write_saved_state
from standfast.runtime.readiness.unit_states import unit_states

TEST_CPU_TIME_S_MAX = 120
TEST_RUN_DURATION_S_MAX = 300.0
"""No further resource is tested after this time, so that a few hanging agents cannot hold back all results."""


def run_tests(settings: ReadinessSettings, scheduler_input: SchedulerInput) -> ReadinessReport:
    """Test whether this node could run each resource that is allowed on it, and return the report.

    Also record on disk which of these resources have run on this node.
    """
    context = run_scheduler(scheduler_input)
    cluster = context.cluster
    node = cluster.find_node(settings.agents.node)
    key = _derive_checksum_key(settings.key_file)
    path = os.path.join(settings.state_dir, SAVED_STATE_FILE)
    stored = read_saved_state(path)
    known = {rsc.get("id") for rsc in scheduler_input.root.iter("primitive")}
    memories = {name: memory for name, memory in read_saved_state(path).items() if name in known}
    reports, online = readiness_reports(scheduler_input.root), [each.name for each in cluster.nodes if each.online]
    tests = ResourceReadinessTests(settings, key, context.plan.fencing, online, reports)
    results = {}
    earlier = reports.get(settings.agents.node, ReadinessReport({})).results
    changed_s = parse_ctime(scheduler_input.root.get("cib-last-written", "")) or math.inf
    units = [decode_request(each).unit for each in settings.answered]
    until_s = time.monotonic() + TEST_RUN_DURATION_S_MAX + sum(request.limit_s for request in settings.requests)
    for subject in () if node is None else resources_to_test(cluster, node):
        if time.monotonic() < until_s:
            memory = memories.setdefault(subject.id, SavedResourceState())
            if settings.started_s.get(subject.id, 0.0) > changed_s:
                memory.ran = subject.definition  # The CIB forgets that start when this node rejoins.
            results[subject.id] = tests.with_expected_listeners(tests.run(subject, memory), subject, earlier.get(subject.id))
            if subject.is_enabled and subject.is_managed and tests.is_run_as_unit(subject):
                units.append(subject.agent[2])
    if memories != stored:
        write_saved_state(path, memories)
    key_id = hmac.new(key, b"id", "sha256").hexdigest()[:8]
    return ReadinessReport(
        results,
        settings.answered,
        key_id,
        settings.action_limit,
        settings.has_own_limit,
        units=unit_states(units),
        listeners=tests.listeners_of_host(),
        systemd_listeners=tests.listeners_of_systemd(),
        socket_faults=tests.socket_faults(),
        may_pass_on=tests.may_pass_on(),
        data=_stored_data(decode_request(each).data for each in settings.answered),
    )


def _stored_data(queries: Iterable[DataQuery | None]) -> dict[str, StoredData]:
    found = {}
    for query in filter(None, queries):
        with contextlib.suppress(OSError, LookupError, subprocess.SubprocessError):
            found[query.place] = look_at_data(query)
    return found


def _derive_checksum_key(path: str) -> bytes:
    """Return the HMAC key with which the resources' files are checksummed. It is derived from the cluster key at `path`.

    Return an empty key if that file is missing or unreadable.
    """
    try:
        with open(path, "rb") as file:
            return hmac.digest(file.read(64 * 1024), b"readiness checksums", "sha256")
    except OSError:
        return b""


def main() -> None:
    # Turn SIGTERM into SystemExit, so that the cleanup code kills any agent that is still running.
    signal.signal(signal.SIGTERM, lambda _number, _frame: sys.exit(1))
    settings = msgspec.json.decode(sys.stdin.buffer.read(), type=ReadinessSettings)
    if not settings.requests:
        use_idle_priority("sf-readiness", TEST_CPU_TIME_S_MAX)
    try:
        with Connection("manager", settings.run_dir) as manager:
            xml = manager.call("cib.query")["xml"]
    except Refused as refused:
        sys.exit(refused.reports[0].as_one_line())
    root = etree.fromstring(xml.encode(), etree.XMLParser(resolve_entities=False, no_network=True, huge_tree=True))
    now_s = int(time.time())
    peers = EngineFacts.from_json(engine_status()).peers
    settings = msgspec.structs.replace(settings, peer_addresses={each.name: [ip for ip, _ in each.links] for each in peers})
    report = run_tests(settings, SchedulerInput(root, now_s, utc_offset_s=time.localtime(now_s).tm_gmtoff))
    sys.stdout.write(f"\n{encode_report(report)}\n")


if __name__ == "__main__":
    main()
