"""Reports on the witness: whether it is online, what a failure would do without it, and which nodes get its vote."""

from __future__ import annotations

from collections.abc import Iterator

from standfast.base.quoting import quoted
from standfast.base.report import Report, warning
from standfast.diagnosis.engine_facts import EngineFacts
from standfast.diagnosis.explain.english_grammar import english_list
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.fault_reports import faults_of_absent_nodes
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.findings.finding import Finding

LOST_WITNESS_CODE = "quorum.witness-lost"


def witness_status_lines(engine: EngineFacts) -> Iterator[str]:
    """Yield a line about each witness for `crm status`."""
    for witness in engine.witnesses:
        state = "online" if witness.member else f"OFFLINE: {_consequence(engine)}"
        if not witness.member and witness.is_heard:
            state = f"reachable, but does not vote: {_consequence(engine)}"
        if not witness.member and _may_vote_for_others(engine):
            state = f"{'reachable' if witness.is_heard else 'not reachable'}, and does not vote for this node"
        addresses = "".join(f" ({address})" for address, _ in witness.links[:1] if address != witness.name)
        yield f"Witness: {witness.name}{addresses} is {state}"


def lost_witness(facts: Facts) -> Iterator[Finding]:
    for witness in facts.engine.witnesses:
        name = witness.name
        if not witness.member and _may_vote_for_others(facts.engine):
            state = f"the witness {name} does not vote for this node"
            detail = "it answers, and votes for only one side" if witness.is_heard else "it may be voting for the missing nodes"
            advice = Advice("restore the contact with the missing nodes; crm doctor on the witness shows who has its vote")
            yield Finding(LOST_WITNESS_CODE, state, advice, detail=detail, node=name)
        elif not witness.member and witness.is_heard:
            advice = Advice(f"check the network between {name} and each node; crm doctor on the witness shows which it misses")
            state = f"the witness {name} answers this node, but does not vote"
            yield Finding(LOST_WITNESS_CODE, state, advice, detail=_consequence(facts.engine), node=name)
        elif not witness.member:
            advice = Advice(f"start the cluster on {name}; if it is gone for good: crm cluster remove {quoted(name)}")
            yield Finding(
                LOST_WITNESS_CODE, f"the witness {name} is offline", advice, detail=_consequence(facts.engine), node=name
            )


def nodes_without_vote(engine: EngineFacts) -> Iterator[Finding]:
    """Yield a finding for each node that is not in the view of this host, which is the witness."""
    faults = faults_of_absent_nodes(engine)
    for node in (peer for peer in engine.peers if not peer.member and not peer.is_witness):
        name, fault = node.name or node.first_address or str(node.node), faults.get(str(node.node))
        advice = Advice("run crm doctor on a node; if all is well there, check the network to this host")
        state = f"{name} does not get the vote of this witness"
        yield Finding("quorum.witness-apart", state, advice, detail=fault.what if fault else "", node=name)


def describe_own_vote(engine: EngineFacts) -> str:
    """Return a sentence about the nodes for which this host, the witness, votes."""
    names = [peer.name or peer.first_address or str(peer.node) for peer in engine.peers if peer.member and not peer.is_witness]
    return f"this host is the witness of {english_list(names)}, and runs no services"


def stop_warning(engine: EngineFacts) -> Report | None:
    """Return a warning if the stop of a node would end the quorum, because the witness is offline."""
    if not has_no_vote_to_spare(engine) or not engine.quorum.quorate or engine.quorum.votes == 1:
        return None
    name = engine.witnesses[0].name
    what, why = "the other nodes would lose quorum, and stop all services", f"the witness {name} is offline"
    return warning(LOST_WITNESS_CODE, what, why, f"first start it, or run: crm cluster remove {quoted(name)}")


def has_no_vote_to_spare(engine: EngineFacts) -> bool:
    """Return True if the witness is offline, and the loss of any node would now end the quorum."""
    is_lost = any(not witness.member for witness in engine.witnesses)
    return is_lost and engine.quorum.votes <= engine.quorum.votes_needed


def is_witness_with_others(engine: EngineFacts) -> bool:
    """Return True if the witness runs, but this node lacks its vote and misses other nodes."""
    return _may_vote_for_others(engine) and any(witness.is_heard and not witness.member for witness in engine.witnesses)


def _may_vote_for_others(engine: EngineFacts) -> bool:
    """Return True if this node cannot tell a dead witness from one that has chosen the other side of a split."""
    return not engine.quorum.quorate and any(
        not peer.member and not peer.is_witness for peer in engine.peers if peer.node != engine.local
    )


def _consequence(engine: EngineFacts) -> str:
    if not engine.quorum.quorate:
        return "its vote is missing for quorum"
    if not has_no_vote_to_spare(engine):
        return "the cluster can still lose a node"
    return "if a node now fails or is stopped, the cluster loses quorum and stops all services"
