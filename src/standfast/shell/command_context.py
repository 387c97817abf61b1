"""The state that shell commands share: output streams, cluster connection, options, and the uncommitted configuration.

Owns: changing the live CIB, and waiting for the cluster. Does not own: levels and command lines (shell_session.py).
"""

from __future__ import annotations

import json
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import field
from typing import TYPE_CHECKING, Any

from standfast.base.dataclass import dataclass
from standfast.base.exit_codes import EXIT_OLD_VERSION
from standfast.base.report import Refused, error
from standfast.shell.preferences import Preferences
from standfast.shell.running_cluster import CIB_CHANGE_ATTEMPTS_MAX, RunningCluster
from standfast.shell.shell_output import Output

if TYPE_CHECKING:
    from lxml import etree

    from standfast.base.report import Report
    from standfast.crm_language.configuration import Configuration
    from standfast.crm_language.statement_parser import Definition
    from standfast.shell.editing.configure_session import EditState


@dataclass(slots=True)
class GlobalOptions:
    """The global options from the `crm` command line, which apply to every command."""

    is_forced: bool = False
    waits: bool = False
    is_debugging: bool = False
    wants_json: bool = False
    script_folders: str = ""
    """Extra directories to search for cluster scripts, separated by semicolons."""
    secrets_folder: str | None = None
    """Where this host's secrets are, or None if the shell may not list them, as in the web server."""
    preference_overrides: tuple[str, ...] = ()
    """The preferences that `-o NAME=VALUE` sets for this run."""
    is_rehearsal: bool = False
    """True if the commands run on a copy of the CIB for a preview. Nothing starts or stops there, so they wait for nothing."""


@dataclass(slots=True)
class SimulatedStatus:
    """A CIB whose status section the user has edited for a simulation.

    `origin` says where the CIB came from: `live` for the running cluster, `shadow:NAME` for a shadow CIB, or a file name.
    `changes` describes the edits in order.
    """

    origin: str
    root: etree._Element
    changes: list[str] = field(default_factory=list)


class CommandContext:
    """The state of one run of the shell, which is passed to every command."""

    def __init__(
        self,
        output: Output,
        cluster: RunningCluster | None = None,
        options: GlobalOptions | None = None,
        now_s: Callable[[], float] = time.time,
    ) -> None:
        """Create the context. `now_s` is the wall clock, used for the lifetimes of constraints and for dates in the status."""
        self.output = output
        self.cluster = cluster if cluster is not None else RunningCluster()
        self.cluster.on_reports = output.print_reports
        self.options = options if options is not None else GlobalOptions()
        self.now_s = now_s
        self.edit: EditState | None = None
        self.is_one_line = False
        """True if a level was typed with its command, as in `configure show`, so the shell leaves the level afterwards."""
        self.is_from_command_line = False
        """True if the current command came from the `crm` command line, so the shell exits after it."""
        self.custom_exit_code = 0
        """The exit code that a failed command wants instead of 1. `crm doctor` sets it to a monitoring plugin's code."""
        self.simulated_status: SimulatedStatus | None = None
        """The simulated cluster status that the user has edited, or None if there is none."""
        self._preferences: Preferences | None = None

    @property
    def preferences(self) -> Preferences:
        """Return the preferences of this run. Their files are read once, until `reread_preferences` is called."""
        if self._preferences is None:
            self._preferences = Preferences(self.options.preference_overrides)
        return self._preferences

    def reread_preferences(self) -> None:
        self._preferences = None

    @property
    def mask_patterns(self) -> tuple[str, ...]:
        """Return the patterns of the names whose values are not shown: those of secrets, and those of `obscure_pattern`."""
        from standfast.crm_language.configuration_text import DEFAULT_MASK_PATTERNS

        return (*DEFAULT_MASK_PATTERNS, *self.preferences.get("obscure-pattern").replace("|", " ").split())

    def complete_definition(self, configuration: Configuration, definition: Definition) -> tuple[Definition, Sequence[Report]]:
        """Complete a typed statement as far as the preferences ask for it. Also return the warnings about what it lacks."""
        from standfast.crm_language.advised_settings import CompletionChoices, complete_definition
        from standfast.shell.agent_lookup import cached_metadata

        operations, devices, clones = map(self.preferences.choice, ("has-ra-advised-op", "has-fa-advised-op", "complete-clones"))
        if clones is None and operations:
            clones = True  # Every crmsh that knows has_ra_advised_op also completes clones.
        return complete_definition(configuration, definition, cached_metadata, CompletionChoices(operations, devices, clones))

    def write_json(self, value: Any) -> None:
        self.output.write(json.dumps(value, indent=2, ensure_ascii=False))

    def change(self, alter: Callable[[Configuration], object], *, shows_progress: bool = False) -> bool:
        """Change the live configuration by applying `alter` to a copy. Retry if another client changed the CIB first.

        Afterwards, wait until the cluster is idle if the user gave `-w`. Commands such as `move` set `shows_progress`, which
        makes an interactive shell wait and show the progress even without `-w`.
        """
        from standfast.crm_language.configuration_changes import cib_operations_between

        def apply() -> None:
            for attempt in range(1, CIB_CHANGE_ATTEMPTS_MAX + 1):
                before = self.cluster.configuration()
                after = before.copy()
                alter(after)
                try:
                    if steps := cib_operations_between(before, after):
                        self.cluster.apply(steps, before.version, is_forced=self.options.is_forced)
                    break
                except Refused as refused:
                    if refused.exit_code != EXIT_OLD_VERSION or attempt == CIB_CHANGE_ATTEMPTS_MAX:
                        raise

        return self.run_and_wait(apply, shows_progress=shows_progress)

    def run_and_wait(self, action: Callable[[], object], *, shows_progress: bool = False) -> bool:
        """Call `action`, which changes the cluster. Return False on failure.

        If the shell is set to wait for changes, also show the cluster's progress until it is idle.
        """
        if not self.should_wait(shows_progress=shows_progress):
            action()
            return not (shows_progress and self._report_if_fence_device_missing())
        from standfast.shell.wait_for_cluster import ActionProgressPrinter, wait_until_idle

        progress = ActionProgressPrinter(self.cluster, self.output)
        progress.start()
        try:
            action()
            return not (shows_progress and self._report_if_fence_device_missing()) and wait_until_idle(self.cluster, self.output)
        finally:
            progress.stop()

    def should_wait(self, *, shows_progress: bool) -> bool:
        """Return True if the shell should wait for a change to take effect.

        The shell always waits if the user gave `-w`. Commands such as `move` set `shows_progress`, which makes an interactive
        shell wait even without `-w`.
        """
        return self.options.waits or (shows_progress and self.output.is_interactive)

    def _report_if_fence_device_missing(self) -> bool:
        """Print an error and return True if the cluster cannot act because fencing is on but no fence device is configured."""
        from standfast.diagnosis.cluster_summary import lacks_fence_device

        root = self.cluster.cib()
        if self.cluster.is_cib_partial or not lacks_fence_device(root, int(self.now_s())):
            return False
        what = "the change is saved, but the cluster starts, stops and moves nothing"
        why = "fencing is on (stonith-enabled=true) and no fencing device is configured"
        remedy = "configure a device (crm ra list stonith), or: crm configure property stonith-enabled=false"
        self.output.say(error("shell.no-fence-device", what, why, remedy))
        return True


def tool_module_name(name: str) -> str:
    """Return the dotted module name of a tool such as `crm_resource` or `corosync_cfgtool`."""
    return f"standfast.tools.{'corosync' if name.startswith('corosync') else 'pacemaker'}.{name}"


def run_tool(name: str, *arguments: str) -> int:
    """Run one of Standfast's command-line tools and return its exit code.

    The tool runs as a child process, because tools take over the standard streams and may exit.
    """
    import subprocess

    code = f"import sys, {tool_module_name(name)} as tool; sys.argv[0] = {name!r}; sys.exit(tool.main())"
    sys.stdout.flush()
    return subprocess.call([sys.executable, "-c", code, *arguments])
