"""The types that describe a resource operation and the execution of its agent. All components that handle agents share them.

    OperationRequest -> executor -> RunAgent           (a process)                    -> AgentExited         -> Result
                                 -> RunNativeOperation (address, check or connection) -> NativeOperationDone -> Result

An `OperationRequest` is built once from an action of the plan and is sent unchanged to the node that runs it. Fence agents
and health check commands also run through RunAgent. The field names are part of the wire format between nodes, and between
the manager and the address keeper.
"""

from __future__ import annotations

from enum import IntEnum, StrEnum
from typing import NamedTuple

from standfast.base.dataclass import dataclass
from standfast.base.exit_reasons import ReasonCode
from standfast.base.secret_values import SECRET_FILE_PLACEHOLDER

STARTING_ACTIONS = ("start", "promote", "migrate_to", "migrate_from")
"""Operations that make a service run on a new node or in a new role."""


class Rc(IntEnum):
    """OCF exit codes (resource-agent-api 1.1; Pacemaker's `enum ocf_exitcode`)."""

    OK = 0
    UNKNOWN_ERROR = 1
    INVALID_PARAM = 2
    UNIMPLEMENT_FEATURE = 3
    INSUFFICIENT_PRIV = 4
    NOT_INSTALLED = 5
    NOT_CONFIGURED = 6
    NOT_RUNNING = 7
    RUNNING_PROMOTED = 8
    FAILED_PROMOTED = 9
    DEGRADED = 190
    DEGRADED_PROMOTED = 191


class OpStatus(IntEnum):
    """How an operation ended, with Pacemaker's numbers (`enum pcmk_exec_status`), as written in `op-status`."""

    PENDING = -1
    DONE = 0
    CANCELLED = 1
    TIMEOUT = 2
    NOT_SUPPORTED = 3
    ERROR = 4
    ERROR_HARD = 5  # The scheduler bans the resource from this node, whatever the exit code.
    ERROR_FATAL = 6  # The scheduler bans the resource from all nodes, whatever the exit code.
    NOT_INSTALLED = 7


class NoExitCodeReason(StrEnum):
    """Why a process or a systemd job produced no exit code."""

    NONE = "none"
    MISSING = "missing"  # The file or the unit does not exist.
    NO_INTERPRETER = "no-interpreter"  # The file exists, but the kernel finds no program that can run it.
    DENIED = "denied"  # The file is not executable, or permission was denied.
    TIMED_OUT = "timed-out"  # The systemd job timed out.
    UNSUPPORTED = "unsupported"  # The requested action is not supported.
    UNANSWERED = "unanswered"  # The request could not be sent, or got no reply.
    OTHER = "other"


class AgentClass(StrEnum):
    """The resource agent standards that Standfast can run."""

    OCF = "ocf"
    SYSTEMD = "systemd"
    LSB = "lsb"
    SERVICE = "service"
    STONITH = "stonith"


@dataclass(frozen=True, slots=True)
class Agent:
    """A resource agent's name, `class[:provider]:type`, such as ocf:heartbeat:IPaddr2. Only OCF agents have a provider."""

    standard: AgentClass
    provider: str
    type: str

    @property
    def parts(self) -> tuple[str, str, str]:
        return self.standard.value, self.provider, self.type

    def __str__(self) -> str:
        return ":".join(part for part in self.parts if part)


@dataclass(frozen=True, slots=True)
class OperationRequest:
    """A request to run one resource operation.

    - `parameters` reach the agent as OCF_RESKEY_name, and `meta` as OCF_RESKEY_CRM_meta_name. Both are sorted by name.
    - A positive `interval_ms` makes the operation recur until it is cancelled. Only changed results are then reported.
    - `handover`, on a start, means that the resource has just been stopped on its previous node. The built-in failover IP
      agent then need not check whether another host has the address.
    - `is_restart`, on a stop, means that a start on the same node follows.
    - `successor`, on the stop of a failover IP, is the id of the node that starts the IP directly afterwards,
      or 0 (agents/ip/direct_handover.py).
    """

    resource: str
    agent: Agent
    action: str
    interval_ms: int
    timeout_ms: int
    parameters: tuple[tuple[str, str], ...]
    meta: tuple[tuple[str, str], ...]
    transition_key: str
    start_delay_ms: int = 0
    handover: bool = False
    native: bool = False
    is_restart: bool = False
    successor: int = 0

    @property
    def key(self) -> str:
        """Return Pacemaker's operation key, `RSC_ACTION_INTERVALMS`."""
        return f"{self.resource}_{self.action}_{self.interval_ms}"

    @property
    def is_probe(self) -> bool:
        return self.action == "monitor" and not self.interval_ms

    @property
    def may_read_declared_files(self) -> bool:
        """Return True for the start or the reload of a service, but not of a built-in agent or a fence device."""
        return self.action in ("start", "reload") and not self.native and self.agent.standard is not AgentClass.STONITH


class RunOwner(StrEnum):
    """A part of the manager that starts processes."""

    EXECUTOR = "executor"
    FENCING = "fencing"
    HEALTH_CHECKS = "health-checks"
    NOTIFY = "notify"
    REMOTE = "remote"


class RunId(NamedTuple):
    """Identifies one process or systemd job. Its `owner` chooses the `number`, and receives the AgentExited."""

    owner: RunOwner
    number: int


@dataclass(frozen=True, slots=True)
class RunAgent:
    """A request to start an agent's process, in its own process group and with exactly this environment and standard input.

    - `argv[0]` is the absolute path of the program.
    - `resource` and `deadline_us` are recorded, so that a restarted manager can adopt the running process.
    - `secrets_of` names the resource whose secret parameters (`lrm://`) are filled in. If it is empty, `resource` is used.
    - `prints_metadata` raises the limit of the standard output that is kept whole to that of an agent's meta-data.
    """

    run: RunId
    argv: tuple[str, ...]
    environment: tuple[tuple[str, str], ...]
    stdin: bytes = b""
    resource: str = ""
    deadline_us: int = 0
    secrets_of: str = ""
    prints_metadata: bool = False


@dataclass(frozen=True, slots=True)
class KillAgent:
    """Send SIGTERM to an agent's process group, or SIGKILL if `force` is set. AgentExited reports when the group has exited.

    With `spares_children`, only the agent's own process gets the signal, and is waited for.
    """

    run: RunId
    force: bool
    spares_children: bool = False


@dataclass(frozen=True, slots=True)
class AgentExited:
    """A process that RunAgent started has exited.

    After KillAgent, its whole process group is gone too. After a normal exit, its background processes keep running: they may
    be the service itself (mysql) or still have work to do (IPaddr2's ARP sender).

    `rc` is negative if a signal killed the process. It is None if the process could not be started. In that case `failure` has
    the reason as text and `fault` has it as a code.
    """

    run: RunId
    rc: int | None
    stdout: bytes
    stderr: bytes
    failure: str = ""
    fault: NoExitCodeReason = NoExitCodeReason.NONE
    load: float = 0.0
    """This host's one-minute load average."""


@dataclass(frozen=True, slots=True)
class RunNativeOperation:
    """A request to run an operation in a built-in (native) resource agent, without starting a process.

    The reply is NativeOperationDone, which may arrive after the operation's timeout.
    """

    run: int
    request: OperationRequest


@dataclass(frozen=True, slots=True)
class CancelNativeOperation:
    """Abandon an operation of a built-in (native) resource agent, because its result is no longer wanted.

    `run` is the operation's id. If the operation is an unfinished start, it fails with `reason`.
    """

    run: int
    reason: str = "the start took longer than its timeout"


@dataclass(frozen=True, slots=True)
class NativeOperationDone:
    """The result of an operation of a built-in (native) agent.

    `status` is DONE unless the agent did not answer, or the failure demands a ban.

    A successful stop of a failover IP has a `reason` only if the IP was already absent. Another host may have the IP in that
    case, so the next node checks for that before it adds the IP.
    """

    run: int
    rc: int
    reason: str = ""
    status: OpStatus = OpStatus.DONE
    reason_codes: tuple[ReasonCode, ...] = ()
    """The conditions that `reason` reports about a failover IP."""
    ipaddr2_rc: int | None = None
    """The exit code that IPaddr2 has for this failure, if it differs from `rc`."""
    ahead_ms: int = 0
    """How long before this start the keeper had added the failover IP, in a direct handover or a prepared takeover."""


@dataclass(frozen=True, slots=True)
class NativeResourceStateChanged:
    """Reports that a built-in (native) agent has noticed a change of its resource's state between operations.

    `rc` is the exit code that a monitor would now return.
    """

    resource: str
    rc: int
    reason: str
    reason_codes: tuple[ReasonCode, ...] = ()
    """The conditions that `reason` reports about a failover IP."""
    stray_address: str = ""
    """The failover IP that another program has added, if `reason_codes` contains COPY_FOUND."""


@dataclass(frozen=True, slots=True)
class StartMayBeRetried:
    """Reports that the cause of a failed start on this node is gone, so the cluster may try the start again.

    `resource` is a failover IP or a connection to a remote node. `reason` says what has changed.
    """

    resource: str
    reason: str


@dataclass(frozen=True, slots=True)
class FilesAwaited:
    """Reports the start or the end of a wait for the declared files (sharing/file_gate.py).

    Neither a service nor an address starts while `is_catching_up`. No service starts or reloads while `is_swapping`.
    """

    is_catching_up: bool = False
    is_swapping: bool = False

    def delays(self, request: OperationRequest) -> bool:
        if self.is_swapping and request.may_read_declared_files:
            return True
        return self.is_catching_up and request.action == "start" and request.agent.standard is not AgentClass.STONITH


@dataclass(frozen=True, slots=True)
class SecretsAwaited:
    """Reports the start or the end of a short wait for secrets from other nodes (sharing/shared_secrets.py).

    A node that returns probes its resources at once. Without a wait, an agent would run with an outdated secret, or fail.
    """

    is_waiting: bool = False

    def delays(self, parameters: tuple[tuple[str, str], ...]) -> bool:
        """Return True if an agent with these parameters must not start yet."""
        return self.is_waiting and any(value == SECRET_FILE_PLACEHOLDER for _, value in parameters)
