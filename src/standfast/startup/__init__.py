"""Starts each daemon, by connecting its decision logic to the runtime.

Owns: the daemons' command lines, and the order in which a process sets itself up.
Does not own: which parts decide in a process (processes/), or their I/O (runtime/).
"""
