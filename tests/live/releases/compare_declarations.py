"""Runs the playbook and the containers' declarations of earlier releases, with their release and with this checkout.

Each run gets a fresh lab host. Today's cluster must have everything that the release's had, and Ansible must report the same.
`python -m tests.texts.compare_release` calls this.
"""

from __future__ import annotations

import json
import os
import re
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

import yaml

from standfast.lab.engine_clusters import CONF_PATH
from standfast.lab.lab_network import VIP, Host, Lab, wait_until
from tests.live.rigs import earlier_release
from tests.live.rigs.earlier_release import ROOT

TODAY = "today"
UP_S = 90
ANSIBLE = "packaging/ansible"
FIRST_TASK = "Look for the traces of a cluster"
"""The tasks before it install packages, which tests/packages tries on hosts with systemd."""

CONFIGURATION = """\
primitive second-vip IPaddr2 params ip=172.16.0.101 cidr_netmask=24 op monitor interval=10s
colocation together inf: second-vip ha-vip
"""
ADDED_BY_HAND = "crm --wait configure primitive by-hand ocf:heartbeat:Dummy op monitor interval=10s"
LONGER_CONFIGURATION = CONFIGURATION.replace("10s", "20s") + "property batch-limit=7\n"

_RECAP = re.compile(r"changed=(\d+) +unreachable=\d+ +failed=(\d+)")
_BOOKKEEPING = re.compile(r"dc-version=|standfast-declar")
"""Matches what the cluster writes about itself, which differs between any two releases."""

Play = Callable[[str], list[str]]


def plays() -> dict[str, tuple[str, Play]]:
    """Return each comparison by its name: the release, and a function that plays it with the code of a release or of TODAY."""
    found: dict[str, tuple[str, Play]] = {}
    for commit in earlier_release.WITH_ANSIBLE_ROLE:
        found[f"playbook of {commit}"] = (commit, partial(run_playbook, commit))
    for commit in earlier_release.WITH_CONTAINER:
        for file in ("compose.yml", "static-pod.yml"):
            found[f"container of {commit}: {file}"] = (commit, partial(run_container, commit, file))
    return found


def lost_facts(name: str) -> list[str]:
    """Return what is true after the comparison `name` with its release, and not with this checkout."""
    commit, play = plays()[name]
    released, today = play(commit), play(TODAY)
    return [fact for fact in released if fact not in today]


def run_playbook(commit: str, code: str) -> list[str]:
    """Run the playbook of `commit` with the role and the commands of `code`. Return the facts after each run.

    The runs create a cluster, repeat that, and change the text after an administrator has added a resource.
    """
    with _hosts_with(code, 1) as (lab, (host,)):
        folder = lab.folder / "ansible"
        _unpack(code, f"{ANSIBLE}/roles", folder / "roles")
        (folder / "cluster.yml").write_text(_file_of(commit, f"{ANSIBLE}/cluster.yml"))
        example = yaml.safe_load(_file_of(commit, f"{ANSIBLE}/inventory.yml"))["standfast"]

        def run(text: str) -> list[str]:
            variables = {**example["vars"], "standfast_configuration": text}
            here = {"ansible_connection": "local", "ansible_python_interpreter": "/usr/bin/python3"}
            (folder / "inventory.yml").write_text(json.dumps({"standfast": {"hosts": {host.name: here}, "vars": variables}}))
            return [_outcome_of_playbook(host, folder), *_configuration(host)]

        facts_by_step = {"first run": run(CONFIGURATION), "second run": run(CONFIGURATION)}
        host.type(ADDED_BY_HAND)
        facts_by_step["changed text"] = run(LONGER_CONFIGURATION)
        assert host.holds(VIP), facts_by_step
        return [f"{step}: {fact}" for step, facts in facts_by_step.items() for fact in facts]


def run_container(commit: str, file: str, code: str) -> list[str]:
    """Start `standfast container` of `code` with the variables in the example `file` of `commit`. Return the cluster's facts."""
    variables = _variables_in(yaml.safe_load(_file_of(commit, f"packaging/container/{file}")))
    addresses = variables["STANDFAST_NODES"].split(",")
    key = os.urandom(256)
    with _hosts_with(code, len(addresses)) as (lab, hosts):
        for host, address in zip(hosts, addresses, strict=True):
            host.type(f"ip address add {address}/24 dev eth0")
            host.write("/run/secrets/authkey", key, 0o644)
            declaration = [f"{name}={value}" for name, value in variables.items()]
            command = ["env", *declaration, "unshare", "--pid", "--fork", "--mount-proc", "standfast", "container"]
            host.start(command, lab.folder / f"{host.name}.out")
        first = hosts[0]
        wait_until("it is configured", lambda: "ha-vip" in first.type("crm configure show", check=False), UP_S, 0.5)
        wait_until("all have reconciled", lambda: not any(map(_is_reconciling, hosts)), UP_S, 0.5)
        return [*_configuration(first), *first.read(CONF_PATH).splitlines()]


@contextmanager
def _hosts_with(code: str, count: int) -> Iterator[tuple[Lab, list[Host]]]:
    with Lab([f"test-node-{number + 1}" for number in range(count)]) as lab:
        hosts = list(lab.hosts.values())
        if code != TODAY:
            path = earlier_release.install(code, lab.folder / "release")
            for host in hosts:
                host.path = path
        yield lab, hosts


def _file_of(commit: str, path: str) -> str:
    return subprocess.run(["git", "-C", ROOT, "show", f"{commit}:{path}"], check=True, capture_output=True, text=True).stdout


def _unpack(code: str, path: str, folder: Path) -> None:
    """Copy the repository's folder `path`, as it is in `code`, to `folder`."""
    folder.mkdir(parents=True)
    command = ["tar", "-c", "-C", ROOT / path, "."] if code == TODAY else ["git", "-C", ROOT, "archive", f"{code}:{path}"]
    subprocess.run(["tar", "-x", "-C", folder], input=subprocess.run(command, check=True, capture_output=True).stdout, check=True)


def _outcome_of_playbook(host: Host, folder: Path) -> str:
    line = f"ANSIBLE_PIPELINING=1 ansible-playbook -i inventory.yml --start-at-task '{FIRST_TASK}' cluster.yml"
    said = host.type(f"cd {folder} && {line} && crm_resource --wait", check=False, stdin="")
    recap = _RECAP.search(said)
    assert recap, said
    changed, failed = map(int, recap.groups())
    assert not failed, said
    return "Ansible reports a change" if changed else "Ansible reports no change"


def _configuration(host: Host) -> list[str]:
    """Return each word of the configuration, with the statement that has it."""
    statements = (text.split() for text in host.type("crm configure show").replace("\\\n", "").splitlines())
    return [f"{' '.join(words[:2])} has {word}" for words in statements for word in words[1:] if not _BOOKKEEPING.search(word)]


def _variables_in(example: dict) -> dict[str, str]:
    if "services" in example:
        return example["services"]["standfast"]["environment"]
    return {each["name"]: each["value"] for each in example["spec"]["containers"][0]["env"]}


def _is_reconciling(host: Host) -> bool:
    return "sf-declaration" in host.type("ps -eo comm")
