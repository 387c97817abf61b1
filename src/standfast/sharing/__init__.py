"""The parts of the manager that share secrets and open TCP connections with the other nodes, outside the CIB.

Owns: who sends what and when, and how long agents wait for a secret. Does not own: the secret files (host/), or listing and
ending connections (runtime/tickle/).
"""
