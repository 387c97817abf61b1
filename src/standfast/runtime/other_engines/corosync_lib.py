"""A thin cffi (ABI mode) binding of Corosync's client libraries, for one connection to the local daemon.

It turns callbacks into events and error codes into messages. `open`, `leave`, `quorum_state` and the calls for the tools can
block forever, so corosync_connection.py runs them in a thread with a deadline. The three dispatch methods and `multicast`
never block. The prototypes come from Corosync 3.1 (cpg.h, quorum.h, votequorum.h, cmap.h, cfg.h).
"""

from __future__ import annotations

import struct
import sys
import time
from collections.abc import Callable
from typing import Any

import cffi  # type: ignore[import-untyped]

from standfast.base.ids import NodeId
from standfast.base.report import Refused, error
from standfast.engine.corosync.corosync_effects import (
    CorosyncInput,
    CpgChangeReason,
    CpgMembersChanged,
    MessageReceived,
    QuorumReported,
    RingChanged,
)
from standfast.runtime.call_with_deadline import DaemonCallFailed

_C_DECLARATIONS = """
struct cpg_name { uint32_t length; char value[128]; };
struct cpg_address { uint32_t nodeid; uint32_t pid; uint32_t reason; };
struct cpg_ring_id { uint32_t nodeid; uint64_t seq; };
struct iovec { void *iov_base; size_t iov_len; };
typedef struct {
    int model;
    void (*deliver)(uint64_t, const struct cpg_name *, uint32_t, uint32_t, void *, size_t);
    void (*confchg)(uint64_t, const struct cpg_name *, const struct cpg_address *, size_t,
                    const struct cpg_address *, size_t, const struct cpg_address *, size_t);
    void (*totem_confchg)(uint64_t, struct cpg_ring_id, uint32_t, const uint32_t *);
    unsigned int flags;
} cpg_model_v1_data_t;
int cpg_model_initialize(uint64_t *, int, void *, void *);
int cpg_finalize(uint64_t);
int cpg_fd_get(uint64_t, int *);
int cpg_dispatch(uint64_t, int);
int cpg_join(uint64_t, const struct cpg_name *);
int cpg_leave(uint64_t, const struct cpg_name *);
int cpg_mcast_joined(uint64_t, int, const struct iovec *, unsigned int);
int cpg_local_get(uint64_t, unsigned int *);

struct quorum_ring_id { uint32_t nodeid; uint64_t seq; };
typedef struct {
    int model;
    void (*quorum)(uint64_t, uint32_t, struct quorum_ring_id, uint32_t, const uint32_t *);
    void (*nodelist)(uint64_t, struct quorum_ring_id, uint32_t, const uint32_t *, uint32_t, const uint32_t *, uint32_t,
                     const uint32_t *);
} quorum_model_v1_data_t;
int quorum_model_initialize(uint64_t *, int, void *, uint32_t *, void *);
int quorum_finalize(uint64_t);
int quorum_fd_get(uint64_t, int *);
int quorum_dispatch(uint64_t, int);
int quorum_trackstart(uint64_t, unsigned int);

struct votequorum_info {
    unsigned int node_id, node_state, node_votes, node_expected_votes, highest_expected, total_votes, quorum, flags,
    qdevice_votes; char qdevice_name[255];
};
int votequorum_initialize(uint64_t *, void *);
int votequorum_finalize(uint64_t);
int votequorum_getinfo(uint64_t, unsigned int, struct votequorum_info *);
int votequorum_setexpected(uint64_t, unsigned int);
int votequorum_setvotes(uint64_t, unsigned int, unsigned int);

int cmap_initialize_map(uint64_t *, int);
int cmap_finalize(uint64_t);
int cmap_get(uint64_t, const char *, void *, size_t *, int *);
int cmap_set(uint64_t, const char *, const void *, size_t, int);
int cmap_iter_init(uint64_t, const char *, uint64_t *);
int cmap_iter_next(uint64_t, uint64_t, char *, size_t *, int *);
int cmap_iter_finalize(uint64_t, uint64_t);

typedef struct { void (*shutdown)(uint64_t, int); } cfg_callbacks_t;
int corosync_cfg_initialize(uint64_t *, const cfg_callbacks_t *);
int corosync_cfg_finalize(uint64_t);
int corosync_cfg_fd_get(uint64_t, int *);
int corosync_cfg_dispatch(uint64_t, int);
int corosync_cfg_trackstart(uint64_t, uint8_t);
int corosync_cfg_replyto_shutdown(uint64_t, int);
int corosync_cfg_kill_node(uint64_t, unsigned int, const char *);
int corosync_cfg_try_shutdown(uint64_t, int);
int corosync_cfg_reload_config(uint64_t);
"""
_LIBRARIES = ("libcpg.so.4", "libquorum.so.5", "libvotequorum.so.8", "libcmap.so.4", "libcfg.so.7")
_INSTALL_COMMAND = "apt-get install corosync libcpg4 libquorum5 libvotequorum8 libcmap4 libcfg7"

OK, LIBRARY, TRY_AGAIN, BAD_HANDLE = 1, 2, 6, 9
_ERROR_MESSAGES = {
    2: "the daemon is gone, or not up yet",
    6: "try again",
    7: "invalid parameter",
    8: "no memory",
    9: "bad handle",
    10: "busy",
    11: "access denied",
    12: "does not exist",
    14: "exists already",
    19: "not supported",
    20: "bad operation",
}
DISPATCH_ALL = 2
_TRACK_CURRENT_AND_CHANGES = 1 | 2  # CS_TRACK_CURRENT | CS_TRACK_CHANGES: Corosync reports the quorum now and after each change.
_CPG_TYPE_AGREED = 2
_QUORUM_TYPE_HAS_PROVIDER = 1
_CMAP_MAP_STATS = 1
_CPG_GROUP_NAME = b"standfast"
_VOTEQUORUM_FLAG_NAMES = (
    (1, "2Node"),
    (2, "Quorate"),
    (4, "WaitForAll"),
    (8, "LastManStanding"),
    (16, "AutoTieBreaker"),
    (32, "AllowDownscale"),
    (64, "Qdevice"),
)
_CMAP_TYPES = dict(enumerate(("i8", "u8", "i16", "u16", "i32", "u32", "i64", "u64", "flt", "dbl", "str", "bin"), 1))
CMAP_KEYS_MAX = 4096


class CorosyncLibraries:
    """Corosync's five client libraries, loaded through cffi. The constructor raises Refused if one is missing."""

    def __init__(self) -> None:
        self.ffi = cffi.FFI()
        self.ffi.cdef(_C_DECLARATIONS)
        self._opened: list[Any] = []
        for name in _LIBRARIES:
            try:
                self._opened.append(self.ffi.dlopen(name))
            except OSError as fault:
                raise Refused(
                    error("corosync.no-library", f"{name} is needed for engine: corosync", str(fault), _INSTALL_COMMAND),
                    exit_code=78,
                ) from None
        self.cpg, self.quorum, self.votequorum, self.cmap, self.cfg = self._opened


class _OpenHandles(dict[str, int]):
    """The library handle for each of Corosync's services.

    A missing handle raises DaemonCallFailed, because the connection may be closed while a library call is still queued.
    """

    def __missing__(self, service: str) -> int:
        raise DaemonCallFailed(f"the connection to Corosync's {service} service is closed")


class Connection:
    """One connection to the Corosync daemon. Library callbacks queue events, which the dispatch methods return."""

    def __init__(self, libraries: CorosyncLibraries) -> None:
        self._lib = libraries
        self._ffi = libraries.ffi
        self._name = self._ffi.new("struct cpg_name *")
        self._name.length = len(_CPG_GROUP_NAME)
        self._name.value = _CPG_GROUP_NAME
        self._events: list[CorosyncInput] = []
        self._quorate: list[tuple[tuple[int, int], bool]] = []
        self._shutdowns = 0
        self._handles = _OpenHandles()
        self._c_references: list[Any] = []  # Keeps callbacks and their tables alive while C code points to them.
        self.node = NodeId(0)
        self.has_provider = False
        self.consensus_ms = 0
        self.token_ms = 0
        self.is_late = False

    # ---- may block: to be called in a thread -----------------------------------------------------------------------

    def open(self, until_s: float) -> None:
        """Connect to all of Corosync's services and join the process group. Raise DaemonCallFailed if that fails.

        If Corosync is still starting, wait until the monotonic time `until_s`.

        This method may return after its caller has timed out. Such a caller sets `is_late`, and the unused
        connection is then closed.
        """
        try:
            self._open(until_s)
        except BaseException:
            self.close()
            raise
        if self.is_late:
            self.close()

    def _open(self, until_s: float) -> None:
        ffi, lib = self._ffi, self._lib
        number, type_ = ffi.new("uint64_t *"), ffi.new("uint32_t *")
        table = self._cpg_callbacks()
        _retry_while_corosync_is_busy(
            until_s, "cpg_model_initialize", lambda: lib.cpg.cpg_model_initialize(number, 1, table, ffi.NULL)
        )
        self._handles["cpg"] = number[0]
        local = ffi.new("unsigned int *")
        _raise_on_corosync_error("cpg_local_get", lib.cpg.cpg_local_get(self._handles["cpg"], local))
        self.node = NodeId(local[0])
        table = self._quorum_callbacks()
        _retry_while_corosync_is_busy(
            until_s, "quorum_initialize", lambda: lib.quorum.quorum_model_initialize(number, 1, table, type_, ffi.NULL)
        )
        self._handles["quorum"] = number[0]
        self.has_provider = type_[0] == _QUORUM_TYPE_HAS_PROVIDER
        if self.has_provider:
            _retry_while_corosync_is_busy(
                until_s, "votequorum_initialize", lambda: lib.votequorum.votequorum_initialize(number, ffi.NULL)
            )
            self._handles["votequorum"] = number[0]

        _retry_while_corosync_is_busy(until_s, "cmap_initialize", lambda: lib.cmap.cmap_initialize_map(number, 0))
        self._handles["cmap"] = number[0]
        if (
            lib.cmap.cmap_initialize_map(number, _CMAP_MAP_STATS) == OK
        ):  # The statistics map exists only in Corosync 3.0 and later.
            self._handles["stats"] = number[0]
        _retry_while_corosync_is_busy(
            until_s, "cfg_initialize", lambda: lib.cfg.corosync_cfg_initialize(number, self._cfg_callbacks())
        )
        self._handles["cfg"] = number[0]
        _raise_on_corosync_error("cfg_trackstart", lib.cfg.corosync_cfg_trackstart(self._handles["cfg"], 0))
        self.token_ms = int(self.read_cmap_value("runtime.config.totem.token") or 0)
        self.consensus_ms = int(self.read_cmap_value("runtime.config.totem.consensus") or 0)
        _raise_on_corosync_error(
            "quorum_trackstart", lib.quorum.quorum_trackstart(self._handles["quorum"], _TRACK_CURRENT_AND_CHANGES)
        )
        _retry_while_corosync_is_busy(until_s, "cpg_join", lambda: lib.cpg.cpg_join(self._handles["cpg"], self._name))

    def leave(self) -> None:
        if "cpg" in self._handles:
            self._lib.cpg.cpg_leave(self._handles["cpg"], self._name)
        self.close()

    def quorum_state(self, ring: tuple[int, int], *, quorate: bool) -> QuorumReported:
        """Return the quorum state for the Corosync membership with the ring id `ring`, with the current vote counts."""
        if "votequorum" not in self._handles:
            return QuorumReported(ring, quorate, 0, 0, 0, (), has_provider=False)
        info = self._votequorum_info(self.node)
        flags = tuple(word for bit, word in _VOTEQUORUM_FLAG_NAMES if info.flags & bit)
        return QuorumReported(ring, quorate, info.total_votes, info.quorum, info.highest_expected, flags)

    def votes_of(self, node: NodeId) -> int:
        return int(self._votequorum_info(node).node_votes) if "votequorum" in self._handles else 0

    def ring_and_token_counts(self) -> tuple[int, int]:
        """Return how many memberships (rings) Corosync has formed, and how many Totem tokens it has received.

        Raise DaemonCallFailed if Corosync does not provide these statistics.
        """
        rings, tokens = (self.read_cmap_value(f"stats.srp.{name}", "stats") for name in ("operational_entered", "orf_token_rx"))
        if rings is None or tokens is None:
            raise DaemonCallFailed("Corosync says nothing about its ring")
        return int(rings), int(tokens)

    def read_cmap_value(self, key: str, map_name: str = "cmap") -> str | None:
        """Return a key's value as corosync-cmapctl prints it, or None if the key does not exist.

        `map_name` is "cmap" or "stats".
        """
        if map_name not in self._handles:
            return None
        ffi, length, type_ = self._ffi, self._ffi.new("size_t *"), self._ffi.new("int *")
        name = key.encode()
        if self._lib.cmap.cmap_get(self._handles[map_name], name, ffi.NULL, length, type_) != OK:
            return None
        data = ffi.new("char[]", max(1, length[0]))
        if self._lib.cmap.cmap_get(self._handles[map_name], name, data, length, type_) != OK:
            return None
        return _format_cmap_value(bytes(ffi.buffer(data, length[0])), type_[0])

    def read_all_cmap_values(self) -> list[tuple[str, str, str]]:
        """Return (key, type, value) for every key in cmap."""
        ffi, number = self._ffi, self._ffi.new("uint64_t *")
        _raise_on_corosync_error("cmap_iter_init", self._lib.cmap.cmap_iter_init(self._handles["cmap"], ffi.NULL, number))
        key, length, type_ = ffi.new("char[256]"), ffi.new("size_t *"), ffi.new("int *")
        found: list[tuple[str, str, str]] = []
        while len(found) < CMAP_KEYS_MAX:
            if self._lib.cmap.cmap_iter_next(self._handles["cmap"], number[0], key, length, type_) != OK:
                break
            name, kind = ffi.string(key).decode("utf-8", "replace"), _CMAP_TYPES.get(type_[0], "bin")
            found.append((name, kind, self.read_cmap_value(name) or ""))
        self._lib.cmap.cmap_iter_finalize(self._handles["cmap"], number[0])
        return sorted(found)

    def run_operator_command(self, verb: str, node: NodeId, value: int) -> None:
        """Execute an operator's command, which is one of provider_connection.OPERATOR_COMMANDS.

        Raise DaemonCallFailed if that fails.
        """
        lib, handles = self._lib, self._handles
        if verb in ("expected_votes", "votes") and not self.has_provider:
            raise DaemonCallFailed(f"{verb}: no quorum provider is configured")
        match verb:
            case "expected_votes":
                _raise_on_corosync_error(
                    "votequorum_setexpected", lib.votequorum.votequorum_setexpected(handles["votequorum"], value)
                )
            case "votes":
                _raise_on_corosync_error(
                    "votequorum_setvotes", lib.votequorum.votequorum_setvotes(handles["votequorum"], node, value)
                )
            case "cancel_wait_for_all":
                one = self._ffi.new("uint8_t *", 1)
                _raise_on_corosync_error("cmap_set", lib.cmap.cmap_set(handles["cmap"], b"quorum.cancel_wait_for_all", one, 1, 2))
            case "kill":
                _raise_on_corosync_error(
                    "cfg_kill_node", lib.cfg.corosync_cfg_kill_node(handles["cfg"], node, b"killed by an operator")
                )
            case "leave":
                _raise_on_corosync_error("cfg_try_shutdown", lib.cfg.corosync_cfg_try_shutdown(handles["cfg"], 1 if value else 0))
            case _:
                raise DaemonCallFailed(f"{verb!r} is not an order")

    def reload(self) -> None:
        """Make Corosync reload corosync.conf on all nodes."""
        _raise_on_corosync_error("cfg_reload_config", self._lib.cfg.corosync_cfg_reload_config(self._handles["cfg"]))

    def reply_to_shutdown_request(self, *, may: bool) -> None:
        """Allow or veto Corosync's request to shut down."""
        self._lib.cfg.corosync_cfg_replyto_shutdown(self._handles["cfg"], int(may))

    def close(self) -> None:
        """Release all library handles. This is safe even if the daemon has gone.

        cpg_finalize(3) waits for a reply. If Corosync exits without sending one, the library needs 2 s to notice.
        """
        ends = {
            "cpg": self._lib.cpg.cpg_finalize,
            "quorum": self._lib.quorum.quorum_finalize,
            "votequorum": self._lib.votequorum.votequorum_finalize,
            "cmap": self._lib.cmap.cmap_finalize,
            "stats": self._lib.cmap.cmap_finalize,
            "cfg": self._lib.cfg.corosync_cfg_finalize,
        }
        handles, self._handles = self._handles, _OpenHandles()
        for name, handle in handles.items():
            ends[name](handle)

    # ---- never block ------------------------------------------------------------------------------------------------

    def event_file_descriptors(self) -> tuple[int, int, int]:
        """Return the file descriptors to poll for group events, quorum events and shutdown requests."""
        cpg, quorum, cfg = self._lib.cpg.cpg_fd_get, self._lib.quorum.quorum_fd_get, self._lib.cfg.corosync_cfg_fd_get
        return self._service_fd("cpg", cpg), self._service_fd("quorum", quorum), self._service_fd("cfg", cfg)

    def dispatch_cpg_events(self) -> list[CorosyncInput]:
        """Return the pending group events in order. Raise DaemonCallFailed if the daemon has gone."""
        _raise_on_corosync_error("cpg_dispatch", self._lib.cpg.cpg_dispatch(self._handles["cpg"], DISPATCH_ALL), TRY_AGAIN)
        taken, self._events = self._events, []
        return taken

    def quorum_dispatch(self) -> list[tuple[tuple[int, int], bool]]:
        """Return the pending quorum changes as (ring, quorate). Raise DaemonCallFailed if the daemon has gone."""
        _raise_on_corosync_error(
            "quorum_dispatch", self._lib.quorum.quorum_dispatch(self._handles["quorum"], DISPATCH_ALL), TRY_AGAIN
        )
        taken, self._quorate = self._quorate, []
        return taken

    def dispatch_shutdown_request(self) -> bool:
        """Return True if Corosync has asked for permission to shut down. Raise DaemonCallFailed if the daemon has gone."""
        _raise_on_corosync_error(
            "cfg_dispatch", self._lib.cfg.corosync_cfg_dispatch(self._handles["cfg"], DISPATCH_ALL), TRY_AGAIN
        )
        asked, self._shutdowns = self._shutdowns > 0, 0
        return asked

    def multicast(self, data: bytes) -> bool:
        """Multicast to the group. Return False if flow control requires a retry.

        Raise DaemonCallFailed if the daemon has gone.
        """
        ffi = self._ffi
        buffer = ffi.from_buffer(data)
        vector = ffi.new("struct iovec *", {"iov_base": ffi.cast("void *", buffer), "iov_len": len(data)})
        code = self._lib.cpg.cpg_mcast_joined(self._handles["cpg"], _CPG_TYPE_AGREED, vector, 1)
        _raise_on_corosync_error("cpg_mcast_joined", code, TRY_AGAIN)
        return bool(code == OK)

    # ---- parts ------------------------------------------------------------------------------------------------------

    def _votequorum_info(self, node: NodeId) -> Any:
        info = self._ffi.new("struct votequorum_info *")
        code = self._lib.votequorum.votequorum_getinfo(self._handles["votequorum"], node, info)
        _raise_on_corosync_error("votequorum_getinfo", code)
        return info

    def _service_fd(self, name: str, call: Callable[[int, Any], int]) -> int:
        fd = self._ffi.new("int *")
        _raise_on_corosync_error(f"{name}_fd_get", call(self._handles[name], fd))
        return int(fd[0])

    def _cpg_callbacks(self) -> Any:
        ffi = self._ffi

        def deliver(_handle: int, _name: Any, node: int, pid: int, message: Any, length: int) -> None:
            self._events.append(MessageReceived((NodeId(node), pid), bytes(ffi.buffer(message, length))))

        def confchg(_handle: int, _name: Any, here: Any, n: int, gone: Any, n_gone: int, _joined: Any, _n: int) -> None:
            members = tuple((NodeId(here[i].nodeid), here[i].pid) for i in range(n))
            left = tuple(((NodeId(gone[i].nodeid), gone[i].pid), _parse_cpg_change_reason(gone[i].reason)) for i in range(n_gone))
            self._events.append(CpgMembersChanged(members, left))

        def totem(_handle: int, ring: Any, n: int, nodes: Any) -> None:
            self._events.append(RingChanged((ring.nodeid, ring.seq), tuple(sorted(NodeId(nodes[i]) for i in range(n)))))

        table = ffi.new("cpg_model_v1_data_t *")
        # Flag 1 asks Corosync to report the current membership (ring) right after this process joins the group.
        table.model, table.flags = 1, 1
        table.deliver = self._make_c_callback(
            "void(uint64_t, const struct cpg_name *, uint32_t, uint32_t, void *, size_t)", deliver
        )
        table.confchg = self._make_c_callback(
            "void(uint64_t, const struct cpg_name *, const struct cpg_address *, size_t, const struct cpg_address *, size_t,"
            " const struct cpg_address *, size_t)",
            confchg,
        )
        table.totem_confchg = self._make_c_callback("void(uint64_t, struct cpg_ring_id, uint32_t, const uint32_t *)", totem)
        self._c_references.append(table)
        return table

    def _quorum_callbacks(self) -> Any:
        def quorum(_handle: int, quorate: int, ring: Any, _n: int, _nodes: Any) -> None:
            self._quorate.append(((ring.nodeid, ring.seq), bool(quorate)))

        def nodelist(*_: Any) -> None:
            """Do nothing when the quorum service reports a new membership.

            Corosync's process group service (CPG) reports the same membership.
            """

        table = self._ffi.new("quorum_model_v1_data_t *")
        table.model = 1
        table.quorum = self._make_c_callback(
            "void(uint64_t, uint32_t, struct quorum_ring_id, uint32_t, const uint32_t *)", quorum
        )
        table.nodelist = self._make_c_callback(
            "void(uint64_t, struct quorum_ring_id, uint32_t, const uint32_t *, uint32_t, const uint32_t *, uint32_t,"
            " const uint32_t *)",
            nodelist,
        )
        self._c_references.append(table)
        return table

    def _cfg_callbacks(self) -> Any:
        def shutdown(_handle: int, _flags: int) -> None:
            self._shutdowns += 1

        table = self._ffi.new("cfg_callbacks_t *")
        table.shutdown = self._make_c_callback("void(uint64_t, int)", shutdown)
        self._c_references.append(table)
        return table

    def _make_c_callback(self, declaration: str, function: Callable[..., None]) -> Any:
        made = self._ffi.callback(declaration, function)
        self._c_references.append(made)
        return made


def _parse_cpg_change_reason(reason_code: int) -> CpgChangeReason:
    return CpgChangeReason(reason_code) if reason_code in tuple(CpgChangeReason) else CpgChangeReason.UNKNOWN


def _raise_on_corosync_error(call: str, code: int, *tolerated_codes: int) -> None:
    if code != OK and code not in tolerated_codes:
        raise DaemonCallFailed(f"{call}: {_ERROR_MESSAGES.get(code, f'error {code}')}")


def _retry_while_corosync_is_busy(until_s: float, name: str, call: Callable[[], int]) -> None:
    """Repeat `call` while it returns "try again", up to the monotonic time `until_s`. Raise DaemonCallFailed if it fails.

    Corosync returns "try again" until it has formed its first membership.
    """
    while (code := call()) == TRY_AGAIN and time.monotonic() < until_s:
        time.sleep(0.05)
    _raise_on_corosync_error(name, code)


def _format_cmap_value(data: bytes, kind: int) -> str:
    if kind == 11:
        return data.rstrip(b"\0").decode("utf-8", "replace")
    if kind in range(1, 9):
        return str(int.from_bytes(data, sys.byteorder, signed=kind % 2 == 1))
    if kind in (9, 10):
        return str(struct.unpack("=f" if kind == 9 else "=d", data)[0])
    return data.hex()
