"""I/O for the embedded engine: UDP sockets, reloading corosync.conf, joins and the quorum device.

The decisions are made in engine/.
"""
