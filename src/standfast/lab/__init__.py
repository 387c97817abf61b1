"""Hosts, a switch and a client in network namespaces of this machine, for `demo`, `play`, `bench` and the live tests.

Owns those namespaces. Each dies with the process that made it, and traffic never leaves them. No daemon imports this folder.
"""
