"""Every keyword and option of keepalived.conf(5)'s VRRP part changes what the import writes, or is named in its notes."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from standfast.base.report import Refused, Severity
from tests.unit.crm_language.keepalived.imports import Imported, Machine, imported

KEYWORDS = [
    (block, keyword)
    for block, keywords in re.findall(
        r"^(\S+):\n((?:    .*\n)+)", Path(__file__).with_name("keywords.txt").read_text(), re.MULTILINE
    )
    for keyword in keywords.split()
]

CONF = """
global_defs {
    smtp_server 192.0.2.25
    notification_email { ops@example.com }
    <global_defs>
}
vrrp_script alive {
    script /home/alive
    user root
    <vrrp_script>
}
vrrp_script spare {
    script /bin/spare
    weight -5
}
vrrp_track_process worker {
    process worker -d
    <vrrp_track_process>
}
vrrp_track_process named {
    process named
}
track_file drain {
    file /run/drain
    <track_file>
}
vrrp_track_file old {
    file /run/old
    <vrrp_track_file>
}
vrrp_sync_group both {
    <vrrp_sync_group>
    group { web }
}
vrrp_instance web {
    interface eth0
    virtual_router_id 5
    virtual_ipaddress {
        192.0.2.100/24 <address>
    }
    track_script {
        alive
        spare
    }
    track_process { worker }
    track_file {
        drain weight 0
        old weight 0
    }
    notify_stop /bin/stop
    <vrrp_instance>
    authentication {
        <authentication>
    }
    auth_hmac {
        <auth_hmac>
    }
}
garp_group {
    <garp_group>
}
track_group statics {
    <track_group>
}
<(file)>
"""
"""A file with a place for a further line in each block."""

LINES = {
    "global_defs": "global_defs { smtp_alert }",
    "vrrp_instance": "vrrp_instance db { virtual_ipaddress { 192.0.2.7 } }",
    "vrrp_sync_group": "vrrp_instance db { virtual_ipaddress { 192.0.2.7 } }\nvrrp_sync_group second { group { db } }",
    "vrrp_script": "vrrp_script more { script /bin/more }",
    "vrrp_track_process": "vrrp_track_process more { process more }",
    ("(file)", "track_file"): "track_file more { file /run/more }",
    "vrrp_track_file": "vrrp_track_file more { file /run/more }",
    "static_routes": "static_routes { 10.0.0.0/8 dev eth0 }",
    "script_user": "script_user nobody",
    "notification_email": "smtp_alert\nnotification_email { boss@example.com }",
    "notification_email_from": "smtp_alert\nnotification_email_from lb@example.com",
    "smtp_server": "smtp_alert\nsmtp_server 192.0.2.26",
    "lvs_sync_daemon": "lvs_sync_daemon eth1",
    "lvs_sync_daemon_interface": "lvs_sync_daemon_interface eth1",
    "group": "group { nothing }",
    "track_interface": "track_interface { eth1 }",
    "track_script": "track_script { missing }",
    "track_process": "track_process { named }",
    "track_file": "track_file { missing }",
    "unicast_peer": "unicast_peer {\n192.0.2.1\n192.0.2.2\n}",
    "virtual_ipaddress": "virtual_ipaddress { 192.0.2.7 }",
    "virtual_ipaddress_excluded": "virtual_ipaddress_excluded { 192.0.2.7 }",
    "virtual_routes": "virtual_routes { 10.0.0.0/8 via 192.0.2.1 }",
    "virtual_rules": "virtual_rules { from 10.0.0.0/8 table 1 }",
    "state": "state MASTER\nnopreempt",
    "param_match": "param_match initial",
    **{
        keyword: f"{keyword} 7"
        for keyword in ["priority", "virtual_router_id", "advert_int", "preempt_delay", "interval", "timeout"]
    },
    **{keyword: f"{keyword} 7" for keyword in ["rise", "fall", "quorum", "quorum_max", "delay", "terminate_delay", "fork_delay"]},
    **{keyword: f"{keyword} other" for keyword in ["interface", "script", "user", "process", "file"]},
    ("vrrp_script", "weight"): "weight 7",
    ("vrrp_track_process", "weight"): "weight 7",
    **{(block, "weight"): "weight 7 typo" for block in ("track_file", "vrrp_track_file")},
    **{f"notify{end}": f"notify{end} /bin/tell" for end in ("", "_master", "_backup", "_fault", "_stop", "_master_rx_lower_pri")},
}
"""A line for each keyword that needs a value."""

_BARE_INSTANCE = "}\nvrrp_instance db { virtual_ipaddress { 192.0.2.7 }"
IN_CONTEXT = {
    "preempt": ("nopreempt", "nopreempt\npreempt"),
    "unicast_src_ip": (
        "unicast_peer {\n192.0.2.1\n192.0.2.2\n}",
        "unicast_peer {\n192.0.2.1\n192.0.2.2\n}\nunicast_src_ip 192.0.2.1",
    ),
    "full_command": ("process worker", "process worker\nfull_command"),
    "default_interface": (_BARE_INSTANCE, f"default_interface eth1\n{_BARE_INSTANCE}"),
}
"""For a keyword that only modifies another line, the lines without and with it."""

ONLY_PERMITS = {"no_virtual_ipaddress"}
"""keepalived needs this to accept an instance without an address, which the import accepts anyway."""


def with_line(block: str, line: str) -> Imported:
    """Import a pair whose first host, which is preferred, has the line in that block."""
    first, second = (re.sub(r"<.*>", "", CONF.replace(f"<{block}>", each)) for each in (line, ""))
    return imported(first, second.replace("interface eth0", "interface eth0\npriority 90"), machine=Machine())


def effects(result: Imported) -> str:
    return re.sub(r"\.conf:\d+", "", result.text)


@pytest.fixture(scope="module")
def plain() -> str:
    return effects(with_line("", ""))


@pytest.mark.parametrize(("block", "keyword"), KEYWORDS)
def test_each_keyword_is_honoured_or_named(block: str, keyword: str, plain: str) -> None:
    without, line = IN_CONTEXT.get(keyword, ("", LINES.get((block, keyword), LINES.get(keyword, keyword))))
    result = with_line(block, line)
    assert "is not a keyword" not in result.text
    before = effects(with_line(block, without)) if without else plain
    is_named_already = re.search(rf"left out: .*\b({block}|{keyword})\b|({block}|{keyword}) is not converted", before)
    assert effects(result) != before or is_named_already or keyword in ONLY_PERMITS


@pytest.mark.parametrize("block", sorted({block for block, _ in KEYWORDS}))
@pytest.mark.parametrize(
    "keyword", ["garp_master_dealy", "snmp_future", "nftables_future", "linkbeat_future", "vrrp_garp_future"]
)
def test_unknown_keyword_is_named_in_every_block(block: str, keyword: str) -> None:
    assert f"{keyword} is not a keyword" in with_line(block, f"{keyword} 1").said(Severity.WARNING)


@pytest.mark.parametrize(
    "option",
    [
        *("brd 192.0.2.127", "broadcast -", "dev eth1", "scope link", "label eth0:1", "peer 192.0.2.9", "home", "-nodad"),
        *("mngtmpaddr", "noprefixroute", "autojoin", "no_track", "preferred_lft 0", "use_vmac", "track_group statics", "typo"),
    ],
)
def test_each_option_of_an_address_is_honoured_or_named(option: str, plain: str) -> None:
    assert effects(with_line("address", option)) != plain


@pytest.mark.parametrize(
    ("block", "line", "said"),
    [
        ("vrrp_instance", "priority 100 nopreempt", "nopreempt after priority is ignored"),
        ("vrrp_instance", "state master", "`state master` counts as BACKUP"),
        ("vrrp_instance", "preempt_delay 1800", "keepalived allows at most 1000 s"),
        ("vrrp_instance", "nopreempt { priority 5 }", "the block after nopreempt is ignored"),
        ("vrrp_instance", "notify /bin/tell nobody :adm", "get no supplementary groups"),
        ("vrrp_instance", "lvs_sync_daemon_interface eth1", "lvs_sync_daemon ends with keepalived"),
        ("authentication", "nopreempt", "nopreempt is not a keyword of authentication"),
        ("address", "label web", "the label web becomes eth0:web here"),
        ("vrrp_script", "weight -20 revers", "only `reverse` may follow a weight"),
        ("vrrp_script", "fall 5000", "counts as 1000"),
        ("vrrp_track_process", "param_match exact", "neither initial nor partial"),
        ("vrrp_sync_group", "group { webb }", "webb is not a member of both"),
        ("vrrp_sync_group", "group { web }", "group is defined twice"),
        ("(file)", "vrrp_sync_group both { group { web } }", "vrrp_sync_group both is defined twice"),
        ("(file)", "vrrp_sync_group more { group { web } }", "more is left out"),
        ("(file)", "vrrp_script alive { script /bin/other }", "vrrp_script alive is defined twice"),
    ],
)
def test_line_that_does_not_do_what_it_seems_to_is_a_warning(block: str, line: str, said: str) -> None:
    assert said in with_line(block, line).said(Severity.WARNING)


@pytest.mark.parametrize(
    "line", ["priority ${_RANDOM 1 200}", "notify ${_ENV HOOK}", "~SEQ(1, 3) debug 1", "~SEQ(N, 1, 0, 3) debug 1"]
)
def test_line_whose_meaning_the_import_cannot_know_is_refused(line: str) -> None:
    with pytest.raises(Refused, match=r"lily\.conf:\d+"):
        with_line("vrrp_instance", line)
