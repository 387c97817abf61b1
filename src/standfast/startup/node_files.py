"""Decides whether the state on this host still belongs to its cluster. Both the engine and the manager ask."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from standfast.base.report import Report, warning
from standfast.client import local_files
from standfast.host.secret_ledger import SecretLedger
from standfast.runtime.cluster_stamp import ClusterIdentityFile
from standfast.runtime.journal_file import JOURNAL_FILE_NAME
from standfast.runtime.node_start import (
    HOST_STATE_DIR,
    StartupConfig,
)


def cluster_identity_file(startup: StartupConfig) -> ClusterIdentityFile | None:
    """Return the file that the daemons use to detect that the cluster was destroyed and recreated.

    The file holds a digest of the cluster's name and key. Return None if the node runs with a custom state directory, because
    such a node must leave the host's default files alone.
    """
    if startup.paths.state_dir != HOST_STATE_DIR:
        return None
    totem = startup.config.totem
    return ClusterIdentityFile(
        startup.paths.state_dir, Path(local_files.SYSTEM_SHADOW_FOLDER, "cib.xml"), totem.cluster_name, Path(totem.keyfile)
    )


def settle_secrets(
    startup: StartupConfig, on_report: Callable[[Report], None], *, is_removed: bool = False, is_node_started: bool = False
) -> None:
    """Decide whether the secrets on this host belong to its cluster. Call this when a manager starts, and after a removal."""
    ledger = SecretLedger(startup.paths.state_dir)
    stamp = None if is_node_started else cluster_identity_file(startup)
    try:
        if stamp is not None and (is_removed or stamp.is_cluster_destroyed()):
            if report := ledger.set_all_aside():
                on_report(report)
        elif stamp is not None and stamp.has_changed():
            ledger.forget_versions()
        if startup.config.own.engine == "embedded":
            ledger.adopt_earlier_secrets(was_member=(startup.paths.state_dir / JOURNAL_FILE_NAME).exists())
    except OSError as fault:
        on_report(warning("secret.not-stored", "this host's secrets cannot be put in order", str(fault), "repair the disk"))
