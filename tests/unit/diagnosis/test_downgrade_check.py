"""Tests that a downgrade is refused for exactly what the last release lacks, and that the named steps remove it."""

from __future__ import annotations

import re
import shlex

import pytest
from lxml import etree

from standfast.base.roll_record import ROLL_PROPERTY_SET_ID, Roll, RollKind
from standfast.crm_language.statement_parser import parse_text
from standfast.diagnosis.downgrade_check import check_new_features, check_package_versions
from tests.unit.shell.shell_rig import Shell

MARIADB = "primitive db ocf:heartbeat:mysql params binary=/usr/sbin/mariadbd reader_attribute=db-follows replication_user=repl"
BUILT_IN, KEY = "meta replication=built-in", 'meta replication-key="lrm://"'


@pytest.mark.parametrize(
    ("package", "is_refused"),
    [
        ("standfast-engine_0.8.0_all.deb", True),
        ("standfast_0.9.0~dev0+git20261201.ge956a59f_amd64.deb", True),
        ("standfast-0.9.0-1.x86_64.rpm", False),
        ("standfast_0.10.0~dev0+git20270104.g4f480d04_amd64.deb", False),
    ],
)
def test_downgrade_goes_no_further_than_the_last_release(package: str, is_refused: bool) -> None:
    assert [report.what for report in check_package_versions([package])] == [f"{package} is too old"] * is_refused


@pytest.mark.parametrize(
    ("statement", "lacked"),
    [
        (f"{MARIADB} max_slave_lag=1 {BUILT_IN} split-brain=lose-writes", ""),
        (f"{MARIADB} max_slave_lag=1 replication_require_ssl=true replication_master_ssl_ca=/ca {BUILT_IN}", ""),
        (f"{MARIADB} max_slave_lag=60 replication_require_ssl=true", ""),
        ("primitive db ocf:heartbeat:redis meta replication-key=unprotected", ""),
        (f"{MARIADB} max_slave_lag=60 {BUILT_IN}", "the meta attribute replication"),
        (f"{MARIADB} max_slave_lag=1 replication_require_ssl=true {BUILT_IN}", "replication with a server's own certificate"),
        (f"primitive db ocf:heartbeat:redis {KEY}", "the meta attribute replication-key"),
        (f"primitive db ocf:heartbeat:pgsql {KEY}", "the meta attribute replication-key"),
        ("rsc_template files-etc-nginx ocf:standfast:files params path=/etc/nginx", "the script files"),
    ],
)
def test_new_feature_is_named_and_its_steps_remove_it(statement: str, lacked: str) -> None:
    shell = Shell(is_forced=True)
    (definition,) = parse_text(statement)
    for number, element in enumerate(definition.element.iterdescendants()):
        element.set("id", f"part-{number}")
    shell.session.cluster.apply([{"kind": "create", "scope": "resources", "xml": etree.tostring(definition.element).decode()}])
    reports = list(check_new_features(shell.manager.cib.root))
    assert [report.what for report in reports] == [f"0.9.0 lacks {lacked}"] * bool(lacked)
    for report in reports:
        for step in re.findall(r"crm ([^;]+)", report.remedy.replace("PORT", "16379")):
            is_good, _, err = shell.run(*shlex.split(step))
            assert is_good, err
    assert list(check_new_features(shell.manager.cib.root)) == []


def test_mariadb_with_a_replication_key_needs_the_rights_that_the_last_release_uses() -> None:
    cib = etree.fromstring("<cib><configuration><resources/></configuration></cib>")
    cib.find(".//resources").append(parse_text(f"{MARIADB} {KEY}")[0].element)
    (report,) = check_new_features(cib)
    assert "GRANT ALL PRIVILEGES ON *.* for each account of repl" in report.remedy


def test_unfinished_roll_must_end_first() -> None:
    shell = Shell(is_forced=True)
    properties = Roll("r1", RollKind.REBOOT, ("test-node-1",), 1).as_properties()
    assert shell.run("configure", "property", f"{ROLL_PROPERTY_SET_ID}:", *map("=".join, properties.items()))[0]
    assert [report.what for report in check_new_features(shell.manager.cib.root)] == ["0.9.0 lacks crm cluster roll"]
