"""Finds what keepalived makes of one host's statements: its defaults, and the settings that it overrules or ignores."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from standfast.agents.notify.parameters import DEFAULT_PRIORITY, OWNER_PRIORITY, SCRIPT_NAMES
from standfast.base.dataclass import dataclass
from standfast.base.report import Refused, Report, error, notice, warning
from standfast.crm_language.keepalived import addresses, keywords, values
from standfast.crm_language.keepalived.addresses import Address
from standfast.crm_language.keepalived.syntax import Statement
from standfast.crm_language.keepalived.trackers import Tracked, Trackers, report_shell_code

PREEMPT_DELAY_S_MAX = 1000
"""keepalived does not shorten a longer `preempt_delay`, but ignores it."""


class NotifyScript(NamedTuple):
    """A notify line: its keyword, its shell command, and its USER or USER:GROUP, which is empty for root."""

    keyword: str
    command: str
    user: str
    where: str


@dataclass(frozen=True, slots=True)
class Instance:
    """A vrrp_instance. `interface` carries its adverts, and a FAULT follows its loss if `tracks_interface` is set."""

    name: str
    where: str
    router_id: str
    interface: str
    tracks_interface: bool
    priority: int
    is_nopreempt: bool
    preempt_delay_ms: int
    advert_interval_ms: int
    """0 if the file leaves it at the default."""
    addresses: tuple[Address, ...]
    routes: tuple[str, ...]
    rules: tuple[str, ...]
    routing_interfaces: tuple[str, ...]
    tracked: tuple[Tracked, ...]
    scripts: tuple[NotifyScript, ...]
    source_ip: str
    peers: tuple[str, ...]

    @property
    def has_commands(self) -> bool:
        """Return True if a change of state does more than move addresses."""
        return bool(self.scripts or self.routes or self.rules)


@dataclass(frozen=True, slots=True)
class SyncGroup:
    """A vrrp_sync_group. Unless `keeps_weights` is set, keepalived overrules the weights in its members."""

    name: str
    where: str
    members: tuple[str, ...]
    keeps_weights: bool
    tracked: tuple[Tracked, ...]
    scripts: tuple[NotifyScript, ...]


class Mail(NamedTuple):
    """Where keepalived reports changes of state."""

    server: str
    port: str
    sender: str
    recipients: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Host:
    """One host and its keepalived.conf. If `is_named` is False, `name` is only a label, and no statement may depend on it."""

    name: str
    is_named: bool
    file: Statement
    instances: tuple[Instance, ...]
    groups: tuple[SyncGroup, ...]
    mail: Mail | None
    has_script_security: bool


def read_host(name: str, file: Statement, default_user: str, reports: list[Report], *, is_named: bool = True) -> Host:
    """Interpret a host's file. `default_user` runs the scripts if the file names nobody, and is empty for root."""
    reports += keywords.report_unconverted(file)
    global_defs = Statement(file.where, ("global_defs",), "", tuple(file.entries("global_defs")))
    reader = _BlockReader(global_defs, default_user, reports)
    for block in file.block or ():  # The order matters: keepalived resolves names and users as it reads.
        reader.read(block)
    reports += reader.trackers.report_untracked()
    reports += _report_group_members(reader.groups, reader.instances)
    is_secure = global_defs.last("enable_script_security") is not None
    return Host(name, is_named, file, tuple(reader.instances), tuple(reader.groups), _read_mail(file, global_defs), is_secure)


class _BlockReader:
    def __init__(self, global_defs: Statement, default_user: str, reports: list[Report]) -> None:
        self.trackers = Trackers(reports)
        self.instances: list[Instance] = []
        self.groups: list[SyncGroup] = []
        self._global_defs = global_defs
        self._user = default_user
        self._reports = reports

    def read(self, block: Statement) -> None:
        if block.keyword in ("vrrp_instance", "vrrp_sync_group", "vrrp_script") and not block.value:
            raise Refused(error("keepalived.syntax", f"this {block.keyword} has no name", "", "", block.where))
        if block.keyword == "vrrp_instance":
            self.instances.append(self._read_instance(block))
        elif block.keyword == "vrrp_sync_group":
            self._read_group(block)
        elif block.keyword == "global_defs" and (line := block.last("script_user")):
            user = values.user(line.words[1:], line.where, self._reports)
            if not user:
                raise Refused(error("keepalived.value", f"`{line.text}` names no user", "", "", line.where))
            self._user = user
        else:
            self.trackers.define(block, self._user)

    def _read_group(self, block: Statement) -> None:
        if any(earlier.name == block.value for earlier in self.groups):
            self._warn_of_repetition(block)
            return
        lists = [each for each in block.children_named("group") if each.block]
        for each in lists[1:]:
            self._warn_of_repetition(each)
        members = tuple(name for each in lists[:1] for entry in each.block or () for name in entry.words)
        keeps_weights = bool(block.children_named("sync_group_tracking_weight", "global_tracking"))
        tracked, scripts = self.trackers.tracked_by(block), tuple(self._read_scripts(block))
        self.groups.append(SyncGroup(block.value, block.where, members, keeps_weights, tracked, scripts))

    def _warn_of_repetition(self, block: Statement) -> None:
        what = f"{block.text} is defined twice, and the first counts"
        self._reports.append(warning("keepalived.twice", what, where=block.where))

    def _begins_as_master(self, block: Statement) -> bool:
        """Return True for `state MASTER`, which a later `state BACKUP` does not undo."""
        is_master = False
        for line in block.children_named("state"):
            if line.value not in ("MASTER", "BACKUP"):
                self._reports.append(warning("keepalived.value", f"`{line.text}` counts as BACKUP", where=line.where))
            is_master = line.value == "MASTER" or (is_master and line.value == "BACKUP")
        return is_master

    def _read_instance(self, block: Statement) -> Instance:
        if any(earlier.name == block.value for earlier in self.instances):
            raise Refused(error("keepalived.syntax", f"there is already an instance {block.value}", "", "", block.where))
        begins_as_master = self._begins_as_master(block)
        default = OWNER_PRIORITY if begins_as_master and block.last("priority") is None else DEFAULT_PRIORITY
        priority = values.integer(block.last("priority"), 1, OWNER_PRIORITY, default, self._reports)
        is_strict = values.switch(block.last("strict_mode"), default=values.switch(self._global_defs.last("vrrp_strict")))
        if is_strict and priority != OWNER_PRIORITY:
            what = f"the holder of {block.value} accepts packets for its addresses here"
            self._reports.append(warning("keepalived.different", what, "keepalived's strict mode may drop them", "", block.where))
        always_preempts = priority == OWNER_PRIORITY or (begins_as_master and not is_strict)
        is_nopreempt, delay_ms = self._read_preemption(block, always_preempts=always_preempts, is_strict=is_strict)

        interface = block.value_of("interface")
        if block.last("dont_track_primary") is not None:
            what = f"in spite of dont_track_primary, {block.value} moves if only another host has a carrier for its addresses"
            self._reports.append(notice("keepalived.different", what, where=block.where))
        return Instance(
            name=block.value,
            where=block.where,
            router_id=block.value_of("virtual_router_id"),
            interface=interface,
            tracks_interface=bool(interface) and block.last("dont_track_primary") is None,
            priority=priority,
            is_nopreempt=is_nopreempt,
            preempt_delay_ms=delay_ms,
            advert_interval_ms=values.milliseconds(block.last("advert_int"), self._reports) or 0,
            addresses=addresses.read_addresses(
                block, interface or self._global_defs.value_of("default_interface"), self._reports
            ),
            routes=addresses.read_routes(block, self._reports),
            rules=addresses.read_rules(block, sum(len(earlier.rules) for earlier in self.instances), self._reports),
            routing_interfaces=addresses.routing_interfaces(block),
            tracked=self.trackers.tracked_by(block),
            scripts=tuple(self._read_scripts(block)),
            source_ip=block.value_of("unicast_src_ip").partition("/")[0],
            peers=tuple(entry.keyword.partition("/")[0] for entry in block.entries("unicast_peer")),
        )

    def _read_preemption(self, block: Statement, *, always_preempts: bool, is_strict: bool) -> tuple[bool, int]:
        """Return whether `nopreempt` is in effect, and the effective `preempt_delay` in milliseconds."""
        is_nopreempt = [line.keyword for line in block.children_named("preempt", "nopreempt")][-1:] == ["nopreempt"]
        delay_ms = values.milliseconds(block.last("preempt_delay"), self._reports, high_s=PREEMPT_DELAY_S_MAX) or 0
        if always_preempts and (is_nopreempt or delay_ms):
            what = f"{block.value} preempts at once, as it does under keepalived"
            why = "nopreempt and preempt_delay need `state BACKUP` and a priority below 255"
            self._reports.append(notice("keepalived.overruled", what, why, "", block.where))
            return False, 0
        return is_nopreempt, 0 if is_nopreempt or is_strict else delay_ms

    def _read_scripts(self, block: Statement) -> Iterator[NotifyScript]:
        for keyword in SCRIPT_NAMES:
            line, *repeated = block.children_named(keyword) or (None,)
            for each in filter(None, repeated):
                self._reports.append(
                    notice("keepalived.twice", f"{keyword} is given twice, and the first counts", where=each.where)
                )
            if line is None or not line.value.strip():
                continue
            user = values.user(line.words[2:], line.where, self._reports) if line.words[2:] else self._user
            if user is None:
                why = f"it takes `{line.words[2]}` for a user"
                what = f"{keyword} is left out, because keepalived does not run it either"
                self._reports.append(warning("keepalived.command", what, why, 'put the command between plain "', line.where))
                continue
            self._reports += report_shell_code(line)
            yield NotifyScript(keyword, values.shell_command(line), user, line.where)


def _report_group_members(groups: Sequence[SyncGroup], instances: Sequence[Instance]) -> Iterator[Report]:
    """Yield a warning for each member that keepalived leaves out of a sync group, and for a group that has none."""
    free = {instance.name for instance in instances}
    for group in groups:
        if free.isdisjoint(group.members):
            yield warning("keepalived.group", f"{group.name} is left out", "it has no member", "", group.where)
        for member in dict.fromkeys(group.members):
            if member not in free:
                why = "there is no such instance, or it belongs to an earlier group"
                yield warning("keepalived.group", f"{member} is not a member of {group.name}", why, "", group.where)
            free.discard(member)


def _read_mail(file: Statement, global_defs: Statement) -> Mail | None:
    """Return the mail settings, or None if no instance or group sends mail. Many files keep the manual's example unused."""
    is_default = values.switch(global_defs.last("smtp_alert_vrrp") or global_defs.last("smtp_alert"))
    senders = file.children_named("vrrp_instance", "vrrp_sync_group")
    server = global_defs.last("smtp_server")
    recipients = tuple(word for entry in global_defs.entries("notification_email") for word in entry.words)
    if (
        server is None
        or not recipients
        or not any(values.switch(each.last("smtp_alert"), default=is_default) for each in senders)
    ):
        return None
    return Mail(server.value, "".join(server.words[2:3]), global_defs.value_of("notification_email_from"), recipients)
