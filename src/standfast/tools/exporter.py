"""`standfast-exporter` serves the cluster's metrics to Prometheus on port 9664.

It provides the metrics of ha_cluster_exporter under the same names, plus Standfast's own.

The exporter is a separate, unprivileged process with read-only access (group standfast-watch, api/permissions.py). Each scrape
queries the daemons in parallel, and is answered within SCRAPE_DEADLINE_S even if one of them hangs. Metric names and values
come from compat/ha_cluster_metrics.py and history/failover_list.py.
"""

from __future__ import annotations

import errno
import os
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any
from wsgiref.simple_server import WSGIServer

from lxml import etree
from prometheus_client import CollectorRegistry, Histogram, start_http_server
from prometheus_client.core import Metric

from standfast import __version__
from standfast.api.permissions import MONITORING_UNIX_GROUP
from standfast.api.status_json import cluster_state_from_json
from standfast.base.exit_codes import EXIT_ERROR, EXIT_USAGE
from standfast.base.exit_reasons import ReasonCode
from standfast.base.report import Refused, error
from standfast.cli.option_parser import option, parse_options
from standfast.cli.tool_runner import run_tool_with_raw_arguments, say
from standfast.client.daemon_connection import Connection
from standfast.client.history_source import read_history
from standfast.client.local_files import RUN_DIR
from standfast.compat.ha_cluster_metrics import (
    MetricFamily,
    Sample,
    corosync_metric_families,
    pacemaker_metric_families,
    sbd_metric_families,
)
from standfast.compat.status_text_resources import all_primitives
from standfast.compat.status_xml import render_xml
from standfast.diagnosis.database_overview import Outlook, Role, server_overviews
from standfast.diagnosis.engine_facts import EngineFacts
from standfast.diagnosis.findings.doubts import FAILED, doubtful_services
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.outages import NOT_PROMOTED, unavailable_services, unserved_addresses
from standfast.diagnosis.findings.routes import misrouted_addresses
from standfast.diagnosis.findings.under_way import is_at_work
from standfast.history.failover_list import failovers, history_metrics
from standfast.history.outage_record import OutageRecord
from standfast.host.sbd_host import readability_by_disk

if TYPE_CHECKING:
    from standfast.base.status_reply import StatusReply

DEFAULT_LISTEN_PORT = 9664
WILDCARD_LISTEN_ADDRESSES = ("::", "0.0.0.0")  # noqa: S104  # Listen everywhere, like ha_cluster_exporter. The service is off by default.
DAEMON_REPLY_TIMEOUT_S = 1.2
SCRAPE_DEADLINE_S = 1.8
"""The deadline for answering a scrape. It is far below Prometheus's default of 10 s, so that a hung daemon shows up quickly."""
HISTOGRAM_BUCKETS_S = (0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60)

HELP = f"""\
usage: standfast-exporter [OPTIONS]

  --web.listen-address=[HOST]:PORT   address to listen on (default :{DEFAULT_LISTEN_PORT}, on all addresses)
  --once                             print the metrics and exit
  --version, --help

Prometheus asks for /metrics. Run it as a member of the group {MONITORING_UNIX_GROUP}: nothing else is needed.
"""
_OPTIONS = (
    option("listen", "web.listen-address", takes="value"),
    option("path", "web.telemetry-path", takes="value"),
    option("once", "once"),
    option("version", "version"),
    option("help", "h", "help"),
)


def main(argv: Sequence[str] | None = None) -> int:
    return run_tool_with_raw_arguments("standfast-exporter", _run_exporter, list(sys.argv[1:] if argv is None else argv))


def _run_exporter(argv: Sequence[str]) -> int:
    options = parse_options(argv, _OPTIONS)
    if "help" in options or "version" in options:
        say(HELP if "help" in options else f"standfast-exporter {__version__}\n")
        return 0
    registry = CollectorRegistry()
    registry.register(ClusterCollector(registry))
    if "once" in options:
        from prometheus_client import generate_latest

        say(generate_latest(registry).decode())
        return 0
    host, port = _parse_listen_address(options.value("listen", f":{DEFAULT_LISTEN_PORT}"))
    ended = threading.Event()
    for sign in (signal.SIGTERM, signal.SIGINT):
        signal.signal(sign, lambda *_: ended.set())
    server = _start_metrics_server(host, port, registry)
    ended.wait()
    server.shutdown()
    server.server_close()
    return 0


def _start_metrics_server(host: str, port: int, registry: CollectorRegistry) -> WSGIServer:
    """Start the HTTP server on `host`, or on all IPv6 and IPv4 addresses if it is empty. Raise Refused if it cannot listen."""
    fault = None
    for place in (host,) if host else WILDCARD_LISTEN_ADDRESSES:
        try:
            return start_http_server(port, place, registry)[0]
        except OSError as refused:
            fault = refused
            if refused.errno == errno.EADDRINUSE:
                break
    assert fault is not None
    what = f"cannot listen on {host or '*'}:{port}"
    remedy = "--web.listen-address=:PORT selects another port; ss -ltnp shows what is using this one"
    raise Refused(error("exporter.address", what, fault.strerror or str(fault), remedy), exit_code=EXIT_ERROR) from fault


def _parse_listen_address(text: str) -> tuple[str, int]:
    host, _, port = text.rpartition(":")
    if not port.isdecimal() or not 0 < int(port) < 65536:
        remedy = f"--web.listen-address=127.0.0.1:{DEFAULT_LISTEN_PORT}"
        raise Refused(error("exporter.usage", f"{text!r} is not an address with a port", "", remedy), exit_code=EXIT_USAGE)
    return host.strip("[]"), int(port)


class ClusterCollector:
    """Collects the cluster's metrics for Prometheus. Scrapes may run concurrently, and share only the failover histogram."""

    def __init__(self, registry: CollectorRegistry) -> None:
        self._lock = threading.Lock()
        self._counted_us = time.time_ns() // 1000
        text = "Failovers to this node since the exporter was started, by phase (all: from the end of the service to its return)"
        self._failovers = Histogram(
            "standfast_failover_seconds", text, ("phase", "cause"), registry=registry, buckets=HISTOGRAM_BUCKETS_S
        )

    def collect(self) -> Iterator[Metric]:
        """Yield all metrics. A collector that fails or times out is reported as 0 in `ha_cluster_scrape_success`."""
        durations, successes = [], []
        parts: dict[str, Callable[[], list[MetricFamily]]] = {
            "pacemaker": self._pacemaker_metrics,
            "corosync": _corosync_metrics,
            "sbd": lambda: sbd_metric_families(readability_by_disk()),
            "history": self._history_metrics,
            "node": _manager_metrics,
        }
        begun_s = time.monotonic()
        asking = {name: _CollectorThread(name, part) for name, part in parts.items()}
        for name, part in asking.items():
            part.join(begun_s + SCRAPE_DEADLINE_S - time.monotonic())
            families = part.families  # None if the collector failed or is still running
            yield from map(_to_prometheus_metric, families or ())
            durations.append(Sample({"collector": name}, part.seconds or time.monotonic() - begun_s))
            successes.append(Sample({"collector": name}, float(families is not None)))
        yield _to_prometheus_metric(
            MetricFamily("ha_cluster_scrape_duration_seconds", "Duration of a collector scrape.", durations)
        )
        yield _to_prometheus_metric(MetricFamily("ha_cluster_scrape_success", "Whether a collector succeeded.", successes))

    @staticmethod
    def _pacemaker_metrics() -> list[MetricFamily]:
        with _connect_to_daemon("manager") as manager:
            status = manager.status()
            cib = manager.call("cib.query", scope="constraints")["xml"]
        text = render_xml(status, "crm_mon --output-as=xml")
        families = pacemaker_metric_families(etree.fromstring(text.encode()), etree.fromstring(cib.encode()))
        return [
            *families,
            failed_health_check_metric(status),
            unavailable_services_metric(status),
            services_under_way_metric(status),
            *database_metrics(status),
            *route_metrics(status),
            *failure_forecast_metrics(status),
        ]

    def _history_metrics(self) -> list[MetricFamily]:
        with _connect_to_daemon("manager") as manager:
            entries = OutageRecord(read_history(manager.call))
            local = str(manager.call("node.local")["name"])
        now_us = time.time_ns() // 1000
        self._record_new_failovers(entries, local, now_us)
        found: dict[str, MetricFamily] = {}
        for name, help_text, labels, value in history_metrics(entries, now_us):
            family = found.setdefault(name, MetricFamily(f"standfast_{name}", help_text, []))
            found[name] = family._replace(samples=[*family.samples, Sample(labels, value)])
        return list(found.values())

    def _record_new_failovers(self, entries: OutageRecord, local_node: str, now_us: int) -> None:
        """Add the failovers to this node since the last scrape to the histogram."""
        with self._lock:
            for failover in failovers(entries):
                if failover.target == local_node and self._counted_us < failover.entry.at_us <= now_us:
                    for phase, ms in (("all", failover.unserved_ms), *failover.entry.facts.get("phases", ())):
                        self._failovers.labels(str(phase), failover.cause).observe(float(ms) / 1000)
            self._counted_us = now_us


class _CollectorThread(threading.Thread):
    """A thread that runs one collector for a scrape. `families` stays None if the collector fails or times out."""

    def __init__(self, name: str, part: Callable[[], list[MetricFamily]]) -> None:
        super().__init__(name=name, daemon=True)
        self.families: list[MetricFamily] | None = None
        self.seconds = 0.0
        self._part = part
        self.start()

    def run(self) -> None:
        begun_s = time.monotonic()
        try:
            self.families = _unless_witness(self._part)
        except (Refused, OSError, KeyError, ValueError) as fault:
            sys.stderr.write(f"standfast-exporter: {self.name}: {fault}\n")
        self.seconds = time.monotonic() - begun_s


def _unless_witness(collector: Callable[[], list[MetricFamily]]) -> list[MetricFamily]:
    """Run a collector. On a witness, which has no manager to ask, its failure is no fault and gives no metrics."""
    try:
        return collector()
    except Refused:
        status = _engine_status()
        if any(witness.node == status["local"] for witness in EngineFacts.from_json(status).witnesses):
            return []
        raise


def _engine_status() -> dict[str, Any]:
    with _connect_to_daemon("engine") as engine:
        status: dict[str, Any] = engine.call("engine.status")["status"]
    return status


def _connect_to_daemon(daemon: str) -> Connection:
    """Connect to a daemon through its read-only socket if this user may, otherwise through the normal haclient socket."""
    may_watch = os.access(os.path.join(RUN_DIR, f"{daemon}-watch.sock"), os.W_OK)
    return Connection(f"{daemon}-watch" if may_watch else daemon, timeout_s=DAEMON_REPLY_TIMEOUT_S)


def failed_health_check_metric(status: StatusReply) -> MetricFamily:
    """Return a metric with one sample for each failing health check (ocf:standfast:check) and node."""
    found = {
        (each.resource.partition(":")[0], each.node)
        for each in cluster_state_from_json(status["situation"]).failures
        if ReasonCode.CHECK_FAILED in each.parsed_exit_reason.codes
    }
    samples = [Sample({"resource": resource, "node": node}, 1.0) for resource, node in sorted(found)]
    return MetricFamily(
        "standfast_check_failed", "A check fails on a node, and addresses avoid it; crm status has the reason", samples
    )


def database_metrics(status: StatusReply) -> list[MetricFamily]:
    """Return what `crm database status` shows, for each PostgreSQL, MariaDB and Redis."""
    outlooks, roles, lags, restarts = [], [], [], []
    for database in server_overviews(status, cluster_state_from_json(status["situation"])):
        outlooks.append(Sample({"resource": database.id, "outlook": str(database.outlook)}, 1.0))
        for server in database.servers:
            place = {"resource": database.id, "node": server.node}
            roles.append(Sample(place | {"role": str(server.role)}, 1.0))
            lags += [] if server.lag_s is None else [Sample(place, float(server.lag_s))]
            restarts += [Sample(place, float(len(server.awaits_restart)))] * server.has_reported
    return [
        MetricFamily("standfast_database_failover", f"What a failover would mean now: {', '.join(Outlook)}", outlooks),
        MetricFamily("standfast_database_server", f"The role of a database's server: {', '.join(Role)}", roles),
        MetricFamily("standfast_database_lag_seconds", "How far a connected replica is behind, in steps of 10 s", lags),
        MetricFamily("standfast_database_pending_restart", "How many changes a restart would apply", restarts),
    ]


def unavailable_services_metric(status: StatusReply) -> MetricFamily:
    """Return a metric for services that are unexpectedly down or not promoted, as `crm status` reports them."""
    situation = cluster_state_from_json(status["situation"])
    found = unavailable_services(situation)
    samples = [Sample({"resource": lack.resource, "fault": lack.what}, 1.0) for lack in found]
    # A failure that the cluster recovers from at once shows as "is not running" a moment later.
    lasting = (each for each in doubtful_services(situation) if each.what != FAILED)
    samples += [Sample({"resource": each.resource, "fault": each.what}, 1.0) for each in lasting]
    samples += [
        Sample({"resource": each["resource"], "fault": "is routed elsewhere"}, 1.0) for each in misrouted_addresses(status)
    ]
    unserved = {lapse["resource"] for lapse in unserved_addresses(status, situation)} - {
        each.labels["resource"] for each in samples
    }
    samples += [Sample({"resource": resource, "fault": "is not served"}, 1.0) for resource in sorted(unserved)]
    text = "A service is down, not served, or not promoted as it should be, and nobody has stopped it; crm status has the reason"
    return MetricFamily("standfast_service_fault", text, samples)


def services_under_way_metric(status: StatusReply) -> MetricFamily:
    """Return a metric for the faults of `unavailable_services_metric` that a change under way probably ends.

    The exporter may not read the configuration, and so cannot know the plan as `crm doctor` does. It therefore leaves out every
    service with a failure, and allows a long pause only while an agent chooses a primary.
    """
    facts = Facts(status)
    lacks, lapses = unavailable_services(facts.situation), unserved_addresses(status, facts.situation)
    tops = facts.situation.resources
    ids = {
        each.id: {leaf.id.partition(":")[0] for leaf in all_primitives([top])} for top in tops for each in (top, *top.children)
    }
    parts = {lack.resource: ids[lack.resource] for lack in lacks}
    parts |= {each.resource: ids[each.resource] for each in doubtful_services(facts.situation)}
    for lapse in lapses:
        parts.setdefault(lapse["resource"], {lapse["resource"]}).add(lapse["subject"])
    unled = {name for lack in lacks if lack.what == NOT_PROMOTED for name in ids[lack.resource]}
    # A health check fails while its service is starting.
    failures = (each for each in facts.situation.failures if ReasonCode.CHECK_FAILED not in each.parsed_exit_reason.codes)
    failed = {each.resource.partition(":")[0] for each in failures}
    is_changing = bool(parts) and is_at_work(facts, unled)
    samples = [Sample({"resource": name}, 1.0) for name in sorted(parts) if is_changing and failed.isdisjoint(parts[name])]
    text = "A service is down while the cluster carries out a start, a move or a takeover"
    return MetricFamily("standfast_service_under_way", text, samples)


def route_metrics(status: StatusReply) -> list[MetricFamily]:
    """Return the metrics of the failover IPs that a provider routes, or an empty list if there are none."""
    routes = status.get("routes", ())
    if not routes:
        return []
    states = [
        Sample({"resource": each["resource"], "state": each["state"], "target": each["target"] or ""}, 1.0) for each in routes
    ]
    faults = [Sample({"resource": each["resource"], "node": node}, 1.0) for each in routes for node in each["faults"]]
    return [
        MetricFamily("standfast_route_info", "Where the provider routes a failover IP, and whether that is its holder", states),
        MetricFamily("standfast_route_calls_failing", "A node's calls to the provider fail; crm doctor says why", faults),
    ]


def failure_forecast_metrics(status: StatusReply) -> list[MetricFamily]:
    """Return metrics for the predicted effect of the next failure, or an empty list if there is no prediction yet.

    diagnosis/failure_proof.py computes the prediction.
    """
    proof = status.get("proof")
    if not proof:
        return []
    harms = [
        Sample({"kind": kind, "subject": name, "effect": effect}, float(count)) for kind, name, effect, count in proof["harms"]
    ]
    costs = [Sample({"node": node}, cost_ms / 1000) for node, cost_ms in proof["costs_ms"].items()]
    is_current = proof["is_current"] and not proof.get("has_failed")
    unproven = [Sample({"node": node}, 1.0) for node in proof.get("unproven", ())]
    places = dict.fromkeys((each["resource"], each["node"], each["code"]) for each in proof.get("findings", ()))
    problems = [Sample({"resource": resource, "node": node, "test": code}, 1.0) for resource, node, code in places]
    return [
        MetricFamily(
            "standfast_readiness_problem", "A readiness test of a resource fails on a node; crm doctor says why", problems
        ),
        MetricFamily("standfast_proof_unproven", "Nothing shows yet that the other nodes can take over from this node", unproven),
        MetricFamily("standfast_proof_info", "The verdict, as crm status has it", [Sample({"text": proof["text"]}, 1.0)]),
        MetricFamily(
            "standfast_proof_harmed_services", "Services that the loss of a host, a link or a service would harm", harms
        ),
        MetricFamily("standfast_proof_host_loss_seconds", "The longest outage that the loss of a host would cause", costs),
        MetricFamily(
            "standfast_proof_current",
            "Whether the proof reflects the current state of the cluster",
            [Sample({}, float(is_current))],
        ),
    ]


def _manager_metrics() -> list[MetricFamily]:
    """Return the local cluster manager's internal metrics.

    They show how often a failover IP's lifetime was renewed late, how many operations are queued, and how long the manager
    takes to sync its journal to disk.
    """
    with _connect_to_daemon("manager") as manager:
        figures = manager.call("node.figures")
    writes = figures["journal_writes"]
    bounds = [*((str(float(bound_s)), count) for bound_s, count in writes["buckets"]), ("+Inf", writes["count"])]
    lines = [
        *(Sample({"le": bound}, float(count), "_bucket") for bound, count in bounds),
        Sample({}, float(writes["count"]), "_count"),
        Sample({}, float(writes["seconds"]), "_sum"),
    ]
    late = "Renewals of failover IPs that came when half of their lifetime was over"
    waiting = "Resources with an operation that is waiting for a free slot"
    fsync = "Time that a write of the journal took, its fsync included; every change waits for it"
    return [
        MetricFamily("standfast_late_renewals_total", late, [Sample({}, float(figures["late_renewals"]))], "counter"),
        MetricFamily("standfast_waiting_operations", waiting, [Sample({}, float(figures["waiting_operations"]))]),
        MetricFamily("standfast_journal_fsync_seconds", fsync, lines, "histogram"),
    ]


def _corosync_metrics() -> list[MetricFamily]:
    status = _engine_status()
    others = [peer for peer in status["peers"] if peer["node"] != status["local"]]
    figures = {
        "peer_round_trip_seconds": ("Round trip of a heartbeat", "rtt_us", 1e6),
        "peer_silent_seconds": ("Time since the peer was last heard", "silent_ms", 1e3),
        "peer_silence_bound_seconds": ("Silence after which the peer is declared lost; adapts to the network", "bound_ms", 1e3),
    }
    own = [
        MetricFamily(f"standfast_{name}", text, [Sample({"peer": _peer_label(peer)}, peer[key] / unit) for peer in others])
        for name, (text, key, unit) in figures.items()
    ]
    engine = EngineFacts.from_json(status)
    names = {peer["node"]: _peer_label(peer) for peer in status["peers"]}
    faults = [
        Sample({"code": each.code, "peer": names.get(each.node, ""), "link": str(each.link)}, 1.0) for each in engine.faults
    ]
    online = [Sample({"node": names[witness.node]}, float(witness.member)) for witness in engine.witnesses]
    refused = [Sample({"reason": name}, float(count)) for name, count in status["counters"]]
    return [
        *corosync_metric_families(status),
        *own,
        MetricFamily("standfast_witness_online", "Whether the witness is a member, and its vote counts", online),
        MetricFamily(
            "standfast_network_fault", "What is wrong between this node and another; crm status tells what to do", faults
        ),
        MetricFamily(
            "standfast_refused_datagrams_total", "Datagrams of the cluster's port that were dropped", refused, "counter"
        ),
    ]


def _peer_label(peer: Mapping[str, Any]) -> str:
    return str(peer["name"] or (peer["links"][0][0] if peer["links"] else peer["node"]))


def _to_prometheus_metric(family: MetricFamily) -> Metric:
    metric = Metric(family.name.removesuffix("_total"), family.help, family.kind)
    for sample in family.samples:
        metric.add_sample(family.name + sample.suffix, dict(sample.labels), sample.value)
    return metric


if __name__ == "__main__":
    sys.exit(main())
