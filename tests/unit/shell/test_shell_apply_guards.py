"""Tests that `crm configure apply` destroys nothing by mistake: consent, owners, interruptions, typos and limits."""

from __future__ import annotations

import contextlib
import ipaddress
import itertools
import json
from pathlib import Path

import pytest

from standfast.base.api_message import ApiMessage
from standfast.base.host_networks import HostNetworks
from standfast.base.input_limits import FAILOVER_IPS_MAX
from standfast.cib.change_format import Operation, OpKind
from standfast.crm_language import configuration_text
from standfast.crm_language.declared_configuration import changes_between
from standfast.shell.agent_lookup import providers
from standfast.shell.hosts import changed_address_checks
from standfast.shell.hosts.declaration_checks import declaration_findings
from tests.unit.shell.applying_shell import TEXT, UNCHANGED, WITHOUT_DATA, Cluster

PROPERTIES = "property stonith-enabled=false\nrsc_defaults resource-stickiness=1000\n"
ADDRESS = "primitive ha-vip IPaddr2 params ip=172.16.0.100 cidr_netmask=24 op monitor interval=10s\n"
ROLE = ("--source", "ansible")


@pytest.fixture
def cluster(tmp_path: Path) -> Cluster:
    made = Cluster(tmp_path / "cluster.crm")
    assert made.apply(TEXT)[0]
    return made


@pytest.fixture
def initialised(tmp_path: Path) -> Cluster:
    """Return a cluster as `crm cluster init --vip` makes it, with a resource that was added by hand."""
    made = Cluster(tmp_path / "cluster.crm")
    assert made.apply(f"{PROPERTIES}{ADDRESS}property lone-boot=serve\nprimitive manual Dummy\n")[0]
    return made


def running(cluster: Cluster) -> set[str]:
    return set(cluster.session.cluster.running_resource_ids())


@pytest.mark.parametrize(("answer", "left"), [("n", {"vip", "disk", "db"}), ("y", {"vip"})])
def test_user_at_a_terminal_is_asked_before_a_running_resource_is_deleted(cluster: Cluster, answer: str, left: set[str]) -> None:
    cluster.output.is_interactive, cluster.answers, cluster.consent = True, [answer], ()
    assert cluster.apply(TEXT.replace("fake=1", "fake=2"))[0]
    assert cluster.apply(WITHOUT_DATA)[0] == (answer == "y")
    assert cluster.questions == ["Do you want to stop and delete data, db, disk, vip-with-data (y/n)? "]
    assert running(cluster) == left


@pytest.mark.parametrize(
    "last_line",
    [
        "primitive more Dummy",
        "primitive more Dummy meta target-role=Stopped",
        "order more Mandatory: data vip",
        "location more vip 50: test-node-2",
        "clone more vip",
        "alert more /bin/true",
    ],
)
def test_file_that_has_lost_its_last_line_deletes_nothing_without_a_terminal(cluster: Cluster, last_line: str) -> None:
    text = TEXT.replace("colocation vip-with-data inf: vip data\n", "")
    assert cluster.apply(text + last_line)[0]
    cluster.consent = ()
    is_good, _, errors = cluster.apply(text)
    assert (is_good, cluster.commits()) == (False, [])
    assert "delete more, and there is no terminal" in errors
    assert "add --yes" in errors
    assert cluster.apply(text, "--yes")[0]


def test_plan_that_changes_while_the_user_is_asked_is_shown_again_and_not_carried_out(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    def answer_late(*_question: str) -> bool:
        ban = '<rsc_location id="ban{0}" rsc="vip" node="test-node-{0}" score="-INFINITY"/>'
        cluster.session.cluster.apply([{"kind": "create", "scope": "constraints", "xml": ban.format(node)} for node in (1, 2)])
        return True

    cluster.consent = ()
    monkeypatch.setattr(cluster.output, "require_confirmation", answer_late)
    is_good, printed, errors = cluster.apply(WITHOUT_DATA)
    assert (is_good, "group data disk db" in cluster.shown()) == (False, True)
    assert "If this change is made now:" in printed
    assert "the cluster has changed since the plan was shown" in errors


def test_change_that_deletes_nothing_needs_no_consent(cluster: Cluster) -> None:
    cluster.consent = ()
    renamed = TEXT.replace("vip-with-data", "tie").replace("vip", "address")
    assert cluster.apply(renamed.replace("fake=1", "fake=2").replace("property no-quorum-policy=ignore", ""))[0]


@pytest.mark.parametrize("survivor", ["", "primitive idle Dummy\n", "primitive check ocf:standfast:check params check=true\n"])
def test_deleting_every_running_resource_needs_force(cluster: Cluster, survivor: str) -> None:
    assert cluster.apply(TEXT + survivor.replace("Dummy", "Dummy meta target-role=Stopped"))[0]
    for options in ((), ("--check",)):
        is_good, _, errors = cluster.apply(PROPERTIES + survivor, *options)
        assert (is_good, cluster.commits()) == (False, [])
        assert "every running resource" in errors
    assert cluster.apply(PROPERTIES + survivor, "--force")[0]
    assert running(cluster) <= {"check"}


def test_plan_before_a_refusal_is_worded_as_a_condition_except_in_json(cluster: Cluster) -> None:
    heading, *forecast = cluster.apply(PROPERTIES)[1].partition("\n\n")[2].splitlines()
    assert heading == "If this change is made:"
    assert forecast
    cluster.session.options.wants_json = True
    assert json.loads(cluster.apply(PROPERTIES)[1])["plan"] == [line.removeprefix("  ") for line in forecast]


def test_file_that_is_cut_at_any_byte_never_takes_every_resource_down(cluster: Cluster) -> None:
    text = f"{PROPERTIES}primitive db Dummy\n"
    assert cluster.apply(text)[0]
    for length in range(len(text)):
        cluster.apply(text[:length])
        assert running(cluster) == {"db"}, text[:length]


def test_named_source_deletes_what_it_declared_and_nothing_else(initialised: Cluster) -> None:
    text = "primitive a Dummy\nprimitive b Dummy\ngroup g a b\nproperty batch-limit=7\n"
    before = initialised.shown()
    assert "has not declared them: ha-vip, manual" in initialised.apply(text, *ROLE)[2]
    assert initialised.apply(text, *ROLE) == (True, UNCHANGED, "")
    assert initialised.commits() == []
    assert initialised.apply("primitive a Dummy\n", *ROLE)[0]
    assert running(initialised) == {"ha-vip", "manual", "a"}
    assert initialised.apply("", *ROLE, "--force")[0]
    assert initialised.shown() == before


def test_first_run_of_an_unchanged_playbook_changes_nothing_but_comes_to_own_its_objects(initialised: Cluster) -> None:
    for command in ("resource param ha-vip set ip 172.16.0.7", "configure rsc_defaults resource-stickiness=5"):
        assert initialised.run(*command.split())[0]
    before = initialised.shown()
    for _ in range(2):
        is_good, out, warnings = initialised.apply("primitive manual Dummy\n", *ROLE, "--vip", "172.16.0.100/24")
        assert (is_good, out, initialised.shown()) == (True, UNCHANGED, before)
        assert "does not have the failover IP 172.16.0.100" in warnings
    assert initialised.apply("primitive other Dummy\n", *ROLE)[0]
    assert running(initialised) == {"ha-vip", "other"}


def test_changed_vip_replaces_the_address_and_only_an_empty_one_deletes_it(initialised: Cluster) -> None:
    for options, address in ((["--vip=172.16.0.100/24"], ".100"), (["--vip=172.16.0.7/24"], ".7"), ([], ".7")):
        assert initialised.apply("primitive a Dummy\n", *ROLE, *options)[0]
        assert f"ip=172.16.0{address} " in initialised.shown()
    assert initialised.apply("primitive a Dummy\n", *ROLE, "--vip=")[0]
    assert running(initialised) == {"manual", "a"}


def test_exclusive_source_deletes_the_rest_but_keeps_the_settings_of_init(initialised: Cluster) -> None:
    assert initialised.apply("primitive a Dummy\n", *ROLE, "--exclusive", "--vip=172.16.0.100/24")[0]
    assert running(initialised) == {"ha-vip", "a"}
    assert {"stonith-enabled=false", "lone-boot=serve", "resource-stickiness=1000"} <= set(initialised.shown().split())


def test_object_of_two_sources_goes_when_neither_declares_it(initialised: Cluster) -> None:
    for source in ("one", "two"):
        assert initialised.apply("primitive a Dummy\n", "--source", source)[0]
    for source, is_running in (("one", True), ("two", False)):
        assert initialised.apply(f"primitive {source} Dummy\n", "--source", source)[0]
        assert ("a" in running(initialised)) == is_running


def test_named_source_can_rearrange_its_objects(initialised: Cluster) -> None:
    both = "primitive a Dummy\nprimitive b Dummy\n"
    for rest in ("group g a b\norder o Mandatory: manual g", "clone g a\norder o Mandatory: manual b", "group h b a", ""):
        assert initialised.apply(both + rest, *ROLE)[0]
        assert initialised.apply(
            f"{both}{rest}\nprimitive manual Dummy\n{ADDRESS}{PROPERTIES}property lone-boot=serve", "--check"
        )[0]


def test_constraint_of_somebody_else_outlasts_the_group_that_a_source_had_put_its_resource_into(initialised: Cluster) -> None:
    assert initialised.run("configure", "location", "mine", "ha-vip", "50:", "test-node-2")[0]
    before = initialised.shown()
    assert initialised.apply("primitive a Dummy\ngroup g ha-vip a\n", *ROLE)[0]
    assert initialised.apply("", *ROLE, "--force")[0]
    assert "location mine" in initialised.shown()
    assert "ha-vip" in initialised.shown().partition("location mine")[2].partition("\n")[0]
    assert len(initialised.shown().splitlines()) == len(before.splitlines())


class Killed(BaseException):
    """Ends a command as SIGKILL does: no later request reaches the cluster."""


STAYING = "primitive a Dummy\nprimitive c Dummy meta target-role=Started\n"
OLD = f"{STAYING}primitive b Dummy meta target-role=Started\nprimitive d Dummy\ngroup g a b\ncolocation with-d inf: c d\n"
NEW = f"{STAYING}group g a\n"


def interrupt(cluster: Cluster, request_number: int, signal: type[BaseException], *words: str) -> bool:
    """Run apply, and interrupt it at one of its requests. Return False if it made fewer requests."""
    answer, numbers = cluster.manager.answer, itertools.count()

    def answer_until_interrupted(request: ApiMessage) -> list[ApiMessage]:
        number = next(numbers)
        if number == request_number or (number > request_number and signal is Killed):
            raise signal
        return answer(request)

    with pytest.MonkeyPatch.context() as patch, contextlib.suppress(signal):
        patch.setattr(cluster.manager, "answer", answer_until_interrupted)
        cluster.apply(*words)
    del cluster.session.stack[1:]  # The next command is a new process.
    return next(numbers) > request_number


@pytest.mark.parametrize("options", [(), ROLE])
@pytest.mark.parametrize("then", [OLD, NEW], ids=["old", "new"])
def test_after_a_kill_at_any_step_the_old_file_restores_and_the_new_one_finishes(
    tmp_path: Path, options: tuple[str, ...], then: str
) -> None:
    def prepared() -> Cluster:
        made = Cluster(tmp_path / "cluster.crm")
        assert made.apply(PROPERTIES + OLD, *options)[0]
        if options:  # The source does not know this constraint, so its text cannot bring it back.
            assert made.run("configure", "order", "by-hand", "Mandatory:", "d", "g", "c")[0]
        return made

    undisturbed, stops_left = prepared(), 0
    assert undisturbed.apply(PROPERTIES + then, *options)[0]
    for request_number in itertools.count():
        cluster = prepared()
        if not interrupt(cluster, request_number, Killed, PROPERTIES + NEW, *options):
            break
        configuration = cluster.session.cluster.configuration()
        if configuration.find("d") is None:
            continue  # The change was complete.
        findings = [each.state for each in declaration_findings(configuration, "test-node-1", "/nonexistent")]
        assert findings == ([] if "d" in running(cluster) else ["an unfinished apply keeps d, b stopped"])
        stops_left += len(findings)
        assert cluster.apply(PROPERTIES + then, *options)[0]
        assert changes_between(*(each.session.cluster.configuration() for each in (undisturbed, cluster)), providers) == []
        assert not list(declaration_findings(cluster.session.cluster.configuration(), "test-node-1", "/nonexistent"))
    assert stops_left


def test_ctrl_c_at_any_step_leaves_the_old_configuration_or_the_new_one(tmp_path: Path) -> None:
    for request_number in itertools.count():
        cluster = Cluster(tmp_path / "cluster.crm")
        assert cluster.apply(PROPERTIES + OLD)[0]
        if not interrupt(cluster, request_number, KeyboardInterrupt, PROPERTIES + NEW):
            break
        assert any(cluster.apply(PROPERTIES + text, "--check")[0] for text in (OLD, NEW))


def test_resource_that_an_operator_had_stopped_stays_stopped_after_an_interruption(cluster: Cluster) -> None:
    assert cluster.run("resource", "stop", "db")[0]
    cluster.manager.sticks.add("disk")
    assert not cluster.apply(WITHOUT_DATA)[0]
    cluster.manager.sticks.clear()
    assert cluster.apply(TEXT)[0]
    assert running(cluster) == {"vip", "disk"}


def test_resource_that_is_added_during_the_stop_is_not_deleted_unseen(cluster: Cluster) -> None:
    xml = '<primitive id="new" class="ocf" provider="heartbeat" type="Dummy"/>'
    cluster.manager.before_apply = [Operation(OpKind.CREATE, "resources", "", xml)]
    assert "somebody has added new" in cluster.apply(WITHOUT_DATA)[2]
    assert running(cluster) == {"vip", "disk", "db", "new"}


@pytest.fixture
def on_a_node(monkeypatch: pytest.MonkeyPatch) -> None:
    own = ipaddress.ip_interface("172.16.0.10/24")
    monkeypatch.setattr(changed_address_checks, "_addresses_of_this_node", lambda: [own])
    monkeypatch.setattr(changed_address_checks, "read_host_networks", lambda: HostNetworks(("lo", "eth0"), (str(own.network),)))
    monkeypatch.setattr(changed_address_checks, "warning_if_in_use", lambda _address: iter(()))


@pytest.mark.usefixtures("on_a_node")
@pytest.mark.parametrize(
    ("address", "message"),
    [("172.61.0.100", "no address in the network"), ("172.16.0.255", "broadcast address"), ("127.0.0.1", "clients can connect")],
)
def test_address_that_init_refuses_is_refused_in_every_way(initialised: Cluster, address: str, message: str) -> None:
    before, wrong = initialised.shown(), ADDRESS.replace("172.16.0.100", address)
    for is_good, _, errors in (
        initialised.apply(wrong, *ROLE),
        initialised.apply(wrong.replace("ha-vip", "second"), *ROLE),
        initialised.apply("primitive a Dummy\n", *ROLE, "--exclusive", f"--vip={address}/24"),
        initialised.run("configure", "set", "ha-vip.ip", address),
        initialised.run("resource", "param", "ha-vip", "set", "ip", address),
        initialised.run("script", "run", "virtual-ip", "id=second", f"ip={address}/24"),
    ):
        assert (is_good, initialised.shown()) == (False, before)
        assert message in errors or "itself" in errors


@pytest.mark.usefixtures("on_a_node")
@pytest.mark.parametrize("more", [" nic=eth0\n", "\nlocation there far inf: test-node-2\n", "\ngroup g manual far\n"])
def test_address_in_another_network_is_accepted_if_something_may_provide_that(initialised: Cluster, more: str) -> None:
    assert initialised.apply(f"primitive far IPaddr2 params ip=10.9.0.1 cidr_netmask=24{more}", *ROLE)[0]


@pytest.mark.usefixtures("on_a_node")
def test_working_address_is_not_put_on_an_interface_that_the_host_lacks(initialised: Cluster) -> None:
    before = initialised.shown()
    for is_good, _, errors in (
        initialised.apply("primitive second IPaddr2 params ip=172.16.0.101 nic=eth9\n", *ROLE),
        initialised.run("resource", "param", "ha-vip", "set", "nic", "eth9"),
    ):
        assert (is_good, initialised.shown(), "this host has no interface eth9" in errors) == (False, before, True)


CHECKED = """primitive web-check ocf:standfast:check params check=true
clone checks web-check
location healthy ha-vip rule 100000: web-check ne 0
"""


@pytest.mark.parametrize(
    ("right", "wrong", "warnings"),
    [
        ("web-check ne", "web-chek ne", 1),
        ("web-check ne", "Web_Check ne", 1),
        ("=true", "=true name=webcheck", 1),
        ("web-check ne", "rack ne", 0),
    ],
)
def test_rule_whose_attribute_resembles_one_that_is_set_gets_a_warning(
    initialised: Cluster, right: str, wrong: str, warnings: int
) -> None:
    assert "nothing sets" not in initialised.apply(CHECKED, *ROLE)[2]
    assert initialised.apply(CHECKED.replace(right, wrong), *ROLE)[2].count("nothing sets the node attribute") == warnings
    assert initialised.run("configure", "verify")[2].count("nothing sets the node attribute") == warnings


def addresses(count: int) -> str:
    return "".join(f"primitive ip{n} IPaddr2 params ip=10.1.{n // 250}.{n % 250 + 1}\n" for n in range(count))


@pytest.mark.parametrize(
    "text", [addresses(FAILOVER_IPS_MAX) + "?", addresses(1025).replace("10.1.", "fd00::").replace(".", ":")], ids=["all", "IPv6"]
)
def test_file_past_a_limit_is_refused_before_anything_is_shown_or_stopped(cluster: Cluster, text: str) -> None:
    is_good, out, errors = cluster.apply(WITHOUT_DATA + text)
    assert (is_good, out, cluster.commits()) == (False, "", [])
    assert "too many" in errors


def test_diff_scans_the_configuration_as_often_for_many_objects_as_for_one(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    scan, scans = configuration_text.referenced_ids, []
    monkeypatch.setattr(configuration_text, "referenced_ids", lambda root: scans.append(root) or scan(root))
    cluster.session.options.wants_json = True
    counts = []
    for count in (1, 30):
        scans.clear()
        assert len(json.loads(cluster.apply(TEXT + addresses(count), "--check")[1])["objects"]) == count
        counts.append(len(scans))
    assert counts[0] == counts[1]
