"""A test network of hosts, a switch and a client in network namespaces, for `demo`, `play`, `bench` and the live tests.

Owns: those namespaces. They disappear with the process that created them, and traffic never leaves them. No
daemon imports this package.
"""
