"""The cluster's history: turns cluster events into stored entries, log lines, failover durations and readable sentences.

Owns: which events are recorded (history_observer.py) and logged (log_lines.py, log_causes.py), how long a takeover took
(history_entries.py), what is kept (repeats.py, retention.py), replication between members (entry_exchange.py), the outages in
the entries of all members (node_presence.py, tenure*.py, outage_record.py), presentation (history_text.py, folded_events.py,
failover_list.py). Does not own: storage, clocks, sockets (runtime/).
"""
