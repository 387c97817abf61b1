"""Tests fencing through Nova and Neutron: when it counts as confirmed, and what is reported when it is not."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from lxml import etree

from standfast.base.report import Refused
from standfast.openstack.fence_server import (
    NAME,
    FenceResult,
    SendRequests,
    ServerFenceRequest,
    WaitBeforeNextPoll,
    fence,
    metadata,
    parse_fence_settings,
)
from standfast.openstack.openstack_effects import HttpFault, HttpReply, HttpRequest
from tests.sim.world.simulated_neutron import FakeCloud

NODE = "5e5c0f3a-1111-4222-8333-944444444444"
ALL_ACTIONS = "reboot", "os-stop", "os-start"


class Nova:
    """A fake Nova with one server and one port.

    The actions in `obeys` complete after two polls. Other actions are accepted but never finish.
    """

    def __init__(self, *obeys: str) -> None:
        self.neutron = FakeCloud()
        self.neutron.add_subnet("net", "172.16.0.0/24")
        self.port = self.neutron.add_port("net", "172.16.0.11", NODE)
        self.obeys = obeys
        self.refuses: tuple[str, ...] = ()
        self.status, self.task, self.host = "ACTIVE", "", ""
        self.due: list[Any] = []
        self.is_guest_unkillable = False
        self.done: list[str] = []
        self.now_ms = 0
        self.cut: Callable[[HttpRequest], bool] = lambda _request: False

    @property
    def is_port_up(self) -> bool:
        return self.neutron.ports[self.port].get("admin_state_up") is not False

    def call(self, request: HttpRequest) -> HttpReply:
        if self.cut(request):
            return HttpReply(fault=HttpFault.TIMEOUT)
        if request.service == "network":
            return self.neutron.call(request)
        if refusal := self.neutron.refusal(request):
            return refusal
        what = request.path.split("/")
        if request.method == "POST":
            return self.order(next(iter(request.body or {})))
        if request.path == "/servers/detail":
            return HttpReply(200, {"servers": [{"id": NODE, "name": "node-a", "status": self.status}]})
        if request.path == "/servers":
            return HttpReply(200, {"servers": [{"id": NODE, "name": "node-a"}] if "node" in str(request.query) else []})
        if what[2] != NODE:
            return HttpReply(404, {"itemNotFound": {"message": "Instance could not be found."}})
        self.work()
        shown = {"id": NODE, "name": "node-a", "status": self.status, "OS-EXT-STS:task_state": self.task or None}
        return HttpReply(200, {"server": shown | ({"host_status": self.host} if self.host else {})})

    def order(self, name: str) -> HttpReply:
        if name in self.refuses:
            return HttpReply(403, {"forbidden": {"message": f"Policy doesn't allow {name} to be performed."}})
        if self.task:
            return HttpReply(409, {"conflictingRequest": {"message": f"Cannot {name} while it is in task_state {self.task}"}})
        if name == "os-stop" and self.status not in ("ACTIVE", "ERROR"):
            return HttpReply(409, {"conflictingRequest": {"message": f"Cannot stop while it is in vm_state {self.status}"}})
        self.task = {"reboot": "reboot_started_hard", "os-stop": "powering-off", "os-start": "powering-on"}[name]
        if name in self.obeys:
            self.due = [name, 2]
        return HttpReply(202)

    def work(self) -> None:
        if self.due:
            self.due[1] -= 1
            if self.due[1] <= 0:
                name, self.task, self.due = self.due[0], "", []
                self.status = "SHUTOFF" if name == "os-stop" and not self.is_guest_unkillable else "ACTIVE"
                self.done.append(name)


def run(nova: Nova, order: ServerFenceRequest, cut_after: int = 10**6) -> FenceResult:
    steps = fence(order)
    step: SendRequests | WaitBeforeNextPoll = next(steps)
    for count in range(10_000):
        replies: tuple[HttpReply, ...] = ()
        if isinstance(step, SendRequests):
            if count >= cut_after:
                nova.cut = lambda _request: True
            nova.now_ms += 50
            replies = tuple(nova.call(request) for request in step.requests)
        else:
            nova.now_ms += step.ms
        try:
            step = steps.send((nova.now_ms, replies))
        except StopIteration as end:
            result: FenceResult = end.value
            return result
    raise AssertionError("it does not end")


@pytest.mark.parametrize(
    ("microversion", "rc", "done"), [("2.53", 0, ["os-stop", "os-start"]), ("2.42", 1, [])], ids=["Pike", "Ocata"]
)
def test_fencing_requires_nova_from_pike_or_later(microversion: str, rc: int, done: list[str]) -> None:
    nova = Nova(*ALL_ACTIONS)
    nova.neutron.microversion = microversion
    assert (run(nova, ServerFenceRequest("reboot", NODE)).rc, nova.done) == (rc, done)


def test_successful_reboot_re_enables_the_port_of_the_fenced_server() -> None:
    nova = Nova(*ALL_ACTIONS)
    result = run(nova, ServerFenceRequest("reboot", NODE))
    assert result.rc == 0
    assert nova.done == ["os-stop", "os-start"]
    assert nova.is_port_up, "its network is back"
    assert nova.neutron.ports[nova.port]["description"] == ""


def test_fence_agent_disables_the_servers_ports_from_the_stop_until_the_start() -> None:
    nova = Nova(*ALL_ACTIONS)
    order, was_up = nova.order, []
    nova.order = lambda name: was_up.append(nova.is_port_up) or order(name)  # type: ignore[method-assign, func-returns-value]
    run(nova, ServerFenceRequest("reboot", NODE))
    assert was_up == [False, True]


def test_fencing_failure_names_a_dead_hypervisor_as_the_cause() -> None:
    nova = Nova()
    result = run(nova, ServerFenceRequest("reboot", NODE))
    assert result.rc == 1
    assert any("accepted the stop, and after 45 s it is not done" in text for text in result.remarks)
    assert any("hypervisor is probably dead" in text for text in result.remarks)
    assert not nova.is_port_up, "it may still run: it stays cut off"
    assert nova.now_ms < 50_000, "within stonith-timeout"
    nova = Nova()
    nova.host = "DOWN"
    assert any("its hypervisor is DOWN" in text for text in run(nova, ServerFenceRequest("off", NODE)).remarks)


def test_second_fencing_attempt_waits_for_the_stop_that_the_first_one_requested() -> None:
    """Nova answers 409 while it gives the guest 60 s to shut down.

    The guest is still running, so its ports must stay disabled.
    """
    nova = Nova("os-stop")
    assert run(nova, ServerFenceRequest("off", NODE, stop_ms=0)).rc == 1, "killed by stonith-timeout, say"
    nova.due = ["os-stop", 100]
    lift, was_up = nova.neutron.call, []
    nova.neutron.call = lambda request: was_up.append((nova.status, nova.is_port_up)) or lift(request)  # type: ignore[method-assign, func-returns-value]
    result = run(nova, ServerFenceRequest("off", NODE))
    assert result.rc == 0
    assert nova.done == ["os-stop"]
    assert ("ACTIVE", True) not in was_up
    assert nova.is_port_up, "the guest is off: nothing is sent"


def test_port_stays_disabled_if_nova_refuses_a_repeated_fencing_attempt() -> None:
    nova = Nova()
    assert run(nova, ServerFenceRequest("off", NODE)).rc == 1
    assert not nova.is_port_up
    assert run(nova, ServerFenceRequest("off", NODE)).rc == 1, "the same order is still under way"
    assert not nova.is_port_up
    nova.task, nova.refuses = "", ("os-stop", "reboot")
    result = run(nova, ServerFenceRequest("reboot", NODE))
    assert result.rc == 1
    assert not nova.is_port_up
    assert f"openstack port set --enable opens them ({nova.port})" in result.remarks[-1]


def test_power_off_succeeds_even_if_nova_takes_a_minute_to_stop_the_server() -> None:
    nova = Nova("os-stop")
    order = nova.order

    def slow(name: str) -> HttpReply:
        answer = order(name)
        nova.due[1] = 110  # the number of polls, one every 0.55 s
        return answer

    nova.order = slow  # type: ignore[method-assign]
    assert run(nova, ServerFenceRequest("off", NODE)).rc == 0
    assert nova.now_ms > 60_000


def test_disabled_port_that_stays_active_does_not_count_as_fenced() -> None:
    nova = Nova()
    nova.neutron.ports[nova.port]["status"] = "ACTIVE"
    assert run(nova, ServerFenceRequest("off", NODE, network="enough")).rc == 1
    assert run(nova, ServerFenceRequest("status", NODE, network="enough")).rc == 0
    nova.neutron.ports[nova.port]["status"] = "DOWN"
    assert run(nova, ServerFenceRequest("status", NODE, network="enough")).rc == 2


def test_network_enough_option_makes_disabling_the_ports_suffice_for_fencing() -> None:
    nova = Nova()
    result = run(nova, ServerFenceRequest("off", NODE, network="enough"))
    assert result.rc == 0
    assert not nova.is_port_up
    assert run(nova, ServerFenceRequest("status", NODE, network="enough")).rc == 2
    assert run(nova, ServerFenceRequest("status", NODE)).rc == 0
    nova.task, nova.obeys = "", ("os-start",)
    assert run(nova, ServerFenceRequest("on", NODE, network="enough")).rc == 0
    assert nova.is_port_up


def test_fence_agent_re_enables_the_ports_if_nova_refuses_the_stop() -> None:
    nova = Nova()
    nova.refuses = ("reboot", "os-stop")
    result = run(nova, ServerFenceRequest("reboot", NODE))
    assert result.rc == 1
    assert nova.is_port_up
    assert any("Policy doesn't allow os-stop" in text for text in result.remarks)


def test_fence_agent_actions_return_the_expected_exit_codes() -> None:
    nova = Nova("os-stop", "os-start")
    assert run(nova, ServerFenceRequest("status", NODE)).rc == 0
    assert run(nova, ServerFenceRequest("off", NODE)).rc == 0
    assert run(nova, ServerFenceRequest("status", NODE)).rc == 2
    assert run(nova, ServerFenceRequest("off", NODE)).rc == 0
    assert nova.done == ["os-stop"]
    assert run(nova, ServerFenceRequest("on", "node-a")).rc == 0
    assert run(nova, ServerFenceRequest("list")).output == f"{NODE},node-a\n"
    assert run(nova, ServerFenceRequest("monitor")).rc == 0
    nova.status = "PAUSED"
    assert run(nova, ServerFenceRequest("status", NODE)).rc == 1


def test_fencing_fails_if_nova_does_not_know_the_server() -> None:
    wrong = NODE.replace("5", "6")
    assert run(Nova(*ALL_ACTIONS), ServerFenceRequest("off", wrong)).rc == 1
    other = Nova(*ALL_ACTIONS)
    result = run(other, ServerFenceRequest("reboot", "db-1"))
    assert result.rc == 1
    assert "no servers are called db-1" in result.remarks[0]


@pytest.mark.parametrize("calls", range(40))
@pytest.mark.parametrize("obeys", [ALL_ACTIONS, (), ("os-stop",)])
def test_fence_agent_never_falsely_reports_success_during_an_api_outage(calls: int, obeys: tuple[str, ...]) -> None:
    nova = Nova(*obeys)
    result = run(nova, ServerFenceRequest("reboot", NODE), cut_after=calls)
    if result.rc == 0:
        assert "os-stop" in nova.done, "success needs a deed"
    assert result.rc == 0 or result.remarks


OLD = {"login": "admin", "passwd": "s3cret", "auth-url": "http://k:5000/v3", "project-name": "ha", "port": NODE, "action": "off"}


def test_parameters_of_upstream_fence_openstack_are_accepted() -> None:
    found = parse_fence_settings(OLD)
    assert found.order == ServerFenceRequest("off", NODE)
    assert found.auth["username"] == "admin"
    assert found.auth["project_name"] == "ha"
    assert found.auth["user_domain_name"] == "Default"
    assert "s3cret" not in repr(found)
    assert parse_fence_settings({"cloud": "lab", "uuid": NODE, "plug": "n1", "nodename": "n1"}).order.server == NODE
    assert parse_fence_settings({"cloud": "lab", "nodename": "n1"}).order == ServerFenceRequest("reboot", "n1")


@pytest.mark.parametrize(("value", "is_insecure"), [("", False), ("0", False), ("false", False), ("1", True), ("true", True)])
def test_tls_certificates_are_verified_unless_verification_is_disabled(value: str, is_insecure: bool) -> None:
    assert parse_fence_settings({"cloud": "lab", "plug": NODE, "ssl_insecure": value}).is_insecure is is_insecure
    assert parse_fence_settings({"cloud": "lab", "plug": NODE, "ssl-insecure": value}).is_insecure is is_insecure


@pytest.mark.parametrize(
    "given", [{}, {"cloud": "x", "action": "off"}, {"cloud": "x", "action": "explode"}, {"cloud": "x", "network_fence": "maybe"}]
)
def test_invalid_fence_parameters_are_refused(given: dict[str, str]) -> None:
    with pytest.raises(Refused):
        parse_fence_settings(given)


def test_fence_agent_metadata_lists_its_parameters_and_actions() -> None:
    root = etree.fromstring(metadata().encode())
    assert root.get("name") == NAME
    names = {p.get("name") for p in root.iterfind("parameters/parameter")}
    assert {"plug", "uuid", "cloud", "auth_url", "project_name", "ssl_insecure"} <= names
    assert {"on", "off", "reboot", "status", "list", "monitor"} <= {a.get("name") for a in root.iterfind("actions/action")}


def test_fencing_fails_if_the_stop_is_lost() -> None:
    nova = Nova(*ALL_ACTIONS)
    nova.cut = lambda request: request.method == "POST"
    result = run(nova, ServerFenceRequest("reboot", NODE))
    assert (result.rc, nova.done) == (1, [])
    assert "Nova did not answer the stop" in " ".join(result.remarks)


@pytest.mark.parametrize("action", ["reboot", "off"])
@pytest.mark.parametrize(("network", "rc"), [("first", 1), ("enough", 0)])
def test_guest_that_the_hypervisor_cannot_end_stays_cut_off(action: str, network: str, rc: int) -> None:
    nova = Nova(*ALL_ACTIONS)
    nova.is_guest_unkillable = True
    result = run(nova, ServerFenceRequest(action, NODE, network))
    assert (result.rc, nova.is_port_up) == (rc, False)
    assert "Nova could not stop node-a (status ACTIVE): it may still run" in result.remarks
    assert nova.now_ms < 5_000


@pytest.mark.parametrize(
    ("status", "done"),
    [("SHUTOFF", ["os-start"]), ("ERROR", ["os-stop", "os-start"]), ("PAUSED", ["reboot", "os-stop", "os-start"])],
)
def test_server_in_another_state_is_off_before_its_reboot_succeeds(status: str, done: list[str]) -> None:
    nova = Nova(*ALL_ACTIONS)
    nova.status = status
    assert (run(nova, ServerFenceRequest("reboot", NODE)).rc, nova.done, nova.status) == (0, done, "ACTIVE")


def test_reboot_of_a_hung_guest_succeeds_at_the_second_attempt_within_the_default_timeout() -> None:
    nova = Nova(*ALL_ACTIONS)
    work = nova.work
    nova.work = lambda: nova.now_ms > 60_000 and work()  # type: ignore[method-assign]
    assert run(nova, ServerFenceRequest("reboot", NODE)).rc == 1
    assert run(nova, ServerFenceRequest("reboot", NODE)).rc == 0
    assert (nova.done, nova.is_port_up) == (["os-stop", "os-start"], True)
    assert nova.now_ms < 65_000
