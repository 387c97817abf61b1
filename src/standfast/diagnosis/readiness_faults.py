"""Finds the reasons (faults) why a standby node might fail to take over a resource.

The input is the results of the readiness tests, which check a resource's files, ports and users on each node. Most faults come
from comparing the standby node's results with those of the node that runs the resource.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from fnmatch import fnmatch
from ipaddress import ip_address

from standfast.base.iso8601_dates import datetime_from_epoch
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.finding import Finding, Impact
from standfast.diagnosis.readiness_report import (
    FILE_MISSING,
    FILE_PRESENT,
    NO_SUCH_USER,
    READINESS_IGNORE_SETTING,
    FileAccess,
    FileResult,
    Listener,
    Problem,
    ProblemCode,
    ResourceResult,
)
from standfast.scheduler.cluster_model import Resource

CERTIFICATE_EXPIRING_CODE = "readiness.certificate-expiring"
CERTIFICATE_EXPIRED_CODE = "readiness.certificate"
PORT_CLOSED_CODE = "readiness.port-closed"
FILE_MISSING_CODE = "readiness.file-missing"
DIRECTORY_MISSING_CODE = "readiness.directory-missing"
LISTEN_ADDRESS_CODE = "readiness.listen-address"
_CODES_IGNORED_IF_ALSO_ON_ACTIVE_NODE = (ProblemCode.INTERFACE, ProblemCode.LIBRARY)
"""The problems that are reported for a standby node only if the node that runs the resource does not have them too.

The readiness tests can be wrong about network interfaces and libraries on an unusual host. If the resource runs despite such a
problem, the problem is a false alarm.
"""
_INTENDED_DIFFERENCE_HINT = f"if it differs on purpose, add it to the meta attribute {READINESS_IGNORE_SETTING}"
_READ_AND_EXECUTE = 0o5
_READ_WRITE_AND_EXECUTE = 0o7


_IMPACT_BY_CODE: dict[str, Impact] = {
    ProblemCode.REPLICA_BEHIND: Impact.WOULD_LOSE_DATA,
    ProblemCode.LOSS_LOSES_DATA: Impact.WOULD_LOSE_DATA,
    ProblemCode.REPLICATION_UNKNOWN: Impact.DOUBT,
    ProblemCode.INCONCLUSIVE: Impact.DOUBT,
    ProblemCode.UNFINISHED: Impact.UNPROVEN,
}


def obstacle(impact: Impact, code: str, detail: str, remedy: str) -> Finding:
    """Return one reason why a node might not take over a resource. diagnosis/evidence.py adds the subject and the state.

    If the impact is UNPROVEN, the remedy is the command that would settle the question, or "" if that is a drill.
    """
    return Finding(code, "", Advice(remedy), detail=detail, impact=impact)


def obstacle_from_test(problem: Problem) -> Finding:
    return obstacle(_IMPACT_BY_CODE.get(problem.code, Impact.WOULD_FAIL), problem.code, problem.text, problem.remedy)


def faults_needing_no_comparison(
    result: ResourceResult, active_result: ResourceResult | None, rsc: Resource, node: str, now_s: int, *, is_running: bool
) -> Iterator[Finding]:
    """Yield the faults in one node's readiness test `result` that need no second node, such as an expired certificate.

    `active_result` is the result from the node that runs the resource, if that is another node. It serves only to
    filter out false alarms.
    """
    for problem in result.problems:
        if problem.code in _CODES_IGNORED_IF_ALSO_ON_ACTIVE_NODE and (
            is_running or (active_result and problem.code in [each.code for each in active_result.problems])
        ):
            continue
        if not problem.target:
            yield obstacle_from_test(problem)
    if result.is_newly_invalid:
        text = f"it no longer validates on {node}: {result.validation_text}"
        yield obstacle(
            Impact.WOULD_FAIL,
            "readiness.validation",
            text,
            f"correct the configuration of {rsc.xml_id} before it restarts",
        )
    # If the service runs with an expired certificate already, a failover makes nothing worse.
    expired_there = {each.path for each in (active_result or result).files if 0 < each.expires_s <= now_s}
    for file in (each for each in result.files if each.expires_s):
        impact, code, verb = Impact.FAILS_SOON, CERTIFICATE_EXPIRING_CODE, "expires"
        if file.expires_s <= now_s:
            impact, code, verb = (
                Impact.DOUBT if file.path in expired_there else Impact.WOULD_FAIL,
                CERTIFICATE_EXPIRED_CODE,
                "expired",
            )
        text = f"the certificate {file.path} on {node} {verb} on {datetime_from_epoch(file.expires_s):%Y-%m-%d}"
        yield obstacle(impact, code, text, f"renew it on {node}")


def file_faults(
    result: ResourceResult,
    active_result: ResourceResult,
    node: str,
    holder: str,
    must_match: Sequence[str],
    *,
    is_comparable: bool,
) -> Iterator[Finding]:
    """Yield a fault for each file that exists on the resource's active node, but is missing or different on the standby node.

    A state that has worked on the standby node is no fault, except for the files that match `must_match`. The remedies never
    advise copying, because a file may hold a private key or the holder's own address.
    """
    own = {file.path: file for file in result.files}
    theirs = {file.path: file for file in active_result.files}
    if result.is_truncated and not result.has_lost_no_file:
        yield obstacle(Impact.UNPROVEN, FILE_MISSING_CODE, f"not all of its files on {node} were compared", "")
    for path, file in theirs.items():
        if file.state == FILE_MISSING:
            continue
        if path in own:
            state = own[path].state
        elif not result.is_truncated and _is_named_by_identical_config_file(file, own, theirs, is_comparable=is_comparable):
            state = FILE_MISSING
        else:
            continue
        is_required = any(fnmatch(path, pattern) for pattern in must_match)
        if state == FILE_MISSING:
            if is_required or not (result.has_run and result.has_lost_no_file) or file.matched_s > result.loaded_s:
                yield _missing_file_fault(file, node, holder)
        elif is_comparable and state != file.state and FILE_PRESENT not in (state, file.state):
            text = f"{path} differs between {holder} and {node}"
            if is_required:
                yield obstacle(Impact.DOUBT, "readiness.file-differs", text, "find out which version is right")
            elif not own[path].has_worked:
                yield obstacle(Impact.UNPROVEN, "readiness.file-differs", text, "")


def _missing_file_fault(file: FileResult, node: str, holder: str) -> Finding:
    text = f"{file.path} is missing on {node}"
    if file.is_output:
        remedy = f"create it as on {holder}, under /run with tmpfiles.d(5); {_INTENDED_DIFFERENCE_HINT}"
        return obstacle(Impact.DOUBT, DIRECTORY_MISSING_CODE, f"the directory {text}", remedy)
    if file.matched_s:
        return obstacle(Impact.UNPROVEN, FILE_MISSING_CODE, text, "")  # A wildcard need not match.
    return obstacle(Impact.WOULD_FAIL, FILE_MISSING_CODE, text, f"set it up on {node}; {_INTENDED_DIFFERENCE_HINT}")


def _is_named_by_identical_config_file(
    file: FileResult, standby_files: dict[str, FileResult], active_files: dict[str, FileResult], *, is_comparable: bool
) -> bool:
    """Return True if the configuration file that mentions `file` is identical on the active node and the standby node.

    In that case the standby node needs `file` too.
    """
    if not is_comparable or file.named_in not in standby_files or file.named_in not in active_files:
        return False
    return standby_files[file.named_in].state == active_files[file.named_in].state


def unbindable_port_faults(
    result: ResourceResult, active_result: ResourceResult, node: str, related_ports: set[int]
) -> Iterator[Finding]:
    """Yield a fault for each of the resource's listening ports that could not be bound on the standby `node`.

    Either another program uses the port there, or the node lacks the address to listen on.
    """
    served = {port.number for port in active_result.ports if port.is_taken}
    # The report of a node on which the resource has just ended is still that of its last run.
    was_running = result.was_running
    for port in result.ports:
        if port.number not in served:
            continue
        if port.is_taken and port.number not in related_ports and not was_running:
            remedy = f"stop the program that has it; to find it, run on {node}: ss -ltnp sport = :{port.number}"
            yield obstacle(Impact.WOULD_FAIL, "readiness.port-taken", f"port {port.number} is in use on {node}", remedy)
        if port.lacks_address:
            text = f"{node} lacks the address on which it listens at port {port.number}"
            remedy = "listen on all addresses, or on a failover IP that starts first, or set the sysctl ip_nonlocal_bind there"
            yield obstacle(Impact.WOULD_FAIL, LISTEN_ADDRESS_CODE, text, remedy)


def listener_faults(own: Sequence[Listener], rivals: Sequence[Listener], node: str) -> Iterator[Finding]:
    """Yield a fault for each port of the running service that one of the sockets `rivals` occupies on the standby `node`."""
    taken = {(rival.port, rival.protocol) for rival in rivals if any(_collide(each, rival, own) for each in own)}
    for port, protocol in sorted(taken):
        if protocol == "udp" and (port, "tcp") in taken:
            continue
        remedy = f"stop the program that has it; to find it, run on {node}: ss -l{protocol[0]}np sport = :{port}"
        text = f"{'UDP ' * (protocol == 'udp')}port {port} is in use on {node}"
        yield obstacle(Impact.WOULD_FAIL, "readiness.port-taken", text, remedy)


def _collide(wanted: Listener, rival: Listener, own: Sequence[Listener]) -> bool:
    """Return True if the socket `wanted` could not be bound beside `rival`. `own` are all sockets of the service."""
    if (wanted.port, wanted.protocol) != (rival.port, rival.protocol):
        return False
    mine, theirs = ip_address(wanted.address), ip_address(rival.address)
    if mine.version == theirs.version:
        return mine == theirs or mine.is_unspecified or theirs.is_unspecified
    # A socket on all IPv6 addresses takes IPv4 too, unless it is IPv6-only (ipv6(7)). Then the service has a second socket.
    has_ipv4 = any(each[:2] == wanted[:2] and ":" not in each.address for each in own)
    return mine.version == 6 and mine.is_unspecified and not has_ipv4


def agent_validation_faults(result: ResourceResult, active_result: ResourceResult, node: str) -> Iterator[Finding]:
    """Yield a fault if the agent's `validate-all` action fails on the standby `node`.

    Some agents fail that action on every host. So a failure is ignored if the active node has had the same failure ever since
    the resource started there.
    """
    if not result.validation_rc or active_result.validation_rc is None:
        return
    if result.validation_rc != active_result.validation_rc or active_result.is_newly_invalid:
        text = f"it does not validate on {node}: {result.validation_text}"
        if result.is_validation_doubtful:
            yield obstacle(Impact.UNPROVEN, "readiness.validation", text, "")
        else:
            yield obstacle(Impact.WOULD_FAIL, "readiness.validation", text, f"correct that on {node}")


def closed_port_faults(result: ResourceResult, active_result: ResourceResult, node: str) -> Iterator[Finding]:
    """Yield a fault for each port of the resource that the firewall blocks on the standby `node`, but not on the active node."""
    reachable = {port.number for port in active_result.ports if port.is_taken and not port.is_closed}
    for port in result.ports:
        if port.is_closed and port.number in reachable:
            remedy = f"open the port; to see the rules, run on {node}: nft list ruleset"
            yield obstacle(Impact.WOULD_FAIL, PORT_CLOSED_CODE, f"the firewall of {node} closes port {port.number}", remedy)


def file_access_faults(result: ResourceResult, active_result: ResourceResult, node: str, holder: str) -> Iterator[Finding]:
    """Yield a fault for each file or directory that the resource may be unable to use on the standby `node`.

    The cause is stricter permissions than on the active node `holder`, or a full or read-only file system.
    """
    theirs = {file.path: file for file in active_result.files}
    for file in result.files:
        other = theirs.get(file.path)
        if other is None or other.access is None or file.access is None:
            continue
        if file.is_unwritable and not other.is_unwritable:
            text = f"the file system of {file.path} is full or read-only on {node}"
            yield obstacle(Impact.DOUBT, "readiness.disk-full", text, f"free some space on {node}, or mount it for writing")
        if not file.has_worked and _standby_grants_fewer_rights(
            file.access, other.access, _READ_WRITE_AND_EXECUTE if file.is_output else _READ_AND_EXECUTE
        ):
            text = f"{file.path} has {_owner_and_mode_text(file.access)} on {node}"
            remedy = f"give it {_owner_and_mode_text(other.access)}, as on {holder}; {_INTENDED_DIFFERENCE_HINT}"
            yield obstacle(Impact.DOUBT, "readiness.file-access", text, remedy)


def _standby_grants_fewer_rights(standby_access: FileAccess, active_access: FileAccess, rights: int) -> bool:
    """Return True if a file's owner and mode on the standby node deny someone an access that the active node allows.

    `rights` is the mask of the rwx bits to compare. Root counts as denied only if the file has lost all its execute bits.
    """
    as_other = standby_access.mode
    as_group = standby_access.mode >> 3 if standby_access.group == active_access.group else as_other
    as_owner = standby_access.mode >> 6 if standby_access.owner == active_access.owner else as_group
    lost = active_access.mode & ~as_other
    if active_access.group != "root":
        lost |= active_access.mode >> 3 & ~as_group
    if active_access.owner != "root":
        lost |= active_access.mode >> 6 & ~as_owner
    is_no_longer_executable = bool(active_access.mode & 0o111) and not standby_access.mode & 0o111
    return bool(lost & rights) or is_no_longer_executable


def _owner_and_mode_text(access: FileAccess) -> str:
    return f"owner {access.owner}:{access.group} and mode {access.mode:03o}"


def user_account_faults(
    result: ResourceResult, active_result: ResourceResult, node: str, holder: str, *, has_shared_files: bool
) -> Iterator[Finding]:
    """Yield a fault for each user account that the resource needs and the standby `node` lacks.

    A user whose id differs between the nodes is a fault too, if the resource keeps files on shared storage (`has_shared_files`).
    """
    for name, own in result.user_ids.items():
        theirs = active_result.user_ids.get(name, NO_SUCH_USER)
        if theirs in (own, NO_SUCH_USER):
            continue
        if own == NO_SUCH_USER:
            yield obstacle(Impact.WOULD_FAIL, "readiness.user", f"the user {name} is missing on {node}", f"create it on {node}")
        elif has_shared_files:
            text = f"the user {name} has the id {theirs} on {holder}, but {own} on {node}"
            yield obstacle(Impact.DOUBT, "readiness.user", text, "give it the same id on all nodes, because its files move")


def routing_faults(result: ResourceResult, active_result: ResourceResult, node: str, holder: str) -> Iterator[Finding]:
    """Yield a fault if the standby `node` lacks a default route or IP forwarding that the active node `holder` has."""
    exemption = f"if that is on purpose, add {{}} to the meta attribute {READINESS_IGNORE_SETTING}"
    if active_result.has_default_route and result.has_default_route is False:
        remedy = f"add one, as on {holder}; {exemption.format('/proc/net/route')}"
        yield obstacle(Impact.DOUBT, "readiness.default-route", f"{node} has no default route", remedy)
    if active_result.forwards and result.forwards is False:
        remedy = f"turn forwarding on there with sysctl; {exemption.format('/proc/sys/net')}"
        yield obstacle(Impact.DOUBT, "readiness.forwarding", f"{holder} forwards packets, but {node} does not", remedy)
