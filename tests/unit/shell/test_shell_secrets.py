"""Tests of how `cibsecret` and `crm resource secret` change the secret files and the CIB."""

from __future__ import annotations

from pathlib import Path

import pytest

from standfast.base.report import Refused
from standfast.host import agent_action, secret_files
from standfast.host.secret_files import intact_secrets, read_secret, write_secret
from standfast.shell.editing import resource_secrets
from standfast.shell.editing.resource_secrets import ResourceSecrets
from standfast.shell.hosts.other_nodes import NodeResult
from standfast.shell.hosts.secret_checks import secret_findings, unused_secrets
from tests.unit.shell.shell_rig import SESSION, Shell

pytestmark = pytest.mark.not_repeated("secret", "these tests set the secret themselves")

IN_CIB = "resources//primitive[@id='ha-vip']/instance_attributes/nvpair[@name='api_token']"


@pytest.fixture(autouse=True)
def _own_state_dir(monkeypatch: pytest.MonkeyPatch, tmp_path_factory: pytest.TempPathFactory) -> None:
    monkeypatch.setattr(resource_secrets, "STATE_DIR", tmp_path_factory.mktemp("state"))


@pytest.fixture
def elsewhere(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Fake the remote commands and file copies, and return the list that records them."""
    done: list[str] = []

    def run(nodes: tuple[str, ...], _: str, command: str) -> list[NodeResult]:
        done.extend(f"{node}: {command}" for node in nodes)
        return [NodeResult(node, 0, b"", "") for node in nodes]

    def copy(nodes: tuple[str, ...], path: str) -> list[NodeResult]:
        return run(nodes, "", f"copy {Path(path).name}")

    monkeypatch.setattr(resource_secrets, "run_command_on_nodes", run)
    monkeypatch.setattr(resource_secrets, "copy_file_to_nodes", copy)
    return done


@pytest.fixture
def shell() -> Shell:
    made = Shell()
    assert made.file(SESSION, "configure")[0]
    made.session.has_ended = False
    return made


def in_cib(shell: Shell) -> str | None:
    pair = shell.manager.find(IN_CIB)
    return None if pair is None else pair.get("value")


def test_stash_and_unstash_move_a_value_between_cib_and_secret_files(shell: Shell, elsewhere: list[str], tmp_path: Path) -> None:
    secrets = ResourceSecrets(shell.session, tmp_path)
    assert shell.run("resource", "param", "ha-vip", "set", "api_token", "hush")[0]

    secrets.stash("ha-vip", "api_token")
    assert in_cib(shell) == "lrm://"
    assert read_secret(tmp_path, "ha-vip", "api_token") == "hush"
    assert (tmp_path / "ha-vip" / "api_token").stat().st_mode & 0o777 == 0o600
    assert [line for line in elsewhere if "copy" in line] == ["test-node-2: copy api_token", "test-node-2: copy api_token.sign"]

    secrets.set("ha-vip", "api_token", "other")
    assert secrets.get("ha-vip", "api_token") == "other"
    secrets.unstash("ha-vip", "api_token")
    assert in_cib(shell) == "other"
    assert not (tmp_path / "ha-vip").exists()
    assert elsewhere[-1].startswith("test-node-2: rm -f ")


@pytest.mark.parametrize(
    ("verb", "words", "code"),
    [
        ("stash", ("ha-vip", "api_token"), 105),
        ("set", ("nothing", "api_token", "x"), 105),
        ("set", ("ha-vip", "ip", "192.0.2.9"), 78),
        ("get", ("ha-vip", "ip"), 78),
        ("dance", (), 64),
        ("set", ("ha-vip",), 64),
    ],
)
def test_invalid_secret_command_is_refused_with_the_right_exit_code(
    shell: Shell, elsewhere: list[str], verb: str, words: tuple[str, ...], code: int
) -> None:
    with pytest.raises(Refused) as caught:
        resource_secrets.run_secret_command(shell.session, verb, words)
    assert caught.value.exit_code == code
    assert elsewhere == []


def test_reading_a_secret_with_a_wrong_checksum_fails_with_exit_code_104(
    shell: Shell, elsewhere: list[str], tmp_path: Path
) -> None:
    secrets = ResourceSecrets(shell.session, tmp_path)
    secrets.set("ha-vip", "api_token", "hush")
    (tmp_path / "ha-vip" / "api_token").write_text("other\n")
    with pytest.raises(Refused) as caught:
        secrets.get("ha-vip", "api_token")
    assert caught.value.exit_code == 104


def test_setting_a_secret_warns_about_an_unreachable_node(shell: Shell, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(
        resource_secrets, "run_command_on_nodes", lambda nodes, *_: [NodeResult(nodes[0], 255, b"", "no route to host")]
    )
    ResourceSecrets(shell.session, tmp_path).set("ha-vip", "api_token", "hush")
    said = shell.session.output.err.getvalue()  # type: ignore[union-attr]
    assert "test-node-2 does not have the secret yet: no route to host (later, here: cibsecret sync)" in said


def test_passwords_are_masked_in_output_and_not_saved_world_readable(shell: Shell, tmp_path: Path) -> None:
    shell.session.options.is_forced = True  # the agent has no such parameter
    good, out, err = shell.run("resource", "param", "ha-vip", "set", "password", "hunter2", "nic", "eth7")
    assert good, err
    assert "name=password value=******" in out
    assert "name=nic value=eth7" in out
    saved, plain = tmp_path / "saved", tmp_path / "plain"
    saved.touch(mode=0o644)
    assert shell.run("configure", "save", str(saved))[0]
    assert "password=hunter2" in saved.read_text()
    assert saved.stat().st_mode & 0o007 == 0
    assert shell.run("configure", "save", "type:property", str(plain))[0]
    assert plain.stat().st_mode & 0o004


def test_setting_a_secret_uses_no_ssh_if_the_cluster_has_already_copied_it_to_all_nodes(
    shell: Shell, elsewhere: list[str], tmp_path: Path
) -> None:
    held = {node: [["ha-vip", "api_token"]] for node in ("test-node-1", "test-node-2")}
    shell.manager.secrets = {"is_shared": True, "held": held, "conflicts": []}
    ResourceSecrets(shell.session, tmp_path).set("ha-vip", "api_token", "hush")
    assert elsewhere == []
    assert "hush" not in str(shell.manager.requests)


def test_setting_a_secret_does_not_contact_the_manager_if_cib_file_is_set(
    shell: Shell, elsewhere, monkeypatch, tmp_path: Path
) -> None:
    monkeypatch.setenv("CIB_file", str(tmp_path / "cib.xml"))
    ResourceSecrets(shell.session, tmp_path, uses_cib=False).set("ha-vip", "api_token", "hush")
    assert read_secret(tmp_path, "ha-vip", "api_token") == "hush"
    assert "secrets" not in str(shell.manager.requests)


@pytest.mark.parametrize(
    ("holders", "conflicts", "headlines"),
    [
        ("12", [], []),
        ("1", [], ["the secret api_token of ha-vip is missing on test-node-2"]),
        ("", [], ["the secret api_token of ha-vip is missing on test-node-1, test-node-2"]),
        ("12", [["ha-vip", "api_token"]], ["the secret api_token of ha-vip differs between the nodes"]),
    ],
)
def test_doctor_reports_a_secret_that_is_missing_or_differs_between_nodes(
    shell: Shell, elsewhere, tmp_path: Path, holders, conflicts, headlines
) -> None:
    ResourceSecrets(shell.session, tmp_path).set("ha-vip", "api_token", "hush")
    held = {f"test-node-{node}": [["ha-vip", "api_token"]] if node in holders else [] for node in "12"}
    shell.manager.secrets = {"is_shared": True, "held": held, "conflicts": conflicts}
    assert [each.state for each in secret_findings(shell.session, shell.manager.cib.root)] == headlines


def test_doctor_reports_a_secret_that_no_command_has_set(shell: Shell, elsewhere, tmp_path: Path) -> None:
    ResourceSecrets(shell.session, tmp_path).set("ha-vip", "api_token", "hush")
    shell.manager.secrets |= {"held": {"test-node-1": []}, "unexplained": {"test-node-1": [["ha-vip", "api_token"]]}}
    (finding,) = secret_findings(shell.session, shell.manager.cib.root)
    assert finding.state == "the secret api_token of ha-vip on test-node-1 was not set in this cluster"


PLANTED = """primitive db ocf:pacemaker:Dummy params fake="postgres://app:MARK1@127.0.0.1/db" replication_passwd=MARK2 \\
  meta note="****** is a comment"
alert hook "/bin/true" attributes token=MARK3 to "https://example.com/services/MARK4" to "https://example.com/services/MARK5"
"""


@pytest.mark.parametrize("form", [(), ("xml",), ("-o", "json")])
def test_show_masks_every_kind_of_secret(shell: Shell, form: tuple[str, ...]) -> None:
    shell.session.options.is_forced = True
    assert shell.file(PLANTED, "configure")[0]
    shell.session.has_ended = False
    good, out, _ = shell.run("configure", "show", *form)
    assert good
    assert "postgres://app:******@127.0.0.1/db" in out
    assert "MARK" not in out


def test_loading_configure_show_output_with_masked_secrets_keeps_their_real_values(shell: Shell, tmp_path: Path) -> None:
    shell.session.options.is_forced = True
    assert shell.file(PLANTED, "configure")[0]
    shell.session.has_ended = False
    before = shell.run("configure", "save", "-")[1]
    (tmp_path / "shown").write_text(shell.run("configure", "show")[1])
    good, _, err = shell.run("configure", "load", "replace", str(tmp_path / "shown"))
    assert good, err
    assert shell.run("configure", "save", "-")[1] == before
    (tmp_path / "shown").write_text(shell.run("configure", "show")[1].replace("127.0.0.1/db", "127.0.0.2/db"))
    assert "the value of fake is hidden" in shell.run("configure", "load", "update", str(tmp_path / "shown"))[2]


@pytest.fixture
def with_db(shell: Shell, elsewhere: list[str], tmp_path: Path) -> Shell:
    """Return a shell of root on a cluster whose stopped resource `db` has the secret `fake`."""
    assert shell.run("configure", "primitive", "db", "ocf:pacemaker:Dummy", "meta", "target-role=Stopped")[0]
    ResourceSecrets(shell.session, tmp_path).set("db", "fake", "hush")
    shell.session.options.secrets_folder = str(tmp_path)
    return shell


def test_doctor_lists_a_secret_that_was_set_for_no_resource(with_db: Shell, tmp_path: Path) -> None:
    ResourceSecrets(with_db.session, tmp_path, uses_cib=False).set("later", "fake", "hush")
    assert unused_secrets(with_db.session, with_db.manager.cib.root) == [("later", "fake")]


def test_token_in_the_configuration_is_refused_without_being_shown(shell: Shell) -> None:
    is_good, _, err = shell.run("configure", "primitive", "v2", "IPaddr2", "ip=192.0.2.9", "routed_by=hetzner", "api_token=hush")
    assert not is_good
    assert "cibsecret set v2 api_token" in err
    assert "hush" not in err


def test_built_in_failover_ip_takes_no_secret_except_its_token(shell: Shell, elsewhere: list[str], tmp_path: Path) -> None:
    secrets = ResourceSecrets(shell.session, tmp_path)
    with pytest.raises(Refused, match="ip of ha-vip cannot be a secret"):
        secrets.stash("ha-vip", "ip")
    is_good, _, err = shell.run("configure", "primitive", "other", "IPaddr2", "ip=192.0.2.9", "nic=lrm://")
    assert not is_good
    assert "nic of other cannot be a secret" in err
    assert intact_secrets(tmp_path) == {}

    assert shell.run("resource", "meta", "ha-vip", "set", "native", "false")[0]
    secrets.stash("ha-vip", "ip")
    assert intact_secrets(tmp_path) == {("ha-vip", "ip"): "172.16.0.100"}


def test_secret_that_no_agent_would_get_is_refused(with_db: Shell, tmp_path: Path) -> None:
    assert with_db.run("configure", "group", "g", "db")[0]
    with pytest.raises(Refused, match="not inherited"):
        ResourceSecrets(with_db.session, tmp_path).set("g", "fake", "hush")


@pytest.mark.skipif(not Path("/usr/lib/ocf/resource.d/heartbeat/Dummy").exists(), reason="that takes the package resource-agents")
def test_agent_that_is_run_by_hand_gets_its_secret_and_does_not_show_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(secret_files, "FOLDER", tmp_path)
    state = tmp_path / "secret-place"

    def start() -> agent_action.ActionResult:
        return agent_action.run_action_capturing_output("db:1", "ocf:heartbeat:Dummy", "start", {"state": "lrm://"}, 20, 2)

    with pytest.raises(Refused, match="the secret state of db is not on this host"):
        start()
    write_secret(tmp_path, "db", "state", str(state))
    result = start()
    assert (result.code, state.exists()) == (0, True)
    assert "secret-place" not in result.stdout + result.stderr
