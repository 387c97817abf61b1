"""Entry points that raise the process's priority before importing a tool, so that the tool responds even on a busy host.

Imports take most of a tool's run time, so the priority must be raised first. Long-running tools (crm_report, crm_simulate, the
exporter) keep the normal priority.
"""

from __future__ import annotations

from standfast.host.process_priority import use_interactive_priority

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Sequence


class HighPriorityEntryPoint:
    """An entry point that raises the process's priority, then imports and runs the tool of the given name."""

    def __init__(self, name: str) -> None:
        self.module = f"standfast.tools.pacemaker.{name}"

    def __call__(self, argv: Sequence[str] | None = None) -> int:
        """Run the tool with `argv`, or with the process's arguments by default, and return its exit code."""
        if argv is None:  # A program that passes arguments owns the process, and its priority.
            use_interactive_priority()
        # __import__ avoids the startup cost of importing importlib.
        code: int = __import__(self.module, fromlist=["main"]).main(argv)
        return code


attrd_updater = HighPriorityEntryPoint("attrd_updater")
cibadmin = HighPriorityEntryPoint("cibadmin")
crm_attribute = HighPriorityEntryPoint("crm_attribute")
crm_failcount = HighPriorityEntryPoint("crm_failcount")
crm_master = HighPriorityEntryPoint("crm_master")
crm_mon = HighPriorityEntryPoint("crm_mon")
crm_node = HighPriorityEntryPoint("crm_node")
crm_resource = HighPriorityEntryPoint("crm_resource")
crm_standby = HighPriorityEntryPoint("crm_standby")
crm_ticket = HighPriorityEntryPoint("crm_ticket")
crmadmin = HighPriorityEntryPoint("crmadmin")
stonith_admin = HighPriorityEntryPoint("stonith_admin")
