"""What the coordinator knows about a missing node, and which work waits for it."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace

import pytest
from lxml import etree

from standfast.base.agent_names import FAILOVER_IP, HEALTH_CHECK_AGENT, NOTIFY_AGENT
from standfast.base.configuration_reader import LocalTime
from standfast.base.holds import Hold, HoldReason
from standfast.base.ids import US_PER_S as S
from standfast.controller.coordinator.absences import NEVER_US, Standing, absences, nodes_found_down
from standfast.controller.coordinator.action_holds import ActionHolds
from standfast.controller.coordinator.waits import WAITS, Work
from standfast.controller.present_managers import ManagerSoftwareVersion, PresentManagers
from standfast.engine.engine_contract import NodesDeclaredLost, Quorum, View, ViewId, ViewInstalled
from standfast.scheduler.plan_result import Action, ActionKind
from standfast.scheduler.settings import Settings

CIB = """<cib><configuration><crm_config><cluster_property_set id="o"><nvpair id="o-p" name="no-quorum-policy" value="{policy}"/>
<nvpair id="o-l" name="lone-boot" value="wait"/></cluster_property_set></crm_config>
<nodes><node id="1" uname="a"/><node id="2" uname="b"/><node id="3" uname="c"/></nodes>
<resources><primitive id="svc" class="ocf" provider="heartbeat" type="Dummy"/></resources></configuration>
<status><node_state id="1" uname="a" in_ccm="true" expected="{expected}">
<lrm><lrm_resources>{history}</lrm_resources></lrm></node_state></status></cib>"""
RUNS_IT = (
    '<lrm_resource id="svc"><lrm_rsc_op id="svc_last_0" operation="start" call-id="1" rc-code="0" op-status="0"/></lrm_resource>'
)
DUMMY = ("ocf", "heartbeat", "Dummy")
NOW_US, STOPPED_US, DEADTIME_US = 100 * S, 106 * S, 120 * S


def action(agent: tuple[str, str, str] = DUMMY, operation: str = "start", **attributes: str) -> Action:
    return Action(7, ActionKind.RSC_OP, operation, f"svc_{operation}_0", "b", "2", "svc", agent, 0, tuple(attributes.items()), ())


FENCING = Action(8, ActionKind.CRM, "stonith", "stonith-a-reboot", "a", "1", "", ("", "", ""), 0, (), ())


class Partition:
    """The nodes b and c, which have just lost a. By default, their managers have seen a run, and its stop takes 6 s."""

    def __init__(self, *, expected="member", policy="stop", flags=(), members=(2, 3), was_seen=True, history="", **view) -> None:
        self.root = etree.fromstring(CIB.format(policy=policy, expected=expected, history=history))
        self.managers = PresentManagers(2, settings=Settings(self.root, LocalTime(0)), engine_names=dict(enumerate("abc", 1)))
        self.managers.timeout_us = 5 * S
        self.report = self.managers.engine_report
        self.replica = SimpleNamespace(cib=SimpleNamespace(root=self.root), members_without_manager=())
        self.out = SimpleNamespace(now=SimpleNamespace(us=NOW_US), log=None)
        self.being_fenced, self.current = [], None
        self.holds = ActionHolds(self.managers, self.replica, self.out, lambda: self.being_fenced, lambda _action: self.current)
        self.flags = flags
        if was_seen:
            self.install((1, 2, 3), present=(1, 2, 3))
        self.install(members, **view)

    def install(self, members, present=(2, 3), joined=(), **facts) -> None:
        view, quorum = View(ViewId(1, 2), members, joined=joined), Quorum(True, len(members), 2, 3, "", self.flags)
        self.report.on_view_installed(self.out.now.us, ViewInstalled(view, quorum, stopping_until_us=STOPPED_US, **facts))
        self.managers.install(self.out.now.us, view, quorum)
        for node in present:
            self.managers.mark_present(node, " abc"[node], ManagerSoftwareVersion(7, ""), incarnation_id=str(node))
        self.managers.set_coordinator(2)

    def declare(self, *lost: int, cut_off: str = "") -> None:
        self.report.on_nodes_declared_lost(self.out.now.us, NodesDeclaredLost(lost, cut_off))

    def standings(self) -> dict[str, Standing]:
        found = absences(self.managers, self.replica, self.out.now.us, self.being_fenced, self.current)
        for absence in found:
            absence.check()
        return {absence.name: absence.standing for absence in found}


@pytest.mark.parametrize(
    ("facts", "standing"),
    [
        ({}, Standing.STOPPING),
        ({"expected": "down"}, Standing.DOWN),
        ({"expected": "down", "joined": (3,)}, Standing.STOPPING),
        ({"expected": "down", "was_seen": False}, Standing.STOPPING),
        ({"policy": "ignore"}, Standing.MAY_SERVE),
        ({"policy": "freeze"}, Standing.MAY_SERVE),
        ({"flags": ("2Node",)}, Standing.MAY_SERVE),
        ({"flags": ("2Node",), "is_lost_host_up": True}, Standing.MAY_SERVE),
        ({"members": (1, 2, 3)}, Standing.LATE),
        ({"expected": "", "was_seen": False}, Standing.UNSEEN),
        ({"expected": "", "was_seen": False, "lost_members": (1,)}, Standing.STOPPING),
        ({"expected": "", "joined": (3,)}, Standing.STOPPING),
    ],
    ids=str,
)
def test_standing_follows_from_the_evidence(facts: dict[str, object], standing: Standing) -> None:
    assert Partition(**facts).standings() == {"a": standing}


def test_healthy_cluster_has_no_absence() -> None:
    assert Partition(members=(1, 2, 3), present=(1, 2, 3)).standings() == {}


def test_member_whose_time_to_report_is_over_may_serve_and_may_be_fenced() -> None:
    partition = Partition(members=(1, 2, 3))
    partition.declare()
    assert partition.holds.find_hold(FENCING) == Hold(HoldReason.MEMBER_IS_LATE, "a", NOW_US + 10 * S)
    partition.out.now.us += 10 * S
    assert partition.standings() == {"a": Standing.MAY_SERVE}
    assert not partition.holds.find_hold(FENCING)


@pytest.mark.parametrize("start", [action(), action(operation="promote"), action(NOTIFY_AGENT)])
def test_service_waits_until_the_lost_node_has_stopped_its_own(start: Action) -> None:
    partition = Partition()
    assert partition.holds.find_hold(start) == Hold(HoldReason.LOST_HOST_MAY_RUN_IT, "a", STOPPED_US)
    partition.out.now.us = STOPPED_US
    assert not partition.holds.find_hold(start)


@pytest.mark.parametrize(
    "other", [action(FAILOVER_IP), action(HEALTH_CHECK_AGENT), action(("stonith", "", "fence_ipmilan")), action(operation="stop")]
)
def test_failover_ips_checks_fence_devices_and_stops_do_not_wait_for_a_lost_node(other: Action) -> None:
    assert not Partition().holds.find_hold(other)


@pytest.mark.parametrize("facts", [{"expected": "down"}, {"policy": "ignore"}, {"flags": ("2Node",)}], ids=str)
def test_service_does_not_wait_for_a_node_that_is_down_or_would_keep_it(facts: dict[str, object]) -> None:
    assert not Partition(**facts).holds.find_hold(action())


@pytest.mark.parametrize("facts", [{"policy": "ignore"}, {"policy": "freeze"}, {"flags": ("2Node",)}], ids=str)
def test_service_waits_for_a_node_whose_engine_may_have_failed_even_if_it_needs_no_quorum(facts: dict[str, object]) -> None:
    partition = Partition(is_lost_host_up=True, **facts)
    assert partition.holds.find_hold(action()) == Hold(HoldReason.LOST_HOST_MAY_RUN_IT, "a", STOPPED_US)
    partition.out.now.us = STOPPED_US
    assert not partition.holds.find_hold(action())
    assert partition.holds.must_wait(Work.HANDOVER)


@pytest.mark.parametrize(("history", "waits"), [(RUNS_IT, True), ("", False)], ids=["holder", "bystander"])
def test_address_waits_for_a_late_member_only_if_that_member_had_it(history: str, waits: bool) -> None:
    assert bool(Partition(members=(1, 2, 3), history=history).holds.find_hold(action(FAILOVER_IP))) is waits


def test_unseen_node_is_awaited_only_without_a_majority() -> None:
    majority, pair = Partition(expected="", was_seen=False), Partition(expected="", was_seen=False, flags=("2Node",))
    assert majority.holds.find_hold(action()) == Hold(HoldReason.LOST_HOST_MAY_RUN_IT, "a", STOPPED_US)
    assert not majority.holds.find_hold(action(FAILOVER_IP))
    assert pair.holds.find_hold(action()) == Hold(HoldReason.MEMBER_IS_LATE, "a", DEADTIME_US)
    assert pair.holds.find_hold(action(FAILOVER_IP)) == Hold(HoldReason.MEMBER_IS_LATE, "a", NOW_US + 5 * S)
    assert not pair.holds.find_hold(action(HEALTH_CHECK_AGENT))
    assert majority.holds.find_hold(FENCING) == Hold(HoldReason.MEMBER_IS_LATE, "a", DEADTIME_US)


@pytest.mark.parametrize(
    ("facts", "waits"),
    [
        ({"is_lost_host_up": True, "lost_members": (1,)}, True),
        ({"lost_members": (1,)}, False),
        ({"lost_members": (1,), "joined": (3,)}, True),
        ({"expected": "", "was_seen": False, "joined": (2, 3)}, True),
        ({"is_lost_host_up": True, "flags": ("2Node",)}, False),
        ({"is_lost_host_up": True, "expected": "down"}, False),
    ],
    ids=str,
)
def test_routed_address_waits_for_the_lease_of_a_host_that_may_be_up(facts: dict[str, object], waits: bool) -> None:
    assert bool(Partition(**facts).holds.find_hold(action(FAILOVER_IP, routed_by="hetzner"))) is waits


def test_fencing_waits_until_the_engine_declares_the_node_lost() -> None:
    partition = Partition()
    assert not partition.holds.find_hold(FENCING), "an engine that declares nothing has waited already"
    partition.declare()
    assert partition.holds.find_hold(FENCING) == Hold(HoldReason.NODE_MAY_RETURN, "a")
    partition.declare(1, cut_off="eth0 has no carrier")
    assert partition.holds.find_hold(FENCING) == Hold(HoldReason.FENCER_IS_ISOLATED, "eth0 has no carrier", is_indefinite=True)
    partition.declare(1)
    assert not partition.holds.find_hold(FENCING)


def test_fencing_of_a_node_that_corosync_conf_does_not_list_says_so() -> None:
    partition = Partition()
    partition.declare()
    partition.managers.engine_names = {2: "b", 3: "c"}
    assert partition.holds.find_hold(FENCING) == Hold(HoldReason.NODE_IS_NOT_LISTED, "a", is_indefinite=True)


def test_fencing_of_a_present_node_waits_for_no_other_node() -> None:
    partition = Partition(expected="", was_seen=False)
    partition.declare()
    assert not partition.holds.find_hold(Action(8, ActionKind.CRM, "stonith", "", "c", "3", "", ("", "", ""), 0, (), ()))


@pytest.mark.parametrize("start", [action(), action(FAILOVER_IP), action(operation="migrate_from")])
def test_nothing_starts_on_a_node_that_is_being_fenced_or_behind(start: Action) -> None:
    partition = Partition(expected="down")
    partition.being_fenced = ["c"]
    assert not partition.holds.find_hold(start)
    partition.being_fenced = ["b"]
    assert partition.holds.find_hold(start) == Hold(HoldReason.NODE_IS_BEING_FENCED, "b")
    partition.being_fenced, partition.current = [], (3,)
    assert partition.holds.find_hold(start) == Hold(HoldReason.DATA_IS_OLD, "c", is_indefinite=True)


@pytest.mark.parametrize("facts", [{}, {"expected": "", "was_seen": False, "lost_members": (1,)}], ids=["manager", "restarted"])
@pytest.mark.parametrize("flags", [(), ("2Node",)])
def test_isolated_host_takes_over_no_service_even_if_quorum_is_ignored(flags: tuple[str, ...], facts: dict[str, object]) -> None:
    """A replica that was promoted on the isolated host would need a full resynchronization afterwards."""
    partition, promotion = Partition(policy="ignore", flags=flags, **facts), action(operation="promote")
    partition.declare(cut_off="eth0 has no carrier")
    assert not partition.holds.find_hold(action(FAILOVER_IP))
    assert partition.holds.find_hold(promotion) == Hold(HoldReason.HOST_IS_ISOLATED, "a")
    partition.declare()  # The host hears a peer again, but has no common view with it yet.
    partition.out.now.us = partition.holds.find_hold(promotion).recheck_us
    assert not partition.holds.find_hold(promotion)


def test_isolated_host_starts_what_no_other_node_can_be_running() -> None:
    partition = Partition(expected="down", policy="ignore")
    partition.declare(cut_off="eth0 has no carrier")
    assert not partition.holds.find_hold(action())


@pytest.mark.parametrize("needs_no_quorum", [{"policy": "ignore"}, {"flags": ("2Node",)}], ids=str)
def test_handover_waits_for_the_lost_nodes_stop_and_a_route_until_it_is_down(needs_no_quorum: dict[str, object]) -> None:
    lost, serving, down = Partition(), Partition(**needs_no_quorum), Partition(expected="down")
    assert [each.holds.must_wait(Work.HANDOVER) for each in (lost, serving, down)] == [True, True, False]
    lost.out.now.us = serving.out.now.us = NEVER_US - 1
    assert [each.holds.must_wait(Work.HANDOVER) for each in (lost, serving)] == [False, True]
    assert [each.holds.must_wait(Work.ROUTE_MOVE) for each in (lost, serving, down)] == [True, True, False]


@pytest.mark.parametrize(
    ("facts", "found"), [({"expected": "down"}, (1,)), ({}, ()), ({"expected": "down", "history": RUNS_IT}, ())]
)
def test_next_manager_is_told_only_of_nodes_that_are_down_and_run_nothing(facts: dict[str, object], found: tuple[int]) -> None:
    partition = Partition(**facts)
    assert nodes_found_down(partition.managers, partition.replica, NOW_US) == found
    partition.managers.coordinator = None
    assert nodes_found_down(partition.managers, partition.replica, NOW_US) == ()


def test_specification_shows_every_cell_of_the_table() -> None:
    def words(member) -> str:
        return member.name.lower().replace("_", " ")

    page = (Path(__file__).parents[3] / "docs/development/protocol.md").read_text()
    head, _, *rows = page.partition("<!-- standings -->\n")[2].partition("\n\n")[0].splitlines()
    shown = [[cell.strip() for cell in line.split("|")[1:-1]] for line in (head, *rows)]
    cells = [[words(work), *(", ".join(map(words, WAITS[standing, work])) for standing in Standing)] for work in Work]
    assert shown == [["work", *map(words, Standing)], *cells]


def test_member_that_had_shut_down_delays_the_move_of_a_route_until_it_has_reported() -> None:
    """Its record is from before its return, and it may have served alone since."""
    partition = Partition(expected="down")
    assert not partition.holds.must_wait(Work.ROUTE_MOVE)
    partition.install((1, 2, 3), joined=(1,))
    assert (partition.standings(), partition.holds.must_wait(Work.ROUTE_MOVE)) == ({"a": Standing.LATE}, True)
