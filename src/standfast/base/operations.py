"""An operation of a resource, and how its agent is run: the same words in every part that has to do with agents.

    Request -> the executor -> RunAgent  (a process)                     -> AgentExited -> Result
                            -> RunNative (address, check, or connection) -> NativeDone

A `Request` is made once, from the plan's action, and goes unchanged to the node that runs it. Fence agents and the commands of
checks are processes like any other. Field names are part of the messages between nodes, and between manager and address keeper.
"""

from __future__ import annotations

from enum import IntEnum, StrEnum

from standfast.base.dataclass import dataclass

CHECKS_FROM = 1 << 40
"""See RunAgent."""

STARTS = ("start", "promote", "migrate_to", "migrate_from")
"""Operations after which a service runs where it did not, or as what it did not."""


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
    NOT_INSTALLED = 7


class ProcessFault(StrEnum):
    """Why a process or a unit's job gave no exit code of its own."""

    NONE = "none"
    MISSING = "missing"  # no such file, no such unit, or the script's interpreter is not there
    DENIED = "denied"  # not executable, not permitted
    TIMED_OUT = "timed-out"  # systemd gave its job up
    UNSUPPORTED = "unsupported"  # no such verb
    UNANSWERED = "unanswered"  # nobody could be asked, or nobody answered
    OTHER = "other"


class AgentClass(StrEnum):
    """Standards of agents that can be run."""

    OCF = "ocf"
    SYSTEMD = "systemd"
    LSB = "lsb"
    SERVICE = "service"
    STONITH = "stonith"


@dataclass(frozen=True, slots=True)
class Agent:
    """`class[:provider]:type`, such as ocf:heartbeat:IPaddr2; provider is "" except for ocf."""

    standard: AgentClass
    provider: str
    type: str

    @property
    def parts(self) -> tuple[str, str, str]:
        return self.standard.value, self.provider, self.type

    def __str__(self) -> str:
        return ":".join(part for part in self.parts if part)


@dataclass(frozen=True, slots=True)
class Request:
    """One operation to run. `parameters` become OCF_RESKEY_name, `meta` become OCF_RESKEY_CRM_meta_name, both sorted by name.

    `interval_ms` > 0 makes it recurring: it repeats until cancelled, and only a changed result is reported. `handover` says that
    the cluster has just confirmed this resource's stop on its last holder (a native agent need not ask before taking).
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

    @property
    def key(self) -> str:
        """Pacemaker's operation key, `RSC_ACTION_INTERVALMS`."""
        return f"{self.resource}_{self.action}_{self.interval_ms}"

    @property
    def is_probe(self) -> bool:
        return self.action == "monitor" and not self.interval_ms


@dataclass(frozen=True, slots=True)
class RunAgent:
    """Start argv[0] (an absolute path) in a process group of its own, with exactly this environment and no standard input
    but `stdin`. Whoever takes over from this manager reads that it belongs to `resource`, and when it is to be ended. The
    secrets (`lrm://`) are those of `secrets_of`, or else of the resource. `run` tells whose process it is: the executor
    counts up from 1, fencing down from -1, and checks begin at CHECKS_FROM."""

    run: int
    argv: tuple[str, ...]
    environment: tuple[tuple[str, str], ...]
    stdin: bytes = b""
    resource: str = ""
    deadline_us: int = 0
    secrets_of: str = ""


@dataclass(frozen=True, slots=True)
class EndAgent:
    """End the whole process group: TERM, or KILL when `force`. The end comes as AgentExited, for both."""

    run: int
    force: bool


@dataclass(frozen=True, slots=True)
class AgentExited:
    """A process that RunAgent started has ended. After EndAgent its whole group is gone as well; after an end of its own what it
    left in the background stays, for that may be the service itself (mysql) or still at work (IPaddr2's sender of ARP).
    `rc` is negative for a signal (-9), None when it could not be started at all (`failure` says why, `fault` for the machine).
    """

    run: int
    rc: int | None
    stdout: bytes
    stderr: bytes
    failure: str = ""
    fault: ProcessFault = ProcessFault.NONE
    load: float = 0.0
    """This host's load of the last minute, as `uptime` tells it."""


@dataclass(frozen=True, slots=True)
class RunNative:
    """Give the operation to the native agent of its type; answered by NativeDone, within the request's timeout or not."""

    run: int
    request: Request


@dataclass(frozen=True, slots=True)
class EndNative:
    """Forget the native operation `run`; no answer is expected any more. An unfinished start fails with `reason`."""

    run: int
    reason: str = "the start took longer than its timeout"


@dataclass(frozen=True, slots=True)
class NativeDone:
    """A native agent's answer, or (with a `status`) that there is none. If the stop of an address succeeds with a
    reason, it found nothing to remove, so it is no handover."""

    run: int
    rc: int
    reason: str = ""
    status: OpStatus = OpStatus.DONE


@dataclass(frozen=True, slots=True)
class NativeChanged:
    """A native agent noticed by itself that the state of `resource` has changed (rc as a monitor would return)."""

    resource: str
    rc: int
    reason: str


@dataclass(frozen=True, slots=True)
class MayStartAgain:
    """A failover IP or a connection that could not start on this node could by now: `reason` is what has changed."""

    resource: str
    reason: str
