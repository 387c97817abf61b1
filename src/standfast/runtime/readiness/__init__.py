"""The readiness tests, which check that this host could run each resource.

Tests that nobody has asked for only read. Agents and servers run only in validation.py and fence_logins.py.
"""
