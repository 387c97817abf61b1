"""Stores the password of a fence device as a secret when it is typed, so that it never reaches the CIB.

Whoever has that password can switch the hosts off, and the CIB is read by a witness, by `haclient`, and from every saved copy.
The password stays in the CIB if it cannot become a secret on all nodes: without root, in a file, and with Corosync or etcd.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from standfast.base.primitive_settings import parameters_of
from standfast.base.quoting import quoted
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER, SECRET_MASK, is_secret_name
from standfast.base.secret_versions import SECRET_BYTES_MAX, SecretParameterId
from standfast.client.local_files import selected_cib_file

if TYPE_CHECKING:
    from lxml.etree import _Element as Element

    from standfast.crm_language.configuration import Configuration
    from standfast.shell.command_context import CommandContext


def store_new_passwords(session: CommandContext, before: Configuration, after: Configuration) -> None:
    """Make secrets of the passwords that `after`, which is about to be committed, has and `before` has not."""
    folder = session.options.secrets_folder
    devices = after.section("resources").iterfind(".//primitive[@class='stonith']")
    pairs = {key: pair for key, pair in _plain_passwords(devices) if pair.get("value") != _value_in(before, key)}
    if not pairs or folder is None or selected_cib_file() or not session.cluster.call("secrets")["is_shared"]:
        return
    from standfast.shell.editing.resource_secrets import ResourceSecrets

    if ResourceSecrets(session, Path(folder)).store_on_all_nodes({key: pair.get("value", "") for key, pair in pairs.items()}):
        return  # A node without the password could not fence.
    for key, pair in pairs.items():
        pair.set("value", SECRET_FILE_PLACEHOLDER)
        session.output.info(
            f"{key.name} of {key.owner} is stored as a secret: cibsecret get {quoted(key.owner)} {quoted(key.name)}"
        )
        if _value_in(before, key) == SECRET_FILE_PLACEHOLDER:
            # The CIB does not change, so nothing else would retry a device that has failed with the old password.
            session.cluster.call("resource.cleanup", resource=key.owner)


def hide_stored_passwords(session: CommandContext, present: Configuration, statements: Iterable[Element]) -> None:
    """Replace each password in `statements` with the placeholder if it is that secret's value, so that it counts as no change."""
    from standfast.host.secret_files import intact_secrets

    devices = (each for each in statements if each.tag == "primitive" and each.get("class") == "stonith")
    pairs = {key: pair for key, pair in _plain_passwords(devices) if _value_in(present, key) == SECRET_FILE_PLACEHOLDER}
    if not pairs or session.options.secrets_folder is None or selected_cib_file():
        return
    stored = intact_secrets(Path(session.options.secrets_folder))
    for key, pair in pairs.items():
        if stored.get(key) == pair.get("value"):
            pair.set("value", SECRET_FILE_PLACEHOLDER)


def _plain_passwords(devices: Iterable[Element]) -> Iterator[tuple[SecretParameterId, Element]]:
    """Yield the nvpairs that can become secrets. A secret has one value for all nodes, and loses white space at its end."""
    for device in devices:
        pairs = device.findall("instance_attributes/nvpair")
        names = [pair.get("name", "") for pair in pairs]
        for name, pair in zip(names, pairs, strict=True):
            key, value = SecretParameterId(device.get("id", ""), name), pair.get("value", "")
            fits = key.is_valid and names.count(name) == 1 and value == value.rstrip() and len(value.encode()) <= SECRET_BYTES_MAX
            if is_secret_name(name) and value not in ("", SECRET_FILE_PLACEHOLDER, SECRET_MASK) and fits:
                yield key, pair


def _value_in(configuration: Configuration, key: SecretParameterId) -> str | None:
    device = configuration.find_resource(key.owner)
    return None if device is None else parameters_of(device).get(key.name)
