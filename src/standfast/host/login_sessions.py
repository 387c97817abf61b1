"""Keeps systemd from treating a database server as a login session, which it would kill at a reboot before it is demoted.

The agents of MariaDB and Galera start their server with `runuser -l`.
"""

from __future__ import annotations

import re
from pathlib import Path

PAM_FILE = Path("/etc/pam.d/runuser-l")


def rules_without_session() -> str | None:
    """Return the text of PAM_FILE with `pam_systemd` commented out, or None if the file needs no change. Raises OSError."""
    rules = PAM_FILE.read_text() if PAM_FILE.exists() else ""
    changed = re.sub(r"(?m)^(?=[^#\n]*pam_systemd)", "#", rules)
    return None if changed == rules else changed
