"""Assembles the decision logic of each daemon from its parts, with one module per process.

Owns: which parts a process has, and which part receives an event.
Does not own: the decisions of those parts, their I/O (runtime/), or how the process starts (startup/).
"""
