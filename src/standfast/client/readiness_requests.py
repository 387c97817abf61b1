"""Asks the nodes for readiness tests, and lets them take turns on the fence devices.

All nodes first validate their resources. From that request until the last one is withdrawn, they postpone the monitors of
their fence devices, and a node answers only after its running monitors have ended. So when all nodes have answered, no session
is open, and one node after the other is asked to log in.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Callable, Collection, Sequence
from typing import Any

import msgspec
from lxml import etree

from standfast.base.fencing_configuration import FencingConfiguration
from standfast.base.node_attributes import READINESS_ATTRIBUTE, READINESS_REQUEST_ATTRIBUTE
from standfast.base.report import Refused
from standfast.compat.xml_text import build_attribute_update_xml, transient_attribute_location
from standfast.diagnosis.explain.explain_resource import SchedulerInput, run_scheduler
from standfast.diagnosis.readiness_plan import ResourceUnderTest, fence_targets, resources_to_test
from standfast.diagnosis.readiness_report import (
    DataQuery,
    ReadinessReport,
    ReadinessRequest,
    RequestedStep,
    attribute_of_online_nodes,
    decode_report,
    decode_request,
)
from standfast.fencing.fencing_devices import action_timeout_ms

ANSWER_TIMEOUT_S = 40
"""How long to wait for a node's answer, on top of the timeouts of the programs that it runs."""
POLL_INTERVAL_S = 0.25


class ReadinessRequester:
    """Requests readiness tests through `call`, which sends a request to the local manager. Its methods raise Refused."""

    def __init__(self, call: Callable[..., dict[str, Any]]) -> None:
        self._call = call
        self.reports: dict[str, ReadinessReport] = {}

    def read(
        self, nodes: Collection[str], limit_s: int = ANSWER_TIMEOUT_S, unit: str = "", data: DataQuery | None = None
    ) -> list[str]:
        """Make the nodes repeat the tests that only read. Return those of `nodes` that did not answer in time."""
        self._wait_for_other_commands(limit_s)
        return self._ask(ReadinessRequest(_new_token(), limit_s=limit_s, unit=unit, data=data), nodes)

    def validate(self, *, only_opted_in_devices: bool = False) -> list[str]:
        """Make all members validate their resources and log in to the fence devices. Return those that did not answer."""
        now_s = int(time.time())
        context = run_scheduler(SchedulerInput(self._cib(), now_s, utc_offset_s=time.localtime(now_s).tm_gmtoff))
        cluster = context.cluster
        online = [node.name for node in cluster.nodes if node.online]
        members = [node for node in cluster.nodes if node.online and node.kind == "member"]
        tested = {node.name: [each for each in resources_to_test(cluster, node) if each.is_managed] for node in members}
        everything = [each for resources in tested.values() for each in resources]
        chosen: tuple[str, ...] = ()
        if only_opted_in_devices:
            chosen = tuple({each.id: None for each in everything if each.opts_in and each.agent[0] == "stonith"})
            if not chosen:
                return []
        limit_s = ANSWER_TIMEOUT_S + int(max((each.timeout_s for each in everything), default=0)) + len(everything)
        self._wait_for_other_commands(limit_s)
        try:
            silent = self._ask(ReadinessRequest(_new_token(), RequestedStep.VALIDATE, limit_s, resources=chosen), tested)
            for node, resources in tested.items():
                if silent:
                    break  # Another node may have a session open.
                if login_s := sum(_login_time_s(each, context.plan.fencing, node, online) for each in resources):
                    turn = ReadinessRequest(_new_token(), RequestedStep.LOG_IN, ANSWER_TIMEOUT_S + login_s, node, chosen)
                    silent = self._ask(turn, [node])
            return silent
        finally:
            with contextlib.suppress(Refused):
                self._publish("")

    def _wait_for_other_commands(self, limit_s: int) -> None:
        """Wait while another command lets the nodes take turns. The wait is limited, because that command may have died."""
        until_s = time.monotonic() + limit_s
        while time.monotonic() < until_s and are_nodes_taking_turns(self._cib()):
            time.sleep(POLL_INTERVAL_S)

    def _ask(self, request: ReadinessRequest, nodes: Collection[str]) -> list[str]:
        value = msgspec.json.encode(request).decode()
        self._publish(value)
        until_s = time.monotonic() + request.limit_s
        while True:
            time.sleep(POLL_INTERVAL_S)
            texts = attribute_of_online_nodes(self._cib(), READINESS_ATTRIBUTE)
            self.reports = {name: report for name, text in texts.items() if (report := decode_report(text))}
            silent = [name for name in nodes if name not in self.reports or value not in self.reports[name].answered]
            if not silent or time.monotonic() > until_s:
                return silent

    def _publish(self, value: str) -> None:
        local = self._call("node.local")
        xml = build_attribute_update_xml(
            transient_attribute_location(local["name"], local["node"]), READINESS_REQUEST_ATTRIBUTE, value
        )
        self._call("cib.apply", operations=[{"kind": "modify", "scope": "status", "xml": xml, "allow_create": True}])

    def _cib(self) -> etree._Element:
        parser = etree.XMLParser(resolve_entities=False, no_network=True, huge_tree=True)
        return etree.fromstring(self._call("cib.query")["xml"].encode(), parser)


def are_nodes_taking_turns(root: etree._Element) -> bool:
    """Return True if a command has asked for validations or log-ins, and has not withdrawn that yet."""
    requests = map(decode_request, attribute_of_online_nodes(root, READINESS_REQUEST_ATTRIBUTE).values())
    return any(each.step is not RequestedStep.READ for each in requests)


def _login_time_s(device: ResourceUnderTest, fencing: FencingConfiguration, node: str, online: Sequence[str]) -> int:
    """Return how long `node` may need to test the device, or 0 if it is no fence device that the node would use."""
    if device.agent[0] != "stonith" or not device.is_enabled:
        return 0
    targets = fence_targets(fencing, device.id, node, online)
    question_ms = max(
        action_timeout_ms(tuple(device.parameters.items()), each, fencing.timeout_ms) for each in ("list", "status")
    )
    return int(device.timeout_s + len(targets) * question_ms / 1000) if targets else 0


def _new_token() -> str:
    return os.urandom(4).hex()
