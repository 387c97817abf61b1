"""Connects this node's database machines (agents/database/) with the cluster.

It shows them the record and the other nodes' reports, publishes their own reports, and tells them when a record is confirmed.

`ID-data-status` is derived from the record, for `crm_mon` and for a downgrade. While a node of an earlier release is a member,
those attributes are still the record, and this module carries the machine's requests out by writing them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import field

from msgspec.structs import replace

from standfast.agents.database.contract import Publication, Record, Surroundings
from standfast.base.cib_values import format_xml_attributes
from standfast.base.data_record import Copies
from standfast.base.database_records import (
    DATA_STATUS_SUFFIX,
    DISCONNECTED,
    FOLLOWS,
    IN_SYNC,
    LAST_PRIMARY_SUFFIX,
    LATEST,
    UNVERIFIED_SUFFIX,
)
from standfast.base.database_reports import REPORT_PREFIX, State, encode_report, read_reports
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_S, NodeId
from standfast.base.node_attributes import REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX
from standfast.base.releases import EXACT_RECORD_LEVEL
from standfast.cib.change_format import Change, Operation, OpKind
from standfast.cib.element_lookup import nvpair_value
from standfast.cib.replicated_cib import ReplicatedCib
from standfast.controller import cib_queries, status_records
from standfast.controller.coordinator.current_copies import recorded_copies
from standfast.controller.node.own_status import PROMOTION_SCORE_PREFIX
from standfast.controller.node.record_confirmation import RecordConfirmation
from standfast.controller.outgoing_messages import OutgoingMessages
from standfast.controller.present_managers import PresentManagers
from standfast.scheduler.old_data import ResourceWithData

REPUBLISH_US = US_PER_S
"""How soon attributes are written again if the CIB does not show them. A view change can discard the write."""
_SUFFIXES_OF_PGSQL = ("-status", "-xlog-loc", "-master-baseline", "-receiver-status")
"""The agent has left these attributes if it ran the server before an upgrade. Nothing would keep them true."""


@dataclass(slots=True)
class _Database:
    """The state of one machine's link. `inherited_serial` counts the requests that were carried out in the attributes."""

    publication: Publication
    sent: Mapping[str, str] = field(default_factory=dict)
    sent_us: int = 0
    around: Surroundings | None = None
    inputs: tuple[object, ...] = ()
    confirmation: RecordConfirmation | None = None
    confirmed: Record | None = None
    inherited_serial: int = 0


class DatabaseLink:
    """Invariant: a record is shown as confirmed only after `RecordConfirmation` has ended for it without any obstacle."""

    def __init__(
        self,
        managers: PresentManagers,
        replica: ReplicatedCib,
        out: OutgoingMessages,
        guarded: Callable[[], tuple[ResourceWithData, ...]],
        may_serve_alone: Callable[[], bool],
    ) -> None:
        """`may_serve_alone` says whether this partition is sure that no other one can promote a replica."""
        self._managers, self._replica, self._out = managers, replica, out
        self._guarded, self._may_serve_alone = guarded, may_serve_alone
        self._databases: dict[str, _Database] = {}

    def is_built_in(self, resource: str) -> bool:
        return self._configured(resource) is not None

    def surroundings(self, resource: str) -> Surroundings | None:
        """Return what the cluster knows about a database, or None if the members have yet to agree on that."""
        database = self._databases.get(resource)
        return None if database is None else database.around

    def publish(self, publication: Publication) -> None:
        self._databases.setdefault(publication.resource, _Database(publication)).publication = publication

    def on_own_message_delivered(self, seq: int, number: int) -> None:
        for confirmation in self._confirmations():
            confirmation.on_own_message_delivered(seq, number)

    def on_messages_stable(self, seq: int) -> None:
        for confirmation in self._confirmations():
            confirmation.on_messages_stable(seq)

    def review(self) -> None:
        """Bring the attributes and the surroundings up to date. The controller calls this after each event."""
        if not self._databases:
            return
        is_agreed = self._replica.is_synced and self._managers.coordinator is not None
        for name, database in list(self._databases.items()):
            resource = self._configured(name) if is_agreed else None
            if self._replica.is_synced and not self._write_attributes(database) and resource is None and is_agreed:
                del self._databases[name]
            if resource is None:
                database.confirmation, database.around, database.inputs = None, None, ()
                continue
            self._look_around(database, resource)
            self._confirm(database, resource)

    def _confirmations(self) -> Iterator[RecordConfirmation]:
        return (each.confirmation for each in self._databases.values() if each.confirmation is not None)

    def _configured(self, name: str) -> ResourceWithData | None:
        return next((each for each in self._guarded() if each.is_built_in and each.id == name), None)

    # ---- This node's attributes ----

    def _write_attributes(self, database: _Database) -> bool:
        """Write the attributes of the last publication if need be. Return False once there are none, and the CIB agrees."""
        name, report, score, follows = database.publication
        local, score_name = self._managers.local, PROMOTION_SCORE_PREFIX + name
        wanted = {
            REPORT_PREFIX + name: "" if report is None else encode_report(report),
            score_name: score,
            name + REPLICA_IN_SYNC_ATTRIBUTE_SUFFIX: "" if report is None else str(int(follows)),
        }
        if self._can_be_exact:
            wanted |= {name + suffix: "" for suffix in _SUFFIXES_OF_PGSQL}
        stored = cib_queries.transient_attributes(self._replica.cib.root, local)
        is_shown = all(stored.get(key, "") == value for key, value in wanted.items())
        is_recent = self._out.now.us < database.sent_us + REPUBLISH_US
        # A write that is still on its way would overwrite a value that only seems to be in place.
        before = {**stored, **database.sent} if is_recent else stored
        if changed := {key: value or None for key, value in wanted.items() if before.get(key, "") != value}:
            is_eligible = (each[:1] not in ("", "-") for each in (score, before.get(score_name, "")))
            needs_plan = changed.keys() - {REPORT_PREFIX + name} - ({score_name} if all(is_eligible) else set())
            operations = status_records.replace_transient_attributes(local, self._managers.name(local), changed)
            self._out.propose(tuple(operations), expected=not needs_plan)
            database.sent, database.sent_us = wanted, self._out.now.us
        return report is not None or not is_shown or is_recent

    # ---- The record ----

    @property
    def _can_be_exact(self) -> bool:
        return self._managers.decodable_protocol_level >= EXACT_RECORD_LEVEL

    def _look_around(self, database: _Database, resource: ResourceWithData) -> None:
        managers, replica, root = self._managers, self._replica, self._replica.cib.root
        own = database.confirmed, database.inherited_serial, self._can_be_exact, replica.is_in_doubt, resource
        inputs = replica.cib, replica.cib.changes, replica.data_record, managers.members, replica.members_without_manager, own
        if inputs == database.inputs:
            return
        names = dict(cib_queries.configured_nodes(root))
        copies = recorded_copies(replica.data_record, self._guarded()).get(resource.id)
        if copies is not None and copies.writer is not None and self._can_be_exact:
            record = _exact_record(copies, names)
        else:
            record = self._inherited_record(resource, copies, names, 0 if self._can_be_exact else database.inherited_serial)
        members = {node: names[node] for node in managers.members if node in names}
        reporting = {name for node, name in members.items() if node not in (managers.local, *replica.members_without_manager)}
        addresses = self._permanent_attribute(f"{resource.id}_mysql_master_IP")
        database.inputs, database.around = (
            inputs,
            Surroundings(
                replace(record, is_confirmed=record == database.confirmed),
                addresses={names[node]: addresses.get(names[node], names[node]) for node in resource.nodes if node in names},
                members=frozenset(members.values()),
                reports={node: report for node, report in read_reports(root, resource.id).items() if node in reporting},
                is_managed=resource.id not in managers.settings.unmanaged_resources(managers.local),
                can_be_exact=self._can_be_exact,
                is_in_doubt=replica.is_in_doubt,
            ),
        )

    def _inherited_record(
        self, resource: ResourceWithData, copies: Copies | None, names: Mapping[NodeId, str], serial: int
    ) -> Record:
        """Return what `ID-data-status` says, less what the coordinator knows to be outdated about the last primary."""
        statuses = self._permanent_attribute(resource.id + DATA_STATUS_SUFFIX)
        latest = {node for node, status in statuses.items() if status == LATEST}
        if not statuses:
            latest = {self._promoted_by_agent(resource)} & set(names.values())
        promoted = "" if copies is None else names.get(copies.primary, "")
        writers = latest if copies is None else latest.intersection(names.get(node, "") for node in copies.current)
        writer = promoted if promoted in writers else min(writers, default=promoted if promoted not in latest else "")
        usable = (IN_SYNC, *(() if resource.is_synchronous else (FOLLOWS,)), *(() if latest else ("",)))
        replicas = {names[node] for node in resource.nodes if node in names and statuses.get(names[node], "") in usable}
        return Record(serial, frozenset(replicas | writers), writer if latest else "", is_exact=False)

    def _promoted_by_agent(self, resource: ResourceWithData) -> str:
        """Return the node that the agent `mysql` has promoted last. Up to release 0.8.0, that was the only record."""
        path, name = "string(configuration/crm_config//nvpair[@name=$name]/@value)", resource.id + LAST_PRIMARY_SUFFIX
        address = str(self._replica.cib.root.xpath(path, name=name)).partition("|")[0]
        addresses = self._permanent_attribute(f"{resource.id}_mysql_master_IP")
        return next((node for node, each in addresses.items() if each == address), address)

    def _permanent_attribute(self, name: str) -> dict[str, str]:
        nodes = self._replica.cib.root.xpath("configuration/nodes/node[instance_attributes/nvpair/@name=$name]", name=name)
        return {node.get("uname", ""): value for node in nodes if (value := nvpair_value(node, name))}

    # ---- Confirmation ----

    def _confirm(self, database: _Database, resource: ResourceWithData) -> None:
        """Confirm the record of a local primary, by a change of the configuration that also derives `ID-data-status`."""
        assert database.around is not None
        assert self._managers.view is not None
        report, record, local = database.publication.report, database.around.record, self._managers.name(self._managers.local)
        request = None if report is None or self._can_be_exact else report.request
        if request is not None and request.base == record.serial:
            current, is_needed = {local, request.replica}, True
        else:
            current = set(record.current)
            is_open = report is not None and record.is_exact and record.writer == local and not record.is_confirmed
            is_needed = is_open and (database.confirmation is not None or self._awaits_confirmation(database, resource, current))
        if not is_needed or self._replica.is_in_doubt or not self._may_serve_alone():
            database.confirmation = None
            return

        key = request or record, self._managers.view.id.seq, self._managers.since_us
        if database.confirmation is None or database.confirmation.key != key:
            operations = (*self._operations_to_derive(resource, current, database.around), Operation(OpKind.BUMP))
            change = Change(operations, self._out.cib_change_origin())
            database.confirmation = RecordConfirmation(key, change, self._replica, self._out)
        elif database.confirmation.review():
            database.confirmation = None
            database.inherited_serial += request is not None
            self._look_around(database, resource)
            database.confirmed = replace(database.around.record, is_confirmed=False)
            self._look_around(database, resource)

    def _awaits_confirmation(self, database: _Database, resource: ResourceWithData, current: set[str]) -> bool:
        """Return False if a confirmation would change the configuration for nothing, as after a restart of the manager."""
        report = database.publication.report
        assert report is not None
        is_waiting = report.state in (State.PROMOTING, State.DROPPING) and report.request is None
        return is_waiting or (report.state.is_serving and bool(self._outdated_statuses(resource, current)))

    def _outdated_statuses(self, resource: ResourceWithData, current: set[str]) -> dict[tuple[NodeId, str], str]:
        stored, listed = (
            self._permanent_attribute(resource.id + DATA_STATUS_SUFFIX),
            IN_SYNC if resource.is_synchronous else FOLLOWS,
        )
        wanted = {
            (node, name): LATEST if node == self._managers.local else listed if name in current else DISCONNECTED
            for node, name in cib_queries.configured_nodes(self._replica.cib.root)
            if node in resource.nodes or name in stored
        }
        return {(node, name): status for (node, name), status in wanted.items() if stored.get(name) != status}

    def _operations_to_derive(self, resource: ResourceWithData, current: set[str], around: Surroundings) -> Iterator[Operation]:
        for (node, name), status in self._outdated_statuses(resource, current).items():
            yield from status_records.set_permanent_attributes(node, name, {resource.id + DATA_STATUS_SUFFIX: status})
        if resource.agent == "mysql":  # A replica of an earlier release finds its primary here.
            name, local = resource.id + LAST_PRIMARY_SUFFIX, self._managers.name(self._managers.local)
            if self._promoted_by_agent(resource) and not self._permanent_attribute(resource.id + DATA_STATUS_SUFFIX):
                yield from status_records.set_permanent_attributes(
                    self._managers.local, local, {resource.id + UNVERIFIED_SUFFIX: "1"}
                )
            pair = {"id": f"mysql_replication-{name}", "name": name, "value": f"{around.addresses.get(local, local)}||"}
            xml = f'<cluster_property_set id="mysql_replication"><nvpair{format_xml_attributes(pair)}/></cluster_property_set>'
            yield Operation(OpKind.MODIFY, "crm_config", xml=xml, allow_create=True)


def _exact_record(copies: Copies, names: Mapping[NodeId, str]) -> Record:
    """A node that was removed from the cluster goes by its id, so that it is still dropped like any other."""
    writer = copies.writer
    assert writer is not None
    return Record(
        writer.serial,
        frozenset(names.get(node, str(node)) for node in copies.current),
        names.get(writer.node, str(writer.node)),
        writer.run,
        writer.replica_run,
        writer.floor,
        frozenset(names[node] for node, _ in writer.superseded if node in names),
        writer.paused_jobs,
    )
