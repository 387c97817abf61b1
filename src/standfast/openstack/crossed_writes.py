"""Puts back what a write of ours has undone of another client's write to the same port's address pairs.

Neutron checks If-Match against the snapshot of its transaction. If another write commits after that snapshot, both succeed:

- Usually the lists merge. What the other client has removed is back, and our reply lacks what it has added.
- If Neutron repeats our transaction, as after a deadlock, it skips the check, and our list replaces the other one.

The only trace is a revision that has grown by more than our own write. So the cloud worker reads the port while our write is
under way (`HttpRequest.is_watched`). Those reads can miss a merge, but hardly a whole repeated transaction.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from typing import NamedTuple

from standfast.base.report import Report, warning
from standfast.openstack import neutron_api
from standfast.openstack.neutron_api import AllowedAddressPair, Port, ResponseVerdict, canonical_address, classify_response
from standfast.openstack.openstack_effects import HttpReply, RequestBatchGenerator

REPAIRS_MAX = 5
_REMEDY = "let only one program at a time change the port"


class _Undone(NamedTuple):
    """The other client's change: the pairs that it had `added` and `removed`. `written` are the foreign pairs of our write."""

    added: frozenset[AllowedAddressPair]
    removed: frozenset[AllowedAddressPair]
    written: frozenset[AllowedAddressPair]


def repair(node: str, before: Port, reply: HttpReply, ours: Collection[str]) -> RequestBatchGenerator[tuple[Port, list[Report]]]:
    """Examine the successful write that was based on `before`. Return the port as it is afterwards, and what to report.

    The addresses in `ours` are left to the caller.
    """
    reports: list[Report] = []
    for _ in range(REPAIRS_MAX):
        after = neutron_api.parse_port_from_write_response(reply.body)
        if (after.revision or 0) <= (before.revision or 0) + 1:
            return after, reports
        port = yield from _read_again(after)  # A further write that trusted the reply would erase what a merge has kept.
        if (between := _last_state_between(before, reply, after)) is None:
            # A write of other fields raises the revision by more than one by itself.
            if (before.fixed_ips, before.description, before.is_up) == (after.fixed_ips, after.description, after.is_up):
                why = f"a pair that it has removed may be back; the pairs are now: {_listed(port.pairs)}"
                reports.append(_crossing_warning(node, port, why, f"check them; {_REMEDY}"))
            return port, reports
        old, theirs, new = (_foreign_pairs(each, ours) for each in (before, between, after))
        before, repaired, report = yield from _put_back(node, port, _Undone(theirs - new, (old - theirs) & new, new), ours)
        reports += filter(None, [report])
        if repaired is None:
            return before, reports
        reply = repaired
    return (yield from _read_again(before)), reports


def _put_back(
    node: str, port: Port, undone: _Undone, ours: Collection[str]
) -> RequestBatchGenerator[tuple[Port, HttpReply | None, Report | None]]:
    """Apply the other client's change again. Return the port as last read, the reply if a write has succeeded, and a report."""
    change = f"it had added {_listed(undone.added)}, and removed {_listed(undone.removed)}"
    for _ in range(REPAIRS_MAX):
        missing = sorted(undone.added.difference(port.pairs), key=str)
        pairs = (*(pair for pair in port.pairs if pair not in undone.removed), *missing)
        has_replaced_list_again = not undone.written <= _foreign_pairs(port, ours)
        if pairs == port.pairs or has_replaced_list_again:
            return port, None, None
        request = replace(neutron_api.set_port_addresses_request(port, f"{node} repair", pairs), is_watched=True)
        (reply,) = yield (request,)
        verdict = classify_response(request, reply)
        if verdict is ResponseVerdict.DONE:
            return port, reply, _crossing_warning(node, port, f"{change}; that is restored", _REMEDY)
        if verdict is not ResponseVerdict.STALE:
            break
        port = yield from _read_again(port)
    return port, None, _crossing_warning(node, port, f"{change}; that is undone", f"make that change again; {_REMEDY}")


def _crossing_warning(node: str, port: Port, why: str, remedy: str) -> Report:
    return warning("openstack.crossed", f"something else wrote to port {port.id} of {node} during our write", why, remedy)


def _last_state_between(before: Port, reply: HttpReply, after: Port) -> Port | None:
    seen = map(neutron_api.parse_port_from_write_response, reply.meanwhile)
    between = (port for port in seen if (before.revision or 0) < (port.revision or 0) < (after.revision or 0))
    return max(between, key=lambda port: port.revision or 0, default=None)


def _read_again(port: Port) -> RequestBatchGenerator[Port]:
    request = neutron_api.list_ports_request("id", [port.id])
    (reply,) = yield (request,)
    return next(iter(neutron_api.parse_ports(reply.body)), port)


def _foreign_pairs(port: Port, ours: Collection[str]) -> frozenset[AllowedAddressPair]:
    return frozenset(pair for pair in port.pairs if canonical_address(pair.ip) not in ours)


def _listed(pairs: Collection[AllowedAddressPair]) -> str:
    return ", ".join(sorted(pair.ip for pair in pairs)) or "none"
