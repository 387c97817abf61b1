"""Sets the CPU priorities of Standfast's processes.

The manager and the tools get a high priority, so that CPU load does not delay them. The background analysis of possible
failures gets idle priority.

A command runs at normal priority until it calls this module, so this module imports almost nothing.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]  # signal itself would load enum, a third of what Python loads to start
import atexit
import os

HIGH_PRIORITY_NICE = -15
"""The nice value for urgent processes. With 64 busy loops on two CPUs, such a process still gets half a CPU.

Each nice level is a factor of 1.25 (sched(7)).
"""
LOW_PRIORITY_NICE = 5
"""The nice value of a background job that cannot use idle priority. Beside a busy loop, it gets a quarter of the CPU."""
AUTOGROUP_FILE = "/proc/self/autogroup"
REAL_TIME_CPU_BUDGET_S = 0.5
"""The CPU time that a command may use at real-time priority. It is several times what a typical query needs."""


def use_interactive_priority() -> None:
    """Raise the priority of a command-line tool, so that it answers quickly on a busy host.

    The command also gets real-time priority for its first REAL_TIME_CPU_BUDGET_S of CPU time. That limit keeps a long or
    looping command from stalling the host.

    A command gets no real-time priority in two cases:
    - A resource agent called it. When a node starts, agents call hundreds of commands, which would starve all other work.
    - The host has only one CPU. The command would block the services and the kernel thread that receives packets.
    """
    if not raise_process_priority() or "OCF_RESOURCE_INSTANCE" in os.environ or len(os.sched_getaffinity(0)) == 1:
        return
    try:
        os.sched_setscheduler(0, os.SCHED_RR | os.SCHED_RESET_ON_FORK, os.sched_param(1))
    except OSError:  # The cgroup (v1) may forbid real-time priority.
        return
    _signal.signal(_signal.SIGPROF, lambda _number, _frame: _drop_real_time_priority())
    _signal.setitimer(_signal.ITIMER_PROF, REAL_TIME_CPU_BUDGET_S)
    atexit.register(_signal.setitimer, _signal.ITIMER_PROF, 0)  # While Python exits, SIGPROF has no handler and is fatal.


def _drop_real_time_priority() -> None:
    os.sched_setscheduler(0, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))


def raise_process_priority() -> bool:
    """Raise this process's priority, and return True on success. This requires root, and is skipped under nice(1).

    Children start at normal priority (SCHED_RESET_ON_FORK in sched(7)).
    """
    if os.getpriority(os.PRIO_PROCESS, 0) > 0:
        return False
    try:
        os.setpriority(os.PRIO_PROCESS, 0, HIGH_PRIORITY_NICE)
        os.sched_setscheduler(0, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK, os.sched_param(0))
    except OSError:
        return False
    raise_session_priority()
    return True


def reset_process_priority() -> None:
    """Reset the priority, scheduling policy and OOM protection inherited from the manager, for the sake of child processes.

    Errors are ignored, because a child with the wrong priority is better than none.
    """
    import contextlib

    with contextlib.suppress(OSError):
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
    with contextlib.suppress(OSError):
        os.setpriority(os.PRIO_PROCESS, 0, 0)
    _try_write_kernel_setting("/proc/self/oom_score_adj", "0")


def use_idle_priority(process_name: str, processor_s_max: int) -> None:
    """Make this process a background job that runs only on an idle CPU, for at most `processor_s_max` of CPU time.

    It is also the first process to be killed when memory runs out (SCHED_IDLE in sched(7), oom_score_adj in proc(5)).
    If idle priority could never be left, the job would starve on a busy host, so it only gets a low priority.
    """
    import contextlib
    import resource

    with contextlib.suppress(OSError):
        if can_leave_idle_priority():
            os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
        else:
            os.setpriority(os.PRIO_PROCESS, 0, LOW_PRIORITY_NICE)
    with contextlib.suppress(ValueError):  # A lower limit is already in force.
        resource.setrlimit(resource.RLIMIT_CPU, (processor_s_max, processor_s_max))
    _try_write_kernel_setting("/proc/self/oom_score_adj", "1000")
    _try_write_kernel_setting("/proc/self/comm", process_name)
    if os.getsid(0) == os.getpid():
        _try_write_kernel_setting(AUTOGROUP_FILE, "19")


def can_leave_idle_priority() -> bool:
    """Return True if this process could return from idle priority, which root of a container usually cannot.

    Leaving SCHED_IDLE takes the same right as lowering the nice value (sched(7)), and only the latter is safe to try.
    """
    nice = os.getpriority(os.PRIO_PROCESS, 0)
    try:
        os.setpriority(os.PRIO_PROCESS, 0, nice - 1)
    except OSError:
        return False
    os.setpriority(os.PRIO_PROCESS, 0, nice)
    return True


def raise_session_priority() -> None:
    """Raise the priority of this process's session if the process is the session leader, as every system service is.

    The kernel first divides CPU time among sessions, and a process's priority counts only within its session (autogroup in
    sched(7)). Next to twelve busy services, the manager would otherwise get a thirteenth of the CPU, whatever its priority.
    Agents have their own sessions at normal priority. A shell's session is left alone, because the user runs other work in it.
    """
    if os.getsid(0) == os.getpid():
        _try_write_kernel_setting(AUTOGROUP_FILE, str(HIGH_PRIORITY_NICE))


def _try_write_kernel_setting(path: str, value: str) -> None:
    try:
        with open(path, "w", encoding="ascii") as setting:
            setting.write(value)
    except OSError:  # The kernel has no autogroups, or this user is not root.
        return
