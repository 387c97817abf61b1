"""Gives a failed start of a failover IP the exit code that resource-agents' own tests of IPaddr2 (ocft) expect.

The keeper chooses its exit code by what the cluster should do next. Where IPaddr2's code would make the scheduler do something
else, the operation's status demands the ban instead. Pacemaker and all releases of Standfast obey such a status.

    the fault                        keeper   recorded   the ban
    no network contains the address  5        1, hard    from this node, even with start-failure-is-fatal=false
    the address is malformed         6        5, fatal   from all nodes, since none can cure it
"""

from __future__ import annotations

from dataclasses import replace

from standfast.agents.ip.ip_effects import RunIpOperation
from standfast.agents.ip.ipaddr2_parameters import has_malformed_address
from standfast.base.exit_reasons import is_network_missing
from standfast.base.operations import NativeOperationDone, OpStatus, Rc


def with_exit_code_of_ipaddr2(start: RunIpOperation, result: NativeOperationDone) -> NativeOperationDone:
    """Return the keeper's answer to a start as the CIB records it."""
    if result.rc == Rc.NOT_INSTALLED and is_network_missing(result.reason):
        return replace(result, rc=Rc.UNKNOWN_ERROR, status=OpStatus.ERROR_HARD)
    if result.rc == Rc.NOT_CONFIGURED and has_malformed_address(start.parameters):
        return replace(result, rc=Rc.NOT_INSTALLED, status=OpStatus.ERROR_FATAL)
    return result
