"""Converts corosync.conf to a ClusterConfig, validating combinations of keys and reporting all errors at once.

cluster_config.py parses the syntax, check_keys.py validates single keys, and nodelist.py reads the nodes. The rules for
`quorum.device` are those of corosync-qdevice(8), plus Standfast's own for `model: openstack`.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Literal

from standfast.base.exit_codes import EXIT_CONFIG
from standfast.base.ids import is_mac_address
from standfast.base.report import Refused, Report, Severity, error
from standfast.config import cluster_config
from standfast.config.check_keys import CheckedCorosyncConf
from standfast.config.cluster_config import PARSE_ERRORS_MAX, DeviceConfig, KeyValueLine, Place, Section, parse_section_tree
from standfast.config.corosync_timers import COROSYNC_TOKEN_COEFFICIENT_MS, CorosyncTimers
from standfast.config.nodelist import (
    HostNameResolver,
    NodelistReader,
    OwnAddressFinder,
    convert_legacy_members_to_nodelist,
    is_host_name,
)

_KEY_HAS_NO_EFFECT_NOTICE_CODES = {"config.no-effect", "config.interface-unused", "config.transport"}
"""The codes of the notices that tell the user that a key in corosync.conf has no effect.

These notices are dropped with `engine: corosync`, because real Corosync does honour those keys.
"""


def parse_config(
    data: bytes | str,
    file: str = "corosync.conf",
    resolve: HostNameResolver | None = None,
    own_address: OwnAddressFinder | None = None,
    *,
    awaits_names: bool = False,
) -> cluster_config.ClusterConfig:
    """Parse a corosync.conf of at most 1 MiB. If it is invalid, raise Refused (exit code 78) with its errors in line order.

    `resolve` and `own_address` resolve host names (see nodelist.py). With `awaits_names`, an unresolvable name is not an error
    and is kept in place of the address.
    """
    tree, reports = parse_section_tree(data, file)
    if not tree.items and not any(report.severity is Severity.ERROR for report in reports):
        what, remedy = "the file is empty", "write totem { } and nodelist { }: see the manual"
        raise Refused(error("config.empty", what, "", remedy, f"{file}:1:1"), exit_code=EXIT_CONFIG)

    conf = CheckedCorosyncConf(file, convert_legacy_members_to_nodelist(tree), reports)
    totem = _parse_totem(conf)
    nodes = NodelistReader(conf, totem, resolve, own_address, awaits_names=awaits_names).read()
    unsaid = _KEY_HAS_NO_EFFECT_NOTICE_CODES if conf.text("standfast.engine") == "corosync" else ()
    config = cluster_config.ClusterConfig(
        totem=replace(totem, links=_parse_links(conf, totem, nodes)),
        nodelist=nodes,
        quorum=_parse_quorum(conf),
        logging=_parse_logging(conf),
        system=_parse_system(conf),
        own=_parse_standfast_section(conf),
        users=conf.text_values("uidgid.uid"),
        groups=conf.text_values("uidgid.gid"),
        unknown=tuple(conf.unknown),
        tree=conf.tree,
        notices=tuple(sorted((report for report in conf.notices if report.code not in unsaid), key=_line_and_column_of_report)),
    )
    if conf.errors:
        raise Refused(*sorted(conf.errors, key=_line_and_column_of_report)[:PARSE_ERRORS_MAX], exit_code=EXIT_CONFIG)

    config.check()
    return config


def _line_and_column_of_report(report: Report) -> tuple[int, int]:
    """Return a report's (line, column), for sorting."""
    _, line, column = report.where.rsplit(":", 2)
    return int(line), int(column)


def _parse_totem(conf: CheckedCorosyncConf) -> cluster_config.TotemConfig:
    written = conf.tree.sections("totem")
    if not written:
        conf.add_missing_key_error(
            "no-totem", "there is no section totem { }", "", "add: totem { version: 2 ... }, each on its line", (1, 1)
        )
    elif "totem.version" not in conf.values and not any(key.key == "version" for part in written for key in part.pairs()):
        why = "only version 2 of the format is known"
        conf.add_missing_key_error(
            "no-version", "totem.version is missing", why, "add the line version: 2", written[0].source_position
        )

    transport = conf.text("totem.transport", "knet")
    if transport != "knet":
        item, _ = conf.values["totem.transport"][-1]
        what = f"transport: {transport} is accepted, but Standfast always uses its own encrypted UDP transport"
        conf.add_notice("transport", what, item.source_position)

    default = cluster_config.TotemConfig()
    return cluster_config.TotemConfig(
        cluster_name=conf.text("totem.cluster_name"),
        config_version=conf.number("totem.config_version", 0),
        transport=transport,
        token_ms=conf.number("totem.token", default.token_ms),
        token_coefficient_ms=conf.number("totem.token_coefficient", default.token_coefficient_ms),
        token_warning_percent=conf.number("totem.token_warning", default.token_warning_percent),
        ip_version=conf.text("totem.ip_version", "ipv4" if transport == "udp" else "ipv6-4"),
        ip_dscp=conf.number("totem.ip_dscp", 0),
        keyfile=conf.text("totem.keyfile", default.keyfile),
        key=conf.text("totem.key"),
        link_mode=conf.text("totem.link_mode", default.link_mode),
        netmtu=conf.number("totem.knet_mtu", 0) or conf.number("totem.netmtu", 0),
        clear_node_high_bit=conf.boolean_value("totem.clear_node_high_bit"),
        block_unlisted_ips=conf.boolean_value("totem.block_unlisted_ips", default=True),
    )


def _parse_links(
    conf: CheckedCorosyncConf, totem: cluster_config.TotemConfig, nodes: tuple[cluster_config.NodeConfig, ...]
) -> tuple[cluster_config.LinkConfig, ...]:
    """Return the settings of each link used in the nodelist. Later interface sections for a link override earlier ones."""
    numbers = sorted({link for node in nodes for link, _ in node.addresses}) or [0]
    links = {number: cluster_config.LinkConfig(number, cluster_config.DEFAULT_FIRST_LINK_PORT + number) for number in numbers}
    for section in conf.tree.sections("totem", "interface"):
        keys = {item.key: item for item in section.pairs()}
        # ringnumber is Corosync 2's name for linknumber. It applies only to udp and udpu, because Corosync 2 had no knet.
        number = _int_or_default(keys.get("linknumber") or (keys.get("ringnumber") if totem.transport != "knet" else None), 0)
        link = links.get(number)
        if link is None:
            if nodes:
                what, why = f"the interface section of link {number} is not used", f"no node has a ring{number}_addr"
                conf.add_notice("interface-unused", what, section.source_position, why)
            continue
        bind = keys["bindnetaddr"].value if "bindnetaddr" in keys else link.bindnetaddr
        if "bindnetaddr" in keys and nodes:
            item = keys["bindnetaddr"]
            what = "totem.interface.bindnetaddr has no effect: each node binds to its address in the nodelist"
            conf.add_notice("no-effect", what, item.source_position)
        port, priority = (
            _int_or_default(keys.get("mcastport"), link.port),
            _int_or_default(keys.get("knet_link_priority"), link.priority),
        )
        links[number] = cluster_config.LinkConfig(number, port, bind, priority)

    by_port: dict[int, int] = {}
    for link in links.values():
        other = by_port.setdefault(link.port, link.number)
        if other != link.number and any(node.address(other) == node.address(link.number) for node in nodes):
            what = f"links {other} and {link.number} have the same port {link.port} and the same address"
            conf.add_error("port", what, "", "give one of them another mcastport", (1, 1))

    return tuple(links[number] for number in numbers)


def _int_or_default(item: KeyValueLine | None, default: int) -> int:
    """Return the item's integer value, or `default` if it is missing or not a number. Errors have been reported already."""
    return int(item.value) if item is not None and item.value.isdecimal() and item.value.isascii() else default


def _parse_quorum(conf: CheckedCorosyncConf) -> cluster_config.QuorumConfig:
    two_node = conf.boolean_value("quorum.two_node")
    breaker = conf.text("quorum.auto_tie_breaker_node", "lowest")
    if breaker not in {"lowest", "highest"} and not all(word.isdecimal() for word in breaker.split()):
        item, _ = conf.values["quorum.auto_tie_breaker_node"][-1]
        why = "it must be lowest, highest, or node ids separated by spaces"
        conf.add_error("value", f"quorum.auto_tie_breaker_node cannot be {breaker!r}", why, "", item.value_source_position)

    return cluster_config.QuorumConfig(
        provider=conf.text("quorum.provider"),
        expected_votes=conf.number_value_or_none("quorum.expected_votes"),
        two_node=two_node,
        wait_for_all=conf.boolean_value("quorum.wait_for_all", default=two_node),
        auto_tie_breaker=conf.boolean_value("quorum.auto_tie_breaker"),
        auto_tie_breaker_node=breaker,
        last_man_standing=conf.boolean_value("quorum.last_man_standing"),
        last_man_standing_window_ms=conf.number("quorum.last_man_standing_window", 10_000),
        allow_downscale=conf.boolean_value("quorum.allow_downscale"),
        expected_votes_tracking=conf.boolean_value("quorum.expected_votes_tracking"),
        device=_parse_quorum_device(conf),
    )


def _parse_quorum_device(conf: CheckedCorosyncConf) -> DeviceConfig | None:
    written = conf.tree.sections("quorum", "device")
    if not written:
        return None

    model, place = conf.text("quorum.device.model"), written[0].source_position
    is_usable = model == "openstack"
    if not model:
        conf.add_error("device", "quorum.device has no model", "", "add model: net, or model: openstack", place)
    elif model == "openstack":
        _check_openstack_device(conf, place)
    elif not conf.text("quorum.device.net.host"):
        conf.add_error("device", "quorum.device.net has no host", "", "add net { host: ADDRESS }, each on its line", place)
    else:
        is_usable = _uses_qnetd(conf, place)

    below = "quorum.device."
    return DeviceConfig(
        model=model,
        votes=conf.number_value_or_none("quorum.device.votes"),
        timeout_ms=conf.number("quorum.device.timeout", 10_000),
        sync_timeout_ms=conf.number("quorum.device.sync_timeout", 30_000),
        master_wins=conf.boolean_value("quorum.device.master_wins"),
        settings=tuple(
            (path.removeprefix(below), got[-1][0].value) for path, got in conf.values.items() if path.startswith(below)
        ),
        is_usable=is_usable,
    )


def _uses_qnetd(conf: CheckedCorosyncConf, position: Place) -> bool:
    """Return True if the configured corosync-qnetd device will be used whenever the cluster has exactly two nodes.

    If the device is not used, add a notice that says why.
    """
    listed = conf.tree.sections("nodelist", "node")
    votes = {next((item.value for item in node.pairs() if item.key == "quorum_votes"), "1") for node in listed}
    engine = conf.text("standfast.engine", "embedded")
    why = ""
    if engine != "embedded":
        why = f"engine: {engine} determines quorum itself"
    elif len(listed) != 2:
        why = f"it is for two nodes, and the nodelist has {len(listed)}: the majority decides"
    elif conf.boolean_value("quorum.two_node"):
        why = "with two_node: 1 either node keeps running alone: remove that, and the device decides"
    elif len(votes) > 1:
        why = "one node has more votes than the other: it decides"
    elif not conf.text("totem.cluster_name"):
        why = "it needs totem.cluster_name"
    if why:
        conf.add_notice("device-unused", "quorum.device is not used", position, why)
        # The qnetd device needs exactly two nodes, but nodes can be added or removed at run time.
        # Return True for a cluster of another size, so that it can use the device once it has two nodes.
        return len(listed) != 2

    if conf.number("quorum.device.votes", 1) != 1:
        conf.add_notice("device-votes", "quorum.device.votes counts as 1: two nodes need no more", position)
    if conf.text("quorum.device.heuristics.mode", "off") != "off":
        what = "quorum.device.heuristics has no effect: in a tie, the node that holds a failover IP wins"
        conf.add_notice("device-heuristics", what, position)
    breaker = conf.text("quorum.device.net.tie_breaker", "lowest")
    if breaker not in ("lowest", "highest") and not (breaker.isdecimal() and breaker.isascii()):
        conf.add_error(
            "device", f"quorum.device.net.tie_breaker cannot be {breaker!r}", "", "lowest, highest, or a node id", position
        )
    return True


def _check_openstack_device(conf: CheckedCorosyncConf, position: Place) -> None:
    """Report an error unless a quorum device of `model: openstack` can work in this cluster.

    The device needs its keys cloud, network and address, Standfast's embedded engine, and exactly two nodes.
    """
    for name in ("cloud", "network", "address"):
        if not conf.text(f"quorum.device.openstack.{name}"):
            remedy = f"add openstack {{ {name}: ... }}, each on its line"
            conf.add_error("device", f"quorum.device.openstack has no {name}", "", remedy, position)
    if (address := conf.text("quorum.device.openstack.address")) and is_host_name(address) and not is_mac_address(address):
        what = f"quorum.device.openstack.address {address!r} is not an address"
        conf.add_error("device", what, "", "an IP address, or a MAC in lower case", position)
    if (engine := conf.text("standfast.engine", "embedded")) != "embedded":
        why = f"engine: {engine} determines quorum itself"
        conf.add_error("device", "model: openstack needs engine: embedded", why, "remove one of the two", position)
    if (nodes := len(conf.tree.sections("nodelist", "node"))) != 2:
        why = f"the nodelist has {nodes}; with three nodes or more the majority needs no third vote"
        conf.add_error("device", "model: openstack is for two nodes", why, "remove quorum.device", position)


def _parse_logging(conf: CheckedCorosyncConf) -> cluster_config.LoggingConfig:
    general = cluster_config.LogTarget()
    for section in conf.tree.sections("logging"):
        general = _parse_log_target(section, general)
    _check_logfile(conf, general)
    subsystems: list[tuple[str, cluster_config.LogTarget]] = []
    daemons: list[tuple[str, str, cluster_config.LogTarget]] = []
    for section in (part for whole in conf.tree.sections("logging") for part in whole.items if isinstance(part, Section)):
        keys = {item.key: item.value for item in section.pairs()}
        subsystem = keys.get("subsys", "").upper()
        needed = {"logger_subsys": "subsys", "logging_daemon": "name"}.get(section.name)
        if needed is None:
            continue
        if not keys.get(needed):
            what = f"logging.{section.name} has no {needed}"
            conf.add_error("logging", what, "", f"add {needed}: NAME", section.source_position)
        target = _parse_log_target(section, general)
        if section.name == "logger_subsys":
            subsystems.append((subsystem, target))
        else:
            daemons.append((keys.get("name", ""), subsystem, target))

    return cluster_config.LoggingConfig(general, conf.text("logging.timestamp", "hires"), tuple(subsystems), tuple(daemons))


def _check_logfile(conf: CheckedCorosyncConf, target: cluster_config.LogTarget) -> None:
    if not target.to_logfile:
        return
    written = conf.tree.sections("logging")
    # A missing logfile key is only a warning, because Corosync starts in this case too and just writes no file.
    if not target.logfile:
        what = "logging.to_logfile is on, and logging.logfile is missing: no file is written"
        conf.warn("logging", what, written[0].source_position, "add logfile: /var/log/corosync/corosync.log")
    elif not target.logfile.startswith("/"):
        # With several logging sections, the last one that sets logfile wins, regardless of which one set to_logfile.
        item = [item for part in written for item in part.pairs() if item.key == "logfile"][-1]
        conf.add_error(
            "logging",
            "logging.logfile is not an absolute path",
            repr(target.logfile),
            "start it with /",
            item.value_source_position,
        )


# Maps each boolean logging key of corosync.conf to its LogTarget field; the next table does so for string keys.
# The keys to_file and syslog_level are legacy names.
_BOOLEAN_LOG_FIELDS = {name: name for name in ("to_stderr", "to_logfile", "to_syslog")} | {"to_file": "to_logfile"}
_STRING_LOG_FIELDS = {name: name for name in ("logfile", "logfile_priority", "syslog_facility", "syslog_priority", "debug")}
_STRING_LOG_FIELDS["syslog_level"] = "syslog_priority"


def _parse_log_target(section: Section, base: cluster_config.LogTarget) -> cluster_config.LogTarget:
    """Return `base` with the settings from one logging section applied. The values have been validated already."""
    switched = {
        _BOOLEAN_LOG_FIELDS[item.key]: item.value in {"yes", "on"} for item in section.pairs() if item.key in _BOOLEAN_LOG_FIELDS
    }
    worded = {_STRING_LOG_FIELDS[item.key]: item.value for item in section.pairs() if item.key in _STRING_LOG_FIELDS}
    return replace(base, **switched, **worded)  # type: ignore[arg-type]


def _parse_system(conf: CheckedCorosyncConf) -> cluster_config.SystemConfig:
    return cluster_config.SystemConfig(
        sched_rr=conf.boolean_value("system.sched_rr", default=True),
        may_leave_cgroup=conf.text("system.move_to_root_cgroup", "auto") != "no",
        priority=conf.text("system.priority", "max"),
        watchdog_device=conf.text("resources.watchdog_device", "off"),
        watchdog_timeout_s=conf.number("resources.watchdog_timeout", 6),
    )


def _parse_standfast_section(conf: CheckedCorosyncConf) -> cluster_config.StandfastSectionConfig:
    engine = conf.text("standfast.engine", "embedded")
    return cluster_config.StandfastSectionConfig(
        engine=engine,
        silence_floor_ms=conf.number("standfast.silence_floor_ms", cluster_config.DEFAULT_FAILURE_TIMEOUT_FLOOR_MS),
        lease_ms=conf.number("standfast.lease_ms", cluster_config.DEFAULT_MEMBERSHIP_LEASE_MS),
        lease_given_ms=conf.number_value_or_none("standfast.lease_ms"),
        early_takeover=conf.boolean_value("standfast.early_takeover", default=False),
        minimum_key=_key_that_sets_failure_timeout_floor(conf),
        implied_coefficient_ms=_implied_token_coefficient_ms(conf),
        corosync_timers=_parse_corosync_timers(conf),
        etcd=_parse_etcd(conf, is_used=engine == "etcd"),
    )


def _parse_corosync_timers(conf: CheckedCorosyncConf) -> CorosyncTimers:
    return CorosyncTimers(
        token_ms=conf.number_value_or_none("totem.token"),
        token_coefficient_ms=conf.number_value_or_none("totem.token_coefficient"),
        consensus_ms=conf.number_value_or_none("totem.consensus"),
        uses_knet=conf.text("totem.transport", "knet") == "knet",
        ping_interval_ms=conf.number_value_or_none("totem.interface.knet_ping_interval"),
        pong_count=conf.number_value_or_none("totem.interface.knet_pong_count"),
    )


def _implied_token_coefficient_ms(conf: CheckedCorosyncConf) -> int:
    """Return Corosync's default token_coefficient if the file sets token without a coefficient, and otherwise 0."""
    is_implied = (
        conf.number_value_or_none("totem.token") is not None and conf.number_value_or_none("totem.token_coefficient") is None
    )
    return COROSYNC_TOKEN_COEFFICIENT_MS if is_implied else 0


def _key_that_sets_failure_timeout_floor(conf: CheckedCorosyncConf) -> Literal["", "silence_floor_ms", "token"]:
    """Return the name of the corosync.conf key that sets the minimum failure detection timeout, or "" if none is set."""
    if conf.number_value_or_none("standfast.silence_floor_ms") is not None:
        return "silence_floor_ms"
    if conf.number_value_or_none("totem.token") is not None:
        return "token"
    return ""


def _parse_etcd(conf: CheckedCorosyncConf, *, is_used: bool) -> cluster_config.EtcdConfig:
    endpoints = tuple(part.strip().rstrip("/") for part in conf.text("standfast.etcd.endpoints").split(",") if part.strip())
    own = next(iter(conf.tree.sections("standfast")), conf.tree)
    remedy = "add to standfast { etcd { endpoints: https://192.0.2.1:2379, https://192.0.2.2:2379 } }"
    if is_used and not endpoints:
        conf.add_error("etcd", "engine: etcd, and standfast.etcd.endpoints is missing", "", remedy, own.source_position)
    for endpoint in endpoints:
        scheme, _, place = endpoint.partition("://")
        host, _, port = place.rpartition(":")
        if scheme not in {"http", "https"} or not host or not port.isdecimal() or not 0 < int(port) < 65_536 or "/" in place:
            what = f"standfast.etcd.endpoints: {endpoint!r} is not http://HOST:PORT or https://HOST:PORT"
            conf.add_error("etcd", what, "", remedy, own.source_position)

    config = cluster_config.EtcdConfig(
        endpoints=endpoints,
        prefix=(conf.text("standfast.etcd.prefix") or f"/standfast/{conf.text('totem.cluster_name')}").rstrip("/"),
        ttl_s=conf.number("standfast.etcd.ttl", 5),
        ca_file=conf.text("standfast.etcd.ca_file"),
        cert_file=conf.text("standfast.etcd.cert_file"),
        key_file=conf.text("standfast.etcd.key_file"),
        user=conf.text("standfast.etcd.user"),
        password_file=conf.text("standfast.etcd.password_file"),
    )
    for one, other in (("user", "password_file"), ("cert_file", "key_file")):
        if is_used and bool(getattr(config, one)) != bool(getattr(config, other)):
            conf.add_error(
                "etcd", f"standfast.etcd: {one} and {other} belong together", "", "give both, or neither", own.source_position
            )
    return config
