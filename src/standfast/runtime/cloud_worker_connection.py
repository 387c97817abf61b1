"""Non-blocking connections to the cloud worker, the process that calls the APIs of clouds.

The manager has one connection. The engine has another, to use OpenStack as the tie-breaking vote of a two-node cluster.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import sys
import time
from collections.abc import Callable

from standfast.base.effects import QuorumDeviceAnswer, SetTimer, TimerFired
from standfast.base.report import LogReport, Report, error
from standfast.clouds.cloud_contract import CloudCall, CloudReply
from standfast.clouds.route_reconciler import CallProvider, ProviderReplied
from standfast.clouds.routed_addresses import RouteReport
from standfast.engine.engine_contract import QuorumDeviceStatus
from standfast.engine.engine_effects import ReleaseThirdVote, RequestThirdVote
from standfast.openstack.openstack_effects import (
    CallCloudApi,
    CloudApiReplied,
    CloudIdentity,
    CloudIdentityReceived,
    HttpFault,
    HttpReply,
    ReadCloudIdentity,
    encode_worker_request,
    parse_worker_identity_reply,
    parse_worker_reply,
)
from standfast.openstack.third_vote_lock import ArbiterInput, LockState, NeutronLockArbiter, PeerHeard, PeerIsMember, PeerLost
from standfast.runtime.route_drivers.driver_contract import READ_TIMEOUT_S, ROUTE_TIMEOUT_S

WORKER_IDLE_TIMEOUT_S = 120.0
WORKER_HUNG_AFTER_CALL_TIMEOUT_S = 15.0
"""The worker is considered hung if a call is still unanswered this long after the call's own timeout."""
WORKER_EXIT_TIMEOUT_S = 10.0
"""A killed worker ends at once, unless it is stuck in the kernel."""
PENDING_CALLS_MAX = 256
WORKER_REPLY_BYTES_MAX = 64 * 1024 * 1024

CloudReplyCallback = Callable[[CloudReply], None]


class CloudWorkerConnection:
    """Sends calls to the cloud worker, a child process that is started on demand and stopped when idle.

    A worker that hangs is killed, and the next call starts a new one.

    Invariants: at most one worker runs. Each call of `perform` gets exactly one answer, always after `perform` has returned.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, answered: CloudReplyCallback, on_report: Callable[[Report], None]
    ) -> None:
        self._loop = loop
        self._answered = answered
        self._log = on_report
        self._open: dict[int, tuple[CloudCall, asyncio.TimerHandle]] = {}
        self._number = 0
        self._process: asyncio.subprocess.Process | None = None
        self._task: asyncio.Task[None] | None = None
        self._lines: list[bytes] = []
        self._idle: asyncio.TimerHandle | None = None

    def perform(self, effect: CloudCall) -> None:
        self._number += 1
        number, limit_s = self._number, WORKER_HUNG_AFTER_CALL_TIMEOUT_S
        if isinstance(effect, CallCloudApi):
            limit_s += effect.timeout_ms / 1000
            line = encode_worker_request(number, effect.cloud, effect.request, effect.timeout_ms)
        elif isinstance(effect, CallProvider):
            limit_s += 3 * READ_TIMEOUT_S + (ROUTE_TIMEOUT_S if effect.takes_route else 0)
            route = effect.address._asdict() | {"routed_by": str(effect.address.routed_by)}
            request = {"id": number, "route": route, "takes_route": effect.takes_route, "checks_power": effect.checks_power}
            request["releases_route"] = effect.releases_route
            line = json.dumps(request).encode() + b"\n"
        else:
            assert isinstance(effect, ReadCloudIdentity)
            line = json.dumps({"id": number, "identify": True}).encode() + b"\n"
        if len(self._open) >= PENDING_CALLS_MAX:
            self._loop.call_soon(self._answered, _failure_reply(effect, "too many calls are in progress"))
            return
        self._open[number] = (effect, self._loop.call_later(limit_s, self._on_worker_hung))
        self._lines.append(line)
        if self._task is None or self._task.done():
            self._task = self._loop.create_task(self._run_worker(), name="cloud")
        else:
            self._send_queued_requests()

    async def close(self) -> None:
        """Stop the worker, and wait until it has ended. Pending calls are never answered."""
        self._answered = lambda _event: None
        process = self._process
        if self._task is not None:
            self._task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._task
        if process is not None:
            # asyncio closes the pipes only when it sees the exit, and cannot do so once the loop is closed.
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(WORKER_EXIT_TIMEOUT_S):
                    await process.wait()

    async def _run_worker(self) -> None:
        reason = "the process that talks to the cloud has ended"
        try:
            command, pipe = (sys.executable, "-m", "standfast.runtime.cloud_worker"), asyncio.subprocess.PIPE
            self._process = await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, limit=WORKER_REPLY_BYTES_MAX)
            self._send_queued_requests()
            stdout = self._process.stdout
            assert stdout is not None
            while line := await stdout.readline():
                self._on_worker_reply(line)
        except (OSError, ValueError) as fault:
            reason = f"{reason}: {fault}"
            self._log(error("runtime.cloud-worker", "the process that talks to the cloud cannot be used", str(fault)))
        finally:
            self._kill_and_fail_pending_calls(reason)

    def _send_queued_requests(self) -> None:
        if self._process is not None and self._process.stdin is not None:
            self._process.stdin.write(b"".join(self._lines))
            self._lines.clear()

    def _on_worker_reply(self, line: bytes) -> None:
        given = json.loads(line)
        effect, timer = self._open.pop(given["id"], (None, None))
        if effect is None or timer is None:
            return
        timer.cancel()
        if not self._open:
            if self._idle is not None:
                self._idle.cancel()
            self._idle = self._loop.call_later(WORKER_IDLE_TIMEOUT_S, self._stop_idle_worker)
        if isinstance(effect, CallCloudApi):
            self._answered(CloudApiReplied(effect.owner, effect.number, parse_worker_reply(given)))
        elif isinstance(effect, CallProvider):
            self._answered(ProviderReplied(RouteReport(given["server"], given["routed_to"], given["fault"])))
        else:
            self._answered(CloudIdentityReceived(parse_worker_identity_reply(given)))

    def _stop_idle_worker(self) -> None:
        """Stop the idle worker to free its memory."""
        if not self._open and self._process is not None and self._process.stdin is not None:
            self._process.stdin.close()

    def _on_worker_hung(self) -> None:
        what = "the process that talks to the cloud hangs and is being killed"
        self._log(error("runtime.cloud-hung", what, "", "nothing is to be done"))
        self._kill_worker()

    def _kill_worker(self) -> None:
        if self._process is not None:
            with contextlib.suppress(ProcessLookupError):
                self._process.kill()

    def _kill_and_fail_pending_calls(self, reason: str) -> None:
        self._kill_worker()
        self._process = None
        self._lines.clear()
        waiting, self._open = list(self._open.values()), {}
        for effect, timer in waiting:
            timer.cancel()
            self._loop.call_soon(self._answered, _failure_reply(effect, reason))


def _failure_reply(effect: CloudCall, reason: str) -> CloudReply:
    if isinstance(effect, CallCloudApi):
        return CloudApiReplied(effect.owner, effect.number, HttpReply(fault=HttpFault.LIBRARY, detail=reason))
    if isinstance(effect, CallProvider):
        return ProviderReplied(RouteReport(fault=reason))
    return CloudIdentityReceived(CloudIdentity())


def lock_event(effect: RequestThirdVote | ReleaseThirdVote) -> PeerLost | PeerIsMember | PeerHeard:
    """Translate what the engine tells a quorum device for the lock in Neutron."""
    if isinstance(effect, RequestThirdVote):
        return PeerLost(effect.free_us, effect.note)
    return PeerHeard(effect.peer_acked_us, effect.note) if effect.is_keepalive else PeerIsMember()


class NeutronQuorumDevice:
    """A quorum device that gives a two-node cluster its tie-breaking vote through a lock in OpenStack Neutron.

    This class runs the lock's state machine, with its own cloud worker process and timer. Votes are reported from the event
    loop, always after `perform` has returned.
    """

    def __init__(
        self,
        arbiter: NeutronLockArbiter,
        loop: asyncio.AbstractEventLoop,
        on_vote: Callable[[QuorumDeviceAnswer], None],
        on_report: Callable[[Report], None],
    ) -> None:
        self._arbiter = arbiter
        self._loop = loop
        self._on_vote = on_vote
        self._log = on_report
        self._cloud = CloudWorkerConnection(loop, self._on_cloud_reply, on_report)
        self._timer: asyncio.TimerHandle | None = None

    def perform(self, effect: RequestThirdVote | ReleaseThirdVote) -> None:
        self._step_lock_state_machine(lock_event(effect))

    def status(self) -> QuorumDeviceStatus:
        fault, is_ready = self._arbiter.fault, self._arbiter.is_ready
        is_preparing = self._arbiter.state is LockState.TOGETHER and not is_ready
        state = "Connect failed" if fault else "Connecting" if is_preparing else "Connected"
        vote = "ACK" if is_ready else "NACK"
        return QuorumDeviceStatus(
            self._arbiter.cloud, 0, state, is_encrypted=False, vote=vote, members=(), fault=fault, model="openstack"
        )

    async def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        await self._cloud.close()

    def _on_cloud_reply(self, event: CloudReply) -> None:
        if isinstance(event, CloudApiReplied):
            self._step_lock_state_machine(event)

    def _step_lock_state_machine(self, event: ArbiterInput) -> None:
        for effect in self._arbiter.step(time.monotonic_ns() // 1000, event):
            match effect:
                case CallCloudApi():
                    self._cloud.perform(effect)
                case SetTimer(at_us):
                    if self._timer is not None:
                        self._timer.cancel()
                    self._timer = self._loop.call_at(at_us / 1e6, self._step_lock_state_machine, TimerFired())
                case LogReport(report):
                    self._log(report)
                case QuorumDeviceAnswer():
                    self._loop.call_soon(self._on_vote, effect)
