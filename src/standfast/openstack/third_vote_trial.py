"""Tries, on ports of its own, each call that the third vote needs. It is a generator of request batches."""

from __future__ import annotations

from standfast.base.byte_reader import Malformed
from standfast.base.report import Refused, Report, error
from standfast.openstack import cloud_reports, neutron_api
from standfast.openstack.neutron_api import Port, ResponseVerdict, classify_response, error_text
from standfast.openstack.openstack_effects import HttpReply, HttpRequest, RequestBatchGenerator
from standfast.openstack.third_vote_note import note_port_mac

QUOTA_REMEDY = "openstack port list shows ports that nobody needs; or have the quota raised: openstack quota set --ports"
_POLICY_RULES = {"POST": "create_port:mac_address", "PUT": "update_port", "DELETE": "delete_port", "GET": "get_port"}


def try_third_vote(network: str, mac: str) -> RequestBatchGenerator[None]:
    """Raise Refused unless a lock with this unused `mac` would work. The caller then runs `delete_vote_ports` in any case."""
    lock = neutron_api.create_lock_port_request(network, mac, "trial", "")
    first = yield from _create(lock)
    (reply,) = yield (lock,)
    verdict = classify_response(lock, reply)
    if verdict is ResponseVerdict.DONE:
        why = "it has created two ports with one MAC, so both nodes could win"
        raise Refused(error("openstack.no-lock", "this Neutron cannot be a third vote", why, "crm cluster invite --witness"))
    if verdict is not ResponseVerdict.TAKEN:
        raise Refused(_refusal(lock, reply))
    note = yield from _create(neutron_api.create_note_port_request(network, note_port_mac(mac)))
    yield from _call(neutron_api.describe_port_request(first.id, "trial"))
    yield from _call(neutron_api.find_port_request(network, mac))
    for port in (first, note):
        yield from _call(neutron_api.delete_port_request(port))


def delete_vote_ports(network: str, lock_address: str) -> RequestBatchGenerator[None]:
    """Delete the lock with this address and its note port, if they exist. Raise Refused if one may be left."""
    for address in (lock_address, note_port_mac(lock_address)):
        reply = yield from _call(neutron_api.find_port_request(network, address))
        try:
            ports = neutron_api.parse_ports(reply.body)
        except Malformed as bad:
            raise Refused(error("openstack.refused", "Neutron's answer is invalid", str(bad))) from None
        for port in ports:
            if port.owner in (neutron_api.LOCK_DEVICE_OWNER, neutron_api.NOTE_DEVICE_OWNER):
                yield from _call(neutron_api.delete_port_request(port))


def _create(request: HttpRequest) -> RequestBatchGenerator[Port]:
    reply = yield from _call(request)
    try:
        return neutron_api.parse_port_from_write_response(reply.body)
    except Malformed as bad:
        raise Refused(error("openstack.refused", "Neutron's answer is invalid", str(bad))) from None


def _call(request: HttpRequest) -> RequestBatchGenerator[HttpReply]:
    (reply,) = yield (request,)
    verdict = classify_response(request, reply)
    if verdict is not ResponseVerdict.DONE and (request.method, verdict) != ("DELETE", ResponseVerdict.GONE):
        raise Refused(_refusal(request, reply))
    return reply


def _refusal(request: HttpRequest, reply: HttpReply) -> Report:
    what, detail = "Neutron cannot provide the third vote", error_text(reply)
    match classify_response(request, reply):
        case ResponseVerdict.QUOTA:
            return error(
                "openstack.quota", what, f"it needs two ports, and the project's quota lacks them ({detail})", QUOTA_REMEDY
            )
        case ResponseVerdict.FORBIDDEN:
            denied = cloud_reports.permission_denied_error(what, _POLICY_RULES[request.method], detail)
            return denied._replace(remedy=f"name any network of your own project with --network ID; or {denied.remedy}")
    return error("openstack.refused", what, f"{request}: {detail}", "crm openstack doctor")
