"""Checks this host's health by command, URL or port. The result is a node attribute that decides where failover IPs run.

Owns: the meaning of a check's result. Does not own: processes and connections (runtime/), the placement of an address (a rule
in the CIB, which scheduler/ follows), how often a check runs (the interval of the resource's monitor).
"""
