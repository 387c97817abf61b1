"""A service that counts its starts, for tests in which a daemon restarts."""

from __future__ import annotations

from standfast.lab.lab_network import Host

SERVICE = b"""#!/bin/sh
pid=/run/counted.pid
runs() { [ -s $pid ] && kill -0 "$(cat $pid)" 2>/dev/null; }
case $1 in
start)
  runs || sh -c 'echo $$ >> /run/counted.starts; echo $$ > /run/counted.pid; exec sleep 3600' >/dev/null 2>&1 &
  until runs; do sleep 0.02; done ;; # The first monitor follows at once, and must find the pid file.
stop) runs && kill "$(cat $pid)"; rm -f $pid ;;
status) runs || exit 3 ;;
esac
"""
CONFIGURE = "crm configure primitive counted lsb:counted op monitor interval=2s"


def starts(host: Host) -> str:
    """Return the process id of each start of the service, one per line."""
    return host.type("cat /run/counted.starts", check=False)


def is_told_running(host: Host) -> bool:
    return f"Started {host.name}" in host.type("crm_resource -r counted --locate; crm status | grep counted", check=False)
