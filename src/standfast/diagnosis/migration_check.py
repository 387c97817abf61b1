"""Decides whether a node can move from Pacemaker to Standfast, back, or to the last release. No I/O.

The severity of a finding is its verdict. An ERROR blocks the move, a WARNING names something that behaves differently
afterwards, and a NOTICE names something that works.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator

from lxml.etree import _Element as Element

from standfast.agents.ip import ipaddr2_parameters
from standfast.base.agent_names import FAILOVER_IP, HEALTH_CHECK_AGENT, NOTIFY_AGENT, PACEMAKER_DLM_AGENT, REMOTE_CONNECTION_AGENT
from standfast.base.dataclass import dataclass
from standfast.base.ids import US_PER_MS
from standfast.base.operations import AgentClass
from standfast.base.primitive_settings import agent_of, fencing_devices, parameters_of, uses_builtin_ipaddr2
from standfast.base.quoting import quoted
from standfast.base.renamed_options import NEW_OPTION_NAME_BY_OLD
from standfast.base.report import Refused, Report, Severity, error, notice, warning
from standfast.base.runnable_definitions import problem_of_primitive
from standfast.cib.element_lookup import option_value_in_section
from standfast.compat.sbd_times import watchdog_timeout_s
from standfast.config.cluster_config import ClusterConfig
from standfast.config.service_defaults import SbdSettings
from standfast.crm_language.dlm_check import dlm_migration_faults, dlm_primitives, dlm_rollback_faults
from standfast.crm_language.remote_fencing_check import remote_watchdog_migration_warnings
from standfast.diagnosis import migration_history, migration_state
from standfast.engine.embedded.engine_settings import timeouts_from_config
from standfast.scheduler.stakes import find_stake
from standfast.scheduler.verify_configuration import verify_cib

LISTED_NAMES_MAX = 8
"""A finding names at most this many resources or changes, so that it stays readable."""

_KEEP_COROSYNC_REMEDY = "keep Corosync: add `standfast { engine: corosync }` to corosync.conf on every node (docs/engines.md)"
_LAST_NODE_IS_RESET = "the last node of the old cluster loses quorum, and its watchdog would reset it"


@dataclass(frozen=True, slots=True)
class MigrationCheckInput:
    """The facts about this node and its cluster on which the migration check is based.

    - `cib` is the running cluster's CIB.
    - `key_faults` are the reasons why Standfast would refuse Corosync's authkey.
    - `has_agent` tells whether an agent, given as class, provider and type, is installed.
    - `corosync_users` names the processes, other than Pacemaker's, that have loaded a Corosync library.
    - `sbd` is None if SBD is not running.
    """

    cib: Element
    config: ClusterConfig
    now_s: int
    has_agent: Callable[[str, str, str], bool]
    utc_offset_s: int = 0
    key_faults: tuple[Report, ...] = ()
    corosync_users: tuple[str, ...] = ()
    sbd: SbdSettings | None = None
    has_debian_packages: bool = True
    """True if removing Pacemaker keeps the ocf:pacemaker agents: on Debian-based hosts, or if Standfast's RPMs replace it."""


def check_migration_to_standfast(facts: MigrationCheckInput) -> list[Report]:
    """Return the findings for a move from Pacemaker to Standfast."""
    found = [
        *_etcd_engine_findings(facts),
        *_link_local_findings(facts),
        *_authkey_findings(facts),
        *_failure_timeout_findings(facts),
        *dlm_migration_faults(facts.cib, facts.corosync_users, is_on_corosync=facts.config.own.engine == "corosync"),
        *_corosync_client_findings(facts),
        *_agent_findings(facts),
        *_pacemaker_agent_findings(facts),
        *_sbd_findings(facts),
        *(remote_watchdog_migration_warnings(facts.cib) if _is_fenced_by_watchdog_alone(facts) else ()),
    ]
    errors = verify_cib(facts.cib, facts.now_s).errors
    if errors:
        is_named = any(report.code in ("migrate.agent-class", "migrate.definition") for report in found)
        faults = [_as_blocking_finding(each) for each in errors if not (is_named and each.code == "scheduler.unrunnable")]
        # Do not run the scheduler on an invalid configuration, because it would only repeat these errors.
        return [*found, *faults]
    return [*found, *_cluster_state_findings(facts), *_history_findings(facts, is_carried_over=True)]


def check_migration_to_pacemaker(facts: MigrationCheckInput) -> list[Report]:
    """Return the findings for a move from Standfast back to Pacemaker."""
    return [
        *_etcd_engine_findings(facts),
        *_standfast_only_feature_findings(facts),
        *dlm_rollback_faults(facts.cib, facts.corosync_users),
        *_sbd_findings(facts),
        *_cluster_state_findings(facts),
        *_history_findings(facts, is_carried_over=False),
    ]


def check_downgrade(facts: MigrationCheckInput, *, is_running: bool) -> list[Report]:
    """Return the findings for a move to the last release of Standfast. A stopped node has only its stored CIB."""
    if not is_running:
        return []
    remedy = "run crm cluster stop --all, then this command on every node"
    if migration_state.is_cib_empty(facts.cib):
        return [error("downgrade.running", "a cluster without resources must be stopped first", "", remedy)]
    if _is_fenced_by_watchdog_alone(facts):
        return [error("downgrade.running", "the cluster fences by watchdog alone", _LAST_NODE_IS_RESET, remedy)]
    return [*_sbd_findings(facts), *_cluster_state_findings(facts), *_history_findings(facts, is_carried_over=True)]


def _as_blocking_finding(report: Report) -> Report:
    why = f"{report.what}: {report.why}" if report.code == "scheduler.unrunnable" else report.what
    return error("migrate.configuration", "Standfast rejects the configuration", why, report.remedy or "crm_verify -LV")


def _etcd_engine_findings(facts: MigrationCheckInput) -> Iterator[Report]:
    if facts.config.own.engine == "etcd":
        remedy = "migrate with the embedded engine; docs/engines.md shows how to switch"
        yield error("migrate.etcd", "corosync.conf selects etcd", "Pacemaker runs only on Corosync", remedy)


def _link_local_findings(facts: MigrationCheckInput) -> Iterator[Report]:
    addresses = [address for node in facts.config.nodelist for _, address in node.addresses if address.startswith("fe80:")]
    if addresses and facts.config.own.engine == "embedded":
        what = f"the nodelist has link-local addresses: {_format_name_list(addresses)}"
        yield error("migrate.link-local", what, "Standfast's engine cannot use them", _KEEP_COROSYNC_REMEDY)


def _authkey_findings(facts: MigrationCheckInput) -> Iterator[Report]:
    if facts.config.own.engine != "embedded":
        return
    if facts.key_faults:
        yield from facts.key_faults
        return
    totem = _totem_settings(facts.config)
    is_used = totem.get("secauth") == "on" or totem.get("crypto_hash", "none") != "none"
    if is_used or facts.config.totem.key:
        yield notice("migrate.key", "the key is usable, and Corosync already uses it")
        return
    yield warning(
        "migrate.key-unused",
        "traffic between the nodes will be encrypted",
        "Corosync does not use the key, so nothing has shown yet that all nodes have the same one",
        f"compare on all nodes: sha256sum {quoted(facts.config.totem.keyfile)}",
    )


def _totem_settings(config: ClusterConfig) -> dict[str, str]:
    return {item.key: item.value for section in config.tree.sections("totem") for item in section.pairs()}


def _failure_timeout_findings(facts: MigrationCheckInput) -> Iterator[Report]:
    """Report how soon Standfast declares a silent node down, compared with Corosync."""
    config = facts.config
    if config.own.engine != "embedded":
        yield notice("migrate.times", "Corosync stays, and declares a silent node down as before")
        return
    timers, node_count = config.own.corosync_timers, len(config.nodelist)
    corosync_ms, ridden_out_ms = timers.detection_ms(node_count), timers.ridden_out_silence_ms(node_count)
    times = timeouts_from_config(config)
    if stake := find_stake(facts.cib):
        times = times.with_patience()
    shortest_ms, longest_ms = times.bound_us_min // US_PER_MS, times.bound_us_max // US_PER_MS
    ours = f"{longest_ms / 1000:g} s"
    if shortest_ms < longest_ms:
        ours = f"{shortest_ms / 1000:g} to {ours}"
    what = f"a silent node is declared down after {ours}, not {corosync_ms / 1000:g} s"
    is_overridden = config.own.minimum_key == "silence_floor_ms"
    if shortest_ms >= ridden_out_ms or (stake and not is_overridden):
        yield notice("migrate.times", f"{what}; a silence that Corosync rides out is still ridden out")
        return
    why = f"Corosync rides out up to {ridden_out_ms / 1000:.1f} s of silence, which Standfast treats as a failure"
    if not stake and shortest_ms >= timers.token_timeout_ms(node_count):
        yield notice("migrate.times", what, f"{why}; only failover IPs would move")
        return
    remedy = f"if your hosts pause, set `silence_floor_ms: {ridden_out_ms}` in standfast {{ }} on every node"
    yield warning("migrate.times", what, why, remedy)


def _corosync_client_findings(facts: MigrationCheckInput) -> Iterator[Report]:
    others = [name for name in facts.corosync_users if name != "dlm_controld"]
    if others and facts.config.own.engine == "embedded":
        why = "Standfast's engine does not serve Corosync's libraries"
        yield error(
            "migrate.corosync-users", f"other programs use Corosync: {_format_name_list(others)}", why, _KEEP_COROSYNC_REMEDY
        )
    elif not facts.corosync_users and not dlm_primitives(facts.cib):
        yield notice("migrate.corosync-users", "nothing but Pacemaker uses Corosync on this node")


def _agent_findings(facts: MigrationCheckInput) -> Iterator[Report]:
    primitives = list(facts.cib.iterfind("configuration/resources//primitive"))
    faults = [report for primitive in primitives for report in _unusable_agent_findings(facts, primitive)]
    yield from faults
    if not faults:
        devices = len(fencing_devices(facts.cib))
        yield notice(
            "migrate.agents", f"all agents are usable (resources: {len(primitives) - devices}, fence devices: {devices})"
        )

    addresses = [primitive.get("id") or "" for primitive in primitives if uses_builtin_ipaddr2(primitive)]
    if addresses:
        yield notice(
            "migrate.addresses",
            f"the built-in IPaddr2 takes over {_format_name_list(addresses)}; a frozen host loses the address",
        )
    remote = [primitive.get("id") or "" for primitive in primitives if agent_of(primitive) == REMOTE_CONNECTION_AGENT]
    if remote:
        why = "maintenance mode keeps their connections down, so their resources are probed only afterwards"
        yield warning(
            "migrate.remote", f"remote nodes reconnect last: {_format_name_list(remote)}", why, "watch crm_mon after the move"
        )


def _pacemaker_agent_findings(facts: MigrationCheckInput) -> Iterator[Report]:
    """Warn if removing Pacemaker's package may delete agents that the cluster uses."""
    if facts.has_debian_packages:
        return
    agents = {agent_of(primitive) for primitive in facts.cib.iterfind("configuration/resources//primitive")}
    at_risk = sorted(
        ":".join(agent) for agent in agents - {REMOTE_CONNECTION_AGENT, PACEMAKER_DLM_AGENT} if agent[:2] == ("ocf", "pacemaker")
    )
    if at_risk:
        what = f"removing Pacemaker may delete {_format_name_list(at_risk)}"
        why = "on RPM systems, these agents are part of the package pacemaker"
        remedy = "save a copy of /usr/lib/ocf/resource.d/pacemaker, and restore it at the end of the --install command"
        yield warning("migrate.pacemaker-agents", what, why, remedy)


def _unusable_agent_findings(facts: MigrationCheckInput, primitive: Element) -> Iterator[Report]:
    name = primitive.get("id") or ""
    standard, provider, agent_type = agent_of(primitive)
    agent = ":".join(part for part in (standard, provider, agent_type) if part)
    if standard not in tuple(AgentClass):
        why = f"Standfast runs the classes {', '.join(AgentClass)}"
        yield error("migrate.agent-class", f"{name} uses {agent}", why, f"replace {name} with an OCF agent or a systemd unit")
    elif problem := problem_of_primitive(primitive):
        yield error("migrate.definition", f"Standfast cannot run {name}", problem, f"crm configure edit {quoted(name)}")
    elif uses_builtin_ipaddr2(primitive):
        yield from _ipaddr2_parameter_findings(name, primitive)
    elif agent_of(primitive) == PACEMAKER_DLM_AGENT or facts.has_agent(standard, provider, agent_type):
        return
    elif standard == AgentClass.STONITH:
        why = f"{agent_type} is not installed here, or prints no meta-data"
        yield error("migrate.no-fence-agent", f"{name} cannot fence from this node", why, f"install {agent_type} on every node")
    # Skip resources in bundles, because their agents are installed in the container and not on the host.
    elif next(primitive.iterancestors("bundle"), None) is None:
        why = f"{agent} is not installed here, or prints no meta-data"
        yield warning("migrate.no-agent", f"{name} cannot run on this node", why, f"install the agent if {name} may run here")


def _ipaddr2_parameter_findings(resource_id: str, primitive: Element) -> Iterator[Report]:
    parameters = parameters_of(primitive)
    if "ip" not in parameters:
        # Without `ip`, the parameters presumably come from an id-ref, which only the scheduler resolves. Skip the check.
        return
    try:
        ipaddr2_parameters.parse(tuple(parameters.items()))
    except Refused as refused:
        why = "; ".join(report.what for report in refused.reports)
        remedy = f"keep the shell agent: crm_resource -r {quoted(resource_id)} --meta -p native -v false"
        yield error("migrate.address", f"the built-in {FAILOVER_IP[2]} refuses {resource_id}", why, remedy)


def _is_fenced_by_watchdog_alone(facts: MigrationCheckInput) -> bool:
    is_diskless = facts.sbd is not None and not facts.sbd.devices
    return is_diskless or bool(watchdog_timeout_s(facts.cib, SbdSettings()))


def _sbd_findings(facts: MigrationCheckInput) -> Iterator[Report]:
    """Report the risk that SBD resets a host during the migration. Without disks, that blocks the migration."""
    if _is_fenced_by_watchdog_alone(facts):
        remedy = "turn it off for the move: docs/fencing.md, Migrate a cluster with diskless SBD"
        yield error("migrate.diskless-sbd", "the cluster fences by watchdog alone", _LAST_NODE_IS_RESET, remedy)
    elif facts.sbd is not None:
        why = "sbd stops and starts with the cluster, and resets this host if it loses its disks meanwhile"
        yield warning("migrate.sbd", "SBD guards this node", why, "after the move: crm cluster health sbd")


def _standfast_only_feature_findings(facts: MigrationCheckInput) -> Iterator[Report]:
    """Report the features that the cluster uses but that Pacemaker or Corosync lacks."""
    primitives = facts.cib.iterfind("configuration/resources//primitive")
    checks = [primitive.get("id") or "" for primitive in primitives if agent_of(primitive) == HEALTH_CHECK_AGENT]
    if checks:
        why = "addresses that follow these checks would stop"
        remedy = "delete these resources and their location rules first"
        yield error(
            "migrate.checks", f"Pacemaker has no {':'.join(HEALTH_CHECK_AGENT)}: {_format_name_list(checks)}", why, remedy
        )
    primitives = facts.cib.iterfind("configuration/resources//primitive")
    if scripts := [primitive.get("id") or "" for primitive in primitives if agent_of(primitive) == NOTIFY_AGENT]:
        what = f"Pacemaker has no {':'.join(NOTIFY_AGENT)}: {_format_name_list(scripts)}"
        yield error("migrate.notify", what, "their scripts would no longer run", "delete these resources first")
    device = facts.config.quorum.device
    if option_value_in_section(facts.cib, "crm_config", "openstack-cloud") or (
        device is not None and device.model == "openstack"
    ):
        why = "addresses would no longer be allowed on the nodes' ports"
        yield error("migrate.openstack", "Pacemaker has no OpenStack integration", why, "turn it off first (docs/openstack.md)")
    for alert in facts.cib.iterfind("configuration/alerts/alert"):
        if "standfast-alert-" in alert.get("path", ""):
            why = f"{alert.get('path')} is removed with Standfast"
            yield warning("migrate.alert", f"the alert {alert.get('id')} will stop working", why, "use another alert agent")
    for old, new in NEW_OPTION_NAME_BY_OLD.items():
        value = option_value_in_section(facts.cib, "crm_config", new)
        if value is not None and value != option_value_in_section(facts.cib, "crm_config", old):
            what = f"Pacemaker before 3.0.2 ignores {new}"
            remedy = f"crm configure property {quoted(old)}={quoted(value)}"
            yield warning("migrate.new-name", what, f"it reads only {old}", remedy)


def _cluster_state_findings(facts: MigrationCheckInput) -> Iterator[Report]:
    cib = facts.cib
    if migration_state.migration_marker(cib):
        yield notice("migrate.begun", "the move has begun, and the cluster is in maintenance mode")
        return
    if migration_state.is_cib_empty(cib):
        yield error("migrate.empty", "the cluster has no resources", "there is nothing to take over", "just replace the packages")
        return
    online = migration_state.online_members(cib, facts.now_s)
    offline = [name for name in migration_state.members(cib) if name not in online]
    if offline:
        why = "all nodes must move together, because the old and the new software cannot form one cluster"
        yield error(
            "migrate.offline",
            f"not online: {_format_name_list(offline)}",
            why,
            "start these nodes, or remove them from the cluster",
        )
        return
    granted = [ticket.get("id") or "" for ticket in cib.iterfind("status/tickets/ticket_state[@granted='true']")]
    if granted:
        why = "the move stops in maintenance mode if resources depend on them"
        remedy = "when it does, grant them again and repeat the command"
        yield warning("migrate.tickets", f"tickets are not carried over: {_format_name_list(granted)}", why, remedy)
    yield from _placement_change_findings(facts)


def _history_findings(facts: MigrationCheckInput, *, is_carried_over: bool) -> Iterator[Report]:
    """Report the failures and unprobed resources. Only Standfast's cluster members can take over their history."""
    kept: list[str] = []
    lost: list[str] = []
    for state, history in migration_history.undiscoverable_histories(facts.cib, facts.now_s, facts.utc_offset_s):
        names = kept if is_carried_over and not migration_history.is_remote(state) else lost
        names.append(f"{history.id} on {state.get('uname')}")
    if kept:
        yield notice("migrate.history", f"failed or unprobed resources keep their state: {_format_name_list(kept)}")
    if lost:
        what = f"the state of failed or unprobed resources is lost: {_format_name_list(lost)}"
        why = "if that changes the plan, the move ends in maintenance mode"
        yield warning("migrate.history", what, why, "clean them up or stop them first")


def _placement_change_findings(facts: MigrationCheckInput) -> Iterator[Report]:
    changes = migration_state.changes_if_maintenance_ends(facts.cib, facts.now_s, facts.utc_offset_s)
    if not changes:
        yield notice("migrate.placement", "Standfast's scheduler leaves every resource where it is")
        return
    listed = _format_name_list([migration_state.format_planned_change(change) for change in changes])
    if not any(map(migration_state.is_disruptive, changes)):
        yield warning("migrate.placement", "resources will start after the move", listed, "disable those that are to stay down")
        return
    remedy = "let the cluster settle (crm_resource --wait); if this remains, raise resource-stickiness (docs/troubleshooting.md)"
    severity = Severity.WARNING if migration_state.is_in_maintenance(facts.cib) else Severity.ERROR
    yield Report("migrate.placement", severity, "Standfast's scheduler would interrupt resources", listed, remedy)


def _format_name_list(names: list[str]) -> str:
    text = ", ".join(names[:LISTED_NAMES_MAX])
    if len(names) > LISTED_NAMES_MAX:
        return f"{text} and {len(names) - LISTED_NAMES_MAX} more"
    return text
