"""Defines every known corosync.conf key with its type, range, default and effect. Also lists keys as corosync-cmapctl does.

Sources: corosync.conf(5) of 2.4 and 3.1, votequorum(5), corosync-qdevice(8), and exec/coroparse.c, exec/totemconfig.c and
exec/logconfig.c of 3.1.7. Standfast's corosync.conf(5) is generated from these definitions.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from enum import Enum, auto

from standfast.base.dataclass import dataclass
from standfast.config.cluster_config import ClusterConfig, KeyValueLine, NodeConfig, Section

Value = int | str | bool

U8, U16, U32, U64 = 0xFF, 0xFFFF, 0xFFFF_FFFF, 0xFFFF_FFFF_FFFF_FFFF
TOTEM_TIMEOUT_MS_MIN = 30  # Corosync's MINIMUM_TIMEOUT

_NUMBER_PATTERN = re.compile(r"[+-]?[0-9]{1,20}")


class KeySupportLevel(Enum):
    """How Standfast treats a corosync.conf key.

    A USED key works as in Corosync. An IDLE key is validated but has no effect, usually because it tunes Totem's token or
    knet's probes. An OLD key is obsolete, and Corosync 3 ignores it too. The user gets one notice about IDLE and OLD keys.
    """

    USED = auto()
    IDLE = auto()
    OLD = auto()


@dataclass(frozen=True, slots=True)
class KeyDefinition:
    """The definition of one corosync.conf key.

    `cmap` is its type in corosync-cmapctl (str, u8, u16, u32, u64 or i32). A number must lie in `low..high`, a string must be
    one of `choices` if any are given, and an `on_off` key takes yes, on, no or off. `default` and `note` are text for the
    documentation. `note` says what the key does, or why it has no effect.
    """

    cmap: str = "str"
    default: str = ""
    low: int = 0
    high: int = 0
    choices: tuple[str, ...] = ()
    on_off: bool = False
    use: KeySupportLevel = KeySupportLevel.USED
    note: str = ""
    names: tuple[tuple[str, int], ...] = ()
    """The names that a numeric key accepts in place of numbers, as (name, number) pairs, such as ("ef", 46) for ip_dscp."""

    def read(self, text: str) -> Value:
        """Convert `text` to the key's type. Raise ValueError with a description of the valid values if it is invalid."""
        if text in dict(self.names):
            return dict(self.names)[text]
        if self.cmap != "str":
            if not _NUMBER_PATTERN.fullmatch(text):
                hint = (
                    f": write {int(_BOOL_BY_ON_OFF_WORD[text])}"
                    if text in _BOOL_BY_ON_OFF_WORD and (self.low, self.high) == (0, 1)
                    else ""
                )
                raise ValueError(f"a whole number from {self.low} to {self.high} is needed{hint}")
            number = int(text)
            if not self.low <= number <= self.high:
                allowed = f"from {self.low} to {self.high}" if self.low < self.high else self.low
                raise ValueError(f"it must be {allowed}")
            return number
        if self.on_off:
            if text not in _BOOL_BY_ON_OFF_WORD:
                raise ValueError("yes or no is needed")
            return _BOOL_BY_ON_OFF_WORD[text]
        if self.choices and text not in self.choices:
            *others, last = self.choices
            raise ValueError(f"it must be {', '.join(others)} or {last}" if others else f"it must be {last}")
        return text


_BOOL_BY_ON_OFF_WORD = {"yes": True, "on": True, "no": False, "off": False}


def _define_number_key(cmap: str, default: object = "", low: int = 0, high: int | None = None, note: str = "") -> KeyDefinition:
    limits = {"u8": U8, "u16": U16, "u32": U32, "u64": U64, "i32": 0x7FFF_FFFF}
    return KeyDefinition(cmap, str(default), low, limits[cmap] if high is None else high, note=note)


def _define_zero_or_one_key(default: object = 0, note: str = "") -> KeyDefinition:
    return KeyDefinition("u8", str(default), 0, 1, note=note)


def _define_on_off_key(default: str, note: str = "") -> KeyDefinition:
    return KeyDefinition(default=default, on_off=True, note=note)


def _define_choice_key(*choices: str, default: str = "", note: str = "") -> KeyDefinition:
    return KeyDefinition(default=default, choices=choices, note=note)


def _define_text_key(default: str = "", note: str = "") -> KeyDefinition:
    return KeyDefinition(default=default, note=note)


def _define_ignored_key(key: KeyDefinition, note: str) -> KeyDefinition:
    return KeyDefinition(key.cmap, key.default, key.low, key.high, key.choices, key.on_off, KeySupportLevel.IDLE, note)


def _define_obsolete_key(note: str, cmap: str = "str") -> KeyDefinition:
    return KeyDefinition(cmap, "", 0, U32 if cmap == "u32" else 0, use=KeySupportLevel.OLD, note=note)


_NOTE_NO_EFFECT = "has no effect"
_NOTE_NO_TOTEM_TOKEN = "has no effect: there is no rotating token here"
_NOTE_KNET_LINK_RECOVERY = "only used to work out how much silence Corosync would ride out"
_NOTE_KNET_KEY_IGNORED = "has no effect: links are watched by Standfast's own heartbeats"
_NOTE_ALWAYS_ENCRYPTED = "has no effect: all traffic is encrypted with the authkey"
_NOTE_NO_COMPRESSION = "has no effect: messages are not compressed"
_NOTE_UIDGID_IGNORED = "has no effect: root and the members of haclient may talk to the engine"
_NOTE_WATCHDOG_KEY_IGNORED = "has no effect: /etc/default/sbd names the watchdog"
_NOTE_REDUNDANT_RING_IGNORED = "has no effect: a second ring is a link now (ring1_addr in the nodelist)"
_DSCP_NAMES = (
    *((f"cs{precedence}", 8 * precedence) for precedence in range(8)),
    *((f"af{queue}{drop}", 8 * queue + 2 * drop) for queue in (1, 2, 3, 4) for drop in (1, 2, 3)),
    ("ef", 46),
)
"""The names of DSCP values, from RFC 2474, 2597 and 3246."""
_SYSLOG_PRIORITIES = ("alert", "crit", "debug", "emerg", "err", "error", "info", "notice", "warning")
_SYSLOG_FACILITIES = (
    "auth", "authpriv", "cron", "daemon", "ftp", "kern", "lpr", "mail", "news", "syslog", "user", "uucp",
    "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
)  # fmt: skip

TOTEM: Mapping[str, KeyDefinition] = {
    "version": _define_number_key("u32", "", 2, 2, "the format of the file; required"),
    "cluster_name": _define_text_key("", "datagrams of a cluster with another name are refused"),
    "cluster_uuid": _define_text_key("", "an id that pcs gives the cluster, and reads itself"),
    "config_version": _define_number_key("u64", 0, note="your own version number for this file"),
    "transport": _define_choice_key(
        "knet", "udpu", "udp", default="knet", note="all mean the same: encrypted UDP from node to node"
    ),
    "token": _define_number_key(
        "u32", "1000 (Corosync: 3000)", TOTEM_TIMEOUT_MS_MIN, 3_600_000, "ms; no node is declared down sooner"
    ),
    "token_coefficient": _define_number_key(
        "u32", "650 if token is set", 0, 600_000, "ms added to token for each node beyond two"
    ),
    "token_warning": _define_ignored_key(_define_number_key("u32", 75, 0, 100), _NOTE_NO_TOTEM_TOKEN),
    "ip_version": _define_choice_key(
        "ipv4", "ipv6", "ipv6-4", "ipv4-6", default="ipv6-4 (udp: ipv4)", note="which address family is used to resolve names"
    ),
    "ip_dscp": KeyDefinition(
        "u8", "0", 0, 63, use=KeySupportLevel.IDLE, note="has no effect: datagrams are not marked", names=_DSCP_NAMES
    ),
    "keyfile": _define_text_key("/etc/corosync/authkey", "the key of the cluster, see corosync-keygen(8)"),
    "key": _define_text_key("", "the key itself, 128 to 4096 characters; a keyfile is safer"),
    "link_mode": _define_ignored_key(
        _define_choice_key("passive", "active", "rr", default="passive"), "has no effect: links are always used in passive mode"
    ),
    "netmtu": _define_number_key(
        "u32", "1400 and the headers", 0, 65_536, "the largest packet, in bytes; smaller if a path requires it"
    ),
    "knet_mtu": _define_number_key("u32", 0, 0, 65_536, "the same, but takes precedence; 0: use netmtu"),
    "clear_node_high_bit": _define_on_off_key("no", "node ids derived from addresses stay below 2147483648"),
    "block_unlisted_ips": _define_ignored_key(
        _define_on_off_key("yes"), "has no effect: only nodes in the nodelist are accepted"
    ),
    # Any text is accepted, because Corosync treats all but `on` as off.
    "secauth": _define_ignored_key(_define_text_key("off"), _NOTE_ALWAYS_ENCRYPTED),
    "crypto_cipher": _define_ignored_key(
        _define_choice_key("none", "aes256", "aes192", "aes128", "3des"), _NOTE_ALWAYS_ENCRYPTED
    ),  # Corosync 2 accepted the cipher 3des, so old files may still name it.
    "crypto_hash": _define_ignored_key(
        _define_choice_key("none", "md5", "sha1", "sha256", "sha384", "sha512"), _NOTE_ALWAYS_ENCRYPTED
    ),
    "crypto_model": _define_ignored_key(_define_choice_key("nss", "openssl", "gcrypt"), _NOTE_ALWAYS_ENCRYPTED),
    "token_retransmit": _define_ignored_key(_define_number_key("u32", low=TOTEM_TIMEOUT_MS_MIN), _NOTE_NO_TOTEM_TOKEN),
    "token_retransmits_before_loss_const": _define_ignored_key(_define_number_key("u32", 4, 1), _NOTE_NO_TOTEM_TOKEN),
    "hold": _define_ignored_key(_define_number_key("u32"), _NOTE_NO_TOTEM_TOKEN),
    "join": _define_ignored_key(_define_number_key("u32", 50, TOTEM_TIMEOUT_MS_MIN), _NOTE_NO_TOTEM_TOKEN),
    "send_join": _define_ignored_key(_define_number_key("u32", 0), _NOTE_NO_TOTEM_TOKEN),
    "consensus": _define_number_key(
        "u32", "1.2 x token", TOTEM_TIMEOUT_MS_MIN, note="with services or fencing, lengthens the silence that is ridden out"
    ),
    "merge": _define_ignored_key(_define_number_key("u32", 200, TOTEM_TIMEOUT_MS_MIN), _NOTE_NO_TOTEM_TOKEN),
    "downcheck": _define_ignored_key(
        _define_number_key("u32", 1000, TOTEM_TIMEOUT_MS_MIN), "has no effect: the kernel reports a lost interface at once"
    ),
    "fail_recv_const": _define_ignored_key(_define_number_key("u32", 2500), _NOTE_NO_TOTEM_TOKEN),
    "seqno_unchanged_const": _define_ignored_key(_define_number_key("u32", 30), _NOTE_NO_TOTEM_TOKEN),
    "window_size": _define_ignored_key(_define_number_key("u32", 50), _NOTE_NO_TOTEM_TOKEN),
    "max_messages": _define_ignored_key(_define_number_key("u32", 17), _NOTE_NO_TOTEM_TOKEN),
    "miss_count_const": _define_ignored_key(_define_number_key("u32", 5), _NOTE_NO_TOTEM_TOKEN),
    "heartbeat_failures_allowed": _define_ignored_key(_define_number_key("u32", 0), _NOTE_NO_TOTEM_TOKEN),
    "max_network_delay": _define_ignored_key(_define_number_key("u32", 50, TOTEM_TIMEOUT_MS_MIN), _NOTE_NO_TOTEM_TOKEN),
    "cancel_token_hold_on_retransmit": _define_ignored_key(_define_on_off_key("no"), _NOTE_NO_TOTEM_TOKEN),
    "knet_pmtud_interval": _define_ignored_key(_define_number_key("u32", 30), _NOTE_KNET_KEY_IGNORED),
    "knet_compression_model": _define_ignored_key(_define_text_key("none"), _NOTE_NO_COMPRESSION),
    "knet_compression_threshold": _define_ignored_key(_define_number_key("u32", 100), _NOTE_NO_COMPRESSION),
    "knet_compression_level": _define_ignored_key(_define_number_key("i32", 0, -0x8000_0000), _NOTE_NO_COMPRESSION),
    "nodeid": _define_obsolete_key("has no effect: set nodeid in the nodelist", "u32"),
    "threads": _define_obsolete_key("has no effect since Corosync 3", "u32"),
    "vsftype": _define_obsolete_key("has no effect since Corosync 1.3"),
    "rrp_mode": _define_obsolete_key(_NOTE_REDUNDANT_RING_IGNORED),
    "rrp_token_expired_timeout": _define_obsolete_key(_NOTE_REDUNDANT_RING_IGNORED, "u32"),
    "rrp_problem_count_timeout": _define_obsolete_key(_NOTE_REDUNDANT_RING_IGNORED, "u32"),
    "rrp_problem_count_threshold": _define_obsolete_key(_NOTE_REDUNDANT_RING_IGNORED, "u32"),
    "rrp_problem_count_mcast_threshold": _define_obsolete_key(_NOTE_REDUNDANT_RING_IGNORED, "u32"),
    "rrp_autorecovery_check_timeout": _define_obsolete_key(_NOTE_REDUNDANT_RING_IGNORED, "u32"),
}

INTERFACE: Mapping[str, KeyDefinition] = {
    "linknumber": _define_number_key("u8", 0, 0, 7, "the link that this section configures"),
    "mcastport": _define_number_key("u16", "5405 + linknumber", 1, note="the UDP port of this link"),
    "bindnetaddr": _define_text_key("", "the network to bind to, if there is no nodelist"),
    "knet_link_priority": _define_number_key("u8", 1, note="the working link with the highest priority is used"),
    "mcastaddr": _define_ignored_key(_define_text_key(), "has no effect: Standfast sends unicast to each node in the nodelist"),
    "broadcast": _define_ignored_key(
        _define_on_off_key("no"), "has no effect: Standfast sends unicast to each node in the nodelist"
    ),
    "ttl": _define_ignored_key(_define_number_key("u8", 1), "has no effect: it applied only to multicast"),
    "knet_ping_interval": _define_number_key("u32", note=_NOTE_KNET_LINK_RECOVERY),
    "knet_ping_timeout": _define_ignored_key(_define_number_key("u32"), _NOTE_KNET_KEY_IGNORED),
    "knet_ping_precision": _define_ignored_key(_define_number_key("u32", 2048), _NOTE_KNET_KEY_IGNORED),
    "knet_pong_count": _define_number_key("u32", 2, note=_NOTE_KNET_LINK_RECOVERY),
    "knet_transport": _define_ignored_key(_define_choice_key("udp", "sctp", default="udp"), "has no effect: links are UDP"),
    "ringnumber": _define_obsolete_key("is the old name for linknumber, which transport: knet would require"),
}

NODE: Mapping[str, KeyDefinition] = {
    **{f"ring{link}_addr": _define_text_key("", "address or name of the node on this link") for link in range(8)},
    "nodeid": _define_number_key("u32", "the IPv4 address as a number", 1, note="the node's number in the cluster"),
    "name": _define_text_key("uname -n of the node", "the node's name in the cluster"),
    # The limit is 255 because votequorum stores votes in eight bits.
    "quorum_votes": _define_number_key("u32", 1, 0, U8, "the node's votes"),
    "witness": _define_choice_key("yes", "no", default="no", note="Standfast only: the node votes, and runs nothing"),
}

QUORUM: Mapping[str, KeyDefinition] = {
    "provider": _define_choice_key("corosync_votequorum", note="without it every partition may act"),
    "expected_votes": _define_number_key("u32", "the votes of the nodelist", 1, U8, "more than half of these are a quorum"),
    "votes": _define_ignored_key(_define_number_key("u32", 1, 0, U8), "has no effect: set quorum_votes in the nodelist"),
    "two_node": _define_zero_or_one_key(note="each of two nodes may run alone"),
    "wait_for_all": _define_zero_or_one_key("two_node", "no quorum until all nodes have been seen once"),
    "auto_tie_breaker": _define_zero_or_one_key(note="exactly half of the votes may be a quorum"),
    "auto_tie_breaker_node": _define_text_key("lowest", "the half with this node keeps quorum: lowest, highest, or ids"),
    "last_man_standing": _define_zero_or_one_key(note="lost nodes are no longer counted after the window"),
    "last_man_standing_window": _define_number_key("u32", 10_000, 1, 3_600_000, "ms without a change"),
    "allow_downscale": _define_zero_or_one_key(note="a node that shuts down cleanly is no longer counted"),
    "expected_votes_tracking": _define_zero_or_one_key(note="the most votes ever seen are expected"),
    "leaving_timeout": _define_obsolete_key("has no effect since Corosync 2", "u32"),
}

DEVICE: Mapping[str, KeyDefinition] = {
    "model": _define_choice_key("net", "openstack", note="the source of the third vote: corosync-qnetd, or a lock in Neutron"),
    "votes": _define_number_key("u32", 1, 0, U8, "counts as 1"),
    "timeout": _define_number_key("u32", 10_000, 1, note="ms for which the last vote stays valid without the server"),
    "sync_timeout": _define_ignored_key(_define_number_key("u32", 30_000, 1), _NOTE_NO_EFFECT),
    "master_wins": _define_ignored_key(_define_zero_or_one_key(), _NOTE_NO_EFFECT),
}

DEVICE_NET: Mapping[str, KeyDefinition] = {
    "tls": _define_choice_key(
        "on",
        "off",
        "required",
        default="on",
        note="whether the server is asked over TLS; on requires it if this node has a certificate",
    ),
    "host": _define_text_key("", "where corosync-qnetd runs; required"),
    "port": _define_number_key("u16", 5403, 1, note="its TCP port"),
    "algorithm": _define_choice_key("ffsplit", "lms", "test", "2nodelms", default="ffsplit", note="all mean ffsplit"),
    "tie_breaker": _define_text_key("lowest", "the node that wins a tie: lowest, highest, or a node id"),
    "connect_timeout": _define_number_key("u32", 3_000, 1, note="ms for a connection to the server"),
    "force_ip_version": _define_choice_key("0", "4", "6", default="0", note="0: either"),
    "keep_active_partition_tie_breaker": _define_on_off_key("on", "the side that had the vote keeps it"),
}

DEVICE_OPENSTACK: Mapping[str, KeyDefinition] = {
    "cloud": _define_text_key("", "name in clouds.yaml, or envvars; required"),
    "network": _define_text_key("", "id of a network of this project; required"),
    "address": _define_text_key("", "an unused MAC, or a free address outside its allocation pools; required"),
    "hold": _define_number_key("u32", 15_000, 5_000, 600_000, note="ms for which a vote stays valid"),
}

HEURISTICS: Mapping[str, KeyDefinition] = {
    "mode": _define_choice_key("off", "sync", "on", default="off", note="treated as off: the node that holds a failover IP wins"),
    "timeout": _define_number_key("u32", "timeout / 2", 1, note="ignored"),
    "sync_timeout": _define_number_key("u32", "sync_timeout / 2", 1, note="ignored"),
    "interval": _define_number_key("u32", "timeout x 3", 1, note="ignored"),
}

LOG_TARGET: Mapping[str, KeyDefinition] = {
    "to_stderr": _define_on_off_key("yes", "log to standard error"),
    "to_logfile": _define_on_off_key("no", "log to a file"),
    "to_syslog": _define_on_off_key("yes", "log to syslog"),
    "logfile": _define_text_key("", "path of the log file; if unset, none is written"),
    "logfile_priority": _define_choice_key(*_SYSLOG_PRIORITIES, default="info", note="lines below it are left out of the file"),
    "syslog_facility": _define_choice_key(*_SYSLOG_FACILITIES, default="daemon", note="syslog's facility"),
    "syslog_priority": _define_choice_key(*_SYSLOG_PRIORITIES, default="info", note="lines below it are not sent to syslog"),
    "debug": _define_choice_key("on", "off", "trace", default="off", note="debug messages, and trace messages too"),
    "to_file": _define_obsolete_key("is the old name for to_logfile"),
    "syslog_level": _define_obsolete_key("is the old name for syslog_priority"),
}

LOGGING: Mapping[str, KeyDefinition] = {
    **LOG_TARGET,
    "timestamp": _define_choice_key(
        "on", "off", "hires", default="hires", note="a timestamp on each line; hires: with milliseconds"
    ),
    "fileline": _define_ignored_key(_define_on_off_key("off"), _NOTE_NO_EFFECT),
    "function_name": _define_ignored_key(_define_on_off_key("off"), _NOTE_NO_EFFECT),
    "blackbox": _define_ignored_key(_define_on_off_key("on"), "has no effect: there is no flight recorder"),
}

SYSTEM: Mapping[str, KeyDefinition] = {
    "sched_rr": _define_on_off_key("yes", "engine and address keeper get real-time priority"),
    "priority": _define_ignored_key(_define_text_key("max"), _NOTE_NO_EFFECT),
    "state_dir": _define_ignored_key(
        _define_text_key("/var/lib/standfast"), "has no effect: STANDFAST_STATE_DIR sets the directory"
    ),
    "qb_ipc_type": _define_ignored_key(
        _define_choice_key("native", "shm", "socket"), "has no effect: local tools use a Unix socket"
    ),
    "move_to_root_cgroup": _define_choice_key(
        "yes", "no", "auto", default="auto", note="no: stay in a cpu cgroup that forbids real-time priority; otherwise leave it"
    ),
    "allow_knet_handle_fallback": _define_ignored_key(_define_choice_key("yes", "no"), _NOTE_KNET_KEY_IGNORED),
}

RESOURCES: Mapping[str, KeyDefinition] = {
    "watchdog_device": _define_ignored_key(_define_text_key("off"), _NOTE_WATCHDOG_KEY_IGNORED),
    "watchdog_timeout": _define_ignored_key(_define_number_key("u32", 6, 2, 120_000), _NOTE_WATCHDOG_KEY_IGNORED),
}

STANDFAST: Mapping[str, KeyDefinition] = {
    "engine": _define_choice_key("embedded", "corosync", "etcd", default="embedded", note="the cluster layer"),
    "silence_floor_ms": _define_number_key(
        "u32", 375, 50, 60_000, "ms; no node is lost after a shorter silence; overrides token"
    ),
    "lease_ms": _define_number_key(
        "u32", 1750, 300, 600_000, "ms for which a membership confirmation is valid; a long token raises it"
    ),
    "early_takeover": _define_on_off_key(
        "no", "a pair that ignores quorum moves failover IPs 80 ms sooner, but tolerates less silence"
    ),
}

ETCD: Mapping[str, KeyDefinition] = {
    "endpoints": _define_text_key("", "https://HOST:2379, several separated by commas; required"),
    "prefix": _define_text_key("/standfast/CLUSTER_NAME", "where in etcd this cluster keeps its keys"),
    "ttl": _define_number_key("u32", 5, 2, 600, "seconds until an unresponsive node is declared down"),
    "ca_file": _define_text_key("the host's authorities", "the CA of etcd's certificates"),
    "cert_file": _define_text_key("", "this node's certificate, if etcd requires one"),
    "key_file": _define_text_key("", "its private key"),
    "user": _define_text_key("", "etcd's user, if authentication is enabled"),
    "password_file": _define_text_key("", "a file with that user's password, readable only by root"),
}

_SYSTEM_RESOURCE_MONITOR_KEYS = {
    "recovery": _define_ignored_key(_define_text_key(), _NOTE_NO_EFFECT),
    "max": _define_ignored_key(_define_text_key(), _NOTE_NO_EFFECT),
    "poll_period": _define_ignored_key(_define_number_key("u64"), _NOTE_NO_EFFECT),
}

SECTIONS: Mapping[str, Mapping[str, KeyDefinition]] = {
    "totem": TOTEM,
    "totem.interface": INTERFACE,
    "totem.interface.member": {"memberaddr": _define_text_key("", "an address of a node, if there is no nodelist")},
    "nodelist": {},
    "nodelist.node": NODE,
    "quorum": QUORUM,
    "quorum.device": DEVICE,
    "quorum.device.net": DEVICE_NET,
    "quorum.device.openstack": DEVICE_OPENSTACK,
    "quorum.device.heuristics": HEURISTICS,
    "logging": LOGGING,
    "logging.logger_subsys": {
        **LOG_TARGET,
        "subsys": _define_text_key("", "the subsystem that these settings apply to, such as TOTEM; required"),
    },
    "logging.logging_daemon": {
        **LOG_TARGET,
        "subsys": _define_text_key("", "one part of it"),
        "name": _define_text_key("", "the daemon; required"),
    },
    "system": SYSTEM,
    "resources": RESOURCES,
    "resources.system": {},
    "resources.system.memory_used": _SYSTEM_RESOURCE_MONITOR_KEYS,
    "resources.system.load_15min": _SYSTEM_RESOURCE_MONITOR_KEYS,
    "resources.process": {},
    "uidgid": {
        "uid": _define_ignored_key(_define_text_key(), _NOTE_UIDGID_IGNORED),
        "gid": _define_ignored_key(_define_text_key(), _NOTE_UIDGID_IGNORED),
    },
    "standfast": STANDFAST,
    "standfast.etcd": ETCD,
}

OLD_SECTIONS: Mapping[str, str] = {
    "service": "has no effect: only Corosync 1 needed it, to load Pacemaker",
    "amf": "has no effect since Corosync 2",
    "aisexec": "has no effect: the unit file names the user",
    "pload": "has no effect: it generated load for tests",
    "nozzle": "has no effect: there is no network device over the links",
    "event": "has no effect since Corosync 1",
    "openais": "has no effect since Corosync 1",
}
"""The obsolete sections that are ignored, each with the text of its notice."""

OLD_TOP_KEYS: Mapping[str, str] = {"compatibility": "has no effect since Corosync 2"}


CmapKey = tuple[str, str, str]
"""One line of corosync-cmapctl output: (key, type, formatted value)."""

_RUNTIME_CONFIG_TOTEM_KEYS = ("consensus", "join", "max_messages", "merge", "token_retransmits_before_loss_const", "window_size")
"""The totem keys that corosync-cmapctl also lists under runtime.config.totem, where users' scripts read them.

These keys have no effect in Standfast. The listing shows the value from corosync.conf, or else Corosync's default.
"""

_SECRET_KEYS = {"totem.key"}
_KEYS_OMITTED_FROM_DIFF = {*_SECRET_KEYS, "totem.config_version"}


def cmap_keys(config: ClusterConfig, local: NodeConfig | None = None) -> tuple[CmapKey, ...]:
    """Return the configuration as corosync-cmapctl lists it, sorted by key. The secret `totem.key` is omitted.

    This includes the keys that Corosync derives: each nodeid, local_node_pos and runtime.config.totem.*.
    """
    keys = {entry[0]: entry for entry in (*_section_cmap_entries(config.tree, ""), *_derived_cmap_keys(config, local))}
    return tuple(keys[name] for name in sorted(keys) if name not in _SECRET_KEYS)


def describe_changed_keys(before: ClusterConfig, after: ClusterConfig) -> tuple[str, ...]:
    """Return a readable description of each key that differs between two files, such as `totem.token=2000 (was 1000)`."""
    old, new = (
        {name: value for name, _, value in _section_cmap_entries(config.tree, "") if name not in _KEYS_OMITTED_FROM_DIFF}
        for config in (before, after)
    )
    changed = [
        f"{name}={value}" + (f" (was {old[name]})" if name in old else "")
        for name, value in new.items()
        if old.get(name) != value
    ]
    return (*changed, *(f"without {name}" for name in old if name not in new))


def _section_cmap_entries(section: Section, path: str) -> Iterator[CmapKey]:
    node = 0
    for item in section.items:
        name = item.key if isinstance(item, KeyValueLine) else item.name
        inner = f"{path}.{name}" if path else name
        if isinstance(item, KeyValueLine):
            yield _cmap_entry(inner, path, item)
        elif inner == "nodelist.node":
            yield from (_cmap_entry(f"nodelist.node.{node}.{key.key}", inner, key) for key in item.pairs())
            node += 1
        elif inner == "totem.interface":
            yield from _interface_cmap_entries(item)
        elif inner in {"logging.logger_subsys", "logging.logging_daemon"}:
            yield from _logging_cmap_entries(item, inner)
        elif inner == "uidgid":
            yield from ((f"uidgid.config.{key.key}.{key.value}", "u8", "1") for key in item.pairs())
        else:
            yield from _section_cmap_entries(item, inner)


def _cmap_entry(name: str, section: str, item: KeyValueLine) -> CmapKey:
    key = SECTIONS.get(section, {}).get(item.key)
    if key is None or key.cmap == "str":
        return name, "str", item.value
    return name, key.cmap, str(key.read(item.value))


def _interface_cmap_entries(section: Section) -> Iterator[CmapKey]:
    number = next((item.value for item in section.pairs() if item.key == "linknumber"), "0")
    for item in section.pairs():
        if item.key == "linknumber":
            continue
        key = SECTIONS["totem.interface"].get(item.key)
        # corosync-cmapctl lists interface keys as totem.interface.LINK.KEY.
        # It leaves out LINK for unknown or obsolete keys, such as `ringnumber`.
        parsed = key is not None and key.use is not KeySupportLevel.OLD
        yield _cmap_entry(
            f"totem.interface.{number}.{item.key}" if parsed else f"totem.interface.{item.key}", "totem.interface", item
        )
    members = [item.value for part in section.sections("member") for item in part.pairs()]
    for at, value in enumerate(members):
        yield f"totem.interface.{number}.member.{at}", "str", value


def _logging_cmap_entries(section: Section, path: str) -> Iterator[CmapKey]:
    keys = {item.key: item for item in section.pairs()}
    subsystem = keys["subsys"].value if "subsys" in keys else ""
    name = f"{path}.{subsystem}"
    if path.endswith("logging_daemon"):
        name = f"{path}.{keys['name'].value}" + (f".{subsystem}" if subsystem else "")
    for item in keys.values():
        yield _cmap_entry(f"{name}.{item.key}", path, item)


def _derived_cmap_keys(config: ClusterConfig, local: NodeConfig | None) -> Iterator[CmapKey]:
    for node in config.nodelist:
        yield f"nodelist.node.{node.position}.nodeid", "u32", str(node.id)
    if local is not None:
        yield "nodelist.local_node_pos", "u32", str(local.position)
    token_ms = config.effective_token_ms
    yield "runtime.config.totem.token", "u32", str(token_ms)
    written = {item.key: item.value for section in config.tree.sections("totem") for item in section.pairs()}
    for name in _RUNTIME_CONFIG_TOTEM_KEYS:
        default = str(token_ms * 12 // 10) if name == "consensus" else SECTIONS["totem"][name].default
        yield f"runtime.config.totem.{name}", "u32", written.get(name, default)
