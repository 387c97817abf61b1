"""Stands in for the application. It answers the lab's probe while this host runs every resource named in the arguments."""

import contextlib
import os
import socket
import sys


def has_address():
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as trial:
        try:
            trial.bind(("172.16.0.100", 0))
        except OSError:
            return False
    return True


def is_running(need):
    return has_address() if need == "address" else os.path.exists(f"/run/stand-ins/{need}")


with contextlib.suppress(OSError):  # On a busy machine, a delay here would look like an outage.
    os.sched_setscheduler(0, os.SCHED_RR, os.sched_param(3))
server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
server.bind(("0.0.0.0", 7777))
while True:
    request, client = server.recvfrom(2048)
    if all(map(is_running, sys.argv[1:])) and not is_running("no-disk"):
        server.sendto(request + socket.gethostname().encode(), client)
