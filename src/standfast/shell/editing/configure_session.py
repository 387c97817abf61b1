"""Holds the uncommitted edits of `crm configure`, recovers them after a crash, and implements `set` and `modgroup`.

A commit applies only the user's changes to the cluster's current configuration. It is refused if another user changed the same
objects. Each shell saves its uncommitted edits in its own file, so that they can be restored after a crash or a lost terminal.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Sequence
from functools import partial

from lxml import etree

from standfast.base.durations import parse_ms
from standfast.base.quoting import quoted
from standfast.base.report import Refused, Report, error
from standfast.client.local_files import selected_cib_file
from standfast.crm_language import configuration_changes, configuration_edit, configuration_text
from standfast.crm_language.configuration import ConfigObject, Configuration, WorkingCopy
from standfast.crm_language.grammar_tables import OP_ATTRIBUTES
from standfast.crm_language.missing_protection import CHECK_LEVEL_PARAMETER
from standfast.crm_language.statement_parser import Definition, parse_text
from standfast.host.atomic_file import write_file
from standfast.shell.agent_lookup import providers
from standfast.shell.editing.configuration_attributes import INSTANCE_ATTRIBUTES_TAG, get_attribute, set_attribute
from standfast.shell.running_cluster import RunningCluster
from standfast.shell.shell_output import Output

SAVED_EDITS_FILE_PREFIX = "unsaved-edits-"
SAVED_EDIT_FILES_MAX = 100


class EditState:
    """The uncommitted state of a `crm configure` session.

    `base` is the configuration as read from the cluster, and edits never modify it. `now` is the edited configuration.
    """

    def __init__(self, base: Configuration, now: Configuration | None = None) -> None:
        self.base = base
        self._now = now  # The edited copy of `base`. It is None until the first edit, so that read-only commands copy nothing.
        self._draft: WorkingCopy | None = None
        self._was_edited = now is not None
        self._deferred: list[Definition] = []
        self._has_grown = False

    @property
    def now(self) -> Configuration:
        """Return the configuration with all edits applied. To change it, assign a modified copy."""
        if self._deferred and self._has_grown:
            self.apply_deferred_definitions()
        return self._now if self._now is not None else self.base

    @now.setter
    def now(self, changed: Configuration) -> None:
        self._now = changed
        self._draft = None
        self._was_edited = self._has_grown = True

    def add(self, definition: Definition) -> Sequence[Report]:
        """Apply one parsed statement to the pending configuration, and return the notices for the user.

        The configuration is edited in place, because copying it for each statement would make a long file slow to load.
        """
        if self._draft is None:
            self._now = self._now if self._now is not None else self.base.copy()
            self._draft = WorkingCopy(self._now)
            self._was_edited = True
        notices = configuration_edit.apply_definition_in_place(self._draft, definition)
        self._has_grown = True
        return notices

    def defer_definition(self, definition: Definition) -> None:
        """Postpone a statement that refers to an unknown resource, which a later line of the file may still define.

        If the resource never appears, the commit fails. Dropping the statement would be unsafe: without a constraint,
        resources could run on the wrong node.
        """
        self._deferred.append(definition)

    def apply_deferred_definitions(self) -> tuple[Report, ...]:
        """Apply the statements that were postponed because they referred to resources not yet defined.

        Return the errors of those that still fail.
        """
        reports: list[Report] = []
        is_done = False
        # Repeat, because one postponed definition may refer to another that is applied later in the same pass.
        while self._deferred and not is_done:
            reports, left = [], []
            for definition in self._deferred:
                try:
                    self.add(definition)
                except Refused as refused:
                    reports += refused.reports
                    left.append(definition)
            is_done = len(left) == len(self._deferred)
            self._deferred = left
        self._has_grown = False
        return tuple(reports)

    @property
    def has_changes(self) -> bool:
        return bool(self._deferred) or (self._was_edited and bool(configuration_changes.differences(self.base, self.now)))

    @property
    def changed_ids(self) -> frozenset[str]:
        return configuration_changes.changed_ids(self.base, self.now)

    def commit(self, cluster: RunningCluster, *, is_forced: bool = False) -> str:
        """Commit all edits as one change. Raise Refused (`crm.conflict`) if another user has changed the same objects."""
        committed = configuration_changes.commit(
            self.base, self.now, partial(cluster.apply, is_forced=is_forced), cluster.configuration
        )
        committed.drop_index()
        self.base, self._now, self._draft, self._was_edited, self._deferred = committed, None, None, False, []
        return committed.version

    def replace(self, changed: tuple[Configuration, Sequence[Report]]) -> Sequence[Report]:
        """Replace the edited configuration with the one in `changed`, a pair of (configuration, notices). Return the notices."""
        self.now = changed[0]
        return changed[1]


def user_data_folder() -> str:
    """Return the directory in which the shell stores this user's data files."""
    base = os.environ.get("XDG_DATA_HOME") or os.path.expanduser("~/.local/share")
    return os.path.join(base, "standfast")


def save_edits_for_recovery(base: Configuration, edited: Configuration) -> None:
    """Save uncommitted edits to a file for crash recovery, ignoring write errors.

    The base configuration is saved too, so that a later commit can detect concurrent changes.
    """
    root = etree.Element("edits", {"cluster": selected_cib_file(), "version": base.version})
    for configuration in (base, edited):
        root.append(configuration.copy().root)
    path = _own_saved_edits_path()
    with contextlib.suppress(OSError):
        os.makedirs(user_data_folder(), mode=0o700, exist_ok=True)
        write_file(path, etree.tostring(root), is_durable=False)


def delete_saved_edits(path: str = "") -> None:
    """Delete a file of saved edits. By default, delete the file of this shell process."""
    with contextlib.suppress(OSError):
        os.unlink(path or _own_saved_edits_path())


def offer_to_restore_saved_edits(output: Output) -> EditState | None:
    """Offer to restore the newest uncommitted edits of a shell that has exited. Return them if the user accepts."""
    for path in sorted(_orphaned_edit_files(), key=os.path.getmtime, reverse=True)[:SAVED_EDIT_FILES_MAX]:
        try:
            root = etree.parse(path, etree.XMLParser(resolve_entities=False, no_network=True, huge_tree=True)).getroot()
        except (OSError, etree.XMLSyntaxError):
            continue
        if root.get("cluster") == selected_cib_file() and len(root) == 2:
            when = time.strftime("%Y-%m-%d %H:%M", time.localtime(os.path.getmtime(path)))
            answer = output.answer(f"Edits of {when} were never committed. Do you want to continue with them")
            if answer is not None:
                delete_saved_edits(path)
            return EditState(*(Configuration(child, root.get("version") or "") for child in root)) if answer else None
    return None


def _own_saved_edits_path() -> str:
    return os.path.join(user_data_folder(), f"{SAVED_EDITS_FILE_PREFIX}{os.getpid()}.xml")


def _orphaned_edit_files() -> list[str]:
    try:
        names = [
            name for name in os.listdir(user_data_folder()) if name.startswith(SAVED_EDITS_FILE_PREFIX) and name.endswith(".xml")
        ]
    except OSError:
        return []
    pids = {name: name.removeprefix(SAVED_EDITS_FILE_PREFIX).removesuffix(".xml") for name in names}
    return [
        os.path.join(user_data_folder(), name)
        for name, pid in pids.items()
        if pid.isdigit() and not os.path.exists(f"/proc/{pid}")
    ]


def set_value_at_path(configuration: Configuration, path: str, value: str) -> None:
    """Set the value at the path `ID.[OP.][INTERVAL.]NAME`. Raise Refused unless the path names exactly one value.

    Normally only an existing value can be changed. An operation's OCF_CHECK_LEVEL and its standard attributes, such as
    `timeout`, can also be added.
    """
    item, steps = _split_dotted_path(configuration, path)
    if len(steps) == 1:
        pairs = [pair for pair in item.element.iter("nvpair") if pair.get("name") == steps[0]]
        _require_single_match(pairs, path, item).set("value", value)
        return
    operations = [op for op in item.element.iter("op") if op.get("name") == steps[0]]
    if len(steps) > 2:
        operations = [op for op in operations if _is_same_interval(op.get("interval") or "0", steps[1])]
    operation = _require_single_match(operations, path, item)
    name = steps[-1]
    if name in OP_ATTRIBUTES:
        operation.set(name, value)
    elif name == CHECK_LEVEL_PARAMETER or get_attribute(operation, INSTANCE_ATTRIBUTES_TAG, name) is not None:
        set_attribute(configuration, operation, INSTANCE_ATTRIBUTES_TAG, name, value)
    else:
        _require_single_match([], path, item)


def _is_same_interval(one: str, other: str) -> bool:
    return one == other or (parse_ms(one) is not None and parse_ms(one) == parse_ms(other))


def _split_dotted_path(configuration: Configuration, path: str) -> tuple[ConfigObject, list[str]]:
    """Split a dotted path into the object that it starts with and the remaining components. Object ids may contain dots."""
    words = path.split(".")
    for length in range(len(words) - 1, 0, -1):
        found = configuration.find_object_or_node(".".join(words[:length]))
        if found is not None:
            return found, words[length:]
    if configuration.find_object_or_node(path) is not None:
        raise Refused(error("crm.no-value", f"{path} is an object, not one of its values", "", f"set {path}.NAME VALUE"))
    raise configuration_text.unknown_object_error(configuration, words[0])


def _require_single_match(matches: list[etree._Element], path: str, config_object: ConfigObject) -> etree._Element:
    if len(matches) == 1:
        return matches[0]
    why = f"there are {len(matches)}" if matches else "there is none"
    raise Refused(
        error("crm.no-value", f"{path} does not name one value", why, f"crm configure show {quoted(config_object.ident)}")
    )


def modgroup_definition(configuration: Configuration, words: Sequence[str]) -> Definition:
    """Return the group's definition with a member added or removed, for `modgroup`. Raise Refused for unknown names.

    The statement is parsed again, so that all the usual checks for a group apply.
    """
    found = configuration.find(words[0])
    if found is None or found.keyword != "group":
        raise Refused(error("crm.no-group", f"there is no group {words[0]}"))

    members = [child.get("id") or "" for child in found.element.iterchildren("primitive")]
    reference = words[4] if len(words) == 5 else ""
    named = (reference, words[2] if words[1] == "remove" else "")
    absent = next((name for name in named if name and name not in members), "")
    if absent:
        what = f"{absent} is not a member of {words[0]}"
        raise Refused(error("crm.no-member", what, "", f"its members: {', '.join(members)}"))

    if words[1] == "remove":
        members.remove(words[2])
    else:
        members.insert(members.index(reference) + (words[3] == "after") if reference else len(members), words[2])
    return group_definition(configuration, words[0], members)


def group_definition(configuration: Configuration, group: str, members: Sequence[str]) -> Definition:
    """Return the definition of an existing group with other members. Raise Refused if they are not a list of names."""
    found = configuration.find(group)
    assert found is not None
    text = configuration_text.show(configuration, [found], providers=providers)
    first, _, rest = text.partition(" \\\n")
    old = first.split()[2:]
    head = " ".join(["group", group, *map(quoted, members), *old[len([name for name in old if "=" not in name]) :]])
    (definition,) = parse_text(head + (f" \\\n{rest}" if rest else ""), "modgroup", providers)
    return definition
