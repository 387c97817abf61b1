"""Fuzzes the parsing of HTTP responses from an OpenStack service or a proxy.

The input's first line is `STATUS RETRY-AFTER`, and the rest is the body. The body also serves as instance metadata.
"""

from __future__ import annotations

import contextlib
import json
from types import SimpleNamespace

from standfast.base.byte_reader import Malformed
from standfast.openstack import openstack_effects, neutron_api
from standfast.openstack.openstack_effects import HttpRequest, Service
from standfast.openstack.neutron_api import ERROR_DETAIL_CHARS_MAX, ResponseVerdict, error_text, classify_response
from standfast.openstack.openstack_effects import parse_worker_reply
from standfast.runtime.cloud_worker import CloudApiClient

REQUESTS = tuple(HttpRequest(service, method, "/v2.0/ports") for service in Service for method in ("GET", "PUT", "DELETE"))
CARDS = (("lo", "00:00:00:00:00:00"), ("eth0", "fa:16:3e:7d:f5:fe"))
DICTIONARY = (
    b"NeutronError",
    b"IpAddressAlreadyAllocated",
    b"fixed_ips",
    b"allowed_address_pairs",
    b"revision_number",
    b"binding:profile",
)


class _Response:
    """Stands in for a response of the `requests` library, built from the fuzz input."""

    def __init__(self, data: bytes) -> None:
        line, _, self.content = data.partition(b"\n")
        status, _, retry = line.partition(b" ")
        self.status_code = int(status) if status.isdigit() and len(status) == 3 else 200
        self.headers = {"Retry-After": retry.decode("latin-1"), "Content-Type": "text/html"}

    def json(self) -> object:
        """Parse the body. As in `requests`, errors of the JSON parser propagate."""
        return json.loads(self.content)


def one(data: bytes) -> None:
    response = _Response(data)
    cloud = CloudApiClient("fuzz")
    cloud._adapters["network"] = SimpleNamespace(  # Only keystoneauth is stubbed. The code around it is real.
        session=SimpleNamespace(request=lambda *_, **__: response), get_endpoint=lambda: "http://neutron", auth=None
    )
    cloud._region = object()
    answer = cloud.call({"service": "network", "method": "GET", "path": "/v2.0/ports", "timeout_ms": 1})
    reply = parse_worker_reply(json.loads(json.dumps(answer)))
    for request in REQUESTS:
        assert classify_response(request, reply) in ResponseVerdict
    assert len(error_text(reply)) <= ERROR_DETAIL_CHARS_MAX
    for read in (
        neutron_api.parse_ports,
        neutron_api.parse_subnets,
        neutron_api.parse_servers,
        neutron_api.parse_port_from_write_response,
    ):
        with contextlib.suppress(Malformed):
            read(reply.body)
    with contextlib.suppress(Malformed):
        for port in neutron_api.parse_ports(reply.body):
            assert all(port.has_address_pair_for(address) in (True, False) for address in port.addresses)
            port.allowed_cidrs_containing("10.0.0.1")
            port.updated_address_pairs(less=port.addresses)
    found = openstack_effects.host_identity_from_metadata(CARDS, response.content, response.content)
    assert openstack_effects.parse_nics_attribute(openstack_effects.format_nics_attribute(found.nics)) == found.nics
