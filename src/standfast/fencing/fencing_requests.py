"""Carries out fencing requests on the coordinator (Pacemaker's DC), by choosing which node runs which fence device.

A target can have several ways to be fenced, such as fencing levels, which are tried in order. Each way consists of device
actions that must all succeed. A job is the attempt of one node to run one such action. If the job fails, the next node tries.

The other ways go first if the device has used up its timeout, or has answered that it cannot fence the target. The nodes that
have not tried that device get their turn last. A device that hangs on every node therefore cannot starve the next level, and
one node's broken path to a device cannot prevent the fencing.

As in Pacemaker, each device waits for its own delay (pcmk_delay_base and pcmk_delay_max) at whichever level it is. The delay
of the request itself (priority-fencing-delay) passes only once. Unfencing ends with every other device whose agent marks `on`
as automatic, because each of those may have cut off the target.

A reboot succeeds even if the target cannot be powered on again, because the target is fenced and its absence is visible. A
reboot skips `on` for devices that cut off access, for example to storage, because the target may still be running. The target
regains access when it rejoins (unfencing).

If the scheduler asked to fence a lost node, and that node rejoins before any device has acted, the request is cancelled.
Fencing would otherwise take down a node that has just come up. Cancelling is safe, because the requesters learn that no
fencing took place. A new plan fences the node if that is still necessary, for example after a failed stop. An action that a
device has begun is never interrupted, but it is not retried if it fails. An administrator's request is never cancelled.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import field, replace

from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer
from standfast.base.fencing_configuration import FencingConfiguration, ParameterPairs
from standfast.base.report import LogReport, Report, notice, warning
from standfast.fencing import failure_reasons, fencing_delay, fencing_devices, fencing_topology
from standfast.fencing.fencing_effects import (
    AssignFencingJob,
    CancelFencingJob,
    FenceRequested,
    FencingExecutorNodesChanged,
    FencingJob,
    FencingJobResult,
    FencingJobResultReceived,
    FencingOperationBegan,
    FencingOperationEnded,
    NodeConfirmedDown,
    NodesRejoining,
    RequestEffect,
    RequestInput,
)
from standfast.fencing.fencing_topology import DeviceAndAction

REQUESTS_MAX = 256
REQUESTERS_PER_REQUEST_MAX = 64
JOB_RESULT_TIMEOUT_MARGIN_MS = 2_000
"""The extra time allowed for a fencing job to reach its node, and for the result to come back.

The coordinator waits for this margin plus 1.2 times the job's timeout (Pacemaker's TIMEOUT_MULTIPLY).
"""
MANUAL_CONFIRMATION_DELEGATE = "a human"


@dataclass(slots=True)
class _FencingRequestState:
    """The progress of one request to fence a node.

    - `alternatives` are the ways to fence the target that are left, the current one first. Each is a list of device actions.
    - `postponed` are ways that some nodes have not tried. They become the `alternatives` of the last round (`is_last_round`).
    - `step` is the index of the current device action, and `nodes` lists the nodes that have not tried to run it yet.
    - `asks_nodes_until_us` is when the current device action has used up its timeout.
    - `delay_ms` is the request's own delay until a job has waited for it, and then 0. A value of -1 disables all delays.
    - `succeeded_devices` lists the devices that have done their action, at any level.
    - `is_completing_unfencing` is set once only the devices with automatic unfencing are left.
    - `is_done` is set once a device action of the current alternative has succeeded.
    - `was_away` means that the target has been absent at some time since the request was made.
    - `took_access` lists the devices that have cut off the target, for example from its storage, until it is unfenced.
    """

    id: str
    want: FenceRequested
    who: list[str]
    alternatives: list[tuple[DeviceAndAction, ...]]
    postponed: list[tuple[DeviceAndAction, ...]] = field(default_factory=list)
    is_last_round: bool = False
    step: int = 0
    asks_nodes_until_us: int = 0
    nodes: list[str] = field(default_factory=list)
    node: str = ""
    job: FencingJob | None = None
    assigned_us: int = 0
    answer_by_us: int = 0
    delay_ms: int = 0
    was_away: bool = False
    may_lapse: bool = False
    is_cancelling: bool = False
    is_done: bool = False
    is_completing_unfencing: bool = False
    succeeded_devices: set[str] = field(default_factory=set)
    took_access: set[str] = field(default_factory=set)
    reasons: list[str] = field(default_factory=list)


class Requests:
    """The state machine with which the coordinator (DC) carries out fencing requests.

    For each device action of a request, the coordinator assigns a job to a node. The jobs of earlier
    coordinators are tracked too.

    Invariants (`check`):
    - There is at most one request per target.
    - A request has exactly one job in progress, which has a deadline. A way to fence is postponed at most once.
    - A request is cancelled only if nobody but the scheduler asked for it and no device has acted on its target.
    """

    def __init__(self, entropy: str) -> None:
        """Start with no fencing requests. `entropy` is a random string that makes this process's request ids unique."""
        self.configuration = FencingConfiguration()
        self.ordered = AssignedJobs()
        self._entropy = entropy
        self._present: tuple[str, ...] = ()
        self._returning: tuple[str, ...] = ()
        self._late_members: tuple[str, ...] = ()
        self._requests: dict[str, _FencingRequestState] = {}
        self._count = 0
        self._now_us = 0
        self._out: list[RequestEffect] = []

    def step(self, now_us: int, event: RequestInput) -> tuple[RequestEffect, ...]:
        self._now_us = max(now_us, self._now_us)
        match event:
            case FenceRequested():
                self._on_request(event)
            case FencingJobResultReceived(node, ran):
                self._on_job_result(node, ran)
            case FencingExecutorNodesChanged(present, late_members):
                self._late_members = late_members
                self._on_executor_nodes_changed(present)
            case NodesRejoining(self._returning):
                for request in list(self._requests.values()):
                    self._cancel_if_target_returned(request)
            case NodeConfirmedDown(target):
                self._on_node_confirmed_down(target)

        self._run_timers()
        times = [r.answer_by_us for r in self._requests.values()]
        if times:
            self._out.append(SetTimer(min(times)))
        out = tuple(self._out)
        self._out = []
        return out

    @property
    def pending_request_ids(self) -> frozenset[str]:
        """Return the ids of the requests in progress."""
        return frozenset(r.id for r in self._requests.values())

    def is_fencing_completed_by_job(self, job_id: str, action: str) -> bool:
        """Return True if the job `job_id` has succeeded, and no other fence device has to act to complete `action`."""
        for ordered in [ordered for ordered in self.ordered.succeeded_jobs() if ordered.job.id == job_id]:
            chains = fencing_topology.fencing_alternatives(self.configuration, ordered.job.target, action)
            return any([device.id for device, _ in chain] == [ordered.job.device] for chain in chains)
        return False

    def drop_all_requests(self) -> tuple[str, ...]:
        """Discard all requests because another node has become the coordinator. Return the requesters that were waiting."""
        who = tuple(name for r in self._requests.values() for name in r.who)
        self._requests.clear()
        return who

    # ---- events --------------------------------------------------------------------------------------------------

    def _on_request(self, fence_request: FenceRequested) -> None:
        old = self._requests.get(fence_request.target)
        if old is not None and old.want.action == fence_request.action and len(old.who) < REQUESTERS_PER_REQUEST_MAX:
            old.who.append(fence_request.who)
            old.may_lapse &= fence_request.may_lapse
            old.was_away = fence_request.target not in self._present
            old.is_cancelling = False  # The new request overrides any cancellation in progress.
            return

        self._count += 1
        name = f"{self._entropy}-{self._count}"
        if old is not None or len(self._requests) >= REQUESTS_MAX:
            busy = "too many fencing actions are in progress"
            if old is not None:
                busy = f"{fence_request.target} is already being fenced ({old.want.action})"
            self._out.append(
                FencingOperationEnded(
                    name, fence_request, (fence_request.who,), ok=False, delegate="", reason=busy, is_final=True, is_busy=True
                )
            )
            return

        alternatives = fencing_topology.fencing_alternatives(self.configuration, fence_request.target, fence_request.action)
        if not alternatives:
            self._out += [FencingOperationBegan(name, fence_request), LogReport(no_device_warning(fence_request.target))]
            reason = failure_reasons.NO_DEVICE_REASON
            self._out.append(
                FencingOperationEnded(
                    name, fence_request, (fence_request.who,), ok=False, delegate="", reason=reason, is_final=True
                )
            )
            return

        request = _FencingRequestState(name, fence_request, [fence_request.who], list(alternatives))
        request.may_lapse = fence_request.may_lapse
        request.delay_ms = fence_request.delay_ms
        request.was_away = fence_request.target not in self._present
        self._requests[fence_request.target] = request
        under_way = self.ordered.latest_job_for_target(fence_request.target, fence_request.start)
        if under_way is None or not self._resume_earlier_job(request, under_way):
            self._out.append(FencingOperationBegan(name, fence_request))
            self._begin_device_action(request)

    def _resume_earlier_job(self, request: _FencingRequestState, assigned_job: AssignedJob) -> bool:
        """Resume `request` at a fencing job that a previous coordinator (DC) assigned, instead of fencing the target again.

        Return False if the job's node is gone, or if the job does not match any device action that `request` needs.
        """
        job = assigned_job.job
        if assigned_job.node not in self._present or job.only_if_automatic:
            return False
        for place, chain in enumerate(request.alternatives):
            steps = [(device.id, action) for device, action in chain]
            if (job.device, job.action) in steps:
                step = steps.index((job.device, job.action))
                del request.alternatives[:place]
                request.id = assigned_job.fencing_operation_id
                request.step = step
                request.is_done = step > 0
                request.took_access.update(assigned_job.took_access)
                parameters = job.parameters or chain[step][0].parameters_on(assigned_job.node)  # See `jobs_to_announce`.
                self._send_job(request, assigned_job.node, replace(job, parameters=parameters))
                return True
        return False

    def _on_job_result(self, node: str, result: FencingJobResult) -> None:
        found = next((r for r in self._requests.values() if r.job is not None and r.job.id == result.job), None)
        if found is None or found.job is None or found.node != node:
            return
        # A job can fail before its delay, for example if its agent is missing. The next job then gives the head start.
        has_waited = not result.unfit and self._now_us - found.assigned_us >= found.job.delay_ms * 1000
        if result.ok or (has_waited and not result.recalled):
            found.delay_ms = min(0, found.delay_ms)
        if result.ok:
            found.is_cancelling = False
            # A device has acted on the target, so the fencing can no longer be cancelled if the target rejoins.
            found.may_lapse = False
            found.is_done = True
            found.succeeded_devices.add(found.job.device)
            if result.unfences:
                found.took_access.add(found.job.device)
            self._on_device_action_done(found)
        elif result.recalled and not found.is_cancelling:
            # The job was cancelled before the device acted, but a new request wants the same fencing.
            # Give the node a new job, with the full fencing delay.
            found.nodes.insert(0, node)
            self._assign_device_action_to_node(found)
        else:
            reason = result.reason if result.recalled else f"{found.node}: {result.reason}"
            self._on_device_action_failed(found, reason, unfit=result.unfit)

    def _on_executor_nodes_changed(self, present_nodes: tuple[str, ...]) -> None:
        self._present = present_nodes
        for request in list(self._requests.values()):
            # A job for a node that has left would stay unanswered for the device's whole timeout.
            request.nodes = [node for node in request.nodes if node in present_nodes]
            if request.job is not None and request.node in present_nodes:
                self._out.append(AssignFencingJob(request.node, request.job))
            else:
                self._on_device_action_failed(request, f"{request.node} was lost while it fenced {request.want.target}")
        for request in list(self._requests.values()):
            self._cancel_if_target_returned(request)

    def _cancel_if_target_returned(self, request: _FencingRequestState) -> None:
        """Cancel the fencing job of `request` if the lost target node has come back before any device has acted on it."""
        if request.want.target not in (*self._present, *self._returning, *self._late_members):
            request.was_away = True
            request.is_cancelling = False
        elif request.was_away and request.may_lapse and request.step == 0 and request.job is not None:
            request.is_cancelling = True
            reason = f"{request.want.target} came back before it was fenced"
            self._out.append(CancelFencingJob(request.node, request.job.id, reason))

    def _on_node_confirmed_down(self, target: str) -> None:
        request = self._requests.pop(target, None)
        if request is not None:
            self._out.append(
                FencingOperationEnded(
                    request.id, request.want, tuple(request.who), ok=True, delegate=MANUAL_CONFIRMATION_DELEGATE, reason=""
                )
            )

    def _run_timers(self) -> None:
        for request in list(self._requests.values()):
            if self._now_us >= request.answer_by_us:
                reason = f"{request.node} did not answer in time: {failure_reasons.REQUEST_TIMEOUT_REASON}"
                self._on_device_action_failed(request, reason)

    # ---- progress of a request -----------------------------------------------------------------------------------

    def _begin_device_action(self, request: _FencingRequestState) -> None:
        device, action = request.alternatives[0][request.step]
        stays_off = fencing_devices.agent_action(device.parameters, "reboot") == "off"
        waits_for_rejoin = device.unfences or device.id in request.took_access
        if action == "on" and request.want.action == "reboot" and (stays_off or waits_for_rejoin):
            self._on_device_action_done(request)
            return
        others = [name for name in device.nodes if name in self._present and name != request.want.target]
        itself = [name for name in device.nodes if name in self._present and name == request.want.target]
        # For unfencing ("on"), try the target node itself first, because some agents must run there.
        # Never assign watchdog fencing to the target itself, which would not survive to report the result.
        if request.want.action == "on":
            request.nodes = itself + others
        elif others or device.agent == fencing_devices.WATCHDOG_AGENT:
            request.nodes = others
        else:
            request.nodes = itself
        request.asks_nodes_until_us = self._now_us + self._action_timeout_ms(device.parameters, action, request.want) * 1000
        self._assign_device_action_to_node(request)

    def _assign_device_action_to_node(self, request: _FencingRequestState) -> None:
        device, action = request.alternatives[0][request.step]
        if not request.nodes and request.is_completing_unfencing:
            self._on_device_action_done(request)  # No node can even ask whether this device unfences.
            return
        if not request.nodes:
            request.reasons.append(f"no online node may run {device.id}")
            self._try_next_fencing_alternative(request)
            return
        self._count += 1
        node = request.nodes.pop(0)
        name = f"{request.id}.{self._entropy[:8]}-{self._count}"
        parameters = device.parameters_on(node)
        timeout_ms = self._action_timeout_ms(parameters, action, request.want)
        job = FencingJob(
            name,
            device.id,
            device.agent,
            parameters,
            request.want.target,
            action,
            timeout_ms,
            request.delay_ms,
            request.want.start,
            only_if_automatic=request.is_completing_unfencing,
        )
        self._send_job(request, node, job)

    def _send_job(self, request: _FencingRequestState, node: str, job: FencingJob) -> None:
        request.node = node
        request.job = job
        request.assigned_us = self._now_us
        request.asks_nodes_until_us += _longest_delay_ms(job) * 1000  # Each node waits for the delay anew.
        patience_ms = _longest_delay_ms(job) + _longest_work_ms(job) * 12 // 10 + JOB_RESULT_TIMEOUT_MARGIN_MS
        request.answer_by_us = self._now_us + patience_ms * 1000
        self._out.append(AssignFencingJob(node, job))

    def _on_device_action_done(self, request: _FencingRequestState) -> None:
        request.step += 1
        if request.step < len(request.alternatives[0]):
            self._begin_device_action(request)
        elif not request.is_done:
            self._try_next_fencing_alternative(request)
        elif steps := self._remaining_unfencing_steps(request):
            request.alternatives = [steps]
            request.step = 0
            request.is_completing_unfencing = True
            request.postponed.clear()
            self._begin_device_action(request)
        else:
            self._finish_request(request, ok=True)

    def _remaining_unfencing_steps(self, request: _FencingRequestState) -> tuple[DeviceAndAction, ...]:
        """Return an `on` for each device that may still have to unfence the target. Only its agent's meta-data can tell."""
        if request.want.action != "on" or request.is_completing_unfencing:
            return ()
        devices = fencing_devices.usable_devices(self.configuration, request.want.target)
        left = [device for device in devices if device.id not in request.succeeded_devices]
        return tuple((device, "on") for device in left if device.agent != fencing_devices.WATCHDOG_AGENT)

    def _on_device_action_failed(self, request: _FencingRequestState, reason: str, *, unfit: bool = False) -> None:
        if request.is_cancelling:
            self._finish_request(request, ok=False, reason=reason, lapsed=True)
            return
        if not (unfit and request.is_last_round):  # A repeated "cannot" would push out the failure of the right device.
            request.reasons.append(reason)
        _, action = request.alternatives[0][request.step]
        is_unfencing = request.want.action == "on" and not request.is_completing_unfencing
        if unfit and is_unfencing and request.nodes:
            self._assign_device_action_to_node(request)
        elif action == "on" and unfit:
            self._on_device_action_done(request)
        elif action == "on" and request.want.action == "reboot":
            what = f"{request.want.target} is off and could not be turned on again"
            self._out.append(LogReport(warning("fencing.not-on", what, reason)))
            self._on_device_action_done(request)
        elif request.nodes and self._now_us < request.asks_nodes_until_us and (request.is_last_round or not unfit):
            self._assign_device_action_to_node(request)
        else:
            self._postpone_untried_nodes(request)
            self._try_next_fencing_alternative(request)

    @staticmethod
    def _postpone_untried_nodes(request: _FencingRequestState) -> None:
        """Keep the current way to fence for the last round, with only the nodes that have not tried its failed device."""
        if request.nodes and not request.is_last_round:
            steps = list(request.alternatives[0])
            device, action = steps[request.step]
            steps[request.step] = (replace(device, nodes=tuple(request.nodes)), action)
            request.postponed.append(tuple(steps))

    def _try_next_fencing_alternative(self, request: _FencingRequestState) -> None:
        del request.alternatives[0]
        request.step = 0
        request.is_done = False
        if not request.alternatives:
            request.alternatives, request.postponed = request.postponed, []
            request.is_last_round = True
        if request.alternatives:
            self._begin_device_action(request)
        else:
            self._finish_request(request, ok=False, reason="; ".join(request.reasons[-3:]))

    def _finish_request(self, request: _FencingRequestState, *, ok: bool, reason: str = "", lapsed: bool = False) -> None:
        del self._requests[request.want.target]
        if ok:
            self._out.append(LogReport(notice("fencing.done", f"{request.want.target} is fenced ({request.want.action})")))
        who = tuple(request.who)
        delegate = request.node if ok else ""
        self._out.append(FencingOperationEnded(request.id, request.want, who, ok, delegate, reason, lapsed=lapsed))

    def _action_timeout_ms(self, parameters: ParameterPairs, action: str, fence_request: FenceRequested) -> int:
        return fencing_devices.action_timeout_ms(parameters, action, fence_request.timeout_ms or self.configuration.timeout_ms)

    def check(self) -> None:
        for target, request in self._requests.items():
            assert target == request.want.target, target
            assert request.job is not None, f"nothing is under way for {target}"
            assert request.alternatives, f"nothing is left to try for {target}"
            assert not (request.is_last_round and request.postponed), f"the fencing of {target} would never end"
            assert not request.is_cancelling or (request.may_lapse and request.step == 0), f"{target} was hit, or meant by people"
        assert len(self._requests) <= REQUESTS_MAX
        self.ordered.check()


def _longest_delay_ms(job: FencingJob) -> int:
    if job.delay_ms < 0 or job.action == "on":
        return 0
    return job.delay_ms + fencing_delay.fencing_delay_range_ms(job.parameters, job.target)[1]


def _longest_work_ms(job: FencingJob) -> int:
    """Return how long the job's agent may take. Only the job's node knows which actions the agent has, so assume the worst."""
    checks = fencing_devices.host_check_actions(job.parameters, ("list", "status"))
    checks_ms = sum(fencing_devices.host_check_timeout_ms(job.parameters, check, job.timeout_ms) for check in checks)
    off_ms = fencing_devices.action_timeout_ms(job.parameters, "off", 0) if job.action == "reboot" else 0
    return checks_ms + max(job.timeout_ms, off_ms)


def no_device_warning(target: str) -> Report:
    """Return the warning that no configured device can fence the target."""
    return warning(
        "fencing.no-device",
        f"no device is configured that fences {target}",
        "it is in no pcmk_host_list, or each of its fencing levels has a device that does not cover it",
        "stonith_admin --list " + target + " lists the devices; if you know that it is down: crm node clearstate " + target,
    )


ASSIGNED_JOBS_MAX = 256
ANNOUNCED_PARAMETER_BYTES_MAX = 256 * 1024
"""A node's announcement must fit into one message, whereas the parameters of each of its jobs may almost fill one."""


def jobs_to_announce(jobs: tuple[FencingJob, ...]) -> tuple[FencingJob, ...]:
    """Return the jobs, without their parameters if those are too large. The coordinator then takes them from the CIB."""
    size_bytes = sum(len((name + value).encode()) for job in jobs for name, value in job.parameters)
    return jobs if size_bytes <= ANNOUNCED_PARAMETER_BYTES_MAX else tuple(replace(job, parameters=()) for job in jobs)


@dataclass(slots=True)
class AssignedJob:
    """A fencing job (one action of one fence device), the node that was told to run it, and the result once it is known.

    `took_access` lists the devices that cut off the target, for example from its storage, in earlier jobs of the same fencing
    operation. The target regains that access only when it is unfenced.
    """

    node: str
    job: FencingJob
    took_access: frozenset[str] = frozenset()
    ran: FencingJobResult | None = None

    @property
    def fencing_operation_id(self) -> str:
        """Return the id of the fencing operation that this job belongs to."""
        return operation_id_of_job(self.job.id)


def operation_id_of_job(job_id: str) -> str:
    """Extract the id of the fencing operation from a job id."""
    return job_id.rpartition(".")[0]


class AssignedJobs:
    """The fencing jobs that coordinators (DCs) have assigned to nodes.

    Every node keeps this list, because the coordinator can be lost while a job runs. Often the coordinator is itself
    the target. The next coordinator then waits for the existing job, because a second job would take down a node
    that has just rebooted.

    A job counts only for the manager process that ran on the target when the job was assigned. A target that has restarted
    since then is fenced again.

    Invariant (`check`): only the latest job of each fencing operation is stored, and there are at most ASSIGNED_JOBS_MAX.
    """

    def __init__(self) -> None:
        self._jobs: dict[str, AssignedJob] = {}

    def on_assigned(self, node: str, job: FencingJob) -> None:
        """Record that a coordinator assigned the job to `node`. Recording the same job again has no effect."""
        known = self._jobs.pop(operation_id_of_job(job.id), None)
        if known is None:
            known = AssignedJob(node, job)
        elif known.job.id != job.id:
            taken = {known.job.device} if known.ran is not None and known.ran.unfences else set()
            known = AssignedJob(node, job, known.took_access | taken)
        self._jobs[operation_id_of_job(job.id)] = known
        while len(self._jobs) > ASSIGNED_JOBS_MAX:
            del self._jobs[next(iter(self._jobs))]

    def on_node_reported_jobs(self, node: str, jobs: Collection[FencingJob]) -> None:
        """Replace the jobs recorded for `node` with those that the node itself reports. A restarted manager reports none."""
        for job in jobs:
            self.on_assigned(node, job)
        names = {job.id for job in jobs}
        self._jobs = {name: ordered for name, ordered in self._jobs.items() if ordered.node != node or ordered.job.id in names}

    def on_job_result(self, result: FencingJobResult) -> None:
        """Store the result of a successful fencing job. Forget a failed job, because a later coordinator cannot resume it."""
        found = self._jobs.get(operation_id_of_job(result.job))
        if found is not None and found.job.id == result.job:
            found.ran = result
            if not result.ok:
                self.forget(found.fencing_operation_id)

    def forget(self, operation_id: str) -> None:
        """Forget a fencing operation whose final result has been recorded."""
        self._jobs.pop(operation_id, None)

    def latest_job_for_target(self, target: str, incarnation: str) -> AssignedJob | None:
        """Return the latest fencing job against `target`, or None.

        `incarnation` is the id of the manager process on the target. Jobs against an earlier process are ignored, because a
        target that has restarted must be fenced again.
        """
        found = [ordered for ordered in self._jobs.values() if (ordered.job.target, ordered.job.start) == (target, incarnation)]
        if found and incarnation:
            return found[-1]
        return None

    def jobs_of_node(self, node: str) -> tuple[AssignedJob, ...]:
        """Return the jobs that were assigned to the node."""
        return tuple(ordered for ordered in self._jobs.values() if ordered.node == node)

    def succeeded_jobs(self) -> tuple[AssignedJob, ...]:
        """Return the jobs that have succeeded, but whose fencing operation has no recorded final result yet."""
        return tuple(ordered for ordered in self._jobs.values() if ordered.ran is not None)

    def node_by_fencing_operation(self) -> dict[str, str]:
        """Return the node that is working on each fencing operation, by the operation's id."""
        return {name: ordered.node for name, ordered in self._jobs.items()}

    def check(self) -> None:
        assert len(self._jobs) <= ASSIGNED_JOBS_MAX
        assert all(key == ordered.fencing_operation_id for key, ordered in self._jobs.items())
