"""Logs in to a fence device, and asks it about each node that this node might have to fence. No action changes the power.

Many devices allow only one session, so this runs only in the node's turn (client/readiness_requests.py).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from standfast.base.agent_names import translate_glue_plugin_parameters
from standfast.base.exit_codes import EXIT_TIMEOUT
from standfast.base.operations import RunAgent, RunId, RunOwner
from standfast.diagnosis.readiness_plan import ResourceUnderTest
from standfast.diagnosis.readiness_report import Problem, ProblemCode
from standfast.executor.agent_environment import Settings, base_environment, fence_agent_path
from standfast.fencing import device_actions, fencing_devices
from standfast.fencing.fencing_effects import FencingJob
from standfast.runtime.agents.agent_processes import with_default_sbd_disks
from standfast.runtime.readiness.programs import ProgramResult, failure_reason, run_program, unfinished
from standfast.runtime.readiness.saved_state import Validation
from standfast.runtime.readiness.validation import agent_of_resource

_REFUSED_CODE = "readiness.fence-device"
_CHECK_HOST_MAP = "correct the device's pcmk_host_map"


class FenceDeviceLogin:
    """Tests one fence device from this node. `fencing_timeout_ms` applies to the actions that have no timeout of their own."""

    def __init__(
        self, device: ResourceUnderTest, parameters: Mapping[str, str], settings: Settings, fencing_timeout_ms: int
    ) -> None:
        self._device = device
        self._parameters = tuple(translate_glue_plugin_parameters(device.agent[2], tuple(parameters.items())))
        self._settings = settings
        self._fencing_timeout_ms = fencing_timeout_ms

    def test(self, targets: Sequence[str]) -> Validation:
        """Log in, and ask about each target. A refused log-in is not repeated, because devices lock accounts for that."""
        output = self._run("monitor", device_actions.agent_stdin(self._parameters, "monitor"))
        if not output.rc:
            return Validation(0, problems=tuple(self._target_problems(targets)))
        text = f"{self._settings.node} cannot use the fence device {self._device.id}: {self._reason(output)}"
        if output.rc == EXIT_TIMEOUT:
            return Validation(problems=(unfinished(text),))
        return Validation(problems=(Problem(_REFUSED_CODE, text, "check the device's address, user and password"),))

    def _target_problems(self, targets: Sequence[str]) -> Iterator[Problem]:
        metadata = self._run("metadata", b"action=metadata\n").text
        xml = metadata[metadata.find("<resource-agent") : metadata.rfind("</resource-agent>") + len("</resource-agent>")]
        able = device_actions.parse_capabilities(xml.encode()) or device_actions.AgentCapabilities()
        listed = None
        if fencing_devices.host_check_actions(self._parameters, able.actions)[:1] == ("list",):
            output = self._run("list", device_actions.agent_stdin(self._parameters, "list"))
            if output.rc:
                yield unfinished(f"the fence device {self._device.id} does not list its hosts: {self._reason(output)}")
                return
            listed = fencing_devices.parse_host_list(output.text)
        for target in targets:
            job = FencingJob("", self._device.id, self._device.agent[2], self._parameters, target, "status", 0, 0)
            port = device_actions.target_port_name(job)
            if listed is not None and not fencing_devices.is_host_in_list(port, listed):
                yield Problem(_REFUSED_CODE, f"the fence device {job.device} does not list {port}", _CHECK_HOST_MAP, target)
            elif listed is None and "status" in able.actions:
                yield from self._status_problems(job, able.argument)

    def _status_problems(self, job: FencingJob, port_parameter: str) -> Iterator[Problem]:
        output = self._run("status", device_actions.agent_stdin_for_target(job, "status", port_parameter))
        text = f"the fence device {job.device} gives no status of {job.target}: {self._reason(output)}"
        if output.rc == EXIT_TIMEOUT:
            yield Problem(ProblemCode.UNFINISHED, text, "crm cluster readiness", job.target)
        elif output.rc == device_actions.POWER_OFF_EXIT_CODE:
            text = f"the fence device {job.device} says that {job.target} is off"
            yield Problem(ProblemCode.INCONCLUSIVE, text, _CHECK_HOST_MAP, job.target)
        elif output.rc:
            yield Problem(_REFUSED_CODE, text, _CHECK_HOST_MAP, job.target)

    def _run(self, action: str, stdin: bytes) -> ProgramResult:
        default_ms = int(self._device.timeout_s * 1000) if action == "monitor" else self._fencing_timeout_ms
        timeout_s = fencing_devices.action_timeout_ms(self._parameters, action, default_ms) / 1000
        argv = (fence_agent_path(agent_of_resource(self._device), self._settings),)
        run = with_default_sbd_disks(RunAgent(RunId(RunOwner.FENCING, 0), argv, base_environment(self._settings), stdin))
        return run_program(argv, dict(run.environment), timeout_s, run.stdin)

    def _reason(self, output: ProgramResult) -> str:
        return failure_reason(output, self._device, dict(self._parameters))
