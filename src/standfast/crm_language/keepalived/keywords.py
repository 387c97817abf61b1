"""Knows every keyword of keepalived 2.3 outside the load balancer, and reports those that the import does not convert.

The lists follow the `install_keyword` calls in keepalived's vrrp_parser.c, global_parser.c and track_file.c.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from standfast.agents.notify.parameters import SCRIPT_NAMES
from standfast.base.report import Report, error, notice, warning
from standfast.crm_language.keepalived.syntax import Statement

LOAD_BALANCER_KEYWORDS: Final = ("virtual_server", "virtual_server_group", "SSL")

_TRACK_LISTS = "track_interface track_script track_file track_process"
_LIST_KEYWORDS = frozenset(
    f"{_TRACK_LISTS} virtual_ipaddress virtual_ipaddress_excluded virtual_routes virtual_rules unicast_peer group".split()
)

_CONVERTED: Final = {
    "": f"global_defs vrrp_instance vrrp_sync_group vrrp_script vrrp_track_process track_file vrrp_track_file"
    f" {' '.join(LOAD_BALANCER_KEYWORDS)}",
    "global_defs": "script_user enable_script_security default_interface vrrp_strict smtp_alert smtp_alert_vrrp smtp_server"
    " notification_email notification_email_from",
    "vrrp_instance": f"{_TRACK_LISTS} {' '.join(SCRIPT_NAMES)} state interface priority virtual_router_id virtual_ipaddress"
    " virtual_ipaddress_excluded no_virtual_ipaddress virtual_routes virtual_rules dont_track_primary preempt nopreempt"
    " preempt_delay advert_int strict_mode unicast_peer unicast_src_ip smtp_alert",
    "vrrp_sync_group": f"{_TRACK_LISTS} group notify notify_master notify_backup notify_fault notify_stop smtp_alert"
    " global_tracking sync_group_tracking_weight",
    "vrrp_script": "script interval timeout weight rise fall user init_fail",
    "vrrp_track_process": "process param_match weight quorum quorum_max delay terminate_delay fork_delay full_command",
    "track_file": "file weight",
    "vrrp_track_file": "file weight",
}
"""The keywords that settings.py reads, by the keyword of their block."""

_WITHOUT_EFFECT: Final = {
    "": r"garp_group|linkbeat_\w+|use_pid_dir|instance|child_wait_time|track_group|namespace_with_ipsets|net_namespace_ipvs",
    "global_defs": r"router_id|(\w+_)?process_names?|use_symlink_paths|smtp_(helo_name|connect_timeout|alert_checker)"
    r"|no_(email_faults|checker_emails)|max_auto_priority|min_auto_priority_delay|dynamic_interfaces|disable_local_igmp"
    r"|v3_checksum_as_v2|lvs_(timeouts|flush|flush_on_?stop|sync_daemon|notify_fifo|notify_fifo_script)|rs_init_notifies"
    r"|checker_log_all_failures|(vrrp|checker|bfd)_(priority|no_swap|rt_priority|cpu_affinity|rlimit_rtt?ime)"
    r"|vrrp_(mcast_group[46]|garp_\w+|gna_interval|min_garp|vmac_garp_intvl|down_timer_adverts|lower_prio_no_advert"
    r"|higher_prio_send_advert|version|iptables|ipsets|check_unicast_src|skip_check_adv_addr|rx_bufs_\w+|owner_ignore_adverts)"
    r"|nftables\w*|\w+_rcv_bufs(_force)?|log_unknown_vrids|vmac_(addr_)?prefix|random_seed|reload_\w+|include_check"
    r"|config_save_dir|tmp_config_directory|data_use_instance|json_version|iproute_(usr|etc)_dir|\w+_dump_file|snmp_\w+"
    r"|dbus_\w+|\w+_script_timeout|fifo_write_vrrp_states_on_reload|vrrp_notify_priority_changes",
    "vrrp_instance": r"authentication|auth_hmac|version|native_ipv6|mcast_(src|dst)_ip|unicast_ttl|check_unicast_src"
    r"|unicast_fault_no_peer|old_unicast_checksum|v3_checksum_as_v2|skip_check_adv_addr|accept|debug|garp_\w+|vmac_garp_intvl"
    r"|vmac_xmit_base|promote_secondaries|linkbeat_use_polling|down_timer_adverts|(thread_)?timer_expired(_backup)?"
    r"|lower_prio_no_advert|higher_prio_send_advert|owner_ignore_adverts|kernel_rx_buf_size|lvs_sync_daemon_interface"
    r"|notify_priority_changes",
    "vrrp_sync_group": "notify_priority_changes",
}
"""Patterns of the keywords that only tune keepalived's process or VRRP's packets, by the keyword of their block."""

_KEEP = "keep keepalived for this pair"
_LOST: Final = {
    r"use_vmac(_addr)?|use_ipvlan": ("an address has no MAC or interface of its own here", "delete it if no peer needs the MAC"),
    r"static_(ipaddress|routes|rules)": ("these end with keepalived", "move them to the host's network configuration"),
    r"bfd_instance|track_bfd": ("Standfast does not speak BFD", "track a vrrp_script that tests the peer"),
    r"(vrrp_)?notify_fifo(_script)?": ("nothing writes to the FIFO here", "use a notify script"),
    r"(startup|shutdown)_script": ("nothing runs this script here", "move it to a systemd unit"),
    r"net_namespace|vrf": ("Standfast works in the host's own namespace and routing table", _KEEP),
    r"no_accept": ("the holder accepts packets for the address here", "drop them in the host's firewall"),
    r"~(SEQ|LST)\b.*": ("the import does not expand lists", "write the lines out"),
}
"""For patterns of keywords whose loss changes what the hosts do, the cause and the remedy."""

_DIFFERENT: Final = {
    r"enable_(traps|snmp_\w+|dbus)": "there is no SNMP or D-Bus here, but there are alerts and standfast-exporter",
    r"vrrp_startup_delay|vrrp_delay_after_boot": "a host takes part as soon as Standfast has started",
    r"interface_up_down_delays": "a change of the carrier is not delayed",
    r"track_src_ip": "the loss of the source address counts as the loss of the host",
    r"notify_deleted": "a deleted notify resource runs the scripts for STOP",
    r"set_supplementary_groups": "scripts get no supplementary groups here",
    r"umask": "scripts get the umask 026 here",
    r"init_file": "nothing writes the file here, and a missing file counts as 0",
}


def report_unconverted(block: Statement) -> Iterator[Report]:
    """Yield a report for each statement in the file, or in one of its blocks, that has an effect which is not converted."""
    for statement in block.block or ():
        keyword = statement.keyword
        if keyword in _CONVERTED[block.keyword].split():
            if not block.keyword and keyword in _CONVERTED:
                yield from report_unconverted(statement)
            elif keyword in _LIST_KEYWORDS and statement.block is None:
                yield warning("keepalived.list", f"`{statement.text}` is ignored", "its entries need braces", "", statement.where)
        elif keyword == "static_routes" and not statement.block:
            continue  # remainder.py writes this empty block.
        elif not re.fullmatch(_WITHOUT_EFFECT.get(block.keyword, "(?!)"), keyword):
            yield _report_for(statement, block)


def _report_for(statement: Statement, block: Statement) -> Report:
    keyword, where = statement.keyword, statement.where
    for pattern, (why, remedy) in _LOST.items():
        if re.fullmatch(pattern, keyword):
            return error("keepalived.unsupported", f"{keyword} is not supported", why, remedy, where)
    for pattern, why in _DIFFERENT.items():
        if re.fullmatch(pattern, keyword):
            return warning("keepalived.different", f"{keyword} is not converted", why, "", where)
    if keyword in ("lvs_id", "nat_mask"):
        return notice("keepalived.obsolete", f"{keyword} is ignored", "keepalived 2 has dropped it", "", where)
    # Only the keyword is shown, because the rest of the line may be a password.
    what = f"{keyword} is not a keyword{f' of {block.keyword}' if block.keyword else ''}, and is ignored"
    return warning("keepalived.unknown", what, "keepalived 2.3 does not know it there either", "", where)
