"""Finds the nodes that do not reach the clients of a failover IP, because a link is down (agents/ip/reach.py)."""

from __future__ import annotations

from standfast.base.dark_links import DARK_LINKS_ATTRIBUTE, DarkLink, LinkFault, parse_dark_links
from standfast.base.quoting import quoted
from standfast.compat.status_text_resources import all_primitives, nodes_with_suspended_ip
from standfast.diagnosis.explain.english_grammar import english_list, names_or_count
from standfast.diagnosis.explain.explanation import NEEDS_PHYSICAL_ACCESS_NOTE, Advice
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding, Impact


def dark_links(facts: Facts) -> list[Finding]:
    """Return a finding for each dark link, the outages first. A suspended address has a finding of its own."""
    found = []
    offline = [node.name for node in facts.situation.nodes if not node.online]
    for node in facts.situation.nodes:
        for link in parse_dark_links(dict(node.attributes).get(DARK_LINKS_ATTRIBUTE, "") if node.online else ""):
            wanted = set(link.resources)
            addresses = [leaf for leaf in all_primitives(facts.situation.resources) if leaf.id in wanted]
            here = [leaf.id for leaf in addresses if node.name in leaf.nodes]
            if not addresses or (here and node.name in nodes_with_suspended_ip(here[0], facts.situation)):
                continue
            cause, advice = link.state, _advice(link, node.name)
            if offline and link.fault is LinkFault.NO_CARRIER:  # A direct cable goes dark with the host at its other end.
                cause += f" while {english_list(offline)} {'is' if len(offline) == 1 else 'are'} offline"
            if here:
                state = f"no client reaches {names_or_count(here, 'addresses')} on {node.name}"
                detail = "no other node would do better, so everything stays, and serves as soon as the link is back"
                found.append(Finding("address.dark-link", state, advice, cause, detail, node=node.name, impact=Impact.OUTAGE))
            else:
                state = f"{node.name} could not serve {names_or_count([leaf.id for leaf in addresses], 'addresses')}"
                found.append(Finding("node.dark-link", state, advice, cause, node=node.name))
    return sorted(found, key=lambda finding: finding.impact)


def advice_for_isolation(facts: Facts) -> Advice:
    """Return the advice for this host while it is cut off. Only a lost carrier points to a cable."""
    here = facts.status["local_node"]
    own = (dict(node.attributes).get(DARK_LINKS_ATTRIBUTE, "") for node in facts.situation.nodes if node.name == here)
    if links := parse_dark_links(next(own, "")):
        return _advice(links[0], here)
    return Advice("repair this host's network; ip -brief address shows the state of its interfaces")


def _advice(link: DarkLink, node: str) -> Advice:
    interface = link.interface
    match link.fault:
        case LinkFault.NO_CARRIER:
            return Advice(f"check the cable and the switch port of {interface} on {node}", no_command=NEEDS_PHYSICAL_ACCESS_NOTE)
        case LinkFault.SILENT:
            what = f"make the switch port of {interface} on {node} an edge port (PortFast), and check its VLAN"
            return Advice(what, no_command=NEEDS_PHYSICAL_ACCESS_NOTE)
        case LinkFault.DOWN:
            return Advice(f"on {node}, run: ip link set {quoted(interface)} up")
        case LinkFault.GONE:
            return Advice(f"create {interface} on {node}. If a resource makes it, run: crm resource refresh")
        case LinkFault.NO_ROUTE:
            return Advice(f"give {interface} on {node} its own address again")
