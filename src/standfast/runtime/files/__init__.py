"""The file worker: the process that keeps the declared files equal, and answers on the channel between nodes.

Owns: disks, inotify, the check and the reload, and connections. Does not own: which version wins (files/), or when it runs
(runtime/manager/file_worker_connection.py).
"""
