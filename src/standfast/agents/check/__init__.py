"""A check of this host: a command, a URL or a port. Its verdict is a node attribute, by which addresses choose their place.

Owns: what an answer means. Does not own: processes and connections (runtime/), where an address goes (a rule of the CIB, which
scheduler/ follows), how often is asked (the interval of the resource's monitor).
"""
