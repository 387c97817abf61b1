"""Tests that a user can change everything that the ACLs let them write, and nothing else."""

from __future__ import annotations

import copy
import random
from pathlib import Path
from unittest.mock import Mock

import pytest
from lxml import etree

from standfast.base.releases import NEWEST_PROTOCOL_LEVEL
from standfast.base.report import Refused
from standfast.cib.access_control_lists import Caller, access_levels_of_caller, check_write_access, copy_of_readable_elements
from standfast.cib.apply_change import apply
from standfast.cib.change_format import Change, Operation, OpKind, Origin
from standfast.cib.cib_document import LAST_CHANGE_ATTRIBUTES, VERSION_COUNTERS, Cib
from standfast.cib.restricted_change import permitted_operations
from standfast.shell import running_cluster
from standfast.shell.crm_command import main as crm

ANNA = Caller("anna")
ORIGIN = Origin("anna", "test", "n1", 1_800_000_000, NEWEST_PROTOCOL_LEVEL)
DUMMY = 'class="ocf" provider="pacemaker" type="Dummy"'
CIB = f"""
<cib validate-with="pacemaker-3.9" crm_feature_set="3.16.1" admin_epoch="1" epoch="5" num_updates="2" have-quorum="1" dc-uuid="1">
<configuration>
  <crm_config><cluster_property_set id="cib-bootstrap-options">
    <nvpair id="acl" name="enable-acl" value="true"/><nvpair id="fencing" name="stonith-enabled" value="false"/>
  </cluster_property_set></crm_config>
  <nodes><node id="1" uname="alfa"/><node id="2" uname="bravo"/></nodes>
  <resources>
    <primitive id="vip" {DUMMY}>
      <meta_attributes id="vip-meta_attributes"><nvpair id="vip-role" name="target-role" value="Started"/></meta_attributes>
    </primitive>
    <group id="g">
      <primitive id="disk" {DUMMY}/>
      <primitive id="db" {DUMMY}>
        <instance_attributes id="db-instance_attributes">
          <nvpair id="db-password" name="passwd" value="hush"/><nvpair id="db-fake" name="fake" value="1"/>
        </instance_attributes>
        <operations><op id="db-monitor-10s" name="monitor" interval="10s" timeout="20s"/></operations>
      </primitive>
    </group>
  </resources>
  <constraints>
    <rsc_location id="never" score="-INFINITY" node="alfa">
      <resource_set id="never-0"><resource_ref id="disk"/><resource_ref id="db"/></resource_set>
    </rsc_location>
    <rsc_location id="home" rsc="vip" score="10" node="bravo"/>
  </constraints>
  <tags><tag id="data"><obj_ref id="disk"/><obj_ref id="db"/></tag></tags>
  <acls><acl_role id="role">PERMISSIONS</acl_role><acl_target id="anna"><role id="role"/></acl_target></acls>
</configuration>
<status><node_state id="1" uname="alfa" in_ccm="true" crmd="online" join="member" expected="member">
  <transient_attributes id="1"><instance_attributes id="status-1">
    <nvpair id="status-1-load" name="load" value="3"/>
  </instance_attributes></transient_attributes>
</node_state></status></cib>
"""
READ_ALL = ("read", "/cib")
HIDE_PASSWORD = ("deny", "//nvpair[@name='passwd']")
TARGETS = (
    "/cib", "/cib/status", "//resources", "//constraints", "//tags", "//group", "//meta_attributes", "//instance_attributes",
    "//operations", "//resource_set", "//*[@id='db']", "//*[@id='vip']", "//*[@id='home']", "//*[@id='db-password']",
    "//*[@id='db-fake']", "//*[@id='vip-role']", "//nvpair", "//resource_ref", "//node",
)  # fmt: skip
NEW_CHILDREN = {
    "resource_set": ['<resource_ref id="vip"/>'],
    "tag": ['<obj_ref id="vip"/>'],
    "group": [f'<primitive id="new" {DUMMY}/>'],
    "resources": [f'<primitive id="new" {DUMMY}/>'],
    "constraints": ['<rsc_location id="new" rsc="g" score="1" node="alfa"/>'],
    "primitive": ['<utilization id="new"/>', '<utilization id="new"><nvpair id="cpu" name="cpu" value="1"/></utilization>'],
    "meta_attributes": ['<nvpair id="new" name="priority" value="1"/>'],
    "instance_attributes": ['<nvpair id="new" name="other" value="1"/>'],
}


def cib_with(*permissions: tuple[str, str]) -> Cib:
    rules = "".join(f'<acl_permission id="p{n}" kind="{kind}" xpath="{path}"/>' for n, (kind, path) in enumerate(permissions))
    return Cib.parse(CIB.replace("PERMISSIONS", rules).encode())


def changed(cib: Cib, *operations: Operation) -> Cib:
    """Return a copy of the CIB with the operations applied as user anna, subject to the ACLs."""
    after = cib.copy()
    apply(after, Change(permitted_operations(cib, Change(operations, ORIGIN), ANNA), ORIGIN))
    return after


def text(element: etree._Element) -> str:
    return etree.tostring(element, encoding="unicode")


def path_of(element: etree._Element) -> tuple:
    return tuple((each.tag, each.get("id")) for each in reversed([element, *element.iterancestors()]))


def by_path(root: etree._Element) -> dict[tuple, etree._Element]:
    return {path_of(element): element for element in root.iter()}


def content(root: etree._Element) -> dict[tuple, tuple]:
    """Map each element's path to its attributes and the ids of its children. Leave out what the cluster writes."""
    automatic = (*VERSION_COUNTERS, *LAST_CHANGE_ATTRIBUTES)
    return {
        path: ({name: value for name, value in element.items() if name not in automatic}, [path_of(c)[-1] for c in element])
        for path, element in by_path(root).items()
    }


def random_cib(chance: random.Random) -> Cib:
    first = chance.choice([READ_ALL, READ_ALL, ("write", "/cib"), ("read", "//resources")])
    more = [(chance.choice(["write", "write", "read", "deny"]), chance.choice(TARGETS)) for _ in range(chance.randrange(4))]
    return cib_with(first, *more)


def edit_randomly(chance: random.Random, element: etree._Element) -> None:
    kind = chance.choice(["set", "delete", "create", "reverse"])
    names = [name for name in ("value", "score", "timeout", "have-quorum") if element.get(name)]
    if kind == "set" and names:
        element.set(names[0], "0")
    elif kind == "delete" and element.getparent() is not None:
        element.getparent().remove(element)
    elif kind == "create" and element.tag in NEW_CHILDREN:
        element.append(etree.fromstring(chance.choice(NEW_CHILDREN[element.tag])))
    elif kind == "reverse" and len({child.tag for child in element}) == 1:
        element[:] = reversed(element)


def replacement(root: etree._Element) -> list[Operation]:
    status = [Operation(OpKind.REPLACE, scope="status", xml=text(part)) for part in root.findall("status")]
    return [Operation(OpKind.REPLACE, xml=text(root)), *status]


def needs_write(before: Cib, after: Cib) -> list[tuple[tuple, str]]:
    """Return anna's access to each element that differs. Ignore a container that is added or removed along with its children."""
    old, new = content(before.root), content(after.root)
    old_access = {path_of(element): kind for element, kind in access_levels_of_caller(before.root, ANNA).items()}
    new_access = {path_of(element): kind for element, kind in access_levels_of_caller(after.root, ANNA).items()}
    found = []
    for path in old.keys() ^ new.keys():
        _, children = old.get(path) or new[path]
        is_set = path[-1][0] in ("meta_attributes", "instance_attributes", "utilization", "operations", "tags")
        if not (children and (is_set or path[-1][0] == "transient_attributes")):
            found.append((path, old_access.get(path) or new_access[path]))
    for path in old.keys() & new.keys():
        common = set(old[path][1]) & set(new[path][1])
        if old[path][0] != new[path][0] or [c for c in old[path][1] if c in common] != [c for c in new[path][1] if c in common]:
            found.append((path, old_access[path]))
    return found


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(3))
def test_accepted_random_edits_change_only_elements_that_the_user_may_write(seed: int) -> None:
    chance = random.Random(seed)
    accepted = denied = 0
    for _ in range(120):
        cib = random_cib(chance)
        draft = chance.choice([copy.deepcopy(cib.root), copy_of_readable_elements(cib.root, ANNA)])
        if draft is None:
            continue
        for _ in range(chance.randrange(1, 8)):
            edit_randomly(chance, chance.choice([e for e in draft.iter() if not e.xpath("ancestor-or-self::acls")]))
        try:
            after = changed(cib, *replacement(draft))
        except Refused as refusal:
            denied += refusal.exit_code == 4
            continue
        differences = needs_write(cib, after)
        assert [path for path, access in differences if access != "write"] == []
        assert differences or after.to_compact_xml() == cib.to_compact_xml()
        accepted += bool(differences)
    assert min(accepted, denied) >= 5


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(2))
def test_edits_of_writable_elements_are_accepted_and_leave_hidden_elements_intact(seed: int) -> None:
    chance = random.Random(seed)
    made = 0
    for number in range(150):
        cib = random_cib(chance)
        access = access_levels_of_caller(cib.root, ANNA)
        writable = [e for e in cib.configuration.iter() if {access[part] for part in e.iter()} == {"write"}]
        writable = [e for e in writable if e.get("id") and not e.xpath("ancestor-or-self::acls | ancestor::crm_config")]
        if not writable:
            continue
        path = path_of(chance.choice(writable))
        expected, draft = copy.deepcopy(cib.root), copy_of_readable_elements(cib.root, ANNA)
        for root in (expected, draft):
            edit_randomly(random.Random(number), by_path(root)[path])
        try:
            expected = Cib.parse(etree.tostring(expected))
        except Refused:
            continue
        if {access for _, access in needs_write(cib, expected)} == {"write"}:
            assert content(changed(cib, *replacement(draft)).root) == content(expected.root), path
            made += 1
    assert made >= 10


@pytest.mark.parametrize(
    "operation",
    [
        Operation(OpKind.CREATE, xpath="//resource_set", xml='<resource_ref id="vip"/>'),
        Operation(OpKind.CREATE, xpath="//tag", xml='<obj_ref id="vip"/>'),
        Operation(OpKind.CREATE, xpath="//primitive", xml='<utilization id="empty"/>'),
        Operation(OpKind.DELETE, xpath="//*[@id='home']"),
        Operation(OpKind.DELETE, xpath="/cib/status/node_state"),
        Operation(OpKind.REPLACE, xpath="//tag", xml='<tag id="data"><obj_ref id="db"/><obj_ref id="disk"/></tag>'),
        Operation(OpKind.MODIFY, xml='<cib have-quorum="0"/>'),
        Operation(OpKind.MODIFY, xml='<cib admin_epoch="9"/>'),
        Operation(OpKind.MODIFY, xml='<cib crm_feature_set="99.0.0"/>'),
        Operation(OpKind.BUMP),
        Operation(OpKind.ERASE),
    ],
    ids=lambda operation: f"{operation.kind}-{operation.xpath}{operation.xml[:20]}",
)
def test_read_only_user_is_denied_every_kind_of_change(operation: Operation) -> None:
    with pytest.raises(Refused, match="Permission denied"):
        changed(cib_with(READ_ALL), operation)


@pytest.mark.parametrize("xpath", ["//*[@id='db-password']", "//*[@id='db-instance_attributes']", "//primitive[@id='db']"])
def test_hidden_element_cannot_be_deleted_directly_or_with_an_ancestor(xpath: str) -> None:
    with pytest.raises(Refused, match="Permission denied"):
        changed(cib_with(("write", "/cib"), HIDE_PASSWORD), Operation(OpKind.DELETE, xpath=xpath))


def test_user_cannot_rename_a_writable_attribute_to_a_name_that_the_acls_protect() -> None:
    cib = cib_with(READ_ALL, ("write", "//nvpair[@name='target-role']"))
    with pytest.raises(Refused, match="Permission denied"):
        changed(cib, Operation(OpKind.MODIFY, scope="resources", xml='<nvpair id="vip-role" name="is-managed" value="false"/>'))


def test_right_and_wrong_guesses_of_a_hidden_value_get_the_same_answer() -> None:
    cib = cib_with(("write", "/cib"), HIDE_PASSWORD)

    def answers(guess: str) -> list[str]:
        found = []
        for operation in (
            Operation(OpKind.DELETE, xpath=f"//nvpair[@value='{guess}']/../nvpair[@name='fake']"),
            Operation(OpKind.MODIFY, scope="resources", xml=f'<nvpair id="db-password" value="{guess}"/>'),
        ):
            try:
                found.append(changed(cib, operation).digest())
            except Refused as refusal:
                found.append(str(refusal))
        return found

    assert answers("hush") == answers("wrong")


def test_delete_spares_an_element_that_its_xpath_matches_only_after_the_acl_check() -> None:
    cib = cib_with(READ_ALL)
    late = Operation(OpKind.DELETE, xpath="/cib[@num_updates='3']/configuration/constraints/rsc_location")
    operations = permitted_operations(cib, Change((late,), ORIGIN), ANNA)
    apply(cib, Change((Operation(OpKind.DELETE, xpath="//transient_attributes"),), ORIGIN))
    assert cib.root.get("num_updates") == "3"
    assert not apply(cib, Change(operations, ORIGIN)).changed


def test_user_with_write_access_to_the_whole_cib_can_raise_its_epoch() -> None:
    cib = cib_with(("write", "/cib"))
    assert changed(cib, Operation(OpKind.BUMP)).version.epoch == 6
    assert changed(cib, Operation(OpKind.MODIFY, xml='<cib admin_epoch="9"/>')).version.admin_epoch == 9


# ---- crm --------------------------------------------------------------------------------------------------------------------

OWN_DB = (("write", "//primitive[@id='db']"), HIDE_PASSWORD)
OPERATOR = (HIDE_PASSWORD, ("write", "//nvpair[@name='target-role']"), ("write", "//rsc_location[@rsc='vip']"))


@pytest.mark.parametrize(
    ("permissions", "command", "result"),
    [
        ((READ_ALL, *OWN_DB), "resource stop db", "//primitive[@id='db']//nvpair[@value='Stopped']"),
        ((READ_ALL, *OWN_DB), "resource param db set fake 2", "//nvpair[@id='db-fake'][@value='2']"),
        ((READ_ALL, *OWN_DB), "resource param db delete fake", "//primitive[@id='db'][not(.//nvpair[@name='fake'])]"),
        ((READ_ALL, *OWN_DB), "configure set db.monitor.timeout 30s", "//op[@timeout='30s']"),
        ((READ_ALL, *OWN_DB), "configure filter sed\0s/fake=1/fake=3/ db", "//nvpair[@name='fake'][@value='3']"),
        (OWN_DB, "resource stop db", "//primitive[@id='db']//nvpair[@value='Stopped']"),
        (OWN_DB, "configure set db.fake 4", "//nvpair[@id='db-fake'][@value='4']"),
        ((READ_ALL, *OPERATOR), "resource stop g", "//group/meta_attributes/nvpair[@value='Stopped']"),
        ((READ_ALL, *OPERATOR), "resource meta vip delete target-role", "//primitive[@id='vip'][not(.//nvpair)]"),
        ((READ_ALL, *OPERATOR), "resource ban vip alfa", "//rsc_location[@rsc='vip'][@node='alfa']"),
        (
            (READ_ALL, *OPERATOR),
            "configure filter sed\0s/Started/Stopped/ vip",
            "//primitive[@id='vip']//nvpair[@value='Stopped']",
        ),
        (
            (READ_ALL, HIDE_PASSWORD, ("write", "//op")),
            "configure filter sed\0s/timeout=20s/timeout=30s/ db",
            "//op[@timeout='30s']",
        ),
        (OPERATOR, "resource stop vip", "//nvpair[@id='vip-role'][@value='Stopped']"),
        ((READ_ALL, HIDE_PASSWORD, ("write", "//nodes")), "node standby bravo", "//node[@id='2']//nvpair[@name='standby']"),
        ((("write", "/cib"), HIDE_PASSWORD), "configure modgroup g add vip", "//group/primitive[3][@id='vip']"),
    ],
)
def test_crm_applies_a_permitted_change_for_a_user_who_cannot_read_the_whole_cib(
    permissions: tuple, command: str, result: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = tmp_path / "cib.xml"
    file.write_bytes(cib_with(*permissions).xml())
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("CIB_file", str(file))
    monkeypatch.setenv("CIB_user", "anna")
    assert "hush" not in running_cluster.RunningCluster().call("cib.query")["xml"]
    checked = Mock(wraps=permitted_operations)
    monkeypatch.setattr("standfast.cib.restricted_change.permitted_operations", checked)
    assert crm([word.replace("\0", " ") for word in command.split(" ")]) == 0
    root = etree.parse(file).getroot()
    assert root.xpath(result)
    assert root.xpath("//primitive[@id='db'][@type='Dummy']//nvpair[@name='passwd'][@value='hush']")
    assert {call.args[1].origin.user for call in checked.call_args_list} == {"anna"}


def test_unreadable_ancestor_of_a_readable_element_shows_only_its_id() -> None:
    visible = copy_of_readable_elements(cib_with(("read", "//*[@id='db-fake']")).root, ANNA)

    assert visible.find(".//primitive").attrib == {"id": "db"}
    assert [pair.attrib for pair in visible.iter("nvpair")] == [{"id": "db-fake", "name": "fake", "value": "1"}]


def test_acl_permission_defined_directly_on_a_user_applies_like_one_from_a_role() -> None:
    root = copy.deepcopy(cib_with(READ_ALL).root)
    etree.SubElement(root.find(".//acl_target"), "acl_permission", id="own", kind="deny", xpath="//nvpair[@name='passwd']")

    assert access_levels_of_caller(root, ANNA)[root.find(".//nvpair[@id='db-password']")] == "deny"


def test_user_without_any_permission_is_refused_even_a_write_that_changes_nothing() -> None:
    cib = cib_with(READ_ALL)
    check_write_access(cib, cib.copy(), ANNA)

    with pytest.raises(Refused, match="Permission denied"):
        check_write_access(cib, cib.copy(), Caller("stranger"))


def test_reader_cannot_give_itself_a_role_by_elements_that_have_only_an_id() -> None:
    cib = cib_with(READ_ALL)
    role = cib.root.xpath("string(//acl_role/@id)")
    with pytest.raises(Refused, match="Permission denied"):
        changed(cib, Operation(OpKind.CREATE, scope="acls", xml=f'<acl_target id="bob"><role id="{role}"/></acl_target>'))
