"""Tests of converting keepalived.conf to crm text, and of the arguments that notify scripts receive."""

from __future__ import annotations

from pathlib import Path

import pytest
from lxml import etree

from standfast.base.cluster_status import ObservedClusterState, ResourceStatus
from standfast.base.report import Refused
from standfast.crm_language.keepalived_import import HostConfiguration, convert_to_crm, read
from standfast.crm_language.statement_parser import parse_text
from standfast.tools import alert_notify, import_keepalived
from standfast.tools.alert_notify import (
    initial_keepalived_state,
    keepalived_state_after_stop,
    keepalived_state_for_alert,
    notify_commands_for_state,
)

WEB = """
! a pair of proxies
global_defs {{ router_id {name} }}
vrrp_script lives {{
    script "killall -0 haproxy"   # signal 0
    interval 2
    fall 2
    weight {weight}
}}
vrrp_instance WEB
{{
    state MASTER
    interface eth0
    virtual_router_id 51
    priority {priority}
    virtual_ipaddress {{
        192.0.2.100/24 dev eth1
    }}
    track_script {{ lives }}
}}
"""


def pair(weight: int) -> str:
    first = read(WEB.format(name="lily", weight=weight, priority=101))
    return convert_to_crm(
        [HostConfiguration("lily", first), HostConfiguration("rose", read(WEB.format(name="rose", weight=weight, priority=90)))]
    )


def statements(text: str) -> list[str]:
    return [line for line in text.splitlines() if line and not line.startswith("#")]


def test_keepalived_import_preserves_a_32_bit_netmask_and_fractional_check_times() -> None:
    conf = WEB.format(name="lily", weight=0, priority=100).replace("192.0.2.100/24", "203.0.113.5/32")
    text = convert_to_crm([HostConfiguration("lily", read(conf.replace("interval 2", "interval 7.5\ntimeout 4.5")))])
    assert "ip=203.0.113.5 cidr_netmask=32 nic=eth1" in text
    assert "timeout=4500ms op monitor interval=7500ms" in text


def test_keepalived_import_converts_virtual_ip_track_script_and_priority() -> None:
    text = pair(weight=20)
    assert statements(text) == [
        "primitive WEB IPaddr2 params ip=192.0.2.100 cidr_netmask=24 nic=eth1 op monitor interval=10s",
        "location WEB-at-home WEB 2000: lily",
        'primitive lives ocf:standfast:check params check="killall -0 haproxy" fall=2 op monitor interval=2s timeout=20s',
        "clone lives-everywhere lives",
        "location WEB-where-lives WEB rule 100000: lives eq 1",
    ]
    assert "#" not in text
    assert len(parse_text(text, "import", lambda *_: ("standfast",))) == 5


def test_import_notes_a_track_script_weight_too_small_to_cause_a_failover() -> None:
    assert "its weight 2 does not outweigh the difference of the priorities, 11" in pair(weight=2)


def test_import_notes_that_nopreempt_prevents_failover_by_a_weighted_track_script() -> None:
    first, second = (WEB.format(name=name, weight=20, priority=100) for name in ("lily", "rose"))
    hosts = [HostConfiguration("lily", read(first)), HostConfiguration("rose", read(second.replace("state MASTER", "nopreempt")))]
    text = convert_to_crm(hosts)
    assert "with keepalived lives could not move WEB: with nopreempt rose takes nothing from a host that is alive" in text


def test_import_pairs_vrrp_instances_across_hosts_by_virtual_ip_not_by_name() -> None:
    first, second = (read(WEB.format(name=name, weight=2, priority=priority)) for name, priority in (("lily", 90), ("rose", 100)))
    renamed = read(WEB.format(name="rose", weight=2, priority=100).replace("vrrp_instance WEB", "vrrp_instance WEB_2"))
    assert convert_to_crm([HostConfiguration("lily", first), HostConfiguration("rose", renamed)]) == convert_to_crm(
        [HostConfiguration("lily", first), HostConfiguration("rose", second)]
    )


def test_keepalived_import_flags_a_check_script_that_stops_keepalived(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    script, conf = tmp_path / "check.sh", tmp_path / "keepalived.conf"
    conf.write_text(WEB.format(name="lily", weight=2, priority=100).replace("killall -0 haproxy", f"/bin/sh {script}"))
    for ends, is_named in (("systemctl stop keepalived", True), ("killall -0 haproxy || exit 1 # not keepalived stop", False)):
        script.write_text(f"#!/bin/sh\npidof haproxy || {ends}\n")
        assert import_keepalived.main([str(conf)]) == 0
        assert (f"{script} ends keepalived, and may not fail itself" in capsys.readouterr().out) is is_named


def test_keepalived_import_notes_where_converted_health_checks_differ_from_keepalived() -> None:
    conf = """
        vrrp_script answers { script "</dev/tcp/127.0.0.1/80"
            user nobody }
        vrrp_track_process proxy { process haproxy }
        vrrp_instance A { virtual_ipaddress { 10.0.0.1/24 label eth0:web }
            track_script { answers } }
    """
    text = convert_to_crm([HostConfiguration("lily", read(conf))])
    assert 'check="127.0.0.1:80"' in text, "a redirection that only bash knows"
    assert "ip=10.0.0.1 cidr_netmask=24 iflabel=web" in text
    assert "user nobody: checks run as root here" in text
    assert 'ocf:standfast:check with check="pidof PROCESS"' in text
    assert "while answers fails everywhere, A stays where it is. With keepalived it went down" in text
    assert parse_text(text, "import", lambda *_: ("standfast",))


def test_keepalived_import_converts_sync_groups_and_notes_unsupported_settings() -> None:
    text = convert_to_crm([HostConfiguration("lily", read("""
        vrrp_sync_group both { group { 1-in OUT }
            notify /bin/tell-both }
        vrrp_instance 1-in { virtual_ipaddress { 10.0.0.1
            10.0.0.2/24 } track_script { missing } }
        vrrp_instance OUT { interface eth1
            nopreempt
            use_vmac
            virtual_ipaddress { 2001:db8::1/64 }
            notify "/bin/tell all"
            notify_master "/bin/tell \\"up\\"" }
        vrrp_script unused { script true }
        virtual_server 10.0.0.1 80 { real_server 10.0.0.5 80 { } }
    """))])  # fmt: skip
    assert statements(text)[:3] == [
        "primitive vip-1-in-1 IPaddr2 params ip=10.0.0.1 op monitor interval=10s",
        "primitive vip-1-in-2 IPaddr2 params ip=10.0.0.2 cidr_netmask=24 op monitor interval=10s",
        "group vip-1-in vip-1-in-1 vip-1-in-2",
    ]
    assert "colocation both-together inf: OUT vip-1-in" in text
    assert 'alert OUT-notify /usr/sbin/standfast-alert-notify attributes resource=OUT instance=OUT notify="/bin/tell all"' in text
    for remark in (
        "1-in is called vip-1-in here",
        "1-in tracks missing, which is not defined",
        "the check unused is defined, and no instance tracks it",
        "virtual_server 10.0.0.1 80: keep keepalived for LVS",
        "use_vmac: an address has no MAC of its own here",
        "attributes resource=vip-1-in-2 group=both notify",
        "the notify scripts of both run as the user hacluster",
    ):
        assert remark in text
    assert parse_text(text, "import", lambda *_: ("standfast",))


def test_keepalived_instance_name_with_a_space_is_quoted() -> None:
    conf = read('vrrp_instance "VI 1" { virtual_ipaddress { 10.0.0.1 } notify_master /bin/up }')
    text = convert_to_crm([HostConfiguration("lily", conf)])
    assert 'attributes resource=VI-1 instance="VI 1" notify_master="/bin/up"' in text
    assert parse_text(text, "import")


@pytest.mark.parametrize(
    "text", ["vrrp_instance A {", "}", "vrrp_instance A { virtual_ipaddress { nowhere } }", "vrrp_instance { }"]
)
def test_invalid_keepalived_conf_is_refused_with_its_line_number(text: str) -> None:
    with pytest.raises(Refused, match=r"keepalived\.conf:1"):
        read(text)


def test_import_command_prints_migration_steps_and_configuration(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for name, priority in (("lily", 100), ("rose", 99)):
        (tmp_path / name).write_text(WEB.format(name=name, weight=2, priority=priority))
    assert import_keepalived.main([f"lily={tmp_path / 'lily'}", str(tmp_path / "rose")]) == 0
    out = capsys.readouterr().out
    assert "crm cluster init" in out
    assert "location WEB-at-home WEB 2000: lily" in out
    assert import_keepalived.main([str(tmp_path / "missing")]) == 1
    assert import_keepalived.main([]) == 64


@pytest.mark.parametrize(("router_id", "name"), [("rose", "rose"), ("LVS_DEVEL", "HOST-2")])
def test_import_uses_router_id_as_host_name_if_it_is_a_valid_name(
    router_id: str, name: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "here").write_text(WEB.format(name="lily", weight=2, priority=99))
    (tmp_path / "there").write_text(WEB.format(name=router_id, weight=2, priority=100))
    assert import_keepalived.main([str(tmp_path / "here"), str(tmp_path / "there")]) == 0
    out = capsys.readouterr().out
    assert f"location WEB-at-home WEB 2000: {name}\n" in out
    assert f"{name} may have a different name: a router_id need not be the host's name" in out


def test_notify_script_gets_the_right_priority_if_router_id_is_not_the_host_name(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for name, priority in (("lily", 150), ("proxy-two", 50)):
        text = WEB.format(name=name, weight=2, priority=priority)
        (tmp_path / name).write_text(text.replace("track_script", "notify /bin/tell\n    track_script"))
    assert import_keepalived.main([f"lily={tmp_path / 'lily'}", str(tmp_path / "proxy-two")]) == 0
    (alert,) = (line for line in capsys.readouterr().out.splitlines() if line.startswith("alert "))
    assert 'priority="lily=150 50"' in alert
    heard = {"resource": "WEB", "instance": "WEB", "notify": "/bin/tell", "priority": "lily=150 50"}
    for node, rank in (("lily", "150"), ("rose", "50")):
        assert next(notify_commands_for_state({**heard, "CRM_alert_node": node}, "BACKUP"))[1][-1] == rank


def test_notify_scripts_are_called_with_keepaliveds_arguments() -> None:
    alert = {
        "resource": "web",
        "instance": "WEB",
        "notify": "/bin/tell",
        "notify_master": "/bin/up now",
        "notify_stop": "/bin/end",
    }
    assert list(notify_commands_for_state(alert, "MASTER")) == [
        ("/bin/tell", ("INSTANCE", "WEB", "MASTER", "100")),
        ("/bin/up now", ()),
    ]
    assert list(notify_commands_for_state(alert, "BACKUP")) == [("/bin/tell", ("INSTANCE", "WEB", "BACKUP", "100"))]
    assert list(notify_commands_for_state(alert, "STOP")) == [("/bin/tell", ("INSTANCE", "WEB", "STOP", "100")), ("/bin/end", ())]
    assert next(notify_commands_for_state({**alert, "group": "ALL"}, "MASTER")) == (
        "/bin/tell",
        ("GROUP", "ALL", "MASTER", "100"),
    )
    assert list(notify_commands_for_state(alert, "")) == []
    ranked = {**alert, "priority": "lily=100 rose=99", "CRM_alert_node": "rose"}
    assert next(notify_commands_for_state(ranked, "BACKUP")) == ("/bin/tell", ("INSTANCE", "WEB", "BACKUP", "99"))


def test_initial_notify_state_is_backup_unless_this_host_holds_the_virtual_ip() -> None:
    group = ResourceStatus("all", "group", children=(ResourceStatus("web", "primitive", role="Started", nodes=("lily",)),))
    for node, state in (("lily", ""), ("rose", "BACKUP")):
        assert (
            initial_keepalived_state(ObservedClusterState(resources=(group,)), {"resource": "web", "CRM_alert_node": node})
            == state
        )


@pytest.mark.parametrize(
    ("task", "rc", "rsc", "state"),
    [
        ("start", "0", "web", "MASTER"),
        ("stop", "0", "web", "BACKUP"),
        ("start", "1", "web", "FAULT"),
        ("monitor", "7", "web", ""),
        ("start", "0", "other", ""),
    ],
)
def test_resource_alerts_map_to_keepalived_states(task: str, rc: str, rsc: str, state: str) -> None:
    assert (
        keepalived_state_for_alert({"resource": "web", "CRM_alert_rsc": rsc, "CRM_alert_task": task, "CRM_alert_rc": rc}) == state
    )


def test_notify_state_is_fault_stop_or_backup_depending_on_why_the_resource_stopped() -> None:
    cib = """
        <cib><configuration><resources><primitive id="web" type="IPaddr2"/>
        <primitive id="ok" class="ocf" provider="standfast" type="check"/>
        </resources><constraints><rsc_location id="l" rsc="web"><rule id="r"><expression id="e" attribute="ok" operation="eq"
        value="1"/></rule></rsc_location></constraints></configuration><status><node_state id="1" uname="a"><transient_attributes
        id="1"><instance_attributes id="s"><nvpair id="p" name="{}" value="{}"/></instance_attributes></transient_attributes>
        </node_state></status></cib>
    """
    here = {"resource": "web", "CRM_alert_node": "a"}
    fails, leaves = (etree.fromstring(cib.format(*pair)) for pair in (("ok", 0), ("shutdown", 1797912872)))
    assert keepalived_state_after_stop(fails, {**here, "failed_check": "FAULT"}) == "FAULT"
    assert keepalived_state_after_stop(fails, here) == "BACKUP", "with a weight it is a backup"
    assert keepalived_state_after_stop(leaves, {**here, "failed_check": "FAULT"}) == "STOP"


def test_failing_notify_script_does_not_prevent_the_others_from_running(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    event = {"CRM_alert_kind": "resource", "CRM_alert_rsc": "web", "CRM_alert_task": "start", "CRM_alert_rc": "0"}
    scripts = {"resource": "web", "notify": "false", "notify_master": f"touch {tmp_path / 'master'}"}
    for name, value in {**event, **scripts}.items():
        monkeypatch.setenv(name, value)
    assert alert_notify.main([]) == 1
    assert (tmp_path / "master").exists()
    assert "false ended with 1" in capfd.readouterr().err


SEVERAL_BLOCKS = """
vrrp_script first { script /bin/true }
vrrp_script second { script /bin/true
    weight -20 reverse }
vrrp_instance WEB {
    interface eth0
    virtual_ipaddress { 192.0.2.10/24 }
    virtual_ipaddress { 192.0.2.11/24
        192.0.2.10/24 }
    track_script { first }
    track_script { second }
    track_interface { eth0
        eth1 weight -20 }
    notify_master /bin/up
    notify_master /bin/ignored
}
global_defs { notification_email { root } }
"""


def test_repeated_keepalived_blocks_of_the_same_name_are_merged() -> None:
    text = convert_to_crm([HostConfiguration("lily", read(SEVERAL_BLOCKS))])
    assert [line.split()[4] for line in statements(text) if "IPaddr2" in line] == ["ip=192.0.2.10", "ip=192.0.2.11"]
    assert [line.partition(" rule ")[2] for line in statements(text) if " rule " in line] == [
        "100000: first eq 1",
        "100000: second eq 0",
        "100000: eth1-carrier eq 1",
    ]
    assert 'check="grep -q 1 /sys/class/net/eth1/carrier"' in text
    assert 'notify_master="/bin/up"' in text
    assert "notify_master /bin/ignored: notify_master is given twice, the first counts" in text
    assert "notification_email: standfast-alert-mail sends mail here" in text
    assert parse_text(text, "import", lambda *_: ("standfast",))


def test_keepalived_import_expands_includes_and_per_host_conditionals(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "conf.d").mkdir()
    (tmp_path / "conf.d/web.conf").write_text("""
        $HOME= \\
            @lily priority 110 \\
            @^lily priority 90
        vrrp_instance WEB {
            $HOME
            virtual_ipaddress { ${NET}.100/24 }
            use_vmac
        }
    """)
    main = tmp_path / "keepalived.conf"
    main.write_text("$NET=192.0.${SUB}\n$SUB=2\ninclude conf.d/*.conf\ninclude missing.conf\n")
    assert import_keepalived.main([f"rose={main}", f"lily={main}"]) == 0
    out = capsys.readouterr().out
    assert "ip=192.0.2.100 cidr_netmask=24" in out
    assert "location WEB-at-home WEB 2000: lily" in out
    assert "line 4: include missing.conf: there is no such file here" in out
    assert f"line 8 of {tmp_path}/conf.d/web.conf: use_vmac" in out


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("vrrp_instance A { virtual_ipaddress { ${VIP}/24 } }", "nothing defines the name in it"),
        ("$A=$A \\\n$A\n$A\n", "the variables are nested deeper than the limit of 16"),
    ],
)
def test_keepalived_variables_that_cannot_be_expanded_are_refused(text: str, why: str) -> None:
    with pytest.raises(Refused) as refused:
        read(text)
    assert why in refused.value.reports[0].as_one_line()
