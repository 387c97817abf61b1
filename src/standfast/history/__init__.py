"""The cluster's history: turns events into stored entries, failover durations and readable sentences.

Owns: which events are recorded (history_observer.py), how long a takeover took (history_entries.py),
replication between members (entry_exchange.py), presentation (history_text.py, failover_list.py). Does not own:
storage, clocks, sockets (runtime/).
"""
