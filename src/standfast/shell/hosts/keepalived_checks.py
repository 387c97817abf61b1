"""Checks that the keepalived which an imported configuration depends on will run on this host after a reboot."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

from standfast.base.quoting import quoted
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.keepalived.remainder import IDLE_BLOCK, KEEPALIVED_CHECK_NAME, KEEPALIVED_CONF
from standfast.diagnosis.explain.explanation import Advice
from standfast.diagnosis.findings.finding import Finding
from standfast.shell.hosts.node_services import has_systemd, run_systemctl

_WORK_PATTERN = re.compile(r"^[^#!\n]*\b(?:vrrp_instance|virtual_server|static_(?:ipaddress|routes|rules)|include\w?)\b", re.M)
"""Matches a line that makes keepalived start a child process. An included file is assumed to have one."""


def keepalived_findings(configuration: Configuration, local_node: str, conf_path: str = KEEPALIVED_CONF) -> Iterator[Finding]:
    """Yield a finding for each reason why systemd would not keep keepalived running, if the addresses need it."""
    if configuration.find_resource(KEEPALIVED_CHECK_NAME) is None or not has_systemd():
        return
    state = f"{local_node} can hold no imported address after a reboot"
    need = f"and {KEEPALIVED_CHECK_NAME} bans a host without it"
    if _has_nothing_to_run(conf_path):
        cause = f"systemd does not keep a keepalived that has nothing to run, {need}"
        append = "printf '\\n{}' >> {}".format(IDLE_BLOCK.replace("\n", "\\n"), quoted(conf_path))
        advice = Advice("do this on each host", (append, "systemctl reload-or-restart keepalived"))
        yield Finding("keepalived.idle", state, advice, detail=cause, node=local_node)
    if run_systemctl("is-enabled", "keepalived", is_quiet=True)[1] == "disabled":
        advice = Advice("do this on each host", ("systemctl enable keepalived",))
        yield Finding("keepalived.disabled", state, advice, detail=f"keepalived does not start at boot, {need}", node=local_node)


def _has_nothing_to_run(conf_path: str) -> bool:
    try:
        return not _WORK_PATTERN.search(Path(conf_path).read_text(errors="replace"))
    except OSError:
        return False  # The file is elsewhere, or this user may not read it.
