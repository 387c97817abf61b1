"""Runs the servers of the scripts `postgresql` and `mariadb`, so that no acknowledged write is lost.

Owns: when a server starts, follows, accepts writes and awaits a replica. Does not own: where the primary runs (scheduler/), the
record of the current nodes (controller/), the servers' statements and processes (runtime/databases/).
"""
