"""Test the local APIs of real daemons: the manual's examples work, and no request from any user crashes a daemon."""

from __future__ import annotations

import json
import random
import re
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from standfast.api.request_fields import FIELDS
from standfast.lab.lab_network import Host, Lab, is_possible
from tests.odd_requests import ODD_VALUES, odd_requests

pytestmark = [
    pytest.mark.live,
    pytest.mark.slow,
    pytest.mark.skipif(not is_possible(), reason="network namespaces need root"),
]

PAGE = Path(__file__).parents[3] / "docs" / "development/local-api.md"
SETUP = """
groupadd -f haclient; groupadd -f standfast-watch
for user in reader stranger; do useradd -G haclient $user; done; useradd -G standfast-watch watcher
crm cluster init --vip 172.16.0.100/24 --yes
crm configure primitive dummy ocf:pacemaker:Dummy
crm configure role reading read xpath:/cib; crm configure acl_target reader reading; crm configure property enable-acl=true
"""
CLIENT = """
import json, os, pwd, socket, sys
user, wait_s = pwd.getpwnam(sys.argv[1]), float(sys.argv[2])
os.initgroups(user.pw_name, user.pw_gid); os.setgid(user.pw_gid); os.setuid(user.pw_uid)
for given in sys.stdin.buffer:
    name, _, line = given.partition(b" ")
    with socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(wait_s)
        connection.connect(b"/run/standfast/%s.sock" % name)
        connection.sendall(line.replace(b"<not UTF-8>", b"\\xff"))
        try:
            print(connection.makefile().readline().strip() or "null")
        except (TimeoutError, ConnectionResetError):
            print("null")
"""
"""Sends each line `SOCKET REQUEST` as the given user on a connection of its own, and prints the first reply."""
BROKEN_LINES = ("", "[]", "{", '{"verb": 1}', '{"verb": "<not UTF-8>"}', "[" * 100_000, '{"verb": "status", "id": 1e999}')


@pytest.fixture(scope="module")
def host() -> Iterator[Host]:
    with Lab(["test-node-1"]) as lab:
        (one,) = lab.hosts.values()
        one.type("bash -es", stdin=SETUP)
        yield one


def send(host: Host, user: str, lines: list[str], wait_s: float) -> list[dict | None]:
    host.write("/run/api-client.py", CLIENT.encode())
    printed = host.type(f"'{sys.executable}' /run/api-client.py {user} {wait_s}", stdin="".join(f"{line}\n" for line in lines))
    return [json.loads(line) for line in printed.split("\n") if line]


def daemon_of(verb: str) -> str:
    return "engine" if verb.startswith("engine.") else "manager"


def processes(host: Host) -> list[str]:
    """Return the ids of the processes that listen on the two APIs' sockets."""
    listening = host.type("ss -xlp")
    return [re.search(rf"/{name}\.sock .*pid=(\d+)", listening)[1] for name in ("manager", "engine")]


def examples() -> list[tuple[dict, dict]]:
    pairs = re.findall(r"^    > (.*)\n    < (.*(?:\n      .*)*)", PAGE.read_text(), re.MULTILINE)
    return [(json.loads(request), json.loads(reply)) for request, reply in pairs]


def assert_same_shape(shown: object, actual: object, place: str) -> None:
    """Assert that the actual reply has each field that the manual shows, with a value of the same type."""
    assert type(actual) is type(shown), place
    if isinstance(shown, dict):
        for name, value in shown.items():
            assert name in actual, f"{place}.{name}"
            assert_same_shape(value, actual[name], f"{place}.{name}")


def check_example(host: Host, request: dict, shown: dict) -> None:
    (reply,) = send(host, "root", [f"{daemon_of(request['verb'])} {json.dumps(request)}"], 15)
    assert reply is not None, request
    assert (reply["ok"], reply.get("exit_code")) == (shown["ok"], shown.get("exit_code")), (request, reply)
    assert_same_shape(shown, reply, request["verb"])


def test_examples_in_the_manual_get_the_replies_shown(host: Host) -> None:
    for request, shown in examples():
        if request["verb"] != "node.shutdown":
            check_example(host, request, shown)


@pytest.mark.parametrize("user", ["watcher", "stranger", "reader", "root"])
def test_daemons_keep_running_after_malformed_api_requests(host: Host, user: str) -> None:
    chance = random.Random(user)
    suffix = "-watch" if user == "watcher" else ""
    lines = [f"{daemon}{suffix} {line}" for daemon in ("manager", "engine") for line in BROKEN_LINES]
    for verb in sorted(FIELDS.keys() - ({"node.shutdown"} if user == "root" else set())):
        name = daemon_of(verb) + suffix
        for request in odd_requests(chance, verb, 4 * (1 + len(FIELDS[verb]))):
            lines.append(f"{name} {json.dumps(request | {'id': chance.choice(ODD_VALUES)})}")
    for depth in range(900, 1000, 4):  # An id may be shallow enough to decode, but too deeply nested to encode.
        lines.append(f'manager{suffix} {{"verb": "node.local", "id": {"[" * depth}{"]" * depth}}}')

    before = processes(host)
    replies = send(host, user, lines, 0.2)
    assert sum(reply is not None for reply in replies) > len(lines) // 2
    assert processes(host) == before
    assert not re.findall("Traceback|internal error", host.read("/var/log/corosync/corosync.log"))


def test_documented_node_shutdown_request_gets_the_documented_reply(host: Host) -> None:
    check_example(host, *next(example for example in examples() if example[0]["verb"] == "node.shutdown"))
