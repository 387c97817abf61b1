"""Takes this host's turn in a roll. The manager starts this process whenever the record has work for this host.

The process has its own session, so it outlives a manager that the hook upgrades. It ends after the hook, because the hook may
have replaced its code. Does not own: the decisions (diagnosis/host_roll.py).
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import stat
import subprocess
import sys
import time
from pathlib import Path

from lxml import etree

from standfast.base.exit_codes import EXIT_OLD_VERSION
from standfast.base.quoting import quoted
from standfast.base.report import Refused
from standfast.base.roll_record import (
    CANCELLED_PROPERTY,
    ROLL_CONSTRAINT_ID_PREFIX,
    ROLL_HOOK_LOG_NAME,
    ROLL_HOOK_PATH,
    ROLL_PROPERTY_SET_ID,
    Roll,
    RollKind,
    RollStep,
    read_roll,
)
from standfast.client.local_files import RUN_DIR, STATE_DIR
from standfast.compat.xml_text import permanent_attribute_location
from standfast.crm_language.configuration import Configuration
from standfast.crm_language.configuration_changes import cib_operations_between
from standfast.crm_language.move_constraints import PREFER, MoveOrBanRequest
from standfast.diagnosis.failover_drill import host_by_service
from standfast.diagnosis.findings.facts import Facts
from standfast.diagnosis.host_roll import HookEnded, HostAction, HostTurn, Observation, Obstacle, RebootFailed, RollChange
from standfast.history.history_entries import truncate_for_entry
from standfast.host.process_priority import reset_process_priority
from standfast.host.process_status import kernel_boot_id
from standfast.shell.command_context import CommandContext
from standfast.shell.editing.configuration_attributes import remove_attribute, set_attribute
from standfast.shell.hosts import takeover_gate
from standfast.shell.hosts.next_boot_checks import units_not_enabled
from standfast.shell.hosts.node_services import has_systemd, run_systemctl
from standfast.shell.running_cluster import CIB_CHANGE_ATTEMPTS_MAX
from standfast.shell.shell_output import Output

MANAGER_ABSENCE_S_MAX = 300
"""How long the result of the hook waits for a manager to store it. A package's upgrade restarts the manager within seconds."""
HOOK_PATH_VARIABLE = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_STEPS_THAT_JUDGE_READINESS = (RollStep.CHECK, RollStep.RETURN)


class LocalHost:
    """What a roll does to this host, outside the cluster."""

    def __init__(self, hook: Path = Path(ROLL_HOOK_PATH), state_dir: Path = Path(STATE_DIR)) -> None:
        self._hook, self._log = hook, state_dir / ROLL_HOOK_LOG_NAME

    def boot_id(self) -> str:
        return kernel_boot_id()

    def has_hook(self) -> bool:
        return os.path.lexists(self._hook)

    def faults(self, kind: RollKind) -> list[str]:
        """Return why this host could not take its turn in a roll of this kind."""
        found = [fault] if kind is not RollKind.MANUAL and self.has_hook() and (fault := self._hook_fault()) else []
        if kind is RollKind.REBOOT:
            found += [f"{each.what} ({each.remedy})" for each in units_not_enabled()]
            found += [] if has_systemd() else ["this host has no systemd that could reboot it"]
        return found

    def _hook_fault(self) -> str:
        """Return why the hook must not run. Whoever could replace it would become root at the next roll."""
        target = self._hook.resolve()
        if not (target.is_file() and os.access(target, os.X_OK)):
            return f"{self._hook} is not an executable file (chmod +x {quoted(str(self._hook))})"
        for path in (target, *target.parents, *self._hook.parents):
            found = path.stat()
            is_shared = found.st_mode & (stat.S_IWGRP | stat.S_IWOTH) and not (path.is_dir() and found.st_mode & stat.S_ISVTX)
            if found.st_uid not in (0, os.geteuid()) or is_shared:
                cure = f"chown root {quoted(str(path))}; chmod go-w {quoted(str(path))}"
                return f"users other than root could replace {self._hook} ({cure})"
        return ""

    def run_hook(self) -> str:
        """Run the hook, and return "" or how it has failed.

        This waits however long the hook takes, because a kill or a reboot under a package manager leaves the host broken. The
        record's timeout meanwhile shows the roll as stopped.
        """
        if fault := self._hook_fault():
            return fault
        environment = {"PATH": HOOK_PATH_VARIABLE, "HOME": "/root", "LANG": "C.UTF-8", "DEBIAN_FRONTEND": "noninteractive"}
        try:
            with open(self._log, "wb", opener=lambda path, flags: os.open(path, flags, 0o600)) as log:
                hook = subprocess.Popen(
                    [self._hook], stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment, cwd="/", umask=0o022
                )
            code = hook.wait()
        except OSError as failed:
            return f"{self._hook} cannot be run: {failed}"
        # The output may hold secrets, and all of haclient can read the record.
        return f"{self._hook} ended with {code}; its output is in {self._log}" if code else ""

    def reboot(self) -> str:
        """Begin a clean reboot, and return "" or why systemd has refused it."""
        code, said = run_systemctl("reboot")
        return f"systemctl reboot failed: {said}" if code else ""


def store_change(session: CommandContext, before: Roll | None, change: RollChange) -> bool:
    """Make `change` if the record is still `before`, and return True if it was made. Raise Refused if the manager refuses.

    That comparison keeps a host from acting on a roll that somebody has cancelled.
    """
    for _ in range(CIB_CHANGE_ATTEMPTS_MAX):
        present = session.cluster.configuration()
        if read_roll(present.root) != before:
            return False
        wanted = present.copy()
        if change.roll is not None:
            _write_record(wanted, change.roll._replace(failure=truncate_for_entry(change.roll.failure)).as_properties())
        else:
            _write_record(wanted, {CANCELLED_PROPERTY: before.id} if before is not None and change.is_cancelled else {})
        if before is not None and change.standby is not None:
            _write_standby(wanted, before.node, is_standby=change.standby)
        if change.holds_services is not None:
            hosts = host_by_service(Facts(session.cluster.status()).situation) if change.holds_services else {}
            _write_holds(wanted, {service: host for service, host in hosts.items() if host})
        try:
            if operations := cib_operations_between(present, wanted):
                session.cluster.apply(operations, present.version)
        except Refused as refused:
            if refused.exit_code != EXIT_OLD_VERSION:
                raise
        else:
            return True
    return False


def _write_record(configuration: Configuration, properties: dict[str, str]) -> None:
    section = configuration.section("crm_config")
    section[:] = [each for each in section if each.get("id") != ROLL_PROPERTY_SET_ID]
    if properties:
        pairs = etree.SubElement(section, "cluster_property_set", id=ROLL_PROPERTY_SET_ID)
        for name, value in properties.items():
            etree.SubElement(pairs, "nvpair", id=f"cluster-{name}-value", name=name, value=value)


def _write_standby(configuration: Configuration, node: str, *, is_standby: bool) -> None:
    for element in (each for each in configuration.section("nodes").iterchildren("node") if each.get("uname") == node):
        place = permanent_attribute_location(element.get("id", ""))
        if is_standby:
            set_attribute(configuration, element, place.set_tag, "standby", "on", new_set_id=place.set_id)
        else:
            remove_attribute(element, place.set_tag, "standby")


def _write_holds(configuration: Configuration, host_of_service: dict[str, str]) -> None:
    """Replace the roll's constraints. Each only prefers a host, so the service still fails over if that host is lost."""
    section = configuration.section("constraints")
    section[:] = [each for each in section if not each.get("id", "").startswith(ROLL_CONSTRAINT_ID_PREFIX)]
    for service, host in host_of_service.items():
        if (found := configuration.find(service)) is None:
            continue  # An orphan cannot be named in a constraint.
        role = "Promoted" if found.element.tag in ("clone", "master") else "Started"
        (constraint,) = MoveOrBanRequest(service, host, role=role).constraints()
        for part in constraint.iter():
            part.set("id", ROLL_CONSTRAINT_ID_PREFIX + part.get("id", "").removeprefix(PREFER))
        section.append(constraint)


def take_turn(session: CommandContext, node: str, host: LocalHost) -> None:
    """Work on the roll until it has no work for `node`, or until the hook has run. Raise Refused if no manager answers."""
    turn: HostTurn | None = None
    while (roll := read_roll(session.cluster.cib())) is not None and roll.has_work_for(node):
        if turn is None or turn.roll != roll:
            turn = HostTurn(roll)
            if roll.step in _STEPS_THAT_JUDGE_READINESS:
                takeover_gate.run_readiness_tests(session)
        change = turn.step(_observe(session, roll, host))
        if change is None or not store_change(session, roll, change):
            time.sleep(takeover_gate.POLL_INTERVAL_S)
        elif change.roll is not None and change.action is HostAction.RUN_HOOK:
            failure = host.run_hook()
            _store_result(session, change.roll, HookEnded(session.now_s(), failure and f"on {node}, {failure}"))
            return
        elif change.roll is not None and change.action is HostAction.REBOOT and (failure := host.reboot()):
            _store_result(session, change.roll, RebootFailed(session.now_s(), f"on {node}, {failure}"))
        elif change.action is HostAction.PROBE:
            session.cluster.call("resource.cleanup", node=node, refresh=True)


def _observe(session: CommandContext, roll: Roll, host: LocalHost) -> Observation:
    condition = takeover_gate.read_condition(session)
    handover: list[Obstacle] = []
    if roll.step in (RollStep.CHECK, RollStep.HOOK_ENDED):
        handover = takeover_gate.handover_obstacles(session, roll.node)
        handover += [Obstacle("roll.host", f"on {roll.node}, {fault}", is_broken=True) for fault in host.faults(roll.kind)]
    return Observation(
        session.now_s(),
        host.boot_id(),
        condition.is_at_rest,
        is_standby=any(node.standby for node in condition.situation.nodes if node.name == roll.node),
        runs_services=bool(takeover_gate.services_on(condition.situation, roll.node)),
        has_hook=host.has_hook(),
        obstacles=condition.obstacles,
        handover_obstacles=handover,
        outages=condition.outages,
    )


def _store_result(session: CommandContext, roll: Roll, result: HookEnded | RebootFailed) -> None:
    """Store a result that only this process knows. The manager may be restarting."""
    change = HostTurn(roll).step(result)
    assert change is not None
    for _ in range(MANAGER_ABSENCE_S_MAX):
        with contextlib.suppress(Refused):
            if store_change(session, roll, change) or read_roll(session.cluster.cib()) != roll:
                return
        time.sleep(1)


def main() -> int:
    reset_process_priority()
    session = CommandContext(Output(sys.stdout, sys.stderr, is_interactive=False))
    # A worker that an earlier manager has started may still be running the hook.
    with open(Path(RUN_DIR) / "roll.lock", "wb", opener=lambda path, flags: os.open(path, flags, 0o600)) as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        try:
            take_turn(session, session.cluster.status()["local_node"], LocalHost())
        except Refused as refused:  # The manager starts another worker once it answers again.
            session.output.print_reports(refused.reports)
    return 0


if __name__ == "__main__":
    sys.exit(main())
