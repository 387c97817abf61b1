"""Writes the resources and constraints that make a cluster do what the hosts' keepalived did."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence

from standfast.agents.notify.parameters import BACKUP_SCRIPT_NAMES, CLAIM_ATTRIBUTE_SUFFIX, Track
from standfast.base.agent_names import HEALTH_CHECK_AGENT, NOTIFY_AGENT
from standfast.base.report import Report, error, notice
from standfast.crm_language.format_objects import format_name_value, quote
from standfast.crm_language.keepalived import scores
from standfast.crm_language.keepalived.crm_writer import CrmWriter, duration
from standfast.crm_language.keepalived.scores import Candidate, Preemption
from standfast.crm_language.keepalived.services import Service, VirtualRouter, first_of
from standfast.crm_language.keepalived.settings import Host, Instance, NotifyScript
from standfast.crm_language.keepalived.trackers import Check, Tracked

OPERATION_TIMEOUT_S = 20
"""The timeout of an operation. A check's operations get this on top of the check's own timeout, which must end it first."""
QUORUM_HOSTS_MIN = 3
"""From this many hosts on, a cluster by default stops its services when it has lost the majority."""


class Translation:
    """The crm statements for the services of some hosts.

    `placeholders` lists the ids of the resources that stand for a service without addresses.
    """

    def __init__(self, hosts: Sequence[Host], services: Sequence[Service], mail_agent: str, reports: list[Report]) -> None:
        self.placeholders: list[str] = []
        self._out = CrmWriter(hosts)
        self._reports = reports
        self._attributes: dict[tuple[str, Check], str] = {}
        """The node attribute, and resource id, of each check on each host."""
        self._clones: dict[str, str] = {}
        """The id of the clone of each check."""

        service_ids = [self._out.reserve_id(service.name) for service in services]
        self._write_checks(services)
        for service, service_id in zip(services, service_ids, strict=True):
            self._write_service(service, service_id)
        # Users may delete these two statements, so they go to the top. markers.py needs the last statement to stay.
        self._write_mail(hosts, mail_agent)
        self._write_quorum_policy(hosts)

    @property
    def text(self) -> str:
        return "\n".join(self._out.lines).strip("\n") + "\n"

    def _write_checks(self, services: Sequence[Service]) -> None:
        """Write one resource for the checks of the same name. Only a different interval needs a resource of its own."""
        variants: dict[tuple[str, str, int], dict[str, Check]] = {}
        for service in services:
            for host, tracked in service.tracked.items():
                for each in tracked:
                    variants.setdefault((each.kind, each.check.name, each.check.interval_ms), {})[host] = each.check
        for (_, name, interval_ms), checks in variants.items():
            check_id = self._out.reserve_id(name)
            longest_ms = max(each.timeout_ms for each in checks.values())
            timeout = f"timeout={OPERATION_TIMEOUT_S + math.ceil(longest_ms / 1000)}s"
            operations = f"op start {timeout} op monitor interval={duration(interval_ms)} {timeout}"
            parameters = {host: _check_parameters(check) for host, check in checks.items()}
            self._out.primitive(check_id, ":".join(HEALTH_CHECK_AGENT), parameters, operations)
            self._clones[check_id] = self._out.clone(check_id, checks)
            self._attributes |= dict.fromkeys(checks.items(), check_id)

    def _candidate(self, service: Service, host: str) -> Candidate:
        """Return the host's part in the election. A sync group preempts only when all its instances do (vrrp_sync.c)."""
        instances = [router[host] for router in service.routers]
        return Candidate(
            service.leaders[host].priority,
            self._tracks(host, service.tracked[host]),
            any(each.is_nopreempt for each in instances),
            max(each.preempt_delay_ms for each in instances),
        )

    def _write_service(self, service: Service, service_id: str) -> None:
        self._out.lines.append("")
        candidates = {host: self._candidate(service, host) for host in service.leaders}
        preemption = scores.find_preemption(candidates)
        stickiness = scores.NOPREEMPT_STICKINESS if preemption is Preemption.NEVER else scores.TIE_STICKINESS
        followed = self._write_addresses(service, service_id, stickiness)
        self._out.ban_elsewhere(service_id, candidates)
        self._write_scores(service_id, candidates)
        self._reports += _report_election(service, candidates, preemption)

        # Until a check has its first result, its host has the wrong score. Nothing may move on that account.
        for attribute in dict.fromkeys(track.attribute for each in candidates.values() for track in each.tracks):
            self._write_wait(service_id, attribute, self._clones[attribute])
        claims = [each + CLAIM_ATTRIBUTE_SUFFIX for each in self._write_states(service, service_id, followed, candidates)]
        if claims and preemption is not Preemption.NEVER:
            # `ne` also holds on a host that publishes no claim.
            rule = f"rule {scores.CLAIM_SCORE}: {' and '.join(f'{claim} ne 0' for claim in claims)}"
            self._out.lines.append(f"location {self._out.reserve_id(f'{service_id}-preemption')} {service_id} {rule}")

    def _write_states(self, service: Service, service_id: str, followed: str, candidates: Mapping[str, Candidate]) -> list[str]:
        """Write the notify resources of a service, and return the ids of those that say when a host may preempt."""
        preemption = scores.find_preemption(candidates)
        claiming = []
        for router in service.routers:
            has_claims = preemption is Preemption.BY_CLAIM and router is service.leaders
            if has_claims or any(each.has_commands for each in router.values()):
                parameters = {
                    host: _instance_parameters(router, host, candidates[host], has_claims=has_claims) for host in router
                }
                notify_id = self._write_notify(first_of(router).name, service_id, followed, parameters)
                if has_claims or _has_backup_scripts(parameters):
                    claiming.append(notify_id)
        if any(group.scripts for group in service.groups.values()):
            parameters = {
                host: {
                    "group": group.name,
                    **_script_parameters(group.scripts, service.leaders[host]),
                    "track": _join(candidates[host].tracks),
                }
                for host, group in service.groups.items()
                if host in candidates
            }
            notify_id = self._write_notify(service.name, service_id, followed, parameters)
            if _has_backup_scripts(parameters):
                claiming.append(notify_id)
        return claiming

    def _tracks(self, host: str, tracked: Sequence[Tracked]) -> tuple[Track, ...]:
        return tuple(
            Track(self._attributes[host, each.check], str(int(each.applies_on_success)), each.priority_change) for each in tracked
        )

    def _write_addresses(self, service: Service, service_id: str, stickiness: int) -> str:
        """Write the resource `service_id`, and return the id of the primitive that starts last and stops first."""
        addresses = [(first_of(router).name, found) for router in service.routers for found in _address_parameters(router)]
        # The stickiness of a group is the sum of its members'.
        meta = f"meta resource-stickiness={stickiness // max(1, len(addresses))}"
        if not addresses:
            # The placeholder has no data, so a host of a pair that boots alone may start it.
            meta += " requires=nothing" if len(service.leaders) < QUORUM_HOSTS_MIN else ""
            self._out.lines.append(f"primitive {service_id} ocf:heartbeat:Dummy {meta} op monitor interval=10s")
            self.placeholders.append(service_id)
            return service_id
        meta += " host-interface=true"
        if len(addresses) == 1:
            self._out.primitive(service_id, "IPaddr2", addresses[0][1], f"{meta} op monitor interval=10s")
            return service_id
        members = []
        for number, (name, parameters) in enumerate(addresses, start=1):
            members.append(self._out.reserve_id(f"{name}-{number}"))
            self._out.primitive(members[-1], "IPaddr2", parameters, "op monitor interval=10s")
        self._out.lines.append(f"group {service_id} {' '.join(members)} {meta}")
        return members[-1]

    def _write_scores(self, service_id: str, candidates: Mapping[str, Candidate]) -> None:
        hosts_by_priority: dict[int, list[str]] = {}
        hosts_by_rule: dict[scores.Rule, list[str]] = {}
        for host, candidate in candidates.items():
            hosts_by_priority.setdefault(candidate.priority, []).append(host)
            for rule in scores.rules_for_checks(candidate):
                hosts_by_rule.setdefault(rule, []).append(host)
        for priority, hosts in hosts_by_priority.items():
            self._out.location(f"{service_id}-priority", service_id, str(priority * scores.SCORE_PER_PRIORITY), hosts)
        for rule, hosts in hosts_by_rule.items():
            expression = " and ".join(f"{attribute} eq {value}" for attribute, value in rule.results)
            self._out.location(f"{service_id}-by-{rule.results[0][0]}", service_id, rule.score, hosts, expression)

    def _write_wait(self, service_id: str, name: str, clone_id: str) -> None:
        for action in ("start", "stop"):
            self._out.order(f"{service_id}-{action}s-after-{name}", f"{clone_id}:start", f"{service_id}:{action}")

    def _write_notify(self, name: str, service_id: str, followed: str, parameters: Mapping[str, Mapping[str, str]]) -> str:
        notify_id = self._out.reserve_id(f"{name}-state")
        whole = {host: {"resource": followed, **values} for host, values in parameters.items()}
        self._out.primitive(notify_id, ":".join(NOTIFY_AGENT), whole, f"op monitor interval=1s timeout={OPERATION_TIMEOUT_S}s")
        clone_id = self._out.clone(notify_id, parameters)
        self._write_wait(service_id, notify_id, clone_id)
        # A MASTER that shuts down goes straight to STOP, without becoming BACKUP first.
        self._out.order(f"{notify_id}-stops-first", f"{clone_id}:stop", f"{service_id}:stop")
        return notify_id

    def _write_mail(self, hosts: Sequence[Host], agent: str) -> None:
        mails = [host.mail for host in hosts if host.mail is not None]
        if not mails:
            return
        given = {"smtp_host": mails[0].server, "smtp_port": mails[0].port, "email_sender": mails[0].sender}
        attributes = " ".join(format_name_value(name, value) for name, value in given.items() if value)
        recipients = " ".join(f"to {quote(each)}" for each in dict.fromkeys(to for mail in mails for to in mail.recipients))
        self._out.lines[:0] = [f"alert {self._out.reserve_id('mail')} {quote(agent)} attributes {attributes} {recipients}", ""]
        what = f"all hosts send mail through {mails[0].server}, in Standfast's words and about every resource and node"
        self._reports.append(notice("keepalived.mail", what))

    def _write_quorum_policy(self, hosts: Sequence[Host]) -> None:
        peer_count = max(len(set(each.peers) - {each.source_ip}) for host in hosts for each in host.instances)
        if max(len(hosts), 1 + peer_count) < QUORUM_HOSTS_MIN:
            return
        self._out.lines[:0] = ["property no-quorum-policy=ignore", ""]
        what = "the last host keeps serving without quorum, and so does each side of a split, as under keepalived"
        remedy = "to allow only one holder: crm configure property no-quorum-policy=stop"
        self._reports.append(notice("keepalived.quorum", what, "", remedy))


def _check_parameters(check: Check) -> dict[str, str]:
    return {
        "check": check.command,
        "user": _unless_root(check.user),
        "timeout": duration(check.timeout_ms),
        "grace": duration(check.grace_ms) if check.grace_ms else "",
        "fall": str(check.fall) if check.fall > 1 else "",
        "rise": str(check.rise) if check.rise > 1 else "",
        "init_fail": "true" if check.init_fail else "",
    }


def _address_parameters(router: VirtualRouter) -> Iterator[dict[str, dict[str, str]]]:
    """Yield each address's parameters by host. The hosts may list the addresses in another order, or on other interfaces."""
    by_host = {host: sorted(each.addresses, key=lambda address: address.ip) for host, each in router.items()}
    ordered = next(iter(by_host.values()))
    for address in first_of(router).addresses:
        place = ordered.index(address)
        yield {host: (own[place] if place < len(own) else address).parameters for host, own in by_host.items()}


def _instance_parameters(router: VirtualRouter, host: str, candidate: Candidate, *, has_claims: bool) -> dict[str, str]:
    instance = router[host]
    return {
        "instance": instance.name,
        **_script_parameters(instance.scripts, instance),
        "priority": str(instance.priority),
        "track": _join(candidate.tracks),
        "routes": "; ".join(instance.routes),
        "rules": "; ".join(instance.rules),
        "nopreempt": "true" if has_claims and candidate.is_nopreempt else "",
        "preempt_delay": duration(candidate.preempt_delay_ms) if has_claims and candidate.preempt_delay_ms else "",
    }


def _script_parameters(scripts: Sequence[NotifyScript], instance: Instance) -> dict[str, str]:
    users = {script.keyword: _unless_root(script.user) for script in scripts}
    if len(set(users.values())) == 1:
        user = next(iter(users.values()))
    else:
        user = " ".join(f"{keyword}={name}" for keyword, name in users.items() if name)
    advert_int = duration(instance.advert_interval_ms) if scripts and instance.advert_interval_ms else ""
    return {**{script.keyword: script.command for script in scripts}, "user": user, "advert_int": advert_int}


def _has_backup_scripts(parameters_by_host: Mapping[str, Mapping[str, str]]) -> bool:
    return any(not BACKUP_SCRIPT_NAMES.isdisjoint(parameters) for parameters in parameters_by_host.values())


def _unless_root(user: str) -> str:
    return "" if user in ("root", "root:root") else user


def _join(tracks: Sequence[Track]) -> str:
    return " ".join(map(str, tracks))


def _report_election(service: Service, candidates: Mapping[str, Candidate], preemption: Preemption) -> Iterator[Report]:
    name, where = service.name, service.where
    if any(each.can_leave_range and len(each.weights) > scores.LIMITED_WEIGHTS_MAX for each in candidates.values()):
        what = f"more than {scores.LIMITED_WEIGHTS_MAX} weights can take the priority of {name} below 1 or above 254"
        yield error("keepalived.weights", what, "", "use smaller weights", where)

    home, *others = sorted(candidates, key=lambda host: -candidates[host].priority)
    best = candidates[home]
    rivals = [candidates[host] for host in others]
    if rivals and best.weights and not any(each.can_outrank(best) and not each.is_nopreempt for each in rivals):
        what = f"a failure of {' or '.join(track.attribute for track in best.weights)} does not move {name}, as under keepalived"
        is_held_back = any(each.can_outrank(best) for each in rivals)
        why = "nopreempt takes nothing from a living holder" if is_held_back else "the weight does not outweigh the priorities"
        yield notice("keepalived.futile", what, why, "to make it move, delete the weight and import again", where)
    if rivals and rivals[0].priority == best.priority:
        why = "keepalived would choose the higher IP address, and Standfast the less busy host"
        yield notice("keepalived.tie", f"hosts that start together may place {name} differently", why, "", where)
    if preemption is Preemption.BY_CLAIM and len(rivals) > 1:
        what = f"when the holder of {name} is lost, hosts with nopreempt or preempt_delay come after the others"
        yield notice("keepalived.preemption", what, "keepalived would go by priority alone", "", where)
