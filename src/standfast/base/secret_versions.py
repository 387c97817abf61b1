"""The name and version of a resource secret (`cibsecret`), as a node stores them and announces them to the other nodes."""

from __future__ import annotations

from typing import NamedTuple

SECRETS_MAX = 1500
"""A node announces at most this many secrets, including deleted ones, so that the announcement fits into one message."""
SECRET_BYTES_MAX = 64 * 1024
SECRET_FILE_NAME_BYTES_MAX = 240
"""The maximum length of a secret's resource id and of its parameter name.

Both are used as file names, so the limit leaves room for a suffix such as `.sign`.
"""
DELETED_SECRET_DIGEST = "deleted"
"""The digest of a deleted secret. The deletion is remembered, so that a returning node does not bring the secret back."""


class SecretParameterId(NamedTuple):
    """Identifies the secret parameter `name` of the resource `owner`."""

    owner: str
    name: str

    @property
    def is_valid(self) -> bool:
        """Return True if the resource id and the parameter name are both usable as file names inside the folder of secrets."""
        return all(_is_valid_file_name(part) for part in self) and not self.name.endswith(".sign")


class SecretVersion(NamedTuple):
    """Identifies one value of a secret by a timestamp and a digest. When nodes differ, the higher `stamp_us` wins.

    A timestamp of 0 marks a file that Pacemaker or an older release wrote.
    """

    stamp_us: int
    digest: str

    @property
    def is_deleted(self) -> bool:
        return self.digest == DELETED_SECRET_DIGEST


class SecretInventory(NamedTuple):
    """The secrets of one node. The `unexplained` ones have a value that no command in this cluster has set, and no version."""

    versions: dict[SecretParameterId, SecretVersion]
    unexplained: tuple[SecretParameterId, ...] = ()


def _is_valid_file_name(text: str) -> bool:
    return (
        text.isprintable()
        and 0 < len(text.encode()) <= SECRET_FILE_NAME_BYTES_MAX
        and "/" not in text
        and not text.startswith(".")
    )
