"""Records which of this host's secret files come from a command that was given in this cluster (docs/adr/0033).

The ledger is in the node's state directory, apart from the secrets. So it does not come along with a backup of the secrets, nor
with a host that changes clusters. A value that the ledger does not list is *unexplained*. It is never sent to another node, and
it is set aside as soon as a member supplies the cluster's own value or deletion.

The ledger also makes the secrets follow the configuration, whichever tool has changed it. A secret that has lost its resource
is *retired*: it leaves the folder of secrets, comes back if the resource does, and is otherwise deleted after RETIRED_DAYS.
Every node does this by itself and arrives at the same versions, so no message is needed.
"""

from __future__ import annotations

import contextlib
import fcntl
import json
import time
from collections.abc import Iterator
from pathlib import Path

from standfast.base.quoting import quoted
from standfast.base.report import Report, notice, warning
from standfast.base.secret_uses import LastUse, SecretUse, SecretUses, source_of
from standfast.base.secret_versions import DELETED_SECRET_DIGEST, SECRETS_MAX, SecretInventory, SecretParameterId, SecretVersion
from standfast.host import secret_files
from standfast.host.atomic_file import write_file
from standfast.host.secret_files import FOLDER, RETIRED_FOLDER, secret_digest

LEDGER_FOLDER = "secret-ledger"
_FORMAT_FILE = ".format"
"""This file holds the number of the ledger's format. It is written once the host's earlier secrets have been adopted."""
_LAST_USES_FILE = ".last-uses"
"""This file holds a JSON list of [key, LastUse]."""
RETIRED_DAYS = 7
"""How long a secret outlives its resource. That is enough to notice a wrong `load replace`, even after a long weekend."""
_RETIRED_S = RETIRED_DAYS * 24 * 3600
_CLOCK_JUMP_S_MIN = 60
"""A smaller change of the wall clock does not matter for RETIRED_DAYS."""
_NO_STAMP = -2
"""The stamp of a secret that the ledger does not list.

`_store_copy` uses at least the target's stamp plus 2. With this value, a copy to a new name keeps its source's stamp, even 0.
"""

_LastUses = dict[SecretParameterId, LastUse]


class SecretLedger:
    """This node's secrets with their versions. The methods raise OSError if the disk fails.

    The ledger has one file RESOURCE/PARAMETER for each secret, with the version's stamp and digest.

    Invariant: a value and its entry change under one lock, so the manager never sees half of a command's change.
    """

    def __init__(self, state_dir: Path, folder: Path = FOLDER) -> None:
        self._ledger = state_dir / LEDGER_FOLDER
        self._folder = folder
        self._retired = folder / RETIRED_FOLDER
        self._clock_offset_s = _read_clock_offset_s()
        """The offset of the wall clock to which the recorded times of retirement refer."""

    # ---- Commands ----

    def set(self, key: SecretParameterId, value: str, *, is_provisional: bool = False) -> tuple[Path, ...]:
        """Store a new value, and return the paths of its files.

        A provisional value replaces the versions that this node knows, but loses to any ordinary one that it meets later.
        """
        data = value.encode(errors="surrogateescape")
        return self._store_next_version(key, secret_digest(data), data, 0 if is_provisional else time.time_ns() // 1000)

    def delete(self, key: SecretParameterId) -> tuple[Path, ...]:
        """Delete a secret, remember the deletion, and return the paths that its files had."""
        return self._store_next_version(key, DELETED_SECRET_DIGEST, b"", time.time_ns() // 1000)

    def _store_next_version(self, key: SecretParameterId, digest: str, data: bytes, now_us: int) -> tuple[Path, ...]:
        with self._lock():
            # The new version must win even if this host's clock is behind, and also against the expiry of the old one.
            before = secret_files.read_version(self._ledger, key)
            stamp_us = max(now_us, before.stamp_us + 2 if before else 1)
            return self._store(key, SecretVersion(stamp_us, digest), data)

    # ---- The exchange with other nodes ----

    def inventory(self) -> SecretInventory:
        """List the intact and the deleted secrets. Beyond SECRETS_MAX, the oldest deletions are left out first."""
        versions, unexplained = [], []
        with secret_files.lock_folder(self._ledger, fcntl.LOCK_SH):
            for key in sorted({*secret_files.keys_in(self._folder), *secret_files.keys_in(self._ledger)}):
                version, data = self._look_up(key)
                if version is not None:
                    versions.append((key, version))
                elif data is not None:
                    unexplained.append(key)
        versions.sort(key=lambda each: (each[1].is_deleted, -each[1].stamp_us))
        del versions[SECRETS_MAX:]
        return SecretInventory(dict(versions), tuple(unexplained[: SECRETS_MAX - len(versions)]))

    def read(self, key: SecretParameterId) -> tuple[SecretVersion, bytes] | None:
        """Return the version and value to send to other nodes, or None if the secret is missing, damaged or unexplained."""
        with secret_files.lock_folder(self._ledger, fcntl.LOCK_SH):
            version, data = self._look_up(key)
        return None if version is None else (version, data or b"")

    def receive(self, sender: str, key: SecretParameterId, version: SecretVersion, data: bytes) -> Report | None:
        """Store a version from the node `sender`, unless this node has a newer one by now. Report the outcome."""
        secret = f"the secret {key.name} of {key.owner}"
        report = notice("secret.received", f"received {'the deletion of ' if version.is_deleted else ''}{secret} from {sender}")
        try:
            with self._lock():
                own, present = self._look_up(key)
                if own is not None and own.stamp_us >= version.stamp_us:
                    return None
                if own is not None and present is not None and version == _expiry_of(own) and self._is_in_use(key):
                    # The sender expired the secret while its configuration lacked the resource. Supersede that deletion.
                    self._store(key, SecretVersion(version.stamp_us + 1, own.digest), present)
                    return None
                if own is None and present is not None and secret_digest(present) != version.digest:
                    why = "no command in this cluster has set it, so the cluster's version has replaced it"
                    report = self._set_aside(key, present, why)
                self._store(key, version, data)
        except OSError as fault:
            return warning("secret.not-stored", f"{secret} cannot be stored", str(fault), "free space or repair the disk")
        return report

    # ---- Following the configuration ----

    def follow(self, uses: SecretUses) -> list[Report]:
        """Move, retire, bring back and delete secrets so that they match the configuration's `uses`. Report each change.

        A secret that no configuration has used yet is left alone, because `cibsecret -C` sets it ahead of its resource. If the
        disk fails, the next call completes the work.
        """
        uses = {key: use for key, use in uses.items() if key.is_valid}
        recorded = self._read_last_uses()
        jump_s = _read_clock_offset_s() - self._clock_offset_s
        if abs(jump_s) < _CLOCK_JUMP_S_MIN:
            jump_s = 0
        before = {key: _after_clock_jump(last, jump_s) for key, last in recorded.items()}
        if not uses and not before:
            self._clock_offset_s += jump_s
            return []
        reports: list[Report] = []
        try:
            with self._lock():
                sources = self._supply_used(uses, before, reports)
                after = {key: LastUse(use, self._stamp_us(key)) for key, use in uses.items()}
                for key in before.keys() - uses.keys():
                    if last := self._retire(key, before[key], reports, has_moved=key in sources):
                        after[key] = last
                if after != recorded:
                    write_file(self._ledger / _LAST_USES_FILE, json.dumps(sorted(after.items())).encode())
                self._clock_offset_s += jump_s
        except OSError as fault:
            what = "the secrets cannot follow the configuration"
            reports.append(warning("secret.not-stored", what, str(fault), "free space or repair the disk"))
        return reports

    def _supply_used(self, uses: SecretUses, before: _LastUses, reports: list[Report]) -> list[SecretParameterId]:
        """Give each use the stored value that belongs to it. Return the secrets whose values were copied."""
        found = {key: self._look_up(key) for key in {*uses, *before}}  # Read all first, because two may swap their names.
        values = {key: data for key, (_, data) in found.items() if data is not None}
        stored = {key: last for key, last in before.items() if key in values and not self._was_set_since(key, last)}
        sources = []
        for key in uses:
            if key in values:
                source = source_of(key, uses, stored) if key in stored else key
            elif key in before and not before[key].retired_at_s and self._stamp_us(key) != _NO_STAMP:
                continue  # Its file is damaged or deleted, and only a command or another node knows the right value.
            else:
                source = source_of(key, uses, stored)
            if source == key and self._is_in_folder(key):
                continue
            if key in values and (source is None or values[source] != values[key]):
                reports.append(self._set_aside(key, values[key], f"it belongs to an earlier resource called {key.owner}"))
            if source is not None:
                self._store_copy(key, found[source][0], values[source])
                sources.append(source)
                what = "is back in use" if source == key else f"has moved to {key.owner}"
                reports.append(notice("secret.moved", f"the secret {key.name} of {source.owner} {what}"))
            elif key in values:
                self._expire(key)
        return sources

    def _store_copy(self, key: SecretParameterId, source_version: SecretVersion | None, data: bytes) -> None:
        """Store `data` under `key`, with a version that supersedes both the previous version and that version's expiry."""
        if source_version is None:  # An unexplained value stays unexplained.
            _write_value(self._folder, key, data)
            secret_files.delete_secret(self._retired, *key)
        else:
            stamp_us = max(source_version.stamp_us, self._stamp_us(key) + 2)
            self._store(key, SecretVersion(stamp_us, source_version.digest), data)

    def _retire(self, key: SecretParameterId, last: LastUse, reports: list[Report], *, has_moved: bool) -> LastUse | None:
        """Retire a secret that is no longer used, or delete it if it has been retired for RETIRED_DAYS.

        Return the record to keep, or None if the secret is gone or has been set again.
        """
        data, now_s = self._look_up(key)[1], int(time.time())
        if data is None:
            return None
        if last.retired_at_s and self._is_in_folder(key):  # It was set again, ahead of a new resource.
            secret_files.delete_secret(self._retired, *key)
            return None
        if has_moved:  # The successor may get a new value, so this one must not move a second time.
            last = last._replace(use=SecretUse(last.use.agent))
        if not last.retired_at_s:
            _write_value(self._retired, key, data)
            secret_files.delete_secret(self._folder, *key)
            if not has_moved:
                what = f"the secret {key.name} of {key.owner} is no longer used, and is deleted in {RETIRED_DAYS} days"
                reports.append(notice("secret.retired", what, "", f"to delete it now: {delete_command(key)}"))
            return last._replace(retired_at_s=now_s)
        if now_s < last.retired_at_s + _RETIRED_S:
            return last
        self._expire(key)
        reports.append(notice("secret.expired", f"deleted the unused secret {key.name} of {key.owner}"))
        return None

    def _expire(self, key: SecretParameterId) -> None:
        version = self._look_up(key)[0]
        if version is None:
            secret_files.delete_secret(self._folder, *key)
            secret_files.delete_secret(self._retired, *key)
        else:
            self._store(key, _expiry_of(version), b"")

    def _was_set_since(self, key: SecretParameterId, last: LastUse) -> bool:
        """Return True if a command or another node has supplied the secret since `last` was recorded."""
        return self._is_in_folder(key) and (bool(last.retired_at_s) or last.stamp_us != self._stamp_us(key))

    def _is_in_use(self, key: SecretParameterId) -> bool:
        last = self._read_last_uses().get(key)
        return last is not None and not last.retired_at_s

    def _read_last_uses(self) -> _LastUses:
        """Return the records of the last call of `follow`. Without readable records, all secrets stay where they are."""
        try:
            rows = json.loads((self._ledger / _LAST_USES_FILE).read_bytes())
            return {SecretParameterId(*key): LastUse(SecretUse(*use), *map(int, numbers)) for key, (use, *numbers) in rows}
        except (OSError, ValueError, TypeError):
            return {}

    # ---- When a node starts ----

    def adopt_earlier_secrets(self, *, was_member: bool) -> None:
        """Enter the secrets that Pacemaker or an earlier release has left. Only the first call has an effect.

        A file without a version gets the stamp 0, so it replaces nothing. The versions that lie beside the secrets count only
        if this host already was a member of its cluster, because a new host has them from another cluster or from a backup.
        """
        beside = self._folder / secret_files.VERSIONS_FOLDER
        with self._lock():
            if (self._ledger / _FORMAT_FILE).exists():
                return
            for key in {*secret_files.keys_in(self._folder), *secret_files.keys_in(beside)}:
                version, data = secret_files.read_version(beside, key), self._look_up(key)[1]
                if version is not None and was_member:
                    secret_files.write_version(self._ledger, key, version)
                elif version is None and data is not None:
                    secret_files.write_version(self._ledger, key, SecretVersion(0, secret_digest(data)))
            (self._ledger / _FORMAT_FILE).write_text("1\n")

    def forget_versions(self) -> None:
        """Make all of this host's secrets unexplained, because the host may now belong to another cluster."""
        with self._lock():
            for key in secret_files.keys_in(self._ledger):
                self._ledger.joinpath(*key).unlink()
            (self._ledger / _FORMAT_FILE).write_text("1\n")

    def set_all_aside(self) -> Report | None:
        """Take all secrets out of use, because this host has left their cluster. Report where they are, if there were any."""
        import shutil  # Imported late, because they would cost every manager memory.
        import tempfile

        shutil.rmtree(self._ledger, ignore_errors=True)
        entries = list(self._folder.glob("*"))
        if not entries:
            return None
        kept = tempfile.mkdtemp(prefix=time.strftime("%Y%m%d-%H%M%S-"), dir=_make_aside_folder(self._folder))
        for entry in entries:
            shutil.move(entry, kept)  # The folder itself may be a mount point.
        return notice("secret.set-aside", f"the secrets of this host's previous cluster were moved to {kept}")

    # ---- Files ----

    def _look_up(self, key: SecretParameterId) -> tuple[SecretVersion | None, bytes | None]:
        """Return the ledger's version if it matches the files, and the value if it is intact."""
        version = secret_files.read_version(self._ledger, key)
        try:
            data = secret_files.read_current_or_retired(self._folder, *key).encode(errors="surrogateescape")
        except secret_files.SecretMissing:
            data = None
        digest = DELETED_SECRET_DIGEST if data is None else secret_digest(data)
        return version if version is not None and version.digest == digest else None, data

    def _stamp_us(self, key: SecretParameterId) -> int:
        version = secret_files.read_version(self._ledger, key)
        return _NO_STAMP if version is None else version.stamp_us

    def _is_in_folder(self, key: SecretParameterId) -> bool:
        return self._folder.joinpath(*key).exists()

    def _set_aside(self, key: SecretParameterId, data: bytes, why: str) -> Report:
        # Each secret keeps only its last rejected value, because a tool may put the file back again and again.
        kept = _write_value(_make_aside_folder(self._folder) / "replaced", key, data)[0]
        remedy = f"if that value is right: cibsecret set {quoted(key.owner)} {quoted(key.name)}"
        what = f"another value of the secret {key.name} of {key.owner} was moved to {kept}"
        return warning("secret.set-aside", what, why, remedy)

    def _store(self, key: SecretParameterId, version: SecretVersion, data: bytes) -> tuple[Path, ...]:
        if version.is_deleted:
            files = secret_files.delete_secret(self._folder, *key) + secret_files.delete_secret(self._retired, *key)
        else:
            files = _write_value(self._folder, key, data)
            secret_files.delete_secret(self._retired, *key)
        secret_files.write_version(self._ledger, key, version)
        secret_files.write_version(self._folder / secret_files.VERSIONS_FOLDER, key, version)
        return files

    @contextlib.contextmanager
    def _lock(self) -> Iterator[None]:
        self._ledger.parent.mkdir(mode=0o750, parents=True, exist_ok=True)
        self._ledger.mkdir(mode=0o700, exist_ok=True)
        with secret_files.lock_folder(self._ledger, fcntl.LOCK_EX):
            yield


def delete_command(key: SecretParameterId) -> str:
    """Return the command that deletes, on all nodes, a secret that the configuration does not use."""
    return f"cibsecret -C delete {quoted(key.owner)} {quoted(key.name)}"


def _read_clock_offset_s() -> int:
    """Return how far the wall clock is ahead of the monotonic one. That changes when the wall clock is set."""
    return round(time.time() - time.monotonic())


def _after_clock_jump(last: LastUse, jump_s: int) -> LastUse:
    """Return the record with its time of retirement moved along with the wall clock, so that the secret keeps its age."""
    return last._replace(retired_at_s=max(1, last.retired_at_s + jump_s)) if last.retired_at_s else last


def _expiry_of(version: SecretVersion) -> SecretVersion:
    """Return the version that records the deletion of a retired secret.

    Its stamp is only 1 higher. Commands add at least 2 to a stamp, so a value that a user sets supersedes this deletion.
    """
    return SecretVersion(version.stamp_us + 1, DELETED_SECRET_DIGEST)


def _write_value(folder: Path, key: SecretParameterId, data: bytes) -> tuple[Path, ...]:
    return secret_files.write_secret(folder, *key, data.decode(errors="surrogateescape"))


def _make_aside_folder(folder: Path) -> Path:
    aside = folder.with_name(f"set-aside-{folder.name}")
    aside.mkdir(mode=0o700, exist_ok=True)
    return aside
