"""On a remote node, the tools' changes of transient attributes must go to attrd, which would overwrite a change of the CIB."""

from __future__ import annotations

import shlex
from typing import Any

import pytest
from lxml import etree

from standfast.remote.command_requests import serve_api_request
from standfast.remote.tool_sessions import ATTRIBUTES, _translate_attrd_request
from tests.unit.tools.tool_rig import run


@pytest.mark.parametrize(
    "command",
    [
        "attrd_updater -n new -U 1",
        "attrd_updater -n pingd -U 1",
        "attrd_updater -n pingd -U 1 -N node2",
        "attrd_updater -n pingd -D",
        "crm_attribute -l reboot -n pingd -v 1",
        "crm_attribute -t status -N node1 -n new -v 1",
        "crm_attribute -l reboot -n pingd -D",
        "crm_attribute --promotion=vip -v 10",
        "crm_master -r vip -l reboot -v 10",
        "crm_standby -l reboot -v on",
    ],
)
def test_change_of_a_transient_attribute_is_sent_to_attrd(cluster: Any, command: str, capsys: pytest.CaptureFixture[str]) -> None:
    servers, apply = [], cluster.answers["cib.apply"]

    def route_and_apply(request: dict[str, Any]) -> dict[str, Any]:
        forwarding = serve_api_request(request, lambda _cib: {})
        next(forwarding)
        reply = b'<cib-reply cib_rc="0"><cib_calldata>%s</cib_calldata></cib-reply>' % cluster.cib.xml()
        servers.append(forwarding.send(etree.fromstring(reply)).server)
        return apply(request)

    cluster.answers["cib.apply"] = route_and_apply
    printed = run(shlex.split(command), capsys)
    assert set(servers) == {ATTRIBUTES}, printed


def test_dampening_delay_reaches_the_manager_through_attrd() -> None:
    request = {"verb": "attribute.update", "node": "far", "name": "pingd", "value": "0", "delay_ms": 5000}
    translated = _translate_attrd_request("far", next(serve_api_request(request, lambda _cib: {})).message)
    assert translated.request["words"] == ["attrd_updater", "-n", "pingd", "-N", "far", "-U", "0", "-d", "5000ms"]
