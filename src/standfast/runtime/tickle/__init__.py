"""Ends the TCP connections that clients had to a failover IP's previous holder, with tickle ACKs.

The holder lists its connections (open_connections.py) and shares them (sharing/connection_exchange.py). The next
holder sends each client a segment that makes the client repeat its last acknowledgement (tickle_packets.py, tickle_sender.py).
The new holder's kernel does not know the connection, and answers with a reset. client_tickler.py ties these steps to the manager.
"""
