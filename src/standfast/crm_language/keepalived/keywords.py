"""Knows every keyword of keepalived 2.4 outside the load balancer, and names each one that the import does not convert.

The lists follow the `install_keyword` calls in keepalived's vrrp_parser.c, global_parser.c and track_file.c. They spell every
keyword out, so that neither a typo nor a keyword of a later release can pass in silence.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from standfast.agents.notify.parameters import SCRIPT_NAMES
from standfast.base.report import Report, Severity, error, notice, warning
from standfast.crm_language.keepalived.syntax import Statement

LOAD_BALANCER_KEYWORDS: Final = ("virtual_server", "virtual_server_group", "SSL")

_FILE, _GLOBAL, _INSTANCE, _GROUP = "", "global_defs", "vrrp_instance", "vrrp_sync_group"
_TRACK_LISTS = "track_interface track_script track_file track_process"
_LIST_KEYWORDS = frozenset(
    f"{_TRACK_LISTS} virtual_ipaddress virtual_ipaddress_excluded virtual_routes virtual_rules unicast_peer group"
    " notification_email".split()
)

_CONVERTED: Final = {
    _FILE: "global_defs vrrp_instance vrrp_sync_group vrrp_script vrrp_track_process track_file vrrp_track_file"
    f" {' '.join(LOAD_BALANCER_KEYWORDS)}",
    _GLOBAL: "script_user enable_script_security default_interface vrrp_strict smtp_alert smtp_alert_vrrp smtp_server"
    " notification_email notification_email_from lvs_sync_daemon",
    _INSTANCE: f"{_TRACK_LISTS} {' '.join(SCRIPT_NAMES)} state interface priority virtual_router_id virtual_ipaddress"
    " virtual_ipaddress_excluded no_virtual_ipaddress virtual_routes virtual_rules dont_track_primary preempt nopreempt"
    " preempt_delay advert_int strict_mode unicast_peer unicast_src_ip smtp_alert lvs_sync_daemon_interface",
    _GROUP: f"{_TRACK_LISTS} group notify notify_master notify_backup notify_fault notify_stop smtp_alert"
    " global_tracking sync_group_tracking_weight",
    "vrrp_script": "script interval timeout weight rise fall user init_fail",
    "vrrp_track_process": "process param_match weight quorum quorum_max delay terminate_delay fork_delay full_command",
    "track_file": "file weight",
    "vrrp_track_file": "file weight",
}
"""The keywords that settings.py and remainder.py read, by the keyword of their block."""

_SWITCHES = (
    "preempt nopreempt dont_track_primary no_virtual_ipaddress init_fail full_command enable_script_security global_tracking"
    " sync_group_tracking_weight"
)
_SETTINGS = (
    "state interface priority virtual_router_id preempt_delay advert_int strict_mode unicast_src_ip smtp_alert interval timeout"
    " rise fall quorum quorum_max delay terminate_delay fork_delay file"
)
_VALUE_COUNTS: Final = dict.fromkeys((*_SWITCHES.split(), *_LIST_KEYWORDS), 0) | dict.fromkeys(_SETTINGS.split(), 1)
"""How many words keepalived reads after a keyword. Further words are often a second statement, which it ignores."""

_INNER_KEYWORDS: Final = {
    "authentication": "auth_type auth_pass",
    "auth_hmac": "key active_key time_window anti_replay mode",
    "garp_group": "garp_interval gna_interval interface interfaces",
    "track_group": "group",
}
"""The keywords in blocks that are left out as a whole. Any other keyword there is the sign of a misplaced brace."""


class _Unconverted(NamedTuple):
    """Keywords that the import leaves out for the same reason, by the keyword of their block.

    An error is a loss that changes what the hosts do, and a warning is a difference to look at. A notice loses nothing.
    """

    severity: Severity
    why: str
    keywords: dict[str, str]
    remedy: str = ""


def _lost(why: str, remedy: str, keywords: dict[str, str]) -> _Unconverted:
    return _Unconverted(Severity.ERROR, why, keywords, remedy)


def _different(why: str, keywords: dict[str, str]) -> _Unconverted:
    return _Unconverted(Severity.WARNING, why, keywords)


def _needless(why: str, keywords: dict[str, str]) -> _Unconverted:
    return _Unconverted(Severity.NOTICE, why, keywords)


def _for_each(prefixes: str, names: str) -> str:
    return " ".join(f"{prefix}_{name}" for prefix in prefixes.split() for name in names.split())


_GARP_SETTINGS = (
    "garp_master_delay garp_master_repeat garp_master_refresh garp_master_refresh_repeat garp_lower_prio_delay"
    " garp_lower_prio_repeat garp_extra_if vmac_garp_intvl"
)
_ADVERT_SETTINGS = (
    "version check_unicast_src skip_check_adv_addr lower_prio_no_advert higher_prio_send_advert owner_ignore_adverts"
)
_RECEIVE_BUFFERS = "vrrp_netlink_cmd vrrp_netlink_monitor process_monitor lvs_netlink_cmd lvs_netlink_monitor"

_UNCONVERTED: Final = (
    _lost(
        "an address has no MAC or interface of its own here",
        "delete it if no peer needs the MAC",
        {_INSTANCE: "use_vmac use_vmac_addr use_ipvlan"},
    ),
    _lost(
        "these end with keepalived",
        "move them to the host's network configuration",
        {_FILE: "static_ipaddress static_routes static_rules"},
    ),
    _lost(
        "Standfast does not speak BFD",
        "track a vrrp_script that tests the peer",
        {_FILE: "bfd_instance", _INSTANCE: "track_bfd", _GROUP: "track_bfd"},
    ),
    _lost(
        "nothing writes to the FIFO here",
        "use a notify script",
        {_GLOBAL: "notify_fifo notify_fifo_script vrrp_notify_fifo vrrp_notify_fifo_script"},
    ),
    _lost("nothing runs this script here", "move it to a systemd unit", {_GLOBAL: "startup_script shutdown_script"}),
    _lost(
        "Standfast works in the host's own namespace and routing table",
        "keep keepalived for this pair",
        {_FILE: "net_namespace", _INSTANCE: "vrf"},
    ),
    _lost("the holder accepts packets for the address here", "drop them in the host's firewall", {_INSTANCE: "no_accept"}),
    _different(
        "there is no SNMP or D-Bus here, but there are alerts and standfast-exporter",
        {_GLOBAL: f"enable_traps enable_dbus {_for_each('enable_snmp', 'vrrp keepalived rfc rfcv2 rfcv3 checker')}"},
    ),
    _different("a host takes part as soon as Standfast has started", {_GLOBAL: "vrrp_startup_delay vrrp_delay_after_boot"}),
    _different("these delays do not apply to a change of the carrier here", {_FILE: "interface_up_down_delays"}),
    _different(
        "the carrier is taken from the kernel's reports, and no driver is polled",
        {_FILE: "linkbeat_interfaces linkbeat_use_polling", _INSTANCE: "linkbeat_use_polling"},
    ),
    _different(
        "the announcements of different addresses are not spaced here",
        {_FILE: "garp_group", _GLOBAL: "vrrp_garp_interval vrrp_gna_interval"},
    ),
    _different(
        "`token` in corosync.conf says how long a host may be silent",
        {_GLOBAL: "vrrp_down_timer_adverts", _INSTANCE: "down_timer_adverts"},
    ),
    _different("the loss of the source address counts as the loss of the host", {_INSTANCE: "track_src_ip"}),
    _different("a host without peers serves here", {_INSTANCE: "unicast_fault_no_peer"}),
    _different("a deleted notify resource runs the scripts for STOP", {_INSTANCE: "notify_deleted"}),
    _different("scripts get no supplementary groups here", {_GLOBAL: "set_supplementary_groups"}),
    _different("scripts get the umask 026 here", {_GLOBAL: "umask"}),
    _different(
        "nothing writes the file here, and a missing file counts as 0",
        {"track_file": "init_file", "vrrp_track_file": "init_file"},
    ),
    _needless(
        "Standfast announces an address eight times in its first 11 s, and then every 15 s",
        {_GLOBAL: f"{_for_each('vrrp', _GARP_SETTINGS)} vrrp_min_garp", _INSTANCE: _GARP_SETTINGS},
    ),
    _needless(
        "Standfast sends no VRRP, and its own packets are encrypted",
        {
            _GLOBAL: f"{_for_each('vrrp', _ADVERT_SETTINGS)} vrrp_mcast_group4 vrrp_mcast_group6 v3_checksum_as_v2"
            " disable_local_igmp log_unknown_vrids vrrp_rx_bufs_policy vrrp_rx_bufs_multiplier",
            _INSTANCE: f"{_ADVERT_SETTINGS} authentication auth_hmac native_ipv6 mcast_src_ip mcast_dst_ip unicast_ttl"
            " old_unicast_checksum v3_checksum_as_v2 vmac_xmit_base kernel_rx_buf_size",
        },
    ),
    _needless(
        "Standfast always behaves so",
        {_GLOBAL: "dynamic_interfaces", _INSTANCE: "accept promote_secondaries timer_expired_backup thread_timer_expired"},
    ),
    _needless(
        "that tunes keepalived's process, or a feature that the import names by itself",
        {
            _FILE: "use_pid_dir instance child_wait_time track_group namespace_with_ipsets",
            _GLOBAL: f"router_id process_names process_name {_for_each('vrrp checker lvs bfd', 'process_name')} use_symlink_paths"
            " smtp_helo_name smtp_connect_timeout no_email_faults max_auto_priority min_auto_priority_delay"
            f" {_for_each('vrrp checker bfd', 'priority no_swap rt_priority cpu_affinity rlimit_rttime rlimit_rtime')}"
            f" {_for_each(_RECEIVE_BUFFERS, 'rcv_bufs rcv_bufs_force')} vrrp_iptables vrrp_ipsets"
            " nftables nftables_priority nftables_ifindex nftables_counters vmac_prefix vmac_addr_prefix random_seed"
            " reload_check_config reload_time_file reload_repeat reload_file include_check config_save_dir tmp_config_directory"
            " data_use_instance json_version iproute_usr_dir iproute_etc_dir state_dump_file stats_dump_file json_dump_file"
            " snmp_socket dbus_service_name dbus_no_interface_name startup_script_timeout shutdown_script_timeout"
            " fifo_write_vrrp_states_on_reload vrrp_notify_priority_changes",
            _INSTANCE: "debug notify_priority_changes",
            _GROUP: "notify_priority_changes",
        },
    ),
    _needless(
        "that belongs to the load balancer, and works only while keepalived runs",
        {
            _FILE: "net_namespace_ipvs",
            _GLOBAL: "lvs_timeouts lvs_flush lvs_flush_on_stop lvs_flush_onstop lvs_notify_fifo lvs_notify_fifo_script"
            " smtp_alert_checker no_checker_emails rs_init_notifies checker_log_all_failures nftables_ipvs"
            " nftables_ipvs_priority nftables_ipvs_start_fwmark snmp_vs_stats_update_interval snmp_rs_stats_update_interval",
        },
    ),
    _needless("keepalived 2 has dropped that too", {_GLOBAL: "lvs_id", _INSTANCE: "nat_mask"}),
)

_UNCONVERTED_BY_PLACE: Final = {
    (block, keyword): each for each in _UNCONVERTED for block, keywords in each.keywords.items() for keyword in keywords.split()
}


def report_unconverted(file: Statement) -> Iterator[Report]:
    """Yield the reports that name each statement of the file that is not converted. Those that lose nothing share a report."""
    needless: dict[str, dict[str, None]] = {}
    for block, statement in _statements(file):
        keyword, where = statement.keyword, statement.where
        unconverted = _UNCONVERTED_BY_PLACE.get((block, keyword))
        if keyword in _CONVERTED.get(block, "").split():
            yield from _report_ignored_words(block, statement)
        elif keyword in _INNER_KEYWORDS.get(block, "").split() or (keyword == "static_routes" and not statement.block):
            continue  # The report on the block covers the former, and remainder.py writes the latter.
        elif unconverted is None:
            # Only the keyword is shown, because the rest of the line may be a password.
            what = f"{keyword} is not a keyword{f' of {block}' if block else ''}, and is ignored"
            yield warning("keepalived.unknown", what, "keepalived 2.4 does not know it there either", "", where)
        elif unconverted.severity is Severity.NOTICE:
            needless.setdefault(unconverted.why, {})[keyword] = None
        elif unconverted.severity is Severity.WARNING:
            yield warning("keepalived.different", f"{keyword} is not converted", unconverted.why, "", where)
        else:
            yield error("keepalived.unsupported", f"{keyword} is not supported", unconverted.why, unconverted.remedy, where)
    for why, keywords in needless.items():
        yield notice("keepalived.needless", f"left out: {', '.join(keywords)}", why)


def _statements(block: Statement) -> Iterator[tuple[str, Statement]]:
    """Yield the statements of a block, and of the blocks of keywords inside it, each after the keyword of its own block."""
    for statement in block.block or ():
        yield block.keyword, statement
        if statement.keyword in _INNER_KEYWORDS or (block.keyword == _FILE and statement.keyword in _CONVERTED):
            yield from _statements(statement)


def _report_ignored_words(block: str, statement: Statement) -> Iterator[Report]:
    """Yield a warning for the parts of a converted statement that keepalived does not read either."""
    keyword, where = statement.keyword, statement.where
    if block == _FILE:
        return
    if keyword in _LIST_KEYWORDS and statement.block is None:
        yield warning("keepalived.list", f"`{statement.text}` is ignored", "its entries need braces", "", where)
    elif keyword in _VALUE_COUNTS and (further := statement.words[1 + _VALUE_COUNTS[keyword] :]):
        what = f"{further[0]} after {keyword} is ignored, as keepalived ignores it"
        yield warning("keepalived.value", what, "", "put each statement on a line of its own", where)
    elif keyword not in _LIST_KEYWORDS and statement.block:
        yield warning("keepalived.value", f"the block after {keyword} is ignored", f"{keyword} takes none", "", where)
