"""Declared files on a real pair without sshd, and the commands that would otherwise need SSH (docs/files.md)."""

from __future__ import annotations

import pytest

from standfast.lab import lab_network
from standfast.lab.lab_network import Lab, wait_until
from tests.live.rigs.durations import holds_for

pytestmark = [pytest.mark.live, pytest.mark.thorough]

CHECK = "! grep -r typo /srv/site && ! grep -rf /run/unwelcome /srv/site"
RELOAD = "cat /srv/site/a /srv/site/b | xargs >> /run/reloads; ! grep -rf /run/fatal /srv/site"
SERVICE = b"""#!/bin/sh
case $1 in
start) touch /run/web-starts; echo > /run/web;;
stop) rm -f /run/web-starts;;
status) [ -e /run/web-starts ] || exit 3;;
esac
"""


def shell(host, line):
    return host.type("bash -s 2>&1", stdin=line, check=False).strip()


def expect(host, line, text, timeout_s=20):
    wait_until(f"`{line}` shows {text!r} on {host.name}", lambda: text in shell(host, line), timeout_s, 0.1)


def wait_until_current(host):
    expect(host, "crm files status && echo equal", "one: current\n  two: current\nequal")


@pytest.fixture(autouse=True)
def _needs_hosts():
    if not lab_network.is_possible():
        pytest.skip("hosts are built out of namespaces: that needs root, unshare and setpriv (package util-linux)")


@pytest.fixture
def lab():
    with Lab(["one", "two"]) as made:
        one, two = made.hosts.values()
        two.type("crm cluster join", stdin=one.type("crm cluster init --vip 172.16.0.100/24 --yes").split()[-1])
        one.type("crm cluster wait-for-startup")
        yield made


@pytest.fixture
def pair(lab):
    one, two = lab.hosts.values()
    for host in (one, two):
        host.type(f"mkdir /srv/site; cd /srv/site; echo {host.name} | tee a b c; touch /run/unwelcome /run/fatal")
    said = one.type(f"crm script run files path=/srv/site check='{CHECK}' reload='{RELOAD}' exclude='*.log'")
    assert "one and two differ: /srv/site/a" in said
    assert "-two\n+one" in one.type("crm files diff /srv/site")
    one.type("crm files send /srv/site")
    expect(two, "cat /run/reloads", "one one")
    wait_until_current(one)
    return one, two


def test_changes_arrive_whole_and_mistakes_stay_on_their_host(pair):
    one, two = pair
    two.type(
        "cd /srv/site; echo 2 > a; mkdir -p d/e; sleep 0.6; ln -s ../a d/e/l; sleep 0.6; echo 2 > b; chmod 600 b; rm c; >x.log"
    )
    expect(one, "cd /srv/site; cat /run/reloads; stat -c %a b; readlink d/e/l; ls | xargs", "2 2\n600\n../a\na b d")
    assert one.read("/run/reloads") == "2 2\n"

    one.type("echo typo MARK > /srv/site/a")
    expect(two, "crm status", "a change of /srv/site on one is held back")
    assert "typo MARK" in shell(one, "crm files status")
    assert "MARK" not in shell(one, "cibadmin -Q; crm doctor; crm history log")
    one.type("crm files discard /srv/site")

    two.type("echo module > /run/unwelcome")
    before = two.type("stat -c %i%z /srv/site/a")
    one.type("echo module > /srv/site/a")
    expect(one, "crm doctor", "the check fails there")
    assert two.type("stat -c %i%z /srv/site/a") == before, "the service could have seen the change"

    two.type("echo crash > /run/fatal")
    one.type("echo crash > /srv/site/a")
    expect(one, "crm doctor", "the reload failed there")
    assert two.read("/run/reloads").endswith("crash 2\n2 2\n")

    one.type("mount -t tmpfs tmpfs /srv/site")
    expect(two, "crm status", "no longer on the file system")
    one.type("umount /srv/site; rm -r /srv/site/*")
    expect(two, "crm status", "most of it is gone")
    one.type("crm files discard /srv/site; echo 3 > /srv/site/a")
    expect(two, "cat /srv/site/a", "3")

    number = two.type("crm files versions /srv/site/c").split()[-6]
    two.type(f"crm files versions /srv/site/c {number} --restore")
    expect(one, "cat /srv/site/c", "one")


def test_a_host_that_was_away_catches_up_before_it_serves_and_a_split_loses_nothing(lab, pair):
    one, two = pair
    one.type("crm configure primitive web ocf:pacemaker:Dummy params state=/run/web; crm configure clone webs web; crm wait")
    two.type("crm cluster stop")
    one.type("echo slow > /srv/site/a; echo module > /srv/site/b")
    expect(one, "cat /run/reloads", "slow module")
    two.type("rm /run/unwelcome; mkfifo /run/unwelcome; crm cluster start")  # Its check blocks until the pipe is written to.
    expect(two, "pgrep -af 'grep -r[f]'", "unwelcome")
    holds_for("the service waits", 2, lambda: not shell(two, "ls /run | grep -x web"))
    two.type("echo nothing > /run/unwelcome; rm /run/unwelcome; touch /run/unwelcome")
    expect(two, "ls /run/web && cat /srv/site/a", "/run/web\nslow")

    one.type("crm node maintenance two")
    two.type("echo upgraded > /srv/site/b")
    expect(one, "crm status", "two is in standby, in maintenance or in a roll")
    assert one.read("/srv/site/b") == "module\n"
    one.type("crm node ready two")
    expect(two, "crm status", "it may be part of a package upgrade")
    assert one.read("/srv/site/b") == "module\n"
    two.type("crm files send /srv/site")
    expect(one, "cat /srv/site/b", "upgraded")

    lab.part()
    for host in pair:
        expect(host, "crm status", "OFFLINE")
        host.type(f"echo split-{host.name} > /srv/site/a")
        expect(host, "cat /run/reloads", "split")
    lab.part(healed=True)
    expect(one, "crm status", "/srv/site has a conflict between one and two: both have changed /srv/site/a", 40)
    expect(one, "crm files versions /srv/site/a", "two's side of a conflict")
    two.type("crm files send /srv/site")
    expect(one, "cat /srv/site/a", "split-two")
    wait_until_current(one)

    wakeups = f"grep -h ^voluntary /proc/{one.type('pgrep -x sf-files').strip()}/status"
    before = one.type(wakeups)
    holds_for("the idle worker sleeps", 3, lambda: one.type(wakeups) == before)


@pytest.mark.timeout(400)
def test_a_patch_stays_on_its_host_between_the_halves_of_a_roll_and_after_a_cancel(pair):
    one, two = pair
    two.type("crm cluster roll drain; echo upgraded > /srv/site/a")
    one.type("echo renewed > /srv/site/b")
    expect(two, "cat /srv/site/b", "renewed")
    two.type("crm cluster roll return")
    expect(one, "crm status", "one lacks a change of /srv/site from two")
    one.type("crm cluster roll drain; crm cluster roll cancel; crm node online one")
    holds_for("the unpatched host keeps its file", 2, lambda: one.read("/srv/site/a") == "one\n")
    one.type("crm cluster roll drain; echo upgraded > /srv/site/a; crm cluster roll return")
    wait_until_current(one)


def test_a_change_is_not_put_in_place_while_a_service_starts(pair):
    one, two = pair
    two.type("mkfifo /run/web")  # The start blocks until the pipe is read.
    two.write("/etc/init.d/web", SERVICE, 0o755)
    one.write("/etc/init.d/web", b"#!/bin/sh\n[ $1 != status ] || exit 3\n", 0o755)
    one.type("printf 'primitive web lsb:web op start timeout=60s\\nlocation here web -inf: one\\ncommit\\n' | crm configure")
    expect(two, "ls /run", "web-starts")
    one.type("cd /srv/site; echo 2 | tee a b")
    expect(two, "ls -A /srv/site", ".standfast-")
    holds_for("the start sees the old files", 2, lambda: two.type("cat /srv/site/a /srv/site/b") == "one\none\n")
    two.type("cat /run/web")
    expect(two, "cat /run/reloads", "2 2", 8)


def test_three_nodes_share_one_file_and_two_of_them_a_folder():
    with Lab(["one", "two", "three"]) as lab:
        one, two, three = lab.hosts.values()
        two.type("crm cluster join", stdin=one.type("crm cluster init --yes").split()[-1])
        three.type("crm cluster join", stdin=one.type("crm cluster invite").split()[-1])
        for host in (one, two, three):
            host.type(f"echo {host.name} | tee /srv/site.conf /srv/beside")
        one.type("mkdir /srv/site; echo one > /srv/site/a; crm script run files path=/srv/site nodes='one two'")
        said = one.type("crm script run files path=/srv/site.conf source=two check='! grep typo /srv/site.conf'")
        assert "/srv/site.conf is the same on one" in said
        expect(one, "crm files status && echo equal", "equal")
        three.type("cd /srv; echo saved > new; mv new site.conf")
        for host in (one, two):
            expect(host, "cd /srv; cat site/a site.conf beside | xargs", f"one saved {host.name}")
        assert shell(three, "ls /srv | grep site") == "site.conf"

        one.type("kill -KILL $(pgrep -x sf-files)")
        one.type("echo restarted > /srv/site.conf")
        expect(three, "cat /srv/site.conf", "restarted")


def test_ten_thousand_files_disturb_no_heartbeat_and_a_power_cut_leaves_no_half_of_them(lab):
    one, two = lab.hosts.values()
    one.type("mkdir /srv/site; cd /srv/site; head -c 100M /dev/urandom | split -d -a 5 -b 10486")
    views = "grep -c engine.view /var/log/corosync/corosync.log"
    before = one.type(views)
    one.type("crm script run files path=/srv/site reload='test ! -e /run/hangs || sleep 50'")
    digest = "cd /srv/site && ls -A | wc -l && cat * | md5sum"
    expect(two, "ls /srv/site | wc -l", "10000", 90)
    wait_until_current(one)
    assert two.type(digest) == (old := one.type(digest))
    assert old.startswith("10000")
    assert one.type(views) == before

    two.type("touch /run/hangs")
    one.type("cd /srv/site; for file in x0000?; do echo new > $file; done")
    expect(two, "grep -x new /srv/site/x00009", "new")
    lab.cut_power("two")
    lab.cut_power("one")
    lab.restore_power("two")
    two.type("rm /run/hangs; crm cluster start", check=False)
    wait_until("the address is served", two.holds, 60, 0.05)
    assert two.type(digest) == old, "a change whose reload has never succeeded is taken back before the host serves"


def test_a_closed_port_is_named_and_keeps_no_service_down(pair):
    one, two = pair
    one.type("crm configure primitive web ocf:pacemaker:Dummy params state=/run/web; crm configure clone webs web; crm wait")
    two.type("crm cluster stop")
    one.type("ip rule add ipproto tcp sport 5405 blackhole; echo new > /srv/site/a")
    two.type("crm cluster start")
    expect(two, "ls /run/web && echo started", "started", 15)
    expect(one, "crm doctor", "TCP port 5405 of 172.16.0.10: no answer")
    one.type("ip rule del ipproto tcp sport 5405 blackhole")
    expect(two, "cat /srv/site/a", "new")
    wait_until_current(one)


def test_reports_logs_and_copies_need_no_ssh(lab):
    one, two = lab.hosts.values()
    assert not shell(two, "pgrep -x sf-files; ss -Hltn"), "a host without declared files runs and opens nothing for them"
    assert " two " in one.type("crm history log two")
    assert "report/two/ha-log.txt" in one.type("crm report /tmp/report && tar tf /tmp/report.tar*")

    one.type("echo '# a remark' >> /etc/corosync/corosync.conf; crm corosync push")
    assert "# a remark" in two.read("/etc/corosync/corosync.conf")

    for host in (one, two):
        host.type(f"mkdir /srv/site; cd /srv; echo {host.name} | tee public private site/a; chmod 600 private site/a")
    assert "+two" in one.type("crm cluster diff /srv/public")
    assert "+two" not in shell(one, "crm cluster diff /srv/private")
    assert "first run crm script run files path=/srv/public" in shell(one, "crm cluster copy /srv/public")
    assert "cannot be reached by ssh" in shell(one, "crm cluster run hostname")

    one.type("crm script run files path=/srv/site")
    assert "+two" in one.type("crm cluster diff /srv/site/a")
    one.type("crm cluster copy /srv/site/a")
    assert two.type("cd /srv; cat public site/a; stat -c %a site/a").split() == ["two", "one", "600"]
