"""Gives a failed start of a failover IP the exit code that resource-agents' own tests of IPaddr2 (ocft) expect.

The keeper chooses its exit code by what the cluster should do next. Where IPaddr2's code would make the scheduler do something
else, the operation's status demands the ban instead. Pacemaker and all releases of Standfast obey such a status.

    the fault                        keeper   recorded   the ban
    no network contains the address  5        1, hard    from this node, even with start-failure-is-fatal=false
    the address is malformed         6        5, fatal   from all nodes, since none can cure it
"""

from __future__ import annotations

from dataclasses import replace

from standfast.base.operations import NativeOperationDone, OpStatus, Rc


def with_exit_code_of_ipaddr2(result: NativeOperationDone) -> NativeOperationDone:
    """Return the keeper's answer as the CIB records it."""
    if result.ipaddr2_rc is None:
        return result
    status = OpStatus.ERROR_FATAL if result.rc == Rc.NOT_CONFIGURED else OpStatus.ERROR_HARD
    return replace(result, rc=result.ipaddr2_rc, status=status)
