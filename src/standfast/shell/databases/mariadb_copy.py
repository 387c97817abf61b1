"""Carries the files of a running MariaDB server to another host. MariaDB has no protocol for that, unlike PostgreSQL.

If both hosts have mariadb-backup, it reads the files, and writes hardly wait. Debian does not install it with the server, so
otherwise `FileSender` reads them: while the server works, and then once more what has changed, while writes wait.

The receiver listens, and the sender connects to it. The key is used for this one copy (peer_requests.py, SendCopy).
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import itertools
import os
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Generator, Iterator, Mapping
from pathlib import Path
from typing import IO

import msgspec
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from msgspec import Struct

from standfast.base.report import Refused, error
from standfast.host.database_sessions import Session, mariadb_session
from standfast.host.database_settings import mariadb_settings
from standfast.host.mariadb_client import format_gtids, parse_gtids
from standfast.host.other_user import acting_as, process_options
from standfast.shell.databases.data_folders import LOST_AND_FOUND
from standfast.shell.databases.programs import COMMAND_TIMEOUT_S, program_failed, run
from standfast.shell.databases.server_host import CopyProgress, refusal

_VERSION_MARKS = (".flag", "_upgrade_info")
BACKUP_TOOL, UNPACKER = "mariadb-backup", "mbstream"
IGNORED_PREFIX = ".standfast"
FOLDERS_OF_DATA = ("innodb_data_home_dir", "innodb_log_group_home_dir", "innodb_undo_directory", "aria_log_dir_path")
"""These settings can name the data directory by its full path, and then do not follow --datadir."""
BLOCK_BYTES = 2**20
FRAME_BYTES_MAX = 64 * 2**20
"""The largest frame is the list of all files."""
CONNECT_TIMEOUT_S = 20.0
LOCK_WAIT_S = 5
"""How long to wait for the statements that are running when writes are to be stopped. New writes wait meanwhile."""
LOCKED_S_MAX = 30.0
SETTLED_AFTER_S = 30.0
"""A file's time changes when a write is submitted, not when it arrives. A file that has changed this recently is read again."""
_SIZE_BYTES, _TAG_BYTES, _NONCE_BYTES = 4, 16, 12
_CLOCK_TICK_S = 0.02
_REMEDY = f"try again when the server is quieter, or install {BACKUP_TOOL} on both hosts"


class Begin(Struct, frozen=True, tag=True):
    """The first frame. `total_bytes` is an estimate."""

    total_bytes: int


class Block(Struct, frozen=True, tag=True):
    """A part of the file at the relative `path`, or of mariadb-backup's output if that is empty."""

    path: str
    offset: int
    data: memoryview


class Listing(Struct, frozen=True, tag=True):
    """The size of each file that belongs to the copy, or -1 for a folder. Anything else was deleted meanwhile."""

    sizes: dict[str, int]


class End(Struct, frozen=True, tag=True):
    """The last frame. `history` is the server's gtid_binlog_state at the GTID `position` of the copy, or later."""

    position: str = ""
    history: str = ""
    failure: tuple[str, str, str] | None = None


Frame = Begin | Block | Listing | End


class SealedStream:
    """Frames in one direction of a connection. Each is encrypted with its number, so none can be dropped or repeated.

    The buffers are reused, because fresh memory for each frame costs several times as much as its encryption.
    """

    def __init__(self, link: socket.socket, key: bytes) -> None:
        self._link, self._key, self._numbers = link, algorithms.AES(key), itertools.count()
        self._encoder, self._decoder = msgspec.msgpack.Encoder(), msgspec.msgpack.Decoder(Frame)
        self._encoded = bytearray()
        self._plain = self._sealed = memoryview(b"")

    def send(self, frame: Frame) -> None:
        self._encoder.encode_into(frame, self._encoded)
        self._make_room(len(self._encoded))
        encryptor = self._next_cipher().encryptor()
        size = encryptor.update_into(self._encoded, self._sealed[_SIZE_BYTES:]) + _TAG_BYTES
        encryptor.finalize()
        end = _SIZE_BYTES + size
        self._sealed[:_SIZE_BYTES], self._sealed[end - _TAG_BYTES : end] = size.to_bytes(_SIZE_BYTES), encryptor.tag
        self._link.sendall(self._sealed[:end])

    def receive(self) -> Frame:
        """Return the next frame, whose data is valid until the next call. Raise ConnectionError at an end or a forgery."""
        size = int.from_bytes(self._read(_SIZE_BYTES))
        if _TAG_BYTES <= size <= FRAME_BYTES_MAX:
            sealed, decryptor = self._read(size), self._next_cipher().decryptor()
            count = decryptor.update_into(sealed[:-_TAG_BYTES], self._plain)
            with contextlib.suppress(InvalidTag):
                decryptor.finalize_with_tag(bytes(sealed[-_TAG_BYTES:]))
                frame: Frame = self._decoder.decode(self._plain[:count])
                return frame
        raise ConnectionError(0, "the copy was changed on its way")

    def _next_cipher(self) -> Cipher[modes.GCM]:
        return Cipher(self._key, modes.GCM(next(self._numbers).to_bytes(_NONCE_BYTES)))

    def _make_room(self, size: int) -> None:
        if len(self._sealed) < (needed := _SIZE_BYTES + size + _TAG_BYTES):
            self._plain, self._sealed = memoryview(bytearray(needed)), memoryview(bytearray(needed))

    def _read(self, size: int) -> memoryview:
        self._make_room(size)
        filled = 0
        while filled < size:
            if not (count := self._link.recv_into(self._sealed[filled:size])):
                raise ConnectionError(0, "the primary has ended the copy")
            filled += count
        return self._sealed[:size]


def refuse_files_elsewhere(now: Mapping[str, str]) -> None:
    """Raise Refused if a server with the settings `now` has files of its engines outside its data directory."""
    data = Path(now["datadir"]).resolve()
    for name in FOLDERS_OF_DATA:
        if (data / now.get(name, "")).resolve() != data:
            raise refusal(f"{name} is not the data directory", "a copy would lack its files", "move them, and remove the setting")
    if "/" in now.get("innodb_data_file_path", ""):
        raise refusal(
            "innodb_data_file_path names a folder", "a copy would lack its files", "name only files of the data directory"
        )


def options_for_data_in(folder: Path) -> list[str]:
    """Return the options that keep a server in `folder`, away from the data that its settings name."""
    return [f"--{name}={folder}" for name in ("datadir", *FOLDERS_OF_DATA)]


def has_backup_tool() -> bool:
    return all(shutil.which(name, path=os.defpath) for name in (BACKUP_TOOL, UNPACKER))


# ---- on the primary ---------------------------------------------------------------------------------------------------------


def send_copy(parameters: Mapping[str, str], stream: SealedStream, *, uses_backup_tool: bool) -> None:
    """Send the data of the local server, or else the reason why that has failed. Raise OSError if the receiver is gone."""
    try:
        with mariadb_session(parameters) as ask:
            ask(f"SET SESSION wait_timeout = 31536000, lock_wait_timeout = {LOCK_WAIT_S}")
            files = FileSender(mariadb_settings(ask), stream.send)
            if uses_backup_tool:
                # The tool notes gtid_current_pos, which ignores the transactions that were logged under an earlier server_id.
                with contextlib.suppress(Refused):
                    ask("SET GLOBAL gtid_slave_pos = @@gtid_binlog_pos")
            stream.send(Begin(files.total_bytes()))
            position = _send_backup(parameters, files, stream) if uses_backup_tool else files.send_snapshot(ask)
            stream.send(End(position, ask("SELECT @@gtid_binlog_state AS history")[0]["history"]))
    except Refused as refused:
        report = refused.reports[0]
        stream.send(End(failure=(report.what, report.why, report.remedy)))
    except (FileNotFoundError, PermissionError) as fault:
        stream.send(End(failure=(f"{fault.filename} cannot be read", fault.strerror or "", "")))


def _send_backup(parameters: Mapping[str, str], files: FileSender, stream: SealedStream) -> str:
    """Send the output of mariadb-backup, which has the position inside."""
    command = [BACKUP_TOOL, f"--defaults-file={parameters['config']}", "--backup", "--stream=xbstream"]
    command += [f"--{name}={parameters[name]}" for name in ("socket", "datadir")] + [f"--user={parameters['replication_user']}"]
    command.append(f"--databases-exclude={LOST_AND_FOUND}")
    environment = {"PATH": os.defpath, "MYSQL_PWD": parameters["replication_passwd"]}
    with (
        tempfile.TemporaryDirectory() as folder,
        tempfile.TemporaryFile("w+", errors="replace") as log,
        subprocess.Popen([*command, f"--target-dir={folder}"], stdout=subprocess.PIPE, stderr=log, env=environment) as backup,
    ):
        try:
            assert backup.stdout is not None
            _widen_pipe(backup.stdout)
            buffer = memoryview(bytearray(BLOCK_BYTES))
            while count := os.readv(backup.stdout.fileno(), [buffer]):
                stream.send(Block("", 0, buffer[:count]))
            if backup.wait():
                log.seek(0)
                raise program_failed(BACKUP_TOOL, log.read())
        finally:
            backup.kill()
    files.send_version_marks()
    return ""


def _widen_pipe(pipe: IO[bytes]) -> None:
    """With the usual 64 KiB, the programs on both ends wake each other all the time. The kernel may limit the size."""
    with contextlib.suppress(OSError):
        fcntl.fcntl(pipe, fcntl.F_SETPIPE_SZ, BLOCK_BYTES)


class FileSender:
    """Sends the files of a server with the settings `now`, and later only the blocks that have changed.

    The result is the state that a power cut could have left, from which the server recovers. That holds if no file changes
    during the last pass, and if that pass reads every file that may differ from what was sent.
    """

    def __init__(self, now: Mapping[str, str], send: Callable[[Frame], None]) -> None:
        refuse_files_elsewhere(now)
        self._data, self._send = Path(now["datadir"]), send
        own = [
            now[name]
            for name in ("log_bin_index", "relay_log_index", "pid_file", "log_error", "general_log_file", "slow_query_log_file")
        ]
        self._skipped = {Path(name).name for name in own} | {LOST_AND_FOUND, "ibtmp1", "tc.log"}
        logs = [f"{Path(now[name]).name}." for name in ("log_bin_basename", "relay_log_basename") if now[name]]
        self._skipped_prefixes = (IGNORED_PREFIX, "master.info", "multi-master.info", "relay-log.info", *logs)
        self._buffer = memoryview(bytearray(BLOCK_BYTES))
        self._digests: dict[tuple[str, int], bytes] = {}
        self._settled: dict[str, tuple[int, int, int]] = {}

    def total_bytes(self) -> int:
        return sum(size for size, _, _ in self._list().values() if size > 0)

    def send_snapshot(self, ask: Session) -> str:
        """Send a consistent copy, and return its GTID position."""
        self._send_changes(self._list())
        self._send_changes(self._list())  # The first pass may have taken long. This one leaves less to do under the lock.
        try:
            ask("FLUSH NO_WRITE_TO_BINLOG TABLES WITH READ LOCK")
        except Refused as refused:
            raise Refused(error("database.busy", "writes could not be stopped", refused.reports[0].why, _REMEDY)) from refused
        until_s = time.monotonic() + LOCKED_S_MAX
        while True:
            ask("FLUSH NO_WRITE_TO_BINLOG ENGINE LOGS")
            before = self._list(), ask("SHOW GLOBAL STATUS LIKE 'innodb_lsn_current'")
            time.sleep(_CLOCK_TICK_S)  # A write after this moment gives its file another time.
            self._send_changes(before[0], until_s)
            if before == (self._list(), ask("SHOW GLOBAL STATUS LIKE 'innodb_lsn_current'")):
                break
        position: str = ask("SELECT @@gtid_binlog_pos AS position")[0]["position"]
        ask("UNLOCK TABLES")
        self._send(Listing({path: size for path, (size, _, _) in before[0].items()}))
        return position

    def send_version_marks(self) -> None:
        """Send the files from which the package and mariadb-upgrade read the data's version."""
        self._send_changes({path: now for path, now in self._list().items() if path.endswith(_VERSION_MARKS)})

    def _list(self) -> dict[str, tuple[int, int, int]]:
        """Return the size, the time of the last change and the inode of each file. A folder has the size -1."""
        found = {}
        for top, folders, names in os.walk(self._data, onerror=_raise_unless_gone):
            if Path(top) == self._data:
                folders[:], names[:] = ([name for name in each if not self._is_skipped(name)] for each in (folders, names))
            for path in (Path(top, name) for name in (*folders, *names)):
                if path.name.endswith(_VERSION_MARKS) and not os.access(path, os.R_OK, effective_ids=True):
                    continue  # mariadb-upgrade writes it as root. Without it, that program only runs once more.
                if path.is_symlink() or path.suffix == ".isl":
                    raise Refused(
                        error("database.layout", f"{path} points elsewhere", "", "move the table into the data directory")
                    )
                with contextlib.suppress(FileNotFoundError):
                    status = path.stat()
                    if path.is_file() or path.is_dir():
                        found[str(path.relative_to(self._data))] = (
                            (status.st_size, status.st_ctime_ns, status.st_ino) if path.is_file() else (-1, 0, 0)
                        )
        return found

    def _is_skipped(self, name: str) -> bool:
        return name in self._skipped or name.startswith(self._skipped_prefixes)

    def _send_changes(self, files: Mapping[str, tuple[int, int, int]], until_s: float = float("inf")) -> None:
        for path, state in files.items():
            if state[0] < 0 or self._settled.get(path) == state:
                continue
            self._settled.pop(path, None)
            is_settled = time.time() - state[1] / 10**9 > SETTLED_AFTER_S
            with contextlib.suppress(FileNotFoundError), open(self._data / path, "rb") as file:
                for offset in itertools.count(0, BLOCK_BYTES):
                    if time.monotonic() > until_s:
                        what = f"the server's files have not come to rest within {LOCKED_S_MAX:g} s"
                        raise Refused(error("database.busy", what, "", _REMEDY))
                    if not (data := self._buffer[: file.readinto(self._buffer)]):
                        break
                    if self._digests.get((path, offset)) != (digest := hashlib.sha256(data).digest()):
                        self._digests[path, offset] = digest
                        self._send(Block(path, offset, data))
                if is_settled:
                    self._settled[path] = state


def _raise_unless_gone(fault: OSError) -> None:
    if not isinstance(fault, FileNotFoundError):
        raise fault


# ---- on the replica ---------------------------------------------------------------------------------------------------------


def accept_sender(listener: socket.socket, key: bytes, cleanup: contextlib.ExitStack) -> tuple[SealedStream, Frame]:
    """Return the stream of the sender, and its first frame. Clients of the database may connect to this port too."""
    until_s = time.monotonic() + CONNECT_TIMEOUT_S
    while (left_s := until_s - time.monotonic()) > 0:
        listener.settimeout(left_s)
        with contextlib.suppress(OSError), contextlib.ExitStack() as attempt:
            link = attempt.enter_context(listener.accept()[0])
            link.settimeout(2)
            stream = SealedStream(link, key)
            first = stream.receive()
            link.settimeout(COMMAND_TIMEOUT_S)
            cleanup.enter_context(attempt.pop_all())
            return stream, first
    address, port = listener.getsockname()[:2]
    raise Refused(
        error("database.unreachable", f"the primary has not connected to port {port} of {address}", "", "check the firewall")
    )


def receive_copy(stream: SealedStream, frame: Frame, folder: Path, user: str) -> Generator[CopyProgress, None, End]:
    """Write the files that begin with the first `frame` into `folder`, as `user`. Return their position and history."""
    copied_bytes = total_bytes = 0
    with contextlib.ExitStack() as cleanup:
        unpack: Callable[[memoryview], object] | None = None
        while not isinstance(frame, End):
            if isinstance(frame, Begin):
                total_bytes = frame.total_bytes
            elif isinstance(frame, Block) and not frame.path:
                unpack = unpack or cleanup.enter_context(_unpacker(folder, user))
                unpack(frame.data)
            else:
                with acting_as(user):
                    _write(folder, frame)
            copied_bytes += len(frame.data) if isinstance(frame, Block) else 0
            yield CopyProgress(min(copied_bytes, total_bytes), total_bytes)
            frame = stream.receive()
        if frame.failure:
            raise Refused(error("database.copy", *frame.failure))
    position = _prepare_backup(folder, user) if unpack else frame.position
    return End(position, history_until(position, frame.history))


def _write(folder: Path, frame: Block | Listing) -> None:
    if isinstance(frame, Block):
        (folder / frame.path).parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        with open(os.open(folder / frame.path, os.O_WRONLY | os.O_CREAT, 0o660), "wb") as file:
            file.seek(frame.offset)
            file.write(frame.data)
        return
    for path in sorted(folder.rglob("*"), reverse=True):
        if str(path.relative_to(folder)) not in frame.sizes:
            path.rmdir() if path.is_dir() else path.unlink()
    for name, size in sorted(frame.sizes.items()):
        if size < 0:
            (folder / name).mkdir(mode=0o700, exist_ok=True)
        else:
            (folder / name).touch(mode=0o660)
            os.truncate(folder / name, size)


@contextlib.contextmanager
def _unpacker(folder: Path, user: str) -> Iterator[Callable[[memoryview], object]]:
    with tempfile.TemporaryFile("w+", errors="replace") as log:
        with subprocess.Popen(
            [UNPACKER, "-x"], stdin=subprocess.PIPE, stderr=log, cwd=folder, **process_options(user)
        ) as unpacker:
            assert unpacker.stdin is not None
            _widen_pipe(unpacker.stdin)
            with contextlib.suppress(BrokenPipeError):
                yield unpacker.stdin.write
        if unpacker.returncode:
            log.seek(0)
            raise program_failed(UNPACKER, log.read())


def _prepare_backup(folder: Path, user: str) -> str:
    """Make the files of mariadb-backup consistent, and return their GTID position. Release 11.1 has renamed the tool's notes."""
    run([BACKUP_TOOL, "--no-defaults", "--prepare", f"--target-dir={folder}"], timeout_s=None, **process_options(user))
    with acting_as(user):
        notes = [
            path
            for pattern in ("xtrabackup_*", "mariadb_backup_*", "backup-my.cnf")
            for path in folder.glob(pattern)
            if path.is_file()
        ]
        words = next(path for path in notes if path.name.endswith("binlog_info")).read_text().split()
        for path in notes:
            path.unlink()
        (folder / words[0]).unlink(missing_ok=True)
    return "".join(words[2:])


def history_until(position: str, primary_history: str) -> str:
    """Return the gtid_binlog_state that the primary had at `position`, as far as its present state still shows that."""
    reached = parse_gtids(position)
    last = {domain: sequence for domain, _, sequence in reached}
    earlier = [gtid for gtid in parse_gtids(primary_history) if gtid[2] < last.get(gtid[0], 0)]
    return format_gtids([*earlier, *reached])
