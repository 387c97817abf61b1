"""Pacemaker Remote nodes: hosts without a cluster layer, where `pacemaker-remoted` runs agents for the cluster.

Owns: the protocol, the connections that this node holds, the queues of what is done behind them. Does not own: sockets and TLS
(runtime/remote_tls.py), who holds a connection (scheduler/), what is written down (controller/status_records.py).

    remote_session.py    bytes <-> XML; XML <-> what it means: calls of Pacemaker's executor and their answers
                         one connection, from the registration to its end
    remote_nodes.py      what is done behind one connection
                         all connections of this node, and the resource `ocf:pacemaker:remote` that each belongs to
"""
