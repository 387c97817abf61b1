"""Implements `crm openstack third-vote`, which makes Neutron the third vote of a running pair, or ends that."""

from __future__ import annotations

import os
import re
import secrets
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from standfast.base.releases import DEVICE_NOTE_LEVEL
from standfast.base.report import Refused, Report, error, warning
from standfast.client.daemon_connection import engine_status
from standfast.compat.corosync_text import qdevice_summary_line
from standfast.compat.sbd_times import watchdog_fencing_errors
from standfast.config.cluster_config import ClusterConfig
from standfast.config.corosync_conf_edit import with_openstack_device, without_quorum_device
from standfast.crm_language.split_brain import manual_failover_warning
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.finding import Finding
from standfast.openstack import neutron_api, third_vote_trial
from standfast.openstack.cloud_survey import CloudSnapshot
from standfast.openstack.openstack_effects import HttpReply, HttpRequest
from standfast.openstack.third_vote_note import note_port_mac
from standfast.openstack.wanted_addresses import cluster_property
from standfast.shell.command_context import CommandContext
from standfast.shell.hosts import openstack_commands as work
from standfast.shell.hosts.other_nodes import replace_corosync_conf_on_members, selected_nodes_and_local_name
from standfast.shell.hosts.remove_nodes import allow_lone_boot
from standfast.shell.levels.corosync import parse_conf_without_dns, read_cluster_config, read_corosync_conf

READY_TIMEOUT_S = 45.0
"""How long the engine may take to start its worker, get a token and create the note port."""
SETTLE_S = 2.0
"""How long a call of an engine may still be under way after the vote was turned off."""
PEER_ANSWER_TIMEOUT_S = 10.0
POLICY = "no-quorum-policy"


class Place(NamedTuple):
    """Where the vote's ports are."""

    cloud: str
    network: str
    address: str


def configured_place(config: ClusterConfig) -> Place | None:
    device = config.quorum.device
    if device is None or device.model != "openstack":
        return None
    given = dict(device.settings)
    return Place(given["openstack.cloud"], given["openstack.network"], given["openstack.address"])


class _Stopwatch:
    """Passes requests on, and keeps in `took_s` how long the last one of each method has taken."""

    def __init__(self, worker: work.CloudRequestSender) -> None:
        self.calls = 0
        self.took_s: dict[str, float] = {}
        self._worker = worker

    def ask(self, batch: tuple[HttpRequest, ...]) -> tuple[HttpReply, ...]:
        begun_s = time.monotonic()
        replies = self._worker.ask(batch)
        self.calls, self.took_s[batch[0].method] = self._worker.calls, time.monotonic() - begun_s
        return replies


class ThirdVote:
    """Each public method raises Refused if it fails, and then leaves the cluster and the cloud as they were.

    `cloud` and `network` are what the user has named, if anything.
    """

    def __init__(self, session: CommandContext, open_worker: Callable[[str], Any], cloud: str, network: str) -> None:
        if network and not re.fullmatch(r"[0-9A-Za-z][\w-]{0,63}", network, re.ASCII):
            raise Refused(error("shell.usage", f"{network!r} is not the id of a network", "", "openstack network list"))
        self._session, self._open_worker = session, open_worker
        self._cloud, self._network = cloud, network

    def turn_on(self) -> None:
        """Try the vote from both hosts, add it to corosync.conf, and make the cluster obey it."""
        text, policy = read_corosync_conf(), self._policy()
        config = parse_conf_without_dns(text)
        if configured_place(config) is not None:
            self._session.output.info("Neutron is the third vote already")
            self._obey_vote(policy)
            return
        _refuse_unless_plain_pair(config, engine_status())
        place = self.try_out()
        replace_corosync_conf_on_members(self._session, with_openstack_device(text, config, *place))
        if fault := _wait_until_ready():
            replace_corosync_conf_on_members(self._session, text)
            self._set_policy(policy)
            self._delete_ports_of_engines(place)
            remedy = "the engine reads /etc/openstack/clouds.yaml, and none of your shell's OS_* variables"
            raise Refused(error("openstack.no-lock", "the engine cannot reach Neutron, so nothing was changed", fault, remedy))
        self._session.output.write(f"Neutron is now the third vote. Leave its ports in network {place.network} alone.")
        self._obey_vote(policy)

    def turn_off(self) -> None:
        """Make the cluster a plain pair again. That works while Neutron is down too."""
        session, text = self._session, read_corosync_conf()
        config = parse_conf_without_dns(text)
        if (place := configured_place(config)) is None:
            session.output.info("Neutron is not the third vote")
            return
        if faults := tuple(watchdog_fencing_errors(session.cluster.configuration().root, has_third_vote=False)):
            raise Refused(*faults)
        replace_corosync_conf_on_members(session, without_quorum_device(text, config))
        allow_lone_boot(session)
        self._delete_ports_of_engines(place)
        session.output.write("Neutron is no longer the third vote. Either host keeps the failover IPs if it loses the other.")
        if manual := manual_failover_warning(session.cluster.configuration().root):
            session.output.say(manual)

    def try_out(self, *, is_only_here: bool = False) -> Place:
        """Return a new place that works. The hosts take turns, so that the trial needs no more of the quota than the vote."""
        from standfast.files.messages import TryThirdVote
        from standfast.shell.hosts.without_ssh import send_errand  # TLS is slow to import.

        config = read_cluster_config()
        in_use = configured_place(config) or Place("", "", "")
        cloud, network = self._cloud or in_use.cloud, self._network or in_use.network
        cloud = cloud or work.read_desired_state(self._session.cluster, "", ())[0].cloud
        with self._open_worker(cloud) as worker:
            place = Place(cloud, network or self._common_network(worker, cloud), _new_mac())
            watch = _Stopwatch(worker)
            try:
                work.run_request_generator(watch, third_vote_trial.try_third_vote(place.network, place.address))
            except (Refused, KeyboardInterrupt):
                self._delete_ports(worker, place)
                raise
        peers, local = selected_nodes_and_local_name(self._session.cluster, (), without_local=True)
        peers = () if is_only_here else peers
        answers = send_errand(self._session.cluster, peers, lambda: TryThirdVote(cloud, place.network)) if peers else {}
        for peer, answer in answers.items():
            if answer.exit_code != 0:
                why = " ".join(answer.error.replace("ERROR: ", "").split())
                raise Refused(error("openstack.no-lock", f"the vote does not work from {peer}", why))
        self._session.output.write(f"The vote works from {' and '.join(sorted((local, *peers)))}.")
        took_s, limit_s = sum(watch.took_s[method] for method in ("POST", "DELETE", "PUT")), config.own.lease_ms / 1000
        if took_s > limit_s:
            what = "if a host is lost, the other one will stop its services for some seconds, until it has the vote"
            why = f"this Neutron needs {took_s:.1f} s for a vote, and a host waits for {limit_s:g} s"
            self._session.output.say(warning("openstack.slow-vote", what, why, "a witness is quicker: docs/third-vote.md"))
        return place

    def show_status(self) -> bool:
        """Print whether this host's engine reaches Neutron, and return that."""
        device = engine_status().get("device") or {}
        if device.get("model") != "openstack":
            raise Refused(error("openstack.no-lock", "Neutron is not the third vote", "", "crm openstack third-vote on"))
        self._session.output.write(qdevice_summary_line(device))
        return not device["fault"]

    def _common_network(self, worker: work.CloudRequestSender, cloud: str) -> str:
        """Return a network in which both nodes have a port. Only its owner may choose a MAC, so prefer one of their project."""
        desired, _ = work.read_desired_state(self._session.cluster, cloud, ())
        seen = work.query_cloud_state(worker, desired, is_deep=False).outcome.seen
        common = sorted(set.intersection(*({port.network for port in seen.ports_of(node.name)} for node in desired.nodes)))
        if not common:
            remedy = "crm openstack doctor; or name any network of your project with --network ID"
            raise Refused(error("openstack.no-port", "no network is known in which both nodes have a port", "", remedy))
        (reply,) = worker.ask((neutron_api.list_neutron_collection_request("networks", *(("id", each) for each in common)),))
        projects = {port.project for port in seen.ports.values()}
        own = {each.get("id") for each in (reply.body or {}).get("networks", ()) if each.get("project_id") in projects}
        return min(common, key=lambda network: network not in own)

    def _policy(self) -> str:
        return cluster_property(self._session.cluster.cib(), POLICY)

    def _set_policy(self, policy: str) -> None:
        if self._policy() != policy:
            self._session.cluster.apply(work.cib_operations_to_set_property(self._session.cluster.cib(), POLICY, policy))

    def _obey_vote(self, former_policy: str) -> None:
        if former_policy in ("ignore", "freeze"):
            self._set_policy("stop")
            why = f"with {former_policy}, the node that loses the vote would keep its services"
            self._session.output.info(f"{POLICY} is now stop: {why}")

    def _delete_ports_of_engines(self, place: Place) -> None:
        with self._open_worker(place.cloud) as worker:
            time.sleep(SETTLE_S)
            self._delete_ports(worker, place)

    def _delete_ports(self, worker: work.CloudRequestSender, place: Place) -> None:
        try:
            work.run_request_generator(worker, third_vote_trial.delete_vote_ports(place.network, place.address))
        except Refused as refused:
            what = f"ports with the addresses {place.address} and {note_port_mac(place.address)} may be left in Neutron"
            self._session.output.say(warning("openstack.ports-left", what, refused.reports[0].why, "openstack port list --long"))


def connection_problems(session: CommandContext, engine: Mapping[str, Any]) -> Iterator[Finding | Report]:
    """Yield a finding if an engine cannot reach Neutron. The peer is asked too, because a takeover needs its credential."""
    from standfast.files.messages import ReadThirdVote
    from standfast.shell.hosts.without_ssh import send_errand  # TLS is slow to import.

    advice = Advice("mend that before a node is lost; to find the cause", ("crm openstack third-vote try",))
    if engine["device"]["fault"]:
        yield Finding("quorum.device-lost", qdevice_summary_line(engine["device"]), advice)
        return
    if os.geteuid() != 0 or engine["level"] < DEVICE_NOTE_LEVEL or not any(peer["member"] for peer in engine["peers"]):
        return
    peers, _ = selected_nodes_and_local_name(session.cluster, (), without_local=True)
    for peer, answer in send_errand(session.cluster, peers, ReadThirdVote, PEER_ANSWER_TIMEOUT_S).items():
        if not answer.output:
            what = f"it is unknown whether {peer} reaches Neutron"
            yield warning("quorum.device-unchecked", what, answer.error, "run crm doctor there")
        elif answer.exit_code != 0:
            yield Finding("quorum.device-lost", f"on {peer}: {answer.output.decode(errors='replace').strip()}", advice)


def vote_problems(worker: work.CloudRequestSender, snapshot: CloudSnapshot) -> Iterator[Report]:
    """Yield what would keep Neutron from voting. This only reads."""
    try:
        place = configured_place(read_cluster_config())
    except (OSError, Refused):
        return
    if place is None:
        return
    requests = tuple(neutron_api.find_port_request(place.network, each) for each in (place.address, note_port_mac(place.address)))
    lock, note = ((reply.body or {}).get("ports") for reply in worker.ask(requests))
    if note == []:
        why = "until a node has created it again, a takeover is slow, and a database waits for its lost primary"
        yield warning(
            "openstack.note-lost", "the third vote's port standfast-note is missing", why, "crm openstack third-vote try"
        )
    if lock == [] and snapshot.has_no_room_for_ports:
        what, why = "no node could get the third vote", "its lock is a port, and the project's quota of ports is used up"
        yield error("openstack.quota", what, why, third_vote_trial.QUOTA_REMEDY)


def _refuse_unless_plain_pair(config: ClusterConfig, engine: Mapping[str, Any]) -> None:
    why = remedy = ""
    if config.own.engine != "embedded":
        why, remedy = f"engine: {config.own.engine} determines quorum itself", "docs/engines.md"
    elif config.quorum.device is not None or any(node.is_witness for node in config.nodelist):
        why, remedy = "the cluster has a third vote already", "remove that one first: docs/third-vote.md"
    elif [node.votes for node in config.nodelist] != [1, 1]:
        why = "it is for two nodes with one vote each"
    elif absent := [peer["name"] or str(peer["node"]) for peer in engine["peers"] if not peer["member"]]:
        why, remedy = f"{absent[0]} is offline", "start it first"
    elif engine["level"] < DEVICE_NOTE_LEVEL:
        why, remedy = "a node runs an earlier release", "crm cluster upgrade"
    if why:
        raise Refused(error("openstack.no-lock", "Neutron cannot become the third vote", why, remedy))


def _new_mac() -> str:
    """Return a random, locally administered MAC."""
    return (b"\x02" + secrets.token_bytes(5)).hex(":")


def _wait_until_ready() -> str:
    """Return an empty string once this host's engine could get the vote, or else the reason why it cannot."""
    until_s = time.monotonic() + READY_TIMEOUT_S
    while (device := engine_status().get("device") or {}).get("state") != "Connected":
        if time.monotonic() > until_s:
            return device.get("fault") or f"it was not ready within {READY_TIMEOUT_S:g} s"
        time.sleep(0.2)
    return ""
