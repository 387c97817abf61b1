"""Reads and writes this host's secrets: the cluster key, and resource secrets in cibsecret's format and location.

Every member can read the CIB, so a secret parameter has the placeholder `lrm://` there. Its real value is in
/var/lib/pacemaker/lrm/secrets/RESOURCE/PARAMETER, and the value's MD5 is in PARAMETER.sign. A mismatch means that the file was
edited by hand or copied incompletely. The file .versions/RESOURCE/PARAMETER says which node's value is newer.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import hmac
import os
import re
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from standfast.base.input_limits import format_size
from standfast.base.report import Refused, error
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER
from standfast.base.secret_versions import DELETED_SECRET_DIGEST, SECRET_BYTES_MAX, SECRETS_MAX, SecretParameterId, SecretVersion
from standfast.config.authkey_check import KEY_BYTES_MAX, check_authkey, unreadable_authkey_error

CIB_PLACEHOLDER = SECRET_FILE_PLACEHOLDER
FOLDER = Path("/var/lib/pacemaker/lrm/secrets")
VERSIONS_FOLDER = ".versions"
_VERSION_LINE_PATTERN = re.compile(rb"(\d{1,18}) ([0-9a-f]{32}|deleted)\n")


def load_cluster_key(path: Path) -> bytes:
    """Read the cluster key, and check its size, owner and permissions. Raise Refused, with a remedy, if it cannot be trusted."""
    try:
        handle = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except OSError as fault:
        raise unreadable_authkey_error(str(path), fault.strerror or "", missing=isinstance(fault, FileNotFoundError)) from None
    with open(handle, "rb") as file:
        status = os.fstat(file.fileno())
        return check_authkey(file.read(KEY_BYTES_MAX + 1), status.st_mode, status.st_uid, os.geteuid(), str(path))


class SecretMissing(Exception):
    """A secret is not available. The message explains why, for the user."""


class SecretChecksumMismatch(SecretMissing):
    """A secret's value does not match the checksum in its .sign file."""


def _secret_path(folder: Path, owner: str, name: str) -> Path:
    """Return the path of the secret's file. Raise SecretMissing if a name would escape the folder."""
    if not SecretParameterId(owner, name).is_valid:
        raise SecretMissing(f"the secret {name} of {owner!r} cannot be looked up")
    return folder / owner / name


def read_secret(folder: Path, owner: str, name: str) -> str:
    """Return the value of the secret `name` of the resource `owner`.

    Raise SecretMissing if the secret is missing or fails its checksum.
    """
    path = _secret_path(folder, owner, name)
    try:
        with _lock_secrets(folder, fcntl.LOCK_SH), path.open("rb") as stream, _checksum_path(path).open("rb") as checksum:
            data = stream.read(SECRET_BYTES_MAX).rstrip()
            digest = checksum.read(100).strip()
    except OSError as fault:
        raise SecretMissing(f"the secret {name} of {owner} is not on this host ({fault.strerror}: {fault.filename})") from fault
    if not hmac.compare_digest(_md5_hex(data), digest):
        raise SecretChecksumMismatch(f"the secret {name} of {owner} was changed by hand: {path} does not match its .sign file")
    return data.decode(errors="surrogateescape")


def write_secret(folder: Path, owner: str, name: str, value: str) -> tuple[Path, ...]:
    """Store a new version of a secret, readable only by root, and return the paths of its value file and its .sign file.

    Raise Refused if the value is too large, and OSError if the files cannot be written.
    """
    key = SecretParameterId(owner, name)
    data = value.encode(errors="surrogateescape")
    if len(data) > SECRET_BYTES_MAX:
        raise Refused(error("secret.too-large", f"the secret is larger than the limit of {format_size(SECRET_BYTES_MAX)}"))
    return store_secret_version(
        folder, key, SecretVersion(_next_version_timestamp_us(folder, key), _md5_hex(data.rstrip()).decode()), data
    )


def delete_secret(folder: Path, owner: str, name: str) -> tuple[Path, ...]:
    """Delete a secret if it exists, remember the deletion, and return the paths of its files. Raises OSError."""
    key = SecretParameterId(owner, name)
    return store_secret_version(folder, key, SecretVersion(_next_version_timestamp_us(folder, key), DELETED_SECRET_DIGEST), b"")


def store_secret_version(folder: Path, key: SecretParameterId, version: SecretVersion, data: bytes) -> tuple[Path, ...]:
    """Write the given version of a secret to disk, or delete the secret if that version is a deletion.

    Return the paths of the secret's value file and its .sign file. Raise OSError if they cannot be changed.
    """
    path = _secret_path(folder, *key)
    files = (path, _checksum_path(path))
    record = {_version_path(folder, key): f"{version.stamp_us} {version.digest}\n".encode()}
    if not version.is_deleted:
        _replace_files(folder, {path: data + b"\n", _checksum_path(path): _md5_hex(data.rstrip()) + b"\n"} | record)
        return files
    for file in files:
        file.unlink(missing_ok=True)
    # Remove the resource's folder if it is empty now. This fails if it still holds other secrets.
    with contextlib.suppress(OSError):
        path.parent.rmdir()
    _replace_files(folder, record)
    return files


def read_secret_with_version(folder: Path, key: SecretParameterId) -> tuple[SecretVersion, bytes] | None:
    """Return the version and value of a secret, or None if the secret is missing or damaged.

    For a deleted secret, return the version that records the deletion, and an empty value.
    """
    recorded = _recorded_version(folder, key)
    try:
        data = read_secret(folder, *key).encode(errors="surrogateescape")
    except SecretMissing:
        return (recorded, b"") if recorded is not None and recorded.is_deleted else None
    digest = _md5_hex(data).decode()
    if recorded is None:
        return SecretVersion(0, digest), data
    # If the file's digest differs from the recorded one, another tool has overwritten the secret.
    # Count the file's value as a newer version.
    if recorded.digest != digest:
        return SecretVersion(recorded.stamp_us + 1, digest), data
    return recorded, data


def stored_secret_versions(folder: Path) -> dict[SecretParameterId, SecretVersion]:
    """Return the version of each secret on this host, including deleted secrets but not damaged ones.

    If there are more than SECRETS_MAX, the oldest deleted secrets are left out first.
    """
    keys = sorted({*_secret_keys_in_folder(folder), *_secret_keys_in_folder(folder / VERSIONS_FOLDER)})
    found = [(key, stored[0]) for key in keys if (stored := read_secret_with_version(folder, key)) is not None]
    found.sort(key=lambda each: (each[1].is_deleted, -each[1].stamp_us))
    return dict(found[:SECRETS_MAX])


def _secret_keys_in_folder(folder: Path) -> list[SecretParameterId]:
    try:
        keys = [SecretParameterId(path.parent.name, path.name) for path in folder.glob("*/*")]
    except OSError:
        return []
    return [key for key in keys if key.is_valid]


def _recorded_version(folder: Path, key: SecretParameterId) -> SecretVersion | None:
    try:
        with _version_path(folder, key).open("rb") as file:
            found = _VERSION_LINE_PATTERN.fullmatch(file.read(100))
    except OSError:
        return None
    return SecretVersion(int(found[1]), found[2].decode()) if found else None


def _next_version_timestamp_us(folder: Path, key: SecretParameterId) -> int:
    """Return the timestamp for a new version of a secret.

    The result is later than the stored version's timestamp, even if this host's clock is behind.
    """
    recorded = _recorded_version(folder, key)
    # If another tool has overwritten the secret, that tool's value counts as having the recorded timestamp plus 1.
    # The new version must be newer than that value too, so add 2.
    lowest_us = 1 if recorded is None else recorded.stamp_us + 2
    return max(time.time_ns() // 1000, lowest_us)


def _replace_files(folder: Path, contents: Mapping[Path, bytes]) -> None:
    """Replace several secret files together, so that an agent never reads a mix of old and new ones.

    The files are written under temporary names, and then renamed while readers are locked out.
    """
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    (folder / VERSIONS_FOLDER).mkdir(mode=0o700, exist_ok=True)
    asides = {file: file.with_name(f".{file.name}.{os.getpid()}") for file in contents}
    try:
        for file, aside in asides.items():
            file.parent.mkdir(mode=0o700, exist_ok=True)
            with open(
                os.open(aside, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600), "wb"
            ) as stream:
                stream.write(contents[file])
                stream.flush()
                os.fsync(stream.fileno())
        with _lock_secrets(folder, fcntl.LOCK_EX):
            for file, aside in asides.items():
                aside.replace(file)
    finally:
        for aside in asides.values():
            with contextlib.suppress(OSError):
                aside.unlink()


@contextlib.contextmanager
def _lock_secrets(folder: Path, mode: int) -> Iterator[None]:
    """Lock the secrets, so that a reader never sees a new value with the old checksum.

    The lock is taken on the subfolder that records the secrets' versions, which only root can open. If that subfolder is
    missing, Standfast has not written any secret yet.
    """
    try:
        handle = os.open(folder / VERSIONS_FOLDER, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    except OSError:
        handle = None
    try:
        if handle is not None:
            fcntl.flock(handle, mode)
        yield
    finally:
        if handle is not None:
            os.close(handle)


def _version_path(folder: Path, key: SecretParameterId) -> Path:
    return _secret_path(folder / VERSIONS_FOLDER, *key)


def _checksum_path(path: Path) -> Path:
    return path.with_name(f"{path.name}.sign")


def _md5_hex(data: bytes) -> bytes:
    return hashlib.md5(data, usedforsecurity=False).hexdigest().encode()
