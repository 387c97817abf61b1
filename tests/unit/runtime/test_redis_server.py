"""The cluster's settings for Redis keep the server's data and the owner's settings."""

import os
import pwd
import stat

import pytest

from standfast.host import replication_tls, secret_files
from standfast.host.redis_server import RedisServer
from standfast.runtime.agents import redis_link

SNAPSHOT = b"REDIS0010" + bytes(2000)


@pytest.fixture
def server(tmp_path, monkeypatch):
    monkeypatch.setattr(secret_files, "FOLDER", tmp_path / "secrets")
    monkeypatch.setattr(replication_tls, "FOLDER", tmp_path / "standfast/replication")
    for name in ("password", "replication-key"):
        secret_files.write_secret(secret_files.FOLDER, "db", name, f"the-{name}")
    (tmp_path / "data").mkdir()
    user = pwd.getpwuid(os.getuid()).pw_name

    def with_settings(text=None):
        if text is not None:
            (tmp_path / "redis.conf").write_text(f"dir {tmp_path}/data\n{text}")
            (tmp_path / "redis.conf").chmod(0o640)
        return RedisServer({"config": str(tmp_path / "redis.conf"), "user": user, "client_bin": "/bin/false"})

    return with_settings


@pytest.mark.parametrize("settings", ["appendonly no", "appendonly yes"])
def test_snapshot_becomes_the_log_if_the_server_has_kept_none(server, settings):
    redis = server(settings)
    redis.snapshot.write_bytes(SNAPSHOT)
    redis.protect("db", "n1")
    assert (redis.folder / "appendonly.aof").read_bytes() == redis.snapshot.read_bytes() == SNAPSHOT
    assert server().setting("appendonly") == "yes"


@pytest.mark.parametrize(("settings", "stays"), [("appendonly yes", True), ("appendonly no", False)])
def test_log_stays_only_if_the_server_has_been_writing_it(server, settings, stays):
    redis = server(settings)
    redis.snapshot.write_bytes(SNAPSHOT)
    (redis.folder / "appendonlydir").mkdir()
    redis.protect("db", "n1")
    assert (redis.folder / "appendonlydir").exists() is stays
    assert (redis.folder / "appendonly.aof").exists() is not stays
    assert len([*redis.folder.glob("old-*/appendonlydir")]) == (0 if stays else 1)


def test_settings_override_the_owners_and_are_the_same_on_each_host_and_at_each_start(server):
    redis = server("port 7000\nmaxmemory 1gb\nuser default on nopass ~* &* +@all\nreplicaof old-primary 6379")
    assert not redis.obstacle()
    redis.protect("db", "n1")
    first = redis.config.read_text()
    redis.config.write_text(f"{first}appendonly no\nuser standfast_replication on #abc +psync\n")
    server().protect("db", "n2")
    redis = server()
    wanted = {"appendonly": "yes", "requirepass": "the-password", "maxmemory": "1gb", "replicaof": "no one", "tls-port": "17000"}
    assert {name: redis.setting(name) for name in wanted} == wanted
    assert redis.setting("replica-announce-ip") == "n2"
    assert redis.config.read_text().replace("appendonly no\n", "").split() == first.split()
    assert "nopass" not in first
    assert "the-replication-key" not in first
    assert not redis.obstacle()


@pytest.mark.skipif(os.geteuid() != 0, reason="this needs root")
def test_file_with_the_password_is_hidden_from_other_users(server):
    redis = server("")
    redis.config.chmod(0o644)
    redis.protect("db", "n1")
    assert stat.S_IMODE(redis.config.stat().st_mode) == 0o640


@pytest.mark.parametrize(
    "line",
    [
        "aclfile /etc/redis/users.acl",
        "user default off",
        "tls-port 6380",
        "cluster-enabled yes",
        'rename-command INFO ""',
        "port 0",
    ],
)
def test_setting_that_does_not_fit_is_named_also_in_an_included_file(server, tmp_path, line):
    (tmp_path / "more.conf").write_text(line)
    assert line.split()[0].partition("-")[0] in server(f"include {tmp_path}/m*.conf").obstacle()


@pytest.mark.parametrize("file", ["dump.rdb", "appendonly.aof", "appendonlydir/appendonly.aof.1.incr.aof"])
def test_stopped_server_has_data_if_any_of_its_files_has_and_none_after_it_is_set_aside(server, file):
    redis = server("")
    (redis.folder / "appendonlydir").mkdir()
    (redis.folder / "appendonlydir/appendonly.aof.manifest").write_text("file appendonly.aof.1.incr.aof seq 1 type i\n")
    assert not redis.has_data()
    (redis.folder / file).write_bytes(SNAPSHOT)
    assert redis.has_data()
    assert (redis.set_data_aside() / file).read_bytes() == SNAPSHOT
    assert not redis.has_data()


def test_first_start_beside_a_primary_sets_the_hosts_own_data_aside(server):
    redis = server("")
    redis.snapshot.write_bytes(SNAPSHOT)
    parameters = {"config": str(redis.config), "user": pwd.getpwuid(os.getuid()).pw_name, "client_bin": "/bin/false"}
    parameters |= {"CRM_meta_on_node": "n3", "CRM_meta_notify_master_uname": "n1", "CRM_meta_replication_key": "true"}
    environment = {f"OCF_RESKEY_{name}": value for name, value in parameters.items()}
    assert redis_link.main("/bin/true", "start", environment | {"OCF_RESOURCE_INSTANCE": "db", "HA_SBIN_DIR": "/missing"}) == 0
    assert [file.parent.name[:4] for file in redis.folder.rglob("*.*")] == ["old-"]


def test_replica_whose_settings_are_not_found_is_not_doubted_for_ever(tmp_path):
    tool = tmp_path / "crm_attribute"
    tool.write_text(f'#!/bin/sh\nprintf "%s\\n" "$*" > {tmp_path}/call\n')
    tool.chmod(0o755)
    environment = {"OCF_RESOURCE_INSTANCE": "db", "HA_SBIN_DIR": str(tmp_path), "OCF_RESKEY_config": str(tmp_path / "missing")}
    assert redis_link.main("/bin/true", "monitor", environment) == 0
    assert (tmp_path / "call").read_text() == "-n db-follows -l reboot -D\n"


@pytest.mark.parametrize(
    ("replicas", "heard"),
    [
        ([], "(none)"),
        (["ip=n3,state=online,lag=9", "ip=n2,state=online,lag=0"], "n2,n3"),
        (["ip=n2,state=online,lag=10", "ip=n3,state=online,lag=1"], "n3"),
        (["ip=n2,state=send_bulk,lag=0", "ip=192.0.2.3,state=wait_bgsave,lag=0"], "(none)"),
        (["ip=192.0.2.2,state=online,lag=0"], "(unknown)"),
        (["ip=2001:db8::2,state=online,lag=0"], "(unknown)"),
    ],
)
def test_primary_hears_the_replicas_that_have_its_data_and_keep_up(replicas, heard):
    rows = "".join(f"slave{number}:{row}\r\n" for number, row in enumerate(replicas))
    assert redis_link.heard_replicas(f"role:master\r\nconnected_slaves:{len(replicas)}\r\n{rows}") == heard
