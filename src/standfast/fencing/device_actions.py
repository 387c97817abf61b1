"""Runs a fencing job on this node: one action of one device, with its delay, retries and verification.

A job has these stages: fetch the agent's meta-data (once per agent), check that the device can fence the target (dynamic-list
or status), wait for the delay, and run the action. The job succeeds only if the agent does.

If the agent's `list` fails, the last list that this node got from the device applies. Without one, `status` is asked instead,
unless pcmk_host_check forbids that. These questions have their own timeouts, and take no time from the action.

After an `off`, the status is checked if the agent supports that. A fencing counts only if nothing contradicts it, so the job
fails if the last answer is "on". A status that never answers contradicts nothing. pcmk_off_verify overrides both.

If an agent has no reboot action, like most storage fencing agents, the target is turned off and stays off, as in Pacemaker.
The target may still be running, and regains access when it rejoins (unfencing).

Agents read name=value lines on standard input (FenceAgentAPI). Their output is untrusted: sizes are limited, and XML entities
are not expanded.
"""

from __future__ import annotations

import hashlib
import re
from collections import Counter
from collections.abc import Callable
from enum import Enum, auto

from lxml import etree

from standfast.base.cib_values import is_true
from standfast.base.dataclass import dataclass
from standfast.base.effects import SetTimer, Timer
from standfast.base.fencing_configuration import ParameterPairs, fence_agent_complaint
from standfast.base.operations import AgentExited, KillAgent, RunAgent, RunId, RunOwner, SecretsAwaited
from standfast.base.report import LogReport, Refused, error, notice, warning
from standfast.fencing import failure_reasons, fencing_delay, fencing_devices, watchdog_fencing
from standfast.fencing.fencing_effects import (
    CancelUnstartedFencingJob,
    FencingApproved,
    FencingDenied,
    FencingJob,
    FencingJobFinished,
    FencingJobResult,
    RequestFencingApproval,
    RunFencingJob,
    RunnerEffect,
    RunnerInput,
)

AGENT_METADATA_BYTES_MAX = 1024 * 1024
FENCE_AGENT_DIR = "/usr/sbin"
_AGENT_NAME_PATTERN = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.+-]{0,127}", re.ASCII)
_CLUSTER_PARAMETER_PATTERN = re.compile(
    r"pcmk_(host_(map|list|check|argument)|delay_(base|max)|action_limit|off_verify"
    r"|(on|off|reboot|list|status|monitor|metadata)_(action|timeout|retries)|external_ip)|priority|provides|stonith-timeout"
)
"""Matches the device parameters that the cluster interprets itself and does not pass to the agent."""


@dataclass(frozen=True, slots=True)
class AgentCapabilities:
    """The capabilities of a fence agent, according to its meta-data.

    - `argument` is the agent's parameter for the node to fence (`plug` or `port`), or "" if there is none.
    - `on_target` lists the actions that can run only on the node to be fenced.
    - `unfences` is True if the agent cuts off access, such as to a disk, and restores it with `on` when the node rejoins.
    """

    actions: frozenset[str] = frozenset({"on", "off", "reboot"})
    argument: str = ""
    on_target: frozenset[str] = frozenset()
    unfences: bool = False


def parse_capabilities(xml: bytes) -> AgentCapabilities | None:
    """Parse a fence agent's capabilities from its meta-data. Return None if the meta-data is unreadable or lists no actions."""
    parser = etree.XMLParser(resolve_entities=False, no_network=True, load_dtd=False, huge_tree=False, remove_comments=True)
    if len(xml) > AGENT_METADATA_BYTES_MAX:
        return None
    try:
        root = etree.fromstring(xml.strip(), parser)
    except (etree.XMLSyntaxError, ValueError):
        return None
    names = {p.get("name") for p in root.iterfind("parameters/parameter")}
    actions = {a.get("name", ""): a for a in root.iterfind("actions/action")}
    argument = next((name for name in ("plug", "port") if name in names), "")
    on_target = frozenset(name for name, action in actions.items() if is_true(action.get("on_target", "")))
    unfences = "on" in actions and any(is_true(actions["on"].get(name, "")) for name in ("automatic", "required"))
    if actions:
        return AgentCapabilities(frozenset(actions), argument, on_target, unfences)
    return None


def fence_agent_path(agent: str, sbin: str = FENCE_AGENT_DIR, bundled_agents: ParameterPairs = ()) -> str:
    """Return the path of a fence agent, from the (name, path) pairs in `bundled_agents` or otherwise in `sbin`.

    Raise Refused for an invalid name, so that the configuration cannot point to an arbitrary file.
    """
    if not _AGENT_NAME_PATTERN.fullmatch(agent) or not agent.startswith("fence_"):
        raise Refused(error("fencing.agent", f"{agent!r} is not a fence agent", "", "use the name of a file /usr/sbin/fence_*"))
    return dict(bundled_agents).get(agent) or f"{sbin}/{agent}"


def agent_stdin(parameters: ParameterPairs, action: str, extra_parameters: ParameterPairs = ()) -> bytes:
    """Return a fence agent's standard input: `action=...`, then the device's parameters.

    Raise Refused if a parameter contains a line break.
    """
    out = {"action": fencing_devices.agent_action(parameters, action), **dict(extra_parameters)}
    for name, value in parameters:
        if (
            name != "action"
            and not _CLUSTER_PARAMETER_PATTERN.fullmatch(name)
            and not name.startswith("CRM_meta_")
            and name != "crm_feature_set"
        ):
            out.setdefault(name, value)
    all_text = "".join(name + value for name, value in out.items())
    if any(mark in all_text for mark in "\n\r\0"):
        raise Refused(error("fencing.parameter", "a parameter of the device has several lines", "", "write it on one line"))
    return "".join(f"{name}={value}\n" for name, value in out.items()).encode()


def agent_stdin_for_target(job: FencingJob, action: str, port_parameter: str, listed_port: str = "") -> bytes:
    """Return the `name=value` lines that tell a fence agent to perform `action` on the node to be fenced.

    The lines include the node's name and, if the agent takes one, the node's port on the device. `listed_port` is that port as
    it is spelled in the output of the agent's `list` action. The device's own value for either parameter takes precedence.
    """
    given = dict(job.parameters)
    extra = [("nodename", given.get("nodename") or job.target)]
    wanted = given.get("pcmk_host_argument") or port_parameter
    if wanted and wanted.lower() != "none" and given.get(wanted, "dynamic").lower() == "dynamic":
        extra.append((wanted, listed_port or target_port_name(job)))
        given.pop(wanted, None)
    return agent_stdin(tuple(given.items()), action, tuple(extra))


def target_port_name(job: FencingJob) -> str:
    """Return the device's name for the target: its entry in pcmk_host_map, or otherwise the node name."""
    name = fencing_devices.host_map_value(job.target, dict(job.parameters).get("pcmk_host_map", ""))
    if name is None:
        return job.target
    return name


JOBS_MAX = 256
JOB_RESULTS_KEPT_MAX = 256
HOST_LISTS_KEPT_MAX = 256
WHOLE_HOST_LIST_BYTES_MAX = 60 * 1024
"""A longer `list`, as from a large vCenter, may have been cut. `status` is then asked for a host that it lacks."""
QUERY_TIMEOUT_MS = 20_000
"""The default timeout of the agent's meta-data, and of a `status` that follows a failed `list` or an `off`."""
SIGTERM_GRACE_US = 1_000_000
RETRY_PAUSE_US = 1_000_000
MONITOR_WAIT_PERCENT_MAX = 20
"""How long a job waits for a running start or monitor of its device, as a percentage of the job's timeout.

After that the job tries anyway, because the monitor may hang. The wait does not shorten the timeout, so it must fit into the
extra time that the coordinator allows (fencing_requests.py).
"""
STATUS_CHECKS_AFTER_OFF_MAX = 5
"""After an `off`, the status is checked up to this many times, a second apart, because some devices act after they answer."""
POWER_ON_EXIT_CODE = 0
POWER_OFF_EXIT_CODE = 2
"""The exit code with which a fence agent's `status` action reports that the target is off (FenceAgentAPI)."""
JOB_FAILURE_REASON_CHARS_MAX = 300
AGENT_COMPLAINT_CHARS_MAX = 250
"""The most characters of a fence agent's output that are kept. With prefix and separators, they fit a job's failure reason."""


class FencingJobStage(Enum):
    """The stages of a fencing job. Up to and including DELAY, nothing has been done to the target node.

    - CHECK runs the agent's `list` or `status` action to see whether the device can fence the target.
    - ASK confirms, before each attempt, that the cluster still wants the fencing.
    - PROOF runs `status` after an `off`, to verify that the target is off.
    - RESET waits for the target's own watchdog to reset it, and runs no process.
    """

    QUEUED = auto()
    ABILITIES = auto()
    CHECK = auto()
    DELAY = auto()
    ASK = auto()
    ACT = auto()
    PROOF = auto()
    PAUSE = auto()
    RESET = auto()


CANCELLABLE_STAGES = frozenset({FencingJobStage.QUEUED, FencingJobStage.ABILITIES, FencingJobStage.CHECK, FencingJobStage.DELAY})
SESSIONLESS_STAGES = frozenset({FencingJobStage.QUEUED, FencingJobStage.DELAY})
"""The stages that do not count against pcmk_action_limit. A job queues again after its delay, so it holds up no other job."""


@dataclass(slots=True)
class _ActiveJob:
    """The state of a fencing job in progress.

    - `run` is the id of the job's current agent process, if any, and `limit_us` is that process's deadline.
    - `wake_us` is when the current delay or other wait ends.
    - `action` is the job's action, or `off` if the agent cannot reboot. `timeout_ms` is the timeout of that action.
    - `checks` are the agent's actions that can still show whether the device can fence the target, the current one first.
    - `listed` is the target's port as the device spells it, because some agents are case-sensitive.
    - `last_failure` says why the previous attempt failed. It becomes the job's result if the cluster refuses a retry.
    - `may_retry` is False if the job was cancelled while an attempt was running.
    """

    job: FencingJob
    deadline_us: int
    stage: FencingJobStage = FencingJobStage.QUEUED
    run: RunId | None = None
    limit_us: int = 0
    wake_us: int = 0
    tries: int = 0
    proofs: int = 0
    stage_began_us: int = 0
    action: str = ""
    timeout_ms: int = 0
    checks: tuple[str, ...] = ()
    listed: str = ""
    last_failure: str = ""
    is_delay_over: bool = False
    may_retry: bool = True
    killed: bool = False


class FencingJobRunner:
    """The state machine that runs fencing jobs on this node.

    Invariants (`check`): a job has at most one process, and a device has at most pcmk_action_limit processes. Each
    RunFencingJob is answered by exactly one FencingJobFinished, no later than the job's deadline.
    """

    def __init__(
        self,
        node: str,
        environment: ParameterPairs,
        entropy: str,
        sbin: str = FENCE_AGENT_DIR,
        own: ParameterPairs = (),
        *,
        asks: bool = False,
        is_monitor_running: Callable[[str], bool] = lambda _device: False,
    ) -> None:
        """Create the runner of fencing jobs for the node named `node`.

        - `entropy` seeds the random fencing delays, and must differ each time the process starts.
        - `own` lists the (name, path) of each fence agent that ships with Standfast.
        - If `asks` is True, the runner asks the cluster for approval (RequestFencingApproval) before each action.
        - `is_monitor_running` says whether this node is starting or monitoring a device, which counts as one of its actions.
        """
        self._is_monitor_running = is_monitor_running
        self._asks = asks
        self._node = node
        self._environment = environment
        self._entropy = entropy
        self._sbin = sbin
        self._own = own
        self._works: dict[str, _ActiveJob] = {}
        self._kill_us: dict[RunId, int] = {}
        """The time at which to send SIGKILL to each agent process that has not exited after SIGTERM, by run id."""
        self._abilities: dict[str, AgentCapabilities] = {}
        self._host_lists: dict[tuple[str, ParameterPairs], tuple[str, ...]] = {}
        """The last answer to `list`, by the device's agent and parameters."""
        self._done: dict[str, FencingJobResult] = {}
        self._next_run = 1
        self._secrets = SecretsAwaited()
        self._now_us = 0
        self._armed_us: int | None = None
        self._out: list[RunnerEffect] = []

    def step(self, now_us: int, event: RunnerInput) -> tuple[RunnerEffect, ...]:
        self._now_us = max(now_us, self._now_us)
        match event:
            case RunFencingJob(job):
                self._accept_job(job)
            case CancelUnstartedFencingJob(name, reason):
                for work in [w for w in self._works.values() if name in ("", w.job.id)]:
                    self._cancel_further_attempts(work, reason)
            case FencingApproved(name) | FencingDenied(name):
                self._on_fencing_approval_reply(self._works.get(name), event)
            case AgentExited():
                self._on_agent_exited(event)
            case SecretsAwaited():
                self._secrets = event
            case _:
                self._armed_us = None
        self._run_timers()
        self._start_queued_jobs()
        self._set_timer()
        out = tuple(self._out)
        self._out = []
        return out

    @property
    def is_busy(self) -> bool:
        """Return True if any fencing job is in progress."""
        return bool(self._works)

    def needs_all_sessions_of(self, device: str) -> bool:
        """Return True if the running and queued jobs of the device leave no room for a monitor within pcmk_action_limit."""
        jobs = [work.job for work in self._works.values() if work.job.device == device]
        if not jobs or jobs[0].agent == fencing_devices.WATCHDOG_AGENT:
            return False
        return len(jobs) >= fencing_devices.concurrent_action_limit(jobs[0].parameters)

    # ---- jobs ----------------------------------------------------------------------------------------------------

    def _accept_job(self, job: FencingJob) -> None:
        if job.id in self._works:
            return
        if job.id in self._done:
            self._out.append(FencingJobFinished(self._done[job.id]))
            return
        if len(self._works) >= JOBS_MAX:
            self._out.append(
                FencingJobFinished(
                    FencingJobResult(job.id, ok=False, reason=f"{JOBS_MAX} fencing actions are in progress on this node")
                )
            )
            return
        delay = self._total_fencing_delay_ms(job)
        wait_ms = job.timeout_ms * MONITOR_WAIT_PERCENT_MAX // 100 if self._is_monitor_running(job.device) else 0
        wake_us = self._now_us + wait_ms * 1000
        deadline_us = wake_us + (job.timeout_ms + delay) * 1000
        self._works[job.id] = _ActiveJob(job, deadline_us, wake_us=wake_us, action=job.action, timeout_ms=job.timeout_ms)

    def _cancel_further_attempts(self, active_job: _ActiveJob, reason: str) -> None:
        """Make sure that the job begins no further attempt to fence its target.

        A running attempt and its verification continue, because an interruption would leave the target in an unknown state.
        """
        is_waiting = active_job.stage in (FencingJobStage.ASK, FencingJobStage.PAUSE)
        if active_job.stage in CANCELLABLE_STAGES or (is_waiting and not active_job.tries):
            self._terminate_agent(active_job)
            self._finish_job(active_job, ok=False, reason=reason, recalled=True)
        elif active_job.action == "on":
            return  # Keep retrying, because powering a node on cannot take it down.
        elif is_waiting and not active_job.proofs:
            self._finish_job(active_job, ok=False, reason=active_job.last_failure)
        else:
            active_job.may_retry = False

    def _start_queued_jobs(self) -> None:
        busy = Counter(work.job.device for work in self._works.values() if work.stage not in SESSIONLESS_STAGES)
        for work in list(self._works.values()):
            if work.stage is not FencingJobStage.QUEUED:
                continue
            if work.job.only_if_automatic and not self._agent_capabilities(work).unfences:
                self._fetch_agent_metadata(work)  # Most devices only have to say no, which needs neither secrets nor a session.
                continue
            if self._secrets.delays(work.job.parameters):
                continue
            device = work.job.device
            free_sessions = fencing_devices.concurrent_action_limit(work.job.parameters) - busy[device]
            if self._is_monitor_running(device) and self._now_us < work.wake_us:
                free_sessions -= 1
            if free_sessions > 0:
                work.deadline_us -= max(0, work.wake_us - self._now_us)  # Give back the unused part of the wait.
                if work.is_delay_over:
                    self._request_approval(work)
                else:
                    self._fetch_agent_metadata(work)
                busy[device] += work.stage not in SESSIONLESS_STAGES

    def _fetch_agent_metadata(self, active_job: _ActiveJob) -> None:
        job = active_job.job
        if fencing_devices.covers_target(job.parameters, job.target) is False:
            self._finish_job(active_job, ok=False, reason=f"{job.device} does not fence {job.target} from this node", unfit=True)
        elif active_job.job.agent == fencing_devices.WATCHDOG_AGENT:
            self._wait_for_watchdog(active_job)
        elif active_job.job.agent in self._abilities:
            self._check_device_can_fence(active_job)
        else:
            self._launch_agent(active_job, FencingJobStage.ABILITIES, "metadata", _query_timeout_ms(job, "metadata"))

    def _wait_for_watchdog(self, active_job: _ActiveJob) -> None:
        """Fence a node by waiting until its own watchdog must have reset it.

        No fence agent is run, because a node resets itself when it learns that it is being fenced.
        """
        if active_job.job.action == "on":
            self._finish_job(active_job, ok=False, reason="a watchdog cannot power a node on", unfit=True)
            return
        wait_ms = watchdog_fencing.watchdog_wait_ms(active_job.job.parameters)
        active_job.stage = FencingJobStage.RESET
        active_job.wake_us = self._now_us + wait_ms * 1000
        what = f"{active_job.job.target} is reset by its own watchdog"
        self._out.append(LogReport(notice("fencing.watchdog", what, f"it will be down within {wait_ms / 1000:g} s")))

    def _check_device_can_fence(self, active_job: _ActiveJob) -> None:
        """Check that the fence agent supports the job's action from this node.

        If the device has no static host list, also ask the agent whether the device can fence the target.
        """
        able = self._agent_capabilities(active_job)
        if active_job.job.action == "on" and "on" not in able.actions:
            self._finish_job(active_job, ok=False, reason=f"{active_job.job.agent} has no action on", unfit=True)
            return
        if active_job.job.only_if_automatic and not able.unfences:
            self._finish_job(active_job, ok=False, reason=f"{active_job.job.agent} does not unfence automatically", unfit=True)
            return
        if active_job.job.action in able.on_target and not fencing_devices.is_host_in_list(self._node, (active_job.job.target,)):
            reason = failure_reasons.only_on_target_reason(active_job.job.agent, active_job.job.target)
            self._finish_job(active_job, ok=False, reason=reason)
            return

        if active_job.job.action == "reboot" and "reboot" not in able.actions:
            self._turn_off_instead_of_reboot(active_job)
        active_job.checks = fencing_devices.host_check_actions(active_job.job.parameters, able.actions)
        if active_job.checks:
            job = active_job.job
            self._launch_host_check(
                active_job, fencing_devices.host_check_timeout_ms(job.parameters, active_job.checks[0], job.timeout_ms)
            )
        else:
            self._start_fencing_delay(active_job)

    def _turn_off_instead_of_reboot(self, active_job: _ActiveJob) -> None:
        job = active_job.job
        active_job.action = "off"
        active_job.timeout_ms = fencing_devices.action_timeout_ms(job.parameters, "off", job.timeout_ms)
        active_job.deadline_us += (active_job.timeout_ms - job.timeout_ms) * 1000

    def _launch_host_check(self, active_job: _ActiveJob, timeout_ms: int) -> None:
        active_job.deadline_us += timeout_ms * 1000  # `_end_host_check` takes back what the check has not used.
        self._launch_agent(active_job, FencingJobStage.CHECK, active_job.checks[0], timeout_ms)

    def _end_host_check(self, active_job: _ActiveJob) -> None:
        active_job.deadline_us -= max(0, active_job.limit_us - self._now_us)

    def _start_fencing_delay(self, active_job: _ActiveJob) -> None:
        delay = self._total_fencing_delay_ms(active_job.job)
        if delay > 0:
            active_job.stage = FencingJobStage.DELAY
            active_job.wake_us = self._now_us + delay * 1000
            why = f"{active_job.job.device} waits {delay} ms, as pcmk_delay_* and priority-fencing-delay say"
            self._out.append(LogReport(notice("fencing.delay", f"fencing of {active_job.job.target} is delayed", why)))
        else:
            self._request_approval(active_job)

    def _request_approval(self, active_job: _ActiveJob) -> None:
        active_job.stage = FencingJobStage.ASK
        if self._asks:
            self._out.append(RequestFencingApproval(active_job.job))
        else:
            self._on_fencing_approval_reply(active_job, FencingApproved(active_job.job.id))

    def _on_fencing_approval_reply(self, active_job: _ActiveJob | None, answer: FencingApproved | FencingDenied) -> None:
        if active_job is None or active_job.stage is not FencingJobStage.ASK:
            return  # Ignore the reply, because the fencing job was cancelled or has timed out in the meantime.
        if isinstance(answer, FencingDenied):
            is_recalled = answer.may_reassign and not active_job.tries
            self._finish_job(active_job, ok=False, reason=active_job.last_failure or answer.reason, recalled=is_recalled)
        else:
            self._run_fencing_action(active_job)

    def _run_fencing_action(self, active_job: _ActiveJob) -> None:
        if not active_job.tries:
            active_job.stage_began_us = self._now_us
        active_job.tries += 1
        self._launch_agent(active_job, FencingJobStage.ACT, active_job.action, active_job.timeout_ms)

    def _verify_target_is_off(self, active_job: _ActiveJob) -> None:
        active_job.proofs += 1
        self._launch_agent(active_job, FencingJobStage.PROOF, "status", _query_timeout_ms(active_job.job, "status"))

    # ---- processes -----------------------------------------------------------------------------------------------

    def _launch_agent(self, active_job: _ActiveJob, stage: FencingJobStage, action: str, timeout_ms: int) -> None:
        try:
            argv = (fence_agent_path(active_job.job.agent, self._sbin, self._own),)
            if stage is FencingJobStage.ABILITIES:
                data = b"action=metadata\n"
            elif action == "list":
                data = agent_stdin(active_job.job.parameters, action)
            else:
                data = agent_stdin_for_target(
                    active_job.job, action, self._agent_capabilities(active_job).argument, active_job.listed
                )
        except Refused as refusal:
            self._finish_job(active_job, ok=False, reason=refusal.reports[0].as_one_line())
            return
        active_job.stage = stage
        active_job.run = RunId(RunOwner.FENCING, self._next_run)
        self._next_run += 1
        active_job.limit_us = min(self._now_us + timeout_ms * 1000, active_job.deadline_us)
        device, is_metadata = active_job.job.device, stage is FencingJobStage.ABILITIES
        self._out.append(RunAgent(active_job.run, argv, self._environment, data, secrets_of=device, prints_metadata=is_metadata))

    def _on_agent_exited(self, event: AgentExited) -> None:
        self._kill_us.pop(event.run, None)
        work = next((work for work in self._works.values() if work.run == event.run), None)
        if work is None:
            return
        work.run = None
        match work.stage:
            case FencingJobStage.ABILITIES:
                self._on_metadata(work, event)
            case FencingJobStage.CHECK:
                self._on_host_check_result(work, event)
            case FencingJobStage.ACT:
                self._on_action_result(work, event)
            case _:
                self._on_status_result(work, event)

    def _on_metadata(self, active_job: _ActiveJob, event: AgentExited) -> None:
        if event.rc is None:
            self._finish_job(active_job, ok=False, reason=_agent_failure_reason(event), unfit=active_job.job.only_if_automatic)
            return
        able = parse_capabilities(event.stdout) if event.rc == 0 else None
        if able is None:
            what = f"{active_job.job.agent} returned no readable meta-data"
            self._out.append(
                LogReport(
                    warning(
                        "fencing.metadata", what, _agent_failure_reason(event), "assuming that it supports on, off and reboot"
                    )
                )
            )
        else:
            self._abilities[active_job.job.agent] = able  # After a failure, the next job asks again.
        if active_job.job.only_if_automatic and able is not None:
            active_job.stage = FencingJobStage.QUEUED  # The job has not waited for its turn yet.
        else:
            self._check_device_can_fence(active_job)

    def _on_host_check_result(self, active_job: _ActiveJob, event: AgentExited) -> None:
        self._end_host_check(active_job)
        job = active_job.job
        if active_job.checks[0] == "list" and event.rc == 0:
            hosts = fencing_devices.parse_host_list(event.stdout.decode(errors="replace"))
            may_be_cut = len(event.stdout) > WHOLE_HOST_LIST_BYTES_MAX or len(hosts) == fencing_devices.HOST_LIST_ENTRIES_MAX
            if may_be_cut and not _listed_port(job, hosts):
                active_job.checks = ("status",)
                self._launch_host_check(active_job, _query_timeout_ms(job, "status"))
            else:
                self._on_host_list(active_job, hosts)
        elif active_job.checks[0] == "status" and event.rc in (POWER_ON_EXIT_CODE, POWER_OFF_EXIT_CODE):
            self._start_fencing_delay(active_job)
        else:
            self._on_host_check_failed(active_job, _does_not_fence_reason(job, _agent_failure_reason(event)))

    def _on_host_list(self, active_job: _ActiveJob, hosts: tuple[str, ...]) -> None:
        job = active_job.job
        if not hosts:  # Agents such as fence_sbd list nothing if they cannot reach their device.
            reason = _does_not_fence_reason(job, "its list is empty: it may not reach its disk, switch or server")
            self._finish_job(active_job, ok=False, reason=reason, unfit=job.action == "on")
            return
        self._host_lists[job.agent, job.parameters] = hosts
        while len(self._host_lists) > HOST_LISTS_KEPT_MAX:
            del self._host_lists[next(iter(self._host_lists))]
        active_job.listed = _listed_port(job, hosts)
        if active_job.listed:
            self._start_fencing_delay(active_job)
        else:
            reason = _does_not_fence_reason(job, f"its list does not include {target_port_name(job)}")
            self._finish_job(active_job, ok=False, reason=reason, unfit=True)

    def _on_host_check_failed(self, active_job: _ActiveJob, reason: str) -> None:
        """Fall back on the device's last list, or on its status. Otherwise fail, so that another node is asked.

        An `on` skips the device instead, because unfencing needs every device that does not count as unfit.
        """
        job = active_job.job
        failed, active_job.checks = active_job.checks[0], active_job.checks[1:]
        if failed == "list":
            active_job.listed = _listed_port(job, self._host_lists.get((job.agent, job.parameters), ()))
        if active_job.listed:
            self._start_fencing_delay(active_job)
        elif active_job.checks:
            self._launch_host_check(active_job, _query_timeout_ms(job, active_job.checks[0]))
        else:
            self._finish_job(active_job, ok=False, reason=reason, unfit=job.action == "on")

    def _on_action_result(self, active_job: _ActiveJob, event: AgentExited) -> None:
        if event.rc == 0:
            done = fencing_devices.agent_action(active_job.job.parameters, active_job.action)
            if done == "off" and "status" in self._agent_capabilities(active_job).actions:
                self._verify_target_is_off(active_job)
            else:
                self._finish_job(active_job, ok=True)
            return
        reason = _agent_failure_reason(event)
        spent = self._now_us - active_job.stage_began_us
        may_retry = active_job.may_retry and event.rc is not None and spent < active_job.timeout_ms * 700
        if may_retry and active_job.tries < fencing_devices.action_attempts_max(active_job.job.parameters, active_job.action):
            what = f"{active_job.job.device} failed to {active_job.action} {active_job.job.target}; retrying"
            self._out.append(LogReport(warning("fencing.retry", what, reason)))
            active_job.last_failure = reason
            active_job.stage = FencingJobStage.PAUSE
            active_job.wake_us = self._now_us + RETRY_PAUSE_US
            return
        self._finish_job(active_job, ok=False, reason=reason)

    def _on_status_result(self, active_job: _ActiveJob, event: AgentExited) -> None:
        if event.rc == POWER_OFF_EXIT_CODE:
            self._finish_job(active_job, ok=True)
        elif event.rc == POWER_ON_EXIT_CODE and active_job.proofs < STATUS_CHECKS_AFTER_OFF_MAX:
            active_job.stage = FencingJobStage.PAUSE
            active_job.wake_us = self._now_us + RETRY_PAUSE_US
        elif event.rc == POWER_ON_EXIT_CODE or active_job.proofs > 1:  # The status is asked again only after an "on".
            self._finish_unconfirmed_off(active_job, "its status says that it is on", is_contradicted=True)
        else:
            what = f"cannot verify that {active_job.job.target} is off; trusting the agent"
            self._out.append(
                LogReport(warning("fencing.unproved", what, _agent_failure_reason(event), where=active_job.job.device))
            )
            self._finish_job(active_job, ok=True)

    def _finish_unconfirmed_off(self, active_job: _ActiveJob, objection: str, *, is_contradicted: bool) -> None:
        """End a job whose agent has reported a successful `off`, although its status has not confirmed that."""
        job = active_job.job
        reason = f"{job.agent} said that {job.target} is off, but {objection}"
        if fencing_devices.requires_off_status(job.parameters, is_contradicted=is_contradicted):
            self._finish_job(active_job, ok=False, reason=reason)
            return
        what = f"{job.target} may still be on; trusting the agent"
        self._out.append(
            LogReport(warning("fencing.unproved", what, reason, f"check that {job.target} is off", where=job.device))
        )
        self._finish_job(active_job, ok=True)

    # ---- time ----------------------------------------------------------------------------------------------------

    def _run_timers(self) -> None:
        for run, kill_us in self._kill_us.items():
            if self._now_us >= kill_us:
                self._out.append(KillAgent(run, force=True))
                self._kill_us[run] = self._now_us + 10 * SIGTERM_GRACE_US
        for work in list(self._works.values()):
            if self._now_us >= work.deadline_us or (work.run and self._now_us >= work.limit_us):
                self._fail_job_with_timeout(work)
            elif work.stage is FencingJobStage.DELAY and self._now_us >= work.wake_us:
                work.stage = FencingJobStage.QUEUED
                work.is_delay_over = True
            elif work.stage is FencingJobStage.RESET and self._now_us >= work.wake_us:
                self._finish_job(work, ok=True)
            elif work.stage is FencingJobStage.PAUSE and self._now_us >= work.wake_us:
                if work.proofs:
                    self._verify_target_is_off(work)
                else:
                    self._request_approval(work)

    def _fail_job_with_timeout(self, active_job: _ActiveJob) -> None:
        stage = active_job.stage
        self._terminate_agent(active_job)
        if active_job.proofs:
            has_said_on = active_job.proofs > 1 or stage is FencingJobStage.PAUSE
            self._finish_unconfirmed_off(active_job, "its status has not confirmed that in time", is_contradicted=has_said_on)
            return
        within = (self._now_us - active_job.stage_began_us) // 1000
        questions = {
            FencingJobStage.ABILITIES: "its meta-data",
            FencingJobStage.CHECK: "its host list" if active_job.checks[:1] == ("list",) else "its status",
        }
        doing = questions.get(stage, active_job.action)
        reason = (
            failure_reasons.agent_timeout_reason(within)
            if stage is FencingJobStage.ACT
            else failure_reasons.agent_query_timeout_reason(doing)
        )
        if stage is FencingJobStage.CHECK and self._now_us < active_job.deadline_us:
            self._on_host_check_failed(active_job, reason)
        else:
            self._finish_job(active_job, ok=False, reason=reason)

    def _terminate_agent(self, active_job: _ActiveJob) -> None:
        if active_job.run:
            self._out.append(KillAgent(active_job.run, force=False))
            self._kill_us[active_job.run] = self._now_us + SIGTERM_GRACE_US
            active_job.run = None

    def _finish_job(
        self, active_job: _ActiveJob, *, ok: bool, reason: str = "", unfit: bool = False, recalled: bool = False
    ) -> None:
        job = active_job.job
        del self._works[job.id]
        unfences = ok and job.action != "on" and self._agent_capabilities(active_job).unfences
        ran = FencingJobResult(job.id, ok, reason[:JOB_FAILURE_REASON_CHARS_MAX], unfit, recalled, unfences)
        self._done[job.id] = ran
        while len(self._done) > JOB_RESULTS_KEPT_MAX:
            del self._done[next(iter(self._done))]
        if not ok and not unfit and not recalled:
            what = f"{job.device} did not {job.action} {job.target}"
            was_never_approved = active_job.stage is FencingJobStage.ASK and not active_job.tries
            remedy = "" if was_never_approved else f"try the agent by hand: {job.agent} -o status"
            self._out.append(LogReport(error("fencing.failed", what, reason, remedy)))
        self._out.append(FencingJobFinished(ran))

    def _total_fencing_delay_ms(self, job: FencingJob) -> int:
        if job.delay_ms < 0 or job.action == "on":
            return 0
        chance = int.from_bytes(hashlib.sha256(f"{self._entropy}{job.id}".encode()).digest()[:6], "big")
        return job.delay_ms + fencing_delay.random_fencing_delay_ms(job.parameters, job.target, chance)

    def _agent_capabilities(self, active_job: _ActiveJob) -> AgentCapabilities:
        return self._abilities.get(active_job.job.agent, AgentCapabilities())

    def _set_timer(self) -> None:
        times = list(self._kill_us.values())
        for work in self._works.values():
            times.append(work.deadline_us)
            if work.run:
                times.append(work.limit_us)
            elif work.stage in (FencingJobStage.DELAY, FencingJobStage.PAUSE, FencingJobStage.RESET):
                times.append(work.wake_us)
            if work.stage is FencingJobStage.QUEUED and work.wake_us > self._now_us:
                times.append(work.wake_us)
        nearest = min(times, default=None)
        if nearest is not None and nearest != self._armed_us:
            self._armed_us = nearest
            self._out.append(SetTimer(nearest, Timer.FENCING))

    def check(self) -> None:
        for name, work in self._works.items():
            assert name == work.job.id, name
            assert work.run not in self._kill_us, f"the process of {name} was given up"
        assert len(self._works) <= JOBS_MAX
        assert len(self._done) <= JOB_RESULTS_KEPT_MAX
        assert len(self._host_lists) <= HOST_LISTS_KEPT_MAX


def _query_timeout_ms(job: FencingJob, action: str) -> int:
    return fencing_devices.action_timeout_ms(job.parameters, action, QUERY_TIMEOUT_MS)


def _listed_port(job: FencingJob, listed_hosts: tuple[str, ...]) -> str:
    """Return the target's port as the agent's `list` spells it, or "" if the list lacks it."""
    wanted = target_port_name(job).lower()
    return next((name for name in listed_hosts if name.lower() == wanted), "")


def _does_not_fence_reason(job: FencingJob, why: str) -> str:
    return f"{job.device} does not fence {job.target} ({why})"


def _agent_failure_reason(event: AgentExited) -> str:
    """Return why a fence agent failed: what it printed, or otherwise its exit code."""
    if event.rc is None:
        return event.failure or "the agent cannot be started"
    words = fence_agent_complaint(event.stderr, AGENT_COMPLAINT_CHARS_MAX)
    if words:
        return words
    if event.rc < 0:
        return f"the agent was killed by signal {-event.rc}"
    return f"the agent exited with {event.rc}"
