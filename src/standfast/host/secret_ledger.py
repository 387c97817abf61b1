"""Records which of this host's secret files come from a command that was given in this cluster (docs/adr/0033).

The ledger is in the node's state directory, apart from the secrets. So it does not come along with a backup of the secrets, nor
with a host that changes clusters. A value that the ledger does not list is *unexplained*. It is never sent to another node, and
it is set aside as soon as a member supplies the cluster's own value or deletion.
"""

from __future__ import annotations

import contextlib
import fcntl
import time
from collections.abc import Iterator
from pathlib import Path

from standfast.base.quoting import quoted
from standfast.base.report import Report, notice, warning
from standfast.base.secret_versions import DELETED_SECRET_DIGEST, SECRETS_MAX, SecretInventory, SecretParameterId, SecretVersion
from standfast.host import secret_files
from standfast.host.secret_files import FOLDER, secret_digest

LEDGER_FOLDER = "secret-ledger"
_FORMAT_FILE = ".format"
"""This file holds the number of the ledger's format. It is written once the host's earlier secrets have been adopted."""


class SecretLedger:
    """This node's secrets with their versions. The methods raise OSError if the disk fails.

    The ledger has one file RESOURCE/PARAMETER for each secret, with the version's stamp and digest.

    Invariant: a value and its entry change under one lock, so the manager never sees half of a command's change.
    """

    def __init__(self, state_dir: Path, folder: Path = FOLDER) -> None:
        self._ledger = state_dir / LEDGER_FOLDER
        self._folder = folder

    # ---- Commands ----

    def set(self, key: SecretParameterId, value: str) -> tuple[Path, ...]:
        """Store a new value, and return the paths of its files."""
        data = value.encode(errors="surrogateescape")
        return self._store_next_version(key, secret_digest(data), data)

    def delete(self, key: SecretParameterId) -> tuple[Path, ...]:
        """Delete a secret, remember the deletion, and return the paths that its files had."""
        return self._store_next_version(key, DELETED_SECRET_DIGEST, b"")

    def _store_next_version(self, key: SecretParameterId, digest: str, data: bytes) -> tuple[Path, ...]:
        with self._lock():
            # The new version must win even if this host's clock is behind. Release 0.5.0 announces an overwritten file
            # with the recorded stamp plus 1, so add 2.
            before = secret_files.read_version(self._ledger, key)
            stamp_us = max(time.time_ns() // 1000, before.stamp_us + 2 if before else 1)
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
                if own is None and present is not None and secret_digest(present) != version.digest:
                    # Each secret keeps only its last rejected value, because a tool may put the file back again and again.
                    kept = _write_value(_make_aside_folder(self._folder) / "replaced", key, present)[0]
                    why = "no command in this cluster has set it, so the cluster's version has replaced it"
                    remedy = f"if that value is right: cibsecret set {quoted(key.owner)} {quoted(key.name)}"
                    report = warning("secret.set-aside", f"another value of {secret} was moved to {kept}", why, remedy)
                self._store(key, version, data)
        except OSError as fault:
            return warning("secret.not-stored", f"{secret} cannot be stored", str(fault), "free space or repair the disk")
        return report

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
            data = secret_files.read_secret(self._folder, *key).encode(errors="surrogateescape")
        except secret_files.SecretMissing:
            data = None
        digest = DELETED_SECRET_DIGEST if data is None else secret_digest(data)
        return version if version is not None and version.digest == digest else None, data

    def _store(self, key: SecretParameterId, version: SecretVersion, data: bytes) -> tuple[Path, ...]:
        if version.is_deleted:
            files = secret_files.delete_secret(self._folder, *key)
        else:
            files = _write_value(self._folder, key, data)
        secret_files.write_version(self._ledger, key, version)
        secret_files.write_version(self._folder / secret_files.VERSIONS_FOLDER, key, version)
        return files

    @contextlib.contextmanager
    def _lock(self) -> Iterator[None]:
        self._ledger.parent.mkdir(mode=0o750, parents=True, exist_ok=True)
        self._ledger.mkdir(mode=0o700, exist_ok=True)
        with secret_files.lock_folder(self._ledger, fcntl.LOCK_EX):
            yield


def _write_value(folder: Path, key: SecretParameterId, data: bytes) -> tuple[Path, ...]:
    return secret_files.write_secret(folder, *key, data.decode(errors="surrogateescape"))


def _make_aside_folder(folder: Path) -> Path:
    aside = folder.with_name(f"set-aside-{folder.name}")
    aside.mkdir(mode=0o700, exist_ok=True)
    return aside
