"""Refuses a change that puts data at risk. Commits, declarations and scripts all pass here, also those of the web page and pcs.

exposed_logins.py and crm_language/data_risks.py have the rules. This module tells them what only this host knows.
"""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import subprocess
from collections.abc import Collection, Mapping
from types import MappingProxyType
from typing import Any

from standfast.base.releases import NEWEST_PROTOCOL_LEVEL
from standfast.base.report import Refused, error
from standfast.cib.apply_change import apply
from standfast.cib.change_format import Change, Origin, check_change_limits, operation_from_json
from standfast.cib.cib_document import Cib
from standfast.client.shadow_cibs import CibAccess
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.data_risks import Surroundings, data_risks
from standfast.host.fitting_fencing import fitting_fencing
from standfast.shell.editing.exposed_logins import exposed_logins
from standfast.shell.levels.corosync import read_cluster_config

PRINT_DEFAULTS_TIMEOUT_S = 10.0
SENTINEL_FILES = ("/etc/redis/sentinel.conf", "/etc/redis-sentinel.conf", "/etc/valkey/sentinel.conf")
_CLUSTER_OPTION_PATTERN = re.compile(r"--(loose[-_])?(wsrep[-_]cluster[-_]address|group[-_]replication[-_]group[-_]name)=\S")


def refuse_data_risks(
    before: Configuration, after: Configuration, scripts_by_id: Mapping[str, Collection[str]] = MappingProxyType({})
) -> None:
    """Raise Refused if `after` adds a resource whose data the cluster could not protect, or exposes a login.

    `scripts_by_id` names, for each object that a script has made, that script and those that it includes.
    """
    surroundings = Surroundings(_voter_count, fitting_fencing, _replicates_itself)
    if risks := [*data_risks(before, after, scripts_by_id, surroundings), *exposed_logins(before, after)]:
        raise Refused(*risks, error("crm.not-committed", "nothing was changed"))


class GatedCib:
    """Passes requests on to `cluster`, but refuses a change of the XML that `refuse_data_risks` would refuse."""

    def __init__(self, cluster: CibAccess) -> None:
        self._cluster = cluster

    def call(self, verb: str, **arguments: Any) -> dict[str, Any]:
        if verb == "cib.apply" and (change := self._before_and_after(arguments)):
            refuse_data_risks(*change)
        return self._cluster.call(verb, **arguments)

    def _before_and_after(self, request: Mapping[str, Any]) -> tuple[Configuration, Configuration] | None:
        """Try the request on a copy. Return None if that fails, because the cluster then gives its own reason."""
        with contextlib.suppress(Refused):
            operations = tuple(operation_from_json(each, force=bool(request.get("force"))) for each in request["operations"])
            change = Change(operations, Origin("", "", "", 0, NEWEST_PROTOCOL_LEVEL))
            check_change_limits(change)
            cib = Cib.parse(self._cluster.call("cib.query")["xml"].encode(), "the CIB")
            before = Configuration(cib.root)
            apply(cib, change)
            return before, Configuration(cib.root)
        return None


def _voter_count() -> int:
    """Return the number of nodes in this host's corosync.conf, plus one for a quorum device or etcd, or 0 without it."""
    try:
        config = read_cluster_config()
    except (OSError, Refused):
        return 0
    return len(config.nodelist) + (config.quorum.device is not None or config.own.engine == "etcd")


def _replicates_itself(kind: str) -> bool:
    """Return True if this host's server belongs to a Galera cluster or a replication group, or is watched by Sentinel."""
    if kind == "redis":
        return any(map(os.path.exists, SENTINEL_FILES))
    servers = (shutil.which(name, path="/usr/sbin:/usr/libexec:/usr/local/sbin:/usr/bin") for name in ("mariadbd", "mysqld"))
    if kind != "mariadb" or (server := next(filter(None, servers), None)) is None:
        return False
    try:
        options = subprocess.check_output([server, "--print-defaults"], text=True, timeout=PRINT_DEFAULTS_TIMEOUT_S)
    except (OSError, ValueError, subprocess.SubprocessError):
        return False
    return _CLUSTER_OPTION_PATTERN.search(options) is not None
