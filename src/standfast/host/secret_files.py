"""Reads and writes this host's secrets: the cluster key, and resource secrets in cibsecret's format and location.

Every member can read the CIB, so a secret parameter has the placeholder `lrm://` there. Its real value is in
/var/lib/pacemaker/lrm/secrets/RESOURCE/PARAMETER, and the value's MD5 is in PARAMETER.sign. A mismatch means that the file was
edited by hand or copied incompletely. secret_ledger.py knows which values belong to this cluster.
"""

from __future__ import annotations

import contextlib
import fcntl
import hashlib
import hmac
import os
import re
from collections.abc import Iterator, Mapping
from pathlib import Path

from standfast.base.input_limits import format_size
from standfast.base.report import Refused, error
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER, SECRET_FILES_DIR
from standfast.base.secret_versions import SECRET_BYTES_MAX, SecretParameterId, SecretVersion
from standfast.config.authkey_check import KEY_BYTES_MAX, check_authkey, parse_inline_key, unreadable_authkey_error
from standfast.config.cluster_config import TotemConfig
from standfast.host.atomic_file import install_file, staged_file

CIB_PLACEHOLDER = SECRET_FILE_PLACEHOLDER
FOLDER = Path(SECRET_FILES_DIR)
VERSIONS_FOLDER = ".versions"
"""This subfolder repeats the ledger's versions, so that a host that has lost it does not adopt the secrets as Pacemaker's."""
RETIRED_FOLDER = ".retired"
"""This subfolder holds, for a limited time, the secrets that the configuration no longer uses."""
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


def configured_cluster_key(totem: TotemConfig) -> bytes:
    """Return the key that corosync.conf has, or else the one in the file that it names. Raise Refused."""
    return parse_inline_key(totem.key) if totem.key else load_cluster_key(Path(totem.keyfile))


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
        with (
            lock_folder(folder / VERSIONS_FOLDER, fcntl.LOCK_SH),
            path.open("rb") as stream,
            _checksum_path(path).open("rb") as checksum,
        ):
            data = stream.read(SECRET_BYTES_MAX).rstrip()
            digest = checksum.read(100).strip()
    except OSError as fault:
        raise SecretMissing(f"the secret {name} of {owner} is not on this host ({fault.strerror}: {fault.filename})") from fault
    if not hmac.compare_digest(secret_digest(data).encode(), digest):
        raise SecretChecksumMismatch(f"the secret {name} of {owner} was changed by hand: {path} does not match its .sign file")
    return data.decode(errors="surrogateescape")


def read_current_or_retired(folder: Path, owner: str, name: str) -> str:
    """Return a secret like `read_secret`, even if it is retired. A deleted resource needs its secrets until it has stopped."""
    try:
        return read_secret(folder, owner, name)
    except SecretMissing:
        with contextlib.suppress(SecretMissing):
            return read_secret(folder / RETIRED_FOLDER, owner, name)
        raise


def parameters_with_secrets(
    resource: str, parameters: Mapping[str, str], action: str, folder: Path | None = None
) -> dict[str, str]:
    """Return an agent's parameters with each placeholder replaced by its secret. Every run of an agent gets its secrets here.

    Raise SecretMissing if a secret is missing, except for a stop. Pacemaker makes the same exception: few agents need a secret
    to stop, and a failed stop gets the node fenced.
    """
    owner = resource.partition(":")[0]  # The instances of a clone share their secrets.
    resolved = dict(parameters)
    for name in (name for name, value in parameters.items() if value == CIB_PLACEHOLDER):
        try:
            resolved[name] = read_current_or_retired(folder or FOLDER, owner, name)
        except SecretMissing:
            if action != "stop":
                raise
    return resolved


def parameters_for_manual_run(resource: str, parameters: Mapping[str, str], action: str) -> dict[str, str]:
    """Return `parameters_with_secrets` for a command that runs an agent by hand. Raise Refused if a secret is missing."""
    try:
        return parameters_with_secrets(resource, parameters, action)
    except SecretMissing as missing:
        remedy = "crm doctor shows which nodes have it" if os.geteuid() == 0 else "only root can read secrets: use sudo"
        raise Refused(error("secret.missing", str(missing), "", remedy)) from None


def write_secret(folder: Path, owner: str, name: str, value: str) -> tuple[Path, ...]:
    """Store the value of a secret, readable only by root, and return the paths of its value file and its .sign file.

    Raise Refused if the value is too large, and OSError if the files cannot be written.
    """
    data = value.encode(errors="surrogateescape")
    if len(data) > SECRET_BYTES_MAX:
        raise Refused(error("secret.too-large", f"the secret is larger than the limit of {format_size(SECRET_BYTES_MAX)}"))
    path = _secret_path(folder, owner, name)
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    (folder / VERSIONS_FOLDER).mkdir(mode=0o700, exist_ok=True)
    contents = {path: data + b"\n", _checksum_path(path): f"{secret_digest(data)}\n".encode()}
    _replace_files(contents, lock_folder(folder / VERSIONS_FOLDER, fcntl.LOCK_EX))
    return tuple(contents)


def delete_secret(folder: Path, owner: str, name: str) -> tuple[Path, ...]:
    """Delete a secret if it exists, and return the paths of its files. Raises OSError."""
    path = _secret_path(folder, owner, name)
    files = (path, _checksum_path(path))
    for file in files:
        file.unlink(missing_ok=True)
    # Remove the resource's folder if it is empty now. This fails if it still holds other secrets.
    with contextlib.suppress(OSError):
        path.parent.rmdir()
    return files


def intact_secrets(folder: Path) -> dict[SecretParameterId, str]:
    """Return the value of each secret that can be read and matches its checksum."""
    values = {}
    for key in keys_in(folder):
        with contextlib.suppress(SecretMissing):
            values[key] = read_secret(folder, *key)
    return values


def keys_in(folder: Path) -> list[SecretParameterId]:
    """Return the secrets that have a file RESOURCE/PARAMETER in a folder of values or of versions."""
    try:
        keys = [SecretParameterId(path.parent.name, path.name) for path in folder.glob("*/*")]
    except OSError:
        return []
    return sorted(key for key in keys if key.is_valid)


def read_version(versions_folder: Path, key: SecretParameterId) -> SecretVersion | None:
    """Return the recorded version of a secret, or None if the record is missing or damaged."""
    try:
        with _secret_path(versions_folder, *key).open("rb") as file:
            found = _VERSION_LINE_PATTERN.fullmatch(file.read(100))
    except OSError:
        return None
    return SecretVersion(int(found[1]), found[2].decode()) if found else None


def write_version(versions_folder: Path, key: SecretParameterId, version: SecretVersion) -> None:
    versions_folder.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    versions_folder.mkdir(mode=0o700, exist_ok=True)
    line = f"{version.stamp_us} {version.digest}\n"
    _replace_files({_secret_path(versions_folder, *key): line.encode()}, contextlib.nullcontext())


def _replace_files(contents: Mapping[Path, bytes], lock: contextlib.AbstractContextManager[None]) -> None:
    """Write files under temporary names, and rename them under `lock`, so that no reader sees a mix of old and new ones."""
    with contextlib.ExitStack() as stack:
        staged = {}
        for file, data in contents.items():
            file.parent.mkdir(mode=0o700, exist_ok=True)
            staged[file] = stack.enter_context(staged_file(file, data, staged_name=f".{file.name}.{os.getpid()}"))
        with lock:
            for file, temporary in staged.items():
                install_file(temporary, file)


@contextlib.contextmanager
def lock_folder(folder: Path, mode: int) -> Iterator[None]:
    """Lock a folder that only root can open. A missing folder needs no lock, because writers create it first."""
    try:
        handle = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    except OSError:
        handle = None
    try:
        if handle is not None:
            fcntl.flock(handle, mode)
        yield
    finally:
        if handle is not None:
            os.close(handle)


def _checksum_path(path: Path) -> Path:
    return path.with_name(f"{path.name}.sign")


def secret_digest(data: bytes) -> str:
    """Return the checksum of a value. Like Pacemaker, ignore white space at its end."""
    return hashlib.md5(data.rstrip(), usedforsecurity=False).hexdigest()
