"""Pacemaker's tools on a CIB file, in the cases that Pacemaker itself once got wrong."""

from __future__ import annotations

import contextlib
import os
import pty
import re
import shlex
import shutil
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from standfast.base.exit_codes import EXIT_TIMEOUT
from standfast.base.report import Refused, error
from standfast.client.daemon_connection import Connection
from standfast.tools.pacemaker import crmadmin
from tests.unit.tools.tool_rig import run

if TYPE_CHECKING:
    from tests.unit.tools.conftest import CibManager, FakeDaemon

Answer = Callable[[str], str]

AGENT = "OCF_RESKEY_CRM_meta_on_node=db2"
MAINTENANCE = "crm_attribute -n maintenance-mode -v true"
STATEFUL = '<primitive id="p" class="ocf" provider="pacemaker" type="Stateful"/>'
MASTER = f"""cibadmin -C -o resources -X '<master id="ms" description="old">{STATEFUL}</master>'"""


def with_rule(resource: str, kind: str, expression: str, name: str, value: str) -> str:
    """Return the command that gives a primitive an attribute under a rule, which overrides its other attributes."""
    block = f'<{kind} id="s" score="9"><rule id="r" score="0">{expression}</rule><nvpair id="n" name="{name}" value="{value}"/>'
    return f"""cibadmin -M -c -o resources -X '<primitive id="{resource}">{block}</{kind}></primitive>'"""


ON_DB1 = '<expression id="e" attribute="#uname" operation="eq" value="db1"/>'
SINCE_2000 = '<date_expression id="e" operation="gt" start="2000-01-01"/>'
UNTIL_2000 = '<date_expression id="e" operation="lt" end="2000-01-01"/>'


@pytest.fixture
def answer(run_dir: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Answer:
    """Return a function that runs the commands between `;;` on three_nodes.xml, and returns the last one's transcript."""
    monkeypatch.chdir(run_dir)
    for name in ("cib.xml", "old.xml"):
        shutil.copy(Path(__file__).with_name("three_nodes.xml"), name)

    def run_all(line: str) -> str:
        said = ""
        for words in map(shlex.split, line.split(" ;; ")):
            assert not re.search(r"^= \d+$", said, re.MULTILINE), said
            with monkeypatch.context() as patch:
                for name, value in {"CIB_file": "cib.xml", "CIB_shadow_dir": str(run_dir), "CIB_shadow": ""}.items():
                    patch.setenv(name, value)
                while "=" in words[0]:
                    patch.setenv(*words.pop(0).split("=", 1))
                said = run(words, capsys)
        return said

    return run_all


def matches(pattern: str, text: str) -> bool:
    """Return True if the text has the pattern, or lacks a pattern that begins with `!`. A dot also matches a newline."""
    return (re.search(pattern.removeprefix("!"), text, re.DOTALL) is None) is pattern.startswith("!")


@pytest.mark.parametrize(
    ("line", "pattern"),
    [
        (f"{AGENT} crm_attribute -l forever -n a -v 1 ;; crm_attribute -N db2 -n a -q", r"^1\n$"),
        (f"{AGENT} crm_attribute -N localhost -n a -v 1 ;; crm_attribute -N db2 -n a -q", r"^1\n$"),
        (f"{AGENT} crm_attribute -N Auto -l reboot -n a -v 1 ;; attrd_updater -Q -N db2 -n a", 'value="1"'),
        (f"{AGENT} attrd_updater -N localhost -n a -U 1 ;; attrd_updater -Q -N db2 -n a", 'value="1"'),
        (f"{AGENT} attrd_updater -Q -N auto -n pingd", 'host="db2"'),
        ("crm_attribute -N localhost -n a -v 1", r"name=localhost.*= 105"),
        (f"{AGENT} crm_node -n", r"^db2\n$"),
        (f"{AGENT} OCF_RESOURCE_INSTANCE=data crm_master -v 7 ;; crm_attribute -n master-data", "= 105"),
        ("crm_attribute -t crm_config -n a -v 1 ;; crm_attribute -n a -q", r"^1\n$"),
        ("crm_attribute -N db1 -l reboot -n fail-count-apache#start_0 -v INFINITY ;; crm_failcount -Gq -r apache -N db1", "^INF"),
        ("crm_failcount --query -q --resource apache --node db1 --lifetime reboot", r"^1\n$"),
        ("crm_node -N -1", "= 105"),
    ],
)
def test_attribute_tools_reach_the_node_that_is_meant(line: str, pattern: str, answer: Answer) -> None:
    assert matches(pattern, said := answer(line)), said


@pytest.mark.parametrize(
    ("line", "pattern"),
    [
        ("crm_mon -1", r"Cluster Summary:.*\n\nNode List:.*\n\nActive Resources:.*Resource Group: web:\n    \* vip.*[^\n]\n$"),
        ("crm_mon -1", "!STONITH|Fencing History|mail"),
        ("crm_mon -1 --include=none,options", "STONITH of failed nodes enabled"),
        ("crm_mon -1 -f", r"Migration Summary:\n  \* Node: db1:\n[^\n]*apache[^\n]*last-failure='\w[^\n]*\n\nFailed"),
        ("crm_mon -1 -f", "!Node: db2:"),
        ("crm_mon -1 -t", "exec-time="),
        ("crm_mon -1 -L", "Negative Location Constraints:.*cli-ban-report-on-db2"),
        ("crm_mon -1 -Lnone", "!cli-ban"),
        ("crm_mon -1 -R", r"db1 \(1\)"),
        ("crm_mon -1 --resource=nosuch", "No active resources"),
        ("crm_mon -1 --resource=apache", r"Active Resources:\n  \* Resource Group: web:\n    \* apache[^\n]*\n\nFailed"),
        ("crm_simulate -Q -L -i cron_monitor_60000@db2=7 -S -O cib.xml ;; crm_mon -1", "Failed Resource Actions:.*cron"),
        ("crm_simulate -Q -L -i cron_monitor_60000@db2=7 -S -O cib.xml ;; crm_mon -1 --resource=vip", "!Failed Resource"),
        ("crm_mon -1 -i 500ms", "!= "),
        ("crm_mon -d", "= 64"),
        ("crm_mon --nosuch", "= 64"),
        ("crm_mon -1 --output-as=none", "^$"),
        ("crm_mon --output-as=xml", '<resource id="mail"[^>]*active="false"'),
        ("crm_mon --as-xml", '<crm_mon version=.*<resources>.*<resource id="mail".*</crm_mon>'),
        ("CIB_file=none.xml crm_mon --as-xml", r"^! .*= \d+\n$"),
        ("crm_mon --output-as=html", "<title>Cluster Status</title>"),
        ("crm_mon --output-as=html --html-title=Shop", "<title>Shop</title>"),
        ("crm_mon --web-cgi", "^Content-Type: text/html\n"),
        ("crm_mon --as-html=page.html", "^$"),
        ("crm_mon -s", r"^CLUSTER OK: 2 nodes online, 1 standby node"),
        ("crm_attribute -N db2 -n maintenance -v true ;; crm_mon -s", "1 maintenance node"),
        (f"{MAINTENANCE} ;; crm_mon -1", "Resource management is DISABLED"),
        ("crm_attribute -n stop-all-resources -v true ;; crm_mon -1", "Resource management is DISABLED"),
        ("crm_standby -N db1 -v on ;; crm_mon -1", r"Node db1: standby \(with active resources\)"),
        ("crm_attribute -N db1 -l reboot -n pingd -v 0 ;; crm_mon -1A", "Connectivity is lost"),
        (
            with_rule("ping", "instance_attributes", ON_DB1, "name", "reach")
            + " ;; crm_attribute -N db1 -l reboot -n reach -v 0 ;; crm_mon -1A",
            "reach[^\n]*Connectivity is lost",
        ),
        ("crm_resource -r ping --element -p description -v hello ;; crm_mon -1", "!hello"),
    ],
)
def test_crm_mon_shows_what_its_options_select(line: str, pattern: str, answer: Answer) -> None:
    assert matches(pattern, said := answer(line)), said


@pytest.mark.parametrize(
    ("line", "pattern"),
    [
        ("crm_resource -r apache -m -p target-role -v Stopped ;; crm_resource -Y -r apache", "should remain stopped"),
        ("crm_resource -r web -m -p is-managed -v false ;; crm_resource -Y -r apache", "prevents cluster from stopping"),
        ("crm_resource -Y -r backup --output-as=xml", '<check id="backup" unmanaged="true"'),
        ("crm_resource -O -r apache", r"apache_start_0[^\n]*: complete\n"),
        ("crm_resource -r data-clone --move --promoted -N db1", "= 108"),
        ("crm_resource -r data --move --promoted -N db2 ;; cibadmin -Q -o constraints", 'rsc="data" role="Promoted" node="db2"'),
        ("crm_resource -W -r data", "on: db2\n.*on: db1 Promoted"),
        ("crm_resource -r ping:0 -p dampen -v 5 ;; crm_resource -r ping -g dampen", r"^5\n$"),
        ("crm_resource -r ping -m -d interleave ;; cibadmin -Q -o resources", "!interleave"),
        ("crm_resource -r ping -m -d interleave --force ;; cibadmin -Q -o resources", "interleave"),
        ("crm_resource -r vip -q", '<primitive id="vip"'),
        ("crm_resource -r vip -a", "!Resources colocated|Locations:\n$"),
        (with_rule("vip", "meta_attributes", ON_DB1, "priority", "5") + " ;; crm_resource -r vip -m -g priority", "!^5"),
        (with_rule("vip", "utilization", SINCE_2000, "cpu", "5") + " ;; crm_resource -r vip -z -g cpu", r"^5\n$"),
        (with_rule("vip", "utilization", UNTIL_2000, "cpu", "5") + " ;; crm_resource -r vip -z -g cpu", "not found"),
        (f"{MASTER} ;; crm_resource -r ms -m -p priority -v 5 ;; crm_resource -r ms -m -g priority", r"^5\n$"),
        (f"{MASTER} ;; crm_resource -r ms --element -d description ;; cibadmin -Q -o resources", "!description"),
        ("crm_resource --list-ocf-alternatives nosuch", "nosuch.*= 105"),
        ("crm_resource --wait -T 4294968", "^$"),
    ],
)
def test_crm_resource_reads_and_changes_the_resource_that_is_meant(line: str, pattern: str, answer: Answer) -> None:
    assert matches(pattern, said := answer(line)), said


@pytest.mark.parametrize(
    ("line", "pattern"),
    [
        ("cibadmin -Q -o status", "^<status>"),
        ("cibadmin -d -A //rsc_location --force ;; cibadmin -Q -o constraints", "!rsc_location"),
        ("cibadmin -B ;; crm_diff -o old.xml -n cib.xml --no-version", "^$"),
        ("crm_attribute -n a -v 1 ;; crm_diff -o old.xml -n cib.xml --no-version", "!epoch"),
        ("""crm_diff --cib -O '<cib a="1" b="2"/>' -N '<cib b="2" a="1"/>'""", "^$"),
        ("crm_shadow -b -c d ;; CIB_shadow=d crm_shadow --display", "^<cib .*</cib>"),
        ("crm_shadow -b -c d ;; CIB_shadow=d crm_attribute -n a -v 1 ;; CIB_shadow=d crm_shadow --diff", 'name="a".*= 1'),
        ("crm_shadow -b -c d ;; CIB_shadow=d crm_attribute -n a -v 1 ;; crm_shadow -C d -f ;; crm_attribute -n a -q", "^1"),
        ("crm_simulate -L -S -Q -i ping_monitor_15000@db1=7 -O cib.xml ;; cibadmin -Q -o status", '!lrm_resource id="ping:'),
        ("crm_simulate -L -S -Q --pending", "^$"),
        ("crm_error -nr -- -1010", "^pcmk_rc_cib_modified - [^\n]*\n$"),
        ("crm_error -X -r 2", "^No such file"),
        ("crm_error -r -X 2", "^Invalid parameter"),
        ("CIB_file= crm_standby --version", "^Pacemaker"),
        ("CIB_file= cibsecret --version", "^Pacemaker"),
        ("stonith_admin -I", "!= 64"),
        ("stonith_admin -t soon -L", "= 64"),
    ],
)
def test_other_tools_answer_as_pacemakers_do(line: str, pattern: str, answer: Answer) -> None:
    assert matches(pattern, said := answer(line)), said


@pytest.mark.parametrize(
    ("resource", "program", "exit_code", "ocf_code"),
    [
        ("queue", "queue", 3, 7),
        ("queue", "queue", 1, 7),
        ("queue", "queue", 4, 1),
        ("queue", "queue", 0, 0),
        ("queue", "another", 0, 5),
        ("cron", "systemctl", 3, 7),
        ("cron", "systemctl", 0, 0),
    ],
)
def test_force_check_exits_with_an_ocf_code_for_every_class(
    resource: str, program: str, exit_code: int, ocf_code: int, answer: Answer, run_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (run_dir / program).write_text(f"#!/bin/sh\nexit {exit_code}\n")
    (run_dir / program).chmod(0o755)
    monkeypatch.setenv("PATH", str(run_dir), prepend=":")
    monkeypatch.setattr("standfast.executor.agent_environment.agent_path", lambda agent, _: str(run_dir / agent.type))
    said = answer(f"crm_resource -r {resource} --force-check")
    assert said.endswith(f"= {ocf_code}\n" if ocf_code else "returned 0 (ok)\n"), said


@pytest.mark.slow
def test_crm_mon_ends_when_its_terminal_is_gone_even_without_a_sighup(cluster: CibManager, run_dir: Path) -> None:
    outer, inner = pty.openpty()
    command = [Path(sys.executable).with_name("crm_mon"), "-i", "1"]
    with subprocess.Popen(command, stdout=inner, stderr=inner, env={**os.environ, "STANDFAST_RUN_DIR": str(run_dir)}) as process:
        try:
            os.close(inner)
            os.read(outer, 1)
            os.close(outer)
            assert (process.wait(60) != 0, bool(cluster.asked)) == (True, True)
        finally:
            process.kill()


@pytest.mark.parametrize(("shell", "options"), [("/bin/bash", ["--norc", "--noprofile"]), ("/bin/zsh", [])])
def test_crm_shadow_gives_the_options_of_bash_to_no_other_shell(
    shell: str, options: list[str], answer: Answer, monkeypatch: pytest.MonkeyPatch
) -> None:
    started: list[list[str]] = []
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("os.execv", lambda _program, words: started.append(words))
    answer(f"SHELL={shell} PS1= crm_shadow -c draft")
    assert started == [[shell, *options]]


def test_stonith_admin_sends_its_tag_and_its_timeout_in_seconds(manager: FakeDaemon, capsys: pytest.CaptureFixture[str]) -> None:
    manager.reply("fence", delegate="node2")
    assert run(["stonith_admin", "--reboot", "node1", "-T", "pcs", "-t", "30"], capsys) == ""
    assert [(each["client"].endswith("pcs"), each["timeout_s"]) for each in manager.asked] == [(True, 30)]


@contextlib.contextmanager
def full_backlog(run_dir: Path) -> Iterator[socket.socket]:
    """Yield the socket of a manager that is paused, and at which as many tools wait as the kernel allows."""
    path = str(run_dir / "manager.sock")
    with socket.socket(socket.AF_UNIX) as listener, socket.socket(socket.AF_UNIX) as waiting:
        listener.bind(path)
        listener.listen(0)
        waiting.connect(path)
        yield listener


def test_tool_connects_once_a_busy_manager_has_room_for_it(run_dir: Path) -> None:
    with full_backlog(run_dir) as listener:

        def accept_one() -> None:
            listener.accept()[0].close()

        resume = threading.Timer(0.05, accept_one)
        resume.start()
        try:
            Connection("manager", str(run_dir)).close()
        finally:
            resume.join()


def test_tool_does_not_take_a_paused_manager_for_a_stopped_cluster(run_dir: Path) -> None:
    with full_backlog(run_dir), pytest.raises(Refused) as refusal:
        Connection("manager", str(run_dir), timeout_s=0.05)
    assert refusal.value.exit_code == EXIT_TIMEOUT


@pytest.mark.usefixtures("manager")
def test_crmadmin_gives_up_after_30_seconds_by_default(monkeypatch: pytest.MonkeyPatch) -> None:
    timeouts_s = []

    def time_out(connection: Connection, *_: object) -> None:
        timeouts_s.append(connection.timeout_s)
        raise Refused(error("client.timeout", "no answer"), exit_code=EXIT_TIMEOUT)

    monkeypatch.setattr(Connection, "_send", time_out)
    assert (crmadmin.main(["-D"]), timeouts_s) == (EXIT_TIMEOUT, [30])


@pytest.mark.parametrize(
    ("state", "said"), [("starting", "Pacemaker daemons are starting"), ("stopping", "Pacemaker daemons are shutting down")]
)
def test_crmadmin_names_the_state_of_the_daemons(
    state: str, said: str, cluster: CibManager, capsys: pytest.CaptureFixture[str]
) -> None:
    status = cluster.answers["status"]
    cluster.answers["status"] = lambda request: {**status(request), "local_state": state}
    assert said in run(["crmadmin", "-P"], capsys)


def test_crm_resource_passes_every_option_to_the_agent(answer: Answer, run_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (run_dir / "agent").write_text(f'#!/bin/sh\necho "$OCF_RESKEY_a $OCF_RESKEY_b" > {run_dir}/seen\n')
    (run_dir / "agent").chmod(0o755)
    monkeypatch.setattr("standfast.executor.agent_environment.agent_path", lambda *_: str(run_dir / "agent"))
    monkeypatch.setattr("standfast.host.installed_agents.list_agents", lambda *_: ("Any",))
    monkeypatch.setattr("standfast.host.installed_agents.list_agent_classes", lambda: ("ocf",))
    answer("crm_resource --validate --class ocf --provider site --agent Any --option a=1 --option b=x=y")
    assert (run_dir / "seen").read_text() == "1 x=y\n"
    answer("crm_resource -r report --force-stop a=3 b=4")
    assert (run_dir / "seen").read_text() == "3 4\n"


def test_agent_of_a_database_with_a_replication_key_can_be_run_by_hand(
    answer: Answer, run_dir: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (run_dir / "agent").write_text(f'#!/bin/sh\necho "$OCF_RESKEY_CRM_meta_replication_key" > {run_dir}/seen\n')
    (run_dir / "agent").chmod(0o755)
    monkeypatch.setattr("standfast.executor.agent_environment.agent_path", lambda *_: str(run_dir / "agent"))
    answer("crm_resource -r report --meta --set-parameter replication-key --parameter-value lrm://")
    answer("crm_resource -r report --force-check")
    assert (run_dir / "seen").read_text() == "true\n"


def test_crm_simulate_leaves_no_shadow_file(answer: Answer, run_dir: Path) -> None:
    before = sorted(run_dir.iterdir())
    assert "Transition Summary" in answer("crm_simulate -S -x cib.xml --node-down db1")
    assert sorted(run_dir.iterdir()) == before


def test_crm_shadow_shortens_a_long_name_in_its_prompt(answer: Answer, monkeypatch: pytest.MonkeyPatch) -> None:
    prompts = []
    monkeypatch.setattr("sys.stdin.isatty", lambda: True)
    monkeypatch.setattr("os.execv", lambda *_: prompts.append(os.environ["PS1"]))
    answer(f"SHELL=/bin/sh PS1= crm_shadow -c {'a' * 100}")
    assert prompts == [f"shadow[{'a' * 40}] # "]


SETS = "crm -F configure colocation sets inf: ( cron queue ) report"
SIMULATE_TICKET = "crm_simulate -x cib.xml -O new.xml --ticket-{} ticketA ;; CIB_file=new.xml crm_ticket -t ticketA -G {}"


@pytest.mark.slow
@pytest.mark.thorough
@pytest.mark.parametrize(
    ("line", "pattern"),
    [
        ("crm_resource --help", "!\n= "),
        ("crm_resource --no-such-option", "= 64\n"),
        ("crm_attribute -n missing -G", "= 105\n"),
        ("cibadmin -C -o resources -X '<primitive'", r"^! .*= \d\d\n"),
        ("crm_node -l", "1 db1 member"),
        (SIMULATE_TICKET.format("revoke", "granted"), "^false"),
        (SIMULATE_TICKET.format("grant", "granted"), "^true"),
        (SIMULATE_TICKET.format("standby", "standby"), "^true"),
        (SIMULATE_TICKET.format("activate", "standby"), "^false"),
        ("crm -F configure delete report ;; cibadmin -Q -o constraints", "!report"),
        (
            "crm -F configure primitive new Dummy description=first op stop description=last ;; crm configure show new",
            "first.*last",
        ),
        ("crm -F configure location l cron rule 5: a eq 1 and a eq 1 ;; crm configure show l", "a eq 1 and a eq 1"),
        (f"{SETS} ;; cibadmin -Q -o constraints", 'resource_set[^>]*sequential="false"'),
        ("crm -F configure modgroup web add cron ;; crm configure show web", "group web .* cron"),
        ("crm -F configure op_defaults timeout=77s ;; crm_attribute -t op_defaults -n timeout -G -q", "^77s"),
        ("crm configure primitive new IPaddr2 params nic=eth0", r"\bip\b.*= 1\n"),
        ("crm ra info ocf:standfast:check", "Parameters"),
        ("""cibadmin -M -X '<cib admin_epoch="7"/>' ;; cibadmin -E --force ;; cibadmin -Q""", 'admin_epoch="8"'),
        ("""cibadmin -M -X '<cib admin_epoch="admin_epoch++"/>' ;; cibadmin -Q""", 'admin_epoch="1"'),
        ("crm_attribute -N ghost -n x -v 1", "= 105\n"),
        ("crm_failcount -G", "= 64\n"),
        ("crm_resource -r web --move --master -N db2", "!= 0\n"),
        ("""crm_simulate -x cib.xml -d db1 -O new.xml ;; CIB_file=new.xml cibadmin -Q -A '//*[@uname="db1"]/lrm'""", "= 105\n"),
    ],
)
def test_tools_do_what_early_releases_of_pacemaker_got_wrong(line: str, pattern: str, answer: Answer) -> None:
    assert matches(pattern, said := answer(line)), said
