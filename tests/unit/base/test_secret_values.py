"""Tests that plant a marked secret in each form and place in the configuration, and search all derived output for it."""

from __future__ import annotations

import re

import msgspec
import pytest
from lxml import etree

from standfast.api.monitoring_view import filter_reply_for_monitoring
from standfast.base import exit_reasons
from standfast.base.secret_values import masked_node_attribute, masked_text, masked_value, secret_values_in
from standfast.cib.merge_conflicts import ConflictRecord
from standfast.history.history_entries import Entry, removed_object_ids, summarize_cib_change
from standfast.tools.pacemaker.report_masking import ReportSecretMasker
from standfast.tools.xml_output import write_xml_file

SETTINGS = [
    *(
        (name, "MARK a'b\"c MARK")
        for name in ("passwd", "db_PASSWORD", "token", "snmp_priv_passwd", "api_key", "community", "db_pwd")
    ),
    ("dsn", "postgres://app:MARK@127.0.0.1/db"),
    ("dsn", "redis://:MARK/'@MARK@127.0.0.1:6379"),
    ("dsn", "host=db password='MARK MARK' user=app"),
    ("url", "https://example.com/health?a=1&key=MARK&access_token=MARK"),
    ("check", "mysqladmin -uroot -pMARK ping"),
    ("check", 'PGPASSWORD="MARK \\" MARK" psql'),
    ("check", "redis-cli -h x -a MARK ping"),
    ("check", "curl -u me:MARK -H 'Authorization: Bearer MARK' http://127.0.0.1/"),
    ("options", "--user me --password MARK"),
]
PLACES = [
    '<primitive id="r" class="ocf" type="T"><instance_attributes id="s">{}</instance_attributes></primitive>',
    '<primitive id="r"><operations><op id="o" name="monitor"><instance_attributes id="s">{}</instance_attributes></op></operations></primitive>',  # noqa: E501
    '<group id="r"><meta_attributes id="s">{}</meta_attributes></group>',
    '<node id="r" uname="n"><instance_attributes id="s">{}</instance_attributes></node>',
    '<cluster_property_set id="r">{}</cluster_property_set>',
    '<alert id="r" path="/a"><recipient id="t" value="https://u:MARK@h/MARK?MARK"><instance_attributes id="s">{}</instance_attributes></recipient></alert>',  # noqa: E501
]


@pytest.mark.parametrize(("name", "value"), SETTINGS)
def test_secret_in_a_cib_is_masked_in_change_summaries_and_reports(name, value):
    pair = etree.tostring(etree.Element("nvpair", id="p", name=name, value=value)).decode()
    outputs = [ConflictRecord("1", f"r {name}", value, value + "x", "n", "").one_line_description()]
    for xml in (place.format(pair) for place in PLACES):
        empty = etree.fromstring("<cib><configuration/></cib>")
        before = etree.fromstring(f"<cib><configuration>{xml}</configuration></cib>")
        outputs += summarize_cib_change([{"kind": "create", "xml": xml}], empty)
        outputs += summarize_cib_change(
            [{"kind": "replace", "scope": "resources", "xml": re.sub('value="[^"]*"', 'value="new"', xml)}], before
        )
        masking = ReportSecretMasker(re.compile("(?!)"), ())
        masking.remember_secrets(xml)
        outputs += [masking.mask(xml), masking.mask(f"ERROR: cannot use {value}")]
        etree.fromstring(masking.mask(xml))
    assert [output for output in outputs if "MARK" in output] == []
    assert sum(name in output for output in outputs) > len(PLACES)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("password", "lrm://"),
        ("password_file", "/etc/db.pw"),
        ("passive", "yes"),
        ("check", "curl http://127.0.0.1:8080/a@b?x=1"),
        ("options", "-pidfile /run/x.pid -p 5432"),
        ("recipient", "ops@example.com"),
    ],
)
def test_ordinary_value_is_not_masked(name, value):
    assert masked_value(name, value) == value


def test_token_timeout_in_corosync_conf_is_not_masked_as_a_secret():
    timing = "totem.token=2000, totem.token_coefficient=650, runtime.config.totem.token=2650"
    assert masked_text(f"{timing}, vault.token=2000") == f"{timing}, vault.token=******"


def test_known_secret_is_masked_where_an_agent_prints_it_without_its_name():
    known = secret_values_in([("dsn", "postgres://app:MARK1@db"), ("check", "x --password 'MARK 2'"), ("ip", "192.0.2.1")])
    assert masked_text("MARK1 and MARK 2 failed on 192.0.2.1", known) == "****** and ****** failed on 192.0.2.1"


def test_monitoring_client_sees_no_resource_parameters_and_no_agent_output():
    check = exit_reasons.health_check_failure_reason("probe MARK", "MARK")
    facts = [
        {"changes": ["primitive a was removed", "primitive b (Dummy) was added: fake=MARK"]},
        {"resource": "a", "reason": "MARK", "output": "MARK"},
        {"reason": check},
        {"text": "MARK"},
    ]
    history = filter_reply_for_monitoring(
        {"entries": [{"kind": "any", "facts": msgspec.Raw(msgspec.json.encode(each))} for each in facts]}
    )
    situation = {
        "nodes": [{"attributes": [["token", "MARK"], ["site", "a"]]}],
        "operations": [{"exit_reason": check}, {"exit_reason": "MARK"}, {"exit_reason": None}],
    }
    reply = {
        "situation": msgspec.Raw(msgspec.json.encode(situation)),
        "conflicts": [{"text": "MARK"}],
        "fencing": [{"reason": "MARK"}],
        "routes": [{"faults": {"n1": "/bin/route route-to-me: MARK"}}],
    }
    status = filter_reply_for_monitoring(reply)
    assert b"MARK" not in msgspec.json.encode([history, status])
    assert list(status["routes"][0]["faults"]) == ["n1"]
    assert removed_object_ids(Entry("a", 1, 1, "configuration", history["entries"][0]["facts"])) == {"a"}
    masked_check = exit_reasons.parse(status["situation"]["operations"][0]["exit_reason"])
    assert masked_check.codes == (exit_reasons.ReasonCode.CHECK_FAILED,)


@pytest.mark.parametrize(("name", "value"), [*SETTINGS, ("ip", "192.0.2.1")])
def test_saved_copy_of_a_cib_is_private_if_it_holds_a_secret(name, value, tmp_path):
    pair = etree.tostring(etree.Element("nvpair", id="p", name=name, value=value)).decode()
    write_xml_file(str(tmp_path / "cib.xml"), PLACES[0].format(pair))
    assert bool((tmp_path / "cib.xml").stat().st_mode & 0o077) == (name == "ip")


@pytest.mark.parametrize(
    ("name", "value", "shown"),
    [
        ("bmc-password", "MARK", "******"),
        ("bmc-password", "4711", "******"),
        ("cloud-api-key", "MARK", "******"),
        ("master-vault-token", "-100", "-100"),
        ("fail-count-vault-token#monitor_10000", "INFINITY", "INFINITY"),
        ("secrets-db-status", "PRI", "PRI"),
        ("secrets-status", "PRI", "PRI"),
    ],
)
def test_node_attribute_is_masked_if_secret_but_not_if_named_after_a_resource(name, value, shown):
    assert masked_node_attribute(name, value) == shown
