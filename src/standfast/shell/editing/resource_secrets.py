"""Manages secret resource parameters, for `cibsecret` and `crm resource secret`.

A secret's value is stored in a file on each node, and the CIB only refers to it. This module makes sure that every online node
has the value before the CIB refers to it.
The nodes' cluster managers normally transfer the value. It is copied over ssh instead if the cluster runs on Corosync
or etcd.
host/secret_ledger.py reads and writes the files.
"""

from __future__ import annotations

import contextlib
import shlex
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from standfast.base.exit_codes import (
    EXIT_CONFIG,
    EXIT_DIGEST_MISMATCH,
    EXIT_EXISTS,
    EXIT_NO_SUCH_OBJECT,
    EXIT_SYSTEM_FILE_ERROR,
    EXIT_USAGE,
)
from standfast.base.quoting import quoted
from standfast.base.report import Refused, error, notice, warning
from standfast.base.secret_uses import obstacle_to_secret, secret_uses
from standfast.base.secret_versions import SECRET_BYTES_MAX, SECRETS_MAX, SecretParameterId
from standfast.client.local_files import STATE_DIR, selected_cib_file
from standfast.host.secret_files import (
    CIB_PLACEHOLDER,
    FOLDER,
    SecretChecksumMismatch,
    SecretMissing,
    intact_secrets,
    read_secret,
)
from standfast.host.secret_ledger import SecretLedger
from standfast.shell.command_context import CommandContext
from standfast.shell.editing import configuration_attributes as attributes
from standfast.shell.hosts.other_nodes import NodeResult, copy_file_to_nodes, run_command_on_nodes


class ResourceSecrets:
    """Manages the cluster's secret resource parameters from this node."""

    def __init__(
        self, session: CommandContext, folder: Path = FOLDER, *, uses_cib: bool = True, are_provisional: bool = False
    ) -> None:
        """Manage the secret files in `folder`.

        If `uses_cib` is False (`cibsecret -C`), the CIB is neither read nor changed. That suits resources that
        are not configured yet. `SecretLedger.set` explains provisional values.
        """
        self._session = session
        self._folder = folder
        self._ledger = SecretLedger(Path(STATE_DIR), folder)
        self._uses_cib = uses_cib
        self._are_provisional = are_provisional

    def set(self, owner: str, name: str, value: str) -> None:
        """Store a secret value on all nodes, and put a reference to it in the CIB."""
        present = self._value_in_cib(owner, name)
        self._refuse_unless_agent_gets_secret(owner, name)
        if present not in (None, CIB_PLACEHOLDER, value):
            what = f"{name} of {owner} has another value in the configuration"
            remedy = f"crm resource secret {quoted(owner)} stash {quoted(name)}"
            raise Refused(error("secret.other-value", what, "", remedy), exit_code=EXIT_CONFIG)
        self._store_secret_within_limits(owner, name, value)
        if present != CIB_PLACEHOLDER:
            self._set_cib_value(owner, name, CIB_PLACEHOLDER)

    def stash(self, resource: str, name: str) -> None:
        """Move a parameter's value from the CIB into secret files on all nodes."""
        present = self._value_in_cib(resource, name)
        if present is None:
            raise _not_found_error(f"{resource} has no {name} in the configuration")
        if present == CIB_PLACEHOLDER:
            raise Refused(error("secret.exists", f"{name} of {resource} is already a secret"), exit_code=EXIT_EXISTS)
        self._refuse_unless_agent_gets_secret(resource, name)
        self._store_secret_within_limits(resource, name, present)
        self._set_cib_value(resource, name, CIB_PLACEHOLDER)
        what = f"the old value of {name} remains in earlier copies of the configuration"
        why = f"look in {STATE_DIR}, /var/lib/pacemaker/cib and the log on every node, and in backups and reports"
        remedy = f"change the password, then run: cibsecret set {quoted(resource)} {quoted(name)}"
        self._session.output.say(notice("secret.old-copies", what, why, remedy))

    def unstash(self, resource: str, name: str) -> None:
        """Put a secret's value back into the CIB, and delete its files."""
        value = self.get(resource, name)
        self._set_cib_value(resource, name, value)
        self._delete_files(resource, name)

    def get(self, owner: str, name: str) -> str:
        """Return the secret's value on this host. Raise Refused if it is missing, or (exit code 104) if its checksum is wrong."""
        if self._uses_cib and self._value_in_cib(owner, name) != CIB_PLACEHOLDER:
            what = f"{name} of {owner} is not a secret"
            raise Refused(
                error("secret.none", what, "", f"crm resource param {quoted(owner)} show {quoted(name)}"), exit_code=EXIT_CONFIG
            )
        try:
            return read_secret(self._folder, owner, name)
        except SecretMissing as missing:
            code = EXIT_DIGEST_MISMATCH if isinstance(missing, SecretChecksumMismatch) else EXIT_SYSTEM_FILE_ERROR
            remedy = "set it again, or `cibsecret sync` on a node that has it"
            raise Refused(error("secret.missing", str(missing), "", remedy), exit_code=code) from None

    def delete(self, resource: str, name: str) -> None:
        """Remove a secret parameter from the CIB, and delete its files."""
        self._value_in_cib(resource, name)
        if self._uses_cib:
            self._session.change(
                lambda cib: attributes.remove_attribute(
                    attributes.require_resource(cib, resource), attributes.INSTANCE_ATTRIBUTES_TAG, name
                )
            )
        self._delete_files(resource, name)

    def sync(self) -> bool:
        """Copy all secrets of this host to the other online nodes. Return False if some node will not get them."""
        return not self.store_on_all_nodes(intact_secrets(self._folder))

    def _refuse_unless_agent_gets_secret(self, resource: str, name: str) -> None:
        """Raise Refused if the agent would get the placeholder instead of the secret."""
        if not self._uses_cib:
            return
        element = attributes.require_resource(self._session.cluster.configuration(), resource)
        if element.tag != "primitive":
            what = f"{resource} is no primitive, and secrets are not inherited"
            raise Refused(error("secret.not-usable", what, "", "set the secret on each primitive"), exit_code=EXIT_CONFIG)
        if obstacle := obstacle_to_secret(element, name):
            raise Refused(obstacle, exit_code=EXIT_CONFIG)

    def _value_in_cib(self, resource: str, name: str) -> str | None:
        """Return the parameter's value in the CIB, or None. Raise Refused (exit code 105) if the resource does not exist."""
        if not self._uses_cib:
            return None
        configuration = self._session.cluster.configuration()
        element = attributes.require_resource(configuration, resource)
        value = attributes.get_attribute(element, attributes.INSTANCE_ATTRIBUTES_TAG, name)
        # A database's replication key, and the password of Redis, are secrets without a parameter.
        return CIB_PLACEHOLDER if value is None and (resource, name) in secret_uses(configuration.root) else value

    def _set_cib_value(self, resource: str, name: str, value: str) -> None:
        if self._uses_cib:
            self._session.change(
                lambda cib: attributes.set_attribute(
                    cib, attributes.require_resource(cib, resource), attributes.INSTANCE_ATTRIBUTES_TAG, name, value
                )
            )

    def _store_secret_within_limits(self, resource: str, name: str, value: str) -> None:
        """Write a secret on this node and hand it to the other nodes. Raise Refused if it exceeds a limit."""
        key = SecretParameterId(resource, name)
        if len(value.encode(errors="surrogateescape")) > SECRET_BYTES_MAX:
            what = f"the value of {name} is longer than {SECRET_BYTES_MAX} bytes"
            raise Refused(error("secret.limit", what, "", "keep it in a file that the agent reads"), exit_code=EXIT_USAGE)
        if len({key, *intact_secrets(self._folder)}) > SECRETS_MAX:
            what = f"this node already has {SECRETS_MAX} secrets"
            raise Refused(error("secret.limit", what, "", "cibsecret delete RESOURCE PARAMETER"), exit_code=EXIT_CONFIG)
        self.store_on_all_nodes({key: value})

    def store_on_all_nodes(self, values: dict[SecretParameterId, str]) -> tuple[str, ...]:
        """Store these secret values on all online nodes, replacing older ones. Return the nodes that did not receive them."""
        # Each secret has a version number, and the newest version wins.
        # Receive the other nodes' versions first, so that the value written here gets a higher number than all of them.
        self._wait_for_secret_exchange()
        with self._raise_file_errors_as_refused():
            store = partial(self._ledger.set, is_provisional=self._are_provisional)
            files = [file for key, value in values.items() for file in store(key, value)]
        if not files:
            return ()
        state = self._wait_for_secret_exchange()
        held = state["held"] if state["is_shared"] else {}
        served = [node for node, keys in held.items() if set(values) <= {SecretParameterId(*key) for key in keys}]

        def copy(nodes: tuple[str, ...]) -> list[NodeResult]:
            quoted_folders = " ".join(shlex.quote(str(folder)) for folder in dict.fromkeys(file.parent for file in files))
            found = run_command_on_nodes(nodes, "", f"umask 077; mkdir -p {quoted_folders}")
            reached = [done.node for done in found if not done.code]
            return [
                *(done for done in found if done.code),
                *(d for file in files for d in copy_file_to_nodes(reached, str(file))),
            ]

        return self._run_on_other_nodes(copy, "does not have the secret yet", served, is_shared=state["is_shared"])

    def _delete_files(self, resource: str, name: str) -> None:
        self._wait_for_secret_exchange()
        with self._raise_file_errors_as_refused():
            quoted_files = " ".join(shlex.quote(str(file)) for file in self._ledger.delete(SecretParameterId(resource, name)))
        state = self._wait_for_secret_exchange()
        served = list(state["held"]) if state["is_shared"] else []

        def remove(nodes: tuple[str, ...]) -> list[NodeResult]:
            return run_command_on_nodes(nodes, "", f"rm -f {quoted_files}")

        self._run_on_other_nodes(remove, "still has the secret", served, is_shared=state["is_shared"])

    def _wait_for_secret_exchange(self) -> dict[str, Any]:
        """Wait until the nodes have exchanged the values of their secret resource parameters.

        Return the cluster manager's reply to the `secrets` API call, which describes the state of that exchange.
        """
        if selected_cib_file():  # The shell works on a CIB file, so there is no running cluster manager to ask.
            return {"is_shared": False, "held": {}}
        return self._session.cluster.call("secrets")

    @contextlib.contextmanager
    def _raise_file_errors_as_refused(self) -> Iterator[None]:
        """Return a context in which an error in accessing the secret files is raised as Refused."""
        try:
            yield
        except SecretMissing as wrong:
            raise _not_found_error(str(wrong)) from None
        except OSError as fault:
            what = f"{fault.filename or self._folder} cannot be written"
            raise Refused(error("shell.file", what, fault.strerror or str(fault), "this requires root: use sudo")) from fault

    def _run_on_other_nodes(
        self,
        work: Callable[[tuple[str, ...]], list[NodeResult]],
        failure_text: str,
        updated_nodes: Sequence[str],
        *,
        is_shared: bool,
    ) -> tuple[str, ...]:
        """Apply a change of secrets to the other online nodes over ssh, by calling `work` with their names.

        The nodes in `updated_nodes` are skipped, because their cluster managers have already received the change.

        Warn about each node that could not be updated and will not catch up automatically. Return the names of those nodes.
        """
        status = self._session.cluster.status()
        members = [node for node in status["situation"]["nodes"] if node["kind"] == "member"]
        others = [node for node in members if node["name"] not in (status["local_node"], *updated_nodes)]
        offline = [str(node["name"]) for node in others if not node["online"]]
        failed = {} if is_shared else dict.fromkeys(offline, "it is offline")
        for node in offline if is_shared else ():
            self._session.output.say(notice("secret.later", f"{node} is offline, and gets the change when it returns"))
        online = tuple(str(node["name"]) for node in others if node["online"])
        failed |= {done.node: done.err or f"exit code {done.code}" for done in (work(online) if online else []) if done.code}
        for node, why in failed.items():
            self._session.output.say(warning("secret.not-copied", f"{node} {failure_text}", why, "later, here: cibsecret sync"))
        return tuple(failed)


def run_secret_command(session: CommandContext, verb: str, words: Sequence[str], *, uses_cib: bool = True) -> bool:
    """Run a cibsecret command with the arguments `RESOURCE PARAMETER [VALUE]`, or none for `sync`.

    Raise Refused if it fails. An unknown command has exit code 64.
    """
    secrets = ResourceSecrets(session, uses_cib=uses_cib)
    match verb, *words:
        case ["sync"]:
            return secrets.sync()
        case ["set", owner, name, value]:
            secrets.set(owner, name, value)
        case ["stash", owner, name] if uses_cib:
            secrets.stash(owner, name)
        case ["unstash", owner, name] if uses_cib:
            secrets.unstash(owner, name)
        case ["get" | "show", owner, name]:
            session.output.write(secrets.get(owner, name))
        case ["check", owner, name]:
            secrets.get(owner, name)
        case ["delete", owner, name]:
            secrets.delete(owner, name)
        case _:
            what = f"{' '.join((verb, *words))}: not a command of cibsecret"
            raise Refused(error("secret.usage", what, "", "cibsecret --help"), exit_code=EXIT_USAGE)

    return True


def _not_found_error(message: str) -> Refused:
    return Refused(error("secret.nothing", message), exit_code=EXIT_NO_SUCH_OBJECT)
