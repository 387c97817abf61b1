"""Tests that configurations from vendor guides and from newer Pacemaker, Corosync and pcs are accepted and take effect."""

from __future__ import annotations

import io
import os
from pathlib import Path

import pytest
from lxml import etree

from standfast.config.known_keys import cmap_keys
from standfast.config.parse_corosync_conf import parse_config
from standfast.config.service_defaults import SbdSettings
from standfast.crm_language.cluster_script import read_script
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.configuration_check import check
from standfast.executor.agent_metadata import parse
from standfast.fencing import failure_reasons
from standfast.scheduler.cluster_options import option_value
from standfast.shell.crm_command import main as crm
from standfast.shell.hosts import sbd_setup
from standfast.tools import config_check, fence_sbd
from standfast.tools.pacemaker import crm_attribute, crm_mon

FENCE_AGENT = parse(b"""<resource-agent name="fence_box"><parameters>
<parameter name="action" required="1"/>
<parameter name="hostname" required="1" deprecated="1"/>
<parameter name="ip" required="1" obsoletes="ipaddr"/>
<parameter name="ipaddr" required="1" deprecated="1" obsoletes="hostname"/>
<parameter name="login" required="1"><deprecated><replaced-with name="username"/></deprecated></parameter>
<parameter name="port_as_ip"/>
<parameter name="username" required="1"/>
</parameters><actions><action name="reboot"/><action name="monitor"/></actions></resource-agent>""")
CONF = "totem {{\nversion: 2\n{}\n}}\nnodelist {{\nnode {{\nname: alfa\nnodeid: 1\nring0_addr: 127.0.0.1\n}}\n}}\n"


def cib(options: str = "", resources: str = "") -> str:
    return f"""<cib crm_feature_set="3.16.1" validate-with="pacemaker-3.8" epoch="5" num_updates="0" admin_epoch="0">
<configuration><crm_config><cluster_property_set id="cib-bootstrap-options">{pairs(options)}</cluster_property_set></crm_config>
<nodes><node id="1" uname="alfa"/><node id="2" uname="bravo"/><node id="3" uname="charlie"/></nodes>
<resources>{resources}</resources><constraints/></configuration><status/></cib>"""


def pairs(text: str) -> str:
    return "".join('<nvpair id="p-{0}" name="{0}" value="{1}"/>'.format(*word.split("=")) for word in text.split())


def device(parameters: str, operations: str = "") -> str:
    return f"""<primitive id="st" class="stonith" type="fence_box"><instance_attributes id="st-p">{pairs(parameters)}
</instance_attributes><operations>{operations}</operations></primitive>"""


def complaints(xml: str) -> list[str]:
    return [report.what for report in check(Configuration(etree.fromstring(xml)), lambda *_: FENCE_AGENT)]


@pytest.fixture
def cib_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("CIB_file", str(tmp_path / "cib.xml"))
    monkeypatch.setenv("HOME", str(tmp_path))
    return tmp_path / "cib.xml"


@pytest.mark.parametrize(
    "parameters",
    [
        "ip=a username=u",
        "ipaddr=a login=u",
        "hostname=a username=u",
        "port_as_ip=1 login=u",
        "pcmk_host_argument=ip login=u",
        "ip=a login=u priority=1 provides=unfencing",
    ],
)
def test_required_fence_parameter_is_accepted_under_any_of_its_names(parameters: str) -> None:
    assert complaints(cib(resources=device(parameters))) == []


def test_missing_fence_parameter_is_reported_once_under_its_current_name() -> None:
    missing = [f'st: required parameter "{name}" is not defined' for name in ("ip", "username")]
    assert complaints(cib(resources=device(""))) == missing


def test_fence_device_accepts_start_and_stop_operations_but_not_promote() -> None:
    operations = "".join(f'<op id="{name}" name="{name}" interval="0" timeout="600"/>' for name in ("start", "stop", "promote"))
    assert complaints(cib(resources=device("ip=a login=u", operations))) == ["st: action promote is not in the agent's meta-data"]


def test_verify_reports_dlm_as_unsupported(cib_file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    cib_file.write_text(cib("stonith-enabled=false", '<primitive id="dlm" class="ocf" provider="pacemaker" type="controld"/>'))
    crm(["configure", "verify"])
    assert "dlm: DLM is not supported" in "".join(capsys.readouterr())


def test_verify_in_maintenance_mode_reports_no_node_as_unclean(cib_file: Path, capsys: pytest.CaptureFixture[str]) -> None:
    cib_file.write_text(cib("maintenance-mode=true", '<primitive id="st" class="stonith" type="fence_watchdog"/>'))
    crm(["configure", "verify"])
    assert "unclean" not in "".join(capsys.readouterr())


@pytest.mark.parametrize("tool", ["crm", "crm_attribute"])
def test_setting_stonith_enabled_overrides_an_existing_fencing_enabled(cib_file: Path, tool: str) -> None:
    cib_file.write_text(cib("fencing-enabled=false"))
    if tool == "crm":
        assert crm(["configure", "property", "stonith-enabled=true"]) == 0
    else:
        assert crm_attribute.main(["-n", "stonith-enabled", "-v", "true"]) == 0
    assert option_value(etree.parse(cib_file).getroot(), "fencing-enabled") == "true"


def test_querying_stonith_enabled_returns_the_value_of_fencing_enabled_if_both_are_set(
    cib_file: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    cib_file.write_text(cib("stonith-enabled=true fencing-enabled=false"))
    assert crm(["configure", "get-property", "stonith-enabled"]) == 0
    assert capsys.readouterr().out == "false\n"
    assert complaints(cib_file.read_text()) == ["stonith-enabled=true has no effect"]


def test_sbd_setup_enables_fencing_through_the_fencing_enabled_option() -> None:
    configuration = Configuration(etree.fromstring(cib("fencing-enabled=false")))
    sbd_setup.add_sbd_device_and_options(configuration, 10, ("alfa", "bravo", "charlie"))
    assert option_value(configuration.root, "fencing-enabled") == "true"


@pytest.mark.parametrize("is_installed", [True, False])
def test_status_xml_has_the_fencing_option_names_only_if_the_installed_schema_needs_them(
    cib_file: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], is_installed: bool
) -> None:
    cib_file.write_text(cib("stonith-enabled=false"))
    monkeypatch.setattr(
        crm_mon, "SCHEMA_PATH_WITH_NEW_OPTION_NAMES", str(cib_file if is_installed else cib_file.with_name("absent"))
    )
    assert crm_mon.main(["--output-as=xml"]) == 0
    options = etree.fromstring(capsys.readouterr().out.encode()).find("summary/cluster_options")
    expected = ("false", "60000") if is_installed else (None, None)
    assert (options.get("fencing-enabled"), options.get("fencing-timeout-ms")) == expected


def test_corosync_conf_accepts_cluster_uuid_and_a_symbolic_ip_dscp_value() -> None:
    config = parse_config(CONF.format("cluster_uuid: 0c1f5b7e\nip_dscp: af41").encode(), "corosync.conf")
    assert config.unknown == ()
    assert ("totem.ip_dscp", "u8", "34") in cmap_keys(config)


def test_config_check_of_the_installed_corosync_conf_fails_without_an_authkey(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    conf, key = tmp_path / "corosync.conf", tmp_path / "authkey"
    conf.write_text(CONF.format(f"crypto_hash: none\nkeyfile: {key}"))
    assert config_check.main([str(conf)]) == 0
    assert f"every node needs the same {key}" in capsys.readouterr().out

    monkeypatch.setattr(config_check, "CONFIG_FILE", str(conf))
    assert config_check.main([]) == 78
    assert "there is no key file" in capsys.readouterr().out
    key.write_bytes(os.urandom(256))
    key.chmod(0o400)
    assert config_check.main([]) == 0


def test_fence_sbd_without_devices_uses_the_disks_of_the_sbd_settings(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(fence_sbd, "read_settings", lambda: SbdSettings(devices=(str(tmp_path / "disk"),)))
    monkeypatch.setattr("sys.stdin", io.StringIO())
    assert fence_sbd.main(["-o", "monitor"]) != 0
    assert str(tmp_path / "disk") in capsys.readouterr().err


@pytest.mark.parametrize(
    ("reason", "is_timeout"),
    [
        (failure_reasons.REQUEST_TIMEOUT_REASON, True),
        (f"power on alfa: {failure_reasons.agent_timeout_reason(60_000)}", True),
        (f"power on alfa: {failure_reasons.agent_query_timeout_reason('its host list')}", True),
        ("power on alfa: login incomplete, try another time", False),
        (f"{failure_reasons.agent_query_timeout_reason('its status')}; power on bravo: wrong password", False),
    ],
)
def test_fencing_counts_as_timed_out_if_its_last_failure_is_a_timeout(reason: str, is_timeout: bool) -> None:
    assert failure_reasons.is_timeout(reason) is is_timeout


def test_cluster_script_accepts_a_package_name_that_is_a_number_or_the_word_hostname() -> None:
    data = {"version": "2.2", "actions": [{"install": ["hostname", 389]}]}
    assert "hostname, 389" in repr(read_script("tools", data, lambda _: {}, lambda _: None))
