"""The cloud worker tells credential errors from cloud outages, and reads paginated lists completely."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from standfast.openstack.openstack_effects import HttpFault
from standfast.runtime.cloud_worker import CloudApiClient

exceptions = pytest.importorskip("keystoneauth1.exceptions")


@pytest.mark.parametrize(
    ("raised", "meant"),
    [("Unauthorized", HttpFault.CREDENTIALS), ("NotFound", HttpFault.CREDENTIALS), ("ServiceUnavailable", HttpFault.UNREACHABLE)],
)
def test_keystone_exceptions_map_to_the_matching_http_fault(
    monkeypatch: pytest.MonkeyPatch, raised: str, meant: HttpFault
) -> None:
    """Keystone answers NotFound (404) for an application credential that was deleted."""

    def refuse(*_: object) -> None:
        raise getattr(exceptions, raised)("Could not find Application Credential")

    monkeypatch.setattr(CloudApiClient, "_adapter", refuse)
    request = {"service": "network", "method": "GET", "path": "/v2.0/ports", "query": (), "timeout_ms": 1000}
    answer = CloudApiClient("lab").call(request)
    assert (answer["status"], answer["fault"]) == (0, meant)


class PagingNeutron:
    """A fake keystoneauth adapter and session that returns lists in pages of two.

    The paging follows get_limit_and_marker in neutron/api/api_common.py.
    """

    auth = None

    def __init__(self, count: int, fails_at: int = -1) -> None:
        self.session, self.timeout, self.fails_at = self, 0.0, fails_at
        self.ports = [{"id": f"p{number}"} for number in range(count)]

    def get_endpoint(self) -> str:
        return "http://neutron:9696"

    def request(self, _url: str, _method: str, *, params: list[tuple[str, str]], **_: object) -> SimpleNamespace:
        at = int(dict(params).get("marker", "p-1")[1:]) + 1
        assert ("network_id", "net") in params, "the filter holds for each page"
        body: dict[str, object] = {"ports": self.ports[at : at + 2]}
        if at + 2 < len(self.ports):
            href = f"http://neutron:9696/v2.0/ports?network_id=net&marker=p{at + 1}"
            body["ports_links"] = [{"rel": "next", "href": href}, {"rel": "previous", "href": ""}]
        status = 503 if at == self.fails_at else 200
        return SimpleNamespace(content=b"{}", json=lambda: body, status_code=status, headers={})


@pytest.mark.parametrize(("count", "fails_at", "status", "found"), [(7, -1, 200, 7), (2, -1, 200, 2), (7, 4, 503, 2)])
def test_paginated_request_returns_all_pages_or_an_error(
    monkeypatch: pytest.MonkeyPatch, count: int, fails_at: int, status: int, found: int
) -> None:
    """A partial list is unsafe, because another server that uses the address may be on the last page."""
    neutron = PagingNeutron(count, fails_at)
    monkeypatch.setattr(CloudApiClient, "_adapter", lambda *_: neutron)
    query = [("network_id", "net")]
    request = {"service": "network", "method": "GET", "path": "/v2.0/ports", "query": query, "timeout_ms": 1000}
    answer = CloudApiClient("lab").call(request)
    assert (answer["status"], len(answer["body"]["ports"])) == (status, found)
