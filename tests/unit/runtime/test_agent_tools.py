"""Tests that agents use the fast C client for cluster commands if it is installed."""

from __future__ import annotations

from pathlib import Path

from standfast.runtime.local_host import tools_folder_for_agents


def test_agents_use_the_c_builds_of_the_cluster_tools_if_installed(tmp_path: Path) -> None:
    commands, clients, sbin = (tmp_path / name for name in ("home/bin", "home/client", "sbin"))
    for folder in (commands, clients, sbin):
        folder.mkdir(parents=True)
    (commands / "crm_attribute").touch()
    (sbin / "crm_attribute").symlink_to("/usr/lib/other/crm_attribute")
    assert tools_folder_for_agents(commands, sbin) == commands, "nobody has compiled it, and /usr/sbin has Pacemaker's"
    (clients / "tool_client").touch()
    (clients / "crm_attribute").symlink_to("tool_client")
    assert tools_folder_for_agents(commands, sbin) == clients
    (sbin / "crm_attribute").unlink()
    (sbin / "crm_attribute").symlink_to("../home/client/crm_attribute")
    assert tools_folder_for_agents(commands, sbin) == sbin, "as the Debian package links them"
    (sbin / "crm_attribute").unlink()
    (sbin / "crm_attribute").symlink_to("../home/bin/crm_attribute")
    assert tools_folder_for_agents(commands, sbin) == sbin
