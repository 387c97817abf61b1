"""A pure function: CIB with status, and the time -> scores, reasons, transition graph. Decides as Pacemaker does.

Owns: every decision on placement and actions. The phases (plan.py) work on memory.py in this order: unpack/, constraints.py,
placement/, actions/, fencing.py, apply_orderings.py, build_graph.py. unchanged.py finds the resources that a run can skip.
Does not own: carrying any of it out.

    plan.schedule(cib, now_s)                decide; the <cib> element is not changed
    plan.situation(cib, now_s)               what status commands show, without deciding
    cib_follower.Follower                    a document kept current by changes, and its plan after each
    simulate.simulate(cib, request, now_s)   inject events, decide, and carry the plan out on a copy

Bundles, remote and guest nodes are planned as well. `schedule(..., connects=False)` leaves them alone, as long as an older
release is in the cluster that could not carry out its part. No plan depends on the fencing topology. Where a plan
differs from Pacemaker's on purpose: docs/adr/0012.
"""
