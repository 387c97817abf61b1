"""Corners in which the import must read a file as keepalived does. Most are bugs that keepalived itself once had."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path

import pytest

from standfast.base.configuration_reader import LocalTime
from standfast.base.report import Refused, Severity
from standfast.crm_language.keepalived import syntax
from standfast.crm_language.keepalived.remainder import conf_without_vrrp
from standfast.scheduler.settings import Settings
from tests.unit.crm_language.keepalived.imports import imported, instance, placed

BALANCER = "virtual_server 192.0.2.100 80 { }\n"
GOOD, BAD = {"a": True, "b": True}, {"a": False, "b": False}


def script(name: str, *lines: str) -> str:
    return "\n".join((f"vrrp_script {name} {{", f"script /bin/{name}", *lines, "}\n"))


def ranked(text: str, *lines: str) -> tuple[str, str]:
    return text + instance("priority 110", *lines), text + instance("priority 100", *lines)


def lines_of(text: str, path: str = "keepalived.conf") -> list[str]:
    return [" ".join(each.words) for each in syntax.parse(text, path, "lily", lambda *_: (), []).block or ()]


@pytest.mark.parametrize("weight", ["-253", "-255", "-600", "-5000", "-20x"])
def test_script_with_any_negative_weight_lowers_the_priority_and_is_no_fault(weight: str) -> None:
    scripts = script("a", f"weight {weight}") + script("b", f"weight {weight}")
    cib = imported(*ranked(scripts, "track_script {\na\nb\n}")).cib()
    assert placed(cib, {"lily": BAD, "rose": BAD}, "lily") == "lily"
    assert placed(cib, {"lily": {"a": False, "b": True}, "rose": GOOD}, "lily") == "rose"


def test_many_failing_scripts_with_large_weights_do_not_add_up_to_a_ban() -> None:
    scripts = "".join(script(name, "weight -253") for name in "abcde")
    cib = imported(*ranked(scripts, "track_script {\na\nb\nc\nd\ne\n}")).cib()
    assert placed(cib, dict.fromkeys(("lily", "rose"), dict.fromkeys("abcde", False)), "rose") == "rose"


@pytest.mark.parametrize(
    ("definition", "entry", "rule"),
    [
        ("weight 5", "a weight 254", "rule 253000: a eq 1"),
        ("weight 5", "a weight 300", "rule 5000: a eq 1"),
        ("weight 5\nweight 6", "a", "rule 6000: a eq 1"),
        ("weight 5 reverse", "a weight 7", "rule -7000: a eq 1"),
        ("weight 5 reverse", "a weight 7 noreverse", "rule 7000: a eq 1"),
        ("weight 0 reverse", "a", "rule -inf: a eq 1"),
        ("weight none", "a", "rule -inf: a eq 0"),
    ],
)
def test_weight_of_a_tracked_script_is_the_one_that_keepalived_applies(definition: str, entry: str, rule: str) -> None:
    assert f"web {rule}\n" in imported(*ranked(script("a", definition), f"track_script {{ {entry} }}")).text


@pytest.mark.parametrize(
    ("lines", "interfaces"),
    [
        ("virtual_routes { 10.9.9.0/24 via 172.16.1.254 dev eth1 }", {"eth0", "eth1"}),
        ("virtual_routes { 10.9.9.0/24 oif eth1 }\ndont_track_primary", {"eth1"}),
        ("virtual_routes { 10.9.9.0/24 dev eth1 no_track }", {"eth0"}),
        ("virtual_routes { 10.9.9.0/24 nexthop dev eth1 nexthop dev eth2 }", {"eth0"}),
        ("virtual_rules { iif eth1 oif eth2 table 5 }", {"eth0", "eth1", "eth2"}),
        ("virtual_ipaddress { 10.1.1.1 dev eth1 }\nnotify /bin/tell", {"eth0", "eth1"}),
        ("virtual_ipaddress { 10.1.1.1 dev eth1 no_track }\nnotify /bin/tell", {"eth0"}),
        ("dont_track_primary\nnotify /bin/tell", set()),
    ],
)
def test_loss_of_an_interface_that_keepalived_tracks_is_a_fault(lines: str, interfaces: set[str]) -> None:
    cib = imported(*ranked("", lines)).cib()
    bans = cib.xpath("//rule[@score='-INFINITY']/expression/@attribute")
    assert {name.removesuffix("-carrier") for name in bans} == interfaces


@pytest.mark.parametrize("addresses", ["192.0.2.1", "192.0.2.1\n192.0.2.2"])
def test_every_imported_address_leaves_its_interface_to_the_host(addresses: str) -> None:
    settings = Settings(imported(instance(address=addresses)).cib(), LocalTime(0))
    assert settings.addresses_on_host_interfaces == settings.addresses != ()


@pytest.mark.parametrize(
    ("entry", "arguments"),
    [
        ("virtual_routes { default inet6 dev eth0 prepend }", "default -6 dev eth0"),
        ("virtual_routes { 10.0.0.0/8 via inet6 fe80::1 dev eth0 }", "10.0.0.0/8 via inet6 fe80::1 dev eth0"),
        ("virtual_rules { table main sup_pl 0 priority 5 }", "table main suppress_prefixlength 0 priority 5"),
    ],
)
def test_words_that_only_keepalived_has_for_routing_are_translated(entry: str, arguments: str) -> None:
    result = imported(instance(entry))
    assert result.values("routes") + result.values("rules") == [arguments]


def test_state_master_is_not_undone_by_a_later_line() -> None:
    assert "preempts at once" in imported(instance("state MASTER", "state BACKUP", "nopreempt")).said(Severity.NOTICE)


def test_script_with_timeout_zero_has_one_second() -> None:
    assert imported(script("a", "interval 5", "timeout 0") + instance("track_script { a }")).values("timeout") == ["1s"]


@pytest.mark.parametrize("content", ["0x10", "\t7", "010"])
def test_tracked_file_may_hold_any_number_that_strtol_reads(content: str, tmp_path: Path) -> None:
    (tmp_path / "down").write_text(content)
    (command,) = imported(f"track_file f {{ file {tmp_path}/down }}\n" + instance("track_file { f weight 0 }")).values("check")
    assert subprocess.call(["sh", "-c", command]) == 1


@pytest.mark.parametrize(
    ("text", "lines"),
    [
        ("priority 150#was 100\nnopreempt!really", ["priority 150", "nopreempt"]),
        ('script "/bin/get /a#b" # "c"', ["script /bin/get /a#b"]),
        ("script /bin/a\\#b\nfile /a${_BANG}b", ["script /bin/a#b", "file /a!b"]),
        ("$P=150 # high\npriority ${P} 1", ["priority 150 1"]),
        ("# $P=1 \\\nnopreempt", ["nopreempt"]),
        ("~SEQ(N, 3) eth$N", ["eth1", "eth2", "eth3"]),
        ("$LAST=0\n~SEQ(N, 2, ${LAST}) eth$N", ["eth2", "eth1", "eth0"]),
        ("~SEQx(N, 0x90, 0x10, 0xa5) fe80::${N}", ["fe80::90", "fe80::a0"]),
        ("~LST({A, B}, {1,2},{3,4}) ~LST(C, 5, 6) ${A}.${B}.${C}", ["1.2.5", "1.2.6", "3.4.5", "3.4.6"]),
        ("$BOTH= \\\n~SEQ(N, 2) a$N \\\nb\n$BOTH", ["a1", "a2", "b"]),
        ("$ROUND= \\\na$N \\\nb$N\n~SEQ(N, 2) $ROUND", ["a1", "b1", "a2", "b2"]),
    ],
)
def test_comments_variables_and_repetitions_are_read_as_keepalived_reads_them(text: str, lines: list[str]) -> None:
    assert lines_of(text) == lines


@pytest.mark.parametrize(
    ("path", "folder"),
    [
        ("keepalived.conf", "/etc/keepalived"),
        ("/tmp/rose.conf", "/etc/keepalived"),
        ("/opt/keepalived/a.conf", "/opt/keepalived"),
    ],
)
def test_folder_variable_names_the_folder_of_the_original_and_not_of_a_copy(path: str, folder: str) -> None:
    assert lines_of("script ${_PWD}/check", path) == [f"script {folder}/check"]


@pytest.mark.parametrize(
    ("settings", "line", "kept"),
    [
        ("", "lvs_sync_daemon_interface eth1", "eth1 id 51"),
        ("global_defs { lvs_sync_daemon eth1 web }\n", "", "eth1 id 51"),
        ("global_defs { lvs_sync_daemon eth1 web 7 }\n", "", "eth1 id 7"),
        ("global_defs { lvs_sync_daemon eth1 port 9 inst web }\n", "lvs_sync_daemon_interface eth2", "eth1 port 9 id 51"),
        ("global_defs { lvs_sync_daemon eth1 }\n", "", "eth1"),
    ],
)
def test_remaining_keepalived_syncs_connections_under_the_same_id(settings: str, line: str, kept: str) -> None:
    file = syntax.parse(settings + instance("virtual_router_id 51", line) + BALANCER, "conf", "lily", lambda *_: (), [])
    assert conf_without_vrrp(file) == f"global_defs {{\n    lvs_sync_daemon {kept}\n}}\nvirtual_server 192.0.2.100 80 {{\n}}\n"


@pytest.mark.parametrize(
    ("text", "lines"),
    [
        ("script \"/bin/a  'b  c'\"", ["script /bin/a  'b  c'"]),
        ('script "/bin/cat\\x20file"', ["script /bin/cat file"]),
        ("$NONE=\n$NONE @lily priority 5\n$NONE @rose priority 6", ["priority 5"]),
        ("  @lily nopreempt\n\t@^lily debug", ["nopreempt"]),
        ("$A=$A\npriority $A\nstate $UNKNOWN", ["priority $A", "state $UNKNOWN"]),
        ("$IN= \\\na \\\nb\n$OUT=$IN \\\nc\n$OUT", ["a", "b", "c"]),
        ("~LST({A, B}, {1}) x${A}y${B}z", ["x1yz"]),
        ("$LONG=x\nfile ${LONG}/tail", ["file x/tail"]),
    ],
)
def test_lines_that_keepalived_once_misread_are_read_as_it_does_now(text: str, lines: list[str]) -> None:
    assert lines_of(text) == lines


@pytest.mark.parametrize(
    "block",
    [
        "virtual_ipaddress\n{\n192.0.2.1\n}",
        "virtual_ipaddress { 192.0.2.1\n}",
        "virtual_ipaddress{192.0.2.1}",
        "virtual_ipaddress {\n@lily 192.0.2.1\n@rose 192.0.2.2\n}",
        "virtual_ipaddress {\n@lily include\taddresses\n}",
        "#" * 5000 + "\nvirtual_ipaddress {\n192.0.2.1\n}",
    ],
    ids=range(6),
)
def test_list_may_have_its_braces_anywhere_and_hold_conditions_and_includes(block: str) -> None:
    file = syntax.parse(block, "conf", "lily", lambda *_: [("addresses", "192.0.2.1")], [])
    assert [entry.text for entry in file.entries("virtual_ipaddress")] == ["192.0.2.1"]


@pytest.mark.parametrize(
    "text",
    [
        instance()[:-2],
        instance() + "}",
        instance() + instance(),
        instance() + "vrrp_sync_group {\ngroup { web }\n}",
        instance(address="default"),
        instance(address="192.0.2.1/24x"),
        instance("~SEQ(N, 3 debug $N", address="${N}"),
    ],
    ids=range(7),
)
def test_file_that_keepalived_rejects_is_refused(text: str) -> None:
    with pytest.raises(Refused, match=r"lily\.conf:\d+"):
        imported(text)


@pytest.mark.parametrize(
    ("text", "name", "values"),
    [
        (instance("virtual_ipaddress_excluded { 192.0.2.7 }").replace("eth0", "eth5"), "nic", ["eth5", "eth5"]),
        ("global_defs { default_interface eth3 }\n" + instance().replace("interface eth0", ""), "nic", ["eth3"]),
        (instance(address="2001:db8::5/64"), "ip", ["2001:db8::5"]),
        (instance(address="192.0.2.1/24 brd -"), "broadcast", ["-"]),
        (instance(address="192.0.2.1/24 noprefixroute"), "noprefixroute", ["true"]),
        (instance("virtual_routes { default6 via fe80::1 dev eth0 }"), "routes", ["::/0 via fe80::1 dev eth0"]),
        (instance("nopreempt", "priority 255", "notify /bin/tell"), "resource-stickiness", ["500"]),
        (instance("preempt_delay 5x", "notify /bin/tell"), "preempt_delay", []),
        (script("a", "rise 2x", "fall -1") + instance("track_script { a }"), "rise", []),
        (script("a", "interval 0") + instance("track_script { a }"), "timeout", ["1s"]),
        (script("a", "user nobody adm") + instance("track_script { a }"), "user", ["nobody:adm"]),
        (script("a") + instance(), "check", []),
        ("vrrp_script a {\ninterval 2\n}\n" + instance("track_script { a }"), "check", []),
        ('vrrp_script a { script "</dev/tcp/127.0.0.1/22" }\n' + instance("track_script { a }"), "check", ["127.0.0.1:22"]),
        ('vrrp_script a { script "test -e /run/ok" }\n' + instance("track_script { a }"), "check", ["test -e /run/ok"]),
        (instance("notify_master \"'/bin/my script' 'a b' c\""), "notify_master", ["'/bin/my script' 'a b' c"]),
        (instance() + "vrrp_sync_group one {\ngroup { web }\nnotify_stop /bin/end\n}", "notify_stop", ["/bin/end"]),
    ],
    ids=range(17),
)
def test_setting_that_keepalived_once_mishandled_is_imported_as_it_is_meant(text: str, name: str, values: list[str]) -> None:
    assert imported(text).values(name) == values


def test_instance_keeps_all_of_more_addresses_than_an_advert_can_carry() -> None:
    addresses = [f"10.0.{number // 200}.{number % 200 + 1}" for number in range(260)]
    assert re.findall(r" ip=(\S+)", imported(instance(address="\n".join(addresses))).text) == addresses


@pytest.mark.parametrize(
    ("in_member", "in_group", "rules"),
    [
        ("track_script { a }", "", ["-inf: a eq 0"]),
        ("track_script { a weight -20 }", "", []),
        ("", "track_script { a weight -20 }", ["-20000: a eq 0"]),
        ("track_script { a weight 0 reverse }", "track_script { a weight 0 reverse }", ["-inf: a eq 1"]),
        ("track_interface { eth1 weight -20 }", "", ["-inf: eth1-carrier eq 0"]),
        ("track_interface { eth1 }", "track_interface { eth1 }", ["-inf: eth1-carrier eq 0"]),
    ],
)
def test_sync_group_counts_each_check_once_and_only_its_own_weights(in_member: str, in_group: str, rules: list[str]) -> None:
    members = instance(in_member) + instance(name="db", address="192.0.2.7")
    text = imported(script("a") + members + f"vrrp_sync_group both {{\ngroup {{ web db }}\n{in_group}\n}}").text
    assert re.findall(r"^location \S+ both rule (.* eq .*)", text, re.MULTILINE) == rules


def test_address_owner_ignores_a_weighted_script() -> None:
    assert imported(script("a", "weight -20") + instance("priority 255", "track_script { a }")).values("check") == []


@pytest.mark.parametrize(("line", "is_strict"), [("", True), ("strict_mode off", False)])
def test_strict_mode_of_an_instance_overrides_the_global_one(line: str, is_strict: bool) -> None:
    result = imported("global_defs { vrrp_strict }\n" + instance(line))
    assert ("strict mode" in result.said(Severity.WARNING)) is is_strict


@pytest.mark.parametrize("line", ["nopreempt", "preempt_delay 30"])
def test_sync_group_preempts_only_when_every_instance_would(line: str) -> None:
    def translated(first: str, second: str) -> str:
        group = "vrrp_sync_group both {\ngroup { web db }\n}"
        files = (
            instance(priority, first) + instance(priority, second, name="db", address="192.0.2.7") + group
            for priority in ("priority 110", "priority 100")
        )
        return imported(*files).text

    assert translated("", line) == translated(line, line) != translated("", "")
