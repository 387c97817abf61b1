"""Tests for schema validation, its error messages, and its agreement with Pacemaker's own schema files."""

from __future__ import annotations

import random
from pathlib import Path

import pytest
from lxml import etree

from standfast.base.report import Refused
from standfast.cib.cib_document import Cib
from standfast.cib.schema_table import VERSIONS
from standfast.cib.schema_validation import (
    FAULTS_MAX,
    conforms_to_schema,
    describe_element,
    find_matching_schema_version,
    grammar_for_version,
    schema_violations,
    version_from_schema_name,
)
from tests.repeats import repeats
from tests.unit.cib.schema_mutations import everything, spoilt

RNG = Path("/usr/share/pacemaker")
INSTALLED = [version for version in VERSIONS if (RNG / f"pacemaker-{version}.rng").exists()]
FILE = """<cib admin_epoch="0" epoch="1" num_updates="0" validate-with="pacemaker-3.9">
<configuration>
<crm_config/>
<nodes><node id="1" uname="n1"/></nodes>
<resources>
<primitive id="vip" class="ocf" provider="heartbeat" type="IPaddr2">
<operations><op id="vip-m" name="monitor" interval="10s"/></operations>
</primitive>
</resources>
<constraints>
<rsc_location id="loc1" rsc="vip" node="n1" score="100"/>
</constraints>
</configuration>
<status/>
</cib>"""


PRIMITIVE = FILE[FILE.index("<primitive") : FILE.index("</resources>")]


def told(before: str, after: str) -> list[str]:
    assert before in FILE
    with pytest.raises(Refused) as caught:
        Cib.parse(FILE.replace(before, after).encode(), "cib.xml")
    assert caught.value.exit_code == 78
    return [report.as_one_line() for report in caught.value.reports]


@pytest.mark.parametrize("version", VERSIONS)
def test_each_schema_version_loads_and_refers_only_to_elements_that_it_defines(version: str) -> None:
    """Definitions are normally parsed on first use, so this test parses all of them."""
    table = grammar_for_version(version)
    needed = {child for name in table.names() for child in table.definition(name).children().values()}
    assert needed - {*table.names(), "nothing", "status"} == set()
    assert table.definition("nothing").is_complete


@pytest.mark.slow
def test_document_that_uses_every_element_is_valid() -> None:
    assert [version for version in VERSIONS if conforms_to_schema(everything(), version)] == ["3.8", "3.9", "3.10"]
    assert schema_violations(everything(), "3.9") == []


@pytest.mark.parametrize(
    ("before", "after", "words"),
    [
        (' node="n1"', ' nod="n1"', "cib.xml:11: <rsc_location id=loc1>: nod='n1': no such attribute (known here: id"),
        (' score="100"', ' score="many"', "score='many' is not allowed (must be a score: a whole number"),
        (' node="n1"', "", "cib.xml:11: <rsc_location id=loc1>: without node (add node)"),
        (' rsc="vip"', ' rsc="vipp"', "cib.xml:11: <rsc_location id=loc1>: rsc='vipp': no such object (define vipp"),
        (' rsc="vip"', ' rsc="vip" rsc-pattern="v"', "rsc-pattern='v' conflicts with the other attributes"),
        ('class="ocf"', 'class="ofc"', "cib.xml:6: <primitive id=vip>: class='ofc' is not allowed (must be ocf, or one"),
        (' provider="heartbeat"', "", "cib.xml:6: <primitive id=vip>: without provider (add provider)"),
        ('id="vip-m"', 'id="vip"', "cib.xml:7: <op id=vip>: id 'vip' is taken by <primitive> in line 6"),
        ('id="vip-m"', 'id="7"', "cib.xml:7: <op id=7>: id='7' is not allowed (must be an id"),
        ("<crm_config/>", "<crm_config/><crm_config/>", "cib.xml:3: <crm_config>: a second <crm_config>"),
        ("<status/>", "<tags/><status/>", "cib.xml:14: <tags>: is not allowed in <cib> (allowed in"),
        ("<operations>", "<operation/><operations>", "<operation>: is not allowed in <primitive>"),
        (PRIMITIVE, '<group id="vip"/>', "<group id=vip>: without <primitive>"),
        ("pacemaker-3.9", "pacemaker-9.9", "known schema): 'pacemaker-9.9' (known: pacemaker-1.0 to"),
        ('validate-with="pacemaker-3.9"', 'validate-with="pacemaker-3.9" x="1"', "cib.xml:1: <cib>: x='1': no such attribute"),
        ("<status/>", '<status/><configuration/>', "a second <configuration> in <cib>"),
    ],
)  # fmt: skip
def test_schema_violation_message_gives_the_line_the_element_id_and_a_remedy(before: str, after: str, words: str) -> None:
    assert any(words in sentence for sentence in told(before, after)), told(before, after)


def test_validity_depends_on_the_schema_version_as_in_pacemaker() -> None:
    promoted = FILE.replace('interval="10s"', 'interval="10s" role="Promoted"')
    assert [version for version in VERSIONS if conforms_to_schema(etree.fromstring(promoted), version)] == [
        "3.7",
        "3.8",
        "3.9",
        "3.10",
        "4.0",
    ]
    fenced = FILE.replace("</constraints>", "</constraints><fencing-topology/>")
    assert not conforms_to_schema(etree.fromstring(fenced), "1.0")
    assert conforms_to_schema(etree.fromstring(fenced), "1.2")
    assert version_from_schema_name("pacemaker-2.10") == "2.10"
    assert version_from_schema_name("2.10") is None
    assert version_from_schema_name("pacemaker-1.1") is None


def test_cib_without_a_schema_name_is_validated_against_a_matching_schema_version() -> None:
    bare = FILE.replace(' validate-with="pacemaker-3.9"', "")
    Cib.parse(bare.encode())
    assert find_matching_schema_version(etree.fromstring(bare)) == "3.0"
    ancient = bare.replace("</constraints>", "</constraints><acls><acl_user id='u'/></acls>")
    assert find_matching_schema_version(etree.fromstring(ancient)) == "1.2"
    Cib.parse(ancient.encode())


def test_cib_whose_schema_is_set_to_none_is_not_validated() -> None:
    Cib.parse(FILE.replace("pacemaker-3.9", "none").replace("<primitive", "<primus").replace("</primitive", "</primus").encode())


@pytest.mark.slow
def test_validation_reports_a_bounded_number_of_violations_and_never_crashes() -> None:
    chance = random.Random(7)
    for _ in range(60):
        version = chance.choice(VERSIONS)
        root = spoilt(chance, version)
        found = schema_violations(root, chance.choice(VERSIONS))
        assert len(found) <= FAULTS_MAX
        assert all(fault.what and describe_element(fault.element).startswith("<") for fault in found)


@pytest.mark.slow
@pytest.mark.skipif(not INSTALLED, reason="Pacemaker's schemas are not installed")
@pytest.mark.parametrize("version", repeats((version for version in reversed(VERSIONS) if version in INSTALLED), quick=4))
def test_validation_agrees_with_pacemakers_own_schema_files(version: str) -> None:
    original = etree.RelaxNG(etree.parse(str(RNG / f"pacemaker-{version}.rng")))
    chance = random.Random(f"schema {version}")
    accepted = 0
    for _ in range(25):
        # Parse a fresh tree each time, because libxml2 stores the ids that it has seen in the document.
        text = etree.tostring(spoilt(chance, version))
        if b"9" * 26 in text:
            continue  # libxml2 versions differ on very long numbers, and 2.9 refuses them as Standfast does
        root = etree.fromstring(text)
        verdict = original.validate(root)
        assert conforms_to_schema(root, version) == verdict, (text, schema_violations(root, version), original.error_log)
        accepted += verdict
    assert 0 < accepted < 25, "the documents should be of both kinds"
