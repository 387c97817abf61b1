"""Tests of `crm script`, `configure template`, `assist` and `rsctest`.

The generated configuration must be valid, and existing resources must not change.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from pathlib import Path

import pytest
from lxml import etree

from standfast.base.report import Refused, error
from standfast.crm_language.script_actions import parameters_of
from standfast.host import agent_action
from standfast.shell.editing.run_script import BUILTIN_SCRIPTS_DIR, ScriptFiles
from standfast.shell.simulate_command import schema_and_scheduler_problems
from standfast.tools.pacemaker import crm_simulate
from tests.unit.shell.configured_shell import configured, ids

pytestmark = pytest.mark.usefixtures("without_data_gate")

VALUES = {
    "id": "svc",
    "ip": "192.0.2.9",
    "check": "killall -0 haproxy",
    "device": "/dev/sdb1",
    "fstype": "xfs",
    "directory": "/srv/data",
    "clientspec": "192.0.2.0/24",
    "nodes": "test-node-1",
    "password": "secret",
}
FOREIGN = """- version: 2.2
  category: Basic
  shortdesc: Mail at a takeover
  include:
    - agent: ocf:heartbeat:Dummy
      name: mail
      parameters:
        - name: state
          type: email
          required: true
      ops: op monitor interval=10
  parameters:
    - name: install
      type: boolean
      value: false
  actions:
    - install: [mailx, postfix]
      when: install
    - include: mail
    - cib: |
        clone c-{{id}} {{id}}
          {{#install}}meta description="{{install}}"{{/install}}
    - crm: resource stop c-{{id}}
"""


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    return tmp_path


# ---- scripts -------------------------------------------------------------------------------------------------------------


SCRIPTS = sorted({path.stem for path in Path(BUILTIN_SCRIPTS_DIR).glob("*.yml")} - {"service", "health", "files"})
"""The script `service` is tested in test_first_service.py, and `health` and `files` make no resource."""


@pytest.mark.slow
@pytest.mark.parametrize("name", sorted(set(SCRIPTS) - {"virtual-ip", "filesystem"}))
@pytest.mark.parametrize("address", [[], ["ip=172.16.0.100"], ["virtual-ip:id=ha-vip"]], ids=["only", "ip", "id"])
def test_each_built_in_script_adopts_an_existing_address_unchanged(name: str, address: list[str]) -> None:
    shell = configured(is_forced=True)
    before = shell.run("configure", "show", "ha-vip")[1]
    asked = [path for path, each in parameters_of(ScriptFiles().load(name)) if each.is_required and path != "virtual-ip:ip"]
    good, _, err = shell.run("script", "run", name, *address, *(f"{path}={VALUES[path.rpartition(':')[2]]}" for path in asked))
    assert good, err
    assert shell.run("configure", "show", "ha-vip")[1] == before
    assert shell.manager.tree().xpath("//primitive[@type='IPaddr2']/@id") == ["ha-vip"]
    assert shell.manager.tree().xpath("//group/primitive[@id='ha-vip'] | //constraints/*[@rsc='ha-vip']")


@pytest.mark.parametrize("name", SCRIPTS)
def test_each_built_in_script_creates_its_resources_and_is_idempotent(name: str) -> None:
    shell = configured(is_forced=True)  # the agents need not be installed on the test machine
    asked = [path for path, parameter in parameters_of(ScriptFiles().load(name)) if parameter.is_required]
    given = [
        f"{path}={VALUES[path.rpartition(':')[2]]}" for path in asked if not (name == "apache" and path.startswith("filesystem"))
    ]
    good, _, err = shell.run("script", "run", name, *given)
    assert good, err
    assert "svc" in ids(shell)
    assert schema_and_scheduler_problems(shell.session, shell.session.cluster.configuration()) == []
    shell.session.options.is_forced = False
    before = len(shell.manager.requests)
    assert shell.run("script", "run", name, *given)[0], "the same again is no change"
    assert all(request["verb"] != "cib.apply" for request in shell.manager.requests[before:])


def test_postgresql_script_moves_the_address_only_after_the_replica_is_promoted(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    """A refused client retries at once, but a client that gets no answer waits a second or two first."""
    shell = configured(is_forced=True)
    assert shell.run("script", "run", "postgresql", "id=pg", "nodes=test-node-1 test-node-2", "virtual-ip:ip=192.0.2.9")[0]
    cib, file = shell.manager.tree(), str(tmp_path / "cib.xml")
    cib.set("have-quorum", "1")
    for state, score in zip(cib.iterfind("status/node_state"), ("1000", "100"), strict=True):
        attributes = etree.SubElement(etree.SubElement(state, "transient_attributes"), "instance_attributes")
        etree.SubElement(attributes, "nvpair", name="master-pg", value=score)
    Path(file).write_bytes(etree.tostring(cib))
    assert crm_simulate.main(["-x", file, "-S", "-O", file]) == 0
    capsys.readouterr()
    assert crm_simulate.main(["-x", file, "-S", "-i", "pg_monitor_3000@test-node-1=7", "-i", "pg_start_0@test-node-1=1"]) == 0
    steps = re.findall(r"Resource action: (pg\S*) +(\w+) on test-node-(\d)", capsys.readouterr().out)
    assert [" ".join(step) for step in steps if "notify" not in step] == [
        "pg demote 1",
        "pg stop 1",
        "pg promote 2",
        "pg-ip stop 1",
        "pg-ip start 2",
    ]


@pytest.mark.parametrize(
    ("fstype", "options", "is_written"),
    [("ext4", "noatime", True), ("xfs", "", True), ("ext4", "noatime,ro", False), ("nfs", "", False), ("ocfs2", "", False)],
)
def test_filesystem_script_monitors_by_writing_only_if_the_mount_allows_it(fstype: str, options: str, is_written: bool) -> None:
    """After an I/O error, ext4 can be unusable but still mounted, and the agent's default monitor checks only the mount."""
    shell = configured(is_forced=True)
    given = [f"fstype={fstype}", *([f"options={options}"] if options else [])]
    assert shell.run("script", "run", "filesystem", "id=data", "device=/dev/sdb1", "directory=/srv/data", *given)[0]
    shown = shell.run("configure", "show", "data")[1]
    assert ("OCF_CHECK_LEVEL=20" in shown) == ("migration-threshold=2" in shown) == is_written
    assert "{{" not in shown


@pytest.mark.parametrize("name", ["galera", "mariadb", "postgresql", "redis"])
def test_database_scripts_restrict_servers_to_the_listed_nodes(name: str) -> None:
    """A third host that only votes has no database, so a start would fail there."""
    shell = configured(is_forced=True)
    given = ["id=db", "nodes=test-node-1,test-node-2", "virtual-ip:ip=192.0.2.9", *(["password=x"] if name == "mariadb" else [])]
    assert shell.run("script", "run", name, *given)[0]
    shown = " ".join(shell.run("configure", "show")[1].replace("\\\n", "").split())
    assert "location db-on-its-nodes db-clone rule -inf: #uname ne test-node-1 and #uname ne test-node-2" in shown
    if name == "galera":
        assert "clone-max=2" in shown
        assert 'wsrep_cluster_address="gcomm://test-node-1,test-node-2"' in shown
    if name == "postgresql":
        assert 'node_list="test-node-1 test-node-2"' in shown


def test_script_refuses_to_change_an_existing_resource() -> None:
    shell = configured()
    good, _, err = shell.run("script", "run", "virtual-ip", "id=ha-vip", "ip=192.0.2.9")
    assert not good
    assert "ha-vip already exists and would be changed" in err
    assert "172.16.0.100" in shell.run("configure", "show", "ha-vip")[1]


def test_script_verify_reports_all_invalid_parameters_together() -> None:
    shell = configured()
    assert "id is missing" in shell.run("script", "verify", "virtual-ip")[2]
    good, _, err = shell.run("script", "verify", "virtual-ip", "id=9x", "ip=192.0.2.300", "cidr=24")
    assert not good
    assert "ip=192.0.2.300: an IP address is expected" in err
    assert "id=9x: an id" in err
    assert "no parameter cidr (did you mean cidr_netmask?)" in err


def test_crmsh_script_creates_its_resources_but_refuses_steps_that_change_the_host(home: Path) -> None:
    (home / "crm" / "scripts" / "mail").mkdir(parents=True)
    (home / "crm" / "scripts" / "mail" / "main.yml").write_text(FOREIGN)
    shell = configured()
    good, out, err = shell.run("script", "verify", "mail", "id=m", "state=a@example.org")
    assert good, err
    assert "clone c-m m" in out
    good, _, err = shell.run("script", "run", "mail", "id=m", "state=a@example.org", "install=yes")
    assert not good
    assert "not carried out: Install packages: mailx, postfix" in err
    assert "m" not in ids(shell)
    good, _, err = shell.run("script", "run", "mail", "id=m", "state=a@example.org", "nodes=test-node-1")
    assert good, err
    assert {"m", "c-m"} <= ids(shell)
    assert shell.manager.find("resources/clone/meta_attributes/nvpair[@value='Stopped']") is not None


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("a: [", "this is not YAML"),
        ("- just a list", "it is not a mapping"),
        ("version: 1.0", "it has format 1.0, and 2.2 is understood"),
        ("version: 2.2\nactions: [{dance: wildly}]", "an action is none of"),
        ("version: 2.2\nactions: [{include: nosuch}]", "an action includes nosuch"),
        ("version: 2.2\ninclude: [{script: bad}]", "includes itself"),
        ('version: 2.2\nactions: [{cib: "{{#id}}primitive x"}]', "{{#id}} is never closed"),
        ("version: 2.2\nactions: [{cib: x, when: a or b}]", "the condition 'a or b' is not understood"),
    ],
)
def test_invalid_script_file_is_refused_with_the_reason(home: Path, text: str, said: str) -> None:
    (home / "crm" / "scripts").mkdir(parents=True)
    (home / "crm" / "scripts" / "bad.yml").write_text(text)
    good, _, err = configured().run("script", "verify", "bad")
    assert not good
    assert said in err


def test_script_json_command_prints_each_result_as_one_json_line() -> None:
    shell = configured()
    listed = [json.loads(line) for line in shell.run("script", "json", '["list"]')[1].splitlines()]
    assert {"name", "category", "shortdesc", "longdesc"} == set(listed[0])
    shown = json.loads(shell.run("script", "json", '["show", "apache"]')[1])
    assert [step.get("name") for step in shown["steps"]] == [None, "virtual-ip", "filesystem"]
    good, out, _ = shell.run("script", "json", '["verify", "virtual-ip", {"id": "v", "ip": "192.0.2.9"}]')
    assert good
    assert json.loads(out)["text"].startswith("primitive v ocf:heartbeat:IPaddr2")
    good, out, _ = shell.run("script", "json", '["run", "nosuch", {}]')
    assert not good
    assert "there is no script nosuch" in json.loads(out)["error"]


# ---- templates -----------------------------------------------------------------------------------------------------------


def test_configure_template_can_be_created_edited_shown_and_applied(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    shell = configured()
    assert shell.run("configure", "template", "new", "v2", "virtual-ip")[0]
    assert "ip is missing" in shell.run("configure", "template", "show", "v2")[2]
    monkeypatch.setenv("VISUAL", "sed -i s/^ip=/ip=192.0.2.9/")
    assert shell.run("configure", "template", "edit", "v2")[0]
    assert 'ip="192.0.2.9"' in shell.run("configure", "template", "show", "v2")[1]
    assert "v2" not in ids(shell)
    good, _, err = shell.run("configure", "template", "apply", "v2")
    assert good, err
    assert {"v2", "ha-vip"} <= ids(shell)
    monkeypatch.setenv("VISUAL", "sed -i s/192.0.2.9/192.0.2.10/")
    assert shell.run("configure", "template", "edit", "v2")[0]
    assert "template apply update changes it" in shell.run("configure", "template", "apply", "v2")[2]
    assert shell.run("configure", "template", "apply", "update", "v2")[0]
    assert "192.0.2.10" in shell.run("configure", "show", "v2")[1]
    assert shell.run("configure", "template", "delete", "v2")[0]
    assert "there is no form v2" in shell.run("configure", "template", "show", "v2")[2]


def test_template_included_by_another_template_is_not_added_twice() -> None:
    shell = configured()
    assert shell.run("configure", "template", "new", "web", "apache", "filesystem", "params", "ip=192.0.2.9", "device=/dev/sdb1")[
        0
    ]
    assert "filesystem:directory is missing" in shell.run("configure", "template", "show", "web")[2]


OLD_FORM = """# Configuration: intranet
%name web
%required
%pfx web
%% file  /etc/web.conf
%optional
%% port
%% label  "in the house"
%generate

primitive web ocf:heartbeat:Dummy
	params fake=%web:label
	opt state=%web:port

monitor web 120s:60s
"""


def test_legacy_crmsh_template_form_can_still_be_applied(home: Path) -> None:
    (home / "crm" / "crmconf").mkdir(parents=True)
    form = home / "crm" / "crmconf" / "intranet"
    form.write_text(OLD_FORM)
    shell = configured()
    good, _, err = shell.run("configure", "template", "apply", "intranet")
    assert good, err
    shown = shell.run("configure", "show", "web")[1]
    assert shown == 'primitive web Dummy \\\n\tparams fake="in the house" \\\n\top monitor interval=120s timeout=60s\n'
    form.write_text(OLD_FORM.replace("/etc/web.conf", ""))
    assert "file is missing in intranet" in shell.run("configure", "template", "show", "intranet")[2]


# ---- assist --------------------------------------------------------------------------------------------------------------


def test_assist_template_moves_common_parameters_into_a_template() -> None:
    shell = configured()
    text = "primitive a Dummy params fake=x state=1\nprimitive b Dummy params fake=x state=2\nassist template a b"
    good, _, err = shell.file(text, "configure")
    assert good, err
    shell.session.has_ended = False
    shown = shell.run("configure", "show", "a", "b", "type:rsc_template")[1]
    assert "rsc_template template-dummy-1 Dummy \\\n\tparams fake=x\n" in shown
    assert "primitive a @template-dummy-1 \\\n\tparams state=1\n" in shown


def test_assist_weak_bond_colocates_resources_with_a_dummy() -> None:
    shell = configured()
    assert shell.file("primitive a Dummy\nprimitive b Dummy\nassist weak-bond a b", "configure")[0]
    shell.session.has_ended = False
    assert "colocation place-constraint-1 inf: ( a b ) place-dummy-1" in shell.run("configure", "show")[1]


# ---- rsctest -------------------------------------------------------------------------------------------------------------


class Agent:
    """A fake agent that starts and stops resources immediately. Only the resource named by `stuck` fails to start."""

    def __init__(self, stuck: str = "") -> None:
        self.running: set[str] = set()
        self.done: list[str] = []
        self.stuck = stuck

    def __call__(self, name: str, agent: str, action: str, parameters: Mapping[str, str], timeout_s: float) -> int:
        self.done.append(f"{action} {name}")
        if action == "start" and name == self.stuck == "slow":
            raise Refused(error("agents.slow", "start of slow took longer than 60 s and was killed"), exit_code=124)
        if action == "start" and name != self.stuck:
            self.running.add(name)
        if action == "stop":
            self.running.discard(name)
        return 1 if name == self.stuck and action == "start" else 7 if action == "monitor" and name not in self.running else 0


def test_rsctest_starts_resources_in_order_and_always_stops_them(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("os.uname", lambda: type("Host", (), {"nodename": "test-node-1"}))
    shell = configured()
    assert "ha-vip runs on test-node-1" in shell.run("configure", "rsctest", "ha-vip")[2]
    stopped = "meta target-role=Stopped"
    assert shell.file(f"primitive a Dummy {stopped}\nprimitive b Dummy {stopped}\nprimitive slow Dummy {stopped}", "configure")[0]
    shell.session.has_ended = False
    for second, agent, good in (("b", Agent(), True), ("b", Agent(stuck="b"), False), ("slow", Agent(stuck="slow"), False)):
        monkeypatch.setattr(agent_action, "run_action", agent)
        assert shell.run("configure", "rsctest", "a", second, "test-node-1")[0] is good
        assert not agent.running
        assert agent.done[:3] == ["monitor a", f"monitor {second}", "start a"]
        assert agent.done[-2:] == [f"stop {second}", "stop a"]
