"""Judges a cluster by what its users can see. It imports nothing from Standfast, so it judges Pacemaker by the same rules.

A rig records a trace (trace.py). facts.py derives who ran what and who could hear whom. rules.py says what must hold,
with the times of deadlines.py and the reasons for a stop of causes.py. excuses.py lists the limits that the manual admits,
and verdict.py subtracts them from what the rules have found. limits.md specifies each excuse and each cause, and the histories
in fences/ hold the code to that.
"""
