"""The native agent ocf:standfast:notify, which runs as a clone and follows one resource on each host.

    start          begins to follow the resource; the start always succeeds
    monitor        reads the other hosts' states, and returns "degraded" while a script of the present state has failed
    reload-agent   takes changed parameters, and keeps the state, so that no script runs
    stop           runs the scripts for STOP, and waits for them for half of its timeout

As with keepalived, the followed resource never waits for a script to start elsewhere, and a failed script moves nothing. A probe
finds only the resources that this manager process has started, and forgets their failures, so `crm resource cleanup` works.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

from standfast.agents.check.health_checks import SetNodeAttribute
from standfast.agents.local_resources import LocalResources
from standfast.agents.notify.commands import wait_for_routing_deletion
from standfast.agents.notify.host_state import HostState, PublishedState, Surroundings
from standfast.agents.notify.parameters import CLAIM_ATTRIBUTE_SUFFIX, State, parse
from standfast.agents.user_commands import ShellCall, describe_exit
from standfast.base import exit_reasons
from standfast.base.effects import SetTimer, Timer, TimerFired
from standfast.base.ids import US_PER_MS
from standfast.base.operations import (
    AgentExited,
    NativeOperationDone,
    OperationRequest,
    Rc,
    RunAgent,
    RunId,
    RunNativeOperation,
    RunOwner,
)
from standfast.base.report import LogReport, Refused, notice, warning


class LocalResourceChanged(NamedTuple):
    """Reports that an operation of `resource` has ended on this node, and that `LocalResources` knows its result."""

    resource: str


NotifyInput = RunNativeOperation | AgentExited | SetNodeAttribute | LocalResourceChanged | TimerFired
NotifyEffect = RunAgent | NativeOperationDone | SetNodeAttribute | SetTimer | LogReport


class _PendingStop(NamedTuple):
    run: int
    deadline_us: int


class NotifyAgent:
    """The state machine that runs this node's notify resources.

    Invariants (`check`): every pending stop belongs to a started resource, and has a command to wait for.
    """

    def __init__(
        self,
        environment: tuple[tuple[str, str], ...],
        resources: LocalResources,
        peer_attributes: Callable[[str], Mapping[str, str]],
    ) -> None:
        """`peer_attributes` returns the value of a node attribute on each of the other nodes, by node."""
        self._environment = environment
        self._resources = resources
        self._peer_attributes = peer_attributes
        self._hosts: dict[str, HostState] = {}
        self._stops: dict[str, _PendingStop] = {}
        self._verdicts: dict[str, str] = {}
        self._next_run = 1

    def check(self) -> None:
        assert all(not self._hosts[name].queue.is_idle for name in self._stops)
        for host in self._hosts.values():
            host.queue.check()

    def step(self, now_us: int, event: NotifyInput) -> tuple[NotifyEffect, ...]:
        effects: list[NotifyEffect] = []
        affected = list(self._hosts)
        match event:
            case RunNativeOperation(run, request):
                effects += self._on_operation(now_us, run, request)
                affected = [request.resource] if request.resource in self._hosts else []
            case AgentExited():
                effects += self._on_exit(now_us, event)
            case LocalResourceChanged(resource):
                affected = [name for name in affected if self._hosts[name].parameters.resource == resource]
            case SetNodeAttribute(attribute, value):
                if value:
                    self._verdicts[attribute] = value
                else:
                    self._verdicts.pop(attribute, None)
                affected = [name for name in affected if self._is_tracked_by(name, attribute)]
        for name in affected:
            effects += self._advance(now_us, name)
        return (*effects, *self._timer()) if affected else tuple(effects)

    def _is_tracked_by(self, name: str, attribute: str) -> bool:
        """Return True if the notify resource `name` tracks the node attribute `attribute`.

        An attribute that any notify resource publishes is never tracked, because that could cause an endless loop.
        """
        parameters = self._hosts[name].parameters
        is_published = any(attribute.removesuffix(CLAIM_ATTRIBUTE_SUFFIX) == h.parameters.attribute for h in self._hosts.values())
        return not is_published and any(track.attribute == attribute for track in parameters.tracks)

    def _on_operation(self, now_us: int, run: int, request: OperationRequest) -> Iterator[NotifyEffect]:
        host = self._hosts.get(request.resource)
        if request.action == "monitor":
            if host is not None and request.is_probe:
                host.queue.failures.clear()
            yield _monitor_result(run, host)
        elif request.action != "stop":
            yield from self._take_parameters(now_us, run, request)
        elif host is None:
            yield NativeOperationDone(run, Rc.OK)
        else:
            self._stops[request.resource] = _PendingStop(run, now_us + request.timeout_ms * US_PER_MS // 2)
            if host.state is not State.STOP:
                host.stop(now_us)

    def _take_parameters(self, now_us: int, run: int, request: OperationRequest) -> Iterator[NotifyEffect]:
        """Answer a start, a reload or a validation."""
        name = request.resource
        try:
            parameters = parse(name, request.parameters)
        except Refused as refused:
            yield NativeOperationDone(run, Rc.NOT_CONFIGURED, refused.reports[0].as_one_line())
            return
        host = self._hosts.get(name)
        if host is None and request.action == "start":
            self._hosts[name] = HostState(parameters)
        elif host is not None and request.action == "reload-agent":
            published = host.attributes(now_us)
            host.reload(now_us, parameters)
            yield from (SetNodeAttribute(attribute, "") for attribute in published if attribute not in host.attributes(now_us))
        yield NativeOperationDone(run, Rc.OK)

    def _on_exit(self, now_us: int, exited: AgentExited) -> Iterator[NotifyEffect]:
        failure = "" if exited.rc == 0 else describe_exit(exited)
        for name, host in self._hosts.items():
            host.end_routing_watch(now_us, exited.run.number)
            command = host.queue.on_exit(exited.run.number, failure)
            if command is not None and command.is_repair and exited.stdout:
                restored = "; ".join(exited.stdout.decode(errors="replace").splitlines())
                what = "a route or rule of the MASTER had gone, and was restored"
                yield LogReport(warning("notify.restored", what, restored, "ip monitor route rule shows it happen", name))
            if command is not None and command.is_script and failure:
                yield LogReport(warning("notify.failed", f"`{command.text}` failed", failure, "try it by hand", name))

    def _advance(self, now_us: int, name: str) -> Iterator[NotifyEffect]:
        """Bring one resource up to date: its state, its next command, its attributes and its pending stop."""
        host = self._hosts[name]
        stop = self._stops.get(name)
        host.update(now_us, self._surroundings(host))
        yield from self._start_next_command(now_us, name)
        if host.begin_routing_watch(now_us, self._next_run):
            yield self._run(wait_for_routing_deletion())
        while stop is not None and now_us >= stop.deadline_us and not host.queue.is_idle:
            host.queue.end_turn()  # A stop that timed out would block the node, so the remaining commands start together.
            yield from self._start_next_command(now_us, name)

        attributes = host.attributes(now_us)
        if stop is None or not host.queue.is_idle:
            # Set unchanged attributes too, because a node loses them while it is cut off from the cluster.
            yield from (SetNodeAttribute(attribute, value) for attribute, value in attributes.items())
            return
        del self._hosts[name], self._stops[name]
        yield from (SetNodeAttribute(attribute, "") for attribute in attributes)
        yield NativeOperationDone(stop.run, Rc.OK)

    def _surroundings(self, host: HostState) -> Surroundings:
        published = self._peer_attributes(host.parameters.attribute)
        peers = {node: state for node, text in published.items() if (state := PublishedState.parse(text))}
        return Surroundings(self._resources.presence(host.parameters.resource), self._verdicts, peers)

    def _start_next_command(self, now_us: int, name: str) -> Iterator[NotifyEffect]:
        command = self._hosts[name].queue.start_next(now_us, self._next_run)
        if command is None:
            return
        yield self._run(command.call)
        if command.is_script:
            yield LogReport(notice("notify.script", f"running `{command.text}`", where=name))

    def _run(self, call: ShellCall) -> RunAgent:
        run = RunId(RunOwner.NOTIFY, self._next_run)
        self._next_run += 1
        return RunAgent(run, call.argv, (*self._environment, *call.environment))

    def _timer(self) -> Iterator[SetTimer]:
        wakeups_us = [at_us for host in self._hosts.values() if (at_us := host.queue.wakeup_us) is not None]
        wakeups_us += [stop.deadline_us for stop in self._stops.values()]
        if wakeups_us:
            yield SetTimer(min(wakeups_us), Timer.NOTIFY)


def _monitor_result(run: int, host: HostState | None) -> NativeOperationDone:
    if host is None:
        return NativeOperationDone(run, Rc.NOT_RUNNING)
    if not host.queue.failures:
        return NativeOperationDone(run, Rc.OK)
    command, failure = next(iter(host.queue.failures.items()))
    return NativeOperationDone(run, Rc.DEGRADED, exit_reasons.notify_failure_reason(command, failure))
