"""Prepares the start of a Redis or Galera server whose resource has a replication key.

Each host does this for itself before every start. So a new host, a reinstalled one, and one that was away while the key was
changed all get the cluster's password and TLS files without a command.
"""

from __future__ import annotations

import subprocess
import sys
import time
from collections.abc import Callable, Mapping

from standfast.host.secret_files import SecretMissing

FAILED = 1
SECRET_WAIT_S = 10.0
"""How long a host that has just joined waits for the secrets."""
POLL_INTERVAL_S = 0.25


def prepare_server(environment: Mapping[str, str], prepare: Callable[[], str]) -> bool:
    """Call `prepare`, which returns why it has done nothing, or "". On a failure, print the exit reason and return False."""
    until_s = time.monotonic() + SECRET_WAIT_S
    while True:
        try:
            reason = prepare()
        except SecretMissing as missing:
            if time.monotonic() < until_s:
                time.sleep(POLL_INTERVAL_S)
                continue
            reason = str(missing)
        except (OSError, LookupError, subprocess.SubprocessError) as fault:
            reason = f"the server's settings cannot be written: {fault}"
        if reason:
            sys.stderr.write(f"{environment.get('OCF_EXIT_REASON_PREFIX', '')}{reason}\n")
        return not reason
