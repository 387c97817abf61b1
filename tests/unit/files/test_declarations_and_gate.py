"""Which paths may be declared, what the nodes say about them, and how long a start waits for them."""

from __future__ import annotations

import random
from dataclasses import replace

import pytest
from lxml import etree

from standfast.base.declared_files import Declaration, Hold, Mode, Problem, encode_problems, parse_declaration, paths_not_current
from standfast.base.operations import Agent, AgentClass, FilesAwaited, RunAgent, RunNativeOperation
from standfast.base.report import Refused
from standfast.diagnosis.file_problems import describe_problem
from standfast.sharing.file_gate import CATCH_UP_US_MAX, SWAP_WAIT_US_MAX, FileGate, SwapGate, WorkerSettings
from tests.unit.executor.executor_lab import Lab, request


@pytest.mark.parametrize(
    ("path", "code"),
    [
        *((path, "files.host-path") for path in ("/", "/etc", "//etc/./corosync/authkey", "/etc/ssh/", "/var/log/nginx")),
        *((path, "files.database") for path in ("/var/lib/mysql", "/var/lib/postgresql/15/main")),
        *((path, "files.path") for path in ("", "nginx", "/etc/nginx/../shadow", "/etc/nginx/*")),
    ],
)
def test_unfit_paths_are_refused(path, code):
    with pytest.raises(Refused) as refused:
        parse_declaration({"path": path})
    assert refused.value.reports[0].code == code


def test_parameters_are_read_as_people_write_them():
    given = {"path": "/etc/nginx/", "exclude": "/etc/nginx/own/ *.log", "settle": "2s"}
    assert parse_declaration(given) == Declaration("/etc/nginx", exclude=("own", "*.log"), settle_ms=2000)
    assert parse_declaration({"path": "/var/lib/pgsql/data/pg_hba.conf"})
    with pytest.raises(Refused, match="reload"):
        parse_declaration({"path": "/etc/nginx", "relaod": "nginx"})


@pytest.mark.parametrize(
    ("published", "is_current"),
    [
        ({}, False),
        ({"/srv/a": ()}, True),
        ({"/srv/a": [Problem(Hold.PAUSED)]}, True),
        ({"/srv/a": [Problem(Hold.UNPATCHED)]}, True),
        ({"/srv/a": [Problem(Hold.BEHIND)]}, False),
    ],
)
def test_a_node_is_current_only_if_it_says_so(published, is_current):
    root = etree.fromstring("""<cib><configuration><resources><template id="f" class="ocf" provider="standfast" type="files">
        <instance_attributes><nvpair name="path" value="/srv/a"/></instance_attributes></template></resources></configuration>
        <status><node_state uname="n1"><transient_attributes><instance_attributes><nvpair name="#files"/>
        </instance_attributes></transient_attributes></node_state></status></cib>""")
    root.find(".//nvpair[@name='#files']").set("value", encode_problems(published))
    assert paths_not_current(root, "n1") == ([] if is_current else ["/srv/a"])


@pytest.mark.parametrize("hold", Hold)
def test_every_hold_has_a_sentence_with_its_path_and_a_remedy(hold):
    finding = describe_problem("/srv/{a}", "n1", Problem(hold, "n2", ("{a}/b",), 7, "why"))
    assert "/srv/{a}" in finding.state
    assert finding.advice.sentence()


def test_only_the_start_of_a_service_waits_for_the_files():
    def runs(event):
        return any(isinstance(each, RunAgent) for each in lab.step(event))

    lab = Lab()
    lab.step(FilesAwaited(is_catching_up=True), 0)
    assert not runs(request("web", "start"))
    assert runs(request("db", "stop"))
    assert runs(request("replica", "promote"))
    assert runs(replace(request("power", "start"), agent=Agent(AgentClass.STONITH, "", "fence_toy")))
    assert runs(FilesAwaited())


def test_a_swap_holds_back_services_but_no_address():
    lab = Lab()
    lab.step(FilesAwaited(is_swapping=True), 0)
    assert any(isinstance(each, RunNativeOperation) for each in lab.step(replace(request("ip", "start"), native=True)))
    for waiting in (request("web", "start"), request("proxy", "reload")):
        assert not any(isinstance(each, RunAgent) for each in lab.step(waiting))
    assert not lab.executor.is_starting_service()
    lab.step(FilesAwaited())
    assert lab.executor.is_starting_service()


@pytest.mark.parametrize("seed", range(20))
def test_a_swap_and_a_start_overlap_only_after_the_longest_wait(seed):
    chance = random.Random(seed)
    gate, now_us, swap, asked_us, allowed_us, is_starting = SwapGate(), 0, 0, 0, None, False
    for number in range(1, 300):
        now_us = min(now_us + chance.choice((1, 1000, 4_000_000)), gate.deadline_us or 1 << 60)
        if chance.random() < 0.2:
            swap, asked_us, allowed_us = 0 if swap else number, now_us, None
            gate.on_news(now_us, swap)
        elif is_starting or not gate.is_closed:
            is_starting = chance.random() < 0.8
        if allowed := gate.review(now_us, is_starting=is_starting):
            assert (allowed.swap, allowed_us) == (swap, None)
            assert not is_starting or now_us == asked_us + SWAP_WAIT_US_MAX
            allowed_us = now_us
        assert gate.is_closed == (allowed_us is not None and now_us < allowed_us + SWAP_WAIT_US_MAX)
        assert not swap or allowed_us is not None or (is_starting and now_us < asked_us + SWAP_WAIT_US_MAX)


@pytest.mark.parametrize("was_swapping", [True, False])
def test_starts_wait_for_the_next_worker_only_if_the_last_has_died_in_a_swap(was_swapping):
    gate = FileGate()
    gate.on_settings(0, WorkerSettings(1, 1, "n1", {}, True, Mode.ACTIVE, (Declaration("/srv/a"),)))
    gate.on_caught_up(1)
    gate.on_worker_lost(5, was_swapping=was_swapping)
    gate.on_caught_up(0)
    gate.check(5)
    assert (gate.opens_at_us is not None) == was_swapping
    gate.on_caught_up(1)
    assert gate.opens_at_us is None


@pytest.mark.parametrize("seed", range(20))
def test_the_gate_waits_for_each_peer_that_arrives_and_for_none_that_has_gone(seed):
    chance = random.Random(seed)
    gate, now_us, closed_us = FileGate(), 0, None
    gate.open()
    settings = WorkerSettings(0, 1, "n1", {}, True, Mode.ACTIVE, (Declaration("/srv/a"),))
    arrived_at: dict[int, int] = {}
    for _ in range(300):
        now_us += chance.choice((1, 1000, 3_000_000))
        if gate.opens_at_us is not None and now_us >= gate.opens_at_us:
            gate.open()
            arrived_at.clear()
        elif chance.random() < 0.7:
            peers = {node: f"n{node}" for node in (2, 3) if chance.random() < 0.7}
            arrived_at = {n: arrived_at.get(n, settings.number + 1) for n in peers if n in arrived_at or n not in settings.peers}
            settings = settings._replace(number=settings.number + 1, peers=peers)
            gate.on_settings(now_us, settings)
        else:
            gate.on_caught_up(number := settings.number - chance.choice((0, 0, 1, 5)))
            if number == settings.number or gate.opens_at_us is None:
                assert all(at <= number for at in arrived_at.values())
                arrived_at.clear()
        gate.check(now_us)
        assert (gate.opens_at_us is not None) == bool(arrived_at)
        closed_us = (closed_us or now_us) if arrived_at else None
        assert closed_us is None or gate.opens_at_us == closed_us + CATCH_UP_US_MAX


def test_a_host_that_boots_alone_waits_only_for_its_own_disk():
    gate = FileGate()
    gate.on_settings(0, WorkerSettings(1, 1, "n1", {}, True, Mode.ACTIVE, (Declaration("/srv/a"),)))
    assert gate.opens_at_us is not None
    gate.on_caught_up(1)
    assert gate.opens_at_us is None
