"""What keepalived's keywords become, and what the import says about those that it cannot convert."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from standfast.base.configuration_reader import LocalTime
from standfast.base.report import Refused, Severity
from standfast.scheduler.actions.operation_settings import rsc_params
from standfast.scheduler.cluster_model import primitives
from standfast.scheduler.plan import unpack
from standfast.scheduler.settings import Settings
from tests.unit.crm_language.keepalived.imports import Imported, Machine, imported, instance

TRACKS = "track_script { alive }"


def check(*lines: str, command: str = "/etc/alive") -> str:
    return "\n".join(("vrrp_script alive {", f'script "{command}"', *lines, "}\n"))


def pair(text: str, machine: Machine | None = None) -> Imported:
    return imported(text, text, machine=machine)


def parameters(result: Imported, resource: str, host: str) -> dict[str, str]:
    cluster = unpack(result.cib(), 0)
    found = next(rsc for top in cluster.resources for rsc in primitives(top) if rsc.xml_id == resource)
    return dict(rsc_params(cluster, found, cluster.find_node(host)))


def test_usual_pair_becomes_these_statements() -> None:
    result = imported(*(check("interval 2", "weight 2") + instance(f"priority {rank}", TRACKS) for rank in (101, 100)))
    assert [line for line in result.text.splitlines() if line and not line.startswith("#")] == [
        (
            'primitive alive ocf:standfast:check params check="/etc/alive" timeout=2s grace=2s op start timeout=22s'
            " op monitor interval=2s timeout=22s"
        ),
        "clone alive-everywhere alive",
        (
            "primitive web IPaddr2 params ip=192.0.2.100 cidr_netmask=24 nic=eth0 meta resource-stickiness=500"
            " host-interface=true op monitor interval=10s"
        ),
        "location web-priority-on-lily web 101000: lily",
        "location web-priority-on-rose web 100000: rose",
        "location web-by-alive web rule 2000: alive eq 1",
        "order web-starts-after-alive Optional: alive-everywhere:start web:start symmetrical=false",
        "order web-stops-after-alive Optional: alive-everywhere:start web:stop symmetrical=false",
    ]
    assert "systemctl disable --now keepalived" in result.text
    assert result.said(Severity.WARNING) == result.said(Severity.ERROR) == ""


def test_check_keeps_its_times_counts_and_user() -> None:
    text = (
        "global_defs { script_user nobody nogroup }\n" + check("interval 7.5", "fall 2", "rise 3", "init_fail") + instance(TRACKS)
    )
    expected = {
        "check": "/etc/alive",
        "user": "nobody:nogroup",
        "timeout": "7500ms",
        "grace": "2s",
        "fall": "2",
        "rise": "3",
        "init_fail": "true",
    }
    assert parameters(pair(text), "alive", "lily") == expected
    assert pair(check("interval 60", "timeout 45", "user root") + instance(TRACKS)).cib().xpath("//op/@timeout") == ["65s", "65s"]


def test_what_differs_between_the_files_stays_different_even_if_a_host_is_unnamed() -> None:
    first = check(command="/etc/alive 10") + instance(TRACKS, "notify_master /etc/up")
    second = check("user nobody", command="/etc/alive 20") + instance(TRACKS, name="other").replace("eth0", "ens3")
    result = imported(first, second, unnamed="rose")
    assert [parameters(result, "web", host)["nic"] for host in ("lily", "rose")] == ["eth0", "ens3"]
    assert parameters(result, "alive", "lily") == {"check": "/etc/alive 10", "timeout": "1s", "grace": "2s"}
    assert parameters(result, "alive", "rose") == {"check": "/etc/alive 20", "timeout": "1s", "grace": "2s", "user": "nobody"}
    assert parameters(result, "web-state", "lily")["notify_master"] == "/etc/up"
    assert "notify_master" not in parameters(result, "web-state", "rose")
    assert parameters(result, "web-state", "rose")["track"] == "alive=0:fault ens3-carrier=0:fault"


def test_notify_scripts_keep_their_users_and_the_first_of_two_counts() -> None:
    lines = ("notify_master /etc/up postgres", "notify_master /etc/ignored", 'notify "/etc/tell all"')
    found = parameters(pair(instance(*lines, name='"VI 1"')), "VI-1-state", "lily")
    assert (found["instance"], found["notify_master"], found["notify"]) == ("VI 1", "/etc/up", "/etc/tell all")
    assert found["user"] == "notify_master=postgres"


def test_routes_and_rules_become_arguments_of_ip() -> None:
    routes = "virtual_routes {\nsrc 192.0.2.100 to 10.1.0.0/24 gw 192.0.2.1 no_track\nblackhole 10.2.0.0/24\n}"
    found = parameters(
        pair(instance(routes, "virtual_rules {\nfrom 10.1.0.0/24 table 1\ninet6 fwmark 1 table 2 priority 9\n}")),
        "web-state",
        "rose",
    )
    assert found["routes"] == "src 192.0.2.100 to 10.1.0.0/24 via 192.0.2.1; blackhole 10.2.0.0/24"
    assert found["rules"] == "from 10.1.0.0/24 table 1 priority 16384; -6 fwmark 1 table 2 priority 9"


def test_text_says_how_a_rollback_removes_the_routes_and_rules() -> None:
    text = pair(instance("virtual_routes {\n10.1.0.0/24 gw 192.0.2.1\n}", "virtual_rules {\nfrom 10.1.0.0/24 table 1\n}")).text
    assert [line.lstrip("# ") for line in text.splitlines() if " del " in line] == [
        "ip -4 rule del from 10.1.0.0/24 table 1 priority 16384",
        "ip -4 route del 10.1.0.0/24 via 192.0.2.1",
    ]


def test_sync_group_is_one_group_and_drops_the_weights_of_its_members() -> None:
    group = "vrrp_sync_group both {\ngroup { 1-in out }\nnotify /etc/tell\n}\n"
    members = instance(TRACKS, name="1-in", address="10.0.0.1\n10.0.0.1/24") + instance(name="out", address="2001:db8::1/64")
    result = pair(check("weight -20") + group + members)
    assert "group both vip-1-in-1 out-2 meta resource-stickiness=250" in result.text
    assert parameters(result, "both-state", "lily") == {
        "resource": "out-2",
        "group": "both",
        "notify": "/etc/tell",
        "track": "eth0-carrier=0:fault",
    }
    assert "1-in ignores alive, as it does under keepalived" in result.said(Severity.NOTICE)


def test_pair_without_an_address_gets_a_placeholder_and_the_name_of_its_driver() -> None:
    machine = Machine({"/etc/failover": "#!/bin/sh\nhcloud floating-ip assign 4711 $(hostname)\n"})
    result = pair(instance("notify_master /etc/failover", address=""), machine)
    assert "primitive web ocf:heartbeat:Dummy" in result.text
    assert "touch /run/resource-agents/Dummy-web.state" in result.text
    assert "routed_by=hetzner," in result.said(Severity.NOTICE)


def test_three_hosts_need_no_quorum_and_the_notes_offer_it() -> None:
    result = imported(*[instance()] * 3)
    assert result.values("no-quorum-policy") == ["ignore"]
    assert "no-quorum-policy=stop" in result.said(Severity.NOTICE)
    assert pair(instance()).values("no-quorum-policy") == []


def test_mail_becomes_an_alert_only_if_keepalived_sends_it() -> None:
    settings = "global_defs {\nnotification_email { ops@example.com }\nsmtp_server mail.example.com 587\n}\n"
    assert pair(settings + instance()).values("smtp_host") == []
    result = pair(settings + instance("smtp_alert"))
    assert (result.values("smtp_port"), result.cib().xpath("//recipient/@value")) == (["587"], ["ops@example.com"])


@pytest.mark.parametrize(
    ("lines", "is_good"),
    [
        ("process sf-test-worker", True),
        ("process sf-test", False),
        ("process sf-test-worker\nquorum 2", False),
        ("process sf-test-worker\nquorum_max 0", False),
        ("process PATH\nfull_command", True),
        ("process PATH 60", True),
        ("process PATH 6", False),
        ("process PATH 6\nparam_match initial", True),
    ],
)
@pytest.mark.skipif(shutil.which("pgrep") is None, reason="pgrep is not installed")
def test_tracked_process_is_matched_as_keepalived_documents(lines: str, is_good: bool, tmp_path: Path) -> None:
    worker = tmp_path / "sf-test-worker"
    worker.symlink_to("/bin/sleep")
    text = f"vrrp_track_process p {{\n{lines.replace('PATH', str(worker))}\n}}\n" + instance("track_process { p }")
    with subprocess.Popen([worker, "60"]) as process:
        try:
            # Other tests may run a worker at the same time, so count only the children of this process.
            command = pair(text).values("check")[0].replace("pgrep", "pgrep -P $PPID")
            assert (subprocess.call(["sh", "-c", command], stdout=subprocess.DEVNULL) == 0) is is_good
        finally:
            process.kill()


@pytest.mark.parametrize(("content", "is_good"), [("0\n", True), ("", True), ("1\n", False), ("-20", False)])
def test_tracked_file_without_a_weight_is_a_fault_unless_it_holds_zero(content: str, is_good: bool, tmp_path: Path) -> None:
    (tmp_path / "down").write_text(content)
    text = f"track_file f {{\nfile {tmp_path}/down\n}}\n" + instance("track_file { f weight 0 }")
    assert (subprocess.call(["sh", "-c", *pair(text).values("check")]) == 0) is is_good


MACHINE = Machine({"/etc/suicide": "#!/bin/sh\npidof nginx || systemctl stop keepalived\n"}, missing=("killall", "ghost"))
SECURE = "global_defs {\nenable_script_security\nscript_user root\n}\n"


@pytest.mark.parametrize(
    ("text", "said"),
    [
        (instance("use_vmac"), "use_vmac is not supported"),
        (instance(address="192.0.2.1 use_vmac"), "`use_vmac` is not supported for an address"),
        (instance("unicast_peer {\n192.0.2.1\n192.0.2.2\n}"), "cannot share an address with a router"),
        (instance("track_bfd { peer }"), "does not speak BFD"),
        (instance(address=""), "has no address, route or notify script"),
        (instance() + instance(name="again"), "belongs to both web and again"),
        (instance() + "static_routes { 10.0.0.0/8 dev eth0 }", "static_routes is not supported"),
        (instance() + "include missing.conf", "no such file"),
        (instance() + "global_defs { notify_fifo /run/fifo }", "notify_fifo is not supported"),
        ("track_file f { file /run/f }\n" + instance("track_file { f }"), "cannot change the priority by its value"),
        (check(command="systemctl restart keepalived") + instance(TRACKS), "restarts keepalived"),
        (check(command="killall -0 haproxy") + instance(TRACKS), "killall is missing on this host"),
        (instance("notify_master /etc/up ghost"), "no user ghost"),
        (SECURE + instance("notify /home/ops/tell"), "a user other than root can change /home/ops/tell"),
    ],
)
def test_loss_comes_first_and_leaves_no_step_that_stops_keepalived(text: str, said: str) -> None:
    result = pair(text, MACHINE)
    assert said in result.said(Severity.ERROR)
    assert result.text.startswith("# INCOMPLETE")
    assert "On each host" not in result.text
    assert result.cib() is not None


@pytest.mark.parametrize(
    "text",
    [
        check(command="/bin/sh /etc/suicide") + instance(TRACKS),
        check(command="/usr/bin/killall -0 keepalived") + instance(TRACKS),
        instance() + "virtual_server 192.0.2.100 80 { real_server 10.0.0.1 80 { notify_down /etc/suicide } }",
    ],
)
def test_keepalived_stays_if_a_script_stops_it_or_asks_for_it(text: str) -> None:
    result = pair(text, MACHINE)
    assert "rule -inf: keepalived-runs eq 0" in result.text
    assert "keepalived must run on without VRRP" in result.said(Severity.WARNING)
    assert "disable" not in result.text


@pytest.mark.parametrize(
    ("text", "is_refused"),
    [
        (check(command="/usr/bin/pkill keepalived") + instance(TRACKS), True),
        ("vrrp_track_process p { process nginx }\n" + instance("track_process { p }"), True),
        (instance(), False),
    ],
)
def test_host_without_pgrep_is_refused_if_a_check_needs_it(text: str, is_refused: bool) -> None:
    assert ("pgrep is missing" in pair(text, Machine(missing=("pgrep",))).said(Severity.ERROR)) is is_refused


def with_check_script(body: str) -> Imported:
    scripts = {
        "/etc/keepalived/check.sh": f"#!/bin/sh\n{body}\n",
        "/etc/keepalived/give-up.sh": "/etc/keepalived/check.sh --again\nkillall keepalived\n",
        "/etc/init.d/keepalived": "#!/bin/sh\nNAME=keepalived\nsystemctl restart $NAME\n",
        "/var/log/checks": "systemctl stop keepalived\n",
    }
    return pair(check(command="/etc/keepalived/check.sh") + instance(TRACKS), Machine(scripts))


@pytest.mark.parametrize(
    "body",
    [
        "/etc/init.d/keepalived stop",
        "service 'keepalived' stop",
        "systemctl disable --now keepalived",
        "systemctl start keepalived.service",
        "systemctl stop \\\n  keepalived",
        "systemctl stop\tkeepalived",
        'UNIT="keepalived"\nsystemctl stop "${UNIT}"',
        "INIT=/etc/init.d/keepalived\n$INIT stop",
        'subprocess.call(["systemctl", "stop", "keepalived"])',
        "pidof nginx || /etc/keepalived/give-up.sh",
        '. "$(dirname "$0")/give-up.sh"',
    ],
)
def test_keepalived_stays_however_a_script_spells_the_command(body: str) -> None:
    result = with_check_script(body)
    assert ("keepalived must run on" in result.said(Severity.WARNING), result.said(Severity.ERROR)) == (True, "")


@pytest.mark.parametrize(
    "body",
    [
        'TAG=keepalived\nlogger -t $TAG "stop $TAG"\nsystemctl start nginx',
        "systemctl start nginx >>/var/log/checks 2>/var/log/keepalived.log",
        "# /etc/keepalived/give-up.sh",
        'mail -s "keepalived is MASTER" root </etc/keepalived/keepalived.conf',
        "start-stop-daemon --start --exec /etc/keepalived/helper",
    ],
)
def test_keepalived_goes_if_a_script_only_mentions_it(body: str) -> None:
    assert "keepalived-runs" not in with_check_script(body).text


def test_host_without_its_load_balancer_holds_no_address_whatever_the_process_is_called() -> None:
    balancer = instance() + "virtual_server 192.0.2.100 80 { real_server 10.0.0.1 80 { weight 1 } }"
    result = imported(balancer, "global_defs { process_name balancer }\n" + balancer)
    assert "rule -inf: keepalived-runs eq 0" in result.text
    checks = [parameters(result, "keepalived-runs", host)["check"] for host in ("lily", "rose")]
    assert checks == ["pgrep -x keepalived", "pgrep -x balancer"]


@pytest.mark.parametrize("settings", [SECURE, "global_defs { enable_script_security }\n"])
def test_root_script_that_others_can_change_is_refused_in_any_file(settings: str) -> None:
    unsafe = settings + instance("notify /home/ops/tell")
    for files in ((unsafe, instance()), (instance(), unsafe)):
        result = imported(*files, machine=Machine(runs_first_file=False))
        assert "a user other than root can change /home/ops/tell" in result.said(Severity.ERROR)


def test_script_that_only_mentions_keepalived_does_not_keep_it() -> None:
    lines = (
        "# was: systemctl stop keepalived",
        'echo "no luck; restart keepalived"',
        "systemctl restart nginx >keepalived-notify.log",
        "kill $(cat /etc/keepalived/a)",
    )
    assert "systemctl disable" in pair(check() + instance(TRACKS), Machine({"/etc/alive": "\n".join(lines)})).text


def test_hosts_with_different_addresses_are_a_loss() -> None:
    assert "different addresses" in imported(instance(), instance(address="192.0.2.7")).said(Severity.ERROR)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("frobnicate 1\n" + instance(), "frobnicate is not a keyword"),
        (instance() + "global_defs { nopreempt }", "nopreempt is not a keyword of global_defs"),
        (check("fail 2") + instance(TRACKS), "fail is not a keyword of vrrp_script"),
        (instance(TRACKS) + check(), "it is not defined before this line"),
        (check() + instance("track_script alive"), "its entries need braces"),
        (instance("priority 300"), "`priority 300` is ignored"),
        (instance("notify_master “/etc/up now”"), "keepalived does not run it either"),
        (instance() + "global_defs { enable_traps }", "there is no SNMP"),
    ],
)
def test_nothing_is_dropped_in_silence(text: str, said: str) -> None:
    result = pair(text)
    assert said in result.said(Severity.WARNING)
    assert said in result.text


@pytest.mark.parametrize(
    ("lines", "said"),
    [
        (("priority 150", "priority 100"), "the weight does not outweigh the priorities"),
        (("priority 101\nnopreempt", "nopreempt"), "nopreempt takes nothing from a living holder"),
        (("state MASTER\nnopreempt", ""), "nopreempt and preempt_delay need `state BACKUP`"),
    ],
)
def test_setting_that_has_no_effect_under_keepalived_is_pointed_out(lines: tuple[str, str], said: str) -> None:
    assert said in imported(*(check("weight -20") + instance(TRACKS, line) for line in lines)).said(Severity.NOTICE)


@pytest.mark.parametrize(
    "text", ["vrrp_instance A {", "}", "vrrp_instance A { virtual_ipaddress { nowhere } }", "vrrp_instance { }"]
)
def test_invalid_file_is_refused_with_its_line_number(text: str) -> None:
    with pytest.raises(Refused, match=r"lily\.conf:1"):
        imported(text)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("vrrp_instance A { virtual_ipaddress { ${VIP}/24 } }", "nothing defines the name in it"),
        ("$A=$A \\\n$A\n$A\n", "the variables are nested deeper than the limit of 16"),
    ],
)
def test_variables_that_cannot_be_expanded_are_refused(text: str, why: str) -> None:
    with pytest.raises(Refused, match=why):
        imported(text)


@pytest.mark.parametrize("address", ["192.0.2.100/24", ""])
@pytest.mark.parametrize(
    ("line", "timeout_ms"), [("", 3000), ("advert_int 0.5", 1500), ("advert_int 0.1", 1000), ("advert_int 2", 0)]
)
def test_pair_with_scripts_tolerates_three_advert_intervals(address: str, line: str, timeout_ms: int) -> None:
    settings = Settings(pair(instance("notify_master /etc/up", line, address=address)).cib(), LocalTime(0))
    assert (settings.needs_patience, settings.short_patience_ms) == (timeout_ms == 0, timeout_ms)


def test_preemption_waits_for_the_backup_scripts_of_instances_and_their_group() -> None:
    group = "vrrp_sync_group both {\ngroup { web }\nnotify /etc/tell\n}\n"
    result = imported(*(group + instance(f"priority {rank}", "notify_backup /etc/copy") for rank in (101, 100)))
    assert "rule 256000: web-state-claim ne 0 and both-state-claim ne 0" in result.text


def test_address_that_the_cluster_would_refuse_is_an_error_of_the_import() -> None:
    assert "not a unicast address" in pair(instance(address="0.0.0.0 dev eth1")).said(Severity.ERROR)


def two_instances(web_line: str = "", db_line: str = "") -> str:
    return instance(web_line) + instance(db_line, name="db", address="192.0.2.101/24")


@pytest.mark.parametrize("more", ["", "virtual_server 192.0.2.100 80 { }"])
def test_steps_keep_keepalived_from_taking_over_if_several_hosts_can_hold_addresses(more: str) -> None:
    steps = pair(two_instances() + more).text.partition("After a later edit")[0]
    assert "comment out each vrrp_instance that is MASTER" in steps
    assert "restore the lines that you commented out" in steps
    assert "last on the host" not in steps, "no order helps if each host has an address"


def test_instances_that_are_still_commented_out_fail_a_later_import() -> None:
    result = imported(instance(), instance(name="db", address="192.0.2.101/24"))
    assert "web has a peer whose file is not given" in result.said(Severity.ERROR)


def test_steps_only_give_an_order_if_all_addresses_move_together() -> None:
    text = pair("vrrp_sync_group both { group { web\ndb } }\n" + two_instances()).text
    assert "last on the host that has the address" in text
    assert "comment out" not in text


def test_steps_say_that_the_load_repeats_the_scripts_for_backup_and_fault() -> None:
    assert "BACKUP or FAULT once more" in pair(instance("notify /etc/tell")).text
    assert "once more" not in pair(instance()).text


@pytest.mark.parametrize(
    ("web_line", "db_line", "is_warned"),
    [
        ("notify /etc/tell", "notify /etc/tell", True),
        ("notify_fault /etc/down", "notify_backup /etc/down", True),
        ('notify_backup "/etc/down web"', 'notify_backup "/etc/down db"', False),
        ("notify_master /etc/up", "notify_master /etc/up", False),
        ("notify_backup /etc/down\nnotify_fault /etc/down", "", False),
    ],
)
def test_import_warns_of_a_backup_script_that_independent_instances_share(web_line: str, db_line: str, is_warned: bool) -> None:
    assert ("even on a host that is MASTER" in pair(two_instances(web_line, db_line)).said(Severity.WARNING)) is is_warned


@pytest.mark.parametrize(
    ("lines", "delay"), [(("interval 7", "timeout 3", "fall 3"), "6s"), (("interval 2", "fall 2"), "2s"), (("timeout 3",), "")]
)
def test_import_says_how_much_later_a_hanging_check_fails(lines: tuple[str, ...], delay: str) -> None:
    notes = pair(check(*lines) + instance(TRACKS)).said(Severity.NOTICE)
    assert f"if alive hangs, it fails up to {delay} later than under keepalived" in notes if delay else "hangs" not in notes
