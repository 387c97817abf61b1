"""Secrets on real hosts without ssh: they reach every node, and appear in no output and no other file."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor

import pytest

from standfast.lab import lab_network
from standfast.lab.lab_network import Lab, path_of_commands, wait_until
from tests.live.rigs import earlier_release

pytestmark = [pytest.mark.live, pytest.mark.thorough]

SECRETS = "/var/lib/pacemaker/lrm/secrets"


@pytest.fixture
def lab():
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")
    with Lab(["test-node-1", "test-node-2"]) as made:
        yield made


def shell(host, line):
    return host.type("bash -s 2>&1", stdin=line, check=False).strip()


def wait_for_pair(host):
    wait_until("both nodes are online", lambda: "Online: [ test-node-1 test-node-2 ]" in shell(host, "crm status"), 60, 0.5)
    host.type("crm_resource --wait")


def test_cib_secrets_are_copied_to_a_node_that_joins_or_rejoins(lab):
    one, two = lab.hosts.values()
    token = one.type("crm cluster init --vip 172.16.0.100/24 --yes").split()[-1]
    one.type("crm configure primitive db ocf:pacemaker:Dummy op monitor interval=60s")
    one.type("cibsecret set db passwd MARK-first; cibsecret set db fake MARK-obsolete")
    two.type("crm cluster join", stdin=token)
    wait_for_pair(one)
    assert shell(two, "cibsecret get db passwd") == "MARK-first"
    assert shell(two, "cibsecret set db passwd MARK-second") == ""
    assert shell(one, "cibsecret get db passwd") == "MARK-second"

    two.type("crm cluster stop")
    assert "test-node-2 is offline" in shell(one, "cibsecret set db passwd MARK-third")
    one.type("cibsecret delete db fake")
    two.type("crm cluster start")
    wait_for_pair(one)
    assert shell(two, f"cibsecret get db passwd; ls {SECRETS}/db").split() == [
        "MARK-third",
        "passwd",
        "passwd.sign",
    ]
    assert "Failed" not in shell(one, "crm status"), "a probe ran before its secret had arrived"
    for host in (one, two):
        assert shell(host, "grep -rl MARK- /var/lib/standfast /var/log/corosync /run/standfast -D skip") == ""
        assert "MARK-" not in shell(host, "cibadmin -Q; crm history; bzcat /var/lib/standfast/pengine/*.bz2")

    assert shell(two, f"rm -r {SECRETS}/db; crm doctor").startswith("OK")
    assert shell(two, "cibsecret get db passwd") == "MARK-third"
    shell(two, f"mv {SECRETS} {SECRETS}.away; touch {SECRETS}")
    assert "the secret passwd of db is missing on test-node-2" in shell(one, "crm doctor")
    shell(two, f"rm {SECRETS}")
    assert shell(one, "cibsecret sync; crm doctor").startswith("OK")


NOTING_AGENT = """#!/bin/sh
case $1 in meta-data) echo '<resource-agent name="noting"><parameters><parameter name="password"/></parameters></resource-agent>'
exit;; esac
echo "$OCF_RESOURCE_INSTANCE $1 $OCF_RESKEY_password" >> /run/seen
state=/run/noting-$OCF_RESOURCE_INSTANCE
case $1 in start) touch $state;; stop) rm -f $state;; monitor) [ -e $state ] || exit 7;; esac
"""
NOTING_FENCE_AGENT = """#!/bin/sh
input=$(cat)
case "$1$input" in *metadata*) echo '<resource-agent name="fence_dummy"><actions><action name="off"/></actions></resource-agent>'
exit;; esac
echo "fence $(echo "$input" | sed -n 's/^action=//p') $(echo "$input" | sed -n 's/^password=//p')" >> /run/seen
"""


def install_noting_agents(host):
    host.type("mount -t tmpfs none /usr/lib/ocf/resource.d/heartbeat")
    host.write("/usr/lib/ocf/resource.d/heartbeat/noting", NOTING_AGENT.encode(), 0o755)
    host.write("/srv/fence", NOTING_FENCE_AGENT.encode(), 0o755)
    host.type("mount --bind /srv/fence /usr/sbin/fence_dummy")


def test_secret_moves_and_ends_with_its_resource_whichever_tool_changes_it(lab):
    one, two = lab.hosts.values()
    for host in (one, two):
        install_noting_agents(host)
    two.type("crm cluster join", stdin=one.type("crm cluster init --vip 172.16.0.100/24 --yes").split()[-1])
    wait_for_pair(one)
    one.type("crm configure save /srv/before; cibsecret -C set db password hush")
    one.type("crm -w configure primitive db ocf:heartbeat:noting password=lrm:// op monitor interval=1s")

    def secrets_after(line):
        one.type(f"{line}; crm_resource --wait")
        (files,) = {shell(host, f"crm doctor >/dev/null; cd {SECRETS}; grep -rx hush * 2>/dev/null") for host in (one, two)}
        return files

    rename = """cibadmin -Q -o resources | sed 's/"db/"shop/' | cibadmin --replace -o resources -p"""
    assert secrets_after(rename) == "shop/password:hush"
    assert secrets_after("crm configure save /srv/with-shop; crm -F configure load replace /srv/before") == ""
    assert secrets_after("crm -F configure load replace /srv/with-shop") == "shop/password:hush"
    assert "Failed" not in shell(one, "crm status")
    assert secrets_after("crm_resource --delete -r shop -t primitive") == ""
    seen = shell(one, "cat /run/seen").splitlines() + shell(two, "cat /run/seen").splitlines()
    assert {"db start hush", "db stop hush", "shop start hush", "shop stop hush"} <= set(seen)
    assert all(line.endswith(" hush") for line in seen), seen
    one.type("cibsecret -C delete shop password; cibsecret -C delete db password")
    assert [shell(host, "grep -rl hush /var/lib/pacemaker /var/lib/standfast") for host in (one, two)] == ["", ""]


RUNS_BY_HAND = {
    **{
        f"crm_resource -r db --force-{option}": f"db {action} hush"
        for option, action in (
            ("start", "start"),
            ("check", "monitor"),
            ("promote", "promote"),
            ("demote", "demote"),
            ("stop", "stop"),
        )
    },
    "crm_resource -r db --validate": "db validate-all hush",
    "crm configure rsctest db": "db start hush",
    "crm maintenance on db; crm maintenance action db reload": "db reload hush",
    "stonith_admin --query power": "fence monitor quiet",
    "stonith_admin --list-targets power": "fence list quiet",
    "crm_resource -r power --validate": "fence monitor quiet",
}


def test_agents_that_are_run_by_hand_get_their_secrets(lab):
    one, _ = lab.hosts.values()
    install_noting_agents(one)
    one.type("crm cluster init --vip 172.16.0.100/24 --yes; cibsecret -C set db password hush")
    one.type("cibsecret -C set power password quiet")
    definitions = (
        "primitive db ocf:heartbeat:noting password=lrm:// meta target-role=Stopped\n"
        "primitive power stonith:fence_dummy password=lrm://\n"
    )
    one.type("crm -w -F configure load update -", stdin=definitions)
    wrong = {}
    for command, expected in RUNS_BY_HAND.items():
        said, seen = shell(one, f": > /run/seen; {command}"), shell(one, "cat /run/seen")
        if expected not in seen.splitlines() or "lrm://" in seen or "hush" in said or "quiet" in said:
            wrong[command] = said, seen
    assert wrong == {}


@pytest.mark.timeout(300)
def test_secrets_of_a_release_without_a_ledger_survive_the_upgrade(lab, tmp_path):
    """One node has missed a change and a deletion. The last secret is as Pacemaker has left it."""
    one, two = lab.hosts.values()
    one.path = two.path = earlier_release.install(earlier_release.FIFTH, tmp_path)
    two.type("crm cluster join", stdin=one.type("crm cluster init --vip 172.16.0.100/24 --yes").split()[-1])
    wait_for_pair(one)
    one.type("crm configure primitive db ocf:pacemaker:Dummy; crm configure primitive app ocf:pacemaker:Dummy")
    one.type("cibsecret set db passwd first; cibsecret set db fake obsolete; cibsecret set app passwd inherited")
    two.type("crm cluster stop")
    one.type("cibsecret set db passwd second; cibsecret delete db fake")
    one.type("crm cluster stop")
    for host in (one, two):
        host.type(f"rm -r {SECRETS}/.versions/app")
        host.path = path_of_commands()
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda host: host.type("crm cluster start"), (two, one)))
    wait_for_pair(one)

    show = f"cibsecret get db passwd; cibsecret get app passwd; ls {SECRETS}/db"
    for fault in ("true", f"rm -r {SECRETS}/*"):
        assert shell(two, f"{fault}; crm doctor").startswith("OK")
        assert [shell(host, show).split() for host in (one, two)] == [["second", "inherited", "passwd", "passwd.sign"]] * 2
    assert "set-aside" not in shell(two, f"ls {SECRETS}/..")


CONFIGURATION = """
primitive db ocf:pacemaker:Dummy params fake=postgres://app:MARK1@127.0.0.1/db passwd="a'b MARK2"
primitive chk ocf:standfast:check params check="sh -c 'echo $0 $1; exit 1' -uroot -pMARK3" op monitor interval=1s
primitive loud ocf:heartbeat:loud params api_key=MARK4 login=lrm:// meta migration-threshold=1
alert hook /srv/loud attributes token=MARK5 to http://u:MARK6@127.0.0.1:9/services/MARK7
node test-node-1 attributes bmc_password=MARK8
"""
LOUD_AGENT = """#!/bin/sh
case $1 in meta-data) echo '<resource-agent name="loud"/>'; exit;; stop) exit;; monitor) exit 7;; esac
echo "ocf-exit-reason:refused $OCF_RESKEY_api_key $OCF_RESKEY_login $token $CRM_alert_recipient" >&2; exit 1
"""
WATCH = """python -c 'import socket, sys; s = socket.socket(socket.AF_UNIX); s.connect("/run/standfast/manager-watch.sock")
s.sendall(b"{\\"verb\\": \\"%s\\"}\\n"); print(s.makefile().readline())'"""
OUTPUTS = (
    "crm status full",
    "crm_mon -1 -rfoA",
    "crm_mon --output-as=xml",
    "crm doctor",
    "crm resource why loud",
    "crm history",
    "crm history -o json",
    "crm history diff 0 live",
    "crm configure show",
    "crm configure show xml",
    "cibadmin -Q -o status",
    "cat /var/log/corosync/corosync.log /var/lib/standfast/history.sqlite*  | strings",
    "cd /srv; crm_report -S -d report; find report -type f -exec bzcat -f {} +",
    WATCH % "status",
    WATCH % "history",
)


def test_passwords_in_the_configuration_appear_in_no_command_output(lab):
    one, _ = lab.hosts.values()
    one.type("groupadd -f standfast-watch; crm cluster init --vip 172.16.0.100/24 --yes")
    one.type("cat > /srv/loud; chmod 755 /srv/loud", stdin=LOUD_AGENT)
    one.type("mount -t tmpfs none /usr/lib/ocf/resource.d/heartbeat")
    one.type("cp /srv/loud /usr/lib/ocf/resource.d/heartbeat; cibsecret -C set loud login MARK9")
    one.type("crm -F configure load update -", stdin=CONFIGURATION)
    wait_until("the failures are recorded", lambda: "refused" in shell(one, "crm history"), 30, 0.5)
    wait_until("the check fails", lambda: "exit code 1" in shell(one, "crm status"), 30, 0.5)
    assert "[alert.failed]" in shell(one, "cat /var/log/corosync/corosync.log")
    shown = {command: shell(one, command) for command in OUTPUTS}
    assert all('"ok":true' in shown[WATCH % verb] for verb in ("status", "history"))
    assert [(command, line) for command, text in shown.items() for line in text.splitlines() if "MARK" in line] == []


def commands_of_doctor(host):
    return [line.partition("Type:")[2] for line in shell(host, "crm doctor").splitlines() if "Type:" in line]


def test_commands_suggested_by_doctor_recover_a_node_with_damaged_files(lab):
    one, two = lab.hosts.values()
    one.type("crm cluster init --vip 172.16.0.100/24 --yes; crm -w resource meta ha-vip set priority 77")
    for host in (one, two):
        if host is two:
            two.type("crm cluster join", stdin=one.type("crm cluster invite").split()[-1])
            wait_until("the history has arrived", lambda: "added ha-vip" in shell(two, "crm history"), 30, 0.5)
        host.type("crm cluster stop; truncate -s 100 /var/lib/standfast/journal")
        if host is two:
            host.type("truncate -s 3 /var/lib/standfast/engine/view-seq")
        host.type("yes | dd of=/var/lib/standfast/history.sqlite bs=4096 seek=1 count=1 conv=notrunc iflag=fullblock")
        assert "/var/lib/standfast/journal is damaged" in shell(host, "crm doctor")
        assert shell(host, "crm cluster start; echo $?").endswith("1")
        for command in commands_of_doctor(host):
            host.type(command)
        host.type("crm cluster wait-for-startup; crm_resource --wait")
        assert "priority=77" in shell(host, "crm configure show ha-vip")
        assert shell(host, "crm doctor").startswith("OK")
    wait_until("the history has come back", lambda: "added ha-vip" in shell(two, "crm history"), 30, 0.5)
