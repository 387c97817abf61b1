"""Tests for merging configurations that were changed on both sides of a network split."""

from __future__ import annotations

import hashlib
import itertools
import random
from copy import deepcopy
from dataclasses import dataclass, field

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from lxml import etree
from lxml.etree import _Element as Element

from standfast.cib import merge_conflicts
from standfast.cib.apply_change import apply
from standfast.cib.change_format import Change, Origin
from standfast.cib.cib_document import Cib, compact_xml
from standfast.cib.cib_effects import ConfigurationAncestry, ConfigurationStateId
from standfast.cib.merge_documents import RECORDED_CONFLICTS_MAX, MergedCib, MergeSource, merge_source_cibs
from standfast.cib.schema_validation import schema_violation_reports
from tests.repeats import examples

BEFORE, HERE, THERE = ConfigurationStateId(7, (0, 5, 0)), ConfigurationStateId(8, (0, 6, 0)), ConfigurationStateId(9, (0, 6, 0))


@dataclass
class Model:
    """A simplified configuration of services, groups, location constraints and options, convertible to a CIB."""

    services: dict[str, dict[str, str]] = field(default_factory=dict)
    groups: dict[str, list[str]] = field(default_factory=dict)
    places: dict[str, tuple[str, int]] = field(default_factory=dict)
    options: dict[str, str] = field(default_factory=dict)

    def delete(self, name: str) -> None:
        self.services.pop(name)
        for group, members in list(self.groups.items()):
            self.groups[group] = [member for member in members if member != name]
            if not self.groups[group]:
                self.groups.pop(group)
        self.places = {own: place for own, place in self.places.items() if place[0] in (*self.services, *self.groups)}

    def edit(self, chance: random.Random, side: str) -> None:
        """Make one random edit, as an administrator on this side of the split might."""
        free = [name for name in self.services if all(name not in members for members in self.groups.values())]
        new = f"{side}{chance.randrange(100)}"
        match chance.randrange(9):
            case 0:
                self.services.setdefault(new, {"fake": side})
            case 1 | 2 | 3 if self.services:
                name = chance.choice(sorted(self.services))
                self.services[name] = {**self.services[name], chance.choice(("fake", "state")): new}
            case 4 if self.services:
                self.delete(chance.choice(sorted(self.services)))
            case 5 if len(free) > 1:
                self.groups.setdefault(chance.choice((f"g{new}", "group")), chance.sample(free, 2))
            case 6 if self.groups and free:
                self.groups[chance.choice(sorted(self.groups))].insert(0, free[0])
            case 7 if self.services:
                about = chance.choice(sorted((*self.services, *self.groups)))
                self.places[chance.choice((f"l{new}", "place"))] = (about, chance.randrange(100))
            case 8:
                self.options[chance.choice(("cluster-delay", "batch-limit"))] = str(chance.randrange(60))

    def cib(self) -> Cib:
        inside = {member for members in self.groups.values() for member in members}
        groups = "".join(f'<group id="{own}">{"".join(map(self._service, each))}</group>' for own, each in self.groups.items())
        services = "".join(self._service(name) for name in self.services if name not in inside)
        rows = self.places.items()
        places = "".join(f'<rsc_location id="{own}" rsc="{rsc}" node="n1" score="{score}"/>' for own, (rsc, score) in rows)
        pairs = "".join(f'<nvpair id="o-{name}" name="{name}" value="{value}"/>' for name, value in self.options.items())
        options = f'<cluster_property_set id="o">{pairs}</cluster_property_set>' if pairs else ""
        text = (
            f'<cib validate-with="pacemaker-3.9" epoch="6"><configuration><crm_config>{options}</crm_config><nodes/>'
            f"<resources>{groups}{services}</resources><constraints>{places}</constraints></configuration><status/></cib>"
        )
        return Cib.parse(text.encode())

    def _service(self, name: str) -> str:
        pairs = "".join(f'<nvpair id="{name}-{k}" name="{k}" value="{v}"/>' for k, v in self.services[name].items())
        values = f'<instance_attributes id="{name}-i">{pairs}</instance_attributes>'
        return f'<primitive id="{name}" class="ocf" provider="pacemaker" type="Dummy">{values}</primitive>'


def services(**values: str) -> Model:
    return Model({name: {"fake": value} for name, value in values.items()})


def apart(base: Cib, here: Cib, there: Cib) -> list[MergeSource]:
    """Return the merge sources for two CIBs that diverged from `base`. `here` wins any conflict."""
    past, text = ConfigurationAncestry().extended_with_change(BEFORE, b"<configuration/>"), compact_xml(base.configuration)
    return [
        MergeSource(here, past.extended_with_change(HERE, text), "n1"),
        MergeSource(there, past.extended_with_change(THERE, text), "n2"),
    ]


def merged(base: Model, here: Model, there: Model) -> MergedCib:
    return merge_source_cibs(apart(base.cib(), here.cib(), there.cib()))


def things(configuration: Element) -> dict[str, bytes]:
    """Map the id of each primitive, location constraint and cluster option to its XML, regardless of its position."""
    found = [*configuration.iter("primitive", "rsc_location"), *configuration.iterfind("crm_config/*/nvpair")]
    return {each.get("id", ""): compact_xml(each) for each in found if not each.get("id", "").startswith("conflict-")}


def members(cib: Cib, group: str) -> list[str]:
    return [str(each.get("id")) for each in cib.root.findall(f".//group[@id='{group}']/primitive")]


def taken(cib: Cib, number: int) -> Cib:
    """Return a copy of the CIB in which the losing value of conflict `number` has been restored."""
    after = cib.copy()
    apply(
        after,
        Change(
            merge_conflicts.operations_to_restore_losing_value(
                after.root, merge_conflicts.read_conflict_records(after.root)[number]
            ),
            Origin(level=3),
        ),
    )
    return after


def sentences(cib: Cib) -> list[str]:
    return [each.one_line_description() for each in merge_conflicts.read_conflict_records(cib.root)]


# ---- typical edits --------------------------------------------------------------------------------------------------


def test_merge_keeps_independent_changes_of_both_sides() -> None:
    base = services(a="1", b="1")
    there = services(a="1", b="2", d="1")
    there.options["batch-limit"] = "5"
    found = merged(base, services(a="2", b="1", c="1"), there)
    want = services(a="2", b="2", c="1", d="1")
    want.options["batch-limit"] = "5"
    assert things(found.cib.configuration) == things(want.cib().configuration)
    assert found.conflicts == ()


def test_merge_conflict_keeps_the_preferred_value_and_lets_the_other_be_restored() -> None:
    found = merged(services(a="1"), services(a="2"), services(a="3"))
    assert sentences(found.cib) == ["a fake: 2 is in force, 3 was set on n2"]
    assert b'value="2"' in things(found.cib.configuration)["a"]
    after = taken(found.cib, 0)
    assert b'value="3"' in things(after.configuration)["a"]
    assert after.root.find(f".//*[@id='{merge_conflicts.CONFLICTS_OPTION_SET_ID}']") is None


def databases(*states: str, third: str = "", connected_by: int = 0) -> Cib:
    """Return a CIB with the data status that the PostgreSQL agent has set for each node.

    `third` is the status of a remote node, whose connection runs on the member with the id `connected_by`.
    """
    rows = "".join(
        f'<node id="{name}" uname="{name}"><instance_attributes id="nodes-{name}">'
        f'<nvpair id="nodes-{name}-s" name="db-data-status" value="{state}"/></instance_attributes></node>'
        for name, state in zip(("n1", "n2", "far"), (*states, third), strict=False)
        if state
    )
    text = compact_xml(services(db="1").cib().root).replace(b"<nodes/>", f"<nodes>{rows}</nodes>".encode())
    cib = Cib.parse(text)
    for member in (1, 2):
        operation = "start" if member == connected_by else "stop"
        history = f'<lrm_resource id="far"><lrm_rsc_op id="far_last_0" operation="{operation}" rc-code="0"/></lrm_resource>'
        lrm = f"<lrm><lrm_resources>{history}</lrm_resources></lrm>"
        cib.status.append(etree.fromstring(f'<node_state id="{member}" uname="n{member}" crmd="online">{lrm}</node_state>'))
    cib.status.append(etree.fromstring('<node_state id="far" uname="far" remote_node="true"/>'))
    return cib


@pytest.mark.parametrize("order", [1, -1])
def test_merge_takes_the_attributes_of_each_node_from_the_partition_it_was_in(order: int) -> None:
    """The PostgreSQL agent marks every lost host as outdated. If both marks were kept, neither host could be promoted."""
    past = ConfigurationAncestry().extended_with_change(BEFORE, b"<configuration/>")
    text = compact_xml(databases("LATEST", "SYNC", third="SYNC").configuration)
    sides = [
        MergeSource(databases("LATEST", "DISCONNECT", third="DISCONNECT"), past.extended_with_change(HERE, text), "n1"),
        MergeSource(
            databases("DISCONNECT", "LATEST", third="ASYNC", connected_by=2), past.extended_with_change(THERE, text), "n2"
        ),
    ]
    found = merge_source_cibs(sides[::order])
    values = [pair.get("value") for pair in found.cib.root.iterfind("configuration/nodes//nvpair")]
    assert (values, found.conflicts) == (["DISCONNECT", "LATEST", "ASYNC"], ())


def test_dismissing_a_merge_conflict_deletes_only_its_record() -> None:
    found = merged(services(a="1", b="1"), services(a="2", b="2"), services(a="3", b="3"))
    assert len(sentences(found.cib)) == 2
    for left in (1, 0):
        own = merge_conflicts.read_conflict_records(found.cib.root)[0].id
        apply(found.cib, Change((merge_conflicts.operation_to_delete_conflict(found.cib.root, own),), Origin(level=3)))
        assert len(sentences(found.cib)) == left


def test_object_deleted_on_one_side_and_changed_on_the_other_is_kept() -> None:
    for here, there, node in ((services(), services(a="2"), "n1"), (services(a="2"), services(), "n2")):
        found = merged(services(a="1"), here, there)
        assert b'value="2"' in things(found.cib.configuration)["a"]
        assert sentences(found.cib) == [f"a is in force, and was deleted on {node}"]
        assert things(taken(found.cib, 0).configuration) == {}


def test_parameter_deleted_on_one_side_and_changed_on_the_other_is_kept() -> None:
    changed, without = services(a="2"), Model({"a": {}})
    for here, there in ((changed, without), (without, changed)):
        found = merged(services(a="1"), here, there)
        assert things(found.cib.configuration) == things(changed.cib().configuration)
        assert things(taken(found.cib, 0).configuration) == things(without.cib().configuration)


def test_object_deleted_on_one_side_and_newly_referenced_on_the_other_is_kept() -> None:
    there = services(a="1", b="1")
    there.places["l"] = ("b", 5)
    found = merged(services(a="1", b="1"), services(a="1"), there)
    assert sorted(things(found.cib.configuration)) == ["a", "b", "l"]
    assert sorted(things(taken(found.cib, 0).configuration)) == ["a"], "the constraint has nothing to refer to then"


def test_merge_applies_group_member_additions_and_removals_of_both_sides() -> None:
    base, here, there = (services(a="1", b="1", c="1", d="1") for _ in range(3))
    base.groups["g"], here.groups["g"], there.groups["g"] = ["a", "b"], ["a", "b", "c"], ["b", "d"]
    found = merged(base, here, there)
    assert members(found.cib, "g") == ["b", "c", "d"]
    assert found.conflicts == ()


def test_merge_keeps_both_changes_if_one_side_groups_a_resource_and_the_other_edits_it() -> None:
    here = services(a="1", b="1")
    here.groups["g"] = ["a", "b"]
    found = merged(services(a="1", b="1"), here, services(a="1", b="2"))
    assert members(found.cib, "g") == ["a", "b"]
    assert b'value="2"' in things(found.cib.configuration)["b"]


def test_group_reordered_on_both_sides_keeps_the_order_of_the_preferred_cib() -> None:
    base, here, there = (services(a="1", b="1", c="1") for _ in range(3))
    base.groups["g"], here.groups["g"], there.groups["g"] = ["a", "b", "c"], ["b", "a", "c"], ["c", "b", "a"]
    found = merged(base, here, there)
    assert members(found.cib, "g") == ["b", "a", "c"]
    assert len(found.conflicts) == 1
    assert members(taken(found.cib, 0), "g") == ["c", "b", "a"]


def test_resource_put_in_a_different_group_on_each_side_stays_in_the_preferred_one() -> None:
    base, here, there = (services(a="1", b="1", c="1") for _ in range(3))
    here.groups["g"], there.groups["h"] = ["a", "b"], ["b", "c"]
    found = merged(base, here, there)
    assert (members(found.cib, "g"), members(found.cib, "h")) == (["a", "b"], ["c"])
    after = taken(found.cib, 0)
    assert (members(after, "g"), members(after, "h")) == (["a"], ["b", "c"])


def test_merge_reports_a_conflict_if_both_sides_add_different_object_types_with_one_id() -> None:
    here, there = services(a="1"), services(a="1", x="1")
    here.places["x"] = ("a", 5)
    found = merged(services(a="1"), here, there)
    assert not schema_violation_reports(found.cib.root)
    assert found.cib.root.find(".//rsc_location[@id='x']") is not None
    assert taken(found.cib, 0).root.find(".//primitive[@id='x']") is not None


STANDBY = '<instance_attributes id="s{0}"><nvpair id="s{0}-s" name="standby" value="on"/></instance_attributes>'
BAN = '<rsc_location id="cli-ban-a-on-n{0}" rsc="a" role="Started" node="n{0}" score="-INFINITY"/>'


def closed(*, standby: int = 0, banned: int = 0) -> Cib:
    """Return a two-node CIB in which node `standby` is in standby and node `banned` is banned for service `a`."""
    nodes = "".join(f'<node id="{n}" uname="n{n}">{STANDBY.format(n) if n == standby else ""}</node>' for n in (1, 2))
    service = '<primitive id="a" class="ocf" provider="heartbeat" type="Dummy"/>'
    sections = f"<crm_config/><nodes>{nodes}</nodes><resources>{service}</resources>"
    bans = f"<constraints>{BAN.format(banned) if banned else ''}</constraints>"
    return Cib.parse(
        f'<cib epoch="5" num_updates="0" admin_epoch="0" validate-with="pacemaker-3.9">'
        f"<configuration>{sections}{bans}</configuration><status/></cib>".encode()
    )


@pytest.mark.parametrize(
    ("here", "there", "told"),
    [
        (closed(standby=2), closed(standby=1), "n1 standby: off is in force, on was set on n2"),
        (closed(banned=2), closed(banned=1), "cli-ban-a-on-n1"),
        (closed(standby=2), closed(banned=1), "cli-ban-a-on-n1"),
    ],
    ids=["standby", "ban", "both"],
)
def test_merge_keeps_one_host_usable_if_two_partitions_banned_each_other(here: Cib, there: Cib, told: str) -> None:
    found = merge_source_cibs(apart(closed(), here, there))
    (sentence,) = sentences(found.cib)
    assert told in sentence
    assert _same_places(found.cib, here)
    assert _same_places(taken(found.cib, 0), there)


@pytest.mark.parametrize(
    ("wish", "stands"),
    [(closed(standby=1), False), (closed(banned=1), False), (closed(standby=2), True), (closed(banned=2), True)],
    ids=["standby", "ban", "own-standby", "own-ban"],
)
def test_merge_keeps_a_ban_from_the_minority_partition_only_if_it_bans_a_minority_host(wish: Cib, *, stands: bool) -> None:
    unchanged = ConfigurationAncestry((BEFORE,))
    found = merge_source_cibs(
        [
            MergeSource(closed(), unchanged, "n1"),
            MergeSource(wish, ConfigurationAncestry((BEFORE, THERE)), "n2", frozenset(["n1"])),
        ]
    )
    assert _same_places(found.cib, wish if stands else closed())
    assert len(found.conflicts) == (not stands)
    assert stands or _same_places(taken(found.cib, 0), wish)


def _same_places(one: Cib, other: Cib) -> bool:
    on = "//nvpair[@name='standby' and @value='on']/@id | //rsc_location/@id"
    return bool(one.configuration.xpath(on) == other.configuration.xpath(on))


def test_conflict_message_does_not_reveal_secret_values() -> None:
    base, here, there = services(a="1"), services(a="1"), services(a="1")
    for model, word in ((base, "old"), (here, "mine"), (there, "theirs")):
        model.services["a"]["password"] = word
    found = merged(base, here, there)
    assert sentences(found.cib) == ["a password: one change is in force, another was set on n2"]


@pytest.mark.slow
def test_conflicts_beyond_the_limit_are_combined_into_one_record() -> None:
    names = [f"s{n}" for n in range(RECORDED_CONFLICTS_MAX + 5)]
    base, here, there = (services(**dict.fromkeys(names, value)) for value in "123")
    found = merged(base, here, there)
    assert len(merge_conflicts.read_conflict_records(found.cib.root)) == RECORDED_CONFLICTS_MAX
    after = taken(found.cib, RECORDED_CONFLICTS_MAX - 1)
    assert b'value="3"' in things(after.configuration)[names[-1]]
    assert b'value="2"' in things(after.configuration)[names[0]]


def test_merge_without_a_common_ancestor_keeps_only_the_preferred_cib() -> None:
    found = merge_source_cibs(
        [
            MergeSource(services(a="1").cib(), ConfigurationAncestry((HERE,)), "n1"),
            MergeSource(services(b="1").cib(), ConfigurationAncestry((THERE,)), "n2"),
        ]
    )
    assert list(things(found.cib.configuration)) == ["a"]
    assert (found.is_merged, found.past.states) == (False, (HERE,))


# ---- random edits ---------------------------------------------------------------------------------------------------


def edited(model: Model, chance: random.Random, side: str) -> Model:
    twin = deepcopy(model)
    for _ in range(chance.randrange(1, 7)):
        twin.edit(chance, side)
    return twin


@pytest.mark.slow
def test_merge_is_byte_identical_to_that_of_the_last_release() -> None:
    """Each member merges independently, so releases must agree. The expected digest was computed with release 0.9.0."""
    places = [closed(standby=standby, banned=banned) for standby in range(3) for banned in range(3)]
    cases = [(closed(), here, there) for here, there in itertools.product(places, places)]
    for chance in map(random.Random, range(200)):
        base = edited(services(a="1", b="1", c="1", d="1"), chance, "z")
        cases.append((base.cib(), edited(base, chance, "x").cib(), edited(base, chance, "y").cib()))
    digest = hashlib.sha256(b"".join(merge_source_cibs(apart(*case)).cib.to_compact_xml() for case in cases))
    assert digest.hexdigest()[:16] == "3662276a2b6a0bf5"


def check_any(seed: int) -> None:
    chance = random.Random(seed)
    base = edited(services(a="1", b="1", c="1", d="1"), chance, "z")
    here, there = edited(base, chance, "x"), edited(base, chance, "y")
    found = merged(base, here, there)
    assert not schema_violation_reports(found.cib.root)
    assert found.cib.to_compact_xml() == merged(base, here, there).cib.to_compact_xml(), "not the same on all nodes"

    before, ours, theirs, result = (things(each.configuration) for each in (base.cib(), here.cib(), there.cib(), found.cib))
    told = " ".join([*sentences(found.cib), *(conflict.patch for conflict in found.conflicts)])
    for name in {**before, **ours, **theirs}:
        changes = [side.get(name) for side in (ours, theirs) if side.get(name) != before.get(name)]
        if len(changes) == 1 and result.get(name) != changes[0]:
            assert name in told, f"{name} is lost without a word"
    for number, conflict in enumerate(found.conflicts):
        assert conflict.patch, conflict
        after = taken(found.cib, number)
        assert not schema_violation_reports(after.root)
        assert (
            len(merge_conflicts.read_conflict_records(after.root))
            == len(merge_conflicts.read_conflict_records(found.cib.root)) - 1
        )


@pytest.mark.slow
@settings(max_examples=examples(150), deadline=None)
@given(st.integers(0, 2**32))
def test_merge_of_random_changes_is_valid_and_reports_every_lost_change(seed: int) -> None:
    check_any(seed)


@pytest.mark.slow
@pytest.mark.parametrize("count", [1, 5])
def test_merge_with_an_unchanged_side_yields_the_other_side(count: int) -> None:
    for seed in range(count * 10):
        chance = random.Random(seed)
        base = edited(services(a="1", b="1", c="1"), chance, "z")
        here = edited(base, chance, "x")
        for found in (merged(base, here, base), merged(base, base, here)):
            assert things(found.cib.configuration) == things(here.cib().configuration)
            assert found.conflicts == ()
