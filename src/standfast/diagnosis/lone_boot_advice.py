"""Warns if a host that boots without its peer would serve nothing, or would serve old data."""

from __future__ import annotations

from lxml.etree import _Element as Element

from standfast.base.configuration_reader import LocalTime
from standfast.base.report import Report, warning
from standfast.config.cluster_config import ClusterConfig
from standfast.diagnosis.explain.english_grammar import names_or_count
from standfast.scheduler.cluster_options import option_value
from standfast.scheduler.old_data import resources_without_choice
from standfast.scheduler.stakes import find_stake

LONE_BOOT_CODE = "quorum.lone-boot"
OLD_DATA_CODE = "quorum.old-data"
_SERVE_COMMAND = "crm configure property lone-boot=serve"


def lone_boot_warning(config: ClusterConfig, root: Element) -> Report | None:
    """Return the warning for a corosync.conf and the configuration `root`, or None if there is nothing to say."""
    return _warning_for_pair(config, root) or _old_data_warning(config, root)


def _old_data_warning(config: ClusterConfig, root: Element) -> Report | None:
    """Return a warning if a host could serve old data, as in Pacemaker, only because nobody has set `old-data`."""
    voters = len(config.nodelist) + (config.quorum.device is not None)
    waits_for_quorum = voters > 2 and option_value(root, "no-quorum-policy") != "ignore"
    # If every voter may run a service, each majority has a host that has missed nothing.
    exposed = [
        each.id
        for each in resources_without_choice(root, LocalTime(0))
        if len(each.nodes) > 1 and (each.has_primary or (waits_for_quorum and len(each.nodes) < voters))
    ]
    if not exposed:
        return None
    what = f"a host that has missed data could take over {names_or_count(exposed, 'resources')}"
    why = "as in Pacemaker, it does not wait for the host that served last (old-data=start says that you want this)"
    return warning(OLD_DATA_CODE, what, why, "crm configure rsc_defaults old-data=wait")


def _warning_for_pair(config: ClusterConfig, root: Element) -> Report | None:
    quorum = config.quorum
    is_pair = len(config.nodelist) == 2 and quorum.two_node and quorum.device is None
    if not is_pair or config.own.engine != "embedded" or option_value(root, "no-quorum-policy") == "ignore":
        return None
    if quorum.wait_for_all and option_value(root, "lone-boot") != "serve":
        what = "a host that boots while its peer is away would serve nothing"
        return warning(LONE_BOOT_CODE, what, "two_node makes it wait for its peer", _SERVE_COMMAND)
    if not quorum.wait_for_all and find_stake(root) is not None:
        what = "a host that boots without hearing its peer would start every service"
        why = "wait_for_all is 0: its data may be old, and it may fence a running peer"
        return warning(LONE_BOOT_CODE, what, why, f"{_SERVE_COMMAND}; crm corosync set quorum.wait_for_all")
    return None
