"""Standfast keeps services, above all a failover IP, running on one of several hosts as long as any of them is alive.

README.md lists the packages, and architecture.md has their rules. Every event takes the same path: the runtime passes it
to the packages that do no I/O, those return effects (descriptions of the I/O to do), and the runtime performs the effects.
"""

from standfast.version import VERSION

__version__ = VERSION
