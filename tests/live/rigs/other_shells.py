"""Prepares a host so that Debian's crmsh and pcs use Standfast's commands."""

from __future__ import annotations

import sys
from pathlib import Path

COMMANDS = Path(sys.executable).parent
PLACES = f"""
for file in {COMMANDS}/* {COMMANDS.parent}/client/*; do
  name=$(basename "$file")
  case $name in crm|python*) continue ;; pacemaker-*) target=/usr/lib/pacemaker/$name ;; *) target=/usr/sbin/$name ;; esac
  [ ! -e "$target" ] || mount --bind "$file" "$target"
done
printf '172.16.0.10 test-node-1\\n172.16.0.20 test-node-2\\n' > /run/hosts && mount --bind /run/hosts /etc/hosts
"""
"""A script that mounts our commands over the installed originals, because crmsh and pcs call some by their full path.

It also lists the nodes in /etc/hosts, because crmsh skips nodes that it cannot ping by name.
"""
