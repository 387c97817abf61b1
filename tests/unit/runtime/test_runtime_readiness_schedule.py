"""When the manager runs the readiness tests, and what it publishes."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest
from lxml import etree

from standfast.agents.check.health_checks import SetNodeAttribute
from standfast.base.node_attributes import READINESS_ATTRIBUTE, READINESS_REQUEST_ATTRIBUTE
from standfast.controller.node_effects import ReplyToClient
from standfast.executor.agent_environment import Settings
from standfast.executor.executor_effects import PostponeFenceMonitors
from standfast.runtime.manager import proof_process, readiness_process
from standfast.runtime.manager.readiness_process import ReadinessTestJob
from standfast.runtime.manager.record_history import RECORDER_API_CONNECTION_ID
from standfast.runtime.readiness.readiness_settings import ReadinessSettings

CIB = f"""<cib epoch="1"><status><node_state crmd="online"><transient_attributes><instance_attributes>
<nvpair name="{READINESS_REQUEST_ATTRIBUTE}" value="first"/>
</instance_attributes></transient_attributes></node_state></status></cib>"""
RUNNING = {"kind": "transition", "state": "running", "actions": 3}


class Manager:
    def __init__(self, script: str) -> None:
        self.root = etree.fromstring(CIB)
        self.published: asyncio.Queue[SetNodeAttribute] = asyncio.Queue()
        self.logged: list = []
        self.is_monitoring = False
        settings = ReadinessSettings(Settings("alpha"), "", "", "")
        command = ("sh", "-c", script)
        self.process = ReadinessTestJob(
            settings, lambda: self.root, self.published.put_nowait, self.logged.append, lambda: self.is_monitoring, command
        )

    def event(self, event: dict[str, object]) -> None:
        self.process.on_step([ReplyToClient(RECORDER_API_CONNECTION_ID, {"event": event})])

    def request(self, value: str) -> None:
        next(self.root.iter("nvpair")).set("value", value)
        self.event({"kind": "cib"})

    async def next_value(self) -> str:
        effect = await asyncio.wait_for(self.published.get(), 30)
        assert effect.name == READINESS_ATTRIBUTE
        return effect.value


@pytest.fixture(autouse=True)
def _without_delays(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readiness_process, "TEST_REQUEST_LOOKUP_DELAY_S", 0.0)
    monkeypatch.setattr(proof_process, "JOB_DELAY_AFTER_CLUSTER_ACTIVITY_S", 0.0)


def test_cib_event_reruns_the_readiness_tests_only_if_the_configuration_changed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readiness_process, "FIRST_TESTS_DELAY_S", 0.0)

    async def scenario() -> None:
        manager = Manager("grep -o 'requests.:..'")
        manager.event({"kind": "cib"})
        assert await manager.next_value() == 'requests":[{'
        manager.event({"kind": "cib"})
        await asyncio.sleep(0.1)
        assert manager.published.empty()
        manager.root.set("epoch", "2")
        manager.event({"kind": "cib"})
        assert await manager.next_value() == 'requests":[]'
        manager.process.stop()

    asyncio.run(scenario())


def test_failover_cancels_the_readiness_tests_and_they_run_again_afterwards(tmp_path: Path) -> None:
    begun = tmp_path / "begun"

    async def scenario() -> None:
        manager = Manager(f"[ -e {begun} ] || {{ : > {begun}; exec sleep 600; }}; echo second")
        manager.event({"kind": "cib"})
        while not begun.exists():  # noqa: ASYNC110 - another process makes it
            await asyncio.sleep(0.01)
        manager.event(RUNNING)
        await asyncio.sleep(0.1)
        assert manager.published.empty()
        manager.event({**RUNNING, "state": "complete"})
        assert await manager.next_value() == "second"
        manager.process.stop()

    asyncio.run(scenario())


def test_crash_of_the_readiness_tests_clears_their_earlier_results() -> None:
    async def scenario() -> None:
        manager = Manager("echo MemoryError; exit 1")
        manager.event({"kind": "cib"})
        assert await manager.next_value() == ""
        assert [(report.code, report.why) for report in manager.logged] == [("readiness.failed", "MemoryError")]
        manager.process.stop()

    asyncio.run(scenario())


def test_validation_postpones_fence_monitors_and_waits_for_the_running_one() -> None:
    async def scenario() -> None:
        manager = Manager("echo done")
        manager.request("first")
        await manager.next_value()
        manager.is_monitoring = True
        manager.request('{"token":"a","step":"validate","limit_s":60}')
        assert await manager.published.get() == PostponeFenceMonitors(60_000)
        await asyncio.sleep(0.1)
        assert manager.published.empty()
        manager.is_monitoring = False
        assert await manager.next_value() == "done"
        manager.request("")
        assert await manager.published.get() == PostponeFenceMonitors(0)
        manager.process.stop()

    asyncio.run(scenario())


def test_request_from_before_the_managers_start_runs_no_agent(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readiness_process, "FIRST_TESTS_DELAY_S", 0.0)

    async def scenario() -> None:
        manager = Manager("grep -o 'requests.:..'")
        manager.request('{"token":"a","step":"validate"}')
        await manager.published.get()
        assert await manager.next_value() == 'requests":[]'
        manager.process.stop()

    asyncio.run(scenario())


def test_report_is_withdrawn_if_the_tests_never_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readiness_process, "REPORT_AGE_S_MAX", 0.05)

    async def scenario() -> None:
        manager = Manager("exec sleep 600")
        manager.request("first")
        assert await manager.next_value() == ""
        manager.process.stop()

    asyncio.run(scenario())


def test_report_is_withdrawn_while_a_run_is_overdue_and_returns_with_its_result(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(readiness_process, "RUN_OVERDUE_AFTER_S", 0.05)

    async def scenario() -> None:
        manager = Manager("sleep 0.5; echo late")
        manager.request("first")
        assert [await manager.next_value(), await manager.next_value()] == ["", "late"]
        manager.process.stop()

    asyncio.run(scenario())


def test_tests_that_were_cancelled_by_stop_do_not_start_again(tmp_path: Path) -> None:
    begun = tmp_path / "begun"

    async def scenario() -> None:
        manager = Manager(f"[ -e {begun} ] || {{ : > {begun}; exec sleep 600; }}; echo second")
        manager.request("first")
        while not begun.exists():  # noqa: ASYNC110 - another process makes it
            await asyncio.sleep(0.01)
        manager.process.stop()
        await asyncio.sleep(0.5)
        assert manager.published.empty()

    asyncio.run(scenario())
