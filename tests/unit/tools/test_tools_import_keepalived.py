"""The command `standfast import`: its arguments, files, streams and exit codes."""

from __future__ import annotations

import re
import socket
from pathlib import Path

import pytest
from lxml import etree

from standfast.tools import import_keepalived
from tests.unit.crm_language.keepalived.imports import imported, instance

LOAD_BALANCER = """\
virtual_server 192.0.2.100 80 {
    lb_algo rr
    real_server 10.0.0.5 80 {
        MISC_CHECK {
            misc_path "/bin/true 10.0.0.5"
        }
    }
}
"""


def run(capsys: pytest.CaptureFixture[str], *argv: object) -> tuple[int, str, str]:
    return import_keepalived.main([str(word) for word in argv]), *capsys.readouterr()


def test_import_writes_no_file_and_asks_no_cluster(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    (conf := tmp_path / "keepalived.conf").write_text(text := instance("priority 100"))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(socket.socket, "connect", lambda *_: pytest.fail("the import has asked a daemon"))
    code, out, _ = run(capsys, conf)
    assert (code, "primitive" in out) == (0, True)
    assert {file: file.read_text() for file in tmp_path.iterdir()} == {conf: text}


def test_unnamed_second_host_gets_its_priority_whatever_it_is_called(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for name, priority in (("here", 99), ("there", 100)):
        (tmp_path / name).write_text("global_defs { router_id lily }\n" + instance(f"priority {priority}"))
    code, out, err = run(capsys, f"lily={tmp_path / 'here'}", tmp_path / "there")
    assert (code, err) == (0, "")
    assert "crm cluster init" in out
    assert "web rule 100000: #uname ne lily\n" in out


def test_loss_is_on_stderr_and_fails_the_command(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "conf").write_text(instance("use_vmac"))
    code, out, err = run(capsys, tmp_path / "conf")
    assert code == 1
    assert err.startswith(f"standfast import: error: {tmp_path}/conf:6: use_vmac is not supported")
    assert "warning: only one host's file is given" in err
    assert "systemctl" not in out


def test_latin_1_is_refused_only_where_it_would_be_imported(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (conf := tmp_path / "conf").write_text("global_defs { router_id Büro }\n" + instance("priority 100 ! groß"), "latin-1")
    assert run(capsys, conf)[0] == 0
    conf.write_text(instance('notify_master "/bin/echo Büro"'), "latin-1")
    code, out, err = run(capsys, conf)
    assert (code, out) == (1, "")
    assert f"{conf}:6: this line is not valid UTF-8" in err


def test_wrong_arguments_are_refused(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    conf = tmp_path / "conf"
    conf.write_text(instance())
    assert run(capsys)[0] == 64
    assert "cannot be read" in run(capsys, tmp_path / "missing")[2]
    assert "two files are for lily" in run(capsys, f"lily={conf}", f"lily={conf}")[2]
    assert "name the hosts" in run(capsys, conf, conf, conf)[2]


def test_command_for_the_other_host_is_refused_with_the_way_to_correct_it(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("platform.node", lambda: "rose")
    conf = tmp_path / "conf"
    conf.write_text(instance())
    code, out, err = run(capsys, conf, f"rose={conf}")
    assert (code, out) == (1, "")
    assert "this host is rose" in err
    assert "put each other host's name before its file" in err
    assert "this host is" not in run(capsys, f"lily={conf}", f"lily={conf}")[2]


def test_includes_variables_and_lines_for_one_host_are_expanded(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "conf.d").mkdir()
    home = "$HOME= \\\n@lily priority 110 \\\n@^lily priority 90\n"
    (tmp_path / "conf.d/web.conf").write_text(home + instance("$HOME", "typo", address="${NET}.100/24"))
    main = tmp_path / "keepalived.conf"
    main.write_text("$NET=192.0.${SUB}\n$SUB=2\ninclude conf.d/*.conf\n")
    code, out, err = run(capsys, f"rose={main}", f"lily.example.com={main}")
    assert code == 0
    assert "ip=192.0.2.100 cidr_netmask=24" in out
    assert "web 110000: lily.example.com" in out
    assert f"{tmp_path}/conf.d/web.conf:10: typo is not a keyword" in err


def test_load_balancer_stays_with_keepalived(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    conf = tmp_path / "conf"
    conf.write_text("global_defs {\nvrrp_version 3\nlvs_sync_daemon eth1 web id 7\n}\n" + instance() + LOAD_BALANCER)
    assert run(capsys, "--without-vrrp", conf) == (0, "global_defs {\n    lvs_sync_daemon eth1 id 7\n}\n" + LOAD_BALANCER, "")
    code, out, _ = run(capsys, f"lily={conf}", f"rose={conf}")
    assert code == 0
    assert "#       lb_algo rr\n" in out
    assert "disable" not in out


def test_keepalived_without_a_load_balancer_keeps_its_instance_name_and_something_to_run(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    conf = tmp_path / "conf"
    conf.write_text("instance one\n" + instance())
    remainder = run(capsys, "--without-vrrp", conf)[1]
    assert [line for line in remainder.splitlines() if not line.startswith("#")] == ["instance one", "static_routes {", "}"]
    conf.write_text(remainder + instance())
    assert run(capsys, conf)[0] == 0


@pytest.mark.slow
def test_apply_replaces_the_earlier_import_unless_the_files_have_errors(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    cib, conf = tmp_path / "cib.xml", tmp_path / "conf"
    cib.write_bytes(etree.tostring(imported(instance(name="old", address="192.0.2.7/24")).cib()))
    monkeypatch.setenv("CIB_file", str(cib))
    for text, options, exit_code in (
        (instance(), ["--aply"], 64),
        (instance(), ["--force"], 64),
        (instance("use_vmac"), ["--apply", "--force"], 1),
        (instance(), ["--apply"], 0),
    ):
        conf.write_text(text)
        assert run(capsys, *options, f"lily={conf}", f"rose={conf}")[0] == exit_code
        assert re.findall(r"192\.0\.2\.\d+", cib.read_text()) == ["192.0.2.7" if exit_code else "192.0.2.100"]


def test_include_may_match_nothing_in_a_folder_that_exists(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "conf").write_text(instance() + "include conf.d/*.conf\n")
    assert run(capsys, tmp_path / "conf")[0] == 1, "a folder that is missing may not have been copied"
    (tmp_path / "conf.d").mkdir()
    code, out, _ = run(capsys, tmp_path / "conf")
    assert (code, "include conf.d/*.conf matches no file" in out) == (0, True)
    assert run(capsys, "--without-vrrp", tmp_path / "conf")[0] == 0


def test_include_expands_braces_and_skips_executable_files(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for number, name in enumerate(("web", "db", "retired"), start=1):
        (tmp_path / f"{name}.conf").write_text(instance(name=name, address=f"192.0.2.{number}"))
    (tmp_path / "retired.conf").chmod(0o755)
    (tmp_path / "conf").write_text("include {web,db,retired}.conf\n")
    code, out, err = run(capsys, tmp_path / "conf")
    assert (code, [line.split()[1] for line in out.splitlines() if line.startswith("primitive")]) == (0, ["web", "db"])
    assert "keepalived skips an included file that is executable" in err
