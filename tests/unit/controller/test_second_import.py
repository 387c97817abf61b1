"""A second `standfast import` replaces the first. An unchanged address does not move, and no script runs for it."""

from __future__ import annotations

import contextlib
import io
import random
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from standfast.agents.user_commands import COMMAND_VARIABLE
from standfast.base.operations import AgentExited, RunAgent
from standfast.base.report import Refused, error
from standfast.shell.editing import imported_text
from standfast.tools import import_keepalived
from tests.live.rigs import earlier_release
from tests.repeats import long_repeats
from tests.support.cluster import simulated_cluster
from tests.support.hosts import Host
from tests.support.part import Part, Proceed

pytestmark = pytest.mark.slow

A, B, C, D = (f"172.16.0.{number}" for number in (100, 101, 102, 103))
NOTIFY = 'notify "/bin/true tell"'
BALANCER = f"virtual_server {A} 80 {{\n}}\n"


def conf(
    *ips: str, name: str = "web", check: str = "alive", weight: int = 0, lines: str = NOTIFY, more: str = "", interval_s: int = 2
) -> str:
    """Return a keepalived.conf with PRIORITY in place of the host's priority."""
    script = f'vrrp_script {check} {{\nscript "/bin/true {check}"\ninterval {interval_s}\nweight {weight}\n}}\n' if check else ""
    tracks = f"track_script {{\n{check}\n}}\n" if check else ""
    addresses = "".join(f"{ip}/24\n" for ip in ips)
    inside = f"interface eth0\npriority PRIORITY\nnopreempt\nvirtual_ipaddress {{\n{addresses}}}\n{tracks}{lines}\n"
    return f"{script}vrrp_instance {name} {{\n{inside}}}\n{more}"


class Commands(Part):
    """Lets checks and scripts succeed, and records the calls of notify scripts."""

    def __init__(self) -> None:
        self.calls: list[str] = []
        self.failing_hosts: set[str] = set()

    def touch(self, proceed: Proceed, host: Host, effect: Any) -> None:
        command = dict(effect.environment).get(COMMAND_VARIABLE) if isinstance(effect, RunAgent) else None
        if command is None:
            proceed(host, effect)
            return
        if "10.9.0.0/16" in command and "route prepend" in command:
            self.cluster.ran.append(command)
        if "INSTANCE" in command or "GROUP" in command:
            self.calls.append(f"{host.name} {command.split()[-2]}")
        rc = int(host.name in self.failing_hosts and "alive" in command)
        self.cluster.step_later(5_000, host.id, AgentExited(effect.run, rc, b"", b""))


class Pair:
    """A simulated pair whose addresses are on n2, which has the lower priority. So any new placement would show."""

    def __init__(self, folder: Path, first: str, commands_path: str = "") -> None:
        """`commands_path` is the PATH of the release that makes the first import, and is empty for this one."""
        self.folder, self.scripts = folder, Commands()
        options = "property stonith-enabled=false\nrsc_defaults resource-stickiness=1000"
        self.cluster = simulated_cluster(parts=[self.scripts], crm=options)
        self.shell = self.cluster.shell
        self.shell.force("node standby n1")
        self.load(first, commands_path)
        self.shell.force("node online n1")
        self.forget()
        assert self.cluster.holders() == ["n2"]

    def forget(self) -> None:
        self.cluster.run(5)
        self.cluster.ran.clear()
        self.scripts.calls.clear()

    def load(self, text: str, commands_path: str = "", *, succeeds: bool = True, flags: str = "--yes") -> str:
        files = []
        for name, priority in (("n1", "250"), ("n2", "50")):
            (self.folder / name).write_text(text.replace("PRIORITY", priority))
            files.append(f"{name}={self.folder / name}")
        printed = io.StringIO()
        if commands_path:
            printed.write(subprocess.check_output(["standfast", "import", *files], env={"PATH": commands_path}, text=True))
        else:
            with contextlib.redirect_stdout(printed):
                assert import_keepalived.main(files) == 0
        (self.folder / "web.crm").write_text(printed.getvalue())
        is_good, _, said = self.shell.crm("n1", "configure", "load", "update", str(self.folder / "web.crm"), *flags.split())
        assert is_good is succeeds, said
        self.cluster.run(5)
        return said

    @property
    def address_changes(self) -> list[str]:
        return sorted(line for line in self.cluster.ran if " + " in line or " - " in line)

    @property
    def shown(self) -> str:
        return self.shell.crm("n1", "configure", "show")[2]

    def assert_fails_over(self, *ips: str, has_scripts: bool = True) -> None:
        self.forget()
        self.shell.force("node standby n2")
        self.cluster.run(3)
        assert sorted(self.cluster.host("n1").addresses) == sorted(ips)
        assert sorted(self.scripts.calls) == (["n1 MASTER", "n2 STOP"] if has_scripts else [])


@pytest.fixture(scope="module", params=[earlier_release.SIXTH, earlier_release.SEVENTH], ids=["0.6.0", "0.7.0"])
def release(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> str:
    """Return the PATH of a release whose import the tests replace."""
    return earlier_release.install(request.param, tmp_path_factory.mktemp("release"))


SYNCED = "vrrp_sync_group both {\ngroup {\nweb\ndb\n}\n}\n" + conf(B, C, name="db", check="", lines="")
EDITS = {
    "nothing": (conf(A), conf(A), []),
    "addresses are added": (conf(A), conf(B, A, C, D), [f"n2 + {B}", f"n2 + {C}", f"n2 + {D}"]),
    "first and last address go": (conf(A, B, C), conf(B), [f"n2 - {A}", f"n2 - {C}"]),
    "an address is replaced": (conf(A, B), conf(C, B), [f"n2 + {C}", f"n2 - {A}"]),
    "the check goes": (conf(A, weight=20), conf(A, check=""), []),
    "the check changes": (conf(A), conf(A, interval_s=3), []),
    "everything is renamed": (conf(A), conf(A, name="www", check="lives"), []),
    "a script changes": (conf(A), conf(A, lines='notify "/bin/true other"'), []),
    "scripts come": (conf(A, lines=""), conf(A), []),
    "scripts go": (conf(A), conf(A, lines=""), []),
    "a synced instance goes": (conf(A, more=SYNCED), conf(A), [f"n2 - {B}", f"n2 - {C}"]),
    "a synced instance stays": (conf(A, more=SYNCED), conf(A, more=SYNCED), []),
    "a check comes": (conf(A, check=""), conf(A), []),
}


@pytest.mark.parametrize("edit", long_repeats(EDITS, kept=4))
def test_second_import_changes_only_what_was_edited(edit: str, tmp_path: Path) -> None:
    assert_only_the_edit_takes_effect(edit, "", tmp_path)


@pytest.mark.parametrize(
    "edit", long_repeats(["addresses are added", "the check goes", "everything is renamed", "a synced instance goes"], kept=1)
)
def test_import_by_an_earlier_release_is_replaced_too(edit: str, release: str, tmp_path: Path) -> None:
    assert_only_the_edit_takes_effect(edit, release, tmp_path)


def assert_only_the_edit_takes_effect(edit: str, release: str, tmp_path: Path) -> None:
    before, after, address_changes = EDITS[edit]
    pair = Pair(tmp_path, before, release)
    pair.load(after)
    assert (pair.address_changes, pair.scripts.calls) == (address_changes, [])
    for leftover in ("alert ", "-at-home", "-where-", "-together", *(word for word in ("alive", "tell") if word not in after)):
        assert leftover not in pair.shown
    assert "already matches" in pair.load(after)
    pair.assert_fails_over(*(ip for ip in (A, B, C, D) if ip in after), has_scripts="notify" in after)


@pytest.mark.thorough
def test_address_that_goes_to_another_instance_stays_up(tmp_path: Path) -> None:
    pair = Pair(tmp_path, conf(A, B))
    pair.load(conf(A, more=conf(B, name="db", check="", lines="")))
    assert (pair.address_changes, pair.scripts.calls) == ([], [])


def draw_conf(chance: random.Random) -> tuple[str, set[str]]:
    """Return a file and its addresses. Its first instance always has the address A."""
    ips = chance.sample([B, C, D], chance.randint(0, 3))
    own, synced = (ips[1:], ips[:1]) if chance.random() < 0.4 else (ips, [])
    own.insert(chance.randint(0, len(own)), A)
    name = chance.choice(("web", "web", "www"))
    group = f"vrrp_sync_group both {{\ngroup {{\n{name}\ndb\n}}\n{chance.choice(('', NOTIFY))}\n}}\n"
    more = group + conf(*synced, name="db", check="", lines=chance.choice(("", NOTIFY))) if synced else ""
    check, weight = chance.choice(("", "alive", "lives")), chance.choice((0, 20, -20))
    lines = chance.choice(("", NOTIFY, f"{NOTIFY} nobody"))
    text = conf(*own, name=name, check=check, weight=weight, lines=lines, more=more, interval_s=chance.choice((2, 3)))
    return text, {*own, *synced}


@pytest.mark.parametrize("seed", range(3))
def test_drawn_series_of_edits_touches_only_the_addresses_that_come_and_go(seed: int, tmp_path: Path) -> None:
    chance = random.Random(seed)
    text, before = draw_conf(chance)
    pair = Pair(tmp_path, text)
    for _ in range(4):
        text, after = draw_conf(chance)
        pair.load(text)
        expected = sorted([*(f"n2 + {ip}" for ip in after - before), *(f"n2 - {ip}" for ip in before - after)])
        assert (pair.address_changes, pair.scripts.calls) == (expected, []), text
        pair.forget()
        before = after


def test_users_own_objects_stay_even_if_their_ids_look_imported(release: str, tmp_path: Path) -> None:
    pair = Pair(tmp_path, conf(A, B), release)
    own = (
        "primitive nginx ocf:heartbeat:Dummy",
        "primitive db ocf:heartbeat:Dummy",
        "location db-priority db 1000: n2",
        "location db-by-alive db rule -inf: alive eq 0",
        "location web-not-on-n3 web -inf: n3",
        "colocation db-with-web inf: db web",
    )
    pair.shell.define(*own, "modgroup web add nginx")
    pair.forget()
    pair.load(conf(C, A, check=""))
    assert [line for line in own if line.split()[1] not in pair.shown] == []
    assert "clone alive-everywhere" in pair.shown, "a rule of the user's needs the check"
    assert "group web web-1 nginx web-2" in pair.shown
    assert [line for line in pair.cluster.ran if "Dummy st" in line] == []
    assert (pair.address_changes, pair.scripts.calls) == ([f"n2 + {C}", f"n2 - {B}"], [])


@pytest.mark.parametrize("commits", [1, 2])
def test_interrupted_import_still_fails_over_and_is_finished_by_the_next(
    commits: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    pair = Pair(tmp_path, conf(A, B))
    edited = conf(A, C, name="www", check="")
    commit: Callable[..., Any] = imported_text._commit
    done: list[None] = []

    def commit_until_interrupted(*arguments: Any) -> Any:
        if len(done) == commits:
            raise Refused(error("client.lost", "interrupted"))
        done.append(None)
        return commit(*arguments)

    with monkeypatch.context() as patch:
        patch.setattr(imported_text, "_commit", commit_until_interrupted)
        pair.load(edited, succeeds=False)
    pair.assert_fails_over(A, (B, C)[commits - 1])
    pair.shell.force("node online n2")
    pair.forget()
    pair.load(edited)
    assert (pair.scripts.calls, "alive" in pair.shown, "web-state" in pair.shown) == ([], False, False)


@pytest.mark.parametrize(
    ("edited", "said"),
    [
        (conf(A, lines=f"#{NOTIFY}"), "would remove the scripts for notify"),
        (conf(A, check="nginx"), "already has a resource nginx"),
        (conf(A, more=f"global_defs {{\nprocess_name sf-no-such\n}}\n{BALANCER}"), "the new files need keepalived"),
    ],
)
def test_import_that_would_do_harm_by_a_slip_changes_nothing(edited: str, said: str, tmp_path: Path) -> None:
    pair = Pair(tmp_path, conf(A))
    pair.shell.define("primitive nginx ocf:heartbeat:Dummy")
    before = pair.shown
    assert said in pair.load(edited, succeeds=False)
    assert pair.shown == before


def test_text_that_was_cut_short_deletes_nothing_and_appended_statements_stay(tmp_path: Path) -> None:
    pair = Pair(tmp_path, conf(A))
    text = (tmp_path / "web.crm").read_text()
    for changed in (text[: text.index("clone ")], f"{text}primitive own ocf:heartbeat:Dummy\n", text):
        (tmp_path / "changed.crm").write_text(changed)
        pair.shell.type(f"crm configure load update {tmp_path}/changed.crm")
    assert pair.address_changes == []
    assert "primitive own" in pair.shown


def test_import_into_a_cluster_in_maintenance_mode_says_so(tmp_path: Path) -> None:
    pair = Pair(tmp_path, conf(A))
    pair.shell.force("configure property maintenance-mode=true")
    assert "crm configure property maintenance-mode=false" in pair.load(conf(A))


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("first", "second"),
    [
        (conf(A), conf(A, B)),
        (conf(A), conf(A, interval_s=3)),
        (conf(A), conf(A, name="www")),
        (conf(A, weight=-220), conf(A, weight=-230)),
    ],
    ids=["address", "interval", "name", "weight"],
)
def test_preferred_host_whose_check_fails_does_not_get_the_address_by_a_second_import(
    first: str, second: str, tmp_path: Path
) -> None:
    pair = Pair(tmp_path, first)
    pair.scripts.failing_hosts = {"n1"}
    pair.forget()
    pair.load(first.replace("nopreempt", ""))
    pair.load(second.replace("nopreempt", ""))
    assert [change for change in pair.address_changes if A in change] == []
    pair.scripts.failing_hosts = set()
    pair.cluster.run(15)
    assert pair.cluster.holders() == ["n1"]


@pytest.mark.thorough
def test_route_whose_source_is_a_new_address_is_added_once_that_address_is_up(tmp_path: Path) -> None:
    route = "virtual_routes {{\nsrc {} 10.9.0.0/16 dev eth0\n}}"
    pair = Pair(tmp_path, conf(A, check="", lines=route.format(A)))
    pair.load(conf(A, B, check="", lines=route.format(B)))
    steps = [step for step in pair.cluster.ran if B in step]
    assert "route prepend" in steps[steps.index(f"n2 + {B}") + 1]


@pytest.mark.thorough
def test_changed_priority_applies_after_a_second_import(tmp_path: Path) -> None:
    pair = Pair(tmp_path, conf(A))
    pair.load(conf(A).replace("nopreempt\n", ""))
    assert pair.cluster.holders() == ["n1"]
    pair.load(conf(A).replace("nopreempt\n", "").replace("priority PRIORITY", "priority 100"))
    assert pair.cluster.holders() == ["n1"], "equal priorities move nothing"


@pytest.mark.thorough
def test_check_that_passed_before_a_second_import_still_runs_afterwards(tmp_path: Path) -> None:
    pair = Pair(tmp_path, conf(A))
    pair.load(conf(A, B))
    pair.scripts.failing_hosts.add("n2")
    pair.cluster.run(10)
    assert pair.cluster.holders() == ["n1"]


def test_import_deletes_no_address_without_a_terminal(tmp_path: Path) -> None:
    pair = Pair(tmp_path, conf(A, B))
    assert "add --yes" in pair.load(conf(A), succeeds=False, flags="")
    assert not [each for each in pair.cluster.ran if "stop" in each]
