"""An interactive command gets real-time priority for half a second of CPU time. Its children run at normal priority."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

PROGRAM = """
import os, signal, subprocess, sys, time
from standfast.host.process_priority import use_interactive_priority
os.setpriority(os.PRIO_PROCESS, 0, 0)  # whoever runs the tests may have lowered it
def say(): print(os.sched_getscheduler(0) & ~os.SCHED_RESET_ON_FORK, os.getpriority(os.PRIO_PROCESS, 0), flush=True)
use_interactive_priority()
say()
subprocess.run([sys.executable, "-c", "import os; print(os.sched_getscheduler(0), os.getpriority(os.PRIO_PROCESS, 0))"])
# The kernel counts processor time in ticks, which process_time() does not. So wait for the kernel's own timer.
assert 0 < signal.getitimer(signal.ITIMER_PROF)[0] < 0.51 or os.sched_getscheduler(0) & ~os.SCHED_RESET_ON_FORK != os.SCHED_RR
while signal.getitimer(signal.ITIMER_PROF)[0]: pass
time.sleep(0)  # Python runs the signal's handler here at the latest.
say()
print(open("/proc/self/autogroup").read().split()[-1] if os.path.exists("/proc/self/autogroup") else "-15")
"""


def may_have_real_time() -> bool:
    """Return True if this process may use real-time priority. The process is left at normal priority."""
    try:
        os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(1))
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
    except OSError:
        return False
    return True


@pytest.mark.slow
@pytest.mark.skipif(not may_have_real_time(), reason="real-time priority is not allowed here")
@pytest.mark.skipif(len(os.sched_getaffinity(0)) == 1, reason="needs two processors")
def test_real_time_priority_ends_after_half_a_second_of_cpu_time() -> None:
    done = subprocess.run([sys.executable, "-c", PROGRAM], capture_output=True, text=True, check=True, start_new_session=True)
    at_first, child, later, session = done.stdout.splitlines()
    assert at_first == f"{os.SCHED_RR} -15"
    assert child == f"{os.SCHED_OTHER} 0"
    assert later == f"{os.SCHED_OTHER} -15"
    assert session == "-15"


@pytest.mark.skipif(not may_have_real_time(), reason="real-time priority is not allowed here")
def test_command_called_by_an_agent_gets_no_real_time_priority() -> None:
    program = """
import os
from standfast.host.process_priority import use_interactive_priority
os.setpriority(os.PRIO_PROCESS, 0, 0)
use_interactive_priority()
print(os.sched_getscheduler(0))
"""
    environment = {**os.environ, "OCF_RESOURCE_INSTANCE": "db"}
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True, env=environment)
    assert int(done.stdout) & ~os.SCHED_RESET_ON_FORK == os.SCHED_OTHER


@pytest.mark.skipif(not may_have_real_time(), reason="real-time priority is not allowed here")
def test_command_on_a_single_cpu_host_gets_no_real_time_priority() -> None:
    program = f"import os; os.sched_setaffinity(0, [min(os.sched_getaffinity(0))]){PROGRAM}"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True, start_new_session=True)
    assert done.stdout.splitlines()[0] == f"{os.SCHED_OTHER} -15"


LATE = """
import sys, time
from standfast.host.process_priority import use_interactive_priority
class Late:
    def __del__(self, clock=time.process_time):
        while clock() < 0.8: pass
use_interactive_priority()
sys.late = Late()  # destroyed when Python has forgotten the handlers of signals
"""


@pytest.mark.slow
@pytest.mark.skipif(not may_have_real_time(), reason="real-time priority is not allowed here")
def test_reaching_the_real_time_cpu_limit_during_exit_does_not_kill_the_command() -> None:
    assert subprocess.run([sys.executable, "-c", LATE], check=False).returncode == 0
