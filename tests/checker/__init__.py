"""Judges a cluster by what its users can see. It imports nothing from Standfast, so it judges Pacemaker by the same rules.

A rig records a trace (trace.py). facts.py derives who ran what and who could hear whom. rules.py says what must hold,
excuses.py lists the limits that the manual admits, and verdict.py subtracts the second from the first.
"""
