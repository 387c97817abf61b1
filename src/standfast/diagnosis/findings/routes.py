"""Finds the failover IPs that a provider does not route to their holder, and the nodes that cannot tell the provider."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from standfast.base.quoting import quoted
from standfast.base.routed_by import API_TOKEN_PARAMETER, DriverName, parse_routed_by
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding, Impact
from standfast.diagnosis.findings.under_way import has_just_started

if TYPE_CHECKING:
    from standfast.base.status_reply import RouteJson, StatusReply

CALLS_FAIL_ADVICE = "check the credentials, and that the node reaches the API; the cluster keeps trying"
_WAIT_FOR_ROUTE_ADVICE = Advice("wait a moment: the holder is taking the route")


def misrouted_addresses(status: StatusReply) -> list[RouteJson]:
    """Return the addresses that run, but that clients do not reach on their holder."""
    return [route for route in status.get("routes", ()) if route["state"] == "elsewhere"]


def route_outages(facts: Facts) -> Iterator[Finding]:
    for route in misrouted_addresses(facts.status):
        resource, holder = route["resource"], route["holder"]
        state = f"clients do not reach {resource} on {holder}"
        advice = _advice(facts, route)
        outage = Finding("route.elsewhere", state, advice, route["text"], resource=resource, impact=Impact.OUTAGE)
        # The route is the last step of every move. It must not hide the fault that has caused the move.
        is_moving = advice == _WAIT_FOR_ROUTE_ADVICE and has_just_started(facts, resource, holder)
        yield outage._replace(under_way=f"{route['provider']} is moving {resource} to {holder}") if is_moving else outage


def _advice(facts: Facts, route: RouteJson) -> Advice:
    if route["holder"] in route["faults"]:
        return Advice(f"{_calls_fail_advice(route)} ({route['faults'][route['holder']]})")
    if advice := _advice_against_displacement(facts, route):
        return advice
    if not route["is_managed"]:
        return Advice("the cluster leaves the route alone until the address is managed again")
    if absent := [node.name for node in facts.situation.nodes if node.kind == "member" and not node.online]:
        # A holder does not take the route back from a peer that may be serving (clouds/route_reconciler.py).
        restart = f"crm resource restart {quoted(route['resource'])}"
        return Advice(f"{absent[0]} may be serving it; if you know that it is not, run: {restart}")
    if parse_routed_by(route["routed_by"]).driver is DriverName.SCRIPT and _served_beside(facts, route):
        return Advice("wait a moment; if the provider gives a server only one address, keep the two on different nodes")
    if parse_routed_by(route["routed_by"]).may_move_blocks and (rivals := _held_elsewhere(facts, route)):
        both = f"{route['resource']} and {rivals[0]['resource']}"
        return Advice(f"wait a moment; if the provider moves {both} as one, put them into one group")
    return _WAIT_FOR_ROUTE_ADVICE


def _calls_fail_advice(route: RouteJson) -> str:
    if not parse_routed_by(route["routed_by"]).needs_token:
        return CALLS_FAIL_ADVICE
    return (
        f"{CALLS_FAIL_ADVICE}; to replace the token, run: cibsecret set {quoted(route['resource'])} {quoted(API_TOKEN_PARAMETER)}"
    )


def _served_beside(facts: Facts, route: RouteJson) -> list[RouteJson]:
    """Return the addresses that the same driver has routed to the holder of `route`."""
    served = (each for each in facts.status.get("routes", ()) if each["state"] == "at-holder")
    return [each for each in served if (each["holder"], each["routed_by"]) == (route["holder"], route["routed_by"])]


def _held_elsewhere(facts: Facts, route: RouteJson) -> list[RouteJson]:
    """Return the addresses with the same driver as `route` that other nodes hold."""
    apart = (each for each in facts.status.get("routes", ()) if each["holder"] not in ("", route["holder"]))
    return [each for each in apart if each["routed_by"] == route["routed_by"]]


def _moved_together_with(facts: Facts, route: RouteJson) -> list[RouteJson]:
    """Return the addresses that other nodes hold, although the provider can route them only together with `route`."""
    network_of = parse_routed_by(route["routed_by"]).routed_network
    return [each for each in _held_elsewhere(facts, route) if network_of(each["ip"]) == network_of(route["ip"])]


def _advice_against_displacement(facts: Facts, route: RouteJson) -> Advice | None:
    resource = route["resource"]
    if parse_routed_by(route["routed_by"]).has_one_address_per_host and (rivals := _served_beside(facts, route)):
        why = f"a node has room for one Elastic IP, and {rivals[0]['resource']} is there"
        return Advice(f"{why}; associate each with a secondary address, and move those with routed_by=aws")
    if rivals := _moved_together_with(facts, route):
        return Advice(f"{route['provider']} moves {resource} and {rivals[0]['resource']} as one: put them into one group")
    return None


def route_faults(facts: Facts) -> Iterator[Finding]:
    for route in facts.status.get("routes", ()):
        resource, provider = route["resource"], route["provider"]
        routed_by = parse_routed_by(route["routed_by"])
        for node, fault in route["faults"].items():
            if routed_by.probe_port:
                state = f"{provider} cannot reach the probe port of {resource} on {node}"
                yield Finding("route.calls-fail", state, Advice(fault), resource=resource, node=node)
            else:
                state = f"the calls of {node} to {provider} for {resource} fail"
                advice = Advice(_calls_fail_advice(route))
                yield Finding("route.calls-fail", state, advice, detail=fault, resource=resource, node=node)
        for node in route["stray_ports"]:
            state = f"the probe port of {resource} is open on {node}, which does not hold the address"
            advice = Advice(f"end the program that listens there: ss -ltnp sport {routed_by.probe_port}")
            for other in facts.status.get("routes", ()):
                if (other["holder"], other["routed_by"]) == (node, route["routed_by"]):
                    advice = Advice(f"{other['resource']} uses the same port: give it another, or put both into one group")
            yield Finding("route.stray-port", state, advice, detail="it draws clients away", resource=resource, node=node)
        if route["state"] == "stopped" and route["target"] and route["is_managed"] and routed_by.is_released_when_stopped:
            state = f"{resource} is stopped, but {route['text']}"
            advice = Advice("if this lasts, unassign it in EC2, or keep the image from adding it (docs/clouds.md)")
            detail = "the image's network tool may add the address there again"
            yield Finding("route.left-assigned", state, advice, detail=detail, resource=resource)
        if route["state"] == "unknown" and route["holder"] not in route["faults"]:
            yield Finding("route.unknown", route["text"], Advice("wait a moment: the holder is asking"), resource=resource)
