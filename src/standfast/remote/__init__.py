"""Pacemaker Remote nodes: hosts without a cluster layer, where a daemon runs agents for the cluster.

The cluster's side begins at remote_nodes.py, the host's side (`standfast remote`) at remote_daemon.py.
Owns: the protocol, the connections that this node holds, the queues of what is done behind them. Does not own: sockets and TLS
(runtime/remote_tls.py), who holds a connection (scheduler/), what is written down (controller/status_records.py).
"""
