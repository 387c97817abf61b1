"""Tests of `crm configure conflicts`, which restores or dismisses changes that were overruled in a merge."""

from __future__ import annotations

import json

from standfast.cib.cib_document import Cib, compact_xml
from standfast.cib.cib_effects import ConfigurationAncestry, ConfigurationStateId
from standfast.cib.merge_conflicts import CONFLICTS_OPTION_SET_ID, read_conflict_records
from standfast.cib.merge_documents import MergeSource, merge_source_cibs
from tests.unit.shell.shell_rig import FakeManager, Shell

SERVICE = (
    '<primitive id="web" class="ocf" provider="heartbeat" type="Dummy"><instance_attributes id="web-i">'
    '<nvpair id="web-fake" name="fake" value="VALUE"/></instance_attributes></primitive>'
)


def manager() -> FakeManager:
    """Return a fake manager whose CIB was merged after a partition.

    The two sides set the parameter `fake` of `web` to different values.
    """
    empty = FakeManager().cib.xml().decode()
    before, here, there = (
        Cib.parse(empty.replace("<resources/>", f"<resources>{SERVICE.replace('VALUE', value)}</resources>").encode())
        for value in ("1", "2", "3")
    )
    past, text = ConfigurationAncestry((ConfigurationStateId(1, (0, 5, 0)),)), compact_xml(before.configuration)
    sides = [(here, 2, "test-node-1"), (there, 3, "test-node-2")]
    found = merge_source_cibs(
        [
            MergeSource(cib, past.extended_with_change(ConfigurationStateId(number, (0, 6, 0)), text), node)
            for cib, number, node in sides
        ]
    )
    return FakeManager(found.cib.xml())


def test_conflicts_show_lists_merge_conflicts_with_the_command_to_restore_them() -> None:
    living = manager()
    (conflict,) = read_conflict_records(living.cib.root)
    good, out, err = Shell(living).run("configure", "conflicts", "show")
    assert (good, out) == (True, f"{conflict.id}  web fake: 2 is in force, 3 was set on test-node-2\n")
    assert "crm configure conflicts take ID" in err
    (told,) = json.loads(Shell(living).run("configure", "conflicts", "show", "-o", "json")[1])
    assert (told["id"], told["thing"], told["lost"]) == (conflict.id, "web fake", "3")
    _, out, err = Shell(living).run("configure", "show")
    assert "conflict" not in out
    assert f"web fake: 2 is in force, 3 was set on test-node-2 (crm configure conflicts take {conflict.id} restores" in err
    assert "<diff" not in Shell(living).run("configure", "show", CONFLICTS_OPTION_SET_ID)[1], (
        "a long text, perhaps with a password"
    )


def test_conflicts_take_command_restores_the_value_lost_in_a_merge_and_clears_the_conflict() -> None:
    living = manager()
    own = read_conflict_records(living.cib.root)[0].id
    good, out, err = Shell(living).run("configure", "conflicts", "take", own, "--plan")
    assert not good, "there is no terminal to confirm this"
    assert "When this is restored:" in out
    assert "nothing was changed" in err
    assert 'value="2"' in living.cib.xml().decode()
    assert Shell(living).run("configure", "conflicts", "take", own)[0]
    assert 'value="3"' in living.cib.xml().decode()
    assert "merge-conflicts" not in living.cib.xml().decode()


def test_conflicts_keep_command_keeps_the_current_value_and_clears_the_conflict() -> None:
    living = manager()
    assert Shell(living).run("configure", "conflicts", "keep", read_conflict_records(living.cib.root)[0].id)[0]
    assert 'value="2"' in living.cib.xml().decode()
    assert "there are no conflicts" in Shell(living).run("configure", "conflicts", "show")[2]


def test_unknown_conflict_id_is_refused_with_a_list_of_valid_ids() -> None:
    living = manager()
    good, _, err = Shell(living).run("configure", "conflicts", "take", "ffffff")
    assert not good
    assert f"there is {read_conflict_records(living.cib.root)[0].id}" in err
