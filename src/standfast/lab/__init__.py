"""Hosts, a switch and a client in network namespaces of this machine, for `demo`, `play`, `bench` and the live tests.

Each namespace dies with the process that made it, and traffic never leaves the namespaces. The daemons never import this folder.
"""
